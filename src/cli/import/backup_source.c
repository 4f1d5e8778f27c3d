/* Makes a backup or an archive the source of an import, by converting the selected keys to a temporary RDB file. */
#include "cli/backup/cli_offline.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/import/snapshot.h"
#include "communication/archive_codec.h"
#include "communication/backup_codec.h"
#include "utils/array.h"

#include <dirent.h>
#include <sys/stat.h>

struct conversion {
    struct import *im;
    struct input_file file;
    off_t size;
    uint64_t keys;
};

bool import_is_backup(const char *path)
{
    struct stat status;
    char head[BACKUP_HEAD_BYTES + sizeof BACKUP_MAGIC] = {0};
    bool found = false;
    DIR *directory = opendir(path);
    if (directory != NULL) {
        for (const struct dirent *entry; !found && (entry = readdir(directory)) != NULL;) {
            found = archive_parse_name(entry->d_name, &(struct archive_file){0});
        }
        closedir(directory);
    }
    /* Reading from a pipe would take the bytes away from the import. */
    FILE *file = stat(path, &status) == 0 && S_ISREG(status.st_mode) ? fopen(path, "re") : NULL;
    if (file != NULL) {
        found = fread(head, sizeof head - 1, 1, file) == 1 && strcmp(head + BACKUP_HEAD_BYTES, BACKUP_MAGIC) == 0;
        fclose(file);
    }
    return found;
}

static bool select_key(void *arg, uint32_t database, slice_t name)
{
    struct conversion *v = arg;
    bool selected = import_selects(v->im, database, name) && !import_is_staging_key(name);
    v->keys += selected;
    return selected;
}

static bool write_bytes(void *arg, slice_t bytes)
{
    struct conversion *v = arg;
    return import_write_at(v->file.fd, &v->size, bytes) || import_stop_at_temporary_file(&v->im->report);
}

static void report_omission(void *arg, uint32_t database, slice_t name, const char *reason)
{
    struct import *im = ((struct conversion *)arg)->im;
    if (import_selects(im, database, name)) {
        im->report.database = database;
        import_report_key(&im->report, OUTCOME_LEFT_OUT, name, reason);
    }
}

bool import_convert_backup(struct import *im)
{
    const struct cli *c = im->report.cli;
    struct input_files *files = &im->file->files;
    struct conversion v = {.im = im, .file.fd = import_temporary_file()};
    struct restore_options options = {.source = c->argv[0], .check = true};
    struct key_sink sink = {select_key, write_bytes, report_omission, &v, im->source_database};
    struct buf report = {0}, error = {0};
    if (v.file.fd < 0) {
        return import_stop_at_temporary_file(&im->report);
    }
    snprintf(v.file.name, sizeof v.file.name, "%s", options.source);
    *array_push(files->list, files->n, files->cap) = v.file;
    int code = parse_until(c, &options.until_ms, &error);
    code = code == CLI_OK ? c->offline->dump_keys(&options, &sink, &report, &error) : code;
    if (report.len > 0 && !c->opt.quiet) {
        fwrite(report.ptr, 1, report.len, c->err);
    }
    if (code != CLI_OK) {
        import_stop(&im->report, code, "%.*s", (int)error.len, (const char *)error.ptr);
    } else if (v.keys == 0) {
        import_stop(&im->report, CLI_FAILED,
                    "none of the selected keys existed at that time; check --until, --source-db and --match");
    }
    buf_fini(&report);
    buf_fini(&error);
    return !import_stopped(&im->report);
}
