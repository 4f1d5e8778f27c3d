/* Inside the queue's doors: topics as this node knows them, publishes on their way in batches, members that consume here. */
#ifndef SYN_NODES_DOORS_QUEUE_DOOR_H
#define SYN_NODES_DOORS_QUEUE_DOOR_H

#include "nodes/doors/service_api.h"
#include "nodes/doors/gather.h"
#include "nodes/doors/parked_call.h"
#include "nodes/replicated/commands/queues/queue_arguments.h"
#include "nodes/replicated/commands/queues/queue_replies.h"
#include "nodes/replicated/commands/streams/stream_arguments.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/message.h"
#include "utils/hash_ring.h"
#include "utils/limits.h"

#include <stdio.h>

extern const struct service_api queue_api;
extern const struct route_table http_queue_routes;
extern const struct command_table cmd_queue_rows, cmd_queue_fence_rows, cmd_queue_settle_rows, cmd_queue_query_rows, cmd_queue_wait_rows;

/* queue_metrics.c */
void queue_info(struct node *n, struct buf *b);
void queue_metrics(struct node *n, struct buf *out);
/* queue_topic_metrics.c; messages: all that this node leads */
void queue_topic_metrics(struct node *n, uint64_t messages);

/* What is kept of clients ... */
struct queue_doors {
    struct map topics, topics_by_id;
    struct list topics_all;    /* as this node met them */
    struct topic_ref *last_named; /* the row that was last looked up by name, or NULL */
    uint64_t topics_bytes;     /* their memory */
    struct list put_off;       /* calls that are run again at a time */
    struct list put_off_fresh; /* calls that wait for a row of their own */
    uint32_t confirmations;    /* The number of topics with is_confirming. */
    uint64_t topics_replaced;  /* how often a known name has got another topic's ID */
    struct list id_checks;     /* id_checks.c: the batches that have not been submitted */
    struct list writes_ready, writes_paused, writes_in_flight, open_batches; /* write_queue.c, as are the next three */
    struct map filling_batches;
    uint64_t writes_resume_ms;
    uint32_t n_full_batches;
    struct map fence_rounds;   /* queue_fence_rounds.c, as are the next two */
    struct list fence_rounds_waiting;
    uint32_t n_fence_rounds_running;
    struct map members;
    struct list members_all, joins;
    uint64_t members_ms;
    uint32_t n_subscribing; /* The number of unanswered requests of all members' subscriptions. */
    struct list consumes;
    struct map give_backs;     /* queue_give_back.c */
    struct timer_wheel consume_wheel;
    struct list offers_all, offers_changed; /* queue_offers.c, as are the next two */
    struct map shared_offers;
    struct timer_wheel offers_wheel;
    struct buf body;           /* a message being encoded */
    struct list multi_reads;       /* cmd_stream_route.c */
};
static inline struct queue_doors *queue_doors(const struct node *n) { return n->doors->priv[SERVICE_QUEUE]; }

/* ... and of a connection. */
struct queue_conn {
    struct buf txn_topics;       /* struct topic_ref *, held: what its transaction has asked for, until it has all */
    struct write_queue *writes[2]; /* its publishes and its settlements, or NULL */
    uint8_t stream_kind;     /* of its newest command on streams (cmd_stream_read.c) ... */
    uint64_t stream_end;     /* ... and the slot behind it */
};
static inline struct queue_conn *queue_conn(const struct conn *c) { return c->priv[SERVICE_QUEUE]; }

enum { RETRY_TOPIC_MS = 5 }; /* a group that does not know a topic yet is asked again after so long */

enum topic_state { TOPIC_NOT_ASKED, TOPIC_ASKED, TOPIC_KNOWN, TOPIC_MISSING };

/* A topic by name, as group 0 last described it. Never freed while the node lives: replies on their way point to it. */
struct topic_ref {
    struct map_node by_name, by_id;
    enum topic_state state;
    uint64_t id, version;
    uint64_t asked_ms;          /* when group 0 was asked for it last ... */
    bool asked_create;          /* ... and was to make it if there is none */
    bool asked_single;          /* That request was WANT_OR_CREATE_SINGLE. */
    bool was_created;           /* The directory created the topic for that request. */
    bool only_stream;           /* The row is for stream commands alone (topics_exclude_streams). */
    bool is_string;             /* The Raft group of the name has answered that a string has it. */
    bool is_collection;        /* A list, set, hash or sorted set has the name, which matters only to stream commands. */
    struct topic_config config;
    uint32_t *groups;           /* owned; config.partitions of them */
    uint64_t open_groups[LIMIT_PARTITIONS / 64]; /* a bit for each Raft group that has executed a write for this ID */
    uint32_t turn;              /* partition of messages without a key ... */
    uint64_t turn_no;           /* ... that come in this loop turn */
    uint32_t held;              /* by whoever keeps a pointer to it beyond the turn ... */
    uint64_t named_in;          /* ... in which it was last asked for */
    struct list all;            /* doors.topics_all */
    uint64_t found_seq;         /* The sequence number of the latest request for which the directory had the topic. */
    bool is_confirming;         /* A read for consume_confirm_topic() is under way. */
    bool refreshing;
    struct list put_off;        /* calls that wait for the row */
    struct buf error;           /* why it could not be had; RESP */
    uint32_t name_len;
    char name[];
};
static inline slice_t topic_name(const struct topic_ref *t) { return slice_of(t->name, t->name_len); }

/* cmd_queue.c: arguments */
bool arg_option(struct call *c, uint32_t i, slice_t *v);     /* the value behind option i */
bool arg_group(struct call *c, uint32_t at, slice_t *group);  /* GROUP name */

extern const struct command queue_publish_many; /* for the HTTP door */
/* cmd_queue_query.c: a consumer group as one map: members, generation, lag; topic GROUP group */
extern const struct command queue_group_info;

/* cmd_queue_control.c: returns false if `t`, the topic argv[1], lacks the partition. The call was then refused or deferred. */
bool call_has_partition(struct call *c, const struct topic_ref *t, uint32_t partition);

/* queue_settle_by_id.c: command, topic, GROUP, group or "", message id, receipt or "", and what follows a receipt */
extern const struct command queue_settle_by_id;
bool get_message_id(slice_t id, slice_t *topic, uint32_t *partition, uint64_t *offset); /* topic:partition:offset */

/* queue_topics.c */
enum topic_want {
    WANT_TOPIC,
    WANT_FRESH,            /* as group 0 has it now, not as this node last saw it: where the options themselves are read or changed */
    WANT_IF_THERE,         /* missing: c->missing is set, no error */
    WANT_OR_CREATE,
    WANT_OR_CREATE_SINGLE, /* A new topic gets one partition. */
};
/* The row of a topic. NULL: the call was put off until it is known (c->later), or answered with an error. */
struct topic_ref *call_topic(struct call *c, slice_t name, enum topic_want want);
/* Implements command.may_join for a command on the topic argv[1], which must be known and in one Raft group. */
bool topic_may_join(struct call *c);
/* Checks the length of a topic's name. The stream of a key may have a longer one than QUEUE.CREATE accepts. */
bool arg_topic(struct call *c, slice_t name, enum topic_want want);
/* Returns true if streams are on the cache's nodes and topics are not. Their names are then independent. */
static inline bool topics_exclude_streams(const struct node *n) { return n->layout.messages_apart && !n->layout.streams_apart; }
bool call_names_queue(const struct call *c, slice_t name); /* Returns true if this node has seen the name as a topic of QUEUE.CREATE. */
struct topic_ref *topic_named(struct node *n, slice_t name);   /* asked for or not; until this call ends, unless it is held */
void topic_hold(struct topic_ref *t);
void topic_release(struct queue_doors *d, struct topic_ref *t);        /* may free it */
/* Returns true for a stream that belongs to a key. Its own group answers for it instead of the directory. */
static inline bool topic_is_key(const struct topic_ref *t) { return t->state == TOPIC_KNOWN && t->config.stream; }
uint32_t topic_owner_group(const struct node *n, const struct topic_ref *t); /* that group, or the directory's */
bool topic_has_group(const struct topic_ref *t, uint32_t group);
void topics_release_txn(struct node *n, struct conn *c);                   /* a transaction of c needs no further row: lets go what it has asked for */
/* The groups of a topic hear of it by OPEN and DROP. Else there is one alone, whose partitions come and go with the entry that changes the topic (group_queue.c). */
bool groups_need_notify(const struct node *n);
struct topic_ref *topic_by_id(struct node *n, uint64_t id);
void topic_ask(struct node *n, struct topic_ref *t, enum topic_want want); /* Requests its row, unless that is under way. */
void topic_invalidate(struct topic_ref *t, uint64_t id);          /* a group did not know it by this id: who needs the row next asks for it */
void topic_refresh(struct node *n, struct topic_ref *t);     /* a group did not know it: asks for its row beside what goes on */
/* Takes group 0's answer about its row. False: there is no such topic. */
bool topic_take_row(struct node *n, struct topic_ref *t, slice_t result);
/* Builds a read of the topic's row, with the topic in r->arg. `done` must release the topic. */
struct request *topic_row_request(struct node *n, struct topic_ref *t, request_done_fn done);
/* Records that the directory had the topic when it answered `r` (queue_consume_deletion.c). */
void topic_note_found(struct topic_ref *t, const struct request *r);
struct topic_config topic_defaults(const struct node *n);
uint32_t topic_partition_of(struct node *n, struct topic_ref *t, const slice_t *key, slice_t dedup);
void queue_topics_fini(struct queue_doors *d);
/* An error word for a topic_code or queue_code that is not DONE. */
void topic_code_error(struct buf *b, uint8_t code, slice_t topic);
void queue_limit_error(struct buf *b, slice_t which); /* which: what follows QUEUE_LIMIT */

/* queue_refusals.c */
/* Writes the error for a topic_code that refuses a database. Returns false for any other code. */
bool topic_budget_error(struct buf *b, uint8_t code, slice_t topic);
/* Works like queue_limit_error(), and names the topic's database if the limit is QUEUE_MEMORY. */
void topic_limit_error(const struct node *n, struct buf *b, slice_t which, const struct topic_ref *t);

/* queue_deferred_call.c */
struct deferred_call {
    struct parked_call call;
    struct node *n;
    uint64_t work;             /* its share of node.pending_work while it waits for its topic */
    uint64_t at_ms;
    uint64_t since_ms;         /* what group 0 said of topics from then on is an answer to it */
    bool row_is_new;           /* since a group did not know its topic, group 0 was asked for it */
    bool resumes;              /* nothing is run: its connection is read again, whose last command was not consumed */
    bool topic_gone;           /* its topic was deleted while it waited there */
};
struct deferred_call *deferred_call_new(const struct call *c);             /* a copy; the caller's */
void deferred_call_free(struct deferred_call *k);
void deferred_call_restart(struct node *n, struct deferred_call *take_k); /* runs it as if it came now; answers its place, now or later */
void deferred_call_retry_later(struct node *n, struct deferred_call *take_k); /* runs it in RETRY_TOPIC_MS */
void conn_resume_with(const struct call *c, struct topic_ref *t); /* a call of a transaction, which comes again when the topic is known */
void call_defer(struct call *c, struct topic_ref *t);        /* runs it when the topic is known */
void put_off_timers(struct node *n);

/* queue_publish.c */
/* n messages of one command, answered as an array; gather_go when all are added. */
struct gather *publish_array_new(struct call *c, uint32_t n);
/* Adds one message to its connection's queue; its reply goes to place `at` of all (NULL: it is the reply). */
void publish_add(struct call *c, struct topic_ref *t, struct publish_item *it, struct gather *all, uint32_t at);
/* Returns false, with an error in c->reply, if a copy of the headers for each message would take too much memory. */
bool publish_headers_fit(struct call *c, const slice_t *names_values, uint32_t n_headers, uint64_t messages);
/* Implements command.expansion for QUEUE.PUBLISHBATCH. */
uint64_t publishbatch_expansion(const slice_t *argv, uint32_t argc);

/* local_members.c */
struct local_member_part {
    uint32_t partition, group;
    uint64_t since;
};
struct subscription {
    bool admits;        /* The member's commands may proceed. */
    bool is_required;   /* The consumer group is new, so its commands fail if the subscription does. */
    bool is_missing;    /* A claim has found no position, whatever the directory says. */
    bool is_confirmed;  /* Every Raft group has confirmed the latest attempt. */
    bool is_early;      /* A Raft group has refused the latest attempt, but will accept a later one. */
    bool is_repair;     /* The directory already has the subscription, so an attempt only undoes an XGROUP DESTROY. */
    uint64_t as_of;     /* The latest attempt's queue_group.as_of. */
    uint64_t began_ms;  /* When commands began to wait; 0 if none does. */
    uint32_t n_pending; /* The number of unanswered requests. */
    uint64_t *seqs;     /* Owned, and indexed by Raft group: those requests. NULL between attempts. */
    struct buf error;   /* Why the latest attempt failed, as RESP. */
};
struct local_member {
    struct map_node by_key;
    struct list all;
    struct topic_ref *topic;
    uint64_t topic_id;
    bool joined, joining, rejoin;
    struct subscription subscription;
    bool has_positions;         /* Its consumer group was refused for lack of memory, but QUEUE.SEEK has created it. */
    bool force_join;                  /* a client asks for its JOIN: it may have left by another node */
    bool stream;                /* of a bare stream: no assignment, no generations */
    bool shared;                /* It reads every partition, as do the other members of its consumer group. */
    struct offers *offers;      /* NULL unless it follows offers (queue_offers.h) */
    struct list of_offers;
    uint64_t generation;
    uint64_t announced;         /* The newest generation of which this node was notified (queue_reassignment.c). */
    uint64_t assignment_read;   /* The pending request that will show whether its partitions have changed, or 0. */
    bool may_be_outdated;       /* It needs such a request. */
    struct local_member_part *parts;  /* owned; sorted by group, then partition */
    uint32_t n_parts;
    uint64_t ttl_ms, used_ms;
    uint64_t renew_ms;          /* when its next JOIN or RENEW is due */
    uint64_t join_sent_ms;           /* when the newest JOIN that was answered with DONE left here */
    conn_id_t conn;             /* while it is open, the member lives, as long as it keeps polling */
    uint64_t polled_ms;         /* when its last CONSUME ended, or it joined */
    uint64_t max_poll_ms;       /* MAXPOLL; 0: the default, which follows the visibility time */
    uint64_t visibility_ms;     /* VISIBILITY of its last CONSUME; 0: the topic's */
    uint32_t rotate;
    bool idle;                  /* Its only Raft group has been empty, so its claims wait from the start. */
    struct list consumes;       /* struct consume.of_member */
    uint16_t group_len, consumer_len;
    char bytes[];               /* group, consumer */
};
static inline slice_t local_member_group(const struct local_member *m) { return slice_of(m->bytes, m->group_len); }
static inline slice_t local_member_consumer(const struct local_member *m) { return slice_of(m->bytes + m->group_len, m->consumer_len); }
/* Returns the first partition of `t` in Raft group `group`, or the number of partitions if that group has none. */
static inline uint32_t topic_first_partition(const struct topic_ref *t, uint32_t group)
{
    uint32_t p = 0;
    while (p < t->config.partitions && t->groups[p] != group) {
        p++;
    }
    return p;
}
/* A consumer has a separate member for each mode, because only the directory knows which of them is right. */
struct local_member *local_member_get(struct node *n, struct topic_ref *t, slice_t group, slice_t consumer, bool shared);
struct local_member *local_member_of_stream(struct node *n, struct topic_ref *t, slice_t group, slice_t consumer);
struct local_member *local_member_find(struct node *n, struct topic_ref *t, slice_t group, slice_t consumer, bool shared);
void local_member_join(struct node *n, struct local_member *m);          /* consumes of it go on when the answer is there */
void local_member_left(struct node *n, struct local_member *m);          /* forgets it; its consumes are answered */
void local_member_renew_in(struct node *n, struct local_member *m, uint64_t ms);
/* Fails the member's commands, and stops renewing it. It is freed later. */
void local_member_refuse(struct node *n, struct local_member *m, slice_t error);
uint64_t local_members_deadline(const struct node *n);
void local_members_fini(struct queue_doors *d);

/* queue_consume.c */
/* Streams: XREADGROUP's view of the same. */
enum consume_view { VIEW_QUEUE, VIEW_STREAM, VIEW_JOIN /* QUEUE.JOIN, which ends where a CONSUME would ask for messages */ };
struct consume_options { uint32_t count, max_bytes /* see queue_claim */; uint64_t block_ms; bool block; uint64_t visibility_ms; bool no_ack, shows_previous; enum consume_view view; };
void consume_begin(struct call *c, struct local_member *m, const struct consume_options *o);
void consumes_of_member(struct node *n, struct local_member *m, slice_t error); /* its assignment is new, or (error) it cannot join */
void consumes_topic_gone(struct node *n, struct local_member *m);               /* by the id that it has: they begin anew, or are told */
/* Its assignment is what it was, or (error) cannot be had now: for those that asked for it. */
void consumes_joined(struct node *n, struct local_member *m, slice_t error);
void multi_read_timers(struct node *n);
uint64_t consume_deadline(const struct node *n);
void queue_consume_fini(struct queue_doors *d);

/* queue_subscription.c */
/* Takes what the directory's entry `as_of` says about the member's consumer group, and subscribes if that is needed.
 * The attempt may end during the call. */
void subscription_update(struct node *n, struct local_member *m, enum subscription_state state, uint64_t as_of);
/* Ends the unanswered requests and forgets all results, so that the next update starts again. */
void subscription_reset(struct node *n, struct local_member *m);

/* queue_offers.c */
/* Call this when the member's partitions change, and before it is freed. Its waiting commands are left in
 * CONSUME_JOINING. */
void offers_leave(struct node *n, struct local_member *m);
void offers_timers(struct node *n);
uint64_t offers_deadline(const struct node *n);
void offers_fini(struct queue_doors *d);

void put_headers(struct buf *b, const struct message *msg); /* the field "headers" and its map */
/* The map of one message as QUEUE.CONSUME and QUEUE.PEEK show it. */
void put_message(struct buf *b, const struct topic_ref *t, const struct delivery *d, uint32_t partition, const struct queue_message *m, bool shows_previous);

/* queue_multi.c: one call, requests to several groups */
struct multi;
struct multi_row { uint64_t key; size_t off, len; };
typedef void (*multi_part_fn)(struct multi *m, uint32_t part, slice_t reply); /* the result of part, never an error */
typedef void (*multi_end_fn)(struct multi *m, struct buf *reply);
struct multi {
    struct gather g;
    struct node *n;
    struct topic_ref *topic;     /* held */
    /* Another topic can take over the name, and with it `topic`, between two requests. Requests therefore use these copies. */
    uint64_t topic_id;
    uint32_t n_partitions, *raft_groups; /* The array is owned, and has the Raft group of each partition. */
    struct deferred_call *deferred;      /* owned; the call, while it may have to be run again */
    bool row_is_new;             /* as in struct deferred_call */
    bool missing_ok;             /* a group that does not know the topic (yet) counts as one that has nothing */
    bool sees_missing;           /* its handler looks for NO_TOPIC itself */
    bool again;                  /* when all answers are in, `kept` is run instead of a reply */
    bool missing, lacking;       /* a group did not know the topic; it cannot be done without that group */
    bool keep_errors;            /* an error counts in `stale` and ends nothing */
    bool searches_groups;        /* It has queries of consumer_groups.h. */
    bool is_partly_done;         /* Something has changed, so a failed request is reported as UNCERTAIN. */
    void *state;                 /* The handlers' own state, which free_state frees unless it is NULL. */
    void (*free_state)(void *state);
    multi_part_fn part;
    multi_end_fn end;
    uint64_t sum, stale;
    uint32_t want, rows;
    struct buf out, side, name;  /* for the handlers */
    struct buf required_group, found_groups; /* for consumer_groups.c */
    struct multi_row *order;     /* owned; rows of `out` with their keys: multi_put_rows sorts by them */
    uint32_t n_order, cap_order;
    uint64_t args[8];
    uint64_t parts_asked[LIMIT_PARTITIONS / 64];
};
/* What is appended to `out` from begin to end is one row; answers come in any order, rows are put in the order of keys. */
void multi_row_begin(struct multi *m, uint64_t key);
void multi_row_end(struct multi *m);
void multi_put_rows(struct multi *m, struct buf *reply);     /* an array of them */
void multi_fail(struct multi *m, slice_t error); /* the first error is the reply */
void multi_fail_code(struct multi *m, uint8_t code, slice_t topic); /* with the error of topic_code_error */
void multi_reply_sum(struct multi *m, struct buf *reply);
void multi_no_topic(struct multi *m, bool harmless); /* an answer says so in its own way */
struct multi *multi_new(struct call *c, struct topic_ref *t, multi_part_fn part, multi_end_fn end);
/* One more request of it, with its head: the caller appends the operation or query and submits it. */
struct request *multi_op(struct multi *m, uint32_t group, enum queue_op_kind kind, uint32_t part);
struct request *multi_topic_op(struct multi *m, enum topic_op_kind kind);      /* to group 0 */
struct request *multi_query(struct multi *m, uint32_t group, uint32_t part, const struct queue_query *q);
void multi_begin(struct multi *m);                           /* all are submitted; it may end at once */
/* A numbered operation on its way to a group: SERVICE_QUEUE or SERVICE_TOPICS and its head. The caller appends the rest and submits. */
struct request *queue_request(struct node *n, uint32_t group, enum queue_op_kind kind, request_done_fn done);
struct request *topics_request(struct node *n, enum topic_op_kind kind, request_done_fn done);

#endif
