/* Maps the Lua state's memory, and checks the process limits that scripts depend on (script_memory.h). */
#include "io/memory/script_memory.h"

#include <stdint.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "lua/scripts.h"
#include "utils/assert.h"

enum {
    ALIGNED_DISTANCE = 1024, /* in multiples of 4 GiB */
    SCRIPT_STACK_MIB = 4,    /* for the deepest recursion that Lua, cjson and the pattern matcher allow */
    /* For the buffers of a script, and for the stacks and heaps of the threads that the node starts afterwards. */
    SPARE_ADDRESS_SPACE_MIB = 768,
};

static void *map_near(uintptr_t address, size_t bytes, int protection)
{
    void *region = mmap((void *)address, bytes, protection, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    return region != MAP_FAILED ? region : NULL;
}

/* Maps `bytes` at a multiple of 4 GiB, or returns NULL. The kernel honours an address hint if the range is free. This
 * starts far below the address that the kernel would choose, so that no later mapping keeps the region from growing.
 * Unlike reserving the largest size at once, this works under a tight `ulimit -v`. */
static void *map_aligned(size_t bytes)
{
    void *region = map_near(0, bytes, PROT_NONE);
    uintptr_t usual = (uintptr_t)region >> 32;
    uintptr_t first = usual + 1 - (usual / 2 < ALIGNED_DISTANCE ? usual / 2 : ALIGNED_DISTANCE);
    for (uintptr_t multiple = first; region != NULL; multiple++) {
        munmap(region, bytes);
        region = multiple <= first + ALIGNED_DISTANCE ? map_near(multiple << 32, bytes, PROT_READ | PROT_WRITE) : NULL;
        if ((uintptr_t)region == multiple << 32) {
            break;
        }
    }
    return region;
}

static void *lua_region(void)
{
    static void *region;
    region = region != NULL ? region : map_aligned(SCRIPT_MEMORY_BYTES);
    return region;
}

/* Tests with a trial mapping whether `ulimit -v` and `ulimit -d` leave enough spare memory. The test is skipped if
 * neither limit is set, because a kernel with overcommit disabled could refuse the trial mapping, and the node would
 * then fail to start for no good reason. */
static bool has_spare_address_space(void)
{
    struct rlimit all, data;
    if (getrlimit(RLIMIT_AS, &all) == 0 && all.rlim_cur == RLIM_INFINITY && getrlimit(RLIMIT_DATA, &data) == 0 &&
        data.rlim_cur == RLIM_INFINITY) {
        return true;
    }
    size_t bytes = (size_t)SPARE_ADDRESS_SPACE_MIB << 20;
    void *spare = map_near(0, bytes, PROT_NONE);
    bool writable = spare != NULL && mprotect(spare, bytes / 4, PROT_READ | PROT_WRITE) == 0;
    if (spare != NULL) {
        munmap(spare, bytes);
    }
    return writable;
}

static bool has_enough_stack(void)
{
    const rlim_t needed = (rlim_t)SCRIPT_STACK_MIB << 20;
    struct rlimit limit;
    if (getrlimit(RLIMIT_STACK, &limit) != 0) {
        return false;
    }
    return limit.rlim_cur >= needed || setrlimit(RLIMIT_STACK, &(struct rlimit){needed, limit.rlim_max}) == 0;
}

bool script_memory_reserve(struct buf *why)
{
    if (!has_enough_stack()) {
        buf_printf(why,
                   "scripts need a stack of %d MiB, and this process may not have that much: raise `ulimit -s` "
                   "(LimitSTACK under systemd)",
                   SCRIPT_STACK_MIB);
        return false;
    }
    if (lua_region() == NULL || !has_spare_address_space()) {
        buf_printf(why, "this process may not map the memory that scripts need: raise `ulimit -v` and `ulimit -d` "
                        "(LimitAS and LimitDATA under systemd) to 1 GB more than the node's data takes");
        return false;
    }
    return true;
}

void *script_memory(size_t bytes)
{
    void *region = lua_region();
    static size_t mapped_bytes = SCRIPT_MEMORY_BYTES;
    syn_assert(region != NULL);
    /* Failing the script instead would make this replica diverge. */
    if (mremap(region, mapped_bytes, bytes, 0) != region) {
        syn_assert_failed(__FILE__, __LINE__, "out of memory for a script; give the process more memory");
    }
    mapped_bytes = bytes;
    return region;
}

void script_engine_fingerprints(uint64_t *first, uint64_t *portable)
{
    struct scripts *engine = scripts_new(script_memory);
    *first = scripts_fingerprint(engine);
    *portable = scripts_portable_fingerprint(engine);
    scripts_free(engine);
}
