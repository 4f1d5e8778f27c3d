/* Implements `synaxis user add`, `list`, `password` and `remove` with the ACL commands. A role is only a list of rules:
 * the cluster stores the rules, not the role's name. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "cli/terminal/prompt.h"
#include "communication/resp_fields.h"
#include "utils/array.h"

#include <stdlib.h>

/* Drivers send HELLO, CLIENT SETINFO, SELECT and PING, wrap pipelines in MULTI, and read INFO when they connect.
 * -@dangerous must follow every category, because @connection includes CLIENT KILL and @read includes KEYS. It also
 * removes INFO, which is therefore granted last. */
#define DRIVER_RULES " +@connection +@transaction -@dangerous +info"

/* docs/users.md lists these rules, and a test compares the two. */
static const struct role {
    const char *name;
    const char *key_prefix; /* precedes each pattern */
    bool has_channels;      /* The patterns also apply to channels. */
    const char *commands;
} ROLES[] = {
    {"app", "~", true, "+@all -@dangerous +info"},
    {"readonly", "%R~", false, "+@read +@cluster" DRIVER_RULES},
    {"locks", "~", false, "+@lock -lock.list -lock.waitgraph" DRIVER_RULES},
    {"producer", "%W~", false, "+queue.publish +queue.publishbatch" DRIVER_RULES},
    {"caller", "~", false, "+queue.publish +queue.publishbatch +queue.state +queue.describe +queue.wait" DRIVER_RULES},
    {"consumer", "%R~", false, "+@queue" DRIVER_RULES},
    {"admin", "~", true, "+@all"},
};

/* A command of any length. It owns its arguments. */
struct acl_command {
    struct buf *args;
    uint32_t n, cap;
};

static void add_argument(struct acl_command *command, const char *prefix, slice_t text)
{
    struct buf *argument = array_push(command->args, command->n, command->cap);
    *argument = (struct buf){0};
    buf_append_str(argument, prefix);
    buf_append_slice(argument, text);
}

/* Removes the next word from `text`, and returns it. Returns an empty slice at the end. */
static slice_t next_word(slice_t *text)
{
    size_t start = 0;
    while (start < text->len && text->ptr[start] == ' ') {
        start++;
    }
    size_t end = start;
    while (end < text->len && text->ptr[end] != ' ') {
        end++;
    }
    slice_t word = slice_of(text->ptr + start, end - start);
    *text = slice_of(text->ptr + end, text->len - end);
    return word;
}

static void add_words(struct acl_command *command, const char *words)
{
    slice_t rest = slice_str(words);
    for (slice_t word; (word = next_word(&rest)).len > 0;) {
        add_argument(command, "", word);
    }
}

/* Sends the command, shows its reply, and frees it. */
static int send_command(struct cli *c, struct resp_client *client, struct acl_command *command)
{
    slice_t reply, *argv = xcalloc(command->n, sizeof *argv);
    for (uint32_t i = 0; i < command->n; i++) {
        argv[i] = buf_slice(&command->args[i]);
    }
    int code = cli_ask_on(c, client, argv, command->n, 0, 0, &reply);
    if (code == CLI_OK) {
        cli_show(c, SLICE_LIT("+OK\r\n"));
    }
    for (uint32_t i = 0; i < command->n; i++) {
        buf_fini(&command->args[i]);
    }
    free(command->args);
    free(argv);
    return code;
}

/* Checks that the user exists, or with `must_exist` false, that it does not. ACL SETUSER alone would create a
 * misspelled user, or change an existing one. */
static int check_user(struct cli *c, struct resp_client *client, bool must_exist)
{
    struct words w = {.n = 0};
    slice_t reply;
    words_add(&w, "ACL");
    words_add(&w, "GETUSER");
    words_add(&w, c->argv[0]);
    int code = cli_ask(c, client, &w, 0, &reply);
    if (code != CLI_OK || c->opt.replace || (reply.ptr[0] != '_') == must_exist) {
        return code;
    }
    fprintf(c->err, "synaxis: %s: user '%s' %s\n", c->command->path, c->argv[0],
            must_exist ? "does not exist; synaxis user list shows all users"
                       : "exists already; use --replace, or synaxis user password");
    return CLI_FAILED;
}

/* Reads the new password, and begins `command` with ACL SETUSER, the user, `rules` and that password. On failure the
 * command stays empty. */
static int begin_setuser(struct cli *c, struct acl_command *command, const char *rules)
{
    struct buf password = {0};
    int code = prompt_new_password(c, c->argv[0], &password);
    if (code == CLI_OK) {
        add_words(command, "ACL SETUSER");
        add_argument(command, "", slice_str(c->argv[0]));
        add_words(command, rules);
        add_argument(command, ">", buf_slice(&password));
    }
    buf_fini(&password);
    return code;
}

/* Finds the role that --role names. It is NULL if only --rules is given. Returns false after a usage error. */
static bool find_role(struct cli *c, const struct role **role)
{
    *role = NULL;
    for (size_t i = 0; i < sizeof ROLES / sizeof *ROLES && c->opt.role != NULL; i++) {
        *role = slice_ieq(slice_str(c->opt.role), ROLES[i].name) ? &ROLES[i] : *role;
    }
    if (*role == NULL && (c->opt.role != NULL || c->opt.rules.n == 0 || c->argc > 1)) {
        fputs("synaxis: user add: --role must be one of", c->err);
        for (size_t i = 0; i < sizeof ROLES / sizeof *ROLES; i++) {
            fprintf(c->err, "%s %s", i > 0 ? "," : "", ROLES[i].name);
        }
        fputs("; or give only --rules, without patterns\n", c->err);
        return false;
    }
    if (*role != NULL && strcmp((*role)->name, "admin") == 0 && c->argc > 1) {
        fputs("synaxis: user add: an admin can change its own rules, so patterns cannot restrict it\n", c->err);
        return false;
    }
    return true;
}

static void add_role(const struct cli *c, const struct role *role, struct acl_command *command)
{
    for (int i = 1; i < c->argc || i == 1; i++) {
        slice_t pattern = slice_str(i < c->argc ? c->argv[i] : "*");
        add_argument(command, role->key_prefix, pattern);
        if (role->has_channels) {
            add_argument(command, "&", pattern);
        }
    }
    add_words(command, role->commands);
}

/* Returns false after a usage error if the user could reach more than the database that the command line names. */
static bool check_database(struct cli *c, const struct resp_client *client)
{
    const char *mistake = NULL;
    if (c->opt.database == CLI_UNSET && client->endpoints[0].database != 0) {
        mistake = "the address names a database: confine the user to it with --db, or take it out of the address";
    }
    for (uint32_t i = 0; i < c->opt.rules.n && c->opt.database != CLI_UNSET; i++) {
        slice_t rest = slice_str(c->opt.rules.v[i]);
        for (slice_t word; (word = next_word(&rest)).len > 0;) {
            if (word.ptr[0] == '(' || slice_ieq(word, "alldbs") || slice_ieq(word, "resetdbs") ||
                (word.len > 3 && slice_ieq(slice_of(word.ptr, 3), "db="))) {
                mistake = "--db cannot be combined with selectors or other databases: write db=N in --rules instead";
            }
        }
    }
    if (mistake != NULL) {
        fprintf(c->err, "synaxis: user add: %s\n", mistake);
    }
    return mistake == NULL;
}

int cmd_user_add(struct cli *c)
{
    const struct role *role;
    struct resp_client client;
    struct acl_command command = {0};
    int code = find_role(c, &role) ? cli_client(c, &client) : CLI_USAGE;
    if (code != CLI_OK) {
        return code;
    }
    code = check_database(c, &client) ? CLI_OK : CLI_USAGE;
    client.login.database = 0; /* --db is about the new user, and not about this connection. */
    code = code == CLI_OK ? check_user(c, &client, false) : code;
    code = code == CLI_OK ? begin_setuser(c, &command, "reset on") : code;
    if (code == CLI_OK) {
        if (role != NULL) {
            add_role(c, role, &command);
        }
        for (uint32_t i = 0; i < c->opt.rules.n; i++) {
            add_words(&command, c->opt.rules.v[i]);
        }
        if (c->opt.database != CLI_UNSET) {
            add_words(&command, "db=");
            buf_printf(&command.args[command.n - 1], "%u", (unsigned)c->opt.database);
        }
        code = send_command(c, &client, &command);
    }
    resp_client_fini(&client);
    return code;
}

int cmd_user_password(struct cli *c)
{
    struct resp_client client;
    struct acl_command command = {0};
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    code = check_user(c, &client, true);
    code = code == CLI_OK ? begin_setuser(c, &command, c->opt.keep_old ? "" : "resetpass") : code;
    code = code == CLI_OK ? send_command(c, &client, &command) : code;
    resp_client_fini(&client);
    return code;
}

int cmd_user_remove(struct cli *c)
{
    struct resp_client client;
    struct acl_command command = {0};
    if (strcmp(c->argv[0], "default") == 0) {
        fputs("synaxis: user remove: user default cannot be deleted; ACL SETUSER default off disables it\n", c->err);
        return CLI_FAILED;
    }
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    code = check_user(c, &client, true);
    bool is_self = client.login.user != NULL && strcmp(client.login.user, c->argv[0]) == 0;
    if (code == CLI_OK && is_self &&
        !prompt_confirm(c, "You are logged in as this user. Without another admin, nobody can manage the cluster.")) {
        code = CLI_USAGE;
    }
    if (code == CLI_OK) {
        add_words(&command, "ACL DELUSER");
        add_argument(&command, "", slice_str(c->argv[0]));
        code = send_command(c, &client, &command);
    }
    resp_client_fini(&client);
    return code;
}

/* Appends a row for one line of ACL LIST. Password hashes are only counted. */
static void put_user(struct buf *rows, slice_t line)
{
    struct buf rules = {0};
    uint64_t passwords = 0;
    bool nopass = false;
    next_word(&line);
    slice_t name = next_word(&line), state = next_word(&line);
    for (slice_t word; (word = next_word(&line)).len > 0;) {
        if (word.ptr[0] == '#') {
            passwords++;
        } else if (slice_ieq(word, "nopass")) {
            nopass = true;
        } else if (!slice_ieq(word, "resetchannels")) {
            buf_append_str(&rules, rules.len > 0 ? " " : "");
            buf_append_slice(&rules, word);
        }
    }
    resp_map(rows, 5);
    resp_field_bulk(rows, "user", name);
    resp_bulk_str(rows, "enabled");
    resp_bool(rows, slice_ieq(state, "on"));
    resp_bulk_str(rows, "nopass");
    resp_bool(rows, nopass);
    resp_field_u64(rows, "passwords", passwords);
    resp_field_bulk(rows, "rules", buf_slice(&rules));
    buf_fini(&rules);
}

int cmd_user_list(struct cli *c)
{
    struct words w = {.n = 0};
    struct resp_client client;
    struct resp_value list, line;
    slice_t reply = SLICE_NONE;
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    words_add(&w, "ACL");
    words_add(&w, "LIST");
    code = cli_ask(c, &client, &w, 0, &reply);
    struct reader r = reader_of(reply);
    if (code == CLI_OK && resp_next(&r, &list) && list.type == RT_ARRAY) {
        struct buf rows = {0};
        resp_array(&rows, list.count);
        for (uint32_t i = 0; i < list.count && resp_next(&r, &line); i++) {
            put_user(&rows, line.str);
        }
        cli_show(c, buf_slice(&rows));
        buf_fini(&rows);
    } else if (code == CLI_OK) {
        code = cli_refused(c, reply);
    }
    resp_client_fini(&client);
    return code;
}
