/* Computes a digest of the snapshot that a group would write now. Replicas that have applied the same entries must get
 * the same digest (docs/internals/snapshots.md, "Order"). It is meant for test checkers only, because it serializes the
 * whole state in one step. */
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/node_state.h"

#include <sodium.h>

static void hash_snapshot(void *machine, const struct machine_ops *ops, crypto_generichash_state *hash)
{
    struct buf piece = {0};
    for (bool end = false; !end; buf_clear(&piece)) {
        uint8_t id = 0;
        end = ops->snapshot_step(machine, SIZE_MAX, &piece, &id);
        crypto_generichash_update(hash, &id, piece.len > 0);
        crypto_generichash_update(hash, piece.ptr, piece.len);
    }
    buf_fini(&piece);
}

bool node_snapshot_digest(struct node *n, uint32_t group, uint8_t out[NODE_DIGEST_BYTES])
{
    struct node_group *g = &n->groups[group];
    if (!g->hosted || g->state_released || (g->snap.making && !g->snap.all_written)) {
        return false;
    }
    struct buf head = {0};
    buf_put_u32(&head, g->cluster_version);
    buf_put_u64(&head, g->applied_time);
    group_clock_save(&g->clock, g->cluster_version, &head);
    if (g->checkpoints != NULL) {
        buf_put_u64(&head, g->checkpoints->history.pending_index);
        buf_put_u64(&head, g->checkpoints->history.logged_bytes);
    }
    services_each (s) {
        (*s)->machine->snapshot_begin(g->machine[(*s)->id], &head, NULL);
    }
    crypto_generichash_state state;
    crypto_generichash_init(&state, NULL, 0, NODE_DIGEST_BYTES);
    crypto_generichash_update(&state, head.ptr, head.len);
    services_each (s) {
        hash_snapshot(g->machine[(*s)->id], (*s)->machine, &state);
    }
    crypto_generichash_final(&state, out, NODE_DIGEST_BYTES);
    buf_fini(&head);
    return true;
}
