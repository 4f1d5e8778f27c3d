/* Implements SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE and their UNSUBSCRIBE forms. They write nothing to the log. Messages do
 * not wait for replies, so these commands run alone: a confirmation then precedes the messages that it announces. */
#include "nodes/keyspace/pubsub/pubsub_state.h"

#include "nodes/access/freshness.h"
#include "nodes/doors/subscriptions/pending_subscriptions.h"
#include "nodes/doors/sentinel/sentinel.h"

static enum subscription_kind kind_of(const struct call *c)
{
    const char *name = c->cmd->name;
    return name[0] == 'P'                                     ? SUBSCRIPTION_PATTERN
           : name[0] == 'U' || strcmp(name, "SUBSCRIBE") == 0 ? SUBSCRIPTION_CHANNEL
                                                              : SUBSCRIPTION_SHARD;
}

/* Appends a confirmation up to the count, which put_count() adds. `name` may be NULL. */
static void begin_confirmation(struct call *c, const slice_t *name)
{
    char command[COMMAND_NAME_MAX + 1];
    command_lower_name(c->cmd, command);
    /* The confirmation counts as a message, so it is sent even after CLIENT REPLY OFF. */
    conn_slot(c->conn, c->slot)->silent = false;
    c->conn->proto < 3 ? resp_array(c->reply, 3) : resp_push(c->reply, 3);
    resp_bulk_str(c->reply, command);
    name != NULL ? resp_bulk(c->reply, *name) : resp_null(c->reply);
}

/* As in Redis, shard channels are counted apart from channels and patterns. */
static void put_count(struct call *c, enum subscription_kind kind)
{
    const uint32_t *counts = c->conn->n_subscriptions;
    resp_int(c->reply, kind == SUBSCRIPTION_SHARD ? counts[SUBSCRIPTION_SHARD]
                                                  : counts[SUBSCRIPTION_CHANNEL] + counts[SUBSCRIPTION_PATTERN]);
}

/* Returns true if the subscriptions must wait for the feed. Sentinel clients subscribe to patterns such as *, which
 * must also work without the feed on a node that is down and will close the connection. */
static bool needs_feed(struct call *c, enum subscription_kind kind)
{
    bool needed = false;
    for (uint32_t i = 1; i < c->argc && !needed; i++) {
        bool sentinel = kind == SUBSCRIPTION_PATTERN && sentinel_event(c->argv[i], true);
        needed = sentinel ? sentinel_is_master(c->n) : !channel_is_reserved(kind, c->argv[i]);
    }
    return needed && !c->conn->sentinel_only;
}

/* On a gateway, reports the call's names to the members. Returns true once the leaders send their messages. */
static bool feed_covers_names(struct call *c)
{
    uint64_t newest = 0;
    for (uint32_t i = 1; i < c->argc; i++) {
        uint64_t number = channel_is_reserved(kind_of(c), c->argv[i])
                              ? 0
                              : subscriptions_add_pending(c->n, c->conn, kind_of(c), c->argv[i]);
        newest = number > newest ? number : newest;
    }
    return feed_covers_channel(c->n, newest);
}

/* Returns true if the feed is ready. Otherwise the call waits, or has an error. */
static bool await_feed(struct call *c)
{
    struct node *n = c->n;
    feed_want(n);
    if (feed_is_ready(n) && (!n->opt.is_gateway || feed_covers_names(c))) {
        return true;
    }
    if (!subscriptions_wait(c, feed_timeout_ms(n))) {
        /* Libraries subscribe again after they have reconnected, but few do after an error. */
        route_no_leader(n, c->reply);
        conn_close(n, c->conn);
    }
    return false;
}

static void handle_subscribe(struct call *c)
{
    enum subscription_kind kind = kind_of(c);
    if (!subscription_names_are_valid(c, kind) || (needs_feed(c, kind) && !await_feed(c))) {
        return;
    }
    for (uint32_t i = 1; i < c->argc; i++) {
        subscriptions_add(c->n, c->conn, kind, c->argv[i]);
        begin_confirmation(c, &c->argv[i]);
        put_count(c, kind);
    }
    sentinel_check_subscriber(c->n, c->conn);
}

static void unsubscribe(struct call *c, enum subscription_kind kind, slice_t name)
{
    begin_confirmation(c, &name);
    subscriptions_remove(c->n, c->conn, kind, name);
    put_count(c, kind);
}

static void handle_unsubscribe(struct call *c)
{
    subscriptions_release_held(c->n); /* No message may follow the confirmation. */
    enum subscription_kind kind = kind_of(c);
    for (uint32_t i = 1; i < c->argc; i++) {
        unsubscribe(c, kind, c->argv[i]);
    }
    while (c->argc == 1 && c->conn->n_subscriptions[kind] > 0) {
        unsubscribe(c, kind, subscriptions_oldest(c->conn, kind));
    }
    if (c->reply->len == 0) {
        begin_confirmation(c, NULL);
        put_count(c, kind);
    }
}

#define SUBSCRIBES (CMD_FAST | CMD_ALONE | CMD_SUBSCRIBED_OK | CMD_MANY_BYTES)

static const struct command ROWS[] = {
    {"SUBSCRIBE", -2, SUBSCRIBES, handle_subscribe, "pubsub",
     "Receives the messages that are published to these channels, at any node and in any database.",
     "channel [channel ...]", "0.3.0", FEATURE_ENGINE, NO_NAMES},
    {"UNSUBSCRIBE", -1, SUBSCRIBES, handle_unsubscribe, "pubsub", "Unsubscribes from these channels, or from all.",
     "[channel [channel ...]]", "0.3.0", FEATURE_ENGINE, NO_NAMES},
    {"PSUBSCRIBE", -2, SUBSCRIBES, handle_subscribe, "pubsub",
     "Receives the messages of all channels that match these glob patterns.", "pattern [pattern ...]", "0.4.0",
     FEATURE_ENGINE, NO_NAMES},
    {"PUNSUBSCRIBE", -1, SUBSCRIBES, handle_unsubscribe, "pubsub", "Unsubscribes from these patterns, or from all.",
     "[pattern [pattern ...]]", "0.4.0", FEATURE_ENGINE, NO_NAMES},
    {"SSUBSCRIBE", -2, SUBSCRIBES, handle_subscribe, "pubsub",
     "Receives the messages that SPUBLISH sends to these shard channels, at any node.",
     "shardchannel [shardchannel ...]", "0.6.0", FEATURE_ENGINE, NO_NAMES},
    {"SUNSUBSCRIBE", -1, SUBSCRIBES, handle_unsubscribe, "pubsub",
     "Unsubscribes from these shard channels, or from all.", "[shardchannel [shardchannel ...]]", "0.6.0",
     FEATURE_ENGINE, NO_NAMES},
};
const struct command_table subscribe_rows = COMMAND_TABLE(ROWS);
