/* Acquires the lock of `synaxis lock run`, and keeps waiting for it while nodes restart or the cluster is down. */
#ifndef SYN_CLI_LOCKS_LOCK_CANDIDATE_H
#define SYN_CLI_LOCKS_LOCK_CANDIDATE_H

#include "cli/locks/lock_verify.h"

/* The caller sets the first five fields, which are borrowed, and closes claim.quorum at the end. */
struct lock_candidate {
    struct cli *c;
    struct resp_client *client;
    const char *resource, *mode, *owner;

    char lock_id[32], token[32];
    uint64_t granted_ms;     /* a time at or before the start of the TTL */
    struct lock_claim claim; /* Its quorum is NULL without --verify. */
};

/* Acquires the lock. It also waits for a holder with the same owner, unless that is an enclosing run. Returns an exit
 * code, after printing any failure. */
int lock_candidate_acquire(struct lock_candidate *l);

/* Describes the lock in the environment of this process, for the command and for nested runs. */
void lock_candidate_export(const struct lock_candidate *l);

#endif
