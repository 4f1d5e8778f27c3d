/* Peer authentication; see peer_auth.h. The primitives are libsodium's. */
#include "communication/peer_auth.h"

#include <sodium.h>

_Static_assert(PEER_MAC_BYTES == crypto_auth_hmacsha256_BYTES, "the mac is an HMAC-SHA-256");
_Static_assert(PEER_EXCHANGE_BYTES == crypto_scalarmult_BYTES && PEER_EXCHANGE_BYTES == crypto_scalarmult_SCALARBYTES, "X25519");
_Static_assert(PEER_SIGNED_BYTES == PEER_EXCHANGE_BYTES + crypto_sign_BYTES, "Ed25519");

slice_t peer_hello_mac(const struct peer_hello *h)
{
    return h->mac.len == PEER_MAC_BYTES || h->mac.len == PEER_MAC_BYTES + PEER_SIGNED_BYTES ? slice_of(h->mac.ptr, PEER_MAC_BYTES) : SLICE_NONE;
}

slice_t peer_hello_signed(const struct peer_hello *h)
{
    size_t before = peer_hello_mac(h).len;
    return h->mac.len == before + PEER_SIGNED_BYTES ? slice_of(h->mac.ptr + before, PEER_SIGNED_BYTES) : SLICE_NONE;
}

/* All that a HELLO says, and to whom. */
static void put_hello(struct buf *b, const char *purpose, const struct peer_hello *h, uint64_t receiver_nonce)
{
    buf_append_str(b, purpose);
    buf_put_u32(b, h->version);
    buf_put_u64(b, h->cluster_key);
    buf_put_u64(b, h->cluster_id);
    buf_put_u32(b, h->node);
    buf_put_u32(b, h->to);
    buf_put_u64(b, h->uuid);
    buf_put_u64(b, h->incarnation);
    buf_put_u8(b, h->fresh);
    buf_put_bytes(b, h->name);
    buf_put_bytes(b, h->client_host);
    buf_put_u32(b, h->resp_port);
    buf_put_u32(b, h->http_port);
    buf_put_u64(b, h->nonce);
    buf_put_u64(b, receiver_nonce);
}

static void hmac(slice_t key, const struct buf *b, uint8_t out[crypto_auth_hmacsha256_BYTES])
{
    crypto_auth_hmacsha256_state st;
    crypto_auth_hmacsha256_init(&st, key.ptr, key.len);
    crypto_auth_hmacsha256_update(&st, b->ptr, b->len);
    crypto_auth_hmacsha256_final(&st, out);
}

void peer_mac(slice_t secret, const struct peer_hello *h, uint64_t receiver_nonce, uint8_t out[PEER_MAC_BYTES])
{
    struct buf b = {0};
    put_hello(&b, "synaxis hello", h, receiver_nonce);
    hmac(secret, &b, out);
    buf_fini(&b);
}

bool peer_mac_valid(slice_t secret, const struct peer_hello *h, uint64_t our_nonce)
{
    uint8_t want[PEER_MAC_BYTES];
    peer_mac(secret, h, our_nonce, want);
    slice_t mac = peer_hello_mac(h);
    return mac.len > 0 && sodium_memcmp(want, mac.ptr, PEER_MAC_BYTES) == 0;
}

uint64_t peer_nonce_hint(slice_t secret, uint64_t nonce)
{
    static const uint64_t HINT = 0x1ffe;
    struct buf b = {0};
    uint8_t mac[crypto_auth_hmacsha256_BYTES];
    buf_append_str(&b, "synaxis which secret");
    buf_put_u64(&b, nonce & ~HINT);
    hmac(secret, &b, mac);
    buf_fini(&b);
    return (nonce & ~HINT) | (le32_get(mac) & HINT);
}

void peer_exchange_secret(const struct peer_keys *k, uint64_t uuid, uint64_t incarnation, uint64_t link, uint64_t nonce, uint8_t out[PEER_EXCHANGE_BYTES])
{
    struct buf b = {0};
    buf_append_str(&b, "synaxis exchange");
    buf_put_u64(&b, uuid);
    buf_put_u64(&b, incarnation);
    buf_put_u64(&b, link);
    buf_put_u64(&b, nonce);
    hmac(slice_of(k->secret, sizeof k->secret), &b, out);
    buf_fini(&b);
}

void peer_sign(const struct peer_keys *k, const struct peer_hello *h, uint64_t receiver_nonce, const uint8_t exchange[PEER_EXCHANGE_BYTES],
               uint8_t out[PEER_SIGNED_BYTES])
{
    struct buf b = {0};
    crypto_scalarmult_base(out, exchange);
    put_hello(&b, "synaxis link", h, receiver_nonce);
    buf_append(&b, out, PEER_EXCHANGE_BYTES);
    crypto_sign_detached(out + PEER_EXCHANGE_BYTES, NULL, b.ptr, b.len, k->secret);
    buf_fini(&b);
}

const uint8_t *peer_signed_by(const struct peer_public_keys *p, const struct peer_hello *h, uint64_t our_nonce, const uint8_t exchange[PEER_EXCHANGE_BYTES],
                              uint8_t shared[PEER_EXCHANGE_BYTES])
{
    slice_t s = peer_hello_signed(h);
    struct buf b = {0};
    const uint8_t *by = NULL;
    if (s.len == 0) {
        return NULL;
    }
    put_hello(&b, "synaxis link", h, our_nonce);
    buf_append(&b, s.ptr, PEER_EXCHANGE_BYTES);
    for (uint32_t i = 0; i < p->n && by == NULL; i++) {
        by = crypto_sign_verify_detached(s.ptr + PEER_EXCHANGE_BYTES, b.ptr, b.len, p->keys[i]) == 0 ? p->keys[i] : NULL;
    }
    buf_fini(&b);
    return by != NULL && crypto_scalarmult(shared, exchange, s.ptr) == 0 ? by : NULL;
}

bool secret_equal(slice_t a, slice_t b)
{
    uint8_t ha[crypto_hash_sha256_BYTES], hb[crypto_hash_sha256_BYTES];
    crypto_hash_sha256(ha, a.ptr, a.len);
    crypto_hash_sha256(hb, b.ptr, b.len);
    return sodium_memcmp(ha, hb, sizeof ha) == 0;
}
