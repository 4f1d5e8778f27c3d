/* Handles the reply to a batch: delivers the result of each unit, or returns the unit to its client's queue. */
#include "nodes/cache_node/doors/gateway_tracking.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/full_disk_admission.h"
#include "nodes/keyspace/host/no_op_flags.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/keyspace/routing/client_queue_internal.h"

#include "nodes/doors/auth/audit.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/keyspace/host/script_calls.h"
#include "nodes/keyspace/routing/route_internal.h"
#include "nodes/replicated/engine/script_placement.h"
#include "nodes/replicated/engine/scripting.h"
#include "nodes/replicated/engine/unit_notes.h"
#include "nodes/keyspace/routing/line_command.h"
#include "nodes/keyspace/routing/split_script.h"
#include "nodes/keyspace/routing/stream_fetch.h"
#include "nodes/keyspace/routing/poll_history.h"
#include "nodes/service_calls.h"
#include "utils/hash.h"
#include "utils/mutant.h"

#include <stdlib.h>
#include <string.h>

void client_queue_note_sender(struct client_queue *q)
{
    enum { SENDERS_BYTES = 8192 };
    const struct conn *c = conn_find(q->n, q->conn);
    uint64_t hash = c == NULL          ? 0
                    : c->name.len == 0 ? (uintptr_t)c->account
                                       : hash_bytes((uintptr_t)c->account, buf_slice(&c->name));
    if (c == NULL || hash == q->sender_hash) {
        return;
    }
    struct reader old = reader_of(buf_slice(&q->senders));
    while (reader_left(&old) > (client_queue_is_busy(c) ? SENDERS_BYTES : 0)) {
        reader_u64(&old);
        reader_bytes(&old);
    }
    buf_consume(&q->senders, q->senders.len - reader_left(&old));
    struct buf who = {0};
    audit_who(&who, c);
    buf_put_u64(&q->senders, q->order.added);
    buf_put_bytes(&q->senders, buf_slice(&who));
    buf_fini(&who);
    q->sender_hash = hash;
}

static slice_t sender_of(const struct pending_unit *u)
{
    slice_t who = SLICE_LIT(" user=? addr=?");
    for (struct reader r = reader_of(buf_slice(&u->queue->senders));
         reader_left(&r) > 0 && reader_u64(&r) <= u->item.number;) {
        who = reader_bytes(&r);
    }
    return who;
}

static void return_unit(struct pending_unit *u)
{
    u->bytes[0] &= (uint8_t)~UNIT_LINE;
    send_order_return(&u->queue->order, &u->item);
    change_work(u->queue, (int64_t)unit_work(u));
    client_queue_unit_landed(u->queue);
}

static void finish_unit(struct pending_unit *u)
{
    struct client_queue *q = u->queue;
    q->passed_over = false;
    pending_unit_free(u);
    client_queue_unit_landed(q);
}

static void send_error(struct node *n, const struct pending_unit *u, struct reply error)
{
    if (u->route.done != NULL) {
        u->route.done(n, u->route.arg, error);
    } else if (u->route.transaction != NULL) {
        transaction_finish(u->route.transaction, error, false);
    } else if (u->route.request != NULL) {
        request_finish_detached(n, u->route.request, error);
    } else {
        doors_cache_reply(n, u->route.cookie, error.bytes);
    }
}

static struct unit unit_of(const struct pending_unit *u)
{
    struct unit unit;
    unit_decode(slice_of(u->bytes, u->len), &unit);
    return unit;
}

/* Returns true if the batch may have been refused only because other units in it need space on disk or in memory. */
static bool refused_for_others(const struct open_batch *b, const struct pending_unit *u, struct reply error)
{
    enum error_word word;
    bool others = u->route.reads_only ? b->class != CLASS_READS : u->route.frees && !(b->flags & BATCH_FREES);
    return others && !u->route.needs_log && error.kind == REPLY_REFUSED && error_find(error.bytes, &word) &&
           (word == ERROR_FULL || word == ERROR_BUSY);
}

/* Returns true if a full disk has refused the batch as a whole, and may accept this unit. */
static bool may_pass_alone(struct node *n, const struct open_batch *b, const struct pending_unit *u, struct reply error)
{
    enum error_word word;
    struct unit unit = unit_of(u);
    return b->n > 1 && u->route.followers == 0 && !(unit.flags & UNIT_CONTINUES) && error.kind == REPLY_REFUSED &&
           error_find(error.bytes, &word) && word == ERROR_FULL && (u->route.frees || unit_may_fit_full_disk(n, &unit));
}

/* Gives a unit its error. */
static void report_failure(struct node *n, const struct pending_unit *u, struct reply error)
{
    struct buf no_leader = {0};
    struct unit unit = unit_of(u);
    bool uncertain = error.kind == REPLY_UNCERTAIN;
    if (uncertain && (u->route.reads_only || (u->route.request != NULL && u->route.request->kind == REQUEST_READ))) {
        route_no_leader(n, &no_leader);
        error = (struct reply){REPLY_REFUSED, buf_slice(&no_leader)};
    }
    if (unit.flags & UNIT_LINE && uncertain) {
        line_write_notify(n, &unit, 0);
    }
    send_error(n, u, error);
    if (unit.flags & UNIT_LINE) {
        line_write_failed(n, u->route.group, &unit, uncertain);
    }
    buf_fini(&no_leader);
}

void client_queue_fail_waiting(struct client_queue *q)
{
    list_remove(&q->ready);
    q->order.in_flight++; /* This keeps the callbacks from freeing the queue. */
    while (!list_empty(&q->order.waiting)) {
        struct pending_unit *u = first_unit(&q->order.waiting);
        list_remove(&u->item.link);
        change_work(q, -(int64_t)unit_work(u));
        report_failure(q->n, u, reply_from_resp(SLICE_LIT("-ERR the connection has closed: nothing was done\r\n")));
        pending_unit_free(u);
    }
    client_queue_unit_landed(q);
}

/* Handles a unit whose request has failed. */
static void fail_unit(struct node *n, const struct open_batch *b, struct pending_unit *u, struct reply error)
{
    struct unit unit = unit_of(u);
    bool for_others = refused_for_others(b, u, error);
    u->queue->order.is_open = false; /* This batch no longer stands for those before it, which may still be resent. */
    if (for_others || may_pass_alone(n, b, u, error)) {
        u->route.alone = !for_others;
        if (unit.flags & UNIT_LINE) {
            line_write_failed(n, b->group, &unit, false);
        }
        u->queue->refused = true;
        return_unit(u);
        return;
    }
    report_failure(n, u, error);
    finish_unit(u);
}

/* Tracks the keys that a unit has read. The units of an MGET are tracked after the last one, so that an invalidation
 * does not precede their common reply. Each keeps its own index, because a large MGET is read in several batches. */
static void track_unit(struct node *n, const struct pending_unit *u, slice_t keys, uint64_t index, uint64_t slot)
{
    struct client_queue *q = u->queue;
    struct conn *c = conn_find(n, q->conn);
    buf_put_u64(&q->keys_read, index);
    buf_put_bytes(&q->keys_read, keys);
    if (u->route.followers > 0) {
        return;
    }
    bool fetched_first = has_ask(&u->route) && u->route.reads_only && !n->opt.cache_back;
    for (struct reader r = reader_of(buf_slice(&q->keys_read)); c != NULL && reader_left(&r) > 0;) {
        uint64_t read_at = reader_u64(&r);
        slice_t read = reader_bytes(&r);
        track_unsent_keys(n, c, slot, read);
        if (node_group_serves(n, u->route.group, SERVICE_CACHE)) {
            (fetched_first ? track_copied_keys : track_keys_read)(n, c, read, read_at);
        } else {
            track_uncopied_keys(n, c, read);
        }
    }
    buf_fini(&q->keys_read);
}

/* Passes on the keys that the writes and scripts of a unit name. */
static void report_written_keys(struct node *n, const struct pending_unit *u, uint64_t index)
{
    struct buf keys = {0};
    struct step s;
    for (struct reader r = reader_of(unit_of(u).steps); step_next(&r, &s);) {
        const struct command *cmd = s.kind == STEP_COMMAND ? engine_find_command(n, s.few[0]) : NULL;
        if (cmd != NULL && cmd->flags & CMD_WRITE) {
            struct step_arguments arguments;
            step_arguments_init(&arguments, &s);
            route_find_keys(n, &(struct engine_call){.cmd = cmd, .argv = arguments.argv, .argc = s.argc, .db = s.db},
                            &keys);
            step_arguments_fini(&arguments);
        }
    }
    track_keys_written(n, u->queue->conn, buf_slice(&keys), index);
    buf_fini(&keys);
}

/* Returns the last reply slot that the unit fills, or 0 if no client waits for it. */
static uint64_t last_slot_of(struct node *n, const struct pending_unit *u)
{
    const struct transaction *t = u->route.transaction;
    if (t != NULL) {
        return t->first + t->commands - 1;
    }
    const struct cache_ask *ask = has_ask(&u->route) ? cache_ask_find(cache_doors(n), u->route.cookie) : NULL;
    return ask != NULL ? ask->slot : 0;
}

static void deliver_result(struct node *n, struct pending_unit *u, const struct unit_result *result, uint64_t index)
{
    struct client_queue *q = u->queue;
    bool tracks = result->keys_read.len > 0 || q->keys_read.len > 0;
    uint64_t slot = tracks ? last_slot_of(n, u) : 0;
    q->progress_ms = n->now_ms;
    if (track_wants_writes(n) && u->was_logged && result->status != UNIT_REFUSED &&
        result->status != UNIT_WATCH_FAILED) {
        report_written_keys(n, u, index);
    }
    /* A later command of the same entry may have changed what the unit has read. */
    index -= u->was_logged && !MUTANT("TRACKING_SAME_ENTRY");
    cache_doors(n)->result_index = index;
    if (result->status == UNIT_REFUSED) {
        send_error(n, u, (struct reply){REPLY_REFUSED, result->body});
    } else if (u->route.done != NULL) {
        u->route.done(n, u->route.arg, reply_result(result->body));
    } else if (u->route.transaction != NULL) {
        transaction_finish(u->route.transaction, reply_result(result->body), result->status == UNIT_WATCH_FAILED);
    } else if (u->route.request != NULL) {
        request_finish_detached(n, u->route.request, reply_result(result->body));
    } else {
        doors_cache_reply(n, u->route.cookie, result->body);
    }
    cache_doors(n)->result_index = 0;
    if (tracks) {
        track_unit(n, u, result->keys_read, index, slot);
    }
}

/* Replaces a unit with one that carries these scripts and has no omitted ones. */
static struct pending_unit *add_scripts(struct pending_unit *take_u, slice_t texts)
{
    struct unit unit = unit_of(take_u);
    struct unit_route route = take_u->route;
    struct buf info = {0};
    buf_append_slice(&info, unit.script_info);
    buf_append_slice(&info, texts);
    unit.script_info = buf_slice(&info);
    route.omitted_scripts = SLICE_NONE;
    struct pending_unit *u = pending_unit_new(take_u->queue, &unit, &route);
    u->item.number = take_u->item.number;
    buf_fini(&info);
    pending_unit_free(take_u);
    return u;
}

/* Lets the first returned unit answer NOSCRIPT. The calls of the same script after it need no search of their own. */
static void mark_searched(struct client_queue *q)
{
    struct unit first = unit_of(first_unit(&q->order.returned));
    /* The step of a single EVALSHA has the SHA within this many bytes. */
    size_t compared = 3 + 3 * sizeof(uint32_t) + strlen("EVALSHA") + SCRIPT_SHA_BYTES;
    list_each (it, &q->order.returned) {
        struct pending_unit *u = CONTAINER_OF(it, struct pending_unit, item.link);
        struct unit unit = unit_of(u);
        if (!(unit.flags & UNIT_SCRIPTS)) {
            continue;
        }
        if (it != q->order.returned.next &&
            ((unit.flags | first.flags) & UNIT_TRANSACTION || u->route.omitted_scripts.len > 0 ||
             unit.steps.len < compared || first.steps.len < compared ||
             memcmp(unit.steps.ptr, first.steps.ptr, compared) != 0)) {
            return;
        }
        u->bytes[unit.script_info.ptr - u->bytes] |= SCRIPT_INFO_SEARCHED;
    }
}

void client_queue_supply_scripts(struct client_queue *q, slice_t texts, bool some_unknown)
{
    send_order_sort_returned(&q->order);
    struct pending_unit *u = first_unit(&q->order.returned);
    list_remove(&u->item.link);
    change_work(q, -(int64_t)unit_work(u));
    u = add_scripts(u, texts);
    list_push_front(&q->order.returned, &u->item.link);
    change_work(q, (int64_t)unit_work(u));
    if (some_unknown) {
        mark_searched(q);
    }
    client_queue_unit_landed(q);
}

/* Sends a unit again with the scripts that its group lacks. A search for them counts as a request in flight. */
static void find_scripts(struct pending_unit *u, slice_t shas)
{
    struct client_queue *q = u->queue;
    if (u->route.omitted_scripts.len > 0) {
        return_unit(add_scripts(u, u->route.omitted_scripts));
        return;
    }
    q->order.in_flight++;
    return_unit(u);
    scripts_search(q->n, u->route.group, shas, q);
}

void client_queue_finish(struct node *n, struct pending_unit *u, const struct unit_result *result, uint64_t index)
{
    list_remove(&u->item.link);
    if (result->body.len == 0) {
        send_order_return(&u->queue->order, &u->item);
        change_work(u->queue, (int64_t)unit_work(u));
        client_queue_unit_landed(u->queue);
        return;
    }
    deliver_result(n, u, result, index);
    finish_unit(u);
}

/* Returns true if the unit must be retried outside its queue. Its client's later units have been deferred. */
static bool is_handed_back(const struct pending_unit *u, const struct unit_result *result)
{
    enum error_word word;
    return result->status == UNIT_HANDED_BACK || (result->status == UNIT_REFUSED && u->route.may_lack_topic &&
                                                  error_find(result->body, &word) && word == ERROR_NOTOPIC);
}

/* Handles the result of one unit. `grant` says whether the leader has made this node the owner of a UNIT_LINE's key. */
static void complete_unit(struct node *n, struct pending_unit *u, const struct unit_result *result, uint64_t index,
                          const struct line_grant *grant)
{
    struct client_queue *q = u->queue;
    struct unit unit = u->bytes[0] & UNIT_LINE ? unit_of(u) : (struct unit){.flags = u->bytes[0]};
    bool handed_back = result->status != UNIT_DONE && is_handed_back(u, result);
    bool executed = handed_back ? u->route.done != NULL : result->status < UNIT_DEFERRED;
    q->order.is_open &= result->status < UNIT_NEEDS_ENTRIES && !handed_back;
    if (result->status == UNIT_NEEDS_ENTRIES && !(unit.flags & (UNIT_LINE | UNIT_TRANSACTION))) {
        struct incomplete_unit of = {u, u->route.group, index, unit.flags & UNIT_RESP3 ? 3 : 2, u->route.reads_only};
        list_push_back(&q->fetching, &u->item.link);
        stream_fetch_begin(n, &of, result);
        return;
    }
    if (unit.flags & UNIT_LINE && result->before != result->version) {
        line_write_notify(n, &unit, u->route.cookie);
    }
    if (executed) {
        deliver_result(n, u, result, index);
    }
    if (unit.flags & UNIT_LINE) {
        line_write_done(n, u->route.group, &unit, result, grant);
    }
    if (executed) {
        finish_unit(u);
    } else if (result->status == UNIT_NEEDS_SCRIPTS) {
        find_scripts(u, result->body);
    } else if (result->status == UNIT_REDIRECTED) {
        split_script_continue(n, u, result, index);
    } else if (result->status == UNIT_AWAITS_BUDGET && busy_waited_ms(n, q->progress_ms) >= n->opt.request_timeout_ms) {
        send_error(n, u,
                   reply_from_resp(SLICE_LIT("-BUSY long scripts, evictions or a nearly full disk keep the group busy: "
                                             "nothing was done, retry\r\n")));
        finish_unit(u);
    } else {
        u->handed_back = handed_back;
        if (u->handed_back) {
            q->handed_back_unit = u->item.number;
            buf_clear(&q->handed_back_result);
            buf_append_slice(&q->handed_back_result, result->body);
        } else if (result->status == UNIT_NEEDS_LOG) {
            u->route.needs_log = u->route.reads_only;
            u->route.skips_log = false;
            q->set.needed_log = true;
            expect_write(u);
        }
        q->awaits_budget |= result->status == UNIT_AWAITS_BUDGET;
        /* A read that found no room has had its turn, and must not hold up the clients behind it again. */
        q->passed_over &= result->status != UNIT_AWAITS_ROOM;
        return_unit(u);
    }
}

/* Returns true if `body` is exactly one RESP value. Most writes reply with OK, which needs no parsing. */
static bool is_one_value(slice_t body)
{
    return slice_eq(body, SLICE_LIT("+OK\r\n")) || (body.len > 0 && resp_reply_size(body) == body.len);
}

static bool redirection_is_valid(const struct node *n, const struct pending_unit *u, slice_t body)
{
    struct redirection r;
    return u->bytes[0] & UNIT_SCRIPTS && redirection_decode(body, &r) && r.group < n->opt.groups &&
           (r.kind == REDIRECT_RUN || (r.status == UNIT_DONE && !has_ask(&u->route)) || is_one_value(r.body));
}

static bool result_suits_request(const struct node *n, const struct request *request, const struct unit_result *r)
{
    if (r->status != UNIT_DONE && r->status != UNIT_HANDED_BACK) {
        return r->status == UNIT_REFUSED || r->status == UNIT_DEFERRED || r->status == UNIT_AWAITS_BUDGET;
    }
    slice_t payload = buf_slice(&request->payload);
    struct reply_format form = service_by_id(payload.ptr[0])->reply_format(request->kind == REQUEST_READ, payload);
    return reply_matches_format(&form, n->opt.groups, reply_result(r->body));
}

static bool has_script_calls(const struct open_batch *b)
{
    return b->class == CLASS_READS && b->flags & BATCH_SCRIPTS;
}

/* Returns true if the reply has a well-formed result for each unit, and `rest`, which follows the results, has a grant
 * for each UNIT_LINE. If flags of no_op_flags.h precede the grants, it moves them from `rest` to *no_ops. Scripts
 * outside the log have the records of script_calls.h in `rest` instead. */
static bool check_reply(const struct node *n, const struct open_batch *b, struct reader results, struct reader *rest,
                        slice_t *no_ops)
{
    size_t lines = 0;
    list_each (it, (struct list *)&b->units) {
        const struct pending_unit *u = CONTAINER_OF(it, struct pending_unit, item.link);
        struct unit_result r;
        if ((u->after != 0 && !unit_result_next(&results, 0, &r)) || !unit_result_next(&results, u->bytes[0], &r)) {
            return false;
        }
        bool is_resp = r.status == UNIT_REFUSED || (r.status < UNIT_DEFERRED && has_ask(&u->route));
        if (is_resp && !is_one_value(r.body)) {
            return false;
        }
        if (r.status == UNIT_NEEDS_SCRIPTS &&
            (!(u->bytes[0] & UNIT_SCRIPTS) ||
             r.body.len > (size_t)version_limits(CLUSTER_VERSION_NEWEST)->missing_scripts * SCRIPT_SHA_BYTES)) {
            return false;
        }
        if ((r.status == UNIT_REDIRECTED && !redirection_is_valid(n, u, r.body)) ||
            (r.status == UNIT_HANDED_BACK && !u->route.may_hand_back && u->route.request == NULL) ||
            (u->route.request != NULL && !result_suits_request(n, u->route.request, &r))) {
            return false;
        }
        lines += (u->bytes[0] & UNIT_LINE) != 0;
    }
    size_t grant_bytes = lines * LINE_GRANT_BYTES;
    if (n->opt.is_gateway && b->class != CLASS_READS && reader_left(rest) == no_op_flags_size(b->n) + grant_bytes) {
        *no_ops = reader_take(rest, no_op_flags_size(b->n));
    }
    return reader_done(&results) && (has_script_calls(b) || reader_left(rest) == grant_bytes);
}

/* Logs the notes of a result (unit_notes.h), up to the first malformed one. `who` comes from audit_who(). */
static void unit_notes_log(struct node *n, uint32_t group, slice_t notes, slice_t who)
{
    for (struct reader r = reader_of(notes); reader_left(&r) > 0;) {
        struct reader note = reader_of(reader_bytes(&r));
        struct step s;
        bool valid = step_next(&note, &s) && s.kind == STEP_COMMAND && s.argc <= NOTE_ARGUMENTS;
        const struct command *cmd = valid ? engine_find_command(n, s.few[0]) : NULL;
        if (cmd == NULL) {
            return;
        }
        struct buf client = {0}, what = {0};
        buf_append_slice(&client, who);
        audit_database(&client, s.db);
        if (cmd->traits & TRAIT_RUNS_SCRIPT && s.argc == 3) {
            buf_printf(&what, "script %.*s reached %.*s, and was sent by", shown_length(s.few[1]),
                       (const char *)s.few[1].ptr, shown_length(s.few[2]), (const char *)s.few[2].ptr);
            buf_append_slice(&what, buf_slice(&client));
            node_log_text(n, LOG_WARN, ABOUT_GROUP(CEILING, group), buf_slice(&what));
        } else {
            audit_what(&what, &(struct call){.cmd = cmd, .argv = s.few, .argc = s.argc});
            audit_write(n, SLICE_NONE, buf_slice(&client), buf_slice(&what));
        }
        buf_fini(&client);
        buf_fini(&what);
    }
}

void batch_finish(struct node *n, struct open_batch *b, struct reply a, bool resent)
{
    struct reader in = reader_of(a.bytes);
    uint64_t index = reader_u64(&in);
    struct reader results = reader_of(reader_bytes(&in));
    slice_t no_ops = SLICE_NONE;
    uint32_t position = 0;
    if (a.kind == REPLY_RESULT && (!in.ok || !check_reply(n, b, results, &in, &no_ops))) {
        metrics_refused(&n->metrics, REFUSED_ANSWER);
        a = reply_malformed();
    }
    if (a.kind == REPLY_RESULT && has_script_calls(b)) {
        script_calls_receive(n, slice_of(in.p, reader_left(&in)));
    }
    for (bool accepts = true; !list_empty(&b->units); position++) {
        struct pending_unit *u = first_unit(&b->units);
        struct unit_result result;
        struct line_grant grant = {0};
        list_remove(&u->item.link);
        if (a.kind != REPLY_RESULT) {
            fail_unit(n, b, u, a);
            continue;
        }
        if (u->bytes[0] & UNIT_NEW_CLIENT) {
            bool has_guard = u->after != 0 && unit_result_next(&results, 0, &result);
            position += has_guard;
            accepts = overlap_accepts(b, u, has_guard ? result.status : UNIT_DONE, a.bytes, resent);
        }
        unit_result_next(&results, u->bytes[0], &result);
        if (!accepts) {
            return_unit(u);
            continue;
        }
        if (u->bytes[0] & UNIT_LINE) {
            /* The leader treats a resent request as a new write, which invalidates this node's copy. */
            grant = line_grant_read(&in);
            grant.owned = grant.owned && !resent;
        }
        if (result.notes.len > 0) {
            unit_notes_log(n, b->group, result.notes, sender_of(u));
        }
        u->was_logged = b->class != CLASS_READS;
        if (u->route.poll != 0 && u->was_logged) {
            poll_history_record_entry(n, u->route.poll, result.status, no_op_flags_get(no_ops, position));
        } else if (u->route.poll != 0) {
            poll_history_record_attempt(n, u->route.poll, result.status);
        }
        complete_unit(n, u, &result, index, &grant);
    }
    for (struct reader r = reader_of(buf_slice(&b->tracked_writes)); reader_left(&r) > 0;) {
        conn_id_t conn = reader_u64(&r);
        track_write_answered(n, conn, reader_u64(&r));
    }
    buf_fini(&b->tracked_writes);
    list_remove(&b->link);
    free(b);
}
