/* 4 to 16 PBFT replicas in one process and virtual time, with disks and a network that fail, liars that own real keys,
 * and checkers of what docs/internals/pbft.md says "always holds".
 *
 * A broken invariant prints what broke and aborts. All randomness comes from the seed. */
#ifndef TESTS_CONSENSUS_PBFT_NET_H
#define TESTS_CONSENSUS_PBFT_NET_H

#include "consensus/pbft/pbft.h"

enum {
    BUCKETS = 8,
    STATES_KEPT = 8,
    RESEND_MS = 50,
    REQUEST_MS = 200,
    VIEW_MS = 500,
    SLACK_MS = 200,
    WALL_MS = 1000000,
    STORM_PACKETS = 50000
};

/* What a liar does with what its replica says. */
enum lie {
    LIE_SILENT = 1 << 0,     /* says nothing */
    LIE_SILENT_ONE = 1 << 1, /* nothing to one replica */
    LIE_EQUIVOCATE = 1 << 2, /* as primary it proposes two batches */
    LIE_TWO_FACED = 1 << 3,  /* votes with whoever listens */
    LIE_FORGE = 1 << 4,      /* VIEW-CHANGE with certificates of its own making */
    LIE_HIDE = 1 << 5,       /* VIEW-CHANGE without those that it has */
    LIE_NEW_VIEW = 1 << 6,   /* a proof with parts that do not fit */
    LIE_ROOT = 1 << 7,       /* signs another state */
    LIE_STATE = 1 << 8,      /* hands out another state */
    LIE_GARBAGE = 1 << 9,    /* flips bytes */
    LIE_REPLAY = 1 << 10,    /* says old things again */
    LIE_TIME = 1 << 11,      /* proposes times that are not now */
    LIE_SLOW = 1 << 12,      /* everything comes late */
    LIE_REQUESTS = 1 << 13,  /* signs different requests with the same numbers */
    LIE_STATUS = 1 << 14,    /* says that it is far ahead */
    LIE_KINDS = 15
};

struct net_state {
    uint64_t seq;
    uint64_t chain[BUCKETS], count[BUCKETS];
};
struct net_write {
    uint64_t no;
    bool anew;
    struct buf bytes;
    uint64_t at_ms;
};
struct net_key {
    struct net *net;
    uint32_t id;
};

struct net_node {
    struct pbft *r; /* NULL: down */
    struct net_key key;
    uint32_t lies; /* 0: correct */
    int64_t clock_off_ms;
    struct buf disk;
    struct net_write *writes;
    size_t n_writes;
    struct net_state now, taken, states[STATES_KEPT]; /* taken: being transferred; states: on its disk */
    uint64_t view_seen, entered, proven;              /* proven: the last view that it was shown a NEW-VIEW of */
    bool trace_active;
    uint64_t due; /* something waits for the batch with this number; 0: nothing */
    uint64_t lives;
};

struct net_packet {
    uint32_t from, to, type;
    struct buf bytes;
    uint64_t at_ms, no;
};
struct net_said {
    uint64_t key, what;
};

struct decided {
    bool there;
    uint64_t view;
    struct pbft_digest d;
};

struct net {
    uint32_t n;
    uint64_t seed, now_ms;
    struct prng prng;
    struct net_node nodes[PBFT_MEMBERS_MAX];
    struct pbft_options options;
    struct net_packet *packets;
    size_t n_packets, cap_packets;
    uint64_t packet_no;
    uint32_t loss_ppm, dup_ppm, delay_ms_max, disk_ms_max;
    bool cut[PBFT_MEMBERS_MAX][PBFT_MEMBERS_MAX];
    bool manual;       /* scripts: nothing moves unless told */
    uint32_t pre_vote; /* One bit for each replica that knows that all understand SUSPECT. */
    struct buf *trace;
    uint64_t last_sent, last_len; /* the trace ends with that message: further addressees are added to its line */

    /* Oracles (pbft_oracle.c). */
    uint64_t *ops; /* by index: what was executed there */
    uint64_t n_ops, cap_ops;
    struct decided *canon; /* by sequence number: what was decided there, and the first view that did */
    uint64_t cap_canon;
    struct {
        uint64_t seq;
        struct pbft_digest root;
    } roots[64];
    struct net_said *said;
    size_t n_said, cap_said;
    uint64_t counter[PBFT_MEMBERS_MAX], last_done[PBFT_MEMBERS_MAX];
    uint64_t refused, views, transfers, crashes, checkpoints, proofs;
};

void net_init(struct net *k, uint32_t n, uint32_t interval, uint64_t seed);
void net_fini(struct net *k);
void net_start(struct net *k, uint32_t id, bool lost); /* lost: with an empty disk */
void net_crash(struct net *k, uint32_t id, size_t writes_kept);
/* Enables the pre-vote of a replica, for its later starts too. */
void net_enable_pre_vote(struct net *k, uint32_t id);
void net_pump(struct net *k, uint32_t id); /* ends its turn and does all it wants done */
bool net_propose(struct net *k, uint32_t id, uint64_t *number);
void net_send(struct net *k, uint32_t from, uint32_t to, uint32_t type, slice_t bytes, uint64_t late_ms);
void net_deliver(struct net *k, size_t i);
void net_drop(struct net *k, size_t i);
bool net_write_done(struct net *k, uint32_t id); /* the oldest one */
void net_run(struct net *k, uint64_t ms);
void net_tick(struct net *k, uint32_t id);
const char *net_type(uint32_t type);
void net_print_msg(struct buf *out, uint32_t type, slice_t bytes);
__attribute__((noreturn, format(printf, 2, 3))) void net_fail(const struct net *k, const char *fmt, ...);

/* pbft_liar.c: sends what a liar says instead of bytes. */
void liar_send(struct net *k, uint32_t from, uint32_t to, uint32_t type, slice_t bytes);

/* pbft_oracle.c */
void oracle_applied(struct net *k, uint32_t id, const struct pbft_applied *a);
void oracle_root(struct net *k, uint32_t id, uint64_t seq, const struct pbft_digest *root);
void oracle_sent(struct net *k, uint32_t id, uint32_t type, slice_t bytes);
void oracle_view(struct net *k, uint32_t id);    /* after each message */
void oracle_replica(struct net *k, uint32_t id); /* after each step */

#endif
