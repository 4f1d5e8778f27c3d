/* Restores a stopped node from its data directory (offline_node.h). The directory records the node's identity and the
 * settings with which the cluster was created, so the caller need not know them. */
#include "io/offline/offline_node.h"

#include "io/offline/files_overlay.h"
#include "io/server.h"
#include "nodes/base_node/membership/service_layout.h"
#include "nodes/base_node/membership/cluster_meta.h"
#include "nodes/base_node/membership/keyspace_layout.h"
#include "nodes/base_node/membership/processors.h"
#include "nodes/base_node/recovery/reseed.h"
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/queue_node/log/queue_log_verify.h"
#include "storage/embedded/embedded.h"
#include "storage/snapshot_verify.h"

#include <stdio.h>

enum { SEGMENT_BYTES = 16 * 1024 * 1024, HOLD_BYTES = 1024 * 1024 };

/* Loads the settings that were fixed when the cluster was created. They are in `cluster_meta`, the contents of the file
 * KNOWN. Releases with cluster version 1 did not write that file, so for their directories only the number of groups is
 * known, and the other settings keep their defaults. */
static bool load_fixed_settings(struct offline_node *o, uint32_t groups, slice_t cluster_meta, struct config *reseed,
                                struct buf *error)
{
    struct config_input in = {0};
    struct buf lines = {0};
    bool ok = config_load(&o->config, &in, error);
    buf_printf(&lines, "GROUPS=%u\n", groups);
    slice_t creation_settings = cluster_meta_creation_settings(cluster_meta);
    creation_settings = creation_settings.len > 0 ? creation_settings : buf_slice(&lines);
    ok = ok && config_adopt_fixed(&o->config, creation_settings, error) &&
         (reseed == NULL || (config_adopt_fixed(reseed, creation_settings, error) &&
                             config_adopt_fixed(reseed, layout_streams_line(creation_settings), error) &&
                             config_adopt_fixed(reseed, keyspace_layout_line(creation_settings), error)));
    buf_fini(&lines);
    return ok;
}

/* Verifies each group's snapshot. A group whose snapshot is damaged cannot be restored, and is treated as absent. */
static void verify_snapshots(struct offline_node *o)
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

static void load_identity(struct offline_node *o, const struct offline_reseed *reseed)
{
    struct node_member *self = &o->options.members[0];
    slice_t name = buf_slice(&o->recovered.node_name);
    server_node_options(reseed != NULL ? reseed->config : &o->config, &o->options);
    if (reseed == NULL) {
        self->id = o->options.self = o->recovered.self;
        snprintf(self->name, sizeof self->name, "%.*s", (int)name.len, (const char *)name.ptr);
        /* Until the first CLUSTER.ADD or CLUSTER.REMOVE, a node takes its members from its settings. */
        cluster_meta_members(buf_slice(&o->recovered.cluster_meta), &o->options);
        if (consensus_is_bft(o->options.protocol)) {
            o->options.replication_factor = o->options.n_members;
        }
    } else {
        node_reseed_options(&o->options, cluster_meta_creation_settings(buf_slice(&o->recovered.cluster_meta)));
    }
    node_keys_init_empty(&o->keys);
    o->options.crypto = &o->keys.crypto;
    o->options.node_uuid = o->recovered.node_uuid;
    o->options.incarnation = o->recovered.incarnation;
    o->options.log_blocks = o->recovered.blocks;
    o->options.salvages = true;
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

static enum store_status restore(struct offline_node *o, struct offline_reseed *reseed, struct buf *error)
{
    struct store_options so = {.self = 1,
                               .node_name = SLICE_LIT("-"),
                               .groups = (uint32_t)config_number(&o->config, SETTING_GROUPS),
                               .segment_bytes = SEGMENT_BYTES,
                               .hold_bytes = HOLD_BYTES,
                               .backlog_check = queue_log_check_bytes,
                               .salvage = true};
    enum store_status st = store_open(&o->location, &so, &o->store, &o->recovered, error);
    if (st != STORE_OK) {
        return st;
    }
    verify_snapshots(o);
    load_identity(o, reseed);
    if (reseed != NULL && reseed->choose_index(highest_index(&o->recovered), &reseed->index, error) != 0) {
        return STORE_MISMATCH;
    }
    enum processor writer = cluster_meta_processor(buf_slice(&o->recovered.cluster_meta));
    if (reseed != NULL) {
        /* The metadata lists the members of the old cluster, which the new one must not inherit. */
        buf_clear(&o->recovered.cluster_meta);
    }
    o->node = node_new(&o->options, &o->recovered, 1, 1);
    processors_set_directory(o->node, writer);
    if (reseed != NULL) {
        node_reseed_begin(o->node, 0);
    }
    st = node_restore(o->node, o->store, &o->recovered, error);
    return st == STORE_OK ? node_restore_uncommitted(o->node, o->store, &o->recovered, error) : st;
}

enum store_status offline_node_open(struct offline_node *o, const char *dir, int scratch, struct offline_reseed *reseed,
                                    struct buf *error)
{
    struct buf cluster_meta = {0};
    *o = (struct offline_node){0};
    enum store_status st = files_overlay_open(dir, scratch, &o->files, error);
    if (st != STORE_OK) {
        return st;
    }
    o->location = embedded_location(&o->files);
    int64_t groups = store_peek(&o->location, &cluster_meta);
    if (groups < 0) {
        buf_printf(error, "%s: cannot read IDENTITY or KNOWN: %s", dir, files_why(&o->files, (int)groups));
        st = STORE_FAILED;
    } else if (groups == 0) {
        buf_printf(error,
                   "%s: its IDENTITY file is damaged, was written by a newer version, or belongs to a node that never "
                   "finished its first start",
                   dir);
        st = STORE_CORRUPT;
    } else if (!load_fixed_settings(o, (uint32_t)groups, buf_slice(&cluster_meta),
                                    reseed != NULL ? reseed->config : NULL, error)) {
        st = STORE_MISMATCH;
    }
    buf_fini(&cluster_meta);
    return st == STORE_OK ? restore(o, reseed, error) : st;
}

void offline_node_close(struct offline_node *o)
{
    if (o->node != NULL) {
        node_free(o->node);
    }
    store_recovered_free(&o->recovered);
    store_abandon(o->store);
    if (o->files.ctx != NULL) {
        files_overlay_close(&o->files);
    }
    config_fini(&o->config);
}
