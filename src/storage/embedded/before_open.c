/* A look at a data directory before it is opened, when its driver does not know yet with which settings it was made. */
#include "storage/embedded/embedded_private.h"
#include "storage/embedded/cluster_meta_file.h"

uint32_t embedded_peek(const void *at, struct buf *cluster_meta)
{
    const struct files *f = at;
    struct identity id;
    int err;
    bool made = identity_read(f, &id, &err) == IDENTITY_OK && id.floor > 0;
    uint32_t groups = made ? id.groups : 0;
    if (made) {
        cluster_meta_read(f, cluster_meta); /* store_open says what is wrong with it */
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
        id.floor = 0; /* as if its creation had not finished: store_open removes what there is and makes it anew */
        err = identity_write(f, &id);
    }
    identity_fini(&id);
    return err;
}
