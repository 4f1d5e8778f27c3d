/* Proof that a peer is who its HELLO says: an HMAC-SHA-256 (RFC 2104, FIPS 198-1) under PEER_SECRET, or a signature by its own key. Both are over
 * the HELLO and our nonce. What they also give is the secret of the link's frame codes (frame_mac.h). Pure. */
#ifndef SYN_COMMUNICATION_PEER_AUTH_H
#define SYN_COMMUNICATION_PEER_AUTH_H

#include "communication/messages.h"
#include "communication/peer_keys.h"

/* HELLO's field `mac` has a mac, a signed key exchange, or the one behind the other. */
enum { PEER_MAC_BYTES = 32, PEER_EXCHANGE_BYTES = 32, PEER_SIGNED_BYTES = PEER_EXCHANGE_BYTES + 64 };
slice_t peer_hello_mac(const struct peer_hello *h);    /* empty: it has none */
slice_t peer_hello_signed(const struct peer_hello *h); /* likewise */

/* The mac that the sender of h owes to a receiver whose nonce it was shown. */
void peer_mac(slice_t secret, const struct peer_hello *h, uint64_t receiver_nonce, uint8_t out[PEER_MAC_BYTES]);
/* Constant time in the mac. */
bool peer_mac_valid(slice_t secret, const struct peer_hello *h, uint64_t our_nonce);

/* Says in a nonce under which secret its sender will prove itself, to who knows that secret: 12 of its bits are made of the others. The lowest stays. */
uint64_t peer_nonce_hint(slice_t secret, uint64_t nonce);

/* A secret for one key exchange (X25519). It comes from the node's key and what no two links of it have in common, since a node has no other dice
 * that a peer cannot foresee. */
void peer_exchange_secret(const struct peer_keys *k, uint64_t uuid, uint64_t incarnation, uint64_t link, uint64_t nonce, uint8_t out[PEER_EXCHANGE_BYTES]);
/* The signed key exchange that the sender of h owes to a receiver whose nonce it was shown. */
void peer_sign(const struct peer_keys *k, const struct peer_hello *h, uint64_t receiver_nonce, const uint8_t exchange[PEER_EXCHANGE_BYTES],
               uint8_t out[PEER_SIGNED_BYTES]);
/* The one of these keys that signed it, or NULL; then `shared` is what only the two ends know. */
const uint8_t *peer_signed_by(const struct peer_public_keys *p, const struct peer_hello *h, uint64_t our_nonce, const uint8_t exchange[PEER_EXCHANGE_BYTES],
                              uint8_t shared[PEER_EXCHANGE_BYTES]);

/* Compares secrets in time that depends on the lengths of neither's common part (passwords, I14). */
bool secret_equal(slice_t a, slice_t b);

#endif
