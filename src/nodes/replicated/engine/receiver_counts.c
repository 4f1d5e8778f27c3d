/* Updates and looks up the subscriber counts for scripts (receiver_counts.h). */
#include "nodes/replicated/engine/receiver_counts.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/local_hints.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "nodes/service_ids.h"
#include "nodes/state_machine/request_origin.h"
#include "utils/glob.h"

enum { UPDATE_HEAD_BYTES = 2 * sizeof(uint64_t) + 1 };

void subscriber_update_put(struct buf *payload, bool clears, slice_t changes)
{
    buf_put_u8(payload, SERVICE_ENGINE);
    request_id_put(payload, (struct request_id){0});
    buf_put_u8(payload, clears);
    buf_append_slice(payload, changes);
}

bool is_subscriber_update(uint32_t version, slice_t op)
{
    return version >= FEATURE_EXACT_SUBSCRIBERS && op.len >= UPDATE_HEAD_BYTES && le64_get(op.ptr) == 0 &&
           le64_get(op.ptr + sizeof(uint64_t)) == 0;
}

static uint8_t view_of(const struct execution *x)
{
    return x->env.cluster.bft_members > 0 ? origin_slot(entry_of(x)->origin) % SUBSCRIBER_VIEWS : 0;
}

void subscriber_update_apply(struct execution *x)
{
    struct engine_machine *m = writer_of(x)->engine;
    slice_t op = entry_of(x)->op;
    if (op.ptr[UPDATE_HEAD_BYTES - 1] != 0) {
        subscriber_table_clear(&m->subscribers, view_of(x));
    }
    subscriber_table_update(&m->subscribers, view_of(x),
                            slice_of(op.ptr + UPDATE_HEAD_BYTES, op.len - UPDATE_HEAD_BYTES),
                            subscriber_view_bytes_max(x->env.cluster.groups, x->env.cluster.bft_members));
    m->digest = hash_u64(m->digest ^ hash_u64(entry_of(x)->index) ^ m->subscribers.hash);
}

uint64_t receiver_counts_find(struct command_context *c, enum subscription_kind kind, slice_t channel, bool patterns)
{
    struct execution *x = c->run;
    if (x->env.version >= FEATURE_EXACT_SUBSCRIBERS && x->current.unit->flags & UNIT_SCRIPTS) {
        return in_entry(x) ? subscriber_table_count(&x->env.engine->subscribers, view_of(x), kind, channel, patterns,
                                                    &x->current.work_left)
                           : hints_subscribers(hints_of(x), kind, channel);
    }
    slice_t counts = c->run->current.caller.receiver_counts;
    if (counts.len == 0) {
        return 0;
    }
    struct reader r = reader_of(counts);
    bool covers_all = reader_u8(&r) != 0;
    uint64_t id = subscriber_count_of(kind, channel, 0).id, count = covers_all ? 0 : 1;
    for (struct subscriber_count s; subscriber_count_next(&r, &s);) {
        bool is_pattern = s.kind == SUBSCRIPTION_PATTERN;
        if (is_pattern && !patterns) {
            continue;
        }
        c->run->current.work_left -= (int64_t)(s.pattern.len + glob_repeated_bytes(s.pattern) * channel.len);
        if (is_pattern ? kind == SUBSCRIPTION_CHANNEL && glob_match(s.pattern, channel) : s.id == id) {
            count = covers_all ? count + s.count : s.count;
            if (!covers_all && patterns) {
                break;
            }
        }
    }
    return count;
}
