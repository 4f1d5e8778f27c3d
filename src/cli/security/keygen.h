/* File helpers shared by `synaxis keygen` (keygen.c), `synaxis keygen --tls` (keygen_tls.c) and `synaxis init`. */
#ifndef SYN_CLI_SECURITY_KEYGEN_H
#define SYN_CLI_SECURITY_KEYGEN_H

#include "cli/cli.h"
#include "cli/cli_args.h"
#include "tls/cert_generate.h"
#include "utils/buf.h"

#include <sys/types.h>

/* The size of a buffer for the path of a key or certificate file. */
enum { KEY_PATH_BYTES = 4096 };
/* The number of days for which a generated CA is valid. It outlasts a certificate of the largest --days. */
enum { KEYGEN_CA_DAYS = 3653 };
/* Every node certificate includes these names, for clients on the node's own machine. */
#define KEYGEN_LOOPBACK_NAMES "localhost 127.0.0.1 ::1"

/* Writes "DIR/NAME" followed by `suffix` to `path`. */
void key_path(const char *dir, const char *name, const char *suffix, char path[KEY_PATH_BYTES]);
/* Appends a file to `out`. Returns false with errno set if it is unreadable or larger than 2 MiB. */
bool key_file_read(const char *path, struct buf *out);
/* Writes `text` to a new file and syncs it. An existing file is an error unless `replace` is set, in which case it is
 * replaced atomically. Returns an exit code, and prints the reason for a failure to c->err. */
int key_file_write(const struct cli *c, const char *path, const struct buf *text, mode_t mode, bool replace);
/* Prints an error about `path` to c->err, and returns CLI_FAILED. */
int keygen_report_error(const struct cli *c, const char *path, const char *why);
/* Creates the directory with mode 0700 unless it exists. Returns an exit code, and prints the reason for a failure to
 * c->err. */
int key_directory_create(const struct cli *c, const char *dir);

/* Generates a key and a certificate for --days, as tls_generate_cert does. Returns false, and prints the reason to
 * c->err, unless nodes that trust `ca` accept the certificate for all of that time. The caller wipes `out`. */
bool keygen_issue(const struct cli *c, const struct tls_pem_pair *ca, const char *name, const char *names,
                  struct tls_pem_pair *out);

/* Runs `synaxis keygen --tls`, and returns its exit code. */
int keygen_tls(struct cli *c);

#endif
