/* Implements old_data_scenario.h. tests/sim/images/README.md describes the images. The history in an image becomes the
 * canonical one, so the agreement checker compares every replayed entry with its result under the old code. Failure
 * messages name one of these properties:
 *
 * OD-wait: until a node has heard from all members that UPGRADE_WITHOUT does not name, or another node has reached the
 *   floor, it does not reach the floor. Under Raft it stores nothing either, and so neither votes nor appends. Under
 *   PBFT nobody waits for a node that UPGRADE_WITHOUT names, so for that node a member's report in the log counts too.
 * OD-propose: below the floor, nodes propose no operation, except for PBFT's reports and votes.
 * OD-serve: a node below the floor executes no client's command, and no replica below it is ready to serve.
 * OD-kept: every write that was acknowledged before the upgrade can be read.
 * OD-floor: in the end, all nodes and replicas are at exactly the floor version. */
#include "scenarios/old_data_scenario.h"

#include "faults/operators.h"

#include "communication/resp.h"
#include "nodes/base_node/members.h"
#include "nodes/node_state.h"
#include "nodes/service_ids.h"
#include "utils/alloc.h"

#include <stdio.h>
#include <stdlib.h>
#include <zstd.h>

enum {
    /* The images have these cluster versions. The last one of Raft has idle groups that are older. */
    RAFT_IMAGE_FIRST = 1,
    RAFT_IMAGE_LAST = 12,
    PBFT_IMAGE_FIRST = 4,
    PBFT_IMAGE_LAST = 11,
    IMAGE_BYTES_MAX = 1 << 20,
    READS_MAX = 256,
    SECOND_US = 1000000,
    POLL_US = 5000,
    READ_TRIES = 30,
    CRASH_WITHIN_EFFECTS = 80,
};

struct old_data {
    uint32_t version;
    uint8_t *image;
    struct reader rest; /* The part of the image that has not been decoded yet. */
    uint64_t stopped_us, replication_factor, log_bytes_least, chunk_bytes, fragment_bytes;
    struct old_read {
        slice_t command, expected; /* The reply to this inline command must contain that text. */
    } reads[READS_MAX];
    uint32_t n_reads;
    /* These are sets of nodes, with one bit for each index. */
    uint64_t excused, raised, heard_by[SIM_NODES_MAX];
    uint64_t reported; /* The members that have reported at least the floor version in PBFT's log. */
};

/* --- Starting */

static void read_image(struct old_data *d, const char *folder, const char *protocol)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/%s-%u.zst", folder, protocol, d->version);
    FILE *f = fopen(path, "rb");
    if (f == NULL) {
        perror(path);
        exit(2);
    }
    uint8_t *packed = xmalloc(IMAGE_BYTES_MAX);
    size_t packed_len = fread(packed, 1, IMAGE_BYTES_MAX, f);
    fclose(f);
    uint64_t len = ZSTD_getFrameContentSize(packed, packed_len);
    d->image = len < UINT32_MAX ? xmalloc(len) : NULL;
    if (d->image == NULL || ZSTD_decompress(d->image, len, packed, packed_len) != len) {
        fprintf(stderr, "%s: the image is damaged\n", path);
        exit(2);
    }
    free(packed);
    d->rest = reader_of(slice_of(d->image, len));
}

void old_data_shape(struct sim *s)
{
    if (s->o.old_data == NULL) {
        return;
    }
    struct old_data *d = s->old_data = xcalloc(1, sizeof *d);
    bool is_bft = consensus_is_bft(s->o.protocol);
    uint32_t first = is_bft ? PBFT_IMAGE_FIRST : RAFT_IMAGE_FIRST, last = is_bft ? PBFT_IMAGE_LAST : RAFT_IMAGE_LAST;
    /* Under PBFT the even seeds have a Byzantine node, so two consecutive seeds share an image. */
    d->version = first + (uint32_t)(s->o.seed / (is_bft ? 2 : 1) % (last - first + 1));
    read_image(d, s->o.old_data, is_bft ? "pbft" : "raft");
    struct reader *r = &d->rest;
    s->n_nodes = s->o.nodes = (uint32_t)reader_u64(r);
    s->n_groups = (uint32_t)reader_u64(r);
    d->replication_factor = reader_u64(r);
    s->o.keyspace = (enum sim_keyspace)reader_u64(r);
    s->first_term = reader_u64(r);
    d->stopped_us = reader_u64(r);
    d->log_bytes_least = reader_u64(r);
    d->chunk_bytes = reader_u64(r);
    d->fragment_bytes = reader_u64(r);
    for (struct reader reads = reader_of(reader_bytes(r)); reader_left(&reads) > 0; d->n_reads++) {
        syn_assert(d->n_reads < READS_MAX);
        d->reads[d->n_reads].command = reader_bytes(&reads);
        d->reads[d->n_reads].expected = reader_bytes(&reads);
    }
    s->now_us = d->stopped_us + SECOND_US + draw_exp(&s->prng, 10 * SECOND_US);
    s->o.seconds += (uint32_t)(s->now_us / SECOND_US);
    s->o.ample = true; /* The limits decide the results of the recorded entries. */
    s->o.acts_given = true;
}

/* Returns the index of the member that UPGRADE_WITHOUT names in this run, or SIM_NODES_MAX if there is none. */
static uint32_t draw_excused(struct sim *s)
{
    bool can_spare_one = s->n_nodes >= 3 && s->byzantine_node == 0;
    return can_spare_one && prng_chance(&s->prng, 400000) ? (uint32_t)prng_below(&s->prng, s->n_nodes) : SIM_NODES_MAX;
}

void old_data_start(struct sim *s)
{
    struct old_data *d = s->old_data;
    if (d == NULL) {
        return;
    }
    for (uint32_t g = 0; g < s->n_groups; g++) {
        agreement_decode_history(s, g, &d->rest);
    }
    uint32_t excused = draw_excused(s);
    s->operators->now.factor = (uint32_t)d->replication_factor;
    for (struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        sim_storage_decode(n->disk, &d->rest);
        n->settings = s->operators->now;
        n->opt.queue_fragment_bytes = (uint32_t)d->fragment_bytes;
        if (consensus_is_bft(s->o.protocol)) {
            n->opt.log_bytes_least = d->log_bytes_least;
            n->opt.queue_chunk_bytes = (uint32_t)d->chunk_bytes;
        }
        n->opt.cache_memory_bytes = 0; /* The old keys must not be evicted. */
        if (excused != SIM_NODES_MAX) {
            snprintf(n->opt.upgrade_without, sizeof n->opt.upgrade_without, "n%u", excused + 1);
        }
        /* The excused member never returns, or else later than the others. */
        n->dead_for_good = n->index == excused && prng_chance(&s->prng, 600000);
        uint64_t delay_us = prng_below(&s->prng, 6 * SECOND_US) + (n->index == excused ? 10 * SECOND_US : 0);
        sim_at(s, s->now_us + delay_us, SIM_START, n->index, 0, 0, NULL);
    }
    syn_assert(reader_done(&d->rest));
    d->excused = excused != SIM_NODES_MAX ? UINT64_C(1) << excused : 0;
    TRACE(s, "the disks have cluster version %u; UPGRADE_WITHOUT=%s", d->version, s->nodes[0].opt.upgrade_without);
}

void old_data_close(struct sim *s)
{
    if (s->old_data != NULL) {
        free(s->old_data->image);
        free(s->old_data);
    }
}

/* --- The raise */

void old_data_on_frame(struct sim *s, const struct sim_node *n, uint32_t sender)
{
    if (s->old_data != NULL) {
        s->old_data->heard_by[n->index] |= UINT64_C(1) << sender;
    }
}

static bool must_wait(const struct sim *s, const struct sim_node *n)
{
    const struct old_data *d = s->old_data;
    uint64_t accounted_for = d->heard_by[n->index] | UINT64_C(1) << n->index | d->excused;
    if (d->excused >> n->index & 1) {
        accounted_for |= d->reported;
    }
    return d->version < CLUSTER_VERSION_FLOOR && d->raised == 0 && accounted_for != (UINT64_C(1) << s->n_nodes) - 1;
}

static bool stores_anything(const struct effects *fx)
{
    bool stores = false;
    for (const struct effect *e = fx->items; e < fx->items + fx->count; e++) {
        stores |= e->type == EF_LOG || e->type == EF_CLUSTER_META || e->type == EF_SNAP_WRITE;
    }
    return stores;
}

/* The raise takes only milliseconds, so faults at random times would rarely hit it. */
static void strike(struct sim *s, struct sim_node *n)
{
    if (s->on[FAULT_CRASH_EFFECT] && prng_chance(&s->prng, 500000)) {
        n->crash_after_effects = (int64_t)prng_below(&s->prng, 1 + prng_below(&s->prng, CRASH_WITHIN_EFFECTS));
    }
    if (s->on[FAULT_NET_ISOLATE] && prng_chance(&s->prng, 500000)) {
        fire(s, FAULT_NET_ISOLATE);
        uint64_t until_us = s->now_us + draw_exp(&s->prng, 2 * SECOND_US);
        for (uint32_t i = 0; i < s->n_nodes; i++) {
            s->cut_until[n->index][i] = s->cut_until[i][n->index] = i != n->index ? until_us : 0;
        }
    }
}

void old_data_on_step(struct sim *s, struct sim_node *n)
{
    struct old_data *d = s->old_data;
    if (d == NULL) {
        return;
    }
    for (const struct node_group *g = n->node->groups; g < n->node->groups + s->n_groups; g++) {
        if (g->ready && g->cluster_version < CLUSTER_VERSION_FLOOR) {
            sim_fail(s, "OD-serve: group %u is ready at n%u with version %u", g->id, n->index + 1, g->cluster_version);
        }
    }
    if (d->raised >> n->index & 1) {
        return;
    }
    bool is_raised = node_cluster_version(n->node) >= CLUSTER_VERSION_FLOOR;
    bool is_dormant = !consensus_is_bft(s->o.protocol) && n->wipes == 0; /* An empty disk has nothing to preserve. */
    if (must_wait(s, n) && (is_raised || (is_dormant && stores_anything(&n->fx)))) {
        sim_fail(s, "OD-wait: n%u %s before it has heard from all members", n->index + 1,
                 is_raised ? "reaches the floor" : "writes to its disk");
    }
    d->raised |= (uint64_t)is_raised << n->index;
    if (is_raised && !s->healed) {
        strike(s, n);
    }
}

struct pbft_request_head {
    uint32_t requester; /* The node's number, which is its index plus 1. */
    uint64_t wall_ms;
    uint8_t service, code;
    struct reader arguments;
};

static struct pbft_request_head read_request_head(slice_t payload)
{
    struct reader r = reader_of(payload);
    struct pbft_request_head h = {.requester = reader_u32(&r)};
    reader_take(&r, 1 + 8); /* The slot and the ticket precede the wall time, and the log time follows it. */
    h.wall_ms = reader_u64(&r);
    reader_u64(&r);
    h.service = reader_u8(&r);
    h.code = reader_u8(&r);
    h.arguments = r;
    return h;
}

/* Returns true if a PBFT request was made in this run by a correct node, and is neither a report nor a vote. */
static bool is_new_request(const struct sim *s, slice_t payload)
{
    struct pbft_request_head h = read_request_head(payload);
    bool is_allowed = h.service == SERVICE_META && (h.code == META_VERSION_MAX || h.code == META_VERSION_VOTE ||
                                                    h.code == META_SNAPSHOT_VOTE || h.code == META_SNAPSHOT_REQUEST);
    return !is_allowed && h.requester != s->byzantine_node &&
           h.wall_ms > WALL_BASE_S * UINT64_C(1000) + s->old_data->stopped_us / 1000;
}

static void note_report(struct sim *s, slice_t payload)
{
    struct pbft_request_head h = read_request_head(payload);
    bool is_report = h.service == SERVICE_META && h.code == META_VERSION_MAX;
    if (is_report && reader_u32(&h.arguments) >= CLUSTER_VERSION_FLOOR && h.requester - 1 < s->n_nodes) {
        s->old_data->reported |= UINT64_C(1) << (h.requester - 1);
    }
}

void old_data_check_entry(struct sim *s, const struct sim_node *n, uint32_t group, uint64_t index, uint64_t leader_us)
{
    const struct consensus *c = node_consensus(n->node, group);
    struct entry e;
    if (s->old_data == NULL || node_group_version(n->node, group) >= CLUSTER_VERSION_FLOOR || c == NULL ||
        !consensus_entry_at(c, index, &e)) {
        return;
    }
    if (e.type == ENTRY_REQUEST) {
        note_report(s, e.payload);
    }
    bool is_operation = e.type == ENTRY_NORMAL || e.type == ENTRY_VERSIONED;
    if (e.type == ENTRY_REQUEST ? is_new_request(s, e.payload) : is_operation && leader_us != 0) {
        sim_fail(s, "OD-propose: entry %llu of group %u was proposed at cluster version %u", (unsigned long long)index,
                 group, node_group_version(n->node, group));
    }
}

void old_data_check_served(struct sim *s, uint32_t node)
{
    if (s->old_data != NULL && !(s->old_data->raised >> node & 1)) {
        sim_fail(s, "OD-serve: n%u has executed a command below the floor", node + 1);
    }
}

/* --- The old writes */

/* Sends a read to a random node. Returns true if that has answered it within a second, other than with an error. */
static bool check_read(struct sim *s, const struct old_read *read)
{
    struct sim_client *c = &s->clients[s->n_clients];
    *c = (struct sim_client){.index = s->n_clients, .state = CLIENT_IN_EPISODE, .conn = -1};
    uint32_t node = (uint32_t)prng_below(&s->prng, s->n_nodes);
    if (node + 1 != s->byzantine_node && client_connect(s, c, node)) {
        client_send(s, c, read->command);
        client_send(s, c, SLICE_LIT("\r\n"));
    }
    uint64_t until_us = s->now_us + SECOND_US;
    bool has_reply;
    do {
        sim_run_until(s, s->now_us + POLL_US);
        has_reply = c->in.len > 0 && resp_reply_size(buf_slice(&c->in)) != 0;
    } while (!has_reply && c->conn >= 0 && !s->failed && s->now_us < until_us);
    bool is_answered = has_reply && c->in.ptr[0] != '-';
    if (is_answered) {
        old_data_check_served(s, node);
    }
    if (is_answered && memmem(c->in.ptr, c->in.len, read->expected.ptr, read->expected.len) == NULL) {
        sim_fail(s, "OD-kept: at n%u, the reply to %.*s lacks %.*s", node + 1, (int)read->command.len,
                 (const char *)read->command.ptr, (int)read->expected.len, (const char *)read->expected.ptr);
    }
    client_close(s, c);
    buf_fini(&c->in);
    return is_answered;
}

void old_data_run(struct sim *s, uint64_t until_us)
{
    const struct old_data *d = s->old_data;
    while (d != NULL && !s->failed && s->now_us < until_us) {
        check_read(s, &d->reads[prng_below(&s->prng, d->n_reads)]);
        sim_run_until(s, s->now_us + draw_exp(&s->prng, 10 * POLL_US));
    }
}

static void check_versions(struct sim *s, const struct sim_node *n)
{
    for (uint32_t g = 0; g < s->n_groups; g++) {
        uint32_t version = node_consensus(n->node, g) != NULL ? node_group_version(n->node, g) : CLUSTER_VERSION_FLOOR;
        if (version != CLUSTER_VERSION_FLOOR || node_cluster_version(n->node) != CLUSTER_VERSION_FLOOR) {
            sim_fail(s, "OD-floor: n%u has cluster version %u, and %u in group %u", n->index + 1,
                     node_cluster_version(n->node), version, g);
        }
    }
}

void old_data_check_end(struct sim *s)
{
    const struct old_data *d = s->old_data;
    if (d == NULL) {
        return;
    }
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        if (n->up) {
            check_versions(s, n);
        }
    }
    for (const struct old_read *read = d->reads; read < d->reads + d->n_reads; read++) {
        for (uint32_t tries = 1; !s->failed && !check_read(s, read); tries++) {
            if (tries == READ_TRIES) {
                sim_fail(s, "OD-kept: %.*s keeps failing", (int)read->command.len, (const char *)read->command.ptr);
            }
        }
    }
}
