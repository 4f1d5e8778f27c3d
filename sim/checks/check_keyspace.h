/* What the keyspace workloads (--work keyspace and --work collections) and their checkers share. */
#ifndef SYN_SIM_CHECKS_CHECK_KEYSPACE_H
#define SYN_SIM_CHECKS_CHECK_KEYSPACE_H

#include "sim_internal.h"
#include "workloads/keyspace_model.h"

#include "nodes/state_machine/dedup.h"

enum { REQUEST_COMMANDS = 4, CHANNELS = 3, SHARD_CHANNEL = 2, SUBSCRIPTION_CHOICES = 3 };

/* REQUEST_FILLER writes to database 1, which the model does not follow, so that keys must be evicted there. */
enum request_form {
    REQUEST_SINGLE,
    REQUEST_MGET,
    REQUEST_TRANSACTION,
    REQUEST_SCRIPT,
    REQUEST_SUBSCRIBE,
    REQUEST_FILLER
};

/* One command, transaction or script. The marker "#<number>." is the value that it stores in strings and streams, and
 * identifies it in the log. A request without a marker is identified by its fingerprint. */
struct keyspace_request {
    uint64_t op;
    uint32_t number; /* its index in sim_keys.requests */
    enum request_form form;
    bool writes;
    bool follows;        /* the request before it belongs to the same pipeline */
    uint32_t lower_case; /* a bit for each letter of the commands' names, which makes equal commands differ */
    uint64_t fingerprint;
    uint32_t node, group, n;
    struct model_command commands[REQUEST_COMMANDS];
    /* Positions in the history of the group: the newest one that any client had seen when the request was sent, and the
     * one that the request created, or 0 if it has not been executed. */
    uint32_t seen_at_call, position;
    uint64_t expected[REQUEST_COMMANDS]; /* the results at `position` */
    bool is_unlogged;                    /* it is a write that was acknowledged without an entry */
    bool announced_early;                /* a later message of its pipeline was received before it was executed */
    bool missed_keys;     /* its script has changed nothing in the key group, and may have meant streams */
    uint64_t lookup_mark; /* see lookup_mark() in keyspace_workload.c */
    /* A blocking pop may be executed again after its elements have gone back. */
    uint32_t written_position; /* the execution whose elements were written to the socket, or 0 */
    uint32_t moves_left;       /* the executions of a BLMOVE that were not reversed */
    bool was_connected;        /* its client had not closed the connection when the reply was written */
    bool reported_no_pop;
};

/* A blocking pop whose elements are neither known to be delivered nor back in their key. */
struct model_handover {
    struct request_id id;
    uint64_t index, due_ms;
    uint32_t request, position;
    struct model_command pop; /* its `key` is the one from which it popped */
    struct model_key before;
};

struct published_message {
    uint32_t id, channel, request;
};

/* What a client has subscribed to on one connection. The numbers count the messages of each group. */
struct subscriber_view {
    int32_t conn;
    uint32_t channels;                 /* a bit for each */
    uint32_t due[SIM_GROUPS_MAX];      /* so many had been published when the subscription was confirmed */
    uint32_t received[SIM_GROUPS_MAX]; /* it has received all up to here, from its first on; 0 before the first */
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
    struct model_handover *handovers;
    uint32_t n_handovers, cap_handovers;
    struct published_message *messages;
    uint32_t n_messages, cap_messages;
};

struct sim_keys {
    struct keyspace_request *requests;
    uint32_t n_requests, cap_requests;
    struct group_history groups[SIM_GROUPS_MAX];
    struct model_memory memory;
    struct subscriber_view subscribers[SIM_CLIENTS_MAX];
    uint32_t items; /* the number of IDs that list items and messages have used */
    bool is_full;   /* the client that supplies the waiters after the heal was refused for lack of memory */
    bool reads_all; /* the last pipeline after the heal is in flight */
};

/* A unit that a group has executed. */
struct executed_unit {
    uint32_t group;
    uint64_t index, log_ms;
    slice_t body; /* of its result */
    struct model_call call;
};

static inline bool collections_on(const struct sim *s)
{
    return s->o.work == SIM_WORK_COLLECTIONS;
}

/* Returns true if the request is a generic write that has found no key, and so goes on to look for a stream in another
 * group. It has changed nothing by then, and may still be refused. */
bool keyspace_seeks_stream(const struct sim *s, const struct keyspace_request *q);

/* Checks the reply of a script on streams that only the key group has executed. It must have found nothing, and unless
 * the node has skipped a stream group that was down, that must be true of the streams too. */
void keyspace_check_no_streams(struct sim *s, const struct keyspace_request *q, slice_t reply, bool skipped);

/* Returns the only type that the keys of a family get, or MODEL_ABSENT if they get any. Where streams have groups of
 * their own, no transaction can combine them with strings, so --work keyspace gives each type a family. */
static inline enum model_type family_type(const struct sim *s, uint32_t family)
{
    return collections_on(s) || !node_types_keep_streams_apart(s) ? MODEL_ABSENT
           : family == 0                                          ? MODEL_STRING
                                                                  : MODEL_STREAM;
}

/* --- keyspace_requests.c */

extern const char *const MODEL_KEY_NAMES[MODEL_KEYS];
extern const char *const CHANNEL_NAMES[CHANNELS];

/* Draws the form and the commands of a request that neither blocks nor subscribes. */
void request_choose(struct sim *s, struct sim_client *c, struct keyspace_request *q);
struct model_command request_blocking_pop(struct sim_client *c);

/* Returns a command that pushes new items. */
struct model_command request_push(struct sim *s, uint32_t key, uint32_t count);

/* Returns the command that reads all of a key of this type. */
enum verb request_whole_read(enum model_type type);

/* Appends one of a request's commands, with a space between its arguments. */
void request_put_command(const struct keyspace_request *q, uint32_t i, struct buf *out);

/* Returns a hash of the arguments of all its commands, each followed by a space. */
uint64_t request_fingerprint(const struct keyspace_request *q);

/* --- check_keyspace.c */

/* Returns a key as the newest write has left it. The client must be connected. */
const struct model_key *keyspace_newest(struct sim *s, const struct sim_client *c, uint32_t key);

/* Return the newest request that writes and has this fingerprint, or these steps, or NULL. */
struct keyspace_request *keyspace_request_with(const struct sim *s, uint64_t fingerprint);
struct keyspace_request *keyspace_request_of(const struct sim *s, slice_t steps);

/* The first returns a copy of the state that a unit finds. The second appends a state, and returns its position. */
struct model_state keyspace_next_state(struct sim *s, const struct executed_unit *x);
uint32_t keyspace_add_state(struct sim *s, uint32_t group, const struct model_state *state);

/* Notes that a client has seen the state at this position, so that nobody may read an older one. */
void keyspace_reveal(struct sim *s, uint32_t group, uint32_t position);

/* Checks the reply to a request that has been executed. */
void keyspace_check_reply(struct sim *s, const struct keyspace_request *q, slice_t reply);

/* --- check_blocking_pops.c */

/* Follows a unit whose step is of kind STEP_HANDOVER, and has this operation. */
void blocking_pops_executed(struct sim *s, const struct executed_unit *x, slice_t op);

/* Notes that the client was told that nothing was popped. */
void blocking_pops_got_nothing(struct sim *s, struct keyspace_request *q);

/* Returns false, with the reason, while a handover is open. */
bool blocking_pops_settled(const struct sim *s, char *why, size_t size);

/* --- check_messages.c */

struct subscription_choice {
    const char *command;
    uint32_t channels;
};
extern const struct subscription_choice SUBSCRIPTIONS[SUBSCRIPTION_CHOICES];

void messages_published(struct group_history *h, const struct keyspace_request *q, const struct model_command *c);

/* Notes that a request of the form REQUEST_SUBSCRIBE was confirmed. */
void messages_subscribed(struct sim *s, const struct keyspace_request *q);

/* Returns false, with the reason, while a connected subscriber lacks a message. */
bool messages_settled(const struct sim *s, char *why, size_t size);

#endif
