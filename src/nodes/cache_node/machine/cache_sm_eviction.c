/* Samples the keys of a store, and frees what it can spare before any key is evicted (cache_sm_eviction.h). */
#include "nodes/cache_node/machine/cache_sm_eviction.h"

#include "nodes/cache_node/machine/cache_sm_internal.h"

struct sampler {
    void (*visit)(void *, const struct sampled_key *);
    void *arg;
};

static void sample_cell(void *arg, struct cell *c)
{
    const struct sampler *s = arg;
    if (c->key_bits & CELL_EXISTS) {
        s->visit(s->arg, &(struct sampled_key){cell_key(c), c->version, cell_expire_ms(c), cell_cost(c)});
    }
}

uint64_t cache_sm_sample(const struct cache_sm *m, uint32_t database, uint64_t cursor,
                         void (*visit)(void *, const struct sampled_key *), void *arg)
{
    struct sampler s = {visit, arg};
    return database < DATABASES ? table_walk(m->tables.of[database], cursor, sample_cell, &s)
                                : tables_walk(&m->tables, cursor, sample_cell, &s);
}

bool cache_sm_shrink_to(struct cache_sm *m, uint64_t bytes)
{
    while (cache_sm_usage(m).bytes + m->stales.bytes > bytes) {
        if (!sm_stale_give_way(m) && !sm_large_evict_oldest(m)) {
            return false;
        }
    }
    return true;
}
