/* Checks passwords and logs connections in.
 *
 * On a node where REQUIREPASS is set, it is a password of user default, whatever the replicated user table says.
 *
 * Other passwords may need a slow hash, which runs on a worker thread. The connection is not read meanwhile, and its
 * unconsumed command runs again afterwards. Only one hash runs at a time, so that guessing occupies at most one
 * processor, and addresses with the fewest failed logins go first.
 *
 * If a login fails against this node's user table, the newest table is fetched once from the leader of group 0, because
 * the user may just have been created through another node. */
#include "nodes/doors/auth/access_check.h"

#include "communication/peer_auth.h"
#include "nodes/access/accounts.h"
#include "nodes/access/acl_update.h"
#include "nodes/replicated/access/password.h"
#include "nodes/base_node/gateways/gateway_credentials.h"
#include "nodes/base_node/requests.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/subscriptions/subscriptions.h"
#include "nodes/service_calls.h"

#include "utils/alloc.h"
#include "utils/hash.h"

#include <sodium.h>
#include <stdlib.h>

/* One slow password check. `hashes` is a copy of the user's password hashes; it is empty for an unknown or disabled
 * user. */
struct login_work {
    struct list link; /* in doors.logins */
    conn_id_t conn;
    struct buf user, password, hashes;
    uint8_t mac[ACCOUNT_MAC_BYTES];
    bool correct;
};

/* Ends an HTTP connection that has a stream, a blocked request or an upload in progress. Each HTTP request logs in
 * again, so only these could outlive a revoked password. */
static void end_lasting_request(struct node *n, struct conn *c)
{
    bool lasts = c->watcher != NULL || c->resp.long_at > 0;
    for (uint64_t slot = c->first_slot; slot < c->next_slot; slot++) {
        lasts |= !conn_slot(c, slot)->done && slot_may_block(conn_slot(c, slot));
    }
    if (lasts && c->kind == DOOR_HTTP) {
        watcher_end(n, c);
        conn_end(n, c);
    }
}

void doors_end_revoked_logins(struct node *n, bool was_open)
{
    list_each_safe (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        uint32_t tag = c->admission.password_tag;
        if (c->account == access_node(n)->default_account && (was_open || gateway_password_is_revoked(n, tag))) {
            conn_close(n, c);
            end_lasting_request(n, c);
        }
    }
}

bool login_is_requirepass(const struct node *n, slice_t password)
{
    slice_t now = slice_str(n->opt.requirepass), old = slice_str(n->opt.requirepass_old);
    bool is_now = secret_equal(now, password), is_old = old.len > 0 && secret_equal(old, password);
    return is_now || is_old;
}

/* Returns true if the user needs no password, or is user default and the password is REQUIREPASS. */
static bool passes_without_hash(const struct node *n, struct conn *c, const struct access_account *a, slice_t password)
{
    if (a != access_node(n)->default_account || n->opt.requirepass[0] == '\0') {
        return a->nopass && !(a == access_node(n)->default_account && access_node(n)->default_locked);
    }
    if (n->opt.is_gateway) {
        uint32_t tag = gateway_check_password(n, password);
        c->admission.password_tag = tag != 0 ? tag : c->admission.password_tag;
        return tag != 0;
    }
    return login_is_requirepass(n, password);
}

static enum login accept_login(struct node *n, struct conn *c, struct access_account *a)
{
    c->login = (struct conn_login){0};
    conn_log_in(n, c, a);
    return LOGIN_YES;
}

static bool has_slow_hash(const struct access_account *a)
{
    slice_t rest = buf_slice(&a->passwords), w;
    while ((w = access_next_token(&rest)).len > 0) {
        if (password_hash_is_slow(slice_of(w.ptr + 1, w.len - 1))) {
            return true;
        }
    }
    return false;
}

/* Resumes the connection, so that its login command runs again. */
static void resume(struct node *n, struct conn *c)
{
    c->login.pending = c->retry = false;
    c->login_answer_ms = 0;
    conn_resume(n, c);
}

static void refuse(struct node *n, struct conn *c)
{
    c->login.refused = true;
    resume(n, c);
}

/* --- Fetching the newest user table from the leader */

static void on_user_table(struct node *n, struct request *r, struct reply a)
{
    struct conn *c = conn_find(n, r->arg);
    bool received = a.kind == REPLY_RESULT && access_receive_table(n, a.bytes);
    if (c == NULL || !c->login.pending) {
        return;
    }
    uint64_t newest = access_table_of(n)->version;
    if (!received || newest <= c->login.version) {
        refuse(n, c);
    } else if (newest == access_node(n)->version) {
        resume(n, c);
    } else {
        /* access_refresh() installs the newer table in this turn and resumes the login. The timer is a fallback. */
        c->login_answer_ms = n->now_ms + n->opt.request_timeout_ms;
        doors_wake(n, c->login_answer_ms);
    }
}

static void query_leader(struct node *n, struct conn *c)
{
    c->login.leader_queried = true;
    struct request *r = request_new(n, 0, REQUEST_READ, false, on_user_table);
    r->arg = c->id;
    buf_put_u8(&r->payload, SERVICE_ACCESS);
    buf_put_u8(&r->payload, ACCESS_READ);
    request_submit(n, r);
}

bool login_overdue(struct node *n, struct conn *c)
{
    if (!c->login.pending) {
        return false;
    }
    refuse(n, c);
    return true;
}

void login_users_changed(struct node *n, struct conn *c)
{
    if (c->login.pending && c->login_answer_ms != UINT64_MAX) {
        resume(n, c);
    }
}

/* --- Hashing on a worker thread */

static void check_password(void *what)
{
    struct login_work *w = what;
    slice_t rest = buf_slice(&w->hashes), hash;
    while ((hash = access_next_token(&rest)).len > 0 && !w->correct) {
        w->correct = password_matches(buf_slice(&w->password), slice_of(hash.ptr + 1, hash.len - 1));
    }
    if (w->hashes.len == 0) {
        password_dummy_check(buf_slice(&w->password));
    }
}

static void login_work_free(void *what)
{
    struct login_work *w = what;
    sodium_memzero(w->password.ptr, w->password.len);
    buf_fini(&w->user);
    buf_fini(&w->password);
    buf_fini(&w->hashes);
    free(w);
}

/* Resumes the logins that wait with the same user and password as `verified`. They need no hash any more, which matters
 * when all clients of an application reconnect at once. */
static void resume_same_logins(struct node *n, const struct login_work *verified)
{
    list_each_safe (it, &n->doors->logins) {
        struct login_work *w = CONTAINER_OF(it, struct login_work, link);
        struct conn *c = conn_find(n, w->conn);
        if (c != NULL && c->login.pending && slice_eq(buf_slice(&w->user), buf_slice(&verified->user)) &&
            sodium_memcmp(w->mac, verified->mac, sizeof w->mac) == 0) {
            list_remove(&w->link);
            login_work_free(w);
            resume(n, c);
        }
    }
}

static void hash_next(struct node *n);

static void password_checked(struct node *n, void *what)
{
    struct login_work *w = what;
    struct access_account *a = access_account(n, buf_slice(&w->user));
    struct conn *c = conn_find(n, w->conn);
    if (w->correct && a != NULL && slice_eq(buf_slice(&a->passwords), buf_slice(&w->hashes))) {
        account_mark_verified(a, w->mac);
        resume_same_logins(n, w);
    }
    n->doors->hashing = false;
    hash_next(n);
    if (c == NULL || !c->login.pending) {
        return;
    }
    if (w->correct) {
        resume(n, c);
    } else if (c->login.leader_queried) {
        refuse(n, c);
    } else {
        query_leader(n, c);
    }
}

/* Returns the waiting check whose client address has the fewest failed logins, or NULL. Checks whose client has gone
 * are freed. */
static struct login_work *pick_next(struct node *n)
{
    struct login_work *next = NULL;
    uint32_t fewest = UINT32_MAX;
    list_each_safe (it, &n->doors->logins) {
        struct login_work *w = CONTAINER_OF(it, struct login_work, link);
        const struct conn *c = conn_find(n, w->conn);
        uint32_t failed = c != NULL ? conn_failed_logins(n, c) : UINT32_MAX;
        if (c == NULL) {
            list_remove(&w->link);
            login_work_free(w);
        } else if (failed < fewest) {
            next = w;
            fewest = failed;
        }
    }
    return next;
}

static void hash_next(struct node *n)
{
    struct login_work *w = n->doors->hashing ? NULL : pick_next(n);
    if (w != NULL) {
        list_remove(&w->link);
        n->doors->hashing = true;
        node_work(n, &(struct node_work){check_password, password_checked, login_work_free}, w);
    }
}

void logins_free(struct doors *d)
{
    list_each_safe (it, &d->logins) {
        list_remove(it);
        login_work_free(CONTAINER_OF(it, struct login_work, link));
    }
}

static enum login start_slow_check(struct node *n, struct conn *c, const struct access_account *a, slice_t user,
                                   slice_t password, const uint8_t mac[ACCOUNT_MAC_BYTES])
{
    struct login_work *w = xcalloc(1, sizeof *w);
    w->conn = c->id;
    buf_append_slice(&w->user, user);
    buf_append_slice(&w->password, password);
    buf_append_slice(&w->hashes, a != NULL && a->on ? buf_slice(&a->passwords) : SLICE_NONE);
    memcpy(w->mac, mac, sizeof w->mac);
    c->login.pending = true;
    c->login.version = access_node(n)->version;
    c->login.user = hash_bytes(n->hash_key, user);
    memcpy(c->login.mac, mac, sizeof c->login.mac);
    c->login_answer_ms = UINT64_MAX;
    list_push_back(&n->doors->logins, &w->link);
    hash_next(n);
    return LOGIN_LATER;
}

enum login login_try(struct node *n, struct conn *c, slice_t user, slice_t password)
{
    if (!access_is_loaded(n)) {
        return LOGIN_UNKNOWN;
    }
    struct access_account *a = access_account(n, user);
    if (a != NULL && a->on && (passes_without_hash(n, c, a, password) || account_check_fast_hash(a, password))) {
        return accept_login(n, c, a);
    }
    uint8_t mac[ACCOUNT_MAC_BYTES];
    account_mac(n, password, mac);
    if (a != NULL && a->on && account_is_verified(a, mac)) {
        return accept_login(n, c, a);
    }
    bool same = c->login.user == hash_bytes(n->hash_key, user) && sodium_memcmp(c->login.mac, mac, sizeof mac) == 0;
    c->login = same ? c->login : (struct conn_login){0};
    if (c->login.refused || (a == access_node(n)->default_account && !has_slow_hash(a))) {
        c->login = (struct conn_login){0};
        user = a != NULL ? user : SLICE_LIT("(unknown)"); /* A name that no user has may be a misplaced password. */
        acl_log_add(n, c, ACL_REASON_AUTH, user, c->kind == DOOR_HTTP ? SLICE_LIT("HTTP") : SLICE_LIT("AUTH"));
        return LOGIN_NO;
    }
    return start_slow_check(n, c, a, user, password, mac);
}

void conn_log_in(struct node *n, struct conn *c, struct access_account *a)
{
    c->account = a;
    c->implicit_login = false;
    if (c->authenticated != (a != NULL)) {
        conn_set_authenticated(n, c, a != NULL);
    }
    admission_logged_in(n, c);
}

void conn_log_in_default(struct node *n, struct conn *c)
{
    conn_log_in(n, c, access_is_open(n) ? access_node(n)->default_account : NULL);
    c->implicit_login = c->authenticated;
}

/* Closes a connection whose user was deleted. If it has an ACL update in progress, it gets that reply first. */
static void close_deleted_user(struct node *n, struct conn *c)
{
    conn_log_in(n, c, NULL);
    watcher_end(n, c);
    acl_update_pending_for(n, c->id) ? conn_close(n, c) : conn_end(n, c);
}

void doors_users_changed(struct node *n)
{
    list_each_safe (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->account != NULL && c->account->deleted) {
            close_deleted_user(n, c);
        } else if (c->account != NULL && c->account->revoked) {
            end_lasting_request(n, c);
        } else if (!c->authenticated && !c->closing) {
            conn_log_in_default(n, c);
            login_users_changed(n, c);
        }
        if (!subscriptions_are_allowed(c) && c->close_ms == 0) {
            acl_update_pending_for(n, c->id) ? conn_close(n, c) : conn_end(n, c);
        }
        if (c->watcher != NULL) {
            watcher_users_changed(n, c);
        }
    }
}
