/* Signatures for locks that are acquired with the option KEY, whose argument is a secret. A client must prove that it
 * knows the secret in order to change such a lock, and the secret never appears in the log (docs/internals/locks.md,
 * "Keys").
 *
 * The replicated state holds the public half of a key pair that is derived from the secret. The node that serves the
 * client signs the whole operation, including its request ID. That ID belongs to one node and is executed only once, so
 * the signature cannot be replayed. */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SIGNATURE_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SIGNATURE_H

#include "utils/buf.h"
#include "utils/limits.h"
#include "utils/slice.h"

#include <stdbool.h>

/* The sizes of a public key, of a signature, and of an IDEM id that is combined with a key (lock_op_idem). */
enum { LOCK_KEY_BYTES = 32, LOCK_SIGNATURE_BYTES = 64, LOCK_KEYED_IDEM_BYTES = 1 + LIMIT_IDEM_BYTES + LOCK_KEY_BYTES };

struct lock_op;
/* Appends the encoded `op` to `out`, with the public key and signature that `secret` yields. If the secret is empty,
 * this is the same as lock_op_encode(). */
void lock_op_encode_signed(struct buf *out, const struct lock_op *op, slice_t secret);
/* Signs an encoded operation in place. It must have been encoded with a key and a signature, which are its last bytes;
 * both are overwritten with those of `secret`. */
void lock_op_sign(uint8_t *op, size_t len, slice_t secret);
/* Returns true if the signature of a decoded operation is valid. The operation must have a key. */
bool lock_op_verify(const struct lock_op *op);
/* Returns the idempotency id under which the operation's reply is remembered. Normally that is the client's IDEM id. If
 * the operation also has a key, the two are combined in `scratch`. The result is then longer than any plain id, so a
 * client without the key cannot use the same id first. */
slice_t lock_op_idem(const struct lock_op *op, uint8_t scratch[LOCK_KEYED_IDEM_BYTES]);

#endif
