/* Codes that end the frames of an authenticated link: each frame is its sender's, whole, and the next one
 * (docs/internals/wire.md). Pure. */
#ifndef SYN_COMMUNICATION_FRAME_CODES_H
#define SYN_COMMUNICATION_FRAME_CODES_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

enum { FRAME_CODE_BYTES = 16, FRAME_KEY_BYTES = 32 };

/* One direction of a link. All zero: its frames are plain. */
struct frame_codes {
    bool on;
    uint64_t frames; /* so far */
    uint8_t key[FRAME_KEY_BYTES];
};

/* The same key at both ends for what `from` sends, another for what it receives, and others on each link: no pair of
 * nonces comes twice. */
void frame_codes_begin(struct frame_codes *c, slice_t secret, uint32_t from, uint32_t to, uint64_t nonce_from,
                       uint64_t nonce_to);
/* The code of the next frame that is sent. */
void frame_code_make(struct frame_codes *c, slice_t body, uint8_t code[FRAME_CODE_BYTES]);
/* Of the next frame that came: cuts the code off the body, or says false, and the link must be closed. */
bool frame_code_take(struct frame_codes *c, slice_t *body);

#endif
