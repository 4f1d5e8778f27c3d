/* The steps of a restore (restore.h). The snapshots of a Raft backup are written to a new store, and the node then
 * restores itself from that store as it does at any start. The parts of a PBFT backup are loaded into it directly. */
#include "io/offline/restore.h"

#include "io/exit_codes.h"
#include "io/memory/allocator.h"
#include "io/offline/data_owner.h"
#include "io/offline/reseed_common.h"
#include "io/offline/restore_room.h"
#include "io/offline/restore_shards.h"
#include "io/server.h"
#include "nodes/base_node/membership/keyspace_layout.h"
#include "nodes/base_node/membership/service_layout.h"
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/base_node/recovery/reseed.h"
#include "nodes/base_node/recovery/reshard.h"
#include "utils/hash.h"

#include <sys/stat.h>

enum {
    /* How far --cluster-time may be behind and ahead of this machine's clock. */
    CLUSTER_TIME_BEHIND_S = 3600,
    CLUSTER_TIME_AHEAD_S = 60,
};

int restore_open(struct restore *r, const struct restore_options *options, struct buf *report, struct buf *error)
{
    *r = (struct restore){.opt = *options, .report = report, .error = error};
    umask(077);
    allocator_start_purging(); /* Otherwise an idle standby would keep the pages that it has freed. */
    return server_settings(options->n_settings, options->settings, &r->config, error) ? 0 : EXIT_USAGE;
}

static bool is_pbft(const struct restore *r)
{
    return consensus_is_bft(consensus_protocol(config_text(&r->config, SETTING_CONSENSUS_TYPE)));
}

/* Returns the Unix time at which the new cluster begins. --cluster-time stands for the end of its second. */
static uint64_t begin_ms(const struct restore *r)
{
    return r->opt.cluster_time != 0 ? r->opt.cluster_time * 1000 + 999 : reseed_wall_ms();
}

int restore_check_cluster_time(const struct restore *r)
{
    uint64_t now = reseed_wall_ms() / 1000, at = r->opt.cluster_time;
    if (at + CLUSTER_TIME_BEHIND_S < now || at > now + CLUSTER_TIME_AHEAD_S || at < r->newest_ms / 1000) {
        buf_printf(r->error,
                   "--cluster-time must be within the last hour and after the backup, because new fencing tokens are "
                   "derived from it: check this machine's clock, and restore every node with --cluster-time %llu",
                   (unsigned long long)now);
        return EXIT_USAGE;
    }
    return 0;
}

/* Checks and sets what all nodes of a PBFT cluster need in order to reach the same state. */
static int prepare_pbft(struct restore *r)
{
    struct buf members = {0};
    reseed_put_members(&r->node_options, &members);
    bool same_members = slice_eq(buf_slice(&members), buf_slice(&r->base.members));
    buf_fini(&members);
    if (!same_members && !r->only_reads) {
        buf_printf(r->error, "the members of a PBFT cluster are fixed: CLUSTER_NODES must name %.*s, at any addresses",
                   (int)r->base.members.len, (const char *)r->base.members.ptr);
        return EXIT_USAGE;
    }
    if (r->opt.cluster_time == 0 && !r->only_reads) {
        buf_printf(r->error,
                   "this is the backup of a PBFT cluster, so every node is restored from it, and all must use the same "
                   "time: add --cluster-time %llu on each",
                   (unsigned long long)(reseed_wall_ms() / 1000));
        return EXIT_USAGE;
    }
    node_keys_init_empty(&r->keys);
    r->node_options.crypto = &r->keys.crypto;
    r->node_options.seed = r->opt.cluster_time; /* Every node then iterates over its hash tables in the same order. */
    return 0;
}

static int prepare_options(struct restore *r)
{
    slice_t created = buf_slice(&r->base.creation_settings);
    if ((r->opt.shards != 0 && restore_plan_shards(r, &created) != 0) ||
        !config_adopt_fixed(&r->config, created, r->error) ||
        !config_adopt_fixed(&r->config, layout_streams_line(created), r->error) ||
        !config_adopt_fixed(&r->config, keyspace_layout_line(created), r->error)) {
        return EXIT_USAGE;
    }
    if ((r->opt.shards == 0 && config_number(&r->config, SETTING_GROUPS) != r->base.groups) ||
        (is_pbft(r) && r->base.groups != 1)) {
        buf_printf(r->error, "%s, offset 0: the number of groups contradicts the cluster's settings", r->base.name);
        return EXIT_DATA;
    }
    server_node_options(&r->config, &r->node_options);
    node_reseed_options(&r->node_options, created);
    if (!seed_plan_compute(&r->node_options, r->opt.every_node, &r->plan)) {
        buf_printf(r->error, "%s: its services are malformed, or need a newer program", r->base.name);
        return EXIT_DATA;
    }
    int code = is_pbft(r) ? prepare_pbft(r) : 0;
    return code == 0 && r->opt.cluster_time != 0 ? restore_check_cluster_time(r) : code;
}

static int open_store(struct restore *r)
{
    return store_exit(staged_store_open(&r->staged, &r->config, &r->node_options, r->error));
}

/* Leaves an empty staged store open. */
static int create_store(struct restore *r)
{
    if (r->staged.backend.files.ctx != NULL) {
        staged_store_clear(&r->staged);
        return open_store(r);
    }
    if (!r->opt.check) {
        data_owner_assign(&r->config, NULL, r->opt.n_settings, r->opt.settings);
    }
    int code = store_exit(r->opt.check ? staged_store_create_scratch(&r->staged, r->error)
                                       : staged_store_create(&r->staged, &r->config, r->error));
    return code == 0 ? open_store(r) : code;
}

/* Reopens the store, so that recovery finds the imported snapshots, and creates the node on it. */
static int create_node(struct restore *r, uint64_t pbft_index)
{
    staged_store_close(&r->staged);
    int code = open_store(r);
    if (code == 0) {
        struct node_options *o = restore_splits(r) ? &r->old_options : &r->node_options;
        o->node_uuid = r->staged.recovered.node_uuid;
        o->incarnation = r->staged.recovered.incarnation;
        o->log_blocks = r->staged.recovered.blocks;
        r->node = node_new(o, &r->staged.recovered, 1, begin_ms(r));
        node_reseed_begin(r->node, pbft_index);
    }
    return code;
}

static int load_raft(struct restore *r)
{
    bool wanted[NODE_GROUPS_MAX] = {0};
    for (uint32_t g = 0; g < r->node_options.groups; g++) {
        wanted[restore_splits(r) ? reshard_parent(&r->node_options, g) : g] |= r->plan.needs[g];
    }
    int code = backup_reader_import(&r->base, r->staged.store, wanted);
    code = code == 0 ? create_node(r, 0) : code;
    return code == 0 ? store_exit(node_restore(r->node, r->staged.store, &r->staged.recovered, r->error)) : code;
}

static int load_pbft(struct restore *r)
{
    uint64_t index;
    int code = reseed_first_index(begin_ms(r), r->newest_ms, r->base.highest, &index, r->error);
    code = code == 0 ? create_node(r, index) : code;
    return code == 0 ? backup_reader_load_parts(&r->base, r->staged.store, r->node) : code;
}

static void unload(struct restore *r)
{
    if (r->node != NULL) {
        node_free(r->node);
        r->node = NULL;
    }
    backup_reader_close(&r->base);
}

int restore_load(struct restore *r, const char *file)
{
    unload(r);
    int code = backup_reader_open(&r->base, file, r->error);
    r->complete_ms = r->base.began_ms;
    r->newest_ms = r->from_archive ? 0 : r->base.wall_ms; /* A base has the time of the archiver's clock. */
    code = code == 0 ? prepare_options(r) : code;
    code = code == 0 ? create_store(r) : code;
    return code != 0 ? code : is_pbft(r) ? load_pbft(r) : load_raft(r);
}

static void print_result(const struct restore *r)
{
    char made[32];
    reseed_format_time(r->complete_ms, made);
    buf_printf(r->report, "%s %s a new cluster with the data that %.*s had at %s\n", config_self(&r->config)->name,
               r->opt.check ? "would start" : "starts", (int)r->base.members.len, (const char *)r->base.members.ptr,
               made);
    if (restore_splits(r)) {
        buf_printf(r->report, "database 0 now has %u shards, and the cluster has %u groups\n", r->opt.shards,
                   r->node_options.groups);
    }
    if (!r->opt.follow) {
        reseed_print_lock_pause(r->opt.lock_pause_ms, r->report);
    }
    if (r->opt.check) {
        buf_append_str(r->report,
                       "the check passed: nothing was changed, and the restore itself needs an empty DATA_DIR\n");
        return;
    }
    if (!r->opt.every_node) {
        reseed_print_next_steps(&r->config, r->report);
        return;
    }
    data_owner_report(&r->config, r->report);
    if (r->opt.follow) {
        buf_append_str(r->report, "promote the standby on the other machines in the same way, then start all nodes\n");
        return;
    }
    buf_printf(r->report, "restore the other nodes %s with --cluster-time %llu --lock-pause %llums, then start all\n",
               r->from_archive ? "to the same instant" : "from the same file", (unsigned long long)r->opt.cluster_time,
               (unsigned long long)r->opt.lock_pause_ms);
}

/* Nodes that restore a share each derive the same ID if their shares fit together, and otherwise refuse each other. */
static uint64_t shared_cluster_id(const struct restore *r)
{
    const uint64_t facts[] = {r->opt.cluster_time, r->opt.lock_pause_ms, r->newest_ms, node_applied(r->node, 0),
                              node_digest(r->node, 0)};
    uint64_t id = r->plan.hash;
    for (size_t i = 0; i < sizeof facts / sizeof *facts; i++) {
        id = hash_u64(id ^ facts[i]);
    }
    return id | 1;
}

int restore_finish(struct restore *r)
{
    r->opt.lock_pause_ms = reseed_lock_pause_ms(&r->config, r->opt.lock_pause_ms);
    bool has_share = r->opt.every_node && !is_pbft(r);
    struct reseed job = {.cluster_id = has_share ? shared_cluster_id(r) : reseed_new_cluster_id(),
                         .share = has_share ? &r->plan : NULL,
                         .keeps_holders = !r->opt.follow,
                         .lock_pause_ms = r->opt.lock_pause_ms,
                         .backup_time_ms = r->newest_ms,
                         .disk = r->staged.recovered.node_uuid,
                         .from = r->staged.store};
    uint64_t applied = node_reseed_highest_index(r->node);
    uint64_t highest = applied > r->base.highest ? applied : r->base.highest;
    int code = reseed_first_index(begin_ms(r), r->newest_ms, highest, &job.index, r->error);
    if (code == 0) {
        restore_report_room(r);
    }
    code = code == 0 && restore_splits(r) ? restore_split(r, begin_ms(r)) : code;
    code = code == 0 ? store_exit(node_reseed(r->node, &job, r->staged.store, r->error)) : code;
    code = code == 0 ? store_exit(staged_store_finish(&r->staged, true, r->error)) : code;
    if (code == 0) {
        print_result(r);
    }
    return code;
}

void restore_close(struct restore *r)
{
    unload(r);
    staged_store_finish(&r->staged, false, r->error);
    config_fini(&r->config);
    config_fini(&r->old_config);
    buf_fini(&r->new_settings);
}
