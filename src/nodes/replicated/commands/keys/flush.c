/* Implements FLUSHALL and FLUSHDB. Each group that has keys of the database deletes them atomically, in one entry. That
 * entry replaces the table of a large database, and deletes the keys of a small one individually. */
#include "nodes/cache_node/machine/write_cause.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/keys/key_arguments.h"
#include "nodes/replicated/engine/execution.h"

#include "nodes/replicated/machine/engine_machine.h"
#include "utils/database.h"

enum { DELETION_WORK = 800, PAGE_KEYS = 1000 };

bool flush_options_are_valid(const slice_t *argv, uint32_t argc)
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
    const struct cache_sm *store = c->run->env.keys;
    uint32_t database = c->cmd->traits & TRAIT_ALL_DATABASES ? DATABASES : c->db;
    uint64_t n_keys = cache_sm_database(store, c->db).keys;
    struct cache_sm_stats all;
    cache_sm_stats(store, &all);
    bool has_tables = c->run->env.version >= FEATURE_DATABASE_TABLES;
    bool is_alone = database == 0 && (has_tables ? !cache_sm_uses_other_databases(store) : n_keys == all.keys);
    uint64_t scanned = has_tables || n_keys == 0 ? n_keys : all.keys;
    if (!flush_options_are_valid(c->argv, c->argc)) {
        command_syntax_error(c);
    } else if (c->nested && !command_has_database(c, database)) {
        return;
    } else if (database == DATABASES || (is_alone && !queue_sm_has_streams_without_keys(c->run->env.queue))) {
        command_clear(c, DATABASES);
        resp_simple(c->reply, "OK");
    } else if (c->run->current.unit->flags & UNIT_DECLARED_ONLY) {
        command_error(c, "LIMIT",
                      "with CACHE_WRITE_POLICY=back, this database cannot be flushed atomically: nothing was deleted, "
                      "send FLUSHDB by itself");
    } else if (has_tables && bound_reached(c->run->env.cluster.bounds, BOUND_PORTION_KEYS, n_keys)) {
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
    bool flushes = c->reply->ptr[c->reply_start] != '-' || (!c->nested && flush_options_are_valid(c->argv, c->argc));
    if (!flushes) {
        return;
    }
    struct writer *w = writer_of(c->run);
    uint32_t database = c->cmd->traits & TRAIT_ALL_DATABASES ? DATABASES : c->db;
    c->run->current.cause |= CAUSE_FLUSH;
    report_flush(c->run, database);
    c->run->current.work_left -= (int64_t)cache_sm_end_fills_of(w->keys, c->db) * SCAN_STEP_WORK;
    if (handover_table_flush(&w->engine->handovers, database)) {
        c->run->current.changed = true;
        c->run->current.reversible = false;
    }
}

static const struct command ROWS[] = {
    {"FLUSHALL", -1, KEY_WRITE | CMD_REPLY_AUDITED | CMD_ALONE, handle_flush, "server",
     "Deletes all keys of all databases.", "[ASYNC | SYNC]", "0.3.0", FEATURE_ENGINE, NO_NAMES, flush_command,
     TRAIT_OWN_HANDLER | TRAIT_FREES | TRAIT_ALL_DATABASES},
    {"FLUSHDB", -1, KEY_WRITE | CMD_REPLY_AUDITED | CMD_ALONE, handle_flush, "server",
     "Deletes all keys of this database.", "[ASYNC | SYNC]", "0.3.0", FEATURE_ENGINE, NO_NAMES, flush_command,
     TRAIT_OWN_HANDLER | TRAIT_FREES | TRAIT_WHOLE_DATABASE},
};
const struct command_table flush_rows = COMMAND_TABLE(ROWS);
