/* Lets commands create large values and change them in place (cache_large.h; docs/internals/large-values.md). */
#include "nodes/cache_node/machine/cache_large_internal.h"

#include "utils/alloc.h"

#include <string.h>

struct cache_large *cache_sm_create_large(struct cache_sm *m, uint32_t group, bool editable)
{
    struct cache_larges *all = &m->larges;
    if (all->created_index != m->index) {
        all->created_index = m->index;
        all->created = all->published = 0;
    }
    uint64_t kind = (uint64_t)group << 48 | CACHE_LARGE_CREATED | (editable ? CACHE_LARGE_EDITABLE : 0);
    struct cache_large_ref id = {.origin = m->index};
    /* A cluster that was restored from a backup may repeat log indexes. */
    do {
        id.number = kind | ++all->created;
    } while (sm_large_find(m, &id) != NULL);
    struct cache_large *l = sm_large_new(m, &id, REFERENCED);
    l->serial = all->created;
    return l;
}

void cache_sm_publish_larges(struct cache_sm *m)
{
    m->larges.published = m->larges.created;
}

bool sm_large_may_have_readers(const struct cache_sm *m, const struct cache_large *l)
{
    bool is_unpublished = l->id.origin == m->larges.created_index && l->serial > m->larges.published;
    return !l->superseded && !is_unpublished && cache_large_is_streamed(&l->id);
}

struct cache_large_ref cache_large_ref_of(const struct cache_large *l)
{
    return l->id;
}

bool cache_large_is_shared(const struct cache_large *l)
{
    return l->keys > 1;
}

/* Lengthens the last part, and returns its new bytes. Doubling the capacity keeps repeated appends linear. */
static uint8_t *extend_last_part(struct cache_sm *m, struct cache_large *l, uint32_t more, uint32_t part_bytes)
{
    struct part *p = l->parts[l->n - 1].part;
    uint32_t len = p->len + more;
    if (len > p->capacity) {
        uint32_t capacity = len < part_bytes / 2 ? 2 * len : part_bytes;
        p = l->parts[l->n - 1].part = xreallocarray(p, 1, sizeof *p + capacity);
        p->capacity = capacity;
    }
    p->len = len;
    l->id.bytes += more;
    m->larges.bytes += more;
    return p->bytes + len - more;
}

void cache_sm_extend_large(struct cache_sm *m, struct cache_large *l, const uint8_t *bytes, uint64_t len)
{
    uint32_t part_bytes = (uint32_t)bound_of(m->larges.bounds, BOUND_STRING_BYTES) / 4;
    for (uint64_t done = 0; done < len;) {
        uint32_t used = l->n > 0 ? l->parts[l->n - 1].part->len : part_bytes;
        uint32_t room = used < part_bytes ? part_bytes - used : part_bytes;
        uint32_t n = len - done < room ? (uint32_t)(len - done) : room;
        uint8_t *to = used < part_bytes ? extend_last_part(m, l, n, part_bytes) : sm_large_add(m, l, l->id.bytes, n);
        if (bytes != NULL) {
            memcpy(to, bytes + done, n);
        } else {
            memset(to, 0, n);
        }
        done += n;
    }
}

/* Whether a value has other holders differs between replicas, so both branches must leave the same parts. */
void cache_sm_move_large(struct cache_sm *m, struct cache_large *to, struct cache_large *from)
{
    syn_assert(to->n == 0 && from->keys == 1);
    from->superseded = true;
    if (atomic_load(&from->holders) > 1) {
        for (uint32_t i = 0; i < from->n; i++) {
            const struct part *p = from->parts[i].part;
            memcpy(sm_large_add(m, to, to->id.bytes, p->len), p->bytes, p->len);
        }
        return;
    }
    to->parts = from->parts;
    to->n = from->n;
    to->cap = from->cap;
    to->id.bytes = from->id.bytes;
    from->parts = NULL;
    from->n = from->cap = 0;
    from->id.bytes = 0;
}

void cache_large_write(struct cache_large *l, uint64_t at, slice_t bytes)
{
    for (size_t done = 0; done < bytes.len;) {
        slice_t room = cache_large_bytes(l, at + done);
        size_t n = bytes.len - done < room.len ? bytes.len - done : room.len;
        memcpy((uint8_t *)(uintptr_t)room.ptr, bytes.ptr + done, n);
        done += n;
    }
}
