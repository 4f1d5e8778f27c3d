/* What one node says about itself and its cluster: its replies to CLUSTER.NODES, CLUSTER.GROUPS and INFO. */
#ifndef SYN_CLI_CLUSTER_NODE_REPORT_H
#define SYN_CLI_CLUSTER_NODE_REPORT_H

#include "cli/resp_client.h"

struct node_report {
    struct endpoint endpoint;
    /* True if `nodes` and `groups` hold the node's replies. `info` stays empty if the user may not run INFO. */
    bool answered;
    bool is_too_old; /* The node runs a release whose reports this program cannot interpret. */
    struct buf nodes, groups, info;
    /* Without an answer, `refusal` is the node's error reply. If that is empty too, `status` and `why` give the
     * cause. */
    struct buf refusal;
    enum call_status status;
    char why[512];
};

/* Queries the endpoints of `n` otherwise zeroed reports in parallel, and returns after at most `timeout_ms`. */
void node_reports_fetch(struct node_report *reports, uint32_t n, struct resp_login login, uint64_t timeout_ms);

/* Frees the report's replies. */
void node_report_fini(struct node_report *r);

/* Returns true if the host refused the connection, which shows that the host is reachable and the node is not
 * running. */
bool node_report_is_stopped(const struct node_report *r);

/* Returns the value of an INFO field, or an empty slice if the node did not report it. */
slice_t node_report_info(const struct node_report *r, const char *name);

/* Returns what follows `prefix`, up to the next comma, in a result of node_report_info. It is empty if there is none.
 */
slice_t info_field(slice_t line, const char *prefix);

#endif
