/* Implements gateway_outage.h. */
#include "nodes/base_node/gateways/gateway_outage.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"

_Static_assert(GATEWAY_OUTAGE_MS_MAX + GATEWAY_MARGIN_MS < LIMIT_IDEM_MS / 2, "writes are resent after any outage");

uint64_t gateway_outage_ms(const struct node *n)
{
    uint64_t timeout_ms = n->opt.is_gateway ? n->opt.request_timeout_ms : 0;
    return timeout_ms < GATEWAY_OUTAGE_MS_MAX ? timeout_ms : GATEWAY_OUTAGE_MS_MAX;
}

uint64_t gateway_extend_ms(const struct node *n, uint64_t usual_ms)
{
    uint64_t needed_ms = gateway_outage_ms(n) + GATEWAY_MARGIN_MS;
    return n->opt.is_gateway && needed_ms > usual_ms ? needed_ms : usual_ms;
}

bool gateway_is_cut_off(const struct node *n)
{
    uint32_t recent = 0;
    for (const struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        bool was_heard = p->heard_ms != 0 && n->now_ms - p->heard_ms < gateway_outage_ms(n);
        recent += node_is_member(n, p->member.id) && (peer_linked(p) || was_heard);
    }
    return recent < members_quorum(n);
}

bool gateways_may_return(const struct node *n)
{
    /* A member that has restarted does not know whether it had gateways. */
    uint64_t used_ms = n->gateways.used_ms != 0 || n->opt.fresh ? n->gateways.used_ms : n->started_ms;
    return used_ms != 0 && !consensus_is_bft(n->opt.protocol) &&
           n->now_ms - used_ms < GATEWAY_OUTAGE_MS_MAX + GATEWAY_MARGIN_MS;
}
