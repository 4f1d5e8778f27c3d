/* Writes the RDB file of an export (rdb_file.h). */
#include "cli/export/rdb_file.h"

#include "cli/cli.h"
#include "cli/import/files.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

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
    if (!ok && f->fd != f->output.fd) {
        return import_stop_at_temporary_file(f->report);
    }
    return ok || import_stop(f->report, CLI_FAILED, "cannot write %s: %s", f->output.name, strerror(errno));
}

static void flush(struct rdb_file *f)
{
    check_call(f, import_stopped(f->report) || import_write_at(f->fd, &f->size, buf_slice(&f->unwritten)));
    buf_clear(&f->unwritten);
}

static void open_output(struct rdb_file *f, const char *path)
{
    struct stat status;
    bool is_stdout = strcmp(path, "-") == 0 || strcmp(path, "/dev/stdout") == 0;
    f->is_pipe = is_stdout || (stat(path, &status) == 0 && !S_ISREG(status.st_mode));
    if (!f->is_pipe) {
        check_output(f, backup_file_open(&f->output, path));
    } else if (is_stdout ? isatty(STDOUT_FILENO) : !S_ISFIFO(status.st_mode)) {
        import_stop(f->report, CLI_USAGE, "%s must be a regular file or a pipe", is_stdout ? "standard output" : path);
    } else {
        sigaction(SIGPIPE, &(struct sigaction){.sa_handler = SIG_IGN}, NULL);
        f->output.name = is_stdout ? "standard output" : path;
        f->output.fd = is_stdout ? dup(STDOUT_FILENO) : open(path, O_WRONLY | O_CLOEXEC);
        check_call(f, f->output.fd >= 0);
    }
    if (is_stdout) {
        f->report->cli->out = f->report->cli->err; /* The report must not mix with the data. */
    }
}

void rdb_file_open(struct rdb_file *f, struct import_report *report, const char *path)
{
    *f = (struct rdb_file){.report = report, .output.fd = -1, .fd = -1, .database = UINT32_MAX};
    f->is_compressed = fnmatch("*.gz", path, 0) == 0;
    open_output(f, path);
    f->fd = f->is_pipe || f->is_compressed ? import_temporary_file() : f->output.fd;
    check_call(f, f->fd >= 0);
    /* Until the header is written, no server accepts the file. */
    buf_append(&f->unwritten, (const char[RDB_HEADER_BYTES]){0}, RDB_HEADER_BYTES);
}

static FILE *open_spill_file(const struct rdb_file *f)
{
    char path[sizeof f->output.temporary + sizeof "XXXXXX"];
    snprintf(path, sizeof path, "%sXXXXXX", f->output.temporary);
    bool beside_output = f->fd == f->output.fd;
    int fd = beside_output ? mkstemp(path) : import_temporary_file();
    FILE *file = fd >= 0 && (!beside_output || unlink(path) == 0) ? fdopen(fd, "w+") : NULL;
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
    bool ok = check_call(f, pwrite(f->fd, block->ptr, block->len, 0) == RDB_HEADER_BYTES);
    buf_clear(block);
    for (uint64_t at = 0; ok && at < (uint64_t)f->size;) {
        ssize_t n = pread(f->fd, buf_reserve(block, BLOCK_BYTES), BLOCK_BYTES, (off_t)at);
        ok = check_call(f, n > 0);
        checksum = rdb_checksum(checksum, slice_of(block->ptr, ok ? (size_t)n : 0));
        at += (uint64_t)n;
    }
    rdb_put_end(block, checksum);
    flush(f);
}

/* Copies the complete file to the output. In mode T, zlib does not compress. */
static void deliver(struct rdb_file *f)
{
    uint8_t *block = buf_reserve(&f->unwritten, BLOCK_BYTES);
    gzFile out = gzdopen(dup(f->output.fd), f->is_compressed ? "wb" : "wbT");
    bool ok = out != NULL;
    for (off_t at = 0; ok && at < f->size;) {
        ssize_t n = pread(f->fd, block, BLOCK_BYTES, at);
        ok = n > 0 && gzwrite(out, block, (unsigned)n) == n;
        at += n;
    }
    if (gzclose(out) != Z_OK || !ok) {
        import_stop(f->report, CLI_FAILED, "cannot write %s: %s", f->output.name, strerror(errno));
    }
}

void rdb_file_close(struct rdb_file *f)
{
    flush(f);
    if (!import_stopped(f->report)) {
        write_header_and_end(f);
    }
    if (f->fd >= 0 && f->fd != f->output.fd) {
        if (!import_stopped(f->report)) {
            deliver(f);
        }
        close(f->fd);
    }
    check_output(f, import_stopped(f->report) || f->is_pipe || backup_file_finish(&f->output));
    backup_file_close(&f->output);
    buf_fini(&f->unwritten);
}
