/* What an agreement protocol has to offer to stand behind consensus.h. For those who write one and for consensus.c; the
 * node knows consensus.h alone.
 *
 * A row does what the function of consensus.h with its name promises. One that a protocol has no use for is NULL: then
 * nothing is done, and the answer is false, 0 or nobody. Each protocol defines `struct replica` for itself, in its own
 * folder. */
#ifndef SYN_CONSENSUS_PROTOCOL_H
#define SYN_CONSENSUS_PROTOCOL_H

#include "consensus/consensus.h"

struct replica; /* one group's, as its protocol sees it */

struct protocol {
    const char *name; /* as CONSENSUS_TYPE says it */
    bool is_bft;      /* consensus_is_bft */

    /* A replica's life. All of it must be there. */
    struct replica *(*create)(const struct consensus_options *o, const struct consensus_recovered *r, uint64_t now_ms);
    void (*destroy)(struct replica *r);
    void (*restore_entries)(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries);
    void (*status)(const struct replica *r, struct consensus_status *out);
    struct consensus_capabilities (*capabilities)(const struct replica *r);

    /* Its messages. */
    const char *(*msg_invalid)(const struct consensus_msg *msg);
    void (*msg_facts)(const struct consensus_msg *msg, struct consensus_msg_facts *out);

    /* What happens to it. */
    bool (*step)(struct replica *r, const struct consensus_msg *msg, bool short_of_memory, uint64_t now_ms);
    void (*tick)(struct replica *r, uint64_t now_ms);
    uint64_t (*deadline_ms)(const struct replica *r);
    void (*persisted)(struct replica *r, uint64_t persist_no);
    enum propose_result (*propose)(struct replica *r, enum entry_type type, slice_t payload, uint64_t now_ms,
                                   uint64_t *index);
    bool (*read)(struct replica *r, uint64_t ctx, uint64_t now_ms);

    /* What it wants done. */
    bool (*take_persist)(struct replica *r, struct consensus_persist *out);
    bool (*take_msg)(struct replica *r, struct consensus_msg *out);
    bool (*take_committed)(struct replica *r, struct entry *out);
    bool (*take_read)(struct replica *r, uint64_t *ctx, uint64_t *index);

    /* Its log. */
    uint64_t (*term_at)(const struct replica *r, uint64_t index);
    bool (*entry_at)(const struct replica *r, uint64_t index, struct entry *out);

    /* Members. */
    const struct consensus_config *(*config_now)(const struct replica *r);
    const struct consensus_config *(*config_applied)(const struct replica *r);

    /* From here on a row may be NULL. First what a log needs that does not stay in memory for ever. */
    uint64_t (*log_bytes)(const struct replica *r);
    uint64_t (*keep_from)(const struct replica *r, uint64_t index, uint64_t entries_max, uint64_t bytes_max);
    void (*forget)(struct replica *r, uint64_t keep_from);
    void (*snapshot_made)(struct replica *r, uint64_t index, uint64_t term, uint64_t keep_from);

    void (*check)(const struct replica *r);
    uint32_t (*facts)(const struct replica *r, struct consensus_fact *out, uint32_t max);
    bool (*take_latency)(struct replica *r, uint64_t *ms);
    uint32_t (*peers)(const struct replica *r, struct consensus_peer_status *out, uint32_t max);
    enum propose_result (*change_config)(struct replica *r, const struct consensus_config *next, uint64_t now_ms,
                                         uint64_t *index);
    bool (*write_config)(struct replica *r, uint64_t now_ms);
    void (*set_may_vote)(struct replica *r, bool may_vote);
    void (*read_until)(struct replica *r, uint64_t at_ms);
    void (*on_node_contact)(struct replica *r, node_id_t node, uint64_t at_ms);
    void (*peer_lost)(struct replica *r, node_id_t peer, uint64_t now_ms);
    void (*tell)(struct replica *r, node_id_t peer);
    void (*allow_quiesce)(struct replica *r, bool allowed, uint64_t now_ms);
    void (*wake)(struct replica *r, uint64_t now_ms);
    bool (*transfer)(struct replica *r, node_id_t to, uint64_t now_ms);
    node_id_t (*transfer_target)(const struct replica *r);

    /* Entries and snapshots for replicas that are behind. */
    bool (*wants_entries)(struct replica *r, node_id_t *to, uint64_t *from, uint64_t *upto);
    void (*entries)(struct replica *r, node_id_t to, uint64_t from, slice_t run, uint32_t n_entries);
    bool (*wants_chunk)(struct replica *r, node_id_t *to, uint64_t *snapshot_index, uint64_t *offset);
    uint64_t (*chunk_asked_ms)(const struct replica *r);
    void (*chunk)(struct replica *r, node_id_t to, uint64_t snapshot_index, uint64_t offset, slice_t data, bool last);
    bool (*take_install)(struct replica *r, struct consensus_install *out);
    void (*install_progress)(struct replica *r, uint64_t index, uint64_t received);
    void (*installed)(struct replica *r, uint64_t index, uint64_t term, const struct consensus_config *config);
    void (*install_failed)(struct replica *r, uint64_t index);

    /* Where replicas may lie. */
    void (*set_wall_clock)(struct replica *r, uint64_t wall_ms);
    void (*enable_pre_vote)(struct replica *r);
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
extern const struct protocol *const PROTOCOLS[]; /* those that CONSENSUS_TYPE may name; NULL at the end */

#endif
