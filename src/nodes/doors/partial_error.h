/* Words the error of a write that was split into parts, of which one has failed. */
#ifndef SYN_NODES_DOORS_PARTIAL_ERROR_H
#define SYN_NODES_DOORS_PARTIAL_ERROR_H

#include "utils/buf.h"

/* Appends the RESP error of one part, without its statement that nothing was done. The first word stays, because
 * clients decide by it whether to retry, and a retry completes the write. */
void partial_error_put(struct buf *out, slice_t error);

#endif
