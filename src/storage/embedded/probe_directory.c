/* Implements the store operations that run before store_open, when the caller does not yet know the settings with which
 * the data directory was created. */
#include "storage/embedded/embedded.h"
#include "storage/embedded/embedded_private.h"
#include "storage/embedded/cluster_meta_file.h"

#include <errno.h>

int64_t embedded_peek(const void *at, struct buf *cluster_meta)
{
    const struct files *f = at;
    struct identity id;
    int err;
    enum identity_result result = identity_read(f, &id, &err);
    int64_t groups = result == IDENTITY_IO ? err : 0;
    if (result == IDENTITY_OK && id.floor > 0) {
        err = cluster_meta_read(f, cluster_meta);
        groups = err == 0 || err == -EBADMSG ? (int64_t)id.groups : err; /* store_open reports a wrong checksum. */
    }
    identity_fini(&id);
    return groups;
}

int embedded_reinit(const void *at, uint64_t cluster_key, uint32_t groups)
{
    const struct files *f = at;
    struct identity id;
    int err = 0;
    if (identity_read(f, &id, &err) == IDENTITY_OK) {
        id.cluster_key = cluster_key;
        id.groups = groups;
        /* The floor is the block number that the log is known to have reached. The value 0 marks the store's creation
         * as unfinished, so store_open deletes its files and creates it again. */
        id.floor = 0;
        err = identity_write(f, &id);
    }
    identity_fini(&id);
    return err;
}

int embedded_rename(const struct files *f, node_id_t self, slice_t name)
{
    struct identity id;
    int err = -EIO;
    if (identity_read(f, &id, &err) == IDENTITY_OK) {
        id.self = self;
        buf_clear(&id.node_name);
        buf_append_slice(&id.node_name, name);
        id.floor = 0; /* store_open creates the store again. */
        err = identity_write(f, &id);
    }
    identity_fini(&id);
    return err;
}
