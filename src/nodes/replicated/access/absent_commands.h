/* The commands of Redis that Synaxis leaves out on purpose. Their errors say so, and ACL rules may name them, so that
 * the ACL file of a Redis server loads unchanged. All names are compared without regard to case. */
#ifndef SYN_NODES_REPLICATED_ACCESS_ABSENT_COMMANDS_H
#define SYN_NODES_REPLICATED_ACCESS_ABSENT_COMMANDS_H

#include "utils/slice.h"

/* Returns a sentence that says why the command is not supported and what to use instead, or NULL if the name is not
 * that of such a command. A few of these commands, such as FCALL, have a row that only refuses them. */
const char *absent_command_reason(slice_t name);

/* Returns the reason that a script receives under a cluster version, which may lack commands that exist today. */
const char *absent_command_reason_at(slice_t name, uint32_t cluster_version);

/* Returns true for "command|subcommand" if Redis has that subcommand and Synaxis has only the command. */
bool is_absent_subcommand(slice_t name);

/* Returns true for the ACL category of a Redis module, given without its @. */
bool is_absent_category(slice_t name);

#endif
