/* The message authentication code (MAC) that ends each frame on an authenticated link between nodes. It proves that the
 * frame comes from the peer, is unmodified, and is the next in sequence (docs/internals/wire.md). This module does no
 * I/O. */
#ifndef SYN_COMMUNICATION_FRAME_MAC_H
#define SYN_COMMUNICATION_FRAME_MAC_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

/* The sizes of a MAC and of a link's key. */
enum { FRAME_MAC_BYTES = 16, FRAME_KEY_BYTES = 32 };

/* The MAC state for one direction of a link. If the struct is zeroed, frames in that direction carry no MAC. */
struct frame_mac {
    bool on;
    uint64_t frames; /* The number of frames processed so far. */
    uint8_t key[FRAME_KEY_BYTES];
};

/* Derives the key for frames that node `from` sends to node `to`, and enables the MAC. Both ends derive the same key
 * from the shared secret. `nonce_from` and `nonce_to` are the nonces that the two nodes chose for this connection, so
 * each direction of each connection gets its own key. */
void frame_mac_init(struct frame_mac *c, slice_t secret, uint32_t from, uint32_t to, uint64_t nonce_from,
                    uint64_t nonce_to);
/* Computes the MAC of the next outgoing frame. Call it once per frame, in the order of sending. */
void frame_mac_compute(struct frame_mac *c, slice_t body, uint8_t mac[FRAME_MAC_BYTES]);
/* Verifies the MAC at the end of the next incoming frame and removes it from *body. Returns false if the MAC is missing
 * or wrong, in which case the caller must close the link. */
bool frame_mac_verify(struct frame_mac *c, slice_t *body);

#endif
