/* Implements after_commit.h. */
#include "nodes/doors/after_commit.h"

#include "nodes/doors/auth/audit.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/parked_call.h"
#include "nodes/doors/gateway_doors.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* Other clients get a turn after this many commands. */
enum { COMMANDS_AT_ONCE = 64 };

struct progress {
    struct buf calls; /* Each has a u64 reply slot, a u32 argument count, and the arguments with their lengths. */
    size_t next;      /* the offset of the first call that has not begun */
    uint64_t awaited; /* the first reply slot that may be unfilled */
    uint64_t end;     /* the reply slot after that of the transaction's last command */
    uint32_t commands;
};

struct parked_commit {
    struct parked_call call;
    struct progress progress;
};

bool after_commit_accepts(const struct call *c)
{
    static const char *const names[] = {"CLIENT",      "COMMAND",      "CONFIG",      "INFO", "LATENCY",
                                        "PUBSUB",      "ROLE",         "SLOWLOG",     "WAIT", "WAITAOF",
                                        "UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE"};
    bool listed = false;
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        listed |= strcmp(c->cmd->name, names[i]) == 0;
    }
    /* These would have to affect the transaction's later commands, which have run by then. */
    if (strcmp(c->cmd->name, "CLIENT") == 0 &&
        (slice_ieq(c->argv[1], "REPLY") || slice_ieq(c->argv[1], "CACHING") ||
         (slice_ieq(c->argv[1], "TRACKING") && c->argc > 2 && slice_ieq(c->argv[2], "ON")))) {
        return false;
    }
    return listed && c->conn->kind == DOOR_RESP;
}

void after_commit_add(struct call *c)
{
    struct buf *calls = &c->transaction->after_commit;
    buf_put_u64(calls, c->slot);
    buf_put_u32(calls, c->argc);
    for (uint32_t i = 0; i < c->argc; i++) {
        buf_put_bytes(calls, c->argv[i]);
    }
    c->later = true;
}

static bool is_answered_before(struct conn *conn, struct progress *p, uint64_t slot)
{
    while (p->awaited < slot && conn_slot(conn, p->awaited)->done) {
        p->awaited++;
    }
    return p->awaited >= slot;
}

/* Begins the next call. Returns false if it has to wait. */
static bool begin_next(const struct call *exec, struct progress *p)
{
    struct reader r = reader_of(slice_of(p->calls.ptr + p->next, p->calls.len - p->next));
    struct call c = {
        .n = exec->n, .conn = exec->conn, .slot = reader_u64(&r), .reply = exec->reply, .after_commit = true};
    if (!is_answered_before(c.conn, p, c.slot)) {
        return false;
    }
    c.argc = reader_u32(&r);
    slice_t *argv = xcalloc(c.argc, sizeof *argv);
    for (uint32_t i = 0; i < c.argc; i++) {
        argv[i] = reader_bytes(&r);
    }
    c.argv = argv;
    c.cmd = command_find(c.n->doors, argv[0]);
    buf_clear(c.reply);
    audit_watch(&c);
    if (c.conn->held_bytes > client_memory_per_request(c.n)) {
        call_error(&c, "LIMIT",
                   "the transaction's replies need more memory than one client may use (CLIENT_MEMORY): this command "
                   "was not executed");
    } else {
        if (!c.n->opt.is_gateway || !gateway_refuses_command(&c)) {
            c.cmd->fn(&c); /* These commands have no names that need a database prefix. */
        }
    }
    if (!c.later && !c.again) {
        conn_reply(c.n, c.conn, c.slot, buf_slice(c.reply));
    }
    free(argv);
    p->next = c.again ? p->next : p->calls.len - reader_left(&r);
    return !c.again;
}

static void advance(struct call *exec, struct parked_call *parked)
{
    struct progress *p = &((struct parked_commit *)parked)->progress;
    for (uint32_t i = 0; i < COMMANDS_AT_ONCE && p->next < p->calls.len && begin_next(exec, p); i++) {
    }
    if (is_answered_before(exec->conn, p, p->end)) {
        buf_clear(exec->reply);
        resp_array(exec->reply, p->commands);
        return;
    }
    struct parked_commit *again = call_park(exec, parked->kind, &exec->n->doors->put_off);
    again->progress = *p;
    p->calls = (struct buf){0};
    doors_wake(exec->n, exec->n->now_ms + 1);
}

static void fini(struct parked_call *parked)
{
    buf_fini(&((struct parked_commit *)parked)->progress.calls);
}

void after_commit_run(struct conn *conn, struct transaction *t)
{
    static const struct parked_kind kind = {.size = sizeof(struct parked_commit), .run = advance, .fini = fini};
    struct call exec = {.n = t->n, .conn = conn, .cmd = command_find(t->n->doors, SLICE_LIT("EXEC")), .slot = t->slot};
    struct parked_commit *parked = parked_call_new(&exec, &kind);
    parked->progress = (struct progress){
        .calls = t->after_commit, .awaited = t->first, .end = t->first + t->commands, .commands = t->commands};
    t->after_commit = (struct buf){0};
    parked_call_run(t->n, &parked->call);
}
