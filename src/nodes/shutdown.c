/* The phases of a clean stop (shutdown.h). First the node keeps serving while its services finish their work. It then
 * drains its client connections and hands over its leaderships at the same time. */
#include "nodes/shutdown.h"

#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/replica/successor.h"
#include "nodes/base_node/requests.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/connections/drain.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

/* The limits count from the beginning of the shutdown. The last one is below the 10 s that `docker stop` allows. */
enum {
    STEP_MS = 10,
    SERVICES_MS_MAX = 1500, /* for the services' last work, while clients are still served */
    HANDOVER_MS_MAX = 3000, /* for handovers, and for work that no client waits for */
    RESULTS_MS_MAX = 7000,  /* for the results of begun commands, which then fail as if they had timed out */
    SHUTDOWN_MS_MAX = 8000, /* for clients to read their replies */
};

/* This limit counts from the beginning of the drain. */
enum { BLOCKING_MS_MAX = 500 };

void node_shutdown(struct node *n)
{
    if (n->stopping) {
        return;
    }
    n->stopping = true;
    n->shutdown = (struct shutdown){.began_ms = n->now_ms, .next_step_ms = n->now_ms, .owes_replies = true};
    n->deadline_ms = n->now_ms;
    node_log(n, LOG_INFO, ABOUT(STOP), "shutting down%s", n->opt.is_gateway ? "" : ": handing over leaderships");
}

/* Returns true while the handover is in progress. A group is handed over only once, because leaderships would otherwise
 * circulate among nodes that all stop at the same time. */
static bool hand_over(struct node *n, struct node_group *g)
{
    if (!g->handed_over && successor_hand_over(n, g, HANDOVER_SHUTDOWN, 0)) {
        g->handed_over = true;
        g->handed_term = g->term;
    }
    return g->handed_over && g->handed_term == g->term && n->now_ms < g->handover_ms + n->opt.election_ms_max;
}

static bool hand_over_all(struct node *n)
{
    bool in_progress = false;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (group_leads(&n->groups[i])) {
            in_progress |= hand_over(n, &n->groups[i]);
        }
    }
    return in_progress;
}

static void expire_requests(struct node *n)
{
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        for (int waits = 0; waits < 2; waits++) {
            list_each (it, &n->groups[i].pending[waits]) {
                request_expire(n, CONTAINER_OF(it, struct request, in_group));
            }
        }
    }
}

/* Returns true while requests that no client waits for should still complete, such as the release of a lock that was
 * granted to a client that has gone. A blocking request may never complete, so it counts only for a moment. */
static bool has_own_work(struct node *n)
{
    bool found = n->n_requests > 0 && n->now_ms - n->shutdown.drain_began_ms < BLOCKING_MS_MAX;
    for (uint32_t i = 0; i < n->opt.groups && !found; i++) {
        list_each (it, &n->groups[i].pending[false]) {
            found = found || CONTAINER_OF(it, struct request, in_group)->kind != REQUEST_READ;
        }
    }
    return found;
}

/* Returns true if the node may stop. */
static bool drain_step(struct node *n, uint64_t elapsed_ms)
{
    struct drain_status clients = doors_drain(n, n->shutdown.drain_began_ms, NULL);
    bool has_quorum = members_linked(n) >= members_quorum(n);
    n->shutdown.owes_replies = clients.unanswered > 0;
    if (n->shutdown.owes_replies && (!has_quorum || elapsed_ms >= RESULTS_MS_MAX)) {
        expire_requests(n);
    }
    bool handing_over = hand_over_all(n);
    bool cluster_work = has_quorum && (has_own_work(n) || any_peer_has_condition(n, CONDITION_OWES_REPLIES));
    if ((handing_over || cluster_work) && elapsed_ms < HANDOVER_MS_MAX) {
        return false;
    }
    uint64_t waiting = clients.unanswered + clients.undelivered;
    if (waiting > 0 && elapsed_ms >= SHUTDOWN_MS_MAX) {
        node_log(n, LOG_WARN, ABOUT(STOP), "stopping after %d ms, although %llu clients may lack replies",
                 SHUTDOWN_MS_MAX, (unsigned long long)waiting);
        return true;
    }
    return waiting == 0;
}

void shutdown_timers(struct node *n)
{
    struct shutdown *s = &n->shutdown;
    if (n->now_ms < shutdown_deadline_ms(n)) {
        return;
    }
    s->next_step_ms = n->now_ms + STEP_MS;
    doors_failover(n); /* The peers must name another master before this node closes its connections. */
    uint64_t elapsed_ms = n->now_ms - s->began_ms;
    if (!s->draining && (elapsed_ms >= SERVICES_MS_MAX || !services_delay_shutdown(n, elapsed_ms))) {
        s->draining = true;
        s->drain_began_ms = n->now_ms;
    }
    if (s->draining && drain_step(n, elapsed_ms)) {
        n->stop_sent = true;
        effects_add(n->fx, EF_STOP)->value = 0;
    } else {
        peer_condition_announce(n);
    }
}

uint64_t shutdown_deadline_ms(const struct node *n)
{
    return n->stopping && !n->stop_sent ? n->shutdown.next_step_ms : UINT64_MAX;
}
