/* Sets up the process's memory allocator, so that freed memory returns to the system without a pause of the event loop
 * (docs/internals/event-loop.md, "Memory"). */
#ifndef SYN_IO_MEMORY_ALLOCATOR_H
#define SYN_IO_MEMORY_ALLOCATOR_H

#include <stdbool.h>
#include <stdint.h>

/* Starts the thread that returns freed memory to the system, unless it is running already. Returns false if it cannot
 * be started, or if the program was built without jemalloc. */
bool allocator_start_purging(void);

/* Returns the bytes of all live allocations, or 0 if the program was built without jemalloc. */
uint64_t allocator_allocated_bytes(void);

#endif
