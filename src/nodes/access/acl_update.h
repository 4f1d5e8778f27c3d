/* What a command does with the cluster's users: reads them where they are certain, works out what becomes of them, and
 * writes it; from the beginning if somebody else was faster. */
#ifndef SYN_NODES_ACCESS_ACL_UPDATE_H
#define SYN_NODES_ACCESS_ACL_UPDATE_H

#include "nodes/access/accounts.h"
#include "nodes/access/access_change.h"
#include "nodes/base_node/routing/reply.h"

struct acl_update;
/* Once, at its end. error: a RESP error, or empty; then e->change has the table that was read and what became of it. */
typedef void (*acl_update_done_fn)(struct node *n, struct acl_update *e, slice_t error);

struct acl_update {
    struct list link;
    uint64_t id;
    bool read_only;              /* nothing is to change */
    struct access_change change; /* kind and words are the caller's */
    acl_update_done_fn done;
    uint32_t tries;
    uint64_t until_ms; /* it is done, and waits until then for this node to know of it; 0: not yet */
    conn_id_t conn;    /* the caller's, as all that follows */
    uint64_t slot;
    int what;
    struct buf audit_user, audit_text; /* for the audit line */
};

struct acl_update *acl_update_new(struct node *n, acl_update_done_fn done);
bool acl_update_pending_for(const struct node *n, conn_id_t conn); /* does that connection wait for one? */
void acl_update_start(struct node *n, struct acl_update *e);
/* The table has changed, or time has passed. */
void acl_updates_poll(struct node *n);
void acl_updates_free(struct node *n);

#endif
