/* Chooses and looks up the subscriber counts of a unit (receiver_counts.h). */
#include "nodes/keyspace/engine/receiver_counts.h"

#include "nodes/doors/subscriptions/subscriptions.h"
#include "utils/glob.h"

/* Only the first of a script's keys and arguments are looked at, and only short ones are taken for channels. */
enum { FIRST_ARGUMENT = 3, ARGUMENTS_END = FIRST_ARGUMENT + 24, CHANNEL_BYTES_MAX = 256 };

/* Redisson passes the name of the command as an argument. */
static bool has_argument(const struct call *c, const char *word)
{
    for (uint32_t i = FIRST_ARGUMENT; i < c->argc && i < ARGUMENTS_END; i++) {
        if (slice_ieq(c->argv[i], word)) {
            return true;
        }
    }
    return false;
}

static void put_counts_of_arguments(const struct call *c, struct buf *out)
{
    enum subscription_kind kind = has_argument(c, "SPUBLISH") ? SUBSCRIPTION_SHARD : SUBSCRIPTION_CHANNEL;
    for (uint32_t i = FIRST_ARGUMENT; i < c->argc && i < ARGUMENTS_END; i++) {
        slice_t name = name_strip_db_prefix(c->conn, c->argv[i]);
        if (name.len <= CHANNEL_BYTES_MAX) {
            uint64_t count = subscriptions_count(c->n, kind, name, kind == SUBSCRIPTION_CHANNEL) +
                             peer_subscriptions_count(c->n, kind, name);
            subscriber_count_put(out, subscriber_count_of(kind, name, (uint32_t)count));
        }
    }
}

/* Returns false, with `out` in any state, if the counts of the whole cluster exceed max_bytes. */
static bool put_all_counts(const struct node *n, size_t max_bytes, struct buf *out)
{
    return subscriptions_put_counts(n, max_bytes, out) && peer_subscriptions_put_counts(n, max_bytes, out);
}

void receiver_counts_put(const struct call *c, bool text_may_publish, struct buf *out)
{
    if (c->n->opt.is_gateway) {
        buf_put_u8(out, false); /* It receives no reports, so every channel is unknown. */
        return;
    }
    if (put_all_counts(c->n, 0, out)) {
        return;
    }
    bool may_publish = text_may_publish || has_argument(c, "PUBLISH") || has_argument(c, "SPUBLISH");
    buf_clear(out);
    buf_put_u8(out, may_publish);
    if (may_publish && !put_all_counts(c->n, RECEIVER_COUNTS_BYTES_MAX, out)) {
        buf_clear(out);
        buf_put_u8(out, false);
        put_counts_of_arguments(c, out);
    }
}

uint64_t receiver_counts_find(struct command_context *c, enum subscription_kind kind, slice_t channel)
{
    slice_t counts = c->run->current.caller.receiver_counts;
    if (counts.len == 0) {
        return 0;
    }
    struct reader r = reader_of(counts);
    bool covers_all = reader_u8(&r) != 0;
    uint64_t id = subscriber_count_of(kind, channel, 0).id, sum = 0;
    for (struct subscriber_count s; subscriber_count_next(&r, &s);) {
        bool is_pattern = s.kind == SUBSCRIPTION_PATTERN;
        c->run->current.work_left -= (int64_t)(s.pattern.len + glob_repeated_bytes(s.pattern) * channel.len);
        if (is_pattern ? kind == SUBSCRIPTION_CHANNEL && glob_match(s.pattern, channel) : s.id == id) {
            sum += s.count;
            if (!covers_all) {
                return sum;
            }
        }
    }
    return covers_all ? sum : 1;
}
