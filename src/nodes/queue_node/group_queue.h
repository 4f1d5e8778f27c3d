/* What a node keeps for the queue: of each group its machine and what waits there, and once what this node itself has. */
#ifndef SYN_NODES_QUEUE_NODE_GROUP_QUEUE_H
#define SYN_NODES_QUEUE_NODE_GROUP_QUEUE_H

#include "nodes/base_node/routing/outbox.h"
#include "nodes/base_node/replica/leader_entry.h"
#include "nodes/node_state.h"
#include "nodes/queue_node/log/queue_log.h"
#include "nodes/queue_node/machine/queue_query_format.h"
#include "nodes/queue_node/queue_sim_probes.h"
#include "nodes/queue_node/machine/queue_sm.h"
#include "nodes/queue_node/machine/topics.h"
#include "utils/database.h"
#include "utils/list.h"
#include "utils/map.h"

/* The queue's parts in the head of a snapshot. */
enum { HEAD_TOPICS, HEAD_TABLE, HEAD_PARTS };

/* The replicated state, and where this replica has the messages. */
struct queue_machine {
    struct node *n;             /* for the callbacks of log */
    uint32_t group;
    struct queue_sm *sm;
    struct queue_log *log;
    struct topics *topics;      /* in the queue's first group; elsewhere NULL */
    bool snap_topics;            /* a snapshot is being made, and has the directory of topics first */
    /* For queue_state_transfer.c: */
    struct buf table, locations;   /* of the newest cut, until they are taken; table: also that of a snapshot whose chunks are still to come */
    struct queue_log *wanted;   /* Under Raft, the table of the leader's snapshot while its messages are collected; otherwise NULL. */
    bool filling;               /* chunks come before the state that needs them */
};

/* The size that a reply with messages may reach. A large one has BOUND_LARGE_BYTES or more, and a long one may exceed
 * FILL_BYTES_MAX by any amount. */
enum reply_size { REPLY_EMPTY, REPLY_SMALL, REPLY_LARGE, REPLY_LONG, REPLY_SIZES };

struct group_queue {
    uint32_t logs_made;         /* numbers of backlog files differ between them */
    struct leader_entry due, topics_due; /* TICK */
    bool has_logged_damage;       /* This and the next belong to queue_compaction.c. */
    uint64_t tidied_file_bytes;   /* group_space.file_bytes when the group was last idle */
    struct leader_entry memory;   /* QUEUE_OP_MEMORY */
    struct leader_entry eviction; /* QUEUE_OP_EVICT */
    struct leader_entry adoption; /* legacy/replay/stream_adoption.c, as the next */
    bool adoption_asks;
    struct { uint64_t bytes, last_ms; } creating[DATABASES]; /* proposed here and not yet applied (queue_usage.c) */
    uint64_t survey_ms;         /* the earliest time of the next survey (limit_survey.c) */
    uint64_t tidy_ms;
    uint64_t tidied_index;      /* what was applied at the last compaction_tick */
    struct leader_entry rewrites; /* queue_compaction.c */
    struct list parked;         /* leader: claims that found nothing, or are in the log (queue_node/claims.c) */
    struct map parked_by_req, parked_by_requester, parked_at;
    struct list queues_to_check; /* wait queues whose first claim may have something to take */
    struct list queues_expecting; /* wait queues with an expected_index, in its order */
    uint64_t publishes;         /* counts the PUBLISH operations that were proposed while claims waited */
    uint32_t n_parked;
    uint32_t n_watches;         /* how many of n_parked are watches */
    struct list message_replies;          /* answers that wait for messages to be read, or to come (queue_node/message_replies.c) */
    struct stream_readers *readers; /* owned, or NULL: finds the replies to blocked XREADs */
    struct list idle_readers;     /* those that wait only for a change of their key */
    struct list captured;         /* those that replies_capture has filled, oldest first */
    uint64_t captured_bytes;      /* their total size */
    uint32_t n_waiting_replies;
    uint32_t n_replies[REPLY_SIZES]; /* those that are being built, by the size that they may reach */
    uint64_t replies_at_ms;       /* when the first of those that wait has waited enough */
    struct list chunk_reads;      /* for other replicas (queue_state_transfer.c) */
    struct queue_sm_stats past; /* counted by replicas that have ended here: what a node counts never falls */
    struct queue_sm_stats seen; /* as counted when queue_count last looked; likewise group 0's */
    struct topics_stats topics_seen;
};

struct node_queue {
    uint64_t renew_claims_ms; /* when claims_renew() next looks for old claims */
    struct queue_out out;
    struct topics_out topics_out;
    struct queue_sm_stats counted; /* by the groups' machines while this node led */
    struct topics_stats topics_counted;
    struct outbox_state topics;        /* OPEN and DROP, to the groups of their partitions */
};

extern const struct view QUEUE_VIEW, TOPIC_COUNTS_VIEW; /* doors/queue_console.c, as the next */
void queue_trace(struct node *n, const struct node_group *g, const struct queue_out *out);

static inline struct queue_machine *queue_machine(const struct node_group *g) { return g->machine[SERVICE_QUEUE]; }
static inline struct group_queue *group_queue(const struct node_group *g) { return g->priv[SERVICE_QUEUE]; }
static inline struct node_queue *queue_here(const struct node *n) { return n->priv[SERVICE_QUEUE]; }
/* Which group has the directory of topics: what is said of group 0 in this folder is said of this one. */
static inline uint32_t topics_group(const struct node *n) { return node_groups_of(n, SERVICE_QUEUE).first; }

/* How a claim travels: u8 SERVICE_CLAIM, u8 flags, then the operation. */
enum { CLAIM_OP_AT = 2 };
enum {
    CLAIM_WAITS = 1,   /* The claim may wait at the leader. */
    /* Its reply may have been forgotten. The operation is followed by a u64 log time at which the claim did not exist yet. */
    CLAIM_LATE = 4,
    /* The claim is a watch, which is never proposed. It ends when the queue_offer has another level than the one in the upper
     * bits of these flags, or twice as many messages as its count. Its reply is a struct offer_row. The flag has two bits. */
    CLAIM_WATCHES = 2 | 16,
    CLAIM_LEVEL_SHIFT = 5,
};
enum { OFFER_LEVEL_UNKNOWN = 7 }; /* No offer has this level, so the leader replies at once. */

/* Queries of the queue, after the service byte (queue_node/queries.c). machine/reply_rows.h has the _ROW layouts. Replies: u8 queue_code or topic_code, then
 *   TOPIC      topic row                      LIST       u32 n, then rows
 *   GROUPS     u32 n, then GROUP_ROWs, then a u8 for each: 1 if shared
 *   MEMBERS    u32 n, then (MEMBER_ROW, u32 n, u32 partitions)
 *   INFO       u32 n partitions, each: PARTITION_ROW, u32 n groups, then POSITION_ROWs
 *   RANGE      u32 n messages (reply_put_message). With a name: those of its stream, or QUEUE_NO_TOPIC when another topic has it by now
 *   DEAD       u32 n, each: DEAD_ROW, then a message. With by_id, they are in the order of death,
 *              from the place `first` (queue_sm_next_death) up to the time last.ms, and a message's id is its place
 *   SEEK       u64 offset
 *   PENDING    u32 n PENDING_ROWs
 *   FETCH      u32 n messages, one for each offset asked for; flags 255: it is gone
 *   STATES, SCAN  see machine/queue_states.h. SCAN has its offset and its state in `first`, and its `records` in last.ms
 *   DESCRIBE, ENDED  see machine/queue_description.h. ENDED has its place in `first` and `last`
 *   SLOTS      a struct slot_report (machine/queue_limits.h) of the consumer group `name`
 *   STREAM     the row of the stream with that name; after TOPIC_UNKNOWN, u8 1 if a key of another type has the name
 *   STREAMS    u64 the next cursor or 0, u32 n, then rows      ADOPTION   see legacy/replay/stream_adoption.c */
/* What follows TOPIC_UNKNOWN in the reply to QQ_STREAM. */
enum name_use { NAME_OF_NOTHING, NAME_OF_STRING, NAME_OF_COLLECTION };

/* Of a group, also when it has no replica here any more. */
void queue_counts(const struct node *n, const struct node_group *g, struct queue_sm_stats *out);
void queue_count(struct node *n, struct node_group *g, bool ours); /* service.collect_stats */

/* queue_machine.c */
extern const struct machine_ops QUEUE_MACHINE;

/* group_queue.c: what a replica applies and answers */
void queue_put_row_open(struct buf *out, const struct topic_row *row, uint32_t group); /* the body of an OPEN with the partitions of that group */
void queue_carry_duty(struct node *n, struct node_group *g);
void queue_apply(struct node *n, struct node_group *g, const struct applied_op *e);
void queue_apply_txn(struct node *n, struct node_group *g, const struct applied_op *e, struct buf *answers); /* a transaction's */
/* Enclose changes that another part of the entry `e` makes to the machine (machine/queue_key_streams.h). */
struct queue_sm *queue_direct_begin(struct node *n, struct node_group *g, const struct applied_op *e, bool report_keys);
void queue_direct_end(struct node *n, struct node_group *g, const struct applied_op *e);
extern const struct txn_ops QUEUE_TXN_OPS; /* queue_txn_ops.c */
struct reply_format queue_reply_format(bool query, slice_t asked); /* service.reply_format */
void queue_deliver(struct node *n, struct node_group *g);   /* results and wake-ups of what was applied since */
/* These return the log time at which the messages and the topic directory need a TICK, as grace_due_ms does. */
uint64_t queue_tick_due_ms(const struct node *n, const struct node_group *g);
uint64_t topics_tick_due_ms(const struct node *n, const struct node_group *g);
void queue_propose_due(struct node *n, struct node_group *g);
uint64_t queue_next_due_ms(const struct node_group *g);     /* log time */

/* queue_node/claims.c and claim_requests.c: consumers that wait at the leader */
/* A claim came in, from another node or (from = 0) from here. */
enum forward_status queue_claim_take(struct node *n, struct node_group *g, node_id_t from, uint64_t seq, slice_t payload);
/* Sent or not, a claim of this node does not wait any more: it is answered soon, empty unless it was granted. */
void claim_withdraw(struct node *n, uint64_t seq);
/* Ends a claim's wait like claim_withdraw, but only a leader may answer it. It fails if none does in time. */
void claim_expire(struct node *n, uint64_t seq);
/* Returns the operation in the payload of a claim, or nothing if the payload is too short. */
slice_t claim_operation(slice_t payload);
void queue_claim_cancel(struct node *n, struct node_group *g, node_id_t from, uint64_t seq);
/* A claim of req was applied. True: it is parked again or was somebody's who is gone, there is nothing to answer. */
bool queue_claim_applied(struct node *n, struct node_group *g, const struct queue_result *r);
/* Notes that a partition has changed, so that the next queue_claims_serve checks the claims that wait there. */
void queue_claims_wake(struct node_group *g, uint64_t topic, uint32_t partition, bool wakes_paused);
/* Proposes as many waiting claims as the available messages can satisfy. If the log is busy, the next call continues. */
void queue_claims_serve(struct node *n, struct node_group *g);
void queue_claims_behind(struct node *n, struct node_group *g, slice_t op); /* op was proposed; if it is a PUBLISH, claims follow it */
/* An entry with a message for this partition was just proposed. new_entry: this is the first call for that entry. */
void queue_claims_follow(struct node *n, struct node_group *g, uint64_t topic, uint32_t partition, bool new_entry);
void claims_free(struct group_queue *q);
void queue_claims_drop(struct node_group *g, node_id_t from); /* from 0: all */

/* queue_node/message_replies.c: answers with messages in them */
enum { MESSAGE_GONE = 255 };                /* the flags of a message that is deleted, and has no body */
bool reply_get_message(struct reader *r, struct queue_message *m);
/* The result of a claim: its deliveries with their messages, sent when they are read. */
void reply_with_deliveries(struct node *n, struct node_group *g, const struct queue_result *r, slice_t reply);
/* A query that reads messages. from as in pending_read. */
void reply_to_query(struct node *n, struct node_group *g, uint64_t req, node_id_t from, const struct queue_query *q);
/* Fills the replies that wait for these keys, each with a length prefix, before a later command can remove their entries.
 * It may be called while an entry is applied, and leaves the sending to replies_go_on. */
void replies_capture(struct node_group *g, slice_t keys);
/* Makes the next replies_go_on continue the replies that wait for the name of this topic or stream. */
void readers_wake(struct node_group *g, uint64_t topic);
void replies_go_on(struct node *n, struct node_group *g);
uint64_t replies_deadline(const struct group_queue *q);
void replies_free(struct group_queue *q);
void replies_drop(struct node *n, struct node_group *g, node_id_t from, bool reads_only);

/* outcome_replies.c */
/* Returns true if some QQ_DESCRIBE is waiting, so that applies must report their departures. */
bool replies_await_outcomes(const struct node_group *g);
/* Makes the next replies_go_on continue the replies that wait for a message which has ended in these applies. */
void replies_wake_departed(struct node_group *g, const struct queue_out *out);

/* queue_node/queries.c. False: it reads messages, reply_to_query answers it. */
bool queue_query_execute(struct node *n, struct node_group *g, const struct queue_query *q, struct buf *reply);

/* What a group must hear of a topic: OPEN with its partitions there, or DROP. */
void queue_put_carried(struct buf *out, const struct queue_head *h, const struct topic_row *row, uint32_t group);

/* queue_node/queue_reseed.c */
void queue_reseed(struct node *n, struct node_group *g, struct reseed *reseed);
/* Implements service.split (queue_split.c). */
void queue_split(struct group_split *s);

/* queue_node/queue_inspect.c */
void queue_inspect(const struct node *n, struct inspection *out);

/* doors/ */
void local_members_timers(struct node *n);
void consume_timers(struct node *n);
uint64_t doors_queue_deadline(const struct node *n);             /* members to be heard of, consumes whose time is over */
void doors_group_changed(struct node *n, uint64_t topic, slice_t group, uint64_t generation); /* its members join anew */

/* queue_node/queue_state_transfer.c: messages that are equal on all replicas */
extern const struct machine_chunks QUEUE_CHUNKS;
void chunks_digest(void *arg, slice_t bytes, uint8_t *out);      /* queue_log_options.digest */
bool chunks_restored(struct queue_machine *m);                   /* the table that its snapshot names is that of the messages here */
void chunks_loaded(struct node *n, struct node_group *g, const struct event *ev);
void chunks_free(struct group_queue *q);

/* queue_node/group_log.c: backlog files */
struct queue_log *queue_log_make(struct node *n, struct node_group *g, struct queue_machine *m); /* what asks m whether a message is needed */

#endif
