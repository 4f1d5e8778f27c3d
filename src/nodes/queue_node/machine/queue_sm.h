/* The queue service's part of a group's state machine: partitions, their consumer groups' positions, what is in flight, what is dead
 * (docs/internals/queue.md).
 *
 * Deterministic (K12): what it does depends on its state and on the applied operations only. Time is the log time of each entry
 * (milliseconds, never falling); wall time comes inside operations and is only shown, and made into message timestamps that never fall.
 *
 * It holds no payloads. A published message is handed on (queue_out.appended) to the node's queue_log, which keeps it in memory or on
 * this node's disk; memory here is bounded by what is in flight, delayed or dead, never by the backlog (queue.md, "The log is the queue"). */
#ifndef SYN_NODES_QUEUE_QUEUE_SM_H
#define SYN_NODES_QUEUE_QUEUE_SM_H

#include "nodes/state_machine/applied_op.h"
#include "nodes/state_machine/dedup.h"
#include "nodes/state_machine/horizon.h"
#include "utils/buf.h"
#include "utils/slice.h"

/* What a topic is; the same in every group that has partitions of it. Made by group 0 (topics.h), carried here by QUEUE_OP_OPEN. */
struct topic_config {
    uint32_t partitions;
    uint32_t max_deliver;     /* deliveries before a message is dead; 0: no limit (a bare stream) */
    uint64_t visibility_ms;   /* default of CONSUME; 0: never redelivered by itself (a bare stream) */
    uint64_t retention_bytes; /* 0: none. With retention_bytes or max_age_ms the topic is a log: consumed messages stay until then */
    uint64_t max_age_ms;      /* 0: none */
    uint32_t backoff_ms;      /* delay before the second delivery after a NACK without DELAY or an expired visibility; doubles */
    uint32_t backoff_ms_max;
    uint8_t ordered;          /* 1: ORDERED key: of each key at most one message is unacknowledged, per consumer group */
    uint8_t stream;           /* 1: born by XADD: messages go by XTRIM and XDEL only, ids are the client's or ms-seq */
};

struct stream_id { uint64_t ms, seq; };

static inline void stream_id_write(struct buf *out, struct stream_id id)
{
    buf_put_u64(out, id.ms);
    buf_put_u64(out, id.seq);
}

static inline struct stream_id stream_id_read(struct reader *r)
{
    uint64_t ms = reader_u64(r);
    return (struct stream_id){ms, reader_u64(r)};
}

/* A topic's id is good as long as it has its name. RENAME counts in the upper bits, so that nobody who knows it by its former name finds it; what is below them is its
 * root, under which its messages are stored. */
enum { TOPIC_ROOT_BITS = 48 };
static inline uint64_t topic_root(uint64_t id) { return id & ((1ull << TOPIC_ROOT_BITS) - 1); }
static inline uint64_t topic_renamed(uint64_t id) { return id + (1ull << TOPIC_ROOT_BITS); }

enum queue_op_kind {
    QUEUE_OP_OPEN = 1,    /* topic id, version, name, config, partitions of this group: made, or brought to a newer version */
    QUEUE_OP_DROP,        /* topic id: everything of it goes; idempotent. From FEATURE_STREAM_KEYS on several */
    QUEUE_OP_PUBLISH,     /* a batch of messages for partitions of this group, of any topics */
    QUEUE_OP_CLAIM,       /* up to count messages for a consumer, from the partitions it was assigned */
    QUEUE_OP_SETTLE,      /* acks, nacks and extensions of deliveries of one consumer group */
    QUEUE_OP_RELEASE,     /* a consumer left cleanly: what it has in flight is available at once, uncounted */
    QUEUE_OP_TICK,        /* an optional u64 horizon: what is due is done, at most LIMIT_DUE_PER_ENTRY of it */
    QUEUE_OP_GROUP,       /* make, destroy or move a consumer group at one partition; make or delete a consumer (XGROUP) */
    QUEUE_OP_SEEK,        /* move a consumer group: of what it has not done, what is behind its new place is forgotten, the rest begins anew */
    QUEUE_OP_REDRIVE,     /* dead messages are available again with no deliveries counted */
    QUEUE_OP_TRIM,        /* start moves up to an offset (XTRIM), never down */
    QUEUE_OP_ERASE,       /* single offsets are deleted (XDEL) */
    QUEUE_OP_SET_ID,      /* XSETID */
    QUEUE_OP_TAKE,        /* XCLAIM, XAUTOCLAIM: pending messages change their consumer */
    QUEUE_OP_AGAIN,       /* a consumer of a stream has read again what it has pending: one more delivery, now. From FEATURE_REDELIVERY on */
    QUEUE_OP_RESET_FENCE, /* lowers the fencing token that a topic remembers. From FEATURE_RESET_FENCE on */
    QUEUE_OP_MANAGE_STREAM, /* topic id and config: QUEUE.ALTER of a stream; the id alone: QUEUE.DELETE. From FEATURE_ENGINE on */
    QUEUE_OP_PURGE,       /* deletes all messages of one partition of a queue topic; laid out like TRIM. From FEATURE_ENGINE on.
                           * From FEATURE_CHECKED_REMOVALS on, a `start` other than 0 is 1 plus the first offset that stays. */
    QUEUE_OP_CONTROL,     /* cancels, redrives or discards messages, or pauses a consumer group (queue_control.h) */
    QUEUE_OP_MEMORY,      /* a u8 enum queue_memory_level, which the leader has measured (queue_budget.h) */
    QUEUE_OP_RAISE_FENCE, /* raises the fencing token that a topic remembers, or confirms it (queue_fence.h) */
    QUEUE_OP_EVICT,       /* forgets the oldest outcomes of a database (queue_outcomes.h) */
    QUEUE_OP_MAX
};

/* How an operation is laid out: queue_codec.c; every one begins with struct queue_head. */
struct queue_head {
    enum queue_op_kind kind;
    struct request_id req; /* origin 0: of the leader itself, never answered */
    uint64_t low;          /* as in lock_op */
    uint64_t wall_ms;      /* Unix time where it was made */
};

enum message_flags {
    MESSAGE_FIELDS = 1,    /* the body is a list of stream fields: (u32 length, bytes) pairs, as XADD got them */
    MESSAGE_ID = 2,        /* PUBLISH: `id` is the client's; refused unless it is above the partition's last */
    MESSAGE_ID_AUTO_SEQ = 4, /* PUBLISH: id.ms is the client's, id.seq is chosen (XADD k 123-*) */
    MESSAGE_CREATED_TOPIC = 8, /* PUBLISH: its command has created the topic. It needs FEATURE_TENANTS, and is not stored. */
    MESSAGE_NX = 16,       /* PUBLISH: a duplicate is refused. It needs FEATURE_PUBLISH_NX, and is not stored. */
    MESSAGE_JOB = 32,      /* PUBLISH: publish_item.job follows. The encoder sets it, and the decoder clears it. */
    /* The next two need FEATURE_KEPT_IDS, and are not stored. */
    MESSAGE_NONCE = 64,    /* PUBLISH: it has a nonce, even without MESSAGE_NX */
    MESSAGE_CHECK = 128,   /* PUBLISH: nothing is stored, and only the ID is checked (publisher_id_check) */
};

/* One message of a PUBLISH. `body` is everything that consumers see and the state machine does not look at: the door encodes key,
 * headers and payload into it (message.h). */
struct publish_item {
    uint64_t topic;        /* id */
    uint32_t partition;
    uint8_t flags;
    uint8_t priority;      /* up to LIMIT_PRIORITY; always 0 before FEATURE_SHARED_GROUPS */
    uint64_t delay_ms;     /* 0: at once */
    uint32_t key_hash;     /* of its key; 0: no key. Only ORDERED looks at it */
    struct stream_id id;
    slice_t dedup;         /* producer's id for this message, empty: none. The window is per group */
    uint64_t user;         /* who gave that id (idem_user), or 0; not before FEATURE_SCOPED_IDS */
    uint64_t nonce;        /* A duplicate that has the first one's nonce is a retry. 0 stands for none. */
    uint64_t trim_maxlen;  /* XADD MAXLEN: UINT64_MAX: none */
    slice_t guard;         /* FENCE: the resource of `token`, empty: none */
    uint64_t token;        /* refused when a newer one of `guard` is remembered for this topic in this group, or was granted there */
    slice_t job;           /* encoded job_options, which need FEATURE_OUTCOMES, or empty. A batch belongs to `user`. */
    slice_t body;
};

/* Returns true for an ID of the form ~CALL~WRITER, which replaces the IDs of that writer's earlier calls (queue_publisher_ids.c). */
bool is_writer_id(slice_t id);

enum publish_status { PUBLISH_OK = 0, PUBLISH_DUPLICATE, PUBLISH_NO_TOPIC, PUBLISH_SMALL_ID, PUBLISH_LIMIT, PUBLISH_FENCED, PUBLISH_FULL, PUBLISH_IS_STRING /* what it would make a key has a string's name */, PUBLISH_TOO_LARGE, PUBLISH_NO_PRIORITIES /* it is a stream */,
                      PUBLISH_NO_MEMORY, PUBLISH_NO_DISK, PUBLISH_NO_CHUNKS, PUBLISH_ID_IN_USE /* a duplicate with MESSAGE_NX */,
                      PUBLISH_MERGED /* a waiting message has its unique key */, PUBLISH_NO_BATCH, PUBLISH_BATCH_EXISTS, PUBLISH_IS_SPREAD /* and has a batch */,
                      PUBLISH_HOLDS_KEY /* it has AFTER and an ORDERED key */, PUBLISH_NO_JOBS /* it has job options, and is a stream */,
                      PUBLISH_OTHER_KEY /* its ID is in use with another key */, PUBLISH_CHECKED, PUBLISH_CONTESTED /* these answer MESSAGE_CHECK */,
                      PUBLISH_NO_GROUP /* other consumer groups could delete it before the one that it names exists */ };
#define QUEUE_OTHER_KEY "-DUPLICATE this ID was used with another KEY a short time ago: nothing was stored, choose a new ID\r\n"
#define QUEUE_NO_MEMORY "-OOM the topics have filled QUEUE_MEMORY: nothing was published, consume or cancel messages, or raise it\r\n"

#define QUEUE_NO_PRIORITIES "-WRONGTYPE a stream has no priorities: nothing was done, leave out PRIORITY or use a topic\r\n"

enum settle_kind { SETTLE_ACK = 1, SETTLE_NACK, SETTLE_EXTEND };
enum nack_mode { NACK_FAIL = 0, NACK_SILENT, NACK_FATAL }; /* counts as a delivery; does not count; dead at once */
#define SETTLE_DELAY_DEFAULT UINT64_MAX

/* Names one delivery (Q6): ack of any other delivery of the same message changes nothing. */
struct receipt {
    uint32_t partition;
    uint64_t generation;   /* of the assignment under which it was delivered */
    uint64_t offset;
    uint64_t delivery;     /* number of this delivery: ascending per consumer group and partition, never used twice */
};

struct settle_item {
    enum settle_kind kind;
    enum nack_mode mode;   /* An ACK with NACK_FATAL belongs to a failed transaction, and makes a dead letter. */
    bool by_id;            /* XACK: `id` names it instead of the receipt, and no delivery number is compared */
    struct receipt receipt;
    struct stream_id id;
    uint64_t delay_ms;     /* NACK: SETTLE_DELAY_DEFAULT: back-off. EXTEND: from now */
    slice_t reason;        /* NACK: kept with a dead message, at most queue_reason_limit() bytes */
    /* The rest needs FEATURE_OUTCOMES. */
    bool has_data, is_early;
    slice_t data, type;    /* the result of an ACK and its TYPE, or the progress of an EXTEND */
    uint64_t outcome_ms;   /* ACK: 0 leaves it to the publisher */
};
enum settle_status { SETTLE_OK = 0, SETTLE_STALE, SETTLE_NO_GROUP };

struct claim_part { uint32_t partition; uint64_t generation; };
#undef SEEK_END /* that of stdio.h, if it came first, has the same value */
/* GROUP_SUBSCRIBE needs FEATURE_ENGINE. It creates the missing positions at all of the topic's partitions in this Raft group. */
enum group_action { GROUP_CREATE = 1, GROUP_DESTROY, GROUP_CREATE_CONSUMER, GROUP_DELETE_CONSUMER, GROUP_SUBSCRIBE };
enum seek_to { SEEK_BEGIN = 1, SEEK_END, SEEK_OFFSET, SEEK_ID /* after an ID; only for SEEK, from FEATURE_ENGINE on */ };

/* Decoded operations; slices point into the entry. Arrays come out of iterators, so that nothing is allocated per message. */
struct queue_open { uint64_t topic, version; slice_t name; struct topic_config config; uint32_t n_parts; slice_t parts; /* u32 each */
                    uint64_t first_offset; /* 0 before FEATURE_UNIQUE_OFFSETS */ };
struct queue_claim {
    uint64_t topic;
    slice_t group, consumer;
    uint32_t count;        /* at least 1; capped at LIMIT_CLAIM_MESSAGES unless max_bytes is set */
    /* If not 0, the claim takes no further message that might bring it above this size, and its reply has every message
     * that it took. From FEATURE_LONG_COMMANDS on. */
    uint32_t max_bytes;
    uint64_t visibility_ms;/* 0: the topic's */
    uint32_t rotate;       /* which of the partitions to look at first */
    bool no_ack;           /* XREADGROUP NOACK: delivered and done at once */
    bool shared;           /* Other consumers read the partitions in the same generation. From FEATURE_SHARED_GROUPS on. */
    bool keeps_consumer;   /* A stream's new consumer stays even if it gets nothing. From FEATURE_REDIS_7_4 on. */
    uint32_t n_parts;
    slice_t parts;         /* u32 partition, u64 generation each */
};
struct queue_settle { uint64_t topic; slice_t group; uint32_t n; slice_t items; };
/* `kept` has settle items that name the deliveries which stay in flight. It is empty before FEATURE_DELIVERY_ENDINGS. */
struct queue_release { uint64_t topic; slice_t group, consumer, kept; };
/* `as_of` orders GROUP_SUBSCRIBE and GROUP_DESTROY: it is the index of the directory's entry that they follow from. It is 0
 * for other operations, for streams, and before FEATURE_SHARED_GROUPS. */
struct queue_group { uint64_t topic; uint32_t partition; slice_t group, consumer; enum group_action action; enum seek_to start; uint64_t offset, as_of; };
/* sets_read needs SEEK_ID and FEATURE_REDIS_7_4. Without it, the consumer group's counter becomes ENTRIES_READ_DERIVED. */
struct queue_seek { uint64_t topic; uint32_t partition; slice_t group; enum seek_to to; uint64_t offset; struct stream_id id; bool sets_read; uint64_t entries_read; };
struct queue_redrive { uint64_t topic; slice_t group; uint32_t count; };
struct queue_trim { uint64_t topic; uint32_t partition; uint64_t start; };
/* `trims` needs FEATURE_REDIS_7_4, and leaves the highest deleted ID as it is. */
struct queue_erase { uint64_t topic; uint32_t partition; uint32_t n; slice_t offsets; /* u64 each */ bool trims; };
/* may_lower needs FEATURE_ENGINE. With it, `id` may be as low as part_lowest_last_id(), and max_deleted is stored unless it is 0-0. */
struct queue_set_id { uint64_t topic; uint32_t partition; struct stream_id id; uint64_t added; bool may_lower; struct stream_id max_deleted; };
struct queue_take {        /* XCLAIM for `offsets`; XAUTOCLAIM when n is 0: from `from` on, up to count, idle for at least min_idle_ms */
    uint64_t topic; uint32_t partition; slice_t group, consumer;
    uint64_t min_idle_ms, idle_ms /* set the idle time to; UINT64_MAX: 0 */;
    uint32_t retries /* set the count to; UINT32_MAX: count it up, or leave it with just_id */;
    bool just_id, force;
    uint64_t from; uint32_t count;
    uint32_t n; slice_t offsets; /* u64 each */
};

struct queue_again { uint64_t topic; uint32_t partition; slice_t group, consumer; uint32_t n; slice_t offsets; /* u64 each */ };
struct queue_reset_fence { uint64_t topic; slice_t resource; uint64_t token; };

/* Encoders append; publish, claim and settle are put together item by item. */
void queue_put_head(struct buf *out, const struct queue_head *h);
bool queue_get_head(struct reader *r, struct queue_head *h);
void queue_put_open(struct buf *out, const struct queue_open *o);
bool queue_get_open(struct reader *r, struct queue_open *o);
void queue_put_drop(struct buf *out, uint64_t topic);
void queue_put_publish(struct buf *out, uint32_t n); /* then n items */
void queue_put_item(struct buf *out, const struct publish_item *it);
bool queue_get_item(struct reader *r, struct publish_item *it);
void queue_put_claim(struct buf *out, const struct queue_claim *c);
bool queue_get_claim(struct reader *r, uint32_t cluster_version, struct queue_claim *c);
bool queue_get_settle(struct reader *r, uint32_t cluster_version, struct queue_settle *s);
void queue_put_settle(struct buf *out, uint64_t topic, slice_t group, uint32_t n); /* then n items */
void queue_put_settle_item(struct buf *out, const struct settle_item *it);
bool queue_get_settle_item(struct reader *r, uint32_t cluster_version, struct settle_item *it);
/* Returns the size of the longest reason that a cluster version accepts. */
uint32_t queue_reason_limit(uint32_t cluster_version);
/* Truncates a reason to `limit` bytes, without splitting a UTF-8 character. */
slice_t queue_truncate_reason(slice_t reason, uint32_t limit);
void queue_put_release(struct buf *out, const struct queue_release *o);
bool queue_get_release(struct reader *r, uint32_t cluster_version, struct queue_release *o);
void queue_put_group(struct buf *out, const struct queue_group *o);
bool queue_get_group(struct reader *r, uint32_t cluster_version, struct queue_group *o);
void queue_put_seek(struct buf *out, const struct queue_seek *o);
void queue_put_redrive(struct buf *out, const struct queue_redrive *o);
bool queue_get_redrive(struct reader *r, struct queue_redrive *o);
void queue_put_trim(struct buf *out, const struct queue_trim *o);
void queue_put_erase(struct buf *out, const struct queue_erase *o);
void queue_put_set_id(struct buf *out, const struct queue_set_id *o);
void queue_put_take(struct buf *out, const struct queue_take *o);
void queue_put_again(struct buf *out, const struct queue_again *o);
void queue_put_reset_fence(struct buf *out, const struct queue_reset_fence *o);
bool queue_get_reset_fence(struct reader *r, struct queue_reset_fence *o);

/* Results. The reply of an operation is binary, laid out per kind; doors make RESP and JSON of it. First a u8 queue_code.
 *   OPEN, RELEASE, TICK, AGAIN     nothing more
 *   DROP                           u64 queue_sm_dropped_end(), unless that is 0
 *   PUBLISH                        u32 n, then per message: u8 publish_status, u64 offset, u64 id.ms, u64 id.seq; FENCED: the newest token for the offset
 *   CLAIM                          u32 n, then n deliveries (struct delivery, queue_put_delivery); n = 0 is not remembered: ask again
 *   SETTLE                         u32 n, then u8 settle_status each
 *   GROUP                          u64: pending messages that went with it, or 1 when it was made; for GROUP_SUBSCRIBE, the number of new positions
 *   SEEK, TRIM, ERASE, REDRIVE     u64: how many messages (ERASE, TRIM: deleted; REDRIVE: available again; SEEK: the new position)
 *   PURGE                          u64: how many messages were deleted
 *   RESET_FENCE                    u64: 1 if the token was lowered, else 0
 *   TAKE                           u64 next offset (UINT64_MAX: the end), u32 n deliveries, u32 n_gone and u64 offsets that were deleted */
enum queue_code {
    QUEUE_DONE = 0,
    QUEUE_NO_TOPIC,       /* this group does not have that topic (or partition): the asker's placement is old, or it was deleted */
    QUEUE_NO_GROUP,
    QUEUE_GROUP_EXISTS,
    QUEUE_OLD_GENERATION, /* u64: the generation it would have to be at least */
    QUEUE_BAD_ID,         /* XSETID below the last id */
    QUEUE_LIMIT,          /* text: which */
    QUEUE_IS_STRING,      /* as PUBLISH_IS_STRING */
};
/* The text of QUEUE_LIMIT if CACHE_MEMORY is the limit. Clients get OOM for it. */
#define QUEUE_LIMIT_MEMORY "pending entries or consumers for the available memory: use XACK or XGROUP DELCONSUMER, or free memory"

/* How the last counted delivery of a message ended. It is always ENDING_UNKNOWN before FEATURE_DELIVERY_ENDINGS.
 * ENDING_RETURNED is for a first delivery that was given back and stayed counted. */
enum delivery_ending { ENDING_UNKNOWN = 0, ENDING_FAILED, ENDING_TIMEOUT, ENDING_RETURNED };

struct delivery {
    struct receipt receipt;
    uint32_t deliveries;   /* this one included */
    struct stream_id id;
    uint8_t previous;      /* an enum delivery_ending */
    bool decides_outcome;
};
void queue_put_delivery(struct buf *out, const struct delivery *d);
bool queue_get_delivery(struct reader *r, struct delivery *d);

struct queue_result {
    struct request_id req;
    enum queue_op_kind kind;
    uint64_t topic;        /* CLAIM, TAKE: of its deliveries */
    bool sized;            /* a CLAIM with max_bytes */
    bool new_consumer;     /* A CLAIM with keeps_consumer has created its consumer. */
    bool again;            /* a CLAIM that found nothing: not remembered, the leader may park it again */
    bool unfinished;       /* The CLAIM reached the limit of its work, so finding nothing proves nothing. */
    size_t reply_off, reply_len; /* in queue_out.replies */
};

/* A message that became part of its partition; body points into the applied entry. */
struct queue_appended { uint64_t topic; uint32_t partition; uint64_t offset; struct stream_id id; uint8_t flags; slice_t body; };
/* Everything below `start` is gone for good (UINT64_MAX: the whole partition). */
struct queue_trimmed { uint64_t topic; uint32_t partition; uint64_t start; };
/* Something may have become available at this partition: consumers that wait are to be asked again. */
struct queue_woken { uint64_t topic; uint32_t partition; };
/* Some of the messages in [from, to) may have ended or died. */
struct queue_departed { uint64_t topic; uint32_t partition; uint64_t from, to; };
/* What the outcomes of a database take. These figures are equal on all replicas. */
struct outcome_usage { uint64_t memory, disk; };

/* What happened to messages, for the trace. Equal ones in a row are one; names are offsets into queue_out.names. */
enum queue_event_kind { QUEUE_EV_PUBLISHED, QUEUE_EV_DELIVERED, QUEUE_EV_REDELIVERED, QUEUE_EV_ACKED, QUEUE_EV_NACKED, QUEUE_EV_DEAD };
struct queue_event { enum queue_event_kind kind; uint64_t topic, count; size_t topic_off, topic_len, group_off, group_len; };

/* What applies produced; cleared by the caller. `appended` must be taken before the entry's bytes go. */
struct queue_out {
    struct buf replies;
    struct queue_result *results;
    uint32_t n_results, cap_results;
    struct queue_appended *appended;
    uint32_t n_appended, cap_appended;
    struct queue_trimmed *trimmed;
    uint32_t n_trimmed, cap_trimmed;
    struct queue_woken *woken;
    uint32_t n_woken, cap_woken;
    bool wakes_paused; /* `woken` has another cause than messages that are new or due, which no paused group may take. */
    struct queue_departed *departed;
    uint32_t n_departed, cap_departed;
    struct queue_event *events;
    uint32_t n_events, cap_events;
    struct buf names;
    struct buf keys;  /* buf_put_bytes each: names of streams that have become keys, or are none any more */
    bool want_events, want_departures; /* false: they are not collected */
};
void queue_out_clear(struct queue_out *o);
void queue_out_fini(struct queue_out *o);

struct queue_sm_options {
    uint32_t group;
    uint64_t hash_key;     /* for tables keyed by client bytes; may differ between replicas */
    uint64_t dedup_ms;     /* producer ids and answered requests are remembered so long by log time, */
    uint32_t dedup_count;  /* and at most so many */
    uint32_t spread_groups; /* the Raft groups of a spread topic, if database 0 is in a single one; otherwise 0 */
    struct tenant_usage *usage; /* as in struct dedup */
    const struct bounds *bounds; /* outlives the machine; NULL: those of every day */
    /* May be NULL. True: of the locks of this group, as they are after the same entries, `resource` has a newer token, and this one holds nothing. */
    bool (*lock_fence)(void *arg, slice_t resource, uint64_t token, uint64_t *newest);
    /* May be NULL. True: after the same entries a string has this name, which no stream may get. */
    bool (*has_string)(void *arg, slice_t name);
    /* May be NULL. Returns the root of the stream whose key has this name, or 0. */
    uint64_t (*key_stream)(void *arg, slice_t name);
    /* May be NULL. Returns true if this many more bytes fit within the memory for keys of the name's database. */
    bool (*has_room)(void *arg, slice_t name, uint64_t bytes);
    /* Like has_room, but it frees nothing to make room, so the leader may also call it outside an entry. */
    bool (*has_free_room)(void *arg, slice_t name, uint64_t bytes);
    void *lock_arg; /* of these five */
    /* NODE_TYPE keeps the streams apart from any cache. What a topic may hold then fits without regard to memory. */
    bool without_cache;
    /* Where replicas may lie; else NULL. The partition of a queue topic is this consumer's since that generation (topics_assigned): others get nothing there. */
    bool (*assigned)(void *arg, uint64_t topic, slice_t group, slice_t consumer, uint32_t partition, uint64_t generation, uint64_t *since);
    void *assigned_arg;
    /* Likewise, else NULL: the replicated state names as many chunks of messages as it can (BOUND_CHUNKS), or would with so many more. */
    bool (*full)(void *arg, uint32_t more);
};
struct queue_sm;
struct queue_sm *queue_sm_new(const struct queue_sm_options *o);
void queue_sm_free(struct queue_sm *sm);
/* From now on operations are applied by these rules (nodes/base_node/membership/cluster_version.h); a new machine has CLUSTER_VERSION_FIRST. */
void queue_sm_set_version(struct queue_sm *sm, uint32_t cluster_version);
/* From now on operations say no later wall time than this, whatever they say: ids and timestamps never fall, so that one from the future would spoil all that follow. 0: they are believed. */
void queue_sm_set_wall(struct queue_sm *sm, uint64_t wall_ms);
/* Applies one committed operation. What is due by time_ms is done by a TICK; under CLUSTER_VERSION_FIRST by every operation, first. */
void queue_sm_apply(struct queue_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t op, struct queue_out *out);
/* queue_txn.c: what a transaction does. all: PUBLISH and SETTLE operations, put together by _join. It stands when each topic is there, no token is old and every
 * delivery is open; why: else a RESP error. replies: u32 length and the reply of each. */
void queue_txn_add(struct buf *all, slice_t op);
void queue_txn_topics(slice_t all, void (*fn)(void *arg, uint64_t topic), void *arg); /* that it names */
/* Returns a reader of the length-prefixed operations in `all`, which has failed if `all` is a single operation. */
struct reader queue_txn_steps(slice_t all);
/* Reads the topic of a PUBLISH, SETTLE or CONTROL operation. Returns false for any other. */
bool queue_op_topic(slice_t op, uint64_t *topic);
bool queue_sm_has_topic(const struct queue_sm *sm, uint64_t topic);
bool queue_txn_publishes(slice_t all); /* false, too, of what is no transaction's */
bool queue_txn_authorize(const struct queue_sm *sm, slice_t all, uint64_t origin); /* each of them: queue_authorize.h */
bool queue_sm_validate(const struct queue_sm *sm, slice_t all, struct buf *why);
/* Returns true, and sets *newest, if a newer fencing token than the message's has been seen. It changes nothing. */
bool queue_is_fenced(const struct queue_sm *sm, const struct publish_item *it, uint64_t *newest);
/* queue_names.c: of the streams and topics that have partitions here; a key goes first. NULL: there is none of that name. */
struct topic;
const struct topic *queue_topic_named(const struct queue_sm *sm, slice_t name);
uint64_t queue_topic_id(const struct topic *t);
uint64_t topic_first_offset(const struct topic *t);                      /* where its partitions began, unless it is a stream */
uint32_t queue_topic_partitions(const struct topic *t);                  /* everywhere */
uint32_t queue_topic_part_here(const struct topic *t, uint64_t any);     /* the number of one that is here: of each in turn when `any` counts */
void queue_sm_apply_txn(struct queue_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t all, struct queue_out *out, struct buf *replies);
/* Between applies, on a state that goes on as another cluster's: what is published and delivered from now on has offsets and numbers from `to` on. */
void queue_sm_skip(struct queue_sm *sm, uint64_t to, struct queue_out *out);
/* The reply to this request is remembered: proposing it again has it repeated. */
bool queue_sm_answered(const struct queue_sm *sm, struct request_id req);
/* Returns a log time before which a TICK would do nothing, or UINT64_MAX if no timer is armed. The time is a lower bound that may differ between replicas. */
uint64_t queue_sm_next_due_ms(const struct queue_sm *sm);
/* Like queue_sm_next_due_ms, for one class. Visibility timeouts are renewable, but count as fixed until a TICK has found them overdue. */
uint64_t queue_sm_class_due_ms(const struct queue_sm *sm, enum deadline_class which);
/* Returns true if a consumer holds a message that it has not acknowledged. O(1). */
bool queue_sm_has_pending(const struct queue_sm *sm);
/* True when a claim would be answered now, as far as this replica has applied: it would find something, or be refused. Also when it would make
 * its position or take it over (which is done once). No allocation, O(partitions asked for). */
bool queue_sm_available(const struct queue_sm *sm, const struct queue_claim *c);
/* Notes at the leader that the consumer of a claim with keeps_consumer has asked for entries at this log time, which
 * changes no replicated state. Returns true if that consumer is new, so that only a log entry can create it. */
bool queue_sm_note_poll(struct queue_sm *sm, const struct queue_claim *c, uint64_t now_log_ms);
/* Returns an upper bound of the messages that a consumer group could claim at a partition now. Returns UINT64_MAX if
 * the group has no position there: every claim then creates one or is refused. */
uint64_t queue_sm_backlog(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group);
bool queue_sm_is_paused(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group);
/* What a claim would find first. */
struct queue_offer {
    uint8_t level;     /* 0 if it would wait; otherwise 1 plus the highest priority */
    uint32_t messages; /* an estimate of the messages of that priority; at least 1 unless `level` is 0 */
};
/* A claim that would be refused counts as finding one message without priority. */
struct queue_offer queue_sm_offer(const struct queue_sm *sm, const struct queue_claim *c);
/* For a claim that is not available, names the limit that keeps existing messages from its consumer group until a
 * client acts. Returns NULL if no limit is reached, so that the claim may wait. */
const char *queue_sm_held_up(const struct queue_sm *sm, const struct queue_claim *c);

/* Look-ins for queries; the leader after a confirmed read, drivers and checkers at any time. */
struct partition_info {
    uint64_t start, end;           /* offsets [start, end), of which `deleted` are gone */
    uint64_t deleted, bytes, delayed;
    uint64_t published, expired;   /* since the beginning */
    struct stream_id first_id, last_id; /* last ever added; first is 0-0 when empty and not known here */
    uint64_t entries_added;        /* XINFO; XSETID may set it */
    struct stream_id max_deleted_id;
    uint32_t groups;
};
struct group_info {
    slice_t name;
    uint64_t generation;
    slice_t owner;                 /* consumer of that generation, empty: none yet */
    uint64_t next;                 /* first offset never delivered */
    uint64_t pending, available, waiting, dead; /* in flight; to be delivered again; delayed or behind their key; dead */
    uint64_t lag;                  /* messages at or beyond next */
    uint64_t delivered, redelivered, acked, dead_lettered, redriven;
    uint64_t oldest_ms;            /* log time since when the oldest message in flight is there; 0: none */
    struct stream_id last_id;      /* of the newest delivered */
    uint32_t consumers;
};
struct dead_info { uint64_t offset; struct stream_id id; uint32_t deliveries; slice_t reason; uint64_t died_wall_ms; };
struct pending_info { uint64_t offset; struct stream_id id; slice_t consumer; uint64_t idle_ms; uint32_t deliveries; uint64_t generation, delivery; };
struct consumer_info { slice_t name; uint64_t pending, idle_ms, inactive_ms; };
/* Returns an offset above all that the topics which this Raft group has dropped had assigned. */
uint64_t queue_sm_dropped_end(const struct queue_sm *sm);
uint64_t queue_sm_topic_now(const struct queue_sm *sm, uint64_t topic); /* the id of the one with that root; 0: there is none */
bool queue_sm_topic(const struct queue_sm *sm, uint64_t topic, struct topic_config *config, slice_t *name, uint64_t *version);
/* Calls fn for each topic that has partitions in this group, in the order of creation. */
void queue_sm_topics(const struct queue_sm *sm, void (*fn)(void *arg, uint64_t topic, slice_t name, const struct topic_config *config), void *arg);
/* Calls fn for each partition number of the topic in this group, ascending. */
void queue_sm_partitions(const struct queue_sm *sm, uint64_t topic, void (*fn)(void *arg, uint32_t partition), void *arg);
bool queue_sm_partition(const struct queue_sm *sm, uint64_t topic, uint32_t partition, struct partition_info *out);
void queue_sm_groups(const struct queue_sm *sm, uint64_t topic, uint32_t partition, void (*fn)(void *arg, const struct group_info *g), void *arg);
bool queue_sm_group(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, struct group_info *out);
/* In the order of offsets from `from` on, at most max. */
void queue_sm_dead(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, uint64_t from, uint32_t max,
                   void (*fn)(void *arg, const struct dead_info *d), void *arg);
void queue_sm_pending(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, uint64_t now_log_ms, uint64_t from,
                      uint32_t max, void (*fn)(void *arg, const struct pending_info *p), void *arg);
void queue_sm_pending_one(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, uint64_t now_log_ms, uint64_t offset,
                          void (*fn)(void *arg, const struct pending_info *p), void *arg); /* in flight, or nothing */
void queue_sm_consumers(const struct queue_sm *sm, uint64_t topic, uint32_t partition, slice_t group, uint64_t now_log_ms,
                        void (*fn)(void *arg, const struct consumer_info *c), void *arg);
/* The first offset whose id is >= id; the partition's end when there is none, UINT64_MAX when there is no such partition. */
uint64_t queue_sm_find_id(const struct queue_sm *sm, uint64_t topic, uint32_t partition, struct stream_id id);
/* The first offset from this one on (reverse: up to it, the last one) at which a message may be; UINT64_MAX: there is none. O(pends) below what all groups have passed. */
uint64_t queue_sm_there(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t offset, bool reverse);
bool queue_sm_deleted(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t offset); /* below start, or erased */
/* topic: its root, or its id. Does anyone still need a message of [from, to]: not consumed by every group, in flight, dead, or retained? */
bool queue_sm_stores(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to);
/* Tells the message store whether it must keep something in a range, which is stored or belongs to an outcome. */
bool queue_sm_needs(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to);

struct queue_sm_stats {
    uint64_t topics, partitions, messages, bytes, in_flight, dead;
    uint64_t published, duplicates, delivered, redelivered, acked, nacked, dead_lettered, redriven, expired, stale, refused_malformed;
    uint64_t evicted_outcomes;
    uint64_t memory; /* estimate */
    uint64_t backlog; /* the messages that wait for a consumer */
    uint64_t key_streams; /* those of `topics` that the directory does not know */
};
void queue_sm_stats(struct queue_sm *sm, struct queue_sm_stats *out); /* O(partitions that have changed since it was last asked) */

void queue_sm_measure(struct queue_sm *sm);               /* the same, for what follows */
/* The largest topics, by messages that are there, then by what is in flight or dead. published: what queue_sm_count_published said is ours. */
struct topic_sizes { uint64_t id; slice_t name; uint64_t messages, unsettled, published; };
enum { QUEUE_LARGEST_MAX = 100 };
void queue_sm_count_published(struct queue_sm *sm, bool ours); /* of what is applied from now on */
uint32_t queue_sm_largest(const struct queue_sm *sm, uint32_t max, struct topic_sizes *out); /* how many there are */
bool queue_sm_sizes(const struct queue_sm *sm, uint64_t topic, struct topic_sizes *out);
/* Each consumer group at each partition of a topic. */
struct group_lag { slice_t name; uint32_t partition; uint64_t lag, in_flight, dead; };
uint64_t queue_sm_depth(const struct queue_sm *sm, uint64_t topic, uint32_t partition); /* messages, as topic_sizes counts them */
void queue_sm_lags(const struct queue_sm *sm, uint64_t topic, void (*fn)(void *arg, const struct group_lag *l), void *arg);
uint32_t queue_sm_positions(const struct queue_sm *sm, uint64_t topic); /* how often it would call fn */

/* Snapshots: as in lock_sm.h. A consistent cut at begin; partitions changed meanwhile are saved first, as they were. */
void queue_sm_snapshot_begin(struct queue_sm *sm);
bool queue_sm_snapshot_step(struct queue_sm *sm, size_t max_bytes, struct buf *out);
void queue_sm_snapshot_abort(struct queue_sm *sm);
bool queue_sm_restore_piece(struct queue_sm *sm, slice_t piece);
bool queue_sm_restore_end(struct queue_sm *sm);
/* Returns true if the last applied operation had an index above `index` or a log time after `log_ms`. */
bool queue_sm_is_ahead(const struct queue_sm *sm, uint64_t index, uint64_t log_ms);

uint64_t queue_sm_digest(const struct queue_sm *sm);     /* running, O(1) */
void queue_sm_reset_digest(struct queue_sm *sm);         /* from now on it covers only later operations */
uint64_t queue_sm_state_hash(const struct queue_sm *sm); /* O(n), for tests */
void queue_sm_check(const struct queue_sm *sm);          /* every invariant that holds between applies; asserts */

#endif
