/* The sweep, which visits all chunks in turn and decides which to drop, to rewrite and to move.
 *
 * It works in rounds, each of which visits a chunk at most once. A round begins with every queue_log_tidy(), and
 * whenever options.slack_bytes have been written, so the sweep keeps pace with any load. A round has a credit of work,
 * in units of about one visited record of the state machine. */
#include "nodes/queue_node/log/queue_log_index.h"

enum {
    ROUND_CREDIT = 100 * 1000,
    VISIT_COST = 8,
    BYTES_PER_CREDIT = 128, /* Writing or rewriting so many bytes earns one unit. */
    CALM_PASSES = 3,        /* After so many passes without a change, a round visits only SWEEP_CHUNKS. */
    BACKUP_WAIT_ROUNDS = 8,
    FOCUS_ROUNDS_MAX = 30, /* A file that cannot be emptied holds up the others for this long. */
    JOIN_CHUNKS_MIN = 8,
    PLAN_CHUNKS_MAX = 64,
};

/* Neighbouring chunks that may be rewritten together. */
struct plan {
    uint64_t from, to, bytes;
    uint32_t n;
    bool is_wasteful; /* One of them may consist largely of finished messages. */
};

uint64_t chunk_count_needed(const struct queue_log *q, const struct part *p, const struct chunk *c, uint64_t *work)
{
    if (c->count == 1 || !log_compacts(q)) {
        return chunk_needed(q, p, c) ? c->count : 0;
    }
    return q->o.count_needed(q->o.arg, p->topic, p->partition, c->base, chunk_last(c), work);
}

/* A table does not say how much of a file follows its last living chunk, so an inherited file counts as full. */
uint64_t file_size(const struct queue_log *q, const struct log_file *f)
{
    return f->is_own || f->extent > q->o.file_bytes || !log_compacts(q) ? f->extent : q->o.file_bytes;
}

static bool is_worth_emptying(const struct queue_log *q, const struct log_file *f)
{
    uint64_t used = f->live + f->padding;
    return log_compacts(q) ? q->sweep.empties_files && 3 * used < 2 * file_size(q, f) : used < f->extent / 4;
}

static void earn(struct sweep *s, uint64_t credit)
{
    s->credit = s->credit + (int64_t)credit < ROUND_CREDIT ? s->credit + (int64_t)credit : ROUND_CREDIT;
}

/* Files are emptied only while they waste too much together, so a backlog that is consumed in order is not moved. */
static void begin_round(struct queue_log *q)
{
    struct sweep *s = &q->sweep;
    uint64_t size = 0, used = 0;
    list_each (it, &q->files) {
        const struct log_file *f = CONTAINER_OF(it, struct log_file, all);
        size += f->live > 0 ? file_size(q, f) : 0;
        used += f->live + f->padding;
    }
    s->empties_files = log_compacts(q) && size > used + used / 2 + q->o.slack_bytes;
    if (s->empties_files && q->current != NULL && is_worth_emptying(q, q->current)) {
        current_leave(q);
    }
    const struct log_file *focus = file_find(q, s->focus);
    if (!s->conditions.is_space_low || focus == NULL || focus->live == 0 ||
        s->round > s->focus_round + FOCUS_ROUNDS_MAX) {
        s->focus = 0;
    }
    s->calm_passes = s->empties_files ? 0 : s->calm_passes;
    s->parts_left = q->parts_by_id.count;
    s->written_bytes = 0;
    s->round++;
}

/* Space is gained only once a file is empty. While it is low, the sweep therefore keeps to one file: that with the
 * smallest share of needed bytes, provided that they fit. This is called at the end of a pass. */
static void choose_focus(struct queue_log *q)
{
    struct sweep *s = &q->sweep;
    const struct log_file *best = NULL;
    list_each (it, &q->files) {
        const struct log_file *f = CONTAINER_OF(it, struct log_file, all);
        bool pays =
            f->writes == 0 && f->swept > 0 && f->swept < s->conditions.spare_bytes && 5 * f->swept < 3 * f->extent;
        best = pays && (best == NULL || f->swept * best->extent < best->swept * f->extent) ? f : best;
    }
    if (best != NULL && s->focus == 0 && s->conditions.is_space_low) {
        s->focus = best->number;
        s->focus_round = s->round;
        s->calm_passes = 0;
        if (best == q->current) {
            current_leave(q);
        }
    }
    list_each (it, &q->files) {
        CONTAINER_OF(it, struct log_file, all)->swept = 0;
    }
}

/* Returns true if the chunk may be copied now. Its whole size counts, because the estimate may be too low. */
static bool may_copy(struct queue_log *q, const struct chunk *c)
{
    struct sweep *s = &q->sweep;
    bool may = (!s->conditions.is_space_low || s->focus == c->file->number) && c->bytes <= s->conditions.spare_bytes;
    s->conditions.spare_bytes -= may ? c->bytes : 0;
    s->calm_passes = 0;
    return may;
}

static bool is_near_chunk_limit(const struct queue_log *q)
{
    return q->sweep.conditions.chunk_limit > 0 && q->bft_chunks >= q->sweep.conditions.chunk_limit / 2;
}

/* Returns true if chunk i should be joined with its neighbours. Those of a plain backlog are left alone if possible,
 * because they are likely to be consumed soon. */
static bool is_small(const struct queue_log *q, const struct part *p, uint32_t i)
{
    const struct chunk *c = part_chunk(p, i);
    if (p->n == 1 || p->partition >= FRAGMENT_PARTITION_STEP || c->bytes > q->o.chunk_bytes / 2) {
        return false;
    }
    bool is_remnant = c->count <= c->span || (i + 1 < p->n && part_chunk(p, i + 1)->base > chunk_last(c) + 1);
    return is_near_chunk_limit(q) || c->bytes < 2 * SECTOR_BYTES || (is_remnant && c->bytes <= q->o.chunk_bytes / 4);
}

/* The state machine knows how many messages are needed, but only the chunk's index knows what that means in bytes. */
static bool may_be_wasteful(struct queue_log *q, const struct part *p, struct chunk *c, uint64_t needed)
{
    if (needed >= c->count || c->bytes <= SECTOR_BYTES || needed >= chunk_notes(c)->min_needed) {
        return false;
    }
    if (c->notes->blocks == NULL && 2 * needed > c->count && index_applies(q, c)) {
        index_request(q, p, c, LOADS_MAX);
    }
    return true;
}

/* A chunk waits for a round before it is rewritten, in which consumers often finish the rest of it. */
static bool has_waited(struct sweep *s, struct chunk *c)
{
    struct chunk_notes *notes = chunk_notes(c);
    notes->wanted_in = notes->wanted_in != 0 ? notes->wanted_in : s->round;
    if (s->round - notes->wanted_in >= (s->conditions.is_backup ? BACKUP_WAIT_ROUNDS : 1)) {
        return true;
    }
    s->calm_passes = 0;
    return false;
}

static void submit(struct queue_log *q, const struct part *p, struct plan *plan)
{
    if (plan->is_wasteful || plan->n >= (is_near_chunk_limit(q) ? 2 : JOIN_CHUNKS_MIN)) {
        rewrite_begin(q, p, plan->from, plan->to, plan->bytes);
        earn(&q->sweep, plan->bytes / BYTES_PER_CREDIT);
        q->sweep.calm_passes = 0;
    }
    *plan = (struct plan){0};
}

/* Adds chunk i to the plan, or ends the plan. Returns true if the chunk is going to be rewritten for its own sake. */
static bool plan_rewrite(struct queue_log *q, const struct part *p, uint32_t i, uint64_t needed, struct plan *plan)
{
    struct chunk *c = part_chunk(p, i);
    bool is_wasteful = may_be_wasteful(q, p, c, needed);
    bool is_wanted = is_wasteful || (!q->sweep.conditions.is_space_low && is_small(q, p, i));
    bool joins = is_wanted && has_waited(&q->sweep, c) && may_copy(q, c);
    if (!is_wanted && c->notes != NULL) {
        c->notes->wanted_in = 0;
    }
    if (!joins || chunk_last(c) - plan->from > UINT32_MAX) {
        submit(q, p, plan);
    }
    if (joins) {
        plan->from = plan->n++ == 0 ? c->base : plan->from;
        plan->to = chunk_last(c);
        plan->bytes += c->bytes;
        plan->is_wasteful |= is_wasteful;
    }
    if (plan->n == PLAN_CHUNKS_MAX || plan->bytes >= rewrite_bytes_max(q)) {
        submit(q, p, plan);
    }
    return is_wasteful;
}

static void visit(struct queue_log *q, struct part *p, uint32_t i, struct plan *plan)
{
    struct chunk *c = part_chunk(p, i);
    uint64_t work = VISIT_COST;
    uint64_t needed = c->state == CHUNK_STORED ? chunk_count_needed(q, p, c, &work) : chunk_needed(q, p, c);
    q->sweep.credit -= (int64_t)work;
    if (needed == 0 && !(c->state == CHUNK_OPEN && p->equal)) { /* All PBFT replicas append to an open chunk. */
        chunk_release(q, p, c);
        return;
    }
    if (c->state == CHUNK_STORED) {
        c->file->swept += c->bytes * (needed < c->count ? needed : c->count) / c->count + padding_of(c->bytes);
    }
    q->sweep.has_found_damage |= c->damaged;
    c->damaged = 0; /* The disk may work again. */
    if (c->state != CHUNK_STORED || q->failing) {
        submit(q, p, plan);
        return;
    }
    bool is_rewritten = log_compacts(q) && plan_rewrite(q, p, i, needed, plan);
    if (!is_rewritten && !c->moving && q->n_moves < MOVES_MAX && c->file != q->current && c->file->writes == 0 &&
        (c->file->number == q->sweep.focus || is_worth_emptying(q, c->file)) && may_copy(q, c)) {
        move_begin(q, p, c);
    }
}

/* Returns true if the sweep has credit, and room for the work that it may find. */
static bool can_proceed(const struct queue_log *q)
{
    return q->sweep.credit > 0 &&
           (!log_compacts(q) || (rewrites_have_room(q) && q->n_moves < MOVES_MAX && q->n_loads < LOADS_MAX / 2 &&
                                 q->writing_bytes / 2 <= q->o.young_bytes));
}

/* Returns true if it has reached the end of the partition. */
static bool sweep_partition(struct queue_log *q, struct part *p)
{
    struct plan plan = {0};
    uint32_t from = part_search(p, q->sweep.offset), i = from;
    for (; i < p->n && (plan.n > 0 || can_proceed(q)); i++) {
        visit(q, p, i, &plan);
    }
    submit(q, p, &plan);
    bool is_done = i == p->n;
    q->sweep.offset = is_done ? 0 : part_chunk(p, i)->base;
    q->sweep.credit -= VISIT_COST;
    part_compact(p, from, i);
    return is_done;
}

void sweep_skip_partition(struct queue_log *q)
{
    struct sweep *s = &q->sweep;
    s->part = s->part->all.next != &q->parts ? CONTAINER_OF(s->part->all.next, struct part, all) : NULL;
    s->offset = 0;
    if (s->part == NULL) {
        s->calm_passes += s->calm_passes < CALM_PASSES;
        choose_focus(q);
    }
}

void queue_log_compact(struct queue_log *q)
{
    struct sweep *s = &q->sweep;
    if (s->written_bytes > q->o.slack_bytes && log_compacts(q)) {
        earn(s, s->written_bytes / BYTES_PER_CREDIT);
        begin_round(q);
    }
    rewrites_continue(q);
    while (s->parts_left > 0 && !list_empty(&q->parts) && can_proceed(q)) {
        uint32_t rewrites = q->rewrites.count;
        s->part = s->part != NULL ? s->part : CONTAINER_OF(q->parts.next, struct part, all);
        if (sweep_partition(q, s->part)) {
            sweep_skip_partition(q);
            s->parts_left--;
        }
        if (q->rewrites.count > rewrites) {
            rewrites_continue(q);
        }
    }
}

void queue_log_set_conditions(struct queue_log *q, const struct compaction_conditions *conditions)
{
    q->sweep.conditions = *conditions;
    q->sweep.calm_passes = conditions->has_changed ? 0 : q->sweep.calm_passes;
}

bool queue_log_is_emptying(const struct queue_log *q)
{
    return q->sweep.focus != 0;
}

bool queue_log_has_found_damage(const struct queue_log *q)
{
    return q->sweep.has_found_damage;
}

void queue_log_tidy(struct queue_log *q)
{
    q->has_blocked = false;
    cache_evict(q);
    q->may_retry = true;
    log_spill(q);
    if (q->failing && log_compacts(q) && list_empty(&q->writes)) { /* An idle store must notice a recovery too. */
        q->failing = !list_empty(&q->closed);
        if (q->failing && q->may_retry) {
            young_write_needed(q, CONTAINER_OF(q->closed.next, struct young, link));
        }
    }
    begin_round(q);
    bool is_calm = q->sweep.calm_passes == CALM_PASSES || !log_compacts(q);
    q->sweep.credit = is_calm ? SWEEP_CHUNKS * VISIT_COST : ROUND_CREDIT;
    queue_log_compact(q);
}

void queue_log_disk_usage(const struct queue_log *q, void (*fn)(void *arg, uint64_t topic, uint64_t bytes), void *arg)
{
    list_each (it, &q->parts) {
        const struct part *p = CONTAINER_OF(it, struct part, all);
        uint64_t bytes = 0;
        for (uint32_t i = 0; i < p->n; i++) {
            const struct chunk *c = part_chunk(p, i);
            bytes += c->state == CHUNK_STORED ? c->bytes * c->file->extent / c->file->live : 0;
        }
        if (bytes > 0) {
            fn(arg, p->topic, bytes);
        }
    }
}
