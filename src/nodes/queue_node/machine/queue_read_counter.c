/* Keeps the `entries-read` counter of a stream's consumer group, and derives its `lag`.
 *
 * Clients can set the counter and see when it is unknown, so it follows the rules of Redis: it advances with each new
 * entry until the group passes over a deleted one, and is known again at either end of the stream. */
#include "nodes/queue_node/machine/queue_internal.h"

/* Requires a stream with entries. The floor is never an erased offset between operations. */
static struct stream_id first_id(const struct partition *p)
{
    return ids_get(&p->ids, &(struct id_cursor){0}, p->floor);
}

/* Returns true if an entry after the first one has been deleted. */
static bool has_holes(const struct partition *p)
{
    return part_live(p) > 0 && stream_id_cmp(p->max_deleted_id, first_id(p)) >= 0;
}

uint64_t part_entries_up_to(const struct partition *p, struct stream_id id)
{
    int to_last = stream_id_cmp(id, p->last_id);
    uint64_t length = part_live(p);
    if (p->entries_added == 0 || to_last == 0 || (length == 0 && to_last < 0)) {
        return p->entries_added;
    }
    if (to_last > 0 || has_holes(p) || p->entries_added < length) {
        return ENTRIES_READ_UNKNOWN;
    }
    int to_first = stream_id_cmp(id, first_id(p));
    return to_first > 0 ? ENTRIES_READ_UNKNOWN : p->entries_added - length + (to_first == 0);
}

/* Returns true if the counter is known, and no entry that the group has yet to read can have been removed. */
static bool counter_is_reliable(const struct position *pos)
{
    const struct partition *p = pos->part;
    return pos->entries_read <= INT64_MAX && part_live(p) > 0 && stream_id_cmp(pos->last_id, first_id(p)) >= 0 &&
           stream_id_cmp(pos->last_id, p->max_deleted_id) > 0;
}

static uint64_t unread_entries(const struct position *pos)
{
    const struct partition *p = pos->part;
    uint64_t next = position_next_unread(pos);
    return p->end - next - (p->erased.len - part_erased_from(p, next)) - part_gaps(p, next, p->end);
}

uint64_t position_entries_read(const struct position *pos)
{
    if (pos->entries_read != ENTRIES_READ_DERIVED) {
        return pos->entries_read;
    }
    uint64_t unread = unread_entries(pos);
    return pos->part->entries_added > unread ? pos->part->entries_added - unread : 0;
}

void position_count_read(struct position *pos, struct stream_id id)
{
    if (pos->entries_read != ENTRIES_READ_DERIVED) {
        pos->entries_read = counter_is_reliable(pos) ? pos->entries_read + 1 : part_entries_up_to(pos->part, id);
    }
}

bool position_reported_lag(const struct position *pos, int64_t *lag)
{
    const struct partition *p = pos->part;
    if (counter_is_reliable(pos)) {
        *lag = (int64_t)(p->entries_added - pos->entries_read);
        return true;
    }
    *lag = (int64_t)unread_entries(pos);
    return pos->entries_read == ENTRIES_READ_DERIVED || *lag == 0 || !has_holes(p);
}
