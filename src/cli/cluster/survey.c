/* Queries all nodes of a cluster (survey.h). Nodes that others call down are queried too, since they may be cut off. */
#include "cli/cluster/survey.h"

#include "cli/cli.h"
#include "client/dial.h"
#include "client/system.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { ROUNDS_MAX = 3, SETTLE_PAUSE_MS = 100 };

int survey_open(struct cli *c, uint64_t timeout_ms, struct survey **out)
{
    struct survey *s = xcalloc(1, sizeof *s);
    int code = cli_client(c, &s->client);
    if (code != CLI_OK) {
        free(s);
        return code;
    }
    s->timeout_ms = (timeout_ms + 1) / 2;
    *out = s;
    return CLI_OK;
}

static void drop_reports(struct survey *s)
{
    view_clear(&s->view);
    while (s->n_reports > 0) {
        node_report_fini(&s->reports[--s->n_reports]);
    }
}

void survey_close(struct survey *s)
{
    drop_reports(s);
    resp_client_fini(&s->client);
    free(s);
}

static void add_target(struct survey *s, const struct endpoint *e)
{
    for (uint32_t i = 0; i < s->n_reports; i++) {
        if (s->reports[i].endpoint.port == e->port && strcmp(s->reports[i].endpoint.host, e->host) == 0) {
            return;
        }
    }
    if (e->port != 0 && s->n_reports < SURVEY_REPORTS_MAX) {
        s->reports[s->n_reports++] = (struct node_report){.endpoint = *e};
    }
}

/* Takes a survey in which the first nodes to be queried have `first_ms` to answer. */
static bool take(struct survey *s, uint64_t first_ms)
{
    struct view *view = &s->view;
    drop_reports(s);
    for (uint32_t i = 0; i < s->client.n_endpoints; i++) {
        add_target(s, &s->client.endpoints[i]);
    }
    for (uint32_t i = 0; i < s->n_known; i++) {
        add_target(s, &s->known[i]);
    }
    for (uint32_t round = 1, fetched = 0; fetched < s->n_reports; round++) {
        node_reports_fetch(s->reports + fetched, s->n_reports - fetched, s->client.login,
                           round == 1 ? first_ms : s->timeout_ms);
        fetched = s->n_reports;
        if (!view_build(view, s->reports, fetched)) {
            return false;
        }
        for (const struct member *m = view->nodes; m < view->nodes + view->n_nodes && round < ROUNDS_MAX; m++) {
            if (m->report == NULL && (!m->removed || m->replicas > 0 || m->state == NODE_UP)) {
                add_target(s, &m->resp);
            }
        }
    }
    s->n_known = 0;
    for (uint32_t i = 0; i < view->n_members; i++) {
        if (view->nodes[i].report != NULL) {
            s->known[s->n_known++] = view->nodes[i].report->endpoint;
        }
    }
    return true;
}

/* Returns the failed report that explains most: a lasting error reply, a temporary one, a timeout, a TLS refusal, or
 * else the last. */
static const struct node_report *best_failure(const struct survey *s)
{
    const struct node_report *best = s->reports;
    int best_rank = 0;
    for (const struct node_report *r = s->reports; r < s->reports + s->n_reports; r++) {
        int rank = r->refusal.len > 0          ? 4 - resp_worth_retrying(buf_slice(&r->refusal))
                   : r->status == CALL_TIMEOUT ? 2
                                               : channel_is_tls_refusal(r->why);
        if (rank >= best_rank) {
            best = r;
            best_rank = rank;
        }
    }
    return best;
}

bool survey_take(struct survey *s)
{
    return take(s, s->timeout_ms);
}

/* Gives the nodes the whole timeout before concluding that none answers. A node without a majority holds a login for
 * REQUEST_TIMEOUT, and only then says why it cannot check it. */
static bool take_patiently(struct survey *s)
{
    if (s->client.n_endpoints > 1 || s->n_known > 0) {
        if (survey_take(s)) {
            return true;
        }
        const struct node_report *r = best_failure(s);
        if (r->refusal.len > 0 ||
            (r->status != CALL_TIMEOUT && !dial_is_resolving(s->client.endpoints, s->client.n_endpoints))) {
            return false;
        }
    }
    return take(s, 2 * s->timeout_ms);
}

/* Returns true if the group may be changing its leader: it could have one and has none, or a voter that is linked to
 * the leader does not follow it yet. */
static bool is_in_transition(const struct view *view, const struct group *g)
{
    if (g->leader == NULL) {
        return !g->unknown && view_quorum(view, g) > 0 && view_has_quorum_up(view, g);
    }
    for (uint32_t i = 0; i < g->n_replicas; i++) {
        const struct member *m = g->replicas[i].node;
        if (g->replicas[i].voter && !m->removed && view_link(view, g->leader, m) == LINK_UP &&
            view_is_detached(view, g, m)) {
            return true;
        }
    }
    return false;
}

bool survey_take_settled(struct survey *s)
{
    for (uint64_t deadline_ms = now_ms() + s->timeout_ms; take_patiently(s); sleep_ms(SETTLE_PAUSE_MS)) {
        bool settled = true;
        for (uint32_t i = 0; i < s->view.n_groups; i++) {
            settled &= !is_in_transition(&s->view, &s->view.groups[i]);
        }
        if (settled || now_ms() >= deadline_ms) {
            return true;
        }
    }
    return false;
}

bool survey_was_refused(const struct survey *s)
{
    const struct node_report *r = best_failure(s);
    return r->refusal.len > 0 ? !resp_worth_retrying(buf_slice(&r->refusal)) : channel_is_tls_refusal(r->why);
}

int survey_failed(struct cli *c, struct survey *s)
{
    const struct node_report *r = best_failure(s);
    if (r->refusal.len > 0 || r->answered) {
        return cli_refused(c, buf_slice(&r->refusal));
    }
    if (r->status == CALL_TIMEOUT) {
        fprintf(c->err,
                "synaxis: %s: %s\n  The node is frozen or overloaded, or has lost the majority that it needs to check "
                "a login. Its /readyz says which.\n",
                c->command->path, r->why);
        return CLI_TIMEOUT;
    }
    memcpy(s->client.why, r->why, sizeof s->client.why);
    return cli_no_answer(c, &s->client, r->status, s->timeout_ms);
}
