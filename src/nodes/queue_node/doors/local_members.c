/* The members of consumer groups that consume by this node: they join in group 0, are kept alive, and learn their partitions.
 *
 * One JOIN carries all that must be heard of; a member lives while its last connection is open, or it was used within its TTL,
 * but no longer than MAXPOLL after its last poll. Not
 * responsible for who gets what (topics.h) nor for taking messages (queue_consume.c). */
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/machine/reply_rows.h"

#include "utils/alloc.h"
#include "utils/hash.h"

enum { MEMBER_TTL_MS = 10000, JOIN_ITEMS_MAX = 512, RENEW_RETRY_MS = 300, MAX_POLL_DEFAULT_MIN_MS = 20000 };
/* With more members than CROWDED_MEMBERS, refused ones and the idle ones of streams are freed early, because no budget counts
 * them. The timers visit every member for that, so they wait for a millisecond for every MEMBERS_PER_MS of them. */
enum { CROWDED_MEMBERS = 1024, MEMBERS_PER_MS = 100 };

struct local_member_key { uint64_t topic; slice_t group, consumer; bool shared; };

static bool key_eq(const struct map_node *x, const void *key)
{
    const struct local_member *m = CONTAINER_OF(x, struct local_member, by_key);
    const struct local_member_key *k = key;
    return m->topic_id == k->topic && m->shared == k->shared && slice_eq(local_member_group(m), k->group) && slice_eq(local_member_consumer(m), k->consumer);
}

static uint64_t key_hash(const struct node *n, const struct local_member_key *k)
{
    return hash_u64(k->topic ^ hash_bytes(n->hash_key, k->group) ^ hash_u64(hash_bytes(n->hash_key ^ 1, k->consumer)));
}

struct local_member *local_member_find(struct node *n, struct topic_ref *t, slice_t group, slice_t consumer, bool shared)
{
    struct local_member_key k = {t->id, group, consumer, shared};
    struct map_node *x = map_find(&queue_doors(n)->members, key_hash(n, &k), &k, key_eq);
    return x != NULL ? CONTAINER_OF(x, struct local_member, by_key) : NULL;
}

/* A bare stream has one partition, which all consumers of a group read. */
struct local_member *local_member_of_stream(struct node *n, struct topic_ref *t, slice_t group, slice_t consumer)
{
    struct local_member *m = local_member_get(n, t, group, consumer, false);
    if (!m->stream) {
        m->stream = m->joined = m->subscription.admits = true;
        m->parts = xmalloc(sizeof *m->parts);
        m->parts[0] = (struct local_member_part){.group = t->groups[0]};
        m->n_parts = 1;
    }
    return m;
}

struct local_member *local_member_get(struct node *n, struct topic_ref *t, slice_t group, slice_t consumer, bool shared)
{
    struct local_member *m = local_member_find(n, t, group, consumer, shared);
    if (m == NULL) {
        struct local_member_key k = {t->id, group, consumer, shared};
        m = xcalloc(1, sizeof *m + group.len + consumer.len);
        *m = (struct local_member){.topic = t, .topic_id = t->id, .shared = shared, .ttl_ms = MEMBER_TTL_MS, .group_len = (uint16_t)group.len,
                             .consumer_len = (uint16_t)consumer.len};
        memcpy(m->bytes, group.ptr, group.len);
        memcpy(m->bytes + group.len, consumer.ptr, consumer.len);
        list_init(&m->consumes);
        topic_hold(t);
        map_insert(&queue_doors(n)->members, &m->by_key, key_hash(n, &k));
        list_push_back(&queue_doors(n)->members_all, &m->all);
        struct queue_doors *d = queue_doors(n);
        uint64_t sweep_ms = n->now_ms + d->members.count / MEMBERS_PER_MS;
        d->members_ms = d->members.count > CROWDED_MEMBERS && sweep_ms < d->members_ms ? sweep_ms : d->members_ms;
    }
    m->used_ms = m->polled_ms = n->now_ms;
    return m;
}

static void release(struct queue_doors *d, struct local_member *m)
{
    map_remove(&d->members, &m->by_key);
    list_remove(&m->all);
    topic_release(d, m->topic);
    free(m->parts);
    free(m->subscription.seqs);
    buf_fini(&m->subscription.error);
    free(m);
}

static void local_member_free(struct node *n, struct local_member *m)
{
    offers_leave(n, m);
    subscription_reset(n, m);
    release(queue_doors(n), m);
}

void local_member_refuse(struct node *n, struct local_member *m, slice_t error)
{
    m->joined = m->rejoin = false;
    m->used_ms = 0;
    subscription_reset(n, m);
    consumes_of_member(n, m, error);
}

void local_member_left(struct node *n, struct local_member *m)
{
    local_member_refuse(n, m, SLICE_LIT("-UNBLOCKED the consumer left its group\r\n"));
    if (!m->joining && list_empty(&m->consumes)) { /* else it is freed when the answer is there */
        local_member_free(n, m);
    }
}

static int by_group(const void *a, const void *b)
{
    const struct local_member_part *x = a, *y = b;
    if (x->group != y->group) {
        return x->group < y->group ? -1 : 1;
    }
    return x->partition < y->partition ? -1 : x->partition > y->partition;
}

static bool has_parts(const struct local_member *m, const struct local_member_part *parts, uint32_t count)
{
    bool same = count == m->n_parts;
    for (uint32_t i = 0; same && i < count; i++) {
        same = parts[i].partition == m->parts[i].partition && parts[i].since == m->parts[i].since && parts[i].group == m->parts[i].group;
    }
    return same;
}

/* Reads one member's answer; m NULL: only past it. */
static bool take_joined(struct node *n, struct local_member *m, struct reader *r, uint8_t *code)
{
    *code = reader_u8(r);
    if (*code != TOPIC_DONE) {
        return r->ok;
    }
    uint64_t generation = reader_u64(r);
    uint32_t count = reader_u32(r);
    if (!r->ok || count > LIMIT_PARTITIONS) {
        return false;
    }
    bool has_all = m != NULL && m->shared && count == 0;
    count = has_all ? m->topic->config.partitions : count;
    struct local_member_part *parts = xmalloc((count + 1) * sizeof *parts);
    for (uint32_t i = 0; i < count; i++) {
        struct assignment_row row = {i, generation};
        if (!has_all) {
            assignment_row_get(r, &row);
        }
        parts[i] = (struct local_member_part){.partition = row.partition, .since = row.since};
        bool known = m != NULL && parts[i].partition < m->topic->config.partitions && m->topic->id == m->topic_id;
        parts[i].group = known ? m->topic->groups[parts[i].partition] : 0;
    }
    if (m == NULL || !r->ok || generation < m->generation) {
        free(parts);
        return r->ok;
    }
    qsort(parts, count, sizeof *parts, by_group);
    bool changed = !has_parts(m, parts, count);
    free(m->parts);
    m->parts = parts;
    m->n_parts = count;
    m->generation = generation;
    if (changed) {
        m->rejoin |= generation < m->announced; /* Its former partitions may have been compared with the newer assignment. */
        offers_leave(n, m);
    }
    return true;
}

/* The members asked for, in order; freed with the request. */
struct join {
    struct list link;
    bool renew;                /* of members that must be members already */
    uint64_t sent_ms;
    uint32_t n;
    struct local_member *members[];
};

static bool renews(const struct local_member *m)
{
    return m->joined && !m->force_join;
}

/* It was no member any more when it was renewed. Who was heard of within its TTL has left, by another node; else it was given up, and comes back. */
static void local_member_lost(struct node *n, struct local_member *m)
{
    bool left = !m->force_join && n->now_ms - m->join_sent_ms < m->ttl_ms - m->ttl_ms / 8;
    m->rejoin = false;
    m->joined = false;
    if (left) {
        local_member_left(n, m);
    } else {
        local_member_join(n, m);
    }
}

static void positions_checked(struct node *n, struct request *r, struct reply a)
{
    struct local_member *m = (struct local_member *)(uintptr_t)r->arg;
    struct reader rd = reader_of(a.bytes);
    struct partition_row partition;
    struct group_info position;
    uint32_t left = a.kind == REPLY_RESULT && reader_u8(&rd) == QUEUE_DONE ? reader_u32(&rd) : 0;
    for (m->has_positions = left > 0; left > 0 && m->has_positions; left--) {
        m->has_positions = partition_row_get(&rd, &partition) && reader_u32(&rd) == 1 && position_row_get(&rd, &position);
    }
    m->joining = false;
    if (m->has_positions && m->used_ms != 0) {
        local_member_join(n, m);
        return;
    }
    struct buf error = {0};
    topic_code_error(&error, TOPIC_NO_MEMORY_FOR_GROUP, topic_name(m->topic));
    local_member_refuse(n, m, a.kind == REPLY_RESULT ? buf_slice(&error) : a.bytes);
    buf_fini(&error);
}

/* The directory does not know a consumer group that QUEUE.SEEK has created, although it may hold the backlog. */
static void check_positions(struct node *n, struct local_member *m)
{
    struct request *r = request_new(n, m->topic->groups[0], REQUEST_READ, false, positions_checked);
    r->arg = (uintptr_t)m;
    m->joining = true;
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, &(struct queue_query){.kind = QQ_INFO, .topic = m->topic_id, .name = local_member_group(m)});
    request_submit(n, r);
}

/* error: instead of a code. */
static void join_answer(struct node *n, struct local_member *m, uint8_t code, uint64_t before, slice_t error, enum subscription_state state, uint64_t as_of)
{
    bool was = m->joined;
    m->joining = false;
    /* The TTL may have run since the request was sent, if a long command has held up the reply. */
    bool is_late = code == TOPIC_DONE && n->now_ms > m->join_sent_ms + m->ttl_ms / 3;
    local_member_renew_in(n, m, error.len > 0 || is_late ? RENEW_RETRY_MS : UINT64_MAX);
    if (m->used_ms == 0 && list_empty(&m->consumes)) {
        local_member_free(n, m);
        return;
    }
    if (error.len == 0 && code == TOPIC_NO_MEMBER) {
        local_member_lost(n, m);
        return;
    }
    if (error.len > 0 && was) {
        consumes_joined(n, m, error); /* nobody may wait for ever for an assignment that nobody can give */
    } else if (error.len > 0) {
        m->joined = false;
        consumes_of_member(n, m, error);
    } else if (code == TOPIC_UNKNOWN) {
        topic_invalidate(m->topic, m->topic_id);
        consumes_topic_gone(n, m);
        local_member_free(n, m);
        return;
    } else if (code == TOPIC_NO_MEMORY_FOR_GROUP && !m->has_positions) {
        check_positions(n, m);
        return;
    } else if (code != TOPIC_DONE) {
        struct buf b = {0};
        topic_code_error(&b, code, topic_name(m->topic));
        local_member_refuse(n, m, buf_slice(&b));
        buf_fini(&b);
    } else {
        if (!was) { /* QUEUE.FORGET may have removed the positions while it was not a member. */
            subscription_reset(n, m);
        }
        m->joined = true;
        m->has_positions = false;
        subscription_update(n, m, state, as_of);
        if (!was || m->generation != before) {
            consumes_of_member(n, m, SLICE_NONE);
        } else {
            consumes_joined(n, m, SLICE_NONE);
        }
    }
    if (m->rejoin) {
        m->rejoin = false;
        local_member_join(n, m);
    }
}

static void join_done(struct node *n, struct request *r, struct reply a)
{
    struct join *j = (struct join *)(uintptr_t)r->arg;
    struct reader rd = reader_of(a.bytes);
    uint8_t all = reader_u8(&rd);
    bool ok = a.kind == REPLY_RESULT && all == TOPIC_DONE && reader_u32(&rd) == j->n;
    slice_t error = a.kind == REPLY_RESULT ? SLICE_NONE : a.bytes;
    size_t tail = sizeof(uint64_t) + j->n;
    ok = ok && reader_left(&rd) >= tail;
    struct reader states = reader_of(ok ? slice_of(a.bytes.ptr + a.bytes.len - tail, tail) : SLICE_NONE);
    uint64_t as_of = reader_u64(&states);
    list_remove(&j->link);
    for (uint32_t i = 0; i < j->n; i++) {
        struct local_member *m = j->members[i];
        uint64_t before = m->generation;
        uint8_t code = all;
        ok = ok && take_joined(n, m, &rd, &code);
        m->join_sent_ms = ok && code == TOPIC_DONE ? j->sent_ms : m->join_sent_ms;
        if (ok && code == TOPIC_DONE) {
            topic_note_found(m->topic, r);
        }
        m->force_join = m->force_join && (j->renew || !ok || code != TOPIC_DONE);
        error = ok || all != TOPIC_DONE ? error : reply_malformed().bytes;
        join_answer(n, m, code, before, error, reader_u8(&states), as_of);
    }
    free(j);
}

void local_member_renew_in(struct node *n, struct local_member *m, uint64_t ms)
{
    struct queue_doors *d = queue_doors(n);
    uint64_t wait_ms = ms < m->ttl_ms / 3 ? ms : m->ttl_ms / 3, step_ms = 1;
    while (step_ms * 8 <= wait_ms) {
        step_ms *= 2;
    }
    /* Rounding down, by at most a quarter of the wait, lets members that joined at different times share an entry. */
    m->renew_ms = (n->now_ms + wait_ms) / step_ms * step_ms;
    d->members_ms = m->renew_ms < d->members_ms ? m->renew_ms : d->members_ms;
}

static void join_send(struct node *n, struct join *j)
{
    struct request *r = topics_request(n, j->renew ? TOPIC_OP_RENEW : TOPIC_OP_JOIN, join_done);
    r->arg = (uintptr_t)j;
    j->sent_ms = n->now_ms;
    list_push_back(&queue_doors(n)->joins, &j->link);
    topic_put_join(&r->payload, j->n);
    for (uint32_t i = 0; i < j->n; i++) {
        struct local_member *m = j->members[i];
        m->joining = true;
        topic_put_join_item(&r->payload, &(struct topic_join){.topic = m->topic_id, .group = local_member_group(m), .consumer = local_member_consumer(m),
                                                              .ttl_ms = m->ttl_ms, .node = n->opt.self});
    }
    for (uint32_t i = 0; i < j->n; i++) {
        const struct subscription *s = &j->members[i]->subscription;
        topic_put_join_terms(&r->payload, &(struct topic_join_terms){j->members[i]->shared, s->is_confirmed ? s->as_of : j->members[i]->has_positions ? SUBSCRIBED_BY_SEEK : 0});
    }
    request_submit(n, r);
}

void local_member_join(struct node *n, struct local_member *m)
{
    if (m->joining) {
        m->rejoin = true;
        return;
    }
    struct join *j = xmalloc(sizeof *j + sizeof j->members[0]);
    j->n = 1;
    j->renew = renews(m);
    j->members[0] = m;
    join_send(n, j);
}

/* Returns how long a member may stay away between two polls. By default that is its visibility time: after it, the
 * messages that it took are meant for others anyway. The minimum keeps short visibility times from causing rebalances. */
static uint64_t max_poll_ms(const struct local_member *m)
{
    if (m->max_poll_ms > 0) {
        return m->max_poll_ms;
    }
    uint64_t visibility_ms = m->visibility_ms > 0 ? m->visibility_ms : m->topic->config.visibility_ms;
    uint64_t least_ms = m->ttl_ms > MAX_POLL_DEFAULT_MIN_MS ? m->ttl_ms : MAX_POLL_DEFAULT_MIN_MS;
    return visibility_ms > least_ms ? visibility_ms : least_ms;
}

/* Nobody but this node knows of a stream's: it is made anew when it is named, and one connection may name any number. */
static bool local_member_alive(struct node *n, const struct local_member *m)
{
    if (!list_empty(&m->consumes)) {
        return true;
    }
    if (m->stream && queue_doors(n)->members.count > CROWDED_MEMBERS) {
        return false;
    }
    /* A member that hangs expires by its TTL. A LEAVE could remove a successor of the same name on another node. */
    if (m->used_ms == 0 || grace_has_expired(n, m->polled_ms + max_poll_ms(m))) {
        return false;
    }
    return (!m->stream && m->conn != 0 && conn_find(n, m->conn) != NULL) || !grace_has_expired(n, m->used_ms + m->ttl_ms);
}

/* Those that are due are heard of together; those that nobody uses any more are let go, and leave by their TTL. */
void local_members_timers(struct node *n)
{
    struct queue_doors *d = queue_doors(n);
    if (n->now_ms < d->members_ms || list_empty(&d->members_all)) {
        return;
    }
    struct join *j = NULL;
    uint64_t next = n->now_ms + MEMBER_TTL_MS / 3;
    list_each_safe(it, &d->members_all) {
        struct local_member *m = CONTAINER_OF(it, struct local_member, all);
        if (m->joining) {
            continue;
        }
        if (!local_member_alive(n, m)) {
            local_member_free(n, m);
            continue;
        }
        if (m->stream) {
            continue;
        }
        uint64_t due = m->renew_ms;
        if (due > n->now_ms) {
            next = due < next ? due : next;
            continue;
        }
        if (j == NULL) {
            j = xmalloc(sizeof *j + JOIN_ITEMS_MAX * sizeof j->members[0]);
            j->n = 0;
            j->renew = renews(m);
        }
        if (j->renew != renews(m)) {
            next = n->now_ms; /* in the next turn */
            continue;
        }
        j->members[j->n++] = m;
        if (j->n == JOIN_ITEMS_MAX) {
            next = n->now_ms;
            break;
        }
    }
    d->members_ms = next;
    if (j != NULL) {
        join_send(n, j);
    }
}

uint64_t local_members_deadline(const struct node *n)
{
    return list_empty(&queue_doors(n)->members_all) ? UINT64_MAX : queue_doors(n)->members_ms;
}

void local_members_fini(struct queue_doors *d)
{
    while (!list_empty(&d->joins)) {
        struct join *j = CONTAINER_OF(d->joins.next, struct join, link);
        list_remove(&j->link);
        free(j);
    }
    while (!list_empty(&d->members_all)) {
        release(d, CONTAINER_OF(d->members_all.next, struct local_member, all));
    }
    map_fini(&d->members);
}
