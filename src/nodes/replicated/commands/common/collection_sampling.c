/* Chooses random elements of collections (collection_sampling.h). */
#include "nodes/replicated/commands/common/collection_sampling.h"

#include "utils/alloc.h"
#include "utils/hash.h"

/* The work of drawing one position. */
enum { DRAW_WORK = 50 };

/* Adds a position to a hash table with open addressing, whose slots hold a position plus 1, or 0 if they are free.
 * Returns false if the table already has it. */
static bool add_position(uint64_t *slots, uint64_t n_slots, uint64_t position)
{
    uint64_t at = hash_u64(position) % n_slots;
    while (slots[at] != 0 && slots[at] != position + 1) {
        at = (at + 1) % n_slots;
    }
    bool added = slots[at] == 0;
    slots[at] = position + 1;
    return added;
}

bool collection_sample(struct collection *col, uint64_t count, void (*visit)(void *arg, const struct element *element),
                       void *arg)
{
    uint64_t size = collection_count(col);
    struct element element;
    if (count == size) {
        struct collection_cursor cursor;
        for (collection_seek(col, 0, false, &cursor); collection_next(&cursor, &element);) {
            visit(arg, &element);
        }
    } else if (collection_charge(col, count * DRAW_WORK)) {
        /* This is Floyd's algorithm, which chooses each subset with the same probability, in `count` draws. */
        uint64_t *chosen = xcalloc(2 * count, sizeof *chosen);
        for (uint64_t highest = size - count; highest < size; highest++) {
            uint64_t position = command_random(col->c, highest + 1);
            if (!add_position(chosen, 2 * count, position)) {
                position = highest;
                add_position(chosen, 2 * count, position);
            }
            if (!collection_at(col, position, &element)) {
                break;
            }
            visit(arg, &element);
        }
        free(chosen);
    }
    return !collection_failed(col);
}

/* How the elements of a reply are written. */
struct element_format {
    struct command_context *c;
    void (*put_value)(struct buf *reply, const struct element *element); /* NULL if only members are wanted */
};

static void put_element(void *arg, const struct element *element)
{
    const struct element_format *format = arg;
    struct buf *reply = format->c->reply;
    if (format->put_value != NULL && format->c->proto == 3) {
        resp_array(reply, 2);
    }
    resp_bulk(reply, element->member);
    if (format->put_value != NULL) {
        format->put_value(reply, element);
    }
}

/* Appends `count` elements that are drawn independently, so that one may occur several times. */
static void put_draws(struct collection *col, uint64_t count, struct element_format *format)
{
    struct element element;
    for (; count > 0 && collection_at(col, command_random(format->c, collection_count(col)), &element); count--) {
        put_element(format, &element);
    }
}

static bool parse_count(struct command_context *c, const char *option, int64_t *count)
{
    if (option == NULL && c->argc > 3) {
        return command_syntax_error(c);
    }
    if (!command_int_negatable(c, c->argv[2], count)) {
        return false;
    }
    if (c->argc > 4 || (c->argc == 4 && !slice_ieq(c->argv[3], option))) {
        return command_syntax_error(c);
    }
    return c->argc == 3 || llabs(*count) <= INT64_MAX / 2 || command_error(c, "ERR", "value is out of range");
}

void collection_random_command(struct command_context *c, enum key_type type, const char *option,
                               void (*put_value)(struct buf *reply, const struct element *element))
{
    struct element_format format = {c, c->argc == 4 ? put_value : NULL};
    struct collection col;
    int64_t count = 0;
    if ((c->argc > 2 && !parse_count(c, option, &count)) || !collection_open_read(c, c->argv[1], type, &col)) {
        return;
    }
    uint64_t size = collection_count(&col), n = (uint64_t)llabs(count);
    if (c->argc == 2) {
        size == 0 ? resp_null(c->reply) : put_draws(&col, 1, &format);
        return;
    }
    n = size == 0 || (count > 0 && n > size) ? size : n;
    if (!command_reply_fits(c, (n < UINT32_MAX ? n : UINT32_MAX) * strlen("$0\r\n\r\n"))) {
        return;
    }
    resp_array(c->reply, (uint32_t)(format.put_value != NULL && c->proto == 2 ? 2 * n : n));
    if (count >= 0) {
        collection_sample(&col, n, put_element, &format);
    } else {
        put_draws(&col, n, &format);
    }
}
