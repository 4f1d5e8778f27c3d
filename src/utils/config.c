/* Which source of settings wins, flags, and how settings are shown; see config.h. Not responsible for what a value means
 * (config_value.c), for names (config_names.c), for members (config_members.c) or for settings that contradict each other (config_check.c).
 *
 * Sources are read weakest first: defaults, file, environment, flags; a bad value anywhere stops the start, so that a mistake that is hidden today does
 * not surface on the day something else changes. All faults are named at once. */
#include "utils/config_internal.h"

#include "utils/assert.h"
#include "utils/log.h"
#include "utils/settings/redis_conf.h"
#include "utils/text/text.h"

#include <stdio.h>

const struct setting_info setting_table[SETTING_COUNT] = {
#define X(name, type, fallback, min, max, choices, meaning) \
    {#name, SETTING_TYPE_##type, fallback, min, max, choices, meaning},
    CONFIG_TABLE(X)
#undef X
};

static slice_t shown(const struct setting_info *s, slice_t value)
{
    return s->type == SETTING_TYPE_SECRET && value.len > 0 ? SLICE_LIT("***") : value;
}

/* A secret is taken byte by byte, as all nodes and clients have it; but a byte-order mark or a pasted quotation mark in it was hardly meant. */
static void warn_of_unseen(struct loading *l, enum setting s, slice_t secret, const char *where)
{
    for (size_t i = 0, n; i < secret.len; i += n > 0 ? n : 1) {
        uint32_t code = 0;
        n = utf8_at(secret, i, &code);
        if (n > 0 && (text_is_hidden(code) || code == 0xa0 || (code >= 0x2018 && code <= 0x201f))) {
            buf_printf(&l->c->warnings, "%s (%s): the secret contains U+%04X, which is pasted or saved rather than typed\n", setting_table[s].name, where, code);
            return;
        }
    }
}

static bool set_text(struct loading *l, enum setting s, slice_t value, enum setting_source source, const char *where)
{
    const struct setting_info *info = &setting_table[s];
    struct setting_value *v = &l->c->values[s], parsed = {0};
    if (value.len == 0) {
        return true;
    }
    if (!setting_parse(info, value, &parsed)) {
        buf_printf(l->error, "%s=", info->name);
        log_escape_text(l->error, shown(info, value));
        buf_printf(l->error, " (%s): it takes ", where);
        setting_accepts(info, l->error);
        v->bad = true;
        v->source = source;
        v->prefixed = l->prefixed;
        config_suggest(l->c, s, value, l->error);
        return false;
    }
    buf_clear(&v->typed);
    buf_clear(&v->path);
    if (info->type == SETTING_TYPE_CHOICE && !slice_eq(value, setting_choice(info, parsed.number))) {
        slice_t choice = setting_choice(info, parsed.number);
        bool letters = value.len == choice.len && strncasecmp((const char *)value.ptr, (const char *)choice.ptr, choice.len) == 0;
        buf_append_slice(&v->typed, letters ? value : SLICE_NONE); /* 3d04532 took no other words */
        value = choice;
    }
    if (source != FROM_DEFAULT && source == v->source && l->prefixed == v->prefixed && !slice_eq(value, buf_slice(&v->text)) && !v->bad &&
        !(source == FROM_FILE && l->is_from_init[s])) {
        config_refuse_repeat(l, info->name, where);
        v->bad = true;
        return false;
    }
    l->is_from_init[s] = l->in_init_block;
    buf_clear(&v->text);
    buf_append_slice(&v->text, value);
    buf_put_u8(&v->text, 0);
    v->text.len--;
    v->source = source;
    v->prefixed = l->prefixed;
    v->number = parsed.number;
    v->is_bytes = parsed.is_bytes;
    return true;
}

bool config_has_path(const struct loading *l, slice_t path)
{
    struct buf text = {0};
    buf_append_slice(&text, path);
    buf_put_u8(&text, 0);
    bool has = l->in->has_path != NULL && l->in->has_path(l->in->arg, (const char *)text.ptr);
    buf_fini(&text);
    return has;
}

/* ~/data and $HOME/data, where no shell has replaced them. One that is really named so is refused: an earlier start has made it. Appends the path
 * and a zero that len does not count. */
static bool resolve_home(struct loading *l, const char *what, slice_t path, struct buf *out)
{
    static const char *const homes[] = {"~", "$HOME", "${HOME}"};
    const char *home = config_variable(l, "HOME");
    size_t cut = 0;
    for (size_t i = 0; i < sizeof homes / sizeof *homes; i++) {
        size_t n = strlen(homes[i]);
        cut = path.len >= n && memcmp(path.ptr, homes[i], n) == 0 && (path.len == n || path.ptr[n] == '/') ? n : cut;
    }
    if (cut > 0 && config_has_path(l, path)) {
        buf_printf(l->error, "%s=", what);
        log_escape_text(l->error, path);
        buf_append_str(l->error, " is ambiguous, because it exists under just that name: write the whole path, or put ./ before it");
        return false;
    }
    if (cut > 0 && (home == NULL || home[0] == '\0')) {
        buf_printf(l->error, "%s begins with %.*s, but HOME is not set: write the whole path", what, (int)cut, (const char *)path.ptr);
        return false;
    }
    buf_append_str(out, cut > 0 ? home : "");
    buf_append(out, path.ptr + cut, path.len - cut);
    buf_put_u8(out, 0);
    out->len--;
    return true;
}

bool config_set(struct loading *l, enum setting s, slice_t value, enum setting_source source, const char *where)
{
    if (setting_table[s].type != SETTING_TYPE_SECRET && config_may_hold_secret(value)) {
        buf_printf(l->error, "%s=*** (%s) seems to contain a secret: put each setting on its own line, and no login into an address", setting_table[s].name, where);
        return false;
    }
    struct buf path = {0};
    bool is_path = setting_table[s].type == SETTING_TYPE_PATH && value.len > 0;
    bool ok = (!is_path || resolve_home(l, setting_table[s].name, value, &path)) &&
              set_text(l, s, is_path ? buf_slice(&path) : value, source, where) &&
              !config_refuse_ambiguous(l, s, is_path ? buf_slice(&path) : value, where);
    if (ok && setting_table[s].type == SETTING_TYPE_SECRET) {
        warn_of_unseen(l, s, value, where);
    }
    buf_fini(&path);
    return ok;
}

static void set_default(struct config *c, enum setting s)
{
    struct setting_value *v = &c->values[s];
    slice_t text = slice_str(setting_table[s].fallback);
    bool ok = text.len == 0 || setting_parse(&setting_table[s], text, v);
    syn_assert(ok);
    buf_append_slice(&v->text, text);
    buf_put_u8(&v->text, 0);
    v->text.len--;
}

bool config_read_file(struct loading *l, slice_t path, const char *what, struct buf *out)
{
    const char *why = "files cannot be read here";
    struct buf full = {0};
    bool ok = resolve_home(l, what, path, &full);
    if (ok && (l->in->read_file == NULL || !l->in->read_file(l->in->arg, (const char *)full.ptr, out, &why))) {
        buf_printf(l->error, "%s names ", what);
        /* Somebody may have given the secret itself, instead of the name of its file. */
        bool is_shown = strcmp(what, "--config") == 0 && !config_may_hold_secret(path);
        log_escape_text(l->error, is_shown ? buf_slice(&full) : SLICE_LIT("a file that cannot be read"));
        buf_printf(l->error, ": %s", why);
        ok = false;
    }
    buf_fini(&full);
    return ok;
}

void config_wipe(struct buf *secret)
{
    if (secret->ptr != NULL) {
        explicit_bzero(secret->ptr, secret->cap);
    }
    buf_fini(secret);
}

bool config_set_from_file(struct loading *l, enum setting s, slice_t path, enum setting_source source, const char *where)
{
    struct buf contents = {0};
    char what[64];
    snprintf(what, sizeof what, "%s_FILE", setting_table[s].name);
    bool ok = config_read_file(l, path, what, &contents);
    if (ok && contents.len > 0 && memchr(contents.ptr, 0, contents.len) != NULL) {
        struct text_input utf16 = {0};
        struct buf text = {0};
        text_read(&utf16, buf_slice(&contents), true, &text);
        buf_swap(&text, &contents);
        config_wipe(&text);
    }
    if (ok) {
        slice_t rest = slice_of(contents.len > 0 ? (const void *)contents.ptr : "", contents.len), line = SLICE_NONE;
        config_next(&rest, '\n', &line);
        l->is_indirect = true;
        ok = config_set(l, s, line, source, where);
        l->is_indirect = false;
        buf_clear(&l->c->values[s].path);
        ok = ok && resolve_home(l, what, path, &l->c->values[s].path);
    }
    config_wipe(&contents);
    return ok;
}

static bool set_flag(struct loading *l, slice_t name, const char *value)
{
    enum setting s;
    if (setting_find(name, &s)) {
        int len = (int)name.len;
        if (value[0] == '\0') {
            buf_printf(l->error, "--%.*s: a value is missing", len, (const char *)name.ptr);
            return false;
        }
        if (setting_table[s].type == SETTING_TYPE_SECRET) {
            buf_printf(l->error, "--%.*s: every user of this machine can read a secret on the command line; use the environment, the file, or --%.*s-file FILE", len,
                       (const char *)name.ptr, len, (const char *)name.ptr);
            return false;
        }
        return config_set(l, s, slice_str(value), FROM_FLAG, "flag");
    }
    if (setting_find_file(name, &s)) {
        return config_set_from_file(l, s, slice_str(value), FROM_FLAG, "flag");
    }
    if (config_is_removed(name) && value[0] != '\0') {
        return config_check_removed(l, name, slice_str(value), FROM_FLAG, "flag");
    }
    return config_refuse_name(l, name, "--", "flag");
}

static bool find_action(const char *arg, enum config_action *out)
{
    static const struct { const char *flag; enum config_action action; } actions[] = {
        {"--check-config", CONFIG_CHECK}, {"--print-config", CONFIG_PRINT}, {"--help", CONFIG_HELP}, {"-h", CONFIG_HELP}};
    for (size_t i = 0; i < sizeof actions / sizeof *actions; i++) {
        if (strcmp(arg, actions[i].flag) == 0) {
            *out = actions[i].action;
            return true;
        }
    }
    return false;
}

/* Refuses an argument that is not a flag. That is how redis-server takes its configuration file. The
 * argument may also be a secret, so the error gives only its position. */
static void refuse_argument(struct loading *l, const char *arg, int position)
{
    struct buf text = {0};
    const char *why;
    bool readable = l->in->read_file != NULL && l->in->read_file(l->in->arg, arg, &text, &why);
    buf_printf(l->error, "unexpected argument at position %d", position);
    if (readable && redis_conf_find_line(buf_slice(&text)) != 0) {
        buf_append_str(l->error, ": it looks like a redis.conf, which Synaxis does not read; " REDIS_CONF_ADVICE "\n");
    } else if (redis_conf_is_argument(arg)) {
        buf_append_str(l->error, ": pass a file of NAME=value lines with --config; " REDIS_CONF_ADVICE "\n");
    } else {
        buf_append_str(l->error, ": a setting is --name value\n");
    }
    config_wipe(&text);
}

/* All flags; only --config and the actions when `early`, before the weaker sources are read. */
static void load_flags(struct loading *l, bool early)
{
    for (int i = 0; i < l->in->argc; i++) {
        const char *arg = l->in->argv[i], *equals = strchr(arg, '=');
        if (find_action(arg, &l->c->action)) {
            continue;
        }
        if (strncmp(arg, "--", 2) != 0 || arg[2] == '\0') {
            if (!early) {
                refuse_argument(l, arg, i + 1);
            }
            continue;
        }
        slice_t name = slice_of(arg + 2, equals != NULL ? (size_t)(equals - arg - 2) : strlen(arg + 2));
        const char *value = equals != NULL ? equals + 1 : i + 1 < l->in->argc ? l->in->argv[++i] : "";
        if (config_same_name(name, "CONFIG")) {
            if (early) {
                l->file = value;
            } else if (strcmp(value, l->file) != 0) {
                config_refuse_repeat(l, "--config", "flag");
                config_end_fault(l->error);
            }
        } else if (!early && !set_flag(l, name, value)) {
            config_end_fault(l->error);
        }
    }
}

bool config_load(struct config *c, const struct config_input *in, struct buf *error)
{
    struct loading l = {.c = c, .in = in, .error = error};
    memset(c, 0, sizeof *c);
    for (int i = 0; i < SETTING_COUNT; i++) {
        set_default(c, (enum setting)i);
    }
    c->is_gateway = in->is_gateway;
    config_fit_to_memory(&l);
    l.file = config_variable(&l, "SYNAXIS_CONFIG");
    l.file = l.file != NULL && l.file[0] != '\0' ? l.file : NULL;
    load_flags(&l, true);
    if (c->action == CONFIG_HELP) {
        return true;
    }
    config_load_file(&l);
    config_load_environment(&l);
    load_flags(&l, false);
    if (!config_read_members(&l)) {
        config_end_fault(error);
    }
    config_cross_check(c, error);
    if (c->unlisted.len > 0 && (error->len > 0 || c->action == CONFIG_PRINT)) {
        buf_append_slice(error, buf_slice(&c->unlisted));
        config_end_fault(error);
    }
    error->len -= error->len > 0; /* the end of the last line */
    return error->len == 0;
}

void config_fini(struct config *c)
{
    for (int i = 0; i < SETTING_COUNT; i++) {
        config_wipe(&c->values[i].text);
        buf_fini(&c->values[i].typed);
        buf_fini(&c->values[i].path);
    }
    buf_fini(&c->warnings);
    buf_fini(&c->ignored);
    buf_fini(&c->unlisted);
}

uint64_t config_number(const struct config *c, enum setting s)
{
    return c->values[s].number;
}

bool config_is_set(const struct config *c, enum setting s)
{
    return c->values[s].source != FROM_DEFAULT;
}

bool config_is_bytes(const struct config *c, enum setting s)
{
    return c->values[s].is_bytes;
}

const char *config_text(const struct config *c, enum setting s)
{
    return (const char *)c->values[s].text.ptr;
}

const char *setting_computed_default(const struct setting_info *s)
{
    static const char *const phrases[SETTING_COUNT] = {
        [SETTING_PEER_PORT] = "this node's port in CLUSTER_NODES, or 7380 without that list",
        [SETTING_KEYSPACE] = "single in a new cluster, and otherwise the cluster's own value",
        [SETTING_STREAMS_WITH] = "queue in a new cluster, and otherwise the cluster's own value",
        [SETTING_CACHE_MEMORY] = "half of the memory that the machine, the cgroup and ulimit allow, at most 8gb",
        [SETTING_QUEUE_MEMORY] = "a quarter of the spare memory, at most 4gb",
        [SETTING_LOCK_MEMORY] = "a sixteenth of the spare memory, at most 64gb",
        [SETTING_CACHE_SIZE] = "a 32nd of the spare memory, at most 64mb",
        [SETTING_SCRIPT_MEMORY] = "a seventh of the spare memory, from 16mb to 2gb",
        [SETTING_CLIENT_MEMORY] = "a tenth of the spare memory (a fifth on a gateway), from 16mb to 512mb",
        [SETTING_CACHE_LEASE] = "adaptive: normally 400 ms, and up to 2000 ms with client tracking, write-back, a slow "
                                "link or long election timeouts",
    };
    return phrases[s - setting_table];
}

void config_print(const struct config *c, struct buf *out)
{
    static const char *const sources[] = {"default", "file", "environment", "flag"};
    for (int i = 0; i < SETTING_COUNT; i++) {
        const struct setting_value *v = &c->values[i];
        size_t start = out->len;
        buf_printf(out, "%s=", setting_table[i].name);
        log_escape_text(out, shown(&setting_table[i], buf_slice(&v->text)));
        size_t width = out->len - start;
        buf_printf(out, "%*s# %s", (int)(width < 46 ? 46 - width : 1), "", sources[v->source]);
        if (setting_table[i].type == SETTING_TYPE_MS) {
            buf_printf(out, ", %llu ms", (unsigned long long)v->number);
        }
        if (i == SETTING_CACHE_LEASE && v->source == FROM_DEFAULT) {
            buf_append_str(out, " at most; leases are adaptive unless this is set");
        }
        if (i == SETTING_PEER_PORT || i == SETTING_GROUPS || i == SETTING_REPLICATION_FACTOR) {
            bool capped = i == SETTING_REPLICATION_FACTOR && v->number > c->n_members;
            buf_printf(out, ", used: %llu", (unsigned long long)(capped ? c->n_members : v->number));
        }
        buf_append_str(out, "\n");
    }
    for (uint32_t i = 0; i < c->n_members; i++) {
        const struct config_member *m = &c->members[i];
        buf_printf(out, "# %s %s is node %u at %s:%u\n", i == c->self ? "this node" : "peer", m->name, m->id, m->host, m->port);
    }
}

void config_log(const struct config *c, struct buf *out)
{
    size_t start = out->len;
    for (int i = 0; i < SETTING_COUNT; i++) {
        const struct setting_value *v = &c->values[i];
        enum setting_type type = setting_table[i].type;
        if (v->source == FROM_DEFAULT) {
            continue;
        }
        buf_printf(out, "%s%s=", out->len > start ? ", " : "", setting_table[i].name);
        if (type == SETTING_TYPE_MS || type == SETTING_TYPE_BYTES || type == SETTING_TYPE_CAPACITY) {
            buf_printf(out, "%llu %s", (unsigned long long)v->number, type == SETTING_TYPE_MS ? "ms" : type == SETTING_TYPE_BYTES || v->is_bytes ? "bytes" : "entries");
        } else {
            buf_append_slice(out, shown(&setting_table[i], buf_slice(&v->text)));
        }
    }
    buf_append_str(out, out->len > start ? "" : "all have their defaults");
}

void config_append_flag(const char *name, struct buf *out)
{
    buf_append_str(out, "--");
    for (; *name != '\0'; name++) {
        buf_put_u8(out, (uint8_t)(*name == '_' ? '-' : *name >= 'A' && *name <= 'Z' ? *name + 32 : *name));
    }
}

void config_help(struct buf *out)
{
    buf_append_str(out,
                   "Usage: synaxis server [--config FILE] [--name value]...\n"
                   "       synaxis gateway [--config FILE] [--name value]...\n\n"
                   "Each setting is a flag, an environment variable (NAME or SYNAXIS_NAME) or a line NAME=value of FILE.\n"
                   "Flags override the environment, which overrides the file. A secret cannot be a flag, so name its file.\n"
                   "Write durations with a unit, because a number that could be meant as seconds is refused.\n\n"
                   "  --config FILE     read settings from FILE (also SYNAXIS_CONFIG)\n"
                   "  --check-config    check all settings and exit\n"
                   "  --print-config    print all settings and where they came from, and exit\n"
                   "  --help            print this and exit\n\n");
    for (int i = 0; i < SETTING_COUNT; i++) {
        const struct setting_info *s = &setting_table[i];
        buf_append_str(out, "  ");
        config_append_flag(s->name, out);
        buf_append_str(out, s->type == SETTING_TYPE_SECRET ? "-file FILE   (" : "   (");
        const char *computed = setting_computed_default(s);
        buf_printf(out, "%s, default %s)\n      %s\n      Takes ", s->name,
                   computed != NULL ? computed : s->fallback[0] != '\0' ? s->fallback : "none", s->meaning);
        setting_accepts(s, out);
        buf_append_str(out, ".\n");
    }
}
