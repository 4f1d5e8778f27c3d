/* Appends entries to the reply of a stream command, or a placeholder for them if they may be on disk. */
#include "nodes/keyspace/stream_state.h"

#include "nodes/keyspace/execution.h"
#include "nodes/keyspace/stream_fetch.h"
#include "nodes/queue_node/group_queue.h"

enum {
    COPIED_BYTES_PER_WORK = 4,
    /* Outside transactions and scripts, longer arrays are left to the client's node, which fetches them in pages. */
    INLINE_BYTES_MAX = 2 * 1024 * 1024,
    INLINE_PENDING_ROWS_MAX = 10000,
};

static void put_placeholder(struct command_context *c, size_t start, bool single, const struct queue_query *q)
{
    struct buf bytes = {0};
    syn_assert(!c->nested);
    buf_put_u8(&bytes, single);
    queue_query_encode(&bytes, q);
    c->reply->len = start;
    resp_verbatim(c->reply, "qry", buf_slice(&bytes));
    c->run->current.needs_entries = true;
    buf_fini(&bytes);
}

/* Appends the entry at an offset to the array that begins at `start`. Returns false if its body is not at hand, or if
 * the array is too long. */
static bool put_entry(struct command_context *c, const struct stream *s, uint64_t offset, size_t start)
{
    struct stream_message m;
    if (c->reply->len - start > (c->nested ? RANGE_BYTES_MAX : INLINE_BYTES_MAX) ||
        !stream_message_at(c, s, offset, &m)) {
        return false;
    }
    put_stream_entry(c->reply, &(struct queue_message){offset, m.id, m.flags, m.body});
    return c->nested || c->reply->len - start <= INLINE_BYTES_MAX;
}

bool stream_may_return_entries(struct command_context *c, const struct stream *s)
{
    return !c->nested || s->topic == 0 || stream_is_small(s) ||
           command_error(c, "LIMIT",
                         "the stream is too large to return its entries in a transaction or script: this command was "
                         "not executed, send it by itself");
}

static uint64_t average_entry_bytes(const struct stream *s)
{
    const struct partition *p = stream_partition(s);
    uint64_t n = part_live(p) + p->erased.len;
    return n > 0 ? part_bytes(p) / n : 0;
}

uint64_t stream_list_work(const struct stream *s, uint64_t n)
{
    return n * (ENTRY_WORK + (stream_is_small(s) ? average_entry_bytes(s) / COPIED_BYTES_PER_WORK : 0));
}

uint32_t stream_entries_that_fit(const struct stream *s, uint32_t count)
{
    uint64_t fit = 1 + FILL_BYTES_MAX / (average_entry_bytes(s) + 1);
    return fit < count ? (uint32_t)fit : count;
}

static void put_list_placeholder(struct command_context *c, const struct stream *s, const struct entry_list *list,
                                 size_t start)
{
    struct buf offsets = {0}, ids = {0};
    for (uint32_t i = 0; i < list->n; i++) {
        buf_put_u64(&offsets, list->items[i].offset);
        stream_id_write(&ids, list->items[i].id);
    }
    struct queue_query q = {
        .kind = QQ_FETCH, .topic = s->topic, .count = list->n, .ids = buf_slice(&offsets), .name = buf_slice(&ids)};
    put_placeholder(c, start, false, &q);
    buf_fini(&offsets);
    buf_fini(&ids);
}

bool stream_put_list(struct command_context *c, const struct stream *s, const struct entry_list *list)
{
    size_t start = c->reply->len;
    bool complete = true;
    resp_array(c->reply, list->n);
    for (uint32_t i = 0; i < list->n && complete; i++) {
        if (queue_sm_deleted(s->sm, s->topic, 0, list->items[i].offset)) {
            put_deleted_entry(c->reply, c->proto, list->items[i].id);
        } else {
            complete = put_entry(c, s, list->items[i].offset, start);
        }
    }
    if (!complete && c->nested) {
        return command_error(c, "LIMIT", "executed, but the replies exceed 3 MiB");
    }
    if (!complete) {
        put_list_placeholder(c, s, list, start);
    }
    return true;
}

bool stream_put_range(struct command_context *c, const struct stream *s, const struct stream_range *range)
{
    const struct partition *p = stream_partition(s);
    uint64_t from = queue_sm_find_id(s->sm, s->topic, 0, range->first), to = part_offset_after(p, range->last);
    size_t start = c->reply->len, erased = part_erased_from(p, to) - part_erased_from(p, from);
    uint32_t n = 0;
    /* The first entry of a queue may be a message below the floor that a consumer still holds. */
    bool complete = c->nested || !range->single || p->start == p->floor;
    while (complete && n < range->count) {
        from = range->reverse ? from : stream_next_entry(p, from);
        to = range->reverse ? stream_entries_end(p, to) : to;
        if (from >= to) {
            break;
        }
        complete = put_entry(c, s, range->reverse ? --to : from++, start);
        n++;
    }
    size_t passed = erased - (part_erased_from(p, to) - part_erased_from(p, from));
    if (!command_charge(c, (uint64_t)n * ENTRY_WORK + passed * STEP_WORK +
                               (c->reply->len - start) / COPIED_BYTES_PER_WORK)) {
        return false;
    }
    if (!complete && c->nested) {
        return command_error(c, "LIMIT", RANGE_TOO_LARGE);
    }
    if (!complete) {
        put_placeholder(c, start, range->single,
                        &(struct queue_query){.kind = QQ_RANGE,
                                              .topic = s->topic,
                                              .ids = s->key.type == KEY_STREAM ? s->key.name : SLICE_NONE,
                                              .by_id = !range->single,
                                              .reverse = range->reverse,
                                              .first = range->first,
                                              .last = range->last,
                                              .count = range->count});
    } else if (!range->single) {
        insert_aggregate_head(c->reply, start, false, n);
    } else if (n == 0) {
        resp_null(c->reply);
    }
    return true;
}

void stream_put_pending(struct command_context *c, const struct position *group, const struct pending_filter *f,
                        const struct entry_list *list)
{
    if (list->n > INLINE_PENDING_ROWS_MAX && !c->nested) {
        put_placeholder(c, c->reply->len, false,
                        &(struct queue_query){.kind = QQ_PENDING,
                                              .topic = group->part->topic->id,
                                              .name = position_name(group),
                                              .ids = f->consumer != NULL ? consumer_name(f->consumer) : SLICE_NONE,
                                              .first = {list->items[0].offset, f->min_idle_ms},
                                              .last = f->last,
                                              .count = list->n});
        return;
    }
    resp_array(c->reply, list->n);
    for (uint32_t i = 0; i < list->n; i++) {
        put_pending_entry(c->reply, &list->items[i]);
    }
}
