/* Enforces the concurrency and the rate of a consumer group (docs/internals/queue.md, "Concurrency and rate limits").
 * Its positions in one Raft group share a limiter, which the position at the first of those partitions owns. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_LIMITS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_LIMITS_H

#include "nodes/queue_node/machine/queue_readiness.h"

/* The largest concurrency, rate or burst, and the longest period. Their product fits in 62 bits. */
enum { GROUP_LIMIT_MAX = 1000000000 };
#define RATE_MS_MAX (31u * 24 * 60 * 60 * 1000)

/* The argument of CONTROL_LIMIT. The limits are divided among `shares` Raft groups, and this is number `share`. */
struct limit_change {
    struct group_limits limits;
    uint32_t share, shares;
    bool sets_concurrency, sets_rate; /* A limit that is not set keeps its value. */
};
void limit_change_put(struct buf *out, const struct limit_change *change);
/* Returns false if the change is malformed or out of range. */
bool limit_change_get(struct reader *r, struct limit_change *change);
/* Returns a Raft group's share of a concurrency or burst. */
uint32_t limit_share(const struct limit_change *config, uint32_t whole);

/* While a Raft group has more in flight than its share, all divide `slots` instead of the concurrency. */
struct slot_ceiling {
    uint64_t generation;
    uint32_t slots;
};
#define NO_CEILING UINT32_MAX
void slot_ceiling_put(struct buf *out, struct slot_ceiling ceiling);
/* Returns true if `next` has a later generation, or more slots in the same one. */
bool slot_ceiling_replaces(struct slot_ceiling next, struct slot_ceiling old);

/* The state of a limiter, as it replies to QQ_SLOTS and CONTROL_LIMIT. */
struct slot_report {
    uint64_t in_flight;
    struct slot_ceiling ceiling;
    struct limit_change config;
};
/* Appends QUEUE_DONE and a report, or QUEUE_NO_GROUP if the consumer group has no limiter here. */
void queue_sm_report_slots(const struct queue_sm *sm, uint64_t topic, slice_t group, struct buf *out);
/* Returns false if the reply has no report. */
bool slot_report_get(slice_t reply, struct slot_report *report);
/* Names the consumer groups that have a ceiling, in rotation. Returns false if there is none. */
bool queue_sm_next_ceiling(struct queue_sm *sm, uint64_t *topic, slice_t *group);

/* Returns true if the consumer group has limits. */
bool queue_sm_has_limits(const struct queue_sm *sm, uint64_t topic, slice_t group);

/* Returns true if a waiting claim should not be proposed yet, because others come first. `requested` is the number of
 * messages that earlier claims for its partitions may take. Its partitions are woken when its turn comes. This may put
 * its consumer in line, but changes no replicated state. */
bool queue_sm_must_yield(struct queue_sm *sm, const struct queue_claim *c, uint64_t origin, uint64_t requested);

/* --- For the state machine */

struct limiter;
struct queue_due;

/* Applies CONTROL_LIMIT and replies, unless `argument` is malformed. It creates the missing positions. */
void limits_apply(struct queue_sm *sm, const struct topic *t, slice_t group, slice_t argument);
/* Applies CONTROL_CEILING and replies, unless `argument` is malformed. */
void limits_apply_ceiling(struct queue_sm *sm, const struct topic *t, slice_t group, slice_t argument);

/* Returns the limiter of a consumer group, or NULL. `t` may be NULL. */
struct limiter *limiter_find(const struct queue_sm *sm, const struct topic *t, slice_t group);
/* Returns the number of deliveries that may start now. */
uint32_t limiter_room(const struct queue_sm *sm, const struct limiter *l);
/* Returns true if the consumers of other partitions keep taking all room. The partition is then offered even without
 * room, so that its consumer gets in line instead of always turning to another Raft group. */
bool limiter_is_overdue(const struct limiter *l, const struct partition *p);
/* Sets the fields `limits` and `is_limited`, given the present log time. */
void limiter_describe(const struct queue_sm *sm, const struct limiter *l, uint64_t log_ms, struct queue_readiness *out);

/* These count the messages that enter and leave the state PEND_IN_FLIGHT. */
void limiter_occupy(struct limiter *l);
void limiter_vacate(struct queue_sm *sm, struct limiter *l, uint32_t count);
/* Charges deliveries that have just started to the rate. They must have had room. */
void limiter_charge(struct queue_sm *sm, struct limiter *l, uint32_t count);
/* Returns the room for a claim that is being applied. Without room, its consumer may join the waiting line. */
uint32_t limiter_admit(struct queue_sm *sm, struct limiter *l, const struct queue_claim *c);
/* Takes the consumer out of that line. Its claim had room, and has delivered a message or finished its search. */
void limiter_end_wait(const struct queue_sm *sm, struct limiter *l, const struct queue_claim *c);
/* Fills `order` with one element for each of the claim's partitions, beginning with the one whose last turn is the
 * oldest. The low 32 bits of an element are the partition's place in the claim's list. */
void limiter_order_parts(const struct limiter *l, const struct queue_claim *c, uint64_t *order);
/* Sends a partition to the back of that order. This requires FEATURE_PARTITION_TURNS. */
void limiter_end_turn(struct queue_sm *sm, struct limiter *l, uint32_t partition);

/* These take a deadline of the kind QDUE_LIMITER. The first returns the position that owns the limiter. */
struct position *limiter_owner(const struct queue_due *d);
void limiter_on_timer(struct queue_sm *sm, struct queue_due *d);

/* The next three require pos->limiter, and treat a position that does not own it as having none. */
void limiter_free(struct queue_sm *sm, struct position *pos);
uint64_t limiter_bytes(const struct position *pos);
void limiter_save(const struct position *pos, struct buf *out);
/* Loads a QREC_LIMITER record for `pos`, which may be NULL. Returns false if it is invalid. */
bool limiter_load(struct queue_sm *sm, struct position *pos, struct reader *r);

#endif
