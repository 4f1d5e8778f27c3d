/* Applies transactions of cluster versions 5 to 7. It splits an entry into its parts, and has each service apply its
 * own part.
 *
 * Invariants (docs/internals/transactions.md):
 * T1: Either all parts are applied or none is. All are validated before the first one changes anything.
 * T2: A request takes effect once. Its reply is remembered for retries, even if the transaction was aborted.
 * T3: Only the leader replies, and only once no cache can serve a value that the entry replaced (settled_index.h).
 *
 * Under PBFT the protocol itself drops duplicates and no node caches values. Replies are therefore not remembered, and
 * each node replies to its own clients. */
#include "nodes/legacy/replay/transactions.h"

#include "nodes/keyspace/host/node_execution.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/queue_node/group_queue.h"

#include "communication/resp.h"
#include "utils/hash.h"
#include "utils/limits.h"

/* --- Applying an entry */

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

/* Returns true if a part of the transaction belongs to a service whose state is cached on other nodes. */
static bool has_cached_part(const struct transaction_entry *t)
{
    bool any = false;
    for (uint32_t i = 0; i < t->n; i++) {
        any = any || t->parts[i].service->cached_remotely;
    }
    return any;
}

/* Sends the reply once no node can serve a value that the transaction replaced (T3). */
static void send_reply(struct node *n, struct node_group *g, const struct applied_op *e,
                       const struct transaction_entry *t, bool refused, slice_t bytes)
{
    if (group_leads(g) || engine_machine(g)->no_dedup) {
        uint64_t reveals = has_cached_part(t) ? e->index : g->settled.barrier;
        settled_reply(n, g, reveals, t->req, (struct reply){refused ? REPLY_REFUSED : REPLY_RESULT, bytes});
    }
}

static void apply_all(struct node *n, struct node_group *g, const struct applied_op *e,
                      const struct transaction_entry *t, struct buf *replies)
{
    if (t->n > 1 && has_cached_part(t)) {
        settled_raise_barrier(g, e->index);
    }
    for (uint32_t i = 0; i < t->n; i++) {
        struct applied_op part = part_of(e, t, i);
        part.is_validated = part.id == SERVICE_QUEUE;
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

/* Tells the cache that its part will not be applied, so that it releases what it prepared. */
static void abort_all(struct node *n, struct node_group *g, const struct applied_op *e,
                      const struct transaction_entry *t)
{
    for (uint32_t i = 0; i < t->n; i++) {
        struct applied_op part = part_of(e, t, i);
        if (part.id == SERVICE_CACHE) {
            cache_dropped(n, g, part.index, part.op);
        }
    }
}

/* Returns true if the request must be skipped, because it was applied before or is so old that the group no longer
 * remembers whether it was (T2). Resends the remembered reply, if there is one. */
static bool is_duplicate(struct node *n, struct node_group *g, const struct applied_op *e,
                         const struct transaction_entry *t)
{
    struct engine_machine *m = engine_machine(g);
    dedup_advance(&m->dedup, t->req, t->low, e->time_ms);
    const struct record *old = dedup_find(&m->dedup, t->req);
    if (old == NULL && !dedup_too_old(&m->dedup, t->req)) {
        return false;
    }
    abort_all(n, g, e, t);
    m->digest = hash_u64(m->digest ^ e->index);
    if (old != NULL) {
        send_reply(n, g, e, t, old->code != 0, slice_of(old->reply, old->len));
    }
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
    if (!m->no_dedup && is_duplicate(n, g, e, &t)) {
        return;
    }
    struct buf reply = {0};
    enum txn_verdict s = validate_all(g, e, &t, &reply);
    /* The group does not know the transaction's session yet, or its scripts must wait. No reply is remembered, because
     * the same request will be resent, and must then be applied. */
    if (s == TXN_UNREGISTERED || s == TXN_DEFERRED) {
        buf_fini(&reply);
        abort_all(n, g, e, &t);
        /* is_duplicate() has already recorded the requesting process in the deduplication table. Snapshots include that
         * table only if the digest is not 0, so the digest must change too. */
        m->digest = hash_u64(m->digest ^ e->index);
        s == TXN_DEFERRED ? group_send_deferred(n, g, e, t.req) : group_send_unregistered(n, g, t.req);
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
    } else {
        abort_all(n, g, e, &t);
    }
    m->digest = hash_u64(m->digest ^ hash_bytes(e->index, buf_slice(&reply)));
    if (!m->no_dedup) {
        dedup_add(&m->dedup, t.req, e->time_ms, refused, buf_slice(&reply));
    }
    send_reply(n, g, e, &t, refused, buf_slice(&reply));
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

/* --- Requests. Each service's hook sees its part as if that were a separate request. */

bool legacy_transaction_intercept(struct node *n, struct node_group *g, const struct leader_request *a,
                                  enum forward_status *st)
{
    struct transaction_entry t;
    bool intercepted = !transaction_decode(slice_of(a->payload.ptr + 1, a->payload.len - 1), &t);
    *st = FORWARD_NOT_READY;
    for (uint32_t i = 0; i < t.n && !intercepted; i++) {
        const struct service *s = t.parts[i].service;
        intercepted =
            s->intercept_write != NULL &&
            s->intercept_write(
                n, g, &(struct leader_request){.from = a->from, .seq = a->seq, .payload = t.parts[i].payload}, st);
    }
    return intercepted;
}

void legacy_transaction_proposed(struct node *n, struct node_group *g, const struct leader_request *a)
{
    struct transaction_entry t;
    bool ok = transaction_decode(slice_of(a->payload.ptr + 1, a->payload.len - 1), &t);
    for (uint32_t i = 0; i < t.n && ok; i++) {
        const struct service *s = t.parts[i].service;
        if (s->write_proposed != NULL) {
            s->write_proposed(n, g,
                              &(struct leader_request){.from = a->from, .seq = a->seq, .payload = t.parts[i].payload});
        }
    }
}

bool transaction_register_session(struct node *n, struct request *r)
{
    struct transaction_entry t;
    bool any = false, ok = transaction_decode(slice_of(r->payload.ptr + 1, r->payload.len - 1), &t);
    for (uint32_t i = 0; i < t.n && ok && !any; i++) {
        const struct txn_ops *x = t.parts[i].service->txn_ops;
        any = x->register_missing != NULL && x->register_missing(n, r, transaction_part_op(&t.parts[i]));
    }
    return any;
}

/* A refusal must count once for one attempt, so only the leader that proposed the entry sends it. After a change of
 * leader the request is sent again in any case. */
void group_send_deferred(struct node *n, struct node_group *g, const struct applied_op *e, struct request_id req)
{
    if (g->may.keeps_proposals || (g->leads && e->term == g->term)) {
        group_send_status(n, g, req, FORWARD_NOT_READY);
    }
}
