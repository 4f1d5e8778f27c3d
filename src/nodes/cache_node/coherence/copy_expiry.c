/* Computes and stores the refresh times of copies (copy_expiry.h). */
#include "nodes/cache_node/coherence/copy_expiry.h"

#include "utils/compare.h"
#include "utils/mutant.h"

/* An eighth covers the drift of two clocks, but not in a short TTL, because both clocks are rounded down. */
enum { ROUNDING_MS = 2 };

uint64_t copy_refresh_ms(uint64_t from_ms, uint64_t expire_ms)
{
    uint64_t margin_ms = minus_or_zero(expire_ms, from_ms) / 8 + ROUNDING_MS;
    return MUTANT("COPY_TTL") ? expire_ms : minus_or_zero(expire_ms, margin_ms);
}

void copy_store(struct lines *s, struct line *l, const struct cache_item *item, uint64_t from_ms)
{
    uint64_t refresh_ms = copy_refresh_ms(from_ms, item->expire_ms);
    if ((l->bits & LINE_DUE) && item->expire_ms <= lines_item(l).expire_ms) {
        refresh_ms = min_u64(refresh_ms, copy_stored_refresh_ms(l));
    }
    lines_put(s, l, item);
    if (l->bits & LINE_DUE) {
        le64_put(line_block(l) + l->key_len + LINE_REFRESH_AT, refresh_ms);
    }
}
