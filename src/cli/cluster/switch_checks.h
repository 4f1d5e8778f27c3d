/* The checks that `synaxis switch` and `synaxis promote` make before they act (docs/standby.md, "Checks"). */
#ifndef SYN_CLI_CLUSTER_SWITCH_CHECKS_H
#define SYN_CLI_CLUSTER_SWITCH_CHECKS_H

#include "cli/cli_ask.h"

/* The findings so far. The caller sets `cli`, and zeroes the rest. */
struct switch_checks {
    struct cli *cli;
    struct buf lines;
    bool failed;
};

enum finding { FINDING_FAILED, FINDING_WARNING, FINDING_NOT_CHECKED };

/* Adds a finding, and returns the buffer for its text. --force and --old-cluster-stopped make a failure a warning. */
struct buf *checks_add(struct switch_checks *k, enum finding kind);

/* Checks that an archive advances, and is current. This takes half a second if it does. */
void checks_of_archiver(struct switch_checks *k, struct resp_client *client);

/* Checks that the cluster can complete a seal. */
void checks_of_seal(struct switch_checks *k);

/* Checks all machines of the standby whose local status is `status`. Unless `switch_id` is 0, the others have `wait_ms`
 * to replay that switch's seal. */
void checks_of_standby(struct switch_checks *k, slice_t status, uint64_t switch_id, uint64_t wait_ms);

/* Compares this standby's password, gateway secret and certificates with those of the old cluster. */
void checks_of_credentials(struct switch_checks *k, struct resp_client *client);

/* Prints and frees the findings. Returns CLI_FAILED if one is a failure, and otherwise CLI_OK. */
int checks_report(struct switch_checks *k);

#endif
