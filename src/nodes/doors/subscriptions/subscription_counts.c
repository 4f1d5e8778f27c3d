/* Counts and lists the subscriptions of this node's connections (subscriptions.h). */
#include "nodes/doors/subscriptions/channel.h"

#include "utils/glob.h"

enum { LISTING_STEP_WORK = 16 };

uint64_t subscriptions_count(struct node *n, enum subscription_kind kind, slice_t name, bool patterns)
{
    const struct channel *named = channel_find(n, kind, name);
    uint64_t count = named != NULL ? named->count : 0;
    if (patterns) {
        list_each (it, &n->doors->subscriptions->channel_lists[SUBSCRIPTION_PATTERN]) {
            const struct channel *pattern = CONTAINER_OF(it, struct channel, link);
            count += glob_match(channel_name(pattern), name) ? pattern->count : 0;
        }
    }
    return count;
}

bool subscriptions_put_counts(const struct node *n, size_t max_bytes, struct buf *out)
{
    for (int kind = 0; kind < SUBSCRIPTION_KINDS; kind++) {
        list_each (it, &n->doors->subscriptions->channel_lists[kind]) {
            const struct channel *ch = CONTAINER_OF(it, struct channel, link);
            if (ch->fed) {
                subscriber_count_put(out, subscriber_count_of(ch->kind, channel_name(ch), ch->count));
            }
            if (out->len > max_bytes) {
                return false;
            }
        }
    }
    return true;
}

enum listing_status subscriptions_list(struct node *n, struct listing_budget *budget, enum subscription_kind kind,
                                       slice_t pattern, uint64_t *cursor, size_t max_bytes, struct buf *out)
{
    if (budget->turn != n->turn_no) {
        budget->turn = n->turn_no;
        budget->work = 0;
    }
    if (budget->work > LIMIT_LISTING_WORK) {
        return LISTING_BUSY;
    }
    uint64_t work_max = budget->work + LIMIT_LISTING_WORK, repeated = glob_repeated_bytes(pattern);
    list_each (it, &n->doors->subscriptions->channel_lists[kind]) {
        const struct channel *ch = CONTAINER_OF(it, struct channel, link);
        slice_t name = channel_name(ch);
        budget->work += LISTING_STEP_WORK;
        if (ch->number <= *cursor) {
            continue;
        }
        budget->work += pattern.len + repeated * name.len;
        if (budget->work > work_max) {
            return LISTING_TOO_LARGE;
        }
        if (!glob_match(pattern, name)) {
            continue;
        }
        if (out->len + sizeof(uint32_t) + name.len > max_bytes) {
            *cursor = ch->number - 1;
            return LISTING_CONTINUES;
        }
        buf_put_bytes(out, name);
    }
    return LISTING_COMPLETE;
}
