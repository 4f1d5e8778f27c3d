/* Implements `synaxis restore`, which creates the first data directory of a new cluster from a backup. This file
 * handles options and output; src/io/offline/restore_backup.c creates the directory. */
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/resp_client.h"
#include "cli/backup/cli_offline.h"
#include "cli/backup/past_time.h"
#include "client/system.h"

int server_flags(const struct cli *c, char *argv[8])
{
    const char *flags[][2] = {{"--config", c->opt.config},
                              {"--data-dir", c->opt.data_dir},
                              {"--node-id", c->opt.node_id},
                              {"--cluster-nodes", c->opt.cluster_nodes}};
    int n = 0;
    for (size_t i = 0; i < sizeof flags / sizeof *flags; i++) {
        if (flags[i][1] != NULL) {
            argv[n++] = (char *)flags[i][0];
            argv[n++] = (char *)flags[i][1];
        }
    }
    return n;
}

int parse_until(const struct cli *c, uint64_t *until_ms, struct buf *error)
{
    uint64_t now_ms = unix_time_ms();
    const char *why = NULL;
    if (c->opt.until == NULL) {
        *until_ms = 0;
    } else if (c->opt.follow) {
        why = "a standby replays all that arrives: give the time to synaxis promote instead";
    } else if (!past_time_parse_ago(c->opt.until, now_ms, until_ms)) {
        why = past_time_parse_date(c->opt.until, now_ms, until_ms);
    } else if (c->opt.cluster_time != 0) {
        why = "that would be a different time on each node: write a date and time";
    }
    if (why != NULL) {
        buf_printf(error, "--until %s: %s", c->opt.until, why);
    }
    return why != NULL ? CLI_USAGE : CLI_OK;
}

int cmd_restore(struct cli *c)
{
    struct buf report = {0}, error = {0};
    char *argv[8];
    struct restore_options options = {.source = c->argv[0],
                                      .settings = argv,
                                      .n_settings = server_flags(c, argv),
                                      .follow = c->opt.follow,
                                      .quiet = c->opt.quiet,
                                      .check = c->opt.check,
                                      .lock_pause_ms = c->opt.lock_pause_ms,
                                      .shards = (uint32_t)c->opt.shards,
                                      .every_node = c->opt.cluster_time != 0,
                                      .cluster_time = c->opt.cluster_time};
    struct endpoint http[ENDPOINTS_MAX];
    char why[300];
    if (c->opt.http != NULL) {
        if (!c->opt.follow || endpoints_parse(c->opt.http, 8000, http, why, sizeof why) != 1) {
            fputs("synaxis: restore: --http takes one host:port, and needs --follow\n", c->err);
            return CLI_USAGE;
        }
        options.http = http->host;
        options.http_port = http->port;
    }
    int code = parse_until(c, &options.until_ms, &error);
    if (code == CLI_OK && options.follow && (options.check || options.lock_pause_ms != CLI_UNSET)) {
        buf_append_str(&error, "for a standby, give --check and --lock-pause to synaxis promote instead");
        code = CLI_USAGE;
    }
    code = code == CLI_OK ? c->offline->restore(&options, &report, &error) : code;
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
