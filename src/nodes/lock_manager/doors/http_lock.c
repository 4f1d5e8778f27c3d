/* Locks and sessions over HTTP: JSON fields to the arguments of the RESP command, its reply to JSON (share/openapi.json).
 *
 * A lock_id here is "id@resource", so that release, renew and convert need nothing else. Ids and tokens are strings. */
#include "nodes/doors/http/http_fields.h"
#include "communication/json_fields.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "nodes/lock_manager/doors/lock_door.h"

#include "utils/limits.h"

#include <jansson.h>

static const char *const ID_KEYS[] = {"token", "lock_id", "session", "id", NULL};

/* Tokens are integers while they fit into 63 bits, then strings. */
static void put_token(struct buf *b, slice_t reply)
{
    struct resp_value v = {0};
    resp_map_get(reply, "token", &v);
    json_field_string(b, "fencing_token", v.str);
}

static const char *mode_in_json(slice_t mode)
{
    return slice_ieq(mode, "SHARED") ? "shared" : "exclusive";
}

/* The grant of ACQUIRE and CONVERT. */
static void view_grant(struct http_answer *a, slice_t reply)
{
    struct buf *b = &a->body;
    slice_t resource = resp_field_text(reply, "resource"), id = resp_field_text(reply, "lock_id");
    uint64_t ttl_ms = (uint64_t)resp_map_int(reply, "ttl_ms");
    struct buf name = {0};
    buf_append_slice(&name, id);
    buf_put_u8(&name, '@');
    buf_append_slice(&name, resource);
    buf_put_u8(b, '{');
    json_field_string(b, "lock_id", buf_slice(&name));
    put_token(b, reply);
    json_field_string(b, "resource_id", resource);
    json_field_string(b, "lock_type", slice_str(mode_in_json(resp_field_text(reply, "mode"))));
    json_field_string(b, "client_id", resp_field_text(reply, "owner"));
    json_field_u64(b, "ttl_ms", ttl_ms);
    json_field_u64(b, "waited_ms", (uint64_t)resp_map_int(reply, "waited_ms"));
    json_key(b, "expires_at");
    buf_append_str(b, ttl_ms > 0 ? "\"" : "null");
    if (ttl_ms > 0) {
        log_time(b, a->n->wall_ms + ttl_ms);
        buf_put_u8(b, '"');
    }
    buf_put_u8(b, '}');
    buf_fini(&name);
}

/* "exclusive" or "shared", as the command spells it. */
static bool lock_type(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    slice_t s = json_is_number(json_object_get(in->root, "permits")) ? SLICE_LIT("shared") : SLICE_LIT("exclusive");
    if (!json_text(in, f->name, f->required, LIMIT_KEY_BYTES, &s)) {
        return false;
    }
    if (!slice_ieq(s, "exclusive") && !slice_ieq(s, "shared")) {
        return http_invalid(in, "lock_type must be \"exclusive\" or \"shared\"");
    }
    http_add_arg(a, NULL, s);
    return true;
}

static const struct http_field ACQUIRE_FIELDS[] = {
    {"resource_id", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"lock_type", .type = lock_type},
    {"client_id", "OWNER", .type = http_text, .max = LIMIT_OWNER_BYTES},
    {"ttl_ms", "TTL", .type = http_duration, .min = 1, .max = LIMIT_TTL_MS, .seconds = "ttl"},
    {"wait_ms", "WAIT", .type = http_duration, .max = LIMIT_TTL_MS, .seconds = "timeout", .omit_zero = true},
    {"session", "SESSION", .type = http_id, .omit_zero = true, .error_rank = 1},
    {"meta", "META", .type = http_text, .max = LIMIT_META_BYTES, .error_rank = 1},
    {"max_hold_ms", "MAXHOLD", .type = http_duration, .min = 1, .max = LIMIT_TTL_MS},
    {"once", "ONCE", .type = http_flag, .error_rank = 1},
    {"key", "KEY", .type = http_text, .max = LIMIT_LOCK_KEY_BYTES, .error_rank = 1},
    {"permits", "PERMITS", .type = http_count, .min = 1, .max = LIMIT_HOLDERS_PER_RESOURCE, .error_rank = 1},
    {NULL, "IDEM", .type = http_idempotency_key},
    {0}};

/* lock_id "id@resource", or the bare id, or the fencing token in its place, with resource_id beside it. */
static bool held_lock(struct json_in *in, const struct http_field *f, struct http_args *a)
{
    slice_t given = SLICE_NONE, id = SLICE_NONE;
    if (!json_text(in, f->name, !json_has(in, "fencing_token"), LIMIT_KEY_BYTES + 24, &id) ||
        (id.len == 0 && !json_text(in, "fencing_token", true, 24, &id)) ||
        !json_text(in, "resource_id", false, LIMIT_KEY_BYTES, &given)) {
        return false;
    }
    const uint8_t *at = memchr(id.ptr, '@', id.len);
    slice_t resource = given;
    if (at != NULL) {
        resource = slice_of(at + 1, id.len - (size_t)(at + 1 - id.ptr));
        id.len = (size_t)(at - id.ptr);
    }
    if (resource.len == 0 || (given.len > 0 && !slice_eq(given, resource))) {
        return http_invalid(in, at == NULL ? "lock_id must be \"id@resource\", or come with resource_id"
                                           : "lock_id and resource_id name different resources");
    }
    http_add_arg(a, NULL, resource);
    http_add_arg(a, NULL, id);
    return true;
}

/* The answer of an acquire, sent back as it is: what is not asked for here is not looked at. */
static const struct http_field RELEASE_FIELDS[] = {
    {"lock_id", .type = held_lock},
    {"key", "KEY", .type = http_text, .max = LIMIT_LOCK_KEY_BYTES},
    {NULL, "IDEM", .type = http_idempotency_key},
    {.name = HTTP_ANY_FIELD},
    {0}};

/* What else an acquire answers: it may be sent back with what is to change. */
#define OF_A_GRANT {.name = "fencing_token"}, {.name = "waited_ms"}, {.name = "expires_at"}

static const struct http_field RENEW_FIELDS[] = {
    {"lock_id", .type = held_lock},
    {.name = "resource_id"},
    {.name = "client_id"},
    {"ttl_ms", "TTL", .type = http_duration, .min = 1, .max = LIMIT_TTL_MS, .seconds = "ttl"},
    {"key", "KEY", .type = http_text, .max = LIMIT_LOCK_KEY_BYTES},
    {NULL, "IDEM", .type = http_idempotency_key},
    OF_A_GRANT,
    {.name = "lock_type"},
    {0}};

static const struct http_field CONVERT_FIELDS[] = {
    {"lock_id", .type = held_lock},
    {.name = "resource_id"},
    {.name = "client_id"},
    {"lock_type", .type = lock_type, .required = true},
    {"wait_ms", "WAIT", .type = http_duration, .max = LIMIT_TTL_MS, .seconds = "timeout", .omit_zero = true},
    {"key", "KEY", .type = http_text, .max = LIMIT_LOCK_KEY_BYTES},
    {NULL, "IDEM", .type = http_idempotency_key},
    OF_A_GRANT,
    {.name = "ttl_ms"},
    {0}};

static void view_forced(struct http_answer *a, slice_t reply)
{
    buf_put_u8(&a->body, '{');
    json_field_u64(&a->body, "freed", (uint64_t)resp_map_int(reply, "freed"));
    put_token(&a->body, reply);
    buf_put_u8(&a->body, '}');
}

static const struct http_field FORCE_FIELDS[] = {
    {"resource_id", .type = http_text, .max = LIMIT_KEY_BYTES, .required = true},
    {"reason", "REASON", .type = http_text, .max = LIMIT_REASON_BYTES, .required = true},
    {"fencing_token", "TOKEN", .type = http_id},
    {NULL, "IDEM", .type = http_idempotency_key},
    {0}};

/* The owners of `holders`, as JSON strings. */
static void put_owners(struct buf *b, slice_t holders)
{
    struct reader r = reader_of(holders);
    for (uint32_t i = 0, count = resp_take_array(&r); i < count; i++) {
        buf_append_str(b, i > 0 ? "," : "");
        json_put_string(b, resp_field_text(resp_take_value(&r), "owner"));
    }
}

static void view_info(struct http_answer *a, slice_t reply)
{
    struct buf *b = &a->body;
    slice_t state = resp_field_text(reply, "state"), holders = SLICE_LIT("*0\r\n"), waiters = SLICE_LIT("*0\r\n");
    resp_map_value(reply, "holders", &holders);
    resp_map_value(reply, "waiters", &waiters);
    buf_put_u8(b, '{');
    json_field_string(b, "resource_id", resp_field_text(reply, "resource"));
    json_field_string(b, "state", state);
    json_key(b, "exclusive_owner");
    size_t at = b->len;
    if (slice_ieq(state, "EXCLUSIVE")) {
        put_owners(b, holders);
    }
    if (b->len == at) {
        buf_append_str(b, "null");
    }
    json_key(b, "shared_owners");
    buf_put_u8(b, '[');
    if (slice_ieq(state, "SHARED")) {
        put_owners(b, holders);
    }
    buf_put_u8(b, ']');
    put_token(b, reply);
    json_field_u64(b, "queue_length", (uint64_t)resp_map_int(reply, "queue_length"));
    json_key(b, "holders");
    resp_to_json(b, holders, ID_KEYS);
    json_key(b, "waiters");
    resp_to_json(b, waiters, ID_KEYS);
    buf_put_u8(b, '}');
}

/* [cursor, [lock ...]] */
static void view_locks(struct http_answer *a, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value head, cursor = {0};
    resp_next(&r, &head);
    resp_next(&r, &cursor);
    buf_put_u8(&a->body, '{');
    json_key(&a->body, "locks");
    resp_to_json(&a->body, slice_of(r.p, reader_left(&r)), ID_KEYS);
    json_field_string(&a->body, "cursor", cursor.str);
    buf_put_u8(&a->body, '}');
}

static const struct http_field LOCKS_PARAMETERS[] = {
    {"match", .option = "MATCH"},
    {"owner", .option = "OWNER"},
    {"group", .option = "GROUP"},
    {"cursor", .option = "CURSOR"},
    {"count", .option = "COUNT"},
    {0}};

static const struct http_field SESSIONS_PARAMETERS[] = {{"after", .option = "AFTER"}, {0}};

static void view_dot(struct http_answer *a, slice_t reply)
{
    a->type = "text/vnd.graphviz; charset=utf-8";
    buf_append_slice(&a->body, resp_first_value(reply).str);
}

static void http_locks_graph(struct http_call *h)
{
    static const struct http_field parameters[] = {{"group", .option = "GROUP"}, {0}};
    static const struct http_view as_dot = {.put = view_dot}, as_json = {.member = "edges", .id_keys = ID_KEYS};
    slice_t format = SLICE_LIT("json");
    http_query(h->req, "format", &format);
    bool dot = slice_eq(format, SLICE_LIT("dot"));
    if (!dot && !slice_eq(format, SLICE_LIT("json"))) {
        http_refuse(h, 400, "ERR", NULL, "format must be json or dot");
        return;
    }
    const slice_t argv[] = {SLICE_LIT("LOCK.WAITGRAPH"), SLICE_LIT("DOT")};
    http_get(h, argv, dot ? 2 : 1, parameters, dot ? &as_dot : &as_json);
}

static const struct http_field SESSION_CREATE_FIELDS[] = {
    {"ttl_ms", "TTL", .type = http_duration, .min = LIMIT_SESSION_TTL_MS_MIN, .max = LIMIT_TTL_MS,
     .seconds = "ttl"},
    {"name", "NAME", .type = http_text, .max = LIMIT_SESSION_NAME_BYTES},
    {NULL, "IDEM", .type = http_idempotency_key},
    {0}};

/* "a waits x held by b, b waits y held by a": the text of a DEADLOCK, edge by edge. */
void lock_error_fields(struct buf *body, enum error_word word, slice_t text)
{
    if (word != ERROR_DEADLOCK) {
        return;
    }
    json_key(body, "cycle");
    buf_put_u8(body, '[');
    for (size_t at = 0, i = 0; i <= text.len; i++) {
        if (i == text.len || (text.ptr[i] == ',' && i + 1 < text.len && text.ptr[i + 1] == ' ')) {
            buf_append_str(body, at > 0 ? ",\"" : "\"");
            log_escape_json(body, slice_of(text.ptr + at, i - at));
            buf_put_u8(body, '"');
            at = i + 2;
        }
    }
    buf_put_u8(body, ']');
}

static const struct route ROUTES[] = {
    {"/lock/acquire", METHOD_POST, .command = "LOCK.ACQUIRE", .fields = ACQUIRE_FIELDS, .view = {.put = view_grant}},
    {"/lock/release", METHOD_POST, .command = "LOCK.RELEASE", .fields = RELEASE_FIELDS,
     .view = {.constant = "{\"released\":true}"}},
    {"/lock/renew", METHOD_POST, .command = "LOCK.RENEW", .fields = RENEW_FIELDS,
     .view = {.constant = "{\"renewed\":true}"}},
    {"/lock/convert", METHOD_POST, .command = "LOCK.CONVERT", .fields = CONVERT_FIELDS, .view = {.put = view_grant}},
    {"/lock/force", METHOD_POST, .command = "LOCK.FORCE", .fields = FORCE_FIELDS, .view = {.put = view_forced}},
    {"/lock", METHOD_GET, .name = "resource_id", .command = "LOCK.INFO", .view = {.put = view_info}},
    {"/lock/", METHOD_GET, .command = "LOCK.INFO", .view = {.put = view_info}},
    {"/locks", METHOD_GET, .command = "LOCK.LIST", .fields = LOCKS_PARAMETERS, .view = {.put = view_locks}},
    {"/locks/graph", METHOD_GET, .fn = http_locks_graph, .parameters = "format group"},
    {"/session", METHOD_POST, .command = "SESSION.CREATE", .fields = SESSION_CREATE_FIELDS,
     .view = {.member = "session", .status = 201}},
    {"/session/", METHOD_PUT, .command = "SESSION.KEEPALIVE", .view = {.member = "ttl_ms"}},
    {"/session/", METHOD_DELETE, .command = "SESSION.END", .view = {.constant = "{\"ended\":true}"}},
    {"/sessions", METHOD_GET, .command = "SESSION.LIST", .fields = SESSIONS_PARAMETERS,
     .view = {.member = "sessions", .id_keys = ID_KEYS}},
};
const struct route_table http_lock_routes = ROUTE_TABLE(ROUTES);
