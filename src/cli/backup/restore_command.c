/* Implements `synaxis restore`, which creates the first data directory of a new cluster from a backup. This file
 * handles options and output; src/io/offline/restore_backup.c creates the directory. */
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/backup/cli_offline.h"

static int add_flag(char **argv, int n, const char *flag, const char *value)
{
    if (value == NULL) {
        return n;
    }
    argv[n] = (char *)(uintptr_t)flag;
    argv[n + 1] = (char *)(uintptr_t)value;
    return n + 2;
}

int server_flags(const struct cli *c, char *argv[8])
{
    int n = add_flag(argv, 0, "--config", c->opt.config);
    n = add_flag(argv, n, "--data-dir", c->opt.data_dir);
    n = add_flag(argv, n, "--node-id", c->opt.node_id);
    return add_flag(argv, n, "--cluster-nodes", c->opt.cluster_nodes);
}

int cmd_restore(struct cli *c)
{
    struct buf report = {0}, error = {0};
    char *argv[8];
    int n = server_flags(c, argv),
        code = c->offline->restore(c->argv[0], c->opt.cluster_time, n, argv, &report, &error);
    if (report.len > 0 && !c->opt.quiet) {
        fwrite(report.ptr, 1, report.len, c->out);
    }
    if (code != CLI_OK) {
        fprintf(c->err, "synaxis: restore: %.*s\n", (int)error.len, (const char *)error.ptr);
    }
    buf_fini(&report);
    buf_fini(&error);
    return code;
}
