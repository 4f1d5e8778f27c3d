/* Replicates the ceiling, and reports the units that reach it (ceiling.h).
 *
 * Under Raft a group follows the settings of its leader. Under PBFT every member votes, and the group takes the
 * (f + 1)th lowest vote, which lies between those of two correct members. */
#include "nodes/replicated/engine/ceiling.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/internal_command.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "nodes/service_calls.h"
#include "utils/limits.h"

#include <stdlib.h>

static uint32_t voter_of(const struct node *n, uint64_t origin)
{
    return consensus_is_bft(n->opt.protocol) ? origin_slot(origin) : 0;
}

static uint32_t count_voters(const struct node *n)
{
    return consensus_is_bft(n->opt.protocol) ? n->opt.n_members : 1;
}

static struct ceiling_setting own_setting(const struct node *n)
{
    return ceiling_setting_or_default((struct ceiling_setting){n->opt.work_ceiling_ms, n->opt.script_memory_bytes});
}

bool ceiling_vote_is_due(const struct node *n, const struct node_group *g)
{
    uint32_t voter = voter_of(n, n->origin);
    if (!g->hosted || !g->leads || voter >= CEILING_VOTERS) {
        return false;
    }
    struct ceiling_setting own = own_setting(n),
                           vote = ceiling_setting_or_default(engine_machine(g)->ceiling.votes[voter]);
    return (own.work_ms != vote.work_ms || own.memory_bytes != vote.memory_bytes) &&
           cluster_version_of(n, g) >= FEATURE_LONG_COMMANDS;
}

static struct engine_group *state_of(const struct node_group *g)
{
    return g->priv[SERVICE_ENGINE];
}

static void vote_done(struct node *n, struct request *r, struct reply a)
{
    (void)a;
    state_of(&n->groups[r->group])->is_voting = false;
}

void ceiling_update(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        if (g->ready && ceiling_vote_is_due(n, g) && !state_of(g)->is_voting && cluster_uses_engine(n)) {
            uint8_t vote[2 * sizeof(uint32_t)];
            le32_put(vote, own_setting(n).work_ms);
            le32_put(vote + sizeof(uint32_t), own_setting(n).memory_bytes);
            struct request *r = request_new(n, g->id, REQUEST_WRITE, false, vote_done);
            state_of(g)->is_voting = true;
            internal_command_fill(n, r, CEILING_VOTE_NAME, slice_of(vote, sizeof vote), SLICE_NONE);
            request_submit(n, r);
        }
    }
}

static int compare_votes(const void *left, const void *right)
{
    uint32_t a = *(const uint32_t *)left, b = *(const uint32_t *)right;
    return (a > b) - (a < b);
}

static struct ceiling_setting count_votes(const struct ceiling_state *s, uint32_t voters)
{
    uint32_t work[CEILING_VOTERS] = {0}, memory[CEILING_VOTERS] = {0}, faulty = (voters - 1) / 3;
    for (uint32_t i = 0; i < voters; i++) {
        work[i] = s->rules.work_ms[i] != 0 ? s->rules.work_ms[i] : ceiling_setting_or_default(s->votes[i]).work_ms;
        memory[i] = ceiling_setting_or_default(s->votes[i]).memory_bytes;
    }
    qsort(work, voters, sizeof *work, compare_votes);
    qsort(memory, voters, sizeof *memory, compare_votes);
    return (struct ceiling_setting){work[faulty], memory[faulty]};
}

void ceiling_vote_command(struct command_context *c)
{
    const struct execution *x = c->run;
    struct ceiling_state *s = &engine_machine(x->g)->ceiling;
    struct reader r = reader_of(c->argv[1]);
    struct ceiling_setting vote = {.work_ms = reader_u32(&r)};
    vote.memory_bytes = reader_u32(&r);
    uint32_t voters = count_voters(x->n);
    uint32_t voter = voter_of(x->n, x->entry->origin);
    if (!reader_done(&r) || !ceiling_setting_is_valid(vote) || voter >= voters || voters > CEILING_VOTERS) {
        command_syntax_error(c);
        return;
    }
    s->votes[voter] = vote;
    s->chosen = count_votes(s, voters);
    ceiling_state_changed(s);
    resp_simple(c->reply, "OK");
}

/* --- The rules of administrators */

const struct script_rules *ceiling_known_rules(const struct node *n)
{
    const struct script_rules *newest = NULL, *learned = &engine_node(n)->script_rules;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct engine_machine *m = n->groups[i].hosted ? engine_machine(&n->groups[i]) : NULL;
        if (m != NULL && (newest == NULL || m->ceiling.rules.version > newest->version)) {
            newest = &m->ceiling.rules;
        }
    }
    return newest != NULL && learned->version > newest->version ? learned : newest;
}

uint32_t ceiling_work_ms(const struct node *n)
{
    const struct script_rules *rules = ceiling_known_rules(n);
    if (rules != NULL && consensus_is_bft(n->opt.protocol)) {
        return ceiling_setting_or_default(engine_machine(&n->groups[0])->ceiling.chosen).work_ms;
    }
    return rules != NULL && rules->work_ms[0] != 0 ? rules->work_ms[0] : own_setting(n).work_ms;
}

/* Makes a change that group 0 has committed. Returns false if it is malformed, or denies one script too many. */
static bool change_rules(struct script_rules *rules, uint8_t change, struct reader *r, uint32_t voter)
{
    if (change == RULES_SET_CEILING) {
        rules->work_ms[voter] = reader_u32(r);
        return reader_done(r) && rules->work_ms[voter] <= LIMIT_WORK_CEILING_MS;
    }
    char sha[SCRIPT_SHA_BYTES + 1];
    if ((change != RULES_DENY && change != RULES_ALLOW) || !script_sha_parse(slice_of(r->p, reader_left(r)), sha)) {
        return false;
    }
    int at = script_rules_find(rules, sha);
    if (change == RULES_ALLOW && at >= 0) {
        memmove(rules->denied[at], rules->denied[--rules->n_denied], SCRIPT_SHA_BYTES);
    } else if (change == RULES_DENY && at < 0) {
        if (rules->n_denied == DENIED_SCRIPTS_MAX) {
            return false;
        }
        memcpy(rules->denied[rules->n_denied++], sha, SCRIPT_SHA_BYTES);
    }
    return true;
}

void ceiling_rules_command(struct command_context *c)
{
    const struct execution *x = c->run;
    struct ceiling_state *s = &engine_machine(x->g)->ceiling;
    struct script_rules rules = s->rules;
    struct reader r = reader_of(c->argv[1]);
    uint8_t change = reader_u8(&r);
    uint32_t voters = count_voters(x->n), voter = voter_of(x->n, x->entry->origin);
    bool valid = voter < voters && voters <= CEILING_VOTERS;
    if (x->g->id != 0) {
        valid = valid && change == RULES_COPY && script_rules_read(&r, &rules);
    } else if (change != RULES_READ) {
        valid = valid && change_rules(&rules, change, &r, voter);
        /* After a rescue, a copy can be ahead of group 0. The clock makes a change overtake it. */
        rules.version = c->wall_ms > rules.version ? c->wall_ms : rules.version + 1;
    }
    if (!valid) {
        command_error(c, "ERR", "%s",
                      change == RULES_DENY && rules.n_denied == DENIED_SCRIPTS_MAX
                          ? "the list of denied scripts is full: see SCRIPT DENIED, and remove one with SCRIPT ALLOW"
                          : "syntax error");
        return;
    }
    if (rules.version > s->rules.version) {
        s->rules = rules;
        s->chosen = count_votes(s, voters);
        ceiling_state_changed(s);
    }
    struct buf encoded = {0};
    script_rules_encode(&s->rules, &encoded);
    resp_bulk(c->reply, buf_slice(&encoded));
    buf_fini(&encoded);
}

/* --- Units that reach the ceiling */

void ceiling_report(struct execution *x, const char *setting, const char *sha)
{
    if (x->current.reached_ceiling || x->g == NULL || x->must_be_short || x->current.is_tentative) {
        return;
    }
    x->current.reached_ceiling = true;
    metrics_add(&x->n->metrics, METRIC_CEILING_REACHED_TOTAL, 1);
    /* A command can be refused before it does any work, and thus as often as a client sends it. */
    bool writes_remain = x->current.changed && !x->current.reversible;
    if (sha != NULL || state_of(x->g)->ceiling_log_ms <= x->n->now_ms) {
        state_of(x->g)->ceiling_log_ms = x->n->now_ms + 1000;
        node_log(x->n, LOG_WARN, ABOUT_GROUP(CEILING, x->g->id), "%s%s was stopped at %s: %s",
                 sha != NULL ? "script " : "a command", sha != NULL ? sha : "", setting,
                 writes_remain ? "earlier writes of its script or transaction remain" : "no key was changed");
    }
}

bool ceiling_error(struct command_context *c)
{
    const struct unit_state *u = &c->run->current;
    if (u->is_tentative) {
        /* Most predictions end here and nobody reads their reply, so it is not worth formatting. */
        c->reply->len = c->reply_start;
        buf_append_slice(c->reply, SLICE_LIT("-LIMIT the command needs a log entry\r\n"));
        return false;
    }
    if (!c->in_script) {
        ceiling_report(c->run, "WORK_CEILING", NULL);
    }
    return command_error(c, "LIMIT",
                         "the %s would process too much data: %s, split the work into parts or raise WORK_CEILING",
                         c->nested ? "transaction or script" : "command",
                         !u->changed || u->reversible ? "this command was not executed"
                         : c->nested                  ? "this command was not executed, but earlier writes remain"
                                                      : "its earlier writes remain");
}
