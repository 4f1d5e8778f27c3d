/* Warns about options that are valid, but probably do not do what the user intends. They are not refused, because
 * scripts that were written for earlier releases must keep working. */
#ifndef SYN_CLI_TERMINAL_OPTION_WARNINGS_H
#define SYN_CLI_TERMINAL_OPTION_WARNINGS_H

#include "cli/cli_args.h"

/* Returns true if the command takes the option, and the option can have an effect on it. */
bool cli_uses(const struct cli_command *command, const struct cli_option *option);

/* Prints a warning to c->err for each option that c->command ignores or whose earlier value is dropped, and for each
 * ambiguous duration: one with a capital M, or one without a unit that deletes data or was probably meant as seconds.
 * An ambiguous --retain of less than a day is reset, so that the default applies. --help suppresses all warnings, and
 * --quiet all but those about durations that delete data. */
void cli_review_options(struct cli *c);

#endif
