/* Reads or changes the cluster's users for an ACL command. An update reads the user table from group 0 with a
 * linearizable read, computes the change, and proposes it. It starts again if another change was committed in
 * between. */
#ifndef SYN_NODES_ACCESS_ACL_UPDATE_H
#define SYN_NODES_ACCESS_ACL_UPDATE_H

#include "nodes/access/accounts.h"
#include "nodes/replicated/access/access_change.h"
#include "nodes/base_node/routing/reply.h"

struct acl_update;
/* Called once when an update finishes; the update is freed afterwards. `error` is a RESP error, or empty on success. On
 * success, the update's `change` holds the table that was read and the computed result. */
typedef void (*acl_update_done_fn)(struct node *n, struct acl_update *update, slice_t error);

/* One update in progress. The node owns it. */
struct acl_update {
    struct list link;
    uint64_t id;
    bool read_only;              /* only reads the table */
    struct access_change change; /* the caller sets the kind and the arguments */
    acl_update_done_fn done;
    uint32_t tries;
    /* After the change has committed, the update waits until this node's accounts include it, but no longer than this
     * time. It is 0 before the commit. */
    uint64_t until_ms;
    /* The remaining fields are for the caller: the client's connection, its reply slot, and the ACL subcommand. */
    conn_id_t conn;
    uint64_t slot;
    int what;
    struct buf audit_user, audit_text; /* the user and the command, for the audit log */
};

/* Creates an update. The caller fills it in, and then calls acl_update_start. */
struct acl_update *acl_update_new(struct node *n, acl_update_done_fn done);
/* Like acl_update_new, for an update that records `text` as the contents of this node's ACL_FILE. */
struct acl_update *acl_update_for_saved_file(struct node *n, slice_t text, acl_update_done_fn done);
/* Returns true if the connection is waiting for an update. */
bool acl_update_pending_for(const struct node *n, conn_id_t conn);
/* Starts an update. It may finish, and be freed, before this function returns. */
void acl_update_start(struct node *n, struct acl_update *update);
/* Finishes the committed updates that have taken effect on this node, or whose wait has timed out. */
void acl_updates_poll(struct node *n);
/* Frees all updates without calling their `done` callbacks. */
void acl_updates_free(struct node *n);

#endif
