/* Routes clients' commands and transactions into the engine (route_command.h). */
#include "nodes/keyspace/routing/route_command.h"

#include "nodes/base_node/peers/link_flow.h"
#include "nodes/cache_node/doors/fill_right.h"
#include "nodes/cache_node/doors/gateway_tracking.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/keyspace/host/full_disk_admission.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/engine/key_types.h"
#include "nodes/keyspace/routing/line_command.h"
#include "nodes/keyspace/routing/predictions.h"
#include "nodes/keyspace/routing/route_internal.h"
#include "nodes/keyspace/routing/split_keys.h"
#include "nodes/service_calls.h"
#include "utils/database.h"
#include "utils/mutant.h"

/* --- Where a command runs */

static void add_key(const struct node *n, struct command_keys *keys, uint8_t service, slice_t key, struct buf *declared)
{
    uint32_t group = node_name_group(n, service, key);
    if (keys->n++ == 0) {
        keys->first = key;
        keys->group = group;
    }
    keys->several_groups |= group != keys->group;
    keys->too_long = !KEY_FITS(doors_limits(n), key) ? key : keys->too_long;
    if (declared != NULL) {
        buf_put_bytes(declared, key);
    }
}

struct command_keys route_find_keys(const struct node *n, const struct engine_call *e, struct buf *declared)
{
    struct command_keys keys = {0};
    struct name_range range = {0};
    bool is_stream = n->layout.streams_apart ? command_key_class(e->cmd, e->argv) == KEYS_STREAMS
                                             : e->cmd->names[0].kind == NAME_STREAM;
    uint8_t service = is_stream ? n->layout.stream_service : SERVICE_CACHE;
    while (command_next_names(e->cmd, e->argv, e->argc, &range)) {
        for (uint32_t i = 0; i < range.n && range.kind != NAME_RESOURCE; i++) {
            add_key(n, &keys, service, e->argv[range.at + i * range.step], declared);
        }
    }
    if (e->extra_key != NULL) {
        add_key(n, &keys, service, *e->extra_key, declared);
    }
    if (keys.n == 0) {
        uint8_t prefix[DATABASE_PREFIX_MAX];
        keys.group = cache_group(n, slice_of(prefix, database_prefix(e->db, prefix)));
    }
    return keys;
}

/* Returns true if the leader must know the command's keys before it proposes the command. With write-back it must take
 * them from their owners, even for a read. Otherwise declaring them only lets invalidation start earlier. */
static bool declares_keys(const struct node *n, const struct command *cmd)
{
    bool writes = cmd->flags & CMD_WRITE, strings = cmd->names[0].kind == NAME_KEY;
    return !cache_here(n)->is_bft && (n->opt.cache_back ? writes || strings : writes && strings);
}

/* Appends the keys that the command declares. `keys` is the result of route_find_keys(). */
static void declare_keys(const struct node *n, const struct engine_call *e, const struct command_keys *keys,
                         struct buf *declared)
{
    if (declares_keys(n, e->cmd) && keys->n == 1) {
        buf_put_bytes(declared, keys->first);
    } else if (declares_keys(n, e->cmd)) {
        route_find_keys(n, e, declared);
    }
}

static bool reads_only(const struct node *n, const struct command *cmd)
{
    return !(cmd->flags & CMD_WRITE) && !(cmd->traits & TRAIT_RUNS_SCRIPT) && !declares_keys(n, cmd);
}

static uint8_t unit_flags_of(const struct node *n, const struct command *cmd)
{
    return (cmd->traits & TRAIT_RUNS_SCRIPT ? UNIT_SCRIPTS : 0) | (n->opt.cache_back ? UNIT_DECLARED_ONLY : 0);
}

static uint8_t client_flags(const struct conn *c)
{
    return (c->proto == 3 ? UNIT_RESP3 : 0) | (track_wants(c) ? UNIT_TRACKED : 0);
}

/* Records the keys of a read or script of a BCAST client, whose invalidations may arrive at any time from here on. */
static void record_broadcast_read(struct call *c, const struct engine_call *e)
{
    if (cache_conn(c->conn)->track_bcast && (e->cmd->flags & CMD_READ || e->cmd->traits & TRAIT_RUNS_SCRIPT)) {
        struct buf keys = {0};
        uint32_t group = route_find_keys(c->n, e, &keys).group;
        track_unsent_keys(c->n, c->conn, c->slot, buf_slice(&keys));
        if (keys.len > 0 && !node_group_serves(c->n, group, SERVICE_CACHE)) {
            track_uncopied_keys(c->n, c->conn, buf_slice(&keys));
        }
        if (e->cmd->traits & TRAIT_RUNS_SCRIPT) {
            cache_conn(c->conn)->scripts_end = c->slot + 1;
        }
        buf_fini(&keys);
    }
}

void engine_note_untracked_read(struct call *c, const slice_t *keys, uint32_t count)
{
    for (uint32_t i = 0; i < count && cache_conn(c->conn)->tracking; i++) {
        track_unsent_read(c->n, c->conn, c->slot, &keys[i]);
        track_push(c->n, c->conn, &keys[i]);
    }
}

/* --- Transactions */

struct group_span engine_groups_of(const struct call *c)
{
    return database_groups(c->n, SERVICE_CACHE, c->cmd->traits & TRAIT_ALL_DATABASES ? DATABASES : c->conn->db);
}

bool engine_fits_transaction(struct call *c, const char *word)
{
    if (c->cmd->traits & (TRAIT_WHOLE_DATABASE | TRAIT_ALL_DATABASES) &&
        (engine_groups_of(c).count > 1 || c->n->layout.streams_apart)) {
        call_error(c, word, SPREAD_DATABASE_TEXT, c->cmd->name);
        return false;
    }
    return true;
}

static void add_to_transaction(struct call *c, const struct engine_call *e, const struct command_keys *keys)
{
    struct transaction *t = c->transaction;
    record_broadcast_read(c, e);
    declare_keys(c->n, e, keys, &t->keys);
    buf_append_slice(&t->script_info, e->script_info);
    buf_append_slice(&t->omitted_scripts, e->omitted_scripts);
    engine_call_put_step(e, 0, &t->steps);
    t->unit_flags |= unit_flags_of(c->n, e->cmd) | client_flags(c->conn);
    t->writes |= !reads_only(c->n, e->cmd);
    c->later = true;
    bool any_group = e->any_group || (keys->n == 0 && e->cmd->traits & TRAIT_RUNS_SCRIPT);
    any_group |= c->n->layout.messages_apart && split_transaction_add(t, e);
    transaction_join(t, &(struct transaction_step){.service = SERVICE_ENGINE,
                                                   .group = keys->group,
                                                   .any_group = any_group,
                                                   .slot = c->slot,
                                                   .join = e->join != NULL ? &e->join->g : NULL,
                                                   .number = e->part});
}

void route_put_watch(struct transaction *t, slice_t key, uint64_t index, uint8_t was)
{
    step_put_watch(&t->steps, key, index, was);
    if (t->n->opt.cache_back) {
        buf_put_bytes(&t->keys, key);
        t->unit_flags |= UNIT_DECLARED_ONLY;
        t->writes = true;
    }
}

static void transaction_add_watch(struct transaction *t, slice_t key, uint64_t index, uint8_t was)
{
    (was & WATCH_UNPLACED ? split_transaction_watch : route_put_watch)(t, key, index, was);
}

static bool transaction_add_step(struct transaction *t, const struct transaction_step *s)
{
    if (s->service == SERVICE_ENGINE) {
        return true;
    }
    step_put_service_op(&t->steps, s->service, s->query, s->op);
    t->writes = t->service_ops = true;
    return service_has_steps(s->service) &&
           service_by_id(s->service)->txn_ops->add_op(t->n, &t->all[s->service], s->query, s->op);
}

void route_queue_transaction(struct transaction *t)
{
    struct unit unit = {t->unit_flags | UNIT_TRANSACTION, buf_slice(&t->keys), buf_slice(&t->script_info),
                        buf_slice(&t->steps)};
    struct unit_route route = {.group = t->group,
                               .reads_only = !t->writes,
                               .skips_log = t->writes && !t->service_ops,
                               .service_ops = t->service_ops,
                               .alone = t->service_ops && (!t->is_mixed || t->uses_session),
                               .may_lack_topic = t->is_mixed,
                               .omitted_scripts = buf_slice(&t->omitted_scripts),
                               .transaction = t};
    /* The queue copies the unit, so the transaction need not hold these buffers while it waits. */
    struct buf keys = t->keys, steps = t->steps;
    t->keys = t->steps = (struct buf){0};
    client_queue_add(t->n, t->is_held ? 0 : t->conn, &unit, &route);
    buf_fini(&keys);
    buf_fini(&steps);
}

bool route_lines_are_done(struct call *c)
{
    return cache_conn(c->conn)->lines_end <= c->conn->first_slot || MUTANT("ENGINE_OVERTAKE") || call_alone(c);
}

static bool transaction_may_begin(struct call *c)
{
    return route_lines_are_done(c) && split_keys_are_done(c);
}

static void transaction_submit(struct call *c, struct transaction *t)
{
    c->later = true;
    if (t->own_error.len > 0 && t->writes && c->n->cluster_version >= FEATURE_FAILED_COMMITS &&
        (t->all[SERVICE_QUEUE].len > 0 || t->unit_flags & UNIT_SCRIPTS)) {
        step_put_failed(&t->steps, buf_slice(&t->own_error));
    }
    (t->split.checks_elsewhere ? split_transaction_submit : route_queue_transaction)(t);
}

const struct transaction_format ENGINE_TRANSACTIONS = {.may_begin = transaction_may_begin,
                                                       .add_watch = transaction_add_watch,
                                                       .add_step = transaction_add_step,
                                                       .place = split_transaction_place,
                                                       .submit = transaction_submit,
                                                       .mixes_services = route_mixes_services,
                                                       .accepts_joined = route_accepts_joined,
                                                       .join = route_joined_request};

/* --- Single commands */

static bool is_conditional(const struct engine_call *e)
{
    return command_is_conditional(e->cmd) && !e->always_writes;
}

static void enqueue(struct node *n, const struct engine_call *e, const struct command_keys *keys, slice_t step,
                    uint64_t cookie, uint8_t flags)
{
    struct buf *declared = &engine_node(n)->keys;
    buf_clear(declared);
    declare_keys(n, e, keys, declared);
    bool is_script = e->cmd->traits & TRAIT_RUNS_SCRIPT, is_stream = e->cmd->names[0].kind == NAME_STREAM;
    struct unit unit = {flags | unit_flags_of(n, e->cmd), buf_slice(declared), e->script_info, step};
    struct unit_route route = {.group = keys->group,
                               .order = is_script || keys->n != 1 || e->may_block ? ORDER_STRICT
                                        : is_stream                               ? ORDER_STREAMS
                                                                                  : ORDER_KEYS,
                               .reads_only = reads_only(n, e->cmd),
                               .skips_log = is_script || is_conditional(e),
                               .frees = e->cmd->traits & (TRAIT_FREES | TRAIT_FOR_CONSUMERS) &&
                                        !(e->of_worker && command_takes_job(e->cmd)),
                               .may_hand_back = e->may_hand_back,
                               .may_block = e->may_block,
                               .omitted_scripts = e->omitted_scripts,
                               .followers = e->together && e->join != NULL ? e->join->n - e->part - 1 : 0,
                               .cookie = cookie};
    unit.flags |= e->together && e->part > 0 ? UNIT_CONTINUES : 0;
    /* read_at_leader() counts its own hits and misses. */
    if (e->cmd->traits & TRAIT_CACHED && !e->together) {
        *(e->cmd->flags & CMD_WRITE ? &cache_here(n)->writes : &cache_here(n)->reads) += 1;
    }
    client_queue_add(n, cache_asker(cache_doors(n), cookie), &unit, &route);
}

void engine_enqueue(struct node *n, const struct engine_call *e, slice_t step, uint64_t cookie, uint8_t flags)
{
    struct command_keys keys = route_find_keys(n, e, NULL);
    enqueue(n, e, &keys, step, cookie, flags);
}

static slice_t encode_step(struct node *n, const struct engine_call *e, uint32_t large_arg)
{
    struct buf *step = &engine_node(n)->steps;
    door_buf_used(step);
    engine_call_put_step(e, large_arg, step);
    return buf_slice(step);
}

/* The operation is encoded into a buffer of its own, because the cacher may reply, and so run other commands, before it
 * has finished with the operation. */
static void run_on_line(struct node *n, const struct command *cmd, struct cache_place at, slice_t key, slice_t step,
                        uint64_t cookie, bool is_prefetch)
{
    struct buf op = {0};
    buf_swap(&op, &engine_node(n)->line_op);
    line_command_encode(&op, cmd, step);
    op.ptr[1] |= is_prefetch ? CACHER_COMMAND_PREFETCHES : 0;
    cacher_op_at(cache_here(n)->cacher, at, key, buf_slice(&op), cmd->flags & CMD_WRITE ? CACHE_WRITES : CACHE_READS,
                 cookie);
    door_buf_used(&op);
    buf_swap(&op, &engine_node(n)->line_op);
    buf_fini(&op);
}

/* Returns false if the callers of CACHE.LEASE must get their value from the leader. */
static bool right_may_use_line(const struct node *n, const struct right_wait *w)
{
    bool is_tracked = false;
    if (n->opt.is_gateway) {
        list_each (it, (struct list *)&w->callers) {
            is_tracked |= CONTAINER_OF(it, struct right_caller, call.link)->tracks;
        }
    }
    return !w->skips_line && !is_tracked;
}

void engine_read(struct node *n, const char *command, slice_t key, uint64_t cookie)
{
    const slice_t argv[] = {slice_str(command), key};
    struct engine_call e = {.cmd = engine_find_command(n, argv[0]), .argv = argv, .argc = 2};
    slice_t step = encode_step(n, &e, 0);
    const struct right_wait *fill = cache_ask_find(cache_doors(n), cookie)->right;
    if ((cache_here(n)->lacks_copies && !borrowing_covers(n, key)) || (fill != NULL && !right_may_use_line(n, fill))) {
        borrowing_count_direct(n, e.cmd, key);
        engine_enqueue(n, &e, step, cookie, 0);
    } else {
        run_on_line(n, e.cmd, cache_place(n, key), key, step, cookie, true);
    }
}

/* Runs a command without keys that needs no group, such as OBJECT HELP. */
static void run_here(struct call *c, const struct engine_call *e)
{
    struct node_execution run;
    struct execution *x = node_execution_open_line(&run, c->n, &c->n->groups[0], &(struct cache_item){0});
    execute_command(&(struct command_context){
        .cmd = e->cmd, .argv = e->argv, .argc = e->argc, .reply = c->reply, .db = e->db, .proto = 3, .run = x});
    node_execution_close(&run);
}

static bool will_change_nothing(struct node *n, const struct engine_call *e, uint32_t group)
{
    return is_conditional(e) && predict_no_change(n, group, &(struct unit){.steps = encode_step(n, e, 0)});
}

/* Returns true if a read of a part of a long string would fetch a copy that the next edit is about to invalidate. This
 * only chooses between two correct paths, so it does not matter that the replica may lag. */
static bool fetch_is_wasted(const struct node *n, const struct engine_call *e, struct cache_place at, slice_t key)
{
    enum { RECENT_EDIT_MS = 100 };
    const struct node_group *g = &n->groups[at.group];
    if (e->cmd->fn == engine_handle_get || !g->hosted || cache_machine(g) == NULL ||
        cacher_has_copy(cache_here(n)->cacher, at, key)) {
        return false;
    }
    uint64_t edited_ms = cache_sm_edited_ms(cache_machine(g), key);
    return edited_ms != 0 && n->now_ms < edited_ms + RECENT_EDIT_MS;
}

/* Returns true if a missing copy should not be fetched, because the link to the leader has a backlog or could get one.
 * Unlike reads at the leader, fetches are not paced, and they all start again if the backlog outlasts the lease. */
static bool fetch_would_queue(const struct call *c, struct cache_place at, slice_t key)
{
    enum { FETCH_BYTES_MAX = 256 * 1024 };
    const struct node *n = c->n;
    const struct node_group *g = &n->groups[at.group];
    if (g->leads || n->opt.cache_back || cache_conn(c->conn)->tracking ||
        cacher_has_copy(cache_here(n)->cacher, at, key)) {
        return false;
    }
    struct cacher_stats stats;
    cacher_stats(cache_here(n)->cacher, &stats);
    uint64_t version, value_bytes = stats.bytes / (stats.lines + 1);
    if (stats.busy > 0 && g->hosted && !g->state_released) {
        struct cache_item item;
        cache_sm_get(cache_machine(g), key, g->applied_time, &item, &version);
        value_bytes = item.value.len;
    }
    return link_flow_has_backlog(n, node_peer_of(c->n, group_leader_hint(n, g))) ||
           stats.busy * value_bytes > FETCH_BYTES_MAX;
}

bool route_avoids_copies(const struct call *c, slice_t key)
{
    if (cache_here(c->n)->lacks_copies) {
        /* A gateway borrows only the values of strings, and could not tell whether a key has another type. */
        return c->cmd->flags & CMD_WRITE || c->cmd->traits & TRAIT_ANY_TYPE || !call_may_use_copy(c, key);
    }
    return c->n->link_health.avoids_copies && !cache_conn(c->conn)->tracking;
}

/* Returns true if a command on one string goes through the line of its key. */
static bool uses_line(const struct call *c, const struct engine_call *e, struct cache_place at, slice_t key)
{
    const struct cacher *lines = cache_here(c->n)->cacher;
    /* A line holds no long value, and a write through it must fit an entry. An MSET may have been split into SETs. */
    if (e->join == NULL ? c->large : e->argv[e->argc - 1].len > LIMIT_VALUE_BYTES) {
        return false;
    }
    if (c->n->opt.cache_back) {
        return c->long_at == 0; /* A large value is never dirty in a line. */
    }
    if (e->cmd->flags & CMD_WRITE) {
        /* The leader's invalidations say whose write has caused them, which a tracking client needs to know. */
        if (cache_conn(c->conn)->tracking) {
            return false;
        }
        /* Only a read makes the node cache a key. */
        return cacher_has_copy(lines, at, key) && !will_change_nothing(c->n, e, at.group);
    }
    /* A read does not wait for the writes of other clients, of which a hot key always has some. CACHE.GET does, because
     * it reports on the line. */
    if (!engine_may_use_line(c) || (e->join != NULL && e->join->kind == JOIN_ENTRY)) {
        return engine_may_use_line(c);
    }
    if (route_avoids_copies(c, key) || fetch_would_queue(c, at, key)) {
        return false;
    }
    /* The line of a hash, for example, would only redirect the command. A tracking client needs that line anyway. */
    bool is_other = e->cmd->traits & TRAIT_ANY_TYPE && e->join == NULL && !cache_conn(c->conn)->tracking &&
                    predict_other_type(c->n, at.group, key);
    return !is_other && !cacher_is_writing(lines, at, key) && !fetch_is_wasted(c->n, e, at, key);
}

/* Returns true if a command that is executed on a line (write-back) or by the leader may begin now. */
static bool may_begin(struct call *c, bool on_line)
{
    if (!on_line) {
        return route_lines_are_done(c);
    }
    if (!c->n->opt.cache_back) {
        return true;
    }
    if (c->cmd->flags & CMD_WRITE && c->n->stopping) {
        call_error(c, "LOADING", "this node is shutting down: nothing was done, ask another node");
        return false;
    }
    return (!client_queue_is_busy(c->conn) || call_alone(c)) && !cache_has_no_room(c);
}

bool route_tracked_copies_are_here(struct call *c, const struct engine_call *e)
{
    if (!track_wants(c->conn) || c->large || c->n->opt.cache_back || c->n->opt.is_gateway ||
        !reads_only(c->n, e->cmd)) {
        return true;
    }
    struct buf keys = {0};
    uint32_t group = route_find_keys(c->n, e, &keys).group;
    bool here = !node_group_serves(c->n, group, SERVICE_CACHE) ||
                track_await_copies(c, buf_slice(&keys), client_queue_is_busy(c->conn));
    buf_fini(&keys);
    return here;
}

bool engine_may_split(struct call *c)
{
    return c->transaction != NULL ||
           may_begin(c, c->n->opt.cache_back || (!(c->cmd->flags & CMD_WRITE) && !client_queue_is_busy(c->conn)));
}

bool route_has_whole_pairs(struct call *c, const struct engine_call *e)
{
    return e->cmd->key_step != 2 || e->argc % 2 == 1 ||
           command_arity_error(&(struct command_context){.cmd = e->cmd, .reply = c->reply});
}

static bool keys_are_valid(struct call *c, const struct engine_call *e, const struct command_keys *keys)
{
    if (keys->several_groups && keys->too_long.len == 0) {
        call_error(c, "CROSSGROUP", "the keys%s live in different groups: nothing was done. %s",
                   e->cmd->traits & TRAIT_RUNS_SCRIPT ? " of this script" : "",
                   e->extra_key != NULL ? "Read the value, and write it to the other database" : CROSSGROUP_HINT);
    }
    return cache_key_ok(c, keys->too_long) && !keys->several_groups;
}

bool engine_find_group(struct call *c, uint32_t *group)
{
    struct engine_call e = engine_call_of(c);
    struct command_keys keys = route_find_keys(c->n, &e, NULL);
    *group = keys.group;
    route_count_slots(c, &e, CROSS_SLOT_COMMAND);
    return keys_are_valid(c, &e, &keys);
}

/* Returns true if the command can be routed. Otherwise it replies with an error. */
static bool is_routable(struct call *c, const struct engine_call *e, const struct command_keys *keys)
{
    bool valid = route_has_whole_pairs(c, e) && keys_are_valid(c, e, keys);
    syn_assert(valid || e->join == NULL);
    return valid;
}

/* A command that has begun, and whose reply will arrive later. */
struct begun_command {
    uint64_t cookie;
    struct cache_ask *ask;
    slice_t step;
};

static inline struct begun_command begin_command(struct call *c, const struct engine_call *e)
{
    uint64_t cookie = cache_ask_new(c->n, c->conn->id, c->slot, e->cmd->flags & CMD_WRITE, e->join, e->part);
    struct cache_ask *ask = cache_ask_find(cache_doors(c->n), cookie);
    ask->operation = (uint8_t)command_operation(e->cmd);
    ask->audit = e->cmd->flags & CMD_AUDITED ? audit_begin(c) : NULL;
    c->later = true;
    record_broadcast_read(c, e);
    slice_t step = encode_step(c->n, e, c->long_at);
    if (c->long_at > 0) {
        large_upload_sent(c->conn);
    }
    return (struct begun_command){cookie, ask, step};
}

static void submit_to_transaction(struct call *c, const struct engine_call *e, const struct command_keys *keys)
{
    /* A SELECT may have changed the database since the command was queued. */
    if (engine_fits_transaction(c, "CROSSGROUP")) {
        add_to_transaction(c, e, keys);
    }
}

static void submit_to_line(struct call *c, const struct engine_call *e, struct cache_place at, slice_t key)
{
    struct node *n = c->n;
    bool writes = e->cmd->flags & CMD_WRITE;
    bool ends_on_line = !writes || n->opt.cache_back; /* With write-through, a write continues to the leader. */
    if (e->join == NULL && !may_begin(c, ends_on_line)) {
        return;
    }
    struct begun_command begun = begin_command(c, e);
    begun.ask->key_hash = at.hash;
    if (writes) {
        conn_writes(c->conn, c->slot, at.hash);
        cache_ask_set_work(n, begun.ask, 1 + (uint32_t)(begun.step.len / WORK_UNIT_BYTES));
    } else {
        begun.ask->large = c->cmd->flags & (CMD_BIG_REPLY | CMD_DEFERS_REPLY);
        if (track_wants(c->conn)) {
            cache_ask_keep_key(begun.ask, key);
        }
    }
    uint64_t lines_end = cache_conn(c->conn)->lines_end;
    bool was_queued = client_queue_is_busy(c->conn);
    if (ends_on_line) {
        cache_conn(c->conn)->lines_end = c->slot + 1;
    }
    cache_doors(n)->writer = c->conn->id;
    run_on_line(n, e->cmd, at, key, begun.step, begun.cookie, false);
    cache_doors(n)->writer = 0;
    /* If the line has redirected the command to the leader at once, the next commands can follow it in the queue. */
    if (!n->opt.cache_back && !was_queued && client_queue_is_busy(c->conn)) {
        cache_conn(c->conn)->lines_end = lines_end;
    }
}

static void submit_to_leader(struct call *c, const struct engine_call *e, const struct command_keys *keys)
{
    if (e->join == NULL && !(route_lines_are_done(c) && route_tracked_copies_are_here(c, e))) {
        return;
    }
    if (keys->n == 1 && !e->together) {
        borrowing_count_direct(c->n, e->cmd, keys->first);
    }
    struct begun_command begun = begin_command(c, e);
    enqueue(c->n, e, keys, begun.step, begun.cookie, client_flags(c->conn));
    if (c->large) {
        door_buf_used(&engine_node(c->n)->steps);
        door_buf_used(&engine_node(c->n)->keys);
    }
}

enum command_path { PATH_HERE, PATH_TRANSACTION, PATH_LINE, PATH_LEADER };

/* Decides where a command runs. For PATH_LINE, `at` receives the place of the line. */
static enum command_path choose_path(struct call *c, const struct engine_call *e, const struct command_keys *keys,
                                     struct cache_place *at)
{
    bool cacheable = e->cmd->traits & TRAIT_CACHED;
    if (cacheable && keys->n == 0) {
        return PATH_HERE;
    }
    if (c->transaction != NULL) {
        return PATH_TRANSACTION;
    }
    if (!cacheable || keys->n != 1 || e->skip_line ||
        (cache_here(c->n)->lacks_copies && route_avoids_copies(c, keys->first))) {
        return PATH_LEADER;
    }
    *at = c->placed && keys->first.ptr == c->argv[1].ptr ? call_place(c) : cache_place(c->n, keys->first);
    return uses_line(c, e, *at, keys->first) ? PATH_LINE : PATH_LEADER;
}

void engine_submit(struct call *c, const struct engine_call *e)
{
    struct command_keys keys = route_find_keys(c->n, e, NULL);
    struct cache_place at = {0};
    if (!is_routable(c, e, &keys) || (c->n->layout.streams_apart && split_keys_intercept(c, e))) {
        return;
    }
    if (c->n->disk_sharing.refused != 0 && e->argv == c->argv && e->join == NULL && c->long_at == 0 &&
        disk_refuses_early(c)) {
        return;
    }
    switch (choose_path(c, e, &keys, &at)) {
    case PATH_HERE:
        run_here(c, e);
        break;
    case PATH_TRANSACTION:
        submit_to_transaction(c, e, &keys);
        break;
    case PATH_LINE:
        submit_to_line(c, e, at, keys.first);
        break;
    case PATH_LEADER:
        submit_to_leader(c, e, &keys);
        break;
    }
    if (keys.n > 1 && e->cmd->fn != engine_handle_keys) {
        route_count_slots(c, e, CROSS_SLOT_COMMAND);
    }
}

void engine_handle(struct call *c)
{
    struct engine_call e = engine_call_of(c);
    engine_submit(c, &e);
}

void engine_handle_get(struct call *c)
{
    if (!engine_may_use_line(c) || c->n->link_health.avoids_copies || !cache_get_hit(c)) {
        engine_handle(c);
    }
}
