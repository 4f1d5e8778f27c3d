/* The one interface between the node and an agreement protocol (docs/internals/architecture.md, "Consensus").
 *
 * One `struct consensus` is one group's replica. It is a pure object: it is stepped with messages, time and completions
 * of its own disk writes, and what it wants done is taken from it afterwards in this order, once per loop turn:
 *
 *   1. consensus_take_persist   what must be written (hard state, notes, entries, a cut); numbered by persist_no; until false
 *   2. consensus_take_msg       messages that may leave now. A message that promises something (a vote, an append
 *                               acknowledgement) is held inside until consensus_persisted(persist_no) has covered it,
 *                               so whoever takes a message may send it at once (R6)
 *   3. consensus_take_committed committed entries, in order, each exactly once
 *   4. consensus_take_read      reads whose index is confirmed
 *
 * Entries are opaque bytes here. Which protocol stands behind it is said once, in the options; protocol.h is what one has to offer.
 * All times are milliseconds of one monotonic clock; all randomness comes from the seed in the options. */
#ifndef SYN_CONSENSUS_CONSENSUS_H
#define SYN_CONSENSUS_CONSENSUS_H

#include "utils/buf.h"
#include "utils/slice.h"

enum { CONSENSUS_MEMBERS_MAX = 16 };

/* Numeric identity of a node; 0 is nobody. Names map to numbers in utils/config. */
typedef uint32_t node_id_t;

struct protocol; /* consensus/protocol.h */
struct pbft_crypto; /* consensus/pbft/pbft_crypto.h */
const struct protocol *consensus_protocol(const char *name); /* as CONSENSUS_TYPE says it; NULL: this program has none of that name */
/* Its replicas may lie: there is one group, which all members have and which never changes them, each node speaks for its own clients alone, and what a node
 * may ask for is looked at when it is applied (service.h, authorize). p: NULL is RAFT. */
const char *consensus_name(const struct protocol *p);
bool consensus_is_bft(const struct protocol *p);

/* Entry types. The log treats all alike; CONFIG entries carry an encoded struct consensus_config. VERSIONED entries are the node's, like NORMAL
 * ones, and say by which cluster version they are applied (nodes/base_node/membership/cluster_version.h). Where replicas may lie, the protocol makes REQUEST of both: whose request it was,
 * and log time as all agree on it, take the place of what the proposer wrote (nodes/base_node/groups.h). A CHECKPOINT (u64 number) changes nothing: the state
 * behind it is to be proven. */
enum entry_type { ENTRY_NORMAL = 1, ENTRY_NOOP = 2, ENTRY_CONFIG = 3, ENTRY_VERSIONED = 4, ENTRY_REQUEST = 5, ENTRY_CHECKPOINT = 6 };

struct consensus_member {
    node_id_t id;
    bool voter;    /* false: learner, never counted for votes, commit, or CheckQuorum (R10) */
    uint64_t disk; /* which data directory of that node is meant; 0: its first one. Another one is a lost disk (P8) */
};

enum { CONSENSUS_MEMBER_BYTES = 13 }; /* encoded; a configuration is one byte more */

struct consensus_config {
    uint32_t count;
    struct consensus_member members[CONSENSUS_MEMBERS_MAX];
};

void consensus_config_encode(const struct consensus_config *c, struct buf *out);
/* False when the bytes are not a configuration (count, duplicate ids, zero id, trailing bytes). */
bool consensus_config_decode(slice_t s, struct consensus_config *out);

struct entry {
    uint64_t index;
    uint64_t term;
    enum entry_type type;
    slice_t payload; /* borrowed from the group's log until it is compacted or cut */
};

/* Entries travel and rest in one encoding, on the wire and in the log (storage/log_codec.h):
 * per entry u64 term, u8 type, u32 length, payload; little-endian; consecutive indexes. */
enum { ENTRY_HEADER_BYTES = 13 };
void entry_encode(struct buf *out, uint64_t term, enum entry_type type, slice_t payload);
/* Reads the next entry of a run (index is the caller's to count). False at the end or on malformed bytes (r->ok tells). */
bool entry_decode(struct reader *r, struct entry *out);

/* What replicas of a group send each other. Type, numbers and data mean what their protocol says (Raft: raft/raft_msg.h); the node only carries them. */
enum { CONSENSUS_MSG_NUMBERS = 9 };

struct consensus_msg {
    uint32_t type;
    uint32_t group;
    node_id_t from;
    node_id_t to;
    uint64_t from_disk; /* The sender's data directory, or 0 if it is not known. The receiving node sets it from the link. */
    uint64_t numbers[CONSENSUS_MSG_NUMBERS];
    slice_t data; /* borrowed until the next step of the group */
};

/* What those want to know of a message who are no replicas of its protocol. */
struct consensus_msg_facts {
    bool to_member;      /* only the group's leader sends it, and only to those that it counts as members */
    bool grants_pre_vote; /* Under Raft: the receiver's log is at least as up-to-date as the sender's. */
    bool votes, recovers; /* Under PBFT: the sender reports that it votes, or that it has lost its disk and does not. */
    bool entries, chunk; /* what data is: a run of entries, a part of a snapshot; else the protocol's own */
    const char *promise; /* what the sender must have on its disk before this leaves, in a word; NULL: nothing */
    uint64_t term;       /* ... a hard state of this term or a later one, ... */
    node_id_t vote;      /* ... in this term with this vote, unless it is 0, ... */
    uint64_t index;      /* ... and entries up to here */
};

struct consensus_persist {
    uint64_t persist_no;   /* grows by one per taken write */
    bool hard_state;       /* term and vote below changed and must be durable with this write */
    uint64_t term;
    node_id_t vote;        /* 0 where nobody votes */
    uint64_t commit;       /* a hint for recovery only */
    uint64_t first_index;  /* entries [first_index, first_index + n_entries): replaces everything at and beyond */
    uint32_t n_entries;
    slice_t entries;       /* the run; borrowed until the next step of the group */
    slice_t notes;         /* bytes that mean something to the protocol alone: behind those it noted before, ... */
    bool notes_replace;       /* ... or instead of them. Borrowed, too */
};

/* Why a message of another replica was refused that may lie: a bad signature; something else than what it said before; a proof that proves nothing; a time that
 * this clock does not accept; a part of the state that is another one; whatever else no correct replica says. */
enum consensus_refusal { REFUSAL_SIGNATURE, REFUSAL_CONTRADICTION, REFUSAL_CERTIFICATE, REFUSAL_TIME, REFUSAL_STATE, REFUSAL_FORM, CONSENSUS_REFUSALS };

struct consensus_status {
    bool leads;            /* proposals are taken here */
    bool stands;           /* it asks to lead */
    uint32_t role;         /* the protocol's number for what it is, as the metric shows it, ... */
    const char *role_name; /* ... and its word */
    uint64_t term;         /* grows with each change of leader: Raft's term, a view */
    node_id_t leader;      /* 0: unknown */
    uint64_t commit;
    uint64_t applied;      /* handed out by take_committed */
    uint64_t first;        /* first index still in memory */
    uint64_t last;
    uint64_t last_term;
    uint64_t uncommitted_bytes; /* Under Raft, the size of the entries that a leader has not committed yet. */
    uint64_t snapshot;     /* index of the newest durable snapshot */
    uint64_t durable;      /* last own entry known durable */
    uint64_t stable_index;       /* the newest entry that a start will find applied, whatever happens: under Raft as durable */
    bool quiesced;
    bool ready;            /* leader, and an entry of its own term is committed (reads and grants may be served) */
    node_id_t transferring_to;
    uint64_t read_round;   /* Under Raft, the newest heartbeat round that consensus_read has started. */
    /* Under Raft, a group of two voters still needs the voter that it removed last (raft.md, "Two voters"). */
    bool needs_removed_voter;
    node_id_t witness;     /* That voter, if this replica would ask it for its vote; otherwise 0. */
    uint32_t elections;    /* campaigns started since start */
    bool lost;             /* likewise: its disk was, and it counts for nothing yet */
    int64_t clock_off_ms;  /* where replicas may lie: others go on with times that this clock refuses; it is so far ahead of them. 0: it is right */
    uint64_t refused[CONSENSUS_REFUSALS]; /* likewise */
    const char *why_no_leader; /* one sentence, NULL when there is one */
    bool catching_up;       /* It has not yet reached what its leader, or under PBFT its peers, had committed a moment ago. */
    bool halted;            /* Under PBFT: it has stopped because its history conflicts with that of the others. */
    uint32_t state_mismatches; /* Under PBFT: how often its state has differed from a stable checkpoint. */
    bool overdue;           /* Under PBFT: it has a primary, but requests have waited for a whole timeout. */
};

struct consensus_peer_status { node_id_t id; bool voter; bool active; bool amnesiac;
                               bool lost_acked_entries; /* lacks entries that it had acknowledged to this leader */
                               uint64_t read_round; /* The newest round that it has answered in this term. */
                               uint64_t match; uint64_t next; const char *state; };

struct consensus_options {
    const struct protocol *protocol; /* NULL: RAFT */
    uint32_t group;
    node_id_t self;
    uint64_t seed;
    uint32_t election_ms_min;     /* ELECTION_TIMEOUT_MIN */
    uint32_t election_ms_max;     /* ELECTION_TIMEOUT_MAX */
    uint32_t heartbeat_ms;        /* HEARTBEAT_INTERVAL */
    uint32_t append_bytes_max;    /* one append message, default 256 KiB */
    uint32_t inflight_bytes_max;  /* per follower, default 1 MiB */
    uint32_t inflight_msgs_max;   /* per follower, default 128 */
    uint64_t uncommitted_bytes_max; /* leader: beyond this propose answers PROPOSE_BUSY, default 32 MiB */
    uint32_t hold_ms;             /* how long a follower that was catching up keeps its holds without replying; 0: nothing is ever held */
    uint64_t first_term;          /* no election is held in an earlier term; 0: from the first on */
    /* Where replicas may lie; else unused. */
    const struct pbft_crypto *crypto; /* with this node's key and the others'; outlives the replica */
    uint64_t cluster;             /* signatures are good in this one alone */
    uint64_t first_index;         /* The index of the state that a restored cluster starts from; otherwise 0. */
    uint64_t wall_ms;             /* now */
    uint32_t slack_ms;            /* how far apart correct clocks may be */
    bool lost;                    /* this node had a say in the group, and its disk does not remember it */
};

/* What recovery found; entries follow through consensus_restore_entries before the first tick. */
struct consensus_recovered {
    uint64_t term;
    node_id_t vote;
    slice_t notes;           /* all that it noted; borrowed for consensus_new */
    uint64_t snapshot_index; /* 0: none; the initial configuration then stands at index 0 */
    uint64_t snapshot_term;
    uint64_t applied_index;  /* what was replayed behind the snapshot, up to here; 0: nothing */
    uint64_t applied_term;
    struct consensus_config config; /* as of the greater of both */
    bool config_computed;    /* neither an entry nor the snapshot has it: consensus_write_config */
};

enum propose_result { PROPOSE_OK, PROPOSE_NOT_LEADER, PROPOSE_BUSY, PROPOSE_TRANSFERRING, PROPOSE_CONFIG_PENDING, PROPOSE_BAD_CONFIG };

struct consensus; /* opaque */

struct consensus *consensus_new(const struct consensus_options *o, const struct consensus_recovered *r, uint64_t now_ms);
void consensus_free(struct consensus *c);
/* Appends recovered, already durable entries; first_index continues the log. Only before the first step or tick. */
void consensus_restore_entries(struct consensus *c, uint64_t first_index, slice_t run, uint32_t n_entries);

/* False refuses voting and campaigning until it is set: a node that lost its disk (P8). It still receives entries and
 * says how far it is, marked so that the leader counts it for nothing. Default true. A PBFT replica decides for itself when it votes again. */
void consensus_set_may_vote(struct consensus *c, bool may_vote);
/* Reports that `voter` has lost its replica, and now has the disk `disk`. If that halts a group of two voters, the other
 * one is elected without it, and makes it a learner. This is safe only if no leader of the group ever removes one of two
 * voters without making it a learner first. */
void consensus_voter_lost(struct consensus *c, node_id_t voter, uint64_t disk);

/* All that others had sent by at_ms was handed in; of later silence nothing is known yet. To be told before each step and tick, or never. */
void consensus_read_until(struct consensus *c, uint64_t at_ms);
/* Something came from that node at at_ms, whatever it was about: if it leads this group, its heartbeats may stand behind other bytes. */
void consensus_on_node_contact(struct consensus *c, node_id_t node, uint64_t at_ms);
/* Reports that a long command has held up this replica for `ms`, until now_ms. That time counts against no peer.
 * `length_ms` is how long the command is known to have run in all, or 0. */
void consensus_on_pause(struct consensus *c, uint64_t ms, uint64_t length_ms, uint64_t now_ms);
/* Reports how long a write to this node's disk currently takes, for a protocol whose timeouts must cover such writes. */
void consensus_set_disk_delay(struct consensus *c, uint64_t ms);
/* Reports a peer's claim that it is alive but blocked, and, unless `index` is 0, that the entry with this index and term is committed.
 * A protocol that does not trust its peers ignores it. */
void consensus_on_peer_busy(struct consensus *c, node_id_t peer, uint64_t index, uint64_t term, uint64_t now_ms);
void consensus_tick(struct consensus *c, uint64_t now_ms);
uint64_t consensus_deadline_ms(const struct consensus *c); /* when tick wants to be called next; UINT64_MAX: never */
/* msg came from a peer: consensus_msg_invalid found nothing. Wrong-group or wrong-addressee is the caller's bug. short_of_memory: what the message brings is
 * to come again later, only what it says counts. False: it was refused, since no replica that works would say it. */
bool consensus_step(struct consensus *c, const struct consensus_msg *msg, bool short_of_memory, uint64_t now_ms);
/* NULL when a message from outside is well formed by this protocol (NULL: RAFT); otherwise the reason. Checks what needs no state. */
const char *consensus_msg_invalid(const struct protocol *p, const struct consensus_msg *msg);
void consensus_msg_facts(const struct protocol *p, const struct consensus_msg *msg, struct consensus_msg_facts *out);

/* Leader only. On PROPOSE_OK *index is the entry's place; the payload was copied. */
enum propose_result consensus_propose(struct consensus *c, enum entry_type type, slice_t payload, uint64_t now_ms, uint64_t *index);
/* Leader only. Members change one by one: BAD_CONFIG is not such a step, CONFIG_PENDING means that it is too early for the next one. */
enum propose_result consensus_change_config(struct consensus *c, const struct consensus_config *next, uint64_t now_ms, uint64_t *index);
/* Leader: writes the configuration in force into the log when no entry and no snapshot has it, as in groups that 3d04532 began. Until that is committed
 * each start computes it anew, and nothing that it is computed from may change. False: there is nothing to write, or it cannot be done now. */
bool consensus_write_config(struct consensus *c, uint64_t now_ms);
/* Starts handing leadership to `to`; proposals answer PROPOSE_TRANSFERRING until it is over or has timed out. */
bool consensus_transfer(struct consensus *c, node_id_t to, uint64_t now_ms);
/* The best follower to hand over to: the voter with the highest match, active; 0 when there is none. */
node_id_t consensus_transfer_target(const struct consensus *c);
/* The socket to `peer` closed: if it led this group, nobody waits for a time-out to replace it. Also wakes from quiescence. */
void consensus_peer_lost(struct consensus *c, node_id_t peer, uint64_t now_ms);
/* Wakes a quiesced replica (its leader's node is suspected, or there is work). */
void consensus_wake(struct consensus *c, uint64_t now_ms);
/* Leader: peer hears of the commit index with this turn's messages rather than a moment later: somebody there waits for what was just committed. */
void consensus_tell(struct consensus *c, node_id_t peer);
/* Leader: allows or forbids going quiescent when there is nothing in flight (the node knows the nearest deadline). */
void consensus_allow_quiesce(struct consensus *c, bool allowed, uint64_t now_ms);

/* Linearizable read, where consensus_capabilities().read says so: ctx comes back through take_read together with the index that the state machine must have
 * applied. False: not yet, ask again. */
bool consensus_read(struct consensus *c, uint64_t ctx, uint64_t now_ms);

bool consensus_take_persist(struct consensus *c, struct consensus_persist *out);
void consensus_persisted(struct consensus *c, uint64_t persist_no); /* everything up to persist_no is durable */
bool consensus_take_msg(struct consensus *c, struct consensus_msg *out);
bool consensus_take_committed(struct consensus *c, struct entry *out);
bool consensus_take_read(struct consensus *c, uint64_t *ctx, uint64_t *index);

/* Snapshots. The node makes them (it owns the state machine); the replica decides who needs one.
 * A snapshot of index is durable on this node, and so is its log (index <= consensus_durable): the log may forget entries up to
 * and including keep_from - 1. */
/* The first index that is worth keeping behind a snapshot of index, for followers that are a little behind: at most so many entries and bytes. */
uint64_t consensus_keep_from(const struct consensus *c, uint64_t index, uint64_t entries_max, uint64_t bytes_max);
void consensus_snapshot_made(struct consensus *c, uint64_t index, uint64_t term, uint64_t keep_from);
/* Entries before keep_from are applied and on this node's disk, and will be until a snapshot covers them: they may leave memory. */
void consensus_forget(struct consensus *c, uint64_t keep_from);
/* A follower needs entries that have left memory: the replica asks for those from `from` on, of which `upto` is the last it could use, for `to`. */
bool consensus_wants_entries(struct consensus *c, node_id_t *to, uint64_t *from, uint64_t *upto);
/* Answers it: the first of them, so many as are at hand. run is copied. n_entries 0: they cannot be read; asked again after a while. */
void consensus_entries(struct consensus *c, node_id_t to, uint64_t from, slice_t run, uint32_t n_entries);
/* A follower needs a snapshot: the replica asks for bytes [offset, ...) of the newest one, for `to`. */
bool consensus_wants_chunk(struct consensus *c, node_id_t *to, uint64_t *snapshot_index, uint64_t *offset);
/* What followers that are behind still need, although a newer snapshot may have replaced it. */
struct consensus_holds {
    uint64_t log_floor; /* The node must keep the entries after this index on disk. It never decreases. */
    uint32_t n_snapshots;
    uint64_t snapshots[CONSENSUS_MEMBERS_MAX]; /* The snapshots that are being sent. */
};
/* Updates *out, which a protocol without holds leaves as it is. If `allowed` is false, the holds are released, and those followers start over. */
void consensus_holds(struct consensus *c, bool allowed, uint64_t now_ms, struct consensus_holds *out);
/* Answers it (last: the final chunk). data is copied. A failed read passes SLICE_NONE with last = false. */
void consensus_chunk(struct consensus *c, node_id_t to, uint64_t snapshot_index, uint64_t offset, slice_t data, bool last);
/* A follower has received the chunk that its node asked for. The first chunk of a transfer has offset 0, and `last` marks the end of the leader's
 * bytes. The node answers each chunk with one of install_progress, install_complete and install_failed; `data` is borrowed until then. */
struct consensus_install { uint64_t index; uint64_t term; uint64_t offset; slice_t data; bool last; };
bool consensus_take_install(struct consensus *c, struct consensus_install *out);
/* Asks the leader for the chunk at `offset`. The offset may be any position in the snapshot except 0. */
void consensus_install_progress(struct consensus *c, uint64_t index, uint64_t offset);
/* Reports that the node has all that it needs. Returns false if entries or an election have overtaken the snapshot; the node must then discard it. */
bool consensus_install_complete(struct consensus *c, uint64_t index);
/* The whole snapshot is durable and restored into the state machine: the log restarts after it (S15, S16), unless it has
 * the entry at index with this term: then what follows it stays. From install_complete until this call (or
 * install_failed) take_committed hands out nothing. */
void consensus_installed(struct consensus *c, uint64_t index, uint64_t term, const struct consensus_config *config);
/* The received file was bad: forget it, tell the leader to start over. */
void consensus_install_failed(struct consensus *c, uint64_t index);

void consensus_status(const struct consensus *c, struct consensus_status *out);

/* What one replica may do for its whole group by itself. Under Raft all of it is the leader's, and each believes the others' answers. Where replicas may lie
 * nobody answers for others, is believed, keeps the time alone or lends the cache's lines, and each reads for itself. */
struct consensus_capabilities {
    bool reply;    /* its results go to the nodes that asked. A node's own clients are answered by its own replica in any case */
    bool trust_replies;   /* what another replica answers is passed on to this node's clients */
    bool read;      /* consensus_read works here */
    bool keep_time; /* log time goes on with its clock */
    bool grant_leases;      /* it is the home of the group's cache lines */
    bool keeps_proposals;     /* what was proposed here is not lost with a leader: nobody has to ask again */
    uint32_t turn;  /* how many others come first when the group itself has something to say, as that a lock has expired; 0 for the leader */
};
struct consensus_capabilities consensus_capabilities(const struct consensus *c);
/* The configuration in force (latest in the log, committed or not), and the one as of `applied` for snapshots. */
const struct consensus_config *consensus_config_now(const struct consensus *c);
const struct consensus_config *consensus_config_applied(const struct consensus *c);
uint32_t consensus_peers(const struct consensus *c, struct consensus_peer_status *out, uint32_t max);
uint64_t consensus_durable(const struct consensus *c); /* the last entry that is on this node's disk */
uint64_t consensus_log_bytes(const struct consensus *c); /* encoded bytes of the entries in memory */
uint64_t consensus_log_entries(const struct consensus *c); /* how many those are */
uint64_t consensus_term_at(const struct consensus *c, uint64_t index); /* of the entry there; 0 when the log does not have it */
/* The entry at index, for a node that must look at the tail (time of the last entry); false when not in memory. */
bool consensus_entry_at(const struct consensus *c, uint64_t index, struct entry *out);
/* What a protocol has to tell operators beside its status, by names of its own; how many. */
struct consensus_fact { const char *name; uint64_t value; };
uint32_t consensus_facts(const struct consensus *c, struct consensus_fact *out, uint32_t max);
/* How long a batch took from its proposal until it stands for ever; each once. False: no more. */
bool consensus_take_latency(struct consensus *c, uint64_t *ms);

/* These calls apply under PBFT (docs/internals/pbft.md, "Interface to the node"), and do nothing under Raft. */
enum { CONSENSUS_DIGEST_BYTES = 32 };
void consensus_digest(const struct pbft_crypto *c, slice_t bytes, uint8_t out[CONSENSUS_DIGEST_BYTES]); /* what names a part */
void consensus_set_wall_clock(struct consensus *c, uint64_t wall_ms); /* before each step, tick and proposal */
/* Lets a PBFT replica store certificates whose signatures it has not verified yet. Raft ignores this call. */
void consensus_enable_lazy_verification(struct consensus *c);
/* Lets a PBFT replica put timestamps into its runs of requests. Raft ignores this call. */
void consensus_enable_run_times(struct consensus *c);
/* What the requests of this node's present life bear as their origin (struct request_id); 0: whatever the node likes. */
uint64_t consensus_origin(const struct consensus *c);
/* The state behind ENTRY_CHECKPOINT seq, as a list of digests of 32 bytes, one for each part; any time after it was applied. The parts can be read until a later mark
 * is proven. */
void consensus_checkpoint_digests(struct consensus *c, uint64_t seq, slice_t digests);
bool consensus_wants_part(struct consensus *c, node_id_t *to, uint64_t *seq, uint32_t *part); /* parts count from 1 */
void consensus_send_part(struct consensus *c, node_id_t to, uint64_t seq, uint32_t part, slice_t bytes);
/* The other way round, for a replica that cannot catch up by applying: LIST is what others have for seq; consensus_request_parts is owed. Then come the parts that were wanted, in
 * order, each of them proven, and END; consensus_state_transfer_done is owed. Nothing is committed meanwhile. */
enum consensus_part_kind { CONSENSUS_MANIFEST, CONSENSUS_PART, CONSENSUS_PARTS_END };
struct consensus_part_in { enum consensus_part_kind kind; uint64_t seq; uint32_t part; slice_t bytes; };
bool consensus_take_part(struct consensus *c, struct consensus_part_in *out);
void consensus_request_parts(struct consensus *c, const uint8_t *want, uint32_t n); /* a byte for each digest: 0, it is here */
/* Entries behind what is applied, or behind the snapshot that consensus_installed has told of: proven, to be kept and handed out by take_committed. */
void consensus_append_verified(struct consensus *c, uint64_t first_index, slice_t run, uint32_t n_entries);
/* ok: with the entries that consensus_append_verified was given, the state is that of seq, and all before them is durable. Else it begins anew. */
void consensus_state_transfer_done(struct consensus *c, bool ok);

/* Every invariant of the replica that holds between steps; asserts. */
void consensus_check(const struct consensus *c);

#endif
