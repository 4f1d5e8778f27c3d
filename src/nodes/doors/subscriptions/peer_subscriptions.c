/* Implements the copy of the peers' subscriber counts (peer_subscriptions.h). */
#include "nodes/doors/subscriptions/subscriptions.h"

#include "utils/alloc.h"
#include "utils/glob.h"
#include "utils/hash.h"

#include <stdlib.h>

enum {
    PEER_BYTES_MAX = 16 * 1024 * 1024,
    /* This node matches its clients' channels against a peer's patterns, which under PBFT may be invented. */
    UNTRUSTED_PATTERN_WORK = LIMIT_PATTERN_WORK / 32,
};

struct reported_count {
    struct map_node by_id;
    struct list link;
    struct subscriber_count value;
    uint8_t pattern[];
};

struct subscriber_count subscriber_count_of(enum subscription_kind kind, slice_t name, uint32_t count)
{
    return (struct subscriber_count){kind, count, hash_bytes(kind, name),
                                     kind == SUBSCRIPTION_PATTERN ? name : SLICE_NONE};
}

void subscriber_count_put(struct buf *out, struct subscriber_count s)
{
    buf_put_u8(out, (uint8_t)s.kind);
    buf_put_u32(out, s.count);
    buf_put_u64(out, s.id);
    buf_put_bytes(out, s.pattern);
}

bool subscriber_count_next(struct reader *r, struct subscriber_count *s)
{
    if (reader_left(r) == 0) {
        return false;
    }
    s->kind = reader_u8(r);
    s->count = reader_u32(r);
    s->id = reader_u64(r);
    s->pattern = reader_bytes(r);
    r->ok = r->ok && s->kind < SUBSCRIPTION_KINDS && s->pattern.len <= LIMIT_CHANNEL_BYTES;
    return r->ok;
}

static bool has_id(const struct map_node *node, const void *id)
{
    return CONTAINER_OF(node, struct reported_count, by_id)->value.id == *(const uint64_t *)id;
}

static struct reported_count *find_count(const struct node *n, struct peer_subscriptions *p, uint64_t id)
{
    struct map_node *node = map_find(&p->by_id, hash_u64(id ^ n->hash_key), &id, has_id);
    return node != NULL ? CONTAINER_OF(node, struct reported_count, by_id) : NULL;
}

static uint64_t work_of(const struct subscriber_count *s)
{
    return s->kind == SUBSCRIPTION_PATTERN ? subscriptions_pattern_work(s->pattern) : 0;
}

static void add_count(const struct node *n, struct peer_subscriptions *p, const struct subscriber_count *s)
{
    size_t bytes = sizeof(struct reported_count) + s->pattern.len;
    uint64_t work_max = consensus_is_bft(n->opt.protocol) ? UNTRUSTED_PATTERN_WORK : LIMIT_PATTERN_WORK;
    if (p->bytes + bytes > PEER_BYTES_MAX || p->pattern_work + work_of(s) > work_max) {
        p->overflowed = true;
        return;
    }
    struct reported_count *r = xmalloc(bytes);
    *r = (struct reported_count){.value = *s};
    memcpy(r->pattern, s->pattern.ptr, s->pattern.len);
    r->value.pattern.ptr = r->pattern;
    r->value.count = peer_count_limited(s->count);
    p->bytes += bytes;
    p->pattern_work += work_of(s);
    map_insert(&p->by_id, &r->by_id, hash_u64(s->id ^ n->hash_key));
    list_push_back(s->kind == SUBSCRIPTION_PATTERN ? &p->patterns : &p->channels, &r->link);
}

static void remove_count(struct peer_subscriptions *p, struct reported_count *take_r)
{
    p->bytes -= sizeof *take_r + take_r->value.pattern.len;
    p->pattern_work -= work_of(&take_r->value);
    map_remove(&p->by_id, &take_r->by_id);
    list_remove(&take_r->link);
    free(take_r);
}

void peer_subscriptions_clear(struct peer_subscriptions *p)
{
    if (p->link != 0) {
        size_t at = 0;
        for (struct map_node *node; (node = map_take(&p->by_id, &at)) != NULL;) {
            free(CONTAINER_OF(node, struct reported_count, by_id));
        }
        map_fini(&p->by_id);
        *p = (struct peer_subscriptions){0};
    }
}

bool peer_subscriptions_receive(struct node *n, const struct node_peer *from, struct reader *r)
{
    struct peer_subscriptions *p = &n->doors->subscriptions->of_peer[from - n->peers];
    if (p->link != from->link) {
        peer_subscriptions_clear(p);
        p->link = from->link;
        map_init(&p->by_id);
        list_init(&p->channels);
        list_init(&p->patterns);
    }
    for (struct subscriber_count s; subscriber_count_next(r, &s);) {
        struct reported_count *old = find_count(n, p, s.id);
        if (old != NULL) {
            remove_count(p, old);
        }
        if (s.count > 0) {
            add_count(n, p, &s);
        }
    }
    return r->ok;
}

/* Returns the reports of the peer at an index of node.peers, or NULL if it has sent none on its current link. */
static struct peer_subscriptions *reports_of(const struct node *n, uint32_t peer)
{
    struct peer_subscriptions *p = &n->doors->subscriptions->of_peer[peer];
    return p->link != 0 && p->link == n->peers[peer].link ? p : NULL;
}

void peer_subscriptions_expire(struct node *n)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (reports_of(n, i) == NULL) {
            peer_subscriptions_clear(&n->doors->subscriptions->of_peer[i]);
        }
    }
}

uint32_t peer_subscriptions_count_at(const struct node *n, uint32_t peer, enum subscription_kind kind, slice_t channel,
                                     bool patterns)
{
    struct peer_subscriptions *p = reports_of(n, peer);
    if (p == NULL) {
        return 0;
    }
    const struct reported_count *named = find_count(n, p, subscriber_count_of(kind, channel, 0).id);
    uint64_t count = named != NULL ? named->value.count : 0;
    if (patterns) {
        list_each (it, &p->patterns) {
            const struct subscriber_count *s = &CONTAINER_OF(it, struct reported_count, link)->value;
            count += glob_match(s->pattern, channel) ? s->count : 0;
        }
    }
    return count == 0 && p->overflowed ? 1 : peer_count_limited(count);
}

uint64_t peer_subscriptions_count(const struct node *n, enum subscription_kind kind, slice_t channel)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        count += peer_subscriptions_count_at(n, i, kind, channel, kind == SUBSCRIPTION_CHANNEL);
    }
    return count;
}

static bool put_list(struct list *counts, size_t max_bytes, struct buf *out)
{
    for (struct list *it = counts->next; it != counts && out->len <= max_bytes; it = it->next) {
        subscriber_count_put(out, CONTAINER_OF(it, struct reported_count, link)->value);
    }
    return out->len <= max_bytes;
}

bool peer_subscriptions_put_counts(const struct node *n, size_t max_bytes, struct buf *out)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct peer_subscriptions *p = reports_of(n, i);
        if (p != NULL &&
            (p->overflowed || !put_list(&p->channels, max_bytes, out) || !put_list(&p->patterns, max_bytes, out))) {
            return false;
        }
    }
    return true;
}
