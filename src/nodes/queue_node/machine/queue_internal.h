/* Inside the queue state machine: its records, shared by the files of this room. The stream commands (replicated/commands/streams/stream_state.h) also read them.
 *
 * A topic has partitions; a partition has offsets [start, end) and positions; a position (a consumer group at a partition) has pends,
 * one for each message that was taken up and is not done: in flight, available again, waiting, behind its key, or dead.
 *
 * `floor` of a partition: everything below it is gone except what some position has a pend of; everything from it on is there unless
 * erased. `start` is the lowest offset that is still there: floor, or the first pend below it. */
#ifndef SYN_NODES_QUEUE_QUEUE_INTERNAL_H
#define SYN_NODES_QUEUE_QUEUE_INTERNAL_H

#include "nodes/queue_node/machine/offset_set.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/queue_node/machine/row_table.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/state_machine/snapshot_writer.h"
#include "nodes/state_machine/snapshot_records.h"
#include "nodes/queue_node/machine/queue_vec.h"
#include "nodes/state_machine/tenant_rule.h"
#include "utils/assert.h"
#include "utils/database.h"
#include "utils/limits.h"
#include "utils/list.h"
#include "utils/map.h"
#include "utils/mutant.h"
#include "utils/timer_wheel.h"

enum { MARK_MESSAGES = 1024, MARK_BYTES = 256 * 1024, MARK_SHARE = 8 /* of RETENTION, of MAXAGE: how exact they are */ };
enum { ID_BLOCK_BYTES = 440, PENDS_PER_SLAB = 128 };
enum { PRIORITIES = LIMIT_PRIORITY + 1 };

/* Of a cluster that began from a backup: the one before may have had a topic of that name, with messages from 0 on, that the backup does not know. */
#define LATER_TOPICS (1ull << 40)

/* In the order in which those of one instant are done. */
enum queue_due_kind { QDUE_PEND = 1, QDUE_DELAYED, QDUE_AGE, QDUE_LIMITER, QDUE_PAUSE, QDUE_OUTCOMES };
struct queue_due {
    struct timer timer;
    uint8_t kind;
};

/* The key of a message in an ORDERED topic. `hash` is 0 if it has none (queue_ordered_keys.h). */
struct message_key { uint32_t hash; uint64_t digest; };

enum pend_state { PEND_NEW = 0, PEND_IN_FLIGHT, PEND_AVAILABLE, PEND_WAITING, PEND_BLOCKED, PEND_DEAD };

/* Why and when a message died. */
struct dead_note {
    struct pend *left, *right; /* in TREE_OF_DEATHS */
    uint64_t wall_ms;
    uint32_t len;
    uint8_t reason[];
};
/* wall_ms has this bit from FEATURE_DEAD_LETTER_ORDER on. Older letters sort as if they had died at 0, so they keep their order. */
#define DEATH_IS_ORDERED (UINT64_C(1) << 63)
static inline uint64_t death_order_ms(const struct dead_note *note) { return note->wall_ms & DEATH_IS_ORDERED ? note->wall_ms & ~DEATH_IS_ORDERED : 0; }

/* A pend can be in two trees: that of its state or its consumer, and position.index. The note of a dead pend links it into a third. */
enum pend_tree { TREE_OF_STATE, TREE_OF_POSITION, PEND_TREES, TREE_OF_DEATHS };

struct pend {
    struct queue_due due;      /* IN_FLIGHT: visibility; WAITING: not_before_ms */
    struct map_node by_offset;
    struct list all;           /* position.pends, by offset; or queue_sm.free_pends */
    struct list in_consumer;   /* IN_FLIGHT: consumer.pends, by delivery. AVAILABLE: position.ready */
    struct list in_chain;      /* key_chain.pends, by offset; everything but DEAD of a key in an ORDERED topic */
    struct pend *left[PEND_TREES], *right[PEND_TREES]; /* queue_tree.c */
    struct position *pos;
    struct consumer *consumer; /* IN_FLIGHT */
    struct key_chain *chain;
    struct dead_note *note;    /* DEAD */
    struct retry *retry;       /* owned; NULL unless it has failed or was postponed (queue_retries.h) */
    struct pend_job *job;      /* owned; NULL unless it has an outcome or progress to keep (queue_jobs.h) */
    uint64_t offset;
    struct stream_id id;
    uint64_t delivery;         /* number of the newest; 0: never delivered */
    uint64_t generation;       /* of the newest delivery */
    uint64_t delivered_ms;     /* log time of it, less what XCLAIM IDLE said (modulo 2^64) */
    uint64_t visibility_ms;    /* of it; 0: no deadline */
    uint64_t not_before_ms;    /* WAITING, BLOCKED: not due before this log time */
    uint64_t ready_ms;         /* AVAILABLE in an upgraded partition: the log time at which it became so; otherwise 0 */
    uint64_t key_digest;
    uint32_t deliveries;
    uint32_t key;              /* 0: none, or the topic is not ORDERED */
    uint32_t saved;            /* as in struct snap_item */
    uint8_t state : 3;
    bool was_delayed : 1;      /* It was published with DELAY (FEATURE_SPARING_SEEKS). */
    bool has_timed_out : 1;    /* Its newest delivery has, so that its receipt can still acknowledge it (FEATURE_LATE_ACKS). */
    uint8_t ending : 2;        /* an enum delivery_ending */
    bool is_kept : 1;          /* The QUEUE_OP_RELEASE that is being applied leaves it in flight. */
    uint8_t priority;
    uint16_t size : 15;        /* see queue_claim_size.h */
    bool was_overtaken : 1;       /* `deliveries` includes a first one that was given back, and that is not an attempt. */
};

/* The pends of one key: at most one is not BLOCKED (Q4). */
struct key_chain {
    struct map_node by_key;
    struct list pends;
    struct pend *active;       /* NULL while the first one waits for a message that it has overtaken */
    struct pend *inserted[PRIORITIES]; /* where the last insertion of each priority was; the next one is mostly near */
    struct key_chain *next_free;
    struct message_key key;
};

struct consumer {
    struct map_node by_name;
    struct list all;           /* position.consumers, in the order of creation */
    struct list pends;
    struct pend *index;        /* a tree of `pends`; NULL until consumer_seek needs it */
    uint32_t n_pends;
    bool held;                 /* somebody is walking its pends: not to be freed */
    uint32_t saved;            /* as in struct snap_item */
    uint64_t order;            /* ascends in position.consumers; this replica's own */
    uint64_t seen_ms;          /* log time of its last operation */
    uint64_t polled_ms;        /* log time of its last claim at this replica, even one that wrote no entry; not replicated */
    uint64_t active_ms;        /* of its last delivery; UINT64_MAX: none */
    uint16_t name_len;
    uint8_t name[];
};

/* The values of position.entries_read that are not counts. The first is Redis' -1. With the second, the count is derived
 * from offsets, as for all consumer groups before FEATURE_REDIS_7_4. */
#define ENTRIES_READ_UNKNOWN UINT64_MAX
#define ENTRIES_READ_DERIVED (UINT64_MAX - 1)

struct position {
    struct map_node by_name;
    struct list all;           /* partition.positions_all, in the order of creation */
    struct partition *part;
    uint64_t serial;
    uint64_t name_digest;      /* consumer_group_digest() of a topic's consumer group */
    uint64_t generation;
    struct consumer *owner;    /* of that generation; NULL: none yet, or it left; streams have none */
    uint64_t next;
    uint64_t lane_next[PRIORITIES]; /* The messages of a priority below this offset are taken too (queue_priority.h). */
    uint64_t reached;          /* 0 until FEATURE_SPARING_SEEKS has set it; then 1 plus what position_reached() returns */
    uint64_t subscribed_as_of; /* the highest queue_group.as_of of its subscriptions */
    struct map pends_by_offset;
    struct list pends;
    struct pend *available[PRIORITIES], *dead; /* roots of trees by offset */
    struct retry_queue *retries; /* owned, or NULL; one for each priority. Their available pends are not in those trees. */
    struct pend *deaths;       /* the dead pends again, by death_order_ms() and then by offset */
    struct pend *index;        /* a tree of `pends`; NULL until position_seek needs it */
    uint64_t pend_bytes, consumer_bytes; /* its share of queue_sm.group_bytes; the second includes the position itself */
    uint32_t n_in_flight, n_available, n_waiting /* and blocked */, n_dead;
    uint32_t n_delayed;        /* those of n_waiting that have a not_before_ms */
    uint32_t n_retrying;       /* those of n_delayed that have been delivered */
    uint32_t n_backing_off;    /* those of n_retrying with a delivery that counts as an attempt */
    uint32_t n_blocked_delayed; /* those of n_delayed that are BLOCKED */
    uint32_t n_deferred;       /* those of n_waiting and n_available that have no pend (queue_delayed.h) */
    uint32_t slot;             /* 1 plus its bit in the records of delayed messages, or 0 until it needs one */
    bool is_paused;
    bool had_deadlines;        /* A pend in flight may have a timer. This is not replicated. */
    struct queue_due pause;    /* armed while a pause has an end */
    struct limiter *limiter;   /* NULL unless its consumer group has limits (queue_limits.h) */
    struct list ready;         /* the available pends, by pend_ready_ms() */
    uint64_t note_bytes;       /* the size of the notes of its dead pends, and of its records of retries and jobs */
    struct map keys;
    struct map consumers_by_name;
    struct list consumers;
    uint32_t n_consumers;
    uint32_t in_view;          /* its place in partition.view, while there is one */
    uint64_t delivered, redelivered, acked, dead_lettered, redriven;
    uint64_t entries_read;     /* see queue_read_counter.c */
    struct stream_id last_id;
    uint16_t name_len;
    uint8_t name[];
};

/* Consecutive messages, for retention: whole marks go. */
struct mark {
    uint64_t first;            /* offset */
    uint64_t bytes;            /* of the partition before it */
    uint64_t first_ms, last_ms;/* queue_sm.age_ms at its first and last message */
    uint16_t size;             /* of its largest message (queue_claim_size.h) */
};

/* Ids of consecutive messages: runs of equal ms and consecutive seq, three to four bytes each (queue_ids.c). */
struct id_block {
    uint64_t first;            /* offset */
    struct stream_id base;     /* id of that */
    struct stream_id run;      /* first id of the last run, which is not in bytes */
    uint64_t run_first;        /* offset of that */
    uint32_t run_n;
    uint16_t used;
    uint8_t bytes[];           /* up to ID_BLOCK_BYTES; the block is reallocated as it fills */
};
struct id_index { struct vec blocks; /* struct id_block * */ };
/* Offsets that were given to no message, since the cluster goes on from a backup (queue_offset_gaps.c). */
struct gap { uint64_t from, to; };
/* Where a reader of ascending offsets stands. Zeroed: nowhere. Good until the index changes. */
struct id_cursor {
    const struct id_block *block;
    size_t at;                 /* next run in block->bytes */
    struct stream_id run;
    uint64_t run_first;
    uint64_t run_n;
};

/* queue_sizes.c: of a partition, when it was last looked at, and sums of these. */
struct topic_size {
    uint64_t messages, bytes, memory;
    uint64_t budgeted;         /* what counts against QUEUE_MEMORY */
    uint64_t overhead;         /* what counts in addition from FEATURE_TENANTS on */
    uint64_t fixed;            /* the part of both that the topic directory can predict */
    uint64_t stored;           /* an estimate of what its messages take on disk */
    uint64_t backlog;          /* the messages that wait for a consumer */
    uint64_t ready;            /* the same, but 0 without a consumer group */
    uint64_t unsettled;        /* in flight, to be delivered again, dead; over all consumer groups */
    uint64_t published;        /* of a topic: while this node led */
};

struct partition {
    struct list all;           /* sm.partitions, in the order of creation */
    struct list changed;       /* sm.sizes.changed: `size` is old */
    struct topic_size size;
    struct topic *topic;
    uint64_t serial;
    uint32_t number, n_positions;
    uint64_t start, floor, end;
    uint64_t deliveries;       /* number of the newest delivery, of any consumer group */
    struct stream_id last_id, max_deleted_id;
    uint64_t entries_added, published, expired, bytes_total;
    struct id_index ids;       /* of [floor, end) at least */
    struct vec marks;          /* struct mark, of [floor, end) at least */
    struct vec keys;           /* uint32_t, ORDERED: of exactly [floor, end) but for gaps */
    struct offset_set erased;  /* in [floor, end) */
    struct vec gaps;           /* struct gap, sorted, above floor, up to end. Mostly none */
    struct vec delayed;        /* struct delayed *, by offset; some are gone */
    uint32_t n_delayed;        /* those that are neither gone nor due */
    struct delay_index *delays; /* owned; NULL until a message has a delay (queue_delayed.h) */
    struct vec digests;        /* uint64_t, ORDERED: for the last of `keys`, from upgraded_at on */
    uint64_t upgraded_at;      /* the first offset that was published after part_upgrade() */
    bool is_upgraded;          /* It follows the rules of FEATURE_QUEUE_CONTROL. A stream never does. */
    bool has_exact_keys;       /* Keys are compared by their digests too. */
    struct lanes *lanes;       /* owned; NULL until a message has a priority (queue_priority.h) */
    struct part_jobs *jobs;    /* owned; NULL until a message has job options (queue_jobs.h) */
    uint64_t forgotten_as_of;  /* the highest queue_group.as_of of a GROUP_DESTROY */
    struct queue_due age;
    struct map positions;
    struct list positions_all;
    const struct position *last_named; /* what position_by_digest() found last, or NULL; not replicated */
    struct partition *next_dirty;
    bool dirty;
    bool is_small;             /* its messages are in `small` instead of the message store (queue_small_streams.c) */
    struct { uint8_t *ptr /* owned */; uint32_t len; } small;
    uint64_t woken_index;      /* log index of the last apply that reported it as woken */
    uint32_t saved;            /* as in struct snap_item */
    struct part_view *view;    /* as it was when the snapshot began that has not written it yet; NULL: there is none (queue_snapshot_write.c) */
};

struct topic {
    struct map_node by_id;
    struct map_node by_name;   /* of a stream, unless a newer one has its name */
    struct list of_streams;    /* sm.streams, in the order of creation */
    uint8_t database;          /* database_of() its name */
    bool is_named;             /* in sm.streams_by_name */
    bool has_fences;           /* sm.fences may have an entry for it */
    bool is_key;               /* counted in sm.keys */
    bool notified_is_key;             /* what queue_out.keys said of it last */
    struct map_node by_any_name; /* in sm.names, if no newer one has its name */
    struct topic *older;       /* of the same name, newest first (queue_names.c) */
    struct snap_item all;       /* sm.topics_all, in the order of creation */
    uint64_t id, version;
    uint64_t first_offset;     /* Lower offsets belong to deleted topics of its name. */
    struct topic_config config;
    struct partition **parts;  /* by number */
    uint32_t n_parts;
    uint32_t heap_at;          /* in sm.sizes.heap */
    uint32_t ready_heap_at;    /* in sm.sizes.ready_heap */
    struct topic_size size;
    uint16_t name_len;
    uint8_t *name;             /* owned */
};

struct pend_slab {
    struct pend_slab *next;
    struct pend pends[PENDS_PER_SLAB];
};

/* A topic that was dropped: an OPEN of it that was under way does not make it again. */
struct dropped { uint64_t topic, time_ms; };

struct queue_snap {
    uint8_t table;             /* the one that is being written */
    struct partition *part;    /* the one that is being written; NULL: none */
    const struct list *next;   /* of sm.partitions, behind that; NULL: the first */
    const struct list *consumer, *pend; /* of the position that is being written; NULL: the first */
    uint64_t count;            /* of partitions */
};

struct queue_restore {
    struct record_reader in;
    struct partition *part;    /* the positions that come are of this one */
    struct position *pos;      /* the consumers and pends that come are of this one */
    struct buf owner;          /* name of pos's owner; empty: it has none */
    bool later;                /* arrays of part may still come: it is one of later rules */
    struct list *near;         /* in the position's pends, where the last one was put (rules 1) */
    uint32_t leaderless;       /* keys of pos none of whose pends is active yet */
    uint64_t count, serial;
    uint32_t positions_left;
    bool unsorted;             /* partitions came in any order */
    bool head, done;
};

struct queue_sm {
    struct queue_sm_options opt;
    uint32_t cluster_version;            /* nodes/base_node/membership/cluster_version.h */
    uint64_t wall_ms_max;      /* of the next operation; 0: none. No part of the state */
    struct map topics, names, streams_by_name;
    struct list topics_all, partitions, streams;
    const struct topic *keys_at; /* where the last listing of streams stopped; NULL: unknown */
    uint64_t keys[DATABASES];  /* streams that are keys, as far as queue_sm_measure has looked */
    uint64_t n_partitions, n_limiters;
    struct list ceilings; /* the limiters that have a ceiling; their order is not replicated */
    bool key_streams;          /* streams belong to keys (queue_key_streams.h) */
    bool hides_keys;           /* during an apply whose caller updates the key itself: nothing goes to queue_out.keys */
    uint64_t n_streams, n_directory_streams;
    uint64_t n_unattached_elsewhere; /* unattached streams outside database 0 */
    uint64_t stream_bytes;     /* what the streams of keys count against the memory limit */
    uint64_t group_bytes;      /* the same for their consumer groups; not stored, but recomputed from a snapshot */
    uint64_t key_memory[DATABASES]; /* each database's part of those two; also recomputed */
    uint8_t memory_level;      /* enum queue_memory_level, for all databases */
    struct tenant_levels levels; /* a copy of the group's recorded levels */
    enum part_kind part;       /* of the step that queue_sm_apply_txn is applying; otherwise PART_OF_SCRIPT */
    bool in_command;           /* during queue_sm_execute */
    uint64_t flushed_serial;   /* streams whose partition has a lower serial are deleted, and wait to be freed */
    struct vec spilled;        /* uint8_t *, owned: bodies that queue_out.appended of the last apply points to */
    struct vec dropped;        /* struct dropped, oldest first */
    struct row_table publisher_ids[DATABASES], id_sweep; /* queue_publisher_ids.c */
    uint64_t dropped_end;      /* see queue_sm_dropped_end() */
    struct dedup dedup;
    struct { struct map by_name; struct list in_use; uint32_t n; uint64_t bytes; } fences; /* queue_fence.c */
    struct row_store rows;     /* These seven belong to queue_jobs.h, queue_batches.h and queue_outcomes.h. */
    struct list jobs;          /* struct part_jobs; their order is not replicated */
    struct row_table batches, open_batches; /* struct batch_row, and the serial number of each open one by its name */
    struct vec ended_batches;  /* during an apply: the serial numbers of the batches whose last messages are still to be released */
    struct outcome_usage outcome_usage[DATABASES];
    uint8_t departure;         /* during an operation: the enum job_state of the messages that it removes, or 0 for the usual one */
    struct timer_wheel wheel;
    struct list overdue[DEADLINE_CLASSES]; /* the timers that have left the wheel and wait for a TICK, in the order in which they are done */
    struct queue_due **due;    /* scratch: what is due in this apply */
    uint32_t cap_due;
    uint64_t index, term, time_ms;
    uint64_t age_ms;           /* the clock that ages are counted by: it runs with log time and never falls. Under CLUSTER_VERSION_FIRST the newest wall time
                                * of any operation moved it, too */
    uint64_t digest, next_serial;
    struct partition *dirty;   /* their floor and start are to be looked at before the apply ends */
    struct list *free_pends;   /* pend.all, linked by `next` only */
    struct pend_slab *slabs;
    uint64_t n_slabs;
    struct key_chain *free_chains;
    struct queue_out *out;     /* during an apply */
    struct buf *replies;       /* of a step of a transaction: where its reply goes; else NULL */
    struct queue_head head;    /* of the operation */
    struct snap_writer snap_writer;
    struct queue_snap snap;
    struct queue_restore *restore;
    struct queue_sm_stats stats;
    struct { struct list changed; struct topic **heap, **ready_heap /* owned */; uint32_t n, cap, ready_n, ready_cap; bool ours; struct topic_size sum, databases[DATABASES]; } sizes; /* queue_sizes.c */
    const struct topic *largest[DATABASES][2]; /* by memory and by disk, or NULL */
    uint32_t ranked_at;        /* where in sizes.heap queue_sm_rank_topics continues */
};

static inline slice_t topic_name(const struct topic *t) { return slice_of(t->name, t->name_len); }
static inline slice_t position_name(const struct position *p) { return slice_of(p->name, p->name_len); }
static inline slice_t consumer_name(const struct consumer *c) { return slice_of(c->name, c->name_len); }
static inline uint32_t position_unsettled(const struct position *p) { return p->n_in_flight + p->n_available + p->n_waiting; }
/* Returns the number of deliveries that count towards MAXDELIVER and the backoff. */
static inline uint32_t pend_attempts(const struct pend *r) { return r->deliveries - (r->was_overtaken && r->deliveries > 0); }
static inline struct message_key pend_key(const struct pend *r) { return (struct message_key){r->key, r->key_digest}; }
/* Returns the log time since which a pend is available. It is an estimate if that was before the upgrade. */
static inline uint64_t pend_ready_ms(const struct pend *r) { return r->ready_ms != 0 ? r->ready_ms : r->not_before_ms != 0 ? r->not_before_ms : r->delivery != 0 ? r->delivered_ms : UINT64_MAX; }
static inline bool topic_is_log(const struct topic *t) { return t->config.retention_bytes > 0 || t->config.max_age_ms > 0; }
static inline bool topic_is_keyed(const struct topic *t) { return t->version >= STREAM_UNATTACHED; }
static inline bool topic_is_flushed(const struct queue_sm *sm, const struct topic *t)
{
    return t->config.stream && t->n_parts > 0 && t->parts[0]->serial < sm->flushed_serial;
}
static inline uint64_t add_sat(uint64_t a, uint64_t b) { return a > UINT64_MAX - b ? UINT64_MAX : a + b; }
static inline int stream_id_cmp(struct stream_id a, struct stream_id b)
{
    return a.ms != b.ms ? (a.ms < b.ms ? -1 : 1) : a.seq != b.seq ? (a.seq < b.seq ? -1 : 1) : 0;
}

/* queue_codec.c: the rest of an operation behind its head; false: malformed. */
/* Returns true if operations of this kind exist at the machine's cluster version. */
bool queue_knows_op(const struct queue_sm *sm, enum queue_op_kind kind);
bool queue_get_seek(struct reader *r, uint32_t cluster_version, struct queue_seek *o);
bool queue_get_trim(struct reader *r, struct queue_trim *o);
bool queue_get_erase(struct reader *r, uint32_t cluster_version, struct queue_erase *o);
bool queue_get_set_id(struct reader *r, struct queue_set_id *o);
bool queue_get_take(struct reader *r, uint32_t cluster_version, struct queue_take *o);
bool queue_get_again(struct reader *r, uint32_t cluster_version, struct queue_again *o);
static inline uint64_t slice_u64_at(slice_t s, uint32_t i) { return le64_get(s.ptr + (size_t)i * 8); }

/* queue_sm.c */
struct buf *queue_reply(struct queue_sm *sm, enum queue_code code); /* begins the reply of the operation; what follows is appended */
void queue_reply_u64(struct queue_sm *sm, enum queue_code code, uint64_t value);
void queue_reply_limit(struct queue_sm *sm, const char *which);
void queue_emit_event(struct queue_sm *sm, enum queue_event_kind kind, const struct topic *t, const struct position *pos);
static inline void queue_event(struct queue_sm *sm, enum queue_event_kind kind, const struct topic *t, const struct position *pos)
{
    if (sm->out->want_events) {
        queue_emit_event(sm, kind, t, pos);
    }
}
void queue_emit_appended(struct queue_sm *sm, const struct queue_appended *m);
void queue_emit_trimmed(struct queue_sm *sm, const struct partition *p, uint64_t start);
void queue_emit_woken(struct queue_sm *sm, struct partition *p);
void queue_emit_arrival(struct queue_sm *sm, struct partition *p); /* the same for a message that is new or due */

/* queue_tree.c: ordered sets of pends, by offset. */
void tree_add(struct pend **root, enum pend_tree tree, struct pend *r);
void tree_remove(struct pend **root, enum pend_tree tree, struct pend *r);
struct pend *tree_from(struct pend *root, uint64_t offset); /* the first at or after offset; NULL: none */
struct pend *deaths_from(const struct position *pos, uint64_t wall_ms, uint64_t offset); /* likewise, in pos->deaths */
/* Return the first pend of a position or consumer that has at least this offset and this ID, or NULL. They build an index
 * when they first need one, so a consumer group that only reads and acknowledges does not pay for it. */
struct pend *position_seek(const struct position *pos, uint64_t offset, struct stream_id id);
struct pend *consumer_seek(const struct consumer *c, uint64_t offset, struct stream_id id);
static inline struct pend *pend_next(const struct pend *r) { return r->all.next != &r->pos->pends ? CONTAINER_OF(r->all.next, struct pend, all) : NULL; }

/* queue_stream_limits.c */
/* Returns true if only memory limits the partition's consumer groups, consumers and pends. */
static inline bool part_bounded_by_memory(const struct queue_sm *sm, const struct partition *p)
{
    return topic_is_keyed(p->topic) && sm->cluster_version >= FEATURE_LONG_COMMANDS;
}
/* A snapshot repeats a consumer's name for each of its pends, so a long name counts that often. */
static inline uint64_t pend_name_bytes(size_t name_len) { return name_len > LIMIT_CONSUMER_BYTES ? name_len : 0; }
/* Returns true if the position may grow by so much even when memory is full, so that consumers can drain the stream. */
bool position_has_allowance(const struct queue_sm *sm, const struct position *pos, uint64_t pend_bytes, uint64_t consumer_bytes);
/* Returns true if the position has too many pends to take a new message, where all of them count alike. */
bool position_pends_full(const struct queue_sm *sm, const struct position *pos, bool no_ack);
/* Returns the limit that rules out a new consumer, as the text of QUEUE_LIMIT, or NULL. */
const char *position_refuses_consumer(const struct queue_sm *sm, const struct position *pos, slice_t name);
uint64_t part_group_bytes(const struct partition *p); /* what its positions count */
/* With opt.without_cache, only what exceeds the limits of a topic counts in queue_sm.group_bytes. These return that
 * excess for the contents of one position, and for the number of a stream's positions. */
uint64_t position_excess_bytes(const struct queue_sm *sm, const struct position *pos);
uint64_t part_excess_bytes(const struct queue_sm *sm, uint32_t n_positions);
/* Adds a change of the stream's size to `sum`, which is sm->stream_bytes or sm->group_bytes, and to its database. */
static inline void stream_count_bytes(struct queue_sm *sm, const struct topic *t, uint64_t *sum, uint64_t change)
{
    *sum += change;
    sm->key_memory[t->database] += change;
}
/* Computes queue_sm.key_memory from all streams. */
void streams_measure(const struct queue_sm *sm, uint64_t key_memory[DATABASES]);
/* Changes one of the position's two counts of bytes. FLUSHALL has already taken a flushed stream out of the sum. */
static inline void position_count_bytes(struct queue_sm *sm, const struct position *pos, uint64_t *count, int64_t change)
{
    if (pos->part->topic->config.stream) {
        uint64_t before = sm->opt.without_cache ? position_excess_bytes(sm, pos) : *count;
        *count += (uint64_t)change;
        uint64_t after = sm->opt.without_cache ? position_excess_bytes(sm, pos) : *count;
        stream_count_bytes(sm, pos->part->topic, &sm->group_bytes, pos->part->serial >= sm->flushed_serial ? after - before : 0);
    }
}
/* Returns the partition's share of queue_sm.group_bytes. */
uint64_t part_counted_group_bytes(const struct queue_sm *sm, const struct partition *p);
/* An upper bound for the size of some messages of a partition, computed from its marks. It starts zeroed, and is close
 * for ascending offsets. size_bound_add adds a message and returns the new bound. */
struct size_bound { uint64_t bytes, offset, mark_end; };
uint64_t size_bound_add(struct size_bound *bound, const struct partition *p, uint64_t offset);

/* queue_read_counter.c. The functions that return a count return ENTRIES_READ_UNKNOWN if it is not known. */
/* Returns the number of entries that were ever added up to and including this ID, where Redis can tell it. */
uint64_t part_entries_up_to(const struct partition *p, struct stream_id id);
uint64_t position_entries_read(const struct position *pos);
/* Advances the counter for the delivery of an entry above pos->last_id. Call it before last_id changes. */
void position_count_read(struct position *pos, struct stream_id id);
/* Computes the lag that XINFO reports. Returns false if it reports null. */
bool position_reported_lag(const struct position *pos, int64_t *lag);

/* queue_ids.c */
void ids_append(struct id_index *ix, uint64_t offset, struct stream_id id); /* offsets consecutive, ids ascending */
struct stream_id ids_get(const struct id_index *ix, struct id_cursor *c, uint64_t offset); /* of a message that is covered */
uint64_t ids_find(const struct id_index *ix, struct stream_id id, uint64_t end); /* first covered offset with an id >= id */
void ids_trim(struct id_index *ix, uint64_t floor);
void ids_fini(struct id_index *ix);
struct id_block *ids_copy_block(const struct id_block *b); /* the caller frees it */
void ids_copy(struct id_index *to, const struct id_index *from);
void ids_save_block(const struct id_block *b, struct buf *out);
void ids_release(struct id_index *ix);         /* blocks that were trimmed while blocks.keep was set go */
bool ids_load_block(struct id_index *ix, struct reader *r);
uint64_t ids_covered(const struct id_index *ix, uint64_t *first); /* end of what is covered; 0: nothing */
bool ids_gap(const struct id_index *ix, size_t block, struct gap *out); /* before that block, which is not the first; false: there is none */

/* queue_offset_gaps.c */
uint64_t part_gaps(const struct partition *p, uint64_t from, uint64_t to);  /* how many offsets of [from, to) are in gaps */
uint64_t part_skip_gap(const struct partition *p, uint64_t offset);             /* itself, or the end of the gap that it is in */
uint64_t part_before(const struct partition *p, uint64_t offset);           /* the one before it that is in no gap */
bool part_find_gaps(struct partition *p);                                   /* of one that was read; false: its arrays do not fit together */

/* queue_names.c */
void queue_names_add(struct queue_sm *sm, struct topic *t);
void queue_names_leave(struct queue_sm *sm, struct topic *t);

/* queue_topic.c */
struct topic *topic_find(const struct queue_sm *sm, uint64_t id);
struct topic *topic_live(const struct queue_sm *sm, uint64_t id); /* for clients: NULL also where a later stream has its name */
const struct topic *queue_newest_named(const struct queue_sm *sm, slice_t name); /* queue_names.c */
struct topic *topic_find_root(const struct queue_sm *sm, uint64_t id); /* whatever its name is now */
struct topic *topic_new(struct queue_sm *sm, uint64_t id, slice_t name, uint64_t version);
void topic_set_own_name(struct queue_sm *sm, struct topic *t, slice_t name);
void topic_destroy(struct queue_sm *sm, struct topic *t); /* frees it, and reports that to the message store and to waiting consumers */
struct partition *topic_part(const struct topic *t, uint32_t number);
struct partition *topic_add_part(struct queue_sm *sm, struct topic *t, uint32_t number);
void topic_free(struct queue_sm *sm, struct topic *t);
void topic_drop_id(struct queue_sm *sm, uint64_t id); /* destroys it, and remembers that for a late OPEN */
void queue_op_open(struct queue_sm *sm, struct reader *r);
void queue_op_drop(struct queue_sm *sm, struct reader *r);
/* Of a decoded operation: NULL after answering NO_TOPIC. The partition may be changed (it is saved first when a snapshot is being taken). */
struct partition *part_or_refuse(struct queue_sm *sm, uint64_t topic, uint32_t number);

/* queue_sm.c: an apply in its parts (queue_txn.c); op is what the digest covers */
void queue_apply_begin(struct queue_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, uint64_t wall_ms, slice_t op, struct queue_out *out);
void queue_head_apply(struct queue_sm *sm, const struct queue_head *h);
void queue_dispatch(struct queue_sm *sm, struct reader *r);
void queue_apply_end(struct queue_sm *sm);
/* queue_settle.c: Returns the delivery that the item would settle now, or NULL. */
const struct pend *queue_settles(const struct queue_sm *sm, const struct topic *t, slice_t group, const struct settle_item *it);
/* queue_fence.c */
bool queue_fenced(struct queue_sm *sm, const struct publish_item *it, uint64_t *newest); /* false: its token is remembered as the newest */
void queue_op_reset_fence(struct queue_sm *sm, struct reader *r);
void queue_fences_drop(struct queue_sm *sm, uint64_t topic);
void queue_fences_init(struct queue_sm *sm);
void queue_fences_fini(struct queue_sm *sm);
bool queue_fence_load(struct queue_sm *sm, struct reader *r);
void queue_fences_check(const struct queue_sm *sm);

/* queue_partition.c */
void part_dirty(struct queue_sm *sm, struct partition *p);
bool part_is_full(const struct queue_sm *sm, const struct partition *p, const struct publish_item *it, uint32_t more); /* it takes no such message behind so many more */
void parts_settle(struct queue_sm *sm);   /* all that is dirty: what may go goes, and is reported */
/* The floor rises to at most `to`; the messages that went. */
uint64_t part_raise(struct queue_sm *sm, struct partition *p, uint64_t to);
bool part_erased(const struct partition *p, uint64_t offset);
/* Returns the index of the first erased offset at or after this one. */
static inline size_t part_erased_from(const struct partition *p, uint64_t offset) { return p->erased.len > 0 ? offset_set_rank(&p->erased, offset) : 0; }
bool part_deleted(const struct partition *p, uint64_t offset);       /* below the floor or erased */
uint64_t part_live(const struct partition *p);  /* messages at or above the floor that are not erased */
uint64_t part_floor_of_newest(const struct partition *p, uint64_t most); /* requires most <= part_live(p) */
uint64_t part_bytes(const struct partition *p);
uint32_t part_key(const struct partition *p, uint64_t offset); /* the key's hash of a message at or above the floor; 0 unless ORDERED */
uint64_t part_depth(const struct partition *p);  /* part_live, without the messages that every position has taken early */
uint64_t part_held(const struct partition *p);   /* the other stored messages: those that only pends keep; O(pends) */
uint64_t part_min_next(const struct partition *p); /* of its positions; UINT64_MAX: it has none */
void part_fini(struct queue_sm *sm, struct partition *p);
/* As queue_get_item, but an item that is newer than the machine's cluster version is malformed. */
bool queue_parse_item(const struct queue_sm *sm, struct reader *r, struct publish_item *it);
/* Returns true if a message would be answered as a repeat of an earlier one. It changes nothing. */
bool queue_is_repeat(const struct queue_sm *sm, const struct publish_item *it);
void queue_op_publish(struct queue_sm *sm, struct reader *r);

/* queue_position.c */
struct position *position_find(const struct queue_sm *sm, const struct partition *p, slice_t name);
struct position *position_new(struct queue_sm *sm, struct partition *p, slice_t name); /* its next is the floor */
/* Its pends that are PEND_NEW take their keys in the order of offsets, and become available, waiting or blocked. */
void position_ready_new(struct queue_sm *sm, struct position *pos);
void position_free(struct queue_sm *sm, struct position *pos);
struct consumer *consumer_find(const struct queue_sm *sm, const struct position *pos, slice_t name);
struct consumer *consumer_get(struct queue_sm *sm, struct position *pos, slice_t name); /* made when missing */
void consumer_free(struct queue_sm *sm, struct position *pos, struct consumer *c);
void consumer_rest(struct queue_sm *sm, struct position *pos, struct consumer *c); /* of a queue topic: freed when it has nothing and does not own the position */
struct pend *pend_find(const struct position *pos, uint64_t offset);
struct pend *pend_new(struct queue_sm *sm, struct position *pos, uint64_t offset, struct stream_id id); /* PEND_NEW */
struct pend *pend_new_near(struct queue_sm *sm, struct position *pos, uint64_t offset, struct stream_id id, struct list *near); /* in pos->pends */
void pend_leave(struct queue_sm *sm, struct pend *r);     /* its state: PEND_NEW again, in no list but by offset and by key */
void pend_free(struct queue_sm *sm, struct pend *r);      /* PEND_NEW only */
/* A key is asked for; true when it is free, false: r is BLOCKED now. */
bool pend_take_key(struct queue_sm *sm, struct pend *r);
void pend_drop_key(struct queue_sm *sm, struct pend *r);  /* the next of its key is ready */
/* Readies the first pend of a chain that has no active one, unless it must still wait. `ch` may be NULL. */
void chain_resume(struct queue_sm *sm, struct key_chain *ch);
bool position_key_is_busy(const struct queue_sm *sm, const struct position *pos, struct message_key key);
void pend_ready(struct queue_sm *sm, struct pend *r);     /* WAITING until not_before_ms, or AVAILABLE */
void pend_done(struct queue_sm *sm, struct pend *r);      /* acknowledged, or forgotten: it is freed */
void pend_die(struct queue_sm *sm, struct pend *r, slice_t reason);
void pend_return(struct queue_sm *sm, struct pend *r, uint64_t not_before_ms); /* from in flight: to be delivered again */
/* Into states as they are; for restoring too. */
void pend_set_in_flight(struct queue_sm *sm, struct pend *r, struct consumer *c, uint64_t deadline_ms /* UINT64_MAX: none */);
void pend_set_available(struct pend *r);
void pend_set_waiting(struct queue_sm *sm, struct pend *r);
void pend_set_blocked(struct pend *r);
void pend_set_dead(struct queue_sm *sm, struct pend *r, uint64_t wall_ms, slice_t reason);
struct key_chain *chain_get(struct queue_sm *sm, struct position *pos, struct message_key key);
void chain_insert(struct key_chain *ch, struct pend *r);

/* queue_position_clear.c */
/* Frees all pends of a position that has no deferred messages. */
void position_clear_pends(struct queue_sm *sm, struct position *pos);

/* queue_claim.c */
void queue_op_claim(struct queue_sm *sm, struct reader *r);
void queue_op_take(struct queue_sm *sm, struct reader *r);
void queue_op_again(struct queue_sm *sm, struct reader *r);
bool pend_exhausted(const struct pend *r);
/* Returns the offset at which a group goes on reading. It skips the entries of a stream that were added at or below the group's last delivered ID. */
uint64_t position_next_unread(const struct position *pos);

/* queue_settle.c */
void pend_redrive(struct queue_sm *sm, struct pend *r); /* Makes a dead pend available again. */
void pend_acknowledge(struct queue_sm *sm, struct pend *r, const struct settle_item *ack); /* Finishes it as a success. `ack` may be NULL. */
void queue_op_settle(struct queue_sm *sm, struct reader *r);
void queue_op_release(struct queue_sm *sm, struct reader *r);
void queue_op_redrive(struct queue_sm *sm, struct reader *r);
void queue_end_due(struct queue_sm *sm, uint64_t horizon_ms, uint32_t max); /* what is due by sm->time_ms or the horizon, the first max in a fixed order */
void queue_due_renamed(struct queue_sm *sm, const struct topic *t); /* its ID has changed, and with it the order of its deadlines */
void consumer_release(struct queue_sm *sm, struct position *pos, struct consumer *c);

/* queue_sizes.c */
void queue_sizes_init(struct queue_sm *sm);
void queue_sizes_fini(struct queue_sm *sm);
void queue_sizes_add(struct queue_sm *sm, struct topic *t);
void queue_sizes_leave(struct queue_sm *sm, struct topic *t);
void queue_sizes_touch(struct queue_sm *sm, struct partition *p);    /* it changes */
void queue_sizes_drop(struct queue_sm *sm, struct partition *p);     /* it is about to go */
void queue_sizes_move(struct queue_sm *sm, struct topic *t, uint32_t database); /* Charges it to that database from now on. */
void queue_sizes_check(const struct queue_sm *sm);
uint64_t position_lag(const struct position *pos);                   /* messages that it has not taken */
uint64_t position_lag_from(const struct position *pos, uint64_t from); /* the same, from an offset between `next` and the end */

/* queue_key_streams.c */
void stream_new(struct queue_sm *sm, uint64_t id, slice_t name, uint64_t version); /* an empty one that belongs to a key */
void stream_add(struct queue_sm *sm, struct topic *t);         /* any stream, once its configuration is known */
void stream_remove(struct queue_sm *sm, struct topic *t);      /* before its partition is freed */
void stream_set_identity(struct queue_sm *sm, struct topic *t, uint64_t id, slice_t name, uint64_t version);
uint64_t stream_counted_bytes(const struct topic *t);          /* against the memory limit */
bool stream_bytes_are_correct(const struct queue_sm *sm);      /* Compares sm.stream_bytes with the sum over all streams. */
bool stream_is_used(const struct topic *t);
uint64_t stream_cursor(const struct topic *t);
struct topic *stream_first_flushed(const struct queue_sm *sm); /* NULL: none waits to be freed */
void streams_free_flushed(struct queue_sm *sm);                /* a bounded number of them */
void queue_op_manage_stream(struct queue_sm *sm, struct reader *r);
void queue_key_streams_check(const struct queue_sm *sm);

/* Returns true if the topic directory owns the stream, and it counts as a key. */
bool stream_is_directory_key(const struct topic *t);

/* Reports the name in queue_out.keys if its key has changed, so that cached copies are invalidated. */
void queue_keys_notify(struct queue_sm *sm, struct topic *t);

/* Returns true if the stream is no key and may not become one, because a string has its name. */
bool queue_keys_refused(const struct queue_sm *sm, const struct topic *t);

/* Updates the number of keys after the stream may have become a key or ceased to be one. */
void queue_keys_count(struct queue_sm *sm, struct topic *t);

/* Applies an OPEN that carries a new ID and name. Blocked readers look up the former name again, and a stream that
 * still has the new name is dropped. */
void queue_keys_rename(struct queue_sm *sm, struct topic *t, const struct queue_open *o);

/* queue_small_streams.c */
/* Stores the next message of a small stream. Returns false if it does not fit; the stream is then no longer small. */
bool small_append(struct queue_sm *sm, struct partition *p, const struct queue_appended *m);
void small_trim(struct queue_sm *sm, struct partition *p);     /* after the floor has risen */
bool small_load(struct partition *p, slice_t records);         /* false: malformed */
bool small_is_complete(const struct partition *p);             /* it is not small, or has a record for exactly its messages */
void small_free_spilled(struct queue_sm *sm);

/* queue_stream.c */
bool part_erase(struct queue_sm *sm, struct partition *p, uint64_t offset, bool trims); /* Returns true if the message was stored. */
uint64_t part_offset_after(const struct partition *p, struct stream_id id); /* the first offset with a greater ID, or p->end */
struct stream_id part_lowest_last_id(const struct partition *p);            /* the lowest ID that XSETID may set */
void queue_op_group(struct queue_sm *sm, struct reader *r);
void queue_op_trim(struct queue_sm *sm, struct reader *r);
void queue_op_purge(struct queue_sm *sm, struct reader *r);
void queue_op_erase(struct queue_sm *sm, struct reader *r);
void queue_op_set_id(struct queue_sm *sm, struct reader *r);

/* queue_seek.c */
/* Returns the first offset from the floor on at which a position that is moved there continues. */
uint64_t part_seek_target(const struct partition *p, enum seek_to to, uint64_t offset);
/* Returns the offset after the newest message that a position in a topic has received. The place of a seek counts as the newest one. */
uint64_t position_reached(const struct queue_sm *sm, const struct position *pos);
void queue_op_seek(struct queue_sm *sm, struct reader *r);

/* queue_snapshot.c */
void queue_snapshot_init(struct queue_sm *sm);
void queue_snap_touch(struct queue_sm *sm, struct partition *p);  /* before p changes for the first time after a cut */
void queue_snap_leave(struct queue_sm *sm, struct partition *p);  /* before p is taken apart; takes it out of sm.partitions */
/* queue_snapshot_write.c: before one of a partition that was touched changes, or (leave) goes. */
void queue_snap_pend(struct queue_sm *sm, struct pend *r);
void queue_snap_leave_pend(struct queue_sm *sm, struct pend *r);
void queue_snap_consumer(struct queue_sm *sm, struct position *pos, struct consumer *c);
void queue_snap_leave_consumer(struct queue_sm *sm, struct position *pos, struct consumer *c);
void queue_snap_leave_position(struct position *pos);
void queue_restore_drop(struct queue_sm *sm);
extern const struct snap_table queue_table_topics, queue_table_fences;

/* queue_deadlines.c */
/* Returns the partition that a deadline belongs to. */
struct partition *due_part(const struct queue_due *d);
/* Disarms the first `max` deadlines that have passed, puts them into sm->due in order, and returns their number. */
uint32_t due_gather(struct queue_sm *sm, uint64_t horizon_ms, uint32_t max);

#endif
