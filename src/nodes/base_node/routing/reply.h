/* What became of a request, as its `done` callback hears it; and the forms of answers of other nodes, which are looked
 * at before anybody reads them: whoever does may take the form for granted.
 *
 * Whether an answer is a result or an error stands in its kind, never in its bytes: results of the queue and of the
 * cache may begin with any byte, '-' too.
 *
 * A form is text, read from left to right: 0 a byte that is 0, b u8, w u32, q u64, s u32 length and bytes, r the same
 * with one whole RESP value in it, g u32 number of a group, p u32 that (...) is repeated by, [...] u32 count and so
 * many, [=...] where the count is that of what was asked, {...} only when the byte before it was 0, * whatever is left.
 */
#ifndef SYN_NODES_BASE_NODE_ROUTING_REPLY_H
#define SYN_NODES_BASE_NODE_ROUTING_REPLY_H

#include "communication/messages.h"
#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_peer;
struct request;

enum reply_kind {
    REPLY_RESULT,    /* of the service that was asked, in its own form; at least one byte */
    REPLY_REFUSED,   /* a RESP error: nothing was done */
    REPLY_UNCERTAIN, /* a RESP error: it may have been done, or may still be */
};

struct reply {
    enum reply_kind kind;
    slice_t bytes; /* borrowed for the call */
};

static inline struct reply reply_result(slice_t bytes)
{
    return (struct reply){REPLY_RESULT, bytes};
}

/* Of a service that answers in RESP3, whose first byte is its type. */
struct reply reply_from_resp(slice_t reply);
/* Instead of a result that has another form than its service gives it. */
struct reply reply_malformed(void);

/* To the node that asked; `req` is its number of the request. */
void reply_send(struct node *n, struct node_peer *to, uint64_t req, struct reply a);
/* False: a program of version 1 is at one end. It gets errors and results alike, and takes for an error what begins
 * with '-'. */
bool reply_kind_is_sent(const struct node *n, const struct node_peer *to);
/* status: OK, RESULT or REFUSED. */
struct reply reply_from_peer(const struct node *n, const struct request *r, enum forward_status status, slice_t bytes);

struct reply_format {
    const char *text;     /* NULL: one RESP value */
    uint32_t n_requested; /* for [= */
};
/* An error, which is one RESP value, may stand for any form. */
bool reply_matches_format(const struct reply_format *form, uint32_t groups, struct reply a);

#endif
