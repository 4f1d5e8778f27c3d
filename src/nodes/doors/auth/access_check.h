/* Authentication and authorisation of clients, for both RESP and HTTP: rights (access_check.c), passwords (login.c) and
 * the log of refusals (acl_log.c). */
#ifndef SYN_NODES_DOORS_AUTH_ACCESS_CHECK_H
#define SYN_NODES_DOORS_AUTH_ACCESS_CHECK_H

#include "communication/http.h"
#include "nodes/replicated/access/rights.h"
#include "nodes/doors/auth/admission.h"
#include "nodes/doors/door.h"

/* Returns the name of the connection's user, or an empty slice if it is not authenticated. */
slice_t access_user(const struct conn *c);

/* Returns a hash of the user's name, which keeps this call's idempotency ids (IDEM of locks, ID of messages) apart from
 * those of other users (state_machine/idem.h). */
uint64_t access_id_user(const struct call *c);
struct access_account;

/* Returns true if a new connection is logged in as user default without a password. */
bool access_is_open(const struct node *n);

/* Returns true if the path needs no authentication: the probes, the manual and the console's files. */
bool access_path_is_open(const struct http_request *r);
bool access_path_is_probe(const struct http_request *r);
bool access_path_is_metrics(const struct http_request *r);

/* Returns true if the connection's user may see the metrics, which name the topics of all databases. */
bool access_may_scrape(const struct node *n, const struct conn *c);

/* Returns true if the path gives a short response without authentication, and a full one with it. */
bool access_path_has_public_part(const struct http_request *r);

/* Returns true if the connection's user may run `command`, which must exist, on the key, topic or lock resource `name`,
 * which may be NULL. Use it for web pages and push messages that reveal the same data as that command. */
bool access_may(const struct node *n, const struct conn *c, const char *command, const slice_t *name);

/* Like access_may, in `database` instead of the selected one. */
bool access_may_in(const struct node *n, const struct conn *c, uint32_t database, const char *command,
                   const slice_t *name);

/* Returns the set of databases whose data `command` may show to the connection's user. */
uint32_t access_databases(const struct node *n, const struct conn *c, const char *command);

/* Like access_may, for a push message about a name with its database prefix. If this node has failed for too long to
 * confirm its access rules with the cluster, it closes the connection and returns false (admission.h). */
bool access_may_push(struct node *n, struct conn *c, const char *command, const slice_t *stored);

/* Returns true if the connection's user may read every key, topic and resource. */
bool access_reads_all(const struct conn *c);

/* Returns true if the connection's user may run every command on every name. */
bool access_is_unrestricted(const struct conn *c);

/* Returns true if the connection's user has a rule that excludes a database. */
bool access_is_confined(const struct conn *c);
/* Returns true if the connection's user has the rule `worker`. */
bool access_is_worker(const struct conn *c);

/* Checks whether the client may run c->cmd with these arguments in the connection's current state, and at the cluster's
 * version. Returns true, with an error in c->reply, if it may not. It is called before every command, over RESP and
 * HTTP. */
bool access_refuses(struct call *c);

/* Like access_refuses, for a command that runs in `database` instead of the selected one. */
bool access_refuses_in(struct call *c, uint32_t database);

/* The result of login_try(). */
enum login {
    /* The user name or the password is wrong. The caller must call conn_login_failed(), which slows down guessing. */
    LOGIN_NO,
    /* The connection has been logged in as that user. */
    LOGIN_YES,
    /* A slow password hash is being computed. The connection is paused meanwhile, and the caller must repeat the call
     * when it is resumed. */
    LOGIN_LATER,
    /* This node has not loaded the user table yet. */
    LOGIN_UNKNOWN,
    /* The request is for /metrics and has METRICS_PASSWORD. The connection stays unauthenticated. */
    LOGIN_SCRAPER,
};

/* Frees the password checks that have not started. Call it only when the node stops. */
void logins_free(struct doors *d);

/* Returns true if the password is REQUIREPASS or REQUIREPASS_OLD. The node must be a member that has a REQUIREPASS. */
bool login_is_requirepass(const struct node *n, slice_t password);

/* Checks a user name and password, and logs the connection in if they are correct. */
enum login login_try(struct node *n, struct conn *c, slice_t user, slice_t password);

/* Resumes a connection whose login was waiting for a newer user table, so that the login is tried again. */
void login_users_changed(struct node *n, struct conn *c);

/* Call when c->login_answer_ms has passed. If a login was waiting for a newer user table, refuses it and returns true.
 * Returns false if no login is pending. */
bool login_overdue(struct node *n, struct conn *c);

/* This node's recent refusals, newest first, as ACL LOG shows them (acl_log.c). */
struct acl_log;

/* What was refused: the "reason" field of ACL LOG. */
enum acl_reason { ACL_REASON_COMMAND, ACL_REASON_KEY, ACL_REASON_CHANNEL, ACL_REASON_AUTH, ACL_REASON_DATABASE };

/* Records a refusal. `object` is the command, key, channel or database that was refused. The slices are copied. */
void acl_log_add(struct node *n, const struct conn *c, enum acl_reason why, slice_t user, slice_t object);

/* Writes the reply of ACL LOG, with up to max_entries entries. */
void acl_log_show(struct call *c, uint64_t max_entries);

/* Empties the log and frees its memory. */
void acl_log_free(struct doors *d);

#endif
