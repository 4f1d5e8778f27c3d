/* Connects the node's events to the services that need them; service_calls.h has the contracts. Where a function calls
 * two services, it does so in the order of services.h. The work itself belongs in the services. */
#include "nodes/service_calls.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/access/access_service.h"
#include "nodes/cache_node/cache_service.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/memory_sharing.h"
#include "nodes/doors/connections/killed_users.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/message_backlog.h"
#include "nodes/keyspace/blocking/blocking.h"
#include "nodes/replicated/engine/stream_key.h"
#include "nodes/keyspace/engine_service.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/keyspace/routing/script_control.h"
#include "nodes/legacy/replay/queue_keys.h"
#include "nodes/lock_manager/batcher.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/lock_manager/lock_service.h"
#include "nodes/keyspace/pubsub/pubsub.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/queue_service.h"
#include "nodes/queue_node/queue_usage.h"
#include "nodes/legacy/replay/script_entries.h"
#include "nodes/doors/subscriptions/peer_subscriptions.h"
#include "nodes/base_node/replica/recorded_levels.h"

static bool belongs_to(slice_t payload, uint8_t service_id)
{
    return payload.len > 0 && payload.ptr[0] == service_id;
}

/* --- The event loop */

void services_turn(struct node *n)
{
    levels_turn(n);
    batcher_flush(n);
    do {
        cache_turn(n);
    } while (engine_flush(n));
    access_turn(n);
    offers_turn(n);
}

void services_flush(struct node *n)
{
    cache_flush_output(n);
    pubsub_turn(n);
}

void services_release_replayed(struct node *n, const struct node_group *g)
{
    replaced_values_fini(n);
    if (engine_node(n)->backlogs != NULL) {
        message_backlog_reset(n, g->id);
    }
}

void services_node_cron(struct node *n)
{
    deadlocks_duty(n);
    claims_renew(n);
    access_cron(n);
    memory_sharing_update(n);
    levels_update(n);
    script_control_repair(n);
    pubsub_cron(n);
}

bool services_delay_shutdown(struct node *n, uint64_t since_ms)
{
    return cache_delays_shutdown(n, since_ms) || blocked_clients_delay_shutdown(n);
}

struct request_counts services_awaited_requests(struct node *n)
{
    struct watch_counts watches = queue_count_watches(n);
    return (struct request_counts){n->n_requests - watches.idle + watches.awaited, n->n_parked - watches.idle_parked};
}

const char *services_why_no_key_events(const struct node *n)
{
    if (n->opt.cache_back) {
        return "keyspace notifications need CACHE_WRITE_POLICY=through, because writes to cached copies are not in the "
               "log";
    }
    return NULL;
}

struct memory_limits services_memory_limits(struct node *n)
{
    uint64_t chosen = eviction_max_memory(n);
    chosen = chosen == 0 ? n->opt.cache_memory_bytes : chosen == MAX_MEMORY_ALL ? 0 : chosen;
    return (struct memory_limits){chosen, memory_sharing_capacity(n), memory_sharing_limit(n)};
}

/* --- Clients */

/* --- Peers */

void services_gateway_unlinked(struct node *n, struct gateway *w)
{
    queue_peer_restarted(n, w->peer.member.id);
    waiters_forget_peer(n, w->peer.member.id);
    access_forget_peer(n, w->peer.member.id);
    gateway_subscriptions_free(n, w);
}

void services_gateway_cron(struct node *n)
{
    killed_users_cron(n);
    claims_renew(n);
    access_cron(n);
    pubsub_cron(n);
    cache_gateway_cron(n);
}

void services_on_peer_message(struct node *n, struct node_peer *p, const struct peer_msg *m)
{
    if (m->kind == PEER_QUEUE_CHANGED) {
        queue_on_peer(n, m);
    } else if (m->kind == PEER_WAITER) {
        metrics_refused(&n->metrics, REFUSED_PEER); /* Under Raft, only the leader keeps waiters. */
    } else if (m->kind == PEER_PUBSUB) {
        pubsub_on_peer(n, p, m->u.pubsub.payload);
    } else {
        syn_assert(m->kind == PEER_CACHE);
        cache_on_peer_frame(n, p, m);
    }
}

void services_on_untrusted_message(struct node *n, struct node_peer *p, const struct peer_msg *m)
{
    if (m->kind == PEER_WAITER) {
        waiters_on_peer(n, p->member.id, m->u.waiter.payload);
    } else if (m->kind == PEER_PUBSUB || m->kind == PEER_CACHE) {
        services_on_peer_message(n, p, m); /* The service decides which of its messages are safe. */
    } else if (m->kind != PEER_QUEUE_CHANGED) {
        metrics_refused(&n->metrics, REFUSED_PEER);
    }
}

void services_peer_disconnected(struct node *n, node_id_t peer)
{
    doors_cache_unlinked(n, peer);
    waiters_forget_peer(n, peer);
    access_forget_peer(n, peer);
}

void services_peer_restarted(struct node *n, node_id_t peer)
{
    cache_peer_restarted(n, peer);
    queue_peer_restarted(n, peer);
    waiters_forget_peer(n, peer);
    access_forget_peer(n, peer);
}

/* --- Groups */

void services_replica_removed(struct node *n, struct node_group *g)
{
    doors_group_ended(n, g);
    pubsub_replica_reset(n, g);
    cache_home_moved(n, g);
}

void services_before_install(struct node *n, struct node_group *g)
{
    watches_report_gap(n, g);
    queue_before_install(n, g);
    waiters_recheck(n);
    cache_end_memory(n, g);
    pubsub_replica_reset(n, g);
}

bool services_entry_is_costly(const struct node_group *g, slice_t payload)
{
    if (belongs_to(payload, SERVICE_ENGINE)) {
        return engine_batch_is_costly(g, slice_of(payload.ptr + 1, payload.len - 1));
    }
    bool is_legacy =
        belongs_to(payload, SERVICE_OLD_TRANSACTION) ||
        (belongs_to(payload, SERVICE_CACHE) && cache_entry_is_legacy(slice_of(payload.ptr + 1, payload.len - 1)));
    return is_legacy && legacy_entry_is_costly(g, payload);
}

uint64_t services_settled_index(const struct node_group *g)
{
    uint64_t index = cache_settled_index(g);
    return index < g->applied ? index : g->applied;
}

/* --- Requests */

uint64_t services_query_reveals(const struct node_group *g, slice_t query)
{
    if (belongs_to(query, SERVICE_ENGINE)) {
        return g->applied;
    }
    return belongs_to(query, SERVICE_CACHE) ? cache_query_reveals(g, query) : g->settled.barrier;
}

bool services_lease_confirms(struct node *n, const struct node_group *g, slice_t query)
{
    bool may_use = belongs_to(query, SERVICE_ENGINE)
                       ? engine_query_may_use_lease(query)
                       : belongs_to(query, SERVICE_CACHE) && cache_query_may_use_lease(query);
    return may_use && g->may.grant_leases && cacher_use_lease(cache_here(n)->cacher, g->id, g->term);
}

bool services_write_is_retryable(slice_t payload)
{
    if (belongs_to(payload, SERVICE_ENGINE)) {
        return engine_batch_is_retryable(slice_of(payload.ptr + 1, payload.len - 1));
    }
    return belongs_to(payload, SERVICE_CACHE);
}

enum write_chain services_write_chain(slice_t payload)
{
    if (belongs_to(payload, SERVICE_LOCKS)) {
        return locks_write_chain(payload);
    }
    uint8_t kind = payload.len > 1 && payload.ptr[0] == SERVICE_QUEUE ? payload.ptr[1] : 0;
    return kind == QUEUE_OP_PUBLISH ? CHAIN_PUBLISH : kind == QUEUE_OP_SETTLE ? CHAIN_SETTLE : CHAIN_NONE;
}

slice_t services_extend_write(struct node *n, const struct node_group *g, slice_t payload, struct buf *scratch)
{
    return belongs_to(payload, SERVICE_ENGINE) ? engine_attach_pops(n, g, engine_limit_time(n, payload, scratch))
                                               : payload;
}

bool services_register_session(struct node *n, struct request *r)
{
    return belongs_to(buf_slice(&r->payload), SERVICE_ENGINE) ? engine_register_sessions(n, r) : route_attach(n, r);
}

void services_request_failed(struct node *n, const struct request *r)
{
    if (belongs_to(buf_slice(&r->payload), SERVICE_LOCKS)) {
        locks_request_failed(n, r);
    }
}

void services_request_is_late(struct request *r)
{
    if (belongs_to(buf_slice(&r->payload), SERVICE_LOCKS)) {
        locks_request_is_late(r);
    } else if (r->payload.ptr[0] == SERVICE_CLAIM) {
        claim_is_late(r);
    }
}

bool services_result_is_final(const struct node *n, struct request *r, slice_t *result)
{
    /* Under PBFT a claim waits at its own node, so no copy of it is ever on a link. */
    return r->kind != REQUEST_WRITE || r->payload.ptr[0] != SERVICE_CLAIM || consensus_is_bft(n->opt.protocol) ||
           claim_result_is_final(r, result);
}

void services_request_abandoned(struct node *n, struct request *r)
{
    if (belongs_to(buf_slice(&r->payload), SERVICE_LOCKS)) {
        locks_request_abandoned(n, r);
    }
}

void services_txn_part_abandoned(struct node *n, struct request *r)
{
    if (belongs_to(buf_slice(&r->payload), SERVICE_LOCKS)) {
        r->state = REQUEST_PROPOSED;
        locks_request_abandoned(n, r);
    }
}

/* --- Tracing and checks */

void services_check_invariants(const struct node *n, const struct node_group *g)
{
    enum { LOCK_CHECK_TURNS = 16 }; /* The check walks the whole lock table, so it does not run in every turn. */
    if ((n->turn_no + g->id) % LOCK_CHECK_TURNS == 0) {
        lock_sm_check(lock_machine(g));
    }
    queue_check_invariants(n, g);
    cache_check_invariants(n, g);
}

/* --- Between services */

uint64_t services_directory_streams(const struct node_group *g, uint32_t database)
{
    return streams_await_adoption(g) ? queue_sm_key_count(queue_machine(g)->sm, database) : 0;
}

slice_t services_largest_topic(struct node *n, uint32_t database, bool by_disk)
{
    uint64_t bytes;
    return queue_largest_topic(n, database, by_disk, &bytes);
}

const struct transaction_format *services_transaction_format(void)
{
    return &ENGINE_TRANSACTIONS;
}
