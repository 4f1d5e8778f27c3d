/* Implements `synaxis inspect`, which shows the contents of a backup file or of a stopped node's data directory. This
 * file prints the result; src/io/offline/inspect_directory.c reads the data. */
#include "cli/backup/cli_offline.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"

int cmd_inspect(struct cli *c)
{
    struct buf reply = {0}, error = {0};
    int code = c->offline->inspect(c->argv[0], &reply, &error);
    if (reply.len == 0) {
        fprintf(c->err, "synaxis: %.*s\n", (int)error.len, (const char *)error.ptr);
    } else {
        cli_show(c, buf_slice(&reply));
    }
    buf_fini(&reply);
    buf_fini(&error);
    return code;
}
