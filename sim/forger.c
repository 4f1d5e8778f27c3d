/* A node that lies, for protocols whose replicas may: beside what its clients ask for it proposes operations that are
 * not its own to make, and what it says to the others is now and then lost, an old message, or another one than it says
 * to the rest.
 *
 * What others asked for comes again under its name: as it was, with another kind, with changed bytes. No service may
 * take any of it (service.authorize), and the checkers of locks, queues and keys see to it that nothing came of it. It
 * signs with its own key, so the protocol itself has nothing to refuse. */
#include "sim_internal.h"

#include "consensus/protocol.h"

enum { KEPT = 64, PAYLOAD_MAX = 2048, PER_MILLION = 300000, MESSAGES_PER_MILLION = 60000, KINDS = 40 };

static struct protocol forger;
static struct prng dice;
static struct buf heard[KEPT]; /* service byte and operation */
static uint32_t n_heard;
static struct {
    uint32_t type;
    struct buf bytes;
} said[KEPT], lie;
static uint32_t n_said;
static uint64_t forged;

static bool listen(struct replica *r, struct entry *out)
{
    enum { ASKER_BYTES = 13 + 8 }; /* nodes/base_node/groups.h */
    bool there = PBFT.take_committed(r, out);
    if (there && out->type == ENTRY_ASKED && out->payload.len > ASKER_BYTES + 1 && out->payload.len <= PAYLOAD_MAX) {
        struct buf *b = &heard[n_heard++ % KEPT];
        buf_clear(b);
        buf_append(b, out->payload.ptr + ASKER_BYTES, out->payload.len - ASKER_BYTES);
    }
    return there;
}

static void forge(struct replica *r, uint64_t now_ms)
{
    const struct buf *from = &heard[prng_below(&dice, n_heard < KEPT ? n_heard : KEPT)];
    struct buf b = {0};
    uint64_t number;
    buf_put_u64(&b, 0); /* where log time stands elsewhere */
    buf_append_slice(&b, buf_slice(from));
    uint8_t *op = b.ptr + 8;
    switch (prng_below(&dice, 3)) {
    case 0:
        op[1] = (uint8_t)prng_below(&dice, KINDS);
        break;
    case 1:
        op[prng_below(&dice, from->len)] ^= (uint8_t)(1u << prng_below(&dice, 8));
        break;
    default:
        break;
    }
    forged += PBFT.propose(r, ENTRY_NORMAL, buf_slice(&b), now_ms, &number) == PROPOSE_OK;
    buf_fini(&b);
}

static enum propose_result lie_too(struct replica *r, enum entry_type type, slice_t payload, uint64_t now_ms,
                                   uint64_t *number)
{
    if (n_heard > 0 && prng_chance(&dice, PER_MILLION)) {
        forge(r, now_ms);
    }
    return PBFT.propose(r, type, payload, now_ms, number);
}

static void remember(const struct consensus_msg *m)
{
    if (m->data.len <= PAYLOAD_MAX) {
        uint32_t at = n_said++ % KEPT;
        said[at].type = m->type;
        buf_clear(&said[at].bytes);
        buf_append_slice(&said[at].bytes, m->data);
    }
}

/* A byte may be one of a digest: this replica then says one thing to one and another to the rest. */
static bool say(struct replica *r, struct consensus_msg *out)
{
    bool there = PBFT.take_msg(r, out);
    if (there && prng_chance(&dice, MESSAGES_PER_MILLION) && out->data.len > 0) {
        buf_clear(&lie.bytes);
        if (n_said > 0 && prng_chance(&dice, 300000)) {
            uint32_t at = (uint32_t)prng_below(&dice, n_said < KEPT ? n_said : KEPT);
            out->type = said[at].type;
            buf_append_slice(&lie.bytes, buf_slice(&said[at].bytes));
        } else {
            buf_append_slice(&lie.bytes, out->data);
            lie.bytes.ptr[prng_below(&dice, lie.bytes.len)] ^= (uint8_t)(1u << prng_below(&dice, 8));
        }
        out->data = buf_slice(&lie.bytes);
        there = PBFT.msg_invalid(out) == NULL || say(r, out); /* what no link would take is not said at all */
    } else if (there) {
        remember(out);
    }
    return there;
}

const struct protocol *sim_forger(uint64_t seed)
{
    forger = PBFT;
    forger.propose = lie_too;
    forger.take_committed = listen;
    forger.take_msg = say;
    prng_init(&dice, seed);
    for (uint32_t i = 0; i < KEPT; i++) {
        buf_fini(&heard[i]);
        buf_fini(&said[i].bytes);
    }
    n_heard = n_said = 0;
    forged = 0;
    return &forger;
}

uint64_t sim_forged(void)
{
    return forged;
}
