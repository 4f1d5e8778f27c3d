/* Implements a sorted set of offsets as a list of sorted blocks (offset_set.h). */
#include "nodes/queue_node/machine/offset_set.h"

enum { BLOCK_OFFSETS = 4096 };

struct block {
    size_t before;      /* the number of offsets in earlier blocks, including those that have been popped */
    struct vec offsets; /* never empty */
};

static struct block *block_at(const struct offset_set *s, size_t i)
{
    return vec_at(&s->blocks, i, sizeof(struct block));
}

static uint64_t offset_at(const struct block *b, size_t i)
{
    return *(const uint64_t *)vec_at(&b->offsets, i, sizeof(uint64_t));
}

/* Returns the last block whose `before` or whose first offset is at most `key`, or 0 if there is none. */
static size_t find_block(const struct offset_set *s, uint64_t key, bool by_offset)
{
    size_t low = 0, high = s->blocks.len;
    while (low + 1 < high) {
        size_t mid = low + (high - low) / 2;
        if ((by_offset ? offset_at(block_at(s, mid), 0) : block_at(s, mid)->before) <= key) {
            low = mid;
        } else {
            high = mid;
        }
    }
    return low;
}

static size_t rank_in_block(const struct block *b, uint64_t offset)
{
    size_t low = 0, high = b->offsets.len;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (offset_at(b, mid) < offset) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    return low;
}

uint64_t offset_set_at(const struct offset_set *s, size_t i)
{
    i += block_at(s, 0)->before;
    const struct block *b = block_at(s, find_block(s, i, false));
    return offset_at(b, i - b->before);
}

size_t offset_set_rank(const struct offset_set *s, uint64_t offset)
{
    if (s->len == 0) {
        return 0;
    }
    const struct block *b = block_at(s, find_block(s, offset, true));
    return b->before - block_at(s, 0)->before + rank_in_block(b, offset);
}

size_t offset_set_run(const struct offset_set *s, uint64_t offset, bool backwards)
{
    size_t at = offset_set_rank(s, offset), low = 0, high = backwards ? at : s->len - at;
    while (low < high) {
        size_t n = low + (high - low + 1) / 2;
        n = n <= 2 * low ? n : 2 * low + 1; /* Most runs are short. */
        if (backwards ? offset_set_at(s, at - n) == offset - n : offset_set_at(s, at + n - 1) == offset + n - 1) {
            low = n;
        } else {
            high = n - 1;
        }
    }
    return low;
}

static void append_from(const struct block *b, size_t first, struct vec *out)
{
    for (size_t i = first; i < b->offsets.len; i++) {
        *(uint64_t *)vec_push(out, sizeof(uint64_t)) = offset_at(b, i);
    }
}

void offset_set_add(struct offset_set *s, uint64_t offset)
{
    if (s->len++ == 0) {
        *(struct block *)vec_push(&s->blocks, sizeof(struct block)) = (struct block){0};
    }
    size_t at = find_block(s, offset, true);
    struct block *b = block_at(s, at), *last = vec_last(&s->blocks, sizeof *last);
    *(uint64_t *)vec_insert(&b->offsets, rank_in_block(b, offset), sizeof offset) = offset;
    for (struct block *later = last; later > b; later--) {
        later->before++;
    }
    if (b->offsets.len == BLOCK_OFFSETS) {
        struct block upper = {.before = b->before + BLOCK_OFFSETS / 2};
        append_from(b, BLOCK_OFFSETS / 2, &upper.offsets);
        b->offsets.len = BLOCK_OFFSETS / 2;
        *(struct block *)vec_insert(&s->blocks, at + 1, sizeof upper) = upper;
    }
}

void offset_set_pop_front(struct offset_set *s, size_t n)
{
    s->len -= n;
    while (n > 0 && n >= block_at(s, 0)->offsets.len) {
        n -= block_at(s, 0)->offsets.len;
        vec_fini(&block_at(s, 0)->offsets);
        vec_pop_front(&s->blocks, 1, sizeof(struct block));
    }
    if (n > 0) {
        block_at(s, 0)->before += n;
        vec_pop_front(&block_at(s, 0)->offsets, n, sizeof(uint64_t));
    }
}

void offset_set_list(const struct offset_set *s, struct vec *out)
{
    for (size_t i = 0; i < s->blocks.len; i++) {
        append_from(block_at(s, i), 0, out);
    }
}

void offset_set_fini(struct offset_set *s)
{
    offset_set_pop_front(s, s->len);
    vec_fini(&s->blocks);
}
