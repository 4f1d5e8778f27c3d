/* Writes the RDB file of an export (rdb_file.h). */
#include "cli/export/rdb_file.h"

#include "cli/cli.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { BLOCK_BYTES = 256 * 1024, SPILL_BYTES = 4 * 1024 * 1024 };

/* Stops the export after a failed function of backup_file.h. */
static void check_output(struct rdb_file *f, bool ok)
{
    if (!ok) {
        import_stop(f->report, CLI_FAILED, "%s", f->output.why);
    }
}

/* Stops the export after a failed system call. Returns `ok`. */
static bool check_call(struct rdb_file *f, bool ok)
{
    return ok || import_stop(f->report, CLI_FAILED, "cannot write %s: %s", f->output.name, strerror(errno));
}

static void flush(struct rdb_file *f)
{
    check_output(f, import_stopped(f->report) || backup_file_write(&f->output, buf_slice(&f->unwritten)));
    buf_clear(&f->unwritten);
}

void rdb_file_open(struct rdb_file *f, struct import_report *report, const char *path)
{
    struct stat status;
    *f = (struct rdb_file){.report = report, .output.fd = -1, .database = UINT32_MAX};
    if (strcmp(path, "-") == 0 || (stat(path, &status) == 0 && !S_ISREG(status.st_mode))) {
        import_stop(report, CLI_USAGE, "%s must be a regular file, because its header is written last", path);
        return;
    }
    check_output(f, backup_file_open(&f->output, path));
    /* Until the header is written, no server accepts the file. */
    buf_append(&f->unwritten, (const char[RDB_HEADER_BYTES]){0}, RDB_HEADER_BYTES);
}

static FILE *open_spill_file(const struct rdb_file *f)
{
    char path[sizeof f->output.temporary + sizeof "XXXXXX"];
    snprintf(path, sizeof path, "%sXXXXXX", f->output.temporary);
    int fd = mkstemp(path);
    FILE *file = fd >= 0 && unlink(path) == 0 ? fdopen(fd, "w+") : NULL;
    if (fd >= 0 && file == NULL) {
        close(fd);
    }
    return file;
}

void rdb_file_spill(struct rdb_file *f, struct file_value *value)
{
    struct buf *body = &value->rdb.body;
    if (body->len >= SPILL_BYTES && value->rdb.type != RDB_HASH) {
        value->spilled = value->spilled != NULL ? value->spilled : open_spill_file(f);
        check_call(f, value->spilled != NULL && fwrite(body->ptr, body->len, 1, value->spilled) == 1);
        buf_clear(body);
    }
}

void rdb_file_put(struct rdb_file *f, uint32_t database, slice_t name, uint64_t expires_ms, struct file_value *value)
{
    struct buf *out = &f->unwritten;
    rdb_value_end(&value->rdb);
    f->version = value->rdb.version > f->version ? value->rdb.version : f->version;
    if (database != f->database) {
        f->database = database;
        rdb_put_database(out, database);
    }
    rdb_put_key(out, name, expires_ms, &value->rdb);
    bool more = value->spilled != NULL && check_call(f, fseek(value->spilled, 0, SEEK_SET) == 0);
    while (more) {
        flush(f);
        out->len = fread(buf_reserve(out, BLOCK_BYTES), 1, BLOCK_BYTES, value->spilled);
        more = check_call(f, !ferror(value->spilled)) && out->len == BLOCK_BYTES;
    }
    buf_append_slice(out, buf_slice(&value->rdb.body));
    if (out->len >= BLOCK_BYTES) {
        flush(f);
    }
}

void file_value_fini(struct file_value *value)
{
    rdb_value_fini(&value->rdb);
    if (value->spilled != NULL) {
        fclose(value->spilled);
        value->spilled = NULL;
    }
}

/* The version is known only at the end, and the checksum covers it, so the file is read once more. */
static void write_header_and_end(struct rdb_file *f)
{
    struct buf *block = &f->unwritten;
    uint64_t checksum = 0;
    rdb_put_header(block, f->version);
    bool ok = check_call(f, pwrite(f->output.fd, block->ptr, block->len, 0) == RDB_HEADER_BYTES);
    buf_clear(block);
    for (uint64_t at = 0; ok && at < f->output.bytes;) {
        ssize_t n = pread(f->output.fd, buf_reserve(block, BLOCK_BYTES), BLOCK_BYTES, (off_t)at);
        ok = check_call(f, n > 0);
        checksum = rdb_checksum(checksum, slice_of(block->ptr, ok ? (size_t)n : 0));
        at += (uint64_t)n;
    }
    rdb_put_end(block, checksum);
    flush(f);
}

void rdb_file_close(struct rdb_file *f)
{
    flush(f);
    if (!import_stopped(f->report)) {
        write_header_and_end(f);
    }
    check_output(f, import_stopped(f->report) || backup_file_finish(&f->output));
    backup_file_close(&f->output);
    buf_fini(&f->unwritten);
}
