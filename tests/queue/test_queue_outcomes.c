/* Applies random operations to messages with outcomes, unique keys and batches, and checks after each one:
 * - that an outcome appears exactly when its message ends, agrees with the operation, and never changes;
 * - that a batch's last message waits exactly until its members have ended, and knows how many failed;
 * - that a publish is merged only into a message that has never been delivered;
 * - that a seek backwards ends no message;
 * - that a replica which keeps loading snapshots has the same state, and writes the same snapshots.
 *
 * The arguments are the first seed and the number of seeds. */
#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_description.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "queue_world.h"
#include "test_cluster_version.h"
#include "utils/hash.h"

#include <stdio.h>
#include <stdlib.h>

enum { STEPS = 700, PARTITIONS = 2, RECEIPTS = 64, SEEDS_DEFAULT = 32, HOUR_MS = 3600 * 1000 };
static const char *const GROUPS[] = {"a", "b"};

struct job {
    struct message_name name;
    struct job_options options;
    struct job *last;                  /* the last message of its batch, or NULL */
    enum job_state outcome;            /* JOB_READY until it has one */
    uint64_t published, ended, failed; /* of the batch whose last message it is */
    bool was_delivered, is_acknowledged, is_counted;
};

struct held_receipt {
    struct receipt receipt;
    unsigned group;
};

struct trial {
    struct queue_world w;
    struct queue_sm *twin;
    struct queue_out twin_out;
    struct buf expected_snapshot, snapshot;
    uint64_t random, version;
    struct topic_config config;
    struct job jobs[STEPS];
    uint32_t n_jobs, n_receipts;
    struct held_receipt receipts[RECEIPTS];
    uint32_t allowed; /* a bit for each outcome that the operation may cause */
};

static uint64_t draw(struct trial *t, uint64_t bound)
{
    return hash_u64(++t->random) % bound;
}

static struct job *find_job(struct trial *t, uint32_t partition, uint64_t offset)
{
    struct job *j = t->jobs;
    while (j->name.partition != partition || j->name.offset != offset) {
        j++;
    }
    return j;
}

static bool decides(const struct job *j, unsigned group)
{
    return j->options.group == 0 || j->options.group == consumer_group_digest(slice_str(GROUPS[group]));
}

static struct queue_sm *new_twin(void)
{
    struct queue_sm *sm = queue_sm_new(&(struct queue_sm_options){.dedup_ms = 120000, .dedup_count = 1000});
    queue_sm_set_version(sm, test_cluster_version());
    return sm;
}

/* --- Operations */

static void publish(struct trial *t)
{
    struct job *j = &t->jobs[t->n_jobs];
    *j = (struct job){.options = {.outcome_ms = draw(t, 12) == 0 ? 1500 : HOUR_MS}};
    struct publish_item it = {.partition = (uint32_t)draw(t, PARTITIONS),
                              .body = SLICE_LIT("x"),
                              .key_hash = (uint32_t)draw(t, 4),
                              .delay_ms = draw(t, 6) == 0 ? draw(t, 3000) : 0,
                              .priority = (uint8_t)(t->config.backoff_ms > 0 && draw(t, 4) == 0 ? draw(t, 4) : 0)};
    j->options.group = draw(t, 3) == 0 ? 0 : consumer_group_digest(slice_str(GROUPS[draw(t, 5) == 0]));
    uint64_t kind = draw(t, 10);
    for (struct job *last = t->jobs; kind < 5 && last < j; last++) {
        j->last = last->published < last->options.batch_size && draw(t, 2) == 0 ? last : j->last;
    }
    j->options.batch = j->last != NULL ? j->last->options.after : (struct name_digest){0};
    if (kind % 5 == 0 && draw(t, 2) == 0) {
        j->options.after = (struct name_digest){2 * t->n_jobs + 1, 0};
        j->options.batch_size = draw(t, 5);
        it.delay_ms = BATCH_DELAY_MS;
        it.key_hash = 0;
    } else if (kind > 7) {
        j->options.unique = (struct name_digest){2 * draw(t, 3) + 1, 0};
    }
    struct buf job = {0};
    job_options_put(&job, &j->options);
    it.job = buf_slice(&job);
    enum publish_status status = world_publish(&t->w, &it);
    buf_fini(&job);
    if (status == PUBLISH_MERGED) {
        const struct job *waiting = find_job(t, it.partition, t->w.offset);
        syn_assert(!waiting->was_delivered && waiting->options.unique.key == j->options.unique.key);
    } else if (status == PUBLISH_NO_BATCH) {
        syn_assert(queue_sm_deleted(t->w.sm, WORLD_TOPIC, j->last->name.partition, j->last->name.offset));
    } else if (status == PUBLISH_NO_GROUP) {
        const struct partition *p = topic_part(topic_find(t->w.sm, WORLD_TOPIC), it.partition);
        syn_assert(p->n_positions > 0 && position_by_digest(p, j->options.group) == NULL);
    } else {
        syn_assert(status == PUBLISH_OK);
        j->name = (struct message_name){WORLD_TOPIC, it.partition, t->w.offset};
        t->n_jobs++;
        if (j->last != NULL) {
            j->last->published++;
        }
    }
}

static void claim(struct trial *t, unsigned group)
{
    uint32_t count = world_claim(&t->w, GROUPS[group], "c", (uint32_t)draw(t, PARTITIONS), 1, 1 + (uint32_t)draw(t, 4));
    for (const struct delivery *d = t->w.got; d < t->w.got + count; d++) {
        struct job *j = find_job(t, d->receipt.partition, d->receipt.offset);
        syn_assert(j->ended == j->options.batch_size && d->decides_outcome == (j->outcome == 0 && decides(j, group)));
        j->was_delivered = true;
        t->receipts[t->n_receipts++ % RECEIPTS] = (struct held_receipt){d->receipt, group};
    }
    t->allowed |= 1U << JOB_SUCCEEDED;
}

static void settle(struct trial *t)
{
    struct held_receipt held = t->receipts[(t->n_receipts - 1 - draw(t, t->n_receipts) % 8) % RECEIPTS];
    uint64_t kind = draw(t, 10);
    struct settle_item it = {.kind = kind < 6   ? SETTLE_ACK
                                     : kind < 9 ? SETTLE_NACK
                                                : SETTLE_EXTEND,
                             .mode = (enum nack_mode)draw(t, 3),
                             .receipt = held.receipt,
                             .delay_ms = SETTLE_DELAY_DEFAULT,
                             .is_early = kind == 0,
                             .has_data = kind > 0,
                             .data = SLICE_LIT("data")};
    struct job *j = find_job(t, held.receipt.partition, held.receipt.offset);
    bool is_acknowledgement =
        it.kind == SETTLE_ACK && it.mode != NACK_FATAL; /* That mode stands for a failed commit. */
    if (world_settle(&t->w, GROUPS[held.group], &it) == SETTLE_OK && is_acknowledgement && decides(j, held.group)) {
        j->is_acknowledged = true;
        syn_assert(it.is_early || job_request(topic_part(topic_find(t->w.sm, WORLD_TOPIC), j->name.partition),
                                              j->name.offset) == NULL);
    }
}

static void control(struct trial *t, unsigned group)
{
    static const enum control_action ACTIONS[] = {CONTROL_CANCEL, CONTROL_FORCE_CANCEL, CONTROL_REDRIVE,
                                                  CONTROL_DISCARD, CONTROL_PROMOTE};
    struct message_name name = t->jobs[t->n_jobs - 1 - draw(t, t->n_jobs) % 30].name;
    uint8_t listed[12];
    le32_put(listed, name.partition);
    le64_put(listed + 4, name.offset);
    struct queue_control o = {WORLD_TOPIC, ACTIONS[draw(t, 5)], slice_str(GROUPS[group]), (uint32_t)draw(t, 2),
                              slice_of(listed, sizeof listed)};
    world_begin(&t->w, QUEUE_OP_CONTROL);
    queue_put_control(&t->w.op, &o);
    world_apply(&t->w);
    t->allowed |= 1U << (o.action == CONTROL_DISCARD ? JOB_DISCARDED : JOB_CANCELLED);
}

static void seek(struct trial *t, unsigned group)
{
    struct queue_seek o = {.topic = WORLD_TOPIC,
                           .partition = (uint32_t)draw(t, PARTITIONS),
                           .group = slice_str(GROUPS[group]),
                           .to = draw(t, 6) == 0 ? SEEK_END : SEEK_OFFSET};
    uint64_t end = world_part(&t->w, o.partition).end;
    o.offset = end - draw(t, end + 1) % 12;
    struct group_info position;
    bool exists = queue_sm_group(t->w.sm, WORLD_TOPIC, o.partition, o.group, &position), is_backwards = false;
    const struct held_receipt *newest = &t->receipts[(t->n_receipts - 1) % RECEIPTS];
    if (exists && t->n_receipts > 0 && newest->group == group && newest->receipt.partition == o.partition) {
        const struct pend *r =
            pend_find(position_find(t->w.sm, topic_part(topic_find(t->w.sm, WORLD_TOPIC), o.partition), o.group),
                      newest->receipt.offset);
        is_backwards = o.to == SEEK_OFFSET && r != NULL && r->state == PEND_IN_FLIGHT && o.offset <= r->offset;
    }
    world_begin(&t->w, QUEUE_OP_SEEK);
    queue_put_seek(&t->w.op, &o);
    world_apply(&t->w);
    t->allowed = is_backwards && t->config.max_age_ms == 0 ? 0 : t->allowed | 1U << JOB_SKIPPED;
}

static void purge(struct trial *t, uint32_t partition, uint64_t start)
{
    world_begin(&t->w, QUEUE_OP_PURGE);
    queue_put_trim(&t->w.op, &(struct queue_trim){.topic = WORLD_TOPIC, .partition = partition, .start = start});
    world_apply(&t->w);
    t->allowed = 1U << JOB_PURGED;
}

static void operate_rarely(struct trial *t, unsigned group)
{
    uint64_t kind = draw(t, 5);
    uint32_t partition = (uint32_t)draw(t, PARTITIONS);
    uint8_t offset[8];
    le64_put(offset, t->jobs[t->n_jobs - 1 - draw(t, t->n_jobs) % 10].name.offset);
    if (kind == 0) {
        purge(t, partition, draw(t, 2) == 0 ? le64_get(offset) : 0);
        return;
    }
    if (kind == 1) {
        t->config.max_age_ms = t->config.max_age_ms == 0 ? 4000 : 0;
        world_open(&t->w, ++t->version, &t->config, PARTITIONS);
        t->allowed = 1U << JOB_EXPIRED | 1U << JOB_SKIPPED;
        return;
    }
    world_begin(&t->w, kind == 2 ? QUEUE_OP_GROUP : kind == 3 ? QUEUE_OP_EVICT : QUEUE_OP_ERASE);
    if (kind == 2) {
        queue_put_group(
            &t->w.op, &(struct queue_group){WORLD_TOPIC, partition, slice_str(GROUPS[group]), .action = GROUP_DESTROY});
    } else if (kind == 3) {
        queue_put_evict(&t->w.op, 0, (struct outcome_usage){draw(t, 100) * OUTCOME_MEMORY_BYTES, UINT64_MAX});
    } else {
        queue_put_erase(&t->w.op, &(struct queue_erase){WORLD_TOPIC, partition, 1, slice_of(offset, 8), false});
    }
    world_apply(&t->w);
    t->allowed |= 1U << (kind == 2 ? JOB_SKIPPED : JOB_CANCELLED);
}

static void operate(struct trial *t)
{
    uint64_t kind = t->n_jobs == 0 ? 0 : draw(t, 100);
    unsigned group = draw(t, 5) == 0;
    if (kind < 30) {
        publish(t);
    } else if (kind < 50 || t->n_receipts == 0) {
        claim(t, group);
    } else if (kind < 78) {
        settle(t);
    } else if (kind < 87) {
        world_tick(&t->w, draw(t, 900));
    } else if (kind < 94) {
        control(t, group);
    } else if (kind < 97) {
        seek(t, group);
    } else {
        operate_rarely(t, group);
    }
}

/* --- Checks */

static void check_outcome(struct trial *t, struct job *j)
{
    struct description d = queue_describe(t->w.sm, j->name, SLICE_NONE, t->w.time_ms, t->w.wall_ms);
    enum job_state state = d.state.state;
    if (j->outcome == 0 && job_state_is_outcome(state)) {
        bool is_by_default = state == JOB_SKIPPED && j->options.group != 0; /* Its group may not exist. */
        bool was_erased = state == JOB_CANCELLED && j->was_delivered;       /* It was erased while in flight. */
        syn_assert(state == JOB_SUCCEEDED ? j->is_acknowledged
                                          : t->allowed >> state & 1 || is_by_default || was_erased);
        j->outcome = state;
    }
    syn_assert(j->outcome == 0 ? !job_is_over(state) || state == JOB_DEAD
                               : state == j->outcome || !job_state_is_outcome(state));
    syn_assert(j->outcome == 0 || state == j->outcome || state == JOB_OUTCOME_EXPIRED);
    syn_assert(!d.has_record ||
               (queue_sm_needs(t->w.sm, WORLD_TOPIC, d.record_partition, d.record_offset, d.record_offset) &&
                queue_sm_needs(t->w.sm, WORLD_TOPIC, j->name.partition, j->name.offset, j->name.offset)));
    if (j->last != NULL && !j->is_counted && job_is_over(state)) {
        j->is_counted = true;
        j->last->ended++;
        j->last->failed += state != JOB_SUCCEEDED;
    }
}

static void check_batch(struct trial *t, const struct job *last)
{
    struct description d = queue_describe(t->w.sm, last->name, SLICE_NONE, t->w.time_ms, t->w.wall_ms);
    syn_assert(d.row.has_batch ==
               batch_message_exists(t->w.sm, topic_part(topic_find(t->w.sm, WORLD_TOPIC), last->name.partition),
                                    last->name.offset));
    syn_assert(!d.row.has_batch || (d.row.ended == last->ended && d.row.failed == last->failed));
    syn_assert(last->outcome != 0 || (d.state.state == JOB_WAITING) == (last->ended < last->options.batch_size));
    syn_assert(last->outcome != 0 || d.state.state != JOB_DELAYED);
}

/* The twin writes a snapshot at once and loads it. The machine writes the same one while it goes on. */
static void check_twin(struct trial *t)
{
    queue_out_clear(&t->twin_out);
    queue_sm_apply(t->twin, t->w.index, 1, t->w.time_ms, buf_slice(&t->w.op), &t->twin_out);
    syn_assert(queue_sm_state_hash(t->twin) == queue_sm_state_hash(t->w.sm));
    if (t->expected_snapshot.len == 0) {
        queue_sm_snapshot_begin(t->w.sm);
        queue_sm_snapshot_begin(t->twin);
        while (!queue_sm_snapshot_step(t->twin, SIZE_MAX, &t->expected_snapshot)) {
        }
        queue_sm_free(t->twin);
        t->twin = new_twin();
        syn_assert(queue_sm_restore_piece(t->twin, buf_slice(&t->expected_snapshot)) && queue_sm_restore_end(t->twin));
        queue_sm_check(t->twin);
    } else if (queue_sm_snapshot_step(t->w.sm, 400, &t->snapshot)) {
        syn_assert(slice_eq(buf_slice(&t->snapshot), buf_slice(&t->expected_snapshot)));
        buf_clear(&t->snapshot);
        buf_clear(&t->expected_snapshot);
    }
}

static void check(struct trial *t)
{
    for (uint32_t i = 0; i < t->n_jobs; i++) {
        check_outcome(t, &t->jobs[i]);
    }
    for (uint32_t i = 0; i < t->n_jobs; i++) {
        if (t->jobs[i].options.after.key != 0) {
            check_batch(t, &t->jobs[i]);
        }
    }
    check_twin(t);
    t->allowed = t->config.max_age_ms > 0 ? 1U << JOB_EXPIRED : 0;
}

static void run(uint64_t seed)
{
    static struct trial trial;
    struct trial *t = &trial;
    *t = (struct trial){.random = seed << 32, .twin = new_twin(), .version = 1};
    t->config = (struct topic_config){.max_deliver = 2,
                                      .visibility_ms = 1000,
                                      .ordered = seed % 2,
                                      .backoff_ms = seed / 2 % 2 * 300, /* These topics have priorities too. */
                                      .backoff_ms_max = 600};
    world_init(&t->w);
    world_open(&t->w, t->version, &t->config, PARTITIONS);
    check(t);
    for (uint32_t step = 0; step < STEPS; step++) {
        operate(t);
        check(t);
    }
    for (uint32_t partition = 0; partition < PARTITIONS; partition++) {
        purge(t, partition, 0);
        check(t);
    }
    for (uint32_t i = 0; i < t->n_jobs; i++) {
        syn_assert(t->jobs[i].outcome != 0);
    }
    world_tick(&t->w, 5000); /* The short outcomes go although older ones stay. */
    for (uint32_t i = 0; i < t->n_jobs; i++) {
        const struct partition *p = topic_part(topic_find(t->w.sm, WORLD_TOPIC), t->jobs[i].name.partition);
        syn_assert(t->jobs[i].options.outcome_ms == HOUR_MS || outcome_find(p, t->jobs[i].name.offset) == NULL);
    }
    world_tick(&t->w, 2 * (uint64_t)HOUR_MS);
    syn_assert(t->w.sm->outcome_usage[0].memory == 0 && t->w.sm->batches.count == 0);
    syn_assert(!queue_sm_needs(t->w.sm, WORLD_TOPIC, 0, 0, STEPS));
    queue_sm_free(t->twin);
    queue_out_fini(&t->twin_out);
    buf_fini(&t->snapshot);
    buf_fini(&t->expected_snapshot);
    world_fini(&t->w);
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 10) : 0;
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 10) : SEEDS_DEFAULT;
    for (uint64_t seed = first; seed < first + count; seed++) {
        fprintf(stderr, "seed %llu\n", (unsigned long long)seed);
        run(seed);
    }
    return 0;
}
