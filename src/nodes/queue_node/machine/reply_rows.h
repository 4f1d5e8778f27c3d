/* The rows of the queue's binary replies. Nodes of different releases exchange them, so a layout never changes.
 *
 * Each layout is declared once, as a list that calls F(type, member) for every field in its order on the wire. The
 * row's encoder, its decoder and the format that validates a peer's reply (queue_reply_format.c) all expand that list.
 * A type is u8, u16, u32, u64, bytes, or repeats: a u32 that counts the items after the row. Decoded slices point into
 * the reply. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_REPLY_ROWS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_REPLY_ROWS_H

#include "nodes/queue_node/log/queue_log.h"
#include "nodes/queue_node/machine/queue_readiness.h"
#include "nodes/queue_node/machine/topics.h"

/* These are the values of F. ROW_PUT appends to a buffer named `out`, and ROW_GET reads from a reader named `r`. */
#define ROW_PUT(type, member) buf_put_##type(out, member);
#define ROW_GET(type, member) member = (__typeof__(member))reader_##type(r);
#define buf_put_repeats buf_put_u32
#define reader_repeats reader_u32

/* Defines the encoder and the decoder of a row. The decoder returns false if the reply ends too early. */
#define ROW_CODEC(put, get, tag, FIELDS)                                                                               \
    static inline void put(struct buf *out, const struct tag *row)                                                     \
    {                                                                                                                  \
        FIELDS(ROW_PUT, row);                                                                                          \
    }                                                                                                                  \
    static inline bool get(struct reader *r, struct tag *row)                                                          \
    {                                                                                                                  \
        FIELDS(ROW_GET, row);                                                                                          \
        return r->ok;                                                                                                  \
    }

/* Most replies begin with a code. If that is QUEUE_DONE or TOPIC_DONE, the number of their rows follows. */
struct reply_head {
    uint8_t code;
    uint32_t count; /* 0 after any other code */
};
static inline struct reply_head reply_head_get(struct reader *r)
{
    uint8_t code = reader_u8(r);
    return (struct reply_head){code, code == QUEUE_DONE ? reader_u32(r) : 0};
}

/* The lists are laid out by hand, because the formatter would indent them like nested calls. */
/* clang-format off */
#define ID_FIELDS(F, id) F(u64, (id).ms) F(u64, (id).seq)

/* QUEUE_OP_PUBLISH has this row for each message. After PUBLISH_FENCED, `offset` is the newest fencing token. */
struct publish_row {
    uint8_t status; /* an enum publish_status */
    uint64_t offset;
    struct stream_id id;
};
#define PUBLISH_ROW(F, p) F(u8, p->status) F(u64, p->offset) ID_FIELDS(F, p->id)
ROW_CODEC(publish_row_put, publish_row_get, publish_row, PUBLISH_ROW)

/* If the first message with a repeated ID is in another partition, the row's `id` has this
 * time, and that partition as its sequence number. Only a stream, which has one partition, can have such an ID. */
#define DUPLICATE_ELSEWHERE_MS UINT64_MAX

/* Returns the partition that has the message, whose publish was sent to `asked` of `partitions`. */
static inline uint32_t publish_row_partition(const struct publish_row *row, uint32_t asked, uint32_t partitions)
{
    return partitions > 1 && row->id.ms == DUPLICATE_ELSEWHERE_MS ? (uint32_t)row->id.seq : asked;
}

/* A struct delivery, for queue_put_delivery() and queue_get_delivery(). Older releases read the first three fields as
 * one or two, which works because the later ones are 0 at their cluster versions. */
#define DELIVERY_ROW(F, d) \
    F(u16, d->receipt.partition) F(u8, d->previous) F(u8, d->decides_outcome) \
    F(u64, d->receipt.generation) F(u64, d->receipt.offset) \
    F(u64, d->receipt.delivery) F(u32, d->deliveries) ID_FIELDS(F, d->id)

/* A NACK_SILENT with this reason gives back a delivery that no client has seen. Those of one claim come in reverse
 * order. Cluster versions before FEATURE_SIZED_CLAIMS ignore the reason. */
#define SETTLE_UNSEEN SLICE_LIT("\0unseen")

/* A struct queue_message, for reply_put_message() and reply_get_message(). */
#define MESSAGE_ROW(F, m) F(u64, m->offset) ID_FIELDS(F, m->id) F(u8, m->flags) F(bytes, m->body)

/* In QQ_DEAD, this row precedes each message. */
#define DEAD_ROW(F, d) F(u32, d->deliveries) F(u64, d->died_wall_ms) F(bytes, d->reason)
ROW_CODEC(dead_row_put, dead_row_get, dead_info, DEAD_ROW)

/* In QQ_INFO, this row precedes the list of the partition's consumer groups. It leaves out info.groups. */
struct partition_row {
    uint32_t number;
    struct partition_info info;
};
#define PARTITION_ROW(F, p) \
    F(u32, p->number) F(u64, p->info.start) F(u64, p->info.end) F(u64, p->info.deleted) F(u64, p->info.bytes) \
    F(u64, p->info.delayed) F(u64, p->info.published) F(u64, p->info.expired) ID_FIELDS(F, p->info.first_id) \
    ID_FIELDS(F, p->info.last_id) F(u64, p->info.entries_added) ID_FIELDS(F, p->info.max_deleted_id)
ROW_CODEC(partition_row_put, partition_row_get, partition_row, PARTITION_ROW)

/* A consumer group's position at a partition, in QQ_INFO. Here `oldest_ms` is an age instead of a log time. */
#define POSITION_ROW(F, g) \
    F(bytes, g->name) F(bytes, g->owner) F(u64, g->generation) F(u64, g->next) F(u64, g->pending) \
    F(u64, g->available) F(u64, g->waiting) F(u64, g->dead) F(u64, g->lag) F(u64, g->delivered) \
    F(u64, g->redelivered) F(u64, g->acked) F(u64, g->dead_lettered) F(u64, g->redriven) F(u64, g->oldest_ms) \
    ID_FIELDS(F, g->last_id) F(u64, g->consumers)
ROW_CODEC(position_row_put, position_row_get, group_info, POSITION_ROW)

/* If QQ_INFO has by_id, this row follows each POSITION_ROW. It also follows each PARTITION_ROW, where it describes a
 * consumer group that has no position. */
#define READINESS_ROW(F, g) \
    F(u64, g->ready) F(u64, g->delayed) F(u64, g->oldest_ready_ms) F(u8, g->is_paused) \
    F(u32, g->limits.concurrency) F(u32, g->limits.rate) F(u32, g->limits.rate_ms) F(u32, g->limits.burst) \
    F(u8, g->is_limited) F(u64, g->pause_remaining_ms) F(u64, g->retrying) F(u64, g->blocked)
ROW_CODEC(readiness_row_put, readiness_row_get, queue_readiness, READINESS_ROW)

/* A message in flight, in QQ_PENDING. */
#define PENDING_ROW(F, p) \
    F(bytes, p->consumer) F(u64, p->offset) ID_FIELDS(F, p->id) F(u64, p->idle_ms) F(u64, p->deliveries) \
    F(u64, p->generation) F(u64, p->delivery)
ROW_CODEC(pending_row_put, pending_row_get, pending_info, PENDING_ROW)

/* A topic in the directory is a TOPIC_ROW, a CONFIG_ROW, and the u32 consensus group of each partition. Log entries and
 * snapshots store these rows too. topics_codec.c has their encoders and decoders. */
#define TOPIC_ROW(F, t) F(u64, t->id) F(u64, t->version) F(bytes, t->name)
#define CONFIG_ROW(F, c) \
    F(repeats, c->partitions) F(u32, c->max_deliver) F(u64, c->visibility_ms) F(u64, c->retention_bytes) \
    F(u64, c->max_age_ms) F(u32, c->backoff_ms) F(u32, c->backoff_ms_max) F(u8, flags)

/* A member's assignment is its u64 generation and a list of these rows. */
struct assignment_row {
    uint32_t partition;
    uint64_t since; /* the generation in which the member received the partition */
};
#define ASSIGNMENT_ROW(F, a) F(u32, a->partition) F(u64, a->since)
ROW_CODEC(assignment_row_put, assignment_row_get, assignment_row, ASSIGNMENT_ROW)

/* The reply to a claim with CLAIM_WATCHES. It begins like that of a claim that has found nothing. */
struct offer_row {
    struct reply_head head;
    struct queue_offer offer;
    bool has_topic; /* Only nodes of release 0.10.0 use it. */
};
#define OFFER_ROW(F, o) \
    F(u8, o->head.code) F(u32, o->head.count) F(u8, o->offer.level) F(u32, o->offer.messages) F(u8, o->has_topic)
ROW_CODEC(offer_row_put, offer_row_get, offer_row, OFFER_ROW)

/* A consumer group in the topic directory, in QQ_GROUPS. */
#define GROUP_ROW(F, g) F(bytes, g->name) F(u64, g->generation) F(u32, g->members) F(u64, g->rebalances)
ROW_CODEC(group_row_put, group_row_get, topic_group_info, GROUP_ROW)

/* In QQ_MEMBERS, this row precedes the list of the member's partitions. Here `heard_ms` is an age. */
#define MEMBER_ROW(F, m) F(bytes, m->consumer) F(u64, m->node) F(u64, m->ttl_ms) F(u64, m->heard_ms)
ROW_CODEC(member_row_put, member_row_get, topic_member_info, MEMBER_ROW)

/* Where an XREAD that the engine has handed back continues in one of its streams. */
struct stream_cursor {
    uint64_t topic; /* 0 if the stream does not exist */
    uint32_t group;
    struct stream_id after;
    bool has_entries; /* false if it is known that no entry follows `after` */
};
#define CURSOR_ROW(F, c) F(u64, c->topic) F(u32, c->group) ID_FIELDS(F, c->after) F(u8, c->has_entries)
ROW_CODEC(stream_cursor_put, stream_cursor_get, stream_cursor, CURSOR_ROW)
/* clang-format on */

#endif
