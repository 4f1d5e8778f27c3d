/* Implements request_memory.h. Everything here is deterministic. */
#include "nodes/replicated/engine/request_memory.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/ceiling.h"

/* A command on a cached copy has no group's state, and works on one short string. */
static bool is_bounded(const struct execution *x)
{
    return x->env.version >= FEATURE_BOUNDED_ENTRIES && x->env.engine != NULL;
}

uint64_t request_size_limit(const struct engine_machine *m)
{
    uint64_t half = ceiling_of(m).memory_bytes / 2;
    return half > REQUEST_BYTES_MIN ? half : REQUEST_BYTES_MIN;
}

bool pop_records_are_full(const struct engine_machine *m, uint32_t cluster_version)
{
    uint64_t fixed = version_limits(cluster_version)->handover_bytes;
    uint64_t limit = cluster_version >= FEATURE_COUNTED_MEMORY ? request_size_limit(m) : fixed;
    return handover_table_is_full(&m->handovers, limit < fixed ? limit : fixed);
}

uint64_t request_reply_limit(const struct execution *x, uint64_t bytes)
{
    uint64_t limit = is_bounded(x) ? request_size_limit(x->env.engine) : bytes;
    return limit < bytes ? limit : bytes;
}

uint64_t request_memory_limit(const struct execution *x)
{
    uint64_t limit = is_bounded(x) ? ceiling_of(x->env.engine).memory_bytes : UINT64_MAX;
    return limit > REQUEST_BYTES_MIN ? limit : REQUEST_BYTES_MIN;
}

bool command_may_borrow(struct command_context *c, uint64_t bytes)
{
    struct unit_state *u = &c->run->current;
    if (u->held_bytes + bytes <= request_memory_limit(c->run)) {
        return true;
    }
    u->lacks_memory = true;
    u->exhausted = EXHAUSTED_WORK;
    return ceiling_error(c);
}

bool command_hold(struct command_context *c, uint64_t bytes)
{
    bool fits = command_may_borrow(c, bytes);
    c->run->current.held_bytes += fits ? bytes : 0;
    return fits;
}

void unit_hold(struct execution *x, uint64_t bytes)
{
    struct unit_state *u = &x->current;
    u->held_bytes += bytes;
    if (u->held_bytes > REQUEST_BYTES_MIN && u->held_bytes > request_memory_limit(x)) {
        u->lacks_memory = true;
        u->work_left = -1;
    }
}
