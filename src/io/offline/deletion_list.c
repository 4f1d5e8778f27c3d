/* Implements deletion_list.h. */
#include "io/offline/deletion_list.h"

#include "io/offline/instant.h"
#include "utils/array.h"

#include <inttypes.h>

enum {
    SAME_FLUSH_MS = 5000, /* The groups apply one flush within this time. */
    DELETIONS_MAX = 20000,
    REPORTED_MAX = 100,
};

const char *const DELETION_COMMANDS[DELETION_KINDS] = {"unknown", "FLUSHALL", "FLUSHDB", "QUEUE.DELETE"};

static void drop_oldest_deletions(struct deletion_list *list, uint32_t count)
{
    for (uint32_t i = 0; i < list->count; i++) {
        if (i < count) {
            buf_fini(&list->items[i].topic);
        } else {
            list->items[i - count] = list->items[i];
        }
    }
    list->count -= count;
    list->omitted += count;
}

/* A flush has an entry in several groups, and is listed once, with the time of the first. */
static void add_deletion(struct deletion_list *list, const struct deletion_note *note, uint32_t group,
                         uint64_t before_ms, uint64_t after_ms)
{
    struct deletion *same = NULL;
    uint64_t bit = UINT64_C(1) << group % 64,
             earliest_ms = before_ms != 0 && before_ms < after_ms ? before_ms : after_ms;
    for (uint32_t i = list->count; i-- > 0 && list->items[i].after_ms + SAME_FLUSH_MS >= earliest_ms;) {
        struct deletion *d = &list->items[i];
        if (d->kind == note->kind && d->database == note->database && slice_eq(buf_slice(&d->topic), note->topic) &&
            (d->kind == DELETION_UNKNOWN || (d->groups[group / 64] & bit) == 0)) {
            same = d;
        }
    }
    if (same == NULL) {
        if (list->count == DELETIONS_MAX) {
            drop_oldest_deletions(list, DELETIONS_MAX / 2);
        }
        same = array_push(list->items, list->count, list->capacity);
        *same = (struct deletion){note->kind, note->database, .before_ms = before_ms, .after_ms = after_ms};
        buf_append_slice(&same->topic, note->topic);
    }
    same->groups[group / 64] |= bit;
}

void deletion_list_add(struct deletion_list *list, const struct archive_run *run, uint64_t before_ms, uint64_t after_ms)
{
    struct deletion_note note;
    for (struct reader notes = reader_of(run->notes); deletion_notes_get(&notes, &note);) {
        if (note.index >= run->first || note.kind == DELETION_UNKNOWN) {
            add_deletion(list, &note, run->group, before_ms, after_ms);
        }
    }
}

void deletion_list_report(const struct deletion_list *list, struct buf *out)
{
    uint32_t first = list->count > REPORTED_MAX ? list->count - REPORTED_MAX : 0;
    if (first > 0) {
        buf_printf(out, "replayed %" PRIu64 " earlier deletions: see synaxis inspect\n", list->omitted + first);
    }
    for (uint32_t i = first; i < list->count; i++) {
        const struct deletion *d = &list->items[i];
        buf_printf(out, "replayed %s%s", d->kind == DELETION_UNKNOWN ? "further deletions" : DELETION_COMMANDS[d->kind],
                   d->topic.len > 0 ? " " : "");
        for (size_t k = 0; k < d->topic.len; k++) {
            buf_put_u8(out, d->topic.ptr[k] >= ' ' && d->topic.ptr[k] <= '~' ? d->topic.ptr[k] : '?');
        }
        if (d->kind == DELETION_FLUSHDB || d->kind == DELETION_TOPIC) {
            buf_printf(out, " of database %u", d->database);
        }
        buf_printf(out, " at %s; the last time before it is %s\n", instant_text(d->after_ms).text,
                   d->before_ms != 0 ? instant_text(d->before_ms).text : "older than the base: see synaxis inspect");
    }
}

void deletion_list_clear(struct deletion_list *list)
{
    drop_oldest_deletions(list, list->count);
    free(list->items);
    *list = (struct deletion_list){0};
}
