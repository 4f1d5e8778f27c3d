/* Loads the parts of a PBFT backup into new state machines (backup_parts.h). A PBFT cluster has only group 0. */
#include "nodes/base_node/recovery/backup_parts.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/node_state.h"

bool backup_parts_begin(struct node *n, slice_t manifest)
{
    struct node_group *g = &n->groups[0];
    struct checkpoint_manifest header;
    if (n->version_too_old || !checkpoint_manifest_decode(manifest, &header) || header.pieces == 0 ||
        header.index >= n->meta.first_index) {
        return false;
    }
    group_host_machines(n, g);
    g->hosted = true;
    struct checkpoint_snapshot *s = checkpoint_new_snapshot(g->checkpoints, header.index, header.term);
    s->chunks = header.chunks;
    buf_append(&s->digests, manifest.ptr + CONSENSUS_DIGEST_BYTES,
               ((size_t)header.chunks + header.pieces) * CONSENSUS_DIGEST_BYTES);
    snapshot_install_begin(n, g, header.index, header.term);
    return true;
}

static bool matches_digest(const struct node *n, const struct checkpoint_snapshot *s, uint32_t number, slice_t part)
{
    uint8_t digest[CONSENSUS_DIGEST_BYTES];
    consensus_digest(n->opt.crypto, part, digest);
    return memcmp(digest, s->digests.ptr + number * sizeof digest, sizeof digest) == 0;
}

static bool load_chunk(struct node_group *g, slice_t chunk)
{
    const struct service *s = service_with_chunks();
    return s->machine->chunks->receive(g->install.machine[s->id], chunk);
}

/* Replaces the group's empty state machines with the loaded ones. */
static void install(struct node *n, struct node_group *g)
{
    struct group_install *in = &g->install;
    cluster_version_advance(n, g, in->cluster_version, in->time_ms);
    services_each (s) {
        (*s)->machine->free(g->machine[(*s)->id]);
        g->machine[(*s)->id] = in->machine[(*s)->id];
        in->machine[(*s)->id] = NULL;
    }
    g->applied = g->recover.snapshot_index = in->index;
    g->applied_term = in->term;
    g->applied_time = g->last_time = in->time_ms;
    group_clock_set(g, &in->clock);
    levels_distribute(n, g);
    snapshot_install_reset(n, g);
}

bool backup_parts_load(struct node *n, uint32_t number, slice_t part)
{
    struct node_group *g = &n->groups[0];
    if (!g->install.loading) {
        return false;
    }
    const struct checkpoint_snapshot *s = checkpoint_find_snapshot(g->checkpoints, g->install.index);
    if (!matches_digest(n, s, number, part) ||
        !(number < s->chunks ? load_chunk(g, part) : snapshot_restore_piece(n, g, part))) {
        return false;
    }
    if (number + 1 < s->digests.len / CONSENSUS_DIGEST_BYTES) {
        return true;
    }
    bool complete = snapshot_install_complete(g);
    if (complete) {
        install(n, g);
    }
    return complete;
}

bool backup_parts_complete(const struct node *n)
{
    return n->groups[0].applied != 0;
}
