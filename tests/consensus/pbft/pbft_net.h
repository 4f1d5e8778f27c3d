/* A test harness that runs 4 to 16 PBFT replicas in one process, in virtual time. Its disks and its network can fail,
 * and Byzantine replicas ("liars") sign their false messages with valid keys. Oracles check the invariants of
 * docs/internals/pbft.md, "Invariants".
 *
 * A violated invariant prints a message and aborts the process. All randomness comes from the seed. */
#ifndef TESTS_CONSENSUS_PBFT_NET_H
#define TESTS_CONSENSUS_PBFT_NET_H

#include "consensus/pbft/pbft_internal.h"

enum {
    /* The toy state machine has this many buckets. Each is one part in a state transfer. */
    BUCKETS = 8,
    /* Each node stores its state at this many checkpoints. */
    STATES_KEPT = 8,
    /* These four values are the replicas' timing options (struct pbft_options). */
    RESEND_MS = 50,
    REQUEST_MS = 200,
    VIEW_MS = 500,
    SLACK_MS = 200,
    /* The wall clock shows this value at virtual time 0. */
    WALL_MS = 1000000,
    /* net_run fails if more packets than this are delivered at one instant. */
    STORM_PACKETS = 50000
};

/* The ways in which a Byzantine replica alters its outgoing messages. The values are bits and can be combined. */
enum lie {
    LIE_SILENT = 1 << 0,     /* Sends nothing. */
    LIE_SILENT_ONE = 1 << 1, /* Sends nothing to the replica with the next ID. */
    LIE_EQUIVOCATE = 1 << 2, /* As primary, proposes two batches for one sequence number. */
    LIE_TWO_FACED = 1 << 3,  /* Votes for whichever batch the recipient has. */
    LIE_FORGE = 1 << 4,      /* Puts forged certificates into its VIEW-CHANGE. */
    LIE_HIDE = 1 << 5,       /* Omits its certificates from its VIEW-CHANGE. */
    LIE_NEW_VIEW = 1 << 6,   /* Sends a NEW-VIEW with too few or altered VIEW-CHANGEs. */
    LIE_ROOT = 1 << 7,       /* Signs a wrong checkpoint digest. */
    LIE_STATE = 1 << 8,      /* Corrupts the parts that it sends in a state transfer. */
    LIE_GARBAGE = 1 << 9,    /* Flips bits in messages and truncates them. */
    LIE_REPLAY = 1 << 10,    /* Sends messages a second time, much later. */
    LIE_TIME = 1 << 11,      /* Proposes batches with wrong timestamps. */
    LIE_SLOW = 1 << 12,      /* Delays every message by half of VIEW_MS. */
    LIE_REQUESTS = 1 << 13,  /* Signs different requests with the same numbers. */
    LIE_STATUS = 1 << 14,    /* Claims to be far ahead of the others. */
    /* Puts an invalid signature on its votes, and the same one into the certificates of its VIEW-CHANGE. */
    LIE_SIGNATURES = 1 << 15,
    /* Forges other replicas' requests: as primary in its batches, and as backup in PRE-PREPAREs that it claims to
       relay. */
    LIE_RUNS = 1 << 16,
    /* This is the number of bits above. */
    LIE_KINDS = 17
};

/* The state of the toy state machine. Each executed request is hashed into one of the buckets. */
struct net_state {
    /* The sequence number of the checkpoint at which this state was saved. */
    uint64_t seq;
    /* Each bucket has a hash chain of its requests, and their number. */
    uint64_t chain[BUCKETS], count[BUCKETS];
};

/* A disk write that a replica has issued and that is not durable yet. */
struct net_write {
    /* The replica's number for the write, which is reported back through pbft_written. */
    uint64_t no;
    /* If true, the write replaces the contents of the disk. Otherwise it is appended. */
    bool replace;
    struct buf bytes;
    /* The virtual time at which net_run completes the write. */
    uint64_t at_ms;
};

/* The context of the fake signature functions. It identifies the replica that signs. */
struct net_key {
    struct net *net;
    uint32_t id;
    /* The number of signatures that the replica has verified, and how many of them were invalid. */
    uint32_t verified, invalid;
};

/* One replica with its simulated disk, clock and state machine. */
struct net_node {
    struct pbft *r; /* NULL while the node is down. */
    struct net_key key;
    uint32_t lies; /* Bits of enum lie, or 0 for a correct replica. */
    /* The error of the node's wall clock. */
    int64_t clock_off_ms;
    /* The durable records, and the writes that are still in flight, oldest first. */
    struct buf disk;
    struct net_write *writes;
    size_t n_writes;
    /* The current state, the state that a state transfer is assembling, and the checkpointed states on the disk. */
    struct net_state now, incoming, states[STATES_KEPT];
    /* `view_seen` is the view after the last turn. `entered` is the view and incarnation for which the oracle last
     * checked the NEW-VIEW's selection. `proven` is the highest view for which the replica has had a NEW-VIEW. */
    uint64_t view_seen, entered, proven;
    /* Whether the replica was active in its view after the last turn. */
    bool trace_active;
    /* True if the replica has received messages and has not ended its turn since. */
    bool in_turn;
    /* The number of times that the node has been started. */
    uint64_t starts;
};

/* A message in flight. */
struct net_packet {
    uint32_t from, to, type;
    struct buf bytes;
    /* The virtual time at which net_run delivers the packet, and its position in the order of sending. */
    uint64_t at_ms, no;
};

/* An entry of the hash table with which the oracle detects equivocation. `key` is a hash of the sender, message type,
 * view and sequence number, and `what` is a hash of the contents. */
struct net_sent {
    uint64_t key, what;
};

/* The batch that was decided at one sequence number, and the lowest view in which a quorum committed it. */
struct decided {
    bool present;
    uint64_t view;
    struct pbft_digest d;
};

/* The whole simulated cluster. A test may set the fault parameters and read every field directly. */
struct net {
    uint32_t n;
    uint64_t seed, now_ms;
    struct prng prng;
    struct net_node nodes[PBFT_MEMBERS_MAX];
    /* The options that net_start gives to each replica. */
    struct pbft_options options;
    /* The packets in flight, in the order in which they were sent. */
    struct net_packet *packets;
    size_t n_packets, cap_packets;
    uint64_t packet_no;
    /* Fault parameters: the probabilities of loss and duplication in parts per million, and the longest delays. */
    uint32_t loss_ppm, dup_ppm, delay_ms_max, disk_ms_max;
    /* If cut[a][b] is true, packets from replica a to replica b are lost. */
    bool cut[PBFT_MEMBERS_MAX][PBFT_MEMBERS_MAX];
    bool manual; /* Not used by the harness. */
    /* One bit for each replica that verifies signatures lazily. Such a replica does not end its turn after each
     * message, so that it can receive several votes before it verifies any. */
    uint32_t lazy;
    /* If this is not NULL, a description of every event is appended to it. The test owns the buffer. */
    struct buf *trace;
    /* The hash of the last message traced as sent, and the trace's length after it. If the same message goes to another
     * recipient next, that recipient is added to the same line. */
    uint64_t last_sent, last_len;

    /* The remaining fields belong to the oracles (pbft_oracle.c), or are statistics. */
    /* A hash of the operation that was executed at each log index, starting with index 1. */
    uint64_t *ops;
    uint64_t n_ops, cap_ops;
    /* The decided batches, indexed by sequence number. */
    struct decided *canon;
    uint64_t cap_canon;
    /* The digests of the most recent checkpoints. */
    struct {
        uint64_t seq;
        struct pbft_digest root;
    } roots[64];
    struct net_sent *sent;
    size_t n_sent, cap_sent;
    /* For each replica, the number of requests that it has proposed, and the last of them that was executed. */
    uint64_t counter[PBFT_MEMBERS_MAX], last_done[PBFT_MEMBERS_MAX];
    uint64_t refused, views, transfers, crashes, checkpoints, proofs;
};

/* Initialises a cluster of n replicas that take a checkpoint every `interval` batches. All of them are down, and the
 * network has no faults. */
void net_init(struct net *k, uint32_t n, uint32_t interval, uint64_t seed);

/* Frees the replicas, their disks and the packets in flight. */
void net_fini(struct net *k);

/* Starts replica `id`, which must be down, from its disk. If `lost` is true, the disk is erased first. */
void net_start(struct net *k, uint32_t id, bool lost);

/* Crashes replica `id`, which must be up. Only the oldest `writes_kept` writes in flight reach its disk. */
void net_crash(struct net *k, uint32_t id, size_t writes_kept);

/* Enables lazy verification at replica `id`, both now and after any restart. */
void net_enable_lazy_verification(struct net *k, uint32_t id);

/* Ends the turn of replica `id`, which must be up, and carries out its effects until it has none left. Then checks its
 * invariants. */
void net_pump(struct net *k, uint32_t id);

/* Proposes a new, unique request at replica `id`, which must be up, and stores the request's number in *number. Returns
 * false if the replica refuses it. The request is sent by the next net_pump. */
bool net_propose(struct net *k, uint32_t id, uint64_t *number);

/* Puts a copy of a message in flight. It is delayed by `late_ms` plus a random time, and may be duplicated. */
void net_send(struct net *k, uint32_t from, uint32_t to, uint32_t type, slice_t bytes, uint64_t late_ms);

/* Removes k->packets[i] and delivers it, unless the recipient is down, the link is cut or the packet is lost at
 * random. The recipient then ends its turn, unless it verifies lazily. */
void net_deliver(struct net *k, size_t i);

/* Removes k->packets[i] without delivering it. */
void net_drop(struct net *k, size_t i);

/* Makes the oldest write in flight at replica `id` durable, and notifies the replica. Returns false if there is
 * none. */
bool net_write_done(struct net *k, uint32_t id);

/* Advances virtual time by `ms`. Delivers packets, completes writes and fires timers as they become due. */
void net_run(struct net *k, uint64_t ms);

/* Calls net_pump for replica `id` if it is up and its next deadline has been reached. */
void net_tick(struct net *k, uint32_t id);

/* Returns the name of a message type as a static string, or "?" for an unknown type. */
const char *net_type(uint32_t type);

/* Returns true if `sig` is the signature of replica `by` on this vote. It counts as no replica's verification. */
bool net_vote_valid(struct net *k, const struct pbft *r, uint32_t by, const struct pbft_cert *vote,
                    const struct pbft_sig *sig);

/* Appends a one-line description of a message to `out`, without a newline. */
void net_print_msg(struct buf *out, uint32_t type, slice_t bytes);

/* Prints the seed, the virtual time and a formatted message to standard error, and aborts. */
__attribute__((noreturn, format(printf, 2, 3))) void net_fail(const struct net *k, const char *fmt, ...);

/* Sends a message of the Byzantine replica `from`, after altering, delaying or dropping it as its `lies` specify. */
void liar_send(struct net *k, uint32_t from, uint32_t to, uint32_t type, slice_t bytes);

/* The oracles, in pbft_oracle.c. The harness calls them, and each calls net_fail if a correct replica violates an
 * invariant.
 *
 * oracle_applied checks that replica `id` executes the same operation at this index as all others, and that the
 * requests of a correct replica are executed at most once and in order. */
void oracle_applied(struct net *k, uint32_t id, const struct pbft_applied *a);

/* Checks that replica `id` computed the same digest for the checkpoint at `seq` as the other correct replicas. */
void oracle_root(struct net *k, uint32_t id, uint64_t seq, const struct pbft_digest *root);

/* Checks a message that the correct replica `id` is about to send. It must be well formed, must not contradict an
 * earlier message, and must depend only on state that is already durable. */
void oracle_sent(struct net *k, uint32_t id, uint32_t type, slice_t bytes);

/* Checks that replica `id` is active only in a view for which it has had a valid NEW-VIEW. Called after each
 * message. */
void oracle_view(struct net *k, uint32_t id);

/* Checks the decisions, certificates, view and log time of replica `id`. Called at the end of each net_pump. */
void oracle_replica(struct net *k, uint32_t id);

#endif
