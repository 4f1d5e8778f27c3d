/* The fields of every message between nodes, once: encoder, decoder and docs/internals/wire.md's table all walk these rows.
 *
 * F(message, member, type, max): max is the greatest number for integers, the greatest length for BYTES. */
#ifndef SYN_COMMUNICATION_PEER_FIELDS_H
#define SYN_COMMUNICATION_PEER_FIELDS_H

#define PEER_FIELDS(F) \
    F(HELLO, u.hello.version, U32, UINT32_MAX) \
    F(HELLO, u.hello.cluster_key, U64, UINT64_MAX) \
    F(HELLO, u.hello.cluster_id, U64, UINT64_MAX) \
    F(HELLO, u.hello.node, U32, UINT32_MAX - 1) \
    F(HELLO, u.hello.to, U32, UINT32_MAX - 1) \
    F(HELLO, u.hello.uuid, U64, UINT64_MAX) \
    F(HELLO, u.hello.incarnation, U64, UINT64_MAX) \
    F(HELLO, u.hello.fresh, U8, 1) \
    F(HELLO, u.hello.name, BYTES, 63) \
    F(HELLO, u.hello.client_host, BYTES, 255) \
    F(HELLO, u.hello.resp_port, U32, 65535) \
    F(HELLO, u.hello.http_port, U32, 65535) \
    F(HELLO, u.hello.mac, BYTES, 128) \
    F(HELLO, u.hello.nonce, U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.type, U32, UINT32_MAX) \
    F(CONSENSUS, u.consensus.group, U32, UINT32_MAX) \
    F(CONSENSUS, u.consensus.from, U32, UINT32_MAX - 1) \
    F(CONSENSUS, u.consensus.to, U32, UINT32_MAX - 1) \
    F(CONSENSUS, u.consensus.numbers[0], U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.numbers[1], U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.numbers[2], U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.numbers[3], U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.numbers[4], U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.numbers[5], U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.numbers[6], U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.numbers[7], U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.numbers[8], U64, UINT64_MAX) \
    F(CONSENSUS, u.consensus.data, BYTES, LIMIT_FRAME_BYTES) \
    F(FORWARD, u.forward.kind, U8, FORWARD_ADMIN) \
    F(FORWARD, u.forward.group, U32, UINT32_MAX) \
    F(FORWARD, u.forward.req, U64, UINT64_MAX) \
    F(FORWARD, u.forward.payload, BYTES, LIMIT_FRAME_BYTES) \
    F(FORWARD, u.forward.number, U64, UINT64_MAX) \
    F(FORWARD_REPLY, u.forward_reply.req, U64, UINT64_MAX) \
    F(FORWARD_REPLY, u.forward_reply.status, U8, FORWARD_SEALED) \
    F(FORWARD_REPLY, u.forward_reply.leader, U32, UINT32_MAX - 1) \
    F(FORWARD_REPLY, u.forward_reply.payload, BYTES, LIMIT_FRAME_BYTES) \
    F(FORWARD_REPLY, u.forward_reply.number, U64, UINT64_MAX) \
    F(PLACEMENT, u.placement.group, U32, UINT32_MAX) \
    F(PLACEMENT, u.placement.leader, U32, UINT32_MAX - 1) \
    F(PLACEMENT, u.placement.term, U64, UINT64_MAX) \
    F(PLACEMENT, u.placement.config, BYTES, 1024) \
    F(QUEUE_CHANGED, u.queue_changed.topic, U64, UINT64_MAX) \
    F(QUEUE_CHANGED, u.queue_changed.group, BYTES, LIMIT_KEY_BYTES) \
    F(QUEUE_CHANGED, u.queue_changed.generation, U64, UINT64_MAX) \
    F(CACHE, u.cache.messages, BYTES, LIMIT_FRAME_BYTES) \
    F(BLOCKS, u.blocks.durable, U64, UINT64_MAX) \
    F(WATCH, u.watch.views, BYTES, 255) \
    F(VIEW, u.view.view, BYTES, 63) \
    F(VIEW, u.view.part, BYTES, LIMIT_HTTP_BODY_BYTES) \
    F(SETTLED, u.settled.group, U32, UINT32_MAX) \
    F(SETTLED, u.settled.index, U64, UINT64_MAX) \
    F(PUBSUB, u.pubsub.payload, BYTES, LIMIT_FRAME_BYTES) \
    F(WAITER, u.waiter.payload, BYTES, LIMIT_FRAME_BYTES)

#endif
