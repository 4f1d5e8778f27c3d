/* synaxis restore: the first data directory of a cluster, from a backup. Not responsible for making it
 * (src/io/restore.c). */
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/offline.h"

static int add(char **words, int n, const char *flag, const char *value)
{
    if (value == NULL) {
        return n;
    }
    words[n] = (char *)(uintptr_t)flag;
    words[n + 1] = (char *)(uintptr_t)value;
    return n + 2;
}

int server_flags(const struct cli *c, char *words[8])
{
    int n = add(words, 0, "--config", c->opt.config);
    n = add(words, n, "--data-dir", c->opt.data_dir);
    n = add(words, n, "--node-id", c->opt.node_id);
    return add(words, n, "--cluster-nodes", c->opt.cluster_nodes);
}

int cmd_restore(struct cli *c)
{
    struct buf told = {0}, error = {0};
    char *words[8];
    int n = server_flags(c, words), code = c->offline->restore(c->argv[0], n, words, &told, &error);
    if (told.len > 0 && !c->opt.quiet) {
        fwrite(told.ptr, 1, told.len, c->out);
    }
    if (code != CLI_OK) {
        fprintf(c->err, "synaxis: restore: %.*s\n", (int)error.len, (const char *)error.ptr);
    }
    buf_fini(&told);
    buf_fini(&error);
    return code;
}
