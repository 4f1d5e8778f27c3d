/* Starts a new view. Its primary collects a quorum of VIEW-CHANGEs into a NEW-VIEW, from which each replica computes
 * the batches to carry over (docs/internals/pbft.md, "View change", steps 4 to 6). */
#include "consensus/pbft/pbft_internal.h"

/* For each sequence number in the window, sets view[seq % window] to the highest view of a prepared certificate in the
 * VIEW-CHANGEs that `use` selects. */
static void highest_prepared_views(const struct pbft *r, const bool *use, uint64_t *view)
{
    struct pbft_view_change c;
    struct pbft_cert cert;
    memset(view, 0, r->window * sizeof *view);
    for (uint32_t i = 0; i < r->o.n; i++) {
        if (!use[i] || !pbft_view_change_get(buf_slice(&r->peers[i].view_change), &c)) {
            continue;
        }
        for (struct reader in = reader_of(c.certs); reader_left(&in) > 0 && pbft_cert_get(&in, &cert);) {
            uint64_t *v = &view[cert.seq % r->window];
            *v = cert.seq > r->low_watermark && cert.seq <= r->low_watermark + r->window && cert.view > *v ? cert.view
                                                                                                           : *v;
        }
    }
}

/* Returns true if this replica has every batch that the VIEW-CHANGE of `replica` would contribute to the new view.
 * Otherwise it fetches the first missing one. A primary must be able to serve the batches that its view carries
 * over. */
static bool has_all_batches(struct pbft *r, uint32_t replica, const uint64_t *view)
{
    struct pbft_view_change c;
    struct pbft_cert cert;
    bool all = pbft_view_change_get(buf_slice(&r->peers[replica].view_change), &c);
    for (struct reader in = reader_of(c.certs); all && reader_left(&in) > 0 && pbft_cert_get(&in, &cert);) {
        struct pbft_slot *s = pbft_slot(r, cert.seq);
        if (cert.seq <= r->low_watermark ||
            (s != NULL && (cert.view < view[cert.seq % r->window] || pbft_has_body(s, &cert.digest)))) {
            continue;
        }
        all = false;
        if (s != NULL) {
            pbft_fetch(r, s, &cert.digest, pbft_peers_mask(r));
        }
    }
    return all;
}

/* Marks in `use` the VIEW-CHANGEs for the current view whose batches this replica has, and returns their count.
 * Excluding one VIEW-CHANGE can select another certificate, and so another batch, for a sequence number, so the check
 * repeats until nothing changes. */
static uint32_t usable_view_changes(struct pbft *r, bool *use)
{
    uint64_t view[PBFT_WINDOW_MAX];
    uint32_t n = 0, before = 0;
    for (uint32_t i = 0; i < r->o.n; i++) {
        use[i] = r->peers[i].change_view == r->view;
        n += use[i];
    }
    while (n >= pbft_quorum(r) && n != before) {
        before = n;
        highest_prepared_views(r, use, view);
        for (uint32_t i = 0; i < r->o.n; i++) {
            if (use[i] && !has_all_batches(r, i, view)) {
                use[i] = false;
                n--;
            }
        }
    }
    return n;
}

static void enter_view(struct pbft *r, const struct pbft_new_view *m, slice_t bytes);

/* Builds the NEW-VIEW from a quorum of VIEW-CHANGEs whose low watermarks are at most one window below the highest,
 * because backups refuse any other (pbft.md, "View change", step 4). */
void pbft_try_new_view(struct pbft *r)
{
    if (r->active || r->lost || r->halted || pbft_primary(r, r->view) != r->o.self) {
        return;
    }
    bool use[PBFT_MEMBERS_MAX];
    uint64_t highest_h = 0;
    if (usable_view_changes(r, use) < pbft_quorum(r)) {
        return;
    }
    for (uint32_t i = 0; i < r->o.n; i++) {
        highest_h = use[i] && r->peers[i].change_h > highest_h ? r->peers[i].change_h : highest_h;
    }
    struct buf b = {0};
    buf_put_u64(&b, r->view);
    buf_put_u8(&b, (uint8_t)pbft_quorum(r));
    uint32_t n = 0;
    for (uint32_t i = 0; i < r->o.n && n < pbft_quorum(r); i++) {
        if (use[i] && (r->peers[i].change_h + r->window >= highest_h || MUTANT("B5b"))) {
            buf_put_bytes(&b, buf_slice(&r->peers[i].view_change));
            n++;
        }
    }
    if (n == pbft_quorum(r)) {
        struct pbft_digest d;
        struct pbft_sig sig;
        pbft_hash(r, buf_slice(&b), &d);
        pbft_sign(r, PBFT_SIGN_NEW_VIEW, r->view, 0, &d, &sig);
        buf_append(&b, sig.b, sizeof sig.b);
        struct pbft_new_view m;
        bool ok = pbft_new_view_get(buf_slice(&b), &m);
        syn_assert(ok);
        enter_view(r, &m, buf_slice(&b));
    }
    buf_fini(&b);
}

/* Computes min-s, max-s and, for each sequence number between them, the digest prepared in the highest view (pbft.md,
 * "View change", step 5). Every VIEW-CHANGE in `m` must already be validated. */
static void select_batches(struct pbft *r, const struct pbft_new_view *m)
{
    struct pbft_view_change c;
    struct pbft_cert cert, stable = {.signers = 0};
    struct reader all = reader_of(m->changes);
    while (reader_left(&all) > 0 && pbft_view_change_get(reader_bytes(&all), &c)) {
        stable = c.stable.seq > stable.seq ? c.stable : stable;
    }
    r->min_s = r->max_s = MUTANT("S33") ? r->low_watermark : stable.seq;
    uint64_t selected_views[PBFT_WINDOW_MAX] = {0};
    memset(r->reproposals, 0, sizeof r->reproposals);
    for (all = reader_of(m->changes); reader_left(&all) > 0 && pbft_view_change_get(reader_bytes(&all), &c);) {
        for (struct reader in = reader_of(c.certs); reader_left(&in) > 0 && pbft_cert_get(&in, &cert);) {
            if (cert.seq <= r->min_s || cert.seq > r->min_s + r->window) {
                continue;
            }
            struct pbft_reproposal *to = &r->reproposals[cert.seq - r->min_s - 1];
            uint64_t *view = &selected_views[cert.seq - r->min_s - 1];
            if (to->seq == 0 || (MUTANT("PB4") ? cert.view < *view : cert.view > *view)) {
                *to = (struct pbft_reproposal){.seq = cert.seq, .digest = cert.digest};
                *view = cert.view;
            }
            r->max_s = cert.seq > r->max_s ? cert.seq : r->max_s;
        }
    }
    r->n_reproposals = (uint32_t)(r->max_s - r->min_s);
    for (uint32_t i = 0; i < r->n_reproposals; i++) {
        /* Where nothing was prepared, the digest stays zero. That denotes the null batch, which executes nothing. */
        r->reproposals[i].seq = r->min_s + 1 + i;
    }
    if (stable.signers != 0) {
        pbft_on_stable(r, &stable);
    }
}

/* Activates the view of a valid NEW-VIEW, persists it, and votes for the batches that it carries over (pbft.md, "View
 * change", step 6). */
static void enter_view(struct pbft *r, const struct pbft_new_view *m, slice_t bytes)
{
    syn_assert(m->view > r->view || !r->active);
    r->view = m->view;
    r->active = true;
    r->view_since_ms = r->now_ms;
    r->change_at_ms = 0;
    buf_clear(&r->new_view);
    buf_append_slice(&r->new_view, bytes);
    select_batches(r, m);
    r->view_write_no = pbft_write_view(r);
    r->next_seq = (r->max_s > r->low_watermark ? r->max_s : r->low_watermark) + 1;
    if (pbft_is_primary(r)) {
        struct buf b = {0};
        buf_append_slice(&b, bytes);
        pbft_send(r, pbft_peers_mask(r), PBFT_NEW_VIEW, &b, r->view_write_no);
    }
    pbft_apply_reproposals(r);
    pbft_requests_new_view(r);
}

void pbft_apply_reproposals(struct pbft *r)
{
    for (uint32_t i = 0; i < r->n_reproposals && r->active; i++) {
        struct pbft_slot *s = pbft_slot(r, r->reproposals[i].seq);
        if (s != NULL && !(s->pre_prepared && s->view == r->view)) {
            pbft_accept_pre_prepare(r, s, &r->reproposals[i].digest, true);
        }
    }
    for (uint64_t seq = r->low_watermark + 1; seq <= r->low_watermark + r->window; seq++) {
        struct pbft_slot *s = &r->slots[seq % r->window];
        if (s->seq == seq) {
            pbft_slot_advance(r, s);
        }
    }
}

const char *pbft_on_new_view(struct pbft *r, const struct pbft_new_view *m, slice_t bytes)
{
    if (m->view < r->view || (m->view == r->view && r->active)) {
        return NULL;
    }
    struct pbft_digest d;
    pbft_hash(r, m->body, &d);
    if (!pbft_verify(r, pbft_primary(r, m->view), PBFT_SIGN_NEW_VIEW, m->view, 0, &d, &m->sig)) {
        return "new_view_signature";
    }
    if (m->n_changes != pbft_quorum(r) && !MUTANT("A7")) {
        return "new_view_quorum";
    }
    uint64_t low = UINT64_MAX, high = 0;
    struct pbft_view_change c;
    for (struct reader in = reader_of(m->changes); reader_left(&in) > 0;) {
        slice_t one = reader_bytes(&in);
        if (!pbft_view_change_get(one, &c) || pbft_view_change_validate(r, &c, one) != NULL) {
            return "new_view_change";
        }
        low = c.stable.seq < low ? c.stable.seq : low;
        high = c.stable.seq > high ? c.stable.seq : high;
    }
    if (low + r->window < high && !MUTANT("B5b")) {
        /* A VIEW-CHANGE that is more than a window behind the others may date from before its sender lost its disk. It
         * could then omit a batch that the sender has helped to decide since (pbft.md, "Lost disk"). */
        return "new_view_stale";
    }
    enter_view(r, m, bytes);
    return NULL;
}
