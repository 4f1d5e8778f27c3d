/* Implements choose_receiver_counts.h.
 *
 * Below FEATURE_EXACT_SUBSCRIBERS, the client's node puts counts into a script's unit if the script or its arguments
 * mention PUBLISH or NUMSUB. If the counts of all channels exceed 1 KiB, it includes only the channels that the first
 * 24 keys and arguments name. A channel that is not covered counts 1, because Redisson and Nchan do not publish after a
 * 0. */
#include "nodes/keyspace/host/choose_receiver_counts.h"

#include "nodes/doors/subscriptions/subscriptions.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/engine/scripting.h"
#include "utils/database.h"

/* Only the first of a script's keys and arguments are looked at, and only short ones are taken for channels. */
enum { FIRST_ARGUMENT = 3, ARGUMENTS_END = FIRST_ARGUMENT + 24, CHANNEL_BYTES_MAX = 256 };

/* A leader adds about this much to a gateway's batch at most, so that the entry still fits into a frame. */
enum { ADDED_BYTES_MAX = 1024 * 1024 };

/* A call of EVAL or one of its variants. */
struct script_call {
    struct node *n;
    const slice_t *argv;
    uint32_t argc;
    bool has_db_prefixes;
    size_t all_bytes_max; /* If the counts of all channels are longer, only those of the arguments are sent. */
};

/* Redisson passes the name of the command as an argument. */
static bool has_argument(const struct script_call *c, const char *word)
{
    for (uint32_t i = FIRST_ARGUMENT; i < c->argc && i < ARGUMENTS_END; i++) {
        if (slice_ieq(c->argv[i], word)) {
            return true;
        }
    }
    return false;
}

static bool names_shard_command(const struct script_call *c)
{
    return has_argument(c, "SPUBLISH") || has_argument(c, "SHARDNUMSUB");
}

static uint32_t cluster_count(struct node *n, enum subscription_kind kind, slice_t name, bool patterns)
{
    return (uint32_t)(subscriptions_count(n, kind, name, patterns) + peer_subscriptions_count(n, kind, name, patterns));
}

/* Two items of 17 bytes for each argument stay within RECEIVER_COUNTS_BYTES_MAX. */
static void put_counts_of_arguments(const struct script_call *c, struct buf *out)
{
    enum subscription_kind kind = names_shard_command(c) ? SUBSCRIPTION_SHARD : SUBSCRIPTION_CHANNEL;
    for (uint32_t i = FIRST_ARGUMENT; i < c->argc && i < ARGUMENTS_END; i++) {
        slice_t name = c->has_db_prefixes ? database_name(c->argv[i]) : c->argv[i];
        if (name.len <= CHANNEL_BYTES_MAX) {
            uint32_t count = cluster_count(c->n, kind, name, kind == SUBSCRIPTION_CHANNEL);
            uint32_t by_name = count > 0 ? cluster_count(c->n, kind, name, false) : 0;
            subscriber_count_put(out, subscriber_count_of(kind, name, count));
            if (by_name != count) {
                subscriber_count_put(out, subscriber_count_of(kind, name, by_name));
            }
        }
    }
}

/* Returns false, with `out` in any state, if the counts of the whole cluster exceed max_bytes. */
static bool put_all_counts(const struct node *n, size_t max_bytes, struct buf *out)
{
    return peer_subscriptions_gaps(n) == 0 && subscriptions_put_counts(n, max_bytes, out) &&
           peer_subscriptions_put_counts(n, max_bytes, out);
}

static void put_counts(const struct script_call *c, bool text_needs_counts, struct buf *out)
{
    if (put_all_counts(c->n, 0, out)) {
        return;
    }
    bool needs_counts =
        text_needs_counts || has_argument(c, "PUBLISH") || has_argument(c, "NUMSUB") || names_shard_command(c);
    buf_clear(out);
    buf_put_u8(out, needs_counts);
    if (needs_counts && !put_all_counts(c->n, c->all_bytes_max, out)) {
        buf_clear(out);
        buf_put_u8(out, false);
        put_counts_of_arguments(c, out);
    }
}

void receiver_counts_put(const struct call *c, bool text_needs_counts, struct buf *out)
{
    /* A gateway receives no reports. At the newer version, counts matter only if the leader has yet to learn of it. */
    if (c->n->opt.is_gateway || c->n->cluster_version >= FEATURE_EXACT_SUBSCRIBERS) {
        buf_put_u8(out, false);
    } else {
        put_counts(&(struct script_call){c->n, c->argv, c->argc, c->conn->selected, RECEIVER_COUNTS_BYTES_MAX},
                   text_needs_counts, out);
    }
}

/* Puts the counts for the first script of a unit into `out`. Returns false if the unit runs none. */
static bool put_counts_of_unit(struct node *n, const struct node_group *g, const struct unit *u, size_t all_bytes_max,
                               struct buf *out)
{
    struct reader steps = reader_of(u->steps);
    for (struct step s; step_next(&steps, &s);) {
        const struct command *cmd = s.kind == STEP_COMMAND && s.argc > 1 ? engine_find_command(n, s.few[0]) : NULL;
        if (cmd != NULL && (cmd->exec == eval_command || cmd->exec == evalsha_command)) {
            const struct stored_script *stored = script_table_find(&engine_machine(g)->scripts, s.few[1]);
            struct step_arguments arguments;
            step_arguments_init(&arguments, &s);
            put_counts(&(struct script_call){n, arguments.argv, s.argc, s.db != 0, all_bytes_max},
                       stored == NULL || stored->needs_counts || u->flags & UNIT_TRANSACTION, out);
            step_arguments_fini(&arguments);
            return true;
        }
    }
    return false;
}

/* Finds the bytes of a script_info (scripting.h) around its counts. Returns false if it has none. */
static bool split_at_counts(slice_t info, slice_t *before, slice_t *after)
{
    struct reader r = reader_of(info);
    uint8_t flags = reader_u8(&r);
    if (flags & SCRIPT_INFO_REDIRECTED) {
        reader_bytes(&r);
    }
    reader_u64(&r);
    reader_bytes(&r);
    reader_pass(&r, (flags & SCRIPT_INFO_LOCK_TTL ? sizeof(uint64_t) : 0) +
                        (flags & SCRIPT_INFO_SEED ? sizeof(uint64_t) : 0));
    *before = slice_of(info.ptr, info.len - reader_left(&r));
    reader_bytes(&r);
    *after = slice_of(r.p, reader_left(&r));
    return r.ok && flags & SCRIPT_INFO_RECEIVERS;
}

slice_t receiver_counts_complete(struct node *n, const struct node_group *g, slice_t payload, struct buf *out)
{
    struct batch b;
    if (g->cluster_version >= FEATURE_EXACT_SUBSCRIBERS ||
        !batch_decode_head(slice_of(payload.ptr + 1, payload.len - 1), &b) ||
        (b.flags & (BATCH_SCRIPTS | BATCH_PART | BATCH_UPLOADED)) != BATCH_SCRIPTS ||
        !batch_units_are_valid(&b, n->cluster_version)) {
        return payload;
    }
    struct buf counts = {0}, info = {0};
    struct reader units = reader_of(b.units);
    size_t added = 0;
    buf_append(out, payload.ptr, payload.len - b.units.len);
    for (struct unit u; batch_next_unit(&units, &u); buf_clear(&counts), buf_clear(&info)) {
        slice_t before, after;
        if (added < ADDED_BYTES_MAX && split_at_counts(u.script_info, &before, &after) &&
            put_counts_of_unit(n, g, &u, added < ADDED_BYTES_MAX / 4 ? RECEIVER_COUNTS_BYTES_MAX : 0, &counts)) {
            buf_append_slice(&info, before);
            buf_put_bytes(&info, buf_slice(&counts));
            buf_append_slice(&info, after);
            u.script_info = buf_slice(&info);
            added += counts.len;
        }
        buf_put_u32(out, (uint32_t)unit_size(&u));
        unit_put(out, &u);
    }
    buf_fini(&counts);
    buf_fini(&info);
    return buf_slice(out);
}
