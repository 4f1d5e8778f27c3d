/* Implements FLUSHALL and FLUSHDB. Each group that has keys of the database deletes them atomically, in one entry. That
 * entry replaces the table of a large database, and deletes the keys of a small one individually. If its work exceeds
 * the ceiling, the client's node deletes the keys in portions (cache_many.c). */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/execution.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/replicated/engine/stream_key.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "nodes/keyspace/routing/route_command.h"
#include "utils/database.h"
#include "utils/errors.h"

enum { DELETION_WORK = 800, PAGE_KEYS = 1000 };

static bool options_are_valid(const slice_t *argv, uint32_t argc)
{
    return argc == 1 || (argc == 2 && (slice_ieq(argv[1], "ASYNC") || slice_ieq(argv[1], "SYNC")));
}

/* All keys are listed and paid for before the first is deleted. */
static bool delete_each_key(struct command_context *c, uint64_t n_keys)
{
    struct buf names = {0};
    struct store_scan scan = {.count = PAGE_KEYS, .database = c->db, .types = UINT8_MAX, .keys = &names};
    struct key key;
    bool ok = command_charge(c, n_keys * DELETION_WORK);
    do {
        ok = ok && command_scan(c, &scan);
    } while (ok && scan.cursor != 0);
    for (struct reader r = reader_of(buf_slice(&names)); ok && reader_left(&r) > 0;) {
        ok = key_open_write(c, reader_bytes(&r), KEY_ANY, &key) && key_delete(c, &key);
    }
    buf_fini(&names);
    return ok;
}

static void flush_keys(struct command_context *c)
{
    const struct cache_sm *store = cache_machine(c->run->g);
    uint32_t database = c->cmd->traits & TRAIT_ALL_DATABASES ? DATABASES : c->db;
    uint64_t n_keys = cache_sm_database(store, c->db).keys;
    struct cache_sm_stats all;
    cache_sm_stats(store, &all);
    bool has_tables = c->run->g->cluster_version >= FEATURE_DATABASE_TABLES;
    bool is_alone = database == 0 && (has_tables ? !cache_sm_uses_other_databases(store) : n_keys == all.keys);
    uint64_t scanned = has_tables || n_keys == 0 ? n_keys : all.keys;
    if (!options_are_valid(c->argv, c->argc)) {
        command_syntax_error(c);
    } else if (c->nested && !command_has_database(c, database)) {
        return;
    } else if (database == DATABASES || (is_alone && !stream_may_lack_key(c->run->g))) {
        command_clear(c, DATABASES);
        resp_simple(c->reply, "OK");
    } else if (c->run->current.unit->flags & UNIT_DECLARED_ONLY) {
        command_error(c, "LIMIT",
                      "with CACHE_WRITE_POLICY=back, this database cannot be flushed atomically: nothing was deleted, "
                      "send FLUSHDB by itself");
    } else if (has_tables && bound_reached(c->run->n->opt.bounds, BOUND_PORTION_KEYS, n_keys)) {
        if (command_charge(c, cache_sm_linked_keys(store, database) * DELETION_WORK)) {
            command_clear(c, database);
            resp_simple(c->reply, "OK");
        }
    } else if (command_can_afford(c, n_keys * DELETION_WORK + scanned * SCAN_STEP_WORK) && delete_each_key(c, n_keys)) {
        resp_simple(c->reply, "OK");
    }
}

/* Elements that blocking pops have not delivered yet must not come back, and a fill that began earlier must not
 * store its value. A command that is sent alone and runs into a
 * limit also counts, because its node goes on to delete the keys in portions. */
static void flush_command(struct command_context *c)
{
    flush_keys(c);
    bool flushes = c->reply->ptr[c->reply_start] != '-' || (!c->nested && options_are_valid(c->argv, c->argc));
    c->run->current.cause |= flushes ? CAUSE_FLUSH : 0;
    if (flushes) {
        bool all = c->cmd->traits & TRAIT_ALL_DATABASES;
        deletion_notes_add(c->run->g, all ? DELETION_FLUSHALL : DELETION_FLUSHDB, all ? 0 : c->db, SLICE_NONE);
    }
    uint32_t leases = flushes ? cache_sm_end_fills_of(cache_machine(c->run->g), c->db) : 0;
    c->run->current.work_left -= (int64_t)leases * SCAN_STEP_WORK;
    if (flushes && handover_table_flush(&engine_machine(c->run->g)->handovers,
                                        c->cmd->traits & TRAIT_ALL_DATABASES ? DATABASES : c->db)) {
        c->run->current.changed = true;
        c->run->current.reversible = false;
    }
}

/* --- Sent alone */

struct flush {
    struct cache_join join; /* Only its gather is used. The number of a part is its group. */
    const struct command *cmd;
    uint8_t database;
    struct group_span groups, stream_groups;
    struct buf step;
    uint32_t recalls; /* the leaders that are recalling cached copies (home_recall.c), plus 1 during begin_flush() */
    struct buf too_large; /* the groups (u32 each) whose keys must be deleted in portions */
    /* This lists the separate stream groups (u32 each) whose streams must be deleted in portions. They come last,
     * because DEL reaches a stream only if no key has its name. */
    struct buf too_many_streams;
};

static void send_to_groups(struct node *n, struct flush *f, struct group_span groups)
{
    gather_expect(&f->join.g, groups.count);
    for (uint32_t g = groups.first; g < groups.first + groups.count; g++) {
        struct unit unit = {.flags = n->opt.cache_back ? UNIT_DECLARED_ONLY : 0, .steps = buf_slice(&f->step)};
        uint64_t cookie = cache_ask_new(n, f->join.g.conn, f->join.g.slot, true, &f->join, g);
        client_queue_add(n, f->join.g.conn, &unit,
                         &(struct unit_route){.group = g, .order = ORDER_KEYS, .frees = true, .cookie = cookie});
    }
}

/* The command is sent after the last recall, even if its client has gone by then. */
static void count_recall(struct node *n, struct flush *f)
{
    if (--f->recalls == 0) {
        send_to_groups(n, f, f->groups);
        send_to_groups(n, f, f->stream_groups);
    }
}

static void flush_take(struct node *n, struct gather *g, uint32_t group, slice_t reply)
{
    struct flush *f = (struct flush *)g;
    enum error_word word;
    if (f->recalls > 0) {
        count_recall(n, f);
    } else if (reply.ptr[0] == '-' && error_find(reply, &word) && word == ERROR_LIMIT) {
        buf_put_u32(node_group_serves(n, group, SERVICE_CACHE) ? &f->too_large : &f->too_many_streams, group);
    } else if (reply.ptr[0] == '-') {
        gather_fail(g, reply);
    }
}

static void flush_end(struct node *n, struct gather *g, struct buf *reply)
{
    struct flush *f = (struct flush *)g;
    buf_append_slice(&f->too_large, buf_slice(&f->too_many_streams));
    if (f->too_large.len == 0) {
        resp_simple(reply, "OK");
    } else {
        cache_many_clear(n, conn_find(n, g->conn),
                         &(struct cache_clear){f->cmd, g->slot, f->database, buf_slice(&f->too_large)});
        gather_leave(g);
    }
}

static void flush_fini(struct gather *g)
{
    buf_fini(&((struct flush *)g)->step);
    buf_fini(&((struct flush *)g)->too_large);
    buf_fini(&((struct flush *)g)->too_many_streams);
}

static const struct gather_kind FLUSH = {
    .size = sizeof(struct flush), .take = flush_take, .end = flush_end, .fini = flush_fini};

/* Returns true if the group may have so many cached copies that its leader should recall them first. */
static bool needs_recall(const struct node *n, uint32_t group, uint32_t database)
{
    if (n->cluster_version < FEATURE_DATABASE_TABLES || n->opt.cache_back || cache_here(n)->is_bft) {
        return false;
    }
    const struct cache_sm *store = cache_machine(&n->groups[group]);
    uint64_t keys = 0;
    for (uint32_t i = 0; store != NULL && i < DATABASES; i++) {
        keys += i == database || database == DATABASES ? cache_sm_database(store, i).keys : 0;
    }
    return store == NULL || n->groups[group].applied == 0 || keys > bound_of(n->opt.bounds, BOUND_PORTION_KEYS);
}

static void begin_flush(struct call *c)
{
    struct flush *f = gather_new(c->n, &FLUSH, c);
    uint32_t database = c->cmd->traits & TRAIT_ALL_DATABASES ? DATABASES : c->conn->db;
    f->cmd = c->cmd;
    f->database = c->conn->db;
    f->recalls = 1;
    f->groups = engine_groups_of(c);
    if (c->n->layout.streams_apart) {
        f->stream_groups = database_groups(c->n, SERVICE_QUEUE, database);
    }
    step_put_command(&f->step, c->conn->db, 0, c->argv, c->argc);
    for (uint32_t g = f->groups.first; g < f->groups.first + f->groups.count; g++) {
        if (needs_recall(c->n, g, database)) {
            struct request *r = gather_ask(c->n, &f->join.g, g, g);
            buf_put_u8(&r->payload, SERVICE_CACHE);
            buf_put_u8(&r->payload, CACHE_QUERY_RECALL);
            buf_put_u32(&r->payload, database == DATABASES ? UINT32_MAX : 1u << database);
            f->recalls++;
            request_submit(c->n, r);
        }
    }
    count_recall(c->n, f);
    gather_go(c->n, &f->join.g);
}

static void handle_flush(struct call *c)
{
    if (!options_are_valid(c->argv, c->argc)) {
        call_error(c, "ERR", "syntax error");
    } else if (c->transaction == NULL) {
        begin_flush(c);
    } else {
        engine_handle(c);
    }
}

static const struct command ROWS[] = {
    {"FLUSHALL", -1, KEY_WRITE | CMD_REPLY_AUDITED | CMD_ALONE, handle_flush, "server",
     "Deletes all keys of all databases.", "[ASYNC | SYNC]", "0.3.0", NO_NAMES, flush_command,
     TRAIT_OWN_HANDLER | TRAIT_FREES | TRAIT_ALL_DATABASES},
    {"FLUSHDB", -1, KEY_WRITE | CMD_REPLY_AUDITED | CMD_ALONE, handle_flush, "server",
     "Deletes all keys of this database.", "[ASYNC | SYNC]", "0.3.0", NO_NAMES, flush_command,
     TRAIT_OWN_HANDLER | TRAIT_FREES | TRAIT_WHOLE_DATABASE},
};
const struct command_table flush_rows = COMMAND_TABLE(ROWS);
