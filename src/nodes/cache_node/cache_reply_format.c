/* Describes the formats of the leader's results: those of writes are built in group_cache.c, and those of queries in
 * queries.c. base_node/routing/reply.h explains the format strings. */
#include "nodes/cache_node/cache_reply_format.h"

#include "communication/resp.h"
#include "nodes/cache_node/change_log.h"
#include "nodes/cache_node/group_cache.h"

enum {
    HEAD_BYTES = 1 + 3 * 8,
    PLAIN_SCAN_BYTES = 1 + 8 + 4 + 1 + 1, /* A longer query asks for values (scan_values.h). */
};

static struct reply_format query_format(slice_t request)
{
    switch (request.len > 0 ? request.ptr[0] : 0) {
    case CACHE_QUERY_SCAN:
        return (struct reply_format){.text = request.len > PLAIN_SCAN_BYTES ? "bq[s]*" : "bq[s]"};
    case CACHE_QUERY_STATE:
        return (struct reply_format){.text = "bqqbbw[w]"};
    case CACHE_QUERY_COUNT:
        return (struct reply_format){.text = "bqq"};
    case CACHE_QUERY_WATCH:
        return (struct reply_format){.text = "bqb"};
    case CACHE_QUERY_RECALL:
        return (struct reply_format){.text = "b"};
    case CACHE_QUERY_CHANGES:
        return (struct reply_format){.text = CHANGES_REPLY_FORMAT};
    case CACHE_QUERY_PART:
        return (struct reply_format){.text = "bs"};
    default:
        return (struct reply_format){.text = "*"};
    }
}

struct reply_format cache_reply_format(bool query, slice_t request)
{
    if (query) {
        return query_format(request);
    }
    switch (request.len > HEAD_BYTES ? request.ptr[0] : 0) {
    case CACHE_ENTRY_LEASE:
        return (struct reply_format){"[=sqqb]", 1};
    case CACHE_ENTRY_PART:
        return (struct reply_format){"[=rqqb]", 1};
    default:
        return (struct reply_format){.text = "q[rqqbbq]"};
    }
}

void cache_put_copy_count(struct buf *out, struct home *home, slice_t op)
{
    static const uint8_t NO_CHANGE[3 * 8 + 2] = {0}; /* the versions and coherence fields of a write */
    struct reader r = reader_of(op);
    struct home_key_info info;
    struct buf count = {0};
    reader_take(&r, HEAD_BYTES);
    home_info(home, reader_bytes(&r), &info);
    resp_int(&count, info.n_sharers + (info.owner != 0));
    buf_put_u64(out, 0);
    buf_put_u32(out, 1);
    buf_put_bytes(out, buf_slice(&count));
    buf_append_slice(out, slice_of(NO_CHANGE, sizeof NO_CHANGE));
    buf_fini(&count);
}

slice_t cache_get_copy_count(slice_t result)
{
    struct reader r = reader_of(result);
    reader_take(&r, sizeof(uint64_t) + sizeof(uint32_t));
    slice_t count = reader_bytes(&r);
    return count.len > 0 && count.ptr[0] == ':' ? count : SLICE_LIT(":0\r\n");
}
