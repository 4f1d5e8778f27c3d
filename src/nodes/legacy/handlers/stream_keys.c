/* Implements the generic key commands, such as DEL, EXPIRE and RENAME, for streams (other_types.h;
 * docs/internals/queue.md, "Streams without the engine").
 *
 * The group that has the stream's partition decides whether the stream exists. The topic directory is contacted only if
 * it does. */
#include "nodes/queue_node/doors/queue_door.h"

#include "nodes/legacy/handlers/other_types.h"
#include "nodes/legacy/handlers/stream_queries.h"
#include "nodes/legacy/replay/queue_keys.h"
#include "nodes/legacy/replay/topics_keys.h"
#include "utils/number.h"

enum { /* of key_call.priv */
       TOPIC,
       BYTES,
       INSTEAD, /* the stream that a rename may replace */
};

/* The bits of key_command.variant. */
enum { IN_MS = 1, IN_UNIX_TIME = 2, ONLY_NEW = 4 };

static struct key_call *call_of(const struct request *r)
{
    return (struct key_call *)(uintptr_t)r->arg;
}

static void answer_int(struct node *n, struct key_call *k, int64_t v)
{
    struct buf b = {0};
    resp_int(&b, v);
    k->done(n, k, buf_slice(&b));
    buf_fini(&b);
}

/* A `done` of each step begins with this. True: there is an answer to go on with. */
static bool heard(struct node *n, struct key_call *k, struct reply a)
{
    if (a.kind != REPLY_RESULT) {
        k->done(n, k, a.bytes);
        return false;
    }
    return true;
}

/* The directory has done it, and tells the stream's group until it has heard. */
static void answer_half_done(struct node *n, struct key_call *k)
{
    k->done(n, k,
            SLICE_LIT("-UNCERTAIN the change was made, but the stream's group has not confirmed it: others may see the "
                      "earlier state\r\n"));
}

static void submit(struct node *n, struct request *r, struct key_call *k)
{
    r->arg = (uintptr_t)k;
    request_submit(n, r);
}

static void query(struct node *n, struct key_call *k, uint32_t group, const struct queue_query *q, request_done_fn done)
{
    struct request *r = request_new(n, group, REQUEST_READ, false, done);
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, q);
    submit(n, r, k);
}

static void ask_for_key(struct node *n, struct key_call *k, slice_t name, request_done_fn done)
{
    query(n, k, node_stream_group(n, name), &(struct queue_query){.kind = QQ_KEY, .name = name}, done);
}

/* --- EXISTS, TYPE, OBJECT, MEMORY */

static void exists(struct node *n, struct key_call *k)
{
    answer_int(n, k, 1);
}

static void type(struct node *n, struct key_call *k)
{
    k->done(n, k, SLICE_LIT("+stream\r\n"));
}

static void object(struct node *n, struct key_call *k)
{
    if (slice_ieq(k->argv[1], "ENCODING")) {
        k->done(n, k, SLICE_LIT("$6\r\nstream\r\n"));
    } else {
        answer_int(n, k, slice_ieq(k->argv[1], "REFCOUNT"));
    }
}

static void memory(struct node *n, struct key_call *k)
{
    answer_int(n, k, (int64_t)(k->priv[BYTES] + k->key.len));
}

/* --- DEL */

static void dropped(struct node *n, struct request *r, struct reply a)
{
    struct key_call *k = call_of(r);
    if (a.kind == REPLY_RESULT) {
        answer_int(n, k, 1);
    } else {
        answer_half_done(n, k);
    }
}

/* The directory has ended it for this command: whoever asks next must not find its partition. */
static void drop(struct node *n, struct key_call *k)
{
    struct topic_ref *t = topic_by_id(n, k->priv[TOPIC]);
    if (t != NULL) {
        topic_invalidate(t, k->priv[TOPIC]);
    }
    if (!groups_need_notify(n)) {
        answer_int(n, k, 1);
        return;
    }
    struct request *r = queue_request(n, node_stream_group(n, k->key), QUEUE_OP_DROP, dropped);
    queue_put_drop(&r->payload, k->priv[TOPIC]);
    submit(n, r, k);
}

static void ended(struct node *n, struct request *r, struct reply a)
{
    struct key_call *k = call_of(r);
    if (heard(n, k, a)) {
        struct reader in = reader_of(a.bytes);
        if (reader_u8(&in) == TOPIC_DONE && reader_u32(&in) > 0) {
            drop(n, k);
        } else {
            k->retry(n, k);
        }
    }
}

static void del(struct node *n, struct key_call *k)
{
    struct request *r = topics_request(n, TOPIC_OP_END, ended);
    topic_put_end(&r->payload, &k->priv[TOPIC], 1);
    submit(n, r, k);
}

/* --- TTL and EXPIRE, and their like */

static void expiry_known(struct node *n, struct request *r, struct reply a)
{
    struct key_call *k = call_of(r);
    if (!heard(n, k, a)) {
        return;
    }
    struct reader in = reader_of(a.bytes);
    reader_u8(&in);
    uint8_t has = reader_u8(&in);
    uint64_t left_ms = reader_u64(&in), unix_ms = reader_u64(&in);
    uint64_t v = k->command->variant & IN_UNIX_TIME ? unix_ms : left_ms;
    if (has == EXPIRY_NO_STREAM) {
        k->retry(n, k);
        return;
    }
    answer_int(n, k, has == EXPIRY_NEVER ? -1 : (int64_t)(k->command->variant & IN_MS ? v : (v + 500) / 1000));
}

static void ttl(struct node *n, struct key_call *k)
{
    query(n, k, topics_group(n), &(struct queue_query){.kind = QQ_EXPIRY, .topic = k->priv[TOPIC]}, expiry_known);
}

static void expire_done(struct node *n, struct request *r, struct reply a)
{
    struct key_call *k = call_of(r);
    if (!heard(n, k, a)) {
        return;
    }
    struct reader in = reader_of(a.bytes);
    uint8_t code = reader_u8(&in), what = code == TOPIC_DONE ? reader_u8(&in) : EXPIRE_REFUSED;
    if (what == EXPIRE_GONE) {
        drop(n, k);
    } else if (what == EXPIRE_NONE) {
        k->retry(n, k);
    } else {
        answer_int(n, k, what == EXPIRE_SET);
    }
}

static void submit_expire(struct node *n, struct key_call *k, const struct topic_expire *e)
{
    struct request *r = topics_request(n, TOPIC_OP_EXPIRE, expire_done);
    topic_put_expire(&r->payload, e);
    submit(n, r, k);
}

static int64_t clamp(__int128 v)
{
    return v > INT64_MAX ? INT64_MAX : v < 0 ? 0 : (int64_t)v;
}

/* NX, XX, GT and LT. False: a condition that no stream meets. The words were looked at when no string had the key. */
static bool expire_flags(const struct key_call *k, uint8_t *flags)
{
    static const struct {
        const char *word;
        uint8_t flag;
    } conditions[] = {{"NX", EXPIRE_NX}, {"XX", EXPIRE_XX}, {"GT", EXPIRE_GT}, {"LT", EXPIRE_LT}};
    bool ok = true;
    for (uint32_t i = 3; i < k->argc && ok; i++) {
        uint8_t flag = 0;
        for (size_t c = 0; c < sizeof conditions / sizeof conditions[0]; c++) {
            flag |= slice_ieq(k->argv[i], conditions[c].word) ? conditions[c].flag : 0;
        }
        ok = flag != 0;
        *flags |= flag;
    }
    return ok;
}

static void expire(struct node *n, struct key_call *k)
{
    struct topic_expire e = {.topic = k->priv[TOPIC]};
    uint8_t how = k->command->variant;
    int64_t v = 0;
    if (!number_parse(k->argv[2], &v) || !expire_flags(k, &e.flags)) {
        answer_int(n, k, 0);
        return;
    }
    __int128 time = (__int128)v * (how & IN_MS ? 1 : 1000);
    e.left_ms = (uint64_t)clamp(how & IN_UNIX_TIME ? time - n->wall_ms : time);
    e.unix_ms = (uint64_t)clamp(how & IN_UNIX_TIME ? time : time + n->wall_ms);
    submit_expire(n, k, &e);
}

static void persist(struct node *n, struct key_call *k)
{
    submit_expire(n, k, &(struct topic_expire){.topic = k->priv[TOPIC], .flags = EXPIRE_NEVER});
}

/* --- RENAME, RENAMENX and MOVE: words are the command, the old name and the new one */

static void answer_renamed(struct node *n, struct key_call *k)
{
    k->done(n, k, k->command->variant == ONLY_NEW ? SLICE_LIT(":1\r\n") : SLICE_LIT("+OK\r\n"));
}

static void opened(struct node *n, struct request *r, struct reply a)
{
    struct key_call *k = call_of(r);
    if (a.kind == REPLY_RESULT) {
        answer_renamed(n, k);
    } else {
        answer_half_done(n, k);
    }
}

/* The new name belongs either to a topic, or to a stream that its group did not yet know by that name. */
static void obstacle_known(struct node *n, struct request *r, struct reply a)
{
    struct key_call *k = call_of(r);
    if (!heard(n, k, a)) {
        return;
    }
    struct reader in = reader_of(a.bytes);
    uint32_t groups[LIMIT_PARTITIONS];
    struct topic_row row;
    if (reader_u8(&in) == TOPIC_DONE && topic_get_row(&in, &row, groups) && !row.config.stream) {
        k->done(n, k,
                SLICE_LIT("-ERR the new name belongs to a topic, which RENAME cannot replace: nothing was done. Delete "
                          "the topic with QUEUE.DELETE first\r\n"));
    } else {
        k->retry(n, k);
    }
}

static void refuse_rename(struct node *n, struct key_call *k, uint8_t code)
{
    if (code == TOPIC_UNKNOWN) {
        k->retry(n, k);
    } else if (code == TOPIC_EXISTS && k->command->variant == ONLY_NEW) {
        answer_int(n, k, 0);
    } else if (code == TOPIC_EXISTS) {
        query(n, k, topics_group(n), &(struct queue_query){.kind = QQ_TOPIC, .name = k->argv[2]}, obstacle_known);
    } else {
        struct buf b = {0};
        resp_error(&b, "CROSSGROUP", "the keys live in different groups: nothing was done. " CROSSGROUP_HINT);
        k->done(n, k, buf_slice(&b));
        buf_fini(&b);
    }
}

/* Its group must know it by its new id. */
static void open_renamed(struct node *n, struct key_call *k, const struct topic_row *row, uint32_t group)
{
    struct request *r = request_new(n, group, REQUEST_WRITE, false, opened);
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    struct queue_head h = {
        .kind = QUEUE_OP_OPEN, .req = request_id_of(n, r), .low = request_low(n, group, false), .wall_ms = n->wall_ms};
    queue_put_carried(&r->payload, &h, row, group);
    submit(n, r, k);
}

static void renamed(struct node *n, struct request *r, struct reply a)
{
    struct key_call *k = call_of(r);
    if (!heard(n, k, a)) {
        return;
    }
    struct reader in = reader_of(a.bytes);
    uint8_t code = reader_u8(&in);
    uint32_t groups[LIMIT_PARTITIONS];
    struct topic_row row;
    reader_u64(&in);
    if (code != TOPIC_DONE || !topic_get_row(&in, &row, groups)) {
        refuse_rename(n, k, code);
        return;
    }
    struct topic_ref *t = topic_by_id(n, k->priv[TOPIC]);
    if (t != NULL) {
        topic_invalidate(t, k->priv[TOPIC]);
    }
    if (groups_need_notify(n)) {
        open_renamed(n, k, &row, groups[0]);
    } else {
        answer_renamed(n, k);
    }
}

/* A rename may replace only the stream that the group already knows by the new name. Otherwise the OPEN of an earlier
 * rename to that name could arrive after this one's, and would drop this stream (queue_keys_rename). */
static void rename_it(struct node *n, struct key_call *k)
{
    struct request *r = topics_request(n, TOPIC_OP_RENAME, renamed);
    bool is_conditional = k->command->variant == ONLY_NEW || groups_need_notify(n);
    topic_put_rename(&r->payload, k->priv[TOPIC], k->argv[2], is_conditional, k->priv[INSTEAD]);
    submit(n, r, k);
}

static void new_name_known(struct node *n, struct request *r, struct reply a)
{
    struct key_call *k = call_of(r);
    if (!heard(n, k, a)) {
        return;
    }
    struct reader in = reader_of(a.bytes);
    reader_u8(&in);
    bool there = reader_u8(&in) != NAMED_NONE;
    k->priv[INSTEAD] = reader_u64(&in);
    if (there && k->command->variant == ONLY_NEW) {
        answer_int(n, k, 0);
    } else {
        rename_it(n, k);
    }
}

static void begin_rename(struct node *n, struct key_call *k)
{
    if (k->new_is_string) {
        answer_int(n, k, 0);
    } else {
        ask_for_key(n, k, k->argv[2], new_name_known);
    }
}

static void copy(struct node *n, struct key_call *k)
{
    k->done(n, k,
            SLICE_LIT("-ERR COPY supports only strings, and this key is a stream: read it with XRANGE and write its "
                      "entries with XADD\r\n"));
}

/* --- which they are, and where */

static const struct key_command COMMANDS[] = {
    {"EXISTS", false, exists, 0},
    {"TYPE", false, type, 0},
    {"OBJECT", false, object, 0},
    {"MEMORY", false, memory, 0},
    {"DEL", true, del, 0},
    {"TTL", false, ttl, 0},
    {"PTTL", false, ttl, IN_MS},
    {"EXPIRETIME", false, ttl, IN_UNIX_TIME},
    {"PEXPIRETIME", false, ttl, IN_UNIX_TIME | IN_MS},
    {"EXPIRE", true, expire, 0},
    {"PEXPIRE", true, expire, IN_MS},
    {"EXPIREAT", true, expire, IN_UNIX_TIME},
    {"PEXPIREAT", true, expire, IN_UNIX_TIME | IN_MS},
    {"PERSIST", true, persist, 0},
    {"RENAME", false, begin_rename, 0},
    {"RENAMENX", false, begin_rename, ONLY_NEW},
    {"MOVE", false, begin_rename, ONLY_NEW},
    {"COPY", false, copy, 0},
};

static void found(struct node *n, struct request *r, struct reply a)
{
    struct key_call *k = call_of(r);
    if (!heard(n, k, a)) {
        return;
    }
    struct reader in = reader_of(a.bytes);
    reader_u8(&in);
    enum named is = reader_u8(&in);
    k->priv[TOPIC] = reader_u64(&in);
    k->priv[BYTES] = reader_u64(&in);
    k->awaits_upgrade = is == NAMED_ENGINE_KEY && !cluster_uses_engine(n);
    if (k->awaits_upgrade) {
        k->retry(n, k);
    } else if (is == NAMED_STREAM && !k->key_is_string) {
        k->command->run(n, k);
    } else {
        k->done(n, k, SLICE_NONE);
    }
}

void stream_key_find(struct node *n, struct key_call *k)
{
    ask_for_key(n, k, k->key, found);
}

const struct key_command *stream_key_command(slice_t name)
{
    for (size_t i = 0; i < sizeof COMMANDS / sizeof COMMANDS[0]; i++) {
        if (slice_ieq(name, COMMANDS[i].name)) {
            return &COMMANDS[i];
        }
    }
    return NULL;
}
