/* Limits the replies of the unit that is being executed (docs/internals/engine.md, "Budgets"). */
#ifndef SYN_NODES_REPLICATED_ENGINE_REPLY_LIMITS_H
#define SYN_NODES_REPLICATED_ENGINE_REPLY_LIMITS_H

#include "nodes/replicated/engine/execution.h"

/* Returns the size beyond which the reply of a command that is about to run is of no use. */
size_t command_reply_limit(const struct command_context *c);

/* Checks the replies of a transaction, which begin at `start` in `out`, after a step whose reply begins at `body`. Sets
 * EXHAUSTED_REPLY if they are too large. `stop` says whether the step was stopped before its first change. */
void transaction_limit_replies(struct execution *x, enum command_stop stop, struct buf *out, size_t start, size_t body);

/* Checks the body of a unit's result, which begins at `start` in `out`, and replaces it if it is too large. Returns the
 * unit's final status. */
enum unit_status unit_limit_reply(struct execution *x, enum unit_status status, struct buf *out, size_t start);

/* Appends the error for a unit that has not written, and whose `subject`, such as "reply", is too large. */
void put_reply_limit_error(const struct execution *x, const char *subject, const char *outcome, struct buf *out);

#endif
