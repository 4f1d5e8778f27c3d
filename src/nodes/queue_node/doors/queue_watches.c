/* Watches let a consumer with partitions in many groups wait without sending a claim to each group for every CONSUME
 * (docs/internals/queue.md, "Watches").
 *
 * A watch is a claim that the leader answers, with no messages, at the moment when it would have proposed it. It takes
 * nothing and is never in the log, so it can stay at the leader between the consumer's calls. It is an ordinary pending
 * request, and is therefore sent again after a change of leader or the loss of a link.
 *
 * Invariant: for each group of its partitions, a waiting CONSUME has its own claim there, or its member has a watch.
 * Whatever ends a watch, including an error, makes the waiting commands send a claim to that group. */
#include "nodes/queue_node/doors/queue_offers.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/queue_service.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum {
    /* Up to this many groups, a CONSUME waits with a claim at each. That saves a round of replication per delivery. */
    CLAIMED_GROUPS_MAX = 8,
};

/* What a member knows of one group. */
struct group_watch {
    uint64_t seq; /* The pending watch, or 0. */
    bool active;  /* Since the last claim was sent there, the group has delivered messages or ended the watch. */
};

bool watches_are_used(const struct node *n, const struct local_member *m)
{
    return n->cluster_version >= FEATURE_ENGINE && member_groups(m) > CLAIMED_GROUPS_MAX;
}

bool watch_is_pending(const struct local_member *m, uint32_t group)
{
    return m->watches != NULL && m->watches[group].seq != 0;
}

bool watch_is_active(const struct local_member *m, uint32_t group)
{
    return m->watches != NULL && m->watches[group].active;
}

void watch_set_active(struct local_member *m, uint32_t group, bool active)
{
    if (m->watches != NULL) {
        m->watches[group].active = active;
    }
}

static void watch_done(struct node *n, struct request *r, struct reply a)
{
    struct local_member *m = (struct local_member *)(uintptr_t)r->arg;
    /* The leader adds a byte to NO_TOPIC if the topic was deleted while the watch was there. */
    bool deleted = a.kind == REPLY_RESULT && a.bytes.ptr[0] == QUEUE_NO_TOPIC && a.bytes.len > 1;
    m->watches[r->group] = (struct group_watch){.active = true};
    consumes_watch_ended(n, m, r->group, deleted);
}

void watch_abandon(struct node *n, uint64_t *seq)
{
    if (*seq != 0) {
        struct request *r = request_find(n, *seq);
        *seq = 0;
        r->done = request_done_ignore;
        claim_withdraw(n, r->seq);
    }
}

void watch_place(struct node *n, struct local_member *m, uint32_t first)
{
    if (m->watches == NULL) {
        m->watches = xcalloc(n->opt.groups, sizeof *m->watches);
    }
    struct group_watch *w = &m->watches[m->parts[first].group];
    if (w->seq != 0 && n->now_ms - request_find(n, w->seq)->began_ms >= WATCH_AGE_MS_MAX) {
        watch_abandon(n, &w->seq);
    }
    if (w->seq == 0) {
        const struct consume_options options = {.count = 1};
        struct request *r = claim_request(n, m, &options, first, CLAIM_WAITS | CLAIM_WATCHES, watch_done);
        r->arg = (uintptr_t)m;
        w->seq = r->seq;
        request_submit(n, r);
    }
}

void watches_withdraw(struct node *n, struct local_member *m)
{
    for (uint32_t group = 0; m->watches != NULL && group < n->opt.groups; group++) {
        if (m->watches[group].seq != 0) {
            claim_withdraw(n, m->watches[group].seq);
        }
    }
}

void watches_free(struct node *n, struct local_member *m)
{
    for (uint32_t group = 0; m->watches != NULL && group < n->opt.groups; group++) {
        watch_abandon(n, &m->watches[group].seq);
    }
    free(m->watches);
    m->watches = NULL;
}

void watches_stop(struct node *n)
{
    list_each (it, &queue_doors(n)->members_all) {
        struct local_member *m = CONTAINER_OF(it, struct local_member, all);
        if (list_empty(&m->consumes)) {
            watches_free(n, m);
        }
    }
}

/* Returns the number of groups at which x depends on one of its member's `pending` watches, having no claim there. */
static uint32_t watches_awaited(const struct consume *x, uint32_t pending)
{
    uint32_t claimed = 0;
    for (uint32_t i = 0; i < x->n_sent; i++) {
        claimed += !x->sent[i].is_check && watch_is_pending(x->member, x->sent[i].group);
    }
    return x->state == CONSUME_WAITING && pending > claimed ? pending - claimed : 0;
}

struct watch_counts queue_count_watches(struct node *n)
{
    struct watch_counts counts = offers_count(n);
    list_each (it, &queue_doors(n)->members_all) {
        struct local_member *m = CONTAINER_OF(it, struct local_member, all);
        uint32_t pending = 0, parked = 0;
        for (uint32_t group = 0; m->watches != NULL && group < n->opt.groups; group++) {
            uint64_t seq = m->watches[group].seq;
            pending += seq != 0;
            parked += seq != 0 && n->n_parked > 0 && request_find(n, seq)->state == REQUEST_PARKED;
        }
        if (list_empty(&m->consumes)) {
            counts.idle += pending;
            counts.idle_parked += parked;
        }
        list_each (link, &m->consumes) {
            counts.awaited += watches_awaited(CONTAINER_OF(link, struct consume, of_member), pending);
        }
    }
    return counts;
}
