/* Receives and validates the replies to requests that this node has forwarded to a leader (requests.h). */
#include "nodes/base_node/requests.h"

#include "nodes/node_state.h"
#include "nodes/service_calls.h"

void request_not_understood(struct node *n, struct request *r)
{
    metrics_refused(&n->metrics, REFUSED_ANSWER);
    services_request_failed(n, r);
    bool may_be_done = r->kind == REQUEST_WRITE;
    request_finish(n, r,
                   may_be_done ? reply_malformed()
                               : reply_from_resp(SLICE_LIT("-ERR the leader's answer cannot be read: do the nodes run "
                                                           "different versions? CLUSTER.NODES shows them\r\n")));
}

static struct reply_format reply_format_of(const struct request *r)
{
    const struct service *s = r->payload.len > 0 ? service_by_id(r->payload.ptr[0]) : NULL;
    return s != NULL && s->reply_format != NULL ? s->reply_format(r->kind == REQUEST_READ, buf_slice(&r->payload))
                                                : (struct reply_format){0};
}

void request_on_forward_reply(struct node *n, const struct peer_forward_reply *f)
{
    struct request *r = request_find(n, f->req);
    if (r == NULL) {
        return;
    }
    const struct node_group *g = &n->groups[r->group];
    if (g->hosted && !g->may.trust_replies) {
        metrics_refused(&n->metrics, REFUSED_ANSWER);
        return;
    }
    struct reply a = {f->status == FORWARD_RESULT ? REPLY_RESULT : REPLY_REFUSED, f->payload};
    struct reply_format form = reply_format_of(r);
    if (reply_matches_format(&form, n->opt.groups, a)) {
        request_finish(n, r, a);
    } else {
        request_not_understood(n, r);
    }
}

void request_is_waiting(struct node *n, uint64_t seq)
{
    struct request *r = request_find(n, seq);
    if (r == NULL) {
        return;
    }
    list_remove(&r->in_chain); /* Nothing can overtake it any more. */
    if (r->on_waiting != NULL) {
        r->on_waiting(n, r);
    }
}

void route_on_forward_reply(struct node *n, struct node_peer *p, const struct peer_forward_reply *f)
{
    if (f->status == FORWARD_RESULT || f->status == FORWARD_REFUSED) {
        request_on_forward_reply(n, f);
    } else if (f->status == FORWARD_OK) {
        metrics_refused(&n->metrics, REFUSED_ANSWER);
    } else if (f->status == FORWARD_WAITING) {
        request_is_waiting(n, f->req);
    } else if (f->status >= FORWARD_OFFER && f->status <= FORWARD_PIECE) {
        reply_transfer_receive(n, p, f);
    } else {
        request_refused(n, f->req, f->status, f->leader, p->member.id);
    }
}
