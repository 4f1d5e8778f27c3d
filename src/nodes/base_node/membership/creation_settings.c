/* Passes a cluster's creation settings to a node that joins it.
 *
 * Settings such as GROUPS decide where data is stored, so a cluster keeps the values that it was created with. A
 * joining node needs the same values, but its defaults may differ, because the default of GROUPS depends on the number
 * of members. Members therefore send their settings to an empty node, as the NAME=value lines that their driver gave
 * them, and that node restarts with them. This is disabled under PBFT, where one faulty member could otherwise switch
 * the node to another protocol. */
#include "nodes/base_node/membership/creation_settings.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"

bool creation_layout_differs(const struct node *n, const struct peer_hello *h)
{
    return h->cluster_key != n->opt.cluster_key && (uint32_t)h->cluster_key == (uint32_t)n->opt.cluster_key;
}

bool creation_settings_can_adopt(const struct node *n, const struct peer_hello *h)
{
    return !consensus_is_bft(n->opt.protocol) &&
           (n->opt.creation_settings[0] != '\0' || creation_layout_differs(n, h)) && n->bootstrap.waiting != h->fresh;
}

void creation_settings_send(struct node *n, struct link *l)
{
    if (n->bootstrap.waiting) {
        return; /* This node is the empty one, so it receives the settings instead. */
    }
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_CREATION_SETTINGS);
    buf_append_str(&op, n->opt.creation_settings);
    links_send_now(n, l, FORWARD_ADMIN, buf_slice(&op));
    buf_fini(&op);
}

bool creation_settings_receive(struct node *n, const struct link *l, const struct peer_msg *m)
{
    slice_t op = m->u.forward.payload;
    if (m->kind != PEER_FORWARD || m->u.forward.kind != FORWARD_ADMIN || op.len < 3 ||
        op.ptr[1] != ADMIN_CREATION_SETTINGS || !n->bootstrap.waiting ||
        op.len - 2 >= sizeof n->opt.creation_settings || n->stop_sent) {
        return false;
    }
    if (l->layout_differs) {
        bootstrap_adopt_layout(n, slice_of(op.ptr + 2, op.len - 2));
        return true;
    }
    n->stop_sent = true;
    struct effect *e = effects_add(n->fx, EF_STOP);
    e->value = NODE_EXIT_RESTART;
    buf_append(&e->data, op.ptr + 2, op.len - 2);
    return true;
}
