/* Implements POST /txn, which runs the commands in one HTTP request as a transaction (docs/transactions.md). */
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/connections/client_pause.h"
#include "nodes/doors/http_door.h"
#include "nodes/doors/transactions/multi.h"

#include "nodes/doors/service_api.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

static const struct http_view RESULTS_VIEW = {.member = "results"};

/* Checks one command and queues it in `m`, as after MULTI, so that an invalid command is refused before anything is
 * submitted. Returns false, with the error in doors.scratch, if it is refused. */
static bool add_command(struct http_call *h, struct multi_state *m, slice_t args, uint32_t n)
{
    struct call c = {.n = h->n, .conn = h->conn, .argc = n, .slot = h->slot, .reply = &h->n->doors->scratch};
    slice_t *argv = xmalloc(n * sizeof *argv);
    struct reader r = reader_of(args);
    for (uint32_t i = 0; i < n; i++) {
        argv[i] = reader_bytes(&r);
    }
    c.argv = argv;
    c.large = n > LIMIT_COMMAND_ARGS;
    buf_clear(c.reply);
    bool ok = command_resolve(&c) && !access_refuses_in(&c, multi_database(c.conn, m)) && !client_pause_refuses(&c) &&
              multi_state_add(&c, m);
    free(argv);
    return ok;
}

static void http_txn(struct http_call *h)
{
    static const char *const fields[] = {"commands", NULL};
    struct json_in in;
    struct multi_state m = {0};
    struct buf args = {0};
    size_t n = 0;
    bool read = http_body(h, &in, fields), accepted = true;
    bool ok = read && json_list(&in, "commands", UINT32_MAX, &n);
    if (ok && n == 0) {
        http_refuse(h, 400, "ERR", NULL,
                    "commands is missing: it must be a list of commands, each a list of arguments");
        accepted = read = false;
    }
    for (size_t i = 0; i < n && ok && accepted; i++) {
        uint32_t count;
        buf_clear(&args);
        ok = json_list_args(&in, "commands", i, UINT32_MAX, &args, &count);
        accepted = !ok || add_command(h, &m, buf_slice(&args), count);
    }
    if (read && !ok) {
        http_bad_field(h, &in);
    } else if (read && !accepted) {
        conn_slot(h->conn, h->slot)->view = &RESULTS_VIEW;
        conn_reply(h->n, h->conn, h->slot, buf_slice(&h->n->doors->scratch));
    }
    if (ok && accepted) {
        conn_slot(h->conn, h->slot)->view = &RESULTS_VIEW;
        exec_run(h->n, h->conn, h->slot, &m);
    } else {
        multi_state_fini(&m);
    }
    buf_fini(&args);
    json_end(&in);
}

static const struct route ROUTES[] = {{"/txn", METHOD_POST, .fn = http_txn}};
const struct route_table http_transaction_routes = ROUTE_TABLE(ROUTES);
