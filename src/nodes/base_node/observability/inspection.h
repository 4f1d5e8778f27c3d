/* Builds the report on a data directory that `synaxis inspect` prints. It consists of named lists of rows, and each row
 * is a RESP map. */
#ifndef SYN_NODES_BASE_NODE_OBSERVABILITY_INSPECTION_H
#define SYN_NODES_BASE_NODE_OBSERVABILITY_INSPECTION_H

#include "utils/buf.h"

struct node;
struct store_recovery;

enum { INSPECTION_LISTS_MAX = 12 };

/* A report under construction: `n` lists, each with its name, its encoded rows and their number. */
struct inspection {
    struct {
        const char *name;
        struct buf rows;
        uint32_t n;
    } lists[INSPECTION_LISTS_MAX];
    uint32_t n;
};

/* Adds a row to the named list, creating the list if necessary, and returns the buffer to which the caller must append
 * exactly one RESP map. The name is not copied. */
struct buf *inspection_row(struct inspection *in, const char *list);

/* Appends one RESP map that describes the node's data directory, including any damage. Call it after node_restore and
 * before the node's first event. */
void node_inspect(struct node *n, const struct store_recovery *r, struct buf *out);

#endif
