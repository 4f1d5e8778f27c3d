/* Decides whether a QUEUE.CONSUME began before its topic was deleted (docs/internals/queue.md, "Deleting a topic that
 * has consumers"). Only the reply to a request that was sent after the command began can prove that. */
#include "nodes/queue_node/doors/queue_consume.h"

/* Most waits at a busy topic are shorter than this, so they cost no read. */
enum { CONFIRM_MS = 10 };

void topic_note_found(struct topic_ref *t, const struct request *r)
{
    t->found_seq = r->seq > t->found_seq ? r->seq : t->found_seq;
}

/* Under PBFT a claim waits at the node's own replica, which may still have a topic whose deletion was acknowledged. */
static bool trusts_claims(const struct node *n, const struct consume *x)
{
    return x->o.view == VIEW_STREAM || !consensus_is_bft(n->opt.protocol);
}

bool consume_saw_topic(const struct node *n, const struct consume *x)
{
    return (x->waited_there && trusts_claims(n, x)) || (x->o.block && x->topic->found_seq >= x->first_seq);
}

void consume_plan_confirmation(struct node *n, struct consume *x)
{
    if (x->confirm_ms == UINT64_MAX && x->o.view == VIEW_QUEUE && !consume_saw_topic(n, x)) {
        x->confirm_ms = n->now_ms + CONFIRM_MS;
        consume_wake_at(n, x, UINT64_MAX);
    }
}

void consume_confirm_topic(struct node *n, struct consume *x)
{
    if (n->now_ms < x->confirm_ms) {
        return;
    }
    bool claim_will_tell = x->claim != 0 && x->abandon_ms == 0 && trusts_claims(n, x);
    x->confirm_ms = UINT64_MAX;
    if (!claim_will_tell && !consume_saw_topic(n, x)) {
        /* A read that is already under way may be older than the command, so it checks again, ever less often. */
        x->confirm_ms = n->now_ms + CONFIRM_MS + (n->now_ms - x->began_ms) / 4;
        topic_refresh(n, x->topic);
    }
}
