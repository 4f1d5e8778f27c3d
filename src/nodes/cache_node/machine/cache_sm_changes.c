/* When keys last changed, by a hash that a few may share: for a WATCH of a key that is not there. The version of an
 * absent key says less: after FLUSHALL, and when many keys were deleted, all absent keys have a new one
 * (cache_sm_graves.c).
 *
 * From RULES_CHANGES on. What changed before is taken for a change of all keys. */
#include "nodes/cache_node/machine/cache_sm_internal.h"

#include "nodes/base_node/rules.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { PLACES = 4096, FLOOR = PLACES /* behind them: the least that is true of all */ };

static uint64_t *place(const struct cache_sm *m, slice_t key)
{
    return &m->changes[grave_hash(key) % PLACES];
}

void cache_sm_set_rules(struct cache_sm *m, uint32_t rules)
{
    m->rules = rules;
    if (rules < RULES_CHANGES || m->changes != NULL) {
        return;
    }
    m->changes = xcalloc(PLACES + 1, sizeof *m->changes);
    m->changes[FLOOR] = m->index;
}

void sm_changes_note(struct cache_sm *m, slice_t key, uint64_t version)
{
    uint64_t *at = m->changes != NULL ? place(m, key) : NULL;
    if (at != NULL && *at < version) {
        *at = version;
    }
}

bool sm_changed_after(struct cache_sm *m, slice_t key, uint64_t index)
{
    if (m->changes == NULL) {
        return sm_version(m, key, sm_cell(m, key)) > index;
    }
    return m->changes[FLOOR] > index || *place(m, key) > index;
}

/* Those that are 0 are left out: most of them, in a group that is hardly used. */
void sm_changes_save(struct cache_sm *m)
{
    struct buf *out = &m->cut.out;
    if (m->changes == NULL) {
        return;
    }
    size_t at = record_begin(out, REC_CHANGES);
    buf_put_u64(out, m->changes[FLOOR]);
    for (uint32_t i = 0; i < PLACES; i++) {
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
    uint64_t least = reader_u64(r);
    bool ok = r->ok && m->changes != NULL && least <= m->index;
    if (ok) {
        m->changes[FLOOR] = least;
    }
    while (ok && reader_left(r) > 0) {
        int32_t at = reader_u16(r);
        uint64_t index = reader_u64(r);
        ok = r->ok && at > before && at < PLACES && index > 0 && index <= m->index;
        if (ok) {
            m->changes[at] = index;
            before = at;
        }
    }
    return ok;
}
