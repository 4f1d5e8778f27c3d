/* Serves the HTTP routes that cancel, redrive and discard messages, and pause a consumer group (share/openapi.json). */
#include "nodes/doors/http/http_fields.h"
#include "nodes/queue_node/doors/cmd_queue_control.h"
#include "nodes/queue_node/doors/http_queue_view.h"
#include "nodes/queue_node/machine/queue_control.h"

/* A message ID is a topic's name and two numbers. */
enum { MESSAGE_ID_BYTES = LIMIT_KEY_BYTES + 32 };

static const struct http_field GROUP_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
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

static void put_count(struct http_answer *a, const char *name, slice_t reply)
{
    buf_printf(&a->body, "{\"%s\":", name);
    resp_to_json(&a->body, reply, NULL);
    buf_put_u8(&a->body, '}');
}

static void view_cancelled(struct http_answer *a, slice_t reply)
{
    put_count(a, "cancelled", reply);
}

static void view_discarded(struct http_answer *a, slice_t reply)
{
    put_count(a, "discarded", reply);
}

static void view_paused(struct http_answer *a, slice_t reply)
{
    (void)reply;
    buf_append_str(&a->body, "{\"paused\":true}");
}

static void view_resumed(struct http_answer *a, slice_t reply)
{
    (void)reply;
    buf_append_str(&a->body, "{\"paused\":false}");
}

static void http_cancel(struct http_call *h)
{
    static const struct http_field fields[] = {{"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
                                               {"message_ids", .type = message_ids, .required = true},
                                               {0}};
    http_post(h, "QUEUE.CANCEL", fields, view_cancelled);
}

static void http_redrive(struct http_call *h)
{
    static const struct http_field fields[] = {
        {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
        {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
        {"count", "COUNT", .type = http_count, .min = 1, .max = UINT32_MAX},
        {"message_ids", "ID", .type = message_ids},
        {0}};
    http_post(h, "QUEUE.REDRIVE", fields, view_redriven);
}

static void http_discard(struct http_call *h)
{
    static const struct http_field fields[] = {
        {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
        {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
        {"count", "COUNT", .type = http_count, .min = 1, .max = UINT32_MAX},
        {0}};
    http_post(h, "QUEUE.DISCARD", fields, view_discarded);
}

static void http_pause(struct http_call *h)
{
    http_post(h, "QUEUE.PAUSE", GROUP_FIELDS, view_paused);
}

static void http_resume(struct http_call *h)
{
    http_post(h, "QUEUE.RESUME", GROUP_FIELDS, view_resumed);
}

static const struct route ROUTES[] = {
    {"/cancel", METHOD_POST, http_cancel, NULL},   {"/redrive", METHOD_POST, http_redrive, NULL},
    {"/discard", METHOD_POST, http_discard, NULL}, {"/pause", METHOD_POST, http_pause, NULL},
    {"/resume", METHOD_POST, http_resume, NULL},
};
const struct route_table http_queue_control_routes = ROUTE_TABLE(ROUTES);
