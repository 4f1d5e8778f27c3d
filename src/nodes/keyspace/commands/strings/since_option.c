/* Implements since_option.h. The text of a mark is INDEX@GROUP, or 0 for the start of any log. */
#include "nodes/keyspace/commands/strings/since_option.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/keyspace/engine/execution.h"
#include "utils/settings/units.h"

#include <stdio.h>

bool since_is_at(const struct command_context *c, uint32_t i)
{
    return i + 1 < c->argc && slice_ieq(c->argv[i], "SINCE") && c->run->version >= FEATURE_SINCE;
}

static uint64_t current_index(const struct execution *x)
{
    return x->entry != NULL ? x->entry->index : x->g->applied;
}

static void reply_with_mark(struct command_context *c, bool done)
{
    char mark[32];
    snprintf(mark, sizeof mark, "%llu@%u", (unsigned long long)current_index(c->run), c->run->g->id);
    c->reply->len = c->reply_start;
    resp_array(c->reply, 2);
    resp_int(c->reply, done);
    resp_bulk_str(c->reply, mark);
}

static bool parse_mark(slice_t mark, uint64_t *index, uint64_t *group)
{
    slice_t rest;
    return units_digits(mark, index, &rest) &&
           (rest.len == 0 ? *index == 0
                          : rest.ptr[0] == '@' && digits_u64(slice_of(rest.ptr + 1, rest.len - 1), group));
}

bool since_holds(struct command_context *c, slice_t mark)
{
    const struct execution *x = c->run;
    uint64_t index, group = 0;
    struct key key;
    if (!parse_mark(mark, &index, &group)) {
        return command_error(c, "ERR", "the mark of SINCE must be 0, or come from the reply to an earlier write");
    }
    if (!command_needs_store(c) || !key_open_read(c, c->argv[1], KEY_ANY, &key)) {
        return false;
    }
    /* A position in another log says nothing about this one. */
    index = group == x->g->id && index <= current_index(x) ? index : 0;
    bool holds = cache_sm_version(cache_machine(x->g), key.name, &key.position) <= index;
    if (!holds) {
        reply_with_mark(c, false);
    }
    return holds;
}

void since_reply_done(struct command_context *c)
{
    if (c->reply->len > c->reply_start && c->reply->ptr[c->reply_start] != '-') {
        reply_with_mark(c, true);
    }
}
