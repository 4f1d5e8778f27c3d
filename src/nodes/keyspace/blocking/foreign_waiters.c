/* Implements the announcement of waiters between PBFT nodes (foreign_waiters.h). */
#include "nodes/keyspace/blocking/foreign_waiters.h"

#include "nodes/base_node/links.h"
#include "nodes/replicated/cluster_features.h"

void foreign_waiters_announce(struct node *n, slice_t payload)
{
    for (uint32_t i = 0; i < n->n_peers && consensus_is_bft(n->opt.protocol); i++) {
        if (peer_linked(&n->peers[i])) {
            links_send(n, &n->peers[i], &(struct peer_msg){.kind = PEER_WAITER, .u.waiter = {payload}});
        }
    }
}

void foreign_waiters_announce_end(struct node *n, const struct waiter *w)
{
    if (!consensus_is_bft(n->opt.protocol)) {
        return;
    }
    struct buf end = {0};
    if (w->outcome == POP_TAKEN) {
        served_notice_put(&end, w->id, w->handover_index);
    } else {
        end_request_put(&end, w->id, true);
    }
    foreign_waiters_announce(n, buf_slice(&end));
    buf_fini(&end);
}

/* The waiter's ID gets the peer's node ID as its origin, so that the peer cannot affect any waiter but its own. */
void foreign_waiter_add(struct node *n, node_id_t from, const struct wait_request *request,
                        const struct blocking_pop *pop)
{
    struct wait_request renamed = *request;
    renamed.id.origin = from;
    struct waiter *known = waiter_table_find(n, renamed.id);
    if (known != NULL) {
        list_remove(&known->ending); /* If it was served, its result came too late, and it waits again. */
    } else if (waiters_of(n)->bytes < LIMIT_BLOCKED_POP_BYTES / 2) {
        waiter_table_add(n, from, &renamed, pop)->foreign = true;
    }
}

void foreign_waiter_remove(struct node *n, struct waiter *take_w)
{
    waiter_mark_keys(waiters_of(n), take_w);
    waiter_table_remove(waiters_of(n), take_w);
}

/* A served waiter keeps its place for as long as its elements are in this node's replica. Otherwise the node would
 * count those elements as free, and propose pops that race with those of older waiters. */
static void remove_if_applied(struct node *n, struct waiter *w)
{
    if (w->handover_index <= n->groups[w->group].applied) {
        foreign_waiter_remove(n, w);
    }
}

bool foreign_waiters_on_end(struct node *n, node_id_t from, slice_t payload)
{
    struct request_id id;
    uint64_t index = 0;
    bool client_gone;
    if (!end_request_decode(payload, &id, &client_gone) && !served_notice_decode(payload, &id, &index)) {
        return false;
    }
    struct waiter *w = waiter_table_find(n, (struct request_id){from, id.seq});
    if (w != NULL && w->foreign) {
        w->handover_index = index;
        list_remove(&w->ending);
        list_push_back(&waiters_of(n)->served_foreign, &w->ending);
        remove_if_applied(n, w);
    }
    return true;
}

void foreign_waiters_remove_served(struct node *n)
{
    list_each_safe (it, &waiters_of(n)->served_foreign) {
        remove_if_applied(n, CONTAINER_OF(it, struct waiter, ending));
    }
}
