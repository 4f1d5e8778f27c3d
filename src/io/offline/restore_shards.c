/* Reshards during a restore (restore_shards.h). The store has the new cluster's settings from the start, and the node
 * with the old ones uses its first groups. */
#include "io/offline/restore_shards.h"

#include "io/exit_codes.h"
#include "io/server.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/keyspace_layout.h"
#include "nodes/base_node/recovery/reseed.h"
#include "nodes/base_node/recovery/reshard.h"
#include "utils/alloc.h"

#include <stdlib.h>

/* GROUPS and KEYSPACE, if they are set, describe the new cluster, so they are not compared with the backup. */
static bool load_old_options(struct restore *r)
{
    slice_t created = buf_slice(&r->base.creation_settings);
    config_fini(&r->old_config);
    bool ok = server_settings(r->opt.n_settings, r->opt.settings, &r->old_config, r->error);
    r->old_config.values[SETTING_GROUPS].source = r->old_config.values[SETTING_KEYSPACE].source = FROM_DEFAULT;
    ok = ok && config_adopt_fixed(&r->old_config, created, r->error);
    if (ok && config_number(&r->old_config, SETTING_GROUPS) != r->base.groups) {
        buf_printf(r->error, "%s, offset 0: the number of groups contradicts the cluster's settings", r->base.name);
        ok = false;
    }
    if (ok) {
        server_node_options(&r->old_config, &r->old_options);
        node_reseed_options(&r->old_options, created);
    }
    return ok;
}

int restore_plan_shards(struct restore *r, slice_t *settings)
{
    buf_clear(&r->new_settings);
    if (!load_old_options(r) || !reshard_settings(&r->old_options, r->opt.shards, &r->new_settings, r->error)) {
        return EXIT_USAGE;
    }
    if (r->base.cluster_version < FEATURE_ENGINE) {
        buf_append_str(r->error, "this backup is too old to be resharded: restore it without --shards, start the "
                                 "cluster, and reshard a new backup of it");
        return EXIT_USAGE;
    }
    *settings = buf_slice(&r->new_settings);
    size_t start = r->error->len;
    if (!config_adopt_fixed(&r->config, *settings, r->error) ||
        !config_adopt_fixed(&r->config, keyspace_layout_line(*settings), r->error)) {
        r->error->len = start;
        buf_append_str(r->error,
                       "GROUPS or KEYSPACE contradicts --shards, which decides both: unset them on all nodes");
        return EXIT_USAGE;
    }
    return 0;
}

int restore_split(struct restore *r, uint64_t wall_ms)
{
    struct store_recovery empty = {.n_groups = r->node_options.groups};
    empty.groups = xcalloc(empty.n_groups, sizeof *empty.groups);
    r->node_options.node_uuid = r->old_options.node_uuid;
    r->node_options.incarnation = r->old_options.incarnation;
    r->node_options.log_blocks = r->old_options.log_blocks;
    struct node *old = r->node;
    r->node = node_new(&r->node_options, &empty, 1, wall_ms);
    node_reseed_begin(r->node, 0);
    enum store_status st = node_reshard(old, r->node, r->plan.needs, r->staged.store, r->error);
    node_free(old);
    free(empty.groups);
    return store_exit(st);
}
