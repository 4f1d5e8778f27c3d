/* Finds the nodes of a cluster, queries them, and keeps the resulting view. */
#ifndef SYN_CLI_CLUSTER_SURVEY_H
#define SYN_CLI_CLUSTER_SURVEY_H

#include "cli/cli_ask.h"
#include "cli/cluster/cluster_view.h"

enum { SURVEY_REPORTS_MAX = 2 * VIEW_NODES_MAX };

struct survey {
    struct view view; /* Valid after survey_take has returned true. */
    /* The login, and the addresses that the user gave. */
    struct resp_client client;
    uint64_t timeout_ms;
    /* The addresses at which nodes answered last time. With them a command outlives the nodes that it was given. */
    struct endpoint known[VIEW_NODES_MAX];
    uint32_t n_known;
    struct node_report reports[SURVEY_REPORTS_MAX];
    uint32_t n_reports;
};

/* Prepares a survey from the options, in which each node has half of `timeout_ms` to answer. Returns an exit code; on
 * CLI_OK the caller must call survey_close. */
int survey_open(struct cli *c, uint64_t timeout_ms, struct survey **out);
void survey_close(struct survey *s);

/* Queries the given addresses, and then the other nodes that these name. Returns false if none answered. */
bool survey_take(struct survey *s);

/* Like survey_take, for a caller that does not poll. It repeats the survey briefly if it has caught a group in the
 * middle of a leader change, and waits for the whole timeout before it concludes that no node answers. */
bool survey_take_settled(struct survey *s);

/* After a failed survey, returns true if a node refused it for a reason that waiting does not cure, such as a wrong
 * password or a missing client certificate. */
bool survey_was_refused(const struct survey *s);

/* Prints to c->err why the survey failed, and returns the exit code. */
int survey_failed(struct cli *c, struct survey *s);

#endif
