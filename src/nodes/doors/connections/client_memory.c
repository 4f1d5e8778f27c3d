/* Enforces CLIENT_MEMORY, the bound on the unread replies and unprocessed input of all connections together.
 *
 * Invariant: after each read from a client and at the end of each turn, the connections that are not being evicted hold
 * at most CLIENT_MEMORY. */
#include "nodes/doors/connections/overload.h"

#include "nodes/replicated/engine/request_memory.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

enum {
    /* Eviction goes 1/HEADROOM_SHARE below the bound, so that the next read does not sort all connections again. */
    HEADROOM_SHARE = 16,
    IDLE_SHARE = 8, /* Each kind of unused buffer may take 1/IDLE_SHARE of the bound in addition. */
    IDLE_BYTES_MIN = 1024,
    READER_WAIT_MS = 1000,  /* Further replies wait this long for clients to read theirs. */
    WAITERS_TURN_TIMES = 8, /* One turn may build so many times BOUND_TURN_BYTES of replies that could wait. */
};

/* Returns a connection's priority for eviction; the highest is closed first. Unauthenticated connections weigh more, or
 * many small ones could cause the eviction of clients that hold much memory for a good reason. A client that sent
 * CLIENT NO-EVICT is closed last. */
static uint64_t weight_of(const struct conn *c)
{
    uint64_t weight = conn_held(c) * (c->authenticated ? 1 : LIMIT_VALUE_BYTES / LIMIT_PREAUTH_ARG_BYTES);
    return c->no_evict ? 0 : weight;
}

struct candidate {
    uint64_t weight, held;
    struct conn *conn;
};

static int heaviest_first(const void *left, const void *right)
{
    const struct candidate *a = left, *b = right;
    if (a->weight != b->weight) {
        return a->weight > b->weight ? -1 : 1;
    }
    if (a->held != b->held) {
        return a->held > b->held ? -1 : 1;
    }
    return (a->conn->id > b->conn->id) - (a->conn->id < b->conn->id);
}

static void evict(struct node *n, struct conn *c)
{
    c->evicted = true;
    c->evicted_bytes = conn_held(c);
    n->doors->evicted_bytes += c->evicted_bytes;
    metrics_refused(&n->metrics, REFUSED_OUTPUT);
    n->counters.total[COUNTER_EVICTED_CLIENTS]++;
    conn_end(n, c);
}

static void log_eviction(struct node *n, const struct candidate *first, size_t count)
{
    node_log(n, LOG_WARN, ABOUT(CLIENT_CLOSED),
             "closing client %s: its unread replies and unfinished commands take %llu MiB (%s), and all clients "
             "together exceed CLIENT_MEMORY; %zu other clients are also closed",
             first->conn->remote, (unsigned long long)(first->held >> 20),
             first->conn->authenticated ? "the most of any client" : "unauthenticated", count - 1);
}

uint64_t client_memory_used(const struct node *n)
{
    const struct doors *d = n->doors;
    return d->owed_bytes > d->evicted_bytes ? d->owed_bytes - d->evicted_bytes : 0;
}

uint64_t client_memory_per_request(const struct node *n)
{
    uint64_t bound = n->opt.client_memory_bytes, most = 2 * (uint64_t)LIMIT_UNIT_BYTES;
    bound = bound != 0 && bound < most ? bound : most;
    return bound - bound / HEADROOM_SHARE;
}

uint64_t client_memory_reply_limit(const struct node *n, uint64_t bytes)
{
    uint64_t bound = n->opt.client_memory_bytes > REQUEST_BYTES_MIN ? n->opt.client_memory_bytes : REQUEST_BYTES_MIN;
    return n->opt.client_memory_bytes != 0 && bound < bytes ? bound : bytes;
}

bool doors_have_room_for_long_reply(const struct node *n)
{
    const struct doors *d = n->doors;
    if (n->now_ms - d->long_reply_ms >= READER_WAIT_MS || n->opt.client_memory_bytes == 0 ||
        client_memory_used(n) <= n->opt.client_memory_bytes / 4) {
        return true;
    }
    const struct conn *c = conn_find(n, d->long_reply_conn);
    return c == NULL || c->unsent_bytes == 0;
}

bool client_memory_is_half_used(const struct node *n)
{
    return n->opt.client_memory_bytes != 0 && client_memory_used(n) > n->opt.client_memory_bytes / 2;
}

bool doors_are_crowded(const struct node *n)
{
    const struct doors *d = n->doors;
    return d->crowded_ms != 0 && n->now_ms < d->crowded_ms + READER_WAIT_MS && client_memory_is_half_used(n);
}

bool doors_have_room_for_reply(const struct node *n, bool is_large)
{
    uint64_t bound = n->opt.client_memory_bytes, built = n->doors->fetched_bytes;
    return built < WAITERS_TURN_TIMES * n->doors->turn_max && (bound == 0 || built <= bound / 4) &&
           !(is_large && doors_are_crowded(n));
}

void doors_count_fetched(struct node *n, size_t bytes)
{
    n->doors->fetched_bytes += bytes;
}

bool doors_take_room(struct node *n, size_t bytes, size_t *awaited)
{
    bool has_room = doors_have_room_for_reply(n, bytes >= n->doors->large_min);
    doors_count_fetched(n, has_room ? bytes : 0);
    *awaited = has_room ? *awaited : bytes;
    return has_room;
}

bool client_memory_admit_reply(struct node *n, struct conn *c)
{
    if (!c->evicted && !c->no_evict && n->doors->unflushed_bytes / 2 > client_memory_reply_limit(n, UINT64_MAX)) {
        if (n->doors->refused_turn != n->turn_no) {
            node_log(n, LOG_WARN, ABOUT(CLIENT_CLOSED),
                     "closing client %s, and possibly others: the replies that are due exceed CLIENT_MEMORY",
                     c->remote);
        }
        n->doors->refused_turn = n->turn_no;
        evict(n, c);
    }
    return !c->evicted;
}

void client_memory_end_turn(struct node *n)
{
    struct doors *d = n->doors;
    if (!client_memory_is_half_used(n)) {
        d->crowded_ms = 0;
    } else if (d->crowded_ms == 0 ? d->unflushed_bytes >= d->large_min
                                  : doors_are_crowded(n) && client_memory_used(n) + d->large_min <= d->crowded_bytes) {
        d->crowded_ms = n->now_ms;
        d->crowded_bytes = client_memory_used(n);
    }
    d->unflushed_bytes = d->fetched_bytes = 0;
    n->clients_are_crowded = doors_are_crowded(n);
    client_memory_enforce(n);
}

void client_memory_enforce(struct node *n)
{
    struct doors *d = n->doors;
    uint64_t bound = n->opt.client_memory_bytes;
    if (bound == 0 || client_memory_used(n) <= bound) {
        return;
    }
    struct candidate *all = xmalloc(d->n_conns * sizeof *all);
    size_t count = 0, closed = 0;
    uint64_t held = 0;
    list_each (it, &d->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (!c->evicted && conn_held(c) > 0) {
            all[count++] = (struct candidate){weight_of(c), conn_held(c), c};
            held += conn_held(c);
        }
    }
    qsort(all, count, sizeof *all, heaviest_first);
    /* Clients that sent CLIENT NO-EVICT are closed only to get down to the bound, not to the lower target. */
    uint64_t target = held > bound ? bound - bound / HEADROOM_SHARE : bound;
    for (; closed < count && held > (all[closed].conn->no_evict ? bound : target); closed++) {
        held -= all[closed].held;
        evict(n, all[closed].conn);
    }
    if (closed > 0) {
        log_eviction(n, &all[0], closed);
    }
    free(all);
}

bool client_memory_may_keep(const struct node *n, size_t bytes)
{
    uint64_t bound = n->opt.client_memory_bytes;
    return bytes <= IDLE_BYTES_MIN || bound == 0 || bytes * n->doors->n_conns <= bound / IDLE_SHARE;
}
