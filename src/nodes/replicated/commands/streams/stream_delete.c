/* The commands that delete entries of a stream by their IDs: XDEL, XDELEX and XACKDEL. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/streams/stream_state.h"
#include "utils/number.h"

bool reference_policy_parse(slice_t word, enum reference_policy *policy)
{
    static const char *const NAMES[] = {
        [REFERENCES_KEEP] = "KEEPREF", [REFERENCES_DELETE] = "DELREF", [REFERENCES_ACKED] = "ACKED"};
    for (int i = REFERENCES_KEEP; i <= REFERENCES_ACKED && *policy == REFERENCES_UNSET; i++) {
        if (slice_ieq(word, NAMES[i])) {
            *policy = (enum reference_policy)i;
            return true;
        }
    }
    return false;
}

/* Each offset is inserted into a sorted set, which renumbers the higher ones. Ascending order affects the fewest. */
uint64_t stream_erase_work(const struct command_context *c, const struct stream *s, const struct entry_list *list)
{
    const struct partition *p = stream_partition(s);
    uint64_t work = (uint64_t)list->n * p->n_positions * STEP_WORK * stream_is_queue(s);
    uint64_t moved_per_work = command_limits(c)->renumbered_per_work;
    for (uint32_t i = 0; i < list->n; i++) {
        work += (p->erased.len - part_erased_from(p, list->items[i].offset)) / moved_per_work;
    }
    return work;
}

int64_t stream_erase(struct command_context *c, const struct stream *s, const struct entry_list *list, bool trims)
{
    struct buf offsets = {0}, op = {0};
    if (list->n == 0) {
        return 0;
    }
    for (uint32_t i = 0; i < list->n; i++) {
        buf_put_u64(&offsets, list->items[i].offset);
    }
    queue_put_erase(
        &op, &(struct queue_erase){.topic = s->topic, .n = list->n, .offsets = buf_slice(&offsets), .trims = trims});
    buf_fini(&offsets);
    return stream_change_count(c, s, QUEUE_OP_ERASE, &op);
}

void stream_reply_removed(struct command_context *c, struct stream *s, int64_t removed, const char *event)
{
    if (removed > 0) {
        key_event(c, c->argv[1], KEY_STREAM, event);
        stream_modified(c, s);
    }
    if (removed >= 0) {
        resp_int(c->reply, removed);
    }
}

/* --- XDEL */

static int compare_offsets(const void *a, const void *b)
{
    uint64_t x = ((const struct pending_info *)a)->offset, y = ((const struct pending_info *)b)->offset;
    return (x > y) - (x < y);
}

static int64_t erase_in_order(struct command_context *c, const struct stream *s, struct entry_list *list)
{
    qsort(list->items, list->n, sizeof *list->items, compare_offsets);
    return command_charge(c, stream_erase_work(c, s, list)) ? stream_erase(c, s, list, false) : -1;
}

static void xdel_command(struct command_context *c)
{
    struct entry_list list = {0};
    struct stream s;
    if (stream_open(c, c->argv[1], &s) && (s.topic == 0 || stream_list_ids(c, &s, NULL, 2, c->argc - 2, &list))) {
        stream_reply_removed(c, &s, list.n > 0 ? erase_in_order(c, &s, &list) : 0, "xdel");
    }
    free(list.items);
}

/* --- XDELEX and XACKDEL */

/* The reply for one ID. After ID_FAILED, the whole reply is an error. */
enum id_outcome { ID_NOT_FOUND = -1, ID_FAILED = 0, ID_DELETED = 1, ID_REFERENCED = 2 };

struct deletion {
    struct stream s;
    const struct position *group; /* NULL for XDELEX */
    enum reference_policy policy;
    uint32_t ids_at, n_ids;
    bool has_deleted;
};

/* Parses the policy and "IDS count id ..." from argv[i] on, in either order. It does not check the IDs. */
static bool parse_deletion(struct command_context *c, uint32_t i, struct deletion *d)
{
    for (; i < c->argc; i++) {
        int64_t count;
        if (reference_policy_parse(c->argv[i], &d->policy)) {
            continue;
        }
        if (!slice_ieq(c->argv[i], "IDS") || i + 1 == c->argc) {
            return command_syntax_error(c);
        }
        if (!number_parse(c->argv[++i], &count) || count < 1) {
            return command_error(c, "ERR", "Number of IDs must be a positive integer");
        }
        if (count >= c->argc - i) {
            return command_error(c, "ERR", "The `numids` parameter must match the number of arguments");
        }
        d->ids_at = i + 1;
        d->n_ids = (uint32_t)count;
        i += d->n_ids;
    }
    return true;
}

/* Checks the IDs and charges for all of them, so that the command does not stop halfway. */
static bool prepare_deletion(struct command_context *c, const struct deletion *d)
{
    struct entry_list list = {0};
    /* Whatever the policy, each deletion of the first entry moves every consumer group. */
    uint64_t group_work = d->policy > REFERENCES_KEEP ? ENTRY_WORK : command_limits(c)->trimmed_group_work;
    /* The IDs may come in any order, so each deletion may also renumber the command's earlier ones. */
    uint64_t each = UINT64_C(3) * ENTRY_WORK + stream_partition(&d->s)->n_positions * group_work +
                    d->n_ids / 2 / command_limits(c)->renumbered_per_work;
    bool ok = stream_list_ids(c, &d->s, NULL, d->ids_at, d->n_ids, &list) &&
              command_charge(c, d->n_ids * each + stream_erase_work(c, &d->s, &list));
    free(list.items);
    return ok;
}

/* Returns true if a consumer group has not read the ID yet, or has it pending. */
static bool is_referenced(const struct partition *p, const struct pending_info *entry)
{
    list_each (it, (struct list *)&p->positions_all) {
        const struct position *group = CONTAINER_OF(it, struct position, all);
        /* A queue topic with priorities delivers its messages out of order, so only its offsets tell. */
        bool unread = p->topic->config.stream ? stream_id_less(group->last_id, entry->id)
                                              : entry->offset != NO_OFFSET && entry->offset >= group->next;
        if (unread || stream_find_pending(group, entry->id, entry->offset) != NULL) {
            return true;
        }
    }
    return false;
}

/* Returns 1 if the entry was pending in the group, 0 if it was not, and -1 after an error. */
static int64_t acknowledge_one(struct command_context *c, const struct stream *s, const struct position *group,
                               const struct pending_info *entry)
{
    const struct pend *r = stream_find_pending(group, entry->id, entry->offset);
    return r != NULL
               ? stream_acknowledge(c, s, group,
                                    &(struct entry_list){.items = &(struct pending_info){.offset = r->offset}, .n = 1})
               : 0;
}

static enum id_outcome delete_one(struct command_context *c, struct deletion *d, struct stream_id id)
{
    const struct partition *p = stream_partition(&d->s);
    struct pending_info entry = {.id = id, .offset = stream_find_offset(&d->s, id)};
    int64_t acknowledged = d->group != NULL ? acknowledge_one(c, &d->s, d->group, &entry) : 0;
    if (d->group != NULL && acknowledged <= 0) {
        return acknowledged == 0 ? ID_NOT_FOUND : ID_FAILED;
    }
    if (d->policy == REFERENCES_ACKED && (is_referenced(p, &entry) || part_defers(d->s.sm, p, entry.offset))) {
        return ID_REFERENCED;
    }
    for (const struct list *it = p->positions_all.next; d->policy == REFERENCES_DELETE && it != &p->positions_all;
         it = it->next) {
        if (acknowledge_one(c, &d->s, CONTAINER_OF(it, struct position, all), &entry) < 0) {
            return ID_FAILED;
        }
    }
    int64_t erased =
        stream_erase(c, &d->s, &(struct entry_list){.items = &entry, .n = entry.offset != NO_OFFSET}, false);
    d->has_deleted |= erased > 0;
    return erased < 0 ? ID_FAILED : erased + acknowledged > 0 ? ID_DELETED : ID_NOT_FOUND;
}

static void delete_with_policy(struct command_context *c, bool acknowledges)
{
    struct deletion d = {0};
    if (!stream_open(c, c->argv[1], &d.s) || !parse_deletion(c, acknowledges ? 3 : 2, &d)) {
        return;
    }
    d.group = acknowledges ? stream_find_group(&d.s, c->argv[2]) : NULL;
    bool exists = acknowledges ? d.group != NULL : d.s.topic != 0;
    if (exists && !prepare_deletion(c, &d)) {
        return;
    }
    resp_array(c->reply, d.n_ids);
    for (uint32_t i = 0; i < d.n_ids; i++) {
        struct stream_id id;
        enum id_outcome outcome =
            exists && get_stream_id(c->argv[d.ids_at + i], 0, &id) ? delete_one(c, &d, id) : ID_NOT_FOUND;
        if (outcome == ID_FAILED) {
            break;
        }
        resp_int(c->reply, outcome);
    }
    if (d.has_deleted) {
        key_event(c, c->argv[1], KEY_STREAM, "xdel");
        stream_modified(c, &d.s);
    }
}

static void xdelex_command(struct command_context *c)
{
    delete_with_policy(c, false);
}

static void xackdel_command(struct command_context *c)
{
    delete_with_policy(c, true);
}

static const struct command ROWS[] = {
    {"XDEL", -3, STREAM_WRITE(QUEUE_CHANGE) | CMD_MANY_ARGS | CMD_FAST, engine_handle, "stream", "Deletes entries.",
     "key id [id ...]", "0.2.0", FEATURE_ENGINE, ONE_STREAM, xdel_command, TRAIT_FREES | TRAIT_CONDITIONAL},
    {"XDELEX", -5, STREAM_WRITE(QUEUE_CHANGE) | CMD_MANY_ARGS | CMD_FAST, engine_handle, "stream",
     "Deletes entries. DELREF also acknowledges them in all groups, and ACKED keeps those that a group still needs.",
     "key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]", "0.7.0", FEATURE_REDIS_7_4, ONE_STREAM, xdelex_command,
     TRAIT_FREES},
    {"XACKDEL", -6, STREAM_WRITE(ACK) | CMD_MANY_ARGS | CMD_FAST, engine_handle, "stream",
     "Acknowledges pending entries, and deletes them as XDELEX does.",
     "key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]", "0.7.0", FEATURE_REDIS_7_4, ONE_STREAM,
     xackdel_command, TRAIT_FREES},
};
const struct command_table stream_delete_rows = COMMAND_TABLE(ROWS);
