/* Implements script_calls.h, and the reports on the runs of scripts (exec_report.h). */
#include "nodes/keyspace/host/script_calls.h"

#include "nodes/doors/stats/command_stats.h"
#include "nodes/keyspace/host/full_disk_admission.h"

/* The statistics use only the beginning of a name or an error. */
enum { RECORDED_BYTES = 64 };

static void put_record(struct exec_report *r, enum script_call_outcome outcome, slice_t text, slice_t subcommand)
{
    text.len = text.len < RECORDED_BYTES ? text.len : RECORDED_BYTES;
    subcommand.len = subcommand.len < RECORDED_BYTES ? subcommand.len : RECORDED_BYTES;
    buf_put_u8(&r->script_calls, (uint8_t)outcome);
    buf_put_bytes(&r->script_calls, text);
    buf_put_bytes(&r->script_calls, subcommand);
}

/* Returns false if there is no such command. */
static bool count(struct node *n, const slice_t *argv, uint32_t argc, enum script_call_outcome outcome)
{
    if (command_find(n->doors, argv[0]) == NULL) {
        return false;
    }
    struct command_stats *stats = command_stats_of(n->doors, argv[0]);
    stats = command_stats_part(stats, command_stats_subcommand(n, stats, argv, argc));
    stats->rejected += outcome == SCRIPT_CALL_REJECTED;
    stats->calls += outcome != SCRIPT_CALL_REJECTED;
    stats->failed += outcome == SCRIPT_CALL_FAILED;
    return true;
}

static void count_last_error(const struct execution *x)
{
    struct exec_report *r = x->env.report;
    if (r->last_error.len > 0 && in_entry(x)) {
        error_stats_record(r->n, buf_slice(&r->last_error));
    } else if (r->last_error.len > 0) {
        put_record(r, SCRIPT_CALL_ERROR, buf_slice(&r->last_error), SLICE_NONE);
    }
    buf_clear(&r->last_error);
}

void report_script_begin(const struct command_context *c)
{
    struct exec_report *r = c->run->env.report;
    r->is_rationed = in_entry(c->run) && script_is_rationed(r->g);
    r->size_before = r->is_rationed ? space_estimate_state(r->g) : 0;
    r->message_bytes = 0;
}

void report_script_call(const struct command_context *c, const slice_t *argv, enum script_call_outcome outcome)
{
    struct exec_report *r = c->run->env.report;
    if (r->is_rationed && outcome != SCRIPT_CALL_REJECTED) {
        r->message_bytes += script_call_message_bytes(c);
    }
    if ((in_entry(c->run) && !r->has_client) || c->run->current.redirected) {
        return;
    }
    count_last_error(c->run);
    if (c->reply->len > 0 && c->reply->ptr[0] == '-') {
        buf_append(&r->last_error, c->reply->ptr, c->reply->len - strlen("\r\n"));
    }
    if (!in_entry(c->run)) {
        bool may_have_subcommand = c->argc > 1 && (c->cmd == NULL || c->cmd->names[0].first != 1);
        put_record(r, outcome, argv[0], may_have_subcommand ? argv[1] : SLICE_NONE);
    } else if (count(r->n, argv, c->argc, outcome) && outcome != SCRIPT_CALL_REJECTED) {
        monitors_feed(&(struct call){.n = r->n, .cmd = c->cmd, .argv = argv, .argc = c->argc}, c->db);
    }
}

/* Returns a nonzero hash of the call's arguments and of the group's number of changes. */
static uint64_t hash_inputs(const struct command_context *c)
{
    uint64_t hash = c->run->env.report->g->changes + (in_entry(c->run) ? c->run->changes : 0);
    for (uint32_t i = 2; i < c->argc; i++) {
        hash = hash_bytes(hash, c->argv[i]);
    }
    return hash | 1;
}

/* Notices a script that wanted to write outside the log, and then does not in its entry although no data has changed.
 * It uses a clock as a source of chance, and would write too rarely if it were still tried outside the log first. */
static void note_run(const struct command_context *c, struct stored_script *s)
{
    bool needs_log = c->run->current.needs_log;
    if (in_entry(c->run)) {
        s->is_unrepeatable |= !needs_log && s->stopped_attempt != 0 && s->stopped_attempt == hash_inputs(c);
        s->stopped_attempt = 0;
    } else if (needs_log && !c->run->is_dry_run) {
        s->stopped_attempt = hash_inputs(c);
    }
}

void report_script_end(const struct command_context *c, const struct stored_script *s)
{
    struct exec_report *r = c->run->env.report;
    struct stored_script *notes = (struct stored_script *)s; /* Only fields that are not replicated are changed. */
    if (r->is_rationed) {
        script_note_growth(r->n, r->g, notes, r->size_before, space_estimate_state(r->g) + r->message_bytes);
    }
    note_run(c, notes);
    r->is_unrepeatable |= s->is_unrepeatable;
    notes->last_run = c->run->current.needs_log ? LAST_RUN_NEEDED_LOG : LAST_RUN_READ;
    /* An error that ends the script is counted as the script's reply. */
    if (c->reply->len - c->reply_start >= r->last_error.len &&
        slice_eq(slice_of(c->reply->ptr + c->reply_start, r->last_error.len), buf_slice(&r->last_error))) {
        buf_clear(&r->last_error);
    }
    count_last_error(c->run);
}

void script_calls_receive(struct node *n, slice_t records)
{
    for (struct reader r = reader_of(records); reader_left(&r) > 0;) {
        uint8_t outcome = reader_u8(&r);
        slice_t argv[2];
        argv[0] = reader_bytes(&r);
        argv[1] = reader_bytes(&r);
        if (!r.ok || outcome > SCRIPT_CALL_ERROR) {
            return;
        }
        if (outcome == SCRIPT_CALL_ERROR) {
            error_stats_record(n, argv[0]);
        } else {
            count(n, argv, argv[1].len > 0 ? 2 : 1, outcome);
        }
    }
}
