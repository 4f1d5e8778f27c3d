/* Implements `synaxis backup --follow` (docs/internals/archive.md, "Writing").
 *
 * Each round requests a mark, and fetches the entries up to it. Twice a second, a round also stores its mark and moves
 * the hold. Under load there are more rounds, so that the entries are still in the node's memory. */
#include "cli/backup/archive_bases.h"
#include "cli/backup/backup_command.h"
#include "cli/cli.h"
#include "cli/cli_output.h"
#include "cli/queue_output.h"
#include "client/system.h"
#include "communication/resp.h"
#include "communication/resp_values.h"
#include "utils/alloc.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    MARK_INTERVAL_MS = 500,
    MARK_LEAD_MS = 50, /* Marks are requested this long before a whole second, which is what people restore to. */
    /* A round should fetch about a quarter of the bytes and of the entries that a group keeps in memory. */
    ROUND_BYTES = 1024 * 1024,
    ROUND_ENTRIES = 5000,
    RETRY_MS = 250,
    REPORT_INTERVAL_MS = 5000,
    PAUSE_MS = 2000,
    GAP_PATIENCE_MS = 5000, /* A replica that is just restarting may have the entries that the others lack. */
    STOP_PATIENCE_MS = 5000,
    WARNING_INTERVAL_MS = 60000,
    CLOCK_JITTER_MS = 1000, /* If the cluster's time goes back by less, the marks' times still increase. */
};

struct archiver {
    struct cli *c;
    struct resp_client *client;
    struct archive_writer writer;
    struct archive_bases bases;
    struct archive_mark target;
    uint64_t complete_ms;       /* The time of the last stored mark that is not partial, or 0 if that is unknown. */
    uint64_t cluster_offset_ms; /* The cluster's time minus now_ms(). */
    uint64_t steps_back;
    uint64_t gap_wall_ms;
    uint64_t load; /* What this round has fetched, in bytes, with a surcharge for each entry. */
    /* These times are by now_ms(). */
    uint64_t mark_due_ms, hold_due_ms, missing_since_ms, stop_by_ms, next_warning_ms, next_notice_ms;
    uint64_t report_due_ms;
    const char *reported; /* The condition in the last report. */
    bool has_begun, interrupted;
    bool wants_partial; /* The last request for a mark has failed, or its mark was partial. */
    bool is_in_gap;
    int failure; /* The exit code for what ended this round, or CLI_OK. */
    bool fatal;
};

/* Ends the round for a reason that may pass, and returns false. */
static bool interrupt(struct archiver *a, int code, slice_t why)
{
    if (!a->interrupted || now_ms() >= a->next_warning_ms) {
        fputs("synaxis: backup: the archive is falling behind: ", a->c->err);
        output_text(a->c->err, why);
        fputs("; retrying\n", a->c->err);
        a->next_warning_ms = now_ms() + WARNING_INTERVAL_MS;
    }
    a->interrupted = true;
    a->missing_since_ms = code == CLI_FAILED ? a->missing_since_ms : 0;
    a->failure = code;
    return false;
}

static bool write_failed(struct archiver *a)
{
    return interrupt(a, CLI_IO, slice_str(a->writer.why));
}

/* Ends the round if the disk's free space has reached the floor. */
static bool has_room(struct archiver *a)
{
    return archive_bases_room(&a->bases) > 0 ||
           interrupt(a, CLI_IO,
                     SLICE_LIT("its disk has reached the floor of free space: make room, or lower --retain, --max-size "
                               "or --min-free"));
}

/* Ends the command, and returns false. */
static bool give_up(struct archiver *a, int code)
{
    a->failure = code;
    a->fatal = true;
    return false;
}

/* Prints a warning about a lasting condition, at most once a minute. */
static void notice(struct archiver *a, slice_t text)
{
    if (now_ms() >= a->next_notice_ms) {
        a->next_notice_ms = now_ms() + WARNING_INTERVAL_MS;
        fputs("synaxis: backup: ", a->c->err);
        output_text(a->c->err, text);
        fputc('\n', a->c->err);
    }
}

static bool call(struct archiver *a, const struct words *w, slice_t *reply)
{
    enum call_status status = resp_call(a->client, now_ms() + a->c->opt.timeout_ms, w->v, w->n, reply);
    if (status != CALL_OK && !a->client->has_replied && channel_is_tls_refusal(a->client->why)) {
        return give_up(a, cli_no_answer(a->c, a->client, status, a->c->opt.timeout_ms));
    }
    return status == CALL_OK || interrupt(a, CLI_NO_QUORUM, slice_str(a->client->why));
}

/* Handles an unexpected reply, and returns false. Once archiving has begun, only a loss of rights ends it. */
static bool refused(struct archiver *a, slice_t reply)
{
    slice_t word = resp_error_word(reply);
    bool lacks_rights = slice_ieq(word, "NOAUTH") || slice_ieq(word, "WRONGPASS") || slice_ieq(word, "NOPERM");
    if (word.len == 0 || lacks_rights || (!a->has_begun && !resp_worth_retrying(reply))) {
        give_up(a, cli_refused(a->c, reply));
        return false;
    }
    interrupt(a, CLI_NO_QUORUM, resp_first_value(reply).str);
    resp_client_leave(a->client);
    return false;
}

/* Leaves the groups that have no leader at the last stored mark. */
static bool fill_partial_target(struct archiver *a)
{
    const struct archive_mark *last = &a->writer.mark;
    if (last->is_partial && now_ms() >= a->next_notice_ms) {
        resp_client_leave(a->client); /* Another node may reach all leaders. */
    }
    notice(a, SLICE_LIT("a Raft group has no leader, so only the other groups are archived: see synaxis status"));
    for (uint32_t g = 0; g < last->groups; g++) {
        if (a->target.is_behind[g]) {
            a->target.index[g] = last->index[g];
            a->target.digest[g] = last->digest[g];
            /* Closing the segment drops the entries after that mark, which no digest would cover. */
            if (a->writer.written[g] != last->index[g] && !archive_writer_close_segment(&a->writer)) {
                return write_failed(a);
            }
        }
    }
    return true;
}

static bool request_mark(struct archiver *a)
{
    const struct archive_mark *last = &a->writer.mark;
    slice_t reply;
    struct words complete = WORDS("CLUSTER.BACKUP", "MARK"), partial = WORDS("CLUSTER.BACKUP", "MARK", "PARTIAL");
    bool asks_partial = a->wants_partial && !a->writer.needs_chain;
    a->wants_partial = true;
    if (!call(a, asks_partial ? &partial : &complete, &reply)) {
        return false;
    }
    if (!archive_get_mark(resp_first_value(reply).str, &a->target)) {
        return refused(a, reply);
    }
    if (last->cluster_id != 0 && (a->target.cluster_id != last->cluster_id || a->target.groups != last->groups)) {
        fprintf(a->c->err,
                "synaxis: backup: %s is the archive of another cluster (%016" PRIx64 ", not %016" PRIx64
                "); a restored or reinstalled cluster needs a new directory, so move this one away\n",
                a->writer.path, last->cluster_id, a->target.cluster_id);
        return give_up(a, CLI_DATA);
    }
    a->has_begun = true;
    a->wants_partial = a->target.is_partial;
    a->cluster_offset_ms = a->target.wall_ms - now_ms();
    a->target.wall_ms += 2; /* The node's two clocks were rounded down, and a mark must not precede its entries. */
    if (last->wall_ms - a->target.wall_ms < CLOCK_JITTER_MS) {
        a->target.wall_ms = last->wall_ms + 1;
    }
    return !a->target.is_partial || fill_partial_target(a);
}

/* Group 0 is read last, so a mark that shows a new state of the switch may have the other groups from before it. */
static bool choose_target(struct archiver *a)
{
    for (;;) {
        uint64_t id = a->target.switch_id;
        uint8_t state = a->target.switch_state;
        if (!request_mark(a)) {
            return false;
        }
        if (a->target.switch_id == id && a->target.switch_state == state) {
            return true;
        }
        a->mark_due_ms = 0;
    }
}

/* Tells the cluster where the archive is and how it fares, and learns how much space a node needs. */
static bool report(struct archiver *a)
{
    struct archive_bases *b = &a->bases;
    const char *condition = archive_bases_room(b) == 0 ? "no_space"
                            : a->target.is_partial     ? "partial"
                            : b->backoff_ms != 0       ? "base_failed"
                            : b->is_over_cap           ? "over_cap"
                                                       : "ok";
    a->gap_wall_ms = b->found_loss ? a->writer.mark.wall_ms : a->gap_wall_ms;
    b->found_loss = false;
    if (condition == a->reported && now_ms() < a->report_due_ms) {
        return true;
    }
    char host[65] = "", location[256];
    slice_t reply;
    gethostname(host, sizeof host - 1);
    snprintf(location, sizeof location, "%s:%.160s", host, a->writer.path);
    struct words w = WORDS("CLUSTER.BACKUP", "REPORT", condition, location);
    words_number(&w, a->writer.head.archive_id);
    if (!call(a, &w, &reply)) {
        return false;
    }
    struct resp_value reserve = resp_first_value(reply);
    b->node_reserve_bytes = reserve.type == RT_INT ? (uint64_t)reserve.num : b->node_reserve_bytes;
    a->report_due_ms = now_ms() + (reserve.type == RT_INT ? REPORT_INTERVAL_MS : WARNING_INTERVAL_MS);
    a->reported = condition;
    return true;
}

static bool renew_hold(struct archiver *a)
{
    struct buf mark = {0};
    slice_t reply;
    a->complete_ms = a->writer.mark.is_partial ? a->complete_ms : a->writer.mark.wall_ms;
    archive_put_mark(&mark, &a->writer.mark);
    struct words w = WORDS("CLUSTER.BACKUP", "HOLD");
    words_number(&w, a->writer.head.archive_id);
    words_number(&w, archive_bases_reach_mark(&a->bases) ? a->complete_ms : 0);
    words_number(&w, a->gap_wall_ms);
    words_bytes(&w, buf_slice(&mark));
    bool answered = call(a, &w, &reply);
    buf_fini(&mark);
    a->hold_due_ms = now_ms() + 2 * MARK_INTERVAL_MS;
    if (answered && resp_is_error(reply)) {
        notice(a, resp_first_value(reply).str);
    }
    return answered;
}

static void log_command(const struct archiver *a, uint32_t group, uint64_t first, uint64_t last, struct words *w)
{
    *w = WORDS("CLUSTER.BACKUP", "LOG");
    words_number(w, a->target.cluster_id);
    words_number(w, group);
    words_number(w, first);
    words_number(w, last);
}

/* Writes the entries in a reply to LOG. Returns false if the reply has none that come next. */
static bool take_entries(struct archiver *a, slice_t reply)
{
    struct archive_run run;
    slice_t record = resp_first_value(reply).str;
    if (record.len > ARCHIVE_RECORD_MAX || !archive_get_run(record, &run) || run.group >= a->target.groups ||
        run.first != a->writer.written[run.group] + 1 || run.first + run.count - 1 > a->target.index[run.group]) {
        return false;
    }
    if (has_room(a) && (archive_writer_put_run(&a->writer, &run, record) || write_failed(a))) {
        a->bases.log_bytes += record.len;
        a->load += record.len + (uint64_t)run.count * (ROUND_BYTES / ROUND_ENTRIES);
    }
    return true;
}

static void on_prefetched(void *archiver, uint32_t number, slice_t reply)
{
    (void)number;
    take_entries(archiver, reply);
}

/* Requests the next entries of all groups in one round trip. What fails here is left to fetch_group. */
static void prefetch(struct archiver *a)
{
    struct buf commands = {0};
    struct words w;
    uint32_t count = 0;
    slice_t refusal;
    for (uint32_t g = 0; g < a->target.groups; g++) {
        if (a->writer.written[g] < a->target.index[g]) {
            log_command(a, g, a->writer.written[g] + 1, a->target.index[g], &w);
            resp_command(&commands, w.v, w.n);
            count++;
        }
    }
    if (count > 1) {
        uint64_t deadline_ms = now_ms() + a->c->opt.timeout_ms;
        resp_pipeline(a->client, deadline_ms, buf_slice(&commands), count, on_prefetched, a, &refusal);
    }
    buf_fini(&commands);
}

static bool is_out_of_time(struct archiver *a)
{
    if (queue_stop != 0 && a->stop_by_ms == 0) {
        a->stop_by_ms = now_ms() + STOP_PATIENCE_MS;
    }
    return queue_stop == QUEUE_STOP_NOW || (a->stop_by_ms != 0 && now_ms() >= a->stop_by_ms);
}

/* A group is fetched to the end before the next one, because a node's store has few readers for its log. */
static bool fetch_group(struct archiver *a, uint32_t group)
{
    struct words w;
    slice_t reply;
    while (a->failure == CLI_OK && a->writer.written[group] < a->target.index[group]) {
        if (is_out_of_time(a)) {
            return give_up(a, CLI_FAILED);
        }
        log_command(a, group, a->writer.written[group] + 1, a->target.index[group], &w);
        if ((now_ms() >= a->hold_due_ms && !renew_hold(a)) || !call(a, &w, &reply)) {
            return false;
        }
        if (resp_first_value(reply).type == RT_NULL) {
            a->missing_since_ms = a->missing_since_ms != 0 ? a->missing_since_ms : now_ms();
            a->writer.needs_chain = a->writer.needs_chain || now_ms() - a->missing_since_ms >= GAP_PATIENCE_MS;
            return interrupt(a, CLI_FAILED, SLICE_LIT("no reachable node has the entries that come next"));
        }
        if (!take_entries(a, reply)) {
            return refused(a, reply);
        }
    }
    return a->failure == CLI_OK;
}

/* A cluster goes back in its history if all its data directories are replaced with older copies. */
static bool history_was_rewound(const struct archiver *a)
{
    const struct archive_mark *last = &a->writer.mark, *next = &a->target;
    for (uint32_t g = 0; g < last->groups; g++) {
        if (next->index[g] < a->writer.written[g] ||
            (next->index[g] == last->index[g] && next->digest[g] != last->digest[g])) {
            return true;
        }
    }
    return false;
}

/* A rewound cluster may have passed its old indexes again, so after a pause each group's last archived entry is
 * compared with the cluster's. A checksum that is not known yet is adopted. Returns false if the round must end. */
static bool compare_last_entries(struct archiver *a)
{
    struct archive_writer *writer = &a->writer;
    for (uint32_t g = 0; g < a->target.groups && !writer->needs_chain; g++) {
        uint64_t index = writer->written[g];
        uint32_t archived = writer->last_entry[g];
        struct archive_run run;
        struct words w;
        slice_t reply;
        if (index == 0 || a->target.is_behind[g] || (archived != 0 && index >= a->target.index[g])) {
            continue;
        }
        log_command(a, g, index, index, &w);
        if (!call(a, &w, &reply)) {
            return false;
        }
        if (archive_get_run(resp_first_value(reply).str, &run)) {
            writer->last_entry[g] = archive_run_last_entry(run);
            writer->needs_chain = archived != 0 && archived != writer->last_entry[g];
        } else if (resp_first_value(reply).type != RT_NULL) {
            return refused(a, reply);
        }
    }
    return true;
}

static bool begin_chain(struct archiver *a)
{
    bool is_gap = a->writer.head.segment != a->writer.head.chain || a->writer.fd >= 0;
    if (a->target.is_partial) {
        return interrupt(a, CLI_NO_QUORUM, SLICE_LIT("it needs a new base, for which every group must have a leader"));
    }
    if (is_gap && !a->is_in_gap) {
        a->is_in_gap = true;
        a->gap_wall_ms = a->target.wall_ms;
        fprintf(a->c->err,
                "synaxis: backup: the archive has a gap, because entries were lost or not fetched in time, or the "
                "cluster was set back; it continues with a new base, and synaxis inspect %s lists the times that can "
                "be restored\n",
                a->writer.path);
    }
    return (archive_writer_begin_chain(&a->writer, &a->target) || write_failed(a)) && renew_hold(a) &&
           compare_last_entries(a);
}

static bool store_mark(struct archiver *a)
{
    memcpy(a->target.last_entry, a->writer.last_entry, sizeof a->target.last_entry);
    /* A search for a time looks at the segments' ends, so one ends at each step of the clock. */
    bool has_stepped = a->target.wall_ms - a->writer.mark.wall_ms > ARCHIVE_PAUSE_MS;
    a->steps_back += a->target.wall_ms < a->writer.mark.wall_ms;
    if (!archive_writer_put_mark(&a->writer, &a->target) ||
        (has_stepped && !archive_writer_close_segment(&a->writer))) {
        return write_failed(a);
    }
    if (a->interrupted && !a->target.is_partial && !a->c->opt.quiet) {
        fputs("the archive has caught up\n", a->c->err);
    }
    a->interrupted = a->is_in_gap = false;
    uint64_t lead_ms = MARK_LEAD_MS * (1 + a->steps_back % 4); /* A clock that repeats itself then gives new times. */
    a->mark_due_ms = now_ms() + MARK_INTERVAL_MS - (now_ms() + a->cluster_offset_ms + lead_ms) % MARK_INTERVAL_MS;
    if (archive_bases_publish(&a->bases)) {
        slice_t reply;
        struct words w = WORDS("CLUSTER.BACKUP", "DONE");
        call(a, &w, &reply);
    }
    renew_hold(a);
    return true;
}

static bool has_paused(const struct archiver *a)
{
    return a->interrupted || a->writer.mark.is_partial || a->mark_due_ms == 0 || now_ms() >= a->hold_due_ms + PAUSE_MS;
}

static bool run_round(struct archiver *a)
{
    a->failure = CLI_OK;
    a->load = 0;
    if (archive_writer_is_displaced(&a->writer)) {
        fprintf(a->c->err, "synaxis: backup: %s was moved or deleted: start the archiver again\n", a->writer.path);
        return give_up(a, CLI_IO);
    }
    if (a->has_begun && queue_stop == 0) {
        archive_bases_poll(&a->bases);
    }
    /* Entries are shipped on time even if no mark follows them, as when the cluster is lost. */
    if (a->interrupted && a->writer.has_marked_entries) {
        archive_writer_close_segment(&a->writer); /* The next write repeats and reports a failure. */
    }
    if (!choose_target(a) || !report(a) || (has_paused(a) && !compare_last_entries(a)) ||
        ((a->writer.needs_chain || history_was_rewound(a)) && !begin_chain(a))) {
        return false;
    }
    if ((now_ms() >= a->hold_due_ms && !renew_hold(a)) || !has_room(a)) {
        return false;
    }
    prefetch(a);
    for (uint32_t g = 0; g < a->target.groups; g++) {
        if (!fetch_group(a, g)) {
            return false;
        }
    }
    a->missing_since_ms = 0;
    return (now_ms() < a->mark_due_ms && queue_stop == 0 && a->bases.state != BASES_DOWNLOADED) || store_mark(a);
}

/* Runs rounds until one that began after a signal has stored its mark, and then returns true. */
static bool run(struct archiver *a)
{
    for (uint64_t previous_ms = now_ms(); !a->fatal;) {
        uint64_t began_ms = now_ms();
        bool is_last = queue_stop != 0, ok = run_round(a);
        if (is_last || a->fatal) {
            return ok;
        }
        uint64_t paced_ms = began_ms + (began_ms - previous_ms + 1) * ROUND_BYTES / (a->load + 1), now = now_ms();
        uint64_t next_ms = !ok ? now + RETRY_MS : paced_ms < a->mark_due_ms ? paced_ms : a->mark_due_ms;
        previous_ms = began_ms;
        if (next_ms > now && queue_stop == 0) {
            sleep_ms(next_ms - now);
        }
    }
    return false;
}

int archive_follow(struct cli *c, struct resp_client *client)
{
    struct archiver *a = xcalloc(1, sizeof *a);
    struct queue_signals signals;
    int code = CLI_IO;
    a->c = c;
    a->client = client;
    client->stays = false;
    queue_catch_signals(&signals);
    bool has_files = archive_writer_open(&a->writer, c->argv[0]);
    if (has_files) {
        archive_bases_init(&a->bases, c, &a->writer, client);
        if (!run(a) && queue_stop != 0) {
            fputs("synaxis: backup: stopped without a final mark, so the archive may lack the last writes\n", c->err);
        }
        code = a->fatal && queue_stop == 0 ? a->failure : CLI_OK;
        archive_bases_fini(&a->bases);
        has_files = archive_writer_close_segment(&a->writer);
    }
    if (!has_files) {
        fprintf(c->err, "synaxis: backup: %s\n", a->writer.why);
    }
    queue_restore_signals(&signals);
    archive_writer_fini(&a->writer);
    free(a);
    return has_files ? code : CLI_IO;
}
