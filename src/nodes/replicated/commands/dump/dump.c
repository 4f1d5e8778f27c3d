/* Implements DUMP, which serializes a value in Redis' format. */
#include "nodes/replicated/commands/dump/dump.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/streams/stream_state.h"
#include "nodes/replicated/engine/collection.h"
#include "nodes/replicated/engine/string_value.h"

/* The most that a group, a consumer or a pending entry adds to a payload, apart from its name. */
enum { STREAM_RECORD_BYTES = 48 };

struct dump {
    struct command_context *c;
    struct rdb_value value;
    uint64_t bytes; /* about the size of the payload so far */
};

/* Charges for one more part of the value, and checks that the reply has room for it. */
static bool may_add(struct dump *d, uint64_t bytes)
{
    d->bytes += bytes;
    return command_reply_fits(d->c, d->bytes) && command_charge(d->c, PAYLOAD_ITEM_WORK + bytes * PAYLOAD_BYTE_WORK);
}

static bool dump_string(struct dump *d, const struct key *key)
{
    uint64_t length = string_length(key);
    if (!string_open_bytes(d->c, key) || !may_add(d, length)) {
        return false;
    }
    for (uint64_t at = 0; at < length;) {
        slice_t piece = string_piece(d->c, key, at, length);
        rdb_add_element(&d->value, &(struct rdb_element){.name = piece});
        at += piece.len;
    }
    return true;
}

static bool dump_collection(struct dump *d, const struct key *key)
{
    struct collection col;
    struct collection_cursor cursor;
    collection_from_key(d->c, key, &col);
    collection_seek(&col, 0, false, &cursor);
    for (struct element e; collection_next(&cursor, &e);) {
        struct rdb_element element = {.name = e.member, .value = e.value};
        if (key->type == KEY_ZSET) {
            element.score = score_decode(e.score);
        } else if (key->type == KEY_HASH && e.score != 0) {
            element.expires_ms = e.score - d->c->now_ms + d->c->wall_ms;
        }
        if (!may_add(d, 1 + e.member.len + e.value.len)) {
            return false;
        }
        rdb_add_element(&d->value, &element);
    }
    return !collection_failed(&col);
}

/* --- Streams */

static struct rdb_stream_id rdb_id(struct stream_id id)
{
    return (struct rdb_stream_id){id.ms, id.seq};
}

static int64_t unix_time(const struct command_context *c, uint64_t log_ms)
{
    return (int64_t)(c->wall_ms - stream_elapsed_ms(c, log_ms));
}

/* Adds a message with the fields that XRANGE shows for it, whether it came from XADD or from QUEUE.PUBLISH. */
static bool dump_entry(struct dump *d, const struct queue_message *m, struct buf *scratch)
{
    struct resp_value v;
    if (!may_add(d, m->body.len)) {
        return false;
    }
    buf_clear(scratch);
    put_stream_entry(scratch, m);
    struct reader in = reader_of(buf_slice(scratch));
    if (!resp_next(&in, &v) || !resp_skip(&in) || !resp_next(&in, &v) || v.type != RT_ARRAY || v.count == 0 ||
        v.count % 2 != 0) {
        return command_error(d->c, "ERR", "the stream has an entry without pairs of fields and values: XDEL it first");
    }
    uint32_t n = v.count;
    slice_t *strings = xcalloc(n, sizeof *strings);
    for (uint32_t i = 0; i < n && resp_next(&in, &v); i++) {
        strings[i] = v.str;
    }
    rdb_add_entry(&d->value, &(struct rdb_stream_entry){rdb_id(m->id), strings, n});
    free(strings);
    return true;
}

static bool dump_entries(struct dump *d, const struct stream *s)
{
    const struct partition *p = stream_partition(s);
    struct message_reader reader = {.blocks = true};
    struct buf scratch = {0};
    bool ok = command_charge(d->c, part_live(p) * ENTRY_WORK);
    for (uint64_t at = p->floor; ok && (at = stream_next_entry(p, at)) < p->end; at++) {
        struct queue_message m;
        enum queue_log_got got = stream_message_at(d->c, s, &reader, at, &m);
        ok = got == QUEUE_LOG_OK ? dump_entry(d, &m, &scratch) : got == QUEUE_LOG_GONE;
    }
    buf_fini(&reader.body);
    buf_fini(&scratch);
    return ok;
}

/* Adds the pending entries that have a consumer, or else those that have none, as after QUEUE.NACK. */
static bool dump_pending(struct dump *d, const struct position *group, bool owned)
{
    list_each (it, (struct list *)&group->pends) {
        const struct pend *r = CONTAINER_OF(it, struct pend, all);
        if ((r->consumer != NULL) != owned) {
            continue;
        }
        slice_t owner = r->consumer != NULL ? consumer_name(r->consumer) : SLICE_LIT(RDB_NO_OWNER);
        struct rdb_stream_pending pending = {rdb_id(r->id), unix_time(d->c, r->delivered_ms), r->deliveries};
        if (!command_charge(d->c, owner.len) || !may_add(d, STREAM_RECORD_BYTES)) {
            return false;
        }
        if (!rdb_add_pending(&d->value, owner, &pending)) {
            rdb_add_consumer(&d->value, &(struct rdb_stream_consumer){.name = owner});
            rdb_add_pending(&d->value, owner, &pending);
        }
    }
    return true;
}

static bool dump_group(struct dump *d, const struct position *group)
{
    uint64_t read = position_entries_read(group);
    if (!may_add(d, STREAM_RECORD_BYTES + group->name_len) ||
        !command_charge(d->c, (uint64_t)group->n_consumers * ENTRY_WORK)) {
        return false;
    }
    rdb_add_group(&d->value, &(struct rdb_stream_group){.name = position_name(group),
                                                        .last_id = rdb_id(group->last_id),
                                                        .entries_read = read <= INT64_MAX ? (int64_t)read : -1});
    const struct consumer **consumers = stream_sorted_consumers(group);
    bool ok = true;
    for (uint32_t i = 0; ok && i < group->n_consumers; i++) {
        rdb_add_consumer(&d->value, &(struct rdb_stream_consumer){.name = consumer_name(consumers[i]),
                                                                  .seen_ms = unix_time(d->c, consumers[i]->seen_ms)});
        ok = may_add(d, STREAM_RECORD_BYTES + consumers[i]->name_len);
    }
    free((void *)consumers);
    return ok && dump_pending(d, group, true) && dump_pending(d, group, false);
}

static bool dump_stream(struct dump *d, const struct key *key)
{
    struct stream s;
    if (!stream_open_read(d->c, key->name, &s) || !dump_entries(d, &s)) {
        return false;
    }
    const struct partition *p = stream_partition(&s);
    rdb_set_stream_info(&d->value, &(struct rdb_stream_info){.last_id = rdb_id(p->last_id),
                                                             .max_deleted_id = rdb_id(p->max_deleted_id),
                                                             .entries_added = p->entries_added});
    list_each (it, (struct list *)&p->positions_all) {
        if (!dump_group(d, CONTAINER_OF(it, struct position, all))) {
            return false;
        }
    }
    return true;
}

/* --- The command */

static void reply_payload(struct command_context *c, struct rdb_value *value)
{
    rdb_value_end(value);
    if (command_reply_fits(c, rdb_payload_bytes(value))) {
        buf_printf(c->reply, "$%zu\r\n", rdb_payload_bytes(value));
        rdb_put_payload(c->reply, value);
        buf_append_str(c->reply, "\r\n");
    }
}

bool dump_value(struct command_context *c, struct key *key, struct rdb_value *value)
{
    static const struct {
        enum rdb_type type;
        bool (*add)(struct dump *d, const struct key *key);
    } TYPES[] = {
        [KEY_STRING] = {RDB_STRING, dump_string}, [KEY_STREAM] = {RDB_STREAM, dump_stream},
        [KEY_LIST] = {RDB_LIST, dump_collection}, [KEY_SET] = {RDB_SET, dump_collection},
        [KEY_HASH] = {RDB_HASH, dump_collection}, [KEY_ZSET] = {RDB_ZSET, dump_collection},
    };
    struct dump d = {.c = c, .value.type = TYPES[key->type].type};
    bool ok = key->type == KEY_ABSENT || TYPES[key->type].add(&d, key);
    key->type = key->type == KEY_HASH && d.value.count == 0 ? KEY_ABSENT : key->type;
    *value = d.value;
    return ok;
}

static void dump_command(struct command_context *c)
{
    struct key key;
    struct rdb_value value = {0};
    if (key_open_read(c, c->argv[1], KEY_ANY, &key) && dump_value(c, &key, &value)) {
        if (key.type == KEY_ABSENT) {
            resp_null(c->reply);
        } else {
            reply_payload(c, &value);
        }
    }
    rdb_value_fini(&value);
}

static const struct command ROWS[] = {
    {"DUMP", 2, KEY_READ | CMD_BIG_REPLY, engine_handle, "generic",
     "Returns the value of a key in Redis' serialization format, for RESTORE.", "key", "0.7.0", FEATURE_REDIS_7_4,
     ONE_KEY, dump_command, TRAIT_ANY_TYPE},
};
const struct command_table dump_rows = COMMAND_TABLE(ROWS);
