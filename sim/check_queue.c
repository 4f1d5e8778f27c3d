/* What the queue promises, over the canonical order of each group (Q2-Q9, Q12; docs/internals/queue.md): every operation is carried out on the model
 * too, and its answer must be the one that the model allows.
 *
 * Messages name the publish they belong to, consumers and consumer groups the clients that use them. */
#include "sim_queue.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/queue_node/machine/message.h"
#include "nodes/queue_node/queue_sim_probes.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_fence.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "nodes/queue_node/machine/topics.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/hash.h"

#include <stdio.h>
#include <stdlib.h>

struct entry_of {
    struct sim *s;
    uint32_t group;        /* of the cluster */
    uint64_t index, time_ms;
    uint32_t rules;        /* by which it is applied */
    const struct topics *topics; /* who has which partition, where that is looked at */
};

static uint32_t group_number(slice_t name)
{
    uint32_t n = name.len == 2 && name.ptr[0] == 'g' ? (uint32_t)(name.ptr[1] - '0') : QSIM_NONE;
    return n < QSIM_GROUPS ? n : QSIM_NONE;
}

static void on_open(struct entry_of *e, struct reader *r)
{
    struct queue_open o;
    if (!queue_get_open(r, &o)) {
        return;
    }
    for (uint32_t i = 0; i < QSIM_TOPICS; i++) {
        struct model_topic *t = &e->s->queue->topics[i];
        if (!t->checked || !slice_eq(slice_str(t->name), o.name)) {
            continue;
        }
        if (t->id != 0 && t->id != o.topic) {
            sim_fail(e->s, "Q11: %s has two ids, %llu and %llu", t->name, (unsigned long long)t->id, (unsigned long long)o.topic);
            return;
        }
        t->id = o.topic;
        t->config = o.config;
        for (uint32_t k = 0; k < o.n_parts; k++) {
            uint32_t number = le32_get(o.parts.ptr + 4 * (size_t)k);
            struct model_partition *p = number < t->n_parts ? &t->parts[number] : NULL;
            if (p == NULL || (p->group != QSIM_NONE && p->group != e->group)) {
                sim_fail(e->s, "Q11: %s:%u is opened in group %u", t->name, number, e->group);
                return;
            }
            p->group = e->group;
        }
    }
}

/* "m<op>:" and padding; 0: not of this workload. */
static uint64_t op_of_body(const struct sim *s, slice_t body)
{
    struct message m;
    uint64_t v = 0;
    if (!message_get(body, &m) || m.payload.len < 2 || m.payload.ptr[0] != 'm') {
        return 0;
    }
    for (size_t i = 1; i < m.payload.len && m.payload.ptr[i] != ':'; i++) {
        v = v * 10 + (uint64_t)(m.payload.ptr[i] - '0');
    }
    return v < s->n_ops ? v : 0;
}

static void message_add(struct model_partition *p, struct model_message m)
{
    if (p->count == p->cap) {
        p->cap = p->cap ? p->cap * 2 : 64;
        p->messages = realloc(p->messages, p->cap * sizeof *p->messages);
        syn_assert(p->messages != NULL);
    }
    p->messages[p->count++] = m;
}

/* Q2, Q3, Q9, Q11: one message, at the next offset, of a publish that was not refused and is not there yet. */
static void on_appended(struct entry_of *e, const struct queue_appended *a, const struct publish_item *it)
{
    uint32_t number;
    struct sim *s = e->s;
    struct model_topic *t = model_topic_of(s, a->topic, &number);
    if (t == NULL) {
        return;
    }
    struct model_partition *p = &t->parts[a->partition];
    uint64_t op = op_of_body(s, a->body);
    struct sim_op *o = &s->ops[op];
    if (a->offset != p->count) {
        sim_fail(s, "Q3: %s:%u gets offset %llu after %llu messages", t->name, a->partition, (unsigned long long)a->offset, (unsigned long long)p->count);
        return;
    }
    if (op == 0 || o->kind != OP_QUEUE || queue_ask_of(s, o)->kind != ASK_PUBLISH || queue_ask_of(s, o)->topic != number) {
        sim_fail(s, "Q2: %s:%u offset %llu holds what nobody published", t->name, a->partition, (unsigned long long)a->offset);
        return;
    }
    struct queue_ask *ask = queue_ask_of(s, o);
    if (ask->published) {
        sim_fail(s, "Q9/Q11: o%llu is published twice, %s:%u:%llu and :%u:%llu", (unsigned long long)op, t->name, ask->at_partition,
                 (unsigned long long)ask->at_offset, a->partition, (unsigned long long)a->offset);
    } else if (o->status == OP_NOT_DONE && !o->retried) {
        sim_fail(s, "Q2: o%llu is published, though its client was told that it was not", (unsigned long long)op);
    }
    ask->published = true;
    ask->at_partition = a->partition;
    ask->at_offset = a->offset;
    struct model_message m = {.op = op, .hash = hash_bytes(1, a->body), .key = it->key_hash, .priority = ask->priority, .applied_us = s->now_us};
    m.due_ms = it->delay_ms > 0 ? e->time_ms + it->delay_ms : 0;
    message_add(p, m);
    TRACE(s, "group %u index %llu: %s:%u:%llu is o%llu", e->group, (unsigned long long)e->index, t->name, a->partition, (unsigned long long)a->offset,
          (unsigned long long)op);
}

/* A small stream that outgrows its limit passes its earlier messages to the message store, ahead of the new one at
 * `offset`. Records of outcomes can precede it too. The model's topics have neither. */
static bool is_spilled(struct sim *s, const struct queue_appended *a, uint64_t offset)
{
    uint32_t number;
    return (a->offset < offset || a->partition >= OUTCOME_PARTITIONS) && model_topic_of(s, a->topic, &number) == NULL;
}

static void on_publish(struct entry_of *e, struct reader *r, struct reader *reply, const struct queue_out *out)
{
    uint32_t n = reader_u32(r), said = reader_u32(reply), k = 0;
    for (uint32_t i = 0; i < n && r->ok && !e->s->failed; i++) {
        struct publish_item it;
        queue_get_item(r, &it);
        uint8_t st = reader_u8(reply) & (uint8_t)~PUBLISH_UNCONFIRMED;
        uint64_t offset = reader_u64(reply);
        reader_take(reply, 16);
        while (st == PUBLISH_OK && k < out->n_appended && is_spilled(e->s, &out->appended[k], offset)) {
            k++;
        }
        if (st == PUBLISH_OK && k < out->n_appended) {
            on_appended(e, &out->appended[k++], &it);
        }
    }
    while (k < out->n_appended && out->appended[k].partition >= OUTCOME_PARTITIONS) { /* RETENTION has made outcomes. */
        k++;
    }
    if (!r->ok || !reply->ok || said != n || k != out->n_appended) {
        sim_fail(e->s, "Q1: a batch of %u messages was answered for %u, %u of %u stored", n, said, k, out->n_appended);
    }
}

/* Q4: in an ORDERED topic the earlier messages of its key are finished. Otherwise the earlier undelayed ones of its priority were delivered. */
static void check_order(struct sim *s, const struct model_topic *t, struct model_partition *p, struct model_position *pos, uint32_t number, uint64_t offset)
{
    const struct model_message *m = &p->messages[offset];
    for (uint64_t o = 0; t->config.ordered && m->key != 0 && o < p->count; o++) {
        const struct model_pend *x = model_pend(pos, o);
        bool before = o < offset && !x->redriven && !t->retains && (x->state == MODEL_NEW || x->state == MODEL_FREE);
        bool busy = x->state == MODEL_OUT || before;
        if (o != offset && p->messages[o].key == m->key && busy) {
            sim_fail(s, "Q4: %s:%u:%llu is delivered while %llu of its key is not over (state %u, %u deliveries)", t->name, number,
                     (unsigned long long)offset, (unsigned long long)o, x->state, x->deliveries);
            return;
        }
    }
    uint64_t *first = &pos->first[m->priority];
    while (*first < offset && !t->config.ordered && !t->retains) {
        const struct model_pend *x = model_pend(pos, *first);
        if (x->state == MODEL_NEW && x->delivery == 0 && p->messages[*first].due_ms == 0 && p->messages[*first].priority == m->priority) {
            sim_fail(s, "Q4: %s:%u:%llu is delivered before %llu", t->name, number, (unsigned long long)offset, (unsigned long long)*first);
            return;
        }
        (*first)++;
    }
}

static void delivery_add(struct sim *s, const struct model_topic *t, struct model_partition *p, const struct delivery *d, uint32_t group, uint64_t consumer)
{
    if ((uint32_t)d->receipt.delivery != p->n_deliveries + 1) {
        sim_fail(s, "Q7: %s:%u has delivery %llu after %llu", t->name, d->receipt.partition, (unsigned long long)d->receipt.delivery,
                 (unsigned long long)p->n_deliveries);
        return;
    }
    if (p->n_deliveries == p->cap_deliveries) {
        p->cap_deliveries = p->cap_deliveries ? p->cap_deliveries * 2 : 64;
        p->deliveries = realloc(p->deliveries, p->cap_deliveries * sizeof *p->deliveries);
        syn_assert(p->deliveries != NULL);
    }
    p->deliveries[p->n_deliveries++] = (struct model_delivery){.offset = d->receipt.offset, .generation = d->receipt.generation, .consumer = consumer,
                                                               .group = group, .deliveries = d->deliveries, .previous = d->previous};
}

/* Q5, Q6, Q7. */
static void check_deliverable(struct entry_of *e, const struct model_topic *t, struct model_partition *p, struct model_position *pos, const struct delivery *d)
{
    const struct model_pend *x = model_pend(pos, d->receipt.offset);
    const char *wrong = NULL;
    uint64_t due = p->messages[d->receipt.offset].due_ms;
    switch (x->state) {
    case MODEL_OUT: wrong = "Q5: it is out with somebody"; break;
    case MODEL_DONE: wrong = "Q6: it was acknowledged"; break;
    case MODEL_DEAD: wrong = "Q8: it is dead"; break;
    case MODEL_NOT_MINE: wrong = "Q6: it was gone before the consumer group came"; break;
    default: break;
    }
    if (wrong == NULL && (x->not_before_ms > e->time_ms || due > e->time_ms)) {
        wrong = "Q7: it is delayed";
    } else if (wrong == NULL && d->deliveries != x->deliveries + 1) {
        wrong = "Q7: its count does not go up by one";
    } else if (wrong == NULL && d->previous != x->ending) {
        wrong = "Q7: its previous delivery ended otherwise";
    } else if (wrong == NULL && d->receipt.generation != pos->generation) {
        wrong = "Q5: its generation is not the position's";
    }
    if (wrong != NULL) {
        sim_fail(e->s, "%s: %s:%u:%llu, delivery %llu, count %u after %u, at log time %llu (index %llu)", wrong, t->name, d->receipt.partition,
                 (unsigned long long)d->receipt.offset, (unsigned long long)d->receipt.delivery, d->deliveries, x->deliveries,
                 (unsigned long long)e->time_ms, (unsigned long long)e->index);
    }
}

static void on_delivered(struct entry_of *e, struct model_topic *t, const struct delivery *d, uint32_t group, uint64_t consumer, uint64_t visibility_ms)
{
    struct model_partition *p = &t->parts[d->receipt.partition];
    struct model_position *pos = &p->positions[group];
    if (d->receipt.offset >= p->count) {
        sim_fail(e->s, "Q2: %s:%u:%llu is delivered and was never published", t->name, d->receipt.partition, (unsigned long long)d->receipt.offset);
        return;
    }
    struct model_pend *back = model_pend(pos, d->receipt.offset);
    if (back->deliveries == 0) {
        back->deliveries = back->was_passed = back->must_count || (back->may_count && d->deliveries == 2);
        back->ending = back->was_passed ? ENDING_RETURNED : ENDING_UNKNOWN;
    }
    back->may_count = back->must_count = false;
    check_deliverable(e, t, p, pos, d);
    if (!e->s->failed) {
        check_order(e->s, t, p, pos, d->receipt.partition, d->receipt.offset);
    }
    if (!e->s->failed) {
        queue_check_turn(e->s, t, d->receipt.partition, group, d->receipt.offset);
        delivery_add(e->s, t, p, d, group, consumer);
    }
    struct model_pend *x = model_pend(pos, d->receipt.offset);
    model_set_out(pos, x, true);
    x->has_timed_out = false;
    x->delivery = d->receipt.delivery;
    x->generation = d->receipt.generation;
    x->deliveries = d->deliveries;
    x->consumer = consumer;
    x->deadline_ms = visibility_ms > 0 ? e->time_ms + visibility_ms : UINT64_MAX;
    x->not_before_ms = 0;
    e->s->queue->due_ms[e->group] = x->deadline_ms < e->s->queue->due_ms[e->group] ? x->deadline_ms : e->s->queue->due_ms[e->group];
    e->s->r->deliveries++;
    e->s->r->redelivered += d->deliveries > 1;
    TRACE(e->s, "group %u index %llu: %s:%u:%llu to g%u, delivery %llu, count %u", e->group, (unsigned long long)e->index, t->name, d->receipt.partition,
          (unsigned long long)d->receipt.offset, group, (unsigned long long)d->receipt.delivery, d->deliveries);
}

/* S50, Q5: who may claim under this generation. */
static bool takes_over(struct model_position *pos, uint64_t generation, uint64_t consumer)
{
    bool other = generation > 0 && generation == pos->generation && pos->owner != 0 && pos->owner != consumer;
    if (generation < pos->generation || other) {
        return false;
    }
    pos->generation = generation;
    pos->owner = consumer;
    return true;
}

/* Where replicas may lie: no generation is believed that nobody gave. */
static bool is_assigned(const struct entry_of *e, const struct queue_claim *c, const uint8_t *part)
{
    uint64_t since;
    return !consensus_is_bft(e->s->o.protocol) || topics_assigned(e->topics, c->topic, c->group, c->consumer, le32_get(part), le64_get(part + 4), &since);
}

static void on_claim(struct entry_of *e, struct reader *r, struct reader *reply, uint8_t code)
{
    struct queue_claim c;
    uint32_t number, group;
    struct model_topic *t = queue_get_claim(r, CLUSTER_VERSION_NEWEST, &c) ? model_topic_of(e->s, c.topic, &number) : NULL;
    if (t == NULL || code == QUEUE_NO_TOPIC || (group = group_number(c.group)) == QSIM_NONE) {
        return;
    }
    uint64_t consumer = hash_bytes(3, c.consumer), visibility = c.visibility_ms > 0 ? c.visibility_ms : t->config.visibility_ms;
    uint32_t n = code == QUEUE_DONE ? reader_u32(reply) : 0, left = c.count;
    struct delivery d;
    bool taken[LIMIT_PARTITIONS] = {0};
    for (uint32_t i = 0; i < c.n_parts && !e->s->failed; i++) {
        const uint8_t *part = c.parts.ptr + (size_t)((c.rotate + i) % c.n_parts) * 12;
        struct model_partition *p = le32_get(part) < t->config.partitions ? &t->parts[le32_get(part)] : NULL;
        if (p == NULL || p->group != e->group || !is_assigned(e, &c, part)) {
            continue;
        }
        struct model_position *pos = &p->positions[group];
        if (!pos->exists) {
            model_position_open(t, p, group);
        }
        taken[le32_get(part)] = takes_over(pos, le64_get(part + 4), c.shared ? 0 : consumer);
    }
    for (; n > 0 && left > 0 && !e->s->failed && queue_get_delivery(reply, &d) && taken[d.receipt.partition]; n--, left--) {
        struct model_partition *p = &t->parts[d.receipt.partition];
        for (uint32_t k = 0; k < t->n_parts && d.receipt.offset < p->count; k++) {
            if (taken[k]) {
                queue_check_priority(e->s, t, k, group, p->messages[d.receipt.offset].priority);
            }
        }
        if (c.shared && d.receipt.offset < p->count) {
            queue_check_waited(e->s, number, group, p, d.receipt.offset);
        }
        on_delivered(e, t, &d, group, consumer, visibility);
    }
    if (n > 0 && !e->s->failed) {
        sim_fail(e->s, "Q5: a claim of %s for g%u under old generations, or of too many, is granted (index %llu)", t->name, group,
                 (unsigned long long)e->index);
    }
}

/* Q4: a first delivery that is given back stays counted if a later message has passed it. */
static void note_given_back(const struct model_partition *p, struct model_position *pos, uint64_t offset)
{
    struct model_pend *x = &pos->pends[offset];
    for (uint64_t o = offset + 1; o < p->count && o < pos->cap; o++) {
        const struct model_pend *later = &pos->pends[o];
        x->may_count |= later->delivery > 0;
        x->must_count |= later->delivery > x->delivery && later->deliveries > 0 && p->messages[o].priority == p->messages[offset].priority;
    }
}

static void settle_ok(struct entry_of *e, struct model_topic *t, struct model_position *pos, struct model_pend *x, const struct settle_item *it)
{
    struct model_partition *p = &t->parts[it->receipt.partition];
    if (it->kind == SETTLE_ACK) {
        model_set_out(pos, x, false);
        x->state = MODEL_DONE;
        p->deliveries[(uint32_t)it->receipt.delivery - 1].acked = true;
        e->s->r->acks++;
    } else if (it->kind == SETTLE_EXTEND) {
        x->deadline_ms = e->time_ms + it->delay_ms;
        e->s->queue->due_ms[e->group] = 0;
    } else if (it->mode == NACK_FATAL) {
        model_die(pos, x);
    } else if (it->mode == NACK_FAIL) {
        x->ending = ENDING_FAILED;
        model_fail(t, pos, x, e->time_ms, it->delay_ms);
    } else {
        bool holds_key = t->config.ordered && p->messages[it->receipt.offset].key != 0;
        if (x->deliveries == 1 && !holds_key && slice_eq(it->reason, SETTLE_UNSEEN)) {
            note_given_back(p, pos, it->receipt.offset);
        }
        x->deliveries -= x->deliveries > 0;
        model_set_out(pos, x, false);
        x->not_before_ms = e->time_ms + (it->delay_ms == SETTLE_DELAY_DEFAULT ? 0 : it->delay_ms);
        x->retry = x->not_before_ms > e->time_ms ? RETRY_FAILED : RETRY_NONE;
    }
    if (x->state == MODEL_DONE || x->state == MODEL_DEAD) {
        queue_note_key_released(t, p, pos, it->receipt.offset);
    }
}

/* Q6: accepted if and only if it is the newest delivery and its time is not over. With FEATURE_LATE_ACKS, the newest delivery can
 * also acknowledge a message that waits or is dead after a timeout. */
static void on_settle(struct entry_of *e, struct reader *r, struct reader *reply)
{
    struct queue_settle q;
    uint32_t number, group, n = reader_u32(reply);
    struct model_topic *t = queue_get_settle(r, CLUSTER_VERSION_NEWEST, &q) ? model_topic_of(e->s, q.topic, &number) : NULL;
    if (t == NULL || (group = group_number(q.group)) == QSIM_NONE || n != q.n) {
        return;
    }
    struct reader items = reader_of(q.items);
    for (uint32_t i = 0; i < n && !e->s->failed; i++) {
        struct settle_item it;
        queue_get_settle_item(&items, CLUSTER_VERSION_NEWEST, &it);
        uint8_t st = reader_u8(reply);
        struct model_partition *p = it.receipt.partition < t->config.partitions ? &t->parts[it.receipt.partition] : NULL;
        if (p == NULL || p->group != e->group || it.receipt.offset >= p->count) {
            continue;
        }
        struct model_position *pos = &p->positions[group];
        struct model_pend *x = model_pend(pos, it.receipt.offset);
        bool is_late = x->has_timed_out && it.kind == SETTLE_ACK && x->state != MODEL_DONE;
        bool ok = (x->state == MODEL_OUT || is_late) && x->delivery == it.receipt.delivery && x->generation == it.receipt.generation;
        TRACE(e->s, "group %u index %llu: %s:%u:%llu g%u delivery %llu settle %u.%u: %u", e->group, (unsigned long long)e->index, t->name,
              it.receipt.partition, (unsigned long long)it.receipt.offset, group, (unsigned long long)it.receipt.delivery, it.kind, it.mode, st);
        if (ok != (st == SETTLE_OK)) {
            sim_fail(e->s, "Q6: settling (%u) delivery %llu of %s:%u:%llu for g%u is %s: state %u, newest delivery %llu, generation %llu, position's %llu",
                     it.kind, (unsigned long long)it.receipt.delivery, t->name, it.receipt.partition, (unsigned long long)it.receipt.offset, group,
                     ok ? "refused" : "accepted", x->state, (unsigned long long)x->delivery, (unsigned long long)it.receipt.generation,
                     (unsigned long long)pos->generation);
        } else if (ok) {
            settle_ok(e, t, pos, x, &it);
        }
    }
}

static void on_subscribe(struct entry_of *e, struct reader *r, uint8_t code)
{
    struct queue_group o;
    uint32_t number, group;
    struct model_topic *t = queue_get_group(r, CLUSTER_VERSION_NEWEST, &o) && o.action == GROUP_SUBSCRIBE ? model_topic_of(e->s, o.topic, &number) : NULL;
    if (t == NULL || (group = group_number(o.group)) == QSIM_NONE || code != QUEUE_DONE) {
        return;
    }
    for (uint32_t k = 0; k < t->config.partitions; k++) {
        if (t->parts[k].group == e->group && !t->parts[k].positions[group].exists) {
            model_position_open(t, &t->parts[k], group);
        }
    }
}

static void on_release(struct entry_of *e, struct reader *r)
{
    struct queue_release o;
    uint32_t number, group;
    struct model_topic *t = queue_get_release(r, e->rules, &o) ? model_topic_of(e->s, o.topic, &number) : NULL;
    if (t == NULL || (group = group_number(o.group)) == QSIM_NONE) {
        return;
    }
    uint64_t consumer = hash_bytes(3, o.consumer);
    struct settle_item it;
    for (struct reader items = reader_of(o.kept); reader_left(&items) > 0 && queue_get_settle_item(&items, e->rules, &it);) {
        struct model_pend *x = model_pend(&t->parts[it.receipt.partition].positions[group], it.receipt.offset);
        x->is_kept |= x->delivery == it.receipt.delivery;
    }
    for (uint32_t k = 0; k < t->config.partitions; k++) {
        struct model_partition *p = &t->parts[k];
        struct model_position *pos = &p->positions[group];
        for (uint64_t i = 0; p->group == e->group && i < p->count && i < pos->cap; i++) {
            struct model_pend *x = &pos->pends[i];
            if (x->state == MODEL_OUT && x->consumer == consumer && !x->is_kept) {
                x->deliveries -= x->deliveries > 0;
                model_set_out(pos, x, false);
                x->not_before_ms = 0;
            }
            x->is_kept = false;
        }
        if (p->group == e->group && pos->owner == consumer) {
            pos->owner = 0;
        }
    }
}

/* Makes a message available if it is dead, and returns true if it was. */
static bool redrive(struct model_position *pos, uint64_t offset)
{
    struct model_pend *x = model_pend(pos, offset);
    if (x->state != MODEL_DEAD) {
        return false;
    }
    model_set_out(pos, x, false);
    x->deliveries = 0;
    x->not_before_ms = 0;
    x->redriven = true;
    return true;
}

/* Of the actions of QUEUE_OP_CONTROL, the clients of this workload cause only CONTROL_REDRIVE and CONTROL_PROMOTE. */
static void on_control(struct entry_of *e, struct reader *r, struct reader *reply, uint8_t code)
{
    uint32_t number;
    struct model_topic *t = model_topic_of(e->s, reader_u64(r), &number);
    uint8_t action = reader_u8(r);
    uint32_t group = group_number(reader_bytes(r));
    reader_u32(r);
    if (t == NULL || (action != CONTROL_PROMOTE && (action != CONTROL_REDRIVE || group == QSIM_NONE)) || code != QUEUE_DONE) {
        return;
    }
    uint64_t n = 0;
    for (struct reader listed = reader_of(reader_bytes(r)); listed.ok && reader_left(&listed) > 0;) {
        uint32_t k = reader_u32(&listed);
        uint64_t offset = reader_u64(&listed);
        bool exists = k < t->n_parts && t->parts[k].group == e->group && offset < t->parts[k].count;
        if (exists && action == CONTROL_PROMOTE) {
            model_promote(&t->parts[k], group, offset);
        } else {
            n += exists && redrive(&t->parts[k].positions[group], offset);
        }
    }
    if (action == CONTROL_REDRIVE && reader_u64(reply) != n) {
        sim_fail(e->s, "Q8: a redrive of %s for g%u lists %llu dead messages, but counts otherwise", t->name, group, (unsigned long long)n);
    }
}

static void on_redrive(struct entry_of *e, struct reader *r, struct reader *reply, uint8_t code)
{
    struct queue_redrive o;
    uint32_t number, group;
    uint64_t n = 0;
    struct model_topic *t = queue_get_redrive(r, &o) ? model_topic_of(e->s, o.topic, &number) : NULL;
    if (t == NULL || (group = group_number(o.group)) == QSIM_NONE || code != QUEUE_DONE) {
        return;
    }
    for (uint32_t k = 0; k < t->config.partitions; k++) {
        struct model_position *pos = &t->parts[k].positions[group];
        for (uint64_t i = 0; t->parts[k].group == e->group && i < t->parts[k].count && n < o.count; i++) {
            n += redrive(pos, i);
        }
    }
    uint64_t said = reader_u64(reply);
    if (said != n) {
        sim_fail(e->s, "Q8: %llu dead messages of %s for g%u are redriven, %llu were dead", (unsigned long long)said, t->name, group, (unsigned long long)n);
    }
}

/* R15: the answer of a request is repeated, its operation is not; but for a consumer that waited while all machines slept, longer than answers are kept. */
static bool answered_before(struct sim *s, uint32_t group, const struct queue_head *h, slice_t reply)
{
    struct sim_queue *q = s->queue;
    uint64_t key = hash_u64(h->req.origin ^ hash_u64(h->req.seq << 8 ^ group));
    uint64_t *was = model_slot(&q->answered, &q->answered_cap, &q->answered_count, key), hash = hash_bytes(2, reply) | 1;
    if (*was == 0 || (*was != hash && h->kind == QUEUE_OP_CLAIM && s->slept_us > 0)) {
        *was = hash;
        return false;
    }
    if (*was != hash) {
        sim_fail(s, "K10: request %llu of group %u was answered anew", (unsigned long long)h->req.seq, group);
    }
    return true;
}

static void check_entry(struct entry_of *e, const struct queue_head *h, struct reader *r, const struct queue_out *out, uint32_t first)
{
    const struct queue_result *res = &out->results[first];
    slice_t reply = slice_of(out->replies.ptr + res->reply_off, res->reply_len);
    if (!res->again && answered_before(e->s, e->group, h, reply)) {
        return;
    }
    struct reader rd = reader_of(reply);
    uint8_t code = reader_u8(&rd);
    switch (h->kind) {
    case QUEUE_OP_OPEN: on_open(e, r); break;
    case QUEUE_OP_PUBLISH: on_publish(e, r, &rd, out); break;
    case QUEUE_OP_CLAIM: on_claim(e, r, &rd, code); break;
    case QUEUE_OP_SETTLE: on_settle(e, r, &rd); break;
    case QUEUE_OP_GROUP: on_subscribe(e, r, code); break;
    case QUEUE_OP_RELEASE: on_release(e, r); break;
    case QUEUE_OP_CONTROL: on_control(e, r, &rd, code); break;
    case QUEUE_OP_REDRIVE: on_redrive(e, r, &rd, code); break;
    default: break;
    }
}

/* Only who applies an entry first is looked at; the others must end with the same digest (R5). */
void queue_check_applied(void *arg, uint32_t group, uint64_t index, uint64_t time_ms, slice_t op, const struct queue_out *out, uint32_t first)
{
    struct sim_node *n = arg;
    struct sim *s = n->sim;
    struct entry_of e = {s, group, index, time_ms, node_group_version(n->node, group), node_topics(n->node)};
    struct reader r = reader_of(op);
    struct queue_head h;
    if (index != s->canon[group].count + 1 || s->failed || !queue_get_head(&r, &h)) {
        return;
    }
    queue_note_limits(s, group);
    if (h.kind == QUEUE_OP_TICK) {
        model_due(s, group, time_ms, horizon_read(&r, true, time_ms), e.rules);
    }
    if (out->n_results > first) {
        check_entry(&e, &h, &r, out, first);
    } else if (h.kind == QUEUE_OP_OPEN && h.req.origin == 0) { /* with the entry that made the topic: nobody asked */
        on_open(&e, &r);
    }
    if (h.kind == QUEUE_OP_TICK || h.kind == QUEUE_OP_SETTLE) {
        queue_note_retries(s, group, time_ms);
    }
    if (!s->failed && ++s->queue->entries % 16 == 0) {
        model_compare(s, n, group);
    }
}

/* Q5: a partition has one member in a generation. */
static void check_assignment(struct sim *s, uint64_t topic, slice_t group, slice_t consumer, struct reader *r)
{
    struct sim_queue *q = s->queue;
    uint64_t generation = reader_u64(r);
    uint32_t n = reader_u32(r);
    for (uint32_t i = 0; i < n && r->ok; i++) {
        uint32_t partition = reader_u32(r);
        uint64_t since = reader_u64(r), who = hash_bytes(3, consumer) | 1;
        uint64_t key = hash_u64(topic ^ hash_u64(hash_bytes(5, group) ^ hash_u64((uint64_t)partition << 40 ^ since)));
        uint64_t *was = model_slot(&q->owners, &q->owners_cap, &q->owners_count, key);
        if ((*was != 0 && *was != who) || since > generation) {
            sim_fail(s, "Q5: partition %u of topic %llu has two members in generation %llu", partition, (unsigned long long)topic,
                     (unsigned long long)since);
            return;
        }
        *was = who;
        TRACE(s, "topic %llu %.*s: %.*s has %u since %llu", (unsigned long long)topic, (int)group.len, (const char *)group.ptr, (int)consumer.len,
              (const char *)consumer.ptr, partition, (unsigned long long)since);
    }
}

static void note_joined(const struct sim_node *n, uint64_t topic, slice_t group)
{
    struct topic_row row;
    for (uint32_t i = 0; i < n->sim->queue->n_topics && group_number(group) != QSIM_NONE && topics_find_id(node_topics(n->node), topic, &row); i++) {
        struct model_topic *t = &n->sim->queue->topics[i];
        uint8_t bit = (uint8_t)(slice_eq(slice_str(t->name), row.name) ? 1u << group_number(group) : 0);
        t->joined_groups |= bit;
    }
}

void topics_check_applied(void *arg, uint64_t index, slice_t op, const struct topics_out *out, uint32_t first)
{
    struct sim_node *n = arg;
    struct topic_head h;
    struct reader r = reader_of(op);
    if (index != n->sim->canon[0].count + 1 || !topic_get_head(&r, &h) || (h.kind != TOPIC_OP_JOIN && h.kind != TOPIC_OP_RENEW) || out->n_results <= first) {
        return;
    }
    struct reader rd = reader_of(slice_of(out->replies.ptr + out->results[first].reply_off, out->results[first].reply_len));
    reader_u8(&rd);
    uint32_t members = reader_u32(&rd);
    reader_u32(&r);
    for (uint32_t i = 0; i < members && rd.ok && r.ok; i++) {
        uint64_t topic = reader_u64(&r);
        slice_t group = reader_bytes(&r), consumer = reader_bytes(&r);
        reader_take(&r, 16);
        if (reader_u8(&rd) == TOPIC_DONE) {
            note_joined(n, topic, group);
            check_assignment(n->sim, topic, group, consumer, &rd);
        }
    }
}
