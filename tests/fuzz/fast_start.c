/* Speeds up the fuzz targets that start a node for each input. Every start builds the same tables of commands, which
 * takes longer under the sanitizers than most inputs do. The linker sends the calls here (meson.build), where the first
 * result is reused. The results depend on nothing but the program, so the inputs remain independent. */
#include "lua/scripts.h"
#include "../scripts/compile_only.h"
#include "nodes/replicated/access/command_catalogue.h"
#include "utils/alloc.h"
#include "utils/assert.h"

/* All script engines of a thread share one Lua state, which is reset for each run. Finding aligned memory for it is
 * very slow under AddressSanitizer, so this engine keeps it alive between the nodes. */
static struct scripts *idle_engine;

__attribute__((constructor)) static void start_idle_engine(void)
{
    struct buf error = {0};
    idle_engine = scripts_new(NULL);
    syn_assert(compile_only(idle_engine, SLICE_LIT("return 1"), &error));
}

__attribute__((destructor)) static void stop_idle_engine(void)
{
    scripts_free(idle_engine);
}

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): The linker and the sanitizer set these names.
__typeof__(access_catalogue_new) __wrap_access_catalogue_new, __real_access_catalogue_new;
const char *__asan_default_options(void);

struct access_catalogue *__wrap_access_catalogue_new(void)
{
    static struct access_catalogue *first;
    first = first != NULL ? first : __real_access_catalogue_new();
    return memcpy(xmalloc(sizeof *first), first, sizeof *first);
}

/* With its defaults AddressSanitizer gives each node fresh pages, and page faults take a third of the time. The smaller
 * quarantine still holds everything that several nodes have freed. */
const char *__asan_default_options(void)
{
    return "quarantine_size_mb=32:allocator_release_to_os_interval_ms=-1";
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)
