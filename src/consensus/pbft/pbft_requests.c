/* Queues this replica's requests and those of its peers, retransmits them, and orders them into batches on the primary
 * (docs/internals/pbft.md, rules Q1 to Q5 and N1).
 *
 * Requests travel in "runs": consecutive requests that one replica, their "origin", signs together. Each origin has its
 * own bounded queue, so a flood from one cannot displace the others. */
#include "consensus/pbft/pbft_internal.h"

#include "utils/alloc.h"
#include "utils/compare.h"

#include <stdlib.h>

/* The largest random step by which replace_unusable_epoch raises the epoch. Epochs are seconds, so this is 12 days. */
enum { EPOCH_JUMP_MAX = 1 << 20 };

static void queue_pop(struct pbft_queue *q)
{
    struct pbft_queued_run *e = q->head;
    q->head = e->next;
    q->tail = q->head == NULL ? NULL : q->tail;
    q->bytes -= e->len;
    free(e);
}

uint64_t pbft_resend_timeout_ms(const struct pbft *r, uint64_t least_ms, size_t bytes)
{
    uint64_t wait = least_ms + bytes / PBFT_SLOW_BYTES_PER_MS,
             latency_bound = 2 * r->avg_latency_ms < 8 * wait ? 2 * r->avg_latency_ms : 8 * wait;
    return wait > latency_bound ? wait : latency_bound;
}

/* Returns the time at which to retransmit a run that is being sent. The base delay is at most three resend intervals,
 * so that a long election timeout does not delay recovery from a lost message. */
static uint64_t next_resend_ms(const struct pbft *r, size_t bytes)
{
    uint32_t max_delay_ms = 3 * r->o.resend_ms;
    return r->now_ms +
           pbft_resend_timeout_ms(r, r->o.request_ms < max_delay_ms ? r->o.request_ms : max_delay_ms, bytes);
}

static void queue_push(struct pbft *r, const struct pbft_run *run, slice_t bytes)
{
    struct pbft_queue *q = &r->queues[run->origin];
    struct pbft_queued_run *e = xmalloc(sizeof *e + bytes.len);
    *e = (struct pbft_queued_run){.first = run->first,
                                  .last = run->first + run->count - 1,
                                  .since_ms = r->now_ms,
                                  .resend_at_ms = next_resend_ms(r, bytes.len),
                                  .len = bytes.len};
    memcpy(e->bytes, bytes.ptr, bytes.len);
    if (q->tail != NULL) {
        q->tail->next = e;
    } else {
        q->head = e;
    }
    q->tail = e;
    q->bytes += bytes.len;
}

void pbft_requests_free(struct pbft *r)
{
    for (uint32_t i = 0; i < r->o.n; i++) {
        while (r->queues[i].head != NULL) {
            queue_pop(&r->queues[i]);
        }
    }
}

void pbft_requests_executed(struct pbft *r, uint32_t origin)
{
    struct pbft_queue *q = &r->queues[origin];
    uint64_t done = r->exec.last_request[origin];
    while (q->head != NULL && q->head->first <= done) {
        q->served_ms = r->now_ms;
        r->avg_latency_ms = (7 * r->avg_latency_ms + r->now_ms - q->head->since_ms) / 8;
        queue_pop(q);
    }
    /* If a faulty origin signed different runs with the same request numbers, the queued ones may never be executable.
     * They are dropped so that they cannot cause a view change (pbft.md, Q5). */
    while (q->head != NULL && !pbft_request_follows(done, q->head->first) && !MUTANT("Q1")) {
        queue_pop(q);
    }
}

/* Numbers this replica's next requests in `epoch`. They are sent once the epoch is durable, so that no later process on
 * this disk uses it again. */
static void start_epoch(struct pbft *r, uint64_t epoch)
{
    r->epoch = (uint32_t)epoch;
    r->next_number = epoch << 32 | 1;
    r->epoch_write_no = pbft_write_epoch(r);
}

/* Returns true if a request number is available. The upper half of a number is its epoch, so an epoch has about 4
 * billion numbers. When they run out, the next epoch starts only once no request is outstanding, because a request is
 * never executed after one of a later epoch. */
static bool ensure_request_number(struct pbft *r)
{
    if ((uint32_t)r->next_number <= UINT32_MAX - 2 * PBFT_RUN_REQUESTS_MAX) {
        return true;
    }
    if (r->n_open_run > 0 || r->queues[r->o.self].head != NULL) {
        return false;
    }
    start_epoch(r, pbft_epoch(r->next_number) + 1);
    return true;
}

/* Returns a mask with the bit of the primary to send new requests to, or 0 if that is this replica or is unknown. If
 * this replica waits for a new view while a quorum stays in another, it uses that quorum's primary. */
static uint32_t ordering_primary(const struct pbft *r)
{
    uint64_t view = r->view;
    return r->active || pbft_view_of_others(r, &view) ? 1u << pbft_primary(r, view) & pbft_peers_mask(r) : 0;
}

/* Signs the collected requests as one run, queues it and sends it to the primary. The signature is the main cost of a
 * request, so all that arrived since the previous run share one. */
static void close_run(struct pbft *r)
{
    if (r->run_times && r->wall_ms != 0) {
        buf_put_u64(&r->open_run, r->wall_ms);
    }
    struct pbft_run run = {
        .origin = r->o.self, .first = r->next_number, .count = r->n_open_run, .requests = buf_slice(&r->open_run)};
    struct pbft_digest d;
    pbft_hash(r, run.requests, &d);
    pbft_sign(r, PBFT_SIGN_RUN, run.first, run.count, &d, &run.sig);
    struct buf b = {0};
    pbft_run_put(&b, &run);
    queue_push(r, &run, buf_slice(&b));
    r->next_number += r->n_open_run;
    r->n_open_run = 0;
    buf_clear(&r->open_run);
    uint32_t to = pbft_takes_detour(r, r->o.self, b.len) ? pbft_peers_mask(r) : ordering_primary(r);
    pbft_send(r, to, PBFT_RUN, &b, r->epoch_write_no);
}

uint64_t pbft_early_run_at_ms(const struct pbft *r)
{
    /* Only a backup's run can miss a batch, and only if the primary has runs of other origins to propose. */
    bool can_miss_batch = r->active && !pbft_is_primary(r) && r->others_seq + 1 >= r->exec.seq;
    /* After a retransmission, the primary may lack the previous run, and would drop one that follows a gap. */
    if (r->n_open_run == 0 || r->agreement_ms < PBFT_SLOW_BATCH_MS || !can_miss_batch ||
        pbft_takes_detour(r, r->o.self, 0)) {
        return UINT64_MAX;
    }
    uint64_t since_ms = r->progress_ms;
    uint32_t outstanding = 0;
    for (const struct pbft_queued_run *e = r->queues[r->o.self].head; e != NULL; e = e->next) {
        if (++outstanding == PBFT_SMALL_RUNS_MAX) {
            return UINT64_MAX;
        }
        since_ms = max_u64(since_ms, e->since_ms);
    }
    /* Halfway through a batch, the clients of the previous one have sent their next requests, and a run still reaches
     * the primary in time for the following one. */
    return since_ms + r->agreement_ms / 2;
}

bool pbft_propose(struct pbft *r, slice_t payload, uint64_t *number)
{
    syn_assert(payload.len <= PBFT_REQUEST_BYTES_MAX);
    if (r->halted || !ensure_request_number(r) ||
        r->queues[r->o.self].bytes + r->open_run.len + payload.len > r->o.queue_bytes_max) {
        return false;
    }
    if (r->n_open_run == PBFT_RUN_REQUESTS_MAX ||
        (r->n_open_run > 0 && r->open_run.len + payload.len > PBFT_REQUEST_BYTES_MAX)) {
        close_run(r);
    }
    *number = r->next_number + r->n_open_run++;
    buf_put_bytes(&r->open_run, payload);
    return true;
}

static void send_run(struct pbft *r, const struct pbft_queued_run *e, uint32_t to)
{
    struct buf b = {0};
    buf_append(&b, e->bytes, e->len);
    pbft_send(r, to & pbft_peers_mask(r), PBFT_RUN, &b, r->epoch_write_no);
}

const char *pbft_on_run(struct pbft *r, uint32_t from, const struct pbft_run *run, slice_t bytes)
{
    if (run->origin >= r->o.n || run->origin == r->o.self) {
        return run->origin == r->o.self ? NULL : "run_origin";
    }
    struct pbft_queue *q = &r->queues[run->origin];
    uint64_t last = q->tail != NULL ? q->tail->last : r->exec.last_request[run->origin];
    if (!pbft_request_follows(last, run->first) || q->bytes + bytes.len > r->o.queue_bytes_max + PBFT_RUN_BYTES_MAX) {
        /* The run is a duplicate, follows a gap, or does not fit. Its origin retransmits it if necessary. */
        return NULL;
    }
    if (!pbft_run_verify(r, run)) {
        return "run_signature";
    }
    queue_push(r, run, bytes);
    if (!pbft_is_primary(r) && r->active && from == run->origin) {
        /* Forward the run to the primary, because the origin's own link to it may be broken (pbft.md, Q3). */
        send_run(r, q->tail, 1u << pbft_primary(r, r->view));
        pbft_detour_begin(r, from);
    }
    return NULL;
}

/* Recomputes the last request of each origin that has been executed or is in a batch awaiting execution. */
static void recompute_ordered(struct pbft *r)
{
    memcpy(r->ordered, r->exec.last_request, sizeof r->ordered);
    for (uint64_t seq = r->exec.seq + 1; seq < r->next_seq; seq++) {
        const struct pbft_slot *s = pbft_slot(r, seq);
        struct pbft_batch b;
        struct pbft_run run;
        if (s == NULL || s->body == NULL || !pbft_batch_get(slice_of(s->body->bytes, s->body->len), &b)) {
            continue;
        }
        for (struct reader in = reader_of(b.runs); pbft_batch_next(&in, &run);) {
            if (run.origin < r->o.n && pbft_request_follows(r->ordered[run.origin], run.first)) {
                r->ordered[run.origin] = run.first + run.count - 1;
            }
        }
    }
}

void pbft_requests_new_view(struct pbft *r)
{
    if (pbft_is_primary(r)) {
        recompute_ordered(r);
        return;
    }
    for (const struct pbft_queued_run *e = r->queues[r->o.self].head; e != NULL; e = e->next) {
        send_run(r, e, 1u << pbft_primary(r, r->view));
    }
}

/* Appends queued runs that are in no batch yet to `runs`, up to the batch limits, and returns their count. The origin
 * that goes first rotates with the sequence number. */
static uint32_t collect_runs(struct pbft *r, struct buf *runs)
{
    uint32_t n = 0;
    for (uint32_t k = 0; k < r->o.n; k++) {
        uint32_t origin = (uint32_t)((r->next_seq + k) % r->o.n);
        for (const struct pbft_queued_run *e = r->queues[origin].head; e != NULL; e = e->next) {
            if (!pbft_request_follows(r->ordered[origin], e->first)) {
                continue;
            }
            if (n == PBFT_BATCH_RUNS_MAX || (n > 0 && runs->len + e->len > r->o.batch_bytes_max)) {
                return n;
            }
            buf_put_bytes(runs, slice_of(e->bytes, e->len));
            r->ordered[origin] = e->last;
            r->expected |= 1u << origin;
            n++;
        }
    }
    return n;
}

/* Returns true if the batches since the last checkpoint have reached their byte limit. The primary then proposes only
 * empty batches up to the next checkpoint, which frees the earlier ones. */
static bool pads_to_checkpoint(const struct pbft *r)
{
    return r->o.interval_bytes != 0 && r->interval_bytes >= r->o.interval_bytes && r->next_seq % r->o.interval != 1;
}

/* Returns true if any replica reports a lost disk. That replica may vote again only after the watermarks have advanced,
 * so the primary proposes empty batches. Backups do not suspect a primary that omits them: a faulty replica could
 * report a loss to the backups alone, and so depose any primary. */
static bool any_disk_lost(const struct pbft *r)
{
    bool lost = r->lost;
    for (uint32_t i = 0; i < r->o.n; i++) {
        lost = lost || r->peers[i].status.lost;
    }
    return lost;
}

static bool needs_empty_batch(const struct pbft *r)
{
    return pads_to_checkpoint(r) || (r->now_ms >= r->empty_at_ms && any_disk_lost(r));
}

/* Returns a bit mask of the origins with runs that are in no batch yet. Sets *bytes to the size of those runs and
 * *since_ms to the arrival time of the oldest. The scan stops once it has passed linger_bytes. */
static uint32_t unordered_origins(const struct pbft *r, size_t *bytes, uint64_t *since_ms)
{
    uint32_t origins = 0;
    *bytes = 0;
    *since_ms = UINT64_MAX;
    for (uint32_t i = 0; i < r->o.n; i++) {
        for (const struct pbft_queued_run *e = r->queues[i].head; e != NULL && *bytes <= r->o.linger_bytes;
             e = e->next) {
            if (e->last > r->ordered[i]) {
                origins |= 1u << i;
                *bytes += e->len;
                *since_ms = e->since_ms < *since_ms ? e->since_ms : *since_ms;
            }
        }
    }
    return origins;
}

/* Returns true if the primary should delay the next batch. A batch costs about ten signatures whatever its size, so a
 * small one waits until the previous batch is executed. It also waits briefly for the origins of the previous batch,
 * which are likely to send more requests. */
static bool should_delay_batch(const struct pbft *r)
{
    size_t bytes;
    uint64_t since_ms;
    uint32_t origins = unordered_origins(r, &bytes, &since_ms);
    bool first = r->next_seq == r->exec.seq + 1, all = (r->expected & ~origins) == 0;
    return !pads_to_checkpoint(r) && bytes < r->o.linger_bytes &&
           (!first || (origins != 0 && !all && r->now_ms <= since_ms + PBFT_LINGER_MS));
}

uint64_t pbft_batch_at_ms(const struct pbft *r)
{
    size_t bytes;
    uint64_t since_ms;
    if (!pbft_is_primary(r) || r->next_seq != r->exec.seq + 1 || !should_delay_batch(r)) {
        return UINT64_MAX;
    }
    unordered_origins(r, &bytes, &since_ms);
    return since_ms + PBFT_LINGER_MS + 1;
}

/* Proposes the next batch if this replica is the primary and has a reason to (pbft.md, N1). Returns true if it did. */
static bool propose_batch(struct pbft *r)
{
    if (!pbft_is_primary(r) || !pbft_may_vote(r) || r->next_seq > r->low_watermark + r->window ||
        (r->next_seq > r->exec.seq + PBFT_PIPELINE && !pads_to_checkpoint(r)) || should_delay_batch(r)) {
        return false;
    }
    r->expected = 0;
    struct buf runs = {0}, batch = {0};
    uint32_t n = pads_to_checkpoint(r) ? 0 : collect_runs(r, &runs);
    bool wanted = n > 0 || needs_empty_batch(r);
    if (wanted) {
        struct pbft_slot *s = pbft_slot(r, r->next_seq++);
        syn_assert(s != NULL);
        r->empty_at_ms = r->now_ms + r->o.resend_ms;
        pbft_batch_put(&batch, r->view, r->wall_ms, n, buf_slice(&runs));
        r->interval_bytes = s->seq % r->o.interval == 0 ? 0 : r->interval_bytes + batch.len;
        struct pbft_body *b = pbft_body_new(r, buf_slice(&batch));
        pbft_body_set(&s->fetched, b);
        pbft_accept_pre_prepare(r, s, &b->digest, true);
    }
    buf_fini(&runs);
    buf_fini(&batch);
    return wanted;
}

/* Moves to a higher epoch if this replica's next request can never be executed, because an earlier process used the
 * same epoch or a higher one. Epochs come from the wall clock, so that can happen after a disk loss (pbft.md, Q1). The
 * outstanding requests are abandoned.
 *
 * The step is random because the earlier process may have used epochs that this replica has not executed yet. With a
 * fixed step it would often choose one of those, and mistake that process's requests for its own. */
static void replace_unusable_epoch(struct pbft *r)
{
    struct pbft_queue *q = &r->queues[r->o.self];
    uint64_t done = r->exec.last_request[r->o.self];
    /* Within a batch, the queue still holds runs that have been executed. */
    if (r->cursor.in_batch || pbft_request_follows(done, q->head != NULL ? q->head->first : r->next_number)) {
        return;
    }
    uint64_t epoch = pbft_epoch(done > r->next_number ? done : r->next_number) + PBFT_LOST_EPOCHS +
                     prng_below(&r->prng, EPOCH_JUMP_MAX);
    if (epoch > UINT32_MAX) {
        return;
    }
    while (q->head != NULL) {
        queue_pop(q);
    }
    r->n_open_run = 0;
    buf_clear(&r->open_run);
    start_epoch(r, epoch);
}

void pbft_requests_turn(struct pbft *r)
{
    replace_unusable_epoch(r);
    if (r->n_open_run > 0 && (r->queues[r->o.self].head == NULL || r->open_run.len >= r->o.linger_bytes ||
                              r->now_ms >= pbft_early_run_at_ms(r))) {
        close_run(r);
    }
    for (uint32_t i = 0; i < r->o.n; i++) {
        for (struct pbft_queued_run *e = r->queues[i].head; e != NULL; e = e->next) {
            if (r->now_ms >= e->resend_at_ms) {
                e->resend_at_ms = next_resend_ms(r, 2 * e->len);
                e->is_resent = true;
                pbft_detour_begin(r, i);
                /* A peer's run normally goes only to the primary. Once this replica wants another view it goes to
                 * all peers, because this may be the only replica that has it. */
                bool to_all = i == r->o.self || !r->active || pbft_suspects(r);
                send_run(r, e, to_all ? pbft_peers_mask(r) : 1u << pbft_primary(r, r->view));
            }
        }
    }
    while (propose_batch(r) && pads_to_checkpoint(r)) {
    }
}

uint64_t pbft_waiting_since_ms(const struct pbft *r)
{
    uint64_t since = UINT64_MAX;
    for (uint32_t i = 0; i < r->o.n; i++) {
        const struct pbft_queue *q = &r->queues[i];
        uint64_t own = q->head == NULL                    ? UINT64_MAX
                       : q->head->since_ms > q->served_ms ? q->head->since_ms
                                                          : q->served_ms;
        since = own < since ? own : since;
    }
    return since;
}
