/* Batches the messages of one turn into one frame per peer, or into several if one frame would be too long. */
#include "nodes/base_node/recovery/old_copy.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/gateways/relay.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/node_state.h"
#include "nodes/base_node/gateways/gateway_hello.h"

struct buf *link_output(struct node *n, link_id_t id)
{
    if (link_is_relayed(id)) {
        return relay_output(link_find(n, id));
    }
    struct effect *e = effects_add(n->fx, EF_LINK_SEND);
    e->link = id;
    return &e->data;
}

void links_send_now(struct node *n, struct link *l, uint8_t kind, slice_t payload)
{
    struct peer_msg m = {.kind = PEER_FORWARD};
    m.u.forward = (struct peer_forward){.kind = kind, .number = 1, .group = 0, .payload = payload};
    struct frame_builder f;
    frame_begin(&f, link_output(n, l->id));
    f.codes = &l->out;
    frame_add(&f, &m);
    frame_end(&f);
}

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
    syn_assert(p->link != 0);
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
    size_t before = p->out.len;
    frame_add(&p->frame, assign_number(p, m, &copy));
    bool is_marked = m->kind != PEER_CONSENSUS && link_flow_on_send(n, p, p->out.len - before);
    if (is_marked || bound_reached(n->opt.bounds, BOUND_FRAME_BYTES, p->out.len - p->frame.start)) {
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
    if (p->out.len == 0 || p->link == 0) {
        return;
    }
    link_health_on_send(n, p);
    metrics_add(&n->metrics, METRIC_PEER_FRAMES_OUT_TOTAL, p->frames);
    metrics_add(&n->metrics, METRIC_PEER_BYTES_OUT_TOTAL, p->out.len);
    struct buf *out = link_output(n, p->link);
    if (out->len == 0) {
        buf_swap(out, &p->out);
    } else {
        buf_append_slice(out, buf_slice(&p->out));
    }
    buf_clear(&p->out);
}

static void flush_peers(struct node *n)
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

void links_flush(struct node *n)
{
    flush_peers(n);
    if (relay_flush(n)) {
        flush_peers(n);
    }
}

void links_detach(struct node_peer *p)
{
    p->link = 0;
    p->macs = NULL;
    p->is_admitted = false;
    p->frame_open = false;
    buf_clear(&p->out);
}
