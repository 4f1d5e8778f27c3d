/* Implements node_execution.h, and the functions of replicated/engine/writer.h. */
#include "nodes/keyspace/host/node_execution.h"

#include "nodes/access/accounts.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/replicated/engine/writer.h"
#include "utils/mutant.h"

static struct execution *open_stateless(struct node_execution *e, struct node *n, struct node_group *g,
                                        uint32_t version)
{
    *e = (struct node_execution){.x.env = {.version = version,
                                           .group = g->id,
                                           .limits = version_limits(version),
                                           .cluster = node_shape(n),
                                           .report = &e->report,
                                           .caches = &n->caches,
                                           .hash_key = n->hash_key},
                                 .hints = {.n = n, .g = g},
                                 .report = {.n = n, .g = g}};
    return &e->x;
}

static void add_state(struct exec_env *env, struct node *n, const struct node_group *g)
{
    env->keys = cache_machine(g);
    env->engine = engine_machine(g);
    env->queue = queue_machine(g)->sm;
    env->locks = g->machine[SERVICE_LOCKS];
    env->levels = recorded_levels(g);
    env->messages = queue_machine(g)->log;
    env->is_salvaged = n->opt.salvages;
    env->applied = g->applied;
    env->applied_time = g->applied_time;
    env->lua = cache_scripts(n);
    env->catalogue = access_catalogue_of(n);
}

/* A group learns a new version only with its next entry, for which a command outside the log need not wait. */
struct execution *node_execution_open_line(struct node_execution *e, struct node *n, struct node_group *g,
                                           const struct cache_item *line)
{
    struct execution *x = open_stateless(e, n, g, cluster_version_of(n, g));
    x->env.wall_ms = n->wall_ms;
    x->env.hints = &e->hints;
    x->line = line;
    return x;
}

struct execution *node_execution_open(struct node_execution *e, struct node *n, struct node_group *g, uint64_t now_ms)
{
    struct execution *x = node_execution_open_line(e, n, g, NULL);
    add_state(&x->env, n, g);
    x->env.now_ms = now_ms;
    return x;
}

struct execution *node_execution_open_entry(struct node_execution *e, struct node *n, struct node_group *g,
                                            const struct applied_op *entry)
{
    struct execution *x = open_stateless(e, n, g, g->cluster_version);
    add_state(&x->env, n, g);
    e->writer = (struct writer){entry, cache_machine(g), engine_machine(g), queue_machine(g)->log, .stream_bytes = 0};
    x->env.writer = &e->writer;
    x->env.now_ms = entry->time_ms;
    x->env.hints = MUTANT("COLLECTION_RANDOM") ? &e->hints : NULL;
    x->env.limits = MUTANT("UPGRADE_PRICES") ? version_limits(n->opt.version_max) : x->env.limits;
    return x;
}

/* A lookup is counted on one node only: the one that reads, or for a log entry the leader. */
void node_execution_close(struct node_execution *e)
{
    struct execution *x = &e->x;
    struct exec_report *r = &e->report;
    if (in_entry(x) ? r->g->counts_metrics : !r->is_prefetch && !x->is_prediction) {
        r->n->counters.total[COUNTER_KEY_HITS] += x->hits;
        r->n->counters.total[COUNTER_KEY_MISSES] += x->misses;
    }
    if (x->line != NULL) {
        return; /* A command on a cached copy uses none of the buffers. */
    }
    r->g->changes += in_entry(x) ? x->changes : 0;
    buf_fini(&r->causes);
    buf_fini(&r->no_ops);
    buf_fini(&r->script_calls);
    buf_fini(&r->last_error);
    execution_fini(x);
}

static const struct exec_report *owner_of(const struct writer *w)
{
    return &CONTAINER_OF(w, struct node_execution, writer)->report;
}

void writer_apply_part(struct writer *w, uint8_t service, slice_t part, enum part_kind kind, struct buf *replies)
{
    struct applied_op op = *w->entry;
    op.id = service;
    op.op = part;
    op.part = kind;
    service_by_id(service)->txn_ops->apply(owner_of(w)->n, owner_of(w)->g, &op, replies);
}

void writer_finish_service(struct writer *w, uint8_t service)
{
    const struct txn_ops *ops = service_by_id(service)->txn_ops;
    if (ops->finish != NULL) {
        ops->finish(owner_of(w)->n, owner_of(w)->g, w->entry);
    }
}

struct queue_sm *writer_begin_queue_change(struct writer *w, bool report_keys)
{
    return queue_direct_begin(owner_of(w)->n, owner_of(w)->g, w->entry, report_keys);
}

void writer_end_queue_change(struct writer *w)
{
    queue_direct_end(owner_of(w)->n, owner_of(w)->g, w->entry);
}
