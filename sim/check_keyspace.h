/* What the keyspace workload (keyspace_workload.c) and its checker (check_keyspace.c) share. */
#ifndef SYN_SIM_CHECK_KEYSPACE_H
#define SYN_SIM_CHECK_KEYSPACE_H

#include "sim_internal.h"

/* The keys of a family share a tag, so they are in one group with either KEYSPACE. */
enum { FAMILIES = 2, FAMILY_KEYS = 3, MODEL_KEYS = FAMILIES * FAMILY_KEYS, REQUEST_COMMANDS = 4 };

/* The commands that only read come first. */
enum verb {
    VERB_GET,
    VERB_TYPE,
    VERB_XLEN,
    VERB_XRANGE,
    VERB_MGET, /* one of its keys */
    VERB_SET,
    VERB_APPEND,
    VERB_XADD,
    VERB_DEL,
    VERB_PEXPIRE,
    VERB_RENAME,
};

struct model_command {
    enum verb verb;
    uint32_t key;
    uint32_t arg; /* the milliseconds of PEXPIRE, or the target key of RENAME */
};

enum request_form { REQUEST_SINGLE, REQUEST_MGET, REQUEST_TRANSACTION, REQUEST_SCRIPT };

/* One command, transaction or script. A request that writes has the marker "#<its index>." among its arguments. That
 * identifies it in the log, and is also the value that it stores. */
struct keyspace_request {
    uint64_t op;
    enum request_form form;
    bool writes;
    uint32_t group, n;
    struct model_command commands[REQUEST_COMMANDS];
    /* Positions in the history of the group: the newest one that any client had seen when the request was sent, and the
     * one that the request created, or 0 if it has not been executed. */
    uint32_t seen_at_call, position;
    uint64_t expected[REQUEST_COMMANDS]; /* the results at `position` */
};

struct model_key {
    enum { MODEL_ABSENT, MODEL_STRING, MODEL_STREAM } type;
    uint64_t length, hash; /* of the bytes of a string, or the entries of a stream */
    uint64_t expire_ms;    /* in the group's key time, or 0 */
    uint64_t earliest_us;  /* when a reader may first find it expired */
};

struct model_state {
    struct model_key keys[MODEL_KEYS];
};

/* The newest positions that a client has seen. Two kinds of read may overlap with the reads after them in a pipeline:
 * those from cached copies with such reads of other keys, and XRANGE, whose entries may be fetched later, with any. */
struct client_view {
    uint32_t any;                /* what a write must follow */
    uint32_t not_range;          /* what a read at the leader must follow */
    uint32_t ordered;            /* what a read from a cached copy must follow, */
    uint32_t of_key[MODEL_KEYS]; /* together with the earlier ones of its key */
};

/* The states that a group's keys have had. The initial one is at position 0, and each executed write adds one. */
struct group_history {
    struct model_state *states;
    uint32_t n, cap;
    uint32_t seen;
    struct client_view clients[SIM_CLIENTS_MAX];
};

struct sim_keys {
    struct keyspace_request *requests;
    uint32_t n_requests, cap_requests;
    struct group_history groups[SIM_GROUPS_MAX];
    bool has_engine; /* some node has used the command engine */
};

extern const char *const MODEL_KEY_NAMES[MODEL_KEYS];

/* Checks the reply to a request that has been executed. */
void keyspace_check_reply(struct sim *s, const struct keyspace_request *q, slice_t reply);

#endif
