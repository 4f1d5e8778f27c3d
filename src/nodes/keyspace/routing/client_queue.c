/* Implements the client queues (client_queue.h), and builds batches from them. batch_results.c handles the replies. */
#include "nodes/keyspace/routing/client_queue_internal.h"

#include "nodes/cache_node/doors/gateway_tracking.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/keyspace/routing/predictions.h"
#include "nodes/keyspace/routing/poll_history.h"
#include "utils/alloc.h"

#include <stdlib.h>
#include <string.h>

/* --- Queues */

static bool is_busy(const struct client_queue *q)
{
    return !send_order_is_idle(&q->order) || !list_empty(&q->barriers);
}

bool client_queue_is_busy(const struct conn *c)
{
    return cache_conn(c)->queue != NULL && is_busy(cache_conn(c)->queue);
}

static void free_queue(struct client_queue *take_q)
{
    list_remove(&take_q->link);
    buf_fini(&take_q->senders);
    buf_fini(&take_q->keys_read);
    buf_fini(&take_q->handed_back_result);
    free(take_q->set.lasts);
    free(take_q);
}

static void free_if_abandoned(struct client_queue *q)
{
    if (q->conn == 0 && !q->is_shared && !is_busy(q)) {
        free_queue(q);
    }
}

void client_queue_leave(struct conn *c)
{
    struct client_queue *q = cache_conn(c)->queue;
    if (q != NULL) {
        cache_conn(c)->queue = NULL;
        q->conn = 0;
        (q->awaits_handler ? hand_back_end : free_if_abandoned)(q);
    }
}

static inline bool is_behind_barrier(const struct client_queue *q, const struct pending_unit *u)
{
    if (list_empty(&q->barriers)) {
        return false;
    }
    const struct queue_barrier *b = CONTAINER_OF(q->barriers.next, struct queue_barrier, link);
    /* The other keys of the barrier's own command may be queued after it. */
    return u->item.number >= b->first_unit &&
           (!has_ask(&u->route) || cache_ask_find(cache_doors(q->n), u->route.cookie)->slot > b->slot);
}

static bool needs_entry(const struct unit_route *route)
{
    return (!route->reads_only && !route->skips_log) || route->needs_log;
}

static void make_ready(struct client_queue *q)
{
    struct engine_node *e = engine_node(q->n);
    bool joins = q->order.in_flight > 0;
    if (list_empty(&q->ready) && !q->stalled && !list_empty(&q->order.waiting) && (!joins || overlap_may_join(q)) &&
        !is_behind_barrier(q, first_unit(&q->order.waiting))) {
        const struct unit_route *route = &first_unit(&q->order.waiting)->route;
        bool reads = joins ? q->set.class == CLASS_READS : !cache_here(q->n)->is_bft && !needs_entry(route);
        list_push_back(reads ? &e->ready_reads : &e->ready, &q->ready);
        /* The pacer waits for clients that it has seen before, and must not count the node itself as one. */
        bool paced =
            !cache_here(q->n)->is_bft && !reads && node_disk_is_quick(q->n) && (route->done == NULL || route->paced);
        pacer_on_done(&e->pacer, q->wave, 1); /* The pacer counts each client in only one wave. */
        q->wave = paced ? pacer_add(&e->pacer, route->paced ? route->client : q->conn, q->n->now_ms) : 0;
        e->offered = false;
    }
}

static struct client_queue *queue_of(struct node *n, conn_id_t id)
{
    struct conn *c = conn_find(n, id);
    if (c != NULL && cache_conn(c)->queue != NULL) {
        return cache_conn(c)->queue;
    }
    struct client_queue *q = xcalloc(1, sizeof *q);
    q->n = n;
    list_init(&q->ready);
    send_order_init(&q->order);
    list_init(&q->fetching);
    list_init(&q->barriers);
    list_push_back(&engine_node(n)->queues, &q->link);
    if (c != NULL) {
        q->conn = id;
        cache_conn(c)->queue = q;
    }
    return q;
}

/* Small units are allocated in one size and reused. Hundreds of them are freed together, which is more than malloc's
 * fast path holds. */
enum { SMALL_UNIT_BYTES = 192, SPARE_UNITS_MAX = 2048 };

struct pending_unit *pending_unit_new(struct client_queue *q, const struct unit *unit, const struct unit_route *route)
{
    struct engine_node *e = engine_node(q->n);
    size_t len = unit_size(unit), bytes = len + route->omitted_scripts.len;
    struct pending_unit *u;
    if (bytes <= SMALL_UNIT_BYTES && e->n_spare_units > 0) {
        u = first_unit(&e->spare_units);
        list_remove(&u->item.link);
        e->n_spare_units--;
    } else {
        u = xmalloc(sizeof *u + (bytes > SMALL_UNIT_BYTES ? bytes : SMALL_UNIT_BYTES));
    }
    u->queue = q;
    u->route = *route;
    u->len = len;
    u->handed_back = false;
    q->expected_writes += route->expects_write;
    /* The units that must share their batch with others, or with a cached copy's state, always fit an entry. */
    u->is_large = bound_reached(q->n->opt.bounds, BOUND_WHOLE_UNIT_BYTES, len) &&
                  !(unit->flags & (UNIT_LINE | UNIT_CONTINUES)) && route->followers == 0 && route->request == NULL &&
                  (route->done == NULL || (q->is_shared && len > LIMIT_VALUE_BYTES));
    if (u->is_large) {
        q->n->doors->large_unit_bytes += len;
    }
    unit_write(u->bytes, unit);
    if (route->omitted_scripts.len > 0) {
        memcpy(u->bytes + len, route->omitted_scripts.ptr, route->omitted_scripts.len);
    }
    u->route.omitted_scripts.ptr = u->bytes + len;
    return u;
}

void pending_unit_free(struct pending_unit *take_u)
{
    struct engine_node *e = engine_node(take_u->queue->n);
    take_u->queue->expected_writes -= take_u->route.expects_write;
    if (take_u->is_large) {
        take_u->queue->n->doors->large_unit_bytes -= take_u->len;
    }
    if (take_u->len + take_u->route.omitted_scripts.len <= SMALL_UNIT_BYTES && e->n_spare_units < SPARE_UNITS_MAX) {
        take_u->route.request = NULL;
        list_push_front(&e->spare_units, &take_u->item.link);
        e->n_spare_units++;
    } else {
        free(take_u);
    }
}

/* Decides whether a write that may change nothing is first tried outside the log. */
static void choose_path(struct pending_unit *u, const struct unit *unit)
{
    struct client_queue *q = u->queue;
    struct node *n = q->n;
    struct unit_route *route = &u->route;
    bool is_script = unit->flags & UNIT_SCRIPTS;
    /* A unit that follows a waiting write shares its entry in any case. Outside the log, a script would also have to
     * wait for the writes in flight, and hold up all later commands of its connection meanwhile. */
    bool follows_write = (!list_empty(&q->order.waiting) &&
                          needs_entry(&CONTAINER_OF(q->order.waiting.prev, struct pending_unit, item.link)->route)) ||
                         (is_script && q->expected_writes > 0 && q->set.group == route->group);
    route->poll = n->opt.is_gateway && !route->may_hand_back ? poll_signature(n, unit) : 0;
    route->skips_log = false;
    if (follows_write && !is_script) {
        return; /* The prediction would execute the command. */
    }
    if ((route->may_hand_back ? predict_empty_poll : predict_no_change)(n, route->group, unit) ||
        (route->poll != 0 && poll_history_predicts(n, route->poll))) {
        route->skips_log = !follows_write;
    } else {
        expect_write(u);
    }
}

static inline void add_unit(struct node *n, struct client_queue *q, const struct unit *unit,
                            const struct unit_route *route)
{
    struct pending_unit *u = pending_unit_new(q, unit, route);
    if (route->skips_log && !route->reads_only && !u->is_large) {
        choose_path(u, unit);
    } else {
        u->route.skips_log = false;
        if (needs_entry(&u->route)) {
            expect_write(u);
        }
    }
    q->progress_ms = is_busy(q) ? q->progress_ms : n->now_ms;
    if (route->goes_first) {
        u->item.number = 0;
        list_push_front(&q->order.waiting, &u->item.link);
    } else {
        send_order_add(&q->order, &u->item);
    }
    change_work(q, (int64_t)unit_work(u));
    if (has_ask(route)) {
        cache_ask_set_work(n, cache_ask_find(cache_doors(n), route->cookie), 0);
    }
    make_ready(q);
}

void client_queue_add(struct node *n, conn_id_t conn, const struct unit *unit, const struct unit_route *route)
{
    /* A declared key is invalidated before it is known to change, which NOLOOP could not hide from its client. */
    const struct conn *c = cache_doors(n)->n_tracking > 0 ? conn_find(n, conn) : NULL;
    struct unit sent = *unit;
    if (c != NULL && cache_conn(c)->track_noloop && !n->opt.cache_back && !(unit->flags & UNIT_LINE)) {
        sent.keys = SLICE_NONE;
    }
    if (unit->flags & UNIT_TRACKED && n->opt.is_gateway) {
        change_feed_want(n, route->group);
    }
    struct client_queue *q = queue_of(n, conn);
    if (unit->flags & (UNIT_SCRIPTS | UNIT_TRANSACTION) || (!route->reads_only && !(unit->flags & UNIT_LINE))) {
        client_queue_note_sender(q);
    }
    add_unit(n, q, &sent, route);
}

void client_queue_add_shared(struct node *n, const struct unit *unit, const struct unit_route *route)
{
    struct client_queue **shared = &engine_group(n, route->group)->shared_queue;
    if (*shared == NULL) {
        *shared = queue_of(n, 0);
        (*shared)->is_shared = true;
    }
    add_unit(n, *shared, unit, route);
}

void client_queue_add_barrier(struct node *n, conn_id_t conn, uint64_t slot, struct queue_barrier *b)
{
    struct client_queue *q = queue_of(n, conn);
    *b = (struct queue_barrier){.queue = q, .slot = slot, .first_unit = q->order.added};
    list_push_back(&q->barriers, &b->link);
}

void client_queue_remove_barrier(struct queue_barrier *b)
{
    struct client_queue *q = b->queue;
    if (q != NULL) {
        b->queue = NULL;
        list_remove(&b->link);
        make_ready(q);
        free_if_abandoned(q);
    }
}

void client_queue_add_handover(struct node *n, slice_t op, slice_t declared_keys, const struct unit_route *route)
{
    struct buf step = {0};
    step_put_handover(&step, op);
    client_queue_add(n, 0, &(struct unit){.keys = declared_keys, .steps = buf_slice(&step)}, route);
    buf_fini(&step);
}

bool client_queues_will_write(const struct node *n, uint32_t group)
{
    list_each (it, &engine_node(n)->ready) {
        const struct unit_route *route =
            &first_unit(&CONTAINER_OF(it, struct client_queue, ready)->order.waiting)->route;
        if (route->group == group && !route->reads_only) {
            return true;
        }
    }
    return false;
}

/* --- Clients that do not read their replies */

void client_queue_set_stalled(struct client_queue *q, bool stalled)
{
    struct conn *c = conn_find(q->n, q->conn);
    int64_t work = stalled ? (int64_t)q->work : -(int64_t)q->work;
    q->n->pending_work -= (uint64_t)work;
    q->stalled = stalled;
    if (c != NULL) {
        int64_t bytes = (int64_t)q->work * WORK_UNIT_BYTES;
        conn_holds_long(q->n, c, stalled ? bytes : -(int64_t)cache_conn(c)->stalled_bytes);
        cache_conn(c)->stalled_bytes = stalled ? (uint64_t)bytes : 0;
    }
}

static void resume_queue(struct node *n, struct deferred_reply *take_d)
{
    struct client_queue *q = CONTAINER_OF(take_d, struct client_queue, resume);
    client_queue_set_stalled(q, false);
    q->progress_ms = n->now_ms;
    make_ready(q);
}

/* Holds the queue back if the client has too much unread output for the reply to its first unit. */
static void stall_if_full(struct client_queue *q)
{
    struct conn *c = conn_find(q->n, q->conn);
    const struct unit_route *route = &first_unit(&q->order.waiting)->route;
    const struct cache_ask *ask = has_ask(route) ? cache_ask_find(cache_doors(q->n), route->cookie) : NULL;
    if (c == NULL || conn_has_room(c) || (ask != NULL && (ask->join != NULL || ask->since != 0))) {
        return;
    }
    uint64_t slot = ask != NULL ? ask->slot : slot_of_route(route);
    /* Reads that their cached copies redirect arrive in any order, so an earlier one may be queued after this one. */
    if (slot >= cache_conn(c)->lines_end && !conn_can_reply_now(q->n, c, slot, false, q->n->doors->large_min)) {
        client_queue_set_stalled(q, true);
        q->resume = (struct deferred_reply){.make = resume_queue, .discard = resume_queue};
        conn_defer(q->n, c, slot, false, &q->resume);
    }
}

void client_queue_unit_landed(struct client_queue *q)
{
    if (!send_order_land(&q->order)) {
        return;
    }
    /* A queue that was about to join its set is in a wave that may not have left yet. */
    pacer_on_done(&engine_node(q->n)->pacer, list_empty(&q->ready) ? q->wave : 0, 1);
    list_remove(&q->ready);
    q->wave = 0;
    if (hand_back_begin(q)) {
        return;
    }
    if (!list_empty(&q->order.waiting)) {
        stall_if_full(q);
    }
    make_ready(q);
    free_if_abandoned(q);
}

/* --- Batches */

static bool goes_alone(const struct pending_unit *u)
{
    return u->route.alone || u->is_large;
}

/* Returns the batch that takes a unit, or NULL if the unit must wait because its client has units in a full batch. */
static struct open_batch *batch_for(struct node *n, const struct pending_unit *u, enum batch_class class,
                                    bool has_guard, struct list *all)
{
    struct open_batch **filling = &engine_group(n, u->route.group)->filling[class], *b = *filling;
    if (b != NULL && !goes_alone(u) && b->n + has_guard + u->route.followers < LIMIT_BATCH_UNITS &&
        (u->bytes[0] & UNIT_CONTINUES || !bound_reached(n->opt.bounds, BOUND_BATCH_BYTES, b->bytes + u->len))) {
        return b;
    }
    if (u->queue->order.in_flight > 0 && (b != NULL || goes_alone(u))) {
        if (b != NULL) {
            b->is_full = true;
        }
        return NULL;
    }
    b = xmalloc(sizeof *b);
    *b = (struct open_batch){.group = u->route.group, .class = class, .flags = BATCH_FREES, .began_ms = n->now_ms};
    b->flags |= class == CLASS_AWAITS_BUDGET ? BATCH_AWAITS_BUDGET : 0;
    if (class == CLASS_READS) {
        b->flags |= BATCH_MAY_USE_LEASE;
        node_stay_awake(n); /* The reply does not depend on this node's disk. */
    }
    list_init(&b->units);
    list_push_back(all, &b->link);
    *filling = goes_alone(u) ? *filling : b;
    return b;
}

static bool needs_space(const struct unit_route *route)
{
    return (!route->reads_only && !route->frees) || route->needs_log;
}

/* Returns how many of the queue's first units may be in flight with each other and with those that are, and sets *class
 * for their batches. */
static uint32_t sendable_units(struct client_queue *q, enum batch_class *class)
{
    const struct unit_route *first = &first_unit(&q->order.waiting)->route;
    bool joins = q->order.in_flight > 0, writes = false;
    uint32_t group = joins ? q->set.group : first->group;
    enum unit_order order = joins ? q->set.order : first->order;
    bool apart = q->refused && !needs_space(first);
    bool alone = goes_alone(first_unit(&q->order.waiting));
    uint32_t count = 0;
    if (q->single_sends > 0) {
        q->single_sends--;
        alone |= first->order == ORDER_STRICT;
    }
    list_each (it, &q->order.waiting) {
        const struct pending_unit *u = CONTAINER_OF(it, struct pending_unit, item.link);
        const struct unit_route *route = &u->route;
        group = route->group == group ? group : UINT32_MAX;
        order = route->order == order ? order : ORDER_STRICT;
        bool conflicts = (group == UINT32_MAX && order == ORDER_STRICT) || (joins && !unit_may_overlap(u));
        bool differs = apart && (needs_space(route) || route->reads_only != first->reads_only);
        if (conflicts || (count > 0 && (alone || differs || is_behind_barrier(q, u)))) {
            break;
        }
        writes |= needs_entry(route);
        count++;
    }
    *class = q->awaits_budget ? CLASS_AWAITS_BUDGET : !writes ? CLASS_READS : apart ? CLASS_FREES : CLASS_WRITES;
    q->awaits_budget = q->refused = false;
    return count;
}

/* Moves a queue's first unit into a batch, behind a guard if `after` is not 0. */
static inline void take_unit(struct client_queue *q, struct open_batch *b, uint64_t after)
{
    struct pending_unit *u = first_unit(&q->order.waiting);
    bool follows = b->n > 0 && CONTAINER_OF(b->units.prev, struct pending_unit, item.link)->queue == q;
    u->bytes[0] = (uint8_t)((u->bytes[0] & ~UNIT_NEW_CLIENT) | (follows ? 0 : UNIT_NEW_CLIENT));
    u->after = after;
    if (after != 0) {
        overlap_last_batch(q, b->group)->seq = 0;
        b->n++;
    }
    b->flags |= (u->bytes[0] & UNIT_SCRIPTS ? BATCH_SCRIPTS : 0) | (u->route.service_ops ? BATCH_SERVICE_OPS : 0);
    b->flags &= u->route.frees ? UINT8_MAX : (uint8_t)~BATCH_FREES;
    b->bytes += u->len;
    b->n++;
    q->set.group = q->order.in_flight == 0 || q->set.group == b->group ? b->group : UINT32_MAX;
    q->set.order = q->order.in_flight == 0 || q->set.order == u->route.order ? u->route.order : ORDER_STRICT;
    q->order.is_open &= unit_may_overlap(u);
    send_order_take(&q->order, &u->item);
    list_push_back(&b->units, &u->item.link);
    change_work(q, -(int64_t)unit_work(u));
}

/* Moves a ready queue's first units into batches, unless they are a long pipeline for which there is no `room`. */
static void take_units(struct client_queue *q, struct list *all, int64_t *room)
{
    if (q->is_cut) {
        client_queue_fail_waiting(q);
        return;
    }
    bool is_long = q->work >= LONG_PIPELINE_UNITS && !q->is_shared;
    if (is_long && long_pipeline_must_wait(q, room)) {
        return;
    }
    list_remove(&q->ready);
    bool joins = q->order.in_flight > 0;
    if (joins && !overlap_may_join(q)) {
        return;
    }
    enum batch_class class;
    uint32_t left = sendable_units(q, &class);
    if (!joins) {
        overlap_begin_set(q, class);
    } else if (class != q->set.class) {
        return; /* A resent read must not see a later write, and a read is answered sooner outside the log. */
    }
    q->passed_over = true;
    for (; left > 0; left--) {
        const struct pending_unit *u = first_unit(&q->order.waiting);
        uint64_t after = joins ? overlap_predecessor(q, u->route.group) : 0;
        struct open_batch *b = batch_for(q->n, u, class, after != 0, all);
        if (b == NULL) {
            return;
        }
        take_unit(q, b, after);
        b->long_units += is_long && class != CLASS_READS;
        *room -= is_long;
    }
}

struct request *batch_request_new(struct node *n, uint32_t group, enum request_kind kind, uint8_t flags,
                                  request_done_fn done)
{
    struct request *r = request_new(n, group, kind, false, done);
    struct batch head = {request_id_of(n, r), request_low(n, group, false), n->wall_ms, flags, SLICE_NONE};
    r->metric = kind == REQUEST_READ ? METRIC_REQUEST_READ : METRIC_REQUEST_WRITE;
    buf_put_u8(&r->payload, SERVICE_ENGINE);
    batch_put_head(&r->payload, &head);
    return r;
}

static void batch_done(struct node *n, struct request *r, struct reply a)
{
    batch_finish(n, (struct open_batch *)(uintptr_t)r->arg, a, r->tries > 0);
}

static void track_writes(struct node *n, struct open_batch *b, struct request_id request)
{
    uint32_t client = 0;
    list_each (it, &b->units) {
        const struct pending_unit *u = CONTAINER_OF(it, struct pending_unit, item.link);
        if (u->bytes[0] & UNIT_NEW_CLIENT) {
            uint64_t cause = write_cause(request, ++client);
            track_write_sent(n, u->queue->conn, cause);
            buf_put_u64(&b->tracked_writes, u->queue->conn);
            buf_put_u64(&b->tracked_writes, cause);
        }
    }
}

static void submit_batch(struct node *n, struct open_batch *b)
{
    list_remove(&b->link);
    list_push_back(&engine_node(n)->batches, &b->link);
    if (first_unit(&b->units)->is_large) {
        unit_upload_add(n, b);
        return;
    }
    struct request *r =
        batch_request_new(n, b->group, b->class == CLASS_READS ? REQUEST_READ : REQUEST_WRITE, b->flags, batch_done);
    r->arg = (uintptr_t)b;
    r->items = b->n;
    buf_reserve(&r->payload, b->bytes + b->n * sizeof(uint32_t));
    list_each (it, &b->units) {
        const struct pending_unit *u = CONTAINER_OF(it, struct pending_unit, item.link);
        if (u->bytes[0] & UNIT_NEW_CLIENT && u->queue->order.is_open) {
            overlap_last_batch(u->queue, b->group)->seq = r->seq;
        }
        if (u->after != 0) {
            guard_put(&r->payload, u->after);
        }
        buf_put_bytes(&r->payload, slice_of(u->bytes, u->len));
        if (u->after != 0) {
            r->payload.ptr[r->payload.len - u->len] &= (uint8_t)~UNIT_NEW_CLIENT; /* The guard has this flag. */
        }
    }
    if (b->class != CLASS_READS && cache_doors(n)->n_tracking > 0) {
        track_writes(n, b, request_id_of(n, r));
    }
    if (b->is_full) {
        make_ready(CONTAINER_OF(b->units.prev, struct pending_unit, item.link)->queue); /* It may send another. */
    }
    request_submit(n, r);
}

static void take_ready_queues(struct list *ready, struct list *all, int64_t room)
{
    /* One client can use up a batch's budget. Those that were behind it go first, or they would be deferred again. */
    list_each_safe (it, ready) {
        struct client_queue *q = CONTAINER_OF(it, struct client_queue, ready);
        if (q->passed_over) {
            take_units(q, all, &room);
        }
    }
    list_each_safe (it, ready) {
        struct client_queue *q = CONTAINER_OF(it, struct client_queue, ready);
        if (!q->passed_over) {
            take_units(q, all, &room);
        }
    }
}

bool client_queues_flush(struct node *n)
{
    struct engine_node *e = engine_node(n);
    struct list all;
    e->offered = true;
    list_init(&all);
    take_ready_queues(&e->ready_reads, &all, INT64_MAX);
    if (!list_empty(&e->ready) && pacer_try_flush(&e->pacer, n->opt.bounds, n->now_ms)) {
        take_ready_queues(&e->ready, &all, long_pipelines_room(n));
    }
    if (list_empty(&all)) {
        return false;
    }
    /* A request may fail at once and make queues ready again, so all batches are closed before the first is sent. */
    list_each (it, &all) {
        const struct open_batch *b = CONTAINER_OF(it, struct open_batch, link);
        engine_group(n, b->group)->filling[b->class] = NULL;
    }
    while (!list_empty(&all)) {
        submit_batch(n, CONTAINER_OF(all.next, struct open_batch, link));
    }
    return true;
}

/* --- The node */

void client_queues_open(struct node *n)
{
    struct engine_node *e = engine_node(n);
    list_init(&e->queues);
    list_init(&e->ready);
    list_init(&e->ready_reads);
    list_init(&e->batches);
    list_init(&e->spare_units);
}

static void free_units(struct list *units)
{
    list_each_safe (it, units) {
        struct pending_unit *u = CONTAINER_OF(it, struct pending_unit, item.link);
        if (u->route.request != NULL) {
            request_free_detached(u->queue->n, u->route.request);
        }
        free(u);
    }
}

void client_queues_close(struct node *n)
{
    struct engine_node *e = engine_node(n);
    list_each_safe (it, &e->batches) {
        struct open_batch *b = CONTAINER_OF(it, struct open_batch, link);
        free_units(&b->units);
        buf_fini(&b->tracked_writes);
        free(b);
    }
    list_each_safe (it, &e->queues) {
        struct client_queue *q = CONTAINER_OF(it, struct client_queue, link);
        free_units(&q->order.waiting);
        free_units(&q->order.returned);
        free_units(&q->fetching);
        free_queue(q);
    }
    for (uint32_t group = 0; group < n->opt.groups; group++) {
        buf_fini(&engine_group(n, group)->upload.error);
        buf_fini(&engine_group(n, group)->proposed_uploads);
    }
    free_units(&e->spare_units);
    buf_fini(&e->keys);
    buf_fini(&e->steps);
    buf_fini(&e->line_op);
    buf_fini(&e->scratch);
    buf_fini(&e->prediction);
    free(e->polls);
}

uint64_t client_queues_deadline(const struct node *n)
{
    const struct engine_node *e = engine_node(n);
    if (!list_empty(&e->ready_reads) || (!list_empty(&e->ready) && !e->offered)) {
        return n->now_ms;
    }
    if (list_empty(&e->ready)) {
        return UINT64_MAX;
    }
    uint64_t wave_ms = pacer_deadline_ms(&e->pacer);
    return wave_ms != UINT64_MAX ? wave_ms : n->now_ms + 1; /* Without a wave, long pipelines wait for their turn. */
}
