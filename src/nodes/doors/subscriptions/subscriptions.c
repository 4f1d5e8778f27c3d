/* Implements the table of subscriptions (subscriptions.h). Its memory counts against CLIENT_MEMORY. */
#include "nodes/doors/subscriptions/subscriptions.h"

#include "nodes/access/accounts.h"
#include "nodes/doors/auth/admission.h"
#include "nodes/doors/subscriptions/channel.h"
#include "nodes/doors/connections/output_chain.h"
#include "utils/alloc.h"
#include "utils/array.h"
#include "utils/glob.h"
#include "utils/hash.h"

#include <stdlib.h>

enum {
    STEP_WORK = 64,             /* the work of a lookup, or of visiting one subscriber or pattern */
    HELD_BYTES_MAX = 64 * 1024, /* More messages than this do not wait for a reply. */
};

struct subscription {
    struct map_node by_pair;
    struct list of_channel, of_conn;
    struct channel *channel;
    struct conn *conn;
    bool is_pending;
};

/* A connection has this from its first SUBSCRIBE until it closes or is reset. */
struct subscriber {
    struct list link;
    struct list waiting;
    struct conn *conn;
    struct list subscriptions[SUBSCRIPTION_KINDS];
    struct list pending; /* the subscriptions that are in none of those lists yet */
    bool holds_early;    /* `held` has messages for them, and waits until all are confirmed */
    uint32_t n_fed;
    uint64_t wait_until_ms; /* 0 if no SUBSCRIBE is waiting */
    uint64_t publish_end;   /* the slot after the connection's newest command that may publish */
    struct list holding;    /* in subscriptions.holding while `held` is not empty */
    struct buf held;        /* length-prefixed messages that wait until conn.first_slot has reached held_until */
    uint64_t held_until;
};

static struct subscriptions *table_of(const struct node *n)
{
    return n->doors->subscriptions;
}

struct subscriptions *subscriptions_new(void)
{
    struct subscriptions *s = xcalloc(1, sizeof *s);
    for (int kind = 0; kind < SUBSCRIPTION_KINDS; kind++) {
        map_init(&s->channels[kind]);
        list_init(&s->channel_lists[kind]);
    }
    map_init(&s->by_pair);
    list_init(&s->subscribers);
    list_init(&s->of_gateways.all);
    list_init(&s->holding);
    list_init(&s->waiting);
    return s;
}

void subscriptions_free(struct node *n)
{
    struct subscriptions *s = n->doors->subscriptions;
    gateways_each (w, n) {
        gateway_subscriptions_free(n, w);
    }
    for (int kind = 0; kind < SUBSCRIPTION_KINDS; kind++) {
        map_fini(&s->channels[kind]);
    }
    map_fini(&s->by_pair);
    name_index_fini(&s->patterns_by_prefix);
    for (uint32_t i = 0; i < NODE_PEERS_MAX; i++) {
        peer_subscriptions_clear(n, &s->of_peer[i]);
    }
    buf_fini(&s->changes);
    buf_fini(&s->journal);
    buf_fini(&s->encoded);
    free(s);
}

/* --- Looking up */

static bool channel_has_name(const struct map_node *node, const void *name)
{
    return slice_eq(channel_name(CONTAINER_OF(node, struct channel, by_name)), *(const slice_t *)name);
}

struct channel *channel_find(const struct node *n, enum subscription_kind kind, slice_t name)
{
    struct map_node *node =
        map_find(&table_of(n)->channels[kind], hash_bytes(n->hash_key, name), &name, channel_has_name);
    return node != NULL ? CONTAINER_OF(node, struct channel, by_name) : NULL;
}

static uint64_t pair_hash(const struct conn *c, const struct channel *ch)
{
    return hash_u64(ch->by_name.hash ^ c->id);
}

struct pair {
    const struct conn *conn;
    const struct channel *channel;
};

static bool subscription_has_pair(const struct map_node *node, const void *key)
{
    const struct subscription *s = CONTAINER_OF(node, struct subscription, by_pair);
    const struct pair *pair = key;
    return s->conn == pair->conn && s->channel == pair->channel;
}

static struct subscription *find_subscription(const struct node *n, const struct conn *c, const struct channel *ch)
{
    struct map_node *node =
        ch != NULL ? map_find(&table_of(n)->by_pair, pair_hash(c, ch), &(struct pair){c, ch}, subscription_has_pair)
                   : NULL;
    return node != NULL ? CONTAINER_OF(node, struct subscription, by_pair) : NULL;
}

bool subscriptions_include(struct node *n, const struct conn *c, slice_t channel)
{
    return find_subscription(n, c, channel_find(n, SUBSCRIPTION_CHANNEL, channel)) != NULL;
}

slice_t subscriptions_oldest(const struct conn *c, enum subscription_kind kind)
{
    return channel_name(CONTAINER_OF(c->subscriber->subscriptions[kind].next, struct subscription, of_conn)->channel);
}

/* --- Subscribing and unsubscribing */

uint64_t subscriptions_pattern_work(slice_t pattern)
{
    return STEP_WORK + pattern.len + glob_repeated_bytes(pattern) * LIMIT_PATTERN_POSITIONS;
}

bool subscriptions_have_room_for_patterns(const struct node *n, const slice_t *patterns, uint32_t count)
{
    uint64_t work = table_of(n)->pattern_work;
    for (uint32_t i = 0; i < count; i++) {
        work +=
            channel_find(n, SUBSCRIPTION_PATTERN, patterns[i]) == NULL ? subscriptions_pattern_work(patterns[i]) : 0;
    }
    return work <= LIMIT_PATTERN_WORK;
}

static struct subscriber *subscriber_of(struct node *n, struct conn *c)
{
    if (c->subscriber == NULL) {
        struct subscriber *s = c->subscriber = xcalloc(1, sizeof *s);
        s->conn = c;
        list_init(&s->waiting);
        list_init(&s->holding);
        list_init(&s->pending);
        for (int kind = 0; kind < SUBSCRIPTION_KINDS; kind++) {
            list_init(&s->subscriptions[kind]);
        }
        list_push_back(&table_of(n)->subscribers, &s->link);
    }
    return c->subscriber;
}

static struct channel *add_channel(struct node *n, enum subscription_kind kind, slice_t name)
{
    struct channel *ch = xmalloc(sizeof *ch + name.len);
    *ch = (struct channel){.number = ++table_of(n)->channels_created,
                           .kind = kind,
                           .fed = !channel_is_reserved(kind, name),
                           .sentinel = kind != SUBSCRIPTION_SHARD && sentinel_event(name, kind == SUBSCRIPTION_PATTERN),
                           .len = (uint32_t)name.len};
    if (name.len > 0) {
        memcpy(ch->name, name.ptr, name.len);
    }
    if (kind == SUBSCRIPTION_PATTERN) {
        ch->indexed = pattern_entry_new(n, &table_of(n)->patterns_by_prefix, channel_name(ch), ch);
        table_of(n)->pattern_work += subscriptions_pattern_work(name);
    }
    list_init(&ch->subscriptions);
    list_push_back(&table_of(n)->channel_lists[kind], &ch->link);
    map_insert(&table_of(n)->channels[kind], &ch->by_name, hash_bytes(n->hash_key, name));
    return ch;
}

uint64_t subscriptions_bytes(const slice_t *names, uint32_t count)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        bytes += sizeof(struct subscription) + sizeof(struct channel) + names[i].len;
    }
    return bytes;
}

/* Updates the channel's count and the client's memory for a subscription that is added (1) or removed (-1). */
static void count_subscription(struct node *n, const struct subscription *s, int change)
{
    struct channel *ch = s->channel;
    slice_t name = channel_name(ch);
    ch->count += (uint32_t)change;
    int64_t bytes = (int64_t)subscriptions_bytes(&name, 1);
    conn_holds_long(n, s->conn, change > 0 ? bytes : -bytes);
    if (ch->fed) {
        struct subscriber_count report = subscriber_report_of(n, ch->kind, name, ch->count);
        subscriber_count_put(&table_of(n)->changes, report);
        subscriptions_journal(n, report, change);
    }
}

/* Updates the counts that leave out pending subscriptions. */
static void count_confirmed(struct node *n, const struct subscription *s, int change)
{
    const struct channel *ch = s->channel;
    struct conn *c = s->conn;
    c->n_subscriptions[ch->kind] += (uint32_t)change;
    c->n_sentinel_subscriptions += ch->sentinel ? (uint32_t)change : 0;
    bool fed = ch->fed && !c->sentinel_only;
    c->subscriber->n_fed += fed ? (uint32_t)change : 0;
    table_of(n)->n_fed += fed ? (uint64_t)change : 0;
}

/* A subscription that this function adds is pending. */
static struct subscription *find_or_add(struct node *n, struct conn *c, enum subscription_kind kind, slice_t name)
{
    struct channel *ch = channel_find(n, kind, name);
    struct subscription *s = find_subscription(n, c, ch);
    if (s == NULL) {
        s = xmalloc(sizeof *s);
        *s = (struct subscription){
            .channel = ch != NULL ? ch : add_channel(n, kind, name), .conn = c, .is_pending = true};
        map_insert(&table_of(n)->by_pair, &s->by_pair, pair_hash(c, s->channel));
        list_push_back(&s->channel->subscriptions, &s->of_channel);
        list_push_back(&subscriber_of(n, c)->pending, &s->of_conn);
        count_subscription(n, s, 1);
    }
    return s;
}

uint64_t subscriptions_add_pending(struct node *n, struct conn *c, enum subscription_kind kind, slice_t name)
{
    return find_or_add(n, c, kind, name)->channel->number;
}

bool subscriptions_are_pending(const struct conn *c)
{
    return c->subscriber != NULL && !list_empty(&c->subscriber->pending);
}

void subscriptions_add(struct node *n, struct conn *c, enum subscription_kind kind, slice_t name)
{
    struct subscription *s = find_or_add(n, c, kind, name);
    c->subscriber->wait_until_ms = 0;
    if (s->is_pending) {
        s->is_pending = false;
        list_remove(&s->of_conn);
        list_push_back(&c->subscriber->subscriptions[kind], &s->of_conn);
        count_confirmed(n, s, 1);
        c->subscriber->holds_early &= subscriptions_are_pending(c);
    }
}

static void free_subscription(struct node *n, struct subscription *s)
{
    struct channel *ch = s->channel;
    count_subscription(n, s, -1);
    count_confirmed(n, s, s->is_pending ? 0 : -1);
    map_remove(&table_of(n)->by_pair, &s->by_pair);
    list_remove(&s->of_channel);
    list_remove(&s->of_conn);
    free(s);
    if (ch->count == 0) {
        if (ch->kind == SUBSCRIPTION_PATTERN) {
            pattern_entry_free(&table_of(n)->patterns_by_prefix, ch->indexed);
            table_of(n)->pattern_work -= subscriptions_pattern_work(channel_name(ch));
        }
        map_remove(&table_of(n)->channels[ch->kind], &ch->by_name);
        list_remove(&ch->link);
        free(ch);
    }
}

void subscriptions_remove(struct node *n, struct conn *c, enum subscription_kind kind, slice_t name)
{
    struct subscription *s = find_subscription(n, c, channel_find(n, kind, name));
    if (s != NULL) {
        free_subscription(n, s);
    }
}

static void drop_held(struct node *n, struct subscriber *s)
{
    conn_holds_long(n, s->conn, -(int64_t)s->held.len);
    buf_fini(&s->held);
    list_remove(&s->holding);
}

static void free_all(struct node *n, struct list *subscriptions)
{
    list_each_safe (it, subscriptions) {
        free_subscription(n, CONTAINER_OF(it, struct subscription, of_conn));
    }
}

void subscriptions_drop_pending(struct node *n, struct conn *c)
{
    struct subscriber *s = c->subscriber;
    free_all(n, &s->pending);
    if (s->holds_early) {
        drop_held(n, s);
        conn_close(n, c); /* holds_early stays set, so that no message follows the gap. */
    }
}

void subscriptions_end(struct node *n, struct conn *c)
{
    struct subscriber *s = c->subscriber;
    if (s == NULL) {
        return;
    }
    for (int kind = 0; kind < SUBSCRIPTION_KINDS; kind++) {
        free_all(n, &s->subscriptions[kind]);
    }
    free_all(n, &s->pending);
    drop_held(n, s);
    list_remove(&s->link);
    list_remove(&s->waiting);
    free(s);
    c->subscriber = NULL;
}

bool subscriptions_wait(struct call *c, uint64_t timeout_ms)
{
    struct subscriber *s = subscriber_of(c->n, c->conn);
    s->wait_until_ms = s->wait_until_ms != 0 ? s->wait_until_ms : c->n->now_ms + timeout_ms;
    if (c->n->now_ms >= busy_extended_ms(c->n, s->wait_until_ms, timeout_ms)) {
        return false;
    }
    list_remove(&s->waiting);
    list_push_back(&table_of(c->n)->waiting, &s->waiting);
    c->conn->alone = false; /* Otherwise the connection would be resumed as soon as it has no unanswered command. */
    c->again = true;
    return true;
}

void subscriptions_resume_waiting(struct node *n)
{
    list_each_safe (it, &table_of(n)->waiting) {
        struct conn *c = CONTAINER_OF(it, struct subscriber, waiting)->conn;
        list_remove(it);
        c->retry = false;
        conn_resume(n, c);
    }
}

/* --- Closing subscribers. A graceful close could wait for a blocked command, while messages are lost unnoticed. */

void subscriptions_close_fed(struct node *n, const char *why)
{
    uint64_t closed = 0;
    list_each (it, &table_of(n)->subscribers) {
        const struct subscriber *s = CONTAINER_OF(it, struct subscriber, link);
        if ((s->n_fed > 0 || s->holds_early) && s->conn->close_ms == 0) {
            conn_end(n, s->conn);
            closed++;
        }
    }
    if (closed > 0) {
        node_log(n, LOG_WARN, ABOUT(CLIENT_CLOSED), "closing %llu subscribers, which may miss messages: %s",
                 (unsigned long long)closed, why);
    }
}

bool subscriptions_are_allowed(const struct conn *c)
{
    bool allowed = true;
    for (int kind = 0; c->subscriber != NULL && c->account != NULL && kind < SUBSCRIPTION_KINDS; kind++) {
        list_each (it, &c->subscriber->subscriptions[kind]) {
            slice_t name = channel_name(CONTAINER_OF(it, struct subscription, of_conn)->channel);
            allowed =
                allowed && access_rights_allow_channel(&c->account->rights, name, kind == SUBSCRIPTION_PATTERN, name);
        }
    }
    return allowed;
}

uint64_t subscriptions_output_limit(const struct conn *c)
{
    return c->subscriber != NULL && c->subscriber->n_fed > 0 ? LIMIT_SUBSCRIBER_BYTES
           : c->was_notified                                 ? LIMIT_NOTIFIED_BYTES
                                                             : LIMIT_OUTPUT_BYTES;
}

/* --- Delivering */

/* Says which subscribers receive a message. */
enum audience {
    AUDIENCE_FEED,      /* A published message goes to all but the clients of SENTINEL_PORT. */
    AUDIENCE_DIRECT,    /* This Sentinel event contains the real addresses. */
    AUDIENCE_ANNOUNCED, /* This Sentinel event contains the announced addresses. */
};

static bool is_in_audience(const struct conn *c, enum audience audience)
{
    return audience == AUDIENCE_FEED ? !c->sentinel_only : c->direct == (audience == AUDIENCE_DIRECT);
}

struct delivery {
    const struct message *message;
    enum audience audience;
    uint64_t covered; /* see subscriptions_deliver() */
    uint64_t bytes;   /* that were added to the output of connections */
    uint64_t steps;
    struct shared_output *shared; /* the payload and its line end, once a connection shares them */
};

static void encode(struct buf *out, const struct channel *ch, const struct message *m)
{
    static const char *const NAMES[SUBSCRIPTION_KINDS] = {"message", "pmessage", "smessage"};
    resp_push(out, ch->kind == SUBSCRIPTION_PATTERN ? 4 : 3);
    resp_bulk_str(out, NAMES[ch->kind]);
    if (ch->kind == SUBSCRIPTION_PATTERN) {
        resp_bulk(out, channel_name(ch));
    }
    resp_bulk(out, m->channel);
    resp_bulk(out, m->payload);
}

void subscriptions_note_publisher(const struct call *c)
{
    if (c->conn->subscriber != NULL) {
        c->conn->subscriber->publish_end = c->slot + 1;
    }
}

static void send_held(struct node *n, struct subscriber *s)
{
    for (struct reader r = reader_of(buf_slice(&s->held)); reader_left(&r) > 0;) {
        conn_notify(n, s->conn, reader_bytes(&r));
    }
    drop_held(n, s);
}

void subscriptions_release_held(struct node *n)
{
    list_each_safe (it, &table_of(n)->holding) {
        struct subscriber *s = CONTAINER_OF(it, struct subscriber, holding);
        if (!s->holds_early && (s->conn->first_slot >= s->held_until || s->conn->first_slot == s->conn->next_slot)) {
            send_held(n, s);
        }
    }
}

/* Returns true if the message waits for a reply. Otherwise no earlier message is waiting any more. */
static bool hold_message(struct node *n, struct subscriber *s, slice_t message)
{
    if (s->holds_early && s->held.len > LIMIT_SUBSCRIBER_BYTES) {
        conn_end(n, s->conn);
        return true;
    }
    if (!s->holds_early && s->held.len == 0 && s->publish_end <= s->conn->first_slot) {
        return false;
    }
    if (!s->holds_early && s->held.len + message.len > HELD_BYTES_MAX) {
        send_held(n, s);
        return false;
    }
    if (s->held.len == 0) {
        s->held_until = s->publish_end;
        list_push_back(&table_of(n)->holding, &s->holding);
    }
    buf_put_bytes(&s->held, message);
    conn_holds_long(n, s->conn, (int64_t)(sizeof(uint32_t) + message.len));
    return true;
}

/* A pattern can match the keyspace notifications of databases that the subscriber may not use. */
static bool is_of_other_database(const struct conn *c, const struct channel *ch, const struct message *m)
{
    return ch->kind == SUBSCRIPTION_PATTERN && c->account != NULL && c->account->rights.is_confined &&
           !access_rights_allow_channel(&c->account->rights, channel_name(ch), true, m->channel);
}

static void deliver_to_channel(struct node *n, const struct channel *ch, struct delivery *d)
{
    struct buf *encoded = &table_of(n)->encoded;
    encode(encoded, ch, d->message);
    list_each (it, &ch->subscriptions) {
        const struct subscription *s = CONTAINER_OF(it, struct subscription, of_channel);
        struct conn *c = s->conn;
        d->steps++;
        if (c->close_ms != 0 || !is_in_audience(c, d->audience) || is_of_other_database(c, ch, d->message)) {
            continue;
        }
        if (s->is_pending) {
            if (n->opt.is_gateway && ch->kind == SUBSCRIPTION_PATTERN && ch->number > d->covered) {
                continue; /* The leader may have left out later messages that only this pattern matches. */
            }
            /* A SUBSCRIBE that still waits for earlier commands must not receive what they publish. */
            c->subscriber->holds_early |= c->subscriber->wait_until_ms != 0;
            if (!c->subscriber->holds_early) {
                continue;
            }
        } else if (d->audience == AUDIENCE_FEED && !(c->authenticated && admission_allows_push(n, c))) {
            conn_end(n, c);
            continue;
        }
        encoded->ptr[0] = c->proto < 3 ? '*' : '>';
        d->bytes += encoded->len;
        if (hold_message(n, c->subscriber, buf_slice(encoded))) {
            continue;
        }
        if (output_should_be_shared(n, d->message->payload.len)) {
            conn_notify_shared(n, c, buf_slice(encoded), d->message->payload.len + strlen("\r\n"), &d->shared);
        } else {
            conn_notify(n, c, buf_slice(encoded));
        }
    }
    door_buf_used(encoded);
}

static int compare_ages(const void *a, const void *b)
{
    uint64_t x = (*(const struct channel *const *)a)->number, y = (*(const struct channel *const *)b)->number;
    return (x > y) - (x < y);
}

/* Delivers to the patterns that match, oldest first. Returns the work of finding them. */
static uint64_t deliver_to_patterns(struct node *n, struct delivery *d)
{
    const struct channel **matching = NULL;
    uint32_t count = 0, capacity = 0;
    uint64_t work = 0;
    slice_t channel = d->message->channel;
    name_index_each_prefix (e, &table_of(n)->patterns_by_prefix, channel) {
        const struct channel *pattern = CONTAINER_OF(e, struct pattern_entry, by_prefix)->owner;
        work += STEP_WORK + (uint64_t)pattern->len * channel.len / 4;
        if (glob_match(channel_name(pattern), channel)) {
            *array_push(matching, count, capacity) = pattern;
        }
    }
    if (count > 1) {
        qsort(matching, count, sizeof(const struct channel *), compare_ages);
    }
    for (uint32_t i = 0; i < count; i++) {
        deliver_to_channel(n, matching[i], d);
    }
    free(matching);
    return work;
}

static uint64_t deliver(struct node *n, const struct message *m, enum audience audience, uint64_t covered)
{
    struct delivery d = {.message = m, .audience = audience, .covered = covered, .steps = 1};
    const struct channel *named = channel_find(n, m->kind, m->channel);
    if (named != NULL) {
        deliver_to_channel(n, named, &d);
    }
    uint64_t matching_work = m->kind == SUBSCRIPTION_CHANNEL ? deliver_to_patterns(n, &d) : 0;
    return d.bytes + d.steps * STEP_WORK + matching_work;
}

uint64_t subscriptions_deliver(struct node *n, const struct message *m, uint64_t covered)
{
    return deliver(n, m, AUDIENCE_FEED, covered);
}

void subscriptions_publish_here(struct node *n, const char *channel, const char *payload, bool direct)
{
    deliver(n, &(struct message){SUBSCRIPTION_CHANNEL, slice_str(channel), slice_str(payload), false},
            direct ? AUDIENCE_DIRECT : AUDIENCE_ANNOUNCED, UINT64_MAX);
}

void subscriptions_info_clients(const struct node *n, struct buf *out)
{
    uint64_t count = 0;
    list_each (it, &table_of(n)->subscribers) {
        count += conn_is_subscriber(CONTAINER_OF(it, struct subscriber, link)->conn);
    }
    buf_printf(out, "pubsub_clients:%llu\r\n", (unsigned long long)count);
}

void subscriptions_info_stats(const struct node *n, struct buf *out)
{
    const struct map *channels = table_of(n)->channels;
    buf_printf(out, "pubsub_channels:%zu\r\npubsub_patterns:%zu\r\npubsubshard_channels:%zu\r\n",
               channels[SUBSCRIPTION_CHANNEL].count, channels[SUBSCRIPTION_PATTERN].count,
               channels[SUBSCRIPTION_SHARD].count);
}
