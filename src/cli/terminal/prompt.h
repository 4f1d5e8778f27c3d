/* Asks the person at the terminal for a confirmation or a new password. Questions go to c->err. */
#ifndef SYN_CLI_TERMINAL_PROMPT_H
#define SYN_CLI_TERMINAL_PROMPT_H

#include "cli/cli_args.h"
#include "utils/buf.h"

/* Returns true if --yes was given, or if `question` is answered with yes at a terminal. Otherwise it says that nothing
 * was done. */
bool prompt_confirm(const struct cli *c, const char *question);

/* Appends a new password for `user` to `out`. It is the only line of --new-password-file or of standard input. At a
 * terminal it is typed twice, without echo. Returns an exit code, after saying why if that is not CLI_OK. */
int prompt_new_password(const struct cli *c, const char *user, struct buf *out);

#endif
