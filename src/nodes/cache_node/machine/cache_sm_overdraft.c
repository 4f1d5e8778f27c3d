/* Implements cache_sm_overdraft.h. */
#include "nodes/cache_node/machine/cache_sm_overdraft.h"

#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "utils/compare.h"

void cache_sm_begin_overdraft(struct cache_sm *m, uint32_t database)
{
    uint64_t *start = &m->overdrafts[OVERDRAFT_ROW][database], now = 1 + cache_sm_database_bytes(m, database);
    *start = *start != 0 ? min_u64(*start, now) : now;
}

uint64_t cache_sm_overdrawn_bytes(const struct cache_sm *m, uint32_t database)
{
    uint64_t start = m->overdrafts[OVERDRAFT_ROW][database];
    if (start == 0) {
        return 0;
    }
    uint64_t grown = minus_or_zero(cache_sm_database_bytes(m, database), start - 1);
    return min_u64(grown, max_u64(cache_sm_quota_excess(m, database, 0), sm_shortage(m, 0)));
}

uint64_t cache_sm_overshoot(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    uint64_t size = tenant_overdraft(m->overdrafts[OVERDRAFT_ROW][database]);
    uint64_t beyond_limit = max_u64(cache_sm_quota_excess(m, database, bytes), sm_shortage(m, bytes));
    return minus_or_zero(min_u64(cache_sm_overdrawn_bytes(m, database) + bytes, beyond_limit), size);
}

bool cache_sm_could_hold(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    uint64_t rest = minus_or_zero(bytes, tenant_overdraft(cache_sm_database_bytes(m, database)));
    uint64_t quota = sm_quota_of(m, database), limit = sm_node_limit(m);
    return (quota == 0 || rest <= quota) && (limit == 0 || rest <= limit);
}

bool cache_sm_exceeds_whole_limit(const struct cache_sm *m, uint32_t database, uint64_t bytes)
{
    uint64_t quota = sm_quota_of(m, database);
    uint64_t limit = m->node.limit == 0 && cache_sm_bound_is_provisional(m) ? 0 : sm_node_limit(m);
    return (quota != 0 && bytes > quota) || (limit != 0 && bytes > limit);
}

enum tenant_level cache_sm_overdraft_level(const struct cache_sm *m, uint32_t database)
{
    uint64_t drawn = cache_sm_overdrawn_bytes(m, database);
    uint64_t size = tenant_overdraft(m->overdrafts[OVERDRAFT_ROW][database]);
    if (drawn < size / 2 || cache_sm_fits(m, database, 1)) {
        return LEVEL_AMPLE;
    }
    return drawn < size ? LEVEL_HALF_DRAWN : LEVEL_OVERDRAWN;
}

uint64_t sm_overdrafts_digest(const struct cache_sm *m)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < OVERDRAFT_ROWS * DATABASES; i++) {
        sum += m->overdrafts[i / DATABASES][i % DATABASES] * (2 * i + 1);
    }
    return sum;
}

void sm_overdrafts_save(struct cache_sm *m)
{
    struct buf *out = &m->snap_writer.out;
    for (uint8_t i = 0; i < OVERDRAFT_ROWS * DATABASES; i++) {
        if (m->overdrafts[i / DATABASES][i % DATABASES] != 0) {
            size_t at = record_begin(out, REC_OVERDRAFT);
            buf_put_u8(out, i);
            buf_put_u64(out, m->overdrafts[i / DATABASES][i % DATABASES]);
            record_end(out, at);
        }
    }
}

bool sm_overdraft_restore(struct cache_sm *m, struct reader *r)
{
    uint8_t i = reader_u8(r);
    if (i >= OVERDRAFT_ROWS * DATABASES) {
        return false;
    }
    m->overdrafts[i / DATABASES][i % DATABASES] = reader_u64(r);
    return reader_done(r);
}
