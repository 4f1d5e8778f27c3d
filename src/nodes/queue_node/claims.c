/* Consumers that wait for messages, at the leader of a group (docs/internals/queue.md, "Claims").
 *
 * A claim that arrives is put into the log only when it would find something; else, if it may wait, it is parked here, in memory: no
 * entry, no polling. It is proposed when something became available at one of its partitions, or right behind a PUBLISH to one, in the
 * same batch. Not responsible for what a claim takes (queue_sm) nor for the messages in its answer (queue_node/message_replies.c).
 *
 * The claims of one consumer group at one partition compete for the same messages, so they wait in a FIFO queue. Only
 * as many are proposed from its head as the messages can satisfy; the cost of a message does not depend on the rest.
 *
 * Invariants: C1 a claim is in the log at most once at a time. C2 each claim is answered, or withdrawn by its asker, or forgotten with the
 * leadership; askers then ask the next leader under the same number (Q2 of base_node/requests.c).
 * C3 a wait queue is checked again after each of its claims leaves the log, so no message is left while a claim waits. */
#include "nodes/base_node/links.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/doors/doors.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/queue_node/machine/queue_limits.h"

#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/limits.h"

struct parked_at { /* one partition that somebody waits at */
    struct map_node by_key;
    uint64_t topic;
    uint32_t partition;
    struct list queues; /* wait_queue.of_partition; those with is_paused come last, so that a publish need not visit them */
};

/* The claims of one consumer group at one partition. It exists as long as it has any, proposed or not. */
struct wait_queue {
    struct list of_partition;
    struct list to_check; /* in group_queue.queues_to_check if its head may have something to take */
    struct parked_at *at;
    struct list waiting;  /* parked_link.in_queue of the claims that are not in the log, oldest first */
    struct list offers;   /* the same for the watches, which take no turn */
    struct list expecting; /* in group_queue.queues_expecting, which counts as one of n_claims */
    uint64_t expected_index; /* a PUBLISH whose message is on offer although it is not applied yet, or 0 */
    bool is_paused;       /* Its consumer group was found paused, and only messages have arrived since. */
    uint32_t n_claims;
    uint64_t requested;   /* the sum of COUNT over its claims that are in the log */
    uint64_t publish_no;  /* the last PUBLISH operation that it had a message in (group_queue.publishes) */
    uint32_t spare;       /* how many more messages of that operation its last proposed claim can take */
    struct buf group;
};

struct parked_link {
    struct list in_queue;
    struct wait_queue *queue;
    struct parked *claim;
};

struct parked {
    struct list all;
    struct map_node by_req, by_requester;
    struct request_id req;
    node_id_t from;      /* 0: our own request */
    uint64_t seq;
    bool wait;
    bool watch;
    uint8_t level;       /* of a watch: the one that its node knows */
    bool proposed;
    bool registers;      /* It is in the log only to create its consumer, so its turn has not come yet. */
    struct buf op;       /* owned; claim points into it */
    struct queue_claim claim;
    uint32_t n_links;
    struct parked_link links[];
};

struct at_key { uint64_t topic; uint32_t partition; };
struct requester_key { node_id_t from; uint64_t seq; };

static bool at_eq(const struct map_node *m, const void *key)
{
    const struct parked_at *a = CONTAINER_OF(m, struct parked_at, by_key);
    const struct at_key *k = key;
    return a->topic == k->topic && a->partition == k->partition;
}

static bool req_eq(const struct map_node *m, const void *key)
{
    const struct request_id *a = &CONTAINER_OF(m, struct parked, by_req)->req, *b = key;
    return a->origin == b->origin && a->seq == b->seq;
}

static bool requester_eq(const struct map_node *m, const void *key)
{
    const struct parked *p = CONTAINER_OF(m, struct parked, by_requester);
    const struct requester_key *k = key;
    return p->from == k->from && p->seq == k->seq;
}

static uint64_t requester_hash(node_id_t from, uint64_t seq)
{
    return hash_u64(from ^ hash_u64(seq));
}

static struct parked_at *at_find(struct group_queue *q, uint64_t topic, uint32_t partition)
{
    struct at_key k = {topic, partition};
    struct map_node *m = map_find(&q->parked_at, hash_u64(topic ^ hash_u64(partition)), &k, at_eq);
    return m != NULL ? CONTAINER_OF(m, struct parked_at, by_key) : NULL;
}

static struct parked_at *at_get(struct group_queue *q, uint64_t topic, uint32_t partition)
{
    struct parked_at *a = at_find(q, topic, partition);
    if (a == NULL) {
        a = xcalloc(1, sizeof *a);
        a->topic = topic;
        a->partition = partition;
        list_init(&a->queues);
        map_insert(&q->parked_at, &a->by_key, hash_u64(topic ^ hash_u64(partition)));
    }
    return a;
}

static struct parked *parked_find(struct group_queue *q, struct request_id req)
{
    struct map_node *m = map_find(&q->parked_by_req, request_id_hash(req), &req, req_eq);
    return m != NULL ? CONTAINER_OF(m, struct parked, by_req) : NULL;
}

static struct wait_queue *wait_queue_get(struct parked_at *a, slice_t group)
{
    struct list *last_unpaused = &a->queues;
    list_each(it, &a->queues) {
        struct wait_queue *w = CONTAINER_OF(it, struct wait_queue, of_partition);
        if (slice_eq(buf_slice(&w->group), group)) {
            return w;
        }
        last_unpaused = w->is_paused ? last_unpaused : it;
    }
    struct wait_queue *w = xcalloc(1, sizeof *w);
    w->at = a;
    buf_append_slice(&w->group, group);
    list_init(&w->to_check);
    list_init(&w->waiting);
    list_init(&w->offers);
    list_push_front(last_unpaused, &w->of_partition);
    return w;
}

static void wait_queue_release(struct group_queue *q, struct wait_queue *w)
{
    if (--w->n_claims > 0) {
        return;
    }
    struct parked_at *a = w->at;
    list_remove(&w->of_partition);
    list_remove(&w->to_check);
    buf_fini(&w->group);
    free(w);
    if (list_empty(&a->queues)) {
        map_remove(&q->parked_at, &a->by_key);
        free(a);
    }
}

/* Returns the claim that has waited longest, or NULL if all claims of the queue are in the log. */
static struct parked *wait_queue_head(const struct wait_queue *w)
{
    return list_empty(&w->waiting) ? NULL : CONTAINER_OF(w->waiting.next, struct parked_link, in_queue)->claim;
}

/* Returns true if the claims that are in the log already can take every message of this queue. */
static bool wait_queue_is_covered(const struct node_group *g, const struct wait_queue *w)
{
    return w->requested > 0 &&
           w->requested >= queue_sm_backlog(queue_machine(g)->sm, w->at->topic, w->at->partition, buf_slice(&w->group));
}

static void wait_queue_check_later(struct group_queue *q, struct wait_queue *w)
{
    if (list_empty(&w->to_check)) {
        list_push_back(&q->queues_to_check, &w->to_check);
    }
}

static void end_expectations(struct group_queue *q, uint64_t applied)
{
    list_each_safe(it, &q->queues_expecting) {
        struct wait_queue *w = CONTAINER_OF(it, struct wait_queue, expecting);
        if (w->expected_index > applied) {
            break;
        }
        w->expected_index = 0;
        list_remove(it);
        wait_queue_check_later(q, w);
        wait_queue_release(q, w);
    }
}

/* Returns true if a message for the claim is in the log, and no claim is there to take it. */
static bool parked_expects_message(const struct parked *p)
{
    bool expects = false;
    for (uint32_t i = 0; i < p->n_links; i++) {
        expects |= p->links[i].queue->expected_index != 0 && p->links[i].queue->requested == 0;
    }
    return expects;
}

/* The claim has left the log. It returns to its place in its queues, which are checked again (C3). */
static void parked_left_log(struct group_queue *q, struct parked *p)
{
    if (!p->proposed) {
        return;
    }
    p->proposed = false;
    for (uint32_t i = 0; i < p->n_links; i++) {
        struct wait_queue *w = p->links[i].queue;
        w->requested -= p->claim.count;
        (p->registers ? list_push_back : list_push_front)(&w->waiting, &p->links[i].in_queue);
        wait_queue_check_later(q, w);
    }
    p->registers = false;
}

static void parked_free(struct group_queue *q, struct parked *p)
{
    parked_left_log(q, p);
    for (uint32_t i = 0; i < p->n_links; i++) {
        struct wait_queue *w = p->links[i].queue;
        list_remove(&p->links[i].in_queue);
        wait_queue_release(q, w);
    }
    map_remove(&q->parked_by_requester, &p->by_requester);
    list_remove(&p->all);
    map_remove(&q->parked_by_req, &p->by_req);
    syn_assert(q->n_parked > 0);
    q->n_parked--;
    q->n_watches -= p->watch;
    buf_fini(&p->op);
    free(p);
}

/* False: not a claim as queue_codec.c writes it. */
static bool claim_decode(slice_t op, struct queue_head *h, struct queue_claim *c)
{
    struct reader r = reader_of(op);
    return queue_get_head(&r, h) && h->kind == QUEUE_OP_CLAIM && queue_get_claim(&r, CLUSTER_VERSION_NEWEST, c) && c->n_parts <= LIMIT_PARTITIONS;
}

static struct parked *parked_new(struct group_queue *q, node_id_t from, uint64_t seq, uint8_t flags, slice_t op)
{
    struct queue_head h;
    struct queue_claim c;
    if (!claim_decode(op, &h, &c)) {
        return NULL;
    }
    struct parked *p = xcalloc(1, sizeof *p + c.n_parts * sizeof p->links[0]);
    buf_append_slice(&p->op, op);
    bool ok = claim_decode(buf_slice(&p->op), &h, &p->claim);
    syn_assert(ok);
    p->req = h.req;
    p->from = from;
    p->seq = seq;
    p->wait = (flags & CLAIM_WAITS) != 0;
    p->level = flags >> CLAIM_LEVEL_SHIFT;
    p->watch = (flags & CLAIM_WATCHES) != 0;
    struct reader r = reader_of(p->claim.parts);
    for (uint32_t i = 0; i < p->claim.n_parts; i++) {
        uint32_t partition = reader_u32(&r);
        reader_u64(&r);
        struct parked_link *l = &p->links[p->n_links++];
        l->claim = p;
        l->queue = wait_queue_get(at_get(q, p->claim.topic, partition), p->claim.group);
        l->queue->n_claims++;
        list_push_back(p->watch ? &l->queue->offers : &l->queue->waiting, &l->in_queue);
    }
    list_push_back(&q->parked, &p->all);
    map_insert(&q->parked_by_req, &p->by_req, request_id_hash(p->req));
    map_insert(&q->parked_by_requester, &p->by_requester, requester_hash(from, seq));
    q->n_parked++;
    q->n_watches += p->watch;
    return p;
}

static void answer(struct node *n, struct node_group *g, struct parked *p, slice_t bytes)
{
    struct request_id req = p->req;
    parked_free(group_queue(g), p);
    group_send_result(n, g, req, bytes);
}

static void answer_nothing(struct node *n, struct node_group *g, struct parked *p)
{
    static const uint8_t bytes[5] = {QUEUE_DONE, 0, 0, 0, 0};
    answer(n, g, p, slice_of(bytes, sizeof bytes));
}

/* Tells the node of an XREADGROUP that its claim has a place in the queue. */
static void report_waiting(struct node *n, const struct parked *p)
{
    if (p->claim.keeps_consumer) {
        reads_report_waiting(n, p->seq, p->from);
    }
}

/* There is nothing for it now: it waits, if it may and that can help. */
static void found_nothing(struct node *n, struct node_group *g, struct parked *p)
{
    const char *held_up = queue_sm_held_up(queue_machine(g)->sm, &p->claim);
    if (held_up != NULL) {
        struct buf b = {0};
        buf_put_u8(&b, QUEUE_LIMIT);
        buf_append_str(&b, held_up);
        answer(n, g, p, buf_slice(&b));
        buf_fini(&b);
    } else if (!p->wait) {
        answer_nothing(n, g, p);
    } else {
        report_waiting(n, p);
    }
}

/* Answers a watch if its node no longer knows the offer well enough. Returns true if it did. */
static bool report_offer(struct node *n, struct node_group *g, struct parked *p)
{
    const struct queue_sm *sm = queue_machine(g)->sm;
    struct queue_offer offer = queue_sm_offer(sm, &p->claim);
    offer = offer.level == 0 && parked_expects_message(p) ? (struct queue_offer){1, 1} : offer;
    if (offer.level == p->level && offer.messages / 2 < p->claim.count) {
        return false;
    }
    struct buf reply = {0};
    offer_row_put(&reply, &(struct offer_row){{QUEUE_DONE, 0}, offer, queue_sm_topic(sm, p->claim.topic, NULL, NULL, NULL)});
    answer(n, g, p, buf_slice(&reply));
    buf_fini(&reply);
    return true;
}

/* Returns true if it answered one of the queue's watches, which may have freed the queue. */
static bool wait_queue_report(struct node *n, struct node_group *g, struct wait_queue *w)
{
    if (list_empty(&w->offers) || wait_queue_is_covered(g, w)) { /* C3 */
        return false;
    }
    list_each(it, &w->offers) {
        if (report_offer(n, g, CONTAINER_OF(it, struct parked_link, in_queue)->claim)) {
            return true;
        }
    }
    return false;
}

/* Returns true for a claim of a shared consumer group whose node seems to have failed. Its messages would wait for their
 * visibility timeout while other consumers are idle. A node that is alive sends another claim after an empty reply. */
static bool parked_is_deserted(struct node *n, const struct parked *p)
{
    if (!p->claim.shared || !p->wait || p->from == 0) {
        return false;
    }
    const struct node_peer *peer = requester_by_id(n, p->from);
    return peer == NULL || !peer_linked(peer) || n->now_ms > peer->heard_ms + n->opt.election_ms_max;
}

static enum propose_result parked_propose(struct node *n, struct node_group *g, struct parked *p)
{
    struct buf payload = {0};
    uint64_t index;
    syn_assert(!p->proposed);
    buf_put_u8(&payload, SERVICE_QUEUE);
    struct reader op = reader_of(buf_slice(&p->op));
    struct queue_head head;
    queue_get_head(&op, &head);
    head.wall_ms = n->wall_ms; /* A claim can make dead letters, which are sorted by this time. */
    queue_put_head(&payload, &head);
    buf_append(&payload, op.p, reader_left(&op));
    uint64_t most = client_memory_reply_limit(n, UINT64_C(2) * LIMIT_UNIT_BYTES) / 2;
    if (p->claim.max_bytes > most) { /* This node builds the reply, and may have far less memory than a gateway. */
        le32_put(payload.ptr + payload.len - sizeof(uint32_t), (uint32_t)most);
    }
    enum propose_result r = group_propose(n, g, buf_slice(&payload), &index);
    p->proposed = r == PROPOSE_OK;
    for (uint32_t i = 0; p->proposed && i < p->n_links; i++) {
        list_remove(&p->links[i].in_queue);
        p->links[i].queue->requested += p->claim.count;
    }
    buf_fini(&payload);
    return r;
}

/* Returns true if a new claim may wait its turn, because earlier claims are about to take everything that it could. */
static bool parked_is_covered(const struct node_group *g, const struct parked *p)
{
    bool covered = p->wait && p->n_links > 0;
    for (uint32_t i = 0; covered && i < p->n_links; i++) {
        covered = wait_queue_is_covered(g, p->links[i].queue);
    }
    return covered;
}

/* Returns true if the limits of its consumer group leave no room for a waiting claim after those that come first. */
static bool parked_must_yield(const struct node_group *g, const struct parked *p, const struct wait_queue *w)
{
    struct queue_sm *sm = queue_machine(g)->sm;
    return p->wait && queue_sm_has_limits(sm, p->claim.topic, p->claim.group) &&
           queue_sm_must_yield(sm, &p->claim, p->req.origin, wait_queue_head(w) == p ? w->requested : UINT32_MAX);
}

slice_t claim_operation(slice_t payload)
{
    size_t extra = CLAIM_OP_AT + (payload.len > CLAIM_OP_AT && payload.ptr[1] & CLAIM_LATE ? sizeof(uint64_t) : 0);
    return payload.len > extra ? slice_of(payload.ptr + CLAIM_OP_AT, payload.len - extra) : SLICE_NONE;
}

/* Returns true if the reply to a claim that was made after the log time `since_ms` may have been forgotten, or may be
 * before a new entry fetches it. */
static bool may_run_twice(const struct node *n, const struct node_group *g, struct request_id req, uint64_t since_ms)
{
    uint64_t window_ms = bound_of(n->opt.bounds, BOUND_IDEM_MS);
    return queue_sm_answered(queue_machine(g)->sm, req) ? group_log_now(n, g) >= since_ms + window_ms * 3 / 4
                                                        : g->applied_time >= since_ms + window_ms;
}

enum forward_status queue_claim_take(struct node *n, struct node_group *g, node_id_t from, uint64_t seq, slice_t payload)
{
    if (!g->ready) {
        return FORWARD_NOT_READY;
    }
    slice_t op = claim_operation(payload);
    struct queue_head h;
    struct queue_claim c;
    if (!claim_decode(op, &h, &c)) {
        metrics_refused(&n->metrics, REFUSED_FORWARD);
        return FORWARD_OK;
    }
    if (parked_find(group_queue(g), h.req) != NULL) {
        if ((payload.ptr[1] & CLAIM_WAITS) == 0) {
            queue_claim_cancel(n, g, from, seq); /* Its withdrawal may have been lost with a link. */
        } else {
            report_waiting(n, parked_find(group_queue(g), h.req));
        }
        return FORWARD_OK; /* asked again; C1 */
    }
    if (payload.ptr[1] & CLAIM_LATE && may_run_twice(n, g, h.req, le64_get(op.ptr + op.len))) {
        reads_answer(n, seq, from,
                     reply_from_resp(SLICE_LIT("-UNCERTAIN this node was cut off for too long to learn the outcome: messages may be pending for this consumer\r\n")));
        return FORWARD_OK;
    }
    struct parked *p = parked_new(group_queue(g), from, seq, payload.ptr[1], op);
    syn_assert(p != NULL);
    if (p->watch) {
        if (!report_offer(n, g, p) && !p->wait) {
            answer_nothing(n, g, p);
        }
        return FORWARD_OK;
    }
    const struct queue_sm *sm = queue_machine(g)->sm;
    /* Under PBFT this replica may lag behind a publish that another node has acknowledged. A claim that does not wait is
     * therefore ordered like any read, even if nothing is available here. */
    bool must_order = consensus_is_bft(n->opt.protocol) && !p->wait;
    bool yields = p->n_links > 0 && parked_must_yield(g, p, p->links[0].queue);
    bool has_turn = must_order || queue_sm_answered(sm, p->req) || (!yields && queue_sm_available(sm, &p->claim) && !parked_is_covered(g, p));
    has_turn |= p->wait && parked_expects_message(p);
    p->registers = queue_sm_note_poll(queue_machine(g)->sm, &p->claim, group_log_now(n, g)) && !has_turn;
    if (has_turn || p->registers) {
        switch (parked_propose(n, g, p)) {
        case PROPOSE_OK: break;
        case PROPOSE_BUSY: parked_free(group_queue(g), p); return FORWARD_BUSY;
        case PROPOSE_NOT_LEADER: parked_free(group_queue(g), p); return FORWARD_NOT_LEADER;
        default: parked_free(group_queue(g), p); return FORWARD_NOT_READY;
        }
    } else {
        found_nothing(n, g, p);
    }
    return FORWARD_OK;
}

void queue_claim_cancel(struct node *n, struct node_group *g, node_id_t from, uint64_t seq)
{
    struct requester_key k = {from, seq};
    struct map_node *m = map_find(&group_queue(g)->parked_by_requester, requester_hash(from, seq), &k, requester_eq);
    if (m == NULL) {
        return;
    }
    struct parked *p = CONTAINER_OF(m, struct parked, by_requester);
    bool waited = p->wait;
    p->wait = false;
    if (waited && !p->proposed) {
        answer_nothing(n, g, p);
    }
}

bool queue_claim_applied(struct node *n, struct node_group *g, const struct queue_result *r)
{
    struct parked *p = parked_find(group_queue(g), r->req);
    if (p == NULL) {
        return r->again; /* a follower, or a leader that came after it: whoever asked asks again */
    }
    parked_left_log(group_queue(g), p);
    if (!r->again) {
        parked_free(group_queue(g), p);
        return false;
    }
    if (!p->wait && r->unfinished) {
        parked_propose(n, g, p); /* If the log accepts nothing now, its queue or the next leader proposes it. */
    } else if (!p->wait) {
        found_nothing(n, g, p);
    } else {
        report_waiting(n, p);
    }
    return true;
}

/* Who waits at a topic that is deleted hears that it was there: one more byte than who comes too late. */
static void answer_deleted(struct node *n, struct node_group *g, struct parked *p)
{
    static const uint8_t bytes[2] = {QUEUE_NO_TOPIC, 1};
    answer(n, g, p, slice_of(bytes, sizeof bytes));
}

/* Answers or proposes the head of the queue, or takes the queue off the list to check if its head has to wait. An
 * answer may free the queue. Returns false if the log accepts no entry now. */
static bool wait_queue_step(struct node *n, struct node_group *g, struct wait_queue *w)
{
    const struct queue_sm *sm = queue_machine(g)->sm;
    struct parked *p = wait_queue_head(w);
    bool available = p != NULL && queue_sm_available(sm, &p->claim);
    if (available && !queue_sm_topic(sm, w->at->topic, NULL, NULL, NULL)) {
        answer_deleted(n, g, p);
    } else if (available && parked_is_deserted(n, p)) {
        answer_nothing(n, g, p);
    } else if (available && !wait_queue_is_covered(g, w) && !parked_must_yield(g, p, w)) {
        return parked_propose(n, g, p) == PROPOSE_OK;
    } else if (p != NULL && !available && (!p->wait || queue_sm_held_up(sm, &p->claim) != NULL)) {
        found_nothing(n, g, p);
    } else if (!wait_queue_report(n, g, w)) {
        list_remove(&w->to_check);
    }
    return true;
}

void queue_claims_serve(struct node *n, struct node_group *g)
{
    struct list *queues = &group_queue(g)->queues_to_check;
    bool accepts = true;
    end_expectations(group_queue(g), g->applied);
    while (accepts && g->ready && !list_empty(queues)) {
        accepts = wait_queue_step(n, g, CONTAINER_OF(queues->next, struct wait_queue, to_check));
    }
}

/* Returns the first queue after `l` whose consumer group is not paused, or NULL. Those that it passes move to the end. */
static struct wait_queue *next_unpaused(const struct node_group *g, struct parked_at *a, struct list *l)
{
    for (struct wait_queue *w; l->next != &a->queues && !(w = CONTAINER_OF(l->next, struct wait_queue, of_partition))->is_paused;) {
        w->is_paused = queue_sm_is_paused(queue_machine(g)->sm, a->topic, a->partition, buf_slice(&w->group));
        if (!w->is_paused) {
            return w;
        }
        list_remove(&w->of_partition);
        list_push_back(&a->queues, &w->of_partition);
    }
    return NULL;
}

void queue_claims_wake(struct node_group *g, uint64_t topic, uint32_t partition, bool wakes_paused)
{
    struct parked_at *a = at_find(group_queue(g), topic, partition);
    if (a == NULL) {
        return;
    }
    if (wakes_paused) {
        list_each(it, &a->queues) {
            CONTAINER_OF(it, struct wait_queue, of_partition)->is_paused = false;
            wait_queue_check_later(group_queue(g), CONTAINER_OF(it, struct wait_queue, of_partition));
        }
        return;
    }
    for (struct wait_queue *w = next_unpaused(g, a, &a->queues); w != NULL; w = next_unpaused(g, a, &w->of_partition)) {
        wait_queue_check_later(group_queue(g), w);
    }
}

/* Offers the message that was just proposed, so that a claim can travel while it is being replicated. */
static void wait_queue_expect(struct node *n, struct node_group *g, struct wait_queue *w)
{
    if (w->expected_index != 0 || w->requested > 0 || list_empty(&w->offers) || consensus_is_bft(n->opt.protocol) ||
        queue_sm_backlog(queue_machine(g)->sm, w->at->topic, w->at->partition, buf_slice(&w->group)) > 0) {
        return;
    }
    struct consensus_status status;
    consensus_status(g->consensus, &status);
    w->expected_index = status.last;
    w->n_claims++;
    list_push_back(&group_queue(g)->queues_expecting, &w->expecting);
    while (wait_queue_report(n, g, w)) {
    }
}

/* One more message of the PUBLISH that was just proposed is meant for this queue. A claim that follows an earlier
 * PUBLISH in the log cannot take it, so spare capacity counts within one operation only. */
static void wait_queue_follow_publish(struct node *n, struct node_group *g, struct wait_queue *w)
{
    if (queue_sm_has_limits(queue_machine(g)->sm, w->at->topic, buf_slice(&w->group))) {
        return; /* The claim might find no room, so it waits until the message is applied. */
    }
    if (w->publish_no != group_queue(g)->publishes) {
        w->publish_no = group_queue(g)->publishes;
        w->spare = 0;
    }
    struct parked *p = wait_queue_head(w);
    if (w->spare == 0 && p != NULL && !parked_is_deserted(n, p) && parked_propose(n, g, p) == PROPOSE_OK) {
        w->spare = p->claim.count;
    }
    w->spare -= w->spare > 0;
    wait_queue_expect(n, g, w);
}

void queue_claims_follow(struct node *n, struct node_group *g, uint64_t topic, uint32_t partition, bool new_entry)
{
    struct parked_at *a = at_find(group_queue(g), topic, partition);
    group_queue(g)->publishes += new_entry;
    if (a == NULL) {
        return;
    }
    for (struct wait_queue *w = next_unpaused(g, a, &a->queues); w != NULL; w = next_unpaused(g, a, &w->of_partition)) {
        wait_queue_follow_publish(n, g, w);
    }
}

void queue_claims_behind(struct node *n, struct node_group *g, slice_t op)
{
    struct reader r = reader_of(op);
    struct queue_head h;
    if (group_queue(g)->n_parked == 0 || !g->ready || !queue_get_head(&r, &h) || h.kind != QUEUE_OP_PUBLISH) {
        return;
    }
    group_queue(g)->publishes++;
    uint32_t count = reader_u32(&r);
    struct publish_item it;
    for (uint32_t i = 0; i < count && queue_get_item(&r, &it); i++) {
        if (it.delay_ms == 0) {
            queue_claims_follow(n, g, it.topic, it.partition, false);
        }
    }
}

void claims_free(struct group_queue *q)
{
    end_expectations(q, UINT64_MAX);
    while (!list_empty(&q->parked)) {
        parked_free(q, CONTAINER_OF(q->parked.next, struct parked, all));
    }
}

void queue_claims_drop(struct node_group *g, node_id_t from)
{
    end_expectations(group_queue(g), UINT64_MAX);
    list_each_safe(it, &group_queue(g)->parked) {
        struct parked *p = CONTAINER_OF(it, struct parked, all);
        if (from == 0 || p->from == from) {
            parked_free(group_queue(g), p);
        }
    }
}
