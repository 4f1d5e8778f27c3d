/* Sends the reports that end handovers: that a client has taken its element, that the client had gone, or that the
 * lease has ended (docs/internals/blocking.md, "Pop records"). It also renews the leases of slow readers. */
#include "nodes/keyspace/blocking/blocking.h"

#include "nodes/doors/sentinel/sentinel.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "utils/alloc.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum {
    /* A confirmation waits this long for a batch that it can join. If the node dies meanwhile, the element is delivered
     * a second time. */
    CONFIRM_MS = 10,
    /* A client that sends no further command is assumed to have taken its element after this time. */
    TAKE_MS = 1000,
    TAKE_AT_SHUTDOWN_MS = 250,
    RETRY_MS = 50,
    /* The lease of a reply that is not written yet is renewed after FIRST_RENEWAL_MS, and then every RENEWAL_MS. */
    FIRST_RENEWAL_MS = 250,
    RENEWAL_MS = 1000,
    /* Log time may run ahead of this node's clock, so a renewed lease is assumed to be this much shorter. */
    LEASE_MARGIN_MS = 1000,
    REPORT_BYTES_MAX = 64 * 1024,
    /* Expiry is proposed this much after the oldest lease has ended, so that the elements that were popped for a failed
     * node go back together and in their order. */
    GATHER_MS = 1000,
    /* Checking the deliveries pauses for a millisecond for every so many of them, which bounds its share of the loop.
     */
    DELIVERIES_PER_PAUSE_MS = 500,
};

/* A reply that the client may not have taken yet. */
struct delivery {
    struct list link;
    struct map_node by_conn;
    struct pop_receipt receipt;
    conn_id_t conn;
    uint64_t end_bytes;       /* the reply is written when conn.written_bytes reaches this */
    uint64_t commands;        /* conn.commands at the time of the reply, without the later commands that had begun */
    uint64_t at_ms, lease_ms; /* lease_ms is 0 if the connection need not be closed. */
    uint64_t safe_until_ms;   /* The elements do not go back before this time. */
    uint64_t renew_ms;        /* when the next renewal is due, or when the one in flight was made */
    struct report *renewal;   /* the one in flight, or NULL */
    bool by_sentinel;
};

/* One unit with a step of kind STEP_HANDOVER. */
struct report {
    struct list link;
    uint32_t group;
    enum handover_action action;
    uint64_t due_ms; /* when it is sent at the latest */
    bool failed;     /* it is sent again at due_ms, and not earlier */
    struct buf op, declared_keys;
    struct delivery *renews; /* of HANDOVER_RENEW; NULL once the delivery has ended */
};

struct receipts {
    struct list deliveries;
    struct map by_conn;       /* the same deliveries; a connection may have several */
    uint64_t pause_until_ms;  /* They are not checked again before this time. */
    struct list unsent, sent; /* reports */
    uint64_t checked_ms;      /* when the deliveries were last checked */
};

static struct receipts *receipts_of(const struct node *n)
{
    return engine_node(n)->receipts;
}

/* --- Reports */

/* A new report is sent before the older ones, so that elements go back in the reverse order of their pops. */
static struct report *add_report(struct node *n, uint32_t group, enum handover_action action, uint64_t due_ms)
{
    struct report *r = xmalloc(sizeof *r);
    *r = (struct report){.group = group, .action = action, .due_ms = due_ms};
    list_push_front(&receipts_of(n)->unsent, &r->link);
    return r;
}

static void free_report(struct report *take_r)
{
    list_remove(&take_r->link);
    buf_fini(&take_r->op);
    buf_fini(&take_r->declared_keys);
    free(take_r);
}

/* A gateway's handover outlasts its lease, because the confirmation may be waiting for the end of an outage. */
static uint64_t expiry_delay_ms(const struct node *n, struct request_id id)
{
    return consensus_is_bft(n->opt.protocol) ? 0 : pop_number_delay_ms(id.seq);
}

static void renewal_done(const struct node *n, struct delivery *d, bool renewed)
{
    if (renewed) {
        d->safe_until_ms = d->renew_ms + d->lease_ms - LEASE_MARGIN_MS + expiry_delay_ms(n, d->receipt.id);
    }
    d->renew_ms += renewed ? RENEWAL_MS : FIRST_RENEWAL_MS;
    d->renewal = NULL;
}

static void report_done(struct node *n, void *arg, struct reply a)
{
    struct report *r = arg;
    bool has_effect = a.kind == REPLY_RESULT && a.bytes.len == 1 && a.bytes.ptr[0] == 1;
    if (a.kind != REPLY_RESULT && r->action != HANDOVER_EXPIRE && r->action != HANDOVER_RENEW) {
        r->failed = true;
        r->due_ms = n->now_ms + RETRY_MS;
        list_remove(&r->link);
        list_push_back(&receipts_of(n)->unsent, &r->link);
        return;
    }
    if (r->renews != NULL) {
        renewal_done(n, r->renews, has_effect);
    } else if (has_effect && r->action != HANDOVER_RENEW) {
        metrics_add(&n->metrics, r->action == HANDOVER_EXPIRE ? METRIC_POPS_EXPIRED_TOTAL : METRIC_POPS_RETURNED_TOTAL,
                    1);
    }
    free_report(r);
}

static void send_report(struct node *n, struct report *r)
{
    list_remove(&r->link);
    list_push_back(&receipts_of(n)->sent, &r->link);
    client_queue_add_handover(n, buf_slice(&r->op), buf_slice(&r->declared_keys),
                              &(struct unit_route){.group = r->group, .frees = true, .done = report_done, .arg = r});
}

void receipts_return(struct node *n, const struct pop_receipt *receipt, slice_t keys)
{
    struct report *r = add_report(n, receipt->group, HANDOVER_RETURN, n->now_ms);
    handover_put_report(&r->op, MUTANT("POP_GONE") ? HANDOVER_CONFIRM : HANDOVER_RETURN, receipt->id, receipt->index);
    buf_append_slice(&r->declared_keys, keys);
}

/* --- Deliveries */

static void confirm(struct node *n, const struct delivery *d)
{
    struct list *unsent = &receipts_of(n)->unsent;
    struct report *r = NULL;
    for (struct list *it = unsent->next; r == NULL && it != unsent; it = it->next) {
        struct report *other = CONTAINER_OF(it, struct report, link);
        bool fits = other->action == HANDOVER_CONFIRM && other->group == d->receipt.group;
        r = fits && other->op.len < REPORT_BYTES_MAX ? other : NULL;
    }
    r = r != NULL ? r : add_report(n, d->receipt.group, HANDOVER_CONFIRM, n->now_ms + CONFIRM_MS);
    handover_put_report(&r->op, HANDOVER_CONFIRM, d->receipt.id, d->receipt.index);
}

void receipts_await_write(struct node *n, const struct conn *c, const struct pop_receipt *receipt, uint64_t lease_ms)
{
    /* A connection that is being closed for lack of memory is not sent the reply. */
    uint64_t end_bytes = c->evicted ? UINT64_MAX : c->written_bytes + c->unsent_bytes + c->out.len;
    struct delivery *d = xmalloc(sizeof *d);
    *d = (struct delivery){.receipt = *receipt,
                           .conn = c->id,
                           .end_bytes = end_bytes,
                           .commands = c->commands - (c->next_slot - c->first_slot),
                           .at_ms = n->now_ms,
                           .lease_ms = lease_ms,
                           .safe_until_ms = n->now_ms + lease_ms / 2 + expiry_delay_ms(n, receipt->id),
                           .renew_ms = n->now_ms + FIRST_RENEWAL_MS,
                           .by_sentinel = c->by_sentinel};
    list_push_back(&receipts_of(n)->deliveries, &d->link);
    map_insert(&receipts_of(n)->by_conn, &d->by_conn, hash_u64(d->conn));
    receipts_of(n)->checked_ms = n->now_ms;
}

/* Returns true if the client no longer depends on this node to keep its element. Celery records a popped job through a
 * second connection, and drops the job if that fails. It sends its next pop only after it has succeeded. */
static bool client_has_taken(struct node *n, const struct delivery *d, const struct conn *c, bool closed)
{
    if (c->written_bytes < d->end_bytes) {
        return false;
    }
    if (c->commands != d->commands) {
        return true;
    }
    /* A series of pauses extends the lease only once, so it must not postpone the confirmation any further. */
    bool waited = closed || busy_waited_ms(n, d->at_ms) >= (n->stopping ? TAKE_AT_SHUTDOWN_MS : TAKE_MS) ||
                  grace_has_expired(n, d->at_ms + TAKE_MS);
    /* A node that stays unready disconnects Sentinel drivers, whatever they are doing with the element. */
    return waited && (!d->by_sentinel || n->stopping || sentinel_serves(n));
}

/* Makes sure that a reply which is not written yet cannot be completed after its elements have gone back. A client that
 * has closed its side may still read, but its delivery would never be confirmed. */
static void guard_unwritten(struct node *n, struct delivery *d, struct conn *c)
{
    if (n->now_ms >= d->safe_until_ms || c->hung_up) {
        metrics_refused(&n->metrics, REFUSED_OUTPUT);
        conn_end(n, c);
        d->lease_ms = 0;
    } else if (d->renewal == NULL && n->now_ms >= d->renew_ms && n->cluster_version >= FEATURE_POPS_UNTIL_CLOSE) {
        d->renew_ms = n->now_ms;
        d->renewal = add_report(n, d->receipt.group, HANDOVER_RENEW, n->now_ms);
        d->renewal->renews = d;
        handover_put_report(&d->renewal->op, HANDOVER_RENEW, d->receipt.id, d->receipt.index);
    }
}

/* Confirms a delivery that the client has taken. Any other is kept while it can still be confirmed. */
static void check_delivery(struct node *n, struct delivery *d, const struct conn *c, bool closed)
{
    bool taken = client_has_taken(n, d, c, closed);
    if (taken && !MUTANT("POP_UNCONFIRMED")) {
        confirm(n, d);
    }
    if (!closed && d->lease_ms != 0 && c->written_bytes < d->end_bytes) {
        guard_unwritten(n, d, conn_find(n, d->conn));
    } else if (taken || closed || busy_waited_ms(n, d->at_ms) > 2 * handover_lease_ms(c->unsent_bytes)) {
        if (d->renewal != NULL) {
            d->renewal->renews = NULL;
        }
        list_remove(&d->link);
        map_remove(&receipts_of(n)->by_conn, &d->by_conn);
        free(d);
    }
}

static bool is_of_conn(const struct map_node *node, const void *id)
{
    return CONTAINER_OF(node, struct delivery, by_conn)->conn == *(const conn_id_t *)id;
}

void receipts_conn_closed(struct node *n, const struct conn *c)
{
    for (struct map_node *it; (it = map_find(&receipts_of(n)->by_conn, hash_u64(c->id), &c->id, is_of_conn)) != NULL;) {
        check_delivery(n, CONTAINER_OF(it, struct delivery, by_conn), c, true);
    }
}

/* --- Expiry */

static bool is_expiring(const struct list *reports, uint32_t group)
{
    list_each (it, (struct list *)reports) {
        const struct report *r = CONTAINER_OF(it, struct report, link);
        if (r->action == HANDOVER_EXPIRE && r->group == group) {
            return true;
        }
    }
    return false;
}

static uint64_t expiry_ms(const struct node *n, const struct handover *h)
{
    return h->due_ms + expiry_delay_ms(n, h->id);
}

/* Returns true if a handover expired at least GATHER_MS ago. Only a lease of more than the usual length can end after a
 * later one. */
static bool has_overdue(const struct node *n, struct list *handovers, uint64_t now_ms)
{
    list_each (it, handovers) {
        const struct handover *h = CONTAINER_OF(it, struct handover, item.link);
        if (expiry_ms(n, h) + GATHER_MS <= now_ms) {
            return true;
        }
        if (h->due_ms > now_ms && handover_lease_ms(h->reply.len) == HANDOVER_LEASE_MS) {
            break;
        }
    }
    return false;
}

void receipts_expire(struct node *n, struct node_group *g)
{
    struct list *handovers = &engine_machine(g)->handovers.all;
    if (!group_leads(g) || !g->ready || list_empty(handovers)) {
        return;
    }
    uint64_t now_ms = grace_horizon_ms(n, g);
    if (!has_overdue(n, handovers, now_ms) || is_expiring(&receipts_of(n)->unsent, g->id) ||
        is_expiring(&receipts_of(n)->sent, g->id)) {
        return;
    }
    list_each (it, handovers) {
        const struct handover *h = CONTAINER_OF(it, struct handover, item.link);
        if (expiry_ms(n, h) > now_ms) {
            continue;
        }
        struct report *r = add_report(n, g->id, HANDOVER_EXPIRE, n->now_ms);
        handover_put_report(&r->op, HANDOVER_EXPIRE, h->id, h->index);
        if (n->opt.cache_back) {
            buf_put_bytes(&r->declared_keys, h->key);
            buf_put_bytes(&r->declared_keys, h->flags & HANDOVER_ASIDE ? h->other_key : h->key);
        }
    }
}

/* --- The node */

void receipts_turn(struct node *n)
{
    struct receipts *all = receipts_of(n);
    all->checked_ms = n->now_ms;
    if (n->now_ms >= all->pause_until_ms) {
        list_each_safe (it, &all->deliveries) {
            struct delivery *d = CONTAINER_OF(it, struct delivery, link);
            check_delivery(n, d, conn_find(n, d->conn), false);
        }
        all->pause_until_ms = n->now_ms + all->by_conn.count / DELIVERIES_PER_PAUSE_MS;
    }
    list_each_safe (it, &all->unsent) {
        struct report *r = CONTAINER_OF(it, struct report, link);
        if (r->due_ms <= n->now_ms || (!r->failed && client_queues_will_write(n, r->group))) {
            send_report(n, r);
        }
    }
}

uint64_t receipts_deadline(const struct node *n)
{
    struct receipts *all = receipts_of(n);
    uint64_t deadline_ms = list_empty(&all->deliveries) ? UINT64_MAX : all->checked_ms + CONFIRM_MS;
    list_each (it, &all->unsent) {
        uint64_t due_ms = CONTAINER_OF(it, struct report, link)->due_ms;
        deadline_ms = due_ms < deadline_ms ? due_ms : deadline_ms;
    }
    return deadline_ms;
}

bool receipts_pending(const struct node *n)
{
    const struct receipts *all = receipts_of(n);
    return !list_empty(&all->deliveries) || !list_empty(&all->unsent) || !list_empty(&all->sent);
}

uint64_t receipts_open_handovers(const struct node *n)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        count += n->groups[i].hosted ? engine_machine(&n->groups[i])->handovers.by_id.count : 0;
    }
    return count;
}

struct receipts *receipts_new(void)
{
    struct receipts *all = xcalloc(1, sizeof *all);
    list_init(&all->deliveries);
    map_init(&all->by_conn);
    list_init(&all->unsent);
    list_init(&all->sent);
    return all;
}

void receipts_free(struct receipts *take_r)
{
    list_each_safe (it, &take_r->deliveries) {
        free(CONTAINER_OF(it, struct delivery, link));
    }
    list_each_safe (it, &take_r->unsent) {
        free_report(CONTAINER_OF(it, struct report, link));
    }
    list_each_safe (it, &take_r->sent) {
        free_report(CONTAINER_OF(it, struct report, link));
    }
    map_fini(&take_r->by_conn);
    free(take_r);
}
