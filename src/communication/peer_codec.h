/* Frames between nodes: bytes <-> struct peer_msg (messages.h). Pure; slices of decoded messages point into the frame. */
#ifndef SYN_COMMUNICATION_PEER_CODEC_H
#define SYN_COMMUNICATION_PEER_CODEC_H

#include "communication/frame_mac.h"
#include "communication/messages.h"

/* Building: begin once, add any number, end patches length, count and checksum. `out` may already hold other bytes. Whoever sends the frame over a
 * link whose frames have codes sets `codes` before its end. */
struct frame_builder { struct buf *out; size_t start; uint32_t count; struct frame_mac *codes; };
void frame_begin(struct frame_builder *f, struct buf *out);
void frame_add(struct frame_builder *f, const struct peer_msg *m);
void frame_end(struct frame_builder *f); /* a frame without messages is taken back */

enum frame_status { FRAME_OK, FRAME_MORE, FRAME_BAD };
/* Finds one whole frame at the start of in: FRAME_OK sets *body and *used; FRAME_BAD sets *reason (a metric label) and the
 * link must be closed. Never needs more than PEER_FRAME_HEADER_BYTES to refuse a bad length. */
enum frame_status frame_split(slice_t in, uint32_t frame_bytes_max, slice_t *body, size_t *used, const char **reason);

/* Walks the messages of a body. next returns true with *m set; false at the end, or with *reason set when malformed
 * (structure, types, ranges). Check the whole body with frame_check before acting on any of it. */
struct frame_reader { slice_t body; size_t at; uint32_t left; const char *reason; };
/* NULL: every message is well formed, those of the agreement protocol by its own word (consensus_msg_invalid), too. */
const char *frame_check(slice_t body, const struct protocol *protocol);
void frame_read(struct frame_reader *r, slice_t body);
bool frame_next(struct frame_reader *r, struct peer_msg *m);

/* A frame whose messages are all well formed. The check keeps the first FRAME_KEPT_MESSAGES, so that they are decoded only once.
 * Further ones are decoded again, because a frame of tiny messages would otherwise need forty times its size in memory. */
enum { FRAME_KEPT_MESSAGES = 256 };
struct checked_frame {
    uint32_t left; /* messages that frame_take has not returned yet */
    uint32_t taken;
    struct frame_reader rest;
    struct peer_msg messages[FRAME_KEPT_MESSAGES + 1];
};
/* Checks a body as frame_check does. If the result is NULL, *f is ready for frame_take. */
const char *frame_open(struct checked_frame *f, slice_t body, const struct protocol *protocol);
/* Returns the next message, which is valid until the next call, or NULL after the last one. */
const struct peer_msg *frame_take(struct checked_frame *f);

#endif
