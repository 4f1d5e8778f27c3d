/* The scenario on pipelines that mix keys, locks, messages and transactions (scenarios.h; docs/redis.md, "Pipelines").
 *
 * RP-mixed: each reply is the one that its command would get if the connection had waited for all earlier replies, and
 *   whoever receives a message reads what its publisher had written before it.
 *
 * A lock that passes on in the middle of the pipeline shows the order of the other kinds, because its former token
 * fences them from then on. */
#include "replies/scenarios.h"

#include "nodes/replicated/command_row.h"

enum { ROUNDS = 8, STEPS_MAX = 24, SENDER = 0, OBSERVER = 1, OPERATOR = 2 };

enum step_kind {
    STEP_SET,
    STEP_GET,
    STEP_PUBLISH,
    STEP_TRANSACTION,
    STEP_PASS_LOCK,
    STEP_INSPECT_LOCK,
    STEP_CANCEL,
    STEP_KINDS
};

struct mixed_run {
    struct episode *episode;
    enum step_kind steps[STEPS_MAX];
    uint32_t count;
    uint64_t base;           /* Step i writes the value base + i. */
    uint64_t value;          /* The key's value, according to the replies that were read so far. */
    uint64_t next_offset;    /* No later message has a lower offset. */
    uint64_t lock_id, token; /* These belong to the grant with which the round began. */
    uint64_t next_lock_id;   /* That of the round's own grant, or 0. */
    char delayed_id[64];     /* A message that the round can cancel. */
    bool has_cancelled;
};

static void send_step(struct mixed_run *r, uint32_t i, struct buf *out)
{
    const char *name = r->episode->name;
    uint64_t value = r->base + i;
    switch (r->steps[i]) {
    case STEP_SET:
        buf_printf(out, "SET {%s}key %" PRIu64, name, value);
        break;
    case STEP_GET:
        buf_printf(out, "GET {%s}key", name);
        break;
    case STEP_PUBLISH:
        buf_printf(out, "QUEUE.PUBLISH {%s}jobs %" PRIu64 " FENCE {%s} %" PRIu64, name, value, name, r->token);
        break;
    case STEP_TRANSACTION:
        buf_printf(out,
                   "MULTI\nLOCK.CHECK {%s} %" PRIu64 "\nSET {%s}key %" PRIu64 "\nQUEUE.PUBLISH {%s}jobs %" PRIu64
                   "\nEXEC",
                   name, r->token, name, value, name, value);
        break;
    case STEP_PASS_LOCK:
        buf_printf(out, "LOCK.RELEASE {%s} %" PRIu64 "\nLOCK.ACQUIRE {%s} EXCLUSIVE OWNER next%" PRIu64 " ONCE TTL %d",
                   name, r->lock_id, name, value, HOUR_MS);
        break;
    case STEP_INSPECT_LOCK:
        buf_printf(out, "LOCK.CHECK {%s} %" PRIu64, name, r->token);
        break;
    case STEP_CANCEL:
    case STEP_KINDS:
        buf_printf(out, "QUEUE.CANCEL {%s}jobs %s", name, r->delayed_id);
        break;
    }
}

static void send_pipeline(struct mixed_run *r)
{
    struct episode *e = r->episode;
    struct buf piece = {0};
    bool pauses = episode_draw(e, 2), has_passed = false;
    r->count = 2 + episode_draw(e, STEPS_MAX - 1);
    for (uint32_t i = 0; i < r->count; i++) {
        enum step_kind kind = episode_draw(e, STEP_KINDS);
        kind = kind == STEP_TRANSACTION && e->sim->has_node_types ? STEP_SET : kind;
        r->steps[i] = kind == STEP_PASS_LOCK && has_passed ? STEP_PUBLISH : kind;
        has_passed |= kind == STEP_PASS_LOCK;
        buf_append_str(&piece, piece.len > 0 ? "\n" : "");
        send_step(r, i, &piece);
        if (i + 1 == r->count || episode_draw(e, 4) == 0) {
            episode_send(e, SENDER, "%.*s", (int)piece.len, (const char *)piece.ptr);
            buf_clear(&piece);
            episode_sleep(e, pauses ? episode_draw(e, 4 * MS) : 0);
        }
    }
    buf_fini(&piece);
}

static void check_published(struct mixed_run *r, slice_t reply)
{
    slice_t id = reply_text(reply);
    size_t digits = 0;
    uint64_t offset = 0;
    while (digits < id.len && id.ptr[id.len - 1 - digits] != ':') {
        digits++;
    }
    bool has_offset = digits > 0 && digits_u64(slice_of(id.ptr + id.len - digits, digits), &offset);
    expect(r->episode, has_offset && offset >= r->next_offset, "RP-mixed: a publish was fenced, or was overtaken");
    r->next_offset = offset + 1;
}

static void take_grant(struct mixed_run *r, slice_t reply)
{
    expect(r->episode, reply_field(reply, "lock_id").len > 0, "RP-mixed: an acquire has overtaken the release");
    r->next_lock_id = reply_number(reply_field(reply, "lock_id"));
}

static void check_step(struct mixed_run *r, uint32_t i)
{
    struct episode *e = r->episode;
    enum step_kind kind = r->steps[i];
    for (uint32_t queued = kind == STEP_TRANSACTION ? 4 : 0; queued > 0; queued--) {
        episode_receive(e, SENDER);
    }
    slice_t reply = episode_receive(e, SENDER);
    bool is_fenced = r->next_lock_id != 0;
    if (kind == STEP_SET) {
        expect_reply(e, reply, "+OK");
        r->value = r->base + i;
    } else if (kind == STEP_GET) {
        expect(e, reply_number(reply) == r->value, "RP-mixed: a read did not return %" PRIu64, r->value);
    } else if (kind == STEP_PASS_LOCK) {
        expect_integer(e, reply, 1);
        take_grant(r, episode_receive(e, SENDER));
    } else if (kind == STEP_CANCEL) {
        expect_integer(e, reply, !r->has_cancelled);
        r->has_cancelled = true;
    } else if (kind == STEP_INSPECT_LOCK) {
        expect(e, reply_begins(reply, ":1") != is_fenced, "RP-mixed: a check of the lock ran out of order");
    } else if (is_fenced && (!e->sim->has_node_types || reply_begins(reply, "-"))) {
        /* With node types, the topic's Raft group may be unable to see the lock. */
        expect(e, reply_begins(reply, "-FENCED"), "RP-mixed: a publish has overtaken the lock's next grant");
    } else {
        check_published(r, kind == STEP_PUBLISH ? reply : reply_element(reply, 2));
        r->value = kind == STEP_PUBLISH ? r->value : r->base + i;
    }
}

/* Returns the lowest value that the key can have once step `last` has taken effect, before the lock has passed on. */
static uint64_t value_after(const struct mixed_run *r, uint64_t last)
{
    uint64_t value = r->value;
    for (uint32_t i = 0; i <= last && i < r->count; i++) {
        value = r->steps[i] == STEP_SET || r->steps[i] == STEP_TRANSACTION ? r->base + i : value;
    }
    return value;
}

/* Returns the value that the consumer should have read after its message, if it has read an older one, or else 0. */
static uint64_t observe(struct mixed_run *r)
{
    struct episode *e = r->episode;
    slice_t messages = episode_receive(e, OBSERVER);
    if (reply_count(messages) == 0) {
        return 0;
    }
    uint64_t least = value_after(r, reply_number(reply_field(reply_element(messages, 0), "payload")) - r->base);
    return reply_number(episode_call(e, OBSERVER, "GET {%s}key", e->name)) < least ? least : 0;
}

static void run_round(struct mixed_run *r)
{
    struct episode *e = r->episode;
    r->base += STEPS_MAX;
    r->lock_id = r->token = r->next_lock_id != 0 ? r->next_lock_id : r->lock_id;
    r->next_lock_id = 0;
    r->has_cancelled = false;
    episode_retry(e, OPERATOR, "QUEUE.PURGE {%s}jobs", e->name);
    reply_copy(episode_retry(e, SENDER, "QUEUE.PUBLISH {%s}jobs later DELAY %d", e->name, HOUR_MS), r->delayed_id,
               sizeof r->delayed_id);
    bool is_replaced = episode_draw(e, 3) == 0; /* The sender's node then has an outdated row of the topic. */
    if (is_replaced) {
        episode_retry(e, OPERATOR, "QUEUE.DELETE {%s}jobs", e->name);
        episode_retry(e, OPERATOR, "QUEUE.CREATE {%s}jobs PARTITIONS 1", e->name);
        r->has_cancelled = true;
        r->next_offset = 0;
    } else {
        episode_retry(e, OBSERVER, "GET {%s}key", e->name); /* Its node now has a cached copy. */
        episode_send(e, OBSERVER, "QUEUE.CONSUME {%s}jobs GROUP g CONSUMER c SHARED BLOCK 200", e->name);
        episode_sleep(e, 20 * MS);
        episode_delay_member(e);
    }
    send_pipeline(r);
    uint64_t missed = is_replaced ? 0 : observe(r);
    for (uint32_t i = 0; i < r->count; i++) {
        check_step(r, i);
    }
    /* The episode has been abandoned by now if a fault has refused that write. */
    expect(e, missed == 0, "RP-mixed: a consumer did not see the value %" PRIu64, missed);
}

/* Pipelines identical requests for messages, which share claims. They must get the messages in order, and miss none. */
static void consume_in_pipeline(struct episode *e)
{
    uint32_t published = episode_draw(e, STEPS_MAX), commands = 2 + episode_draw(e, STEPS_MAX), received = 0;
    uint32_t count = 1 + episode_draw(e, 3);
    bool pauses = episode_draw(e, 2);
    episode_retry(e, OPERATOR, episode_draw(e, 2) ? "QUEUE.DELETE {%s}work" : "QUEUE.PURGE {%s}work", e->name);
    episode_retry(e, OPERATOR, "QUEUE.CREATE {%s}work PARTITIONS 1 VISIBILITY %d", e->name, HOUR_MS);
    for (uint32_t i = 0; i < published; i++) {
        episode_retry(e, OPERATOR, "QUEUE.PUBLISH {%s}work %u", e->name, i);
    }
    for (uint32_t i = 0; i < commands; i++) {
        episode_send(e, SENDER, "QUEUE.CONSUME {%s}work GROUP g CONSUMER c SHARED COUNT %u", e->name, count);
        episode_sleep(e, pauses ? episode_draw(e, MS) : 0);
    }
    for (uint32_t i = 0; i < commands; i++) {
        slice_t messages = episode_receive(e, SENDER);
        expect(e, reply_count(messages) <= count && (reply_count(messages) > 0 || received == published),
               "RP-mixed: a consumer got %u messages after %u of %u", reply_count(messages), received, published);
        for (uint32_t k = 0; k < reply_count(messages); k++, received++) {
            expect(e, reply_number(reply_field(reply_element(messages, k), "payload")) == received,
                   "RP-mixed: a consumer did not get message %u next", received);
        }
    }
}

void scenario_mixed_order(struct episode *e)
{
    struct mixed_run r = {.episode = e};
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        episode_connect(e, i, episode_choose_node(e));
    }
    episode_retry(e, OPERATOR, "QUEUE.CREATE {%s}jobs PARTITIONS 1", e->name);
    expect_reply(e, episode_retry(e, SENDER, "SET {%s}key 0", e->name), "+OK");
    take_grant(&r, episode_retry(e, SENDER, "LOCK.ACQUIRE {%s} EXCLUSIVE TTL %d", e->name, HOUR_MS));
    for (uint32_t round = 0; round < ROUNDS && episode_active(e); round++) {
        run_round(&r);
        consume_in_pipeline(e);
    }
}
