/* Fuzzes the RDB reader, with a file after the letter F, or after P with a DUMP payload that lacks its checksum. The
 * size of the pieces in which a file arrives must not matter, and every value must survive re-encoding.
 *
 * After the letter H comes a HyperLogLog string. One that is accepted must keep its count when it is rewritten. */
#include "fuzz_input.h"

#include "rdb/hll.h"
#include "rdb/reader.h"
#include "rdb/writer.h"

enum { STRING_BYTES_MAX = 1024 * 1024 };

struct pieces {
    struct reader rest;
    size_t bytes;
};

static slice_t next_piece(void *arg)
{
    struct pieces *p = arg;
    return reader_take(&p->rest, p->bytes < reader_left(&p->rest) ? p->bytes : reader_left(&p->rest));
}

static void add_item(struct rdb_value *v, const struct rdb_item *item)
{
    if (item->kind == RDB_KEY) {
        v->type = item->key.type;
    } else if (item->kind == RDB_ELEMENT) {
        rdb_add_element(v, &item->element);
    } else if (item->kind == RDB_STREAM_ENTRY) {
        rdb_add_entry(v, &item->entry);
    } else if (item->kind == RDB_STREAM_INFO) {
        rdb_set_stream_info(v, &item->info);
    } else if (item->kind == RDB_STREAM_GROUP) {
        /* The writer may leave out a counter that Redis can derive, so every group gets one that it cannot. */
        struct rdb_stream_group group = item->group;
        group.entries_read = INT64_MAX;
        rdb_add_group(v, &group);
    } else if (item->kind == RDB_STREAM_CONSUMER) {
        rdb_add_consumer(v, &item->consumer);
    } else if (item->kind == RDB_STREAM_PENDING) {
        bool has_owner = rdb_add_pending(v, item->consumer.name, &item->pending);
        syn_assert(has_owner);
    }
}

/* Replaces `payload` with the reader's next value. Returns false if there is no complete one. */
static bool encode_next(struct rdb_reader *r, struct buf *payload)
{
    struct rdb_value value = {0};
    const struct rdb_item *item;
    while ((item = rdb_next(r)) != NULL && item->kind != RDB_KEY_END) {
        add_item(&value, item);
    }
    buf_clear(payload);
    if (item != NULL) {
        rdb_value_end(&value);
        rdb_put_payload(payload, &value);
        syn_assert(payload->len == rdb_payload_bytes(&value));
    }
    rdb_value_fini(&value);
    return item != NULL;
}

/* Runs a reader to its end and frees it. Returns a digest of its values and of its error. */
static uint64_t check_values(struct rdb_reader *r)
{
    struct buf payload = {0}, again = {0};
    uint64_t digest = 0;
    while (encode_next(r, &payload)) {
        struct rdb_reader *copy = rdb_read_payload(buf_slice(&payload), UINT64_MAX);
        bool complete = encode_next(copy, &again) && rdb_next(copy) == NULL && rdb_reader_status(copy) == RDB_DONE;
        syn_assert(complete && slice_eq(buf_slice(&payload), buf_slice(&again)));
        rdb_reader_free(copy);
        digest = rdb_checksum(digest, slice_of(payload.ptr, payload.len - sizeof digest));
    }
    syn_assert((rdb_reader_status(r) == RDB_DONE) == (rdb_reader_error(r)[0] == '\0'));
    digest = rdb_checksum(digest, slice_str(rdb_reader_error(r)));
    rdb_reader_free(r);
    buf_fini(&payload);
    buf_fini(&again);
    return digest;
}

static void check_file(slice_t input)
{
    struct pieces whole = {reader_of(input), SIZE_MAX}, split = {reader_of(input), 3};
    uint64_t first = check_values(rdb_read_file(next_piece, &whole, STRING_BYTES_MAX));
    uint64_t second = check_values(rdb_read_file(next_piece, &split, STRING_BYTES_MAX));
    syn_assert(first == second);
}

static void check_payload(slice_t input)
{
    size_t bytes = input.len + sizeof(uint64_t);
    uint8_t *payload = xmalloc(bytes);
    memcpy(payload, input.ptr, input.len);
    le64_put(payload + input.len, rdb_checksum(0, input));
    check_values(rdb_read_payload(slice_of(payload, bytes), STRING_BYTES_MAX));
    free(payload);
}

static void check_hyperloglog(slice_t counter)
{
    if (hll_check(counter) > HLL_SPARSE) {
        return;
    }
    struct hll_union all = {0};
    struct buf merged = {0}, added = {0}, again = {0};
    hll_union_add(&all, counter);
    hll_union_encode(&all, counter, &merged);
    syn_assert(hll_check(buf_slice(&merged)) <= HLL_SPARSE && hll_count(buf_slice(&merged)) == hll_union_count(&all));
    syn_assert(hll_count(counter) >= 0);
    if (hll_add(counter, &counter, 1, &added)) {
        syn_assert(hll_check(buf_slice(&added)) <= HLL_SPARSE && !hll_add(buf_slice(&added), &counter, 1, &again));
    }
    buf_fini(&merged);
    buf_fini(&added);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct fuzz_case CASES[] = {{'F', check_file}, {'P', check_payload}, {'H', check_hyperloglog}};
    return run_case(CASES, COUNT(CASES), slice_of(data, size));
}
