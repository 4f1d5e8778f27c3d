/* Executes a batch: decides for each unit whether it runs now or is postponed, within the budgets of the batch
 * (docs/internals/engine.md, "Budgets"). Everything here is deterministic. */
#include "nodes/cache_node/machine/write_cause.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/replicated/engine/execution.h"

#include "nodes/replicated/commands/blocking/attached_pops.h"
#include "nodes/replicated/engine/ceiling.h"
#include "nodes/replicated/engine/disk_admission.h"
#include "nodes/replicated/engine/request_memory.h"
#include "utils/hash.h"
#include "utils/mutant.h"

enum { WRITE_FILTER_BITS = 4096 };

/* After a result of this size, a node must see that its client reads before further units are executed. */
enum { LARGE_RESULT_BYTES = 16 * 1024 };

/* All changes of an entry have the same version. A node therefore cannot compute a key's state from its own UNIT_LINE
 * writes if another unit of the entry changed that key too. This marks their results. */
static void mark_shared_lines(const struct execution *x, const struct batch *b, struct buf *results, size_t start)
{
    uint64_t filter[WRITE_FILTER_BITS / 64] = {0};
    for (struct reader r = reader_of(buf_slice(&x->other_writes)); reader_left(&r) > 0;) {
        uint64_t bit = hash_bytes(0, reader_bytes(&r)) % WRITE_FILTER_BITS;
        filter[bit / 64] |= UINT64_C(1) << bit % 64;
    }
    struct reader units = reader_of(b->units), r = reader_of(slice_of(results->ptr + start, results->len - start));
    struct unit_result result;
    for (struct unit u; batch_next_unit(&units, &u) && unit_result_next(&r, u.flags, &result);) {
        struct reader keys = reader_of(u.keys);
        uint64_t bit = u.flags & UNIT_LINE ? hash_bytes(0, reader_bytes(&keys)) % WRITE_FILTER_BITS : 0;
        if (u.flags & UNIT_LINE && (x->cleared || filter[bit / 64] >> bit % 64 & 1)) {
            results->ptr[result.body.ptr + result.body.len - results->ptr] = LINE_OUTCOME_UNKNOWN;
        }
    }
}

/* Prefetches the declared keys of the units that `r` reads next, and returns the number of these units.
 * Each key would otherwise wait twice for memory, first for its bucket and then for its cell. */
static uint32_t prefetch_keys(const struct execution *x, struct reader r)
{
    slice_t keys[STORE_PREFETCH_KEYS];
    uint32_t n_keys = 0, n_units = 0;
    for (struct unit u; n_keys < STORE_PREFETCH_KEYS && batch_next_unit(&r, &u); n_units++) {
        struct reader declared = reader_of(u.keys);
        while (n_keys < STORE_PREFETCH_KEYS && reader_left(&declared) > 0) {
            keys[n_keys++] = reader_bytes(&declared);
        }
    }
    if (n_keys > 1) {
        cache_sm_prefetch(x->env.keys, keys, n_keys);
    }
    return n_units;
}

/* What the units of a batch have used of its budgets. */
struct batch_budget {
    size_t start, client_start; /* the offsets at which the results of the batch and of the current client begin */
    int64_t unit_work;          /* the work that one unit may do */
    uint64_t work;
    uint64_t range_bytes; /* the sum of unit_state.range_bytes over the current client's reads outside the log */
    bool is_full, client_waits;
    bool must_fit_frame; /* In cluster version 8, the results of reads outside the log travel in one frame. */
};

static struct batch_budget batch_budget_of(const struct execution *x, size_t start)
{
    bool runs_to_end = x->env.limits->runs_to_end;
    return (struct batch_budget){
        .start = start,
        .client_start = start,
        .unit_work = runs_to_end && !x->must_be_short ? ceiling_of(x->env.engine).work : LIMIT_UNIT_WORK,
        .is_full = queue_sm_directory_streams(x->env.queue) > 0 || (in_entry(x) && x->requester_is_full),
        .must_fit_frame = !runs_to_end && !in_entry(x)};
}

/* Returns true if the unit continues a read of several keys, which may exceed the budgets to see one moment. */
static bool continues_read(const struct execution *x, const struct batch_budget *budget, const struct unit *u,
                           size_t at)
{
    return (u->flags & ~(UNIT_TRACKED | UNIT_RESP3)) == UNIT_CONTINUES && budget->work <= (uint64_t)budget->unit_work &&
           at - budget->start <=
               (x->requester_is_full ? UNIT_REPLY_BYTES : x->env.limits->reply_bytes) - LIMIT_VALUE_BYTES;
}

/* Decides whether a unit, whose result would begin at the offset `at`, runs in this batch. Returns UNIT_DONE if it
 * does, UNIT_REFUSED if its read of several keys is too large for the group, and otherwise the reason to postpone it.
 */
static enum unit_status admit_unit(const struct execution *x, const struct batch *b, struct batch_budget *budget,
                                   const struct unit *u, size_t at)
{
    const struct bounds *bounds = x->env.cluster.bounds;
    if (u->flags & UNIT_NEW_CLIENT) {
        budget->client_start = at;
        budget->client_waits = false;
        budget->range_bytes = 0;
    }
    size_t bytes = at - budget->start;
    uint64_t client_bytes = at - budget->client_start + budget->range_bytes;
    budget->is_full |= bound_reached(bounds, BOUND_BATCH_WORK, budget->work) ||
                       (in_entry(x) ? bound_reached(bounds, BOUND_BATCH_REPLY_BYTES, bytes) : bytes > UNIT_REPLY_BYTES);
    if (budget->client_waits || (!continues_read(x, budget, u, at) &&
                                 (budget->is_full || bound_reached(bounds, BOUND_CLIENT_REPLY_BYTES, client_bytes)))) {
        return UNIT_DEFERRED;
    }
    if (u->flags & UNIT_CONTINUES && bytes > request_reply_limit(x, UINT64_MAX)) {
        return UNIT_REFUSED;
    }
    /* A script or transaction cannot wait once it has written. Other units wait when they are about to grow. */
    if (u->flags & (UNIT_SCRIPTS | UNIT_TRANSACTION) && !(b->flags & (BATCH_UPLOADED | BATCH_FREES)) &&
        disk_pauses_growth(x)) {
        return UNIT_AWAITS_BUDGET;
    }
    bool needs_budget = u->flags & UNIT_SCRIPTS && !(b->flags & BATCH_UPLOADED);
    return needs_budget && cache_sm_scripts_must_wait(x->env.keys) ? UNIT_AWAITS_BUDGET : UNIT_DONE;
}

/* Returns true if the units behind a guard may run. Reads leave no record, so their node checks their order itself. It
 * cannot see that a read was made at an earlier time, at which a key may not have expired yet. */
static bool guard_passes(const struct execution *x, const struct batch *b, uint64_t after)
{
    if (!in_entry(x)) {
        return !x->is_repeated_read;
    }
    const struct record *r = dedup_find(&writer_of(x)->engine->dedup, (struct request_id){b->req.origin, after});
    return (r != NULL && r->code == BATCH_FINISHED) || MUTANT("ENGINE_GUARD");
}

/* Runs an admitted unit. A read whose result overflows the batch's frame is postponed after all. */
static enum unit_status run_admitted(struct execution *x, const struct batch *b, struct batch_budget *budget,
                                     struct buf *results)
{
    size_t at = results->len;
    uint64_t key_bytes = disk_begin_unit(x);
    enum unit_status status = execute_unit(x, b, results);
    disk_end_unit(x, key_bytes, x->current.unit->steps.len);
    if (budget->must_fit_frame && at > budget->start && results->len - budget->start > UNIT_REPLY_BYTES &&
        status < UNIT_DEFERRED) {
        results->len = at;
        budget->is_full = true;
        status = UNIT_DEFERRED;
        postpone_unit(x, status, results);
    }
    return status;
}

static void charge_unit(struct execution *x, struct batch_budget *budget, enum unit_status status, size_t result_bytes)
{
    const struct unit_state *u = &x->current;
    /* The client's later writes could delete the entries that its node has yet to fetch. */
    budget->client_waits = status >= UNIT_DEFERRED || (status == UNIT_NEEDS_ENTRIES && in_entry(x)) ||
                           (u->is_retried && !MUTANT("MIXED_NO_TOPIC"));
    x->is_unfinished |= budget->client_waits || result_bytes >= LARGE_RESULT_BYTES;
    uint64_t taken = u->work_left < budget->unit_work ? (uint64_t)(budget->unit_work - u->work_left) : 0;
    budget->work += taken > u->refunded_work ? taken - u->refunded_work : 0;
    budget->work += u->script_command_work + u->granted_work;
    budget->range_bytes += !in_entry(x) ? u->range_bytes : 0;
}

/* Returns true if the batch has another unit of the client of `u`. `rest` reads the units after it. */
static bool is_pipelined(const struct unit *u, struct reader rest)
{
    return !(u->flags & UNIT_NEW_CLIENT) || (reader_left(&rest) > 0 && !(reader_bytes(&rest).ptr[0] & UNIT_NEW_CLIENT));
}

bool execute_batch(struct execution *x, const struct batch *b, struct buf *results, uint64_t *work)
{
    struct batch_budget budget = batch_budget_of(x, results->len);
    struct reader r = reader_of(b->units);
    uint32_t prefetched = prefetch_keys(x, r);
    uint8_t all_flags = 0;
    uint32_t client = 0;
    struct reader first = r;
    x->shares_batch = reader_bytes(&first).len > 0 && reader_left(&first) > 0;
    uint64_t cause = write_cause(b->req, client);
    for (struct unit u; batch_next_unit(&r, &u);) {
        size_t at = results->len;
        enum unit_status status = admit_unit(x, b, &budget, &u, at);
        /* Storing the unit's own arguments is free, because the size of an entry limits them. */
        x->current = (struct unit_state){.unit = &u, .work_left = budget.unit_work + (int64_t)u.steps.len / 4};
        x->current.is_pipelined = is_pipelined(&u, r);
        x->client_fetches &= !(u.flags & UNIT_NEW_CLIENT);
        if (u.flags & UNIT_NEW_CLIENT) {
            x->client_has_written = guard_after(&u) != 0; /* Without a guard, all its earlier units are settled. */
        }
        size_t written = x->other_writes.len;
        if (u.flags & UNIT_NEW_CLIENT && in_entry(x)) {
            cause = write_cause(b->req, ++client);
        }
        x->current.cause = cause;
        if (status == UNIT_DONE && guard_after(&u) != 0 &&
            (!in_entry(x) || x->env.version >= FEATURE_OVERLAPPING_BATCHES)) {
            status = guard_passes(x, b, guard_after(&u)) ? UNIT_DONE : UNIT_DEFERRED;
            postpone_unit(x, status, results);
        } else if (status == UNIT_DONE) {
            status = run_admitted(x, b, &budget, results);
        } else {
            postpone_unit(x, status, results);
        }
        if (status == UNIT_UNREGISTERED) {
            *work = budget.work;
            return false;
        }
        charge_unit(x, &budget, status, results->len - at);
        x->client_has_written |=
            x->current.changed && (u.flags & UNIT_TRANSACTION || u.steps.ptr[0] != STEP_SERVICE_OP);
        x->client_fetches |= status == UNIT_NEEDS_ENTRIES;
        if (x->other_writes.len > written) {
            report_writes(x, written);
        }
        if (x->attached != NULL) {
            budget.work += attached_pops_serve(x, b, written, budget.unit_work);
        }
        all_flags |= u.flags;
        if (--prefetched == 0) {
            prefetched = prefetch_keys(x, r);
        }
    }
    if (all_flags & UNIT_LINE && (x->other_writes.len > 0 || x->cleared) && !MUTANT("ENGINE_SHARED")) {
        mark_shared_lines(x, b, results, budget.start);
    }
    *work = budget.work;
    return true;
}
