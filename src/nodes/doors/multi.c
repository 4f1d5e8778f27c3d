/* MULTI, DISCARD, EXEC and UNWATCH: what a connection keeps until it says what is to become of it. WATCH is the
 * cache's, since it is about keys.
 *
 * A command is looked at when it comes: what cannot be part of a transaction is refused there, and EXEC then does
 * nothing, as in Redis. */
#include "nodes/doors/transaction.h"

#include "nodes/base_node/rules.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

static struct bundle *bundle_of(struct conn *c)
{
    if (c->bundle == NULL) {
        c->bundle = xcalloc(1, sizeof *c->bundle);
    }
    return c->bundle;
}

void bundle_end(struct node *n, struct conn *c)
{
    struct bundle *m = c->bundle;
    c->multi = c->multi_refused = false;
    if (m != NULL) {
        n->doors->owed_bytes -= c->bundle_bytes;
        c->bundle_bytes = 0;
        buf_fini(&m->words);
        buf_fini(&m->watched);
        free(m);
        c->bundle = NULL;
    }
}

static void hold(struct node *n, struct conn *c)
{
    size_t bytes = c->bundle->words.len + c->bundle->watched.len;
    n->doors->owed_bytes += bytes - c->bundle_bytes;
    c->bundle_bytes = bytes;
}

bool bundle_watches_much(const struct conn *c)
{
    return c->bundle != NULL && c->bundle->watched.len > LIMIT_VALUE_BYTES;
}

void bundle_watch(struct node *n, struct conn *c, uint32_t group, uint8_t service, slice_t op)
{
    struct buf *w = &bundle_of(c)->watched;
    buf_put_u32(w, group);
    buf_put_u8(w, service);
    buf_put_bytes(w, op);
    hold(n, c);
}

/* True: it cannot be a part of a transaction, or this cluster has none yet. */
static bool refuse(struct call *c, const struct bundle *m, size_t bytes)
{
    char name[COMMAND_NAME_MAX + 1];
    command_lower(c->cmd, name);
    uint32_t rules = consensus_doubts(c->n->opt.protocol) ? RULES_TRANSACTIONS_DOUBTED : RULES_TRANSACTIONS;
    if (c->n->rules < rules) {
        call_error(c, "LOADING",
                   "not done: transactions need version %u of the cluster, which has %u: retry if it was started just "
                   "now, else upgrade every node and send CLUSTER.UPGRADE",
                   rules, c->n->rules);
    } else if (!(c->cmd->flags & CMD_TOGETHER)) {
        call_error(c, "ERR", "not done: '%s' cannot be part of a transaction; send it without MULTI", name);
    } else if (m->n == LIMIT_TRANSACTION_COMMANDS || bytes > LIMIT_COMMAND_BYTES) {
        call_error(c, "LIMIT", "not done: a transaction has at most %d commands and %d MiB", LIMIT_TRANSACTION_COMMANDS,
                   LIMIT_COMMAND_BYTES >> 20);
    } else {
        return false;
    }
    return true;
}

bool bundle_add(struct call *c, struct bundle *m)
{
    size_t bytes = sizeof(uint32_t);
    for (uint32_t i = 0; i < c->argc; i++) {
        bytes += sizeof(uint32_t) + c->argv[i].len;
    }
    if (refuse(c, m, m->words.len + bytes)) {
        return false;
    }
    buf_put_u32(&m->words, c->argc);
    for (uint32_t i = 0; i < c->argc; i++) {
        buf_put_bytes(&m->words, c->argv[i]);
    }
    m->n++;
    return true;
}

bool bundle_keeps(struct call *c)
{
    struct conn *conn = c->conn;
    if (!conn->multi || c->cmd->flags & CMD_IN_MULTI) {
        return false;
    }
    struct bundle *m = bundle_of(conn);
    if (bundle_add(c, m)) {
        hold(c->n, conn);
        resp_simple(c->reply, "QUEUED");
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
    struct bundle *m = c->conn->bundle;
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
        bundle_end(c->n, c->conn);
    }
}

static void handle_discard(struct call *c)
{
    if (!c->conn->multi) {
        call_error(c, "ERR", "DISCARD without MULTI");
        return;
    }
    bundle_end(c->n, c->conn);
    resp_simple(c->reply, "OK");
}

static void handle_unwatch(struct call *c)
{
    if (c->conn->bundle != NULL && !c->conn->multi) {
        bundle_end(c->n, c->conn);
    }
    resp_simple(c->reply, "OK");
}

static const struct command ROWS[] = {
    {"MULTI", 1, CMD_FAST | CMD_IN_MULTI, handle_multi, "transactions",
     "Begins a transaction: the commands up to EXEC are done together or not at all. Their names must share a group.",
     "", "0.4.0", NO_NAMES},
    {"EXEC", 1, CMD_IN_MULTI | CMD_ALONE, handle_exec, "transactions",
     "Does what came since MULTI, as one entry of the log, and returns all replies; nothing and null if a watched key "
     "has changed.",
     "", "0.4.0", NO_NAMES},
    {"DISCARD", 1, CMD_FAST | CMD_IN_MULTI, handle_discard, "transactions",
     "Forgets what came since MULTI, and what was watched.", "", "0.4.0", NO_NAMES},
    {"UNWATCH", 1, CMD_FAST | CMD_TOGETHER, handle_unwatch, "transactions", "Watches no keys any more.", "", "0.4.0",
     NO_NAMES},
};
const struct command_rows multi_rows = COMMAND_ROWS(ROWS);
