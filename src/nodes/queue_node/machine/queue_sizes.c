/* Tracks the sizes of partitions and topics for /metrics and INFO, which are polled every few seconds. Only partitions
 * that have changed since the last poll are measured again, and two heaps rank the topics by size and by ready
 * messages. A publish costs no more than adding its partition to a list.
 *
 * These sizes are not replicated state, so they are not part of snapshots or digests. */
#include "nodes/queue_node/machine/queue_sizes.h"
#include "nodes/queue_node/machine/queue_jobs.h"

#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_readiness.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_limits.h"

#include "utils/array.h"
#include "utils/heap.h"

void queue_sizes_init(struct queue_sm *sm)
{
    list_init(&sm->sizes.changed);
}

void queue_sizes_fini(struct queue_sm *sm)
{
    syn_assert(sm->sizes.n == 0);
    free(sm->sizes.heap);
    free(sm->sizes.ready_heap);
}

/* --- The heap of topics */

/* Returns true if topic `a` ranks before `b`. Topics of equal size rank in order of creation, so that all replicas
 * report the same ones. */
static bool larger(const struct topic *a, const struct topic *b)
{
    const struct topic_size *x = &a->size, *y = &b->size;
    return x->messages != y->messages     ? x->messages > y->messages
           : x->unsettled != y->unsettled ? x->unsettled > y->unsettled
                                          : topic_root(a->id) < topic_root(b->id);
}

static bool topic_before(const void *a, const void *b)
{
    return larger(*(struct topic *const *)a, *(struct topic *const *)b);
}

static void topic_moved(void *item, uint32_t index)
{
    (*(struct topic **)item)->heap_at = index;
}

static const struct heap_type TOPIC_HEAP = {sizeof(struct topic *), topic_before, topic_moved};

static bool readier_before(const void *a, const void *b)
{
    const struct topic *x = *(struct topic *const *)a, *y = *(struct topic *const *)b;
    return x->size.ready != y->size.ready ? x->size.ready > y->size.ready : topic_root(x->id) < topic_root(y->id);
}

static void readier_moved(void *item, uint32_t index)
{
    (*(struct topic **)item)->ready_heap_at = index;
}

static const struct heap_type READY_HEAP = {sizeof(struct topic *), readier_before, readier_moved};

void queue_sizes_add(struct queue_sm *sm, struct topic *t)
{
    *array_push(sm->sizes.heap, sm->sizes.n, sm->sizes.cap) = t;
    heap_fix(&TOPIC_HEAP, sm->sizes.heap, sm->sizes.n, sm->sizes.n - 1);
    *array_push(sm->sizes.ready_heap, sm->sizes.ready_n, sm->sizes.ready_cap) = t;
    heap_fix(&READY_HEAP, sm->sizes.ready_heap, sm->sizes.ready_n, sm->sizes.ready_n - 1);
}

void queue_sizes_leave(struct queue_sm *sm, struct topic *t)
{
    queue_sizes_move(sm, t, t->database); /* This removes it from sm->largest. */
    heap_remove(&TOPIC_HEAP, sm->sizes.heap, &sm->sizes.n, t->heap_at);
    heap_remove(&READY_HEAP, sm->sizes.ready_heap, &sm->sizes.ready_n, t->ready_heap_at);
}

/* --- sums */

/* Recognizes the store of a topic's schedules, whose only message waits for nobody (docs/internals/schedules.md). */
static bool is_schedule_store(const struct partition *p)
{
    if (p->topic->config.partitions != 1 || part_depth(p) != 1) {
        return false;
    }
    slice_t name = database_name(topic_name(p->topic)), suffix = SLICE_LIT(":schedules");
    return memmem(name.ptr, name.len, suffix.ptr, suffix.len) != NULL &&
           (memchr(name.ptr, '{', name.len) != NULL || memchr(name.ptr, '}', name.len) != NULL);
}

/* Returns the number of messages that the slowest consumer group could receive now. Without a consumer group, the
 * messages of a topic wait for the first one, whereas a stream is a log that nobody has to read. */
static uint64_t backlog_of(const struct partition *p)
{
    uint64_t backlog =
        p->n_positions == 0 && !p->topic->config.stream && !is_schedule_store(p) ? newcomer_count_ready(p) : 0;
    list_each (it, (struct list *)&p->positions_all) {
        uint64_t ready = position_count_ready(CONTAINER_OF(it, struct position, all));
        backlog = ready > backlog ? ready : backlog;
    }
    return backlog;
}

enum { MAP_SLOT_BYTES = 16, INDEXED_KEY_BYTES = 48, MESSAGE_STORE_BYTES = 512, TOPIC_INDEX_BYTES = 96 };

/* Dead, delayed and pending messages below the floor are assumed to have the average size. */
static uint64_t stored_bytes(const struct partition *p, const struct topic_size *s)
{
    enum { RECORD_BYTES = 25 };
    uint64_t span = p->end - p->floor - part_gaps(p, p->floor, p->end), held = s->unsettled + p->n_delayed;
    uint64_t passed = p->topic->config.stream ? 0 : p->floor - p->start + span - s->messages;
    uint64_t listed = span > s->messages ? s->bytes / span * s->messages : s->bytes;
    held = held < passed ? held : passed;
    return listed + (p->published > 0 ? p->bytes_total / p->published * held : 0) + (s->messages + held) * RECORD_BYTES;
}

static struct topic_size size_of(const struct partition *p)
{
    struct topic_size s = {
        .messages = part_depth(p), .backlog = backlog_of(p), .bytes = part_bytes(p), .published = p->published};
    s.ready = p->n_positions > 0 ? s.backlog : 0;
    s.memory = p->small.len + p->ids.blocks.len * (sizeof(struct id_block) + ID_BLOCK_BYTES) +
               p->marks.len * sizeof(struct mark) + p->keys.len * sizeof(uint32_t) + p->erased.len * sizeof(uint64_t) +
               p->digests.len * sizeof(uint64_t) + delays_bytes(p) + p->n_positions * sizeof(struct position) +
               lanes_length(p) * lane_item_bytes(p) + jobs_bytes(p);
    s.budgeted = sizeof *p + s.memory + (p->lanes != NULL ? p->lanes->newest.count * INDEXED_KEY_BYTES : 0);
    list_each (it, (struct list *)&p->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        s.fixed += pos->name_len;
        s.budgeted += pos->limiter != NULL ? limiter_bytes(pos) : 0;
        s.unsettled += position_unsettled(pos) + pos->n_dead;
        s.budgeted += pos->pends_by_offset.count * (sizeof(struct pend) + MAP_SLOT_BYTES) + pos->note_bytes +
                      pos->keys.count * (sizeof(struct key_chain) + MAP_SLOT_BYTES) +
                      pos->n_consumers * (sizeof(struct consumer) + MAP_SLOT_BYTES);
    }
    s.stored = stored_bytes(p, &s);
    if (p->topic->config.stream) {
        s.budgeted = delays_bytes(p);
        s.fixed = 0;
        return s;
    }
    s.fixed += PARTITION_BYTES + (p->n_positions > 0 ? p->n_positions : 1) * POSITION_BYTES;
    s.overhead = s.fixed - sizeof *p - p->n_positions * sizeof(struct position) +
                 (p->published > 0 ? MESSAGE_STORE_BYTES : 0) + (p->lanes != NULL ? sizeof *p->lanes : 0) +
                 (p == p->topic->parts[0] ? sizeof *p->topic + p->topic->name_len + TOPIC_INDEX_BYTES : 0);
    return s;
}

/* Updates a sum after one of its terms has changed from `was` to `now`. It skips `published`, which queue_sm_measure()
 * adds up only while this node is the leader. */
static void update_sum(struct topic_size *sum, const struct topic_size *was, const struct topic_size *now)
{
    sum->messages += now->messages - was->messages;
    sum->backlog += now->backlog - was->backlog;
    sum->ready += now->ready - was->ready;
    sum->unsettled += now->unsettled - was->unsettled;
    sum->bytes += now->bytes - was->bytes;
    sum->stored += now->stored - was->stored;
    sum->memory += now->memory - was->memory;
    sum->budgeted += now->budgeted - was->budgeted;
    sum->overhead += now->overhead - was->overhead;
    sum->fixed += now->fixed - was->fixed;
}

static uint64_t topic_bytes(const struct topic *t, bool by_disk)
{
    return t == NULL ? 0 : by_disk ? t->size.stored : t->size.budgeted + t->size.overhead;
}

static void rank_topic(struct queue_sm *sm, const struct topic *t)
{
    for (int by_disk = 0; by_disk < 2; by_disk++) {
        const struct topic **largest = &sm->largest[t->database][by_disk];
        *largest = topic_bytes(t, by_disk) > topic_bytes(*largest, by_disk) ? t : *largest;
    }
}

void queue_sm_rank_topics(struct queue_sm *sm)
{
    enum { TOPICS_PER_CALL = 512 };
    for (uint32_t i = 0; i < TOPICS_PER_CALL && i < sm->sizes.n; i++) {
        rank_topic(sm, sm->sizes.heap[sm->ranked_at++ % sm->sizes.n]);
    }
}

slice_t queue_sm_largest_of(const struct queue_sm *sm, uint32_t database, bool by_disk, uint64_t *bytes)
{
    const struct topic *t = sm->largest[database][by_disk];
    *bytes = topic_bytes(t, by_disk);
    return *bytes > 0 ? topic_name(t) : SLICE_NONE;
}

uint64_t queue_sm_topic_bytes(const struct queue_sm *sm, slice_t name, bool by_disk)
{
    return topic_bytes(queue_newest_named(sm, name), by_disk);
}

void queue_sizes_move(struct queue_sm *sm, struct topic *t, uint32_t database)
{
    const struct topic_size nothing = {0};
    const struct topic **largest = sm->largest[t->database];
    largest[0] = largest[0] != t ? largest[0] : NULL;
    largest[1] = largest[1] != t ? largest[1] : NULL;
    update_sum(&sm->sizes.databases[t->database], &t->size, &nothing);
    update_sum(&sm->sizes.databases[database], &nothing, &t->size);
    t->database = (uint8_t)database;
}

void queue_sizes_touch(struct queue_sm *sm, struct partition *p)
{
    if (list_empty(&p->changed)) {
        list_push_back(&sm->sizes.changed, &p->changed);
    }
}

void queue_sizes_drop(struct queue_sm *sm, struct partition *p)
{
    const struct topic_size nothing = {0};
    list_remove(&p->changed);
    update_sum(&p->topic->size, &p->size, &nothing);
    update_sum(&sm->sizes.sum, &p->size, &nothing);
    update_sum(&sm->sizes.databases[p->topic->database], &p->size, &nothing);
    p->size = nothing;
}

void queue_sm_measure(struct queue_sm *sm)
{
    while (!list_empty(&sm->sizes.changed)) {
        struct partition *p = CONTAINER_OF(sm->sizes.changed.next, struct partition, changed);
        struct topic_size now = size_of(p);
        list_remove(&p->changed);
        update_sum(&p->topic->size, &p->size, &now);
        update_sum(&sm->sizes.sum, &p->size, &now);
        update_sum(&sm->sizes.databases[p->topic->database], &p->size, &now);
        rank_topic(sm, p->topic);
        p->topic->size.published += sm->sizes.ours ? now.published - p->size.published : 0;
        p->size = now;
        heap_fix(&TOPIC_HEAP, sm->sizes.heap, sm->sizes.n, p->topic->heap_at);
        heap_fix(&READY_HEAP, sm->sizes.ready_heap, sm->sizes.ready_n, p->topic->ready_heap_at);
        queue_keys_count(sm, p->topic);
    }
}

void queue_sm_count_published(struct queue_sm *sm, bool ours)
{
    queue_sm_measure(sm);
    sm->sizes.ours = ours;
}

/* --- Queries */

static struct topic_sizes sizes_of(const struct topic *t)
{
    return (struct topic_sizes){.id = t->id,
                                .name = topic_name(t),
                                .messages = t->size.messages,
                                .unsettled = t->size.unsettled,
                                .published = t->size.published};
}

bool queue_sm_sizes(const struct queue_sm *sm, uint64_t topic, struct topic_sizes *out)
{
    const struct topic *t = topic_find(sm, topic);
    if (t != NULL) {
        *out = sizes_of(t);
    }
    return t != NULL;
}

/* Walks a heap in descending order without changing it. The next largest topic is always a child of one that was
 * already returned. `frontier` holds the heap indexes of those children, sorted with the largest last. */
static uint32_t first_of_heap(const struct queue_sm *sm, bool by_ready, uint32_t max, struct topic_sizes *out)
{
    struct topic *const *heap = by_ready ? sm->sizes.ready_heap : sm->sizes.heap;
    bool (*before)(const void *, const void *) = by_ready ? readier_before : topic_before;
    uint32_t frontier[QUEUE_LARGEST_MAX * (HEAP_CHILDREN - 1) + 1], n_frontier = sm->sizes.n > 0, n = 0;
    syn_assert(max <= QUEUE_LARGEST_MAX);
    frontier[0] = 0;
    while (n < max && n_frontier > 0) {
        uint32_t at = frontier[--n_frontier];
        out[n] = sizes_of(heap[at]);
        out[n++].messages = by_ready ? heap[at]->size.ready : heap[at]->size.messages;
        uint64_t first = heap_first_child(at);
        for (uint64_t child = first; child < first + HEAP_CHILDREN && child < sm->sizes.n; child++) {
            uint32_t i = n_frontier++;
            for (; i > 0 && before(&heap[frontier[i - 1]], &heap[child]); i--) {
                frontier[i] = frontier[i - 1];
            }
            frontier[i] = (uint32_t)child;
        }
    }
    return n;
}

uint32_t queue_sm_largest(const struct queue_sm *sm, uint32_t max, struct topic_sizes *out)
{
    return first_of_heap(sm, false, max, out);
}

uint32_t queue_sm_readiest(const struct queue_sm *sm, uint32_t max, struct topic_sizes *out)
{
    return first_of_heap(sm, true, max, out);
}

bool queue_sm_list_sizes(const struct queue_sm *sm, bool streams, uint32_t max, struct topic_sizes *out,
                         uint32_t *count)
{
    enum { EXAMINED_MAX = 50000 };
    uint32_t i = 0;
    for (; i < sm->sizes.n && i < EXAMINED_MAX && max > 0; i++) {
        const struct topic *t = sm->sizes.heap[i];
        if (t->config.stream == streams) {
            out[(*count)++] = sizes_of(t);
            max--;
        }
    }
    return i == sm->sizes.n;
}

static bool count_held(const struct partition *p, uint64_t *budget, uint64_t *held)
{
    if (p->n_positions > *budget) {
        return false;
    }
    *budget -= p->n_positions;
    uint64_t depth = part_depth(p), stored = depth, steps = p->lanes != NULL ? p->delayed.len : 0;
    list_each (it, &p->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        uint64_t unfinished = position_lag(pos) + position_unsettled(pos) + pos->n_dead;
        stored = unfinished > stored ? unfinished : stored;
        steps += (uint64_t)pos->pends_by_offset.count * p->n_positions;
    }
    bool is_affordable = steps <= *budget;
    *budget -= is_affordable ? steps : 0;
    *held += is_affordable ? part_held(p) : stored - depth;
    return is_affordable;
}

bool queue_sm_count_held(const struct queue_sm *sm, uint64_t topic, uint64_t *budget, uint64_t *held)
{
    const struct topic *t = topic_find(sm, topic);
    bool is_exact = true;
    for (uint32_t i = 0; t != NULL && !t->config.stream && i < t->n_parts; i++) {
        is_exact &= count_held(t->parts[i], budget, held);
    }
    return is_exact;
}

uint64_t position_lag_from(const struct position *pos, uint64_t from)
{
    const struct partition *p = pos->part;
    uint64_t holes = p->erased.len - part_erased_from(p, from) + part_gaps(p, from, p->end);
    return p->end - from - holes - lanes_count_below(p, pos->lane_next, from);
}

uint64_t position_lag(const struct position *pos)
{
    return position_lag_from(pos, pos->next);
}

void queue_sm_lags(const struct queue_sm *sm, uint64_t topic, void (*fn)(void *arg, const struct group_lag *l),
                   void *arg)
{
    const struct topic *t = topic_find(sm, topic);
    for (uint32_t i = 0; t != NULL && i < t->n_parts; i++) {
        list_each (it, &t->parts[i]->positions_all) {
            const struct position *pos = CONTAINER_OF(it, struct position, all);
            struct group_lag l = {.name = position_name(pos),
                                  .partition = t->parts[i]->number,
                                  .lag = position_lag(pos),
                                  .in_flight = pos->n_in_flight,
                                  .dead = pos->n_dead};
            fn(arg, &l);
        }
    }
}

uint64_t queue_sm_depth(const struct queue_sm *sm, uint64_t topic, uint32_t partition)
{
    const struct topic *t = topic_find(sm, topic);
    const struct partition *p = t != NULL ? topic_part(t, partition) : NULL;
    return p != NULL ? part_depth(p) : 0;
}

uint32_t queue_sm_positions(const struct queue_sm *sm, uint64_t topic)
{
    const struct topic *t = topic_find(sm, topic);
    uint32_t n = 0;
    for (uint32_t i = 0; t != NULL && i < t->n_parts; i++) {
        n += t->parts[i]->n_positions;
    }
    return n;
}

void queue_sizes_check(const struct queue_sm *sm)
{
    struct topic_size sum = {0}, none = {0};
    syn_assert(sm->sizes.n == sm->stats.topics);
    for (uint32_t i = 0; i < sm->sizes.n; i++) {
        const struct topic *t = sm->sizes.heap[i];
        struct topic_size topic_sum = {0};
        syn_assert(t->heap_at == i && (i == 0 || !larger(t, sm->sizes.heap[heap_parent(i)])));
        syn_assert(sm->sizes.ready_heap[t->ready_heap_at] == t);
        for (uint32_t k = 0; k < t->n_parts; k++) {
            const struct partition *p = t->parts[k];
            struct topic_size now = list_empty(&p->changed) ? size_of(p) : p->size;
            syn_assert(now.messages == p->size.messages && now.unsettled == p->size.unsettled &&
                       now.bytes == p->size.bytes && now.backlog == p->size.backlog &&
                       now.published == p->size.published);
            update_sum(&topic_sum, &none, &p->size);
        }
        syn_assert(topic_sum.messages == t->size.messages && topic_sum.unsettled == t->size.unsettled &&
                   topic_sum.bytes == t->size.bytes);
        update_sum(&sum, &none, &t->size);
    }
    syn_assert(sum.messages == sm->sizes.sum.messages && sum.bytes == sm->sizes.sum.bytes &&
               sum.memory == sm->sizes.sum.memory);
}
