/* The audit log records who ran a CMD_AUDITED command, such as a change of members, of users or of another client's
 * lock, and what the outcome was. audit.c describes the format. */
#ifndef SYN_NODES_DOORS_AUTH_AUDIT_H
#define SYN_NODES_DOORS_AUTH_AUDIT_H

#include "nodes/doors/door.h"

/* Arranges for the audit line of a call to be written when its request completes, even if the client has gone by then.
 * It replaces r->done. */
void audit_attach(struct call *c, struct request *r);

/* The `done` callback that audit_attach() sets: writes the line and replies to the client. A handler that sets its own
 * callback must call this from there. */
void audit_done(struct node *n, struct request *r, struct reply answer);

/* Record a call whose reply does not come from a request of its own, and write its line once the reply is known. */
struct audit *audit_begin(const struct call *c);
void audit_end(struct node *n, struct audit *take_a, slice_t reply);

/* Writes the audit line of a command of either kind that was answered immediately, with its reply in c->reply. */
void audit_call(struct call *c);

/* Records a CMD_REPLY_AUDITED call with its reply slot, unless that was done before or its arguments are harmless. */
void audit_watch(const struct call *c);

/* Writes the line of a slot, if it has one. An empty `reply` says that the command has not run, and writes nothing. */
void audit_slot(struct node *n, struct conn *c, uint64_t slot, slice_t reply);

/* Appends the field for a database other than 0. It follows those of audit_who(). */
void audit_database(struct buf *b, uint32_t db);

/* Appends the client's user, address and name. A handler whose reply does not come from a single request calls
 * audit_who() and audit_what() when the command arrives, and audit_write() when it has the reply. */
void audit_who(struct buf *b, const struct conn *c);

/* Appends the command and its arguments, with passwords masked. */
void audit_what(struct buf *b, const struct call *c);

/* Logs one audit line. `reply` is the command's RESP reply; `who` and `what` come from audit_who() and audit_what(). */
void audit_write(struct node *n, slice_t reply, slice_t who, slice_t what);

/* Frees the records of unfinished requests without logging them. Call it only when the node stops. */
void audit_free(struct doors *d);

/* Returns true if argument `i` of a command such as CONFIG SET is not known to be a public setting or its value. */
bool audit_is_secret_setting(const struct call *c, uint32_t i);

#endif
