/* Implements POST /permissions, from which the console learns which of its buttons the user may press. */
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/http_door.h"

#include "utils/database.h"

enum { QUESTIONS_MAX = 1000 };

/* The right to run each of these commands depends only on its first argument. */
static const char *const COMMANDS[] = {"LOCK.FORCE",  "QUEUE.CANCEL",  "QUEUE.DELETE", "QUEUE.DISCARD", "QUEUE.LIMIT",
                                       "QUEUE.PAUSE", "QUEUE.PROMOTE", "QUEUE.PURGE",  "QUEUE.REDRIVE", "QUEUE.RESUME"};

/* Returns true if `question` holds one of COMMANDS and a stored name, on which the user may run it. */
static bool is_allowed(const struct http_call *h, slice_t question)
{
    struct reader r = reader_of(question);
    slice_t command = reader_bytes(&r), stored = reader_bytes(&r), name = database_name(stored);
    for (size_t i = 0; reader_done(&r) && i < sizeof COMMANDS / sizeof *COMMANDS; i++) {
        if (slice_ieq(command, COMMANDS[i])) {
            return access_may_in(h->n, h->conn, database_of(stored), COMMANDS[i], &name);
        }
    }
    return false;
}

static void http_permissions(struct http_call *h)
{
    static const char *const fields[] = {"commands", NULL};
    struct json_in in;
    struct http_answer a = {.status = 200, .type = HTTP_JSON};
    struct buf question = {0};
    size_t count = 0;
    bool read = http_body(h, &in, fields), ok = read && json_list(&in, "commands", QUESTIONS_MAX, &count);
    buf_append_str(&a.body, "{\"allowed\":[");
    for (size_t i = 0; ok && i < count; i++) {
        uint32_t arguments;
        buf_clear(&question);
        ok = json_list_args(&in, "commands", i, 2, &question, &arguments);
        buf_printf(&a.body, "%s%s", i > 0 ? "," : "", ok && is_allowed(h, buf_slice(&question)) ? "true" : "false");
    }
    buf_append_str(&a.body, "]}");
    if (ok) {
        http_send(h, &a);
    } else if (read) {
        http_bad_field(h, &in);
    }
    buf_fini(&a.body);
    buf_fini(&question);
    json_end(&in);
}

static const struct route ROUTES[] = {{"/permissions", METHOD_POST, .fn = http_permissions}};
const struct route_table http_permissions_routes = ROUTE_TABLE(ROUTES);
