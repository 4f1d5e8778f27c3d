/* Decides when an archive needs a new base, and which files it no longer needs (archive_bases.h). */
#include "cli/backup/archive_bases.h"

#include "cli/backup/backup_command.h"
#include "cli/backup/backup_file.h"
#include "cli/cli.h"

#include <errno.h>
#include <limits.h>
#include <sys/stat.h>
#include <unistd.h>

#define DOWNLOAD_NAME "base" BACKUP_UNFINISHED

enum {
    DAY_MS = 24 * 60 * 60 * 1000,
    DEFAULT_RETAIN_MS = 7 * DAY_MS,
    LOG_BYTES_MIN = 256 * 1024 * 1024, /* Fewer entries are replayed in seconds, and are not worth a new base. */
    PRUNING_INTERVAL_MS = 60 * 1000,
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

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Returns 0 if the file is missing. */
static uint64_t size_of(const struct archive_bases *b, const struct archive_file *file)
{
    char name[ARCHIVE_NAME_BYTES];
    struct stat st;
    archive_name(file, name);
    return fstatat(b->writer->dir, name, &st, 0) == 0 ? (uint64_t)st.st_size : 0;
}

struct base_search {
    uint64_t until_ms;
    struct archive_file found;
};

static void note_base(void *arg, const struct archive_file *file)
{
    struct base_search *s = arg;
    if (file->kind == ARCHIVE_BASE && file->wall_ms <= s->until_ms && file->segment > s->found.segment) {
        s->found = *file;
    }
}

static struct archive_file newest_base(const struct archive_bases *b, uint64_t until_ms)
{
    struct base_search search = {.until_ms = until_ms};
    archive_each_file(b->writer->dir, note_base, &search);
    return search.found;
}

void archive_bases_init(struct archive_bases *b, struct cli *c, struct archive_writer *writer,
                        const struct resp_client *client)
{
    *b = (struct archive_bases){.c = c, .writer = writer};
    b->retain_ms = c->opt.retain_ms != 0 ? c->opt.retain_ms : DEFAULT_RETAIN_MS;
    resp_client_init(&b->client, client->endpoints, client->n_endpoints, client->login);
    b->client.stop = &b->stop;
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = request_base, .sa_flags = SA_RESTART}, NULL);
    unlinkat(writer->dir, DOWNLOAD_NAME, 0);
    unlinkat(writer->dir, DOWNLOAD_NAME BACKUP_UNFINISHED, 0);
    b->newest = newest_base(b, UINT64_MAX);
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
    unlinkat(b->writer->dir, DOWNLOAD_NAME, 0);
    resp_client_fini(&b->client);
}

static void delete_if_old(void *arg, const struct archive_file *file)
{
    struct archive_bases *b = arg;
    char name[ARCHIVE_NAME_BYTES];
    archive_name(file, name);
    if (file->segment < b->job.oldest_needed.segment && unlinkat(b->writer->dir, name, 0) < 0 && errno != ENOENT) {
        fprintf(b->c->err, "synaxis: backup: cannot delete %s/%s: %s\n", b->writer->path, name, strerror(errno));
        b->job.oldest_needed.segment = 0;
    }
}

static void delete_if_old_base(void *arg, const struct archive_file *file)
{
    if (file->kind == ARCHIVE_BASE) {
        delete_if_old(arg, file);
    }
}

static void *work(void *arg)
{
    struct archive_bases *b = arg;
    b->job.oldest_needed = newest_base(b, b->job.retain_from_ms);
    /* The bases go first, so that none is left without its segments. */
    if (archive_each_file(b->writer->dir, delete_if_old_base, b)) {
        archive_each_file(b->writer->dir, delete_if_old, b);
    }
    if (b->job.takes_base) {
        char path[PATH_MAX + sizeof DOWNLOAD_NAME];
        snprintf(path, sizeof path, "%s/" DOWNLOAD_NAME, b->writer->path);
        b->job.code = backup_write_base(b->c, &b->client, path, b->job.cluster_id);
        resp_client_close(&b->client);
    }
    return NULL;
}

bool archive_bases_reach_mark(const struct archive_bases *b)
{
    return !b->writer->needs_chain && b->newest.segment >= b->writer->head.chain;
}

static bool base_is_due(const struct archive_bases *b)
{
    const struct archive_writer *w = b->writer;
    return w->fd >= 0 && !w->must_close && !w->needs_chain && now_ms() >= b->next_attempt_ms &&
           (base_is_requested || !archive_bases_reach_mark(b) ||
            (b->log_bytes >= LOG_BYTES_MIN && b->log_bytes >= 2 * b->base_bytes + w->saved_bytes) ||
            w->mark.wall_ms >= b->newest.wall_ms + min_u64(b->retain_ms / 2, DAY_MS));
}

static void retry_later(struct archive_bases *b)
{
    b->backoff_ms = min_u64(2 * b->backoff_ms + BACKOFF_MIN_MS, BACKOFF_MAX_MS);
    base_is_requested = true;
    b->next_attempt_ms = now_ms() + b->backoff_ms;
    fprintf(b->c->err, "synaxis: backup: a new base failed, and is retried in %u s\n", (unsigned)b->backoff_ms / 1000);
}

void archive_bases_poll(struct archive_bases *b, uint64_t wall_ms)
{
    const struct archive_writer *w = b->writer;
    if (b->state == BASES_WORKING && pthread_tryjoin_np(b->thread, NULL) == 0) {
        b->state = b->job.takes_base && b->job.code == CLI_OK ? BASES_DOWNLOADED : BASES_IDLE;
        if (b->job.code != CLI_OK) {
            retry_later(b);
        }
    }
    if (b->state != BASES_IDLE || (!base_is_due(b) && now_ms() < b->next_pruning_ms)) {
        return;
    }
    b->newest.segment = size_of(b, &b->newest) > 0 ? b->newest.segment : 0;
    b->job = (struct base_job){.cluster_id = w->mark.cluster_id,
                               .chain = w->head.chain,
                               .segment = w->head.segment,
                               .retain_from_ms = wall_ms - min_u64(wall_ms, b->retain_ms),
                               .takes_base = base_is_due(b)};
    if (b->job.takes_base) {
        base_is_requested = false;
    }
    b->next_pruning_ms = now_ms() + PRUNING_INTERVAL_MS;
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
    if (b->state != BASES_DOWNLOADED || !archive_writer_close_segment(w)) {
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
    b->log_bytes = w->saved_bytes = b->backoff_ms = 0;
    if (!b->c->opt.quiet) {
        fprintf(b->c->err, "%s/%s: a new base of %.1f MB\n", w->path, name, (double)b->base_bytes / 1e6);
    }
    return true;
}
