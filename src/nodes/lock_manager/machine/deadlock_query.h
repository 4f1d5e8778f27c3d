/* Who waits for whom in one group, as its leader tells others who look for deadlocks across groups
 * (lock_manager/deadlock_search.c).
 *
 * The answer to LOCK_Q_WAITS is a bulk string: u64 cursor (0: that was all), then for each resource that somebody waits
 * for u8 1 when it is held EXCLUSIVE; u32 n, n times u64 holder; u32 n, n times (u64 origin, u64 seq, u64 owner, u8
 * wait flags), first come first. Owners are hashes of their names, with the key that the query gave. */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_DEADLOCK_QUERY_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_DEADLOCK_QUERY_H

#include "nodes/lock_manager/machine/lock_sm.h"

enum wait_flag {
    WAIT_EXCLUSIVE = 1,
    WAIT_HOLDS = 2,     /* its owner holds the resource, too */
    WAIT_REENTRANT = 4, /* and as much as it asks for: it waits for nobody here */
};

/* One step on a cycle: a request, and what it waits for. */
struct wait_step {
    uint32_t group;
    struct request_id req;
    struct request_id ahead; /* the request that it stands behind; origin 0: it waits for a holder */
    uint64_t holder;         /* hash of that owner's name */
};

/* Is it still so? The answer is a bulk string: empty, or owner, resource and the other owner, each as buf_put_bytes. */
void deadlock_query_for_step(const struct wait_step *s, uint64_t key, struct lock_query *q, struct buf *scratch);

struct lock_sm;
void deadlock_query_waits(const struct lock_sm *sm, const struct lock_query *q, struct buf *reply);
void deadlock_query_step(const struct lock_sm *sm, const struct lock_query *q, struct buf *reply);

#endif
