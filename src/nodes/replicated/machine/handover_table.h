/* A group's replicated table of handovers: the blocking pops whose replies are not known to have been delivered
 * (docs/internals/blocking.md, "Pop records"). */
#ifndef SYN_NODES_REPLICATED_MACHINE_HANDOVER_TABLE_H
#define SYN_NODES_REPLICATED_MACHINE_HANDOVER_TABLE_H

#include "nodes/state_machine/dedup.h"

/* HANDOVER_RECORD_KIND is the kind of the table's snapshot records. */
enum { HANDOVER_RECORD_KIND = 24, HANDOVER_LEASE_MS = 5000 };

/* The numbers are stored in snapshots. */
enum handover_flags {
    HANDOVER_ZSET = 1,      /* The key is a sorted set, and not a list. */
    HANDOVER_FROM_LAST = 2, /* The elements came from the end of the key. */
    HANDOVER_MOVED = 4,     /* The element was pushed onto `other_key`. */
    HANDOVER_TO_LAST = 8,   /* It was pushed onto the end of that list. */
    HANDOVER_ASIDE = 16,    /* Elements that may have been delivered go to `other_key` instead of going back. */
};

struct handover {
    struct map_node by_id;
    struct snap_item item;
    struct request_id id; /* the process of the client's node, and its number for the pop */
    uint64_t index;       /* the log index of the entry that popped the elements */
    uint64_t due_ms;      /* the log time at which the lease ends */
    uint8_t flags;
    uint64_t expire_ms; /* the key's expiry in key time, which also counts the downtime of the group */
    slice_t key, other_key;
    slice_t reply;
    slice_t elements; /* in the order of popping; each is a u64 score and a member with a length prefix */
    uint8_t bytes[];
};

struct handover_table {
    struct map by_id;
    struct list all; /* ordered by the start of their leases */
    uint64_t bytes;
    struct snap_writer *writer;
    struct snap_table snap_table;
};

/* Initializes an empty table, which has this rank in the writer's snapshots. */
void handover_table_init(struct handover_table *t, struct snap_writer *writer, uint8_t rank);
void handover_table_fini(struct handover_table *t);

/* Returns the handover with this ID, or NULL. */
struct handover *handover_table_find(const struct handover_table *t, struct request_id id);

/* Returns true if no further handover may be added, because they are too many or have `max_bytes` together. */
bool handover_table_is_full(const struct handover_table *t, uint64_t max_bytes);

/* Returns the duration of the lease for a reply of this size. A long reply needs time to reach its client. */
uint64_t handover_lease_ms(size_t reply_bytes);

/* Adds a copy of `h` and of the bytes that it refers to. Its ID must be new. */
void handover_table_add(struct handover_table *t, const struct handover *h);

/* Gives a handover a new lease. */
void handover_table_renew(struct handover_table *t, struct handover *h, uint64_t due_ms);

/* Removes and frees a handover. */
void handover_table_remove(struct handover_table *t, struct handover *take_h);

/* Removes the handovers of a database, or of all if it is DATABASES. Returns true if there were any. */
bool handover_table_flush(struct handover_table *t, uint32_t database);

/* Writes the next handovers to the snapshot, as snap_write() does. */
bool handover_table_write(struct handover_table *t, size_t max);

/* Restores one record. Returns false if it is damaged. */
bool handover_table_restore(struct handover_table *t, slice_t body);

/* Returns a hash of the whole state, which is 0 for an empty table. */
uint64_t handover_table_hash(const struct handover_table *t);

#endif
