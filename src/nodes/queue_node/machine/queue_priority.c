/* Implements the lanes of a partition (queue_priority.h). */
#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_ordered_keys.h"

#include "utils/hash.h"
#include "utils/mutant.h"

static const struct lane_item *item_at(const struct partition *p, uint8_t priority, size_t i)
{
    return vec_at(&p->lanes->items[priority], i, lane_item_bytes(p));
}

/* Returns the number of a lane's messages below `offset`. */
static size_t lane_rank(const struct partition *p, uint8_t priority, uint64_t offset)
{
    size_t low = 0, high = p->lanes->items[priority].len;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (item_at(p, priority, mid)->offset < offset) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    return low;
}

uint8_t part_priority(const struct partition *p, uint64_t offset)
{
    for (uint8_t priority = LIMIT_PRIORITY; p->lanes != NULL && priority > 0; priority--) {
        size_t i = lane_rank(p, priority, offset);
        if (i < p->lanes->items[priority].len && item_at(p, priority, i)->offset == offset) {
            return priority;
        }
    }
    return 0;
}

bool part_has_passed(const struct partition *p, uint64_t offset)
{
    return offset < p->floor || (p->lanes != NULL && offset < p->lanes->floor[part_priority(p, offset)]);
}

/* --- The newest message of each key and priority */

/* One publish indexes this many messages at most, and searches the others, which is far cheaper for a single key. */
enum { INDEX_STEP = 16384 };

struct newest {
    struct map_node node;
    uint64_t name; /* the result of name_of() */
    uint64_t offset;
};

static uint64_t name_of(const struct partition *p, struct message_key key, uint8_t priority)
{
    return (key.hash ^ (p->has_exact_keys ? key.digest : 0)) * PRIORITIES + priority;
}

static bool newest_eq(const struct map_node *node, const void *name)
{
    return CONTAINER_OF(node, struct newest, node)->name == *(const uint64_t *)name;
}

static struct newest *newest_find(const struct queue_sm *sm, struct lanes *lanes, uint64_t name)
{
    struct map_node *node = map_find(&lanes->newest, hash_u64(name ^ sm->opt.hash_key), &name, newest_eq);
    return node != NULL ? CONTAINER_OF(node, struct newest, node) : NULL;
}

static void index_new_messages(const struct queue_sm *sm, struct partition *p)
{
    uint64_t from = p->lanes->indexed_end > p->floor ? p->lanes->indexed_end : p->floor;
    uint64_t offset = part_skip_gap(p, from);
    for (int i = 0; i < INDEX_STEP && offset < p->end; i++, offset = part_skip_gap(p, offset + 1)) {
        uint64_t name = name_of(p, part_message_key(p, offset), part_priority(p, offset));
        struct newest *newest = newest_find(sm, p->lanes, name);
        if (newest == NULL) {
            newest = xmalloc(sizeof *newest);
            newest->name = name;
            map_insert(&p->lanes->newest, &newest->node, hash_u64(name ^ sm->opt.hash_key));
        }
        newest->offset = offset;
    }
    p->lanes->indexed_end = offset;
}

/* Fills in item->after for a message with this key. */
static void find_predecessors(const struct queue_sm *sm, struct partition *p, struct message_key key,
                              struct lane_item *item)
{
    index_new_messages(sm, p);
    for (uint8_t priority = 0; priority <= LIMIT_PRIORITY; priority++) {
        const struct newest *newest = newest_find(sm, p->lanes, name_of(p, key, priority));
        item->after[priority] = newest != NULL ? newest->offset + 1 : 0;
    }
    uint64_t offset = p->lanes->indexed_end;
    for (size_t i = offset - p->floor - part_gaps(p, p->floor, offset); i < p->keys.len; i++) {
        if (*(const uint32_t *)vec_at(&p->keys, i, sizeof key.hash) == key.hash &&
            keys_are_equal(p, part_message_key(p, offset), key)) {
            item->after[part_priority(p, offset)] = offset + 1;
        }
        offset = p->gaps.len > 0 ? part_skip_gap(p, offset + 1) : offset + 1;
    }
}

static void unindex_below(const struct queue_sm *sm, struct partition *p, uint64_t to)
{
    uint64_t end = to < p->lanes->indexed_end ? to : p->lanes->indexed_end;
    for (uint64_t offset = p->floor; offset < end; offset = part_skip_gap(p, offset + 1)) {
        struct newest *newest =
            newest_find(sm, p->lanes, name_of(p, part_message_key(p, offset), part_priority(p, offset)));
        if (MUTANT("Q14_TRIM") ? newest != NULL : newest->offset == offset) {
            map_remove(&p->lanes->newest, &newest->node);
            free(newest);
        }
    }
}

/* --- Lanes */

struct lanes *lanes_get(struct partition *p)
{
    if (p->lanes == NULL) {
        p->lanes = xcalloc(1, sizeof *p->lanes);
        map_init(&p->lanes->newest);
    }
    return p->lanes;
}

void lanes_append(const struct queue_sm *sm, struct partition *p, uint8_t priority, struct message_key key)
{
    struct lane_item *item = vec_push(&lanes_get(p)->items[priority], lane_item_bytes(p));
    memset(item, 0, lane_item_bytes(p));
    item->offset = p->end;
    if (p->topic->config.ordered && key.hash != 0) {
        find_predecessors(sm, p, key, item);
    }
}

void lanes_trim(const struct queue_sm *sm, struct partition *p, uint64_t to)
{
    if (p->lanes == NULL) {
        return;
    }
    unindex_below(sm, p, to);
    for (uint8_t priority = 1; priority <= LIMIT_PRIORITY; priority++) {
        vec_pop_front(&p->lanes->items[priority], lane_rank(p, priority, to), lane_item_bytes(p));
        offset_set_pop_front(&p->lanes->erased[priority], offset_set_rank(&p->lanes->erased[priority], to));
    }
}

/* Returns the offset below which the position has taken every message of this priority. */
static uint64_t cursor_of(const struct position *pos, uint8_t priority)
{
    return pos->lane_next[priority] > pos->next ? pos->lane_next[priority] : pos->next;
}

uint64_t lane_lowest_cursor(const struct partition *p, uint8_t priority)
{
    uint64_t lowest = p->n_positions > 0 ? UINT64_MAX : p->lanes->floor[priority];
    for (const struct list *it = p->positions_all.next; lowest > p->floor && it != &p->positions_all; it = it->next) {
        uint64_t cursor = cursor_of(CONTAINER_OF(it, struct position, all), priority);
        lowest = cursor < lowest ? cursor : lowest;
    }
    return lowest;
}

void lanes_clear_index(struct partition *p)
{
    if (p->lanes == NULL) {
        return;
    }
    size_t at = 0;
    for (struct map_node *node; (node = map_take(&p->lanes->newest, &at)) != NULL;) {
        free(CONTAINER_OF(node, struct newest, node));
    }
    map_fini(&p->lanes->newest);
    map_init(&p->lanes->newest);
    p->lanes->indexed_end = 0;
}

void lanes_free(struct partition *p)
{
    if (p->lanes == NULL) {
        return;
    }
    lanes_clear_index(p);
    map_fini(&p->lanes->newest);
    for (uint8_t priority = 1; priority <= LIMIT_PRIORITY; priority++) {
        vec_fini(&p->lanes->items[priority]);
        offset_set_fini(&p->lanes->erased[priority]);
    }
    free(p->lanes);
    p->lanes = NULL;
}

uint64_t lanes_length(const struct partition *p)
{
    uint64_t length = 0;
    for (uint8_t priority = 1; p->lanes != NULL && priority <= LIMIT_PRIORITY; priority++) {
        length += p->lanes->items[priority].len;
    }
    return length;
}

void lanes_erase(struct partition *p, uint64_t offset)
{
    uint8_t priority = part_priority(p, offset);
    if (priority > 0) {
        offset_set_add(&p->lanes->erased[priority], offset);
    }
}

static size_t unerased_rank(const struct partition *p, uint8_t priority, uint64_t offset)
{
    return lane_rank(p, priority, offset) - offset_set_rank(&p->lanes->erased[priority], offset);
}

uint64_t lanes_count_below(const struct partition *p, const uint64_t cursors[PRIORITIES], uint64_t from)
{
    uint64_t count = 0;
    for (uint8_t priority = 1; p->lanes != NULL && priority <= LIMIT_PRIORITY; priority++) {
        if (cursors[priority] > from) {
            count += unerased_rank(p, priority, cursors[priority]) - unerased_rank(p, priority, from);
        }
    }
    return count;
}

bool lane_load_item(struct partition *p, uint8_t priority, struct reader *r)
{
    if (p->lanes == NULL) {
        return false;
    }
    struct lane_item *item = vec_push(&p->lanes->items[priority], lane_item_bytes(p));
    item->offset = reader_u64(r);
    for (uint8_t other = 0; p->topic->config.ordered && other <= LIMIT_PRIORITY; other++) {
        item->after[other] = reader_u64(r);
        r->ok = r->ok && item->after[other] <= item->offset;
    }
    return r->ok;
}

bool lanes_are_consistent(const struct partition *p)
{
    for (uint8_t priority = 1; p->lanes != NULL && priority <= LIMIT_PRIORITY; priority++) {
        uint64_t least = p->floor;
        for (size_t i = 0; i < p->lanes->items[priority].len; i++) {
            uint64_t offset = item_at(p, priority, i)->offset;
            if (offset < least || offset >= p->end || part_skip_gap(p, offset) != offset ||
                part_priority(p, offset) != priority) {
                return false;
            }
            least = offset + 1;
        }
    }
    return p->lanes == NULL || !p->topic->config.stream;
}

/* --- Positions */

uint64_t lanes_first_from(const struct partition *p, uint64_t offset)
{
    uint64_t first = UINT64_MAX;
    for (uint8_t priority = 1; p->lanes != NULL && priority < PRIORITIES; priority++) {
        const struct vec *lane = &p->lanes->items[priority];
        size_t rank = lane_rank(p, priority, offset);
        uint64_t next = rank < lane->len ? *(const uint64_t *)vec_at(lane, rank, lane_item_bytes(p)) : UINT64_MAX;
        first = next < first ? next : first;
    }
    return first;
}

void position_rewind_lanes(struct position *pos)
{
    if (pos->part->lanes != NULL) {
        memcpy(pos->lane_next, pos->part->lanes->floor, sizeof pos->lane_next);
    }
}

uint64_t position_lane_left(const struct position *pos, uint8_t priority, uint64_t *first)
{
    const struct partition *p = pos->part;
    if (p->lanes == NULL) {
        return 0;
    }
    size_t taken = lane_rank(p, priority, cursor_of(pos, priority)), left = p->lanes->items[priority].len - taken;
    if (left > 0) {
        *first = item_at(p, priority, taken)->offset;
    }
    return left;
}

/* Returns true if the message at `last` is erased, and so is every earlier one with its key and priority that the
 * position has not taken. Nothing links those messages, so it returns false if the search would be long. */
static bool are_erased_up_to(const struct position *pos, uint64_t last, uint8_t priority)
{
    enum { DISTANCE_MAX = 16384, MATCHES_MAX = 64 };
    const struct partition *p = pos->part;
    uint64_t from = cursor_of(pos, priority);
    if (from < p->floor || last - from > DISTANCE_MAX || !part_erased(p, last) || part_gaps(p, from, last + 1) > 0) {
        return false;
    }
    uint32_t hash = part_key(p, last);
    const uint32_t *hashes = vec_at(&p->keys, from - p->floor - part_gaps(p, p->floor, from), sizeof hash);
    for (uint64_t offset = from, matches = 0; offset < last; offset++) {
        if (hashes[offset - from] == hash &&
            (++matches > MATCHES_MAX || (!part_erased(p, offset) && part_priority(p, offset) == priority))) {
            return false;
        }
    }
    return true;
}

bool position_awaits_predecessor(const struct queue_sm *sm, const struct position *pos, uint64_t offset,
                                 uint8_t priority)
{
    const struct partition *p = pos->part;
    if (offset <= pos->next || !p->topic->config.ordered || MUTANT("Q14_KEY")) {
        return false;
    }
    const struct lane_item *item = item_at(p, priority, lane_rank(p, priority, offset));
    for (uint8_t other = 0; other <= LIMIT_PRIORITY; other++) {
        if (item->after[other] > cursor_of(pos, other) &&
            (sm->cluster_version < FEATURE_JOBS || !are_erased_up_to(pos, item->after[other] - 1, other))) {
            return true;
        }
    }
    return false;
}
