/* Serves the HTTP routes that describe a message and wait for messages, and reads the fields that carry a job's result
 * (share/openapi.json). */
#include "nodes/queue_node/doors/http_queue_outcomes.h"

#include "communication/resp_values.h"
#include "nodes/queue_node/doors/http_queue_view.h"
#include "nodes/queue_node/doors/queue_door.h"

#include <jansson.h>
#include <stdlib.h>

#define BAD_ID_TEXT "a message ID is topic:partition:offset, as /publish has returned it"

/* Appends a field as bytes: a string's own, those of {"encoding": "base64", "data": ...}, or any other JSON's text.
 * Returns false if it is invalid. The request's field "encoding" belongs to the payload, so it does not apply. */
static bool add_data(struct json_in *in, const struct http_field *f, struct http_args *a, bool is_json)
{
    json_t *value = json_object_get(in->root, f->name);
    char *text = is_json ? json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY) : NULL;
    struct json_in alone = {.root = is_json ? json_pack("{ss}", f->name, text) : json_pack("{sO}", f->name, value)};
    bool is_valid = http_value(&alone, f, a) || http_invalid(in, alone.why);
    json_end(&alone);
    free(text);
    return is_valid;
}

bool http_progress(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    return !json_is_given(in, f->name) || add_data(in, f, a, false);
}

bool http_result(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    json_t *value = json_object_get(in->root, f->name);
    slice_t type = SLICE_NONE;
    if (json_is_given(in, "receipts") && (json_is_given(in, f->name) || json_is_given(in, "result_type") ||
                                          json_is_given(in, "outcome_ms") || json_is_given(in, "early"))) {
        return http_invalid(in, "result, result_type, outcome_ms and early belong to one delivery, so omit receipts");
    }
    if (!json_text(in, "result_type", false, LIMIT_VALUE_BYTES, &type)) {
        return false;
    }
    bool is_bytes = json_is_string(value) || (json_object_size(value) == 2 && json_object_get(value, "encoding") &&
                                              json_object_get(value, "data"));
    type = type.len == 0 && json_is_given(in, f->name) && !is_bytes ? SLICE_LIT("json") : type;
    bool is_json = slice_eq(type, SLICE_LIT("json"));
    if (value != NULL && (is_json || !json_is_null(value)) && !add_data(in, f, a, is_json)) {
        return false;
    }
    if (type.len > 0) {
        http_add_arg(a, "TYPE", type);
    }
    return true;
}

static bool topic_of(slice_t id, slice_t *topic)
{
    uint32_t partition;
    uint64_t offset;
    return get_message_id(id, topic, &partition, &offset);
}

/* Converts the reply to a QUEUE.WAIT for one message. */
static void view_awaited(struct http_answer *a, slice_t reply)
{
    struct reader r = reader_of(reply);
    if (resp_take_array(&r) > 0) {
        view_message(a, resp_take_value(&r));
        return;
    }
    a->status = error_http_status(ERROR_TIMEOUT);
    http_write_error(&a->body, "TIMEOUT", SLICE_LIT("the message has not ended yet"));
    buf_put_u8(&a->body, '}');
}

static void http_message(struct http_call *h)
{
    static const struct http_view described = {.put = view_message}, awaited = {.put = view_awaited};
    static const struct http_field parameters[] = {{"group", .option = "GROUP"}, {0}};
    slice_t topic, group, wait_ms = SLICE_LIT("0"), payload = SLICE_LIT("false");
    http_query(h->req, "wait_ms", &wait_ms);
    http_query(h->req, "payload", &payload);
    bool with_payload = slice_eq(payload, SLICE_LIT("true"));
    if (!topic_of(h->rest, &topic)) {
        http_refuse(h, 400, "ERR", NULL, BAD_ID_TEXT);
    } else if (!with_payload && !slice_eq(payload, SLICE_LIT("false"))) {
        http_refuse(h, 400, "ERR", NULL, "payload must be true or false");
    } else if (slice_eq(wait_ms, SLICE_LIT("0"))) {
        const slice_t argv[] = {SLICE_LIT("QUEUE.DESCRIBE"), topic, h->rest, SLICE_LIT("PAYLOAD")};
        http_get(h, argv, 3 + with_payload, parameters, &described);
    } else if (with_payload || http_query(h->req, "group", &group)) {
        http_refuse(h, 400, "ERR", NULL, "wait_ms excludes group and payload");
    } else {
        const slice_t argv[] = {SLICE_LIT("QUEUE.WAIT"), wait_ms, topic, h->rest};
        http_command(h, argv, 4, &awaited);
    }
}

/* Appends the topic and the ID of each message. */
static bool awaited_messages(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    size_t count = 0;
    if (!json_list(in, f->name, f->max, &count)) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        slice_t id = SLICE_NONE, topic;
        if (!json_list_text(in, f->name, i, MESSAGE_ID_BYTES, &id)) {
            return false;
        }
        if (!topic_of(id, &topic)) {
            return http_invalid(in, BAD_ID_TEXT);
        }
        http_add_arg(a, NULL, topic);
        http_add_arg(a, NULL, id);
    }
    return count > 0 || http_invalid(in, "message_ids is missing: a list of topic:partition:offset");
}

/* As on the other routes, a request waits only if it says for how long. To the command, 0 would mean for ever. */
static const struct http_field WAIT_FIELDS[] = {
    {"wait_ms", .type = http_duration, .min = 1, .max = LIMIT_TTL_MS, .default_number = 1},
    {"message_ids", .type = awaited_messages, .max = LIMIT_WAIT_IDS},
    {0}};

static const struct route ROUTES[] = {
    {"/message", METHOD_GET, .name = "id", .fn = http_message, .parameters = "group payload wait_ms"},
    {"/wait", METHOD_POST, .command = "QUEUE.WAIT", .fields = WAIT_FIELDS, .view = {.put = view_messages}},
};
const struct route_table http_queue_outcome_routes = ROUTE_TABLE(ROUTES);
