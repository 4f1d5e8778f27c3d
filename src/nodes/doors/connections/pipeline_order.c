/* Makes the commands of a RESP connection take effect in the order in which they were sent (docs/internals/wire.md).
 *
 * A command begins while earlier ones are unanswered only if it cannot overtake one that it depends on. Otherwise the
 * connection is paused until all of them are answered. This file lists the cases that may proceed. */
#include "nodes/doors/connections/pipeline_order.h"

#include "nodes/base_node/routing/write_order.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/service_calls.h"

#include "nodes/doors/connections/blocked_command.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/door.h"
#include "utils/compare.h"

/* A larger command is worth a commit of its own, and so is a longer run of commands of one kind. */
enum { JOINED_ARGS_MAX = 1024, JOINED_BYTES_MAX = 128 * 1024, JOINED_RUN_MAX = 256 };

/* Commands are sorted into "lanes" by the kind of data that they use. Commands of different lanes are never in flight
 * together, except for LANE_NONE and the case in passes_blocked_commands(). */
enum lane {
    LANE_NONE,   /* uses no shared state, like PING */
    LANE_ALONE,  /* may depend on anything, like INFO, ACL or SCAN */
    LANE_ENGINE, /* commands and transactions that the command engine keeps in order (keyspace/routing/client_queue.h)
                  */
    /* Other key commands and stream commands. Their service itself orders the commands on each key or stream. */
    LANE_KEYS,
    LANE_STREAMS,
    /* Key commands that may block (CACHE.LEASE), queue commands, and lock and session commands. This file orders them,
     * by comparing the keys, topics or resources that they use. */
    LANE_FILLS,
    LANE_MESSAGES,
    LANE_RESOURCES,
};

static enum lane lane_of(const struct call *c)
{
    const struct command *cmd = c->cmd;
    if (command_uses_engine(cmd) || c->joins_engine || c->is_joined || multi_exec_may_overlap(c)) {
        return LANE_ENGINE;
    }
    switch (cmd->names[0].kind) {
    case NAME_KEY:
        return cmd->flags & CMD_BLOCKING ? LANE_FILLS : LANE_KEYS;
    case NAME_STREAM:
        /* The group is "stream" or "queue". Comparing whole names would add 1 % to a pipelined publish. */
        return cmd->group[0] == 's' ? LANE_STREAMS : LANE_MESSAGES;
    case NAME_RESOURCE:
        return LANE_RESOURCES;
    default:
        break;
    }
    if (strcmp(cmd->group, "session") == 0) {
        return LANE_RESOURCES;
    }
    return cmd->flags & (CMD_FAST | CMD_KEEPS_CACHING) ? LANE_NONE : LANE_ALONE;
}

static bool compares_names(enum lane lane)
{
    return lane >= LANE_FILLS;
}

/* The names that a command uses. A command with no name or with several is treated as if it used all names. */
struct footprint {
    bool all;
    uint32_t hash;
};

static struct footprint footprint_of(const struct call *c)
{
    struct name_range range = {0};
    if (!command_next_names(c->cmd, c->argv, c->argc, &range) || range.n > 1) {
        return (struct footprint){.all = true};
    }
    return (struct footprint){.hash = name_hash(c->n, c->argv[range.at])};
}

/* Returns true if the command, which has CMD_SKIPS_BLOCKED, need not wait for `earlier`. A renewal must not wait for
 * another group's leader, so it waits only for a command on exactly its own lock. */
static bool may_skip(struct footprint names, const struct door_slot *earlier)
{
    return slot_may_block(earlier) &&
           (earlier->blocked.state == BLOCKED_WAITING || names.all || earlier->name_hash != names.hash);
}

static bool depends_on(const struct call *c, struct footprint names, const struct door_slot *earlier)
{
    if (earlier->done || !(earlier->writes || (earlier->reads && c->cmd->flags & CMD_WRITE))) {
        return false;
    }
    if (c->cmd->flags & CMD_SKIPS_BLOCKED && may_skip(names, earlier)) {
        return false;
    }
    bool same_names = names.all || earlier->writes_many || earlier->reads_many || earlier->name_hash == names.hash;
    const struct doors *d = c->n->doors;
    if (c->overlaps_settlements && earlier->stats != NULL &&
        d->table[earlier->stats - d->stats]->flags & CMD_SKIPS_BLOCKED) {
        return false;
    }
    bool repeats = c->cmd->flags & CMD_SELF_ORDERED && d->table[earlier->stats - d->stats] == c->cmd;
    return same_names && (!repeats || (earlier->may_retry && earlier->blocked.state != BLOCKED_WAITING));
}

static bool is_independent(const struct call *c)
{
    struct footprint names = footprint_of(c);
    for (uint64_t slot = c->conn->first_slot; slot < c->slot; slot++) {
        if (depends_on(c, names, conn_slot(c->conn, slot))) {
            return false;
        }
    }
    return true;
}

/* Returns true if this write could overtake an earlier one that is being resent. Writes of one turn travel together and
 * keep their order. Writes of different turns keep it only while none of them has to be resent. */
static bool may_overtake_retry(const struct call *c)
{
    const struct node *n = c->n;
    return write_order_is_retrying(n) && c->cmd->flags & CMD_WRITE && c->conn->order.turn != n->turn_no &&
           !pipeline_is_blocked(c->conn);
}

static bool may_overlap(const struct call *c, enum lane lane)
{
    const struct conn_pipeline *o = &c->conn->order;
    if (lane != o->lane || (lane != LANE_ENGINE && lane != LANE_MESSAGES && may_overtake_retry(c))) {
        return false;
    }
    if (lane == LANE_ENGINE && pipeline_is_blocked(c->conn)) {
        /* A command that has begun no longer notices CLIENT PAUSE or a disconnection, so only one that may block
         * anyway follows a read that may. */
        return c->joins_engine && slot_may_block(conn_slot(c->conn, c->slot));
    }
    if (!compares_names(lane)) {
        return true;
    }
    bool repeats = o->same_command == c->cmd && (c->cmd->flags & CMD_SELF_ORDERED || !(c->cmd->flags & CMD_WRITE));
    return repeats || is_independent(c);
}

/* Returns true if the command is a release, renewal or acknowledgement, and all unanswered commands before it are
 * blocked in WAIT or BLOCK. It must not wait for those, or the lock or message that it concerns could expire. */
static bool passes_blocked_commands(const struct call *c)
{
    bool passes = c->cmd->flags & CMD_SKIPS_BLOCKED;
    for (uint64_t slot = c->conn->first_slot; passes && slot < c->slot; slot++) {
        const struct door_slot *earlier = conn_slot(c->conn, slot);
        passes = earlier->done || may_skip(footprint_of(c), earlier);
    }
    return passes;
}

static bool is_small(const struct call *c)
{
    uint64_t bytes = call_expansion(c);
    for (uint32_t i = 0; i < c->argc && c->argc <= JOINED_ARGS_MAX; i++) {
        bytes += c->argv[i].len;
    }
    return c->argc <= JOINED_ARGS_MAX && bytes <= JOINED_BYTES_MAX;
}

/* Returns true if a lock or queue command should travel with the engine's commands. Its own service is cheaper for a
 * connection that sends only one kind, and answers a query without a log entry. It also does not wait for other
 * clients' writes of keys, so earlier mixtures do not count for a command whose lock or message could expire meanwhile.
 */
static bool should_join(struct call *c)
{
    const struct conn_pipeline *o = &c->conn->order;
    bool is_busy = o->end > c->conn->first_slot;
    bool is_mixed = o->joins_left > 0 || (is_busy && o->last_kind != c->cmd->names[0].kind);
    bool may_lead = c->more_input && (o->has_paused || !(c->cmd->flags & CMD_SKIPS_BLOCKED));
    return is_mixed && (is_busy ? o->lane == LANE_ENGINE && !pipeline_is_blocked(c->conn) : may_lead) &&
           (c->cmd->flags & CMD_WRITE || (is_busy && o->has_write)) && is_small(c) && call_may_join(c) &&
           services_transaction_format()->accepts_joined(c);
}

bool pipeline_may_begin(struct call *c)
{
    struct conn_pipeline *o = &c->conn->order;
    c->is_joined = c->cmd->may_join != NULL && should_join(c);
    o->has_paused = c->again;
    if (c->again) {
        o->joins_left = JOINED_RUN_MAX;
        return false;
    }
    enum lane lane = lane_of(c);
    o->recheck = false;
    if (o->end > c->conn->first_slot && o->same_command != NULL && o->same_command->traits & TRAIT_BLOCKING_POP) {
        return c->cmd == o->same_command || call_alone(c); /* The handler decides whether a repeated pop waits. */
    }
    if (lane == LANE_ALONE || c->cmd->flags & CMD_ALONE) {
        return call_alone(c);
    }
    if (o->end <= c->conn->first_slot || lane == LANE_NONE || may_overlap(c, lane)) {
        return true;
    }
    if (passes_blocked_commands(c)) {
        /* If this command puts a second lane in flight, record the lane as LANE_ALONE, so that later commands overlap
         * with neither. */
        o->lane = lane == o->lane ? o->lane : (uint8_t)LANE_ALONE;
        return true;
    }
    /* A command that has to pause may as well begin the engine's lane, unless it ends a long run of its kind there. */
    bool ends_run = o->lane == LANE_ENGINE && o->joins_left == 0;
    bool could_join = (lane == LANE_ENGINE || c->cmd->may_join != NULL) && !pipeline_is_blocked(c->conn);
    o->joins_left = could_join && !ends_run ? JOINED_RUN_MAX : 0;
    o->has_paused = true;
    o->recheck = (lane == o->lane || c->cmd->flags & CMD_SKIPS_BLOCKED) && pipeline_is_blocked(c->conn);
    return call_alone(c);
}

void pipeline_hold(struct conn *c, uint64_t slot, void (*release)(struct conn *c))
{
    c->order.release = release;
    c->order.held_slot = slot;
    c->order.lane = LANE_ALONE;
}

static void recheck_next_command(struct node *n, struct conn *c)
{
    if (c->order.recheck) {
        c->order.recheck = c->alone = false;
        conn_resume(n, c);
    }
}

void pipeline_on_waiting(struct node *n, struct request *r)
{
    struct conn *c = conn_find(n, r->conn);
    if (c != NULL) {
        blocked_confirm(n, r->conn, r->slot);
        recheck_next_command(n, c);
    }
}

void pipeline_on_reply(struct node *n, struct conn *c, uint64_t slot)
{
    void (*release)(struct conn * c) = c->order.release;
    if (release != NULL && slot == c->order.held_slot) {
        c->order.release = NULL;
        release(c);
    }
    recheck_next_command(n, c);
}

void pipeline_begun(const struct call *c)
{
    struct conn *conn = c->conn;
    struct conn_pipeline *o = &conn->order;
    /* EXEC has left MULTI by now. Unless it runs alone, it has joined the engine's commands. */
    enum lane lane = c->cmd->flags & CMD_NOT_QUEUED && !conn->alone ? LANE_ENGINE : lane_of(c);
    if (conn->kind != DOOR_RESP || c->slot < conn->first_slot || lane == LANE_NONE) {
        return;
    }
    if (o->end <= conn->first_slot) {
        *o = (struct conn_pipeline){
            .lane = (uint8_t)lane, .same_command = c->cmd, .turn = c->n->turn_no, .joins_left = o->joins_left};
    } else if (c->is_joined && (o->last_kind != c->cmd->names[0].kind ||
                                (c->cmd->flags & (CMD_WRITE | CMD_SELF_ORDERED)) == CMD_WRITE)) {
        o->joins_left = JOINED_RUN_MAX; /* A service would pause for each write that it does not order itself. */
    }
    o->joins_left = (uint16_t)minus_or_zero(o->joins_left, c->is_joined);
    o->last_kind = c->is_joined ? c->cmd->names[0].kind : 0;
    o->has_write |= (c->cmd->flags & (CMD_WRITE | CMD_NOT_QUEUED)) != 0;
    struct door_slot *s = conn_slot(conn, c->slot);
    o->same_command = o->same_command == c->cmd && !s->may_retry ? c->cmd : NULL;
    o->end = conn->next_slot;
    o->blocking_end = slot_may_block(s) ? o->end : o->blocking_end;
    if (compares_names(lane)) {
        struct footprint names = footprint_of(c);
        s->name_hash = names.hash;
        s->writes = c->cmd->flags & CMD_WRITE;
        s->reads = !s->writes;
        s->writes_many = s->writes && names.all;
        s->reads_many = s->reads && names.all;
    }
}

void pipeline_allow_repeat(const struct call *c, slice_t input, size_t size)
{
    if (c->later && c->cmd != NULL && c->cmd->traits & TRAIT_BLOCKING_POP && !c->large && input.len >= 2 * size &&
        memcmp(input.ptr, input.ptr + size, size) == 0) {
        c->conn->alone = false;
    }
}

bool pipeline_is_blocked(const struct conn *c)
{
    return c->order.blocking_end > c->first_slot;
}

bool pipeline_may_exceed_bound(const struct node *n, const struct conn *c)
{
    /* A transaction takes a slot for MULTI, one for EXEC and two for each command, although it is a single unit. */
    enum { TRANSACTION_FACTOR = 3 };
    uint64_t slots = TRANSACTION_FACTOR * bound_of(n->opt.bounds, BOUND_PIPELINE);
    return c->kind == DOOR_RESP && c->order.lane == LANE_ENGINE && c->last_command->flags & CMD_NOT_QUEUED &&
           c->next_slot - c->first_slot < slots && client_memory_may_keep(n, slots * sizeof *c->slots);
}

bool pipeline_orders_client(const struct command *cmd)
{
    /* A held reply to LOCK.WATCH would be overtaken by the notifications of later changes. */
    bool is_lock_request = strcmp(cmd->group, "lock") == 0 && strcmp(cmd->name, "LOCK.WATCH") != 0;
    bool is_write = cmd->flags & CMD_WRITE && !(cmd->traits & TRAIT_BLOCKING_POP);
    return is_write || is_lock_request || cmd->traits & TRAIT_RUNS_SCRIPT || strcmp(cmd->name, "EXEC") == 0 ||
           strcmp(cmd->name, "WATCH") == 0;
}
