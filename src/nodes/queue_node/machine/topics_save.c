/* Encodes and decodes a topic's snapshot record, and hashes and checks the topic directory. */
#include "nodes/queue_node/machine/topics_internal.h"

#include "utils/alloc.h"
#include "utils/hash.h"

void topic_put_saved(const struct topic *x, struct buf *out)
{
    struct topic_row row = topic_row_of(x);
    topic_put_row(out, &row);
    buf_put_u8(out, x->deleted);
    buf_append(out, x->unconfirmed, x->n_groups);
    buf_put_u64(out, x->floor);
    if (x->end_ms != 0) {
        buf_put_u64(out, x->end_ms);
        buf_put_u64(out, x->end_unix_ms);
    } else if (x->first_offset != 0) {
        buf_put_u64(out, x->first_offset);
    }
}

/* Live rows come first, by id; then what is being dropped, each once, as long as a group has not confirmed it. */
static bool row_fits(const struct topics *t, const struct topic_row *row, bool deleted)
{
    struct topic_row other;
    uint64_t last = list_empty(&t->all) ? 0 : topic_root(CONTAINER_OF(t->all.prev, struct topic, all)->id);
    if (topic_root(row->id) == 0 || row->version < topic_root(row->id) || row->version > t->index || topic_find_any(t, row->id) != NULL) {
        return false;
    }
    for (uint32_t p = 0; p < row->config.partitions; p++) {
        if (row->groups[p] >= t->opt.groups) {
            return false;
        }
    }
    return deleted || (topic_root(row->id) > last && list_empty(&t->deleted) && !topics_find(t, row->name, &other));
}

struct saved_end { uint64_t ms, unix_ms; };

static bool add_row(struct topics *t, const struct topic_row *row, slice_t unconfirmed, uint64_t floor, const struct saved_end *end, bool deleted)
{
    struct topic *x = topics_new_row(t, row->id, row->name, &row->config, TOPIC_DEFAULT_PLACEMENT);
    stream_ends_at(t, x, end->ms, end->unix_ms);
    x->version = row->version;
    x->floor = floor;
    x->first_offset = row->first_offset;
    memcpy(x->groups, row->groups, row->config.partitions * sizeof *x->groups);
    t->n_unconfirmed -= x->n_unconfirmed;
    x->n_unconfirmed = 0;
    for (uint32_t g = 0; g < t->opt.groups; g++) {
        x->unconfirmed[g] = unconfirmed.ptr[g] != 0;
        x->n_unconfirmed += x->unconfirmed[g];
    }
    t->n_unconfirmed += x->n_unconfirmed;
    if (deleted) {
        topic_delete(t, x);
    }
    return !deleted || x->n_unconfirmed > 0;
}

bool topic_get_saved(struct topics *t, slice_t body)
{
    struct reader r = reader_of(body);
    uint32_t *groups = xmalloc(LIMIT_PARTITIONS * sizeof *groups);
    struct topic_row row;
    bool ok = topic_get_row(&r, &row, groups);
    bool deleted = reader_u8(&r) != 0;
    slice_t unconfirmed = reader_take(&r, t->opt.groups);
    uint64_t floor = reader_u64(&r);
    struct saved_end end = {0};
    row.first_offset = reader_left(&r) == sizeof row.first_offset ? reader_u64(&r) : 0;
    if (reader_left(&r) > 0) {
        end = (struct saved_end){.ms = reader_u64(&r)};
        end.unix_ms = reader_u64(&r);
        ok = ok && end.ms != 0 && row.config.stream && !deleted;
    }
    ok = ok && reader_done(&r) && row_fits(t, &row, deleted) && add_row(t, &row, unconfirmed, floor, &end, deleted);
    free(groups);
    return ok;
}

const char *consumer_group_wrong(const struct consumer_group *g)
{
    uint32_t *has = xcalloc(g->n_members + 1, sizeof *has), partitions = g->topic->config.partitions;
    uint32_t least = g->n_members > 0 && !g->shared ? partitions / g->n_members : 0;
    uint64_t before = 0;
    const char *why = g->n_members > 0 && g->generation == 0 ? "members, but no generation" : NULL;
    members_number(g);
    for (uint32_t p = 0; p < partitions; p++) {
        why = (g->owner[p] == NULL) != (g->n_members == 0 || g->shared) ? "Q10: not total" : g->since[p] > g->generation ? "Q5: since is to come" : why;
        if (g->owner[p] != NULL) {
            has[g->owner[p]->place]++;
        }
    }
    list_each(it, (struct list *)&g->members) {
        const struct member_row *m = CONTAINER_OF(it, struct member_row, of_group);
        why = has[m->place] < least || has[m->place] > least + 1 ? "Q10: not balanced" : m->serial <= before ? "not in the order of joining" : why;
        before = m->serial;
    }
    free(has);
    return why;
}

static uint64_t hash_group(const struct consumer_group *g)
{
    uint64_t h = hash_u64(hash_bytes(3, consumer_group_name(g)) ^ hash_u64(g->generation) ^ g->rebalances) ^ (g->created << 3 | g->subscription << 1 | g->shared);
    list_each(it, (struct list *)&g->members) {
        const struct member_row *m = CONTAINER_OF(it, struct member_row, of_group);
        h = hash_u64(h ^ hash_bytes(4, member_name(m)) ^ m->node ^ hash_u64(m->ttl_ms) ^ hash_u64(m->heard_ms ^ hash_u64(m->serial)));
    }
    for (uint32_t p = 0; p < g->topic->config.partitions; p++) {
        h = hash_u64(h ^ g->since[p] ^ (g->owner[p] != NULL ? hash_bytes(5, member_name(g->owner[p])) : 0));
    }
    return h;
}

uint64_t topics_state_hash(const struct topics *t)
{
    uint64_t sum = dedup_hash(&t->dedup) + t->next_serial + topics_keep_old_default(t);
    sum += t->former.has_names ? hash_bytes(t->former.end, slice_of(t->former.names, sizeof t->former.names)) : 0;
    for (uint32_t db = 0; db < DATABASES && t->former.has_names; db++) {
        sum += hash_bytes(db, buf_slice(&t->former_options[db]));
    }
    const struct list *lists[] = {&t->all, &t->deleted};
    for (int i = 0; i < 2; i++) {
        list_each(it, (struct list *)lists[i]) {
            const struct topic *x = CONTAINER_OF(it, struct topic, all);
            struct buf b = {0};
            topic_put_saved(x, &b);
            uint64_t h = hash_bytes(2, buf_slice(&b));
            buf_fini(&b);
            list_each(g, (struct list *)&x->consumer_groups) {
                h = hash_u64(h ^ hash_group(CONTAINER_OF(g, struct consumer_group, of_topic)));
            }
            sum += h;
        }
    }
    return sum;
}

static void check_group(const struct consumer_group *g)
{
    syn_assert(list_empty(&g->changing));
    syn_assert(consumer_group_wrong(g) == NULL);
    list_each(it, (struct list *)&g->members) {
        const struct member_row *m = CONTAINER_OF(it, struct member_row, of_group);
        syn_assert(m->group == g && timer_armed(&m->timer));
    }
}

static uint32_t count_unconfirmed(const struct topics *t, const struct topic *x)
{
    uint32_t n = 0;
    for (uint32_t g = 0; g < t->opt.groups; g++) {
        n += x->unconfirmed[g];
    }
    syn_assert(n == x->n_unconfirmed);
    return n;
}

void topics_check(const struct topics *t)
{
    uint64_t before = 0, unconfirmed = 0;
    list_each(it, (struct list *)&t->all) {
        const struct topic *x = CONTAINER_OF(it, struct topic, all);
        syn_assert(!x->deleted && topic_root(x->id) > before && x->version >= topic_root(x->id));
        syn_assert((x->end_ms != 0) == timer_armed(&x->end) && (x->end_ms == 0 || x->config.stream));
        before = topic_root(x->id);
        unconfirmed += count_unconfirmed(t, x);
        list_each(g, (struct list *)&x->consumer_groups) {
            check_group(CONTAINER_OF(g, struct consumer_group, of_topic));
        }
    }
    list_each(it, (struct list *)&t->deleted) {
        const struct topic *x = CONTAINER_OF(it, struct topic, all);
        syn_assert(x->deleted && x->n_unconfirmed > 0 && list_empty(&x->consumer_groups) && x->end_ms == 0);
        unconfirmed += count_unconfirmed(t, x);
    }
    syn_assert(unconfirmed == t->n_unconfirmed && list_empty(&t->changing));
    wheel_check(&t->wheel);
    wheel_check(&t->ends);
}
