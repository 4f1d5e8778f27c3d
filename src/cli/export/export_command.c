/* Implements `synaxis export`. */
#include "cli/export/export.h"

#include "cli/cli.h"
#include "cli/commands.h"

int cmd_export(struct cli *c)
{
    struct import *im = import_new(c);
    bool is_url = strstr(c->argv[0], "://") != NULL;
    im->report.exports = true;
    im->source.reads_in_transactions = true;
    im->report.exports_to_server = is_url;
    int code = import_connect_reversed(im, is_url);
    if (code == CLI_OK) {
        import_report_unreadable_data(im);
        if (is_url) {
            import_databases(im);
        } else if (!import_stopped(&im->report)) {
            export_file(im, c->argv[0]);
        }
        code = import_report_finish(&im->report);
    }
    import_free(im);
    return code;
}
