/* Passes the node's events on to the parts of pub/sub (pubsub.h).
 *
 * Numbers are little-endian, and `bytes` is a u32 length followed by that many bytes. A log position is a u64 index
 * and a u32 number. A PUBSUB message has one of these payloads:
 *
 * - fetch: u8 1, u32 group, the cursor.
 * - messages: u8 2, u32 group, the fetch's cursor, u8 whether the buffer covers it, the new cursor, then for each
 *   message: u8 kind (plus 128 if a further fragment follows), `bytes` channel, `bytes` payload.
 * - query: u8 3, u64 ID, u8 question (`census.h`), u8 kind, then about 1 MiB of names, each as `bytes` (for
 *   receivers at most 256). A u64 cursor follows a pattern.
 * - answer: u8 4, u64 ID, u8 status (`subscriptions.h`), a u64 cursor if more names remain, then a u32 count for
 *   each name, or each matching name as `bytes`.
 * - counts: u8 5, then for each channel or pattern: u8 kind, u32 count, a u64 hash of kind and name, and the pattern
 *   as `bytes`. */
#include "nodes/keyspace/pubsub/pubsub_state.h"

#include "nodes/base_node/gateways/gateway_outage.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { COUNTS_PAGE_BYTES = 1024 * 1024 };

struct pubsub *pubsub_new(const struct node *n)
{
    struct pubsub *p = xcalloc(1, sizeof *p);
    feed_init(&p->feed, n->opt.groups);
    censuses_init(&p->censuses);
    return p;
}

void pubsub_free(struct node *n)
{
    struct pubsub *p = pubsub_of(n);
    feed_fini(&p->feed, n->opt.groups);
    map_fini(&p->censuses.by_id);
    buf_fini(&p->censuses.own_query);
    buf_fini(&p->outgoing);
    free(p);
}

static void send_counts(struct node *n, struct node_peer *to, slice_t counts)
{
    for (struct reader r = reader_of(counts); reader_left(&r) > 0;) {
        struct buf *out = pubsub_begin(n, PUBSUB_COUNTS);
        for (struct subscriber_count s; out->len < COUNTS_PAGE_BYTES && subscriber_count_next(&r, &s);) {
            subscriber_count_put(out, s);
        }
        pubsub_send(n, to);
    }
}

/* This stays out of line, so that the many turns without subscriptions do not pay for its stack frame. */
__attribute__((noinline)) static void report_subscribers(struct node *n, struct subscriptions *table)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        if (!peer_linked(p)) {
            continue;
        }
        if (pubsub_of(n)->reported[i] == p->link) {
            send_counts(n, p, buf_slice(&table->changes));
        } else {
            struct buf all = {0};
            subscriptions_put_counts(n, SIZE_MAX, &all);
            send_counts(n, p, buf_slice(&all));
            buf_fini(&all);
            pubsub_of(n)->reported[i] = p->link;
        }
    }
    door_buf_used(&table->changes);
}

void pubsub_report_subscribers(struct node *n)
{
    struct subscriptions *table = n->doors->subscriptions;
    if (table->by_pair.count > 0 || table->changes.len > 0) {
        report_subscribers(n, table);
    }
}

void pubsub_turn(struct node *n)
{
    pubsub_report_subscribers(n);
    feed_turn(n);
    bool may_be_ready = !n->opt.is_gateway || pubsub_of(n)->feed.has_new_echo;
    pubsub_of(n)->feed.has_new_echo = false;
    if (may_be_ready && !list_empty(&n->doors->subscriptions->waiting) && feed_is_ready(n)) {
        subscriptions_resume_waiting(n);
    }
}

bool pubsub_has_pending_work(const struct node *n)
{
    return pubsub_of(n)->feed.has_pending_work;
}

void pubsub_cron(struct node *n)
{
    feed_cron(n);
    uint64_t for_members_ms = 2 * feed_timeout_ms(n);
    uint64_t for_gateways_ms = gateways_may_return(n) ? GATEWAY_OUTAGE_MS_MAX + GATEWAY_MARGIN_MS : 0;
    message_backlogs_expire(n, for_members_ms > for_gateways_ms ? for_members_ms : for_gateways_ms);
    censuses_cron(n);
    peer_subscriptions_expire(n);
    subscriptions_resume_waiting(n);
}

void pubsub_entries_applied(struct node *n, struct node_group *g)
{
    if (engine_node(n)->backlogs != NULL) {
        message_backlog_open(n, g);
    }
}

void pubsub_replica_reset(struct node *n, struct node_group *g)
{
    if (engine_node(n)->backlogs != NULL) {
        message_backlog_reset(n, g->id);
    }
}

struct buf *pubsub_begin(struct node *n, enum pubsub_peer_kind kind)
{
    struct buf *out = &pubsub_of(n)->outgoing;
    door_buf_used(out);
    buf_put_u8(out, (uint8_t)kind);
    return out;
}

void pubsub_send(struct node *n, struct node_peer *to)
{
    if (to != NULL && peer_linked(to)) {
        links_send(n, to, &(struct peer_msg){.kind = PEER_PUBSUB, .u.pubsub = {buf_slice(&pubsub_of(n)->outgoing)}});
    }
}

void pubsub_on_peer(struct node *n, struct node_peer *from, slice_t payload)
{
    struct reader r = reader_of(payload);
    uint8_t kind = reader_u8(&r);
    /* Under PBFT a peer may be faulty, so each node takes the messages from its own replica. */
    bool fetches = !consensus_is_bft(n->opt.protocol);
    bool valid = (kind == PUBSUB_FETCH && fetches && feed_on_fetch(n, from, &r)) ||
                 (kind == PUBSUB_MESSAGES && fetches && feed_on_messages(n, &r)) ||
                 (kind == PUBSUB_COUNTS && peer_subscriptions_receive(n, from, &r)) ||
                 (kind == PUBSUB_QUERY && census_on_query(n, from, &r)) ||
                 (kind == PUBSUB_ANSWER && census_on_answer(n, from, &r));
    if (!valid) {
        metrics_refused(&n->metrics, REFUSED_PEER);
    }
}
