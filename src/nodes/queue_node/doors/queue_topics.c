/* Topics as this node knows them: rows of group 0, kept until a group says that it does not know the topic (Q11).
 *
 * A call that needs a row which is not here is put off and run again when the row has come (queue_deferred_call.c); calls of one connection for one topic
 * stay in their order. Not responsible for what topics are (topics.h). */
#include "nodes/queue_node/doors/queue_door.h"

#include "nodes/doors/transactions/multi.h"
#include "utils/alloc.h"
#include "utils/hash.h"

enum { TIDY_LOOKS = 8, ROWS_SHARE = 4, ROWS_BYTES_MIN = 8 * 1024 * 1024 };

struct row_name { slice_t name; bool only_stream; };

static bool name_eq(const struct map_node *m, const void *key)
{
    const struct topic_ref *t = CONTAINER_OF(m, struct topic_ref, by_name);
    const struct row_name *wanted = key;
    return slice_eq(topic_name(t), wanted->name) && t->only_stream == wanted->only_stream;
}

static bool id_eq(const struct map_node *m, const void *key)
{
    return CONTAINER_OF(m, struct topic_ref, by_id)->id == *(const uint64_t *)key;
}

static uint64_t row_bytes(const struct topic_ref *t)
{
    return sizeof *t + t->name_len + t->config.partitions * sizeof *t->groups;
}

static void topic_free(struct queue_doors *d, struct topic_ref *t)
{
    d->topics_bytes -= row_bytes(t);
    if (t->id != 0) {
        map_remove(&d->topics_by_id, &t->by_id);
    }
    map_remove(&d->topics, &t->by_name);
    d->last_named = NULL;
    list_remove(&t->all);
    free(t->groups);
    buf_fini(&t->error);
    free(t);
}

void topic_hold(struct topic_ref *t)
{
    t->held++;
}

/* Of names that no topic has nothing is kept. */
static void topic_rest(struct queue_doors *d, struct topic_ref *t)
{
    if (t->held == 0 && t->state == TOPIC_MISSING && list_empty(&t->put_off)) {
        topic_free(d, t);
    }
}

void topic_release(struct queue_doors *d, struct topic_ref *t)
{
    syn_assert(t->held > 0);
    t->held--;
    topic_rest(d, t);
}

/* Topics may be deleted without this node's hearing of it. What nobody uses can be asked for again. */
static void topics_tidy(struct queue_doors *d, uint64_t turn, uint64_t bytes_max)
{
    for (int i = 0; i < TIDY_LOOKS && (d->topics.count >= LIMIT_TOPICS || d->topics_bytes > bytes_max); i++) {
        struct topic_ref *t = CONTAINER_OF(d->topics_all.next, struct topic_ref, all);
        if (t->held == 0 && list_empty(&t->put_off) && t->named_in != turn) {
            topic_free(d, t);
        } else {
            list_remove(&t->all);
            list_push_back(&d->topics_all, &t->all);
        }
    }
}

static struct topic_ref *row_named(struct node *n, slice_t name, bool only_stream)
{
    struct queue_doors *d = queue_doors(n);
    struct row_name wanted = {name, only_stream};
    if (d->last_named == NULL || !name_eq(&d->last_named->by_name, &wanted)) { /* A pipeline usually stays with one topic. */
        struct map_node *m = map_find(&d->topics, hash_bytes(n->hash_key, name), &wanted, name_eq);
        d->last_named = m != NULL ? CONTAINER_OF(m, struct topic_ref, by_name) : NULL;
    }
    if (d->last_named != NULL) {
        d->last_named->named_in = n->turn_no;
        return d->last_named;
    }
    topics_tidy(d, n->turn_no, ROWS_BYTES_MIN + n->opt.queue_memory_bytes / ROWS_SHARE);
    struct topic_ref *t = xcalloc(1, sizeof *t + name.len);
    t->named_in = n->turn_no;
    t->only_stream = only_stream;
    t->name_len = (uint32_t)name.len;
    memcpy(t->name, name.ptr, name.len);
    list_init(&t->put_off);
    map_insert(&d->topics, &t->by_name, hash_bytes(n->hash_key, name));
    d->topics_bytes += row_bytes(t);
    list_push_back(&d->topics_all, &t->all);
    return t;
}

struct topic_ref *topic_named(struct node *n, slice_t name)
{
    return row_named(n, name, false);
}

/* Works like topic_named(), but also for stream commands. */
static struct topic_ref *call_topic_named(const struct call *c, slice_t name)
{
    return row_named(c->n, name, topics_exclude_streams(c->n) && strcmp(c->cmd->group, "stream") == 0);
}

bool call_names_queue(const struct call *c, slice_t name)
{
    struct row_name row = {name, topics_exclude_streams(c->n)};
    struct map_node *m = map_find(&queue_doors(c->n)->topics, hash_bytes(c->n->hash_key, name), &row, name_eq);
    const struct topic_ref *t = m != NULL ? CONTAINER_OF(m, struct topic_ref, by_name) : NULL;
    return t != NULL && t->state == TOPIC_KNOWN && !t->config.stream;
}

bool topic_may_join(struct call *c)
{
    const struct topic_ref *t = call_names_queue(c, c->argv[1]) ? call_topic_named(c, c->argv[1]) : NULL;
    bool is_in_one_group = t != NULL && list_empty(&t->put_off);
    for (uint32_t p = 1; is_in_one_group && p < t->config.partitions; p++) {
        is_in_one_group = t->groups[p] == t->groups[0];
    }
    return is_in_one_group;
}

struct topic_ref *topic_by_id(struct node *n, uint64_t id)
{
    struct map_node *m = map_find(&queue_doors(n)->topics_by_id, hash_u64(id), &id, id_eq);
    return m != NULL ? CONTAINER_OF(m, struct topic_ref, by_id) : NULL;
}

struct topic_config topic_defaults(const struct node *n)
{
    return (struct topic_config){.partitions = n->opt.num_partitions, .max_deliver = n->opt.max_deliver, .visibility_ms = n->opt.ack_timeout_ms,
                                 .backoff_ms = 1000, .backoff_ms_max = 60000};
}

uint32_t topic_owner_group(const struct node *n, const struct topic_ref *t)
{
    return topic_is_key(t) ? t->groups[0] : topics_group(n);
}

static void topic_learn(struct node *n, struct topic_ref *t, const struct topic_row *row)
{
    if (t->state == TOPIC_KNOWN && t->version > row->version && !topic_is_key(t)) {
        return;
    }
    if (t->id != row->id) {
        if (t->id != 0) {
            map_remove(&queue_doors(n)->topics_by_id, &t->by_id);
            memset(t->open_groups, 0, sizeof t->open_groups);
            queue_doors(n)->topics_replaced++;
        }
        t->id = row->id;
        map_insert(&queue_doors(n)->topics_by_id, &t->by_id, hash_u64(t->id));
    }
    t->version = row->version;
    queue_doors(n)->topics_bytes -= row_bytes(t);
    t->config = row->config;
    queue_doors(n)->topics_bytes += row_bytes(t);
    t->groups = xreallocarray(t->groups, row->config.partitions, sizeof *t->groups);
    memcpy(t->groups, row->groups, row->config.partitions * sizeof *t->groups);
    t->state = TOPIC_KNOWN;
}

void topic_code_error(struct buf *b, uint8_t code, slice_t topic)
{
    int len = (int)(topic.len < LIMIT_ERROR_ECHO_BYTES ? topic.len : LIMIT_ERROR_ECHO_BYTES);
    const char *name = (const char *)topic.ptr;
    if (topic_budget_error(b, code, topic)) {
        return;
    }
    switch (code) {
    case TOPIC_UNKNOWN: put_no_topic(b, topic); break;
    case TOPIC_EXISTS: resp_error(b, "TOPICEXISTS", "topic '%.*s' exists with other options: QUEUE.INFO shows them. Other PARTITIONS or ORDERED need another topic; QUEUE.ALTER changes the rest", len, name); break;
    case TOPIC_BAD_CHANGE: resp_error(b, "ERR", "PARTITIONS and ORDERED of topic '%.*s' cannot change, and neither can its placement: create another topic", len, name); break;
    case TOPIC_NO_GROUP: resp_error(b, "NOGROUP", "topic '%.*s' has no such consumer group: QUEUE.GROUPS shows those there are", len, name); break;
    case TOPIC_IS_SHARED: resp_error(b, "GROUPMODE", "this consumer group of topic '%.*s' is shared: add SHARED, or use another consumer group", len, name); break;
    case TOPIC_NOT_SHARED: resp_error(b, "GROUPMODE", "this consumer group of topic '%.*s' assigns partitions: leave out SHARED, or use another consumer group", len, name); break;
    case TOPIC_HAS_MEMBERS: resp_error(b, "ERR", "the consumer group has consumers: end them first, or QUEUE.LEAVE for each"); break;
    default: resp_error(b, "LIMIT", "there are too many topics, consumer groups or consumers (code %u): delete some first", code); break;
    }
}

void queue_limit_error(struct buf *b, slice_t which)
{
    resp_error(b, slice_eq(which, SLICE_LIT(QUEUE_LIMIT_MEMORY)) ? "OOM" : "LIMIT", "too many %.*s", (int)which.len, (const char *)which.ptr);
}

bool topic_has_group(const struct topic_ref *t, uint32_t group)
{
    return topic_first_partition(t, group) < t->config.partitions;
}

bool groups_need_notify(const struct node *n)
{
    return !consensus_is_bft(n->opt.protocol);
}

struct opening {
    struct gather g;
    struct topic_ref *topic; /* held */
};

static void groups_opened(struct node *n, struct gather *g, struct buf *reply)
{
    struct topic_ref *t = ((struct opening *)g)->topic;
    (void)reply;
    t->state = t->state == TOPIC_ASKED ? TOPIC_KNOWN : t->state;
    parked_calls_run(n, &t->put_off);
    topic_release(queue_doors(n), t);
}

/* A group that cannot be told now is told by group 0's leader. */
static const struct gather_kind OPENING = {.size = sizeof(struct opening), .take = gather_ignore, .refused = gather_ignore, .end = groups_opened};

/* A topic that was made for these calls: they wait until its groups know it, else those that are there already would be overtaken
 * by later ones (a pipeline's order). */
static void open_groups(struct node *n, struct topic_ref *t, const struct topic_row *row)
{
    uint64_t groups[LIMIT_PARTITIONS / 64] = {0};
    t->state = TOPIC_ASKED;
    struct opening *o = gather_new(n, &OPENING, NULL);
    o->topic = t;
    topic_hold(t);
    for (uint32_t p = 0; p < row->config.partitions; p++) {
        groups[row->groups[p] / 64] |= 1ull << (row->groups[p] % 64);
    }
    for (uint32_t g = 0; g < n->opt.groups; g++) {
        if (groups[g / 64] >> (g % 64) & 1) {
            struct request *r = queue_request(n, g, QUEUE_OP_OPEN, gather_done);
            gather_await(&o->g, r, g);
            queue_put_row_open(&r->payload, row, g);
            request_submit(n, r);
        }
    }
    gather_go(n, &o->g);
}

static void take_asked_row(struct node *n, struct topic_ref *t, const struct request *r, struct reply a)
{
    uint32_t *groups = xmalloc(LIMIT_PARTITIONS * sizeof *groups);
    struct reader rd = reader_of(a.bytes);
    uint8_t code = reader_u8(&rd);
    struct topic_row row;
    bool changed;
    buf_clear(&t->error);
    t->state = TOPIC_MISSING;
    if (a.kind != REPLY_RESULT) {
        buf_append_slice(&t->error, a.bytes);
    } else if (code == TOPIC_DONE && topic_get_changed_row(&rd, &row, groups, &changed)) {
        t->state = TOPIC_NOT_ASKED;
        topic_learn(n, t, &row);
        t->was_created = r->arg2 != 0 && changed;
        if (t->was_created && groups_need_notify(n)) {
            open_groups(n, t, &row);
        }
    } else {
        topic_code_error(&t->error, code == TOPIC_DONE ? TOPIC_UNKNOWN : code, topic_name(t));
    }
    free(groups);
}

static void done_row(struct node *n, struct request *r, struct reply a);
static void send_create(struct node *n, struct topic_ref *t);
static struct request *row_request(struct node *n, struct topic_ref *t, enum queue_query_kind kind, request_done_fn done);

/* Completes the lookup that done_create began. If the topic does not exist, the refusal to create it stands. */
static void done_lookup_on_full_disk(struct node *n, struct request *r, struct reply a)
{
    bool found = a.kind == REPLY_RESULT && a.bytes.ptr[0] == TOPIC_DONE;
    done_row(n, r, found ? a : (struct reply){REPLY_REFUSED, SLICE_LIT("-FULL the leader's disk is full, so the topic cannot be created: nothing was done, make room there and retry\r\n")});
}

/* A full disk refuses the request even if the topic exists. Its consumers must still find it, because they free the space. */
static void done_create(struct node *n, struct request *r, struct reply a)
{
    struct topic_ref *t = (struct topic_ref *)(uintptr_t)r->arg;
    enum error_word word;
    if (t->state == TOPIC_ASKED && a.kind == REPLY_RESULT && a.bytes.ptr[0] == TOPIC_DROPPING) {
        send_create(n, t); /* The leader holds it back this time (queue_usage.h). */
        topic_release(queue_doors(n), t);
        return;
    }
    if (t->state != TOPIC_ASKED || a.kind != REPLY_REFUSED || !error_find(a.bytes, &word) || word != ERROR_FULL) {
        done_row(n, r, a);
        return;
    }
    request_submit(n, row_request(n, t, QQ_TOPIC, done_lookup_on_full_disk));
    topic_release(queue_doors(n), t);
}

static void send_create(struct node *n, struct topic_ref *t)
{
    struct request *r = topics_request(n, TOPIC_OP_CREATE, done_create);
    topic_hold(t);
    r->arg = (uintptr_t)t;
    r->arg2 = 1;
    struct topic_create o = {.name = topic_name(t), .maybe = true, .config = topic_defaults(n)};
    o.config.partitions = t->asked_single ? 1 : o.config.partitions;
    topic_put_create(&r->payload, &o);
    request_submit(n, r);
}

static void done_row(struct node *n, struct request *r, struct reply a)
{
    struct topic_ref *t = (struct topic_ref *)(uintptr_t)r->arg;
    bool unknown = a.kind == REPLY_RESULT && a.bytes.len > 0 && a.bytes.ptr[0] == TOPIC_UNKNOWN;
    if (t->state == TOPIC_ASKED) { /* else it was learned meanwhile, by a call that looked for itself */
        take_asked_row(n, t, r, a);
        if (unknown && t->is_string) {
            buf_clear(&t->error);
            buf_append_str(&t->error, "-" IS_STRING "\r\n");
        }
    }
    if (t->state != TOPIC_ASKED) {
        parked_calls_run(n, &t->put_off);
    }
    topic_release(queue_doors(n), t);
}

static struct request *row_request(struct node *n, struct topic_ref *t, enum queue_query_kind kind, request_done_fn done)
{
    uint32_t group = kind == QQ_STREAM ? node_stream_group(n, topic_name(t)) : topics_group(n);
    struct request *r = request_new(n, group, REQUEST_READ, false, done);
    topic_hold(t); /* until done */
    r->arg = (uintptr_t)t;
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, &(struct queue_query){.kind = kind, .name = topic_name(t)});
    return r;
}

/* The group of the name has answered whether it has such a stream. If it has none, the directory is next. */
static void done_stream(struct node *n, struct request *r, struct reply a)
{
    struct topic_ref *t = (struct topic_ref *)(uintptr_t)r->arg;
    enum topic_want want = (enum topic_want)r->arg2;
    if (t->state != TOPIC_ASKED || a.kind != REPLY_RESULT || a.bytes.ptr[0] != TOPIC_UNKNOWN) {
        r->arg2 = 0;
        done_row(n, r, a);
        return;
    }
    t->is_string = a.bytes.len > 1 && a.bytes.ptr[1] == NAME_OF_STRING;
    t->is_collection = a.bytes.len > 1 && a.bytes.ptr[1] == NAME_OF_COLLECTION;
    if (t->only_stream) {
        r->arg2 = 0;
        done_row(n, r, a);
        return;
    }
    if (want >= WANT_OR_CREATE) {
        send_create(n, t);
    } else {
        request_submit(n, row_request(n, t, QQ_TOPIC, done_row));
    }
    topic_release(queue_doors(n), t);
}

bool topic_take_row(struct node *n, struct topic_ref *t, slice_t result)
{
    uint32_t *groups = xmalloc(LIMIT_PARTITIONS * sizeof *groups);
    struct reader rd = reader_of(result);
    uint8_t code = reader_u8(&rd);
    struct topic_row row;
    if (code == TOPIC_DONE && topic_get_row(&rd, &row, groups)) {
        topic_learn(n, t, &row);
    } else if (code == TOPIC_UNKNOWN && t->state == TOPIC_KNOWN) {
        t->state = TOPIC_NOT_ASKED;
    }
    free(groups);
    return code != TOPIC_UNKNOWN;
}

static void done_refresh(struct node *n, struct request *r, struct reply a)
{
    struct topic_ref *t = (struct topic_ref *)(uintptr_t)r->arg;
    t->refreshing = false;
    if (a.kind == REPLY_RESULT) {
        topic_take_row(n, t, a.bytes);
    }
    topic_release(queue_doors(n), t);
}

/* One call's own look at the row. */
static void done_fresh(struct node *n, struct request *r, struct reply a)
{
    struct topic_ref *t = (struct topic_ref *)(uintptr_t)r->arg;
    struct deferred_call *k = (struct deferred_call *)(uintptr_t)r->arg2;
    if (a.kind == REPLY_RESULT) {
        if (topic_take_row(n, t, a.bytes)) {
            topic_note_found(t, r);
        }
        parked_call_run(n, &k->call);
    } else {
        parked_call_reply(n, &k->call, a.bytes);
    }
    topic_release(queue_doors(n), t);
}

struct request *topic_row_request(struct node *n, struct topic_ref *t, request_done_fn done)
{
    return row_request(n, t, topic_is_key(t) || t->only_stream ? QQ_STREAM : QQ_TOPIC, done);
}

void topic_invalidate(struct topic_ref *t, uint64_t id)
{
    if (t->state == TOPIC_KNOWN && t->id == id) {
        t->state = TOPIC_NOT_ASKED;
    }
}

void topic_refresh(struct node *n, struct topic_ref *t)
{
    if (t->refreshing || t->state != TOPIC_KNOWN) {
        return;
    }
    t->refreshing = true;
    request_submit(n, topic_row_request(n, t, done_refresh));
}

void topic_ask(struct node *n, struct topic_ref *t, enum topic_want want)
{
    if (t->state == TOPIC_ASKED) {
        return;
    }
    t->state = TOPIC_ASKED;
    t->asked_ms = n->now_ms;
    t->asked_create = want >= WANT_OR_CREATE;
    t->asked_single = want == WANT_OR_CREATE_SINGLE;
    if (!topics_exclude_streams(n) || t->only_stream) {
        struct request *r = row_request(n, t, QQ_STREAM, done_stream);
        r->arg2 = want;
        request_submit(n, r);
    } else if (t->asked_create) {
        send_create(n, t);
    } else {
        request_submit(n, row_request(n, t, QQ_TOPIC, done_row));
    }
}

/* Group 0 has said that there is none: the error, or c->missing. */
static struct topic_ref *answer_missing(struct call *c, const struct topic_ref *t, enum topic_want want)
{
    static const char none[] = "-NOTOPIC";
    c->missing = want == WANT_IF_THERE && t->error.len >= sizeof none && memcmp(t->error.ptr, none, sizeof none - 1) == 0;
    if (c->missing && t->is_collection && strcmp(c->cmd->group, "stream") == 0) {
        c->missing = false;
        buf_clear(c->reply);
        buf_append_str(c->reply, "-" IS_STRING "\r\n");
    } else if (!c->missing) {
        buf_clear(c->reply);
        buf_append_slice(c->reply, buf_slice(&t->error));
    }
    return NULL;
}

void topics_release_txn(struct node *n, struct conn *c)
{
    struct buf *looked = &queue_conn(c)->txn_topics;
    for (size_t at = 0; at < looked->len; at += sizeof(struct topic_ref *)) {
        struct topic_ref *t;
        memcpy(&t, looked->ptr + at, sizeof t);
        topic_release(queue_doors(n), t);
    }
    buf_fini(looked);
}

/* Returns true unless the directory has answered that the name is free or belongs to a string. */
static bool lookup_failed(const struct topic_ref *t)
{
    enum error_word w;
    return !error_find(buf_slice(&t->error), &w) || (w != ERROR_NOTOPIC && w != ERROR_WRONGTYPE);
}

/* EXEC is begun anew when the row is there. What it has asked for is held until it has all: of two names that no topic has, each would else be forgotten while
 * the other one is asked for, without end. */
static struct topic_ref *topic_in_transaction(struct call *c, struct topic_ref *t, enum topic_want want)
{
    if (t->state == TOPIC_KNOWN) {
        return t;
    }
    if (t->state == TOPIC_MISSING && t->asked_ms >= c->began_ms && (want < WANT_OR_CREATE || t->asked_create)) {
        if (lookup_failed(t)) {
            transaction_abort(c->transaction, buf_slice(&t->error));
        }
        return answer_missing(c, t, want);
    }
    c->again = true;
    topic_hold(t);
    buf_append(&queue_conn(c->conn)->txn_topics, &t, sizeof t);
    conn_resume_with(c, t);
    topic_ask(c->n, t, want);
    return NULL;
}

bool arg_topic(struct call *c, slice_t name, enum topic_want want)
{
    bool may_be_long = name.len > LIMIT_KEY_BYTES && want < WANT_OR_CREATE;
    return arg_name(c, name, "the topic", may_be_long ? stored_key_limit(doors_limits(c->n), name) : LIMIT_KEY_BYTES);
}

struct topic_ref *call_topic(struct call *c, slice_t name, enum topic_want want)
{
    if (!arg_topic(c, name, want)) {
        return NULL;
    }
    struct topic_ref *t = call_topic_named(c, name);
    if (c->transaction != NULL) {
        return topic_in_transaction(c, t, want);
    }
    if (c->is_joined && (t->state != TOPIC_KNOWN || want == WANT_FRESH)) { /* It cannot keep its place while it waits for a row. */
        c->is_joined = false;
        c->conn->order.joins_left = 0;
        if (!call_alone(c)) {
            return NULL;
        }
    }
    if (t->state == TOPIC_KNOWN && want == WANT_FRESH && c->deferred == NULL) {
        struct request *r = topic_row_request(c->n, t, done_fresh);
        struct deferred_call *k = deferred_call_new(c);
        list_push_back(&queue_doors(c->n)->put_off_fresh, &k->call.link);
        r->arg2 = (uintptr_t)k;
        c->later = true;
        request_submit(c->n, r);
        return NULL;
    }
    if (t->state == TOPIC_KNOWN && !list_empty(&t->put_off)) { /* Another command has brought the row for which earlier calls still wait. */
        call_defer(c, t);
        return NULL;
    }
    if (t->state == TOPIC_KNOWN) {
        return t;
    }
    bool look = want < WANT_OR_CREATE;
    bool answered = t->state == TOPIC_MISSING && c->deferred != NULL && t->asked_ms >= c->deferred->since_ms && (look || t->asked_create);
    if (answered) {
        return answer_missing(c, t, want);
    }
    call_defer(c, t);
    topic_ask(c->n, t, want);
    return NULL;
}

uint32_t topic_partition_of(struct node *n, struct topic_ref *t, const slice_t *key, slice_t dedup)
{
    uint32_t partitions = t->config.partitions;
    if (partitions == 1) {
        return 0;
    }
    if (key != NULL || dedup.len > 0) {
        return partition_rings_find(&n->caches.rings, n->opt.virtual_nodes, partitions, key != NULL ? *key : dedup);
    }
    if (t->turn_no != n->turn_no) { /* those of one loop turn stay together: one batch, one entry */
        t->turn_no = n->turn_no;
        t->turn++;
    }
    return t->turn % partitions;
}

struct request *queue_request(struct node *n, uint32_t group, enum queue_op_kind kind, request_done_fn done)
{
    struct request *r = request_new(n, group, REQUEST_WRITE, false, done);
    struct queue_head h = {.kind = kind, .req = request_id_of(n, r), .low = request_low(n, group, false), .wall_ms = n->wall_ms};
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_put_head(&r->payload, &h);
    return r;
}

struct request *topics_request(struct node *n, enum topic_op_kind kind, request_done_fn done)
{
    struct request *r = request_new(n, topics_group(n), REQUEST_WRITE, false, done);
    buf_put_u8(&r->payload, SERVICE_TOPICS);
    topic_put_head(&r->payload, &(struct topic_head){.kind = kind, .req = request_id_of(n, r), .low = request_low(n, topics_group(n), false)});
    return r;
}

void queue_topics_fini(struct queue_doors *d)
{
    struct map_node *m;
    while ((m = map_first(&d->topics)) != NULL) {
        struct topic_ref *t = CONTAINER_OF(m, struct topic_ref, by_name);
        map_remove(&d->topics, m);
        parked_calls_free(&t->put_off);
        free(t->groups);
        buf_fini(&t->error);
        free(t);
    }
    parked_calls_free(&d->put_off);
    parked_calls_free(&d->put_off_fresh);
    map_fini(&d->topics);
    map_fini(&d->topics_by_id);
}
