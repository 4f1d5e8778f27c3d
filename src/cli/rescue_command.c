/* Implements `synaxis rescue`, which starts a new cluster from the data directory of one surviving node. It shows what
 * can be recovered and asks for confirmation before it writes anything. src/io/rescue_directory.c creates the new
 * directory. */
#include "cli/cli.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/cli_offline.h"

#include <string.h>
#include <unistd.h>

static bool is_confirmed(const struct cli *c)
{
    char line[16] = "";
    if (!isatty(STDIN_FILENO)) {
        fprintf(c->err, "synaxis: rescue: nothing was done: standard input is not a terminal; use --yes to proceed "
                        "without confirmation\n");
        return false;
    }
    fprintf(c->err, "Are the other nodes' disks permanently lost? Their old data cannot join the new cluster later. "
                    "Type yes to continue: ");
    fflush(c->err);
    bool yes = fgets(line, sizeof line, stdin) != NULL && strcmp(line, "yes\n") == 0;
    fputs(yes ? "" : "nothing was done\n", c->err);
    return yes;
}

int cmd_rescue(struct cli *c)
{
    struct buf report = {0}, error = {0};
    char *argv[8];
    int n = server_flags(c, argv), code = c->offline->rescue(c->argv[0], n, argv, false, &report, &error);
    output_lines(c->out, buf_slice(&report));
    fflush(c->out);
    if (code == CLI_OK && !c->opt.yes && !is_confirmed(c)) {
        buf_fini(&report);
        return CLI_USAGE;
    }
    buf_clear(&report);
    code = code == CLI_OK ? c->offline->rescue(c->argv[0], n, argv, true, &report, &error) : code;
    output_lines(c->out, buf_slice(&report));
    if (code != CLI_OK) {
        fprintf(c->err, "synaxis: rescue: %.*s\n", (int)error.len, (const char *)error.ptr);
    }
    buf_fini(&report);
    buf_fini(&error);
    return code;
}
