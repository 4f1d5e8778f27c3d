/* Helpers for commands on strings, which hide the difference between ordinary and large values (string_value.c). */
#ifndef SYN_NODES_REPLICATED_ENGINE_STRING_VALUE_H
#define SYN_NODES_REPLICATED_ENGINE_STRING_VALUE_H

#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/replicated/string_ops/cache_real.h"
#include "nodes/replicated/engine/engine.h"

/* Copying and hashing a value costs one unit of work for this many bytes. */
enum { COPY_BYTES_PER_WORK = 4 };

/* --- Reading. Unless stated otherwise, false means that the reply has an error and the command must return. */

/* Returns the length of a string, or 0 for an absent key. */
uint64_t string_length(const struct key *key);

/* Sets *equal if the key is a string with these bytes. */
bool string_compare(struct command_context *c, const struct key *key, slice_t bytes, bool *equal);

/* Appends the string to the reply, or a null if the key is absent. */
bool string_reply(struct command_context *c, const struct key *key);

/* Appends a range that lies within the string. */
bool string_reply_range(struct command_context *c, const struct key *key, uint64_t from, uint64_t bytes);

/* Checks that the command can access the string's bytes, which the next two functions require. */
bool string_open_bytes(struct command_context *c, const struct key *key);

/* Returns the contiguous bytes at `from`, which must lie within the string, up to `end` at most. */
slice_t string_piece(const struct command_context *c, const struct key *key, uint64_t from, uint64_t end);

/* Copies `len` bytes. Those beyond the end of the string are 0. */
void string_read(const struct command_context *c, const struct key *key, uint64_t from, uint64_t len, uint8_t *out);

/* Provides the whole string in *bytes. A large one is copied to `scratch`, which the caller frees. */
bool string_join(struct command_context *c, const struct key *key, struct buf *scratch, slice_t *bytes);

/* Returns true if a string can have a bit at this offset. It writes no error. */
bool string_bit_offset_fits(const struct command_context *c, uint64_t offset);

/* --- Editing */

/* Writes `bytes` at `offset`, after padding the string with zeros up to there, and keeps its expiry. */
bool string_write_at(struct command_context *c, struct key *key, uint64_t offset, slice_t bytes);

/* Checks that the string may be changed in place, and may have `end` bytes. */
bool string_may_edit(struct command_context *c, const struct key *key, uint64_t end);

/* Returns true if an edit that leaves `len` bytes must use string_begin_edit(), and false if it stores a copy. */
bool string_edits_in_place(const struct command_context *c, const struct key *key, uint64_t len);

/* Pads the string to `len` bytes, records the key as modified, and pays for overwriting `written` bytes. The key can
 * still be read afterwards. */
bool string_begin_edit(struct command_context *c, struct key *key, uint64_t len, uint64_t written);

/* Overwrites existing bytes after string_begin_edit(). No other key may have been modified in between. */
void string_overwrite(struct command_context *c, struct key *key, uint64_t offset, slice_t bytes);

/* Returns the memory that the store needs to replace the value of a key with a string of `len` bytes. */
uint64_t string_growth(const struct command_context *c, slice_t name, uint64_t len);

/* --- For key_access.c */

/* Works like key_modified() for a string that is too long to be stored whole. */
bool string_store_split(struct command_context *c, struct key *key);

/* --- Numbers (strings.c) */

/* Parses a number for INCRBYFLOAT or HINCRBYFLOAT. Returns false with an error in the reply, which is `-ERR message` if
 * the text is no number. */
bool string_parse_float(struct command_context *c, slice_t text, const char *message, struct real *out);

/* Appends the text of a sum to `sum`. Returns false, with an error in the reply, if the sum is not finite. */
bool string_add_floats(struct command_context *c, struct real value, struct real increment, struct buf *sum);

#endif
