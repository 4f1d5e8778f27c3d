/* Implements `synaxis rescue`, which starts a new cluster from the data directory of one surviving node. It shows what
 * can be recovered and asks for confirmation before it writes anything. src/io/offline/rescue_directory.c creates the
 * new directory. */
#include "cli/backup/cli_offline.h"
#include "cli/cli.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/terminal/prompt.h"

static const char QUESTION[] =
    "Are the other nodes' disks permanently lost? Their old data cannot join the new cluster later.";

int cmd_rescue(struct cli *c)
{
    struct buf report = {0}, error = {0};
    char *argv[8];
    struct restore_options options = {.source = c->argv[0],
                                      .settings = argv,
                                      .n_settings = server_flags(c, argv),
                                      .lock_pause_ms = c->opt.lock_pause_ms};
    int code = c->offline->rescue(&options, false, &report, &error);
    output_lines(c->out, buf_slice(&report));
    fflush(c->out);
    if (code == CLI_OK && !prompt_confirm(c, QUESTION)) {
        buf_fini(&report);
        return CLI_USAGE;
    }
    buf_clear(&report);
    code = code == CLI_OK ? c->offline->rescue(&options, true, &report, &error) : code;
    output_lines(c->out, buf_slice(&report));
    if (code != CLI_OK) {
        fprintf(c->err, "synaxis: rescue: %.*s\n", (int)error.len, (const char *)error.ptr);
    }
    buf_fini(&report);
    buf_fini(&error);
    return code;
}
