/* Keeps the lease on this node's copy of the users (freshness.h). Renewals are driven by use, so an idle replica of
 * group 0 sends nothing while it has a leader. */
#include "nodes/access/freshness.h"

#include "nodes/access/accounts.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"
#include "utils/mutant.h"

enum { LEASE_MIN_MS = 5000, LEASE_ELECTIONS = 10, RETRY_MS = 50 };

static struct freshness *freshness_of(const struct node *n)
{
    return &access_node(n)->freshness;
}

static uint64_t lease_ms(const struct node *n)
{
    uint64_t elections_ms = (uint64_t)LEASE_ELECTIONS * n->opt.election_ms_max;
    return elections_ms > LEASE_MIN_MS ? elections_ms : LEASE_MIN_MS;
}

/* Returns how long before its expiry a lease may be renewed. That is long enough to detect a dead leader and elect a
 * new one. */
static uint64_t renewal_window_ms(const struct node *n)
{
    return lease_ms(n) * 3 / 5;
}

bool freshness_is_current(const struct node *n)
{
    return n->now_ms < freshness_of(n)->current_until_ms;
}

/* Asks for a new confirmation, unless the current one is not yet due for renewal. */
static void want_confirmation(struct node *n)
{
    struct freshness *f = freshness_of(n);
    if (!f->wanted && n->now_ms >= f->renew_ms) {
        f->wanted = true;
        f->wanted_ms = n->now_ms;
    }
}

bool freshness_use(struct node *n)
{
    want_confirmation(n);
    return freshness_is_current(n);
}

/* Returns how long a renewal has taken, without long commands. A slow link stops other timeouts too, but a revocation
 * may be waiting on it, and only a gateway holds back its notifications meanwhile. */
static uint64_t renewal_age_ms(const struct node *n)
{
    uint64_t since_ms = freshness_of(n)->wanted_ms;
    bool excuses_pauses = n->opt.is_gateway || n->busy.own_pause.until_ms >= since_ms;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        excuses_pauses |= n->peers[i].busy.heard_ms >= since_ms;
    }
    return excuses_pauses ? busy_waited_ms(n, since_ms) : n->now_ms - since_ms;
}

bool freshness_has_lapsed(const struct node *n)
{
    const struct freshness *f = freshness_of(n);
    if (freshness_is_current(n)) {
        return false;
    }
    return !f->confirmed || access_awaits_file(n) || (f->wanted && renewal_age_ms(n) >= renewal_window_ms(n));
}

bool freshness_is_pending(const struct node *n)
{
    const struct freshness *f = freshness_of(n);
    return n->opt.is_gateway && !freshness_is_current(n) &&
           busy_waited_ms(n, f->wanted ? f->wanted_ms : n->now_ms) < renewal_window_ms(n) + n->opt.request_timeout_ms;
}

void freshness_confirm(struct node *n, uint64_t as_of_ms)
{
    struct freshness *f = freshness_of(n);
    f->confirmed = true;
    f->confirmed_ms = as_of_ms;
}

static void on_reply(struct node *n, struct request *r, struct reply a)
{
    struct freshness *f = freshness_of(n);
    f->in_flight = false;
    f->retry_ms = n->now_ms + RETRY_MS;
    if (a.kind == REPLY_RESULT) {
        /* access_receive_table() ignores the table if this node has received a newer one meanwhile. The read still
         * counts as a confirmation, because the newer table includes all of its changes. */
        access_receive_table(n, a.bytes);
        struct reader in = reader_of(a.bytes);
        uint64_t version = reader_u64(&in);
        if (in.ok && version <= access_table_of(n)->version) {
            freshness_confirm(n, r->began_ms);
        }
    }
}

/* Every command on stored data waits for a confirmation, so withholding it keeps clients out below the floor. */
static bool group_is_reachable(struct node *n)
{
    if (!floor_is_reached(n)) {
        return false;
    }
    if (consensus_is_bft(n->opt.protocol)) {
        return n->groups[0].consensus != NULL && members_linked(n) >= members_quorum(n);
    }
    return group_reachable_leader(n, &n->groups[0]) != 0;
}

static void request_confirmation(struct node *n)
{
    struct request *r = request_new(n, 0, REQUEST_READ, true, on_reply);
    r->wait_ms = renewal_window_ms(n); /* A short REQUEST_TIMEOUT must not make the renewal time out early. */
    freshness_of(n)->in_flight = true;
    buf_put_u8(&r->payload, SERVICE_ACCESS);
    buf_put_u8(&r->payload, ACCESS_CONFIRM);
    buf_put_u64(&r->payload, access_table_of(n)->version);
    request_submit(n, r);
}

/* Recomputes when the lease expires and when it is renewed. A cluster without users has nothing to revoke, so its
 * confirmation lasts until the node learns of the first user. */
static void update_lease(struct node *n)
{
    struct freshness *f = freshness_of(n);
    if (!f->confirmed || access_table_missing(n)) {
        f->renew_ms = f->current_until_ms = 0;
        want_confirmation(n);
    } else if (n->acl_version == 0 || MUTANT("ACL_LEASE")) {
        f->renew_ms = UINT64_MAX;
        f->current_until_ms = access_awaits_file(n) ? 0 : UINT64_MAX;
    } else {
        f->current_until_ms = f->confirmed_ms + lease_ms(n);
        f->renew_ms = f->current_until_ms - renewal_window_ms(n);
    }
    f->wanted = f->wanted && n->now_ms >= f->renew_ms;
}

bool freshness_turn(struct node *n)
{
    struct freshness *f = freshness_of(n);
    update_lease(n);
    if (f->wanted && !f->in_flight && n->now_ms >= f->retry_ms && group_is_reachable(n)) {
        request_confirmation(n);
    }
    if (f->awaited && freshness_is_current(n)) {
        f->awaited = false;
        return true;
    }
    return false;
}

bool freshness_take_lapse(struct node *n)
{
    struct freshness *f = freshness_of(n);
    bool had_lapsed = f->lapsed;
    f->lapsed = freshness_has_lapsed(n);
    return f->lapsed && !had_lapsed;
}

void freshness_duty(struct node *n)
{
    /* A replica of group 0 notices when the group loses its leader or their link has a backlog, so it can leave
     * renewals to client commands until then. A node without a replica finds out only when a read fails, so it
     * always renews. */
    const struct node_group *g = &n->groups[0];
    if (!group_takes_part(n, g) || !group_is_reachable(n) || group_reachable_leader(n, g) == 0 ||
        link_flow_has_backlog(n, node_peer_of(n, g->leader))) {
        want_confirmation(n);
    }
}
