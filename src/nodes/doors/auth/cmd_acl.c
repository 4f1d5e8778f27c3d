/* Implements the ACL command, with Redis' subcommands and error texts (docs/users.md). Subcommands that read or change
 * the user table go through the leader of group 0 (nodes/access/acl_update.h). */
#include "nodes/doors/auth/access_check.h"

#include "nodes/access/acl_update.h"
#include "nodes/doors/auth/audit.h"
#include "utils/alloc.h"

#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

/* --- Showing users */

/* Appends the tokens of `list` as a RESP array, each without its first `skip` bytes. */
static void put_tokens(struct buf *out, slice_t list, size_t skip)
{
    uint32_t n = 0;
    slice_t rest = list, w;
    while (access_next_token(&rest).len > 0) {
        n++;
    }
    resp_array(out, n);
    while ((w = access_next_token(&list)).len > 0) {
        resp_bulk(out, slice_of(w.ptr + skip, w.len - skip));
    }
}

/* The last field, "databases", is shown only if the selector lacks one. */
static uint32_t count_fields(const struct access_selector *s)
{
    return s->databases == EVERY_DATABASE ? 3 : 4;
}

static void put_selector(struct buf *out, const struct access_selector *s)
{
    static const struct {
        const char *name;
        void (*put)(const struct access_selector *s, struct buf *out);
    } fields[] = {{"commands", access_put_commands},
                  {"keys", access_put_keys},
                  {"channels", access_put_channels},
                  {"databases", access_put_databases}};
    for (size_t i = 0; i < count_fields(s); i++) {
        struct buf text = {0};
        fields[i].put(s, &text);
        resp_bulk_str(out, fields[i].name);
        resp_bulk(out, buf_slice(&text));
        buf_fini(&text);
    }
}

static void put_user(struct buf *out, const struct access_user *u)
{
    resp_map(out, 3 + count_fields(&u->selectors[0]));
    resp_bulk_str(out, "flags");
    resp_set(out, 1u + u->nopass + u->is_worker);
    resp_bulk_str(out, u->on ? "on" : "off");
    if (u->nopass) {
        resp_bulk_str(out, "nopass");
    }
    if (u->is_worker) {
        resp_bulk_str(out, "worker");
    }
    resp_bulk_str(out, "passwords");
    put_tokens(out, buf_slice(&u->passwords), 1);
    put_selector(out, &u->selectors[0]);
    resp_bulk_str(out, "selectors");
    resp_array(out, u->n - 1);
    for (uint32_t i = 1; i < u->n; i++) {
        resp_map(out, count_fields(&u->selectors[i]));
        put_selector(out, &u->selectors[i]);
    }
}

/* Parses a user's rules into *u as they apply on this node: if REQUIREPASS is set, user default needs a password
 * whatever the replicated user table says. */
static void parse_effective_user(const struct node *n, slice_t name, slice_t line, struct access_user *u)
{
    access_user_init(u);
    access_user_parse(u, line, NULL);
    u->nopass = u->nopass && !(slice_eq(name, SLICE_LIT("default")) && n->opt.requirepass[0] != '\0');
}

/* The values of acl_update.what. The order matters: those up to RECORD_FILE do not change the users. */
enum { SHOW_USER, SHOW_USERS, SHOW_LIST, SAVE_FILE, RECORD_FILE, SET_USER, DELETE_USERS, LOAD_FILE };

static void put_file(const struct access_table *t, struct buf *out)
{
    for (uint32_t i = 0; i < t->n; i++) {
        buf_append_str(out, "user ");
        buf_append_slice(out, buf_slice(&t->rows[i].name));
        buf_put_u8(out, ' ');
        buf_append_slice(out, access_row_rules(&t->rows[i]));
        buf_put_u8(out, '\n');
    }
}

static void put_list(const struct node *n, const struct access_table *t, bool names_only, struct buf *out)
{
    resp_array(out, t->n);
    for (uint32_t i = 0; i < t->n; i++) {
        slice_t name = buf_slice(&t->rows[i].name);
        struct access_user u;
        struct buf line = {0};
        parse_effective_user(n, name, access_row_rules(&t->rows[i]), &u);
        buf_append_str(&line, "user ");
        buf_append_slice(&line, name);
        buf_put_u8(&line, ' ');
        access_user_describe(&u, &line);
        resp_bulk(out, names_only ? name : buf_slice(&line));
        access_user_fini(&u);
        buf_fini(&line);
    }
}

static void reply(struct node *n, const struct acl_update *e, slice_t resp3)
{
    struct conn *c = conn_find(n, e->conn);
    if (c != NULL) {
        conn_reply(n, c, e->slot, resp3);
    }
}

static void put_users_reply(struct node *n, struct acl_update *e, struct buf *out)
{
    struct access_table *t = &e->change.table;
    struct reader r = reader_of(buf_slice(&e->change.args));
    slice_t name = reader_bytes(&r);
    if (access_table_find(t, SLICE_LIT("default")) == NULL) {
        access_table_put(t, SLICE_LIT("default"), slice_str(access_default_line));
    }
    const struct access_row *row = access_table_find(t, name);
    if (e->what != SHOW_USER) {
        put_list(n, t, e->what == SHOW_USERS, out);
    } else if (row == NULL) {
        resp_null(out);
    } else {
        struct access_user u;
        parse_effective_user(n, name, access_row_rules(row), &u);
        put_user(out, &u);
        access_user_fini(&u);
    }
}

/* --- Reading and writing ACL_FILE on a worker thread */

struct acl_file_job {
    conn_id_t conn;
    uint64_t slot;
    const struct node_acl_file *file;
    bool writes, ok;
    struct buf text, why, who, command;
};

static void file_work(void *what)
{
    struct acl_file_job *f = what;
    f->ok = f->writes ? f->file->write(f->file->path, buf_slice(&f->text), &f->why)
                      : f->file->read(f->file->path, &f->text, &f->why);
}

static void file_discard(void *what)
{
    struct acl_file_job *f = what;
    sodium_memzero(f->text.ptr, f->text.len);
    buf_fini(&f->text);
    buf_fini(&f->why);
    buf_fini(&f->who);
    buf_fini(&f->command);
    free(f);
}

static void update_done(struct node *n, struct acl_update *e, slice_t error);

static void load_text(struct node *n, struct acl_file_job *f)
{
    struct acl_update *e = acl_update_new(n, update_done);
    e->change.kind = CHANGE_ALL;
    e->what = LOAD_FILE;
    e->conn = f->conn;
    e->slot = f->slot;
    buf_swap(&e->audit_user, &f->who);
    buf_swap(&e->audit_text, &f->command);
    buf_append_str(&e->change.file, f->file->path);
    buf_put_bytes(&e->change.args, buf_slice(&f->text));
    acl_update_start(n, e);
}

static void file_done(struct node *n, void *what)
{
    struct acl_file_job *f = what;
    struct conn *c = conn_find(n, f->conn);
    struct buf out = {0};
    if (!f->ok && f->writes) {
        resp_error(&out, "ERR", "There was an error trying to save the ACLs: %.*s", (int)f->why.len,
                   (const char *)f->why.ptr);
    } else if (!f->ok) {
        resp_error(&out, "ERR", "Error loading ACLs, opening file '%s': %.*s", f->file->path, (int)f->why.len,
                   (const char *)f->why.ptr);
    } else if (f->writes && n->cluster_version < FEATURE_REVOKED_PASSWORDS) {
        resp_simple(&out, "OK");
    } else if (f->writes) {
        struct acl_update *e = acl_update_for_saved_file(n, buf_slice(&f->text), update_done);
        e->what = RECORD_FILE;
        e->conn = f->conn;
        e->slot = f->slot;
        acl_update_start(n, e);
    } else {
        load_text(n, f);
    }
    if (!f->ok && !f->writes) {
        audit_write(n, buf_slice(&out), buf_slice(&f->who), buf_slice(&f->command));
    }
    if (out.len > 0 && c != NULL) {
        conn_reply(n, c, f->slot, buf_slice(&out));
    }
    buf_fini(&out);
}

static struct acl_file_job *file_begin(struct node *n, conn_id_t conn, uint64_t slot)
{
    struct acl_file_job *f = xcalloc(1, sizeof *f);
    *f = (struct acl_file_job){.conn = conn, .slot = slot, .file = n->opt.acl_file};
    node_work(n, &(struct node_work){file_work, file_done, file_discard}, f);
    return f;
}

/* --- Subcommands that go through the leader of group 0 */

static void put_reply(struct node *n, struct acl_update *e, struct buf *out)
{
    if (e->what <= SHOW_LIST) {
        put_users_reply(n, e, out);
    } else if (e->what == DELETE_USERS) {
        resp_u64(out, e->change.dropped);
    } else {
        resp_simple(out, "OK");
    }
}

static void update_done(struct node *n, struct acl_update *e, slice_t error)
{
    struct buf out = {0};
    buf_append_slice(&out, error);
    if (error.len == 0 && e->what == SAVE_FILE) {
        struct acl_file_job *f = file_begin(n, e->conn, e->slot);
        f->writes = true;
        put_file(&e->change.table, &f->text);
        return;
    }
    if (error.len == 0) {
        access_node(n)->file_is_accepted |= e->what == RECORD_FILE || e->what == LOAD_FILE;
        put_reply(n, e, &out);
    }
    if (e->what > RECORD_FILE) {
        audit_write(n, buf_slice(&out), buf_slice(&e->audit_user), buf_slice(&e->audit_text));
    }
    reply(n, e, buf_slice(&out));
    buf_fini(&out);
}

static void start_update(struct call *c, int what, enum change_kind kind)
{
    struct acl_update *e = acl_update_new(c->n, update_done);
    e->what = what;
    e->read_only = what <= SAVE_FILE;
    e->change.kind = kind;
    e->conn = c->conn->id;
    e->slot = c->slot;
    for (uint32_t i = 2; i < c->argc; i++) {
        buf_put_bytes(&e->change.args, c->argv[i]);
    }
    audit_who(&e->audit_user, c->conn);
    audit_what(&e->audit_text, c);
    c->later = true;
    acl_update_start(c->n, e);
}

static void acl_getuser(struct call *c)
{
    start_update(c, SHOW_USER, CHANGE_SET);
}
static void acl_users(struct call *c)
{
    start_update(c, SHOW_USERS, CHANGE_SET);
}
static void acl_list(struct call *c)
{
    start_update(c, SHOW_LIST, CHANGE_SET);
}

/* Returns true if a rule of user default may be meant to revoke REQUIREPASS, which only the settings can do. */
static bool revokes_requirepass(const struct node *n, slice_t rule)
{
    bool removes = rule.len > 0 && rule.ptr[0] == '<';
    return slice_ieq(rule, "resetpass") || slice_ieq(rule, "reset") || (rule.len > 0 && rule.ptr[0] == '!') ||
           (removes && login_is_requirepass(n, slice_of(rule.ptr + 1, rule.len - 1)));
}

static void acl_setuser(struct call *c)
{
    bool has_requirepass = c->n->opt.requirepass[0] != '\0' && slice_eq(c->argv[2], SLICE_LIT("default"));
    for (uint32_t i = 3; i < c->argc && has_requirepass; i++) {
        if (revokes_requirepass(c->n, c->argv[i])) {
            call_error(c, "ERR",
                       "REQUIREPASS would remain a password of user default, so nothing was changed: change that "
                       "setting on all nodes, use the rule off, or remove another password with <password");
            return;
        }
    }
    start_update(c, SET_USER, CHANGE_SET);
}
static void acl_deluser(struct call *c)
{
    start_update(c, DELETE_USERS, CHANGE_DELETE);
}

static bool refuse_without_file(struct call *c)
{
    if (c->n->opt.acl_file == NULL) {
        call_error(c, "ERR",
                   "This node is not configured to use an ACL file: set ACL_FILE. The cluster stores its users even "
                   "without a file");
    }
    return c->n->opt.acl_file == NULL;
}

static void acl_save(struct call *c)
{
    if (!refuse_without_file(c)) {
        start_update(c, SAVE_FILE, CHANGE_SET);
    }
}

static void acl_load(struct call *c)
{
    if (!refuse_without_file(c)) {
        c->later = true;
        struct acl_file_job *f = file_begin(c->n, c->conn->id, c->slot);
        audit_who(&f->who, c->conn);
        audit_what(&f->command, c);
    }
}

/* --- Subcommands that this node answers by itself */

static void acl_whoami(struct call *c)
{
    resp_bulk(c->reply, buf_slice(&c->conn->account->name));
}

static void acl_cat(struct call *c)
{
    const struct access_catalogue *k = access_node(c->n)->catalogue;
    enum access_category category;
    if (c->argc == 2) {
        resp_array(c->reply, CATEGORY_COUNT);
        for (uint32_t i = 0; i < CATEGORY_COUNT; i++) {
            resp_bulk_str(c->reply, access_category_names[i]);
        }
    } else if (!access_category_find(c->argv[2], &category)) {
        call_error(c, "ERR", "Unknown category '%.*s'", shown_length(c->argv[2]), (const char *)c->argv[2].ptr);
    } else {
        access_put_category(k, category, c->reply);
    }
}

static void acl_genpass(struct call *c)
{
    uint64_t bits = 256;
    if (c->argc == 3 && (!digits_u64(c->argv[2], &bits) || bits == 0 || bits > 4096)) {
        call_error(
            c, "ERR",
            "ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096");
        return;
    }
    uint8_t entropy[64];
    char text[2 * 4096 / 8 + 1];
    for (size_t at = 0; at < sizeof text - 1; at += 2 * sizeof entropy) {
        node_entropy(c->n, entropy, sizeof entropy);
        sodium_bin2hex(text + at, 2 * sizeof entropy + 1, entropy, sizeof entropy);
    }
    resp_bulk(c->reply, slice_of(text, (bits + 3) / 4));
    sodium_memzero(text, sizeof text);
}

static void refuse_dryrun(struct call *c, const struct access_refusal *refusal)
{
    static const char *const object_kinds[] = {
        [ACCESS_NO_DATABASE] = "database", [ACCESS_NO_KEY] = "key", [ACCESS_NO_CHANNEL] = "channel"};
    struct buf text = {0};
    slice_t o = refusal->object;
    if (refusal->verdict == ACCESS_NO_COMMAND) {
        buf_printf(&text, "This user has no permissions to run the '%.*s' command", (int)o.len, (const char *)o.ptr);
    } else if (refusal->verdict == ACCESS_NO_KEY && o.ptr == c->argv[3].ptr) {
        buf_append_str(&text, "This user has no permissions to read every name");
    } else {
        buf_printf(&text, "This user has no permissions to access the '%.*s' %s", shown_length(o), (const char *)o.ptr,
                   object_kinds[refusal->verdict]);
    }
    resp_bulk(c->reply, buf_slice(&text));
    buf_fini(&text);
}

static void acl_dryrun(struct call *c)
{
    const struct access_account *a = access_account(c->n, c->argv[2]);
    const struct access_catalogue *k = access_node(c->n)->catalogue;
    uint32_t number = access_command_id(k, c->argv[3]);
    bool has_sub = number != UINT32_MAX && k->entries[number].subs > 0;
    struct access_refusal refusal;
    if (a == NULL) {
        call_error(c, "ERR", "User '%.*s' not found", shown_length(c->argv[2]), (const char *)c->argv[2].ptr);
    } else if (number == UINT32_MAX ||
               (has_sub && c->argc > 4 && access_subcommand_id(k, number, c->argv[4]) == number)) {
        call_error(c, "ERR", "Command '%.*s' not found", shown_length(c->argv[3]), (const char *)c->argv[3].ptr);
    } else if (!command_arity_ok(k->entries[number].cmd, c->argc - 3)) {
        char name[COMMAND_NAME_MAX + 1];
        command_lower_name(k->entries[number].cmd, name);
        call_error(c, "ERR", "wrong number of arguments for '%s' command", name);
    } else if (access_rights_allow(&a->rights, k, k->entries[number].cmd, c->argv + 3, c->argc - 3, c->conn->db,
                                   &refusal) ||
               access_rights_allow_as_del(&a->rights, k, c->argv + 3, c->argc - 3, c->conn->db, &refusal)) {
        resp_simple(c->reply, "OK");
    } else {
        refuse_dryrun(c, &refusal);
    }
}

static void acl_log(struct call *c)
{
    uint64_t max_entries = 10;
    bool digits = c->argc == 3 && digits_u64(c->argv[2], &max_entries),
         negative = c->argc == 3 && !digits && c->argv[2].len > 1 && c->argv[2].ptr[0] == '-' &&
                    digits_u64(slice_of(c->argv[2].ptr + 1, c->argv[2].len - 1), &max_entries);
    if (c->argc == 3 && slice_ieq(c->argv[2], "RESET")) {
        acl_log_free(c->n->doors);
        resp_simple(c->reply, "OK");
    } else if (c->argc == 3 && !digits && !negative) {
        call_error(c, "ERR", "value is not an integer or out of range");
    } else {
        acl_log_show(c, negative ? 0 : max_entries);
    }
}

static void acl_help(struct call *c);

static const struct sub {
    const char *name;
    uint32_t argc_min, argc_max; /* an argc_max of 0 means no upper limit */
    command_fn fn;
    const char *syntax, *help;
} SUBS[] = {
    {"CAT", 2, 3, acl_cat, "[<category>]",
     "List all commands that belong to <category>, or all command categories\n    when no category is specified."},
    {"DELUSER", 3, 0, acl_deluser, "<username> [<username> ...]", "Delete a list of users."},
    {"DRYRUN", 4, 0, acl_dryrun, "<username> <command> [<arg> ...]",
     "Returns whether the user can execute the given command without executing the command."},
    {"GETUSER", 3, 3, acl_getuser, "<username>", "Get the user's details."},
    {"GENPASS", 2, 3, acl_genpass, "[<bits>]",
     "Generate a secure 256-bit user password. The optional `bits` argument can\n    be used to specify a different "
     "size."},
    {"LIST", 2, 2, acl_list, "", "Show users details in config file format."},
    {"LOAD", 2, 2, acl_load, "", "Reload users from the ACL file."},
    {"LOG", 2, 3, acl_log, "[<count> | RESET]", "Show the ACL log entries."},
    {"SAVE", 2, 2, acl_save, "", "Save the current config to the ACL file."},
    {"SETUSER", 3, 0, acl_setuser, "<username> <attribute> [<attribute> ...]",
     "Create or modify a user with the specified attributes."},
    {"USERS", 2, 2, acl_users, "", "List all the registered usernames."},
    {"WHOAMI", 2, 2, acl_whoami, "", "Return the current connection username."},
    {"HELP", 2, 2, acl_help, "", "Prints this help."},
};
enum { N_SUBS = sizeof SUBS / sizeof SUBS[0] };

static void put_help(struct buf *out, const char *text)
{
    char line[256];
    while (*text != '\0') {
        int n = (int)strcspn(text, "\n");
        snprintf(line, sizeof line, "%.*s", n, text);
        resp_simple(out, line);
        text += n + (text[n] != '\0');
    }
}

static void acl_help(struct call *c)
{
    struct buf lines = {0};
    uint32_t n = 1 + N_SUBS;
    for (uint32_t i = 0; i < N_SUBS; i++) {
        char line[256];
        snprintf(line, sizeof line, "%s%s%s\n    %s", SUBS[i].name, SUBS[i].syntax[0] != '\0' ? " " : "",
                 SUBS[i].syntax, SUBS[i].help);
        n += 1 + (strchr(SUBS[i].help, '\n') != NULL);
        put_help(&lines, line);
    }
    resp_array(c->reply, n);
    resp_simple(c->reply, "ACL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    buf_append_slice(c->reply, buf_slice(&lines));
    buf_fini(&lines);
}

static void handle_acl(struct call *c)
{
    const struct sub *s = SUBS;
    c->skip_audit = true;
    while (s < SUBS + N_SUBS && !slice_ieq(c->argv[1], s->name)) {
        s++;
    }
    if (s == SUBS + N_SUBS) {
        call_error(c, "ERR", "unknown subcommand '%.*s'. Try ACL HELP.", shown_length(c->argv[1]),
                   (const char *)c->argv[1].ptr);
    } else if (c->argc < s->argc_min || (s->argc_max != 0 && c->argc > s->argc_max)) {
        char name[16] = "";
        for (size_t i = 0; s->name[i] != '\0'; i++) {
            name[i] = (char)(s->name[i] + 32);
        }
        call_error(c, "ERR", "wrong number of arguments for 'acl|%s' command", name);
    } else {
        c->skip_audit = s->fn != acl_setuser && s->fn != acl_deluser && s->fn != acl_load;
        s->fn(c);
    }
}

static const struct command ROWS[] = {
    {"ACL", -2, CMD_ADMIN | CMD_AUDITED | CMD_SECRETS, handle_acl, "server",
     "Shows and changes the cluster's users and what they may do.",
     "<SETUSER username [rule ...] | GETUSER username | DELUSER username ... | LIST | USERS | WHOAMI | CAT [category] "
     "| DRYRUN username command [argument ...] | LOG [count | RESET] | "
     "GENPASS [bits] | LOAD | SAVE | HELP>",
     "0.4.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_acl_rows = COMMAND_TABLE(ROWS);
