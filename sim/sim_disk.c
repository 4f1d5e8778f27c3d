/* A process' disk: the log thread and the upkeep thread of src/io/log_thread.c, in virtual time.
 *
 * One flush is in flight at a time; what queues meanwhile rides the next one. Snapshot jobs run one after the other beside it.
 * Responsible also for opening the directory at a start, and for telling the durable model what a flush made durable.
 *
 * Invariants: S1 EV_LOG_DONE(seq) is given only after store_sync covered every append up to seq. S2 a store that failed ends its
 * process at once (W5). */
#include "faults/recovery_faults.h"
#include "replies/greedy_forms.h"
#include "sim_internal.h"
#include "nodes/disk_job.h"
#include "nodes/queue_node/log/queue_log_verify.h"

#include <stdio.h>
#include <stdlib.h>

enum { SEGMENT_BYTES = 256 * 1024, RETRY_US = 50000 };

struct disk_job {
    enum effect_type type; /* for the trace */
    struct store_job job;
    struct disk_job *next;
};

void job_free(void *data)
{
    struct disk_job *j = data;
    buf_fini(&j->job.data);
    free(j);
}

static void faults_before_open(struct sim *s, struct sim_node *n)
{
    sim_storage_heal(n->disk);
    recovery_before_open(s, n);
    /* The store must notice, or it hit bytes that nobody needs. */
    if (sim_node_may_lose_disk(s, n) && n->life > 0 && chance(s, FAULT_DISK_FLIP) && sim_storage_flip_bit(n->disk, &s->prng)) {
        s->wiped_node = n->index + 1;
        n->flips++;
        fire(s, FAULT_DISK_FLIP);
        TRACE(s, "n%u a bit of its disk flips", n->index + 1);
    }
    /* If the opening needs fewer reads, as on an empty disk, the error strikes the running node, even after the heal. */
    n->has_read_fault = n->life > 0 && chance(s, FAULT_DISK_READ_FAIL);
    n->has_failed_read = false;
    if (n->has_read_fault) {
        fire(s, FAULT_DISK_READ_FAIL);
        sim_storage_fail(n->disk, SIM_STORAGE_READ, prng_range(&s->prng, 1, 8));
    }
}

void sim_disk_corrupt(struct sim *s, struct sim_node *n, const char *why)
{
    TRACE(s, "n%u does not start: %s", n->index + 1, why);
    if (n->has_misread || n->has_failed_read) {
        return; /* The next start shows whether the disk itself is damaged. */
    }
    if (n->flips == 0) {
        sim_fail(s, "n%u: its directory is refused as corrupt though nothing was damaged: %s", n->index + 1, why);
        return;
    }
    n->flips = 0;
    n->wipes++;
    n->partial_at_death = true;
    sim_storage_free(n->disk);
    n->disk = sim_storage_new();
    agreement_check_forget(n);
}

bool sim_disk_open(struct sim *s, struct sim_node *n)
{
    faults_before_open(s, n);
    struct buf error = {0};
    char name[16];
    snprintf(name, sizeof name, "n%u", n->index + 1);
    uint64_t uuid_seed = prng_u64(&s->prng);
    struct store_options o = {
        .node_uuid_seed = uuid_seed,
        .self = n->opt.self,
        .node_name = slice_str(name),
        .cluster_key = n->opt.cluster_key,
        .groups = s->n_groups,
        .segment_bytes = greedy_segment_bytes(s, SEGMENT_BYTES),
        .hold_bytes = s->on[FAULT_OP_SNAPSHOT] ? prng_range(&s->prng, 1, 4000) : 1 << 20,
        .backlog_check = queue_log_check_bytes,
    };
    struct store_location place = sim_storage_location(n->disk);
    enum store_status st = store_open(&place, &o, &n->store, &n->recovered, &error);
    sim_storage_heal(n->disk);
    if (st == STORE_OK && n->flips > 0 && n->recovered.torn_bytes > 0) {
        /* Nothing yet says that the last block was synced: a flip in it is taken for a torn tail (docs/internals/disk.md, "Limits"). */
        store_abandon(n->store);
        n->store = NULL;
        store_recovered_free(&n->recovered);
        st = STORE_CORRUPT;
        buf_append_str(&error, "the last block is torn, or a bit of it flipped");
    }
    if (st == STORE_OK) {
        agreement_check_recovered(s, n);
        recovery_before_restore(s, n);
    } else if (st == STORE_CORRUPT || st == STORE_MISMATCH) {
        buf_put_u8(&error, 0);
        sim_disk_corrupt(s, n, (const char *)error.ptr);
    } else if (st == STORE_FAILED) {
        TRACE(s, "n%u does not start: %.*s", n->index + 1, (int)error.len, (const char *)error.ptr);
    }
    buf_fini(&error);
    return st == STORE_OK;
}

void sim_disk_drop(struct sim_node *n)
{
    n->unsynced_at_death = n->queue_count > 0;
    if (n->sim->o.recovery && n->stopping && n->queue_count == 0) {
        store_close(n->store); /* The next start finds the mark of a clean shutdown. */
    } else {
        store_abandon(n->store);
    }
    n->store = NULL;
    store_recovered_free(&n->recovered);
    for (uint32_t i = 0; i < n->queue_count; i++) {
        buf_clear(&n->queue[i].records);
    }
    n->queue_count = n->in_flight = 0;
    n->syncing = n->job_runs = false;
    n->reads_in_a_row = 0;
    while (n->jobs != NULL || n->reads != NULL) {
        struct disk_job **list = n->reads != NULL ? &n->reads : &n->jobs, *j = *list;
        *list = j->next;
        job_free(j);
    }
}

static void store_broke(struct sim *s, struct sim_node *n, enum store_side side)
{
    TRACE(s, "n%u the store failed: %s", n->index + 1, store_error(n->store, side));
    sim_node_die(s, n, DEATH_PROCESS);
}

static void space(struct sim *s, struct sim_node *n, uint8_t level)
{
    if (n->space_low != level) {
        n->space_low = level;
        sim_at(s, s->now_us, SIM_SPACE, n->index, level, 0, NULL);
    }
}

static void tell_room(struct sim_node *n, struct event *ev)
{
    const struct store_state *state = store_handoff(n->store, STORE_BOTH);
    ev->offset = state->log_bytes;
    ev->index = state->room_bytes;
    ev->blocks = state->blocks;
    ev->usable_bytes = state->usable_bytes;
    ev->segment_bytes = state->segment_bytes;
}

static uint64_t flush_us(struct sim *s, struct sim_node *n)
{
    uint64_t us = s->disk_us_min + draw_exp(&s->prng, s->disk_us_mean);
    if (n->slow_sync_us > 0 && !s->healed) {
        us += draw_exp(&s->prng, n->slow_sync_us);
    }
    us += n->disk_hangs_until_us > s->now_us ? n->disk_hangs_until_us - s->now_us : 0;
    if (chance(s, FAULT_DISK_SLOW)) {
        fire(s, FAULT_DISK_SLOW);
        us += draw_exp(&s->prng, s->mean_us[FAULT_DISK_SLOW]);
    }
    return us;
}

static void arm_disk_faults(struct sim *s, struct sim_node *n)
{
    if (chance(s, FAULT_DISK_SYNC_FAIL)) {
        fire(s, FAULT_DISK_SYNC_FAIL);
        sim_storage_fail(n->disk, SIM_STORAGE_SYNC, 1);
    }
    if (chance(s, FAULT_DISK_WRITE_FAIL)) {
        fire(s, FAULT_DISK_WRITE_FAIL);
        sim_storage_fail(n->disk, SIM_STORAGE_WRITE, 1);
    }
}

/* Writes all that waits; the flush is over after its latency. */
static void flush_begin(struct sim *s, struct sim_node *n)
{
    if (n->syncing || n->retrying || n->queue_count == 0) {
        return;
    }
    arm_disk_faults(s, n);
    for (uint32_t i = n->in_flight; i < n->queue_count; i++) {
        enum store_status st = store_append(n->store, buf_slice(&n->queue[i].records));
        if (st == STORE_FULL) {
            n->retrying = true;
            sim_at(s, s->now_us + RETRY_US, SIM_LOG_RETRY, n->index, 0, 0, NULL);
            space(s, n, 2);
            return;
        }
        if (st != STORE_OK) {
            store_broke(s, n, STORE_LOG);
            return;
        }
        n->in_flight = i + 1;
    }
    n->syncing = true;
    n->sync_began_us = s->now_us;
    sim_at(s, s->now_us + flush_us(s, n), SIM_LOG_DONE, n->index, 0, 0, NULL);
}

static void queue_add(struct sim_node *n, struct effect *e)
{
    if (n->queue_count == n->queue_cap) {
        uint32_t cap = n->queue_cap ? n->queue_cap * 2 : 16;
        n->queue = realloc(n->queue, cap * sizeof *n->queue);
        syn_assert(n->queue != NULL);
        memset(n->queue + n->queue_cap, 0, (cap - n->queue_cap) * sizeof *n->queue);
        n->queue_cap = cap;
    }
    struct log_batch *b = &n->queue[n->queue_count++];
    b->seq = e->seq;
    buf_clear(&b->records);
    buf_swap(&b->records, &e->data);
}

/* The first `count` batches are durable now. */
static uint64_t queue_take(struct sim *s, struct sim_node *n, uint32_t count)
{
    uint64_t seq = n->queue[count - 1].seq;
    for (uint32_t i = 0; i < count; i++) {
        agreement_check_durable(s, n, buf_slice(&n->queue[i].records));
    }
    uint32_t left = n->queue_count - count;
    for (uint32_t i = 0; i < left; i++) {
        struct log_batch t = n->queue[i];
        n->queue[i] = n->queue[i + count];
        n->queue[i + count] = t;
    }
    n->queue_count = left;
    n->in_flight -= count;
    return seq;
}

/* The upkeep thread between two jobs. While room is short it looks again every RETRY_US. */
static void upkeep(struct sim *s, struct sim_node *n)
{
    bool low;
    enum store_status st = store_prepare(n->store, &low);
    if (st != STORE_OK && st != STORE_FULL) {
        store_broke(s, n, STORE_UPKEEP);
        return;
    }
    if (!n->retrying) {
        space(s, n, low);
    }
    if (low && !n->preparing) {
        n->preparing = true;
        sim_at(s, s->now_us + RETRY_US, SIM_LOG_RETRY, n->index, 1, 0, NULL);
    }
}

static void flush_end(struct sim *s, struct sim_node *n)
{
    uint64_t life = n->life;
    uint32_t count = n->in_flight;
    n->syncing = false;
    s->spent.flushes++;
    enum store_status st = s->o.canary == CANARY_SYNC_LIE ? STORE_OK : store_sync(n->store);
    if (st != STORE_OK) {
        store_broke(s, n, STORE_LOG);
        return;
    }
    struct event ev = {.type = EV_LOG_DONE, .seq = queue_take(s, n, count), .value = s->now_us - n->sync_began_us};
    tell_room(n, &ev);
    TRACE(s, "n%u flushed up to batch %llu", n->index + 1, (unsigned long long)ev.seq);
    sim_node_give(s, n, &ev);
    if (!n->up || n->life != life) {
        return;
    }
    upkeep(s, n);
    if (n->up && n->life == life) {
        flush_begin(s, n);
    }
}

/* It takes as long as the disk is slow now: what waits behind it may find a quicker one. */
static void job_begin(struct sim *s, struct sim_node *n, struct disk_job *j)
{
    bool syncs = j->type != EF_BACKLOG_WRITE && j->type != EF_BACKLOG_READ; /* a slow disk is slow to flush */
    uint64_t us = 100 + draw_exp(&s->prng, s->disk_us_mean * 2 + n->slow_sync_us / (syncs ? 1 : 50));
    n->job_runs = true;
    sim_at(s, s->now_us + us, SIM_JOB_DONE, n->index, 0, 0, j);
}

static void job_next(struct sim *s, struct sim_node *n)
{
    bool read = store_job_picks_read(n->reads != NULL, n->jobs != NULL, &n->reads_in_a_row);
    struct disk_job **list = read ? &n->reads : &n->jobs, *j = *list;
    n->job_runs = false;
    if (j != NULL) {
        *list = j->next;
        job_begin(s, n, j);
    }
}

/* Jobs of the upkeep thread: one after the other. */
static void job_add(struct sim *s, struct sim_node *n, struct effect *e)
{
    struct disk_job *j = calloc(1, sizeof *j);
    syn_assert(j != NULL);
    j->type = e->type;
    disk_job_of(e, &j->job);
    if (!n->job_runs) {
        job_begin(s, n, j);
        return;
    }
    struct disk_job **at = j->job.kind == JOB_BACKLOG_READ ? &n->reads : &n->jobs;
    while (*at != NULL) {
        at = &(*at)->next;
    }
    *at = j;
}

/* What the run is told of it. */
static void job_count(struct sim *s, const struct store_job *j)
{
    if (j->kind == JOB_SNAPSHOT_WRITE) {
        s->r->snapshots += j->status == STORE_OK && j->last;
        tiny_limits_count_part(s, BOUND_SLICE_BYTES, j->request_bytes);
        if (j->last && s->on[FAULT_OP_SNAPSHOT]) {
            fire(s, FAULT_OP_SNAPSHOT);
        }
    }
    s->r->read_back += j->kind == JOB_LOG_READ ? j->max : 0;
}

static void job_done(struct sim *s, struct sim_node *n, struct disk_job *done)
{
    struct store_job *j = &done->job;
    struct event ev;
    recovery_before_job(s, n, j);
    store_job_run(n->store, j);
    recovery_after_job(s, n);
    job_count(s, j);
    TRACE(s, "n%u disk job %u of group %u: %llu at %llu, %zu bytes: %u", n->index + 1, done->type, j->group, (unsigned long long)j->index,
          (unsigned long long)j->offset, j->request_bytes, j->status);
    if (j->status == STORE_FAILED) {
        store_broke(s, n, STORE_UPKEEP);
    } else if (disk_job_event(j, &ev)) {
        sim_node_give(s, n, &ev);
    }
}

void sim_disk_effect(struct sim *s, struct sim_node *n, struct effect *e)
{
    if (e->type != EF_LOG) {
        job_add(s, n, e);
        return;
    }
    TRACE(s, "n%u writes batch %llu, %zu bytes", n->index + 1, (unsigned long long)e->seq, e->data.len);
    agreement_check_records(s, n, buf_slice(&e->data));
    queue_add(n, e);
    flush_begin(s, n);
}

void sim_disk_event(struct sim *s, struct sim_node *n, const struct sim_event *ev)
{
    switch (ev->kind) {
    case SIM_LOG_DONE: flush_end(s, n); break;
    case SIM_LOG_RETRY:
        if (ev->a != 0) {
            n->preparing = false;
            upkeep(s, n);
            break;
        }
        n->retrying = false;
        flush_begin(s, n);
        break;
    case SIM_SPACE: {
        struct event e = {.type = EV_LOG_SPACE, .value = ev->a};
        tell_room(n, &e);
        sim_node_give(s, n, &e);
        break;
    }
    case SIM_JOB_DONE: {
        uint64_t life = n->life;
        job_done(s, n, ev->data);
        if (n->up && n->life == life) {
            upkeep(s, n);
        }
        if (n->up && n->life == life) {
            job_next(s, n);
        }
        break;
    }
    default: SYN_UNREACHABLE();
    }
}
