/* Serves the HTTP routes that look up, cancel, promote, redrive and discard messages, and pause a consumer group
 * (share/openapi.json). */
#include "nodes/doors/http/http_fields.h"
#include "nodes/queue_node/doors/cmd_queue_control.h"
#include "nodes/queue_node/doors/http_queue_outcomes.h"
#include "nodes/queue_node/doors/http_queue_view.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/replicated/commands/queues/queue_arguments.h"
#include "utils/number.h"

#include <jansson.h>

static const struct http_field GROUP_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
    {0}};

static const struct http_field PAUSE_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
    {"for_ms", "FOR", .type = http_duration, .min = 1, .max = DELAY_MS_MAX},
    {0}};

/* Appends a list of message IDs, with the row's option before the first. */
static bool message_ids(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    size_t count = 0;
    if (!json_list(in, f->name, CONTROL_MESSAGES_MAX, &count)) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        slice_t id = SLICE_NONE;
        if (!json_list_text(in, f->name, i, MESSAGE_ID_BYTES, &id)) {
            return false;
        }
        http_add_arg(a, i == 0 ? f->option : NULL, id);
    }
    if (count > 0) {
        return !json_is_given(in, "count") || http_invalid(in, "count and message_ids exclude each other");
    }
    return !f->required || http_invalid(in, "message_ids is missing: a list of topic:partition:offset");
}

/* Some languages encode an empty list as null, which must not delete every dead letter. */
static bool discarded_ids(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    if (json_is_null(json_object_get(in->root, f->name)) && !json_is_given(in, "count")) {
        return http_invalid(in, "message_ids is null: leave it out to discard all dead letters");
    }
    return message_ids(in, f, a);
}

static const struct http_field CANCEL_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"force", "FORCE", .type = http_flag},
    {"message_ids", .type = message_ids, .required = true},
    {0}};

static const struct http_field PROMOTE_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES},
    {"message_ids", "ID", .type = message_ids, .required = true},
    {0}};

static const struct http_field REDRIVE_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
    {"count", "COUNT", .type = http_count, .min = 1, .max = UINT32_MAX},
    {"message_ids", "ID", .type = message_ids},
    {0}};

static const struct http_field DISCARD_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
    {"count", "COUNT", .type = http_count, .min = 1, .max = UINT32_MAX},
    {"message_ids", "ID", .type = discarded_ids},
    {0}};

/* Appends a list of offsets. One that is null must not purge everything. */
static bool purge_offsets(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    size_t count = 0;
    bool valid = json_list(in, f->name, LIMIT_PARTITIONS, &count) &&
                 (!json_is_null(json_object_get(in->root, f->name)) || http_invalid(in, "before must not be null"));
    for (size_t i = 0; valid && i < count; i++) {
        slice_t offset = SLICE_NONE;
        valid = json_list_text(in, f->name, i, NUMBER_DIGITS_MAX, &offset);
        http_add_arg(a, i == 0 ? f->option : NULL, offset);
    }
    return valid;
}

static const struct http_field PURGE_FIELDS[] = {{"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
                                                 {"before", "BEFORE", .type = purge_offsets},
                                                 {0}};

static const struct http_field STATE_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES},
    {"message_ids", "ID", .type = message_ids, .required = true},
    {0}};

static const struct http_field STATE_PARAMETERS[] = {{"group", .option = "GROUP"}, {"id", .option = "ID"}, {0}};

static void http_scan(struct http_call *h)
{
    static const struct http_field parameters[] = {{"group", .option = "GROUP"}, {"count", .option = "COUNT"}, {0}};
    static const struct http_view view = {.put = view_scan};
    slice_t cursor = SLICE_LIT("0"), state = SLICE_LIT("");
    http_query(h->req, "cursor", &cursor);
    http_query(h->req, "state", &state);
    const slice_t argv[] = {SLICE_LIT("QUEUE.SCAN"), h->rest, SLICE_LIT("CURSOR"), cursor, SLICE_LIT("STATE"), state};
    http_get(h, argv, sizeof argv / sizeof *argv, parameters, &view);
}

/* Appends the period of a rate. */
static bool rate_period(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    if (json_is_given(in, "rate")) {
        uint64_t rate = 0;
        return json_count(in, "rate", 0, GROUP_LIMIT_MAX, &rate) &&
               (rate == 0 || json_is_given(in, f->name) || http_invalid(in, "rate needs rate_ms")) &&
               http_duration(in, f, a);
    }
    return !(json_is_given(in, f->name) || json_is_given(in, "burst")) ||
           http_invalid(in, "rate_ms and burst need rate");
}

static const struct http_field LIMIT_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
    {"concurrency", "CONCURRENCY", .type = http_count, .max = GROUP_LIMIT_MAX},
    {"rate", "RATE", .type = http_count, .max = GROUP_LIMIT_MAX},
    {"rate_ms", .type = rate_period, .max = RATE_MS_MAX, .default_number = 1000},
    {"burst", "BURST", .type = http_count, .min = 1, .max = GROUP_LIMIT_MAX},
    {"split", "SPLIT", .type = http_flag},
    {0}};

static const struct route ROUTES[] = {
    {"/state", METHOD_GET, .name = "topic", .command = "QUEUE.STATE", .fields = STATE_PARAMETERS,
     .view = {.put = view_messages}},
    {"/state", METHOD_POST, .command = "QUEUE.STATE", .fields = STATE_FIELDS, .view = {.put = view_messages}},
    {"/scan", METHOD_GET, .name = "topic", .fn = http_scan, .parameters = "group state cursor count"},
    {"/cancel", METHOD_POST, .command = "QUEUE.CANCEL", .fields = CANCEL_FIELDS, .view = {.member = "cancelled"}},
    {"/promote", METHOD_POST, .command = "QUEUE.PROMOTE", .fields = PROMOTE_FIELDS, .view = {.member = "promoted"}},
    {"/redrive", METHOD_POST, .command = "QUEUE.REDRIVE", .fields = REDRIVE_FIELDS, .view = {.member = "redriven"}},
    {"/discard", METHOD_POST, .command = "QUEUE.DISCARD", .fields = DISCARD_FIELDS, .view = {.member = "discarded"}},
    {"/purge", METHOD_POST, .command = "QUEUE.PURGE", .fields = PURGE_FIELDS, .view = {.member = "purged"}},
    {"/limit", METHOD_POST, .command = "QUEUE.LIMIT", .fields = LIMIT_FIELDS,
     .view = {.constant = "{\"updated\":true}"}},
    {"/pause", METHOD_POST, .command = "QUEUE.PAUSE", .fields = PAUSE_FIELDS,
     .view = {.constant = "{\"paused\":true}"}},
    {"/resume", METHOD_POST, .command = "QUEUE.RESUME", .fields = GROUP_FIELDS,
     .view = {.constant = "{\"paused\":false}"}},
};
const struct route_table http_queue_control_routes = ROUTE_TABLE(ROUTES);
