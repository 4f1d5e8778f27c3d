/* Keeps the waiters of blocking pops at a group's leader, and proposes a pop for each element, oldest waiter first
 * (docs/internals/blocking.md, "Waiting"). Under PBFT every node does this for its own clients, and the waiters of
 * other nodes, called foreign, only hold places in its queues. */
#include "nodes/keyspace/blocking/blocking.h"

#include "nodes/base_node/reads.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/blocking/blocking_commands.h"
#include "nodes/keyspace/engine/execution.h"
#include "nodes/keyspace/machine/engine_machine.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/queue_node/directory_streams.h"
#include "utils/alloc.h"
#include "utils/errors.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum {
    LATE_ARRIVAL_MS = 250,
    /* Under PBFT, an element is left this long to an older waiter of another node, which may be faulty. */
    DEFER_MS = 500,
};

/* A key that has waiters. */
struct waited_key {
    struct map_node by_name;
    struct list places;  /* oldest first */
    struct list changed; /* in waiters.changed, or in no list */
    uint32_t group;
    uint64_t claimed;     /* the number of elements for which pops are in flight */
    uint64_t deferred_ms; /* since when elements have been left to foreign waiters, or 0 */
    size_t len;
    uint8_t name[];
};

/* A waiter's place in the queue of one of its keys. */
struct place {
    struct list link;
    struct waited_key *key;
    struct waiter *waiter;
};

struct waiter {
    struct map_node by_id;
    struct list link;    /* in waiters.all */
    struct list arrived; /* in waiters.arrived, or in no list */
    struct request_id id;
    uint32_t group;
    node_id_t from; /* this and `seq` identify the WAIT request */
    uint64_t seq;
    uint64_t since_ms;
    node_id_t rank; /* orders waiters with the same since_ms alike on all nodes, under PBFT */
    uint8_t client;
    enum key_type type;
    uint64_t count;
    uint8_t flags; /* enum pop_flags */
    bool moves;
    bool foreign; /* it was announced by a peer under PBFT, which serves it itself */
    bool serving; /* its pop is in flight, and the waiter must not be freed */
    bool dropped; /* nobody waits for the result of that pop */
    struct waited_key *source;
    uint64_t claimed; /* its share of source->claimed */
    struct buf command, declared_keys;
    size_t bytes;
    uint32_t n_places;
    struct place places[];
};

struct waiters {
    struct map by_id, keys;
    struct list all;
    struct list changed; /* the keys that may have elements for their waiters */
    struct list arrived; /* the waiters that are reported to their nodes unless this turn serves them */
    uint64_t bytes;
    bool recheck;
};

static struct waiters *waiters_of(const struct node *n)
{
    return engine_node(n)->waiters;
}

/* Under PBFT, passes a WAIT or END of this node's own on to its peers. */
static void announce(struct node *n, slice_t payload)
{
    for (uint32_t i = 0; i < n->n_peers && consensus_is_bft(n->opt.protocol); i++) {
        if (peer_linked(&n->peers[i])) {
            links_send(n, &n->peers[i], &(struct peer_msg){.kind = PEER_WAITER, .u.waiter = {payload}});
        }
    }
}

/* --- Keys */

static slice_t name_of(const struct waited_key *key)
{
    return slice_of(key->name, key->len);
}

static bool has_name(const struct map_node *node, const void *name)
{
    return slice_eq(name_of(CONTAINER_OF(node, struct waited_key, by_name)), *(const slice_t *)name);
}

static struct waited_key *find_key(const struct node *n, slice_t name)
{
    struct map_node *node = map_find(&waiters_of(n)->keys, hash_bytes(n->hash_key, name), &name, has_name);
    return node != NULL ? CONTAINER_OF(node, struct waited_key, by_name) : NULL;
}

static struct waited_key *find_or_add_key(const struct node *n, uint32_t group, slice_t name)
{
    struct waited_key *key = find_key(n, name);
    if (key == NULL) {
        key = xmalloc(sizeof *key + name.len);
        *key = (struct waited_key){.group = group, .len = name.len};
        memcpy(key->name, name.ptr, name.len);
        list_init(&key->places);
        list_init(&key->changed);
        map_insert(&waiters_of(n)->keys, &key->by_name, hash_bytes(n->hash_key, name));
    }
    return key;
}

static void mark_changed(struct waiters *all, struct waited_key *key)
{
    if (list_empty(&key->changed)) {
        list_push_back(&all->changed, &key->changed);
    }
}

static void mark_keys_of(struct waiters *all, const struct waiter *w)
{
    for (uint32_t i = 0; i < w->n_places; i++) {
        mark_changed(all, w->places[i].key);
    }
}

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
    cache_sm_read(cache_machine(g), name_of(key), now_ms, &item, &position);
    struct contents contents = {item.exists ? KEY_STRING + item.type : KEY_ABSENT, 0};
    if (contents.type == KEY_LIST || contents.type == KEY_ZSET) {
        struct buf error = {0};
        struct execution x = {.n = n, .g = g, .now_ms = now_ms, .current.work_left = INT32_MAX};
        execution_choose_version(&x);
        struct command_context c = {.cmd = &PEEK, .reply = &error, .now_ms = now_ms, .run = &x};
        struct collection col;
        contents.count = collection_open_read(&c, name_of(key), contents.type, &col) ? collection_count(&col) : 0;
        execution_fini(&x);
        buf_fini(&error);
    }
    return contents;
}

/* --- Adding and removing waiters */

static bool has_id(const struct map_node *node, const void *key)
{
    const struct request_id *id = key, *other = &CONTAINER_OF(node, struct waiter, by_id)->id;
    return id->origin == other->origin && id->seq == other->seq;
}

static struct waiter *find_waiter(const struct node *n, struct request_id id)
{
    struct map_node *node = map_find(&waiters_of(n)->by_id, request_id_hash(id), &id, has_id);
    return node != NULL ? CONTAINER_OF(node, struct waiter, by_id) : NULL;
}

static bool is_younger(const struct waiter *a, const struct waiter *b)
{
    return a->since_ms != b->since_ms ? a->since_ms > b->since_ms : a->rank > b->rank;
}

static void join_queue(struct waiter *w, struct waited_key *key)
{
    struct place *place = &w->places[w->n_places++];
    struct list *before = key->places.prev;
    while (before != &key->places && is_younger(CONTAINER_OF(before, struct place, link)->waiter, w)) {
        before = before->prev;
    }
    *place = (struct place){.key = key, .waiter = w};
    list_push_front(before, &place->link);
}

/* Sets the time by which a waiter is ordered. That is its arrival, so that small differences between clocks do not
 * matter, unless its client began to wait under another leader or the request is late. Under PBFT all nodes must
 * agree on the order, so only the client's time and node count. */
static void set_order(const struct node *n, const struct node_group *g, struct waiter *w, uint64_t began_ms)
{
    if (consensus_is_bft(n->opt.protocol)) {
        w->since_ms = began_ms;
        w->rank = w->from != 0 ? w->from : n->opt.self;
        return;
    }
    uint64_t age_ms = n->wall_ms > began_ms ? n->wall_ms - began_ms : 0;
    w->since_ms = age_ms > LATE_ARRIVAL_MS || age_ms >= n->now_ms - g->led_since_ms ? n->wall_ms - age_ms : n->wall_ms;
}

static struct waiter *add_waiter(struct node *n, node_id_t from, const struct wait_request *request,
                                 const struct blocking_pop *pop)
{
    struct waiters *all = waiters_of(n);
    uint32_t group = request->group;
    size_t bytes = sizeof(struct waiter) + pop->n_keys * sizeof(struct place);
    struct waiter *w = xmalloc(bytes);
    *w = (struct waiter){.id = request->id,
                         .group = group,
                         .from = from,
                         .client = request->client,
                         .type = pop->type,
                         .count = pop->count,
                         .flags = request->flags,
                         .moves = pop->destination != NULL,
                         .bytes = bytes + 3 * request->command.len + pop->n_keys * sizeof(struct waited_key)};
    list_init(&w->arrived);
    set_order(n, &n->groups[group], w, request->since_ms);
    buf_append_slice(&w->command, request->command);
    if (n->opt.cache_back) {
        blocking_pop_put_keys(pop, &w->declared_keys);
    }
    for (uint32_t i = 0; i < pop->n_keys; i++) {
        join_queue(w, find_or_add_key(n, group, pop->keys[i]));
    }
    map_insert(&all->by_id, &w->by_id, request_id_hash(w->id));
    list_push_back(&all->all, &w->link);
    all->bytes += w->bytes;
    return w;
}

static void free_waiter(struct waiters *all, struct waiter *take_w)
{
    for (uint32_t i = 0; i < take_w->n_places; i++) {
        struct waited_key *key = take_w->places[i].key;
        list_remove(&take_w->places[i].link);
        if (list_empty(&key->places)) {
            list_remove(&key->changed);
            map_remove(&all->keys, &key->by_name);
            free(key);
        }
    }
    map_remove(&all->by_id, &take_w->by_id);
    list_remove(&take_w->link);
    list_remove(&take_w->arrived);
    all->bytes -= take_w->bytes;
    buf_fini(&take_w->command);
    buf_fini(&take_w->declared_keys);
    free(take_w);
}

static void drop_waiter(struct node *n, struct waiter *w)
{
    if (w->foreign) {
        mark_keys_of(waiters_of(n), w);
    } else if (!w->dropped && consensus_is_bft(n->opt.protocol)) {
        struct buf end = {0};
        end_request_put(&end, w->id, true);
        announce(n, buf_slice(&end));
        buf_fini(&end);
    }
    w->dropped = true;
    if (!w->serving) {
        free_waiter(waiters_of(n), w);
    }
}

/* Answers the waiter's request, unless it has been dropped, and drops it. */
static void finish_waiter(struct node *n, struct waiter *w, const struct pop_result *result)
{
    struct buf reply = {0};
    if (!w->dropped && !w->foreign) {
        pop_result_put(&reply, result);
        reads_answer(n, w->seq, w->from, reply_result(buf_slice(&reply)));
    }
    drop_waiter(n, w);
    buf_fini(&reply);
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
    w->serving = false;
    mark_keys_of(waiters_of(n), w);
    /* If another client has taken the element first, the waiter keeps its place. */
    if (!executed || result.outcome != POP_AGAIN || w->dropped) {
        finish_waiter(n, w, &result);
    } else {
        reads_report_waiting(n, w->seq, w->from);
    }
}

static void queue_pop(struct node *n, struct waiter *w, uint8_t flags)
{
    struct buf op = {0};
    uint64_t term = consensus_is_bft(n->opt.protocol) ? 0 : n->groups[w->group].term;
    handover_put_pop(&op, w->id, term, w->flags | flags, buf_slice(&w->command));
    w->serving = true;
    client_queue_add_handover(
        n, buf_slice(&op), buf_slice(&w->declared_keys),
        &(struct unit_route){
            .group = w->group, .frees = !w->moves, .paced = true, .client = w->client, .done = pop_done, .arg = w});
    buf_fini(&op);
}

/* Claims elements of the first of the waiter's keys that has any left, which is where its pop will find them. */
static void claim_elements(struct node *n, struct waiter *w, const struct waited_key *known, struct contents of_known)
{
    for (uint32_t i = 0; w->source == NULL; i++) {
        struct waited_key *key = w->places[i].key;
        struct contents contents = key == known ? of_known : contents_of(n, key);
        if (contents.type == w->type && contents.count > key->claimed) {
            w->source = key;
            w->claimed = contents.count - key->claimed < w->count ? contents.count - key->claimed : w->count;
            key->claimed += w->claimed;
        }
    }
}

static void serve_key(struct node *n, struct waited_key *key)
{
    const struct node_group *g = &n->groups[key->group];
    if (!group_leads(g) || !g->ready || handover_table_is_full(&engine_machine(g)->handovers, g->cluster_version)) {
        waiters_recheck(n);
        return;
    }
    struct contents contents = contents_of(n, key);
    bool defers = key->deferred_ms == 0 || n->now_ms < key->deferred_ms + DEFER_MS, served = false;
    uint64_t reserved = 0;
    for (struct list *it = key->places.next; it != &key->places && contents.count > key->claimed + reserved;
         it = it->next) {
        struct waiter *w = CONTAINER_OF(it, struct place, link)->waiter;
        if (w->serving || w->type != contents.type) {
            continue;
        }
        if (w->foreign) {
            reserved += !defers ? 0 : w->count < contents.count ? w->count : contents.count;
        } else {
            claim_elements(n, w, key, contents);
            queue_pop(n, w, 0);
            served = true;
        }
    }
    key->deferred_ms = reserved == 0 ? 0 : served || key->deferred_ms == 0 ? n->now_ms : key->deferred_ms;
    if (reserved > 0) {
        waiters_recheck(n);
    }
}

void waiters_turn(struct node *n)
{
    struct waiters *all = waiters_of(n);
    while (!list_empty(&all->changed)) {
        struct waited_key *key = CONTAINER_OF(all->changed.next, struct waited_key, changed);
        list_remove(&key->changed);
        serve_key(n, key);
    }
    while (!list_empty(&all->arrived)) {
        struct waiter *w = CONTAINER_OF(all->arrived.next, struct waiter, arrived);
        list_remove(&w->arrived);
        if (!w->serving) {
            reads_report_waiting(n, w->seq, w->from);
        }
    }
}

bool waiters_have_work(const struct node *n)
{
    return !list_empty(&waiters_of(n)->changed) || !list_empty(&waiters_of(n)->arrived);
}

void waiters_keys_changed(struct node *n, slice_t keys)
{
    struct waiters *all = waiters_of(n); /* This is NULL while the log is replayed at start-up. */
    for (struct reader r = reader_of(keys); all != NULL && all->keys.count > 0 && reader_left(&r) > 0;) {
        struct waited_key *key = find_key(n, reader_bytes(&r));
        if (key != NULL && !MUTANT("POP_ASLEEP")) {
            mark_changed(all, key);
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
        mark_keys_of(all, CONTAINER_OF(it, struct waiter, link));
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

/* Starts a waiter whose request has just arrived. If the first of its keys that exists has another type, its pop is
 * proposed for the sake of the error. */
static void start_waiter(struct node *n, struct node_group *g, struct waiter *w)
{
    enum key_type type = KEY_ABSENT;
    if (handover_table_find(&engine_machine(g)->handovers, w->id) != NULL ||
        (w->moves && expired_moves_contain(&engine_machine(g)->expired_moves, w->id))) {
        queue_pop(n, w, POP_REPEAT_ONLY);
        return;
    }
    for (uint32_t i = 0; i < w->n_places && type == KEY_ABSENT; i++) {
        type = contents_of(n, w->places[i].key).type;
    }
    if (type == w->type) {
        mark_keys_of(waiters_of(n), w);
    } else if (type != KEY_ABSENT) {
        queue_pop(n, w, 0);
    }
}

static enum forward_status admit_pop(struct node *n, const struct leader_request *a, const struct wait_request *request,
                                     const struct blocking_pop *pop)
{
    struct node_group *g = &n->groups[request->group];
    struct waiter *w = find_waiter(n, request->id);
    /* A dropped waiter's pop may have been chosen in an earlier term, so its result is not reused. */
    if ((w != NULL && w->dropped) || !keys_are_home(n, g, pop)) {
        return FORWARD_NOT_READY;
    }
    if (w == NULL && waiters_of(n)->bytes >= LIMIT_BLOCKED_POP_BYTES) {
        return FORWARD_BUSY;
    }
    bool is_new = w == NULL;
    w = is_new ? add_waiter(n, a->from, request, pop) : w;
    w->from = a->from;
    w->seq = a->seq;
    list_remove(&w->arrived);
    list_push_back(&waiters_of(n)->arrived, &w->arrived);
    announce(n, a->payload);
    if (is_new) {
        start_waiter(n, g, w);
    }
    return FORWARD_OK;
}

/* The waiter's ID gets the peer's node ID as its origin, so that the peer cannot affect any waiter but its own. Foreign
 * waiters must leave memory for this node's clients. */
static void add_foreign_waiter(struct node *n, node_id_t from, const struct wait_request *request,
                               const struct blocking_pop *pop)
{
    struct wait_request renamed = *request;
    renamed.id.origin = from;
    if (waiters_of(n)->bytes < LIMIT_BLOCKED_POP_BYTES / 2 && find_waiter(n, renamed.id) == NULL) {
        add_waiter(n, from, &renamed, pop)->foreign = true;
    }
}

/* Adds the waiter of a WAIT request. `status` is NULL for a foreign waiter, which gets no reply. Returns false if the
 * request is malformed. */
static bool decode_and_admit(struct node *n, const struct leader_request *a, const struct wait_request *request,
                             enum forward_status *status)
{
    struct buf error = {0};
    struct step_arguments args;
    struct blocking_pop pop;
    bool valid = blocking_pop_decode(n, request->command, &args, &(struct command_context){.reply = &error}, &pop) &&
                 keys_belong_to(n, request->group, &pop);
    if (valid && status == NULL) {
        add_foreign_waiter(n, a->from, request, &pop);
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

/* Gives a waiter its nil reply, unless it has been served since its keys were found empty. */
static void withdraw_waiter(struct node *n, uint64_t origin, slice_t seq)
{
    struct waiter *w = find_waiter(n, (struct request_id){origin, le64_get(seq.ptr)});
    if (w != NULL && !w->serving) {
        finish_waiter(n, w, &(struct pop_result){.outcome = POP_WITHDRAWN});
    }
}

void waiters_end(struct node *n, struct request_id id, bool client_gone)
{
    struct waiter *w = find_waiter(n, id);
    if (w == NULL || w->serving) {
        return;
    }
    for (uint32_t i = 0; i < w->n_places && !client_gone; i++) {
        if (contents_of(n, w->places[i].key).type == w->type) {
            return;
        }
    }
    /* A nil reply reveals the entries that emptied the keys, so they must be settled first. The waiter stays until
     * then, because a WAIT that is repeated meanwhile must not leave a second waiter behind. */
    struct node_group *g = &n->groups[w->group];
    uint8_t seq[sizeof id.seq];
    le64_put(seq, id.seq);
    if (client_gone || settled_covers(n, g, g->applied)) {
        withdraw_waiter(n, id.origin, slice_of(seq, sizeof seq));
    } else {
        settled_hold(g, g->applied, withdraw_waiter, id.origin, slice_of(seq, sizeof seq));
    }
}

void waiters_on_peer(struct node *n, node_id_t from, slice_t payload)
{
    struct wait_request request;
    bool client_gone;
    if (end_request_decode(payload, &request.id, &client_gone)) {
        struct waiter *w = find_waiter(n, (struct request_id){from, request.id.seq});
        if (w != NULL) {
            drop_waiter(n, w);
        }
    } else if (!wait_request_decode(payload, &request) ||
               !decode_and_admit(n, &(struct leader_request){.from = from}, &request, NULL)) {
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
            finish_waiter(n, w, &(struct pop_result){.outcome = POP_AGAIN});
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

struct waiters *waiters_new(void)
{
    struct waiters *all = xcalloc(1, sizeof *all);
    map_init(&all->by_id);
    map_init(&all->keys);
    list_init(&all->all);
    list_init(&all->changed);
    list_init(&all->arrived);
    return all;
}

void waiters_free(struct waiters *take_w)
{
    list_each_safe (it, &take_w->all) {
        free_waiter(take_w, CONTAINER_OF(it, struct waiter, link));
    }
    map_fini(&take_w->by_id);
    map_fini(&take_w->keys);
    free(take_w);
}
