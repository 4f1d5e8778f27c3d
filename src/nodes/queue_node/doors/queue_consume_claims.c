/* The claims of a consume: which groups it asks, and what their answers mean for it (docs/internals/queue.md, "Claims"). The invariants are queue_consume.c's.
 *
 * Not here: its beginning, its end and its time (queue_consume.c), what a message looks like (queue_view.c). */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/queue_node/doors/queue_offers.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "communication/resp_fields.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/mutant.h"

void consume_withdraw(struct node *n, struct consume *x)
{
    /* An empty reply to a timeout tells the client that there are no messages, which only a leader can know. */
    bool needs_leader = x->timed_out && x->state != CONSUME_ENDED && n->cluster_version >= FEATURE_ENGINE;
    uint32_t count = 0;
    uint64_t *seqs = xmalloc((x->n_sent + 1) * sizeof *seqs);
    for (uint32_t i = 0; i < x->n_sent; i++) {
        if (!x->sent[i].is_check) {
            seqs[count++] = x->sent[i].seq;
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        if (needs_leader) {
            claim_expire(n, seqs[i]);
        } else {
            claim_withdraw(n, seqs[i]);
        }
    }
    free(seqs);
}

void consume_replace_claims(struct node *n, struct consume *x)
{
    for (uint32_t i = 0; i < x->n_sent; i++) {
        x->sent[i].is_replaced = true;
    }
    consume_withdraw(n, x);
}

void queue_give_back(struct node *n, uint32_t group, uint64_t topic, slice_t consumer_group, uint32_t count, slice_t items)
{
    struct request *r = queue_request(n, group, QUEUE_OP_SETTLE, request_done_ignore);
    r->is_cleanup = true;
    queue_put_settle(&r->payload, topic, consumer_group, count);
    buf_append_slice(&r->payload, items);
    request_submit(n, r);
}

void consume_give_back(struct node *n, uint32_t group, uint64_t topic, slice_t consumer_group, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct buf items = {0};
    uint32_t count = 0;
    for (uint32_t left = reply_head_get(&r).count; left > 0; left--, count++) {
        if (count == LIMIT_CLAIM_MESSAGES) { /* Each operation must fit into a log entry. */
            queue_give_back(n, group, topic, consumer_group, count, buf_slice(&items));
            buf_clear(&items);
            count = 0;
        }
        struct delivery d;
        struct queue_message m;
        if (!queue_get_delivery(&r, &d) || !reply_get_message(&r, &m)) {
            break;
        }
        queue_put_settle_item(&items, &(struct settle_item){.kind = SETTLE_NACK, .mode = NACK_SILENT, .receipt = d.receipt});
    }
    count += reader_u32(&r);
    buf_append(&items, r.p, reader_left(&r));
    queue_give_back(n, group, topic, consumer_group, count, buf_slice(&items));
    buf_fini(&items);
}

/* Appends the messages of one answer. What it has beyond the size of an answer is given back. */
static void put_claimed(struct node *n, struct consume *x, const struct claimed *c, struct buf *b)
{
    struct reader r = reader_of(c->reply);
    uint32_t count = reply_head_get(&r).count;
    struct buf acks = {0};
    for (uint32_t i = 0; i < count; i++) {
        struct delivery d;
        struct queue_message m;
        bool ok = queue_get_delivery(&r, &d) && reply_get_message(&r, &m);
        syn_assert(ok);
        if (x->o.view == VIEW_STREAM) {
            put_stream_entry(b, &m);
        } else {
            put_message(b, x->topic, &d, d.receipt.partition, &m);
        }
        /* A topic would delete a message that is claimed with NOACK before the reply is built, so this node acknowledges it. */
        if (x->o.no_ack && !x->topic->config.stream) {
            queue_put_settle_item(&acks, &(struct settle_item){.kind = SETTLE_ACK, .receipt = d.receipt});
            if (i + 1 == count || (i + 1) % LIMIT_CLAIM_MESSAGES == 0) {
                queue_give_back(n, c->group, x->topic_id, buf_slice(&x->group), i % LIMIT_CLAIM_MESSAGES + 1, buf_slice(&acks));
                buf_fini(&acks);
            }
        }
    }
    uint32_t rest = reader_u32(&r);
    if (rest > 0) {
        queue_give_back(n, c->group, x->topic_id, buf_slice(&x->group), rest, slice_of(r.p, reader_left(&r)));
    }
}

void consume_reply_messages(struct node *n, struct consume *x, const struct claimed *of, uint32_t n_of)
{
    struct buf b = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < n_of; i++) {
        struct reader r = reader_of(of[i].reply);
        count += reply_head_get(&r).count;
    }
    if (x->o.view == VIEW_STREAM) {
        const struct conn *c = conn_find(n, x->conn);
        put_streams_head(&b, c != NULL ? c->proto : 3, 1);
        put_streams_key(&b, c != NULL ? c->proto : 3, topic_name(x->topic));
    }
    resp_array(&b, count);
    for (uint32_t i = 0; i < n_of; i++) {
        put_claimed(n, x, &of[i], &b);
    }
    consume_reply(n, x, buf_slice(&b));
    buf_fini(&b);
}

struct claim_sent consume_on_reply(struct consume *x, uint64_t seq)
{
    for (uint32_t i = 0; i < x->n_sent; i++) {
        if (x->sent[i].seq == seq) {
            struct claim_sent sent = x->sent[i];
            x->sent[i] = x->sent[--x->n_sent];
            return sent;
        }
    }
    SYN_UNREACHABLE();
}

/* The groups of a member's partitions lie together; the k-th of them. */
uint32_t member_groups(const struct local_member *m)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < m->n_parts; i++) {
        n += i == 0 || m->parts[i].group != m->parts[i - 1].group;
    }
    return n;
}

static uint32_t member_group_from(const struct local_member *m, uint32_t k)
{
    uint32_t at = 0;
    for (uint32_t i = 1; i < m->n_parts && k > 0; i++) {
        if (m->parts[i].group != m->parts[i - 1].group) {
            k--;
            at = i;
        }
    }
    return at;
}

static void claim_done(struct node *n, struct request *r, struct reply a);

void consume_sent(struct consume *x, const struct request *r, bool look)
{
    *array_push(x->sent, x->n_sent, x->cap_sent) = (struct claim_sent){.seq = r->seq, .group = r->group, .is_check = look};
}

struct request *claim_request(struct node *n, const struct local_member *m, const struct consume_options *o, uint32_t first, uint8_t flags,
                              request_done_fn done)
{
    uint32_t group = m->parts[first].group;
    bool wait = (flags & CLAIM_WAITS) != 0;
    struct request *r = request_new(n, group, REQUEST_WRITE, wait, done);
    r->wait_ms = WAIT_FOREVER;
    r->arg2 = n->groups[group].hosted ? n->groups[group].applied_time : 0; /* for claim_is_late() */
    struct buf parts = {0};
    struct queue_claim c = {.topic = m->topic_id, .group = local_member_group(m), .consumer = local_member_consumer(m), .count = o->count,
                            .visibility_ms = o->visibility_ms, .rotate = m->shared ? (uint32_t)hash_u64(r->seq) >> 1 : m->rotate, .no_ack = o->no_ack && m->topic->config.stream, .shared = m->shared, .max_bytes = o->max_bytes};
    c.keeps_consumer = o->view == VIEW_STREAM && m->topic->config.stream && n->cluster_version >= FEATURE_REDIS_7_4;
    for (uint32_t i = first; i < m->n_parts && m->parts[i].group == group; i++) {
        buf_put_u32(&parts, m->parts[i].partition);
        buf_put_u64(&parts, m->parts[i].since);
        c.n_parts++;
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

static void send_claim(struct node *n, struct consume *x, uint32_t first, bool wait)
{
    struct request *r = claim_request(n, x->member, &x->o, first, wait ? CLAIM_WAITS : 0, claim_done);
    r->arg = (uintptr_t)x;
    r->on_waiting = claim_waits;
    x->member->rotate++;
    watch_set_active(x->member, r->group, false);
    consume_sent(x, r, false);
    request_submit(n, r);
}

static bool is_first_of_group(const struct local_member *m, uint32_t i)
{
    return i == 0 || m->parts[i].group != m->parts[i - 1].group;
}

static void send_claim_to(struct node *n, struct consume *x, uint32_t group, bool wait)
{
    for (uint32_t i = 0; i < x->member->n_parts; i++) {
        if (x->member->parts[i].group == group) {
            send_claim(n, x, i, wait);
            return;
        }
    }
}

void consume_wait_at(struct node *n, struct consume *x, uint32_t group)
{
    send_claim_to(n, x, group, true);
}

void consume_ask_watched(struct node *n, struct consume *x)
{
    const struct local_member *m = x->member;
    if (m->watches != NULL && x->state == CONSUME_TRYING) {
        x->tried = 0; /* try_next has skipped the watched groups. */
    }
    if (m->watches == NULL || x->state != CONSUME_WAITING) {
        return;
    }
    x->over = true;
    /* This placeholder keeps an immediate empty reply from ending x before all groups have been asked. */
    *array_push(x->sent, x->n_sent, x->cap_sent) = (struct claim_sent){.is_check = true};
    for (uint32_t i = 0; x->state == CONSUME_WAITING && i < m->n_parts; i++) {
        if (is_first_of_group(m, i) && watch_is_pending(m, m->parts[i].group)) {
            send_claim(n, x, i, false);
        }
    }
    consume_on_reply(x, 0);
}

static void wait_everywhere(struct node *n, struct consume *x)
{
    x->state = CONSUME_WAITING;
    x->restart = false;
    struct local_member *m = x->member;
    bool watches = watches_are_used(n, m);
    for (uint32_t i = 0; x->state == CONSUME_WAITING && !x->restart && i < m->n_parts; i++) {
        if (is_first_of_group(m, i) && watches && !watch_is_active(m, m->parts[i].group)) {
            watch_place(n, m, i);
        } else if (is_first_of_group(m, i)) {
            send_claim(n, x, i, true);
        }
    }
}

/* Moves x on to the next group that is worth a claim, and watches those that it skips. Only the first group gets a claim
 * without a sign that it has messages: that is enough while all groups have a backlog. */
static void skip_quiet_groups(struct node *n, struct consume *x, uint32_t groups)
{
    struct local_member *m = x->member;
    for (; x->tried < groups; x->tried++, m->rotate++) {
        uint32_t first = member_group_from(m, (x->first + x->tried) % groups), group = m->parts[first].group;
        if (watch_is_active(m, group) || (x->tried == 0 && !watch_is_pending(m, group))) {
            return;
        }
        watch_place(n, m, first);
    }
}

static void try_next(struct node *n, struct consume *x)
{
    uint32_t groups = member_groups(x->member);
    if (x->o.block && !x->over && watches_are_used(n, x->member)) {
        skip_quiet_groups(n, x, groups);
    }
    const struct offers *offers = x->shared ? x->member->offers : NULL;
    for (; offers != NULL && x->tried < groups && offer_is_silent(n, &offers->groups[(x->first + x->tried) % groups]); x->tried++) {
        x->skipped = true;
    }
    if (x->tried < groups) {
        x->state = CONSUME_TRYING;
        uint32_t k = (x->first + x->tried++) % groups; /* each claim moves the member's own count on */
        send_claim(n, x, member_group_from(x->member, k), false);
    } else if (x->o.block && !x->over) {
        x->member->idle = true;
        wait_everywhere(n, x);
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

/* Returns true if the offers have decided how x goes on. */
static bool follow_offers(struct node *n, struct consume *x)
{
    struct offers *offers = offers_of(n, x->member);
    if (offers == NULL || offers_await_survey(offers, x)) {
        return offers != NULL;
    }
    if (x->shared && x->o.block && !x->over) {
        shared_wait(n, x);
        return true;
    }
    struct offer *best = offers_best(offers, OFFER_OLDEST);
    if (best != NULL) {
        offer_asked(n, best);
        watch_set_active(x->member, best->group, true);
        x->first = (uint32_t)(best - offers->groups);
        try_next(n, x);
    }
    return best != NULL;
}

void consume_start(struct node *n, struct consume *x)
{
    struct local_member *m = x->member;
    offers_dequeue(n, x);
    x->restart = x->skipped = false;
    x->tried = 0;
    x->first = m->rotate;
    if (!m->joined || m->rejoin || !m->subscription.admits) {
        x->state = CONSUME_JOINING;
        return;
    }
    x->state = CONSUME_TRYING;
    if (x->o.view == VIEW_JOIN) {
        reply_joined(n, x);
        return;
    }
    if (follow_offers(n, x)) {
        return;
    }
    if (m->n_parts == 0 && x->o.block && !x->over) {
        x->state = CONSUME_WAITING; /* until the assignment changes */
        return;
    }
    if (x->n_checks == 0 && prefetch_deliver(n, x)) {
        return;
    }
    if (m->idle && x->o.block && !x->over) {
        wait_everywhere(n, x);
    } else {
        try_next(n, x);
    }
}

void consume_retry_later(struct node *n, struct consume *x, uint64_t pause_ms)
{
    x->state = CONSUME_RETRY;
    wheel_set(&queue_doors(n)->consume_wheel, &x->timer, n->now_ms + pause_ms);
}

/* A group that was not told of the topic yet, or a topic that was deleted: its row says which. */
static void claim_no_topic(struct node *n, struct consume *x, bool was_there)
{
    x->waited_there |= was_there;
    topic_refresh(n, x->topic);
    if (busy_waited_ms(n, x->began_ms) < n->opt.request_timeout_ms || x->waited_there) {
        consume_retry_later(n, x, RETRY_TOPIC_MS);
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
    x->waited_there |= code == QUEUE_DONE;
    if (code == QUEUE_NO_GROUP && !x->topic->config.stream) { /* QUEUE.FORGET has removed its consumer group. */
        x->state = CONSUME_JOINING;
        x->member->force_join = x->member->subscription.is_missing = true;
        x->member->subscription.admits = false;
        local_member_join(n, x->member);
        consume_withdraw(n, x);
    } else if (code == QUEUE_NO_GROUP) {
        struct buf b = {0};
        resp_error(&b, "NOGROUP", "No such key '%.*s' or consumer group '%.*s' in XREADGROUP with GROUP option", (int)x->topic->name_len,
                   x->topic->name, (int)x->group.len, (const char *)x->group.ptr);
        consume_reply(n, x, buf_slice(&b));
        buf_fini(&b);
    } else if (code == QUEUE_OLD_GENERATION && !x->over) {
        x->state = CONSUME_JOINING;
        local_member_join(n, x->member);
        consume_withdraw(n, x); /* what it waits for under the old assignment */
    } else if (code == QUEUE_OLD_GENERATION) {
        if (x->n_sent == 0 || x->shared) {
            consume_reply_nothing(n, x);
        }
    } else if (code == QUEUE_LIMIT) {
        struct buf b = {0};
        queue_limit_error(&b, slice_of(r->p, reader_left(r)));
        consume_reply(n, x, buf_slice(&b));
        buf_fini(&b);
    } else if (code != QUEUE_DONE) {
        claim_no_topic(n, x, reader_left(r) > 0);
    } else if (x->state == CONSUME_SHARING) {
        shared_found_nothing(n, x);
    } else if (x->state == CONSUME_TRYING) {
        try_next(n, x);
    } else if (x->over) {
        if (x->n_sent == 0) {
            consume_reply_nothing(n, x);
        }
    } else if (x->n_sent == 0 && x->state != CONSUME_JOINING && x->state != CONSUME_SURVEYING) {
        consume_start(n, x); /* its assignment changed, or a leader let it go */
    }
}

/* It was answered, or its client is gone, before these messages came. */
static void came_late(struct node *n, struct consume *x, const struct request *claim, uint32_t count, slice_t reply)
{
    uint32_t group = claim->group;
    struct local_member *m = x->topic->id == x->topic_id ? local_member_find(n, x->topic, buf_slice(&x->group), buf_slice(&x->consumer), x->shared) : NULL;
    if (m != NULL && !x->shared) {
        watch_set_active(m, group, true);
    }
    if (x->gone || m == NULL || x->shared || prefetch_is_overtaken(n, m, claim) || !prefetch_store(n, m, &x->o, group, count, reply)) {
        consume_give_back(n, group, x->topic_id, buf_slice(&x->group), reply); /* X2 */
        if (m != NULL) {
            prefetch_note_give_back(n, m, group);
            m->idle = false; /* more than one group has something */
        }
    }
}

static void claim_done(struct node *n, struct request *r, struct reply a)
{
    struct consume *x = (struct consume *)(uintptr_t)r->arg;
    uint32_t group = r->group;
    bool is_replaced = consume_on_reply(x, r->seq).is_replaced;
    struct reader rd = reader_of(a.bytes);
    uint8_t code = reader_u8(&rd);
    uint32_t count = a.kind == REPLY_RESULT && code == QUEUE_DONE ? reader_u32(&rd) : 0;
    if (x->state == CONSUME_ENDED) {
        if (count > 0) {
            came_late(n, x, r, count, a.bytes);
        }
        if (x->n_sent == 0 && x->busy == 0) {
            consume_free(queue_doors(n), x);
        }
        return;
    }
    if (is_replaced && (count == 0 || MUTANT("Q18"))) {
        return;
    }
    x->busy++;
    if (count > 0 && prefetch_is_overtaken(n, x->member, r)) {
        consume_give_back(n, group, x->topic_id, buf_slice(&x->group), a.bytes);
        prefetch_drop(n, x->member);
        if (!is_replaced) {
            send_claim_to(n, x, group, (r->payload.ptr[1] & (CLAIM_WAITS | CLAIM_RENEWS)) != 0);
        }
        consume_leave(n, x);
        return;
    }
    struct delivery first;
    struct offer *offer = offer_find(x->member, group);
    if (offer != NULL && count > 0 && queue_get_delivery(&rd, &first)) {
        offer_delivered(n, offer, first.id.ms);
    } else if (offer != NULL && a.kind != REPLY_RESULT) {
        offer_asked(n, offer);
    }
    if (x->state != CONSUME_SURVEYING || code != QUEUE_DONE) {
        offers_dequeue(n, x);
    }
    if (a.kind != REPLY_RESULT) {
        consume_reply(n, x, a.bytes);
    } else if (count > 0) {
        watch_set_active(x->member, group, true);
        consume_reply_messages(n, x, &(struct claimed){group, a.bytes}, 1);
    } else if (code == QUEUE_DONE && r->payload.ptr[1] & CLAIM_RENEWS && x->state == CONSUME_WAITING && !x->over && !x->restart) {
        consume_wait_at(n, x, group);
    } else {
        claim_brought_none(n, x, code, &rd);
    }
    consume_leave(n, x);
}
