/* Builds the console's view "jobs". Each node reports one count for every key and queue in the groups that it leads.
 * The watchers' node sorts these counts once, and adds up for each user those whose keys that user may read. */
#include "nodes/keyspace/survey/survey_views.h"

#include "communication/json.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/keyspace/host/engine_state.h"
#include "nodes/keyspace/survey/key_survey.h"
#include "utils/array.h"
#include "utils/database.h"
#include "utils/slice_order.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    PART_BYTES = 2 * VIEW_BYTES,
    PART_WORK = 4 * 1024 * 1024, /* see struct job_store */
    COUNTS_MAX = 8192,           /* The watchers' node accepts this many counts from all nodes together. */
};

static const char *const LIBRARY_NAMES[] = {"BullMQ", "Celery", "RQ", "Sidekiq"};
static const char *const STATE_NAMES[JOB_STATES] = {"waiting", "active", "delayed", "retrying", "failed"};

/* Why a number may be too low. A later reason overrides an earlier one. */
enum gap { GAP_NONE, GAP_UNRECORDED, GAP_PARTIAL, GAP_FORBIDDEN };
static const char *const GAP_NAMES[] = {NULL, "unrecorded", "partial", "forbidden"};

/* --- A node's part */

struct part_writer {
    struct buf *b;
    uint32_t n_counts; /* of the current group */
    size_t max_len;    /* of the part, at the end of the current group */
    size_t kept_len;   /* The part is cut back to this length if the next count does not fit. */
};

static bool put_count(void *arg, const struct job_count *count)
{
    struct part_writer *w = arg;
    /* The counts of a BullMQ queue follow that of its metadata, and are kept or dropped together with it. */
    if (JOB_LAYOUTS[count->layout].library != LIBRARY_BULLMQ || count->layout == LAYOUT_BULLMQ_META) {
        w->kept_len = w->b->len;
    }
    buf_printf(w->b, "%s{\"layout\":%u,\"key\":", w->n_counts++ > 0 ? "," : "", count->layout);
    json_put_string(w->b, count->key);
    buf_append_str(w->b, ",\"name\":");
    json_put_string(w->b, count->name);
    buf_printf(w->b, ",\"prefix\":%u,\"jobs\":%llu}", count->prefix_len, (unsigned long long)count->jobs);
    bool fits = w->b->len <= w->max_len;
    w->b->len = fits ? w->b->len : w->kept_len;
    return fits;
}

/* Lists the covered groups, and returns their number. Those with fewer keys of job queues come first, so that the
 * room that they do not need is left to the others. */
static uint32_t list_groups(const struct node *n, uint32_t groups[NODE_GROUPS_MAX])
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (key_survey_covers(n, i)) {
            uint32_t at = count++;
            for (; at > 0 && key_survey_found(n, groups[at - 1]) > key_survey_found(n, i); at--) {
                groups[at] = groups[at - 1];
            }
            groups[at] = i;
        }
    }
    return count;
}

static void put_part(struct node *n, struct buf *b)
{
    struct part_writer w = {.b = b};
    struct job_receiver to = {.count = put_count, .arg = &w, .work_left = PART_WORK};
    uint32_t groups[NODE_GROUPS_MAX];
    key_survey_request(n);
    buf_append_str(b, "{\"groups\":[");
    for (uint32_t i = 0, count = list_groups(n, groups); i < count; i++) {
        buf_printf(b, "%s{\"group\":%u,\"reports\":1,\"counts\":[", i > 0 ? "," : "", groups[i]);
        w.n_counts = 0;
        /* A group gets an equal share of the remaining room, so that its queues cannot hide those of the others. */
        w.max_len = b->len + (b->len < PART_BYTES ? PART_BYTES - b->len : 0) / (count - i);
        bool is_whole = key_survey_count_jobs(n, groups[i], &to);
        buf_printf(b, "],\"scanning\":%d,\"truncated\":%d}", !key_survey_has_passed(n, groups[i]), !is_whole);
    }
    buf_append_str(b, "]}");
}

/* --- The counts of all nodes */

struct received_count {
    const struct job_layout *layout;
    uint32_t database;
    struct buf key, name;
    uint64_t prefix_len, jobs;
};

enum coverage { COVERAGE_UNSEEN, COVERAGE_SCANNING, COVERAGE_TRUNCATED, COVERAGE_WHOLE, COVERAGES };

/* One version of the merged view. */
struct job_counts {
    uint64_t version;
    struct received_count *counts; /* sorted by by_queue() */
    uint32_t n, cap;
    enum coverage groups[NODE_GROUPS_MAX];
};

void jobs_view_free(struct node *n)
{
    struct job_counts *all = engine_node(n)->job_counts;
    if (all == NULL) {
        return;
    }
    for (uint32_t i = 0; i < all->n; i++) {
        buf_fini(&all->counts[i].key);
        buf_fini(&all->counts[i].name);
    }
    free(all->counts);
    free(all);
    engine_node(n)->job_counts = NULL;
}

/* Returns false if the count is malformed, or has a layout that only a newer program knows. */
static bool read_count(struct job_counts *all, struct json_in *in)
{
    struct received_count c = {0};
    uint64_t layout = 0;
    if (!json_count(in, "layout", 0, N_JOB_LAYOUTS - 1, &layout) || !json_value(in, "key", VIEW_BYTES, &c.key) ||
        !json_value(in, "name", VIEW_BYTES, &c.name) || !json_count(in, "prefix", 0, c.name.len, &c.prefix_len) ||
        !json_count(in, "jobs", 0, UINT32_MAX, &c.jobs) || c.key.len == 0) {
        buf_fini(&c.key);
        buf_fini(&c.name);
        return false;
    }
    c.layout = &JOB_LAYOUTS[layout];
    c.database = database_of(buf_slice(&c.key));
    *array_push(all->counts, all->n, all->cap) = c;
    return true;
}

/* Reads the counts of a group, unless two nodes have reported it during a change of leader. */
static void read_group(struct job_counts *all, struct json_in *in)
{
    uint64_t group = 0, reports = 0, scanning = 0, truncated = 0;
    size_t n = 0;
    if (!json_count(in, "group", 0, NODE_GROUPS_MAX - 1, &group) || !json_count(in, "reports", 1, 1, &reports) ||
        !json_count(in, "scanning", 0, 1, &scanning) || !json_count(in, "truncated", 0, 1, &truncated)) {
        return;
    }
    (void)json_list(in, "counts", SIZE_MAX, &n); /* This leaves n at 0 for an empty list. */
    /* A group is left out whole, because the counts of one BullMQ queue must stay together. */
    bool fits = all->n + n <= COUNTS_MAX;
    truncated |= !fits;
    for (size_t i = 0; fits && i < n; i++) {
        struct json_in item;
        truncated |= !json_list_object(in, "counts", i, &item) || !read_count(all, &item);
    }
    all->groups[group] = truncated ? COVERAGE_TRUNCATED : scanning ? COVERAGE_SCANNING : COVERAGE_WHOLE;
}

static bool same_library(const struct received_count *a, const struct received_count *b)
{
    return a->database == b->database && a->layout->library == b->layout->library;
}

/* Orders counts by database, library and queue. Those without a queue come first. */
static int by_queue(const void *a, const void *b)
{
    const struct received_count *x = a, *y = b;
    if (x->database != y->database) {
        return x->database < y->database ? -1 : 1;
    }
    if (x->layout->library != y->layout->library) {
        return x->layout->library < y->layout->library ? -1 : 1;
    }
    return slice_compare(buf_slice(&x->name), buf_slice(&y->name));
}

static const struct job_counts *counts_of(struct node *n, slice_t merged, uint64_t version)
{
    struct engine_node *e = engine_node(n);
    if (e->job_counts != NULL && e->job_counts->version == version) {
        return e->job_counts;
    }
    jobs_view_free(n);
    struct job_counts *all = e->job_counts = xcalloc(1, sizeof *all);
    struct json_in in, group;
    size_t groups = 0;
    all->version = version;
    if (json_begin(&in, merged) && json_list(&in, "groups", NODE_GROUPS_MAX, &groups)) {
        for (size_t i = 0; i < groups && json_list_object(&in, "groups", i, &group); i++) {
            read_group(all, &group);
        }
    }
    json_end(&in);
    if (all->n > 0) {
        qsort(all->counts, all->n, sizeof *all->counts, by_queue);
    }
    return all;
}

/* --- What one user may see */

struct tally {
    uint64_t jobs[JOB_STATES];
    enum gap gaps[JOB_STATES];
};

struct queue_row {
    const struct received_count *first;
    uint64_t prefix_len;
    bool is_paused;
    struct tally tally;
};

struct user_view {
    const struct node *n;
    const struct conn *conn;
    const struct job_counts *all;
    bool may_select[DATABASES];
    struct queue_row *rows;
    uint32_t n_rows, cap_rows;
    struct tally totals;
    bool has_celery_queues, has_celery_results;
};

static void note_gap(struct tally *t, enum job_state state, enum gap gap)
{
    if (state < JOB_STATES && gap > t->gaps[state]) {
        t->gaps[state] = gap;
    }
}

static bool is_whole(const struct user_view *u, uint32_t database)
{
    struct group_span span = database_groups(u->n, SERVICE_CACHE, database);
    for (uint32_t i = span.first; i < span.first + span.count; i++) {
        if (u->all->groups[i] != COVERAGE_WHOLE) {
            return false;
        }
    }
    return true;
}

static bool may_select(const struct node *n, const struct conn *c, uint32_t database)
{
    char number[16];
    slice_t text = slice_of(number, (size_t)snprintf(number, sizeof number, "%u", database));
    return database == 0 || access_may(n, c, "SELECT", &text);
}

/* Returns true if the user may run a layout's command on a key: in the key's database, or by its stored name. */
static bool may_read(const struct user_view *u, const struct job_layout *layout, slice_t stored)
{
    slice_t name = database_name(stored);
    return (u->may_select[database_of(stored)] &&
            access_may_in(u->n, u->conn, database_of(stored), layout->command, &name)) ||
           (name.len < stored.len && access_may_in(u->n, u->conn, 0, layout->command, &stored));
}

/* Marks the states whose keys the user may not read. It goes by the names that the keys would have, so that the answer
 * does not reveal whether they exist. */
static void note_forbidden(const struct user_view *u, struct queue_row *row)
{
    struct buf key = {0};
    uint8_t database[DATABASE_PREFIX_MAX];
    size_t database_len = database_prefix(row->first->database, database);
    slice_t name = buf_slice(&row->first->name), prefix = slice_of(name.ptr, row->prefix_len);
    for (const struct job_layout *l = JOB_LAYOUTS; l < JOB_LAYOUTS + N_JOB_LAYOUTS; l++, buf_clear(&key)) {
        if (l->library == row->first->layout->library && l->naming != NAMED_BY_OTHER && l->state != JOBS_NONE) {
            buf_append(&key, database, database_len);
            job_layout_put_key(&key, l, prefix, slice_of(name.ptr + prefix.len, name.len - prefix.len));
            note_gap(&row->tally, l->state, may_read(u, l, buf_slice(&key)) ? GAP_NONE : GAP_FORBIDDEN);
        }
    }
    buf_fini(&key);
}

/* Adds up the `n` counts of one queue. Returns false if the user may read none of their keys. */
static bool sum_counts(struct user_view *u, const struct received_count *counts, uint32_t n, struct queue_row *row)
{
    bool is_visible = false;
    *row = (struct queue_row){.first = counts};
    for (const struct received_count *c = counts; c < counts + n; c++) {
        if (!may_read(u, c->layout, buf_slice(&c->key))) {
            note_gap(&row->tally, c->layout->state, GAP_FORBIDDEN);
            continue;
        }
        is_visible = true;
        row->prefix_len = c->prefix_len > row->prefix_len ? c->prefix_len : row->prefix_len;
        row->is_paused |= c->layout == &JOB_LAYOUTS[LAYOUT_BULLMQ_META] && c->jobs > 0;
        u->has_celery_results |= c->layout == &JOB_LAYOUTS[LAYOUT_CELERY_RESULTS];
        if (c->layout->state != JOBS_NONE) {
            row->tally.jobs[c->layout->state] += c->jobs;
        }
    }
    return is_visible;
}

static uint64_t size_of(const struct queue_row *row)
{
    uint64_t jobs = 0;
    for (enum job_state s = 0; s < JOB_STATES; s++) {
        jobs += row->tally.jobs[s];
    }
    return jobs;
}

/* Adds a visible row to the list and the totals. `unassigned` is the row of its library's jobs without a known queue,
 * any of which may belong to this one. */
static void add_row(struct user_view *u, struct queue_row *row, const struct queue_row *unassigned)
{
    enum job_library library = row->first->layout->library;
    bool has_queue = row->first->name.len > 0;
    /* BullMQ's keys are counted together, so a queue that is listed at all is complete. */
    bool is_partial = library != LIBRARY_BULLMQ && !is_whole(u, row->first->database);
    if (has_queue && !access_is_unrestricted(u->conn)) {
        note_forbidden(u, row);
    }
    /* By default Celery acknowledges a task before it runs, and no key shows the task after that. */
    note_gap(&row->tally, JOBS_ACTIVE, library == LIBRARY_CELERY && has_queue ? GAP_UNRECORDED : GAP_NONE);
    for (enum job_state s = 0; s < JOB_STATES; s++) {
        u->totals.jobs[s] += row->tally.jobs[s];
        note_gap(&u->totals, s, has_queue ? row->tally.gaps[s] : GAP_NONE);
        note_gap(&row->tally, s, is_partial || (has_queue && unassigned->tally.jobs[s] > 0) ? GAP_PARTIAL : GAP_NONE);
    }
    if (library == LIBRARY_CELERY && has_queue) {
        row->tally.gaps[JOBS_FAILED] = GAP_UNRECORDED;
        u->has_celery_queues = true;
    }
    if (has_queue || size_of(row) > 0) {
        *array_push(u->rows, u->n_rows, u->cap_rows) = *row;
    }
}

static void collect_rows(struct user_view *u)
{
    const struct received_count *counts = u->all->counts;
    struct queue_row row, unassigned = {0};
    for (uint32_t at = 0, end; at < u->all->n; at = end) {
        end = at + 1;
        while (end < u->all->n && by_queue(&counts[at], &counts[end]) == 0) {
            end++;
        }
        if (at > 0 && !same_library(&counts[at - 1], &counts[at])) {
            unassigned = (struct queue_row){0};
        }
        if (sum_counts(u, counts + at, end - at, &row)) {
            unassigned = counts[at].name.len == 0 ? row : unassigned;
            add_row(u, &row, &unassigned);
        }
    }
    note_gap(&u->totals, JOBS_FAILED, u->has_celery_queues && !u->has_celery_results ? GAP_UNRECORDED : GAP_NONE);
}

static int by_position(const void *a, const void *b)
{
    const struct queue_row *x = a, *y = b;
    return (x->first > y->first) - (x->first < y->first);
}

static int by_size(const void *a, const void *b)
{
    uint64_t x = size_of(a), y = size_of(b);
    return x != y ? (x > y ? -1 : 1) : by_position(a, b);
}

/* Appends the members for the states in the bit mask `states`. A number that may be too low is null instead of 0. */
static void put_tally(struct buf *b, const struct tally *t, uint32_t states)
{
    for (enum job_state s = 0; s < JOB_STATES; s++) {
        if (states & 1u << s) {
            json_key(b, STATE_NAMES[s]);
            if (t->jobs[s] == 0 && t->gaps[s] != GAP_NONE) {
                buf_append_str(b, "null");
            } else {
                buf_printf(b, "%llu", (unsigned long long)t->jobs[s]);
            }
        }
    }
    buf_append_str(b, ",\"incomplete\":{");
    for (enum job_state s = 0; s < JOB_STATES; s++) {
        if ((states & 1u << s) && t->gaps[s] != GAP_NONE) {
            json_key(b, STATE_NAMES[s]);
            json_put_str(b, GAP_NAMES[t->gaps[s]]);
        }
    }
    buf_put_u8(b, '}');
}

static void put_row(struct buf *b, const struct queue_row *row)
{
    const struct received_count *c = row->first;
    uint32_t states = 0;
    for (const struct job_layout *l = JOB_LAYOUTS; l < JOB_LAYOUTS + N_JOB_LAYOUTS; l++) {
        if (l->library == c->layout->library && l->state != JOBS_NONE) {
            states |= c->name.len > 0 || row->tally.jobs[l->state] > 0 ? 1u << l->state : 0;
        }
    }
    buf_printf(b, "{\"db\":%u,\"library\":\"%s\",\"prefix\":", c->database, LIBRARY_NAMES[c->layout->library]);
    json_put_string(b, slice_of(c->name.ptr, row->prefix_len));
    buf_append_str(b, ",\"queue\":");
    if (c->name.len > 0) {
        json_put_string(b, slice_of(c->name.ptr + row->prefix_len, c->name.len - row->prefix_len));
    } else {
        buf_append_str(b, "null");
    }
    buf_append_str(b, row->is_paused ? ",\"paused\":true" : "");
    put_tally(b, &row->tally, states);
    buf_put_u8(b, '}');
}

static void put_for_user(struct node *n, const struct conn *c, slice_t merged, uint64_t version, struct buf *b)
{
    struct user_view u = {.n = n, .conn = c, .all = counts_of(n, merged, version)};
    struct group_span span = node_groups_of(n, SERVICE_CACHE);
    uint32_t groups[COVERAGES] = {0};
    for (uint32_t i = span.first; i < span.first + span.count; i++) {
        groups[u.all->groups[i]]++;
    }
    for (enum job_state s = 0; s < JOB_STATES; s++) {
        note_gap(&u.totals, s, groups[COVERAGE_WHOLE] < span.count ? GAP_PARTIAL : GAP_NONE);
    }
    for (uint32_t database = 0; database < DATABASES; database++) {
        u.may_select[database] = may_select(n, c, database);
    }
    collect_rows(&u);
    uint32_t shown = u.n_rows < VIEW_ROWS ? u.n_rows : VIEW_ROWS;
    if (shown < u.n_rows) {
        qsort(u.rows, u.n_rows, sizeof *u.rows, by_size);
        qsort(u.rows, shown, sizeof *u.rows, by_position);
    }
    buf_append_str(b, "{\"queues\":[");
    for (uint32_t i = 0; i < shown; i++) {
        buf_append_str(b, i > 0 ? "," : "");
        put_row(b, &u.rows[i]);
    }
    buf_append_str(b, "],\"totals\":{");
    put_tally(b, &u.totals, UINT32_MAX);
    buf_printf(b, "},\"more\":%u,\"unseen\":%u,\"scanning\":%u,\"truncated\":%u,\"restricted\":%s}", u.n_rows - shown,
               groups[COVERAGE_UNSEEN], groups[COVERAGE_SCANNING], groups[COVERAGE_TRUNCATED],
               access_reads_all(c) ? "false" : "true");
    free(u.rows);
}

const struct view JOBS_VIEW = {
    .name = "jobs", .command = "LLEN", .kind = VIEW_JOINED, .put = put_part, .put_for = put_for_user};
