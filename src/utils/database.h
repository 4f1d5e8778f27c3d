/* Databases (SELECT): a name x of database 3 is the name {db#3}x of database 0, so that its {tag} has all names of a
 * database live in one group (docs/internals/decisions/024-a-database-is-a-tag.md). */
#ifndef SYN_UTILS_DATABASE_H
#define SYN_UTILS_DATABASE_H

#include "utils/buf.h"

#include <stdbool.h>

enum { DATABASES = 16, DATABASE_PREFIX_MAX = 7 };

/* Writes what names of that database begin with, and returns its length; 0 for database 0. */
size_t database_prefix(uint32_t database, uint8_t out[DATABASE_PREFIX_MAX]);
/* Whose name it is, as it is stored. */
uint32_t database_of(slice_t stored);
/* The name as clients of its database say it. */
slice_t database_name(slice_t stored);
/* 0 to 15 in digits alone. */
bool database_number(slice_t text, uint32_t *out);
/* Appends the text as clients of that database read it: with its names as they say them, and "database 2's x" for one
 * of another. Database 0 says all names as they are stored. */
void database_put_text(struct buf *out, uint32_t database, slice_t text);

#endif
