/* Converts the items of the RDB reader into the records of an import (stored_value.h). */
#include "cli/import/stored_value.h"

#include "cli/import/import.h"
#include "utils/array.h"

enum { PAGE_BYTES = 256 * 1024, PAGE_RECORDS = 1000 };

void stored_value_fini(struct stored_value *v)
{
    buf_fini(&v->groups);
    buf_fini(&v->elements);
}

static void put_record(struct stored_value *v, struct record e)
{
    struct buf *out = e.kind == RECORD_ELEMENT || e.kind == RECORD_ENTRY ? &v->elements : &v->groups;
    buf_put_u8(out, (uint8_t)e.kind);
    buf_put_bytes(out, e.name);
    buf_put_u64(out, e.value.len);
    buf_append_slice(out, e.value);
    if (v->type == VALUE_HASH) {
        buf_put_u64(out, e.expiry.latest_ms);
    } else if (v->type == VALUE_STREAM) {
        buf_put_bytes(out, e.group);
        buf_put_u64(out, e.id.ms);
        buf_put_u64(out, e.id.seq);
        buf_put_u64(out, e.deliveries);
        buf_put_u64(out, e.idle_ms);
        buf_put_u64(out, (uint64_t)e.entries_read);
    }
}

static struct record take_record(const struct stored_value *v, struct reader *in)
{
    struct record e = {.kind = reader_u8(in)};
    e.name = reader_bytes(in);
    e.value = reader_take(in, reader_u64(in));
    if (v->type == VALUE_HASH) {
        e.expiry.earliest_ms = e.expiry.latest_ms = reader_u64(in);
    } else if (v->type == VALUE_STREAM) {
        e.group = reader_bytes(in);
        e.id.ms = reader_u64(in);
        e.id.seq = reader_u64(in);
        e.deliveries = reader_u64(in);
        e.idle_ms = reader_u64(in);
        e.entries_read = (int64_t)reader_u64(in);
    }
    return e;
}

static void add_string(struct stored_value *v, slice_t rest)
{
    v->length = rest.len;
    while (rest.len > STRING_PIECE_BYTES) {
        put_record(v, (struct record){.name = slice_of(rest.ptr, STRING_PIECE_BYTES)});
        rest = slice_of(rest.ptr + STRING_PIECE_BYTES, rest.len - STRING_PIECE_BYTES);
    }
    put_record(v, (struct record){.name = rest});
}

static void add_element(const struct import *im, struct stored_value *v, const struct rdb_element *element)
{
    char score[IMPORT_WORD_BYTES];
    struct record e = {.name = element->name};
    if (v->type == VALUE_ZSET) {
        e.value = slice_of(score, (size_t)snprintf(score, sizeof score, "%.17g", element->score));
    } else if (v->type == VALUE_HASH) {
        e.value = element->value;
        e.expiry.latest_ms = import_deadline(im, element->expires_ms);
    }
    if (!import_has_expired(im, e.expiry.latest_ms)) {
        put_record(v, e);
        v->length++;
    }
}

static void add_entry(struct stored_value *v, const struct rdb_stream_entry *entry)
{
    struct buf fields = {0};
    resp_command(&fields, entry->strings, entry->n_strings);
    put_record(v, (struct record){.kind = RECORD_ENTRY, .id = entry->id, .value = buf_slice(&fields)});
    buf_fini(&fields);
    v->length++;
}

void stored_value_add(const struct import *im, struct stored_value *v, const struct rdb_item *item)
{
    static const enum value_type TYPES[] = {
        [RDB_STRING] = VALUE_STRING, [RDB_LIST] = VALUE_LIST, [RDB_SET] = VALUE_SET,
        [RDB_ZSET] = VALUE_ZSET,     [RDB_HASH] = VALUE_HASH, [RDB_STREAM] = VALUE_STREAM};
    switch (item->kind) {
    case RDB_KEY:
        v->type = TYPES[item->key.type];
        v->deadline_ms = import_deadline(im, item->key.expires_ms);
        break;
    case RDB_ELEMENT:
        if (v->type == VALUE_STRING) {
            add_string(v, item->element.name);
        } else {
            add_element(im, v, &item->element);
        }
        break;
    case RDB_STREAM_ENTRY:
        add_entry(v, &item->entry);
        break;
    case RDB_STREAM_INFO:
        v->stream =
            (struct stream_header){item->info.last_id, item->info.max_deleted_id, item->info.entries_added, true};
        break;
    case RDB_STREAM_GROUP:
        put_record(v, (struct record){.kind = RECORD_GROUP,
                                      .group = item->group.name,
                                      .id = item->group.last_id,
                                      .entries_read = item->group.entries_read});
        break;
    case RDB_STREAM_CONSUMER:
        put_record(v, (struct record){.kind = RECORD_CONSUMER, .group = item->group.name, .name = item->consumer.name});
        break;
    case RDB_STREAM_PENDING:
        put_record(v, (struct record){.kind = RECORD_PENDING,
                                      .group = item->group.name,
                                      .name = item->consumer.name,
                                      .id = item->pending.id,
                                      .deliveries = item->pending.deliveries,
                                      .idle_ms = import_age_ms(im, item->pending.delivered_ms)});
        break;
    case RDB_AUX:
    case RDB_KEY_END:
    case RDB_UNSUPPORTED:
        break;
    }
}

void stored_value_read(const struct import *im, const struct stored_value *v, struct key_reader *r, uint32_t index,
                       record_consumer consume, void *arg)
{
    struct reader groups = reader_of(buf_slice(&v->groups)), elements = reader_of(buf_slice(&v->elements));
    if (import_has_expired(im, v->deadline_ms) || (v->elements.len == 0 && v->type != VALUE_STREAM)) {
        r->status = READ_DONE;
        consume(arg, index, r);
        return;
    }
    r->type = v->type;
    r->length = v->length;
    r->stream = v->stream;
    r->expiry = (struct expiry){v->deadline_ms, v->deadline_ms};
    while (r->status == READ_RUNNING && !import_stopped(&im->report)) {
        struct reader *in = reader_left(&groups) > 0 ? &groups : &elements;
        size_t before = reader_left(in);
        while (reader_left(in) > 0 && before - reader_left(in) < PAGE_BYTES && r->n_records < PAGE_RECORDS) {
            *array_push(r->records, r->n_records, r->cap_records) = take_record(v, in);
        }
        r->status = reader_left(&groups) + reader_left(&elements) > 0 ? READ_RUNNING : READ_DONE;
        consume(arg, index, r);
        r->n_records = 0;
    }
    free(r->records);
    r->records = NULL;
}
