/* Runs commands on cached copies, and keeps a copy up to date after a write of this node (line_command.h).
 *
 * An operation consists of CACHER_COMMAND, a byte of CACHER_COMMAND_* flags, the address of the row, and the step. */
#include "nodes/keyspace/routing/line_command.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/keyspace/routing/deferred_reads.h"
#include "nodes/keyspace/routing/route_command.h"

#include <string.h>

enum { ROW_AT = 2, STEP_AT = ROW_AT + sizeof(const struct command *) };

void line_command_encode(struct buf *op, const struct command *cmd, slice_t step)
{
    buf_clear(op);
    buf_put_u8(op, CACHER_COMMAND);
    buf_put_u8(op, cmd->traits & TRAIT_NO_TOUCH ? CACHER_COMMAND_PEEKS : 0);
    buf_append(op, (const void *)&cmd, STEP_AT - ROW_AT);
    buf_append_slice(op, step);
}

static const struct command *row_of(slice_t op)
{
    const struct command *cmd;
    memcpy((void *)&cmd, op.ptr + ROW_AT, STEP_AT - ROW_AT);
    return cmd;
}

static slice_t step_of(slice_t op)
{
    return slice_of(op.ptr + STEP_AT, op.len - STEP_AT);
}

void line_command_run(void *node, uint32_t group, slice_t op, const struct cache_item *line, struct cache_clock clock,
                      struct cache_change *change, struct buf *reply)
{
    struct node *n = node;
    struct reader r = reader_of(step_of(op));
    struct step s;
    struct step_arguments args;
    bool valid = step_next(&r, &s);
    syn_assert(valid);
    step_arguments_init(&args, &s);
    buf_clear(&change->value);
    *change = (struct cache_change){.kind = CACHE_KEEP, .value = change->value};
    struct node_execution e;
    struct execution *x = node_execution_open_line(&e, n, &n->groups[group], line);
    x->env.now_ms = clock.now_ms;
    x->env.wall_ms = clock.wall_ms;
    x->line_change = change;
    x->current.work_left = INT64_MAX;
    e.report.is_prefetch = op.ptr[1] & CACHER_COMMAND_PREFETCHES;
    struct command_context c = {.cmd = row_of(op),
                                .argv = args.argv,
                                .argc = s.argc,
                                .reply = reply,
                                .db = s.db,
                                .proto = 3,
                                .large_arg = s.large_arg,
                                .run = x};
    execute_command(&c);
    node_execution_close(&e);
    step_arguments_fini(&args);
    /* The operation itself takes the place of the reply. No RESP value begins with CACHER_COMMAND. */
    if (x->current.needs_store) {
        reply->len = c.reply_start;
        buf_append_slice(reply, op);
    }
}

static void enqueue(struct node *n, slice_t op, uint64_t cookie, uint8_t flags)
{
    struct reader r = reader_of(step_of(op));
    struct step s;
    struct step_arguments args;
    step_next(&r, &s);
    step_arguments_init(&args, &s);
    struct engine_call call = {.cmd = row_of(op), .argv = args.argv, .argc = s.argc, .db = s.db};
    engine_enqueue(n, &call, step_of(op), cookie, flags);
    step_arguments_fini(&args);
}

void line_command_write(struct node *n, uint32_t group, slice_t key, slice_t op, uint64_t cookie)
{
    struct buf *keys = &engine_node(n)->keys;
    buf_clear(keys);
    buf_put_bytes(keys, key);
    struct unit unit = {.flags = UNIT_LINE, .keys = buf_slice(keys), .steps = step_of(op)};
    struct unit_route route = {
        .group = group, .order = ORDER_KEYS, .frees = row_of(op)->traits & TRAIT_FREES, .cookie = cookie};
    client_queue_add(n, cache_asker(cache_doors(n), cookie), &unit, &route);
}

bool line_command_redirect(struct node *n, uint64_t cookie, slice_t reply)
{
    if (reply.len == 0 || reply.ptr[0] != CACHER_COMMAND) {
        return false;
    }
    /* The line that was just read is tracked in the usual way, unless the leader's result is newer. */
    struct cache_ask *ask = cache_ask_find(cache_doors(n), cookie);
    uint8_t flags = ask->key != NULL ? UNIT_TRACKED : 0;
    cache_ask_drop_key(ask);
    cache_ask_redirected(n, ask);
    enqueue(n, reply, cookie, flags);
    return true;
}

static slice_t key_of(const struct unit *unit)
{
    struct reader r = reader_of(unit->keys);
    return reader_bytes(&r);
}

void line_write_notify(struct node *n, const struct unit *unit, uint64_t cookie)
{
    doors_cache_told(n, key_of(unit), false, cookie);
}

void line_write_done(struct node *n, uint32_t group, const struct unit *unit, const struct unit_result *result,
                     const struct line_grant *grant)
{
    if (result->line == LINE_OUTCOME_UNKNOWN) {
        line_write_failed(n, group, unit, true);
        return;
    }
    struct buf *op = &engine_node(n)->scratch;
    struct reader r = reader_of(unit->steps);
    struct step s;
    step_next(&r, &s);
    r = reader_of(s.bytes);
    line_command_encode(op, engine_find_command(n, reader_bytes(&r)), unit->steps);
    op->ptr[1] |= result->line == LINE_OUTCOME_OVERWRITE ? CACHER_COMMAND_OVERWRITES : 0;
    cacher_wrote(cache_here(n)->cacher, group, key_of(unit), buf_slice(op),
                 grant->owned ? CACHER_DONE_OWNED : CACHER_DONE, grant->epoch, result->before, result->version,
                 grant->seq);
}

void line_write_failed(struct node *n, uint32_t group, const struct unit *unit, bool uncertain)
{
    cacher_wrote(cache_here(n)->cacher, group, key_of(unit), SLICE_NONE, uncertain ? CACHER_UNSURE : CACHER_NOT_DONE, 0,
                 0, 0, 0);
}
