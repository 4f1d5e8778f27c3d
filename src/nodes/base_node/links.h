/* The other nodes as this one knows them, and the links to them (links.c). */
#ifndef SYN_NODES_BASE_NODE_LINKS_H
#define SYN_NODES_BASE_NODE_LINKS_H

#include "communication/messages.h"
#include "communication/peer_codec.h"
#include "communication/peer_keys.h"
#include "nodes/base_node/membership/bootstrap.h"
#include "nodes/base_node/clocks/wall_clock.h"
#include "nodes/node.h"
#include "utils/buf.h"
#include "utils/map.h"

enum { ORIGIN_GONE_MS = 5000 }; /* a node that was not heard of for so long: its clients wait no more */

struct node_peer {
    struct node_member member;
    link_id_t link;              /* 0: none; valid once HELLO came in */
    uint64_t round_trip_us;      /* of its link, as TCP measures it; 0: not known yet */
    struct frame_mac *macs;      /* of what leaves by its link */
    uint8_t key[PEER_KEY_BYTES]; /* the public one by which it proved itself last */
    bool hello_seen;
    uint64_t uuid, incarnation,
        boot_id; /* the newest start of its directory that was heard of, and that process; kept in KNOWN */
    uint64_t log_blocks, log_blocks_persisted,
        log_blocks_sent;        /* of its log, as it said last; as KNOWN has it; of ours, as we said (old_copy.c) */
    uint64_t unneeded_since_ms; /* since when it is no member and in no group of ours; 0: it is needed */
    struct peer_bootstrap bootstrap;
    uint32_t configured_factor; /* REPLICATION_FACTOR that it was started with; 0: it has not said */
    uint32_t services;          /* NODE_TYPE that it was started with; 0: it has not said */
    uint32_t version_max;       /* newest rules that its program knows */
    uint64_t origin;            /* of its requests (waiting ones: | 1) */
    bool fresh;
    char client_host[256];
    uint16_t resp_port, http_port;
    uint64_t heard_ms;
    struct wall_sample wall;
    uint64_t dial_at_ms; /* next attempt; UINT64_MAX: the peer dials us, or an attempt is on its way */
    uint32_t dial_failures;
    bool dialling;
    bool gone_told; /* the groups led here were told that its former instance is gone */
    struct buf out; /* this turn's frame */
    struct frame_builder frame;
    bool frame_open;
    uint32_t frames;       /* in out, the open one too */
    uint64_t numbers_sent; /* of FORWARD and FORWARD_REPLY messages */
};

struct link {
    struct map_node by_id;
    link_id_t id;
    node_id_t peer; /* 0 until HELLO on an accepted link */
    bool accepted;
    bool hello_sent_back;
    bool hello_seen;
    bool authenticated;  /* its HELLO was good but for settings that one of the two can learn (creation_settings.c) */
    bool layout_differs; /* ... and these are not settings: it knows another division of the groups */
    bool first_message_seen;  /* its first message after HELLO is in: cluster_version_receive */
    bool ignored;             /* it comes from an old copy, which was told so */
    bool uses_old_secret;     /* this node proves itself by PEER_SECRET_OLD */
    uint64_t nonce;           /* ours for this link, echoed through the peer's proof */
    struct frame_mac in, out; /* on once the peer has proven who it is, if its program knows them */
    uint64_t opened_ms;
    uint64_t number_seen; /* of the newest FORWARD or FORWARD_REPLY */
    char *cert_names;     /* whom its certificate names, separated by spaces; NULL: it needed none */
};

struct node_peer *node_peer_of(struct node *n, node_id_t id); /* NULL: none has that number, or it is this node's */
const char *node_name_of(const struct node *n, node_id_t id); /* "?" when unknown */
bool peer_linked(const struct node_peer *p);

void links_add_peer(struct node *n, const struct node_member *m);
void links_drop(struct node *n, struct node_peer *p, const char *why); /* closes its link, if there is one */
void links_drop_all(struct node *n, const char *why);
void links_send_now(struct node *n, struct link *l, uint8_t kind,
                    slice_t payload);                            /* at once, over a link that is not accepted */
void links_reject_old_copy(struct node *n, struct node_peer *p); /* who is at the other end runs on one */
void links_start(struct node *n);
/* names: whom its certificate names; NULL: it needed none. */
void links_up(struct node *n, link_id_t id, node_id_t peer, const char *names);
bool links_frame(struct node *n, link_id_t id, slice_t body); /* true: the peer has shown who it is */
void links_partial_frame(struct node *n, link_id_t id); /* bytes of a frame that is not whole yet: its sender lives */
void links_down(struct node *n, link_id_t id);
void links_no_frame(struct node *n, link_id_t id, const char *why); /* its bytes were refused, and it is closed */
void links_dial_failed(struct node *n, node_id_t peer);
void links_timers(struct node *n);
uint64_t links_deadline(const struct node *n);
void links_fini(struct node *n);

/* links_send.c */
void links_send(struct node *n, struct node_peer *p,
                const struct peer_msg *m); /* into this turn's frame; lost when down */
void links_flush(struct node *n);

#endif
