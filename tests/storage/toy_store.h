/* A second store, of which the node, the simulator and its checkers know nothing but the table: everything is in
 * memory, the log is never cut. */
#ifndef SYN_TESTS_STORAGE_TOY_STORE_H
#define SYN_TESTS_STORAGE_TOY_STORE_H

#include "storage/store.h"

struct toy_snapshot {
    uint64_t index, term;
    struct buf bytes;
};

struct toy { /* what outlives a process; all zero at first */
    uint32_t groups;
    uint64_t uuid, starts, blocks;
    struct buf log, known;
    struct toy_snapshot *snapshots; /* owned, per group */
};

void toy_fini(struct toy *t);
extern const struct store_table toy_table; /* `at` of a place: the address of a pointer to a struct toy */

#endif
