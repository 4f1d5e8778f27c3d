/* The options of `synaxis restore`, which src/cli parses and src/io/offline carries out. */
#ifndef SYN_UTILS_RESTORE_OPTIONS_H
#define SYN_UTILS_RESTORE_OPTIONS_H

#include <stdbool.h>
#include <stdint.h>

struct restore_options {
    const char *source; /* a backup file, or the directory of an archive */
    const char *http;   /* the host at which a standby serves its metrics, or NULL */
    uint16_t http_port;
    /* Command-line arguments of `synaxis server`. Settings in the environment apply as well. */
    char *const *settings;
    int n_settings;
    uint64_t until_ms; /* --until as a Unix time, or 0 for the end of the archive */
    bool follow, quiet;
    uint32_t shards; /* --shards, or 0 to keep the groups */
    /* True if every node is restored, and not only this one. Under Raft, each then seeds its own share of the groups.
     * It needs a cluster_time by the time that the restore finishes. */
    bool every_node;
    uint64_t cluster_time; /* --cluster-time in Unix seconds, or 0 */
    /* For this long after its start, the new cluster grants no lock. UINT64_MAX stands for LOCK_TTL. */
    uint64_t lock_pause_ms;
    bool check; /* The data goes to temporary files, and the node's own store is never opened. */
};

/* A standby's number is a multiple of this prime, so that a typing error is noticed before a switch is committed. */
enum { STANDBY_NUMBER_FACTOR = 997 };

/* Derives a standby's number from random bits. It is not 0, and is small enough to be exact in JSON. */
static inline uint64_t standby_number(uint64_t bits)
{
    return (bits % (UINT64_C(1) << 43) + 1) * STANDBY_NUMBER_FACTOR;
}

/* What `synaxis promote` asks of a standby. It is sent as it is, so new fields must change its size. */
struct promotion {
    uint64_t committed_switch;    /* the switch that the command has just committed to this standby, or 0 */
    uint64_t old_cluster_stopped; /* 1 if the operator has confirmed it. The other fields apply only then. */
    uint64_t until_ms, cluster_time;
    uint64_t lock_pause_ms; /* UINT64_MAX stands for LOCK_TTL. */
};

#endif
