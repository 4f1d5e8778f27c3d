/* The standby thread, which runs the event loop while the main thread is stuck in a flush of the log
 * (docs/internals/event-loop.md, "Syncing in the loop").
 *
 * The main thread flushes only between two calls of uv_run, so the loop and the node are consistent and unused
 * meanwhile. At any time exactly one of the two threads owns them. */
#ifndef SYN_IO_STANDBY_H
#define SYN_IO_STANDBY_H

#include <stdatomic.h>
#include <stdbool.h>
#include <uv.h>

struct script_memory;
struct shell;

struct standby {
    /* When the main thread left the loop; 0 while it owns the loop, and UINT64_MAX once the standby does. */
    _Atomic uint64_t left_ms;
    uv_thread_t thread;
    uv_sem_t take_over, given_back;
    uv_async_t recall;
    bool recalled; /* The main thread waits for the loop. Only the loop's owner accesses this. */
    bool ending;
    struct script_memory **main_scripts; /* the main thread's Lua state, which moves with the loop */
};

/* These start and join the thread. The main thread calls them while it owns the loop. */
void standby_start(struct shell *s);
void standby_stop(struct shell *s);

/* The main thread calls these before and after work that may hang. In between it must not access the loop, the shell or
 * the node. The second call blocks until the standby, if it has taken over, has finished its iteration of the loop. */
void standby_leave_loop(struct shell *s);
void standby_reclaim_loop(struct shell *s);

/* Lets the standby take over if the main thread has been away for too long. The monitor thread calls it regularly. */
void standby_check(struct shell *s, uint64_t now_ms);

#endif
