/* Routes the commands whose keys may be in several groups, such as MGET, MSET and DEL (docs/internals/engine.md,
 * "Commands on several keys"). */
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/keyspace/routing/route_internal.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/keyspace/routing/predictions.h"
#include "nodes/keyspace/routing/split_keys.h"

#include <string.h>

/* Returns true if cached copies can answer for all keys within this call. They then show one moment, because no copy of
 * a new value is granted until all copies that its entry replaced are gone. */
static bool all_keys_are_cached(const struct call *c)
{
    const struct cacher *lines = cache_here(c->n)->cacher;
    const struct doors *d = c->n->doors;
    struct cache_item item;
    uint64_t large_bytes = 0;
    if (!engine_may_use_line(c)) {
        return false;
    }
    for (uint32_t i = 1; i < c->argc; i++) {
        if (route_avoids_copies(c, c->argv[i]) ||
            !cacher_peek(lines, cache_place(c->n, c->argv[i]), c->argv[i], &item) || (!item.exists && item.other)) {
            return false;
        }
        struct cache_large_ref ref;
        if (item.large && cache_get_large_ref(item.value, &ref) && !cache_large_is_streamed(&ref)) {
            return false; /* Only a replica has the bytes. */
        }
        large_bytes += item.value.len >= d->large_min ? item.value.len : 0;
    }
    /* Large values beyond this turn's allowance are read later. If they are too many for the leader to read at once
     * either, the copies are the cheaper source. */
    return large_bytes == 0 || d->turn_bytes + large_bytes < d->turn_max || large_bytes > 2 * LIMIT_VALUE_BYTES;
}

static bool is_mget(const struct call *c)
{
    return strcmp(c->cmd->name, "MGET") == 0;
}

/* Reads several keys of one group at one moment at the leader, and fetches their copies for the next time. MGET is sent
 * as one GET for each key, so that the size of its reply is not limited. */
static void read_at_leader(struct call *c)
{
    bool gets = is_mget(c);
    struct engine_call e = engine_call_of(c);
    e.skip_line = e.together = true;
    if (gets) {
        e.cmd = engine_find_command(c->n, SLICE_LIT("GET"));
        slice_t argv[2] = {SLICE_LIT("GET")};
        e.argv = argv;
        e.argc = 2;
        e.join = cache_join_new(c, JOIN_ARRAY, c->argc - 1);
        for (; e.part < c->argc - 1; e.part++) {
            argv[1] = c->argv[e.part + 1];
            engine_submit(c, &e);
        }
    } else {
        engine_submit(c, &e);
    }
    for (uint32_t i = 1; i < c->argc; i++) {
        if (route_avoids_copies(c, c->argv[i])) {
            cache_here(c->n)->reads++; /* A fetch would have counted the read. */
            borrowing_count_direct(c->n, e.cmd, c->argv[i]);
        } else {
            cache_fetch(c->n, gets ? "STRLEN" : c->cmd->name, c->argv[i]);
        }
    }
}

/* Returns true if a command on several keys is so small that its unit is never uploaded. */
static bool fits_one_entry(const struct call *c)
{
    size_t bytes = 0;
    for (uint32_t i = 1; i < c->argc; i++) {
        bytes += 2 * (sizeof(uint32_t) + c->argv[i].len);
    }
    return c->argc <= LIMITS_OF_VERSION_8.unit_commands && bytes <= LIMITS_OF_VERSION_8.unit_bytes;
}

/* Returns true if the command may be split now. Otherwise it replies with an error, or sets c->again. */
static bool is_ready_to_split(struct call *c, const struct engine_call *e, const struct command_keys *keys)
{
    return route_has_whole_pairs(c, e) && cache_key_ok(c, keys->too_long) &&
           (c->transaction != NULL || route_tracked_copies_are_here(c, e));
}

/* Runs one command for each key, and joins their replies. */
static void submit_each_key(struct call *c)
{
    if (!engine_may_split(c)) {
        return;
    }
    if (is_mget(c)) {
        cache_each_key(c, JOIN_ARRAY, "GET");
    } else if (c->cmd->key_step == 2) {
        cache_each_key(c, JOIN_OK, "SET");
    } else {
        cache_each_key(c, JOIN_SUM, c->cmd->name);
    }
}

/* Returns true if this node reads the keys under its own lease, where copies would save nothing. Long values take the
 * usual path, which does not limit their sum. */
static bool reads_own_replica(const struct call *c, uint32_t group)
{
    return c->n->groups[group].may.grant_leases && !cache_conn(c->conn)->tracking &&
           predict_short_values(c->n, group, c->argv + 1, c->argc - 1);
}

/* Reads keys of one group at one moment: from their copies if all are cached, and otherwise at the leader. */
static void read_together(struct call *c, uint32_t group)
{
    /* Even if its own keys are cached, the command must not overtake a read that waits for a copy. */
    if (!route_lines_are_done(c)) {
        return;
    }
    if (all_keys_are_cached(c)) {
        submit_each_key(c);
    } else if (reads_own_replica(c, group)) {
        struct engine_call e = engine_call_of(c);
        e.skip_line = e.together = true;
        cache_here(c->n)->replica_hits += c->argc - 1;
        engine_submit(c, &e);
    } else {
        read_at_leader(c);
    }
}

enum keys_path { KEYS_ONE_COMMAND, KEYS_READ_TOGETHER, KEYS_SPLIT_DELETE, KEYS_ONE_BY_ONE };

/* Decides how a command on any number of keys runs. It is atomic if its keys are in one group, unless the node uses
 * write-back, or it reads names that may be streams in another group. */
static enum keys_path choose_keys_path(const struct call *c, const struct command_keys *keys)
{
    if (keys->several_groups) {
        return KEYS_ONE_BY_ONE;
    }
    if (c->transaction != NULL || (keys->n == 1 && !is_mget(c))) {
        return KEYS_ONE_COMMAND;
    }
    if (c->n->opt.cache_back) {
        return KEYS_ONE_BY_ONE;
    }
    if (c->n->layout.streams_apart && c->cmd->traits & TRAIT_ANY_TYPE) {
        return c->cmd->flags & CMD_WRITE ? KEYS_SPLIT_DELETE : KEYS_ONE_BY_ONE;
    }
    if (c->cmd->flags & CMD_WRITE || c->large || !fits_one_entry(c)) {
        return KEYS_ONE_COMMAND;
    }
    bool fits_portion = keys->n <= bound_of(c->n->opt.bounds, BOUND_PORTION_KEYS);
    return keys->n > 1 && fits_portion ? KEYS_READ_TOGETHER : KEYS_ONE_BY_ONE;
}

void engine_handle_keys(struct call *c)
{
    struct engine_call e = engine_call_of(c);
    struct command_keys keys = route_find_keys(c->n, &e, NULL);
    switch (choose_keys_path(c, &keys)) {
    case KEYS_ONE_COMMAND:
        engine_submit(c, &e);
        break;
    case KEYS_READ_TOGETHER:
        if (is_ready_to_split(c, &e, &keys)) {
            read_together(c, keys.group);
        }
        break;
    case KEYS_SPLIT_DELETE:
        if (is_ready_to_split(c, &e, &keys)) {
            split_delete(c, keys.group);
        }
        break;
    case KEYS_ONE_BY_ONE:
        if (is_ready_to_split(c, &e, &keys)) {
            submit_each_key(c);
        }
        break;
    }
    if (keys.n > 1) {
        route_count_slots(c, &e, CROSS_SLOT_SPLITTABLE);
    }
}
