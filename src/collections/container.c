/* Implements the packed form of small collections, and passes operations on large ones to indexed.c (container.h).
 *
 * Packed elements have the order that Redis shows for small collections: a hash and a set keep the order of insertion,
 * except that a set's integers ascend. */
#include "collections/container.h"

#include "utils/alloc.h"
#include "utils/mutant.h"
#include "utils/number.h"
#include "utils/slice_order.h"

_Static_assert((int)PACKED_ELEMENTS_MAX <= (int)BTREE_LEAF_ELEMENTS, "a btree_cursor can read a packed collection");

/* The tree that a cursor over packed elements pretends to read. */
static const struct btree UNTAGGED = {0};

void container_init(struct container *box, enum collection_kind kind, uint64_t secret)
{
    box->kind = kind;
    box->secret = secret;
    box->indexed = NULL;
    box->owns_indexed = false;
    box->borrowed = NULL;
    box->len = 1;
    box->copy[0] = 0;
}

void container_borrow(struct container *box, slice_t packed)
{
    box->borrowed = packed.ptr;
    box->len = packed.len;
}

void container_fini(struct container *box)
{
    if (box->owns_indexed) {
        indexed_free(box->indexed);
    }
    container_init(box, box->kind, box->secret);
}

slice_t container_packed(const struct container *box)
{
    return slice_of(box->borrowed != NULL ? box->borrowed : box->copy, box->len);
}

bool element_suits(enum collection_kind kind, const struct element *e)
{
    return kind == KIND_HASH || (e->value.len == 0 && (e->score != 0) == (kind == KIND_ZSET));
}

bool packed_is_valid(enum collection_kind kind, slice_t packed)
{
    struct reader r = reader_of(packed);
    uint32_t count = reader_u8(&r);
    bool valid = count > 0 && count <= PACKED_ELEMENTS_MAX && packed.len <= PACKED_BYTES_MAX;
    for (struct element e; valid && count > 0; count--) {
        valid = element_read(&r, &e) && element_suits(kind, &e) && (kind != KIND_HASH || e.score == 0);
    }
    return valid && reader_done(&r);
}

uint64_t container_count(const struct container *box)
{
    return box->indexed != NULL ? box->indexed->elements.count : container_packed(box).ptr[0];
}

/* --- The packed form */

/* The bytes and the position of a run of packed elements, which may be empty. */
struct span {
    size_t start, end;
    uint32_t position, count;
};

/* Returns the first element that `matches`, or the empty span after the last element. */
__attribute__((always_inline)) static inline struct span
find_first(const struct container *box, bool (*matches)(const struct element *e, const struct element *wanted),
           const struct element *wanted, struct element *found)
{
    slice_t packed = container_packed(box);
    struct span span = {.start = 1};
    for (; span.start < packed.len; span.start = span.end, span.position++) {
        span.end = (size_t)(element_unpack(packed.ptr + span.start, found) - packed.ptr);
        if (matches(found, wanted)) {
            span.count = 1;
            return span;
        }
    }
    span.end = span.start;
    return span;
}

static bool has_member(const struct element *e, const struct element *wanted)
{
    return slice_eq(e->member, wanted->member);
}

static bool sorts_from(const struct element *e, const struct element *wanted)
{
    return e->score != wanted->score ? e->score > wanted->score : slice_compare(e->member, wanted->member) >= 0;
}

static bool is_greater_integer(const struct element *e, const struct element *wanted)
{
    int64_t its, own;
    return number_parse(wanted->member, &own) && number_parse(e->member, &its) && its > own;
}

static struct span span_at(const struct container *box, uint64_t position, uint64_t count)
{
    const uint8_t *bytes = container_packed(box).ptr, *at = bytes + 1;
    struct span span = {.position = (uint32_t)position, .count = (uint32_t)count};
    struct element e;
    syn_assert(position + count <= bytes[0]);
    for (; position > 0; position--) {
        at = element_unpack(at, &e);
    }
    span.start = (size_t)(at - bytes);
    for (; count > 0; count--) {
        at = element_unpack(at, &e);
    }
    span.end = (size_t)(at - bytes);
    return span;
}

static void convert_to_indexed(struct container *box)
{
    struct indexed *x = indexed_new(box->kind, box->secret);
    struct container_cursor cursor;
    container_seek(box, 0, false, &cursor);
    for (struct element e; container_next(&cursor, &e);) {
        if (box->kind == KIND_LIST) {
            indexed_insert(x, x->elements.count, e.member);
        } else {
            indexed_put(x, &e);
        }
    }
    box->indexed = x;
    box->owns_indexed = true;
}

/* Replaces a span with an element, or removes it if `e` is NULL. If the result would not fit the packed form, it
 * converts the container instead and returns false. */
static bool splice(struct container *box, struct span span, const struct element *e)
{
    slice_t packed = container_packed(box);
    size_t size = e != NULL ? element_size(e) : 0, tail = packed.len - span.end;
    uint32_t count = packed.ptr[0] - span.count + (e != NULL);
    if (span.start + size + tail > PACKED_BYTES_MAX || count > PACKED_ELEMENTS_MAX ||
        (e != NULL && box->kind == KIND_HASH && e->score != 0)) {
        convert_to_indexed(box);
        return false;
    }
    if (box->borrowed != NULL) {
        memcpy(box->copy, packed.ptr, span.start);
        box->borrowed = NULL;
    }
    memmove(box->copy + span.start + size, packed.ptr + span.end, tail);
    if (e != NULL) {
        element_pack(box->copy + span.start, e);
    }
    box->copy[0] = (uint8_t)count;
    box->len = span.start + size + tail;
    return true;
}

/* Returns the span that a new or changed element replaces. A sorted set loses the old element at once. */
static struct span place_of(struct container *box, const struct element *e, bool *is_new)
{
    struct element other;
    struct span span = find_first(box, has_member, e, &other);
    *is_new = span.count == 0;
    if (box->kind == KIND_ZSET) {
        if (!*is_new) {
            splice(box, span, NULL);
        }
        span = find_first(box, sorts_from, e, &other);
    } else if (box->kind == KIND_SET && *is_new) {
        span = find_first(box, is_greater_integer, e, &other);
    } else {
        return span;
    }
    return (struct span){.start = span.start, .end = span.start};
}

/* --- Operations on both forms */

/* A copy of an element that stays valid while the container changes. */
struct detached {
    struct element element;
    uint8_t *allocated;
    uint8_t bytes[256];
};

static const struct element *detach(struct detached *d, const struct element *e)
{
    size_t size = element_size(e);
    d->allocated = size > sizeof d->bytes ? xmalloc(size) : NULL;
    uint8_t *to = d->allocated != NULL ? d->allocated : d->bytes;
    element_pack(to, e);
    element_unpack(to, &d->element);
    return &d->element;
}

bool container_find(const struct container *box, slice_t member, struct element *found)
{
    return box->indexed != NULL ? indexed_find(box->indexed, member, found)
                                : find_first(box, has_member, &(struct element){.member = member}, found).count > 0;
}

bool container_put(struct container *box, const struct element *e)
{
    struct detached copy;
    bool is_new;
    syn_assert(box->kind != KIND_LIST && element_suits(box->kind, e));
    e = detach(&copy, e);
    if (box->indexed != NULL) {
        is_new = indexed_put(box->indexed, e);
    } else if (!splice(box, place_of(box, e, &is_new), e)) {
        indexed_put(box->indexed, e);
    }
    free(copy.allocated);
    return is_new;
}

void container_fill(struct container *box, const struct element *elements, size_t n)
{
    if (n > PACKED_ELEMENTS_MAX) {
        convert_to_indexed(box);
        indexed_fill(box->indexed, elements, n);
        return;
    }
    for (size_t i = 0; i < n; i++) {
        container_put(box, &elements[i]);
    }
}

bool container_remove(struct container *box, slice_t member)
{
    struct element wanted = {.member = member}, found;
    if (box->indexed == NULL) {
        struct span span = find_first(box, has_member, &wanted, &found);
        return span.count > 0 && splice(box, span, NULL);
    }
    struct detached copy;
    bool existed = indexed_remove(box->indexed, detach(&copy, &wanted)->member);
    free(copy.allocated);
    return existed;
}

void container_insert(struct container *box, uint64_t position, slice_t item)
{
    struct detached copy;
    const struct element *e = detach(&copy, &(struct element){.member = item});
    if (box->indexed != NULL || !splice(box, span_at(box, position, 0), e)) {
        indexed_insert(box->indexed, position, e->member);
    }
    free(copy.allocated);
}

uint64_t container_rank(const struct container *box, uint64_t score, slice_t member)
{
    struct element wanted = {.member = member, .score = score}, found;
    return box->indexed != NULL ? indexed_rank(box->indexed, score, member)
                                : find_first(box, sorts_from, &wanted, &found).position;
}

void container_remove_range(struct container *box, uint64_t position, uint64_t count)
{
    syn_assert(box->kind != KIND_HASH);
    if (count == 0) {
        return;
    }
    if (box->indexed == NULL) {
        splice(box, span_at(box, position, count), NULL);
    } else {
        (box->kind == KIND_ZSET ? indexed_remove_by_score : indexed_remove_range)(box->indexed, position, count);
    }
}

void container_seek(const struct container *box, uint64_t position, bool reverse, struct container_cursor *cursor)
{
    const struct indexed *x = box->indexed;
    cursor->box = box;
    cursor->position = position;
    cursor->reverse = reverse;
    if (x != NULL) {
        btree_cursor_init(&cursor->elements, box->kind == KIND_ZSET ? &x->by_score : &x->elements);
    } else {
        slice_t packed = container_packed(box);
        btree_cursor_init_leaf(&cursor->elements, &UNTAGGED, packed.ptr + 1, packed.ptr[0]);
    }
}

bool container_next(struct container_cursor *cursor, struct element *e)
{
    const struct container *box = cursor->box;
    if (cursor->position >= container_count(box)) {
        return false;
    }
    uint64_t tag = btree_cursor_read(&cursor->elements, cursor->position, e);
    e->score = box->indexed != NULL && box->kind == KIND_ZSET ? tag : e->score;
    cursor->position += cursor->reverse ? UINT64_MAX : 1;
    return true;
}

uint64_t container_scan(const struct container *box, uint64_t cursor, bool (*visit)(void *arg, const struct element *e),
                        void *arg)
{
    struct container_cursor at;
    struct element e;
    if (box->indexed == NULL) {
        for (container_seek(box, 0, false, &at); container_next(&at, &e);) {
            visit(arg, &e);
        }
        return 0;
    }
    const struct btree *elements = &box->indexed->elements;
    uint64_t position;
    bool wants_more = true;
    btree_search(elements, cursor, SLICE_NONE, &position, &e);
    btree_cursor_init(&at.elements, elements);
    for (; position < elements->count; position++) {
        uint64_t tag = btree_cursor_read(&at.elements, position, &e);
        if (!wants_more && (tag != cursor || MUTANT("COLLECTION_SCAN"))) {
            return tag;
        }
        cursor = tag;
        wants_more = visit(arg, &e);
    }
    return 0;
}
