/* Implements the four-node test harness (four_nodes.h). In each virtual millisecond the nodes run their turns one after
 * another, and then the frames that they sent are delivered. */
#include "four_nodes.h"

#include "communication/peer_codec.h"
#include "consensus/pbft/pbft_crypto.h"
#include "consensus/protocol.h"
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/disk_job.h"
#include "nodes/node_state.h"
#include "storage/embedded/embedded.h"
#include "storage/embedded/files_mem.h"
#include "storage/store.h"
#include "utils/assert.h"

#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

enum { CONNS = 4, LINKS_MAX = 4096, TURNS_MAX = 64, REPLY_MS = 3000, WALL_MS = 1700000000 };

struct four_conn {
    conn_id_t id;
    struct buf in, out;
    bool stalled, closed_by_node;
};

struct four_node {
    uint64_t write_ms, writing_seq, writing_since_ms; /* see four_slow_log() */
    bool up, cut, paused, log_stalled;
    bool held[FOUR]; /* Its frames to these nodes wait. */
    enum four_disk disk;
    int64_t wall_ahead_ms;
    uint64_t busy_since_ms;       /* 0 if the node is not busy. */
    struct busy_period last_busy; /* The node reads the frames of this period only after its next turn. */
    struct node *node;
    struct files_mem *mem;
    struct files files;
    struct store *store;
    struct store_recovery recovered;
    struct node_options options;
    struct pbft_keys keys;
    struct pbft_crypto crypto;
    uint64_t log_seq, log_seq_done;
    uint64_t wipes; /* Each empty disk gets another ID. */
    struct four_conn conns[CONNS];
};

/* A link between two nodes. The ends of links[i] have the link IDs 2 * i + 1 and 2 * i + 2. */
struct four_link {
    bool up[2];
    int node[2];
    struct buf sent[2];
};

struct four {
    uint64_t now_ms;
    uint64_t flush_us;
    bool closes_gracefully;
    conn_id_t last_conn;
    struct four_node nodes[FOUR];
    struct four_link links[LINKS_MAX];
    uint32_t n_links;
    char text[16 * 1024];
    void (*observer)(void *arg, int n, const struct effect *effect);
    void *observer_arg;
};

static void send_event(struct four *f, int n, struct event *ev);

static void offer(struct four *f, int n, struct four_conn *c)
{
    struct buf in = c->in;
    c->in = (struct buf){0};
    struct event ev = {.type = EV_CONN_DATA, .conn = c->id, .data = buf_slice(&in)};
    send_event(f, n, &ev);
    buf_consume(&in, ev.consumed);
    c->in = in;
}

static struct four_conn *conn_of(struct four_node *x, conn_id_t id)
{
    for (int i = 0; i < CONNS; i++) {
        if (x->conns[i].id == id) {
            return &x->conns[i];
        }
    }
    return NULL;
}

static void link_end(struct four *f, struct four_link *l, int end)
{
    if (l->up[end]) {
        l->up[end] = false;
        if (f->nodes[l->node[end]].up) {
            send_event(
                f, l->node[end],
                &(struct event){.type = EV_LINK_DOWN, .link = 2 * (link_id_t)(l - f->links) + 1 + (link_id_t)end});
        }
    }
}

static void dial(struct four *f, int n, node_id_t peer)
{
    int to = (int)peer - 1;
    if (!f->nodes[to].up || f->nodes[to].cut || f->nodes[n].cut) {
        send_event(f, n, &(struct event){.type = EV_DIAL_FAILED, .peer = peer});
        return;
    }
    syn_assert(f->n_links < LINKS_MAX);
    link_id_t id = 2 * (link_id_t)f->n_links + 1;
    f->links[f->n_links++] = (struct four_link){.up = {true, true}, .node = {n, to}};
    send_event(f, to, &(struct event){.type = EV_LINK_UP, .link = id + 1});
    send_event(f, n, &(struct event){.type = EV_LINK_UP, .link = id, .peer = peer});
}

/* Carries out EF_LOG_READ, with which a node reads log entries for a lagging replica. */
static void read_log(struct four *f, int n, const struct effect *e)
{
    struct buf run = {0};
    uint32_t entries = 0;
    bool ok = store_log_read(f->nodes[n].store, e->group, e->index, e->offset, &run, &entries) == STORE_OK;
    send_event(f, n,
               &(struct event){.type = EV_LOG_READ,
                               .group = e->group,
                               .index = e->index,
                               .peer = e->peer,
                               .data = buf_slice(&run),
                               .value = entries,
                               .ok = ok});
    buf_fini(&run);
}

void four_run_disk_job(struct four *f, int n, struct effect *e)
{
    struct store_job job;
    struct event ev;
    bool fails = f->nodes[n].disk == FOUR_DISK_FAILS_SNAPSHOTS && e->type == EF_SNAP_WRITE;
    disk_job_of(e, &job);
    if (fails) {
        job.status = STORE_FULL;
    } else {
        store_job_run(f->nodes[n].store, &job);
    }
    if (disk_job_event(&job, &ev)) {
        send_event(f, n, &ev);
    }
    buf_fini(&job.data);
}

static void carry_out(struct four *f, int n, struct effect *e)
{
    struct four_node *x = &f->nodes[n];
    struct four_conn *c = e->conn > 0 ? conn_of(x, e->conn) : NULL;
    struct four_link *l = e->link > 0 ? &f->links[(e->link - 1) / 2] : NULL;
    int end = (int)((e->link - 1) % 2);
    switch (e->type) {
    case EF_LOG:
        syn_assert(store_append(x->store, buf_slice(&e->data)) == STORE_OK && store_sync(x->store) == STORE_OK);
        x->log_seq = e->seq;
        break;
    case EF_REPLY:
        if (c != NULL) {
            buf_append_slice(&c->out, buf_slice(&e->data));
        }
        if (c != NULL && !c->stalled) {
            send_event(f, n, &(struct event){.type = EV_CONN_DRAINED, .conn = e->conn});
        }
        break;
    case EF_CLOSE_CONN:
        if (c != NULL) {
            c->closed_by_node = true;
        }
        break;
    case EF_RESUME_CONN:
        offer(f, n, c);
        break;
    case EF_DIAL:
        dial(f, n, e->peer);
        break;
    case EF_LINK_SEND:
        if (l->up[!end]) {
            buf_append_slice(&l->sent[end], buf_slice(&e->data));
        }
        break;
    case EF_LINK_CLOSE:
        l->up[end] = false;
        if (!f->closes_gracefully) {
            link_end(f, l, !end);
        }
        break;
    case EF_LOG_READ:
        read_log(f, n, e);
        break;
    case EF_SNAP_ATTACH:
    case EF_SNAP_WRITE:
    case EF_SNAP_READ:
    case EF_SNAP_READ_RAW:
    case EF_SNAP_HOLD:
    case EF_BACKLOG_WRITE:
    case EF_BACKLOG_READ:
        if (x->disk != FOUR_DISK_LOG_ONLY) {
            four_run_disk_job(f, n, e);
        }
        break;
    case EF_CLUSTER_META:
        syn_assert(store_cluster_meta_write(x->store, buf_slice(&e->data)) == STORE_OK);
        send_event(f, n, &(struct event){.type = EV_CLUSTER_META_WRITTEN, .index = e->index, .ok = true});
        break;
    case EF_LOGLINE:
        if (getenv("FOUR_LOG") != NULL) {
            fprintf(stderr, "%llu n%d %.*s\n", (unsigned long long)f->now_ms, n + 1, (int)e->data.len,
                    (const char *)e->data.ptr);
        }
        break;
    default:
        break;
    }
}

/* Delivers an event to node n, and carries out the resulting effects. */
static void send_event(struct four *f, int n, struct event *ev)
{
    struct effects fx = {0};
    ev->now_ms = f->now_ms;
    ev->wall_ms = WALL_MS * UINT64_C(1000) + f->now_ms + (uint64_t)f->nodes[n].wall_ahead_ms;
    if (f->now_ms == f->nodes[n].last_busy.until_ms) {
        ev->unread_ms = f->now_ms - f->nodes[n].last_busy.from_ms;
    }
    node_step(f->nodes[n].node, ev, &fx);
    for (uint32_t i = 0; i < fx.count && f->nodes[n].up; i++) {
        if (f->observer != NULL) {
            f->observer(f->observer_arg, n, &fx.items[i]);
        }
        carry_out(f, n, &fx.items[i]);
    }
    effects_fini(&fx);
}

/* Returns true if a log write completes now, and advances log_seq_done to it. */
static bool complete_log_write(const struct four *f, struct four_node *x)
{
    if (x->log_seq == x->log_seq_done || x->log_stalled) {
        return false;
    }
    if (x->writing_seq == 0) {
        x->writing_seq = x->log_seq;
        x->writing_since_ms = f->now_ms;
    }
    if (f->now_ms < x->writing_since_ms + x->write_ms) {
        return false;
    }
    x->log_seq_done = x->writing_seq;
    x->writing_seq = 0;
    return true;
}

static void settle(struct four *f, int n)
{
    for (int i = 0; i < TURNS_MAX && f->nodes[n].up && !f->nodes[n].paused; i++) {
        send_event(f, n, &(struct event){.type = EV_TURN_END});
        if (complete_log_write(f, &f->nodes[n])) {
            send_event(f, n,
                       &(struct event){.type = EV_LOG_DONE,
                                       .seq = f->nodes[n].log_seq_done,
                                       .value = f->nodes[n].write_ms * 1000 + (f->flush_us != 0 ? f->flush_us : 100),
                                       .index = UINT64_MAX,
                                       .blocks = store_handoff(f->nodes[n].store, STORE_BOTH)->blocks});
        } else if (node_deadline_ms(f->nodes[n].node) > f->now_ms) {
            return;
        }
    }
}

static void deliver(struct four *f, struct four_link *l, int end)
{
    if (f->nodes[l->node[!end]].paused || f->nodes[l->node[end]].held[l->node[!end]]) {
        return;
    }
    struct buf all = l->sent[end];
    size_t at = 0, used;
    slice_t body;
    const char *why = NULL;
    l->sent[end] = (struct buf){0};
    while (l->up[!end] && f->nodes[l->node[!end]].up && at < all.len &&
           frame_split(slice_of(all.ptr + at, all.len - at), UINT32_MAX, &body, &used, &why) == FRAME_OK) {
        send_event(f, l->node[!end],
                   &(struct event){.type = EV_LINK_FRAME,
                                   .link = 2 * (link_id_t)(l - f->links) + 1 + (link_id_t)!end,
                                   .data = body});
        at += used;
    }
    buf_fini(&all);
    if (f->closes_gracefully && !l->up[end] && l->sent[end].len == 0) {
        link_end(f, l, !end);
    }
}

/* Advances time by one millisecond. Frames that have been sent arrive, and the responses to them leave in the next
 * tick. */
static void tick(struct four *f)
{
    uint32_t n = f->n_links;
    for (int i = 0; i < FOUR; i++) {
        settle(f, i);
    }
    f->now_ms++;
    for (uint32_t i = 0; i < n; i++) {
        deliver(f, &f->links[i], 0);
        deliver(f, &f->links[i], 1);
    }
}

void four_run(struct four *f, uint64_t ms)
{
    for (uint64_t end = f->now_ms + ms; f->now_ms < end;) {
        tick(f);
    }
}

/* Returns false, with the reason in f->text, if the node refuses its disk. It must then be killed. */
static bool begin(struct four *f, int n)
{
    struct four_node *x = &f->nodes[n];
    /* Seeds as small as the start counts could give two nodes the same origin, and one would get no replies. */
    struct store_options so = {.node_uuid_seed = (uint64_t)n + 1000000 + FOUR * x->wipes,
                               .self = (node_id_t)n + 1,
                               .node_name = slice_str(x->options.members[n].name),
                               .groups = x->options.groups,
                               .segment_bytes = 1 << 20};
    struct store_location location = embedded_location(&x->files);
    struct buf error = {0};
    syn_assert(store_open(&location, &so, &x->store, &x->recovered, &error) == STORE_OK);
    buf_fini(&error);
    x->options.node_uuid = x->recovered.node_uuid;
    x->options.incarnation = x->recovered.incarnation;
    x->options.fresh = x->recovered.fresh;
    x->options.log_blocks = x->recovered.blocks;
    x->log_seq = x->log_seq_done = 0;
    x->node = node_new(&x->options, &x->recovered, f->now_ms, WALL_MS * UINT64_C(1000) + f->now_ms);
    if (x->disk != FOUR_DISK_LOG_ONLY && node_restore(x->node, x->store, &x->recovered, &error) != STORE_OK) {
        snprintf(f->text, sizeof f->text, "%.*s", (int)error.len, (const char *)error.ptr);
        buf_fini(&error);
        return false;
    }
    x->up = true;
    for (int i = 0; i < CONNS; i++) {
        x->conns[i].id = ++f->last_conn;
        send_event(
            f, n,
            &(struct event){.type = EV_CONN_OPENED, .conn = x->conns[i].id, .door = DOOR_RESP, .text = "127.0.0.1:5"});
    }
    return true;
}

static void make(struct four *f, int n)
{
    struct four_node *x = &f->nodes[n];
    x->mem = files_mem_new();
    x->files = files_mem_table(x->mem);
    x->keys.n = FOUR;
    for (int i = 0; i < FOUR; i++) {
        uint8_t seed[PBFT_KEY_BYTES] = {(uint8_t)(i + 1)}, secret[PBFT_SECRET_BYTES];
        crypto_sign_seed_keypair(x->keys.peers[i], i == n ? x->keys.secret : secret, seed);
    }
    x->crypto = pbft_sodium(&x->keys);
    x->options = (struct node_options){.protocol = &PBFT,
                                       .crypto = &x->crypto,
                                       .clock_slack_ms = 1000,
                                       .self = (node_id_t)n + 1,
                                       .seed = (uint64_t)n + 7,
                                       .n_members = FOUR,
                                       .groups = 1,
                                       .replication_factor = FOUR,
                                       .virtual_nodes = 16,
                                       .election_ms_min = 150,
                                       .election_ms_max = 300,
                                       .heartbeat_ms = 50,
                                       .request_timeout_ms = 5000,
                                       .lock_ttl_ms = 5000,
                                       .num_partitions = 6,
                                       .max_deliver = 3,
                                       .ack_timeout_ms = 5000,
                                       .log_bytes_least = 1 << 24,
                                       .cache_entries = 1000,
                                       .cache_lease_ms = 2000,
                                       .cache_flush_ms = 200,
                                       .sim_checks = true,
                                       .cluster_key = 7};
    for (int i = 0; i < FOUR; i++) {
        struct node_member *m = &x->options.members[i];
        m->id = (node_id_t)i + 1;
        m->peer_port = (uint16_t)(7380 + i);
        snprintf(m->name, sizeof m->name, "n%d", i + 1);
        snprintf(m->host, sizeof m->host, "127.0.0.1");
    }
}

static struct four *start(const struct protocol *protocol, const struct bounds *b,
                          void (*configure)(int n, struct node_options *options))
{
    struct four *f = calloc(1, sizeof *f);
    syn_assert(f != NULL && sodium_init() >= 0);
    f->now_ms = 1000;
    for (int i = 0; i < FOUR; i++) {
        make(f, i);
        f->nodes[i].options.protocol = protocol;
        f->nodes[i].options.bounds = b;
        if (configure != NULL) {
            configure(i, &f->nodes[i].options);
        }
        four_restart(f, i);
    }
    for (int i = 0; i < FOUR; i++) {
        const char *reply = "";
        for (int k = 0; k < 10 && strstr(reply, "FREE") == NULL; k++) {
            reply = four_ask(f, i, 0, "LOCK.INFO nothing");
        }
        syn_assert(strstr(reply, "FREE") != NULL);
    }
    return f;
}

struct four *four_start(void)
{
    return start(&PBFT, NULL, NULL);
}

struct four *four_start_bounded(const struct bounds *b)
{
    return start(&PBFT, b, NULL);
}

struct four *four_start_raft(void)
{
    return start(&RAFT, NULL, NULL);
}

struct four *four_start_raft_with(void (*configure)(int n, struct node_options *options))
{
    return start(&RAFT, NULL, configure);
}

struct four *four_start_with(void (*configure)(int n, struct node_options *options))
{
    return start(&PBFT, NULL, configure);
}

void four_observe(struct four *f, void (*observer)(void *arg, int n, const struct effect *effect), void *arg)
{
    f->observer = observer;
    f->observer_arg = arg;
}

void four_set_clock(struct four *f, int n, int64_t ahead_ms)
{
    f->nodes[n].wall_ahead_ms = ahead_ms;
}

void four_send(struct four *f, int n, int conn, const char *command)
{
    struct four_conn *c = &f->nodes[n].conns[conn];
    buf_append_str(&c->in, command);
    buf_append_str(&c->in, "\r\n");
    offer(f, n, c);
}

const char *four_take(struct four *f, int n, int conn)
{
    struct buf *out = &f->nodes[n].conns[conn].out;
    snprintf(f->text, sizeof f->text, "%.*s", (int)out->len, out->len > 0 ? (const char *)out->ptr : "");
    buf_clear(out);
    return f->text;
}

const char *four_ask(struct four *f, int n, int conn, const char *command)
{
    four_send(f, n, conn, command);
    for (int i = 0; i < REPLY_MS && f->nodes[n].conns[conn].out.len == 0; i++) {
        four_run(f, 1);
    }
    return four_take(f, n, conn);
}

void four_close(struct four *f, int n, int conn)
{
    conn_id_t id = f->nodes[n].conns[conn].id;
    f->nodes[n].conns[conn].id = 0;
    send_event(f, n, &(struct event){.type = EV_CONN_CLOSED, .conn = id});
}

void four_stall_client(struct four *f, int n, int conn, bool stalled)
{
    struct four_conn *c = &f->nodes[n].conns[conn];
    c->stalled = stalled;
    if (!stalled) {
        send_event(f, n, &(struct event){.type = EV_CONN_DRAINED, .conn = c->id});
    }
}

bool four_node_has_closed(const struct four *f, int n, int conn)
{
    return f->nodes[n].conns[conn].closed_by_node;
}

void four_half_close(struct four *f, int n, int conn)
{
    send_event(f, n, &(struct event){.type = EV_CONN_ENDED, .conn = f->nodes[n].conns[conn].id});
}

void four_shut_down(struct four *f, int n)
{
    send_event(f, n, &(struct event){.type = EV_SHUTDOWN});
}

static void end_links(struct four *f, int n)
{
    for (uint32_t i = 0; i < f->n_links; i++) {
        struct four_link *l = &f->links[i];
        if (l->node[0] == n || l->node[1] == n) {
            link_end(f, l, 0);
            link_end(f, l, 1);
            buf_clear(&l->sent[0]);
            buf_clear(&l->sent[1]);
        }
    }
}

void four_cut(struct four *f, int n, bool off)
{
    f->nodes[n].cut = off;
    end_links(f, n);
}

void four_hold(struct four *f, int from, int to, bool held)
{
    f->nodes[from].held[to] = held;
}

void four_close_links_gracefully(struct four *f)
{
    f->closes_gracefully = true;
}

void four_pause(struct four *f, int n, bool paused)
{
    f->nodes[n].paused = paused;
    for (struct four_link *l = f->links; !paused && l < f->links + f->n_links; l++) {
        if (l->node[0] == n || l->node[1] == n) {
            deliver(f, l, l->node[0] == n);
        }
    }
}

static void send_busy_frames(struct four *f)
{
    for (link_id_t id = 1; id <= 2 * (link_id_t)f->n_links; id++) {
        struct four_link *l = &f->links[(id - 1) / 2];
        const struct four_node *x = &f->nodes[l->node[(id - 1) % 2]];
        struct frame_mac mac;
        if (x->busy_since_ms != 0 && f->now_ms % node_busy_interval_ms(x->node) == 0 &&
            node_busy_link(x->node, id, &mac)) {
            struct busy_frame frame = node_busy_frame(x->node, f->now_ms - x->busy_since_ms);
            busy_frame_put(&l->sent[(id - 1) % 2], &frame, &mac);
        }
    }
}

void four_run_busy(struct four *f, unsigned nodes, uint64_t ms)
{
    for (int n = 0; n < FOUR; n++) {
        struct four_node *x = &f->nodes[n];
        x->paused = (nodes >> n & 1) != 0;
        if (x->paused && x->busy_since_ms == 0) {
            x->busy_since_ms = f->now_ms;
        } else if (!x->paused && x->busy_since_ms != 0) {
            x->last_busy = (struct busy_period){x->busy_since_ms, f->now_ms};
            node_was_busy(x->node, x->last_busy);
            x->busy_since_ms = 0;
        }
    }
    for (uint64_t end = f->now_ms + ms; f->now_ms < end;) {
        send_busy_frames(f);
        tick(f);
    }
}

void four_set_disk(struct four *f, int n, enum four_disk disk)
{
    f->nodes[n].disk = disk;
}

void four_stall_log(struct four *f, int n, bool stalled)
{
    f->nodes[n].log_stalled = stalled;
}

void four_slow_log(struct four *f, int n, uint64_t ms)
{
    f->nodes[n].write_ms = ms;
}

void four_set_space(struct four *f, int n, int level)
{
    send_event(f, n, &(struct event){.type = EV_LOG_SPACE, .value = (uint64_t)level, .index = UINT64_MAX});
}

void four_set_flush_us(struct four *f, uint64_t us)
{
    f->flush_us = us;
}

void four_kill(struct four *f, int n)
{
    struct four_node *x = &f->nodes[n];
    x->up = false;
    end_links(f, n);
    node_free(x->node);
    store_recovered_free(&x->recovered);
    store_close(x->store);
    for (int i = 0; i < CONNS; i++) {
        buf_fini(&x->conns[i].in);
        buf_fini(&x->conns[i].out);
    }
}

const char *four_try_restart(struct four *f, int n)
{
    if (begin(f, n)) {
        return NULL;
    }
    four_kill(f, n);
    return f->text;
}

void four_restart(struct four *f, int n)
{
    syn_assert(four_try_restart(f, n) == NULL);
}

struct node_options *four_options(struct four *f, int n)
{
    return &f->nodes[n].options;
}

struct files_mem *four_copy_disk(struct four *f, int n)
{
    return files_mem_clone(f->nodes[n].mem);
}

void four_replace_disk(struct four *f, int n, struct files_mem *disk)
{
    struct four_node *x = &f->nodes[n];
    syn_assert(!x->up);
    files_mem_free(x->mem);
    x->mem = disk;
    x->files = files_mem_table(disk);
}

void four_wipe_disk(struct four *f, int n)
{
    four_replace_disk(f, n, files_mem_new());
    f->nodes[n].wipes++;
}

void four_forge(struct four *f, int n, slice_t payload)
{
    struct node_group *g = &f->nodes[n].node->groups[0];
    uint64_t ticket;
    syn_assert(group_propose(f->nodes[n].node, g, payload, &ticket) == PROPOSE_OK);
}

void four_say(struct four *f, int from, int to, const struct peer_msg *m)
{
    struct node *n = f->nodes[from].node;
    links_send(n, node_peer_of(n, (node_id_t)to + 1), m);
}

struct node *four_node(struct four *f, int n)
{
    return f->nodes[n].up ? f->nodes[n].node : NULL;
}

void four_stop(struct four *f)
{
    for (int i = 0; i < FOUR; i++) {
        if (f->nodes[i].up) {
            four_kill(f, i);
        }
        files_mem_free(f->nodes[i].mem);
    }
    for (uint32_t i = 0; i < f->n_links; i++) {
        buf_fini(&f->links[i].sent[0]);
        buf_fini(&f->links[i].sent[1]);
    }
    free(f);
}
