/* Implements queue_usage.h. */
#include "nodes/queue_node/queue_usage.h"

#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/queue_node/machine/queue_sizes.h"
#include "nodes/queue_node/machine/topics_budget.h"

enum {
    CREATION_WAIT_MS = 1000, /* A proposal may be lost, and under PBFT other nodes may never record the level. */
    RAFT_ROOM_DIVISOR = 2,
    PBFT_ROOM_DIVISOR = 8, /* Every replica proposes entries. */
};

void queue_node_usage(struct node *n, struct queue_usage out[DATABASES])
{
    const struct topics *directory = NULL;
    memset(out, 0, DATABASES * sizeof *out);
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (queue_machine(g) != NULL) {
            queue_sm_add_usage(queue_machine(g)->sm, out);
            directory = directory != NULL ? directory : queue_machine(g)->topics;
        }
    }
    if (directory != NULL) {
        topics_add_usage(directory, out);
    }
}

slice_t queue_largest_topic(struct node *n, uint32_t database, bool by_disk, uint64_t *bytes)
{
    const struct node_group *end = n->groups + n->opt.groups;
    slice_t largest = SLICE_NONE;
    *bytes = 0;
    for (const struct node_group *g = n->groups; g < end; g++) {
        uint64_t sum = 0;
        slice_t name =
            queue_machine(g) != NULL ? queue_sm_largest_of(queue_machine(g)->sm, database, by_disk, &sum) : SLICE_NONE;
        for (const struct node_group *other = n->groups; other < end && sum > 0 && !slice_eq(name, largest); other++) {
            bool counts = other != g && queue_machine(other) != NULL;
            sum += counts ? queue_sm_topic_bytes(queue_machine(other)->sm, name, by_disk) : 0;
        }
        if (sum > *bytes) {
            *bytes = sum;
            largest = name;
        }
    }
    return largest;
}

static struct tenant_budget measure(struct node *n, uint64_t used[DATABASES])
{
    struct queue_usage usage[DATABASES];
    queue_node_usage(n, usage);
    for (uint32_t db = 0; db < DATABASES; db++) {
        used[db] = usage[db].memory;
    }
    return tenant_memory_budget(levels_memory_limit(n, RESOURCE_QUEUES), used);
}

void queue_measure_tenants(struct node *n)
{
    uint64_t used[DATABASES];
    tenants_update(&n->tenants, RESOURCE_QUEUES, measure(n, used), used);
}

void queue_set_levels(struct node *n, struct node_group *g, const struct tenant_levels *levels)
{
    queue_sm_set_levels(queue_machine(g)->sm, levels, &queue_here(n)->out);
    if (queue_machine(g)->topics != NULL) {
        topics_set_levels(queue_machine(g)->topics, levels,
                          consensus_is_bft(n->opt.protocol) ? queue_machine(g)->sm : NULL);
    }
}

bool creation_must_wait(struct node *n, struct node_group *g, slice_t op)
{
    struct group_queue *q = group_queue(g);
    struct creation c = topics_predict(queue_machine(g)->topics, op);
    if (c.is_early || !c.is_expected) {
        return c.is_early;
    }
    uint64_t used[DATABASES], proposed = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        q->creating[db].bytes =
            n->now_ms < q->creating[db].last_ms + n->opt.request_timeout_ms ? q->creating[db].bytes : 0;
        proposed += q->creating[db].bytes;
    }
    struct tenant_budget budget = tenants_budget_for(&n->tenants, RESOURCE_QUEUES, measure(n, used), c.database);
    uint64_t limit = tenant_limit(budget, used[c.database], n->tenants.of[RESOURCE_QUEUES][c.database].quota);
    uint64_t divisor = consensus_is_bft(n->opt.protocol) ? PBFT_ROOM_DIVISOR : RAFT_ROOM_DIVISOR;
    bool has_room = used[c.database] < limit &&
                    (q->creating[c.database].bytes == 0 || proposed < (limit - used[c.database]) / divisor);
    return !has_room && n->now_ms < q->creating[c.database].last_ms + CREATION_WAIT_MS;
}

void creation_proposed(struct node *n, struct node_group *g, slice_t op)
{
    struct creation c = topics_predict(queue_machine(g)->topics, op);
    group_queue(g)->creating[c.database].bytes += c.bytes;
    if (c.is_expected) {
        group_queue(g)->creating[c.database].last_ms = n->now_ms;
    }
}

void creation_applied(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct creation c = topics_predict(queue_machine(g)->topics, e->op);
    uint64_t *proposed = &group_queue(g)->creating[c.database].bytes;
    n->tenants.unmeasured_bytes += c.bytes;
    if (e->requester == 0 || e->requester == n->opt.self) {
        *proposed -= c.bytes < *proposed ? c.bytes : *proposed;
    }
}
