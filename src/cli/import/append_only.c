/* Reads manifests and the commands of append-only files (append_only.h). It accepts the same damage as Redis with its
 * default of "aof-load-truncated yes": only the last file may end within a command or a transaction. */
#include "cli/import/append_only.h"

#include "cli/cli.h"
#include "cli/import/follow/replay.h"
#include "utils/number.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <sys/stat.h>
#include <unistd.h>

enum { READ_BYTES = 256 * 1024, LINE_BYTES = 1024 };

/* --- The manifest */

struct manifest {
    struct snapshot *snapshot;
    char path[PATH_MAX];
    int64_t sequence; /* of the latest incremental file */
    bool has_base;
};

bool append_only_is_directory(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && (S_ISDIR(status.st_mode) || fnmatch("*.manifest", path, 0) == 0);
}

static bool find_manifest(struct manifest *m, const char *path)
{
    uint32_t found = 0;
    DIR *directory = opendir(path);
    snprintf(m->path, sizeof m->path, "%s", path);
    if (directory == NULL) {
        return true; /* The path names the manifest itself, or opening it fails too. */
    }
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL;) {
        if (fnmatch("*.manifest", entry->d_name, FNM_PERIOD) == 0 && fnmatch("temp-*", entry->d_name, 0) != 0) {
            snprintf(m->path, sizeof m->path, "%s/%s", path, entry->d_name);
            found++;
        }
    }
    closedir(directory);
    return found == 1 || import_stop(&m->snapshot->im->report, CLI_USAGE, "%s has %s", path,
                                     found > 1 ? "several manifests; name one of them"
                                               : "no manifest; name Redis' appendonlydir, or a regular file");
}

static slice_t line_field(const struct resp_parser *line, const char *name)
{
    for (uint32_t i = 0; i + 1 < line->argc; i += 2) {
        if (slice_ieq(line->argv[i], name)) {
            return line->argv[i + 1];
        }
    }
    return WORD("");
}

/* Opens the file of a line such as "file NAME seq 1 type b". The types are base, incremental and history. */
static bool open_listed_file(struct manifest *m, const struct resp_parser *line)
{
    struct input_files *files = &m->snapshot->files;
    slice_t name = line_field(line, "file"), type = line_field(line, "type");
    bool is_base = slice_ieq(type, "b");
    int64_t sequence;
    if (name.len == 0 || memchr(name.ptr, '/', name.len) != NULL || !number_parse(line_field(line, "seq"), &sequence)) {
        return false;
    }
    if (is_base ? m->has_base : !slice_ieq(type, "i") || sequence <= m->sequence) {
        return slice_ieq(type, "h");
    }
    char path[PATH_MAX + LINE_BYTES];
    const char *slash = strrchr(m->path, '/');
    snprintf(path, sizeof path, "%.*s/%.*s", slash != NULL ? (int)(slash - m->path) : 1, slash != NULL ? m->path : ".",
             (int)name.len, (const char *)name.ptr);
    if (!input_files_add(files, path)) {
        return import_stop(&m->snapshot->im->report, CLI_FAILED,
                           "cannot open %s, which the manifest lists: %s. Copy the whole directory while Redis is not "
                           "rewriting it",
                           path, strerror(errno));
    }
    if (is_base) {
        struct input_file base = files->list[files->n - 1];
        memmove(files->list + 1, files->list, (files->n - 1) * sizeof base);
        files->list[0] = base;
        m->has_base = true;
    } else {
        m->sequence = sequence;
    }
    return true;
}

bool append_only_open_directory(struct snapshot *s, const char *path)
{
    static const struct resp_limits LIMITS = {.args_max = LINE_BYTES,
                                              .bulk_bytes_max = LINE_BYTES,
                                              .inline_bytes_max = LINE_BYTES,
                                              .command_bytes_max = READ_BYTES};
    struct manifest m = {.snapshot = s};
    FILE *file = find_manifest(&m, path) ? fopen(m.path, "re") : NULL;
    if (file == NULL) {
        return import_stop(&s->im->report, CLI_USAGE, "cannot open %s: %s", m.path, strerror(errno));
    }
    /* A line is quoted like an inline command. */
    struct resp_parser parser;
    resp_parser_init(&parser, &LIMITS);
    bool valid = true;
    for (char line[LINE_BYTES]; valid && fgets(line, sizeof line, file) != NULL;) {
        const char *reason;
        size_t used;
        valid = line[0] == '#' ||
                (resp_parse(&parser, slice_str(line), &used, &reason) == RESP_OK && open_listed_file(&m, &parser));
    }
    valid = valid && !ferror(file) && s->files.n > 0;
    resp_parser_fini(&parser);
    fclose(file);
    s->files.has_manifest = true;
    return valid ||
           import_stop(&s->im->report, CLI_FAILED, "%s is not a valid manifest; copy the directory again", m.path);
}

/* --- Commands */

/* Parses a command, or an annotation such as "#TS:1700000000", which yields no arguments. */
static enum resp_status parse_record(struct resp_parser *parser, slice_t in, size_t *used, const char **reason)
{
    if (in.ptr[0] == '*') {
        return resp_parse(parser, in, used, reason);
    }
    const uint8_t *end = memchr(in.ptr, '\n', in.len);
    parser->argc = 0;
    *reason = "no command begins there";
    *used = end != NULL ? (size_t)(end + 1 - in.ptr) : 0;
    if (in.ptr[0] != '#' || (end == NULL && in.len > LINE_BYTES)) {
        return RESP_BAD;
    }
    return end != NULL ? RESP_OK : RESP_MORE;
}

/* Appends the next bytes to `in`, which begins at `offset`. Returns false if there are none. */
static bool read_more(struct import_report *report, const struct input_file *file, struct buf *in, off_t offset)
{
    off_t from = offset + (off_t)in->len, left = file->commands_end - from;
    if (left <= 0) {
        return false;
    }
    ssize_t n = pread(file->fd, buf_reserve(in, READ_BYTES), left < READ_BYTES ? (size_t)left : READ_BYTES, from);
    if (n <= 0) {
        return import_stop(report, CLI_FAILED, "cannot read %s: %s", file->name,
                           n < 0 ? strerror(errno) : "it has shrunk during the import");
    }
    in->len += (size_t)n;
    import_show_status(report, "reading commands, %.1f of %.1f MB", (double)from / 1e6,
                       (double)file->commands_end / 1e6);
    return true;
}

off_t append_only_read(struct import_report *report, const struct input_file *file, append_only_handler handler,
                       void *arg)
{
    struct resp_parser parser;
    struct buf in = {0};
    size_t parsed = 0;
    off_t offset = file->commands_from;
    resp_parser_init(&parser, &REPLAY_LIMITS);
    for (bool more = true; more && !import_stopped(report);) {
        size_t used = 0;
        const char *reason = "";
        enum resp_status status =
            parsed < in.len ? parse_record(&parser, slice_of(in.ptr + parsed, in.len - parsed), &used, &reason)
                            : RESP_MORE;
        if (status == RESP_OK) {
            parsed += used;
            offset += (off_t)used;
            more = parser.argc == 0 || handler(arg, parser.argv, parser.argc, offset);
        } else if (status == RESP_MORE) {
            if (parsed > 0) {
                buf_consume(&in, parsed);
                parsed = 0;
            }
            more = read_more(report, file, &in, offset);
        } else {
            import_stop(report, CLI_FAILED,
                        "%s has an invalid or oversized command at byte %jd (%s); examine it with redis-check-aof",
                        file->name, (intmax_t)offset, reason);
        }
    }
    resp_parser_fini(&parser);
    buf_fini(&in);
    return offset;
}

/* --- The first pass */

struct log_check {
    struct snapshot *snapshot;
    /* The offset after the latest command that has left no transaction open. */
    off_t complete;
    bool in_transaction, has_swaps, has_select, has_functions;
    bool is_named[MAPPED_DATABASES]; /* by SELECT or SWAPDB, or as the default */
    /* For each database, the number that its keys had before the first SWAPDB. */
    struct database_map origins;
};

static bool note_command(void *arg, slice_t *argv, uint32_t argc, off_t end)
{
    struct log_check *c = arg;
    bool swaps = slice_ieq(argv[0], "SWAPDB");
    int64_t number;
    for (uint32_t i = 1; i < argc && (swaps || slice_ieq(argv[0], "SELECT")); i++) {
        if (number_parse(argv[i], &number) && number >= 0 && number < MAPPED_DATABASES) {
            c->is_named[number] = true;
        }
    }
    c->has_select |= slice_ieq(argv[0], "SELECT");
    c->is_named[0] |= !c->has_select;
    c->has_swaps |= swaps;
    c->has_functions |= slice_ieq(argv[0], "FUNCTION");
    c->in_transaction = slice_ieq(argv[0], "MULTI") || (c->in_transaction && !slice_ieq(argv[0], "EXEC"));
    if (!c->in_transaction) {
        c->complete = end;
        c->snapshot->has_commands |= !slice_ieq(argv[0], "SELECT");
    }
    return true;
}

/* An invalid SWAPDB is left to the replay, which refuses it. */
static bool note_swap(void *arg, slice_t *argv, uint32_t argc, off_t end)
{
    int64_t a, b;
    (void)end;
    if (argc >= 3 && slice_ieq(argv[0], "SWAPDB") && number_parse(argv[1], &a) && number_parse(argv[2], &b)) {
        database_map_swap(arg, (uint64_t)a, (uint64_t)b);
    }
    return true;
}

static void check_commands(struct log_check *c, struct input_file *file, bool is_last)
{
    struct import_report *report = &c->snapshot->im->report;
    off_t size = file->commands_end = lseek(file->fd, 0, SEEK_END);
    c->complete = file->commands_from;
    bool truncated = append_only_read(report, file, note_command, c) < size || c->in_transaction;
    file->commands_end = c->complete;
    if (truncated && !is_last) {
        import_stop(report, CLI_FAILED, "%s is truncated, and later files depend on it; copy the directory again",
                    file->name);
    } else if (truncated && !import_stopped(report)) {
        import_report_left_out(report, NULL,
                               "%s is truncated: its last %jd bytes are an incomplete command or transaction, which is "
                               "left out, as in Redis",
                               file->name, (intmax_t)(size - c->complete));
    }
    if (c->has_swaps) {
        append_only_read(report, file, note_swap, &c->origins);
    }
}

static void classify(struct snapshot *s, struct input_file *file)
{
    char first = 0;
    const char *name = basename(file->name);
    bool listed = s->files.has_manifest, is_empty = pread(file->fd, &first, 1, 0) == 0;
    file->is_append_only = listed || strstr(name, ".aof") != NULL;
    file->lacks_snapshot =
        first == '*' || first == '#' || (file->is_append_only && is_empty) || (listed && file > s->files.list);
    file->is_append_only |= file->lacks_snapshot;
    bool is_part = !file->lacks_snapshot && snapshot_find_commands(s, file);
    if (!listed && (is_part || fnmatch("*.[0-9]*.base.*", name, 0) == 0 || strstr(name, ".incr.aof") != NULL)) {
        import_report_left_out(&s->im->report, NULL,
                               "%s is only a part of an append-only directory, and lacks the writes in its "
                               "other files. To get all data, import the directory",
                               file->name);
    }
}

bool append_only_check(struct snapshot *s)
{
    struct import_report *report = &s->im->report;
    struct log_check c = {.snapshot = s};
    database_map_init(&c.origins);
    for (uint32_t i = 0; i < s->files.n && !import_stopped(report) && input_file_unpack(report, &s->files.list[i]);
         i++) {
        struct input_file *file = &s->files.list[i];
        classify(s, file);
        if (file->is_append_only) {
            check_commands(&c, file, i + 1 == s->files.n);
        }
    }
    if (c.has_functions) {
        import_report_left_out(report, NULL, "the source has run FUNCTION; functions are not copied");
    }
    for (uint32_t i = 0; i < MAPPED_DATABASES; i++) {
        uint64_t to = import_target_database(s->im, i); /* No swap is applied yet. */
        if (c.is_named[i] && to < DATABASES) {
            s->is_written[to] = true;
        }
    }
    for (uint32_t i = 0; i < MAPPED_DATABASES; i++) {
        s->im->final_databases.numbers[c.origins.numbers[i]] = i;
    }
    return !import_stopped(report);
}
