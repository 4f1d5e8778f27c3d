/* Takes an archive's bases and applies its retention, on a thread of their own, so that neither delays the marks. */
#ifndef SYN_CLI_BACKUP_ARCHIVE_BASES_H
#define SYN_CLI_BACKUP_ARCHIVE_BASES_H

#include "cli/backup/archive_writer.h"
#include "cli/cli_ask.h"

#include <pthread.h>

/* What the thread is asked to do, and its results. */
struct base_job {
    uint64_t cluster_id, chain, segment;
    uint64_t retain_from_ms; /* The archive must stay restorable from this Unix time on. */
    bool takes_base;
    struct archive_file oldest_needed;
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
    uint64_t retain_ms, next_pruning_ms, next_attempt_ms, backoff_ms;
};

/* Finds the newest base. The thread will connect to the same addresses as `client`. */
void archive_bases_init(struct archive_bases *b, struct cli *c, struct archive_writer *writer,
                        const struct resp_client *client);
/* Stops the thread, and discards an unfinished base. */
void archive_bases_fini(struct archive_bases *b);

/* Collects the thread's result, or starts the work that is due at the Unix time `wall_ms`. */
void archive_bases_poll(struct archive_bases *b, uint64_t wall_ms);

/* Gives a downloaded base its name, and returns true if there was one. The writer must have just stored a mark that was
 * requested after the last call of archive_bases_poll, and that therefore covers the base. */
bool archive_bases_publish(struct archive_bases *b);

/* Returns true if the writer's last mark can be restored from a base. */
bool archive_bases_reach_mark(const struct archive_bases *b);

#endif
