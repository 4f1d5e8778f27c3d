/* SUBSCRIBE and PSUBSCRIBE for the channels of Redis Sentinel, and the delivery of its events to subscribers.
 *
 * sentinel_failover.c decides what is published and when. Each connection keeps its channels and patterns in
 * conn.events, as a sequence of (u8 is_pattern, bytes name). */
#include "nodes/doors/sentinel.h"

#include "utils/glob.h"

/* The channels to which a client may subscribe. node-redis spells one of them `switch-master`, without the plus
 * sign. */
static const char *const EVENTS[] = {"+switch-master",
                                     "switch-master",
                                     "+sdown",
                                     "-sdown",
                                     "+odown",
                                     "-odown",
                                     "+slave",
                                     "+replica",
                                     "+sentinel",
                                     "+slave-reconf-done",
                                     "+replica-reconf-done",
                                     "+reset-master",
                                     "+reboot",
                                     "+tilt",
                                     "-tilt"};

enum { EVENTS_BYTES_MAX = 4096 };

bool sentinel_event(slice_t name, bool pattern)
{
    bool matches = false;
    for (size_t i = 0; i < sizeof EVENTS / sizeof EVENTS[0] && !matches; i++) {
        matches = pattern ? glob_match(name, slice_str(EVENTS[i])) : slice_eq(name, slice_str(EVENTS[i]));
    }
    return matches;
}

static void put_confirmation(struct call *c, const char *what, const slice_t *name)
{
    /* The confirmation counts as a message, so it is sent even after CLIENT REPLY OFF. */
    conn_slot(c->conn, c->slot)->silent = false;
    c->conn->proto < 3 ? resp_array(c->reply, 3) : resp_push(c->reply, 3);
    resp_bulk_str(c->reply, what);
    name != NULL ? resp_bulk(c->reply, *name) : resp_null(c->reply);
    resp_int(c->reply, c->conn->n_events + c->conn->subscribed);
}

/* Removes the subscription to a channel or pattern, and appends its name to the buffer. If `name` is NULL, removes the
 * first subscription of that kind. Returns false if there was none. */
static bool remove_subscription(struct conn *c, bool pattern, const slice_t *name, struct buf *removed)
{
    struct buf rest = {0};
    struct reader r = reader_of(buf_slice(&c->events));
    bool found = false;
    while (reader_left(&r) > 0) {
        bool is_pattern = reader_u8(&r);
        slice_t one = reader_bytes(&r);
        if (!found && is_pattern == pattern && (name == NULL || slice_eq(one, *name))) {
            found = true;
            buf_append_slice(removed, one);
        } else {
            buf_put_u8(&rest, is_pattern);
            buf_put_bytes(&rest, one);
        }
    }
    buf_swap(&c->events, &rest);
    buf_fini(&rest);
    c->n_events -= found;
    return found;
}

void events_subscribe(struct call *c, bool pattern)
{
    for (uint32_t i = 1; i < c->argc; i++) {
        if (!sentinel_event(c->argv[i], pattern) || c->conn->events.len + c->argv[i].len > EVENTS_BYTES_MAX) {
            buf_clear(c->reply);
            call_error(c, "ERR",
                       "the only channels are __redis__:invalidate and those of Redis Sentinel, such as "
                       "+switch-master; for messaging, use queues (QUEUE.CONSUME) or streams (XREAD)");
            return;
        }
    }
    for (uint32_t i = 1; i < c->argc; i++) {
        struct buf old = {0};
        remove_subscription(c->conn, pattern, &c->argv[i], &old);
        buf_fini(&old);
        buf_put_u8(&c->conn->events, pattern);
        buf_put_bytes(&c->conn->events, c->argv[i]);
        c->conn->n_events++;
        put_confirmation(c, pattern ? "psubscribe" : "subscribe", &c->argv[i]);
    }
    sentinel_check_subscriber(c->n, c->conn);
}

void events_unsubscribe(struct call *c, bool pattern)
{
    const char *what = pattern ? "punsubscribe" : "unsubscribe";
    struct buf removed = {0};
    for (uint32_t i = 1; i < c->argc; i++) {
        remove_subscription(c->conn, pattern, &c->argv[i], &removed);
        put_confirmation(c, what, &c->argv[i]);
    }
    while (c->argc == 1 && remove_subscription(c->conn, pattern, NULL, &removed)) {
        slice_t name = buf_slice(&removed);
        put_confirmation(c, what, &name);
        buf_clear(&removed);
    }
    if (c->reply->len == 0) {
        put_confirmation(c, what, NULL);
    }
    buf_fini(&removed);
}

static void notify_subscriber(struct node *n, struct conn *c, const char *channel, const char *payload)
{
    struct buf b = {0};
    struct reader r = reader_of(buf_slice(&c->events));
    while (reader_left(&r) > 0) {
        bool pattern = reader_u8(&r);
        slice_t name = reader_bytes(&r);
        if (pattern ? !glob_match(name, slice_str(channel)) : !slice_eq(name, slice_str(channel))) {
            continue;
        }
        buf_clear(&b);
        uint32_t fields = pattern ? 4 : 3;
        c->proto < 3 ? resp_array(&b, fields) : resp_push(&b, fields);
        resp_bulk_str(&b, pattern ? "pmessage" : "message");
        if (pattern) {
            resp_bulk(&b, name);
        }
        resp_bulk_str(&b, channel);
        resp_bulk_str(&b, payload);
        conn_notify(n, c, buf_slice(&b));
    }
    buf_fini(&b);
}

void sentinel_publish(struct node *n, const char *channel, const char *payload)
{
    list_each (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->n_events > 0) {
            notify_subscriber(n, c, channel, payload);
        }
    }
}

void events_end(struct conn *c)
{
    buf_fini(&c->events);
    c->n_events = 0;
}

static void handle_psubscribe(struct call *c)
{
    events_subscribe(c, true);
}

static void handle_punsubscribe(struct call *c)
{
    events_unsubscribe(c, true);
}

static const struct command ROWS[] = {
    {"PSUBSCRIBE", -2, CMD_FAST | CMD_SUBSCRIBED_OK, handle_psubscribe, "connection",
     "Subscribes to the events of Redis Sentinel, such as +switch-master, by pattern; there are no other channels.",
     "pattern [pattern ...]", "0.4.0", NO_NAMES},
    {"PUNSUBSCRIBE", -1, CMD_FAST | CMD_SUBSCRIBED_OK, handle_punsubscribe, "connection",
     "Unsubscribes from patterns that were given to PSUBSCRIBE.", "[pattern [pattern ...]]", "0.4.0", NO_NAMES},
};
const struct command_table sentinel_events_rows = COMMAND_TABLE(ROWS);
