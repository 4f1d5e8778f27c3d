/* The connections that a node or gateway accepts beyond MAXCLIENTS, so that it can still be administered and monitored.
 *
 * An application that leaks connections often has the administrator's password, so rights alone cannot keep it out. A
 * spare RESP connection must therefore also show its purpose: after AUTH it may send only CLIENT LIST and CLIENT KILL,
 * unless it has the name ADMIN_CLIENT_NAME. A spare HTTP connection may ask only for the state of the node. Any other
 * request, and silence, gets the error that Redis gives at its limit. A newcomer always displaces another connection,
 * so nobody can block the spare ones by holding them. */
#ifndef SYN_NODES_DOORS_CONNECTIONS_SPARE_CONNECTIONS_H
#define SYN_NODES_DOORS_CONNECTIONS_SPARE_CONNECTIONS_H

#include "communication/http.h"
#include "nodes/doors/door.h"

/* Returns true, with an error in c->reply, if the spare connection may not run the command. It is then closed. */
bool spare_refuses_command(struct call *c);

/* Call after a command of a spare connection. Replaces the reply to a login by an error, unless the user may run
 * CLIENT KILL. Client libraries try another node only if their handshake fails. */
void spare_check_login(struct call *c);

/* Returns true, after answering and closing the spare connection, if it may not make this request. */
bool spare_refuses_request(struct node *n, struct conn *c, const struct http_request *r);

/* Closes the spare connection if it has been silent for too long, and otherwise schedules the next check. */
void spare_timers(struct node *n, struct conn *c);

/* Returns true if all MAXCLIENTS ordinary connections are taken. */
bool doors_are_full(const struct node *n);

#endif
