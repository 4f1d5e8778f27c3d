/* Finds out which of a client's addresses leads each Raft group (docs/internals/libraries.md, "Finding the leaders").
 * The caller holds the client's mutex, unless a function says otherwise. */
#ifndef SYN_CLIENT_ROUTES_H
#define SYN_CLIENT_ROUTES_H

#include "cli/resp_client.h"

#include <pthread.h>

struct synaxis;

enum { ROUTE_GROUPS_MAX = 1024, ROUTE_PROBE_MS = 1000, ROUTE_FIRST_SURVEY_MS = 1000 };
enum route_kind { ROUTE_NONE, ROUTE_KEYS, ROUTE_TOPICS, ROUTE_LOCKS, ROUTE_UNTAGGED_LOCKS, ROUTE_KINDS };

/* What decides the group of a command. */
struct route {
    enum route_kind kind;
    uint16_t slot;
};

struct group_list {
    uint32_t count;
    uint16_t groups[ROUTE_GROUPS_MAX];
};

struct routes {
    struct group_list lists[ROUTE_KINDS]; /* the group of each equal range of slots */
    uint8_t leaders[ROUTE_GROUPS_MAX];    /* the index of an address plus 1, or 0 */
    uint64_t avoided_until_ms[ENDPOINTS_MAX];
    uint64_t survey_at_ms; /* UINT64_MAX while a survey runs */
    bool has_thread;
    pthread_t thread;
    volatile sig_atomic_t stopping;
    /* Only the survey's thread uses these. `cluster` is empty unless the client follows leaders. */
    struct buf cluster;
    struct resp_client *probes[ENDPOINTS_MAX];
};

/* Sets *route if the command names a key, a topic or a lock. It needs no mutex. */
void route_of_command(const slice_t *argv, uint32_t argc, struct route *route);

/* Returns the route's group, or 0 if that is not known. */
uint32_t routes_group(const struct routes *r, struct route route);

/* Sets *address and returns true if the route's leader is known. It starts a survey if one is due. */
bool routes_find_leader(struct synaxis *client, struct route route, uint32_t *address);

/* Forgets what a node that has failed leads, and ignores its claims for a while. */
void routes_avoid(struct routes *r, uint32_t address);

/* Ends a survey and frees the connections. The caller does not hold the mutex. */
void routes_fini(struct routes *r);

#endif
