/* Fuzzes the command engine with what a Byzantine node can send (tests/nodes/forged_batches.h). If the first byte is
 * even, the input describes batches: two nodes apply them and must reach the same state, although one also executes
 * them as reads. Otherwise it describes a leader's replies to a node's batches. */
#include "forged_batches.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ROUNDS_MAX = 24 };

static struct one_node nodes[2];

/* A check after every event would take much of the time, so the nodes are checked after each round instead. */
static void configure(struct node_options *options)
{
    options->work_ceiling_ms = 10;
    options->sim_checks = false;
}

static void apply_batches(struct reader *choices)
{
    struct buf batch = {0};
    for (int i = 0; i < 2; i++) {
        one_start_on(&nodes[i], 1, 1, one_bft_protocol());
        one_set_version(&nodes[i], CLUSTER_VERSION_NEWEST);
    }
    for (uint64_t round = 1; round <= ROUNDS_MAX && reader_left(choices) > 0; round++) {
        buf_clear(&batch);
        forge_batch(choices, (struct request_id){nodes[0].node->origin, round << 20}, &batch);
        run_as_query(nodes[0].node, buf_slice(&batch));
        for (int i = 0; i < 2; i++) {
            uint64_t index;
            one_run(&nodes[i], 20);
            syn_assert(group_propose(nodes[i].node, &nodes[i].node->groups[0], buf_slice(&batch), &index) ==
                       PROPOSE_OK);
            one_run(&nodes[i], 1);
            node_check(nodes[i].node);
        }
        syn_assert(node_digest(nodes[0].node, 0) == node_digest(nodes[1].node, 0));
    }
    syn_assert(node_state_hash(nodes[0].node, 0) == node_state_hash(nodes[1].node, 0));
    one_stop(&nodes[0]);
    one_stop(&nodes[1]);
    buf_fini(&batch);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader choices = reader_of(slice_of(data, size));
    one_options = configure;
    if (reader_u8(&choices) % 2 == 0) {
        apply_batches(&choices);
        return 0;
    }
    one_start(&nodes[0], 2);
    for (conn_id_t conn = 1; conn <= ROUNDS_MAX && reader_left(&choices) > 0; conn++) {
        forged_leader_serve(&nodes[0], conn, &choices);
        node_check(nodes[0].node);
    }
    one_stop(&nodes[0]);
    return 0;
}
