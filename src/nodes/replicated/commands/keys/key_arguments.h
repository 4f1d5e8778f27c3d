/* The parsers that commands on keys share with their handlers. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_KEYS_KEY_ARGUMENTS_H
#define SYN_NODES_REPLICATED_COMMANDS_KEYS_KEY_ARGUMENTS_H

#include "utils/buf.h"

/* The key that COPY or MOVE writes, as it is stored. */
struct destination {
    uint32_t db;
    bool replace;
    struct buf name;
};

/* Parses the arguments of COPY or MOVE. Returns NULL, or the text of an error. The caller frees d->name. */
const char *parse_destination(const slice_t *argv, uint32_t argc, uint32_t db, struct destination *d);

/* Checks the arguments of FLUSHALL or FLUSHDB. */
bool flush_options_are_valid(const slice_t *argv, uint32_t argc);

/* Returns true for an option of SET under which it may not write, such as NX. */
bool set_is_condition(slice_t arg);

#endif
