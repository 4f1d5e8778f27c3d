/* Where a command is looked up, checked and executed. Its row stands behind its handler, and comes here with its counter (service_api.h).
 *
 * Unknown commands, wrong arity and missing authentication are answered in Redis' own words (clients match on them). */
#include "nodes/replicated/access/absent_commands.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/connections/client_pause.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/connections/pipeline_order.h"
#include "nodes/doors/connections/spare_connections.h"
#include "nodes/doors/subscriptions/subscriptions.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/service_calls.h"
#include "nodes/doors/sentinel/sentinel_port.h"
#include "nodes/doors/stats/slowlog.h"
#include "nodes/doors/connections/strict_redis.h"
#include "utils/alloc.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

const struct command *command_at(uint32_t i)
{
    apis_each(k) {
        for (const struct command_table *const *file = k->commands; *file != NULL; file++) {
            if (i < (*file)->n) {
                return &(*file)->rows[i];
            }
            i -= (*file)->n;
        }
    }
    return NULL;
}

uint32_t command_count(void)
{
    uint32_t n = 0;
    while (command_at(n) != NULL) {
        n++;
    }
    return n;
}

/* Returns where the search for a name begins, whatever its case. */
static uint32_t first_place(const struct doors *d, slice_t name)
{
    uint32_t hash = 0;
    for (size_t i = 0; i < name.len && i < COMMAND_NAME_MAX; i++) {
        hash = (hash ^ (name.ptr[i] | 0x20u)) * 0x9e3779b1u;
    }
    return hash >> 16 & d->table_mask;
}

static uint32_t place_of(const struct doors *d, slice_t name)
{
    uint32_t at = first_place(d, name);
    while (d->table[at] != NULL && !slice_ieq(name, d->table[at]->name)) {
        at = (at + 1) & d->table_mask;
    }
    return at;
}

static void commands_add(struct doors *d, const struct command *c)
{
    uint32_t at = first_place(d, slice_str(c->name));
    syn_assert(strlen(c->name) <= COMMAND_NAME_MAX && c->cluster_version != 0);
    while (d->table[at] != NULL) {
        syn_assert(strcmp(d->table[at]->name, c->name) != 0);
        at = (at + 1) & d->table_mask;
    }
    d->table[at] = c;
}

void commands_build(const struct node *n, struct doors *d)
{
    uint32_t size = 16, count = command_count();
    while (size < count * 4) {
        size *= 2;
    }
    d->table = calloc(size, sizeof *d->table);
    syn_assert(d->table != NULL);
    d->table_mask = size - 1;
    command_stats_open(d);
    apis_each(k) {
        for (const struct command_table *const *file = k->commands; api_missing_service(n, k) == NULL && *file != NULL; file++) {
            for (uint32_t i = 0; i < (*file)->n; i++) {
                commands_add(d, &(*file)->rows[i]);
            }
        }
    }
}

void commands_choose(const struct node *n, struct doors *d)
{
    const struct command *cmd;
    for (uint32_t i = 0; (cmd = command_at(i)) != NULL; i++) {
        const struct command **row = &d->table[place_of(d, slice_str(cmd->name))];
        *row = *row == NULL && !command_needs_no_service(cmd, &n->layout) ? NULL : cmd;
    }
}

void commands_fini(struct doors *d)
{
    free(d->table);
    command_stats_close(d);
}

const struct command *command_find(const struct doors *d, slice_t name)
{
    return d->table[place_of(d, name)];
}

struct command_stats *command_stats_of(const struct doors *d, slice_t name)
{
    return &d->stats[place_of(d, name)];
}

void call_error(struct call *c, const char *word, const char *fmt, ...)
{
    char text[512];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    buf_clear(c->reply);
    resp_error(c->reply, word, "%s", text);
}

/* Redis' own words: the name and the first arguments, each cut to 128 bytes (I15). */
static void unknown_command(struct call *c)
{
    struct buf t = {0};
    size_t n0 = c->argv[0].len < 128 ? c->argv[0].len : 128;
    buf_printf(&t, "unknown command '%.*s', with args beginning with: ", (int)n0, (const char *)c->argv[0].ptr);
    for (uint32_t i = 1; i < c->argc && t.len < 128 + n0; i++) {
        size_t len = c->argv[i].len < 128 ? c->argv[i].len : 128;
        buf_printf(&t, "'%.*s' ", (int)len, (const char *)c->argv[i].ptr);
    }
    const char *reason = c->conn->sentinel_only ? "this port is only a sentinel: send the command to RESP_PORT" : absent_command_reason(c->argv[0]);
    if (reason != NULL) {
        buf_printf(&t, "- %s", reason);
    }
    if (c->conn->multi && reason != NULL) {
        buf_append_str(&t, ". " NOT_IN_TRANSACTION_TEXT);
    }
    resp_error(c->reply, "ERR", "%.*s", (int)t.len, (const char *)t.ptr);
    buf_fini(&t);
}

static void wrong_arity(struct call *c)
{
    char name[COMMAND_NAME_MAX + 1];
    command_lower_name(c->cmd, name);
    call_error(c, "ERR", "wrong number of arguments for '%s' command", name);
}

struct request *call_request(struct call *c, uint32_t group, enum request_kind kind, bool waits)
{
    struct request *r = request_new(c->n, group, kind, waits, door_done);
    r->conn = c->conn->id;
    r->metric = c->cmd->flags & CMD_WRITE ? METRIC_REQUEST_WRITE : METRIC_REQUEST_READ;
    r->operation = command_operation(c->cmd);
    if (c->cmd->flags & CMD_AUDITED && !c->skip_audit) {
        audit_attach(c, r);
    }
    return r;
}

/* Takes the reply place first: the request may be answered before request_submit returns. */
void call_submit(struct call *c, struct request *r)
{
    c->later = true;
    if (c->transaction != NULL) {
        transaction_add_request(c, r);
        return;
    }
    if (c->is_joined) {
        services_transaction_format()->join(c, r);
        return;
    }
    r->slot = c->slot;
    c->conn->slots[c->slot & (c->conn->slots_cap - 1)].req = r->seq;
    request_submit(c->n, r);
}

void door_done(struct node *n, struct request *r, struct reply a)
{
    metrics_request(&n->metrics, r->metric, r->operation, a.bytes, n->now_ms - r->began_ms);
    struct conn *c = conn_find(n, r->conn);
    if (c != NULL) {
        conn_reply(n, c, r->slot, a.bytes);
    }
}

struct buf *call_output(const struct call *c)
{
    struct conn *conn = c->conn;
    return conn->kind == DOOR_RESP && c->slot == conn->first_slot && c->transaction == NULL ? &conn->out : NULL;
}

void call_written(struct call *c, size_t from)
{
    c->later = true;
    metrics_request(&c->n->metrics, METRIC_REQUEST_LOCAL, command_operation(c->cmd), SLICE_NONE, 0);
    conn_written(c->n, c->conn, c->slot, from);
}

bool call_alone(struct call *c)
{
    struct conn *conn = c->conn;
    if (c->transaction != NULL || c->after_commit) {
        return true; /* EXEC is */
    }
    c->again = conn->kind == DOOR_RESP && conn->first_slot + 1 < conn->next_slot;
    conn->alone = true;
    return !c->again;
}

/* A connection asks for one command more often than not. */
static uint32_t place_again(const struct doors *d, const struct conn *c, slice_t name)
{
    const struct command *last = d->table[c->last_table_index];
    bool is_same = last != NULL && strlen(last->name) == name.len && strncasecmp(last->name, (const char *)name.ptr, name.len) == 0;
    return is_same ? c->last_table_index : place_of(d, name);
}

bool command_resolve(struct call *c)
{
    if (c->conn->sentinel_only && !sentinel_port_knows(c->argv[0])) {
        c->cmd = NULL;
        unknown_command(c);
        return false;
    }
    c->conn->last_table_index = place_again(c->n->doors, c->conn, c->argv[0]);
    c->cmd = c->n->doors->table[c->conn->last_table_index];
    if (c->cmd == NULL && !command_refuse_missing_service(c)) {
        unknown_command(c);
    } else if (c->cmd != NULL && !command_arity_ok(c->cmd, c->argc)) {
        wrong_arity(c);
        return false;
    }
    return c->cmd != NULL && (c->cmd->subcommands == NULL || command_subcommand(c->cmd, c->argv, c->argc, c->reply) >= 0) &&
           (!c->large || command_size_ok(c->cmd, c->argv, c->argc, doors_limits(c->n), c->reply));
}

static bool has_turn(struct call *c)
{
    return pipeline_may_begin(c) && (!(c->cmd->flags & CMD_BIG_REPLY) || call_admit_big_reply(c)) &&
           (c->cmd->expansion == NULL || throttle_admit_expansion(c));
}

static bool takes_turn_itself(const struct call *c)
{
    return c->cmd->traits & TRAIT_TAKES_TURN && c->conn->kind == DOOR_RESP;
}

bool call_take_turn(struct call *c, bool joins_engine)
{
    c->joins_engine = joins_engine;
    return !takes_turn_itself(c) || c->transaction != NULL || c->deferred != NULL || c->handed_back || has_turn(c);
}

/* From here on its answer is what it came to. */
static void begin(struct call *c)
{
    command_stats_begin(c, &c->n->doors->stats[c->conn->last_table_index]);
    c->conn->last_command = c->cmd;
    c->conn->has_written |= c->cmd->flags & CMD_WRITE || c->cmd->traits & (TRAIT_RUNS_SCRIPT | TRAIT_OWN_HANDLER);
    c->conn->last_subcommand = conn_slot(c->conn, c->slot)->subcommand;
    if (c->conn->holds_replies) {
        conn_slot(c->conn, c->slot)->held = pipeline_orders_client(c->cmd);
    }
}

bool command_execute(struct call *c)
{
    struct node *n = c->n;
    struct conn *conn = c->conn;
    c->reply = &n->doors->scratch;
    buf_clear(c->reply);
    c->slot = conn_alloc_slot(conn);
    n->doors->total_commands++;
    conn->commands++;
    strict_redis_note_command(c);
    if ((conn->is_spare && spare_refuses_command(c)) || !command_resolve(c)) {
        conn->multi_refused = true;
    } else if (admission_allows(c) && !access_refuses(c) && !multi_add_command(c) && !client_pause_holds(c) && (takes_turn_itself(c) || has_turn(c))) {
        begin(c);
        if (conn->sentinel_only) {
            sentinel_port_run(c);
        } else {
            call_run(c);
        }
        if (!c->again) {
            monitors_feed(c, conn->db);
            slowlog_begun(c);
        }
        if (c->later && !c->again) {
            pipeline_begun(c);
        }
        conn->non_client_commands += !c->again && !(c->cmd->flags & CMD_KEEPS_CACHING) && !conn->multi; /* what was said before MULTI is about all up to EXEC */
    }
    if (c->again) {
        audit_slot(n, conn, c->slot, SLICE_NONE);
        conn_big_reply_cancel(conn, c->slot);
        conn_holds_long(n, conn, -(int64_t)conn_slot(conn, c->slot)->blocked.bytes);
        conn->next_slot--;
        return true;
    }
    if (!c->later) {
        if (conn->is_spare) {
            spare_check_login(c);
        }
        if (c->cmd != NULL && c->cmd->flags & (CMD_AUDITED | CMD_REPLY_AUDITED)) {
            audit_call(c);
        }
        slice_t reply = buf_slice(c->reply);
        if (conn_slot(conn, c->slot)->stats == NULL && c->cmd != NULL && reply.len > 0 && reply.ptr[0] == '-') {
            struct command_stats *stats = &n->doors->stats[conn->last_table_index];
            command_stats_part(stats, command_stats_subcommand(n, stats, c->argv, c->argc))->rejected++;
        }
        if (reply.len > 0 && reply.ptr[0] == '-') {
            multi_on_error(c);
        }
        if (conn->subscriber != NULL && reply.len > 0 && reply.ptr[0] == '-') {
            subscriptions_drop_pending(n, conn);
        }
        metrics_request(&n->metrics, METRIC_REQUEST_LOCAL, c->cmd != NULL ? command_operation(c->cmd) : METRIC_OPERATION_OTHER, reply, 0);
        bool replaces = c->cmd != NULL && c->cmd->traits & TRAIT_REPLACES_EARLIER && !conn->multi;
        conn_reply(n, conn, c->slot, reply);
        if (replaces) {
            blocked_replace(n, conn, c->slot);
        }
    }
    return false;
}
