/* Verifies and describes an archive for `synaxis inspect` (archive_replay.h). It reads every file that a restore can
 * use, but executes no entry, so it needs little memory. */
#include "io/offline/archive_replay.h"

#include "communication/resp_fields.h"
#include "io/exit_codes.h"
#include "io/offline/instant.h"

#include <stdlib.h>

struct survey {
    const char *dir;
    struct buf ranges, outages, problems; /* RESP maps */
    uint32_t n_ranges, n_outages, n_problems;
    struct deletion_list deletions;
    uint64_t from_ms, until_ms;       /* the current range, or zeros */
    uint64_t complete_ms, partial_ms; /* the last complete mark, and the last partial one after it or 0 */
    struct archive_times times;
    uint64_t base_index[ARCHIVE_GROUPS_MAX];
};

static void add_problem(struct survey *s, slice_t text)
{
    resp_map(&s->problems, 1);
    resp_field_bulk(&s->problems, "problem", text);
    s->n_problems++;
}

static void end_range(struct survey *s)
{
    if (s->from_ms != 0) {
        resp_map(&s->ranges, 2);
        resp_field_str(&s->ranges, "from", instant_text(s->from_ms).text);
        resp_field_str(&s->ranges, "until", instant_text(s->until_ms).text);
        s->n_ranges++;
    }
    s->from_ms = s->until_ms = 0;
}

static void end_outage(struct survey *s)
{
    if (s->partial_ms != 0) {
        resp_map(&s->outages, 2);
        resp_field_str(&s->outages, "all_groups_until", instant_text(s->complete_ms).text);
        resp_field_str(&s->outages, "some_groups_until", instant_text(s->partial_ms).text);
        s->n_outages++;
    }
    s->partial_ms = 0;
}

static void add_restorable(struct survey *s, uint64_t mark_ms, bool is_partial)
{
    if (mark_ms < s->until_ms || mark_ms > s->until_ms + ARCHIVE_PAUSE_MS) {
        end_range(s);
    }
    s->from_ms = s->from_ms != 0 ? s->from_ms : mark_ms;
    s->until_ms = mark_ms;
    if (!is_partial) {
        end_outage(s);
    }
    *(is_partial ? &s->partial_ms : &s->complete_ms) = mark_ms;
}

static enum archive_status read_notes(struct survey *s, struct archive_reader *reader, uint64_t mark_ms)
{
    struct archive_run run;
    enum archive_status status;
    while ((status = archive_next_run(reader, &run)) == ARCHIVE_OK) {
        deletion_list_add(&s->deletions, &run, s->until_ms, mark_ms);
    }
    return status == ARCHIVE_END ? ARCHIVE_OK : status;
}

/* Reads on from a base as far as possible. Returns the first segment from which another base could lead further, and
 * sets *last_ms to the highest time of a mark. */
static uint64_t follow_base(struct survey *s, const struct archive_file *base, uint64_t *last_ms)
{
    struct archive_reader *reader = archive_open(s->dir, base->segment, NULL, 0);
    struct archive_step step;
    enum archive_status status;
    *last_ms = 0;
    while ((status = archive_next_mark(reader, &step)) == ARCHIVE_OK &&
           (status = read_notes(s, reader, archive_times_add(&s->times, step.mark))) == ARCHIVE_OK) {
        *last_ms = step.mark->wall_ms > *last_ms ? step.mark->wall_ms : *last_ms;
        if (s->until_ms != 0 ||
            (step.mark->wall_ms >= base->wall_ms && archive_mark_covers(step.mark, s->base_index))) {
            add_restorable(s, s->times.last_ms, step.mark->is_partial);
        }
    }
    end_outage(s);
    end_range(s);
    if (status != ARCHIVE_END) {
        add_problem(s, slice_str(archive_problem(reader)));
    }
    archive_close(reader);
    return status == ARCHIVE_GAP && step.segment > base->segment ? step.segment : step.segment + 1;
}

static void put_deletion(struct buf *out, const struct deletion *d)
{
    resp_map(out, 5);
    resp_field_str(out, "time", instant_text(d->after_ms).text);
    resp_field_str(out, "command", DELETION_COMMANDS[d->kind]);
    if (d->kind == DELETION_FLUSHDB || d->kind == DELETION_TOPIC) {
        resp_field_u64(out, "database", d->database);
    } else {
        resp_bulk_str(out, "database");
        resp_null(out);
    }
    resp_field_bulk(out, "topic", buf_slice(&d->topic));
    resp_field_str(out, "restore_until", d->before_ms != 0 ? instant_text(d->before_ms).text : "");
}

static void put_rows(struct buf *out, const char *name, uint32_t count, slice_t rows)
{
    resp_bulk_str(out, name);
    resp_array(out, count);
    buf_append_slice(out, rows);
}

int inspect_archive(const char *dir, const struct archive_listing *files, struct buf *reply)
{
    struct survey s = {.dir = dir};
    uint64_t next_segment = 0, last_ms = 0;
    for (size_t i = 0; i < files->n_bases; i++) {
        const struct archive_file *base = &files->bases[i];
        struct buf why = {0};
        if (archive_base_is_intact(dir, base, s.base_index, &why) && base->segment >= next_segment) {
            next_segment = follow_base(&s, base, &last_ms);
        }
        if (why.len == 0 && last_ms < base->wall_ms) {
            buf_printf(&why, "the segments for the base of %s are incomplete", instant_text(base->wall_ms).text);
        }
        if (why.len > 0) {
            add_problem(&s, buf_slice(&why));
        }
        buf_fini(&why);
    }
    if (files->n_bases == 0) {
        add_problem(&s, SLICE_LIT("the archive has no base yet"));
    }
    resp_map(reply, 6);
    resp_field_u64(reply, "bases", files->n_bases);
    put_rows(reply, "restorable", s.n_ranges, buf_slice(&s.ranges));
    put_rows(reply, "partial", s.n_outages, buf_slice(&s.outages));
    put_rows(reply, "deletions", s.deletions.count, SLICE_NONE);
    for (uint32_t i = 0; i < s.deletions.count; i++) {
        put_deletion(reply, &s.deletions.items[i]);
    }
    resp_field_u64(reply, "older_deletions", s.deletions.omitted);
    put_rows(reply, "problems", s.n_problems, buf_slice(&s.problems));
    deletion_list_clear(&s.deletions);
    free(s.times.sorted);
    buf_fini(&s.outages);
    buf_fini(&s.ranges);
    buf_fini(&s.problems);
    return s.n_problems > 0 ? EXIT_DATA : 0;
}
