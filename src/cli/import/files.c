/* Opens and unpacks the files of an import, and creates temporary files (files.h). */
#include "cli/import/files.h"

#include "cli/cli.h"
#include "utils/array.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

enum { BLOCK_BYTES = 64 * 1024 };

const char *import_temporary_directory(void)
{
    const char *directory = getenv("TMPDIR");
    return directory != NULL && directory[0] != '\0' ? directory : "/var/tmp";
}

int import_temporary_file(void)
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/synaxis-import-XXXXXX", import_temporary_directory());
    int fd = mkostemp(path, O_CLOEXEC);
    if (fd >= 0) {
        unlink(path);
    }
    return fd;
}

bool import_stop_at_temporary_file(struct import_report *report)
{
    return import_stop(report, CLI_FAILED,
                       "cannot write a temporary file in %s: %s; set TMPDIR to a directory with enough room",
                       import_temporary_directory(), strerror(errno));
}

bool import_write_at(int fd, off_t *at, slice_t bytes)
{
    while (bytes.len > 0) {
        ssize_t n = pwrite(fd, bytes.ptr, bytes.len, *at);
        if (n < 0) {
            return false;
        }
        *at += n;
        bytes = slice_of(bytes.ptr + n, bytes.len - (size_t)n);
    }
    return true;
}

bool input_files_add(struct input_files *files, const char *path)
{
    bool is_stdin = strcmp(path, "-") == 0;
    struct input_file file = {.fd = is_stdin ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)};
    if (file.fd >= 0) {
        snprintf(file.name, sizeof file.name, "%s", is_stdin ? "standard input" : path);
        *array_push(files->list, files->n, files->cap) = file;
    }
    return file.fd >= 0;
}

void input_files_close(struct input_files *files)
{
    for (uint32_t i = 0; i < files->n; i++) {
        close(files->list[i].fd);
    }
    free(files->list);
}

/* zlib passes on data that is not compressed as it is. */
static bool copy_unpacked(struct import_report *report, gzFile in, const struct input_file *out)
{
    uint8_t block[BLOCK_BYTES];
    off_t size = 0;
    int error = Z_OK;
    for (int n; (n = gzread(in, block, sizeof block)) > 0;) {
        if (!import_write_at(out->fd, &size, slice_of(block, (size_t)n))) {
            return import_stop_at_temporary_file(report);
        }
        import_show_status(report, "buffering the input, %.1f MB", (double)size / 1e6);
    }
    gzerror(in, &error);
    return error == Z_OK ||
           import_stop(report, CLI_FAILED, "cannot read %s: %s. Nothing was imported; copy the file again", out->name,
                       error == Z_ERRNO ? strerror(errno) : "its gzip data is truncated or corrupt");
}

bool input_file_unpack(struct import_report *report, struct input_file *file)
{
    struct stat status;
    char magic[2];
    if (fstat(file->fd, &status) != 0 ||
        !(S_ISREG(status.st_mode) || S_ISFIFO(status.st_mode) || S_ISSOCK(status.st_mode))) {
        return import_stop(report, CLI_USAGE, "%s must be a regular file or a pipe", file->name);
    }
    if (S_ISREG(status.st_mode) &&
        (pread(file->fd, magic, sizeof magic, 0) != sizeof magic || memcmp(magic, "\x1f\x8b", sizeof magic) != 0)) {
        return true;
    }
    gzFile in = gzdopen(file->fd, "rb");
    if (in == NULL) {
        return import_stop(report, CLI_FAILED, "cannot read %s: %s", file->name, strerror(errno));
    }
    file->fd = import_temporary_file();
    bool copied = file->fd >= 0 ? copy_unpacked(report, in, file) : import_stop_at_temporary_file(report);
    gzclose(in);
    return copied;
}
