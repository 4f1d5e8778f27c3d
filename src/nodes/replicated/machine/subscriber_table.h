/* A group's replicated copy of the cluster's subscriber counts, from which scripts get the results of PUBLISH and
 * PUBSUB NUMSUB (docs/internals/pubsub.md, "Counts for scripts").
 *
 * The table has a view for each node that may propose entries. Under Raft that is only the leader, whose view is 0.
 * Under PBFT each member has its own view, so that a faulty one cannot change another's. */
#ifndef SYN_NODES_REPLICATED_MACHINE_SUBSCRIBER_TABLE_H
#define SYN_NODES_REPLICATED_MACHINE_SUBSCRIBER_TABLE_H

#include "nodes/replicated/channels.h"
#include "nodes/state_machine/snapshot_writer.h"
#include "utils/name_index.h"

enum { SUBSCRIBER_RECORD_KIND = 25, SUBSCRIBER_VIEWS = 16, SUBSCRIBER_TABLES_BYTES_MAX = 256 * 1024 * 1024 };

/* A count with one of these IDs marks a view that lacks some patterns, or some channels too. */
enum { SUBSCRIBERS_LACK_PATTERNS = 1, SUBSCRIBERS_LACK_CHANNELS = 2 };

struct subscriber_table {
    struct map by_id;
    struct list all;
    struct name_index patterns; /* by the text before their first wildcard */
    uint64_t bytes[SUBSCRIBER_VIEWS];
    uint64_t hash, hash_key; /* `hash` covers the whole state, and is 0 for an empty table. */
    struct snap_writer *writer;
    struct snap_table snap_table;
};

/* Initializes an empty table, which has this rank in the writer's snapshots. */
void subscriber_table_init(struct subscriber_table *t, struct snap_writer *writer, uint8_t rank, uint64_t hash_key);
void subscriber_table_fini(struct subscriber_table *t);

/* Removes all counts of a view. */
void subscriber_table_clear(struct subscriber_table *t, uint8_t view);

/* Adds a list of struct subscriber_count to a view. Each count is a signed change. A name that would take the view
 * beyond max_bytes is left out, and the view is marked as incomplete. */
void subscriber_table_update(struct subscriber_table *t, uint8_t view, slice_t changes, uint64_t max_bytes);

/* Returns true if a view lacks channels, although it now uses less than half of max_bytes. */
bool subscriber_table_has_room_again(const struct subscriber_table *t, uint8_t view, uint64_t max_bytes);

/* Returns the memory that one view may use. All groups and views share a fixed amount in equal parts. */
static inline uint64_t subscriber_view_bytes_max(uint32_t groups, uint32_t bft_members)
{
    return SUBSCRIBER_TABLES_BYTES_MAX / groups / (bft_members > 0 ? bft_members : 1);
}

/* Returns the number of a channel's subscribers, with or without those by pattern. An incomplete view returns at least
 * 1. The work of matching is subtracted from *work_left, and matching stops once that is negative. */
uint64_t subscriber_table_count(const struct subscriber_table *t, uint8_t view, enum subscription_kind kind,
                                slice_t channel, bool patterns, int64_t *work_left);

/* Restores one snapshot record. Returns false if it is damaged. */
bool subscriber_table_restore(struct subscriber_table *t, slice_t body);

#endif
