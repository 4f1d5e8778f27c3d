/* Judges whether a switch would work, from the old cluster's INFO and the standby's status (switch_checks.h). */
#include "cli/cluster/switch_checks.h"

#include "cli/backup/cli_offline.h"
#include "cli/cli.h"
#include "cli/cli_output.h"
#include "cli/cluster/survey.h"
#include "cli/commands.h"
#include "cli/connection/http_get.h"
#include "client/system.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

enum {
    POLL_MS = 100,
    ANSWER_MS = 5000,
    ARCHIVER_WAIT_MS = 10000,
    STANDBY_LAG_WARNING_S = 30,
    STANDBY_LAG_MAX_S = 300,
    CROSS_SLOT_RECENT_S = 3600,
};

#define NOT_REPORTED UINT64_MAX

struct buf *checks_add(struct switch_checks *k, enum finding kind)
{
    static const char *const LABELS[] = {"failed", "warning", "not checked"};
    kind = kind == FINDING_FAILED && (k->cli->opt.force || k->cli->opt.old_cluster_stopped) ? FINDING_WARNING : kind;
    k->failed |= kind == FINDING_FAILED;
    buf_printf(&k->lines, "%s%s: ", k->lines.len > 0 ? "\n" : "", LABELS[kind]);
    return &k->lines;
}

int checks_report(struct switch_checks *k)
{
    struct cli *c = k->cli;
    if (k->lines.len > 0 && (k->failed || !c->opt.quiet)) {
        output_lines(c->err, buf_slice(&k->lines));
        fputc('\n', c->err);
    }
    if (k->failed) {
        fprintf(c->err,
                "synaxis: %s: nothing was changed: correct what has failed, or add --force. If the cluster is "
                "sealed, synaxis switch --abandon reopens it\n",
                c->command->path);
    }
    if (c->opt.check && c->opt.json) {
        fprintf(c->out, "{\"passed\":%s}\n", k->failed ? "false" : "true");
    } else if (c->opt.check && !k->failed && !c->opt.quiet) {
        fputs("the check passed: nothing was changed\n", c->out);
    }
    buf_fini(&k->lines);
    return k->failed ? CLI_FAILED : CLI_OK;
}

/* --- The old cluster */

static uint64_t info_number(const struct node_report *r, const char *name)
{
    char digits[24];
    slice_t text = r != NULL ? node_report_info(r, name) : SLICE_NONE;
    if (text.len == 0) {
        return NOT_REPORTED;
    }
    snprintf(digits, sizeof digits, "%.*s", (int)text.len, (const char *)text.ptr);
    return strtoull(digits, NULL, 10);
}

/* Returns the sum of the archives' restorable times, which grows while an archiver runs. */
static uint64_t archive_progress(struct buf *info)
{
    uint64_t sum = 0;
    buf_put_u8(info, 0);
    for (char *at = (char *)info->ptr; (at = strstr(at, "restorable_ms=")) != NULL;) {
        sum += strtoull(strchr(at, '=') + 1, &at, 10);
    }
    return sum;
}

void checks_of_archiver(struct switch_checks *k, struct resp_client *client)
{
    const struct cli_options *o = &k->cli->opt;
    uint64_t until_ms = now_ms() + (o->timeout_given ? MIN(o->timeout_ms, 3 * ARCHIVER_WAIT_MS) : ARCHIVER_WAIT_MS);
    for (uint64_t previous = NOT_REPORTED;; sleep_ms(POLL_MS)) {
        struct node_report r = {0};
        slice_t argv[] = {SLICE_LIT("INFO"), SLICE_LIT("synaxis")}, reply;
        if (resp_call(client, now_ms() + ANSWER_MS, argv, 2, &reply) == CALL_OK) {
            buf_append_slice(&r.info, resp_first_value(reply).str);
        }
        uint64_t archives = info_number(&r, "archives");
        uint64_t healthy = info_number(&r, "archives_healthy"), progress = archive_progress(&r.info);
        node_report_fini(&r);
        if (healthy == NOT_REPORTED) {
            buf_append_str(checks_add(k, FINDING_NOT_CHECKED), "the archiver, because the node did not answer INFO");
            return;
        }
        if (healthy > 0 && (progress > previous || o->force)) {
            if (archives > 1) {
                buf_printf(checks_add(k, healthy < archives ? FINDING_WARNING : FINDING_NOT_CHECKED),
                           "the standby must follow a running archiver, and %" PRIu64 " of %" PRIu64
                           " archives are healthy: see synaxis status",
                           healthy, archives);
            }
            return;
        }
        if (o->force || now_ms() >= until_ms) {
            buf_append_str(checks_add(k, FINDING_FAILED),
                           "no archiver is running and up to date, so the switch would reach no standby: start synaxis "
                           "backup --follow, or see synaxis status");
            return;
        }
        previous = progress;
    }
}

/* Returns a survey of the old cluster, or NULL if it cannot be taken. */
static struct survey *survey_members(struct cli *c)
{
    struct survey *s = NULL;
    if (survey_open(c, ANSWER_MS, &s) == CLI_OK && !survey_take_settled(s)) {
        survey_close(s);
        s = NULL;
    }
    return s;
}

void checks_of_seal(struct switch_checks *k)
{
    struct survey *s = survey_members(k->cli);
    if (s == NULL) {
        buf_append_str(checks_add(k, FINDING_NOT_CHECKED), "the members and groups, because synaxis status fails");
        return;
    }
    const struct view *view = &s->view;
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        if (g->leader == NULL) {
            buf_printf(checks_add(k, g->unknown ? FINDING_NOT_CHECKED : FINDING_FAILED),
                       "group %u needs a leader for the seal", g->id);
        }
    }
    if (view->n_up < view->n_members) {
        bool needs_all = false;
        for (uint32_t i = 0; i < s->n_reports; i++) {
            needs_all |= info_number(&s->reports[i], "switch_needs_all_members") == 1;
        }
        buf_append_str(checks_add(k, needs_all ? FINDING_FAILED : FINDING_WARNING),
                       "a member is down, which prevents the seal if CACHE_WRITE_POLICY is back");
    }
    survey_close(s);
}

/* `last` is the Unix time of the last request on several slots that the standby has replayed, or 0. */
static void check_slots(struct switch_checks *k, uint64_t last)
{
    struct survey *s = k->cli->opt.nodes != NULL ? survey_members(k->cli) : NULL;
    uint64_t now = unix_time_ms() / 1000;
    bool asked_all = s != NULL;
    if (s != NULL) {
        for (uint32_t i = 0; i < s->view.n_members; i++) {
            uint64_t seen = info_number(s->view.nodes[i].report, "cross_slot_last_time");
            asked_all &= seen != NOT_REPORTED;
            last = seen != NOT_REPORTED ? MAX(last, seen) : last;
        }
        survey_close(s);
    }
    if (last != 0) {
        buf_printf(checks_add(k, last + CROSS_SLOT_RECENT_S > now ? FINDING_FAILED : FINDING_WARNING),
                   "a script, transaction or command used several hash slots %" PRIu64 " s ago, and can fail with "
                   "CROSSGROUP in the new shards: add hash tags, or start the standby without --shards",
                   now - MIN(last, now));
    }
    buf_printf(checks_add(k, FINDING_NOT_CHECKED),
               "whether the shards suit work that has not run lately, or reads and "
               "single commands at %s: see synaxis_cross_slot_total there",
               asked_all ? "gateways" : "members and gateways");
}

/* --- The standby */

struct machine {
    char name[ENDPOINT_HOST_BYTES + 32];
    struct buf response;
    slice_t status; /* It is empty if the machine has not reported one. */
};

static uint64_t fact(const struct machine *m, const char *name)
{
    return (uint64_t)resp_map_int(m->status, name);
}

static void ask_machine(struct switch_checks *k, struct endpoint *e, struct machine *m)
{
    char why[512];
    e->separate_tls = true;
    snprintf(m->name, sizeof m->name, "the standby at %.255s:%u", e->host, e->port);
    buf_clear(&m->response);
    if (!cli_http_get(e, "/", now_ms() + ANSWER_MS, &m->response, &m->status, why)) {
        buf_printf(checks_add(k, FINDING_FAILED),
                   "%s does not answer (%s): each machine needs synaxis restore --follow "
                   "until it is promoted",
                   m->name, why);
    } else if (m->status.len == 0 || m->status.ptr[0] != '%' || resp_reply_size(m->status) != m->status.len) {
        buf_printf(checks_add(k, FINDING_NOT_CHECKED), "%s, because no standby answers on that port", m->name);
        m->status = SLICE_NONE;
    }
}

static bool has_replayed(const struct machine *m, uint64_t switch_id)
{
    return fact(m, "replayed_until_ms") != 0 && fact(m, "has_problem") == 0 &&
           (switch_id != 0 ? fact(m, "switch_id") == switch_id : fact(m, "lag_ms") / 1000 < STANDBY_LAG_MAX_S);
}

static void check_room(struct switch_checks *k, const struct machine *m, const char *field, const char *what,
                       uint64_t needed)
{
    uint64_t limit = fact(m, field);
    if (limit == 0) {
        buf_printf(checks_add(k, FINDING_NOT_CHECKED), "the %s of %s", what, m->name);
    } else if (needed > limit + limit / 16) { /* A full cache is slightly above its limit at times. */
        buf_printf(checks_add(k, FINDING_FAILED), "%s needs about %.1f MiB of %s, but has %.1f MiB", m->name,
                   (double)needed / 1048576, what, (double)limit / 1048576);
    }
}

/* Returns an average node's part of the bytes that all machines report in `field`. */
static uint64_t share_of(const struct machine *all, uint32_t n, const char *field)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < n; i++) {
        sum += fact(&all[i], field);
    }
    return sum * fact(all, "replicas") / fact(all, "nodes");
}

static void check_machine(struct switch_checks *k, const struct machine *all, uint32_t n, const struct machine *m,
                          uint64_t switch_id)
{
    if (fact(m, "standby") != fact(all, "standby")) {
        buf_printf(checks_add(k, FINDING_FAILED), "%s has another --cluster-time, --shards or CLUSTER_NODES", m->name);
    } else if (!has_replayed(m, switch_id)) {
        buf_printf(checks_add(k, FINDING_FAILED), "%s is behind, or has a problem: see synaxis inspect DATA_DIR",
                   m->name);
    } else if (fact(m, "plan_hash") != fact(all, "plan_hash") && fact(all, "plan_hash") != 0) {
        buf_printf(checks_add(k, FINDING_FAILED), "%s follows another cluster, or has another REPLICATION_FACTOR",
                   m->name);
    } else if (fact(m, "lag_ms") / 1000 > STANDBY_LAG_WARNING_S) {
        buf_printf(checks_add(k, FINDING_WARNING), "%s lags by %" PRIu64 " s", m->name, fact(m, "lag_ms") / 1000);
    }
    if (fact(m, "refuses_acl_file") != 0) {
        buf_printf(checks_add(k, FINDING_FAILED),
                   "%s would refuse clients, because its ACL_FILE differs from the cluster's users: send ACL SAVE to "
                   "an old node, and copy its file",
                   m->name);
    }
    uint64_t keys = share_of(all, n, "key_bytes");
    check_room(k, m, "key_limit_bytes", "memory for keys (CACHE_MEMORY)", MAX(keys, fact(m, "largest_group_bytes")));
    check_room(k, m, "topic_limit_bytes", "memory for topics (QUEUE_MEMORY)", share_of(all, n, "topic_bytes"));
    check_room(k, m, "lock_limit_bytes", "memory for locks (LOCK_MEMORY)", share_of(all, n, "lock_bytes"));
    check_room(k, m, "disk_limit_bytes", "free storage", MAX(keys, fact(m, "key_bytes")));
}

static void check_settings(struct switch_checks *k, const struct machine *own)
{
    char *argv[8];
    struct buf why = {0};
    if (!k->cli->offline->node_can_start(server_flags(k->cli, argv), argv, &why)) {
        buf_printf(checks_add(k, FINDING_FAILED), "the new node would not start: %.*s", (int)why.len, (char *)why.ptr);
    }
    if (fact(own, "nodes") > 1) {
        buf_printf(checks_add(k, FINDING_NOT_CHECKED), "the other new nodes' %s there",
                   fact(own, "every_node") != 0 ? "settings: run synaxis promote --check"
                                                : "memory and settings: run synaxis server --check-config");
    }
    buf_fini(&why);
}

void checks_of_standby(struct switch_checks *k, slice_t status, uint64_t switch_id, uint64_t wait_ms)
{
    struct machine all[1 + ENDPOINTS_MAX] = {{.name = "this standby", .status = status}};
    struct endpoint others[ENDPOINTS_MAX];
    struct buf list = {0};
    char why[300];
    if (fact(all, "nodes") == 0) {
        buf_append_str(checks_add(k, FINDING_NOT_CHECKED), "the standby, which is starting");
        return;
    }
    buf_append_slice(&list, resp_field_text(status, "other_machines"));
    buf_put_u8(&list, 0);
    uint32_t n = 1 + (list.len > 1 ? endpoints_parse((char *)list.ptr, 0, others, why, sizeof why) : 0);
    uint64_t until_ms = now_ms() + wait_ms, cross_slot_ms = 0;
    for (uint32_t i = 1; i < n; i++) {
        ask_machine(k, &others[i - 1], &all[i]);
    }
    for (uint32_t i = 0; i < n; i++) {
        struct machine *m = &all[i];
        for (uint32_t polls = 0; i > 0 && !k->failed && fact(m, "standby") == fact(all, "standby") &&
                                 !has_replayed(m, switch_id) && now_ms() < until_ms;
             polls++) {
            if (polls == ANSWER_MS / POLL_MS) {
                fprintf(k->cli->err, "synaxis: waiting for %s to replay the seal\n", m->name);
            }
            sleep_ms(POLL_MS);
            ask_machine(k, &others[i - 1], m);
        }
        cross_slot_ms = MAX(cross_slot_ms, fact(m, "cross_slot_ms"));
    }
    for (uint32_t i = 0; i < n; i++) {
        if (all[i].status.len > 0) {
            check_machine(k, all, n, &all[i], switch_id);
        }
    }
    if (fact(all, "reshards") != 0) {
        check_slots(k, cross_slot_ms / 1000);
    }
    check_settings(k, all);
    while (n > 0) {
        buf_fini(&all[--n].response);
    }
    buf_fini(&list);
}
