/* Reserves the memory that users' Lua scripts need. A node checks at start-up that this memory is available, because it
 * cannot refuse a script later: once committed, a script must run on every replica, and again after every restart. */
#ifndef SYN_IO_MEMORY_SCRIPT_MEMORY_H
#define SYN_IO_MEMORY_SCRIPT_MEMORY_H

#include "utils/buf.h"

/* Maps the memory of the Lua state, and checks that the limits of the process leave room for the stack and the buffers
 * of scripts. It raises the soft limit of the stack if that helps. Returns false and appends the reason to
 * `why` if scripts could not run. Call it on the main thread. */
bool script_memory_reserve(struct buf *why);

/* Returns the memory of the Lua state. It begins at a multiple of 4 GiB, because Lua hashes the low 32 bits of
 * addresses, and all replicas must get the same hashes (lua/arena.h). The process has one such region, which
 * this resizes in place to `bytes`. Shrinking it returns the rest to the system. Like xmalloc, this ends the process
 * if the system refuses the memory. */
void *script_memory(size_t bytes);

/* Computes two numbers that are equal for programs whose script engines compute the same results (scripts_fingerprint
 * and scripts_portable_fingerprint). A node refuses peers that have different ones. */
void script_engine_fingerprints(uint64_t *first, uint64_t *portable);

#endif
