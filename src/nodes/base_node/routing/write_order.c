/* Implements write_order.h. */
#include "nodes/base_node/routing/write_order.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/array.h"

#include <stdlib.h>

void write_order_enter(struct node *n, struct request *r)
{
    r->chain = (uint8_t)(r->kind == REQUEST_WRITE ? services_write_chain(buf_slice(&r->payload)) : CHAIN_NONE);
    list_remove(&r->in_chain);
    if (r->chain == CHAIN_NONE) {
        return;
    }
    struct list *chained = &n->groups[r->group].chained, *next = chained;
    while (next->prev != chained && CONTAINER_OF(next->prev, struct request, in_chain)->seq > r->seq) {
        next = next->prev;
    }
    list_push_back(next, &r->in_chain);
}

struct resend_item {
    bool is_last;
    uint64_t seq;
};

static int compare_resend_items(const void *a, const void *b)
{
    const struct resend_item *x = a, *y = b;
    return x->is_last != y->is_last ? x->is_last - y->is_last : (x->seq > y->seq) - (x->seq < y->seq);
}

void write_order_resend(struct node *n, const struct node_group *g, bool only_parked,
                        void (*resend)(struct node *n, struct request *r))
{
    struct resend_item *items = NULL;
    uint32_t count = 0, capacity = 0;
    for (int waits = 0; waits < 2; waits++) {
        list_each (it, &g->pending[waits]) {
            const struct request *r = CONTAINER_OF(it, struct request, in_group);
            if (!only_parked || r->state == REQUEST_PARKED) {
                *array_push(items, count, capacity) = (struct resend_item){waits && r->chain == CHAIN_NONE, r->seq};
            }
        }
    }
    if (count > 1) {
        qsort(items, count, sizeof *items, compare_resend_items);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct request *r = request_find(n, items[i].seq); /* Resending one request may end another. */
        if (r != NULL && (!only_parked || r->state == REQUEST_PARKED)) {
            resend(n, r);
        }
    }
    free(items);
}

bool write_order_holds(const struct node *n, struct request *r, node_id_t to)
{
    const struct node_group *g = &n->groups[r->group];
    if (r->chain == CHAIN_NONE) {
        return false;
    }
    bool is_held = g->held_chains & 1u << r->chain;
    for (struct list *it = r->in_chain.prev; it != &g->chained && it != &r->in_chain; it = it->prev) {
        const struct request *earlier = CONTAINER_OF(it, struct request, in_chain);
        if (earlier->chain == r->chain) {
            r->awaits_room |= earlier->awaits_room && earlier->state == REQUEST_PARKED;
            r->met_busy_leader |= earlier->met_busy_leader;
            return is_held || earlier->state == REQUEST_PARKED ||
                   to != (earlier->state == REQUEST_SENT ? earlier->sent_to : n->opt.self);
        }
    }
    return r->tries > 0 && is_held;
}

bool write_order_is_retrying(const struct node *n)
{
    return n->n_parked > 0 || n->n_resent > 0;
}

uint8_t write_order_waiting_chains(const struct node_group *g)
{
    unsigned parked = 0, waiting = 0;
    list_each (it, &g->pending[true]) {
        const struct request *r = CONTAINER_OF(it, struct request, in_group);
        bool has_place = r->chain != CHAIN_NONE && list_empty(&r->in_chain);
        parked |= has_place && r->state == REQUEST_PARKED ? 1u << r->chain : 0;
    }
    list_each (it, &g->chained) {
        const struct request *r = CONTAINER_OF(it, struct request, in_chain);
        waiting |= r->state == REQUEST_SENT ? parked & 1u << r->chain : 0;
        parked |= r->state == REQUEST_PARKED ? 1u << r->chain : 0;
    }
    return (uint8_t)waiting;
}

static enum write_chain chain_of(const struct peer_forward *f)
{
    return f->kind == FORWARD_WRITE ? services_write_chain(f->payload) : CHAIN_NONE;
}

bool write_order_refuses(struct node *n, const struct node_peer *p, const struct peer_forward *f)
{
    struct link *l = link_find(n, p->link);
    if (l == NULL || l->refused_writes == NULL) {
        return false;
    }
    uint64_t *refused = &l->refused_writes[f->group * CHAIN_COUNT + chain_of(f)];
    if (f->req <= *refused) { /* The sender has gone back to its oldest write. */
        *refused = 0;
    }
    return *refused != 0;
}

void write_order_refused(struct node *n, const struct node_peer *p, const struct peer_forward *f)
{
    struct link *l = link_find(n, p->link);
    enum write_chain chain = chain_of(f);
    if (l == NULL || chain == CHAIN_NONE) {
        return;
    }
    if (l->refused_writes == NULL) {
        l->refused_writes = xcalloc((size_t)n->opt.groups * CHAIN_COUNT, sizeof *l->refused_writes);
    }
    l->refused_writes[f->group * CHAIN_COUNT + chain] = f->req;
}
