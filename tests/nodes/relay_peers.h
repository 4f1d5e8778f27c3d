/* Plays the gateways and the second member of a single server (one_node.h), so that it relays between them. */
#ifndef SYN_TESTS_NODES_RELAY_PEERS_H
#define SYN_TESTS_NODES_RELAY_PEERS_H

#include "one_node.h"

#include "nodes/base_node/gateways/relay.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

enum { THIS_MEMBER = 1, OTHER_MEMBER = 2 };

/* The fields of ADMIN_RELAY. */
struct relay_message {
    uint8_t type;
    node_id_t gateway, member;
    uint64_t number, carrier_total, carrier_acknowledged, total, acknowledged;
    slice_t bytes;
};

static inline link_id_t link_other_member(struct one_node *o)
{
    links_add_peer(o->node, &(struct node_member){.id = OTHER_MEMBER, .name = "n2"});
    one_peer_link(o, OTHER_MEMBER);
    return o->peer_link;
}

static inline node_id_t id_of_gateway(uint64_t uuid)
{
    return gateway_id(gateway_origin(uuid));
}

static inline struct peer_msg hello_of_gateway(const struct one_node *o, uint64_t uuid)
{
    return (struct peer_msg){.kind = PEER_HELLO,
                             .u.hello = {.version = PEER_WIRE_VERSION,
                                         .cluster_id = o->node->cluster_id,
                                         .node = id_of_gateway(uuid),
                                         .to = THIS_MEMBER,
                                         .uuid = uuid,
                                         .incarnation = CLUSTER_VERSION_NEWEST,
                                         .nonce = 3,
                                         .name = SLICE_LIT("gateway")}};
}

static inline link_id_t link_gateway(struct one_node *o, uint64_t uuid)
{
    struct peer_msg hello = hello_of_gateway(o, uuid);
    one_peer_opens(o);
    one_peer_says(o, &hello);
    one_peer_says(o, &hello);
    syn_assert(gateway_find(o->node, id_of_gateway(uuid)) != NULL);
    return o->peer_link;
}

/* Sends an administrative message on a link, without ending the node's turn. */
static inline void say_notice(struct one_node *o, link_id_t link, uint8_t code, slice_t arguments)
{
    static uint64_t sent;
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, code);
    buf_append_slice(&op, arguments);
    struct peer_forward f = {.kind = FORWARD_ADMIN, .payload = buf_slice(&op), .number = ++sent};
    o->peer_link = link;
    one_peer_says(o, &(struct peer_msg){.kind = PEER_FORWARD, .u.forward = f});
    buf_fini(&op);
}

static inline void say_relay(struct one_node *o, link_id_t link, struct relay_message m)
{
    struct buf op = {0};
    buf_put_u8(&op, m.type);
    buf_put_u32(&op, m.gateway);
    buf_put_u32(&op, m.member);
    buf_put_u64(&op, m.number);
    buf_put_u64(&op, m.carrier_total);
    buf_put_u64(&op, m.carrier_acknowledged);
    buf_put_u64(&op, m.total);
    buf_put_u64(&op, m.acknowledged);
    buf_append_slice(&op, m.bytes);
    say_notice(o, link, ADMIN_RELAY, buf_slice(&op));
    buf_fini(&op);
}

/* Appends the two frames with which a gateway without a secret completes its handshake. */
static inline void put_handshake(struct buf *out, struct peer_msg hello)
{
    for (int i = 0; i < 2; i++) {
        struct frame_builder frame;
        frame_begin(&frame, out);
        frame_add(&frame, &hello);
        frame_end(&frame);
    }
}

#endif
