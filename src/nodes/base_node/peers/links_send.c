/* Batches the messages of one turn into one frame per peer, or into several if one frame would be too long. */
#include "nodes/base_node/recovery/old_copy.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"
#include "nodes/base_node/gateways/gateway_hello.h"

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
        if (gateway_of(p) != NULL) {
            list_push_back(&n->gateways.with_output, &gateway_of(p)->with_output);
        }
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

static void flush_peer(struct node *n, struct node_peer *p)
{
    frame_end(&p->frame);
    p->frame_open = false;
    if (p->out.len == 0 || !peer_linked(p)) {
        return;
    }
    link_health_on_send(n, p);
    metrics_add(&n->metrics, METRIC_PEER_FRAMES_OUT_TOTAL, p->frames);
    metrics_add(&n->metrics, METRIC_PEER_BYTES_OUT_TOTAL, p->out.len);
    struct effect *e = effects_add(n->fx, EF_LINK_SEND);
    e->link = p->link;
    buf_swap(&e->data, &p->out);
    buf_clear(&p->out);
}

void links_flush(struct node *n)
{
    for (struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        if (p->frame_open && !p->only_requests) {
            old_copy_send_blocks(n, p);
        }
        if (p->frame_open) {
            flush_peer(n, p);
        }
    }
    while (!list_empty(&n->gateways.with_output)) {
        struct gateway *w = CONTAINER_OF(n->gateways.with_output.next, struct gateway, with_output);
        /* The output may have the password hashes of the cluster's first user. */
        if (!gateway_link_is_barred(n, &w->peer)) {
            list_remove(&w->with_output);
            flush_peer(n, &w->peer);
            buf_fini(&w->peer.out); /* A spare buffer for each of many gateways would add up. */
        }
    }
}

void links_detach(struct node_peer *p)
{
    p->link = 0;
    p->macs = NULL;
    p->hello_seen = false;
    p->frame_open = false;
    buf_clear(&p->out);
}
