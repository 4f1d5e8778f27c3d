/* What both kinds of synaxis keygen share. */
#ifndef SYN_CLI_KEYGEN_H
#define SYN_CLI_KEYGEN_H

#include "cli/cli.h"
#include "cli/cli_args.h"
#include "utils/buf.h"

#include <sys/types.h>

enum { KEY_PATH_BYTES = 4096 };

/* DIR/NAME.ending */
void key_path(const char *dir, const char *name, const char *suffix, char path[KEY_PATH_BYTES]);
/* A file that is there stays as it is, but with `again`, which replaces it whole. An exit code, with a line on c->err.
 */
int key_file_write(const struct cli *c, const char *path, const struct buf *text, mode_t mode, bool replace);
int keygen_report_error(const struct cli *c, const char *path, const char *why);
/* Makes the directory if there is none. */
int key_directory_create(const struct cli *c, const char *dir);

/* synaxis keygen --tls */
int keygen_tls(struct cli *c);

#endif
