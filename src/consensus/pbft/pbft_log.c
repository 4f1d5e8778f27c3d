/* Keeps the slots between the watermarks and their batches, and fetches missing batches from peers. Nothing is kept for
 * a sequence number outside the window (docs/internals/pbft.md, A8). */
#include "consensus/pbft/pbft_internal.h"

#include "utils/alloc.h"

#include <stdlib.h>

struct pbft_slot *pbft_slot(struct pbft *r, uint64_t seq)
{
    if (seq <= r->low_watermark || seq > r->low_watermark + r->window) {
        return NULL;
    }
    struct pbft_slot *s = &r->slots[seq % r->window];
    syn_assert(s->seq == 0 || s->seq == seq);
    s->seq = seq;
    return s;
}

struct pbft_body *pbft_body_of(slice_t bytes, const struct pbft_digest *digest)
{
    struct pbft_body *b = xmalloc(sizeof *b + bytes.len);
    b->refs = 0;
    b->len = bytes.len;
    memcpy(b->bytes, bytes.ptr, bytes.len);
    b->digest = *digest;
    return b;
}

struct pbft_body *pbft_body_new(const struct pbft *r, slice_t bytes)
{
    struct pbft_digest d;
    pbft_hash(r, bytes, &d);
    return pbft_body_of(bytes, &d);
}

void pbft_body_set(struct pbft_body **at, struct pbft_body *b)
{
    struct pbft_body *old = *at;
    if (b != NULL) {
        b->refs++;
    }
    *at = b;
    if (old != NULL && --old->refs == 0) {
        free(old);
    }
}

struct pbft_body *pbft_body_find(const struct pbft_slot *s, const struct pbft_digest *d)
{
    struct pbft_body *const all[] = {s->body, s->prepared_body, s->decided_body, s->fetched};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        if (all[i] != NULL && pbft_digest_eq(&all[i]->digest, d)) {
            return all[i];
        }
    }
    return NULL;
}

bool pbft_has_body(const struct pbft_slot *s, const struct pbft_digest *d)
{
    return pbft_digest_eq(d, &PBFT_NULL_DIGEST) || pbft_body_find(s, d) != NULL;
}

static void slot_free(struct pbft_slot *s)
{
    pbft_body_set(&s->body, NULL);
    pbft_body_set(&s->prepared_body, NULL);
    pbft_body_set(&s->decided_body, NULL);
    pbft_body_set(&s->fetched, NULL);
    pbft_body_set(&s->proposal, NULL);
    memset(s, 0, sizeof *s);
}

void pbft_log_collect_garbage(struct pbft *r, uint64_t from)
{
    syn_assert(r->low_watermark >= from);
    for (uint64_t i = 0; i < r->window; i++) {
        if (r->slots[i].seq <= r->low_watermark) {
            slot_free(&r->slots[i]);
        }
    }
}

void pbft_fetch(struct pbft *r, struct pbft_slot *s, const struct pbft_digest *d, uint32_t from_mask)
{
    if (r->now_ms < s->fetch_sent_ms + r->o.resend_ms && !pbft_has_body(s, &s->wanted)) {
        return; /* The previous FETCH is still outstanding. */
    }
    s->wanted = *d;
    s->fetch_sent_ms = r->now_ms;
    struct buf b = {0};
    pbft_vote_put(&b, PBFT_FETCH, &(struct pbft_vote_msg){.view = r->view, .seq = s->seq, .digest = *d});
    pbft_send(r, from_mask & pbft_peers_mask(r), PBFT_FETCH, &b, 0);
}

const char *pbft_on_fetch(struct pbft *r, uint32_t from, const struct pbft_vote_msg *m)
{
    const struct pbft_slot *s = pbft_slot(r, m->seq);
    const struct pbft_body *body = s != NULL ? pbft_body_find(s, &m->digest) : NULL;
    if (body == NULL || !pbft_may_serve(r, from, body->len + PBFT_DIGEST_BYTES)) {
        /* The peer gets the batch from another replica, or requests it again. */
        return NULL;
    }
    struct buf b = {0};
    pbft_vote_put(&b, PBFT_BATCH,
                  &(struct pbft_vote_msg){.view = m->view, .seq = m->seq, .batch = slice_of(body->bytes, body->len)});
    pbft_send(r, 1u << from, PBFT_BATCH, &b, 0);
    return NULL;
}

const char *pbft_on_batch(struct pbft *r, const struct pbft_vote_msg *m)
{
    struct pbft_slot *s = pbft_slot(r, m->seq);
    if (s == NULL || pbft_has_body(s, &s->wanted)) {
        return NULL; /* The batch was not requested, or has already arrived. */
    }
    struct pbft_body *b = pbft_body_new(r, m->batch);
    if (!pbft_digest_eq(&b->digest, &s->wanted)) {
        free(b);
        return "batch_digest";
    }
    pbft_body_set(&s->fetched, b);
    pbft_slot_advance(r, s);
    pbft_try_new_view(r);
    return NULL;
}
