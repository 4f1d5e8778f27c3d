/* Parses the lock commands, for their handlers and for scripts (parser.h). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_LOCKS_LOCK_ARGUMENTS_H
#define SYN_NODES_REPLICATED_COMMANDS_LOCKS_LOCK_ARGUMENTS_H

#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/replicated/parser.h"

/* The arguments of a command that changes locks. They point into the parser's. */
struct lock_arguments {
    struct lock_op op; /* Its request ID, user, default owner and default TTL are left to the caller. */
    slice_t key;       /* the option KEY */
    bool connection;   /* the option CONNECTION */
};

/* These parse SHARED or EXCLUSIVE, the value of WAIT, and the value that follows the option argv[i]. */
bool lock_parse_mode(const struct parser *p, slice_t s, enum lock_mode *out);
bool lock_parse_wait(const struct parser *p, slice_t value, uint64_t *wait_ms);
bool lock_parse_value(const struct parser *p, uint32_t i, slice_t *value);

/* Parses the options of an acquisition, from argv[from] on. a->op must have its kind, resources and mode. */
bool lock_parse_acquire_options(const struct parser *p, uint32_t from, struct lock_arguments *a);

/* Parses LOCK.ACQUIRE. */
bool lock_parse_acquire(const struct parser *p, struct lock_arguments *a);

/* Parses LOCK.RELEASE, LOCK.RENEW, LOCK.CONVERT or LOCK.FORCE. */
bool lock_parse_change(const struct parser *p, enum lock_op_kind kind, struct lock_arguments *a);

/* Parses LOCK.CHECK for LOCK_Q_CHECK, or LOCK.INFO for LOCK_Q_INFO. */
bool lock_parse_query(const struct parser *p, enum lock_query_kind kind, struct lock_query *q);

#endif
