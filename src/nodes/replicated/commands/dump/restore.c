/* Implements RESTORE. The value is built apart from the keyspace, which changes only once the whole payload has proved
 * valid. What the RDB reader accepts, and the texts of its errors, are therefore part of the cluster version. */
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/dump/dump.h"

#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/keys/expire.h"
#include "nodes/replicated/engine/collection.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/key_types.h"
#include "nodes/replicated/engine/request_memory.h"
#include "nodes/replicated/engine/stream_key.h"
#include "nodes/replicated/engine/string_value.h"

#include <inttypes.h>

enum { TTL_ARG = 2, PAYLOAD_ARG = 3 };

/* Redis stores the expiry time of a hash field in 48 bits. */
#define FIELD_EXPIRY_MS_MAX ((UINT64_C(1) << 48) - 1)

struct restore_options {
    bool replace, absolute_ttl;
    int64_t idle_s, frequency; /* -1 if the option is absent */
};

/* --- Reading the payload */

bool restore_refuse(struct restore *r, const char *reason)
{
    return command_error(r->c, "ERR", "Bad data format: %s", reason);
}

bool restore_element_fits(struct restore *r, uint64_t bytes, uint64_t limit)
{
    return bytes <= limit ||
           command_error(r->c, "LIMIT", "an element has %" PRIu64 " bytes, the most is %" PRIu64 ": nothing was done",
                         bytes, limit);
}

const struct rdb_item *restore_next(struct restore *r)
{
    const struct rdb_item *item = rdb_next(r->reader);
    item = item != NULL && item->kind == RDB_KEY_END ? rdb_next(r->reader) : item;
    uint64_t bytes = rdb_reader_decoded_bytes(r->reader) - r->charged_bytes;
    r->charged_bytes += bytes;
    if (!command_charge(r->c, PAYLOAD_ITEM_WORK + bytes * HELD_BYTE_WORK)) {
        r->c->run->current.work_left = 0; /* The work has been done, so it must not be free to repeat. */
    } else if (item != NULL && item->kind == RDB_UNSUPPORTED) {
        command_error(r->c, "ERR", "Bad data format: Synaxis cannot hold %s", item->unsupported.what);
    } else if (item != NULL) {
        return item;
    } else if (rdb_reader_status(r->reader) == RDB_TOO_LARGE) {
        command_error(r->c, "LIMIT", "%s: nothing was done, use synaxis import", rdb_reader_error(r->reader));
    } else {
        r->complete = rdb_reader_status(r->reader) == RDB_DONE || restore_refuse(r, rdb_reader_error(r->reader));
    }
    return NULL;
}

/* --- Strings and collections */

static bool restore_string(struct restore *r)
{
    struct buf value = {0};
    buf_reserve(&value, 1);
    for (const struct rdb_item *item; (item = restore_next(r)) != NULL;) {
        buf_append_slice(&value, item->element.name);
    }
    struct key key = r->key;
    key.type = KEY_STRING;
    key.value = buf_slice(&value);
    key.large = false;
    key.expire_ms = r->expire_ms;
    bool ok = r->complete && (r->is_absent || key_modified(r->c, &key));
    buf_fini(&value);
    return ok;
}

/* A field that has expired is added too, so that a repetition is noticed. Its name is appended to `expired`. */
static bool add_element(struct restore *r, struct collection *col, const struct rdb_element *from, struct buf *expired)
{
    struct command_context *c = r->c;
    struct element e = {.member = from->name, .value = from->value};
    if (!restore_element_fits(r, e.member.len > e.value.len ? e.member.len : e.value.len, command_value_limit(c))) {
        return false;
    }
    if (col->type == KEY_LIST) {
        collection_insert(col, collection_count(col), e.member);
        return !collection_failed(col);
    }
    if (col->type == KEY_ZSET) {
        e.score = score_encode(from->score);
    } else if (from->expires_ms > FIELD_EXPIRY_MS_MAX) {
        return restore_refuse(r, "the expiry time of a hash field is out of range");
    } else if (from->expires_ms > c->wall_ms) {
        e.score = (uint64_t)expiry_deadline(c, AS_UNIX_TIME, (int64_t)from->expires_ms);
    } else if (from->expires_ms != 0) {
        buf_put_bytes(expired, e.member);
    }
    return collection_put(col, &e) || restore_refuse(r, "a member or field is repeated");
}

static bool read_collection(struct restore *r, struct collection *col)
{
    struct buf expired = {0};
    const struct rdb_item *item;
    do {
        item = restore_next(r);
    } while (item != NULL && add_element(r, col, &item->element, &expired));
    bool valid = r->complete && (collection_count(col) > 0 || restore_refuse(r, "the collection is empty"));
    for (struct reader names = reader_of(buf_slice(&expired)); valid && reader_left(&names) > 0;) {
        collection_remove(col, reader_bytes(&names));
    }
    buf_fini(&expired);
    r->is_absent |= collection_count(col) == 0;
    return valid && !collection_failed(col);
}

static bool restore_collection(struct restore *r, enum key_type type)
{
    struct collection col;
    collection_open_temporary(r->c, type, &col);
    bool valid = read_collection(r, &col);
    if (!valid || r->is_absent) {
        collection_discard(&col);
        return valid;
    }
    return collection_replace(&col, &r->key, r->expire_ms);
}

/* --- The command */

/* Checks that this group stores keys of the type. NODE_TYPE may put streams and other keys on different nodes. */
static bool belongs_here(struct restore *r, enum rdb_type type)
{
    const struct execution *x = r->c->run;
    uint8_t service = type == RDB_STREAM ? x->env.cluster.layout->stream_service : SERVICE_CACHE;
    return (!(x->env.cluster.layout->missing >> service & 1) &&
            execution_group_of(x, service, r->key.name) == x->env.group) ||
           command_error(r->c, "NOSERVICE", "this type of key needs nodes with NODE_TYPE=%s: nothing was done",
                         layout_node_type(service));
}

static bool restore_value(struct restore *r)
{
    static const enum key_type COLLECTIONS[] = {
        [RDB_LIST] = KEY_LIST, [RDB_SET] = KEY_SET, [RDB_ZSET] = KEY_ZSET, [RDB_HASH] = KEY_HASH};
    if (rdb_reader_status(r->reader) != RDB_READING) {
        return command_error(r->c, "ERR", "DUMP payload version or checksum are wrong");
    }
    const struct rdb_item *first = restore_next(r);
    if (first == NULL || !belongs_here(r, first->key.type)) {
        return false;
    }
    return first->key.type == RDB_STRING   ? restore_string(r)
           : first->key.type == RDB_STREAM ? restore_stream(r)
                                           : restore_collection(r, COLLECTIONS[first->key.type]);
}

/* A payload that is too long for an ordinary argument has been uploaded as a large value, which no key keeps. */
static bool restore_payload(struct restore *r)
{
    struct command_context *c = r->c;
    struct key argument = {.type = KEY_STRING, .value = c->argv[PAYLOAD_ARG], .large = c->large_arg == PAYLOAD_ARG};
    if (argument.large && !cache_sm_has_large(c->run->env.keys, argument.value)) {
        return command_error(c, "BUSY",
                             "parts of the payload are no longer in memory: nothing was done, send it again");
    }
    struct buf joined = {0};
    slice_t payload;
    bool ok =
        command_charge(c, string_length(&argument) * PAYLOAD_BYTE_WORK) && string_join(c, &argument, &joined, &payload);
    if (ok) {
        uint64_t most = command_limits(c)->string_bytes, memory = request_memory_limit(c->run);
        r->reader = rdb_read_payload(payload, most < memory ? most : memory);
        ok = restore_value(r);
        rdb_reader_free(r->reader);
    }
    buf_fini(&joined);
    c->run->current.large_stored = false;
    return ok;
}

static bool parse_options(struct command_context *c, struct restore_options *o)
{
    bool valid = true;
    for (uint32_t i = PAYLOAD_ARG + 1; valid && i < c->argc; i++) {
        bool has_value = i + 1 < c->argc;
        if (slice_ieq(c->argv[i], "REPLACE")) {
            o->replace = true;
        } else if (slice_ieq(c->argv[i], "ABSTTL")) {
            o->absolute_ttl = true;
        } else if (slice_ieq(c->argv[i], "IDLETIME") && has_value && o->frequency < 0) {
            valid = command_int(c, c->argv[++i], &o->idle_s) &&
                    (o->idle_s >= 0 || command_error(c, "ERR", "Invalid IDLETIME value, must be >= 0"));
        } else if (slice_ieq(c->argv[i], "FREQ") && has_value && o->idle_s < 0) {
            valid = command_int(c, c->argv[++i], &o->frequency) &&
                    ((o->frequency >= 0 && o->frequency <= UINT8_MAX) ||
                     command_error(c, "ERR", "Invalid FREQ value, must be >= 0 and <= 255"));
        } else {
            valid = command_syntax_error(c);
        }
    }
    return valid;
}

static bool parse_ttl(struct restore *r, bool absolute)
{
    struct command_context *c = r->c;
    int64_t ttl_ms;
    if (!command_int(c, c->argv[TTL_ARG], &ttl_ms)) {
        return false;
    }
    if (ttl_ms <= 0) {
        return ttl_ms == 0 || command_error(c, "ERR", "Invalid TTL value, must be >= 0");
    }
    struct expiry_option expiry = {.kind = absolute ? EXPIRY_PXAT : EXPIRY_PX, .amount = c->argv[TTL_ARG]};
    bool valid = expiry_option_resolve(c, &expiry);
    r->is_absent = expiry.deadline_ms <= (int64_t)c->now_ms;
    r->expire_ms = r->is_absent ? 0 : (uint64_t)expiry.deadline_ms;
    return valid;
}

static bool name_is_free(struct restore *r)
{
    bool is_stream = command_key_class(r->c->cmd, r->c->argv) == KEYS_STREAMS;
    return (r->key.type == KEY_ABSENT && !(is_stream && stream_exists_without_key(r->c, r->key.name))) ||
           command_error(r->c, "BUSYKEY", BUSY_KEY_TEXT);
}

static void restore_command(struct command_context *c)
{
    struct restore_options o = {.idle_s = -1, .frequency = -1};
    struct restore r = {.c = c};
    if (!parse_options(c, &o) || !key_open_write(c, c->argv[1], KEY_ANY, &r.key) || !(o.replace || name_is_free(&r)) ||
        !parse_ttl(&r, o.absolute_ttl) || !restore_payload(&r)) {
        return;
    }
    resp_simple(c->reply, "OK");
    if (!r.is_absent) {
        report_key_restored(c->run, r.key.name, o.idle_s > 0 ? (uint64_t)o.idle_s : 0,
                            o.frequency > 0 ? (uint8_t)o.frequency : 0);
        key_event(c, r.key.name, KEY_ANY, "restore");
    } else if (r.key.type != KEY_ABSENT && key_delete(c, &r.key)) {
        key_event(c, r.key.name, KEY_ANY, "del");
    }
}

static const struct command ROWS[] = {
    {"RESTORE", -4, KEY_WRITE | CMD_LONG_ARG, engine_handle, "generic",
     "Creates a key from the reply to DUMP of Synaxis, Redis or Valkey.",
     "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]", "0.7.0", FEATURE_REDIS_7_4,
     ONE_KEY, restore_command, TRAIT_ANY_TYPE | TRAIT_GROWS},
};
const struct command_table restore_rows = COMMAND_TABLE(ROWS);
