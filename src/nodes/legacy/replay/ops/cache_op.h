/* What a command in an old entry or script does to the value of one key.
 *
 * A command's words become an op once, when everything that does not depend on the value is checked:
 * syntax, integers, ranges, with Redis' own words. An op is opaque bytes, the same on every node. Running one is
 * deterministic: nothing but its arguments. */
#ifndef SYN_NODES_LEGACY_REPLAY_OPS_CACHE_OP_H
#define SYN_NODES_LEGACY_REPLAY_OPS_CACHE_OP_H

#include "nodes/replicated/string_ops/cache_ops.h"

/* argv: the whole command with its name in any case, for one key (argv[1]; where cache_op_is_object, argv[2]): GET,
 * SET, ... OBJECT IDLETIME has one word more, the seconds. False: `error` has one RESP error, and *access is set if
 * there is such a command and only its words are wrong. */
bool cache_op_is_object(slice_t name); /* OBJECT and MEMORY: their key comes third */
bool cache_op_knows(slice_t name);     /* there is such a command of one key */
bool cache_op_encode(const slice_t *argv, uint32_t argc, struct buf *op, enum cache_access *access, struct buf *error);
/* Returns true, and the reference in *value, if the operation writes a large value. */
bool cache_op_large(slice_t op, slice_t *value);
/* True: op is well-formed and may be run. For bytes that came from a peer or a disk. */
bool cache_op_valid(slice_t op);
/* True: it is about a key, whatever that holds: EXISTS, TYPE, DEL, expiries, OBJECT, MEMORY. */
bool cache_op_is_any_key(slice_t op);
/* In a transaction or a script, where another service has the key: only EXISTS, TYPE and OBJECT have an answer. */
bool cache_op_asks_other(slice_t op);
void cache_op_on_other(slice_t op, const char *type, struct buf *reply);
/* True: it is for strings alone, and refuses a key of another type. SET is not: it makes a string, whatever else has
 * the name. */
bool cache_op_refuses_other(slice_t op);
bool cache_op_heeds_other(slice_t op); /* the same, and of SET ... NX, which does nothing then */
/* True: whoever runs it says what the value is now, even where it finds nothing to do: DEL of what is absent. What only
 * looks or moves an expiry does not. The op is valid. */
bool cache_op_ends_fill(slice_t op);
/* By how many bytes it makes a value longer at most; 0: never. */
size_t cache_op_growth(slice_t op);
/* True: it names a token older than the newest that the key has seen of that lock, and would be refused. */
slice_t cache_op_fence_resource(slice_t op); /* Returns the resource of SET ... FENCE, or an empty slice. */
bool cache_op_is_fenced(slice_t op, const struct cache_item *in);
/* For a value of at most `value` bytes, cache_op_shows returns how much of it the reply may contain, and
 * cache_op_leaves returns how long it may be afterwards. Numbers are not counted. */
size_t cache_op_shows(slice_t op, size_t value);
size_t cache_op_leaves(slice_t op, size_t value);
/* How much of it is counted or searched. Copying is that much faster: it counts a part. */
enum { CACHE_COPY_SHARE = 4 };
size_t cache_op_passes(slice_t op, size_t value);
/* Runs an op that cache_op_valid accepted. An item that has expired by the clock is treated as absent. reply gets RESP3
 * bytes; out->value is cleared first. Errors that depend on the value (not an integer, overflow, too long, -FENCED) are
 * replies, with CACHE_KEEP. */
void cache_op_run(slice_t op, const struct cache_item *in, struct cache_clock clock, struct cache_change *out,
                  struct buf *reply);

#endif
