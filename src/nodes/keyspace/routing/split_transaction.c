/* Chooses the group of a transaction where streams are apart from the other keys (split_keys.h).
 *
 * The name in a generic command, a script or a WATCH means a stream if a stream command of the transaction has
 * it too, or if WATCH found a stream. Otherwise it means a key of the cache. All names must then be in one group.
 *
 * WATCH has a condition in both groups for a name that the cache lacked. The transaction itself checks the one in its
 * own group. The other is read just before, and so sees every write that was acknowledged before EXEC was sent. */
#include "nodes/keyspace/routing/split_keys.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/transaction.h"
#include "nodes/keyspace/routing/route_internal.h"
#include "utils/array.h"
#include "utils/slice_order.h"

#include <stdlib.h>

#define SPLIT_ERROR(what)                                                                                              \
    SLICE_LIT("-CROSSGROUP " what ", which this cluster keeps on different nodes: nothing was done. Send them "        \
              "separately, or see STREAMS_WITH in the manual\r\n")

bool split_transaction_add(struct transaction *t, const struct engine_call *e)
{
    bool is_open = t->n->layout.streams_apart && e->cmd->traits & (TRAIT_ANY_TYPE | TRAIT_RUNS_SCRIPT);
    if (is_open || e->cmd->names[0].kind == NAME_STREAM) {
        route_find_keys(t->n, e, is_open ? &t->split.open_names : &t->split.stream_names);
    }
    t->split.publishes |= e->any_group;
    return is_open;
}

void split_transaction_watch(struct transaction *t, slice_t key, uint64_t index, uint8_t was)
{
    step_put_watch(&t->split.watches, key, index, was);
    buf_put_bytes(was & CACHE_WAS_THERE ? &t->split.stream_names : &t->split.open_names, key);
}

static int compare_names(const void *a, const void *b)
{
    return slice_compare(*(const slice_t *)a, *(const slice_t *)b);
}

/* Requires the group of each open name. Returns true if one of them means a stream. */
static bool place_names(struct transaction *t)
{
    slice_t *streams = NULL;
    uint32_t count = 0, capacity = 0;
    bool any_stream = false;
    for (struct reader r = reader_of(buf_slice(&t->split.stream_names)); reader_left(&r) > 0;) {
        *array_push(streams, count, capacity) = reader_bytes(&r);
    }
    if (count > 0) {
        qsort(streams, count, sizeof *streams, compare_names);
    }
    for (struct reader r = reader_of(buf_slice(&t->split.open_names)); reader_left(&r) > 0;) {
        slice_t name = reader_bytes(&r);
        bool is_stream = count > 0 && bsearch(&name, streams, count, sizeof name, compare_names) != NULL;
        transaction_require_group(t, is_stream ? node_stream_group(t->n, name) : cache_group(t->n, name));
        any_stream |= is_stream;
    }
    free(streams);
    return any_stream;
}

void split_transaction_place(struct transaction *t)
{
    bool uses_keys = t->has_group && node_group_serves(t->n, t->group, SERVICE_CACHE);
    if (t->split.open_names.len > 0 && place_names(t) && uses_keys) {
        transaction_abort(t, SPLIT_ERROR("the transaction uses or watches both streams and other keys"));
    } else if (t->split.publishes && !node_group_serves(t->n, t->group, SERVICE_CACHE)) {
        transaction_abort(t, SPLIT_ERROR("the transaction combines pub/sub with streams, topics or locks"));
    }
}

/* --- The conditions in the other group */

struct watch_check {
    struct gather g;
    struct transaction *transaction;
    bool changed;
    struct buf error;
};

/* A unit whose condition has failed has no replies. */
static void condition_checked(struct node *n, void *arg, struct reply result)
{
    struct watch_check *w = arg;
    w->changed |= result.kind == REPLY_RESULT && result.bytes.len == 0;
    if (result.kind == REPLY_UNCERTAIN && w->error.len == 0) {
        route_no_leader(n, &w->error);
    } else if (result.kind != REPLY_RESULT && w->error.len == 0) {
        buf_append_slice(&w->error, result.bytes);
    }
    gather_cancel(n, &w->g, 1);
}

static void check_condition(struct watch_check *w, uint32_t group, const struct step *watch)
{
    struct transaction probe = {.n = w->transaction->n};
    const slice_t exists[] = {SLICE_LIT("EXISTS"), watch->bytes};
    route_put_watch(&probe, watch->bytes, watch->index, watch->was);
    step_put_command(&probe.steps, 0, 0, exists, 2);
    struct unit unit = {probe.unit_flags | UNIT_TRANSACTION, buf_slice(&probe.keys), SLICE_NONE,
                        buf_slice(&probe.steps)};
    gather_expect(&w->g, 1);
    client_queue_add_shared(
        probe.n, &unit,
        &(struct unit_route){.group = group, .reads_only = !probe.writes, .done = condition_checked, .arg = w});
    buf_fini(&probe.keys);
    buf_fini(&probe.steps);
}

static void checks_end(struct node *n, struct gather *g, struct buf *unused)
{
    struct watch_check *w = (struct watch_check *)g;
    (void)n, (void)unused;
    if (w->changed) {
        transaction_finish(w->transaction, reply_result(SLICE_NONE), true);
    } else if (w->error.len > 0) {
        transaction_finish(w->transaction, (struct reply){REPLY_REFUSED, buf_slice(&w->error)}, false);
    } else {
        route_queue_transaction(w->transaction);
    }
}

static void checks_fini(struct gather *g)
{
    buf_fini(&((struct watch_check *)g)->error);
}

static const struct gather_kind WATCH_CHECK = {
    .size = sizeof(struct watch_check), .take = gather_ignore, .end = checks_end, .fini = checks_fini};

void split_transaction_submit(struct transaction *t)
{
    struct watch_check *w = gather_new(t->n, &WATCH_CHECK, NULL);
    struct reader r = reader_of(buf_slice(&t->split.watches));
    w->transaction = t;
    for (struct step s; step_next(&r, &s);) {
        uint32_t group = s.was & WATCH_OF_STREAM ? node_stream_group(t->n, s.bytes) : cache_group(t->n, s.bytes);
        s.was &= (uint8_t)~WATCH_UNPLACED;
        if (group == t->group) {
            route_put_watch(t, s.bytes, s.index, s.was);
        } else {
            check_condition(w, group, &s);
        }
    }
    gather_go(t->n, &w->g);
}
