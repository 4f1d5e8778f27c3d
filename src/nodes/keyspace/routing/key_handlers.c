/* The handlers of the commands on keys whose route depends on more than their keys. */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/replicated/commands/keys/key_arguments.h"
#include "nodes/service_calls.h"

/* With the option GET the reply may be large. A cached copy knows neither the leases to fill, the floors of fencing
 * tokens nor the log, so it cannot decide on FILL, FENCE or SINCE. An argument that only looks like one of these
 * options does no harm. */
void handle_set(struct call *c)
{
    struct engine_call e = engine_call_of(c);
    bool returns_old = false;
    e.always_writes = true;
    for (uint32_t i = 3; i < c->argc; i++) {
        e.always_writes &= !set_is_condition(c->argv[i]);
        returns_old |= slice_ieq(c->argv[i], "GET");
        e.skip_line |= slice_ieq(c->argv[i], "FILL") || slice_ieq(c->argv[i], "SINCE") ||
                       (c->n->opt.cache_back && slice_ieq(c->argv[i], "FENCE"));
    }
    if (!returns_old || c->transaction != NULL || call_admit_big_reply(c)) {
        engine_submit(c, &e);
    }
}

void handle_delex(struct call *c)
{
    struct engine_call e = engine_call_of(c);
    e.skip_line = c->argc > 2 && slice_ieq(c->argv[2], "SINCE");
    engine_submit(c, &e);
}

/* A destination in another database is not among the arguments, so the handler declares it. */
void handle_destination(struct call *c)
{
    struct destination d;
    struct engine_call e = engine_call_of(c);
    const char *error = parse_destination(c->argv, c->argc, e.db, &d);
    slice_t name = buf_slice(&d.name);
    e.extra_key = d.db != e.db ? &name : NULL;
    if (error != NULL) {
        call_error(c, "ERR", "%s", error);
    } else {
        engine_submit(c, &e);
    }
    buf_fini(&d.name);
}

/* A node without a cached copy of the key may not have applied its last write yet, so the leader reports its usage. */
void handle_object(struct call *c)
{
    struct engine_call e = engine_call_of(c);
    bool reads_usage = c->argc == 3 && (slice_ieq(c->argv[1], "FREQ") || slice_ieq(c->argv[1], "IDLETIME"));
    if (reads_usage && !cache_here(c->n)->lacks_copies && !c->n->opt.cache_back) {
        enum eviction_policy policy = eviction_policy_of(c->n, e.db);
        e.skip_line = (policy_is_lru(policy) || policy_is_lfu(policy)) &&
                      !cacher_has_copy(cache_here(c->n)->cacher, cache_place(c->n, c->argv[2]), c->argv[2]);
    }
    engine_submit(c, &e);
}

/* Keys of different groups are read one by one, and compared at the client's node. */
void handle_lcs(struct call *c)
{
    if (c->transaction != NULL || cache_group(c->n, c->argv[1]) == cache_group(c->n, c->argv[2])) {
        engine_handle(c);
    } else if (engine_may_split(c)) {
        cache_join_lcs(c);
    }
}

void handle_reset_fence(struct call *c)
{
    uint64_t token;
    if (cache_key_ok(c, c->argv[1]) && arg_name(c, c->argv[2], "the resource", LIMIT_KEY_BYTES) &&
        arg_u64(c, c->argv[3], "the token", 0, UINT64_MAX, &token)) {
        engine_handle(c);
    }
}
