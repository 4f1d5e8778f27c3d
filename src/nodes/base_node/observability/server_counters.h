/* The counters of INFO stats, which CONFIG RESETSTAT resets. None of them is replicated. */
#ifndef SYN_NODES_BASE_NODE_OBSERVABILITY_SERVER_COUNTERS_H
#define SYN_NODES_BASE_NODE_OBSERVABILITY_SERVER_COUNTERS_H

#include <stdint.h>

/* X(ID, field). The first COUNTER_RATES counters are also shown per second. */
#define SERVER_COUNTERS(X)                                                                                             \
    X(COMMANDS, "total_commands_processed")                                                                            \
    X(NET_INPUT, "total_net_input_bytes")                                                                              \
    X(NET_OUTPUT, "total_net_output_bytes")                                                                            \
    X(PEER_INPUT, "total_net_repl_input_bytes")                                                                        \
    X(PEER_OUTPUT, "total_net_repl_output_bytes")                                                                      \
    X(CONNECTIONS, "total_connections_received")                                                                       \
    X(REJECTED_CONNECTIONS, "rejected_connections")                                                                    \
    X(EXPIRED_KEYS, "expired_keys")                                                                                    \
    X(EXPIRED_FIELDS, "expired_subkeys")                                                                               \
    X(EVICTED_KEYS, "evicted_keys")                                                                                    \
    X(EVICTED_CLIENTS, "evicted_clients")                                                                              \
    X(EVICTED_SCRIPTS, "evicted_scripts")                                                                              \
    X(KEY_HITS, "keyspace_hits")                                                                                       \
    X(KEY_MISSES, "keyspace_misses")                                                                                   \
    X(ERRORS, "total_error_replies")                                                                                   \
    X(READS, "total_reads_processed")                                                                                  \
    X(SLOW_READERS, "client_output_buffer_limit_disconnections")                                                       \
    X(TURNS, "eventloop_cycles")                                                                                       \
    X(DENIED_AUTH, "acl_access_denied_auth")                                                                           \
    X(DENIED_COMMAND, "acl_access_denied_cmd")                                                                         \
    X(DENIED_KEY, "acl_access_denied_key")                                                                             \
    X(DENIED_CHANNEL, "acl_access_denied_channel")

enum server_counter {
#define X(id, field) COUNTER_##id,
    SERVER_COUNTERS(X)
#undef X
        COUNTER_COUNT
};

enum { COUNTER_RATES = COUNTER_PEER_OUTPUT + 1 };

struct server_counters {
    /* The totals since the node started. Those that another module keeps are copied here when they are needed. */
    uint64_t total[COUNTER_COUNT];
    uint64_t at_reset[COUNTER_COUNT];
    /* The two latest samples, which are at least a second apart. Rates are measured from the older one. */
    struct counter_sample {
        uint64_t at_ms;
        uint64_t total[COUNTER_RATES];
    } older, newer;
};

#endif
