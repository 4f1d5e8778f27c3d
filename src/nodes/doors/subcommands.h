/* Helpers for small server commands that select a subcommand by their first argument. */
#ifndef SYN_NODES_DOORS_SUBCOMMANDS_H
#define SYN_NODES_DOORS_SUBCOMMANDS_H

#include "nodes/doors/door.h"

/* Returns true if the call is this subcommand, followed by between `least` and `most` arguments. */
bool call_is_subcommand(const struct call *c, const char *name, uint32_t least, uint32_t most);

/* Answers HELP with the subcommands, and anything else with an error. */
void call_help_or_refuse(struct call *c);

#endif
