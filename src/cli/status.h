/* What synaxis status has found out about a cluster. */
#ifndef SYN_CLI_STATUS_H
#define SYN_CLI_STATUS_H

#include "cli/cli_ask.h"

enum { REPLICAS_MAX = 16 /* of a group */ };

struct member {
    char id[80], address[320], state[16], type[80], version[32];
    uint64_t leads, silent_ms;
    struct endpoint resp;
    bool has_endpoint, answered;
    bool changing_view; /* Its PBFT replica reports that it waits for a view, so it does not vote. */
};

/* As the leader of its group sees it. */
struct replica {
    char id[64];
    uint64_t lag;
    bool voter, behind; /* behind: it is being sent what it lacks, and commits nothing in time */
};

struct group {
    char leader[80], role[16], why[160], serves[80];
    uint64_t id, term, commit, applied, last, worst_lag;
    char replicas[512];
    bool known, by_leader, by_replica;
    struct replica all[REPLICAS_MAX];
    uint32_t n_all;
};

struct view {
    struct member members[ENDPOINTS_MAX];
    uint32_t n_members, n_up;
    struct group *groups;
    uint32_t n_groups, n_led;
    uint64_t worst_lag;
    bool typed; /* some node does not serve everything, or some group not */
    char verdict[400];
};

struct member *view_member(struct view *view, const char *id); /* NULL: none is called so */

/* can_stop.c: appends one line that begins with yes or no. True: no group loses its quorum when that node stops. */
bool can_stop(struct view *view, const struct member *m, struct buf *why);

/* True: a node that is no member any more still has replicas; `why` says so. */
bool is_leaving(const struct view *view, const char *id, struct buf *why);

#endif
