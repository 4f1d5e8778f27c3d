/* How NODE_TYPE gets into a cluster: with its founders, with who joins, and with a restart.
 *
 * What a node was started with is its wish. What counts is written in the member list, by entries of group 0: so all
 * leaders place their groups alike.
 *
 * Invariants: T1 where names go is known before a node's first step and never changes in its life, and nodes that know
 * it differently do not talk (served_key). T2 what the cluster began with always has a member that serves it. */
#include "nodes/base_node/node_types.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/placement.h"
#include "nodes/base_node/rules.h"
#include "nodes/node_state.h"

#include <stdio.h>
#include <stdlib.h>

enum { SAY_MS = 600000, TELL_MS = 3000 };

uint32_t types_own(const struct node *n)
{
    uint32_t all = served_everything(), own = n->opt.serves & all;
    return own != 0 ? own : all;
}

/* False: no program writes so much. */
static bool add_to_created(struct node *n, slice_t line)
{
    size_t len = strlen(n->opt.created);
    if (len + line.len >= sizeof n->opt.created) {
        return false;
    }
    snprintf(n->opt.created + len, sizeof n->opt.created - len, "%.*s", (int)line.len,
             line.len > 0 ? (const char *)line.ptr : "");
    return true;
}

static bool put_in_created(struct node *n, const struct served *s)
{
    struct buf line = {0};
    served_write(s, &line);
    bool fits = add_to_created(n, buf_slice(&line));
    buf_fini(&line);
    return fits;
}

/* Where replicas may lie no node is believed to say what it serves: all have one setting, as they have one group, or do
 * not talk. */
static void divide_alone(struct node *n)
{
    struct serving_node all = {.id = n->opt.self, .serves = types_own(n)};
    struct served s;
    bool fits = served_divide(&all, 1, n->opt.groups, &s) && put_in_created(n, &s);
    syn_assert(fits);
}

bool types_begin(struct node *n, slice_t known)
{
    slice_t line = served_line(known);
    if (served_line(slice_str(n->opt.created)).len == 0 && !add_to_created(n, line)) {
        return false;
    }
    if (consensus_doubts(n->opt.protocol) && known.len == 0 && served_line(slice_str(n->opt.created)).len == 0) {
        divide_alone(n);
    }
    line = served_line(slice_str(n->opt.created));
    n->opt.cluster_key = served_key(n->opt.cluster_key, line);
    return served_read(line, n->opt.groups, &n->served);
}

bool types_fit(slice_t created, uint32_t serves, struct buf *why)
{
    struct served s;
    if (!served_read(served_line(created), 1, &s) || s.all == (serves & served_everything())) {
        return true; /* what cannot be read is refused by types_begin */
    }
    buf_append_str(why, "NODE_TYPE=");
    served_names(serves, ',', why);
    buf_append_str(why, " is set, but the cluster was created with ");
    served_names(s.all, ',', why);
    buf_append_str(why, " and keeps it with CONSENSUS_TYPE=pbft: set that");
    return false;
}

void types_tell(const struct node *n, struct buf *op)
{
    if (types_own(n) != served_everything()) {
        buf_put_u32(op, types_own(n));
    }
}

void types_told(struct node_peer *p, struct reader *r)
{
    uint32_t all = served_everything(), told = reader_left(r) >= 4 ? reader_u32(r) & all : 0;
    p->serves = told != 0 ? told : all;
}

static bool divide(const struct node *n, const struct known_disk *founders, uint32_t count, struct served *out)
{
    struct serving_node nodes[NODE_MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < count; i++) {
        nodes[i] = (struct serving_node){.id = founders[i].node, .serves = founders[i].serves};
    }
    return served_divide(nodes, count, n->opt.groups, out);
}

bool types_may_found(const struct node *n, const struct known_disk *founders, uint32_t count)
{
    struct served s;
    return n->served.n_classes > 0 || consensus_doubts(n->opt.protocol) || divide(n, founders, count, &s);
}

bool types_found(struct node *n, const struct known_disk *founders, uint32_t count)
{
    struct served s;
    if (n->served.n_classes > 0 || consensus_doubts(n->opt.protocol) || !divide(n, founders, count, &s) ||
        s.n_classes == 0) {
        return false;
    }
    bool fits = put_in_created(n, &s);
    syn_assert(fits);
    n->served = s;
    return true;
}

bool types_learn(struct node *n, slice_t created)
{
    struct served s;
    slice_t line = served_line(created), own = served_line(slice_str(n->opt.created));
    if (!served_read(line, n->opt.groups, &s)) {
        return false;
    }
    if (own.len > 0) { /* it is the last */
        n->opt.created[strlen(n->opt.created) - own.len] = '\0';
    }
    n->served = s;
    return add_to_created(n, line);
}

static struct node_member *member_of(struct node *n, node_id_t id)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        if (n->opt.members[i].id == id) {
            return &n->opt.members[i];
        }
    }
    return NULL;
}

void types_founded(struct node *n)
{
    if (n->served.n_classes == 0 || n->members_version > 0 || consensus_doubts(n->opt.protocol)) {
        return;
    }
    for (uint32_t i = 0; i < n->known.n_founders; i++) {
        struct node_member *m = member_of(n, n->known.founders[i].node);
        if (m != NULL) {
            m->serves = n->known.founders[i].serves;
        }
    }
    n->members_version = 1; /* before any entry that changes the list: who is taken in later hears it like a change */
    placement_make(n);
    n->members_known = known_changed(n);
}

uint32_t node_serves(const struct node *n, node_id_t member)
{
    const struct node_member *m = member_of((struct node *)n, member);
    return m != NULL ? m->serves : 0;
}

bool types_may_be(const struct node *n, node_id_t id, uint32_t serves)
{
    uint32_t now = 0, then = 0;
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        const struct node_member *m = &n->opt.members[i];
        now |= served_by(&n->served, m->serves);
        then |= served_by(&n->served, m->id == id ? serves : m->serves);
    }
    return n->served.n_classes == 0 || (now & ~then) == 0;
}

uint32_t types_of(const struct node *n, const struct node_member *m)
{
    return consensus_doubts(n->opt.protocol) ? n->served.all : served_by(&n->served, m->serves);
}

uint32_t types_here(const struct node *n)
{
    for (uint32_t i = 0; i < n->opt.n_members; i++) {
        if (n->opt.members[i].id == n->opt.self) {
            return types_of(n, &n->opt.members[i]);
        }
    }
    return 0;
}

static void say(struct node *n, const struct node_member *m, uint32_t wanted, const char *what)
{
    struct buf names = {0};
    if (n->now_ms < n->types_say_ms) {
        return;
    }
    n->types_say_ms = n->now_ms + SAY_MS;
    served_names(wanted, ',', &names);
    node_log(n, LOG_WARN, ABOUT_PEER(MEMBER, m->id), "%s was started with NODE_TYPE=%.*s, %s", m->name, (int)names.len,
             (const char *)names.ptr, what);
    buf_fini(&names);
}

static void write_down(struct node *n, struct node_group *g, const struct node_member *m, uint32_t serves)
{
    uint64_t index;
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_META);
    buf_put_u8(&op, META_SERVES);
    buf_put_u32(&op, m->id);
    buf_put_u32(&op, serves);
    group_propose(n, g, buf_slice(&op), &index);
    buf_fini(&op);
}

/* Leader of group 0. */
static void look_at(struct node *n, struct node_group *g, const struct node_member *m)
{
    const struct node_peer *p = node_peer_of(n, m->id);
    bool self = m->id == n->opt.self;
    if (!self && (p == NULL || !peer_linked(p) || p->serves == 0)) {
        return;
    }
    uint32_t wanted = self ? types_own(n) : p->serves;
    if (wanted == m->serves) {
        return;
    }
    if (types_may_be(n, m->id, wanted)) {
        write_down(n, g, m, wanted);
    } else {
        say(n, m, wanted, "but nobody else serves what it did: it goes on with that until another node does");
    }
}

/* What a type does not do, since the cluster began otherwise. */
static void look_at_own(struct node *n)
{
    const struct node_member *m = member_of(n, n->opt.self);
    uint32_t own = types_own(n);
    if (m == NULL || n->founding.waits || n->founding.sealed != 0 || n->cluster_id == 0 || own == served_everything()) {
        return;
    }
    if (n->served.n_classes == 0) {
        say(n, m, own,
            "which changes nothing: this cluster was created with nodes that all serve everything, and goes on so");
    } else if (m->serves == own && types_of(n, m) != own) {
        say(n, m, own,
            "and cannot serve all of that: in this cluster some of it is served together with more, or not at all "
            "(CLUSTER.GROUPS)");
    }
}

/* Peers hear it when they are linked, once: the leader of group 0 may have missed it. */
static void remind(struct node *n)
{
    const struct node_member *m = member_of(n, n->opt.self);
    if (n->served.n_classes == 0 || m == NULL || m->serves == types_own(n) || n->now_ms < n->types_tell_ms) {
        return;
    }
    n->types_tell_ms = n->now_ms + TELL_MS;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i])) {
            rules_tell(n, &n->peers[i]);
        }
    }
}

void types_duty(struct node *n)
{
    struct node_group *g = &n->groups[0];
    if (consensus_doubts(n->opt.protocol)) {
        return;
    }
    look_at_own(n);
    remind(n);
    for (uint32_t i = 0; i < n->opt.n_members && n->served.n_classes > 0 && group_leads(g) && g->ready && !n->stopping;
         i++) {
        look_at(n, g, &n->opt.members[i]);
    }
}

void types_apply(struct node *n, struct reader *r)
{
    struct node_member *m = member_of(n, reader_u32(r));
    uint32_t serves = reader_u32(r);
    if (!reader_done(r) || m == NULL || !types_may_be(n, m->id, serves)) {
        return;
    }
    struct buf names = {0};
    m->serves = serves;
    served_names(types_of(n, m), ',', &names);
    node_log(n, LOG_INFO, ABOUT_PEER(MEMBER, m->id), "member %s serves %.*s", m->name, (int)names.len,
             names.len > 0 ? (const char *)names.ptr : "");
    buf_fini(&names);
}
