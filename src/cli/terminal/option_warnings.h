/* Reviews options that are valid, but may not do what the user intends. */
#ifndef SYN_CLI_TERMINAL_OPTION_WARNINGS_H
#define SYN_CLI_TERMINAL_OPTION_WARNINGS_H

#include "cli/cli_args.h"

/* Returns true if the command takes the option, and the option can have an effect on it. */
bool cli_uses(const struct cli_command *command, const struct cli_option *option);

/* Returns false, after saying why on c->err, if an option has two different values, or a value that can be read in two
 * ways, or would narrow an effect that c->command cannot narrow. Unless --quiet is given, it warns about the other
 * options that the command ignores. --help skips the review. */
bool cli_review_options(const struct cli *c);

#endif
