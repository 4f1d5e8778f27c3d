/* Builds COMMAND INFO: flags, ACL categories, tips and key specifications (command_metadata.h). The lists of names in
 * this file hold what a row does not say, in the format of word_is_listed(). */
#include "nodes/doors/metadata/command_metadata.h"

#include "communication/resp.h"
#include "nodes/doors/metadata/command_syntax.h"
#include "utils/assert.h"

#include <string.h>

#define SCRIPTS "eval* fcall*"
#define SESSION_STATE "auth discard hello multi quit reset unwatch watch shutdown"
#define WITHOUT_DATA                                                                                                   \
    "acl|* client|* cluster|shards cluster|slots command* config|* echo exec info latency|* monitor role select "      \
    "slowlog|* time " SESSION_STATE
#define NODE_CHANGES "acl|deluser acl|save acl|setuser client|set* config|re* config|set script|flush script|load"
#define SHARD_CHANGES "flushall flushdb function|delete function|flush function|load function|restore memory|purge ping"
#define LATENCY_REPORTS "latency|doctor latency|graph latency|hist* latency|latest"
#define SHARD_REPORTS "function|stats info memory|doctor memory|malloc-stats memory|stats randomkey"

/* What commands do to the keys that they write. By default they update a value. */
#define REMOVES "del unlink"
#define OVERWRITES                                                                                                     \
    "set setex psetex setnx mset* restore rename* copy sort bitop georadius* geosearchstore sdiffstore sinterstore "   \
    "sunionstore zdiffstore zinterstore zunionstore zrangestore"
#define MOVES "lmove blmove rpoplpush brpoplpush smove renamenx"
#define DELETES                                                                                                        \
    "del* unlink getdel rename hdel hgetdel lpop rpop lmpop blpop brpop blmpop lrem ltrim spop srem zpop* zmpop bz* "  \
    "zrem* xdel* xackdel xtrim xautoclaim xgroup|de* " MOVES
#define INSERTS "append setnx msetnx hsetnx linsert lpush* rpush* sadd pfadd pfmerge xgroup|create* " MOVES

/* Tips tell a proxy how to spread a command over several servers, and whether it may compare their replies. */
static const struct {
    const char *tip, *names;
} TIPS[] = {
    {"nondeterministic_output",
     "client|info client|list cluster|info cluster|nodes cluster|shards cluster|slots dump hrandfield hscan object|* "
     "pttl scan slowlog|get slowlog|len spop srandmember sscan time ttl xadd xautoclaim xclaim xinfo|consumers "
     "xpending xtrim zrandmember zscan " LATENCY_REPORTS " " SHARD_REPORTS},
    {"request_policy:all_nodes", "latency|* slowlog|* " NODE_CHANGES},
    {"request_policy:all_shards",
     "dbsize function|kill keys script|exists script|kill wait waitaof " SHARD_CHANGES " " SHARD_REPORTS},
    {"request_policy:multi_shard", "del exists mget mset msetex touch unlink"},
    {"request_policy:special", "scan"},
    {"response_policy:agg_logical_and", "script|exists"},
    {"response_policy:agg_min", "wait waitaof"},
    {"response_policy:agg_sum", "dbsize del exists latency|reset slowlog|len touch unlink"},
    {"response_policy:all_succeeded", "mset msetex slowlog|reset " NODE_CHANGES " " SHARD_CHANGES},
    {"response_policy:one_succeeded", "function|kill script|kill"},
    {"response_policy:special", "scan " LATENCY_REPORTS " " SHARD_REPORTS},
    {"nondeterministic_output_order", "command command|docs command|info command|list function|list hgetall hkeys "
                                      "hvals keys module|list sdiff sinter smembers sunion"},
};

static bool is_among(const struct access_entry *e, const char *names)
{
    char name[ENTRY_NAME_MAX];
    access_entry_name(e, name);
    return word_is_listed(names, slice_str(name));
}

static bool is_help(const struct access_entry *e)
{
    return slice_ieq(e->sub, "help");
}

/* Returns true for a command of Synaxis that Redis lacks. */
static bool is_own(const struct access_entry *e)
{
    return strchr(e->cmd->name, '.') != NULL;
}

struct flag {
    const char *name;
    bool is_set;
};

static void put_flag_set(struct buf *out, const struct flag *flags, size_t n)
{
    uint32_t count = 0;
    for (size_t i = 0; i < n; i++) {
        count += flags[i].is_set;
    }
    resp_set(out, count);
    for (size_t i = 0; i < n; i++) {
        if (flags[i].is_set) {
            resp_simple(out, flags[i].name);
        }
    }
}

int command_entry_arity(const struct access_entry *e)
{
    return e->sub.len > 0 ? syntax_subcommand_arity(command_text_of(e).syntax) : e->cmd->arity;
}

bool command_entry_has_names(const struct access_entry *e)
{
    return e->cmd->names[0].kind != 0 && (e->sub.len == 0 || command_text_of(e).syntax[0] != '\0');
}

/* --- Key specifications */

enum { KEY_SPECS_MAX = 4 };

struct key_spec {
    enum { KEYS_IN_RANGE, KEYS_COUNTED, KEYS_UNKNOWN } kind;
    int first;       /* the index of the first key or of their count, or where the search for the keyword begins */
    slice_t keyword; /* the keyword that the keys follow, or empty */
    int last, step;  /* `last` counts from the first key, or from the end if it is negative */
    int limit;       /* 2 if only the first half of the range is keys, and otherwise 0 */
    uint8_t need;
};

struct key_specs {
    struct key_spec of[KEY_SPECS_MAX];
    uint32_t count;
    bool movable; /* The first key, last key and step of the row do not find all keys. */
};

static void add_spec(struct key_specs *specs, const struct access_entry *e, struct key_spec spec)
{
    syn_assert(specs->count < KEY_SPECS_MAX);
    spec.need = spec.need != 0 ? spec.need : specs->count == 0 ? e->first_need : e->rest_need;
    specs->movable |= spec.kind != KEYS_IN_RANGE || spec.keyword.len > 0;
    specs->of[specs->count++] = spec;
}

static void add_names(struct key_specs *specs, const struct access_entry *e, const struct name_spec *names)
{
    struct key_spec spec = {.first = names->first, .step = names->step != 0 ? names->step : 1};
    if (names->keyword != NULL) {
        spec.first += is_among(e, "xreadgroup") ? 3 : 0; /* Its group or consumer may be called STREAMS. */
        spec.last = names->first_half ? -1 : 0;
        spec.limit = names->first_half ? 2 : 0;
        for (slice_t rest = slice_str(names->keyword); (spec.keyword = syntax_next_word(&rest)).len > 0;) {
            add_spec(specs, e, spec);
        }
        return;
    }
    /* A first key that is used differently from the others has a specification of its own. */
    if (specs->count == 0 && e->first_need != e->rest_need && (names->last < 0 || names->last > names->first)) {
        add_spec(specs, e, spec);
        spec.first += spec.step;
    }
    spec.kind = names->has_count ? KEYS_COUNTED : KEYS_IN_RANGE;
    spec.last = names->last > 0 ? names->last - spec.first : names->last;
    add_spec(specs, e, spec);
}

static struct key_specs key_specs_of(const struct access_entry *e)
{
    struct key_specs specs = {0};
    const struct name_spec *names = e->cmd->names;
    if (!command_entry_has_names(e) || e->subs > 0 || (is_own(e) && e->cmd->first_key == 0)) {
        return specs;
    }
    add_names(&specs, e, &names[0]);
    /* The keys of SORT's patterns depend on the data, and a pattern may look like the keyword STORE. */
    bool sorts = is_among(e, "sort sort_ro");
    if (sorts) {
        add_spec(&specs, e, (struct key_spec){.kind = KEYS_UNKNOWN, .need = NEED_READ});
    }
    if (names[1].kind == names[0].kind) {
        sorts ? add_spec(&specs, e, (struct key_spec){.kind = KEYS_UNKNOWN}) : add_names(&specs, e, &names[1]);
    }
    return specs;
}

uint32_t command_key_spec_count(const struct access_entry *e)
{
    return key_specs_of(e).count;
}

static void put_key_flags(struct buf *out, const struct access_entry *e, uint8_t need, bool is_first, bool varies)
{
    bool writes = need & NEED_WRITE, removes = is_among(e, REMOVES);
    bool overwrites = need == NEED_WRITE && is_among(e, OVERWRITES);
    bool deletes = writes && (is_first || e->first_need == e->rest_need) && is_among(e, DELETES);
    bool inserts = writes && !deletes && is_among(e, INSERTS);
    const struct flag flags[] = {
        {"RO", !writes},
        {"RW", writes && !overwrites && !removes},
        {"OW", overwrites},
        {"RM", removes},
        {"access", need & NEED_READ},
        {"update", writes && !deletes && !inserts},
        {"insert", inserts},
        {"delete", deletes},
        {"variable_flags", varies},
    };
    put_flag_set(out, flags, sizeof flags / sizeof flags[0]);
}

void command_put_key_flags(struct buf *out, const struct access_entry *e, uint8_t need, bool is_first)
{
    put_key_flags(out, e, need, is_first, false);
}

static void put_number(struct buf *out, const char *name, int value)
{
    resp_bulk_str(out, name);
    resp_int(out, value);
}

/* Begins one of the two steps of a search for keys. The caller appends the fields. */
static void begin_step(struct buf *out, const char *name, const char *type, uint32_t fields)
{
    resp_bulk_str(out, name);
    resp_map(out, 2);
    resp_bulk_str(out, "type");
    resp_bulk_str(out, type);
    resp_bulk_str(out, "spec");
    resp_map(out, fields);
}

static void put_search(struct buf *out, const struct key_spec *spec)
{
    if (spec->kind == KEYS_UNKNOWN) {
        begin_step(out, "begin_search", "unknown", 0);
        begin_step(out, "find_keys", "unknown", 0);
        return;
    }
    if (spec->keyword.len > 0) {
        begin_step(out, "begin_search", "keyword", 2);
        resp_bulk_str(out, "keyword");
        resp_bulk(out, spec->keyword);
        put_number(out, "startfrom", spec->first);
    } else {
        begin_step(out, "begin_search", "index", 1);
        put_number(out, "index", spec->first);
    }
    if (spec->kind == KEYS_COUNTED) {
        begin_step(out, "find_keys", "keynum", 3);
        put_number(out, "keynumidx", 0);
        put_number(out, "firstkey", 1);
        put_number(out, "keystep", spec->step);
    } else {
        begin_step(out, "find_keys", "range", 3);
        put_number(out, "lastkey", spec->last);
        put_number(out, "keystep", spec->step);
        put_number(out, "limit", spec->limit);
    }
}

static void put_key_specs(struct buf *out, const struct access_entry *e, const struct key_specs *specs)
{
    bool varies = is_among(e, "set bitfield");
    resp_set(out, specs->count);
    for (uint32_t i = 0; i < specs->count; i++) {
        resp_map(out, 3);
        resp_bulk_str(out, "flags");
        put_key_flags(out, e, varies ? NEED_READ | NEED_WRITE : specs->of[i].need, i == 0, varies);
        put_search(out, &specs->of[i]);
    }
}

/* --- Flags, categories and tips */

/* The categories tell apart the subcommands of Redis' commands, which share a row. */
static bool has_property(const struct access_entry *e, enum command_flags flag, enum access_category category)
{
    return is_own(e) ? e->cmd->flags & flag : e->categories >> category & 1;
}

static bool scripts_may_call(const struct access_entry *e)
{
    return is_among(e, "select wait waitaof pubsub|numsub pubsub|shardnumsub") ||
           (e->cmd->exec != NULL && !(e->cmd->flags & CMD_ADMIN) && strcmp(e->cmd->group, "script") != 0);
}

static void put_command_flags(struct buf *out, const struct access_entry *e, bool movable_keys)
{
    bool is_script = is_among(e, SCRIPTS), is_pubsub = e->categories >> CATEGORY_PUBSUB & 1;
    bool without_data = is_help(e) || is_pubsub || is_among(e, WITHOUT_DATA);
    bool grows = e->cmd->subcommands != NULL ? is_among(e, "xgroup|create*") : e->cmd->traits & TRAIT_GROWS;
    const struct flag flags[] = {
        {"write", has_property(e, CMD_WRITE, CATEGORY_WRITE)},
        {"readonly", has_property(e, CMD_READ, CATEGORY_READ) || (is_script && e->cmd->flags & CMD_READ)},
        {"denyoom", grows},
        {"admin", has_property(e, CMD_ADMIN, CATEGORY_ADMIN) && !is_among(e, "role")},
        {"pubsub", is_pubsub},
        {"noscript", e->subs == 0 && !is_help(e) && !scripts_may_call(e)},
        {"blocking", has_property(e, CMD_BLOCKING, CATEGORY_BLOCKING)},
        {"loading", without_data},
        {"stale", without_data || is_script || is_among(e, "cluster|* script|load")},
        {"skip_monitor", is_script},
        {"skip_slowlog", is_among(e, "exec")},
        {"fast", has_property(e, CMD_FAST, CATEGORY_FAST)},
        {"no_auth", e->cmd->flags & CMD_NO_AUTH},
        {"no_mandatory_keys", is_script},
        {"no_multi", is_among(e, "shutdown")},
        {"movablekeys", movable_keys},
        {"allow_busy", is_among(e, "function|kill function|stats script|kill " SESSION_STATE)},
    };
    put_flag_set(out, flags, sizeof flags / sizeof flags[0]);
}

static void put_categories(struct buf *out, uint32_t categories)
{
    resp_set(out, (uint32_t)__builtin_popcount(categories));
    for (uint32_t i = 0; i < CATEGORY_COUNT; i++) {
        if (categories >> i & 1) {
            buf_printf(out, "+@%s\r\n", access_category_names[i]);
        }
    }
}

static void put_tips(struct buf *out, const struct access_entry *e)
{
    uint32_t tips = 0;
    for (size_t i = 0; i < sizeof TIPS / sizeof TIPS[0] && !is_help(e); i++) {
        tips |= (uint32_t)is_among(e, TIPS[i].names) << i;
    }
    resp_set(out, (uint32_t)__builtin_popcount(tips));
    for (; tips != 0; tips &= tips - 1) {
        resp_bulk_str(out, TIPS[__builtin_ctz(tips)].tip);
    }
}

void command_put_info(struct buf *out, const struct access_catalogue *k, const struct access_entry *e)
{
    char name[ENTRY_NAME_MAX];
    struct key_specs specs = key_specs_of(e);
    int subcommand_key = specs.count > 0 ? specs.of[0].first : 0;
    access_entry_name(e, name);
    resp_array(out, 10);
    resp_bulk_str(out, name);
    resp_int(out, command_entry_arity(e));
    put_command_flags(out, e, specs.movable);
    resp_int(out, e->sub.len > 0 ? subcommand_key : e->cmd->first_key);
    resp_int(out, e->sub.len > 0 ? subcommand_key : e->cmd->last_key);
    resp_int(out, e->sub.len > 0 ? subcommand_key != 0 : e->cmd->key_step);
    put_categories(out, e->categories);
    put_tips(out, e);
    put_key_specs(out, e, &specs);
    resp_array(out, e->subs);
    for (uint32_t i = 0; i < e->subs; i++) {
        command_put_info(out, k, &k->entries[e->first_sub + i]);
    }
}
