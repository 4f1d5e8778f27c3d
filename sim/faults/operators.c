/* Simulates an operator who adds, removes, restarts and reconfigures nodes while the cluster runs
 * (docs/internals/simulator.md, "Operators").
 *
 * Each such task, called an act, is a plan of steps. A dedicated client sends the commands to a random member and
 * retries them until they are acknowledged. Acts use their own random generator, so they do not affect a run that has
 * none.
 *
 * One act finishes before the next begins, as docs/scaling.md and recovery.md require. While an act or its effects are
 * in progress, no other node loses its disk, unless the act shrinks groups that have three replicas or more. */
#include "faults/operators.h"

#include "checks/check_placement.h"
#include "sim_cache.h"
#include "sim_queue.h"
#include "utils/alloc.h"

#include <stdio.h>
#include <stdlib.h>

enum { THINK_US = 3000000, RETRY_US = 300000, REFUSALS_MAX = 3, NAMES_AT_ONCE = 64, MANY_GROUPS = 16 };

static const struct act_info {
    const char *name, *what;
    bool drawn;
} ACTS[SIM_ACT_COUNT] = {
#define X(id, text, drawn, what) {text, what, drawn},
    SIM_ACTS(X)
#undef X
};

const char *act_name(enum sim_act a)
{
    return ACTS[a].name;
}

const char *act_what(enum sim_act a)
{
    return ACTS[a].what;
}

bool act_is_drawn(enum sim_act a)
{
    return ACTS[a].drawn;
}

static void draw_settings(struct sim *s, struct operator_settings *x)
{
    struct prng *g = &s->operators->prng;
    x->election_ms = (uint32_t)prng_range(g, 120, 400);
    x->request_timeout_ms = (uint32_t)prng_range(g, 500, 4000);
    prng_range(g, 1, 6); /* The histories of the recorded seeds depend on this draw. */
}

void operators_open(struct sim *s)
{
    struct operators *w = xcalloc(1, sizeof *w);
    s->operators = w;
    prng_init(&w->prng, s->o.seed ^ 0x2545f4914f6cdd1dull);
    bool has_acts = prng_chance(&w->prng, 400000);
    for (uint32_t a = 0; a < SIM_ACT_COUNT; a++) {
        uint32_t bit = (uint32_t)1 << a;
        bool drawn = has_acts && ACTS[a].drawn && prng_chance(&w->prng, 400000);
        w->on[a] = ((drawn && !s->o.acts_given) || (s->o.acts & bit)) && !s->queue->polite;
        w->any |= w->on[a];
    }
    bool three = prng_chance(&w->prng, 500000) || s->o.costs;
    uint32_t most = s->n_nodes < SIM_REPLICAS_MAX ? s->n_nodes : SIM_REPLICAS_MAX;
    w->now = (struct operator_settings){.factor = s->n_nodes >= 5 && three ? 3
                                                  : w->any && most < 3     ? 3
                                                                           : most,
                                        .election_ms = 150,
                                        .request_timeout_ms = 2000};
    if (w->any) {
        s->on[FAULT_OP_REMOVE] = false; /* The operator alone changes the membership. */
    }
    if (w->on[SIM_ACT_GROW] && s->o.groups == 0 && prng_chance(&w->prng, 500000)) {
        /* With many groups, at least one is likely to end up entirely on the new nodes. */
        s->n_groups = MANY_GROUPS;
    }
}

void operators_start(struct sim *s)
{
    struct sim_client *c = &s->clients[OPERATOR_CLIENT];
    *c = (struct sim_client){.index = OPERATOR_CLIENT, .conn = -1};
    prng_init(&c->prng, s->o.seed);
    if (s->operators->any) {
        client_wake(s, c, 1500000 + draw_exp(&s->operators->prng, THINK_US));
    }
}

void operators_close(struct sim *s)
{
    if (s->operators->copy != NULL) {
        sim_storage_free(s->operators->copy);
    }
    buf_fini(&s->clients[OPERATOR_CLIENT].in);
    free(s->operators);
    s->operators = NULL;
}

uint32_t operators_members(const struct sim *s)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        n += s->nodes[i].member;
    }
    return n - (s->shrank != 0);
}

static uint32_t replicas_wanted(const struct sim *s, uint32_t group)
{
    if (s->has_node_types) {
        return node_types_replicas(s, group, s->operators->now.factor);
    }
    uint32_t members = operators_members(s) + (s->shrank != 0), factor = s->operators->now.factor;
    return factor < members ? factor : members;
}

static bool group_is_placed(struct sim *s, uint32_t g, char *why, size_t size)
{
    struct consensus_status st;
    const struct sim_node *l = agreement_leader_of(s, g, &st);
    if (l == NULL || !st.ready) {
        snprintf(why, size, "group %u has no leader", g);
        return false;
    }
    const struct consensus_config *c = consensus_config_applied(node_consensus(l->node, g));
    uint32_t voters = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        voters += c->members[i].voter && c->members[i].id <= s->n_nodes && s->nodes[c->members[i].id - 1].member;
    }
    /* An upgrade can move a replica to a node that has just failed. The old voters then stay until it returns. */
    uint32_t stalled = placement_stalled_learners(s, l->node, g);
    bool has_wanted = stalled > 0 ? voters >= replicas_wanted(s, g) : voters == replicas_wanted(s, g);
    if (voters + stalled != c->count || st.needs_removed_voter || !has_wanted) {
        snprintf(why, size, "group %u has %u replicas, %u of them voters of the cluster; expected %u", g, c->count,
                 voters, replicas_wanted(s, g));
        return false;
    }
    return true;
}

static bool all_placed(struct sim *s, char *why, size_t size)
{
    if (!node_types_settled(s, why, size)) {
        return false;
    }
    for (uint32_t g = 0; g < s->n_groups; g++) {
        if (!group_is_placed(s, g, why, size)) {
            return false;
        }
    }
    return true;
}

bool operators_settled(struct sim *s, char *why, size_t size)
{
    const struct operators *w = s->operators;
    if (!w->any) {
        return true;
    }
    if (!all_placed(s, why, size)) {
        return false;
    }
    if (w->at < w->count) {
        snprintf(why, size, "an operator waits at step %u of %u (kind %u, n%u)", w->at + 1, w->count,
                 w->plan[w->at].kind, w->plan[w->at].node + 1);
        return false;
    }
    return true;
}

bool operators_need_all(const struct sim *s)
{
    return s->has_node_types || s->old_data != NULL || operators_busy(s);
}

bool operators_busy(const struct sim *s)
{
    char why[200];
    return s->operators->any && !operators_settled((struct sim *)s, why, sizeof why);
}

bool operators_shrinking(const struct sim *s)
{
    return s->operators->shrinks && s->operators->at < s->operators->count;
}

static bool all_members_run(const struct sim *s)
{
    bool all = true;
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        all = all && (!n->member || n->up);
    }
    return all;
}

/* Sets the member list that node `self` starts with: the members that the operator currently knows, and the node
 * itself. */
static void list_members(const struct sim *s, const struct sim_node *self, struct node_options *o)
{
    o->n_members = 0;
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        if (!s->nodes[i].member && i != self->index) {
            continue;
        }
        struct node_member *m = &o->members[o->n_members++];
        *m = (struct node_member){.id = i + 1, .peer_port = 7380};
        snprintf(m->name, sizeof m->name, "n%u", i + 1);
        snprintf(m->host, sizeof m->host, "h%u", i + 1);
    }
}

/* Returns true if the member list of `self` names another node that is still a member. */
static bool lists_other_member(const struct sim *s, const struct sim_node *self)
{
    for (uint32_t i = 0; i < self->opt.n_members; i++) {
        uint32_t index = self->opt.members[i].id - 1;
        if (index != self->index && s->nodes[index].member) {
            return true;
        }
    }
    return false;
}

void operators_options(struct sim *s, struct sim_node *n)
{
    const struct operator_settings *x = &n->settings;
    struct node_options *o = &n->opt;
    uint32_t listed = o->n_members;
    /* With SIM_ACT_OLD_LISTS a restarted node keeps its outdated member list. The exception is a node with an empty
     * disk that lists no other current member. It could not find the cluster, or would bootstrap a new one, which is
     * why scaling.md requires the current list for an empty node. */
    bool alone = sim_storage_is_empty(n->disk) && !lists_other_member(s, n);
    if (n->life == 0 || alone || !s->operators->on[SIM_ACT_OLD_LISTS]) {
        list_members(s, n, o);
    } else if (listed != operators_members(s)) {
        s->r->acts[SIM_ACT_OLD_LISTS]++;
    }
    o->replication_factor = x->factor;
    o->election_ms_min = x->election_ms;
    o->election_ms_max = x->election_ms * 2;
    o->request_timeout_ms = x->request_timeout_ms;
}

void operators_plan(struct operators *w, enum step_kind kind, uint32_t node, uint64_t arg)
{
    syn_assert(w->count < PLAN_STEPS_MAX);
    w->plan[w->count++] = (struct step){.kind = (uint8_t)kind, .node = node, .arg = arg};
}

uint32_t operators_new_nodes(struct sim *s, uint32_t count)
{
    uint32_t first = s->n_nodes;
    for (uint32_t i = 0; i < count; i++) {
        s->nodes[s->n_nodes] = (struct sim_node){0};
        sim_node_make(s, s->n_nodes);
        s->nodes[s->n_nodes].member = false;
        s->nodes[s->n_nodes].off = true;
        agreement_check_forget(&s->nodes[s->n_nodes++]);
    }
    return first;
}

/* Plans to add two or three nodes (for example 1 to 3, 3 to 5 or 3 to 6), which start together or in quick succession.
 * With `alone`, plans to add a single node. Returns false if the cluster's size does not allow it. */
static bool plan_grow(struct sim *s, struct operators *w, bool alone)
{
    uint32_t members = operators_members(s), room = s->nodes_max - s->n_nodes;
    if (alone && members < w->now.factor) {
        return false;
    }
    uint32_t more = alone ? 1 : members == 1 ? 2 : (uint32_t)prng_range(&w->prng, 2, 3);
    if (more > room) {
        return false;
    }
    uint32_t first = operators_new_nodes(s, more);
    bool slowly = prng_chance(&w->prng, 300000);
    for (uint32_t i = first; i < s->n_nodes; i++) {
        operators_plan(w, STEP_ADD, i, 0);
    }
    for (uint32_t i = first; i < s->n_nodes; i++) {
        operators_plan(w, STEP_START, i, 0);
        if (slowly) {
            operators_plan(w, STEP_WAIT, i, prng_below(&w->prng, 2000000));
        }
    }
    return true;
}

static uint32_t random_member(const struct sim *s, struct prng *g)
{
    uint32_t i = (uint32_t)prng_below(g, s->n_nodes);
    while (!s->nodes[i].member) {
        i = (i + 1) % s->n_nodes;
    }
    return i;
}

static bool plan_shrink(struct sim *s, struct operators *w, bool halve)
{
    if (halve ? operators_members(s) != 2 : operators_members(s) < 3) {
        return false;
    }
    uint32_t i = random_member(s, &w->prng);
    w->shrinks = !halve && w->now.factor >= 3 && (operators_members(s) > 3 || all_members_run(s));
    operators_plan(w, STEP_REMOVE, i, 0);
    if (w->shrinks && s->on[FAULT_WIPE] && operators_members(s) == 3) {
        operators_plan(w, STEP_LOSE_DISK, s->wiped_node != 0 ? (uint32_t)s->wiped_node - 1 : random_member(s, &w->prng),
                       0);
    }
    operators_plan(w, STEP_SETTLE, 0, 0);
    operators_plan(w, STEP_RETIRE, i, 0);
    return true;
}

/* Plans to replace a machine that is lost with its disk: its name is removed, and a node with a new name is added. */
static bool plan_replace(struct sim *s, struct operators *w)
{
    uint32_t i = random_member(s, &w->prng);
    if (s->n_nodes == s->nodes_max || !sim_node_may_lose_disk(s, &s->nodes[i])) {
        return false;
    }
    s->wiped_node = i + 1;
    uint32_t to = operators_new_nodes(s, 1);
    /* Add the new member first if removing the old one would leave fewer members than the replication factor, because
     * starting a node in that state would lower the factor. Otherwise the order is random. */
    bool first = operators_members(s) <= w->now.factor || prng_chance(&w->prng, 500000);
    operators_plan(w, STEP_RETIRE, i, 0);
    operators_plan(w, first ? STEP_ADD : STEP_REMOVE, first ? to : i, 0);
    operators_plan(w, first ? STEP_REMOVE : STEP_ADD, first ? i : to, 0);
    operators_plan(w, STEP_START, to, 0);
    return true;
}

static void plan_rolling(struct sim *s, struct operators *w, bool redraw_settings)
{
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        if (s->nodes[i].member) {
            operators_plan(w, STEP_RESTART, i, redraw_settings);
            operators_plan(w, STEP_WAIT, i, 200000);
        }
    }
}

static bool plan_factor(struct sim *s, struct operators *w)
{
    uint32_t members = operators_members(s), was = w->now.factor < members ? w->now.factor : members;
    uint32_t to = 1 + 2 * (uint32_t)prng_below(&w->prng, 3);
    if (to > members || to == was) {
        return false;
    }
    w->shrinks = to >= 3 && to < was;
    w->now.factor = to;
    plan_rolling(s, w, false);
    return true;
}

static bool plan_old_copy(struct sim *s, struct operators *w)
{
    uint32_t i = random_member(s, &w->prng);
    if (!sim_node_may_lose_disk(s, &s->nodes[i])) {
        return false;
    }
    s->wiped_node = i + 1;
    operators_plan(w, STEP_COPY, i, 0);
    operators_plan(w, STEP_WAIT, i, draw_exp(&w->prng, 3000000));
    operators_plan(w, STEP_RESTORE, i, 0);
    operators_plan(w, STEP_WAIT, i, 1000000);
    for (uint64_t again = prng_below(&w->prng, 3); again > 0; again--) {
        operators_plan(w, STEP_RESTART, i, 0);
        operators_plan(w, STEP_WAIT, i, 500000);
    }
    return true;
}

/* Plans to add and remove many members that never start, so that the cluster accumulates removed names as it would over
 * a long lifetime. */
static bool plan_names(struct operators *w)
{
    for (uint32_t i = 0; i < NAMES_AT_ONCE; i++) {
        operators_plan(w, STEP_ADD, 100 + w->names, 0);
        operators_plan(w, STEP_REMOVE, 100 + w->names++, 0);
    }
    return true;
}

static bool plan_act(struct sim *s, enum sim_act a)
{
    struct operators *w = s->operators;
    switch (a) {
    case SIM_ACT_ADD:
        return plan_grow(s, w, true);
    case SIM_ACT_GROW:
        return plan_grow(s, w, false);
    case SIM_ACT_REMOVE:
        return plan_shrink(s, w, false);
    case SIM_ACT_HALVE:
        return plan_shrink(s, w, true);
    case SIM_ACT_REPLACE:
        return plan_replace(s, w);
    case SIM_ACT_SETTINGS:
        draw_settings(s, &w->now);
        plan_rolling(s, w, true);
        return true;
    case SIM_ACT_FACTOR:
        return plan_factor(s, w);
    case SIM_ACT_OLD_COPY:
        return plan_old_copy(s, w);
    case SIM_ACT_NAMES:
        return plan_names(w);
    case SIM_ACT_SUSPEND: {
        uint64_t duration_us = prng_range(&w->prng, 1000000, 20000000);
        operators_plan(w, STEP_SUSPEND, random_member(s, &w->prng), duration_us);
        return true;
    }
    case SIM_ACT_NIGHT:
        operators_plan(w, STEP_QUIET, 0, 0);
        operators_plan(w, STEP_WAIT, 0, 5000000);
        operators_plan(w, STEP_SLEEP, 0, prng_range(&w->prng, 600, 12 * 3600) * 1000000);
        return true;
    case SIM_ACT_SLEEP:
        operators_plan(w, STEP_SLEEP, 0, prng_range(&w->prng, 1, 12 * 3600) * 1000000);
        return true;
    case SIM_ACT_SMALL_DISK:
        operators_plan(w, STEP_SHRINK, random_member(s, &w->prng), 0);
        return true;
    case SIM_ACT_OLD_LISTS:
        return false; /* This act has no steps: operators_options applies it at each restart. */
    default:
        SYN_UNREACHABLE();
    }
}

/* Plans a random enabled act that is possible in the cluster's current state. Does nothing until the previous act has
 * finished and every group has its intended replicas. */
static void begin_act(struct sim *s)
{
    struct operators *w = s->operators;
    uint32_t first = (uint32_t)prng_below(&w->prng, SIM_ACT_COUNT);
    char why[200];
    /* A disk that was lost while the groups shrank must have been rebuilt, too. */
    if (!operators_settled(s, why, sizeof why) || (w->shrinks && !sim_others_whole(s, NULL))) {
        return;
    }
    w->shrinks = false;
    for (uint32_t k = 0; k < SIM_ACT_COUNT; k++) {
        enum sim_act a = (enum sim_act)((first + k) % SIM_ACT_COUNT);
        if (w->on[a] && plan_act(s, a)) {
            s->r->acts[a]++;
            operators_plan(w, STEP_SETTLE, 0, 0);
            w->begun = false;
            TRACE(s, "operator: %s", act_what(a));
            return;
        }
    }
}

static void send_admin_command(struct sim *s, struct sim_client *c, const struct step *x)
{
    uint32_t at = random_member(s, &s->operators->prng);
    if (c->conn >= 0 && (c->expect_count > 0 || prng_chance(&s->operators->prng, 300000))) {
        client_close(s, c);
    }
    if (c->conn < 0 && !client_connect(s, c, at)) {
        client_wake(s, c, RETRY_US);
        return;
    }
    uint64_t op = op_new(s, c, OP_ADMIN, 0);
    s->ops[op].token = x->kind;
    s->ops[op].newest = x->node + 1;
    c->op = op;
    c->state = CLIENT_WAITS;
    client_wake(s, c, 5000000);
    op_send(s, c, op);
}

void operators_write(const struct sim_op *o, struct buf *out)
{
    char text[64];
    bool add = o->token == STEP_ADD;
    int len = snprintf(text, sizeof text, add ? "n%u@h%u:7380" : "n%u", (unsigned)o->newest, (unsigned)o->newest);
    buf_printf(out, add ? "*2\r\n$11\r\nCLUSTER.ADD\r\n$%d\r\n%s\r\n" : "*2\r\n$14\r\nCLUSTER.REMOVE\r\n$%d\r\n%s\r\n",
               len, text);
}

static void next_step(struct sim *s, struct sim_client *c, uint64_t after_us)
{
    struct operators *w = s->operators;
    w->at++;
    w->tries = 0;
    w->begun = false;
    c->state = CLIENT_IDLE;
    c->op = 0;
    client_wake(s, c, after_us);
}

/* CLUSTER.REMOVE is refused if an earlier attempt has already removed the name, so several refusals count as
 * success. */
void operators_answered(struct sim *s, struct sim_client *c, const struct sim_op *o)
{
    struct operators *w = s->operators;
    if (c->state != CLIENT_WAITS || o != &s->ops[c->op]) {
        return;
    }
    bool gone = o->token == STEP_REMOVE && o->refused && ++w->tries >= REFUSALS_MAX;
    if (o->status == OP_OK || gone) {
        if (o->newest <= s->n_nodes) {
            s->nodes[o->newest - 1].member = o->token == STEP_ADD;
        }
        next_step(s, c, 1000 + draw_exp(&w->prng, 50000));
        return;
    }
    c->state = CLIENT_IDLE;
    client_close(s, c);
    client_wake(s, c, RETRY_US);
}

static void retire(struct sim *s, struct sim_node *n)
{
    n->off = n->dead_for_good = true;
    sim_node_die(s, n, DEATH_POWER);
}

static void start(struct sim *s, struct sim_node *n)
{
    n->off = false;
    n->settings = s->operators->now;
    n->starting = true;
    sim_at(s, s->now_us, SIM_START, n->index, 0, 0, NULL);
}

/* Shuts the node down on the first call, with new settings for its next start. Returns true once it is running
 * again. */
static bool restarted(struct sim *s, struct sim_node *n, const struct step *x)
{
    struct operators *w = s->operators;
    if (!w->begun) {
        w->begun = true;
        w->boot_id = n->life;
        n->settings = w->now;
        if (x->arg != 0) {
            sim_node_settings(&w->prng, &n->opt);
            node_types_redraw(s, n, &w->prng);
        }
        if (n->up) {
            sim_at(s, s->now_us, SIM_SHUTDOWN, n->index, 0, 0, NULL);
        }
    }
    return n->up && n->life != w->boot_id;
}

/* Returns true if a client is waiting for a reply or, with `retried`, for the reply to a retried request. The server
 * recognizes a retry for only two minutes, so one that spanned a long STEP_SLEEP could be applied twice. */
static bool clients_wait(const struct sim *s, bool retried)
{
    for (uint32_t i = 0; i < s->n_clients; i++) {
        if (s->clients[i].state == CLIENT_WAITS && (!retried || s->ops[s->clients[i].op].retried)) {
            return true;
        }
    }
    return false;
}

void operators_step(struct sim *s, struct sim_client *c)
{
    struct operators *w = s->operators;
    if (w->at == w->count) {
        bool plan_finished = w->count > 0;
        w->at = w->count = 0;
        if (!s->healed && !plan_finished) {
            begin_act(s);
        }
        client_wake(s, c, 1000 + (w->count > 0 ? 0 : draw_exp(&w->prng, THINK_US)));
        return;
    }
    const struct step *x = &w->plan[w->at];
    struct sim_node *n = &s->nodes[x->node < s->nodes_max ? x->node : 0];
    char why[200];
    bool done = true;
    uint64_t after = 0;
    switch (x->kind) {
    case STEP_ADD:
    case STEP_REMOVE:
        send_admin_command(s, c, x);
        return;
    case STEP_START:
        start(s, n);
        break;
    case STEP_RETIRE:
        retire(s, n);
        break;
    case STEP_RESTART:
        done = restarted(s, n, x);
        break;
    case STEP_WAIT:
        after = x->arg;
        break;
    case STEP_COPY:
        done = operators_copy(s, n);
        break;
    case STEP_RESTORE:
        done = operators_restore(s, n);
        break;
    case STEP_SUSPEND:
        sim_node_pause(s, n, s->healed ? 0 : x->arg);
        break;
    case STEP_QUIET:
        w->quiet = !s->healed;
        done = s->healed || !clients_wait(s, false);
        break;
    case STEP_SLEEP:
        done = s->healed || !clients_wait(s, true);
        sim_sleep(s, s->healed || !done ? 0 : x->arg);
        w->quiet = false;
        break;
    case STEP_SHRINK:
        sim_storage_limit(n->disk, sim_storage_bytes(n->disk) + 600000);
        break;
    case STEP_LOSE_DISK:
        done = operators_lose_disk(s, n);
        break;
    case STEP_SETTLE:
        done = all_placed(s, why, sizeof why);
        break;
    default:
        SYN_UNREACHABLE();
    }
    if (done) {
        next_step(s, c, after + 1000);
    } else {
        client_wake(s, c, x->kind == STEP_LOSE_DISK ? 500 : 100000);
    }
}
