/* The interface for commands on lists, sets, hashes and sorted sets (docs/internals/collections.md).
 *
 * A command opens a collection, reads it, changes it, and ends with collection_modified(). The functions here charge
 * their own work. If the budget runs out or the reply grows too large before the command's first change, cursors stop,
 * changes are ignored, and the engine replaces the reply with an error. After its first change, a command runs to its
 * end. It must therefore validate its arguments first, and reply with what it removes before it removes it. */
#ifndef SYN_NODES_REPLICATED_ENGINE_COLLECTION_H
#define SYN_NODES_REPLICATED_ENGINE_COLLECTION_H

#include "nodes/cache_node/machine/cache_sm_collections.h"
#include "nodes/replicated/engine/engine.h"

/* An opened key of type KEY_LIST, KEY_SET, KEY_HASH or KEY_ZSET. An absent key is an empty collection. A command must
 * not change a key that it has opened twice. The struct needs no cleanup, but is about 2 KiB in size. */
struct collection {
    struct key key;
    enum key_type type;
    struct command_context *c;
    /* The remaining fields are private. */
    const struct collection_prices *prices;
    struct container data;
    bool changed, temporary;
    uint8_t handle[COLLECTION_HANDLE_BYTES];
};

extern const struct key_type_info COLLECTION_TYPES[COLLECTION_KINDS];

/* These work like key_open_read() and key_open_write(). For a row with TRAIT_GROWS, opening for writing also checks
 * that the command's arguments are not too long for elements, and fit into memory. */
bool collection_open_read(struct command_context *c, slice_t name, enum key_type type, struct collection *col);
bool collection_open_write(struct command_context *c, slice_t name, enum key_type type, struct collection *col);

/* Works like collection_open_write() for the key from which a command pops. To a worker that gets no new jobs it looks
 * empty, and a script that has not written gets an error instead. */
bool collection_open_pop(struct command_context *c, slice_t name, enum key_type type, struct collection *col);

/* Opens a key that is already open with KEY_ANY and holds a collection, for commands that accept several types. */
void collection_from_key(struct command_context *c, const struct key *key, struct collection *col);

/* Opens a collection for reading, given only the value of its key, which is empty for an absent key. */
void collection_from_value(struct command_context *c, enum key_type type, slice_t value, struct collection *col);

/* Stores the changes, if there are any, and deletes the key if the collection is empty. `event` names the keyspace
 * notification, such as "lpush". Returns false if the command has run into a limit; the reply is then an error. */
bool collection_modified(struct collection *col, const char *event);

/* Starts an empty collection that belongs to no key, such as the result of a union. Read commands may use one too. It
 * must be passed to collection_store() or collection_discard(). */
void collection_open_temporary(struct command_context *c, enum key_type type, struct collection *col);

/* Returns true if the command may gather this many bytes for a temporary collection, and otherwise stops it. So that
 * large collections can be combined, the limit (request_memory.h) is at least the size of the group's keys. */
bool collection_may_borrow(struct collection *col, uint64_t bytes);
void collection_discard(struct collection *col);

/* Replaces the key `name`, whatever its type, with a temporary collection, or deletes the key if the collection is
 * empty. Returns false as collection_modified() does. */
bool collection_store(struct collection *col, slice_t name, const char *event);

/* Works like collection_store() for a key that is open for writing, but sets its expiry and sends no notification. */
bool collection_replace(struct collection *col, const struct key *key, uint64_t expire_ms);

/* Returns true if the command has run into a limit. A loop that does not end with a cursor must check this. */
bool collection_failed(const struct collection *col);

/* Charges work that the command itself does on elements. Returns false if the command has run into a limit. Unlike
 * after command_charge(), the command may then go on writing its reply, which the engine replaces. */
bool collection_charge(struct collection *col, uint64_t work);

/* --- Reading. The slices of an element are valid until the collection's next change, and may be passed to that change.
 * The score of a hash field is its expiry time on the clock of command_context.now_ms, or 0. Expired fields are
 * invisible. The score of a sorted set's member is the result of score_encode(). */

uint64_t collection_count(const struct collection *col);

/* Looks up a member of a set, hash or sorted set. `found` may be NULL. */
bool collection_find(struct collection *col, slice_t member, struct element *found);

/* Returns the length of the value of a hash's field, or 0 if there is no such field. */
uint64_t collection_value_length(struct collection *col, slice_t field);

/* Returns the number of a sorted set's elements that sort before this score and member. */
uint64_t collection_rank(struct collection *col, uint64_t score, slice_t member);

/* Returns the element at a position below collection_count(). Lists and sorted sets have their usual order. That of
 * sets and hashes is arbitrary, but the same on all replicas. Returns false only if the command has run into a limit.
 */
bool collection_at(struct collection *col, uint64_t position, struct element *element);

/* A cursor is valid until the collection's next change. */
struct collection_cursor {
    struct collection *col;
    struct container_cursor at;
};

/* Places a cursor on a position, from which it moves towards the end, or towards the start if `reverse` is set. A
 * position outside the collection gives no elements. For a hash, the position must be 0. */
void collection_seek(struct collection *col, uint64_t position, bool reverse, struct collection_cursor *cursor);

/* Returns the element at the cursor and moves on. Returns false at the end, or if the command has run into a limit. */
bool collection_next(struct collection_cursor *cursor, struct element *element);

/* Works like collection_next() on a list, but only says whether the item equals `value`, which is usually cheaper. */
bool collection_next_equals(struct collection_cursor *cursor, slice_t value, bool *equal);

/* Visits about `count` elements of a set, hash or sorted set, beginning at a SCAN cursor. Returns the next cursor,
 * which is 0 after the last page. An element that exists from the first page to the last is visited exactly once.
 * A small collection has only one page. */
uint64_t collection_scan(struct collection *col, uint64_t cursor, uint64_t count,
                         void (*visit)(void *arg, const struct element *element), void *arg);

/* --- Changing */

/* Adds or replaces an element of a set, hash or sorted set. Returns true if the member is new. */
bool collection_put(struct collection *col, const struct element *element);

/* Fills an empty temporary sorted set with elements whose members differ. It costs less than putting each of them. */
void collection_fill(struct collection *col, const struct element *elements, size_t n);

/* Removes a member of a set, hash or sorted set. Returns true if it existed. */
bool collection_remove(struct collection *col, slice_t member);

/* Inserts an item into a list, so that it has this position. The position may be collection_count(). */
void collection_insert(struct collection *col, uint64_t position, slice_t item);

/* Removes `count` elements, which must exist, from a list, set or sorted set. If that is the command's first change and
 * exceeds the budget, the command fails. */
void collection_remove_range(struct collection *col, uint64_t position, uint64_t count);

/* Removes all elements of a list outside a range, which must lie within the list. Fails as collection_remove_range().
 */
void collection_keep_range(struct collection *col, uint64_t position, uint64_t count);

/* Checks that the budget allows this many single changes. A command calls it before a number of changes that its
 * arguments do not bound, as in LREM. If it returns false, the command must return. */
bool collection_can_change(struct collection *col, uint64_t changes);

/* --- Scores and randomness */

/* Converts between a number other than NaN and a score that sorts like it. A score is never 0 or UINT64_MAX. */
uint64_t score_encode(double number);
double score_decode(uint64_t score);

/* Returns a random number below `bound`, which must not be 0. All replicas draw the same numbers. */
uint64_t command_random(struct command_context *c, uint64_t bound);

#endif
