/* The BUSY frame, which a node's driver sends while a long command blocks the node (docs/internals/long-commands.md).
 *
 * It may be sent between any two ordinary frames, and ahead of frames that the node has already sealed. Its MACs
 * therefore form a sequence of their own. */
#ifndef SYN_COMMUNICATION_BUSY_FRAME_H
#define SYN_COMMUNICATION_BUSY_FRAME_H

#include "communication/frame_mac.h"
#include "utils/buf.h"

/* The first byte of the frame's body. MessagePack never uses it, so no ordinary frame begins with it. */
enum { BUSY_FRAME_MARK = 0xc1 };

struct busy_frame {
    uint64_t elapsed_ms; /* How long the sender has been blocked. */
    /* The committed entry that the sender began to apply last. The index is 0 if it is not known. */
    uint32_t group;
    uint64_t index, term;
    bool is_starved; /* The sender has had a processor for only a small part of elapsed_ms. */
};

/* Returns the initial MAC state for the BUSY frames of one direction of a link, given that of its ordinary frames. */
struct frame_mac busy_frame_mac(const struct frame_mac *ordinary);

/* Appends a whole frame, including its header, and advances `mac`. */
void busy_frame_put(struct buf *out, const struct busy_frame *f, struct frame_mac *mac);

/* Returns true if a frame's body must be decoded by busy_frame_get. */
static inline bool is_busy_frame(slice_t body)
{
    return body.len > 0 && body.ptr[0] == BUSY_FRAME_MARK;
}

/* Decodes a body and advances `mac`. Returns false if the body is malformed or fails authentication. */
bool busy_frame_get(slice_t body, struct frame_mac *mac, struct busy_frame *out);

#endif
