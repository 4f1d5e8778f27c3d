/* The audit line: who changed members, rights or another's lock, and what came of it (audit.c). */
#ifndef SYN_NODES_DOORS_AUDIT_H
#define SYN_NODES_DOORS_AUDIT_H

#include "nodes/doors/door.h"

/* Of a command with CMD_AUDITED whose request is on its way: its line is written with the answer, also when the client
 * has left by then. */
void audit_attach(struct call *c, struct request *r);
/* The `done` that audit_attach sets: writes the line and answers the client. A handler with its own `done` calls it. */
void audit_done(struct node *n, struct request *r, struct reply answer);
/* Of one that was answered at once: the reply is in c->reply. */
void audit_call(struct call *c);
/* By hand, where the answer is no request's: who and what as the command comes, the line when it is answered. */
void audit_who(struct buf *b, const struct conn *c);
void audit_what(struct buf *b, const struct call *c);
void audit_write(struct node *n, slice_t reply, slice_t who, slice_t what);
void audit_free(struct doors *d);

#endif
