/* Describes commands and subcommands as Redis 7.4's COMMAND does. Nearly everything follows from a command's row and
 * from its entry in the catalogue, so a new command needs no change here unless it is an exception. */
#ifndef SYN_NODES_DOORS_METADATA_COMMAND_METADATA_H
#define SYN_NODES_DOORS_METADATA_COMMAND_METADATA_H

#include "nodes/replicated/access/command_catalogue.h"

/* --- Subcommands and texts (subcommands.c) */

struct command_text {
    const char *syntax, *summary; /* as in struct command */
};
struct command_text command_text_of(const struct access_entry *e);

/* Replies to HELP with the subcommands of the call's command. */
void command_put_help(struct call *c);

/* Returns true if the call is this subcommand, followed by between `least` and `most` arguments. */
bool call_is_subcommand(const struct call *c, const char *name, uint32_t least, uint32_t most);

/* Answers HELP with the subcommands, and anything else with an error. */
void call_help_or_refuse(struct call *c);

/* --- COMMAND INFO (command_metadata.c) */

/* Appends the entry's element of COMMAND INFO. */
void command_put_info(struct buf *out, const struct access_catalogue *k, const struct access_entry *e);

int command_entry_arity(const struct access_entry *e);

/* Returns true if the entry takes keys, topics or lock resources. */
bool command_entry_has_names(const struct access_entry *e);

uint32_t command_key_spec_count(const struct access_entry *e);

/* Appends the flags of a command's first key, or of another one, on which it has the enum access_need bits `need`. */
void command_put_key_flags(struct buf *out, const struct access_entry *e, uint8_t need, bool is_first);

#endif
