/* Restores snapshots and replays the committed log at startup. Entries that are not known to be committed go to
 * consensus instead, and are applied when a leader commits them.
 *
 * No client is waiting yet, so the entries' results are discarded. The replayed queue messages may not fit into memory,
 * so the message store's writes are executed at once. Other effects, such as log lines or the exit of a program that is
 * too old, are deferred until the node's first step. */
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/base_node/replica/apply.h"

#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/disk_job.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include "utils/alloc.h"

#include <inttypes.h>
#include <stdlib.h>

struct restoring {
    struct node *n;
    struct node_group *g;
    struct store *s;
    struct effects fx;
    enum store_status st;
    struct buf *error;
};

static bool on_piece(void *arg, slice_t piece)
{
    const struct restoring *r = arg;
    return snapshot_restore_piece(r->n, r->g, piece);
}

/* Executes a snapshot write synchronously. Under PBFT snapshots are taken at fixed entries, so a replay that reaches
 * such an entry writes the snapshot if it is missing. */
static enum store_status write_snapshot(struct restoring *r, struct effect *e)
{
    struct store_job job;
    struct event ev;
    disk_job_of(e, &job);
    store_job_run(r->s, &job);
    if (disk_job_event(&job, &ev)) {
        r->n->faults->snapshot_written(r->n, r->g, &ev);
    }
    buf_fini(&job.data);
    return job.status;
}

/* Executes the pending disk writes and frees, and defers all other effects. Completing one write may queue another, so
 * the list can grow during the loop. */
static enum store_status run_effects(struct restoring *r)
{
    enum store_status st = STORE_OK;
    for (uint32_t i = 0; i < r->fx.count && st != STORE_FAILED; i++) {
        struct effect *e = &r->fx.items[i];
        if (e->type == EF_SNAP_ATTACH || e->type == EF_SNAP_WRITE) {
            st = write_snapshot(r, e);
            continue;
        }
        if (e->type == EF_DISCARD) {
            continue; /* group_replay has freed it, or else effects_clear will. */
        }
        if (e->type != EF_BACKLOG_WRITE) {
            effects_move(&r->n->startup_effects, e);
            continue;
        }
        uint64_t file = e->index, offset = e->offset;
        st = store_backlog_write(r->s, r->g->id, file, offset, buf_slice(&e->data));
        struct event ev = {
            .type = EV_BACKLOG_WRITTEN, .group = r->g->id, .index = file, .offset = offset, .ok = st == STORE_OK};
        queue_on_disk(r->n, r->g, &ev);
    }
    effects_clear(&r->fx);
    return st == STORE_FAILED ? st : STORE_OK;
}

static void run_replay_job(void *arg, struct store_job *job)
{
    struct restoring *r = arg;
    store_job_run(r->s, job);
    if (job->status != STORE_OK && job->status != STORE_CORRUPT && !r->n->opt.salvages) {
        r->st = job->status;
    }
}

/* Applies entries, and sets r->st if the store fails while they read messages. Such a failure must not be reported as
 * damage, because the data may be intact. */
static void apply_run(struct restoring *r, uint64_t first, slice_t run)
{
    struct blocking_disk disk = r->n->blocking_disk;
    node_set_blocking_disk(r->n, (struct blocking_disk){run_replay_job, r});
    group_replay(r->n, r->g, first, run);
    node_set_blocking_disk(r->n, disk);
}

static bool on_entries(void *arg, uint32_t group, uint64_t first, uint32_t n_entries, slice_t run)
{
    struct restoring *r = arg;
    (void)n_entries;
    r->g = &r->n->groups[group];
    apply_run(r, first, run);
    if (r->st == STORE_OK) {
        r->st = r->n->unreadable != NULL ? STORE_CORRUPT : run_effects(r);
    }
    while (r->g->checkpoints != NULL && r->st == STORE_OK && checkpoint_snapshot_step_now(r->n, r->g)) {
        r->st = run_effects(r);
    }
    return r->st == STORE_OK && !r->n->version_too_old;
}

/* Replays all groups in a single pass over the log, because the log may be as large as their whole state. */
static void replay(struct restoring *r, const struct store_recovery *rec)
{
    uint32_t groups = rec->n_groups; /* Before a resharding, the store has more groups than the node. */
    uint64_t *from = xcalloc(groups, sizeof *from), *upto = xcalloc(groups, sizeof *upto);
    for (uint32_t i = 0; i < groups; i++) {
        const struct store_group *sg = &rec->groups[i];
        from[i] = sg->snapshot_index + 1;
        upto[i] = i < r->n->opt.groups && r->n->groups[i].hosted && sg->first_index > 0 ? sg->first_index - 1 : 0;
    }
    struct log_receiver to = {on_entries, r};
    enum store_status st = store_log_replay(r->s, from, upto, &to);
    r->st = r->st == STORE_OK ? st : r->st;
    free(from);
    free(upto);
    if (r->st != STORE_OK && !r->n->version_too_old) {
        buf_printf(r->error, "the log entries after the snapshots cannot be replayed: %s",
                   r->n->unreadable != NULL && r->st == STORE_CORRUPT
                       ? "messages or stream entries that they need are missing or damaged"
                       : store_error(r->s, STORE_UPKEEP));
    }
}

static void restore_snapshot(struct restoring *r, uint64_t index)
{
    r->st = store_snapshot_load(r->s, r->g->id, index, on_piece, r);
    const char *why = store_error(r->s, STORE_UPKEEP);
    if (r->st == STORE_OK && !snapshot_restore_end(r->n, r->g)) {
        r->st = STORE_CORRUPT;
        why = "its content is malformed";
    }
    if (r->st != STORE_OK && !r->n->version_too_old) {
        buf_printf(r->error, "the snapshot of group %" PRIu32 " at index %" PRIu64 " cannot be restored: %s", r->g->id,
                   index, why);
    }
}

/* Data of a newer program or another processor must neither be reported as damaged nor be restored in part. */
static enum store_status refuse_data(const struct node *n, struct buf *error)
{
    const char *refusal = n->processors.refusal;
    buf_append_str(error, refusal != NULL ? refusal : "the data was written by a newer program: start that one");
    return STORE_MISMATCH;
}

static void run_job(void *store, struct store_job *job)
{
    store_job_run(store, job);
}

void node_use_store(struct node *n, struct store *s)
{
    node_set_blocking_disk(n, (struct blocking_disk){run_job, s});
}

enum store_status node_restore(struct node *n, struct store *s, const struct store_recovery *rec, struct buf *error)
{
    struct restoring r = {.n = n, .s = s, .error = error};
    node_use_store(n, s);
    n->fx = &r.fx;
    for (uint32_t i = 0; i < n->opt.groups && r.st == STORE_OK; i++) {
        r.g = &n->groups[i];
        if (r.g->hosted && rec->groups[i].snapshot_index > 0) {
            restore_snapshot(&r, rec->groups[i].snapshot_index);
        }
        r.g->applied = r.g->hosted ? rec->groups[i].snapshot_index : 0;
        r.g->deletions.unknown_until = r.g->applied;
    }
    if (r.st == STORE_OK) {
        replay(&r, rec);
        processors_check_directory(n);
    }
    n->fx = NULL;
    effects_fini(&r.fx);
    return n->version_too_old ? refuse_data(n, error) : r.st;
}

enum store_status node_restore_uncommitted(struct node *n, struct store *s, const struct store_recovery *rec,
                                           struct buf *error)
{
    struct restoring r = {.n = n, .s = s, .error = error};
    n->fx = &r.fx;
    for (uint32_t i = 0; i < n->opt.groups && r.st == STORE_OK; i++) {
        const struct store_group *sg = &rec->groups[i];
        if (n->groups[i].hosted && sg->n_entries > 0) {
            on_entries(&r, i, sg->first_index, sg->n_entries, buf_slice(&sg->run));
        }
    }
    n->fx = NULL;
    effects_fini(&r.fx);
    if (n->version_too_old) {
        return refuse_data(n, error);
    }
    if (r.st != STORE_OK) {
        buf_printf(error, "the end of the log cannot be applied: %s", store_error(s, STORE_UPKEEP));
    }
    return r.st;
}

/* --- Entries from an archive */

/* Executes the message store's effects and drops all others, because the node will never take a step. */
static void run_backlog_effects(struct restoring *r)
{
    for (uint32_t i = 0; i < r->fx.count && r->st == STORE_OK; i++) {
        struct effect *e = &r->fx.items[i];
        struct store_job job;
        struct event ev;
        if (e->type != EF_BACKLOG_WRITE && e->type != EF_BACKLOG_READ && e->type != EF_BACKLOG_KEEP) {
            continue;
        }
        disk_job_of(e, &job);
        store_job_run(r->s, &job);
        r->st = job.status;
        if (r->st != STORE_OK) {
            buf_append_str(r->error, store_error(r->s, STORE_UPKEEP));
        } else if (disk_job_event(&job, &ev)) {
            queue_on_disk(r->n, r->g, &ev);
            queue_continue_tidying(r->g);
        }
        buf_fini(&job.data);
    }
    effects_clear(&r->fx);
}

/* Applies one entry at a time, because a few bytes of script can release or publish many megabytes. */
static void replay_archived(struct restoring *r, uint64_t index, slice_t run)
{
    struct reader entries = reader_of(run);
    for (; reader_left(&entries) > 0 && r->st == STORE_OK; index++) {
        const uint8_t *start = entries.p;
        struct consensus_config config;
        struct entry e;
        bool valid =
            entry_decode(&entries, &e) && (e.type != ENTRY_CONFIG || consensus_config_decode(e.payload, &config));
        if (valid && index == r->g->applied + 1) {
            apply_run(r, index, slice_of(start, (size_t)(entries.p - start)));
            if (r->st != STORE_OK) {
                buf_append_str(r->error, store_error(r->s, STORE_UPKEEP));
            }
            services_release_replayed(r->n, r->g);
            run_backlog_effects(r);
        }
        if (r->n->version_too_old) {
            r->st = refuse_data(r->n, r->error);
        } else if (r->st == STORE_OK && (!valid || index > r->g->applied)) {
            r->st = STORE_CORRUPT;
            buf_printf(r->error, "entry %" PRIu64 " of group %" PRIu32 " %s", r->g->applied + 1, r->g->id,
                       r->n->unreadable != NULL ? "needs messages that cannot be read" : "is missing or malformed");
        }
    }
}

enum store_status node_replay(struct node *n, struct store *s, uint32_t group, uint64_t first, slice_t run,
                              struct buf *error)
{
    struct restoring r = {.n = n, .g = &n->groups[group], .s = s, .error = error};
    n->fx = &r.fx;
    replay_archived(&r, first, run);
    if (r.st == STORE_OK) {
        queue_tidy_replayed(n, r.g);
        run_backlog_effects(&r);
    }
    n->fx = NULL;
    effects_fini(&r.fx);
    return r.st;
}
