/* Implements the INFO command, which shows this node's state and counters under the field names that Redis tools
 * expect. Each service can add a section of its own. */
#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/doors/connections/spare_connections.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/stats/info_stats.h"
#include "nodes/doors/transactions/multi.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/parked_call.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/subscriptions/subscriptions.h"
#include "nodes/doors/sentinel/sentinel.h"
#include "nodes/service_calls.h"
#include "nodes/tenants/upgrade_forecast.h"

#include <ctype.h>
#include <limits.h>

static bool is_section_requested(const struct call *c, const char *section)
{
    /* As in Redis, the long sections are not shown by default. */
    bool is_default = strcmp(section, "commandstats") != 0 && strcmp(section, "latencystats") != 0 &&
                      strcmp(section, "databases") != 0 && strcmp(section, "upgrade") != 0;
    bool wanted = c->argc == 1 && is_default;
    for (uint32_t i = 1; i < c->argc; i++) {
        wanted = wanted || slice_ieq(c->argv[i], section) || slice_ieq(c->argv[i], "all") ||
                 slice_ieq(c->argv[i], "everything") || (slice_ieq(c->argv[i], "default") && is_default);
    }
    return wanted;
}

static void info_server(struct node *n, struct buf *b)
{
    uint64_t up = (n->now_ms - n->started_ms) / 1000;
    buf_printf(b,
               "# Server\r\nredis_version:%s\r\nsynaxis_version:%s\r\nredis_mode:standalone\r\nserver_name:synaxis\r\n",
               REDIS_VERSION, SYNAXIS_VERSION);
    buf_printf(b, "cluster_version:%u\r\n", n->cluster_version);
    buf_printf(b, "switch_state:%s\r\n", switch_phase_name(n->switching.known.phase));
    uint64_t crossed_ms = n->switching.cross_slot_ms;
    buf_printf(b, "switch_needs_all_members:%d\r\ncross_slot_last_time:%llu\r\n", n->opt.cache_back,
               (unsigned long long)(crossed_ms != 0 ? (n->wall_ms - (n->now_ms - crossed_ms)) / 1000 : 0));
    buf_append_str(b, "cluster_id:");
    if (n->cluster_id != 0) { /* The field is empty until the node has learned the ID. PBFT has none. */
        buf_printf(b, "%016llx", (unsigned long long)n->cluster_id);
    }
    buf_append_str(b, "\r\nnode_type:");
    layout_service_names(node_types_effective(n), ',', b);
    buf_append_str(b, "\r\n");
    buf_printf(b,
               "node_id:%s\r\nrun_id:%016llx%016llx\r\ntcp_port:%u\r\nhttp_port:%u\r\nuptime_in_seconds:%llu\r\nuptime_"
               "in_days:%llu\r\n",
               node_name_of(n, n->opt.self), (unsigned long long)n->opt.node_uuid,
               (unsigned long long)n->opt.incarnation, n->opt.resp_port, n->opt.http_port, (unsigned long long)up,
               (unsigned long long)up / 86400);
    buf_printf(b, "os:%s\r\nmultiplexing_api:epoll\r\n", n->opt.os);
    info_put(b, "arch_bits", sizeof(void *) * CHAR_BIT);
    info_put(b, "process_id", n->opt.process_id);
    info_put(b, "server_time_usec", n->wall_ms * 1000);
}

static void put_watchers(const struct node *n, struct buf *b)
{
    uint64_t clients = 0;
    list_each (it, &n->doors->all) {
        const struct multi_state *m = CONTAINER_OF(it, struct conn, all)->multi_state;
        clients += m != NULL && m->watched.len > 0;
    }
    info_put(b, "watching_clients", clients);
    info_put(b, "total_watched_keys", multi_count_watched(n, NULL));
}

static void info_clients(struct node *n, struct buf *b)
{
    buf_printf(b, "# Clients\r\nconnected_clients:%llu\r\nmaxclients:%llu\r\n", (unsigned long long)n->doors->n_conns,
               (unsigned long long)clients_limit(n));
    blocked_put_info(n, b);
    buf_printf(b, "pending_requests:%llu\r\n", (unsigned long long)services_awaited_requests(n).in_flight);
    subscriptions_info_clients(n, b);
    put_watchers(n, b);
}

static void info_stats(struct node *n, struct buf *b)
{
    struct request_counts requests = services_awaited_requests(n);
    buf_append_str(b, "# Stats\r\n");
    info_stats_put(n, b);
    info_put(b, "requests_in_flight", requests.in_flight);
    info_put(b, "requests_parked", requests.parked);
    subscriptions_info_stats(n, b);
    apis_each (k) {
        if (k->stats != NULL) {
            k->stats(n, b);
        }
    }
}

/* Returns what ails this node although it may be ready, as words that follow its name, or "". */
static const char *node_warning(const struct node *n)
{
    if (doors_are_full(n)) {
        return AT_MAXCLIENTS_TEXT;
    }
    if (busy_is_starved(n)) {
        return "lacks processor time";
    }
    if (disk_is_slow(n)) {
        return "has a slow disk";
    }
    return "";
}

static void info_synaxis(struct node *n, struct buf *b)
{
    uint32_t led = 0, leaderless = 0, linked = 0, moving = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        bool leads = n->groups[i].hosted && n->groups[i].is_primary;
        led += leads;
        moving += leads && !consensus_is_bft(n->opt.protocol) && !placement_is_reached(&n->groups[i]);
        leaderless += group_reachable_leader(n, &n->groups[i]) == 0;
    }
    for (uint32_t i = 0; i < n->n_peers; i++) {
        linked += peer_linked(&n->peers[i]);
    }
    buf_printf(b,
               "# "
               "Synaxis\r\ncluster_members:%u\r\npeers_linked:%u\r\ngroups:%u\r\ngroups_led:%u\r\ngroups_without_"
               "leader:%u\r\nspace_low:%d\r\n",
               n->opt.n_members, linked, n->opt.groups, led, leaderless, n->space_low);
    buf_printf(b, "keyspace_layout:%s\r\n", keyspace_layout_name(n));
    const struct shard_map *map = &n->layout.splits;
    buf_printf(b, "keyspace_shards:%u\r\n",
               map->n_splits > 0 ? map->shards[map->n_splits] : database_groups(n, SERVICE_CACHE, 0).count);
    char status[320];
    node_status_line(n, status, sizeof status);
    buf_printf(b, "groups_moving:%u\r\nnode_status:%s\r\n", moving, status);
    buf_append_str(b, "node_warning:");
    if (!link_health_describe(n, b)) {
        buf_append_str(b, node_warning(n));
    }
    buf_append_str(b, "\r\n");
    members_info_removed(n, b);
    archive_registry_info(n, b);
    buf_printf(b, "is_gateway:%d\r\n", n->opt.is_gateway);
    gateways_info(n, b);
}

static void info_memory(struct node *n, struct buf *b)
{
    const struct metrics_process *p = &n->metrics.process;
    /* A gateway adds the cluster's data, as last known, to its own memory, as if it stored that data itself. */
    static const struct cluster_usage NONE;
    const struct cluster_usage *cluster = n->opt.is_gateway ? &n->as_gateway->usage->sum : &NONE;
    uint64_t system_bytes = cluster->valid_until_ms != 0 ? cluster->memory.system : n->opt.memory_limit_bytes;
    buf_append_str(b, "# Memory\r\n");
    info_put_size(b, "used_memory", p->resident_bytes + cluster->memory.dataset);
    info_put_size(b, "used_memory_rss", p->resident_bytes);
    info_put_size(b, "used_memory_peak", p->peak_resident_bytes + cluster->peak_dataset);
    apis_call(memory, n, b);
    if (p->allocated_bytes != 0) {
        info_put(b, "allocator_allocated", p->allocated_bytes);
        buf_printf(b, "mem_fragmentation_ratio:%.2f\r\n", (double)p->resident_bytes / (double)p->allocated_bytes);
    }
    if (system_bytes != 0) {
        info_put_size(b, "total_system_memory", system_bytes);
    }
    info_put(b, "mem_clients_normal", n->doors->owed_bytes);
    info_put_size(b, "maxmemory",
                  cluster->valid_until_ms != 0 ? cluster->memory.limit : services_memory_limits(n).effective);
}

/* Snapshots take the place of Redis' RDB file, and the log that of its append-only file, which is never rewritten. */
static void info_persistence(struct node *n, struct buf *b)
{
    uint64_t changes = 0, saved_wall_ms = n->started_wall_ms;
    bool saving = false, failed = false;
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        changes += g->changes - g->saved_changes;
        saved_wall_ms = g->saved_wall_ms > saved_wall_ms ? g->saved_wall_ms : saved_wall_ms;
        saving |= g->snap.making;
        failed |= g->save_failed;
    }
    buf_append_str(b, "# Persistence\r\nloading:0\r\nasync_loading:0\r\n");
    info_put(b, "rdb_changes_since_last_save", changes);
    info_put(b, "rdb_bgsave_in_progress", saving);
    info_put(b, "rdb_last_save_time", saved_wall_ms / 1000);
    info_put(b, "rdb_saves", metrics_get(&n->metrics, METRIC_SNAPSHOTS_TOTAL));
    buf_printf(b, "rdb_last_bgsave_status:%s\r\n", failed ? "err" : "ok");
    buf_append_str(b, "aof_enabled:1\r\naof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0\r\n");
    buf_printf(b, "aof_last_write_status:%s\r\n", n->space_full ? "err" : "ok");
    info_put(b, "aof_current_size", n->disk.log);
}

static uint64_t applied_entries(const struct node *n)
{
    uint64_t entries = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        entries += n->groups[i].hosted ? n->groups[i].applied : 0;
    }
    return entries;
}

static void info_replication(struct node *n, struct buf *b)
{
    const char *role = sentinel_is_master(n) ? "master" : "slave\r\nmaster_link_status:down";
    buf_printf(b, "# Replication\r\nrole:%s\r\nconnected_slaves:0\r\n", role);
    info_put(b, "master_repl_offset", applied_entries(n));
}

/* The server starts no child processes. */
static void info_cpu(struct node *n, struct buf *b)
{
    const struct metrics_process *p = &n->metrics.process;
    buf_printf(b, "# CPU\r\nused_cpu_sys:%.6f\r\nused_cpu_user:%.6f\r\n", (double)p->system_cpu_us / 1e6,
               (double)(p->cpu_us - p->system_cpu_us) / 1e6);
    buf_append_str(b, "used_cpu_sys_children:0.000000\r\nused_cpu_user_children:0.000000\r\n");
}

/* Some client libraries check this section to detect Redis Cluster. It is reported as disabled, because every node
 * accepts every command. */
static void info_cluster(struct node *n, struct buf *b)
{
    (void)n;
    buf_append_str(b, "# Cluster\r\ncluster_enabled:0\r\n");
}

static void info_keyspace(const struct call *c, struct buf *b)
{
    buf_append_str(b, b->len > 0 ? "\r\n" : "");
    buf_append_str(b, "# Keyspace\r\n");
    apis_each (k) {
        if (k->keyspace != NULL) {
            k->keyspace(c->n, access_databases(c->n, c->conn, "INFO"), b);
        }
    }
}

/* Names the topic if the caller could learn of it otherwise. Separators of INFO and of Nagios' output are escaped. */
static void put_largest_topic(const struct call *c, const struct usage_row *row, struct buf *b)
{
    slice_t name = database_name(row->largest_topic);
    if (name.len > 0 && access_may_in(c->n, c->conn, row->database, "QUEUE.INFO", &name)) {
        buf_append_str(b, ",largest_topic=");
        for (const uint8_t *at = name.ptr; at < name.ptr + name.len; at++) {
            buf_printf(b, isgraph(*at) && strchr(",=|\\", *at) == NULL ? "%c" : "\\x%02x", *at);
        }
    }
}

/* The fields do not begin with "db", because Redis tools take those for lines of the keyspace section. */
static void info_databases(const struct call *c, struct buf *b)
{
    struct usage_row rows[USAGE_ROWS];
    usage_report_take(c->n, rows);
    uint32_t visible = access_databases(c->n, c->conn, "INFO"), members = c->n->opt.n_members;
    uint32_t reporting = c->n->opt.is_gateway ? cluster_usage_merge_reports(c->n, rows) : members;
    buf_printf(b, "%s# Databases\r\n", b->len > 0 ? "\r\n" : "");
    if (reporting < members) {
        buf_printf(b, "databases_partial:reporting_members=%u,total_members=%u\r\n", reporting, members);
    }
    for (const struct usage_row *r = rows; r < rows + USAGE_ROWS; r++) {
        if (r->is_shown && (visible >> r->database & 1) != 0) {
            buf_printf(b, "database%u_%s:used=%llu,limit=%llu,quota=%llu,full=%d,refused=%llu", r->database,
                       r->resource, (unsigned long long)r->used, (unsigned long long)r->limit,
                       (unsigned long long)r->quota, r->is_full, (unsigned long long)r->refusals);
            buf_append_str(b, r->pauses_workers ? ",workers_paused=1" : "");
            put_largest_topic(c, r, b);
            buf_append_str(b, "\r\n");
        }
    }
}

static void put_sections(const struct call *c, const struct info_section *s, size_t count, struct buf *b)
{
    for (size_t i = 0; i < count; i++) {
        if (s[i].name != NULL && is_section_requested(c, s[i].name)) {
            buf_append_str(b, b->len > 0 ? "\r\n" : "");
            s[i].put(c->n, b);
        }
    }
}

static void put_info(struct call *c)
{
    static const struct info_section before[] = {
        {"server", info_server}, {"clients", info_clients}, {"memory", info_memory}};
    static const struct info_section stats = {"stats", info_stats};
    static const struct info_section after[] = {{"synaxis", info_synaxis},           {"persistence", info_persistence},
                                                {"replication", info_replication},   {"cpu", info_cpu},
                                                {"commandstats", info_commandstats}, {"errorstats", info_errorstats},
                                                {"latencystats", info_latencystats}, {"cluster", info_cluster}};
    struct buf b = {0};
    put_sections(c, before, sizeof before / sizeof before[0], &b);
    if (is_section_requested(c, "memory")) { /* This last line of the section depends on the connection. */
        buf_printf(&b, "maxmemory_policy:%s\r\n", eviction_policy_name(eviction_policy_of(c->n, c->conn->db)));
    }
    put_sections(c, &stats, 1, &b);
    apis_each (k) {
        put_sections(c, &k->info, 1, &b);
    }
    put_sections(c, after, sizeof after / sizeof after[0], &b);
    if (is_section_requested(c, "databases")) {
        info_databases(c, &b);
    }
    /* A forecast that left out some databases would pass for a complete one. */
    uint32_t all = (1u << DATABASES) - 1;
    if (is_section_requested(c, "upgrade") && (access_databases(c->n, c->conn, "INFO") & all) == all) {
        upgrade_forecast_put(c->n, &b);
    }
    if (is_section_requested(c, "keyspace")) {
        info_keyspace(c, &b);
    }
    resp_verbatim(c->reply, "txt", buf_slice(&b));
    buf_fini(&b);
}

/* --- A follower can pass on the reply to a write before it has applied that write. To show the client's own writes,
 * INFO then waits for the entries that the node has received. The wait is short, because INFO must work in an outage.
 * A gateway waits for a round of fresh figures instead, whose number takes the place of `entries`. */

enum { APPLY_WAIT_MS = 200 };

struct waiting_info {
    struct parked_call call;
    uint64_t entries;
};

static uint64_t received_entries(const struct node *n)
{
    uint64_t entries = 0;
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (g->hosted && g->consensus != NULL) {
            struct consensus_status status;
            consensus_status(g->consensus, &status);
            entries += g->leads ? g->applied : status.last;
        }
    }
    return entries;
}

static void resume_info(struct call *c, struct parked_call *p);

static void put_info_once_applied(struct call *c, uint64_t entries)
{
    static const struct parked_kind KIND = {.size = sizeof(struct waiting_info), .run = resume_info, .counted = true};
    if ((c->n->opt.is_gateway ? cluster_usage_answered(c->n) : applied_entries(c->n)) >= entries) {
        put_info(c);
        return;
    }
    struct waiting_info *w = call_park(c, &KIND, &c->n->doors->put_off);
    w->entries = entries;
    doors_wake(c->n, c->n->now_ms + 1);
}

static void resume_info(struct call *c, struct parked_call *p)
{
    put_info_once_applied(c, c->n->now_ms - p->began_ms < APPLY_WAIT_MS ? ((struct waiting_info *)p)->entries : 0);
}

static void handle_info(struct call *c)
{
    /* SENTINEL_PORT builds its own reply from this one, and so needs it at once. */
    bool waits = c->conn->has_written && !c->after_commit && !c->conn->sentinel_only;
    c->conn->has_written = false;
    put_info_once_applied(c, !waits ? 0 : c->n->opt.is_gateway ? cluster_usage_refresh(c->n) : received_entries(c->n));
}

static const struct command ROWS[] = {
    {"INFO", -1, CMD_READ, handle_info, "server",
     "Shows information and statistics about this node. In commandstats, `usec` is the time from each command to its "
     "reply, including waits, with a resolution of one millisecond.",
     "[section ...]", "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_info_rows = COMMAND_TABLE(ROWS);
