/* Implements the faults of --recovery (recovery_faults.h). */
#include "faults/recovery_faults.h"

#include "nodes/node_state.h"
#include "sim_queue.h"
#include "utils/hash.h"

/* The chances are in millionths, for each start or disk job. */
enum {
    DAMAGE_PPM = 300000,
    OPEN_FAILS_PPM = 300000,
    RESTORE_MISREAD_PPM = 100000,
    JOB_FAILS_PPM = 2000,
    MISREAD_PPM = 50000,
    FULL_PPM = 5000,
    TRANSFER_FULL_PPM = 50000,
    TRANSFER_CUT_PPM = 100000,
    TRANSFER_CRASH_PPM = 30000,
};

/* These are about the numbers of file operations in each activity. */
enum { OPEN_OPERATIONS = 60, RESTORE_READS = 20, JOB_OPERATIONS = 8, JOB_READS = 3 };

enum { CUT_US_MIN = 300000, CUT_US_MAX = 3000000, CRASH_EFFECTS = 8 };

void recovery_shape(struct sim *s)
{
    if (!s->o.recovery) {
        return;
    }
    s->o.faults_on |= 1ull << FAULT_OP_SNAPSHOT | 1ull << FAULT_CRASH | 1ull << FAULT_NET_ISOLATE;
    /* Half of the seeds have few other faults, because only a cluster that makes progress leaves a replica behind. */
    if (hash_u64(s->o.seed ^ 0x7265636f) % 2 == 0) {
        s->o.faults_off |= ~(s->o.faults_on | 1ull << FAULT_WIPE | 1ull << FAULT_DISK_FLIP | 1ull << FAULT_SHUTDOWN |
                             1ull << FAULT_OP_TRANSFER);
    }
}

static bool strikes(struct sim *s, uint32_t ppm)
{
    return s->o.recovery && !s->healed && !s->queue->polite && prng_chance(&s->prng, ppm);
}

void recovery_before_open(struct sim *s, struct sim_node *n)
{
    n->has_misread = false;
    if (s->on[FAULT_DISK_FLIP] && strikes(s, DAMAGE_PPM) && sim_node_may_lose_disk(s, n) &&
        sim_storage_damage_file(n->disk, &s->prng)) {
        s->wiped_node = n->index + 1;
        n->flips++;
        fire(s, FAULT_DISK_FLIP);
        TRACE(s, "n%u a file of its disk is lost or cut short", n->index + 1);
    }
    if (strikes(s, OPEN_FAILS_PPM)) {
        sim_storage_fail(n->disk, SIM_STORAGE_ANY, prng_range(&s->prng, 1, OPEN_OPERATIONS));
    }
}

static void misread(struct sim *s, struct sim_node *n, uint32_t reads)
{
    TRACE(s, "n%u one of its next reads is garbled", n->index + 1);
    sim_storage_fail(n->disk, SIM_STORAGE_MISREAD, prng_range(&s->prng, 1, reads));
    n->has_misread = true;
}

void recovery_before_restore(struct sim *s, struct sim_node *n)
{
    if (strikes(s, RESTORE_MISREAD_PPM)) {
        misread(s, n, RESTORE_READS);
    }
}

static void isolate(struct sim *s, uint32_t node)
{
    uint64_t until_us = s->now_us + prng_range(&s->prng, CUT_US_MIN, CUT_US_MAX);
    TRACE(s, "n%u is cut off during a transfer", node + 1);
    fire(s, FAULT_NET_ISOLATE);
    for (uint32_t peer = 0; peer < s->n_nodes; peer++) {
        if (peer != node) {
            s->cut_until[node][peer] = s->cut_until[peer][node] = until_us;
        }
    }
}

static void interrupt_transfer(struct sim *s, struct sim_node *n)
{
    if (strikes(s, TRANSFER_CUT_PPM)) {
        isolate(s, n->index);
    } else if (strikes(s, TRANSFER_CRASH_PPM)) {
        n->crash_after_effects = (int64_t)prng_below(&s->prng, CRASH_EFFECTS);
    }
}

static void before_write(struct sim *s, struct sim_node *n, const struct node_group *g)
{
    bool is_receiving = g->receiver != NULL || g->install.loading;
    if (strikes(s, is_receiving ? TRANSFER_FULL_PPM : FULL_PPM)) {
        fire(s, FAULT_DISK_FULL);
        sim_storage_fail(n->disk, SIM_STORAGE_NO_SPACE, 1);
    } else if (is_receiving) {
        interrupt_transfer(s, n);
    }
}

void recovery_before_job(struct sim *s, struct sim_node *n, const struct store_job *job)
{
    recovery_after_job(s, n); /* The restore may have left its fault behind. */
    if (strikes(s, JOB_FAILS_PPM)) {
        sim_storage_fail(n->disk, SIM_STORAGE_ANY, prng_range(&s->prng, 1, JOB_OPERATIONS));
        return;
    }
    switch (job->kind) {
    case JOB_SNAPSHOT_WRITE:
    case JOB_BACKLOG_WRITE:
        before_write(s, n, &n->node->groups[job->group]);
        break;
    case JOB_READ_RAW:
    case JOB_SNAPSHOT_READ:
    case JOB_LOG_READ:
        if (strikes(s, MISREAD_PPM)) {
            misread(s, n, JOB_READS);
        } else {
            interrupt_transfer(s, n);
        }
        break;
    case JOB_BACKLOG_READ:
        /* To a consumer, this looks like a flipped bit in the file. */
        if (s->on[FAULT_DISK_FLIP] && strikes(s, MISREAD_PPM)) {
            fire(s, FAULT_DISK_FLIP);
            misread(s, n, 1);
        }
        break;
    default:
        break;
    }
}

void recovery_after_job(const struct sim *s, struct sim_node *n)
{
    if (s->o.recovery) {
        sim_storage_fail(n->disk, SIM_STORAGE_ANY, 0);
        sim_storage_fail(n->disk, SIM_STORAGE_MISREAD, 0);
        sim_storage_fail(n->disk, SIM_STORAGE_NO_SPACE, 0);
    }
}
