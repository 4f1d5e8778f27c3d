/* Defines the fault models of Raft and PBFT (fault_model.h). */
#include "nodes/base_node/fault_model.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/peer_messages.h"
#include "nodes/base_node/recovery/archive_source.h"
#include "nodes/base_node/replica/entries_in_memory.h"
#include "nodes/base_node/snapshots/snapshot_receiver.h"
#include "nodes/base_node/state_transfer/checkpoint.h"

static void on_catch_up_read(struct node *n, struct node_group *g, const struct event *ev)
{
    if (ev->type == EV_LOG_READ) {
        (ev->seq != 0 ? archive_on_log_read : entries_on_read)(n, g, ev);
    } else {
        snapshot_receiver_on_read(n, g, ev);
    }
}

static const struct fault_model CRASH_FAULTS = {
    .replicas_per_fault = 2,
    .first_version = CLUSTER_VERSION_FIRST,
    .request_bytes_max = LIMIT_REQUEST_BYTES,
    .first_settled_index = 0,
    .elections_metric = METRIC_CONSENSUS_ELECTIONS_TOTAL,
    .election_event = "candidate",
    .leader_title = "leader",
    .other_layout_text =
        "its service layout differs, which is normal while a new cluster starts; if this persists, check CLUSTER_NODES",
    .other_cluster_text = "it belongs to another cluster: check the addresses in CLUSTER_NODES",
    .receive = peer_receive_trusted,
    .snapshot_turn = snapshot_turn,
    .snapshot_written = snapshot_written,
    .catch_up_read = on_catch_up_read,
    .restore_head = snapshot_restore_head,
};

static const struct fault_model BYZANTINE_FAULTS = {
    .replicas_per_fault = 3,
    .first_version = FEATURE_BFT,
    .request_bytes_max = LIMIT_COMMAND_BYTES,
    .first_settled_index = UINT64_MAX,
    .elections_metric = METRIC_CONSENSUS_VIEW_CHANGES_TOTAL,
    .election_event = "view_change",
    .leader_title = "primary",
    .other_layout_text = "its NODE_TYPE differs: with CONSENSUS_TYPE=pbft, set the same NODE_TYPE on all nodes",
    .other_cluster_text = "it belongs to another cluster: restore every node from the same backup, with the same "
                          "program, the same --cluster-time and the same --lock-pause (by default LOCK_TTL)",
    .receive = peer_receive_untrusted,
    .snapshot_turn = checkpoint_turn,
    .snapshot_written = checkpoint_on_written,
    .catch_up_read = state_transfer_on_read,
    .restore_head = checkpoint_restore_head,
};

const struct fault_model *fault_model_of(const struct protocol *protocol)
{
    return consensus_is_bft(protocol) ? &BYZANTINE_FAULTS : &CRASH_FAULTS;
}
