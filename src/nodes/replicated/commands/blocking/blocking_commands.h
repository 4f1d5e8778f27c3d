/* The arguments and the execution of BLPOP and the other blocking pops (docs/internals/blocking.md). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_BLOCKING_BLOCKING_COMMANDS_H
#define SYN_NODES_REPLICATED_COMMANDS_BLOCKING_BLOCKING_COMMANDS_H

#include "nodes/replicated/engine/collection.h"
#include "nodes/replicated/engine/engine_caches.h"
#include "nodes/replicated/engine/unit.h"

struct blocking_pop {
    enum key_type type;  /* KEY_LIST or KEY_ZSET */
    const slice_t *keys; /* the keys to pop from, which point into the command's arguments */
    uint32_t n_keys;
    bool from_last; /* RIGHT or MAX */
    bool has_count; /* the command is BLMPOP or BZMPOP, whose reply has an array of elements */
    uint64_t count;
    const slice_t *destination; /* NULL unless the element is moved to another list */
    bool to_last;
    bool of_worker;      /* set only by blocking_pop_decode() */
    uint64_t timeout_ms; /* 0 means no timeout */
};

/* Parses the arguments of a command with TRAIT_BLOCKING_POP. It uses only the context's row, arguments and reply.
 * Returns false with an error in the reply. */
bool blocking_pop_parse(struct command_context *c, struct blocking_pop *pop);

/* Decodes the command step of a blocking pop into `c`, whose reply must be set, and parses it. Returns false if it is
 * anything else or invalid. In either case the caller must free `args` with step_arguments_fini(). */
bool blocking_pop_decode(struct engine_caches *caches, slice_t step, struct step_arguments *args,
                         struct command_context *c, struct blocking_pop *pop);

/* Opens the first of the keys that is not empty for writing. Returns false if there is none, or with an error in the
 * reply. */
bool blocking_pop_open(struct command_context *c, const struct blocking_pop *pop, struct collection *source);

/* Pops from the collection that blocking_pop_open() has opened, and replies. Returns false with an error in the reply.
 */
bool blocking_pop_take(struct command_context *c, const struct blocking_pop *pop, struct collection *source);

/* Appends the keys that the command may write, each with a length prefix. */
void blocking_pop_put_keys(const struct blocking_pop *pop, struct buf *out);

#endif
