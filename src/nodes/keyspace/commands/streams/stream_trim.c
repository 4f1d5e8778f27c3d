/* Parses and applies the trimming options of XADD and XTRIM (stream_removal.h). */
#include "nodes/keyspace/commands/streams/stream_removal.h"

/* Parses "MAXLEN|MINID [=|~] threshold" at argv[*i], and leaves *i at the threshold. */
static bool parse_threshold(struct command_context *c, uint32_t *i, struct trim_options *o)
{
    if (o->strategy != TRIM_NOTHING) {
        return command_error(c, "ERR", "syntax error, MAXLEN and MINID options at the same time are not compatible");
    }
    o->strategy = slice_ieq(c->argv[(*i)++], "MAXLEN") ? TRIM_MAXLEN : TRIM_MINID;
    bool more = *i + 1 < c->argc;
    o->approximate = more && slice_eq(c->argv[*i], SLICE_LIT("~"));
    *i += o->approximate || (more && slice_eq(c->argv[*i], SLICE_LIT("=")));
    if (o->strategy == TRIM_MINID) {
        return stream_arg_id(c, c->argv[*i], &o->minid);
    }
    return command_int(c, c->argv[*i], &o->maxlen) &&
           (o->maxlen >= 0 || command_error(c, "ERR", "The MAXLEN argument must be >= 0."));
}

bool trim_options_parse(struct command_context *c, uint32_t *i, bool is_xadd, struct trim_options *o)
{
    bool valid = true;
    for (; valid && *i < c->argc; ++*i) {
        slice_t word = c->argv[*i];
        bool has_value = *i + 1 < c->argc;
        if (has_value && (slice_ieq(word, "MAXLEN") || slice_ieq(word, "MINID"))) {
            valid = parse_threshold(c, i, o);
        } else if (has_value && slice_ieq(word, "LIMIT")) {
            o->limited = true;
            valid = command_int(c, c->argv[++*i], &o->limit) &&
                    (o->limit >= 0 || command_error(c, "ERR", "The LIMIT argument must be >= 0."));
        } else if (is_xadd && slice_ieq(word, "NOMKSTREAM")) {
            o->no_create = true;
        } else if (!stream_follows_7_4(c) || !reference_policy_parse(word, &o->policy)) {
            return is_xadd || command_syntax_error(c);
        }
    }
    return valid;
}

bool trim_options_agree(struct command_context *c, const struct trim_options *o)
{
    if (o->limited && o->strategy == TRIM_NOTHING) {
        return command_error(c, "ERR", "syntax error, LIMIT cannot be used without specifying a trimming strategy");
    }
    return !o->limited || o->approximate ||
           command_error(c, "ERR", "syntax error, LIMIT cannot be used without the special ~ option");
}

/* Trimming moves every consumer group. The entries that it removes were paid for when they were added. */
uint64_t stream_trim_work(const struct command_context *c, const struct stream *s, const struct trim_options *o)
{
    uint64_t groups = s->topic != 0 && o->strategy != TRIM_NOTHING ? stream_partition(s)->n_positions : 0;
    return groups * (command_limits(c)->trimmed_group_work + (o->policy > REFERENCES_KEEP ? ENTRY_WORK : 0));
}

/* Returns the most entries that MAXLEN and LIMIT allow to be removed. */
static uint64_t removable_count(const struct command_context *c, const struct partition *p,
                                const struct trim_options *o)
{
    uint64_t length = part_live(p), kept = o->strategy == TRIM_MAXLEN ? (uint64_t)o->maxlen : 0;
    uint64_t count = length > kept ? length - kept : 0;
    return o->limit > 0 && (uint64_t)o->limit < count && stream_follows_7_4(c) ? (uint64_t)o->limit : count;
}

static int64_t remove_below(struct command_context *c, const struct stream *s, uint64_t end)
{
    struct buf op = {0};
    if (end == stream_partition(s)->floor) {
        return 0;
    }
    queue_put_trim(&op, &(struct queue_trim){.topic = s->topic, .start = end});
    return stream_change_count(c, s, QUEUE_OP_TRIM, &op);
}

/* Acknowledges the existing entries below `end` in every consumer group. Their deliveries have paid for this. */
static bool drop_references_below(struct command_context *c, const struct stream *s, uint64_t end)
{
    const struct partition *p = stream_partition(s);
    struct entry_list list = {0};
    bool done = true;
    for (const struct list *it = p->positions_all.next; done && it != &p->positions_all; it = it->next) {
        const struct position *group = CONTAINER_OF(it, struct position, all);
        list.n = 0;
        for (const struct pend *r = position_seek(group, p->floor, (struct stream_id){0, 0});
             r != NULL && r->offset < end; r = pend_next(r)) {
            if (!part_erased(p, r->offset)) {
                *array_push(list.items, list.n, list.cap) = (struct pending_info){.offset = r->offset};
            }
        }
        done = stream_acknowledge(c, s, group, &list) >= 0;
    }
    free(list.items);
    return done;
}

static bool is_pending(const struct partition *p, uint64_t offset)
{
    list_each (it, (struct list *)&p->positions_all) {
        if (pend_find(CONTAINER_OF(it, struct position, all), offset) != NULL) {
            return true;
        }
    }
    return false;
}

/* Removes the oldest `count` entries below `end` that all consumer groups have read and acknowledged. Those before the
 * first pending entry are trimmed, and later ones are deleted one by one. */
static int64_t remove_acknowledged(struct command_context *c, const struct stream *s, uint64_t end, uint64_t count)
{
    enum { LOOKUP_WORK = 10 * STEP_WORK };
    const struct partition *p = stream_partition(s);
    list_each (it, (struct list *)&p->positions_all) {
        uint64_t unread = position_next_unread(CONTAINER_OF(it, struct position, all));
        end = unread < end ? unread : end;
    }
    struct entry_list later = {0};
    uint64_t front_end = p->floor;
    bool ok = true, in_front = true;
    for (uint64_t at = p->floor; ok && count > 0 && (at = stream_next_entry(p, at)) < end; at++) {
        bool stays = is_pending(p, at);
        in_front = in_front && !stays;
        count -= !stays;
        if (in_front) {
            front_end = at + 1;
        } else if (!stays) {
            *array_push(later.items, later.n, later.cap) = (struct pending_info){.offset = at};
        }
        ok = command_charge(c, (p->n_positions + UINT64_C(1)) * LOOKUP_WORK + (in_front || stays ? 0 : 4 * ENTRY_WORK));
    }
    int64_t erased = ok && command_charge(c, stream_erase_work(c, s, &later)) ? stream_erase(c, s, &later, true) : -1;
    int64_t trimmed = erased >= 0 ? remove_below(c, s, front_end) : -1;
    free(later.items);
    return trimmed >= 0 ? trimmed + erased : -1;
}

int64_t stream_trim(struct command_context *c, const struct stream *s, const struct trim_options *o)
{
    if (o->strategy == TRIM_NOTHING) {
        return 0;
    }
    const struct partition *p = stream_partition(s);
    uint64_t end = o->strategy == TRIM_MINID ? queue_sm_find_id(s->sm, s->topic, 0, o->minid) : p->end;
    uint64_t count = removable_count(c, p, o);
    if (o->policy == REFERENCES_ACKED) {
        return remove_acknowledged(c, s, end, count);
    }
    if (o->strategy == TRIM_MAXLEN || count < part_live(p)) {
        uint64_t counted_end = count > 0 ? part_floor_of_newest(p, part_live(p) - count) : p->floor;
        end = counted_end < end ? counted_end : end;
    }
    return o->policy != REFERENCES_DELETE || drop_references_below(c, s, end) ? remove_below(c, s, end) : -1;
}
