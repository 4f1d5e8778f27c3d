/* Every message between nodes, declared once (docs/internals/wire.md has the same table).
 *
 * A frame is u32 length, u32 crc32c of the body, then the body: a msgpack array of messages; each message is a msgpack
 * array [kind, fields...] in the order of its struct. One frame per peer and loop turn. Unknown kinds, missing or extra
 * fields, wrong types and trailing bytes refuse the whole frame (I34-I37, I39). */
#ifndef SYN_COMMUNICATION_MESSAGES_H
#define SYN_COMMUNICATION_MESSAGES_H

#include "consensus/consensus.h"
#include "utils/buf.h"

enum { PEER_WIRE_VERSION = 1, PEER_FRAME_HEADER_BYTES = 8 };

enum peer_kind {
    PEER_HELLO = 1,      /* first on every link, in both directions */
    PEER_CONSENSUS,      /* a consensus_msg of a group */
    PEER_FORWARD,        /* a command or query for a group that the sender believes the receiver leads */
    PEER_FORWARD_REPLY,
    PEER_PLACEMENT = 6,  /* the replica set and leader of a group, as its leader knows them; kind 5 is retired */
    PEER_QUEUE_CHANGED,  /* a consumer group has a new assignment: the receiver's members of it join anew */
    PEER_CACHE,          /* messages between lines and homes (docs/internals/cache.md) */
    PEER_BLOCKS,         /* how far the sender's log is durable */
    PEER_WATCH,          /* somebody watches the cluster at the sender: tell your part */
    PEER_VIEW,           /* the sender's part of what is watched (docs/internals/console.md) */
    PEER_SETTLED,        /* a group's settled index as the sender knows it */
    PEER_PUBSUB,         /* published messages and counts of subscribers (docs/internals/pubsub.md) */
    PEER_WAITER,         /* PBFT: a blocking pop has begun or ended (docs/internals/blocking.md) */
    PEER_KIND_MAX
};

struct peer_hello {
    uint32_t version;      /* PEER_WIRE_VERSION */
    uint64_t cluster_key;  /* must be equal: GROUPS, CONSENSUS_TYPE and the settings of the ring (H2) */
    uint64_t cluster_id;   /* made when the cluster was; 0: not known yet. Different ones are different clusters (H1) */
    node_id_t node;
    node_id_t to;          /* whom the sender means to talk to */
    uint64_t uuid;         /* of the data directory: a changed one is a node that lost its disk (P8) */
    uint64_t incarnation;  /* starts of that directory: an older one is a stale process */
    uint8_t fresh;         /* 1: its data directory remembered nothing when it started */
    slice_t name;
    slice_t client_host;   /* where its RESP and HTTP doors listen, for CLUSTER.NODES */
    uint32_t resp_port;
    uint32_t http_port;
    slice_t mac;           /* who sends it proves who it is (peer_auth.h); empty without PEER_SECRET and PEER_KEYS */
    uint64_t nonce;        /* even: the sender has keys or a secret */
};

enum forward_kind { FORWARD_WRITE = 1, FORWARD_READ = 2, FORWARD_ADMIN = 3 };
enum forward_status {
    FORWARD_OK = 0,        /* never sent: the leader has taken the write, and replies later */
    FORWARD_NOT_LEADER = 1, FORWARD_BUSY = 2, FORWARD_NEED_ATTACH = 3, FORWARD_NOT_READY = 4, FORWARD_FULL = 5,
    FORWARD_RESULT = 6,    /* payload: the service's result */
    FORWARD_REFUSED = 7,   /* payload: a RESP error */
    /* These carry a long reply (nodes/base_node/routing/reply_transfer.c). */
    FORWARD_OFFER = 8, FORWARD_PULL = 9, FORWARD_PIECE = 10,
    FORWARD_WAITING = 11,  /* The request has its place among those that wait, and its reply follows. */
    FORWARD_SEALED = 12,   /* The group is sealed for a switch, and has not taken the write. */
};

struct peer_forward {
    uint8_t kind;          /* enum forward_kind */
    uint32_t group;
    uint64_t req;          /* sender's request number; echoed */
    slice_t payload;       /* service byte and operation, or query */
    uint64_t number;       /* ascending on a link, over FORWARD and FORWARD_REPLY: what is not is a copy, and dropped */
};

struct peer_forward_reply {
    uint64_t req;
    uint8_t status;        /* enum forward_status */
    node_id_t leader;      /* NOT_LEADER: who is, 0 when unknown */
    slice_t payload;       /* see enum forward_status */
    uint64_t number;       /* as in peer_forward */
};

struct peer_placement {
    uint32_t group;
    node_id_t leader;
    uint64_t term;
    slice_t config;        /* consensus_config_encode */
};

struct peer_queue_changed {
    uint64_t topic;
    slice_t group;
    uint64_t generation;
};

struct peer_cache {
    slice_t messages;      /* one after the other (nodes/cache_node/coherence/cache_msg.h) */
};

struct peer_blocks {
    uint64_t durable;      /* blocks of its log, of all that were ever written there */
};

struct peer_watch {
    slice_t views;         /* their names, with commas between them; unknown ones are left out */
};

struct peer_view {
    slice_t view;          /* its name */
    slice_t part;          /* a JSON object */
};

struct peer_settled {
    uint32_t group;
    uint64_t index;
};

struct peer_waiter {
    slice_t payload;
};

struct peer_pubsub {
    slice_t payload;
};

struct peer_msg {
    enum peer_kind kind;
    union {
        struct peer_hello hello;
        struct consensus_msg consensus;
        struct peer_forward forward;
        struct peer_forward_reply forward_reply;
        struct peer_placement placement;
        struct peer_queue_changed queue_changed;
        struct peer_cache cache;
        struct peer_blocks blocks;
        struct peer_watch watch;
        struct peer_view view;
        struct peer_settled settled;
        struct peer_pubsub pubsub;
        struct peer_waiter waiter;
    } u;
};

#endif
