/* Conclusions from a view of the cluster: how healthy it is, and whether a node may be stopped. */
#ifndef SYN_CLI_CLUSTER_VERDICT_H
#define SYN_CLI_CLUSTER_VERDICT_H

#include "cli/cluster/cluster_view.h"

/* The values are the exit codes of a Nagios plugin. */
enum health {
    HEALTH_OK = 0,
    HEALTH_DEGRADED = 1,    /* Every group serves, but a node or link has a problem, or redundancy is lost. */
    HEALTH_NOT_SERVING = 2, /* Some group has no leader, or the cluster is sealed. */
    HEALTH_UNKNOWN = 3,     /* Nothing is known to be wrong, but some node could not be queried. */
};

/* Returns the cluster's health, and appends one line without a newline: the counts, and then what is wrong. */
enum health view_health(const struct view *view, struct buf *summary);

/* Appends a clause such as "n3 is down" and returns true if the node is down, cut off or not ready, or did not
 * answer. */
bool describe_node_problem(const struct member *m, struct buf *out);

/* Returns true if it is certain that no group has a replica on the removed node `m`, or will get one. Otherwise
 * appends the reason. */
bool has_left(struct view *view, const struct member *m, struct buf *why);

/* Returns true if no group would lose its quorum if node `m` stopped. Appends one line to `why` that begins with "yes"
 * or "no" and gives the reason. */
bool can_stop(struct view *view, const struct member *m, struct buf *why);

/* Stores the numbers of further failures that every group survives in *out. They are 0 if a group has no leader.
 * Returns false if some leader did not report them. */
bool view_tolerance(const struct view *view, struct tolerance *out);

/* Appends a clause and returns true if some group survives fewer failures than it is expected to. */
bool describe_lost_redundancy(const struct view *view, struct buf *out);

/* Appends a warning and returns true if some group would survive fewer failures without member `m`, or would be left
 * with one copy. */
bool describe_removal_risk(const struct view *view, const struct member *m, struct buf *out);

/* Returns true if the node is not ready for a reason of its own, such as a diverged replica or data to be raised. */
bool node_names_cause(const struct member *m);

#endif
