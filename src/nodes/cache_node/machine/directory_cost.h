/* The memory cost of the directory, which records the nodes that cache each key. A group's leader keeps its directory
 * within these limits (coherence/home.c), and every node counts the cost against CACHE_MEMORY (memory_sharing.c).
 *
 * These values decide whether a write is refused, so changing one needs a new cluster version. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_DIRECTORY_COST_H
#define SYN_NODES_CACHE_NODE_MACHINE_DIRECTORY_COST_H

enum {
    DIRECTORY_KEYS = 4 * 1024 * 1024, /* The directories of all groups together have at most this many entries. */
    DIRECTORY_ENTRY_BYTES = 200,      /* An entry costs this beyond its key, with allocator and hash table. */
    DIRECTORY_LOAN_BYTES = 176,       /* It costs this much more while gateways may have copies of the key. */
    DIRECTORY_SHARE = 8,              /* The directories take at most 1/DIRECTORY_SHARE of CACHE_MEMORY. */
};

#endif
