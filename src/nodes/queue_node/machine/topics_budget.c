/* Implements topics_budget.h, and admits new topics, consumer groups and members. The rows of streams, which only old
 * cluster versions create, are charged to no database. */
#include "nodes/queue_node/machine/topics_internal.h"

/* These sizes include the copies at the client's node. Replicas use MEMBER_BYTES and ASSIGNMENT_BYTES to admit members,
 * so changing them needs a cluster version. */
enum { ROW_BYTES = 704, GROUP_BYTES = 256, MEMBER_BYTES = 640, PLACEMENT_BYTES = 8, ASSIGNMENT_BYTES = 16 };

/* Workers can always restart under new names, within either of these allowances. */
enum { MEMBERS_PER_GROUP_ALLOWANCE = 2, MEMBERS_PER_DATABASE_ALLOWANCE_BYTES = 1024 * 1024 };

void topics_set_levels(struct topics *t, const struct tenant_levels *levels, const struct queue_sm *partitions)
{
    t->levels = *levels;
    t->partitions = partitions;
}

void topic_charge(struct topics *t, const struct topic *x, int sign)
{
    uint32_t db = database_of(topic_row_name(x));
    int64_t count = x->config.stream ? 0 : sign;
    t->databases[db].topics += count;
    t->databases[db].row_bytes += count * (ROW_BYTES + 2 * x->name_len + x->config.partitions * PLACEMENT_BYTES);
    t->databases[db].fixed_bytes += count * x->config.partitions * (PARTITION_BYTES + POSITION_BYTES);
}

void consumer_group_charge(struct topics *t, const struct consumer_group *g, int sign)
{
    const struct topic *x = g->topic;
    uint32_t db = database_of(topic_row_name(x)), position_bytes = x->n_consumer_groups > 1 ? POSITION_BYTES : 0;
    int64_t count = x->config.stream ? 0 : sign;
    t->databases[db].row_bytes += count * (GROUP_BYTES + g->name_len + x->config.partitions * ASSIGNMENT_BYTES);
    t->databases[db].fixed_bytes += count * x->config.partitions * (position_bytes + g->name_len);
}

void member_row_charge(struct topics *t, const struct member_row *m, int sign)
{
    const struct topic *x = m->group->topic;
    int64_t bytes = MEMBER_BYTES + m->group->name_len + 2 * m->name_len +
                    (m->group->shared ? x->config.partitions * ASSIGNMENT_BYTES : 0);
    t->databases[database_of(topic_row_name(x))].member_bytes += x->config.stream ? 0 : sign * bytes;
}

void topics_add_usage(const struct topics *t, struct queue_usage out[DATABASES])
{
    for (uint32_t db = 0; db < DATABASES; db++) {
        uint64_t all = t->databases[db].fixed_bytes, elsewhere = all > out[db].fixed ? all - out[db].fixed : 0;
        uint64_t bytes = t->databases[db].row_bytes + t->databases[db].member_bytes + elsewhere;
        out[db].memory += t->cluster_version >= FEATURE_TENANTS ? bytes : 0;
        out[db].newest_memory += bytes;
    }
}

static bool has_too_many_topics(const struct topics *t, uint32_t database)
{
    uint64_t counts[DATABASES];
    for (uint32_t db = 0; db < DATABASES; db++) {
        counts[db] = t->databases[db].topics + (db == database ? t->n_streams : 0);
    }
    struct tenant_budget budget = tenant_memory_budget(bound_of(t->opt.bounds, BOUND_TOPICS), counts);
    return counts[database] >= tenant_limit(budget, counts[database], 0);
}

enum topic_code topics_admit_topic(const struct topics *t, slice_t name)
{
    uint32_t db = database_of(name);
    bool is_at_limit = bound_reached(t->opt.bounds, BOUND_TOPICS, t->n_topics);
    if (t->cluster_version < FEATURE_TENANTS) {
        return is_at_limit ? TOPIC_LIMIT : TOPIC_DONE;
    }
    return is_at_limit && has_too_many_topics(t, db) ? TOPIC_TOO_MANY
           : t->levels.topics[db] >= LEVEL_FULL      ? TOPIC_NO_MEMORY
           : t->levels.disk[db] >= LEVEL_FULL        ? TOPIC_NO_DISK
                                                     : TOPIC_DONE;
}

enum topic_code topics_admit_group(const struct topics *t, const struct topic *x, slice_t name, bool has_positions)
{
    if (bound_reached(t->opt.bounds, BOUND_CONSUMER_GROUPS, x->n_consumer_groups)) {
        return TOPIC_LIMIT;
    }
    if (x->n_consumer_groups == 0 || t->levels.topics[database_of(topic_row_name(x))] == LEVEL_AMPLE) {
        return TOPIC_DONE;
    }
    for (uint32_t p = 0; has_positions && t->partitions != NULL && p < x->config.partitions; p++) {
        has_positions = queue_sm_backlog(t->partitions, x->id, p, name) != UINT64_MAX;
    }
    return has_positions ? TOPIC_DONE : TOPIC_NO_MEMORY_FOR_GROUP;
}

enum topic_code topics_admit_member(const struct topics *t, const struct consumer_group *g)
{
    uint32_t db = database_of(topic_row_name(g->topic));
    if (bound_reached(t->opt.bounds, BOUND_CONSUMER_MEMBERS, g->n_members)) {
        return TOPIC_LIMIT;
    }
    bool has_allowance = t->levels.topics[db] < LEVEL_EXHAUSTED || g->n_members < MEMBERS_PER_GROUP_ALLOWANCE ||
                         t->databases[db].member_bytes < MEMBERS_PER_DATABASE_ALLOWANCE_BYTES;
    return has_allowance ? TOPIC_DONE : TOPIC_NO_MEMORY_FOR_MEMBER;
}

struct creation topics_predict(const struct topics *t, slice_t op)
{
    struct reader r = reader_of(op);
    struct topic_head h;
    struct topic_create o;
    struct topic_join j;
    if (t == NULL || t->cluster_version < FEATURE_TENANTS || !topic_get_head(&r, &h)) {
        return (struct creation){0};
    }
    if (h.kind == TOPIC_OP_CREATE && topic_get_create(t, &r, &o)) {
        return (struct creation){database_of(o.name),
                                 ROW_BYTES + 2 * o.name.len +
                                     (uint64_t)o.config.partitions * (PARTITION_BYTES + POSITION_BYTES),
                                 topic_named_in(t, o.name) == NULL && topics_admit_topic(t, o.name) == TOPIC_DONE,
                                 topics_is_dropping(t, o.name)};
    }
    /* A client's command joins a single member. */
    const struct topic *x =
        h.kind == TOPIC_OP_JOIN && reader_u32(&r) > 0 && topic_get_join(&r, &j) ? topic_get(t, j.topic) : NULL;
    if (x == NULL) {
        return (struct creation){0};
    }
    uint32_t db = database_of(topic_row_name(x));
    return (struct creation){db, (uint64_t)x->config.partitions * POSITION_BYTES,
                             t->levels.topics[db] == LEVEL_AMPLE && consumer_group_find(t, x, j.group) == NULL, false};
}
