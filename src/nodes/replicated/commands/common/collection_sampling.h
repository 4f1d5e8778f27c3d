/* Chooses random elements of sets, hashes and sorted sets. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_COMMON_COLLECTION_SAMPLING_H
#define SYN_NODES_REPLICATED_COMMANDS_COMMON_COLLECTION_SAMPLING_H

#include "nodes/replicated/engine/collection.h"

/* Executes a whole SRANDMEMBER, HRANDFIELD or ZRANDMEMBER command, whose arguments are "key [count [option]]". `option`
 * is WITHVALUES or WITHSCORES, and `put_value` appends the one value that then follows a member. Both are NULL for a
 * set. */
void collection_random_command(struct command_context *c, enum key_type type, const char *option,
                               void (*put_value)(struct buf *reply, const struct element *element));

/* Visits `count` different elements, chosen at random. `count` must not exceed collection_count(), and `visit` must not
 * change the collection. Returns false if the command has run into a limit. */
bool collection_sample(struct collection *col, uint64_t count, void (*visit)(void *arg, const struct element *element),
                       void *arg);

#endif
