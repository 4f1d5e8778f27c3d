/* The handlers that the rows of this folder name. A handler runs only on the client's node, outside replicated/, and
 * decides where the row's `exec` function runs. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_HANDLERS_H
#define SYN_NODES_REPLICATED_COMMANDS_HANDLERS_H

#include "nodes/replicated/command_row.h"

/* The row's handler for a command that the engine runs. It routes the command by its names (route_command.c). */
void engine_handle(struct call *c);

/* Handlers for rows that need more than engine_handle(). */
void engine_handle_get(struct call *c);  /* tries a shortcut for a cache hit */
void engine_handle_keys(struct call *c); /* for MGET, MSET, DEL and EXISTS, whose keys may be in several groups */
void handle_set(struct call *c);         /* keyspace/routing/key_handlers.c has this and the next five */
void handle_delex(struct call *c);
void handle_destination(struct call *c);
void handle_object(struct call *c);
void handle_lcs(struct call *c);
void handle_reset_fence(struct call *c);
void handle_flush(struct call *c); /* keyspace/routing/route_flush.c */
void handle_list(struct call *c);  /* keyspace/routing/route_scan.c */
void handle_short_read(struct call *c);
void blocked_clients_handle(struct call *c); /* keyspace/blocking/blocked_clients.c */
void handle_xread(struct call *c);           /* queue_node/doors/cmd_stream_read.c */
void handle_xreadgroup(struct call *c);

#endif
