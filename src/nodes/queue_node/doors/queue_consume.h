/* Inside a consume: what the rooms of queue_consume*.c share (docs/internals/queue.md, "Claims"). */
#ifndef SYN_NODES_DOORS_QUEUE_CONSUME_H
#define SYN_NODES_DOORS_QUEUE_CONSUME_H

#include "nodes/queue_node/doors/queue_door.h"

enum consume_state {
    CONSUME_JOINING, /* its member has no assignment or subscription yet, or a new one is on its way */
    CONSUME_SURVEYING, /* It waits for the first offers of its Raft groups (queue_offers.h). */
    CONSUME_TRYING,  /* one group is asked, at once */
    CONSUME_WAITING, /* It is blocked until a message arrives (queue_waiting.c). */
    CONSUME_RETRY,   /* Its timer starts it: a Raft group did not know the topic yet, or others may share its claim. */
    CONSUME_FOLLOWING, /* It repeats the command before it, which claims for both. Once that has ended, its timer starts it. */
    CONSUME_ENDED,   /* answered, or its client is gone */
};

/* A claim that is sent once the previous one has been answered, and earlier give-backs have ended. */
struct next_claim {
    bool is_due, waits;
    uint32_t group;
    uint64_t since_ms;
};

struct consume {
    struct list all, of_member;
    struct timer timer;
    enum consume_state state;
    struct list of_offers;    /* SURVEYING and WAITING: in a list of its member's offers */
    struct offer *offer;      /* WAITING: that of the Raft group at which it has its claim, or NULL */
    conn_id_t conn;
    uint64_t slot;
    struct local_member *member;    /* NULL once it has left */
    struct topic_ref *topic;
    uint64_t topic_id;
    struct buf group;         /* the name of its consumer group */
    struct consume_options o;
    uint64_t began_ms, until_ms;
    struct deferred_call *deferred;   /* owned: its topic may have been deleted, and made again */
    bool waited_there;        /* A replica still had its topic after it had begun. */
    uint64_t no_topic_ms;     /* Since when its claims have not found the topic, or 0. */
    uint64_t first_seq;       /* Requests from this sequence number on were sent after it began. */
    uint64_t confirm_ms;      /* When consume_confirm_topic() is due, or UINT64_MAX. */
    uint32_t tried;
    uint32_t offers_tried;     /* The number of claims that have followed an offer instead of the rotation. */
    uint32_t first;            /* of the groups that are asked, in turn */
    bool skipped;             /* It has left out a silent Raft group, so it cannot reply that there are no messages. */
    bool over;                /* its time is up ... */
    bool unblocked;           /* ... since CLIENT UNBLOCK said ERROR: it hears that when there is nothing */
    bool timed_out;           /* BLOCK has expired, as opposed to a wait that was interrupted */
    uint32_t busy;            /* inside its own code: answers that come at once must not free it */
    uint64_t claim;           /* The sequence number of its pending claim, or 0. */
    uint64_t abandon_ms;      /* If that claim was withdrawn to be replaced, when it will be abandoned; otherwise 0. */
    struct next_claim next;
    struct consume *ahead, *behind; /* The identical commands directly before and after it on its connection, or NULL. */
    uint32_t n_sharers;       /* Its claims also count for this many of the commands behind it. */
};

/* queue_consume.c. Code of these rooms counts itself in x->busy while it runs and ends with consume_leave, which may free x. */
void consume_leave(struct node *n, struct consume *x);
/* Creates the record of a command, which then owns the call's reply slot. It sends nothing. */
struct consume *consume_new(struct call *c, struct local_member *m, const struct consume_options *o);
void consume_reply(struct node *n, struct consume *x, slice_t reply);  /* X1 */
void consume_reply_nothing(struct node *n, struct consume *x);
/* Ends the command without a reply, and returns its call. The caller must run that again, or free it. */
struct deferred_call *consume_take_call(struct node *n, struct consume *x);
void consume_topic_gone(struct node *n, struct consume *x);            /* its call is run again instead of a reply */
/* Sets the command's timer to `at_ms`, or to its timeout or x->confirm_ms if one of those comes first. */
void consume_wake_at(struct node *n, struct consume *x, uint64_t at_ms);

/* queue_consume_claims.c */
uint32_t member_groups(const struct local_member *m); /* the number of groups that hold its partitions */
/* Builds a claim with CLAIM_ `flags` for the member's partitions in `group`. The caller submits it. */
struct request *claim_request(struct node *n, const struct local_member *m, const struct consume_options *o, uint32_t group, uint8_t flags,
                              request_done_fn done);
void consume_start(struct node *n, struct consume *x);    /* asks the groups of its member's partitions, from the first */
/* Replaces the command's claim, if it has one, by a claim at `group`. */
void consume_claim_at(struct node *n, struct consume *x, uint32_t group, bool waits);
/* Sends x->next if it is due and nothing holds it back. Otherwise the timer tries again. */
void consume_send_next(struct node *n, struct consume *x);
/* Withdraws the command's claim. It still takes the claim's messages, but ignores any other reply. */
void consume_withdraw(struct node *n, struct consume *x);

/* queue_consume_deletion.c */
/* Starts to find out whether a new command's topic still exists. */
void consume_look_for_topic(struct node *n, struct consume *x);
/* Returns true if the topic is known to have existed after the command began. */
bool consume_saw_topic(const struct consume *x);
/* Reads the topic's row if that is due and the command has not seen its topic yet. */
void consume_confirm_topic(struct node *n, struct consume *x);

/* queue_consume_repeats.c */
/* Handles a QUEUE.CONSUME without BLOCK if it repeats the unanswered command before it. Returns false otherwise. */
bool consume_repeat(struct call *c);
/* Returns how many of the commands behind `x` fit into its claim. */
uint32_t repeats_count(const struct consume *x);
/* Takes an ending command out of its list, which must have another one. If it was the first, the next one starts. */
void repeats_remove(struct node *n, struct consume *x);
/* If the client has too many unread replies, ends `x` and the commands behind it, and returns true. They run again
 * once the client has read enough. */
bool repeats_await_reader(struct node *n, struct consume *x);
/* Gives one reply to `count` commands, from `x` on. */
void repeats_reply(struct node *n, struct consume *x, uint32_t count, slice_t reply);

/* queue_give_back.c */
/* Withdraws the command's claim, if it has one, and gives back whatever that delivers. */
void consume_abandon_claim(struct node *n, struct consume *x);
/* Gives back the deliveries that did not fit into a claim's reply. `in` is positioned after the messages. */
void give_back_overflow(struct node *n, const struct consume *x, uint32_t group, struct reader *in);
/* Returns true if x->next could pass messages that this node is giving back. */
bool give_back_is_pending(const struct node *n, const struct consume *x);
void give_backs_fini(struct queue_doors *d);

#endif
