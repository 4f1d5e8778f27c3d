/* Hands decided batches to the node, operation by operation, and keeps the protocol's own part of the replicated state
 * (docs/internals/pbft.md, rules Q1 and T1). Deterministic: nothing here depends on more than the batches. */
#include "consensus/pbft/pbft.h"

static void log_time(struct pbft_base *b, const struct pbft_batch *batch)
{
    bool same = (batch->made_view == b->made_view || MUTANT("T1")) && b->time_ms != 0;
    if (same && batch->time_ms > b->time_ms) {
        b->log_ms += batch->time_ms - b->time_ms;
    }
    if (!same || batch->time_ms > b->time_ms) {
        b->time_ms = batch->time_ms;
    }
    b->made_view = batch->made_view;
    b->term = batch->made_view >= b->term ? batch->made_view + 1 : b->term;
}

static bool begin_batch(struct pbft *r)
{
    const struct pbft_slot *s = pbft_slot(r, r->base.seq + 1);
    if (s == NULL || !s->decided || !pbft_body_here(s, &s->final)) {
        return false;
    }
    r->at.in_batch = true;
    r->at.seq = s->seq;
    r->at.runs = reader_of(SLICE_NONE);
    if (s->final_body != NULL) {
        struct pbft_batch b;
        bool ok = pbft_batch_get(slice_of(s->final_body->bytes, s->final_body->len), &b);
        syn_assert(ok); /* checked when it came, whoever has certified it since */
        log_time(&r->base, &b);
        r->at.runs = reader_of(b.runs);
    }
    return true;
}

/* The next run that counts. */
static bool begin_run(struct pbft *r)
{
    struct pbft_run run;
    while (pbft_batch_next(&r->at.runs, &run)) {
        if (run.origin < r->o.n && (pbft_follows(r->base.done[run.origin], run.first) || MUTANT("PB6b"))) {
            r->at.in_run = true;
            r->at.requests = reader_of(run.requests);
            r->at.origin = run.origin;
            r->at.number = run.first;
            r->base.done[run.origin] = run.first + run.count - 1;
            return true;
        }
    }
    return false;
}

static void end_batch(struct pbft *r)
{
    r->at.in_batch = false;
    r->base.seq = r->at.seq;
    r->moved_ms = r->now_ms;
    for (uint32_t i = 0; i < r->o.n; i++) {
        pbft_requests_executed(r, i);
    }
    if (pbft_waits_since(r) >= r->view_since_ms && r->base.made_view == r->view) {
        r->attempts = 0; /* step 7 */
    }
}

bool pbft_take_committed(struct pbft *r, struct pbft_applied *out)
{
    slice_t request;
    if (r->name_h) {
        r->name_h = false;
        *out = (struct pbft_applied){
            .kind = PBFT_NAME_STATE, .seq = r->h, .index = r->base.index, .log_ms = r->base.log_ms};
        return true;
    }
    while (!r->halted && !r->transfer.installing && !r->state_wrong) {
        if (r->at.in_run && pbft_request_next(&r->at.requests, &request)) {
            r->base.index++;
            *out = (struct pbft_applied){.kind = PBFT_OPERATION,
                                         .seq = r->at.seq,
                                         .index = r->base.index,
                                         .term = r->base.term,
                                         .log_ms = r->base.log_ms,
                                         .origin = r->at.origin,
                                         .number = r->at.number++,
                                         .payload = request};
            return true;
        }
        r->at.in_run = false;
        if (!r->at.in_batch) {
            if (!begin_batch(r)) {
                return false;
            }
        } else if (!begin_run(r)) {
            end_batch(r);
            if (r->base.seq % r->o.interval == 0) {
                pbft_mark_new(r);
                *out = (struct pbft_applied){
                    .kind = PBFT_NAME_STATE, .seq = r->base.seq, .index = r->base.index, .log_ms = r->base.log_ms};
                return true;
            }
        }
    }
    return false;
}
