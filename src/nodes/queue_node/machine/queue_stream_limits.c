/* Bounds the consumer groups of streams by memory (docs/internals/queue.md, "Memory"). */
#include "nodes/queue_node/machine/queue_internal.h"

#include "utils/compare.h"

bool position_has_allowance(const struct queue_sm *sm, const struct position *pos, uint64_t pend_bytes,
                            uint64_t consumer_bytes)
{
    return sm->group_bytes + pend_bytes + consumer_bytes <= LIMIT_STREAM_RESERVE_BYTES ||
           ((pend_bytes == 0 || pos->pend_bytes + pend_bytes <= LIMIT_STREAM_ALLOWANCE_BYTES) &&
            (consumer_bytes == 0 || pos->consumer_bytes + consumer_bytes <= LIMIT_STREAM_ALLOWANCE_BYTES));
}

static bool has_memory(const struct queue_sm *sm, const struct position *pos, uint64_t pend_bytes,
                       uint64_t consumer_bytes)
{
    return sm->in_command || position_has_allowance(sm, pos, pend_bytes, consumer_bytes) ||
           sm->opt.has_free_room == NULL ||
           sm->opt.has_free_room(sm->opt.lock_arg, topic_name(pos->part->topic), pend_bytes + consumer_bytes);
}

bool position_pends_full(const struct queue_sm *sm, const struct position *pos, bool no_ack)
{
    return part_bounded_by_memory(sm, pos->part)
               ? !no_ack && !has_memory(sm, pos, STREAM_PEND_BYTES, 0)
               : bound_reached(sm->opt.bounds, BOUND_PENDING, position_unsettled(pos));
}

const char *position_refuses_consumer(const struct queue_sm *sm, const struct position *pos, slice_t name)
{
    if (part_bounded_by_memory(sm, pos->part)) {
        return has_memory(sm, pos, 0, STREAM_CONSUMER_BYTES + name.len) ? NULL : QUEUE_LIMIT_MEMORY;
    }
    return bound_reached(sm->opt.bounds, BOUND_CONSUMERS, pos->n_consumers) ? "consumers of a group" : NULL;
}

uint64_t part_group_bytes(const struct partition *p)
{
    uint64_t bytes = 0;
    list_each (it, (struct list *)&p->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        bytes += pos->pend_bytes + pos->consumer_bytes;
    }
    return bytes;
}

uint64_t position_excess_bytes(const struct queue_sm *sm, const struct position *pos)
{
    const struct bounds *b = sm->opt.bounds;
    uint64_t pends = (bound_of(b, BOUND_PENDING) + bound_of(b, BOUND_DEAD)) * STREAM_PEND_BYTES;
    uint64_t consumers = bound_of(b, BOUND_CONSUMERS) * (STREAM_CONSUMER_BYTES + LIMIT_CONSUMER_BYTES);
    return minus_or_zero(pos->pend_bytes, pends) +
           minus_or_zero(pos->consumer_bytes, STREAM_GROUP_BYTES + LIMIT_CONSUMER_BYTES + consumers);
}

uint64_t part_excess_bytes(const struct queue_sm *sm, uint32_t n_positions)
{
    return minus_or_zero(n_positions, bound_of(sm->opt.bounds, BOUND_POSITIONS)) * STREAM_GROUP_BYTES;
}

uint64_t part_counted_group_bytes(const struct queue_sm *sm, const struct partition *p)
{
    if (!sm->opt.without_cache || !p->topic->config.stream) {
        return part_group_bytes(p);
    }
    uint64_t bytes = part_excess_bytes(sm, p->n_positions);
    list_each (it, (struct list *)&p->positions_all) {
        bytes += position_excess_bytes(sm, CONTAINER_OF(it, struct position, all));
    }
    return bytes;
}
