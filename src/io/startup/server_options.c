/* Converts the settings into struct node_options, for `synaxis server` and for the commands that open a data directory
 * offline. */
#include "io/server.h"
#include "io/startup/server_state.h"

#include "io/memory/machine_memory.h"
#include "io/memory/script_memory.h"

#include "nodes/node.h"
#include "utils/compare.h"
#include "utils/config.h"
#include "utils/hash.h"

#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/utsname.h>
#include <unistd.h>

static void describe_process(const struct config *c, struct node_options *o)
{
    struct utsname system;
    snprintf(o->bind, sizeof o->bind, "%s", config_text(c, SETTING_NODE_HOST));
    o->process_id = (uint32_t)getpid();
    if (uname(&system) == 0) {
        snprintf(o->os, sizeof o->os, "%s %s %s", system.sysname, system.release, system.machine);
    }
}

static const uint64_t MIB = 1024 * 1024;

/* Returns a hash of the settings that must be equal on all nodes of a cluster. The member list is not included, because
 * it can change. */
uint64_t server_cluster_key(const struct config *c)
{
    uint64_t sum = hash_u64(config_number(c, SETTING_GROUPS));
    sum = hash_u64(sum ^ config_number(c, SETTING_VIRTUAL_NODES));
    /* CACHE_LEASE is how long a node may serve a cached value unconfirmed, and the other nodes rely on that time. */
    sum = hash_u64(sum ^ config_number(c, SETTING_CACHE_LEASE));
    sum = hash_bytes(sum, slice_str(config_text(c, SETTING_CACHE_WRITE_POLICY)));
    return hash_bytes(sum, slice_str(config_text(c, SETTING_CONSENSUS_TYPE)));
}

/* Returns the length of the short leases that this node asks for (docs/internals/cache.md, "Short leases"), or 0 if it
 * always asks for CACHE_LEASE. It does so if the operator chose that value, here or when the cluster was created, and
 * under write-back, where an expired lease can lose writes. Longer election timeouts lengthen the short lease too. */
static uint64_t short_lease_ms(const struct config *c)
{
    enum { DEFAULT_LEASE_MS = 2000, SHORT_LEASE_MS_MIN = 400 };
    bool chosen = config_is_set(c, SETTING_CACHE_LEASE) || config_number(c, SETTING_CACHE_LEASE) != DEFAULT_LEASE_MS;
    uint64_t lease_ms = config_number(c, SETTING_ELECTION_TIMEOUT_MAX) * 4 / 3;
    if (chosen || lease_ms >= DEFAULT_LEASE_MS || strcmp(config_text(c, SETTING_CACHE_WRITE_POLICY), "back") == 0) {
        return 0;
    }
    return lease_ms > SHORT_LEASE_MS_MIN ? lease_ms : SHORT_LEASE_MS_MIN;
}

/* Sets the memory budget for log entries and queue messages, which is 1 MiB per group and at least 80 MiB. Three uses
 * are each meant to take a quarter of it, over all groups: entries since the last snapshot, older entries that are
 * still kept, and messages that are not yet written to their files on disk. */
static void set_memory_budget(const struct config *c, struct node_options *o)
{
    uint64_t all = (uint64_t)o->groups * MIB > 80 * MIB ? (uint64_t)o->groups * MIB : 80 * MIB;
    uint64_t share = all / 4 / o->groups;
    o->held_bytes_max = all;
    o->log_bytes_least = 64 * MIB;
    o->queue_young_bytes = share < 4 * MIB ? share : 4 * MIB;
    o->lock_memory_bytes = config_number(c, SETTING_LOCK_MEMORY);
    o->queue_memory_bytes = config_number(c, SETTING_QUEUE_MEMORY);
    o->cache_memory_bytes = config_number(c, SETTING_CACHE_MEMORY);
    /* A restart must not fill a database, so the lower defaults wait until `synaxis cluster upgrade` has checked them.
     */
    uint64_t mib = machine_memory_bytes() / MIB;
    o->earlier_lock_memory_bytes = config_is_set(c, SETTING_LOCK_MEMORY) ? 0 : min_u64(mib / 8, 65536) * MIB;
    o->earlier_queue_memory_bytes = config_is_set(c, SETTING_QUEUE_MEMORY) ? 0 : min_u64(mib / 4, 4096) * MIB;
}

/* Sets the options that decide how the node presents itself to Redis drivers. */
static void set_redis_options(const struct config *c, struct node_options *o)
{
    struct address_settings *a = &o->addresses;
    o->resp_port = (uint16_t)config_number(c, SETTING_RESP_PORT);
    a->sentinel_port = (uint16_t)config_number(c, SETTING_SENTINEL_PORT);
    a->announce_port = (uint16_t)config_number(c, SETTING_ANNOUNCE_PORT);
    a->announce_sentinel_port = (uint16_t)config_number(c, SETTING_ANNOUNCE_SENTINEL_PORT);
    snprintf(a->announce_host, sizeof a->announce_host, "%s", config_text(c, SETTING_ANNOUNCE_HOST));
    snprintf(o->sentinel_master, sizeof o->sentinel_master, "%s", config_text(c, SETTING_SENTINEL_MASTER));
    snprintf(o->unix_socket, sizeof o->unix_socket, "%s", config_text(c, SETTING_UNIX_SOCKET));
}

/* Gateways get the descriptors that clients, files and members do not need, and a few of the reserve in any case. */
static uint32_t gateway_links_max(const struct config *c)
{
    enum { FROM_RESERVE = LIMIT_RESERVED_DESCRIPTORS / 8 };
    struct rlimit files;
    uint64_t taken = config_number(c, SETTING_MAXCLIENTS) + LIMIT_RESERVED_DESCRIPTORS;
    uint64_t spare = getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur > taken ? files.rlim_cur - taken : 0;
    return spare < LIMIT_GATEWAYS - FROM_RESERVE ? (uint32_t)spare + FROM_RESERVE : LIMIT_GATEWAYS;
}

static void set_credentials(const struct config *c, struct node_options *o)
{
    snprintf(o->requirepass, sizeof o->requirepass, "%s", config_text(c, SETTING_REQUIREPASS));
    snprintf(o->requirepass_old, sizeof o->requirepass_old, "%s", config_text(c, SETTING_REQUIREPASS_OLD));
    snprintf(o->metrics_password, sizeof o->metrics_password, "%s", config_text(c, SETTING_METRICS_PASSWORD));
    snprintf(o->http_hosts, sizeof o->http_hosts, "%s", config_text(c, SETTING_HTTP_HOSTS));
    snprintf(o->upgrade_without, sizeof o->upgrade_without, "%s", config_text(c, SETTING_UPGRADE_WITHOUT));
    snprintf(o->peer_secret, sizeof o->peer_secret, "%s", config_text(c, SETTING_PEER_SECRET));
    snprintf(o->peer_secret_old, sizeof o->peer_secret_old, "%s", config_text(c, SETTING_PEER_SECRET_OLD));
    o->certificate_suffices = config_number(c, SETTING_TLS_PLAIN) & 2;
    struct gateway_options *g = &o->gateway;
    snprintf(g->secret, sizeof g->secret, "%s", config_text(c, SETTING_GATEWAY_SECRET));
    snprintf(g->secret_old, sizeof g->secret_old, "%s", config_text(c, SETTING_GATEWAY_SECRET_OLD));
    o->clients_need_certificate = o->clients_need_tls && config_number(c, SETTING_TLS_AUTH_CLIENTS) == 2;
}

static enum processor own_processor(void)
{
#if defined(__x86_64__)
    return PROCESSOR_X86_64;
#elif defined(__aarch64__)
    return PROCESSOR_ARM64;
#else
    return PROCESSOR_OTHER;
#endif
}

void server_node_options(const struct config *c, struct node_options *o)
{
    memset(o, 0, sizeof *o);
    const struct config_member *self = config_self(c);
    o->self = self->id;
    o->seed = server_random();
    o->script_memory = script_memory;
    o->processor = own_processor();
    o->n_members = c->n_members;
    for (uint32_t i = 0; i < c->n_members; i++) {
        o->members[i].id = c->members[i].id;
        memcpy(o->members[i].name, c->members[i].name, sizeof o->members[i].name);
        memcpy(o->members[i].host, c->members[i].host, sizeof o->members[i].host);
        o->members[i].peer_port = c->members[i].port;
    }
    o->groups = (uint32_t)config_number(c, SETTING_GROUPS);
    o->streams_with_keys = strcmp(config_text(c, SETTING_STREAMS_WITH), "cache") == 0;
    o->keyspace = strcmp(config_text(c, SETTING_KEYSPACE), "single") == 0 ? KEYSPACE_SINGLE : KEYSPACE_SHARDED;
    o->keyspace = c->values[SETTING_KEYSPACE].source == FROM_DEFAULT ? KEYSPACE_UNSET : o->keyspace;
    o->replication_factor = (uint32_t)config_number(c, SETTING_REPLICATION_FACTOR);
    o->virtual_nodes = (uint32_t)config_number(c, SETTING_VIRTUAL_NODES);
    o->services = (uint32_t)config_number(c, SETTING_NODE_TYPE);
    snprintf(o->zone, sizeof o->zone, "%s", config_text(c, SETTING_NODE_ZONE));
    o->election_ms_min = (uint32_t)config_number(c, SETTING_ELECTION_TIMEOUT_MIN);
    o->election_ms_max = (uint32_t)config_number(c, SETTING_ELECTION_TIMEOUT_MAX);
    o->clock_slack_ms = (uint32_t)config_number(c, SETTING_CLOCK_SLACK);
    o->protocol = consensus_protocol(config_text(c, SETTING_CONSENSUS_TYPE));
    o->heartbeat_ms = (uint32_t)config_number(c, SETTING_HEARTBEAT_INTERVAL);
    o->request_timeout_ms = (uint32_t)config_number(c, SETTING_REQUEST_TIMEOUT);
    o->lock_ttl_ms = config_number(c, SETTING_LOCK_TTL);
    o->loose_locks = LIMIT_LOOSE_LOCKS;
    o->num_partitions = (uint32_t)config_number(c, SETTING_NUM_PARTITIONS);
    o->max_deliver = (uint32_t)config_number(c, SETTING_MAX_DELIVERY_ATTEMPTS);
    o->ack_timeout_ms = config_number(c, SETTING_ACK_TIMEOUT);
    o->http_port = (uint16_t)config_number(c, SETTING_NODE_PORT);
    set_redis_options(c, o);
    set_memory_budget(c, o);
    o->cache_back = strcmp(config_text(c, SETTING_CACHE_WRITE_POLICY), "back") == 0;
    o->key_events = (uint32_t)config_number(c, SETTING_NOTIFY_KEYSPACE_EVENTS);
    o->pops_aside = strcasecmp(config_text(c, SETTING_UNDELIVERED_POPS), "aside") == 0;
    o->cache_s3fifo = strcmp(config_text(c, SETTING_CACHE_POLICY), "s3fifo") == 0;
    uint64_t size = config_number(c, SETTING_CACHE_SIZE);
    bool bytes = config_is_bytes(c, SETTING_CACHE_SIZE);
    o->cache_bytes = bytes ? size : 0;
    o->cache_entries = bytes ? 0 : size;
    o->tcp_keepalive_ms = config_number(c, SETTING_TCP_KEEPALIVE);
    const char *plain = config_text(c, SETTING_TLS_PLAIN);
    o->clients_need_tls =
        config_text(c, SETTING_TLS_CERT)[0] != '\0' && strcmp(plain, "clients") != 0 && strcmp(plain, "all") != 0;
    o->memory_limit_bytes = machine_memory_bytes();
    describe_process(c, o);
    o->client_memory_bytes = config_number(c, SETTING_CLIENT_MEMORY);
    policy_choices_parse(slice_str(config_text(c, SETTING_MAXMEMORY_POLICY)), &o->eviction_policies);
    o->work_ceiling_ms = (uint32_t)config_number(c, SETTING_WORK_CEILING);
    o->script_memory_bytes = (uint32_t)config_number(c, SETTING_SCRIPT_MEMORY);
    o->cache_lease_ms = config_number(c, SETTING_CACHE_LEASE);
    o->cache_short_lease_ms = short_lease_ms(c);
    o->cache_flush_ms = config_number(c, SETTING_CACHE_FLUSH_INTERVAL);
    o->queue_cache_bytes = 2 * 1024 * 1024;
    o->cluster_key = server_cluster_key(c);
    struct buf created = {0};
    config_fixed_lines(c, &created);
    snprintf(o->creation_settings, sizeof o->creation_settings, "%.*s", (int)created.len, (const char *)created.ptr);
    buf_fini(&created);
    snprintf(o->client_host, sizeof o->client_host, "%s", self->host);
    set_credentials(c, o);
    memcpy(o->gateway.name, c->gateway.name, sizeof o->gateway.name);
    o->gateway.grace_period_ms = config_number(c, SETTING_GATEWAY_GRACE_PERIOD);
    o->gateway.links_max = gateway_links_max(c);
}

void server_set_options(struct server *sv)
{
    server_node_options(&sv->config, &sv->options);
    if (config_text(&sv->config, SETTING_PEER_KEYS)[0] != '\0') {
        sv->options.keys = &sv->keys.peers;
        sv->options.crypto = &sv->keys.crypto;
    }
}
