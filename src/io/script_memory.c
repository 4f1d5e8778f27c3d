/* Maps the Lua state's memory, and checks the process limits that scripts depend on (script_memory.h). */
#include "io/script_memory.h"

#include <stdint.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "nodes/scripts/scripts.h"
#include "utils/assert.h"

enum {
    ALIGNED_ADDRESSES_TRIED = 1024,
    SCRIPT_STACK_MIB = 4, /* for the deepest recursion that Lua, cjson and the pattern matcher allow */
    /* For the buffers of a script, and for the stacks and heaps of the threads that the node starts afterwards. */
    SPARE_ADDRESS_SPACE_MIB = 768,
};

static void *map_near(uintptr_t address, size_t bytes, int protection)
{
    void *piece = mmap((void *)address, bytes, protection, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    return piece != MAP_FAILED ? piece : NULL;
}

/* Maps `bytes` at a multiple of 4 GB, or returns NULL. The kernel honours an address hint if the range is free, so this
 * tries the multiples below the address that the kernel would choose. It never needs more address space than
 * `bytes`. */
static void *map_aligned(size_t bytes)
{
    const uintptr_t multiple = (uintptr_t)1 << 32;
    uintptr_t wanted = 0;
    for (int i = 0; i < ALIGNED_ADDRESSES_TRIED; i++) {
        void *piece = map_near(wanted, bytes, PROT_READ | PROT_WRITE);
        if (piece == NULL || (uintptr_t)piece % multiple == 0) {
            return piece;
        }
        munmap(piece, bytes);
        wanted = wanted == 0 ? (uintptr_t)piece / multiple * multiple : wanted - multiple;
    }
    return NULL;
}

static void *lua_piece(void)
{
    static void *piece;
    piece = piece != NULL ? piece : map_aligned(SCRIPT_MEMORY_BYTES);
    return piece;
}

/* Tests with a trial mapping whether `ulimit -v` and `ulimit -d` leave enough spare memory. The test is skipped if
 * neither limit is set, because a kernel that does not overcommit could refuse the mapping although it is never
 * used. */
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
    if (lua_piece() == NULL || !has_spare_address_space()) {
        buf_printf(why, "this process may not map the memory that scripts need: raise `ulimit -v` and `ulimit -d` "
                        "(LimitAS and LimitDATA under systemd) to 1 GB more than the node's data takes");
        return false;
    }
    return true;
}

void *script_memory(size_t bytes)
{
    void *piece = lua_piece();
    syn_assert(piece != NULL && bytes <= SCRIPT_MEMORY_BYTES);
    return piece;
}

uint64_t script_engine_fingerprint(void)
{
    struct scripts *engine = scripts_new(script_memory);
    uint64_t fingerprint = scripts_fingerprint(engine);
    scripts_free(engine);
    return fingerprint;
}
