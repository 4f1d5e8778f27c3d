/* The queries with which a node collects a group's wait-for graph, in order to find deadlocks that span groups
 * (lock_manager/deadlock_search.c).
 *
 * The reply to LOCK_Q_WAITS is a bulk string. It begins with the u64 cursor of the next page, or 0 on the last page.
 * Each resource that has waiters follows as:
 * - u8 enum resource_flag bits;
 * - u32 n, then n holders: u64 owner, and with HOLDERS_HAVE_SESSIONS a u64 hash of the owner and its session;
 * - u32 n, then n waiters in queue order: u64 origin and u64 seq (the request's ID), u64 owner, u8 enum wait_flag bits.
 *
 * An owner is given as the hash of its name, keyed with the query's `token`. A request that waits for another
 * session of its own owner is also written as a resource of its own, with hashes that include the two sessions. */
#ifndef SYN_NODES_LOCK_MANAGER_MACHINE_DEADLOCK_QUERY_H
#define SYN_NODES_LOCK_MANAGER_MACHINE_DEADLOCK_QUERY_H

#include "nodes/lock_manager/machine/lock_sm.h"

enum resource_flag { HELD_EXCLUSIVE = 1, HOLDERS_HAVE_SESSIONS = 2 };

/* Describes a waiter at one resource. */
enum wait_flag {
    /* The waiter requests EXCLUSIVE mode. */
    WAIT_EXCLUSIVE = 1,
    /* The waiter's owner already holds the resource. */
    WAIT_HOLDS = 2,
    /* The owner holds the resource in the requested mode or a stronger one, so the waiter has no edges here. */
    WAIT_REENTRANT = 4,
    /* The waiter waits for another session of its owner, so the owner as a whole has no edge to it. */
    WAIT_BARRED = 8,
};

/* One step of a deadlock cycle: a waiting request, and the request or holder that blocks it. */
struct wait_step {
    uint32_t group;
    struct request_id req;
    struct request_id ahead; /* the request directly ahead in the queue; all zero if a holder blocks it */
    uint64_t holder;         /* the hash of the blocking holder's owner name */
};

/* Builds in *q the LOCK_Q_WAIT_STEP query, which checks that step `s` still exists. `key` is the key with which the
 * step's owner was hashed. q->match points into `scratch`. */
void deadlock_query_for_step(const struct wait_step *s, uint64_t key, struct lock_query *q, struct buf *scratch);

struct lock_sm;
/* Executes LOCK_Q_WAITS: appends the page that begins at q->cursor to `reply`, in the format described above. */
void deadlock_query_waits(const struct lock_sm *sm, const struct lock_query *q, struct buf *reply);
/* Executes LOCK_Q_WAIT_STEP and appends a bulk string to `reply`. It is empty if the step no longer exists. Otherwise
 * it holds the names of the waiting owner, the resource and the blocking owner, each written by buf_put_bytes(). */
void deadlock_query_step(const struct lock_sm *sm, const struct lock_query *q, struct buf *reply);

#endif
