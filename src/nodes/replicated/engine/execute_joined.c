/* Executes a lock or queue operation that a client has pipelined among other commands
 * (keyspace/routing/joined_commands.c). It has the same effect and result as in an entry of its own. */
#include "nodes/replicated/engine/execution.h"

#include "nodes/lock_manager/machine/lock_batch.h"
#include "nodes/queue_node/machine/queue_sm.h"
#include "nodes/replicated/engine/writer.h"
#include "utils/mutant.h"

/* Returns UNIT_DONE if the step can run, UNIT_HANDED_BACK if its node must continue with it, or UNIT_REFUSED. */
static enum unit_status check_lock_step(const struct execution *x, const struct step *s, bool is_mixed)
{
    struct lock_query query;
    struct lock_op op;
    slice_t resource;
    if (s->query) {
        bool is_valid =
            lock_query_decode(s->bytes, &query) && (query.kind == LOCK_Q_CHECK || query.kind == LOCK_Q_INFO);
        return is_valid && is_mixed ? UNIT_DONE : UNIT_REFUSED;
    }
    if (!lock_op_decode(s->bytes, &op, &resource, 1) || !lock_batch_allows(&op, x->env.group, x->env.version) ||
        (!is_mixed && op.kind != LOCK_OP_RELEASE)) {
        return UNIT_REFUSED;
    }
    return is_mixed && lock_batch_must_resubmit(x->env.locks, &op) ? UNIT_HANDED_BACK : UNIT_DONE;
}

static void apply_step(struct execution *x, const struct step *s, struct buf *out)
{
    struct buf part = {0}, result = {0};
    unit_service_part(x->current.unit, s->service, &part);
    execution_use_service(x, s->service);
    writer_apply_part(writer_of(x), s->service, buf_slice(&part), PART_ALONE, &result);
    buf_append(out, result.ptr + sizeof(uint32_t), result.len - sizeof(uint32_t));
    buf_fini(&part);
    buf_fini(&result);
}

enum unit_status execute_joined(struct execution *x, const struct batch *b, const struct step *s, struct buf *out)
{
    /* Under PBFT, the replicas authorize these operations only in transactions. */
    if (!in_entry(x) || x->env.version < FEATURE_OVERLAPPING_BATCHES || x->env.cluster.bft_members != 0) {
        return UNIT_REFUSED;
    }
    /* Older logs have only releases of locks here. */
    bool is_mixed = x->env.version >= FEATURE_MIXED_BATCHES && b->flags & BATCH_SERVICE_OPS;
    enum unit_status status = UNIT_REFUSED;
    uint64_t topic;
    if (s->service == SERVICE_LOCKS) {
        status = check_lock_step(x, s, is_mixed);
    } else if (s->service == SERVICE_QUEUE && is_mixed && !s->query && queue_op_topic(s->bytes, &topic)) {
        status = queue_sm_has_topic(x->env.queue, topic) || MUTANT("MIXED_NO_TOPIC") ? UNIT_DONE : UNIT_HANDED_BACK;
    }
    if (status == UNIT_HANDED_BACK && s->service == SERVICE_LOCKS) {
        buf_append_slice(out, LOCK_BATCH_RESUBMIT);
    } else if (status != UNIT_REFUSED) {
        apply_step(x, s, out); /* Without its topic, an operation does nothing, and its result says why. */
        x->current.reads_cached_state = execution_follows_client(x);
    }
    return status;
}
