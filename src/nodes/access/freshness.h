/* Tracks whether this node's copy of the users is recent enough for access checks.
 *
 * A node confirms its copy with a linearizable read in group 0. The result includes every change that was acknowledged
 * before the read began, so a confirmation dates from the start of the read. Once the cluster has users, a confirmation
 * is valid only for a fixed time, the lease, which bounds how long a revoked right can still be used on any node. The
 * access rules are "current" while the lease lasts. See docs/internals/architecture.md, "Access rules". */
#ifndef SYN_NODES_ACCESS_FRESHNESS_H
#define SYN_NODES_ACCESS_FRESHNESS_H

#include <stdbool.h>
#include <stdint.h>

struct node;

/* The state of this node's lease on the user table. Times are on the node's own clock. */
struct freshness {
    bool confirmed;            /* the copy was confirmed at least once since the process started */
    bool wanted;               /* a new confirmation is needed */
    bool in_flight;            /* a confirming read is under way */
    bool lapsed;               /* freshness_has_lapsed, as of the last turn */
    bool awaited;              /* a connection waits for the next confirmation */
    uint64_t confirmed_ms;     /* when the last successful read began */
    uint64_t wanted_ms;        /* since when `wanted` is set */
    uint64_t retry_ms;         /* the earliest time of the next read */
    uint64_t renew_ms;         /* from this time on, an access check starts a renewal */
    uint64_t current_until_ms; /* the end of the lease; 0: there is none */
};

/* Returns true if the lease is valid, so that commands may be checked against this node's copy of the users. */
bool freshness_is_current(const struct node *n);

/* Like freshness_is_current, for a caller that is about to rely on the rules: starts a renewal if one is due. */
bool freshness_use(struct node *n);

/* Returns true if the node has never had current access rules, or if they have expired and their renewal has been
 * failing for too long. Such a node reports that it is not ready. Rules that expired only because no client used them
 * have not lapsed. */
bool freshness_has_lapsed(const struct node *n);

/* Returns true if this node is a gateway whose lease has expired less than REQUEST_TIMEOUT ago. Whatever needs the
 * access rules must then wait, and neither proceed nor fail. */
bool freshness_is_pending(const struct node *n);

/* Records that the node's copy includes every change acknowledged before as_of_ms. Takes effect in freshness_turn. */
void freshness_confirm(struct node *n, uint64_t as_of_ms);

/* Updates the lease, and sends the read if one is needed. Call it after access_refresh. Returns true if the
 * confirmation for which connections wait has arrived. */
bool freshness_turn(struct node *n);

/* Returns true if the rules have lapsed since the previous call. */
bool freshness_take_lapse(struct node *n);

/* Starts a renewal that is due if this node has no replica of group 0 or cannot reach its leader. Otherwise only client
 * commands start renewals. Call it several times a second. */
void freshness_duty(struct node *n);

#endif
