/* The reply to a request, as its `done` callback receives it, and the validation of replies from other nodes. A peer's
 * reply is checked against a format first, so callbacks may assume that it is well formed.
 *
 * Only a reply's kind says whether it is a result or an error. Its bytes do not, because results of the queue and the
 * cache may begin with any byte, including '-'.
 *
 * A format is a string of these elements, matched from left to right:
 * - 0: a zero byte
 * - b, w, q: a u8, a u32, a u64
 * - s: a u32 length and that many bytes
 * - r: like s, but the bytes must be exactly one RESP value
 * - g: a u32 that is a valid group ID
 * - p: a u32 that sets the repeat count for (...)
 * - (...): the contents, repeated as often as the last p says
 * - [...]: a u32 count, and the contents that many times
 * - [=...]: like [...], but the count must equal n_requested
 * - {...}: the contents, present only if the last b was 0
 * - *: all remaining bytes */
#ifndef SYN_NODES_BASE_NODE_ROUTING_REPLY_H
#define SYN_NODES_BASE_NODE_ROUTING_REPLY_H

#include "communication/messages.h"
#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_peer;
struct request;

/* The outcome of a request. */
enum reply_kind {
    REPLY_RESULT,    /* The service's result in its own encoding, at least one byte long. */
    REPLY_REFUSED,   /* A RESP error. The request had no effect. */
    REPLY_UNCERTAIN, /* A RESP error. The request may have taken effect, or may still do so. */
};

/* A reply and its kind. It is passed by value. */
struct reply {
    enum reply_kind kind;
    slice_t bytes; /* Borrowed, and valid only during the call. */
};

/* Wraps a service's result as a reply. */
static inline struct reply reply_result(slice_t bytes)
{
    return (struct reply){REPLY_RESULT, bytes};
}

/* Wraps an encoded RESP3 value as a reply: REPLY_REFUSED if it is an error, otherwise REPLY_RESULT. */
struct reply reply_from_resp(slice_t reply);

/* Returns the error that a write gets if the leader's reply is malformed. It is UNCERTAIN, because the write may have
 * been applied. */
struct reply reply_malformed(void);

/* Sends a reply to the linked peer `to`. `req` is the peer's sequence number for the request. The kind must not be
 * REPLY_UNCERTAIN. */
void reply_send(struct node *n, struct node_peer *to, uint64_t req, struct reply a);

/* The expected format of a result. */
struct reply_format {
    const char *text;     /* A format string as described above; NULL for one RESP value. */
    uint32_t n_requested; /* The count that a list written as [=...] in `text` must have. */
};

/* Returns true if a result matches the format, or if an error is exactly one RESP error. `groups` is the number of
 * groups in the cluster. */
bool reply_matches_format(const struct reply_format *format, uint32_t groups, struct reply a);

#endif
