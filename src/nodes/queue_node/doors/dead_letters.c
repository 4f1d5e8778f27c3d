/* Implements dead_letters.h. A command works in batches. It reads all partitions, keeps the letters with the lowest
 * keys, and then lists them or sends them to one Raft group after another. */
#include "nodes/queue_node/doors/dead_letters.h"

#include "nodes/queue_node/doors/consumer_groups.h"
#include "communication/resp_fields.h"
#include "nodes/queue_node/doors/cmd_queue_control.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "utils/array.h"
#include "utils/number.h"
#include "utils/settings/units.h"

/* A page takes no further letter once it has this size. */
enum { PAGE_BYTES = 16 * 1024 * 1024 };
enum { READS_IN_FLIGHT = 32 };

_Static_assert((int)LIMIT_CLAIM_MESSAGES == (int)CONTROL_MESSAGES_MAX, "a page must be one batch");

struct letter {
    struct letter_key key;
    struct buf row; /* its part of QUEUE.DLQ's reply; empty unless the selection is a page */
};

struct selection {
    struct letter_request request; /* `from` advances with each batch */
    bool by_death;                 /* Otherwise letters are sorted only by partition and offset. */
    bool is_page;                  /* There is only one batch, which PAGE_BYTES limits. */
    bool is_stream;                /* CONTROL ignores streams, so only the number of selected letters is sent. */
    uint64_t began_wall_ms;

    /* These fields describe the current batch. */
    struct letter *letters;
    uint32_t n_letters, cap_letters, wanted;
    size_t bytes;
    struct letter_key last;         /* the highest key that can still be selected */
    uint32_t next_partition, reads; /* the first partition that was not queried, and the queries in flight */
    bool is_full, is_second_pass;
};

static int compare_keys(const void *left, const void *right)
{
    const struct letter_key *a = left, *b = right;
    if (a->died_ms != b->died_ms) {
        return a->died_ms < b->died_ms ? -1 : 1;
    }
    if (a->partition != b->partition) {
        return a->partition < b->partition ? -1 : 1;
    }
    return a->offset < b->offset ? -1 : a->offset > b->offset;
}

static struct letter_key key_after(struct letter_key key)
{
    key.offset++;
    return key;
}

bool dead_letters_parse_cursor(struct call *c, slice_t cursor, struct letter_key *from)
{
    slice_t died, rest = SLICE_NONE;
    if (!get_message_id(cursor, &died, &from->partition, &from->offset) || !units_digits(died, &from->died_ms, &rest) ||
        rest.len > 0) {
        call_error(c, "ERR", "AFTER needs the field 'cursor' of a dead letter that QUEUE.DLQ has listed");
        return false;
    }
    *from = key_after(*from);
    return true;
}

static void put_row(struct letter *letter, slice_t topic, const struct dead_info *dead, slice_t body)
{
    struct buf *b = &letter->row;
    struct message message;
    message_get(body, &message);
    enum { FIELDS = 9 };
    resp_map(b, FIELDS);
    resp_bulk_str(b, "id");
    put_message_id(b, topic, letter->key.partition, letter->key.offset);
    resp_bulk_str(b, "key");
    if (message.has_key) {
        resp_bulk(b, message.key);
    } else {
        resp_null(b);
    }
    resp_field_bulk(b, "payload", message.payload);
    resp_field_bulk(b, "reason", dead->reason);
    resp_field_u64(b, "deliveries", dead->deliveries);
    resp_field_u64(b, "timestamp", message.wall_ms);
    resp_field_u64(b, "died", dead->died_wall_ms);
    put_headers(b, &message);
    resp_bulk_str(b, "cursor");
    uint8_t died[NUMBER_DIGITS_MAX];
    put_message_id(b, slice_of(died, number_digits(died, letter->key.died_ms)), letter->key.partition,
                   letter->key.offset);
}

static void truncate_letters(struct selection *s, uint32_t count)
{
    while (s->n_letters > count) {
        buf_fini(&s->letters[--s->n_letters].row);
    }
}

static void free_selection(void *state)
{
    struct selection *s = state;
    truncate_letters(s, 0);
    free(s->letters);
    free(s);
}

/* Sorts the letters, of which there is at least one, and drops those that do not fit into the batch. */
static void keep_lowest(struct selection *s)
{
    qsort(s->letters, s->n_letters, sizeof *s->letters, compare_keys);
    uint32_t kept = 0;
    s->bytes = 0;
    do {
        s->bytes += s->letters[kept++].row.len;
        s->is_full = kept == s->wanted || s->bytes >= PAGE_BYTES;
    } while (kept < s->n_letters && !s->is_full);
    truncate_letters(s, kept);
    s->last = s->is_full ? s->letters[kept - 1].key : s->last;
}

/* Returns the lowest key of a partition that the batch has yet to read. */
static struct letter_key next_key(const struct selection *s, uint32_t partition)
{
    for (uint32_t i = s->n_letters; i-- > 0;) {
        if (s->letters[i].key.partition == partition) {
            return key_after(s->letters[i].key);
        }
    }
    struct letter_key from = s->request.from;
    return partition == from.partition ? from
                                       : (struct letter_key){from.died_ms + (partition < from.partition), partition, 0};
}

/* Queries a partition, if it can add to the batch. */
static void read_partition(struct multi *m, uint32_t partition)
{
    struct selection *s = m->state;
    struct letter_key next = next_key(s, partition);
    if (compare_keys(&next, &s->last) <= 0) {
        struct queue_query q = {.kind = QQ_DEAD,
                                .topic = m->topic_id,
                                .partition = partition,
                                .name = s->request.group,
                                .by_id = s->by_death,
                                .omits_bodies = !s->is_page,
                                .first = {s->by_death ? next.died_ms : next.offset, next.offset},
                                .last = {.ms = s->last.died_ms},
                                .count = s->wanted};
        s->reads++;
        request_submit(m->n, multi_query(m, m->raft_groups[partition], partition, &q));
    }
}

/* Redrives or discards the batch's letters in one Raft group. Returns false if nothing had to be sent. */
static bool send_letters(struct multi *m, uint32_t raft_group)
{
    const struct selection *s = m->state;
    bool discards = s->request.action == LETTERS_DISCARD;
    struct buf ids = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->n_letters; i++) {
        if (m->raft_groups[s->letters[i].key.partition] == raft_group) {
            buf_put_u32(&ids, s->letters[i].key.partition);
            buf_put_u64(&ids, s->letters[i].key.offset);
            count++;
        }
    }
    /* Only an operation shows whether a consumer group without dead letters exists. */
    bool seeks_group = discards && s->n_letters == 0 && m->rows == 0 && multi_has_group(m, raft_group);
    if (count == 0 && !seeks_group) {
        return false;
    }
    bool is_control = !s->is_stream;
    struct request *r = multi_op(m, raft_group, is_control ? QUEUE_OP_CONTROL : QUEUE_OP_REDRIVE, raft_group);
    if (is_control) {
        queue_put_control(&r->payload,
                          &(struct queue_control){m->topic_id, discards ? CONTROL_DISCARD : CONTROL_REDRIVE,
                                                  s->request.group, 0, buf_slice(&ids)});
    } else {
        queue_put_redrive(&r->payload, &(struct queue_redrive){m->topic_id, s->request.group, count});
    }
    buf_fini(&ids);
    request_submit(m->n, r);
    return true;
}

static void take_letters(struct multi *m, uint32_t partition, slice_t reply);
static void read_on(struct multi *m);

static void begin_batch(struct multi *m, uint64_t died_until_ms)
{
    struct selection *s = m->state;
    uint64_t left = s->request.count - m->sum;
    truncate_letters(s, 0);
    s->wanted = left < CONTROL_MESSAGES_MAX ? (uint32_t)left : CONTROL_MESSAGES_MAX;
    s->last = (struct letter_key){s->by_death ? died_until_ms : 0, UINT32_MAX, 0};
    s->is_full = s->is_second_pass = false;
    m->part = take_letters;
    s->next_partition = 0;
    s->reads = 1;
    read_on(m);
}

/* Sends the batch to its first Raft group from `raft_group` on. After the last one, it begins the next batch. */
static void send_from(struct multi *m, uint32_t raft_group)
{
    struct selection *s = m->state;
    for (; raft_group < m->n->opt.groups; raft_group++) {
        if (send_letters(m, raft_group)) {
            return;
        }
    }
    if (s->is_full && !s->is_page && m->sum < s->request.count) {
        s->request.from = key_after(s->last);
        begin_batch(m, s->began_wall_ms); /* A redriven letter that has died again is not selected twice. */
    }
}

/* Adds a Raft group's count to m->sum. m->rows counts the replies that know the consumer group. */
static void take_count(struct multi *m, uint32_t raft_group, slice_t reply)
{
    struct reader r = reader_of(reply);
    if (reader_u8(&r) == QUEUE_DONE) {
        m->sum += reader_u64(&r);
        m->rows++;
        m->is_partly_done = m->sum > 0;
        m->row_is_new |= m->is_partly_done; /* The command must not run again. */
    }
    send_from(m, raft_group + 1);
}

/* Adds the letters of a reply to the batch. Returns false if it had none that could be selected. */
static bool add_letters(struct multi *m, uint32_t partition, slice_t reply)
{
    struct selection *s = m->state;
    struct letter_key first = next_key(s, partition), next = first;
    struct reader r = reader_of(reply);
    struct dead_info dead;
    struct queue_message message;
    for (uint32_t left = reply_head_get(&r).count;
         left > 0 && dead_row_get(&r, &dead) && reply_get_message(&r, &message); left--) {
        struct letter letter = {.key = {s->by_death ? message.id.ms : 0, partition, message.offset}};
        if (compare_keys(&letter.key, &next) < 0 || compare_keys(&letter.key, &s->last) > 0) {
            break;
        }
        if (s->is_page) {
            put_row(&letter, topic_name(m->topic), &dead, message.body);
        }
        *array_push(s->letters, s->n_letters, s->cap_letters) = letter;
        next = key_after(letter.key);
    }
    return compare_keys(&first, &next) != 0;
}

static void take_letters(struct multi *m, uint32_t partition, slice_t reply)
{
    struct selection *s = m->state;
    if (add_letters(m, partition, reply)) {
        keep_lowest(s);
        if (reply.len >= FILL_BYTES_MAX || m->n_partitions == 1) {
            read_partition(m, partition); /* Its leader may have cut the reply short, or before a long entry. */
        }
    }
    if (s->is_page && !gather_hold(m->n, &m->g, m->g.conn, s->bytes)) {
        multi_fail(m, SLICE_LIT("-OOM the dead letters do not fit into CLIENT_MEMORY: use a smaller COUNT\r\n"));
        return;
    }
    read_on(m);
}

/* Queries further partitions, and ends the batch after the last reply. The caller counts as one of s->reads until then,
 * because a reply can arrive before request_submit() returns. */
static void read_on(struct multi *m)
{
    struct selection *s = m->state;
    for (;;) {
        while (s->next_partition < m->n_partitions && s->reads <= READS_IN_FLIGHT) {
            read_partition(m, s->next_partition++);
        }
        if (s->reads > 1 || !s->is_page || !s->by_death || s->n_letters == 0 || s->is_second_pass) {
            break;
        }
        /* A letter may have died after its partition was read, and yet before the last one of the page. */
        s->is_second_pass = true;
        s->last = s->letters[s->n_letters - 1].key;
        s->next_partition = 0;
    }
    if (--s->reads == 0 && s->request.action != LETTERS_LIST) {
        m->part = take_count;
        send_from(m, 0);
    }
}

static void put_reply(struct multi *m, struct buf *reply)
{
    const struct selection *s = m->state;
    if (s->request.action == LETTERS_LIST) {
        resp_array(reply, s->n_letters);
        for (uint32_t i = 0; i < s->n_letters; i++) {
            buf_append_slice(reply, buf_slice(&s->letters[i].row));
        }
    } else if (s->request.action == LETTERS_DISCARD && m->rows == 0) {
        topic_code_error(reply, TOPIC_NO_GROUP, topic_name(m->topic));
    } else {
        multi_reply_sum(m, reply);
    }
}

void dead_letters_begin(struct call *c, struct topic_ref *t, const struct letter_request *request)
{
    struct multi *m = multi_new(c, t, take_letters, put_reply);
    struct selection *s = xcalloc(1, sizeof *s);
    m->missing_ok = true;
    m->state = s;
    m->free_state = free_selection;
    buf_append_slice(&m->name, request->group);
    s->request = *request;
    s->request.group = buf_slice(&m->name);
    s->is_stream = t->config.stream;
    s->by_death = !s->is_stream && request->count != LETTERS_ALL;
    s->is_page = request->action != LETTERS_REDRIVE && request->count <= LIMIT_CLAIM_MESSAGES;
    s->began_wall_ms = c->n->wall_ms;
    if (request->action == LETTERS_LIST) {
        group_search_require(m, request->group);
    }
    begin_batch(m, UINT64_MAX);
    multi_begin(m);
}
