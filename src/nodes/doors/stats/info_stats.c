/* Collects, samples and prints the counters of INFO stats (info_stats.h). */
#include "nodes/doors/stats/info_stats.h"

#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/doors/service_api.h"

enum { SAMPLE_INTERVAL_MS = 1000 };

void info_put(struct buf *b, const char *name, uint64_t value)
{
    buf_printf(b, "%s:%llu\r\n", name, (unsigned long long)value);
}

void info_put_size(struct buf *b, const char *name, uint64_t bytes)
{
    static const char units[] = "BKMGT";
    double shown = (double)bytes;
    size_t u = 0;
    for (; shown >= 1024 && units[u + 1] != '\0'; u++) {
        shown /= 1024;
    }
    info_put(b, name, bytes);
    buf_printf(b, "%s_human:%.*f%c\r\n", name, u > 0 ? 2 : 0, shown, units[u]);
}

static void collect_traffic(struct node *n)
{
    uint64_t *total = n->counters.total;
    total[COUNTER_COMMANDS] = n->doors->total_commands;
    total[COUNTER_NET_INPUT] = metrics_get(&n->metrics, METRIC_BYTES_IN_TOTAL);
    total[COUNTER_NET_OUTPUT] = metrics_get(&n->metrics, METRIC_BYTES_OUT_TOTAL);
    total[COUNTER_PEER_INPUT] = metrics_get(&n->metrics, METRIC_PEER_BYTES_IN_TOTAL);
    total[COUNTER_PEER_OUTPUT] = metrics_get(&n->metrics, METRIC_PEER_BYTES_OUT_TOTAL);
}

static void collect_all(struct node *n)
{
    uint64_t *total = n->counters.total;
    collect_traffic(n);
    total[COUNTER_CONNECTIONS] = n->doors->total_conns;
    total[COUNTER_REJECTED_CONNECTIONS] = metrics_get_at(&n->metrics, METRIC_REFUSED_TOTAL, REFUSED_CONNECTIONS);
    total[COUNTER_SLOW_READERS] =
        metrics_get_at(&n->metrics, METRIC_REFUSED_TOTAL, REFUSED_OUTPUT) - total[COUNTER_EVICTED_CLIENTS];
    total[COUNTER_TURNS] = n->turn_no;
    apis_call(counters, n);
}

void info_stats_sample(struct node *n)
{
    struct server_counters *k = &n->counters;
    if (n->now_ms - k->newer.at_ms >= SAMPLE_INTERVAL_MS) {
        collect_traffic(n);
        k->older = k->newer;
        k->newer.at_ms = n->now_ms;
        memcpy(k->newer.total, k->total, sizeof k->newer.total);
    }
}

void info_stats_reset(struct node *n)
{
    collect_all(n);
    memcpy(n->counters.at_reset, n->counters.total, sizeof n->counters.at_reset);
}

static double per_second(const struct node *n, enum server_counter id)
{
    const struct server_counters *k = &n->counters;
    uint64_t elapsed_ms = n->now_ms - (k->older.at_ms > n->started_ms ? k->older.at_ms : n->started_ms);
    return elapsed_ms > 0 ? (double)(k->total[id] - k->older.total[id]) * 1000 / (double)elapsed_ms : 0;
}

static bool counts_keys(enum server_counter id)
{
    return id == COUNTER_EXPIRED_KEYS || id == COUNTER_EXPIRED_FIELDS || id == COUNTER_EVICTED_KEYS ||
           id == COUNTER_KEY_HITS || id == COUNTER_KEY_MISSES;
}

void info_stats_put(struct node *n, struct buf *b)
{
    static const char *const fields[] = {
#define X(id, field) field,
        SERVER_COUNTERS(X)
#undef X
    };
    const struct server_counters *k = &n->counters;
    collect_all(n);
    for (uint32_t i = 0; i < COUNTER_COUNT; i++) {
        if (!counts_keys(i) || !cluster_usage_is_unknown(n)) {
            info_put(b, fields[i], k->total[i] > k->at_reset[i] ? k->total[i] - k->at_reset[i] : 0);
        }
    }
    info_put(b, "migrate_cached_sockets", 0); /* There is no MIGRATE, so no node holds such a socket. */
    buf_printf(b, "instantaneous_ops_per_sec:%.0f\r\n", per_second(n, COUNTER_COMMANDS));
    buf_printf(b, "instantaneous_input_kbps:%.2f\r\n", per_second(n, COUNTER_NET_INPUT) / 1024);
    buf_printf(b, "instantaneous_output_kbps:%.2f\r\n", per_second(n, COUNTER_NET_OUTPUT) / 1024);
    buf_printf(b, "instantaneous_input_repl_kbps:%.2f\r\n", per_second(n, COUNTER_PEER_INPUT) / 1024);
    buf_printf(b, "instantaneous_output_repl_kbps:%.2f\r\n", per_second(n, COUNTER_PEER_OUTPUT) / 1024);
}
