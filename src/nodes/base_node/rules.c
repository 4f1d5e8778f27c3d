/* Raising a cluster to newer rules, and keeping programs out that do not know them.
 *
 * Invariants: a group's rules never fall. Only an entry of group 0 that every member could apply when it was written
 * raises the cluster; the other groups' leaders follow when they hear of it. An entry of newer rules has a type of its
 * own (ENTRY_RULES), which 3d04532 takes neither from a link nor from a disk: it can refuse such an entry, but never
 * apply it by the old rules. */
#include "nodes/base_node/rules.h"

#include "communication/resp.h"
#include "nodes/base_node/admin.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/node_types.h"
#include "nodes/base_node/old_copy.h"
#include "nodes/base_node/peers.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"
#include "utils/mutant.h"

#include <inttypes.h>
#include <stdio.h>

enum { ENGINE_RETRY_MS = 2000 };
enum { EXIT_TOO_OLD = 65 /* EX_DATAERR, as for a directory of a newer version */ };

uint32_t rules_of(const struct node *n, const struct node_group *g)
{
    return g->rules > n->rules ? g->rules : n->rules;
}

/* The cluster's rules as this node knows them; all peers hear of it, since some have no replica of group 0. */
void rules_raised(struct node *n, uint32_t rules)
{
    if (rules <= n->rules) {
        return;
    }
    n->rules = rules;
    known_changed(n);
    node_log(n, LOG_INFO, ABOUT(VERSION), "the cluster has version %u now: older programs cannot join it any more",
             rules);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            rules_tell(n, &n->peers[i]);
        }
    }
}

void rules_stop(struct node *n, const char *why)
{
    n->too_old = true;
    node_log(n, LOG_ERROR, ABOUT(VERSION), "%s", why);
    effects_add(n->fx, EF_STOP)->value = EXIT_TOO_OLD;
}

bool rules_reached(struct node *n, struct node_group *g, uint32_t rules, uint64_t time_ms)
{
    if (rules > n->opt.rules_max) {
        rules_stop(n, "the cluster has a newer version than this program knows: start a newer one");
        return false;
    }
    if (rules > g->rules) {
        g->rules = rules;
        group_set_rules(g->machine, rules, time_ms);
        if (g->id == 0) {
            rules_raised(n, rules);
        }
    }
    return true;
}

void rules_users(struct node *n, uint64_t version)
{
    bool first = n->users == 0 && version > 0;
    n->users = version > n->users ? version : n->users;
    if (!first) {
        return;
    }
    known_changed(n);
    /* A peer that cannot reach the leader of group 0 must learn that its rules are out of date. An older program
     * is not told, because it would log out its clients until it has the users. */
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i]) && n->peers[i].speaks >= RULES_ACCESS_CONFIRM) {
            rules_tell(n, &n->peers[i]);
        }
    }
}

void rules_tell(struct node *n, struct node_peer *p)
{
    if (n->opt.rules_max == RULES_FIRST) {
        return;
    }
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_SPEAKS);
    buf_put_u32(&op, n->opt.rules_max);
    buf_put_u32(&op, n->rules);
    buf_put_u64(&op, n->life);
    buf_put_u32(&op, n->opt.replication_factor);
    buf_put_u32(&op, n->factor.now);
    buf_put_u64(&op, n->factor.no);
    buf_put_u64(&op, n->opt.log_blocks);
    size_t types_at = op.len;
    types_tell(n, &op);
    bool has_engine = n->opt.rules_max >= RULES_DIGESTS;
    if ((n->users > 0 || has_engine) && op.len == types_at) {
        buf_put_u32(&op, served_everything());
    }
    if (n->users > 0 || has_engine) {
        buf_put_u64(&op, n->users);
    }
    if (has_engine) {
        buf_put_u64(&op, n->opt.script_fingerprint);
    }
    struct peer_msg m = {.kind = PEER_FORWARD};
    m.u.forward = (struct peer_forward){.kind = FORWARD_ADMIN, .group = 0, .payload = buf_slice(&op)};
    links_send(n, p, &m);
    buf_fini(&op);
}

/* Both ends notice this in the other's first message, before they have handled any entry of the other. */
static void refuse_engine(struct node *n, struct node_peer *p, uint64_t engine)
{
    char why[200];
    snprintf(why, sizeof why,
             "its script engine computes other results (fingerprint %016" PRIx64 ", here %016" PRIx64
             "): install the same package on all nodes",
             engine, n->opt.script_fingerprint);
    metrics_refused(&n->metrics, REFUSED_PEER_ENGINE);
    links_flush(n); /* the peer needs this node's fingerprint to log the reason too */
    links_drop(n, p, why);
    p->dial_at_ms = p->dial_at_ms != UINT64_MAX ? n->now_ms + ENGINE_RETRY_MS : UINT64_MAX;
}

void rules_told(struct node *n, struct node_peer *p, struct reader *r)
{
    uint32_t speaks = reader_u32(r), cluster = reader_u32(r);
    uint64_t life = reader_u64(r);
    uint32_t factor_set = reader_u32(r), factor = reader_u32(r);
    uint64_t factor_no = reader_u64(r), began = reader_u64(r); /* what newer programs say behind it is theirs */
    if (!r->ok || speaks < RULES_FIRST || cluster > speaks) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    p->speaks = speaks;
    types_told(p, r);
    uint64_t users = reader_left(r) >= 8 ? reader_u64(r) : 0;
    uint64_t engine = reader_left(r) >= 8 ? reader_u64(r) : 0;
    if (speaks >= RULES_DIGESTS && n->opt.rules_max >= RULES_DIGESTS && engine != n->opt.script_fingerprint) {
        refuse_engine(n, p, engine);
        return;
    }
    n->divergence.repeat_ms = 0;                  /* the peer has none of this node's digests yet */
    bool other = p->life != 0 && p->life != life; /* two processes, one incarnation */
    if (other || (p->life == 0 && began < p->blocks && !MUTANT("F14"))) {
        links_old_copy(n, p);
        return;
    }
    if (p->life == 0) {
        p->life = life;
        known_changed(n);
    }
    if (consensus_doubts(n->opt.protocol)) {
        return; /* the log says the rest */
    }
    if (cluster <= n->opt.rules_max) {
        rules_raised(n, cluster);
    }
    wall_clock_poll(n, p); /* The answer then arrives before any vote of this peer. */
    factor_told(n, p, factor_set, factor, factor_no);
    rules_users(n, users);
}

const char *rules_refuse(const struct node *n, const struct node_peer *p)
{
    return p->speaks < n->rules ? "its program is older than the cluster's version: upgrade it" : NULL;
}

/* The name of a member that cannot be asked or does not speak these rules, NULL when all do. */
static const char *who_lacks(struct node *n, uint32_t rules, bool *away)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct node_member *m = &n->opt.members[i];
        const struct node_peer *p = m->id == n->opt.self ? NULL : node_peer_of(n, m->id);
        *away = m->id != n->opt.self && (p == NULL || !peer_linked(p));
        if (*away || (p != NULL && p->speaks < rules)) {
            return m->name;
        }
    }
    return NULL;
}

static void refuse_older(struct buf *reply, const char *who, uint32_t rules)
{
    resp_error(reply, "ERR", "the program of %s does not know version %u: upgrade that node first", who, rules);
}

bool rules_leader_is_older(struct node *n, struct buf *reply)
{
    const struct node_peer *p = node_peer_of(n, n->groups[0].leader);
    if (p == NULL || !peer_linked(p) || p->speaks >= n->opt.rules_max) {
        return false;
    }
    refuse_older(reply, p->member.name, n->opt.rules_max);
    return true;
}

static void propose(struct node *n, struct node_group *g, uint32_t rules)
{
    static const uint8_t op[] = {SERVICE_META, META_RULES};
    uint64_t index;
    if (group_propose_by(n, g, rules, slice_of(op, sizeof op), &index) == PROPOSE_OK) {
        n->raise_term = g->term;
    }
}

bool rules_begin(struct node *n, struct node_group *g)
{
    bool away, newest = who_lacks(n, n->opt.rules_max, &away) == NULL;
    if (newest && rules_of(n, g) < n->opt.rules_max) {
        propose(n, g, n->opt.rules_max);
    }
    return newest;
}

bool rules_upgrade(struct node *n, struct node_group *g, struct buf *reply)
{
    bool away;
    uint32_t rules = n->opt.rules_max;
    const char *who = who_lacks(n, rules, &away);
    if (n->rules >= rules) {
        resp_simple(reply, "OK");
        return true;
    }
    if (n->raise_term == g->term) {
        return false;
    }
    if (who != NULL && away) {
        resp_error(reply, "BUSY",
                   "%s cannot be reached, and every member must know version %u: start it or remove it, then ask again",
                   who, rules);
        return true;
    }
    if (who != NULL) {
        refuse_older(reply, who, rules);
        return true;
    }
    if (g->ready) {
        propose(n, g, rules);
    }
    return false;
}
