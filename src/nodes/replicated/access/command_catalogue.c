/* Builds the command catalogue (command_catalogue.h). Most ACL categories follow from a command's flags and from its
 * group in COMMAND DOCS. The tables in this file list the exceptions and the subcommands. */
#include "nodes/replicated/access/command_catalogue.h"

#include "communication/resp.h"
#include "nodes/replicated/access/absent_commands.h"
#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"

#include <stdio.h>
#include <strings.h>

#define C(name) (1u << CATEGORY_##name)
#define DANGER (C(ADMIN) | C(DANGEROUS) | C(SLOW))
#define SCRIPTS (C(SCRIPTING) | C(SLOW)) /* the commands that a script calls have their own categories */
#define SORTS (C(LIST) | C(SET) | C(SORTEDSET) | C(SLOW) | C(DANGEROUS))

const char *const access_category_names[CATEGORY_COUNT] = {
#define X(name, text) text,
    ACCESS_CATEGORIES(X)
#undef X
};

/* The category that each command group implies. */
static const struct {
    const char *group;
    uint32_t categories;
} GROUPS[] = {{"string", C(STRING)},
              {"bitmap", C(BITMAP)},
              {"generic", C(KEYSPACE)},
              {"stream", C(STREAM)},
              {"connection", C(CONNECTION)},
              {"script", C(SCRIPTING)},
              {"lock", C(LOCK)},
              {"session", C(LOCK)},
              {"queue", C(QUEUE)},
              {"cache", C(CACHE)},
              {"cluster", C(CLUSTER)},
              {"transactions", C(TRANSACTION)},
              {"list", C(LIST)},
              {"set", C(SET)},
              {"hash", C(HASH)},
              {"sorted-set", C(SORTEDSET)},
              {"hyperloglog", C(HYPERLOGLOG)},
              {"geo", C(GEO)},
              {"server", 0}};

/* Commands whose categories are listed in full here, instead of being derived from their flags and group. Subcommands
 * have categories of their own, in SUBS. */
static const struct {
    const char *name;
    uint32_t categories;
} OVERRIDES[] = {
    {"ACL", C(SLOW)},
    {"CLIENT", C(SLOW)},
    {"CLUSTER", C(SLOW)},
    {"COMMAND", C(SLOW) | C(CONNECTION)},
    {"CONFIG", C(SLOW)},
    {"LATENCY", C(SLOW)},
    {"MEMORY", C(SLOW)},
    {"MODULE", C(SLOW)},
    {"OBJECT", C(SLOW)},
    {"SCRIPT", C(SLOW)},
    {"SENTINEL", C(SLOW)},
    {"SLOWLOG", C(SLOW)},
    {"XGROUP", C(SLOW)},
    {"XINFO", C(SLOW)},
    {"DBSIZE", C(FAST) | C(KEYSPACE) | C(READ)},
    {"FLUSHALL", C(DANGEROUS) | C(KEYSPACE) | C(SLOW) | C(WRITE)},
    {"FLUSHDB", C(DANGEROUS) | C(KEYSPACE) | C(SLOW) | C(WRITE)},
    {"RESTORE", C(DANGEROUS) | C(KEYSPACE) | C(SLOW) | C(WRITE)},
    {"SWAPDB", C(DANGEROUS) | C(FAST) | C(KEYSPACE) | C(WRITE)},
    {"INFO", C(DANGEROUS) | C(SLOW)},
    {"KEYS", C(DANGEROUS) | C(KEYSPACE) | C(READ) | C(SLOW)},
    {"ROLE", C(ADMIN) | C(DANGEROUS) | C(FAST)},
    {"EXPIRETIME", C(FAST) | C(KEYSPACE) | C(READ)},
    {"PEXPIRETIME", C(FAST) | C(KEYSPACE) | C(READ)},
    {"RENAMENX", C(FAST) | C(KEYSPACE) | C(WRITE)},
    {"SORT", SORTS | C(WRITE)},
    {"SORT_RO", SORTS | C(READ)},
    {"MULTI", C(FAST) | C(TRANSACTION)},
    {"DISCARD", C(FAST) | C(TRANSACTION)},
    {"EXEC", C(SLOW) | C(TRANSACTION)},
    {"WATCH", C(FAST) | C(TRANSACTION)},
    {"UNWATCH", C(FAST) | C(TRANSACTION)},
    {"EVAL", SCRIPTS},
    {"EVALSHA", SCRIPTS},
    {"EVAL_RO", SCRIPTS},
    {"EVALSHA_RO", SCRIPTS},
    {"FCALL", SCRIPTS},
    {"FCALL_RO", SCRIPTS},
    {"FUNCTION", C(SLOW)},
    {"SUBSCRIBE", C(PUBSUB) | C(SLOW)},
    {"UNSUBSCRIBE", C(PUBSUB) | C(SLOW)},
    {"PSUBSCRIBE", C(PUBSUB) | C(SLOW)},
    {"PUNSUBSCRIBE", C(PUBSUB) | C(SLOW)},
    {"SSUBSCRIBE", C(PUBSUB) | C(SLOW)},
    {"SUNSUBSCRIBE", C(PUBSUB) | C(SLOW)},
    {"PUBLISH", C(PUBSUB) | C(FAST)},
    {"SPUBLISH", C(PUBSUB) | C(FAST)},
    {"PUBSUB", C(SLOW)},
    {"WAIT", C(CONNECTION) | C(SLOW)},
    {"WAITAOF", C(BLOCKING) | C(CONNECTION) | C(SLOW)},
    {"CACHE.FLUSH", C(CACHE) | C(WRITE) | DANGER},
    /* SESSION.END is dangerous because it can end any client's session, and so release all of its locks. */
    {"SESSION.END", C(DANGEROUS) | C(LOCK) | C(SLOW) | C(WRITE)},
    {"QUEUE.DELETE", C(QUEUE) | C(WRITE) | C(DANGEROUS) | C(SLOW)},
    {"QUEUE.DISCARD", C(QUEUE) | C(WRITE) | C(DANGEROUS) | C(SLOW)},
    {"QUEUE.PURGE", C(QUEUE) | C(WRITE) | C(DANGEROUS) | C(SLOW)},
};

/* The subcommands, as space-separated lists, with their categories. */
static const struct {
    const char *command, *list;
    uint32_t categories;
} SUBS[] = {
    {"ACL", "cat genpass help whoami", C(SLOW)},
    {"ACL", "deluser dryrun getuser list load log save setuser users", DANGER},
    {"CLIENT", "caching getname getredir help id info no-touch reply setinfo setname tracking trackinginfo",
     C(CONNECTION) | C(SLOW)},
    {"CLIENT", "kill list no-evict pause unblock unpause", C(CONNECTION) | DANGER},
    {"CLUSTER", "info keyslot myid nodes shards slots help", C(SLOW)},
    {"COMMAND", "count docs getkeys getkeysandflags help info list", C(CONNECTION) | C(SLOW)},
    {"CONFIG", "get resetstat rewrite set", DANGER},
    {"CONFIG", "help", C(SLOW)},
    {"FUNCTION", "dump help kill list stats", C(SCRIPTING) | C(SLOW)},
    {"FUNCTION", "delete flush load restore", C(SCRIPTING) | C(SLOW) | C(WRITE)},
    {"LATENCY", "doctor graph histogram history latest reset", DANGER},
    {"LATENCY", "help", C(SLOW)},
    {"MEMORY", "doctor help malloc-stats purge stats", C(SLOW)},
    {"MEMORY", "usage", C(READ) | C(SLOW)},
    {"MODULE", "list load loadex unload", DANGER},
    {"MODULE", "help", C(SLOW)},
    {"OBJECT", "encoding freq idletime refcount", C(KEYSPACE) | C(READ) | C(SLOW)},
    {"OBJECT", "help", C(KEYSPACE) | C(SLOW)},
    {"PUBSUB", "channels numpat numsub shardchannels shardnumsub", C(PUBSUB) | C(SLOW)},
    {"PUBSUB", "help", C(SLOW)},
    {"SCRIPT", "debug exists flush help kill load", C(SCRIPTING) | C(SLOW)},
    {"SCRIPT", "allow denied deny", DANGER},
    {"SENTINEL", "ckquorum get-master-addr-by-name master masters myid replicas sentinels slaves",
     C(CONNECTION) | C(SLOW)},
    {"SLOWLOG", "get len reset", DANGER},
    {"SLOWLOG", "help", C(SLOW)},
    {"XGROUP", "create createconsumer delconsumer destroy setid", C(SLOW) | C(STREAM) | C(WRITE)},
    {"XGROUP", "help", C(SLOW) | C(STREAM)},
    {"XINFO", "consumers groups stream", C(READ) | C(SLOW) | C(STREAM)},
    {"XINFO", "help", C(SLOW) | C(STREAM)},
};

enum { NONE = 0, R = NEED_READ, W = NEED_WRITE, RW = R | W };

/* The permissions that commands need on their first key and on their other keys. By default a write command needs W and
 * any other needs R. A consumer needs only read permission on its topic, although it changes its consumer group. SET
 * also needs R if it has the GET option, and BITFIELD needs only R if it only reads (rights.c). */
static const struct {
    const char *names;
    uint8_t first, rest;
} NEEDS[] = {
    {"EXISTS TOUCH TYPE STRLEN XLEN OBJECT MEMORY", NONE, NONE},
    {"INCR DECR INCRBY DECRBY INCRBYFLOAT GETDEL GETEX GETSET SETBIT EVAL EVALSHA FCALL", RW, RW},
    {"LLEN SCARD SISMEMBER HLEN HEXISTS HSTRLEN ZCARD", NONE, NONE},
    {"BITFIELD HINCRBY HINCRBYFLOAT HGETEX HGETDEL ZINCRBY", RW, RW},
    {"LPOP RPOP LMPOP BLPOP BRPOP BLMPOP SPOP ZPOPMIN ZPOPMAX ZMPOP BZPOPMIN BZPOPMAX BZMPOP", RW, RW},
    {"RENAME RENAMENX MOVE LMOVE RPOPLPUSH BLMOVE BRPOPLPUSH SMOVE", RW, W},
    {"COPY SORT GEORADIUS GEORADIUSBYMEMBER", R, W},
    {"PFMERGE", RW, R},
    {"BITOP SINTERSTORE SUNIONSTORE SDIFFSTORE ZINTERSTORE ZUNIONSTORE ZDIFFSTORE ZRANGESTORE GEOSEARCHSTORE", W, R},
    {"XREADGROUP QUEUE.CONSUME QUEUE.ACK QUEUE.NACK QUEUE.EXTEND QUEUE.JOIN QUEUE.LEAVE CACHE.LEASE", R, R},
};

/* The commands without names that a user who is confined to databases may run. Their subcommands in @admin still need
 * every database, unless they are listed themselves. */
static const struct {
    const char *names;
    enum access_scope scope;
} SCOPES[] = {
    {"LOCK.LIST LOCK.WAITGRAPH QUEUE.LIST", SCOPE_SELECTED},
    {"AUTH HELLO PING ECHO QUIT RESET SELECT CLIENT CLIENT|list MULTI EXEC DISCARD UNWATCH WAIT WAITAOF", SCOPE_NONE},
    {"ACL COMMAND CONFIG CONFIG|get INFO LATENCY MODULE ROLE SLOWLOG TIME SCRIPT FUNCTION", SCOPE_NONE},
    {"CACHE.STATS CLUSTER CLUSTER.GROUPS CLUSTER.NODES SENTINEL SESSION.CREATE SESSION.KEEPALIVE", SCOPE_NONE},
    {"PUBLISH SPUBLISH PUBSUB SUBSCRIBE PSUBSCRIBE SSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE", SCOPE_NONE},
};

/* Takes the next item from a space-separated list. Returns false at the end. */
static bool next_item(const char **list, slice_t *item)
{
    size_t n = strcspn(*list, " ");
    *item = slice_of(*list, n);
    *list += n;
    *list += strspn(*list, " ");
    return n > 0;
}

static uint32_t default_categories(const struct command *cmd)
{
    uint32_t c = cmd->flags & CMD_FAST ? C(FAST) : C(SLOW);
    c |= cmd->flags & CMD_READ ? C(READ) : 0;
    c |= cmd->flags & CMD_WRITE ? C(WRITE) : 0;
    c |= cmd->flags & CMD_BLOCKING ? C(BLOCKING) : 0;
    c |= cmd->flags & CMD_ADMIN ? C(ADMIN) | C(DANGEROUS) : 0;
    for (size_t i = 0; i < sizeof GROUPS / sizeof GROUPS[0]; i++) {
        c |= strcmp(cmd->group, GROUPS[i].group) == 0 ? GROUPS[i].categories : 0;
    }
    return c;
}

static uint64_t hash_name(slice_t name)
{
    uint8_t lower[COMMAND_NAME_MAX];
    size_t n = name.len < sizeof lower ? name.len : sizeof lower;
    for (size_t i = 0; i < n; i++) {
        lower[i] = name.ptr[i] | 0x20;
    }
    return hash_bytes(0, slice_of(lower, n));
}

static void index_name(struct access_catalogue *c, uint32_t number)
{
    uint32_t size = 2 * ACCESS_COMMANDS_MAX, at = (uint32_t)hash_name(slice_str(c->entries[number].cmd->name)) % size;
    while (c->by_name[at] != 0) {
        at = (at + 1) % size;
    }
    c->by_name[at] = (uint16_t)(number + 1);
}

static void set_categories(struct access_entry *e, uint32_t categories)
{
    e->categories = e->denied_by = categories;
    /* Synaxis' own administrative commands, which have a dot in their names, are granted only by the categories @admin
     * and @dangerous. denied_by keeps all categories, so -@write still denies CLUSTER.REMOVE. The commands of Redis
     * keep the categories that Redis gives them. */
    if (categories & C(ADMIN) && strchr(e->cmd->name, '.') != NULL) {
        e->categories = C(ADMIN) | C(DANGEROUS);
    }
}

static void add(struct access_catalogue *c, struct access_entry entry, uint32_t categories)
{
    syn_assert(c->n < ACCESS_COMMANDS_MAX);
    struct access_entry *e = &c->entries[c->n++];
    *e = entry;
    e->scope = e->cmd->traits & TRAIT_ALL_DATABASES                          ? SCOPE_ALL
               : e->cmd->traits & (TRAIT_WHOLE_DATABASE | TRAIT_RUNS_SCRIPT) ? SCOPE_SELECTED
               : e->cmd->names[0].kind != 0                                  ? SCOPE_NAMES
                                                                             : SCOPE_ALL;
    set_categories(e, categories);
}

/* Returns the entry of a command that a table in this file names. */
static struct access_entry *entry_named(struct access_catalogue *c, slice_t name)
{
    uint32_t id = access_command_id(c, name);
    syn_assert(id != UINT32_MAX);
    return &c->entries[id];
}

static void apply_exceptions(struct access_catalogue *c)
{
    for (size_t i = 0; i < sizeof OVERRIDES / sizeof OVERRIDES[0]; i++) {
        set_categories(entry_named(c, slice_str(OVERRIDES[i].name)), OVERRIDES[i].categories);
    }
    for (size_t i = 0; i < sizeof NEEDS / sizeof NEEDS[0]; i++) {
        const char *names = NEEDS[i].names;
        for (slice_t name; next_item(&names, &name);) {
            struct access_entry *e = entry_named(c, name);
            e->first_need = NEEDS[i].first;
            e->rest_need = NEEDS[i].rest;
        }
    }
}

static void add_subs(struct access_catalogue *c)
{
    enum { ROWS = sizeof SUBS / sizeof SUBS[0] };
    const struct access_entry *parents[ROWS];
    for (size_t i = 0; i < ROWS; i++) {
        parents[i] = entry_named(c, slice_str(SUBS[i].command));
    }
    for (struct access_entry *e = c->entries, *end = e + c->n; e < end; e++) {
        struct access_entry sub = {.cmd = e->cmd, .first_need = e->first_need, .rest_need = e->rest_need};
        e->first_sub = (uint16_t)c->n;
        for (size_t i = 0; i < ROWS; i++) {
            for (const char *list = SUBS[i].list; parents[i] == e && next_item(&list, &sub.sub); e->subs++) {
                add(c, sub, SUBS[i].categories);
            }
        }
    }
}

static void set_scope(struct access_catalogue *c, slice_t name, enum access_scope scope)
{
    const uint8_t *bar = memchr(name.ptr, '|', name.len);
    size_t len = bar != NULL ? (size_t)(bar - name.ptr) : name.len;
    struct access_entry *e = entry_named(c, slice_of(name.ptr, len));
    e->scope = scope;
    for (struct access_entry *s = c->entries + e->first_sub, *end = s + e->subs; s < end; s++) {
        if (bar != NULL ? slice_eq(s->sub, slice_of(bar + 1, name.len - len - 1)) : !(s->categories & C(ADMIN))) {
            s->scope = scope;
        }
    }
}

struct access_catalogue *access_catalogue_new(void)
{
    struct access_catalogue *c = xcalloc(1, sizeof *c);
    uint32_t commands = command_count();
    for (uint32_t i = 0; i < commands; i++) {
        const struct command *cmd = command_at(i);
        uint8_t need = cmd->flags & CMD_WRITE ? W : R;
        add(c, (struct access_entry){.cmd = cmd, .first_need = need, .rest_need = need}, default_categories(cmd));
        index_name(c, i);
    }
    apply_exceptions(c);
    add_subs(c);
    for (size_t i = 0; i < sizeof SCOPES / sizeof SCOPES[0]; i++) {
        const char *names = SCOPES[i].names;
        for (slice_t name; next_item(&names, &name);) {
            set_scope(c, name, SCOPES[i].scope);
        }
    }
    return c;
}

uint32_t access_command_id(const struct access_catalogue *c, slice_t name)
{
    uint32_t size = 2 * ACCESS_COMMANDS_MAX;
    for (uint32_t at = (uint32_t)hash_name(name) % size; c->by_name[at] != 0; at = (at + 1) % size) {
        if (slice_ieq(name, c->entries[c->by_name[at] - 1].cmd->name)) {
            return c->by_name[at] - 1u;
        }
    }
    return UINT32_MAX;
}

uint32_t access_subcommand_id(const struct access_catalogue *c, uint32_t command, slice_t name)
{
    const struct access_entry *e = &c->entries[command];
    for (uint32_t i = e->first_sub; i < e->first_sub + e->subs; i++) {
        slice_t sub = c->entries[i].sub;
        if (sub.len == name.len && strncasecmp((const char *)sub.ptr, (const char *)name.ptr, sub.len) == 0) {
            return i;
        }
    }
    return command;
}

bool access_controls_scripts(slice_t command, slice_t sub)
{
    return slice_ieq(command, "SCRIPT") &&
           (slice_ieq(sub, "ALLOW") || slice_ieq(sub, "DENIED") || slice_ieq(sub, "DENY"));
}

void access_entry_name(const struct access_entry *e, char *out)
{
    command_lower_name(e->cmd, out);
    size_t n = strlen(out);
    if (e->sub.len > 0) {
        snprintf(out + n, ENTRY_NAME_MAX - n, "|%.*s", (int)e->sub.len, (const char *)e->sub.ptr);
    }
}

bool access_category_find(slice_t name, enum access_category *out)
{
    for (uint32_t i = 0; i < CATEGORY_COUNT; i++) {
        if (slice_ieq(name, access_category_names[i])) {
            *out = (enum access_category)i;
            return true;
        }
    }
    return false;
}

/* Implements access_name_check_fn. As in Redis, if the command in "command|suffix" has no subcommands, the suffix is a
 * required first argument. Such a name is valid only in a rule that allows (+select|0), not in one that denies.
 * A name that only Redis has is valid too, and its rule has no effect. */
static bool is_known(const void *arg, slice_t name, bool adds)
{
    const struct access_catalogue *c = arg;
    enum access_category category;
    if (name.ptr[0] == '@') {
        slice_t bare = slice_of(name.ptr + 1, name.len - 1);
        return access_category_find(bare, &category) || is_absent_category(bare);
    }
    const uint8_t *bar = memchr(name.ptr, '|', name.len);
    slice_t command = slice_of(name.ptr, bar != NULL ? (size_t)(bar - name.ptr) : name.len);
    uint32_t number = access_command_id(c, command);
    bool exists = number != UINT32_MAX || absent_command_reason(command) != NULL;
    if (!exists || bar == NULL) {
        return exists;
    }
    slice_t suffix = slice_of(bar + 1, name.len - (size_t)(bar + 1 - name.ptr));
    if (number != UINT32_MAX && c->entries[number].subs > 0) {
        return access_subcommand_id(c, number, suffix) != number || is_absent_subcommand(name);
    }
    return adds && suffix.len > 0 && memchr(suffix.ptr, '|', suffix.len) == NULL;
}

struct access_name_checker access_name_checker_of(const struct access_catalogue *c)
{
    return (struct access_name_checker){is_known, c};
}

void access_put_category(const struct access_catalogue *c, enum access_category category, struct buf *out)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < c->n; i++) {
        n += c->entries[i].categories >> category & 1;
    }
    resp_array(out, n);
    for (uint32_t i = 0; i < c->n; i++) {
        if (c->entries[i].categories >> category & 1) {
            char name[ENTRY_NAME_MAX];
            access_entry_name(&c->entries[i], name);
            resp_bulk_str(out, name);
        }
    }
}
