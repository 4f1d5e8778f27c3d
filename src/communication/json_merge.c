/* Merges JSON objects with jansson (see json_merge.h). The code relies on jansson keeping an object's members in
 * insertion order. */
#include "communication/json_merge.h"

#include "communication/json.h"
#include "utils/alloc.h"

#include <jansson.h>
#include <stdlib.h>

enum { REAL_DIGITS = 12 };

static json_t *parse(slice_t text)
{
    struct json_in in;
    json_t *root = json_begin(&in, text) ? json_incref(in.root) : NULL;
    json_end(&in);
    return root;
}

static bool has_list(const json_t *object)
{
    const char *key;
    json_t *value;
    json_object_foreach((json_t *)object, key, value)
    {
        if (json_is_array(value)) {
            return true;
        }
    }
    return false;
}

/* Returns the value of an object's first member and sets *key to its name. Returns NULL if `object` is empty or is not
 * an object. */
static json_t *first_of(json_t *object, const char **key)
{
    void *it = json_object_iter(object);
    *key = it != NULL ? json_object_iter_key(it) : NULL;
    return it != NULL ? json_object_iter_value(it) : NULL;
}

/* Returns true if two array items describe the same thing and should be merged: their first members are equal, and both
 * contain an array. */
static bool should_merge(json_t *a, json_t *b)
{
    const char *a_key, *b_key;
    json_t *a_first = first_of(a, &a_key), *b_first = first_of(b, &b_key);
    return a_first != NULL && b_first != NULL && strcmp(a_key, b_key) == 0 && json_equal(a_first, b_first) &&
           has_list(a) && has_list(b);
}

/* The deepest nesting at which objects in arrays are merged. The objects that correct nodes send need no more, and the
 * limit bounds the recursion that a peer can cause. */
enum { MERGE_DEPTH_MAX = 4 };

static void merge(json_t *into, json_t *part, int levels);

/* Adds the items of `more` to `list`. An item is merged into one that describes the same thing, or dropped if it is a
 * duplicate. */
static void append(json_t *list, json_t *more, int levels)
{
    size_t existing = json_array_size(list);
    for (size_t i = 0; i < json_array_size(more); i++) {
        json_t *item = json_array_get(more, i), *same = NULL;
        bool duplicate = false;
        for (size_t k = 0; k < existing && same == NULL && !duplicate; k++) {
            json_t *other = json_array_get(list, k);
            same = levels > 0 && should_merge(other, item) ? other : NULL;
            duplicate = same == NULL && json_equal(other, item);
        }
        if (same != NULL) {
            merge(same, item, levels - 1);
        } else if (!duplicate) {
            json_array_append(list, item);
        }
    }
}

static void merge(json_t *into, json_t *part, int levels)
{
    const char *key, *first;
    /* The first member of a nested object identifies it, so that member is not summed. */
    json_t *value, *identity = levels < MERGE_DEPTH_MAX ? first_of(into, &first) : NULL;
    json_object_foreach(part, key, value)
    {
        json_t *existing = json_object_get(into, key);
        if (existing == NULL) {
            json_object_set(into, key, value);
        } else if (json_is_array(existing) && json_is_array(value)) {
            append(existing, value, levels);
        } else if (existing != identity && json_is_integer(existing) && json_is_integer(value)) {
            json_object_set_new(into, key,
                                json_integer((json_int_t)((uint64_t)json_integer_value(existing) +
                                                          (uint64_t)json_integer_value(value))));
        }
    }
}

bool json_merge_add(struct json_merge *j, slice_t part)
{
    json_t *p = parse(part);
    if (p != NULL && j->root == NULL) {
        j->root = p;
    } else if (p != NULL) {
        merge(j->root, p, MERGE_DEPTH_MAX);
        json_decref(p);
    }
    return p != NULL;
}

/* Returns the top-level array called `name`, creating it if necessary. */
static json_t *list_of(struct json_merge *j, const char *name)
{
    j->root = j->root != NULL ? j->root : json_object();
    json_t *list = json_object_get(j->root, name);
    if (!json_is_array(list)) {
        list = json_array();
        json_object_set_new(j->root, name, list);
    }
    return list;
}

bool json_merge_add_item(struct json_merge *j, const char *list, const char *name, const char *value, slice_t part)
{
    json_t *p = parse(part), *item = json_object();
    if (p != NULL) {
        json_object_set_new(item, name, json_string(value));
        json_object_update_missing(item, p);
        json_array_append(list_of(j, list), item);
    }
    json_decref(item);
    json_decref(p);
    return p != NULL;
}

struct ranked {
    uint64_t rank;
    size_t at;
    json_t *item;
};

/* Returns an item's sort key: its first member if that is an integer, otherwise 0 if its last member is a non-empty
 * array and 1 if not. */
static uint64_t rank_of(json_t *item)
{
    const char *key;
    json_t *first = first_of(item, &key), *value, *last = NULL;
    if (json_is_integer(first)) {
        return (uint64_t)json_integer_value(first);
    }
    json_object_foreach(item, key, value)
    {
        last = value;
    }
    return json_array_size(last) == 0;
}

static int by_rank(const void *a, const void *b)
{
    const struct ranked *x = a, *y = b;
    return x->rank != y->rank ? (x->rank > y->rank) - (x->rank < y->rank) : (x->at > y->at) - (x->at < y->at);
}

/* Returns a new array with the first `max` items in stable sorted order. Arrays inside the items are sorted too, down
 * to `levels` levels. */
static json_t *sorted_first(json_t *items, size_t max, int levels)
{
    json_t *sorted = json_array();
    size_t n = json_array_size(items);
    struct ranked *r = xcalloc(n + 1, sizeof *r);
    for (size_t i = 0; i < n; i++) {
        json_t *item = json_array_get(items, i);
        r[i] = (struct ranked){rank_of(item), i, item};
        const char *key;
        json_t *value;
        json_object_foreach(item, key, value)
        {
            if (levels > 0 && json_is_array(value)) {
                json_object_set_new(item, key, sorted_first(value, SIZE_MAX, levels - 1));
            }
        }
    }
    qsort(r, n, sizeof *r, by_rank);
    for (size_t i = 0; i < n && i < max; i++) {
        json_array_append(sorted, r[i].item);
    }
    free(r);
    return sorted;
}

void json_merge_sort(struct json_merge *j, const char *list, size_t max)
{
    json_t *items = list_of(j, list);
    size_t n = json_array_size(items);
    json_object_set_new(j->root, list, sorted_first(items, max, MERGE_DEPTH_MAX));
    if (n > max) {
        json_int_t more = json_integer_value(json_object_get(j->root, "more"));
        json_object_set_new(j->root, "more", json_integer((json_int_t)((uint64_t)more + (n - max))));
    }
}

void json_merge_filter(struct json_merge *j, const char *list, const char *member,
                       bool (*keeps)(const void *arg, slice_t value), const void *arg)
{
    json_t *items = list_of(j, list);
    struct buf value = {0};
    for (size_t i = json_array_size(items); i-- > 0; buf_clear(&value)) {
        struct json_in item = {.root = json_array_get(items, i)};
        if (!json_is_given(&item, member) || !json_value(&item, member, UINT32_MAX, &value) ||
            !keeps(arg, buf_slice(&value))) {
            json_array_remove(items, i);
        }
    }
    buf_fini(&value);
}

bool json_merge_has(const struct json_merge *j, const char *list, const char *name, uint64_t number)
{
    json_t *item;
    size_t i;
    json_array_foreach(json_object_get(j->root, list), i, item)
    {
        const json_t *v = json_object_get(item, name);
        if (json_is_integer(v) && (uint64_t)json_integer_value(v) == number) {
            return true;
        }
    }
    return false;
}

static uint64_t max_member(json_t *in, const char *name)
{
    uint64_t largest = 0, candidate;
    const char *key;
    json_t *value;
    size_t i;
    json_object_foreach(in, key, value)
    {
        candidate = json_is_integer(value) && strcmp(key, name) == 0 ? (uint64_t)json_integer_value(value)
                                                                     : max_member(value, name);
        largest = candidate > largest ? candidate : largest;
    }
    json_array_foreach(in, i, value)
    {
        candidate = max_member(value, name);
        largest = candidate > largest ? candidate : largest;
    }
    return largest;
}

uint64_t json_merge_max(const struct json_merge *j, const char *name)
{
    return max_member(j->root, name);
}

static bool has_null(json_t *in, const char *name)
{
    bool found = json_is_null(json_object_get(in, name));
    const char *key;
    json_t *value;
    size_t i;
    json_object_foreach(in, key, value)
    {
        found = found || has_null(value, name);
    }
    json_array_foreach(in, i, value)
    {
        found = found || has_null(value, name);
    }
    return found;
}

bool json_merge_has_null(const struct json_merge *j, const char *name)
{
    return has_null(j->root, name);
}

void json_merge_remove(struct json_merge *j, const char *name)
{
    json_object_del(j->root, name);
}

void json_merge_set_string(struct json_merge *j, const char *name, const char *value)
{
    j->root = j->root != NULL ? j->root : json_object();
    json_object_set_new(j->root, name, json_string(value));
}

void json_merge_set_bool(struct json_merge *j, const char *name, bool value)
{
    j->root = j->root != NULL ? j->root : json_object();
    json_object_set_new(j->root, name, json_boolean(value));
}

static int to_buf(const char *text, size_t n, void *arg)
{
    buf_append(arg, text, n);
    return 0;
}

static void write_json(const json_t *v, struct buf *out)
{
    json_dump_callback(v, to_buf, out, JSON_COMPACT | JSON_REAL_PRECISION(REAL_DIGITS));
}

void json_merge_finish(struct json_merge *j, struct buf *out)
{
    j->root = j->root != NULL ? j->root : json_object();
    write_json(j->root, out);
    json_decref(j->root);
    j->root = NULL;
}

bool json_each(slice_t text, const char *list, const char *const *without, void (*fn)(void *arg, slice_t object),
               void *arg)
{
    json_t *root = parse(text), *items = json_object_get(root, list), *item;
    bool is_list = json_is_array(items);
    struct buf one = {0};
    size_t i;
    json_array_foreach(items, i, item)
    {
        for (const char *const *name = without; json_is_object(item) && *name != NULL; name++) {
            json_object_del(item, *name);
        }
        if (json_object_size(item) > 0) {
            buf_clear(&one);
            write_json(item, &one);
            fn(arg, buf_slice(&one));
        }
    }
    buf_fini(&one);
    json_decref(root);
    return is_list;
}

uint64_t json_number_of(slice_t text, const char *name)
{
    json_t *root = parse(text);
    json_int_t v = json_integer_value(json_object_get(root, name));
    json_decref(root);
    return v > 0 ? (uint64_t)v : 0;
}
