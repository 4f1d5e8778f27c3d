/* What a data directory holds, for people: lists of rows, each a RESP map. `synaxis inspect` shows them. */
#ifndef SYN_NODES_BASE_NODE_OBSERVABILITY_INSPECTION_H
#define SYN_NODES_BASE_NODE_OBSERVABILITY_INSPECTION_H

#include "utils/buf.h"

struct node;
struct store_recovery;

enum { INSPECTION_LISTS_MAX = 12 };

struct inspection {
    struct {
        const char *name;
        struct buf rows;
        uint32_t n;
    } lists[INSPECTION_LISTS_MAX];
    uint32_t n;
};

/* One more row of the list of that name, which is made when it is missing: the caller writes one map. */
struct buf *inspection_row(struct inspection *in, const char *list);
void inspection_number(struct buf *row, const char *name, uint64_t value);
void inspection_text(struct buf *row, const char *name, slice_t value);

/* A node between node_restore and its first event: one RESP map with what its directory has, damage included. */
void node_inspect(struct node *n, const struct store_recovery *r, struct buf *out);

#endif
