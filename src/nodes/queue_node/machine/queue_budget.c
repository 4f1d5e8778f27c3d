/* Implements queue_budget.h. Streams count against CACHE_MEMORY instead. */
#include "nodes/queue_node/machine/queue_budget.h"

#include "nodes/queue_node/machine/queue_internal.h"

/* A position may always have this many pends of each kind, so that its consumers can drain it. */
enum { PENDS_ALLOWANCE = 256 };

uint64_t queue_sm_budgeted_bytes(struct queue_sm *sm)
{
    queue_sm_measure(sm);
    return sm->sizes.sum.budgeted;
}

enum queue_memory_level queue_sm_memory_level(const struct queue_sm *sm)
{
    return sm->memory_level;
}

void queue_op_memory(struct queue_sm *sm, struct reader *r)
{
    uint8_t level = reader_u8(r);
    if (!reader_done(r) || level > QUEUE_MEMORY_FULL) {
        return;
    }
    for (struct list *it = sm->partitions.next; level < sm->memory_level && it != &sm->partitions; it = it->next) {
        struct partition *p = CONTAINER_OF(it, struct partition, all);
        if (p->n_positions > 0 && !p->topic->config.stream) {
            queue_emit_woken(sm, p);
        }
    }
    sm->memory_level = level;
    queue_reply(sm, QUEUE_DONE);
}

bool budget_refuses_message(const struct queue_sm *sm, const struct partition *p, const struct publish_item *it)
{
    /* The delays of a stream's messages count nowhere else. */
    return it->delay_ms > 0 ? sm->memory_level >= QUEUE_MEMORY_SCARCE
                            : sm->memory_level == QUEUE_MEMORY_FULL && !p->topic->config.stream;
}

const char *part_refuses_position(const struct queue_sm *sm, const struct partition *p)
{
    if (bound_reached(sm->opt.bounds, BOUND_POSITIONS, p->n_positions)) {
        return "consumer groups of a partition";
    }
    bool lacks_memory = sm->memory_level >= QUEUE_MEMORY_SCARCE && p->n_positions > 0 && !p->topic->config.stream;
    return lacks_memory ? "consumer groups for QUEUE_MEMORY: consume or cancel messages, or raise it" : NULL;
}

bool budget_caps_pends(const struct queue_sm *sm, uint32_t pends)
{
    return sm->memory_level >= QUEUE_MEMORY_SCARCE && pends >= PENDS_ALLOWANCE;
}

bool budget_stops_failures(const struct queue_sm *sm, const struct position *pos)
{
    return sm->memory_level == QUEUE_MEMORY_FULL && !pos->part->topic->config.stream &&
           pos->n_dead + pos->n_retrying >= PENDS_ALLOWANCE;
}
