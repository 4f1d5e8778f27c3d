/* The options of `synaxis restore`, which src/cli parses and src/io/offline carries out. */
#ifndef SYN_UTILS_RESTORE_OPTIONS_H
#define SYN_UTILS_RESTORE_OPTIONS_H

#include <stdbool.h>
#include <stdint.h>

struct restore_options {
    const char *source; /* a backup file, or the directory of an archive */
    /* Command-line arguments of `synaxis server`. Settings in the environment apply as well. */
    char *const *settings;
    int n_settings;
    uint64_t until_ms; /* --until as a Unix time, or 0 for the end of the archive */
    bool follow;
    uint32_t shards; /* --shards, or 0 to keep the groups */
    /* True if every node is restored, and not only this one. Under Raft, each then seeds its own share of the groups.
     * It needs a cluster_time by the time that the restore finishes. */
    bool every_node;
    uint64_t cluster_time;  /* --cluster-time in Unix seconds, or 0 */
    uint64_t lock_pause_ms; /* For this long after its start, the new cluster grants no lock. */
};

#endif
