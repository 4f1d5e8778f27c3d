/* Finds consumer groups, entries and pending entries for the stream commands, and applies their changes. */
#include "nodes/replicated/commands/streams/stream_state.h"

#include "nodes/replicated/engine/execution.h"
#include "utils/slice_order.h"

bool stream_follows_7_4(const struct command_context *c)
{
    return c->run->env.version >= FEATURE_REDIS_7_4;
}

bool stream_open(struct command_context *c, slice_t name, struct stream *s)
{
    /* An empty name gets no database prefix, so it would be the same key in every database. */
    if (name.len == 0) {
        command_error(c, "ERR", "the topic must have between 1 and %u bytes, not 0", command_limits(c)->key_bytes);
        return false;
    }
    return c->cmd->flags & CMD_WRITE ? stream_open_write(c, name, s) : stream_open_read(c, name, s);
}

uint64_t stream_length(const struct stream *s)
{
    struct partition_info p;
    return s->topic != 0 && queue_sm_partition(s->sm, s->topic, 0, &p) ? p.end - p.start - p.deleted : 0;
}

const struct position *stream_find_group(const struct stream *s, slice_t name)
{
    return s->topic != 0 ? position_find(s->sm, stream_partition(s), name) : NULL;
}

static slice_t shown_key(const struct command_context *c, const struct stream *s)
{
    return c->db != 0 ? database_name(s->key.name) : s->key.name;
}

const struct position *stream_need_key_and_group(struct command_context *c, const struct stream *s, slice_t name,
                                                 const char *suffix)
{
    const struct position *group = stream_find_group(s, name);
    slice_t key = shown_key(c, s);
    if (group == NULL) {
        command_error(c, "NOGROUP", "No such key '%.*s' or consumer group '%.*s'%s", shown_length(key),
                      (const char *)key.ptr, shown_length(name), (const char *)name.ptr, suffix);
    }
    return group;
}

const struct position *stream_need_group(struct command_context *c, const struct stream *s, slice_t name)
{
    const struct position *group = stream_find_group(s, name);
    slice_t key = shown_key(c, s);
    if (group == NULL) {
        command_error(c, "NOGROUP", "No such consumer group '%.*s' for key name '%.*s'", shown_length(name),
                      (const char *)name.ptr, shown_length(key), (const char *)key.ptr);
    }
    return group;
}

bool stream_change(struct command_context *c, const struct stream *s, enum queue_op_kind kind, struct buf *op,
                   struct reader *result)
{
    struct buf out = {0};
    if (command_lacks_entry(c)) {
        return false;
    }
    stream_apply(c, s, kind, buf_slice(op), &out);
    buf_swap(op, &out);
    buf_fini(&out);
    *result = reader_of(buf_slice(op));
    uint8_t code = reader_u8(result);
    if (code == QUEUE_LIMIT) {
        return command_error(c, "LIMIT", "too many %.*s", (int)reader_left(result), (const char *)result->p);
    }
    if (code == QUEUE_GROUP_EXISTS) {
        return command_error(c, "BUSYGROUP", "Consumer Group name already exists");
    }
    if (code == QUEUE_BAD_ID) {
        return command_error(c, "ERR", "The ID specified in XSETID is smaller than the target stream top item");
    }
    return (result->ok && code == QUEUE_DONE) ||
           command_error(c, "ERR", "the stream refused the operation with code %u: nothing was done", code);
}

int64_t stream_change_count(struct command_context *c, const struct stream *s, enum queue_op_kind kind,
                            struct buf *take_op)
{
    struct reader result;
    int64_t count = stream_change(c, s, kind, take_op, &result) ? (int64_t)reader_u64(&result) : -1;
    buf_fini(take_op);
    return count;
}

bool stream_group_has_room(struct command_context *c, const struct stream *s, const struct position *group,
                           slice_t consumer, uint64_t pend_bytes)
{
    uint64_t consumer_bytes = consumer_find(s->sm, group, consumer) == NULL ? STREAM_CONSUMER_BYTES + consumer.len : 0;
    return !part_bounded_by_memory(s->sm, group->part) ||
           position_has_allowance(s->sm, group, pend_bytes, consumer_bytes) ||
           command_has_room(c, s->key.name, pend_bytes + consumer_bytes);
}

bool stream_set_group_id(struct command_context *c, const struct stream *s, slice_t group, struct stream_id id,
                         uint64_t entries_read)
{
    /* A queue's beginning also has the messages that other groups still hold. */
    bool to_begin = stream_is_queue(s) && id.ms == 0 && id.seq == 0;
    struct buf op = {0};
    queue_put_seek(&op, &(struct queue_seek){.topic = s->topic,
                                             .group = group,
                                             .to = to_begin ? SEEK_BEGIN : SEEK_ID,
                                             .id = id,
                                             .sets_read = stream_follows_7_4(c) && !stream_is_queue(s),
                                             .entries_read = entries_read});
    return stream_change_count(c, s, QUEUE_OP_SEEK, &op) >= 0;
}

void stream_report_new_consumer(struct command_context *c, const struct stream *s, const struct position *group,
                                uint32_t before)
{
    if (group->n_consumers > before && stream_follows_7_4(c)) {
        key_event(c, s->key.name, KEY_STREAM, "xgroup-createconsumer");
    }
}

bool stream_subcommand_syntax_error(struct command_context *c)
{
    return command_error(c, "ERR", "unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
                         shown_length(c->argv[1]), (const char *)c->argv[1].ptr, c->cmd->name);
}

/* --- Finding entries */

uint64_t stream_entries_end(const struct partition *p, uint64_t end)
{
    while (end > p->floor) {
        end = part_before(p, end) + 1;
        size_t run = offset_set_run(&p->erased, end, true);
        if (run == 0) {
            return end;
        }
        end -= run;
    }
    return p->floor;
}

/* Returns what cluster version 8 charges for finding the trimmed pending entries up to an ID. */
static uint64_t old_trimmed_work(const struct position *group, struct stream_id highest)
{
    uint64_t n = 0;
    for (const struct pend *r = position_seek(group, 0, (struct stream_id){0, 0});
         r != NULL && r->offset < group->part->floor && !stream_id_less(highest, r->id); r = pend_next(r)) {
        n++;
    }
    return n * 4 * STEP_WORK;
}

/* Returns the offset of a pending entry that has been trimmed, which the stream's index of IDs no longer has. */
static uint64_t find_trimmed(const struct position *group, struct stream_id id)
{
    const struct pend *r = group != NULL ? position_seek(group, 0, id) : NULL;
    return r != NULL && r->offset < group->part->floor && stream_id_cmp(r->id, id) == 0 ? r->offset : NO_OFFSET;
}

uint64_t stream_find_offset(const struct stream *s, struct stream_id id)
{
    const struct partition *p = stream_partition(s);
    uint64_t offset = part_skip_gap(p, queue_sm_find_id(s->sm, s->topic, 0, id));
    if (offset < p->floor) {
        return part_stored_after(s->sm, p, id) > offset ? offset : NO_OFFSET;
    }
    return offset < p->end && stream_id_cmp(stream_id_at(p, offset), id) == 0 ? offset : NO_OFFSET;
}

const struct pend *stream_find_pending(const struct position *group, struct stream_id id, uint64_t offset)
{
    return pend_find(group, offset != NO_OFFSET ? offset : find_trimmed(group, id));
}

bool stream_list_ids(struct command_context *c, const struct stream *s, const struct position *group, uint32_t first,
                     uint32_t n, struct entry_list *list)
{
    struct stream_id id, highest_missing = {0, 0};
    if (!command_charge(c, (uint64_t)n * ENTRY_WORK)) {
        return false;
    }
    for (uint32_t i = first; i < first + n; i++) {
        if (!stream_arg_id(c, c->argv[i], &id)) {
            return false;
        }
        uint64_t offset = stream_find_offset(s, id);
        bool found = offset != NO_OFFSET;
        highest_missing = !found && stream_id_less(highest_missing, id) ? id : highest_missing;
        offset = found ? offset : find_trimmed(group, id);
        if (offset != NO_OFFSET) {
            *array_push(list->items, list->n, list->cap) = (struct pending_info){.offset = offset, .id = id};
        }
    }
    return group == NULL || !stream_has_old_limits(c) || command_charge(c, old_trimmed_work(group, highest_missing));
}

int64_t stream_acknowledge(struct command_context *c, const struct stream *s, const struct position *group,
                           const struct entry_list *list)
{
    struct buf items = {0}, op = {0};
    struct reader result = {0};
    uint32_t n = 0, acknowledged = 0;
    for (uint32_t i = 0; i < list->n; i++) {
        const struct pend *r = pend_find(group, list->items[i].offset);
        if (r != NULL) {
            /* A receipt spares the operation a second search, but only an entry that a consumer holds has one. */
            queue_put_settle_item(&items, &(struct settle_item){.kind = SETTLE_ACK,
                                                                .by_id = r->consumer == NULL,
                                                                .id = r->id,
                                                                .receipt = {0, r->generation, r->offset, r->delivery}});
            n++;
        }
    }
    if (n > 0) {
        queue_put_settle(&op, s->topic, position_name(group), n);
        buf_append_slice(&op, buf_slice(&items));
    }
    bool done = n == 0 || stream_change(c, s, QUEUE_OP_SETTLE, &op, &result);
    for (uint32_t left = done && n > 0 ? reader_u32(&result) : 0; left > 0; left--) {
        acknowledged += reader_u8(&result) == SETTLE_OK;
    }
    buf_fini(&items);
    buf_fini(&op);
    return done ? (int64_t)acknowledged : -1;
}

void stream_list_deliveries(struct reader *result, uint32_t n, struct entry_list *list)
{
    for (struct delivery d; n > 0 && queue_get_delivery(result, &d); n--) {
        *array_push(list->items, list->n, list->cap) = (struct pending_info){.offset = d.receipt.offset, .id = d.id};
    }
}

uint64_t stream_elapsed_ms(const struct command_context *c, uint64_t since_ms)
{
    /* XCLAIM IDLE can move a delivery to before the log's first millisecond, so the subtraction may wrap around. */
    int64_t elapsed = (int64_t)(c->now_ms - since_ms);
    return elapsed > 0 ? (uint64_t)elapsed : 0;
}

static void add_pending(const struct command_context *c, const struct pend *r, const struct pending_filter *f,
                        struct entry_list *list)
{
    uint64_t idle_ms = stream_elapsed_ms(c, r->delivered_ms);
    if ((r->consumer != NULL || f->unassigned) && idle_ms >= f->min_idle_ms) {
        *array_push(list->items, list->n, list->cap) =
            (struct pending_info){.offset = r->offset,
                                  .id = r->id,
                                  .consumer = r->consumer != NULL ? consumer_name(r->consumer) : SLICE_NONE,
                                  .idle_ms = idle_ms,
                                  .deliveries = r->deliveries};
    }
}

void stream_list_pending(const struct command_context *c, const struct position *group, const struct pending_filter *f,
                         struct entry_list *list)
{
    const struct pend *r =
        f->consumer != NULL ? consumer_seek(f->consumer, 0, f->first) : position_seek(group, 0, f->first);
    int64_t visited = 0;
    for (; r != NULL && list->n < f->count && !stream_id_less(f->last, r->id); visited++) {
        add_pending(c, r, f, list);
        r = f->consumer != NULL ? consumer_seek(f->consumer, r->offset + 1, f->first) : pend_next(r);
    }
    if (!stream_has_old_limits(c)) {
        int64_t skip_work = f->consumer != NULL ? ENTRY_WORK / 3 : 4 * STEP_WORK;
        c->run->current.work_left -= visited * skip_work + (int64_t)list->n * ENTRY_WORK;
    }
}

uint64_t stream_pending_work(const struct command_context *c, const struct position *group,
                             const struct pending_filter *f)
{
    if (!stream_has_old_limits(c)) {
        return ENTRY_WORK;
    }
    enum { SORT_WORK = 100 };
    uint64_t n = f->consumer != NULL ? f->consumer->n_pends : (uint64_t)position_unsettled(group) + group->n_dead;
    return n * (f->consumer != NULL ? SORT_WORK : STEP_WORK) + (n < f->count ? n : f->count) * ENTRY_WORK;
}

static int compare_consumers(const void *a, const void *b)
{
    return slice_compare(consumer_name(*(const struct consumer *const *)a),
                         consumer_name(*(const struct consumer *const *)b));
}

const struct consumer **stream_sorted_consumers(const struct position *group)
{
    const struct consumer **all = xcalloc(group->n_consumers + 1, sizeof *all);
    uint32_t n = 0;
    list_each (it, (struct list *)&group->consumers) {
        all[n++] = CONTAINER_OF(it, struct consumer, all);
    }
    qsort((void *)all, n, sizeof *all, compare_consumers);
    return all;
}
