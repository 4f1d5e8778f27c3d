/* Decides which queue, stream and topic operations a node may submit under PBFT. A Byzantine node can then do only what
 * one of its clients could do.
 *
 * Each request ID must carry the submitting node's own origin (the ID of its current process), so no node can repeat
 * another node's request or obtain its reply. No node may submit OPEN or DROP, which under Raft create and drop
 * partitions in other consensus groups. PBFT has a single group, so the entry that changes a topic does that itself
 * (group_queue.c).
 *
 * Whether a consumer is assigned the partitions that it reads from is checked later, when its CLAIM is applied, because
 * an honest CLAIM may arrive after a rebalance and then needs a reply. */
#include "nodes/queue_node/machine/queue_authorize.h"
#include "nodes/queue_node/machine/queue_outcomes.h"

#include "nodes/state_machine/request_origin.h"
#include "nodes/queue_node/machine/queue_internal.h"

static const uint8_t QUEUE_KINDS[QUEUE_OP_MAX] = {
    [QUEUE_OP_OPEN] = QUEUE_ALLOW_NOBODY,          [QUEUE_OP_DROP] = QUEUE_ALLOW_NOBODY,
    [QUEUE_OP_PUBLISH] = QUEUE_ALLOW_CLIENT,       [QUEUE_OP_CLAIM] = QUEUE_ALLOW_CLIENT,
    [QUEUE_OP_SETTLE] = QUEUE_ALLOW_CLIENT,        [QUEUE_OP_RELEASE] = QUEUE_ALLOW_CLIENT,
    [QUEUE_OP_TICK] = QUEUE_ALLOW_EMPTY,           [QUEUE_OP_GROUP] = QUEUE_ALLOW_CLIENT,
    [QUEUE_OP_SEEK] = QUEUE_ALLOW_CLIENT,          [QUEUE_OP_REDRIVE] = QUEUE_ALLOW_CLIENT,
    [QUEUE_OP_TRIM] = QUEUE_ALLOW_STREAM,          [QUEUE_OP_ERASE] = QUEUE_ALLOW_STREAM,
    [QUEUE_OP_SET_ID] = QUEUE_ALLOW_STREAM,        [QUEUE_OP_TAKE] = QUEUE_ALLOW_STREAM,
    [QUEUE_OP_AGAIN] = QUEUE_ALLOW_STREAM,         [QUEUE_OP_RESET_FENCE] = QUEUE_ALLOW_CLIENT,
    [QUEUE_OP_MANAGE_STREAM] = QUEUE_ALLOW_CLIENT, [QUEUE_OP_PURGE] = QUEUE_ALLOW_CLIENT,
    [QUEUE_OP_CONTROL] = QUEUE_ALLOW_CLIENT,       [QUEUE_OP_MEMORY] = QUEUE_ALLOW_EMPTY,
    [QUEUE_OP_RAISE_FENCE] = QUEUE_ALLOW_CLIENT,   [QUEUE_OP_EVICT] = QUEUE_ALLOW_EMPTY,
};

static const uint8_t TOPIC_KINDS[TOPIC_OP_MAX] = {
    [TOPIC_OP_CREATE] = QUEUE_ALLOW_CLIENT,  [TOPIC_OP_ALTER] = QUEUE_ALLOW_CLIENT,
    [TOPIC_OP_DELETE] = QUEUE_ALLOW_CLIENT,  [TOPIC_OP_CONFIRM] = QUEUE_ALLOW_NOBODY,
    [TOPIC_OP_JOIN] = QUEUE_ALLOW_OWN_NODE,  [TOPIC_OP_LEAVE] = QUEUE_ALLOW_CLIENT,
    [TOPIC_OP_FORGET] = QUEUE_ALLOW_CLIENT,  [TOPIC_OP_TICK] = QUEUE_ALLOW_EMPTY,
    [TOPIC_OP_RENEW] = QUEUE_ALLOW_OWN_NODE, [TOPIC_OP_END] = QUEUE_ALLOW_CLIENT,
    [TOPIC_OP_EXPIRE] = QUEUE_ALLOW_CLIENT,  [TOPIC_OP_RENAME] = QUEUE_ALLOW_CLIENT,
};

enum queue_authorization queue_authorization_of(uint32_t kind)
{
    return kind < QUEUE_OP_MAX ? (enum queue_authorization)QUEUE_KINDS[kind] : QUEUE_ALLOW_UNSET;
}

enum queue_authorization topics_authorization_of(uint32_t kind)
{
    return kind < TOPIC_OP_MAX ? (enum queue_authorization)TOPIC_KINDS[kind] : QUEUE_ALLOW_UNSET;
}

/* Returns true if stream commands may use the topic, which requires a single partition. An unknown topic passes too, so
 * that applying the operation reports it to the client. */
static bool one_partition(const struct queue_sm *sm, uint64_t topic)
{
    const struct topic *t = topic_find(sm, topic);
    return t == NULL || t->config.partitions == 1;
}

static bool may_publish(const struct queue_sm *sm, struct reader r)
{
    uint32_t n = reader_u32(&r);
    struct publish_item it;
    for (uint32_t i = 0; i < n; i++) {
        if (!queue_parse_item(sm, &r, &it)) {
            return false;
        }
        bool as_stream = (it.flags & (MESSAGE_ID | MESSAGE_ID_AUTO_SEQ)) != 0 || it.trim_maxlen != UINT64_MAX;
        if (as_stream && !one_partition(sm, it.topic)) {
            return false;
        }
    }
    return true;
}

static bool may_settle(const struct queue_sm *sm, struct reader r)
{
    struct queue_settle s;
    struct settle_item it;
    bool ok = queue_get_settle(&r, sm->cluster_version, &s), one = ok && one_partition(sm, s.topic);
    r = reader_of(s.items);
    for (uint32_t i = 0; ok && !one && i < s.n; i++) {
        ok = queue_get_settle_item(&r, sm->cluster_version, &it) && !it.by_id;
    }
    return ok;
}

/* Returns true if a QUEUE_OP_GROUP operation, which changes a consumer group, is allowed. GROUP_DESTROY and
 * GROUP_SUBSCRIBE are allowed on any topic, because QUEUE.FORGET and QUEUE.JOIN send them. All other actions come from
 * XGROUP, which requires a topic with one partition. */
static bool may_group(const struct queue_sm *sm, struct reader r)
{
    struct queue_group o;
    if (!queue_get_group(&r, sm->cluster_version, &o)) {
        return false;
    }
    return o.action == GROUP_SUBSCRIBE || o.action == GROUP_DESTROY || one_partition(sm, o.topic);
}

static bool may_client(const struct queue_sm *sm, enum queue_op_kind kind, struct reader r)
{
    return kind == QUEUE_OP_PUBLISH  ? may_publish(sm, r)
           : kind == QUEUE_OP_SETTLE ? may_settle(sm, r)
           : kind == QUEUE_OP_GROUP  ? may_group(sm, r)
                                     : true;
}

/* Returns true if the rest of an operation is empty, or is a horizon. */
static bool is_bare(struct reader r, uint32_t cluster_version)
{
    horizon_read(&r, cluster_version >= FEATURE_BOUNDED_PAUSES, 0);
    return reader_done(&r);
}

/* From FEATURE_TENANTS on the members vote on levels, and a single one may only clear the older, common level. */
static bool may_set_level(const struct queue_sm *sm, struct reader r)
{
    return reader_left(&r) == 1 && (sm->cluster_version < FEATURE_TENANTS || reader_u8(&r) == 0);
}

bool queue_authorize(const struct queue_sm *sm, slice_t op, uint64_t origin)
{
    struct reader r = reader_of(op);
    struct queue_head h;
    if (!queue_get_head(&r, &h) || !queue_knows_op(sm, h.kind)) {
        return false;
    }
    enum queue_authorization rule = queue_authorization_of(h.kind);
    bool own = origin_is(h.req.origin, origin);
    return rule == QUEUE_ALLOW_EMPTY
               ? h.req.origin == 0 && h.req.seq == 0 && h.low == 0 &&
                     (h.kind == QUEUE_OP_MEMORY  ? may_set_level(sm, r)
                      : h.kind == QUEUE_OP_EVICT ? queue_get_evict(&r, &(uint32_t){0}, &(struct outcome_usage){0})
                                                 : is_bare(r, sm->cluster_version))
           : rule == QUEUE_ALLOW_CLIENT ? own && may_client(sm, h.kind, r)
           : rule == QUEUE_ALLOW_STREAM ? own && one_partition(sm, reader_u64(&r))
                                        : false;
}

/* Returns true if every consumer in a JOIN or RENEW operation is connected through `node`. */
static bool all_consumers_on_node(struct reader r, uint64_t node)
{
    struct topic_join j;
    uint32_t n = reader_u32(&r);
    for (uint32_t i = 0; i < n; i++) {
        if (!topic_get_join(&r, &j) || j.node != node) {
            return false;
        }
    }
    return true;
}

bool topics_authorize(slice_t op, uint64_t origin, uint64_t node, uint32_t cluster_version)
{
    struct reader r = reader_of(op);
    struct topic_head h;
    if (!topic_get_head(&r, &h)) {
        return false;
    }
    enum queue_authorization rule = topics_authorization_of(h.kind);
    bool own = origin_is(h.req.origin, origin);
    return rule == QUEUE_ALLOW_EMPTY ? h.req.origin == 0 && h.req.seq == 0 && h.low == 0 && is_bare(r, cluster_version)
           : rule == QUEUE_ALLOW_CLIENT   ? own
           : rule == QUEUE_ALLOW_OWN_NODE ? own && all_consumers_on_node(r, node)
                                          : false;
}
