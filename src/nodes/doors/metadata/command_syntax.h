/* Reads the syntax line of a command, such as "key [NX | XX] field [field ...]". Keywords are in upper case, square
 * brackets are optional, angle brackets enclose a required choice, and "..." repeats what precedes it. */
#ifndef SYN_NODES_DOORS_METADATA_COMMAND_SYNTAX_H
#define SYN_NODES_DOORS_METADATA_COMMAND_SYNTAX_H

#include "utils/buf.h"

/* Appends the `arguments` of COMMAND DOCS, for a command that has this many key specifications. */
void syntax_put_arguments(struct buf *out, const char *syntax, uint32_t key_specs);

/* Returns the arity, as in struct command, of a subcommand with these arguments. */
int syntax_subcommand_arity(const char *syntax);

/* Removes the next word, or group in brackets, from *rest and returns it. The result is empty at the end. */
slice_t syntax_next_word(slice_t *rest);

/* Returns true if a space-separated list has the word. An item that ends with an asterisk is a prefix. */
bool word_is_listed(const char *list, slice_t word);

#endif
