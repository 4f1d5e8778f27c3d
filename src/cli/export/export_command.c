/* Implements `synaxis export`, and names the locks and topics that it leaves behind. */
#include "cli/export/export.h"

#include "cli/cli.h"
#include "cli/commands.h"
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
        import_report_key(&im->report, OUTCOME_LEFT_OUT, field.str, reason);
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
                 report_rows(im, &in, "resource", "it is a lock, which Redis cannot hold");
    } while (listed && !slice_eq(cursor.str, WORD("0")));
    return listed;
}

static bool report_topics(struct import *im, struct buf *reply)
{
    bool answered = import_call(&im->source, reply, ARGS(WORD("QUEUE.LIST"), WORD("NOSTREAMS")));
    struct reader in = reader_of(buf_slice(reply));
    return answered && report_rows(im, &in, "topic", "it is a topic, which Redis cannot hold");
}

static void report_left_out(struct import *im, const char *what, bool (*report)(struct import *, struct buf *))
{
    struct buf reply = {0};
    char reason[IMPORT_REASON_BYTES];
    bool listed = true;
    for (uint32_t database = 0; listed && database < DATABASES; database++) {
        listed = !export_select(im, database) || report(im, &reply);
    }
    if (!listed && !import_stopped(&im->report) && !slice_ieq(resp_error_word(buf_slice(&reply)), "NOSERVICE")) {
        import_say(&im->report, "%s are not exported, and could not be listed: %s", what,
                   import_describe_error(&im->source, buf_slice(&reply), reason));
    }
    buf_fini(&reply);
}

int cmd_export(struct cli *c)
{
    struct import *im = import_new(c);
    bool is_url = strstr(c->argv[0], "://") != NULL;
    im->report.exports = true;
    im->report.exports_to_server = is_url;
    int code = import_connect_reversed(im, is_url);
    if (code == CLI_OK) {
        import_report_unreadable_data(im);
        if (is_url) {
            import_databases(im);
        } else {
            export_file(im, c->argv[0]);
        }
        report_left_out(im, "locks", report_locks);
        report_left_out(im, "topics", report_topics);
        code = import_report_finish(&im->report);
    }
    import_free(im);
    return code;
}
