/* Implements the backlogs of published messages (message_backlog.h). */
#include "nodes/keyspace/host/message_backlog.h"

#include "nodes/keyspace/host/engine_state.h"
#include "utils/array.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum {
    READ_BYTES = 1024 * 1024,
    MESSAGE_HEAD_BYTES = 1 + 2 * sizeof(uint32_t),
    KIND_CONTINUES = 0x80,
    ENTRY_LAG_SHARE = 16,   /* An entry counts as lag with at most about this fraction of the limit. */
    BACKLOG_FACTOR_MIN = 2, /* This leaves room for the largest message of the smallest node. */
    ALLOCATION_BYTES = 32,  /* an estimate of malloc's overhead and the pointer in the array */
};

struct recorded_message {
    struct message_position position;
    uint64_t recorded_ms;
    uint32_t len;
    bool undoable, is_lag;
    uint8_t bytes[]; /* as message_next() reads them */
};

bool message_next(struct reader *r, struct message *m)
{
    if (reader_left(r) == 0) {
        return false;
    }
    uint8_t kind = reader_u8(r);
    m->kind = kind % KIND_CONTINUES;
    m->continues = kind & KIND_CONTINUES;
    m->channel = reader_bytes(r);
    m->payload = reader_bytes(r);
    r->ok = r->ok && (m->kind == SUBSCRIPTION_CHANNEL || m->kind == SUBSCRIPTION_SHARD);
    return r->ok;
}

static struct message_backlog *backlog_of(const struct node *n, uint32_t group)
{
    return &engine_node(n)->backlogs->of_group[group];
}

struct message_backlogs *message_backlogs_new(const struct node *n)
{
    return xcalloc(1, sizeof(struct message_backlogs) + n->opt.groups * sizeof(struct message_backlog));
}

void message_backlogs_free(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        message_backlog_reset(n, i);
    }
    free(engine_node(n)->backlogs);
}

static uint64_t cost_of(const struct recorded_message *m)
{
    return sizeof *m + m->len + ALLOCATION_BYTES;
}

/* Updates the accounts for a message that is added (1) or removed (-1). */
static void count_message(struct node *n, struct message_backlog *b, const struct recorded_message *m, int change)
{
    for (int account = BACKLOG_ALL; account <= (m->is_lag ? BACKLOG_LAG : BACKLOG_ALL); account++) {
        b->bytes[account] += (uint64_t)change * cost_of(m);
        engine_node(n)->backlogs->bytes[account] += (uint64_t)change * cost_of(m);
    }
}

static void free_message(struct node *n, struct message_backlog *b, struct recorded_message *m)
{
    count_message(n, b, m, -1);
    free(m);
}

static void drop_oldest(struct node *n, struct message_backlog *b)
{
    b->floor = b->items[b->first]->position;
    free_message(n, b, b->items[b->first++]);
    uint32_t left = b->end - b->first;
    b->unit_messages = b->unit_messages < left ? b->unit_messages : left;
    if (b->first >= left) {
        memmove(b->items, b->items + b->first, left * sizeof(struct recorded_message *));
        b->first = 0;
        b->end = left;
    }
}

void message_backlog_open(struct node *n, const struct node_group *g)
{
    struct message_backlog *b = backlog_of(n, g->id);
    if (!b->open) {
        b->open = true;
        /* The first message opens the backlog, so the entries that were replayed before it had none. */
        b->floor = position_after_entry(b->was_reset ? g->applied : g->snapshot_index);
    }
}

void message_backlog_reset(struct node *n, uint32_t group)
{
    struct message_backlog *b = backlog_of(n, group);
    for (uint32_t i = b->first; i < b->end; i++) {
        free_message(n, b, b->items[i]);
    }
    free(b->items);
    *b = (struct message_backlog){.was_reset = true};
}

/* Frees an eighth of the limit at a time, so that the largest backlog is not searched for after every message. */
static void enforce_limit(struct node *n, enum backlog_account account, uint64_t factor)
{
    struct message_backlogs *all = engine_node(n)->backlogs;
    while (bound_reached(n->opt.bounds, BOUND_BACKLOG_BYTES, all->bytes[account] / factor)) {
        struct message_backlog *largest = all->of_group;
        for (uint32_t i = 1; i < n->opt.groups; i++) {
            largest = all->of_group[i].bytes[account] > largest->bytes[account] ? &all->of_group[i] : largest;
        }
        const uint64_t *bytes = &largest->bytes[account];
        for (uint64_t target = *bytes - *bytes / 8 - 1; *bytes > target;) {
            drop_oldest(n, largest);
        }
    }
}

/* Returns how many times the limit for lag the backlogs may hold in all. A small node keeps about SCRIPT_MEMORY. */
static uint64_t backlog_factor(const struct node *n)
{
    uint64_t factor = n->opt.script_memory_bytes / bound_of(n->opt.bounds, BOUND_BACKLOG_BYTES);
    if (n->opt.script_memory_bytes == 0 || factor > LIMIT_BACKLOG_FACTOR) {
        return LIMIT_BACKLOG_FACTOR;
    }
    return factor > BACKLOG_FACTOR_MIN ? factor : BACKLOG_FACTOR_MIN;
}

static void record(struct node *n, struct message_backlog *b, uint64_t index, const struct message *m, bool undoable)
{
    size_t len = MESSAGE_HEAD_BYTES + m->channel.len + m->payload.len;
    struct recorded_message *r = xmalloc(sizeof *r + len);
    b->entry_bytes = b->last.index == index ? b->entry_bytes : 0;
    bool is_lag = b->entry_bytes < bound_of(n->opt.bounds, BOUND_BACKLOG_BYTES) / ENTRY_LAG_SHARE;
    b->last = (struct message_position){index, b->last.index == index ? b->last.ordinal + 1 : 1};
    *r = (struct recorded_message){b->last, n->now_ms, (uint32_t)len, undoable, is_lag};
    struct buf in_place = {.ptr = r->bytes, .cap = len};
    buf_put_u8(&in_place, (uint8_t)(m->kind | (m->continues ? KIND_CONTINUES : 0)));
    buf_put_bytes(&in_place, m->channel);
    buf_put_bytes(&in_place, m->payload);
    *array_push(b->items, b->end, b->cap) = r;
    b->unit_messages += undoable || b->unit_messages > 0;
    b->entry_bytes += cost_of(r);
    count_message(n, b, r, 1);
    enforce_limit(n, BACKLOG_LAG, 1);
    enforce_limit(n, BACKLOG_ALL, backlog_factor(n));
}

void message_backlog_add(struct node *n, const struct node_group *g, const struct message *m, bool undoable)
{
    struct message_backlog *b = engine_node(n)->backlogs != NULL ? backlog_of(n, g->id) : NULL;
    if (b == NULL) {
        return;
    }
    message_backlog_open(n, g);
    size_t size = bound_of(n->opt.bounds, BOUND_VALUE_BYTES);
    struct message rest = *m;
    while (rest.payload.len > size) {
        struct message fragment = {.kind = m->kind, .payload = slice_of(rest.payload.ptr, size), .continues = true};
        record(n, b, g->applied + 1, &fragment, undoable);
        rest.payload = slice_of(rest.payload.ptr + size, rest.payload.len - size);
    }
    record(n, b, g->applied + 1, &rest, undoable);
}

void message_backlog_end_unit(struct node *n, const struct node_group *g, bool undone)
{
    struct message_backlog *b = engine_node(n)->backlogs != NULL ? backlog_of(n, g->id) : NULL;
    if (b == NULL) {
        return;
    }
    if (undone && !MUTANT("PUBSUB_UNDONE")) {
        uint32_t kept = b->end - b->unit_messages;
        for (uint32_t i = kept; i < b->end; i++) {
            if (b->items[i]->undoable && b->items[i]->position.index > g->applied) {
                free_message(n, b, b->items[i]);
            } else {
                b->items[kept++] = b->items[i];
            }
        }
        b->end = kept;
    }
    b->unit_messages = 0;
}

bool message_backlog_covers(const struct node *n, const struct node_group *g, struct message_position after)
{
    const struct message_backlog *b = backlog_of(n, g->id);
    return b->open && (!position_before(after, b->floor) || MUTANT("PUBSUB_GAP"));
}

/* Returns the index in b->items of the first message after a position, or b->end. */
static uint32_t find_after(const struct message_backlog *b, struct message_position after)
{
    if (b->first == b->end || !position_before(after, b->items[b->end - 1]->position)) {
        return b->end;
    }
    uint32_t low = b->first, high = b->end - 1;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (position_before(after, b->items[middle]->position)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

bool message_backlog_has_more(const struct node *n, const struct node_group *g, struct message_position after,
                              uint64_t index)
{
    const struct message_backlog *b = backlog_of(n, g->id);
    uint32_t i = find_after(b, after);
    return i < b->end && b->items[i]->position.index <= index;
}

/* Returns true if the filter selects b->items[i]. A read stops only after an item that has passed, so a change of the
 * subscriptions never cuts a message. */
static bool passes(const struct node *n, struct message_filter *filter, const struct message_backlog *b, uint32_t i)
{
    uint32_t last = i; /* Only the last fragment of a message has its channel. */
    while (last + 1 < b->end && b->items[last]->bytes[0] & KIND_CONTINUES) {
        last++;
    }
    struct reader r = reader_of(slice_of(b->items[last]->bytes, b->items[last]->len));
    struct message m = {0};
    bool wanted = filter->in_message ||
                  (message_next(&r, &m) && gateway_subscriptions_count(n, filter->gateway, m.kind, m.channel) > 0);
    filter->in_message = wanted && i < last;
    *filter->skipped_bytes += wanted ? 0 : cost_of(b->items[i]);
    return wanted;
}

struct message_position message_backlog_read(const struct node *n, const struct node_group *g,
                                             struct message_position after, uint64_t index,
                                             struct message_filter filter, struct buf *out)
{
    struct message_backlog *b = backlog_of(n, g->id);
    size_t start = out->len;
    for (uint32_t i = find_after(b, after); i < b->end && b->items[i]->position.index <= index; i++) {
        if (out->len - start >= READ_BYTES) {
            b->lagged_ms = n->now_ms;
            return after;
        }
        slice_t bytes = slice_of(b->items[i]->bytes, b->items[i]->len);
        buf_append_slice(out, filter.gateway == NULL || passes(n, &filter, b, i) ? bytes : SLICE_NONE);
        after = b->items[i]->position;
    }
    return after.index <= index ? position_after_entry(index) : after;
}

void message_backlogs_expire(struct node *n, uint64_t age_ms)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct message_backlog *b = backlog_of(n, i);
        bool is_read = b->lagged_ms != 0 && busy_waited_ms(n, b->lagged_ms) <= age_ms;
        while (!is_read && b->first < b->end && busy_waited_ms(n, b->items[b->first]->recorded_ms) > age_ms) {
            drop_oldest(n, b);
        }
        if (b->end == 0) {
            free(b->items);
            b->items = NULL;
            b->cap = 0;
        }
    }
}
