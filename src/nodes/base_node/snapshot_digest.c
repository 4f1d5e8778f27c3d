/* What a snapshot would say of a group's state now, as one digest: replicas that applied the same entries have the same
 * (docs/internals/snapshots.md, "Order"). For checkers: the whole cut is made at once. */
#include "nodes/base_node/proof.h"
#include "nodes/node_state.h"

#include <sodium.h>

static void hash_cut(void *machine, const struct machine *of, crypto_generichash_state *to)
{
    struct buf piece = {0};
    for (bool end = false; !end; buf_clear(&piece)) {
        uint8_t id = 0;
        end = of->cut_step(machine, SIZE_MAX, &piece, &id);
        crypto_generichash_update(to, &id, piece.len > 0);
        crypto_generichash_update(to, piece.ptr, piece.len);
    }
    buf_fini(&piece);
}

bool node_snapshot_digest(struct node *n, uint32_t group, uint8_t out[NODE_DIGEST_BYTES])
{
    struct node_group *g = &n->groups[group];
    if (!g->hosted || (g->snap.making && !g->snap.all_written)) {
        return false;
    }
    struct buf head = {0};
    buf_put_u32(&head, g->rules);
    buf_put_u64(&head, g->applied_time);
    group_clock_save(&g->clock, g->rules, &head);
    if (g->proof != NULL) {
        buf_put_u64(&head, g->proof->history.cutting);
        buf_put_u64(&head, g->proof->history.logged);
    }
    services_each (s) {
        (*s)->machine->cut_begin(g->machine[(*s)->id], g->rules, &head, NULL);
    }
    crypto_generichash_state state;
    crypto_generichash_init(&state, NULL, 0, NODE_DIGEST_BYTES);
    crypto_generichash_update(&state, head.ptr, head.len);
    services_each (s) {
        hash_cut(g->machine[(*s)->id], (*s)->machine, &state);
    }
    crypto_generichash_final(&state, out, NODE_DIGEST_BYTES);
    buf_fini(&head);
    return true;
}
