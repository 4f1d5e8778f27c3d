/* LCS: the longest common subsequence of two values, with Redis' options and replies. */
#ifndef SYN_NODES_REPLICATED_STRING_OPS_CACHE_LCS_H
#define SYN_NODES_REPLICATED_STRING_OPS_CACHE_LCS_H

#include "utils/buf.h"
#include "utils/version_limits.h"

struct lcs_options {
    bool len, idx, with_match_len;
    int64_t match_len_min;
};

/* What follows the two keys. False: `error` has one RESP error. */
bool lcs_options_of(const slice_t *words, uint32_t n, struct lcs_options *o, struct buf *error);
/* Returns the limit on (a.len + 1) * (b.len + 1). It is that of Redis, which needs four bytes for each pair. */
uint64_t lcs_pairs_max(const struct version_limits *limits);
/* Returns true if this number of pairs is within the limit. Otherwise it appends Redis' error. */
bool lcs_fits(uint64_t pairs, const struct version_limits *limits, struct buf *error);
/* Appends the reply as RESP3, or the error of lcs_fits(). */
void lcs_reply(slice_t a, slice_t b, const struct lcs_options *o, const struct version_limits *limits, struct buf *reply);

#endif
