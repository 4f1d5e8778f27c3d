/* Keeps the trees, the digest and the size of a large collection consistent (indexed.h). */
#include "collections/indexed.h"

#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/mutant.h"
#include "utils/slice_order.h"

static const uint64_t DIGEST_KEY = 0x656c656d656e7473u;

struct indexed *indexed_new(enum collection_kind kind, uint64_t secret)
{
    struct indexed *x = xmalloc(sizeof *x);
    *x = (struct indexed){.kind = kind,
                          .secret = secret,
                          .elements = {.tag_bytes = kind == KIND_LIST ? 0 : sizeof(uint32_t)},
                          .by_score = {.tag_bytes = sizeof(uint64_t)}};
    return x;
}

struct indexed *indexed_copy(const struct indexed *x)
{
    struct indexed *copy = xmalloc(sizeof *copy);
    *copy = *x;
    copy->elements = btree_copy(&x->elements);
    copy->by_score = btree_copy(&x->by_score);
    return copy;
}

void indexed_free(struct indexed *x)
{
    if (x != NULL) {
        btree_free(&x->elements);
        btree_free(&x->by_score);
        free(x);
    }
}

static uint64_t tag_of(const struct indexed *x, slice_t member)
{
    return hash_bytes(x->secret, member) >> 32;
}

static uint64_t counted_bytes(const struct indexed *x, const struct element *e)
{
    uint64_t bytes = x->elements.tag_bytes + element_size(e);
    bytes += e->score != 0 ? x->by_score.tag_bytes + 1 + e->member.len : 0;
    return bytes + bytes / 8; /* The eighth stands for the nodes and the allocator. */
}

/* Adds an element to the digest and the size if `sign` is 1, and subtracts it if `sign` is -1. */
static void account(struct indexed *x, const struct element *e, int sign)
{
    uint64_t hash = hash_bytes(DIGEST_KEY ^ e->score, e->member);
    x->digest += (uint64_t)sign * (e->value.len > 0 ? hash_bytes(hash, e->value) : hash);
    x->bytes += (uint64_t)sign * counted_bytes(x, e);
}

uint64_t indexed_rank(const struct indexed *x, uint64_t score, slice_t member)
{
    uint64_t position;
    btree_search(&x->by_score, score, member, &position, &(struct element){0});
    return position;
}

static void move_score(struct indexed *x, slice_t member, uint64_t from, uint64_t to)
{
    if (from != to && from != 0) {
        btree_remove(&x->by_score, indexed_rank(x, from, member), 1);
    }
    if (from != to && to != 0) {
        btree_insert(&x->by_score, indexed_rank(x, to, member), to, &(struct element){.member = member});
    }
}

bool indexed_find(const struct indexed *x, slice_t member, struct element *found)
{
    uint64_t position;
    return btree_search(&x->elements, tag_of(x, member), member, &position, found);
}

bool indexed_put(struct indexed *x, const struct element *e)
{
    struct element old;
    uint64_t position, tag = tag_of(x, e->member);
    bool exists = btree_search(&x->elements, tag, e->member, &position, &old);
    if (exists) {
        account(x, &old, -1);
    }
    account(x, e, 1);
    move_score(x, e->member, exists && !MUTANT("COLLECTION_SCORE") ? old.score : 0, e->score);
    (exists ? btree_replace : btree_insert)(&x->elements, position, tag, e);
    return !exists;
}

struct tagged {
    uint64_t tag;
    const struct element *element;
};

static int compare_tagged(const void *a, const void *b)
{
    const struct tagged *x = a, *y = b;
    return x->tag != y->tag ? (x->tag < y->tag ? -1 : 1) : slice_compare(x->element->member, y->element->member);
}

/* Appending in a tree's order needs no search, and moves no bytes within the leaves. */
void indexed_fill(struct indexed *x, const struct element *elements, size_t n)
{
    struct tagged *order = xcalloc(n + 1, sizeof *order);
    syn_assert(x->kind == KIND_ZSET && x->elements.count == 0);
    for (size_t i = 0; i < n; i++) {
        order[i] = (struct tagged){elements[i].score, &elements[i]};
    }
    qsort(order, n, sizeof *order, compare_tagged);
    for (size_t i = 0; i < n; i++) {
        btree_insert(&x->by_score, i, order[i].tag, &(struct element){.member = order[i].element->member});
        account(x, order[i].element, 1);
        order[i].tag = tag_of(x, order[i].element->member);
    }
    qsort(order, n, sizeof *order, compare_tagged);
    for (size_t i = 0; i < n; i++) {
        btree_insert(&x->elements, i, order[i].tag, order[i].element);
    }
    free(order);
}

/* Removes a member from `elements` only. Its score is stored in *score. */
static bool remove_element(struct indexed *x, slice_t member, uint64_t *score)
{
    struct element old;
    uint64_t position;
    if (!btree_search(&x->elements, tag_of(x, member), member, &position, &old)) {
        return false;
    }
    *score = old.score;
    account(x, &old, -1);
    btree_remove(&x->elements, position, 1);
    return true;
}

bool indexed_remove(struct indexed *x, slice_t member)
{
    uint64_t score = 0;
    bool existed = remove_element(x, member, &score);
    move_score(x, member, score, 0);
    return existed;
}

void indexed_insert(struct indexed *x, uint64_t position, slice_t item)
{
    struct element e = {.member = item};
    account(x, &e, 1);
    btree_insert(&x->elements, position, 0, &e);
}

void indexed_remove_range(struct indexed *x, uint64_t position, uint64_t count)
{
    struct btree_cursor cursor;
    btree_cursor_init(&cursor, &x->elements);
    for (uint64_t i = 0; i < count; i++) {
        struct element e;
        btree_cursor_read(&cursor, position + i, &e);
        account(x, &e, -1);
    }
    btree_remove(&x->elements, position, count);
}

void indexed_remove_by_score(struct indexed *x, uint64_t position, uint64_t count)
{
    struct btree_cursor cursor;
    btree_cursor_init(&cursor, &x->by_score);
    for (uint64_t i = 0; i < count; i++) {
        struct element e;
        btree_cursor_read(&cursor, position + i, &e);
        remove_element(x, e.member, &e.score);
    }
    btree_remove(&x->by_score, position, count);
}

uint64_t indexed_lowest_scores_bytes(const struct indexed *x, uint64_t count)
{
    struct btree_cursor cursor;
    uint64_t bytes = 0;
    btree_cursor_init(&cursor, &x->by_score);
    for (uint64_t i = 0; i < count; i++) {
        struct element e, found;
        btree_cursor_read(&cursor, i, &e);
        bytes += indexed_find(x, e.member, &found) ? counted_bytes(x, &found) : 0;
    }
    return bytes;
}

void indexed_check(const struct indexed *x)
{
    struct indexed seen = {.elements.tag_bytes = x->elements.tag_bytes, .by_score.tag_bytes = x->by_score.tag_bytes};
    struct btree_cursor cursor;
    btree_check(&x->elements);
    btree_check(&x->by_score);
    btree_cursor_init(&cursor, &x->elements);
    for (uint64_t i = 0, at; i < x->elements.count; i++) {
        struct element e, found;
        btree_cursor_read(&cursor, i, &e);
        account(&seen, &e, 1);
        seen.by_score.count += e.score != 0;
        syn_assert(x->kind == KIND_LIST ||
                   (btree_search(&x->elements, tag_of(x, e.member), e.member, &at, &found) && at == i));
        syn_assert(e.score == 0 || btree_search(&x->by_score, e.score, e.member, &at, &found));
    }
    syn_assert(seen.digest == x->digest && seen.bytes == x->bytes && seen.by_score.count == x->by_score.count);
}
