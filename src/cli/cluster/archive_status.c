/* Reads the archives from the INFO of the best-informed member (archive_status.h). */
#include "cli/cluster/archive_status.h"

#include "communication/resp.h"
#include "communication/resp_fields.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

/* A value of INFO has no NUL, but a comma or a CR follows it. */
static uint64_t number_of(slice_t text)
{
    return text.len > 0 ? strtoull((const char *)text.ptr, NULL, 10) : 0;
}

static void put_time(struct buf *out, const char *name, slice_t wall_ms)
{
    char text[32] = "";
    struct tm utc;
    time_t seconds = (time_t)(number_of(wall_ms) / 1000);
    if (seconds != 0 && gmtime_r(&seconds, &utc) != NULL) {
        strftime(text, sizeof text, "%FT%TZ", &utc);
    }
    resp_field_str(out, name, text);
}

static const struct node_report *best_report(const struct view *view)
{
    const struct node_report *best = NULL;
    uint64_t best_score = 0;
    for (const struct member *m = view->nodes; m < view->nodes + view->n_members; m++) {
        if (m->report != NULL && node_report_info(m->report, "archives").len > 0) {
            uint64_t score = (m->state == NODE_UP ? 2U : 1U) + number_of(node_report_info(m->report, "archives")) +
                             number_of(node_report_info(m->report, "archives_healthy"));
            best = score > best_score ? m->report : best;
            best_score = score > best_score ? score : best_score;
        }
    }
    return best;
}

slice_t archive_status_line(const struct view *view, uint32_t index)
{
    const struct node_report *best = best_report(view);
    char name[32];
    snprintf(name, sizeof name, "archive%u", index);
    return best != NULL && index <= UINT8_MAX ? node_report_info(best, name) : SLICE_NONE;
}

uint32_t archive_status_put(const struct view *view, struct buf *out)
{
    const struct node_report *best = best_report(view);
    if (best == NULL) {
        resp_null(out);
        return 0;
    }
    uint8_t count = (uint8_t)number_of(node_report_info(best, "archives"));
    resp_array(out, count);
    for (uint32_t i = 0; i < count; i++) {
        slice_t line = archive_status_line(view, i);
        resp_map(out, 5);
        resp_field_bulk(out, "archive", info_field(line, "id="));
        resp_field_bulk(out, "state", info_field(line, "state="));
        put_time(out, "restorable_until", info_field(line, "restorable_ms="));
        put_time(out, "last_gap", info_field(line, "gap_ms="));
        resp_field_bulk(out, "location", info_field(line, "location="));
    }
    return count;
}
