/* Consumer groups and their members: who is alive, who has which partition, in which generation (docs/internals/queue.md, "Consumer groups").
 *
 * Invariants: Q5 a partition has at most one member in a generation; Q10 assignments are total and balanced (topic_assign); a generation grows
 * with every change of an assignment and never otherwise, so that an old one can be told; a JOIN of a known member only moves its deadline. */
#include "nodes/queue_node/machine/topics_internal.h"
#include "nodes/queue_node/machine/reply_rows.h"

#include "utils/array.h"
#include "utils/hash.h"

enum { JOIN_TERMS_BYTES = 1 + 8 };

struct name_key { const void *of; slice_t name; };

static bool group_eq(const struct map_node *m, const void *key)
{
    const struct consumer_group *g = CONTAINER_OF(m, struct consumer_group, by_name);
    const struct name_key *k = key;
    return g->topic == k->of && slice_eq(consumer_group_name(g), k->name);
}

static bool member_eq(const struct map_node *x, const void *key)
{
    const struct member_row *m = CONTAINER_OF(x, struct member_row, by_name);
    const struct name_key *k = key;
    return m->group == k->of && slice_eq(member_name(m), k->name);
}

static uint64_t group_hash(const struct topics *t, const struct topic *x, slice_t name)
{
    return hash_u64(x->id ^ hash_bytes(t->opt.hash_key, name));
}

static uint64_t member_hash(const struct topics *t, const struct consumer_group *g, slice_t name)
{
    return hash_u64(g->topic->id ^ hash_bytes(t->opt.hash_key, consumer_group_name(g)) ^ hash_u64(hash_bytes(t->opt.hash_key ^ 1, name)));
}

struct consumer_group *consumer_group_find(const struct topics *t, const struct topic *x, slice_t name)
{
    struct name_key k = {x, name};
    struct map_node *m = map_find((struct map *)&t->groups_by_name, group_hash(t, x, name), &k, group_eq);
    return m != NULL ? CONTAINER_OF(m, struct consumer_group, by_name) : NULL;
}

struct consumer_group *consumer_group_new(struct topics *t, struct topic *x, slice_t name)
{
    struct consumer_group *g = xcalloc(1, sizeof *g + name.len);
    g->topic = x;
    g->name_len = (uint32_t)name.len;
    memcpy(g->name, name.ptr, name.len);
    g->since = xcalloc(x->config.partitions, sizeof *g->since);
    g->owner = xcalloc(x->config.partitions, sizeof(void *));
    list_init(&g->members);
    list_init(&g->changing);
    g->generation = x->floor;
    snap_add(&t->snap_writer, &x->consumer_groups, &g->of_topic);
    x->n_consumer_groups++;
    consumer_group_charge(t, g, 1);
    t->stats.groups++;
    map_insert(&t->groups_by_name, &g->by_name, group_hash(t, x, name));
    return g;
}

struct member_row *member_row_find(const struct topics *t, const struct consumer_group *g, slice_t name)
{
    struct name_key k = {g, name};
    struct map_node *m = map_find((struct map *)&t->members_by_name, member_hash(t, g, name), &k, member_eq);
    return m != NULL ? CONTAINER_OF(m, struct member_row, by_name) : NULL;
}

struct member_row *member_row_new(struct topics *t, struct consumer_group *g, slice_t name)
{
    struct member_row *m = xcalloc(1, sizeof *m + name.len);
    m->group = g;
    m->name_len = (uint32_t)name.len;
    memcpy(m->name, name.ptr, name.len);
    timer_init(&m->timer);
    snap_add(&t->snap_writer, &g->members, &m->of_group);
    member_row_charge(t, m, 1);
    g->n_members++;
    t->stats.members++;
    map_insert(&t->members_by_name, &m->by_name, member_hash(t, g, name));
    return m;
}

static void member_row_free(struct topics *t, struct member_row *m)
{
    struct consumer_group *g = m->group;
    consumer_group_changes(t, g);
    for (uint32_t p = 0; p < g->topic->config.partitions; p++) {
        if (g->owner[p] == m) {
            g->owner[p] = NULL;
        }
    }
    wheel_cancel(&t->wheel, &m->timer);
    map_remove(&t->members_by_name, &m->by_name);
    member_row_leaves(t, m);
    member_row_charge(t, m, -1);
    g->n_members--;
    t->stats.members--;
    free(m);
}

void consumer_group_free(struct topics *t, struct consumer_group *g)
{
    while (!list_empty(&g->members)) {
        member_row_free(t, CONTAINER_OF(g->members.next, struct member_row, of_group));
    }
    map_remove(&t->groups_by_name, &g->by_name);
    consumer_group_leaves(t, g);
    list_remove(&g->changing);
    consumer_group_charge(t, g, -1);
    g->topic->n_consumer_groups--;
    t->stats.groups--;
    free(g->since);
    free(g->owner);
    free(g);
}

static void tell_changed(struct topics *t, struct consumer_group *g)
{
    struct topics_out *out = t->out;
    if (out == NULL) {
        return;
    }
    struct topics_changed *c = array_push(out->changed, out->n_changed, out->cap_changed);
    *c = (struct topics_changed){.topic = g->topic->id, .group_off = out->names.len, .group_len = g->name_len, .generation = g->generation};
    buf_append_slice(&out->names, consumer_group_name(g));
}

void members_number(const struct consumer_group *g)
{
    uint32_t place = 0;
    list_each(it, (struct list *)&g->members) {
        CONTAINER_OF(it, struct member_row, of_group)->place = place++;
    }
    syn_assert(place == g->n_members);
}

/* A new assignment, a new generation. */
static void reassign(struct topics *t, struct consumer_group *g)
{
    uint32_t partitions = g->topic->config.partitions;
    uint32_t *owner = xmalloc(partitions * sizeof *owner);
    struct member_row **members = xmalloc((g->n_members + 1) * sizeof *members);
    members_number(g);
    list_each(it, &g->members) {
        struct member_row *m = CONTAINER_OF(it, struct member_row, of_group);
        members[m->place] = m;
    }
    for (uint32_t p = 0; p < partitions; p++) {
        owner[p] = g->owner[p] != NULL ? g->owner[p]->place : UINT32_MAX;
    }
    topic_assign(owner, partitions, g->n_members);
    consumer_group_changes(t, g);
    g->generation++;
    g->rebalances++;
    t->stats.rebalances++;
    for (uint32_t p = 0; p < partitions; p++) {
        struct member_row *to = owner[p] != UINT32_MAX ? members[owner[p]] : NULL;
        if (to != g->owner[p]) {
            g->owner[p] = to;
            g->since[p] = g->generation;
        }
    }
    free(members);
    free(owner);
    tell_changed(t, g);
}

/* An entry that changes the members of a consumer group, few or many, changes its assignment once. */
static void mark_changed(struct topics *t, struct consumer_group *g)
{
    if (list_empty(&g->changing) && !g->shared) {
        list_push_back(&t->changing, &g->changing);
    }
}

static void reassign_changed(struct topics *t)
{
    while (!list_empty(&t->changing)) {
        struct consumer_group *g = CONTAINER_OF(t->changing.next, struct consumer_group, changing);
        list_remove(&g->changing);
        reassign(t, g);
    }
}

static int by_serial(const void *a, const void *b)
{
    const struct member_row *x = *(struct member_row *const *)a, *y = *(struct member_row *const *)b;
    return x->serial < y->serial ? -1 : x->serial > y->serial;
}

static int by_time(const void *a, const void *b)
{
    const struct member_row *x = *(struct member_row *const *)a, *y = *(struct member_row *const *)b;
    return x->timer.at_ms != y->timer.at_ms ? (x->timer.at_ms < y->timer.at_ms ? -1 : 1) : by_serial(a, b);
}

/* The first max by time; the order of their timers at one instant is nothing that a restored table knows. */
static size_t members_due(struct topics *t, uint64_t horizon_ms, uint32_t max, struct member_row **gone)
{
    struct list due;
    size_t n = 0;
    list_init(&due);
    /* The wheel may be past the horizon, and then holds overdue timers from both sides of it. */
    uint64_t until_ms = horizon_ms > t->wheel.now_ms ? horizon_ms : t->wheel.now_ms;
    for (uint64_t at; n < max && (at = wheel_next_ms(&t->wheel)) <= until_ms;) {
        wheel_advance(&t->wheel, at, &due);
        while (!list_empty(&due)) {
            gone[n++] = CONTAINER_OF(due.next, struct member_row, timer.link);
            list_remove(due.next);
        }
    }
    qsort(gone, n, sizeof(void *), by_time);
    for (; n > max || (n > 0 && gone[n - 1]->timer.at_ms > horizon_ms); n--) {
        wheel_set(&t->wheel, &gone[n - 1]->timer, gone[n - 1]->timer.at_ms);
    }
    return n;
}

/* All that are due leave together, in the order of joining: a consumer group that loses several has one new assignment. */
void members_expire(struct topics *t, uint64_t horizon_ms, uint32_t max)
{
    if (wheel_next_ms(&t->wheel) > t->time_ms) {
        return;
    }
    struct member_row **gone = xmalloc(t->stats.members * sizeof *gone);
    size_t n = members_due(t, horizon_ms, max, gone);
    qsort(gone, n, sizeof(void *), by_serial);
    for (size_t i = 0; i < n; i++) {
        gone[i]->group->generation -= list_empty(&gone[i]->group->changing) && MUTANT("S50b");
        mark_changed(t, gone[i]->group);
        member_row_free(t, gone[i]);
        t->stats.expired_members++;
    }
    free(gone);
    reassign_changed(t);
}

static void put_assignment(struct buf *reply, const struct consumer_group *g, const struct member_row *m)
{
    buf_put_u64(reply, g->generation);
    size_t at = reply->len;
    uint32_t n = 0;
    buf_put_u32(reply, 0);
    for (uint32_t p = 0; p < g->topic->config.partitions; p++) {
        if (g->owner[p] == m) {
            assignment_row_put(reply, &(struct assignment_row){p, g->since[p]});
            n++;
        }
    }
    le32_put(reply->ptr + at, n);
}

/* `terms` is NULL if the operation has none. */
static enum topic_code join_one(struct topics *t, const struct topic_join *j, const struct topic_join_terms *terms, bool renew, struct consumer_group **group, struct member_row **member)
{
    struct topic *x = topic_get(t, j->topic);
    if (x == NULL) {
        return TOPIC_UNKNOWN;
    }
    struct consumer_group *g = consumer_group_find(t, x, j->group);
    if (renew && (g == NULL || member_row_find(t, g, j->consumer) == NULL)) {
        return TOPIC_NO_MEMBER;
    }
    if (g == NULL) {
        enum topic_code code = topics_admit_group(t, x, j->group, terms != NULL && terms->subscribed_as_of == SUBSCRIBED_BY_SEEK);
        if (code != TOPIC_DONE) {
            return code;
        }
        g = consumer_group_new(t, x, j->group);
        if (terms != NULL) {
            g->shared = terms->shared;
            g->generation += g->shared;
            g->subscription = SUBSCRIPTION_PENDING;
            g->created = t->index;
        }
    }
    if (g->shared != (terms != NULL && terms->shared)) {
        return g->shared ? TOPIC_IS_SHARED : TOPIC_NOT_SHARED;
    }
    /* A subscription from before the consumer group was created is that of a forgotten one with the same name. */
    if (terms != NULL && terms->subscribed_as_of != 0 && terms->subscribed_as_of >= g->created) {
        consumer_group_changes(t, g);
        g->subscription = SUBSCRIPTION_COMPLETE;
    }
    struct member_row *m = member_row_find(t, g, j->consumer);
    if (m == NULL) {
        enum topic_code code = topics_admit_member(t, g);
        if (code != TOPIC_DONE) {
            return code;
        }
        m = member_row_new(t, g, j->consumer);
        m->serial = t->next_serial++;
        mark_changed(t, g);
    }
    member_row_changes(t, m);
    m->node = j->node;
    m->ttl_ms = j->ttl_ms;
    m->heard_ms = t->time_ms;
    wheel_set(&t->wheel, &m->timer, t->time_ms + m->ttl_ms);
    *group = g;
    *member = m;
    return TOPIC_DONE;
}

static bool join_sane(const struct topic_join *j)
{
    return j->group.len > 0 && j->group.len <= LIMIT_CONSUMER_BYTES && j->consumer.len > 0 && j->consumer.len <= LIMIT_CONSUMER_BYTES &&
           j->ttl_ms > 0 && j->ttl_ms <= LIMIT_TTL_MS;
}

/* Once more for those that have joined is only to be heard of again: the second time writes what each has. */
static void join_all(struct topics *t, struct reader r, slice_t all_terms, bool renew, struct buf *reply)
{
    struct topic_join j;
    struct reader in = reader_of(all_terms);
    struct buf states = {0};
    uint32_t n = reader_u32(&r);
    for (uint32_t i = 0; i < n && topic_get_join(&r, &j); i++) {
        struct consumer_group *g = NULL;
        struct member_row *m = NULL;
        struct topic_join_terms terms = {.shared = reader_u8(&in) != 0};
        terms.subscribed_as_of = reader_u64(&in);
        if (n > 1 && terms.subscribed_as_of == SUBSCRIBED_BY_SEEK && t->cluster_version >= FEATURE_TENANTS) {
            terms.subscribed_as_of = 0; /* Otherwise the second pass could admit a member that the first has refused. */
        }
        enum topic_code code = join_sane(&j) ? join_one(t, &j, in.ok ? &terms : NULL, renew, &g, &m) : TOPIC_LIMIT;
        buf_put_u8(&states, g != NULL ? g->subscription : SUBSCRIPTION_PENDING);
        if (reply != NULL) {
            buf_put_u8(reply, (uint8_t)code);
        }
        if (reply != NULL && code == TOPIC_DONE) {
            put_assignment(reply, g, m);
        }
    }
    if (reply != NULL && all_terms.len > 0) {
        buf_put_u64(reply, t->index);
        buf_append_slice(reply, buf_slice(&states));
    }
    buf_fini(&states);
}

/* All join first: each then hears of the one assignment with all of them. */
void topic_op_join(struct topics *t, struct reader *r, struct buf *reply, bool renew)
{
    struct reader all = *r;
    struct topic_join j;
    uint32_t n = reader_u32(r);
    for (uint32_t i = 0; i < n && topic_get_join(r, &j); i++) {
    }
    slice_t terms = t->cluster_version >= FEATURE_SHARED_GROUPS && reader_left(r) > 0 ? reader_take(r, (size_t)n * JOIN_TERMS_BYTES) : SLICE_NONE;
    if (!reader_done(r)) {
        reply->ptr[reply->len - 1] = TOPIC_LIMIT;
        return;
    }
    join_all(t, all, terms, renew, NULL);
    reassign_changed(t);
    buf_put_u32(reply, n);
    join_all(t, all, terms, renew, reply);
    syn_assert(list_empty(&t->changing));
}

static bool get_member(struct topics *t, struct reader *r, struct topic **x, struct consumer_group **g, slice_t *consumer, struct buf *reply)
{
    uint64_t id = reader_u64(r);
    slice_t name = reader_bytes(r);
    *consumer = reader_bytes(r);
    *x = reader_done(r) ? topic_get(t, id) : NULL;
    *g = *x != NULL ? consumer_group_find(t, *x, name) : NULL;
    if (*g == NULL) {
        reply->ptr[reply->len - 1] = *x == NULL ? TOPIC_UNKNOWN : TOPIC_NO_GROUP;
    }
    return *g != NULL;
}

void topic_op_leave(struct topics *t, struct reader *r, struct buf *reply)
{
    struct topic *x;
    struct consumer_group *g;
    slice_t consumer;
    if (!get_member(t, r, &x, &g, &consumer, reply)) {
        return;
    }
    struct member_row *m = member_row_find(t, g, consumer);
    if (m == NULL) {
        reply->ptr[reply->len - 1] = TOPIC_NO_MEMBER;
        return;
    }
    put_assignment(reply, g, m);
    member_row_free(t, m);
    mark_changed(t, g);
    reassign_changed(t);
}

void topic_op_forget(struct topics *t, struct reader *r, struct buf *reply)
{
    struct topic *x;
    struct consumer_group *g;
    slice_t consumer;
    if (!get_member(t, r, &x, &g, &consumer, reply)) {
        return;
    }
    if (g->n_members > 0) {
        reply->ptr[reply->len - 1] = TOPIC_HAS_MEMBERS;
        return;
    }
    topic_changes(t, x);
    x->floor = g->generation > x->floor ? g->generation : x->floor;
    consumer_group_free(t, g);
}

void topics_raise_generation(struct topics *t, uint64_t topic, slice_t group, uint64_t generation)
{
    struct topic *x = topic_get(t, topic);
    struct consumer_group *g = x != NULL ? consumer_group_find(t, x, group) : NULL;
    if (g != NULL && g->generation < generation) {
        consumer_group_changes(t, g);
        g->generation = generation;
    } else if (g == NULL && x != NULL && x->floor < generation) {
        topic_changes(t, x);
        x->floor = generation;
    }
}

bool topics_assigned(const struct topics *t, uint64_t topic, slice_t group, slice_t consumer, uint32_t partition, uint64_t generation, uint64_t *since)
{
    const struct topic *x = topic_get(t, topic);
    const struct consumer_group *g = x != NULL ? consumer_group_find(t, x, group) : NULL;
    if (g != NULL && g->shared) {
        *since = g->generation;
        return generation == g->generation;
    }
    *since = g != NULL && partition < x->config.partitions ? g->since[partition] : 0;
    const struct member_row *m = *since != 0 ? g->owner[partition] : NULL;
    return m != NULL && *since == generation && slice_eq(member_name(m), consumer);
}

void topics_groups(const struct topics *t, uint64_t topic, void (*fn)(void *arg, const struct topic_group_info *g), void *arg)
{
    const struct topic *x = topic_get(t, topic);
    if (x == NULL) {
        return;
    }
    list_each(it, (struct list *)&x->consumer_groups) {
        const struct consumer_group *g = CONTAINER_OF(it, struct consumer_group, of_topic);
        struct topic_group_info info = {.name = consumer_group_name(g), .generation = g->generation, .members = g->n_members,
                                        .rebalances = g->rebalances, .shared = g->shared,
                                        .subscription = g->subscription};
        fn(arg, &info);
    }
}

/* The partitions of each member side by side: of the one at place i from begin[i] up to begin[i + 1]. */
static void sort_parts(const struct consumer_group *g, uint32_t *parts, uint32_t *begin)
{
    members_number(g);
    memset(begin, 0, (g->n_members + 2) * sizeof *begin);
    for (uint32_t p = 0; p < g->topic->config.partitions; p++) {
        if (g->owner[p] != NULL) {
            begin[g->owner[p]->place + 2]++;
        }
    }
    for (uint32_t i = 0; i < g->n_members; i++) {
        begin[i + 2] += begin[i + 1];
    }
    for (uint32_t p = 0; p < g->topic->config.partitions; p++) {
        if (g->owner[p] != NULL) {
            parts[begin[g->owner[p]->place + 1]++] = p;
        }
    }
}

void topics_members(const struct topics *t, uint64_t topic, slice_t group, void (*fn)(void *arg, const struct topic_member_info *m), void *arg)
{
    const struct topic *x = topic_get(t, topic);
    const struct consumer_group *g = x != NULL ? consumer_group_find(t, x, group) : NULL;
    if (g == NULL) {
        return;
    }
    uint32_t *parts = xmalloc(x->config.partitions * sizeof *parts), *begin = xmalloc((g->n_members + 2) * sizeof *begin);
    sort_parts(g, parts, begin);
    list_each(it, (struct list *)&g->members) {
        const struct member_row *m = CONTAINER_OF(it, struct member_row, of_group);
        struct topic_member_info info = {.consumer = member_name(m), .node = m->node, .ttl_ms = m->ttl_ms, .heard_ms = m->heard_ms,
                                         .parts = parts + begin[m->place], .n_parts = begin[m->place + 1] - begin[m->place]};
        fn(arg, &info);
    }
    free(begin);
    free(parts);
}
