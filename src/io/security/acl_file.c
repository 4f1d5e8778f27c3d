/* Implements access to ACL_FILE (acl_file.h). The file contains passwords or their hashes, so it is written with mode
 * 0600. A write replaces it atomically. */
#include "io/security/acl_file.h"

#include "nodes/replicated/access/access_change.h"
#include "utils/limits.h"

#include <errno.h>
#include <fcntl.h>
#include <sodium.h>
#include <stdio.h>
#include <unistd.h>

enum { FILE_BYTES_MAX = 4 * LIMIT_USERS_BYTES, READ_BYTES = 16 * 1024 };

static bool fail_with_errno(struct buf *why)
{
    buf_append_str(why, strerror(errno));
    return false;
}

bool acl_file_read(const char *path, struct buf *out, struct buf *why)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t got = fd < 0 ? -1 : 1;
    while (got > 0 && out->len <= FILE_BYTES_MAX) {
        got = read(fd, buf_reserve(out, READ_BYTES), READ_BYTES);
        out->len += got > 0 ? (size_t)got : 0;
    }
    bool ok = got == 0 || (got < 0 ? fail_with_errno(why) : true);
    if (fd >= 0) {
        close(fd);
    }
    if (ok && out->len > FILE_BYTES_MAX) {
        buf_printf(why, "the file is larger than %d bytes", FILE_BYTES_MAX);
        return false;
    }
    return ok;
}

static bool write_all(int fd, slice_t text)
{
    while (text.len > 0) {
        ssize_t n = write(fd, text.ptr, text.len);
        if (n < 0 && errno != EINTR) {
            return false;
        }
        text = slice_of(text.ptr + (n > 0 ? n : 0), text.len - (size_t)(n > 0 ? n : 0));
    }
    return fsync(fd) == 0;
}

static bool write_file(const char *path, slice_t text, struct buf *why)
{
    char temporary[1100];
    snprintf(temporary, sizeof temporary, "%s.%ld.tmp", path, (long)getpid());
    int fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fail_with_errno(why);
    }
    bool ok = write_all(fd, text) || fail_with_errno(why);
    close(fd);
    ok = ok && (rename(temporary, path) == 0 || fail_with_errno(why));
    if (!ok) {
        unlink(temporary);
    }
    return ok;
}

bool acl_file_open(struct node_acl_file *f, const char *path, bool has_requirepass, struct buf *error)
{
    struct buf why = {0};
    *f = (struct node_acl_file){.path = path, .read = acl_file_read, .write = write_file};
    bool ok = acl_file_read(path, &f->text, &why);
    if (!ok) {
        buf_printf(error, "ACL_FILE=%s cannot be read: %.*s", path, (int)why.len, (const char *)why.ptr);
    } else if (!access_text_check(buf_slice(&f->text), path, has_requirepass, &why)) {
        buf_printf(error, "ACL_FILE: %.*s", (int)why.len, (const char *)why.ptr);
        ok = false;
    } else {
        access_text_fingerprint(buf_slice(&f->text), &f->fingerprint);
    }
    buf_fini(&why);
    return ok;
}

bool acl_file_leaves_default_open(const struct node_acl_file *f)
{
    return access_text_leaves_default_open(buf_slice(&f->text));
}

void acl_file_close(struct node_acl_file *f)
{
    if (f->text.len > 0) {
        sodium_memzero(f->text.ptr, f->text.len);
    }
    buf_fini(&f->text);
    buf_fini(&f->fingerprint);
}
