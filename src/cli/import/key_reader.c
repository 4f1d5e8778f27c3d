/* Reads keys with ordinary commands, in pages of bounded size (key_reader.h). It accepts RESP2 and RESP3, and uses
 * nothing that Redis 5 lacks, apart from HPTTL and XPENDING ALL where the server has them. */
#include "cli/import/key_reader.h"

#include "communication/resp.h"
#include "communication/resp_values.h"
#include "rdb/rdb.h"
#include "utils/array.h"

#include <inttypes.h>

enum {
    PAGE_BYTES = 256 * 1024,
    PAGE_ELEMENTS_MAX = 1000,
    /* The replies to one pipeline should add up to about this size. */
    ROUND_BYTES = 4 * 1024 * 1024,
    /* These sizes are assumed where the server does not report one. */
    GUESSED_ELEMENT_BYTES = 16 * 1024,
    PENDING_ENTRY_BYTES = 200,
    /* A string is short if it has fewer bytes than this, but is not empty. */
    SHORT_BYTES = 1024,
};

/* The command that a reader sends next. The TTL comes last, so that it is fresh and shows that the key still exists. */
enum step {
    STEP_TYPE,
    STEP_GROUPS,
    STEP_CONSUMERS,
    STEP_PENDING,
    STEP_LENGTH,
    STEP_MEMORY,
    STEP_PAGE,
    STEP_FIELD_TTLS,
    STEP_TTL,
};

static const struct {
    const char *name, *length_command, *scan_command;
} TYPES[VALUE_TYPES] = {
    [VALUE_NONE] = {"none", NULL, NULL},      [VALUE_STRING] = {"string", "STRLEN", NULL},
    [VALUE_LIST] = {"list", "LLEN", NULL},    [VALUE_SET] = {"set", "SCARD", "SSCAN"},
    [VALUE_HASH] = {"hash", "HLEN", "HSCAN"}, [VALUE_ZSET] = {"zset", "ZCARD", "ZSCAN"},
    [VALUE_STREAM] = {"stream", NULL, NULL},
};

const char *value_type_name(enum value_type type)
{
    return TYPES[type].name;
}

struct expiry expiry_from_ttl(const struct import_server *s, int64_t ttl_ms)
{
    if (ttl_ms < 0) {
        return (struct expiry){0};
    }
    return (struct expiry){s->sent_ms + (uint64_t)ttl_ms, now_ms() + (uint64_t)ttl_ms};
}

slice_t entry_id_text(char text[IMPORT_WORD_BYTES], struct rdb_stream_id id)
{
    return slice_of(text, (size_t)snprintf(text, IMPORT_WORD_BYTES, "%" PRIu64 "-%" PRIu64, id.ms, id.seq));
}

/* --- Parsing. A value of the wrong type clears in->ok, which is checked once for the whole reply. */

static struct resp_value next_of_type(struct reader *in, enum resp_type type)
{
    struct resp_value v;
    if (!resp_next(in, &v) || v.type != type) {
        in->ok = false;
        return (struct resp_value){0};
    }
    return v;
}

static slice_t next_whole_value(struct reader *in)
{
    const uint8_t *start = in->p;
    in->ok = resp_skip(in);
    return in->ok ? slice_of(start, (size_t)(in->p - start)) : SLICE_NONE;
}

static struct resp_value map_field(struct reader *in, slice_t map, const char *name, enum resp_type type)
{
    struct resp_value v;
    if (!resp_map_get(map, name, &v) || v.type != type) {
        in->ok = false;
        return (struct resp_value){0};
    }
    return v;
}

/* Parses the digits at the start of `text`, and removes them and the separator after them. */
static uint64_t take_number(struct reader *in, slice_t *text)
{
    uint64_t number = 0;
    size_t i = 0;
    for (; i < text->len && text->ptr[i] >= '0' && text->ptr[i] <= '9'; i++) {
        number = number * 10 + (uint64_t)(text->ptr[i] - '0');
    }
    if (i == 0) {
        in->ok = false;
        return 0;
    }
    i += i < text->len;
    *text = slice_of(text->ptr + i, text->len - i);
    return number;
}

static struct rdb_stream_id parse_id(struct reader *in, slice_t text)
{
    uint64_t ms = take_number(in, &text);
    return (struct rdb_stream_id){ms, take_number(in, &text)};
}

/* Advances an ID by one. Returns false if it was the highest possible one. */
static bool increment_id(struct rdb_stream_id *id)
{
    return ++id->seq != 0 || ++id->ms != 0;
}

static void add_record(struct key_reader *r, struct record record)
{
    *array_push(r->records, r->n_records, r->cap_records) = record;
}

static void end_as_changed(struct key_reader *r)
{
    r->status = READ_CHANGED;
    snprintf(r->reason, sizeof r->reason, "it changed in the %s while it was being read", r->server->role);
}

/* --- Consumer groups */

static void begin_next_group(struct key_reader *r, struct reader *in)
{
    if (reader_left(&r->next_group) == 0) {
        r->step = STEP_LENGTH;
        return;
    }
    slice_t map = next_whole_value(&r->next_group);
    r->group = map_field(in, map, "name", RT_BULK).str;
    r->group_pending = (uint64_t)map_field(in, map, "pending", RT_INT).num;
    r->next_id = (struct rdb_stream_id){0, 0};
    r->has_stand_in = false;
    r->step = STEP_CONSUMERS;
    struct rdb_stream_id delivered = parse_id(in, map_field(in, map, "last-delivered-id", RT_BULK).str);
    struct resp_value v;
    int64_t entries_read = resp_map_get(map, "entries-read", &v) && v.type == RT_INT ? v.num : -1;
    add_record(r,
               (struct record){.kind = RECORD_GROUP, .group = r->group, .id = delivered, .entries_read = entries_read});
}

static void parse_groups(struct key_reader *r, struct reader *in)
{
    buf_swap(&r->groups, &r->page);
    next_of_type(in, RT_ARRAY);
    r->next_group = *in;
    begin_next_group(r, in);
}

static void parse_consumers(struct key_reader *r, struct reader *in)
{
    for (uint32_t left = next_of_type(in, RT_ARRAY).count; left > 0 && in->ok; left--) {
        slice_t map = next_whole_value(in), name = map_field(in, map, "name", RT_BULK).str;
        int64_t idle = resp_map_int(map, "idle");
        uint64_t idle_ms = idle > 0 ? (uint64_t)idle : 0;
        add_record(r, (struct record){.kind = RECORD_CONSUMER, .group = r->group, .name = name, .idle_ms = idle_ms});
        r->has_stand_in |= slice_eq(name, WORD(RDB_NO_OWNER));
    }
    r->step = STEP_PENDING;
    if (r->group_pending == 0 && !r->server->has_xpending_all) {
        begin_next_group(r, in);
    }
}

/* Returns the consumer that gets the pending entries without an owner, which most servers cannot hold. */
static slice_t stand_in_consumer(struct key_reader *r)
{
    if (!r->has_stand_in) {
        add_record(r, (struct record){.kind = RECORD_CONSUMER, .group = r->group, .name = WORD(RDB_NO_OWNER)});
        r->has_stand_in = true;
    }
    return WORD(RDB_NO_OWNER);
}

static void parse_pending(struct key_reader *r, struct reader *in)
{
    uint32_t count = next_of_type(in, RT_ARRAY).count;
    for (uint32_t i = 0; i < count && in->ok; i++) {
        struct record pending = {.kind = RECORD_PENDING, .group = r->group};
        next_of_type(in, RT_ARRAY);
        r->next_id = pending.id = parse_id(in, next_of_type(in, RT_BULK).str);
        slice_t owner = next_of_type(in, RT_BULK).str;
        pending.name = owner.len > 0 ? owner : stand_in_consumer(r);
        int64_t idle_ms = next_of_type(in, RT_INT).num;
        pending.idle_ms = idle_ms > 0 ? (uint64_t)idle_ms : 0;
        pending.deliveries = (uint64_t)next_of_type(in, RT_INT).num;
        add_record(r, pending);
    }
    r->pending_read += count;
    if (count < PAGE_ELEMENTS_MAX || !increment_id(&r->next_id)) {
        begin_next_group(r, in);
    }
}

/* --- The type and the size */

static void parse_type(struct key_reader *r, struct reader *in)
{
    slice_t name = next_of_type(in, RT_SIMPLE).str;
    enum value_type type = VALUE_NONE;
    while (type < VALUE_TYPES && !slice_ieq(name, TYPES[type].name)) {
        type++;
    }
    r->type = type < VALUE_TYPES ? type : VALUE_NONE;
    r->step = r->skip_value ? STEP_TTL : type == VALUE_STREAM ? STEP_GROUPS : STEP_LENGTH;
    if (type == VALUE_NONE) {
        r->status = READ_DONE;
    } else if (type == VALUE_TYPES && in->ok) {
        r->status = READ_FAILED;
        snprintf(r->reason, sizeof r->reason, "its type is %.*s, which Synaxis does not have", (int)name.len,
                 (const char *)name.ptr);
    }
}

/* Chooses the size of the next page, given that `elements` elements take `bytes` bytes. */
static void size_pages(struct key_reader *r, uint64_t bytes, uint64_t elements)
{
    r->element_bytes = bytes / (elements > 0 ? elements : 1) + 1;
    uint64_t fitting = PAGE_BYTES / r->element_bytes + 1;
    uint64_t most = r->page_elements > 0 ? 2 * (uint64_t)r->page_elements : PAGE_ELEMENTS_MAX;
    most = most < PAGE_ELEMENTS_MAX ? most : PAGE_ELEMENTS_MAX;
    r->page_elements = (uint32_t)(fitting < most ? fitting : most);
}

static void guess_page_size(struct key_reader *r)
{
    size_pages(r, GUESSED_ELEMENT_BYTES, 1);
    r->step = STEP_PAGE;
}

static void parse_stream_header(struct key_reader *r, struct reader *in)
{
    slice_t map = next_whole_value(in);
    struct resp_value added;
    r->length = (uint64_t)map_field(in, map, "length", RT_INT).num;
    r->stream.last_id = parse_id(in, map_field(in, map, "last-generated-id", RT_BULK).str);
    r->stream.has_counters = resp_map_get(map, "entries-added", &added);
    if (r->stream.has_counters) {
        r->stream.entries_added = (uint64_t)added.num;
        r->stream.max_deleted_id = parse_id(in, map_field(in, map, "max-deleted-entry-id", RT_BULK).str);
    }
    r->next_id = (struct rdb_stream_id){0, 0};
}

static void parse_length(struct key_reader *r, struct reader *in)
{
    if (r->type == VALUE_STREAM) {
        parse_stream_header(r, in);
    } else {
        r->length = (uint64_t)next_of_type(in, RT_INT).num;
    }
    r->step = r->type == VALUE_STRING ? STEP_PAGE : STEP_MEMORY;
    if (r->step == STEP_MEMORY && r->server->lacks_memory_usage) {
        guess_page_size(r);
    }
}

static void parse_memory_usage(struct key_reader *r, struct reader *in)
{
    struct resp_value v;
    if (resp_next(in, &v) && v.type == RT_INT && v.num >= 0) {
        size_pages(r, (uint64_t)v.num, r->length);
        r->step = STEP_PAGE;
    } else {
        guess_page_size(r);
    }
}

/* --- Pages. Each function returns true if there is a further page. */

static uint64_t next_piece_bytes(const struct key_reader *r)
{
    return r->length - r->cursor < STRING_PIECE_BYTES ? r->length - r->cursor : STRING_PIECE_BYTES;
}

static bool parse_string(struct key_reader *r, struct reader *in)
{
    struct resp_value v;
    bool in_pieces = r->length > STRING_PIECE_BYTES;
    in->ok = resp_next(in, &v) && (v.type == RT_BULK || v.type == RT_NULL);
    if (v.type != RT_BULK || (in_pieces && v.str.len != next_piece_bytes(r))) {
        end_as_changed(r);
        return false;
    }
    add_record(r, (struct record){.name = v.str});
    r->cursor += v.str.len;
    return in_pieces && r->cursor < r->length;
}

static bool parse_list(struct key_reader *r, struct reader *in)
{
    uint32_t count = next_of_type(in, RT_ARRAY).count;
    for (uint32_t i = 0; i < count && in->ok; i++) {
        add_record(r, (struct record){.name = next_of_type(in, RT_BULK).str});
    }
    r->cursor += count;
    return count == r->page_elements && r->cursor < r->length;
}

static bool parse_scan(struct key_reader *r, struct reader *in)
{
    bool pairs = r->type != VALUE_SET;
    next_of_type(in, RT_ARRAY);
    slice_t cursor = next_of_type(in, RT_BULK).str;
    r->cursor = take_number(in, &cursor);
    for (uint32_t left = next_of_type(in, RT_ARRAY).count / (pairs ? 2 : 1); left > 0 && in->ok; left--) {
        slice_t name = next_of_type(in, RT_BULK).str;
        add_record(r, (struct record){.name = name, .value = pairs ? next_of_type(in, RT_BULK).str : SLICE_NONE});
    }
    return r->cursor != 0;
}

static bool parse_entries(struct key_reader *r, struct reader *in)
{
    uint32_t count = next_of_type(in, RT_ARRAY).count;
    for (uint32_t i = 0; i < count && in->ok; i++) {
        next_of_type(in, RT_ARRAY);
        r->next_id = parse_id(in, next_of_type(in, RT_BULK).str);
        add_record(r, (struct record){.kind = RECORD_ENTRY, .id = r->next_id, .value = next_whole_value(in)});
    }
    return count == r->page_elements && rdb_stream_id_compare(r->next_id, r->stream.last_id) < 0 &&
           increment_id(&r->next_id);
}

static void parse_page(struct key_reader *r, struct reader *in)
{
    bool more = r->type == VALUE_STRING   ? parse_string(r, in)
                : r->type == VALUE_LIST   ? parse_list(r, in)
                : r->type == VALUE_STREAM ? parse_entries(r, in)
                                          : parse_scan(r, in);
    r->elements_read += r->n_records;
    size_pages(r, r->page.len, r->n_records);
    r->step = more ? STEP_PAGE : STEP_TTL;
    if (r->type == VALUE_HASH && r->n_records > 0 && !r->server->lacks_field_expiry) {
        r->ttls_read = 0;
        r->step = STEP_FIELD_TTLS;
    }
}

/* --- TTLs */

static void end_field_ttls(struct key_reader *r)
{
    r->step = r->cursor != 0 ? STEP_PAGE : STEP_TTL;
}

static void parse_field_ttls(struct key_reader *r, struct reader *in)
{
    enum { NO_SUCH_FIELD = -2 };
    in->ok = next_of_type(in, RT_ARRAY).count == r->ttls_requested;
    for (uint32_t i = 0; i < r->ttls_requested && in->ok; i++) {
        int64_t ttl_ms = next_of_type(in, RT_INT).num;
        /* A field that has gone since HSCAN must not become permanent, so it expires at once. */
        r->records[r->ttls_read++].expiry = expiry_from_ttl(r->server, ttl_ms == NO_SUCH_FIELD ? 0 : ttl_ms);
    }
    if (r->ttls_read == r->n_records) {
        end_field_ttls(r);
    }
}

static void parse_ttl(struct key_reader *r, struct reader *in)
{
    enum { NO_SUCH_KEY = -2 };
    int64_t ttl_ms = next_of_type(in, RT_INT).num;
    r->expiry = expiry_from_ttl(r->server, ttl_ms);
    r->status = READ_DONE;
    if (ttl_ms == NO_SUCH_KEY) {
        r->type = VALUE_NONE;
    } else if (!r->skip_value && r->type != VALUE_STREAM && r->elements_read == 0) {
        end_as_changed(r);
    }
}

/* --- The state machine */

static void handle_error(struct key_reader *r, slice_t reply)
{
    slice_t word = resp_error_word(reply);
    if (resp_worth_retrying(reply)) {
        return;
    }
    if (r->step == STEP_MEMORY) {
        r->server->lacks_memory_usage = true;
        guess_page_size(r);
    } else if (r->step == STEP_FIELD_TTLS && import_error_has(reply, "unknown command")) {
        r->server->lacks_field_expiry = true;
        end_field_ttls(r);
    } else if (r->step == STEP_PAGE && slice_ieq(word, "LIMIT") && r->page_elements > 1) {
        r->page_elements = (r->page_elements + 3) / 4;
    } else if (slice_ieq(word, "WRONGTYPE") || slice_ieq(word, "NOGROUP") || import_error_has(reply, "no such key")) {
        end_as_changed(r);
    } else {
        r->status = READ_FAILED;
        import_describe_error(r->server, reply, r->reason);
    }
}

static void handle_reply(void *owner, slice_t reply)
{
    static void (*const PARSERS[])(struct key_reader *, struct reader *) = {
        [STEP_TYPE] = parse_type,       [STEP_GROUPS] = parse_groups,         [STEP_CONSUMERS] = parse_consumers,
        [STEP_PENDING] = parse_pending, [STEP_LENGTH] = parse_length,         [STEP_MEMORY] = parse_memory_usage,
        [STEP_PAGE] = parse_page,       [STEP_FIELD_TTLS] = parse_field_ttls, [STEP_TTL] = parse_ttl,
    };
    struct key_reader *r = owner;
    if (resp_error_word(reply).len > 0) {
        handle_error(r, reply);
        return;
    }
    bool has_records =
        r->step == STEP_GROUPS || r->step == STEP_CONSUMERS || r->step == STEP_PENDING || r->step == STEP_PAGE;
    if (has_records) {
        buf_clear(&r->page);
        buf_append_slice(&r->page, reply);
    }
    struct reader in = reader_of(has_records ? buf_slice(&r->page) : reply);
    PARSERS[r->step](r, &in);
    if (!in.ok) {
        r->status = READ_FAILED;
        import_describe_error(r->server, reply, r->reason);
    }
}

static void request(struct key_reader *r, const slice_t *argv, uint32_t argc)
{
    import_queue(r->server, handle_reply, r, argv, argc);
}

static void request_page(struct key_reader *r)
{
    if (r->type == VALUE_STRING && r->length <= STRING_PIECE_BYTES) {
        request(r, ARGS(WORD("GET"), r->key));
    } else if (r->type == VALUE_STRING) {
        request(r, ARGS(WORD("GETRANGE"), r->key, NUMBER(r->cursor), NUMBER(r->cursor + STRING_PIECE_BYTES - 1)));
    } else if (r->type == VALUE_LIST) {
        request(r, ARGS(WORD("LRANGE"), r->key, NUMBER(r->cursor), NUMBER(r->cursor + r->page_elements - 1)));
    } else if (r->type == VALUE_STREAM) {
        request(r, ARGS(WORD("XRANGE"), r->key, ENTRY_ID(r->next_id), ENTRY_ID(r->stream.last_id), WORD("COUNT"),
                        NUMBER(r->page_elements)));
    } else {
        request(r, ARGS(slice_str(TYPES[r->type].scan_command), r->key, NUMBER(r->cursor), WORD("COUNT"),
                        NUMBER(r->page_elements)));
    }
}

static void request_field_ttls(struct key_reader *r)
{
    enum { HEAD = 4 };
    slice_t argv[HEAD + PAGE_ELEMENTS_MAX] = {WORD("HPTTL"), r->key, WORD("FIELDS")};
    uint32_t n = 0;
    for (size_t bytes = 0; r->ttls_read + n < r->n_records && n < PAGE_ELEMENTS_MAX && bytes < PAGE_BYTES; n++) {
        argv[HEAD + n] = r->records[r->ttls_read + n].name;
        bytes += argv[HEAD + n].len;
    }
    argv[HEAD - 1] = NUMBER(n);
    r->ttls_requested = n;
    request(r, argv, HEAD + n);
}

static void request_next(struct key_reader *r)
{
    switch ((enum step)r->step) {
    case STEP_TYPE:
        request(r, ARGS(WORD("TYPE"), r->key));
        break;
    case STEP_GROUPS:
        request(r, ARGS(WORD("XINFO"), WORD("GROUPS"), r->key));
        break;
    case STEP_CONSUMERS:
        request(r, ARGS(WORD("XINFO"), WORD("CONSUMERS"), r->key, r->group));
        break;
    case STEP_PENDING:
        if (r->server->has_xpending_all) {
            request(r, ARGS(WORD("XPENDING"), r->key, r->group, WORD("ALL"), ENTRY_ID(r->next_id), WORD("+"),
                            NUMBER(PAGE_ELEMENTS_MAX)));
        } else {
            request(r, ARGS(WORD("XPENDING"), r->key, r->group, ENTRY_ID(r->next_id), WORD("+"),
                            NUMBER(PAGE_ELEMENTS_MAX)));
        }
        break;
    case STEP_LENGTH:
        if (r->type == VALUE_STREAM) {
            request(r, ARGS(WORD("XINFO"), WORD("STREAM"), r->key));
        } else {
            request(r, ARGS(slice_str(TYPES[r->type].length_command), r->key));
        }
        break;
    case STEP_MEMORY:
        request(r, ARGS(WORD("MEMORY"), WORD("USAGE"), r->key));
        break;
    case STEP_PAGE:
        request_page(r);
        break;
    case STEP_FIELD_TTLS:
        request_field_ttls(r);
        break;
    case STEP_TTL:
        request(r, ARGS(WORD("PTTL"), r->key));
        break;
    }
}

/* Estimates the memory that a reader's next command needs. That includes the pending entries that it has read, because
 * the writer holds them until the end of the stream. */
static uint64_t expected_bytes(const struct key_reader *r)
{
    uint64_t bytes = (r->pending_read + (r->step == STEP_PENDING ? r->group_pending : 0)) * PENDING_ENTRY_BYTES;
    if (r->step == STEP_PAGE && r->type == VALUE_STRING) {
        bytes += next_piece_bytes(r);
    } else if (r->step == STEP_PAGE) {
        bytes += r->element_bytes * (r->length < r->page_elements ? r->length : r->page_elements);
    }
    return bytes;
}

static void release(struct key_reader *r)
{
    buf_fini(&r->page);
    buf_fini(&r->groups);
    free(r->records);
    r->records = NULL;
    r->n_records = r->cap_records = 0;
}

/* Hands a reader's records to the consumer, unless they still wait for their TTLs or for that of the key. */
static void hand_over(struct key_reader *r, uint32_t index, record_consumer consume, void *arg)
{
    bool running = r->status == READ_RUNNING;
    if (r->reported || (running && (r->n_records == 0 || r->step == STEP_FIELD_TTLS || r->step == STEP_TTL))) {
        return;
    }
    if (consume != NULL) {
        consume(arg, index, r);
    }
    r->n_records = 0;
    r->reported = r->status != READ_RUNNING;
    if (r->reported) {
        release(r);
    }
}

/* Queues the next command of as many readers as fit into one pipeline. Returns the expected size of the replies. */
static uint64_t queue_round(struct key_reader *readers, uint32_t n)
{
    uint64_t total = 0;
    for (uint32_t i = 0; i < n; i++) {
        uint64_t bytes = expected_bytes(&readers[i]);
        if (readers[i].status == READ_RUNNING && (bytes == 0 || total < ROUND_BYTES)) {
            request_next(&readers[i]);
            total += bytes;
        }
    }
    return total < 2 * ROUND_BYTES ? total : 2 * ROUND_BYTES;
}

/* Takes a short string, and then its TTL. After any other reply, the key may be missing, longer or of another type. */
static void take_short_string(void *owner, slice_t reply)
{
    struct key_reader *r = owner;
    struct resp_value v = resp_first_value(reply);
    if (v.type == RT_BULK && v.str.len > 0 && v.str.len < SHORT_BYTES) {
        r->type = VALUE_STRING;
        r->length = v.str.len;
        r->step = STEP_PAGE;
        handle_reply(r, reply);
    } else if (v.type == RT_INT && r->step == STEP_TTL) {
        handle_reply(r, reply);
    }
}

/* Passes the results of EXEC to the handlers between MULTI and EXEC, which have ignored the reply QUEUED. */
static void take_transaction(void *owner, slice_t reply)
{
    struct import_server *s = owner;
    struct reader in = reader_of(reply);
    bool executed = next_of_type(&in, RT_ARRAY).count == s->n_requests - 2;
    for (uint32_t i = 1; executed && i < s->n_requests - 1; i++) {
        s->requests[i].handler(s->requests[i].owner, next_whole_value(&in));
    }
    s->reads_in_transactions = executed || resp_worth_retrying(reply);
}

/* Reads the short strings in one round trip, and leaves the other readers at their first step. */
static void read_short_strings(struct import_server *s, struct key_reader *readers, uint32_t n)
{
    if (s->reads_in_transactions) {
        import_queue(s, import_ignore_reply, NULL, ARGS(WORD("MULTI")));
    }
    for (uint32_t i = 0; i < n; i++) {
        struct key_reader *r = &readers[i];
        import_queue(s, take_short_string, r, ARGS(WORD("GETRANGE"), r->key, WORD("0"), NUMBER(SHORT_BYTES - 1)));
        import_queue(s, take_short_string, r, ARGS(WORD("PTTL"), r->key));
    }
    if (s->reads_in_transactions) {
        import_queue(s, take_transaction, s, ARGS(WORD("EXEC")));
    }
    import_send(s, (uint64_t)n * SHORT_BYTES);
}

void import_read_keys(struct import_server *s, struct key_reader *readers, uint32_t n, record_consumer consume,
                      void *arg)
{
    for (uint32_t i = 0; i < n; i++) {
        readers[i].server = s;
        readers[i].status = s->lacks_database ? READ_DONE : READ_RUNNING;
    }
    if (n > 0 && s->has_short_strings && !s->lacks_database && !readers[0].skip_value) {
        read_short_strings(s, readers, n);
    }
    for (bool running = n > 0; running && !import_stopped(s->report);) {
        import_send(s, queue_round(readers, n));
        running = false;
        for (uint32_t i = 0; i < n && !import_stopped(s->report); i++) {
            hand_over(&readers[i], i, consume, arg);
            running = running || readers[i].status == READ_RUNNING;
        }
    }
    uint32_t short_strings = 0;
    for (uint32_t i = 0; i < n; i++) {
        struct key_reader *r = &readers[i];
        short_strings += r->type == VALUE_STRING && r->length > 0 && r->length < SHORT_BYTES;
        release(r);
    }
    s->has_short_strings = short_strings > n / 2;
}
