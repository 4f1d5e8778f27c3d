/* Builds the wait-for graph of several groups and searches it for cycles (deadlock_graph.h).
 *
 * A graph node is an owner, a waiting request, or a hub that stands for all holders of one resource. With the hub, W
 * waiters blocked by H holders need W + H edges instead of W * H. The edges are those of the graph within a group
 * (machine/lock_graph.c): an owner points to each of its waiting requests, and a request points to the request directly
 * ahead of it in the queue and to the holders that conflict with it.
 *
 * A cycle that spans groups must pass through an owner that holds a lock in one group and waits in another. The search
 * starts only from such owners, and usually there are none. */
#include "nodes/lock_manager/deadlock_graph.h"

#include "utils/array.h"
#include "utils/hash.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum { NO_NODE = UINT32_MAX, NO_GROUP = UINT32_MAX, MANY_GROUPS = UINT32_MAX - 1, TABLE_FIRST = 64 };
enum colour { WHITE, GREY, BLACK };

struct wait_node {
    uint64_t key;          /* the hash of an owner's name; 0 for a request or a hub */
    struct request_id req; /* a request's ID; all zero for an owner or a hub */
    uint32_t group;        /* the group in which a request waits */
    /* For an owner, the group in which it holds locks and the group in which it waits. Each may be NO_GROUP or
     * MANY_GROUPS. */
    uint32_t holds, waits;
    uint32_t edge; /* the first outgoing edge that the search has not followed, or NO_NODE */
    uint32_t from; /* the node from which the search reached this one */
    uint8_t colour;
};

struct wait_edge {
    /* `to` is the target node, and `next` is the next edge from the same source, or NO_NODE. */
    uint32_t to, next;
};

struct deadlock_graph {
    struct wait_node *nodes;
    uint32_t n_nodes, cap_nodes;
    struct wait_edge *edges;
    uint32_t n_edges, cap_edges;
    uint32_t *table; /* an open-addressing hash table of the owner and request nodes */
    uint32_t mask;
};

struct deadlock_graph *deadlock_graph_new(void)
{
    struct deadlock_graph *g = xcalloc(1, sizeof *g);
    return g;
}

void deadlock_graph_free(struct deadlock_graph *g)
{
    if (g != NULL) {
        free(g->nodes);
        free(g->edges);
        free(g->table);
        free(g);
    }
}

static uint32_t node_add(struct deadlock_graph *g, struct wait_node node)
{
    array_reserve(g->nodes, g->cap_nodes, g->n_nodes + 1);
    node.holds = node.waits = NO_GROUP;
    node.edge = node.from = NO_NODE;
    g->nodes[g->n_nodes] = node;
    return g->n_nodes++;
}

static uint64_t hash_of(const struct wait_node *n)
{
    return n->req.origin != 0 ? hash_u64(n->req.origin ^ hash_u64(n->req.seq)) : n->key;
}

static void table_put(struct deadlock_graph *g, uint32_t node)
{
    uint64_t at = hash_of(&g->nodes[node]);
    while (g->table[at & g->mask] != NO_NODE) {
        at++;
    }
    g->table[at & g->mask] = node;
}

static void table_grow(struct deadlock_graph *g)
{
    uint32_t size = g->table == NULL ? TABLE_FIRST : (g->mask + 1) * 2, old = g->table == NULL ? 0 : g->mask + 1;
    uint32_t *old_table = g->table;
    g->table = xmalloc(size * sizeof *g->table);
    g->mask = size - 1;
    for (uint32_t i = 0; i < size; i++) {
        g->table[i] = NO_NODE;
    }
    for (uint32_t i = 0; i < old; i++) {
        if (old_table[i] != NO_NODE) {
            table_put(g, old_table[i]);
        }
    }
    free(old_table);
}

static bool same_node(const struct wait_node *a, const struct wait_node *b)
{
    return a->key == b->key && a->req.origin == b->req.origin && a->req.seq == b->req.seq;
}

/* Returns the index of an owner or request node, adding the node if it is new. */
static uint32_t node_get(struct deadlock_graph *g, struct wait_node node)
{
    if (g->table == NULL || g->n_nodes >= g->mask / 2) {
        table_grow(g);
    }
    for (uint64_t at = hash_of(&node);; at++) {
        uint32_t i = g->table[at & g->mask];
        if (i == NO_NODE) {
            i = node_add(g, node);
            table_put(g, i);
            return i;
        }
        if (same_node(&g->nodes[i], &node)) {
            return i;
        }
    }
}

static uint32_t owner_get(struct deadlock_graph *g, uint64_t key)
{
    return node_get(g, (struct wait_node){.key = key != 0 ? key : 1});
}

static void edge_add(struct deadlock_graph *g, uint32_t from, uint32_t to)
{
    array_reserve(g->edges, g->cap_edges, g->n_edges + 1);
    g->edges[g->n_edges] = (struct wait_edge){to, g->nodes[from].edge};
    g->nodes[from].edge = g->n_edges++;
}

/* Merges `group` into *where, which becomes MANY_GROUPS once two different groups have been seen. */
static void note_group(uint32_t *where, uint32_t group)
{
    *where = *where == NO_GROUP || *where == group ? group : MANY_GROUPS;
}

/* The part of a group's reply that describes one resource, while it is being added to the graph. */
struct resource_report {
    uint32_t group;
    bool exclusive;
    const uint8_t *holders;
    uint32_t n_holders, keys_per_holder;
    /* How many barred requests have edges to the holders, and the owner of the last one. */
    uint32_t n_barred, barred_owner;
    uint32_t hub; /* the hub node that points to every holder; NO_NODE until it is needed */
};

static uint64_t holder_key(const struct resource_report *t, uint32_t i)
{
    return le64_get(t->holders + 8 * (size_t)i);
}

static void edges_to_holders(struct deadlock_graph *g, const struct resource_report *t, uint32_t from, uint32_t except)
{
    for (uint32_t i = 0; i < t->n_holders * t->keys_per_holder; i++) {
        if (owner_get(g, holder_key(t, i - i % t->keys_per_holder)) != except) {
            edge_add(g, from, owner_get(g, holder_key(t, i)));
        }
    }
}

/* Adds the edges from a waiting request to the holders that conflict with it. A request whose owner also holds the
 * resource (an upgrade) cannot use the hub, which would lead back to that owner, so it gets an edge to each other
 * holder. Such requests are few, because a group refuses a second upgrade of one resource as a deadlock. */
static void add_holder_edges(struct deadlock_graph *g, struct resource_report *t, uint32_t request, uint32_t owner,
                             uint8_t flags)
{
    if (t->n_holders == 0 || (!t->exclusive && !(flags & WAIT_EXCLUSIVE))) {
        return;
    }
    /* Barred requests can be many. Those of two owners reach every holder, and the later ones wait behind them. */
    if (flags & WAIT_HOLDS && flags & WAIT_BARRED) {
        if (t->n_barred == 2 || (t->n_barred == 1 && t->barred_owner == owner)) {
            return;
        }
        t->n_barred++;
        t->barred_owner = owner;
    }
    if (flags & WAIT_HOLDS) {
        edges_to_holders(g, t, request, owner);
        return;
    }
    if (t->hub == NO_NODE) {
        t->hub = node_add(g, (struct wait_node){0});
        edges_to_holders(g, t, t->hub, NO_NODE);
    }
    edge_add(g, request, t->hub);
}

/* Reads one waiter of a resource and adds it to the graph. *ahead is the node of the previous request in the queue, or
 * NO_NODE; it is set to this request. */
static void add_waiter(struct deadlock_graph *g, struct resource_report *t, struct reader *r, uint32_t *ahead)
{
    struct wait_node node = {.group = t->group};
    node.req = request_id_read(r);
    uint64_t key = reader_u64(r);
    uint8_t flags = reader_u8(r);
    r->ok = r->ok && node.req.origin != 0;
    if (!r->ok) {
        return;
    }
    uint32_t owner = owner_get(g, key), request = node_get(g, node);
    if (!(flags & WAIT_BARRED)) {
        edge_add(g, owner, request);
    }
    note_group(&g->nodes[owner].waits, t->group);
    if (!(flags & WAIT_REENTRANT)) {
        add_holder_edges(g, t, request, owner, flags);
        if (*ahead != NO_NODE && !MUTANT("K8")) {
            edge_add(g, request, *ahead);
        }
    }
    *ahead = request;
}

static void add_resource(struct deadlock_graph *g, uint32_t group, struct reader *r)
{
    uint8_t flags = reader_u8(r);
    struct resource_report t = {.group = group, .exclusive = flags & HELD_EXCLUSIVE, .hub = NO_NODE};
    t.keys_per_holder = flags & HOLDERS_HAVE_SESSIONS ? 2 : 1;
    t.n_holders = reader_u32(r);
    t.holders = reader_take(r, 8 * (size_t)t.n_holders * t.keys_per_holder).ptr;
    for (uint32_t i = 0; r->ok && i < t.n_holders * t.keys_per_holder; i++) {
        uint32_t owner = owner_get(g, holder_key(&t, i)); /* may reallocate g->nodes */
        note_group(&g->nodes[owner].holds, group);
    }
    uint32_t n = reader_u32(r), ahead = NO_NODE;
    for (uint32_t i = 0; r->ok && i < n; i++) {
        add_waiter(g, &t, r, &ahead);
    }
}

bool deadlock_graph_add(struct deadlock_graph *g, uint32_t group, slice_t waits, uint64_t *next)
{
    struct reader r = reader_of(waits);
    *next = reader_u64(&r);
    while (r.ok && reader_left(&r) > 0) {
        add_resource(g, group, &r);
    }
    return r.ok;
}

/* --- cycles */

/* Returns true if the node is an owner that holds a lock in one group and waits in another. */
static bool spans_groups(const struct wait_node *n)
{
    return n->holds != NO_GROUP && n->waits != NO_GROUP && (n->holds != n->waits || n->holds == MANY_GROUPS);
}

static bool newer(const struct wait_node *a, const struct wait_node *b)
{
    return a->req.seq != b->req.seq ? a->req.seq > b->req.seq : a->req.origin > b->req.origin;
}

/* Collects the cycle that an edge from `last` to `first` closes. Sets *nodes to the search path from `first` to `last`,
 * which the caller frees, and returns its length. */
static uint32_t cycle_nodes(const struct deadlock_graph *g, uint32_t first, uint32_t last, uint32_t **nodes)
{
    uint32_t n = 1;
    for (uint32_t at = last; at != first; at = g->nodes[at].from) {
        n++;
    }
    *nodes = xmalloc(n * sizeof **nodes);
    for (uint32_t at = last, i = n; i > 0; at = g->nodes[at].from) {
        (*nodes)[--i] = at;
    }
    return n;
}

/* Returns the position in `nodes` of the request to refuse, which is the one with the highest sequence number. Returns
 * NO_NODE if all requests of the cycle are in one group, because that group detects its own deadlocks. */
static uint32_t victim_of(const struct deadlock_graph *g, const uint32_t *nodes, uint32_t n)
{
    uint32_t victim = NO_NODE, where = NO_GROUP;
    for (uint32_t i = 0; i < n; i++) {
        const struct wait_node *at = &g->nodes[nodes[i]];
        if (at->req.origin != 0) {
            note_group(&where, at->group);
            victim = victim == NO_NODE || newer(at, &g->nodes[nodes[victim]]) ? i : victim;
        }
    }
    return where == MANY_GROUPS ? victim : NO_NODE;
}

/* Converts a cycle into one step for each of its requests, beginning with the victim and skipping hub nodes. Returns
 * the number of steps. The caller frees *steps. */
static uint32_t steps_of(const struct deadlock_graph *g, const uint32_t *nodes, uint32_t n, uint32_t victim,
                         struct wait_step **steps)
{
    uint32_t count = 0;
    *steps = xcalloc(n, sizeof **steps);
    for (uint32_t i = 0; i < n; i++) {
        const struct wait_node *at = &g->nodes[nodes[(victim + i) % n]], *next = &g->nodes[nodes[(victim + i + 1) % n]];
        if (at->req.origin == 0) {
            continue;
        }
        if (next->req.origin == 0 && next->key == 0) {
            next = &g->nodes[nodes[(victim + i + 2) % n]];
        }
        (*steps)[count++] =
            (struct wait_step){.group = at->group, .req = at->req, .ahead = next->req, .holder = next->key};
    }
    return count;
}

/* Searches depth-first from `start` for a cycle that spans groups, and returns its number of steps, or 0. The search
 * backtracks along the nodes' `from` fields instead of using recursion. */
static uint32_t search(struct deadlock_graph *g, uint32_t start, struct wait_step **steps)
{
    uint32_t at = start;
    g->nodes[at].colour = GREY;
    while (at != NO_NODE) {
        struct wait_node *node = &g->nodes[at];
        if (node->edge == NO_NODE) {
            node->colour = BLACK;
            at = node->from;
            continue;
        }
        uint32_t to = g->edges[node->edge].to;
        node->edge = g->edges[node->edge].next;
        if (g->nodes[to].colour == WHITE) {
            g->nodes[to].colour = GREY;
            g->nodes[to].from = at;
            at = to;
        } else if (g->nodes[to].colour == GREY) {
            uint32_t *nodes, n = cycle_nodes(g, to, at, &nodes), victim = victim_of(g, nodes, n);
            uint32_t count = victim != NO_NODE ? steps_of(g, nodes, n, victim, steps) : 0;
            free(nodes);
            if (count > 0) {
                return count;
            }
        }
    }
    return 0;
}

uint32_t deadlock_graph_find_cycle(struct deadlock_graph *g, struct wait_step **steps)
{
    uint32_t n = 0;
    *steps = NULL;
    for (uint32_t i = 0; i < g->n_nodes && n == 0; i++) {
        if (g->nodes[i].colour == WHITE && spans_groups(&g->nodes[i])) {
            n = search(g, i, steps);
        }
    }
    return n;
}
