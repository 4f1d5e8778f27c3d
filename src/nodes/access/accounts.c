/* Maintains this node's accounts (accounts.h). Users rarely change but are checked for every command, so their rights
 * are compiled whenever the table changes. An account is updated in place, so its connections see the new rights at
 * once.
 *
 * A correct password costs one slow hash per node and user. Later logins compare its keyed hash with a small cache. */
#include "nodes/access/accounts.h"

#include "nodes/replicated/access/access_change.h"
#include "nodes/replicated/access/password.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/doors.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"
#include "utils/mutant.h"

#include <sodium.h>
#include <stdlib.h>

struct access_node *access_node(const struct node *n)
{
    return n->priv[SERVICE_ACCESS];
}

const struct access_table *access_table_of(const struct node *n)
{
    const struct access_node *state = access_node(n);
    const struct node_group *g = &n->groups[0];
    const struct access_machine *m = g->hosted ? g->machine[SERVICE_ACCESS] : NULL;
    return m != NULL && m->table.version >= state->received.version ? &m->table : &state->received;
}

bool access_receive_table(struct node *n, slice_t table)
{
    struct access_node *state = access_node(n);
    struct access_table t = {0};
    struct reader in = reader_of(table);
    if (!access_table_decode(&t, &in) || t.version < state->received.version) {
        access_table_fini(&t);
        return false;
    }
    access_table_fini(&state->received);
    state->received = t;
    state->has_received = true;
    return true;
}

bool access_awaits_file(const struct node *n)
{
    return n->opt.acl_file != NULL && access_table_of(n)->version == 0;
}

bool access_is_loaded(const struct node *n)
{
    return !access_awaits_file(n) || n->opt.requirepass[0] != '\0';
}

void access_put_own_row_name(const struct node *n, struct buf *out)
{
    buf_printf(out, ACCESS_ROW_SAVED_BY "%s of %llu", node_name_of(n, n->opt.self), (unsigned long long)n->cluster_id);
}

static const struct access_row *find_own_row(const struct node *n)
{
    struct buf name = {0};
    access_put_own_row_name(n, &name);
    const struct access_row *row = access_table_find(access_table_of(n), buf_slice(&name));
    buf_fini(&name);
    return row;
}

bool access_file_is_recorded(const struct node *n)
{
    return find_own_row(n) != NULL || access_table_find(access_table_of(n), SLICE_LIT(ACCESS_ROW_LOADED)) != NULL;
}

static bool records_own_file(const struct node *n, const struct access_row *row)
{
    return row != NULL && slice_eq(buf_slice(&row->line), buf_slice(&n->opt.acl_file->fingerprint));
}

bool access_file_is_edited(const struct node *n)
{
    if (n->opt.acl_file == NULL || access_node(n)->file_is_accepted || access_table_of(n)->version == 0 ||
        n->cluster_version < FEATURE_REVOKED_PASSWORDS) {
        return false;
    }
    const struct access_table *t = access_table_of(n);
    const struct access_row *own = find_own_row(n);
    if (own == NULL) {
        return !access_table_records(t, buf_slice(&n->opt.acl_file->fingerprint));
    }
    return !records_own_file(n, own) && !records_own_file(n, access_table_find(t, SLICE_LIT(ACCESS_ROW_SAVED)));
}

bool access_table_missing(const struct node *n)
{
    return n->acl_version > 0 && access_node(n)->version == 0;
}

struct access_account *access_account(const struct node *n, slice_t name)
{
    list_each (it, &access_node(n)->accounts) {
        struct access_account *a = CONTAINER_OF(it, struct access_account, link);
        if (!a->deleted && slice_eq(buf_slice(&a->name), name)) {
            return a;
        }
    }
    return NULL;
}

static void account_clear(struct access_account *a)
{
    buf_fini(&a->passwords);
    access_rights_fini(&a->rights);
}

static void account_free(struct access_account *a)
{
    list_remove(&a->link);
    account_clear(a);
    buf_fini(&a->name);
    buf_fini(&a->mark);
    buf_fini(&a->line);
    free(a);
}

/* Compiles `line` into the account. If the line cannot be parsed, the account is disabled. */
static void account_set(struct node *n, struct access_account *a, slice_t line)
{
    struct access_user u;
    access_user_init(&u);
    bool ok = access_user_parse(&u, line, NULL) == NULL;
    if (!slice_eq(buf_slice(&u.passwords), buf_slice(&a->passwords)) && !MUTANT("ACL_OLD_PASSWORD")) {
        sodium_memzero(a->verified, sizeof a->verified);
    }
    a->revoked = !u.on || !ok || (a->nopass && !u.nopass);
    for (slice_t rest = buf_slice(&a->passwords), hash; (hash = access_next_token(&rest)).len > 0;) {
        a->revoked |= u.passwords.len == 0 || memmem(u.passwords.ptr, u.passwords.len, hash.ptr, hash.len) == NULL;
    }
    account_clear(a);
    a->on = u.on && ok;
    a->nopass = u.nopass;
    a->is_worker = u.is_worker;
    buf_swap(&a->passwords, &u.passwords);
    access_rights_compile(&a->rights, &u, access_node(n)->catalogue);
    access_user_fini(&u);
    buf_clear(&a->line);
    buf_append_slice(&a->line, line);
}

static struct access_account *account_put(struct node *n, slice_t name, slice_t line)
{
    struct access_account *a = access_account(n, name);
    if (a == NULL) {
        a = xcalloc(1, sizeof *a);
        buf_append_slice(&a->name, name);
        list_push_back(&access_node(n)->accounts, &a->link);
    }
    if (!slice_eq(buf_slice(&a->line), line)) {
        account_set(n, a, line);
    }
    return a;
}

/* Creates or updates an account for each user of `t`, and marks the other accounts as deleted. So is that of a user
 * who was deleted and created again, of which a gateway or a slow node may see only the result. */
static void load_table(struct node *n, const struct access_table *t)
{
    struct access_node *state = access_node(n);
    list_each (it, &state->accounts) {
        struct access_account *a = CONTAINER_OF(it, struct access_account, link);
        const struct access_row *row = access_table_find(t, buf_slice(&a->name));
        a->deleted =
            a != state->default_account && (row == NULL || !slice_eq(access_row_mark(row), buf_slice(&a->mark)));
    }
    if (access_table_find(t, SLICE_LIT("default")) == NULL) {
        account_put(n, SLICE_LIT("default"), slice_str(access_default_line));
    }
    for (uint32_t i = 0; i < t->n; i++) {
        const struct access_row *row = &t->rows[i];
        struct access_account *a = account_put(n, buf_slice(&row->name), access_row_rules(row));
        buf_clear(&a->mark);
        buf_append_slice(&a->mark, access_row_mark(row));
    }
    state->version = t->version;
}

/* Disables passwordless logins as user default if that user may run dangerous commands and only ACL_FILE protects this
 * node. The start-up check of the file is not enough, because the users that the cluster stores may be older than the
 * file, or may change later. */
static void guard_default(struct node *n)
{
    struct access_node *state = access_node(n);
    const struct access_account *a = state->default_account;
    bool locked = n->opt.acl_file != NULL && n->opt.acl_file->sole_guard && a->on && a->nopass &&
                  access_rights_are_dangerous(&a->rights, state->catalogue);
    if (locked && !state->default_locked) {
        node_log(n, LOG_WARN, ABOUT(AUDIT),
                 "user default may run dangerous commands without a password, and other machines can reach this node, "
                 "so logins as default are refused: send ACL LOAD or ACL SETUSER default off, or set REQUIREPASS");
    }
    state->default_locked = locked;
}

void access_refresh(struct node *n)
{
    struct access_node *state = access_node(n);
    const struct access_table *t = access_table_of(n);
    if (t->version > n->acl_version) {
        cluster_version_note_acl(n, t->version);
    }
    bool loaded = access_is_loaded(n);
    if (t->version == state->version && loaded == state->loaded) {
        return;
    }
    if (t->version != state->version) {
        load_table(n, t);
        guard_default(n);
    }
    state->loaded = loaded;
    doors_users_changed(n);
    list_each_safe (it, &state->accounts) {
        struct access_account *a = CONTAINER_OF(it, struct access_account, link);
        a->revoked = false;
        if (a->deleted) {
            account_free(a);
        }
    }
}

void account_mac(const struct node *n, slice_t password, uint8_t mac[ACCOUNT_MAC_BYTES])
{
    crypto_generichash(mac, ACCOUNT_MAC_BYTES, password.ptr, password.len, access_node(n)->mac_key,
                       sizeof access_node(n)->mac_key);
}

bool account_is_verified(const struct access_account *a, const uint8_t mac[ACCOUNT_MAC_BYTES])
{
    bool matches = false;
    for (uint32_t i = 0; i < ACCOUNT_VERIFIED_MAX; i++) {
        matches = (sodium_memcmp(a->verified[i], mac, ACCOUNT_MAC_BYTES) == 0) || matches;
    }
    return matches;
}

void account_mark_verified(struct access_account *a, const uint8_t mac[ACCOUNT_MAC_BYTES])
{
    if (!account_is_verified(a, mac)) {
        memmove(a->verified[0], a->verified[1], sizeof a->verified - sizeof a->verified[0]);
        memcpy(a->verified[ACCOUNT_VERIFIED_MAX - 1], mac, ACCOUNT_MAC_BYTES);
    }
}

bool account_check_fast_hash(const struct access_account *a, slice_t password)
{
    slice_t rest = buf_slice(&a->passwords), w;
    bool matches = false;
    while ((w = access_next_token(&rest)).len > 0) {
        slice_t hash = slice_of(w.ptr + 1, w.len - 1);
        matches = (!password_hash_is_slow(hash) && password_matches(password, hash)) || matches;
    }
    return matches;
}

const struct access_catalogue *access_catalogue_of(const struct node *n)
{
    struct access_node *state = access_node(n);
    state->catalogue = state->catalogue != NULL ? state->catalogue : access_catalogue_new();
    return state->catalogue;
}

void accounts_open(struct node *n)
{
    struct access_node *state = access_node(n);
    list_init(&state->accounts);
    list_init(&state->updates);
    access_catalogue_of(n);
    node_entropy(n, state->mac_key, sizeof state->mac_key);
    state->default_account = account_put(n, SLICE_LIT("default"), slice_str(access_default_line));
    state->loaded = access_is_loaded(n);
}

void accounts_close(struct node *n)
{
    struct access_node *state = access_node(n);
    list_each_safe (it, &state->accounts) {
        account_free(CONTAINER_OF(it, struct access_account, link));
    }
    access_table_fini(&state->received);
    free(state->catalogue);
}
