/* The lies of an unwell node under PBFT. The node also keeps all replicas busy with its own scripts, which makes the
 * lies plausible: the others have real pauses that could excuse a busy peer or an old batch. */
#include "unwell/probes.h"
#include "unwell/unwell.h"

#include "consensus/protocol.h"

enum lie { FALSE_BUSY, LATE_TIMESTAMPS, IGNORES_REQUESTS, FORGERIES };
enum { PERIOD_MS = 25, SAVED_MS = 3000, SPENDING_MS_PER_PERIOD = 400 };
enum { WIRE_TYPE_RUN = 1 }; /* The type that the wire format gives to a message with requests. */

/* A protocol's functions receive no context of the simulator, so the lies are switched on in its table. */
static struct protocol protocol;
static const struct protocol *forger;
static const struct sim *lying_run;

const struct protocol *liar_protocol(uint64_t seed)
{
    forger = sim_byzantine_protocol(seed);
    protocol = PBFT;
    protocol.create = forger->create;
    return &protocol;
}

static bool step_without_requests(struct replica *r, const struct consensus_msg *msg, bool short_of_memory,
                                  uint64_t now_ms)
{
    return msg->type == WIRE_TYPE_RUN || PBFT.step(r, msg, short_of_memory, now_ms);
}

/* The lie is applied to the protocol's clock, because the node would correct a wrong wall clock. */
static void set_false_clock(struct replica *r, uint64_t wall_ms)
{
    PBFT.set_wall_clock(r, wall_ms - (lying_run->healed ? 0 : (uint64_t)lying_run->unwell->saved_ms));
}

/* Holds the clock back while the replicas are busy, and releases the saved time when a distant deadline has been set.
 */
static void save_up_time(struct sim *s, struct unwell *u)
{
    lying_run = s;
    protocol.set_wall_clock = set_false_clock;
    if (u->spends_time) {
        u->saved_ms -= SPENDING_MS_PER_PERIOD;
        u->spends_time = u->saved_ms > 0;
    } else {
        u->saved_ms += u->node->long_step.running ? PERIOD_MS : 0;
        u->spends_time = u->saved_ms >= SAVED_MS && probes_wait_until(s, s->now_us + SAVED_MS * 1000);
    }
}

uint64_t liar_act(struct sim *s, struct unwell *u)
{
    uint64_t elapsed_ms = (s->now_us - u->onset_us) / 1000;
    switch ((enum lie)u->variant) {
    case FALSE_BUSY:
        break;
    case LATE_TIMESTAMPS:
        save_up_time(s, u);
        break;
    case IGNORES_REQUESTS:
        protocol.step = step_without_requests;
        break;
    case FORGERIES:
        protocol = *forger;
        break;
    }
    /* The frames claim either one endless command, or a new one every second. */
    if (u->node->up && (u->variant == FALSE_BUSY || u->variant == IGNORES_REQUESTS || u->strength % 3 != 0)) {
        net_send_busy(s, u->node, u->strength % 2 == 0 ? elapsed_ms : elapsed_ms % 1000);
    }
    return PERIOD_MS * 1000;
}
