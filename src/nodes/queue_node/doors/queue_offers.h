/* A node's knowledge of what each Raft group of a topic offers to its consumers (docs/internals/queue.md, "Offers").
 *
 * The node keeps a watch at each leader, which replies when the offer changes. The node's members of a shared consumer
 * group use one set of offers together. A member with its own partitions has its own.
 *
 * Offers only choose where to send a claim. An outdated one costs time, and never yields a wrong reply. */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_QUEUE_OFFERS_H
#define SYN_NODES_QUEUE_NODE_DOORS_QUEUE_OFFERS_H

#include "nodes/queue_node/doors/queue_consume.h"
#include "nodes/queue_node/queue_service.h"

/* What is known of one Raft group. */
struct offer {
    struct offers *offers;
    uint32_t group;
    struct queue_offer known; /* empty unless `is_reachable` */
    bool is_reachable;
    bool is_probed;             /* The pending watch asks for an immediate reply. */
    uint64_t watch;             /* the pending watch, or 0 */
    uint64_t watch_ms;          /* when the watch was sent; without one, when it may be sent */
    uint64_t asked_ms;          /* since when a claim for offered messages has brought none; 0 if there is none */
    uint64_t last_timestamp_ms; /* the timestamp of the last message that it delivered */
    struct list claims;         /* the commands in CONSUME_WAITING that have their claim here */
    uint32_t n_claims;
    uint64_t requested; /* the sum of their COUNTs */
};

struct offers {
    struct list all, changed;
    struct map_node by_group; /* in queue_doors.shared_offers, if `shared` */
    struct timer timer;
    bool shared;
    bool is_surveyed;      /* Every Raft group has reported once, or has had its time to. */
    struct list members;   /* local_member.of_offers; they all have the same partitions and generation */
    struct list surveying; /* the commands in CONSUME_SURVEYING */
    struct list idle;      /* the commands in CONSUME_WAITING that have no claim, oldest first */
    uint32_t n_asked;      /* counts the calls of offer_asked() */
    uint32_t first_choice; /* where the rotation among equal offers begins */
    struct offer *last;    /* the Raft group of the last delivery, or NULL */
    bool repeats;          /* The delivery before that came from the same one. */
    uint32_t n_groups;
    struct offer groups[];
};

/* --- queue_offers.c */

/* Returns the offers that the member follows from now on, or NULL if it needs none. */
struct offers *offers_of(struct node *n, struct local_member *m);

/* Returns true if x must wait for the first offers. It is then started again when they are known. */
bool offers_await_survey(struct offers *offers, struct consume *x);

/* How to choose among equally urgent offers. A message is unclaimed if no claim of a waiting command covers it. */
enum offer_choice { OFFER_OLDEST, OFFER_OLDEST_UNCLAIMED, OFFER_MOST_UNCLAIMED };

/* Returns the Raft group with the most urgent messages, or NULL if none offers any that `choice` accepts. */
struct offer *offers_best(struct offers *offers, enum offer_choice choice);

/* Returns the Raft group for a command's next claim, or NULL, as offers_best() does. All nodes compete for the oldest
 * messages, and the slowest could lose every time. If the command's last claim got nothing, it therefore prefers the
 * equally urgent offer with the most unclaimed messages. */
struct offer *offers_choose(struct offers *offers, enum offer_choice choice, bool got_nothing);

/* Notes that a claim is about to be sent for offered messages, or has failed. The offer is doubted unless messages
 * arrive soon. */
void offer_asked(struct node *n, struct offer *offer);

/* Returns true if the Raft group has left a probe unanswered for as long as a claim would wait for it. */
bool offer_is_silent(const struct node *n, const struct offer *offer);

/* Returns the member's offer of a Raft group, or NULL if it follows none. */
struct offer *offer_find(const struct local_member *m, uint32_t group);

/* Notes that a Raft group has delivered a message with this timestamp. */
void offer_delivered(const struct node *n, struct offer *offer, uint64_t timestamp_ms);

/* Takes x out of the list of its offers, if it is in one. */
void offers_dequeue(struct node *n, struct consume *x);

/* Makes offers_turn() look at the offers and their waiting commands. */
void offers_changed(struct node *n, struct offers *offers);

/* --- queue_waiting.c */

/* Makes a blocking command wait for messages. */
void waiting_begin(struct node *n, struct consume *x);

/* These continue a command in CONSUME_WAITING after its claim was answered without messages, and after BLOCK has
 * expired or was interrupted. */
void waiting_found_nothing(struct node *n, struct consume *x);
void waiting_end(struct node *n, struct consume *x);

/* Sends claims for the waiting commands. */
void waiting_dispatch(struct node *n, struct offers *offers);

#endif
