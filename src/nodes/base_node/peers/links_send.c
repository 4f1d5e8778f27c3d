/* Batches the messages of one turn into one frame per peer, or into several if one frame would be too long. */
#include "nodes/base_node/members.h"
#include "nodes/base_node/recovery/old_copy.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

static const struct peer_msg *assign_number(struct node_peer *p, const struct peer_msg *m, struct peer_msg *copy)
{
    if (m->kind != PEER_FORWARD && m->kind != PEER_FORWARD_REPLY) {
        return m;
    }
    *copy = *m;
    uint64_t *number = m->kind == PEER_FORWARD ? &copy->u.forward.number : &copy->u.forward_reply.number;
    *number = ++p->numbers_sent;
    return copy;
}

void links_send(struct node *n, struct node_peer *p, const struct peer_msg *m)
{
    struct peer_msg copy;
    syn_assert(peer_linked(p));
    if (!p->frame_open) {
        buf_clear(&p->out);
        frame_begin(&p->frame, &p->out);
        p->frame.codes = p->macs;
        p->frame_open = true;
        p->frames = 1;
        p->only_requests = true;
    }
    p->only_requests &= m->kind == PEER_FORWARD && m->u.forward.kind != FORWARD_ADMIN;
    frame_add(&p->frame, assign_number(p, m, &copy));
    if (bound_reached(n->opt.bounds, BOUND_FRAME_BYTES, p->out.len - p->frame.start)) {
        frame_end(&p->frame);
        frame_begin(&p->frame, &p->out);
        p->frame.codes = p->macs;
        p->frames++;
    }
}

void links_flush(struct node *n)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        if (!p->frame_open) {
            continue;
        }
        if (!p->only_requests) {
            old_copy_send_blocks(n, p);
        }
        frame_end(&p->frame);
        p->frame_open = false;
        if (p->out.len == 0 || !peer_linked(p)) {
            continue;
        }
        link_health_on_send(n, p);
        metrics_add(&n->metrics, METRIC_PEER_FRAMES_OUT_TOTAL, p->frames);
        metrics_add(&n->metrics, METRIC_PEER_BYTES_OUT_TOTAL, p->out.len);
        struct effect *e = effects_add(n->fx, EF_LINK_SEND);
        e->link = p->link;
        buf_swap(&e->data, &p->out);
        buf_clear(&p->out);
    }
}
