/* Implements the CONFIG command. It shows Synaxis' own settings, and those that Redis tools query with the values that
 * describe this server. A few can change at run time; any other change is refused with a reason. */
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/server/quota_settings.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/stats/info_stats.h"
#include "nodes/doors/stats/slowlog.h"
#include "nodes/replicated/machine/policy_table.h"
#include "nodes/service_calls.h"

#include "utils/text/decimal.h"
#include "utils/glob.h"
#include "utils/settings/key_event_classes.h"
#include "utils/limits.h"
#include "utils/number.h"
#include "utils/settings/units.h"

#include <stdio.h>
#include <stdlib.h>

#define BY_SETTING(setting) "it cannot be set at run time: change the setting " setting " and restart this node"
#define AT_CREATION(setting) "it is fixed when the cluster is created, by the setting " setting
#define KEY_EVENTS_NAME "notify-keyspace-events"
#define PERCENTILES_NAME "latency-tracking-info-percentiles"
#define WORK_CEILING_NAME "work-ceiling"
#define ON_DISKS "acknowledged writes are always on a majority of disks"
#define EVERY_NODE "every node accepts every command"

/* Redis settings that have a fixed value here. `why` is the reason that CONFIG SET gives when it refuses another
 * value. */
static const struct {
    const char *name, *value, *why;
} FIXED[] = {
    {"save", "", ON_DISKS},
    {"appendonly", "yes", ON_DISKS},
    {"appendfsync", "always", ON_DISKS},
    {"min-replicas-to-write", "0", ON_DISKS},
    {"databases", "16", "there are always 16"},
    {"timeout", "0", "idle clients are never disconnected"},
    {"replica-read-only", "no", EVERY_NODE},
    {"replicaof", "", EVERY_NODE},
    {"slaveof", "", EVERY_NODE},
    {"daemonize", "no", "it is immutable, because the server always runs in the foreground"},
    {"cluster-enabled", "no", EVERY_NODE},
};

uint64_t clients_limit(const struct node *n)
{
    return n->opt.clients_max != 0 ? n->opt.clients_max : LIMIT_CONNECTIONS;
}

/* The state of one pass over all settings (settings_each). */
struct config_lookup {
    const struct call *call;
    struct buf out; /* CONFIG GET: the matching names and values */
    uint32_t count;
    slice_t name; /* CONFIG SET: the name to find */
    char value[256];
    char why[128]; /* why the setting cannot change; empty if it was not found */
};
typedef void (*setting_fn)(struct config_lookup *l, const char *name, const char *value, const char *why);

static void visit_number(struct config_lookup *l, setting_fn visit, const char *name, uint64_t value, const char *why)
{
    char text[24];
    snprintf(text, sizeof text, "%llu", (unsigned long long)value);
    visit(l, name, text, why);
}

static void settings_each(const struct node *n, struct config_lookup *l, setting_fn visit)
{
    const struct {
        const char *name;
        uint64_t value;
        const char *why;
    } live[] = {{"proto-max-bulk-len", LIMIT_LARGE_BYTES, "this limit is fixed"},
                {"maxclients", clients_limit(n), BY_SETTING("MAXCLIENTS")},
                {"port", n->opt.resp_port, "Unable to listen on this port, because " BY_SETTING("RESP_PORT")},
                {"tcp-keepalive", n->opt.tcp_keepalive_ms / 1000, BY_SETTING("TCP_KEEPALIVE")},
                {"maxmemory-clients", n->opt.client_memory_bytes, BY_SETTING("CLIENT_MEMORY")},
                {"maxmemory-samples", EVICTION_SAMPLES, "this number is fixed"},
                {"request-timeout", n->opt.request_timeout_ms, BY_SETTING("REQUEST_TIMEOUT")},
                {"heartbeat-interval", n->opt.heartbeat_ms, BY_SETTING("HEARTBEAT_INTERVAL")},
                {"election-timeout-min", n->opt.election_ms_min, BY_SETTING("ELECTION_TIMEOUT_MIN")},
                {"election-timeout-max", n->opt.election_ms_max, BY_SETTING("ELECTION_TIMEOUT_MAX")},
                {"groups", n->opt.groups, AT_CREATION("GROUPS")}};
    for (size_t i = 0; i < sizeof FIXED / sizeof FIXED[0]; i++) {
        visit(l, FIXED[i].name, FIXED[i].value, FIXED[i].why);
    }
    for (size_t i = 0; i < sizeof live / sizeof live[0]; i++) {
        visit_number(l, visit, live[i].name, live[i].value, live[i].why);
    }
    visit(l, "unixsocket", n->opt.unix_socket, BY_SETTING("UNIX_SOCKET"));
    visit(l, "streams-with", n->layout.streams_apart || !n->layout.has_keys ? "queue" : "cache",
          AT_CREATION("STREAMS_WITH"));
    visit(l, "keyspace", keyspace_layout_name(n), AT_CREATION("KEYSPACE"));
    visit(l, "bind", n->opt.bind, BY_SETTING("NODE_HOST"));
    apis_each (k) {
        for (const struct config_setting *s = k->config; s != NULL && s->name != NULL; s++) {
            uint64_t value;
            char why[sizeof l->why];
            memcpy(&value, (const char *)&n->opt + s->offset, sizeof value);
            snprintf(why, sizeof why, BY_SETTING("%s"), s->setting);
            visit_number(l, visit, s->name, value, why);
        }
    }
}

struct policy_name {
    char text[sizeof "maxmemory-policy-db4294967295"];
};

/* Returns the name of the setting for the eviction policy of a database, or of the cluster (POLICY_OF_CLUSTER). */
static struct policy_name policy_name_of(uint32_t database)
{
    struct policy_name name = {"maxmemory-policy"};
    if (database != POLICY_OF_CLUSTER) {
        snprintf(name.text, sizeof name.text, "maxmemory-policy-db%u", database);
    }
    return name;
}

static struct policy_name gateway_copies_name(uint32_t database)
{
    struct policy_name name;
    snprintf(name.text, sizeof name.text, "gateway-copies-db%u", database);
    return name;
}

/* --- CONFIG GET */

static bool matches_pattern(const struct call *c, const char *name)
{
    bool match = false;
    for (uint32_t i = 2; i < c->argc && !match; i++) {
        uint8_t pattern[COMMAND_NAME_MAX];
        size_t len = c->argv[i].len < sizeof pattern ? c->argv[i].len : 0;
        for (size_t k = 0; k < len; k++) {
            uint8_t ch = c->argv[i].ptr[k];
            pattern[k] = (uint8_t)(ch >= 'A' && ch <= 'Z' ? ch + 32 : ch);
        }
        match = glob_match(slice_of(pattern, len), slice_str(name));
    }
    return match;
}

static void append_if_matched(struct config_lookup *l, const char *name, const char *value, const char *why)
{
    (void)why;
    if (matches_pattern(l->call, name)) {
        resp_bulk_str(&l->out, name);
        resp_bulk_str(&l->out, value);
        l->count++;
    }
}

static void append_latency_options(struct config_lookup *l, const struct latency_options *latency)
{
    struct buf text = {0};
    for (uint32_t i = 0; i < latency->count; i++) {
        buf_printf(&text, "%s%g", i > 0 ? " " : "", latency->percentiles[i]);
    }
    buf_put_u8(&text, 0);
    append_if_matched(l, "latency-tracking", latency->enabled ? "yes" : "no", NULL);
    append_if_matched(l, PERCENTILES_NAME, (const char *)text.ptr, NULL);
    buf_fini(&text);
}

struct integer_setting {
    const char *name;
    int64_t least, *value;
};

/* Returns the i-th of the settings in `o`, or one without a name after the last. */
static struct integer_setting slowlog_setting(struct slowlog_options *o, uint32_t i)
{
    const struct integer_setting all[] = {{"slowlog-log-slower-than", -1, &o->slower_than_us},
                                          {"slowlog-max-len", 0, &o->max_len},
                                          {"latency-monitor-threshold", 0, &o->monitor_ms},
                                          {0}};
    return all[i];
}

static void append_slowlog_options(struct config_lookup *l, struct slowlog_options options)
{
    struct integer_setting s;
    for (uint32_t i = 0; (s = slowlog_setting(&options, i)).name != NULL; i++) {
        char text[24];
        snprintf(text, sizeof text, "%lld", (long long)*s.value);
        append_if_matched(l, s.name, text, NULL);
    }
}

static void config_get(struct call *c)
{
    struct config_lookup l = {.call = c};
    settings_each(c->n, &l, append_if_matched);
    append_latency_options(&l, c->n->doors->latency);
    append_slowlog_options(&l, slowlog_options(c->n));
    visit_number(&l, append_if_matched, "maxmemory", services_memory_limits(c->n).chosen, NULL);
    visit_number(&l, append_if_matched, WORK_CEILING_NAME, ceiling_work_ms(c->n), NULL);
    /* Job queues check maxmemory-policy, so it shows the policy of the connection's database. */
    for (uint32_t i = 0; i <= POLICY_OF_CLUSTER; i++) {
        enum eviction_policy policy = eviction_policy_of(c->n, i == POLICY_OF_CLUSTER ? c->conn->db : i);
        append_if_matched(&l, policy_name_of(i).text, eviction_policy_name(policy), NULL);
    }
    const struct quotas *quotas;
    services_quotas(c->n, &quotas);
    uint32_t visible = access_is_confined(c->conn) ? access_databases(c->n, c->conn, "INFO") : UINT32_MAX;
    for (uint32_t i = 0; i < QUOTA_COUNT; i++) {
        if (visible >> i % DATABASES & 1) {
            visit_number(&l, append_if_matched, quota_name(i).text, quotas->bytes[i / DATABASES][i % DATABASES], NULL);
        }
    }
    for (uint32_t i = 0, copied = services_gateway_copies(c->n); i < DATABASES; i++) {
        if (visible >> i & 1) {
            append_if_matched(&l, gateway_copies_name(i).text, copied >> i & 1 ? "yes" : "no", NULL);
        }
    }
    char classes[KEY_EVENT_CLASSES_TEXT_BYTES];
    key_event_classes_print(eviction_key_events(c->n), classes);
    append_if_matched(&l, KEY_EVENTS_NAME, classes, NULL);
    resp_map(c->reply, l.count);
    buf_append_slice(c->reply, buf_slice(&l.out));
    buf_fini(&l.out);
}

/* --- CONFIG SET */

/* The checked arguments of one CONFIG SET. The settings of this node start with their present values. */
struct config_changes {
    struct policy_changes cluster;
    uint64_t request_timeout_ms;
    struct latency_options latency;
    struct slowlog_options slowlog;
};

static void find_by_name(struct config_lookup *l, const char *name, const char *value, const char *why)
{
    if (slice_ieq(l->name, name)) {
        snprintf(l->value, sizeof l->value, "%s", value);
        snprintf(l->why, sizeof l->why, "%s", why);
    }
}

static void refuse(struct call *c, slice_t name, const char *why)
{
    call_error(c, "ERR", "CONFIG SET failed (possibly related to argument '%.*s') - %s", shown_length(name),
               (const char *)name.ptr, why);
}

/* Checks the value of an eviction policy, and enters it in `changes`. */
static bool may_set_policy(struct call *c, uint32_t i, uint32_t database, struct policy_choices *changes)
{
    enum eviction_policy policy;
    if (!eviction_policy_find(c->argv[i + 1], &policy)) {
        refuse(c, c->argv[i], "argument(s) must be one of the following: " EVICTION_POLICY_NAMES ", default");
        return false;
    }
    changes->of[database] = (uint8_t)policy;
    return true;
}

/* Checks the value of notify-keyspace-events. Where there can be no notifications, only the empty value is accepted. */
static bool may_set_key_events(struct call *c, uint32_t i, uint32_t *key_events)
{
    uint32_t classes;
    const char *error = key_event_classes_parse(c->argv[i + 1], &classes);
    const char *unavailable = services_why_no_key_events(c->n);
    error = error == NULL && classes != 0 ? unavailable : error;
    if (error != NULL) {
        refuse(c, c->argv[i], error);
    }
    *key_events = unavailable == NULL ? classes | EVENTS_CHOSEN : 0;
    return error == NULL;
}

/* Parses a size as Redis does, for which k, m and g without a b are powers of 1000. */
static bool parse_memory(slice_t text, uint64_t *bytes)
{
    slice_t unit;
    if (!units_digits(text, bytes, &unit)) {
        return false;
    }
    uint64_t factor = slice_ieq(unit, "k")   ? 1000
                      : slice_ieq(unit, "m") ? 1000000
                      : slice_ieq(unit, "g") ? 1000000000
                                             : 0;
    return factor != 0 ? !__builtin_mul_overflow(*bytes, factor, bytes) : units_bytes(text, bytes);
}

/* Checks the value of maxmemory. */
static bool may_set_max_memory(struct call *c, uint32_t i, uint64_t *max_memory)
{
    struct memory_limits limits = services_memory_limits(c->n);
    bool is_default = slice_ieq(c->argv[i + 1], "default");
    uint64_t bytes = 0;
    if (!is_default && !parse_memory(c->argv[i + 1], &bytes)) {
        refuse(c, c->argv[i], "argument must be a memory value");
        return false;
    }
    if (bytes > limits.capacity && bytes != limits.chosen) {
        char why[256];
        snprintf(why, sizeof why,
                 "this node can hold at most %llu bytes of keys, because snapshots and clients need memory too: choose "
                 "less, add memory, or raise the setting CACHE_MEMORY",
                 (unsigned long long)limits.capacity);
        refuse(c, c->argv[i], why);
        return false;
    }
    *max_memory = is_default ? MAX_MEMORY_DEFAULT : bytes == 0 ? MAX_MEMORY_ALL : bytes;
    return true;
}

/* Checks the value of a quota. */
static bool may_set_quota(struct call *c, uint32_t i, uint32_t quota, struct policy_changes *changes)
{
    uint64_t *bytes = &changes->quotas.bytes[quota / DATABASES][quota % DATABASES];
    const char *unavailable = quota_why_unavailable(c->n, quota);
    bool valid = parse_memory(c->argv[i + 1], bytes) && *bytes <= QUOTA_BYTES_MAX;
    if (!valid || unavailable != NULL) {
        refuse(c, c->argv[i], valid ? unavailable : "argument must be a memory value");
        return false;
    }
    if (units_number(c->argv[i + 1], &(uint64_t){0}) && *bytes != 0 && *bytes < UNITS_PLAIN_BYTES_MIN) {
        refuse(c, c->argv[i], "so small a number needs a unit: add gb for gigabytes, or b for bytes");
        return false;
    }
    changes->changed_quotas |= UINT64_C(1) << quota;
    return true;
}

static bool may_set_bool(struct call *c, uint32_t i, bool *value)
{
    *value = slice_ieq(c->argv[i + 1], "yes");
    if (!*value && !slice_ieq(c->argv[i + 1], "no")) {
        refuse(c, c->argv[i], "argument must be 'yes' or 'no'");
        return false;
    }
    return true;
}

/* Checks the value of gateway-copies-db0 or a similar setting, and enters it in `choices`. */
static bool may_set_gateway_copies(struct call *c, uint32_t i, uint32_t database, uint32_t *choices)
{
    bool is_on;
    if (!may_set_bool(c, i, &is_on) || !arg_needs_version(c, "gateway-copies", FEATURE_GATEWAY_COPIES)) {
        return false;
    }
    if (is_on && (c->n->opt.cache_back || consensus_is_bft(c->n->opt.protocol))) {
        refuse(c, c->argv[i], "gateways work neither under PBFT nor with CACHE_WRITE_POLICY=back");
        return false;
    }
    *choices = (*choices & ~gateway_copies_choice(database, true)) | gateway_copies_choice(database, is_on);
    return true;
}

static bool may_set_integer(struct call *c, uint32_t i, struct integer_setting s)
{
    if (number_parse(c->argv[i + 1], s.value) && *s.value >= s.least) {
        return true;
    }
    char why[64];
    snprintf(why, sizeof why, "argument must be an integer of at least %lld", (long long)s.least);
    refuse(c, c->argv[i], why);
    return false;
}

static bool may_set_percentiles(struct call *c, uint32_t i, struct latency_options *latency)
{
    struct buf text = {0};
    buf_append_slice(&text, c->argv[i + 1]);
    buf_put_u8(&text, 0);
    const char *at = (const char *)text.ptr, *end = at + text.len - 1;
    for (latency->count = 0; at < end && latency->count < LATENCY_PERCENTILES_MAX; at += strspn(at, " ")) {
        double percent;
        size_t len = decimal_parse(at, &percent);
        if (len == 0 || !(percent >= 0 && percent <= 100) || (at[len] != ' ' && at + len < end)) {
            break;
        }
        latency->percentiles[latency->count++] = percent;
        at += len;
    }
    bool valid = at == end;
    buf_fini(&text);
    if (!valid) {
        refuse(c, c->argv[i], "argument must be up to 16 numbers from 0 to 100");
    }
    return valid;
}

/* Returns true if the setting already has this value. CONFIG SET then succeeds, because applications often set what
 * they need without checking first. */
static bool has_value(const struct config_lookup *l, slice_t value)
{
    uint64_t bytes;
    bool is_number = l->value[0] >= '0' && l->value[0] <= '9';
    return slice_ieq(value, l->value) ||
           (is_number && units_bytes(value, &bytes) && bytes == strtoull(l->value, NULL, 10));
}

static bool exceeds_100_percent(slice_t value)
{
    uint64_t number;
    slice_t unit;
    return units_digits(value, &number, &unit) && slice_eq(unit, SLICE_LIT("%")) && number > 100;
}

static bool may_set(struct call *c, uint32_t i, struct config_changes *changes)
{
    struct config_lookup l = {.name = c->argv[i]};
    settings_each(c->n, &l, find_by_name);
    for (uint32_t k = 2; k < i; k += 2) {
        if (slice_eq(c->argv[k], l.name)) {
            refuse(c, l.name, "duplicate parameter");
            return false;
        }
    }
    for (uint32_t database = 0; database <= POLICY_OF_CLUSTER; database++) {
        if (slice_ieq(l.name, policy_name_of(database).text)) {
            return may_set_policy(c, i, database, &changes->cluster.policies);
        }
    }
    for (uint32_t database = 0; database < DATABASES; database++) {
        if (slice_ieq(l.name, gateway_copies_name(database).text)) {
            return may_set_gateway_copies(c, i, database, &changes->cluster.gateway_copies);
        }
    }
    for (uint32_t quota = 0; quota < QUOTA_COUNT; quota++) {
        if (slice_ieq(l.name, quota_name(quota).text)) {
            return may_set_quota(c, i, quota, &changes->cluster);
        }
    }
    if (slice_ieq(l.name, KEY_EVENTS_NAME)) {
        return may_set_key_events(c, i, &changes->cluster.key_events);
    }
    if (slice_ieq(l.name, "maxmemory")) {
        return may_set_max_memory(c, i, &changes->cluster.max_memory);
    }
    if (slice_ieq(l.name, WORK_CEILING_NAME)) {
        refuse(c, l.name, "it cannot change atomically with other settings: set it by itself");
        return false;
    }
    if (slice_ieq(l.name, "latency-tracking")) {
        return may_set_bool(c, i, &changes->latency.enabled);
    }
    if (slice_ieq(l.name, PERCENTILES_NAME)) {
        return may_set_percentiles(c, i, &changes->latency);
    }
    struct integer_setting s;
    for (uint32_t k = 0; (s = slowlog_setting(&changes->slowlog, k)).name != NULL; k++) {
        if (slice_ieq(l.name, s.name)) {
            return may_set_integer(c, i, s);
        }
    }
    if (l.why[0] == '\0') {
        call_error(c, "ERR", "Unknown option or number of arguments for CONFIG SET - '%.*s'", shown_length(l.name),
                   (const char *)l.name.ptr);
    } else if (slice_ieq(l.name, "request-timeout")) {
        return arg_u64(c, c->argv[i + 1], "request-timeout", 10, 600000, &changes->request_timeout_ms);
    } else if (slice_ieq(l.name, "maxmemory-clients") && exceeds_100_percent(c->argv[i + 1])) {
        refuse(c, l.name, "percentage argument must be less or equal to 100");
    } else if (has_value(&l, c->argv[i + 1])) {
        return true;
    } else {
        refuse(c, l.name, l.why);
    }
    return false;
}

static void set_work_ceiling(struct call *c)
{
    uint64_t ms = 0;
    char advice[UNITS_ADVICE_BYTES];
    if (c->n->opt.is_gateway) {
        refuse(c, c->argv[2], "it is " NOT_AT_A_GATEWAY);
    } else if (!slice_ieq(c->argv[3], "default") &&
               (!units_ms(c->argv[3], &ms) || ms < 10 || ms > LIMIT_WORK_CEILING_MS)) {
        refuse(c, c->argv[2], "argument must be a duration from 10 ms to 10 minutes, or 'default'");
    } else if (units_has_capital_m(c->argv[3], advice)) {
        refuse(c, c->argv[2], advice);
    } else if (call_alone(c)) {
        script_control_set_ceiling(c, (uint32_t)ms);
    }
}

/* Checks all arguments before it applies any, so that a refused CONFIG SET changes nothing. */
static void config_set(struct call *c)
{
    struct policy_choices unchanged;
    memset(&unchanged, POLICY_UNCHANGED, sizeof unchanged);
    struct config_changes changes = {.cluster.policies = unchanged,
                                     .request_timeout_ms = c->n->opt.request_timeout_ms,
                                     .latency = *c->n->doors->latency,
                                     .slowlog = slowlog_options(c->n)};
    if (c->argc % 2 != 0) {
        call_error(c, "ERR", "syntax error");
        return;
    }
    if (c->argc == 4 && slice_ieq(c->argv[2], WORK_CEILING_NAME)) {
        set_work_ceiling(c);
        return;
    }
    for (uint32_t i = 2; i < c->argc; i += 2) {
        if (!may_set(c, i, &changes)) {
            return;
        }
    }
    bool replicated = changes.cluster.key_events != 0 || changes.cluster.max_memory != 0 ||
                      changes.cluster.changed_quotas != 0 || changes.cluster.gateway_copies != 0 ||
                      memcmp(&changes.cluster.policies, &unchanged, sizeof unchanged) != 0;
    if (replicated && !call_alone(c)) {
        return;
    }
    c->n->opt.request_timeout_ms = (uint32_t)changes.request_timeout_ms;
    *c->n->doors->latency = changes.latency;
    slowlog_configure(c->n, changes.slowlog);
    if (replicated) {
        eviction_set_policies(c, &changes.cluster);
    } else {
        resp_simple(c->reply, "OK");
    }
}

static void config_resetstat(struct call *c)
{
    command_stats_reset(c->n->doors);
    info_stats_reset(c->n);
    resp_simple(c->reply, "OK");
}

static void config_rewrite(struct call *c)
{
    call_error(c, "ERR", "The server is running without a config file");
}

static void config_help(struct call *c)
{
    static const char *const lines[] = {"CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
                                        "GET <pattern> [<pattern> ...]",
                                        "SET request-timeout <milliseconds>",
                                        "SET slowlog-log-slower-than <microseconds>",
                                        "SET slowlog-max-len <entries>",
                                        "SET latency-monitor-threshold <milliseconds>",
                                        "SET latency-tracking <yes | no>",
                                        "SET latency-tracking-info-percentiles <percentiles>",
                                        "SET maxmemory <bytes | 0 | default>",
                                        "SET maxmemory-policy[-db<number>] <policy>",
                                        "SET <maxmemory | queue-memory | lock-memory | disk>-db<number> <bytes | 0>",
                                        "SET gateway-copies-db<number> <yes | no>",
                                        "SET notify-keyspace-events <classes>",
                                        "SET work-ceiling <milliseconds | default>",
                                        "RESETSTAT"};
    resp_array(c->reply, sizeof lines / sizeof lines[0]);
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        resp_simple(c->reply, lines[i]);
    }
}

static void handle_config(struct call *c)
{
    static const struct {
        const char *name;
        uint32_t argc_min;
        bool more;
        command_fn fn;
    } subs[] = {{"get", 3, true, config_get},
                {"set", 4, true, config_set},
                {"resetstat", 2, false, config_resetstat},
                {"rewrite", 2, false, config_rewrite},
                {"help", 2, false, config_help}};
    size_t i = 0;
    while (i < sizeof subs / sizeof subs[0] && !slice_ieq(c->argv[1], subs[i].name)) {
        i++;
    }
    if (i == sizeof subs / sizeof subs[0]) {
        call_error(c, "ERR", "unknown subcommand '%.*s'. Try CONFIG HELP.", shown_length(c->argv[1]),
                   (const char *)c->argv[1].ptr);
    } else if (c->argc < subs[i].argc_min || (c->argc > subs[i].argc_min && !subs[i].more)) {
        call_error(c, "ERR", "wrong number of arguments for 'config|%s' command", subs[i].name);
    } else {
        subs[i].fn(c);
    }
}

static const struct command ROWS[] = {
    {"CONFIG", -2, CMD_ADMIN | CMD_REPLY_AUDITED, handle_config, "server",
     "Shows settings, and changes this node's request-timeout and its slowlog-* and latency-* settings, or the "
     "cluster's maxmemory, work-ceiling, quotas (maxmemory-db3, queue-memory-db3, lock-memory-db3 and disk-db3 for "
     "database 3), copies at gateways (gateway-copies-db3), "
     "notify-keyspace-events and eviction policies (maxmemory-policy, and maxmemory-policy-db0 to "
     "maxmemory-policy-db15). RESETSTAT resets the counters of INFO.",
     "<GET pattern ... | SET name value ... | RESETSTAT>", "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_config_rows = COMMAND_TABLE(ROWS);
