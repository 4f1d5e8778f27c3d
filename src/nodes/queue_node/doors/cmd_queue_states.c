/* Implements QUEUE.STATE and QUEUE.SCAN, which ask the leaders of a topic's Raft groups (machine/queue_states.h). */
#include "communication/resp_fields.h"
#include "nodes/queue_node/doors/cmd_queue_control.h"
#include "nodes/queue_node/doors/consumer_groups.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/machine/queue_description.h"
#include "utils/alloc.h"
#include "utils/array.h"
#include "utils/database.h"
#include "utils/number.h"
#include "utils/settings/units.h"

#include <inttypes.h>
#include <stdlib.h>

/* A scan asks one partition after another, so their number bounds its latency. */
enum { SCAN_COUNT_DEFAULT = 100, SCAN_PARTITIONS_MAX = 32 };

static const char *const STATE_NAMES[] = {"ready",    "delayed", "blocked",   "in_flight",      "retrying",  "dead",
                                          "finished", "unknown", "waiting",   "succeeded",      "cancelled", "purged",
                                          "skipped",  "expired", "discarded", "outcome_expired"};

/* Appends a field's name, and null unless it has a value. Returns `has_value`. */
static bool begin_field(struct buf *b, const char *name, bool has_value)
{
    resp_bulk_str(b, name);
    if (!has_value) {
        resp_null(b);
    }
    return has_value;
}

void put_state_fields(struct buf *b, slice_t topic, uint32_t partition, const struct state_row *row, slice_t error)
{
    enum job_state state = row->state <= JOB_OUTCOME_EXPIRED ? row->state : JOB_UNKNOWN;
    error = error.len > 0 || state == JOB_IN_FLIGHT ? error : row->text;
    resp_bulk_str(b, "id");
    put_message_id(b, topic, partition, row->offset);
    resp_field_str(b, "state", STATE_NAMES[state]);
    resp_field_u64(b, "deliveries", row->deliveries);
    if (begin_field(b, "consumer", state == JOB_IN_FLIGHT)) {
        resp_bulk(b, row->text);
    }
    if (begin_field(b, "remaining_ms", state == JOB_DELAYED || state == JOB_IN_FLIGHT || state == JOB_RETRYING)) {
        resp_u64(b, row->ms);
    }
    if (begin_field(b, "reason", state == JOB_DEAD || error.len > 0)) {
        resp_bulk(b, error);
    }
    if (begin_field(b, "died", state == JOB_DEAD)) {
        resp_u64(b, row->ms);
    }
    if (begin_field(b, "running_ms", state == JOB_IN_FLIGHT)) {
        resp_u64(b, row->running_ms);
    }
}

static void put_state(struct multi *m, slice_t topic, uint32_t partition, const struct state_row *row)
{
    resp_map(&m->out, STATE_FIELD_COUNT + job_state_is_outcome(row->state));
    put_state_fields(&m->out, topic, partition, row, SLICE_NONE);
    if (job_state_is_outcome(row->state)) {
        resp_field_u64(&m->out, "ended", row->ms);
    }
}

/* --- QUEUE.STATE */

/* m->state has the m->want messages that the command names. */
static void take_states(struct multi *m, uint32_t raft_group, slice_t reply)
{
    const struct named_message *messages = m->state;
    struct reader r = reader_of(reply);
    struct state_row row;
    reply_head_get(&r);
    for (uint32_t i = 0; i < m->want; i++) {
        if (messages[i].raft_group == raft_group && state_row_get(&r, &row)) {
            multi_row_begin(m, i);
            put_state(m, topic_name(m->topic), messages[i].partition, &row);
            multi_row_end(m);
        }
    }
}

static void handle_queue_state(struct call *c)
{
    struct queue_query q = {.kind = QQ_STATES};
    uint32_t first = arg_optional_group_and_ids(c, &q.name);
    struct topic_ref *t = first > 0 ? control_topic(c, c->cmd->name) : NULL;
    struct named_message *messages = t != NULL ? arg_message_ids(c, t, first, LIMIT_STATE_IDS) : NULL;
    if (messages == NULL) {
        return;
    }
    struct multi *m = multi_new(c, t, take_states, multi_put_rows);
    m->state = messages;
    m->free_state = free;
    m->want = c->argc - first;
    q.topic = t->id;
    for (uint32_t g = 0; g < c->n->opt.groups; g++) {
        struct buf list = {0};
        q.count = put_messages_of_raft_group(&list, messages, m->want, g);
        q.ids = buf_slice(&list);
        if (q.count > 0) {
            request_submit(c->n, multi_query(m, g, g, &q));
        }
        buf_fini(&list);
    }
    multi_begin(m);
}

/* --- QUEUE.SCAN */

struct scan_page {
    struct state_scan next; /* the cursor, and what is left of the page's limits */
    bool hides_database;    /* name_spec.reply_names does not reach into a nested list. */
    uint32_t partitions_asked;
};

static void scan_partition(struct multi *m)
{
    struct scan_page *page = m->state;
    struct queue_query q = {.kind = QQ_SCAN,
                            .topic = m->topic_id,
                            .name = buf_slice(&m->name),
                            .partition = page->next.partition,
                            .count = page->next.count,
                            .first = {page->next.from, page->next.state},
                            .last = {.ms = page->next.records}};
    page->partitions_asked++;
    request_submit(m->n, multi_query(m, m->raft_groups[q.partition], q.partition, &q));
}

static void take_scan(struct multi *m, uint32_t partition, slice_t reply)
{
    struct scan_page *page = m->state;
    struct state_scan *next = &page->next;
    slice_t topic = page->hides_database ? database_name(topic_name(m->topic)) : topic_name(m->topic);
    struct reader r = reader_of(reply);
    struct state_row row;
    for (uint32_t left = reply_head_get(&r).count; left > 0 && next->count > 0 && state_row_get(&r, &row); left--) {
        put_state(m, topic, partition, &row);
        m->rows++;
        next->count--;
    }
    next->from = reader_u64(&r);
    next->records -= reader_u64(&r);
    if (next->from == UINT64_MAX) {
        next->from = 0;
        if (++next->partition < m->n_partitions && page->partitions_asked < SCAN_PARTITIONS_MAX &&
            m->out.len < STATE_PAGE_BYTES) {
            scan_partition(m); /* Even a full page does this, so that the last one usually ends the scan. */
        }
    }
}

static void reply_scan(struct multi *m, struct buf *reply)
{
    const struct scan_page *page = m->state;
    uint8_t cursor[2 * NUMBER_DIGITS_MAX + 1];
    size_t len = number_digits(cursor, page->next.partition);
    cursor[len++] = '-';
    len += number_digits(cursor + len, page->next.from);
    resp_map(reply, 2);
    resp_field_bulk(reply, "cursor", page->next.partition < m->n_partitions ? slice_of(cursor, len) : SLICE_LIT("0"));
    resp_bulk_str(reply, "messages");
    resp_array(reply, m->rows);
    buf_append_slice(reply, buf_slice(&m->out));
}

static bool arg_cursor(struct call *c, slice_t cursor, struct state_scan *scan)
{
    uint64_t partition = 0;
    slice_t rest = SLICE_NONE;
    bool valid = slice_eq(cursor, SLICE_LIT("0")) ||
                 (units_digits(cursor, &partition, &rest) && partition < LIMIT_PARTITIONS && rest.len > 1 &&
                  rest.ptr[0] == '-' && units_number(slice_of(rest.ptr + 1, rest.len - 1), &scan->from));
    if (!valid) {
        call_error(c, "ERR", "CURSOR must be 0, or the cursor of the previous page");
    }
    scan->partition = (uint32_t)partition;
    return valid;
}

static bool arg_state(struct call *c, slice_t name, bool has_group, enum job_state *state)
{
    if (slice_ieq(name, STATE_NAMES[JOB_WAITING])) {
        *state = JOB_WAITING;
        return arg_needs_version(c, "STATE waiting", FEATURE_OUTCOMES);
    }
    for (*state = JOB_DELAYED; *state <= JOB_DEAD; (*state)++) {
        if (slice_ieq(name, STATE_NAMES[*state]) && (has_group || *state == JOB_DELAYED || *state == JOB_DEAD)) {
            return true;
        }
    }
    call_error(
        c, "ERR",
        "STATE must be delayed, waiting, dead or ended, or with a consumer group also blocked, in_flight or retrying");
    return false;
}

/* --- QUEUE.SCAN of outcomes. It merges the newest ones of all Raft groups, and its cursor is a struct outcome_place.
 */

struct ended_message {
    struct outcome_place place;
    struct state_row state; /* without its text */
};

struct ended_page {
    struct ended_message *messages;
    uint32_t n, cap;
    bool hides_database;
};

static void free_ended_page(void *page)
{
    free(((struct ended_page *)page)->messages);
    free(page);
}

static void take_ended(struct multi *m, uint32_t raft_group, slice_t reply)
{
    (void)raft_group;
    struct ended_page *page = m->state;
    struct reader r = reader_of(reply);
    struct ended_message e;
    for (uint32_t left = reply_head_get(&r).count;
         left > 0 && outcome_place_get(&r, &e.place) && state_row_get(&r, &e.state); left--) {
        e.state.text = SLICE_NONE;
        *array_push(page->messages, page->n, page->cap) = e;
    }
}

static int newest_first(const void *a, const void *b)
{
    return outcome_place_compare(&((const struct ended_message *)b)->place, &((const struct ended_message *)a)->place);
}

static void reply_ended(struct multi *m, struct buf *reply)
{
    const struct ended_page *page = m->state;
    slice_t topic = page->hides_database ? database_name(topic_name(m->topic)) : topic_name(m->topic);
    uint32_t count = page->n < m->want ? page->n : m->want;
    char cursor[4 * (NUMBER_DIGITS_MAX + 1)] = "0";
    if (page->n > 1) {
        qsort(page->messages, page->n, sizeof *page->messages, newest_first);
    }
    for (uint32_t i = 0; i < count; i++) {
        put_state(m, topic, (uint32_t)page->messages[i].place.partition, &page->messages[i].state);
    }
    if (count == m->want) {
        const struct outcome_place *last = &page->messages[count - 1].place;
        snprintf(cursor, sizeof cursor, "%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64, last->ended_ms, last->partition,
                 last->number, last->offset);
    }
    resp_map(reply, 2);
    resp_field_str(reply, "cursor", cursor);
    resp_bulk_str(reply, "messages");
    resp_array(reply, count);
    buf_append_slice(reply, buf_slice(&m->out));
}

static bool arg_ended_cursor(struct call *c, slice_t cursor, struct queue_query *q)
{
    uint64_t *numbers[] = {&q->first.ms, &q->first.seq, &q->last.ms, &q->last.seq};
    if (slice_eq(cursor, SLICE_LIT("0"))) {
        q->first.ms = UINT64_MAX;
        return true;
    }
    for (size_t i = 0; i < 4; i++) {
        slice_t rest;
        if (!units_digits(cursor, numbers[i], &rest) || (i < 3 ? rest.len == 0 || rest.ptr[0] != '-' : rest.len > 0)) {
            call_error(c, "ERR", "CURSOR must be 0, or the cursor of the previous page");
            return false;
        }
        cursor = i < 3 ? slice_of(rest.ptr + 1, rest.len - 1) : rest;
    }
    return true;
}

static void scan_ended(struct call *c, slice_t cursor, uint32_t count)
{
    struct queue_query q = {.kind = QQ_ENDED, .count = count < LIMIT_STATE_IDS ? count : LIMIT_STATE_IDS};
    bool valid = arg_ended_cursor(c, cursor, &q) && arg_needs_version(c, "STATE ended", FEATURE_OUTCOMES);
    struct topic_ref *t = valid ? control_topic(c, c->cmd->name) : NULL;
    if (t == NULL) {
        return;
    }
    struct ended_page *page = xcalloc(1, sizeof *page);
    page->hides_database = conn_slot(c->conn, c->slot)->db != 0;
    struct multi *m = multi_new(c, t, take_ended, reply_ended);
    m->state = page;
    m->free_state = free_ended_page;
    m->want = q.count;
    q.topic = t->id;
    for (uint32_t g = 0; g < c->n->opt.groups; g++) {
        if (multi_has_group(m, g)) {
            request_submit(c->n, multi_query(m, g, g, &q));
        }
    }
    multi_begin(m);
}

static void handle_queue_scan(struct call *c)
{
    struct state_scan scan = {.count = SCAN_COUNT_DEFAULT, .records = LIMIT_SCAN_RECORDS};
    slice_t group = SLICE_NONE, cursor = SLICE_NONE, state = SLICE_NONE, value;
    bool valid = true;
    for (uint32_t i = 2; valid && i < c->argc; i += 2) {
        if (slice_ieq(c->argv[i], "GROUP")) {
            valid = arg_group(c, i, &group);
        } else if (slice_ieq(c->argv[i], "CURSOR")) {
            valid = arg_option(c, i, &cursor);
        } else if (slice_ieq(c->argv[i], "STATE")) {
            valid = arg_option(c, i, &state);
        } else if (slice_ieq(c->argv[i], "COUNT")) {
            valid = arg_option(c, i, &value) && arg_u32(c, value, "COUNT", 1, LIMIT_SCAN_RECORDS, &scan.count);
        } else {
            valid = arg_unknown(c, c->argv[i]);
        }
    }
    if (valid && slice_ieq(state, "ended")) {
        scan_ended(c, cursor, scan.count);
        return;
    }
    valid = valid && arg_cursor(c, cursor, &scan) && arg_state(c, state, group.len > 0, &scan.state);
    struct topic_ref *t = valid ? control_topic(c, c->cmd->name) : NULL;
    if (t == NULL || !call_has_partition(c, t, scan.partition)) {
        return;
    }
    struct scan_page *page = xcalloc(1, sizeof *page);
    page->next = scan;
    page->hides_database = conn_slot(c->conn, c->slot)->db != 0;
    struct multi *m = multi_new(c, t, take_scan, reply_scan);
    m->state = page;
    m->free_state = free;
    buf_append_slice(&m->name, group);
    if (group.len > 0 && slice_eq(cursor, SLICE_LIT("0"))) {
        group_search_require(m, group);
    }
    scan_partition(m);
    multi_begin(m);
}

static const struct command ROWS[] = {
    {"QUEUE.STATE", -4, CMD_READ | CMD_BIG_REPLY | CMD_MANY_ARGS | CMD_METRIC(QUEUE_READ), handle_queue_state, "queue",
     "Shows whether each message is ready, delayed, waiting, blocked, in_flight, retrying, dead, finished or unknown, "
     "or else its outcome. "
     "Without GROUP, it sees no deliveries.",
     "topic [GROUP group] ID id [id ...]", "0.9.0", FEATURE_JOBS,
     HIDDEN_NAMES(NAME_STREAM, 1, 1, 1, .reply_names = "id")},
    {"QUEUE.SCAN", -6, CMD_READ | CMD_BIG_REPLY | CMD_METRIC(QUEUE_READ), handle_queue_scan, "queue",
     "Lists up to COUNT messages (100 by default) that are delayed, waiting, blocked, in_flight, retrying or dead, or "
     "that have ended with an outcome, newest first. "
     "The cursor is 0 at both ends, and any page may be empty.",
     "topic [GROUP group] CURSOR cursor STATE state [COUNT count]", "0.9.0", FEATURE_JOBS,
     HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
};
const struct command_table cmd_queue_states_rows = COMMAND_TABLE(ROWS);
