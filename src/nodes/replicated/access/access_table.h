/* The user table of a cluster. It maps each user name to the user's rules, which are stored as one line of text
 * (access_user.h). Rows are sorted by name, so equal tables have the same encoding on all nodes. */
#ifndef SYN_NODES_REPLICATED_ACCESS_ACCESS_TABLE_H
#define SYN_NODES_REPLICATED_ACCESS_ACCESS_TABLE_H

#include "utils/buf.h"

/* One user: its name, and its rules as a line of text. */
struct access_row {
    struct buf name, line;
};

/* From cluster version 12 on, the line of a new user begins with a mark such as "created=17 ". It stays until the
 * user is deleted, and no later user of that name gets the same mark. These return the mark, which may be empty, and
 * the rules after it. */
slice_t access_row_mark(const struct access_row *row);
slice_t access_row_rules(const struct access_row *row);

/* A table that owns its rows. A zeroed struct is an empty table. */
struct access_table {
    uint64_t version; /* the index of the entry that last changed it; 0 if none has */
    uint32_t n, cap;
    struct access_row *rows;
    size_t bytes; /* the total size of all names and rules, without the marks */
};

/* Frees all rows, and leaves the table empty with version 0. */
void access_table_fini(struct access_table *t);
/* Returns the user's row, which is valid until the table changes, or NULL if there is no such user. */
const struct access_row *access_table_find(const struct access_table *t, slice_t name);
/* Creates the user or replaces its line, copying both arguments. An empty line deletes the user. */
void access_table_put(struct access_table *t, slice_t name, slice_t line);
/* Appends the mark for a user that the next change of the table creates. */
void access_table_put_mark(const struct access_table *t, struct buf *out);
/* The encoding of a table as a reply format (base_node/routing/reply.h): u64 version, u32 count, and that many pairs of
 * name and line. */
#define ACCESS_TABLE_FORMAT "q[ss]"
/* Appends the table in ACCESS_TABLE_FORMAT. */
void access_table_encode(const struct access_table *t, struct buf *out);
/* Decodes a table into the empty table `t`. Returns false if it is malformed, unsorted or too large; `t` must be freed
 * even then. */
bool access_table_decode(struct access_table *t, struct reader *r);

#endif
