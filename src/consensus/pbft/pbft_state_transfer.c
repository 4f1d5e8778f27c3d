/* Implements state transfer: a replica that cannot catch up by executing batches fetches a stable checkpoint, part by
 * part, from any peer (docs/internals/pbft.md, "State transfer"). Part 0 is the manifest, which lists the digests of
 * the other parts, and 2f+1 replicas have signed its hash. No part reaches the node before it has been verified that
 * way. */
#include "consensus/pbft/pbft_internal.h"

#include "utils/alloc.h"

#include <stdlib.h>

enum { PATIENCE_MS_MAX = 4000 };

static void next_peer(struct pbft *r)
{
    do {
        r->transfer.source = (r->transfer.source + 1) % r->o.n;
    } while (r->transfer.source == r->o.self);
}

static void send_fetch_state(struct pbft *r)
{
    struct buf b = {0};
    pbft_part_put(&b, &(struct pbft_part){.seq = r->transfer.cert.seq, .part = r->transfer.part}, false);
    pbft_send(r, 1u << r->transfer.source, PBFT_FETCH_STATE, &b, 0);
    r->transfer.asked_ms = r->now_ms;
}

void pbft_transfer_end(struct pbft *r)
{
    buf_fini(&r->transfer.digests);
    buf_fini(&r->transfer.bytes);
    free(r->transfer.want);
    uint32_t last = r->transfer.source;
    memset(&r->transfer, 0, sizeof r->transfer);
    r->transfer.source = last;
}

/* Returns true if executing batches is unlikely to reach r->target, the latest known stable checkpoint: the local state
 * is wrong, the target is beyond the window, or nothing has been executed for four resend intervals. */
static bool cannot_catch_up(const struct pbft *r)
{
    return r->needs_state_transfer || r->target.seq > r->low_watermark + r->window ||
           r->now_ms >= r->progress_ms + 4 * (uint64_t)r->o.resend_ms;
}

/* Compares this replica with the highest position that f+1 peers have reached, so that faulty ones cannot raise it. The
 * position is unknown until enough peers for a quorum have reported theirs. */
static void observe_peers(struct pbft *r)
{
    uint32_t heard = 1, faulty = r->o.n - pbft_quorum(r);
    uint64_t position = 0;
    for (uint32_t i = 0; i < r->o.n; i++) {
        uint64_t seq = i != r->o.self ? r->peers[i].progress_seq : 0;
        uint32_t reached = 0;
        for (uint32_t k = 0; k < r->o.n; k++) {
            reached += k != r->o.self && r->peers[k].progress_seq >= seq;
        }
        heard += seq != 0;
        position = reached > faulty && seq > position ? seq : position;
    }
    if (heard >= pbft_quorum(r) && !r->needs_state_transfer) {
        catch_up_observe(&r->catch_up, r->exec.seq, position, r->now_ms);
    }
}

static uint64_t part_timeout_ms(const struct pbft *r)
{
    return r->o.resend_ms + r->transfer.bytes.len / PBFT_SLOW_BYTES_PER_MS + r->transfer_patience_ms;
}

void pbft_transfer_turn(struct pbft *r)
{
    if (!r->catch_up.done) {
        observe_peers(r);
    } else if (r->transfer.installing && r->now_ms > r->progress_ms + CATCH_UP_MS) {
        r->catch_up = (struct catch_up){0};
    }
    bool running = r->transfer.cert.signers != 0;
    bool behind = r->transfer.cert.seq > r->exec.seq || r->needs_state_transfer;
    if (running && !r->transfer.installing && (!behind || r->target.seq > r->transfer.cert.seq)) {
        /* The replica has caught up by executing, or a newer checkpoint is stable and peers will soon discard this
         * one. */
        pbft_transfer_end(r);
        running = false;
    }
    if (!running && r->target.signers != 0 && (r->target.seq > r->exec.seq || r->needs_state_transfer) &&
        cannot_catch_up(r)) {
        r->transfer.cert = r->target;
        next_peer(r);
        send_fetch_state(r);
    } else if (running && !r->transfer.deliver && !r->transfer.done &&
               r->now_ms >= r->transfer.asked_ms + part_timeout_ms(r)) {
        /* The request timed out. The link may be slow, so the next one may take longer. If a newer checkpoint is
         * stable, the other peers have probably discarded this one. */
        uint64_t patience_ms = 2 * r->transfer_patience_ms + r->o.resend_ms;
        r->transfer_patience_ms = patience_ms < PATIENCE_MS_MAX ? patience_ms : PATIENCE_MS_MAX;
        if (r->target.seq > r->transfer.cert.seq) {
            pbft_transfer_end(r);
            r->needs_state_transfer = true;
            return;
        }
        next_peer(r);
        send_fetch_state(r);
    }
}

const char *pbft_on_fetch_state(struct pbft *r, uint32_t from, const struct pbft_part *m)
{
    const struct pbft_own_checkpoint *checkpoint = pbft_own_checkpoint(r, m->seq);
    /* The node may still have the other parts of a checkpoint that is no longer among the recent ones. */
    if (m->part == 0 &&
        (checkpoint == NULL || !checkpoint->has_digest || !pbft_may_serve(r, from, checkpoint->manifest.len))) {
        return NULL;
    }
    if (m->part == 0) {
        struct buf b = {0};
        pbft_part_put(&b, &(struct pbft_part){.seq = m->seq, .bytes = buf_slice(&checkpoint->manifest)}, true);
        pbft_send(r, 1u << from, PBFT_STATE, &b, 0);
    } else {
        r->wants[from].present = true;
        r->wants[from].seq = m->seq;
        r->wants[from].part = m->part;
    }
    return NULL;
}

bool pbft_wants_part(struct pbft *r, uint32_t *to, uint64_t *seq, uint32_t *part)
{
    for (uint32_t i = 1; i <= r->o.n; i++) {
        uint32_t peer = (r->served + i) % r->o.n;
        /* A request beyond the rate limit waits, because dropping it would cost the peer a timeout. */
        if (r->wants[peer].present && pbft_may_serve(r, peer, 0)) {
            r->wants[peer].present = false;
            *to = r->served = peer;
            *seq = r->wants[peer].seq;
            *part = r->wants[peer].part;
            return true;
        }
    }
    return false;
}

void pbft_part(struct pbft *r, uint32_t to, uint64_t seq, uint32_t part, slice_t bytes)
{
    struct buf b = {0};
    pbft_may_serve(r, to, bytes.len); /* The part counts against the peer's next request. */
    pbft_part_put(&b, &(struct pbft_part){.seq = seq, .part = part, .bytes = bytes}, true);
    pbft_send(r, 1u << to, PBFT_STATE, &b, 0);
}

/* Keeps the certificate of the checkpoint being fetched. The node may replace its snapshot with that checkpoint's, and
 * can use no earlier checkpoint after that, so the certificate must survive a crash (pbft.md, C5). */
static void record_fetched(struct pbft *r)
{
    if (r->transfer.cert.seq <= r->fetched.seq) {
        return;
    }
    r->fetched = r->transfer.cert;
    /* The releases without lazy verification cannot read the record. */
    r->stores_fetched = r->stores_fetched || r->lazy_verification;
    if (r->stores_fetched) {
        r->fetched_write_no = pbft_write_fetched(r);
    }
}

static const char *on_manifest(struct pbft *r, slice_t bytes)
{
    struct pbft_digest d;
    if (r->transfer.cert.seq <= r->exec.seq && !r->needs_state_transfer) {
        pbft_transfer_end(r);
        return NULL;
    }
    struct reader in = reader_of(bytes);
    pbft_hash(r, bytes, &d);
    if (!pbft_digest_eq(&d, &r->transfer.cert.digest) && !MUTANT("B6")) {
        return "state_head";
    }
    if (!pbft_exec_state_get(r, &in, &r->transfer.exec) || reader_left(&in) % PBFT_DIGEST_BYTES != 0 ||
        r->transfer.exec.seq != r->transfer.cert.seq) {
        /* Only more than f faulty replicas can certify a malformed manifest. */
        return "state_head";
    }
    r->transfer.n_parts = (uint32_t)(reader_left(&in) / PBFT_DIGEST_BYTES);
    buf_clear(&r->transfer.digests);
    buf_append(&r->transfer.digests, in.p, reader_left(&in));
    r->transfer.installing = r->transfer.deliver = true;
    record_fetched(r);
    return NULL;
}

/* Accepts the part from any peer, not only the one asked last. Otherwise the transfer would never finish if every reply
 * took longer than the retry timeout. */
const char *pbft_on_state(struct pbft *r, uint32_t from, const struct pbft_part *m)
{
    if (r->transfer.cert.signers == 0 || m->seq != r->transfer.cert.seq || m->part != r->transfer.part ||
        r->transfer.deliver || r->transfer.done) {
        return NULL;
    }
    const char *bad = NULL;
    if (m->part == 0) {
        bad = on_manifest(r, m->bytes);
    } else {
        struct pbft_digest d;
        pbft_hash(r, m->bytes, &d);
        bad =
            memcmp(d.b, r->transfer.digests.ptr + (size_t)(m->part - 1) * PBFT_DIGEST_BYTES, PBFT_DIGEST_BYTES) == 0 ||
                    MUTANT("B6")
                ? NULL
                : "state_part";
        if (bad == NULL) {
            if (r->now_ms < r->transfer.asked_ms + part_timeout_ms(r) / 2) {
                r->transfer_patience_ms -= r->transfer_patience_ms / 4;
            }
            r->transfer.deliver = true;
            buf_clear(&r->transfer.bytes);
            buf_append_slice(&r->transfer.bytes, m->bytes);
        }
    }
    if (bad != NULL && from == r->transfer.source) {
        next_peer(r);
        send_fetch_state(r);
    }
    return bad;
}

/* Requests the next part that the node needs, or marks the transfer as done. */
static void next_part(struct pbft *r)
{
    do {
        r->transfer.part++;
    } while (r->transfer.part <= r->transfer.n_parts && r->transfer.want[r->transfer.part - 1] == 0);
    r->transfer.done = r->transfer.part > r->transfer.n_parts;
    r->transfer.deliver = r->transfer.done;
    if (!r->transfer.done) {
        send_fetch_state(r);
    }
}

void pbft_request_parts(struct pbft *r, const uint8_t *want, uint32_t n)
{
    syn_assert(r->transfer.installing && n == r->transfer.n_parts && r->transfer.want == NULL);
    r->transfer.want = xmalloc(n + 1);
    if (n > 0) {
        memcpy(r->transfer.want, want, n);
    }
    next_part(r);
}

bool pbft_take_install(struct pbft *r, struct pbft_install *out)
{
    if (!r->transfer.deliver || r->fetched_write_no > r->written_no) {
        return false;
    }
    r->transfer.deliver = false;
    *out = (struct pbft_install){.seq = r->transfer.cert.seq, .part = r->transfer.part};
    if (r->transfer.done) {
        out->kind = PBFT_INSTALL_DONE;
    } else if (r->transfer.part == 0) {
        out->kind = PBFT_INSTALL_MANIFEST;
        out->bytes = buf_slice(&r->transfer.digests);
    } else {
        out->kind = PBFT_INSTALL_PART;
        out->bytes = buf_slice(&r->transfer.bytes);
        next_part(r);
    }
    return true;
}

void pbft_installed(struct pbft *r, bool ok)
{
    syn_assert(r->transfer.done);
    struct pbft_cert cert = r->transfer.cert;
    if (!ok) {
        pbft_transfer_end(r); /* pbft_transfer_turn starts a new transfer. */
        r->needs_state_transfer = true;
        return;
    }
    r->exec = r->transfer.exec;
    r->cursor.in_batch = r->cursor.in_run = false;
    r->needs_state_transfer = false;
    r->progress_ms = r->now_ms;
    pbft_own_checkpoint_new(r);
    struct pbft_own_checkpoint *m = pbft_own_checkpoint(r, r->exec.seq);
    pbft_exec_state_put(r, &m->exec, &m->manifest);
    buf_append_slice(&m->manifest, buf_slice(&r->transfer.digests));
    m->digest = cert.digest;
    m->has_digest = true;
    pbft_transfer_end(r);
    for (uint32_t i = 0; i < r->o.n; i++) {
        pbft_requests_executed(r, i);
    }
    if (cert.seq > r->low_watermark) {
        r->next_stable.no = 0;
        pbft_on_stable(r, &cert);
    } else {
        r->target.signers = 0;
    }
}
