/* Inside a consume: what the rooms of queue_consume*.c share (docs/internals/queue.md, "Claims"). */
#ifndef SYN_NODES_DOORS_QUEUE_CONSUME_H
#define SYN_NODES_DOORS_QUEUE_CONSUME_H

#include "nodes/queue_node/doors/queue_door.h"

enum consume_state {
    CONSUME_JOINING, /* its member has no assignment or subscription yet, or a new one is on its way */
    CONSUME_SURVEYING, /* It waits for the first offers of its Raft groups (queue_offers.h). */
    CONSUME_SHARING, /* It waits together with the other consumers of its shared consumer group (queue_shared.c). */
    CONSUME_TRYING,  /* one group is asked, at once */
    CONSUME_WAITING, /* parked at every group of its partitions, or nothing is assigned */
    CONSUME_RETRY,   /* a group did not know the topic yet */
    CONSUME_ENDED,   /* answered, or its client is gone: claims are being withdrawn */
};

struct claim_sent { uint64_t seq; uint32_t group; bool is_check; /* no claim: queue_prefetch.c */ bool is_replaced; /* only messages in its reply matter */ };
struct claimed { uint32_t group; slice_t reply; }; /* a claim's answer, with messages */

struct consume {
    struct list all, of_member;
    struct timer timer;
    enum consume_state state;
    bool shared;              /* as its member */
    struct list of_offers;    /* SURVEYING and SHARING: in a list of its member's offers */
    struct offer *offer;      /* SHARING: that of the Raft group at which it has its claim, or NULL */
    conn_id_t conn;
    uint64_t slot;
    struct local_member *member;    /* NULL once it has left */
    struct topic_ref *topic;
    uint64_t topic_id;
    struct buf group, consumer; /* names: its member may have left when deliveries come */
    struct consume_options o;
    uint64_t began_ms, until_ms;
    struct deferred_call *deferred;   /* owned: its topic may have been deleted, and made again */
    bool waited_there;        /* its topic was there after it had begun */
    uint32_t tried;
    uint32_t first;            /* of the groups that are asked, in turn */
    bool restart;             /* its member's assignment changed while it waited */
    bool skipped;             /* It has left out a silent Raft group, so it cannot reply that there are no messages. */
    bool gone;                /* its client */
    struct list prefetched;        /* queue_prefetch.c: what is to be its answer, while groups are asked about it */
    uint32_t n_checks;           /* ... on their way */
    bool over;                /* its time is up ... */
    bool unblocked;           /* ... since CLIENT UNBLOCK said ERROR: it hears that when there is nothing */
    bool timed_out;           /* BLOCK has expired, as opposed to a wait that was interrupted */
    bool withdrawn;           /* X3: its claims were asked to come back */
    uint32_t busy;            /* inside its own code: answers that come at once must not free it */
    struct claim_sent *sent;  /* owned */
    uint32_t n_sent, cap_sent;
};

/* queue_consume.c. Code of these rooms counts itself in x->busy while it runs and ends with consume_leave, which may free x. */
void consume_leave(struct node *n, struct consume *x);
void consume_free(struct queue_doors *d, struct consume *x);                                  /* X3 */
void consume_reply(struct node *n, struct consume *x, slice_t reply);  /* X1 */
void consume_reply_nothing(struct node *n, struct consume *x);
void consume_topic_gone(struct node *n, struct consume *x);            /* its call is run again instead of a reply */

/* Makes the member's waiting commands send a claim to `group`. `deleted` is true if the topic was deleted meanwhile. */
void consumes_watch_ended(struct node *n, struct local_member *m, uint32_t group, bool deleted);

/* queue_consume_claims.c */
uint32_t member_groups(const struct local_member *m); /* the number of groups that hold its partitions */
/* Builds a claim with CLAIM_ `flags` for the member's partitions in the group of parts[first]. The caller submits it. */
struct request *claim_request(struct node *n, const struct local_member *m, const struct consume_options *o, uint32_t first, uint8_t flags,
                              request_done_fn done);
/* Sends a waiting claim to `group`, if the member has partitions there. */
void consume_wait_at(struct node *n, struct consume *x, uint32_t group);
/* Asks the watched groups for messages when the time of x is up. The absence of a reply to a watch does not prove that a
 * group has none. The caller checks afterwards whether x has ended or has nothing left to wait for. */
void consume_ask_watched(struct node *n, struct consume *x);
void consume_start(struct node *n, struct consume *x);    /* asks the groups of its member's partitions, from the first */
void consume_retry_later(struct node *n, struct consume *x, uint64_t pause_ms);
/* Asks for its claims back. Answers may come at once: x may be freed behind the last of them unless it is busy. */
void consume_withdraw(struct node *n, struct consume *x);
void consume_sent(struct consume *x, const struct request *r, bool look); /* it ends no sooner than the answer is there */
struct claim_sent consume_on_reply(struct consume *x, uint64_t seq);
/* Withdraws its claims. It still takes their messages, but ignores any other reply to them. */
void consume_replace_claims(struct node *n, struct consume *x);
void consume_reply_messages(struct node *n, struct consume *x, const struct claimed *of, uint32_t n_of);
/* All deliveries of a claim's answer, unseen. */
void consume_give_back(struct node *n, uint32_t group, uint64_t topic, slice_t consumer_group, slice_t reply);

/* queue_watches.c */
/* A watch of this age is replaced. If it was lost, other groups could otherwise keep the consumer busy for ever, and it
 * would never ask that group again. */
enum { WATCH_AGE_MS_MAX = 30000 };
/* Withdraws the watch *seq unless that is 0, ignores its reply, and sets *seq to 0. */
void watch_abandon(struct node *n, uint64_t *seq);
/* Returns true if the member has partitions in too many groups to keep a claim at each of them. */
bool watches_are_used(const struct node *n, const struct local_member *m);
/* Ensures that the group of parts[first] is watched. The watch may end before this function returns. */
void watch_place(struct node *n, struct local_member *m, uint32_t first);
bool watch_is_pending(const struct local_member *m, uint32_t group);
/* An active group probably has messages, so it gets a claim instead of a watch. */
bool watch_is_active(const struct local_member *m, uint32_t group);
void watch_set_active(struct local_member *m, uint32_t group, bool active);

/* queue_prefetch.c */
/* Takes what this member's consume of these options got too much. False: it has to be given back. */
bool prefetch_store(struct node *n, struct local_member *m, const struct consume_options *o, uint32_t group, uint32_t count, slice_t reply);
bool prefetch_deliver(struct node *n, struct consume *x);     /* True: something lay there, and its groups are asked about it */
void prefetch_free_list(struct queue_doors *d, struct list *hands);
void prefetch_give_back_list(struct node *n, struct list *prefetched);
/* Records that messages of Raft group `group` were given back before the member's client saw them. */
void prefetch_note_give_back(const struct node *n, struct local_member *m, uint32_t group);
/* Returns true if the messages of `claim` may follow others that the member's client has not seen. */
bool prefetch_is_overtaken(const struct node *n, const struct local_member *m, const struct request *claim);

#endif
