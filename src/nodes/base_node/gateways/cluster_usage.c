/* Implements cluster_usage.h. ADMIN_USAGE repeats the u64 round and u64 failed requests of the gateway's latest report.
 * Then come the member's totals, and for each database a u8 that says whether its figures follow. The report of
 * usage_report.h follows, and then the u64 node.usual_flush_us, which 0.10.0 neither sends nor reads. */
#include "nodes/base_node/gateways/cluster_usage.h"

#include "nodes/base_node/gateways/gateway_report.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "nodes/state_machine/counts.h"

#include <stdlib.h>

enum { VALID_MS = 10000 }; /* A sum outlasts an election. */

static uint64_t scaled(uint64_t value, double factor)
{
    double product = (double)value * factor;
    return product < (double)INT64_MAX ? (uint64_t)product : INT64_MAX;
}

void database_usage_add(struct database_usage *sum, const struct database_usage *part)
{
    double share = part->with_expiry > 0 ? 1 / (1 + (double)sum->with_expiry / (double)part->with_expiry) : 0;
    uint64_t mean_ttl_ms = scaled(sum->mean_ttl_ms, 1 - share) + scaled(part->mean_ttl_ms, share);
    counts_add(sum, part, sizeof *sum);
    sum->mean_ttl_ms = mean_ttl_ms;
}

static void put_fields(struct buf *out, const void *fields, size_t size)
{
    for (size_t i = 0; i < size / sizeof(uint64_t); i++) {
        buf_put_u64(out, ((const uint64_t *)fields)[i]);
    }
}

static void get_fields(struct reader *r, void *fields, size_t size)
{
    for (size_t i = 0; i < size / sizeof(uint64_t); i++) {
        ((uint64_t *)fields)[i] = reader_u64(r);
    }
}

void cluster_usage_send(struct node *n, struct gateway *only)
{
    static const uint8_t HEAD[2 + 2 * sizeof(uint64_t)] = {SERVICE_ADMIN, ADMIN_USAGE};
    struct member_usage usage;
    struct buf op = {0};
    cache_measure_usage(n, &usage);
    buf_append(&op, HEAD, sizeof HEAD);
    put_fields(&op, &usage.totals, sizeof usage.totals);
    for (const struct database_usage *d = usage.databases; d < usage.databases + DATABASES; d++) {
        buf_put_u8(&op, d->keys > 0);
        put_fields(&op, d, d->keys > 0 ? sizeof *d : 0);
    }
    usage_report_encode(n, &op);
    buf_put_u64(&op, n->usual_flush_us);
    gateways_each (w, n) {
        if (only == NULL || only == w) {
            le64_put(op.ptr + 2, w->report != NULL ? w->report->usage_round : 0);
            le64_put(op.ptr + 2 + sizeof(uint64_t), w->report != NULL ? w->report->failed_requests : 0);
            admin_notify(n, &w->peer, 0, buf_slice(&op));
        }
    }
    buf_fini(&op);
}

static bool is_current(const struct node *n, uint32_t peer)
{
    return peer_linked(&n->peers[peer]) && n->as_gateway->usage->members[peer].link == n->peers[peer].link;
}

static double fullness(const struct member_totals *t)
{
    return t->hosted_groups != 0 ? (double)t->memory.dataset / ((double)t->memory.limit + 1) : -1;
}

/* Writes fail as soon as one member is full. The cluster's memory is therefore that of the fullest member, scaled up by
 * the share of the data that this member lacks. */
static struct memory_usage cluster_memory(const struct member_totals *fullest, uint64_t all_bytes)
{
    struct memory_usage m = fullest->memory;
    if (fullest->hosted_groups != fullest->all_groups && fullest->hosted_bytes > 0 &&
        all_bytes > fullest->hosted_bytes) {
        double factor = (double)all_bytes / (double)fullest->hosted_bytes;
        m.dataset = scaled(m.dataset, factor);
        m.limit = scaled(m.limit, factor);
        m.system = scaled(m.system, factor);
    }
    return m;
}

/* Replaces the sum, unless the members' figures omit a group or have it twice, as they may while its leader changes. */
static void update_sum(struct node *n, const struct member_totals *latest)
{
    struct cluster_usage *sum = &n->as_gateway->usage->sum;
    struct database_usage databases[DATABASES] = {0};
    const struct member_totals *fullest = latest;
    uint64_t groups = 0, bytes = 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct member_usage *u = &n->as_gateway->usage->members[i].usage;
        if (is_current(n, i)) {
            groups += u->totals.led_groups;
            bytes += u->totals.led_bytes;
            fullest = fullness(&u->totals) >= fullness(fullest) ? &u->totals : fullest;
            for (uint32_t d = 0; d < DATABASES; d++) {
                database_usage_add(&databases[d], &u->databases[d]);
            }
        }
    }
    if (groups == latest->all_groups) {
        memcpy(sum->databases, databases, sizeof databases);
        sum->memory = cluster_memory(fullest, bytes);
        sum->peak_dataset = sum->memory.dataset > sum->peak_dataset ? sum->memory.dataset : sum->peak_dataset;
        sum->valid_until_ms = n->now_ms + VALID_MS;
    }
}

/* A gateway has no disk, so it paces its writes by the slowest disk among the leaders (node_disk_is_quick). */
static void update_flush_time(struct node *n)
{
    n->usual_flush_us = 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct received_usage *m = &n->as_gateway->usage->members[i];
        if (is_current(n, i) && m->usage.totals.led_groups != 0 && m->usual_flush_us > n->usual_flush_us) {
            n->usual_flush_us = m->usual_flush_us;
        }
    }
}

void cluster_usage_receive(struct node *n, const struct node_peer *from, struct reader *r)
{
    struct gateway_role *own = n->as_gateway;
    struct received_usage *last = &own->usage->members[from - n->peers];
    struct received_usage in = {.link = from->link, .round = reader_u64(r)};
    uint64_t failures = reader_u64(r);
    get_fields(r, &in.usage.totals, sizeof in.usage.totals);
    for (struct database_usage *d = in.usage.databases; d < in.usage.databases + DATABASES; d++) {
        get_fields(r, d, reader_u8(r) ? sizeof *d : 0);
    }
    if (!r->ok) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    own->failures_counted = failures > own->failures_counted ? failures : own->failures_counted;
    /* Only increases are added, so that no counter falls when a member restarts or leaves. */
    bool is_same_process = last->usage.totals.origin == in.usage.totals.origin;
    struct key_counters seen = is_same_process ? last->usage.totals.counters : (struct key_counters){0};
    counts_add_delta(&own->usage->sum.counters, &seen, &in.usage.totals.counters, sizeof seen, true);
    in.report = last->report;
    buf_clear(&in.report);
    buf_append(&in.report, r->p, reader_left(r));
    struct usage_row skipped[USAGE_ROWS] = {0};
    in.usual_flush_us = usage_report_merge(skipped, r) && reader_left(r) > 0 ? reader_u64(r) : 0;
    *last = in;
    update_flush_time(n);
    update_sum(n, &last->usage.totals);
}

uint32_t cluster_usage_merge_reports(const struct node *n, struct usage_row *rows)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        struct reader report = reader_of(buf_slice(&n->as_gateway->usage->members[i].report));
        count += is_current(n, i) && usage_report_merge(rows, &report);
    }
    return count;
}

void cluster_usage_free(struct usage_table *table)
{
    for (uint32_t i = 0; table != NULL && i < NODE_PEERS_MAX; i++) {
        buf_fini(&table->members[i].report);
    }
    free(table);
}

bool cluster_usage_is_unknown(const struct node *n)
{
    return n->opt.is_gateway && n->now_ms >= n->as_gateway->usage->sum.valid_until_ms;
}

uint64_t cluster_usage_refresh(struct node *n)
{
    uint64_t round = ++n->as_gateway->usage->round;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        gateway_report_send(n, &n->peers[i]);
    }
    return round;
}

uint64_t cluster_usage_answered(const struct node *n)
{
    uint64_t round = n->as_gateway->usage->round;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        const struct received_usage *m = &n->as_gateway->usage->members[i];
        round = is_current(n, i) && m->usage.totals.led_groups != 0 && m->round < round ? m->round : round;
    }
    return round;
}
