/* A node's place that is made whole before it counts: until then all its files have names of their own. */
#ifndef SYN_IO_STAGED_STORE_H
#define SYN_IO_STAGED_STORE_H

#include "io/store_backend.h"
#include "storage/store.h"

struct config;
struct node_options;

struct staged_store {
    struct store_backend backend;   /* where it is; its files' ctx NULL: nowhere yet */
    struct files files;             /* the same, under other names */
    struct store_location location; /* in these */
    struct store *store;
    struct store_recovery recovered;
};

/* Where the node will keep its state, as STATE_STORE says. MISMATCH: there is data already, and nothing was changed.
 * While it is open no node can start there. */
enum store_status staged_store_create(struct staged_store *p, struct config *c, struct buf *error);
/* Opens the store in it for the node of these options; again after a staged_store_close. */
enum store_status staged_store_open(struct staged_store *p, const struct config *c, const struct node_options *o,
                                    struct buf *error);
void staged_store_close(struct staged_store *p);
/* ok: its files get their names, and a node can start there. Else nothing stays. */
enum store_status staged_store_finish(struct staged_store *p, bool ok, struct buf *error);

#endif
