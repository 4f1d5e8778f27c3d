/* Counts and lists the subscriptions of this node's connections (subscriptions.h). */
#include "nodes/doors/subscriptions/channel.h"

#include "utils/glob.h"

enum { LISTING_STEP_WORK = 16, JOURNAL_BYTES_MAX = 1024 * 1024 };

uint64_t subscriptions_count(struct node *n, enum subscription_kind kind, slice_t name, bool patterns)
{
    const struct channel *named = channel_find(n, kind, name);
    uint64_t count = named != NULL ? named->count : 0;
    if (patterns) {
        name_index_each_prefix (e, &n->doors->subscriptions->patterns_by_prefix, name) {
            const struct channel *pattern = CONTAINER_OF(e, struct pattern_entry, by_prefix)->owner;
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
                subscriber_count_put(out, subscriber_report_of(n, ch->kind, channel_name(ch), ch->count));
            }
            if (out->len > max_bytes) {
                return false;
            }
        }
    }
    return true;
}

void subscriptions_journal(const struct node *n, struct subscriber_count s, int32_t change)
{
    struct subscriptions *all = n->doors->subscriptions;
    if (all->journal.len >= JOURNAL_BYTES_MAX) {
        buf_consume(&all->journal, JOURNAL_BYTES_MAX / 2);
        all->journal_start += JOURNAL_BYTES_MAX / 2;
    }
    s.count = (uint32_t)change;
    s.pattern = s.kind == SUBSCRIPTION_PATTERN ? s.pattern : SLICE_NONE;
    subscriber_count_put(&all->journal, s);
}

struct listing {
    struct listing_budget *budget;
    uint64_t work_max, repeated_bytes;
    slice_t pattern;
    uint64_t cursor;
    size_t max_bytes;
    struct buf *out;
};

/* Appends a name if its number follows the cursor and it matches. Returns LISTING_COMPLETE if the listing may go on. */
static enum listing_status list_name(struct listing *l, uint64_t number, slice_t name)
{
    l->budget->work += LISTING_STEP_WORK;
    if (number <= l->cursor) {
        return LISTING_COMPLETE;
    }
    l->budget->work += l->pattern.len + l->repeated_bytes * name.len;
    if (l->budget->work > l->work_max) {
        return LISTING_TOO_LARGE;
    }
    if (!glob_match(l->pattern, name)) {
        return LISTING_COMPLETE;
    }
    if (l->out->len + sizeof(uint32_t) + name.len > l->max_bytes) {
        l->cursor = number - 1;
        return LISTING_CONTINUES;
    }
    buf_put_bytes(l->out, name);
    return LISTING_COMPLETE;
}

enum listing_status subscriptions_list(struct node *n, node_id_t except, struct listing_budget *budget,
                                       enum subscription_kind kind, slice_t pattern, uint64_t *cursor, size_t max_bytes,
                                       struct buf *out)
{
    if (budget->turn != n->turn_no) {
        budget->turn = n->turn_no;
        budget->work = 0;
    }
    if (budget->work > LIMIT_LISTING_WORK) {
        return LISTING_BUSY;
    }
    /* In a cursor, the numbers of the gateways' names follow those of this node's own. */
    const uint64_t of_gateways = UINT64_C(1) << 63;
    struct listing l = {
        budget, budget->work + LIMIT_LISTING_WORK, glob_repeated_bytes(pattern), pattern, *cursor, max_bytes, out};
    enum listing_status status = LISTING_COMPLETE;
    struct list *own = &n->doors->subscriptions->channel_lists[kind],
                *reported = &n->doors->subscriptions->of_gateways.all;
    for (struct list *it = own->next; it != own && status == LISTING_COMPLETE; it = it->next) {
        const struct channel *ch = CONTAINER_OF(it, struct channel, link);
        status = list_name(&l, ch->number, channel_name(ch));
    }
    for (struct list *it = reported->next; it != reported && status == LISTING_COMPLETE; it = it->next) {
        const struct reported_count *r = CONTAINER_OF(it, struct reported_count, of_gateways);
        status =
            list_name(&l, r->value.kind == kind && r->from != except ? of_gateways | r->number : 0, r->value.pattern);
    }
    gateways_each (w, n) {
        const struct peer_subscriptions *p = w->subscriptions;
        if (p != NULL && (kind == SUBSCRIPTION_PATTERN ? p->overflowed : p->lacks_channels)) {
            status = LISTING_TOO_LARGE;
        }
    }
    *cursor = l.cursor;
    return status;
}
