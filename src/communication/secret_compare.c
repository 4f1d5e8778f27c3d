/* Implements secret_compare.h. */
#include "communication/secret_compare.h"

#include "utils/assert.h"

#include <sodium.h>

void secret_compare_begin(struct secret_comparison *s, const char *const secrets[COMPARE_POINTS])
{
    for (size_t i = 0; i < COMPARE_POINTS; i++) {
        const char *secret = secrets[i][0] != '\0' ? secrets[i] : secrets[i - i % 2];
        uint8_t purpose[16] = "synaxis secret", hash[crypto_core_ristretto255_HASHBYTES], point[COMPARE_POINT_BYTES];
        purpose[15] = (uint8_t)(i / 2);
        crypto_generichash(hash, sizeof hash, (const uint8_t *)secret, strlen(secret), purpose, sizeof purpose);
        crypto_core_ristretto255_from_hash(point, hash);
        int failed = crypto_scalarmult_ristretto255(s->own[i], s->key, point);
        syn_assert(!failed);
    }
}

bool secret_compare_blind(const struct secret_comparison *s, slice_t points,
                          uint8_t out[COMPARE_POINTS][COMPARE_POINT_BYTES])
{
    bool ok = points.len == sizeof s->own;
    for (size_t i = 0; i < COMPARE_POINTS && ok; i++) {
        ok = crypto_scalarmult_ristretto255(out[i], s->key, points.ptr + i * COMPARE_POINT_BYTES) == 0;
    }
    return ok;
}
