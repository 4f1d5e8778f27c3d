/* Implements usage_report.h. The encoding has a u8 for each row, which says whether its fields follow. */
#include "nodes/base_node/observability/usage_report.h"

#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include <stdio.h>

static bool is_in_use(const struct node *n, uint32_t database)
{
    bool found = database == 0 && !n->opt.is_gateway;
    for (uint32_t resource = 0; resource < RESOURCE_COUNT; resource++) {
        const struct tenant_usage *u = &n->tenants.of[resource][database];
        found |= u->used > 0 || u->quota > 0 || u->refusals > 0 || u->forgotten_ids > 0;
    }
    return found;
}

void usage_report_take(struct node *n, struct usage_row rows[USAGE_ROWS])
{
    for (uint32_t i = 0; i < USAGE_ROWS; i++) {
        uint32_t database = i / RESOURCE_COUNT, resource = i % RESOURCE_COUNT;
        const struct tenant_usage *u = &n->tenants.of[resource][database];
        rows[i] = (struct usage_row){.is_shown = is_in_use(n, database),
                                     .is_full = u->is_refused,
                                     .pauses_workers = u->is_refused && u->pauses_workers,
                                     .database = database,
                                     .resource = tenant_resource_name(resource),
                                     .used = u->used,
                                     .limit = u->limit <= INT64_MAX ? u->limit : 0,
                                     .quota = u->quota,
                                     .refusals = u->refusals,
                                     .forgotten_ids = u->forgotten_ids};
        rows[i].limit += u->is_refused && u->limit == 0; /* Having no room must not look like having no limit. */
        if (rows[i].is_shown && u->is_refused && (resource == RESOURCE_QUEUES || resource == RESOURCE_DISK)) {
            rows[i].largest_topic = services_largest_topic(n, database, resource == RESOURCE_DISK);
        }
    }
}

void usage_report_encode(struct node *n, struct buf *out)
{
    struct usage_row rows[USAGE_ROWS];
    usage_report_take(n, rows);
    for (const struct usage_row *row = rows; row < rows + USAGE_ROWS; row++) {
        buf_put_u8(out, row->is_shown);
        if (row->is_shown) {
            buf_put_u8(out, (uint8_t)(row->is_full + row->pauses_workers));
            buf_put_u64(out, row->used);
            buf_put_u64(out, row->limit);
            buf_put_u64(out, row->quota);
            buf_put_u64(out, row->refusals);
            buf_put_bytes(out, row->largest_topic);
        }
    }
}

bool usage_report_merge(struct usage_row rows[USAGE_ROWS], struct reader *r)
{
    for (struct usage_row *row = rows; row < rows + USAGE_ROWS; row++) {
        if (reader_u8(r) == 0) {
            continue;
        }
        struct usage_row in = {.is_shown = true, .database = row->database, .resource = row->resource};
        uint8_t fullness = reader_u8(r);
        in.is_full = fullness > 0;
        in.pauses_workers = fullness > 1;
        in.used = reader_u64(r);
        in.limit = reader_u64(r);
        in.quota = reader_u64(r);
        in.refusals = row->refusals += reader_u64(r);
        in.largest_topic = reader_bytes(r);
        if (r->ok && (in.is_full != row->is_full ? in.is_full : in.used >= row->used)) {
            *row = in;
        }
    }
    return r->ok;
}

void usage_report_fill_metrics(struct node *n)
{
    struct metrics *m = &n->metrics;
    struct usage_row rows[USAGE_ROWS];
    uint32_t named = DATABASES; /* The last database whose topic was named. A series must not appear twice. */
    usage_report_take(n, rows);
    for (enum metric_id id = METRIC_DATABASE_USED_BYTES; id <= METRIC_DATABASE_LARGEST_TOPIC; id++) {
        metrics_forget_named(m, id);
    }
    for (const struct usage_row *row = rows; row < rows + USAGE_ROWS; row++) {
        if (!row->is_shown) {
            continue;
        }
        char number[12];
        snprintf(number, sizeof number, "%u", row->database);
        slice_t db = slice_str(number), resource = slice_str(row->resource);
        metrics_set_named(m, METRIC_DATABASE_USED_BYTES, db, resource, row->used);
        metrics_set_named(m, METRIC_DATABASE_LIMIT_BYTES, db, resource, row->limit);
        metrics_set_named(m, METRIC_DATABASE_QUOTA_BYTES, db, resource, row->quota);
        metrics_set_named(m, METRIC_DATABASE_FULL, db, resource, row->is_full);
        metrics_set_named(m, METRIC_DATABASE_REFUSED_TOTAL, db, resource, row->refusals);
        metrics_set_named(m, METRIC_DATABASE_IDS_FORGOTTEN_TOTAL, db, resource, row->forgotten_ids);
        if (row->largest_topic.len > 0 && named != row->database) {
            metrics_set_named(m, METRIC_DATABASE_LARGEST_TOPIC, db, database_name(row->largest_topic), 1);
            named = row->database;
        }
    }
}
