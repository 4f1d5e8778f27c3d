/* Maintains the settled index, up to which no node can still serve a cached value that an entry has replaced, and sends
 * the output that waits for it.
 *
 * The leader computes the index from its services. Followers need it only after an entry that involves both cached keys
 * and another service (group_settled.barrier), so the leader sends it only until it has passed that entry. A group
 * without such transactions or scripts therefore needs no extra messages.
 *
 * Held output survives a change of leader: it states committed facts, and to its receiver it is just a late message. */
#include "nodes/base_node/replica/settled_index.h"

#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/mutant.h"

#include <stdlib.h>

struct held_output {
    struct list link;
    uint64_t index;
    settled_send_fn send; /* NULL if the output is a reply to a request. */
    uint64_t to; /* For a reply, the ID of the requesting process (its origin); otherwise the argument for `send`. */
    uint64_t seq;
    enum reply_kind kind;
    size_t len;
    uint8_t bytes[];
};

void settled_init(struct group_settled *s, uint64_t index)
{
    *s = (struct group_settled){.index = index, .announced = index};
    list_init(&s->held);
}

void settled_fini(struct group_settled *s)
{
    list_each_safe (it, &s->held) {
        free(CONTAINER_OF(it, struct held_output, link));
    }
    settled_init(s, 0);
}

bool settled_covers(const struct node_group *g, uint64_t index)
{
    return index <= g->settled.index;
}

void settled_raise_barrier(struct node_group *g, uint64_t index)
{
    if (index > g->settled.barrier && !MUTANT("SETTLED_BARRIER")) {
        g->settled.barrier = index;
    }
}

void settled_await_former_leaders(struct node_group *g, uint64_t index, uint64_t term)
{
    /* The leader of the current term has committed an entry of that term, so its own reads include the entry. An
     * earlier leader's lease has ended once any entry of this term is settled. */
    if (!MUTANT("LEASE_READ_STREAMS")) {
        settled_raise_barrier(g, term == g->term ? g->applied_term_start : index);
    }
}

static struct held_output *hold(struct node_group *g, uint64_t index, uint64_t to, slice_t bytes)
{
    struct held_output *h = xmalloc(sizeof *h + bytes.len);
    syn_assert(bytes.len > 0);
    *h = (struct held_output){.index = index, .to = to, .len = bytes.len};
    memcpy(h->bytes, bytes.ptr, bytes.len);
    list_push_back(&g->settled.held, &h->link);
    g->settled.held_bytes += bytes.len;
    return h;
}

void settled_hold(struct node_group *g, uint64_t index, settled_send_fn send, uint64_t to, slice_t bytes)
{
    hold(g, index, to, bytes)->send = send;
}

/* Returns the linked peer with this origin, or NULL. An origin is the ID of one process of a node and changes at a
 * restart, so a late reply never reaches a restarted node that has reused the request's sequence number. */
static struct node_peer *peer_of_origin(struct node *n, uint64_t origin)
{
    struct node_peer *p = requester_by_origin(n, origin);
    return p != NULL && peer_linked(p) ? p : NULL;
}

static void send_reply(struct node *n, uint64_t origin, uint64_t seq, struct reply a)
{
    struct node_peer *p = origin != n->origin ? peer_of_origin(n, origin) : NULL;
    if (origin == n->origin) {
        request_answer(n, seq, a);
    } else if (p != NULL) {
        reply_send(n, p, seq, a);
    }
}

static void reply_when_settled(struct node *n, struct node_group *g, uint64_t index, uint64_t origin, uint64_t seq,
                               struct reply a)
{
    if (settled_covers(g, index)) {
        send_reply(n, origin, seq, a);
        return;
    }
    struct held_output *h = hold(g, index, origin, a.bytes);
    h->seq = seq;
    h->kind = a.kind;
}

void settled_reply(struct node *n, struct node_group *g, uint64_t index, struct request_id req, struct reply a)
{
    uint64_t origin = req.origin & ~(uint64_t)1;
    if (origin == n->origin || (origin != 0 && g->may.reply)) {
        reply_when_settled(n, g, index, origin, req.seq, a);
    }
}

void settled_reply_read(struct node *n, struct node_group *g, uint64_t index, uint64_t seq, node_id_t from,
                        struct reply a)
{
    const struct node_peer *p = requester_by_id(n, from);
    if (from == 0 || (p != NULL && peer_linked(p))) {
        reply_when_settled(n, g, index, from == 0 ? n->origin : p->origin, seq, a);
    }
}

/* Sends the held output that has become settled. Sending may hold further output, so the due items are first moved to a
 * separate list. */
static void release(struct node *n, struct node_group *g)
{
    struct list due;
    list_init(&due);
    list_each_safe (it, &g->settled.held) {
        struct held_output *h = CONTAINER_OF(it, struct held_output, link);
        if (settled_covers(g, h->index)) {
            g->settled.held_bytes -= h->len;
            list_remove(it);
            list_push_back(&due, it);
        }
    }
    list_each_safe (it, &due) {
        struct held_output *h = CONTAINER_OF(it, struct held_output, link);
        slice_t bytes = slice_of(h->bytes, h->len);
        if (h->send != NULL) {
            h->send(n, h->to, bytes);
        } else {
            send_reply(n, h->to, h->seq, (struct reply){h->kind, bytes});
        }
        free(h);
    }
}

static void raise_index(struct node *n, struct node_group *g, uint64_t index)
{
    if (index > g->settled.index) {
        g->settled.index = index;
        release(n, g);
    }
}

static void send_index(struct node *n, const struct node_group *g, struct node_peer *p)
{
    if (p != NULL && peer_linked(p)) {
        struct peer_msg m = {.kind = PEER_SETTLED, .u.settled = {.group = g->id, .index = g->settled.index}};
        links_send(n, p, &m);
    }
}

static void announce(struct node *n, struct node_group *g)
{
    const struct consensus_config *replicas = consensus_config_now(g->consensus);
    for (uint32_t i = 0; i < replicas->count; i++) {
        send_index(n, g, node_peer_of(n, replicas->members[i].id));
    }
    g->settled.announced = g->settled.index;
}

void settled_advance(struct node *n, struct node_group *g)
{
    struct group_settled *s = &g->settled;
    if (!group_leads(g)) {
        return;
    }
    raise_index(n, g, services_settled_index(g));
    if (s->announced < s->barrier && s->announced < s->index) {
        announce(n, g);
    }
}

void settled_duty(struct node *n, struct node_group *g)
{
    const struct group_settled *s = &g->settled;
    if (!g->leads && (s->index < s->barrier || !list_empty(&s->held))) {
        send_index(n, g, node_peer_of(n, g->leader));
    }
}

void settled_on_peer(struct node *n, struct node_peer *from, const struct peer_settled *m)
{
    if (m->group >= n->opt.groups) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    struct node_group *g = &n->groups[m->group];
    if (!g->hosted) {
        return;
    }
    if (!g->leads) {
        raise_index(n, g, m->index);
    } else if (m->index < g->settled.index) {
        send_index(n, g, from);
    }
}
