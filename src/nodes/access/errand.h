/* What a command does with the cluster's users: reads them where they are certain, works out what becomes of them, and
 * writes it; from the beginning if somebody else was faster. */
#ifndef SYN_NODES_ACCESS_ERRAND_H
#define SYN_NODES_ACCESS_ERRAND_H

#include "nodes/access/accounts.h"
#include "nodes/access/change.h"
#include "nodes/base_node/answers.h"

struct access_errand;
/* Once, at its end. error: a RESP error, or empty; then e->change has the table that was read and what became of it. */
typedef void (*errand_done_fn)(struct node *n, struct access_errand *e, slice_t error);

struct access_errand {
    struct list link;
    uint64_t id;
    bool reads;                  /* nothing is to change */
    struct access_change change; /* kind and words are the caller's */
    errand_done_fn done;
    uint32_t tries;
    uint64_t until_ms; /* it is done, and waits until then for this node to know of it; 0: not yet */
    conn_id_t conn;    /* the caller's, as all that follows */
    uint64_t slot;
    int what;
    struct buf who, told; /* for the audit line */
};

struct access_errand *errand_new(struct node *n, errand_done_fn done);
bool errand_is_of(const struct node *n, conn_id_t conn); /* does that connection wait for one? */
void errand_start(struct node *n, struct access_errand *e);
/* The table has changed, or time has passed. */
void errands_look(struct node *n);
void errands_free(struct node *n);

#endif
