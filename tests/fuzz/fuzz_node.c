/* Starts and checks the nodes of the fuzz targets (fuzz_node.h). */
#include "fuzz_node.h"

#include "communication/resp.h"
#include "consensus/pbft/pbft_crypto.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/snapshots.h"
#include "nodes/node_state.h"

#include <sodium.h>

enum { KEY_MEMORY_BYTES = 256 * 1024, PIECE_BYTES = 61, SNAPSHOT_INDEX = 1 << 20, SNAPSHOT_MS = 1000 };

static uint32_t version;

static void sha256(void *ctx, slice_t bytes, struct pbft_digest *out)
{
    (void)ctx;
    crypto_hash_sha256(out->b, bytes.len > 0 ? bytes.ptr : (const uint8_t *)"", bytes.len);
}

static void configure(struct node_options *options)
{
    /* A PBFT node compares its peers' reports about the bootstrap by their digests. */
    static const struct pbft_crypto crypto = {.hash = sha256};
    options->crypto = consensus_is_bft(options->protocol) ? &crypto : NULL;
    options->groups = 1;
    options->version_max = version;
    options->cache_memory_bytes = KEY_MEMORY_BYTES;
    options->work_ceiling_ms = 10;
    options->sim_checks = false; /* A check after every event would take most of the time. */
}

void fuzz_node_start(struct one_node *o, uint32_t members, uint8_t kind)
{
    version = kind & NODE_AT_FLOOR ? CLUSTER_VERSION_FLOOR : CLUSTER_VERSION_NEWEST;
    one_options = configure;
    one_start_on(o, members, 1, kind & NODE_IS_BFT ? one_bft_protocol() : NULL);
    if ((kind & NODE_IS_BFT) && members == 1) {
        one_set_version(o, version);
    } else if (kind & NODE_IS_BFT) {
        cluster_version_raise(o->node, version);
    }
}

struct node *fuzz_node_recover(slice_t cluster_meta)
{
    static struct one_node model;
    static struct store_group group;
    static struct store_recovery recovered = {.n_groups = 1, .groups = &group};
    if (model.node == NULL) {
        fuzz_node_start(&model, 1, 0);
    }
    group = (struct store_group){.exists = true,
                                 .term = 1,
                                 .commit = SNAPSHOT_INDEX,
                                 .snapshot_index = SNAPSHOT_INDEX,
                                 .snapshot_term = 1,
                                 .first_index = SNAPSHOT_INDEX + 1};
    buf_clear(&recovered.cluster_meta);
    buf_append_slice(&recovered.cluster_meta, cluster_meta);
    return node_new(&model.options, &recovered, model.now_ms, 1700000000000);
}

bool fuzz_node_load(struct node *n, slice_t snapshot)
{
    bool ok = true;
    for (struct reader r = reader_of(snapshot); ok && reader_left(&r) > 0;) {
        ok = snapshot_restore_piece(n, &n->groups[0],
                                    reader_take(&r, reader_left(&r) < PIECE_BYTES ? reader_left(&r) : PIECE_BYTES));
    }
    return ok && snapshot_restore_end(n, &n->groups[0]);
}

void fuzz_node_check(struct one_node *o)
{
    struct node_group *g = &o->node->groups[0];
    node_check(o->node);
    if (o->stopped || !g->hosted || g->checkpoints != NULL || g->snap.making || g->applied == g->snapshot_index) {
        return;
    }
    uint64_t hash = node_state_hash(o->node, 0);
    o->snapshot_whole = false;
    struct effects backlog_writes = {0};
    o->node->fx = &backlog_writes;
    snapshot_request(o->node, g);
    group_touch(o->node, g);
    o->node->fx = NULL;
    effects_fini(&backlog_writes);
    for (int ms = 0; ms < SNAPSHOT_MS && !o->snapshot_whole && g->snap.making; ms++) {
        one_run(o, 1);
    }
    if (o->snapshot_whole) {
        struct node *restored = fuzz_node_recover(SLICE_NONE);
        syn_assert(fuzz_node_load(restored, buf_slice(&o->snapshot)));
        syn_assert(node_state_hash(restored, 0) == hash);
        node_free(restored);
    } else {
        syn_assert(o->stopped || !g->hosted);
    }
}

void fuzz_check_resp(slice_t output)
{
    for (size_t at = 0, len; at < output.len; at += len) {
        len = resp_reply_size(slice_of(output.ptr + at, output.len - at));
        syn_assert(len != 0 && len != SIZE_MAX);
    }
}
