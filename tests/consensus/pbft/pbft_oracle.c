/* Checks the safety invariants of PBFT against everything that correct replicas do in the test harness
 * (docs/internals/pbft.md, "Invariants"). */
#include "pbft_net.h"

#include <stdlib.h>

#include "utils/hash.h"

static uint64_t short_of(const struct pbft_digest *d)
{
    return le64_get(d->b);
}

/* Checks that replicas agree on each operation, and that requests are executed once and in order (pbft.md, A1 and
 * A4). */
void oracle_applied(struct net *k, uint32_t id, const struct pbft_applied *a)
{
    if (k->nodes[id].lies != 0) {
        return;
    }
    uint64_t what = hash_bytes(a->origin + a->number * 31, a->payload) ^ hash_u64(a->log_ms) ^ hash_u64(a->seq * 7919);
    if (a->index <= k->n_ops) {
        if (k->ops[a->index - 1] != what) {
            net_fail(k, "A1: %u executed something else as operation %llu", id, (unsigned long long)a->index);
        }
        return;
    }
    if (a->index != k->n_ops + 1) {
        net_fail(k, "A1: %u executed operation %llu, the one before is nobody's", id, (unsigned long long)a->index);
    }
    if (k->n_ops == k->cap_ops) {
        k->cap_ops = k->cap_ops == 0 ? 1024 : 2 * k->cap_ops;
        k->ops = realloc(k->ops, k->cap_ops * sizeof *k->ops);
    }
    k->ops[k->n_ops++] = what;
    if (k->nodes[a->origin].lies == 0) {
        uint64_t counter = a->payload.len >= 9 ? le64_get(a->payload.ptr + 1) : 0;
        if (counter == 0 || a->payload.ptr[0] != a->origin || counter > k->counter[a->origin] ||
            counter <= k->last_done[a->origin]) {
            net_fail(k, "A4: request %llu of %u was executed behind %llu, of %llu", (unsigned long long)counter,
                     a->origin, (unsigned long long)k->last_done[a->origin], (unsigned long long)k->counter[a->origin]);
        }
        k->last_done[a->origin] = counter;
    }
}

/* Checks that correct replicas have equal checkpoint digests at equal sequence numbers (pbft.md, A9). */
void oracle_root(struct net *k, uint32_t id, uint64_t seq, const struct pbft_digest *root)
{
    uint64_t at = seq / k->options.interval % 64;
    if (k->nodes[id].lies != 0 || k->roots[at].seq > seq) {
        return;
    }
    if (k->roots[at].seq == seq && !pbft_digest_eq(&k->roots[at].root, root)) {
        net_fail(k, "A9: %u has another state at %llu", id, (unsigned long long)seq);
    }
    k->roots[at].seq = seq;
    k->roots[at].root = *root;
}

/* Records `what` as the contents of replica id's message for (type, a, b), and fails if the replica sent different
 * contents for them before. A correct replica never equivocates (pbft.md, A5). */
static void check_no_equivocation(struct net *k, uint32_t id, uint32_t type, uint64_t a, uint64_t b, uint64_t what)
{
    uint64_t key = hash_u64(hash_u64(hash_u64(a + 1) + b) + id * 100 + type) | 1;
    if (2 * k->n_sent >= k->cap_sent) {
        struct net_sent *old = k->sent;
        size_t n = k->cap_sent;
        k->cap_sent = n == 0 ? 4096 : 2 * n;
        k->sent = calloc(k->cap_sent, sizeof *k->sent);
        for (size_t i = 0; i < n; i++) {
            if (old[i].key != 0) {
                size_t to = old[i].key % k->cap_sent;
                while (k->sent[to].key != 0) {
                    to = (to + 1) % k->cap_sent;
                }
                k->sent[to] = old[i];
            }
        }
        free(old);
    }
    size_t at = key % k->cap_sent;
    while (k->sent[at].key != 0 && k->sent[at].key != key) {
        at = (at + 1) % k->cap_sent;
    }
    if (k->sent[at].key == key && k->sent[at].what != what) {
        net_fail(k, "A5: %u says two things as %s %llu/%llu", id, net_type(type), (unsigned long long)a,
                 (unsigned long long)b);
    }
    k->n_sent += k->sent[at].key == 0;
    k->sent[at] = (struct net_sent){key, what};
}

/* If m is NULL, returns true if replica id's disk records a view of at least `view`. Otherwise returns true if the disk
 * has a certificate for the vote m, or a stable checkpoint that covers it. A certificate of a later view also counts,
 * whatever its digest: it replaces the earlier one on disk, while the earlier COMMIT may still be retransmitted. */
static bool on_disk(const struct net *k, uint32_t id, uint64_t view, const struct pbft_vote_msg *m)
{
    struct reader in = reader_of(buf_slice(&k->nodes[id].disk));
    while (reader_left(&in) > 0) {
        struct reader one = reader_of(reader_bytes(&in));
        struct pbft_cert c;
        uint8_t type = reader_u8(&one);
        if (type == 1 && m == NULL && reader_u64(&one) >= view) {
            return true;
        }
        if (m != NULL && type == 2 && pbft_cert_get(&one, &c) && c.seq == m->seq &&
            (c.view > m->view || (c.view == m->view && pbft_digest_eq(&c.digest, &m->digest)))) {
            return true;
        }
        if (m != NULL && type == 3 && pbft_cert_get(&one, &c) && c.seq >= m->seq) {
            return true;
        }
    }
    return false;
}

/* Checks that a certificate of replica `id` has a quorum of valid signatures (pbft.md, A12). */
static void check_certificate(struct net *k, uint32_t id, const struct pbft_cert *c)
{
    const struct pbft *r = k->nodes[id].r;
    uint32_t at = 0, valid = 0;
    for (uint32_t i = 0; i < k->n; i++) {
        valid += (c->signers >> i & 1) != 0 && net_vote_valid(k, r, i, c, &c->sigs[at++]);
    }
    if (valid < pbft_quorum(r)) {
        net_fail(k, "A12: %u relies on a certificate for %llu with %u valid signatures", id, (unsigned long long)c->seq,
                 valid);
    }
}

/* Checks the certificates in a VIEW-CHANGE that replica `id` sends, alone or inside a NEW-VIEW. */
static void check_certificates(struct net *k, uint32_t id, slice_t view_change)
{
    struct pbft_view_change c;
    struct pbft_cert cert;
    pbft_view_change_get(view_change, &c);
    for (struct reader in = reader_of(c.certs); reader_left(&in) > 0 && pbft_cert_get(&in, &cert);) {
        check_certificate(k, id, &cert);
        if ((uint32_t)__builtin_popcount(cert.signers) != pbft_quorum(k->nodes[id].r)) {
            net_fail(k, "A12: %u sends a certificate with more signatures than a quorum", id);
        }
    }
}

/* Checks that a replica never equivocates, and that it writes to disk before it sends (pbft.md, A5 and A6). */
void oracle_sent(struct net *k, uint32_t id, uint32_t type, slice_t bytes)
{
    struct pbft_vote_msg m;
    struct pbft_view_change c;
    struct pbft_new_view v;
    const struct pbft_slot *s;
    const char *bad = pbft_msg_invalid(type, bytes);
    if (bad != NULL) {
        net_fail(k, "%u sends a malformed %s", id, net_type(type));
    }
    switch (type) {
    case PBFT_PRE_PREPARE:
    case PBFT_PREPARE:
        pbft_vote_get(bytes, (enum pbft_type)type, &m);
        if (type == PBFT_PRE_PREPARE) {
            k->options.crypto = k->nodes[id].r->o.crypto;
            k->options.crypto.hash(NULL, m.batch, &m.digest);
        }
        check_no_equivocation(k, id, PBFT_PREPARE, m.view, m.seq, short_of(&m.digest));
        if (!on_disk(k, id, m.view, NULL)) {
            net_fail(k, "A6: %u votes in view %llu before it is on its disk", id, (unsigned long long)m.view);
        }
        break;
    case PBFT_COMMIT:
        pbft_vote_get(bytes, PBFT_COMMIT, &m);
        check_no_equivocation(k, id, PBFT_COMMIT, m.view, m.seq, short_of(&m.digest));
        if (!on_disk(k, id, 0, &m)) {
            net_fail(k, "A6: %u commits %llu before it is on its disk", id, (unsigned long long)m.seq);
        }
        s = &k->nodes[id].r->slots[m.seq % k->nodes[id].r->window];
        if (s->seq == m.seq) {
            check_certificate(k, id, &s->prepared);
        }
        break;
    case PBFT_CHECKPOINT:
        pbft_vote_get(bytes, PBFT_CHECKPOINT, &m);
        check_no_equivocation(k, id, PBFT_CHECKPOINT, 0, m.seq, short_of(&m.digest));
        break;
    case PBFT_VIEW_CHANGE:
        pbft_view_change_get(bytes, &c);
        check_no_equivocation(k, id, PBFT_VIEW_CHANGE, c.view, c.stable.seq, hash_bytes(1, c.body));
        if (!on_disk(k, id, c.view, NULL)) {
            net_fail(k, "A6: %u asks for view %llu before it is on its disk", id, (unsigned long long)c.view);
        }
        check_certificates(k, id, bytes);
        break;
    case PBFT_NEW_VIEW:
        pbft_new_view_get(bytes, &v);
        for (struct reader in = reader_of(v.changes); reader_left(&in) > 0;) {
            check_certificates(k, id, reader_bytes(&in));
        }
        break;
    default:
        break;
    }
}

static void decided(struct net *k, uint32_t id, const struct pbft_slot *s)
{
    while (s->seq >= k->cap_canon) {
        uint64_t n = k->cap_canon;
        k->cap_canon = n == 0 ? 1024 : 2 * n;
        k->canon = realloc(k->canon, k->cap_canon * sizeof *k->canon);
        memset(k->canon + n, 0, (k->cap_canon - n) * sizeof *k->canon);
    }
    if (k->canon[s->seq].present && !pbft_digest_eq(&k->canon[s->seq].d, &s->decided_digest)) {
        net_fail(k, "A1: %u decided another batch at %llu", id, (unsigned long long)s->seq);
    }
    for (uint32_t i = 0; i < k->n; i++) {
        uint32_t n = 0;
        for (uint32_t j = 0; j < k->n; j++) {
            n += s->commits[j].present && s->commits[j].view == s->commits[i].view &&
                 pbft_digest_eq(&s->commits[j].digest, &s->decided_digest);
        }
        if (n >= 2 * ((k->n - 1) / 3) + 1 &&
            (!k->canon[s->seq].present || s->commits[i].view < k->canon[s->seq].view)) {
            k->canon[s->seq].present = true;
            k->canon[s->seq].view = s->commits[i].view;
            k->canon[s->seq].d = s->decided_digest;
        }
    }
}

/* Checks that the view that replica id has entered re-proposes every batch decided in an earlier view (pbft.md, A3). */
static void check_carried_over(struct net *k, uint32_t id, const struct pbft *r)
{
    for (uint64_t seq = r->min_s + 1; seq < k->cap_canon && seq <= r->min_s + r->window; seq++) {
        if (k->canon[seq].present && k->canon[seq].view < r->view &&
            (seq > r->max_s || !pbft_digest_eq(&r->reproposals[seq - r->min_s - 1].digest, &k->canon[seq].d))) {
            net_fail(k, "A3: view %llu of %u does not carry over %llu", (unsigned long long)r->view, id,
                     (unsigned long long)seq);
        }
    }
}

/* Checks that a view above 0 is active only after a NEW-VIEW with 2f+1 VIEW-CHANGEs (pbft.md, A7). */
void oracle_view(struct net *k, uint32_t id)
{
    struct net_node *d = &k->nodes[id];
    const struct pbft *r = d->r;
    struct pbft_new_view m;
    if (!r->active || d->lies != 0) {
        return;
    }
    if (r->new_view.len > 0) {
        if (!pbft_new_view_get(buf_slice(&r->new_view), &m) || m.n_changes != 2 * ((k->n - 1) / 3) + 1 ||
            m.view != r->view) {
            net_fail(k, "A7: %u entered view %llu with %u VIEW-CHANGEs", id, (unsigned long long)r->view, m.n_changes);
        }
        d->proven = r->view > d->proven ? r->view : d->proven;
        /* A crash may take the replica back to a view below the highest proven one, but never above it. */
    } else if (r->view > d->proven) {
        net_fail(k, "A7: %u is in view %llu, which nobody has shown it", id, (unsigned long long)r->view);
    }
}

/* Checks that no executed batch has a timestamp further in the future than the clock slack allows (pbft.md, T2). */
static void check_log_time(struct net *k, uint32_t id, const struct pbft *r)
{
    if (r->exec.time_ms > WALL_MS + k->now_ms + SLACK_MS + SLACK_MS / 4) {
        net_fail(k, "T2: %u executed a batch of %llu ms", id, (unsigned long long)(r->exec.time_ms - WALL_MS));
    }
}

void oracle_replica(struct net *k, uint32_t id)
{
    struct net_node *d = &k->nodes[id];
    const struct pbft *r = d->r;
    if (d->lies != 0) {
        return;
    }
    if (r->halted) {
        net_fail(k, "A1: %u found that more than f replicas lie", id);
    }
    oracle_view(k, id);
    check_log_time(k, id, r);
    if (r->active && r->view > 0 && r->new_view.len > 0 && d->entered != r->view + (d->starts << 32)) {
        d->entered = r->view + (d->starts << 32);
        check_carried_over(k, id, r); /* This must run before the view's own decisions are recorded. */
    }
    for (uint64_t i = 0; i < r->window; i++) {
        const struct pbft_slot *s = &r->slots[i];
        if (s->seq == 0) {
            continue;
        }
        if (s->decided) {
            decided(k, id, s);
        }
        if (s->prepared.signers != 0) {
            /* No two replicas may hold conflicting certificates (pbft.md, A2), so all are recorded under the same fake
             * ID. */
            check_no_equivocation(k, 99, PBFT_PREPARE, s->prepared.view, s->seq, short_of(&s->prepared.digest));
        }
    }
    k->proofs += r->equivocations > 0;
}
