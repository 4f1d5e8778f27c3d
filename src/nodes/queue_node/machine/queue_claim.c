/* Deliveries: CLAIM (CONSUME, XREADGROUP), TAKE (XCLAIM, XAUTOCLAIM) and AGAIN (XREADGROUP with an id).
 *
 * Invariants: Q4 first deliveries of a priority are in the order of offsets, and of a key at most one message is out; Q5 an assigned partition is served
 * to one member of one generation, a message has one live delivery; Q7 each delivery counts one. What cannot be delivered yet is put aside
 * as a pend, and `next` goes on: one stuck key stops no other. A position at its bound takes nothing new. */
#include "nodes/queue_node/machine/queue_claim_size.h"
#include "nodes/queue_node/machine/queue_unique.h"
#include "nodes/queue_node/machine/queue_claimable.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_ordered_keys.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_stored.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/queue_node/machine/queue_retries.h"

#include "utils/compare.h"
#include "utils/hash.h"
#include "utils/version_limits.h"

/* From FEATURE_SHARED_GROUPS on, a claim at a topic looks at no more new messages than this, so that a million delayed
 * ones do not stall the node. */
enum { CLAIM_STEPS = 2 * LIMIT_CLAIM_MESSAGES };

struct claiming {
    const struct queue_claim *op;
    struct buf *out;
    uint32_t left, n;
    uint8_t priority;      /* of the messages that it takes in this pass */
    uint64_t barrier;      /* It takes only messages below this offset, because a retry is next (queue_retries.h). */
    uint32_t lookahead;    /* Unless this is 0, the retry is next after one delivery, or after this many blocked messages. */
    uint64_t steps;        /* how many more new messages it may look at */
    struct position *pos;
    struct consumer *consumer;
    struct id_cursor ids;
    struct size_bound size;  /* with max_bytes */
    struct claim_size taken, with_next; /* without it; a message that is only set aside does not count */
    uint64_t deadline_ms;  /* UINT64_MAX: none */
    uint64_t visibility_ms;
};

bool pend_exhausted(const struct pend *r)
{
    uint32_t max = r->pos->part->topic->config.max_deliver;
    return max > 0 && pend_attempts(r) >= max + (MUTANT("Q8") ? 1 : 0);
}

static void count_delivery(struct queue_sm *sm, struct position *pos, uint64_t offset, struct stream_id id, bool again)
{
    if (offset + 2 > pos->reached && sm->cluster_version >= FEATURE_SPARING_SEEKS && !pos->part->topic->config.stream) {
        pos->reached = 1 + (pos->reached != 0 ? offset + 1 : max_u64(position_reached(sm, pos), offset + 1));
    }
    pos->delivered++;
    pos->redelivered += again;
    sm->stats.delivered++;
    sm->stats.redelivered += again;
    queue_event(sm, again ? QUEUE_EV_REDELIVERED : QUEUE_EV_DELIVERED, pos->part->topic, pos);
    if (stream_id_cmp(id, pos->last_id) > 0) {
        position_count_read(pos, id);
        pos->last_id = id;
    }
}

static void put_delivery(struct claiming *cl, uint64_t offset, uint64_t delivery, uint32_t deliveries, struct stream_id id, uint8_t previous, bool decides_outcome)
{
    struct receipt receipt = {cl->pos->part->number, cl->pos->generation, offset, delivery};
    queue_put_delivery(cl->out, &(struct delivery){receipt, deliveries, id, previous, decides_outcome});
    cl->consumer->active_ms = cl->consumer->seen_ms;
    cl->taken = cl->with_next;
    cl->barrier = cl->lookahead > 0 ? 0 : cl->barrier;
    cl->n++;
    cl->left--;
}

/* r is PEND_NEW and holds its key. */
static void deliver(struct queue_sm *sm, struct claiming *cl, struct pend *r)
{
    bool again = r->deliveries > 0;
    r->was_overtaken &= again;
    r->ending = again ? r->ending : ENDING_UNKNOWN;
    r->deliveries += MUTANT("Q7") && again ? 0 : 1;
    r->delivery = ++cl->pos->part->deliveries;
    r->generation = cl->pos->generation;
    r->delivered_ms = sm->time_ms;
    r->visibility_ms = cl->visibility_ms;
    r->not_before_ms = 0;
    count_delivery(sm, cl->pos, r->offset, r->id, again);
    put_delivery(cl, r->offset, r->delivery, r->deliveries, r->id, r->ending, cl->pos->part->jobs != NULL && job_on_delivery(sm, r));
    if (cl->op->no_ack) {
        job_finish(sm, r, JOB_SUCCEEDED, NULL);
        pend_drop_key(sm, r);
        pend_free(sm, r);
    } else {
        pend_set_in_flight(sm, r, cl->consumer, cl->deadline_ms);
    }
}

/* Returns true if the claim's reply has room for the message at `offset`, whose pend is `r` or NULL. Otherwise the claim ends. */
static bool claim_fits(const struct queue_sm *sm, struct claiming *cl, uint64_t offset, const struct pend *r)
{
    const struct partition *p = cl->pos->part;
    if (cl->op->max_bytes > 0) {
        cl->left = size_bound_add(&cl->size, p, offset) > cl->op->max_bytes && cl->n > 0 ? 0 : cl->left;
    } else if (sm->cluster_version >= FEATURE_SIZED_CLAIMS && !p->topic->config.stream) {
        cl->with_next = cl->taken;
        claim_size_add(&cl->with_next, p, offset, r);
        cl->left = cl->n > 0 && bound_reached(sm->opt.bounds, BOUND_CLAIM_BYTES, cl->with_next.bytes) ? 0 : cl->left;
    }
    return cl->left > 0;
}

static bool claim_has_room(const struct queue_sm *sm, const struct claiming *cl)
{
    return cl->left > 0 && !position_has_enough_in_flight(sm, cl->pos);
}

/* Delivers or removes an available pend, or else ends the claim. */
static void claim_pend(struct queue_sm *sm, struct claiming *cl, struct pend *r)
{
    /* A last redelivery is made alone, so that a message that fails its whole batch takes no others with it. */
    bool is_last = cl->pos->part->is_upgraded && pend_attempts(r) > 0 && pend_attempts(r) + 1 == cl->pos->part->topic->config.max_deliver;
    if (cl->pos->part->topic->config.stream && part_deleted(cl->pos->part, r->offset)) {
        pend_done(sm, r);
    } else if (pend_exhausted(r)) { /* the limit was lowered meanwhile */
        pend_die(sm, r, SLICE_LIT("delivery limit"));
    } else if (is_last && cl->n > 0) {
        cl->left = 0;
    } else if (claim_fits(sm, cl, r->offset, r)) {
        cl->left = is_last ? 1 : cl->left;
        pend_leave(sm, r);
        deliver(sm, cl, r);
    }
}

/* A message that the position has just taken: delivered, or put aside. */
static void claim_message(struct queue_sm *sm, struct claiming *cl, uint64_t offset, uint8_t priority)
{
    struct position *pos = cl->pos;
    struct partition *p = pos->part;
    struct stream_id id = ids_get(&p->ids, &cl->ids, offset);
    struct delayed *d = p->delayed.len > 0 ? part_delayed(p, offset) : NULL;
    if (cl->lookahead > 0 && position_would_block(sm, pos, offset, priority) && --cl->lookahead == 0) {
        cl->barrier = 0;
    }
    bool was_delayed = delayed_was_asked(sm, d);
    if (d != NULL && d->is_due) {
        /* MAXAGE needs the due time for as long as the message waits for its key. */
        if (!part_includes_held(sm, p) || !topic_is_log(p->topic) || !position_would_block(sm, pos, offset, priority)) {
            delayed_release(sm, d);
        }
        d = NULL;
    } else if (d != NULL && p->is_upgraded) {
        position_take_delayed(sm, pos, d);
        return;
    }
    struct message_key key = part_message_key(p, offset);
    if (cl->op->no_ack && d == NULL && key.hash == 0 && job_request(p, offset) == NULL) {
        part_note_departure(sm, p, offset, offset + 1);
        count_delivery(sm, pos, offset, id, false);
        put_delivery(cl, offset, ++p->deliveries, 1, id, ENDING_UNKNOWN, false);
        return;
    }
    struct pend *r = pend_new(sm, pos, offset, id);
    r->priority = priority;
    r->size = part_message_size(p, offset) & SIZE_MAX_UNITS;
    r->not_before_ms = d != NULL ? d->due_ms : 0;
    r->was_delayed = was_delayed;
    r->key = key.hash;
    r->key_digest = key.digest;
    if (!pend_take_key(sm, r)) {
        return;
    }
    if (d != NULL) {
        pend_set_waiting(sm, r);
    } else {
        deliver(sm, cl, r);
    }
}

/* XCLAIM FORCE, or XGROUP SETID backwards: the message at pos->next is pending already. Redis gives it to the new reader. */
static void claim_again(struct queue_sm *sm, struct claiming *cl, struct pend *r)
{
    cl->pos->next++;
    if (r->state == PEND_IN_FLIGHT && cl->op->no_ack && sm->cluster_version >= FEATURE_REDELIVERY) { /* it stays pending, with whoever has it */
        count_delivery(sm, cl->pos, r->offset, r->id, true);
        put_delivery(cl, r->offset, ++cl->pos->part->deliveries, 1, r->id, ENDING_UNKNOWN, false);
    } else if (r->state == PEND_IN_FLIGHT) {
        pend_leave(sm, r);
        r->deliveries = 0;
        deliver(sm, cl, r);
    }
}

uint64_t position_next_unread(const struct position *pos)
{
    uint64_t after = pos->part->topic->config.stream ? part_offset_after(pos->part, pos->last_id) : 0;
    return after > pos->next ? after : pos->next;
}

/* Takes the messages of one lane, ahead of `next`. */
static void claim_lane(struct queue_sm *sm, struct claiming *cl)
{
    struct position *pos = cl->pos;
    uint64_t offset;
    for (; cl->left > 0 && cl->steps > 0 && position_lane_left(pos, cl->priority, &offset) > 0 && offset < cl->barrier; cl->steps--) {
        if (position_full(sm, pos, cl->op->no_ack, offset, cl->priority) || !claim_fits(sm, cl, offset, NULL)) {
            cl->priority = MUTANT("Q14_FULL") ? 0 : cl->priority;
            break;
        }
        pos->lane_next[cl->priority] = offset + 1;
        part_dirty(sm, pos->part);
        if (!part_erased(pos->part, offset)) {
            claim_message(sm, cl, offset, cl->priority);
        }
    }
}

static void claim_new(struct queue_sm *sm, struct claiming *cl)
{
    struct position *pos = cl->pos;
    struct partition *p = pos->part;
    pos->next = sm->cluster_version >= FEATURE_ENGINE ? position_next_unread(pos) : pos->next;
    size_t hole = part_erased_from(p, pos->next);
    uint64_t last = list_empty(&pos->pends) ? 0 : CONTAINER_OF(pos->pends.prev, struct pend, all)->offset;
    bool ahead = !list_empty(&pos->pends) && last >= pos->next;
    uint64_t before = pos->next;
    for (; cl->steps > 0 && pos->next < p->end && pos->next < cl->barrier; cl->steps--) {
        struct pend *r = ahead && pos->next <= last ? pend_find(pos, pos->next) : NULL;
        if (position_has_taken(pos, pos->next)) {
            hole = part_erased_from(p, ++pos->next);
            chain_resume(sm, r != NULL ? r->chain : NULL);
        } else if (cl->left == 0 || position_full(sm, pos, cl->op->no_ack, pos->next, 0)) {
            break;
        } else if (hole < p->erased.len && offset_set_at(&p->erased, hole) == pos->next) {
            size_t run = offset_set_run(&p->erased, pos->next, false);
            hole += run;
            pos->next += run;
        } else if (p->gaps.len > 0 && part_skip_gap(p, pos->next) != pos->next) {
            pos->next = part_skip_gap(p, pos->next);
        } else if (!claim_fits(sm, cl, pos->next, NULL)) {
            break;
        } else if (r != NULL) {
            claim_again(sm, cl, r);
        } else {
            uint64_t offset = pos->next++;
            uint32_t deferred = pos->n_deferred;
            claim_message(sm, cl, offset, part_priority(p, offset));
            cl->steps -= pos->n_deferred > deferred ? position_defer_run(sm, pos, cl->steps - 1) : 0;
        }
    }
    if (pos->next != before) {
        part_dirty(sm, p);
    }
}

/* Takes the position's messages of one priority. Each retry follows those below its barrier, or as many of them as the
 * position can take. In an ORDERED topic it follows only one. */
static void claim_in_order(struct queue_sm *sm, struct claiming *cl)
{
    for (;;) {
        struct pend *retry = position_first_retry(cl->pos, cl->priority), *r;
        cl->barrier = retry != NULL ? retry_barrier(sm, retry) : UINT64_MAX;
        bool takes_turns = retry != NULL && cl->pos->part->topic->config.ordered && !MUTANT("Q20_KEY");
        uint32_t before = cl->n;
        cl->lookahead = takes_turns ? RETRY_LOOKAHEAD : 0;
        while (claim_has_room(sm, cl) && (r = position_next_available(sm, cl->pos, cl->priority, cl->barrier)) != NULL) {
            claim_pend(sm, cl, r);
        }
        (cl->priority > 0 ? claim_lane : claim_new)(sm, cl);
        if (takes_turns && cl->n > before) {
            retry_note_passed(sm, retry);
        }
        if (retry == NULL || cl->steps == 0 || !claim_has_room(sm, cl)) {
            return;
        }
        claim_pend(sm, cl, retry);
    }
}

/* Takes the position over under a newer generation; false: refused, *least is what it takes (S50, S51). Streams have no owners,
 * and neither have shared consumer groups, for which `c` is NULL. */
static bool claim_generation(struct queue_sm *sm, struct position *pos, struct consumer *c, uint64_t generation, uint64_t *least)
{
    if (pos->part->topic->config.stream || MUTANT("S50")) {
        return true;
    }
    bool other = generation > 0 && generation == pos->generation && pos->owner != NULL && pos->owner != c;
    if (generation < pos->generation || other) {
        *least = other ? generation + 1 : pos->generation;
        return false;
    }
    struct consumer *former = pos->owner;
    pos->generation = generation;
    pos->owner = c;
    consumer_rest(sm, pos, former);
    return true;
}

static struct consumer *claim_consumer(struct queue_sm *sm, struct position *pos, slice_t name)
{
    struct consumer *c = consumer_find(sm, pos, name);
    if (c == NULL && position_refuses_consumer(sm, pos, name) != NULL) {
        return NULL;
    }
    c = c != NULL ? c : consumer_get(sm, pos, name);
    queue_snap_consumer(sm, pos, c);
    c->seen_ms = sm->time_ms;
    return c;
}

/* Removes a stream's new consumer if its operation has delivered nothing. `before` is the number of consumers that the group had. */
static void drop_idle_newcomer(struct queue_sm *sm, struct position *pos, struct consumer *c, uint32_t before)
{
    if (sm->cluster_version >= FEATURE_ENGINE && pos->part->topic->config.stream && pos->n_consumers > before && c->active_ms == UINT64_MAX) {
        consumer_free(sm, pos, c);
    }
}

/* What a claim met at its partitions, when it brings nothing back. */
struct claim_refusal {
    enum queue_code code;  /* DONE: none refused it */
    uint64_t least;
    const char *limit;
};

static void claim_part(struct queue_sm *sm, struct claiming *cl, struct topic *t, struct claim_part part, struct claim_refusal *no)
{
    struct partition *p = topic_part(t, part.partition);
    if (p == NULL) {
        no->code = QUEUE_NO_TOPIC;
        return;
    }
    if (!claim_assigned(sm, t, cl->op, part, &no->least)) {
        no->code = QUEUE_OLD_GENERATION;
        return;
    }
    struct position *pos = position_find(sm, p, cl->op->group);
    if (pos == NULL && (t->config.stream || p->forgotten_as_of != 0)) { /* A late claim must not undo QUEUE.FORGET. */
        no->code = QUEUE_NO_GROUP;
        return;
    }
    if (pos == NULL && part_refuses_position(sm, p) != NULL) {
        *no = (struct claim_refusal){.code = QUEUE_LIMIT, .limit = part_refuses_position(sm, p)};
        return;
    }
    queue_snap_touch(sm, p);
    if (pos == NULL) {
        pos = position_new(sm, p, cl->op->group);
        position_adopt(sm, pos, 0);
    }
    uint32_t consumers = pos->n_consumers;
    struct consumer *c = claim_consumer(sm, pos, cl->op->consumer);
    if (c == NULL) {
        *no = (struct claim_refusal){.code = QUEUE_LIMIT, .limit = position_refuses_consumer(sm, pos, cl->op->consumer)};
        return;
    }
    c->held = true;
    bool is_current = claim_generation(sm, pos, cl->op->shared ? NULL : c, part.generation, &no->least);
    c->held = false;
    if (!is_current) {
        no->code = QUEUE_OLD_GENERATION;
        consumer_rest(sm, pos, c);
        return;
    }
    cl->pos = pos;
    cl->consumer = c;
    cl->ids = (struct id_cursor){0};
    cl->size.mark_end = 0;
    if (!pos->is_paused) {
        claim_in_order(sm, cl);
    }
    cl->left = cl->steps > 0 ? cl->left : 0;
    if (t->config.stream && cl->op->keeps_consumer) {
        sm->out->results[sm->out->n_results - 1].new_consumer |= pos->n_consumers > consumers;
    } else if (t->config.stream) {
        drop_idle_newcomer(sm, pos, c, consumers);
    } else {
        consumer_rest(sm, pos, c);
    }
}

/* A claim that brings nothing: refused when any of its partitions refused it, else parked again by whoever asks. */
static void claim_empty(struct queue_sm *sm, size_t reply, const struct claim_refusal *no)
{
    struct buf *out = &sm->out->replies;
    if (no->code == QUEUE_DONE) {
        sm->out->results[sm->out->n_results - 1].again = true;
        return;
    }
    out->len = reply;
    buf_put_u8(out, (uint8_t)no->code);
    if (no->code == QUEUE_OLD_GENERATION) {
        buf_put_u64(out, no->least);
    } else if (no->code == QUEUE_LIMIT) {
        buf_append_str(out, no->limit);
    }
}

/* Caps the number of deliveries, unless a command function has already bounded their size and work. */
static uint32_t capped_count(const struct queue_sm *sm, uint32_t count)
{
    uint32_t most = sm->in_command ? version_limits(sm->cluster_version)->read_entries : LIMIT_CLAIM_MESSAGES;
    return count < most ? count : most;
}

static bool has_lanes(const struct topic *t)
{
    for (uint32_t i = 0; i < t->n_parts; i++) {
        if (t->parts[i]->lanes != NULL) {
            return true;
        }
    }
    return false;
}

void queue_op_claim(struct queue_sm *sm, struct reader *r)
{
    struct queue_claim c;
    if (!queue_get_claim(r, sm->cluster_version, &c)) {
        return;
    }
    struct topic *t = topic_live(sm, c.topic);
    if (t == NULL) {
        queue_reply(sm, QUEUE_NO_TOPIC);
        return;
    }
    size_t reply = sm->out->replies.len;
    struct claiming cl = {.op = &c, .out = queue_reply(sm, QUEUE_DONE)};
    sm->out->results[sm->out->n_results - 1].topic = c.topic;
    sm->out->results[sm->out->n_results - 1].sized = c.max_bytes > 0;
    cl.left = c.max_bytes > 0 ? c.count : capped_count(sm, c.count);
    struct limiter *limiter = limiter_find(sm, t, c.group);
    uint32_t room = 0;
    if (limiter != NULL) {
        room = limiter_admit(sm, limiter, &c);
        cl.left = room < cl.left ? room : cl.left;
        c.rotate = (uint32_t)hash_u64(sm->index); /* The consumer's own rotation could fall into step with the rate. */
    }
    cl.visibility_ms = c.visibility_ms > 0 ? c.visibility_ms : t->config.visibility_ms;
    cl.deadline_ms = cl.visibility_ms > 0 ? add_sat(sm->time_ms, cl.visibility_ms / (MUTANT("Q5") ? 2 : 1)) : UINT64_MAX;
    struct claim_refusal no = {0};
    size_t count = cl.out->len;
    buf_put_u32(cl.out, 0);
    cl.steps = has_work_queue_limits(sm, t) && c.max_bytes == 0 ? CLAIM_STEPS : UINT64_MAX;
    for (int priority = has_lanes(t) && !MUTANT("Q14") ? LIMIT_PRIORITY : 0; priority >= 0; priority--) {
        cl.priority = (uint8_t)priority;
        bool takes_turns = limiter != NULL && priority == 0 && cl.n == 0 && sm->cluster_version >= FEATURE_PARTITION_TURNS;
        uint64_t order[LIMIT_PARTS_PER_CLAIM];
        if (takes_turns) {
            limiter_order_parts(limiter, &c, order);
        }
        for (uint32_t i = 0; i < c.n_parts && (cl.left > 0 || priority == 0); i++) { /* also when nothing is left to take: each begins, or is taken over, now */
            uint32_t at = (uint32_t)(takes_turns ? order[i] : ((uint64_t)c.rotate + i) % c.n_parts), before = cl.n;
            const uint8_t *part = c.parts.ptr + (size_t)at * 12;
            claim_part(sm, &cl, t, (struct claim_part){le32_get(part), le64_get(part + 4)}, &no);
            if (takes_turns && before == 0 && cl.n > 0) {
                limiter_end_turn(sm, limiter, le32_get(part));
            }
        }
    }
    sm->out->results[sm->out->n_results - 1].unfinished = cl.steps == 0;
    if (room > 0 && (cl.n > 0 || cl.steps > 0)) {
        limiter_end_wait(sm, limiter, &c);
    }
    le32_put(cl.out->ptr + count, cl.n);
    if (cl.n == 0) {
        claim_empty(sm, reply, &no);
    } else if (limiter != NULL) {
        limiter_charge(sm, limiter, cl.n);
    }
}

/* TAKE: a pend of a PEL that is no longer in flight under its deadline counts as pending too; never delivered or dead ones do not. */
static bool takeable(const struct queue_sm *sm, const struct queue_take *o, const struct pend *r)
{
    bool pending = r->state == PEND_IN_FLIGHT || ((r->state == PEND_AVAILABLE || r->state == PEND_WAITING) && r->deliveries > 0);
    bool has_room = r->pos->limiter == NULL || limiter_room(sm, r->pos->limiter) > 0;
    return pending && has_room && !pend_is_acknowledged(r) && (o->min_idle_ms == 0 || sm->time_ms - r->delivered_ms >= o->min_idle_ms);
}

static void take_one(struct queue_sm *sm, struct claiming *cl, const struct queue_take *o, struct pend *r)
{
    struct consumer *former = r->consumer;
    bool is_taken_away = r->state == PEND_IN_FLIGHT;
    pend_leave(sm, r);
    r->ending = is_taken_away ? ENDING_UNKNOWN : r->ending;
    if (o->retries != UINT32_MAX) {
        r->deliveries = o->retries;
    } else {
        r->deliveries += o->just_id ? 0 : 1;
    }
    r->delivery = ++cl->pos->part->deliveries;
    r->generation = cl->pos->generation;
    r->delivered_ms = sm->time_ms - (o->idle_ms == UINT64_MAX ? 0 : o->idle_ms);
    r->visibility_ms = cl->visibility_ms;
    pend_set_in_flight(sm, r, cl->consumer, cl->deadline_ms);
    put_delivery(cl, r->offset, r->delivery, r->deliveries, r->id, r->ending, false);
    consumer_rest(sm, cl->pos, former);
    if (cl->pos->limiter != NULL) {
        limiter_charge(sm, cl->pos->limiter, 1);
    }
}

static bool forces(const struct partition *p, const struct queue_take *o, uint64_t offset)
{
    return o->force && offset < p->end && !part_deleted(p, offset) && p->topic->config.stream;
}

/* Returns true if FORCE would add more pends than the position may have. Older versions leave those entries out. */
static bool force_overflows(const struct queue_sm *sm, const struct position *pos, const struct queue_take *o)
{
    uint64_t added = 0;
    for (uint32_t i = 0; i < o->n && sm->cluster_version >= FEATURE_LONG_COMMANDS && !sm->in_command; i++) {
        added += forces(pos->part, o, slice_u64_at(o->offsets, i)) && pend_find(pos, slice_u64_at(o->offsets, i)) == NULL;
    }
    return added > 0 && bound_reached(sm->opt.bounds, BOUND_PENDING, position_unsettled(pos) + added - 1);
}

/* XCLAIM FORCE: makes a pend of a message that has none; PEND_NEW. */
static struct pend *take_forced(struct queue_sm *sm, struct claiming *cl, const struct queue_take *o, uint64_t offset)
{
    struct partition *p = cl->pos->part;
    if (!forces(p, o, offset) || (sm->cluster_version < FEATURE_LONG_COMMANDS && position_full(sm, cl->pos, false, offset, 0))) {
        return NULL;
    }
    struct pend *r = pend_new(sm, cl->pos, offset, ids_get(&p->ids, &cl->ids, offset));
    r->deliveries = sm->cluster_version >= FEATURE_ENGINE; /* Redis counts the creation as a delivery. */
    part_dirty(sm, p);
    return r;
}

static void take_listed(struct queue_sm *sm, struct claiming *cl, const struct queue_take *o, struct buf *gone)
{
    for (uint32_t i = 0; i < o->n && cl->left > 0; i++) {
        uint64_t offset = slice_u64_at(o->offsets, i);
        struct pend *r = pend_find(cl->pos, offset);
        if (r != NULL && part_deleted(cl->pos->part, offset) && cl->pos->part->topic->config.stream) {
            pend_done(sm, r);
            buf_put_u64(gone, offset);
        } else if (r != NULL && takeable(sm, o, r)) {
            take_one(sm, cl, o, r);
        } else if (r == NULL && (r = take_forced(sm, cl, o, offset)) != NULL) {
            take_one(sm, cl, o, r);
        }
    }
}

/* Returns where to go on; UINT64_MAX: the end. Redis looks at ten times as many as it wants. */
static uint64_t take_scan(struct queue_sm *sm, struct claiming *cl, const struct queue_take *o, struct buf *gone)
{
    struct position *pos = cl->pos;
    uint64_t tries = (uint64_t)o->count * 10;
    for (struct pend *r = position_seek(pos, o->from, (struct stream_id){0, 0}), *next; r != NULL; r = next) {
        next = pend_next(r);
        if (cl->left == 0 || tries-- == 0) {
            return r->offset;
        }
        if (pos->part->topic->config.stream && part_deleted(pos->part, r->offset)) {
            buf_put_u64(gone, r->offset);
            pend_done(sm, r);
            cl->left--;
        } else if (takeable(sm, o, r)) {
            take_one(sm, cl, o, r);
        }
    }
    return UINT64_MAX;
}

void queue_op_take(struct queue_sm *sm, struct reader *r)
{
    struct queue_take o;
    struct partition *p = queue_get_take(r, sm->cluster_version, &o) ? part_or_refuse(sm, o.topic, o.partition) : NULL;
    if (p == NULL) {
        return;
    }
    struct position *pos = position_find(sm, p, o.group);
    if (pos != NULL && force_overflows(sm, pos, &o)) {
        queue_reply_limit(sm, TOO_MANY_PENDING);
        return;
    }
    uint32_t consumers = pos != NULL ? pos->n_consumers : 0;
    struct consumer *c = pos != NULL ? claim_consumer(sm, pos, o.consumer) : NULL;
    if (c == NULL) {
        if (pos == NULL) {
            queue_reply(sm, QUEUE_NO_GROUP);
        } else {
            queue_reply_limit(sm, position_refuses_consumer(sm, pos, o.consumer));
        }
        return;
    }
    struct claiming cl = {.out = queue_reply(sm, QUEUE_DONE), .pos = pos, .consumer = c};
    sm->out->results[sm->out->n_results - 1].topic = o.topic;
    cl.left = o.n > 0 ? o.n : capped_count(sm, o.count);
    cl.visibility_ms = p->topic->config.visibility_ms;
    cl.deadline_ms = cl.visibility_ms > 0 ? add_sat(sm->time_ms, cl.visibility_ms) : UINT64_MAX;
    size_t at = cl.out->len;
    struct buf gone = {0};
    buf_put_u64(cl.out, UINT64_MAX);
    buf_put_u32(cl.out, 0);
    c->held = true;
    if (o.n > 0) {
        take_listed(sm, &cl, &o, &gone);
    } else {
        uint64_t next = take_scan(sm, &cl, &o, &gone);
        le64_put(cl.out->ptr + at, next);
    }
    c->held = false;
    consumer_rest(sm, pos, c);
    if (sm->cluster_version < FEATURE_REDIS_7_4) {
        drop_idle_newcomer(sm, pos, c, consumers);
    }
    le32_put(cl.out->ptr + at + 8, cl.n);
    buf_put_u32(cl.out, (uint32_t)(gone.len / 8));
    buf_append_slice(cl.out, buf_slice(&gone));
    buf_fini(&gone);
}

void queue_op_again(struct queue_sm *sm, struct reader *r)
{
    struct queue_again o;
    struct partition *p = queue_get_again(r, sm->cluster_version, &o) ? part_or_refuse(sm, o.topic, o.partition) : NULL;
    if (p == NULL) {
        return;
    }
    struct position *pos = position_find(sm, p, o.group);
    struct consumer *c = pos != NULL ? consumer_find(sm, pos, o.consumer) : NULL;
    if (c != NULL) {
        queue_snap_consumer(sm, pos, c);
        c->seen_ms = sm->time_ms;
    }
    for (uint32_t i = 0; c != NULL && i < o.n; i++) {
        struct pend *pend = pend_find(pos, slice_u64_at(o.offsets, i));
        if (pend != NULL && pend->consumer == c) {
            queue_snap_pend(sm, pend);
            pend->deliveries++;
            pend->delivered_ms = sm->time_ms;
        }
    }
    queue_reply(sm, QUEUE_DONE);
}
