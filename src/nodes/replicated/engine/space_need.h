/* Classifies commands by their effect on the size of the data, for a full disk or a full database. */
#ifndef SYN_NODES_REPLICATED_ENGINE_SPACE_NEED_H
#define SYN_NODES_REPLICATED_ENGINE_SPACE_NEED_H

#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/space_class.h"

/* Returns true if the command's name is in a list that ends with NULL. */
bool command_is_among(const struct command *cmd, const char *const *names);

/* Returns true for LMOVE and its relatives. */
bool command_moves_element(const struct command *cmd);

/* Classifies a command with a valid arity by its first four arguments. If `x` is NULL, it assumes the best state. */
enum space_need command_space_need(const struct execution *x, const struct command *cmd, const slice_t *argv,
                                   uint32_t argc);

/* Returns true if the command adds a short note to an existing key, as job queues do to take or mark a job. */
bool command_is_bookkeeping(const struct command_context *c);

/* Returns true if the unit is ZADD and HSET. That is how Celery records a job that it has popped, and would lose. */
bool unit_records_popped_job(const struct unit *unit);

/* Returns the size of the arguments after the command's first key. */
uint64_t command_value_bytes(const struct command_context *c);

#endif
