/* Describes the formats of the leader's results: those of writes are built in group_cache.c, and those of queries in
 * queries.c. base_node/routing/reply.h explains the format strings. */
#include "nodes/cache_node/cache_reply_format.h"

#include "nodes/cache_node/change_log.h"
#include "nodes/cache_node/group_cache.h"

enum { HEAD_BYTES = 1 + 3 * 8 };

static struct reply_format query_format(slice_t request)
{
    switch (request.len > 0 ? request.ptr[0] : 0) {
    case CACHE_QUERY_SCAN:
        return (struct reply_format){.text = "bq[s]"};
    case CACHE_QUERY_STATE:
        return (struct reply_format){.text = "bqqbbw[w]"};
    case CACHE_QUERY_COUNT:
        return (struct reply_format){.text = "bqq"};
    case CACHE_QUERY_EXPIRETIME:
        return (struct reply_format){.text = "bbq"};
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
