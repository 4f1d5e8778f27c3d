/* One node in virtual time; see one_node.h. The driver is the smallest one that keeps node.h's contract: effects in list order,
 * a turn's end after each burst, log writes durable before the next turn. */
#include "one_node.h"

#include "consensus/pbft/pbft_crypto.h"
#include "communication/peer_codec.h"
#include "consensus/protocol.h"
#include "nodes/access/freshness.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/snapshots.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"
#include "storage/embedded/embedded.h"
#include "storage/embedded/snapshot_file.h"
#include "utils/crc32c.h"
#include "storage/embedded/files_mem.h"
#include "utils/assert.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { PIECE_BYTES = 256 * 1024 };

static void one_event(struct one_node *o, struct event *ev);

static void one_log(struct one_node *o, struct effect *e)
{
    if (!o->restarted) {
        syn_assert(store_append(o->store, buf_slice(&e->data)) == STORE_OK);
        syn_assert(store_sync(o->store) == STORE_OK);
    }
    o->log_seq = e->seq;
}

static void one_offer(struct one_node *o, conn_id_t id)
{
    struct one_conn *c = &o->conns[id];
    if (!c->open || c->paused || c->in.len == 0) {
        return;
    }
    struct buf in = c->in;
    c->in = (struct buf){0};
    struct event ev = {.type = EV_CONN_DATA, .conn = id, .data = buf_slice(&in)};
    one_event(o, &ev);
    buf_consume(&in, ev.consumed);
    syn_assert(c->in.len == 0);
    c->in = in;
}

static void one_snapshot(struct one_node *o, struct effect *e)
{
    if (o->node->groups[e->group].receiver != NULL) {
        o->received.len = e->offset;
        buf_append_slice(&o->received, buf_slice(&e->data));
    } else if (e->group == 0) {
        o->snapshot.len = e->offset;
        buf_append_slice(&o->snapshot, buf_slice(&e->data));
        o->snapshot_whole = e->last;
        o->snapshot_index = e->index;
        o->snapshot_term = e->term;
    }
    struct event ev = {.type = EV_SNAP_WRITTEN, .group = e->group, .index = e->index, .seq = e->seq, .last = e->last, .ok = true};
    if (o->disk_stands) {
        syn_assert(o->n_taken < sizeof o->taken / sizeof o->taken[0]);
        o->taken[o->n_taken++] = ev;
    } else {
        one_event(o, &ev);
    }
}

void one_disk_goes_on(struct one_node *o)
{
    o->disk_stands = false;
    for (uint32_t i = 0; i < o->n_taken; i++) {
        one_event(o, &o->taken[i]);
    }
    o->n_taken = 0;
}

static void one_read_snapshot(struct one_node *o, const struct effect *e)
{
    size_t left = e->offset < o->received.len ? o->received.len - e->offset : 0;
    one_event(o, &(struct event){.type = EV_SNAP_READ, .group = e->group, .index = e->index, .offset = e->offset, .ok = true,
                                 .data = slice_of(o->received.ptr + o->received.len - left, left < e->value ? left : e->value)});
}

static void one_effect(struct one_node *o, struct effect *e)
{
    struct one_conn *c = e->conn > 0 && e->conn <= ONE_CONNS_MAX ? &o->conns[e->conn] : NULL;
    switch (e->type) {
    case EF_LOG: one_log(o, e); break;
    case EF_REPLY:
        buf_append_slice(&c->out, buf_slice(&e->data));
        break;
    case EF_CLOSE_CONN: one_close(o, e->conn); break;
    case EF_PAUSE_CONN: c->paused = true; break;
    case EF_RESUME_CONN:
        c->paused = false;
        one_offer(o, e->conn);
        break;
    case EF_DIAL:
        o->dials++;
        one_event(o, &(struct event){.type = EV_DIAL_FAILED, .peer = e->peer});
        break;
    case EF_SNAP_WRITE: one_snapshot(o, e); break;
    case EF_SNAP_READ: one_read_snapshot(o, e); break;
    case EF_DISCARD: o->discards++; break;
    case EF_WORK:
        syn_assert(o->n_works < sizeof o->works / sizeof o->works[0]);
        o->works[o->n_works++] = *e;
        e->what = NULL;
        break;
    case EF_CLUSTER_META:
        o->known_refused |= store_cluster_meta_write(o->store, buf_slice(&e->data)) != STORE_OK;
        one_event(o, &(struct event){.type = EV_CLUSTER_META_WRITTEN, .index = e->index, .ok = true});
        break;
    case EF_STOP: o->stopped = true; break;
    case EF_LOGLINE:
        buf_append_slice(&o->log, buf_slice(&e->data));
        buf_put_u8(&o->log, '\n');
        break;
    case EF_DROP: o->drops++; break;
    case EF_LINK_CLOSE: o->peer_link = e->link == o->peer_link ? 0 : o->peer_link; break;
    case EF_LINK_SEND: buf_append_slice(&o->to_peer, buf_slice(&e->data)); break;
    default: break;
    }
}

/* All clients who were answered read that at once. */
static void one_read(struct one_node *o, const struct effects *fx)
{
    struct buf clients = {0};
    for (uint32_t i = 0; i < fx->count; i++) {
        const struct effect *e = &fx->items[i];
        if (e->type == EF_REPLY && !o->unread && e->conn != o->stuck) {
            buf_put_u64(&clients, e->conn);
        }
    }
    if (clients.len > 0) {
        one_event(o, &(struct event){.type = EV_CONN_DRAINED, .data = buf_slice(&clients)});
    }
    buf_fini(&clients);
}

static void one_event(struct one_node *o, struct event *ev)
{
    struct effects fx = {0};
    ev->now_ms = o->now_ms;
    ev->wall_ms = 1700000000000 + o->now_ms;
    ev->unread_ms = o->unread_ms;
    clock_t began = clock();
    node_step(o->node, ev, &fx);
    uint64_t took = (uint64_t)(clock() - began) * 1000000 / CLOCKS_PER_SEC;
    o->step_us_max = took > o->step_us_max ? took : o->step_us_max;
    for (uint32_t i = 0; i < fx.count; i++) {
        one_effect(o, &fx.items[i]);
    }
    one_read(o, &fx);
    effects_fini(&fx);
}

static void one_log_done(struct one_node *o)
{
    one_event(o, &(struct event){.type = EV_LOG_DONE, .seq = o->log_seq, .value = 100, .index = o->little_room ? 0 : UINT64_MAX});
}

/* What other threads have done since the last turn. */
static void one_works(struct one_node *o)
{
    if (o->workers_wait) {
        return;
    }
    uint32_t n = o->n_works;
    o->works_done += n;
    struct effect works[sizeof o->works / sizeof o->works[0]];
    memcpy(works, o->works, sizeof works);
    o->n_works = 0;
    for (uint32_t i = 0; i < n; i++) {
        works[i].work(works[i].what);
        one_event(o, &(struct event){.type = EV_WORKED, .what = works[i].what, .worked = works[i].worked});
        works[i].discard(works[i].what);
    }
}

/* Turns until the log is still and nothing is left to say at this instant. */
static void one_settle(struct one_node *o)
{
    for (int i = 0; i < 8; i++) {
        uint64_t done = o->log_seq;
        one_works(o);
        one_event(o, &(struct event){.type = EV_TURN_END});
        if (o->log_seq != done && !o->slow_disk) {
            one_log_done(o);
        } else if (node_deadline_ms(o->node) > o->now_ms) {
            return;
        }
    }
}

void one_shut_down(struct one_node *o)
{
    one_event(o, &(struct event){.type = EV_SHUTDOWN});
}

void one_disk_says(struct one_node *o, uint64_t level)
{
    one_event(o, &(struct event){.type = EV_LOG_SPACE, .value = level, .index = level == 0 ? UINT64_MAX : 0});
}

void one_disk_catches_up(struct one_node *o)
{
    o->slow_disk = false;
    one_log_done(o);
    one_settle(o);
}

void one_run(struct one_node *o, uint64_t ms)
{
    uint64_t end = o->now_ms + ms;
    one_settle(o);
    while (o->now_ms < end) {
        uint64_t at = node_deadline_ms(o->node);
        at = at > o->now_ms ? at : o->now_ms + 1;
        o->now_ms = at < end ? at : end;
        one_settle(o);
    }
}

void one_start(struct one_node *o, uint32_t members)
{
    one_start_in_term(o, members, 1);
}

void one_start_in_term(struct one_node *o, uint32_t members, uint64_t term)
{
    one_start_on(o, members, term, NULL);
}

static struct consensus_capabilities without_leases(const struct replica *r)
{
    struct consensus_capabilities capabilities = RAFT.capabilities(r);
    capabilities.grant_leases = false;
    return capabilities;
}

static uint64_t first_origin(const struct replica *r)
{
    (void)r;
    return (uint64_t)1 << 32 | 1;
}

const struct protocol *one_bft_protocol(void)
{
    static struct protocol bft;
    bft = RAFT;
    bft.is_bft = true;
    bft.capabilities = without_leases;
    bft.origin = first_origin;
    return &bft;
}

void one_set_version(struct one_node *o, uint32_t version)
{
    for (uint32_t i = 0; i < o->options.groups; i++) {
        struct node_group *g = &o->node->groups[i];
        cluster_version_advance(o->node, g, version, g->applied_time);
    }
    one_run(o, 100);
}

bool one_unconfirmed;

static void one_begin(struct one_node *o)
{
    struct node_options *n = &o->options;
    node_id_t self = n->is_gateway ? 1 : n->self;
    struct store_options so = {.node_uuid_seed = 4 + self, .self = self, .node_name = SLICE_LIT("n1"), .groups = n->groups, .segment_bytes = 64 * 1024};
    struct buf error = {0};
    struct store_location place = embedded_location(&o->files);
    syn_assert(store_open(&place, &so, &o->store, &o->recovered, &error) == STORE_OK);
    buf_fini(&error);
    if (n->is_gateway) {
        o->recovered.node_uuid = n->node_uuid;
        o->recovered.incarnation = n->incarnation;
        o->recovered.fresh = false;
    }
    n->node_uuid = o->recovered.node_uuid;
    n->incarnation = o->recovered.incarnation;
    n->fresh = o->recovered.fresh;
    o->node = node_new(n, &o->recovered, o->now_ms, 1700000000000);
    if (n->n_members > 1 && !one_unconfirmed) {
        freshness_confirm(o->node, o->now_ms);
    }
    one_run(o, 1000);
}

void (*one_options)(struct node_options *o);

void one_start_on(struct one_node *o, uint32_t members, uint64_t term, const struct protocol *protocol)
{
    memset(o, 0, sizeof *o);
    o->mem = files_mem_new();
    o->files = files_mem_table(o->mem);
    o->now_ms = 1000;
    struct node_options *n = &o->options;
    *n = (struct node_options){.protocol = protocol, .self = 1, .seed = 7, .n_members = members, .groups = 2, .replication_factor = 3, .virtual_nodes = 16,
                               .first_term = term, .election_ms_min = 150, .election_ms_max = 300, .heartbeat_ms = 50, .request_timeout_ms = 500,
                               .lock_ttl_ms = 5000, .num_partitions = 6, .max_deliver = 3, .ack_timeout_ms = 5000, .resp_port = 7379, .http_port = 8000, .log_bytes_least = 1 << 24,
                               .cache_entries = 1000, .cache_lease_ms = 2000, .cache_flush_ms = 200,
                               .sim_checks = true};
    for (uint32_t i = 0; i < members; i++) {
        n->members[i].id = i + 1;
        n->members[i].peer_port = (uint16_t)(7380 + i);
        snprintf(n->members[i].name, sizeof n->members[i].name, "n%u", i + 1);
        snprintf(n->members[i].host, sizeof n->members[i].host, "127.0.0.1");
    }
    if (protocol != NULL && protocol->is_bft) { /* It only hashes, which needs no keys. */
        static struct pbft_crypto crypto;
        crypto = pbft_sodium(NULL);
        n->crypto = &crypto;
    }
    if (one_options != NULL) {
        one_options(n);
    }
    one_begin(o);
}

void one_begin_again(struct one_node *o)
{
    node_free(o->node);
    store_recovered_free(&o->recovered);
    store_close(o->store);
    o->stopped = false;
    o->log_seq = 0;
    o->peer_link = 0;
    one_begin(o);
}

bool one_restart(struct one_node *o)
{
    node_free(o->node);
    for (uint32_t i = 0; i < o->recovered.n_groups; i++) {
        buf_fini(&o->recovered.groups[i].run);
        o->recovered.groups[i] = (struct store_group){0};
    }
    o->recovered.groups[0] = (struct store_group){.exists = true, .term = o->snapshot_term, .commit = o->snapshot_index, .snapshot_index = o->snapshot_index,
                                                  .snapshot_term = o->snapshot_term, .first_index = o->snapshot_index + 1};
    o->restarted = true;
    o->log_seq = 0;
    o->options.incarnation++;
    o->node = node_new(&o->options, &o->recovered, o->now_ms, 1700000000000 + o->now_ms);
    bool ok = true;
    for (size_t at = 0; ok && at < o->snapshot.len; at += 1 << 20) {
        size_t left = o->snapshot.len - at;
        ok = snapshot_restore_piece(o->node, &o->node->groups[0], slice_of(o->snapshot.ptr + at, left < 1 << 20 ? left : 1 << 20));
    }
    ok = ok && snapshot_restore_end(o->node, &o->node->groups[0]);
    if (ok) {
        one_run(o, 1000);
    }
    return ok;
}

void one_stop(struct one_node *o)
{
    node_free(o->node);
    store_recovered_free(&o->recovered);
    store_close(o->store);
    files_mem_free(o->mem);
    buf_fini(&o->snapshot);
    buf_fini(&o->received);
    buf_fini(&o->to_peer);
    buf_fini(&o->log);
    for (int i = 0; i <= ONE_CONNS_MAX; i++) {
        buf_fini(&o->conns[i].in);
        buf_fini(&o->conns[i].out);
    }
}

bool one_crowded(struct one_node *o)
{
    struct event ev = {.type = EV_CONN_CROWDED};
    one_event(o, &ev);
    return ev.ok;
}

void one_open(struct one_node *o, conn_id_t id, enum door_kind kind)
{
    o->conns[id].open = true;
    one_event(o, &(struct event){.type = EV_CONN_OPENED, .conn = id, .door = kind, .text = "127.0.0.1:5"});
}

void one_close(struct one_node *o, conn_id_t id)
{
    if (o->conns[id].open) {
        o->conns[id].open = false;
        one_event(o, &(struct event){.type = EV_CONN_CLOSED, .conn = id});
    }
}

void one_send(struct one_node *o, conn_id_t id, const char *bytes)
{
    buf_append_str(&o->conns[id].in, bytes);
    one_offer(o, id);
    one_settle(o);
}

void one_reads(struct one_node *o)
{
    conn_id_t id = o->stuck;
    o->stuck = 0;
    one_event(o, &(struct event){.type = EV_CONN_DRAINED, .conn = id});
    one_settle(o);
}

const char *one_take(struct one_node *o, conn_id_t id)
{
    static char text[64 * 1024];
    struct buf *out = &o->conns[id].out;
    size_t n = out->len < sizeof text - 1 ? out->len : sizeof text - 1;
    memcpy(text, out->ptr ? out->ptr : (const uint8_t *)"", n);
    text[n] = '\0';
    buf_clear(out);
    return text;
}

const char *one_ask(struct one_node *o, conn_id_t id, const char *command)
{
    one_send(o, id, command);
    one_send(o, id, "\r\n");
    one_run(o, 20);
    return one_take(o, id);
}

bool one_make_snapshot(struct one_node *o)
{
    uint64_t before = o->snapshot_index;
    for (int i = 0; i < 5000 && (o->snapshot_index == before || !o->snapshot_whole); i++) {
        o->little_room = o->snapshot_index == before; /* so the log may not grow */
        one_ask(o, 1, "LOCK.ACQUIRE filler EXCLUSIVE");
    }
    return o->snapshot_index > before && o->snapshot_whole;
}

void one_peer_frame(struct one_node *o, slice_t body)
{
    one_event(o, &(struct event){.type = EV_LINK_FRAME, .link = o->peer_link, .data = body});
}

void one_peer_accepts(struct one_node *o, node_id_t peer)
{
    static link_id_t next = 1;
    o->peer_link = next++;
    one_event(o, &(struct event){.type = EV_LINK_UP, .link = o->peer_link, .peer = peer});
}

void one_peer_opens(struct one_node *o)
{
    one_peer_accepts(o, 0);
}

void one_peer_says(struct one_node *o, const struct peer_msg *m)
{
    struct frame_builder f;
    struct buf frame = {0};
    slice_t body;
    size_t used;
    const char *why = NULL;
    frame_begin(&f, &frame);
    frame_add(&f, m);
    frame_end(&f);
    syn_assert(frame_split(buf_slice(&frame), UINT32_MAX, &body, &used, &why) == FRAME_OK);
    one_peer_frame(o, body);
    buf_fini(&frame);
}

void one_leader_says(struct one_node *o, struct raft_msg m)
{
    struct peer_msg pm = {.kind = PEER_CONSENSUS};
    m.to = o->options.self;
    raft_msg_put(&m, &pm.u.consensus);
    one_peer_says(o, &pm);
}

void one_peer_greets(struct one_node *o, node_id_t peer)
{
    struct peer_msg m = {.kind = PEER_HELLO};
    m.u.hello = (struct peer_hello){.version = PEER_WIRE_VERSION, .node = peer, .to = o->options.self, .uuid = 99, .incarnation = 1, .nonce = 3,
                                    .name = SLICE_LIT("peer"), .client_host = SLICE_LIT("127.0.0.1")};
    one_peer_opens(o);
    one_peer_says(o, &m);
    one_settle(o);
}

struct peer_msg one_peer_report(const struct one_node *o, uint32_t supported, uint32_t cluster)
{
    static uint8_t op[42] = {SERVICE_ADMIN, ADMIN_VERSION};
    le32_put(op + 2, supported);
    le32_put(op + 6, cluster);
    le64_put(op + 10, 1);
    le32_put(op + 18, o->options.replication_factor);
    le32_put(op + 22, o->options.replication_factor);
    return (struct peer_msg){.kind = PEER_FORWARD, .u.forward = {.kind = FORWARD_ADMIN, .payload = slice_of(op, sizeof op)}};
}

void one_peer_link(struct one_node *o, node_id_t peer)
{
    struct peer_msg report = one_peer_report(o, o->node->opt.version_max, o->node->opt.version_max);
    one_peer_greets(o, peer);
    one_peer_says(o, &report);
    o->node->bootstrap.waiting = false; /* As if the peer had answered that its cluster exists already. */
    one_settle(o);
}

void one_peer_part(struct one_node *o)
{
    one_event(o, &(struct event){.type = EV_LINK_PART, .link = o->peer_link});
}

void one_dropped(struct one_node *o, uint32_t group)
{
    syn_assert(o->drops-- > 0 && store_drop(o->store, group) == STORE_OK);
    one_event(o, &(struct event){.type = EV_DROPPED, .group = group});
}

void one_leader_sends_snapshot(struct one_node *o, struct raft_msg m, slice_t content)
{
    struct buf file = {0};
    uint32_t chunks = 0;
    snapshot_put_header(&file, m.group, m.index, m.log_term, SLICE_NONE);
    for (size_t at = 0; at < content.len; at += PIECE_BYTES) {
        snapshot_put_chunk(&file, chunks++, slice_of(content.ptr + at, content.len - at < PIECE_BYTES ? content.len - at : PIECE_BYTES));
    }
    snapshot_put_end(&file, chunks, content.len, file.len, crc32c(0, file.ptr, file.len));
    for (m.hint = 0; m.hint < file.len; m.hint += m.data.len) {
        m.last = file.len - m.hint <= PIECE_BYTES;
        m.data = slice_of(file.ptr + m.hint, m.last ? file.len - m.hint : PIECE_BYTES);
        one_leader_says(o, m);
        one_run(o, 1);
        for (int turns = 0; turns < 10000 && o->node->n_dirty > 0; turns++) { /* The node writes and loads in steps. */
            one_settle(o);
        }
    }
    buf_fini(&file);
}
