/* Implements `synaxis cluster add`, `remove`, `transfer` and `upgrade`.
 *
 * Each command names a goal. It surveys the cluster, sends its request if the goal needs it, and surveys again. Nothing
 * but the cluster's state decides what happens next, so a command may be repeated or interrupted, and it survives lost
 * replies and leader changes. */
#include "cli/backup/cli_offline.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/cli_output.h"
#include "cli/cluster/survey.h"
#include "cli/cluster/upgrade_check.h"
#include "cli/cluster/verdict.h"
#include "client/system.h"
#include "communication/resp_fields.h"
#include "utils/config.h"
#include "utils/settings/units.h"

#include <inttypes.h>

enum { WAIT_DEFAULT_MS = 10 * 60 * 1000, REQUEST_MS = 5000, POLL_MS = 200, RESEND_MS = 1000 };

/* How far a change has come. */
enum step {
    STEP_DONE,
    STEP_SEND,     /* The request has to be sent. */
    STEP_ACCEPTED, /* The cluster has accepted the change, and is carrying it out. */
    STEP_WAIT,     /* The state is unclear for the moment. */
    STEP_BLOCKED,  /* The change needs the operator to act first. */
    STEP_FAILED,
};

struct change {
    struct cli *c;
    /* Returns the next step, and appends a clause that describes the state. */
    enum step (*judge)(struct change *change, struct view *view, struct buf *text);
    struct words request;
    bool sent;              /* The request has been sent, and may have taken effect. */
    bool seen;              /* A survey has shown the node to remove, so its name is not mistyped. */
    const char *node;       /* The node to add, to remove, or to lead the group. */
    char peer_address[320]; /* The address of the node to add. */
    uint64_t group;
    struct upgrade_check check; /* The latest findings before an upgrade. */
    bool announced;             /* The findings have been printed. */
};

/* --- Goals */

static enum step no_such_member(const struct view *view, const char *id, struct buf *text)
{
    buf_printf(text, "%s is not a member; the members are", id);
    for (uint32_t i = 0; i < view->n_members; i++) {
        buf_printf(text, "%s %s", i > 0 ? "," : "", view->nodes[i].id);
    }
    return STEP_FAILED;
}

/* Appends the first problem of a member, which is the likely reason why replicas do not move. `except` may be NULL. */
static void append_obstacle(const struct view *view, const struct member *except, struct buf *text)
{
    for (uint32_t i = 0; i < view->n_members; i++) {
        if (view->nodes[i].state != NODE_UP && &view->nodes[i] != except) {
            buf_append_str(text, "; ");
            describe_node_problem(&view->nodes[i], text);
            return;
        }
    }
}

static enum step judge_joining(const struct view *view, const struct member *m, struct buf *text)
{
    uint64_t moving = 0;
    buf_printf(text, "%s is a member", m->id);
    /* No replicas start to move until the member list records the node's type. */
    bool lacks_type = view->typed && m->type[0] == '\0';
    const char *problem = m->state != NODE_UP
                              ? "is not connected (start it with all members in CLUSTER_NODES, or see its log)"
                          : lacks_type     ? "serves nothing yet (if that lasts, check its NODE_TYPE and see its log)"
                          : m->awaits_zone ? "its zone is not recorded yet"
                                           : NULL;
    if (problem != NULL) {
        buf_printf(text, ", but %s", problem);
        append_obstacle(view, m, text);
        return STEP_ACCEPTED;
    }
    for (const struct group *g = view->groups; g < view->groups + view->n_groups; g++) {
        moving += !g->by_leader || !g->leader->same_members;
    }
    for (const struct member *other = view->nodes; other < view->nodes + view->n_nodes; other++) {
        moving += other->leads > 0 && other->groups_moving != VIEW_UNKNOWN ? other->groups_moving : 0;
        if (other->leads > 0 && other->report == NULL) {
            buf_append_str(text, ", but ");
            describe_node_problem(other, text);
            return STEP_ACCEPTED;
        }
    }
    if (moving > 0) {
        buf_printf(text, ", and %" PRIu64 " of %u groups are still moving replicas",
                   moving < view->n_groups ? moving : view->n_groups, view->n_groups);
        append_obstacle(view, NULL, text);
        return STEP_ACCEPTED;
    }
    size_t len = text->len;
    buf_append_str(text, ", but ");
    struct member ready = *m;
    ready.warning[0] = '\0'; /* A node that is merely unwell has joined all the same. */
    if (describe_node_problem(&ready, text)) {
        return STEP_ACCEPTED;
    }
    text->len = len;
    buf_printf(text, ", is ready, and has a replica of %u of %u groups", m->replicas, view->n_groups);
    return STEP_DONE;
}

static enum step judge_add(struct change *change, struct view *view, struct buf *text)
{
    const struct member *added = NULL;
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        bool same_id = strcmp(m->id, change->node) == 0;
        if (same_id != (strcmp(m->peer_address, change->peer_address) == 0)) {
            buf_printf(text, "%s is already a member, at %s: choose another %s, or remove %s first", m->id,
                       m->peer_address, same_id ? "name" : "address", m->id);
            return STEP_FAILED;
        }
        if (change->c->opt.until_done && m->report != NULL && m->groups_moving == VIEW_UNKNOWN) {
            buf_printf(text,
                       "--wait cannot follow the progress on %s, which needs a user that may run "
                       "INFO: leave out --wait, and watch synaxis status",
                       m->id);
            return STEP_FAILED;
        }
        added = same_id ? m : added;
    }
    if (added == NULL) {
        buf_printf(text, "adding %s", change->node);
        return STEP_SEND;
    }
    return judge_joining(view, added, text);
}

/* Fails the removal of a node that is not in the view. If no member reports former members, a mistyped name cannot be
 * told from a node that was removed earlier, and the message says so. */
static enum step unknown_to_remove(struct view *view, const struct member *unknown, struct buf *text)
{
    no_such_member(view, unknown->id, text);
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        if (m->groups_moving != VIEW_UNKNOWN) { /* The same section of INFO lists the former members. */
            return STEP_FAILED;
        }
    }
    size_t len = text->len;
    bool left = has_left(view, unknown, text);
    text->len = len;
    buf_printf(text,
               ". Telling a mistyped name from a removed node needs a user that may run INFO. If %s "
               "was removed earlier, %s",
               unknown->id, left ? "it has no replicas left" : "it may still have replicas: run the command again");
    return STEP_FAILED;
}

static enum step judge_remove(struct change *change, struct view *view, struct buf *text)
{
    /* Only INFO lists former members, so the node vanishes from the view of a user who may not run it. */
    struct member forgotten = {.removed = true};
    const struct member *m = view_node(view, change->node);
    snprintf(forgotten.id, sizeof forgotten.id, "%s", change->node);
    change->seen |= m != NULL;
    if (!change->seen) {
        return unknown_to_remove(view, &forgotten, text);
    }
    m = m != NULL ? m : &forgotten;
    if (!m->removed) {
        buf_printf(text, "removing %s", m->id);
        return STEP_SEND;
    }
    if (!has_left(view, m, text)) {
        append_obstacle(view, NULL, text);
        return STEP_ACCEPTED;
    }
    buf_printf(text, "%s was removed and has no replicas: it can be stopped", m->id);
    return STEP_DONE;
}

static enum step judge_transfer(struct change *change, struct view *view, struct buf *text)
{
    const struct member *m = view_node(view, change->node);
    if (m == NULL || m->removed) {
        return no_such_member(view, change->node, text);
    }
    if (change->group >= view->n_groups) {
        buf_printf(text, "there is no group %" PRIu64 "; the groups are 0 to %u", change->group, view->n_groups - 1);
        return STEP_FAILED;
    }
    const struct group *g = &view->groups[change->group];
    if (g->leader == m) {
        buf_printf(text, "%s leads group %u", m->id, g->id);
        return STEP_DONE;
    }
    if (m->state != NODE_UP) {
        describe_node_problem(m, text);
        return STEP_BLOCKED;
    }
    buf_printf(text, "transferring group %u to %s", g->id, m->id);
    return STEP_SEND;
}

/* Lists the members that are not known to support cluster version `target`. Returns false if there are none. */
static bool list_older_members(const struct view *view, uint64_t target, struct buf *text)
{
    const struct member *end = view->nodes + view->n_members;
    for (const struct member *m = view->nodes; m < end; m++) {
        if (m->state == NODE_UP && m->newest_version < target) {
            buf_printf(text, "%s%s (%s)", text->len > 0 ? ", " : "still running an older program: ", m->id,
                       m->version[0] != '\0' ? m->version : "version unknown");
        }
    }
    for (const struct member *m = view->nodes; m < end; m++) {
        if (m->state != NODE_UP) {
            buf_append_str(text, text->len > 0 ? "; " : "");
            describe_node_problem(m, text);
        }
    }
    return text->len > 0;
}

/* Decides by the findings whether the version may be raised. */
static enum step judge_findings(const struct change *change, uint64_t target, struct buf *text)
{
    const struct buf *filled = &change->check.filled, *silent = &change->check.silent;
    if (change->c->opt.force || filled->len + silent->len == 0) {
        return STEP_SEND;
    }
    if (filled->len > 0) {
        buf_printf(text, "version %" PRIu64 " would make %.*s full: raise the limit or delete data", target,
                   (int)filled->len, (const char *)filled->ptr);
    } else {
        buf_printf(text, "cannot tell whether a database would be full (%.*s): repair that", (int)silent->len,
                   (const char *)silent->ptr);
    }
    buf_append_str(text, ", or add --force");
    return filled->len > 0 ? STEP_FAILED : STEP_BLOCKED;
}

/* The goal is the newest version that this program or any member supports. A cluster whose nodes have not been
 * restarted yet would otherwise count as upgraded. */
static enum step judge_upgrade(struct change *change, struct view *view, struct buf *text)
{
    uint64_t target = change->c->offline->newest_cluster_version, lowest = VIEW_UNKNOWN, highest = 0;
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        target = m->newest_version != VIEW_UNKNOWN && m->newest_version > target ? m->newest_version : target;
        lowest = m->state == NODE_UP && m->cluster_version < lowest ? m->cluster_version : lowest;
        highest = m->cluster_version != VIEW_UNKNOWN && m->cluster_version > highest ? m->cluster_version : highest;
    }
    /* Once a member has the new version, it is too late to stop. */
    bool is_pending = lowest != VIEW_UNKNOWN && highest < target;
    if (is_pending) {
        upgrade_check_run(&change->check, view, highest, target);
    }
    bool raised = lowest != VIEW_UNKNOWN && lowest >= target;
    if (raised) {
        buf_printf(text, "the cluster runs at version %" PRIu64, lowest);
        return STEP_DONE;
    }
    /* Without --check, the leader itself refuses while it has an older gateway. */
    if (list_older_members(view, target, text) ||
        (change->c->opt.check && upgrade_check_gateways(view, target, text))) {
        return STEP_BLOCKED;
    }
    if (lowest == VIEW_UNKNOWN) {
        buf_append_str(text, "the cluster's version is unknown, because this user may not run INFO");
        return STEP_FAILED;
    }
    enum step step = is_pending ? judge_findings(change, target, text) : STEP_SEND;
    if (step != STEP_SEND) {
        return step;
    }
    buf_printf(text, "%s from version %" PRIu64 " to %" PRIu64,
               change->c->opt.check ? "the cluster can be raised" : "raising the cluster", lowest, target);
    return STEP_SEND;
}

/* --- Driving a change */

static enum step next_step(struct change *change, struct survey *s, struct buf *text)
{
    buf_clear(text);
    if (!survey_take(s)) {
        buf_append_str(text, "no node answers");
        return STEP_WAIT;
    }
    if (s->view.pbft && change->judge != judge_upgrade) {
        buf_append_str(text, "with CONSENSUS_TYPE=pbft the members are fixed, and they choose their primary "
                             "themselves: start a new machine under the name of the one that is lost");
        return STEP_FAILED;
    }
    /* The member list is current only if group 0 has a leader. */
    uint32_t needed = change->judge == judge_transfer && change->group < s->view.n_groups ? (uint32_t)change->group : 0;
    const struct group *g = &s->view.groups[needed];
    if (g->leader == NULL && !g->unknown) {
        buf_printf(text, "group %u has no leader", needed);
        append_obstacle(&s->view, NULL, text);
        for (const struct member *m = s->view.nodes; m < s->view.nodes + s->view.n_members; m++) {
            if (node_names_cause(m)) {
                buf_printf(text, "; %s says: %s", m->id, m->not_ready);
                break;
            }
        }
        return STEP_WAIT;
    }
    return change->judge(change, &s->view, text);
}

/* Sends the request to a member that is up, preferably the leader of group 0. Returns true if it was accepted.
 * Otherwise `refusal` holds the error reply, or is empty if there was no reply. */
static bool send_request(struct change *change, const struct survey *s, struct buf *refusal)
{
    const struct member *to = s->view.groups[0].leader;
    for (uint32_t i = 0; i < s->view.n_members && (to == NULL || to->report == NULL); i++) {
        to = s->view.nodes[i].state == NODE_UP ? &s->view.nodes[i] : NULL;
    }
    buf_clear(refusal);
    if (to == NULL || to->report == NULL) {
        return false;
    }
    struct resp_client client;
    slice_t reply;
    resp_client_init(&client, &to->report->endpoint, 1, s->client.login);
    change->sent = true;
    bool replied =
        resp_call(&client, now_ms() + s->timeout_ms, change->request.v, change->request.n, &reply) == CALL_OK;
    bool accepted = replied && resp_error_word(reply).len == 0;
    if (!accepted) {
        buf_append_slice(refusal, replied ? reply : buf_slice(&client.refusal));
    }
    resp_client_fini(&client);
    return accepted;
}

/* The state of drive(). */
struct run {
    struct buf text, shown, refusal;
    uint64_t begun_ms, resend_ms;
    bool accepted;     /* The cluster has replied OK to the request. */
    uint32_t refusals; /* The number of lasting errors in a row. */
};

static void say(const struct cli *c, const char *lead, const struct buf *text)
{
    fprintf(c->err, "synaxis: %s: %s%.*s\n", c->command->path, lead, (int)text->len, (const char *)text->ptr);
    fflush(c->err);
}

static void show_progress(const struct cli *c, struct run *run)
{
    if (c->opt.until_done && !c->opt.quiet && !slice_eq(buf_slice(&run->text), buf_slice(&run->shown))) {
        char elapsed[32];
        snprintf(elapsed, sizeof elapsed, "[%" PRIu64 "s] ", (now_ms() - run->begun_ms) / 1000);
        say(c, elapsed, &run->text);
        buf_clear(&run->shown);
        buf_append_slice(&run->shown, buf_slice(&run->text));
    }
}

static int print_result(const struct change *change, bool done, const struct buf *text)
{
    const struct cli *c = change->c;
    struct buf reply = {0};
    if (c->opt.json) {
        resp_map(&reply, change->judge == judge_upgrade ? 5 : 3);
        resp_bulk_str(&reply, "changed");
        resp_bool(&reply, change->sent);
        resp_bulk_str(&reply, "done");
        resp_bool(&reply, done);
        resp_field_bulk(&reply, "message", buf_slice(text));
        if (change->judge == judge_upgrade) {
            upgrade_check_put_fields(&change->check, &reply);
        }
        output_json(c->out, buf_slice(&reply));
    } else {
        fprintf(c->out, "%.*s\n", (int)text->len, (const char *)text->ptr);
    }
    buf_fini(&reply);
    return CLI_OK;
}

/* Prints the findings of an upgrade once. They are the result of --check, and otherwise a note. */
static void announce(struct change *change)
{
    const struct cli *c = change->c;
    const struct buf *lines = &change->check.lines;
    if (!change->announced && lines->len > 0 && !(c->opt.check ? c->opt.json : c->opt.quiet)) {
        FILE *to = c->opt.check ? c->out : c->err;
        fwrite(lines->ptr, 1, lines->len, to);
        fflush(to);
        change->announced = true;
    }
}

/* Every group has one leader, so nodes beyond the number of groups add no capacity for writes. */
static void warn_of_few_groups(const struct change *change, const struct view *view)
{
    if (change->judge != judge_add || view->n_members <= view->n_groups || change->c->opt.quiet) {
        return;
    }
    struct buf text = {0};
    buf_printf(&text,
               "the cluster has %u members but only %u groups, so some nodes will lead none. GROUPS is fixed when a "
               "cluster is created: to spread the load over all nodes, create one with GROUPS=%u or more",
               view->n_members, view->n_groups, 2 * view->n_members);
    say(change->c, "note: ", &text);
    buf_fini(&text);
}

static void warn_of_lost_redundancy(const struct change *change, struct view *view)
{
    struct buf text = {0};
    if (change->judge == judge_remove && describe_removal_risk(view, view_node(view, change->node), &text)) {
        say(change->c, "warning: ", &text);
    }
    buf_fini(&text);
}

static int give_up(const struct change *change, struct survey *s, const struct run *run, enum step step)
{
    struct cli *c = change->c;
    if (!c->opt.until_done && s->view.n_groups == 0 && !change->sent) {
        return survey_failed(c, s);
    }
    say(c, "timed out: ", &run->text);
    if (step == STEP_SEND && run->refusal.len > 0) {
        cli_refused(c, buf_slice(&run->refusal));
    }
    fputs("  Nothing is undone. See synaxis status, and run the command again to go on.\n", c->err);
    return !c->opt.until_done && !change->sent ? CLI_NO_QUORUM : CLI_TIMEOUT;
}

static int drive(struct change *change, struct survey *s, struct run *run, uint64_t timeout_ms)
{
    struct cli *c = change->c;
    for (bool waits = c->opt.until_done;; sleep_ms(POLL_MS)) {
        enum step step = next_step(change, s, &run->text);
        bool late = now_ms() - run->begun_ms >= timeout_ms;
        if (!waits && run->accepted && step != STEP_DONE && step != STEP_ACCEPTED) {
            buf_clear(&run->text);
            buf_append_str(&run->text, "the cluster has accepted the request");
            step = STEP_ACCEPTED;
        }
        bool stops = step == STEP_FAILED || (!waits && step == STEP_BLOCKED);
        if (step == STEP_SEND || step == STEP_FAILED || (stops && c->opt.check)) {
            announce(change);
        }
        if (step == STEP_DONE || (!waits && step == STEP_ACCEPTED) || (c->opt.check && step == STEP_SEND)) {
            warn_of_few_groups(change, &s->view);
            return print_result(change, step == STEP_DONE, &run->text);
        }
        if (stops) {
            if (c->opt.check && c->opt.json) {
                print_result(change, false, &run->text);
            }
            say(c, "", &run->text);
            return CLI_FAILED;
        }
        if (s->view.n_groups == 0 && survey_was_refused(s)) {
            return survey_failed(c, s);
        }
        /* A slow first survey must not use up the time before the request has been tried. */
        if (late && (step != STEP_SEND || change->sent || run->resend_ms != 0)) {
            return give_up(change, s, run, step);
        }
        show_progress(c, run);
        if (step == STEP_SEND && now_ms() >= run->resend_ms) {
            if (run->resend_ms == 0) {
                warn_of_lost_redundancy(change, &s->view);
            }
            run->accepted = send_request(change, s, &run->refusal);
            run->resend_ms = now_ms() + (run->accepted ? RESEND_MS : 0);
            bool lasting = run->refusal.len > 0 && !resp_worth_retrying(buf_slice(&run->refusal));
            run->refusals = lasting ? run->refusals + 1 : 0;
        }
        /* One error may only mean that an earlier attempt has succeeded, which the next survey shows. */
        if (run->refusals > 1) {
            return cli_refused(c, buf_slice(&run->refusal));
        }
    }
}

/* Sends `command` with the operands of the command line until the goal of `change` is reached. */
static int carry_out(struct change *change, const char *command)
{
    struct cli *c = change->c;
    struct survey *s;
    uint64_t timeout_ms = c->opt.until_done && !c->opt.timeout_given ? WAIT_DEFAULT_MS : c->opt.timeout_ms;
    int code = survey_open(c, c->opt.until_done && timeout_ms > REQUEST_MS ? REQUEST_MS : timeout_ms, &s);
    if (code != CLI_OK) {
        return code;
    }
    words_add(&change->request, command);
    for (int i = 0; i < c->argc; i++) {
        words_add(&change->request, c->argv[i]);
    }
    struct run run = {.begun_ms = now_ms()};
    code = drive(change, s, &run, timeout_ms);
    buf_fini(&run.text);
    buf_fini(&run.shown);
    buf_fini(&run.refusal);
    upgrade_check_clear(&change->check);
    survey_close(s);
    return code;
}

int cmd_cluster_add(struct cli *c)
{
    struct config_member member;
    struct buf why = {0};
    bool valid = config_parse_member(slice_str(c->argv[0]), &member, &why);
    if (!valid) {
        say(c, "", &why);
    }
    buf_fini(&why);
    if (!valid) {
        return CLI_USAGE;
    }
    struct change change = {.c = c, .judge = judge_add, .node = member.name};
    snprintf(change.peer_address, sizeof change.peer_address, "%s:%u", member.host, member.port);
    return carry_out(&change, "CLUSTER.ADD");
}

int cmd_cluster_remove(struct cli *c)
{
    return carry_out(&(struct change){.c = c, .judge = judge_remove, .node = c->argv[0]}, "CLUSTER.REMOVE");
}

int cmd_cluster_transfer(struct cli *c)
{
    struct change change = {.c = c, .judge = judge_transfer, .node = c->argv[1]};
    if (!units_number(slice_str(c->argv[0]), &change.group)) {
        fprintf(c->err, "synaxis: cluster transfer: '%s' is not the number of a group; synaxis status lists them\n",
                c->argv[0]);
        return CLI_USAGE;
    }
    return carry_out(&change, "CLUSTER.TRANSFER");
}

int cmd_cluster_upgrade(struct cli *c)
{
    return carry_out(&(struct change){.c = c, .judge = judge_upgrade}, "CLUSTER.UPGRADE");
}
