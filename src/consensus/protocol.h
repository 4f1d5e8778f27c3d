/* The table of functions that a consensus protocol implements. Only the protocols and consensus.c use this header. The
 * node uses consensus.h.
 *
 * Each function has the contract of the function in consensus.h with the same name after the `consensus_` prefix;
 * `create` and `destroy` correspond to consensus_new and consensus_free. If an optional function is NULL, the call does
 * nothing and returns false, 0 or PROPOSE_NOT_LEADER. */
#ifndef SYN_CONSENSUS_PROTOCOL_H
#define SYN_CONSENSUS_PROTOCOL_H

#include "consensus/consensus.h"

/* One group's replica. Each protocol defines this struct in its own folder. */
struct replica;

/* A consensus protocol. */
struct protocol {
    const char *name; /* The value of CONSENSUS_TYPE that selects it. */
    bool is_bft;      /* True if it tolerates Byzantine faults. */

    /* Lifecycle and status. These functions, and all others up to config_applied, are required. */
    struct replica *(*create)(const struct consensus_options *o, const struct consensus_recovered *r, uint64_t now_ms);
    void (*destroy)(struct replica *r);
    void (*restore_entries)(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries);
    void (*status)(const struct replica *r, struct consensus_status *out);
    struct consensus_capabilities (*capabilities)(const struct replica *r);

    /* Stateless validation and inspection of messages. */
    const char *(*msg_invalid)(const struct consensus_msg *msg);
    void (*msg_facts)(const struct consensus_msg *msg, struct consensus_msg_facts *out);

    /* Inputs: messages, time, completed writes, proposals and reads. */
    bool (*step)(struct replica *r, const struct consensus_msg *msg, bool short_of_memory, uint64_t now_ms);
    void (*tick)(struct replica *r, uint64_t now_ms);
    uint64_t (*deadline_ms)(const struct replica *r);
    void (*persisted)(struct replica *r, uint64_t persist_no);
    enum propose_result (*propose)(struct replica *r, enum entry_type type, slice_t payload, uint64_t now_ms,
                                   uint64_t *index);
    bool (*read)(struct replica *r, uint64_t ctx, uint64_t now_ms);

    /* Outputs, which the node collects once per event loop iteration. */
    bool (*take_persist)(struct replica *r, struct consensus_persist *out);
    bool (*take_msg)(struct replica *r, struct consensus_msg *out);
    bool (*take_committed)(struct replica *r, struct entry *out);
    bool (*take_read)(struct replica *r, uint64_t *ctx, uint64_t *index);

    /* Access to the log in memory. */
    uint64_t (*term_at)(const struct replica *r, uint64_t index);
    bool (*entry_at)(const struct replica *r, uint64_t index, struct entry *out);

    /* Membership. */
    const struct consensus_config *(*config_now)(const struct replica *r);
    const struct consensus_config *(*config_applied)(const struct replica *r);

    /* All remaining functions are optional. The first four support log compaction. */
    uint64_t (*log_bytes)(const struct replica *r);
    uint64_t (*keep_from)(const struct replica *r, uint64_t index, uint64_t entries_max, uint64_t bytes_max);
    void (*forget)(struct replica *r, uint64_t keep_from);
    void (*snapshot_made)(struct replica *r, uint64_t index, uint64_t term, uint64_t keep_from);

    /* Diagnostics, membership changes, failure detection, quiescence (stopping heartbeats while a group is idle) and
     * leadership transfer. */
    void (*check)(const struct replica *r);
    uint32_t (*facts)(const struct replica *r, struct consensus_fact *out, uint32_t max);
    bool (*take_latency)(struct replica *r, uint64_t *ms);
    uint32_t (*peers)(const struct replica *r, struct consensus_peer_status *out, uint32_t max);
    enum propose_result (*change_config)(struct replica *r, const struct consensus_config *next, uint64_t now_ms,
                                         uint64_t *index);
    bool (*write_config)(struct replica *r, uint64_t now_ms);
    void (*set_may_vote)(struct replica *r, bool may_vote);
    void (*voter_lost)(struct replica *r, node_id_t voter, uint64_t disk);
    void (*read_until)(struct replica *r, uint64_t at_ms);
    void (*on_node_contact)(struct replica *r, node_id_t node, uint64_t at_ms);
    void (*on_pause)(struct replica *r, uint64_t ms, uint64_t length_ms, uint64_t now_ms);
    void (*set_disk_delay)(struct replica *r, uint64_t ms);
    void (*on_peer_busy)(struct replica *r, node_id_t peer, uint64_t index, uint64_t term, uint64_t now_ms);
    void (*peer_lost)(struct replica *r, node_id_t peer, uint64_t now_ms);
    void (*tell)(struct replica *r, node_id_t peer);
    void (*allow_quiesce)(struct replica *r, bool allowed, uint64_t now_ms);
    void (*wake)(struct replica *r, uint64_t now_ms);
    bool (*transfer)(struct replica *r, node_id_t to, uint64_t now_ms);
    node_id_t (*transfer_target)(const struct replica *r);

    /* Raft's way of bringing lagging replicas up to date, with entries read from disk or with a snapshot. PBFT uses
     * only `installed`. */
    bool (*wants_entries)(struct replica *r, node_id_t *to, uint64_t *from, uint64_t *upto);
    void (*entries)(struct replica *r, node_id_t to, uint64_t from, slice_t run, uint32_t n_entries);
    bool (*wants_chunk)(struct replica *r, node_id_t *to, uint64_t *snapshot_index, uint64_t *offset);
    void (*holds)(struct replica *r, bool allowed, uint64_t now_ms, struct consensus_holds *out);
    void (*chunk)(struct replica *r, node_id_t to, uint64_t snapshot_index, uint64_t offset, slice_t data, bool last);
    bool (*take_install)(struct replica *r, struct consensus_install *out);
    void (*install_progress)(struct replica *r, uint64_t index, uint64_t offset);
    bool (*install_complete)(struct replica *r, uint64_t index);
    void (*installed)(struct replica *r, uint64_t index, uint64_t term, const struct consensus_config *config);
    void (*install_failed)(struct replica *r, uint64_t index);

    /* Functions for PBFT only: wall time, the sender ID that this node's requests carry (`origin`), checkpoints and
     * state transfer. */
    void (*set_wall_clock)(struct replica *r, uint64_t wall_ms);
    void (*enable_lazy_verification)(struct replica *r);
    void (*enable_run_times)(struct replica *r);
    uint64_t (*origin)(const struct replica *r);
    void (*checkpoint_digests)(struct replica *r, uint64_t seq, slice_t digests);
    bool (*wants_part)(struct replica *r, node_id_t *to, uint64_t *seq, uint32_t *part);
    void (*send_part)(struct replica *r, node_id_t to, uint64_t seq, uint32_t part, slice_t bytes);
    bool (*take_part)(struct replica *r, struct consensus_part_in *out);
    void (*request_parts)(struct replica *r, const uint8_t *want, uint32_t n);
    void (*append_verified)(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries);
    void (*state_transfer_done)(struct replica *r, bool ok);
};

extern const struct protocol RAFT, PBFT;
/* The protocols that CONSENSUS_TYPE can select, terminated by NULL. */
extern const struct protocol *const PROTOCOLS[];

#endif
