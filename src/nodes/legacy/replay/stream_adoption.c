/* Adopts the streams of older cluster versions as keys (stream_adoption.h).
 *
 * Once the cluster uses the engine, the directory's rows of streams no longer change. The leader of each group reads
 * the rows of its streams a page at a time, and proposes an entry that adopts them. When a group has none left, the
 * directory removes its rows. Every step follows from the replicated state and may be repeated, so a new leader just
 * continues. Each group fetches the rows itself, because otherwise it could not tell when it has all of them.
 *
 * The directory's own group reads the rows while it applies the entry. Under PBFT, which has only that group, an entry
 * therefore carries nothing that a faulty node could forge. */
#include "nodes/legacy/replay/stream_adoption.h"

#include "nodes/base_node/membership/version_floor.h"
#include "nodes/base_node/requests.h"
#include "nodes/keyspace/host/stream_links.h"
#include "nodes/legacy/replay/queue_keys.h"
#include "nodes/legacy/replay/topics_keys.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/service_calls.h"
#include "utils/compare.h"

enum { PAGE = 512, RETRY_MS = 20 };

/* Appends for each ID: u64 that ID, u64 its ID in the directory or 0 if it has ended, its name, and u64 its TTL or 0.
 */
static void put_page(const struct topics *directory, slice_t ids, uint64_t now_ms, struct buf *out)
{
    for (struct reader r = reader_of(ids); reader_left(&r) >= sizeof(uint64_t);) {
        uint64_t id = reader_u64(&r), ttl_ms = 0, unix_ms;
        struct topic_row row = {0};
        /* The group may not have heard of the last RENAME. */
        bool lives = topics_find_id(directory, id, &row) || topics_find_id(directory, topic_renamed(id), &row);
        bool expired = lives && topics_expiry(directory, row.id, now_ms, &ttl_ms, &unix_ms) && ttl_ms == 0;
        buf_put_u64(out, id);
        buf_put_u64(out, expired ? 0 : row.id);
        buf_put_bytes(out, row.name);
        buf_put_u64(out, ttl_ms);
    }
}

/* With IDs, the directory replies with their page. Without any, a group confirms that it has adopted its streams. */
void stream_adoption_query(struct node *n, struct node_group *g, const struct queue_query *q, struct buf *reply)
{
    const struct queue_machine *m = queue_machine(g);
    bool ready = q->ids.len == 0
                     ? queue_sm_has_key_streams(m->sm) && !streams_await_adoption(g)
                     : m->topics != NULL && (topics_streams_are_frozen(m->topics) || !topics_has_streams(m->topics));
    buf_put_u8(reply, ready ? QUEUE_DONE : QUEUE_NO_TOPIC);
    if (ready && q->ids.len > 0) {
        put_page(m->topics, q->ids, group_log_now(n, g), reply);
    }
}

/* --- Entries */

static void warn_of_hidden_stream(struct node *n, const struct node_group *g, slice_t name)
{
    if (cache_has_string(g, name)) {
        node_log(n, LOG_WARN, ABOUT_GROUP(VERSION, g->id),
                 "the string '%.*s' hides a stream of the same name: read that with QUEUE.PEEK, or rename the string",
                 (int)min_u64(name.len, 200), (const char *)name.ptr);
    }
}

static void adopt_page(struct node *n, struct node_group *g, const struct applied_op *e, struct reader r)
{
    while (r.ok && reader_left(&r) > 0) {
        uint64_t id = reader_u64(&r), new_id = reader_u64(&r);
        slice_t name = reader_bytes(&r);
        uint64_t ttl_ms = reader_u64(&r);
        struct queue_sm *sm = queue_direct_begin(n, g, e, new_id == 0);
        bool adopted = r.ok && queue_sm_adopt_stream(sm, id, new_id, name);
        queue_direct_end(n, g, e);
        if (adopted && new_id != 0) {
            warn_of_hidden_stream(n, g, name);
            stream_key_update(n, g, e, name, ttl_ms);
        }
    }
}

void stream_adoption_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct queue_machine *m = queue_machine(g);
    struct reader r = reader_of(e->op);
    enum adoption_step step = reader_u8(&r);
    if (step == ADOPTION_PAGE) {
        adopt_page(n, g, e, r);
    } else if (m->topics != NULL && step == ADOPTION_LOCAL && streams_await_adoption(g)) {
        struct buf ids = {0}, page = {0};
        queue_sm_put_directory_streams(m->sm, PAGE, &ids);
        put_page(m->topics, buf_slice(&ids), e->time_ms, &page);
        adopt_page(n, g, e, reader_of(buf_slice(&page)));
        buf_fini(&ids);
        buf_fini(&page);
    } else if (m->topics != NULL) {
        topics_forget_streams(m->topics, step == ADOPTION_LOCAL ? g->id : reader_u32(&r), 2 * PAGE);
    }
}

/* --- The leader */

static void propose(struct node *n, struct node_group *g, enum adoption_step step, slice_t body)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_QUEUE);
    buf_put_u8(&op, (uint8_t)step);
    buf_append_slice(&op, body);
    leader_entry_propose(n, g, &group_queue(g)->adoption, buf_slice(&op));
    buf_fini(&op);
}

static void answered(struct node *n, struct request *r, struct reply a)
{
    struct node_group *g = &n->groups[r->arg];
    struct group_queue *q = group_queue(g);
    uint8_t group[sizeof(uint32_t)];
    le32_put(group, r->group);
    q->adoption_asks = false;
    if (a.kind != REPLY_RESULT || a.bytes.ptr[0] != QUEUE_DONE) {
        q->adoption.retry_ms = n->now_ms + RETRY_MS;
    } else if (!leader_entry_can_propose(n, g, &q->adoption)) {
        return;
    } else if (g->id == topics_group(n)) {
        propose(n, g, ADOPTION_FORGET, slice_of(group, sizeof group));
    } else {
        propose(n, g, ADOPTION_PAGE, slice_of(a.bytes.ptr + 1, a.bytes.len - 1));
    }
}

static void ask(struct node *n, struct node_group *g, uint32_t group)
{
    struct buf ids = {0};
    struct request *r = request_new(n, group, REQUEST_READ, false, answered);
    queue_sm_put_directory_streams(queue_machine(g)->sm, PAGE, &ids);
    r->arg = g->id;
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, &(struct queue_query){.kind = QQ_ADOPTION, .ids = buf_slice(&ids)});
    buf_fini(&ids);
    group_queue(g)->adoption_asks = true;
    request_submit(n, r);
}

void stream_adoption_continue(struct node *n, struct node_group *g)
{
    const struct topics *directory = queue_machine(g)->topics;
    const struct group_queue *q = group_queue(g);
    bool adopts = streams_await_adoption(g);
    uint32_t group = g->id;
    if (!floor_is_reached(n) || q->adoption_asks || !leader_entry_can_propose(n, g, &q->adoption)) {
        return;
    }
    if (directory == NULL) {
        ask(n, g, topics_group(n));
    } else if (adopts || !topics_streams_are_frozen(directory) ||
               (topics_first_stream(directory, &group) && group == g->id)) {
        propose(n, g, ADOPTION_LOCAL, SLICE_NONE);
    } else {
        ask(n, g, group);
    }
}
