/* Handles the destination of `synaxis backup` (backup_target.h). */
#include "cli/backup/backup_target.h"

#include "cli/cli.h"
#include "cli/cli_output.h"
#include "communication/resp.h"

int backup_target_check(struct cli *c)
{
    const char *mistake = NULL;
    if (c->opt.retire != NULL && (c->opt.follow || c->opt.dir != NULL || c->argc > 0)) {
        mistake = "--retire takes only the ID that synaxis status shows";
    } else if (!c->opt.follow && (c->opt.min_free != 0 || c->opt.max_size != 0)) {
        mistake = "--min-free and --max-size need --follow";
    } else if (c->opt.follow && (c->opt.dir != NULL || c->opt.keep > 0 || c->opt.verify)) {
        mistake = "--follow takes its directory as the operand, and cannot be combined with --dir, --keep or --verify";
    } else if (c->opt.follow && (c->argc == 0 || strcmp(c->argv[0], "-") == 0)) {
        mistake = "--follow needs a directory";
    } else if (!c->opt.follow && c->opt.retain_ms != 0) {
        mistake = "--retain needs --follow";
    } else if (c->opt.dir == NULL && c->opt.keep > 0) {
        mistake = "--keep needs --dir";
    } else if (c->opt.dir == NULL && c->argc == 0 && c->opt.retire == NULL) {
        mistake = "too few operands: name a file, or a directory with --dir";
    } else if (c->opt.dir != NULL && c->argc > 0) {
        mistake = "name either a file or --dir, not both";
    } else {
        return CLI_OK;
    }
    fprintf(c->err, "synaxis: backup: %s\n  usage: synaxis backup [options] %s\n", mistake, c->command->operands);
    return CLI_USAGE;
}

int backup_target_open(struct cli *c, slice_t settings, struct backup_directory *directory, struct backup_file *file)
{
    struct resp_value v;
    slice_t cluster_id = resp_map_get(settings, "cluster_id", &v) ? v.str : SLICE_NONE;
    if (c->opt.dir != NULL && !backup_directory_open(directory, c->opt.dir, cluster_id)) {
        fprintf(c->err, "synaxis: backup: %s\n", directory->why);
        return CLI_IO;
    }
    if (!backup_file_open(file, c->opt.dir != NULL ? directory->file : c->argv[0])) {
        fprintf(c->err, "synaxis: backup: %s\n", file->why);
        return CLI_IO;
    }
    return CLI_OK;
}

static void notify(struct cli *c, struct resp_client *client, const char *whose)
{
    const slice_t command[] = {SLICE_LIT("CLUSTER.BACKUP"), SLICE_LIT("DONE")};
    slice_t reply = SLICE_NONE;
    bool answered = resp_call(client, now_ms() + c->opt.timeout_ms, command, 2, &reply) == CALL_OK;
    if (c->opt.quiet || (answered && resp_error_word(reply).len == 0)) {
        return;
    }
    fprintf(c->err, "synaxis: backup: the backup is complete, but %s metrics will not show it: ", whose);
    if (!answered) {
        output_text(c->err, slice_str(client->why));
    } else {
        output_text(c->err, slice_of(reply.ptr + 1, reply.len - 3));
    }
    fputc('\n', c->err);
}

/* Under PBFT a node does not believe its peers that a backup was made. */
static void notify_each(struct cli *c, const struct resp_client *all)
{
    for (uint32_t i = 0; i < all->n_endpoints; i++) {
        struct resp_client one;
        resp_client_init(&one, &all->endpoints[i], 1, all->login);
        notify(c, &one, "one node's");
        resp_client_fini(&one);
    }
}

int backup_target_completed(struct cli *c, struct resp_client *client, bool pbft, struct backup_directory *directory)
{
    if (pbft) {
        notify_each(c, client);
    } else {
        notify(c, client, "the nodes'");
    }
    if (c->opt.keep == 0) {
        return CLI_OK;
    }
    bool pruned = backup_directory_prune(directory, c->opt.keep);
    if (directory->deleted > 0 && !c->opt.quiet) {
        fprintf(c->err, "deleted %u old backup%s\n", directory->deleted, directory->deleted == 1 ? "" : "s");
    }
    if (!pruned) {
        fprintf(c->err, "synaxis: backup: the backup is complete, but old files remain: %s\n", directory->why);
    }
    return pruned ? CLI_OK : CLI_IO;
}
