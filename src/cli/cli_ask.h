/* Between a command and the cluster: which addresses, what a refusal means, and how replies are shown. */
#ifndef SYN_CLI_CLI_ASK_H
#define SYN_CLI_CLI_ASK_H

#include "cli/cli_args.h"
#include "cli/resp_client.h"
#include "client/words.h"

/* What the environment says of the server on this machine: SYNAXIS_NAME, or else NAME, as the server reads them; then its settings file, once that was read.
 * NULL when none has it; an empty one is not set, nor is the address of a service (tcp://...), which Kubernetes and Docker set under such names. */
const char *cli_server_setting(const char *name);

#define CLI_INSTALLED_CONFIG "/etc/synaxis/synaxis.conf"

/* Reads the file that SYNAXIS_CONFIG names, or that of the installed service, unless the environment says where the server is. For a command that goes to the
 * server on this machine: another one's password and certificates are others. */
void cli_config_read(void);
const char *cli_config_setting(const char *name); /* NULL: not read, or not set */

/* Gives `login` the password of that server, from REQUIREPASS or REQUIREPASS_FILE. A password from a file is read again for each connection. */
void cli_use_server_password(struct resp_login *login);

/* host:port of that server, as it is reached from its own machine. */
void cli_own_address(const char *port, char *out, size_t size);

/* The addresses of --nodes, else SYNAXIS_NODES, else those of connection/cluster_dir.h, else NODE_HOST:RESP_PORT when there are settings of a server on this machine, else the
 * three of ./run. CLI_USAGE with a line on c->err when they are malformed. */
int cli_endpoints(struct cli *c, struct endpoint *out, uint32_t *n);

/* Lets connections speak TLS when --tls and the like, `nodes` (rediss://...) or the environment ask for it. An exit code. cli_endpoints does it. */
int cli_tls(struct cli *c, const char *nodes, bool skip_verify);

/* Prints why a running command cannot connect again, at most once a minute, and even with --quiet. Any thread may call this. */
void cli_warn_of_tls_refusal(const char *why);

/* From --user and --password, or the environment. */
struct resp_login cli_login(const struct cli *c);

/* Prepares a client from the options and the environment; resp_client_fini when CLI_OK. */
int cli_client(struct cli *c, struct resp_client *client);

/* Sends w and waits for the answer, --timeout plus extra_ms (of a wait) long. CLI_OK: *reply is no error. Otherwise the exit code,
 * after saying on c->err what happened, why, and what to do. */
int cli_ask(struct cli *c, struct resp_client *client, const struct words *w, uint64_t extra_ms, slice_t *reply);

/* The same for what goes on until it is interrupted: as long as no node answers, or only with LOADING and its like, it is asked again until
 * until_ms, after one line on c->err. A TLS refusal before the first reply ends it at once. CLI_STOPPED: client->stop was set, and there is no reply. */
enum { CLI_STOPPED = -1 };
int cli_ask_on(struct cli *c, struct resp_client *client, const slice_t *argv, uint32_t argc, uint64_t extra_ms, uint64_t until_ms, slice_t *reply);
/* Works like cli_ask_on, but returns CLI_OK and prints nothing for an error reply whose first word is `expected`. */
int cli_ask_allowing(struct cli *c, struct resp_client *client, const char *expected, const slice_t *argv, uint32_t argc, uint64_t extra_ms,
                     uint64_t until_ms, slice_t *reply);

/* Shows a reply, as --json or as people read it. Returns CLI_OK. */
int cli_show(struct cli *c, slice_t reply);

/* Calls `run` with a new client. This and the next two functions return an exit code. */
int cli_with_client(struct cli *c, int (*run)(struct cli *c, struct resp_client *client));
/* Calls cli_ask with a new client, and passes a reply that is no error to `handle`, which may be NULL. */
int cli_request(struct cli *c, const struct words *w, uint64_t extra_ms, int (*handle)(struct cli *c, slice_t reply));
/* Sends `command` with the operands of the command line, and shows the reply. */
int cli_send_operands(struct cli *c, const char *command);

/* What a failed call means: its exit code, its sentences on c->err. waited_ms: how long it was given. */
int cli_no_answer(struct cli *c, const struct resp_client *client, enum call_status status, uint64_t waited_ms);

/* The exit code that an error reply means, and its sentences on c->err. */
int cli_refused(struct cli *c, slice_t error_reply);

#endif
