/* See offline.h. The directory says itself whose it is and how its cluster was created, so nobody has to know its
 * settings. */
#include "io/offline.h"

#include "io/files_over.h"
#include "io/server.h"
#include "nodes/base_node/renew.h"
#include "nodes/base_node/restore.h"
#include "nodes/queue_node/log/queue_log_verify.h"
#include "storage/embedded/embedded.h"
#include "storage/verify.h"
#include "utils/assert.h"

#include <stdio.h>

enum { SEGMENT_BYTES = 16 * 1024 * 1024, HOLD_BYTES = 1024 * 1024 };

/* Which settings the cluster has for ever: of KNOWN, or (3d04532 wrote none) its GROUPS alone. */
static bool take_created(struct offline *o, uint32_t groups, slice_t known, struct config *as, struct buf *error)
{
    struct config_input in = {0};
    struct buf lines = {0};
    bool ok = config_load(&o->config, &in, error);
    buf_printf(&lines, "GROUPS=%u\n", groups);
    slice_t created = node_known_created(known);
    created = created.len > 0 ? created : buf_slice(&lines);
    ok = ok && config_take_fixed(&o->config, created, error) && (as == NULL || config_take_fixed(as, created, error));
    buf_fini(&lines);
    return ok;
}

/* A group whose snapshot is damaged has no state that could be restored. */
static void verify_snapshots(struct offline *o)
{
    for (uint32_t g = 0; g < o->recovered.n_groups; g++) {
        struct store_group *sg = &o->recovered.groups[g];
        if (sg->snapshot_index > 0 &&
            !store_verify_snapshot(o->store, g, sg->snapshot_index, queue_log_check_bytes, &o->recovered.damage)) {
            sg->exists = false;
            sg->snapshot_index = sg->first_index = 0;
            sg->n_entries = 0;
        }
    }
}

static void take_identity(struct offline *o, const struct offline_as *as)
{
    struct node_member *self = &o->options.members[0];
    slice_t name = buf_slice(&o->recovered.node_name);
    server_node_options(as != NULL ? as->config : &o->config, &o->options);
    if (as == NULL) {
        self->id = o->options.self = o->recovered.self;
        snprintf(self->name, sizeof self->name, "%.*s", (int)name.len, (const char *)name.ptr);
    } else {
        node_renew_options(&o->options, node_known_created(buf_slice(&o->recovered.known)));
    }
    keys_none(&o->keys);
    o->options.crypto = &o->keys.crypto;
    o->options.node_uuid = o->recovered.node_uuid;
    o->options.incarnation = o->recovered.incarnation;
    o->options.log_blocks = o->recovered.blocks;
    o->options.fresh = o->recovered.fresh;
}

static uint64_t highest_index(const struct store_recovery *r)
{
    uint64_t highest = 0;
    for (uint32_t g = 0; g < r->n_groups; g++) {
        uint64_t last = r->groups[g].first_index + r->groups[g].n_entries;
        highest = last > highest ? last : highest;
    }
    return highest;
}

static enum store_status restore(struct offline *o, struct offline_as *as, struct buf *error)
{
    struct store_options so = {.self = 1,
                               .node_name = SLICE_LIT("-"),
                               .groups = (uint32_t)config_number(&o->config, SETTING_GROUPS),
                               .segment_bytes = SEGMENT_BYTES,
                               .hold_bytes = HOLD_BYTES,
                               .backlog_check = queue_log_check_bytes,
                               .salvage = true};
    enum store_status st = store_open(&o->place, &so, &o->store, &o->recovered, error);
    if (st != STORE_OK) {
        return st;
    }
    verify_snapshots(o);
    take_identity(o, as);
    if (as != NULL && as->choose_index(highest_index(&o->recovered), &as->index, error) != 0) {
        return STORE_MISMATCH;
    }
    if (as != NULL) {
        buf_clear(&o->recovered.known); /* the members of the old cluster */
    }
    o->node = node_new(&o->options, &o->recovered, 1, 1);
    if (as != NULL) {
        node_renew_begin(o->node, as->cluster_id, as->index);
    }
    st = node_restore(o->node, o->store, &o->recovered, error);
    return st == STORE_OK ? node_restore_rest(o->node, o->store, &o->recovered, error) : st;
}

enum store_status offline_open(struct offline *o, const char *dir, int scratch, struct offline_as *as,
                               struct buf *error)
{
    struct buf known = {0};
    *o = (struct offline){0};
    enum store_status st = files_over_open(dir, scratch, &o->files, error);
    if (st != STORE_OK) {
        return st;
    }
    o->place = embedded_place(&o->files);
    uint32_t groups = store_peek(&o->place, &known);
    if (groups == 0) {
        buf_printf(error, "%s: its IDENTITY is damaged, of a newer program, or of a node that has begun nothing", dir);
        st = STORE_CORRUPT;
    } else if (!take_created(o, groups, buf_slice(&known), as != NULL ? as->config : NULL, error)) {
        st = STORE_MISMATCH;
    }
    buf_fini(&known);
    return st == STORE_OK ? restore(o, as, error) : st;
}

void offline_close(struct offline *o)
{
    if (o->node != NULL) {
        node_free(o->node);
    }
    store_recovered_free(&o->recovered);
    store_abandon(o->store);
    if (o->files.ctx != NULL) {
        files_over_close(&o->files);
    }
    config_fini(&o->config);
}
