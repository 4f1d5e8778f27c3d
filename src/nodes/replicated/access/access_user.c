/* Parses ACL rules and prints them again (access_user.h). As in Redis, a rule about a command replaces earlier rules
 * about that command and its subcommands. */
#include "nodes/replicated/access/access_user.h"

#include "nodes/replicated/access/password.h"
#include "utils/array.h"

#include <stdlib.h>

const char access_syntax_error[] = "Syntax error";
const char access_no_password[] = "The password you are trying to remove from the user does not exist";
const char access_unknown_command[] = "Unknown command or category name in ACL";
const char access_bad_hash[] =
    "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters";
static const char KEYS_ARE_ALL[] =
    "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. "
    "Try 'resetkeys' to start with an empty list of patterns";
static const char CHANNELS_ARE_ALL[] =
    "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. "
    "Try 'resetchannels' to start with an empty list of channels";

static const char NO_FIRST_ARGUMENT[] = "Allowing first-arg of a subcommand is not supported";

/* --- Tokens */

slice_t access_next_token(slice_t *rest)
{
    while (rest->len > 0 && rest->ptr[0] == ' ') {
        *rest = slice_of(rest->ptr + 1, rest->len - 1);
    }
    size_t end = 0;
    bool selector = rest->len > 0 && rest->ptr[0] == '(';
    while (end < rest->len && (rest->ptr[end] != ' ' || (selector && rest->ptr[end - 1] != ')'))) {
        end++;
    }
    slice_t token = slice_of(rest->ptr, end);
    *rest = end > 0 ? slice_of(rest->ptr + end, rest->len - end) : *rest;
    return token;
}

static void add_token(struct buf *list, slice_t token)
{
    buf_append_slice(list, token);
    buf_put_u8(list, ' ');
}

/* Removes a token and the space after it from `list`. The slice must point into the list. */
static void remove_token(struct buf *list, slice_t token)
{
    size_t at = (size_t)(token.ptr - list->ptr), end = at + token.len + 1;
    memmove(list->ptr + at, list->ptr + end, list->len - end);
    list->len -= token.len + 1;
}

static slice_t find_token(const struct buf *list, slice_t token)
{
    slice_t rest = buf_slice(list), w;
    while ((w = access_next_token(&rest)).len > 0 && !slice_eq(w, token)) {
    }
    return w;
}

bool access_has_blanks(slice_t s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.ptr[i] == ' ' || s.ptr[i] == 0 || (s.ptr[i] >= '\t' && s.ptr[i] <= '\r')) {
            return true;
        }
    }
    return false;
}

static slice_t skip_bytes(slice_t s, size_t n)
{
    return slice_of(s.ptr + n, s.len - n);
}

/* --- Selectors */

static void selector_fini(struct access_selector *s)
{
    buf_fini(&s->keys);
    buf_fini(&s->channels);
    buf_fini(&s->rules);
}

/* Parses the prefix of a key pattern (~, %R~, %W~ or %RW~) into *reads and *writes. Returns its length, or 0 if it is
 * invalid. */
static size_t key_prefix(slice_t token, bool *reads, bool *writes)
{
    *reads = *writes = token.ptr[0] == '~';
    if (*reads) {
        return 1;
    }
    for (size_t i = 1; i < token.len; i++) {
        uint8_t ch = token.ptr[i] & 0xdf;
        if (token.ptr[i] == '~') {
            return *reads || *writes ? i + 1 : 0;
        }
        if (!(ch == 'R' && !*reads) && !(ch == 'W' && !*writes)) {
            return 0;
        }
        *reads = *reads || ch == 'R';
        *writes = *writes || ch == 'W';
    }
    return 0;
}

static void put_key(struct buf *list, slice_t pattern, bool reads, bool writes)
{
    buf_append_str(list, reads && writes ? "~" : reads ? "%R~" : "%W~");
    add_token(list, pattern);
}

/* Adds a key pattern to the selector. If the same pattern is already present, the two permissions are merged. */
static const char *add_key(struct access_selector *s, slice_t token)
{
    bool reads, writes;
    size_t at = key_prefix(token, &reads, &writes);
    if (s->all_keys) {
        return KEYS_ARE_ALL;
    }
    if (at == 0 || access_has_blanks(skip_bytes(token, at))) {
        return access_syntax_error;
    }
    slice_t pattern = skip_bytes(token, at), rest = buf_slice(&s->keys), w;
    if (reads && writes && slice_eq(pattern, SLICE_LIT("*"))) {
        s->all_keys = true;
        buf_clear(&s->keys);
        return NULL;
    }
    struct buf merged = {0};
    bool existing = false;
    while ((w = access_next_token(&rest)).len > 0) {
        bool r, wr;
        size_t from = key_prefix(w, &r, &wr);
        if (slice_eq(skip_bytes(w, from), pattern)) {
            put_key(&merged, pattern, reads || r, writes || wr);
            existing = true;
        } else {
            add_token(&merged, w);
        }
    }
    if (!existing) {
        put_key(&merged, pattern, reads, writes);
    }
    buf_swap(&merged, &s->keys);
    buf_fini(&merged);
    return NULL;
}

static const char *add_channel(struct access_selector *s, slice_t token)
{
    if (s->all_channels) {
        return CHANNELS_ARE_ALL;
    }
    if (access_has_blanks(token)) {
        return access_syntax_error;
    }
    if (find_token(&s->channels, token).len == 0) {
        add_token(&s->channels, token);
    }
    return NULL;
}

/* Returns true if `rule`, given without its sign, names the command `name` or one of its subcommands. */
static bool rule_covers(slice_t rule, slice_t name)
{
    return rule.len >= name.len && memcmp(rule.ptr, name.ptr, name.len) == 0 &&
           (rule.len == name.len || rule.ptr[name.len] == '|');
}

static void put_rule(struct access_selector *s, slice_t rule)
{
    slice_t name = skip_bytes(rule, 1), rest = buf_slice(&s->rules), w;
    while ((w = access_next_token(&rest)).len > 0) {
        if (rule_covers(skip_bytes(w, 1), name)) {
            remove_token(&s->rules, w);
            rest = slice_of(w.ptr, (size_t)(s->rules.ptr + s->rules.len - w.ptr));
        }
    }
    add_token(&s->rules, rule);
}

/* Returns the error that Redis gives for a rule with an invalid name. A rule such as +select|0 allows a command only
 * with that first argument. Using this form on a subcommand, as in +config|get|port, has an error text of its own. */
static const char *unknown_name_error(const struct access_name_checker *checker, slice_t name, bool adds)
{
    size_t bar = name.len;
    while (bar > 0 && name.ptr[bar - 1] != '|') {
        bar--;
    }
    slice_t command = slice_of(name.ptr, bar > 0 ? bar - 1 : 0);
    if (!adds || command.len == 0 || !checker->fn(checker->arg, command, false)) {
        return access_unknown_command;
    }
    return memchr(command.ptr, '|', command.len) != NULL ? NO_FIRST_ARGUMENT
           : bar == name.len                             ? access_syntax_error
                                                         : access_unknown_command;
}

static const char *add_rule(struct access_selector *s, slice_t token, const struct access_name_checker *checker)
{
    struct buf lower = {0};
    for (size_t i = 0; i < token.len; i++) {
        buf_put_u8(&lower, (uint8_t)(token.ptr[i] >= 'A' && token.ptr[i] <= 'Z' ? token.ptr[i] + 32 : token.ptr[i]));
    }
    slice_t name = skip_bytes(buf_slice(&lower), 1);
    bool ok = !access_has_blanks(name) && name.len > 0 &&
              (checker == NULL || checker->fn(checker->arg, name, token.ptr[0] == '+'));
    const char *why = ok                ? NULL
                      : checker != NULL ? unknown_name_error(checker, name, token.ptr[0] == '+')
                                        : access_unknown_command;
    if (ok) {
        put_rule(s, buf_slice(&lower));
    }
    buf_fini(&lower);
    return why;
}

static void set_commands(struct access_selector *s, bool all)
{
    s->all_commands = all;
    buf_clear(&s->rules);
}

static void set_keys(struct access_selector *s, bool all)
{
    s->all_keys = all;
    buf_clear(&s->keys);
}

static void set_channels(struct access_selector *s, bool all)
{
    s->all_channels = all;
    buf_clear(&s->channels);
}

/* Replaces the selector's databases by those of a list such as 0,3. */
static const char *set_databases(struct access_selector *s, slice_t list)
{
    uint32_t databases = 0, number;
    for (size_t start = 0, end = 0; end <= list.len; end++) {
        if (end == list.len || list.ptr[end] == ',') {
            if (!database_number(slice_of(list.ptr + start, end - start), &number)) {
                return "Syntax error: db= takes numbers from 0 to 15, separated by commas";
            }
            databases |= 1u << number;
            start = end + 1;
        }
    }
    s->databases = databases;
    return NULL;
}

static const char *selector_apply(struct access_user *u, struct access_selector *s, slice_t token,
                                  const struct access_name_checker *checker)
{
    static const struct {
        const char *token;
        void (*set)(struct access_selector *s, bool all);
        bool all;
    } keywords[] = {{"allkeys", set_keys, true},         {"~*", set_keys, true},
                    {"resetkeys", set_keys, false},      {"allchannels", set_channels, true},
                    {"&*", set_channels, true},          {"resetchannels", set_channels, false},
                    {"allcommands", set_commands, true}, {"+@all", set_commands, true},
                    {"nocommands", set_commands, false}, {"-@all", set_commands, false}};
    for (size_t i = 0; i < sizeof keywords / sizeof keywords[0]; i++) {
        if (slice_ieq(token, keywords[i].token)) {
            keywords[i].set(s, keywords[i].all);
            return NULL;
        }
    }
    if (slice_ieq(token, "alldbs") || slice_ieq(token, "resetdbs")) {
        u->saw_database_rule = true;
        s->databases = slice_ieq(token, "alldbs") ? EVERY_DATABASE : 0;
        return NULL;
    }
    if (token.len >= 3 && slice_ieq(slice_of(token.ptr, 3), "db=")) {
        u->saw_database_rule = true;
        return set_databases(s, skip_bytes(token, 3));
    }
    switch (token.len > 0 ? token.ptr[0] : 0) {
    case '~':
    case '%':
        return add_key(s, token);
    case '&':
        return add_channel(s, token);
    case '+':
    case '-':
        return add_rule(s, token, checker);
    default:
        return access_syntax_error;
    }
}

/* --- Users */

static struct access_selector *add_selector(struct access_user *u)
{
    array_reserve(u->selectors, u->cap, u->n + 1);
    u->selectors[u->n] = (struct access_selector){.databases = EVERY_DATABASE};
    return &u->selectors[u->n++];
}

static void clear_selectors(struct access_user *u)
{
    while (u->n > 1) {
        selector_fini(&u->selectors[--u->n]);
    }
}

void access_user_init(struct access_user *u)
{
    *u = (struct access_user){0};
    add_selector(u);
}

void access_user_fini(struct access_user *u)
{
    clear_selectors(u);
    selector_fini(&u->selectors[0]);
    free(u->selectors);
    buf_fini(&u->passwords);
    *u = (struct access_user){0};
}

static const char *apply_selector(struct access_user *u, slice_t token, const struct access_name_checker *checker)
{
    if (token.len < 2 || token.ptr[token.len - 1] != ')') {
        return access_syntax_error;
    }
    slice_t rest = slice_of(token.ptr + 1, token.len - 2), w;
    struct access_selector *s = add_selector(u);
    while ((w = access_next_token(&rest)).len > 0) {
        const char *why = selector_apply(u, s, w, checker);
        if (why != NULL) {
            selector_fini(s);
            u->n--;
            return why;
        }
    }
    return NULL;
}

/* Adds (#hash) or removes (!hash) a password hash. Returns NULL, or the reason for a refusal. */
static const char *apply_hash(struct access_user *u, slice_t token)
{
    slice_t hash = skip_bytes(token, 1);
    if (!password_hash_is_valid(hash)) {
        return access_bad_hash;
    }
    struct buf stored = {0};
    buf_put_u8(&stored, '#');
    buf_append_slice(&stored, hash);
    slice_t existing = find_token(&u->passwords, buf_slice(&stored));
    const char *why = NULL;
    if (token.ptr[0] == '!' && existing.len == 0) {
        why = access_no_password;
    } else if (token.ptr[0] == '!') {
        remove_token(&u->passwords, existing);
    } else {
        u->nopass = false;
        if (existing.len == 0) {
            add_token(&u->passwords, buf_slice(&stored));
        }
    }
    buf_fini(&stored);
    return why;
}

static void reset(struct access_user *u)
{
    bool saw_database_rule = u->saw_database_rule;
    access_user_fini(u);
    access_user_init(u);
    u->saw_database_rule = saw_database_rule;
}

const char *access_user_apply(struct access_user *u, slice_t token, const struct access_name_checker *checker)
{
    if (token.len == 0) {
        return NULL;
    }
    if (slice_ieq(token, "on") || slice_ieq(token, "off")) {
        u->on = token.len == 2;
    } else if (slice_ieq(token, "nopass") || slice_ieq(token, "resetpass")) {
        u->nopass = token.ptr[0] == 'n' || token.ptr[0] == 'N';
        buf_clear(&u->passwords);
    } else if (slice_ieq(token, "worker") || slice_ieq(token, "noworker")) {
        u->is_worker = slice_ieq(token, "worker");
    } else if (slice_ieq(token, "reset")) {
        reset(u);
    } else if (slice_ieq(token, "clearselectors")) {
        clear_selectors(u);
    } else if (slice_ieq(token, "sanitize-payload") || slice_ieq(token, "skip-sanitize-payload")) {
        return NULL; /* RESTORE always validates its payload. */
    } else if (token.len > 0 && (token.ptr[0] == '#' || token.ptr[0] == '!')) {
        return apply_hash(u, token);
    } else if (token.len > 0 && token.ptr[0] == '(') {
        return apply_selector(u, token, checker);
    } else {
        return selector_apply(u, &u->selectors[0], token, checker);
    }
    return NULL;
}

const char *access_user_parse(struct access_user *u, slice_t line, const struct access_name_checker *checker)
{
    const char *why = NULL;
    for (slice_t w; why == NULL && (w = access_next_token(&line)).len > 0;) {
        why = access_user_apply(u, w, checker);
    }
    return why;
}

bool access_user_is_confined(const struct access_user *u)
{
    bool is_confined = false;
    for (uint32_t i = 0; i < u->n; i++) {
        is_confined |= u->selectors[i].databases != EVERY_DATABASE;
    }
    return is_confined;
}

/* --- Printing */

static void put_list(struct buf *out, const struct buf *list)
{
    buf_append(out, list->ptr, list->len > 0 ? list->len - 1 : 0);
}

void access_put_commands(const struct access_selector *s, struct buf *out)
{
    buf_append_str(out, s->all_commands ? "+@all" : "-@all");
    buf_append_str(out, s->rules.len > 0 ? " " : "");
    put_list(out, &s->rules);
}

void access_put_keys(const struct access_selector *s, struct buf *out)
{
    s->all_keys ? buf_append_str(out, "~*") : put_list(out, &s->keys);
}

void access_put_channels(const struct access_selector *s, struct buf *out)
{
    s->all_channels ? buf_append_str(out, "&*") : put_list(out, &s->channels);
}

void access_put_databases(const struct access_selector *s, struct buf *out)
{
    for (uint32_t left = s->databases; left != 0; left &= left - 1) {
        buf_printf(out, "%s%d", left == s->databases ? "db=" : ",", __builtin_ctz(left));
    }
}

static void describe_selector(const struct access_selector *s, struct buf *out)
{
    access_put_keys(s, out);
    buf_append_str(out, s->all_keys || s->keys.len > 0 ? " " : "");
    buf_append_str(out, s->all_channels ? "" : "resetchannels ");
    access_put_channels(s, out);
    buf_append_str(out, s->all_channels || s->channels.len > 0 ? " " : "");
    if (s->databases != EVERY_DATABASE) { /* Earlier releases could not parse alldbs. */
        access_put_databases(s, out);
        buf_append_str(out, s->databases == 0 ? "resetdbs " : " ");
    }
    access_put_commands(s, out);
}

void access_user_describe(const struct access_user *u, struct buf *out)
{
    buf_append_str(out, u->on ? "on " : "off ");
    buf_append_str(out, u->nopass ? "nopass " : "");
    buf_append_str(out, u->is_worker ? "worker " : "");
    buf_append_slice(out, buf_slice(&u->passwords));
    describe_selector(&u->selectors[0], out);
    for (uint32_t i = 1; i < u->n; i++) {
        buf_append_str(out, " (");
        describe_selector(&u->selectors[i], out);
        buf_put_u8(out, ')');
    }
}
