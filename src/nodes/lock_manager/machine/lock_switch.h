/* What becomes of the locks when a standby or a restored cluster takes over (docs/internals/switch.md). */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SWITCH_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_LOCK_SWITCH_H

#include "nodes/lock_manager/machine/lock_sm.h"

struct holder;

/* Ends every wait with the RESP error `error`, as part of the entry at `index`. A waiter's IDEM id stays unused. */
void lock_sm_refuse_waiters(struct lock_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t error,
                            struct lock_out *out);

/* Grants no new lock before the log time `until_ms`, and changes nothing else. No snapshot may be in progress. */
void lock_sm_delay_grants(struct lock_sm *sm, uint64_t until_ms);

/* Returns true if a pause forbids the holder to re-enter or convert its lock. `h` may be NULL. */
bool lock_pause_freezes(const struct lock_sm *sm, const struct holder *h);

struct lock_pause {
    uint64_t from_ms, duration_ms; /* These are in log time. */
    uint64_t token;                /* It exceeds every token that the old cluster may have granted. */
    struct lock_sm *sessions;      /* The machine of group 0, which has the sessions' TTLs. */
};

/* Begins the period without grants in a machine that lacks the old cluster's last entries. Every holder is replaced by
 * a placeholder that lasts for its TTL. The machine must have no waiters, and no snapshot in progress. */
void lock_sm_pause(struct lock_sm *sm, const struct lock_pause *pause);

/* Returns the log time at which the pause is due to end, or 0 if there is none. */
uint64_t lock_sm_paused_until_ms(const struct lock_sm *sm);

/* Ends the pause if it is due, and lets the waiters proceed. It is part of LOCK_OP_DUE. */
void lock_end_pause(struct lock_sm *sm);

#endif
