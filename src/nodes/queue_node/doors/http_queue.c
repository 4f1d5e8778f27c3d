/* Queues over HTTP: JSON fields to the arguments of the QUEUE.* commands (share/openapi.json); their replies to JSON are http_queue_view.c's.
 *
 * A command that must wait for its topic's row is put off with its own copy of the arguments (queue_topics.c) and answers in its reply
 * place, whatever the door. */
#include "nodes/doors/http/http_fields.h"
#include "nodes/queue_node/doors/http_queue_outcomes.h"
#include "nodes/queue_node/doors/http_queue_view.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "utils/array.h"

enum { MAX_MESSAGES_DEFAULT = 10, RECEIPT_BYTES = 96 };

static const char *const OFFSET_KEYS[] = {"start", "end", "next", "offset", NULL};
static const struct http_view DESCRIPTION_VIEW = {.id_keys = OFFSET_KEYS};
static const struct http_view MESSAGES_VIEW = {.put = view_messages};
static const struct http_view PUBLISHED_MANY_VIEW = {.put = view_published_many};

static bool take_header(void *a, slice_t key, slice_t value)
{
    http_add_arg(a, "HEADER", key);
    http_add_arg(a, NULL, value);
    return true;
}

static bool headers(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    return json_pairs(in, "headers", f->max, take_header, a);
}

/* Reads an optional object that holds the arguments of one option. */
static bool inner_object(struct json_in *in, const char *name, const struct http_field *fields, struct http_args *a)
{
    struct json_in inner = {0};
    if (!json_object_in(in, name, &inner)) {
        return false;
    }
    if (inner.root != NULL && !http_read_object(&inner, fields, a)) {
        snprintf(in->why, sizeof in->why, "%s: %.200s", name, inner.why);
        return false;
    }
    return true;
}

static bool fence_option(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    static const struct http_field fields[] = {
        {"resource", "FENCE", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
        {"token", .type = http_id, .required = true},
        {0}};
    return inner_object(in, f->name, fields, a);
}

static bool after_option(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    static const struct http_field fields[] = {
        {"batch", "AFTER", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
        {"count", .type = http_id, .required = true},
        {0}};
    return inner_object(in, f->name, fields, a);
}

/* A message without an ID takes the Idempotency-Key header as its ID. */
static bool message_id(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    return json_is_given(in, f->name) ? http_text(in, f, a) : http_idempotency_key(in, f, a);
}

/* The fields of one message, whether it is published alone or as an item of "messages". */
static const struct http_field PUBLISH_FIELDS[] = {
    {"payload", .type = http_bytes, .max = LIMIT_VALUE_BYTES},
    {.name = "encoding"},
    {"key", "KEY", .type = http_text, .max = LIMIT_KEY_BYTES, .error_rank = 1},
    {"id", "ID", .type = message_id, .max = LIMIT_IDEM_BYTES},
    {"nx", "NX", .type = http_flag},
    {"nonce", "NONCE", .type = http_text, .max = LIMIT_IDEM_BYTES},
    {"delay_ms", "DELAY", .type = http_duration, .max = DELAY_MS_MAX},
    {"priority", "PRIORITY", .type = http_count, .max = LIMIT_PRIORITY, .error_rank = 1},
    {"outcome_ms", "OUTCOME", .type = http_duration, .min = 1, .max = OUTCOME_MS_MAX},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES},
    {"unique", "UNIQUE", .type = http_text, .max = LIMIT_KEY_BYTES},
    {"batch", "BATCH", .type = http_text, .max = LIMIT_KEY_BYTES},
    {"after", .type = after_option},
    {.name = "headers"},
    {"fence", .type = fence_option, .error_rank = 1},
    {.type = headers, .max = LIMIT_MESSAGE_HEADERS, .error_rank = 1}, /* The command checks HEADER after FENCE. */
    {0}};

/* Payload, how many words follow, and these. */
static bool one_of_many(struct json_in *in, struct http_args *a)
{
    uint32_t at = a->argc + 1;
    if (!http_read_object(in, PUBLISH_FIELDS, a)) {
        return false;
    }
    slice_t words = http_format_number(a, a->argc - at);
    *array_insert(a->argv, a->argc, a->argv_cap, at) = words;
    return true;
}

static bool many(struct json_in *in, struct http_args *a, size_t count)
{
    for (const struct http_field *f = PUBLISH_FIELDS; f->name != NULL || f->type != NULL; f++) {
        if (f->name != NULL && json_has(in, f->name)) {
            return http_invalid(in, "messages is a list of messages: their fields belong into it");
        }
    }
    a->command = &queue_publish_many;
    a->view = &PUBLISHED_MANY_VIEW;
    a->idempotency_key = SLICE_NONE; /* One ID cannot name several messages. */
    http_add_arg(a, NULL, http_format_number(a, count));
    for (size_t i = 0; i < count; i++) {
        struct json_in item;
        if (!json_list_object(in, "messages", i, &item)) {
            return false;
        }
        if (!one_of_many(&item, a)) {
            snprintf(in->why, sizeof in->why, "messages[%zu]: %.200s", i, item.why);
            return false;
        }
    }
    return true;
}

static bool one_or_many(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    size_t count = 0;
    return json_list(in, "messages", LIMIT_HTTP_MESSAGES, &count) &&
           (count > 0 ? many(in, a, count) : http_read_fields(in, f->fields, a));
}

static const struct http_field PUBLISH_BODY_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {.type = one_or_many, .fields = PUBLISH_FIELDS},
    {.name = "messages"},
    {0}};

static const struct http_field CONSUME_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"consumer_group", "GROUP", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
    {"consumer_id", "CONSUMER", .type = http_text, .max = LIMIT_CONSUMER_BYTES, .required = true},
    {"max_messages", "COUNT", .type = http_count, .min = 1, .max = LIMIT_CLAIM_MESSAGES,
     .default_number = MAX_MESSAGES_DEFAULT},
    {"wait_ms", "BLOCK", .type = http_duration, .max = LIMIT_TTL_MS, .seconds = "timeout", .omit_zero = true,
     .error_rank = 1},
    {"visibility_ms", "VISIBILITY", .type = http_duration, .min = 10, .max = LIMIT_TTL_MS, .error_rank = 2},
    {"max_poll_ms", "MAXPOLL", .type = http_duration, .min = 100, .max = LIMIT_TTL_MS, .error_rank = 1},
    {"shared", "SHARED", .type = http_flag},
    {"previous", "PREVIOUS", .type = http_flag},
    {0}};

/* Which delivery: by its receipt, which message_id may be as well, or by its message, where topic and consumer group need not be said. */
struct delivery_named { slice_t topic, group, receipt, id; };

static bool delivery_fields(struct json_in *in, struct delivery_named *d)
{
    slice_t topic = SLICE_NONE;
    uint32_t partition;
    uint64_t offset;
    if (!json_text(in, "receipt", false, RECEIPT_BYTES, &d->receipt) || !json_text(in, "message_id", false, LIMIT_KEY_BYTES + RECEIPT_BYTES, &d->id)) {
        return false;
    }
    bool by_message = get_message_id(d->id, &topic, &partition, &offset);
    if (d->receipt.len > 0 && d->id.len > 0 && !by_message) {
        return http_invalid(in, "receipt and message_id exclude each other where both are receipts");
    }
    if (!json_text(in, "topic", !by_message, LIMIT_KEY_BYTES, &d->topic) ||
        !json_text(in, "consumer_group", !by_message, LIMIT_CONSUMER_BYTES, &d->group)) {
        return false;
    }
    if (by_message && d->topic.len > 0 && !slice_eq(topic, d->topic)) {
        return http_invalid(in, "message_id (topic:partition:offset) is of another topic than topic says");
    }
    d->topic = by_message ? topic : d->topic;
    d->receipt = by_message || d->receipt.len > 0 ? d->receipt : d->id;
    d->id = by_message ? d->id : SLICE_NONE;
    return true;
}

/* Appends the topic, GROUP, the group and any receipt, as the command or queue_settle_by_id expects them. */
static bool delivery(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    struct delivery_named d = {0};
    (void)f;
    if (!delivery_fields(in, &d)) {
        return false;
    }
    http_add_arg(a, NULL, d.topic);
    http_add_arg(a, "GROUP", d.group);
    if (d.id.len > 0 && (d.receipt.len == 0 || d.group.len == 0)) {
        a->command = &queue_settle_by_id;
        http_add_arg(a, NULL, d.id);
    }
    if (a->command != NULL || d.receipt.len > 0) {
        http_add_arg(a, NULL, d.receipt);
    }
    return true;
}

static bool names_delivery(struct json_in *in)
{
    return json_is_given(in, "receipt") || json_is_given(in, "message_id") ||
           http_invalid(in, "say which delivery: message_id (topic:partition:offset) or receipt, "
                            "as /consume gave them");
}

static bool receipts(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    size_t count = 0;
    if (!json_list(in, f->name, f->max, &count)) {
        return false;
    }
    if (a->command == &queue_settle_by_id && count > 0) {
        return http_invalid(in, "receipts and message_id exclude each other");
    }
    for (size_t i = 0; i < count; i++) {
        slice_t receipt = SLICE_NONE;
        if (!json_list_text(in, f->name, i, RECEIPT_BYTES, &receipt)) {
            return false;
        }
        http_add_arg(a, NULL, receipt);
    }
    return count > 0 || names_delivery(in) ||
           http_invalid(in, "say which delivery: message_id (topic:partition:offset), receipt, "
                            "or receipts (a list of them)");
}

/* What else /consume says of a message: it may be sent back as it is. */
#define OF_A_MESSAGE {.name = "partition"}, {.name = "offset"}, {.name = "key"}, {.name = "payload"}, \
                     {.name = "encoding"}, {.name = "headers"}, {.name = "timestamp"}, {.name = "deliveries"}, {.name = "previous"}, \
                     {.name = "outcome"}

static const struct http_field ACK_FIELDS[] = {
    {"topic", .type = delivery},
    {.name = "consumer_group"},
    {.name = "receipt"},
    {"receipts", .type = receipts, .max = LIMIT_HTTP_RECEIPTS},
    {.name = "message_id"},
    {"result", "RESULT", .type = http_result, .max = LIMIT_VALUE_BYTES},
    {.name = "result_type"},
    {"outcome_ms", "OUTCOME", .type = http_duration, .min = 1, .max = OUTCOME_MS_MAX},
    {"early", "EARLY", .type = http_flag},
    OF_A_MESSAGE,
    {0}};

static bool check_nack(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    slice_t mode = SLICE_LIT("fail");
    (void)f, (void)a;
    return names_delivery(in) && json_text(in, "mode", false, SIZE_MAX, &mode) &&
           (slice_ieq(mode, "fail") || slice_ieq(mode, "silent") || slice_ieq(mode, "fatal") ||
            http_invalid(in, "mode must be \"fail\", \"silent\" or \"fatal\""));
}

static const struct http_field NACK_FIELDS[] = {
    {"topic", .type = delivery},
    {.name = "consumer_group"},
    {.name = "receipt"},
    {.name = "message_id"},
    {"delay_ms", "DELAY", .type = http_duration, .max = DELAY_MS_MAX, .error_rank = 1},
    {"mode", .type = http_text, .max = 16},
    {"reason", "REASON", .type = http_text, .max = LIMIT_VALUE_BYTES},
    {.type = check_nack, .error_rank = 1},
    OF_A_MESSAGE,
    {0}};

static bool extension(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    return http_duration(in, f, a) && names_delivery(in) &&
           (json_is_given(in, f->name) || http_invalid(in, "ms is missing: milliseconds from now"));
}

static const struct http_field EXTEND_FIELDS[] = {
    {"topic", .type = delivery},
    {.name = "consumer_group"},
    {.name = "receipt"},
    {.name = "message_id"},
    {"ms", .type = extension, .max = LIMIT_TTL_MS},
    {"progress", "PROGRESS", .type = http_progress, .max = LIMIT_VALUE_BYTES},
    OF_A_MESSAGE,
    {0}};

static const struct http_field TOPIC_CREATE_FIELDS[] = {
    {"topic", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true, .error_rank = -1},
    {"partitions", "PARTITIONS", .type = http_count, .max = LIMIT_PARTITIONS},
    {"max_deliver", "MAXDELIVER", .type = http_count, .max = 1000000},
    {"visibility_ms", "VISIBILITY", .type = http_count, .max = LIMIT_TTL_MS},
    {"retention_bytes", "RETENTION", .type = http_count, .max = INT64_MAX},
    {"max_age_ms", "MAXAGE", .type = http_count, .max = INT64_MAX},
    {"backoff_ms", "BACKOFF", .type = http_count, .max = LIMIT_TTL_MS},
    {"backoff_max_ms", "BACKOFFMAX", .type = http_count, .max = LIMIT_TTL_MS},
    {"replicas", "REPLICAS", .type = http_count, .max = 15},
    {"ordered", "ORDERED", .type = http_text, .max = 8, .error_rank = -1},
    {"spread", "SPREAD", .type = http_flag},
    {"colocate", "COLOCATE", .type = http_flag},
    {0}};

static void http_topic_info(struct http_call *h)
{
    const slice_t argv[] = {SLICE_LIT("QUEUE.INFO"), h->rest};
    http_command(h, argv, 2, &DESCRIPTION_VIEW);
}

static void http_dlq(struct http_call *h)
{
    static const struct http_field parameters[] = {{"count", .option = "COUNT"}, {"after", .option = "AFTER"}, {0}};
    slice_t group;
    if (!http_query(h->req, "group", &group)) {
        http_refuse(h, 400, "ERR", NULL, "name the consumer group: ?group=");
        return;
    }
    const slice_t argv[] = {SLICE_LIT("QUEUE.DLQ"), h->rest, SLICE_LIT("GROUP"), group};
    http_get(h, argv, 4, parameters, &MESSAGES_VIEW);
}

static void http_peek(struct http_call *h)
{
    slice_t argv[] = {SLICE_LIT("QUEUE.PEEK"), h->rest, SLICE_LIT("0"), SLICE_LIT("0"), SLICE_LIT("COUNT"), SLICE_LIT("1")};
    http_query(h->req, "partition", &argv[2]);
    http_query(h->req, "offset", &argv[3]);
    http_query(h->req, "count", &argv[5]);
    http_command(h, argv, 6, &MESSAGES_VIEW);
}

/* /topic/{topic}, or /topic/{topic}/dlq?group=g. A topic whose own name ends so is sent as ...%2Fdlq, or named by a parameter. */
static void http_topic(struct http_call *h)
{
    static const char tail[] = "/dlq";
    size_t n = sizeof tail - 1;
    slice_t sent = h->req->sent;
    bool dead = h->rest.len > n && sent.len > n && memcmp(sent.ptr + sent.len - n, tail, n) == 0;
    h->rest.len -= dead ? n : 0;
    if (dead) {
        http_dlq(h);
    } else if (!http_refuses_unused(h, &(struct route){.method = METHOD_GET})) {
        http_topic_info(h);
    }
}

static void http_group(struct http_call *h)
{
    slice_t topic;
    if (!http_query(h->req, "topic", &topic)) {
        http_refuse(h, 400, "ERR", NULL, "name the topic: ?topic=");
        return;
    }
    const slice_t argv[] = {SLICE_LIT("QUEUE.GROUPS"), topic, SLICE_LIT("GROUP"), h->rest};
    http_command_as(h, &queue_group_info, argv, 4, &DESCRIPTION_VIEW);
}

static const struct http_field DELETE_PARAMETERS[] = {{"id", .option = "ID"}, {0}};

static const struct route ROUTES[] = {
    {"/publish", METHOD_POST, .command = "QUEUE.PUBLISH", .fields = PUBLISH_BODY_FIELDS,
     .view = {.put = view_published}},
    {"/consume", METHOD_POST, .command = "QUEUE.CONSUME", .fields = CONSUME_FIELDS, .view = {.put = view_messages}},
    {"/ack", METHOD_POST, .command = "QUEUE.ACK", .fields = ACK_FIELDS, .view = {.member = "acked"}},
    {"/nack", METHOD_POST, .command = "QUEUE.NACK", .fields = NACK_FIELDS, .view = {.member = "nacked"}},
    {"/extend", METHOD_POST, .command = "QUEUE.EXTEND", .fields = EXTEND_FIELDS, .view = {.member = "extended"}},
    {"/topics", METHOD_GET, .command = "QUEUE.LIST", .view = {.member = "topics", .id_keys = OFFSET_KEYS}},
    {"/topic", METHOD_POST, .command = "QUEUE.CREATE", .fields = TOPIC_CREATE_FIELDS,
     .view = {.constant = "{\"created\":true}", .status = 201}},
    {"/topic", METHOD_GET, .name = "topic", .fn = http_topic_info},
    {"/topic", METHOD_DELETE, .name = "topic", .command = "QUEUE.DELETE", .fields = DELETE_PARAMETERS,
     .view = {.constant = "{\"deleted\":true}"}},
    {"/topic/", METHOD_GET, .fn = http_topic, .parameters = "group count after"},
    {"/topic/", METHOD_DELETE, .command = "QUEUE.DELETE", .view = {.constant = "{\"deleted\":true}"}},
    {"/dlq", METHOD_GET, .name = "topic", .fn = http_dlq, .parameters = "group count after"},
    {"/peek", METHOD_GET, .name = "topic", .fn = http_peek, .parameters = "partition offset count"},
    {"/group", METHOD_GET, .name = "group", .fn = http_group, .parameters = "topic"},
    {"/group/", METHOD_GET, .fn = http_group, .parameters = "topic"},
};
const struct route_table http_queue_routes = ROUTE_TABLE(ROUTES);
