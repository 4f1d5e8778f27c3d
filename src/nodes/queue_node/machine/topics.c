/* The topics of group 0: rows, their placement, and which groups have heard of them (topics.h).
 *
 * Not responsible for members (topics_members.c) nor for saving (topics_save.c). Invariants: a topic's id is the index of its entry, never used
 * twice; a partition never changes its group (Q11); a deleted topic is remembered until every group has confirmed that it dropped it. */
#include "nodes/queue_node/machine/topics_internal.h"

#include "nodes/legacy/replay/topics_keys.h"
#include "utils/array.h"
#include "utils/hash.h"

void topics_out_clear(struct topics_out *o)
{
    buf_clear(&o->replies);
    buf_clear(&o->names);
    o->n_results = 0;
    o->n_changed = 0;
}

void topics_out_fini(struct topics_out *o)
{
    buf_fini(&o->replies);
    buf_fini(&o->names);
    free(o->results);
    free(o->changed);
    *o = (struct topics_out){0};
}

static bool name_eq(const struct map_node *m, const void *key)
{
    return slice_eq(topic_row_name(CONTAINER_OF(m, struct topic, by_name)), *(const slice_t *)key);
}

static bool id_eq(const struct map_node *m, const void *key)
{
    return CONTAINER_OF(m, struct topic, by_id)->id == *(const uint64_t *)key;
}

struct topic *topic_named_in(const struct topics *t, slice_t name)
{
    struct map_node *m = map_find((struct map *)&t->by_name, hash_bytes(t->opt.hash_key, name), &name, name_eq);
    return m != NULL ? CONTAINER_OF(m, struct topic, by_name) : NULL;
}

struct topic *topic_find_any(const struct topics *t, uint64_t id)
{
    struct map_node *m = map_find((struct map *)&t->by_id, hash_u64(id), &id, id_eq);
    return m != NULL ? CONTAINER_OF(m, struct topic, by_id) : NULL;
}

struct topic *topic_get(const struct topics *t, uint64_t id)
{
    struct topic *x = topic_find_any(t, id);
    return x != NULL && !x->deleted ? x : NULL;
}

struct topics *topics_new(const struct topics_options *o)
{
    struct topics *t = xcalloc(1, sizeof *t);
    syn_assert(o->groups > 0);
    t->opt = *o;
    t->opt.bounds = bounds_or_default(o->bounds);
    t->opt.count = o->count > 0 ? o->count : o->groups;
    syn_assert(t->opt.first + t->opt.count <= o->groups);
    t->cluster_version = CLUSTER_VERSION_FIRST;
    dedup_init(&t->dedup, o->hash_key, o->dedup_ms, o->dedup_count);
    t->dedup.bounds = t->opt.bounds;
    struct map *maps[] = {&t->by_name, &t->by_id, &t->groups_by_name, &t->members_by_name};
    for (size_t i = 0; i < 4; i++) {
        map_init(maps[i]);
    }
    list_init(&t->all);
    list_init(&t->deleted);
    list_init(&t->changing);
    wheel_init(&t->wheel, 0);
    wheel_init(&t->ends, 0);
    t->next_serial = 1;
    topics_snapshot_init(t);
    return t;
}

void topics_free(struct topics *t)
{
    struct list *lists[] = {&t->all, &t->deleted};
    topics_snapshot_abort(t);
    topics_load_drop(t);
    for (int i = 0; i < 2; i++) {
        while (!list_empty(lists[i])) {
            struct topic *x = CONTAINER_OF(lists[i]->next, struct topic, all);
            if (!x->deleted) {
                topic_delete(t, x);
            }
            topic_drop(t, x);
        }
    }
    for (uint32_t db = 0; db < DATABASES; db++) {
        buf_fini(&t->former_options[db]);
    }
    wheel_fini(&t->wheel);
    wheel_fini(&t->ends);
    dedup_fini(&t->dedup);
    map_fini(&t->by_name);
    map_fini(&t->by_id);
    map_fini(&t->groups_by_name);
    map_fini(&t->members_by_name);
    free(t);
}

void topic_notify_groups(struct topics *t, struct topic *x)
{
    memset(x->unconfirmed, 0, t->opt.groups);
    t->n_unconfirmed -= x->n_unconfirmed;
    x->n_unconfirmed = 0;
    for (uint32_t p = 0; p < x->config.partitions; p++) {
        x->n_unconfirmed += !x->unconfirmed[x->groups[p]];
        x->unconfirmed[x->groups[p]] = 1;
    }
    t->n_unconfirmed += x->n_unconfirmed;
}

void topic_set_name(struct topics *t, struct topic *x, slice_t name)
{
    free(x->name);
    x->name = xmalloc(name.len + 1);
    x->name_len = (uint32_t)name.len;
    memcpy(x->name, name.ptr, name.len);
    map_insert(&t->by_name, &x->by_name, hash_bytes(t->opt.hash_key, name));
}

struct topic *topics_new_row(struct topics *t, uint64_t id, slice_t name, const struct topic_config *config, enum topic_placement placement)
{
    struct topic *x = xcalloc(1, sizeof *x);
    syn_assert(config->partitions > 0);
    x->id = id;
    x->version = topic_root(id);
    x->config = *config;
    x->groups = xcalloc(config->partitions, sizeof *x->groups);
    x->unconfirmed = xcalloc(t->opt.groups, 1);
    x->n_groups = t->opt.groups;
    list_init(&x->consumer_groups);
    timer_init(&x->end);
    topics_place(t, name, config->partitions, placement, x->groups);
    topic_notify_groups(t, x);
    topic_set_name(t, x, name);
    map_insert(&t->by_id, &x->by_id, hash_u64(id));
    snap_add(&t->snap_writer, &t->all, &x->all);
    topic_charge(t, x, 1);
    t->n_topics++;
    t->n_streams += config->stream;
    return x;
}

void topic_delete(struct topics *t, struct topic *x)
{
    syn_assert(!x->deleted);
    while (!list_empty(&x->consumer_groups)) {
        consumer_group_free(t, CONTAINER_OF(x->consumer_groups.next, struct consumer_group, of_topic));
    }
    map_remove(&t->by_name, &x->by_name);
    topic_leaves(t, x);
    stream_ends_at(t, x, 0, 0);
    snap_add(&t->snap_writer, &t->deleted, &x->all);
    x->deleted = true;
    topic_charge(t, x, -1);
    t->n_topics--;
    t->n_streams -= x->config.stream;
}

void topic_drop(struct topics *t, struct topic *x)
{
    syn_assert(x->deleted);
    map_remove(&t->by_id, &x->by_id);
    topic_leaves(t, x);
    t->n_unconfirmed -= x->n_unconfirmed;
    free(x->groups);
    free(x->unconfirmed);
    free(x->name);
    free(x);
}

struct topic_row topic_row_of(const struct topic *x)
{
    return (struct topic_row){.id = x->id, .version = x->version, .name = topic_row_name(x), .config = x->config, .groups = x->groups,
                              .first_offset = x->first_offset};
}

static bool same_config(const struct topic_config *a, const struct topic_config *b)
{
    return a->partitions == b->partitions && a->max_deliver == b->max_deliver && a->visibility_ms == b->visibility_ms &&
           a->retention_bytes == b->retention_bytes && a->max_age_ms == b->max_age_ms && a->backoff_ms == b->backoff_ms &&
           a->backoff_ms_max == b->backoff_ms_max && a->ordered == b->ordered && a->stream == b->stream;
}

/* The first byte of a reply is there already: TOPIC_DONE until something is wrong. */
void topic_refuse(struct buf *reply, size_t at, enum topic_code code)
{
    reply->len = at + 1;
    reply->ptr[at] = (uint8_t)code;
}

static void put_row(struct buf *reply, const struct topic *x, bool changed)
{
    struct topic_row row = topic_row_of(x);
    topic_put_row(reply, &row);
    buf_put_u8(reply, changed);
    if (x->first_offset > 0) {
        buf_put_u64(reply, x->first_offset);
    }
}

bool topic_get_create(const struct topics *t, struct reader *r, struct topic_create *o)
{
    o->name = reader_bytes(r);
    o->maybe = reader_u8(r) != 0;
    bool valid = topic_get_config(r, &o->config);
    bool is_placed = valid && t->cluster_version >= FEATURE_PLACEMENT && reader_left(r) > 0;
    o->placement = is_placed ? (enum topic_placement)reader_u8(r) : TOPIC_DEFAULT_PLACEMENT;
    valid = valid && (!is_placed || o->placement == TOPIC_SPREAD || o->placement == TOPIC_COLOCATE);
    if (valid && o->maybe && !o->config.stream) {
        former_options_apply(t, o);
    }
    return valid && reader_done(r) && o->name.len > 0 && o->name.len <= LIMIT_KEY_BYTES;
}

static void op_create(struct topics *t, struct reader *r, struct buf *reply, size_t at)
{
    struct topic_create o;
    if (!topic_get_create(t, r, &o)) {
        topic_refuse(reply, at, TOPIC_LIMIT);
        return;
    }
    struct topic *x = topic_named_in(t, o.name);
    enum topic_code code = x != NULL ? TOPIC_DONE : topics_is_dropping(t, o.name) ? TOPIC_DROPPING : topics_admit_topic(t, o.name);
    if (x != NULL && !o.maybe && !(same_config(&x->config, &o.config) && topic_has_placement(t, x, o.placement))) {
        topic_refuse(reply, at, TOPIC_EXISTS);
    } else if (x != NULL) {
        put_row(reply, x, false);
    } else if (code != TOPIC_DONE) {
        topic_refuse(reply, at, code);
    } else {
        x = topics_new_row(t, t->index, o.name, &o.config, o.placement);
        x->first_offset = o.config.stream ? 0 : topics_first_offset(t, o.name);
        put_row(reply, x, true);
    }
}

static void op_alter(struct topics *t, struct reader *r, struct buf *reply, size_t at)
{
    struct topic_create o;
    bool sane = topic_get_create(t, r, &o);
    struct topic *x = sane ? topic_named_in(t, o.name) : NULL;
    if (x == NULL) {
        topic_refuse(reply, at, sane ? TOPIC_UNKNOWN : TOPIC_LIMIT);
    } else if (o.config.partitions != x->config.partitions || o.config.ordered != x->config.ordered || o.config.stream != x->config.stream ||
               !topic_has_placement(t, x, o.placement)) {
        topic_refuse(reply, at, TOPIC_BAD_CHANGE);
    } else if (same_config(&o.config, &x->config)) {
        put_row(reply, x, false);
    } else {
        topic_changes(t, x);
        x->config = o.config;
        x->version = t->index;
        topic_notify_groups(t, x);
        put_row(reply, x, true);
    }
}

void topic_end(struct topics *t, struct topic *x)
{
    topic_delete(t, x);
    x->version = t->index;
    topic_notify_groups(t, x);
}

static void op_delete(struct topics *t, struct reader *r, struct buf *reply, size_t at)
{
    slice_t name = reader_bytes(r);
    uint64_t id = t->cluster_version >= FEATURE_CHECKED_REMOVALS && reader_left(r) > 0 ? reader_u64(r) : 0;
    struct topic *x = reader_done(r) ? topic_named_in(t, name) : NULL;
    if (x == NULL || (id != 0 && id != x->id)) {
        topic_refuse(reply, at, TOPIC_UNKNOWN);
        return;
    }
    former_names_add(t, name);
    former_options_add(t, x);
    topic_end(t, x);
}

void topics_confirmed(struct topics *t, const struct topic_confirm *o)
{
    struct topic *x = topic_find_any(t, o->topic);
    if (x == NULL || x->version != o->version || o->group >= t->opt.groups || !x->unconfirmed[o->group]) {
        return;
    }
    topic_changes(t, x);
    t->former.end = t->former.has_names && o->dropped_end > t->former.end ? o->dropped_end : t->former.end;
    x->unconfirmed[o->group] = 0;
    x->n_unconfirmed--;
    t->n_unconfirmed--;
    if (x->deleted && x->n_unconfirmed == 0) {
        topic_drop(t, x);
    }
}

static void op_confirm(struct topics *t, struct reader *r)
{
    struct topic_confirm o = {.topic = reader_u64(r)};
    o.version = reader_u64(r);
    o.group = reader_u32(r);
    o.dropped_end = t->cluster_version >= FEATURE_UNIQUE_OFFSETS && reader_left(r) > 0 ? reader_u64(r) : 0;
    if (reader_done(r)) {
        topics_confirmed(t, &o);
    }
}

static void execute(struct topics *t, enum topic_op_kind kind, struct reader *r, struct buf *reply)
{
    size_t at = reply->len;
    buf_put_u8(reply, TOPIC_DONE);
    switch (kind) {
    case TOPIC_OP_CREATE: op_create(t, r, reply, at); break;
    case TOPIC_OP_ALTER: op_alter(t, r, reply, at); break;
    case TOPIC_OP_DELETE: op_delete(t, r, reply, at); break;
    case TOPIC_OP_CONFIRM: op_confirm(t, r); break;
    case TOPIC_OP_JOIN: topic_op_join(t, r, reply, false); break;
    case TOPIC_OP_RENEW: topic_op_join(t, r, reply, true); break;
    case TOPIC_OP_LEAVE: topic_op_leave(t, r, reply); break;
    case TOPIC_OP_FORGET:
        topic_op_forget(t, r, reply);
        if (t->cluster_version >= FEATURE_SHARED_GROUPS) {
            buf_put_u64(reply, t->index);
        }
        break;
    case TOPIC_OP_TICK:
        if (t->cluster_version > CLUSTER_VERSION_FIRST) {
            members_expire(t, horizon_read(r, t->cluster_version >= FEATURE_BOUNDED_PAUSES, t->time_ms), LIMIT_DUE_PER_ENTRY);
            if (!t->streams_frozen) {
                streams_expire(t, LIMIT_DUE_PER_ENTRY);
            }
        }
        break;
    case TOPIC_OP_END: topic_op_end(t, r, reply); break;
    case TOPIC_OP_EXPIRE: topic_op_expire(t, r, reply); break;
    case TOPIC_OP_RENAME: topic_op_rename(t, r, reply, at); break;
    case TOPIC_OP_MAX: SYN_UNREACHABLE();
    }
    t->stats.refused_malformed += !reader_done(r);
}

static struct topics_result *add_result(struct topics_out *o, struct request_id req)
{
    struct topics_result *r = array_push(o->results, o->n_results, o->cap_results);
    *r = (struct topics_result){.req = req, .reply_off = o->replies.len};
    return r;
}

void topics_set_version(struct topics *t, uint32_t cluster_version)
{
    t->cluster_version = cluster_version;
    topics_note_version(t);
}

static uint32_t version_for(enum topic_op_kind kind)
{
    return kind == TOPIC_OP_RENEW ? FEATURE_REDELIVERY : kind >= TOPIC_OP_END ? FEATURE_STREAM_KEYS : CLUSTER_VERSION_FIRST;
}

void topics_apply(struct topics *t, uint64_t index, uint64_t term, uint64_t time_ms, slice_t op, struct topics_out *out)
{
    struct reader r = reader_of(op);
    struct topic_head h;
    syn_assert(index > t->index && time_ms >= t->time_ms);
    t->index = index;
    t->term = term;
    t->time_ms = time_ms;
    t->out = out;
    t->digest = hash_u64(t->digest ^ hash_bytes(index, op));
    if (t->cluster_version == CLUSTER_VERSION_FIRST) {
        members_expire(t, time_ms, UINT32_MAX);
    }
    wheel_pass(&t->wheel, time_ms);
    wheel_pass(&t->ends, time_ms + t->downtime_ms);
    if (!topic_get_head(&r, &h) || t->cluster_version < version_for(h.kind)) {
        t->stats.refused_malformed++;
        t->out = NULL;
        return;
    }
    dedup_advance(&t->dedup, h.req, h.low, time_ms);
    if (h.req.origin == 0) {
        struct buf none = {0};
        execute(t, h.kind, &r, &none);
        buf_fini(&none);
        t->out = NULL;
        return;
    }
    const struct record *known = dedup_find(&t->dedup, h.req);
    if (known != NULL || !dedup_too_old(&t->dedup, h.req)) {
        struct topics_result *res = add_result(out, h.req);
        uint32_t which = out->n_results - 1;
        if (known != NULL) {
            buf_append(&out->replies, known->reply, known->len);
        } else {
            execute(t, h.kind, &r, &out->replies);
            res = &out->results[which];
            dedup_add(&t->dedup, h.req, time_ms, 0, slice_of(out->replies.ptr + res->reply_off, out->replies.len - res->reply_off));
        }
        res->reply_len = out->replies.len - res->reply_off;
    }
    t->out = NULL;
}

uint64_t topics_next_due_ms(const struct topics *t)
{
    uint64_t members = wheel_next_ms(&t->wheel), ends = t->streams_frozen ? UINT64_MAX : wheel_next_ms(&t->ends);
    ends = ends == UINT64_MAX ? ends : ends > t->downtime_ms ? ends - t->downtime_ms : 0;
    return members < ends ? members : ends;
}

uint64_t topics_members_due_ms(const struct topics *t)
{
    return wheel_next_ms(&t->wheel);
}

void topics_set_downtime(struct topics *t, uint64_t downtime_ms)
{
    t->downtime_ms = downtime_ms;
}

bool topics_find(const struct topics *t, slice_t name, struct topic_row *out)
{
    const struct topic *x = topic_named_in(t, name);
    if (x != NULL) {
        *out = topic_row_of(x);
    }
    return x != NULL;
}

bool topics_find_id(const struct topics *t, uint64_t id, struct topic_row *out)
{
    const struct topic *x = topic_get(t, id);
    if (x != NULL) {
        *out = topic_row_of(x);
    }
    return x != NULL;
}

void topics_list(const struct topics *t, uint64_t after, bool (*fn)(void *arg, const struct topic_row *row), void *arg)
{
    list_each(it, (struct list *)&t->all) {
        const struct topic *x = CONTAINER_OF(it, struct topic, all);
        struct topic_row row = topic_row_of(x);
        if (topic_root(x->id) > topic_root(after) && !fn(arg, &row)) {
            return;
        }
    }
}

void topics_unconfirmed(const struct topics *t, uint32_t max, void (*fn)(void *arg, const struct topic_row *row, uint32_t group, bool open), void *arg)
{
    const struct list *lists[] = {&t->all, &t->deleted}; /* a stream that was renamed takes the place of one that went for it, and nobody sees neither */
    uint64_t left = t->n_unconfirmed < max ? t->n_unconfirmed : max; /* mostly none, however many topics there are */
    for (int i = 0; i < 2; i++) {
        for (const struct list *it = lists[i]->next; left > 0 && it != lists[i]; it = it->next) {
            const struct topic *x = CONTAINER_OF(it, struct topic, all);
            struct topic_row row = topic_row_of(x);
            for (uint32_t g = 0; g < t->opt.groups && x->n_unconfirmed > 0 && left > 0; g++) {
                if (x->unconfirmed[g]) {
                    left--;
                    fn(arg, &row, g, !x->deleted);
                }
            }
        }
    }
}

void topics_stats(const struct topics *t, struct topics_stats *out)
{
    *out = t->stats;
    out->topics = t->n_topics;
}

void topics_reset_digest(struct topics *t)
{
    t->digest = 0;
}

uint64_t topics_digest(const struct topics *t)
{
    return t->digest;
}

/* Returns true if CREATE could have made such a topic. The queue's state machine does not check that. */
static bool is_adoptable(uint64_t id, slice_t name, const struct topic_config *config)
{
    struct buf encoded = {0};
    struct topic_config decoded;
    topic_put_config(&encoded, config);
    struct reader r = reader_of(buf_slice(&encoded));
    bool valid = topic_get_config(&r, &decoded) && topic_root(id) != 0 && name.len > 0 && name.len <= LIMIT_KEY_BYTES;
    buf_fini(&encoded);
    return valid;
}

void topics_adopt(struct topics *t, uint64_t id, slice_t name, const struct topic_config *config, enum topic_placement placement)
{
    if (is_adoptable(id, name, config) && topic_named_in(t, name) == NULL && topic_find_any(t, id) == NULL) {
        topics_new_row(t, id, name, config, placement);
        t->index = topic_root(id) > t->index ? topic_root(id) : t->index;
    }
}

void topics_freeze_streams(struct topics *t, bool frozen)
{
    t->streams_frozen = frozen;
}

bool topics_streams_are_frozen(const struct topics *t)
{
    return t->streams_frozen;
}

bool topics_has_streams(const struct topics *t)
{
    return t->n_streams > 0;
}

void stream_ends_at(struct topics *t, struct topic *x, uint64_t end_ms, uint64_t unix_ms)
{
    x->end_ms = end_ms;
    x->end_unix_ms = unix_ms;
    if (end_ms != 0) {
        wheel_set(&t->ends, &x->end, end_ms);
    } else {
        wheel_cancel(&t->ends, &x->end);
    }
}
