/* Decides whether a client's request can be authorised now, before access_check.c checks its rights.
 *
 * A request that arrives while the node's access rules are not current (access/freshness.h) is held for up to
 * REQUEST_TIMEOUT, and is then refused. So is a SELECT while the cluster version does not allow databases. */
#ifndef SYN_NODES_DOORS_ADMISSION_H
#define SYN_NODES_DOORS_ADMISSION_H

#include "utils/slice.h"

#include <stdbool.h>

struct call;
struct conn;
struct http_request;
struct node;

/* The reason that errors and log lines give while the access rules are unconfirmed. */
#define ADMISSION_UNCONFIRMED                                                                                          \
    "this node cannot confirm its ACL rules: it waits for the leader of group 0, or for ACL_FILE to be applied"

/* Whether a request may run now, must be held, or is refused. */
enum admission { ADMISSION_YES, ADMISSION_LATER, ADMISSION_NO };

/* Returns true if the RESP command may proceed. Otherwise either c->again is set and the connection is resumed later,
 * or the reply holds an error. */
bool admission_allows(struct call *c);

/* Decides whether an HTTP request may run. `user` is who its credentials name, or NULL if it has none. After
 * ADMISSION_LATER the caller pauses the connection, and asks again when it is resumed. */
enum admission admission_of_http(struct node *n, struct conn *c, const struct http_request *r, const slice_t *user);

/* For work that cannot be held, such as a command inside EXEC or a large upload. Returns true, with an error in the
 * reply, if the rules have lapsed. */
bool admission_refuses(struct call *c);

/* Returns true if something may be pushed to the connection. If the rules have lapsed it is closed instead, so that
 * its client knows that it misses notifications. */
bool admission_allows_push(struct node *n, struct conn *c);

/* Call when a RESP connection has logged in. A login by unconfirmed rules is checked again after the confirmation. */
void admission_logged_in(struct node *n, struct conn *c);

/* Call when a connection has successfully selected a database. */
void admission_selected(struct conn *c);

/* Resumes a held connection if its request is due to be checked again. */
void admission_timers(struct node *n, struct conn *c);

/* Called by access/freshness.c when the access rules are confirmed. Rechecks provisional logins and resumes held
 * connections. */
void admission_rules_confirmed(struct node *n);

/* Called by access/freshness.c when the access rules have gone unconfirmed for too long. Closes all GET /events
 * streams. */
void admission_rules_lapsed(struct node *n);

#endif
