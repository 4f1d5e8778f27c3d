/* Group 0's part of the queue: which topics there are and where their partitions live, which consumers make up a consumer group, and
 * which of them has which partition (docs/internals/queue.md, "Topics" and "Consumer groups").
 *
 * Deterministic, as queue_sm.h. Members live by log time: one that was not heard of for its TTL leaves at the next operation; log time
 * stands still during an election, so a change of leader shortens no TTL (K5). */
#ifndef SYN_NODES_QUEUE_TOPICS_H
#define SYN_NODES_QUEUE_TOPICS_H

#include "nodes/queue_node/machine/queue_sm.h"
#include "utils/hash_ring.h"
#include "utils/placement/shard_map.h"

enum topic_op_kind {
    TOPIC_OP_CREATE = 1,  /* name, config. Again with the same config: the same topic. MAYBE: any config of an existing one will do */
    TOPIC_OP_ALTER,       /* name, config: everything but partitions, ordered and stream may change; raises the version */
    TOPIC_OP_DELETE,      /* name: gone at once; its partitions go as the groups confirm */
    TOPIC_OP_CONFIRM,     /* topic id, version, group: that group has it (or has dropped it) */
    TOPIC_OP_JOIN,        /* n members: each joins, or is heard of again; replies what each is assigned */
    TOPIC_OP_LEAVE,       /* one member leaves cleanly */
    TOPIC_OP_FORGET,      /* a consumer group without members is forgotten; one of its name goes on above its generations */
    TOPIC_OP_TICK,        /* an optional u64 horizon: expired members leave; under CLUSTER_VERSION_FIRST with any operation */
    TOPIC_OP_RENEW,       /* as JOIN, of members alone: who is none any more (NO_MEMBER) stays out. From FEATURE_REDELIVERY on */
    TOPIC_OP_END,         /* ids: the streams among them go, as by DELETE. From FEATURE_STREAM_KEYS on, as the next */
    TOPIC_OP_EXPIRE,      /* when a stream goes by itself */
    TOPIC_OP_RENAME,      /* a stream gets another name of its group, and another id */
    TOPIC_OP_MAX
};

struct topic_head { enum topic_op_kind kind; struct request_id req; uint64_t low; };
/* From FEATURE_PLACEMENT on, a CREATE or ALTER ends with one of these values, unless it asks for the default. */
enum topic_placement { TOPIC_DEFAULT_PLACEMENT, TOPIC_SPREAD, TOPIC_COLOCATE };
struct topic_create { slice_t name; bool maybe; struct topic_config config; enum topic_placement placement; };
/* `dropped_end` is that group's queue_sm_dropped_end(). It is 0 after an OPEN, and before FEATURE_UNIQUE_OFFSETS. */
struct topic_confirm { uint64_t topic, version; uint32_t group; uint64_t dropped_end; };
struct topic_join { uint64_t topic; slice_t group, consumer; uint64_t ttl_ms; uint64_t node; /* node_id_t of the door it came in by */ };
/* From FEATURE_SHARED_GROUPS on, the members of a JOIN or RENEW may be followed by one of these for each of them. */
struct topic_join_terms {
    bool shared;
    uint64_t subscribed_as_of; /* Every Raft group of the topic has applied a GROUP_SUBSCRIBE with this `as_of`; 0: none */
};
/* This subscribed_as_of completes no subscription. It says that the positions exist, as they do after QUEUE.SEEK. */
enum { SUBSCRIBED_BY_SEEK = 1 };
/* Whether a consumer group has a position at every partition. These values are stored. */
enum subscription_state {
    SUBSCRIPTION_UNRECORDED, /* It dates from before FEATURE_SHARED_GROUPS, and may be in use without all of its positions. */
    SUBSCRIPTION_PENDING,    /* It is new, and no command of it has succeeded. */
    SUBSCRIPTION_COMPLETE,
};
struct topic_member { uint64_t topic; slice_t group, consumer; };

void topic_put_head(struct buf *out, const struct topic_head *h);
bool topic_get_head(struct reader *r, struct topic_head *h);
void topic_put_config(struct buf *out, const struct topic_config *c);
bool topic_get_config(struct reader *r, struct topic_config *c);
void topic_put_create(struct buf *out, const struct topic_create *o);  /* CREATE and ALTER */
/* From FEATURE_CHECKED_REMOVALS on, the u64 ID that the topic must have may follow. */
void topic_put_delete(struct buf *out, slice_t name);
void topic_put_confirm(struct buf *out, const struct topic_confirm *o);
void topic_put_join(struct buf *out, uint32_t n);                      /* then n members */
void topic_put_join_item(struct buf *out, const struct topic_join *j);
bool topic_get_join(struct reader *r, struct topic_join *j);
void topic_put_join_terms(struct buf *out, const struct topic_join_terms *terms);
void topic_put_member(struct buf *out, const struct topic_member *m);  /* LEAVE, FORGET */

/* Replies, binary: u8 topic_code, then
 *   CREATE, ALTER      a topic row as topic_put_row writes it, u8 1 when it was made or changed by this operation,
 *                      and its u64 first_offset unless that is 0
 *   DELETE, CONFIRM    nothing
 *   JOIN, RENEW        u32 n, then per member: u8 topic_code; when OK: its assignment (reply_rows.h).
 *                      One generation for all that joined; malformed: LIMIT alone, and nobody has joined
 *                      A member of a shared consumer group has every partition since the generation, and none is listed.
 *                      If the operation had terms: then u64 the entry's index, and a u8 subscription_state per member
 *   LEAVE              as one member of JOIN: what it had
 *   FORGET             from FEATURE_SHARED_GROUPS on, u64 the entry's index, after any code
 *   END, EXPIRE, RENAME  see legacy/replay/topics_keys.h */
enum topic_code { TOPIC_DONE = 0, TOPIC_UNKNOWN, TOPIC_EXISTS /* with another config */, TOPIC_BAD_CHANGE /* of what may not change */,
                  TOPIC_LIMIT, TOPIC_NO_GROUP, TOPIC_HAS_MEMBERS, TOPIC_NO_MEMBER, TOPIC_IS_SHARED, TOPIC_NOT_SHARED,
                  /* These refuse a database, from FEATURE_TENANTS on. */
                  TOPIC_TOO_MANY, TOPIC_NO_MEMORY, TOPIC_NO_DISK, TOPIC_NO_MEMORY_FOR_GROUP, TOPIC_NO_MEMORY_FOR_MEMBER,
                  TOPIC_DROPPING /* A deleted topic of that name still has partitions, so CREATE must be sent again. */ };

struct topic_row {
    uint64_t id;          /* index of the entry that made it: never used twice */
    uint64_t version;     /* index of the entry that changed it last */
    slice_t name;
    struct topic_config config;
    const uint32_t *groups; /* config.partitions of them: which group has the partition */
    uint64_t first_offset; /* where its partitions begin; topic_put_row leaves it out */
};
void topic_put_row(struct buf *out, const struct topic_row *row);
/* groups: the caller's array of at least LIMIT_PARTITIONS; the row points into it and into the reader's bytes. */
bool topic_get_row(struct reader *r, struct topic_row *row, uint32_t *groups);

/* Works like topic_get_row for the reply to CREATE or ALTER, and also reads what follows the row there, if anything. */
bool topic_get_changed_row(struct reader *r, struct topic_row *row, uint32_t *groups, bool *changed);

/* Places the partitions of a new topic. The first goes to the group of the name (name_place), and so do all others if the name has a
 * {tag}. Otherwise the groups take turns, so that the topic is spread as evenly as its number of partitions allows (Q10). */
void topic_place(enum name_spread spread, slice_t name, uint32_t partitions, uint32_t groups, uint32_t *out);

/* Sticky and balanced (Q10): owner[p] is the member (0..members-1) that has partition p now, or UINT32_MAX; changed in place so that every
 * partition has an owner (when there are members), no member has more than one more than another, and as few as possible move.
 * Members are in the order in which they joined. */
void topic_assign(uint32_t *owner, uint32_t partitions, uint32_t members);

struct topics_result { struct request_id req; size_t reply_off, reply_len; };
/* The assignment of a consumer group has changed: its members' nodes want to know. */
struct topics_changed { uint64_t topic; size_t group_off, group_len; uint64_t generation; };
struct topics_out {
    struct buf replies, names;
    struct topics_result *results;
    uint32_t n_results, cap_results;
    struct topics_changed *changed;
    uint32_t n_changed, cap_changed;
};
void topics_out_clear(struct topics_out *o);
void topics_out_fini(struct topics_out *o);

struct topics_options {
    uint32_t groups;
    uint32_t first, count; /* groups that take partitions; count 0: all of them */
    enum name_spread spread;
    struct shard_map splits; /* If there are any, they take the place of `count` and `spread`. */
    bool colocates; /* Topics are colocated by default, unless the cluster was created before FEATURE_PLACEMENT. */
    uint64_t hash_key;
    uint64_t dedup_ms;
    uint32_t dedup_count;
    const struct bounds *bounds; /* as in queue_sm.h */
};
struct topics;
struct topics *topics_new(const struct topics_options *o);
void topics_free(struct topics *t);
/* From now on operations are applied by these rules (nodes/base_node/membership/cluster_version.h); a new table has CLUSTER_VERSION_FIRST. */
void topics_set_version(struct topics *t, uint32_t cluster_version);
void topics_apply(struct topics *t, uint64_t index, uint64_t term, uint64_t time_ms, slice_t op, struct topics_out *out);
uint64_t topics_next_due_ms(const struct topics *t);
/* As topics_next_due_ms, for the members of consumer groups alone. */
uint64_t topics_members_due_ms(const struct topics *t);
/* Sets how far key time, on which the TTLs of streams run, is ahead of log time. It must not decrease. */
void topics_set_downtime(struct topics *t, uint64_t downtime_ms);

/* Look-ups; rows and slices are borrowed until the next apply. */
bool topics_find(const struct topics *t, slice_t name, struct topic_row *out);
bool topics_find_id(const struct topics *t, uint64_t id, struct topic_row *out); /* not those being deleted */
/* In the order of creation, those with an id > after; fn returns false to stop. */
void topics_list(const struct topics *t, uint64_t after, bool (*fn)(void *arg, const struct topic_row *row), void *arg);
struct topic_group_info { slice_t name; uint64_t generation; uint32_t members; uint64_t rebalances; bool shared; enum subscription_state subscription; };
void topics_groups(const struct topics *t, uint64_t topic, void (*fn)(void *arg, const struct topic_group_info *g), void *arg);
struct topic_member_info { slice_t consumer; uint64_t node; uint64_t ttl_ms, heard_ms; uint32_t n_parts; const uint32_t *parts; };
void topics_members(const struct topics *t, uint64_t topic, slice_t group, void (*fn)(void *arg, const struct topic_member_info *m), void *arg);
/* What other groups must still hear, oldest first, up to max calls: open says OPEN or DROP. The row of a DROP has id and version only. */
void topics_unconfirmed(const struct topics *t, uint32_t max, void (*fn)(void *arg, const struct topic_row *row, uint32_t group, bool open), void *arg);
/* Between entries, where there is one group alone and it has done what topics_unconfirmed says: as a CONFIRM. */
void topics_confirmed(struct topics *t, const struct topic_confirm *o);
/* Between entries, of a directory that was lost: a topic that a group has partitions of. In the order of ids; known ones stay as they are.
 * A topic whose ID, name or settings the directory could not have issued is ignored. */
void topics_adopt(struct topics *t, uint64_t id, slice_t name, const struct topic_config *config, enum topic_placement placement);
/* Moves the partitions to the groups that they have in `layout`, a directory of the resharded cluster. */
void topics_reshard(struct topics *t, const struct topics *layout);
/* Makes a consumer group's future generations exceed `generation`, even if the directory does not know the group yet.
 * Call it between entries, while the group has no members. An unknown topic is ignored. */
void topics_raise_generation(struct topics *t, uint64_t topic, slice_t group, uint64_t generation);
/* Has this consumer the partition, since that generation? *since: when whoever has it got it; 0: nobody ever did. */
bool topics_assigned(const struct topics *t, uint64_t topic, slice_t group, slice_t consumer, uint32_t partition, uint64_t generation, uint64_t *since);

struct topics_stats { uint64_t topics, groups, members, rebalances, expired_members, refused_malformed; };
void topics_stats(const struct topics *t, struct topics_stats *out);

/* Snapshots without stopping it, as in queue_sm.h. One that was refused is only good to be freed. */
void topics_snapshot_begin(struct topics *t);
bool topics_snapshot_step(struct topics *t, size_t max_bytes, struct buf *out); /* true: that was all */
void topics_snapshot_abort(struct topics *t);
bool topics_restore_piece(struct topics *t, slice_t piece);
bool topics_restore_end(struct topics *t);            /* false: not complete, or not what topics_check asserts */
/* Returns true if the last applied operation had an index above `index` or a log time after `log_ms`. */
bool topics_is_ahead(const struct topics *t, uint64_t index, uint64_t log_ms);
uint64_t topics_digest(const struct topics *t);
void topics_reset_digest(struct topics *t); /* from now on it covers only later operations */
uint64_t topics_state_hash(const struct topics *t);
void topics_check(const struct topics *t);

/* Freezes the rows of streams, which belong to keys from now on: they no longer end, expire or get renamed here. */
void topics_freeze_streams(struct topics *t, bool frozen);
bool topics_streams_are_frozen(const struct topics *t);
bool topics_has_streams(const struct topics *t);

#endif
