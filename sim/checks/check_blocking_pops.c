/* Follows the handovers of blocking pops through the log, and compares their ends with what the nodes wrote to their
 * clients' sockets (docs/internals/simulator.md, "Blocking pops").
 *
 * The model executes attached pops between the units of their entry. KS-read and KS-copy apply to a client that
 * receives an element. Two checks are stricter in a calm run, which has no operator and no faults of nodes, disks,
 * clocks or the network.
 *
 * - BP-lost: A handover is confirmed only after its reply was written. Otherwise its elements are returned as
 *   docs/redis.md describes.
 * - BP-twice: Elements that were written to a client are returned only if their handover expires, and never in a calm
 *   run.
 * - BP-once: A pop has one handover at a time. BLMOVE moves at most one element. In a calm run, it moves none if
 *   its reply says so.
 * - BP-nil: A pop returns nil only after its timeout, and only if a read could have found its keys empty. Under PBFT
 *   that read may be stale after 500 ms.
 * - BP-end: No handover stays open after the heal. */
#include "checks/check_keyspace.h"

#include "nodes/replicated/commands/blocking/handover.h"
#include "nodes/replicated/machine/handover_table.h"
#include "utils/array.h"

#include <stdio.h>

static struct model_handover *find_handover(struct group_history *h, struct request_id id)
{
    for (uint32_t i = 0; i < h->n_handovers; i++) {
        if (h->handovers[i].id.origin == id.origin && h->handovers[i].id.seq == id.seq) {
            return &h->handovers[i];
        }
    }
    return NULL;
}

static void pop_executed(struct sim *s, const struct executed_unit *x, struct reader *op)
{
    struct group_history *h = &s->keys->groups[x->group];
    struct request_id id = request_id_read(op);
    struct model_handover *existing = find_handover(h, id);
    struct pop_result result;
    if (!pop_result_decode(x->body, &result) || result.outcome == POP_AGAIN) {
        return;
    }
    if (existing != NULL) {
        existing->due_ms = x->log_ms + HANDOVER_LEASE_MS;
        if (result.outcome != POP_TAKEN || result.index != existing->index) {
            sim_fail(s, "BP-once: request %u popped again while its handover was open", existing->request);
        }
        return;
    }
    reader_u64(op); /* The term and the flags precede the command. */
    reader_u8(op);
    struct keyspace_request *q = keyspace_request_of(s, slice_of(op->p, reader_left(op)));
    if (q == NULL) {
        sim_fail(s, "BP-once: entry %llu has a pop that no client sent", (unsigned long long)x->index);
        return;
    }
    if (q->moves_left > 0) {
        if (result.outcome != POP_FAILED) {
            sim_fail(s, "BP-once: op %llu moved a second element", (unsigned long long)q->op);
        }
        return;
    }
    struct model_state state = keyspace_next_state(s, x);
    struct model_handover handover = {id, x->index, x->log_ms + HANDOVER_LEASE_MS, q->number, .pop = q->commands[0]};
    handover.pop.key = model_pop_source(&state, &handover.pop, x->call.now_ms);
    handover.before = state.keys[handover.pop.key];
    struct reader reply = reader_of(result.reply);
    struct model_call call = x->call;
    call.reply = result.reply;
    q->expected[0] = model_execute(&state, &q->commands[0], &call);
    q->position = handover.position = keyspace_add_state(s, x->group, &state);
    TRACE(s, "op %llu pops as write %u of group %u", (unsigned long long)q->op, q->position, x->group);
    if (reply_result_of(&reply, handover.pop.verb) != q->expected[0]) {
        sim_fail(s, "KS-result: the pop of op %llu differs from the model", (unsigned long long)q->op);
    } else if (result.outcome == POP_TAKEN) {
        *array_push(h->handovers, h->n_handovers, h->cap_handovers) = handover;
        s->r->pops++;
    }
}

/* Returns true if a node may have died, frozen or been cut off in a way that excuses the outcome of this pop. Even in a
 * calm run the heal may stop a minority of the nodes, which excuses only the pops that were sent to those nodes. */
static bool may_have_been_disturbed(const struct sim *s, const struct keyspace_request *q)
{
    bool disturbed = s->byzantine_node != 0 || s->nodes[s->ops[q->op].node].dead_for_good;
    for (uint32_t f = 0; f < FAULT_COUNT; f++) {
        bool is_harmless =
            (f >= FAULT_CLIENT_DIES && f <= FAULT_CLIENT_SPLIT) || f == FAULT_OP_SNAPSHOT || f == FAULT_LONG_APPLY;
        disturbed |= s->r->fired[f] > 0 && !is_harmless;
    }
    for (uint32_t a = 0; a < SIM_ACT_COUNT; a++) {
        disturbed |= s->r->acts[a] > 0;
    }
    return disturbed;
}

/* Returns the rule that this end of a handover breaks, or NULL. */
static const char *check_end(const struct sim *s, const struct model_handover *handover, enum handover_action action)
{
    const struct keyspace_request *q = &s->keys->requests[handover->request];
    bool written = q->written_position == handover->position;
    if (action == HANDOVER_CONFIRM) {
        return written ? NULL : "BP-lost: a pop was confirmed, but its reply was never written";
    }
    if (written && (action == HANDOVER_RETURN || (q->was_connected && !may_have_been_disturbed(s, q)))) {
        return "BP-twice: a pop whose reply was written was not confirmed";
    }
    return NULL;
}

/* A moved element stays in its destination if its handover expires. Only then may the client not learn of it. */
static void check_move(struct sim *s, const struct keyspace_request *q)
{
    if (q->moves_left > !q->reported_no_pop && !may_have_been_disturbed(s, q)) {
        sim_fail(s, "BP-once: op %llu moved an element that its client was not told of", (unsigned long long)q->op);
    }
}

/* Returns true if the elements went back. */
static bool end_handover(struct sim *s, const struct executed_unit *x, const struct model_handover *handover,
                         enum handover_action action)
{
    struct keyspace_request *q = &s->keys->requests[handover->request];
    const char *broken = check_end(s, handover, action);
    TRACE(s, "the handover of op %llu ends with action %d", (unsigned long long)q->op, (int)action);
    if (broken != NULL) {
        sim_fail(s, "%s: op %llu", broken, (unsigned long long)q->op);
    }
    if (handover->pop.verb == VERB_BLMOVE && action != HANDOVER_RETURN) {
        q->moves_left++;
        check_move(s, q);
        return false;
    }
    struct model_state state = keyspace_next_state(s, x);
    if (action == HANDOVER_CONFIRM || !model_put_back(&state, &handover->pop, &handover->before, &x->call)) {
        return false;
    }
    keyspace_add_state(s, x->group, &state);
    *(action == HANDOVER_RETURN ? &s->r->pops_returned : &s->r->pops_expired) += 1;
    s->r->pops_repeated += q->was_connected && q->written_position == handover->position;
    return true;
}

static void renewal_executed(struct sim *s, const struct executed_unit *x, struct reader *op)
{
    struct model_handover *handover = find_handover(&s->keys->groups[x->group], request_id_read(op));
    bool is_open = handover != NULL && handover->index == reader_u64(op);
    if (x->body.ptr[0] == 1 && !is_open) {
        sim_fail(s, "BP-once: entry %llu renewed a handover that has ended", (unsigned long long)x->index);
    } else if (x->body.ptr[0] == 1) {
        handover->due_ms = x->log_ms + HANDOVER_LEASE_MS;
    }
}

void blocking_pops_executed(struct sim *s, const struct executed_unit *x, slice_t op)
{
    struct group_history *h = &s->keys->groups[x->group];
    struct reader r = reader_of(op);
    enum handover_action action = reader_u8(&r);
    bool put_back = false;
    if (action == HANDOVER_POP || action == HANDOVER_RENEW) {
        (action == HANDOVER_POP ? pop_executed : renewal_executed)(s, x, &r);
        return;
    }
    while (r.ok && reader_left(&r) > 0) {
        struct model_handover *handover = find_handover(h, request_id_read(&r));
        uint64_t index = reader_u64(&r);
        if (handover != NULL && handover->index == index &&
            (action != HANDOVER_EXPIRE || handover->due_ms <= x->log_ms)) {
            put_back = end_handover(s, x, handover, action);
            *handover = h->handovers[--h->n_handovers];
        }
    }
    if (x->body.ptr[0] != put_back) {
        sim_fail(s, "BP-lost: entry %llu %s", (unsigned long long)x->index,
                 put_back ? "did not put back the elements of a pop" : "put back elements that the model does not");
    }
}

void keyspace_on_output(struct sim *s, struct sim_conn *k, slice_t bytes)
{
    if (k->blocking_op == 0 || bytes.len == 0) {
        return;
    }
    struct keyspace_request *q = &s->keys->requests[s->ops[k->blocking_op].ask];
    struct reader r = reader_of(bytes);
    bool has_elements = bytes.ptr[0] != '-' && reply_result_of(&r, q->commands[0].verb) != RESULT_NULL;
    q->written_position = has_elements ? q->position : 0;
    q->was_connected = k->client_open;
    k->blocking_op = 0;
}

void blocking_pops_got_nothing(struct sim *s, struct keyspace_request *q)
{
    q->reported_no_pop = true;
    check_move(s, q);
}

bool blocking_pops_settled(const struct sim *s, char *why, size_t size)
{
    for (uint32_t g = 0; g < s->n_groups; g++) {
        const struct group_history *h = &s->keys->groups[g];
        if (h->n_handovers > 0) {
            snprintf(why, size, "BP-end: the handover of op %llu is still open",
                     (unsigned long long)s->keys->requests[h->handovers[0].request].op);
            return false;
        }
    }
    return true;
}
