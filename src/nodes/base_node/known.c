/* The file KNOWN of a node (docs/internals/disk.md, "Known"): its bytes, and writing it one state at a time.
 *
 * Invariant: what depends on a fact waits for known_durable. */
#include "nodes/base_node/known.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/old_copy.h"
#include "nodes/base_node/peers.h"
#include "nodes/base_node/placement.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/rules.h"
#include "nodes/node_state.h"
#include "utils/mutant.h"

/* TYPES: each founder has its NODE_TYPE. Programs that do not divide groups by it must not start here. */
enum { KNOWN_VERSION = 1, KNOWN_VERSION_TYPES = 2, RETRY_MS = 500, KNOWN_FOUNDED = 1, KNOWN_USERS = 2 };
enum { KNOWN_DIVERGED = 64 };

static void encode(struct node *n, struct buf *out)
{
    struct buf members = {0};
    members_snapshot(n, &members);
    buf_put_u16(out, n->served.n_classes > 0 ? KNOWN_VERSION_TYPES : KNOWN_VERSION);
    buf_put_bytes(out, slice_str(n->opt.created));
    buf_put_u32(out, n->rules);
    buf_put_u32(out, n->factor.now);
    buf_put_u64(out, n->factor.no);
    buf_put_u64(out, n->known.disk);
    buf_put_u8(out, (uint8_t)((n->known.founded ? KNOWN_FOUNDED : 0) | (n->users > 0 ? KNOWN_USERS : 0) |
                              (n->divergence.found ? KNOWN_DIVERGED : 0)));
    buf_put_u32(out, n->known.replicas);
    buf_put_u32(out, n->known.n_founders);
    for (uint32_t i = 0; i < n->known.n_founders; i++) {
        buf_put_u32(out, n->known.founders[i].node);
        buf_put_u64(out, n->known.founders[i].disk);
        if (n->served.n_classes > 0) {
            buf_put_u32(out, n->known.founders[i].serves);
        }
    }
    buf_put_bytes(out, buf_slice(&members));
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        if (p->member.id != 0) {
            member_encode(&p->member, out);
            buf_put_u64(out, p->uuid);
            buf_put_u64(out, p->incarnation);
            buf_put_u64(out, p->life);
            buf_put_u64(out, p->blocks);
            p->blocks_known = p->blocks;
        }
    }
    buf_fini(&members);
}

static void take_founders(struct node *n, struct reader *r, bool typed)
{
    n->known.replicas = reader_u32(r);
    uint32_t count = reader_u32(r);
    r->ok = r->ok && count <= NODE_MEMBERS_MAX && n->known.replicas <= CONSENSUS_MEMBERS_MAX;
    n->known.n_founders = r->ok ? count : 0;
    for (uint32_t i = 0; i < n->known.n_founders; i++) {
        n->known.founders[i].node = reader_u32(r);
        n->known.founders[i].disk = reader_u64(r);
        n->known.founders[i].serves = typed ? reader_u32(r) : served_everything();
    }
}

static void take_peers(struct node *n, struct reader *r)
{
    struct node_member m;
    while (r->ok && reader_left(r) > 0 && member_decode(r, &m)) {
        uint64_t uuid = reader_u64(r), incarnation = reader_u64(r), life = reader_u64(r), blocks = reader_u64(r);
        if (node_peer_of(n, m.id) == NULL) {
            links_add_peer(n, &m);
        }
        struct node_peer *p = node_peer_of(n, m.id);
        if (r->ok && p != NULL) {
            p->uuid = uuid;
            p->incarnation = incarnation;
            p->life = life;
            p->blocks = p->blocks_known = blocks;
        }
    }
}

bool known_load(struct node *n, slice_t bytes)
{
    if (bytes.len == 0) {
        return true;
    }
    struct reader r = reader_of(bytes);
    uint16_t version = reader_u16(&r);
    reader_bytes(&r); /* its driver has taken them: node_known_created */
    uint32_t rules = reader_u32(&r);
    if (!r.ok || (version != KNOWN_VERSION && version != KNOWN_VERSION_TYPES) || rules > n->opt.rules_max) {
        return false;
    }
    n->rules = rules;
    struct factor factor = {.now = reader_u32(&r), .no = reader_u64(&r)};
    n->known.disk = reader_u64(&r);
    uint8_t facts = reader_u8(&r);
    n->known.founded = facts & KNOWN_FOUNDED;
    n->divergence.found = facts & KNOWN_DIVERGED;
    n->users = facts & KNOWN_USERS ? 1 : 0;
    take_founders(n, &r, version == KNOWN_VERSION_TYPES);
    struct reader members = reader_of(reader_bytes(&r));
    r.ok = r.ok && members_restore(n, &members);
    if (n->cluster_id != 0 && factor.now > 0 &&
        !MUTANT("F4")) { /* one that has not begun goes by today's REPLICATION_FACTOR */
        n->factor = factor;
        placement_make(n);
    }
    take_peers(n, &r);
    return reader_done(&r);
}

slice_t node_known_created(slice_t known)
{
    struct reader r = reader_of(known);
    uint16_t version = reader_u16(&r);
    slice_t created = reader_bytes(&r);
    return r.ok && (version == KNOWN_VERSION || version == KNOWN_VERSION_TYPES) ? created : SLICE_NONE;
}

uint64_t known_changed(struct node *n)
{
    return ++n->known.now;
}

bool known_durable(const struct node *n, uint64_t number)
{
    return n->known.written >= number;
}

void known_turn(struct node *n)
{
    struct node_known *k = &n->known;
    if (k->writing != 0 || k->written == k->now || n->now_ms < k->retry_ms) {
        return;
    }
    k->writing = k->now;
    struct effect *e = effects_add(n->fx, EF_KNOWN);
    e->index = k->now;
    e->last = n->rules > RULES_FIRST;
    encode(n, &e->data);
}

void known_written(struct node *n, uint64_t number, bool ok)
{
    struct node_known *k = &n->known;
    k->writing = 0;
    k->written = ok ? number : k->written;
    k->retry_ms = ok ? 0 : n->now_ms + RETRY_MS;
}

uint64_t known_deadline(const struct node *n)
{
    const struct node_known *k = &n->known;
    return k->writing == 0 && k->written != k->now ? k->retry_ms : UINT64_MAX;
}
