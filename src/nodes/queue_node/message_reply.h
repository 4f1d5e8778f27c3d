/* A reply with messages that is being built. Only message_replies.c, outcome_replies.c, reply_admission.c and
 * stream_readers.c use it. */
#ifndef SYN_NODES_QUEUE_NODE_MESSAGE_REPLY_H
#define SYN_NODES_QUEUE_NODE_MESSAGE_REPLY_H

#include "nodes/queue_node/group_queue.h"
#include "utils/name_index.h"

/* While a group holds this much in captured replies, further readers get only the entries that remain at their turn. */
enum { CAPTURED_BYTES_MAX = 16 * 1024 * 1024 };

struct message_reply {
    struct list link; /* in message_replies, idle_readers or captured of its group_queue */
    bool is_query;
    node_id_t from;        /* the node that gets it; 0: this one */
    uint64_t seq;          /* query: the request's number */
    struct request_id req; /* deliveries: whom to answer */
    uint64_t topic;
    struct buf in; /* the result as applied, or the query's bytes */
    size_t at;     /* how far it was read */
    uint32_t left; /* deliveries to come */
    struct queue_query query;
    uint64_t next; /* RANGE: the offset to look at */
    uint64_t last; /* RANGE: the bound, resolved from an id */
    bool resolved;
    bool waiting; /* counted in n_waiting_replies */
    uint64_t until_ms;
    uint64_t remind_ms; /* when its node is reminded to send the next query, or 0 */
    slice_t
        key; /* XREAD: the key whose stream it reads, whichever that is. QUEUE.WAIT: its connection. Otherwise empty */
    struct name_entry of_key;
    struct list of_waits; /* QUEUE.WAIT: in stream_readers.waits */
    bool lacks_message;   /* QQ_DESCRIBE: the message at `next` has all its rows but the last. */
    uint32_t disk_waits;  /* QQ_DESCRIBE: how often it has waited for the disk */
    struct timer timer;   /* is armed while the reply is in idle_readers */
    bool found_nothing;   /* Its last step showed that only a change of its key can give it entries. */
    bool is_perishable;   /* Its stream entries could be deleted, so it may be built before its receiver has room. */
    bool is_captured;     /* It is complete, and counts in group_queue.captured_bytes until it is sent. */
    struct buf out;
    size_t count_at;
    uint32_t count;
    struct buf rest; /* SETTLE items of deliveries that did not fit */
    uint32_t n_rest;
    enum reply_size size;         /* what it may reach */
    enum reply_size awaited_size; /* the larger size for which it is waiting, or REPLY_EMPTY */
    uint64_t delayed_ms;          /* when it first had to wait for that, or 0 */
    bool gives_back;              /* deliveries: those that do not fit go into `rest` */
    struct message_reader reader;
};

/* The replies of one group that have a key. */
struct stream_readers {
    struct name_index by_key, by_connection; /* those of XREAD, and those of QUEUE.WAIT */
    struct list waits;                       /* the latter again */
    struct timer_wheel deadlines;
};

/* Continues the reply to a query. Returns true if it is complete. */
bool reply_step_query(struct node_group *g, struct message_reply *f);

/* Does that for QQ_DESCRIBE. */
bool reply_step_describe(struct node_group *g, struct message_reply *f);

/* Reads the next message of a reply from f->topic. If the reply may not grow by it yet, the result is
 * QUEUE_LOG_LOADING. */
enum queue_log_got reply_read_next(struct node_group *g, struct message_reply *f, uint32_t partition, uint64_t offset,
                                   struct queue_message *m);

void reply_put_message(struct buf *out, uint64_t offset, const struct queue_message *m);

/* If a message is the last of a batch, this gives it the batch's counts as headers. Its new body is then in `body`. */
void reply_add_batch_headers(const struct node_group *g, uint64_t topic, uint32_t partition, struct queue_message *m,
                             struct buf *body);

/* Makes replies_go_on() continue the reply at this time, or earlier. */
void reply_wake(struct group_queue *q, struct message_reply *f, uint64_t at_ms);

/* Returns REPLY_SMALL or REPLY_LARGE. */
enum reply_size reply_size_of(const struct node_group *g, size_t bytes);

/* Returns true if the reply may grow to this size. Otherwise it must await its turn. */
bool reply_admit(struct node_group *g, struct message_reply *f, enum reply_size size);

/* Returns true if a complete reply may be sent now. Otherwise it is captured, and must await its turn. */
bool reply_may_leave(struct node_group *g, struct message_reply *f);

/* Makes replies_go_on() continue the reply soon. Returns false instead if it is no longer needed and must be freed. */
bool reply_await_turn(struct node_group *g, struct message_reply *f);

/* Lets other replies take the turn of one that is complete or abandoned. */
void reply_end_admission(struct group_queue *q, struct message_reply *f);

/* Counts a complete reply against the room of its receiver, before it is sent. */
void reply_count_sent(struct node_group *g, const struct message_reply *f);

/* Add a reply that has a key to group_queue.readers, and remove it. */
void reader_add(struct node_group *g, struct message_reply *f);
void reader_remove(struct group_queue *q, struct message_reply *f);

/* Hides a reply from replies_go_on() until its key changes or the time has come. */
void reader_set_idle(struct group_queue *q, struct message_reply *f, uint64_t until_ms);

/* Makes the next replies_go_on() continue a reply, if it is idle. */
void reader_wake(struct group_queue *q, struct message_reply *f);

/* Returns the idle replies whose time has come to group_queue.message_replies. */
void readers_wake_due(struct group_queue *q, uint64_t now_ms);

#endif
