/* Implements sentinel_port.h. Drivers such as StackExchange.Redis decide from INFO, ROLE and HELLO whether a server is
 * a sentinel or holds data, and do not accept one that is both. */
#include "nodes/doors/sentinel/sentinel_port.h"

#include "nodes/doors/subscriptions/subscriptions.h"

#include <stdio.h>

enum { EVENT_BYTES = 640 }; /* An event has the master's name and two host names of at most 255 bytes. */

bool sentinel_port_knows(slice_t name)
{
    static const char *const names[] = {"ACL",      "AUTH",       "CLIENT",    "COMMAND",      "HELLO", "INFO",
                                        "PING",     "PSUBSCRIBE", "PUBLISH",   "PUNSUBSCRIBE", "QUIT",  "ROLE",
                                        "SENTINEL", "SHUTDOWN",   "SUBSCRIBE", "UNSUBSCRIBE"};
    bool known = false;
    for (size_t i = 0; i < sizeof names / sizeof *names && !known; i++) {
        known = slice_ieq(name, names[i]);
    }
    return known;
}

static bool starts_with(slice_t text, const char *prefix)
{
    return text.len >= strlen(prefix) && memcmp(text.ptr, prefix, strlen(prefix)) == 0;
}

static bool wants_section(const struct call *c, const char *name)
{
    bool wanted = c->argc == 1;
    for (const slice_t *arg = c->argv + 1; arg < c->argv + c->argc && !wanted; arg++) {
        wanted = slice_ieq(*arg, name) || slice_ieq(*arg, "all") || slice_ieq(*arg, "everything") ||
                 slice_ieq(*arg, "default");
    }
    return wanted;
}

/* Appends a section of the ordinary INFO, with the mode and the port of a sentinel. */
static void put_node_section(const struct call *c, const char *name, struct buf *out)
{
    struct buf reply = {0};
    struct call info = *c;
    info.argv = (slice_t[]){c->argv[0], slice_str(name)};
    info.argc = 2;
    info.reply = &reply;
    c->cmd->fn(&info);
    const uint8_t *end = reply.ptr + reply.len - strlen("\r\n");
    for (const uint8_t *at = memchr(reply.ptr, '#', reply.len); at != NULL && at < end;) {
        const uint8_t *newline = memchr(at, '\n', (size_t)(end - at));
        slice_t line = slice_of(at, (size_t)((newline != NULL ? newline + 1 : end) - at));
        if (starts_with(line, "redis_mode:")) {
            buf_append_str(out, "redis_mode:sentinel\r\n");
        } else if (starts_with(line, "tcp_port:")) {
            buf_printf(out, "tcp_port:%u\r\n", c->n->opt.addresses.sentinel_port);
        } else {
            buf_append_slice(out, line);
        }
        at += line.len;
    }
    buf_fini(&reply);
}

static slice_t field_of(const struct buf *map, const char *name)
{
    struct resp_value v;
    return resp_map_get(buf_slice(map), name, &v) ? v.str : SLICE_LIT("");
}

/* Appends the Sentinel section, which summarises the reply to SENTINEL MASTER. */
static void put_sentinel_section(const struct call *c, struct buf *out)
{
    struct buf master = {0};
    struct call query = *c;
    query.reply = &master;
    sentinel_put_master(&query);
    uint64_t others = 0;
    digits_u64(field_of(&master, "num-other-sentinels"), &others);
    buf_printf(out,
               "# Sentinel\r\nsentinel_masters:1\r\nsentinel_tilt:0\r\nsentinel_tilt_since_seconds:-1\r\n"
               "sentinel_running_scripts:0\r\nsentinel_scripts_queue_length:0\r\nsentinel_simulate_failure_flags:0\r\n"
               "master0:name=%s,status=%s,address=",
               c->n->opt.sentinel_master, slice_ieq(field_of(&master, "flags"), "master") ? "ok" : "odown");
    buf_append_slice(out, field_of(&master, "ip"));
    buf_append_str(out, ":");
    buf_append_slice(out, field_of(&master, "port"));
    buf_append_str(out, ",slaves=");
    buf_append_slice(out, field_of(&master, "num-slaves"));
    buf_printf(out, ",sentinels=%llu\r\n", (unsigned long long)others + 1);
    buf_fini(&master);
}

static void reply_info(struct call *c)
{
    static const char *const sections[] = {"server", "clients", "stats", "cpu"};
    struct buf text = {0};
    for (size_t i = 0; i < sizeof sections / sizeof *sections; i++) {
        if (wants_section(c, sections[i])) {
            buf_append_str(&text, text.len > 0 ? "\r\n" : "");
            put_node_section(c, sections[i], &text);
        }
    }
    if (wants_section(c, "sentinel")) {
        buf_append_str(&text, text.len > 0 ? "\r\n" : "");
        put_sentinel_section(c, &text);
    }
    resp_verbatim(c->reply, "txt", buf_slice(&text));
    buf_fini(&text);
}

void sentinel_port_run(struct call *c)
{
    if (slice_ieq(c->argv[0], "INFO")) {
        reply_info(c);
    } else if (slice_ieq(c->argv[0], "ROLE")) {
        resp_array(c->reply, 2);
        resp_bulk_str(c->reply, "sentinel");
        resp_array(c->reply, 1);
        resp_bulk_str(c->reply, c->n->opt.sentinel_master);
    } else if (slice_ieq(c->argv[0], "PUBLISH")) {
        call_error(c, "ERR", "Only HELLO messages are accepted by Sentinel instances.");
    } else if (slice_ieq(c->argv[0], "SHUTDOWN")) {
        call_error(c, "ERR", "this sentinel cannot stop without its node: send SHUTDOWN to RESP_PORT to stop both");
    } else if (slice_ieq(c->argv[0], "CLIENT") && c->argc > 1 && slice_ieq(c->argv[1], "TRACKING")) {
        call_error(c, "ERR", "a sentinel has no keys to track: send CLIENT TRACKING to RESP_PORT");
    } else if (slice_ieq(c->argv[0], "CLIENT") && c->argc > 1 && slice_ieq(c->argv[1], "PAUSE")) {
        call_error(c, "ERR", "this sentinel cannot pause alone: send CLIENT PAUSE to RESP_PORT to pause the cluster");
    } else {
        call_run(c);
    }
}

uint16_t sentinel_port_for(const struct node *n, const struct node_peer *p, const struct conn *asker)
{
    struct client_address a = announced_address(n, p, asker->direct);
    return asker->sentinel_only ? a.sentinel_port : a.resp_port;
}

void sentinel_publish_switch(struct node *n, const struct node_peer *from, const struct node_peer *to)
{
    for (int direct = 0; direct < 2; direct++) {
        struct client_address before = announced_address(n, from, direct), after = announced_address(n, to, direct);
        char event[EVENT_BYTES];
        snprintf(event, sizeof event, "%s %s %u %s %u", n->opt.sentinel_master, before.host, before.resp_port,
                 after.host, after.resp_port);
        subscriptions_publish_here(n, "+switch-master", event, direct);
    }
}

void sentinel_publish_failover(struct node *n, const struct node_peer *from)
{
    for (int direct = 0; direct < 2; direct++) {
        struct client_address failed = announced_address(n, from, direct);
        char event[EVENT_BYTES];
        snprintf(event, sizeof event, "master %s %s %u", n->opt.sentinel_master, failed.host, failed.resp_port);
        subscriptions_publish_here(n, "+elected-leader", event, direct);
    }
}

void sentinel_publish_reconfigure(struct node *n)
{
    const char *channel = "__Booksleeve_MasterChanged"; /* The driver subscribes to it on every server. */
    if (n->opt.addresses.sentinel_port == 0 ||
        subscriptions_count(n, SUBSCRIPTION_CHANNEL, slice_str(channel), false) == 0) {
        return;
    }
    for (int direct = 0; direct < 2; direct++) {
        subscriptions_publish_here(n, channel, "*", direct);
    }
}
