/* GROUPS and its like decide where everything lies, so a cluster keeps those that it was created with. A node that
 * joins would have to be given the same ones; their defaults may differ, since GROUPS follows the number of members. So
 * members tell them to a node that has nothing yet, as the lines NAME=value that their own driver gave them, and it
 * begins again with these. Where replicas may lie nobody is believed so much: one could make the node another
 * protocol's. */
#include "nodes/base_node/created.h"

#include "nodes/base_node/admin.h"
#include "nodes/base_node/old_copy.h"
#include "nodes/base_node/peers.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/rules.h"
#include "nodes/node_state.h"

#include <stdio.h>

bool created_is_divided(const struct node *n, const struct peer_hello *h)
{
    return h->cluster_key != n->opt.cluster_key && (uint32_t)h->cluster_key == (uint32_t)n->opt.cluster_key;
}

bool created_may_learn(const struct node *n, const struct peer_hello *h)
{
    return !consensus_doubts(n->opt.protocol) && (n->opt.created[0] != '\0' || created_is_divided(n, h)) &&
           n->founding.waits != h->fresh;
}

void created_teach(struct node *n, struct link *l)
{
    if (n->founding.waits) {
        return; /* it is we who learn */
    }
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_CREATED);
    buf_append_str(&op, n->opt.created);
    links_say(n, l, FORWARD_ADMIN, buf_slice(&op));
    buf_fini(&op);
}

bool created_told(struct node *n, const struct link *l, const struct peer_msg *m)
{
    slice_t op = m->u.forward.payload;
    if (m->kind != PEER_FORWARD || m->u.forward.kind != FORWARD_ADMIN || op.len < 3 || op.ptr[1] != ADMIN_CREATED ||
        !n->founding.waits || op.len - 2 >= sizeof n->opt.created || n->stop_sent) {
        return false;
    }
    if (l->divided) {
        founding_learn(n, slice_of(op.ptr + 2, op.len - 2));
        return true;
    }
    n->stop_sent = true;
    struct effect *e = effects_add(n->fx, EF_STOP);
    e->value = NODE_EXIT_LEARNED;
    buf_append(&e->data, op.ptr + 2, op.len - 2);
    return true;
}
