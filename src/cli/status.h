/* The state of a cluster as `synaxis status` collects it. status.c fills these structures, and can_stop.c evaluates
 * them. */
#ifndef SYN_CLI_STATUS_H
#define SYN_CLI_STATUS_H

#include "cli/cli_ask.h"

/* The most replicas that are recorded for one group. */
enum { REPLICAS_MAX = 16 };

/* One node of the cluster. */
struct member {
    char id[80], address[320], state[16], type[80], version[32];
    /* The number of groups that the node leads, and the time since the queried node last received anything from it. */
    uint64_t leads, silent_ms;
    /* `resp` is the node's address for clients, and is valid if has_endpoint is set. `answered` is true if the node
     * replied when it was asked about its groups. */
    struct endpoint resp;
    bool has_endpoint, answered;
    bool changing_view; /* Its PBFT replica waits for a new view, and does not vote meanwhile. */
};

/* One replica of a group, as the group's leader reports it. */
struct replica {
    char id[64];
    /* The number of committed entries that the replica lacks. */
    uint64_t lag;
    /* `voter` is true if the replica has a vote. `behind` is true while it is catching up, and so cannot help to commit
     * entries promptly. */
    bool voter, behind;
};

/* One consensus group, as its leader describes it, or as another node does if the leader did not reply. */
struct group {
    char leader[80], role[16], why[160], serves[80];
    uint64_t id, term, commit, applied, last, worst_lag;
    /* The replicas as text for display, such as "n1 n2 n3:-12" if n3 lags by 12 entries. */
    char replicas[512];
    /* `known` is true if any node described the group, by_leader if that node leads the group, and by_replica if that
     * node has a replica of it. */
    bool known, by_leader, by_replica;
    struct replica all[REPLICAS_MAX];
    uint32_t n_all;
};

/* The whole cluster. */
struct view {
    struct member members[ENDPOINTS_MAX];
    uint32_t n_members, n_up;
    struct group *groups;
    /* n_led is the number of groups that have a leader. */
    uint32_t n_groups, n_led;
    uint64_t worst_lag;
    /* True if NODE_TYPE restricts some node or group to a subset of the services (locks, queues and the cache). */
    bool typed;
    /* The cluster's KEYSPACE; empty if no node has reported it. */
    char keyspace[16];
    /* The one-line summary that is printed first. */
    char verdict[400];
};

/* Returns the member with this id, or NULL if there is none. */
struct member *view_member(struct view *view, const char *id);

/* Returns true if no group would lose its quorum if node `m` stopped. Appends one line to `why` that begins with "yes"
 * or "no" and gives the reason. */
bool can_stop(struct view *view, const struct member *m, struct buf *why);

/* Returns true if the node `id`, which has been removed from the cluster, still has replicas. It then appends a line
 * that says so to `why`. */
bool is_leaving(const struct view *view, const char *id, struct buf *why);

#endif
