/* Implements queue_limits.h. The rate is a token bucket that fills with log time. */
#include "nodes/queue_node/machine/queue_limits.h"

#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_snapshot.h"
#include "nodes/queue_node/machine/queue_stored.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdlib.h>
#include <sys/param.h>

enum {
    TURN_MS = 100,               /* Room that has just appeared is kept this long for those in line. */
    STALLED_MS = 60 * 60 * 1000, /* Slots that are held for this long suggest stuck handlers rather than a limit. */
    OVERDUE_ROUNDS = 2, /* A partition is overdue after this many claims for each local partition have left it out. */
    LINE_NODES = 32,    /* The line has this many places, and one for each partition. Snapshots depend on it. */
};

/* Both numbers come from counters that wrap, so only their distance from the counter has a meaning. */
struct partition_turns {
    uint32_t turn;      /* n_turns after the partition's latest turn */
    uint32_t served_at; /* n_served after the latest claim that found room and named it; not replicated */
};

/* Its size counts against the memory limit, so every release must compute the same limiter_bytes(). */
struct limiter {
    struct queue_due due; /* the next token if `awaits_token`, and otherwise the end of TURN_MS */
    bool awaits_token;
    struct position *owner;
    struct limit_change config;
    uint64_t credit, credit_ms; /* The bucket had this credit at that log time. Each millisecond adds `rate`. */
    uint64_t in_flight;
    struct slot_ceiling ceiling;
    struct list in_ceilings;
    uint64_t delivered_ms;         /* the log time of the latest delivery, or of its creation */
    struct partition_turns *turns; /* by partition; stored after `line` */
    uint32_t n_turns;              /* 0 until the first call of limiter_end_turn() */
    uint32_t line_cap;             /* the number of elements of `line` and of `turns` */
    /* The remaining fields are not replicated. They only decide when a claim is proposed. */
    uint64_t woken_index;
    uint32_t n_served; /* the number of claims that have found room */
    uint32_t line_len;
    uint64_t line[]; /* the claimant_id() of those that wait for room, oldest first */
};

void limit_change_put(struct buf *out, const struct limit_change *change)
{
    const struct group_limits *l = &change->limits;
    const uint32_t fields[] = {l->concurrency, l->rate, l->rate_ms, l->burst, change->share, change->shares};
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        buf_put_u32(out, fields[i]);
    }
    buf_put_u8(out, change->sets_concurrency);
    buf_put_u8(out, change->sets_rate);
}

bool limit_change_get(struct reader *r, struct limit_change *change)
{
    struct group_limits *l = &change->limits;
    uint32_t *fields[] = {&l->concurrency, &l->rate, &l->rate_ms, &l->burst, &change->share, &change->shares};
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        *fields[i] = reader_u32(r);
    }
    change->sets_concurrency = reader_u8(r);
    change->sets_rate = reader_u8(r);
    return r->ok && change->share < change->shares && change->shares <= LIMIT_PARTITIONS &&
           l->concurrency <= GROUP_LIMIT_MAX && l->rate <= GROUP_LIMIT_MAX && l->burst <= GROUP_LIMIT_MAX &&
           l->rate_ms <= RATE_MS_MAX && (l->concurrency == 0 || l->concurrency >= change->shares) &&
           (l->rate == 0 || (l->rate_ms > 0 && l->burst >= change->shares));
}

/* --- Room */

uint32_t limit_share(const struct limit_change *config, uint32_t whole)
{
    return whole / config->shares + (config->share < whole % config->shares);
}

/* Returns the credit that one delivery takes. */
static uint64_t token_cost(const struct limiter *l)
{
    return (uint64_t)l->config.limits.rate_ms * l->config.shares;
}

/* Requires a rate. */
static uint64_t credit_now(const struct queue_sm *sm, const struct limiter *l)
{
    uint64_t full = limit_share(&l->config, l->config.limits.burst) * token_cost(l);
    uint64_t elapsed_ms = sm->time_ms - l->credit_ms;
    bool is_full = l->credit >= full || elapsed_ms > (full - l->credit) / l->config.limits.rate;
    return is_full ? full : l->credit + elapsed_ms * l->config.limits.rate;
}

static uint32_t tokens(const struct queue_sm *sm, const struct limiter *l)
{
    return l->config.limits.rate > 0 ? (uint32_t)(credit_now(sm, l) / token_cost(l)) : UINT32_MAX;
}

uint32_t limiter_room(const struct queue_sm *sm, const struct limiter *l)
{
    uint32_t whole = l->config.limits.concurrency;
    uint32_t slots = whole > 0 ? limit_share(&l->config, MIN(whole, l->ceiling.slots)) : UINT32_MAX;
    slots = slots > l->in_flight ? slots - (uint32_t)l->in_flight : 0;
    return slots < tokens(sm, l) ? slots : tokens(sm, l);
}

static bool is_contended(const struct queue_sm *sm, const struct limiter *l)
{
    return timer_armed(&l->due.timer) || limiter_room(sm, l) == 0;
}

void limiter_describe(const struct queue_sm *sm, const struct limiter *l, uint64_t log_ms, struct queue_readiness *out)
{
    out->limits = l->config.limits;
    out->is_limited = l->awaits_token || (is_contended(sm, l) && log_ms < add_sat(l->delivered_ms, STALLED_MS));
}

static void wake_partitions(struct queue_sm *sm, struct limiter *l)
{
    const struct topic *t = l->owner->part->topic;
    for (uint32_t i = 0; i < t->n_parts && l->woken_index != sm->index; i++) {
        queue_emit_woken(sm, t->parts[i]);
    }
    l->woken_index = sm->index;
}

/* Sets the timer, and has waiting claims and offers checked. `was_blocked` says that there was no room before. */
static void room_changed(struct queue_sm *sm, struct limiter *l, bool was_blocked)
{
    queue_snap_touch(sm, l->owner->part);
    was_blocked |= l->awaits_token;
    l->awaits_token = tokens(sm, l) == 0;
    if (l->awaits_token) {
        uint64_t missing = token_cost(l) - credit_now(sm, l);
        wheel_set(&sm->wheel, &l->due.timer, add_sat(sm->time_ms, 1 + (missing - 1) / l->config.limits.rate));
    } else if (limiter_room(sm, l) == 0) {
        wheel_cancel(&sm->wheel, &l->due.timer);
    } else if (was_blocked) {
        wheel_set(&sm->wheel, &l->due.timer, add_sat(sm->time_ms, TURN_MS));
    }
    wake_partitions(sm, l);
}

void limiter_occupy(struct limiter *l)
{
    l->in_flight++;
}

void limiter_vacate(struct queue_sm *sm, struct limiter *l, uint32_t count)
{
    bool was_blocked = limiter_room(sm, l) == 0;
    l->in_flight -= count;
    if (sm->out != NULL) {
        room_changed(sm, l, was_blocked);
    }
}

void limiter_charge(struct queue_sm *sm, struct limiter *l, uint32_t count)
{
    queue_snap_touch(sm, l->owner->part);
    l->delivered_ms = sm->time_ms;
    if (l->config.limits.rate > 0) {
        l->credit = credit_now(sm, l) - count * token_cost(l);
        l->credit_ms = sm->time_ms;
    }
    room_changed(sm, l, false);
}

/* --- Taking turns */

/* The claims of a shared consumer group already take turns within the node that proposes them. */
static uint64_t claimant_id(const struct queue_claim *c, uint64_t origin)
{
    return c->shared ? origin : hash_bytes(0, c->consumer);
}

/* Returns the number of claimants that are ahead of this one, which is all of them if it is not in line. */
static uint32_t place_in_line(const struct limiter *l, uint64_t claimant)
{
    uint32_t place = 0;
    while (place < l->line_len && l->line[place] != claimant) {
        place++;
    }
    return place;
}

static void leave_line(struct limiter *l, uint32_t place)
{
    if (place < l->line_len) {
        memmove(l->line + place, l->line + place + 1, (--l->line_len - place) * sizeof *l->line);
    }
}

/* Puts a claimant in line if it has messages to take. */
static void join_line(const struct queue_sm *sm, struct limiter *l, const struct queue_claim *c, uint64_t claimant)
{
    const struct topic *t = l->owner->part->topic;
    bool may_join = place_in_line(l, claimant) == l->line_len && l->line_len < l->line_cap;
    for (struct reader r = reader_of(c->parts); may_join && reader_left(&r) > 0; reader_u64(&r)) {
        const struct partition *p = topic_part(t, reader_u32(&r));
        const struct position *pos = p != NULL ? position_find(sm, p, c->group) : NULL;
        if (pos != NULL && position_count_ready(pos) > 0) {
            l->line[l->line_len++] = claimant;
            return;
        }
    }
}

/* Returns true under PBFT, where a node sees the claims of other nodes only in the log. */
static bool all_nodes_propose(const struct queue_sm *sm)
{
    return sm->opt.assigned != NULL;
}

static struct partition_turns *turns_of(const struct limiter *l, uint32_t partition)
{
    return &l->turns[partition % l->line_cap];
}

uint32_t limiter_admit(struct queue_sm *sm, struct limiter *l, const struct queue_claim *c)
{
    uint32_t room = limiter_room(sm, l);
    bool waits = sm->head.req.origin & 1; /* See request_origin.h. */
    if (room > 0) {
        l->n_served++;
        for (struct reader r = reader_of(c->parts); reader_left(&r) > 0; reader_u64(&r)) {
            turns_of(l, reader_u32(&r))->served_at = l->n_served;
        }
    } else if (all_nodes_propose(sm) && waits) {
        join_line(sm, l, c, claimant_id(c, sm->head.req.origin));
    }
    return room;
}

void limiter_end_wait(const struct queue_sm *sm, struct limiter *l, const struct queue_claim *c)
{
    leave_line(l, place_in_line(l, claimant_id(c, sm->head.req.origin)));
}

/* The low half of an element is a place in the claim's list, and the high half is smaller for a longer wait. */
static int compare_turns(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

void limiter_order_parts(const struct limiter *l, const struct queue_claim *c, uint64_t *order)
{
    struct reader r = reader_of(c->parts);
    for (uint32_t i = 0; i < c->n_parts; i++, reader_u64(&r)) {
        uint32_t waited = l->n_turns - turns_of(l, reader_u32(&r))->turn;
        order[i] = (uint64_t)(UINT32_MAX - waited) << 32 | i;
    }
    qsort(order, c->n_parts, sizeof *order, compare_turns);
}

void limiter_end_turn(struct queue_sm *sm, struct limiter *l, uint32_t partition)
{
    queue_snap_touch(sm, l->owner->part);
    l->n_turns = l->n_turns % UINT32_MAX + 1;
    turns_of(l, partition)->turn = l->n_turns;
}

bool limiter_is_overdue(const struct limiter *l, const struct partition *p)
{
    return l->n_served - turns_of(l, p->number)->served_at > OVERDUE_ROUNDS * p->topic->n_parts;
}

bool queue_sm_must_yield(struct queue_sm *sm, const struct queue_claim *c, uint64_t origin, uint64_t requested)
{
    struct limiter *l = limiter_find(sm, topic_live(sm, c->topic), c->group);
    if (l == NULL) {
        return false;
    }
    if (is_contended(sm, l)) {
        if (!all_nodes_propose(sm) && !c->shared) {
            join_line(sm, l, c, claimant_id(c, origin));
        }
        requested += place_in_line(l, claimant_id(c, origin));
    }
    /* Without room, a claim is proposed only to take over a partition or to be refused, which needs no turn. */
    return limiter_room(sm, l) > 0 && limiter_room(sm, l) <= requested;
}

struct position *limiter_owner(const struct queue_due *d)
{
    return CONTAINER_OF(d, struct limiter, due)->owner;
}

void limiter_on_timer(struct queue_sm *sm, struct queue_due *d)
{
    struct limiter *l = CONTAINER_OF(d, struct limiter, due);
    if (!l->awaits_token) {
        leave_line(l, 0); /* The first claimant has missed its turn. */
    }
    room_changed(sm, l, false);
}

/* --- Ceilings */

void slot_ceiling_put(struct buf *out, struct slot_ceiling ceiling)
{
    buf_put_u64(out, ceiling.generation);
    buf_put_u32(out, ceiling.slots);
}

static struct slot_ceiling slot_ceiling_get(struct reader *r)
{
    uint64_t generation = reader_u64(r);
    return (struct slot_ceiling){generation, reader_u32(r)};
}

bool slot_ceiling_replaces(struct slot_ceiling next, struct slot_ceiling old)
{
    return next.generation != old.generation ? next.generation > old.generation : next.slots > old.slots;
}

static void set_ceiling(struct queue_sm *sm, struct limiter *l, struct slot_ceiling ceiling)
{
    l->ceiling = ceiling;
    list_remove(&l->in_ceilings);
    if (ceiling.slots != NO_CEILING) {
        list_push_front(&sm->ceilings, &l->in_ceilings);
    }
}

void limits_apply_ceiling(struct queue_sm *sm, const struct topic *t, slice_t group, slice_t argument)
{
    struct reader r = reader_of(argument);
    struct slot_ceiling ceiling = slot_ceiling_get(&r);
    struct limiter *l = limiter_find(sm, t, group);
    if (!reader_done(&r)) {
        return;
    }
    if (l != NULL && l->config.shares > 1 && slot_ceiling_replaces(ceiling, l->ceiling)) {
        queue_snap_touch(sm, l->owner->part);
        set_ceiling(sm, l, ceiling);
        room_changed(sm, l, false);
    }
    queue_reply_u64(sm, QUEUE_DONE, 0);
}

bool queue_sm_next_ceiling(struct queue_sm *sm, uint64_t *topic, slice_t *group)
{
    if (list_empty(&sm->ceilings)) {
        return false;
    }
    struct limiter *l = CONTAINER_OF(sm->ceilings.next, struct limiter, in_ceilings);
    list_remove(&l->in_ceilings);
    list_push_back(&sm->ceilings, &l->in_ceilings);
    *topic = l->owner->part->topic->id;
    *group = position_name(l->owner);
    return true;
}

static void put_report(struct buf *out, const struct limiter *l)
{
    buf_put_u64(out, l->in_flight);
    slot_ceiling_put(out, l->ceiling);
    limit_change_put(out, &l->config);
}

void queue_sm_report_slots(const struct queue_sm *sm, uint64_t topic, slice_t group, struct buf *out)
{
    const struct limiter *l = limiter_find(sm, topic_live(sm, topic), group);
    buf_put_u8(out, l != NULL ? QUEUE_DONE : QUEUE_NO_GROUP);
    if (l != NULL) {
        put_report(out, l);
    }
}

bool slot_report_get(slice_t reply, struct slot_report *report)
{
    struct reader r = reader_of(reply);
    bool is_done = reader_u8(&r) == QUEUE_DONE;
    report->in_flight = reader_u64(&r);
    report->ceiling = slot_ceiling_get(&r);
    return is_done && limit_change_get(&r, &report->config);
}

/* --- Setting and storing limits */

struct limiter *limiter_find(const struct queue_sm *sm, const struct topic *t, slice_t group)
{
    bool may_exist = sm->n_limiters > 0 && t != NULL && t->n_parts > 0;
    const struct position *pos = may_exist ? position_find(sm, t->parts[0], group) : NULL;
    return pos != NULL ? pos->limiter : NULL;
}

bool queue_sm_has_limits(const struct queue_sm *sm, uint64_t topic, slice_t group)
{
    return sm->n_limiters > 0 && limiter_find(sm, topic_live(sm, topic), group) != NULL;
}

/* Sets the limiter of all positions of the owner's consumer group, and returns their number of messages in flight. */
static uint64_t link_positions(const struct queue_sm *sm, const struct position *owner, struct limiter *l)
{
    const struct topic *t = owner->part->topic;
    uint64_t in_flight = 0;
    for (uint32_t i = 0; i < t->n_parts; i++) {
        struct position *pos = position_find(sm, t->parts[i], position_name(owner));
        if (pos != NULL) {
            pos->limiter = l;
            in_flight += pos->n_in_flight;
        }
    }
    return in_flight;
}

static size_t limiter_size(uint32_t line_cap)
{
    return sizeof(struct limiter) + (sizeof(uint64_t) + sizeof(struct partition_turns)) * line_cap;
}

static struct limiter *limiter_new(struct queue_sm *sm, struct position *owner)
{
    uint32_t line_cap = LINE_NODES + owner->part->topic->config.partitions;
    struct limiter *l = xcalloc(1, limiter_size(line_cap));
    l->turns = (struct partition_turns *)(l->line + line_cap);
    l->due.kind = QDUE_LIMITER;
    timer_init(&l->due.timer);
    l->owner = owner;
    l->delivered_ms = sm->time_ms;
    l->line_cap = line_cap;
    l->ceiling = (struct slot_ceiling){sm->time_ms, NO_CEILING}; /* This outdates the ceilings of a removed limit. */
    list_init(&l->in_ceilings);
    l->in_flight = link_positions(sm, owner, l);
    sm->n_limiters++;
    return l;
}

void limiter_free(struct queue_sm *sm, struct position *pos)
{
    struct limiter *l = pos->limiter;
    if (l->owner == pos) {
        link_positions(sm, pos, NULL);
        wheel_cancel(&sm->wheel, &l->due.timer);
        list_remove(&l->in_ceilings);
        sm->n_limiters--;
        free(l);
    }
}

uint64_t limiter_bytes(const struct position *pos)
{
    return pos->limiter->owner == pos ? limiter_size(pos->limiter->line_cap) : 0;
}

/* A first rate begins with a full bucket. Any later one keeps the tokens, including a fraction of one. */
static void configure(const struct queue_sm *sm, struct limiter *l, struct limit_change change)
{
    struct group_limits old = l->config.limits;
    uint32_t concurrency = change.sets_concurrency ? change.limits.concurrency : old.concurrency;
    uint64_t old_cost = token_cost(l);
    __uint128_t credit = old.rate > 0 ? credit_now(sm, l) : 0;
    l->config = change;
    l->config.limits = change.sets_rate ? change.limits : old;
    l->config.limits.concurrency = concurrency;
    credit = old.rate > 0 ? credit * token_cost(l) / old_cost : UINT64_MAX;
    l->credit = (uint64_t)credit; /* credit_now() caps it at the burst. */
    l->credit_ms = sm->time_ms;
}

/* Creates all missing positions, or none. Returns the text of QUEUE_LIMIT, or NULL on success. */
static const char *create_positions(struct queue_sm *sm, const struct topic *t, slice_t group)
{
    for (uint32_t i = 0; i < t->n_parts; i++) {
        if (position_find(sm, t->parts[i], group) == NULL && part_refuses_position(sm, t->parts[i]) != NULL) {
            return part_refuses_position(sm, t->parts[i]);
        }
    }
    for (uint32_t i = 0; i < t->n_parts; i++) {
        queue_snap_touch(sm, t->parts[i]);
        if (position_find(sm, t->parts[i], group) == NULL) {
            position_adopt(sm, position_new(sm, t->parts[i], group), 0);
        }
    }
    return NULL;
}

void limits_apply(struct queue_sm *sm, const struct topic *t, slice_t group, slice_t argument)
{
    struct reader r = reader_of(argument);
    struct limit_change change;
    struct limiter *l = limiter_find(sm, t, group);
    if (!limit_change_get(&r, &change) || !reader_done(&r) || group.len == 0 || group.len > LIMIT_CONSUMER_BYTES ||
        t->n_parts == 0 || change.shares > t->config.partitions - t->n_parts + 1 ||
        (l != NULL && l->config.shares != change.shares)) {
        return;
    }
    const char *refusal = create_positions(sm, t, group);
    if (refusal != NULL) {
        queue_reply_limit(sm, refusal);
        return;
    }
    l = l != NULL ? l : limiter_new(sm, position_find(sm, t->parts[0], group));
    configure(sm, l, change);
    room_changed(sm, l, false);
    put_report(queue_reply(sm, QUEUE_DONE), l);
    if (l->config.limits.concurrency == 0 && l->config.limits.rate == 0) {
        limiter_free(sm, l->owner);
    }
}

void limiter_save(const struct position *pos, struct buf *out)
{
    const struct limiter *l = pos->limiter;
    if (l->owner == pos) {
        size_t at = record_begin(out, QREC_LIMITER);
        limit_change_put(out, &l->config);
        buf_put_u64(out, l->credit);
        buf_put_u64(out, l->credit_ms);
        buf_put_u64(out, l->delivered_ms);
        buf_put_u8(out, l->awaits_token);
        buf_put_u64(out, timer_armed(&l->due.timer) ? l->due.timer.at_ms : UINT64_MAX);
        slot_ceiling_put(out, l->ceiling);
        if (l->n_turns > 0) {
            buf_put_u32(out, l->n_turns);
            for (uint32_t i = 0; i < l->line_cap; i++) {
                buf_put_u32(out, l->turns[i].turn);
            }
        }
        record_end(out, at);
    }
}

bool limiter_load(struct queue_sm *sm, struct position *pos, struct reader *r)
{
    struct limit_change config;
    if (pos == NULL || pos->limiter != NULL || !pos->part->is_upgraded || pos->part != pos->part->topic->parts[0] ||
        !limit_change_get(r, &config)) {
        return false;
    }
    struct limiter *l = limiter_new(sm, pos);
    l->config = config;
    l->credit = reader_u64(r);
    l->credit_ms = reader_u64(r);
    l->delivered_ms = reader_u64(r);
    l->awaits_token = reader_u8(r);
    uint64_t due_ms = reader_u64(r);
    if (due_ms != UINT64_MAX) {
        wheel_set(&sm->wheel, &l->due.timer, due_ms);
    }
    set_ceiling(sm, l, slot_ceiling_get(r));
    l->n_turns = reader_left(r) > 0 ? reader_u32(r) : 0;
    for (uint32_t i = 0; i < l->line_cap && l->n_turns > 0; i++) {
        l->turns[i].turn = reader_u32(r);
    }
    return reader_done(r) && l->credit_ms <= sm->time_ms;
}
