/* Decides whether a QUEUE.CONSUME began before its topic was deleted (docs/internals/queue.md, "Deleting a topic that
 * has consumers"). Only the reply to a request that was sent after the command began can prove that. Under PBFT,
 * where such a request is a log entry, the node relies on its own replica instead. */
#include "nodes/queue_node/doors/queue_consume.h"

#include "nodes/queue_node/group_queue.h"

enum {
    /* A blocking command reads its topic's row after this time. Waits at a busy topic are shorter, and cost no read. */
    CONFIRM_MS = 10,
    /* While the directory has no leader, more reads than this would hold up the clients of other Raft groups. */
    CONFIRMATIONS_MAX = 256,
};

void topic_note_found(struct topic_ref *t, const struct request *r)
{
    t->found_seq = r->seq > t->found_seq ? r->seq : t->found_seq;
}

void consume_look_for_topic(struct node *n, struct consume *x)
{
    x->first_seq = n->next_seq;
    x->confirm_ms = UINT64_MAX;
    if (!x->o.block || x->o.view != VIEW_QUEUE) {
        return;
    }
    if (consensus_is_bft(n->opt.protocol)) {
        /* A read would cost a log entry for each wait, so the node trusts its own replica, although that may lag. */
        const struct queue_machine *machine = queue_machine(&n->groups[x->topic->groups[0]]);
        x->waited_there = machine != NULL && queue_sm_has_topic(machine->sm, x->topic_id);
    } else {
        x->confirm_ms = n->now_ms + CONFIRM_MS;
    }
}

bool consume_saw_topic(const struct consume *x)
{
    return x->waited_there || (x->o.block && x->topic->found_seq >= x->first_seq);
}

static void confirmation_done(struct node *n, struct request *r, struct reply a)
{
    struct topic_ref *t = (struct topic_ref *)(uintptr_t)r->arg;
    t->is_confirming = false;
    queue_doors(n)->confirmations--;
    if (a.kind == REPLY_RESULT && a.bytes.len > 0 && a.bytes.ptr[0] == TOPIC_DONE) {
        topic_note_found(t, r);
    }
    topic_release(queue_doors(n), t);
}

void consume_confirm_topic(struct node *n, struct consume *x)
{
    if (n->now_ms < x->confirm_ms) {
        return;
    }
    if (consume_saw_topic(x)) {
        x->confirm_ms = UINT64_MAX;
        return;
    }
    /* A read that is already under way may be older than the command, so it checks again, ever less often. */
    x->confirm_ms = n->now_ms + CONFIRM_MS + (n->now_ms - x->began_ms) / 4;
    if (!x->topic->is_confirming && queue_doors(n)->confirmations < CONFIRMATIONS_MAX) {
        queue_doors(n)->confirmations++;
        x->topic->is_confirming = true;
        request_submit(n, topic_row_request(n, x->topic, confirmation_done));
    }
}
