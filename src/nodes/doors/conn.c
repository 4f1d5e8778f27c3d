/* Client connections: their bytes in, back-pressure, and what ends with them. Answers: conn_replies.c.
 *
 * Invariants: D2 a connection that does not read its replies has no more commands read (I10, L5; conn_output.c says what else). D3 what a connection waits for is cancelled when it closes. D4 its commands take effect in
 * their order (pipeline_order.c). */
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/connections/client_pause.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/gather.h"
#include "nodes/doors/http_door.h"
#include "nodes/doors/connections/pipeline_order.h"
#include "nodes/doors/connections/output_chain.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/parked_call.h"
#include "nodes/doors/sentinel/sentinel.h"
#include "nodes/doors/transactions/multi.h"
#include "nodes/doors/stats/slowlog.h"
#include "nodes/doors/subscriptions/pending_subscriptions.h"

#include "nodes/doors/gateway_doors.h"
#include "nodes/service_calls.h"
#include "utils/hash.h"
#include "utils/limits.h"

#include <stdio.h>
#include <stdlib.h>

enum { CLOSE_MS = 2000, AHEAD = 16 };
enum { BLOCKED_READ_BYTES = 64 * 1024 };

static bool conn_eq(const struct map_node *m, const void *key)
{
    return CONTAINER_OF(m, struct conn, by_id)->id == *(const conn_id_t *)key;
}

struct conn *conn_find(const struct node *n, conn_id_t id)
{
    struct conn **recent = &n->doors->recent[id % RECENT_CONNS];
    if (*recent == NULL || (*recent)->id != id) {
        struct map_node *m = map_find(&n->doors->conns, hash_u64(id), &id, conn_eq);
        *recent = m != NULL ? CONTAINER_OF(m, struct conn, by_id) : NULL;
    }
    return *recent;
}

/* Of the memory of a connection: its own, then what each service keeps of it. */
static size_t part_bytes(size_t bytes)
{
    return (bytes + 15) & ~(size_t)15;
}

static struct conn *conn_new(const struct doors *d)
{
    struct conn *c = calloc(1, d->conn_bytes);
    syn_assert(c != NULL);
    uint8_t *at = (uint8_t *)c + part_bytes(sizeof *c);
    services_each(s) {
        if ((*s)->api != NULL) {
            c->priv[(*s)->id] = at;
            at += part_bytes((*s)->api->conn_bytes);
        }
    }
    return c;
}

static void keep_for_services(struct doors *d)
{
    d->conn_bytes = part_bytes(sizeof(struct conn));
    services_each(s) {
        if ((*s)->api != NULL) {
            d->priv[(*s)->id] = calloc(1, (*s)->api->doors_bytes + 1);
            syn_assert(d->priv[(*s)->id] != NULL);
            d->conn_bytes += part_bytes((*s)->api->conn_bytes);
        }
    }
}

struct doors *doors_new(struct node *n)
{
    struct doors *d = calloc(1, sizeof *d);
    syn_assert(d != NULL);
    map_init(&d->conns);
    list_init(&d->all);
    list_init(&d->dirty);
    list_init(&d->gathers);
    list_init(&d->audits);
    list_init(&d->unauthenticated);
    list_init(&d->spares);
    list_init(&d->watchers);
    list_init(&d->monitors);
    list_init(&d->logins);
    list_init(&d->transactions);
    list_init(&d->put_off);
    list_init(&d->disk_waits);
    list_init(&d->ready);
    list_init(&d->parts);
    list_init(&d->throttle.waiting);
    for (struct input_gate *g = d->gates; g < d->gates + 2; g++) {
        list_init(&g->waiting);
        list_init(&g->admitted);
    }
    d->big_reply_bytes = 64 * 1024;
    d->output_max = bound_of(n->opt.bounds, BOUND_OUTPUT_BYTES);
    d->large_min = bound_of(n->opt.bounds, BOUND_LARGE_BYTES);
    d->turn_max = bound_of(n->opt.bounds, BOUND_TURN_BYTES);
    d->next_timer_ms = UINT64_MAX;
    d->sentinel = sentinel_new();
    d->subscriptions = subscriptions_new();
    d->pause = client_pause_new();
    d->slowlog = slowlog_new();
    commands_build(n, d);
    commands_choose(n, d);
    keep_for_services(d);
    n->doors = d;
    apis_call(open, n);
    return d;
}

void doors_opened(struct node *n, conn_id_t id, enum door_kind kind, unsigned origin, const char *remote, slice_t local)
{
    struct doors *d = n->doors;
    syn_assert(conn_find(n, id) == NULL);
    struct conn *c = conn_new(d);
    c->id = id;
    c->kind = kind;
    c->sentinel_only = origin & CONN_SENTINEL_PORT;
    c->unix_socket = origin & CONN_UNIX_SOCKET;
    c->direct = origin & CONN_DIRECT;
    c->is_spare = origin & CONN_SPARE;
    list_init(&c->spares);
    if (c->is_spare) {
        list_push_back(&d->spares, &c->spares);
        doors_wake(n, n->now_ms + LIMIT_SPARE_WAIT_MS);
    }
    c->proto = 2;
    c->opened_ms = c->last_ms = c->unauthenticated_since_ms = n->now_ms;
    snprintf(c->remote, sizeof c->remote, "%s", remote ? remote : "?");
    snprintf(c->local, sizeof c->local, "%.*s", (int)local.len, local.len > 0 ? (const char *)local.ptr : "");
    list_init(&c->dirty);
    list_init(&c->monitors);
    list_init(&c->unauthenticated);
    list_init(&c->throttled);
    list_init(&c->at_gate);
    conn_output_opened(n, c);
    resp_parser_init(&c->resp, &(struct resp_limits){0});
    conn_set_authenticated(n, c, false);
    conn_log_in_default(n, c);
    map_insert(&d->conns, &c->by_id, hash_u64(id));
    list_push_back(&d->all, &c->all);
    d->n_conns++;
    d->total_conns++;
    metrics_add_at(&n->metrics, METRIC_CONNECTIONS_TOTAL, kind == DOOR_RESP ? METRIC_DOOR_RESP : METRIC_DOOR_HTTP, 1);
    apis_call(conn_opened, c);
    conn_clock_opened(n, c);
    sentinel_conn_opened(n, c);
    c->opened_while_draining = n->shutdown.draining;
    if (c->opened_while_draining && kind == DOOR_RESP) {
        conn_close(n, c);
    }
}

static void conn_free(struct node *n, struct conn *c)
{
    struct doors *d = n->doors;
    gateway_note_use(n, c);
    multi_state_reset(n, c);
    subscriptions_end(n, c);
    output_chain_free(n, c);
    buf_fini(&c->name);
    buf_fini(&c->lib_name);
    buf_fini(&c->lib_ver);
    buf_fini(&c->long_error);
    buf_fini(&c->held_pushes);
    buf_fini(&c->long_tail);
    map_remove(&d->conns, &c->by_id);
    d->recent[c->id % RECENT_CONNS] = NULL;
    list_remove(&c->all);
    list_remove(&c->dirty);
    list_remove(&c->monitors);
    list_remove(&c->ready);
    list_remove(&c->unauthenticated);
    list_remove(&c->spares);
    d->n_conns--;
    d->owed_bytes -= conn_held(c);
    d->evicted_bytes -= c->evicted_bytes;
    throttle_remove(n, c);
    input_gate_leave(n, c);
    conn_free_slots(c);
    buf_fini(&c->out);
    resp_parser_fini(&c->resp);
    http_door_fini(c);
    free(c->watcher);
    free(c);
}

void conn_touch(struct node *n, struct conn *c)
{
    if (list_empty(&c->dirty)) {
        list_push_back(&n->doors->dirty, &c->dirty);
    }
}

void conn_bytes(struct node *n, struct conn *c, slice_t bytes)
{
    buf_append_slice(&c->out, bytes);
    conn_touch(n, c);
}

void conn_close(struct node *n, struct conn *c)
{
    if (!c->closing) {
        c->closing = true;
        conn_touch(n, c);
    }
}

void conn_pause(struct node *n, struct conn *c)
{
    if (!c->paused || c->reads_while_paused) {
        c->paused = true;
        c->reads_while_paused = false;
        effects_add(n->fx, EF_PAUSE_CONN)->conn = c->id;
    }
}

static bool waits_alone(const struct conn *c)
{
    return c->alone && c->first_slot < c->next_slot;
}

/* Pauses a connection that has `unread` bytes of commands left. Behind a blocked command the socket is still read for a
 * while, because a client that hangs up must lose its place in the queue of a lock or topic. */
static void pause_commands(struct node *n, struct conn *c, size_t unread)
{
    if (!(c->held_by_pause || c->admission.held || subscriptions_are_pending(c) || (waits_alone(c) && pipeline_is_blocked(c))) || unread >= BLOCKED_READ_BYTES) {
        conn_pause(n, c);
    } else if (!c->paused) {
        c->paused = c->reads_while_paused = true;
    }
}

void conn_resume(struct node *n, struct conn *c)
{
    uint64_t most = c->kind == DOOR_RESP ? bound_of(n->opt.bounds, BOUND_PIPELINE) : LIMIT_HTTP_PIPELINE;
    if (conn_is_throttled(c) || c->gate_state == GATE_WAITING) {
        return;
    }
    if (c->paused && !c->closing && !c->retry && !c->long_waits && !waits_alone(c) && c->login_answer_ms == 0 && (c->next_slot - c->first_slot < most || pipeline_may_exceed_bound(n, c)) && conn_has_room(c)) {
        c->paused = c->reads_while_paused = false;
        c->input_unparsed = c->seen_bytes > 0;
        c->last_ms = n->now_ms; /* The time in which the node did not read is not the client's silence. */
        conn_clock_data(n, c);
        effects_add(n->fx, EF_RESUME_CONN)->conn = c->id;
    }
}

void conn_refuse(struct node *n, struct conn *c, enum refused_reason counted, const char *word, const char *text)
{
    struct buf b = {0};
    resp_error(&b, word, "%s", text);
    uint64_t slot = conn_alloc_slot(c);
    conn_answer(n, c, slot, buf_slice(&b));
    buf_fini(&b);
    metrics_refused(&n->metrics, counted);
    conn_close(n, c);
}

static void conn_protocol_error(struct node *n, struct conn *c, const char *reason)
{
    char text[256];
    snprintf(text, sizeof text, "Protocol error: %s", reason);
    bool http = strncmp(reason, "HTTP ", 5) == 0;
    if (!c->authenticated) {
        log_unauthenticated(n, c, text);
    }
    conn_refuse(n, c, http ? REFUSED_CROSS_PROTOCOL : REFUSED_RESP, "ERR", text);
}

static void refuse_skipped(struct node *n, struct conn *c, const char *reason)
{
    struct buf b = {0};
    resp_error(&b, "LIMIT", "%s", reason);
    c->multi_refused = true;
    conn_reply(n, c, conn_alloc_slot(c), buf_slice(&b));
    buf_fini(&b);
}

/* Short commands that were read before their turn, so that the lines of all their keys come into the processor's cache at once. */
struct ahead {
    struct ahead_command commands[AHEAD];
    uint32_t next, n;
    size_t end;  /* of those that were read */
    bool over;   /* what follows is not short: the connection's parser reads it when its turn comes */
};
_Static_assert((int)RESP_SHORT_WORDS <= LIMIT_PREAUTH_ARGS && (int)RESP_SHORT_BYTES <= LIMIT_PREAUTH_ARG_BYTES &&
               RESP_SHORT_WORDS * (RESP_SHORT_BYTES + 16) <= LIMIT_PREAUTH_BYTES, "short commands are within every connection's limits");

static void read_ahead(struct node *n, struct ahead *a, slice_t data)
{
    a->next = 0;
    for (a->n = 0; !a->over && a->n < AHEAD; a->n++) {
        struct ahead_command *k = &a->commands[a->n];
        if (!resp_short(slice_of(data.ptr + a->end, data.len - a->end), &k->words)) {
            a->over = true;
            break;
        }
        a->end += k->words.size;
        k->placed = false;
    }
    apis_call(read_ahead, n, a->commands, a->n);
}

/* The next command into the call; argc 0: nothing to do. */
static enum resp_status read_next(struct ahead *a, slice_t data, struct call *c, size_t *size, const char **reason)
{
    struct resp_parser *p = &c->conn->resp;
    if (a->next == a->n) {
        read_ahead(c->n, a, data);
    }
    if (a->next < a->n) {
        const struct ahead_command *k = &a->commands[a->next++];
        c->argv = k->words.argv;
        c->argc = k->words.argc;
        c->placed = k->placed;
        c->place = k->place;
        *size = k->words.size;
        return RESP_OK;
    }
    enum resp_status st = resp_parse(p, slice_of(data.ptr + a->end, data.len - a->end), size, reason);
    if (st == RESP_OK) {
        c->argv = p->argv;
        c->argc = p->argc;
        c->large = *size > LIMIT_COMMAND_BYTES || p->argc > LIMIT_COMMAND_ARGS || p->has_whole_long;
    }
    if (st == RESP_OK || st == RESP_SKIPPED) {
        a->end += *size;
        a->over = false;
    }
    return st;
}

static size_t resp_door_data(struct node *n, struct conn *c, slice_t data)
{
    size_t at = 0;
    struct ahead ahead;
    ahead.next = ahead.n = 0;
    ahead.end = 0;
    ahead.over = !resp_parser_is_idle(&c->resp);
    while (at < data.len && !c->closing) {
        if (c->login_answer_ms != 0 || waits_alone(c) || (bound_reached(n->opt.bounds, BOUND_PIPELINE, c->next_slot - c->first_slot) && !pipeline_may_exceed_bound(n, c)) || !conn_has_room(c)) {
            pause_commands(n, c, data.len - at);
            break;
        }
        c->alone = false;
        struct call call = {.n = n, .conn = c};
        size_t size = 0;
        const char *reason = NULL;
        enum resp_status st = read_next(&ahead, data, &call, &size, &reason);
        if (st == RESP_MORE) {
            at += size;
            break;
        }
        if (st == RESP_LONG || st == RESP_PART) {
            size = st == RESP_LONG ? long_arg_begin(&call, size) : long_arg_consume(n, c, slice_of(data.ptr + at, data.len - at));
            ahead.end = at += size;
            if (size > 0 || st == RESP_LONG) {
                continue;
            }
            conn_pause(n, c);
            break;
        }
        if (st == RESP_SKIPPED) {
            at += size;
            long_arg_end(n, c);
            refuse_skipped(n, c, reason);
            resp_parser_trim(&c->resp);
            continue;
        }
        if (st == RESP_BAD) {
            conn_protocol_error(n, c, reason);
            return data.len;
        }
        if (c->resp.long_at == 0 && !throttle_admit(n, c, command_work(call.argc, size))) {
            break;
        }
        call.more_input = at + size < data.len;
        size_t output_before = c->out.len + c->held_bytes;
        enum long_arg_status word = c->resp.long_at > 0 ? long_arg_ready(&call) : LONG_READY;
        bool again = word == LONG_WAITS || (word == LONG_READY && call.argc > 0 && command_execute(&call));
        throttle_charge_output(n, c, output_before);
        if (again) {
            pending_subscriptions_add(&call, slice_of(data.ptr + at + size, data.len - at - size));
        }
        if (call.large && c->resp.long_at == 0) {
            resp_parser_trim(&c->resp);
        }
        if (again) {
            c->retry = word == LONG_READY && !c->alone;
            pause_commands(n, c, data.len - at);
            break;
        }
        c->retry = false; /* New input can run a held command before its timer does, and then nothing else clears this. */
        if (c->resp.long_at > 0) {
            long_arg_end(n, c);
        } else if (c->alone) {
            pipeline_allow_repeat(&call, slice_of(data.ptr + at, data.len - at), size);
        }
        at += size;
    }
    return c->closing ? data.len : at;
}

/* The client sends nothing more, and all of its complete commands have begun. They are answered, then it is closed. */
static void end_input(struct node *n, struct conn *c)
{
    watcher_end(n, c);
    http_long_ended(n, c);
    conn_close(n, c);
}

size_t doors_data(struct node *n, conn_id_t id, slice_t data)
{
    struct conn *c = conn_find(n, id);
    if (c == NULL || c->closing) {
        return data.len;
    }
    c->last_ms = n->now_ms;
    c->input_unparsed = false;
    n->counters.total[COUNTER_READS] += data.len > c->seen_bytes;
    n->doors->input_bytes = data.len;
    metrics_add(&n->metrics, METRIC_BYTES_IN_TOTAL, data.len > c->seen_bytes ? data.len - c->seen_bytes : 0);
    throttle_input_begins(c, data.len);
    size_t used = c->kind == DOOR_RESP ? resp_door_data(n, c, data) : http_door_data(n, c, data);
    c->credit = 0;
    n->doors->owed_bytes += data.len - used - c->seen_bytes;
    c->seen_bytes = data.len - used;
    if (c->seen_bytes == 0 && !c->admission.held) {
        c->admission.deadline_ms = 0; /* The pipeline has ended, so a client that retries at once waits again. */
    }
    conn_update_argv_bytes(n, c);
    input_gate_check(n, c, used > 0);
    conn_clock_data(n, c);
    if (c->input_ended && !c->paused && !c->input_unparsed) {
        end_input(n, c);
    }
    client_memory_enforce(n);
    return used;
}

/* This includes a request without WAIT, whose lock or lease must be given back if its client has gone. */
static bool waits_for_others(const struct doors *d, struct conn *c)
{
    bool waits = false;
    for (uint64_t i = c->first_slot; i < c->next_slot && !waits; i++) {
        const struct door_slot *s = conn_slot(c, i);
        waits = !s->done && (slot_may_block(s) || (s->stats != NULL && d->table[s->stats - d->stats]->flags & CMD_BLOCKING));
    }
    return waits;
}

/* What it asked for is answered, then the connection closes. */
bool doors_input_ended(struct node *n, conn_id_t id)
{
    struct conn *c = conn_find(n, id);
    if (c == NULL) {
        return false;
    }
    blocked_on_half_close(n, id);
    if ((c->paused || c->input_unparsed) && c->seen_bytes > 0 && !c->closing && !c->held_by_pause) {
        c->input_ended = true;
        return true; /* The commands that have not begun may block. */
    }
    end_input(n, c);
    return waits_for_others(n->doors, c);
}

void doors_closed(struct node *n, conn_id_t id)
{
    struct conn *c = conn_find(n, id);
    if (c == NULL) {
        return;
    }
    if (c->long_bytes >= n->doors->large_min) {
        gathers_abandon_reads(n, id);
    }
    blocked_end_all(n, c, UNBLOCK_CLOSED);
    for (uint64_t i = c->first_slot; i < c->next_slot; i++) {
        struct door_slot *s = conn_slot(c, i);
        audit_slot(n, c, i, SLICE_LIT("-UNCERTAIN the client disconnected before the reply\r\n"));
        if (!s->done && s->slowlog_position != 0) {
            slowlog_ended(n, c, s);
            slowlog_collect(n, 0);
            s->slowlog_position = 0;
        }
        if (!s->done && s->req != 0) {
            request_cancel(n, s->req);
        }
        if (!s->done && s->part_of != NULL) {
            gather_leave(s->part_of);
            gather_answer(n, s->part_of, s->part, SLICE_NONE);
        }
    }
    watcher_end(n, c);
    long_arg_end(n, c);
    conn_output_closed(n, c);
    apis_call(conn_closed, n, c);
    conn_free(n, c);
}

bool doors_drained(struct node *n, conn_id_t id)
{
    struct conn *c = conn_find(n, id);
    if (c == NULL) {
        return false;
    }
    if (c->output_chain != NULL) {
        output_chain_drained(n, c);
        return true;
    }
    n->doors->owed_bytes -= c->unsent_bytes;
    c->written_bytes += c->hung_up ? 0 : c->unsent_bytes;
    c->unsent_bytes = c->notified_bytes = 0;
    c->output_max = c->output_max > n->doors->output_max ? n->doors->output_max : c->output_max; /* undoes doors_client_stalled() */
    conn_note_ready(n, c);
    conn_resume(n, c);
    if (c->closing) {
        conn_touch(n, c);
    }
    return c->closing || c->kind != DOOR_RESP || !list_empty(&n->doors->ready) || n->doors->crowded_ms != 0;
}

/* The first time the driver lets what was sent leave and the client close; a second time, CLOSE_MS later, it does not wait. */
void conn_close_now(struct node *n, struct conn *c)
{
    c->close_ms = n->now_ms + CLOSE_MS;
    doors_wake(n, c->close_ms);
    effects_add(n->fx, EF_CLOSE_CONN)->conn = c->id;
}

void doors_free(struct node *n)
{
    struct doors *d = n->doors;
    gathers_free(d);
    transactions_free(d);
    parked_calls_free(&d->put_off);
    audit_free(d);
    list_each(it, &d->all) {
        conn_output_closed(n, CONTAINER_OF(it, struct conn, all));
    }
    deferred_parts_free(n);
    apis_call(close, n);
    list_each_safe(it, &d->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        conn_free(n, c);
    }
    map_fini(&d->conns);
    commands_fini(d);
    acl_log_free(d);
    free(d->sentinel);
    subscriptions_free(n);
    logins_free(d);
    free(d->pause);
    slowlog_free(d->slowlog);
    free(d->latency_events);
    buf_fini(&d->scratch);
    buf_fini(&d->stored_names);
    buf_fini(&d->stored_argv);
    buf_fini(&d->stripped_reply);
    for (uint32_t i = 0; i < SERVICE_IDS; i++) {
        free(d->priv[i]);
    }
    free(d);
}

void doors_version_changed(struct node *n)
{
    if (n->doors != NULL) {
        commands_choose(n, n->doors);
        list_each(it, &n->doors->all) {
            conn_set_limits(n, CONTAINER_OF(it, struct conn, all));
        }
    }
}

void doors_turn(struct node *n)
{
    apis_call(turn, n);
    deferred_turn(n);
}
