/* Takes an archive's bases and runs its upkeep, on threads of their own, so that neither delays the marks. */
#ifndef SYN_CLI_BACKUP_ARCHIVE_BASES_H
#define SYN_CLI_BACKUP_ARCHIVE_BASES_H

#include "cli/backup/archive_upkeep.h"
#include "cli/cli_ask.h"

#include <pthread.h>

/* What the thread is asked to do, and its results. */
struct base_job {
    uint64_t cluster_id, chain, segment, floor_bytes;
    int code;
};

struct archive_bases {
    struct cli *c;
    struct archive_writer *writer; /* The thread uses only its directory. */
    struct resp_client client;
    volatile sig_atomic_t stop;
    pthread_t thread;
    enum { BASES_IDLE, BASES_WORKING, BASES_DOWNLOADED } state;
    struct base_job job;
    struct archive_file newest; /* The newest base. Its segment is 0 if there is none that leads to the last mark. */
    /* The size of that base, and of the entries since, to which the caller adds. */
    uint64_t base_bytes, log_bytes;
    uint64_t retain_ms, next_attempt_ms, backoff_ms;
    uint64_t retry_room; /* With this much room, a failed base is retried at once. */
    /* The default floor is their sum. The caller sets what a node needs, if the node says so. */
    uint64_t node_reserve_bytes, margin_bytes;
    struct archive_upkeep upkeep;
    pthread_t upkeep_thread;
    uint64_t next_upkeep_ms;
    uint64_t upkeep_base; /* The newest base's segment when the last pass began. */
    bool upkeep_is_running, is_over_cap;
    bool found_loss; /* The upkeep has found a missing or damaged file. The caller resets this. */
};

/* Finds the newest base. The thread will connect to the same addresses as `client`. */
void archive_bases_init(struct archive_bases *b, struct cli *c, struct archive_writer *writer,
                        const struct resp_client *client);
/* Stops the threads, and discards an unfinished base. */
void archive_bases_fini(struct archive_bases *b);

/* Collects the thread's result, or starts the work that is due. */
void archive_bases_poll(struct archive_bases *b);

/* Gives a downloaded base its name, and returns true if there was one. The writer must have just stored a mark that was
 * requested after the last call of archive_bases_poll, and that therefore covers the base. */
bool archive_bases_publish(struct archive_bases *b);

/* Returns how many bytes may be written before the disk's free space reaches the floor. */
uint64_t archive_bases_room(const struct archive_bases *b);

/* Returns true if the writer's last mark can be restored from a base. */
bool archive_bases_reach_mark(const struct archive_bases *b);

#endif
