/* Opens and searches the operands of unions, intersections and differences (collection_operands.h). */
#include "nodes/replicated/commands/common/collection_operands.h"

/* Adding a member to a set costs about as much as this many lookups. */
enum { LOOKUPS_PER_INSERTION = 2 };

bool operand_open(struct command_context *c, uint32_t argument, enum key_type type, struct operand *operand)
{
    struct collection col;
    if (!collection_open_read(c, c->argv[argument], type, &col)) {
        return false;
    }
    *operand = (struct operand){col.key.value, collection_count(&col), 1, argument, type};
    return true;
}

void operand_load(struct command_context *c, const struct operand *operand, struct collection *col)
{
    collection_from_value(c, operand->type, operand->value, col);
}

bool operand_find(struct command_context *c, const struct operand *operand, slice_t member, struct element *found)
{
    struct collection col;
    operand_load(c, operand, &col);
    return collection_find(&col, member, found);
}

void exclusion_init(struct exclusion *x, struct command_context *c, const struct operand *operands, uint32_t n)
{
    uint64_t members = 0;
    x->others = operands + 1;
    x->n = n - 1;
    for (uint32_t i = 0; i < x->n; i++) {
        members += x->others[i].count;
    }
    x->is_merged =
        n > 2 && members * LOOKUPS_PER_INSERTION < operands[0].count * (n - 2) && command_limits(c)->runs_to_end;
    collection_open_temporary(c, KEY_SET, &x->merged);
    for (uint32_t i = 0; x->is_merged && i < x->n; i++) {
        struct collection col;
        struct collection_cursor cursor;
        operand_load(c, &x->others[i], &col);
        collection_seek(&col, 0, false, &cursor);
        for (struct element element; collection_next(&cursor, &element);) {
            collection_put(&x->merged, &(struct element){.member = element.member});
        }
    }
}

bool exclusion_has(struct exclusion *x, slice_t member)
{
    if (x->is_merged) {
        return collection_find(&x->merged, member, NULL);
    }
    bool found = false;
    for (uint32_t i = 0; i < x->n && !found; i++) {
        found = operand_find(x->merged.c, &x->others[i], member, NULL);
    }
    return found;
}

void exclusion_fini(struct exclusion *x)
{
    collection_discard(&x->merged);
}
