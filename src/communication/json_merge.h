/* Merges several JSON objects into one. For a page of the web console, each node reports its own data as one object, a
 * "part", and the node that serves the page merges the parts (nodes/base_node/observability/console_views.h). This
 * module does no I/O.
 *
 * Parts come from other nodes and are not trusted. One that is not a JSON object, or nests deeper than
 * LIMIT_JSON_DEPTH, is refused and changes nothing. */
#ifndef SYN_COMMUNICATION_JSON_MERGE_H
#define SYN_COMMUNICATION_JSON_MERGE_H

#include "utils/buf.h"
#include "utils/slice.h"

struct json_t;

/* A merge in progress. Start with a zeroed struct, and release it with json_merge_finish. */
struct json_merge {
    struct json_t *root; /* Owned. NULL before the first part. */
};

/* Merges `part` into the result, and returns false if the part is refused.
 *
 * Integers with the same name are summed. Arrays are concatenated, without the items that an earlier part already had.
 * An object in an array is identified by its first member, such as a name: two objects with equal first members are
 * merged by these same rules, provided that both contain an array. For any other member, the earlier part's value is
 * kept. */
bool json_merge_add(struct json_merge *j, slice_t part);
/* Appends the object `part` to the top-level array `list`, without merging it. The item gets `name`: `value` as its
 * first member, which overrides any member `name` in the part. Returns false if the part is refused. */
bool json_merge_add_item(struct json_merge *j, const char *list, const char *name, const char *value, slice_t part);
/* Sorts the array `list` and the arrays inside its objects. Objects whose first member is an integer are ordered by it.
 * Among other objects, those whose last member is a non-empty array come first. Items of `list` beyond `max` are
 * dropped, and their count is added to the top-level member "more". */
void json_merge_sort(struct json_merge *j, const char *list, size_t max);
/* Removes the objects from the array `list` that lack `member`, or for whose value (see json_value) `keeps` is false.
 */
void json_merge_filter(struct json_merge *j, const char *list, const char *member,
                       bool (*keeps)(const void *arg, slice_t value), const void *arg);
/* Returns true if the array `list` contains an object whose member `name` equals `number`. */
bool json_merge_has(const struct json_merge *j, const char *list, const char *name, uint64_t number);
/* Returns the largest integer member called `name` at any depth, or 0 if there is none. */
uint64_t json_merge_max(const struct json_merge *j, const char *name);
/* Returns true if a member called `name` is null at any depth. */
bool json_merge_has_null(const struct json_merge *j, const char *name);
/* Removes a top-level member, if it exists. */
void json_merge_remove(struct json_merge *j, const char *name);
/* Set a top-level member, replacing any previous value. */
void json_merge_set_string(struct json_merge *j, const char *name, const char *value);
void json_merge_set_bool(struct json_merge *j, const char *name, bool value);
/* Appends the merged object to `out` as compact JSON, and frees it. */
void json_merge_finish(struct json_merge *j, struct buf *out);

/* Calls `fn` for each object in the top-level array `list` of `text`. The object is re-encoded without the members
 * named in `without`, a NULL-terminated array, and is skipped if that leaves it empty. Returns false if there is no
 * such array. */
bool json_each(slice_t text, const char *list, const char *const *without, void (*fn)(void *arg, slice_t object),
               void *arg);
/* Returns the top-level integer member `name` of `text`, or 0 if it is missing or negative. */
uint64_t json_number_of(slice_t text, const char *name);

#endif
