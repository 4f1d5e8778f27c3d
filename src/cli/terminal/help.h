/* Prints the help texts of the command line, from the tables of commands and options. */
#ifndef SYN_CLI_TERMINAL_HELP_H
#define SYN_CLI_TERMINAL_HELP_H

#include "cli/cli_args.h"

/* Prints the names of all commands on one screen. */
void help_print_overview(FILE *f);

/* Prints a command's examples, its usage and all of its options. */
void help_print_command(FILE *f, const struct cli_command *command);

/* Prints help for the `n` words: every command with its summary if there are none, one screen for the name of a group
 * such as `queue`, and otherwise the details of one command. Returns an exit code. */
int help_print(struct cli *c, char **words, int n);

#endif
