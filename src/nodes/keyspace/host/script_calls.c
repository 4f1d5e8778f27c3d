/* Implements script_calls.h. Nothing here influences a script's result. */
#include "nodes/keyspace/host/script_calls.h"

#include "nodes/doors/stats/command_stats.h"

/* The statistics use only the beginning of a name or an error. */
enum { RECORDED_BYTES = 64 };

static void put_record(struct execution *x, enum script_call_outcome outcome, slice_t text, slice_t subcommand)
{
    text.len = text.len < RECORDED_BYTES ? text.len : RECORDED_BYTES;
    subcommand.len = subcommand.len < RECORDED_BYTES ? subcommand.len : RECORDED_BYTES;
    buf_put_u8(&x->script_calls, (uint8_t)outcome);
    buf_put_bytes(&x->script_calls, text);
    buf_put_bytes(&x->script_calls, subcommand);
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

void script_calls_count(const struct command_context *c, const slice_t *argv, enum script_call_outcome outcome)
{
    struct node *n = c->run->n;
    if (c->run->entry == NULL) {
        bool may_have_subcommand = c->argc > 1 && (c->cmd == NULL || c->cmd->names[0].first != 1);
        put_record(c->run, outcome, argv[0], may_have_subcommand ? argv[1] : SLICE_NONE);
    } else if (count(n, argv, c->argc, outcome) && outcome != SCRIPT_CALL_REJECTED) {
        monitors_feed(&(struct call){.n = n, .cmd = c->cmd, .argv = argv, .argc = c->argc}, c->db);
    }
}

void script_calls_count_error(struct execution *x, slice_t error)
{
    if (x->entry == NULL) {
        put_record(x, SCRIPT_CALL_ERROR, error, SLICE_NONE);
    } else {
        error_stats_record(x->n, error);
    }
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
