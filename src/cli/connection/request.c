/* Owns the connection for commands that need nothing but a client, or only one reply (cli_ask.h). */
#include "cli/cli.h"
#include "cli/cli_ask.h"

int cli_with_client(struct cli *c, int (*run)(struct cli *c, struct resp_client *client))
{
    struct resp_client client;
    int code = cli_client(c, &client);
    if (code == CLI_OK) {
        code = run(c, &client);
        resp_client_fini(&client);
    }
    return code;
}

int cli_request(struct cli *c, const struct words *w, uint64_t extra_ms, int (*handle)(struct cli *c, slice_t reply))
{
    struct resp_client client;
    int code = cli_client(c, &client);
    if (code == CLI_OK) {
        slice_t reply;
        code = cli_ask(c, &client, w, extra_ms, &reply);
        code = code == CLI_OK && handle != NULL ? handle(c, reply) : code;
        resp_client_fini(&client);
    }
    return code;
}

int cli_send_operands(struct cli *c, const char *command)
{
    struct words w = WORDS(command);
    for (int i = 0; i < c->argc; i++) {
        words_add(&w, c->argv[i]);
    }
    return cli_request(c, &w, 0, cli_show);
}
