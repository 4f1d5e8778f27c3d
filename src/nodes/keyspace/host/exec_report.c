/* Implements replicated/engine/exec_report.h. key_events.c and script_calls.c have the reports on their subjects. */
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/doors/stats/cross_slot_count.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/message_backlog.h"
#include "nodes/keyspace/host/no_op_flags.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/queue_node/group_queue.h"

/* A write on a cached copy is not recorded, because it also reaches the replicas through the log. */
void report_key_used(const struct command_context *c, slice_t name)
{
    const struct execution *x = c->run;
    if (!(c->cmd->traits & TRAIT_NO_TOUCH) && !x->is_prediction && (x->line == NULL || !(c->cmd->flags & CMD_WRITE))) {
        eviction_key_used(x->env.report->n, name, !in_entry(x));
    }
}

void report_key_restored(const struct execution *x, slice_t name, uint64_t idle_s, uint8_t frequency)
{
    eviction_key_restored(x->env.report->n, name, idle_s, frequency);
}

void report_string_edited(const struct execution *x, const struct key *key)
{
    cache_sm_note_edit(&key->position, x->env.report->n->now_ms);
}

void report_large_read(const struct execution *x, const struct key *key)
{
    cache_large_mark_read(cache_sm_editable_large(cache_machine(x->env.report->g), key->value));
}

void report_flush(const struct execution *x, uint32_t database)
{
    bool all = database == DATABASES;
    deletion_notes_add(x->env.report->g, all ? DELETION_FLUSHALL : DELETION_FLUSHDB, all ? 0 : database, SLICE_NONE);
}

void report_memory_refused(const struct execution *x, uint32_t database, uint64_t bytes)
{
    memory_sharing_refused(x->env.report->g, database, bytes);
}

void report_policies_changed(const struct execution *x)
{
    eviction_learn(x->env.report->n, &x->env.engine->policies);
}

void report_empty_poll(const struct execution *x, const struct queue_claim *claim)
{
    if (!x->is_prediction) {
        queue_sm_note_poll(queue_machine(x->env.report->g)->sm, claim, x->env.now_ms);
    }
}

void report_unreadable_message(const struct execution *x)
{
    struct exec_report *r = x->env.report;
    r->g->damaged = true;
    r->n->unreadable = in_entry(x) ? r->g : r->n->unreadable;
}

void report_published(const struct execution *x, enum subscription_kind kind, slice_t channel, slice_t payload)
{
    message_backlog_add(x->env.report->n, x->env.report->g, &(struct message){kind, channel, payload, false}, true);
}

void report_script_compiled(const struct execution *x, uint64_t work)
{
    costly_add_work(x->env.report->n, work);
}

void report_scripts_evicted(const struct execution *x, uint64_t count)
{
    x->env.report->n->counters.total[COUNTER_EVICTED_SCRIPTS] += count;
}

void report_scripts_flushed(const struct execution *x)
{
    scripts_forget(x->env.report->n);
}

void report_name(const struct execution *x, slice_t name, bool is_lock)
{
    slot_span_add(&x->env.report->slots, name, is_lock);
}

/* A running cluster counts the other commands of a transaction at the client's node, of which a standby knows nothing.
 */
void report_names(const struct command_context *c)
{
    struct exec_report *r = c->run->env.report;
    if (c->cmd->traits & TRAIT_RUNS_SCRIPT ||
        (r->n->switching.is_standby && (c->cmd->group == NULL || strcmp(c->cmd->group, "pubsub") != 0))) {
        slot_span_add_command(&r->slots, c->cmd, c->argv, c->argc, c->db);
    }
}

void report_whole_database(const struct command_context *c, uint32_t database)
{
    c->run->env.report->slots.several |= c->in_script && (database == 0 || database == DATABASES);
}

void report_ceiling(const struct execution *x, const char *setting, const char *sha)
{
    struct exec_report *r = x->env.report;
    uint64_t *next_log_ms = &engine_group(r->n, r->g->id)->ceiling_log_ms;
    if (r->reached_ceiling || x->must_be_short || x->current.is_tentative) {
        return;
    }
    r->reached_ceiling = true;
    metrics_add(&r->n->metrics, METRIC_CEILING_REACHED_TOTAL, 1);
    /* A command can be refused before it does any work, and thus as often as a client sends it. */
    bool writes_remain = x->current.changed && !x->current.reversible;
    if (sha != NULL || *next_log_ms <= r->n->now_ms) {
        *next_log_ms = r->n->now_ms + 1000;
        node_log(r->n, LOG_WARN, ABOUT_GROUP(CEILING, r->g->id), "%s%s was stopped at %s: %s",
                 sha != NULL ? "script " : "a command", sha != NULL ? sha : "", setting,
                 writes_remain ? "earlier writes of its script or transaction remain" : "no key was changed");
    }
}

void report_changes_end(const struct execution *x, bool is_undone)
{
    message_backlog_end_unit(x->env.report->n, x->env.report->g, is_undone);
}

/* A unit that needs an entry is counted when it runs again. */
void report_unit_end(const struct execution *x, enum unit_status status)
{
    struct exec_report *r = x->env.report;
    if (r->slots.several && status == UNIT_DONE && !x->is_prediction &&
        (!in_entry(x) || r->n->switching.is_standby || group_is_primary(r->g))) {
        cross_slot_count(r->n, x->current.unit->flags & UNIT_SCRIPTS ? CROSS_SLOT_SCRIPT : CROSS_SLOT_COMMAND, true);
    }
    r->script_calls.len = r->kept_script_calls = status == UNIT_NEEDS_LOG ? r->kept_script_calls : r->script_calls.len;
    no_op_flags_note_unit(x);
    r->slots = (struct slot_span){0};
    r->reached_ceiling = r->is_unrepeatable = false;
}

void report_writes(const struct execution *x, size_t written)
{
    struct exec_report *r = x->env.report;
    if (group_cache(r->g)->home != NULL) {
        buf_put_u64(&r->causes, x->other_writes.len);
        buf_put_u64(&r->causes, x->current.cause);
    }
    if (x->current.services & 1U << SERVICE_QUEUE) {
        replies_capture(r->g, slice_of(x->other_writes.ptr + written, x->other_writes.len - written));
    }
}
