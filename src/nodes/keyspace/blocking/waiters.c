/* Keeps the waiters of blocking pops at a group's leader, and proposes a pop for each element, oldest waiter first
 * (docs/internals/blocking.md, "Waiting pops"). Under PBFT every node does this for its own clients, and the waiters of
 * other nodes, called foreign, only hold places in its queues. */
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/base_node/routing/full_disk.h"
#include "nodes/keyspace/blocking/waiter_table.h"

#include "nodes/base_node/reads.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/blocking/foreign_waiters.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/commands/blocking/attached_pops.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/replicated/engine/admission_rule.h"
#include "nodes/replicated/engine/request_memory.h"
#include "nodes/service_calls.h"
#include "utils/errors.h"
#include "utils/mutant.h"

/* Under PBFT, an element is left this long to an older waiter of another node, which may be faulty. A node that does
 * not take it is ignored for IGNORE_MS, so that it cannot delay every pop. */
enum { DEFER_MS = 500, IGNORE_MS = 5000 };

static bool has_waiters(const struct node *n)
{
    const struct waiters *all = waiters_of(n); /* This is NULL while the log is replayed at start-up. */
    return all != NULL && all->keys.count > 0;
}

/* --- Keys */

/* What a key holds on this node's replica. Only lists and sorted sets have a count. */
struct contents {
    enum key_type type;
    uint64_t count;
};

static struct contents contents_of(struct node *n, const struct waited_key *key)
{
    static const struct command PEEK = {.name = "PEEK", .flags = CMD_READ, .traits = TRAIT_NO_TOUCH};
    struct node_group *g = &n->groups[key->group];
    struct cache_item item;
    struct store_position position;
    /* An unapplied entry may still prevent an expiry after the last applied one. Such a key counts as present, and the
     * pop's own entry decides whether it has expired. */
    bool expiry_is_final = !consensus_is_bft(n->opt.protocol) && reads_unapplied_index(g) == 0;
    uint64_t now_ms = expiry_is_final ? group_clock_read_ms(n, g) : g->applied_time;
    cache_sm_read(cache_machine(g), waited_key_name(key), now_ms, &item, &position);
    struct contents contents = {item.exists ? KEY_STRING + item.type : KEY_ABSENT, 0};
    if (contents.type == KEY_LIST || contents.type == KEY_ZSET) {
        struct buf error = {0};
        struct node_execution e;
        struct execution *x = node_execution_open(&e, n, g, now_ms);
        x->current.work_left = INT32_MAX;
        struct command_context c = {.cmd = &PEEK, .reply = &error, .now_ms = now_ms, .run = x};
        struct collection col;
        contents.count =
            collection_open_read(&c, waited_key_name(key), contents.type, &col) ? collection_count(&col) : 0;
        node_execution_close(&e);
        buf_fini(&error);
    }
    return contents;
}

/* Returns true if the waiter is a worker, and must get no new job from the key. */
static bool is_withheld(struct node *n, const struct waiter *w, const struct waited_key *key)
{
    const struct node_group *g = &n->groups[key->group];
    return w->of_worker && (full_disk_rations(n, g) || database_withholds_jobs(cache_machine(g), recorded_levels(g),
                                                                               database_of(waited_key_name(key))));
}

/* Returns the type of the first of the waiter's keys that exists, or KEY_ABSENT. */
static enum key_type first_type(struct node *n, const struct waiter *w)
{
    enum key_type type = KEY_ABSENT;
    for (uint32_t i = 0; i < w->n_places && type == KEY_ABSENT; i++) {
        type = contents_of(n, w->places[i].key).type;
    }
    return type;
}

/* --- Ending a wait */

static void add_to_ending(struct waiters *all, struct waiter *w)
{
    if (list_empty(&w->ending)) {
        list_push_back(&all->ending, &w->ending);
    }
}

static void drop_waiter(struct node *n, struct waiter *w)
{
    if (w->foreign) {
        foreign_waiter_remove(n, w);
        return;
    }
    if (!w->dropped) {
        foreign_waiters_announce_end(n, w);
    }
    w->dropped = true;
    if (w->serving || waiter_is_attached(n, w)) {
        add_to_ending(waiters_of(n), w);
    } else {
        waiter_table_remove(waiters_of(n), w);
    }
}

/* Drops a waiter, and makes its node send WAIT again. */
static void send_back(struct node *n, struct waiter *w)
{
    struct buf reply = {0};
    if (!w->dropped && !w->foreign) {
        pop_result_put(&reply, &(struct pop_result){.outcome = POP_AGAIN});
        reads_answer(n, w->seq, w->from, reply_result(buf_slice(&reply)));
    }
    drop_waiter(n, w);
    buf_fini(&reply);
}

static bool has_been_served(const struct waiter *w)
{
    return w->outcome == POP_TAKEN || w->outcome == POP_FAILED;
}

/* Records the reply to the waiter's request, which reveals the entry `reveals`. Several pops for one waiter can be in
 * flight. Elements replace any other result, and of two handovers only the newer can still exist. */
static void set_result(struct node *n, struct waiter *w, const struct pop_result *result, uint64_t reveals)
{
    bool replaces = result->outcome == POP_TAKEN    ? w->outcome != POP_TAKEN || result->index >= w->handover_index
                    : result->outcome == POP_FAILED ? !has_been_served(w)
                                                    : w->outcome == POP_AGAIN || (!has_been_served(w) && reveals == 0);
    if (replaces) {
        w->outcome = result->outcome;
        w->handover_index = result->index;
        w->reveals = reveals;
        buf_clear(&w->result);
        pop_result_put(&w->result, result);
    }
    add_to_ending(waiters_of(n), w);
}

/* Returns true if a waiter in waiters.ending can be answered or freed. Attached pops do not delay a reply with
 * elements: they precede its confirmation in the log, so they find its handover. */
static bool may_end(struct node *n, const struct waiter *w)
{
    if (w->serving || (waiter_is_attached(n, w) && (w->dropped || w->outcome != POP_TAKEN))) {
        return false;
    }
    return w->dropped || settled_covers(&n->groups[w->group], w->reveals);
}

static void end_if_possible(struct node *n, struct waiter *w)
{
    if (!may_end(n, w)) {
        return;
    }
    if (!w->dropped) {
        w->answered = true;
        reads_answer(n, w->seq, w->from, reply_result(buf_slice(&w->result)));
    }
    drop_waiter(n, w);
}

void waiters_send_results(struct node *n)
{
    struct waiters *all = waiters_of(n);
    struct list due;
    list_init(&due);
    /* Answering a client of this node can free other waiters, so the list cannot be walked in place. */
    list_each_safe (it, &all->ending) {
        if (may_end(n, CONTAINER_OF(it, struct waiter, ending))) {
            list_remove(it);
            list_push_back(&due, it);
        }
    }
    while (!list_empty(&due)) {
        struct waiter *w = CONTAINER_OF(due.next, struct waiter, ending);
        list_remove(&w->ending);
        add_to_ending(all, w);
        end_if_possible(n, w);
    }
}

/* --- Serving */

static void pop_done(struct node *n, void *arg, struct reply a)
{
    struct waiter *w = arg;
    struct pop_result result = {.outcome = POP_AGAIN};
    enum error_word word;
    bool executed = a.kind == REPLY_RESULT && pop_result_decode(a.bytes, &result);
    if (!executed) {
        bool lasting = a.kind == REPLY_REFUSED && error_find(a.bytes, &word) && word != ERROR_LOADING &&
                       word != ERROR_NOQUORUM && word != ERROR_BUSY;
        result = lasting ? (struct pop_result){.outcome = POP_FAILED, .reply = a.bytes}
                         : (struct pop_result){.outcome = POP_AGAIN};
    }
    if (w->source != NULL) {
        w->source->claimed -= w->claimed;
    }
    w->source = NULL;
    /* If a repeated WAIT no longer finds its handover, the client may already have its reply. Its node decides
     * whether to wait again, because a waiter without a client would pop a second element. */
    bool must_ask_again = result.outcome == POP_AGAIN && (!executed || w->probes);
    w->serving = w->probes = false;
    waiter_mark_keys(waiters_of(n), w);
    if (w->dropped || must_ask_again) {
        send_back(n, w);
    } else if (result.outcome != POP_AGAIN) {
        set_result(n, w, &result, 0);
        end_if_possible(n, w);
    } else if (w->outcome == POP_AGAIN) {
        reads_report_waiting(n, w->seq, w->from); /* Another client was first, and the waiter keeps its place. */
    }
}

void waiters_pops_executed(struct node *n, slice_t executed)
{
    struct executed_pop pop;
    for (struct reader r = reader_of(executed); has_waiters(n) && executed_pop_next(&r, &pop);) {
        struct waiter *w = waiter_table_find(n, pop.id);
        struct pop_result result;
        if (w == NULL || !pop_result_decode(pop.result, &result)) {
            continue;
        }
        if (!w->dropped) {
            set_result(n, w, &result, result.index);
        } else if (w->answered && result.outcome == POP_TAKEN) {
            /* FLUSHDB has deleted the handover that would have prevented a second pop. */
            receipts_return(n, &(struct pop_receipt){w->group, w->id, result.index}, buf_slice(&w->declared_keys));
        }
    }
}

static void queue_pop(struct node *n, struct waiter *w, uint8_t flags)
{
    struct buf *op = &waiters_of(n)->scratch;
    uint64_t term = consensus_is_bft(n->opt.protocol) ? 0 : n->groups[w->group].term;
    buf_clear(op);
    /* The successors of a pop that has waited must not overtake the waiters that arrived meanwhile. */
    flags |= list_empty(&w->arrived) ? w->flags % POP_SUCCESSOR : w->flags;
    handover_put_pop(op, w->id, term, flags, w->command);
    w->serving = true;
    w->probes = flags & POP_TAKE_NOTHING;
    client_queue_add_handover(
        n, buf_slice(op), buf_slice(&w->declared_keys),
        &(struct unit_route){
            .group = w->group, .frees = !w->moves, .paced = true, .client = w->client, .done = pop_done, .arg = w});
}

/* Proposes a pop for the sake of its WRONGTYPE error. The key may have elements by then. If older waiters have a right
 * to those, the pop takes nothing, and the waiter starts again. */
static void queue_type_check(struct node *n, struct waiter *w)
{
    bool is_oldest = true;
    for (const struct place *place = w->places; place < w->places + w->n_places; place++) {
        is_oldest &= CONTAINER_OF(place->key->places.next, struct place, link)->waiter == w;
    }
    queue_pop(n, w, is_oldest ? 0 : POP_TAKE_NOTHING);
}

/* The key in which a pop will find its elements, and how many of these are not claimed by pops in flight. */
struct source {
    struct waited_key *key;
    uint64_t unclaimed;
};

/* Returns the first of the waiter's keys that has unclaimed elements. The key `known` must have some. */
static struct source find_source(struct node *n, const struct waiter *w, const struct waited_key *known,
                                 struct contents of_known)
{
    for (uint32_t i = 0;; i++) {
        struct waited_key *key = w->places[i].key;
        struct contents contents = key == known ? of_known : contents_of(n, key);
        if (contents.type == w->type && contents.count > key->claimed && !is_withheld(n, w, key)) {
            return (struct source){key, contents.count - key->claimed};
        }
    }
}

static void claim_and_pop(struct node *n, struct waiter *w, struct source source)
{
    w->source = source.key;
    w->claimed = source.unclaimed < w->count ? source.unclaimed : w->count;
    source.key->claimed += w->claimed;
    queue_pop(n, w, 0);
}

static uint64_t *ignored_until_ms(struct node *n, const struct waiter *foreign)
{
    return &waiters_of(n)->ignored_until_ms[node_peer_of(n, foreign->from) - n->peers];
}

/* Makes `first` and `second` the next keys that this turn serves. */
static void serve_in_order(struct waiters *all, struct waited_key *first, struct waited_key *second)
{
    list_remove(&first->changed);
    list_push_front(&all->changed, &second->changed);
    list_push_front(&all->changed, &first->changed);
}

/* Proposes pops for the key's oldest waiters. They may execute in any order, because they can come from several nodes
 * or be deferred. A pop is therefore proposed only if it leaves the older waiters their elements when it runs first. */
static void serve_key(struct node *n, struct waited_key *key)
{
    const struct node_group *g = &n->groups[key->group];
    if (!group_leads(g) || !g->ready || pop_records_are_full(engine_machine(g), g->cluster_version)) {
        waiters_recheck(n);
        return;
    }
    struct contents contents = contents_of(n, key);
    bool defers = key->deferred_ms == 0 || n->now_ms < key->deferred_ms + DEFER_MS, served = false;
    uint64_t reserved = 0;
    const struct waiter *overdue = NULL;
    for (struct list *it = key->places.next; it != &key->places && contents.count > key->claimed + reserved;
         it = it->next) {
        struct waiter *w = CONTAINER_OF(it, struct place, link)->waiter;
        if (w->serving || w->dropped || has_been_served(w) || w->type != contents.type ||
            (w->foreign && n->now_ms < *ignored_until_ms(n, w))) {
            continue;
        }
        if (is_withheld(n, w, key)) {
            waiters_recheck(n);
            continue;
        }
        uint64_t share = w->count < contents.count ? w->count : contents.count;
        if (w->foreign) {
            reserved += defers ? share : 0;
            overdue = overdue == NULL && !defers ? w : overdue;
            continue;
        }
        if (overdue != NULL) {
            *ignored_until_ms(n, overdue) = n->now_ms + IGNORE_MS;
        }
        struct source source = find_source(n, w, key, contents);
        if (source.key != key && !list_empty(&source.key->changed)) {
            serve_in_order(waiters_of(n), source.key, key);
            return;
        }
        /* If an earlier key of this waiter has kept its elements, they are left to older waiters. */
        if (source.key != key ? defers : share + reserved > source.unclaimed) {
            reserved += share;
        } else {
            claim_and_pop(n, w, source);
            served = true;
        }
    }
    key->deferred_ms = reserved == 0 ? 0 : served || key->deferred_ms == 0 ? n->now_ms : key->deferred_ms;
    if (reserved > 0) {
        waiters_recheck(n);
    }
}

/* Returns true if this turn has applied a write to the key that is older than the waiter. That happens under PBFT,
 * where another node may acknowledge a write first. */
static bool missed_write(const struct waiter *w, const struct waited_key *key)
{
    return key->written_ms != 0 && key->written_ms < w->since_ms;
}

/* Treats the waiters that missed a write as new arrivals, so that the types of their keys are checked again. */
static void restart_younger_waiters(struct waiters *all, struct waited_key *key)
{
    for (struct list *it = key->places.prev; it != &key->places; it = it->prev) {
        struct waiter *w = CONTAINER_OF(it, struct place, link)->waiter;
        if (!missed_write(w, key)) {
            break;
        }
        if (!w->foreign && list_empty(&w->arrived)) {
            list_push_back(&all->arrived, &w->arrived);
        }
    }
    key->written_ms = 0;
}

void waiters_turn(struct node *n)
{
    struct waiters *all = waiters_of(n);
    if (!list_empty(&all->changed)) {
        foreign_waiters_remove_served(n);
    }
    while (!list_empty(&all->changed)) {
        struct waited_key *key = CONTAINER_OF(all->changed.next, struct waited_key, changed);
        list_remove(&key->changed);
        restart_younger_waiters(all, key);
        serve_key(n, key);
    }
    while (!list_empty(&all->arrived)) {
        struct waiter *w = CONTAINER_OF(all->arrived.next, struct waiter, arrived);
        list_remove(&w->arrived);
        if (w->serving || w->dropped || has_been_served(w)) {
            continue;
        }
        enum key_type type = consensus_is_bft(n->opt.protocol) ? first_type(n, w) : w->type;
        if (type != w->type && type != KEY_ABSENT) {
            queue_type_check(n, w);
        } else {
            reads_report_waiting(n, w->seq, w->from);
        }
    }
}

bool waiters_have_work(const struct node *n)
{
    list_each (it, &waiters_of(n)->ending) {
        if (may_end((struct node *)n, CONTAINER_OF(it, struct waiter, ending))) {
            return true;
        }
    }
    return !list_empty(&waiters_of(n)->changed) || !list_empty(&waiters_of(n)->arrived);
}

void waiters_keys_changed(struct node *n, slice_t keys, uint64_t wall_ms)
{
    for (struct reader r = reader_of(keys); has_waiters(n) && reader_left(&r) > 0;) {
        struct waited_key *key = waited_key_find(n, reader_bytes(&r));
        if (key != NULL && !MUTANT("POP_ASLEEP")) {
            if (key->written_ms == 0 && consensus_is_bft(n->opt.protocol)) {
                key->written_ms = wall_ms;
            }
            waited_key_mark(waiters_of(n), key);
        }
    }
}

void waiters_recheck(struct node *n)
{
    waiters_of(n)->recheck = true;
}

void waiters_cron(struct node *n)
{
    struct waiters *all = waiters_of(n);
    for (struct list *it = all->all.next; all->recheck && it != &all->all; it = it->next) {
        waiter_mark_keys(all, CONTAINER_OF(it, struct waiter, link));
    }
    all->recheck = false;
}

/* --- Requests */

static bool keys_belong_to(const struct node *n, uint32_t group, const struct blocking_pop *pop)
{
    bool belong = pop->destination == NULL || pop->destination->len <= LIMIT_STORED_KEY_BYTES;
    for (uint32_t i = 0; i < pop->n_keys && belong; i++) {
        belong = pop->keys[i].len <= LIMIT_STORED_KEY_BYTES && cache_group(n, pop->keys[i]) == group;
    }
    return belong;
}

/* With write-back, takes the keys from the nodes that own them, which may have stored strings under their names. */
static bool keys_are_home(struct node *n, struct node_group *g, const struct blocking_pop *pop)
{
    struct buf declared = {0};
    for (uint32_t i = 0; i < pop->n_keys && n->opt.cache_back; i++) {
        buf_put_u8(&declared, 0);
        buf_put_bytes(&declared, pop->keys[i]);
    }
    bool home = !n->opt.cache_back || cache_commands_admit(n, g, buf_slice(&declared));
    buf_fini(&declared);
    return home;
}

/* Starts a waiter whose request has just arrived. */
static void start_waiter(struct node *n, struct node_group *g, struct waiter *w)
{
    if (handover_table_find(&engine_machine(g)->handovers, w->id) != NULL ||
        (w->moves && expired_moves_contain(&engine_machine(g)->expired_moves, w->id))) {
        queue_pop(n, w, POP_TAKE_NOTHING);
        return;
    }
    enum key_type type = first_type(n, w);
    if (type == w->type) {
        waiter_mark_keys(waiters_of(n), w);
    } else if (type != KEY_ABSENT) {
        queue_type_check(n, w);
    }
}

static enum forward_status admit_pop(struct node *n, const struct leader_request *a, const struct wait_request *request,
                                     const struct blocking_pop *pop)
{
    struct node_group *g = &n->groups[request->group];
    struct waiter *w = waiter_table_find(n, request->id);
    /* A dropped waiter's pop may have been chosen in an earlier term, so its result is not reused. */
    if ((w != NULL && w->dropped) || !keys_are_home(n, g, pop)) {
        return FORWARD_NOT_READY;
    }
    if (w == NULL && waiters_of(n)->bytes >= LIMIT_BLOCKED_POP_BYTES) {
        return FORWARD_BUSY;
    }
    bool is_new = w == NULL;
    w = is_new ? waiter_table_add(n, a->from, request, pop) : w;
    w->from = a->from;
    w->seq = a->seq;
    list_remove(&w->arrived);
    list_push_back(&waiters_of(n)->arrived, &w->arrived);
    foreign_waiters_announce(n, a->payload);
    if (is_new) {
        start_waiter(n, g, w);
    }
    return FORWARD_OK;
}

/* Adds the waiter of a WAIT request. `status` is NULL for a foreign waiter, which gets no reply. Returns false if the
 * request is malformed. */
static bool decode_and_admit(struct node *n, const struct leader_request *a, const struct wait_request *request,
                             enum forward_status *status)
{
    struct buf error = {0};
    struct step_arguments args;
    struct blocking_pop pop;
    bool valid =
        blocking_pop_decode(&n->caches, request->command, &args, &(struct command_context){.reply = &error}, &pop) &&
        keys_belong_to(n, request->group, &pop);
    if (valid && status == NULL) {
        foreign_waiter_add(n, a->from, request, &pop);
    } else if (valid) {
        *status = admit_pop(n, a, request, &pop);
    }
    step_arguments_fini(&args);
    buf_fini(&error);
    return valid;
}

enum forward_status waiters_admit(struct node *n, struct node_group *g, const struct leader_request *a)
{
    struct wait_request request;
    enum forward_status status = FORWARD_OK;
    if (!g->ready || streams_await_adoption(g)) {
        return FORWARD_NOT_READY;
    }
    if (!wait_request_decode(a->payload, &request) || request.group != g->id ||
        !decode_and_admit(n, a, &request, &status)) {
        reads_answer(n, a->seq, a->from,
                     reply_from_resp(SLICE_LIT("-ERR the request is malformed: nothing was done, check that all nodes "
                                               "run the same release\r\n")));
    }
    return status;
}

void waiters_end(struct node *n, struct request_id id, bool client_gone)
{
    struct waiter *w = waiter_table_find(n, id);
    if (w == NULL || w->serving || w->dropped) {
        return;
    }
    for (uint32_t i = 0; i < w->n_places && !client_gone; i++) {
        const struct waited_key *key = w->places[i].key;
        if (missed_write(w, key) || (contents_of(n, key).type == w->type && !is_withheld(n, w, key))) {
            return;
        }
    }
    /* A nil reply reveals the entries that emptied the keys, so they must be settled first. The waiter stays until
     * then, because a WAIT that is repeated meanwhile must not leave a second waiter behind. */
    set_result(n, w, &(struct pop_result){.outcome = POP_WITHDRAWN}, client_gone ? 0 : n->groups[w->group].applied);
    end_if_possible(n, w);
}

void waiters_on_peer(struct node *n, node_id_t from, slice_t payload)
{
    struct wait_request request;
    if (!foreign_waiters_on_end(n, from, payload) &&
        (!wait_request_decode(payload, &request) ||
         !decode_and_admit(n, &(struct leader_request){.from = from}, &request, NULL))) {
        metrics_refused(&n->metrics, REFUSED_PEER);
    }
}

/* --- The node */

void waiters_leader_changed(struct node *n, struct node_group *g)
{
    if (waiters_of(n) == NULL) {
        return;
    }
    list_each_safe (it, &waiters_of(n)->all) {
        struct waiter *w = CONTAINER_OF(it, struct waiter, link);
        if (w->group == g->id) {
            w->attached_index = 0; /* The next leader admits no WAIT before it has applied this term's entries. */
            send_back(n, w);
        }
    }
}

void waiters_forget_peer(struct node *n, node_id_t peer)
{
    list_each_safe (it, &waiters_of(n)->all) {
        struct waiter *w = CONTAINER_OF(it, struct waiter, link);
        if (w->from == peer) {
            drop_waiter(n, w);
        }
    }
}
