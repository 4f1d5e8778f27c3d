/* COMMAND, COMMAND INFO, COMMAND DOCS: what redis-cli completes and explains commands from. The arguments of DOCS are made from
 * the one-line syntax in the command table, so that there is one place to change. */
#include "nodes/access/accounts.h"
#include "communication/resp_fields.h"
#include "nodes/doors/metadata/command_metadata.h"
#include "nodes/doors/metadata/command_syntax.h"
#include "nodes/doors/door.h"
#include "utils/glob.h"

/* Returns the entry of "command" or "command|subcommand", or NULL if this cluster has none. */
static const struct access_entry *find_entry(const struct node *n, slice_t name)
{
    const struct access_catalogue *k = access_catalogue_of(n);
    const uint8_t *bar = name.len > 0 ? memchr(name.ptr, '|', name.len) : NULL;
    slice_t command = slice_of(name.ptr, bar != NULL ? (size_t)(bar - name.ptr) : name.len);
    if (command_find(n->doors, command) == NULL) {
        return NULL;
    }
    uint32_t id = access_command_id(k, command);
    uint32_t sub = bar != NULL ? access_subcommand_id(k, id, slice_of(bar + 1, name.len - command.len - 1)) : id;
    return bar == NULL || sub != id ? &k->entries[sub] : NULL;
}

static void put_docs(struct buf *b, const struct access_catalogue *k, const struct access_entry *e)
{
    char name[ENTRY_NAME_MAX];
    struct command_text text = command_text_of(e);
    bool has_arguments = text.syntax[0] != '\0';
    access_entry_name(e, name);
    resp_bulk_str(b, name);
    resp_map(b, (uint32_t)(4 + has_arguments + (e->subs > 0)));
    resp_field_str(b, "summary", text.summary);
    resp_field_str(b, "since", e->cmd->since);
    resp_field_str(b, "group", strcmp(e->cmd->group, "script") == 0 ? "scripting" : e->cmd->group);
    resp_field_str(b, "complexity", e->categories >> CATEGORY_FAST & 1 ? "O(1) or O(log(N)) for each element" : "Depends on the arguments and the data");
    if (has_arguments) {
        resp_bulk_str(b, "arguments");
        /* The KEY of a message is no key of the database. */
        syntax_put_arguments(b, text.syntax, strcmp(e->cmd->group, "queue") != 0 ? command_key_spec_count(e) : 0);
    }
    if (e->subs > 0) {
        resp_bulk_str(b, "subcommands");
        resp_map(b, e->subs);
    }
    for (uint32_t i = 0; i < e->subs; i++) {
        put_docs(b, k, &k->entries[e->first_sub + i]);
    }
}

/* Returns the entry that the i-th name of the call means, or the i-th command if the call names none. */
static const struct access_entry *requested_entry(const struct call *c, uint32_t i)
{
    return c->argc > 2 ? find_entry(c->n, c->argv[2 + i]) : &access_catalogue_of(c->n)->entries[i];
}

static void command_docs(struct call *c)
{
    uint32_t n = c->argc > 2 ? c->argc - 2 : command_count(), known = 0;
    for (uint32_t i = 0; i < n; i++) {
        known += requested_entry(c, i) != NULL;
    }
    resp_map(c->reply, known);
    for (uint32_t i = 0; i < n; i++) {
        const struct access_entry *e = requested_entry(c, i);
        if (e != NULL) {
            put_docs(c->reply, access_catalogue_of(c->n), e);
        }
    }
}

static void command_info(struct call *c)
{
    uint32_t n = c->argc > 2 ? c->argc - 2 : command_count();
    resp_array(c->reply, n);
    for (uint32_t i = 0; i < n; i++) {
        const struct access_entry *e = requested_entry(c, i);
        e != NULL ? command_put_info(c->reply, access_catalogue_of(c->n), e) : resp_null(c->reply);
    }
}

/* FILTERBY ACLCAT category, PATTERN pattern or MODULE module. */
static void command_list_some(struct call *c)
{
    const struct access_catalogue *k = access_node(c->n)->catalogue;
    enum access_category category;
    bool pattern = slice_ieq(c->argv[3], "PATTERN"), module = slice_ieq(c->argv[3], "MODULE");
    struct buf names = {0};
    uint32_t n = 0;
    if (slice_ieq(c->argv[3], "ACLCAT")) {
        access_category_find(c->argv[4], &category) ? access_put_category(k, category, c->reply) : resp_array(c->reply, 0);
        return;
    }
    if (!pattern && !module) {
        call_error(c, "ERR", "syntax error");
        return;
    }
    struct buf lower = {0}; /* Redis ignores the case of the pattern. */
    for (size_t i = 0; i < c->argv[4].len; i++) {
        uint8_t ch = c->argv[4].ptr[i];
        buf_put_u8(&lower, (uint8_t)(ch >= 'A' && ch <= 'Z' ? ch + 32 : ch));
    }
    for (uint32_t i = 0; pattern && i < k->n; i++) {
        char name[ENTRY_NAME_MAX];
        access_entry_name(&k->entries[i], name);
        if (glob_match(buf_slice(&lower), slice_str(name))) {
            resp_bulk_str(&names, name);
            n++;
        }
    }
    resp_array(c->reply, n);
    buf_append_slice(c->reply, buf_slice(&names));
    buf_fini(&names);
    buf_fini(&lower);
}

static void command_list(struct call *c)
{
    if (c->argc == 5 && slice_ieq(c->argv[2], "FILTERBY")) {
        command_list_some(c);
        return;
    }
    if (c->argc > 2) {
        call_error(c, "ERR", "syntax error");
        return;
    }
    const struct access_catalogue *k = access_catalogue_of(c->n);
    resp_array(c->reply, k->n);
    for (uint32_t i = 0; i < k->n; i++) {
        char name[ENTRY_NAME_MAX];
        access_entry_name(&k->entries[i], name);
        resp_bulk_str(c->reply, name);
    }
}

/* Returns the entry of the call that follows GETKEYS. Returns NULL, with an error, unless it is valid and takes keys. */
static const struct access_entry *entry_with_keys(struct call *c)
{
    const struct access_catalogue *k = access_catalogue_of(c->n);
    const struct access_entry *e = command_find(c->n->doors, c->argv[2]) != NULL ? find_entry(c->n, c->argv[2]) : NULL;
    if (e != NULL && e->subs > 0 && c->argc > 3) {
        const struct access_entry *sub = &k->entries[access_subcommand_id(k, (uint32_t)(e - k->entries), c->argv[3])];
        e = sub != e ? sub : NULL;
    }
    if (e == NULL) {
        call_error(c, "ERR", "Invalid command specified");
    } else if (!command_entry_has_names(e)) {
        call_error(c, "ERR", "The command has no key arguments");
    } else if (!command_arity_ok(&(struct command){.arity = command_entry_arity(e)}, c->argc - 2)) {
        call_error(c, "ERR", "Invalid number of arguments specified for command");
    } else {
        return e;
    }
    return NULL;
}

/* Returns true if the range is the key of a STORE option that a later one replaces. */
static bool is_overridden(const struct command *cmd, const slice_t *argv, uint32_t argc, struct name_range run)
{
    const struct name_spec *store = &cmd->names[1];
    return store->kind == NAME_KEY && store->keyword != NULL && run.at > store->first &&
           command_next_names(cmd, argv, argc, &run);
}

/* Of the kind that the command is about: not what a value is fenced by. */
static void command_getkeys(struct call *c)
{
    const struct access_entry *e = entry_with_keys(c);
    if (e == NULL) {
        return;
    }
    const struct command *cmd = e->cmd;
    const slice_t *argv = c->argv + 2;
    bool with_flags = slice_ieq(c->argv[1], "GETKEYSANDFLAGS");
    struct buf names = {0};
    uint32_t n = 0, argc = c->argc - 2;
    for (struct name_range run = {0}; command_next_names(cmd, argv, argc, &run) && run.kind == cmd->names[0].kind;) {
        if (is_overridden(cmd, argv, argc, run)) {
            continue;
        }
        for (uint32_t i = 0; i < run.n; i++, n++) {
            if (with_flags) {
                resp_array(&names, 2);
            }
            resp_bulk(&names, argv[run.at + i * run.step]);
            if (with_flags) {
                command_put_key_flags(&names, e, access_key_need(e, argv, argc, n == 0), n == 0);
            }
        }
    }
    bool needs_keys = !cmd->names[0].has_count || (cmd->exec != NULL && cmd->names[0].kind == NAME_KEY && !(cmd->traits & TRAIT_RUNS_SCRIPT));
    bool needs_sources = cmd->names[1].kind == NAME_KEY && cmd->names[1].has_count;
    if (n < (uint32_t)(needs_keys + needs_sources)) {
        call_error(c, "ERR", "Invalid arguments specified for command");
    } else {
        resp_array(c->reply, n);
        buf_append_slice(c->reply, buf_slice(&names));
    }
    buf_fini(&names);
}

static void put_count(struct call *c)
{
    resp_u64(c->reply, command_count());
}

static void handle_command(struct call *c)
{
    static const struct subcommand_spec subcommands[] = {
        {"info", -2}, {"count", 2}, {"docs", -2}, {"list", -2}, {"getkeys", -3}, {"getkeysandflags", -3}, {"help", 2}, {0}};
    static const command_fn handlers[] = {
        command_info, put_count, command_docs, command_list, command_getkeys, command_getkeys, command_put_help};
    /* The row itself cannot list the subcommands, because COMMAND needs none. */
    const struct command row = {.name = c->cmd->name, .subcommands = subcommands};
    int sub = c->argc > 1 ? command_subcommand(&row, c->argv, c->argc, c->reply) : 0;
    if (sub >= 0) {
        handlers[sub](c);
    }
}

static const struct command ROWS[] = {
    {"COMMAND", -1, CMD_READ, handle_command, "server", "Describes the commands.", "[COUNT | LIST | INFO | DOCS | GETKEYS | GETKEYSANDFLAGS | HELP] [argument ...]",
     "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table command_docs_rows = COMMAND_TABLE(ROWS);
