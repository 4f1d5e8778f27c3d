/* Implements MULTI, EXEC, DISCARD and UNWATCH, and queues the commands of a transaction. WATCH belongs to the cache
 * service, because it concerns keys.
 *
 * Each command is checked when it is queued. As in Redis, one that cannot be part of a transaction is refused
 * immediately, and EXEC then aborts. */
#include "nodes/doors/transactions/transaction.h"

#include "nodes/replicated/access/absent_commands.h"
#include "nodes/doors/after_commit.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/parked_call.h"
#include "nodes/doors/server/cmd_waitaof.h"
#include "nodes/replicated/engine/request_memory.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/compare.h"
#include "utils/database.h"
#include "utils/hash.h"
#include "utils/limits.h"

#include <stdlib.h>

/* The queue begins with this capacity, so that a short transaction does not have to move it. */
enum { FIRST_CAPACITY_BYTES = 512 };

/* What a queued command or a watched key counts beyond its arguments, because EXEC needs memory for each. */
enum { STEP_MEMORY_BYTES = 64 };

/* What each argument of a lock or queue command counts in addition, because it may become a message or a request. */
enum { ITEM_MEMORY_BYTES = 256 };

/* How long the reply to a queued command may wait for this node's replica. */
enum { CATCH_UP_MS = 20 };

static struct multi_state *multi_state_of(struct conn *c)
{
    if (c->multi_state == NULL) {
        c->multi_state = xmalloc(sizeof *c->multi_state);
        *c->multi_state = (struct multi_state){.commands = {xmalloc(FIRST_CAPACITY_BYTES), 0, FIRST_CAPACITY_BYTES}};
    }
    return c->multi_state;
}

void multi_state_reset(struct node *n, struct conn *c)
{
    struct multi_state *m = c->multi_state;
    c->multi = c->multi_refused = false;
    if (m != NULL) {
        n->doors->owed_bytes -= c->multi_bytes;
        c->multi_bytes = 0;
        buf_fini(&m->commands);
        buf_fini(&m->watched);
        free(m);
        c->multi_state = NULL;
    }
}

/* Updates the connection's memory accounting after its transaction state has grown. */
static void update_multi_bytes(struct node *n, struct conn *c)
{
    size_t bytes = c->multi_state->commands.len + c->multi_state->added_bytes + c->multi_state->watched.len;
    n->doors->owed_bytes += bytes - c->multi_bytes;
    c->multi_bytes = bytes;
}

bool multi_watch_is_full(const struct call *c)
{
    size_t bytes = c->conn->multi_state != NULL ? c->conn->multi_state->watched.len : 0;
    for (uint32_t i = 1; i < c->argc; i++) {
        bytes += STEP_MEMORY_BYTES + c->argv[i].len;
    }
    return bytes > LIMIT_UNIT_BYTES || bytes > client_memory_per_request(c->n);
}

void multi_watch(struct node *n, struct conn *c, uint32_t group, slice_t key, uint64_t index, uint8_t was)
{
    struct buf *w = &multi_state_of(c)->watched;
    buf_put_u32(w, group);
    buf_put_bytes(w, key);
    buf_put_u64(w, index);
    buf_put_u8(w, was);
    c->multi_state->watched_keys = 0;
    /* EXEC will wait for another group first. */
    c->multi_state->runs_alone |= (was & WATCH_UNPLACED) != 0;
    update_multi_bytes(n, c);
}

static void put_watched_hashes(const struct node *n, const struct conn *c, struct buf *hashes)
{
    struct reader r = reader_of(c->multi_state != NULL ? buf_slice(&c->multi_state->watched) : SLICE_NONE);
    while (reader_left(&r) > 0) {
        reader_u32(&r);
        buf_put_u64(hashes, hash_bytes(n->hash_key, reader_bytes(&r)));
        reader_u64(&r);
        reader_u8(&r);
    }
}

static int compare_hashes(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(uint64_t));
}

static uint64_t count_watched(const struct node *n, const struct conn *c)
{
    struct buf hashes = {0};
    if (c != NULL) {
        put_watched_hashes(n, c, &hashes);
    } else {
        list_each (it, &n->doors->all) {
            put_watched_hashes(n, CONTAINER_OF(it, struct conn, all), &hashes);
        }
    }
    if (hashes.len == 0) {
        return 0;
    }
    uint64_t count = 1;
    qsort(hashes.ptr, hashes.len / sizeof(uint64_t), sizeof(uint64_t), compare_hashes);
    for (size_t at = sizeof(uint64_t); at < hashes.len; at += sizeof(uint64_t)) {
        count += compare_hashes(hashes.ptr + at - sizeof(uint64_t), hashes.ptr + at) != 0;
    }
    buf_fini(&hashes);
    return count;
}

/* A connection's count is kept, because CLIENT LIST and ACL LOG may describe it thousands of times in one turn. */
uint64_t multi_count_watched(const struct node *n, const struct conn *c)
{
    struct multi_state *m = c != NULL ? c->multi_state : NULL;
    if (m == NULL) {
        return count_watched(n, c);
    }
    if (m->watched_keys == 0) {
        m->watched_keys = count_watched(n, c);
    }
    return m->watched_keys;
}

/* Returns the memory that EXEC needs for a command, beyond its arguments. */
static uint64_t added_bytes_of(const struct call *c)
{
    bool uses_service = c->cmd->flags & (CMD_READ | CMD_WRITE) && !command_uses_engine(c->cmd);
    return STEP_MEMORY_BYTES + call_expansion(c) + (uses_service ? (c->argc - 1ULL) * ITEM_MEMORY_BYTES : 0);
}

/* Returns true, with an error in c->reply, if the transaction has no room for a command with `bytes` of arguments. */
static bool is_full(struct call *c, const struct multi_state *m, size_t bytes)
{
    const struct version_limits *limits = doors_limits(c->n);
    size_t queued = m->commands.len + bytes + (1 + (size_t)c->argc) * sizeof(uint32_t);
    uint64_t args_bytes = m->args_bytes + bytes + call_expansion(c);
    /* EXEC makes several copies, and a gateway may spend half of its memory on clients. */
    uint64_t own_limit =
        c->n->opt.script_memory_bytes != 0 ? max_u64(c->n->opt.script_memory_bytes / 2, REQUEST_BYTES_MIN) : UINT64_MAX;
    if (c->n->opt.is_gateway && args_bytes > own_limit && own_limit < limits->unit_bytes) {
        call_error(c, "LIMIT",
                   "the transaction has more than %u MiB: nothing will be done, split it or raise SCRIPT_MEMORY at "
                   "this gateway",
                   (unsigned)(own_limit >> 20));
    } else if (args_bytes > limits->unit_bytes) {
        call_error(c, "LIMIT", "the arguments of a transaction may have at most %u MiB: nothing will be done",
                   limits->unit_bytes >> 20);
    } else if (queued + m->watched.len + m->added_bytes + added_bytes_of(c) > client_memory_per_request(c->n)) {
        call_error(c, "LIMIT",
                   "the transaction needs more memory than one client may use (CLIENT_MEMORY): nothing will be done");
    } else {
        return false;
    }
    return true;
}

/* Returns true, with an error in c->reply, if the command cannot be added to the transaction. `bytes` is the sum of
 * the command's arguments. */
static bool refuse(struct call *c, const struct multi_state *m, size_t bytes)
{
    if (!(c->cmd->flags & CMD_TXN_OK)) {
        if (waitaof_is_refused(c)) {
            return true;
        }
        if (!after_commit_accepts(c)) {
            char name[COMMAND_NAME_MAX + 1];
            command_lower_name(c->cmd, name);
            const char *reason = absent_command_reason(c->argv[0]);
            call_error(c, "ERR", NOT_IN_TRANSACTION_TEXT ": '%s'; %s", name,
                       reason != NULL ? reason : "send it without MULTI");
            return true;
        }
    }
    return is_full(c, m, bytes) || !engine_fits_transaction(c, "ERR");
}

uint32_t multi_database(const struct conn *c, const struct multi_state *m)
{
    return m != NULL && m->selects ? m->database : c->db;
}

bool multi_state_add(struct call *c, struct multi_state *m)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < c->argc; i++) {
        bytes += c->argv[i].len;
    }
    if (refuse(c, m, bytes)) {
        return false;
    }
    buf_put_u32(&m->commands, c->argc);
    for (uint32_t i = 0; i < c->argc; i++) {
        buf_put_bytes(&m->commands, c->argv[i]);
    }
    uint32_t database;
    if (c->argc == 2 && database_number(c->argv[1], &database) && strcmp(c->cmd->name, "SELECT") == 0) {
        m->selects = true;
        m->database = (uint8_t)database;
    }
    m->n++;
    m->args_bytes += bytes + call_expansion(c);
    m->added_bytes += added_bytes_of(c);
    m->max_argc = c->argc > m->max_argc ? c->argc : m->max_argc;
    /* XREAD and XREADGROUP cannot block in a transaction, so the engine always executes them. */
    bool reads_streams = c->cmd->traits & TRAIT_TAKES_TURN && strcmp(c->cmd->group, "stream") == 0;
    bool is_service = c->cmd->may_join != NULL && c->cmd->flags & CMD_TXN_OK;
    m->has_services |= is_service;
    m->runs_alone |= !command_uses_engine(c->cmd) && !reads_streams && !is_service;
    return true;
}

/* A full memory refuses a command when it is queued, as in Redis. This node's replica must then be up to date, so the
 * reply waits briefly for it, once in a transaction. In any doubt the command is queued, because EXEC checks again. */
static void reply_queued(struct call *c, struct parked_call *parked)
{
    static const struct parked_kind kind = {.size = sizeof(struct parked_call), .run = reply_queued};
    struct conn *conn = c->conn;
    bool is_behind = false;
    bool full =
        c->slot == conn->first_slot && !c->large && conn->multi_state != NULL && predict_out_of_memory(c, &is_behind);
    if (full && !is_behind) {
        call_error(c, "OOM", "command not allowed when used memory > 'maxmemory'.");
        tenants_refuse(&c->n->tenants, c->reply, conn->db != 0 ? conn->db : database_of(c->argv[1]), RESOURCE_KEYS);
        call_note_write_bytes(c);
        conn->multi_refused = true;
    } else if (full && (parked != NULL ? c->n->now_ms < parked->began_ms + CATCH_UP_MS
                                       : !conn->multi_state->has_waited && call_alone(c))) {
        conn->multi_state->has_waited = true;
        call_park(c, &kind, &c->n->doors->put_off);
        doors_wake(c->n, c->n->now_ms + 1);
    } else {
        buf_append_slice(c->reply, SLICE_LIT("+QUEUED\r\n"));
    }
}

bool multi_add_command(struct call *c)
{
    struct conn *conn = c->conn;
    if (!conn->multi || c->cmd->flags & CMD_NOT_QUEUED) {
        return false;
    }
    struct multi_state *m = multi_state_of(conn);
    if (multi_state_add(c, m)) {
        update_multi_bytes(c->n, conn);
        reply_queued(c, NULL);
    } else {
        conn->multi_refused = true;
    }
    return true;
}

static void handle_multi(struct call *c)
{
    if (c->conn->multi) {
        call_error(c, "ERR", "MULTI calls can not be nested");
        return;
    }
    c->conn->multi = true;
    c->conn->multi_refused = false;
    resp_simple(c->reply, "OK");
}

static void handle_exec(struct call *c)
{
    struct multi_state *m = c->conn->multi_state;
    if (!c->conn->multi) {
        call_error(c, "ERR", "EXEC without MULTI");
        return;
    }
    if (c->conn->multi_refused) {
        call_error(c, "EXECABORT", "Transaction discarded because of previous errors.");
    } else if (m == NULL) {
        resp_array(c->reply, 0);
    } else {
        exec_begin(c, m);
    }
    if (!c->again) {
        multi_state_reset(c->n, c->conn);
    }
}

void multi_on_error(struct call *c)
{
    if (!c->conn->safe_multi || c->cmd == NULL) {
        return;
    }
    if (c->cmd->fn == handle_multi) {
        c->conn->multi = c->conn->multi_refused = true;
    } else if (c->cmd->fn == handle_exec) {
        multi_state_reset(c->n, c->conn);
    }
}

bool multi_exec_may_overlap(const struct call *c)
{
    const struct multi_state *m = c->conn->multi_state;
    return c->cmd->fn == handle_exec && m != NULL && m->n > 0 && !m->runs_alone &&
           (!m->has_services || services_transaction_format()->mixes_services(c->n, c->conn));
}

static void handle_discard(struct call *c)
{
    if (!c->conn->multi) {
        call_error(c, "ERR", "DISCARD without MULTI");
        return;
    }
    multi_state_reset(c->n, c->conn);
    resp_simple(c->reply, "OK");
}

static void handle_unwatch(struct call *c)
{
    if (c->conn->multi_state != NULL && !c->conn->multi) {
        multi_state_reset(c->n, c->conn);
    }
    resp_simple(c->reply, "OK");
}

static const struct command ROWS[] = {
    {"MULTI", 1, CMD_FAST | CMD_NOT_QUEUED, handle_multi, "transactions",
     "Starts a transaction: the commands up to EXEC are executed atomically. With KEYSPACE=sharded, their names must "
     "be in one Raft group.",
     "", "0.4.0", FEATURE_ENGINE, NO_NAMES},
    {"EXEC", 1, CMD_NOT_QUEUED, handle_exec, "transactions",
     "Executes the commands queued since MULTI as one log entry and returns their replies. If a watched key has "
     "changed, executes nothing and returns null.",
     "", "0.4.0", FEATURE_ENGINE, NO_NAMES},
    {"DISCARD", 1, CMD_FAST | CMD_NOT_QUEUED, handle_discard, "transactions",
     "Discards the commands queued since MULTI, and unwatches all keys.", "", "0.4.0", FEATURE_ENGINE, NO_NAMES},
    {"UNWATCH", 1, CMD_FAST | CMD_TXN_OK, handle_unwatch, "transactions", "Stops watching all keys.", "", "0.4.0",
     FEATURE_ENGINE, NO_NAMES},
};
const struct command_table multi_rows = COMMAND_TABLE(ROWS);
