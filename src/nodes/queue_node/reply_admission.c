/* Decides whether a reply with messages may grow now. One message can be due for thousands of readers, and each of
 * their replies is a copy of it, so they take turns (docs/internals/memory.md, "Replies"). */
#include "nodes/queue_node/message_reply.h"

#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/requests.h"
#include "nodes/doors/doors.h"

/* No reply is built while a group holds back this much output until its entries are settled. */
enum { HELD_BYTES_MAX = 8 * 1024 * 1024 };

/* A waiting reply extends the timeout of its request once less than this is left. */
enum { EXTEND_BEFORE_MS = 1000 };

/* A group builds at most so many replies of each size at a time. They overlap only while they wait for the disk. */
static const uint32_t REPLIES_MAX[REPLY_SIZES] = {[REPLY_SMALL] = UINT32_MAX, [REPLY_LARGE] = 16, [REPLY_LONG] = 2};

enum reply_size reply_size_of(const struct node_group *g, size_t bytes)
{
    return bytes < bound_of(queue_machine(g)->n->opt.bounds, BOUND_LARGE_BYTES) ? REPLY_SMALL : REPLY_LARGE;
}

static enum flow_class flow_class_of(enum reply_size size)
{
    return size == REPLY_SMALL ? FLOW_SMALL_MESSAGES : FLOW_LARGE_MESSAGES;
}

/* Returns true if the reply's node has taken enough of its earlier replies to be sent one of this size. */
static bool receiver_has_room(const struct node_group *g, const struct message_reply *f, enum reply_size size)
{
    struct node *n = queue_machine(g)->n;
    return g->settled.held_bytes < HELD_BYTES_MAX && (size == REPLY_SMALL || reply_transfers_have_room(n, f->from)) &&
           (f->from == 0 ? doors_have_room_for_reply(n, size != REPLY_SMALL)
                         : link_flow_has_room(n, f->from, flow_class_of(size)));
}

static void set_size(struct group_queue *q, struct message_reply *f, enum reply_size size)
{
    q->n_replies[f->size] -= f->size != REPLY_EMPTY;
    q->n_replies[size] += size != REPLY_EMPTY;
    f->size = size;
    f->awaited_size = REPLY_EMPTY;
}

bool reply_admit(struct node_group *g, struct message_reply *f, enum reply_size size)
{
    struct group_queue *q = group_queue(g);
    if (size <= f->size) {
        return true;
    }
    /* Consumer groups leave half of the captured bytes to blocked XREADs. */
    bool may_be_captured = f->is_perishable && q->captured_bytes < CAPTURED_BYTES_MAX / (f->is_query ? 1 : 2);
    /* A large reply does not wait for its receiver again, because it would keep those of other nodes from beginning. */
    bool has_room = f->size == REPLY_LARGE || may_be_captured || receiver_has_room(g, f, size);
    if (has_room && q->n_replies[size] < REPLIES_MAX[size]) {
        set_size(q, f, size);
        return true;
    }
    f->awaited_size = size;
    return false;
}

bool reply_may_leave(struct node_group *g, struct message_reply *f)
{
    if (!(f->is_captured || f->is_perishable) || receiver_has_room(g, f, reply_size_of(g, f->out.len))) {
        return true;
    }
    group_queue(g)->captured_bytes += f->is_captured ? 0 : f->out.len;
    f->is_captured = true;
    reply_end_admission(group_queue(g), f);
    return false;
}

/* Returns true if the reply's node has a replica of the group, which builds the same reply when it applies the claim.
 */
static bool receiver_builds_its_own(const struct node_group *g, const struct message_reply *f)
{
    const struct consensus_config *config = consensus_config_now(g->consensus);
    int at = f->is_query ? -1 : config_find(config, f->from);
    return at >= 0 && config->members[at].voter;
}

bool reply_await_turn(struct node_group *g, struct message_reply *f)
{
    struct node *n = queue_machine(g)->n;
    struct group_queue *q = group_queue(g);
    if (f->from == 0) {
        struct request *r = request_find(n, f->is_query ? f->seq : f->req.seq);
        if (r == NULL) {
            return false;
        }
        /* The reply is on its way, so its request must not time out. One that was made to expire still does. */
        if (group_leader_hint(n, g) != 0 && timer_armed(&r->timer) && r->paused_ms != UINT64_MAX &&
            r->timer.at_ms < n->now_ms + EXTEND_BEFORE_MS) {
            request_set_timeout(n, r, n->opt.request_timeout_ms);
        }
    } else if (receiver_builds_its_own(g, f)) {
        consensus_tell(g->consensus, f->from);
        group_touch(n, g);
        return false;
    } else if (f->awaited_size == REPLY_LONG && f->is_query && !reply_transfers_have_room(n, f->from)) {
        reads_redirect(n, f->seq, f->from); /* That node then knows why it waits, and does not time out. */
        return false;
    }
    f->delayed_ms = f->delayed_ms != 0 ? f->delayed_ms : n->now_ms;
    reply_wake(q, f, n->now_ms + 1);
    return true;
}

void reply_end_admission(struct group_queue *q, struct message_reply *f)
{
    set_size(q, f, REPLY_EMPTY);
}

void reply_count_sent(struct node_group *g, const struct message_reply *f)
{
    struct node *n = queue_machine(g)->n;
    if (f->from == 0) {
        doors_count_fetched(n, f->out.len);
    } else {
        link_flow_count(n, f->from, flow_class_of(reply_size_of(g, f->out.len)), f->out.len, f->delayed_ms);
    }
}
