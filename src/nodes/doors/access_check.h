/* Who may do what (access_check.c, login.c). */
#ifndef SYN_NODES_DOORS_ACCESS_CHECK_H
#define SYN_NODES_DOORS_ACCESS_CHECK_H

#include "communication/http.h"
#include "nodes/access/rights.h"
#include "nodes/doors/admission.h"
#include "nodes/doors/door.h"

/* Whom it is taken for. */
slice_t access_user(const struct conn *c);
/* Returns the user to whom the IDEM ids and message IDs of this call belong (state_machine/idem.h), or 0 while the
 * cluster version is below FEATURE_SCOPED_IDS. */
uint64_t access_id_user(const struct call *c);
struct access_account;

/* Is a client let in as user default before it has said anything? */
bool access_is_open(const struct node *n);
/* A path for machines that know no password. */
bool access_path_is_open(const struct http_request *r);
/* One that says a little without the password, and the rest with it. */
bool access_path_has_public_part(const struct http_request *r);
/* May it run this command, with this name if there is one? For what shows the same without a command: pages, and what
 * is pushed. */
bool access_may(const struct node *n, const struct conn *c, const char *command, const slice_t *name);
/* Like access_may, for a notification. Closes the connection if the rules have lapsed (admission.h). */
bool access_may_push(struct node *n, struct conn *c, const char *command, const slice_t *name);
/* May it read whatever there is? */
bool access_reads_all(const struct conn *c);
/* Has it selectors, so that what it may do with one name it may not do with another? */
bool access_depends_on_names(const struct conn *c);
/* Is there nothing that it may not do? */
bool access_is_unrestricted(const struct conn *c);
/* Asked before each command, whatever the door: may c's client have c->cmd done with these arguments, as its connection
 * is now? True: no, and the error is in the reply. */
bool access_refuses(struct call *c);

/* login.c: do these let a client in? Who fails is slowed down by conn_login_failed. */
enum login {
    LOGIN_NO,
    LOGIN_YES,   /* the connection is that user's from now on */
    LOGIN_LATER, /* it takes a while: the connection is not read meanwhile, and the same is to be asked again when it is
                  */
    LOGIN_UNKNOWN, /* this node does not know the users yet */
};
void logins_free(struct doors *d);
enum login login_try(struct node *n, struct conn *c, slice_t user, slice_t password);
/* Whoever was refused by an older table is looked at again. */
void login_users_changed(struct node *n, struct conn *c);
/* An answer that conn_clock.c waits for is due. False: it is none of a login that is being looked at. */
bool login_overdue(struct node *n, struct conn *c);
#define ACCESS_UNCONFIRMED_TEXT ADMISSION_UNCONFIRMED "; nothing was done, retry or ask another node"

/* acl_log.c: refusals, newest first, as ACL LOG shows them */
struct acl_log;
enum acl_reason { ACL_REASON_COMMAND, ACL_REASON_KEY, ACL_REASON_CHANNEL, ACL_REASON_AUTH };
void acl_log_add(struct node *n, const struct conn *c, enum acl_reason why, slice_t user, slice_t object);
void acl_log_show(struct call *c, uint64_t most);
void acl_log_free(struct doors *d);

#endif
