/* The horizon of an entry that processes deadlines (docs/internals/long-commands.md, "Grace periods").
 *
 * A deadline is "renewable" if a client must act to keep it from passing, as with the TTL of a lock. Such a deadline
 * expires only if it is not after the entry's horizon. All others are "fixed", and follow the entry's log time. */
#ifndef SYN_NODES_STATE_MACHINE_HORIZON_H
#define SYN_NODES_STATE_MACHINE_HORIZON_H

#include "utils/buf.h"

enum deadline_class { DEADLINE_FIXED, DEADLINE_RENEWABLE, DEADLINE_CLASSES };

/* Consumes and returns the horizon if it is all that remains of an operation, and the cluster version supports it.
 * The result is never later than the entry's log time `time_ms`, which is also the default. */
static inline uint64_t horizon_read(struct reader *r, bool is_supported, uint64_t time_ms)
{
    uint64_t horizon_ms = is_supported && reader_left(r) == sizeof(uint64_t) ? reader_u64(r) : time_ms;
    return horizon_ms < time_ms ? horizon_ms : time_ms;
}

#endif
