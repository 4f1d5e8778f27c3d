/* Records the log index of the last change per hash bucket of key names, so that WATCH works on absent keys. An absent
 * key's version is too coarse for that: FLUSHALL, or many deletions, raise it for all absent keys (cache_sm_graves.c),
 * which would abort unrelated transactions.
 *
 * The table is created when the cluster version reaches FEATURE_ABSENT_KEY_CHANGES. Earlier changes are unknown, so
 * every key counts as changed at that log index. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "nodes/replicated/cluster_features.h"
#include "utils/alloc.h"

/* The extra slot changes[FLOOR] holds the log index at which the table was created. */
enum { BUCKETS = 4096, FLOOR = BUCKETS };

static uint64_t *bucket(const struct cache_sm *m, slice_t key)
{
    return &m->changes[grave_hash(key) % BUCKETS];
}

void cache_sm_set_version(struct cache_sm *m, uint32_t cluster_version)
{
    m->cluster_version = cluster_version;
    if (cluster_version < FEATURE_ABSENT_KEY_CHANGES || m->changes != NULL) {
        return;
    }
    m->changes = xcalloc(BUCKETS + 1, sizeof *m->changes);
    m->changes[FLOOR] = m->index;
}

void sm_changes_note(struct cache_sm *m, slice_t key, uint64_t version)
{
    uint64_t *at = m->changes != NULL ? bucket(m, key) : NULL;
    if (at != NULL && *at < version) {
        *at = version;
    }
}

bool sm_changed_after(const struct cache_sm *m, slice_t key, uint64_t index)
{
    if (m->changes == NULL) {
        return sm_version(m, key, sm_cell(m, key)) > index;
    }
    return m->changes[FLOOR] > index || *bucket(m, key) > index;
}

/* Writes the table to the snapshot. Buckets that are 0 are omitted, which is most of them in a lightly used group. */
void sm_changes_save(struct cache_sm *m)
{
    struct buf *out = &m->snap_writer.out;
    if (m->changes == NULL) {
        return;
    }
    size_t at = record_begin(out, REC_CHANGES);
    buf_put_u64(out, m->changes[FLOOR]);
    for (uint32_t i = 0; i < BUCKETS; i++) {
        if (m->changes[i] != 0) {
            buf_put_u16(out, (uint16_t)i);
            buf_put_u64(out, m->changes[i]);
        }
    }
    record_end(out, at);
}

bool sm_changes_restore(struct cache_sm *m, struct reader *r)
{
    int32_t before = -1;
    uint64_t floor_index = reader_u64(r);
    bool ok = r->ok && m->changes != NULL && floor_index <= m->index;
    if (ok) {
        m->changes[FLOOR] = floor_index;
    }
    while (ok && reader_left(r) > 0) {
        int32_t at = reader_u16(r);
        uint64_t index = reader_u64(r);
        ok = r->ok && at > before && at < BUCKETS && index > 0 && index <= m->index;
        if (ok) {
            m->changes[at] = index;
            before = at;
        }
    }
    return ok;
}
