/* Simulates the network, the disks and the state machines around the PBFT replicas of the test harness (pbft_net.h). */
#include "pbft_net.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "utils/hash.h"

/* ---- Fake cryptography, which is fast. Only this file can derive the signing secrets. ---- */

static void fake_hash(void *ctx, slice_t bytes, struct pbft_digest *out)
{
    (void)ctx;
    for (uint32_t i = 0; i < PBFT_DIGEST_BYTES / 8; i++) {
        le64_put(out->b + 8 * (size_t)i, hash_bytes(i + 1, bytes));
    }
}

static void seal(const struct net *k, uint32_t id, slice_t bytes, struct pbft_sig *out)
{
    uint64_t secret = hash_u64(k->seed ^ (id + 1) * UINT64_C(0x9e3779b97f4a7c15));
    for (uint32_t i = 0; i < PBFT_SIG_BYTES / 8; i++) {
        le64_put(out->b + 8 * (size_t)i, hash_bytes(secret + i, bytes));
    }
}

static void fake_sign(void *ctx, slice_t bytes, struct pbft_sig *out)
{
    const struct net_key *key = ctx;
    seal(key->net, key->id, bytes, out);
}

static bool fake_verify(void *ctx, uint32_t replica, slice_t bytes, const struct pbft_sig *sig)
{
    struct net_key *key = ctx;
    struct pbft_sig want;
    seal(key->net, replica, bytes, &want);
    bool valid = memcmp(&want, sig, sizeof want) == 0;
    key->verified++;
    key->invalid += !valid;
    return valid;
}

bool net_vote_valid(struct net *k, const struct pbft *r, uint32_t by, const struct pbft_cert *vote,
                    const struct pbft_sig *sig)
{
    struct net_key before = k->nodes[r->o.self].key;
    bool valid = pbft_verify(r, by, PBFT_SIGN_VOTE, vote->view, vote->seq, &vote->digest, sig);
    k->nodes[r->o.self].key = before;
    return valid;
}

/* ---- Nodes ---- */

void net_fail(const struct net *k, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    fprintf(stderr, "seed %llu at %llu ms: ", (unsigned long long)k->seed, (unsigned long long)k->now_ms);
    vfprintf(stderr, fmt, ap);
    fputc('\n', stderr);
    va_end(ap);
    abort();
}

void net_init(struct net *k, uint32_t n, uint32_t interval, uint64_t seed)
{
    memset(k, 0, sizeof *k);
    k->n = n;
    k->seed = seed;
    k->now_ms = 1;
    prng_init(&k->prng, seed);
    k->options = (struct pbft_options){.n = n,
                                       .cluster = seed,
                                       .group = 0,
                                       .interval = interval,
                                       .slack_ms = SLACK_MS,
                                       .request_ms = REQUEST_MS,
                                       .view_ms = VIEW_MS,
                                       .resend_ms = RESEND_MS,
                                       .batch_bytes_max = 400,
                                       .queue_bytes_max = 1 << 16};
    for (uint32_t i = 0; i < n; i++) {
        k->nodes[i].key = (struct net_key){.net = k, .id = i};
    }
}

static void forget_writes(struct net_node *d)
{
    for (size_t i = 0; i < d->n_writes; i++) {
        buf_fini(&d->writes[i].bytes);
    }
    d->n_writes = 0;
}

void net_fini(struct net *k)
{
    while (k->n_packets > 0) {
        net_drop(k, k->n_packets - 1);
    }
    for (uint32_t i = 0; i < k->n; i++) {
        struct net_node *d = &k->nodes[i];
        if (d->r != NULL) {
            pbft_free(d->r);
        }
        forget_writes(d);
        free(d->writes);
        buf_fini(&d->disk);
    }
    free(k->packets);
    free(k->ops);
    free(k->canon);
    free(k->sent);
}

static uint64_t wall(const struct net *k, uint32_t id)
{
    return (uint64_t)((int64_t)(WALL_MS + k->now_ms) + k->nodes[id].clock_off_ms);
}

void net_enable_lazy_verification(struct net *k, uint32_t id)
{
    k->lazy |= 1u << id;
    if (k->nodes[id].r != NULL) {
        k->nodes[id].r->lazy_verification = true;
    }
}

void net_start(struct net *k, uint32_t id, bool lost)
{
    syn_assert(id < PBFT_MEMBERS_MAX);
    struct net_node *d = &k->nodes[id];
    struct pbft_options o = k->options;
    o.self = id;
    o.epoch = (uint32_t)++d->starts;
    o.seed = hash_u64(k->seed + id * 1000 + d->starts);
    o.crypto = (struct pbft_crypto){.ctx = &d->key, .hash = fake_hash, .sign = fake_sign, .verify = fake_verify};
    if (lost) {
        buf_clear(&d->disk);
        memset(d->states, 0, sizeof d->states);
    }
    d->r = pbft_new(&o, buf_slice(&d->disk), lost, k->now_ms, wall(k, id));
    if (d->r == NULL) {
        net_fail(k, "%u does not understand its own disk", id);
    }
    d->r->lazy_verification = (k->lazy >> id & 1) != 0;
    memset(&d->now, 0, sizeof d->now);
    bool found = d->r->low_watermark == 0;
    for (uint32_t i = 0; i < STATES_KEPT; i++) {
        if (d->r->low_watermark > 0 && d->states[i].seq == d->r->low_watermark) {
            d->now = d->states[i];
            found = true;
        }
    }
    if (!found) {
        net_fail(k, "%u has no state of %llu", id, (unsigned long long)d->r->low_watermark);
    }
    d->view_seen = UINT64_MAX;
    net_pump(k, id);
}

void net_crash(struct net *k, uint32_t id, size_t writes_kept)
{
    struct net_node *d = &k->nodes[id];
    k->crashes++;
    pbft_free(d->r);
    d->r = NULL;
    d->in_turn = false;
    for (size_t i = 0; i < writes_kept && i < d->n_writes; i++) {
        if (d->writes[i].replace) {
            buf_clear(&d->disk);
        }
        buf_append_slice(&d->disk, buf_slice(&d->writes[i].bytes));
    }
    forget_writes(d);
}

bool net_propose(struct net *k, uint32_t id, uint64_t *number)
{
    uint8_t payload[16] = {(uint8_t)id};
    le64_put(payload + 1, k->counter[id] + 1);
    pbft_clock(k->nodes[id].r, k->now_ms, wall(k, id));
    bool ok = pbft_propose(k->nodes[id].r, slice_of(payload, 9 + k->counter[id] % 7), number);
    k->counter[id] += ok;
    return ok;
}

/* ---- The state machine ---- */

static slice_t bucket(const struct net_state *s, uint32_t i, uint8_t out[16])
{
    le64_put(out, s->chain[i]);
    le64_put(out + 8, s->count[i]);
    return slice_of(out, s->count[i] > 0 ? 16 : 0);
}

static void apply(struct net *k, uint32_t id, const struct pbft_applied *a)
{
    struct net_state *s = &k->nodes[id].now;
    uint32_t b = (uint32_t)(hash_bytes(7, a->payload) % BUCKETS);
    s->chain[b] = hash_u64(s->chain[b] ^ hash_bytes(a->index, a->payload) ^ a->log_ms);
    s->count[b]++;
}

/* Saves the current state as the checkpoint at `seq`. It replaces the same checkpoint or else the oldest one. */
static void save_state(struct net_node *d, uint64_t seq)
{
    struct net_state *slot = &d->states[0];
    for (uint32_t i = 0; i < STATES_KEPT; i++) {
        slot = d->states[i].seq == seq || (d->states[i].seq < slot->seq && slot->seq != seq) ? &d->states[i] : slot;
    }
    d->now.seq = seq;
    *slot = d->now;
}

/* Takes the checkpoint at `seq`: saves the state and gives the replica the digests of its buckets. */
static void take_checkpoint(struct net *k, uint32_t id, uint64_t seq)
{
    struct net_node *d = &k->nodes[id];
    struct buf digests = {0};
    save_state(d, seq);
    for (uint32_t i = 0; i < BUCKETS; i++) {
        uint8_t bytes[16];
        struct pbft_digest one;
        fake_hash(NULL, bucket(&d->now, i, bytes), &one);
        buf_append(&digests, one.b, sizeof one.b);
    }
    pbft_checkpoint(d->r, seq, buf_slice(&digests));
    const struct pbft_own_checkpoint *m = pbft_own_checkpoint(d->r, seq);
    if (m != NULL && m->has_digest) {
        oracle_root(k, id, seq, &m->digest);
    }
    buf_fini(&digests);
}

static void install(struct net *k, uint32_t id, const struct pbft_install *in)
{
    struct net_node *d = &k->nodes[id];
    if (in->kind == PBFT_INSTALL_MANIFEST) {
        uint8_t want[BUCKETS] = {0};
        if (in->bytes.len != sizeof want * PBFT_DIGEST_BYTES) {
            net_fail(k, "%u got a list of %zu bytes", id, in->bytes.len);
        }
        d->incoming = d->now;
        for (uint32_t i = 0; i < BUCKETS; i++) {
            uint8_t bytes[16];
            struct pbft_digest one;
            fake_hash(NULL, bucket(&d->now, i, bytes), &one);
            want[i] = memcmp(one.b, in->bytes.ptr + (size_t)i * PBFT_DIGEST_BYTES, sizeof one.b) != 0;
        }
        pbft_request_parts(d->r, want, BUCKETS);
    } else if (in->kind == PBFT_INSTALL_PART) {
        bool some = in->bytes.len == 16;
        d->incoming.chain[in->part - 1] = some ? le64_get(in->bytes.ptr) : 0;
        d->incoming.count[in->part - 1] = some ? le64_get(in->bytes.ptr + 8) : 0;
    } else {
        d->now = d->incoming;
        k->transfers++;
        save_state(d, in->seq);
        pbft_installed(d->r, true);
    }
}

static void serve_part(struct net *k, uint32_t id, uint32_t to, uint64_t seq, uint32_t part)
{
    const struct net_node *d = &k->nodes[id];
    for (uint32_t i = 0; i < STATES_KEPT; i++) {
        if (d->states[i].seq == seq && part <= BUCKETS) {
            uint8_t bytes[16];
            pbft_part(d->r, to, seq, part, bucket(&d->states[i], part - 1, bytes));
            return;
        }
    }
}

/* ---- Effects ---- */

static void queue_write(struct net *k, uint32_t id, const struct pbft_write *w)
{
    struct net_node *d = &k->nodes[id];
    d->writes = realloc(d->writes, (d->n_writes + 1) * sizeof *d->writes);
    uint64_t last = d->n_writes > 0 ? d->writes[d->n_writes - 1].at_ms : k->now_ms;
    struct net_write *to = &d->writes[d->n_writes++];
    *to = (struct net_write){
        .no = w->no, .replace = w->replace, .at_ms = last + prng_below(&k->prng, k->disk_ms_max + 1)};
    buf_append_slice(&to->bytes, w->records);
    if (k->trace != NULL) {
        buf_printf(k->trace, "  %u writes #%llu%s\n", id, (unsigned long long)w->no, w->replace ? " anew" : "");
    }
}

bool net_write_done(struct net *k, uint32_t id)
{
    struct net_node *d = &k->nodes[id];
    if (d->n_writes == 0) {
        return false;
    }
    struct net_write w = d->writes[0];
    memmove(d->writes, d->writes + 1, --d->n_writes * sizeof w);
    if (w.replace) {
        buf_clear(&d->disk);
    }
    buf_append_slice(&d->disk, buf_slice(&w.bytes));
    buf_fini(&w.bytes);
    pbft_clock(d->r, k->now_ms, wall(k, id));
    pbft_written(d->r, w.no);
    return true;
}

void net_send(struct net *k, uint32_t from, uint32_t to, uint32_t type, slice_t bytes, uint64_t late_ms)
{
    for (bool again = true; again; again = prng_chance(&k->prng, k->dup_ppm)) {
        if (k->n_packets == k->cap_packets) {
            k->cap_packets = k->cap_packets == 0 ? 256 : 2 * k->cap_packets;
            k->packets = realloc(k->packets, k->cap_packets * sizeof *k->packets);
        }
        struct net_packet *p = &k->packets[k->n_packets++];
        *p = (struct net_packet){.from = from,
                                 .to = to,
                                 .type = type,
                                 .no = ++k->packet_no,
                                 .at_ms = k->now_ms + late_ms + prng_below(&k->prng, k->delay_ms_max + 1)};
        buf_append_slice(&p->bytes, bytes);
    }
}

static void show_sent(struct net *k, uint32_t from, uint32_t to, uint32_t type, slice_t bytes)
{
    if (k->trace == NULL || type == PBFT_STATUS) {
        return;
    }
    uint64_t what = hash_bytes(from * 100 + type, bytes);
    if (what == k->last_sent && k->trace->len == k->last_len) {
        k->trace->len--;
        buf_printf(k->trace, " %u\n", to);
    } else {
        buf_printf(k->trace, "  > %u says ", from);
        net_print_msg(k->trace, type, bytes);
        buf_printf(k->trace, " to %u\n", to);
    }
    k->last_sent = what;
    k->last_len = k->trace->len;
}

static void show_received(struct net *k, const struct net_packet *p)
{
    if (k->trace != NULL && p->type != PBFT_STATUS) {
        buf_printf(k->trace, "  < %u hears from %u: ", p->to, p->from);
        net_print_msg(k->trace, p->type, buf_slice(&p->bytes));
        buf_append_str(k->trace, "\n");
    }
}

/* Carries out all pending effects of a replica. Returns true if there were any. */
static bool run_effects(struct net *k, uint32_t id)
{
    struct pbft *r = k->nodes[id].r;
    struct pbft_write w;
    struct pbft_out m;
    struct pbft_applied a;
    struct pbft_install in;
    uint32_t to, part;
    uint64_t seq;
    bool any = false;
    for (; pbft_take_write(r, &w); any = true) {
        queue_write(k, id, &w);
    }
    for (; pbft_take_msg(r, &m); any = true) {
        show_sent(k, id, m.to, m.type, m.bytes);
        if (k->nodes[id].lies != 0) {
            liar_send(k, id, m.to, m.type, m.bytes);
        } else {
            oracle_sent(k, id, m.type, m.bytes);
            net_send(k, id, m.to, m.type, m.bytes, 0);
        }
    }
    for (; pbft_take_committed(r, &a); any = true) {
        if (a.kind == PBFT_TAKE_CHECKPOINT) {
            take_checkpoint(k, id, a.seq);
            continue;
        }
        oracle_applied(k, id, &a);
        apply(k, id, &a);
        if (k->trace != NULL) {
            buf_printf(k->trace, "  %u executes %llu/%llu: request %u.%llu at %llu\n", id, (unsigned long long)a.seq,
                       (unsigned long long)a.index, a.origin, (unsigned long long)(a.number & 0xffffff),
                       (unsigned long long)a.log_ms);
        }
    }
    for (; pbft_take_install(r, &in); any = true) {
        install(k, id, &in);
    }
    for (; pbft_wants_part(r, &to, &seq, &part); any = true) {
        serve_part(k, id, to, seq, part);
    }
    return any;
}

static void show_view(struct net *k, struct net_node *d, uint32_t id)
{
    if (k->trace != NULL && (d->view_seen != d->r->view || d->trace_active != d->r->active)) {
        buf_printf(k->trace, "  %u %s view %llu", id, d->r->active ? "is in" : "asks for",
                   (unsigned long long)d->r->view);
        buf_printf(k->trace, d->r->active && d->r->view > 0 ? ", which carries over (%llu, %llu]\n" : "\n",
                   (unsigned long long)d->r->min_s, (unsigned long long)d->r->max_s);
    }
    k->views += d->r->active && d->view_seen != d->r->view;
    d->view_seen = d->r->view;
    d->trace_active = d->r->active;
}

void net_pump(struct net *k, uint32_t id)
{
    struct net_node *d = &k->nodes[id];
    uint32_t rounds = 0;
    d->in_turn = false;
    pbft_clock(d->r, k->now_ms, wall(k, id));
    do {
        if (++rounds > 1000) {
            net_fail(k, "A10: %u is never done", id);
        }
        pbft_turn(d->r);
        show_view(k, d, id);
    } while (run_effects(k, id));
    pbft_check(d->r);
    oracle_replica(k, id);
}

void net_drop(struct net *k, size_t i)
{
    buf_fini(&k->packets[i].bytes);
    memmove(&k->packets[i], &k->packets[i + 1], (--k->n_packets - i) * sizeof k->packets[0]);
}

void net_deliver(struct net *k, size_t i)
{
    struct net_packet p = k->packets[i];
    k->packets[i].bytes = (struct buf){0};
    net_drop(k, i);
    struct net_node *d = &k->nodes[p.to];
    if (d->r != NULL && !k->cut[p.from][p.to] && !prng_chance(&k->prng, k->loss_ppm)) {
        pbft_clock(d->r, k->now_ms, wall(k, p.to));
        show_received(k, &p);
        const char *bad = pbft_step(d->r, p.from, p.type, buf_slice(&p.bytes));
        k->refused += bad != NULL;
        oracle_view(k, p.to);
        if (bad != NULL && k->trace != NULL) {
            buf_printf(k->trace, "  %u refuses it: %s\n", p.to, bad);
        }
        d->in_turn = true;
        if (!d->r->lazy_verification) {
            net_pump(k, p.to);
        }
    }
    buf_fini(&p.bytes);
}

void net_tick(struct net *k, uint32_t id)
{
    if (k->nodes[id].r != NULL && pbft_deadline_ms(k->nodes[id].r) <= k->now_ms) {
        net_pump(k, id);
    }
}

void net_run(struct net *k, uint64_t ms)
{
    for (uint64_t end = k->now_ms + ms; k->now_ms < end;) {
        k->now_ms += 2;
        uint64_t storm = 0;
        for (size_t i = 0; i < k->n_packets;) {
            if (k->packets[i].at_ms <= k->now_ms) {
                if (++storm > STORM_PACKETS) {
                    net_fail(k, "A10: %u and %u answer each other without end, with %s", k->packets[i].from,
                             k->packets[i].to, net_type(k->packets[i].type));
                }
                net_deliver(k, i);
            } else {
                i++;
            }
        }
        for (uint32_t i = 0; i < k->n; i++) {
            struct net_node *d = &k->nodes[i];
            bool wrote = false;
            while (d->r != NULL && d->n_writes > 0 && d->writes[0].at_ms <= k->now_ms) {
                wrote = net_write_done(k, i);
            }
            if (wrote || (d->in_turn && prng_chance(&k->prng, 300000))) {
                net_pump(k, i);
            }
            net_tick(k, i);
        }
    }
}
