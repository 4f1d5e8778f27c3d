/* Replays what Redis 6.2 to 8 and Valkey send to their replicas (replay.h).
 *
 * A master replicates only the commands that have changed something, and has already replaced scripts and random or
 * blocking commands by their effects. Most commands can therefore be forwarded as they are, and conditions such as NX
 * can be dropped. The table lists the others: those with times, with several keys, or without a key. */
#include "cli/import/follow/replay.h"

#include "cli/cli.h"
#include "cli/import/follow/arguments.h"
#include "cli/import/follow/doubted_keys.h"
#include "cli/import/follow/write_batch.h"
#include "cli/import/follow/held_ttls.h"
#include "cli/import/stored_value.h"
#include "rdb/reader.h"
#include "utils/number.h"

#include <inttypes.h>

const struct resp_limits REPLAY_LIMITS = {.args_max = INT32_MAX,
                                          .bulk_bytes_max = LIMIT_LARGE_BYTES,
                                          .inline_bytes_max = IMPORT_WORD_BYTES,
                                          .command_bytes_max = UINT32_MAX};

/* One command of the stream. */
struct call {
    struct replay *replay;
    struct import *im;
    const struct rule *rule;
    slice_t *argv;
    uint32_t argc;
    uint32_t database; /* in the target; valid once a key has turned out to be selected */
};

struct rule {
    const char *name;
    void (*replay)(struct call *c);
    uint32_t argc_min;
    /* The index of the key without which the command is skipped, or 0 if the function decides that. */
    uint32_t key;
    enum time_unit unit;
};

/* --- Arguments */

static void refuse(const struct call *c, const char *reason)
{
    slice_t first = c->argc > 1 ? c->argv[1] : WORD("");
    import_stop(&c->im->report, CLI_FAILED, "cannot apply %.*s \"%.*s\" of the source's database %" PRIu64 ": %s",
                SHOWN(c->argv[0]), SHOWN(first), c->replay->database, reason);
}

static uint64_t number_at(const struct call *c, uint32_t index)
{
    int64_t number = 0;
    if (index >= c->argc || !number_parse(c->argv[index], &number) || number < 0) {
        refuse(c, "a number is missing or invalid");
        return 0;
    }
    return (uint64_t)number;
}

static uint64_t deadline_at(const struct call *c, uint32_t index, enum time_unit unit)
{
    uint64_t ms = number_at(c, index);
    if (unit == SECONDS || unit == UNIX_SECONDS) {
        ms = ms < INT64_MAX / 1000 ? ms * 1000 : INT64_MAX;
    }
    return unit == SECONDS || unit == MILLISECONDS ? c->replay->arrived_ms + ms
                                                   : import_deadline(c->im, ms > 0 ? ms : 1);
}

/* Returns true if a key of a source's database is to be imported. It stops the import if the target cannot hold it. */
static bool selects_in(const struct call *c, uint64_t from, slice_t key)
{
    char reason[IMPORT_REASON_BYTES];
    if (!import_selects(c->im, from, key)) {
        return false;
    }
    if (!import_accepts_name(import_target_database(c->im, from), key, reason)) {
        refuse(c, reason);
    } else {
        import_take_database(c->im, (uint32_t)import_target_database(c->im, from));
    }
    return !import_stopped(&c->im->report);
}

static bool selects(const struct call *c, slice_t key)
{
    return selects_in(c, c->replay->database, key);
}

static void refuse_mixed_keys(const struct call *c)
{
    refuse(c, "it uses both keys that are imported and keys that are not; select all of them");
}

/* --- Writing */

static struct lane *lane_of(const struct call *c, slice_t key)
{
    return write_batch_lane(c->im->batch, c->database, key);
}

static void write_key(const struct call *c, slice_t key, const slice_t *argv, uint32_t argc)
{
    lane_add(lane_of(c, key), argv, argc);
    c->replay->client_writes++;
}

static void forward(struct call *c)
{
    write_key(c, c->argv[c->rule->key], c->argv, c->argc);
}

static void forward_slow(struct call *c)
{
    forward(c);
    write_batch_count_slow_command(c->im->batch);
}

static void ignore(struct call *c)
{
    (void)c;
}

/* Writes a whole key in the way of a snapshot, after all earlier commands. */
static void copy_key(const struct call *c, uint32_t database, struct import_key *key)
{
    write_batch_commit(c->im->batch);
    import_select(&c->im->target, database);
    import_copy(c->im, &key, 1);
    if (key->state != STATE_COPIED) {
        refuse(c, key->state == STATE_GONE ? "the key is missing in the target" : key->reason);
    }
    c->replay->client_writes++;
}

static void delete_key(const struct call *c, slice_t key)
{
    c->replay->client_writes += !held_ttls_may_expire(c->im->held, c->database, key, false);
    lane_add(lane_of(c, key), ARGS(WORD("DEL"), key));
    held_ttls_forget(c->im->held, c->database, key);
}

/* --- Strings */

struct set_options {
    uint64_t deadline_ms;
    bool keep_ttl;
};

static struct set_options parse_set_options(const struct call *c, uint32_t from)
{
    struct set_options o = {0};
    for (uint32_t i = from; i < c->argc; i++) {
        slice_t option = c->argv[i];
        if (arguments_time_unit(option) != NO_TIME) {
            o.deadline_ms = deadline_at(c, ++i, arguments_time_unit(option));
        } else if (slice_ieq(option, "KEEPTTL")) {
            o.keep_ttl = true;
        } else if (option.len > 2 && slice_ieq(slice_of(option.ptr, 2), "IF")) {
            i++; /* IFEQ and the similar conditions have an argument. */
        } else if (!slice_ieq(option, "NX") && !slice_ieq(option, "XX") && !slice_ieq(option, "GET")) {
            refuse(c, "it has an unknown option");
        }
    }
    return o;
}

static void set_string(const struct call *c, slice_t key, slice_t value, struct set_options o)
{
    if (o.keep_ttl) {
        write_key(c, key, ARGS(WORD("SET"), key, value, WORD("KEEPTTL")));
        return;
    }
    held_ttls_forget(c->im->held, c->database, key);
    if (value.len > LIMIT_ELEMENT_BYTES) { /* A transaction cannot carry such a value. */
        struct stored_value stored = {.type = VALUE_STRING, .deadline_ms = o.deadline_ms};
        stored_value_add(c->im, &stored, &(struct rdb_item){.kind = RDB_ELEMENT, .element.name = value});
        copy_key(c, c->database, &(struct import_key){.name = key, .stored = &stored});
        stored_value_fini(&stored);
    } else if (o.deadline_ms != 0) {
        uint64_t ttl_ms = held_ttls_set(c->im->held, c->database, key, o.deadline_ms);
        write_key(c, key, ARGS(WORD("SET"), key, value, WORD("PX"), NUMBER(ttl_ms)));
    } else {
        write_key(c, key, ARGS(WORD("SET"), key, value));
    }
}

static void replay_set(struct call *c)
{
    set_string(c, c->argv[1], c->argv[2], parse_set_options(c, 3));
}

static void replay_setex(struct call *c)
{
    set_string(c, c->argv[1], c->argv[3], (struct set_options){.deadline_ms = deadline_at(c, 2, c->rule->unit)});
}

/* Sets the pairs of keys and values between two indexes one by one, because they may belong to different lanes. */
static void set_strings(const struct call *c, uint32_t from, uint32_t end)
{
    struct set_options o = parse_set_options(c, end);
    for (uint32_t i = from; i + 1 < end; i += 2) {
        if (selects(c, c->argv[i])) {
            set_string(c, c->argv[i], c->argv[i + 1], o);
        }
    }
}

static void replay_mset(struct call *c)
{
    set_strings(c, 1, c->argc);
}

static void replay_msetex(struct call *c)
{
    uint64_t pairs = number_at(c, 1);
    if (pairs > (c->argc - 2) / 2) {
        refuse(c, "it has too few arguments");
        return;
    }
    set_strings(c, 2, 2 + 2 * (uint32_t)pairs);
}

/* --- Keys of any type */

static void replay_del(struct call *c)
{
    for (uint32_t i = 1; i < c->argc; i++) {
        if (selects(c, c->argv[i])) {
            delete_key(c, c->argv[i]);
        }
    }
}

static void replay_expire(struct call *c)
{
    uint64_t ttl_ms = held_ttls_set(c->im->held, c->database, c->argv[1], deadline_at(c, 2, c->rule->unit));
    write_key(c, c->argv[1], ARGS(WORD("PEXPIRE"), c->argv[1], NUMBER(ttl_ms)));
}

/* The payload is decoded here, because the TTLs of hash fields in it have to be held. */
static void replay_restore(struct call *c)
{
    struct rdb_reader *reader = rdb_read_payload(c->argv[3], UINT32_MAX);
    struct stored_value value = {0};
    char reason[IMPORT_REASON_BYTES];
    for (const struct rdb_item *item; (item = rdb_next(reader)) != NULL;) {
        if (item->kind == RDB_UNSUPPORTED) {
            snprintf(reason, sizeof reason, "Synaxis cannot hold %s", item->unsupported.what);
            refuse(c, reason);
        }
        stored_value_add(c->im, &value, item);
    }
    if (rdb_reader_status(reader) != RDB_DONE) {
        refuse(c, rdb_reader_error(reader));
    }
    if (number_at(c, 2) != 0) {
        value.deadline_ms = deadline_at(
            c, 2, arguments_find(c->argv, c->argc, 4, "ABSTTL") < c->argc ? UNIX_MILLISECONDS : MILLISECONDS);
    }
    copy_key(c, c->database, &(struct import_key){.name = c->argv[1], .stored = &value});
    stored_value_fini(&value);
    rdb_reader_free(reader);
}

/* Copies or moves the command's first key to a name in a database of the source. */
static void transfer(const struct call *c, uint64_t new_database, slice_t new_key, bool move)
{
    slice_t key = c->argv[1];
    bool has_key = selects(c, key);
    if (new_database == c->replay->database && slice_eq(key, new_key)) {
        return;
    }
    if (selects_in(c, new_database, new_key)) {
        uint32_t to = (uint32_t)import_target_database(c->im, new_database);
        if (!has_key) {
            refuse_mixed_keys(c);
            return;
        }
        if (lane_of(c, key) != write_batch_lane(c->im->batch, to, new_key)) {
            struct import_server *origin = write_batch_server(c->im->batch, c->database);
            copy_key(c, to, &(struct import_key){.name = new_key, .origin = origin, .origin_name = key});
        } else if (move) {
            write_key(c, key, ARGS(WORD("RENAME"), key, new_key));
        } else {
            write_key(c, key, ARGS(WORD("COPY"), key, new_key, WORD("REPLACE")));
            write_batch_count_slow_command(c->im->batch);
        }
        held_ttls_copy(c->im->held, c->database, key, to, new_key);
        doubted_keys_spread(c->im->doubted, c->database, key, to, new_key);
    }
    if (move && has_key) {
        delete_key(c, key);
    }
}

static void replay_rename(struct call *c)
{
    transfer(c, c->replay->database, c->argv[2], true);
}

static void replay_move(struct call *c)
{
    transfer(c, number_at(c, 2), c->argv[1], true);
}

static void replay_copy(struct call *c)
{
    uint32_t option = arguments_find(c->argv, c->argc, 3, "DB");
    transfer(c, option < c->argc ? number_at(c, option + 1) : c->replay->database, c->argv[2], false);
}

/* --- Commands on several keys */

/* Forwards a command that writes the key at index `key`, and reads those from `from` up to `end`. */
static void store(const struct call *c, uint32_t key, uint32_t from, uint64_t end)
{
    if (!selects(c, c->argv[key])) {
        return;
    }
    for (uint32_t i = from; i < end && i < c->argc; i++) {
        if (!selects(c, c->argv[i])) {
            refuse_mixed_keys(c);
        } else if (lane_of(c, c->argv[i]) != lane_of(c, c->argv[key])) {
            refuse(c, "its keys are in different Raft groups of the sharded target; choose another database with --db");
        }
        /* LMOVE and its relatives write both keys. */
        doubted_keys_spread(c->im->doubted, c->database, c->argv[i], c->database, c->argv[key]);
        doubted_keys_spread(c->im->doubted, c->database, c->argv[key], c->database, c->argv[i]);
    }
    write_key(c, c->argv[key], c->argv, c->argc);
}

static void store_slowly(const struct call *c, uint32_t key, uint32_t from, uint64_t end)
{
    store(c, key, from, end);
    write_batch_count_slow_command(c->im->batch);
}

static void move_element(struct call *c)
{
    store(c, selects(c, c->argv[1]) ? 1 : 2, 1, 3);
}

static void store_from_one(struct call *c)
{
    store_slowly(c, 1, 2, 3);
}

static void store_from_rest(struct call *c)
{
    store_slowly(c, c->rule->key, c->rule->key + 1, c->argc);
}

static void store_from_counted(struct call *c)
{
    store_slowly(c, 1, 3, 3 + number_at(c, 2));
}

static void store_by_option(struct call *c)
{
    uint32_t i = c->argc - 2;
    while (i > 1 && !slice_ieq(c->argv[i], "STORE") && !slice_ieq(c->argv[i], "STOREDIST")) {
        i--;
    }
    /* The patterns of SORT name further keys, which the target would read as missing unless they are imported. */
    for (uint32_t k = 2; k + 1 < c->argc && selects(c, c->argv[i + 1]); k++) {
        slice_t pattern = c->argv[k + 1];
        if ((slice_ieq(c->argv[k], "BY") || slice_ieq(c->argv[k], "GET")) &&
            memchr(pattern.ptr, '*', pattern.len) != NULL && !selects(c, pattern)) {
            refuse_mixed_keys(c);
        }
    }
    store_slowly(c, i + 1, 1, 2);
}

/* --- Hash fields */

/* Forwards the command with the time at `index` replaced by a held TTL in milliseconds. */
static void forward_with_field_ttl(struct call *c, uint32_t index, enum time_unit unit)
{
    c->argv[index] = NUMBER(held_ttls_set_field(c->im->held, c->database, c->argv[1], deadline_at(c, index, unit)));
    forward(c);
}

static void replay_hexpire(struct call *c)
{
    c->argv[0] = WORD("HPEXPIRE");
    arguments_put_fields_last(c->argv, c->argc, 1);
    forward_with_field_ttl(c, 2, c->rule->unit);
}

static void replay_hsetex(struct call *c)
{
    uint32_t end = arguments_put_fields_last(c->argv, c->argc, 2);
    for (uint32_t i = 2; i + 1 < end; i++) {
        enum time_unit unit = arguments_time_unit(c->argv[i]);
        if (unit != NO_TIME) {
            c->argv[i] = WORD("PX");
            forward_with_field_ttl(c, i + 1, unit);
            return;
        }
    }
    forward(c);
}

static void replay_hdel(struct call *c)
{
    c->replay->client_writes += !held_ttls_may_expire(c->im->held, c->database, c->argv[1], true);
    lane_add(lane_of(c, c->argv[1]), c->argv, c->argc);
}

/* --- Streams */

static void replay_trim(struct call *c)
{
    c->argc = arguments_drop_trim_limit(c->argv, c->argc);
    forward(c);
}

/* The time of delivery is on the source's clock, so it becomes an idle time. */
static void replay_xclaim(struct call *c)
{
    char idle[IMPORT_WORD_BYTES];
    uint32_t option = arguments_find(c->argv, c->argc, 6, "TIME");
    if (option + 1 < c->argc) {
        c->argv[option] = WORD("IDLE");
        c->argv[option + 1] = import_number(idle, import_age_ms(c->im, (int64_t)number_at(c, option + 1)));
    }
    forward(c);
}

/* --- Commands without keys */

static void replay_select(struct call *c)
{
    c->replay->database = number_at(c, 1);
}

static void replay_multi_or_exec(struct call *c)
{
    c->replay->in_transaction = slice_ieq(c->argv[0], "MULTI");
}

static void empty_database(const struct call *c, uint64_t database)
{
    if (database < DATABASES) {
        write_batch_empty_database(c->im->batch, (uint32_t)database);
        held_ttls_forget_database(c->im->held, (uint32_t)database);
        c->replay->client_writes++;
    }
}

static void replay_flushdb(struct call *c)
{
    empty_database(c, import_target_database(c->im, c->replay->database));
}

static void replay_flushall(struct call *c)
{
    for (uint32_t database = 0; database < DATABASES; database++) {
        if (import_writes_to(c->im, database)) {
            empty_database(c, database);
        }
    }
}

static void replay_swapdb(struct call *c)
{
    if (c->im->file != NULL) {
        if (!database_map_swap(&c->im->final_databases, number_at(c, 1), number_at(c, 2))) {
            refuse(c, "the database's number is too high; import an RDB file instead");
        }
    } else if (import_target_database(c->im, number_at(c, 1)) != NOT_IMPORTED ||
               import_target_database(c->im, number_at(c, 2)) != NOT_IMPORTED) {
        import_say(&c->im->report, "the source has run SWAPDB; starting over with a new snapshot");
        c->replay->needs_snapshot = true;
    }
}

/* Channels belong to no database, so only the import of a whole server forwards their messages. */
static void replay_publish(struct call *c)
{
    if (c->im->source_database == ALL_DATABASES && c->im->report.cli->opt.match.n == 0 &&
        !slice_eq(c->argv[1], WORD("__sentinel__:hello"))) {
        lane_add(write_batch_lane(c->im->batch, 0, WORD("")), c->argv, c->argc);
    }
}

/* In a file, append_only_check has reported the command before anything was written. */
static void replay_function(struct call *c)
{
    struct import_report *report = &c->im->report;
    if (report->cli->opt.follow) {
        import_report_left_out(report, NULL, "the source has run FUNCTION %.*s; functions are not copied",
                               SHOWN(c->argv[1]));
        if (!report->cli->opt.partial) {
            import_stop(report, CLI_FAILED, "to go on without functions, start over with --delete --partial");
        }
    }
}

static void refuse_script(struct call *c)
{
    refuse(c, "the source replicates scripts instead of their effects; set its lua-replicate-commands to yes");
}

static const struct rule RULES[] = {
    {"SET", replay_set, 3, 1, NO_TIME},
    {"SETNX", replay_set, 3, 1, NO_TIME},
    {"SETEX", replay_setex, 4, 1, SECONDS},
    {"PSETEX", replay_setex, 4, 1, MILLISECONDS},
    {"MSET", replay_mset, 3, 0, NO_TIME},
    {"MSETNX", replay_mset, 3, 0, NO_TIME},
    {"MSETEX", replay_msetex, 4, 0, NO_TIME},
    {"DEL", replay_del, 2, 0, NO_TIME},
    {"UNLINK", replay_del, 2, 0, NO_TIME},
    {"EXPIRE", replay_expire, 3, 1, SECONDS},
    {"PEXPIRE", replay_expire, 3, 1, MILLISECONDS},
    {"EXPIREAT", replay_expire, 3, 1, UNIX_SECONDS},
    {"PEXPIREAT", replay_expire, 3, 1, UNIX_MILLISECONDS},
    {"RESTORE", replay_restore, 4, 1, NO_TIME},
    {"RESTORE-ASKING", replay_restore, 4, 1, NO_TIME},
    {"RENAME", replay_rename, 3, 0, NO_TIME},
    {"RENAMENX", replay_rename, 3, 0, NO_TIME},
    {"MOVE", replay_move, 3, 0, NO_TIME},
    {"COPY", replay_copy, 3, 0, NO_TIME},
    {"LMOVE", move_element, 3, 0, NO_TIME},
    {"RPOPLPUSH", move_element, 3, 0, NO_TIME},
    {"SMOVE", move_element, 3, 0, NO_TIME},
    {"LINSERT", forward_slow, 2, 1, NO_TIME},
    {"ZRANGESTORE", store_from_one, 3, 1, NO_TIME},
    {"GEOSEARCHSTORE", store_from_one, 3, 1, NO_TIME},
    {"SUNIONSTORE", store_from_rest, 2, 1, NO_TIME},
    {"SINTERSTORE", store_from_rest, 2, 1, NO_TIME},
    {"SDIFFSTORE", store_from_rest, 2, 1, NO_TIME},
    {"PFMERGE", store_from_rest, 2, 1, NO_TIME},
    {"BITOP", store_from_rest, 4, 2, NO_TIME},
    {"ZUNIONSTORE", store_from_counted, 4, 1, NO_TIME},
    {"ZINTERSTORE", store_from_counted, 4, 1, NO_TIME},
    {"ZDIFFSTORE", store_from_counted, 4, 1, NO_TIME},
    {"SORT", store_by_option, 4, 0, NO_TIME},
    {"GEORADIUS", store_by_option, 4, 0, NO_TIME},
    {"GEORADIUSBYMEMBER", store_by_option, 4, 0, NO_TIME},
    {"HPEXPIREAT", replay_hexpire, 3, 1, UNIX_MILLISECONDS},
    {"HSETEX", replay_hsetex, 2, 1, NO_TIME},
    {"HDEL", replay_hdel, 3, 1, NO_TIME},
    {"XADD", replay_trim, 2, 1, NO_TIME},
    {"XTRIM", replay_trim, 2, 1, NO_TIME},
    {"XCLAIM", replay_xclaim, 6, 1, NO_TIME},
    {"XGROUP", forward, 3, 2, NO_TIME},
    {"SELECT", replay_select, 2, 0, NO_TIME},
    {"MULTI", replay_multi_or_exec, 1, 0, NO_TIME},
    {"EXEC", replay_multi_or_exec, 1, 0, NO_TIME},
    {"FLUSHDB", replay_flushdb, 1, 0, NO_TIME},
    {"FLUSHALL", replay_flushall, 1, 0, NO_TIME},
    {"SWAPDB", replay_swapdb, 3, 0, NO_TIME},
    {"PUBLISH", replay_publish, 3, 0, NO_TIME},
    {"SPUBLISH", replay_publish, 3, 0, NO_TIME},
    {"FUNCTION", replay_function, 2, 0, NO_TIME},
    {"EVAL", refuse_script, 1, 0, NO_TIME},
    {"EVALSHA", refuse_script, 1, 0, NO_TIME},
    {"PING", ignore, 1, 0, NO_TIME},
    {"REPLCONF", ignore, 1, 0, NO_TIME},
    {"PFCOUNT", ignore, 1, 0, NO_TIME}, /* It only updates a cached count. */
    {"SCRIPT", ignore, 1, 0, NO_TIME},
};

static const struct rule *find_rule(slice_t name)
{
    static const struct rule OTHER = {"", forward, 2, 1, NO_TIME};
    for (size_t i = 0; i < sizeof RULES / sizeof *RULES; i++) {
        if (slice_ieq(name, RULES[i].name)) {
            return &RULES[i];
        }
    }
    return &OTHER;
}

bool replay_translates(slice_t name)
{
    /* The source replicates MIGRATE as DEL, and INCREX as SET. */
    return find_rule(name)->replay != forward || slice_ieq(name, "MIGRATE") || slice_ieq(name, "INCREX");
}

bool replay_needs_one_group(slice_t name)
{
    void (*replay)(struct call *) = find_rule(name)->replay;
    return replay == move_element || replay == store_from_one || replay == store_from_rest ||
           replay == store_from_counted || replay == store_by_option || slice_ieq(name, "BLMOVE") ||
           slice_ieq(name, "BRPOPLPUSH");
}

void replay_command(struct replay *r, slice_t *argv, uint32_t argc)
{
    struct call c = {r, r->im, find_rule(argv[0]), argv, argc, (uint32_t)import_target_database(r->im, r->database)};
    if (argc < c.rule->argc_min) {
        refuse(&c, "it has too few arguments");
    } else if (c.rule->key == 0 || selects(&c, argv[c.rule->key])) {
        c.rule->replay(&c);
    }
}
