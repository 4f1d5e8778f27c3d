/* Sends and records the notices of peer_condition.h. */
#include "nodes/base_node/peers/peer_condition.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

enum { REPEAT_MS = 400, VALID_MS = 2000 };

static uint8_t own_conditions(const struct node *n)
{
    return (n->stopping || disk_is_suspect(n) || busy_is_starved(n) ? CONDITION_UNFIT_TO_LEAD : 0) |
           (n->space_low ? CONDITION_DISK_FULL | CONDITION_UNFIT_TO_LEAD : 0) | (n->log_ends ? CONDITION_LOG_ENDS : 0) |
           (disk_is_stalled(n) ? CONDITION_DISK_STALLED : 0) | (n->shutdown.owes_replies ? CONDITION_OWES_REPLIES : 0);
}

void peer_condition_announce(struct node *n)
{
    uint8_t conditions = own_conditions(n);
    if (conditions == n->conditions_sent && (conditions == 0 || n->now_ms < n->conditions_sent_ms + REPEAT_MS)) {
        return;
    }
    n->conditions_sent = conditions;
    n->conditions_sent_ms = n->now_ms;
    const uint8_t notice[] = {SERVICE_ADMIN, ADMIN_CONDITION, conditions};
    for (uint32_t i = 0; i < n->n_peers; i++) {
        admin_notify(n, &n->peers[i], 0, slice_of(notice, sizeof notice));
    }
}

void peer_condition_receive(struct node *n, struct node_peer *p, struct reader *r)
{
    p->conditions = reader_u8(r);
    p->conditions |= p->conditions & CONDITION_DISK_FULL ? CONDITION_UNFIT_TO_LEAD : 0; /* Release 0.7 omits that. */
    p->conditions_until_ms = n->now_ms + VALID_MS;
}

void peer_condition_on_busy(const struct node *n, struct node_peer *p)
{
    if (n->now_ms < p->conditions_until_ms) {
        p->conditions_until_ms = n->now_ms + VALID_MS;
    }
}

bool peer_reports_conditions(const struct node_peer *p)
{
    return p->version_max >= CONDITION_FIRST_VERSION;
}

bool peer_has_condition(const struct node *n, const struct node_peer *p, enum peer_condition condition)
{
    return p != NULL && peer_linked(p) && p->conditions & condition && n->now_ms < p->conditions_until_ms;
}

bool any_peer_has_condition(const struct node *n, enum peer_condition condition)
{
    bool found = false;
    for (uint32_t i = 0; i < n->n_peers && !found; i++) {
        found = peer_has_condition(n, &n->peers[i], condition);
    }
    return found;
}

/* Returns the best successor, and if possible one that has none of the `avoided` conditions. */
static node_id_t choose_successor(struct node *n, const struct node_group *g, enum peer_condition avoided)
{
    node_id_t best = consensus_transfer_target(g->consensus);
    if (consensus_is_bft(n->opt.protocol) || best == 0 || !peer_has_condition(n, node_peer_of(n, best), avoided)) {
        return best;
    }
    struct consensus_peer_status replicas[CONSENSUS_MEMBERS_MAX];
    uint32_t count = consensus_peers(g->consensus, replicas, CONSENSUS_MEMBERS_MAX);
    struct consensus_status status;
    consensus_status(g->consensus, &status);
    uint64_t best_match = 0;
    for (const struct consensus_peer_status *r = replicas; r < replicas + count; r++) {
        if (r->voter && r->active && !r->amnesiac && r->match >= status.commit && r->match > best_match &&
            !peer_has_condition(n, node_peer_of(n, r->id), avoided)) {
            best = r->id;
            best_match = r->match;
        }
    }
    return best;
}

node_id_t peer_condition_successor(struct node *n, const struct node_group *g)
{
    return choose_successor(n, g, CONDITION_UNFIT_TO_LEAD);
}

static node_id_t successor_without(struct node *n, const struct node_group *g, enum peer_condition avoided)
{
    node_id_t to = choose_successor(n, g, avoided);
    const struct node_peer *p = node_peer_of(n, to);
    return p != NULL && peer_linked(p) && !peer_has_condition(n, p, avoided) ? to : 0;
}

node_id_t peer_condition_fit_successor(struct node *n, const struct node_group *g)
{
    node_id_t to = successor_without(n, g, CONDITION_UNFIT_TO_LEAD);
    return to == 0 && n->space_low ? successor_without(n, g, CONDITION_DISK_FULL | CONDITION_DISK_STALLED) : to;
}

bool peer_condition_hand_over(struct node *n, struct node_group *g, const char *reason)
{
    node_id_t to = peer_condition_fit_successor(n, g);
    if (to == 0 || !group_transfer(n, g, to)) {
        return false;
    }
    node_log(n, LOG_WARN, ABOUT_GROUP_PEER(HANDOVER, g->id, to), "group %u: handing leadership to %s, because %s",
             g->id, node_name_of(n, to), reason);
    group_touch(n, g);
    return true;
}

bool node_shares_machine_with_all(const struct node *n)
{
    for (uint32_t i = 1; i < n->opt.n_members; i++) {
        if (strcmp(n->opt.members[i].host, n->opt.members[0].host) != 0) {
            return false;
        }
    }
    return true;
}
