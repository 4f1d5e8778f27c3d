/* LCS by dynamic programming: cell (i, j) is the length for the first i bytes of a and the first j of b; the way back from the last cell tells the bytes and
 * the ranges. Which of several sequences of the same length is told is part of the reply: the way back is Redis', step by step. */
#include "nodes/replicated/string_ops/cache_lcs.h"

#include "communication/resp.h"
#include "utils/alloc.h"
#include "utils/number.h"
#include "utils/assert.h"

#include <stdlib.h>

bool lcs_options_of(const slice_t *words, uint32_t n, struct lcs_options *o, struct buf *error)
{
    *o = (struct lcs_options){0};
    for (uint32_t i = 0; i < n; i++) {
        if (slice_ieq(words[i], "IDX")) {
            o->idx = true;
        } else if (slice_ieq(words[i], "LEN")) {
            o->len = true;
        } else if (slice_ieq(words[i], "WITHMATCHLEN")) {
            o->with_match_len = true;
        } else if (slice_ieq(words[i], "MINMATCHLEN") && i + 1 < n) {
            if (!number_parse(words[++i], &o->match_len_min)) {
                resp_error(error, "ERR", "value is not an integer or out of range");
                return false;
            }
        } else {
            resp_error(error, "ERR", "syntax error");
            return false;
        }
    }
    if (o->len && o->idx) {
        resp_error(error, "ERR", "If you want both the length and indexes, please just use IDX.");
    }
    return !(o->len && o->idx);
}

struct lcs {
    slice_t a, b;
    uint8_t *goes_up; /* one bit for each cell, which is set if the cell above it is greater than the one to its left */
    uint32_t len;
};

static bool goes_up(const struct lcs *l, size_t i, size_t j)
{
    size_t at = (i - 1) * l->b.len + j - 1;
    return l->goes_up[at / 8] >> at % 8 & 1;
}

/* Only one row of cells is kept. A cell is at most the square root of the number of pairs, so 16 bits suffice. */
static void fill(struct lcs *l)
{
    uint16_t *row = xcalloc(l->b.len + 1, sizeof *row);
    for (size_t i = 0, at = 0; i < l->a.len; i++) {
        uint16_t left = 0, diagonal = 0;
        for (size_t j = 0; j < l->b.len; j++, at++) {
            uint16_t up = row[j];
            l->goes_up[at / 8] |= (uint8_t)((up > left) << at % 8);
            row[j] = left = (uint16_t)(l->a.ptr[i] == l->b.ptr[j] ? diagonal + 1 : up > left ? up : left);
            diagonal = up;
        }
        l->len = left;
    }
    free(row);
}

/* Bytes that follow each other in both: from a_from to a_to, as long from b_from. */
struct range { bool open; size_t a_from, a_to, b_from, b_to; };
struct ranges { const struct lcs_options *o; struct buf out; uint32_t n; };

static void range_close(struct ranges *all, struct range *r)
{
    size_t len = r->a_to - r->a_from + 1;
    r->open = false;
    if ((int64_t)len < all->o->match_len_min) {
        return;
    }
    resp_array(&all->out, all->o->with_match_len ? 3 : 2);
    resp_array(&all->out, 2);
    resp_u64(&all->out, r->a_from);
    resp_u64(&all->out, r->a_to);
    resp_array(&all->out, 2);
    resp_u64(&all->out, r->b_from);
    resp_u64(&all->out, r->b_to);
    if (all->o->with_match_len) {
        resp_u64(&all->out, len);
    }
    all->n++;
}

/* From the last cell to the first; the ranges come in that order. bytes: as many as the last cell says. */
static void walk_back(const struct lcs *l, struct ranges *all, uint8_t *bytes)
{
    size_t i = l->a.len, j = l->b.len, left = l->len;
    struct range r = {0};
    while (i > 0 && j > 0) {
        if (l->a.ptr[i - 1] == l->b.ptr[j - 1]) {
            syn_assert(left > 0 && (!r.open || (r.a_from == i && r.b_from == j)));
            bytes[--left] = l->a.ptr[i - 1];
            r = (struct range){true, i - 1, r.open ? r.a_to : i - 1, j - 1, r.open ? r.b_to : j - 1};
            i--;
            j--;
            if (i == 0 || j == 0) {
                range_close(all, &r);
            }
        } else {
            goes_up(l, i, j) ? i-- : j--;
            if (r.open) {
                range_close(all, &r);
            }
        }
    }
}

static void put_reply(const struct lcs *l, const struct lcs_options *o, struct buf *reply)
{
    uint32_t len = l->len;
    if (o->len) {
        resp_int(reply, len);
        return;
    }
    struct ranges all = {.o = o};
    uint8_t *bytes = xmalloc(len + 1u);
    walk_back(l, &all, bytes);
    if (o->idx) {
        resp_map(reply, 2);
        resp_bulk_str(reply, "matches");
        resp_array(reply, all.n);
        buf_append_slice(reply, buf_slice(&all.out));
        resp_bulk_str(reply, "len");
        resp_int(reply, len);
    } else {
        resp_bulk(reply, slice_of(bytes, len));
    }
    free(bytes);
    buf_fini(&all.out);
}

uint64_t lcs_pairs_max(const struct version_limits *limits)
{
    return limits->string_bytes / sizeof(uint32_t);
}

bool lcs_fits(uint64_t pairs, const struct version_limits *limits, struct buf *error)
{
    if (pairs > lcs_pairs_max(limits)) {
        resp_error(error, "ERR", "Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len");
        return false;
    }
    return true;
}

void lcs_reply(slice_t a, slice_t b, const struct lcs_options *o, const struct version_limits *limits, struct buf *reply)
{
    uint64_t pairs = (uint64_t)(a.len + 1) * (b.len + 1);
    if (lcs_fits(pairs, limits, reply)) {
        struct lcs l = {a, b, xcalloc(pairs / 8 + 1, 1), 0};
        fill(&l);
        put_reply(&l, o, reply);
        free(l.goes_up);
    }
}
