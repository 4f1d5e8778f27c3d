/* Checks the guarantees of lock sessions (docs/internals/locks.md, "Sessions over groups"), using the replies to
 * clients and group 0's session table after each entry. Failure messages name one of these properties:
 *
 * L1: a session does not expire while its client, by its own clock, has created or renewed it within the TTL.
 * L2: a new leader gives each session a full TTL, so none expires under a leader that has led for less than that.
 * L3: no group keeps a lock holder whose session has ended. */
#include "sim_internal.h"
#include "unwell/unwell.h"

#include "communication/resp.h"
#include "nodes/lock_manager/lock_sim_probes.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/array.h"

#include <stdio.h>
#include <stdlib.h>

/* Scans the reply of a lock query for the next "session" field and the "ttl_ms" field after it, at any nesting depth.
 * Returns false if there is no further session. */
static bool next_session(struct reader *r, uint64_t *id, uint64_t *ttl_ms)
{
    struct resp_value v;
    bool found = false;
    *ttl_ms = 0;
    while (resp_next(r, &v)) {
        bool is_id = v.type == RT_BULK && slice_eq(v.str, SLICE_LIT("session")),
             is_ttl = v.type == RT_BULK && slice_eq(v.str, SLICE_LIT("ttl_ms"));
        if ((is_id || is_ttl) && resp_next(r, &v)) {
            uint64_t n = v.type == RT_INT ? (uint64_t)v.num : 0;
            for (size_t i = 0; v.type != RT_INT && i < v.str.len; i++) {
                n = n * 10 + (uint64_t)(v.str.ptr[i] - '0');
            }
            *id = is_id ? n : *id;
            *ttl_ms = is_ttl ? n : *ttl_ms;
            found |= is_id;
            if (found && is_ttl) {
                return true;
            }
        }
    }
    return found;
}

static struct sim_session *session_of(struct sim *s, uint64_t id)
{
    for (uint32_t i = s->n_sessions; i-- > 0;) {
        if (s->sessions[i].id == id) {
            return &s->sessions[i];
        }
    }
    struct sim_session *x = array_push(s->sessions, s->n_sessions, s->cap_sessions);
    *x = (struct sim_session){.id = id};
    return x;
}

/* Records that a session has left group 0's session table and, unless its client ended it, checks that it did not
 * expire early. `leader_us` is when the node that wrote the entry became leader. */
static void on_session_ended(struct sim *s, struct sim_session *x, uint64_t leader_us)
{
    uint64_t min_lifetime_us = x->ttl_ms * 10ull * (100 - TTL_MARGIN_PERCENT);
    x->alive = false;
    x->ended = true;
    s->r->sessions++;
    if (x->end_requested) {
        return;
    }
    s->r->sessions_by_time++;
    if (s->now_us < x->safe_until_us) {
        sim_fail(s, "L1: session %llu expired %llu ms before the time guaranteed to its client",
                 (unsigned long long)x->id, (unsigned long long)(x->safe_until_us - s->now_us) / 1000);
    } else if (!consensus_is_bft(s->o.protocol) && s->now_us + 3000 < leader_us + min_lifetime_us) {
        sim_fail(s, "L2: session %llu of %llu ms ended %llu ms after its leader began", (unsigned long long)x->id,
                 (unsigned long long)x->ttl_ms, (unsigned long long)(s->now_us - leader_us) / 1000);
    }
}

static void list_sessions(const struct sim_node *n, struct buf *out)
{
    struct lock_query q = {.kind = LOCK_Q_SESSIONS, .count = UINT32_MAX};
    lock_sm_query(node_locks(n->node, 0), 0, &q, out);
}

void session_check_entry(struct sim *s, const struct sim_node *n, const struct lock_op *op, uint64_t leader_us)
{
    struct lock_sm_stats st;
    lock_sm_stats(node_locks(n->node, 0), &st);
    if (op != NULL && op->kind == LOCK_OP_SESSION_END) {
        session_of(s, op->session)->end_requested = true;
    }
    if (op == NULL && st.sessions == s->live_sessions) {
        return;
    }
    struct buf all = {0};
    uint64_t id = 0, ttl_ms;
    list_sessions(n, &all);
    struct reader r = reader_of(buf_slice(&all));
    for (uint32_t i = 0; i < s->n_sessions; i++) {
        s->sessions[i].seen = false;
    }
    s->live_sessions = 0;
    while (next_session(&r, &id, &ttl_ms)) {
        struct sim_session *x = session_of(s, id);
        if (x->ended) {
            sim_fail(s, "S49: session %llu exists again after it ended", (unsigned long long)id);
        }
        x->seen = x->alive = true;
        x->ttl_ms = ttl_ms;
        s->live_sessions++;
    }
    buf_fini(&all);
    for (uint32_t i = 0; i < s->n_sessions && !s->failed; i++) {
        if (s->sessions[i].alive && !s->sessions[i].seen) {
            on_session_ended(s, &s->sessions[i], leader_us);
        }
    }
}

/* Checks a reply that created or renewed a session. Such a reply guarantees the session for one TTL from the time of
 * the request, less a margin for clock drift. */
void session_check_reply(struct sim *s, const struct sim_op *o)
{
    bool confirms_session = o->status == OP_OK && (o->kind == OP_SESSION_CREATE || o->kind == OP_SESSION_KEEPALIVE);
    if (!confirms_session) {
        return;
    }
    struct sim_session *x = session_of(s, o->session);
    uint64_t safe = o->call_us + x->ttl_ms * 10ull * (100 - TTL_MARGIN_PERCENT);
    uint64_t margin_us = 3000 + unwell_slack_us(s);
    safe = safe > margin_us ? safe - margin_us : 0;
    if (x->ttl_ms == 0) {
        sim_fail(s, "L1: client %u received session %llu, which no applied entry created", o->client,
                 (unsigned long long)o->session);
    } else if (x->ended && !x->end_requested && s->now_us < safe) {
        sim_fail(s, "L1: session %llu ended though it was renewed in time", (unsigned long long)x->id);
    }
    x->safe_until_us = safe > x->safe_until_us ? safe : x->safe_until_us;
}

/* Returns true if no lock is held by a session that has ended (L3 above). Call it once all replicas agree. */
bool sessions_settled(struct sim *s, char *why, size_t size)
{
    for (uint32_t i = 0; i < SIM_RESOURCES; i++) {
        const struct sim_resource *res = &s->resources[i];
        struct consensus_status st;
        const struct sim_node *l = res->token != 0 ? agreement_leader_of(s, res->group, &st) : NULL;
        if (l == NULL) {
            continue;
        }
        struct lock_query q = {.kind = LOCK_Q_INFO, .resource = slice_str(res->name)};
        struct buf info = {0};
        uint64_t id = 0, ttl_ms;
        lock_sm_query(node_locks(l->node, res->group), 0, &q, &info);
        struct reader r = reader_of(buf_slice(&info));
        bool has_ended_holder = false;
        while (!has_ended_holder && next_session(&r, &id, &ttl_ms)) {
            has_ended_holder = id != 0 && session_of(s, id)->ended;
        }
        buf_fini(&info);
        if (has_ended_holder) {
            snprintf(why, size, "L3: group %u has a holder of %s whose session %llu has ended", res->group, res->name,
                     (unsigned long long)id);
            return false;
        }
    }
    return true;
}
