/* Applies transactions of cluster versions 5 to 7. It splits an entry into its parts, and has each service apply its
 * own part.
 *
 * Invariants (docs/internals/transactions.md):
 * T1: Either all parts are applied or none is. All are validated before the first one changes anything.
 * T2: A request takes effect once. Its reply is remembered for retries, even if the transaction was aborted.
 *
 * No client awaits a reply any more, but replies are part of the digest and of snapshots, so they are still built.
 * Under PBFT the protocol itself drops duplicates, and replies are not remembered. */
#include "nodes/legacy/replay/transactions.h"

#include "nodes/keyspace/host/node_execution.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "nodes/queue_node/group_queue.h"

#include "communication/resp.h"
#include "utils/hash.h"
#include "utils/limits.h"

/* Returns part `i` of the transaction as an operation of its service. */
static struct applied_op part_of(const struct applied_op *e, const struct transaction_entry *t, uint32_t i)
{
    const struct transaction_part *p = &t->parts[i];
    struct applied_op part = *e;
    part.txn = t;
    part.id = p->payload.ptr[0];
    part.op = transaction_part_op(p);
    return part;
}

struct named_topic {
    const struct queue_sm *sm;
    slice_t name;
    bool found;
};

static void match_name(void *arg, uint64_t topic)
{
    struct named_topic *search = arg;
    struct topic_config config;
    slice_t name;
    uint64_t version;
    search->found =
        search->found || (queue_sm_topic(search->sm, topic, &config, &name, &version) && slice_eq(name, search->name));
}

bool transaction_creates_key(const struct transaction_entry *t, const struct node_group *g, slice_t name)
{
    struct named_topic search = {.name = name};
    for (uint32_t i = 0; i < t->n; i++) {
        if (t->parts[i].service->id == SERVICE_QUEUE) {
            search.sm = queue_machine(g)->sm;
            queue_txn_topics(transaction_part_op(&t->parts[i]), match_name, &search);
        }
    }
    return search.found;
}

/* Returns the verdict of the first part that cannot be applied, or TXN_OK if all can. */
static enum txn_verdict validate_all(const struct node_group *g, const struct applied_op *e,
                                     const struct transaction_entry *t, struct buf *why)
{
    enum txn_verdict s = TXN_OK;
    for (uint32_t i = 0; i < t->n && s == TXN_OK; i++) {
        struct applied_op part = part_of(e, t, i);
        s = t->parts[i].service->txn_ops->validate(g, &part, why);
    }
    return s;
}

/* Returns true if a part of the transaction changes keys, which other nodes may have cached. */
static bool has_cached_part(const struct transaction_entry *t)
{
    bool any = false;
    for (uint32_t i = 0; i < t->n; i++) {
        any = any || t->parts[i].service->id == SERVICE_CACHE;
    }
    return any;
}

static void apply_all(struct node *n, struct node_group *g, const struct applied_op *e,
                      const struct transaction_entry *t, struct buf *replies)
{
    if (t->n > 1 && has_cached_part(t)) {
        settled_raise_barrier(g, e->index);
    }
    for (uint32_t i = 0; i < t->n; i++) {
        struct applied_op part = part_of(e, t, i);
        part.part = part.id == SERVICE_QUEUE ? PART_VALIDATED : PART_OF_SCRIPT;
        t->parts[i].service->txn_ops->apply(n, g, &part, replies);
        if (part.id == SERVICE_LOCKS) {
            t->parts[i].service->txn_ops->finish(n, g, &part);
        }
    }
}

/* Replaces replies that do not fit into a frame by an error, and returns true if it did. Services refuse such
 * transactions in advance where they can. An oversized reply must never be sent, because the request would be retried
 * with every new leader. */
static bool replace_oversized_reply(struct buf *replies)
{
    if (replies->len <= LIMIT_FRAME_BYTES) {
        return false;
    }
    buf_fini(replies);
    resp_error(
        replies, "LIMIT",
        "all of the transaction was done, but its answers have more than %d MiB and are left out: read less at a time",
        LIMIT_FRAME_BYTES >> 20);
    return true;
}

/* Returns true if the request must be skipped, because it was applied before or is so old that the group no longer
 * remembers whether it was (T2). */
static bool is_duplicate(struct node_group *g, const struct applied_op *e, const struct transaction_entry *t)
{
    struct engine_machine *m = engine_machine(g);
    dedup_advance(&m->dedup, t->req, t->low, e->time_ms);
    if (dedup_find(&m->dedup, t->req) == NULL && !dedup_too_old(&m->dedup, t->req)) {
        return false;
    }
    m->digest = hash_u64(m->digest ^ e->index);
    return true;
}

void legacy_transaction_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct engine_machine *m = engine_machine(g);
    struct transaction_entry t;
    if (!transaction_decode(e->op, &t)) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
        return;
    }
    m->now_ms = e->time_ms;
    if (!m->no_dedup && is_duplicate(g, e, &t)) {
        return;
    }
    struct buf reply = {0};
    enum txn_verdict s = validate_all(g, e, &t, &reply);
    /* The group does not know the transaction's session yet, or its scripts must wait. No reply is remembered, because
     * the same request will be resent, and must then be applied. */
    if (s == TXN_UNREGISTERED || s == TXN_DEFERRED) {
        buf_fini(&reply);
        /* is_duplicate() has already recorded the requesting process in the deduplication table. Snapshots include that
         * table only if the digest is not 0, so the digest must change too. */
        m->digest = hash_u64(m->digest ^ e->index);
        return;
    }
    bool refused = s == TXN_REFUSED;
    bool includes_index = s == TXN_OK && g->cluster_version >= FEATURE_TXN_INDEX;
    if (!refused) {
        buf_put_u8(&reply, includes_index ? TRANSACTION_DONE_AT
                           : s == TXN_OK  ? TRANSACTION_DONE
                                          : TRANSACTION_WATCH_FAILED);
    }
    if (includes_index) {
        buf_put_u64(&reply, e->index);
    }
    if (s == TXN_OK) {
        apply_all(n, g, e, &t, &reply);
        refused = replace_oversized_reply(&reply);
    }
    m->digest = hash_u64(m->digest ^ hash_bytes(e->index, buf_slice(&reply)));
    if (!m->no_dedup) {
        dedup_add(&m->dedup, t.req, e->time_ms, refused, buf_slice(&reply));
    }
    buf_fini(&reply);
}

/* Under PBFT, accepts a transaction only if the cluster version supports it, its request ID belongs to the proposing
 * node, and every service authorizes its own part. */
bool legacy_transaction_authorize(const struct node_group *g, const struct applied_op *e)
{
    struct transaction_entry t;
    bool allowed = g->cluster_version >= FEATURE_BFT_TRANSACTIONS && transaction_decode(e->op, &t) &&
                   origin_is(t.req.origin, e->origin);
    for (uint32_t i = 0; allowed && i < t.n; i++) {
        struct applied_op part = part_of(e, &t, i);
        allowed = t.parts[i].service->txn_ops->authorize(g, &part);
    }
    return allowed;
}
