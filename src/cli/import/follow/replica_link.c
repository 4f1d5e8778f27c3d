/* Speaks the replica's side of Redis' replication protocol (replica_link.h). */
#include "cli/import/follow/replica_link.h"

#include "cli/cli.h"
#include "cli/import/files.h"
#include "utils/alloc.h"
#include "utils/settings/units.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <time.h>
#include <unistd.h>

enum {
    ACK_EVERY_MS = 100,
    RETRY_PAUSE_MS = 100,
    /* This is Redis' default repl-timeout. An idle master sends PING every 10 s. */
    SILENCE_MAX_MS = 60 * 1000,
    LINE_BYTES = 512,
    END_MARK_BYTES = 40,
    SPOOL_KEPT_BYTES = 4 * 1024 * 1024,
};

/* Precedes each piece of the stream in the spool file. */
struct piece_header {
    uint64_t arrived_ms, len;
};

struct replica_link {
    struct import *im;
    pthread_t thread;
    bool has_thread;
    volatile sig_atomic_t closing;

    /* Once the thread runs, only it uses these fields. */
    struct resp_client client;
    struct buf in, out;
    uint64_t heard_ms;

    /* The mutex protects the remaining fields. The thread alone writes `status`, so it may read that without it. */
    pthread_mutex_t mutex;
    pthread_cond_t arrived;
    struct link_status status;
    uint64_t applied_offset;
    int spool_fd;
    off_t spool_read, spool_written;
};

/* Records why the link is not up, and closes the connection. Returns false. */
__attribute__((format(printf, 3, 4))) static bool fail(struct replica_link *l, enum link_state state,
                                                       const char *format, ...)
{
    va_list args;
    va_start(args, format);
    pthread_mutex_lock(&l->mutex);
    vsnprintf(l->status.why, sizeof l->status.why, format, args);
    l->status.breaks += l->status.state == LINK_UP;
    l->status.state = state;
    pthread_mutex_unlock(&l->mutex);
    va_end(args);
    resp_client_close(&l->client);
    return false;
}

/* --- Temporary files */

static bool fail_to_write(struct replica_link *l)
{
    return fail(l, LINK_FAILED, "cannot write a temporary file in %s: %s; set TMPDIR to a directory with enough room",
                import_temporary_directory(), strerror(errno));
}

static bool open_temporary_file(struct replica_link *l, int *fd)
{
    *fd = import_temporary_file();
    return *fd >= 0 || fail_to_write(l);
}

/* --- The connection */

/* Sends what it can of l->out, and waits a moment for input, which it appends to l->in. Returns false on failure. */
static bool exchange(struct replica_link *l)
{
    struct channel *wire = &l->client.wire;
    if (l->out.len > 0 || channel_has_unsent(wire)) {
        /* A failure to send also shows when receiving, after the input that is still buffered. */
        ssize_t sent = channel_send(wire, buf_slice(&l->out));
        buf_consume(&l->out, sent > 0 ? (size_t)sent : 0);
    }
    poll(&(struct pollfd){.fd = wire->fd, .events = POLLIN}, 1, ACK_EVERY_MS);
    ssize_t n = channel_recv(wire, &l->in);
    if (n > 0) {
        l->heard_ms = now_ms();
    } else if (n == 0 || (errno != EAGAIN && errno != EINTR)) {
        return fail(l, LINK_RECONNECTING, "%s",
                    channel_failure(wire, n == 0 ? "the connection was closed" : strerror(errno)));
    } else if (now_ms() - l->heard_ms > SILENCE_MAX_MS) {
        return fail(l, LINK_RECONNECTING, "the source has sent nothing for %d s", SILENCE_MAX_MS / 1000);
    }
    return !resp_client_is_stopped(&l->client);
}

/* Reads a line, including its end. It skips the empty lines that the source sends while it prepares a snapshot. */
static bool read_line(struct replica_link *l, char line[LINE_BYTES])
{
    for (;;) {
        const uint8_t *end = l->in.len > 0 ? memchr(l->in.ptr, '\n', l->in.len) : NULL;
        size_t len = end != NULL ? (size_t)(end + 1 - l->in.ptr) : l->in.len;
        if (len >= LINE_BYTES) {
            return fail(l, LINK_FAILED, "the source does not speak Redis' replication protocol");
        }
        if (end != NULL) {
            memcpy(line, l->in.ptr, len);
            line[len] = '\0';
            buf_consume(&l->in, len);
            if (len > 1) {
                return true;
            }
        } else if (!exchange(l)) {
            return false;
        }
    }
}

/* Returns the text after `prefix`, or NULL if the line does not begin with it. */
static const char *after(const char *line, const char *prefix)
{
    return strncmp(line, prefix, strlen(prefix)) == 0 ? line + strlen(prefix) : NULL;
}

static bool fail_refused(struct replica_link *l, slice_t reply)
{
    char reason[IMPORT_REASON_BYTES];
    import_describe_error(&l->im->source, reply, reason);
    if (resp_worth_retrying(reply) || slice_ieq(resp_error_word(reply), "NOMASTERLINK") ||
        import_error_has(reply, "max number of clients")) {
        return fail(l, LINK_RECONNECTING, "%s", reason);
    }
    return fail(l, LINK_FAILED,
                "the source refuses replication (%s). Allow its user PSYNC and REPLCONF, or stop the writers and copy "
                "the keys with the same command without --follow",
                reason);
}

/* Connects, logs in and sends PSYNC. Returns true if `line` holds the answer. */
static bool request_sync(struct replica_link *l, slice_t id, slice_t offset, char line[LINE_BYTES])
{
    slice_t reply;
    if (resp_call(&l->client, now_ms() + l->im->report.cli->opt.timeout_ms,
                  ARGS(WORD("REPLCONF"), WORD("capa"), WORD("eof"), WORD("capa"), WORD("psync2")), &reply) != CALL_OK) {
        return fail(l, LINK_RECONNECTING, "%s", l->client.why);
    }
    if (resp_is_error(reply)) {
        return fail_refused(l, reply);
    }
    buf_clear(&l->in);
    buf_clear(&l->out);
    l->heard_ms = now_ms();
    /* Valkey sends the TTLs of hash fields only to a replica of this version. Redis answers with a harmless error. */
    resp_command(&l->out, ARGS(WORD("REPLCONF"), WORD("version"), WORD("9.0.0")));
    if (!read_line(l, line)) {
        return false;
    }
    resp_command(&l->out, ARGS(WORD("PSYNC"), id, offset));
    return read_line(l, line);
}

/* Marks the link as up. `id` begins with the replication ID, or is NULL if that has not changed. */
static void mark_up(struct replica_link *l, const char *id)
{
    pthread_mutex_lock(&l->mutex);
    l->status.state = LINK_UP;
    if (id != NULL) {
        snprintf(l->status.id, sizeof l->status.id, "%.*s", REPLICATION_ID_BYTES, id);
    }
    pthread_mutex_unlock(&l->mutex);
}

/* Pauses before another attempt to connect. Returns false if there is to be none. */
static bool may_retry(struct replica_link *l, uint64_t failing_since_ms)
{
    struct link_status status = l->status;
    if (status.state != LINK_RECONNECTING || resp_client_is_stopped(&l->client)) {
        return false;
    }
    if (now_ms() - failing_since_ms >= import_patience_ms(&l->im->source)) {
        return fail(l, LINK_UNREACHABLE, "the source is unavailable (%s); giving up", status.why);
    }
    poll(NULL, 0, RETRY_PAUSE_MS);
    return true;
}

/* --- The snapshot */

/* Receives the RDB data. From disk it comes after its length, and otherwise between two copies of a random mark. */
static bool receive_snapshot(struct replica_link *l, int fd)
{
    char line[LINE_BYTES];
    uint64_t size = 0;
    slice_t rest;
    if (!read_line(l, line)) {
        return false;
    }
    const char *mark = after(line, "$EOF:");
    if (mark != NULL ? strlen(mark) < END_MARK_BYTES
                     : line[0] != '$' || !units_digits(slice_str(line + 1), &size, &rest)) {
        return fail_refused(l, slice_str(line));
    }
    off_t written = 0;
    do {
        bool complete = l->in.len >= size - (uint64_t)written;
        size_t len = complete ? size - (uint64_t)written : l->in.len;
        if (mark != NULL) {
            const uint8_t *end = memmem(l->in.ptr, l->in.len, mark, END_MARK_BYTES);
            complete = end != NULL;
            len = complete ? (size_t)(end - l->in.ptr) : l->in.len > END_MARK_BYTES ? l->in.len - END_MARK_BYTES : 0;
        }
        if (!import_write_at(fd, &written, slice_of(l->in.ptr, len))) {
            return fail_to_write(l);
        }
        buf_consume(&l->in, len + (complete && mark != NULL ? END_MARK_BYTES : 0));
        if (complete) {
            return ftruncate(fd, written) == 0 || fail_to_write(l);
        }
        import_show_status(&l->im->report, "receiving the snapshot, %.1f MB", (double)written / 1e6);
    } while (exchange(l));
    return false;
}

/* Asks for a snapshot. Returns true if the source has agreed to send one. */
static bool request_snapshot(struct replica_link *l)
{
    char line[LINE_BYTES];
    slice_t rest;
    if (!request_sync(l, WORD("?"), WORD("-1"), line)) {
        return false;
    }
    const char *id = after(line, "+FULLRESYNC ");
    if (id == NULL || strlen(id) <= REPLICATION_ID_BYTES ||
        !units_digits(slice_str(id + REPLICATION_ID_BYTES + 1), &l->status.snapshot_offset, &rest)) {
        return fail_refused(l, slice_str(line));
    }
    l->status.received_offset = l->status.snapshot_offset;
    mark_up(l, id);
    return true;
}

/* Each attempt may make the source fork, so there are only a few. */
static bool fetch_snapshot(struct replica_link *l, int fd)
{
    enum { ATTEMPTS_MAX = 3 };
    for (uint32_t attempts = 1; !request_snapshot(l) || !receive_snapshot(l, fd); attempts++) {
        struct link_status status = l->status;
        if (status.state != LINK_RECONNECTING) {
            return false;
        }
        if (attempts == ATTEMPTS_MAX) {
            return fail(l, LINK_UNREACHABLE,
                        "the source sends no complete snapshot (%s). Check its log, or stop the writers and copy the "
                        "keys with the same command without --follow",
                        status.why);
        }
        import_say(&l->im->report, "no snapshot was received (%s); retrying", status.why);
        poll(NULL, 0, RETRY_PAUSE_MS);
    }
    l->status.breaks = 0;
    return true;
}

/* --- The stream */

static bool resume(struct replica_link *l)
{
    char line[LINE_BYTES];
    if (!request_sync(l, slice_str(l->status.id), NUMBER(l->status.received_offset + 1), line)) {
        return false;
    }
    if (after(line, "+CONTINUE") != NULL) {
        mark_up(l, after(line, "+CONTINUE "));
        return true;
    }
    const char *id = after(line, "+FULLRESYNC ");
    if (id == NULL) {
        return fail_refused(l, slice_str(line));
    }
    /* A source with another history may have lost its data, of which the target then has the only copy. */
    return after(id, l->status.id) != NULL
               ? fail(l, LINK_NEEDS_SNAPSHOT, "the source's repl-backlog-size was too small to resume replication")
               : fail(l, LINK_FAILED, "the source was restarted or replaced; check that it still has its keys");
}

/* Moves the input to the spool file. */
static bool spool(struct replica_link *l)
{
    struct piece_header header = {now_ms(), l->in.len};
    if (l->in.len == 0) {
        return true;
    }
    pthread_mutex_lock(&l->mutex);
    if (l->spool_read == l->spool_written && (l->spool_written <= SPOOL_KEPT_BYTES || ftruncate(l->spool_fd, 0) == 0)) {
        l->spool_read = l->spool_written = 0;
    }
    off_t at = l->spool_written;
    bool written = import_write_at(l->spool_fd, &at, slice_of(&header, sizeof header)) &&
                   import_write_at(l->spool_fd, &at, buf_slice(&l->in));
    if (written) {
        l->spool_written = at;
        l->status.received_offset += l->in.len;
        pthread_cond_signal(&l->arrived);
    }
    pthread_mutex_unlock(&l->mutex);
    buf_clear(&l->in);
    return written || fail_to_write(l);
}

/* Receives the stream until the connection ends. The acknowledgements are frequent enough to answer GETACK too. */
static void receive_stream(struct replica_link *l)
{
    uint64_t ack_due_ms = 0;
    do {
        if (now_ms() >= ack_due_ms && l->out.len == 0) {
            pthread_mutex_lock(&l->mutex);
            resp_command(&l->out, ARGS(WORD("REPLCONF"), WORD("ACK"), NUMBER(l->applied_offset)));
            pthread_mutex_unlock(&l->mutex);
            ack_due_ms = now_ms() + ACK_EVERY_MS;
        }
    } while (spool(l) && exchange(l));
}

static void *run_link(void *arg)
{
    struct replica_link *l = arg;
    for (bool up = true; up;) {
        receive_stream(l);
        up = false;
        for (uint64_t since_ms = now_ms(); !up && may_retry(l, since_ms);) {
            up = resume(l);
        }
    }
    return NULL;
}

/* --- The interface */

struct replica_link *replica_link_open(struct import *im, int *snapshot_fd)
{
    struct replica_link *l = xcalloc(1, sizeof *l);
    l->im = im;
    l->spool_fd = *snapshot_fd = -1;
    pthread_mutex_init(&l->mutex, NULL);
    pthread_cond_init(&l->arrived, NULL);
    resp_client_init(&l->client, im->source.client.endpoints, 1, im->source.client.login);
    l->client.stop = &l->closing;
    if (open_temporary_file(l, &l->spool_fd) && open_temporary_file(l, snapshot_fd) &&
        fetch_snapshot(l, *snapshot_fd)) {
        int error = pthread_create(&l->thread, NULL, run_link, l);
        l->has_thread = error == 0 || fail(l, LINK_FAILED, "cannot start a thread: %s", strerror(error));
    }
    if (l->has_thread) {
        return l;
    }
    import_stop(&im->report, l->status.state == LINK_UNREACHABLE ? CLI_NO_QUORUM : CLI_FAILED, "%s", l->status.why);
    if (*snapshot_fd >= 0) {
        close(*snapshot_fd);
    }
    replica_link_close(l);
    return NULL;
}

void replica_link_close(struct replica_link *l)
{
    __atomic_store_n(&l->closing, 1, __ATOMIC_RELAXED);
    if (l->has_thread) {
        pthread_join(l->thread, NULL);
    }
    if (l->spool_fd >= 0) {
        close(l->spool_fd);
    }
    resp_client_fini(&l->client);
    buf_fini(&l->in);
    buf_fini(&l->out);
    pthread_cond_destroy(&l->arrived);
    pthread_mutex_destroy(&l->mutex);
    free(l);
}

struct link_status replica_link_status(struct replica_link *l)
{
    pthread_mutex_lock(&l->mutex);
    struct link_status status = l->status;
    pthread_mutex_unlock(&l->mutex);
    return status;
}

static bool read_spool(struct replica_link *l, void *out, size_t len)
{
    ssize_t n = pread(l->spool_fd, out, len, l->spool_read);
    l->spool_read += (off_t)len;
    return n == (ssize_t)len || import_stop(&l->im->report, CLI_FAILED, "cannot read a temporary file in %s: %s",
                                            import_temporary_directory(), strerror(n < 0 ? errno : EIO));
}

bool replica_link_read(struct replica_link *l, struct buf *out, uint64_t *arrived_ms, uint32_t wait_ms)
{
    struct piece_header header;
    pthread_mutex_lock(&l->mutex);
    if (l->spool_read == l->spool_written && wait_ms > 0) {
        struct timespec until;
        clock_gettime(CLOCK_MONOTONIC, &until);
        long ns = until.tv_nsec + (long)wait_ms * 1000000;
        until = (struct timespec){until.tv_sec + ns / 1000000000, ns % 1000000000};
        pthread_cond_clockwait(&l->arrived, &l->mutex, CLOCK_MONOTONIC, &until);
    }
    bool found = l->spool_read < l->spool_written && read_spool(l, &header, sizeof header) &&
                 read_spool(l, buf_reserve(out, header.len), header.len);
    pthread_mutex_unlock(&l->mutex);
    if (found) {
        out->len += header.len;
        *arrived_ms = header.arrived_ms;
    }
    return found;
}

void replica_link_acknowledge(struct replica_link *l, uint64_t offset)
{
    pthread_mutex_lock(&l->mutex);
    l->applied_offset = offset;
    pthread_mutex_unlock(&l->mutex);
}
