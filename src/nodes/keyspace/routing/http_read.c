/* Implements POST /read, which runs several commands that read keys, as a pipeline does (docs/http.md). Unlike POST
 * /txn it is not atomic, so its keys may be in any group, and SCAN and XRANGE work on data of any size.
 *
 * Each command runs in a reply slot of its own through http_command_as(), which checks the user's rights. */
#include "nodes/keyspace/routing/http_read.h"

#include "communication/resp_fields.h"
#include "nodes/doors/gather.h"
#include "nodes/replicated/database_names.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>
#include <string.h>

/* The commands that are accepted. None of their replies contains a map, which put_shortened() relies on. A request may
 * have one of the PAGE_COMMANDS, whose replies can be large, so that the sum of its replies is bounded. */
static const char *const SHORT_COMMANDS[] = {"SELECT", "DBSIZE", "TYPE",  "PTTL", "MEMORY", "STRLEN", "LLEN",
                                             "SCARD",  "ZCARD",  "HPTTL", "HLEN", "XLEN",   NULL};
static const char *const PAGE_COMMANDS[] = {"SCAN",  "GETRANGE", "LRANGE",    "SSCAN", "ZRANGE",
                                            "HSCAN", "XRANGE",   "XREVRANGE", NULL};

struct read_command {
    const struct command *cmd;
    struct buf args; /* each argument with its length */
    uint32_t argc;
    uint8_t db;
    struct buf result; /* JSON */
};

struct read_request {
    struct gather g;
    struct read_command *commands;
    uint32_t n, n_failed;
    uint64_t max_bytes;
    struct buf first_error; /* the RESP reply of the first command, if that is an error */
};

/* --- Replies */

/* Copies a reply. A string of more than max_bytes is replaced by a map with its beginning and its length. */
static void put_shortened(struct buf *out, slice_t reply, uint64_t max_bytes)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    struct buf base64 = {0};
    for (const uint8_t *at = r.p; reader_left(&r) > 0 && resp_next(&r, &v); at = r.p) {
        if (v.type == RT_BULK && v.str.len > max_bytes) {
            buf_clear(&base64);
            json_put_base64(&base64, slice_of(v.str.ptr, max_bytes));
            resp_map(out, 3);
            resp_field_str(out, "encoding", "base64");
            resp_field_bulk(out, "data", buf_slice(&base64));
            resp_field_u64(out, "length", v.str.len);
        } else {
            buf_append(out, at, (size_t)(r.p - at));
        }
    }
    buf_fini(&base64);
}

static void read_take(struct node *n, struct gather *g, uint32_t number, slice_t reply)
{
    struct read_request *x = (struct read_request *)g;
    struct read_command *c = &x->commands[number];
    struct buf stripped = {0}, shortened = {0};
    (void)n;
    if (c->db != 0) {
        reply = database_strip_reply(c->db, c->cmd->names[0].reply_names, reply, &stripped);
    }
    if (reply.len > 0 && reply.ptr[0] == '-') {
        x->n_failed++;
        buf_append_slice(&x->first_error, number == 0 ? reply : SLICE_NONE);
    }
    put_shortened(&shortened, reply, x->max_bytes);
    resp_to_json(&c->result, buf_slice(&shortened), NULL);
    buf_fini(&stripped);
    buf_fini(&shortened);
}

/* The reply is the first error if every command failed. Otherwise it is the response's body, for view_body(). */
static void read_end(struct node *n, struct gather *g, struct buf *reply)
{
    const struct read_request *x = (struct read_request *)g;
    (void)n;
    if (x->n_failed == x->n) {
        buf_append_slice(reply, buf_slice(&x->first_error));
        return;
    }
    buf_append_str(reply, "{\"results\":[");
    for (uint32_t i = 0; i < x->n; i++) {
        buf_append_str(reply, i > 0 ? "," : "");
        buf_append_slice(reply, buf_slice(&x->commands[i].result));
    }
    buf_append_str(reply, "]}");
}

static void view_body(struct http_answer *a, slice_t body)
{
    buf_append_slice(&a->body, body);
}

static const struct http_view BODY_VIEW = {.put = view_body};

static void free_commands(struct read_command *take_commands, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        buf_fini(&take_commands[i].args);
        buf_fini(&take_commands[i].result);
    }
    free(take_commands);
}

static void read_fini(struct gather *g)
{
    struct read_request *x = (struct read_request *)g;
    free_commands(x->commands, x->n);
    buf_fini(&x->first_error);
}

static const struct gather_kind READ = {
    .size = sizeof(struct read_request), .take = read_take, .end = read_end, .fini = read_fini};

/* --- Requests */

/* Returns the command's arguments in a new array, which points into c->args. */
static slice_t *argv_new(const struct read_command *c)
{
    slice_t *argv = xmalloc(c->argc * sizeof *argv);
    struct reader r = reader_of(buf_slice(&c->args));
    for (uint32_t i = 0; i < c->argc; i++) {
        argv[i] = reader_bytes(&r);
    }
    return argv;
}

static bool is_listed(const char *const *names, const struct command *cmd)
{
    while (*names != NULL && strcmp(*names, cmd->name) != 0) {
        names++;
    }
    return *names != NULL;
}

/* Sets c->cmd and counts the command in *pages if it reads a page. Returns false if it has refused the request. */
static bool resolve(struct http_call *h, struct read_command *c, uint32_t *pages)
{
    struct buf error = {0};
    slice_t *argv = argv_new(c);
    struct call call = {.n = h->n, .conn = h->conn, .argc = c->argc, .argv = argv, .reply = &error};
    if (command_resolve(&call) && !is_listed(SHORT_COMMANDS, call.cmd)) {
        if (!is_listed(PAGE_COMMANDS, call.cmd)) {
            call_error(&call, "ERR", "/read does not accept %s: use POST /txn or a Redis client", call.cmd->name);
        } else if (++*pages > 1) {
            call_error(&call, "ERR",
                       "a request may have only one command that returns keys or values: send %s in another request",
                       call.cmd->name);
        }
    }
    c->cmd = call.cmd;
    bool accepted = error.len == 0;
    if (!accepted) {
        conn_slot(h->conn, h->slot)->view = &BODY_VIEW;
        conn_reply(h->n, h->conn, h->slot, buf_slice(&error));
    }
    buf_fini(&error);
    free(argv);
    return accepted;
}

/* Reads and checks all `n` commands, so that none runs if one is invalid. Returns false after a refusal. */
static bool parse_commands(struct http_call *h, struct json_in *in, struct read_command *commands, size_t n)
{
    uint32_t pages = 0;
    for (size_t i = 0; i < n; i++) {
        if (!json_list_args(in, "commands", i, LIMIT_COMMAND_ARGS, &commands[i].args, &commands[i].argc)) {
            http_bad_field(h, in);
            return false;
        }
        if (!resolve(h, &commands[i], &pages)) {
            return false;
        }
    }
    return true;
}

static void run_commands(struct http_call *h, struct read_command *take_commands, uint32_t n, uint64_t max_bytes)
{
    struct call whole = {.n = h->n, .conn = h->conn, .cmd = take_commands[0].cmd, .slot = h->slot};
    struct read_request *x = gather_new(h->n, &READ, &whole);
    x->commands = take_commands;
    x->n = n;
    x->max_bytes = max_bytes;
    conn_slot(h->conn, h->slot)->view = &BODY_VIEW;
    for (uint32_t i = 0; i < n; i++) {
        struct read_command *c = &x->commands[i];
        struct http_call part = *h;
        slice_t *argv = argv_new(c);
        part.slot = conn_alloc_part_slot(h->conn, &x->g, i);
        c->db = h->conn->db;
        http_command_as(&part, c->cmd, argv, c->argc, NULL);
        free(argv);
    }
    gather_go(h->n, &x->g);
}

static void serve_body(struct http_call *h, struct json_in *in)
{
    size_t n = 0;
    uint64_t max_bytes = LIMIT_VALUE_BYTES;
    /* No key is shortened, because max_bytes is at least the length of the longest one. */
    if (!json_list(in, "commands", LIMIT_HTTP_READ_COMMANDS, &n) ||
        !json_count(in, "max_bytes", LIMIT_KEY_BYTES, LIMIT_VALUE_BYTES, &max_bytes)) {
        http_bad_field(h, in);
    } else if (n == 0) {
        http_refuse(h, 400, "ERR", NULL,
                    "commands is missing: it must be a list of commands, each a list of arguments");
    } else {
        struct read_command *commands = xcalloc(n, sizeof *commands);
        if (parse_commands(h, in, commands, n)) {
            run_commands(h, commands, (uint32_t)n, max_bytes);
        } else {
            free_commands(commands, n);
        }
    }
}

static void http_read(struct http_call *h)
{
    static const char *const fields[] = {"commands", "max_bytes", NULL};
    struct json_in in;
    if (http_body(h, &in, fields)) {
        serve_body(h, &in);
    }
    json_end(&in);
}

static const struct route ROUTES[] = {{"/read", METHOD_POST, .fn = http_read}};
const struct route_table http_read_routes = ROUTE_TABLE(ROUTES);
