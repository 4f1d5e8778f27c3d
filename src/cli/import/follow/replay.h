/* Translates the commands of a replication stream into commands for the target, and queues them in im->batch. */
#ifndef SYN_CLI_IMPORT_FOLLOW_REPLAY_H
#define SYN_CLI_IMPORT_FOLLOW_REPLAY_H

#include "cli/import/import.h"
#include "communication/resp.h"

/* The limits for parsing the source's commands. */
extern const struct resp_limits REPLAY_LIMITS;

struct replay {
    struct import *im;
    /* The database that the stream has selected in the source. */
    uint64_t database;
    /* When the current command arrived, on the clock of now_ms(). Redis 6.2 replicates relative TTLs. */
    uint64_t arrived_ms;
    /* The number of writes to selected keys so far, without the deletions that expiry explains. */
    uint64_t client_writes;
    bool in_transaction;
    /* True after a command whose effect only a new snapshot can bring to the target. */
    bool needs_snapshot;
};

/* Replays one command, whose arguments it may overwrite. It stops the import if that is impossible. */
void replay_command(struct replay *r, slice_t *argv, uint32_t argc);

/* Returns true if a client's command can be followed even if the target has no command of that name. */
bool replay_translates(slice_t name);
/* Returns true if a client's command can be followed only if all its keys are in one Raft group. */
bool replay_needs_one_group(slice_t name);

#endif
