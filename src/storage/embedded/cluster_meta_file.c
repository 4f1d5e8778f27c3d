/* Encodes the file KNOWN: u32 magic, u32 length, the metadata, and a u32 CRC32C of everything before it.
 * nodes/base_node/membership/cluster_meta.c interprets the metadata. A release that only knows cluster version 1
 * ignores the file. */
#include "storage/embedded/cluster_meta_file.h"

#include "storage/embedded/identity.h"
#include "utils/crc32c.h"

#include <errno.h>

enum {
    CLUSTER_META_MAGIC = 0x4b4e5953 /* "SYNK" */,
    CLUSTER_META_BYTES_MAX = 128 * 1024,
    CLUSTER_META_FRAME_BYTES = 12
};

int cluster_meta_read(const struct files *f, struct buf *out)
{
    int fd = f->open(f->ctx, "KNOWN", false);
    if (fd < 0) {
        return fd == -ENOENT ? 0 : fd;
    }
    struct buf all = {0};
    ssize_t n = f->pread(f->ctx, fd, buf_reserve(&all, CLUSTER_META_BYTES_MAX), CLUSTER_META_BYTES_MAX, 0);
    f->close(f->ctx, fd);
    int err = n < 0 ? (int)n : -EBADMSG;
    if (n >= CLUSTER_META_FRAME_BYTES && le32_get(all.ptr) == CLUSTER_META_MAGIC) {
        size_t len = le32_get(all.ptr + 4);
        if (len == (size_t)n - CLUSTER_META_FRAME_BYTES && crc32c(0, all.ptr, len + 8) == le32_get(all.ptr + len + 8)) {
            buf_append(out, all.ptr + 8, len);
            err = 0;
        }
    }
    buf_fini(&all);
    return err;
}

int cluster_meta_write(const struct files *f, slice_t body)
{
    if (body.len > CLUSTER_META_BYTES_MAX - CLUSTER_META_FRAME_BYTES) {
        return -EFBIG;
    }
    struct buf b = {0};
    buf_put_u32(&b, CLUSTER_META_MAGIC);
    buf_put_bytes(&b, body);
    buf_put_u32(&b, crc32c(0, b.ptr, b.len));
    int err = file_replace(f, "KNOWN", buf_slice(&b));
    buf_fini(&b);
    return err;
}
