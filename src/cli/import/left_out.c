/* Names the data of a source server that an import or export does not copy, because it is not in keys. */
#include "cli/import/import.h"

#include "communication/resp.h"
#include "communication/resp_values.h"

/* Reports the field `name` of each map in the array that comes next. Returns false if the reply has another form. */
static bool report_rows(struct import *im, struct reader *in, const char *name, const char *reason)
{
    struct resp_value rows, field;
    if (!resp_next(in, &rows) || rows.type != RT_ARRAY) {
        return false;
    }
    for (uint32_t i = 0; i < rows.count; i++) {
        if (!resp_map_get(resp_take_value(in), name, &field)) {
            return false;
        }
        if (import_selects(im, im->report.database, field.str)) {
            import_report_key(&im->report, OUTCOME_LEFT_OUT, field.str, reason);
        }
    }
    return true;
}

/* These two return false if `reply` is not the expected list. */
static bool report_locks(struct import *im, struct buf *reply)
{
    struct resp_value cursor = {.str = WORD("0")};
    bool listed;
    do {
        listed = import_call(&im->source, reply, ARGS(WORD("LOCK.LIST"), WORD("CURSOR"), cursor.str));
        struct reader in = reader_of(buf_slice(reply));
        struct resp_value page;
        listed = listed && resp_next(&in, &page) && resp_next(&in, &cursor) && cursor.type == RT_BULK &&
                 report_rows(im, &in, "resource", "it is a lock, which only a backup can copy");
    } while (listed && !slice_eq(cursor.str, WORD("0")));
    return listed;
}

static bool report_topics(struct import *im, struct buf *reply)
{
    bool answered = import_call(&im->source, reply, ARGS(WORD("QUEUE.LIST"), WORD("NOSTREAMS")));
    struct reader in = reader_of(buf_slice(reply));
    return answered && report_rows(im, &in, "topic", "it is a topic, which only a backup can copy");
}

static void report_left_out(struct import *im, const char *what, uint32_t empty,
                            bool (*report)(struct import *, struct buf *))
{
    struct buf reply = {0};
    char reason[IMPORT_REASON_BYTES];
    bool listed = true;
    for (uint32_t database = 0; listed && database < DATABASES; database++) {
        listed = (empty >> database & 1) || !import_select_source(im, database) || report(im, &reply);
    }
    if (!listed && !import_stopped(&im->report) && !slice_ieq(resp_error_word(buf_slice(&reply)), "NOSERVICE")) {
        import_report_left_out(&im->report, NULL, "%s are not copied, and could not be listed: %s", what,
                               import_describe_error(&im->source, buf_slice(&reply), reason));
    }
    buf_fini(&reply);
}

void import_report_unreadable_data(struct import *im)
{
    slice_t info = buf_slice(&im->source_info), libraries = import_next_info_line(&info, "number_of_libraries:");
    if (libraries.len > 0 && !slice_eq(libraries, WORD("0"))) {
        import_report_left_out(&im->report, NULL, "the source has %.*s function libraries, which are not copied",
                               SHOWN(libraries));
    }
    if (import_source_is_synaxis(im)) {
        uint32_t empty =
            import_empty_databases(im, &im->source, ARGS(WORD("LOCK.LIST")), "+OK\r\n*2\r\n$1\r\n0\r\n*0\r\n");
        report_left_out(im, "locks", empty, report_locks);
        empty = import_empty_databases(im, &im->source, ARGS(WORD("QUEUE.LIST"), WORD("NOSTREAMS")), "+OK\r\n*0\r\n");
        report_left_out(im, "topics", empty, report_topics);
    }
    import_check_left_out(&im->report);
}
