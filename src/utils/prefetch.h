/* Asks the processor to load memory into its cache ahead of use. */
#ifndef SYN_UTILS_PREFETCH_H
#define SYN_UTILS_PREFETCH_H

/* Starts loading the cache line at `address`, which need not be valid. GCC does not count a prefetch as a side effect,
 * and removes calls to a function that does nothing else. The empty volatile statement prevents that. */
static inline void prefetch_memory(const void *address)
{
    __builtin_prefetch(address);
    __asm__ volatile("");
}

#endif
