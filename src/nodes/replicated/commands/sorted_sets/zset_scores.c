/* Converts scores from arguments and into replies (zset_scores.h). */
#include "nodes/replicated/commands/sorted_sets/zset_scores.h"

#include "utils/text/decimal.h"
#include "utils/number.h"

#include <math.h>

enum { PARSE_WORK = 200, PARSE_BYTE_WORK = 8 };

/* Reads the number with which `arg` begins, and stores its length in *used. Returns false if the budget is used up. */
static bool read_number(struct command_context *c, slice_t arg, double *number, size_t *used)
{
    int64_t integer;
    if (number_parse(arg, &integer)) {
        *number = (double)integer;
        *used = arg.len;
        return true;
    }
    if (!command_charge(c, PARSE_WORK + arg.len * PARSE_BYTE_WORK)) {
        return false;
    }
    struct buf text = {0};
    buf_append_slice(&text, arg);
    buf_put_u8(&text, '\0');
    *used = decimal_parse((const char *)text.ptr, number);
    buf_fini(&text);
    return true;
}

/* Returns true if the text of a number has a digit other than 0 before its exponent. */
static bool has_significant_digit(slice_t text)
{
    bool hexadecimal = false;
    for (size_t i = 0; i < text.len; i++) {
        int letter = text.ptr[i] | 0x20;
        hexadecimal |= letter == 'x';
        if (letter == (hexadecimal ? 'p' : 'e') || letter == 'i') {
            return false;
        }
        if ((letter >= '1' && letter <= '9') || (letter >= 'a' && letter <= 'f')) {
            return true;
        }
    }
    return false;
}

bool score_parse(struct command_context *c, slice_t arg, const char *message, double *score)
{
    size_t used;
    if (!read_number(c, arg, score, &used)) {
        return false;
    }
    bool is_number = used > 0 && used == arg.len && arg.ptr[0] > ' ' && !isnan(*score);
    bool out_of_range = is_number && (*score == 0 || isinf(*score)) && has_significant_digit(arg);
    return (is_number && !out_of_range) || command_error(c, "ERR", "%s", message);
}

bool score_parse_limit(struct command_context *c, slice_t arg, double *score)
{
    size_t used;
    return read_number(c, arg, score, &used) && (((used == arg.len || arg.ptr[used] == '\0') && !isnan(*score)) ||
                                                 command_error(c, "ERR", "min or max is not a float"));
}

void score_put_bulk(struct buf *reply, double score)
{
    char text[DECIMAL_SHORT_BYTES];
    resp_bulk(reply, slice_of(text, decimal_print_short(text, score)));
}

/* resp_double() is not used, because it prints 17 digits, and scripts of released versions depend on that. */
void score_put_double(struct buf *reply, double score)
{
    char text[DECIMAL_SHORT_BYTES];
    buf_put_u8(reply, ',');
    buf_append(reply, text, decimal_print_short(text, score));
    buf_append(reply, "\r\n", 2);
}

void score_reply(struct command_context *c, double score)
{
    if (c->proto == 3) {
        score_put_double(c->reply, score);
    } else {
        score_put_bulk(c->reply, score);
    }
}

void zset_reply_span(struct command_context *c, struct collection *zset, struct zset_span span, bool reverse,
                     enum zset_layout layout)
{
    struct collection_cursor cursor;
    struct element element;
    resp_array(c->reply, (uint32_t)(layout == ZSET_FLAT ? 2 * span.count : span.count));
    if (span.count == 0) {
        return;
    }
    collection_seek(zset, reverse ? span.first + span.count - 1 : span.first, reverse, &cursor);
    for (uint64_t i = 0; i < span.count && collection_next(&cursor, &element); i++) {
        if (layout == ZSET_PAIRS) {
            resp_array(c->reply, 2);
        }
        resp_bulk(c->reply, element.member);
        if (layout != ZSET_MEMBERS) {
            score_reply(c, score_decode(element.score));
        }
    }
}
