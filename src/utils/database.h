/* Maps the numbered databases of Redis' SELECT to name prefixes. The name x (a key, topic or lock) in database 3 is
 * stored as {db#3}x. The prefix is a hash tag, as in Redis Cluster, so all names of such a database are in one Raft
 * group. Database 0 has no prefix (docs/internals/architecture.md, "Databases"). */
#ifndef SYN_UTILS_DATABASE_H
#define SYN_UTILS_DATABASE_H

#include "utils/buf.h"

#include <stdbool.h>

/* The number of databases, and the length of the longest prefix. */
enum { DATABASES = 16, DATABASE_PREFIX_MAX = 7 };

/* Writes the prefix of a database's names, and returns its length, which is 0 for database 0. */
size_t database_prefix(uint32_t database, uint8_t out[DATABASE_PREFIX_MAX]);
/* Returns the database to which a stored name belongs. */
uint32_t database_of(slice_t stored);
/* Returns a stored name without its prefix, as clients of its database see it. The result points into `stored`. */
slice_t database_name(slice_t stored);
/* Parses a database number from 0 to 15, without a sign or leading zeros. Returns false for any other text. */
bool database_number(slice_t text, uint32_t *out);
/* Appends `text`, such as an error message, with its stored names rewritten for a client of `database`. Names of that
 * database lose their prefix, and others become "database 2's x". For database 0 the text is unchanged. */
void database_put_text(struct buf *out, uint32_t database, slice_t text);

#endif
