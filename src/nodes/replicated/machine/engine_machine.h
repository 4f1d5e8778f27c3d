/* The replicated state of the command engine. It remembers the replies to recent batches, so that a request which is
 * resent after a change of leader is not applied twice (state_machine/dedup.h), the group's scripts, the
 * handovers of blocking pops, the large units that are being uploaded, and the subscriber counts for scripts. */
#ifndef SYN_NODES_REPLICATED_MACHINE_ENGINE_MACHINE_H
#define SYN_NODES_REPLICATED_MACHINE_ENGINE_MACHINE_H

#include "nodes/replicated/machine/ceiling_state.h"
#include "nodes/replicated/machine/expired_moves.h"
#include "nodes/replicated/machine/handover_table.h"
#include "nodes/replicated/machine/policy_table.h"
#include "nodes/replicated/machine/script_table.h"
#include "nodes/replicated/machine/subscriber_table.h"
#include "nodes/replicated/machine/upload_table.h"
#include "nodes/state_machine/dedup.h"
#include "nodes/state_machine/snapshot_records.h"
#include "nodes/state_machine/snapshot_writer.h"

struct engine_machine {
    struct dedup dedup;
    struct script_table scripts;
    struct policy_table policies; /* the eviction policies */
    struct ceiling_state ceiling;
    struct handover_table handovers;
    struct expired_moves expired_moves;
    struct upload_table uploads;
    struct subscriber_table subscribers;
    struct snap_writer snap_writer;
    uint8_t table; /* the table that the snapshot is writing */
    bool empty;    /* true if no entry preceded the current snapshot */
    /* The log time (the group's own clock) of the newest entry, and a digest of all entries and their replies. While
     * the digest is 0 the snapshot is empty, so that releases without this machine can read the group's snapshot. */
    uint64_t now_ms, digest;
    struct record_reader in;
    bool head, end; /* whether a restore has read the head record and the end record */
    /* True under PBFT, where no replies are remembered: the protocol itself drops duplicates, and a faulty node could
     * otherwise fill the memory with remembered replies. */
    bool no_dedup;
};

struct engine_machine *engine_machine_new(const struct bounds *bounds, uint64_t hash_key, bool no_dedup);

/* Returns the eviction policy that replicas enforce for a key. */
enum eviction_policy key_policy(const struct engine_machine *m, slice_t key);

/* These implement struct machine_ops (service.h). */
void engine_machine_free(void *machine);
uint64_t engine_machine_digest(const void *machine);
uint64_t engine_machine_state_hash(const void *machine);
uint64_t engine_machine_snapshot_bytes(const void *machine);
void engine_machine_reset_digest(void *machine);
void engine_machine_snapshot_begin(void *machine, struct buf *head, struct buf *files);
bool engine_machine_snapshot_step(void *machine, size_t bytes, struct buf *out, uint8_t *id);
void engine_machine_snapshot_abort(void *m);
bool engine_machine_restore_piece(void *m, uint8_t id, slice_t bytes);
bool engine_machine_restore_end(void *machine);
bool engine_machine_is_ahead(const void *m, uint64_t index, uint64_t log_ms, uint64_t downtime_ms);

#endif
