/* The forms of what homes answer: to writes as cache_node/group_cache.c puts them together, to queries as
 * cache_node/queries.c does. */
#include "nodes/cache_node/cache_answers.h"

#include "nodes/cache_node/group_cache.h"

enum { HEAD_BYTES = 1 + 3 * 8 };

static struct answer_form query_answer(slice_t asked)
{
    switch (asked.len > 0 ? asked.ptr[0] : 0) {
    case CACHE_QUERY_SCAN:
        return (struct answer_form){.text = "bq[s]"};
    case CACHE_QUERY_STATE:
        return (struct answer_form){.text = "bqqbbw[w]"};
    case CACHE_QUERY_COUNT:
        return (struct answer_form){.text = "bqq"};
    case CACHE_QUERY_WHEN:
        return (struct answer_form){.text = "bbq"};
    case CACHE_QUERY_WATCH:
        return (struct answer_form){.text = "bqb"};
    case CACHE_QUERY_PART:
        return (struct answer_form){.text = "bs"};
    default:
        return (struct answer_form){.text = "*"};
    }
}

struct answer_form cache_answer(bool query, slice_t asked)
{
    static const char written[] = "q[=rqqbbq]";
    if (query) {
        return query_answer(asked);
    }
    switch (asked.len > HEAD_BYTES ? asked.ptr[0] : 0) {
    case CACHE_ENTRY_BATCH:
        return (struct answer_form){written, asked.len >= HEAD_BYTES + 12 ? le32_get(asked.ptr + HEAD_BYTES + 8) : 0};
    case CACHE_ENTRY_ATOMIC:
        return (struct answer_form){
            asked.ptr[HEAD_BYTES] == CACHE_MULTI_SCRIPTS ? "q[=sqqbbq]" /* doors/script_pipeline.c */ : written, 1};
    case CACHE_ENTRY_LEASE:
        return (struct answer_form){"[=sqqb]", 1};
    case CACHE_ENTRY_PART:
        return (struct answer_form){"[=rqqb]", 1};
    default:
        return (struct answer_form){.text = "q[rqqbbq]"};
    }
}
