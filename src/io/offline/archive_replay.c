/* Implements the replay of an archive (archive_replay.h). */
#include "io/offline/archive_replay.h"

#include "io/exit_codes.h"
#include "io/offline/instant.h"
#include "io/offline/reseed_common.h"
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/node_state.h"

#include <limits.h>
#include <stdlib.h>

static void base_path(const char *dir, const struct archive_file *base, char path[PATH_MAX])
{
    char name[ARCHIVE_NAME_BYTES];
    archive_name(base, name);
    snprintf(path, PATH_MAX, "%s/%s", dir, name);
}

bool archive_mark_covers(const struct archive_mark *mark, const uint64_t *index)
{
    uint32_t g = 0;
    while (g < mark->groups && index[g] <= mark->index[g]) {
        g++;
    }
    return g == mark->groups;
}

bool archive_base_is_intact(const char *dir, const struct archive_file *base, uint64_t *index, struct buf *error)
{
    struct backup_reader reader;
    char path[PATH_MAX];
    base_path(dir, base, path);
    int code = backup_reader_open(&reader, path, error);
    if (code == 0 && index != NULL && reader.groups <= ARCHIVE_GROUPS_MAX) {
        memcpy(index, reader.index, reader.groups * sizeof *index);
    }
    backup_reader_close(&reader);
    return code == 0;
}

/* Returns true if the segments lead up to the base's time, and do not pass the target before it. A copying tool may
 * deliver the base before them. */
static bool has_segments(const struct archive_replay *p, const struct archive_file *base, struct buf *error)
{
    struct archive_reader *reader = archive_open(p->restore.opt.source, base->segment, NULL, 0);
    struct archive_step step;
    enum archive_status status;
    do {
        status = archive_next_mark(reader, &step);
    } while (status == ARCHIVE_OK && step.mark->wall_ms < base->wall_ms && !archive_is_target(&p->target, &step));
    bool ok = status == ARCHIVE_OK && (p->cluster_id == 0 || step.cluster_id == p->cluster_id);
    if (!ok) {
        char path[PATH_MAX];
        base_path(p->restore.opt.source, base, path);
        buf_printf(error, "%s cannot be used: %s", path,
                   status == ARCHIVE_OK    ? "it belongs to another cluster"
                   : status == ARCHIVE_END ? "its segments are missing or incomplete"
                                           : archive_problem(reader));
    }
    ok = ok && step.mark->wall_ms >= base->wall_ms;
    archive_close(reader);
    return ok;
}

static void drop_state(struct archive_replay *p)
{
    archive_close(p->reader);
    p->reader = NULL;
    p->has_step = false;
    p->switched = (struct switch_state){0};
}

static bool load_base(struct archive_replay *p, const struct archive_file *base)
{
    struct restore *r = &p->restore;
    char path[PATH_MAX];
    base_path(r->opt.source, base, path);
    /* A standby's state may be the last copy of the data. */
    if (p->reader != NULL && !archive_base_is_intact(r->opt.source, base, NULL, r->error)) {
        return false;
    }
    drop_state(p);
    p->reached_ms = p->latest_ms = p->complete_ms = p->base_ms = 0;
    r->from_archive = true;
    p->has_seen_uncommitted_mark = false;
    int code = restore_load(r, path);
    if (code == 0 && consensus_is_bft(r->node->opt.protocol)) {
        buf_printf(r->error, "%s is from a PBFT cluster, which has no archive: restore that file alone", path);
        code = EXIT_DATA;
    }
    if (code == 0) {
        p->reader = archive_open(r->opt.source, base->segment, r->base.index, r->base.groups);
        p->base_ms = base->wall_ms;
        p->base_segment = base->segment;
    } else if (r->base.is_verified) {
        p->fatal = code;
    }
    return code == 0;
}

/* Returns the archive's last base, or zeros if there is none. */
static struct archive_file last_base(const struct archive_replay *p)
{
    struct archive_listing files = {0};
    struct archive_file base = {0};
    struct buf ignored = {0};
    if (archive_list(p->restore.opt.source, &files, &ignored) && files.n_bases > 0) {
        base = files.bases[files.n_bases - 1];
    }
    free(files.bases);
    buf_fini(&ignored);
    return base;
}

int archive_replay_load(struct archive_replay *p, uint64_t until_ms)
{
    struct restore *r = &p->restore;
    struct archive_listing files = {0};
    bool loaded = false;
    if (!archive_list(r->opt.source, &files, r->error)) {
        return EXIT_IO;
    }
    for (size_t i = files.n_bases; i-- > 0 && !loaded && p->fatal == 0;) {
        if (r->error->len > 0) {
            buf_printf(r->report, "trying an older base: %.*s\n", (int)r->error->len, (const char *)r->error->ptr);
            buf_clear(r->error);
        }
        const struct archive_file *base = &files.bases[i];
        const struct archive_target *t = &p->target;
        if ((t->time_ms != 0 ? base->segment <= t->segment : base->wall_ms <= until_ms) &&
            has_segments(p, base, r->error)) {
            /* If the clock was set back during the download, the base's time comes before its contents. */
            loaded =
                load_base(p, base) &&
                (t->time_ms == 0 || (t->mark.groups == r->base.groups && archive_mark_covers(&t->mark, r->base.index)));
        }
    }
    if (!loaded && r->error->len == 0 && files.n_bases > 0) {
        buf_printf(r->error, "%s begins at %s, after %s: choose a later time", r->opt.source,
                   instant_text(files.bases[0].wall_ms).text, instant_text(until_ms).text);
    } else if (!loaded && r->error->len == 0) {
        buf_printf(r->error,
                   "%s has no base yet: it must be a directory that synaxis backup --follow writes, or a copy",
                   r->opt.source);
    }
    free(files.bases);
    return loaded ? 0 : p->fatal != 0 ? p->fatal : EXIT_DATA;
}

bool archive_replay_has_later_base(const struct archive_replay *p)
{
    struct archive_file base = last_base(p);
    struct buf ignored = {0};
    bool is_later = (base.wall_ms > p->latest_ms && base.wall_ms > p->base_ms) ||
                    (base.segment >= p->step.segment && base.segment > p->base_segment);
    bool found = is_later && has_segments(p, &base, &ignored) &&
                 archive_base_is_intact(p->restore.opt.source, &base, NULL, &ignored);
    buf_fini(&ignored);
    return found;
}

/* The replica's own notes are complete even if the entries were archived without theirs. */
static void collect_deletions(struct archive_replay *p, struct archive_run run)
{
    struct buf notes = {0};
    deletion_notes_put(&p->restore.node->groups[run.group], run.first, run.first + run.count - 1, &notes);
    run.notes = buf_slice(&notes);
    deletion_list_add(&p->deletions, &run, p->reached_ms, p->step_ms);
    buf_fini(&notes);
}

static bool apply_runs(struct archive_replay *p)
{
    struct restore *r = &p->restore;
    struct archive_run run;
    enum archive_status status;
    while ((status = archive_next_run(p->reader, &run)) == ARCHIVE_OK) {
        if (!r->node->groups[run.group].hosted) {
            continue;
        }
        enum store_status st = node_replay(r->node, r->staged.store, run.group, run.first, run.entries, r->error);
        if (st != STORE_OK) {
            p->fatal = st == STORE_CORRUPT ? 0 : st == STORE_MISMATCH ? EXIT_DATA : EXIT_IO;
            return false;
        }
        if (!r->opt.follow) {
            collect_deletions(p, run);
        }
    }
    if (status != ARCHIVE_END) {
        buf_append_str(r->error, archive_problem(p->reader));
    }
    return status == ARCHIVE_END;
}

static bool verify_digests(const struct archive_replay *p)
{
    const struct archive_mark *mark = p->step.mark;
    for (uint32_t i = 0; i < p->restore.base.groups; i++) {
        const struct node_group *g = &p->restore.node->groups[i];
        if (g->hosted && (g->applied != mark->index[i] || group_digest(g) != mark->digest[i])) {
            buf_printf(p->restore.error, "the digest of group %u differs from the one that the cluster had at %s", i,
                       instant_text(mark->wall_ms).text);
            return false;
        }
    }
    return true;
}

/* The mark's own switch state is the same for all machines of a standby, and the replicas confirm it. */
static void reach_mark(struct archive_replay *p)
{
    const struct archive_mark *mark = p->step.mark;
    struct switch_state state = switch_of_replicas(p->restore.node);
    bool is_sealed = (mark->switch_state == SWITCH_SEALED || mark->switch_state == SWITCH_COMMITTED) &&
                     (state.phase == SWITCH_SEALED || state.phase == SWITCH_COMMITTED) && state.id == mark->switch_id;
    p->switched = is_sealed ? state : (struct switch_state){0};
    p->reached_ms = p->step_ms;
    if (archive_is_target(&p->target, &p->step)) {
        p->reached_ms = p->target.time_ms;
        p->target.time_ms = 0;
    }
    p->latest_ms = p->reached_ms > p->latest_ms ? p->reached_ms : p->latest_ms;
    p->complete_ms = mark->is_partial ? p->complete_ms : p->reached_ms;
    for (uint32_t g = 0; g < mark->groups; g++) {
        p->group_ms[g] = mark->is_behind[g] ? p->group_ms[g] : p->reached_ms;
    }
    p->cluster_id = p->step.cluster_id;
}

enum replay_result archive_replay_step(struct archive_replay *p, uint64_t until_ms)
{
    enum archive_status status = p->has_step ? ARCHIVE_OK : archive_next_mark(p->reader, &p->step);
    if (status == ARCHIVE_END) {
        return REPLAY_AT_END;
    }
    if (status != ARCHIVE_OK) {
        buf_append_str(p->restore.error, archive_problem(p->reader));
        return REPLAY_STUCK;
    }
    p->has_step = p->step.restorable && p->step.mark->wall_ms > until_ms;
    if (p->has_step) {
        return REPLAY_AT_LIMIT;
    }
    p->step_ms = p->restore.opt.follow ? p->step.mark->wall_ms : archive_times_add(&p->times, p->step.mark);
    if (!apply_runs(p) || (p->step.restorable && !verify_digests(p))) {
        char name[ARCHIVE_NAME_BYTES];
        archive_name(&(struct archive_file){.kind = ARCHIVE_SEGMENT, .segment = p->step.segment}, name);
        buf_printf(p->restore.error, " (in %s)", name);
        drop_state(p);
        return REPLAY_STUCK;
    }
    /* An idle cluster's earlier marks may match the base too, but --until would not find the base for them. */
    if (p->step.restorable &&
        (p->reached_ms != 0 || p->step.mark->wall_ms >= p->base_ms || archive_is_target(&p->target, &p->step))) {
        reach_mark(p);
        p->has_seen_uncommitted_mark |= p->switched.phase != SWITCH_COMMITTED;
    }
    return REPLAY_ADVANCED;
}

static int explain_failure(const struct archive_replay *p, uint64_t until_ms)
{
    struct buf *error = p->restore.error;
    /* This is checked only now, because an archive's times may be ahead of this machine's clock. */
    if (until_ms > reseed_wall_ms() && !p->has_step && p->fatal == 0) {
        buf_clear(error);
        buf_printf(error, "%s is in the future: check the date and the time zone; a time without a date means today",
                   instant_text(until_ms).text);
        return EXIT_DATA;
    }
    if (error->len == 0) {
        buf_printf(error, "%s ends too early: it is incomplete, or the rest has not arrived yet",
                   p->restore.opt.source);
    }
    if (p->reached_ms != 0 && p->fatal == 0) {
        struct instant_text last = instant_text(p->reached_ms);
        buf_printf(error,
                   "; the last time that can be reached before that is %s: use --until %s, or see synaxis inspect",
                   last.text, last.text);
    }
    return p->fatal != 0 ? p->fatal : EXIT_DATA;
}

/* Replays to the archive's end, or finds out why no mark stands for `until_ms`. */
static int replay_without_target(struct archive_replay *p, uint64_t until_ms)
{
    uint64_t limit_ms = until_ms != 0 ? until_ms : UINT64_MAX;
    uint64_t needed_ms = until_ms != 0 ? until_ms : last_base(p).wall_ms;
    if (p->reader == NULL || p->reached_ms > limit_ms) {
        int code = archive_replay_load(p, limit_ms);
        if (code != 0) {
            return code;
        }
    }
    enum replay_result result = REPLAY_ADVANCED;
    while (result == REPLAY_ADVANCED) {
        result = p->reached_ms == limit_ms ? REPLAY_AT_LIMIT : archive_replay_step(p, limit_ms);
    }
    if (p->has_step && p->reached_ms != limit_ms && p->step.mark->wall_ms > p->reached_ms + ARCHIVE_PAUSE_MS) {
        buf_printf(p->restore.error,
                   "the archiver was interrupted at that time, or the clock skipped it; the next mark is of %s",
                   instant_text(p->step.mark->wall_ms).text);
        return explain_failure(p, until_ms);
    }
    bool arrived = result == REPLAY_AT_LIMIT ||
                   (result == REPLAY_AT_END && (until_ms != 0 ? p->reached_ms : p->latest_ms) >= needed_ms);
    return arrived && p->reached_ms != 0 ? 0 : explain_failure(p, until_ms);
}

static int replay_to_target(struct archive_replay *p, uint64_t until_ms)
{
    if (p->target.other_ms != 0) {
        buf_printf(p->restore.report,
                   "warning: the clock was set back, and showed that time twice; this is the later occasion, and "
                   "--until %s gives the earlier one\n",
                   instant_text(p->target.other_ms).text);
    }
    int code = archive_replay_load(p, until_ms);
    while (code == 0 && p->target.time_ms != 0) {
        code = archive_replay_step(p, UINT64_MAX) == REPLAY_ADVANCED ? 0 : explain_failure(p, 0);
    }
    p->target.time_ms = 0;
    return code;
}

static void report_groups(const struct archive_replay *p)
{
    struct buf *report = p->restore.report;
    buf_printf(report,
               "warning: some groups had no leader, and may lack their last writes; the last mark of all groups is "
               "--until %s\n",
               instant_text(p->complete_ms).text);
    for (uint32_t g = 0; g < p->restore.base.groups; g++) {
        buf_printf(report, "  group %u reaches %s\n", g, instant_text(p->group_ms[g]).text);
    }
}

int archive_replay_to(struct archive_replay *p, uint64_t until_ms)
{
    if (until_ms != 0 && (p->reader == NULL || p->reached_ms != until_ms)) {
        archive_find_target(p->restore.opt.source, until_ms, &p->target);
    }
    int code = p->target.time_ms != 0 ? replay_to_target(p, until_ms) : replay_without_target(p, until_ms);
    if (code == 0 && p->complete_ms != p->reached_ms) {
        report_groups(p);
    }
    return code;
}

int archive_replay_finish(struct archive_replay *p)
{
    struct restore *r = &p->restore;
    r->complete_ms = p->complete_ms;
    r->newest_ms = p->reached_ms;
    if (p->reached_ms > reseed_wall_ms() && (r->opt.cluster_time == 0 || r->opt.cluster_time < p->reached_ms / 1000)) {
        r->newest_ms = 0;
        buf_append_str(r->report, "warning: the mark is ahead of this machine's clock; if that clock is wrong, correct "
                                  "it and restore again, because new fencing tokens are derived from it\n");
    }
    buf_printf(r->report, "replayed the archive until %s, and verified the digests\n",
               instant_text(p->reached_ms).text);
    if (!r->opt.follow && p->switched.phase != SWITCH_NONE) {
        buf_append_str(r->report, "warning: the cluster was being switched to a standby; if that is running, both "
                                  "clusters will grant the same locks\n");
    }
    return restore_finish(r);
}

void archive_replay_close(struct archive_replay *p)
{
    drop_state(p);
    free(p->times.sorted);
    deletion_list_clear(&p->deletions);
    restore_close(&p->restore);
}
