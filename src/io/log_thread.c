/* The log thread and the upkeep thread, and what the loop writes by itself (docs/internals/disk.md, "Threads"; W1, W5, W8).
 *
 * Responsible for group commit: what arrives during a sync rides in the next one, as one append and one sync. Not for what
 * is written (the node) or how (the store).
 * Invariants: done(seq) is posted only after store_sync answered OK for a batch with seq in it (W1); after FAILED nothing
 * is posted as done (W5); a batch that finds no room is kept and tried again, never dropped or reordered (W8).
 * Everything shared is under `mutex`; each thread works on what it took out of the lists. The store keeps no lock: its two sides meet under this one. The log side is
 * the log thread's, and the loop's while that thread rests. Whoever wakes a thread has let go of the mutex before: it would wait again at once. */
#include "io/log_thread.h"

#include "utils/alloc.h"
#include "utils/assert.h"

#include <stdio.h>
#include <stdlib.h>

enum { RETRY_MS = 500, LOOK_MS = 1000, PREPARE_MS = 1000, QUICK_US = 1000, STALL_US = 20 * 1000, LONG_STALL_US = 100 * 1000, DISTRUST_MS = 1000, LONG_DISTRUST_MS = 600 * 1000 };

struct outbox { /* for the loop's thread */
    bool done;
    uint64_t done_seq;
    uint64_t sync_us;
    bool failed;
    enum store_status failed_status;
    char failed_text[512];
    struct log_job *jobs;
    struct log_job **jobs_end;
    int low; /* as space() says it */
    uint64_t room_mib;
    bool log_ends;
    bool space_changed;
    struct store_state state;
};

/* May the loop wait for a flush of its own? Where one takes about as long as the loop would sleep meanwhile, yes; after a stall not for a while. */
struct trust {
    uint64_t usual_us; /* moving average */
    uint64_t from_ns;
};

struct log_thread {
    struct store *store;
    struct log_thread_callbacks cb;
    uv_async_t async;
    uv_thread_t log;
    uv_thread_t upkeep;
    uv_mutex_t mutex;
    uv_cond_t log_wake;
    uv_cond_t upkeep_wake;
    uv_cond_t done_wake;       /* a batch is done, for who naps until then */
    struct buf waiting;        /* appended, not yet taken */
    uint64_t waiting_seq, taken_seq;
    bool caller_writes;        /* from log_thread_take to the end of log_thread_write_taken, which own the next two lines */
    struct buf own;
    uint64_t own_seq, own_after_seq, own_from_ns;
    struct trust trust;
    struct log_job *jobs;
    struct log_job **jobs_end;
    struct log_job *reads;     /* BACKLOG_READ */
    struct log_job **reads_end;
    struct log_job *awaited;   /* the job of log_thread_read_now, until it is done */
    uint32_t reads_in_a_row;   /* while other jobs waited */
    struct outbox out;
    bool resting;              /* the log thread has nothing to do, and was not woken */
    bool napping;              /* the loop looks at the outbox before it sleeps */
    bool stopping;
    bool upkeep_stopping;
    bool dead;                 /* the store failed */
    bool log_full;
    uint64_t prepares;         /* how often the upkeep side has looked whether the log needs something */
    bool disk_low;
    struct log_thread_stats stats;
    bool told_failed;         /* loop thread only */
    void (*closed)(void *arg);
};

static void post_failure(struct log_thread *t, enum store_status st, const char *text)
{
    uv_mutex_lock(&t->mutex);
    t->dead = true;
    if (!t->out.failed) {
        t->out.failed = true;
        t->out.failed_status = st;
        snprintf(t->out.failed_text, sizeof t->out.failed_text, "%s", text);
    }
    uv_cond_signal(&t->log_wake);
    uv_cond_signal(&t->upkeep_wake);
    uv_cond_signal(&t->done_wake);
    uv_mutex_unlock(&t->mutex);
    uv_async_send(&t->async);
}

/* Call with the mutex held: a thread hears what the other did to the store, and tells what it did. */
static void meet(struct log_thread *t, enum store_side side)
{
    t->out.state = *store_handoff(t->store, side);
}

/* Call with the mutex held. */
static void update_space(struct log_thread *t)
{
    int low = t->log_full ? 2 : t->disk_low ? 1 : 0;
    uint64_t room_mib = t->out.state.room_bytes >> 20;
    if (low != t->out.low || room_mib != t->out.room_mib || t->out.state.log_ends != t->out.log_ends) {
        t->out.log_ends = t->out.state.log_ends;
        t->out.low = low;
        t->out.room_mib = room_mib;
        t->out.space_changed = true;
        uv_async_send(&t->async);
    }
}

static void set_full(struct log_thread *t, bool *which, bool full)
{
    uv_mutex_lock(&t->mutex);
    *which = full;
    update_space(t);
    uv_mutex_unlock(&t->mutex);
}

/* Call with the mutex held. */
static uint64_t take(struct log_thread *t, struct buf *batch)
{
    meet(t, STORE_LOG);
    buf_swap(&t->waiting, batch);
    t->taken_seq = t->waiting_seq;
    t->stats.batches++;
    return t->taken_seq;
}

/* Takes all that waits. False: the thread ends. */
static bool take_batch(struct log_thread *t, struct buf *batch, uint64_t *seq)
{
    uv_mutex_lock(&t->mutex);
    while ((t->waiting_seq == t->taken_seq || t->caller_writes) && !t->stopping && !t->dead) {
        t->resting = true;
        uv_cond_wait(&t->log_wake, &t->mutex);
    }
    t->resting = false;
    bool work = !t->dead && t->waiting_seq != t->taken_seq;
    if (work) {
        *seq = take(t, batch);
    }
    uv_mutex_unlock(&t->mutex);
    return work;
}

/* Waits for room, at most until the next try is due. False: stopping, this was the last try. */
static bool wait_for_room(struct log_thread *t)
{
    uv_mutex_lock(&t->mutex);
    bool go_on = !t->stopping && !t->dead;
    if (go_on) {
        uv_cond_timedwait(&t->log_wake, &t->mutex, RETRY_MS * 1000000ull);
    }
    meet(t, STORE_LOG);
    uv_mutex_unlock(&t->mutex);
    return go_on;
}

/* The next segment may be there as soon as the upkeep side has done the job that it is at: only then is the log known to be full. */
static void wait_for_prepare(struct log_thread *t)
{
    uv_mutex_lock(&t->mutex);
    uint64_t seen = t->prepares, end = uv_hrtime() + PREPARE_MS * 1000000ull, now;
    uv_cond_signal(&t->upkeep_wake);
    while (t->prepares == seen && !t->stopping && !t->dead && (now = uv_hrtime()) < end) {
        uv_cond_timedwait(&t->log_wake, &t->mutex, end - now);
    }
    meet(t, STORE_LOG);
    uv_mutex_unlock(&t->mutex);
}

static enum store_status write_batch(struct log_thread *t, slice_t records)
{
    enum store_status st = records.len > 0 ? store_append(t->store, records) : STORE_OK;
    if (st == STORE_FULL && !t->log_full) {
        wait_for_prepare(t);
        st = store_append(t->store, records);
    }
    while (st == STORE_FULL) {
        set_full(t, &t->log_full, true);
        bool go_on = wait_for_room(t);
        st = store_append(t->store, records);
        if (!go_on) {
            break;
        }
    }
    if (st == STORE_OK) {
        st = store_sync(t->store);
    }
    return st;
}

static void judge(struct trust *t, uint64_t us, uint64_t now_ns)
{
    t->usual_us = (t->usual_us * 7 + us) / 8;
    if (us > STALL_US) {
        uint64_t until_ns = now_ns + (us > LONG_STALL_US ? LONG_DISTRUST_MS : DISTRUST_MS) * 1000000ull;
        t->from_ns = until_ns > t->from_ns ? until_ns : t->from_ns;
    }
}

static void batch_failed(struct log_thread *t, enum store_status st)
{
    uv_mutex_lock(&t->mutex);
    meet(t, STORE_LOG); /* the other side does nothing more, either */
    uv_mutex_unlock(&t->mutex);
    post_failure(t, st, st == STORE_FULL ? "no room on the disk for what was in flight" : store_error(t->store, STORE_LOG));
}

static void batch_done(struct log_thread *t, uint64_t seq, uint64_t from_ns)
{
    uint64_t now_ns = t->cb.clock_ns();
    uv_mutex_lock(&t->mutex);
    meet(t, STORE_LOG);
    t->log_full = false;
    update_space(t);
    if (!t->out.failed) { /* The upkeep thread may have failed while this batch was being synced. */
        t->out.done = true;
        t->out.done_seq = seq;
    }
    t->out.sync_us = (now_ns - from_ns) / 1000;
    judge(&t->trust, t->out.sync_us, now_ns);
    bool prepare = t->out.state.needs_prepare, napping = t->napping;
    uv_mutex_unlock(&t->mutex);
    if (prepare) {
        uv_cond_signal(&t->upkeep_wake);
    }
    if (napping) {
        uv_cond_signal(&t->done_wake);
    } else {
        uv_async_send(&t->async);
    }
}

static void log_main(void *arg)
{
    struct log_thread *t = arg;
    struct buf batch = {0};
    uint64_t seq = 0;
    while (take_batch(t, &batch, &seq)) {
        uint64_t from = t->cb.clock_ns();
        enum store_status st = write_batch(t, buf_slice(&batch));
        buf_clear(&batch);
        if (st != STORE_OK) {
            batch_failed(t, st);
            break;
        }
        batch_done(t, seq, from);
    }
    buf_fini(&batch);
}

static void run_job(struct log_thread *t, struct log_job *j)
{
    store_job_run(t->store, &j->job);
    enum store_status st = j->job.status;
    if (st != STORE_OK) {
        snprintf(j->text, sizeof j->text, "%s", store_error(t->store, STORE_UPKEEP));
    }
    if (st == STORE_FAILED || st == STORE_LOCKED) {
        post_failure(t, st, store_error(t->store, STORE_UPKEEP));
    }
    j->next = NULL;
    uv_mutex_lock(&t->mutex);
    meet(t, STORE_UPKEEP);
    if (j == t->awaited) {
        t->awaited = NULL;
        uv_cond_signal(&t->done_wake);
    } else {
        *t->out.jobs_end = j;
        t->out.jobs_end = &j->next;
    }
    uv_mutex_unlock(&t->mutex);
    uv_async_send(&t->async);
}

/* What the log needs next comes before any job; a full disk is asked again each RETRY_MS. */
static void prepare(struct log_thread *t)
{
    bool low = false;
    enum store_status st = store_prepare(t->store, &low);
    if (st != STORE_OK && st != STORE_FULL) {
        post_failure(t, st, store_error(t->store, STORE_UPKEEP));
        return;
    }
    uv_mutex_lock(&t->mutex);
    meet(t, STORE_UPKEEP);
    t->disk_low = low;
    update_space(t);
    t->prepares++;
    uv_cond_signal(&t->log_wake);
    uv_mutex_unlock(&t->mutex);
}

/* Takes a read if there is one, since a consumer waits for it; but reads that never end do not keep the log from being cut. */
static struct log_job *next_job(struct log_thread *t)
{
    bool is_awaited = t->reads != NULL && t->reads == t->awaited;
    bool read = is_awaited || store_job_picks_read(t->reads != NULL, t->jobs != NULL, &t->reads_in_a_row);
    struct log_job *j = read ? t->reads : t->jobs;
    if (read) {
        t->reads = j->next;
        t->reads_end = t->reads == NULL ? &t->reads : t->reads_end;
    } else if (j != NULL) {
        t->jobs = j->next;
        t->jobs_end = t->jobs == NULL ? &t->jobs : t->jobs_end;
    }
    return j;
}

static void upkeep_main(void *arg)
{
    struct log_thread *t = arg;
    for (;;) {
        prepare(t);
        uv_mutex_lock(&t->mutex);
        bool idle = t->jobs == NULL && t->reads == NULL && !t->upkeep_stopping;
        /* Other programs may fill the disk, so an idle thread checks it too. */
        if (idle && (t->disk_low || t->out.state.shared || !t->out.state.needs_prepare) && !t->dead) {
            uv_cond_timedwait(&t->upkeep_wake, &t->mutex, (t->disk_low ? RETRY_MS : LOOK_MS) * 1000000ull);
        } else if (idle && t->dead) {
            uv_cond_wait(&t->upkeep_wake, &t->mutex);
        }
        meet(t, STORE_UPKEEP);
        struct log_job *j = next_job(t);
        bool end = j == NULL && t->upkeep_stopping;
        uv_mutex_unlock(&t->mutex);
        if (end) {
            return;
        }
        if (j != NULL) {
            run_job(t, j);
        }
    }
}

/* Everything in the outbox becomes callbacks, on the loop's thread. */
static void deliver(struct log_thread *t)
{
    uv_mutex_lock(&t->mutex);
    struct outbox o = t->out;
    if (o.jobs == NULL) {
        o.jobs_end = &o.jobs;
    }
    t->out.done = t->out.space_changed = false;
    t->out.jobs = NULL;
    t->out.jobs_end = &t->out.jobs;
    uv_mutex_unlock(&t->mutex);
    if (o.done) {
        t->cb.done(t->cb.arg, o.done_seq, o.sync_us, &o.state);
    }
    if (o.space_changed) {
        t->cb.space(t->cb.arg, o.low, &o.state);
    }
    while (o.jobs != NULL) {
        struct log_job *j = o.jobs;
        o.jobs = j->next;
        if (j->finished != NULL) {
            j->finished(t->cb.arg, j);
        }
        buf_fini(&j->job.data);
        free(j);
    }
    if (o.failed && !t->told_failed) {
        t->told_failed = true;
        t->cb.failed(t->cb.arg, o.failed_status, o.failed_text);
    }
}

static void on_async(uv_async_t *h)
{
    deliver(h->data);
}

struct log_thread *log_thread_start(struct store *store, uv_loop_t *loop, const struct log_thread_callbacks *callbacks)
{
    struct log_thread *t = xcalloc(1, sizeof *t);
    t->store = store;
    t->cb = *callbacks;
    t->jobs_end = &t->jobs;
    t->reads_end = &t->reads;
    t->out.jobs_end = &t->out.jobs;
    t->trust = (struct trust){.usual_us = QUICK_US + 1};
    if (uv_async_init(loop, &t->async, on_async) != 0) {
        free(t);
        return NULL;
    }
    t->async.data = t;
    store_set_threaded(store, true);
    syn_assert(uv_mutex_init(&t->mutex) == 0 && uv_cond_init(&t->log_wake) == 0 && uv_cond_init(&t->upkeep_wake) == 0 &&
               uv_cond_init(&t->done_wake) == 0);
    syn_assert(uv_thread_create(&t->log, log_main, t) == 0 && uv_thread_create(&t->upkeep, upkeep_main, t) == 0);
    return t;
}

/* Call with the mutex held. */
static bool prefers_caller(const struct log_thread *t, uint64_t now_ns)
{
    return t->resting && !t->caller_writes && t->waiting_seq != t->taken_seq && t->trust.usual_us <= QUICK_US && now_ns >= t->trust.from_ns && !t->dead &&
           !t->log_full && !t->out.state.shared;
}

bool log_thread_prefers_caller(struct log_thread *t)
{
    uint64_t now_ns = t->cb.clock_ns();
    uv_mutex_lock(&t->mutex);
    bool prefers = prefers_caller(t, now_ns);
    uv_mutex_unlock(&t->mutex);
    return prefers;
}

bool log_thread_take(struct log_thread *t)
{
    uint64_t now_ns = t->cb.clock_ns();
    uv_mutex_lock(&t->mutex);
    bool taken = prefers_caller(t, now_ns);
    if (taken) {
        t->own_after_seq = t->taken_seq;
        t->own_seq = take(t, &t->own);
        t->own_from_ns = now_ns;
        t->caller_writes = t->napping = true;
    }
    uv_mutex_unlock(&t->mutex);
    return taken;
}

void log_thread_write_taken(struct log_thread *t)
{
    enum store_status st = store_append(t->store, buf_slice(&t->own));
    bool no_room = st == STORE_FULL; /* it has changed nothing; there may be room when the log thread has waited for it */
    st = st == STORE_OK ? store_sync(t->store) : st;
    if (st == STORE_OK) {
        batch_done(t, t->own_seq, t->own_from_ns);
    } else if (!no_room) {
        batch_failed(t, st);
    }
    uv_mutex_lock(&t->mutex);
    if (no_room) {
        buf_append_slice(&t->own, buf_slice(&t->waiting));
        buf_swap(&t->own, &t->waiting);
        t->taken_seq = t->own_after_seq;
        t->stats.batches--;
    }
    buf_clear(&t->own);
    t->caller_writes = false;
    uv_mutex_unlock(&t->mutex);
    log_thread_go(t);
}

void log_thread_deliver(struct log_thread *t)
{
    deliver(t);
}

void log_thread_go(struct log_thread *t)
{
    uv_mutex_lock(&t->mutex);
    bool wake = t->resting && !t->caller_writes && t->waiting_seq != t->taken_seq;
    t->resting = t->resting && !wake;
    t->napping = false;
    uv_mutex_unlock(&t->mutex);
    if (wake) {
        uv_cond_signal(&t->log_wake);
    }
}

bool log_thread_settle(struct log_thread *t, uint64_t seq, uint32_t us)
{
    log_thread_go(t);
    uint64_t end = uv_hrtime() + us * 1000ull, now = 0;
    uv_mutex_lock(&t->mutex);
    t->napping = true;
    while (t->out.done_seq < seq && !t->dead && (now = uv_hrtime()) < end) {
        uv_cond_timedwait(&t->done_wake, &t->mutex, end - now);
    }
    t->napping = false;
    bool done = t->out.done;
    uv_mutex_unlock(&t->mutex);
    if (done) {
        deliver(t);
    }
    return done;
}

void log_thread_append(struct log_thread *t, struct buf *take_records, uint64_t seq)
{
    uv_mutex_lock(&t->mutex);
    syn_assert(seq > t->waiting_seq && !t->stopping);
    if (t->waiting.len == 0) {
        buf_swap(&t->waiting, take_records);
    } else {
        buf_append_slice(&t->waiting, buf_slice(take_records));
    }
    buf_clear(take_records);
    t->waiting_seq = seq;
    t->stats.appends++;
    uv_mutex_unlock(&t->mutex);
}

struct log_job *log_job_new(void)
{
    return xcalloc(1, sizeof(struct log_job));
}

void log_thread_submit(struct log_thread *t, struct log_job *take_job)
{
    take_job->next = NULL;
    uv_mutex_lock(&t->mutex);
    if (t->stopping) { /* an answer that came while it drained led to this */
        uv_mutex_unlock(&t->mutex);
        buf_fini(&take_job->job.data);
        free(take_job);
        return;
    }
    if (take_job->job.kind == JOB_BACKLOG_READ) {
        *t->reads_end = take_job;
        t->reads_end = &take_job->next;
    } else {
        *t->jobs_end = take_job;
        t->jobs_end = &take_job->next;
    }
    uv_cond_signal(&t->upkeep_wake);
    uv_mutex_unlock(&t->mutex);
}

void log_thread_read_now(struct log_thread *t, struct store_job *job)
{
    if (t->upkeep_stopping) { /* log_thread_stop has joined the threads, and is calling the last callbacks. */
        store_job_run(t->store, job);
        return;
    }
    struct log_job *j = log_job_new();
    j->job = *job;
    uv_mutex_lock(&t->mutex);
    j->next = t->reads;
    t->reads_end = t->reads == NULL ? &j->next : t->reads_end;
    t->reads = t->awaited = j;
    uv_cond_signal(&t->upkeep_wake);
    while (t->awaited != NULL) {
        uv_cond_wait(&t->done_wake, &t->mutex);
    }
    uv_mutex_unlock(&t->mutex);
    *job = j->job;
    free(j);
}

static void on_closed(uv_handle_t *h)
{
    struct log_thread *t = h->data;
    void (*closed)(void *arg) = t->closed;
    void *arg = t->cb.arg;
    uv_cond_destroy(&t->log_wake);
    uv_cond_destroy(&t->upkeep_wake);
    uv_cond_destroy(&t->done_wake);
    uv_mutex_destroy(&t->mutex);
    buf_fini(&t->waiting);
    buf_fini(&t->own);
    free(t);
    if (closed != NULL) {
        closed(arg);
    }
}

void log_thread_stop(struct log_thread *t, void (*closed)(void *arg))
{
    uv_mutex_lock(&t->mutex);
    t->stopping = true;
    uv_cond_signal(&t->log_wake);
    uv_mutex_unlock(&t->mutex);
    uv_thread_join(&t->log);
    uv_mutex_lock(&t->mutex);
    t->upkeep_stopping = true;
    uv_cond_signal(&t->upkeep_wake);
    uv_mutex_unlock(&t->mutex);
    uv_thread_join(&t->upkeep);
    store_set_threaded(t->store, false);
    deliver(t);
    t->closed = closed;
    uv_close((uv_handle_t *)&t->async, on_closed);
}

void log_thread_stats(struct log_thread *t, struct log_thread_stats *out)
{
    uv_mutex_lock(&t->mutex);
    *out = t->stats;
    out->waiting_bytes = t->waiting.len;
    uv_mutex_unlock(&t->mutex);
}
