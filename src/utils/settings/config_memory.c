/* Fits the defaults of the memory limits into the memory that the process may use (docs/sizing.md, "Memory").
 *
 * Keys get half of it, and the process itself a fixed amount. The other limits divide the spare memory that remains,
 * and leave room for peaks: a request and its reply take up to SCRIPT_MEMORY besides its temporary data, and the
 * replies of one turn can exceed CLIENT_MEMORY. */
#include "utils/config_internal.h"

#include "utils/assert.h"
#include "utils/compare.h"

#include <inttypes.h>
#include <stdio.h>

/* A member's own memory is mostly recent log entries and request IDs, which a gateway does not have. */
enum { MEMBER_OWN_MIB = 128, GATEWAY_OWN_MIB = 32, REQUEST_MIB_MIN = 16 };

/* Lowers the default of a setting to `mib`. The default in the table of settings is thus its maximum. */
static void cap_default(struct loading *l, enum setting s, uint64_t mib)
{
    char text[32];
    if (mib << 20 < config_number(l->c, s)) {
        snprintf(text, sizeof text, "%" PRIu64 "mb", max_u64(mib, 1));
        bool ok = config_set(l, s, slice_str(text), FROM_DEFAULT, "default");
        syn_assert(ok);
    }
}

void config_fit_to_memory(struct loading *l)
{
    uint64_t mib = l->in->memory_bytes >> 20;
    if (mib == 0) {
        return;
    }
    cap_default(l, SETTING_CACHE_MEMORY, mib / 2);
    bool is_gateway = l->in->is_gateway;
    uint64_t taken = is_gateway ? GATEWAY_OWN_MIB : MEMBER_OWN_MIB + (config_number(l->c, SETTING_CACHE_MEMORY) >> 20);
    uint64_t spare = max_u64(mib - min_u64(mib, taken), mib / 4);
    cap_default(l, SETTING_QUEUE_MEMORY, spare / 4);
    cap_default(l, SETTING_LOCK_MEMORY, spare / 16);
    cap_default(l, SETTING_CACHE_SIZE, spare / 32);
    cap_default(l, SETTING_SCRIPT_MEMORY, max_u64(spare / 7, REQUEST_MIB_MIN));
    cap_default(l, SETTING_CLIENT_MEMORY, max_u64(spare / (is_gateway ? 5 : 10), REQUEST_MIB_MIN));
}
