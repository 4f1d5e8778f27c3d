/* The parts of the list commands that blocking pops and the pops of sorted sets share with them (list_pops.c). The
 * functions that return false have put an error in the reply, unless they say otherwise. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_LISTS_LIST_POPS_H
#define SYN_NODES_REPLICATED_COMMANDS_LISTS_LIST_POPS_H

#include "nodes/replicated/engine/collection.h"

enum list_end { LIST_LEFT, LIST_RIGHT };

/* Parses LEFT or RIGHT. */
bool list_parse_end(struct command_context *c, slice_t arg, enum list_end *end);

/* Removes `count` items, which must exist, from a list that is open for writing, and stores the change. Each item is
 * appended to c->reply as a bulk string. The caller writes the header of any array around them first. */
bool list_pop(struct command_context *c, struct collection *list, enum list_end end, uint64_t count);

/* Pops up to `count` items from a list that is not empty, with the reply of LMPOP: the key without its database prefix,
 * and an array of items. */
bool list_pop_with_key(struct command_context *c, struct collection *list, enum list_end end, uint64_t count);

/* Moves one item from a list that is open for writing and not empty to the list `destination`, which may be the same.
 * The reply is the item. `source` must not be used afterwards. */
bool list_move(struct command_context *c, struct collection *source, enum list_end from, slice_t destination,
               enum list_end to);

/* The arguments "numkeys key [key ...] <LEFT | RIGHT> [COUNT count]" of LMPOP. ZMPOP has MIN and MAX instead. */
struct multi_pop {
    const slice_t *keys;
    uint32_t n_keys;
    bool from_last; /* true for RIGHT or MAX */
    uint64_t count;
};

/* Parses those arguments, of which numkeys is c->argv[at]. `first` and `last` are the names of the two ends. */
bool multi_pop_parse(struct command_context *c, uint32_t at, const char *first, const char *last,
                     struct multi_pop *pop);

/* Opens the first of the keys that holds elements of this type for writing. Returns false if all are absent, or with an
 * error in the reply. */
bool pop_open_source(struct command_context *c, const slice_t *keys, uint32_t n_keys, enum key_type type,
                     struct collection *source);

/* Appends the name of the key that a pop takes from, without its database prefix. */
void pop_reply_key(const struct collection *source);

#endif
