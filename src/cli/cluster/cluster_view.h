/* The state of a cluster, merged from the reports of all nodes that answered. `synaxis status` and `synaxis cluster`
 * base their conclusions on it. */
#ifndef SYN_CLI_CLUSTER_CLUSTER_VIEW_H
#define SYN_CLI_CLUSTER_CLUSTER_VIEW_H

#include "cli/cluster/node_report.h"
#include "utils/placement/tolerance.h"

/* A view has room for the members, and for as many former members. A replica that is further behind than LAG_MAX
 * entries is catching up, as for /readyz. */
enum { REPLICAS_MAX = 16, VIEW_NODES_MAX = 2 * ENDPOINTS_MAX, LAG_MAX = 1000 };

/* The value of a number that no node could report. */
#define VIEW_UNKNOWN UINT64_MAX

enum link_state { LINK_UNKNOWN, LINK_UP, LINK_DOWN };

enum node_state {
    NODE_UP,      /* It answered, or a node that answered has a link to it. */
    NODE_CUT_OFF, /* It is running, but has no link to any of the other nodes that are. */
    NODE_DOWN,
};

/* One node of the cluster. */
struct member {
    char id[80], peer_address[320], type[80], version[32], zone[64];
    bool awaits_zone; /* The member gets no replicas until the cluster has recorded its zone. */
    enum node_state state;
    /* True if the node is not in the member list. It has been removed, or is running but was never added. */
    bool removed;
    /* The address that the node advertises to clients. Its port is 0 if no node that answered knows it. */
    struct endpoint resp;
    /* The node's own report if it answered, else NULL. `attempt` is then the failed query of `resp`, if any. */
    const struct node_report *report, *attempt;
    slice_t *rows; /* The rows of its CLUSTER.GROUPS, by group, if it answered. */
    /* The states of its links as it reports them, by position in view.nodes. */
    uint8_t links[VIEW_NODES_MAX];
    /* The number of groups that it leads, and of groups that have a replica on it. */
    uint32_t leads, replicas;
    /* The time since any node received something from it; the newest cluster version that its program supports; the
     * cluster version that it runs; and how many groups that it leads are moving replicas. Each may be VIEW_UNKNOWN. */
    uint64_t silent_ms, newest_version, cluster_version, groups_moving;
    char not_ready[256]; /* Why its /readyz fails. Empty if it does not, or if the node did not say. */
    char warning[128];   /* What ails it although it may be ready, as words that follow its name. */
    bool same_members;   /* It answered, and its member list, with the types, is that of the view. */
    bool changing_view;  /* Its PBFT replica waits for a new view, and does not vote meanwhile. */
};

/* One replica of a group. */
struct replica {
    struct member *node;
    uint64_t lag; /* The number of committed entries that it lacks, or VIEW_UNKNOWN. */
    /* `behind` is true while it is catching up, and so cannot help to commit entries promptly. */
    bool voter, behind;
};

/* One consensus group, as its leader describes it, or as another node does if the leader did not answer. */
struct group {
    uint32_t id;
    struct member *leader; /* NULL if the group has no leader with a quorum, or if that is `unknown`. */
    /* `by_leader` is true if the leader described the group, and `by_replica` if any node with a replica did. `unknown`
     * is true if none did, although enough of them are up to have a leader. */
    bool by_leader, by_replica, unknown;
    char why[200], serves[80];
    uint64_t term, commit, applied, worst_lag; /* Each may be VIEW_UNKNOWN. */
    struct replica replicas[REPLICAS_MAX];
    uint32_t n_replicas;
    /* The failures that the group survives, and those that it should. Only its leader reports them. */
    bool has_tolerance;
    struct tolerance tolerance, expected;
    bool needs_removed_voter; /* It has just shrunk to two voters, and would need the third if one lost its disk. */
};

/* What the members say about their gateways. Each gateway reports to all, so every figure is the highest of any member.
 * `is_detailed` is false if the user may not run INFO. */
struct gateway_totals {
    bool is_detailed;
    uint64_t linked, not_reporting, failed_requests, broken_links, old_secret;
    char releases[400], last_failure[128], warning[200];
};

/* The whole cluster. It borrows the reports from which it was built. */
struct view {
    /* The first n_members nodes are the members, and the rest are `removed`. n_up counts members only. */
    struct member nodes[VIEW_NODES_MAX];
    uint32_t n_nodes, n_members, n_up;
    struct group *groups;
    uint32_t n_groups, n_led; /* n_led is the number of groups that have a leader. */
    uint64_t worst_lag;       /* May be VIEW_UNKNOWN. */
    struct gateway_totals gateways;
    bool pbft;
    /* True if NODE_TYPE restricts some node to a subset of the services (locks, queues and the cache). */
    bool typed;
    bool zoned;        /* Some member has a NODE_ZONE. */
    char keyspace[16]; /* The cluster's KEYSPACE; empty if no node has reported it. */
};

/* Replaces the contents of `view`, which is zeroed or was built before. Returns false if no node answered. Reports from
 * another cluster than that of the first report are ignored. */
bool view_build(struct view *view, const struct node_report *reports, uint32_t n);

/* Frees what the view holds, and zeroes it. */
void view_clear(struct view *view);

/* Returns the member or former member with this id, or NULL if there is none. */
struct member *view_node(struct view *view, const char *id);

/* Returns the state of the link between two nodes. It is down if either of them says so. */
enum link_state view_link(const struct view *view, const struct member *a, const struct member *b);

/* Returns how many of the group's voters make a quorum, or 0 if they are not known. */
uint32_t view_quorum(const struct view *view, const struct group *g);

/* Returns true if enough of the group's voters are up to make a quorum. */
bool view_has_quorum_up(const struct view *view, const struct group *g);

/* Returns true if the replica is known not to follow the leader of its group: it has no link to it, or its node names
 * another leader or none. */
bool view_is_detached(const struct view *view, const struct group *g, const struct member *m);

/* Returns the group's replica on node `m`, or NULL if it has none. */
const struct replica *group_replica(const struct group *g, const struct member *m);

#endif
