/* Decides whether a client's request can be authorised now, before access_check.c checks its rights.
 *
 * A node must regularly confirm with group 0 that its copy of the access rules is up to date (access/freshness.h). A
 * request that arrives while the rules are unconfirmed is held for up to REQUEST_TIMEOUT, and is then refused. The same
 * applies to a SELECT while the cluster version does not support databases. The rules have "lapsed" if they were never
 * confirmed, or if confirming them has been failing for too long. */
#ifndef SYN_NODES_DOORS_AUTH_ADMISSION_H
#define SYN_NODES_DOORS_AUTH_ADMISSION_H

#include "utils/slice.h"

#include <stdbool.h>

struct call;
struct conn;
struct http_request;
struct node;

/* The reason that errors and log lines give while the access rules are unconfirmed. */
#define ADMISSION_UNCONFIRMED                                                                                          \
    "this node cannot confirm its ACL rules: group 0 has no leader, which needs a quorum, or ACL_FILE is not applied " \
    "yet"

/* The reason that they give while ACL_FILE has an edit that is not in force (access_file_is_edited). */
#define ADMISSION_FILE_EDITED                                                                                          \
    "this node's ACL_FILE is not the one that was last loaded or saved: if the file is outdated, send ACL SAVE to "    \
    "overwrite it; if you have edited it, send ACL LOAD to replace the cluster's users with the file's"

/* Returns why the access rules make the node unready, or NULL if they do not. */
const char *admission_problem(const struct node *n);

/* Returns the text of the LOADING error for a request that is refused because the access rules are unconfirmed. */
const char *admission_unconfirmed_text(const struct node *n);

/* Whether a request may run now, must be held, or is refused. */
enum admission { ADMISSION_YES, ADMISSION_LATER, ADMISSION_NO };

/* Returns true if the RESP command may proceed. Otherwise either c->again is set and the connection is resumed later,
 * or the reply holds an error. */
bool admission_allows(struct call *c);

/* Decides whether an HTTP request may run. `user` is the user name in its credentials, or NULL if it has none. After
 * ADMISSION_LATER the caller pauses the connection, and calls this again when it is resumed. */
enum admission admission_of_http(struct node *n, struct conn *c, const struct http_request *r, const slice_t *user);

/* Checks work that cannot be held for later, such as a command inside EXEC or a large upload. Returns true, with an
 * error in the reply, if the access rules have lapsed. */
bool admission_refuses(struct call *c);

/* Returns true if a command that admission_refuses() has refused must be held before its error is sent, like any other.
 * The caller then pauses the connection, and calls this again when it is resumed. */
bool admission_delays_refusal(struct node *n, struct conn *c);

/* Returns true if a push message may be sent to the connection. If the access rules have lapsed, it closes the
 * connection and returns false, so that the client does not miss notifications without noticing. */
bool admission_allows_push(struct node *n, struct conn *c);

/* Call when a RESP connection has logged in. If the access rules are unconfirmed, the login is marked as provisional,
 * and is checked again once they are confirmed. */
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
