/* Chooses the group of a transaction where streams are apart from the other keys (split_keys.h).
 *
 * The name in a generic command, a script or a WATCH means a stream if a stream command of the transaction has it too,
 * if WATCH found a stream, or if a stream is renamed or copied to it. Otherwise it means a key of the cache. All names
 * must then be in one group.
 *
 * What the transaction assumes about other groups is read just before it is sent: that no key hides one of its streams,
 * that a watched name has not changed there, and that a stream which it can do without does not exist. These reads see
 * every write that was acknowledged before EXEC was sent. */
#include "nodes/keyspace/routing/split_keys.h"

#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/replicated/engine/key_types.h"
#include "nodes/keyspace/routing/route_internal.h"
#include "utils/array.h"
#include "utils/database.h"
#include "utils/slice_order.h"

#include <stdlib.h>
#include <string.h>

#define SPLIT_ERROR(what)                                                                                              \
    SLICE_LIT("-CROSSGROUP " what ", which this cluster keeps on different nodes: nothing was done. Send them "        \
              "separately, or see STREAMS_WITH in the manual\r\n")

/* --- Recording the names */

/* transaction.split.names holds one of these bytes before each length-prefixed name. */
enum name_use {
    USE_STREAM = 1,
    USE_OPTIONAL_STREAM = 2, /* The command does nothing if the stream is absent, and can then run in any group. */
    USE_GENERIC = 4,         /* The name is in a generic command or a script. */
    USE_TRANSFER = 8,        /* It is the source or destination of RENAME, COPY or MOVE. */
    USE_WATCHED = 16,        /* WATCH found no key. */
    USES_OF_STREAMS = USE_STREAM | USE_OPTIONAL_STREAM,
    USES_OF_EITHER = USE_GENERIC | USE_TRANSFER | USE_WATCHED,
};

static void add_name(struct transaction *t, enum name_use use, slice_t name)
{
    buf_put_u8(&t->split.names, (uint8_t)use);
    buf_put_bytes(&t->split.names, name);
}

static struct reader names_of(const struct transaction *t)
{
    return reader_of(buf_slice(&t->split.names));
}

/* Reads the next name that has one of the `uses`. Returns false if there is none. */
static bool next_name(struct reader *r, unsigned uses, slice_t *name)
{
    bool found = false;
    while (!found && reader_left(r) > 0) {
        found = reader_u8(r) & uses;
        *name = reader_bytes(r);
    }
    return found;
}

/* Returns true for XACK and XACKDEL, and for XADD with NOMKSTREAM among the options before its ID. */
static bool stream_is_optional(const struct engine_call *e)
{
    if (strcmp(e->cmd->name, "XADD") != 0) {
        return strcmp(e->cmd->name, "XACK") == 0 || strcmp(e->cmd->name, "XACKDEL") == 0;
    }
    uint32_t i = 2;
    while (i + 3 < e->argc) {
        slice_t word = e->argv[i];
        if (slice_ieq(word, "MAXLEN") || slice_ieq(word, "MINID") || slice_ieq(word, "LIMIT")) {
            i += slice_ieq(e->argv[i + 1], "~") || slice_ieq(e->argv[i + 1], "=") ? 3 : 2;
        } else if (slice_ieq(word, "KEEPREF") || slice_ieq(word, "DELREF") || slice_ieq(word, "ACKED")) {
            i++;
        } else {
            break;
        }
    }
    return slice_ieq(e->argv[i], "NOMKSTREAM");
}

static enum name_use use_of(const struct engine_call *e)
{
    if (command_key_class(e->cmd, e->argv) == KEYS_STREAMS) {
        return stream_is_optional(e) ? USE_OPTIONAL_STREAM : USE_STREAM;
    }
    bool has_destination = e->extra_key != NULL || e->cmd->last_key > e->cmd->first_key;
    return e->cmd->traits & TRAIT_ANY_TYPE && has_destination ? USE_TRANSFER : USE_GENERIC;
}

bool split_transaction_add(struct transaction *t, const struct engine_call *e)
{
    t->split.publishes |= e->any_group;
    if (!t->n->layout.streams_apart ||
        (!(e->cmd->traits & TRAIT_RUNS_SCRIPT) && command_key_class(e->cmd, e->argv) == KEYS_OTHERS)) {
        return false;
    }
    enum name_use use = use_of(e);
    struct buf names = {0};
    route_find_keys(t->n, e, &names);
    for (struct reader r = reader_of(buf_slice(&names)); reader_left(&r) > 0;) {
        add_name(t, use, reader_bytes(&r));
    }
    buf_fini(&names);
    return use != USE_STREAM;
}

void split_transaction_watch(struct transaction *t, slice_t key, uint64_t index, uint8_t was)
{
    step_put_watch(&t->split.watches, key, index, was);
    t->split.checks_elsewhere = true;
    if (was & WATCH_OF_KEY) {
        add_name(t, USE_WATCHED, key);
    } else if (was & WATCH_OF_STREAM && was & CACHE_WAS_THERE) {
        add_name(t, USE_STREAM, key);
        transaction_require_group(t, node_stream_group(t->n, key));
    }
}

/* --- Choosing the group */

static int compare_names(const void *a, const void *b)
{
    return slice_compare(*(const slice_t *)a, *(const slice_t *)b);
}

struct overlap {
    bool some, all;
};

/* Finds out how many of the names with one of the `uses` also have one of the `other_uses`. */
static struct overlap overlap_of(const struct transaction *t, unsigned uses, unsigned other_uses)
{
    struct overlap overlap = {.all = true};
    slice_t name, *others = NULL;
    uint32_t count = 0, capacity = 0;
    for (struct reader r = names_of(t); next_name(&r, other_uses, &name);) {
        *array_push(others, count, capacity) = name;
    }
    if (count > 0) {
        qsort(others, count, sizeof *others, compare_names);
    }
    for (struct reader r = names_of(t); next_name(&r, uses, &name);) {
        bool found = count > 0 && bsearch(&name, others, count, sizeof name, compare_names) != NULL;
        overlap.some |= found;
        overlap.all &= found;
    }
    free(others);
    return overlap;
}

/* Requires the groups of the names that may mean a stream or another key. Since the transaction has one group, either
 * all of them mean streams or none does. */
static void place_names(struct transaction *t)
{
    bool uses_keys = t->has_group && node_group_serves(t->n, t->group, SERVICE_CACHE);
    unsigned streams = USES_OF_STREAMS | (overlap_of(t, USE_TRANSFER, USES_OF_STREAMS).some ? USE_TRANSFER : 0);
    slice_t name;
    t->split.on_streams = !uses_keys && overlap_of(t, USES_OF_EITHER, streams).all;
    for (struct reader r = names_of(t); next_name(&r, USES_OF_EITHER, &name);) {
        transaction_require_group(t, t->split.on_streams ? node_stream_group(t->n, name) : cache_group(t->n, name));
        t->split.checks_elsewhere |= t->split.on_streams;
    }
    for (struct reader r = names_of(t); next_name(&r, USE_OPTIONAL_STREAM, &name);) {
        t->split.checks_elsewhere |= node_stream_group(t->n, name) != t->group;
    }
}

bool split_transaction_place(struct transaction *t)
{
    if (t->split.names.len > 0) {
        place_names(t);
    }
    if (t->split.publishes && !node_group_serves(t->n, t->group, SERVICE_CACHE)) {
        transaction_abort(t, SPLIT_ERROR("the transaction combines pub/sub with streams, topics or locks"));
    }
    t->has_group |= t->split.publishes;
    return t->split.checks_elsewhere;
}

/* --- Reading the other groups */

/* The reads that precede a transaction. Their first error is kept in transaction.error. */
struct checks {
    struct gather g;
    struct transaction *transaction;
    bool changed; /* A watched name has changed, or may have. */
    struct group_checks *of_group;
};

/* The argument of the callbacks for the reads in one group. */
struct group_checks {
    struct checks *all;
    uint32_t group;
};

typedef void check_fn(struct node *n, void *arg, struct reply result);

static void check_done(struct node *n, struct checks *all, struct reply result)
{
    if (result.kind != REPLY_RESULT) {
        transaction_abort(all->transaction, result.bytes);
    }
    gather_cancel(n, &all->g, 1);
}

/* A unit whose condition has failed has no replies. */
static bool condition_failed(struct reply result)
{
    return result.kind == REPLY_RESULT && result.bytes.len == 0;
}

static bool stream_group_is_down(struct node *n, uint32_t group)
{
    return !node_group_serves(n, group, SERVICE_CACHE) && group_is_unreachable(n, group);
}

static void watch_checked(struct node *n, void *arg, struct reply result)
{
    struct group_checks *in = arg;
    in->all->changed |= condition_failed(result) || (result.kind != REPLY_RESULT && stream_group_is_down(n, in->group));
    check_done(n, in->all, result);
}

static void key_checked(struct node *n, void *arg, struct reply result)
{
    struct group_checks *in = arg;
    if (condition_failed(result)) {
        transaction_abort(in->all->transaction, SPLIT_ERROR("the transaction uses both streams and other keys"));
    }
    check_done(n, in->all, result);
}

static void stream_checked(struct node *n, void *arg, struct reply result)
{
    struct group_checks *in = arg;
    if (result.kind == REPLY_RESULT && !slice_eq(result.bytes, SLICE_LIT("-ERR no such key\r\n"))) {
        transaction_require_group(in->all->transaction, in->group);
    }
    check_done(n, in->all, result);
}

static void send_check(struct checks *all, uint32_t group, const struct unit *unit, check_fn *done)
{
    struct node *n = all->transaction->n;
    /* With write-back, only a log entry takes a key from its owner. Streams have no owners. */
    bool reads_only = unit->keys.len == 0 || !node_group_serves(n, group, SERVICE_CACHE);
    all->of_group[group] = (struct group_checks){all, group};
    gather_expect(&all->g, 1);
    client_queue_add_shared(
        n, unit,
        &(struct unit_route){.group = group, .reads_only = reads_only, .done = done, .arg = &all->of_group[group]});
}

static void check_condition(struct checks *all, uint32_t group, const struct step *watch, check_fn *done)
{
    struct transaction probe = {.n = all->transaction->n};
    const slice_t exists[] = {SLICE_LIT("EXISTS"), watch->bytes};
    route_put_watch(&probe, watch->bytes, watch->index, watch->was);
    step_put_command(&probe.steps, 0, 0, exists, 2);
    struct unit unit = {probe.unit_flags | UNIT_TRANSACTION, buf_slice(&probe.keys), SLICE_NONE,
                        buf_slice(&probe.steps)};
    send_check(all, group, &unit, done);
    buf_fini(&probe.keys);
    buf_fini(&probe.steps);
}

/* If the queue's nodes have failed since WATCH, the transaction aborts. Its retry finds them down at both WATCH and
 * EXEC, and then depends only on the keys. */
static void check_watches(struct checks *all, struct transaction *t)
{
    struct reader r = reader_of(buf_slice(&t->split.watches));
    for (struct step s; step_next(&r, &s);) {
        uint32_t group = s.was & WATCH_OF_KEY ? cache_group(t->n, s.bytes) : node_stream_group(t->n, s.bytes);
        s.was &= (uint8_t)~WATCH_UNPLACED;
        if (group == t->group) {
            route_put_watch(t, s.bytes, s.index, s.was);
        } else if (stream_group_is_down(t->n, group)) {
            all->changed |= s.index != WATCH_INDEX_UNKNOWN;
        } else {
            check_condition(all, group, &s, watch_checked);
        }
    }
}

/* A generic command means the key if there is one. No change follows the last index, so that condition fails only if
 * the key exists. */
static void check_keys_are_absent(struct checks *all, struct transaction *t)
{
    struct step absent = {.index = UINT64_MAX};
    for (struct reader r = names_of(t); next_name(&r, USE_GENERIC | USE_TRANSFER, &absent.bytes);) {
        check_condition(all, cache_group(t->n, absent.bytes), &absent, key_checked);
    }
}

/* Requires the group of each optional stream that exists. Unlike EXISTS, XINFO also finds a topic. */
static void check_optional_streams(struct checks *all, struct transaction *t)
{
    slice_t argv[3] = {SLICE_LIT("XINFO"), SLICE_LIT("GROUPS")};
    struct buf step = {0};
    for (struct reader r = names_of(t); next_name(&r, USE_OPTIONAL_STREAM, &argv[2]);) {
        uint32_t group = node_stream_group(t->n, argv[2]);
        if (!t->has_group || group != t->group) {
            buf_clear(&step);
            step_put_command(&step, database_of(argv[2]), 0, argv, 3);
            send_check(all, group, &(struct unit){.steps = buf_slice(&step)}, stream_checked);
        }
    }
    buf_fini(&step);
}

static void checks_end(struct node *n, struct gather *g, struct buf *unused)
{
    struct checks *all = (struct checks *)g;
    struct transaction *t = all->transaction;
    (void)n, (void)unused;
    if (t->cross_group) {
        transaction_abort(t, SLICE_LIT("-CROSSGROUP " SPLIT_TRANSACTION_TEXT "\r\n"));
    }
    if (all->changed) {
        transaction_finish(t, reply_result(SLICE_NONE), true);
    } else if (t->error.len > 0) {
        transaction_finish(t, (struct reply){REPLY_REFUSED, buf_slice(&t->error)}, false);
    } else {
        route_queue_transaction(t);
    }
}

static void checks_fini(struct gather *g)
{
    free(((struct checks *)g)->of_group);
}

static const struct gather_kind CHECKS = {
    .size = sizeof(struct checks), .take = gather_ignore, .end = checks_end, .fini = checks_fini};

void split_transaction_submit(struct transaction *t)
{
    struct checks *all = gather_new(t->n, &CHECKS, NULL);
    all->transaction = t;
    all->of_group = xcalloc(t->n->opt.groups, sizeof *all->of_group);
    check_watches(all, t);
    if (t->split.on_streams) {
        check_keys_are_absent(all, t);
    }
    check_optional_streams(all, t);
    gather_go(t->n, &all->g);
}
