/* Replicates the ceiling (ceiling.h).
 *
 * Under Raft a group follows the settings of its leader. Under PBFT every member votes, and the group takes the
 * (f + 1)th lowest vote, which lies between those of two correct members. */
#include "nodes/replicated/engine/ceiling.h"

#include "nodes/state_machine/request_origin.h"
#include "utils/limits.h"

#include <stdlib.h>

static uint32_t voter_of(const struct execution *x)
{
    return x->env.cluster.bft_members > 0 ? origin_slot(entry_of(x)->origin) : 0;
}

static uint32_t count_voters(const struct execution *x)
{
    return x->env.cluster.bft_members > 0 ? x->env.cluster.bft_members : 1;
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
    struct ceiling_state *s = &writer_of(x)->engine->ceiling;
    struct reader r = reader_of(c->argv[1]);
    struct ceiling_setting vote = {.work_ms = reader_u32(&r)};
    vote.memory_bytes = reader_u32(&r);
    uint32_t voters = count_voters(x);
    uint32_t voter = voter_of(x);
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
    struct ceiling_state *s = &writer_of(x)->engine->ceiling;
    struct script_rules rules = s->rules;
    struct reader r = reader_of(c->argv[1]);
    uint8_t change = reader_u8(&r);
    uint32_t voters = count_voters(x), voter = voter_of(x);
    bool valid = voter < voters && voters <= CEILING_VOTERS;
    if (x->env.group != 0) {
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
        report_ceiling(c->run, ceiling_setting_name(c->run), NULL);
    }
    return command_error(c, "LIMIT", "the %s would process too much data: %s, split the work into parts or raise %s",
                         c->nested ? "transaction or script" : "command",
                         !u->changed || u->reversible ? "this command was not executed"
                         : c->nested                  ? "this command was not executed, but earlier writes remain"
                                                      : "its earlier writes remain",
                         ceiling_setting_name(c->run));
}
