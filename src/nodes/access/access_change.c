/* Computes the effect of ACL SETUSER, ACL DELUSER and an ACL file on the user table (access_change.h). Either all rules
 * of a command apply or none does. Error texts are those of Redis. */
#include "nodes/access/access_change.h"

#include "nodes/access/password.h"
#include "nodes/access/rights.h"
#include "utils/limits.h"

#include <sodium.h>
#include <stdlib.h>

const char access_default_line[] = "on nopass ~* &* +@all";

/* --- Passwords */

/* Derives the next salt from the change's random bytes and a counter. */
static void make_salt(struct access_change *x, uint8_t salt[PASSWORD_SALT_BYTES])
{
    crypto_generichash(salt, PASSWORD_SALT_BYTES, (const uint8_t *)&x->salts, sizeof x->salts, x->entropy,
                       sizeof x->entropy);
    x->salts++;
}

/* Returns the #hash token in `list` that matches `password`, or an empty slice if none does. */
static slice_t find_password(const struct buf *list, slice_t password)
{
    slice_t rest = buf_slice(list), w;
    while ((w = access_next_token(&rest)).len > 0 && !password_matches(password, slice_of(w.ptr + 1, w.len - 1))) {
    }
    return w;
}

/* Applies the rule >password, which adds a password, or <password, which removes one, by turning it into the equivalent
 * rule #hash or !hash. Returns NULL, or the reason for a refusal. A password that the user already has, or had in
 * `before` when a file is reloaded, keeps its hash. Hashing it again would use a new salt and look like a change. */
static const char *apply_password(struct access_change *x, struct access_user *u, const struct buf *before,
                                  slice_t token, const struct access_name_checker *checker)
{
    if (x->dry_run) {
        u->nopass = u->nopass && token.ptr[0] != '>';
        return NULL;
    }
    slice_t password = slice_of(token.ptr + 1, token.len - 1), existing = find_password(&u->passwords, password);
    existing = existing.len == 0 && token.ptr[0] == '>' ? find_password(before, password) : existing;
    struct buf hash = {0};
    if (existing.len > 0) {
        buf_append_slice(&hash, existing);
    } else if (token.ptr[0] == '>') {
        uint8_t salt[PASSWORD_SALT_BYTES];
        make_salt(x, salt);
        buf_put_u8(&hash, '#');
        password_hash(password, salt, &hash);
    } else {
        return access_no_password;
    }
    hash.ptr[0] = token.ptr[0] == '>' ? '#' : '!';
    const char *why = access_user_apply(u, buf_slice(&hash), checker);
    buf_fini(&hash);
    return why;
}

static bool has_too_many_passwords(const struct access_user *u)
{
    slice_t rest = buf_slice(&u->passwords);
    uint32_t n = 0;
    while (access_next_token(&rest).len > 0) {
        n++;
    }
    return n > LIMIT_USER_PASSWORDS;
}

/* Applies one rule of any kind to `u`. Returns NULL, or the reason for a refusal. */
static const char *apply(struct access_change *x, struct access_user *u, const struct buf *before, slice_t token)
{
    struct access_name_checker checker = access_name_checker_of(x->catalogue);
    bool password = token.len > 0 && (token.ptr[0] == '>' || token.ptr[0] == '<');
    const char *why = password ? apply_password(x, u, before, token, &checker) : access_user_apply(u, token, &checker);
    return why == NULL && has_too_many_passwords(u) ? "a user may have at most 16 passwords; remove one first" : why;
}

/* --- ACL SETUSER and ACL DELUSER */

static bool name_is_valid(slice_t name)
{
    return name.len > 0 && name.len <= LIMIT_USER_NAME_BYTES && !access_has_blanks(name);
}

/* Initializes `u` with the rules that the user has in `t`. A user who is not in the table starts without rights, except
 * for the default user. */
static void load_current_user(struct access_user *u, const struct access_table *t, slice_t name)
{
    const struct access_row *row = access_table_find(t, name);
    access_user_init(u);
    if (row != NULL) {
        access_user_parse(u, buf_slice(&row->line), NULL);
    } else if (slice_eq(name, SLICE_LIT("default"))) {
        access_user_parse(u, slice_str(access_default_line), NULL);
    }
}

/* Adds the user to x->puts, unless the table already has exactly these rules. */
static void put_user(struct access_change *x, slice_t name, const struct access_user *u)
{
    struct buf line = {0};
    access_user_describe(u, &line);
    const struct access_row *row = access_table_find(&x->table, name);
    if (row == NULL || !slice_eq(buf_slice(&row->line), buf_slice(&line))) {
        access_table_put(&x->puts, name, buf_slice(&line));
    }
    buf_fini(&line);
}

/* Reads the next rule, and joins a selector that spans several arguments. Returns false if no argument is left, or if a
 * selector lacks its closing parenthesis. */
static bool next_rule(struct reader *r, struct buf *rule)
{
    buf_clear(rule);
    slice_t token = reader_bytes(r);
    bool whole = r->ok;
    buf_append_slice(rule, token);
    while (whole && rule->len > 0 && rule->ptr[0] == '(' && rule->ptr[rule->len - 1] != ')') {
        token = reader_bytes(r);
        whole = r->ok;
        buf_put_u8(rule, ' ');
        buf_append_slice(rule, token);
    }
    return whole;
}

static void refuse_rule(struct access_change *x, const struct buf *rule, const char *why)
{
    size_t shown = rule->len < LIMIT_ERROR_ECHO_BYTES ? rule->len : LIMIT_ERROR_ECHO_BYTES;
    buf_printf(&x->error, "Error in ACL SETUSER modifier '%.*s': %s", (int)shown, (const char *)rule->ptr, why);
}

static void refuse_open_selector(struct access_change *x, struct reader r)
{
    for (slice_t token; (token = reader_bytes(&r)).len > 0 || r.ok;) {
        if (token.len > 0 && token.ptr[0] == '(' && token.ptr[token.len - 1] != ')') {
            buf_printf(&x->error, "Unmatched parenthesis in acl selector starting at '%.*s'.",
                       (int)(token.len < 128 ? token.len : 128), (const char *)token.ptr);
            return;
        }
    }
}

static void set_user(struct access_change *x)
{
    struct reader r = reader_of(buf_slice(&x->args));
    slice_t name = reader_bytes(&r);
    if (!name_is_valid(name)) {
        buf_append_str(&x->error, name.len > LIMIT_USER_NAME_BYTES
                                      ? "a username may be at most 128 bytes long"
                                      : "Usernames can't contain spaces or null characters");
        return;
    }
    struct reader rules = r;
    struct access_user u;
    struct buf rule = {0}, none = {0};
    load_current_user(&u, &x->table, name);
    while (x->error.len == 0 && reader_left(&r) > 0) {
        if (!next_rule(&r, &rule)) {
            refuse_open_selector(x, rules);
            break;
        }
        const char *why = apply(x, &u, &none, buf_slice(&rule));
        if (why != NULL) {
            refuse_rule(x, &rule, why);
        }
    }
    if (x->error.len == 0) {
        put_user(x, name, &u);
    }
    buf_fini(&rule);
    access_user_fini(&u);
}

static void delete_users(struct access_change *x)
{
    struct reader r = reader_of(buf_slice(&x->args));
    while (reader_left(&r) > 0) {
        slice_t name = reader_bytes(&r);
        if (slice_eq(name, SLICE_LIT("default"))) {
            buf_append_str(&x->error, "The 'default' user cannot be removed");
            return;
        }
        if (access_table_find(&x->table, name) != NULL && access_table_find(&x->drops, name) == NULL) {
            access_table_put(&x->drops, name, SLICE_LIT("-"));
            x->dropped++;
        }
    }
}

/* --- ACL files */

static void apply_line(struct access_change *x, uint32_t number, slice_t name, slice_t rest)
{
    struct access_user u, before;
    bool refused = false;
    access_user_init(&u);
    load_current_user(&before, &x->table, name);
    for (slice_t w; (w = access_next_token(&rest)).len > 0;) {
        const char *why = apply(x, &u, &before.passwords, w);
        if (why == access_unknown_command) {
            buf_printf(&x->error, "%.*s:%u: Error in applying operation '%.*s': %s. ", (int)x->file.len,
                       (const char *)x->file.ptr, number, (int)w.len, (const char *)w.ptr, why);
        } else if (why != NULL && !refused) {
            buf_printf(&x->error, "%.*s:%u: %s. ", (int)x->file.len, (const char *)x->file.ptr, number, why);
            refused = true;
        }
    }
    put_user(x, name, &u);
    access_user_fini(&before);
    access_user_fini(&u);
}

static slice_t next_line(slice_t *text)
{
    const uint8_t *end = text->len > 0 ? memchr(text->ptr, '\n', text->len) : NULL;
    size_t n = end != NULL ? (size_t)(end - text->ptr) : text->len;
    slice_t line = slice_of(text->ptr, n);
    *text = slice_of(text->ptr + n + (end != NULL), text->len - n - (end != NULL));
    while (line.len > 0 &&
           (line.ptr[line.len - 1] == '\r' || line.ptr[line.len - 1] == ' ' || line.ptr[line.len - 1] == '\t')) {
        line.len--;
    }
    return line;
}

/* Computes the change that replaces all users by those of the file. Collects the errors of all lines. */
static void parse_file(struct access_change *x)
{
    struct reader r = reader_of(buf_slice(&x->args));
    slice_t text = reader_bytes(&r);
    struct access_table seen = {0};
    if (x->initial && x->table.version != 0) {
        return;
    }
    for (uint32_t number = 1; text.len > 0; number++) {
        slice_t rest = next_line(&text);
        if (rest.len == 0) {
            continue;
        }
        slice_t token = access_next_token(&rest), name = access_next_token(&rest);
        if (!slice_eq(token, SLICE_LIT("user")) || !name_is_valid(name)) {
            buf_printf(&x->error, "%.*s:%u should start with user keyword followed by the username. ", (int)x->file.len,
                       (const char *)x->file.ptr, number);
        } else if (access_table_find(&seen, name) != NULL) {
            buf_printf(&x->error, "WARNING: Duplicate user '%.*s' found on line %u. ", (int)name.len,
                       (const char *)name.ptr, number);
        } else {
            access_table_put(&seen, name, SLICE_LIT("-"));
            apply_line(x, number, name, rest);
        }
    }
    for (uint32_t i = 0; i < x->table.n; i++) {
        slice_t name = buf_slice(&x->table.rows[i].name);
        if (access_table_find(&seen, name) == NULL) {
            access_table_put(&x->drops, name, SLICE_LIT("-"));
        }
    }
    if (x->initial && access_table_find(&seen, SLICE_LIT("default")) == NULL) {
        access_table_put(&x->puts, SLICE_LIT("default"), slice_str(access_default_line));
    }
    access_table_fini(&seen);
    if (x->error.len > 0) {
        buf_append_str(&x->error,
                       "WARNING: ACL errors detected, no change to the previously active ACL rules was performed");
    }
}

/* --- Public functions */

bool access_change_is_fast(const struct access_change *x)
{
    struct reader r = reader_of(buf_slice(&x->args));
    bool fast = x->kind != CHANGE_ALL;
    reader_bytes(&r);
    while (fast && x->kind == CHANGE_SET && reader_left(&r) > 0) {
        slice_t token = reader_bytes(&r);
        fast = token.len == 0 || (token.ptr[0] != '>' && token.ptr[0] != '<');
    }
    return fast;
}

void access_change_compute(struct access_change *x)
{
    x->kind == CHANGE_SET ? set_user(x) : x->kind == CHANGE_DELETE ? delete_users(x) : parse_file(x);
}

void access_change_reset(struct access_change *x)
{
    access_table_fini(&x->table);
    access_table_fini(&x->puts);
    access_table_fini(&x->drops);
    buf_clear(&x->error);
    x->dropped = 0;
}

void access_change_fini(struct access_change *x)
{
    access_change_reset(x);
    sodium_memzero(x->args.ptr, x->args.len);
    buf_fini(&x->args);
    buf_fini(&x->file);
    buf_fini(&x->error);
}

bool access_text_check(slice_t text, const char *path, struct buf *why)
{
    struct access_catalogue *c = access_catalogue_new();
    struct access_change x = {.kind = CHANGE_ALL, .dry_run = true, .catalogue = c};
    buf_append_str(&x.file, path);
    buf_put_bytes(&x.args, text);
    access_change_compute(&x);
    buf_append_slice(why, buf_slice(&x.error));
    access_change_fini(&x);
    free(c);
    return why->len == 0;
}

bool access_text_leaves_default_open(slice_t text)
{
    struct access_catalogue *c = access_catalogue_new();
    struct access_change x = {.kind = CHANGE_ALL, .dry_run = true, .catalogue = c};
    buf_put_bytes(&x.args, text);
    access_change_compute(&x);
    struct access_user u;
    struct access_rights rights;
    load_current_user(&u, &x.puts, SLICE_LIT("default"));
    access_rights_compile(&rights, &u, c);
    bool open = u.on && u.nopass && access_rights_are_dangerous(&rights, c);
    access_rights_fini(&rights);
    access_user_fini(&u);
    access_change_fini(&x);
    free(c);
    return open;
}
