/* Signs and verifies lock operations with Ed25519 (RFC 8032). The seed of the key pair is the BLAKE2b-256 hash of the
 * client's secret. See lock_signature.h. */
#include "nodes/lock_manager/machine/lock_signature.h"

#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/assert.h"

#include <sodium.h>

_Static_assert(LOCK_KEY_BYTES == crypto_sign_PUBLICKEYBYTES && LOCK_SIGNATURE_BYTES == crypto_sign_BYTES, "Ed25519");

void lock_op_encode_signed(struct buf *out, const struct lock_op *op, slice_t secret)
{
    static const uint8_t placeholder[LOCK_SIGNATURE_BYTES];
    struct lock_op with_key = *op;
    size_t at = out->len;
    if (secret.len == 0) {
        lock_op_encode(out, op);
        return;
    }
    with_key.key = slice_of(placeholder, LOCK_KEY_BYTES);
    with_key.signature = slice_of(placeholder, sizeof placeholder);
    lock_op_encode(out, &with_key);
    lock_op_sign(out->ptr + at, out->len - at, secret);
}

void lock_op_sign(uint8_t *op, size_t len, slice_t secret)
{
    static const uint8_t context[] = "synaxis lock";
    uint8_t seed[crypto_sign_SEEDBYTES], pair[crypto_sign_SECRETKEYBYTES];
    syn_assert(len > LOCK_KEY_BYTES + LOCK_SIGNATURE_BYTES);
    uint8_t *signature = op + len - LOCK_SIGNATURE_BYTES;
    crypto_generichash(seed, sizeof seed, secret.ptr, secret.len, context, sizeof context);
    crypto_sign_seed_keypair(signature - LOCK_KEY_BYTES, pair, seed);
    crypto_sign_detached(signature, NULL, op, (size_t)(signature - op), pair);
    sodium_memzero(seed, sizeof seed);
    sodium_memzero(pair, sizeof pair);
}

bool lock_op_verify(const struct lock_op *op)
{
    return crypto_sign_verify_detached(op->signature.ptr, op->signed_bytes.ptr, op->signed_bytes.len, op->key.ptr) == 0;
}

slice_t lock_op_idem(const struct lock_op *op, uint8_t scratch[LOCK_KEYED_IDEM_BYTES])
{
    if (op->key.len == 0 || op->idem.len == 0) {
        return op->idem;
    }
    memset(scratch, 0, LOCK_KEYED_IDEM_BYTES);
    scratch[0] = (uint8_t)op->idem.len;
    memcpy(scratch + 1, op->idem.ptr, op->idem.len);
    memcpy(scratch + 1 + LIMIT_IDEM_BYTES, op->key.ptr, LOCK_KEY_BYTES);
    return slice_of(scratch, LOCK_KEYED_IDEM_BYTES);
}
