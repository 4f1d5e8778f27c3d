/* Implements engine_caches.h. */
#include "nodes/replicated/engine/engine_caches.h"

#include "nodes/replicated/command_row.h"
#include "utils/alloc.h"
#include "utils/assert.h"

#include <stdlib.h>

enum { RINGS_MAX = 64, RING_POINTS_MAX = 16384, PARTITION_POINTS_MIN = 16 };

/* The length and four letters tell nearly all commands apart. A name has at least two letters. */
static uint32_t name_slot(slice_t name)
{
    const uint8_t letters[] = {name.ptr[0], name.ptr[1], name.ptr[name.len / 2], name.ptr[name.len - 1]};
    return (((le32_get(letters) | 0x20202020u) + (uint32_t)name.len * 0x1f3u) * 0x9e3779b1u >> 16) %
           ENGINE_COMMAND_SLOTS;
}

const struct command *engine_caches_find_command(struct engine_caches *e, slice_t name)
{
    const struct command *cmd;
    for (uint32_t i = 0; !e->is_indexed && (cmd = command_at(i)) != NULL; i++) {
        uint32_t at = name_slot(slice_str(cmd->name));
        while (e->commands[at] != NULL) {
            at = (at + 1) % ENGINE_COMMAND_SLOTS;
        }
        syn_assert(i < ENGINE_COMMAND_SLOTS / 2);
        e->commands[at] = cmd->exec != NULL ? cmd : NULL;
    }
    e->is_indexed = true;
    uint32_t at = name.len >= 2 ? name_slot(name) : 0;
    while (e->commands[at] != NULL && !slice_ieq(name, e->commands[at]->name)) {
        at = (at + 1) % ENGINE_COMMAND_SLOTS;
    }
    return e->commands[at];
}

uint32_t partition_rings_find(struct partition_rings *r, uint32_t virtual_nodes, uint32_t partitions, slice_t name)
{
    for (uint32_t i = 0; i < r->count; i++) {
        if (r->rings[i].nodes == partitions) {
            return ring_owner(&r->rings[i], name);
        }
    }
    if (r->count == RINGS_MAX) { /* Rings outlive their topics, and count against no budget. */
        ring_fini(&r->rings[partitions % RINGS_MAX]);
        r->rings[partitions % RINGS_MAX] = r->rings[--r->count];
    }
    r->rings = xreallocarray(r->rings, r->count + 1, sizeof *r->rings);
    uint32_t *ids = xmalloc(partitions * sizeof *ids), points = RING_POINTS_MAX / partitions;
    for (uint32_t i = 0; i < partitions; i++) {
        ids[i] = i;
    }
    points = points < PARTITION_POINTS_MIN ? PARTITION_POINTS_MIN : points;
    ring_init(&r->rings[r->count], ids, partitions, virtual_nodes < points ? virtual_nodes : points);
    free(ids);
    return ring_owner(&r->rings[r->count++], name);
}

void engine_caches_fini(struct engine_caches *e)
{
    for (uint32_t i = 0; i < e->rings.count; i++) {
        ring_fini(&e->rings.rings[i]);
    }
    free(e->rings.rings);
    free(e->hll_counts);
}
