/* Creates the data directory for `synaxis rescue`, which starts a new cluster from one node's data after the disks of a
 * majority are permanently lost. The old directory is only read.
 *
 * All entries in the survivor's log are applied, even those that it does not know to be committed, because the lost
 * nodes may have acknowledged them to clients. */
#include "io/offline/restore_backup.h"

#include "io/exit_codes.h"
#include "io/offline/data_owner.h"
#include "io/offline/reseed_common.h"
#include "io/offline/staged_store.h"
#include "io/offline/offline_node.h"
#include "io/server.h"
#include "nodes/base_node/recovery/reseed.h"
#include "utils/config.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int choose_index(uint64_t highest, uint64_t *index, struct buf *error)
{
    return reseed_first_index(reseed_wall_ms(), 0, highest, index, error);
}

/* Appends a report of the entries that the surviving node has, and of what may be lost. */
static void describe_survivor(const struct offline_node *o, struct buf *out)
{
    uint32_t missing = 0;
    buf_printf(out, "%.*s was a node of a cluster with %u groups. The last entry that it has of each group:\n",
               (int)o->recovered.node_name.len, (const char *)o->recovered.node_name.ptr, o->recovered.n_groups);
    for (uint32_t g = 0; g < o->recovered.n_groups; g++) {
        const struct store_group *sg = &o->recovered.groups[g];
        uint64_t last = sg->n_entries > 0     ? sg->first_index + sg->n_entries - 1
                        : sg->first_index > 0 ? sg->first_index - 1
                                              : sg->snapshot_index;
        uint64_t committed = sg->commit > sg->snapshot_index ? sg->commit : sg->snapshot_index;
        if (!sg->exists) {
            missing++;
            continue;
        }
        buf_printf(out, "  group %u: %llu, of which it knew %llu to be committed\n", g, (unsigned long long)last,
                   (unsigned long long)(committed < last ? committed : last));
    }
    buf_append_str(out, "What may be missing:\n"
                        "  - whatever the other nodes acknowledged after these entries\n");
    for (uint32_t g = 0; missing > 0 && g < o->recovered.n_groups; g++) {
        if (!o->recovered.groups[g].exists) {
            buf_printf(out, "  - all of group %u: this node had no intact replica of it\n", g);
        }
    }
    if (o->recovered.damage.len > 0) {
        buf_printf(out, "Damage:\n%.*s", (int)o->recovered.damage.len, (const char *)o->recovered.damage.ptr);
    }
}

static int write_new_store(struct offline_node *o, const struct offline_reseed *reseed, struct staged_store *staged,
                           const struct restore_options *options, struct buf *report, struct buf *error)
{
    enum store_status st = staged_store_open(staged, reseed->config, &o->options, error);
    struct reseed job = {.index = reseed->index,
                         .cluster_id = reseed->cluster_id,
                         .disk = staged->recovered.node_uuid,
                         .from = o->store,
                         .lock_pause_ms = reseed_lock_pause_ms(reseed->config, options->lock_pause_ms),
                         .keeps_holders = true,
                         .salvage = true};
    st = st == STORE_OK ? node_reseed(o->node, &job, staged->store, error) : st;
    if (st == STORE_OK && job.lost_messages > 0) {
        buf_printf(report, "%llu messages could not be read and are lost\n", (unsigned long long)job.lost_messages);
    }
    return store_exit(st);
}

static bool is_same_file(const char *a, const char *b)
{
    struct stat x, y;
    return stat(a, &x) == 0 && stat(b, &y) == 0 && x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}

/* Reads the old directory, and then either reports on it or, if `execute` is set, writes the new one. Temporary files
 * from reading go into the new DATA_DIR, which is expected to have free space. */
static int rescue(const struct restore_options *options, struct config *c, bool execute, struct buf *report,
                  struct buf *error)
{
    struct offline_reseed reseed = {.config = c, .cluster_id = reseed_new_cluster_id(), .choose_index = choose_index};
    struct staged_store staged = {0};
    struct offline_node o = {0};
    enum store_status st = execute ? staged_store_create(&staged, c, error) : STORE_OK;
    int scratch =
        execute && st == STORE_OK ? open(config_text(c, SETTING_DATA_DIR), O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (st == STORE_OK) {
        st = offline_node_open(&o, options->source, scratch, &reseed, error);
    }
    int code = store_exit(st);
    if (code == 0 && !execute) {
        describe_survivor(&o, report);
    } else if (code == 0) {
        code = write_new_store(&o, &reseed, &staged, options, report, error);
    }
    if (o.files.ctx != NULL) {
        offline_node_close(&o);
    }
    if (scratch >= 0) {
        close(scratch);
    }
    st = staged_store_finish(&staged, code == 0, error);
    return code != 0 ? code : store_exit(st);
}

int rescue_directory(const struct restore_options *options, bool execute, struct buf *report, struct buf *error)
{
    const char *old = options->source;
    struct config c;
    umask(077);
    int code = server_settings(options->n_settings, options->settings, &c, error) ? 0 : EXIT_USAGE;
    if (code == 0 && is_same_file(old, config_text(&c, SETTING_DATA_DIR))) {
        buf_printf(error,
                   "%s is DATA_DIR itself, and rescue never overwrites the old data: run mv %s %s.lost, then rescue "
                   "that directory",
                   old, old, old);
        code = EXIT_USAGE;
    } else if (code == 0 && strcmp(config_text(&c, SETTING_CONSENSUS_TYPE), "pbft") == 0) {
        buf_append_str(error, "with CONSENSUS_TYPE=pbft the data of a single node cannot be trusted: restore a backup "
                              "instead (docs/pbft.md)");
        code = EXIT_USAGE;
    }
    if (code == 0 && execute) {
        data_owner_assign(&c, old, options->n_settings, options->settings);
    }
    code = code == 0 ? rescue(options, &c, execute, report, error) : code;
    if (code == 0 && execute) {
        buf_printf(report, "%s starts a new cluster with this data\n", config_self(&c)->name);
        reseed_print_lock_pause(reseed_lock_pause_ms(&c, options->lock_pause_ms), report);
        reseed_print_next_steps(&c, report);
    }
    config_fini(&c);
    return code;
}
