/* Sends and classifies the replies that only older cluster versions use (old_peers.h). */
#include "nodes/legacy/handlers/old_peers.h"

#include "nodes/base_node/requests.h"
#include "nodes/base_node/links.h"
#include "nodes/base_node/membership/cluster_version.h"

struct reply reply_from_old_peer(const struct node *n, const struct request *r, slice_t bytes)
{
    syn_assert(r->payload.len > 0);
    const struct service *s = service_by_id(r->payload.ptr[0]);
    bool any_byte = r->kind == REQUEST_WRITE && s != NULL && s->any_first_byte && n->opt.version_max >= 2;
    return any_byte ? reply_result(bytes) : reply_from_resp(bytes);
}

/* A refusal must count once for one attempt, so only the leader that proposed the entry sends it. After a change of
 * leader the request is sent again in any case. */
void group_send_deferred(struct node *n, struct node_group *g, const struct applied_op *e, struct request_id req)
{
    if (g->may.keeps_proposals || (g->leads && e->term == g->term)) {
        group_send_refusal(n, g, req, FORWARD_NOT_READY);
    }
}

bool leader_predates_users(struct node *n)
{
    if (n->cluster_version >= FEATURE_ACCESS || consensus_is_bft(n->opt.protocol)) {
        return false;
    }
    const struct node_peer *leader = node_peer_of(n, group_reachable_leader(n, &n->groups[0]));
    return leader != NULL && leader->version_max < FEATURE_ACCESS;
}
