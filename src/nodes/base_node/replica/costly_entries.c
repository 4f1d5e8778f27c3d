/* Schedules the entries that run scripts. A script cannot be interrupted, and may take longer than an election timeout.
 * A node therefore announces a pause to its peers before it runs one, and rests afterwards, which lets heartbeats and
 * other entries through. */
#include "nodes/base_node/replica/costly_entries.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

enum {
    REST_SHARE = 4, /* A rest lasts 1 / REST_SHARE of the preceding turn. */
    REST_MS_MAX = 50,
    GRACE_MS = 400, /* Longer than one script, yet a failover and CACHE_LEASE still fit into REQUEST_TIMEOUT. */
    ANNOUNCE_EVERY_MS = 500,
    ANNOUNCEMENT_COVERS_MS = 1500, /* An announcement covers the pauses that begin within this time. */
    LENIENT_MS = ANNOUNCEMENT_COVERS_MS + GRACE_MS + 500,
    LEADER_HEAD_START_MS = 2000,
};

void costly_begin_turn(struct node *n)
{
    struct costly_entries *costly = &n->costly;
    if (costly->done >= bound_of(n->opt.bounds, BOUND_COSTLY_WORK)) {
        uint64_t rest = (n->now_ms - costly->turn_began_ms) / REST_SHARE;
        costly->rest_until_ms = n->now_ms + (rest < REST_MS_MAX ? rest : REST_MS_MAX);
    }
    costly->done = 0;
    costly->turn_began_ms = n->now_ms;
}

void costly_add_work(struct node *n, uint64_t work)
{
    n->costly.done += work;
}

void costly_on_peer_pause(struct node *n)
{
    n->costly.lenient_until_ms = n->now_ms + LENIENT_MS;
}

uint64_t costly_grace_ms(const struct node *n)
{
    return n->now_ms < n->costly.lenient_until_ms ? GRACE_MS : 0;
}

/* Announces pauses to the peers if that is due. Returns true once an announcement has been sent, so that a pause may
 * begin. PBFT needs no announcement, because its timeouts are longer than a script. */
static bool announce_pauses(struct node *n)
{
    static const uint8_t op[] = {SERVICE_ADMIN, ADMIN_PAUSES};
    struct costly_entries *costly = &n->costly;
    uint64_t age = costly->announced_ms == 0 ? UINT64_MAX : n->now_ms - costly->announced_ms;
    if (age >= ANNOUNCE_EVERY_MS && !consensus_is_bft(n->opt.protocol)) {
        struct peer_msg m = {.kind = PEER_FORWARD};
        m.u.forward = (struct peer_forward){.kind = FORWARD_ADMIN, .payload = slice_of(op, sizeof op)};
        for (uint32_t i = 0; i < n->n_peers; i++) {
            if (peer_linked(&n->peers[i]) && n->peers[i].version_max >= FEATURE_SCRIPT_BUDGET) {
                links_send(n, &n->peers[i], &m);
                costly->announced_turn = age >= ANNOUNCEMENT_COVERS_MS ? n->turn_no : costly->announced_turn;
            }
        }
        costly->announced_ms = n->now_ms;
        costly->lenient_until_ms = n->now_ms + LENIENT_MS;
    }
    return costly->announced_turn != n->turn_no;
}

/* Returns the group's rank in the queue; the lowest rank goes first. That is the group that has waited longest, except
 * that leaders get a head start because clients are waiting for them. */
static uint64_t waiting_rank(const struct node_group *g, uint64_t waiting_since_ms)
{
    return waiting_since_ms + (g->leads ? 0 : LEADER_HEAD_START_MS);
}

static bool has_lowest_rank(struct node *n, const struct node_group *g, uint64_t waiting_since_ms)
{
    bool others = false, first = true;
    for (uint32_t i = 0; i < n->opt.groups && n->costly.contended; i++) {
        const struct node_group *other = &n->groups[i];
        if (other->hosted && other->waiting_since_ms != 0) {
            others = true;
            first &= waiting_rank(g, waiting_since_ms) <= waiting_rank(other, other->waiting_since_ms);
        }
    }
    n->costly.contended = others;
    return first;
}

bool costly_admits(struct node *n, struct node_group *g, uint64_t waiting_since_ms)
{
    uint64_t since = waiting_since_ms != 0 ? waiting_since_ms : n->now_ms + 1;
    if (announce_pauses(n) && n->now_ms >= n->costly.rest_until_ms &&
        !bound_reached(n->opt.bounds, BOUND_COSTLY_WORK, n->costly.done) && has_lowest_rank(n, g, since)) {
        return true;
    }
    g->waiting_since_ms = since;
    n->costly.contended = true;
    return false;
}

uint64_t costly_deadline(const struct node *n, const struct node_group *g)
{
    if (g->waiting_since_ms == 0) {
        return UINT64_MAX;
    }
    return n->costly.rest_until_ms > n->now_ms ? n->costly.rest_until_ms : n->now_ms;
}

bool costly_has_backlog(const struct node *n)
{
    bool any = false;
    for (uint32_t i = 0; i < n->opt.groups && n->costly.contended; i++) {
        any |= n->groups[i].hosted && n->groups[i].waiting_since_ms != 0;
    }
    return any;
}
