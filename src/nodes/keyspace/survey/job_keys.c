/* Recognises the keys of job queue libraries by their names, types and contents, and counts their jobs (job_keys.h). */
#include "nodes/keyspace/survey/job_keys.h"

#include "nodes/cache_node/machine/cache_sm_collections.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/replicated/engine/engine.h"
#include "nodes/keyspace/survey/job_text.h"
#include "utils/database.h"

#include <ctype.h>

#define KOMBU_SEPARATOR "\x06\x16"
#define KOMBU_BINDING "_kombu.binding."
#define CELERY_RESULT "celery-task-meta-"

enum {
    ELEMENT_WORK = 64,     /* the work of visiting an element, in bytes */
    LOOKUP_WORK = 256,     /* the work of looking up a key, besides the length of its name */
    WINDOW_BYTES = 4096,   /* A job is recognised by this much of its beginning and of its end. */
    QUEUES_PER_KEY = 256,  /* The jobs of further queues in a shared key are counted without their queue. */
    PRIORITY_BYTES = 32,   /* At most this much follows the queue in the name of one of Celery's lists. */
    BINDINGS_SEARCHED = 32 /* of one exchange, for one of Celery's messages */
};

/* A key that is being examined. The slices point into its stored name. */
struct job_key {
    struct job_store *store;
    const struct job_layout *layout;
    slice_t stored, database; /* the whole name, and the database's prefix in it */
    slice_t prefix, queue;
    struct container box;
};

/* --- Reading keys */

static enum key_type type_of(const struct cache_item *item)
{
    return item->exists ? KEY_STRING + item->type : KEY_ABSENT;
}

static slice_t slice_from(slice_t text, size_t at)
{
    return slice_of(text.ptr + at, text.len - at);
}

static slice_t head_of(slice_t text)
{
    return slice_of(text.ptr, text.len < WINDOW_BYTES ? text.len : WINDOW_BYTES);
}

static slice_t tail_of(slice_t text)
{
    return text.len > WINDOW_BYTES ? slice_from(text, text.len - WINDOW_BYTES) : text;
}

static bool contains(slice_t text, const char *part)
{
    return job_text_find(text, slice_str(part)) != SIZE_MAX;
}

/* Returns the JSON text of an element, which is the value in a hash and otherwise the member. */
static slice_t text_of(const struct job_key *k, const struct element *e)
{
    return k->layout->type == KEY_HASH ? e->value : e->member;
}

static slice_t first_text(const struct job_key *k)
{
    struct container_cursor cursor;
    struct element e;
    container_seek(&k->box, 0, false, &cursor);
    return container_next(&cursor, &e) ? text_of(k, &e) : SLICE_NONE;
}

/* Returns true if the key's first element is JSON that has `label` near its beginning or end. */
static bool first_job_has(const struct job_key *k, const char *label)
{
    slice_t job = first_text(k);
    if (job.len == 0 || (job.ptr[0] != '{' && job.ptr[0] != '[')) {
        return false;
    }
    k->store->work_left -= (int64_t)head_of(job).len;
    return contains(tail_of(job), label) || (job.len > WINDOW_BYTES && contains(head_of(job), label));
}

/* Appends the stored name of another key with the same database and prefix. */
static void put_sibling(struct buf *out, const struct job_key *k, const char *before, slice_t middle, const char *after)
{
    buf_append_slice(out, k->database);
    buf_append_slice(out, k->prefix);
    buf_append_str(out, before);
    buf_append_slice(out, middle);
    buf_append_str(out, after);
}

/* Returns true if a key exists with this type, and opens it if `box` is not NULL. The box needs no cleanup. */
static bool open_key(struct job_store *store, slice_t stored, enum key_type type, struct container *box)
{
    struct cache_item item;
    struct store_position position;
    store->work_left -= LOOKUP_WORK + (int64_t)stored.len;
    cache_sm_read(store->m, stored, store->now_ms, &item, &position);
    if (type_of(&item) == type && box != NULL) {
        cache_sm_open_collection(store->m, (enum collection_kind)(type - KEY_LIST), item.value, box);
    }
    return type_of(&item) == type;
}

static bool open_sibling(const struct job_key *k, const char *before, slice_t middle, enum key_type type,
                         struct container *box)
{
    struct buf name = {0};
    put_sibling(&name, k, before, middle, "");
    bool exists = open_key(k->store, buf_slice(&name), type, box);
    buf_fini(&name);
    return exists;
}

/* --- Reporting */

void job_layout_put_key(struct buf *out, const struct job_layout *layout, slice_t prefix, slice_t queue)
{
    buf_append_slice(out, prefix);
    buf_append_str(out, layout->before);
    buf_append_slice(out, layout->naming == NAMED_BY_QUEUE ? queue : SLICE_NONE);
    buf_append_str(out, layout->after);
}

/* Reports the jobs that a key holds for a queue, which is empty if it is not known. */
static void report(const struct job_key *k, const struct job_layout *layout, slice_t key, slice_t queue, uint64_t jobs)
{
    struct buf name = {0};
    slice_t prefix = queue.len > 0 ? k->prefix : SLICE_NONE;
    buf_append_slice(&name, prefix);
    buf_append_slice(&name, queue);
    struct job_count count = {(uint32_t)(layout - JOB_LAYOUTS), key, buf_slice(&name), (uint32_t)prefix.len, jobs};
    k->store->count(k->store->arg, &count);
    buf_fini(&name);
}

static void relate(const struct job_key *k, const char *before, slice_t middle, const char *after)
{
    struct buf name = {0};
    put_sibling(&name, k, before, middle, after);
    k->store->work_left -= LOOKUP_WORK + (int64_t)name.len;
    k->store->related(k->store->arg, buf_slice(&name));
    buf_fini(&name);
}

/* Reports a queue, and names its other keys, so that one which has just been created does not wait for the next scan.
 */
static void report_queue(const struct job_key *k, slice_t queue, uint64_t jobs)
{
    report(k, k->layout, k->stored, queue, jobs);
    for (const struct job_layout *l = JOB_LAYOUTS; l < JOB_LAYOUTS + N_JOB_LAYOUTS; l++) {
        if (l->library == k->layout->library && l->naming != NAMED_BY_OTHER) {
            relate(k, l->before, l->naming == NAMED_BY_QUEUE ? queue : SLICE_NONE, l->after);
        }
    }
}

static void count_elements(struct job_key *k)
{
    report_queue(k, k->queue, container_count(&k->box));
}

/* Calls `visit` for the members of a set that names queues or keys, as far as the work allows. */
static void each_member(struct job_key *k, void (*visit)(struct job_key *k, slice_t member))
{
    struct container_cursor cursor;
    container_seek(&k->box, 0, false, &cursor);
    for (struct element e; container_next(&cursor, &e);) {
        if (k->store->work_left <= 0 || k->store->is_cut_short) {
            k->store->is_cut_short = true;
            return;
        }
        k->store->work_left -= ELEMENT_WORK + (int64_t)e.member.len;
        if (e.member.len > 0 && e.member.len <= LIMIT_KEY_BYTES) {
            visit(k, e.member);
        }
    }
}

/* Counts the jobs of a key that several queues share. `queue_of` appends the queue of a job, or returns false. */
static void count_by_queue(struct job_key *k, bool (*queue_of)(struct job_key *k, slice_t job, struct buf *queue))
{
    struct {
        struct buf queue;
        uint64_t jobs;
    } tally[QUEUES_PER_KEY];
    struct container_cursor cursor;
    struct buf queue = {0};
    uint32_t n = 0;
    uint64_t unassigned = container_count(&k->box);
    int64_t reserved = k->store->work_left / 2; /* One large key must leave work for the others. */
    container_seek(&k->box, 0, false, &cursor);
    for (struct element e; k->store->work_left > reserved && container_next(&cursor, &e); buf_clear(&queue)) {
        bool is_named = queue_of(k, text_of(k, &e), &queue) && queue.len > 0;
        uint32_t at = 0;
        while (is_named && at < n && !slice_eq(buf_slice(&tally[at].queue), buf_slice(&queue))) {
            at++;
        }
        k->store->work_left -= ELEMENT_WORK + at;
        if (is_named && at < QUEUES_PER_KEY) {
            if (at == n) {
                memset(&tally[n++], 0, sizeof tally[0]);
                buf_swap(&tally[at].queue, &queue);
            }
            tally[at].jobs++;
            unassigned--;
        }
    }
    for (uint32_t i = 0; i < n; i++) {
        report(k, k->layout, k->stored, buf_slice(&tally[i].queue), tally[i].jobs);
        buf_fini(&tally[i].queue);
    }
    if (unassigned > 0) {
        report(k, k->layout, k->stored, SLICE_NONE, unassigned);
    }
    buf_fini(&queue);
}

/* --- BullMQ. Its scripts need all keys of a queue in one group, so they are counted together from the metadata. */

static bool is_bullmq_meta(struct job_key *k)
{
    size_t colon = job_text_find_last(k->queue, SLICE_LIT(":"));
    if (colon == SIZE_MAX || colon + 1 == k->queue.len) {
        return false;
    }
    k->prefix = slice_of(k->queue.ptr, colon + 1);
    k->queue = slice_from(k->queue, colon + 1);
    struct element found;
    return container_find(&k->box, SLICE_LIT("opts.maxLenEvents"), &found);
}

/* Returns true if a list ends with a marker, which BullMQ 4 and older store among the waiting jobs. */
static bool has_marker(const struct container *list)
{
    struct container_cursor cursor;
    struct element e;
    container_seek(list, container_count(list) - 1, false, &cursor);
    return container_next(&cursor, &e) && e.member.len >= 2 && memcmp(e.member.ptr, "0:", 2) == 0;
}

static void count_bullmq(struct job_key *k)
{
    struct buf name = {0};
    struct container box;
    struct element found;
    report(k, k->layout, k->stored, k->queue, container_find(&k->box, SLICE_LIT("paused"), &found));
    for (const struct job_layout *l = JOB_LAYOUTS; l < JOB_LAYOUTS + N_JOB_LAYOUTS; l++, buf_clear(&name)) {
        if (l->library != LIBRARY_BULLMQ || l->state == JOBS_NONE) {
            continue;
        }
        put_sibling(&name, k, "", k->queue, l->after);
        if (open_key(k->store, buf_slice(&name), l->type, &box)) {
            bool marked = l->state == JOBS_WAITING && l->type == KEY_LIST && has_marker(&box);
            report(k, l, buf_slice(&name), k->queue, container_count(&box) - marked);
        }
    }
    buf_fini(&name);
}

/* --- Celery, whose keys are those of the library Kombu */

/* Returns true for the queues that carry Celery's events and its commands to workers, and no tasks. */
static bool is_celery_internal(slice_t queue)
{
    return contains(queue, ".pidbox") || contains(queue, "celeryev.");
}

static bool has_celery_message(struct job_key *k)
{
    return first_job_has(k, "\"delivery_tag\"");
}

/* A list may have any name. A message that was sent directly to its queue has the queue's name as its routing key,
 * which separates that name from a prefix, and from a priority with whatever separator. */
static bool is_celery_list(struct job_key *k)
{
    if (!has_celery_message(k) || is_celery_internal(k->queue)) {
        return false;
    }
    struct buf exchange = {0}, routing_key = {0};
    slice_t message = tail_of(first_text(k));
    size_t priority = job_text_find(k->queue, SLICE_LIT(KOMBU_SEPARATOR));
    k->queue.len = priority != SIZE_MAX ? priority : k->queue.len;
    if (job_text_after(message, SLICE_LIT("\"exchange\""), &exchange) && exchange.len == 0 &&
        job_text_after(message, SLICE_LIT("\"routing_key\""), &routing_key) && routing_key.len > 0) {
        size_t longest = routing_key.len + PRIORITY_BYTES, from = k->queue.len > longest ? k->queue.len - longest : 0;
        size_t at = job_text_find_last(slice_from(k->queue, from), buf_slice(&routing_key));
        if (at != SIZE_MAX) {
            k->prefix = slice_of(k->queue.ptr, from + at);
            k->queue = slice_of(k->queue.ptr + from + at, routing_key.len);
        }
    }
    buf_fini(&exchange);
    buf_fini(&routing_key);
    return true;
}

/* Returns the queue of a binding, which consists of a routing key, a pattern and a queue. If the separator is not the
 * default one, only the usual binding of a queue to an exchange of the same name is understood. */
static slice_t bound_queue(slice_t binding, slice_t exchange)
{
    size_t at = job_text_find_last(binding, SLICE_LIT(KOMBU_SEPARATOR));
    if (at != SIZE_MAX) {
        return slice_from(binding, at + strlen(KOMBU_SEPARATOR));
    }
    return job_text_find(binding, exchange) == 0 && job_text_ends_with(binding, exchange) ? exchange : SLICE_NONE;
}

static bool is_celery_exchange(struct job_key *k)
{
    return !is_celery_internal(k->queue) && !job_text_ends_with(k->queue, SLICE_LIT("celeryev"));
}

static void visit_binding(struct job_key *k, slice_t binding)
{
    slice_t queue = bound_queue(binding, k->queue);
    if (queue.len > 0) {
        report_queue(k, queue, 0);
    }
}

static void count_bindings(struct job_key *k)
{
    each_member(k, visit_binding);
}

/* Appends the queue that is bound to an exchange with exactly this routing key. */
static bool put_bound_queue(struct job_key *k, slice_t exchange, slice_t routing_key, struct buf *queue)
{
    struct container bindings;
    struct container_cursor cursor;
    struct element e;
    if (!open_sibling(k, KOMBU_BINDING, exchange, KEY_SET, &bindings)) {
        return false;
    }
    container_seek(&bindings, 0, false, &cursor);
    for (uint32_t i = 0; i < BINDINGS_SEARCHED && container_next(&cursor, &e); i++) {
        slice_t binding = head_of(e.member);
        size_t end = job_text_find(binding, SLICE_LIT(KOMBU_SEPARATOR));
        k->store->work_left -= (int64_t)binding.len;
        if (end != SIZE_MAX && slice_eq(slice_of(binding.ptr, end), routing_key)) {
            buf_append_slice(queue, bound_queue(binding, exchange));
            return true;
        }
    }
    return false;
}

/* An unacknowledged message is stored as the array [message, exchange, routing key]. */
static bool queue_of_unacked(struct job_key *k, slice_t job, struct buf *queue)
{
    struct buf exchange = {0}, routing_key = {0};
    slice_t rest = tail_of(job);
    bool found = job_text_pop_string(&rest, &routing_key) && job_text_pop_string(&rest, &exchange);
    k->store->work_left -= (int64_t)(tail_of(job).len - rest.len);
    if (found && exchange.len == 0) {
        buf_append_slice(queue, buf_slice(&routing_key));
    } else if (found) {
        found = put_bound_queue(k, buf_slice(&exchange), buf_slice(&routing_key), queue);
    }
    buf_fini(&exchange);
    buf_fini(&routing_key);
    return found;
}

static void count_unacked(struct job_key *k)
{
    count_by_queue(k, queue_of_unacked);
}

slice_t job_key_celery_results(slice_t key, const struct cache_item *item, bool *failed)
{
    size_t at = type_of(item) == KEY_STRING ? job_text_find(key, SLICE_LIT(CELERY_RESULT)) : SIZE_MAX;
    if (at == SIZE_MAX) {
        return SLICE_NONE;
    }
    enum { STATUS_BYTES = 32 }; /* The status is the first field in each of Celery's formats. */
    *failed =
        contains(slice_of(item->value.ptr, item->value.len < STATUS_BYTES ? item->value.len : STATUS_BYTES), "FAILURE");
    return slice_of(key.ptr, at + strlen(CELERY_RESULT));
}

/* --- RQ */

/* RQ's collections hold names and IDs, and no JSON. The letters "rq" must not be the end of a longer word. */
static bool is_rq_key(struct job_key *k)
{
    slice_t first = first_text(k);
    return (k->prefix.len == 0 || !isalnum(k->prefix.ptr[k->prefix.len - 1])) &&
           (first.len < 2 || memcmp(first.ptr, "{\"", 2) != 0);
}

static void visit_rq_queue(struct job_key *k, slice_t key)
{
    const slice_t before = SLICE_LIT("rq:queue:");
    size_t at = job_text_find(key, before);
    if (at != SIZE_MAX && key.len > at + before.len) {
        report_queue(k, slice_from(key, at + before.len), 0);
    }
}

static void count_rq_queues(struct job_key *k)
{
    each_member(k, visit_rq_queue);
}

/* --- Sidekiq. Its keys have common names, so only their contents identify them. */

/* Long arguments before the job's ID and a long error message after it can hide the ID. The job's options come first.
 */
static bool has_sidekiq_job(struct job_key *k)
{
    return first_job_has(k, "\"jid\"") ||
           (first_job_has(k, "\"retry\":") && first_job_has(k, "\"queue\":") && first_job_has(k, "\"args\":["));
}

/* Resque has a set "queues" too, but no set "processes". */
static bool is_sidekiq_queues(struct job_key *k)
{
    return open_sibling(k, "processes", SLICE_NONE, KEY_SET, NULL) ||
           (!contains(k->prefix, "resque") && open_sibling(k, "stat:processed", SLICE_NONE, KEY_STRING, NULL));
}

static void visit_sidekiq_queue(struct job_key *k, slice_t queue)
{
    report_queue(k, queue, 0);
}

static void count_sidekiq_queues(struct job_key *k)
{
    each_member(k, visit_sidekiq_queue);
}

static bool is_sidekiq_processes(struct job_key *k)
{
    return open_sibling(k, "queues", SLICE_NONE, KEY_SET, NULL);
}

static void visit_process(struct job_key *k, slice_t identity)
{
    relate(k, "", identity, ":work");
    relate(k, "", identity, ":workers");
}

static void count_processes(struct job_key *k)
{
    each_member(k, visit_process);
}

/* A process lists its running jobs under its identity, HOST:PID:NONCE. Whatever precedes that is the prefix. */
static bool is_sidekiq_work(struct job_key *k)
{
    k->prefix = k->queue;
    for (uint32_t i = 0; i < 3; i++) {
        size_t colon = job_text_find_last(k->prefix, SLICE_LIT(":"));
        k->prefix.len = colon != SIZE_MAX ? colon : 0;
    }
    k->prefix.len += k->prefix.len > 0;
    return first_job_has(k, "\"run_at\"");
}

static bool queue_of_sidekiq_job(struct job_key *k, slice_t job, struct buf *queue)
{
    return job_text_member(job, "queue", &k->store->work_left, queue);
}

static void count_sidekiq_jobs(struct job_key *k)
{
    count_by_queue(k, queue_of_sidekiq_job);
}

/* --- All layouts. A key has the first one that fits and has a function `count`. */

const struct job_layout JOB_LAYOUTS[] = {
    {LIBRARY_BULLMQ, JOBS_NONE, KEY_HASH, NAMED_BY_QUEUE, "", ":meta", "HGET", is_bullmq_meta, count_bullmq},
    {LIBRARY_CELERY, JOBS_FAILED, KEY_STRING, NAMED_BY_OTHER, CELERY_RESULT, "", "GET", NULL, NULL},
    {LIBRARY_BULLMQ, JOBS_WAITING, KEY_LIST, NAMED_BY_QUEUE, "", ":wait", "LLEN", NULL, NULL},
    {LIBRARY_BULLMQ, JOBS_WAITING, KEY_LIST, NAMED_BY_QUEUE, "", ":paused", "LLEN", NULL, NULL},
    {LIBRARY_BULLMQ, JOBS_WAITING, KEY_ZSET, NAMED_BY_QUEUE, "", ":prioritized", "ZCARD", NULL, NULL},
    {LIBRARY_BULLMQ, JOBS_ACTIVE, KEY_LIST, NAMED_BY_QUEUE, "", ":active", "LLEN", NULL, NULL},
    {LIBRARY_BULLMQ, JOBS_DELAYED, KEY_ZSET, NAMED_BY_QUEUE, "", ":delayed", "ZCARD", NULL, NULL},
    {LIBRARY_BULLMQ, JOBS_DELAYED, KEY_ZSET, NAMED_BY_QUEUE, "", ":waiting-children", "ZCARD", NULL, NULL},
    {LIBRARY_BULLMQ, JOBS_FAILED, KEY_ZSET, NAMED_BY_QUEUE, "", ":failed", "ZCARD", NULL, NULL},
    {LIBRARY_RQ, JOBS_NONE, KEY_SET, NAMED_SHARED, "", "rq:queues", "SMEMBERS", is_rq_key, count_rq_queues},
    {LIBRARY_RQ, JOBS_ACTIVE, KEY_LIST, NAMED_BY_QUEUE, "rq:queue:", ":intermediate", "LLEN", is_rq_key,
     count_elements},
    {LIBRARY_RQ, JOBS_WAITING, KEY_LIST, NAMED_BY_QUEUE, "rq:queue:", "", "LLEN", is_rq_key, count_elements},
    {LIBRARY_RQ, JOBS_ACTIVE, KEY_ZSET, NAMED_BY_QUEUE, "rq:wip:", "", "ZCARD", is_rq_key, count_elements},
    {LIBRARY_RQ, JOBS_DELAYED, KEY_ZSET, NAMED_BY_QUEUE, "rq:scheduled:", "", "ZCARD", is_rq_key, count_elements},
    {LIBRARY_RQ, JOBS_DELAYED, KEY_ZSET, NAMED_BY_QUEUE, "rq:deferred:", "", "ZCARD", is_rq_key, count_elements},
    {LIBRARY_RQ, JOBS_FAILED, KEY_ZSET, NAMED_BY_QUEUE, "rq:failed:", "", "ZCARD", is_rq_key, count_elements},
    {LIBRARY_SIDEKIQ, JOBS_NONE, KEY_SET, NAMED_SHARED, "", "queues", "SMEMBERS", is_sidekiq_queues,
     count_sidekiq_queues},
    {LIBRARY_SIDEKIQ, JOBS_WAITING, KEY_LIST, NAMED_BY_QUEUE, "queue:", "", "LLEN", has_sidekiq_job, count_elements},
    {LIBRARY_SIDEKIQ, JOBS_ACTIVE, KEY_SET, NAMED_SHARED, "", "processes", "SMEMBERS", is_sidekiq_processes,
     count_processes},
    {LIBRARY_SIDEKIQ, JOBS_ACTIVE, KEY_HASH, NAMED_BY_OTHER, "", ":work", "HGETALL", is_sidekiq_work,
     count_sidekiq_jobs},
    {LIBRARY_SIDEKIQ, JOBS_ACTIVE, KEY_HASH, NAMED_BY_OTHER, "", ":workers", "HGETALL", is_sidekiq_work,
     count_sidekiq_jobs},
    {LIBRARY_SIDEKIQ, JOBS_DELAYED, KEY_ZSET, NAMED_SHARED, "", "schedule", "ZRANGE", has_sidekiq_job,
     count_sidekiq_jobs},
    {LIBRARY_SIDEKIQ, JOBS_RETRYING, KEY_ZSET, NAMED_SHARED, "", "retry", "ZRANGE", has_sidekiq_job,
     count_sidekiq_jobs},
    {LIBRARY_SIDEKIQ, JOBS_FAILED, KEY_ZSET, NAMED_SHARED, "", "dead", "ZRANGE", has_sidekiq_job, count_sidekiq_jobs},
    {LIBRARY_CELERY, JOBS_NONE, KEY_SET, NAMED_BY_OTHER, KOMBU_BINDING, "", "SMEMBERS", is_celery_exchange,
     count_bindings},
    {LIBRARY_CELERY, JOBS_ACTIVE, KEY_HASH, NAMED_SHARED, "", "unacked", "HGETALL", has_celery_message, count_unacked},
    {LIBRARY_CELERY, JOBS_WAITING, KEY_LIST, NAMED_BY_QUEUE, "", "", "LLEN", is_celery_list, count_elements},
    {LIBRARY_CELERY, JOBS_WAITING, KEY_LIST, NAMED_BY_QUEUE, "", KOMBU_SEPARATOR "3", "LLEN", NULL, NULL},
    {LIBRARY_CELERY, JOBS_WAITING, KEY_LIST, NAMED_BY_QUEUE, "", KOMBU_SEPARATOR "6", "LLEN", NULL, NULL},
    {LIBRARY_CELERY, JOBS_WAITING, KEY_LIST, NAMED_BY_QUEUE, "", KOMBU_SEPARATOR "9", "LLEN", NULL, NULL},
};
const uint32_t N_JOB_LAYOUTS = sizeof JOB_LAYOUTS / sizeof JOB_LAYOUTS[0];

/* Splits a name into k->prefix and k->queue. Returns false if it does not fit k->layout. Without a text `before`, the
 * layout's function `confirms` has to find the prefix in k->queue. */
static bool split_name(struct job_key *k, slice_t name)
{
    slice_t before = slice_str(k->layout->before), after = slice_str(k->layout->after);
    if (!job_text_ends_with(name, after)) {
        return false;
    }
    name.len -= after.len;
    size_t at = k->layout->naming == NAMED_SHARED ? name.len : before.len > 0 ? job_text_find(name, before) : 0;
    if (at == SIZE_MAX) {
        return false;
    }
    k->prefix = slice_of(name.ptr, at);
    k->queue = slice_from(name, at + before.len);
    return k->layout->naming == NAMED_SHARED || k->queue.len > 0;
}

static bool recognise(struct job_key *k, struct job_store *store, slice_t key, const struct cache_item *item)
{
    enum key_type type = type_of(item);
    if (type < KEY_LIST || key.len == 0) {
        return false;
    }
    slice_t name = database_name(key);
    k->store = store;
    k->stored = key;
    k->database = slice_of(key.ptr, key.len - name.len);
    for (k->layout = JOB_LAYOUTS; k->layout < JOB_LAYOUTS + N_JOB_LAYOUTS; k->layout++) {
        if (k->layout->type == type && k->layout->count != NULL && split_name(k, name)) {
            cache_sm_open_collection(store->m, (enum collection_kind)(type - KEY_LIST), item->value, &k->box);
            if (k->layout->confirms == NULL || k->layout->confirms(k)) {
                return true;
            }
        }
    }
    return false;
}

bool job_key_is_known(struct job_store *store, slice_t key, const struct cache_item *item)
{
    struct job_key k;
    return recognise(&k, store, key, item);
}

bool job_key_count(struct job_store *store, slice_t key, const struct cache_item *item)
{
    struct job_key k;
    bool known = recognise(&k, store, key, item);
    if (known) {
        k.layout->count(&k);
    }
    return known;
}

bool job_key_is_index(const struct cache_item *item)
{
    return type_of(item) == KEY_SET;
}

void job_keys_suggest(struct job_store *store, uint32_t database)
{
    static const char *const USUAL[] = {"rq:queues", "queues", "queue:default", "celery", KOMBU_BINDING "celery"};
    uint8_t prefix[DATABASE_PREFIX_MAX];
    struct job_key k = {.store = store, .database = slice_of(prefix, database_prefix(database, prefix))};
    for (size_t i = 0; i < sizeof USUAL / sizeof USUAL[0]; i++) {
        relate(&k, USUAL[i], SLICE_NONE, "");
    }
}
