/* Runs the commands of a transaction that concern the node or the connection, such as INFO and CLIENT SETNAME.
 *
 * They are not part of the log entry. They run in their order once the transaction has committed, so one that aborts
 * has no effect. EXEC's array header is sent last, which keeps push messages out of the array. */
#ifndef SYN_NODES_DOORS_AFTER_COMMIT_H
#define SYN_NODES_DOORS_AFTER_COMMIT_H

#include "nodes/doors/transactions/transaction.h"

/* Returns true if a transaction may contain this command, which lacks CMD_TXN_OK. */
bool after_commit_accepts(const struct call *c);

/* Stores the call in c->transaction, and sets c->later. */
void after_commit_add(struct call *c);

/* Takes the stored calls out of a transaction that has committed, runs them, and then fills the reply slot of EXEC. */
void after_commit_run(struct conn *conn, struct transaction *t);

#endif
