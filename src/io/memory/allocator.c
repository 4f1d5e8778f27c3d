/* Configures jemalloc, which replaces malloc in the whole process (allocator.h). */
#include "io/memory/allocator.h"

#ifdef SYN_JEMALLOC

#include <jemalloc/jemalloc.h>
#include <sys/resource.h>

/* jemalloc reads these options before its first allocation. The variable MALLOC_CONF overrides them.
 * - One thread allocates nearly everything, so the default of four arenas per core would only keep more free pages.
 * - A free page is returned within two seconds. That is long enough for buffers to be reused without page faults.
 * - Transparent huge pages would keep 2 MiB resident for every block that is still in use. */
#define OPTIONS "narenas:4,max_background_threads:1,dirty_decay_ms:2000,thp:never"
__attribute__((used)) const char *malloc_conf = OPTIONS;

static bool is_tight(int resource)
{
    struct rlimit limit;
    return getrlimit(resource, &limit) == 0 && limit.rlim_cur < (rlim_t)2 << 30;
}

/* jemalloc normally keeps the addresses of free pages, which still count against ulimit. One long reply would thus take
 * several times its size from a small node for good. A large heap keeps them, or it could need too many mappings. */
static void choose_options(void)
{
    if (is_tight(RLIMIT_DATA) || is_tight(RLIMIT_AS)) {
        malloc_conf = OPTIONS ",retain:false";
    }
}

/* The loader calls this before the constructors of the libraries, which make the first allocations. */
__attribute__((used, section(".preinit_array"))) static void (*const CHOOSE_OPTIONS)(void) = choose_options;

bool allocator_start_purging(void)
{
    bool enabled = true;
    return mallctl("background_thread", NULL, NULL, &enabled, sizeof enabled) == 0;
}

uint64_t allocator_allocated_bytes(void)
{
    uint64_t epoch = 1; /* Writing any epoch refreshes the statistics. */
    size_t bytes = 0, size = sizeof bytes;
    bool known = mallctl("epoch", NULL, NULL, &epoch, sizeof epoch) == 0 &&
                 mallctl("stats.allocated", &bytes, &size, NULL, 0) == 0;
    return known ? bytes : 0;
}

#else

bool allocator_start_purging(void)
{
    return false;
}

uint64_t allocator_allocated_bytes(void)
{
    return 0;
}

#endif
