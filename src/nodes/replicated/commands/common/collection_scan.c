/* Implements SSCAN, HSCAN and ZSCAN (collection_scan.h). */
#include "nodes/replicated/commands/common/collection_scan.h"

#include "nodes/replicated/reply_helpers.h"
#include "nodes/replicated/commands/keys/scan.h"
#include "nodes/replicated/engine/execution.h"

enum { DEFAULT_COUNT = 10 };

struct page {
    struct buf *reply;
    struct collection *col;
    void (*put_value)(struct buf *reply, const struct element *element); /* NULL if only members are wanted */
    bool has_pattern;
    slice_t pattern;
    uint64_t count;
    uint32_t items; /* in the reply */
};

static bool parse_options(struct command_context *c, enum key_type type, struct page *page)
{
    for (uint32_t i = 3; i < c->argc; i++) {
        int64_t count;
        if (i + 1 < c->argc && slice_ieq(c->argv[i], "COUNT")) {
            if (!command_int(c, c->argv[++i], &count) || (count < 1 && !command_syntax_error(c))) {
                return false;
            }
            page->count = (uint64_t)count;
        } else if (i + 1 < c->argc && slice_ieq(c->argv[i], "MATCH")) {
            page->pattern = c->argv[++i];
            page->has_pattern = !slice_eq(page->pattern, SLICE_LIT("*"));
        } else if (!slice_ieq(c->argv[i], "NOVALUES")) {
            return command_syntax_error(c);
        } else if (type != KEY_HASH) {
            return command_error(c, "ERR", "NOVALUES option can only be used in HSCAN");
        } else {
            page->put_value = NULL;
        }
    }
    return true;
}

static bool matches(const struct page *page, slice_t member)
{
    const struct command_context *c = page->col->c;
    if (!command_limits(c)->runs_to_end) {
        /* At worst, matching compares each byte of the pattern with each byte of the member. */
        return collection_charge(page->col, (uint64_t)page->pattern.len * (member.len + 1)) &&
               scan_matches(page->pattern, member, &(int64_t){INT64_MAX});
    }
    int64_t budget = c->run->current.work_left, left = budget;
    bool found = scan_matches(page->pattern, member, &left);
    return collection_charge(page->col, (uint64_t)(budget - left)) && found;
}

static void add_element(void *arg, const struct element *element)
{
    struct page *page = arg;
    if (page->has_pattern && !matches(page, element->member)) {
        return;
    }
    resp_bulk(page->reply, element->member);
    page->items++;
    if (page->put_value != NULL) {
        page->put_value(page->reply, element);
        page->items++;
    }
}

void collection_scan_command(struct command_context *c, enum key_type type,
                             void (*put_value)(struct buf *reply, const struct element *element))
{
    struct collection col;
    struct page page = {.reply = c->reply, .col = &col, .put_value = put_value, .count = DEFAULT_COUNT};
    uint64_t cursor;
    /* Redis does not check the options if the key is absent. */
    if ((!scan_parse_cursor(c->argv[2], &cursor) && !command_error(c, "ERR", "invalid cursor")) ||
        !collection_open_read(c, c->argv[1], type, &col) ||
        (collection_count(&col) > 0 && !parse_options(c, type, &page))) {
        return;
    }
    cursor = collection_scan(&col, cursor, page.count, add_element, &page);
    size_t items_end = c->reply->len;
    resp_array(c->reply, 2);
    resp_bulk_u64(c->reply, cursor);
    resp_array(c->reply, page.items);
    move_tail_to(c->reply, items_end, c->reply_start);
}
