/* Runs the standby, and decides whether it may be promoted (archive_standby.h). Its state is in memory, so it starts
 * over from the newest base after a crash. */
#include "io/offline/archive_standby.h"

#include "communication/resp_fields.h"
#include "io/exit_codes.h"
#include "io/offline/archive_replay.h"
#include "io/offline/data_owner.h"
#include "io/offline/instant.h"
#include "io/offline/reseed_common.h"
#include "nodes/node_state.h"
#include "utils/hash.h"

#include <inttypes.h>
#include <signal.h>
#include <unistd.h>
#include <uv.h>

enum { POLL_MS = 100, RETRY_MS = 500, LAG_LINE_MS = 10000, CLOCK_WAIT_MS = 10000 };

struct archive_standby {
    struct archive_replay replay;
    struct standby_files files;
    struct standby_ports ports;
    uint64_t number;
    uint64_t cross_slot_ms; /* the time of the last replayed request that resharding could break, or 0 */
    uint64_t late_base_ms;  /* the oldest base that turned out to be later than the commit of the switch */
    struct buf problem, published;
    struct acl_verdict acl;
    uint64_t retry_ms, publish_ms, lag_line_ms; /* when each is due, on the monotonic clock */
};

static uint64_t monotonic_ms(void)
{
    return uv_hrtime() / 1000000;
}

/* All machines of one standby derive the same number, and those of another standby a different one. */
static uint64_t shared_number(const struct restore *r)
{
    uint64_t sum = hash_u64(hash_u64(r->opt.cluster_time) ^ r->opt.shards);
    for (uint32_t i = 0; i < r->config.n_members; i++) {
        const struct config_member *m = &r->config.members[i];
        sum += hash_bytes(hash_bytes(m->port, slice_str(m->name)), slice_str(m->host));
    }
    return standby_number(sum);
}

static const char CLOCK_PROBLEM[] = "the archive's marks are from the future: correct the clock of the cluster or of "
                                    "this machine, from which the new fencing tokens are derived";

static bool is_clock_behind(const struct archive_replay *p)
{
    return p->reached_ms > reseed_wall_ms() + CLOCK_WAIT_MS;
}

static void publish_status(struct archive_standby *s)
{
    const struct archive_replay *p = &s->replay;
    struct buf status = {0};
    char cluster[24];
    snprintf(cluster, sizeof cluster, "%" PRIu64, p->cluster_id);
    resp_map(&status, 11 + STANDBY_FACTS);
    resp_field_u64(&status, "replayed_until_ms", p->complete_ms);
    resp_field_u64(&status, "standby", s->number);
    resp_field_u64(&status, "every_node", p->restore.opt.every_node);
    resp_field_str(&status, "old_cluster", cluster);
    resp_field_str(&status, "switch", switch_phase_name(p->switched.phase));
    resp_field_u64(&status, "switch_id", p->switched.id);
    resp_field_bulk(&status, "problem", is_clock_behind(p) ? slice_str(CLOCK_PROBLEM) : buf_slice(&s->problem));
    resp_field_u64(&status, "has_problem", is_clock_behind(p) || s->problem.len > 0);
    resp_field_u64(&status, "cross_slot_ms", s->cross_slot_ms);
    resp_field_u64(&status, "plan_hash", p->reached_ms != 0 ? (uint32_t)(p->restore.plan.hash ^ p->cluster_id) : 0);
    resp_field_u64(&status, "refuses_acl_file", p->reader != NULL && standby_refuses_acl_file(&p->restore, &s->acl));
    standby_put_facts(&p->restore, p->reader != NULL, s->files.dir, &status);
    if (!slice_eq(buf_slice(&status), buf_slice(&s->published))) {
        standby_files_publish(&s->files, buf_slice(&status));
        buf_swap(&status, &s->published);
    }
    buf_fini(&status);
}

static void report_progress(struct archive_standby *s)
{
    const struct archive_replay *p = &s->replay;
    struct buf *report = p->restore.report;
    uint64_t now_ms = monotonic_ms();
    if (now_ms >= s->publish_ms) {
        s->publish_ms = now_ms + POLL_MS;
        publish_status(s);
    }
    if (p->reached_ms != 0 && now_ms >= s->lag_line_ms) {
        s->lag_line_ms = now_ms + LAG_LINE_MS;
        buf_printf(report, "replayed until %s, lag %.1f s%s\n", instant_text(p->complete_ms).text,
                   ((double)reseed_wall_ms() - (double)p->complete_ms) / 1000,
                   p->switched.phase == SWITCH_NONE ? "" : "; the old cluster is sealed");
    }
    if (report->len > 0 && !p->restore.opt.quiet) {
        fwrite(report->ptr, 1, report->len, stdout);
        fflush(stdout);
    }
    buf_clear(report);
}

/* Makes the replay's error, which may be empty, the standby's current problem. */
static void take_problem(struct archive_standby *s)
{
    struct buf *error = s->replay.restore.error;
    if (error->len > 0 && !slice_eq(buf_slice(error), buf_slice(&s->problem))) {
        fprintf(stderr, "synaxis: restore: %.*s; waiting for the files, or for a new base\n", (int)error->len,
                (const char *)error->ptr);
    }
    buf_swap(error, &s->problem);
    buf_clear(error);
}

static void start_over(struct archive_standby *s, uint64_t until_ms)
{
    struct archive_replay *p = &s->replay;
    if (archive_replay_load(p, until_ms) == 0) {
        buf_printf(p->restore.report, "loaded the base of %s\n", instant_text(p->base_ms).text);
    }
    if (p->fatal == 0) {
        take_problem(s);
    }
}

/* Replays up to the next mark, or looks for a way past a problem. Returns true if more work may follow at once. */
static bool advance(struct archive_standby *s)
{
    struct archive_replay *p = &s->replay;
    uint64_t began_ms = monotonic_ms();
    if (p->switched.phase == SWITCH_COMMITTED || began_ms < s->retry_ms) {
        return false; /* Every machine stops at the first mark of a committed switch. */
    }
    if (p->reader != NULL) {
        struct switch_progress *seen = &p->restore.node->switching;
        seen->is_standby = p->restore.opt.shards != 0;
        enum replay_result result = archive_replay_step(p, UINT64_MAX);
        if (seen->cross_slot_ms != 0 && p->reached_ms != 0) {
            s->cross_slot_ms = p->reached_ms;
            seen->cross_slot_ms = 0;
        }
        if (p->fatal != 0) {
            return false;
        }
        take_problem(s);
        if (p->restore.opt.every_node && p->switched.phase == SWITCH_COMMITTED && !p->has_seen_uncommitted_mark &&
            p->base_ms < s->late_base_ms) {
            s->late_base_ms = p->base_ms;
            start_over(s, p->base_ms - 1);
            buf_clear(&s->problem); /* Without an older base, all machines stay at this mark. */
        }
        if (result != REPLAY_STUCK) {
            return result == REPLAY_ADVANCED;
        }
    }
    if (p->base_ms == 0 || archive_replay_has_later_base(p)) {
        start_over(s, UINT64_MAX);
    }
    if (s->problem.len > 0) { /* Checking a damaged base again and again must not take all the time. */
        s->retry_ms = monotonic_ms() + RETRY_MS + 4 * (monotonic_ms() - began_ms);
    }
    return s->problem.len == 0;
}

static int refuse_other_standby(const struct archive_standby *s)
{
    const struct switch_state *state = &s->replay.switched;
    if (state->phase != SWITCH_COMMITTED || state->standby == s->number) {
        return 0;
    }
    buf_printf(s->replay.restore.error,
               "the switch was committed to standby %" PRIu64 ", but this is %" PRIu64
               ": promote that one, or if it is lost for good, restore the archive without --follow",
               state->standby, s->number);
    return EXIT_FAILED;
}

static int prepare_after_switch(struct archive_standby *s, const struct promotion *request)
{
    const struct archive_replay *p = &s->replay;
    struct restore *r = &s->replay.restore;
    bool is_alone = !r->opt.every_node;
    /* A derived number can be reproduced, and a second promotion would issue the same tokens again. */
    if (!is_alone && p->switched.phase == SWITCH_COMMITTED && s->files.created_ms > p->reached_ms) {
        buf_append_str(r->error,
                       "this directory is newer than the commit of the switch, which may already have promoted "
                       "a cluster: stop that one too, and promote all machines with --old-cluster-stopped");
        return EXIT_FAILED;
    }
    if (p->switched.phase == SWITCH_COMMITTED ||
        (is_alone && p->switched.phase == SWITCH_SEALED && p->switched.id == request->committed_switch)) {
        /* The old cluster has issued no token since the mark, and all machines know that time. */
        r->opt.cluster_time = r->opt.every_node ? p->reached_ms / 1000 : 0;
        r->opt.lock_pause_ms = 0;
        return 0;
    }
    buf_printf(
        r->error,
        "the old cluster may still grant locks: the archive shows no committed switch. After synaxis switch, add "
        "--nodes with its addresses, or run synaxis switch --commit %" PRIu64
        " there. If it is lost, stop all its nodes, and add --old-cluster-stopped",
        s->number);
    return EXIT_FAILED;
}

static int prepare_after_disaster(struct archive_standby *s, const struct promotion *request)
{
    struct archive_replay *p = &s->replay;
    struct restore *r = &p->restore;
    if (!r->opt.every_node && request->cluster_time != 0) {
        buf_append_str(r->error, "this standby was started without --cluster-time: leave it out");
        return EXIT_USAGE;
    }
    int code =
        p->switched.phase == SWITCH_COMMITTED && request->until_ms == 0 ? 0 : archive_replay_to(p, request->until_ms);
    code = code == 0 ? refuse_other_standby(s) : code;
    if (code == 0 && r->opt.every_node && (request->until_ms == 0 || request->cluster_time == 0)) {
        buf_printf(r->error,
                   "all machines of this standby must use the same times: add --until %s --cluster-time %" PRIu64
                   " on each",
                   instant_text(p->reached_ms).text, reseed_wall_ms() / 1000);
        return EXIT_USAGE;
    }
    if (code == 0 && p->switched.phase == SWITCH_SEALED) {
        buf_append_str(r->report, "warning: the archive ends during a switch; if that has promoted another standby, "
                                  "do not start this one\n");
    }
    r->newest_ms = p->reached_ms;
    r->opt.cluster_time = request->cluster_time;
    r->opt.lock_pause_ms = reseed_lock_pause_ms(&r->config, request->lock_pause_ms);
    r->opt.lock_pause_ms += r->opt.lock_pause_ms == 0; /* Any pause also marks the restored holders as unconfirmed. */
    return code == 0 && r->opt.every_node ? restore_check_cluster_time(r) : code;
}

/* Returns 0 if the state is ready for the promotion. After a refusal, the standby continues. */
static int prepare_promotion(struct archive_standby *s, const struct promotion *request)
{
    struct archive_replay *p = &s->replay;
    int code = refuse_other_standby(s);
    if (code == 0) {
        code = request->old_cluster_stopped ? prepare_after_disaster(s, request) : prepare_after_switch(s, request);
    }
    /* A restore refuses data from the future, and the cluster's clock may be slightly ahead. */
    while (code == 0 && reseed_wall_ms() < p->reached_ms) {
        if (is_clock_behind(p)) {
            buf_append_str(p->restore.error, CLOCK_PROBLEM);
            return EXIT_FAILED;
        }
        uv_sleep(POLL_MS);
    }
    return code;
}

/* Returns the connection of the request that promotes the standby, or -1 after a fatal error. */
static int follow(struct archive_standby *s)
{
    struct restore *r = &s->replay.restore;
    while (s->replay.fatal == 0) {
        struct promotion request;
        r->opt.cluster_time = 0; /* The promotion chooses it. */
        report_progress(s);
        /* Requests wait until all that has arrived is replayed, so that no committed switch is overlooked. */
        int connection = advance(s) || s->replay.fatal != 0 ? -1 : standby_files_accept(&s->files, POLL_MS, &request);
        if (connection < 0) {
            continue;
        }
        for (s->retry_ms = 0; advance(s) && s->replay.fatal == 0;) {
            report_progress(s);
        }
        int code = s->replay.fatal != 0 ? s->replay.fatal : prepare_promotion(s, &request);
        if (code == 0) {
            return connection;
        }
        standby_files_answer(connection, code, buf_slice(r->error));
        if (s->replay.fatal == 0) {
            buf_clear(r->error);
        }
    }
    return -1;
}

static void exit_on_signal(int number)
{
    _exit(128 + number);
}

int standby_run(const struct restore_options *options, struct buf *report, struct buf *error)
{
    struct archive_standby s = {.files = {.dir = -1, .lock = -1, .listener = -1}, .late_base_ms = UINT64_MAX};
    struct restore *r = &s.replay.restore;
    int connection = -1, code = restore_open(r, options, report, error);
    bool is_new = code == 0 && !standby_owns(config_text(&r->config, SETTING_DATA_DIR)), withdraws = false;
    if (getpid() == 1) { /* The first process of a container has no default actions. */
        signal(SIGTERM, exit_on_signal);
        signal(SIGINT, exit_on_signal);
    }
    if (code == 0) {
        s.number = options->every_node ? shared_number(r) : 0;
        data_owner_assign(&r->config, NULL, options->n_settings, options->settings);
        code = standby_files_open(&s.files, config_text(&r->config, SETTING_DATA_DIR), &s.number, error);
    }
    if (code == 0 && !store_backend_is_directory(&r->config)) {
        /* Only Redis knows whether DATA_DIR belongs to a node, which the standby's files would keep from starting. */
        code = store_exit(staged_store_create(&r->staged, &r->config, error));
        withdraws = code != 0 && is_new;
    }
    if (code == 0) {
        code = standby_ports_open(&s.ports, &r->config, options, error);
        withdraws = code != 0 && is_new;
    }
    if (code == 0) {
        buf_printf(report, "standby %" PRIu64 " follows %s\n", s.number, options->source);
        connection = follow(&s);
        code = connection >= 0 ? archive_replay_finish(&s.replay) : s.replay.fatal;
    }
    standby_ports_close(&s.ports);
    archive_replay_close(&s.replay); /* The server will need the memory. */
    standby_files_close(&s.files, code == 0 || withdraws);
    if (connection >= 0) {
        standby_files_answer(connection, code, buf_slice(code == 0 ? report : error));
    }
    buf_fini(&s.problem);
    buf_fini(&s.published);
    return code;
}
