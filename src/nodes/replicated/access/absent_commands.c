/* Lists the commands, subcommands and ACL categories of Redis that Synaxis leaves out (absent_commands.h). Scripts
 * receive the reasons in errors, so those texts are part of a cluster version. */
#include "nodes/replicated/access/absent_commands.h"

#include <string.h>
#include <strings.h>

#include "nodes/replicated/cluster_features.h"

struct absent_family {
    const char *names, *reason;
};

/* The rows that scripts see instead of those in COMMANDS below FEATURE_REDIS_7_4. They must not change. */
static const struct absent_family COMMANDS_OF_VERSION_8[] = {
    {"geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch "
     "geosearchstore",
     "Synaxis does not support geospatial indexes: keep that data in Redis"},
    {"pfadd pfcount pfdebug pfmerge pfselftest",
     "Synaxis does not support HyperLogLog: count with SADD and SCARD, or keep that data in Redis"},
    {"dump migrate restore restore-asking",
     "Synaxis does not support DUMP, RESTORE and MIGRATE: use COPY, synaxis import or synaxis backup"},
    {"bgrewriteaof bgsave lastsave save waitaof",
     "Synaxis does not support Redis' persistence commands: acknowledged writes are already on a majority of disks, "
     "and synaxis backup saves a copy"},
};

static const struct absent_family COMMANDS[] = {
    {"fcall fcall_ro function",
     "Synaxis does not support functions: send the script with EVAL, or SCRIPT LOAD and EVALSHA"},
    {"migrate restore-asking", "Synaxis does not support MIGRATE: use DUMP and RESTORE, or synaxis export"},
    {"module bf. cf. cms. ft. graph. json. tdigest. topk. ts. "
     "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrem vsetattr vsim",
     "Synaxis does not support modules or their commands: keep that data in Redis"},
    {"bgrewriteaof bgsave lastsave save",
     "Synaxis does not support Redis' persistence commands: acknowledged writes are already on a majority of disks, "
     "and synaxis backup saves a copy"},
    {"failover psync replconf replicaof slaveof sync",
     "Synaxis does not support Redis' replication commands: add nodes with CLUSTER.ADD, and copy a Redis server with "
     "synaxis import"},
    {"asking readonly readwrite",
     "Synaxis does not support the Redis Cluster protocol: every node accepts every command from a plain client"},
    {"debug lolwut pfdebug pfselftest", "Synaxis does not support Redis' debugging commands: use INFO or GET /metrics"},
};

static const char SUBCOMMANDS[] =
    "cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|count-failure-reports cluster|countkeysinslot "
    "cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslots cluster|forget cluster|getkeysinslot "
    "cluster|links cluster|meet cluster|myshardid cluster|replicas cluster|replicate cluster|reset cluster|saveconfig "
    "cluster|set-config-epoch cluster|setslot cluster|slaves "
    "sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|help sentinel|info-cache "
    "sentinel|is-master-down-by-addr sentinel|monitor sentinel|pending-scripts sentinel|remove sentinel|reset "
    "sentinel|set sentinel|simulate-failure";

static const char CATEGORIES[] = "bloom cms cuckoo json search tdigest timeseries topk";

/* Searches a space-separated list. An item that ends with a dot is a module's prefix, and matches any longer name. */
static bool is_listed(const char *list, slice_t name)
{
    for (size_t len; (len = strcspn(list, " ")) > 0; list += len + (list[len] == ' ')) {
        bool fits = list[len - 1] == '.' ? name.len > len : name.len == len;
        if (fits && strncasecmp(list, (const char *)name.ptr, len) == 0) {
            return true;
        }
    }
    return false;
}

static const char *find_reason(const struct absent_family *families, size_t n, slice_t name)
{
    for (size_t i = 0; i < n; i++) {
        if (is_listed(families[i].names, name)) {
            return families[i].reason;
        }
    }
    return NULL;
}

const char *absent_command_reason(slice_t name)
{
    return find_reason(COMMANDS, sizeof COMMANDS / sizeof COMMANDS[0], name);
}

const char *absent_command_reason_at(slice_t name, uint32_t cluster_version)
{
    const char *old =
        find_reason(COMMANDS_OF_VERSION_8, sizeof COMMANDS_OF_VERSION_8 / sizeof COMMANDS_OF_VERSION_8[0], name);
    return cluster_version < FEATURE_REDIS_7_4 && old != NULL ? old : absent_command_reason(name);
}

bool is_absent_subcommand(slice_t name)
{
    return is_listed(SUBCOMMANDS, name);
}

bool is_absent_category(slice_t name)
{
    return is_listed(CATEGORIES, name);
}
