/* The option SINCE of SET and DELEX, which refuses a write if its key has changed after a mark. A mark is a position in
 * a group's log, and every such write replies with a new one (docs/internals/libraries.md, "Writing a key"). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_STRINGS_SINCE_OPTION_H
#define SYN_NODES_REPLICATED_COMMANDS_STRINGS_SINCE_OPTION_H

#include "nodes/replicated/engine/engine.h"

/* Returns true if argv[i] is SINCE, a mark follows it, and the cluster version has the option. */
bool since_is_at(const struct command_context *c, uint32_t i);

/* The argument of SINCE. */
struct since {
    uint64_t index, group;
    bool overrides;    /* The mark is an overriding one, whose `index` is the log time at which it was issued. */
    slice_t client;    /* the client's name with the colon after it, or empty if the argument names no client */
    uint64_t epoch;    /* the number of writes that this client has abandoned */
    uint64_t number;   /* the write's number among those of its writer, or 0 if the argument names no writer */
    uint8_t digest[8]; /* of the write's other arguments */
    slice_t writer;    /* its name, with the slash before it */
};

/* Parses argv[mark_arg] into *s. Returns true if the mark admits a write of the key argv[1], and the write is not a
 * repeat. Otherwise it completes the command's reply. */
bool since_holds(struct command_context *c, uint32_t mark_arg, struct since *s);

/* Remembers a write for which since_holds() was true, and replaces its reply, unless that reply is an error. */
void since_finish(struct command_context *c, const struct since *s);

#endif
