/* Decides at the leader whether a batch is proposed, delayed or refused, and tells the other services of a proposed
 * one. It also implements the functions of engine_service.h that classify a batch. */
#include "nodes/keyspace/batch_admission.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/base_node/routing/full_disk.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/blocking/blocking.h"
#include "nodes/keyspace/host/ceiling_votes.h"
#include "nodes/keyspace/host/full_disk_admission.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/subscriber_updates.h"
#include "nodes/keyspace/engine_service.h"
#include "nodes/replicated/engine/received_batch.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/replicated/engine/request_memory.h"
#include "nodes/service_calls.h"

static uint8_t batch_flags(slice_t op)
{
    enum { FLAGS_AT = 4 * sizeof(uint64_t) };
    return op.len > FLAGS_AT ? op.ptr[FLAGS_AT] : 0;
}

bool engine_query_may_use_lease(slice_t query)
{
    return !is_wait_or_end_request(query) && batch_flags(batch_operation(query)) & BATCH_MAY_USE_LEASE;
}

bool engine_batch_is_costly(const struct node_group *g, slice_t op)
{
    const struct node *n = group_cache(g)->n;
    return (batch_flags(op) & BATCH_SCRIPTS && !cache_sm_scripts_must_wait(cache_machine(g))) ||
           n->costly.done >= bound_of(n->opt.bounds, BOUND_COSTLY_WORK);
}

bool engine_batch_is_retryable(slice_t op)
{
    struct batch b;
    struct unit u;
    if (!batch_decode_head(op, &b) || b.flags & BATCH_PART) {
        return false;
    }
    bool is_retryable = b.flags & (BATCH_AWAITS_BUDGET | BATCH_UPLOADED);
    for (struct reader units = reader_of(b.units); !is_retryable && batch_next_unit(&units, &u);) {
        is_retryable = u.flags & UNIT_DECLARED_ONLY;
    }
    return is_retryable;
}

enum space_need batch_admission_space_needed(slice_t payload)
{
    if (is_wait_or_end_request(payload)) {
        return SPACE_NONE;
    }
    if (payload.ptr[0] != SERVICE_ENGINE) {
        return SPACE_CONSUMES;
    }
    uint8_t flags = batch_flags(batch_operation(payload));
    return !(flags & (BATCH_PART | BATCH_UPLOADED)) ? SPACE_DEPENDS
           : flags & BATCH_FREES                    ? SPACE_FREES
                                                    : SPACE_CONSUMES;
}

/* Returns true, and sets *st, if full disks keep the batch out of the log. */
static bool lacks_disk_space(struct node *n, struct node_group *g, const struct batch *b, enum forward_status *st)
{
    if (b->flags & BATCH_UPLOADED || !full_disk_rations(n, g)) {
        return false;
    }
    enum forward_status verdict = batch_admit_to_full_disk(n, g, b);
    *st = verdict != FORWARD_OK ? verdict : *st;
    return verdict != FORWARD_OK;
}

/* Returns true if the batch has an XADD. With `follow`, the consumers that wait for its stream get their messages in
 * entries right behind the batch. */
static bool find_appends(struct node *n, struct node_group *g, const struct batch *b, bool follow)
{
    struct reader units = reader_of(b->units);
    bool found = false;
    for (struct unit u; batch_next_unit(&units, &u);) {
        struct reader steps = reader_of(u.steps);
        for (struct step s; step_next(&steps, &s);) {
            struct reader arguments = reader_of(s.bytes);
            bool appends = s.kind == STEP_COMMAND && slice_ieq(reader_bytes(&arguments), "XADD");
            const struct topic *t =
                appends && follow ? queue_topic_named(queue_machine(g)->sm, reader_bytes(&arguments)) : NULL;
            if (t != NULL) {
                queue_claims_follow(n, g, queue_topic_id(t), 0, !found);
            }
            found |= follow ? t != NULL : appends;
        }
    }
    return found;
}

static bool was_applied(const struct node_group *g, struct request_id req)
{
    struct dedup *dedup = &engine_machine(g)->dedup;
    return dedup_find(dedup, req) != NULL || dedup_too_old(dedup, req);
}

static bool pauses_growth(const struct node_group *g)
{
    const struct level_machine *m = g->machine[SERVICE_LEVELS];
    return growth_is_paused(m->limit, m->built_bytes);
}

static bool has_scripts(const struct batch *b)
{
    struct reader units = reader_of(b->units);
    bool found = false;
    for (struct unit u; !found && batch_next_unit(&units, &u);) {
        found = u.flags & UNIT_SCRIPTS;
    }
    return found;
}

/* A Raft group can be behind the cluster version of the node that has sent it such a batch. */
static bool has_joined_command(const struct batch *b)
{
    struct reader units = reader_of(b->units);
    struct unit u;
    return b->flags & BATCH_SERVICE_OPS && batch_next_unit(&units, &u) && !(u.flags & UNIT_TRANSACTION);
}

/* Returns true, and answers the request, if the part begins a unit that the replicas have no room for. Its sender may
 * be a gateway with far more memory. Under PBFT a leader's refusal would not count, and only members send units. */
static bool refuses_upload(struct node *n, struct node_group *g, const struct leader_request *a,
                           const struct upload_part *part, enum forward_status *st)
{
    struct reader head = reader_of(part->bytes);
    uint64_t limit = request_size_limit(engine_machine(g));
    if (consensus_is_bft(n->opt.protocol) || (part->offset == 0 ? reader_u32(&head) : part->offset) <= limit) {
        return false;
    }
    struct buf error = {0};
    resp_error(&error, "LIMIT",
               "the request has more than %u MiB: nothing was done, send less at a time, or raise SCRIPT_MEMORY",
               (unsigned)(limit >> 20));
    reads_answer(n, a->seq, a->from, reply_from_resp(buf_slice(&error)));
    buf_fini(&error);
    *st = FORWARD_OK;
    return true;
}

bool batch_admission_intercept_write(struct node *n, struct node_group *g, const struct leader_request *a,
                                     enum forward_status *st)
{
    struct received_batch in;
    struct buf scratch = {0};
    uint32_t version = cluster_version_of(n, g);
    *st = FORWARD_NOT_READY;
    if (a->payload.ptr[0] != SERVICE_ENGINE) {
        return true; /* The engine's other ID occurs only in old logs. */
    }
    if (is_wait_or_end_request(a->payload)) {
        *st = waiters_admit(n, g, a);
        return true;
    }
    if (!batch_receive(engine_machine(g), version, batch_operation(a->payload), &in) || in.b.flags & BATCH_POPS) {
        return true;
    }
    const struct batch b = in.b;
    if (b.flags & BATCH_PART) {
        return refuses_upload(n, g, a, &in.part, st);
    }
    /* The leader must see a unit to admit it, and the sender's replica may have applied the last part first. */
    bool lacks_upload = b.flags & BATCH_UPLOADED && in.upload == NULL && !was_applied(g, b.req);
    bool waits = lacks_upload || (version < FEATURE_MIXED_BATCHES && has_joined_command(&b)) ||
                 !reply_transfers_have_room(n, a->from) || (b.flags & BATCH_SCRIPTS && ceiling_vote_is_due(n, g)) ||
                 (b.flags & BATCH_AWAITS_BUDGET && (cache_sm_scripts_must_wait(cache_machine(g)) || pauses_growth(g)));
    waits = waits || lacks_disk_space(n, g, &b, st);
    /* A script may append messages too, so it must not outrun the disk either. */
    if (!waits && node_memory_above(n, 4) && (has_scripts(&b) || find_appends(n, g, &b, false))) {
        *st = FORWARD_BUSY;
        return true;
    }
    waits = waits || streams_await_adoption(g) || (group_cache(g)->eviction.holds_writes && !(b.flags & BATCH_FREES));
    if (!waits && n->opt.cache_back) {
        batch_put_declared_keys(&b, 0, &scratch);
    }
    waits = waits || !cache_commands_admit(n, g, buf_slice(&scratch));
    services_each (s) {
        if (!waits && (*s)->intercept_write != NULL && batch_service_request(&b, (*s)->id, &scratch)) {
            waits = (*s)->intercept_write(n, g, &(struct leader_request){a->from, a->seq, buf_slice(&scratch)}, st);
        }
    }
    buf_fini(&scratch);
    if (!waits && b.flags & BATCH_SCRIPTS && !subscriber_updates_propose(n, g)) {
        *st = FORWARD_NOT_READY;
        return true;
    }
    return waits;
}

slice_t engine_limit_time(const struct node *n, slice_t payload, struct buf *scratch)
{
    struct batch b;
    if (!batch_decode_head(batch_operation(payload), &b) || wall_clock_limit(n, b.wall_ms) == b.wall_ms) {
        return payload;
    }
    b.wall_ms = wall_clock_limit(n, b.wall_ms);
    buf_put_u8(scratch, SERVICE_ENGINE);
    batch_put_head(scratch, &b);
    buf_append_slice(scratch, b.units);
    return buf_slice(scratch);
}

slice_t engine_attach_pops(struct node *n, const struct node_group *g, slice_t payload)
{
    struct received_batch in;
    bool may_attach = !consensus_is_bft(n->opt.protocol) &&
                      batch_locate_units(engine_machine(g), cluster_version_of(n, g), batch_operation(payload), &in);
    return may_attach ? waiters_attach(n, g, payload, &in.b) : payload;
}

void batch_admission_write_proposed(struct node *n, struct node_group *g, const struct leader_request *a)
{
    struct received_batch in;
    struct buf scratch = {0};
    bool valid = batch_locate_units(engine_machine(g), cluster_version_of(n, g), batch_operation(a->payload), &in);
    syn_assert(valid);
    const struct batch b = in.b;
    if (in.upload != NULL && n->opt.cache_back) {
        struct buf *proposed = &engine_group(n, g->id)->proposed_uploads;
        batch_put_declared_keys(&b, 0, &scratch);
        buf_put_u64(proposed, g->ticket_proposed);
        buf_put_u64(proposed, g->term);
        buf_put_bytes(proposed, buf_slice(&scratch));
    }
    if (!consensus_is_bft(n->opt.protocol)) {
        waiters_attached(n, g);
    }
    bool again = was_applied(g, b.req);
    struct reader units = reader_of(b.units);
    uint32_t client = 0;
    for (struct unit u; batch_next_unit(&units, &u);) {
        client += u.flags & UNIT_NEW_CLIENT;
        cache_commands_proposed(n, g, a->from, u.keys, u.flags & UNIT_LINE, again, write_cause(b.req, client));
    }
    if (group_queue(g)->n_parked > 0 && g->ready) {
        find_appends(n, g, &b, true);
    }
    services_each (s) {
        if ((*s)->write_proposed != NULL && batch_service_request(&b, (*s)->id, &scratch)) {
            (*s)->write_proposed(n, g, &(struct leader_request){a->from, a->seq, buf_slice(&scratch)});
        }
    }
    buf_fini(&scratch);
}
