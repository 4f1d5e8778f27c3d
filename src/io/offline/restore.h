/* The steps of a restore (docs/internals/backup.md): restore_open, restore_load, restore_finish and restore_close.
 * Between restore_load and restore_finish, the caller may replay an archive's entries into `node`, for any length of
 * time. Functions with an int result return 0, or an exit code with a message in `error`. */
#ifndef SYN_IO_OFFLINE_RESTORE_H
#define SYN_IO_OFFLINE_RESTORE_H

#include "io/offline/backup_reader.h"
#include "io/offline/staged_store.h"
#include "io/security/node_keys.h"
#include "nodes/base_node/recovery/seed_plan.h"
#include "nodes/node.h"
#include "utils/config.h"
#include "utils/restore_options.h"

/* A restore in progress. It must not be moved or copied. */
struct restore {
    struct restore_options opt; /* The caller may change cluster_time and lock_pause_ms until restore_finish. */
    struct buf *report, *error;
    struct config config;
    struct backup_reader base;
    struct node_options node_options;
    struct seed_plan plan;
    /* With --shards: the old cluster's settings, under which `node` runs until restore_finish, and the new one's. */
    struct config old_config;
    struct node_options old_options;
    struct buf new_settings;
    struct node_keys keys; /* PBFT only. It has no keys, and computes digests. */
    struct staged_store staged;
    /* The restored state. With opt.every_node, only the groups that this node needs are `hosted`. */
    struct node *node;
    /* The data has every write from before the Unix time complete_ms, and none from after newest_ms. A caller that
     * replays entries advances both. */
    uint64_t complete_ms, newest_ms;
    bool only_reads;   /* No cluster will start from the state, so a PBFT backup needs no members or cluster time. */
    bool from_archive; /* The caller sets it. The new cluster then accepts no write before its replicas have joined. */
};

/* Reads the settings into r->config, and writes nothing. Call restore_close in any case. */
int restore_open(struct restore *r, const struct restore_options *options, struct buf *report, struct buf *error);

/* Verifies the backup `file`, locks the data directory, and loads the backup into r->node and r->staged.store. A
 * further call discards that state and loads another backup of the same cluster. */
int restore_load(struct restore *r, const char *file);

/* Fails unless opt.cluster_time is recent, and not before newest_ms. */
int restore_check_cluster_time(const struct restore *r);

/* Chooses the new cluster's ID and first index, completes the data directory, and reports the next steps. */
int restore_finish(struct restore *r);

/* Frees everything, and deletes the files of a restore that has not finished. */
void restore_close(struct restore *r);

#endif
