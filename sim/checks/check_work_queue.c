/* Checks priorities, the order of retries, the subscriptions of consumer groups, and shared consumer groups against the
 * model of the queue (docs/internals/queue.md, Q14 to Q16, and Q20). */
#include "sim_queue.h"

#include "nodes/queue_node/machine/queue_readiness.h"

enum { HANDOVER_US = 1000000, PBFT_HANDOVER_DELAYS = 80 };

/* A position holds this many times BOUND_DELAYED delayed messages (position_full in queue_claimable.c). */
enum { POSITION_DELAYED_FACTOR = 3 * LIMIT_DELAYED_FACTOR };

/* A claim gives up its search for a message to go before a retry after this many blocked ones (queue_retries.h). */
enum { LOOKAHEAD = 64 };

/* Returns a time that, without faults, is enough for a consumer to join and for a message to reach it. The first
 * command of a consumer group makes five requests in sequence. Under PBFT each takes up to two rounds of four messages,
 * and a message on an ordered link takes up to twice the mean delay. That exceeds a second on the slowest networks. */
static uint64_t handover_us(const struct sim *s)
{
    uint64_t rounds_us = consensus_is_bft(s->o.protocol) ? (uint64_t)PBFT_HANDOVER_DELAYS * s->latency_us_mean : 0;
    return rounds_us > HANDOVER_US ? rounds_us : HANDOVER_US;
}

/* Returns true if another message of the key comes first. A redriven message takes its turn after a later one. */
static bool key_is_taken(const struct model_partition *p, struct model_position *pos, uint64_t offset)
{
    bool is_redriven = model_pend(pos, offset)->redriven;
    for (uint64_t o = 0; o < p->count; o++) {
        uint8_t state = model_pend(pos, o)->state;
        bool is_unfinished = state == MODEL_NEW || state == MODEL_FREE || state == MODEL_OUT;
        if (o != offset && p->messages[o].key == p->messages[offset].key && is_unfinished &&
            (o < offset || is_redriven)) {
            return true;
        }
    }
    return false;
}

/* Returns true if a limit may keep the position from taking a new message of this priority. The model does not know
 * which delayed or blocked messages the position has already set aside, so it counts them all. */
static bool is_at_limit(const struct sim *s, const struct model_topic *t, const struct model_partition *p,
                        struct model_position *pos, uint8_t priority)
{
    if (pos->out >= bound_of(&s->bounds, BOUND_PENDING) || pos->dead >= bound_of(&s->bounds, BOUND_DEAD)) {
        return true;
    }
    uint64_t delayed = 0, blocked = 0, tick_ms = s->queue->tick_ms[p->group];
    for (uint64_t o = 0; o < p->count; o++) {
        const struct model_message *m = &p->messages[o];
        struct model_pend x = *model_pend(pos, o);
        if (x.state == MODEL_NEW || x.state == MODEL_FREE) {
            uint64_t due_ms = x.state == MODEL_NEW ? m->due_ms : x.not_before_ms;
            bool is_blocked = t->config.ordered && m->key != 0 && key_is_taken(p, pos, o);
            blocked += is_blocked;
            delayed += due_ms > (is_blocked ? 0 : tick_ms); /* A delay cannot end while its message is blocked. */
        }
    }
    return delayed / POSITION_DELAYED_FACTOR >= bound_of(&s->bounds, BOUND_DELAYED) ||
           blocked / (1u + priority) >= bound_of(&s->bounds, BOUND_PENDING);
}

void queue_note_limits(struct sim *s, uint32_t raft_group)
{
    const uint64_t *reached = s->r->reached;
    if (!s->queue->polite || reached[BOUND_PENDING] + reached[BOUND_DEAD] + reached[BOUND_DELAYED] == 0) {
        return;
    }
    for (struct model_topic *t = s->queue->topics; t < s->queue->topics + QSIM_TOPICS; t++) {
        for (uint32_t k = 0; t->checked && k < t->n_parts; k++) {
            struct model_partition *p = &t->parts[k];
            for (struct model_position *pos = p->positions; pos < p->positions + QSIM_GROUPS; pos++) {
                if (p->group == raft_group && pos->exists && is_at_limit(s, t, p, pos, 0)) {
                    pos->at_limit_us = s->now_us;
                }
            }
        }
    }
}

void queue_check_priority(struct sim *s, struct model_topic *t, uint32_t partition, uint32_t group, uint8_t delivered)
{
    struct model_partition *p = &t->parts[partition];
    struct model_position *pos = &p->positions[group];
    uint64_t tick_ms = s->queue->tick_ms[p->group];
    uint8_t excused = delivered; /* New messages up to this priority may be passed over. */
    for (uint64_t o = 0; t->has_priorities && !t->retains && o < p->count; o++) {
        const struct model_message *m = &p->messages[o];
        const struct model_pend *x = model_pend(pos, o);
        bool comes_first =
            x->state == MODEL_NEW ? m->priority > excused : x->state == MODEL_FREE && m->priority > delivered;
        if (!comes_first || m->due_ms > tick_ms || x->not_before_ms > tick_ms ||
            (t->config.ordered && m->key != 0 && key_is_taken(p, pos, o))) {
            continue;
        }
        if (x->state == MODEL_NEW && is_at_limit(s, t, p, pos, m->priority)) {
            excused = m->priority;
        } else {
            sim_fail(s, "Q14: g%u gets a message of priority %u while %s:%u:%llu of priority %u is ready", group,
                     delivered, t->name, partition, (unsigned long long)o, m->priority);
            return;
        }
    }
}

static void note_retry(struct sim *s, const struct model_partition *p, struct model_pend *x, uint64_t time_ms)
{
    /* Only a TICK ends a wait, even if another entry has a later time. */
    if (x->not_before_ms > (x->retry == RETRY_FAILED ? time_ms : s->queue->tick_ms[p->group])) {
        x->retry = RETRY_WAITING;
    } else {
        x->retry = RETRY_DUE;
        x->due_turn = s->queue->entries;
        x->published_when_due = p->count;
        x->passed_among = 0;
    }
}

void queue_note_key_released(const struct model_topic *t, const struct model_partition *p, struct model_position *pos,
                             uint64_t offset)
{
    for (uint64_t o = 0; t->config.ordered && p->messages[offset].key != 0 && o < p->count; o++) {
        struct model_pend *x = model_pend(pos, o);
        if (x->retry == RETRY_WAITING && p->messages[o].key == p->messages[offset].key) {
            x->retry = RETRY_FAILED;
        }
    }
}

void queue_note_retries(struct sim *s, uint32_t raft_group, uint64_t time_ms)
{
    for (struct model_topic *t = s->queue->topics; t < s->queue->topics + QSIM_TOPICS; t++) {
        for (struct model_partition *p = t->parts; t->checked && p < t->parts + t->n_parts; p++) {
            for (uint32_t g = 0; p->group == raft_group && g < QSIM_GROUPS; g++) {
                for (uint64_t o = 0; o < p->count && o < p->positions[g].cap; o++) {
                    struct model_pend *x = &p->positions[g].pends[o];
                    if (x->retry == RETRY_FAILED || x->retry == RETRY_WAITING) {
                        note_retry(s, p, x, time_ms);
                    }
                }
            }
        }
    }
}

void model_promote(struct model_partition *p, uint32_t group, uint64_t offset)
{
    p->messages[offset].due_ms = p->messages[offset].due_ms > 0; /* It stays exempt from the order of offsets. */
    for (uint32_t g = 0; g < QSIM_GROUPS; g++) {
        struct model_pend *x = model_pend(&p->positions[g], offset);
        if (x->state == MODEL_FREE && (group == QSIM_NONE || group == g)) {
            x->not_before_ms = 0;
            x->retry = RETRY_NONE;
        }
    }
}

/* Returns true if a redriven message may have taken the key from this retry, which then joins the queue again. */
static bool may_have_requeued(const struct model_topic *t, const struct model_partition *p, struct model_position *pos,
                              uint64_t offset)
{
    for (uint64_t o = 0; t->config.ordered && p->messages[offset].key != 0 && o < offset; o++) {
        if (p->messages[o].key == p->messages[offset].key && model_pend(pos, o)->redriven) {
            return true;
        }
    }
    return false;
}

/* Returns true if the message at `a` must be delivered before that at `b`, because one of them is a due retry. */
static bool has_earlier_turn(const struct model_topic *t, const struct model_partition *p, struct model_position *pos,
                             uint64_t a, uint64_t b)
{
    struct model_pend x = *model_pend(pos, a), y = *model_pend(pos, b);
    if (x.retry != RETRY_DUE) {
        return y.retry == RETRY_DUE && a < y.published_when_due;
    }
    return (y.retry == RETRY_DUE ? x.due_turn < y.due_turn : b >= x.published_when_due) &&
           !may_have_requeued(t, p, pos, a);
}

/* The retries that may be first in their queue. The model does not order those that became due in one entry. */
struct first_retries {
    uint64_t turn;
    uint32_t count;
    bool is_unknown; /* A retry may have joined the queue again, so any of them may be first. */
};

static bool is_due_retry(const struct model_partition *p, struct model_position *pos, uint64_t offset, uint8_t priority)
{
    return model_pend(pos, offset)->retry == RETRY_DUE && p->messages[offset].priority == priority;
}

static struct first_retries find_first_retries(const struct model_topic *t, const struct model_partition *p,
                                               struct model_position *pos, uint8_t priority)
{
    struct first_retries first = {.turn = UINT64_MAX};
    for (uint64_t o = 0; o < p->count; o++) {
        if (is_due_retry(p, pos, o, priority)) {
            uint64_t turn = model_pend(pos, o)->due_turn;
            first.count = turn < first.turn ? 1 : first.count + (turn == first.turn);
            first.turn = turn < first.turn ? turn : first.turn;
            first.is_unknown |= may_have_requeued(t, p, pos, o);
        }
    }
    return first;
}

/* Records a delivery in an ORDERED topic. Returns false if it is the second one to pass the first retry. */
static bool note_turn(const struct model_topic *t, const struct model_partition *p, struct model_position *pos,
                      uint64_t offset)
{
    uint8_t priority = p->messages[offset].priority;
    struct first_retries first = find_first_retries(t, p, pos, priority);
    bool is_retry = is_due_retry(p, pos, offset, priority),
         is_second = !is_retry && !first.is_unknown && first.count > 0;
    for (uint64_t o = 0; o < p->count; o++) {
        struct model_pend *x = model_pend(pos, o);
        if (is_due_retry(p, pos, o, priority) && (is_retry || first.is_unknown || x->due_turn == first.turn)) {
            is_second &= x->passed_among == first.count;
            x->passed_among = is_retry ? 0 : first.is_unknown ? UINT32_MAX : first.count;
        }
    }
    return !is_second;
}

void queue_check_turn(struct sim *s, struct model_topic *t, uint32_t partition, uint32_t group, uint64_t offset)
{
    struct model_partition *p = &t->parts[partition];
    struct model_position *pos = &p->positions[group];
    uint8_t priority = p->messages[offset].priority;
    uint64_t tick_ms = s->queue->tick_ms[p->group], due_retries = 0;
    for (uint64_t o = 0; o < p->count; o++) {
        due_retries += is_due_retry(p, pos, o, priority);
    }
    bool may_go_first = due_retries >= bound_of(&s->bounds, BOUND_PENDING) || model_pend(pos, offset)->passed_among > 0;
    if (t->config.ordered && due_retries > 0 && !note_turn(t, p, pos, offset)) {
        sim_fail(s, "Q20: g%u gets %s:%u:%llu, although it is the turn of a retry", group, t->name, partition,
                 (unsigned long long)offset);
        return;
    }
    /* The model does not know which blocked messages the position has already set aside, so it counts them all. */
    for (uint64_t o = 0, blocked = 0; due_retries > 0 && o < p->count; o++) {
        const struct model_message *m = &p->messages[o];
        struct model_pend x = *model_pend(pos, o);
        bool is_in_reach = x.state == MODEL_FREE || (x.state == MODEL_NEW && !t->retains && blocked < LOOKAHEAD);
        bool is_ready = x.retry == RETRY_DUE || (x.retry == RETRY_NONE && !may_go_first && is_in_reach &&
                                                 m->due_ms <= tick_ms && x.not_before_ms <= tick_ms);
        blocked += t->config.ordered && m->key != 0 && m->priority == priority && x.state == MODEL_NEW &&
                   blocked < LOOKAHEAD && key_is_taken(p, pos, o);
        if (o == offset || m->priority != priority || !is_ready || !has_earlier_turn(t, p, pos, o, offset) ||
            (t->config.ordered && m->key != 0 && key_is_taken(p, pos, o))) {
            continue;
        }
        if (x.state != MODEL_NEW || !is_at_limit(s, t, p, pos, priority)) {
            sim_fail(s, "Q20: g%u gets %s:%u:%llu before %llu, whose turn it is", group, t->name, partition,
                     (unsigned long long)offset, (unsigned long long)o);
            return;
        }
    }
}

void queue_check_member(struct sim *s, const struct sim_op *o)
{
    const struct queue_ask *a = queue_ask_of(s, o);
    const struct model_topic *t = &s->queue->topics[a->topic];
    bool is_joined = (t->joined_groups >> a->group & 1) != 0;
    for (uint32_t k = 0; t->checked && is_joined && k < t->n_parts && !s->failed; k++) {
        if (!t->parts[k].positions[a->group].exists) {
            sim_fail(s, "Q15: a command of g%u has succeeded, but %s:%u keeps no messages for it", a->group, t->name,
                     k);
        }
    }
}

/* Returns true if messages may still be on their way to the consumer, in a reply that travels in tiny pieces. Each few
 * pieces take a round trip, and the consumer is not idle meanwhile. */
static bool awaits_pieces(const struct sim *s, const struct queue_ask *a)
{
    uint64_t consumer = queue_consumer_hash(a->consumer);
    const struct model_topic *t = &s->queue->topics[a->topic];
    for (uint32_t k = 0; k < t->n_parts && s->r->reached[BOUND_WHOLE_REPLY_BYTES] > 0; k++) {
        struct model_position *pos = &t->parts[k].positions[a->group];
        for (uint64_t o = 0; pos->exists && o < t->parts[k].count; o++) {
            const struct model_pend *x = model_pend(pos, o);
            if (x->state == MODEL_OUT && x->consumer == consumer && !x->seen) {
                return true;
            }
        }
    }
    return false;
}

void queue_check_waited(struct sim *s, uint32_t topic, uint32_t group, struct model_partition *p, uint64_t offset)
{
    struct model_position *pos = &p->positions[group];
    const struct model_message *m = &p->messages[offset];
    const struct model_pend *x = model_pend(pos, offset);
    uint64_t ready_us = m->applied_us > pos->at_limit_us ? m->applied_us : pos->at_limit_us;
    bool was_ready = x->delivery == 0 && m->due_ms == 0 && (m->key == 0 || !s->queue->topics[topic].config.ordered);
    if (!s->queue->polite || !was_ready || s->now_us < ready_us + handover_us(s)) {
        return;
    }
    for (uint32_t i = 0; i < s->n_clients && !s->failed; i++) {
        const struct sim_op *o = &s->ops[s->clients[i].op];
        const struct queue_ask *a =
            s->clients[i].state == CLIENT_WAITS && o->kind == OP_QUEUE ? queue_ask_of(s, o) : NULL;
        if (a != NULL && a->kind == ASK_CONSUME && a->topic == topic && a->group == group &&
            s->now_us >= o->sent_us + handover_us(s) && !awaits_pieces(s, a)) {
            sim_fail(s, "Q16: the message of o%llu has waited while client %u of g%u was idle",
                     (unsigned long long)m->op, i, group);
        }
    }
}

void queue_check_readiness(struct sim *s, const struct queue_sm *sm, const struct model_topic *t, uint32_t partition,
                           uint32_t group)
{
    struct model_partition *p = &t->parts[partition];
    struct model_position *pos = &p->positions[group];
    if (!pos->exists || t->retains) {
        return;
    }
    /* Between its due time and the next TICK a message may count as either, and behind its key as neither. */
    uint64_t waiting = 0, keyed = 0, ready = 0, delayed = 0;
    for (uint64_t o = 0; o < p->count; o++) {
        const struct model_pend *x = model_pend(pos, o);
        if (x->state == MODEL_NEW || x->state == MODEL_FREE) {
            uint64_t due_ms = x->state == MODEL_NEW ? p->messages[o].due_ms : x->not_before_ms;
            bool has_key = t->config.ordered && p->messages[o].key != 0;
            waiting++;
            keyed += has_key;
            ready += !has_key && due_ms <= s->queue->tick_ms[p->group];
            delayed += due_ms > 0 && !queue_sm_is_ahead(sm, UINT64_MAX, due_ms - 1);
        }
    }
    const char name[] = {'g', (char)('0' + group), '\0'};
    struct queue_readiness r = queue_sm_readiness(sm, t->id, partition, slice_str(name), UINT64_MAX, UINT64_MAX);
    /* The time decides only whether a message behind its key is delayed or blocked, so this takes all as delayed. */
    struct queue_readiness early = queue_sm_readiness(sm, t->id, partition, slice_str(name), 0, 0);
    bool is_divided =
        r.retrying <= r.delayed && r.blocked <= keyed && r.delayed + r.blocked == early.delayed + early.blocked;
    r.delayed = early.delayed;
    if (!is_divided || r.ready < ready || r.delayed < delayed || r.ready + r.delayed > waiting ||
        r.ready + r.delayed + keyed < waiting || (r.ready == 0 && r.oldest_ready_ms > 0)) {
        sim_fail(s, "Q-ready: %s:%u %s reports %llu ready and %llu delayed; by the log at least %llu and %llu of %llu",
                 t->name, partition, name, (unsigned long long)r.ready, (unsigned long long)r.delayed,
                 (unsigned long long)ready, (unsigned long long)delayed, (unsigned long long)waiting);
    }
}
