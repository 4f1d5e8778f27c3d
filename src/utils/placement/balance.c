/* Balances groups over nodes by solving the same minimum-cost flow problem twice: first for the replicas, and then for
 * the leaders, which are chosen among each group's replicas.
 *
 * Every group first keeps the nodes that it had. While some node has too many or too few groups, one unit of load then
 * moves along the cheapest chain of nodes (successive shortest paths). A chain is needed when the node with room
 * already has all the groups that the overloaded node could give away.
 *
 * Balanced replicas always allow balanced leaders: giving each replica an equal fraction of its group's leadership
 * meets the bounds, and a flow problem with a fractional solution has an integral one.
 *
 * Zones limit the moves: a replica stays in its zone, or goes to one in which its group has fewer. Equal loads may then
 * be impossible, so the cost of a node's load is its square instead of its distance from fixed bounds. */
#include "utils/placement/balance.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"

#include <stdlib.h>
#include <string.h>

/* The cost of one unit of load outside the bounds. It exceeds the cost of any chain. */
enum { IMBALANCE_COST = 4 * BALANCE_NODES_MAX };

/* The nodes of one group, as bit sets of positions in the sorted list of IDs. */
struct choice {
    uint64_t allowed, before, chosen;
};

struct problem {
    struct choice *groups;
    uint32_t n_groups, n_nodes;
    uint32_t load[BALANCE_NODES_MAX];
    uint32_t load_min, load_max;
    /* For each node, the set of nodes in its zone. NULL if no two nodes share a zone. */
    const uint64_t *zone;
};

static uint64_t bit(uint32_t node)
{
    return (uint64_t)1 << node;
}

static uint32_t first_node(uint64_t set)
{
    return (uint32_t)__builtin_ctzll(set);
}

static uint32_t count_nodes(uint64_t set)
{
    return (uint32_t)__builtin_popcountll(set);
}

/* Returns the node of the non-empty `set` that has the lowest load, or the highest if `sign` is -1. */
static uint32_t extreme_node(const struct problem *p, uint64_t set, int sign)
{
    uint32_t best = first_node(set);
    for (; set != 0; set &= set - 1) {
        best = sign * (int)p->load[first_node(set)] < sign * (int)p->load[best] ? first_node(set) : best;
    }
    return best;
}

static void toggle(struct problem *p, struct choice *c, uint32_t node)
{
    c->chosen ^= bit(node);
    p->load[node] = c->chosen & bit(node) ? p->load[node] + 1 : p->load[node] - 1;
}

/* Gives each group `count` nodes, of which as many as possible are its previous ones. */
static void choose_greedily(struct problem *p, uint32_t count)
{
    for (uint32_t g = 0; g < p->n_groups; g++) {
        for (uint64_t set = p->groups[g].before & p->groups[g].allowed; set != 0; set &= set - 1) {
            toggle(p, &p->groups[g], first_node(set));
        }
    }
    for (struct choice *c = p->groups; c < p->groups + p->n_groups; c++) {
        while (count_nodes(c->chosen) > count) {
            toggle(p, c, extreme_node(p, c->chosen, -1));
        }
        while (count_nodes(c->chosen) < count) {
            toggle(p, c, extreme_node(p, c->allowed & ~c->chosen, 1));
        }
    }
}

/* Returns the nodes that group `c` may still choose. When a group is spread evenly, each zone has `level` of its
 * nodes, or all its nodes if it is smaller, and `spare` zones have one more. */
static uint64_t open_nodes(const struct problem *p, const struct choice *c, uint32_t level, uint32_t spare)
{
    uint64_t below = 0, at_level = 0;
    for (uint64_t set = c->allowed; set != 0; set &= ~p->zone[first_node(set)]) {
        uint64_t zone = p->zone[first_node(set)];
        uint32_t chosen = count_nodes(c->chosen & zone);
        below |= chosen < level ? zone : 0;
        at_level |= chosen == level ? zone : 0;
        spare -= chosen > level;
    }
    return (below | (spare > 0 ? at_level : 0)) & c->allowed & ~c->chosen;
}

/* Returns how many of the `allowed` nodes a group can have with at most `level` in each zone. */
static uint32_t capacity(const struct problem *p, uint64_t allowed, uint32_t level)
{
    uint32_t total = 0;
    for (uint64_t set = allowed; set != 0; set &= ~p->zone[first_node(set)]) {
        uint32_t size = count_nodes(allowed & p->zone[first_node(set)]);
        total += size < level ? size : level;
    }
    return total;
}

/* Like choose_greedily, but spreads each group over the zones. */
static void choose_in_zones(struct problem *p, uint32_t count)
{
    for (struct choice *c = p->groups; c < p->groups + p->n_groups; c++) {
        uint32_t level = 0;
        while (capacity(p, c->allowed, level + 1) < count) {
            level++;
        }
        uint32_t spare = count - capacity(p, c->allowed, level);
        while (count_nodes(c->chosen) < count) {
            uint64_t open = open_nodes(p, c, level, spare);
            toggle(p, c, extreme_node(p, (open & c->before) != 0 ? open & c->before : open, 1));
        }
    }
}

/* Returns the nodes to which group `c` may move from its node `from`. */
static uint64_t destinations(const struct problem *p, const struct choice *c, uint32_t from)
{
    uint64_t open = c->allowed & ~c->chosen;
    if (p->zone == NULL) {
        return open;
    }
    uint32_t here = count_nodes(c->chosen & p->zone[from]);
    for (uint64_t set = c->chosen & ~p->zone[from]; set != 0; set &= ~p->zone[first_node(set)]) {
        uint64_t zone = p->zone[first_node(set)];
        open &= count_nodes(c->chosen & zone) < here ? UINT64_MAX : ~zone;
    }
    return open;
}

/* Returns how the cost of imbalance changes if the node's load changes by `step`. */
static int imbalance_change(const struct problem *p, uint32_t node, int step)
{
    int load = (int)p->load[node], upper = step > 0 ? load + 1 : load;
    int slope = upper > (int)p->load_max ? 1 : upper <= (int)p->load_min ? -1 : 0;
    return step * (p->zone != NULL ? upper : slope) * IMBALANCE_COST;
}

/* Returns 1 if the group's data would have to be copied to the node, and otherwise 0. */
static int copy_cost(const struct choice *c, uint32_t node)
{
    return (c->before & bit(node)) == 0;
}

/* Moves one group from a node to another at the given cost, which some group must offer. The search starts at a
 * scattered position, so that a node does not collect consecutive groups, which hold consecutive partitions. It tries
 * the first group last, because that holds all of database 0 with KEYSPACE=single. */
static void move_group(struct problem *p, uint32_t from, uint32_t to, int cost)
{
    uint64_t start = hash_u64((uint64_t)p->load[to] << 16 | from << 8 | to) >> 32;
    for (uint32_t i = 1; i <= p->n_groups; i++) {
        struct choice *c = &p->groups[i < p->n_groups ? 1 + (start + i) % (p->n_groups - 1) : 0];
        if (c->chosen & bit(from) && destinations(p, c, from) & bit(to) &&
            copy_cost(c, to) - copy_cost(c, from) == cost) {
            toggle(p, c, from);
            toggle(p, c, to);
            return;
        }
    }
    syn_assert(false);
}

/* For each node, finds the cheapest chain of moves that ends there, including the gain from unloading the chain's first
 * node (Bellman-Ford). previous[v] is the node before v in its chain, or v if the chain starts there.
 *
 * With zones, the shorter of two equally cheap chains is taken, because two moves of the longer one might both need
 * the same place in a zone. */
static void find_chains(const struct problem *p, int *cost, uint32_t *previous)
{
    /* targets[u][k] is the set of nodes to which u can give some group at the cost k - 1. */
    uint64_t targets[BALANCE_NODES_MAX][3] = {0};
    for (const struct choice *c = p->groups; c < p->groups + p->n_groups; c++) {
        for (uint64_t set = c->chosen; set != 0; set &= set - 1) {
            uint32_t u = first_node(set);
            uint64_t open = destinations(p, c, u);
            targets[u][1 - copy_cost(c, u)] |= open & c->before;
            targets[u][2 - copy_cost(c, u)] |= open & ~c->before;
        }
    }
    uint64_t pending = 0;
    uint32_t moves[BALANCE_NODES_MAX] = {0};
    for (uint32_t u = 0; u < p->n_nodes; u++) {
        cost[u] = imbalance_change(p, u, -1);
        previous[u] = u;
        pending |= bit(u);
    }
    while (pending != 0) {
        uint32_t u = extreme_node(p, pending, -1);
        pending &= ~bit(u);
        for (int k = 0; k < 3; k++) {
            for (uint64_t set = targets[u][k]; set != 0; set &= set - 1) {
                uint32_t v = first_node(set);
                bool shorter = p->zone != NULL && cost[u] + k - 1 == cost[v] && moves[u] + 1 < moves[v];
                if (cost[u] + k - 1 < cost[v] || shorter) {
                    moves[v] = moves[u] + 1;
                    cost[v] = cost[u] + k - 1;
                    previous[v] = u;
                    pending |= bit(v);
                }
            }
        }
    }
}

/* Carries out the chain of moves that lowers the total cost most. Returns false if none lowers it. */
static bool improve(struct problem *p)
{
    int cost[BALANCE_NODES_MAX], best = 0;
    uint32_t previous[BALANCE_NODES_MAX], end = 0;
    find_chains(p, cost, previous);
    for (uint32_t v = 0; v < p->n_nodes; v++) {
        int total = cost[v] + imbalance_change(p, v, 1);
        if (total < best || (total == best && p->load[v] < p->load[end])) {
            best = total;
            end = v;
        }
    }
    for (uint32_t v = end; best < 0 && previous[v] != v; v = previous[v]) {
        move_group(p, previous[v], v, cost[v] - cost[previous[v]]);
    }
    return best < 0;
}

/* Chooses `count` of the allowed nodes for each group. */
static void solve(struct choice *groups, uint32_t n_groups, uint32_t n_nodes, const uint64_t *zone, uint32_t count)
{
    struct problem p = {.groups = groups,
                        .zone = zone,
                        .n_groups = n_groups,
                        .n_nodes = n_nodes,
                        .load_min = n_groups * count / n_nodes,
                        .load_max = (n_groups * count + n_nodes - 1) / n_nodes};
    if (zone != NULL) {
        choose_in_zones(&p, count);
    } else {
        choose_greedily(&p, count);
    }
    while (improve(&p)) {
    }
}

static int compare_ids(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;
    return x < y ? -1 : x > y;
}

/* Returns the set of those among the `count` IDs of `row` that are in `sorted`. */
static uint64_t set_of(const uint32_t *row, uint32_t count, const uint32_t *sorted, uint32_t n)
{
    uint64_t set = 0;
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t *at = bsearch(&row[i], sorted, n, sizeof *sorted, compare_ids);
        set |= at != NULL ? bit((uint32_t)(at - sorted)) : 0;
    }
    return set;
}

/* Stores the set of nodes in each node's zone in `out`, by position in `sorted`. Returns false if no two share one. */
static bool find_zones(const uint32_t *ids, const uint32_t *zones, const uint32_t *sorted, uint32_t n, uint64_t *out)
{
    bool shared = false;
    for (uint32_t i = 0; i < n; i++) {
        uint64_t own = set_of(&ids[i], 1, sorted, n), zone = own;
        for (uint32_t k = 0; k < n && zones[i] != 0; k++) {
            zone |= zones[k] == zones[i] ? set_of(&ids[k], 1, sorted, n) : 0;
        }
        out[first_node(own)] = zone;
        shared |= zone != own;
    }
    return shared;
}

void balance_groups(const struct replica_table *before, const uint32_t *ids, const uint32_t *zones, uint32_t n,
                    struct replica_table *out)
{
    syn_assert(n > 0 && n <= BALANCE_NODES_MAX && before->groups == out->groups);
    syn_assert(before->width > 0 && out->width > 0);
    uint32_t sorted[BALANCE_NODES_MAX];
    memcpy(sorted, ids, n * sizeof *ids);
    qsort(sorted, n, sizeof *sorted, compare_ids);
    struct choice *replicas = xcalloc(out->groups, sizeof *replicas), *leaders = xcalloc(out->groups, sizeof *leaders);
    for (uint32_t g = 0; g < out->groups; g++) {
        const uint32_t *old = &before->rows[(size_t)g * before->width];
        replicas[g].allowed = UINT64_MAX >> (BALANCE_NODES_MAX - n);
        replicas[g].before = set_of(old, before->width, sorted, n);
        leaders[g].before = set_of(old, 1, sorted, n);
    }
    uint64_t sets[BALANCE_NODES_MAX] = {0};
    const uint64_t *zone = zones != NULL && find_zones(ids, zones, sorted, n, sets) ? sets : NULL;
    solve(replicas, out->groups, n, zone, out->width < n ? out->width : n);
    for (uint32_t g = 0; g < out->groups; g++) {
        leaders[g].allowed = replicas[g].chosen;
    }
    solve(leaders, out->groups, n, zone, 1);
    memset(out->rows, 0, (size_t)out->groups * out->width * sizeof *out->rows);
    for (uint32_t g = 0; g < out->groups; g++) {
        /* The leader comes first, then the remaining replicas in their previous order, and then the new ones. */
        uint32_t *next = &out->rows[(size_t)g * out->width];
        uint64_t left = replicas[g].chosen & ~leaders[g].chosen;
        *next++ = sorted[first_node(leaders[g].chosen)];
        for (uint32_t i = 0; i < before->width; i++) {
            uint64_t kept = left & set_of(&before->rows[(size_t)g * before->width + i], 1, sorted, n);
            if (kept != 0) {
                *next++ = sorted[first_node(kept)];
                left &= ~kept;
            }
        }
        for (; left != 0; left &= left - 1) {
            *next++ = sorted[first_node(left)];
        }
    }
    free(replicas);
    free(leaders);
}
