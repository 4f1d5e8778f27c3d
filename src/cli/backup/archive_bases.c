/* Decides when an archive needs a new base, and when its files are checked (archive_bases.h). */
#include "cli/backup/archive_bases.h"

#include "cli/backup/backup_command.h"
#include "cli/backup/backup_file.h"
#include "cli/cli.h"
#include "utils/compare.h"

#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define DOWNLOAD_NAME "base" BACKUP_UNFINISHED

enum {
    DAY_MS = 24 * 60 * 60 * 1000,
    DEFAULT_RETAIN_MS = 7 * DAY_MS,
    LOG_BYTES_MIN = 256 * 1024 * 1024, /* Fewer entries are replayed in seconds, and are not worth a new base. */
    /* The pause after a pass of the upkeep grows with the number of files, within these bounds. */
    UPKEEP_PAUSE_MIN_MS = 2000,
    UPKEEP_PAUSE_MAX_MS = 30 * 1000,
    /* The default floor has a margin of a tenth of the disk, within these bounds. */
    MARGIN_BYTES_MIN = 128 * 1024 * 1024,
    MARGIN_BYTES_MAX = 1024 * 1024 * 1024,
    BACKOFF_MIN_MS = 1000,
    BACKOFF_MAX_MS = 10 * 60 * 1000,
};

/* The operator can ask for a base with SIGUSR1, for example after a file was damaged. */
static _Atomic bool base_is_requested;

static void request_base(int signal_number)
{
    (void)signal_number;
    base_is_requested = true;
}

/* Returns 0 if the file is missing. */
static uint64_t size_of(const struct archive_bases *b, const struct archive_file *file)
{
    char name[ARCHIVE_NAME_BYTES];
    struct stat st;
    archive_name(file, name);
    return fstatat(b->writer->dir, name, &st, 0) == 0 ? (uint64_t)st.st_size : 0;
}

static void note_base(void *arg, const struct archive_file *file)
{
    struct archive_file *newest = arg;
    if (file->kind == ARCHIVE_BASE && file->segment > newest->segment) {
        *newest = *file;
    }
}

void archive_bases_init(struct archive_bases *b, struct cli *c, struct archive_writer *writer,
                        const struct resp_client *client)
{
    *b = (struct archive_bases){.c = c, .writer = writer, .upkeep = {.c = c, .writer = writer}};
    struct statvfs disk = {0};
    fstatvfs(writer->dir, &disk);
    b->margin_bytes = min_u64(max_u64(disk.f_blocks * disk.f_frsize / 10, MARGIN_BYTES_MIN), MARGIN_BYTES_MAX);
    b->retain_ms = c->opt.retain_ms != 0 ? c->opt.retain_ms : DEFAULT_RETAIN_MS;
    resp_client_init(&b->client, client->endpoints, client->n_endpoints, client->login);
    b->client.stop = &b->stop;
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = request_base, .sa_flags = SA_RESTART}, NULL);
    unlinkat(writer->dir, DOWNLOAD_NAME, 0);
    unlinkat(writer->dir, DOWNLOAD_NAME BACKUP_UNFINISHED, 0);
    archive_each_file(writer->dir, note_base, &b->newest);
    b->base_bytes = size_of(b, &b->newest);
    for (uint64_t i = b->newest.segment; b->newest.segment != 0 && i < writer->head.segment; i++) {
        uint64_t bytes = size_of(b, &(struct archive_file){.kind = ARCHIVE_SEGMENT, .segment = i});
        b->log_bytes += bytes;
        b->newest.segment = bytes > 0 ? b->newest.segment : 0;
    }
}

void archive_bases_fini(struct archive_bases *b)
{
    __atomic_store_n(&b->stop, 1, __ATOMIC_RELAXED);
    if (b->state == BASES_WORKING) {
        pthread_join(b->thread, NULL);
    }
    if (b->upkeep_is_running) {
        pthread_join(b->upkeep_thread, NULL);
    }
    free(b->upkeep.files);
    unlinkat(b->writer->dir, DOWNLOAD_NAME, 0);
    resp_client_fini(&b->client);
}

/* The base stands in for the data of a node that does not report its reserve, or that has fewer groups than others. */
static uint64_t floor_bytes(const struct archive_bases *b)
{
    uint64_t reserve = max_u64(b->node_reserve_bytes, 2 * b->base_bytes);
    return b->c->opt.min_free != 0 ? b->c->opt.min_free : reserve + b->margin_bytes;
}

uint64_t archive_bases_room(const struct archive_bases *b)
{
    /* Callers check before they know the size of a record, so the largest one is set aside. */
    return backup_disk_room(b->writer->dir, floor_bytes(b) + ARCHIVE_RECORD_MAX);
}

static void *work(void *arg)
{
    struct archive_bases *b = arg;
    char path[PATH_MAX + sizeof DOWNLOAD_NAME];
    snprintf(path, sizeof path, "%s/" DOWNLOAD_NAME, b->writer->path);
    b->job.code = backup_write_base(b->c, &b->client, path, b->job.cluster_id, b->job.floor_bytes);
    resp_client_close(&b->client);
    return NULL;
}

bool archive_bases_reach_mark(const struct archive_bases *b)
{
    return !b->writer->needs_chain && b->newest.segment >= b->writer->head.chain;
}

static bool base_is_due(const struct archive_bases *b)
{
    const struct archive_writer *w = b->writer;
    return w->fd >= 0 && !w->must_close && !w->needs_chain && !w->mark.is_partial &&
           archive_bases_room(b) > (now_ms() >= b->next_attempt_ms ? 0 : b->retry_room) &&
           (base_is_requested || !archive_bases_reach_mark(b) ||
            (b->log_bytes >= LOG_BYTES_MIN && b->log_bytes >= 2 * b->base_bytes + w->saved_bytes) ||
            w->mark.wall_ms < b->newest.wall_ms ||
            w->mark.wall_ms >= b->newest.wall_ms + min_u64(b->retain_ms / 2, DAY_MS));
}

static void retry_later(struct archive_bases *b)
{
    b->backoff_ms = min_u64(2 * b->backoff_ms + BACKOFF_MIN_MS, BACKOFF_MAX_MS);
    base_is_requested = true;
    b->next_attempt_ms = now_ms() + b->backoff_ms;
    b->retry_room = archive_bases_room(b) / 4 * 5 + ARCHIVE_RECORD_MAX;
    fprintf(b->c->err, "synaxis: backup: a new base failed, and is retried in %u s\n", (unsigned)b->backoff_ms / 1000);
}

static void finish_upkeep(struct archive_bases *b)
{
    const struct archive_upkeep *u = &b->upkeep;
    uint64_t cap = b->c->opt.max_size;
    b->upkeep_is_running = false;
    b->next_upkeep_ms = now_ms() + min_u64(UPKEEP_PAUSE_MIN_MS + u->count, UPKEEP_PAUSE_MAX_MS);
    b->found_loss = b->found_loss || u->found_loss;
    b->is_over_cap = u->is_over_cap;
    if (b->upkeep_base != b->newest.segment) {
        return; /* The pass may not have seen the newest base. */
    }
    b->newest.segment = u->usable_base == b->newest.segment ? u->usable_base : 0;
    /* The cap can delete only what a later base replaces. */
    if (cap != 0 && b->state == BASES_IDLE && u->log_bytes >= max_u64(cap, b->base_bytes) / 4) {
        base_is_requested = true;
    }
}

static void poll_upkeep(struct archive_bases *b)
{
    if (b->upkeep_is_running && pthread_tryjoin_np(b->upkeep_thread, NULL) == 0) {
        finish_upkeep(b);
    }
    if (!b->upkeep_is_running && (now_ms() >= b->next_upkeep_ms || b->upkeep_base != b->newest.segment)) {
        b->upkeep_base = b->newest.segment;
        b->upkeep.open_segment = b->writer->head.segment;
        b->upkeep.open_bytes = b->writer->fd >= 0 ? b->writer->bytes : 0;
        b->upkeep.retain_ms = b->retain_ms;
        b->upkeep_is_running = pthread_create(&b->upkeep_thread, NULL, archive_upkeep_run, &b->upkeep) == 0;
    }
}

void archive_bases_poll(struct archive_bases *b)
{
    const struct archive_writer *w = b->writer;
    if (b->state == BASES_WORKING && pthread_tryjoin_np(b->thread, NULL) == 0) {
        b->state = b->job.code == CLI_OK ? BASES_DOWNLOADED : BASES_IDLE;
        if (b->job.code != CLI_OK) {
            retry_later(b);
        }
    }
    poll_upkeep(b);
    if (b->state != BASES_IDLE || !base_is_due(b)) {
        return;
    }
    /* A base gives up before the segments have to stop, because it is of no use without a later mark. */
    b->job = (struct base_job){.cluster_id = w->mark.cluster_id,
                               .chain = w->head.chain,
                               .segment = w->head.segment,
                               .floor_bytes = floor_bytes(b) + 2 * (uint64_t)ARCHIVE_RECORD_MAX};
    base_is_requested = false;
    if (pthread_create(&b->thread, NULL, work, b) == 0) {
        b->state = BASES_WORKING;
    } else {
        retry_later(b);
    }
}

bool archive_bases_publish(struct archive_bases *b)
{
    struct archive_writer *w = b->writer;
    struct archive_file base = {ARCHIVE_BASE, b->job.segment, w->mark.wall_ms};
    char name[ARCHIVE_NAME_BYTES];
    /* The segment is closed first, so that a copy of the closed files can be restored as soon as it has the base. */
    if (b->state != BASES_DOWNLOADED || w->mark.is_partial || !archive_writer_close_segment(w)) {
        return false;
    }
    b->state = BASES_IDLE;
    archive_name(&base, name);
    if (w->needs_chain || b->job.chain != w->head.chain || renameat(w->dir, DOWNLOAD_NAME, w->dir, name) < 0) {
        unlinkat(w->dir, DOWNLOAD_NAME, 0);
        retry_later(b);
        return false;
    }
    fsync(w->dir);
    b->newest = base;
    b->base_bytes = size_of(b, &base);
    b->log_bytes = w->saved_bytes = b->backoff_ms = b->next_attempt_ms = 0;
    if (!b->c->opt.quiet) {
        fprintf(b->c->err, "%s/%s: a new base of %.1f MB\n", w->path, name, (double)b->base_bytes / 1e6);
    }
    return true;
}
