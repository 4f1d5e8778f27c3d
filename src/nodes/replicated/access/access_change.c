/* Computes the effect of ACL SETUSER, ACL DELUSER and an ACL file on the user table (access_change.h). Either all rules
 * of a command apply or none does. Error texts are those of Redis. */
#include "nodes/replicated/access/access_change.h"

#include "nodes/replicated/access/password.h"
#include "nodes/replicated/access/rights.h"
#include "utils/config.h"
#include "utils/limits.h"
#include "utils/text/text.h"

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

/* Applies >password or <password for a dry run. It uses a fast hash, which is enough to find a removal of an unknown
 * password, or too many passwords. */
static const char *check_password(struct access_user *u, slice_t token)
{
    uint8_t digest[crypto_hash_sha256_BYTES];
    char rule[2 * sizeof digest + 2] = {token.ptr[0] == '>' ? '#' : '!'};
    crypto_hash_sha256(digest, token.ptr + 1, token.len - 1);
    sodium_bin2hex(rule + 1, sizeof rule - 1, digest, sizeof digest);
    const char *why = access_user_apply(u, slice_str(rule), NULL);
    bool has_slow_hash = u->passwords.len > 0 && memchr(u->passwords.ptr, '$', u->passwords.len) != NULL;
    return has_slow_hash ? NULL : why;
}

/* Applies the rule >password, which adds a password, or <password, which removes one, by turning it into the equivalent
 * rule #hash or !hash. Returns NULL, or the reason for a refusal. A password that the user already has, or had in
 * `before` when a file is reloaded, keeps its hash. Hashing it again would use a new salt and look like a change. */
static const char *apply_password(struct access_change *x, struct access_user *u, const struct buf *before,
                                  slice_t token, const struct access_name_checker *checker)
{
    if (x->dry_run) {
        return check_password(u, token);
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
    if (password && token.ptr[0] == '>' && config_has_placeholder(slice_of(token.ptr + 1, token.len - 1))) {
        return "The password looks like a variable that was not expanded";
    }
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
        access_user_parse(u, access_row_rules(row), NULL);
    } else if (slice_eq(name, SLICE_LIT("default"))) {
        access_user_parse(u, slice_str(access_default_line), NULL);
    }
}

/* Adds the user to x->puts, unless the table already has exactly these rules. */
static void put_user(struct access_change *x, slice_t name, const struct access_user *u)
{
    const struct access_row *row = access_table_find(&x->table, name);
    struct buf line = {0};
    if (row != NULL) {
        buf_append_slice(&line, access_row_mark(row));
    } else if (!slice_eq(name, SLICE_LIT("default"))) {
        access_table_put_mark(&x->table, &line);
    }
    access_user_describe(u, &line);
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
        if (name_is_valid(name) && access_table_find(&x->table, name) != NULL &&
            access_table_find(&x->drops, name) == NULL) {
            access_table_put(&x->drops, name, SLICE_LIT("-"));
            x->dropped++;
        }
    }
}

/* --- ACL files */

static void put_place(struct access_change *x, uint32_t number)
{
    buf_printf(&x->error, "%.*s:%u", (int)x->file.len, (const char *)x->file.ptr, number);
}

/* Returns advice, which begins with a space, for a rule that was refused. The advice may be empty. */
static const char *advice_for(slice_t rule, const char *why)
{
    if (why == access_bad_hash) {
        return " (a comment after rules begins with '# ')";
    }
    if (why != access_syntax_error || rule.ptr[0] == '%') {
        return "";
    }
    if (rule.ptr[0] == '(') {
        return " (a selector ends with ')' on the same line, and holds only rules for names, channels and commands)";
    }
    if (rule.ptr[0] == '"' || rule.ptr[0] == '\'') {
        return " (rules are written without quotes)";
    }
    return rule.ptr[0] >= 0x80 ? " (it begins with a character that is not ASCII)"
                               : " (a rule is a keyword such as 'on', or begins with one of > # ~ % & + - (; a "
                                 "password cannot contain spaces here)";
}

/* Reports a refused rule, which is word `position` of its line. The error reaches the log, and any word may be a
 * mistyped password, so the rule is not shown. */
static void refuse_file_rule(struct access_change *x, uint32_t number, uint32_t position, slice_t rule, const char *why)
{
    put_place(x, number);
    buf_printf(&x->error, ": %s, in word %u%s. ", why, position, advice_for(rule, why));
}

/* Applies the rules of one line. A # that stands alone begins a comment; followed by text, it is a password hash. */
static void apply_line(struct access_change *x, uint32_t number, slice_t name, slice_t rest)
{
    struct access_user u, before;
    bool refused = false, removes_password = false;
    uint32_t position = 2;
    access_user_init(&u);
    load_current_user(&before, &x->table, name);
    for (slice_t w; (w = access_next_token(&rest)).len > 0 && !slice_eq(w, SLICE_LIT("#"));) {
        const char *why = apply(x, &u, &before.passwords, w);
        position++;
        removes_password |= slice_ieq(w, "reset") || slice_ieq(w, "resetpass") || w.ptr[0] == '<' || w.ptr[0] == '!';
        if (why == access_unknown_command || (why != NULL && !refused)) {
            refuse_file_rule(x, number, position, w, why);
            refused = refused || why != access_unknown_command;
        }
    }
    if (x->has_requirepass && removes_password && u.on && slice_eq(name, SLICE_LIT("default"))) {
        put_place(x, number);
        buf_append_str(&x->error, ": REQUIREPASS would remain a password of user default: change or unset that setting "
                                  "on all nodes, or delete the rules reset, resetpass, < and ! from this line. ");
    }
    put_user(x, name, &u);
    access_user_fini(&before);
    access_user_fini(&u);
}

/* Appends the file as UTF-8 without a byte-order mark, and with spaces instead of tabs. */
static void decode_file(slice_t file, struct buf *out)
{
    struct text_input input = {0};
    text_read(&input, file, true, out);
    for (size_t i = 0; i < out->len; i++) {
        out->ptr[i] = out->ptr[i] == '\t' ? ' ' : out->ptr[i];
    }
}

/* Removes the next line from `text`, and returns it. A line ends with LF, CRLF or CR. */
static slice_t next_line(slice_t *text)
{
    size_t n = 0;
    while (n < text->len && text->ptr[n] != '\n' && text->ptr[n] != '\r') {
        n++;
    }
    slice_t line = slice_of(text->ptr, n);
    n += n + 1 < text->len && text->ptr[n] == '\r' && text->ptr[n + 1] == '\n';
    n += n < text->len;
    *text = slice_of(text->ptr + n, text->len - n);
    /* Files that were concatenated have a byte-order mark in the middle. */
    bool has_mark = line.len >= 3 && memcmp(line.ptr, "\xef\xbb\xbf", 3) == 0;
    return has_mark ? slice_of(line.ptr + 3, line.len - 3) : line;
}

/* Returns why a line that begins with these two words does not define a user, or NULL if it does. */
static const char *line_error(slice_t keyword, slice_t name)
{
    for (size_t i = 0; i < keyword.len; i++) {
        if (keyword.ptr[i] == 0) {
            return "it contains NUL bytes; save the file as UTF-8";
        }
        if (keyword.ptr[i] < ' ' || keyword.ptr[i] > '~') {
            return "its first word contains a control or non-ASCII character, such as a no-break space";
        }
    }
    if (!slice_ieq(keyword, "user")) {
        return "all rules of a user belong on one line, and a comment begins with #";
    }
    if (name.len == 0) {
        return "the username is missing";
    }
    return name_is_valid(name) ? NULL : "a username has at most 128 bytes, and no white space or NUL bytes";
}

/* Computes the change that replaces all users by those of the file. Collects the errors of all lines. */
static void parse_file(struct access_change *x)
{
    struct reader r = reader_of(buf_slice(&x->args));
    struct buf decoded = {0};
    struct access_table seen = {0};
    decode_file(reader_bytes(&r), &decoded);
    slice_t text = buf_slice(&decoded);
    for (uint32_t number = 1; text.len > 0; number++) {
        slice_t rest = next_line(&text);
        slice_t keyword = access_next_token(&rest), name = access_next_token(&rest);
        if (keyword.len == 0 || keyword.ptr[0] == '#') {
            continue;
        }
        const char *why = line_error(keyword, name);
        if (why != NULL) {
            put_place(x, number);
            buf_printf(&x->error, " should start with user keyword followed by the username: %s. ", why);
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
    if (decoded.len > 0) {
        sodium_memzero(decoded.ptr, decoded.len);
    }
    buf_fini(&decoded);
    if (x->error.len > 0) {
        buf_append_str(&x->error,
                       "WARNING: ACL errors detected, no change to the previously active ACL rules was performed");
    }
}

/* Adds the rows that record a file that is loaded or was saved. */
static void record_file(struct access_change *x)
{
    struct reader r = reader_of(buf_slice(&x->args));
    struct buf fingerprint = {0};
    slice_t text = reader_bytes(&r);
    if (x->must_match && !access_text_matches(text, &x->table)) {
        buf_append_str(&x->error, "the file differs from the cluster's users");
        return;
    }
    access_text_fingerprint(text, &fingerprint);
    if (x->kind == CHANGE_SAVED) {
        access_table_put(&x->puts, reader_bytes(&r), buf_slice(&fingerprint));
    }
    access_table_put(&x->puts, slice_str(x->kind == CHANGE_SAVED ? ACCESS_ROW_SAVED : ACCESS_ROW_LOADED),
                     buf_slice(&fingerprint));
    buf_fini(&fingerprint);
}

/* --- Public functions */

void access_text_fingerprint(slice_t file, struct buf *out)
{
    struct buf decoded = {0}, words = {0};
    decode_file(file, &decoded);
    buf_append_str(&words, "ACL_FILE");
    for (slice_t text = buf_slice(&decoded); text.len > 0;) {
        slice_t rest = next_line(&text), w = access_next_token(&rest);
        for (bool is_rule = w.len > 0 && w.ptr[0] != '#'; is_rule && w.len > 0 && !slice_eq(w, SLICE_LIT("#"));) {
            buf_put_bytes(&words, w);
            w = access_next_token(&rest);
        }
    }
    password_hash(buf_slice(&words), (const uint8_t[PASSWORD_SALT_BYTES]){0}, out);
    config_wipe(&decoded);
    config_wipe(&words);
}

bool access_change_is_fast(const struct access_change *x)
{
    struct reader r = reader_of(buf_slice(&x->args));
    bool fast = x->kind == CHANGE_SET || x->kind == CHANGE_DELETE;
    reader_bytes(&r);
    while (fast && x->kind == CHANGE_SET && reader_left(&r) > 0) {
        slice_t token = reader_bytes(&r);
        fast = token.len == 0 || (token.ptr[0] != '>' && token.ptr[0] != '<');
    }
    return fast;
}

void access_change_compute(struct access_change *x)
{
    if (x->kind == CHANGE_SET || x->kind == CHANGE_DELETE) {
        x->kind == CHANGE_SET ? set_user(x) : delete_users(x);
    } else if (!x->initial || x->table.version == 0) {
        if (x->kind == CHANGE_ALL) {
            parse_file(x);
        }
        if (x->records_files) {
            record_file(x);
        }
    }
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

bool access_text_matches(slice_t text, const struct access_table *t)
{
    struct access_catalogue *c = access_catalogue_new();
    struct access_change x = {.kind = CHANGE_ALL, .catalogue = c};
    for (uint32_t i = 0; i < t->n; i++) {
        if (!access_has_blanks(buf_slice(&t->rows[i].name))) {
            access_table_put(&x.table, buf_slice(&t->rows[i].name), buf_slice(&t->rows[i].line));
        }
    }
    buf_put_bytes(&x.args, text);
    access_change_compute(&x);
    /* A file without user default gives that user its initial rules, so dropping such a row changes nothing. */
    const struct access_row *row = access_table_find(t, SLICE_LIT("default"));
    if (row != NULL && slice_eq(access_row_rules(row), slice_str(access_default_line))) {
        access_table_put(&x.drops, SLICE_LIT("default"), SLICE_NONE);
    }
    bool matches = x.error.len == 0 && x.puts.n + x.drops.n == 0;
    access_change_fini(&x);
    free(c);
    return matches;
}

bool access_table_records(const struct access_table *t, slice_t fingerprint)
{
    bool found = false;
    for (uint32_t i = 0; i < t->n && !found; i++) {
        found = slice_eq(buf_slice(&t->rows[i].line), fingerprint);
    }
    return found;
}

bool access_text_check(slice_t text, const char *path, bool has_requirepass, struct buf *why)
{
    struct access_catalogue *c = access_catalogue_new();
    struct access_change x = {.kind = CHANGE_ALL, .dry_run = true, .has_requirepass = has_requirepass, .catalogue = c};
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
