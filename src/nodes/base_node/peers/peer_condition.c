/* Sends and records the notices of peer_condition.h. */
#include "nodes/base_node/peers/peer_condition.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

enum { REPEAT_MS = 400, VALID_MS = 2000, ROOM_STABLE_MS = 10 * 1000 };

static uint8_t own_conditions(const struct node *n)
{
    return (n->stopping || !node_is_member(n, n->opt.self) ? CONDITION_LEAVING | CONDITION_UNFIT_TO_LEAD : 0) |
           (disk_is_suspect(n) || busy_is_starved(n) ? CONDITION_UNFIT_TO_LEAD : 0) |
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
    uint8_t conditions = reader_u8(r);
    /* A disk near its limit may be full again with the next snapshot, so it must have had room for a while. */
    if (conditions & CONDITION_DISK_FULL || peer_has_condition(n, p, CONDITION_DISK_FULL)) {
        p->health.full_until_ms = n->now_ms + ROOM_STABLE_MS;
    }
    p->conditions = conditions;
    p->conditions_until_ms = n->now_ms + VALID_MS;
}

void peer_condition_on_busy(const struct node *n, struct node_peer *p)
{
    if (n->now_ms < p->conditions_until_ms) {
        p->conditions_until_ms = n->now_ms + VALID_MS;
    }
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

bool node_shares_machine_with_all(const struct node *n)
{
    for (uint32_t i = 1; i < n->opt.n_members; i++) {
        if (strcmp(n->opt.members[i].host, n->opt.members[0].host) != 0) {
            return false;
        }
    }
    return true;
}
