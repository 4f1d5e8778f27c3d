/* The operations on data directories that the command-line client offers. They are implemented in src/io, which src/cli
 * may not include, so src/main.c passes them in as function pointers. */
#ifndef SYN_CLI_BACKUP_CLI_OFFLINE_H
#define SYN_CLI_BACKUP_CLI_OFFLINE_H

#include "utils/buf.h"
#include "utils/key_sink.h"
#include "utils/restore_options.h"

#include <stdbool.h>

struct config;

/* Each function returns an exit code. On failure it appends a one-line message to `error`, unless it has written a
 * `reply`. */
struct cli_offline {
    /* Describes a data directory, a backup or an archive. `reply` receives a RESP map if anything could be read. */
    int (*inspect)(const char *dir, struct buf *reply, struct buf *error);
    /* Creates a data directory from a backup or an archive. `report` receives text for the user, even on failure. */
    int (*restore)(const struct restore_options *options, struct buf *report, struct buf *error);
    /* Promotes the running standby, or if `request` is NULL, appends its status to `reply` as a RESP map. `settings`
     * holds n command-line arguments of `synaxis server`. */
    int (*contact_standby)(int n, char *const *settings, const struct promotion *request, struct buf *reply,
                           struct buf *error);
    /* Creates a data directory from the directory of a surviving node. If `execute` is false, it only reports
     * what would be recovered. The other parameters are as above. */
    int (*rescue)(const struct restore_options *options, bool execute, struct buf *report, struct buf *error);
    /* Returns true if these settings would let a promoted standby's node start. */
    bool (*node_can_start)(int n, char *const *settings, struct buf *error);
    /* Loads the settings as the server does, and returns false if they are invalid. The caller calls config_fini. */
    bool (*read_settings)(int n, char *const *settings, struct config *out, struct buf *error);
    /* Passes the keys of a backup or an archive to `sink`. options->check must be set. */
    int (*dump_keys)(const struct restore_options *options, const struct key_sink *sink, struct buf *report,
                     struct buf *error);
    /* The newest cluster version that the server in this program supports. */
    uint32_t newest_cluster_version;
};

#endif
