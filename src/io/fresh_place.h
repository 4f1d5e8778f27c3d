/* A node's place that is made whole before it counts: until then all its files have names of their own. */
#ifndef SYN_IO_FRESH_PLACE_H
#define SYN_IO_FRESH_PLACE_H

#include "io/place.h"
#include "storage/store.h"

struct config;
struct node_options;

struct fresh_place {
    struct place under;       /* where it is; its files' ctx NULL: nowhere yet */
    struct files files;       /* the same, under other names */
    struct store_place place; /* in these */
    struct store *store;
    struct store_recovery recovered;
};

/* Where the node will keep its state, as STATE_STORE says. MISMATCH: there is data already, and nothing was changed.
 * While it is open no node can start there. */
enum store_status fresh_place_make(struct fresh_place *p, struct config *c, struct buf *error);
/* Opens the store in it for the node of these options; again after a fresh_place_shut. */
enum store_status fresh_place_open(struct fresh_place *p, const struct config *c, const struct node_options *o,
                                   struct buf *error);
void fresh_place_shut(struct fresh_place *p);
/* ok: its files get their names, and a node can start there. Else nothing stays. */
enum store_status fresh_place_end(struct fresh_place *p, bool ok, struct buf *error);

#endif
