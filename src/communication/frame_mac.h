/* Codes that end the frames of an authenticated link: each frame is its sender's, whole, and the next one
 * (docs/internals/wire.md). Pure. */
#ifndef SYN_COMMUNICATION_FRAME_MAC_H
#define SYN_COMMUNICATION_FRAME_MAC_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

enum { FRAME_MAC_BYTES = 16, FRAME_KEY_BYTES = 32 };

/* One direction of a link. All zero: its frames are plain. */
struct frame_mac {
    bool on;
    uint64_t frames; /* so far */
    uint8_t key[FRAME_KEY_BYTES];
};

/* The same key at both ends for what `from` sends, another for what it receives, and others on each link: no pair of
 * nonces comes twice. */
void frame_mac_init(struct frame_mac *c, slice_t secret, uint32_t from, uint32_t to, uint64_t nonce_from,
                    uint64_t nonce_to);
/* The code of the next frame that is sent. */
void frame_mac_compute(struct frame_mac *c, slice_t body, uint8_t mac[FRAME_MAC_BYTES]);
/* Of the next frame that came: cuts the code off the body, or says false, and the link must be closed. */
bool frame_mac_verify(struct frame_mac *c, slice_t *body);

#endif
