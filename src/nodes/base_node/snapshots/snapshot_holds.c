/* Combines the holds of backups with those that consensus reports for followers (snapshot_holds.h). */
#include "nodes/base_node/snapshots/snapshot_holds.h"

#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "storage/store.h"

_Static_assert(BACKUP_HOLDS_MAX + CONSENSUS_MEMBERS_MAX <= STORE_HOLDS_MAX, "the store can keep all holds");

/* A backup repeats its last read if the reply is lost, so its hold lasts this much longer. */
enum { FINISHED_HOLD_MS = 2000 };

static void end_hold(struct backup_hold *hold)
{
    checkpoint_snapshot_free(hold->description);
    *hold = (struct backup_hold){0};
}

static void update_snapshots(struct node *n, struct node_group *g, const struct consensus_holds *followers)
{
    struct snapshot_holds *h = &g->holds;
    struct buf indexes = {0};
    for (uint32_t i = 0; i < BACKUP_HOLDS_MAX; i++) {
        if (h->backups[i].index != 0 && (n->now_ms >= h->backups[i].until_ms || n->disk.low)) {
            end_hold(&h->backups[i]);
        } else if (h->backups[i].index != 0) {
            buf_put_u64(&indexes, h->backups[i].index);
        }
    }
    for (uint32_t i = 0; i < followers->n_snapshots; i++) {
        buf_put_u64(&indexes, followers->snapshots[i]);
    }
    if (!slice_eq(buf_slice(&indexes), buf_slice(&h->indexes))) {
        struct effect *e = effects_add(n->fx, EF_SNAP_HOLD);
        e->group = g->id;
        buf_append_slice(&e->data, buf_slice(&indexes));
        buf_swap(&indexes, &h->indexes);
        if (indexes.len > 0) {
            queue_keep_files(n, g); /* A hold may have ended. */
        }
    }
    buf_fini(&indexes);
}

void snapshot_holds_update(struct node *n, struct node_group *g)
{
    struct snapshot_holds *h = &g->holds;
    struct consensus_holds followers = {.log_floor = g->snapshot_index};
    if (g->consensus != NULL) {
        consensus_holds(g->consensus, space_can_hold_log(n), n->now_ms, &followers);
    }
    update_snapshots(n, g, &followers);
    bool released = h->holds_log && followers.log_floor > h->log_floor;
    h->holds_log = followers.log_floor < g->snapshot_index;
    h->log_floor = followers.log_floor;
    if (released) {
        snapshot_trim(n);
    }
}

/* Returns the hold on `index` or, if there is none, the slot that is free or would become free first. */
static struct backup_hold *slot_for(struct snapshot_holds *h, uint64_t index)
{
    struct backup_hold *slot = &h->backups[0];
    for (uint32_t i = 0; i < BACKUP_HOLDS_MAX; i++) {
        if (h->backups[i].index == index) {
            return &h->backups[i];
        }
        slot = h->backups[i].until_ms < slot->until_ms ? &h->backups[i] : slot;
    }
    return slot;
}

struct backup_hold *snapshot_hold_for_backup(struct node *n, struct node_group *g, uint64_t index)
{
    struct backup_hold *hold = slot_for(&g->holds, index);
    const struct checkpoint_snapshot *description =
        g->checkpoints != NULL ? checkpoint_find_snapshot(g->checkpoints, index) : NULL;
    if (index == 0 ||
        (hold->index != index && (index != g->snapshot_index || (g->checkpoints != NULL && description == NULL)))) {
        return NULL;
    }
    if (hold->index != index) {
        end_hold(hold);
        hold->index = index;
        hold->description = description != NULL ? checkpoint_snapshot_copy(description) : NULL;
    }
    hold->until_ms = n->now_ms + SNAPSHOT_HOLD_MS;
    return hold;
}

void snapshot_hold_finished(const struct node *n, struct node_group *g, uint64_t index)
{
    struct backup_hold *hold = slot_for(&g->holds, index);
    if (hold->index == index && hold->readers > 1) {
        hold->readers--;
    } else if (hold->index == index) {
        hold->until_ms = n->now_ms + FINISHED_HOLD_MS;
    }
}

bool snapshot_is_held(const struct snapshot_holds *h, uint64_t index)
{
    for (size_t at = 0; at < h->indexes.len; at += sizeof index) {
        if (le64_get(h->indexes.ptr + at) == index) {
            return true;
        }
    }
    return false;
}

void snapshot_holds_fini(struct snapshot_holds *h)
{
    for (uint32_t i = 0; i < BACKUP_HOLDS_MAX; i++) {
        end_hold(&h->backups[i]);
    }
    buf_fini(&h->indexes);
}
