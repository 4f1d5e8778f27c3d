/* The handlers that the rows of the engine's commands name. A handler runs on the client's node, and decides where
 * the row's `exec` function runs. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_HANDLERS_H
#define SYN_NODES_REPLICATED_COMMANDS_HANDLERS_H

#include "nodes/doors/command.h"

/* The row's handler for a command that the engine runs. It routes the command by its names (route_command.c). */
void engine_handle(struct call *c);

/* Handlers for rows that need more than engine_handle(). */
void engine_handle_get(struct call *c);  /* tries a shortcut for a cache hit */
void engine_handle_keys(struct call *c); /* for MGET, MSET, DEL and EXISTS, whose keys may be in several groups */

/* The rows of EVAL, EVALSHA and SCRIPT (route_script.c). */
extern const struct command_table script_rows;

#endif
