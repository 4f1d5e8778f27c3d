/* Gives a member's consumer group a position at every partition, so that other consumer groups cannot delete its
 * messages (docs/internals/queue.md, "Positions").
 *
 * The subscription belongs to the member, so it outlives the command that began it. A Raft group that has not confirmed
 * it is asked again at each renewal of the member, and at each QUEUE.CONSUME. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/doors/queue_consume.h"
#include "utils/alloc.h"

/* A subscription that no command waits for is not sent while the node has this many unanswered ones. During an outage,
 * they would otherwise use up BOUND_PENDING_WORK, and throttle the clients of the other Raft groups. */
enum { BACKGROUND_REQUESTS_MAX = 1024 };

struct subscription_part {
    uint64_t seq;    /* The unanswered request to this Raft group, or 0. */
    bool is_missing; /* A further request must be sent. */
};

void subscription_put_op(struct buf *payload, const struct topic_ref *t, uint32_t raft_group, slice_t consumer_group)
{
    queue_put_group(payload, &(struct queue_group){.topic = t->id,
                                                   .partition = topic_first_partition(t, raft_group),
                                                   .group = consumer_group,
                                                   .action = GROUP_SUBSCRIBE});
}

static bool can_subscribe(const struct node *n, const struct local_member *m)
{
    return n->cluster_version >= FEATURE_ENGINE && !m->stream && m->topic->id == m->topic_id;
}

bool subscription_is_awaited(const struct node *n, const struct local_member *m)
{
    const struct subscription *s = &m->subscription;
    return can_subscribe(n, m) &&
           (!s->has_begun || (s->parts != NULL && busy_waited_ms(n, s->began_ms) < n->opt.request_timeout_ms));
}

uint64_t subscription_pause_ms(const struct node *n, const struct local_member *m)
{
    const struct subscription *s = &m->subscription;
    uint64_t waited_ms = s->has_begun ? busy_waited_ms(n, s->began_ms) : 0;
    uint64_t pause_ms = RETRY_TOPIC_MS + waited_ms / 4, left_ms = n->opt.request_timeout_ms - waited_ms;
    return pause_ms < left_ms ? pause_ms : left_ms;
}

/* Frees the parts if every Raft group has confirmed, and resumes the commands that need not wait any longer. */
static void count_reply(struct node *n, struct local_member *m)
{
    struct subscription *s = &m->subscription;
    bool is_complete = --s->n_pending == 0;
    for (uint32_t g = 0; g < n->opt.groups && is_complete; g++) {
        is_complete = !s->parts[g].is_missing;
    }
    if (is_complete) {
        free(s->parts);
        s->parts = NULL;
    }
    if (s->n_pending == 0 || !subscription_is_awaited(n, m)) {
        consumes_subscribed(n, m);
    }
}

static void subscribe_done(struct node *n, struct request *r, struct reply a)
{
    struct local_member *m = (struct local_member *)(uintptr_t)r->arg;
    struct subscription_part *part = &m->subscription.parts[r->group];
    part->seq = 0;
    queue_doors(n)->n_subscribing--;
    part->is_missing |= a.kind != REPLY_RESULT || a.bytes.ptr[0] != QUEUE_DONE;
    if (a.kind == REPLY_RESULT && a.bytes.ptr[0] == QUEUE_NO_TOPIC) {
        topic_refresh(n, m->topic);
    }
    count_reply(n, m);
}

void subscription_repeat(struct node *n, struct local_member *m)
{
    struct subscription *s = &m->subscription;
    if (s->parts == NULL) {
        s->parts = xcalloc(n->opt.groups, sizeof *s->parts);
    }
    for (uint32_t g = 0; g < n->opt.groups; g++) {
        s->parts[g].is_missing = topic_has_group(m->topic, g);
    }
}

void subscription_send(struct node *n, struct local_member *m)
{
    struct subscription *s = &m->subscription;
    if (!can_subscribe(n, m) || (s->has_begun && s->parts == NULL)) {
        return;
    }
    if (!subscription_is_awaited(n, m) && queue_doors(n)->n_subscribing >= BACKGROUND_REQUESTS_MAX) {
        return;
    }
    if (!s->has_begun) {
        s->has_begun = true;
        s->began_ms = n->now_ms;
        subscription_repeat(n, m);
    }
    s->n_pending++; /* This placeholder keeps an immediate reply from freeing the parts during the loop. */
    for (uint32_t g = 0; g < n->opt.groups && can_subscribe(n, m); g++) {
        if (s->parts[g].is_missing && s->parts[g].seq == 0) {
            struct request *r = queue_request(n, g, QUEUE_OP_GROUP, subscribe_done);
            r->arg = (uintptr_t)m;
            subscription_put_op(&r->payload, m->topic, g, local_member_group(m));
            s->parts[g] = (struct subscription_part){.seq = r->seq};
            s->n_pending++;
            queue_doors(n)->n_subscribing++;
            request_submit(n, r);
        }
    }
    count_reply(n, m);
}

void subscription_abandon(struct node *n, struct local_member *m)
{
    const struct subscription *s = &m->subscription;
    for (uint32_t g = 0; g < n->opt.groups && s->parts != NULL; g++) {
        if (s->parts[g].seq != 0) {
            struct request *r = request_find(n, s->parts[g].seq);
            r->done = request_done_ignore;
            request_expire(n, r);
            queue_doors(n)->n_subscribing--;
        }
    }
}
