/* Tracks whether this node's copy of the users is recent enough to decide access by.
 *
 * A node confirms its copy with a linearizable read in group 0. The result includes every change that was
 * acknowledged before the read began, so a confirmation counts from the moment of asking. Once the cluster has users,
 * a confirmation expires after a lease, which bounds how long a revoked right can still be used on any node. See
 * docs/internals/decisions/030-access-rules-are-leased.md. */
#ifndef SYN_NODES_ACCESS_FRESHNESS_H
#define SYN_NODES_ACCESS_FRESHNESS_H

#include <stdbool.h>
#include <stdint.h>

struct node;

/* The state of this node's lease on the user table. Times are on the node's own clock. */
struct freshness {
    bool confirmed;            /* at least once since the process started */
    bool wanted;               /* a new confirmation is needed */
    bool in_flight;            /* the read is under way */
    bool lapsed;               /* freshness_has_lapsed, as of the last turn */
    bool awaited;              /* a connection waits for the next confirmation */
    uint64_t confirmed_ms;     /* when the last successful read began */
    uint64_t wanted_ms;        /* since when `wanted` is set */
    uint64_t retry_ms;         /* no read begins earlier */
    uint64_t renew_ms;         /* from then on, using the rules starts a renewal */
    uint64_t current_until_ms; /* the end of the lease; 0: there is none */
};

/* Returns true if commands may be decided by this node's copy of the users. */
bool freshness_is_current(const struct node *n);

/* Like freshness_is_current, for a caller that is about to rely on the rules: starts a renewal if one is due. */
bool freshness_use(struct node *n);

/* Returns true if the node has never had current rules, or has tried in vain to renew them. Such a node is not ready.
 * Rules that expired only because nobody used them have not lapsed. */
bool freshness_has_lapsed(const struct node *n);

/* Records that the node's copy includes every change acknowledged before as_of_ms. Takes effect in freshness_turn. */
void freshness_confirm(struct node *n, uint64_t as_of_ms);

/* Updates the lease, sends the read if one is needed, and notifies the connections. Call after access_refresh. */
void freshness_turn(struct node *n);

/* Starts a renewal where no client command would. Call several times a second. */
void freshness_duty(struct node *n);

#endif
