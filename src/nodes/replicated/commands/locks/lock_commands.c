/* Executes the lock commands that scripts call. A client's are submitted by lock_manager/doors/cmd_lock.c. */
#include "nodes/replicated/commands/locks/lock_arguments.h"
#include "nodes/replicated/commands/service_commands.h"
#include "nodes/replicated/engine/execution.h"

#include <stdio.h>

static bool lock_is_here(struct command_context *c, slice_t resource)
{
    return execution_group_of(c->run, SERVICE_LOCKS, resource) == c->run->env.group ||
           command_error(c, "CROSSGROUP", "the lock '%.*s' lives in another group than this script. " CROSSGROUP_HINT,
                         shown_length(resource), (const char *)resource.ptr);
}

static void apply(struct command_context *c, const struct lock_arguments *a)
{
    struct buf encoded = {0};
    if (a->op.wait_ms > 0) {
        command_error(c, "ERR", "a script does not wait for a lock: leave WAIT out, and try again when it is LOCKED");
    } else if (a->op.session != 0 || a->connection || a->key.len > 0 || a->op.idem.len > 0) {
        command_error(c, "ERR", "a script cannot use SESSION, CONNECTION, KEY or IDEM: send the command outside of it");
    } else if (lock_is_here(c, a->op.resources[0])) {
        lock_op_encode(&encoded, &a->op);
        execution_apply_op(c->run, SERVICE_LOCKS, buf_slice(&encoded), c->reply);
    }
    buf_fini(&encoded);
}

void lock_acquire_command(struct command_context *c)
{
    struct execution *x = c->run;
    struct parser p = command_parser(c);
    struct lock_arguments a;
    char owner[64];
    if (lock_parse_acquire(&p, &a)) {
        snprintf(owner, sizeof owner, "script:%llu/%u", (unsigned long long)entry_of(x)->index, ++x->serial);
        a.op.owner = a.op.owner.len > 0 ? a.op.owner : slice_str(owner);
        a.op.ttl_ms = a.op.ttl_ms != 0 ? a.op.ttl_ms : x->current.caller.lock_ttl_ms;
        apply(c, &a);
    }
}

static void change_lock(struct command_context *c, enum lock_op_kind kind)
{
    struct parser p = command_parser(c);
    struct lock_arguments a;
    if (lock_parse_change(&p, kind, &a)) {
        apply(c, &a);
    }
}

void lock_release_command(struct command_context *c)
{
    change_lock(c, LOCK_OP_RELEASE);
}

void lock_renew_command(struct command_context *c)
{
    change_lock(c, LOCK_OP_RENEW);
}

void lock_convert_command(struct command_context *c)
{
    change_lock(c, LOCK_OP_CONVERT);
}

static void query_lock(struct command_context *c, enum lock_query_kind kind)
{
    struct parser p = command_parser(c);
    struct lock_query q;
    if (lock_parse_query(&p, kind, &q) && lock_is_here(c, q.resource)) {
        lock_sm_query(c->run->env.locks, c->now_ms, &q, c->reply);
    }
}

void lock_check_command(struct command_context *c)
{
    query_lock(c, LOCK_Q_CHECK);
}

void lock_info_command(struct command_context *c)
{
    query_lock(c, LOCK_Q_INFO);
}
