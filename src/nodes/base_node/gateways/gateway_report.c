/* Implements gateway_report.h. A report has the u32 number of clients, the u64 number of failed requests, the u64 part
 * of those that some member has acknowledged, the u64 round of cluster_usage.h, the release, and a counted list of the
 * u32 IDs of the members to which the gateway has no direct link. */
#include "nodes/base_node/gateways/gateway_report.h"

#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/base_node/gateways/gateway_metrics.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

/* A link counts as broken after SETTLE_MS, because it is also missing for a moment when either end starts. */
enum { SETTLE_MS = 2000, RELEASES_MAX = 8 };

void gateway_report_send(struct node *n, struct node_peer *to)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_GATEWAY_REPORT);
    buf_put_u32(&op, doors_count_clients(n));
    buf_put_u64(&op, metrics_failed_requests(&n->metrics));
    buf_put_u64(&op, n->as_gateway->failures_counted);
    buf_put_u64(&op, n->as_gateway->usage->round);
    buf_put_bytes(&op, SLICE_LIT(SYNAXIS_VERSION));
    size_t count_at = op.len;
    buf_put_u8(&op, 0);
    for (const struct node_peer *p = n->peers; p < n->peers + n->n_peers; p++) {
        if ((!peer_linked(p) || link_is_relayed(p->link)) && node_is_member(n, p->member.id)) {
            buf_put_u32(&op, p->member.id);
            op.ptr[count_at]++;
        }
    }
    admin_notify(n, to, 0, buf_slice(&op));
    buf_fini(&op);
    n->as_gateway->members[to - n->peers].reported_ms = n->now_ms;
}

/* The release appears in INFO, in labels and on terminals, so it may have no separators or control characters. */
static void read_release(struct reader *r, struct gateway_report *report)
{
    slice_t text = reader_bytes(r);
    r->ok &= text.len > 0;
    for (size_t i = 0; i < text.len && i < sizeof report->release - 1; i++) {
        uint8_t c = text.ptr[i];
        report->release[i] = isalnum(c) || c == '.' || c == '-' || c == '+' ? (char)c : '_';
    }
}

static bool lacks_link(const struct gateway_report *report, node_id_t member)
{
    bool found = false;
    for (uint32_t i = 0; i < report->n_broken; i++) {
        found |= report->broken[i] == member;
    }
    return found;
}

/* A member that this node cannot reach either is no problem of the gateway's. */
static void read_broken_links(struct node *n, struct reader *r, struct gateway_report *report)
{
    for (uint32_t left = reader_u8(r); left > 0; left--) {
        node_id_t id = reader_u32(r);
        const struct node_peer *p = node_peer_of(n, id);
        if (node_is_member(n, id) && (p == NULL || peer_linked(p)) && !lacks_link(report, id)) {
            report->broken[report->n_broken++] = id;
        }
    }
}

bool gateway_report_receive(struct node *n, struct gateway *w, struct reader *r)
{
    w->clients = reader_u32(r);
    struct gateway_report in = {.failed_requests = reader_u64(r)};
    uint64_t acknowledged = reader_u64(r);
    in.usage_round = reader_u64(r);
    read_release(r, &in);
    read_broken_links(n, r, &in);
    if (!r->ok) {
        return false;
    }
    if (w->report == NULL) { /* A member that has restarted must not count old failures as new ones. */
        w->report = xcalloc(1, sizeof in);
        w->report->failed_requests = acknowledged;
    }
    if (in.failed_requests > w->report->failed_requests) {
        /* The cast bounds what one false report can add. */
        metrics_add(&n->metrics, METRIC_GATEWAY_FAILED_REQUESTS_TOTAL,
                    (uint32_t)(in.failed_requests - w->report->failed_requests));
        snprintf(n->gateways.last_failing, sizeof n->gateways.last_failing, "%.43s (number %u)", w->peer.member.name,
                 w->peer.member.id);
        n->gateways.last_failure_ms = n->now_ms;
    }
    in.broken_since_ms = w->report->n_broken > 0 ? w->report->broken_since_ms : n->now_ms;
    bool wants_usage = in.usage_round != w->report->usage_round;
    *w->report = in;
    if (wants_usage) {
        cluster_usage_send(n, w);
    }
    return true;
}

/* --- What a member shows */

static uint32_t broken_links(const struct node *n, const struct gateway *w)
{
    bool is_settled = peer_linked(&w->peer) && w->report != NULL && n->now_ms - w->report->broken_since_ms >= SETTLE_MS;
    return is_settled ? w->report->n_broken : 0;
}

static bool uses_old_secret(const struct node *n, const struct gateway *w)
{
    const struct link *l = link_find((struct node *)n, w->peer.link); /* A lookup changes no link. */
    return l != NULL && l->uses_old_secret;
}

static const char *release_of(const struct gateway *w)
{
    return w->report != NULL ? w->report->release : "unknown";
}

/* The totals over the linked gateways. */
struct summary {
    uint32_t broken_links, old_secret, unreported, n_releases;
    uint64_t clients;
    const struct gateway *full;   /* one that has reached MAXCLIENTS, or NULL */
    const struct gateway *broken; /* one that has a broken link, or NULL */
    struct {
        const char *name;
        uint32_t count;
    } releases[RELEASES_MAX + 1];
};

static void count_release(struct summary *s, const char *name)
{
    uint32_t i = 0;
    while (i < s->n_releases && strcmp(s->releases[i].name, name) != 0) {
        i++;
    }
    if (i >= RELEASES_MAX && strcmp(name, "other") != 0) {
        count_release(s, "other");
        return;
    }
    s->n_releases += i == s->n_releases;
    s->releases[i].name = name;
    s->releases[i].count++;
}

static struct summary summarize(const struct node *n)
{
    struct summary s = {0};
    gateways_each (w, n) {
        if (peer_linked(&w->peer)) {
            s.broken_links += broken_links(n, w);
            s.broken = broken_links(n, w) > 0 ? w : s.broken;
            s.clients += w->clients;
            s.full = w->gauges[GAUGE_FULL] != 0 ? w : s.full;
            s.old_secret += uses_old_secret(n, w);
            s.unreported += w->report == NULL;
            count_release(&s, release_of(w));
        }
    }
    return s;
}

void gateways_fill_metrics(struct node *n)
{
    struct metrics *m = &n->metrics;
    struct summary s = summarize(n);
    metrics_set(m, METRIC_IS_GATEWAY, n->opt.is_gateway);
    metrics_set(m, METRIC_GATEWAY_LINKS, gateways_linked(n));
    metrics_set(m, METRIC_GATEWAY_CONNECTIONS, s.clients);
    gateway_metrics_fill(n);
    metrics_set(m, METRIC_GATEWAY_OLD_SECRET_LINKS, s.old_secret);
    metrics_forget_named(m, METRIC_GATEWAY_RELEASES);
    for (uint32_t i = 0; i < s.n_releases; i++) {
        metrics_set_named(m, METRIC_GATEWAY_RELEASES, slice_str(s.releases[i].name), SLICE_NONE, s.releases[i].count);
    }
    metrics_forget_named(m, METRIC_GATEWAY_BROKEN_LINKS);
    for (uint32_t i = 0; i < n->opt.n_members && !n->opt.is_gateway; i++) {
        uint32_t count = 0;
        gateways_each (w, n) {
            count += broken_links(n, w) > 0 && lacks_link(w->report, n->opt.members[i].id);
        }
        metrics_set_named(m, METRIC_GATEWAY_BROKEN_LINKS, slice_str(n->opt.members[i].name), SLICE_NONE, count);
    }
}

static void put_summary(const struct node *n, struct buf *out)
{
    struct summary s = summarize(n);
    buf_printf(out, "gateways_linked:%u\r\ngateways_not_reporting:%u\r\n", gateways_linked(n), s.unreported);
    buf_printf(out, "gateways_old_secret:%u\r\ngateways_broken_links:%u\r\n", s.old_secret, s.broken_links);
    if (s.broken != NULL) {
        buf_printf(out, "gateways_warning:gateway %s (number %u) has no direct link to %s\r\n",
                   s.broken->peer.member.name, s.broken->peer.member.id, node_name_of(n, s.broken->report->broken[0]));
    } else if (s.full != NULL) {
        buf_printf(out, "gateways_warning:gateway %s (number %u) " AT_MAXCLIENTS_TEXT "\r\n", s.full->peer.member.name,
                   s.full->peer.member.id);
    }
    buf_printf(out, "gateways_failed_requests:%" PRIu64 "\r\n",
               metrics_get(&n->metrics, METRIC_GATEWAY_FAILED_REQUESTS_TOTAL));
    if (n->gateways.last_failing[0] != '\0') {
        buf_printf(out, "gateways_last_failure:%" PRIu64 " s ago by %s\r\n",
                   (n->now_ms - n->gateways.last_failure_ms) / 1000, n->gateways.last_failing);
    }
    buf_append_str(out, "gateways_releases:");
    for (uint32_t i = 0; i < s.n_releases; i++) {
        buf_printf(out, "%s%s=%u", i > 0 ? "," : "", s.releases[i].name, s.releases[i].count);
    }
    buf_append_str(out, "\r\n");
}

void gateways_info(const struct node *n, struct buf *out)
{
    uint32_t count = 0;
    put_summary(n, out);
    gateways_each (w, n) {
        if (peer_linked(&w->peer)) {
            buf_printf(out, "gateway%u:name=%s,number=%u,clients=%u,newest_version=%u,release=%s,old_secret=%d",
                       count++, w->peer.member.name, w->peer.member.id, w->clients, w->peer.version_max, release_of(w),
                       uses_old_secret(n, w));
            if (w->report != NULL) {
                buf_printf(out, ",failed_requests=%" PRIu64 ",broken_links=%u", w->report->failed_requests,
                           broken_links(n, w));
            }
            gateway_metrics_info(w, out);
            buf_append_str(out, "\r\n");
        }
    }
}
