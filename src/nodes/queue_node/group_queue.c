/* The queue part of a group's replica: operations applied, their results sent, what is due proposed, topics carried to their groups.
 *
 * Not responsible for: consumers that wait (queue_node/claims.c), putting messages into answers (queue_node/message_replies.c), where messages lie
 * (queue_node/group_log.c). Invariants: a message is handed to queue_log in the step that applies it (Q3: nothing uncommitted is ever
 * readable, S56); a result goes to a local asker from every replica, to a remote one from the leader (G3). */
#include "nodes/base_node/routing/outbox.h"
#include "nodes/base_node/links.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/requests.h"
#include "nodes/keyspace/host/stream_links.h"
#include "nodes/queue_node/directory_streams.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/queue_node/queue_compaction.h"
#include "nodes/service_calls.h"
#include "nodes/queue_node/queue_usage.h"
#include "utils/database.h"

static struct queue_out *out_for(struct node *n, const struct node_group *g, const struct applied_op *e)
{
    struct queue_out *out = &queue_here(n)->out;
    queue_sm_set_wall(queue_machine(g)->sm, e->wall_ms);
    out->want_events = n->trace.on;
    out->want_departures = group_queue(g)->n_waiting_replies > 0 && replies_await_outcomes(g);
    return out;
}

/* Messages must be taken before the entry's bytes go. */
static void take_messages(struct node *n, struct node_group *g, struct queue_out *out)
{
    struct queue_log *log = queue_machine(g)->log;
    for (uint32_t i = 0; i < out->n_appended; i++) {
        (g->cluster_version >= FEATURE_LONG_COMMANDS ? queue_log_append_split : queue_log_append)(log, &out->appended[i]);
        if (group_queue(g)->n_waiting_replies > 0) { /* out->woken leaves out a partition whose message is delayed. */
            readers_wake(g, out->appended[i].topic);
        }
    }
    for (uint32_t i = 0; i < out->n_trimmed; i++) {
        const struct queue_trimmed *t = &out->trimmed[i];
        queue_log_trim(log, t->topic, t->partition, t->start);
    }
    if (out->n_departed > 0) {
        replies_wake_departed(g, out);
    }
    out->n_appended = out->n_departed = 0;
    out->n_trimmed = 0;
    if (out->n_events > 0) {
        queue_trace(n, g, out);
        out->n_events = 0;
        buf_clear(&out->names);
    }
}

static void tell_keys(struct node *n, struct node_group *g, struct queue_out *out, const struct applied_op *e)
{
    struct buf names = {0};
    /* A leader reads streams under its lease, and also concludes from its own replica that a name has no topic. */
    bool opens = e->id == SERVICE_QUEUE && e->op.len > 0 && e->op.ptr[0] == QUEUE_OP_OPEN;
    if (opens || queue_sm_stream_count(queue_machine(g)->sm) > 0) {
        settled_await_former_leaders(g, e->index, e->term);
    }
    buf_swap(&names, &out->keys); /* Updating a key may change the machine again. */
    for (struct reader r = reader_of(buf_slice(&names)); reader_left(&r) > 0;) {
        stream_key_update(n, g, e, reader_bytes(&r), 0);
    }
    buf_fini(&names);
}

struct queue_sm *queue_direct_begin(struct node *n, struct node_group *g, const struct applied_op *e, bool report_keys)
{
    queue_sm_begin(queue_machine(g)->sm, e->index, e->term, e->time_ms, report_keys, out_for(n, g, e));
    return queue_machine(g)->sm;
}

void queue_direct_end(struct node *n, struct node_group *g, const struct applied_op *e)
{
    queue_sm_end(queue_machine(g)->sm);
    take_messages(n, g, &queue_here(n)->out);
    tell_keys(n, g, &queue_here(n)->out, e);
}

/* An XREAD may be waiting for the name of a topic that an OPEN has created or renamed. */
static void wake_readers_of_opened(struct node_group *g, slice_t op)
{
    struct reader r = reader_of(op);
    struct queue_head head;
    struct queue_open o;
    if (group_queue(g)->n_waiting_replies > 0 && queue_get_head(&r, &head) && head.kind == QUEUE_OP_OPEN && queue_get_open(&r, &o)) {
        readers_wake(g, o.topic);
    }
}

static void apply_queue(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct queue_out *out = out_for(n, g, e);
    uint32_t first = out->n_results;
    queue_sm_apply(queue_machine(g)->sm, e->index, e->term, e->time_ms, e->op, out);
    if (n->observer.on_output != NULL) {
        n->observer.on_output(n->observer.arg, g->id, e, out, first);
    }
    slice_t name;
    if (out->n_results > first && out->results[first].new_consumer && queue_sm_topic(queue_machine(g)->sm, out->results[first].topic, NULL, &name, NULL)) {
        key_events_new_consumer(g, name);
    }
    wake_readers_of_opened(g, e->op);
    take_messages(n, g, out);
    tell_keys(n, g, out, e);
}

void queue_apply_txn(struct node *n, struct node_group *g, const struct applied_op *e, struct buf *answers)
{
    struct queue_out *out = out_for(n, g, e);
    queue_sm_set_part(queue_machine(g)->sm, e->part);
    queue_sm_apply_txn(queue_machine(g)->sm, e->index, e->term, e->time_ms, e->op, out, answers);
    queue_sm_set_part(queue_machine(g)->sm, PART_OF_SCRIPT);
    take_messages(n, g, out);
    tell_keys(n, g, out, e);
}

static void apply_topics(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct topics_out *out = &queue_here(n)->topics_out;
    uint32_t first = out->n_results;
    struct reader r = reader_of(e->op);
    struct topic_head head;
    struct topic_row row;
    slice_t deleted = topic_get_head(&r, &head) && head.kind == TOPIC_OP_DELETE ? reader_bytes(&r) : SLICE_NONE;
    bool existed = deleted.len > 0 && topics_find(queue_machine(g)->topics, deleted, &row);
    creation_applied(n, g, e);
    topics_apply(queue_machine(g)->topics, e->index, e->term, e->time_ms, e->op, out);
    if (existed && !topics_find(queue_machine(g)->topics, deleted, &row)) {
        deletion_notes_add(g, DELETION_TOPIC, database_of(deleted), database_name(deleted));
    }
    if (n->observer.on_output != NULL) {
        n->observer.on_output(n->observer.arg, g->id, e, out, first);
    }
}

void queue_put_row_open(struct buf *out, const struct topic_row *row, uint32_t group)
{
    struct buf parts = {0};
    struct queue_open o = {.topic = row->id, .version = row->version, .name = row->name, .config = row->config, .first_offset = row->first_offset};
    for (uint32_t p = 0; p < row->config.partitions; p++) {
        if (row->groups[p] == group) {
            buf_put_u32(&parts, p);
            o.n_parts++;
        }
    }
    o.parts = buf_slice(&parts);
    queue_put_open(out, &o);
    buf_fini(&parts);
}

/* What a group must hear of a topic: OPEN with its partitions there, or DROP. */
void queue_put_carried(struct buf *out, const struct queue_head *h, const struct topic_row *row, uint32_t group)
{
    queue_put_head(out, h);
    if (h->kind == QUEUE_OP_DROP) {
        queue_put_drop(out, row->id);
        return;
    }
    queue_put_row_open(out, row, group);
}

/* Where replicas may lie there is one group: its partitions come and go with the entry that changes the topic, and nobody carries word of it. */
struct opened { struct buf op, confirms; /* struct topic_confirm */ bool opens; };

/* An entry opens one, or ends some. One that gets another's name ends that by itself (queue_topic.c). */
static void put_opened(void *arg, const struct topic_row *row, uint32_t group, bool open)
{
    struct opened *o = arg;
    struct topic_confirm c = {row->id, row->version, group, 0};
    if (o->op.len == 0 || open) {
        buf_clear(&o->op);
        queue_put_carried(&o->op, &(struct queue_head){.kind = open ? QUEUE_OP_OPEN : QUEUE_OP_DROP}, row, group);
        o->opens = open;
    } else if (!o->opens) {
        queue_put_drop(&o->op, row->id);
    }
    buf_append(&o->confirms, &c, sizeof c);
}

static void open_here(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct opened o = {0};
    topics_unconfirmed(queue_machine(g)->topics, UINT32_MAX, put_opened, &o);
    if (o.op.len > 0) {
        struct applied_op a = *e;
        a.id = SERVICE_QUEUE;
        a.op = buf_slice(&o.op);
        apply_queue(n, g, &a);
        for (size_t at = 0; at < o.confirms.len; at += sizeof(struct topic_confirm)) {
            struct topic_confirm c;
            memcpy(&c, o.confirms.ptr + at, sizeof c);
            c.dropped_end = queue_sm_dropped_end(queue_machine(g)->sm);
            topics_confirmed(queue_machine(g)->topics, &c);
        }
    }
    buf_fini(&o.op);
    buf_fini(&o.confirms);
}

void queue_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    g->changes++;
    if (directory_streams_own_entry(g, e)) {
        directory_streams_apply(n, g, e);
    } else if (compaction_owns_entry(g, e)) {
        compaction_apply(n, g, e);
    } else if (e->id == SERVICE_QUEUE) {
        apply_queue(n, g, e);
    } else if (e->id == SERVICE_TOPICS && queue_machine(g)->topics != NULL) {
        apply_topics(n, g, e);
        if (consensus_is_bft(n->opt.protocol)) {
            open_here(n, g, e);
        }
    } else {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
    }
}

static bool has_messages(const struct queue_result *r, slice_t reply)
{
    return r->kind == QUEUE_OP_CLAIM && reply.len > 0 && reply.ptr[0] == QUEUE_DONE;
}

static void deliver_results(struct node *n, struct node_group *g)
{
    struct queue_out *out = &queue_here(n)->out;
    for (uint32_t i = 0; i < out->n_results; i++) {
        const struct queue_result *r = &out->results[i];
        slice_t reply = slice_of(out->replies.ptr + r->reply_off, r->reply_len);
        if (r->kind == QUEUE_OP_CLAIM && queue_claim_applied(n, g, r)) {
            continue;
        }
        if (has_messages(r, reply)) {
            reply_with_deliveries(n, g, r, reply);
        } else {
            group_send_result(n, g, r->req, reply);
        }
    }
    out->n_results = 0;
    buf_clear(&out->replies);
}

/* The nodes of a consumer group's members hear of a new assignment at once; a lost word is made up for by their next JOIN. */
struct tell {
    struct node *n;
    struct peer_msg msg;
    uint64_t number;
};

static void tell_member(void *arg, const struct topic_member_info *m)
{
    struct tell *t = arg;
    if (m->node == t->n->opt.self) {
        return; /* its own replica has told it */
    }
    struct node_peer *p = requester_by_id(t->n, (node_id_t)m->node);
    if (p == NULL || !peer_linked(p)) {
        return;
    }
    if (p->last_broadcast != t->number) {
        p->last_broadcast = t->number;
        links_send(t->n, p, &t->msg);
    }
}

static void deliver_topics(struct node *n, struct node_group *g)
{
    struct topics_out *out = &queue_here(n)->topics_out;
    for (uint32_t i = 0; i < out->n_results; i++) {
        const struct topics_result *r = &out->results[i];
        group_send_result(n, g, r->req, slice_of(out->replies.ptr + r->reply_off, r->reply_len));
    }
    for (uint32_t i = 0; i < out->n_changed; i++) {
        const struct topics_changed *c = &out->changed[i];
        slice_t name = slice_of(out->names.ptr + c->group_off, c->group_len);
        doors_group_changed(n, c->topic, name, c->generation);
        if (group_leads(g) && g->may.reply) {
            struct tell t = {.n = n, .msg = {.kind = PEER_QUEUE_CHANGED}, .number = ++n->broadcasts};
            t.msg.u.queue_changed.topic = c->topic;
            t.msg.u.queue_changed.group = name;
            t.msg.u.queue_changed.generation = c->generation;
            topics_members(queue_machine(g)->topics, c->topic, name, tell_member, &t);
        }
    }
    topics_out_clear(out);
}

void queue_deliver(struct node *n, struct node_group *g)
{
    deliver_results(n, g);
    struct queue_out *out = &queue_here(n)->out;
    for (uint32_t i = 0; i < out->n_woken && group_queue(g)->n_parked > 0; i++) {
        queue_claims_wake(g, out->woken[i].topic, out->woken[i].partition, out->wakes_paused);
    }
    queue_claims_serve(n, g);
    for (uint32_t i = 0; i < out->n_woken && group_queue(g)->n_waiting_replies > 0; i++) {
        readers_wake(g, out->woken[i].topic);
    }
    if (group_queue(g)->n_waiting_replies > 0 && (out->n_woken > 0 || n->now_ms >= replies_deadline(group_queue(g)))) {
        replies_go_on(n, g);
    }
    queue_out_clear(out);
    if (queue_machine(g)->topics != NULL) {
        deliver_topics(n, g);
    }
    leader_entry_applied(g, &group_queue(g)->due);
    leader_entry_applied(g, &group_queue(g)->memory);
    leader_entry_applied(g, &group_queue(g)->eviction);
    leader_entry_applied(g, &group_queue(g)->adoption);
    leader_entry_applied(g, &group_queue(g)->topics_due);
    if (group_queue(g)->rewrites.index != 0) {
        compaction_continue(n, g);
    }
}

uint64_t queue_next_due_ms(const struct node_group *g)
{
    uint64_t at = group_queue(g)->due.index == 0 ? queue_sm_next_due_ms(queue_machine(g)->sm) : UINT64_MAX;
    uint64_t topics = queue_machine(g)->topics != NULL && group_queue(g)->topics_due.index == 0 ? topics_next_due_ms(queue_machine(g)->topics) : UINT64_MAX;
    return at < topics ? at : topics;
}

void queue_propose_due(struct node *n, struct node_group *g)
{
    struct group_queue *q = group_queue(g);
    const struct queue_machine *m = queue_machine(g);
    uint64_t now = group_duty_now(n, g);
    struct buf op = {0};
    directory_streams_continue(n, g);
    if (leader_entry_can_propose(n, g, &q->due) && queue_tick_due_ms(n, g) <= now && leader_entry_has_room(n, &q->due)) {
        buf_put_u8(&op, SERVICE_QUEUE);
        queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_TICK, .wall_ms = n->wall_ms});
        grace_put_horizon(n, g, &op);
        leader_entry_propose_burst(n, g, &q->due, buf_slice(&op), queue_tick_due_ms(n, g), LEADER_ENTRY_BURST);
        buf_clear(&op);
    }
    if (m->topics != NULL && leader_entry_can_propose(n, g, &q->topics_due) && topics_tick_due_ms(n, g) <= now && leader_entry_has_room(n, &q->topics_due)) {
        buf_put_u8(&op, SERVICE_TOPICS);
        topic_put_head(&op, &(struct topic_head){.kind = TOPIC_OP_TICK});
        grace_put_horizon(n, g, &op);
        leader_entry_propose(n, g, &q->topics_due, buf_slice(&op));
    }
    buf_fini(&op);
}

static struct outbox_state *topics_carried(const struct node *n) { return &queue_here(n)->topics; }
static bool is_done(slice_t result) { return result.ptr[0] == QUEUE_DONE; }

static void put_confirm(struct node *n, struct request *r, const struct outbox_item *c, slice_t result)
{
    uint64_t dropped_end = result.len > sizeof dropped_end ? le64_get(result.ptr + 1) : 0;
    buf_put_u8(&r->payload, SERVICE_TOPICS);
    topic_put_head(&r->payload, &(struct topic_head){.kind = TOPIC_OP_CONFIRM, .req = request_id_of(n, r), .low = request_low(n, topics_group(n), false)});
    topic_put_confirm(&r->payload, &(struct topic_confirm){.topic = c->id, .version = c->version, .group = c->group, .dropped_end = dropped_end});
}

static const struct outbox_ops TOPICS_CARRIED = {.service = SERVICE_QUEUE, .interval_ms = 50, .is_ack = is_done, .confirm = put_confirm, .state = topics_carried};

static void carry(void *arg, const struct topic_row *row, uint32_t group, bool open)
{
    struct node *n = arg;
    if (group >= n->opt.groups) {
        return;
    }
    struct request *r = outbox_add(n, &TOPICS_CARRIED, group, row->id, row->version);
    struct queue_head h = {.kind = open ? QUEUE_OP_OPEN : QUEUE_OP_DROP, .req = request_id_of(n, r), .low = request_low(n, group, false),
                           .wall_ms = n->wall_ms};
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_put_carried(&r->payload, &h, row, group);
    request_submit(n, r);
}

/* The row must not be looked at while requests are made of it: submitting one may apply nothing, but answers may come at once. */
void queue_carry_duty(struct node *n, struct node_group *g)
{
    if (queue_machine(g)->topics != NULL && outbox_begin_round(n, g, &TOPICS_CARRIED)) {
        topics_unconfirmed(queue_machine(g)->topics, CARRY_MAX, carry, n);
    }
}
