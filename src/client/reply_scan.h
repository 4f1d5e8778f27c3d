/* Finds the end of a reply that arrives in pieces, in linear time. */
#ifndef SYN_CLIENT_REPLY_SCAN_H
#define SYN_CLIENT_REPLY_SCAN_H

#include "utils/slice.h"

/* The progress through an incomplete reply. It starts zeroed. */
struct reply_scan {
    size_t offset;
    uint64_t missing; /* the number of values that are known to follow `offset` */
};

/* Works like resp_reply_size. After it has returned 0, the next call must have the same bytes, and possibly more. */
size_t reply_scan_size(struct reply_scan *scan, slice_t in);

#endif
