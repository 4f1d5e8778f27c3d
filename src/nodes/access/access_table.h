/* The users of a cluster: names and lines (access_user.h), sorted by name. Pure, and the same on all nodes. */
#ifndef SYN_NODES_ACCESS_ACCESS_TABLE_H
#define SYN_NODES_ACCESS_ACCESS_TABLE_H

#include "utils/buf.h"

struct access_row {
    struct buf name, line;
};

struct access_table {
    uint64_t version; /* index of the entry that changed it last; 0: none did */
    uint32_t n, cap;
    struct access_row *rows;
    size_t bytes; /* of all names and lines */
};

void access_table_fini(struct access_table *t);
/* NULL: there is no such user. Borrowed until the next change. */
const struct access_row *access_table_find(const struct access_table *t, slice_t name);
/* Makes the user, or gives it another line. An empty line: it goes. */
void access_table_put(struct access_table *t, slice_t name, slice_t line);
/* u64 version, u32 count, names and lines: ACCESS_TABLE_FORMAT of reply.h. */
#define ACCESS_TABLE_FORMAT "q[ss]"
void access_table_encode(const struct access_table *t, struct buf *out);
/* Into an empty one. False: malformed, or not in order. */
bool access_table_decode(struct access_table *t, struct reader *r);

#endif
