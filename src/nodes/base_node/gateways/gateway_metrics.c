/* Implements gateway_metrics.h. A poll has its u64 number. The reply repeats that, and has a u8 count of u64 gauges,
 * followed by the batch. A record of the batch has a u8 operation, and then either a u8 request type and the status as
 * text, or LATENCY and a u8 cell of the histogram. It ends with the u64 increase. The status is text because releases
 * number the error words differently.
 *
 * A record with COPIES in place of the request type counts reads of the gateway's copies, and its next u8 is 0 for hits
 * or 1 for misses. Release 0.10.0 would reject it, but there are no such reads before cluster version 13. */
#include "nodes/base_node/gateways/gateway_metrics.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"
#include "utils/hash.h"

#include <inttypes.h>
#include <stdlib.h>

/* Measuring the gauges visits every connection, so the polls of MEASURE_MS share one measurement. */
enum { MEASURE_MS = 1000, MILLION = 1000000, OTHER_STATUS = METRIC_STATUS_COUNT - 1 };
enum { LATENCY = UINT8_MAX, COPIES = UINT8_MAX - 1 };
enum { LATENCY_CELLS = (int)METRIC_OPERATION_COUNT * METRIC_HISTOGRAM_CELLS };

/* How each gauge is shown: its field in INFO, and the metric with the sum, the highest or the earliest value. */
static const struct {
    const char *field;
    enum metric_id metric;
    enum { SUM, HIGHEST, EARLIEST } combined;
    const char *part;
} GAUGES[GATEWAY_GAUGES] = {
    [GAUGE_WAITING] = {"waiting_consumers", METRIC_GATEWAY_QUEUE_WAITING, SUM, NULL},
    [GAUGE_NOT_READY] = {"not_ready", METRIC_GATEWAY_NOT_READY, SUM, NULL},
    [GAUGE_FULL] = {"at_maxclients", METRIC_GATEWAY_AT_MAXCLIENTS, SUM, NULL},
    [GAUGE_MEMORY] = {"memory_ppm", METRIC_GATEWAY_MEMORY_RATIO, HIGHEST, NULL},
    [GAUGE_CLIENT_MEMORY] = {"client_memory_ppm", METRIC_GATEWAY_CLIENT_MEMORY_RATIO, HIGHEST, NULL},
    [GAUGE_ROUND_TRIP] = {"round_trip_us", METRIC_GATEWAY_ROUND_TRIP_SECONDS, HIGHEST, NULL},
    [GAUGE_LEAF] = {"leaf_expiry", METRIC_GATEWAY_TLS_CHAIN_EXPIRY, EARLIEST, "leaf"},
    [GAUGE_INTERMEDIATE] = {"intermediate_expiry", METRIC_GATEWAY_TLS_CHAIN_EXPIRY, EARLIEST, "intermediate"},
    [GAUGE_CA] = {"ca_expiry", METRIC_GATEWAY_TLS_CHAIN_EXPIRY, EARLIEST, "ca"},
};

/* --- The gateway's end */

struct gateway_metrics {
    /* The values up to which the counters have been put into batches. */
    uint64_t requests[METRIC_LABEL_CELLS_REQUEST_STATUS], latencies[LATENCY_CELLS];
    struct copy_counts copies;
    uint64_t gauges[GATEWAY_GAUGES], measure_ms;
    /* By index in node.peers: the latest batch, and its number. */
    struct sent_batch {
        uint64_t number;
        struct buf records;
    } sent[NODE_PEERS_MAX];
};

static uint64_t millionths(uint64_t part, uint64_t whole)
{
    return whole != 0 ? (uint64_t)((double)part / (double)whole * MILLION) : 0;
}

static void measure(struct node *n, uint64_t *gauges)
{
    const struct metrics *m = &n->metrics;
    gauges[GAUGE_FULL] = doors_measure(n);
    gauges[GAUGE_WAITING] = metrics_get(m, METRIC_QUEUE_WAITING);
    gauges[GAUGE_NOT_READY] = !metrics_get(m, METRIC_READY);
    gauges[GAUGE_MEMORY] = millionths(m->process.resident_bytes, n->opt.memory_limit_bytes);
    gauges[GAUGE_CLIENT_MEMORY] = millionths(metrics_get(m, METRIC_CLIENT_BYTES), n->opt.client_memory_bytes);
    gauges[GAUGE_LEAF] = m->process.certificate_until_s;
    gauges[GAUGE_INTERMEDIATE] = m->process.intermediate_until_s;
    gauges[GAUGE_CA] = m->process.ca_until_s;
    gauges[GAUGE_ROUND_TRIP] = 0;
    for (const struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        if (peer_linked(p) && p->round_trip_us > gauges[GAUGE_ROUND_TRIP]) {
            gauges[GAUGE_ROUND_TRIP] = p->round_trip_us;
        }
    }
}

static void put_copies(struct buf *out, bool are_misses, uint64_t increase)
{
    if (increase != 0) {
        buf_put_u8(out, METRIC_OPERATION_CACHE_READ);
        buf_put_u8(out, COPIES);
        buf_put_u8(out, are_misses);
        buf_put_u64(out, increase);
    }
}

/* Replaces the records in `out` by those of the requests that are in no batch yet. */
static void take_batch(struct node *n, struct buf *out)
{
    struct gateway_metrics *g = n->as_gateway->metrics;
    const uint64_t *requests = &n->metrics.cells[METRIC_AT_REQUESTS_TOTAL];
    const uint64_t *latencies = &n->metrics.cells[METRIC_AT_OPERATION_LATENCY_SECONDS];
    buf_clear(out);
    for (uint32_t i = 0; i < METRIC_LABEL_CELLS_REQUEST_STATUS; i++) {
        if (requests[i] != g->requests[i]) {
            uint32_t status = i % METRIC_STATUS_COUNT, row = i / METRIC_STATUS_COUNT;
            buf_put_u8(out, (uint8_t)(row / METRIC_REQUEST_COUNT));
            buf_put_u8(out, (uint8_t)(row % METRIC_REQUEST_COUNT));
            buf_put_bytes(out, slice_str(status == 0              ? ""
                                         : status == OTHER_STATUS ? "?"
                                                                  : error_table[status - 1].word));
            buf_put_u64(out, requests[i] - g->requests[i]);
            g->requests[i] = requests[i];
        }
    }
    for (uint32_t i = 0; i < LATENCY_CELLS; i++) {
        if (latencies[i] != g->latencies[i]) {
            buf_put_u8(out, (uint8_t)(i / METRIC_HISTOGRAM_CELLS));
            buf_put_u8(out, LATENCY);
            buf_put_u8(out, (uint8_t)(i % METRIC_HISTOGRAM_CELLS));
            buf_put_u64(out, latencies[i] - g->latencies[i]);
            g->latencies[i] = latencies[i];
        }
    }
    struct copy_counts copies = cache_gateway_counts(n);
    put_copies(out, false, copies.hits - g->copies.hits);
    put_copies(out, true, copies.misses - g->copies.misses);
    g->copies = copies;
}

static void send_batch(struct node *n, struct node_peer *to, const struct sent_batch *batch)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_GATEWAY_METRICS);
    buf_put_u64(&op, batch->number);
    buf_put_u8(&op, GATEWAY_GAUGES);
    for (uint32_t i = 0; i < GATEWAY_GAUGES; i++) {
        buf_put_u64(&op, n->as_gateway->metrics->gauges[i]);
    }
    buf_append_slice(&op, buf_slice(&batch->records));
    admin_notify(n, to, 0, buf_slice(&op));
    buf_fini(&op);
}

void gateway_metrics_answer(struct node *n, struct node_peer *from, struct reader *r)
{
    uint64_t number = reader_u64(r);
    if (!r->ok || gateway_is_discovering(n)) {
        return;
    }
    struct gateway_metrics *g = n->as_gateway->metrics;
    if (g == NULL) {
        /* Earlier requests are left out, because they may have been scraped at this gateway already. */
        g = n->as_gateway->metrics = xcalloc(1, sizeof *g);
        take_batch(n, &g->sent[0].records);
        buf_clear(&g->sent[0].records);
        metrics_set(&n->metrics, METRIC_REPORTS_TO_MEMBERS, 1);
    }
    if (n->now_ms >= g->measure_ms) {
        g->measure_ms = n->now_ms + MEASURE_MS;
        measure(n, g->gauges);
    }
    struct sent_batch *batch = &g->sent[from - n->peers];
    if (batch->number - number > UINT32_MAX) { /* Otherwise the poll is repeated, or a flush has overtaken it. */
        batch->number = number;
        take_batch(n, &batch->records);
    }
    send_batch(n, from, batch);
}

void gateway_metrics_flush(struct node *n)
{
    struct gateway_metrics *g = n->as_gateway->metrics;
    for (uint32_t i = 0; g != NULL && i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i]) && g->sent[i].number != 0) {
            g->sent[i].number++;
            take_batch(n, &g->sent[i].records);
            send_batch(n, &n->peers[i], &g->sent[i]);
            return;
        }
    }
}

void gateway_metrics_free(struct node *n)
{
    for (uint32_t i = 0; n->as_gateway->metrics != NULL && i < NODE_PEERS_MAX; i++) {
        buf_fini(&n->as_gateway->metrics->sent[i].records);
    }
    free(n->as_gateway->metrics);
}

/* --- The member's end */

void gateway_metrics_poll(struct node *n, struct gateway *w)
{
    uint8_t op[2 + sizeof w->poll_number] = {SERVICE_ADMIN, ADMIN_GATEWAY_METRICS};
    w->poll_number = w->poll_number != 0 ? w->poll_number : hash_u64(hash_u64(n->boot_id) + n->now_ms);
    le64_put(op + 2, w->poll_number);
    admin_notify(n, &w->peer, 0, slice_of(op, sizeof op));
}

/* Reads a record, and adds it to `cells` unless that is NULL. What only a later release knows counts as "other". */
static void read_record(struct reader *r, uint64_t *cells)
{
    uint32_t operation = reader_u8(r), type = reader_u8(r), at;
    operation = operation < METRIC_OPERATION_COUNT ? operation : METRIC_OPERATION_OTHER;
    if (type == LATENCY) {
        uint32_t cell = reader_u8(r);
        r->ok &= cell < METRIC_HISTOGRAM_CELLS;
        at = METRIC_AT_VIA_GATEWAY_LATENCY_SECONDS + operation * METRIC_HISTOGRAM_CELLS + cell;
    } else if (type == COPIES) {
        uint32_t are_misses = reader_u8(r);
        r->ok &= are_misses <= 1;
        at = are_misses ? METRIC_AT_VIA_GATEWAY_CACHE_MISSES_TOTAL : METRIC_AT_VIA_GATEWAY_CACHE_HITS_TOTAL;
    } else {
        enum error_word word;
        slice_t text = reader_bytes(r);
        uint32_t status = text.len == 0 ? 0 : error_find(text, &word) ? 1 + (uint32_t)word : OTHER_STATUS;
        r->ok &= type < METRIC_REQUEST_COUNT;
        at = METRIC_AT_VIA_GATEWAY_REQUESTS_TOTAL + (operation * METRIC_REQUEST_COUNT + type) * METRIC_STATUS_COUNT +
             status;
    }
    uint64_t increase = reader_u64(r);
    if (r->ok && cells != NULL) {
        cells[at] += increase;
    }
}

bool gateway_metrics_receive(struct node *n, struct gateway *w, struct reader *r)
{
    uint64_t number = reader_u64(r), gauges[UINT8_MAX] = {0};
    for (uint32_t i = 0, count = reader_u8(r); i < count; i++) {
        gauges[i] = reader_u64(r);
    }
    struct reader records = *r;
    while (r->ok && reader_left(r) > 0) {
        read_record(r, NULL);
    }
    if (r->ok && number == w->poll_number) {
        while (reader_left(&records) > 0) {
            read_record(&records, n->metrics.cells);
        }
        memcpy(w->gauges, gauges, sizeof w->gauges);
        w->has_gauges = true;
        w->poll_number++;
    }
    return r->ok;
}

void gateway_metrics_fill(struct node *n)
{
    metrics_forget_named(&n->metrics, METRIC_GATEWAY_TLS_CHAIN_EXPIRY);
    for (uint32_t i = 0; i < GATEWAY_GAUGES; i++) {
        uint64_t all = 0;
        gateways_each (w, n) {
            uint64_t one = peer_linked(&w->peer) ? w->gauges[i] : 0;
            bool replaces = GAUGES[i].combined == HIGHEST ? one > all : one != 0 && (all == 0 || one < all);
            all = GAUGES[i].combined == SUM ? all + one : replaces ? one : all;
        }
        if (GAUGES[i].part == NULL) {
            metrics_set(&n->metrics, GAUGES[i].metric, all);
        } else if (all != 0) {
            metrics_set_named(&n->metrics, GAUGES[i].metric, slice_str(GAUGES[i].part), SLICE_NONE, all);
        }
    }
}

void gateway_metrics_info(const struct gateway *w, struct buf *out)
{
    for (uint32_t i = 0; i < GATEWAY_GAUGES && w->has_gauges; i++) {
        if (GAUGES[i].part == NULL || w->gauges[i] != 0) {
            buf_printf(out, ",%s=%" PRIu64, GAUGES[i].field, w->gauges[i]);
        }
    }
}
