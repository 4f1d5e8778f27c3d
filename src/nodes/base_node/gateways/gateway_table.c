/* Implements a member's table of gateways (gateway_table.h). */
#include "nodes/base_node/gateways/gateway_table.h"

#include "nodes/base_node/gateways/cluster_description.h"
#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/base_node/gateways/gateway_hello.h"
#include "nodes/base_node/gateways/gateway_metrics.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/reads.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

enum { KEEPALIVE_MS_MAX = 2000, NAMED_BYTES_MAX = 200 };

uint64_t gateway_origin(uint64_t uuid)
{
    uint8_t bytes[sizeof uuid], digest[crypto_hash_sha256_BYTES];
    le64_put(bytes, uuid);
    crypto_hash_sha256(digest, bytes, sizeof bytes);
    return (le64_get(digest) | 2) & ~UINT64_C(1);
}

node_id_t gateway_id(uint64_t origin)
{
    return GATEWAY_ID_MIN + (node_id_t)(origin % (UINT32_MAX - GATEWAY_ID_MIN));
}

void gateways_init(struct gateway_table *t)
{
    map_init(&t->by_id);
    list_init(&t->all);
    list_init(&t->with_output);
}

static void gateway_free(struct gateway_table *t, struct gateway *take_w)
{
    map_remove(&t->by_id, &take_w->by_id);
    list_remove(&take_w->link);
    buf_fini(&take_w->peer.out);
    free(take_w->report);
    free(take_w);
}

void gateways_fini(struct gateway_table *t)
{
    list_each_safe (it, &t->all) {
        gateway_free(t, gateway_at(t, it));
    }
    map_fini(&t->by_id);
    buf_fini(&t->description);
}

/* --- Lookups */

static bool has_id(const struct map_node *m, const void *id)
{
    return CONTAINER_OF(m, struct gateway, by_id)->peer.member.id == *(const node_id_t *)id;
}

struct gateway *gateway_find(const struct node *n, node_id_t id)
{
    /* A lookup may advance a resize of the map, which does not change its contents. */
    struct map_node *m = map_find((struct map *)&n->gateways.by_id, hash_u64(id), &id, has_id);
    return m != NULL ? CONTAINER_OF(m, struct gateway, by_id) : NULL;
}

struct node_peer *requester_by_id(struct node *n, node_id_t id)
{
    struct gateway *w = id_is_gateway(id) ? gateway_find(n, id) : NULL;
    return w != NULL ? &w->peer : node_peer_of(n, id);
}

struct node_peer *requester_by_origin(struct node *n, uint64_t origin)
{
    for (struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        if (p->origin == origin) {
            return p;
        }
    }
    struct gateway *w = gateway_find(n, gateway_id(origin));
    return w != NULL && w->peer.origin == origin ? &w->peer : NULL;
}

/* --- Links */

static void update_description(struct node *n)
{
    struct buf now = {0};
    cluster_description_put(n, &now);
    if (!slice_eq(buf_slice(&now), buf_slice(&n->gateways.description))) {
        buf_swap(&now, &n->gateways.description);
        gateways_each (w, n) {
            admin_notify(n, &w->peer, 0, buf_slice(&n->gateways.description));
        }
    }
    buf_fini(&now);
}

void gateways_link_up(struct node *n, struct link *l, const struct peer_hello *h)
{
    struct gateway *w = gateway_find(n, h->node);
    if (w == NULL) {
        w = xcalloc(1, sizeof *w + n->opt.groups * sizeof w->last_parts[0]);
        w->peer = (struct node_peer){.member.id = h->node, .uuid = h->uuid, .origin = gateway_origin(h->uuid)};
        map_insert(&n->gateways.by_id, &w->by_id, hash_u64(h->node));
        list_push_back(&n->gateways.all, &w->link);
    }
    struct node_peer *p = &w->peer;
    update_description(n);
    peer_replace_link(n, p, l);
    snprintf(p->member.name, sizeof p->member.name, "%.*s", (int)h->name.len, (const char *)h->name.ptr);
    p->version_max = gateway_hello_version(h);
    node_log(n, LOG_INFO, ABOUT_PEER(LINKED, h->node), "linked with gateway %s (number %u)", p->member.name, h->node);
    admin_notify(n, p, 0, buf_slice(&n->gateways.description));
    client_pause_announce(n, p);
    killed_users_announce(n, p, 0);
    cluster_usage_send(n, w);
    gateway_metrics_poll(n, w);
    members_tell_led(n, p);
}

void gateways_link_down(struct node *n, const struct link *l)
{
    struct gateway *w = gateway_find(n, l->peer);
    if (w == NULL || w->peer.link != l->id) {
        return;
    }
    if (w->peer.frame_open) {
        list_remove(&w->with_output);
    }
    links_detach(&w->peer);
    w->unlinked_ms = n->now_ms;
    node_log(n, LOG_INFO, ABOUT_PEER(LINK_LOST, l->peer), "lost the link with gateway %s", w->peer.member.name);
    /* The gateway resends its requests on the next link, and a dead one must not be given further messages. */
    reads_forget(n, l->peer);
    services_gateway_unlinked(n, w);
}

void gateways_duty(struct node *n)
{
    struct gateway_table *t = &n->gateways;
    if (list_empty(&t->all)) {
        return;
    }
    t->used_ms = n->now_ms;
    /* Gateways answer each keepalive. A shared consumer is passed over after ELECTION_TIMEOUT_MAX without an answer. */
    uint64_t interval_ms = n->opt.election_ms_max / 2;
    bool keepalive = n->now_ms >= t->keepalive_ms;
    if (keepalive) {
        t->keepalive_ms = n->now_ms + (interval_ms < KEEPALIVE_MS_MAX ? interval_ms : KEEPALIVE_MS_MAX);
        cluster_usage_send(n, NULL);
    }
    update_description(n);
    list_each_safe (it, &t->all) {
        struct gateway *w = gateway_at(t, it);
        if (!peer_linked(&w->peer)) {
            if (n->now_ms - w->peer.heard_ms > ORIGIN_GONE_MS) {
                gateway_free(t, w);
            }
        } else if (links_is_silent(n, &w->peer)) {
            links_drop(n, &w->peer, "silent for too long");
        } else if (keepalive) {
            members_keepalive(n, &w->peer);
            gateway_metrics_poll(n, w);
        }
    }
}

/* --- Reports */

uint32_t gateways_linked(const struct node *n)
{
    uint32_t linked = 0;
    gateways_each (w, n) {
        linked += peer_linked(&w->peer);
    }
    return linked;
}

bool gateways_name_older(const struct node *n, uint32_t version, struct buf *out)
{
    uint32_t unnamed = 0;
    size_t start = out->len;
    gateways_each (w, n) {
        bool is_older = peer_linked(&w->peer) && w->peer.version_max < version;
        if (is_older && out->len - start < NAMED_BYTES_MAX) {
            buf_printf(out, "%s%s", out->len > start ? ", " : "", w->peer.member.name);
        } else {
            unnamed += is_older;
        }
    }
    if (unnamed > 0) {
        buf_printf(out, " and %u more", unnamed);
    }
    return out->len > start;
}

bool node_link_is_gateway(struct node *n, link_id_t link)
{
    const struct link *l = link_find(n, link);
    return l != NULL && l->of_gateway && l->accepted;
}
