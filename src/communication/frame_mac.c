/* Computes a frame's MAC as in RFC 8439, without the encryption: Poly1305 under a one-time key, which is the first
 * ChaCha20 block for the frame's number. This is several times as fast as keyed BLAKE2b. A frame that is replayed,
 * reordered or moved to another link fails verification. */
#include "communication/frame_mac.h"

#include "utils/buf.h"

#include <sodium.h>

_Static_assert(FRAME_MAC_BYTES == crypto_onetimeauth_BYTES && FRAME_KEY_BYTES == crypto_stream_chacha20_ietf_KEYBYTES,
               "Poly1305, ChaCha20");
_Static_assert(FRAME_KEY_BYTES == crypto_auth_hmacsha256_BYTES, "the key is an HMAC-SHA-256");

void frame_mac_init(struct frame_mac *c, slice_t secret, uint32_t from, uint32_t to, uint64_t nonce_from,
                    uint64_t nonce_to)
{
    struct buf b = {0};
    buf_append_str(&b, "synaxis frames");
    buf_put_u32(&b, from);
    buf_put_u32(&b, to);
    buf_put_u64(&b, nonce_from);
    buf_put_u64(&b, nonce_to);
    crypto_auth_hmacsha256_state st;
    crypto_auth_hmacsha256_init(&st, secret.ptr, secret.len);
    crypto_auth_hmacsha256_update(&st, b.ptr, b.len);
    crypto_auth_hmacsha256_final(&st, c->key);
    buf_fini(&b);
    c->frames = 0;
    c->on = true;
}

/* Advances the frame counter and derives the Poly1305 key for that frame. */
static void one_time_key(struct frame_mac *c, uint8_t key[crypto_onetimeauth_KEYBYTES])
{
    uint8_t nonce[crypto_stream_chacha20_ietf_NONCEBYTES] = {0};
    le64_put(nonce, ++c->frames);
    crypto_stream_chacha20_ietf(key, crypto_onetimeauth_KEYBYTES, nonce, c->key);
}

void frame_mac_compute(struct frame_mac *c, slice_t body, uint8_t mac[FRAME_MAC_BYTES])
{
    uint8_t key[crypto_onetimeauth_KEYBYTES];
    one_time_key(c, key);
    crypto_onetimeauth(mac, body.ptr, body.len, key);
}

bool frame_mac_verify(struct frame_mac *c, slice_t *body)
{
    uint8_t key[crypto_onetimeauth_KEYBYTES];
    if (body->len < FRAME_MAC_BYTES) {
        return false;
    }
    one_time_key(c, key);
    body->len -= FRAME_MAC_BYTES;
    return crypto_onetimeauth_verify(body->ptr + body->len, body->ptr, body->len, key) == 0;
}
