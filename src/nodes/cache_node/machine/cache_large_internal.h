/* The representation of a large value, which cache_sm_large.c and cache_sm_large_edit.c share. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_LARGE_INTERNAL_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_LARGE_INTERNAL_H

#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include <stdatomic.h>

enum where { REFERENCED, UPLOADING, UNREFERENCED };

struct part {
    uint32_t len, capacity;
    uint8_t bytes[];
};
struct stored_part {
    /* The part's offset in the value, and the index of the log entry that delivered it. */
    uint64_t at, index;
    struct part *part;
};

struct cache_large {
    struct map_node by_id;
    struct list link;
    struct cache_large_ref id; /* id.bytes counts the bytes received so far */
    enum where where;
    uint64_t keys;             /* the number of keys that refer to it */
    uint64_t due_ms;           /* when it is dropped if no key refers to it, on the clock of key TTLs */
    struct stored_part *parts; /* sorted by offset */
    uint32_t n, cap;
    uint64_t serial;     /* its number among the values that its entry created; 0 if it was uploaded or restored */
    bool superseded;     /* an edit has taken over its contents */
    bool was_read;       /* this replica has given out a reference to it */
    atomic_uint holders; /* the reference count: the store, a snapshot in progress, and readers */
    /* Set once only readers and snapshots hold the value. */
    atomic_bool gone;
    struct cache_large *next; /* in the list of values to be freed, or of replaced values */
};

/* Returns the value with this origin and number, or NULL. */
struct cache_large *sm_large_find(const struct cache_sm *m, const struct cache_large_ref *id);

/* Adds an empty value to the store. Its origin and number must be new. */
struct cache_large *sm_large_new(struct cache_sm *m, const struct cache_large_ref *id, enum where where);

/* Inserts a part at an offset where none begins, and returns its bytes for the caller to fill. */
uint8_t *sm_large_add(struct cache_sm *m, struct cache_large *l, uint64_t at, uint32_t len);

/* Returns true if a reply may contain a placeholder for the value, so that it must outlive its last key. */
bool sm_large_may_have_readers(const struct cache_sm *m, const struct cache_large *l);

#endif
