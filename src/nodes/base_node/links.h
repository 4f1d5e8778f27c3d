/* The node's peers, and its connections (links) to them. Implemented in links.c and peers/. */
#ifndef SYN_NODES_BASE_NODE_LINKS_H
#define SYN_NODES_BASE_NODE_LINKS_H

#include "communication/messages.h"
#include "communication/peer_codec.h"
#include "communication/peer_keys.h"
#include "nodes/base_node/membership/bootstrap.h"
#include "nodes/base_node/membership/keyspace_layout.h"
#include "nodes/base_node/membership/processors.h"
#include "nodes/base_node/clocks/busy.h"
#include "nodes/base_node/clocks/wall_clock.h"
#include "nodes/base_node/peers/link_health.h"
#include "nodes/base_node/peers/master_choice.h"
#include "nodes/base_node/peers/version_exchange.h"
#include "nodes/base_node/recovery/replaced_disk.h"
#include "nodes/node.h"
#include "utils/buf.h"
#include "utils/map.h"
#include "utils/metrics.h"

/* When a disconnected node has been silent for this long, its process is presumed dead, and the waiting requests of its
 * clients are cancelled. */
enum { ORIGIN_GONE_MS = 5000 };

/* The node itself chooses the IDs of the links that pass through another member (gateways/relay.h). */
#define RELAYED_LINK_MIN (UINT64_C(1) << 63)

static inline bool link_is_relayed(link_id_t id)
{
    return id >= RELAYED_LINK_MIN;
}

/* The kinds of reply that share a link's window. */
enum flow_class { FLOW_READS, FLOW_SMALL_MESSAGES, FLOW_LARGE_MESSAGES, FLOW_CLASSES };

/* The flow control of a peer's current link (peers/link_flow.h). */
struct link_flow {
    uint64_t paced, echoed; /* The bytes of all paced replies, and how many of them the peer has taken. */
    /* For each class, `paced` after its last reply, and its bytes since the peer had last taken all its replies. */
    struct {
        uint64_t end, bytes;
    } classes[FLOW_CLASSES];
    uint64_t withheld; /* The position of the peer's last mark, if its echo waits for this node's clients, or 0. */
    uint64_t unmarked; /* The bytes that have been sent since the last mark. */
    uint64_t marked_ms, pinged_ms, reported_ms; /* When the last mark, ping and report of a partial frame left. */
    uint64_t backlog_began_ms, backlog_seen_ms; /* When the latest backlog was first and last noticed. */
    bool awaits_pong;
    bool holds_reads; /* A read waits for the next echo. */
    bool is_late;     /* Since the last mark, a read has been answered that had waited long. */
};

/* One direction of a flow-controlled byte stream. The numbers count bytes from its start. */
struct stream_window {
    uint64_t total, acknowledged;
};

/* What this node knows about another node. It outlives the links to that node. */
struct node_peer {
    struct node_member member;
    link_id_t link;              /* The current link, set once its HELLO is accepted; 0 if there is none. */
    uint64_t round_trip_us;      /* The link's round-trip time as measured by TCP; 0 if not known yet. */
    struct frame_mac *macs;      /* The MAC state for outgoing frames. It is owned by the link. */
    uint8_t key[PEER_KEY_BYTES]; /* The public key with which the peer last authenticated, or all zeros. */
    bool is_admitted;            /* The link may be used, because the peer's release is known to be supported. */
    /* `uuid` identifies the peer's data directory, `incarnation` is the highest number of starts seen for that
     * directory, and `boot_id` is the random ID of the process of that start. They are stored on disk
     * (membership/cluster_meta.h), to detect a peer that restarts on an outdated copy of its directory. */
    uint64_t uuid, incarnation, boot_id;
    /* Under Raft, the same for the directories that the peer has used before, newest first. They are not stored. */
    struct former_disk {
        uint64_t uuid, incarnation;
    } former_disks[4];
    /* Nodes report how many log blocks they have made durable, so that a node that restarts with fewer is noticed
     * (recovery/old_copy.c). These are the peer's count as last reported, the peer's count as stored on this node's
     * disk, and this node's count as last sent to the peer. */
    uint64_t log_blocks, log_blocks_persisted, log_blocks_sent;
    /* Since when the peer has been neither a cluster member nor in the configuration of a group that this node hosts; 0
     * while it is either. */
    uint64_t unneeded_since_ms;
    struct peer_bootstrap bootstrap;
    struct peer_keyspace keyspace;
    uint32_t configured_factor; /* The peer's REPLICATION_FACTOR setting; 0 if not reported yet. */
    uint32_t services;          /* The peer's NODE_TYPE setting, as a set of services; 0 if not reported yet. */
    char zone[NODE_ZONE_BYTES]; /* The peer's NODE_ZONE setting, which may be empty. */
    bool zone_reported;         /* The peer has reported that setting. */
    struct peer_processor processor;
    uint32_t version_max; /* The highest cluster version that the peer's program supports; 0 if not reported yet. */
    /* The peer's last link was refused, because it runs an older release below CLUSTER_VERSION_FLOOR. */
    bool runs_older_release;
    struct version_exchange exchange;
    /* The number that identifies the peer's current process in request IDs. Requests that may wait long carry it with
     * bit 0 set. */
    uint64_t origin;
    /* The peer started with an empty data directory. */
    bool fresh;
    char client_host[256];
    uint16_t resp_port, http_port;
    struct address_settings addresses;
    /* When data last arrived from the peer. */
    uint64_t heard_ms;
    struct busy_peer busy;
    /* The peer's last notice (enum peer_condition), and until when it is valid. */
    uint8_t conditions;
    uint64_t conditions_until_ms;
    struct master_exchange master;
    struct wall_sample wall;
    struct peer_link_health health;
    struct link_flow flow;
    struct peer_disks disks;
    /* When to connect next; UINT64_MAX if no attempt is scheduled, for example because the peer connects to this
     * node. */
    uint64_t dial_at_ms;
    uint32_t dial_failures;
    bool dialling;
    bool gone_told; /* The services have been notified that the peer's last process is gone. */
    struct buf out; /* The frames built for the peer in this turn. */
    struct frame_builder frame;
    bool frame_open;
    bool only_requests;      /* `out` has only forwarded reads and writes, which promise the peer nothing. */
    uint32_t frames;         /* The number of frames in `out`, including the open one. */
    uint64_t numbers_sent;   /* The sequence number of the last FORWARD or FORWARD_REPLY message sent. */
    uint64_t last_broadcast; /* The number of the last of node.broadcasts that the peer was sent. */
};

/* One connection to another node, from the moment it opens. */
struct link {
    struct map_node by_id;
    link_id_t id;
    node_id_t peer; /* On an incoming link, 0 until HELLO arrives. */
    /* The link is incoming: the peer opened it. */
    bool accepted;
    /* One of its ends is a gateway (gateways/gateway_hello.h). */
    bool of_gateway;
    /* This node has answered the peer's HELLO with its own. */
    bool hello_sent_back;
    /* The peer has yet to authenticate itself with its second HELLO. */
    bool awaits_proof;
    bool hello_seen;
    /* The peer is authenticated, but its HELLO was not accepted because the settings that are fixed at a cluster's
     * creation, such as GROUPS, differ. The link only serves to pass them to whichever of the two nodes is empty
     * (membership/creation_settings.c). */
    bool authenticated;
    /* The peer's creation settings differ only in how the groups are divided among the services. */
    bool layout_differs;
    bool keyspace_differs; /* The peer's creation settings differ only in KEYSPACE (membership/keyspace_layout.c). */
    /* The peer runs on an outdated copy of its data directory and has been notified. Its messages are dropped. */
    bool ignored;
    bool uses_old_secret;     /* This node authenticates with PEER_SECRET_OLD on this link. */
    uint64_t nonce;           /* This node's nonce for the link. The peer's authenticator must cover it. */
    struct frame_mac in, out; /* Frame MACs. They are enabled when the peer has authenticated itself. */
    struct frame_mac busy_in; /* The MAC state for incoming BUSY frames. */
    uint64_t opened_ms;
    uint64_t number_seen; /* The sequence number of the newest FORWARD or FORWARD_REPLY received. */
    /* The names in the peer's certificate, separated by spaces; NULL if no certificate was required. Owned by the
     * link. */
    char *cert_names;
    /* For each group and chain, the number of the last write if it was refused, or 0 (routing/write_order.h). The link
     * owns the array, which is NULL before the first refusal. */
    uint64_t *refused_writes;
    struct relay_channel *channel;                /* It replaces the socket of a relayed link. */
    struct stream_window relayed_out, relayed_in; /* The bytes of other links that this one has carried. */
};

/* Returns the peer with this ID, or NULL if the ID is unknown or is this node's own. */
struct node_peer *node_peer_of(struct node *n, node_id_t id);

/* Returns the name of a member, a former member or this node, or "?" if the ID is unknown. */
const char *node_name_of(const struct node *n, node_id_t id);

/* Returns true if the peer has a link and was admitted on it (peers/version_exchange.h). */
bool peer_linked(const struct node_peer *p);

/* Adds member `m` to the peer table, or updates its address. Logs a warning if the table is full. */
void links_add_peer(struct node *n, const struct node_member *m);

/* Closes the peer's link, if it has one, and logs `why`. */
void links_drop(struct node *n, struct node_peer *p, const char *why);

/* Returns the link with this ID, or NULL. */
struct link *link_find(struct node *n, link_id_t id);

/* Closes and frees a link, and logs `why` unless it is NULL. link_refuse_as() also counts the refusal. */
void link_close(struct node *n, struct link *l, const char *why);
void link_refuse_as(struct node *n, struct link *l, enum refused_reason count, const char *why);

/* Makes a link, whose HELLO has been accepted, the current one of the peer. Its previous link is closed. */
void peer_replace_link(struct node *n, struct node_peer *p, struct link *l);

/* Starts to use the link of a member that has reported a supported release. */
void links_admit(struct node *n, struct node_peer *p);

/* Records that the peer's link has ended, and discards its unsent output. */
void links_detach(struct node_peer *p);

/* Returns true if the linked peer has missed so many keepalives that its link should be closed. */
bool links_is_silent(const struct node *n, const struct node_peer *p);

/* Closes all links, including those that have not completed HELLO, and logs `why`. */
void links_drop_all(struct node *n, const char *why);

/* Sends one FORWARD message of the given kind in a frame of its own. This is for links whose HELLO was not accepted, on
 * which links_send cannot be used. */
void links_send_now(struct node *n, struct link *l, uint8_t kind, slice_t payload);

/* Notifies the peer that it runs on an outdated copy of its data directory, and ignores further messages on its link.
 * The peer may have forgotten its votes, so it must first rejoin under a new directory ID. */
void links_reject_old_copy(struct node *n, struct node_peer *p);

/* Adds all members to the peer table when the node starts. */
void links_start(struct node *n);

/* Registers a new link. `peer` is the node that was dialled, or 0 for an incoming link. `names` lists the names in the
 * peer's certificate and is copied; it is NULL if no certificate was required. */
void links_up(struct node *n, link_id_t id, node_id_t peer, const char *names);

/* Registers a link as links_up() does, but does not send its HELLO. */
struct link *link_add(struct node *n, link_id_t id, node_id_t peer, const char *names);

/* Verifies a received frame and handles its messages. Returns true if the link is still open and its HELLO has been
 * accepted. */
bool links_frame(struct node *n, link_id_t id, slice_t body);

/* Records that some bytes of an incomplete frame have arrived, so that a peer that is sending a large frame does not
 * count as silent. */
void links_partial_frame(struct node *n, link_id_t id);

/* Frees a closed link, notifies consensus and the services, and schedules a reconnect if this node dials the peer. */
void links_down(struct node *n, link_id_t id);

/* Handles a link that the driver closed because its bytes were not a valid frame. Counts and logs the refusal. */
void links_no_frame(struct node *n, link_id_t id, const char *why);

/* Schedules another connection attempt, with exponential backoff. */
void links_dial_failed(struct node *n, node_id_t peer);

/* Dials peers, sends keepalives, and closes links that have been silent for too long. */
void links_timers(struct node *n);

/* Returns the monotonic time at which links_timers must run next. */
uint64_t links_deadline(const struct node *n);

/* Frees all links and the peers' output buffers. */
void links_fini(struct node *n);

/* Appends a message to this turn's frame for the peer, which must have a link. The message is lost if the link goes
 * down. */
void links_send(struct node *n, struct node_peer *p, const struct peer_msg *m);

/* Returns the buffer to which whole frames for an open link are appended. It is valid until the next effect. */
struct buf *link_output(struct node *n, link_id_t id);

/* Completes each peer's open frame and hands it to the driver for sending. */
void links_flush(struct node *n);

#endif
