/* Parses the scores of sorted sets, and writes scores and members to replies (zset_scores.c). The functions that take a
 * context and return false have put an error in the reply. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_SORTED_SETS_ZSET_SCORES_H
#define SYN_NODES_REPLICATED_COMMANDS_SORTED_SETS_ZSET_SCORES_H

#include "nodes/replicated/engine/collection.h"

/* Parses a score or a weight. NaN, blanks and numbers that are out of range get the error `-ERR message`. */
bool score_parse(struct command_context *c, slice_t arg, const char *message, double *score);

/* Parses a limit of a score range, without its "(". As in Redis, this also accepts an empty text, leading blanks and
 * numbers that are out of range. */
bool score_parse_limit(struct command_context *c, slice_t arg, double *score);

/* Appends a score as a double, or as a bulk string if the caller uses RESP2. */
void score_reply(struct command_context *c, double score);

/* Appends a score as a bulk string. */
void score_put_bulk(struct buf *reply, double score);

/* Appends a score as a RESP3 double. */
void score_put_double(struct buf *reply, double score);

/* `count` consecutive members from the rank `first` on. */
struct zset_span {
    uint64_t first, count;
};

enum zset_layout {
    ZSET_MEMBERS, /* [member, ...] */
    ZSET_FLAT,    /* [member, score, ...] */
    ZSET_PAIRS,   /* [[member, score], ...] */
};

/* Returns the layout for a command that has the option WITHSCORES. */
static inline enum zset_layout zset_layout_of(const struct command_context *c, bool with_scores)
{
    return !with_scores ? ZSET_MEMBERS : c->proto == 3 ? ZSET_PAIRS : ZSET_FLAT;
}

/* Appends an array of the members in a span, the last one first if `reverse` is set. */
void zset_reply_span(struct command_context *c, struct collection *zset, struct zset_span span, bool reverse,
                     enum zset_layout layout);

#endif
