/* Scans the keys of this node's groups for the console, and remembers those of job queues (key_survey.h). */
#include "nodes/keyspace/survey/key_survey.h"

#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/cache_sm_measure.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/replicated/engine/engine.h"
#include "nodes/keyspace/host/engine_state.h"
#include "utils/alloc.h"
#include "utils/database.h"
#include "utils/hash.h"

#include <stdlib.h>

enum {
    STEP_MS = 100,
    STEP_WORK = 2560 * 1024, /* the work of one step over all groups, in the unit of struct job_store */
    KEY_WORK = 256,          /* the work of visiting a key, so that a step covers about 10,000 */
    PASS_MS = 900,           /* the least time between the beginnings of two passes over a group */
    REQUEST_MS = 10 * 1000,  /* The survey outlasts its last request by this long, so that it survives a reload. */
    ABSENT_MS = 60 * 1000,   /* An empty list does not exist, so a key is remembered for this long after it has gone. */
    FOUND_MAX = 4096,        /* of one group */
    /* When the work for reading jobs has run out, keys are still counted until they have cost this much more. */
    EXTRA_WORK = 4 * 1024 * 1024,
};

/* A key of a job queue, or the common beginning of the names of Celery's results. */
struct found_key {
    struct map_node by_name;
    struct list link;
    uint64_t seen_ms;
    bool is_results;
    bool is_counted;                 /* by the current call of key_survey_count_jobs() */
    uint64_t failed, failed_in_pass; /* the results of failed tasks in the last whole pass and in the current one */
    uint32_t len;
    uint8_t name[];
};

struct group_survey {
    uint64_t cursor, began_ms;
    bool has_passed;
    bool overflowed, overflowed_in_pass; /* A key was not remembered, in the last whole pass and in the current one. */
    uint64_t bytes[DATABASES], bytes_in_pass[DATABASES];
    struct map by_name;
    struct list found; /* in the order in which they were found */
    uint32_t n_found;
    uint64_t hash_key;
};

struct key_survey {
    uint64_t until_ms, stepped_ms;
    uint32_t next_group;                          /* The groups take turns to be first in a step. */
    struct group_survey *groups[NODE_GROUPS_MAX]; /* NULL for the groups that are not covered */
};

/* The argument of the callbacks while one group is read. */
struct visit {
    struct node *n;
    const struct node_group *g;
    struct group_survey *s;
    struct job_store store;
    struct job_receiver *to;
    bool is_full; /* No further keys are counted, for lack of room or work. */
};

/* --- The keys that were found */

static slice_t name_of(const struct found_key *f)
{
    return slice_of(f->name, f->len);
}

static bool has_name(const struct map_node *node, const void *name)
{
    return slice_eq(name_of(CONTAINER_OF(node, struct found_key, by_name)), *(const slice_t *)name);
}

static struct found_key *find(struct group_survey *s, slice_t name)
{
    struct map_node *node = map_find(&s->by_name, hash_bytes(s->hash_key, name), &name, has_name);
    return node != NULL ? CONTAINER_OF(node, struct found_key, by_name) : NULL;
}

/* Returns the entry with this name, which is added if necessary. Returns NULL if there is no room for it. */
static struct found_key *remember(struct visit *v, slice_t name)
{
    struct group_survey *s = v->s;
    struct found_key *f = find(s, name);
    if (f == NULL && s->n_found == FOUND_MAX) {
        s->overflowed_in_pass = true;
        return NULL;
    }
    if (f == NULL) {
        f = xcalloc(1, sizeof *f + name.len);
        f->len = (uint32_t)name.len;
        memcpy(f->name, name.ptr, name.len);
        map_insert(&s->by_name, &f->by_name, hash_bytes(s->hash_key, name));
        list_push_back(&s->found, &f->link);
        s->n_found++;
    }
    f->seen_ms = v->n->now_ms;
    return f;
}

static void forget(struct group_survey *s, struct found_key *f)
{
    map_remove(&s->by_name, &f->by_name);
    list_remove(&f->link);
    s->n_found--;
    free(f);
}

static void group_survey_free(struct group_survey *s)
{
    if (s != NULL) {
        list_each_safe (it, &s->found) {
            forget(s, CONTAINER_OF(it, struct found_key, link));
        }
        map_fini(&s->by_name);
        free(s);
    }
}

/* --- Scanning */

static void visit_init(struct visit *v, struct node *n, uint32_t group, int64_t work)
{
    const struct node_group *g = &n->groups[group];
    *v = (struct visit){.n = n, .g = g, .s = engine_node(n)->survey->groups[group]};
    v->store = (struct job_store){.m = cache_machine(g), .now_ms = group_log_now(n, g), .work_left = work, .arg = v};
}

static void visit_key(void *arg, slice_t key, const struct cache_item *item, uint64_t bytes)
{
    struct visit *v = arg;
    const struct key_type_info *type = key_type_info(KEY_STRING + item->type);
    bytes += type->counted_bytes != NULL ? type->counted_bytes(queue_machine(v->g)->sm, item->value) : 0;
    v->s->bytes_in_pass[database_of(key)] += bytes;
    v->store.work_left -= key.len > KEY_WORK ? (int64_t)key.len : KEY_WORK;
    bool failed = false;
    slice_t results = job_key_celery_results(key, item, &failed);
    struct found_key *f = results.len > 0 ? remember(v, results) : NULL;
    if (f != NULL) {
        f->is_results = true;
        f->failed_in_pass += failed;
    } else if (job_key_is_known(&v->store, key, item)) {
        remember(v, key);
    }
}

static void end_pass(struct group_survey *s, uint64_t now_ms)
{
    s->has_passed = true;
    s->overflowed = s->overflowed_in_pass;
    s->overflowed_in_pass = false;
    memcpy(s->bytes, s->bytes_in_pass, sizeof s->bytes);
    memset(s->bytes_in_pass, 0, sizeof s->bytes_in_pass);
    list_each_safe (it, &s->found) {
        struct found_key *f = CONTAINER_OF(it, struct found_key, link);
        f->failed = f->failed_in_pass;
        f->failed_in_pass = 0;
        if (f->seen_ms < s->began_ms && (f->is_results || s->overflowed || now_ms - f->seen_ms > ABSENT_MS)) {
            forget(s, f);
        }
    }
}

/* Continues a group's pass, or begins the next one if that is due. Returns the work that is left. */
static int64_t scan_group(struct node *n, uint32_t group, int64_t work)
{
    enum { BUCKET_WORK = 32 };
    struct visit v;
    visit_init(&v, n, group, work);
    struct group_survey *s = v.s;
    if (s->cursor == 0 && s->has_passed && n->now_ms - s->began_ms < PASS_MS) {
        return work;
    }
    s->began_ms = s->cursor == 0 ? n->now_ms : s->began_ms;
    do {
        s->cursor = cache_sm_measure(v.store.m, s->cursor, v.store.now_ms, visit_key, &v);
        v.store.work_left -= BUCKET_WORK;
    } while (s->cursor != 0 && v.store.work_left > 0);
    if (s->cursor == 0) {
        end_pass(s, n->now_ms);
    }
    return v.store.work_left;
}

/* Begins and ends the surveys of the groups whose leader has changed. */
static void update_groups(struct node *n, struct key_survey *survey)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct group_survey **s = &survey->groups[i];
        if (!views_reports_group(n, &n->groups[i]) || cache_machine(&n->groups[i]) == NULL) {
            group_survey_free(*s);
            *s = NULL;
        } else if (*s == NULL) {
            *s = xcalloc(1, sizeof **s);
            (*s)->hash_key = cache_sm_secret(cache_machine(&n->groups[i]));
            map_init(&(*s)->by_name);
            list_init(&(*s)->found);
        }
    }
}

static void step(struct node *n, struct key_survey *survey)
{
    int64_t work = STEP_WORK;
    update_groups(n, survey);
    if (n->now_ms < survey->stepped_ms + STEP_MS) {
        return;
    }
    survey->stepped_ms = n->now_ms;
    for (uint32_t i = 0; i < n->opt.groups && work > 0; i++) {
        uint32_t group = survey->next_group++ % n->opt.groups;
        work = survey->groups[group] != NULL ? scan_group(n, group, work) : work;
    }
}

void key_survey_request(struct node *n)
{
    struct engine_node *e = engine_node(n);
    e->survey = e->survey != NULL ? e->survey : xcalloc(1, sizeof *e->survey);
    e->survey->until_ms = n->now_ms + REQUEST_MS;
    step(n, e->survey);
}

void key_survey_cron(struct node *n)
{
    struct key_survey *survey = engine_node(n)->survey;
    if (survey != NULL && n->now_ms >= survey->until_ms) {
        key_survey_free(n);
    } else if (survey != NULL && n->now_ms >= survey->stepped_ms + STEP_MS) {
        step(n, survey);
    }
}

void key_survey_free(struct node *n)
{
    struct engine_node *e = engine_node(n);
    for (uint32_t i = 0; e->survey != NULL && i < NODE_GROUPS_MAX; i++) {
        group_survey_free(e->survey->groups[i]);
    }
    free(e->survey);
    e->survey = NULL;
}

/* --- Results */

bool key_survey_covers(const struct node *n, uint32_t group)
{
    return engine_node(n)->survey->groups[group] != NULL;
}

bool key_survey_has_passed(const struct node *n, uint32_t group)
{
    return engine_node(n)->survey->groups[group]->has_passed;
}

uint64_t key_survey_bytes(const struct node *n, uint32_t group, uint32_t database)
{
    return engine_node(n)->survey->groups[group]->bytes[database];
}

uint32_t key_survey_found(const struct node *n, uint32_t group)
{
    return engine_node(n)->survey->groups[group]->n_found;
}

static void pass_count(void *arg, const struct job_count *count)
{
    struct visit *v = arg;
    v->is_full = v->is_full || !v->to->count(v->to->arg, count);
    v->store.is_cut_short |= v->is_full;
}

static void remember_related(void *arg, slice_t key)
{
    struct visit *v = arg;
    struct cache_item item;
    struct store_position position;
    if (find(v->s, key) == NULL) {
        cache_sm_read(v->store.m, key, v->store.now_ms, &item, &position);
        if (job_key_is_known(&v->store, key, &item)) {
            remember(v, key);
        }
    }
}

/* Returns false if the key is an index and was skipped. */
static bool count_key(struct visit *v, struct found_key *f, bool skips_index)
{
    struct cache_item item;
    struct store_position position;
    if (f->is_results) {
        uint64_t failed = f->failed > f->failed_in_pass ? f->failed : f->failed_in_pass;
        pass_count(v, &(struct job_count){.layout = LAYOUT_CELERY_RESULTS, .key = name_of(f), .jobs = failed});
        return true;
    }
    cache_sm_read(v->store.m, name_of(f), v->store.now_ms, &item, &position);
    v->store.work_left -= f->len;
    if (skips_index && job_key_is_index(&item)) {
        return false;
    }
    if (job_key_count(&v->store, name_of(f), &item)) {
        f->seen_ms = v->n->now_ms;
    }
    return true;
}

/* Counts the keys that hold jobs in the first round, and all others in the second, so that an index of thousands of
 * queues cannot take all the room. Related keys are appended to the list, so each round reaches them too. */
static void count_round(struct visit *v, bool is_first)
{
    for (struct list *it = v->s->found.next; it != &v->s->found && !v->is_full; it = it->next) {
        struct found_key *f = CONTAINER_OF(it, struct found_key, link);
        if (is_first || !f->is_counted) {
            v->is_full = v->store.work_left < -EXTRA_WORK;
            f->is_counted = !v->is_full && count_key(v, f, is_first);
        }
    }
}

bool key_survey_count_jobs(struct node *n, uint32_t group, struct job_receiver *to)
{
    struct visit v;
    visit_init(&v, n, group, to->work_left);
    v.to = to;
    v.store.count = pass_count;
    v.store.related = remember_related;
    for (uint32_t database = 0; database < DATABASES; database++) {
        if (cache_sm_database(v.store.m, database).keys > 0) {
            job_keys_suggest(&v.store, database);
        }
    }
    count_round(&v, true);
    count_round(&v, false);
    to->work_left = v.store.work_left;
    return !v.is_full && !v.store.is_cut_short && !v.s->overflowed && !v.s->overflowed_in_pass;
}
