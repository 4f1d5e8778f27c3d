/* Implements `synaxis import --follow`: loads the source's snapshot, applies its stream of commands, and cuts over when
 * the user sends a signal (docs/import.md). Append-only files are also a snapshot and commands, and take the same
 * steps. */
#include "cli/import/import.h"

#include "cli/cli.h"
#include "cli/import/append_only.h"
#include "cli/import/follow/doubted_keys.h"
#include "cli/import/follow/write_batch.h"
#include "cli/import/follow/held_ttls.h"
#include "cli/import/follow/replay.h"
#include "cli/import/follow/replica_link.h"
#include "cli/queue_output.h"
#include "utils/array.h"

#include <inttypes.h>
#include <signal.h>
#include <stdatomic.h>

enum {
    IDLE_WAIT_MS = 20,
    LAG_EVERY_MS = 1000,
    /* The target counts as caught up once it has applied a command this soon after its arrival. */
    CAUGHT_UP_MS = 500,
    /* The cut-over waits until no client has written to the source for this long. */
    QUIET_MS = 200,
    /* A transaction of the source is split only if it is larger than this many batches. */
    TRANSACTION_BATCHES_MAX = 16,
    FILE_ATTEMPTS = 5,
};

/* One snapshot and the stream that follows it. */
struct follower {
    struct import *im;
    struct replica_link *link;
    struct replay replay;
    struct resp_parser parser;
    /* The part of the stream that has been read, of which the first `parsed` bytes have been replayed. */
    struct buf in;
    size_t parsed;
    uint64_t replayed_offset, applied_offset;
    uint64_t lag_due_ms;
    uint32_t breaks_shown;
    bool caught_up;
};

/* --- Losing the terminal */

static atomic_bool hung_up;

static void on_hangup(int number)
{
    (void)number;
    hung_up = true;
}

/* Lets the process outlive its terminal and the reader of its output, so that it can restore the TTLs. SIGHUP stays
 * ignored under nohup. */
static void catch_hangup(void)
{
    struct sigaction before;
    if (sigaction(SIGHUP, NULL, &before) == 0 && before.sa_handler != SIG_IGN) {
        sigaction(SIGHUP, &(struct sigaction){.sa_handler = on_hangup, .sa_flags = SA_RESTART}, NULL);
    }
    sigaction(SIGPIPE, &(struct sigaction){.sa_handler = SIG_IGN}, NULL);
}

static void stop_if_cancelled(struct import *im)
{
    if (hung_up) {
        import_stop(&im->report, CLI_FAILED, "cancelled by SIGHUP; use nohup to keep following without a terminal");
    } else if (im->file != NULL && queue_stop) {
        import_stop(&im->report, CLI_FAILED, "cancelled by a signal");
    }
}

/* --- The snapshot */

/* The source's commands have the same effect only on the same data, so the target must have no keys of its own. */
static void refuse_target_keys(struct import *im, uint32_t database, uint64_t keys)
{
    import_stop(&im->report, CLI_FAILED,
                "database %" PRIu32 " of the target has %" PRIu64 " keys, and %s must start without any. "
                "Remove them with --delete, or select other keys with --match or --source-db",
                database, keys, im->file == NULL ? "--follow" : "the replay of an append-only file");
}

void import_take_database(struct import *im, uint32_t database)
{
    if (im->owns[database]) {
        return;
    }
    uint64_t keys = import_count_selected(im, write_batch_server(im->batch, database));
    if (keys > 0) {
        refuse_target_keys(im, database, keys);
    }
    im->owns[database] = !import_stopped(&im->report);
}

/* Counts the keys that --delete is going to remove from each database. */
static void check_target_keys(struct import *im, uint64_t keys[DATABASES])
{
    for (uint32_t database = 0; database < DATABASES; database++) {
        bool is_selected = import_writes_to(im, database);
        keys[database] = is_selected ? import_count_selected(im, write_batch_server(im->batch, database)) : 0;
        im->owns[database] = keys[database] > 0;
        if (keys[database] > 0 && im->report.cli->opt.delete_extra) {
            import_announce_deletion(im, database, keys[database], true);
        } else if (keys[database] > 0) {
            refuse_target_keys(im, database, keys[database]);
        }
    }
}

static void load_page(void *arg, struct import_key **keys, uint32_t n)
{
    struct import *im = arg;
    write_batch_check_claim(im->batch, im->target.client.login.database);
    import_copy(im, keys, n);
    for (uint32_t i = 0; i < n; i++) {
        if (keys[i]->state == STATE_COPIED) {
            import_report_key(&im->report, OUTCOME_COPIED, keys[i]->name, "");
        } else if (keys[i]->state == STATE_FAILED) {
            import_report_key(&im->report, OUTCOME_FAILED, keys[i]->name, keys[i]->reason);
        }
    }
    stop_if_cancelled(im);
}

static bool check_nothing_failed(struct import *im)
{
    if (im->report.counts[OUTCOME_FAILED] > 0) {
        import_stop(&im->report, CLI_FAILED,
                    "the source's commands cannot be followed unless all selected keys are copied");
    }
    return !import_stopped(&im->report);
}

static void clear_database(struct import *im, uint32_t database)
{
    im->report.database = database;
    import_pass_begin(&im->report, "deleting", 0);
    write_batch_empty_database(im->batch, database);
    import_pass_end(&im->report);
    uint64_t left = im->owns[database] ? import_count_selected(im, write_batch_server(im->batch, database)) : 0;
    if (left > 0) {
        import_stop(&im->report, CLI_FAILED,
                    "database %" PRIu32 " of the target still has %" PRIu64
                    " keys; stop the clients that write to it, and delete them",
                    database, left);
    }
}

static void load_database(struct import *im, struct snapshot *snapshot, uint32_t database)
{
    uint64_t interrupted_before = im->interrupted_copies;
    import_take_database(im, database);
    im->report.database = import_source_database(im, database);
    import_select(&im->target, database);
    import_pass_begin(&im->report, "copying", im->report.cli->opt.match.n == 0 ? snapshot->keys[database] : 0);
    snapshot_scan(snapshot, database, load_page, im);
    import_pass_end(&im->report);
    if (im->interrupted_copies > interrupted_before) {
        write_batch_delete_staging_keys(im->batch, database);
    }
}

/* Replaces the target's keys by those of the snapshot. `old_keys` counts those that are not from this import, and is
 * then zeroed. Returns false if it has stopped the import without changing the target. */
static bool load_snapshot(struct import *im, struct snapshot *snapshot, uint64_t old_keys[DATABASES])
{
    snapshot_check(snapshot);
    import_check_left_out(&im->report);
    for (uint32_t database = 0; database < DATABASES; database++) {
        if (snapshot->keys[database] == 0 && !snapshot->is_written[database]) {
            import_check_empty_source(im, database, old_keys[database]);
        }
    }
    stop_if_cancelled(im);
    if (!check_nothing_failed(im)) {
        return false;
    }
    catch_hangup();
    if (!im->report.cli->opt.quiet) {
        import_say(&im->report, "short TTLs are extended by 100 years in the target until this import ends; if it is "
                                "killed, run it again with --delete to repair them");
    }
    im->report.counts[OUTCOME_COPIED] = 0;
    for (uint32_t database = 0; database < DATABASES; database++) {
        if (import_writes_to(im, database)) {
            clear_database(im, database);
        }
        im->report.counts[OUTCOME_DELETED] += import_stopped(&im->report) ? 0 : old_keys[database];
        old_keys[database] = 0;
    }
    held_ttls_free(im->held);
    im->held = held_ttls_new(im);
    for (uint32_t database = 0; database < DATABASES; database++) {
        if (snapshot->keys[database] > 0) {
            load_database(im, snapshot, database);
        }
    }
    import_check_evictions(im);
    check_nothing_failed(im);
    return true;
}

/* --- The stream */

static bool is_running(const struct follower *f)
{
    return !import_stopped(&f->im->report) && !f->replay.needs_snapshot;
}

/* Replays the next command. Returns false if it does not arrive within wait_ms. */
static bool replay_next(struct follower *f, uint32_t wait_ms)
{
    for (;;) {
        size_t used = 0;
        const char *reason = "";
        enum resp_status status = RESP_MORE;
        if (f->parsed < f->in.len) {
            status = resp_parse(&f->parser, slice_of(f->in.ptr + f->parsed, f->in.len - f->parsed), &used, &reason);
        }
        if (status == RESP_OK) {
            if (f->parser.argc > 0) {
                replay_command(&f->replay, f->parser.argv, f->parser.argc);
            }
            f->parsed += used;
            f->replayed_offset += used;
            return true;
        }
        if (status != RESP_MORE) {
            return import_stop(&f->im->report, CLI_FAILED, "the source sent an invalid or oversized command: %s",
                               reason);
        }
        if (f->parsed > 0) {
            buf_consume(&f->in, f->parsed);
            f->parsed = 0;
        }
        if (!replica_link_read(f->link, &f->in, &f->replay.arrived_ms, wait_ms)) {
            return false;
        }
    }
}

/* Applies one batch of the stream. Returns true if no further command has arrived. */
static bool apply_batch(struct follower *f)
{
    uint64_t until_ms = now_ms() + LAG_EVERY_MS;
    bool more = replay_next(f, IDLE_WAIT_MS);
    while (more && is_running(f) && now_ms() < until_ms &&
           !write_batch_is_full(f->im->batch, f->replay.in_transaction ? TRANSACTION_BATCHES_MAX : 1)) {
        more = replay_next(f, f->replay.in_transaction ? LAG_EVERY_MS : 0);
    }
    if (held_ttls_commit(f->im->held) && is_running(f)) {
        f->applied_offset = f->replayed_offset;
        replica_link_acknowledge(f->link, f->applied_offset);
    }
    return !more;
}

static void show_lag(struct follower *f, const struct link_status *link, uint64_t lag_ms)
{
    uint64_t offset = link->received_offset;
    bool connected = link->state == LINK_UP && import_source_offset(f->im, link->id, LAG_EVERY_MS, &offset);
    import_show_lag(&f->im->report, connected, offset > f->applied_offset ? offset - f->applied_offset : 0, lag_ms);
    f->lag_due_ms = now_ms() + LAG_EVERY_MS;
}

/* Applies one batch, and reports on the link and the lag. */
static void step(struct follower *f)
{
    struct import_report *report = &f->im->report;
    /* The status is read first, so that everything that arrived before a failure is applied. */
    struct link_status link = replica_link_status(f->link);
    uint64_t before = f->applied_offset;
    bool drained = apply_batch(f);
    stop_if_cancelled(f->im);
    uint64_t lag_ms = f->applied_offset > before ? now_ms() - f->replay.arrived_ms : 0;
    if (link.state == LINK_NEEDS_SNAPSHOT) {
        import_say(report, "%s; starting over with a new snapshot", link.why);
        f->replay.needs_snapshot = true;
    } else if (link.state == LINK_UNREACHABLE || link.state == LINK_FAILED) {
        if (drained) {
            import_stop(report, link.state == LINK_FAILED ? CLI_FAILED : CLI_NO_QUORUM, "%s", link.why);
        }
    } else if (link.breaks > f->breaks_shown) {
        f->breaks_shown = link.breaks;
        import_say(report, "the link to the source broke (%s); resuming", link.why);
    }
    if (is_running(f) && !f->caught_up && link.state == LINK_UP && lag_ms < CAUGHT_UP_MS) {
        f->caught_up = true;
        import_say(report,
                   "the target has caught up. To cut over, stop all writers, and then press Ctrl-C or send SIGTERM");
    }
    if (is_running(f) && now_ms() >= f->lag_due_ms) {
        show_lag(f, &link, lag_ms);
    }
}

/* --- The cut-over */

static void step_unless_cancelled(struct follower *f)
{
    step(f);
    if (queue_stop) {
        import_stop(&f->im->report, CLI_FAILED, "the cut-over was cancelled by a second signal");
    }
}

/* Applies everything that the source has done up to now. */
static void catch_up(struct follower *f)
{
    uint64_t goal = 0, deadline_ms = now_ms() + import_patience_ms(&f->im->source);
    while (is_running(f)) {
        struct link_status link = replica_link_status(f->link);
        if (import_source_offset(f->im, link.id, f->im->report.cli->opt.timeout_ms, &goal)) {
            break;
        }
        step_unless_cancelled(f);
        if (now_ms() >= deadline_ms) {
            import_stop(&f->im->report, CLI_NO_QUORUM, "the source does not report its replication offset; giving up");
        }
    }
    while (is_running(f) && f->applied_offset < goal) {
        step_unless_cancelled(f);
    }
}

/* A replica that is cut off from its master looks idle too. This waits until the stream advances, which an
 * idle master causes with its periodic PING. */
static void wait_for_master(struct follower *f)
{
    uint64_t offset = f->applied_offset, deadline_ms = now_ms() + import_patience_ms(&f->im->source);
    while (is_running(f) && f->applied_offset == offset) {
        if (now_ms() >= deadline_ms) {
            import_stop(&f->im->report, CLI_NO_QUORUM, "the source hears nothing from its master; follow the master");
        }
        step_unless_cancelled(f);
    }
}

/* Follows the source for `duration_ms`, and catches up. Returns true if a client has written in the meantime. */
static bool sees_writes(struct follower *f, uint64_t duration_ms)
{
    uint64_t before = f->replay.client_writes;
    if (duration_ms > 0 && f->im->source_is_replica) {
        wait_for_master(f);
    }
    for (uint64_t until_ms = now_ms() + duration_ms; is_running(f) && now_ms() < until_ms;) {
        step_unless_cancelled(f);
    }
    catch_up(f);
    return f->replay.client_writes != before;
}

static void cut_over(struct follower *f)
{
    struct import_report *report = &f->im->report;
    f->caught_up = true;
    catch_up(f);
    if (is_running(f) && f->im->source_is_replica) {
        import_say(report, "the source is a replica; waiting until it hears from its master");
    }
    for (bool warned = false; sees_writes(f, QUIET_MS); warned = true) {
        if (!warned) {
            import_say(report, "clients still write to the source; waiting until they stop. A second signal cancels");
        }
    }
    if (f->replay.needs_snapshot) {
        import_say(report, "the cut-over is called off; signal again when the target has caught up");
    }
    if (is_running(f)) {
        held_ttls_release(f->im->held);
        doubted_keys_settle(f->im->doubted);
        import_check_evictions(f->im);
        if (sees_writes(f, 0) || f->replay.needs_snapshot) {
            import_stop(report, CLI_FAILED, "a client wrote to the source during the cut-over; stop all writers first");
        }
    }
}

static void follow_stream(struct follower *f)
{
    struct queue_signals signals;
    f->applied_offset = f->replayed_offset = replica_link_status(f->link).snapshot_offset;
    resp_parser_init(&f->parser, &REPLAY_LIMITS);
    queue_catch_signals(&signals);
    while (is_running(f) && !queue_stop) {
        step(f);
    }
    queue_stop = 0;
    if (is_running(f)) {
        cut_over(f);
    }
    queue_restore_signals(&signals);
    f->im->report.writes += f->replay.client_writes;
    resp_parser_fini(&f->parser);
    buf_fini(&f->in);
}

/* Restores the TTLs and deletes the position keys. That is also attempted after a failure, because the target may be
 * all that is left of the source. */
static void finish(struct import *im)
{
    int code = im->report.stop_code;
    bool restored = false;
    write_batch_commit(im->batch);
    if (write_batch_is_usable(im->batch)) {
        im->report.stop_code = CLI_OK;
        held_ttls_release(im->held);
        restored = !import_stopped(&im->report);
        write_batch_finish(im->batch);
        im->report.stop_code = code != CLI_OK ? code : im->report.stop_code;
    }
    if (import_stopped(&im->report)) {
        import_say(&im->report,
                   "the target may lack writes%s. Keep the application on the source, and start over with "
                   "%s--delete",
                   restored ? "" : ", and some of its keys will not expire", im->file == NULL ? "--follow " : "");
    } else if (!im->report.cli->opt.quiet && im->file == NULL) {
        import_say(&im->report, "the target has every write of the source; point the application at it now");
    }
}

static void begin_replay(struct import *im, uint64_t old_keys[DATABASES])
{
    im->report.replays = true;
    im->batch = write_batch_new(im);
    im->held = held_ttls_new(im);
    im->doubted = doubted_keys_new(im);
    check_target_keys(im, old_keys);
}

static void end_replay(struct import *im, bool has_written)
{
    if (has_written) {
        finish(im);
    }
    held_ttls_free(im->held);
    doubted_keys_free(im->doubted);
    write_batch_free(im->batch);
}

void import_follow(struct import *im)
{
    import_check_source_commands(im);
    uint64_t old_keys[DATABASES];
    begin_replay(im, old_keys);
    bool has_written = false;
    for (bool again = true; again && !import_stopped(&im->report);) {
        struct input_file file = {.name = "the source's snapshot"};
        struct snapshot snapshot = {.im = im};
        if (!im->report.cli->opt.quiet) {
            import_say(&im->report, "waiting for the source's snapshot");
        }
        struct follower f = {.im = im, .link = replica_link_open(im, &file.fd), .replay.im = im};
        if (f.link == NULL) {
            break;
        }
        *array_push(snapshot.files.list, snapshot.files.n, snapshot.files.cap) = file;
        im->report.counts[OUTCOME_LEFT_OUT] = 0;
        has_written |= load_snapshot(im, &snapshot, old_keys);
        f.replay.database = snapshot.stream_database;
        snapshot_fini(&snapshot);
        follow_stream(&f);
        replica_link_close(f.link);
        again = f.replay.needs_snapshot;
    }
    end_replay(im, has_written);
}

/* --- Append-only files */

static bool apply_logged_command(void *arg, slice_t *argv, uint32_t argc, off_t end)
{
    struct replay *r = arg;
    struct import *im = r->im;
    (void)end;
    replay_command(r, argv, argc);
    if (write_batch_is_full(im->batch, r->in_transaction ? TRANSACTION_BATCHES_MAX : 1) ||
        (!r->in_transaction && now_ms() - r->arrived_ms >= LAG_EVERY_MS)) {
        held_ttls_commit(im->held);
        r->arrived_ms = now_ms();
    }
    stop_if_cancelled(im);
    return im->doubted_batches == 0;
}

/* Returns false if the replies to a batch were lost. They may have included an error, and there is no source with
 * which its keys could be compared. */
static bool apply_logged_commands(struct import *im)
{
    const struct input_files *files = &im->file->files;
    im->report.writes = im->doubted_batches = 0;
    for (uint32_t i = 0; i < files->n && im->doubted_batches == 0; i++) {
        struct replay replay = {.im = im, .arrived_ms = now_ms()};
        append_only_read(&im->report, &files->list[i], apply_logged_command, &replay);
        held_ttls_commit(im->held);
        im->report.writes += replay.client_writes;
    }
    import_check_evictions(im);
    return im->doubted_batches == 0;
}

void import_replay_files(struct import *im)
{
    const struct database_map final_databases = im->final_databases;
    uint64_t old_keys[DATABASES], left_out = im->report.counts[OUTCOME_LEFT_OUT];
    begin_replay(im, old_keys);
    struct queue_signals signals;
    queue_catch_signals(&signals);
    bool has_written = load_snapshot(im, im->file, old_keys);
    for (int attempt = 1; !apply_logged_commands(im) && !import_stopped(&im->report); attempt++) {
        if (attempt == FILE_ATTEMPTS) {
            import_stop(&im->report, CLI_NO_QUORUM, "the target's replies keep getting lost; check synaxis status");
        } else {
            import_say(&im->report, "a reply of the target was lost, and may have been an error; starting over");
            im->final_databases = final_databases;
            im->report.counts[OUTCOME_LEFT_OUT] = left_out;
            load_snapshot(im, im->file, old_keys);
        }
    }
    queue_restore_signals(&signals);
    end_replay(im, has_written);
}
