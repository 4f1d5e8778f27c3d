/* Adds the prefix of a database (utils/database.h) to the names among a command's arguments, and removes it from
 * replies. Stored values are never altered, because each row declares where its reply has names. */
#ifndef SYN_NODES_REPLICATED_DATABASE_NAMES_H
#define SYN_NODES_REPLICATED_DATABASE_NAMES_H

#include "nodes/replicated/command_row.h"

/* Returns a copy of the arguments whose names have the database's prefix. It is stored in the two buffers. An empty
 * topic or resource name stays empty, so that the command refuses it. */
const slice_t *database_prefix_names(const struct command *cmd, const slice_t *argv, uint32_t argc, uint32_t database,
                                     struct buf *names, struct buf *array);

/* Removes the prefix from the names in a reply (name_spec.reply_names). Returns `reply` or the content of `out`. */
slice_t database_strip_reply(uint32_t database, const char *reply_names, slice_t reply, struct buf *out);

#endif
