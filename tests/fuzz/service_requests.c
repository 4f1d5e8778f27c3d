/* Fuzzes the requests that a leader executes for other nodes: the operations and queries of every service, including
 * lock batches and transactions, and the node's own entries, such as member lists and placement records. A query must
 * not change the state, the node's invariants must hold, and a snapshot must restore its state.
 *
 * The first byte chooses the kind of node (fuzz_node.h). Each request after it is a u8 enum forward_kind, a u8 number
 * of milliseconds that pass afterwards, and a record (fuzz_input.h) that begins with the service's ID. */
#include "fuzz_input.h"
#include "fuzz_node.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/replica/apply.h"
#include "nodes/base_node/routing/reply.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

/* The operations in the corpus carry the origin of this requester's process, which started at this Unix time. */
enum { REQUESTER = 2, GENERATION = 1700000001 };
enum { REQUESTS_MAX = 64, BFT_MEMBERS = 4 };

static struct one_node o;

static void query(struct node *n, struct node_group *g, slice_t payload)
{
    const struct service *s = service_by_id(payload.ptr[0]);
    if (s == NULL || s->query == NULL) {
        return;
    }
    struct pending_read read = {0};
    struct buf reply = {0};
    enum reply_kind kind = REPLY_RESULT;
    uint64_t before = node_state_hash(n, 0);
    buf_append_slice(&read.query, payload);
    s->query(n, g, &read, &reply, &kind);
    syn_assert(node_state_hash(n, 0) == before && reply.len <= LIMIT_FRAME_BYTES);
    buf_fini(&read.query);
    buf_fini(&reply);
}

static void execute(struct node *n, uint8_t kind, slice_t payload)
{
    struct node_group *g = &n->groups[0];
    struct buf reply = {0};
    uint64_t index;
    if (kind == FORWARD_WRITE) {
        group_propose(n, g, payload, &index);
    } else if (kind == FORWARD_READ) {
        query(n, g, payload);
    } else if (kind == FORWARD_ADMIN) {
        admin_execute(n, g, REQUESTER, payload, &reply);
    }
    buf_fini(&reply);
}

/* Applies an entry as PBFT commits it. It names its requester, so it must pass the service's authorization. */
static void apply_request(struct node *n, uint64_t time_ms, slice_t payload)
{
    struct node_group *g = &n->groups[0];
    struct buf request = {0}, entry = {0};
    buf_put_u32(&request, REQUESTER);
    buf_put_u8(&request, REQUESTER - 1);
    buf_put_u64(&request, (uint64_t)GENERATION << 32 | g->applied);
    buf_put_u64(&request, GENERATION * UINT64_C(1000) + time_ms);
    buf_put_u64(&request, time_ms);
    buf_append_slice(&request, payload);
    entry_encode(&entry, 1, ENTRY_REQUEST, buf_slice(&request));
    group_replay(n, g, g->applied + 1, buf_slice(&entry));
    buf_fini(&request);
    buf_fini(&entry);
}

/* Under Raft the node leads a group of its own. Under PBFT it only applies entries, since no request is forwarded. */
static void start(uint8_t kind)
{
    fuzz_node_start(&o, kind & NODE_IS_BFT ? BFT_MEMBERS : 1, kind);
    if (kind & NODE_IS_BFT) {
        group_host_machines(o.node, &o.node->groups[0]);
        o.node->groups[0].hosted = true;
        cluster_version_advance(o.node, &o.node->groups[0], o.options.version_max, 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(slice_of(data, size));
    uint8_t node_kind = reader_u8(&r);
    bool is_bft = node_kind & NODE_IS_BFT;
    struct effects dropped = {0};
    start(node_kind);
    struct node *n = o.node;
    uint64_t time_ms = 1;
    for (int i = 0; i < REQUESTS_MAX && !o.stopped && (is_bft || group_leads(&n->groups[0])); i++) {
        uint8_t kind = reader_u8(&r), ms = reader_u8(&r);
        slice_t payload = take_record(&r);
        if (payload.len == 0) {
            break;
        }
        n->fx = &dropped;
        if (is_bft) {
            time_ms += ms;
            apply_request(n, time_ms, payload);
            services_check_invariants(n, &n->groups[0]);
        } else {
            execute(n, kind, payload);
            one_run(&o, ms);
        }
        n->fx = NULL;
    }
    fuzz_node_check(&o);
    one_stop(&o);
    effects_fini(&dropped);
    return 0;
}
