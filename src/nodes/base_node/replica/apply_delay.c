/* Implements a follower's delay of committed entries (apply_delay.h). */
#include "nodes/base_node/replica/apply_delay.h"

#include "nodes/node_state.h"

enum { DELAY_MS_MAX = 2 };

bool apply_is_delayed(const struct node *n, struct node_group *g)
{
    struct apply_delay *delay = &g->apply_delay;
    if (g->leads || consensus_is_bft(n->opt.protocol) || delay->state == APPLY_NEXT_TURN || !list_empty(&g->reads)) {
        delay->state = APPLY_NOW;
        return false;
    }
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    if (delay->state == APPLY_NOW) {
        if (st.applied == st.commit || st.durable == st.last) {
            return false;
        }
        *delay = (struct apply_delay){APPLY_AFTER_WRITE, st.last, n->now_ms + DELAY_MS_MAX};
    }
    /* The acknowledgement leaves at the end of this turn. With a slow disk the write begins then, and another thread
     * waits for it while this one applies. */
    if (st.durable >= delay->index || !node_disk_is_quick(n) || n->now_ms >= delay->deadline_ms) {
        delay->state = APPLY_NEXT_TURN;
    }
    return true;
}

uint64_t apply_delay_deadline_ms(const struct node *n, const struct node_group *g)
{
    const struct apply_delay *delay = &g->apply_delay;
    return delay->state == APPLY_NOW ? UINT64_MAX : delay->state == APPLY_NEXT_TURN ? n->now_ms : delay->deadline_ms;
}
