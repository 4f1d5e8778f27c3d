/* Implements the census of subscribers (census.h). Under PBFT a faulty node can falsify its own share of the result,
 * but cannot make the census fail.
 *
 * Gateways are not asked. Each member adds a second count for all gateways together, from their reports, and the census
 * uses the highest. A member that has just started may lack some of them, but the leaders have every confirmed one. */
#include "nodes/keyspace/pubsub/pubsub_state.h"

#include "nodes/replicated/access/rights.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/auth/access_check.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/slice_order.h"

#include <stdlib.h>

enum {
    RECEIVERS_WAIT_MS = 500,   /* PUBLISH does not wait longer than this for a node's count. */
    PAGE_BYTES = 1024 * 1024,  /* the names in one query or answer between nodes */
    RECEIVERS_NAMES_MAX = 256, /* Each channel of such a query is matched against all patterns. */
    OVERDUE_MS = 5000,         /* PUBLISH waits in vain for one node at most once in this time. */
    FAULTY_WAIT_MS = 1000,     /* Under PBFT, PUBSUB waits this long for each page of the last f peers. */
    NAME_OVERHEAD_BYTES = 64,  /* This bounds the number of names that a faulty peer makes this node sort. */
    SELF = NODE_PEERS_MAX,     /* stands for this node where an index of node.peers is expected */
};

#define BUSY_ERROR "-BUSY a node is listing channels for too many commands at once: retry\r\n"

/* The part of a census that a node has been asked for. The next page is requested when it has answered. */
struct page {
    uint32_t first, count; /* the names of the query that the page has */
    size_t end;            /* the offset in census.query after them */
    uint64_t cursor;       /* see subscriptions_list() */
    uint64_t began_ms;     /* when the page was first requested */
    bool is_last;
};

struct asked_peer {
    uint32_t slot; /* in node.peers */
    link_id_t link;
    struct page page;
};

/* A PUBLISH, which waits for its entry and for the census of its batch. */
struct publication {
    struct cache_join join; /* Only its gather is used. */
    struct publication *next;
    uint32_t channel; /* its number among the names of the census */
    uint64_t receivers;
    bool by_engine; /* The engine's reply has the count. */
};

struct census {
    struct gather g;
    struct censuses *table;
    struct map_node by_id; /* this and `link` are in use if `id` is not 0 */
    struct list link;
    uint64_t id, until_ms;
    enum census_question question;
    enum subscription_kind kind;
    uint64_t bytes;   /* its part of censuses.bytes */
    struct buf query; /* the channels or the pattern, each with a length prefix */
    struct asked_peer *awaited;
    uint32_t n_awaited, cap_awaited;
    uint32_t faults_left; /* how many more peers may be left out */
    uint64_t *shares;     /* its part of each census_peer.bytes, or NULL */
    uint32_t n_counts;
    uint64_t *counts;                 /* the sums for each name of the query */
    uint32_t *at_gateways;            /* the part of each sum that is due to gateways, or NULL */
    struct buf names;                 /* the names from all answers, each with a length prefix */
    struct publication *first, *last; /* those that a census of CENSUS_RECEIVERS counts for */
    size_t last_name_bytes;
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

/* Appends a page of matching names. */
static void put_listing(struct node *n, const struct node_peer *asker, enum subscription_kind kind, slice_t pattern,
                        struct reader *query, struct buf *out)
{
    struct censuses *table = &pubsub_of(n)->censuses;
    struct listing_budget *budget = asker != NULL && consensus_is_bft(n->opt.protocol)
                                        ? &table->peers[asker - n->peers].listings
                                        : &table->listings;
    size_t max_bytes = asker == NULL ? LIMIT_UNIT_BYTES : PAGE_BYTES;
    uint64_t cursor = reader_u64(query);
    struct buf names = {0};
    enum listing_status status =
        subscriptions_list(n, asker != NULL ? asker->member.id : 0, budget, kind, pattern, &cursor, max_bytes, &names);
    buf_put_u8(out, (uint8_t)status);
    if (status == LISTING_CONTINUES) {
        buf_put_u64(out, cursor);
    }
    buf_append_slice(out, buf_slice(&names));
    buf_fini(&names);
}

/* Appends this node's answer to a query, whose `asker` is NULL if it is this node's own. Returns false if the query is
 * malformed. */
static bool put_answer(struct node *n, const struct node_peer *asker, struct reader *query, struct buf *out)
{
    enum census_question question = reader_u8(query);
    enum subscription_kind kind = reader_u8(query);
    if (!query->ok || question >= CENSUS_QUESTIONS || kind >= SUBSCRIPTION_KINDS) {
        return false;
    }
    if (!asks_for_names(question)) {
        buf_put_u8(out, LISTING_COMPLETE);
    }
    uint32_t names_left = asks_for_names(question)       ? 1
                          : question == CENSUS_RECEIVERS ? RECEIVERS_NAMES_MAX
                                                         : UINT32_MAX;
    do {
        slice_t name = reader_bytes(query);
        if (!query->ok || name.len > LIMIT_CHANNEL_BYTES) {
            return false;
        }
        if (asks_for_names(question)) {
            put_listing(n, asker, kind, name, query, out);
        } else {
            bool patterns = question == CENSUS_RECEIVERS && kind == SUBSCRIPTION_CHANNEL;
            buf_put_u32(out, (uint32_t)subscriptions_count(n, kind, name, patterns));
            if (!list_empty(&n->gateways.all)) {
                buf_put_u32(out,
                            gateway_subscriptions_sum(n, asker != NULL ? asker->member.id : 0, kind, name, patterns));
            }
        }
    } while (--names_left > 0 && reader_left(query) > 0);
    return reader_done(query);
}

bool census_on_query(struct node *n, struct node_peer *from, struct reader *r)
{
    struct buf *out = pubsub_begin(n, PUBSUB_ANSWER);
    buf_put_u64(out, reader_u64(r));
    bool valid = put_answer(n, from, r, out) && out->len <= LIMIT_FRAME_BYTES - PAGE_BYTES;
    if (valid) {
        pubsub_send(n, from);
    }
    return valid;
}

/* --- Asking */

static bool has_failed(const struct census *s)
{
    return s->g.error.len > 0;
}

/* Accounts for names that the census is about to hold. Returns false if it has failed, now or earlier. */
static bool reserve(struct census *s, uint64_t bytes)
{
    if (s->bytes + bytes > LIMIT_UNIT_BYTES) {
        gather_fail(&s->g, SLICE_LIT("-LIMIT the reply would be too large: ask for fewer channels\r\n"));
    } else if (s->table->bytes + bytes > LIMIT_UNIT_BYTES) {
        gather_fail(&s->g, SLICE_LIT(BUSY_ERROR));
    } else if (!has_failed(s)) {
        s->bytes += bytes;
        s->table->bytes += bytes;
    }
    return !has_failed(s);
}

/* Advances to the next page, and appends its query. */
static void put_query(const struct census *s, struct page *page, struct buf *out)
{
    size_t start = asks_for_names(s->question) ? 0 : page->end;
    struct reader r = reader_of(slice_of(s->query.ptr + start, s->query.len - start));
    page->first += page->count;
    page->end = start;
    for (page->count = 0; reader_left(&r) > 0 && page->end - start < PAGE_BYTES; page->count++) {
        page->end += sizeof(uint32_t) + reader_bytes(&r).len;
    }
    page->is_last = reader_left(&r) == 0;
    buf_put_u8(out, (uint8_t)s->question);
    buf_put_u8(out, (uint8_t)s->kind);
    buf_append(out, s->query.ptr + start, page->end - start);
    if (asks_for_names(s->question)) {
        buf_put_u64(out, page->cursor);
    }
}

/* Under PBFT, accounts for the names of a peer. Returns false if they exceed its share of all censuses. */
static bool reserve_share(const struct node *n, struct census *s, uint32_t slot, uint64_t bytes)
{
    if (s->table->peers[slot].bytes + bytes > LIMIT_UNIT_BYTES / n->opt.n_members) {
        return false;
    }
    s->shares = s->shares != NULL ? s->shares : xcalloc(NODE_PEERS_MAX, sizeof *s->shares);
    s->shares[slot] += bytes;
    s->table->peers[slot].bytes += bytes;
    return true;
}

/* Goes on without the rest of a node's answer if that node may be faulty, and otherwise fails the census. */
static void leave_out(struct census *s, uint32_t slot, slice_t error)
{
    if (slot != SELF && s->faults_left > 0) {
        s->faults_left--;
    } else {
        gather_fail(&s->g, error);
    }
}

static bool merge_names(const struct node *n, struct census *s, uint32_t slot, struct page *page, struct reader *r)
{
    enum listing_status status = reader_u8(r);
    uint64_t cursor = status == LISTING_CONTINUES ? reader_u64(r) : 0, count = 0;
    slice_t names = slice_of(r->p, reader_left(r));
    for (; r->ok && reader_left(r) > 0; count++) {
        reader_bytes(r);
    }
    if (!r->ok || (status == LISTING_CONTINUES && names.len < PAGE_BYTES / 2)) {
        return false;
    }
    bool may_lie = slot != SELF && consensus_is_bft(n->opt.protocol);
    if (status == LISTING_BUSY && may_lie) {
        page->is_last = false; /* It is asked again until its time is up. A correct peer soon has a new budget. */
        return true;
    }
    page->cursor = cursor;
    page->began_ms = n->now_ms;
    page->is_last = true;
    if (status == LISTING_BUSY) {
        gather_fail(&s->g, SLICE_LIT(BUSY_ERROR));
    } else if ((status != LISTING_COMPLETE && status != LISTING_CONTINUES) ||
               (may_lie && !reserve_share(n, s, slot, names.len + count * NAME_OVERHEAD_BYTES))) {
        leave_out(s, slot,
                  SLICE_LIT("-LIMIT a node has too many matching names, or finding them "
                            "takes too much work: give PUBSUB CHANNELS a narrower pattern, with less "
                            "text after its first *\r\n"));
    } else if (may_lie || reserve(s, names.len)) {
        buf_append_slice(&s->names, names);
        page->is_last = status == LISTING_COMPLETE;
    }
    return true;
}

static void merge_gateways(struct census *s, uint32_t name, uint32_t count)
{
    s->at_gateways = s->at_gateways != NULL ? s->at_gateways : xcalloc(s->n_counts, sizeof *s->at_gateways);
    if (count > s->at_gateways[name]) {
        s->counts[name] += count - s->at_gateways[name];
        s->at_gateways[name] = count;
    }
}

/* Adds the answer for a page to the result. Returns false, and adds nothing, if it is malformed. */
static bool merge_answer(const struct node *n, struct census *s, uint32_t slot, struct page *page, struct reader *r)
{
    if (asks_for_names(s->question)) {
        return merge_names(n, s, slot, page, r);
    }
    reader_u8(r);
    bool has_gateways = reader_left(r) == 2 * sizeof(uint32_t) * page->count && !consensus_is_bft(n->opt.protocol);
    if (!r->ok || (!has_gateways && reader_left(r) != page->count * sizeof(uint32_t))) {
        return false;
    }
    for (uint32_t i = 0; i < page->count; i++) {
        s->counts[page->first + i] += peer_count_limited(reader_u32(r));
        if (has_gateways) {
            merge_gateways(s, page->first + i, peer_count_limited(reader_u32(r)));
        }
    }
    page->began_ms = n->now_ms;
    return true;
}

/* Uses a peer's last reports in place of its answer, for the names from number `first` on. */
static void merge_reports(const struct node *n, struct census *s, uint32_t slot, uint32_t first)
{
    struct reader r = reader_of(buf_slice(&s->query));
    bool patterns = s->question == CENSUS_RECEIVERS && s->kind == SUBSCRIPTION_CHANNEL;
    for (uint32_t i = 0; i < s->n_counts && !asks_for_names(s->question); i++) {
        slice_t name = reader_bytes(&r);
        s->counts[i] += i >= first ? peer_subscriptions_count_at(n, slot, s->kind, name, patterns) : 0;
    }
}

static int compare_names(const void *left, const void *right)
{
    return slice_compare(*(const slice_t *)left, *(const slice_t *)right);
}

/* The channels of keyspace notifications contain keys, so only those of `databases` are listed. */
static void reply_names(const struct census *s, uint32_t databases, struct buf *reply)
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
        bool is_hidden = access_channel_database(names[i]) & ~databases;
        if (!is_hidden && (distinct == 0 || !slice_eq(names[i], names[distinct - 1]))) {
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
    if (asks_for_names(s->question)) {
        const struct conn *c = conn_find(n, g->conn);
        reply_names(s, c != NULL ? access_databases(n, c, "SUBSCRIBE") : 0, reply);
    } else if (s->question == CENSUS_RECEIVERS) {
        for (struct publication *p = s->first, *next; p != NULL; p = next) {
            next = p->next;
            p->receivers += s->counts[p->channel];
            gather_cancel(n, &p->join.g, 1);
        }
    } else {
        struct reader r = reader_of(buf_slice(&s->query));
        resp_array(reply, 2 * s->n_counts);
        for (uint32_t i = 0; i < s->n_counts; i++) {
            resp_bulk(reply, reader_bytes(&r));
            resp_u64(reply, s->counts[i]);
        }
    }
}

static void census_fini(struct gather *g)
{
    struct census *s = (struct census *)g;
    if (s->id != 0) {
        map_remove(&s->table->by_id, &s->by_id);
        list_remove(&s->link);
    }
    s->table->bytes -= s->bytes;
    for (uint32_t i = 0; s->shares != NULL && i < NODE_PEERS_MAX; i++) {
        s->table->peers[i].bytes -= s->shares[i];
    }
    free(s->shares);
    buf_fini(&s->query);
    buf_fini(&s->names);
    free(s->awaited);
    free(s->counts);
    free(s->at_gateways);
}

static const struct gather_kind CENSUS = {
    .size = sizeof(struct census), .take = gather_ignore, .end = census_end, .fini = census_fini};

/* Builds the message that asks for the next page. */
static void begin_query(struct node *n, const struct census *s, struct page *page)
{
    struct buf *out = pubsub_begin(n, PUBSUB_QUERY);
    buf_put_u64(out, s->id);
    put_query(s, page, out);
}

/* This node's own answer is not sent, so it need not fit into a frame. */
static void ask_self(struct node *n, struct census *s)
{
    struct buf *encoded = &s->table->own_query, *own = &pubsub_of(n)->outgoing;
    for (struct page page = {0}; !page.is_last && !has_failed(s);) {
        put_query(s, &page, encoded);
        buf_clear(own);
        struct reader query = reader_of(buf_slice(encoded));
        bool valid = put_answer(n, NULL, &query, own);
        struct reader answer = reader_of(buf_slice(own));
        valid = valid && merge_answer(n, s, SELF, &page, &answer);
        syn_assert(valid);
        door_buf_used(encoded);
        door_buf_used(own);
    }
}

static void ask_peers(struct node *n, struct census *s)
{
    bool hurries = s->question == CENSUS_RECEIVERS;
    s->id = ++s->table->last_id;
    s->until_ms = n->now_ms + (hurries ? RECEIVERS_WAIT_MS : n->opt.request_timeout_ms);
    map_insert(&s->table->by_id, &s->by_id, hash_u64(s->id));
    list_push_back(&s->table->all, &s->link);
    if (!hurries && consensus_is_bft(n->opt.protocol) && members_linked(n) > members_quorum(n)) {
        s->faults_left = members_linked(n) - members_quorum(n);
    }
    struct page first = {.began_ms = n->now_ms};
    begin_query(n, s, &first);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct node_peer *p = &n->peers[i];
        const struct census_peer *known = &s->table->peers[i];
        if (hurries && (known->overdue == p->link || n->now_ms < known->trusted_from_ms)) {
            merge_reports(n, s, i, 0);
        } else if (peer_linked(p)) {
            *array_push(s->awaited, s->n_awaited, s->cap_awaited) = (struct asked_peer){i, p->link, first};
            pubsub_send(n, p);
        }
    }
    gather_expect(&s->g, s->n_awaited);
}

static struct census *census_new(struct node *n, struct call *c, enum census_question question,
                                 enum subscription_kind kind)
{
    struct census *s = gather_new(n, &CENSUS, c);
    s->table = &pubsub_of(n)->censuses;
    s->question = question;
    s->kind = kind;
    return s;
}

void census_take(struct call *c, enum census_question question, enum subscription_kind kind, const slice_t *names,
                 uint32_t n_names)
{
    struct census *s = census_new(c->n, c, question, kind);
    s->n_counts = n_names;
    s->counts = xcalloc(n_names, sizeof *s->counts);
    for (uint32_t i = 0; i < n_names; i++) {
        buf_put_bytes(&s->query, names[i]);
    }
    if (question != CENSUS_SUBSCRIBERS || reserve(s, s->query.len + n_names * sizeof *s->counts)) {
        ask_self(c->n, s);
    }
    if (c->transaction == NULL && !has_failed(s)) {
        ask_peers(c->n, s);
    }
    gather_go(c->n, &s->g);
}

/* --- The receivers of publications */

static void take_engine_reply(struct node *n, struct gather *g, uint32_t number, slice_t reply)
{
    (void)number;
    if (reply.ptr[0] == '-' || ((struct publication *)g)->by_engine) {
        gather_reply(n, g, reply); /* A transaction that has failed discards the slot next. */
    }
}

static void publication_end(struct node *n, struct gather *g, struct buf *reply)
{
    (void)n;
    resp_u64(reply, ((const struct publication *)g)->receivers);
}

static const struct gather_kind PUBLICATION = {
    .size = sizeof(struct publication), .take = take_engine_reply, .end = publication_end};

static void ask_for_receivers(struct node *n, enum subscription_kind kind)
{
    struct census **filling = &pubsub_of(n)->censuses.filling[kind], *s = *filling;
    if (s != NULL) {
        *filling = NULL;
        s->counts = xcalloc(s->n_counts, sizeof *s->counts);
        struct reader names = reader_of(buf_slice(&s->query));
        for (uint32_t i = 0; i < s->n_counts && !list_empty(&n->gateways.all); i++) {
            merge_gateways(s, i,
                           gateway_subscriptions_sum(n, 0, kind, reader_bytes(&names), kind == SUBSCRIPTION_CHANNEL));
        }
        ask_peers(n, s);
        gather_go(n, &s->g);
    }
}

void censuses_send(struct node *n)
{
    struct census *const *filling = pubsub_of(n)->censuses.filling;
    if (filling[SUBSCRIPTION_CHANNEL] != NULL || filling[SUBSCRIPTION_SHARD] != NULL) { /* Every turn comes here. */
        ask_for_receivers(n, SUBSCRIPTION_CHANNEL);
        ask_for_receivers(n, SUBSCRIPTION_SHARD);
    }
}

static bool is_last_name(const struct census *s, slice_t name)
{
    return slice_eq(name, slice_of(s->query.ptr + s->query.len - s->last_name_bytes, s->last_name_bytes));
}

static void join_census(struct node *n, struct publication *p, enum subscription_kind kind, slice_t channel)
{
    struct census **filling = &pubsub_of(n)->censuses.filling[kind], *s = *filling;
    if (s == NULL) {
        s = *filling = census_new(n, NULL, CENSUS_RECEIVERS, kind);
    }
    if (s->n_counts == 0 || !is_last_name(s, channel)) {
        buf_put_bytes(&s->query, channel);
        s->last_name_bytes = channel.len;
        s->n_counts++;
    }
    p->channel = s->n_counts - 1;
    *(s->last != NULL ? &s->last->next : &s->first) = p;
    s->last = p;
    gather_expect(&p->join.g, 1);
    if (s->n_counts == RECEIVERS_NAMES_MAX || s->query.len >= PAGE_BYTES) {
        ask_for_receivers(n, kind);
    }
}

struct cache_join *census_count_receivers(struct call *c, enum subscription_kind kind, slice_t channel, bool by_engine)
{
    struct publication *p = gather_new(c->n, &PUBLICATION, c);
    p->by_engine = by_engine;
    p->receivers = subscriptions_count(c->n, kind, channel, kind == SUBSCRIPTION_CHANNEL);
    /* A transaction takes a census only if the reports are incomplete, or at a gateway, which receives none. Over HTTP
     * it cannot wait for one. */
    bool has_reports = !c->n->opt.is_gateway && peer_subscriptions_gaps(c->n) == 0;
    if (c->transaction != NULL && (has_reports || c->conn->kind == DOOR_HTTP)) {
        p->receivers += peer_subscriptions_count(c->n, kind, channel, kind == SUBSCRIPTION_CHANNEL);
        p->receivers += c->n->opt.is_gateway && p->receivers == 0; /* Others may have subscribers. */
    } else if (c->n->n_peers > 0 || !list_empty(&c->n->gateways.all)) {
        join_census(c->n, p, kind, channel);
    }
    return &p->join;
}

/* --- Answers */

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
    table->peers[from - n->peers].overdue = 0;
    for (uint32_t i = 0; s != NULL && i < s->n_awaited; i++) {
        if (s->awaited[i].link == from->link) {
            struct page *page = &s->awaited[i].page;
            if (!merge_answer(n, s, s->awaited[i].slot, page, r)) {
                return false;
            }
            if (!page->is_last && !has_failed(s)) {
                begin_query(n, s, page);
                pubsub_send(n, &n->peers[s->awaited[i].slot]);
                return true;
            }
            s->awaited[i] = s->awaited[--s->n_awaited];
            gather_cancel(n, &s->g, 1);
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
        bool seems_faulty = s->n_awaited <= s->faults_left && n->now_ms - asked.page.began_ms >= FAULTY_WAIT_MS;
        if (linked && n->now_ms < until_ms && !seems_faulty) {
            continue;
        }
        if (linked && s->question != CENSUS_RECEIVERS) {
            leave_out(s, asked.slot, SLICE_LIT("-BUSY a node did not report its subscribers in time: retry\r\n"));
        }
        if (linked) {
            merge_reports(n, s, asked.slot, asked.page.first);
            s->table->peers[asked.slot].overdue = asked.link;
            s->table->peers[asked.slot].trusted_from_ms = n->now_ms + OVERDUE_MS;
        }
        s->awaited[i] = s->awaited[--s->n_awaited];
    }
    return before - s->n_awaited;
}

void censuses_cron(struct node *n)
{
    list_each_safe (it, &pubsub_of(n)->censuses.all) {
        struct census *s = CONTAINER_OF(it, struct census, link);
        gather_cancel(n, &s->g, give_up_on_peers(n, s));
    }
}
