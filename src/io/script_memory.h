/* Reserves the memory that Lua scripts need. A node checks at start-up that this memory is available, because a
 * committed script must run on every replica, and again after every restart. */
#ifndef SYN_IO_SCRIPT_MEMORY_H
#define SYN_IO_SCRIPT_MEMORY_H

#include "utils/buf.h"

/* Maps the memory of the Lua state, and checks that the limits of the process leave room for the stack and the buffers
 * of the largest script. It raises the soft limit of the stack if that helps. Returns false and appends the reason to
 * `why` if scripts could not run. Call it on the main thread. */
bool script_memory_reserve(struct buf *why);

/* Returns the memory of the Lua state (nodes/scripts/arena.h), which begins at a multiple of 4 GB. The process has one
 * such region and never unmaps it. This cannot fail after script_memory_reserve has succeeded. */
void *script_memory(size_t bytes);

/* Returns the fingerprint of this program's script engine (scripts_fingerprint). */
uint64_t script_engine_fingerprint(void);

#endif
