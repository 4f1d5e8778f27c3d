/* Implements tenant_rule.h. */
#include "nodes/state_machine/tenant_rule.h"

enum { RESERVE_DIVISOR = 16, EXEMPT_DIVISOR = 256, SCARCE_DIVISOR = 8, QUOTA_MARGIN_DIVISOR = 32 };

struct tenant_budget tenant_memory_budget(uint64_t limit, const uint64_t used[DATABASES])
{
    struct tenant_budget b = {.limit = limit, .reserve = limit / RESERVE_DIVISOR, .exempt = limit / EXEMPT_DIVISOR};
    for (uint32_t db = 0; db < DATABASES; db++) {
        b.total += used[db];
        b.largest = used[db] > b.largest ? used[db] : b.largest;
    }
    return b;
}

/* Solves the rule for the database's own use. */
static uint64_t shared_limit(struct tenant_budget b, uint64_t used)
{
    uint64_t others = b.total > used ? b.total - used : 0, as_largest = b.limit > others ? b.limit - others : 0;
    if (used >= b.largest || as_largest >= b.largest) {
        return as_largest;
    }
    unsigned __int128 end = (unsigned __int128)b.limit + b.reserve, divisor = (unsigned __int128)b.largest + b.reserve;
    return end > others ? (uint64_t)(((end - others) * b.largest + divisor - 1) / divisor) : 0;
}

uint64_t tenant_limit(struct tenant_budget budget, uint64_t used, uint64_t quota)
{
    uint64_t limit = budget.limit != 0 ? shared_limit(budget, used) : UINT64_MAX;
    limit = limit > budget.exempt ? limit : budget.exempt;
    return quota != 0 && quota < limit ? quota : limit;
}

static enum tenant_level level_without_margin(struct tenant_budget b, uint64_t used, uint64_t quota)
{
    if (used >= tenant_limit(b, used, quota)) {
        return LEVEL_FULL;
    }
    b.reserve += b.limit / SCARCE_DIVISOR;
    b.limit -= b.limit / SCARCE_DIVISOR;
    return used >= tenant_limit(b, used, quota - quota / SCARCE_DIVISOR) ? LEVEL_SCARCE : LEVEL_AMPLE;
}

enum tenant_level tenant_level(struct tenant_budget budget, uint64_t used, uint64_t quota, enum tenant_level previous)
{
    enum tenant_level level = level_without_margin(budget, used, quota);
    if (level >= previous) {
        return level;
    }
    budget.total += budget.reserve / 2;
    level = level_without_margin(budget, used, quota - quota / QUOTA_MARGIN_DIVISOR);
    return level < previous ? level : previous;
}

const char *tenant_resource_name(enum tenant_resource resource)
{
    static const char *const NAMES[RESOURCE_COUNT] = {"keys", "queues", "locks", "disk"};
    return NAMES[resource];
}

/* Removes the CRLF that ends an error, and returns it. Returns an empty string if there is none. */
static const char *take_line_end(struct buf *error)
{
    bool ends_line = error->len >= 2 && memcmp(error->ptr + error->len - 2, "\r\n", 2) == 0;
    error->len -= ends_line ? 2 : 0;
    return ends_line ? "\r\n" : "";
}

void tenant_put_refusal(struct buf *error, uint32_t database, enum tenant_resource resource)
{
    const char *end = take_line_end(error);
    buf_printf(error, " (database %u, %s)%s", database, tenant_resource_name(resource), end);
}

void tenant_put_oversize(struct buf *error, bool is_transaction)
{
    const char *end = take_line_end(error);
    buf_printf(error, "; the %s is larger than that whole limit%s", is_transaction ? "transaction" : "write", end);
}
