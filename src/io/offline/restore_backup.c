/* Restores and inspects a backup file, or hands an archive to its replay (restore_backup.h). */
#include "io/offline/restore_backup.h"

#include "communication/resp_fields.h"
#include "io/exit_codes.h"
#include "io/offline/archive_replay.h"
#include "io/offline/reseed_common.h"
#include "io/offline/archive_standby.h"
#include "io/offline/instant.h"
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/keyspace/dump_keys.h"

#include <stdlib.h>
#include <sys/stat.h>

int inspect_backup(const char *file, struct buf *reply, struct buf *error)
{
    struct backup_reader s;
    char made[32];
    int code = backup_reader_open(&s, file, error);
    if (code == 0) {
        reseed_format_time(s.wall_ms, made);
        resp_map(reply, 6);
        resp_field_bulk(reply, "backup_of", buf_slice(&s.members));
        resp_field_bulk(reply, "made", slice_str(made));
        resp_field_u64(reply, "cluster_version", s.cluster_version);
        resp_field_u64(reply, "groups_of_cluster", s.groups);
        resp_field_u64(reply, "bytes", s.at);
        resp_field_u64(reply, "damaged", 0);
    }
    backup_reader_close(&s);
    return code;
}

static int restore_archive(const struct restore_options *options, struct buf *report, struct buf *error)
{
    struct archive_replay p = {0};
    if (options->every_node && options->until_ms == 0) {
        buf_append_str(error, "all nodes must be restored to the same time: add --until, as synaxis inspect shows it");
        return EXIT_USAGE;
    }
    int code = restore_open(&p.restore, options, report, error);
    code = code == 0 ? archive_replay_to(&p, options->until_ms) : code;
    deletion_list_report(&p.deletions, report);
    code = code == 0 ? archive_replay_finish(&p) : code;
    archive_replay_close(&p);
    return code;
}

int restore_backup(const struct restore_options *options, struct buf *report, struct buf *error)
{
    struct stat st;
    bool exists = stat(options->source, &st) == 0, needs_archive = options->follow || options->until_ms != 0;
    if (exists ? S_ISDIR(st.st_mode) : needs_archive) {
        return options->follow ? standby_run(options, report, error) : restore_archive(options, report, error);
    }
    if (needs_archive) {
        buf_printf(error, "%s is a file, but --until and --follow need the directory of an archive", options->source);
        return EXIT_USAGE;
    }
    struct restore r;
    int code = restore_open(&r, options, report, error);
    code = code == 0 ? restore_load(&r, options->source) : code;
    code = code == 0 ? restore_finish(&r) : code;
    restore_close(&r);
    return code;
}

/* If a flush of the selected database was replayed, this refuses, or only warns if the operator has chosen the time. */
static int check_replayed_flush(const struct archive_replay *p, int64_t database, struct buf *error)
{
    for (uint32_t i = p->deletions.count; i-- > 0;) {
        const struct deletion *d = &p->deletions.items[i];
        if (d->kind == DELETION_FLUSHALL ||
            (d->kind == DELETION_FLUSHDB && (database < 0 || d->database == database))) {
            if (p->restore.opt.until_ms != 0) {
                buf_append_str(p->restore.report, "warning: --until is after a flush, whose keys will not come back\n");
                return 0;
            }
            buf_printf(error,
                       "the archive ends after a %s, so nothing was imported. For the keys before it, add --until %s; "
                       "for those at the end, add --until %s",
                       DELETION_COMMANDS[d->kind],
                       d->before_ms != 0 ? instant_text(d->before_ms).text : "with a time from synaxis inspect",
                       instant_text(p->reached_ms).text);
            return EXIT_FAILURE;
        }
    }
    return 0;
}

int dump_backup_keys(const struct restore_options *options, const struct key_sink *sink, struct buf *report,
                     struct buf *error)
{
    struct archive_replay p = {.restore = {.opt = *options, .report = report, .error = error, .only_reads = true}};
    struct restore *r = &p.restore;
    struct stat st;
    bool is_archive = stat(options->source, &st) == 0 && S_ISDIR(st.st_mode);
    if (!is_archive && options->until_ms != 0) {
        buf_printf(error, "%s is a file, but --until needs the directory of an archive", options->source);
        return EXIT_USAGE;
    }
    int code = !config_load(&r->config, &(struct config_input){0}, error) ? EXIT_USAGE
               : is_archive                                               ? archive_replay_to(&p, options->until_ms)
                                                                          : restore_load(r, options->source);
    deletion_list_report(&p.deletions, report);
    code = code == 0 ? check_replayed_flush(&p, sink->database, error) : code;
    if (code == 0) {
        uint64_t wall_ms = is_archive ? p.reached_ms : r->complete_ms;
        buf_printf(report, "reading the keys as of %s\n", instant_text(wall_ms).text);
        node_use_store(r->node, r->staged.store);
        code = node_dump_keys(r->node, wall_ms, sink, error) ? 0 : EXIT_DATA;
    }
    archive_replay_close(&p);
    return code;
}
