/* Implements the copy of the peers' subscriber counts (peer_subscriptions.h). */
#include "nodes/doors/subscriptions/subscriptions.h"

#include "utils/alloc.h"
#include "utils/glob.h"
#include "utils/hash.h"

#include <stdlib.h>

enum {
    PEER_BYTES_MAX = 16 * 1024 * 1024,
    GATEWAYS_BYTES_MAX = 4 * PEER_BYTES_MAX,
    OVERFLOW_RETRY_MS = 5000,
    /* This node matches its clients' channels against a peer's patterns, which under PBFT may be invented. */
    UNTRUSTED_PATTERN_WORK = LIMIT_PATTERN_WORK / 32,
};

struct subscriber_count subscriber_report_of(const struct node *n, enum subscription_kind kind, slice_t name,
                                             uint32_t count)
{
    struct subscriber_count s = subscriber_count_of(kind, name, count);
    s.pattern = n->opt.is_gateway ? name : s.pattern;
    return s;
}

struct pattern_entry *pattern_entry_new(const struct node *n, struct name_index *x, slice_t pattern, const void *owner)
{
    struct pattern_entry *e = xmalloc(sizeof *e);
    e->owner = owner;
    name_index_add(x, &e->by_prefix, name_index_prefix(glob_plain_prefix(pattern)), n->hash_key);
    return e;
}

void pattern_entry_free(struct name_index *x, struct pattern_entry *take_e)
{
    name_index_remove(x, &take_e->by_prefix);
    free(take_e);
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

static void add_count(const struct node *n, node_id_t from, struct peer_subscriptions *p,
                      const struct subscriber_count *s)
{
    struct gateway_reports *shared = id_is_gateway(from) ? &n->doors->subscriptions->of_gateways : NULL;
    size_t bytes = sizeof(struct reported_count) + s->pattern.len;
    uint64_t work_max = consensus_is_bft(n->opt.protocol) ? UNTRUSTED_PATTERN_WORK : LIMIT_PATTERN_WORK;
    if (p->bytes + bytes > PEER_BYTES_MAX || p->pattern_work + work_of(s) > work_max ||
        (shared != NULL &&
         (shared->bytes + bytes > GATEWAYS_BYTES_MAX || shared->pattern_work + work_of(s) > work_max))) {
        p->overflowed = true;
        p->lacks_channels |= s->kind != SUBSCRIPTION_PATTERN;
        p->overflowed_ms = n->now_ms;
        return;
    }
    struct reported_count *r = xmalloc(bytes);
    *r = (struct reported_count){.from = from, .value = *s};
    memcpy(r->pattern, s->pattern.ptr, s->pattern.len);
    r->value.pattern.ptr = r->pattern;
    r->value.count = peer_count_limited(s->count);
    subscriptions_journal(n, r->value, (int32_t)r->value.count);
    p->bytes += bytes;
    p->pattern_work += work_of(s);
    map_insert(&p->by_id, &r->by_id, hash_u64(s->id ^ n->hash_key));
    list_push_back(s->kind == SUBSCRIPTION_PATTERN ? &p->patterns : &p->channels, &r->link);
    if (s->kind == SUBSCRIPTION_PATTERN) {
        r->indexed = pattern_entry_new(n, &p->patterns_by_prefix, r->value.pattern, r);
    }
    if (shared != NULL) {
        r->number = ++shared->last_number;
        shared->bytes += bytes;
        shared->pattern_work += work_of(s);
        list_push_back(&shared->all, &r->of_gateways);
    }
}

static void remove_count(const struct node *n, struct peer_subscriptions *p, struct reported_count *take_r)
{
    if (id_is_gateway(take_r->from)) {
        n->doors->subscriptions->of_gateways.bytes -= sizeof *take_r + take_r->value.pattern.len;
        n->doors->subscriptions->of_gateways.pattern_work -= work_of(&take_r->value);
        list_remove(&take_r->of_gateways);
    }
    subscriptions_journal(n, take_r->value, -(int32_t)take_r->value.count);
    p->bytes -= sizeof *take_r + take_r->value.pattern.len;
    p->pattern_work -= work_of(&take_r->value);
    map_remove(&p->by_id, &take_r->by_id);
    list_remove(&take_r->link);
    if (take_r->indexed != NULL) {
        pattern_entry_free(&p->patterns_by_prefix, take_r->indexed);
    }
    free(take_r);
}

void peer_subscriptions_clear(const struct node *n, struct peer_subscriptions *p)
{
    if (p->link != 0) {
        list_each_safe (it, &p->channels) {
            remove_count(n, p, CONTAINER_OF(it, struct reported_count, link));
        }
        list_each_safe (it, &p->patterns) {
            remove_count(n, p, CONTAINER_OF(it, struct reported_count, link));
        }
        map_fini(&p->by_id);
        name_index_fini(&p->patterns_by_prefix);
        *p = (struct peer_subscriptions){0};
    }
}

void gateway_subscriptions_free(struct node *n, struct gateway *w)
{
    struct peer_subscriptions *p = w->subscriptions;
    if (p != NULL) {
        peer_subscriptions_clear(n, p);
        free(p);
        w->subscriptions = NULL;
    }
}

bool peer_subscriptions_receive(struct node *n, const struct node_peer *from, struct reader *r)
{
    struct gateway *w = gateway_of(from);
    if (w != NULL && w->subscriptions == NULL) {
        w->subscriptions = xcalloc(1, sizeof *w->subscriptions);
    }
    struct peer_subscriptions *p = w != NULL ? w->subscriptions : &n->doors->subscriptions->of_peer[from - n->peers];
    if (p->link != from->link) {
        peer_subscriptions_clear(n, p);
        p->link = from->link;
        map_init(&p->by_id);
        list_init(&p->channels);
        list_init(&p->patterns);
    }
    for (struct subscriber_count s; subscriber_count_next(r, &s);) {
        struct reported_count *old = find_count(n, p, s.id);
        if (old != NULL) {
            remove_count(n, p, old);
        }
        if (s.count > 0) {
            add_count(n, from->member.id, p, &s);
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
            peer_subscriptions_clear(n, &n->doors->subscriptions->of_peer[i]);
        }
    }
    const struct gateway_reports *shared = &n->doors->subscriptions->of_gateways;
    bool has_room = shared->bytes < GATEWAYS_BYTES_MAX / 2 && shared->pattern_work < LIMIT_PATTERN_WORK / 2;
    gateways_each (w, n) {
        const struct peer_subscriptions *p = w->subscriptions;
        if (has_room && p != NULL && p->overflowed && p->bytes < PEER_BYTES_MAX / 2 &&
            n->now_ms - p->overflowed_ms > OVERFLOW_RETRY_MS) {
            links_drop(n, &w->peer, "there is room now for its subscriptions, which it reports on the next link");
        }
    }
}

/* `id` is that of the channel. */
static uint32_t count_in(const struct node *n, struct peer_subscriptions *p, uint64_t id, slice_t channel,
                         bool patterns)
{
    if (p == NULL) {
        return 0;
    }
    const struct reported_count *named = find_count(n, p, id);
    uint64_t count = named != NULL ? named->value.count : 0;
    if (patterns) {
        name_index_each_prefix (e, &p->patterns_by_prefix, channel) {
            const struct reported_count *r = CONTAINER_OF(e, struct pattern_entry, by_prefix)->owner;
            count += glob_match(r->value.pattern, channel) ? r->value.count : 0;
        }
    }
    return count == 0 && (patterns ? p->overflowed : p->lacks_channels) ? 1 : peer_count_limited(count);
}

uint32_t peer_subscriptions_count_at(const struct node *n, uint32_t peer, enum subscription_kind kind, slice_t channel,
                                     bool patterns)
{
    return count_in(n, reports_of(n, peer), subscriber_count_of(kind, channel, 0).id, channel, patterns);
}

uint32_t gateway_subscriptions_count(const struct node *n, const struct gateway *w, enum subscription_kind kind,
                                     slice_t channel)
{
    return count_in(n, w->subscriptions, subscriber_count_of(kind, channel, 0).id, channel,
                    kind == SUBSCRIPTION_CHANNEL);
}

uint32_t gateway_subscriptions_sum(const struct node *n, node_id_t except, enum subscription_kind kind, slice_t channel,
                                   bool patterns)
{
    uint64_t id = subscriber_count_of(kind, channel, 0).id, count = 0;
    gateways_each (w, n) {
        count += w->peer.member.id != except ? count_in(n, w->subscriptions, id, channel, patterns) : 0;
    }
    return peer_count_limited(count);
}

uint64_t peer_subscriptions_count(const struct node *n, enum subscription_kind kind, slice_t channel, bool patterns)
{
    uint64_t count = gateway_subscriptions_sum(n, 0, kind, channel, patterns);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        count += peer_subscriptions_count_at(n, i, kind, channel, patterns);
    }
    return count;
}

static bool put_list(struct list *counts, size_t max_bytes, struct buf *out)
{
    for (struct list *it = counts->next; it != counts && out->len <= max_bytes; it = it->next) {
        struct subscriber_count s = CONTAINER_OF(it, struct reported_count, link)->value;
        s.pattern = s.kind == SUBSCRIPTION_PATTERN ? s.pattern : SLICE_NONE;
        subscriber_count_put(out, s);
    }
    return out->len <= max_bytes;
}

static bool put_reports(struct peer_subscriptions *p, size_t max_bytes, struct buf *out)
{
    return p == NULL || p->link == 0 ||
           (put_list(&p->channels, max_bytes, out) && put_list(&p->patterns, max_bytes, out));
}

static uint8_t gaps_of(const struct peer_subscriptions *p)
{
    return p == NULL ? 0 : (p->overflowed ? GAP_IN_REPORTS : 0) | (p->lacks_channels ? GAP_IN_CHANNELS : 0);
}

uint8_t peer_subscriptions_gaps(const struct node *n)
{
    uint8_t gaps = 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        gaps |= gaps_of(reports_of(n, i));
    }
    gateways_each (w, n) {
        gaps |= gaps_of(w->subscriptions);
    }
    return gaps;
}

bool peer_subscriptions_put_counts(const struct node *n, size_t max_bytes, struct buf *out)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (!put_reports(&n->doors->subscriptions->of_peer[i], max_bytes, out)) {
            return false;
        }
    }
    gateways_each (w, n) {
        if (!put_reports(w->subscriptions, max_bytes, out)) {
            return false;
        }
    }
    return true;
}
