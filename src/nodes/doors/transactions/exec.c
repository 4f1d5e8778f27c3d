/* Implements EXEC. The handlers of the queued commands run with their requests diverted into one transaction. That is
 * submitted as a single request, and its result is split into the replies of the commands.
 *
 * EXEC's own reply slot holds only the array header, and the queued commands use the slots after it. None of their
 * replies can be sent before that header, so they can be discarded if the transaction does not commit. */
#include "nodes/doors/transactions/transaction.h"

#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/after_commit.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/connections/pipeline_order.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/gather.h"
#include "nodes/doors/stats/cross_slot_count.h"
#include "nodes/replicated/engine/unit.h"
#include "nodes/service_calls.h"
#include "utils/array.h"
#include "utils/compare.h"
#include "utils/errors.h"
#include "utils/number.h"

#include <stdlib.h>

enum {
    STEP_HEAD_BYTES = 3, /* what a step has beyond its queued command (replicated/engine/unit.h) */
    FEW_ARGUMENTS = 16,
};

/* Frees a buffer. Most of a transaction's buffers are never used. */
static void release(struct buf *b)
{
    if (b->ptr != NULL) {
        buf_fini(b);
    }
}

static void transaction_free(struct transaction *t)
{
    list_remove(&t->link);
    for (uint32_t i = 0; i < t->n_parts; i++) {
        if (t->parts[i].request != NULL) {
            request_free_detached(t->n, t->parts[i].request);
        }
    }
    for (uint32_t i = 0; i < SERVICE_IDS; i++) {
        release(&t->all[i]);
    }
    release(&t->error);
    release(&t->own_error);
    release(&t->after_commit);
    release(&t->keys);
    release(&t->script_info);
    release(&t->omitted_scripts);
    release(&t->steps);
    release(&t->split.names);
    release(&t->split.watches);
    multi_state_fini(&t->multi_state);
    free(t->parts);
    free(t);
}

void transactions_free(struct doors *d)
{
    while (!list_empty(&d->transactions)) {
        transaction_free(CONTAINER_OF(d->transactions.next, struct transaction, link));
    }
}

static void require_group(struct transaction *t, uint32_t group, bool any_group)
{
    t->cross_group = t->cross_group || (t->has_group && !any_group && group != t->group);
    t->group = t->has_ops && any_group ? t->group : group;
    t->has_group = t->has_group || !any_group;
    t->has_ops = true;
}

void transaction_require_group(struct transaction *t, uint32_t group)
{
    require_group(t, group, false);
}

void transaction_join(struct transaction *t, const struct transaction_step *s)
{
    require_group(t, s->group, s->any_group);
    t->unsupported = !t->format->add_step(t, s) || t->unsupported;
    struct transaction_operation *p = array_push(t->parts, t->n_parts, t->cap_parts);
    *p = (struct transaction_operation){
        .slot = s->slot, .join = s->join, .number = s->number, .service = s->service, .request = s->request};
    const struct txn_ops *ops = s->request != NULL ? service_by_id(s->service)->txn_ops : NULL;
    if (ops != NULL && ops->reply_format != NULL) {
        p->form = ops->reply_format(s->query, buf_slice(&s->request->payload));
    }
}

void transaction_add_request(struct call *c, struct request *r)
{
    slice_t payload = buf_slice(&r->payload);
    syn_assert(payload.len > 1);
    c->transaction->prepared_bytes += sizeof *r + payload.len;
    r->slot = c->slot;
    request_detach(c->n, r);
    r->done = service_by_id(payload.ptr[0])->txn_ops->reply_format == NULL ? door_done : r->done;
    transaction_join(c->transaction, &(struct transaction_step){.service = payload.ptr[0],
                                                                .query = r->kind == REQUEST_READ,
                                                                .group = r->group,
                                                                .any_group = c->any_group,
                                                                .op = slice_of(payload.ptr + 1, payload.len - 1),
                                                                .request = r});
}

/* --- Distributing the result */

static void reply_part(struct node *n, struct conn *c, struct transaction_operation *p, struct reply a)
{
    struct request *r = p->request;
    slice_t reply = a.bytes;
    p->request = NULL;
    if (r != NULL) {
        request_finish_detached(n, r, a);
    } else if (p->join != NULL) {
        gather_answer(n, p->join, p->number, reply);
    } else if (c != NULL) {
        conn_reply(n, c, p->slot, reply);
    }
}

/* Undoes the preparation of a transaction that did not commit: its operations fail, the slots of its commands send
 * nothing, and the previous database is selected again. */
static void discard_replies(struct node *n, struct conn *c, struct transaction *t)
{
    for (uint32_t i = 0; i < t->n_parts; i++) {
        reply_part(n, NULL, &t->parts[i], (struct reply){REPLY_REFUSED, SLICE_LIT("-ERR not done\r\n")});
    }
    for (uint32_t i = 0; c != NULL && i < t->commands; i++) {
        conn_discard_reply(n, c, t->first + i);
    }
    if (c != NULL && t->selects) {
        c->db = t->db;
    }
}

/* Fills EXEC's own slot with bytes that need no conversion. */
static void reply_header(struct node *n, struct conn *c, const struct transaction *t, slice_t header)
{
    size_t from = c->out.len;
    if (t->slot != c->first_slot || conn_slot(c, t->slot)->held) {
        conn_answer(n, c, t->slot, header);
        return;
    }
    buf_append_slice(&c->out, header);
    conn_written(n, c, t->slot, from);
    if (t->is_held) {
        pipeline_on_reply(n, c, t->slot);
    }
}

/* Sends the replies of all commands as one array in EXEC's slot, because an HTTP response cannot span several slots.
 * Neither can the reply of a transaction that was retried after later commands had taken their slots. */
static void reply_as_array(struct node *n, struct conn *c, const struct transaction *t)
{
    struct buf all = {0};
    resp_array(&all, t->commands);
    for (uint32_t i = 0; i < t->commands; i++) {
        buf_append_slice(&all, buf_slice(&conn_slot(c, t->first + i)->reply));
        conn_discard_reply(n, c, t->first + i);
    }
    conn_reply(n, c, t->slot, buf_slice(&all));
    buf_fini(&all);
}

/* Handles a transaction that committed after its client had disconnected. The services release what it acquired and
 * only a connected client can use, such as locks. */
static void release_orphaned_grants(struct node *n, struct transaction *t)
{
    for (uint32_t i = 0; i < t->n_parts; i++) {
        if (t->parts[i].request != NULL) {
            services_txn_part_abandoned(n, t->parts[i].request);
        }
    }
}

/* Reads the result of the next operation. */
static struct reply next_result(const struct transaction_operation *p, struct reader *results)
{
    slice_t result = reader_bytes(results);
    if (p->service == SERVICE_QUEUE && result.len > 0 && result.ptr[0] == STEP_RESULT_DEAD_LETTER) {
        return (struct reply){REPLY_REFUSED,
                              SLICE_LIT("-DEADLETTER a command of the transaction failed, so the message is a dead "
                                        "letter instead of being acknowledged: the other commands were executed\r\n")};
    }
    return reply_result(result);
}

static void reply_all(struct node *n, struct conn *c, struct transaction *t, slice_t results)
{
    struct reader r = reader_of(results);
    bool as_one_array = c != NULL && (c->kind == DOOR_HTTP || t->first != t->slot + 1);
    if (c == NULL) {
        release_orphaned_grants(n, t);
    }
    if (c != NULL && !as_one_array && t->after_commit.len == 0) {
        uint8_t header[32] = "*";
        size_t len = 1 + number_digits(header + 1, t->commands);
        memcpy(header + len, "\r\n", 2);
        reply_header(n, c, t, slice_of(header, len + 2));
    }
    for (uint32_t i = 0; i < t->n_parts; i++) {
        reply_part(n, c, &t->parts[i], next_result(&t->parts[i], &r));
    }
    if (as_one_array) {
        reply_as_array(n, c, t);
    } else if (c != NULL && t->after_commit.len > 0) {
        after_commit_run(c, t);
    }
}

/* Returns true if the bytes hold exactly one result for each operation, in the format that the operation expects. */
static bool results_are_valid(const struct transaction *t, slice_t results)
{
    struct reader r = reader_of(results);
    for (uint32_t i = 0; i < t->n_parts && r.ok; i++) {
        struct reply one = next_result(&t->parts[i], &r);
        r.ok = r.ok && reply_matches_format(&t->parts[i].form, t->n->opt.groups, one);
    }
    return reader_done(&r);
}

/* Returns true if the transaction was refused with NOTOPIC. One of its topics was deleted, recreated or is still being
 * created. That is not the client's fault, and nothing was applied. */
static bool target_is_missing(struct reply a)
{
    enum error_word w;
    return a.kind == REPLY_REFUSED && error_find(a.bytes, &w) && w == ERROR_NOTOPIC;
}

static bool should_retry(const struct transaction *t, struct reply a)
{
    return target_is_missing(a) && t->multi_state.n > 0 &&
           t->n->now_ms < busy_extended_ms(t->n, t->multi_state.until_ms, t->n->opt.request_timeout_ms);
}

static void retry(struct node *n, struct conn *c, struct transaction *t)
{
    if (c->next_slot == t->first + t->commands) {
        c->next_slot = t->first;
    }
    t->multi_state.exec_ms = 0;
    t->multi_state.is_held = t->is_held;
    exec_put_off(n, c, t->slot, &t->multi_state);
}

/* Tells the services that the transaction did not commit because of stale information that this node has cached. */
static void notify_refused(struct node *n, const struct transaction *t)
{
    for (uint32_t id = 0; id < SERVICE_IDS; id++) {
        const struct txn_ops *x = t->all[id].len > 0 ? service_by_id((uint8_t)id)->txn_ops : NULL;
        if (x != NULL && x->on_refused != NULL) {
            x->on_refused(n, buf_slice(&t->all[id]));
        }
    }
}

/* Redis reports a full memory as EXECABORT. */
static void reply_refused(struct node *n, struct conn *c, const struct transaction *t, slice_t error)
{
    struct buf aborted = {0};
    enum error_word word;
    /* Messages and lock operations do not use the memory for keys, and after SELECT several databases share the rest.
     */
    conn_slot(c, t->slot)->write_bytes = t->selects ? 0 : minus_or_zero(t->args_bytes, t->prepared_bytes);
    conn_slot(c, t->slot)->is_transaction = true;
    if (c->kind == DOOR_RESP && error_find(error, &word) && word == ERROR_OOM) {
        buf_append_str(&aborted, "-EXECABORT Transaction discarded because of: ");
        buf_append(&aborted, error.ptr + 1, error.len - 1);
        error = buf_slice(&aborted);
    }
    conn_reply(n, c, t->slot, error);
    buf_fini(&aborted);
}

void transaction_finish(struct transaction *take_t, struct reply a, bool watch_failed)
{
    struct transaction *t = take_t;
    struct node *n = t->n;
    struct conn *c = conn_find(n, t->conn);
    if (a.kind == REPLY_RESULT && !watch_failed && !results_are_valid(t, a.bytes)) {
        a = reply_malformed();
    }
    metrics_request(&n->metrics, METRIC_REQUEST_READ, METRIC_OPERATION_OTHER,
                    a.kind == REPLY_RESULT ? SLICE_LIT("+") : a.bytes, n->now_ms - t->began_ms);
    if (a.kind == REPLY_RESULT && !watch_failed) {
        reply_all(n, c, t, a.bytes);
    } else {
        if (target_is_missing(a)) {
            notify_refused(n, t);
        }
        for (uint32_t i = 0; c != NULL && !watch_failed && !should_retry(t, a) && i < t->commands; i++) {
            audit_slot(n, c, t->first + i, a.bytes);
        }
        discard_replies(n, c, t);
        if (c != NULL && should_retry(t, a)) {
            retry(n, c, t);
        } else if (c != NULL && watch_failed) {
            reply_header(n, c, t, c->proto == 3 ? SLICE_LIT("_\r\n") : SLICE_LIT("*-1\r\n"));
        } else if (c != NULL && target_is_missing(a)) {
            conn_reply(n, c, t->slot,
                       SLICE_LIT("-LOADING a topic or stream was being created or replaced, and was not ready in time: "
                                 "nothing of the transaction was done, retry\r\n"));
        } else if (c != NULL) {
            reply_refused(n, c, t, a.bytes);
        }
    }
    transaction_free(t);
}

/* --- Preparing and submitting the transaction */

/* Returns true for an error that follows from the command's arguments, its user's rights or the data. As in Redis, such
 * an error is that command's reply, and the other commands still run. Every other error, including an unknown one,
 * aborts the transaction. */
static bool is_own_error(slice_t error)
{
    enum error_word w;
    return error_find(error, &w) &&
           (w == ERROR_ERR || w == ERROR_WRONGTYPE || w == ERROR_NOPERM || w == ERROR_LIMIT || w == ERROR_NOSCRIPT ||
            w == ERROR_NOTBUSY || w == ERROR_NOTOPIC || w == ERROR_NOGROUP);
}

void transaction_abort(struct transaction *t, slice_t error)
{
    enum error_word w;
    if (t->error.len > 0) {
        return;
    }
    /* UNCERTAIN would tell the client that the transaction may have been applied. Here it concerns only an earlier
     * request, such as the lookup or creation of a topic. The transaction itself was never submitted, so the client can
     * safely retry. */
    if (error_find(error, &w) && w == ERROR_UNCERTAIN) {
        resp_error(&t->error, "LOADING",
                   "a leader did not reply in time while the transaction was being prepared: nothing of the "
                   "transaction was done, retry");
    } else {
        buf_append_slice(&t->error, error);
    }
}

static uint32_t next_argv(struct reader *r, slice_t *argv)
{
    uint32_t argc = reader_u32(r);
    for (uint32_t i = 0; i < argc; i++) {
        argv[i] = reader_bytes(r);
    }
    return argc;
}

/* Reads the next queued command from `r` and runs its handler as a part of the transaction. Returns false if the
 * command cannot run yet. */
static bool run_one(struct call *exec, struct transaction *t, const struct multi_state *m, struct reader *r,
                    slice_t *argv)
{
    struct call c = {.n = exec->n,
                     .conn = exec->conn,
                     .argv = argv,
                     .argc = next_argv(r, argv),
                     .reply = &exec->n->doors->scratch,
                     .transaction = t,
                     .began_ms = m->exec_ms};
    struct doors *d = c.n->doors;
    struct command_stats *stats = command_stats_of(d, argv[0]);
    c.cmd = d->table[stats - d->stats]; /* The two arrays have the same order. */
    c.slot = conn_alloc_slot(c.conn);
    command_stats_begin(&c, stats);
    t->commands++;
    slot_span_add_command(&t->slots, c.cmd, argv, c.argc, c.conn->db);
    buf_clear(c.reply);
    /* Rights are checked again, because they may have been revoked since the command was queued. As in Redis, only that
     * command then fails, and the others still run. */
    if (!access_refuses(&c)) {
        (c.cmd->flags & CMD_TXN_OK || !after_commit_accepts(&c) ? call_run : after_commit_add)(&c);
    } else if (strcmp(c.cmd->name, "SELECT") == 0 && access_is_confined(c.conn)) {
        transaction_abort(t, buf_slice(c.reply)); /* The commands after it would run in the wrong database. */
    }
    t->selects |= c.conn->db != t->db;
    /* A handler that sets `later` may have filled its slot already. */
    slice_t reply = buf_slice(c.later ? &conn_slot(c.conn, c.slot)->reply : c.reply);
    if (reply.len > 0 && reply.ptr[0] == '-' && !is_own_error(reply)) {
        transaction_abort(t, reply);
    } else if (reply.len > 0 && reply.ptr[0] == '-' && t->own_error.len == 0) {
        buf_append_slice(&t->own_error, reply);
    }
    if (!c.later && !c.again) {
        t->prepared_bytes += c.reply->len;
        conn_reply(c.n, c.conn, c.slot, buf_slice(c.reply));
    }
    return !c.again;
}

static bool run_all(struct call *c, struct transaction *t, const struct multi_state *m)
{
    struct reader watched = reader_of(buf_slice(&m->watched)), r = reader_of(buf_slice(&m->commands));
    while (reader_left(&watched) > 0) {
        uint32_t group = reader_u32(&watched);
        slice_t key = reader_bytes(&watched);
        uint64_t index = reader_u64(&watched);
        uint8_t was = reader_u8(&watched);
        require_group(t, group, was & WATCH_UNPLACED);
        slot_span_add(&t->slots, key, false);
        t->format->add_watch(t, key, index, was);
    }
    slice_t few[FEW_ARGUMENTS], *argv = m->max_argc < FEW_ARGUMENTS ? few : xmalloc((m->max_argc + 1) * sizeof *argv);
    bool all = true;
    for (uint32_t i = 0; i < m->n && all; i++) {
        all = run_one(c, t, m, &r, argv);
        if (t->prepared_bytes > LIMIT_UNIT_BYTES) {
            transaction_abort(t, SLICE_LIT("-LIMIT the transaction's messages, lock operations or replies are too "
                                           "large: nothing was done\r\n"));
            break;
        }
    }
    if (argv != few) {
        free(argv);
    }
    return all;
}

static void notify_prepared(const struct call *exec)
{
    services_each (s) {
        if ((*s)->txn_ops != NULL && (*s)->txn_ops->on_submit != NULL) {
            (*s)->txn_ops->on_submit(exec->n, exec->conn);
        }
    }
}

/* Shows the queued commands to MONITOR clients. As in Redis, they appear when they are executed, just before EXEC. */
static void feed_monitors(const struct call *exec, const struct transaction *t, const struct multi_state *m)
{
    struct reader r = reader_of(buf_slice(&m->commands));
    slice_t *argv = xmalloc((m->max_argc + 1) * sizeof *argv);
    for (uint32_t i = 0; i < m->n; i++) {
        struct call c = {.n = exec->n, .conn = exec->conn, .argv = argv, .argc = next_argv(&r, argv)};
        c.cmd = command_find(c.n->doors, argv[0]);
        monitors_feed(&c, conn_slot(c.conn, t->first + i)->db);
    }
    free(argv);
}

/* Returns true if a service in the transaction relies on cached information that may be stale, so that a retry could
 * succeed. */
static bool may_retry(const struct transaction *t)
{
    bool may = false;
    for (uint32_t id = 0; id < SERVICE_IDS && !may; id++) {
        may = t->all[id].len > 0 && service_by_id((uint8_t)id)->txn_ops->on_refused != NULL;
    }
    return may;
}

static void refuse(struct call *c, const struct transaction *t)
{
    if (t->error.len > 0) {
        buf_clear(c->reply);
        buf_append_slice(c->reply, buf_slice(&t->error));
    } else if (t->unsupported) {
        call_error(c, "ERR", "a command has an option that cannot be part of a transaction: nothing was done");
    } else if (c->n->layout.messages_apart) {
        call_error(c, "CROSSGROUP", SPLIT_TRANSACTION_TEXT);
    } else {
        call_error(c, "CROSSGROUP",
                   "the names of this transaction live in different groups: nothing was done. " CROSSGROUP_HINT);
    }
}

/* Chooses the transaction's group. Returns false if EXEC must wait for the earlier commands of its connection. The
 * slots after its own, which call_alone() counts too, belong to the transaction. */
static bool place(struct call *c, struct transaction *t)
{
    if (t->format->place(t)) {
        c->again = !call_alone(c) && c->conn->first_slot < c->slot;
    }
    return !c->again;
}

void exec_begin(struct call *c, struct multi_state *m)
{
    const struct transaction_format *format = services_transaction_format();
    bool is_mixed = m->has_services && !m->runs_alone && !m->is_held && format->mixes_services(c->n, c->conn);
    if (!m->runs_alone && (is_mixed || !m->has_services) && !format->may_begin(c)) {
        return;
    }
    m->exec_ms = m->exec_ms != 0 ? m->exec_ms : c->n->now_ms;
    struct transaction *t = xmalloc(sizeof *t);
    *t = (struct transaction){.format = format,
                              .began_ms = c->n->now_ms,
                              .args_bytes = m->args_bytes,
                              .n = c->n,
                              .conn = c->conn->id,
                              .slot = c->slot,
                              .first = c->conn->next_slot,
                              .is_mixed = is_mixed,
                              .is_held = m->is_held,
                              .db = c->conn->db};
    list_push_back(&c->n->doors->transactions, &t->link);
    array_reserve(t->parts, t->cap_parts, m->n);
    buf_reserve(&t->steps, m->commands.len + (size_t)m->n * STEP_HEAD_BYTES);
    if (!run_all(c, t, m) || !place(c, t)) {
        discard_replies(c->n, c->conn, t);
        c->conn->next_slot = t->first;
        /* EXEC will run again. A failed rights check in run_one() may have set multi_refused, which would abort that
         * attempt. Only a refusal at the time when a command is queued should do that. */
        c->conn->multi_refused = false;
        c->conn->alone |= is_mixed; /* The service that it waits for resumes only such a connection. */
        c->again = true;
        transaction_free(t);
        return;
    }
    notify_prepared(c);
    cross_slot_count(c->n, CROSS_SLOT_TRANSACTION, t->slots.several && m->until_ms == 0);
    if (m->until_ms == 0 && !list_empty(&c->n->doors->monitors)) {
        feed_monitors(c, t, m);
    }
    m->until_ms = m->until_ms != 0 ? m->until_ms : c->n->now_ms + c->n->opt.request_timeout_ms;
    if (t->error.len > 0 || t->unsupported || t->cross_group) {
        discard_replies(c->n, c->conn, t);
        refuse(c, t);
    } else if (t->has_ops) {
        if (may_retry(t)) {
            t->multi_state = *m;
            *m = (struct multi_state){0};
        }
        format->submit(c, t);
        return;
    } else { /* This node has answered all commands by itself, so there is nothing to submit. */
        c->later = true;
        reply_all(c->n, c->conn, t, SLICE_NONE);
    }
    transaction_free(t);
}
