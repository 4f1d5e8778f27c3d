/* Exchanges state between the store's two threads (docs/internals/disk.md, "Threads"): the log side, which appends to
 * the log, and the upkeep side, which does everything else. Such an exchange is called a handoff.
 *
 * Each side owns its struct and never reads the other's. Only this file accesses `struct store_handoff`, where each
 * side publishes what the other needs and collects what the other has published. The caller ensures that only one side
 * does so at a time. A handoff does no file I/O, so the other side never waits long. */
#include "storage/embedded/embedded_private.h"

#include "utils/assert.h"

#include <stdlib.h>

/* Propagates a failure in either direction, so that the first failure on one side fails the whole store. */
static void share_error(struct side_error *own, struct side_error *shared)
{
    if (own->failed && !shared->failed) {
        *shared = *own;
    } else if (shared->failed && !own->failed) {
        *own = *shared;
    }
}

static void handoff_log(struct store_handoff *b, struct log_side *s)
{
    uint32_t groups = s->options.groups;
    for (size_t i = 0; i < s->recent.n; i++) {
        segment_list_put(&b->segments, &s->recent.v[i], groups);
    }
    for (; s->recent.n > 1; s->recent.n--) {
        free(s->recent.v[0].max_index);
        memmove(s->recent.v, s->recent.v + 1, (s->recent.n - 1) * sizeof *s->recent.v);
    }
    memcpy(b->ended, s->ended, groups * sizeof *b->ended);
    b->synced = s->synced;
    b->segment_left = s->file.bytes > s->off ? s->file.bytes - s->off : 0;
    b->large_blocks = log_has_large_blocks(s);
    b->begun = s->begun;
    b->newest = s->file.number;
    s->reserve = b->reserve;
    if (s->next.fd < 0) {
        s->next = b->ready;
        b->ready.fd = -1;
    }
    share_error(&s->error, &b->error);
}

static void handoff_upkeep(struct store_handoff *b, struct upkeep_side *s)
{
    uint32_t groups = s->options.groups;
    for (size_t i = 0; i < b->segments.n; i++) {
        segment_list_put(&s->segments, &b->segments.v[i], groups);
    }
    segment_list_fini(&b->segments);
    memcpy(s->ended, b->ended, groups * sizeof *s->ended);
    s->synced = b->synced;
    s->large_blocks = b->large_blocks;
    b->reserve = s->reserve;
    b->ballast_bytes = s->ballast_bytes;
    b->made = s->made;
    b->gone = s->gone;
    b->state.room_bytes = s->room;
    b->state.usable_bytes = s->usable;
    b->state.segment_bytes = s->options.segment_bytes;
    if (s->ready.fd >= 0) {
        syn_assert(b->ready.fd < 0);
        b->ready = s->ready;
        s->ready.fd = -1;
    }
    share_error(&s->error, &b->error);
}

void embedded_handoff(struct embedded *s, enum store_side side)
{
    struct store_handoff *b = &s->handoff;
    if (side & STORE_LOG) {
        handoff_log(b, &s->log);
    }
    if (side & STORE_UPKEEP) {
        handoff_upkeep(b, &s->upkeep);
    }
    if (side == STORE_BOTH) {
        /* The log side runs a second time, to collect what the upkeep side has just published. */
        handoff_log(b, &s->log);
    }
    b->state.blocks = b->synced;
    b->state.log_bytes = b->begun.bytes - b->gone.bytes;
    b->state.segments = b->begun.segments - b->gone.segments;
    b->state.shared = s->log.files.shared;
    b->state.needs_prepare = b->made <= b->newest && !b->error.failed;
    /* Without a next segment, the current one can only grow, in steps of SEGMENT_ZERO_SLICE. */
    b->state.log_ends = b->state.needs_prepare && b->segment_left < SEGMENT_ZERO_SLICE &&
                        b->state.room_bytes < b->reserve + b->ballast_bytes + SEGMENT_ZERO_SLICE;
}
