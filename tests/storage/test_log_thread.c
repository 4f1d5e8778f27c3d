/* The log thread and the upkeep thread on real files: order, group commit, draining, snapshots beside appends, and the
 * lock file. Meant to be run under ThreadSanitizer too. Nothing here depends on how long anything takes. */
#include "fixture.h"

#include "io/files_posix.h"
#include "io/log_thread.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

enum { APPENDS = 3000, SNAPSHOTS = 40 };

struct world {
    uv_loop_t loop;
    uv_idle_t idle;
    struct log_thread *log;
    char dir[64];
    struct files files;
    struct store *store;
    struct model model;
    uint64_t sent;
    uint64_t done;
    uint64_t failures;
    enum store_status failure;
    uint64_t low;
    uint64_t enough;
    unsigned jobs_wanted;
    unsigned jobs_done;
    uint64_t snapshot;
    bool closed;
    bool settles; /* the loop has nothing else to do while it waits for the log */
    void (*act)(struct world *w);
};

static void on_done(void *arg, uint64_t upto_seq, uint64_t sync_us, const struct store_state *state)
{
    struct world *w = arg;
    (void)sync_us;
    assert_true(state->blocks > 0);
    assert_true(upto_seq > w->done && upto_seq <= w->sent);
    w->done = upto_seq;
}

static void on_failed(void *arg, enum store_status status, const char *text)
{
    struct world *w = arg;
    assert_true(strlen(text) > 10);
    w->failure = status;
    w->failures++;
}

static void on_space(void *arg, int low, const struct store_state *state)
{
    struct world *w = arg;
    assert_true(state->segments > 0);
    w->low += low;
    w->enough += !low && w->low > 0;
}

static void on_closed(void *arg)
{
    ((struct world *)arg)->closed = true;
}

static enum store_status world_open(struct world *w, struct store_recovery *r)
{
    struct buf error = {0};
    enum store_status st = files_posix_open(w->dir, &w->files, &error);
    if (st == STORE_OK) {
        struct store_options o = fixture_options();
        st = fixture_open_files(&w->files, &o, &w->store, r, &error);
    }
    if (st != STORE_OK && st != STORE_LOCKED) {
        printf("%.*s\n", (int)error.len, (const char *)error.ptr);
    }
    buf_fini(&error);
    return st;
}

/* Only tests move it: how long this machine's disk takes decides nothing. */
static _Atomic uint64_t test_ns;
static uint64_t clock_ns(void) { return atomic_load(&test_ns); }

/* With a loop of its own. */
static void world_start(struct world *w)
{
    struct log_thread_callbacks cb = {w, on_done, on_failed, on_space, clock_ns};
    uv_loop_init(&w->loop);
    w->closed = false;
    w->log = log_thread_start(w->store, &w->loop, &cb);
    assert_non_null(w->log);
}

static struct world *world_new(const char *dir)
{
    struct world *w = calloc(1, sizeof *w);
    struct store_recovery r;
    assert_non_null(w);
    snprintf(w->dir, sizeof w->dir, "%s", dir ? dir : "/tmp/synaxis-log-XXXXXX");
    if (dir == NULL) {
        assert_non_null(mkdtemp(w->dir));
    }
    assert_int_equal(world_open(w, &r), STORE_OK);
    assert_true(r.fresh);
    store_recovered_free(&r);
    world_start(w);
    return w;
}

static void world_stop(struct world *w)
{
    log_thread_stop(w->log, on_closed);
    if (w->act != NULL) {
        uv_close((uv_handle_t *)&w->idle, NULL);
        w->act = NULL;
    }
    uv_run(&w->loop, UV_RUN_DEFAULT);
    assert_true(w->closed);
    assert_int_equal(uv_loop_close(&w->loop), 0);
}

static void remove_one(void *arg, const char *name)
{
    struct files *f = arg;
    f->unlink(f->ctx, name);
}

static void world_free(struct world *w)
{
    w->files.list(w->files.ctx, remove_one, &w->files);
    files_posix_close(&w->files);
    rmdir(w->dir);
    free(w);
}

static void on_idle(uv_idle_t *h)
{
    struct world *w = h->data;
    w->act(w);
}

static void run_until(struct world *w, void (*act)(struct world *w), bool (*over)(const struct world *w))
{
    if (w->act == NULL) {
        uv_idle_init(&w->loop, &w->idle);
        w->idle.data = w;
    }
    w->act = act;
    uv_idle_start(&w->idle, on_idle);
    while (!over(w)) {
        uv_run(&w->loop, UV_RUN_ONCE);
    }
    uv_idle_stop(&w->idle);
}

static void on_job(void *arg, struct log_job *job)
{
    struct world *w = arg;
    if (job->job.status != STORE_OK) {
        fail_msg("job %d answered %d: %s", job->job.kind, job->job.status, job->text);
    }
    if (job->job.kind == JOB_SNAPSHOT_WRITE && job->job.last) {
        w->snapshot = job->job.index;
    }
    if (job->job.kind == JOB_SNAPSHOT_READ) {
        struct buf want = {0};
        snapshot_bytes(&want, job->job.group, job->job.index);
        assert_true(slice_eq(buf_slice(&want), buf_slice(&job->job.data)));
        buf_fini(&want);
    }
    w->jobs_done++;
}

static struct log_job *new_job(enum store_job_kind kind, uint32_t group, uint64_t index)
{
    struct log_job *j = log_job_new();
    j->job.kind = kind;
    j->job.group = group;
    j->job.index = index;
    return j;
}

static void submit(struct world *w, struct log_job *j)
{
    j->finished = on_job;
    w->jobs_wanted++;
    log_thread_submit(w->log, j);
}

static void submit_snapshot(struct world *w, uint64_t index)
{
    struct log_job *j = new_job(JOB_SNAPSHOT_WRITE, 0, index);
    snapshot_bytes(&j->job.data, 0, index);
    j->job.term = 1;
    j->job.last = true;
    submit(w, j);
    j = new_job(JOB_SNAPSHOT_READ, 0, index);
    j->job.max = UINT32_MAX;
    submit(w, j);
    j = new_job(JOB_READ_RAW, 0, index);
    j->job.max = 64;
    submit(w, j);
    j = new_job(JOB_TRIM, 0, 0);
    buf_put_u64(&j->job.data, index);
    buf_put_u64(&j->job.data, UINT64_MAX / 2);
    buf_put_u64(&j->job.data, UINT64_MAX / 2);
    submit(w, j);
}

static void append_some(struct world *w, uint32_t n)
{
    struct buf b = {0};
    struct buf run = {0};
    for (uint32_t i = 0; i < n; i++) {
        put_entry(&run, 0, w->sent + 1 + i, 1);
    }
    log_put_entries(&b, 0, w->sent + 1, n, buf_slice(&run));
    w->sent += n;
    log_thread_append(w->log, &b, w->sent);
    assert_int_equal(b.len, 0);
    if (w->settles && log_thread_take(w->log)) {
        log_thread_write_taken(w->log);
        log_thread_deliver(w->log);
    } else if (w->settles) {
        log_thread_settle(w->log, w->sent, 400);
    } else {
        log_thread_go(w->log);
    }
    buf_fini(&run);
    buf_fini(&b);
}

static void hammer(struct world *w)
{
    if (w->sent < APPENDS && w->sent < w->done + 200) {
        append_some(w, 1 + (uint32_t)(w->sent % 4));
    }
    uint64_t index = w->done / (APPENDS / SNAPSHOTS) * (APPENDS / SNAPSHOTS);
    if (index > w->snapshot && w->jobs_done == w->jobs_wanted) {
        submit_snapshot(w, index);
    }
}

static bool hammered(const struct world *w)
{
    return w->sent >= APPENDS && w->done == w->sent && w->jobs_done == w->jobs_wanted;
}

static void hammer_and_recover(bool settles)
{
    struct world *w = world_new(NULL);
    struct store_recovery r;
    w->settles = settles;
    run_until(w, hammer, hammered);
    struct log_thread_stats st;
    log_thread_stats(w->log, &st);
    assert_true(st.batches <= st.appends && st.waiting_bytes == 0);
    assert_true(w->snapshot > 0 && w->failures == 0 && w->low == 0);
    world_stop(w);
    store_abandon(w->store);
    files_posix_close(&w->files);
    assert_int_equal(world_open(w, &r), STORE_OK);
    assert_int_equal(r.groups[0].snapshot_index, w->snapshot);
    assert_int_equal(r.groups[0].first_index + r.groups[0].n_entries, w->sent + 1);
    assert_int_equal(r.incarnation, 2);
    struct buf want = {0};
    for (uint64_t i = w->snapshot + 1; i <= w->sent; i++) {
        put_entry(&want, 0, i, 1);
    }
    assert_true(slice_eq(buf_slice(&want), buf_slice(&r.groups[0].run)));
    buf_fini(&want);
    store_recovered_free(&r);
    store_close(w->store);
    world_free(w);
}

static void test_hammer_and_recover(void **state)
{
    (void)state;
    hammer_and_recover(false);
    hammer_and_recover(true);
}

/* Stop right after appending: all of it is durable and reported before stop returns. */
static void test_stop_drains(void **state)
{
    (void)state;
    struct world *w = world_new(NULL);
    for (int i = 0; i < 300; i++) {
        append_some(w, 1);
    }
    submit_snapshot(w, 10);
    world_stop(w);
    assert_int_equal(w->done, 300);
    assert_int_equal(w->jobs_done, w->jobs_wanted);
    store_close(w->store);
    world_free(w);
}

static atomic_int sync_fails;
static int (*real_sync)(void *ctx, int fd);

static int failing_sync(void *ctx, int fd)
{
    return atomic_load(&sync_fails) ? -EIO : real_sync(ctx, fd);
}

static bool has_failed(const struct world *w)
{
    return w->failures > 0;
}

static void append_one(struct world *w)
{
    if (w->sent < w->done + 10) {
        append_some(w, 1);
    }
}

static bool has_done(const struct world *w)
{
    return w->done > 0;
}

static uint32_t refused_jobs;

static struct world *world_with_sync(int (*sync)(void *ctx, int fd))
{
    struct world *w = world_new(NULL);
    world_stop(w);
    store_close(w->store);
    files_posix_close(&w->files);
    struct buf error = {0};
    struct store_recovery r;
    struct store_options o = fixture_options();
    assert_int_equal(files_posix_open(w->dir, &w->files, &error), STORE_OK);
    real_sync = w->files.sync;
    struct files files = w->files;
    files.sync = sync;
    assert_int_equal(fixture_open_files(&files, &o, &w->store, &r, &error), STORE_OK);
    store_recovered_free(&r);
    world_start(w);
    buf_fini(&error);
    return w;
}

static void count_refused(void *arg, struct log_job *job)
{
    (void)arg;
    assert_int_equal(job->job.status, STORE_FAILED);
    refused_jobs++;
}

/* The upkeep side hears of it before its next job. */
static void test_nothing_is_written_after_the_log_has_failed(void **state)
{
    (void)state;
    struct world *w = world_with_sync(failing_sync);
    atomic_store(&sync_fails, 1);
    run_until(w, append_one, has_failed);
    atomic_store(&sync_fails, 0);
    struct log_job *j = new_job(JOB_SNAPSHOT_WRITE, 0, 1);
    snapshot_bytes(&j->job.data, 0, 1);
    j->job.term = 1;
    j->job.last = true;
    j->finished = count_refused;
    refused_jobs = 0;
    log_thread_submit(w->log, j);
    world_stop(w);
    assert_int_equal(refused_jobs, 1);
    store_abandon(w->store);
    world_free(w);
}

/* W5: a failed fdatasync is reported once, and nothing after it is ever reported as done. */
static void failed_sync_stops_everything(bool settles)
{
    struct world *w = world_with_sync(failing_sync);
    w->settles = settles;
    run_until(w, append_one, has_done);
    atomic_store(&sync_fails, 1);
    run_until(w, append_one, has_failed);
    assert_int_equal(w->failure, STORE_FAILED);
    atomic_store(&sync_fails, 0);
    uint64_t done = w->done;
    append_some(w, 1);
    world_stop(w);
    assert_int_equal(w->done, done);
    assert_int_equal(w->failures, 1);
    store_close(w->store);
    world_free(w);
}

static void test_failed_sync_stops_everything(void **state)
{
    (void)state;
    failed_sync_stops_everything(false);
    failed_sync_stops_everything(true);
}

static uv_thread_t loop_thread;
static atomic_uint synced_here;
static uint64_t stall_ms; /* of the loop's next flush */

static void pass_ms(uint64_t ms) { atomic_fetch_add(&test_ns, ms * 1000000); }

static int noted_sync(void *ctx, int fd)
{
    uv_thread_t self = uv_thread_self();
    if (uv_thread_equal(&self, &loop_thread)) {
        atomic_fetch_add(&synced_here, 1);
        pass_ms(stall_ms);
        stall_ms = 0;
    }
    return real_sync(ctx, fd);
}

/* So many writes, one after the other; how many of them the loop has flushed. */
static unsigned flushed_here(struct world *w, int writes)
{
    unsigned before = atomic_load(&synced_here);
    for (int i = 0; i < writes; i++) {
        append_some(w, 1);
        while (w->done < w->sent) {
            uv_run(&w->loop, UV_RUN_ONCE);
        }
    }
    return atomic_load(&synced_here) - before;
}

/* The log thread must be at rest for it, which it need not be at once. */
static void flush_here(struct world *w, uint64_t takes_ms)
{
    stall_ms = takes_ms;
    for (int i = 0; flushed_here(w, 1) == 0; i++) {
        assert_true(i < 1000);
    }
}

/* A quick disk is written by the loop, which would only sleep meanwhile; one that has stalled is the log thread's for a while. */
static void test_loop_writes_by_itself(void **state)
{
    (void)state;
    loop_thread = uv_thread_self();
    struct world *w = world_with_sync(noted_sync);
    w->settles = true;
    flush_here(w, 30);
    assert_int_equal(flushed_here(w, 50), 0); /* more than the average needs to forget it */
    pass_ms(1000);
    flush_here(w, 150);
    pass_ms(599 * 1000);
    assert_int_equal(flushed_here(w, 50), 0);
    pass_ms(1000);
    flush_here(w, 0);
    world_stop(w);
    store_close(w->store);
    world_free(w);
}

static enum store_status taken_over(struct store *s, slice_t records)
{
    (void)s;
    (void)records;
    return STORE_LOCKED;
}

static const char *taken_text(const struct store *s, enum store_side side)
{
    (void)s;
    (void)side;
    return "another process has it now";
}

/* A store that others reach, too, may say at any time that another process has it now: that is told like a failure, with its own status. */
static void test_another_process_takes_the_store(void **state)
{
    (void)state;
    struct world *w = world_new(NULL);
    run_until(w, append_one, has_done);
    struct store_table table = *w->store->table;
    const struct store_table *own = w->store->table;
    world_stop(w);
    table.append = taken_over;
    table.error = taken_text;
    w->store->table = &table;
    world_start(w);
    uint64_t done = w->done;
    run_until(w, append_one, has_failed);
    assert_int_equal(w->failure, STORE_LOCKED);
    world_stop(w);
    assert_int_equal(w->done, done);
    w->store->table = own;
    store_close(w->store);
    world_free(w);
}

static void test_lock_file(void **state)
{
    (void)state;
    struct world *w = world_new(NULL);
    struct files other;
    struct buf error = {0};
    assert_int_equal(files_posix_open(w->dir, &other, &error), STORE_LOCKED);
    assert_true(error.len > 20);
    buf_clear(&error);
    assert_int_equal(files_posix_open("/proc/none/of/this", &other, &error), STORE_FAILED);
    assert_true(error.len > 20);
    struct stat st;
    assert_int_equal(stat(w->dir, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0700);
    world_stop(w);
    store_close(w->store);
    assert_int_equal(w->files.open(w->files.ctx, "none", false), -ENOENT);
    assert_int_equal(w->files.sync(w->files.ctx, 1 << 20), -EBADF);
    assert_int_equal(w->files.unlink(w->files.ctx, "none"), -ENOENT);
    buf_fini(&error);
    world_free(w);
}

static bool is_low(const struct world *w) { return w->low > 0; }
static bool is_enough(const struct world *w) { return w->enough > 0 && w->done == w->sent; }
static void nothing(struct world *w) { (void)w; }

static void fill(struct world *w)
{
    if (w->sent < w->done + 50) {
        append_some(w, 3);
    }
}

/* W8 on a real, tiny file system; needs root. The batch that found no room is written when there is some again. */
static void full_tmpfs(bool settles)
{
    char dir[] = "/tmp/synaxis-full-XXXXXX";
    assert_non_null(mkdtemp(dir));
    if (geteuid() != 0 || mount("none", dir, "tmpfs", 0, "size=256k") != 0) {
        rmdir(dir);
        skip();
    }
    struct world *w = world_new(dir);
    w->settles = settles;
    run_until(w, fill, is_low);
    assert_int_equal(mount("none", dir, "tmpfs", MS_REMOUNT, "size=8m"), 0);
    w->act = nothing;
    uv_idle_start(&w->idle, on_idle);
    while (!is_enough(w)) {
        uv_run(&w->loop, UV_RUN_ONCE);
    }
    assert_int_equal(w->failures, 0);
    world_stop(w);
    store_abandon(w->store);
    files_posix_close(&w->files);
    struct store_recovery r;
    assert_int_equal(world_open(w, &r), STORE_OK);
    assert_int_equal(r.groups[0].n_entries, w->sent);
    store_recovered_free(&r);
    store_close(w->store);
    files_posix_close(&w->files);
    umount(dir);
    rmdir(dir);
    free(w);
}

static void test_full_tmpfs(void **state)
{
    (void)state;
    full_tmpfs(false);
    full_tmpfs(true);
}

/* Nothing is taken by the upkeep thread until the job that it is at may open its file. */
static uv_sem_t gate_reached, gate_open;
static int (*real_open)(void *ctx, const char *path, bool create);

static int gated_open(void *ctx, const char *path, bool create)
{
    if (strcmp(path, "back-00000000-00000000000000ff") == 0) {
        uv_sem_post(&gate_reached);
        uv_sem_wait(&gate_open);
    }
    return real_open(ctx, path, create);
}

enum { BACKLOG_JOBS = 40 };
static enum store_job_kind seen[2 * BACKLOG_JOBS];
static unsigned n_seen;

static void on_backlog_job(void *arg, struct log_job *job)
{
    seen[n_seen++] = job->job.kind;
    if (job->job.kind == JOB_BACKLOG_READ) {
        assert_true(job->job.data.len == 512 && job->job.data.ptr[0] == (uint8_t)job->job.offset);
    }
    on_job(arg, job);
}

static void submit_backlog(struct world *w, enum store_job_kind kind, uint64_t file, uint64_t offset)
{
    struct log_job *j = new_job(kind, 0, file);
    j->job.offset = offset;
    j->job.max = 512;
    for (size_t i = 0; kind == JOB_BACKLOG_WRITE && i < 512; i++) {
        buf_put_u8(&j->job.data, (uint8_t)offset);
    }
    if (kind == JOB_BACKLOG_KEEP || kind == JOB_ATTACH) {
        buf_put_u64(&j->job.data, 1);
    }
    if (kind == JOB_ATTACH) {
        buf_put_u64(&j->job.data, 512);
    }
    submit(w, j);
    j->finished = on_backlog_job;
}

static void reopen_with_gate(struct world *w)
{
    struct store_options o = fixture_options();
    struct store_recovery r;
    struct buf error = {0};
    world_stop(w);
    store_close(w->store);
    real_open = w->files.open;
    struct files files = w->files;
    files.open = gated_open;
    uv_sem_init(&gate_reached, 0);
    uv_sem_init(&gate_open, 0);
    assert_int_equal(fixture_open_files(&files, &o, &w->store, &r, &error), STORE_OK);
    store_recovered_free(&r);
    buf_fini(&error);
    world_start(w);
}

/* Reads come first, all other jobs in the order given, and after 16 of them one other has its turn. */
static void test_reads_come_first(void **state)
{
    (void)state;
    struct world *w = world_new(NULL);
    reopen_with_gate(w);
    submit_backlog(w, JOB_BACKLOG_WRITE, 1, 0);
    submit_backlog(w, JOB_BACKLOG_WRITE, 0xff, 0); /* when it stands there, what is asked for above is written */
    uv_sem_wait(&gate_reached);
    for (unsigned i = 0; i < 3; i++) {
        submit_backlog(w, JOB_BACKLOG_WRITE, 2, 512 * i);
    }
    submit_backlog(w, JOB_ATTACH, 5, 0);
    struct log_job *j = new_job(JOB_SNAPSHOT_WRITE, 0, 5);
    snapshot_bytes(&j->job.data, 0, 5);
    j->job.term = 1;
    j->job.last = true;
    submit(w, j);
    j->finished = on_backlog_job;
    submit_backlog(w, JOB_BACKLOG_KEEP, 0, 0);
    for (unsigned i = 0; i < BACKLOG_JOBS; i++) {
        submit_backlog(w, JOB_BACKLOG_READ, 1, 0);
    }
    uv_sem_post(&gate_open);
    world_stop(w);
    assert_int_equal(n_seen, 8 + BACKLOG_JOBS);
    static const enum store_job_kind others[] = {JOB_BACKLOG_WRITE, JOB_BACKLOG_WRITE, JOB_BACKLOG_WRITE, JOB_BACKLOG_WRITE,
                                               JOB_BACKLOG_WRITE, JOB_ATTACH, JOB_SNAPSHOT_WRITE, JOB_BACKLOG_KEEP};
    for (unsigned i = 0, other = 0; i < n_seen; i++) {
        bool read = (i >= 2 && i < 18) || (i >= 19 && i < 35) || (i >= 36 && i < 44);
        assert_int_equal(seen[i], read ? JOB_BACKLOG_READ : others[other++]);
    }
    assert_true(snapshot_is(w->store, 0, 5));
    store_close(w->store);
    uv_sem_destroy(&gate_reached);
    uv_sem_destroy(&gate_open);
    world_free(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_hammer_and_recover),
        cmocka_unit_test(test_stop_drains),
        cmocka_unit_test(test_failed_sync_stops_everything),
        cmocka_unit_test(test_loop_writes_by_itself),
        cmocka_unit_test(test_nothing_is_written_after_the_log_has_failed),
        cmocka_unit_test(test_another_process_takes_the_store),
        cmocka_unit_test(test_reads_come_first),
        cmocka_unit_test(test_lock_file),
        cmocka_unit_test(test_full_tmpfs),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
