/* Compiles a user's rules, and checks commands against them (rights.h). The semantics are those of Redis: rules apply
 * in order, a category covers the subcommands that belong to it, and a command covers all of its subcommands. */
#include "nodes/replicated/access/rights.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/database.h"
#include "utils/glob.h"
#include "utils/mutant.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

/* A key pattern, with the permissions that it grants. */
struct pattern {
    slice_t text;
    uint8_t permissions; /* access_need bits */
};
/* A rule such as +select|0, which allows a command only with one particular first argument. */
struct first_argument {
    uint32_t command;
    slice_t arg;
};

/* The compiled form of one selector. `commands` has one bit for each ID in the catalogue. */
struct rights_selector {
    uint64_t commands[RIGHTS_WORDS];
    bool all_keys, all_channels;
    bool denies_delex; /* The last rule that names DELEX denies it. */
    uint32_t databases;
    uint32_t n_keys, n_channels, n_first_args;
    struct pattern *keys;
    slice_t *channels;
    struct first_argument *first_args; /* rules that allow a command only with a given first argument */
};

/* --- Compiling */

static void set_bit(struct rights_selector *s, uint32_t number, bool allow)
{
    uint64_t bit = 1ull << number % 64;
    s->commands[number / 64] = allow ? s->commands[number / 64] | bit : s->commands[number / 64] & ~bit;
}

static bool has_bit(const struct rights_selector *s, uint32_t number)
{
    return s->commands[number / 64] >> number % 64 & 1;
}

static void drop_first_args(struct rights_selector *s, uint32_t command)
{
    uint32_t n_left = 0;
    for (uint32_t i = 0; i < s->n_first_args; i++) {
        if (s->first_args[i].command != command) {
            s->first_args[n_left++] = s->first_args[i];
        }
    }
    s->n_first_args = n_left;
}

static void apply_category(struct rights_selector *s, const struct access_catalogue *c, slice_t name, bool allow)
{
    enum access_category category;
    for (uint32_t i = 0; access_category_find(name, &category) && i < c->n; i++) {
        if ((allow ? c->entries[i].categories : c->entries[i].denied_by) >> category & 1) {
            set_bit(s, i, allow);
            drop_first_args(s, i);
        }
    }
}

static void apply_command(struct rights_selector *s, const struct access_catalogue *c, slice_t name, bool allow)
{
    const uint8_t *bar = memchr(name.ptr, '|', name.len);
    uint32_t number = access_command_id(c, slice_of(name.ptr, bar != NULL ? (size_t)(bar - name.ptr) : name.len));
    if (number == UINT32_MAX) {
        return; /* The rule comes from a release that knows more commands. */
    }
    const struct access_entry *e = &c->entries[number];
    if (bar == NULL) {
        s->denies_delex = slice_ieq(name, "DELEX") ? !allow : s->denies_delex;
        set_bit(s, number, allow);
        for (uint32_t i = e->first_sub; i < e->first_sub + e->subs; i++) {
            set_bit(s, i, allow && (has_bit(s, i) || !access_controls_scripts(name, c->entries[i].sub)));
        }
        drop_first_args(s, number);
        return;
    }
    slice_t suffix = slice_of(bar + 1, name.len - (size_t)(bar + 1 - name.ptr));
    uint32_t sub = access_subcommand_id(c, number, suffix);
    if (sub != number) {
        set_bit(s, sub, allow);
    } else if (allow && e->subs == 0) {
        s->first_args[s->n_first_args++] = (struct first_argument){number, suffix};
    }
}

static uint32_t count_tokens(const struct buf *list)
{
    uint32_t n = 0;
    for (size_t i = 0; i < list->len; i++) {
        n += list->ptr[i] == ' ';
    }
    return n;
}

static void *alloc_items(size_t n, size_t size)
{
    void *p = xcalloc(n + 1, size);
    return p;
}

static void compile_patterns(struct rights_selector *s, slice_t keys, slice_t channels)
{
    slice_t w;
    while ((w = access_next_token(&keys)).len > 0) {
        size_t at = (size_t)((const uint8_t *)memchr(w.ptr, '~', w.len) - w.ptr) + 1;
        uint8_t permissions = at == 1 ? NEED_READ | NEED_WRITE : w.ptr[1] == 'R' ? NEED_READ : NEED_WRITE;
        s->keys[s->n_keys++] = (struct pattern){slice_of(w.ptr + at, w.len - at), permissions};
    }
    while ((w = access_next_token(&channels)).len > 0) {
        s->channels[s->n_channels++] = slice_of(w.ptr + 1, w.len - 1);
    }
}

/* Appends `list` to `text` and returns the copy. The space must have been reserved, so that earlier copies do not
 * move. */
static slice_t copy_into(struct buf *text, const struct buf *list)
{
    uint8_t *at = text->ptr + text->len;
    buf_append_slice(text, buf_slice(list));
    return slice_of(at, list->len);
}

static void compile_selector(struct access_rights *r, struct rights_selector *to, const struct access_selector *s,
                             const struct access_catalogue *c)
{
    to->databases = s->databases;
    to->all_keys = s->all_keys;
    to->all_channels = s->all_channels;
    to->keys = alloc_items(count_tokens(&s->keys), sizeof *to->keys);
    to->channels = alloc_items(count_tokens(&s->channels), sizeof *to->channels);
    to->first_args = alloc_items(count_tokens(&s->rules), sizeof *to->first_args);
    slice_t keys = copy_into(&r->text, &s->keys), channels = copy_into(&r->text, &s->channels),
            rules = copy_into(&r->text, &s->rules), w;
    compile_patterns(to, keys, channels);
    memset(to->commands, s->all_commands ? 0xff : 0, sizeof to->commands);
    while ((w = access_next_token(&rules)).len > 1) {
        slice_t name = slice_of(w.ptr + 1, w.len - 1);
        bool allow = w.ptr[0] == '+', category = name.ptr[0] == '@';
        category ? apply_category(to, c, slice_of(name.ptr + 1, name.len - 1), allow)
                 : apply_command(to, c, name, allow);
    }
}

void access_rights_compile(struct access_rights *r, const struct access_user *u, const struct access_catalogue *c)
{
    *r = (struct access_rights){.n = u->n, .selectors = alloc_items(u->n, sizeof *r->selectors)};
    r->is_confined = access_user_is_confined(u);
    size_t bytes = 0;
    for (uint32_t i = 0; i < u->n; i++) {
        bytes += u->selectors[i].keys.len + u->selectors[i].channels.len + u->selectors[i].rules.len;
        r->all = r->all || (u->selectors[i].all_keys && u->selectors[i].all_channels && u->selectors[i].all_commands &&
                            u->selectors[i].rules.len == 0 && u->selectors[i].databases == EVERY_DATABASE);
    }
    buf_reserve(&r->text, bytes + 1); /* The selectors point into this buffer, so it must never move. */
    for (uint32_t i = 0; i < u->n; i++) {
        compile_selector(r, &r->selectors[i], &u->selectors[i], c);
    }
}

void access_rights_fini(struct access_rights *r)
{
    for (uint32_t i = 0; i < r->n; i++) {
        free(r->selectors[i].keys);
        free(r->selectors[i].channels);
        free(r->selectors[i].first_args);
    }
    free(r->selectors);
    buf_fini(&r->text);
    *r = (struct access_rights){0};
}

/* --- Checking */

/* Returns true if a key pattern matches a name. A name in a database other than 0 has a prefix: {db#3}x is x in
 * database 3. Only the pattern * and patterns that spell out the prefix match such a name, so that no other pattern
 * matches the prefix by accident. */
static bool pattern_matches(slice_t pattern, slice_t name)
{
    uint32_t database = database_of(name);
    if (database != 0 && database_of(pattern) != database && !slice_eq(pattern, SLICE_LIT("*"))) {
        return false;
    }
    return glob_match(pattern, name);
}

static bool reads_every_name(const struct rights_selector *s)
{
    bool all = s->all_keys;
    for (uint32_t i = 0; i < s->n_keys; i++) {
        all = all || ((s->keys[i].permissions & NEED_READ) && slice_eq(s->keys[i].text, SLICE_LIT("*")));
    }
    return all;
}

static bool allows_name(const struct rights_selector *s, slice_t name, uint8_t need)
{
    for (uint32_t i = 0; i < s->n_keys; i++) {
        if ((s->keys[i].permissions & need) == need && pattern_matches(s->keys[i].text, name)) {
            return true;
        }
    }
    return false;
}

/* Returns true if the selector allows a channel. As in Redis, the pattern of a PSUBSCRIBE must equal an allowed
 * pattern; it is not enough that an allowed pattern covers it. */
static bool allows_channel(const struct rights_selector *s, slice_t name, bool pattern)
{
    for (uint32_t i = 0; i < s->n_channels; i++) {
        if (pattern ? slice_eq(s->channels[i], name) : glob_match(s->channels[i], name)) {
            return true;
        }
    }
    return false;
}

static bool allows_first_arg(const struct rights_selector *s, uint32_t command, const slice_t *argv, uint32_t argc)
{
    for (uint32_t i = 0; i < s->n_first_args && argc > 1; i++) {
        const struct first_argument *f = &s->first_args[i];
        if (f->command == command && f->arg.len == argv[1].len &&
            strncasecmp((const char *)f->arg.ptr, (const char *)argv[1].ptr, f->arg.len) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns true for SET with the GET option, which returns the old value and so needs read permission. The options are
 * not parsed: any argument after the value that equals GET counts. */
static bool is_set_with_get(const struct command *cmd, const slice_t *argv, uint32_t argc)
{
    for (uint32_t i = 3; i < argc && strcmp(cmd->name, "SET") == 0; i++) {
        if (slice_ieq(argv[i], "GET")) {
            return true;
        }
    }
    return false;
}

/* Returns true for a BITFIELD command whose operations are all GET, so that it needs no write permission. */
static bool is_bitfield_read(const struct command *cmd, const slice_t *argv, uint32_t argc)
{
    bool reads = strcmp(cmd->name, "BITFIELD") == 0;
    for (uint32_t i = 2; i < argc && reads; i += slice_ieq(argv[i], "GET") ? 3 : 2) {
        reads = slice_ieq(argv[i], "GET") || slice_ieq(argv[i], "OVERFLOW");
    }
    return reads;
}

uint8_t access_key_need(const struct access_entry *e, const slice_t *argv, uint32_t argc, bool is_first)
{
    if (is_bitfield_read(e->cmd, argv, argc)) {
        return NEED_READ;
    }
    return (is_first ? e->first_need : e->rest_need) | (is_set_with_get(e->cmd, argv, argc) ? NEED_READ : 0);
}

/* Returns true for SORT with a BY or GET pattern, which reads keys whose names depend on the data. */
static bool is_sort_with_pattern(const struct command *cmd, const slice_t *argv, uint32_t argc)
{
    bool sorts = strcmp(cmd->name, "SORT") == 0 || strcmp(cmd->name, "SORT_RO") == 0;
    for (uint32_t i = 2; i + 1 < argc && sorts; i++) {
        bool takes_pattern = slice_ieq(argv[i], "BY") || slice_ieq(argv[i], "GET");
        if (takes_pattern && argv[i + 1].len > 0 && memchr(argv[i + 1].ptr, '*', argv[i + 1].len) != NULL) {
            return true;
        }
    }
    return false;
}

/* The command that is being checked. */
struct checked_command {
    const struct access_entry *entry; /* the subcommand's entry if there is one, else the command's */
    /* The ID of `entry`, and the ID of the top-level command. */
    uint32_t number, command;
    const struct command *cmd; /* the definition that will be executed */
    const slice_t *argv;
    uint32_t argc;
    uint32_t databases; /* the set that it needs; left empty for a user who has all */
};

/* The result of checking a command against one selector. */
struct selector_result {
    enum access_verdict why;
    uint32_t at; /* the index of the argument that was denied, or the number of the database */
};

/* Returns true if check `a` got further than check `b`. As in Redis, the selector that got furthest determines the
 * error. */
static bool got_further(struct selector_result a, struct selector_result b)
{
    return a.why > b.why || (a.why == b.why && a.at > b.at);
}

/* Returns the access_need bits for a name in the range `run`; `first` is true for the command's first name. A name of a
 * secondary kind, such as the lock in "SET key value FENCE lock token", is never modified, so it needs only read
 * permission. */
static uint8_t need_of(const struct checked_command *a, const struct name_range *run, bool first)
{
    return run->kind != a->cmd->names[0].kind ? NEED_READ : access_key_need(a->entry, a->argv, a->argc, first);
}

/* Returns true if the command can reveal any data, so that it requires read permission on every key. */
static bool reveals_all_data(const struct checked_command *a)
{
    return strcmp(a->cmd->name, "CLUSTER.BACKUP") == 0 || strcmp(a->cmd->name, "MONITOR") == 0 ||
           is_sort_with_pattern(a->cmd, a->argv, a->argc);
}

/* Returns how many arguments, from argv[1] on, are channels or patterns that the user must be allowed to use. */
static uint32_t count_channels(const struct command *cmd, uint32_t argc)
{
    if (cmd->group == NULL || strcmp(cmd->group, "pubsub") != 0 || argc < 2) {
        return 0;
    }
    bool subscribes = strstr(cmd->name, "SUBSCRIBE") != NULL && strstr(cmd->name, "UNSUBSCRIBE") == NULL;
    return subscribes ? argc - 1 : strstr(cmd->name, "PUBLISH") != NULL;
}

/* Returns the set with the database of this number. It is empty for other text, which the commands refuse. */
static uint32_t numbered_database(slice_t text)
{
    uint32_t number;
    return database_number(text, &number) ? 1u << number : 0;
}

uint32_t access_channel_database(slice_t channel)
{
    size_t at = strlen("__keyspace@");
    if (channel.len <= at ||
        (memcmp(channel.ptr, "__keyspace@", at) != 0 && memcmp(channel.ptr, "__keyevent@", at) != 0)) {
        return 0;
    }
    const uint8_t *end = memchr(channel.ptr + at, '_', channel.len - at);
    return end != NULL ? numbered_database(slice_of(channel.ptr + at, (size_t)(end - channel.ptr) - at)) : 0;
}

/* Returns the set with the database of a name that is used in `database`. In database 0, {db#3}x is in database 3. */
static uint32_t name_database(uint32_t database, slice_t name)
{
    return 1u << (database != 0 || MUTANT("ACL_DATABASE_PREFIX") ? database : database_of(name));
}

/* Returns the set of databases that SELECT switches to, or that MOVE or COPY writes to. */
static uint32_t target_databases(const struct checked_command *a)
{
    bool moves = strcmp(a->cmd->name, "MOVE") == 0, copies = strcmp(a->cmd->name, "COPY") == 0;
    uint32_t set = strcmp(a->cmd->name, "SELECT") == 0 && a->argc > 1 ? numbered_database(a->argv[1]) : 0, number;
    for (uint32_t i = moves ? 2 : 4; i < a->argc && (moves || copies); i++) {
        set |= database_number(a->argv[i], &number) ? name_database(number, a->argv[moves ? 1 : 2]) : 0;
    }
    return set;
}

/* Returns the set of databases that the command needs if the client has selected `database`. */
static uint32_t needed_databases(const struct checked_command *a, uint32_t database)
{
    enum access_scope scope = a->entry->scope;
    uint32_t set = scope == SCOPE_ALL ? EVERY_DATABASE : 0;
    for (struct name_range run = {0}; command_next_names(a->cmd, a->argv, a->argc, &run);) {
        for (uint32_t i = 0; i < run.n && !run.no_db_prefix; i++) {
            set |= name_database(database, a->argv[run.at + i * run.step]);
        }
    }
    if (scope == SCOPE_SELECTED || (scope == SCOPE_NAMES && set == 0) ||
        is_sort_with_pattern(a->cmd, a->argv, a->argc)) {
        set |= 1u << database;
    }
    for (uint32_t i = count_channels(a->cmd, a->argc); i > 0; i--) {
        set |= access_channel_database(a->argv[i]);
    }
    return set | target_databases(a);
}

static struct selector_result check_selector(const struct rights_selector *s, const struct checked_command *a)
{
    if (!has_bit(s, a->number) && !(a->cmd->flags & CMD_NO_AUTH) &&
        !allows_first_arg(s, a->command, a->argv, a->argc)) {
        return (struct selector_result){ACCESS_NO_COMMAND, 0};
    }
    if (a->databases & ~s->databases) {
        return (struct selector_result){ACCESS_NO_DATABASE, (uint32_t)__builtin_ctz(a->databases & ~s->databases)};
    }
    if (!reads_every_name(s) && reveals_all_data(a)) {
        return (struct selector_result){ACCESS_NO_KEY, 0};
    }
    struct name_range run = {0};
    bool first = true;
    while (!s->all_keys && command_next_names(a->cmd, a->argv, a->argc, &run)) {
        for (uint32_t i = 0; i < run.n; i++, first = false) {
            uint32_t at = run.at + i * run.step;
            if (!allows_name(s, a->argv[at], need_of(a, &run, first)) && (first || !MUTANT("ACL_FIRST_KEY"))) {
                return (struct selector_result){ACCESS_NO_KEY, at};
            }
        }
    }
    uint32_t channels = s->all_channels ? 0 : count_channels(a->cmd, a->argc);
    for (uint32_t i = 1; i <= channels; i++) {
        if (!allows_channel(s, a->argv[i], strcmp(a->cmd->name, "PSUBSCRIBE") == 0)) {
            return (struct selector_result){ACCESS_NO_CHANNEL, i};
        }
    }
    return (struct selector_result){ACCESS_ALLOWED, 0};
}

bool access_rights_allow(const struct access_rights *r, const struct access_catalogue *c, const struct command *cmd,
                         const slice_t *argv, uint32_t argc, uint32_t database, struct access_refusal *out)
{
    out->verdict = ACCESS_ALLOWED;
    if (r->all) {
        return true;
    }
    struct checked_command a = {
        .command = access_command_id(c, slice_str(cmd->name)), .cmd = cmd, .argv = argv, .argc = argc};
    syn_assert(a.command != UINT32_MAX);
    a.number = c->entries[a.command].subs > 0 && argc > 1 ? access_subcommand_id(c, a.command, argv[1]) : a.command;
    a.entry = &c->entries[a.number];
    a.databases = r->is_confined ? needed_databases(&a, database) : 0;
    struct selector_result furthest = {ACCESS_ALLOWED, 0};
    for (uint32_t i = 0; i < r->n; i++) {
        struct selector_result v = check_selector(&r->selectors[i], &a);
        if (v.why == ACCESS_ALLOWED) {
            return true;
        }
        furthest = got_further(v, furthest) ? v : furthest;
    }
    out->verdict = furthest.why;
    if (out->verdict == ACCESS_NO_COMMAND) {
        access_entry_name(a.entry, out->name);
    } else if (out->verdict == ACCESS_NO_DATABASE) {
        snprintf(out->name, sizeof out->name, "%u", furthest.at);
    }
    out->object = out->verdict <= ACCESS_NO_DATABASE ? slice_str(out->name) : argv[furthest.at];
    out->needs_every_database = a.databases == EVERY_DATABASE;
    return false;
}

bool access_rights_allow_as_del(const struct access_rights *r, const struct access_catalogue *c, const slice_t *argv,
                                uint32_t argc, uint32_t database, struct access_refusal *refusal)
{
    if (argc != 4 || !slice_ieq(argv[0], "DELEX") || !slice_ieq(argv[2], "SINCE")) {
        return false;
    }
    const slice_t del[] = {SLICE_LIT("DEL"), argv[1]};
    struct access_refusal less_precise;
    if (!access_rights_allow(r, c, c->entries[access_command_id(c, del[0])].cmd, del, 2, database,
                             refusal->verdict == ACCESS_NO_COMMAND ? refusal : &less_precise)) {
        return false;
    }
    for (uint32_t i = 0; i < r->n; i++) {
        if (r->selectors[i].denies_delex) {
            /* The libraries take a denial of plain "delex" for that of a release that lacks this function. */
            *refusal = (struct access_refusal){.verdict = ACCESS_NO_COMMAND, .object = SLICE_LIT("delex|since")};
            return false;
        }
    }
    return true;
}

bool access_rights_allow_channel(const struct access_rights *r, slice_t name, bool pattern, slice_t source)
{
    bool allowed = r->all;
    for (uint32_t i = 0; i < r->n && !allowed; i++) {
        const struct rights_selector *s = &r->selectors[i];
        allowed =
            !(access_channel_database(source) & ~s->databases) && (s->all_channels || allows_channel(s, name, pattern));
    }
    return allowed;
}

uint32_t access_rights_databases(const struct access_rights *r, uint32_t command)
{
    uint32_t set = r->is_confined ? 0 : EVERY_DATABASE;
    for (uint32_t i = 0; i < r->n; i++) {
        set |= has_bit(&r->selectors[i], command) ? r->selectors[i].databases : 0;
    }
    return set;
}

bool access_rights_read_all(const struct access_rights *r)
{
    bool all = r->all;
    for (uint32_t i = 0; i < r->n; i++) {
        all = all || (reads_every_name(&r->selectors[i]) && r->selectors[i].databases == EVERY_DATABASE);
    }
    return all;
}

/* Returns true for a command in @dangerous that administers or writes. INFO, KEYS and ROLE are in that category too,
 * but do not count, because they only read. Neither do SORT and RESTORE, which write only the keys that they name. */
static bool is_dangerous(const struct access_entry *e)
{
    bool admin = e->categories >> CATEGORY_ADMIN & 1, writes = e->categories >> CATEGORY_WRITE & 1;
    return e->categories >> CATEGORY_DANGEROUS & 1 && (admin || writes) && strcmp(e->cmd->name, "ROLE") != 0 &&
           strcmp(e->cmd->name, "SORT") != 0 && strcmp(e->cmd->name, "RESTORE") != 0;
}

bool access_rights_are_dangerous(const struct access_rights *r, const struct access_catalogue *c)
{
    bool any = false;
    for (const struct rights_selector *s = r->selectors; s < r->selectors + r->n; s++) {
        for (uint32_t i = 0; i < c->n; i++) {
            any = any || (has_bit(s, i) && is_dangerous(&c->entries[i]));
        }
        for (uint32_t i = 0; i < s->n_first_args; i++) {
            any = any || is_dangerous(&c->entries[s->first_args[i].command]);
        }
    }
    return any;
}
