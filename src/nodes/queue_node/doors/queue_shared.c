/* Decides where the blocked consumers of a shared consumer group send their claims (docs/internals/queue.md, "Shared
 * consumer groups").
 *
 * A waiting command has a claim at one Raft group at most, so it does not take messages that another consumer could
 * have had. Invariant: while a Raft group offers more messages than this node claims there, none of the node's commands
 * is idle or waits at a Raft group that offers nothing. */
#include "nodes/queue_node/doors/queue_offers.h"

#include "utils/mutant.h"

/* A node keeps this many claims at a Raft group that has no messages. They commit together with the next publishes. */
enum { STANDING_CLAIMS = 4 };

void shared_wait(struct node *n, struct consume *x)
{
    x->state = CONSUME_SHARING;
    list_push_back(&x->member->offers->idle, &x->of_offers);
    offers_changed(n, x->member->offers);
}

void shared_found_nothing(struct node *n, struct consume *x)
{
    if (x->over && !x->timed_out) {
        consume_reply_nothing(n, x);
    } else {
        /* After a timeout this asks every Raft group, because a leader that is cut off would look like an empty one. */
        consume_start(n, x);
    }
}

void shared_end_wait(struct node *n, struct consume *x)
{
    bool has_claim = x->offer != NULL;
    x->over = true;
    offers_dequeue(n, x);
    (has_claim ? consume_withdraw : shared_found_nothing)(n, x);
}

static struct consume *first_of(const struct list *consumes)
{
    return list_empty(consumes) ? NULL : CONTAINER_OF(consumes->next, struct consume, of_offers);
}

/* Returns a command that has no prospect of a message, or NULL. */
static struct consume *find_spare(const struct offers *offers)
{
    const struct offer *fullest = NULL;
    for (uint32_t i = 0; list_empty(&offers->idle) && i < offers->n_groups; i++) {
        const struct offer *offer = &offers->groups[i];
        fullest = offer->known.level == 0 && (fullest == NULL || offer->n_claims > fullest->n_claims) ? offer : fullest;
    }
    return first_of(fullest != NULL ? &fullest->claims : &offers->idle);
}

/* Returns the reachable Raft group with the fewest claims, or NULL if all have enough. */
static struct offer *find_unattended(struct offers *offers)
{
    struct offer *found = NULL;
    for (uint32_t i = 0; i < offers->n_groups; i++) {
        struct offer *offer = &offers->groups[i];
        found = offer->is_reachable && offer->n_claims < (found != NULL ? found->n_claims : STANDING_CLAIMS) ? offer
                                                                                                             : found;
    }
    return found;
}

/* All nodes compete for the oldest messages, and the slowest could lose every time. A claim that has got nothing
 * therefore moves to where it is most likely to succeed. */
static struct offer *choose(struct offers *offers, const struct consume *x)
{
    return offers_best(offers, x->offer != NULL ? OFFER_MOST_UNCLAIMED : OFFER_OLDEST_UNCLAIMED);
}

/* Moves the command's claim to another Raft group. It does not wait for the withdrawal, because the former Raft group
 * may be unavailable. If both deliver, the later messages are given back. */
static void claim_at(struct node *n, struct consume *x, struct offer *offer)
{
    x->busy++;
    offers_dequeue(n, x);
    consume_replace_claims(n, x);
    x->offer = offer;
    list_push_back(&offer->claims, &x->of_offers);
    offer->n_claims++;
    offer->requested += x->o.count;
    if (offer->known.level > 0) {
        offer_asked(n, offer);
    }
    consume_wait_at(n, x, offer->group);
    consume_leave(n, x);
}

void shared_dispatch(struct node *n, struct offers *offers)
{
    struct consume *x;
    struct offer *offer;
    while (!MUTANT("Q16") && (x = find_spare(offers)) != NULL && (offer = choose(offers, x)) != NULL) {
        claim_at(n, x, offer);
    }
    while ((x = first_of(&offers->idle)) != NULL && (offer = find_unattended(offers)) != NULL) {
        claim_at(n, x, offer);
    }
}
