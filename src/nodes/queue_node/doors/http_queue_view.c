/* Replies of the queue's commands as JSON (share/openapi.json). Offsets are 64 bits and go as strings; bytes that are not UTF-8 go as base64:
 * a payload with "encoding":"base64" beside it, any other string as {"encoding":"base64","data":...}. */
#include "nodes/queue_node/doors/http_queue_view.h"

#include "communication/http_path.h"
#include "communication/json_fields.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"

#include <jansson.h>
#include <stdio.h>

/* The two last numbers of topic:partition:offset or of partition-generation-offset-delivery. */
static void put_place(struct buf *b, slice_t id)
{
    size_t end = id.len, colon = id.len;
    for (size_t i = id.len; i > 0; i--) {
        if (id.ptr[i - 1] == ':') {
            if (colon != id.len) {
                end = i;
                break;
            }
            colon = i - 1;
        }
    }
    json_key(b, "partition");
    buf_append(b, id.ptr + end, colon - end);
    json_field_string(b, "offset", slice_of(id.ptr + colon + 1, id.len - colon - 1));
}

void view_published(struct http_answer *a, slice_t reply)
{
    struct buf *b = &a->body;
    bool is_unique = resp_first_value(reply).type == RT_MAP;
    slice_t id = is_unique ? resp_field_text(reply, "id") : resp_first_value(reply).str;
    buf_put_u8(b, '{');
    json_field_string(b, "message_id", id);
    put_place(b, id);
    if (is_unique) {
        buf_append_str(b, resp_map_int(reply, "stored") != 0 ? ",\"stored\":true" : ",\"stored\":false");
    }
    buf_put_u8(b, '}');
}

/* "-WORD text" as the object that errors are everywhere. */
static enum error_word put_error(struct buf *b, slice_t reply)
{
    slice_t line = resp_first_value(reply).str;
    const uint8_t *space = line.len > 0 ? memchr(line.ptr, ' ', line.len) : NULL;
    size_t n = space != NULL ? (size_t)(space - line.ptr) : line.len;
    char code[32];
    enum error_word word = ERROR_ERR;
    snprintf(code, sizeof code, "%.*s", (int)(n < sizeof code ? n : 0), (const char *)line.ptr);
    error_find(slice_str(code), &word);
    http_write_error(b, code, space != NULL ? slice_of(space + 1, line.len - n - 1) : line);
    buf_put_u8(b, '}');
    return word;
}

/* Each message has its own answer; the status is an error's when none was taken. */
void view_published_many(struct http_answer *a, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t count = resp_take_array(&r), taken = 0;
    enum error_word first = ERROR_ERR;
    buf_append_str(&a->body, "{\"messages\":[");
    slice_t one;
    for (uint32_t i = 0; i < count && (one = resp_take_value(&r)).len > 0; i++) {
        buf_append_str(&a->body, i > 0 ? "," : "");
        if (one.ptr[0] == '-') {
            enum error_word word = put_error(&a->body, one);
            first = i == 0 ? word : first;
        } else {
            view_published(a, one);
            taken++;
        }
    }
    buf_append_str(&a->body, "]}");
    a->status = count > 0 && taken == 0 ? error_http_status(first) : 200;
}

static void put_payload(struct buf *b, slice_t message)
{
    slice_t whole = SLICE_NONE;
    struct resp_value v = {0};
    json_key(b, "payload");
    if (resp_map_get(message, "payload", &v) && v.type != RT_BULK) { /* a stream's entry: its fields */
        resp_map_value(message, "payload", &whole);
        resp_to_json(b, whole, NULL);
    } else if (utf8_valid(v.str)) {
        json_put_string(b, v.str);
    } else {
        buf_put_u8(b, '"');
        json_put_base64(b, v.str);
        buf_put_u8(b, '"');
        json_field_str(b, "encoding", "base64");
    }
}

static void put_rest(struct buf *b, slice_t message, const char *name)
{
    slice_t whole;
    if (resp_map_value(message, name, &whole)) {
        json_key(b, name);
        resp_to_json(b, whole, NULL);
    }
}

/* A result of the type json is embedded as it is. If it is no JSON after all, it is shown as bytes without a type. */
static void put_result(struct buf *b, slice_t message)
{
    slice_t result = resp_field_text(message, "result");
    if (!slice_eq(resp_field_text(message, "result_type"), SLICE_LIT("json"))) {
        put_rest(b, message, "result");
        put_rest(b, message, "result_type");
        return;
    }
    json_t *parsed = json_loadb((const char *)result.ptr, result.len, JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL, NULL);
    if (parsed != NULL && memchr(result.ptr, 0, result.len) == NULL) {
        json_key(b, "result");
        buf_append_slice(b, result);
        buf_append_str(b, ",\"result_type\":\"json\"");
    } else {
        put_rest(b, message, "result");
        buf_append_str(b, ",\"result_type\":null");
    }
    json_decref(parsed);
}

void view_message(struct http_answer *a, slice_t message)
{
    struct buf *b = &a->body;
    struct reader r = reader_of(message);
    struct resp_value map = {0}, name;
    slice_t id = resp_field_text(message, "id");
    buf_put_u8(b, '{');
    json_field_string(b, "message_id", id);
    put_place(b, id);
    put_rest(b, message, "receipt");
    resp_next(&r, &map);
    for (uint32_t i = 0; i < map.count && resp_next(&r, &name); i++) {
        slice_t value = resp_take_value(&r);
        if (slice_ieq(name.str, "payload")) {
            put_payload(b, message);
        } else if (slice_ieq(name.str, "result")) {
            put_result(b, message);
        } else if (slice_ieq(name.str, "outcome")) {
            buf_append_str(b, ",\"outcome\":true");
        } else if (!slice_ieq(name.str, "id") && !slice_ieq(name.str, "receipt") && !slice_ieq(name.str, "result_type")) {
            buf_printf(b, ",\"%.*s\":", (int)name.str.len, (const char *)name.str.ptr);
            resp_to_json(b, value, NULL);
        }
    }
    buf_put_u8(b, '}');
}

void view_messages(struct http_answer *a, slice_t reply)
{
    struct reader r = reader_of(reply);
    uint32_t count = resp_take_array(&r);
    buf_append_str(&a->body, "{\"messages\":[");
    slice_t one;
    for (uint32_t i = 0; i < count && (one = resp_take_value(&r)).len > 0; i++) {
        buf_append_str(&a->body, i > 0 ? "," : "");
        view_message(a, one);
    }
    buf_append_str(&a->body, "]}");
}

void view_scan(struct http_answer *a, slice_t reply)
{
    view_messages(a, resp_map_bytes(reply, "messages"));
    a->body.len--; /* The cursor goes before the closing brace. */
    put_rest(&a->body, reply, "cursor");
    buf_put_u8(&a->body, '}');
}
