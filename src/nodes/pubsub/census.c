/* Implements the census of subscribers (census.h). Under PBFT a faulty node can falsify its own share of the result. */
#include "nodes/pubsub/pubsub_state.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/slice_order.h"

#include <stdlib.h>

enum {
    RECEIVERS_WAIT_MS = 500,       /* PUBLISH does not wait longer than this for a node's count. */
    NAMES_BYTES_MAX = 1024 * 1024, /* the limit on the names in one node's answer */
};

struct asked_peer {
    uint32_t slot; /* in node.peers */
    link_id_t link;
};

struct census {
    struct cache_join join; /* Only its gather is used. */
    struct censuses *table;
    struct map_node by_id; /* this and `link` are in use if `id` is not 0 */
    struct list link;
    uint64_t id, until_ms;
    enum census_question question;
    struct buf query;
    struct asked_peer *awaited;
    uint32_t n_awaited, cap_awaited;
    uint32_t n_counts;
    uint64_t *counts; /* the sums for each name of the query */
    struct buf names; /* the names from all answers, each with a length prefix */
};

void censuses_init(struct censuses *c)
{
    map_init(&c->by_id);
    list_init(&c->all);
}

static bool asks_for_names(enum census_question question)
{
    return question >= CENSUS_NAMES;
}

/* --- Answering */

/* Appends this node's answer to a query. Returns false if the query is malformed. */
static bool put_answer(struct node *n, struct reader *query, struct buf *out)
{
    enum census_question question = reader_u8(query);
    enum subscription_kind kind = reader_u8(query);
    size_t start = out->len;
    if (!query->ok || question >= CENSUS_QUESTIONS || kind >= SUBSCRIPTION_KINDS) {
        return false;
    }
    buf_put_u8(out, LISTING_COMPLETE);
    do {
        slice_t name = reader_bytes(query);
        if (!query->ok || name.len > LIMIT_CHANNEL_BYTES) {
            return false;
        }
        if (!asks_for_names(question)) {
            bool patterns = question == CENSUS_RECEIVERS && kind == SUBSCRIPTION_CHANNEL;
            buf_put_u32(out, (uint32_t)subscriptions_count(n, kind, name, patterns));
        } else {
            enum listing_status status = subscriptions_list(n, kind, name, start + NAMES_BYTES_MAX, out);
            out->ptr[start] = (uint8_t)status;
        }
    } while (question == CENSUS_SUBSCRIBERS && reader_left(query) > 0);
    return reader_done(query);
}

bool census_on_query(struct node *n, struct node_peer *from, struct reader *r)
{
    struct buf *out = pubsub_begin(n, PUBSUB_ANSWER);
    buf_put_u64(out, reader_u64(r));
    bool valid = put_answer(n, r, out);
    if (valid) {
        pubsub_send(n, from);
    }
    return valid;
}

/* --- Asking */

/* Adds an answer to the result. Returns false, and adds nothing, if it is malformed. */
static bool merge_answer(struct census *s, struct reader *r)
{
    enum listing_status status = reader_u8(r);
    slice_t rest = slice_of(r->p, reader_left(r));
    if (!asks_for_names(s->question)) {
        bool valid = r->ok && rest.len == s->n_counts * sizeof(uint32_t);
        for (uint32_t i = 0; valid && i < s->n_counts; i++) {
            s->counts[i] += reader_u32(r);
        }
        return valid;
    }
    while (r->ok && reader_left(r) > 0) {
        reader_bytes(r);
    }
    if (r->ok && status == LISTING_BUSY) {
        gather_fail(&s->join.g, SLICE_LIT("-BUSY a node is listing channels for too many commands at once: retry\r\n"));
    } else if (r->ok && status != LISTING_COMPLETE) {
        gather_fail(&s->join.g, SLICE_LIT("-LIMIT the matching names have more than 1 MiB at one node, or finding them "
                                          "takes too much work: give PUBSUB CHANNELS a narrower pattern, with less "
                                          "text after its first *\r\n"));
    }
    buf_append_slice(&s->names, r->ok ? rest : SLICE_NONE);
    return r->ok;
}

static int compare_names(const void *left, const void *right)
{
    return slice_compare(*(const slice_t *)left, *(const slice_t *)right);
}

static void reply_names(const struct census *s, struct buf *reply)
{
    slice_t *names = NULL;
    uint32_t count = 0, cap = 0, distinct = 0;
    for (struct reader r = reader_of(buf_slice(&s->names)); reader_left(&r) > 0;) {
        *array_push(names, count, cap) = reader_bytes(&r);
    }
    if (count > 0) {
        qsort(names, count, sizeof *names, compare_names);
    }
    for (uint32_t i = 0; i < count; i++) {
        if (distinct == 0 || !slice_eq(names[i], names[distinct - 1])) {
            names[distinct++] = names[i];
        }
    }
    if (s->question == CENSUS_NAME_COUNT) {
        resp_int(reply, distinct);
    } else {
        resp_array(reply, distinct);
        for (uint32_t i = 0; i < distinct; i++) {
            resp_bulk(reply, names[i]);
        }
    }
    free(names);
}

static void census_end(struct node *n, struct gather *g, struct buf *reply)
{
    const struct census *s = (const struct census *)g;
    (void)n;
    if (asks_for_names(s->question)) {
        reply_names(s, reply);
    } else if (s->question == CENSUS_RECEIVERS) {
        resp_u64(reply, s->counts[0]);
    } else {
        struct reader r = reader_of(buf_slice(&s->query));
        reader_u16(&r); /* the question and the kind */
        resp_array(reply, 2 * s->n_counts);
        for (uint32_t i = 0; i < s->n_counts; i++) {
            resp_bulk(reply, reader_bytes(&r));
            resp_u64(reply, s->counts[i]);
        }
    }
}

static void take_engine_reply(struct node *n, struct gather *g, uint32_t number, slice_t reply)
{
    (void)n, (void)number;
    if (reply.ptr[0] == '-') {
        gather_fail(g, reply);
    }
}

static void census_fini(struct gather *g)
{
    struct census *s = (struct census *)g;
    if (s->id != 0) {
        map_remove(&s->table->by_id, &s->by_id);
        list_remove(&s->link);
    }
    buf_fini(&s->query);
    buf_fini(&s->names);
    free(s->awaited);
    free(s->counts);
}

static const struct gather_kind CENSUS = {
    .size = sizeof(struct census), .take = take_engine_reply, .end = census_end, .fini = census_fini};

static void ask_peers(struct node *n, struct census *s)
{
    bool hurries = s->question == CENSUS_RECEIVERS;
    s->id = ++s->table->last_id;
    s->until_ms = n->now_ms + (hurries ? RECEIVERS_WAIT_MS : n->opt.request_timeout_ms);
    map_insert(&s->table->by_id, &s->by_id, hash_u64(s->id));
    list_push_back(&s->table->all, &s->link);
    struct buf *out = pubsub_begin(n, PUBSUB_QUERY);
    buf_put_u64(out, s->id);
    buf_append_slice(out, buf_slice(&s->query));
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        if (peer_linked(p) && !(hurries && s->table->overdue[i] == p->link)) {
            *array_push(s->awaited, s->n_awaited, s->cap_awaited) = (struct asked_peer){i, p->link};
            pubsub_send(n, p);
        }
    }
    gather_expect(&s->join.g, s->n_awaited);
}

struct cache_join *census_begin(struct call *c, enum census_question question, enum subscription_kind kind,
                                const slice_t *names, uint32_t n_names)
{
    struct census *s = gather_new(c->n, &CENSUS, c);
    s->table = &pubsub_of(c->n)->censuses;
    s->question = question;
    s->n_counts = n_names;
    s->counts = xcalloc(n_names, sizeof *s->counts);
    buf_put_u8(&s->query, (uint8_t)question);
    buf_put_u8(&s->query, (uint8_t)kind);
    for (uint32_t i = 0; i < n_names; i++) {
        buf_put_bytes(&s->query, names[i]);
    }
    struct buf *own = pubsub_begin(c->n, PUBSUB_ANSWER);
    struct reader query = reader_of(buf_slice(&s->query));
    bool valid = put_answer(c->n, &query, own);
    struct reader answer = reader_of(slice_of(own->ptr + 1, own->len - 1));
    valid = valid && merge_answer(s, &answer);
    syn_assert(valid);
    if (c->transaction == NULL) {
        ask_peers(c->n, s);
    }
    return &s->join;
}

static bool census_has_id(const struct map_node *node, const void *id)
{
    return CONTAINER_OF(node, struct census, by_id)->id == *(const uint64_t *)id;
}

bool census_on_answer(struct node *n, const struct node_peer *from, struct reader *r)
{
    struct censuses *table = &pubsub_of(n)->censuses;
    uint64_t id = reader_u64(r);
    struct map_node *node = map_find(&table->by_id, hash_u64(id), &id, census_has_id);
    struct census *s = node != NULL ? CONTAINER_OF(node, struct census, by_id) : NULL;
    table->overdue[from - n->peers] = 0;
    for (uint32_t i = 0; s != NULL && i < s->n_awaited; i++) {
        if (s->awaited[i].link == from->link) {
            if (!merge_answer(s, r)) {
                return false;
            }
            s->awaited[i] = s->awaited[--s->n_awaited];
            gather_cancel(n, &s->join.g, 1);
            return true;
        }
    }
    return r->ok;
}

/* Returns the number of peers that the census no longer waits for. A node that is not linked is taken to have no
 * subscribers: it is down, or about to close their connections. */
static uint32_t give_up_on_peers(struct node *n, struct census *s)
{
    uint32_t before = s->n_awaited;
    uint64_t until_ms = busy_extended_ms(
        n, s->until_ms, s->question == CENSUS_RECEIVERS ? RECEIVERS_WAIT_MS : n->opt.request_timeout_ms);
    for (uint32_t i = s->n_awaited; i-- > 0;) {
        struct asked_peer asked = s->awaited[i];
        bool linked = n->peers[asked.slot].link == asked.link;
        if (linked && n->now_ms < until_ms) {
            continue;
        }
        if (linked && s->question != CENSUS_RECEIVERS) {
            gather_fail(&s->join.g, SLICE_LIT("-BUSY a node did not report its subscribers in time: retry\r\n"));
        }
        s->table->overdue[asked.slot] = asked.link;
        s->awaited[i] = s->awaited[--s->n_awaited];
    }
    return before - s->n_awaited;
}

void censuses_cron(struct node *n)
{
    list_each_safe (it, &pubsub_of(n)->censuses.all) {
        struct census *s = CONTAINER_OF(it, struct census, link);
        gather_cancel(n, &s->join.g, give_up_on_peers(n, s));
    }
}
