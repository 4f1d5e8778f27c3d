/* The claims of a consume: which groups it asks, and what their answers mean for it (docs/internals/queue.md, "Claims"). The invariants are queue_consume.c's.
 *
 * Not here: its beginning, its end and its time (queue_consume.c), what a message looks like (queue_view.c). */
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/queue_node/doors/queue_offers.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "communication/resp_fields.h"
#include "utils/hash.h"
#include "utils/mutant.h"

enum {
    WITHDRAWAL_MS = 250, /* A claim is abandoned if its Raft group leaves the withdrawal unanswered for this long. */
    HELD_POLL_MS_MAX = 100, /* A claim that waits for a give-back checks at least this often. */
};

void consume_withdraw(struct node *n, struct consume *x)
{
    x->next.is_due = false;
    if (x->claim != 0 && x->abandon_ms == 0) {
        x->abandon_ms = n->now_ms + WITHDRAWAL_MS;
        claim_withdraw(n, x->claim);
    }
}

static void acknowledge(struct node *n, const struct consume *x, uint32_t group, uint32_t count, slice_t items)
{
    struct request *r = queue_request(n, group, QUEUE_OP_SETTLE, request_done_ignore);
    r->is_cleanup = true;
    queue_put_settle(&r->payload, x->topic_id, buf_slice(&x->group), count);
    buf_append_slice(&r->payload, items);
    request_submit(n, r);
}

/* Appends the next `count` messages of a claim's reply as an array. */
static void put_claimed(struct node *n, struct consume *x, uint32_t group, struct reader *r, uint32_t count, struct buf *b)
{
    resp_array(b, count);
    struct buf acks = {0};
    for (uint32_t i = 0; i < count; i++) {
        struct delivery d;
        struct queue_message m;
        bool ok = queue_get_delivery(r, &d) && reply_get_message(r, &m);
        syn_assert(ok);
        if (x->o.view == VIEW_STREAM) {
            put_stream_entry(b, &m);
        } else {
            put_message(b, x->topic, &d, d.receipt.partition, &m, x->o.shows_previous);
        }
        /* A topic would delete a message that is claimed with NOACK before the reply is built, so this node acknowledges it. */
        if (x->o.no_ack && !x->topic->config.stream) {
            queue_put_settle_item(&acks, &(struct settle_item){.kind = SETTLE_ACK, .receipt = d.receipt});
            if (i + 1 == count || (i + 1) % LIMIT_CLAIM_MESSAGES == 0) {
                acknowledge(n, x, group, i % LIMIT_CLAIM_MESSAGES + 1, buf_slice(&acks));
                buf_fini(&acks);
            }
        }
    }
}

/* Hands out the messages of a claim. The commands that have shared it and get none claim again. */
static void reply_messages(struct node *n, struct consume *x, uint32_t group, slice_t reply)
{
    struct buf b = {0};
    if (x->o.view == VIEW_STREAM) {
        const struct conn *c = conn_find(n, x->conn);
        put_streams_head(&b, c != NULL ? c->proto : 3, 1);
        put_streams_key(&b, c != NULL ? c->proto : 3, topic_name(x->topic));
    }
    struct reader r = reader_of(reply);
    x->n_sharers = 0;
    for (uint32_t left = reply_head_get(&r).count; left > 0; buf_clear(&b)) {
        struct consume *behind = x->behind;
        uint32_t count = behind != NULL && left > x->o.count ? x->o.count : left;
        put_claimed(n, x, group, &r, count, &b);
        left -= count;
        if (left == 0) {
            give_back_overflow(n, x, group, &r);
        }
        repeats_reply(n, x, 1, buf_slice(&b));
        x = behind;
    }
    buf_fini(&b);
}

uint32_t member_groups(const struct local_member *m)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < m->n_parts; i++) {
        n += i == 0 || m->parts[i].group != m->parts[i - 1].group;
    }
    return n;
}

/* Returns the k-th Raft group of the member's partitions, counting round-robin. */
static uint32_t member_group(const struct local_member *m, uint32_t k)
{
    uint32_t groups = member_groups(m), i = 0;
    syn_assert(groups > 0);
    for (k %= groups; k > 0; i++) {
        k -= m->parts[i].group != m->parts[i + 1].group;
    }
    return m->parts[i].group;
}

static void claim_done(struct node *n, struct request *r, struct reply a);
static void try_next(struct node *n, struct consume *x);

struct request *claim_request(struct node *n, const struct local_member *m, const struct consume_options *o, uint32_t group, uint8_t flags,
                              request_done_fn done)
{
    bool wait = (flags & CLAIM_WAITS) != 0;
    struct request *r = request_new(n, group, REQUEST_WRITE, wait, done);
    r->wait_ms = WAIT_FOREVER;
    r->arg2 = n->groups[group].hosted ? n->groups[group].applied_time : 0; /* for claim_is_late() */
    struct buf parts = {0};
    struct queue_claim c = {.topic = m->topic_id, .group = local_member_group(m), .consumer = local_member_consumer(m), .count = o->count,
                            .visibility_ms = o->visibility_ms, .rotate = m->shared || member_groups(m) > 1 ? (uint32_t)hash_u64(r->seq) >> 1 : m->rotate, .no_ack = o->no_ack && m->topic->config.stream, .shared = m->shared, .max_bytes = o->max_bytes};
    c.keeps_consumer = o->view == VIEW_STREAM && m->topic->config.stream;
    c.shared |= (flags & CLAIM_WATCHES) != 0; /* Otherwise a leader of release 0.10.0 reports only messages with a priority. */
    for (uint32_t i = 0; i < m->n_parts; i++) {
        if (m->parts[i].group == group) {
            buf_put_u32(&parts, m->parts[i].partition);
            buf_put_u64(&parts, m->parts[i].since);
            c.n_parts++;
        }
    }
    c.parts = buf_slice(&parts);
    buf_put_u8(&r->payload, SERVICE_CLAIM);
    buf_put_u8(&r->payload, flags);
    queue_put_head(&r->payload, &(struct queue_head){.kind = QUEUE_OP_CLAIM, .req = request_id_of(n, r), .low = request_low(n, group, wait),
                                                     .wall_ms = n->wall_ms});
    queue_put_claim(&r->payload, &c);
    buf_fini(&parts);
    return r;
}

static void claim_waits(struct node *n, struct request *r)
{
    const struct consume *x = (const struct consume *)(uintptr_t)r->arg;
    blocked_confirm(n, x->conn, x->slot);
}

static void send_claim(struct node *n, struct consume *x)
{
    struct consume_options o = x->o;
    o.count *= 1 + x->n_sharers;
    struct request *r = claim_request(n, x->member, &o, x->next.group, x->next.waits ? CLAIM_WAITS : 0, claim_done);
    r->arg = (uintptr_t)x;
    r->on_waiting = claim_waits;
    x->member->rotate++;
    x->claim = r->seq;
    x->abandon_ms = 0;
    x->next.is_due = false;
    request_submit(n, r);
}

void consume_send_next(struct node *n, struct consume *x)
{
    if (!x->next.is_due) {
        return;
    }
    if (x->claim != 0 && n->now_ms < x->abandon_ms) {
        consume_wake_at(n, x, x->abandon_ms);
        return;
    }
    if (x->claim != 0) {
        consume_abandon_claim(n, x);
        x->next.since_ms = n->now_ms;
    }
    if (!give_back_is_pending(n, x)) {
        send_claim(n, x);
    } else if (!x->next.waits && busy_waited_ms(n, x->next.since_ms) >= n->opt.request_timeout_ms) {
        x->next.is_due = false;
        x->skipped = true;
        try_next(n, x);
    } else {
        uint64_t pause_ms = 1 + (n->now_ms - x->next.since_ms) / 4;
        consume_wake_at(n, x, n->now_ms + (pause_ms < HELD_POLL_MS_MAX ? pause_ms : HELD_POLL_MS_MAX));
    }
}

void consume_claim_at(struct node *n, struct consume *x, uint32_t group, bool waits)
{
    consume_withdraw(n, x);
    x->next = (struct next_claim){.is_due = true, .waits = waits, .group = group, .since_ms = n->now_ms};
    consume_send_next(n, x);
}

/* Sends a claim that does not wait. Offers come first, but only asking every Raft group proves that all are empty. */
static void try_next(struct node *n, struct consume *x)
{
    uint32_t groups = member_groups(x->member);
    struct offers *offers = x->member->offers;
    bool may_follow = offers != NULL && groups > 1 && x->offers_tried < groups && !x->skipped;
    struct offer *best = may_follow ? offers_choose(offers, OFFER_OLDEST, x->offers_tried > 0) : NULL;
    if (best != NULL && (x->offers_tried == 0 || best->group != x->next.group)) {
        x->offers_tried++;
        offer_asked(n, best);
        consume_claim_at(n, x, best->group, false);
        return;
    }
    for (; offers != NULL && x->tried < groups && offer_is_silent(n, &offers->groups[(x->first + x->tried) % groups]); x->tried++) {
        x->skipped = true;
    }
    if (x->tried < groups) {
        x->state = CONSUME_TRYING;
        consume_claim_at(n, x, member_group(x->member, x->first + x->tried++), false);
    } else if (x->o.block && !x->over) {
        x->member->idle = groups == 1;
        waiting_begin(n, x);
    } else if (x->skipped) {
        struct buf b = {0};
        route_no_leader(n, &b);
        consume_reply(n, x, buf_slice(&b));
        buf_fini(&b);
    } else {
        consume_reply_nothing(n, x);
    }
}

static void reply_joined(struct node *n, struct consume *x)
{
    const struct local_member *m = x->member;
    bool has[LIMIT_PARTITIONS] = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < m->n_parts && m->parts[i].partition < LIMIT_PARTITIONS; i++) {
        count += !has[m->parts[i].partition];
        has[m->parts[i].partition] = true;
    }
    struct buf b = {0};
    resp_map(&b, 2);
    resp_field_u64(&b, "generation", m->generation);
    resp_bulk_str(&b, "partitions");
    resp_array(&b, count);
    for (uint32_t p = 0; p < LIMIT_PARTITIONS; p++) {
        if (has[p]) {
            resp_int(&b, p);
        }
    }
    consume_reply(n, x, buf_slice(&b));
    buf_fini(&b);
}

void consume_start(struct node *n, struct consume *x)
{
    struct local_member *m = x->member;
    offers_dequeue(n, x);
    x->skipped = false;
    x->tried = x->offers_tried = 0;
    x->first = m->rotate;
    x->n_sharers = x->behind != NULL ? repeats_count(x) : 0;
    if (!m->joined || m->rejoin || !m->subscription.admits) {
        x->state = CONSUME_JOINING;
        return;
    }
    x->state = CONSUME_TRYING;
    if (x->o.view == VIEW_JOIN) {
        reply_joined(n, x);
        return;
    }
    struct offers *offers = offers_of(n, m);
    if (offers != NULL && offers_await_survey(offers, x)) {
        return;
    }
    if (x->o.block && !x->over && (offers != NULL || m->idle)) {
        waiting_begin(n, x);
        return;
    }
    try_next(n, x);
}

/* A group that was not told of the topic yet, or a topic that was deleted: its row says which. */
static void claim_no_topic(struct node *n, struct consume *x, bool was_there)
{
    x->waited_there |= was_there;
    x->no_topic_ms = x->no_topic_ms != 0 ? x->no_topic_ms : n->now_ms;
    topic_refresh(n, x->topic);
    if (busy_waited_ms(n, x->no_topic_ms) < n->opt.request_timeout_ms || x->waited_there) {
        x->state = CONSUME_RETRY;
        consume_wake_at(n, x, n->now_ms + RETRY_TOPIC_MS);
        return;
    }
    struct buf b = {0};
    topic_code_error(&b, TOPIC_UNKNOWN, topic_name(x->topic));
    consume_reply(n, x, buf_slice(&b));
    buf_fini(&b);
}

/* What a claim that brought no messages means for its consume. r: what follows the code. */
static void claim_brought_none(struct node *n, struct consume *x, uint8_t code, struct reader *r)
{
    if (code == QUEUE_NO_GROUP && !x->topic->config.stream) { /* QUEUE.FORGET has removed its consumer group. */
        x->state = CONSUME_JOINING;
        x->member->force_join = x->member->subscription.is_missing = true;
        x->member->subscription.admits = false;
        local_member_join(n, x->member);
    } else if (code == QUEUE_NO_GROUP) {
        struct buf b = {0};
        resp_error(&b, "NOGROUP", "No such key '%.*s' or consumer group '%.*s' in XREADGROUP with GROUP option", (int)x->topic->name_len,
                   x->topic->name, (int)x->group.len, (const char *)x->group.ptr);
        consume_reply(n, x, buf_slice(&b));
        buf_fini(&b);
    } else if (code == QUEUE_OLD_GENERATION && !x->over) {
        x->state = CONSUME_JOINING;
        local_member_join(n, x->member);
    } else if (code == QUEUE_OLD_GENERATION) {
        consume_reply_nothing(n, x);
    } else if (code == QUEUE_LIMIT) {
        struct buf b = {0};
        topic_limit_error(n, &b, slice_of(r->p, reader_left(r)), x->topic);
        consume_reply(n, x, buf_slice(&b));
        buf_fini(&b);
    } else if (code != QUEUE_DONE) {
        claim_no_topic(n, x, reader_left(r) > 0);
    } else {
        x->no_topic_ms = x->state == CONSUME_WAITING ? 0 : x->no_topic_ms;
        (x->state == CONSUME_WAITING ? waiting_found_nothing : try_next)(n, x);
    }
}

static void claim_done(struct node *n, struct request *r, struct reply a)
{
    struct consume *x = (struct consume *)(uintptr_t)r->arg;
    struct reader rd = reader_of(a.bytes);
    uint8_t code = reader_u8(&rd);
    uint32_t count = a.kind == REPLY_RESULT && code == QUEUE_DONE ? reader_u32(&rd) : 0;
    x->claim = 0;
    x->busy++;
    if (x->abandon_ms != 0 && (count == 0 || MUTANT("Q18"))) {
        consume_send_next(n, x);
        consume_leave(n, x);
        return;
    }
    struct delivery first;
    struct offer *offer = offer_find(x->member, r->group);
    if (offer != NULL && count > 0 && queue_get_delivery(&rd, &first)) {
        offer_delivered(n, offer, first.id.ms);
    } else if (offer != NULL && a.kind != REPLY_RESULT) {
        offer_asked(n, offer);
    } else if (offer != NULL && code == QUEUE_LIMIT) {
        offer->last_timestamp_ms = n->wall_ms; /* The next commands prefer the Raft groups that can deliver. */
    }
    offers_dequeue(n, x);
    if (a.kind != REPLY_RESULT) {
        consume_reply(n, x, a.bytes);
    } else if (count > 0) {
        reply_messages(n, x, r->group, a.bytes);
    } else {
        claim_brought_none(n, x, code, &rd);
    }
    consume_leave(n, x);
}
