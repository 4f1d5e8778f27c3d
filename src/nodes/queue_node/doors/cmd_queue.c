/* QUEUE.* commands on topics, messages and members. Settling and moving are cmd_queue_settle.c's, what only looks is cmd_queue_query.c's. */
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/keyspace/host/full_disk_admission.h"
#include "nodes/replicated/commands/service_commands.h"
#include "nodes/queue_node/doors/queue_consume.h"
#include "nodes/queue_node/doors/write_queue.h"
#include "nodes/queue_node/doors/queue_release.h"

#include "nodes/doors/auth/access_check.h"
#include "utils/compare.h"

bool arg_option(struct call *c, uint32_t i, slice_t *v)
{
    struct parser p = call_parser(c);
    return queue_parse_value(&p, i, v);
}

enum { BACKOFF_MAX_MS = 60000, BACKOFF_MAX_FACTOR = 8 };

/* The default of BACKOFFMAX lets the backoff double until the fifth delivery. */
static uint32_t default_backoff_max(uint32_t backoff_ms)
{
    return (uint32_t)min_u64(max_u64((uint64_t)backoff_ms * BACKOFF_MAX_FACTOR, BACKOFF_MAX_MS), LIMIT_TTL_MS);
}

/* Requires valid options, none of whose values can be the option's name. */
static bool names_option(const struct call *c, const char *option)
{
    for (uint32_t i = 2; i < c->argc; i++) {
        if (slice_ieq(c->argv[i], option)) {
            return true;
        }
    }
    return false;
}

/* BACKOFF must not exceed BACKOFFMAX. If the command names only one of them, the other yields. */
static bool reconcile_backoff(struct call *c, struct topic_config *o, bool is_new)
{
    bool conflicts = o->backoff_ms > o->backoff_ms_max;
    if (!names_option(c, "BACKOFFMAX")) {
        o->backoff_ms_max = is_new || conflicts ? default_backoff_max(o->backoff_ms) : o->backoff_ms_max;
    } else if (conflicts && !names_option(c, "BACKOFF")) {
        o->backoff_ms = o->backoff_ms_max;
    } else if (conflicts) {
        call_error(c, "ERR", "BACKOFFMAX is below BACKOFF: for a constant pause, give both the same value");
        return false;
    }
    return true;
}

static bool config_option(struct call *c, slice_t word, slice_t v, struct topic_config *o)
{
    if (slice_ieq(word, "PARTITIONS")) {
        return arg_u32(c, v, "PARTITIONS", 1, LIMIT_PARTITIONS, &o->partitions);
    }
    if (slice_ieq(word, "MAXDELIVER")) {
        return arg_u32(c, v, "MAXDELIVER", 0, 1000000, &o->max_deliver);
    }
    if (slice_ieq(word, "VISIBILITY")) {
        return arg_u64(c, v, "VISIBILITY", 10, LIMIT_TTL_MS, &o->visibility_ms);
    }
    if (slice_ieq(word, "RETENTION")) {
        return arg_u64(c, v, "RETENTION", 0, UINT64_MAX / 2, &o->retention_bytes);
    }
    if (slice_ieq(word, "MAXAGE")) {
        return arg_u64(c, v, "MAXAGE", 0, UINT64_MAX / 2, &o->max_age_ms);
    }
    if (slice_ieq(word, "BACKOFF")) {
        return arg_u32(c, v, "BACKOFF", 0, LIMIT_TTL_MS, &o->backoff_ms);
    }
    if (slice_ieq(word, "BACKOFFMAX")) {
        return arg_u32(c, v, "BACKOFFMAX", 0, LIMIT_TTL_MS, &o->backoff_ms_max);
    }
    if (slice_ieq(word, "ORDERED")) {
        o->ordered = slice_ieq(v, "key");
        if (!o->ordered && !slice_ieq(v, "none")) {
            call_error(c, "ERR", "ORDERED must be key or none");
            return false;
        }
        return true;
    }
    if (slice_ieq(word, "REPLICAS")) {
        uint64_t x;
        uint32_t has = replication_factor_of(c->n);
        if (!arg_u64(c, v, "REPLICAS", 1, 15, &x)) {
            return false;
        }
        if (x > has) {
            call_error(c, "ERR", "REPLICAS %llu: this cluster keeps %u copies of everything (REPLICATION_FACTOR)", (unsigned long long)x, has);
            return false;
        }
        return true;
    }
    if (slice_ieq(word, "DLQ")) {
        call_error(c, "ERR", "DLQ: dead letters stay in their topic, with count and reason; QUEUE.DLQ topic GROUP group lists them");
        return false;
    }
    return arg_unknown(c, word);
}

static bool placement_option(struct call *c, enum topic_placement wanted, enum topic_placement *placement)
{
    if (*placement != TOPIC_DEFAULT_PLACEMENT && *placement != wanted) {
        call_error(c, "ERR", "SPREAD and COLOCATE exclude each other: give only one of them");
        return false;
    }
    *placement = wanted;
    return true;
}

static bool config_options(struct call *c, bool is_new, struct topic_config *o, enum topic_placement *placement)
{
    for (uint32_t i = 2; i < c->argc; i++) {
        slice_t word = c->argv[i], v;
        bool valid = slice_ieq(word, "SPREAD")     ? placement_option(c, TOPIC_SPREAD, placement)
                     : slice_ieq(word, "COLOCATE") ? placement_option(c, TOPIC_COLOCATE, placement)
                                                   : arg_option(c, i++, &v) && config_option(c, word, v, o);
        if (!valid) {
            return false;
        }
    }
    return reconcile_backoff(c, o, is_new);
}

enum { PART_OF_GROUP_0 = UINT32_MAX, PART_OF_KEYS = UINT32_MAX - 1, PART_OF_EXISTING = UINT32_MAX - 2 };

static bool refused_by_group_0(struct multi *m, slice_t reply)
{
    if (reply.ptr[0] == TOPIC_DONE) {
        return false;
    }
    multi_fail_code(m, reply.ptr[0], buf_slice(&m->name));
    return true;
}

/* Sends the directory the operation in m->side. */
static void send_change(struct multi *m, enum topic_op_kind kind)
{
    struct request *r = multi_topic_op(m, kind);
    r->arg2 = PART_OF_GROUP_0;
    buf_append_slice(&r->payload, buf_slice(&m->side));
    request_submit(m->n, r);
}

/* Returns the other BACKOFFMAX that an existing topic may have for a creation to succeed, or 0. A topic in old data
 * may have the former default, which did not grow with BACKOFF, and suits a command that omits the option. */
static uint32_t equivalent_backoff_max(const struct call *c, const struct topic_config *o)
{
    uint32_t before = (uint32_t)max_u64(o->backoff_ms, BACKOFF_MAX_MS);
    return names_option(c, "BACKOFFMAX") || before == o->backoff_ms_max ? 0 : before;
}

/* Repeats the creation in m->side once, with the equivalent BACKOFFMAX in m->args[1]. Returns false if it sends nothing. */
static bool retry_with_other_backoff_max(struct multi *m)
{
    struct reader request = reader_of(buf_slice(&m->side));
    struct topic_config config;
    (void)reader_bytes(&request);
    (void)reader_u8(&request);
    size_t before = m->side.len - reader_left(&request);
    if (m->args[1] == 0 || !topic_get_config(&request, &config)) {
        return false;
    }
    config.backoff_ms_max = (uint32_t)m->args[1];
    m->args[1] = 0;
    struct request *r = multi_topic_op(m, TOPIC_OP_CREATE);
    r->arg2 = PART_OF_GROUP_0;
    buf_append(&r->payload, m->side.ptr, before);
    topic_put_config(&r->payload, &config);
    buf_append(&r->payload, request.p, reader_left(&request));
    request_submit(m->n, r);
    return true;
}

/* Replaces the TOPICEXISTS in m->out with one that names the first option that differs. `reply` answers QQ_TOPIC. */
static void name_difference(struct multi *m, slice_t reply)
{
    uint32_t groups[LIMIT_PARTITIONS];
    struct reader existing = reader_of(reply), request = reader_of(buf_slice(&m->side));
    struct topic_row row;
    struct topic_config wanted;
    slice_t name = reader_bytes(&request);
    (void)reader_u8(&request); /* This is topic_create's `maybe`. */
    if (reader_u8(&existing) != TOPIC_DONE || !topic_get_row(&existing, &row, groups) || !topic_get_config(&request, &wanted)) {
        return;
    }
    const struct topic_config *a = &row.config, *b = &wanted;
    const struct {
        const char *name;
        unsigned long long actual, wanted;
    } options[] = {{"PARTITIONS", a->partitions, b->partitions}, {"ORDERED", a->ordered, b->ordered},
                   {"MAXDELIVER", a->max_deliver, b->max_deliver}, {"VISIBILITY", a->visibility_ms, b->visibility_ms},
                   {"RETENTION", a->retention_bytes, b->retention_bytes}, {"MAXAGE", a->max_age_ms, b->max_age_ms},
                   {"BACKOFF", a->backoff_ms, b->backoff_ms}, {"BACKOFFMAX", a->backoff_ms_max, b->backoff_ms_max}};
    for (size_t i = 0; i < sizeof options / sizeof *options; i++) {
        if (options[i].actual != options[i].wanted) {
            buf_clear(&m->out);
            resp_error(&m->out, "TOPICEXISTS",
                       "topic '%.*s' exists with other options: %s is %llu, not %llu. Other PARTITIONS or ORDERED need "
                       "another topic; QUEUE.ALTER changes the rest",
                       (int)(name.len < LIMIT_ERROR_ECHO_BYTES ? name.len : LIMIT_ERROR_ECHO_BYTES),
                       (const char *)name.ptr, options[i].name, options[i].actual, options[i].wanted);
            return;
        }
    }
    if (reader_left(&request) > 0) {
        buf_clear(&m->out);
        resp_error(&m->out, "TOPICEXISTS", "topic '%.*s' exists with other options: it is %s. Partitions never move, so create another topic",
                   (int)(name.len < LIMIT_ERROR_ECHO_BYTES ? name.len : LIMIT_ERROR_ECHO_BYTES), (const char *)name.ptr,
                   reader_u8(&request) == TOPIC_SPREAD ? "colocated, not spread" : "spread, not colocated");
    }
}

/* CREATE and ALTER: the topic's groups hear of it before the answer, so that what is done next finds it there. One that does not answer
 * is told by the leader of group 0 later. */
static void topic_changed(struct multi *m, uint32_t part, slice_t reply)
{
    m->sum += part == node_stream_group(m->n, buf_slice(&m->name));
    if (part == PART_OF_KEYS && reply.ptr[0] == TOPIC_DONE) {
        multi_fail(m, SLICE_LIT("-TOPICEXISTS a stream has this name: choose another name for the topic, or delete the stream with DEL\r\n"));
    } else if (part == PART_OF_KEYS || (part == PART_OF_GROUP_0 && reply.ptr[0] == TOPIC_DROPPING)) {
        m->sees_missing = false;
        send_change(m, TOPIC_OP_CREATE);
    } else if (part == PART_OF_EXISTING) {
        name_difference(m, reply);
    } else if (part == PART_OF_GROUP_0 && reply.ptr[0] == TOPIC_EXISTS) {
        if (retry_with_other_backoff_max(m)) {
            return;
        }
        struct queue_query q = {.kind = QQ_TOPIC, .name = buf_slice(&m->name)};
        topic_code_error(&m->out, TOPIC_EXISTS, q.name);
        m->keep_errors = true; /* The refusal stands even if the options cannot be read. */
        request_submit(m->n, multi_query(m, topics_group(m->n), PART_OF_EXISTING, &q));
        return;
    }
    if (part != PART_OF_GROUP_0 || refused_by_group_0(m, reply)) {
        return;
    }
    struct topic_ref *t = m->topic;
    topic_take_row(m->n, t, reply);
    m->keep_errors = true;
    struct reader rest = reader_of(slice_of(reply.ptr + 1, reply.len - 1));
    uint32_t groups[LIMIT_PARTITIONS];
    struct topic_row row;
    bool changed, is_current = topic_get_changed_row(&rest, &row, groups, &changed) && t->state == TOPIC_KNOWN && t->id == row.id;
    for (uint32_t g = 0; is_current && groups_need_notify(m->n) && g < m->n->opt.groups; g++) {
        if (topic_has_group(t, g)) {
            struct request *r = multi_op(m, g, QUEUE_OP_OPEN, g);
            queue_put_row_open(&r->payload, &row, g);
            request_submit(m->n, r);
        }
    }
}

static void end_ok(struct multi *m, struct buf *reply)
{
    (void)m;
    resp_simple(reply, "OK");
}

/* Until the group of the name knows the topic, XADD would create a stream of that name there. */
static void end_created(struct multi *m, struct buf *reply)
{
    if (m->out.len > 0) {
        buf_append_slice(reply, buf_slice(&m->out));
    } else if (m->stale > 0 && m->sum == 0 && !topics_exclude_streams(m->n)) {
        resp_error(reply, "UNCERTAIN", "the topic is created, but the group of its name has not confirmed it: send the command again");
    } else {
        resp_simple(reply, "OK");
    }
}

static void change_topic(struct call *c, struct topic_ref *t, enum topic_op_kind kind, const struct topic_config *config, enum topic_placement placement)
{
    struct multi *m = multi_new(c, t, topic_changed, kind == TOPIC_OP_CREATE ? end_created : end_ok);
    buf_append_slice(&m->name, c->argv[1]);
    topic_put_create(&m->side, &(struct topic_create){.name = c->argv[1], .config = *config, .placement = placement});
    if (kind == TOPIC_OP_CREATE && !topics_exclude_streams(c->n)) { /* A stream may have the name. */
        struct queue_query q = {.kind = QQ_STREAM, .name = c->argv[1]};
        m->sees_missing = true;
        request_submit(c->n, multi_query(m, node_stream_group(c->n, q.name), PART_OF_KEYS, &q));
    } else {
        send_change(m, kind);
    }
    m->args[1] = kind == TOPIC_OP_CREATE ? equivalent_backoff_max(c, config) : 0;
    multi_begin(m);
}

static void stream_managed(struct multi *m, uint32_t part, slice_t reply)
{
    (void)part, (void)reply;
    topic_invalidate(m->topic, m->topic_id);
}

/* Changes the options of a stream that belongs to a key, or deletes it if `config` is NULL. */
static void manage_stream(struct call *c, struct topic_ref *t, const struct topic_config *config)
{
    if (config != NULL && (config->partitions != 1 || config->ordered)) {
        topic_code_error(c->reply, TOPIC_BAD_CHANGE, topic_name(t));
        return;
    }
    struct multi *m = multi_new(c, t, stream_managed, end_ok);
    struct request *r = multi_op(m, t->groups[0], QUEUE_OP_MANAGE_STREAM, 0);
    buf_put_u64(&r->payload, t->id);
    if (config != NULL) {
        topic_put_config(&r->payload, config);
    }
    request_submit(c->n, r);
    multi_begin(m);
}

static void handle_queue_create(struct call *c)
{
    struct topic_config config = topic_defaults(c->n);
    enum topic_placement placement = TOPIC_DEFAULT_PLACEMENT;
    if (arg_name(c, c->argv[1], "the topic", LIMIT_KEY_BYTES) && config_options(c, true, &config, &placement)) {
        change_topic(c, topic_named(c->n, c->argv[1]), TOPIC_OP_CREATE, &config, placement);
    }
}

static void handle_queue_alter(struct call *c)
{
    struct topic_ref *t = call_topic(c, c->argv[1], WANT_FRESH);
    if (t != NULL) {
        struct topic_config config = t->config;
        enum topic_placement placement = TOPIC_DEFAULT_PLACEMENT;
        if (config_options(c, false, &config, &placement)) {
            topic_is_key(t) ? manage_stream(c, t, &config) : change_topic(c, t, TOPIC_OP_ALTER, &config, placement);
        }
    }
}

/* Group 0 has let go of the name: now its groups drop what they have, before the answer, so that no door whose row is old can store a
 * message that is dropped behind its acknowledgement. A group that does not answer is asked again by the leader of group 0. */
static void deleted(struct multi *m, uint32_t part, slice_t reply)
{
    if (part != PART_OF_GROUP_0 || refused_by_group_0(m, reply)) {
        return;
    }
    if (m->topic->state == TOPIC_KNOWN && m->topic->id == m->args[0]) {
        m->topic->state = TOPIC_NOT_ASKED;
    }
    m->keep_errors = true;
    for (uint32_t g = 0; groups_need_notify(m->n) && g < m->n->opt.groups; g++) {
        if (m->parts_asked[g / 64] >> (g % 64) & 1) {
            struct request *r = multi_op(m, g, QUEUE_OP_DROP, g);
            queue_put_drop(&r->payload, m->args[0]);
            request_submit(m->n, r);
        }
    }
}

static void end_deleted(struct multi *m, struct buf *reply)
{
    if (m->stale > 0) {
        resp_error(reply, "UNCERTAIN", "the topic is deleted, but %llu of its groups have not confirmed yet that its messages are: they are asked again",
                   (unsigned long long)m->stale);
    } else {
        resp_simple(reply, "OK");
    }
}

static void handle_queue_delete(struct call *c)
{
    uint64_t id = 0;
    if (c->argc > 2 && (c->argc != 4 || !slice_ieq(c->argv[2], "ID"))) {
        call_error(c, "ERR", "syntax error: %s %s", c->cmd->name, c->cmd->syntax);
        return;
    }
    bool valid = c->argc == 2 || (arg_u64(c, c->argv[3], "ID", 1, UINT64_MAX, &id) && arg_needs_version(c, "ID", FEATURE_CHECKED_REMOVALS));
    struct topic_ref *t = valid ? call_topic(c, c->argv[1], WANT_FRESH) : NULL;
    if (t == NULL) {
        return;
    }
    if (id != 0 && id != t->id) {
        call_error(c, "STALE", "the topic was deleted and created again, and has another ID now: nothing was done");
        return;
    }
    if (topic_is_key(t)) {
        manage_stream(c, t, NULL);
        return;
    }
    struct multi *m = multi_new(c, t, deleted, end_deleted);
    struct request *r = multi_topic_op(m, TOPIC_OP_DELETE);
    r->arg2 = PART_OF_GROUP_0;
    m->args[0] = t->id;
    buf_append_slice(&m->name, topic_name(t));
    for (uint32_t p = 0; p < t->config.partitions; p++) {
        m->parts_asked[t->groups[p] / 64] |= 1ull << (t->groups[p] % 64);
    }
    topic_put_delete(&r->payload, topic_name(t));
    if (id != 0) {
        buf_put_u64(&r->payload, id);
    }
    request_submit(c->n, r);
    multi_begin(m);
}

static bool publish_options(struct call *c, uint32_t from, struct publish_options *o)
{
    struct parser p = call_parser(c);
    return queue_parse_publish(&p, from, o);
}

static void publish_one(struct call *c, struct topic_ref *t, slice_t payload, const struct publish_options *o, struct gather *all, uint32_t at)
{
    struct publish_item it = publish_item_of(payload, o, c->n->wall_ms, &queue_doors(c->n)->body);
    it.user = o->id.len > 0 || o->has_job ? access_id_user(c) : 0;
    it.partition = topic_partition_of(c->n, t, o->has_key ? &o->key : NULL, o->id);
    publish_add(c, t, &it, all, at);
}

static void handle_queue_publish(struct call *c)
{
    struct publish_options o;
    if (!publish_options(c, 3, &o)) {
        return;
    }
    struct topic_ref *t = call_topic(c, c->argv[1], WANT_OR_CREATE);
    if (t != NULL && (c->n->disk_sharing.refused == 0 || !disk_refuses_early(c))) {
        publish_one(c, t, c->argv[2], &o, NULL, 0);
        if (c->is_joined) {
            write_batches_submit(c->n, c);
        }
    }
}

static void handle_queue_publishbatch(struct call *c)
{
    uint64_t count;
    struct publish_options o;
    if (!arg_u64(c, c->argv[2], "the number of payloads", 1, LIMIT_BATCH_MESSAGES, &count)) {
        return;
    }
    if (c->argc < 3 + count) {
        call_error(c, "ERR", "the number of payloads is %llu but fewer follow", (unsigned long long)count);
        return;
    }
    if (!publish_options(c, 3 + (uint32_t)count, &o)) {
        return;
    }
    if (o.has_job && (o.job.unique.key != 0 || o.job.after.key != 0)) {
        call_error(c, "ERR", "syntax error: UNIQUE and AFTER belong to one message, so use QUEUE.PUBLISH");
        return;
    }
    slice_t batch_id = o.id;
    if (batch_id.len > 0 && !arg_name(c, batch_id, "the ID of a batch", LIMIT_BATCH_ID_BYTES)) {
        return;
    }
    struct topic_ref *t = publish_headers_fit(c, o.headers, o.n_headers, count) ? call_topic(c, c->argv[1], WANT_OR_CREATE) : NULL;
    if (t == NULL) {
        return;
    }
    struct gather *all = publish_array_new(c, (uint32_t)count);
    for (uint32_t i = 0; i < count; i++) {
        char id[LIMIT_IDEM_BYTES];
        if (batch_id.len > 0) {
            memcpy(id, batch_id.ptr, batch_id.len);
            o.id = slice_of(id, batch_id.len + (size_t)snprintf(id + batch_id.len, sizeof id - batch_id.len, "/%u", i));
        }
        publish_one(c, t, c->argv[3 + i], &o, all, i);
    }
    if (c->is_joined) {
        write_batches_submit(c->n, c);
    }
    gather_go(c->n, all);
}

/* Messages with options of their own: topic, how many, then of each the payload, the number of its options' words and these. No client of
 * RESP sends it: a pipeline of QUEUE.PUBLISH is the same there. */
static void publish_many(struct call *c)
{
    uint64_t count, words;
    struct publish_options o;
    uint32_t at = 3;
    struct topic_ref *t = call_topic(c, c->argv[1], WANT_OR_CREATE);
    if (t == NULL || !arg_u64(c, c->argv[2], "the number of messages", 1, UINT32_MAX, &count)) {
        return;
    }
    uint32_t whole = c->argc;
    for (uint64_t i = 0; i < count; i++, at += 2 + (uint32_t)words) {
        syn_assert(at + 1 < whole);
        if (!arg_u64(c, c->argv[at + 1], "the number of words", 0, whole - at - 2, &words)) {
            return;
        }
        c->argc = at + 2 + (uint32_t)words;
        bool ok = publish_options(c, at + 2, &o);
        c->argc = whole;
        if (!ok) {
            return;
        }
    }
    struct gather *all = publish_array_new(c, (uint32_t)count);
    at = 3;
    for (uint32_t i = 0; i < count; i++, at += 2 + (uint32_t)words) {
        arg_u64(c, c->argv[at + 1], "the number of words", 0, whole, &words);
        c->argc = at + 2 + (uint32_t)words;
        publish_options(c, at + 2, &o);
        c->argc = whole;
        publish_one(c, t, c->argv[at], &o, all, i);
    }
    gather_go(c->n, all);
}

const struct command queue_publish_many = {
    .name = "QUEUE.PUBLISH", .flags = CMD_WRITE, .fn = publish_many, .group = "queue", .names = {{.kind = NAME_STREAM, .first = 1, .reply_names = REPLY_NAMES_STRINGS}, {.kind = NAME_RESOURCE, .first = 3, .per_message = true, .keyword = "FENCE", .options = PUBLISH_VALUES}}};

/* GROUP g at the place where every command but PUBLISH has it. */
bool arg_group(struct call *c, uint32_t at, slice_t *group)
{
    struct parser p = call_parser(c);
    return queue_parse_group(&p, at, group);
}

struct local_member_options { slice_t group, consumer; uint64_t ttl_ms, max_poll_ms; bool shared; struct consume_options o; };

static bool local_member_option(struct call *c, uint32_t i, struct local_member_options *m, bool consume)
{
    slice_t word = c->argv[i], v;
    if (!arg_option(c, i, &v)) {
        return false;
    }
    if (slice_ieq(word, "GROUP")) {
        m->group = v;
        return arg_name(c, v, "GROUP", LIMIT_CONSUMER_BYTES);
    }
    if (slice_ieq(word, "CONSUMER")) {
        m->consumer = v;
        return arg_name(c, v, "CONSUMER", LIMIT_CONSUMER_BYTES);
    }
    if (!consume && slice_ieq(word, "TTL")) {
        return arg_u64(c, v, "TTL", 100, LIMIT_TTL_MS, &m->ttl_ms);
    }
    if (slice_ieq(word, "MAXPOLL")) {
        return arg_u64(c, v, "MAXPOLL", 100, LIMIT_TTL_MS, &m->max_poll_ms);
    }
    if (consume && slice_ieq(word, "COUNT")) {
        return arg_u32(c, v, "COUNT", 1, LIMIT_CLAIM_MESSAGES, &m->o.count);
    }
    if (consume && slice_ieq(word, "BLOCK")) {
        m->o.block = true;
        return arg_u64(c, v, "BLOCK", 0, LIMIT_TTL_MS, &m->o.block_ms);
    }
    if (consume && slice_ieq(word, "VISIBILITY")) {
        return arg_u64(c, v, "VISIBILITY", 10, LIMIT_TTL_MS, &m->o.visibility_ms);
    }
    return arg_unknown(c, word);
}

static bool local_member_options(struct call *c, struct local_member_options *m, uint32_t end, bool consume)
{
    *m = (struct local_member_options){.o = {.count = 1}};
    for (uint32_t i = 2; i < end; i++) {
        if (slice_ieq(c->argv[i], "SHARED")) {
            m->shared = true;
        } else if (consume && slice_ieq(c->argv[i], "PREVIOUS")) {
            m->o.shows_previous = true;
        } else if (!local_member_option(c, i++, m, consume)) {
            return false;
        }
    }
    if (m->group.len == 0 || m->consumer.len == 0) {
        call_error(c, "ERR", "syntax error: GROUP and CONSUMER must be given");
        return false;
    }
    return true;
}

/* Returns the member that a command names, with the TTL and MAXPOLL that the command gives it, if any. */
static struct local_member *member_of(struct node *n, struct topic_ref *t, const struct local_member_options *o)
{
    struct local_member *member = topic_is_key(t) ? local_member_of_stream(n, t, o->group, o->consumer) : local_member_get(n, t, o->group, o->consumer, o->shared);
    member->ttl_ms = o->ttl_ms > 0 ? o->ttl_ms : member->ttl_ms;
    member->max_poll_ms = o->max_poll_ms > 0 ? o->max_poll_ms : member->max_poll_ms;
    return member;
}

static void handle_queue_consume(struct call *c)
{
    struct local_member_options m;
    if (!local_member_options(c, &m, c->argc, true)) {
        return;
    }
    if (m.o.block) {
        call_may_block(c, BLOCKED_WAITING);
    } else if (consume_repeat(c)) {
        return;
    }
    /* Such a worker also waits for a message that its last acknowledgement unblocks, so it may ask at once. */
    c->overlaps_settlements = m.o.block && m.shared;
    if (!call_take_turn(c, false)) {
        return;
    }
    struct topic_ref *t = call_topic(c, c->argv[1], c->deferred != NULL && c->deferred->topic_gone ? WANT_TOPIC : WANT_OR_CREATE); /* who deletes it need not end its consumers first */
    struct local_member *member = t != NULL ? member_of(c->n, t, &m) : NULL;
    /* A member without partitions sends no claim, so only the directory can tell it that its topic was replaced. */
    if (member != NULL && (!member->joined || member->n_parts > 0 || call_topic(c, c->argv[1], WANT_FRESH) != NULL)) {
        consume_begin(c, member, &m.o);
    }
}

static void handle_queue_join(struct call *c)
{
    struct local_member_options o;
    if (!local_member_options(c, &o, c->argc, false)) {
        return;
    }
    struct topic_ref *t = call_topic(c, c->argv[1], WANT_OR_CREATE);
    if (t == NULL) {
        return;
    }
    struct local_member *member = member_of(c->n, t, &o);
    if (member->stream) { /* All consumers of a stream share its partition. */
        buf_append_str(c->reply, "%2\r\n$10\r\ngeneration\r\n:1\r\n$10\r\npartitions\r\n*1\r\n:0\r\n");
        return;
    }
    consume_begin(c, member, &(struct consume_options){.view = VIEW_JOIN});
}

/* What it has in flight is available at once, in every group of the topic. */
static void left(struct multi *m, uint32_t part, slice_t reply)
{
    if (part == PART_OF_RELEASE) {
        return;
    }
    if (reply.ptr[0] != TOPIC_DONE && reply.ptr[0] != TOPIC_NO_MEMBER) {
        multi_fail_code(m, reply.ptr[0], topic_name(m->topic));
        return;
    }
    m->sum = reply.ptr[0] == TOPIC_DONE;
}

static void handle_queue_leave(struct call *c)
{
    struct local_member_options o;
    struct topic_ref *t = local_member_options(c, &o, LEAVE_KEEP_AT, false) && release_check_arguments(c) ? call_topic(c, c->argv[1], WANT_TOPIC) : NULL;
    if (t == NULL) {
        return;
    }
    struct node *n = c->n;
    bool was_here = false;
    for (int shared = 0; shared < 2; shared++) {
        struct local_member *member = local_member_find(n, t, o.group, o.consumer, shared);
        if (member != NULL) {
            was_here = true;
            local_member_left(n, member);
        }
    }
    struct multi *m = multi_new(c, t, left, multi_reply_sum);
    if (topic_is_key(t)) {
        m->sum = was_here;
    } else {
        struct request *r = multi_topic_op(m, TOPIC_OP_LEAVE);
        topic_put_member(&r->payload, &(struct topic_member){.topic = t->id, .group = o.group, .consumer = o.consumer});
        request_submit(n, r);
    }
    release_submit(c, m, o.group, o.consumer);
    multi_begin(m);
}

static const struct command ROWS[] = {
    {"QUEUE.CREATE", -2, CMD_WRITE | CMD_METRIC(QUEUE_CHANGE), handle_queue_create, "queue", "Creates a topic. Repeating the command with the same options changes nothing. REPLICAS is only checked, because every topic has REPLICATION_FACTOR replicas.",
     "topic [PARTITIONS count] [REPLICAS count] [MAXDELIVER count] [VISIBILITY milliseconds] [RETENTION bytes] [MAXAGE milliseconds] "
     "[BACKOFF milliseconds] [BACKOFFMAX milliseconds] [ORDERED <key | none>] [SPREAD | COLOCATE]",
     "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.ALTER", -4, CMD_WRITE | CMD_REPLY_AUDITED | CMD_METRIC(QUEUE_CHANGE), handle_queue_alter, "queue", "Changes a topic's options, except PARTITIONS and ORDERED. SPREAD or COLOCATE only checks that it has this placement.",
     "topic [REPLICAS count] [MAXDELIVER count] [VISIBILITY milliseconds] [RETENTION bytes] [MAXAGE milliseconds] [BACKOFF milliseconds] "
     "[BACKOFFMAX milliseconds] [SPREAD | COLOCATE]",
     "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.DELETE", -2, CMD_WRITE | CMD_REPLY_AUDITED | CMD_METRIC(QUEUE_CHANGE), handle_queue_delete, "queue", "Deletes a topic with all its messages and consumer groups. With ID, it fails with STALE unless QUEUE.INFO shows this id.", "topic [ID id]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.PUBLISH", -3, CMD_WRITE | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_METRIC(PUBLISH), handle_queue_publish, "queue",
     "Publishes a message, and returns topic:partition:offset once a majority of the replicas has it on disk. Creates the topic if it does not exist. With NX, a repeated ID fails with DUPLICATE.",
     "topic payload [KEY key] [IDEM call] [ID id] [NX [NONCE nonce]] [DELAY milliseconds] [PRIORITY priority] [HEADER name value [HEADER name value ...]] [FENCE resource token] [OUTCOME milliseconds] [GROUP group] [UNIQUE name] [BATCH name] [AFTER name count]", "0.2.0", FEATURE_ENGINE, NAMES(0, 0, 0, {.kind = NAME_STREAM, .first = 1, .reply_names = REPLY_NAMES_STRINGS}, {.kind = NAME_RESOURCE, .first = 3, .keyword = "FENCE", .options = PUBLISH_VALUES}), queue_publish_command, TRAIT_SCRIPTS_ONLY, .may_join = topic_may_join},
    {"QUEUE.PUBLISHBATCH", -4, CMD_WRITE | CMD_MANY_ARGS | CMD_TXN_OK | CMD_SELF_ORDERED | CMD_METRIC(PUBLISH), handle_queue_publishbatch, "queue", "Publishes several messages, and returns a result for each. With ID, the messages get the IDs id/0, id/1 and so on, so that the command is safe to repeat.",
     "topic numpayloads payload [payload ...] [KEY key] [IDEM call] [ID id] [NX [NONCE nonce]] [DELAY milliseconds] [PRIORITY priority] [HEADER name value [HEADER name value ...]] [FENCE resource token] [OUTCOME milliseconds] [GROUP group] [BATCH name]", "0.2.0", FEATURE_ENGINE, NAMES(0, 0, 0, {.kind = NAME_STREAM, .first = 1, .reply_names = REPLY_NAMES_STRINGS}, {.kind = NAME_RESOURCE, .first = 2, .has_count = true, .keyword = "FENCE", .options = PUBLISH_VALUES}), .expansion = publishbatch_expansion, .may_join = topic_may_join},
    {"QUEUE.CONSUME", -6, CMD_WRITE | CMD_BIG_REPLY | CMD_BLOCKING | CMD_METRIC(CONSUME), handle_queue_consume, "queue",
     "Delivers messages to a consumer, which joins its consumer group automatically. A message is delivered again unless it is acknowledged in time. With SHARED, any idle consumer gets the next message, instead of each having its own partitions.",
     "topic GROUP group CONSUMER consumer [COUNT count] [BLOCK milliseconds] [VISIBILITY milliseconds] [MAXPOLL milliseconds] [SHARED] [PREVIOUS]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1, .reply_names = "id"), .traits = TRAIT_TAKES_TURN},
    {"QUEUE.JOIN", -6, CMD_WRITE | CMD_METRIC(QUEUE_CHANGE), handle_queue_join, "queue", "Adds a consumer to its consumer group, and returns the partitions assigned to it.",
     "topic GROUP group CONSUMER consumer [TTL milliseconds] [MAXPOLL milliseconds] [SHARED]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
    {"QUEUE.LEAVE", -6, CMD_WRITE | CMD_MANY_ARGS | CMD_METRIC(QUEUE_CHANGE), handle_queue_leave, "queue", "Removes a consumer from its consumer group. Its unacknowledged messages become available at once, except those that KEEP lists.",
     "topic GROUP group CONSUMER consumer [KEEP [receipt [receipt ...]]]", "0.2.0", FEATURE_ENGINE, HIDDEN_NAMES(NAME_STREAM, 1, 1, 1)},
};
const struct command_table cmd_queue_rows = COMMAND_TABLE(ROWS);
