/* The rules by which a switch changes its phase, and the encoding of its state. */
#include "nodes/base_node/recovery/switch_state.h"

#include "nodes/node_state.h"

const char *switch_phase_name(enum switch_phase phase)
{
    static const char *const NAMES[SWITCH_PHASES] = {"none", "sealing", "sealed", "committed", "abandoning"};
    return NAMES[phase];
}

struct switch_state switch_of_group(const struct node_group *g)
{
    return g->switch_state;
}

struct switch_state switch_of_replicas(const struct node *n)
{
    struct switch_state s = n->groups[0].switch_state;
    for (uint32_t i = 1; i < n->opt.groups && (s.phase == SWITCH_SEALED || s.phase == SWITCH_COMMITTED); i++) {
        const struct node_group *g = &n->groups[i];
        if (g->hosted && (g->switch_state.id != s.id || g->switch_state.phase != SWITCH_SEALED)) {
            s = (struct switch_state){.phase = SWITCH_SEALING, .id = s.id};
        }
    }
    return s;
}

/* SWITCH_NONE is the last phase of an abandoned switch. */
static uint32_t rank_of(enum switch_phase phase)
{
    return phase == SWITCH_NONE ? SWITCH_PHASES : phase;
}

bool switch_is_later(struct switch_state a, struct switch_state b)
{
    return a.id != b.id ? a.id > b.id : rank_of(a.phase) > rank_of(b.phase);
}

static const char *commit(struct switch_state *s, struct switch_state wanted)
{
    if (wanted.id != s->id || s->phase == SWITCH_NONE || s->phase == SWITCH_ABANDONING) {
        return "that switch was abandoned, or never began: do not promote the standby, and begin another switch";
    }
    if (s->phase == SWITCH_SEALING) {
        return "the cluster is not sealed yet: wait until CLUSTER.SWITCH STATUS says so";
    }
    if (s->phase == SWITCH_COMMITTED && wanted.standby != s->standby) {
        return "the switch is already committed for another standby: promote only that one";
    }
    *s = wanted;
    return NULL;
}

const char *switch_decide(struct switch_state *s, struct switch_state wanted, uint64_t index)
{
    switch (wanted.phase) {
    case SWITCH_SEALING:
        if (s->phase == SWITCH_NONE) {
            *s = (struct switch_state){.phase = SWITCH_SEALING, .id = index};
        }
        return s->phase == SWITCH_ABANDONING ? "the previous switch is still being abandoned: retry later" : NULL;
    case SWITCH_COMMITTED:
        return commit(s, wanted);
    case SWITCH_ABANDONING:
        if (s->phase == SWITCH_COMMITTED) {
            return "the switch is committed, so the standby may already serve clients: to go back, restore a backup "
                   "of the new cluster";
        }
        s->phase = s->phase == SWITCH_NONE ? SWITCH_NONE : SWITCH_ABANDONING;
        return NULL;
    default:
        if (wanted.id == s->id && s->phase == (wanted.phase == SWITCH_SEALED ? SWITCH_SEALING : SWITCH_ABANDONING)) {
            s->phase = wanted.phase;
        }
        return NULL;
    }
}

void switch_state_put(struct switch_state s, struct buf *out)
{
    buf_put_u8(out, (uint8_t)s.phase);
    buf_put_u64(out, s.id);
    buf_put_u64(out, s.standby);
}

bool switch_state_get(struct reader *r, struct switch_state *s)
{
    uint8_t phase = reader_u8(r);
    s->phase = phase < SWITCH_PHASES ? phase : SWITCH_NONE;
    s->id = reader_u64(r);
    s->standby = reader_u64(r);
    return r->ok && phase < SWITCH_PHASES && s->id <= INT64_MAX && s->standby <= INT64_MAX &&
           (s->standby != 0) == (phase == SWITCH_COMMITTED);
}
