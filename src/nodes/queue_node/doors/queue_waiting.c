/* Decides where blocked consumers send their claims (docs/internals/queue.md, "Waiting at several Raft groups").
 *
 * A waiting command has a claim at one Raft group at most, so it does not take messages that another consumer could
 * have had. Invariant: while a Raft group offers more messages than this node claims there, none of the node's commands
 * is idle or waits at a Raft group that offers nothing. */
#include "nodes/queue_node/doors/queue_offers.h"

#include "utils/mutant.h"

/* A node keeps this many claims at a Raft group that has no messages. They commit together with the next publishes. */
enum { STANDING_CLAIMS = 4 };

void waiting_begin(struct node *n, struct consume *x)
{
    struct offers *offers = offers_of(n, x->member);
    x->state = CONSUME_WAITING;
    if (offers != NULL) {
        consume_withdraw(n, x);
        list_push_back(&offers->idle, &x->of_offers);
        offers_changed(n, offers);
    } else if (x->member->n_parts > 0) {
        consume_claim_at(n, x, x->member->parts[0].group, true);
    }
}

void waiting_found_nothing(struct node *n, struct consume *x)
{
    if (!x->over) {
        waiting_begin(n, x);
    } else if (x->timed_out && member_groups(x->member) > 1) {
        consume_start(n, x); /* This asks every Raft group, because a leader that is cut off looks like an empty one. */
    } else {
        consume_reply_nothing(n, x);
    }
}

void waiting_end(struct node *n, struct consume *x)
{
    struct offers *offers = x->member->offers;
    offers_dequeue(n, x);
    x->next.is_due = false;
    if (x->claim != 0) {
        x->abandon_ms = 0;
        /* An empty reply to a timeout tells the client that there are no messages, which only a leader can know. */
        (x->timed_out ? claim_expire : claim_withdraw)(n, x->claim);
    } else if (x->timed_out || (offers != NULL && offers_best(offers, OFFER_OLDEST_UNCLAIMED) != NULL)) {
        consume_start(n, x);
    } else {
        consume_reply_nothing(n, x);
    }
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

/* Returns the Raft group at which an idle command should wait with a claim, or NULL. */
static struct offer *find_unattended(struct offers *offers)
{
    struct offer *found = NULL;
    uint32_t without_claims = 0;
    for (uint32_t i = 0; i < offers->n_groups; i++) {
        struct offer *offer = &offers->groups[i];
        without_claims += offer->is_reachable && offer->n_claims == 0;
        found = offer->is_reachable && offer->n_claims < (found != NULL ? found->n_claims : STANDING_CLAIMS) ? offer
                                                                                                             : found;
    }
    if (without_claims > 1 && offers->idle.next == offers->idle.prev) {
        /* Moving a claim takes a round trip, so the last command stays free unless it can guess the Raft group. */
        return offers->repeats && offers->last->is_reachable && offers->last->n_claims == 0 ? offers->last : NULL;
    }
    return found;
}

static void claim_at(struct node *n, struct consume *x, struct offer *offer)
{
    x->busy++;
    offers_dequeue(n, x);
    x->offer = offer;
    list_push_back(&offer->claims, &x->of_offers);
    offer->n_claims++;
    offer->requested += x->o.count;
    if (offer->known.level > 0) {
        offer_asked(n, offer);
    }
    consume_claim_at(n, x, offer->group, true);
    consume_leave(n, x);
}

void waiting_dispatch(struct node *n, struct offers *offers)
{
    struct consume *x;
    struct offer *offer;
    while (!MUTANT("Q16") && (x = find_spare(offers)) != NULL &&
           (offer = offers_choose(offers, OFFER_OLDEST_UNCLAIMED, x->offer != NULL)) != NULL) {
        claim_at(n, x, offer);
    }
    while ((x = first_of(&offers->idle)) != NULL && (offer = find_unattended(offers)) != NULL) {
        claim_at(n, x, offer);
    }
}
