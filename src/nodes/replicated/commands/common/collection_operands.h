/* The sets and sorted sets that a command combines. A command may name millions, so each takes only a few bytes. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_COMMON_COLLECTION_OPERANDS_H
#define SYN_NODES_REPLICATED_COMMANDS_COMMON_COLLECTION_OPERANDS_H

#include "nodes/replicated/engine/collection.h"

/* An operand is valid until its key is modified. */
struct operand {
    slice_t value;
    uint64_t count;
    double weight;
    uint32_t argument; /* the index of its name in argv */
    enum key_type type;
};

/* Opens the key argv[argument], with the weight 1. Returns false as collection_open_read() does. */
bool operand_open(struct command_context *c, uint32_t argument, enum key_type type, struct operand *operand);

/* Makes `col` show the operand's elements, for reading. */
void operand_load(struct command_context *c, const struct operand *operand, struct collection *col);

/* Works like collection_find(). */
bool operand_find(struct command_context *c, const struct operand *operand, slice_t member, struct element *found);

/* Tests members against all operands of a difference but the first. */
struct exclusion {
    const struct operand *others;
    uint32_t n;
    bool is_merged;
    struct collection merged; /* the union of the others, if that is cheaper than a lookup in each */
};
void exclusion_init(struct exclusion *x, struct command_context *c, const struct operand *operands, uint32_t n);
bool exclusion_has(struct exclusion *x, slice_t member);
void exclusion_fini(struct exclusion *x);

#endif
