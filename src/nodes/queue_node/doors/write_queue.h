/* Queues each connection's publishes and settlements, and sends those of all connections in batches
 * (docs/internals/queue.md, "The order of a connection"). */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_WRITE_QUEUE_H
#define SYN_NODES_QUEUE_NODE_DOORS_WRITE_QUEUE_H

#include "nodes/doors/connections/send_order.h"
#include "nodes/queue_node/doors/queue_door.h"

/* Says where one write goes, and who receives its result. */
struct write_target {
    conn_id_t conn;
    uint64_t slot;
    struct topic_ref *topic; /* held */
    struct gather *all;      /* If not NULL, it receives the result under the number `at`. */
    uint64_t began_ms;
    uint32_t partition;
    uint32_t at;
    enum publish_reply form;
};

/* One message to publish, or one delivery to settle. Its slices point into `bytes` or into target.all. */
struct queued_write {
    struct ordered_item item;
    struct write_queue *queue;
    struct write_target target;
    uint64_t topic_id;      /* the topic for which target.partition was chosen */
    slice_t consumer_group; /* empty unless the write is a settlement */
    bool was_returned;      /* A Raft group has lacked its topic. */
    uint32_t checks;        /* the unanswered checks of its ID, until which it must wait */
    struct buf refusal;     /* the error with which a check has failed, if any */
    union {
        struct publish_item message;
        struct settle_item settlement;
    };
    uint8_t bytes[];
};

/* Appends a write to the queue of the call's connection, and holds its topic, which must be known. The write is
 * executed even if the connection closes. In a transaction or a joined call, call write_batches_submit() before the
 * handler returns. */
void write_queue_add(struct call *c, struct queued_write *take_w);

/* Turns the open batches into requests. They go to call_submit(), or are sent if `c` is NULL. */
void write_batches_submit(struct node *n, struct call *c);

/* These are the hooks of struct service_api. Flushing sends all writes that may leave now. */
void write_queues_flush(struct node *n);
bool write_queues_are_ready(const struct node *n);
void write_queues_timers(struct node *n);
void write_queues_fini(struct queue_doors *d);

/* Continues a queue, one of whose writes no longer waits for a check. */
void write_queue_resume(struct node *n, struct write_queue *q);

/* Begins to check a waiting message's ID in other Raft groups, if that is necessary (id_checks.c). */
void id_check_begin(struct node *n, struct queued_write *w);

/* Sends the checks that have begun. */
void id_checks_submit(struct node *n);

/* Sends the reply to a message, and releases its topic. */
void target_reply(struct node *n, const struct write_target *t, slice_t reply);

/* Reads a message's row of a PUBLISH result, and replies. Returns false instead if its Raft group lacks the topic. */
bool publish_finish(struct node *n, const struct queued_write *w, struct reader *rows, struct buf *scratch);

/* Acknowledges a message that is stored at `offset` once every Raft group of its topic has its fencing token. The reply
 * is UNCERTAIN if one of them cannot be reached. The arguments are copied. */
void fence_round_await(struct node *n, const struct write_target *t, const struct publish_item *it, uint64_t offset);

/* Starts the waiting rounds for which there is room. */
void fence_rounds_start(struct node *n);

#endif
