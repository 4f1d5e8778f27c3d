/* Encodes and decodes the values of a page of keys (scan_values.h). */
#include "nodes/cache_node/scan_values.h"

enum {
    /* A string is left out unless it is shorter than this. */
    SHORT_BYTES = 1024,
    /* The values end when they and the keys have reached this size. */
    PAGE_BYTES = 1024 * 1024,
};

static void put_value(struct buf *out, const struct cache_sm *m, uint64_t now_ms, slice_t key)
{
    struct cache_item item;
    struct store_position position;
    cache_sm_read(m, key, now_ms, &item, &position);
    bool is_short = item.exists && item.type == 0 && !item.large && item.value.len < SHORT_BYTES;
    if (is_short && (item.expire_ms == 0 || (item.expire_ms > now_ms && item.expire_ms - now_ms <= INT64_MAX))) {
        buf_put_u64(out, item.expire_ms == 0 ? UINT64_MAX : item.expire_ms - now_ms);
        buf_put_bytes(out, item.value);
    } else {
        buf_put_u64(out, 0);
    }
}

void scan_values_put(const struct cache_sm *m, uint64_t now_ms, struct buf *reply, size_t keys_at)
{
    struct buf values = {0};
    struct reader in = reader_of(slice_of(reply->ptr + keys_at, reply->len - keys_at));
    while (reader_left(&in) > 0 && reply->len + values.len < PAGE_BYTES) {
        slice_t keys[STORE_PREFETCH_KEYS];
        uint32_t n = 0;
        while (n < STORE_PREFETCH_KEYS && reader_left(&in) > 0) {
            keys[n++] = reader_bytes(&in);
        }
        cache_sm_prefetch(m, keys, n);
        for (uint32_t i = 0; i < n; i++) {
            put_value(&values, m, now_ms, keys[i]);
        }
    }
    buf_append_slice(reply, buf_slice(&values));
    buf_fini(&values);
}

bool scan_values_next(struct reader *in, slice_t *value, int64_t *ttl_ms)
{
    *ttl_ms = (int64_t)reader_u64(in);
    *value = *ttl_ms != 0 ? reader_bytes(in) : SLICE_NONE;
    return *ttl_ms != 0 && in->ok;
}
