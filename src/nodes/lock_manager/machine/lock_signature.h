/* Locks that are taken with KEY: whoever changes one must show that he knows its secret, and no node that sees the log
 * learns it (docs/internals/locks.md, "Keys").
 *
 * The state has the public half of a key pair that the secret gives. A request is signed by the node that was told the
 * secret: all of the operation but the signature, so also its origin and number. These are one node's, and executed
 * once: no other can use the signature again. */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SIGNATURE_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SIGNATURE_H

#include "utils/buf.h"
#include "utils/limits.h"
#include "utils/slice.h"

#include <stdbool.h>

enum { LOCK_KEY_BYTES = 32, LOCK_SIGNATURE_BYTES = 64, LOCK_KEYED_IDEM_BYTES = 1 + LIMIT_IDEM_BYTES + LOCK_KEY_BYTES };

struct lock_op;
/* lock_op_encode with the key of this secret; without one when the secret is empty. */
void lock_op_encode_signed(struct buf *out, const struct lock_op *op, slice_t secret);
/* op: encoded with a key. It becomes this secret's. */
void lock_op_sign(uint8_t *op, size_t len, slice_t secret);
/* Requires that it has a key. */
bool lock_op_verify(const struct lock_op *op);
/* The IDEM id under which its answer is remembered. With a key it is longer than any id without one, so that nobody
 * else can ask under it first. */
slice_t lock_op_idem(const struct lock_op *op, uint8_t room[LOCK_KEYED_IDEM_BYTES]);

#endif
