/* Implements SSCAN, HSCAN and ZSCAN, which differ only in what follows a member in the reply. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_COMMON_COLLECTION_SCAN_H
#define SYN_NODES_REPLICATED_COMMANDS_COMMON_COLLECTION_SCAN_H

#include "nodes/replicated/engine/collection.h"

/* Executes a whole command with the arguments "key cursor [MATCH pattern] [COUNT count]", and NOVALUES for a hash.
 * `put_value` appends the one value that follows a member: a field's value, or a score as a bulk string. It is NULL for
 * a set. */
void collection_scan_command(struct command_context *c, enum key_type type,
                             void (*put_value)(struct buf *reply, const struct element *element));

#endif
