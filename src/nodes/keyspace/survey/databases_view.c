/* Builds the console's view "databases". Each node reports the groups that it leads, and the merge adds their numbers.
 */
#include "nodes/keyspace/survey/survey_views.h"

#include "nodes/base_node/observability/usage_report.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/doors/command.h"
#include "nodes/keyspace/survey/key_survey.h"
#include "nodes/service_calls.h"
#include "utils/database.h"

static bool is_in(struct group_span span, uint32_t group)
{
    return group >= span.first && group - span.first < span.count;
}

static bool stores_keys_of(const struct node *n, uint32_t group, uint32_t database)
{
    return is_in(database_groups(n, SERVICE_CACHE, database), group) ||
           (n->layout.streams_apart && is_in(database_groups(n, SERVICE_QUEUE, database), group));
}

static void put_database(struct node *n, struct buf *b, uint32_t database)
{
    uint64_t keys = 0, expiring = 0, bytes = 0;
    uint32_t groups = 0, unmeasured = 0;
    buf_printf(b, "{\"db\":%u,\"groups\":[", database);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (key_survey_covers(n, i) && stores_keys_of(n, i, database)) {
            struct cache_database here = cache_sm_database(cache_machine(&n->groups[i]), database);
            keys += here.keys + services_directory_streams(&n->groups[i], database);
            expiring += here.with_expiry;
            uint64_t measured = here.keys > 0 ? key_survey_bytes(n, i, database) : 0;
            bytes += measured;
            unmeasured += here.keys > 0 && measured == 0;
            buf_printf(b, "%s%u", groups++ > 0 ? "," : "", i);
        }
    }
    buf_printf(b, "],\"keys\":%llu,\"expiring\":%llu,\"bytes\":%llu,\"unmeasured\":%u}", (unsigned long long)keys,
               (unsigned long long)expiring, (unsigned long long)bytes, unmeasured);
}

/* These rows describe the whole node. They contain no array, so the merge lists them instead of adding them. */
static void put_usage(struct node *n, struct buf *b)
{
    struct usage_row rows[USAGE_ROWS];
    uint32_t count = 0;
    usage_report_take(n, rows);
    for (const struct usage_row *r = rows; r < rows + USAGE_ROWS; r++) {
        if (r->is_shown) {
            buf_printf(b, "%s{\"db\":%u,\"resource\":\"%s\",\"used\":%llu,\"limit\":%llu,\"quota\":%llu,\"full\":%s}",
                       count++ > 0 ? "," : "", r->database, r->resource, (unsigned long long)r->used,
                       (unsigned long long)r->limit, (unsigned long long)r->quota, r->is_full ? "true" : "false");
        }
    }
}

static void put_databases(struct node *n, struct buf *b)
{
    key_survey_request(n);
    buf_append_str(b, "{\"databases\":[");
    for (uint32_t database = 0; database < DATABASES; database++) {
        buf_append_str(b, database > 0 ? "," : "");
        put_database(n, b, database);
    }
    buf_append_str(b, "],\"usage\":[");
    put_usage(n, b);
    buf_append_str(b, "]}");
}

/* Says how many groups each database has, so that a reader can tell whether all of them were reported. */
static void put_expected_groups(struct node *n, struct buf *b)
{
    buf_append_str(b, "{\"databases\":[");
    for (uint32_t database = 0; database < DATABASES; database++) {
        uint32_t groups = 0;
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            groups += stores_keys_of(n, i, database);
        }
        buf_printf(b, "%s{\"db\":%u,\"total_groups\":%u,\"groups\":[]}", database > 0 ? "," : "", database, groups);
    }
    buf_append_str(b, "]}");
}

const struct view DATABASES_VIEW = {.name = "databases",
                                    .command = "INFO",
                                    .kind = VIEW_JOINED,
                                    .put = put_databases,
                                    .put_local = put_expected_groups,
                                    .by_database = {{"databases", "db"}, {"usage", "db"}}};
