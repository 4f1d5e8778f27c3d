/* Several JSON objects become one: each node tells its part of what a console shows, and whoever shows it puts the
 * parts together (nodes/base_node/observability/console_views.h). Pure.
 *
 * Parts come from other nodes: one that is no object, or nests deeper than LIMIT_JSON_DEPTH, is refused and changes
 * nothing. */
#ifndef SYN_COMMUNICATION_JSON_MERGE_H
#define SYN_COMMUNICATION_JSON_MERGE_H

#include "utils/buf.h"
#include "utils/slice.h"

struct json_t;

struct json_merge {
    struct json_t *root; /* owned; NULL before the first part */
};

/* Numbers of the same name are added; lists are put behind each other, equal items once; objects in them that have
 * lists of their own and begin with the same name and value become one by the same rules. What else both have stays as
 * the first part said it. */
bool json_merge_add(struct json_merge *j, slice_t part);
/* The part as an item of a list, with these names in front. What it says under `name` itself does not count. */
bool json_merge_add_item(struct json_merge *j, const char *list, const char *name, const char *value, slice_t part);
/* Sorts a list, and those in its objects: by the number that its objects begin with, else those first whose last member
 * is a list with something in it. Beyond max they are left out and added to "more". */
void json_merge_sort(struct json_merge *j, const char *list, size_t max);
/* Has a list an object with this number? */
bool json_merge_has(const struct json_merge *j, const char *list, const char *name, uint64_t number);
/* The greatest whole number of this name, at any depth; 0: there is none. */
uint64_t json_merge_max(const struct json_merge *j, const char *name);
void json_merge_set_string(struct json_merge *j, const char *name, const char *value);
void json_merge_set_bool(struct json_merge *j, const char *name, bool value);
/* Appends the object and frees it. */
void json_merge_finish(struct json_merge *j, struct buf *out);

/* Calls fn for each object of a list in `text`, written anew, without these members (NULL at the end). False: no such
 * list. */
bool json_each(slice_t text, const char *list, const char *const *without, void (*fn)(void *arg, slice_t object),
               void *arg);
/* A whole number of an object; 0: it has none. */
uint64_t json_number_of(slice_t text, const char *name);

#endif
