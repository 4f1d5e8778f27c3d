/* Encodes and decodes the cluster metadata file, KNOWN, and writes it, with at most one write in flight
 * (docs/internals/disk.md, "Known").
 *
 * Invariant: an action that depends on a stored fact waits until cluster_meta_is_durable returns true. */
#include "nodes/base_node/membership/cluster_meta.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/announced_address.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/mutant.h"

/* META_FORMAT_WITH_TYPES adds each initial member's NODE_TYPE, and is used if the groups are divided among services. It
 * is a separate format so that releases that cannot divide groups refuse to start on such a directory.
 * META_FORMAT_SINGLE has the same fields, and likewise keeps out releases that do not know KEYSPACE=single.
 * META_FORMAT_RESTORED adds first_index, and is used by PBFT clusters that were restored from a backup. */
enum { META_FORMAT = 1, META_FORMAT_WITH_TYPES = 2, META_FORMAT_SINGLE = 3, META_FORMAT_RESTORED = 4 };
enum { RETRY_MS = 500, FLAG_BOOTSTRAPPED = 1, FLAG_HAS_USERS = 2, FLAG_ARCHIVED = 128, FLAG_DIVERGED = 64 };
enum { PROCESSOR_SHIFT = 2, PROCESSOR_MASK = 3 }; /* Two of the flags hold an enum processor. */
enum { PHASE_SHIFT = 4, PHASE_MASK = 3 };         /* Two others hold an enum restore_phase. */

/* Appends the key with which each peer last authenticated, if any did. The list follows the peers, and begins with the
 * node number 0, which no peer has. */
static void encode_peer_keys(const struct node *n, struct buf *out)
{
    static const uint8_t no_key[PEER_KEY_BYTES];
    buf_put_u32(out, 0);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct node_peer *p = &n->peers[i];
        if (p->member.id == 0 || memcmp(p->key, no_key, sizeof no_key) == 0) {
            continue;
        }
        buf_put_u32(out, p->member.id);
        buf_put_bytes(out, slice_of(p->key, sizeof p->key));
    }
}

/* Appends the addresses at which clients reach each peer. This list too begins with the node number 0. */
static void encode_peer_addresses(const struct node *n, struct buf *out)
{
    struct buf saved = {0};
    buf_put_u32(out, 0);
    for (const struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        if (p->member.id != 0 && p->resp_port != 0) {
            buf_clear(&saved);
            announced_address_save(p, &saved);
            buf_put_u32(out, p->member.id);
            buf_put_bytes(out, buf_slice(&saved));
        }
    }
    buf_fini(&saved);
}

static void encode(struct node *n, struct buf *out)
{
    struct buf members = {0};
    members_snapshot(n, &members);
    uint16_t format = n->layout.n_classes > 0 ? META_FORMAT_WITH_TYPES : META_FORMAT;
    format = n->keyspace_layout.single ? META_FORMAT_SINGLE : format;
    format = n->meta.first_index != 0 ? META_FORMAT_RESTORED : format;
    buf_put_u16(out, format);
    buf_put_bytes(out, slice_str(n->opt.creation_settings));
    buf_put_u32(out, n->cluster_version);
    buf_put_u32(out, n->replication.current);
    buf_put_u64(out, n->replication.epoch);
    buf_put_u64(out, n->meta.disk);
    if (format == META_FORMAT_RESTORED) {
        buf_put_u64(out, n->meta.first_index);
    }
    buf_put_u8(out,
               (uint8_t)((n->meta.bootstrapped ? FLAG_BOOTSTRAPPED : 0) | n->processors.directory << PROCESSOR_SHIFT |
                         n->meta.restored.phase << PHASE_SHIFT | (archive_holds_any(&n->archives) ? FLAG_ARCHIVED : 0) |
                         (n->acl_version > 0 ? FLAG_HAS_USERS : 0) | (n->divergence.found ? FLAG_DIVERGED : 0)));
    buf_put_u32(out, n->meta.replicas);
    buf_put_u32(out, n->meta.n_initial_members);
    for (uint32_t i = 0; i < n->meta.n_initial_members; i++) {
        buf_put_u32(out, n->meta.initial_members[i].node);
        buf_put_u64(out, n->meta.initial_members[i].disk);
        if (format != META_FORMAT) {
            buf_put_u32(out, n->meta.initial_members[i].services);
        }
    }
    buf_put_bytes(out, buf_slice(&members));
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        if (p->member.id != 0) {
            member_encode(&p->member, out);
            /* Under PBFT, a directory takes the place of the last one only when it votes (replaced_disk.h). */
            bool is_current = p->disks.voting == 0 || p->disks.voting == p->uuid;
            buf_put_u64(out, is_current ? p->uuid : p->disks.voting);
            buf_put_u64(out, is_current ? p->incarnation : 0);
            buf_put_u64(out, is_current ? p->boot_id : 0);
            buf_put_u64(out, is_current ? p->log_blocks : 0);
            p->log_blocks_persisted = p->log_blocks;
        }
    }
    encode_peer_keys(n, out);
    encode_peer_addresses(n, out);
    if (n->archive_registry.count > 0) {
        buf_put_u32(out, 0);
        archive_registry_encode(n, out);
    }
    buf_fini(&members);
}

static void decode_initial_members(struct node *n, struct reader *r, bool typed)
{
    n->meta.replicas = reader_u32(r);
    uint32_t count = reader_u32(r);
    r->ok = r->ok && count <= NODE_MEMBERS_MAX && n->meta.replicas <= CONSENSUS_MEMBERS_MAX;
    for (uint32_t i = 0; r->ok && i < count; i++) {
        n->meta.initial_members[i].node = reader_u32(r);
        n->meta.initial_members[i].disk = reader_u64(r);
        n->meta.initial_members[i].services = typed ? reader_u32(r) : layout_all_services();
    }
    r->ok = r->ok && (count == 0 || placement_initial_is_valid(n->meta.initial_members, count, n->meta.replicas));
    n->meta.n_initial_members = r->ok ? count : 0;
}

/* Consumes the number that begins the list of keys, addresses or archives, and returns true, if it comes next. */
static bool begins_next_list(struct reader *r)
{
    struct reader ahead = *r;
    bool begins = reader_u32(&ahead) == 0 && ahead.ok;
    *r = begins ? ahead : *r;
    return begins;
}

static void decode_peer_keys(struct node *n, struct reader *r)
{
    while (r->ok && reader_left(r) > 0 && !begins_next_list(r)) {
        struct node_peer *p = node_peer_of(n, reader_u32(r));
        slice_t key = reader_bytes(r);
        r->ok = r->ok && key.len == PEER_KEY_BYTES;
        if (r->ok && p != NULL) {
            memcpy(p->key, key.ptr, key.len);
        }
    }
}

static void decode_peer_addresses(struct node *n, struct reader *r)
{
    while (r->ok && reader_left(r) > 0 && !begins_next_list(r)) {
        struct node_peer *p = node_peer_of(n, reader_u32(r));
        slice_t saved = reader_bytes(r);
        r->ok = r->ok && (p == NULL || announced_address_load(p, saved));
    }
}

static void decode_peers(struct node *n, struct reader *r)
{
    struct node_member m;
    while (r->ok && reader_left(r) > 0 && !begins_next_list(r)) {
        if (!member_decode(r, &m)) {
            r->ok = false;
            return;
        }
        uint64_t uuid = reader_u64(r), incarnation = reader_u64(r), boot_id = reader_u64(r), blocks = reader_u64(r);
        if (node_peer_of(n, m.id) == NULL) {
            links_add_peer(n, &m);
        }
        struct node_peer *p = node_peer_of(n, m.id);
        if (r->ok && p != NULL) {
            p->uuid = uuid;
            p->disks.voting = consensus_is_bft(n->opt.protocol) && n->meta.bootstrapped ? uuid : 0;
            p->incarnation = incarnation;
            p->boot_id = boot_id;
            p->log_blocks = p->log_blocks_persisted = blocks;
        }
    }
}

bool cluster_meta_load(struct node *n, slice_t bytes)
{
    if (bytes.len == 0) {
        return true;
    }
    struct reader r = reader_of(bytes);
    uint16_t version = reader_u16(&r);
    reader_bytes(&r); /* Skip the creation settings, which the driver reads through cluster_meta_creation_settings. */
    uint32_t cluster_version = reader_u32(&r);
    if (!r.ok || version < META_FORMAT || version > META_FORMAT_RESTORED || cluster_version > n->opt.version_max) {
        return false;
    }
    n->cluster_version = cluster_version;
    struct replication_factor factor = {.current = reader_u32(&r)};
    factor.epoch = reader_u64(&r);
    n->meta.disk = reader_u64(&r);
    n->meta.first_index = version == META_FORMAT_RESTORED ? reader_u64(&r) : 0;
    uint8_t flags = reader_u8(&r);
    n->meta.bootstrapped = flags & FLAG_BOOTSTRAPPED;
    n->meta.restored.phase = flags >> PHASE_SHIFT & PHASE_MASK;
    n->archives.restarted = flags & FLAG_ARCHIVED;
    n->divergence.found = flags & FLAG_DIVERGED;
    n->acl_version = flags & FLAG_HAS_USERS ? 1 : 0;
    decode_initial_members(n, &r, version != META_FORMAT);
    struct reader members = reader_of(reader_bytes(&r));
    r.ok = r.ok && members_restore(n, &members);
    /* A node that belongs to no cluster yet uses its current REPLICATION_FACTOR setting instead of the stored value. */
    if (n->cluster_id != 0 && factor.current > 0 && !MUTANT("F4")) {
        n->replication = factor;
        placement_compute(n);
    }
    decode_peers(n, &r);
    decode_peer_keys(n, &r);
    decode_peer_addresses(n, &r);
    archive_registry_merge(n, &r);
    if (cluster_meta_processor(bytes) == PROCESSOR_UNKNOWN && n->opt.processor != PROCESSOR_UNKNOWN) {
        cluster_meta_mark_dirty(n);
    }
    return reader_done(&r);
}

/* Returns a reader at the flags of the file's contents, and sets *format. The reader fails if the format is unknown. */
static struct reader reader_at_flags(slice_t meta, uint16_t *format)
{
    struct reader r = reader_of(meta);
    *format = reader_u16(&r);
    r.ok = r.ok && *format >= META_FORMAT && *format <= META_FORMAT_RESTORED;
    reader_bytes(&r);
    /* Skip the cluster version, the replication factor and its epoch, the directory's ID, and any first index. */
    reader_pass(&r, 4 + 4 + 8 + 8 + (*format == META_FORMAT_RESTORED ? 8 : 0));
    return r;
}

bool cluster_meta_members(slice_t meta, struct node_options *o)
{
    uint16_t format;
    struct reader r = reader_at_flags(meta, &format);
    /* Skip the flags, the number of replicas and the initial members. */
    reader_pass(&r, 1 + 4);
    reader_pass(&r, (size_t)reader_u32(&r) * (format == META_FORMAT ? 4 + 8 : 4 + 8 + 4));
    struct reader list = reader_of(reader_bytes(&r));
    reader_pass(&list, 8 + 8); /* Skip the cluster's ID and the version of the list. */
    uint32_t count = reader_u32(&list);
    struct node_member members[NODE_MEMBERS_MAX];
    bool ok = r.ok && list.ok && count > 0 && count <= NODE_MEMBERS_MAX && member_list_decode(&list, members, count);
    if (ok) {
        memcpy(o->members, members, count * sizeof *members);
        o->n_members = count;
    }
    return ok;
}

slice_t cluster_meta_creation_settings(slice_t meta)
{
    struct reader r = reader_of(meta);
    uint16_t version = reader_u16(&r);
    slice_t settings = reader_bytes(&r);
    return r.ok && version >= META_FORMAT && version <= META_FORMAT_RESTORED ? settings : SLICE_NONE;
}

slice_t cluster_meta_keyspace_setting(slice_t meta)
{
    struct reader r = reader_of(meta);
    reader_u16(&r);
    slice_t settings = reader_bytes(&r);
    /* A node has a version above the initial one of either protocol only if it belongs to a cluster. */
    return reader_u32(&r) > FEATURE_BFT ? keyspace_layout_line(settings) : SLICE_NONE;
}

enum processor cluster_meta_processor(slice_t meta)
{
    uint16_t format;
    struct reader r = reader_at_flags(meta, &format);
    return reader_u8(&r) >> PROCESSOR_SHIFT & PROCESSOR_MASK;
}

uint64_t cluster_meta_mark_dirty(struct node *n)
{
    return n->opt.is_gateway ? 0 : ++n->meta.seq; /* A gateway stores nothing. */
}

bool cluster_meta_is_durable(const struct node *n, uint64_t seq)
{
    return n->meta.durable_seq >= seq;
}

void cluster_meta_turn(struct node *n)
{
    struct cluster_meta *k = &n->meta;
    if (n->now_ms < cluster_meta_deadline(n)) {
        return;
    }
    k->writing_seq = k->seq;
    struct effect *e = effects_add(n->fx, EF_CLUSTER_META);
    e->index = k->seq;
    encode(n, &e->data);
}

void cluster_meta_on_written(struct node *n, uint64_t seq, bool ok)
{
    struct cluster_meta *k = &n->meta;
    k->writing_seq = 0;
    k->durable_seq = ok ? seq : k->durable_seq;
    k->retry_ms = ok ? 0 : n->now_ms + RETRY_MS;
}

uint64_t cluster_meta_deadline(const struct node *n)
{
    const struct cluster_meta *k = &n->meta;
    return k->writing_seq == 0 && k->durable_seq != k->seq && !floor_preserves_directory(n) ? k->retry_ms : UINT64_MAX;
}
