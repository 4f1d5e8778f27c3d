/* Withdraws and renews the waiting claims that this node has sent. claims.c is the leader's side. */
#include "nodes/base_node/links.h"
#include "nodes/base_node/gateways/gateway_outage.h"
#include "nodes/base_node/requests.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/queue_service.h"

/* Looking for old claims visits every old waiting request, so it happens only this often in the life of a claim. */
enum { RENEWAL_ROUNDS = 30 };

/* A closed claim names only this partition, which no topic has. */
enum { NO_PARTITION = INT32_MAX };

/* This is the reply to a claim that has found no messages. */
static const uint8_t NOTHING[5] = {QUEUE_DONE};

/* Makes the leader answer the claim at once, whether or not it has been sent yet. This may free the request. */
static void end_wait(struct node *n, struct request *r)
{
    uint64_t seq = r->seq;
    r->payload.ptr[1] &= (uint8_t)~CLAIM_WAITS;
    if (r->state == REQUEST_PROPOSED) {
        queue_claim_cancel(n, &n->groups[r->group], 0, seq);
    } else if (r->state == REQUEST_SENT && r->waits) {
        struct node_peer *p = node_peer_of(n, r->sent_to);
        if (p != NULL && peer_linked(p)) {
            uint8_t payload[9] = {SERVICE_CLAIM_CANCEL};
            le64_put(payload + 1, seq);
            struct peer_msg m = {.kind = PEER_FORWARD};
            m.u.forward.kind = FORWARD_WRITE;
            m.u.forward.group = r->group;
            m.u.forward.payload = slice_of(payload, sizeof payload);
            links_send(n, p, &m);
        }
    }
}

void claim_expire(struct node *n, uint64_t seq)
{
    struct request *r = request_find(n, seq);
    if (r == NULL) {
        return;
    }
    syn_assert(r->payload.ptr[0] == SERVICE_CLAIM);
    if (!timer_armed(&r->timer)) {
        request_set_timeout(n, r, n->opt.request_timeout_ms);
    }
    end_wait(n, r);
}

void claims_renew(struct node *n)
{
    uint64_t age_ms = bound_of(n->opt.bounds, BOUND_IDEM_MS) / 4;
    uint64_t age_ms_max = LIMIT_IDEM_MS / 2 - gateway_extend_ms(n, 0); /* It must not become late during an outage. */
    age_ms = age_ms < age_ms_max ? age_ms : age_ms_max;
    if (n->now_ms < queue_here(n)->renew_claims_ms) {
        return;
    }
    queue_here(n)->renew_claims_ms = n->now_ms + age_ms / RENEWAL_ROUNDS;
    struct buf old = {0};
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        list_each (it, &n->groups[i].pending[true]) {
            const struct request *r = CONTAINER_OF(it, struct request, in_group);
            if (n->now_ms - r->began_ms < age_ms) {
                break;
            }
            if (r->payload.ptr[0] == SERVICE_CLAIM &&
                (r->payload.ptr[1] & (CLAIM_WAITS | CLAIM_WATCHES)) == CLAIM_WAITS) {
                buf_put_u64(&old, r->seq);
            }
        }
    }
    /* A claim may be answered at once, which changes the lists. */
    for (struct reader seqs = reader_of(buf_slice(&old)); reader_left(&seqs) > 0;) {
        struct request *r = request_find(n, reader_u64(&seqs));
        if (r != NULL && r->payload.ptr[1] & CLAIM_WAITS) {
            end_wait(n, r);
        }
    }
    buf_fini(&old);
}

/* A watch takes no messages, so it may run any number of times. */
void claim_is_late(struct request *r)
{
    if (!(r->payload.ptr[1] & (CLAIM_LATE | CLAIM_WATCHES))) {
        r->payload.ptr[1] |= CLAIM_LATE;
        buf_put_u64(&r->payload, r->arg2);
    }
}

/* An empty reply or QUEUE_LIMIT is not remembered, so another copy of the claim could still take messages that nobody
 * would receive. The claim is therefore closed and sent again. Replicas then repeat the other copy's
 * reply, or else refuse the claim and remember that. */
bool claim_result_is_final(struct request *r, slice_t *result)
{
    struct reader op = reader_of(claim_operation(buf_slice(&r->payload)));
    struct queue_head head;
    struct queue_claim claim;
    if (r->payload.ptr[1] & CLAIM_WATCHES || !queue_get_head(&op, &head) ||
        !queue_get_claim(&op, CLUSTER_VERSION_NEWEST, &claim)) {
        return true;
    }
    bool is_closed = le32_get(claim.parts.ptr) == NO_PARTITION;
    bool is_limited = !is_closed && result->len > 0 && result->ptr[0] == QUEUE_LIMIT;
    if (r->uncertain > 1 && (is_limited || slice_eq(*result, slice_of(NOTHING, sizeof NOTHING)))) {
        uint8_t *parts = r->payload.ptr + (claim.parts.ptr - r->payload.ptr);
        for (size_t at = 0; at < claim.parts.len; at += claim.parts.len / claim.n_parts) {
            le32_put(parts + at, NO_PARTITION);
        }
        r->payload.ptr[1] &= (uint8_t)~CLAIM_WAITS;
        return false;
    }
    if (is_closed && result->len == 1 && result->ptr[0] == QUEUE_NO_TOPIC) {
        *result = slice_of(NOTHING, sizeof NOTHING);
    }
    return true;
}

void claim_withdraw(struct node *n, uint64_t seq)
{
    struct request *r = request_find(n, seq);
    if (r != NULL && r->state == REQUEST_PARKED && r->uncertain == 0) {
        request_answer(n, seq, reply_result(slice_of(NOTHING, sizeof NOTHING)));
    } else {
        claim_expire(n, seq);
    }
}
