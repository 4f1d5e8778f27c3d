/* Answers the queries that treat the directory's streams as keys, and asks whether a name is taken (stream_queries.h).
 */
#include "nodes/legacy/handlers/stream_queries.h"

#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/handlers/other_types.h"
#include "nodes/legacy/replay/queue_keys.h"
#include "nodes/legacy/replay/topics_keys.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/service_calls.h"
#include "utils/database.h"

struct key_page {
    struct buf *out;
    uint32_t count;
};

static void put_key(void *arg, const struct stream_key *k)
{
    struct key_page *page = arg;
    buf_put_bytes(page->out, k->name);
    buf_put_u64(page->out, k->id);
    page->count++;
}

static enum named find_in_key_table(const struct node *n, const struct node_group *g, slice_t name)
{
    bool is_string = cache_has_string(g, name);
    if (!cluster_uses_engine(n) || cache_machine(g) == NULL) {
        return is_string ? NAMED_STRING : NAMED_NONE;
    }
    struct cache_item item;
    uint64_t version;
    cache_sm_get(cache_machine(g), name, g->applied_time, &item, &version);
    return item.exists || item.other ? NAMED_ENGINE_KEY : NAMED_NONE;
}

void legacy_keys_query(const struct node *n, struct node_group *g, const struct queue_query *q, uint64_t now,
                       struct buf *reply)
{
    struct queue_machine *m = queue_machine(g);
    struct stream_key key = {0};
    uint64_t left = 0, unix_ms = 0;
    bool lists_keys = q->kind == QQ_KEYS || q->kind == QQ_KEY_COUNT;
    buf_put_u8(reply, lists_keys && queue_sm_has_key_streams(m->sm) ? QUEUE_NO_TOPIC : QUEUE_DONE);
    if (q->kind == QQ_KEY) {
        bool stream = queue_sm_key(m->sm, q->name, &key);
        buf_put_u8(reply, (uint8_t)(stream ? NAMED_STREAM : find_in_key_table(n, g, q->name)));
        buf_put_u64(reply, key.id);
        buf_put_u64(reply, key.bytes);
    } else if (q->kind == QQ_KEY_COUNT) {
        buf_put_u64(reply, q->partition < DATABASES ? queue_sm_key_count(m->sm, q->partition) : 0);
    } else if (q->kind == QQ_EXPIRY) {
        struct topic_row row;
        bool known = m->topics != NULL && topics_find_id(m->topics, q->topic, &row);
        buf_put_u8(reply, !known ? EXPIRY_NO_STREAM : topics_expiry(m->topics, q->topic, now, &left, &unix_ms));
        buf_put_u64(reply, left);
        buf_put_u64(reply, unix_ms);
    } else {
        size_t at = reply->len;
        buf_put_u64(reply, 0);
        buf_put_u32(reply, 0);
        struct key_page page = {.out = reply};
        uint64_t next = queue_sm_keys(m->sm, q->first.ms, q->count, q->partition, q->by_id, put_key, &page);
        le32_put(reply->ptr + at + sizeof next, page.count);
        le64_put(reply->ptr + at, next);
    }
}

bool legacy_resolve_ids(struct node_group *g, const struct queue_query *q, uint64_t end, struct buf *out,
                        size_t count_at)
{
    const struct queue_sm *sm = queue_machine(g)->sm;
    for (size_t i = (out->len - count_at - sizeof(uint32_t)) / sizeof(uint64_t); i < q->count; i++) {
        const uint8_t *at = q->ids.ptr + i * 16;
        struct stream_id id = {le64_get(at), le64_get(at + 8)};
        uint64_t offset = queue_sm_find_id(sm, q->topic, q->partition, id), found = UINT64_MAX;
        struct queue_message m;
        if (offset < end && !queue_sm_deleted(sm, q->topic, q->partition, offset)) {
            enum queue_log_got got = queue_read_message(g, NULL, q->topic, q->partition, offset, &m);
            if (got == QUEUE_LOG_LOADING) {
                return false;
            }
            found = got == QUEUE_LOG_OK && m.id.ms == id.ms && m.id.seq == id.seq ? offset : UINT64_MAX;
        }
        buf_put_u64(out, found);
    }
    le32_put(out->ptr + count_at, q->count);
    return true;
}

static void put_off_all(struct node *n, struct topic_ref *t)
{
    while (!list_empty(&t->put_off)) {
        struct deferred_call *k = CONTAINER_OF(t->put_off.next, struct deferred_call, call.link);
        list_remove(&k->call.link);
        deferred_call_retry_later(n, k);
    }
}

static void name_known(struct node *n, struct request *r, struct reply a)
{
    struct topic_ref *t = (struct topic_ref *)(uintptr_t)r->arg;
    struct reader rd = reader_of(a.bytes);
    reader_u8(&rd);
    enum named is = a.kind == REPLY_RESULT ? (enum named)reader_u8(&rd) : NAMED_NONE;
    bool makes = r->arg2 != 0;
    if (t->state != TOPIC_ASKED) { /* The row has arrived meanwhile. */
        parked_calls_run(n, &t->put_off);
    } else if (cluster_uses_engine(n) || is == NAMED_ENGINE_KEY) { /* The cluster was upgraded meanwhile. */
        t->state = TOPIC_NOT_ASKED;
        put_off_all(n, t);
    } else if (makes && a.kind == REPLY_RESULT && is != NAMED_STRING) {
        topic_send_create(n, t, true);
    } else if (is == NAMED_STREAM) {
        t->state = TOPIC_NOT_ASKED;
        put_off_all(n, t);
    } else {
        buf_clear(&t->error);
        t->state = TOPIC_MISSING;
        if (a.kind != REPLY_RESULT) {
            buf_append_slice(&t->error, a.bytes);
        } else if (is == NAMED_STRING) {
            buf_append_str(&t->error, "-" IS_STRING "\r\n");
        } else {
            topic_code_error(&t->error, TOPIC_UNKNOWN, topic_name(t));
        }
        parked_calls_run(n, &t->put_off);
    }
    topic_release(queue_doors(n), t);
}

void legacy_ask_for_name(struct node *n, struct topic_ref *t, bool makes)
{
    struct request *r = request_new(n, node_stream_group(n, topic_name(t)), REQUEST_READ, false, name_known);
    topic_hold(t);
    r->arg = (uintptr_t)t;
    r->arg2 = makes;
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, &(struct queue_query){.kind = QQ_KEY, .name = topic_name(t)});
    request_submit(n, r);
}
