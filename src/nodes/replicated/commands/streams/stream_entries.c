/* Appends entries to the reply of a stream command, or a placeholder for them if they may be on disk. */
#include "nodes/queue_node/machine/queue_query_format.h"
#include "nodes/replicated/commands/streams/stream_state.h"

#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/engine/request_memory.h"
#include "utils/hash.h"

enum {
    COPIED_BYTES_PER_WORK = 4,
    /* Outside transactions and scripts, longer arrays are left to the client's node, which fetches them in pages. */
    INLINE_BYTES_MAX = 2 * 1024 * 1024,
    /* An array of a pipelined command is left to the node if its entries are spread over this much of the stream. */
    PIPELINED_SPAN_BYTES_MAX = 8 * MARK_BYTES,
    LOADED_BYTES_PER_WORK = 2,
    /* The work of beginning to read a large stream. It is charged whether or not this replica has to load a chunk. */
    SEEK_WORK = 4000,
    ENTRY_FRAMING_BYTES = 20, /* the least that RESP adds to a stored entry */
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

/* An array of entries that is being appended to the reply. */
struct entry_array {
    struct message_reader reader;
    size_t start;
    uint32_t n;
    bool must_complete; /* A placeholder is not an option, so the array fails if it cannot be completed. */
    /* The size of the marks that a pipelined command has read from, and the end of the last one. */
    uint64_t span_bytes, mark_end;
    /* With `may_count`, the entries beyond the group's limit for replies are not kept. This is their size. */
    bool may_count;
    uint64_t counted_bytes;
};

/* A placeholder in a log entry defers the client's later commands, which would cost a pipeline two round trips for each
 * command. Such a command therefore reads its entries at once, like a transaction. */
static struct entry_array array_begin(const struct command_context *c, const struct stream *s, bool must_complete)
{
    const struct execution *x = c->run;
    bool pipelined = in_entry(x) && x->current.is_pipelined && x->env.version >= FEATURE_STREAM_PIPELINES;
    must_complete = (must_complete || c->nested) && !stream_has_old_limits(c);
    return (struct entry_array){.reader.blocks = must_complete || (pipelined && !stream_is_small(s)),
                                .must_complete = must_complete,
                                .start = c->reply->len};
}

/* Charges the batch for the mark that contains `offset`, unless it has just read from it, because that mark may be on
 * disk. This bounds how long a pipeline can block a replica. */
static void charge_mark(struct command_context *c, const struct stream *s, uint64_t offset, struct entry_array *a)
{
    struct execution *x = c->run;
    struct size_bound mark = {0};
    size_bound_add(&mark, stream_partition(s), offset);
    uint32_t hash = (uint32_t)hash_u64(s->topic ^ hash_u64(mark.mark_end));
    uint32_t *seen = &x->marks_read[hash % (sizeof x->marks_read / sizeof *seen)];
    x->current.work_left -= *seen != hash ? (int64_t)mark.bytes / LOADED_BYTES_PER_WORK : 0;
    a->span_bytes += mark.mark_end != a->mark_end ? mark.bytes : 0;
    a->mark_end = mark.mark_end;
    *seen = hash;
}

/* Appends the entry at an offset, unless it was lost. With must_complete, false means that the command has failed.
 * Otherwise it means that the entry is not at hand, or that the array is too long. */
static bool put_entry(struct command_context *c, const struct stream *s, uint64_t offset, struct entry_array *a)
{
    struct queue_message m;
    size_t before = c->reply->len;
    if (a->reader.blocks && !c->nested) {
        charge_mark(c, s, offset, a);
    }
    if (!a->must_complete && (before - a->start > (c->nested ? OLD_RANGE_BYTES_MAX : INLINE_BYTES_MAX) ||
                              a->span_bytes > PIPELINED_SPAN_BYTES_MAX)) {
        return false;
    }
    enum queue_log_got got = stream_message_at(c, s, &a->reader, offset, &m);
    if (got != QUEUE_LOG_OK) {
        return got == QUEUE_LOG_GONE;
    }
    put_stream_entry(c->reply, &m);
    a->n++;
    if (!a->must_complete) {
        return c->nested || c->reply->len - a->start <= INLINE_BYTES_MAX;
    }
    /* A write has checked the size of its reply before it claimed the entries, so only the ceiling stops it. */
    bool must_finish = c->cmd->flags & CMD_WRITE && c->reply->len - c->reply_start <= LIMIT_REPLY_CEILING_BYTES;
    size_t bytes = c->reply->len - before;
    if (a->may_count && (a->counted_bytes > 0 || before > request_size_limit(c->run->env.engine))) {
        a->counted_bytes += bytes;
        c->reply->len = before;
    }
    return command_charge(c, bytes + (a->n == 1 && !stream_is_small(s) ? SEEK_WORK : 0)) &&
           (must_finish || command_reply_fits(c, a->counted_bytes));
}

bool stream_may_return_entries(struct command_context *c, const struct stream *s)
{
    return !c->nested || !stream_has_old_limits(c) || s->topic == 0 || stream_is_small(s) ||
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

uint64_t stream_size_from(const struct partition *p, uint64_t offset, uint64_t n, uint64_t limit)
{
    const uint64_t slack = UINT64_C(2) * MARK_BYTES;
    struct size_bound bound = {0};
    for (uint64_t i = 0; i < n && bound.bytes <= limit && (offset = stream_next_entry(p, offset)) < p->end; i++) {
        size_bound_add(&bound, p, offset++);
    }
    /* The bound may include up to a mark of other entries at each end, which must not add up over many streams. */
    return bound.bytes > slack ? bound.bytes - slack : 0;
}

uint32_t stream_capped_count(const struct command_context *c, const struct stream *s, uint32_t count)
{
    uint64_t fit = 1 + FILL_BYTES_MAX / (average_entry_bytes(s) + 1);
    return fit < count && stream_has_old_limits(c) ? (uint32_t)fit : count;
}

/* The replicated state has only an upper bound for the sizes. The entries are read only if that bound is too high. */
bool stream_list_fits(struct command_context *c, const struct stream *s, struct entry_list *list, bool may_shorten)
{
    const struct partition *p = stream_partition(s);
    uint64_t limit =
        c->nested ? c->run->current.reply_limit : request_reply_limit(c->run, command_limits(c)->reply_bytes);
    uint64_t bytes = c->reply->len - c->reply_start;
    struct size_bound bound = {.bytes = bytes};
    for (uint32_t i = 0; i < list->n; i++) {
        size_bound_add(&bound, p, list->items[i].offset);
    }
    if (bound.bytes <= limit || stream_has_old_limits(c)) {
        return true;
    }
    struct message_reader reader = {.blocks = true};
    uint32_t n = 0;
    bool ok = true;
    for (; ok && n < list->n && bytes <= limit; n++) {
        struct queue_message m;
        uint64_t offset = list->items[n].offset;
        enum queue_log_got got = queue_sm_deleted(s->sm, s->topic, 0, offset)
                                     ? QUEUE_LOG_GONE
                                     : stream_message_at(c, s, &reader, offset, &m);
        size_t size = ENTRY_FRAMING_BYTES + (got == QUEUE_LOG_OK ? m.body.len : 0);
        bytes += size;
        ok = got != QUEUE_LOG_DAMAGED && command_charge(c, ENTRY_WORK + size);
    }
    buf_fini(&reader.body);
    if (ok && bytes > limit && !c->nested && (may_shorten || list->n == 1)) {
        list->n = n > 1 ? n - 1 : n;
        return true;
    }
    return ok && (bytes <= limit || command_reply_fits(c, bytes));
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

bool stream_put_list(struct command_context *c, const struct stream *s, const struct entry_list *list, bool are_new)
{
    struct entry_array a = array_begin(c, s, are_new);
    bool complete = true;
    resp_array(c->reply, list->n);
    for (uint32_t i = 0; i < list->n && complete; i++) {
        uint32_t before = a.n;
        complete =
            queue_sm_deleted(s->sm, s->topic, 0, list->items[i].offset) || put_entry(c, s, list->items[i].offset, &a);
        if (complete && a.n == before) {
            put_deleted_entry(c->reply, c->proto, list->items[i].id);
        }
    }
    buf_fini(&a.reader.body);
    if (!complete && (c->nested || a.must_complete)) {
        return !a.must_complete && command_error(c, "LIMIT", "executed, but the replies exceed 3 MiB");
    }
    if (!complete) {
        put_list_placeholder(c, s, list, a.start);
    }
    return true;
}

/* Older cluster versions allow a longer reply than a small node can hold. With `may_count`, such a reply is therefore
 * measured first, and built only if it is not refused. The result and the work are the same either way. */
static bool put_range(struct command_context *c, const struct stream *s, const struct stream_range *range,
                      bool may_count)
{
    int64_t work_left = c->run->current.work_left;
    const struct partition *p = stream_partition(s);
    uint64_t from = queue_sm_find_id(s->sm, s->topic, 0, range->first), to = part_stored_after(s->sm, p, range->last);
    size_t start = c->reply->len, erased = part_erased_from(p, to) - part_erased_from(p, from);
    struct entry_array a = array_begin(c, s, false);
    a.may_count = may_count;
    uint64_t most = to > from ? to - from : 0;
    uint32_t tried = 0;
    /* The first entry of a queue may be a message below the floor that a consumer still holds. */
    bool complete = c->nested || !range->single || p->start == p->floor;
    while (complete && a.n < range->count) {
        if (!range->reverse) {
            from = from < p->floor ? queue_sm_there(s->sm, s->topic, 0, from, false) : stream_next_entry(p, from);
        } else if (to > p->floor) {
            to = stream_entries_end(p, to);
        } else if (from < to) {
            to = queue_sm_there(s->sm, s->topic, 0, to - 1, true) + 1;
        }
        if (from >= to) {
            break;
        }
        uint64_t offset = range->reverse ? --to : from++;
        complete = (part_includes_held(s->sm, p) && queue_sm_deleted(s->sm, s->topic, 0, offset)) ||
                   put_entry(c, s, offset, &a);
        tried++;
    }
    buf_fini(&a.reader.body);
    if (!complete && a.must_complete) {
        return false;
    }
    if (a.counted_bytes > 0) {
        c->run->current.work_left = work_left;
        c->reply->len = start;
        return put_range(c, s, range, false);
    }
    size_t passed = erased - (part_erased_from(p, to) - part_erased_from(p, from));
    if (!command_charge(c, (uint64_t)tried * ENTRY_WORK +
                               (passed > 0 && stream_has_old_limits(c) ? passed * STEP_WORK : 0) +
                               (c->reply->len - start) / COPIED_BYTES_PER_WORK)) {
        return false;
    }
    if (!complete && c->nested) {
        return command_error(c, "LIMIT", RANGE_TOO_LARGE, OLD_RANGE_BYTES_MAX >> 20);
    }
    if (!complete) {
        c->run->current.range_bytes += (most < range->count ? most : range->count) * average_entry_bytes(s);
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
        insert_aggregate_head(c->reply, start, false, a.n);
    } else if (a.n == 0) {
        resp_null(c->reply);
    }
    return true;
}

bool stream_put_range(struct command_context *c, const struct stream *s, const struct stream_range *range)
{
    return put_range(c, s, range, !(c->cmd->flags & CMD_WRITE));
}

void stream_put_pending(struct command_context *c, const struct position *group, const struct pending_filter *f,
                        const struct entry_list *list)
{
    if (list->n > command_limits(c)->inline_pending_rows && !c->nested) {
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
    for (uint32_t i = 0; i < list->n && command_reply_fits(c, 0); i++) {
        put_pending_entry(c->reply, &list->items[i]);
    }
}
