/* Simulates a Byzantine node under PBFT. In addition to its clients' requests, it proposes operations that it has no
 * right to make. It also occasionally drops an outgoing message, replaces it with an old one, or corrupts it for one
 * recipient.
 *
 * The forged operations are copies of those that other nodes committed: unchanged, with another operation kind, or with
 * one bit flipped. They are signed with the node's own key, so PBFT accepts them. The services must reject them
 * (`authorize` in nodes/service.h), and the lock, queue and cache checkers verify that they had no effect.
 *
 * A forgery never carries the node's own origin. That would make it a valid request, which any client of the node could
 * send, and the checkers would report its effect because no simulated client asked for it. */
#include "sim_internal.h"

#include "consensus/protocol.h"
#include "nodes/base_node/groups.h"
#include "nodes/state_machine/request_origin.h"

enum { HISTORY = 64, PAYLOAD_MAX = 2048, FORGERIES_PER_MILLION = 300000, MESSAGES_PER_MILLION = 60000, KINDS = 40 };

static struct protocol forger;
static struct prng rng;
static node_id_t self;
/* The byte of this node's origins that holds its slot, without the lowest bit. It is 0 until the node has committed a
 * request. */
static uint8_t own_slot_byte;
static struct buf seen_ops[HISTORY]; /* Each holds a service byte and an operation. */
static uint32_t n_seen_ops;
static struct {
    uint32_t type;
    struct buf bytes;
} sent[HISTORY], forged_msg;
static uint32_t n_sent;
static uint64_t forged;

static struct replica *create(const struct consensus_options *o, const struct consensus_recovered *r, uint64_t now_ms)
{
    self = o->self;
    return PBFT.create(o, r, now_ms);
}

static bool record_committed(struct replica *r, struct entry *out)
{
    /* The prefix of an ENTRY_REQUEST: 13 bytes that identify the request, its Unix time, and its log time
     * (nodes/base_node/groups.h). */
    enum { REQUESTER_BYTES = 13 + 8 + ENTRY_TIME_BYTES };
    bool has_output = PBFT.take_committed(r, out);
    if (!has_output || out->type != ENTRY_REQUEST || out->payload.len <= REQUESTER_BYTES + 1) {
        return has_output;
    }
    struct reader prefix = reader_of(out->payload);
    if (reader_u32(&prefix) == self) {
        own_slot_byte = (uint8_t)(origin_make(reader_u8(&prefix), 0) >> 32);
    } else if (out->payload.len <= PAYLOAD_MAX) {
        struct buf *b = &seen_ops[n_seen_ops++ % HISTORY];
        buf_clear(b);
        buf_append(b, out->payload.ptr + REQUESTER_BYTES, out->payload.len - REQUESTER_BYTES);
    }
    return has_output;
}

/* Flips a random bit, unless that could turn another node's origin into this node's. */
static void flip_bit(uint8_t *byte)
{
    uint8_t flipped = *byte ^ (uint8_t)(1u << prng_below(&rng, 8));
    if (own_slot_byte != 0 && (flipped & ~1u) != own_slot_byte) {
        *byte = flipped;
    }
}

static void forge(struct replica *r, uint64_t now_ms)
{
    const struct buf *from = &seen_ops[prng_below(&rng, n_seen_ops < HISTORY ? n_seen_ops : HISTORY)];
    struct buf b = {0};
    uint64_t number;
    buf_put_u64(&b, 0); /* The timestamp that starts every proposal. PBFT discards it. */
    buf_append_slice(&b, buf_slice(from));
    uint8_t *op = b.ptr + 8;
    switch (prng_below(&rng, 3)) {
    case 0:
        op[1] = (uint8_t)prng_below(&rng, KINDS);
        break;
    case 1:
        flip_bit(&op[prng_below(&rng, from->len)]);
        break;
    default:
        break;
    }
    forged += PBFT.propose(r, ENTRY_NORMAL, buf_slice(&b), now_ms, &number) == PROPOSE_OK;
    buf_fini(&b);
}

static enum propose_result propose_and_forge(struct replica *r, enum entry_type type, slice_t payload, uint64_t now_ms,
                                             uint64_t *number)
{
    if (n_seen_ops > 0 && prng_chance(&rng, FORGERIES_PER_MILLION)) {
        forge(r, now_ms);
    }
    return PBFT.propose(r, type, payload, now_ms, number);
}

static void remember(const struct consensus_msg *m)
{
    if (m->data.len <= PAYLOAD_MAX) {
        uint32_t at = n_sent++ % HISTORY;
        sent[at].type = m->type;
        buf_clear(&sent[at].bytes);
        buf_append_slice(&sent[at].bytes, m->data);
    }
}

/* Takes the next outgoing message, and sometimes replaces it with an old one or flips one of its bits. If the bit is in
 * a digest, the replica equivocates: one peer receives a different digest than the others. */
static bool take_corrupted_msg(struct replica *r, struct consensus_msg *out)
{
    bool has_output = PBFT.take_msg(r, out);
    if (has_output && prng_chance(&rng, MESSAGES_PER_MILLION) && out->data.len > 0) {
        buf_clear(&forged_msg.bytes);
        if (n_sent > 0 && prng_chance(&rng, 300000)) {
            uint32_t at = (uint32_t)prng_below(&rng, n_sent < HISTORY ? n_sent : HISTORY);
            out->type = sent[at].type;
            buf_append_slice(&forged_msg.bytes, buf_slice(&sent[at].bytes));
        } else {
            buf_append_slice(&forged_msg.bytes, out->data);
            uint8_t bit = (uint8_t)(1u << prng_below(&rng, 8));
            forged_msg.bytes.ptr[prng_below(&rng, forged_msg.bytes.len)] ^= bit;
        }
        out->data = buf_slice(&forged_msg.bytes);
        /* A message that the corruption makes malformed is dropped, because the receiving link would refuse it. */
        has_output = PBFT.msg_invalid(out) == NULL || take_corrupted_msg(r, out);
    } else if (has_output) {
        remember(out);
    }
    return has_output;
}

const struct protocol *sim_byzantine_protocol(uint64_t seed)
{
    own_slot_byte = 0;
    forger = PBFT;
    forger.create = create;
    forger.propose = propose_and_forge;
    forger.take_committed = record_committed;
    forger.take_msg = take_corrupted_msg;
    prng_init(&rng, seed);
    for (uint32_t i = 0; i < HISTORY; i++) {
        buf_fini(&seen_ops[i]);
        buf_fini(&sent[i].bytes);
    }
    n_seen_ops = n_sent = 0;
    forged = 0;
    return &forger;
}

uint64_t sim_forged(void)
{
    return forged;
}
