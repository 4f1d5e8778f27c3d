/* Implements CLIENT LIST, CLIENT INFO and CLIENT KILL. The filters and error texts follow Redis. */
#include "nodes/access/accounts.h"
#include "nodes/doors/connections/killed_users.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/transactions/multi.h"

#include "utils/limits.h"
#include "utils/number.h"

#include <stdio.h>

/* The TYPE filter. NONE_HERE stands for Redis' types master and replica, which match no client of this server. */
enum client_type { ANY_TYPE, NORMAL, PUBSUB, NONE_HERE };

/* The conditions that a connection must meet. A field that is zero matches every connection. */
struct filter {
    enum client_type type;
    uint64_t id;
    uint64_t age_ms; /* minimum age */
    slice_t addr, laddr;
    struct access_account *user;
    bool skip_me;
};

/* Appends the connection's line of CLIENT LIST, without the trailing newline. */
static void describe(struct node *n, const struct conn *c, size_t input_bytes, struct buf *out)
{
    slice_t user = c->account != NULL ? buf_slice(&c->account->name) : SLICE_LIT("default");
    struct client_list_fields v = {.redirect = -1};
    snprintf(v.flags, sizeof v.flags, "%s%s%s%s%s",
             !list_empty(&c->monitors) ? "O"
             : conn_is_subscriber(c)   ? "P"
                                       : "",
             c->multi ? "x" : "", conn_is_blocked(c) ? "b" : "", c->unix_socket ? "U" : "", c->no_evict ? "e" : "");
    apis_call(client_list_fields, c, &v);
    char cmd[ENTRY_NAME_MAX] = "NULL";
    if (c->last_subcommand != 0) {
        struct command_stats *stats = command_stats_of(n->doors, slice_str(c->last_command->name));
        access_entry_name(command_stats_part(stats, c->last_subcommand)->entry, cmd);
    } else if (c->last_command != NULL) {
        command_lower_name(c->last_command, cmd);
    }
    int queued = !c->multi ? -1 : c->multi_state != NULL ? (int)c->multi_state->n : 0;
    buf_printf(out, "id=%llu addr=%s laddr=%s fd=0 name=", (unsigned long long)c->id, c->remote, c->local);
    buf_append_slice(out, buf_slice(&c->name));
    buf_printf(out,
               " age=%llu idle=%llu flags=%s db=%u sub=%u psub=%u ssub=%u multi=%d watch=%llu qbuf=%zu qbuf-free=0 "
               "argv-mem=%zu multi-mem=%zu rbs=0 rbp=0 obl=0 oll=0 omem=%llu tot-mem=%llu events=r cmd=%s user=%.*s "
               "redir=%lld "
               "resp=%d lib-name=",
               (unsigned long long)(n->now_ms - c->opened_ms) / 1000,
               (unsigned long long)(n->now_ms - c->last_ms) / 1000, v.flags[0] != '\0' ? v.flags : "N", c->db,
               c->n_subscriptions[SUBSCRIPTION_CHANNEL], c->n_subscriptions[SUBSCRIPTION_PATTERN],
               c->n_subscriptions[SUBSCRIPTION_SHARD], queued, (unsigned long long)multi_count_watched(n, c),
               input_bytes, c->argv_bytes, c->multi ? c->multi_bytes : 0, (unsigned long long)conn_owed(c),
               (unsigned long long)conn_held(c), cmd, (int)user.len, (const char *)user.ptr, (long long)v.redirect,
               c->proto);
    buf_append_slice(out, buf_slice(&c->lib_name));
    buf_append_str(out, " lib-ver=");
    buf_append_slice(out, buf_slice(&c->lib_ver));
}

void client_describe(struct node *n, const struct conn *c, struct buf *out)
{
    describe(n, c, c->seen_bytes, out);
}

static void client_line(const struct call *c, const struct conn *o, struct buf *out)
{
    describe(c->n, o, o == c->conn ? c->n->doors->input_bytes : o->seen_bytes, out);
    buf_put_u8(out, '\n');
}

void client_info(struct call *c)
{
    struct buf b = {0};
    client_line(c, c->conn, &b);
    resp_verbatim(c->reply, "txt", buf_slice(&b));
    buf_fini(&b);
}

static bool matches_filter(const struct call *c, const struct conn *o, const struct filter *f)
{
    bool type = f->type == ANY_TYPE || f->type == (conn_is_subscriber(o) ? PUBSUB : NORMAL);
    return type && (f->id == 0 || f->id == o->id) && (f->addr.ptr == NULL || slice_eq(f->addr, slice_str(o->remote))) &&
           (f->laddr.ptr == NULL || slice_eq(f->laddr, slice_str(o->local))) &&
           c->n->now_ms - o->opened_ms >= f->age_ms && (f->user == NULL || f->user == o->account) &&
           !(f->skip_me && o == c->conn);
}

static bool parse_type(struct call *c, slice_t arg, enum client_type *out)
{
    static const struct {
        const char *name;
        enum client_type type;
    } types[] = {
        {"normal", NORMAL}, {"pubsub", PUBSUB}, {"master", NONE_HERE}, {"replica", NONE_HERE}, {"slave", NONE_HERE}};
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if (slice_ieq(arg, types[i].name)) {
            *out = types[i].type;
            return true;
        }
    }
    call_error(c, "ERR", "Unknown client type '%.*s'", shown_length(arg), (const char *)arg.ptr);
    return false;
}

static void list_all(struct call *c, const struct filter *f, struct buf *out)
{
    list_each (it, &c->n->doors->all) {
        const struct conn *o = CONTAINER_OF(it, struct conn, all);
        if (matches_filter(c, o, f)) {
            client_line(c, o, out);
        }
    }
}

/* Implements CLIENT LIST ID: appends one line for each id that exists, in argument order and including duplicates.
 * Returns false, with an error in c->reply, if an id is not a number or the reply is too large. */
static bool list_ids(struct call *c, struct buf *out)
{
    for (uint32_t i = 3; i < c->argc; i++) {
        int64_t id;
        if (!number_parse(c->argv[i], &id)) {
            call_error(c, "ERR", "Invalid client ID");
            return false;
        }
        const struct conn *o = id > 0 ? conn_find(c->n, (conn_id_t)id) : NULL;
        if (o != NULL) {
            client_line(c, o, out);
        }
        if (out->len > LIMIT_UNIT_BYTES) {
            call_error(c, "LIMIT", "the reply would be too large: list fewer clients at a time");
            return false;
        }
    }
    return true;
}

void client_list(struct call *c)
{
    struct buf b = {0};
    struct filter f = {0};
    bool by_type = c->argc == 4 && slice_ieq(c->argv[2], "TYPE"), by_id = c->argc > 3 && slice_ieq(c->argv[2], "ID"),
         ok = true;
    if (by_id) {
        ok = list_ids(c, &b);
    } else if (c->argc != 2 && !by_type) {
        call_error(c, "ERR", "syntax error");
        ok = false;
    } else if (!by_type || (ok = parse_type(c, c->argv[3], &f.type))) {
        list_all(c, &f, &b);
    }
    if (ok) {
        resp_verbatim(c->reply, "txt", buf_slice(&b));
    }
    buf_fini(&b);
}

/* Adds one option of CLIENT KILL to the filter. Returns false, with an error in c->reply, if it is invalid. */
static bool parse_option(struct call *c, slice_t name, slice_t value, struct filter *f)
{
    int64_t number;
    if (slice_ieq(name, "ID") || slice_ieq(name, "MAXAGE")) {
        bool id = slice_ieq(name, "ID"), is_number = number_parse(value, &number);
        if (!is_number || number <= 0) {
            call_error(c, "ERR",
                       is_number || id ? "%s should be greater than 0" : "%s is not an integer or out of range",
                       id ? "client-id" : "maxage");
            return false;
        }
        *(id ? &f->id : &f->age_ms) =
            id ? (uint64_t)number : (uint64_t)(number < INT64_MAX / 1000 ? number * 1000 : INT64_MAX);
        return true;
    }
    if (slice_ieq(name, "TYPE")) {
        return parse_type(c, value, &f->type);
    }
    if (slice_ieq(name, "ADDR") || slice_ieq(name, "LADDR")) {
        *(slice_ieq(name, "ADDR") ? &f->addr : &f->laddr) = value;
        return true;
    }
    if (slice_ieq(name, "USER")) {
        f->user = access_account(c->n, value);
        if (f->user == NULL) {
            call_error(c, "ERR", "No such user '%.*s'", shown_length(value), (const char *)value.ptr);
        }
        return f->user != NULL;
    }
    if (slice_ieq(name, "SKIPME") && (slice_ieq(value, "YES") || slice_ieq(value, "NO"))) {
        f->skip_me = slice_ieq(value, "YES");
        return true;
    }
    call_error(c, "ERR", "syntax error");
    return false;
}

static uint64_t kill_all(struct call *c, const struct filter *f)
{
    uint64_t killed = 0;
    list_each (it, &c->n->doors->all) {
        struct conn *o = CONTAINER_OF(it, struct conn, all);
        if (matches_filter(c, o, f)) {
            o == c->conn ? conn_close(c->n, o) : conn_end(c->n, o);
            killed++;
        }
    }
    return killed;
}

/* Passes a kill by user on to the gateways, unless it has an ID or address, which means a connection of this node. */
static void kill_at_gateways(struct node *n, const struct filter *f)
{
    if (f->user == NULL || f->id != 0 || f->addr.ptr != NULL || f->laddr.ptr != NULL) {
        return;
    }
    for (enum client_type type = NORMAL; type <= PUBSUB; type++) {
        if (f->type == ANY_TYPE || f->type == type) {
            killed_users_add(n, f->user, type == PUBSUB, f->age_ms);
        }
    }
}

/* The form "CLIENT KILL addr" replies OK. The form with filters replies with the number of closed connections, and
 * spares the caller unless SKIPME NO is given. */
void client_kill(struct call *c)
{
    struct filter f = {.skip_me = c->argc > 3};
    if (c->argc == 3) {
        f.addr = c->argv[2];
        kill_all(c, &f) > 0 ? resp_simple(c->reply, "OK") : call_error(c, "ERR", "No such client");
        return;
    }
    if (c->argc % 2 != 0) {
        call_error(c, "ERR", "syntax error");
        return;
    }
    for (uint32_t i = 2; i < c->argc; i += 2) {
        if (!parse_option(c, c->argv[i], c->argv[i + 1], &f)) {
            return;
        }
    }
    kill_at_gateways(c->n, &f);
    resp_u64(c->reply, kill_all(c, &f));
}
