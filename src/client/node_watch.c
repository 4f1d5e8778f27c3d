/* Checks the health of nodes for a waiting client (node_watch.h).
 *
 * With the server's default settings, a client leaves a frozen node after at most NODE_WATCH_INTERVAL_MS + SILENCE_MS.
 * A node that is cut off reports that it is not ready after an election timeout under Raft, and when its links have
 * been silent for three under PBFT. */
#include "client/node_watch.h"

#include "cli/resp_client.h"
#include "communication/resp.h"

#include <poll.h>
#include <stdlib.h>

enum {
    SILENCE_MS = 750,   /* how long the client's own node may take to answer */
    CANDIDATE_MS = 500, /* how long another node may take */
    RECHECK_MS = 100,   /* how much later than others a healthy node may learn of a new leader */
};

enum health {
    HEALTH_READY,
    HEALTH_NOT_READY,
    HEALTH_SILENT,
    HEALTH_UNREACHABLE,
    HEALTH_REFUSING, /* The node is alive, but has refused the connection or its login. */
};

static void note_readiness(void *arg, uint32_t i, slice_t reply)
{
    (void)i;
    enum health *health = arg;
    *health = resp_worth_retrying(reply)       ? HEALTH_NOT_READY
              : resp_error_word(reply).len > 0 ? HEALTH_REFUSING
                                               : HEALTH_READY;
}

static void note_role(void *arg, uint32_t i, slice_t reply)
{
    struct resp_value role;
    note_readiness(arg, i, reply);
    if (resp_map_get(reply, "role", &role) && !slice_ieq(role.str, "master")) {
        *(enum health *)arg = HEALTH_NOT_READY;
    }
}

/* Asks the node of `probe` whether it is ready. Every user may send HELLO, but the role in its reply changes a second
 * later than the reply to SENTINEL CKQUORUM does. */
static enum health ask(struct node_watch *w, struct resp_client *probe, uint64_t limit_ms, uint64_t deadline_ms)
{
    enum health health = HEALTH_REFUSING;
    uint64_t until_ms = now_ms() + limit_ms + 2 * w->connect_ms;
    until_ms = until_ms < deadline_ms ? until_ms : deadline_ms;
    slice_t refusal = SLICE_NONE;
    enum call_status status = CALL_OK;
    if (!w->asks_role) {
        slice_t command = SLICE_LIT("*3\r\n$8\r\nSENTINEL\r\n$8\r\nCKQUORUM\r\n$8\r\nmymaster\r\n");
        status = resp_pipeline(probe, until_ms, command, 1, note_readiness, &health, &refusal);
        w->asks_role = status == CALL_OK && refusal.len == 0 && health == HEALTH_REFUSING;
    }
    if (w->asks_role) {
        status = resp_pipeline(probe, until_ms, SLICE_LIT("*1\r\n$5\r\nHELLO\r\n"), 1, note_role, &health, &refusal);
    }
    if (status != CALL_OK) {
        return now_ms() >= until_ms ? HEALTH_SILENT : HEALTH_UNREACHABLE;
    }
    return resp_worth_retrying(refusal) ? HEALTH_NOT_READY : health;
}

/* Returns a client of one address of `c`, or NULL. Having no other address, it does not check its node in turn. */
static struct resp_client *probe_new(const struct resp_client *c, uint32_t address)
{
    struct resp_client *probe = malloc(sizeof *probe);
    if (probe != NULL) {
        struct resp_login login = c->login;
        login.database = 0;
        resp_client_init(probe, &c->endpoints[address], 1, login);
    }
    return probe;
}

static void probe_free(struct resp_client *probe)
{
    if (probe != NULL) {
        resp_client_fini(probe);
        free(probe);
    }
}

static enum health ask_own_node(struct resp_client *c, uint64_t deadline_ms)
{
    struct node_watch *w = &c->watch;
    if (w->probe == NULL || w->probed != c->at) {
        probe_free(w->probe);
        w->probe = probe_new(c, c->at);
        w->probed = c->at;
    }
    if (w->probe == NULL) {
        return HEALTH_READY; /* Without memory for a check, the call's deadline ends the wait. */
    }
    w->probe->stop = c->stop;
    return ask(w, w->probe, SILENCE_MS, deadline_ms);
}

static enum health ask_other_node(struct resp_client *c, uint32_t address, uint64_t deadline_ms)
{
    struct resp_client *probe = probe_new(c, address);
    if (probe == NULL) {
        return HEALTH_UNREACHABLE;
    }
    probe->stop = c->stop;
    enum health health = ask(&c->watch, probe, CANDIDATE_MS, deadline_ms);
    probe_free(probe);
    return health;
}

/* Returns true if the client's own connection has input within wait_ms, or the call has ended. */
static bool is_interrupted(const struct resp_client *c, int wait_ms, uint64_t deadline_ms)
{
    struct pollfd p = {.fd = c->wire.fd, .events = POLLIN};
    return poll(&p, 1, wait_ms) > 0 || resp_client_is_stopped(c) || now_ms() >= deadline_ms;
}

bool node_watch_find_better(struct resp_client *c, uint64_t deadline_ms, uint32_t *better)
{
    enum health own = ask_own_node(c, deadline_ms);
    if (own == HEALTH_READY || own == HEALTH_REFUSING) {
        return false;
    }
    bool found = false;
    for (uint32_t i = 1; i < c->n_endpoints && !is_interrupted(c, 0, deadline_ms); i++) {
        uint32_t address = (c->at + i) % c->n_endpoints;
        enum health other = ask_other_node(c, address, deadline_ms);
        /* A node that waits for an election is still better than one that is frozen. */
        if (other == HEALTH_READY || (other == HEALTH_NOT_READY && own == HEALTH_SILENT && !found)) {
            found = true;
            *better = address;
        }
        if (other == HEALTH_READY) {
            break;
        }
    }
    if (!found || is_interrupted(c, own == HEALTH_SILENT ? 0 : RECHECK_MS, deadline_ms)) {
        return false;
    }
    return own == HEALTH_SILENT || (ask_own_node(c, deadline_ms) != HEALTH_READY && !is_interrupted(c, 0, deadline_ms));
}

void node_watch_connected(struct node_watch *w, uint64_t took_ms)
{
    /* An election can delay a login, so the first measurement may be far too high. */
    uint64_t ms = took_ms < CANDIDATE_MS ? took_ms + 1 : CANDIDATE_MS;
    w->connect_ms = w->connect_ms == 0 || ms < w->connect_ms ? ms : w->connect_ms;
}

void node_watch_close(struct node_watch *w)
{
    probe_free(w->probe);
    w->probe = NULL;
}
