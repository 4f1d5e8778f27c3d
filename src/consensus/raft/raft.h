/* Raft behind consensus.h: the replica's state and what its files share. Included by src/consensus/raft*.c only.
 *
 * The protocol in numbered steps, the message table and the invariants are in docs/internals/raft.md; the order in which effects
 * leave is in consensus.h. One replica is used by one thread. */
#ifndef SYN_CONSENSUS_RAFT_H
#define SYN_CONSENSUS_RAFT_H

#include "consensus/protocol.h"
#include "consensus/catch_up.h"
#include "consensus/entry_log.h"
#include "consensus/raft/raft_msg.h"
#include "utils/assert.h"
#include "utils/mutant.h"
#include "utils/prng.h"

enum {
    RAFT_PEER_LOST_MS_MIN = 10,       /* a closed socket to the leader: campaign after 10-30 ms (T27) */
    RAFT_PEER_LOST_MS_MAX = 30,
    RAFT_COMMIT_TELL_MS = 2,          /* an idle leader tells a new commit index after this long, not at once */
    RAFT_PROBE_BYTES_MAX = 16 * 1024, /* a probe may be refused: it carries little */
    RAFT_RESEND_BEATS = 3,            /* heartbeats without an acknowledgement before what is in flight counts as lost */
    RAFT_CATCH_UP_ENTRIES = 1024,     /* a learner further behind than this is not made a voter */
    RAFT_HELD_MSGS_MAX = 4096,        /* more held messages than this are dropped like lost ones */
    RAFT_VOTE_TRANSFER = 1            /* MSG_VOTE.ctx: the leader asked for this election; stickiness does not apply */
};

enum raft_role { ROLE_FOLLOWER, ROLE_PRE_CANDIDATE, ROLE_CANDIDATE, ROLE_LEADER, ROLE_LEARNER }; /* shown by synaxis_consensus_role */
enum raft_peer_state { PEER_PROBE, PEER_REPLICATE, PEER_SNAPSHOT, PEER_READBACK };
enum raft_answer { ANSWER_NONE, ANSWER_YES, ANSWER_NO };

/* What a replica knows of another member. The first group is kept by every role, the rest by the leader. */
struct raft_peer {
    node_id_t id;
    bool voter;
    uint64_t disk;         /* The data directory that its last message came from; 0 if it is not known. */
    enum raft_answer vote; /* in the current (pre-)campaign */

    enum raft_peer_state state;
    bool paused;           /* PROBE: one is out, or the socket is closed: wait for a sign of life */
    bool amnesiac;         /* it lost its disk: replicate to it, count it for nothing (P8) */
    bool lost_acked_entries;    /* its log ends before match: an old copy of its disk was restored */
    bool heartbeat_due;
    bool tell_due;         /* it should hear of the commit index although there is nothing else to send */
    bool active;           /* heard from since the socket last closed */
    uint64_t match;        /* durable there and equal to our log */
    uint64_t next;         /* first entry not yet sent */
    uint64_t probe_no;     /* grows with every return to PROBE; answers to older ones are stale */
    uint64_t heard_ms;
    uint64_t acked_ms;     /* when match last grew, or when the first of what is in flight was sent */
    uint64_t commit_told;
    uint64_t commit_known; /* its own commit index as of its last heartbeat reply */
    uint64_t read_round;   /* newest read round it has confirmed */
    uint64_t check_round;  /* Heartbeats from this round on were sent after all entries below check_next. */
    uint64_t check_next;
    uint64_t *inflight;    /* owned ring of inflight_msgs_max: last index of each append that was not acknowledged */
    uint32_t inflight_head;
    uint32_t inflight_count;

    uint64_t snap_index;   /* SNAPSHOT: which one is being sent; 0: the newest when the next chunk is asked for */
    uint64_t snap_term;
    uint64_t snap_offset;  /* first byte it does not have */
    uint64_t chunk_ms;     /* when the current chunk was asked for */
    uint64_t asked_ms;     /* when it last replied while it needed a snapshot or entries from disk; 0 once it needs neither */
    bool chunk_asked;      /* wants_chunk handed it out, or it was sent and not yet answered */
    bool chunk_reading;    /* the node was asked for some, and has not answered: a slow disk must not be asked again and again */
    bool chunk_ready;      /* chunk holds bytes for take_msg */
    bool chunk_last;
    struct buf chunk;      /* READBACK: entries from the node's log ... */
    size_t chunk_at;       /* ... of which those before here were sent */
    uint64_t back_index;   /* READBACK: the last entry whose term is known, ... */
    uint64_t back_term;    /* ... and its term */
};

struct raft_config_at {
    uint64_t index;
    struct consensus_config config;
    bool repeated; /* The previous configuration is known to have the same voters and learners. */
};

/* The state of an election without a voter that has lost its disk (raft_recovery.c). An ID of 0 stands for none. */
struct raft_recovery {
    struct consensus_member reported; /* The lost voter with its new disk, until the group has a leader again. */
    struct consensus_member lost;     /* The lost voter whose vote the current campaign does not need. */
    struct raft_peer witness;         /* The removed voter whose vote that campaign needs. */
};

/* Growable rings. items is a power of two long. */
struct raft_write { uint64_t no; uint64_t last; }; /* a write in flight; last: what it makes durable, lowered by a cut */
struct raft_read { uint64_t ctx; uint64_t index; uint64_t round; };
struct raft_held { struct raft_msg msg; uint64_t need; };

struct raft_ring { void *items; uint32_t item; uint32_t cap; uint32_t head; uint32_t count; };
void raft_ring_init(struct raft_ring *r, uint32_t item);
void raft_ring_fini(struct raft_ring *r);
void *raft_ring_push(struct raft_ring *r);             /* the new last item, uninitialised */
void *raft_ring_at(const struct raft_ring *r, uint32_t i); /* i-th from the front */
void raft_ring_pop(struct raft_ring *r);

/* A snapshot being received. */
struct raft_install {
    uint64_t index; /* 0: none */
    uint64_t term;
    uint64_t leader_term; /* of the leader that sent its first chunk */
    uint64_t received; /* the offset that the node wants next */
    bool pending;   /* chunk holds bytes the node has not confirmed */
    bool taken;
    bool last;
    bool restoring; /* the node has all of it: nothing is applied until the node has installed it or failed */
    struct buf chunk;
};

struct replica {
    struct consensus_options o;
    struct prng prng;
    uint64_t now_ms;

    enum raft_role role;
    uint64_t term;
    node_id_t vote;
    node_id_t leader;
    bool may_vote;
    bool quiesced;
    bool allow_quiesce;
    struct entry_log log;
    uint64_t commit;
    uint64_t applied;
    uint64_t verified; /* follower: this term's leader has shown that our log equals its own up to here */

    /* Durability (raft_persist.c). */
    bool hard_dirty;
    uint64_t hard_no;       /* the write that carries the newest taken term and vote */
    uint64_t taken_no;
    uint64_t persisted_no;
    uint64_t unstable;      /* first entry not yet handed out for writing */
    uint64_t durable;
    struct raft_ring writes; /* struct raft_write */
    struct raft_ring held;   /* struct raft_held */

    /* Elections. */
    uint64_t heard_ms;      /* from the leader */
    uint64_t election_ms;   /* this attempt's timeout */
    uint64_t election_at_ms;
    uint64_t resend_at_ms;
    uint32_t elections;
    struct raft_recovery recovery;
    uint64_t disk_delay_ms;   /* How long a write to this node's disk currently takes. */
    bool leader_disconnected; /* The last leader's connection closed, and no split vote has been retried since then. */

    /* Silence (raft_failure_detector.c). */
    uint64_t read_ms;     /* as consensus_read_until said; 0: never, all is read at once */
    uint64_t pause_ms;    /* the longest silence of late that ended; */
    uint64_t pause_at_ms; /* when it ended */
    bool campaign_transfer;

    /* Follower: the acknowledgement owed to the leader, sent once per turn (raft_replication.c). */
    bool ack_due;
    uint64_t ack_sent;
    uint64_t ack_ctx;

    /* Leader. */
    uint64_t term_start;    /* index of this term's no-op */
    uint64_t heartbeat_at_ms;
    uint64_t tell_at_ms;
    uint32_t send_cursor;
    uint64_t read_round;
    bool round_open;        /* read_round was numbered but no heartbeat has carried it yet */
    struct raft_ring reads; /* struct raft_read */
    node_id_t transfer_to;
    uint64_t transfer_at_ms; /* when it is given up */

    /* Members. */
    struct raft_peer peers[CONSENSUS_MEMBERS_MAX];
    uint32_t n_peers;
    uint32_t n_voters;
    bool self_voter;
    struct raft_config_at *configs; /* owned; [0] is the one in force at `applied`, the rest follow in the log */
    uint32_t n_configs;
    uint32_t configs_cap;
    uint64_t config_computed_at; /* the one that stands there is on no disk; UINT64_MAX: there is none such */

    /* Snapshots. */
    uint64_t snap_index;
    uint64_t snap_term;
    struct raft_install install;
    uint64_t log_floor;      /* The node's log on disk has all entries after this index, which is at most snap_index. */
    uint64_t log_floor_term; /* The term of that entry, or 0 if it is not known. */
    struct catch_up catch_up; /* Compares a follower's commit index with that of its present leader. */
};

/* raft.c */
struct replica *raft_new(const struct consensus_options *o, const struct consensus_recovered *r, uint64_t now_ms);
void raft_free(struct replica *c);
void raft_restore_entries(struct replica *c, uint64_t first_index, slice_t run, uint32_t n_entries);
void raft_status(const struct replica *c, struct consensus_status *out);
bool raft_step(struct replica *c, const struct consensus_msg *msg, bool short_of_memory, uint64_t now_ms);
void raft_tick(struct replica *c, uint64_t now_ms);
uint64_t raft_deadline_ms(const struct replica *c);
enum propose_result raft_propose(struct replica *c, enum entry_type type, slice_t payload, uint64_t now_ms, uint64_t *index);
bool raft_take_msg(struct replica *c, struct consensus_msg *out);
uint64_t raft_term_at(const struct replica *c, uint64_t index);
bool raft_entry_at(const struct replica *c, uint64_t index, struct entry *out);
uint64_t raft_memory_bytes(const struct replica *c);
uint32_t raft_peers(const struct replica *c, struct consensus_peer_status *out, uint32_t max);
void raft_set_may_vote(struct replica *c, bool may_vote);
void raft_peer_lost(struct replica *c, node_id_t peer, uint64_t now_ms);
struct raft_peer *raft_peer(struct replica *c, node_id_t id); /* NULL: not a member */
void raft_push(struct replica *c, struct raft_msg m);    /* fills group and from; leaves once the term is durable */
void raft_push_free(struct replica *c, struct raft_msg m); /* the same for one that promises nothing: leaves at once */
static inline bool raft_is_single(const struct replica *c) { return c->self_voter && c->n_voters == 1; }
/* The value that a majority of voters has reached; own is this replica's, values are given per peer. */
uint64_t raft_quorum(const struct replica *c, uint64_t own, uint64_t (*value)(const struct raft_peer *p));

/* raft_persist.c */
void raft_persisted(struct replica *c, uint64_t persist_no);
bool raft_take_persist(struct replica *c, struct consensus_persist *out);
void raft_cut(struct replica *c, uint64_t from); /* truncates the log and everything said about what it loses */
bool raft_hard_durable(const struct replica *c);

/* raft_failure_detector.c */
void raft_read_until(struct replica *c, uint64_t at_ms);
void raft_on_node_contact(struct replica *c, node_id_t node, uint64_t at_ms);
void raft_set_disk_delay(struct replica *c, uint64_t ms);
void raft_on_pause(struct replica *c, uint64_t ms, uint64_t length_ms, uint64_t now_ms);
void raft_on_peer_busy(struct replica *c, node_id_t peer, uint64_t index, uint64_t term, uint64_t now_ms);
bool raft_silent_until(const struct replica *c, uint64_t at_ms);         /* whoever was not heard by now is known to have been silent until then */
uint64_t raft_silence_ms(const struct replica *c, uint64_t heard_ms);    /* of whoever was last heard then */
void raft_silence_ended(struct replica *c, uint64_t heard_ms);           /* who was last heard then has gone on */
uint64_t raft_scaled_timeout_ms(const struct replica *c, uint64_t timeout_ms); /* how long to wait where the settings say timeout_ms */

/* raft_election.c */
void raft_become_follower(struct replica *c, uint64_t term, node_id_t leader);
void raft_become_candidate(struct replica *c, bool transfer);
void raft_campaign(struct replica *c);
uint64_t raft_next_term(const struct replica *c); /* in which this replica would campaign */
void raft_arm_election(struct replica *c); /* draws a new timeout */
void raft_heard_leader(struct replica *c, node_id_t leader);
bool raft_electable(const struct replica *c);
bool raft_sticky(const struct replica *c, node_id_t candidate);
void raft_election_tick(struct replica *c);
bool raft_lost_quorum(const struct replica *c);
void raft_election_persisted(struct replica *c);
void raft_on_pre_vote(struct replica *c, const struct raft_msg *m);
void raft_on_pre_vote_reply(struct replica *c, const struct raft_msg *m);
void raft_on_vote(struct replica *c, const struct raft_msg *m);
void raft_on_vote_reply(struct replica *c, const struct raft_msg *m);

/* raft_replication.c: the leader's side */
void raft_tell(struct replica *c, node_id_t peer);
void raft_append_own(struct replica *c, enum entry_type type, slice_t payload);
void raft_peer_probe(struct replica *c, struct raft_peer *p);
void raft_peer_reset(struct replica *c, struct raft_peer *p);
void raft_peer_matched(struct replica *c, struct raft_peer *p, uint64_t match, bool recount);
void raft_on_append_reply(struct replica *c, const struct raft_msg *m);
void raft_on_heartbeat_reply(struct replica *c, const struct raft_msg *m);
void raft_leader_tick(struct replica *c);
bool raft_take_peer_msg(struct replica *c, struct raft_peer *p, struct raft_msg *out);

/* raft_follower.c */
void raft_on_append(struct replica *c, const struct raft_msg *m);
void raft_on_heartbeat(struct replica *c, const struct raft_msg *m);
bool raft_take_ack(struct replica *c, struct raft_msg *out);

/* raft_commit.c */
bool raft_take_committed(struct replica *c, struct entry *out);
void raft_commit_to(struct replica *c, uint64_t index);
void raft_leader_commit(struct replica *c);
bool raft_ready(const struct replica *c);
struct consensus_capabilities raft_capabilities(const struct replica *c);

/* raft_read.c */
bool raft_read(struct replica *c, uint64_t ctx, uint64_t now_ms);
bool raft_take_read(struct replica *c, uint64_t *ctx, uint64_t *index);
void raft_reads_drop(struct replica *c);

/* raft_config.c */
const struct consensus_config *raft_config_now(const struct replica *c);
const struct consensus_config *raft_config_applied(const struct replica *c);
enum propose_result raft_change_config(struct replica *c, const struct consensus_config *next, uint64_t now_ms, uint64_t *index);
bool raft_write_config(struct replica *c, uint64_t now_ms);
void raft_config_init(struct replica *c, const struct consensus_config *config, uint64_t index);
void raft_config_append(struct replica *c, uint64_t index, slice_t payload);
void raft_config_cut(struct replica *c, uint64_t from);
void raft_config_applied_to(struct replica *c, uint64_t index);
void raft_config_committed(struct replica *c, uint64_t old_commit);
bool raft_config_stands(const struct replica *c); /* this replica may stand for election */
void raft_config_check(const struct replica *c);
/* Returns the member with this ID, or NULL. */
const struct consensus_member *raft_config_find(const struct consensus_config *config, node_id_t id);
/* Appends `config` to the leader's log, without any check. */
void raft_config_propose(struct replica *c, const struct consensus_config *config);
/* Recomputes who votes after the commit index has moved. */
void raft_config_refresh(struct replica *c);
/* Returns true if c->configs[at] has only two members, which vote, and does not repeat its predecessor. */
bool raft_config_needs_repeat(const struct replica *c, uint32_t at);

/* raft_recovery.c */
/* Checks the data directory `disk` that a message comes from against the configuration, and marks the message if they
 * differ. Returns false if the message must be dropped. */
bool raft_check_sender_disk(struct replica *c, struct raft_msg *m, uint64_t disk);
void raft_voter_lost(struct replica *c, node_id_t voter, uint64_t disk);
/* Returns the member that an uncommitted entry has removed from a group that now has two voters, or 0. */
node_id_t raft_witness(const struct replica *c);
/* Decides whether the campaign that begins does without a lost voter, and whom it asks instead. */
void raft_recovery_begin_campaign(struct replica *c);
/* Returns true if the campaign does without a lost voter, and has the votes that it needs. */
bool raft_recovery_is_won(const struct replica *c);
/* Appends the configuration in which the lost voter is a learner, after such a campaign was won. */
void raft_recovery_take_office(struct replica *c);

/* raft_snapshot.c */
uint64_t raft_keep_from(const struct replica *c, uint64_t index, uint64_t entries_max, uint64_t bytes_max);
void raft_forget(struct replica *c, uint64_t keep_from);
void raft_snapshot_made(struct replica *c, uint64_t index, uint64_t term, uint64_t keep_from);
bool raft_wants_chunk(struct replica *c, node_id_t *to, uint64_t *snapshot_index, uint64_t *offset);
void raft_chunk(struct replica *c, node_id_t to, uint64_t snapshot_index, uint64_t offset, slice_t data, bool last);
bool raft_take_install(struct replica *c, struct consensus_install *out);
/* Returns true while the node restores a snapshot whose last entry the log lacks. Such a log cannot win an election or commit that index unless a
 * peer sends false messages. */
bool raft_log_is_being_replaced(const struct replica *c);
void raft_install_progress(struct replica *c, uint64_t index, uint64_t received);
bool raft_install_complete(struct replica *c, uint64_t index);
void raft_installed(struct replica *c, uint64_t index, uint64_t term, const struct consensus_config *config);
void raft_install_failed(struct replica *c, uint64_t index);
void raft_on_snapshot(struct replica *c, const struct raft_msg *m);
void raft_on_snapshot_reply(struct replica *c, const struct raft_msg *m);
void raft_peer_snapshot(struct replica *c, struct raft_peer *p);
bool raft_disk_read_done(struct raft_peer *p); /* p may be NULL. False: nothing was asked for it */
void raft_snapshot_beat(struct replica *c, struct raft_peer *p);
bool raft_take_chunk(struct replica *c, struct raft_peer *p, struct raft_msg *out);

/* raft_holds.c */
void raft_holds(struct replica *c, bool allowed, uint64_t now_ms, struct consensus_holds *out);

/* raft_readback.c */
bool raft_wants_entries(struct replica *c, node_id_t *to, uint64_t *from, uint64_t *upto);
void raft_entries(struct replica *c, node_id_t to, uint64_t from, slice_t run, uint32_t n_entries);
void raft_peer_behind(struct replica *c, struct raft_peer *p); /* it needs entries that memory does not have */
bool raft_take_readback(struct replica *c, struct raft_peer *p, struct raft_msg *out);
bool raft_readback_acked(const struct replica *c, struct raft_peer *p);
void raft_readback_on_heartbeat(struct replica *c, struct raft_peer *p);

/* raft_transfer.c */
bool raft_transfer(struct replica *c, node_id_t to, uint64_t now_ms);
node_id_t raft_transfer_target(const struct replica *c);
void raft_transfer_try(struct replica *c);
void raft_transfer_clear(struct replica *c);
void raft_transfer_tick(struct replica *c);
void raft_transfer_away(struct replica *c);
void raft_on_timeout_now(struct replica *c, const struct raft_msg *m);

/* raft_quiesce.c */
void raft_allow_quiesce(struct replica *c, bool allowed, uint64_t now_ms);
void raft_wake_at(struct replica *c, uint64_t now_ms);
/* A sleeping replica has not been told the time: whoever wakes it must, or CheckQuorum counts its followers' silence meanwhile. */
static inline void raft_time(struct replica *c, uint64_t now_ms) { c->now_ms = now_ms > c->now_ms ? now_ms : c->now_ms; }
void raft_wake(struct replica *c);
bool raft_wakes(const struct replica *c, const struct raft_msg *m);
bool raft_try_quiesce(struct replica *c);
void raft_sleep(struct replica *c, const struct raft_msg *m); /* follower: at the leader's last heartbeat */

/* raft_check.c */
void raft_check(const struct replica *c);

#endif
