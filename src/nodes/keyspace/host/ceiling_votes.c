/* Implements ceiling_votes.h. */
#include "nodes/keyspace/host/ceiling_votes.h"

#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/host/internal_command.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/service_calls.h"
#include "nodes/state_machine/request_origin.h"

static struct ceiling_setting own_setting(const struct node *n)
{
    return ceiling_setting_or_default((struct ceiling_setting){n->opt.work_ceiling_ms, n->opt.script_memory_bytes});
}

bool ceiling_vote_is_due(const struct node *n, const struct node_group *g)
{
    uint32_t voter = consensus_is_bft(n->opt.protocol) ? origin_slot(n->origin) : 0;
    if (!g->hosted || !g->leads || voter >= CEILING_VOTERS) {
        return false;
    }
    struct ceiling_setting own = own_setting(n),
                           vote = ceiling_setting_or_default(engine_machine(g)->ceiling.votes[voter]);
    return own.work_ms != vote.work_ms || own.memory_bytes != vote.memory_bytes;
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
        if (g->ready && ceiling_vote_is_due(n, g) && !state_of(g)->is_voting && floor_is_reached(n)) {
            uint8_t vote[2 * sizeof(uint32_t)];
            le32_put(vote, own_setting(n).work_ms);
            le32_put(vote + sizeof(uint32_t), own_setting(n).memory_bytes);
            struct request *r = request_new(n, g->id, REQUEST_WRITE, false, vote_done);
            state_of(g)->is_voting = true;
            internal_command_fill(n, r, EVICTION_VOTE_CEILING, slice_of(vote, sizeof vote), SLICE_NONE);
            request_submit(n, r);
        }
    }
}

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
