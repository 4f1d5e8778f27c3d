/* Builds a node's part of the view "connections" (connections_view.h), which has the data of CLIENT LIST. */
#include "nodes/doors/views/connections_view.h"

#include "communication/json_fields.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/http_door.h"

/* A part may be this many times as large as that of other views, because the console searches it. */
enum { SIZE_FACTOR = 4 };

static void put_connection(const struct node *n, struct buf *b, const struct conn *c, bool blocked)
{
    char command[COMMAND_NAME_MAX + 1] = "";
    if (c->last_command != NULL) {
        command_lower_name(c->last_command, command);
    }
    buf_printf(b, "{\"id\":\"%llu\"", (unsigned long long)c->id);
    json_field_str(b, "address", c->remote);
    json_field_str(b, "protocol", c->kind == DOOR_HTTP ? "http" : c->proto == 3 ? "resp3" : "resp2");
    json_field_string(b, "name", buf_slice(&c->name));
    json_field_string(b, "user", access_user(c));
    json_field_string(b, "library", buf_slice(&c->lib_name));
    json_field_string(b, "library_version", buf_slice(&c->lib_ver));
    json_field_str(b, "last_command", command);
    buf_printf(b, ",\"age_ms\":%llu,\"idle_ms\":%llu,\"db\":%u,\"blocked\":%s,\"subscriptions\":%u}",
               (unsigned long long)(n->now_ms - c->opened_ms), (unsigned long long)(n->now_ms - c->last_ms), c->db,
               blocked ? "true" : "false",
               c->n_subscriptions[SUBSCRIPTION_CHANNEL] + c->n_subscriptions[SUBSCRIPTION_PATTERN] +
                   c->n_subscriptions[SUBSCRIPTION_SHARD]);
}

/* Lists either the blocked connections or the others, as far as the part has room. Adds the listed ones to *rows, and
 * returns the number of all such connections. */
static uint32_t put_rows(struct node *n, struct buf *b, bool blocked, uint32_t *rows)
{
    uint32_t found = 0, max_rows = SIZE_FACTOR * views_rows(n);
    list_each (it, &n->doors->all) {
        const struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (conn_is_blocked(c) != blocked) {
            continue;
        }
        found++;
        if (*rows < max_rows && b->len < (size_t)SIZE_FACTOR * VIEW_BYTES) {
            buf_append_str(b, (*rows)++ > 0 ? "," : "");
            put_connection(n, b, c, blocked);
        }
    }
    return found;
}

static void put_connections(struct node *n, struct buf *b)
{
    uint32_t rows = 0, subscribed = 0;
    list_each (it, &n->doors->all) {
        subscribed += conn_is_subscriber(CONTAINER_OF(it, struct conn, all));
    }
    buf_append_str(b, "{\"connections\":[");
    uint32_t blocked = put_rows(n, b, true, &rows);
    uint32_t total = blocked + put_rows(n, b, false, &rows);
    buf_printf(b, "],\"total\":%u,\"blocked\":%u,\"subscribed\":%u,\"more\":%u}", total, blocked, subscribed,
               total - rows);
}

/* Names every member, so that a reader can tell which of them did not answer. */
static void put_members(struct node *n, struct buf *b)
{
    buf_append_str(b, "{\"members\":[");
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        buf_append_str(b, i > 0 ? "," : "");
        json_put_str(b, n->opt.members[i].name);
    }
    buf_append_str(b, "],\"nodes\":[]}");
}

const struct view CONNECTIONS_VIEW = {.name = "connections",
                                      .command = "CLIENT LIST",
                                      .kind = VIEW_EACH,
                                      .put = put_connections,
                                      .put_local = put_members};
