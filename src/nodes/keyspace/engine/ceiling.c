/* Replicates the ceiling, and reports the units that reach it (ceiling.h).
 *
 * Under Raft a group follows the settings of its leader. Under PBFT every member votes, and the group takes the
 * (f + 1)th lowest vote, which lies between those of two correct members. */
#include "nodes/keyspace/engine/ceiling.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/routing/request_origin.h"
#include "nodes/keyspace/engine/engine_state.h"
#include "nodes/keyspace/engine/internal_command.h"
#include "nodes/keyspace/machine/engine_machine.h"

#include <stdlib.h>

static uint32_t voter_of(const struct node *n, uint64_t origin)
{
    return consensus_is_bft(n->opt.protocol) ? origin_slot(origin) : 0;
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
        work[i] = ceiling_setting_or_default(s->votes[i]).work_ms;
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
    uint32_t voters = consensus_is_bft(x->n->opt.protocol) ? x->n->opt.n_members : 1;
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
