/* Numbers the groups of a resharded cluster (shard_map.h). Stored data depends on these functions, so their results
 * must never change. */
#include "utils/placement/shard_map.h"

#include "utils/database.h"
#include "utils/hash_ring.h"

bool shard_map_parse(slice_t text, uint32_t groups, struct shard_map *out)
{
    struct shard_map m = {0};
    bool ok = true;
    for (size_t i = 0; i < text.len && ok; i++) {
        uint32_t *count = &m.shards[m.n_splits], digit = (uint32_t)text.ptr[i] - '0';
        if (text.ptr[i] == '>' && m.n_splits < SHARD_SPLITS_MAX) {
            m.n_splits++;
        } else {
            *count = *count * 10 + digit;
            ok = digit < 10 && *count > 0 && *count <= groups && *count <= RING_SLOTS;
        }
    }
    for (uint32_t i = 0; i < m.n_splits && ok; i++) {
        ok = m.shards[i] > 0 && m.shards[i + 1] > m.shards[i] && m.shards[i + 1] % m.shards[i] == 0;
    }
    m.original_groups = groups - (m.shards[m.n_splits] - m.shards[0]);
    ok = ok && m.n_splits > 0 && (m.shards[0] == 1 || m.shards[0] == m.original_groups);
    *out = ok ? m : (struct shard_map){0};
    return ok;
}

void shard_map_format(const struct shard_map *m, struct buf *out)
{
    for (uint32_t i = 0; i <= m->n_splits; i++) {
        buf_printf(out, "%s%u", i > 0 ? ">" : "", m->shards[i]);
    }
}

static uint32_t groups_after(const struct shard_map *m, uint32_t splits)
{
    return m->original_groups + m->shards[splits] - m->shards[0];
}

/* Returns the group of a shard, which is numbered as it was after so many splits. */
static uint32_t group_of_shard(const struct shard_map *m, uint32_t shard, uint32_t splits)
{
    for (; splits > 0; splits--) {
        uint32_t parts = m->shards[splits] / m->shards[splits - 1], part = shard % parts;
        shard /= parts;
        if (part > 0) {
            return groups_after(m, splits - 1) + shard * (parts - 1) + part - 1;
        }
    }
    return shard;
}

uint32_t shard_map_follow(const struct shard_map *m, uint32_t original, slice_t name)
{
    if (original >= m->shards[0] || database_of(name) != 0) {
        return original;
    }
    /* In the group of the name's own slot this gives the shard of that slot. A topic has partitions in other groups
     * too, and those go to the corresponding part of their group. */
    uint32_t shards = m->shards[m->n_splits], parts = shards / m->shards[0];
    return group_of_shard(m, original * parts + name_group(name, shards) % parts, m->n_splits);
}

uint32_t shard_map_ancestor(const struct shard_map *m, uint32_t group, uint32_t splits)
{
    for (uint32_t i = m->n_splits; i > splits; i--) {
        uint32_t first_added = groups_after(m, i - 1);
        if (group >= first_added) {
            group = group_of_shard(m, (group - first_added) / (m->shards[i] / m->shards[i - 1] - 1), i - 1);
        }
    }
    return group;
}
