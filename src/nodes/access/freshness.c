/* See freshness.h. Renewals are driven by use, so an idle replica of group 0 sends nothing while it has a leader. */
#include "nodes/access/freshness.h"

#include "nodes/access/accounts.h"
#include "nodes/base_node/peers.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/rules.h"
#include "nodes/doors/admission.h"
#include "nodes/node_state.h"

enum { LEASE_MIN_MS = 5000, LEASE_ELECTIONS = 10, RETRY_MS = 50 };

static struct freshness *freshness_of(const struct node *n)
{
    return &access_here(n)->freshness;
}

static uint64_t lease_ms(const struct node *n)
{
    uint64_t elections_ms = (uint64_t)LEASE_ELECTIONS * n->opt.election_ms_max;
    return elections_ms > LEASE_MIN_MS ? elections_ms : LEASE_MIN_MS;
}

/* The last part of a lease is left for its renewal. It outlasts the detection of a dead leader and an election. */
static uint64_t renewal_window_ms(const struct node *n)
{
    return lease_ms(n) * 3 / 5;
}

bool freshness_is_current(const struct node *n)
{
    return n->now_ms < freshness_of(n)->current_until_ms;
}

static void want(struct node *n)
{
    struct freshness *f = freshness_of(n);
    if (!f->wanted && n->now_ms >= f->renew_ms) {
        f->wanted = true;
        f->wanted_ms = n->now_ms;
    }
}

bool freshness_use(struct node *n)
{
    want(n);
    return freshness_is_current(n);
}

bool freshness_has_lapsed(const struct node *n)
{
    const struct freshness *f = freshness_of(n);
    if (freshness_is_current(n)) {
        return false;
    }
    return !f->confirmed || !access_is_known(n) || (f->wanted && n->now_ms - f->wanted_ms >= renewal_window_ms(n));
}

void freshness_confirm(struct node *n, uint64_t as_of_ms)
{
    struct freshness *f = freshness_of(n);
    f->confirmed = true;
    f->confirmed_ms = as_of_ms;
}

static void on_answer(struct node *n, struct request *r, struct answer a)
{
    struct freshness *f = freshness_of(n);
    f->asking = false;
    f->retry_ms = n->now_ms + RETRY_MS;
    if (a.kind == ANSWER_RESULT) {
        /* An answer that is older than what this node has heard since is not kept, but still confirms it. */
        access_hear(n, a.bytes);
        struct reader answer = reader_of(a.bytes);
        uint64_t version = reader_u64(&answer);
        if (answer.ok && version <= access_table_of(n)->version) {
            freshness_confirm(n, r->began_ms);
        }
    }
}

static bool group_is_reachable(struct node *n)
{
    if (consensus_doubts(n->opt.protocol)) {
        return n->groups[0].consensus != NULL && members_linked(n) >= members_needed(n);
    }
    return group_leader_there(n, &n->groups[0]) != 0;
}

/* A program from before users cannot be asked. While it leads group 0, the cluster cannot have any users. */
static bool leader_predates_users(struct node *n)
{
    if (n->rules >= RULES_ACCESS || consensus_doubts(n->opt.protocol)) {
        return false;
    }
    const struct node_peer *leader = node_peer_of(n, group_leader_there(n, &n->groups[0]));
    return leader != NULL && leader->speaks < RULES_ACCESS;
}

static void ask(struct node *n)
{
    struct request *r = request_new(n, 0, REQUEST_READ, true, on_answer);
    r->wait_ms = renewal_window_ms(n); /* A short REQUEST_TIMEOUT must not starve the renewal. */
    freshness_of(n)->asking = true;
    buf_put_u8(&r->payload, SERVICE_ACCESS);
    if (n->rules >= RULES_ACCESS_CONFIRM) {
        buf_put_u8(&r->payload, ACCESS_CONFIRM);
        buf_put_u64(&r->payload, access_table_of(n)->version);
    } else {
        buf_put_u8(&r->payload, ACCESS_READ);
    }
    request_submit(n, r);
}

/* A cluster without users has nothing to revoke, so its confirmation lasts until a node hears of the first user. */
static void update_lease(struct node *n)
{
    struct freshness *f = freshness_of(n);
    if (!f->confirmed || access_is_behind(n)) {
        f->renew_ms = f->current_until_ms = 0;
        want(n);
    } else if (n->users == 0) {
        f->renew_ms = UINT64_MAX;
        f->current_until_ms = access_is_known(n) ? UINT64_MAX : 0;
    } else {
        f->current_until_ms = f->confirmed_ms + lease_ms(n);
        f->renew_ms = f->current_until_ms - renewal_window_ms(n);
    }
    f->wanted = f->wanted && n->now_ms >= f->renew_ms;
}

void freshness_turn(struct node *n)
{
    struct freshness *f = freshness_of(n);
    update_lease(n);
    if (f->wanted && !f->asking && n->now_ms >= f->retry_ms && group_is_reachable(n)) {
        if (leader_predates_users(n)) {
            freshness_confirm(n, n->now_ms);
            update_lease(n);
        } else {
            ask(n);
        }
    }
    if (f->awaited && freshness_is_current(n)) {
        f->awaited = false;
        admission_rules_confirmed(n);
    }
    bool lapsed = freshness_has_lapsed(n);
    if (lapsed && !f->lapsed) {
        admission_rules_lapsed(n);
    }
    f->lapsed = lapsed;
}

void freshness_duty(struct node *n)
{
    /* A replica notices by itself that its group has lost the leader. Other nodes find out only by asking. */
    const struct node_group *g = &n->groups[0];
    if (!group_takes_part(n, g) || !group_is_reachable(n) || group_leader_there(n, g) == 0) {
        want(n);
    }
}
