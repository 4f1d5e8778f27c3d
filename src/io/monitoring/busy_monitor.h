/* The monitor thread, which speaks for a node while a long command blocks its event loop
 * (docs/internals/long-commands.md). It sends BUSY frames to the peers, feeds systemd's watchdog and serves PROBE_PORT.
 * It also notices when the main thread waits for a disk that hangs (io/standby.h).
 *
 * It speaks only while the loop's thread consumes processor time, so a stopped or hung process stays silent. */
#ifndef SYN_IO_MONITORING_BUSY_MONITOR_H
#define SYN_IO_MONITORING_BUSY_MONITOR_H

#include "nodes/base_node/clocks/busy.h"

#include <time.h>
#include <uv.h>

struct shell;

struct busy_monitor {
    /* Guards `period`, changes to shell.links, and the output and TLS state of those links. */
    uv_mutex_t mutex;
    struct busy_period period; /* The latest period in which the loop was busy. */
    atomic_bool unreported;    /* The node has yet to learn of `period`. */

    /* The event loop's thread writes these. */
    _Atomic uint64_t working_since_ms; /* When the loop's current iteration began to work; 0 while it waits. */
    _Atomic uint64_t cpu_limit_ms;     /* A loop that uses this much processor time for one entry counts as hung. */
    _Atomic uint64_t published_ms;     /* When `ready` and `serves` were last updated. */
    atomic_bool ready, serves;         /* The results of /readyz and /servez. */
    atomic_bool shares_machine;        /* All members run on this machine. */
    _Atomic clockid_t cpu_clock;       /* That of the thread which runs the loop. */
    _Atomic uint64_t exit_at_ms;       /* When the process exits even if its disk has not finished; 0 for never. */
    uint64_t interval_ms;
    uv_thread_t thread;

    /* The event loop's thread owns these: the start of the current measurement (struct busy_usage), the loop's
     * processor time at that moment, and how long it has worked since. */
    uint64_t usage_since_ms, usage_cpu_ns, usage_working_ms;
    _Atomic uint64_t usage_overslept_ms; /* How late the monitor thread's checks have been in that measurement. */

    /* The monitor thread owns the rest while it runs. */
    uint64_t woke_ms;
    uv_loop_t loop;
    uv_timer_t timer;
    uv_async_t stop;
    uint64_t checked_ms, notified_ms;
    uint64_t iteration_ms;   /* The value of working_since_ms that the fields below refer to. */
    uint64_t busy_ms;        /* How long that iteration has been seen working. */
    uint64_t first_cpu_ns;   /* The loop's processor time when it was first seen working. */
    uint64_t cpu_ns;         /* The loop's processor time at the last check. */
    uint64_t progressed_ms;  /* When that last increased. */
    struct busy_frame entry; /* The entry that was being applied at the last check. */
    uint64_t entry_cpu_ns;   /* The loop's processor time when that entry was first seen. */
};

/* These prepare and release the monitor's own event loop, to which the listener of PROBE_PORT belongs. */
void monitor_init(struct shell *s);
void monitor_fini(struct shell *s);

/* These start and join the thread. They must be called on the thread of the node's event loop. */
void monitor_start(struct shell *s);
void monitor_stop(struct shell *s);

/* Makes the calling thread the one whose processor time shows that the loop is working. */
void monitor_watch_this_thread(struct shell *s);

/* Ends the process with the shell's exit code after `ms`, unless monitor_stop is called first. */
void monitor_exit_after(struct shell *s, uint64_t ms);

/* Records that the event loop stops working, and begins to wait for input or for the log. */
void monitor_begin_wait(struct shell *s);

/* Tells the node for how long it was busy. Call it before a step at `now_ms` if `unreported` is set. */
void monitor_report(struct shell *s, uint64_t now_ms);

/* Publishes the node's readiness if that is due. Call it in each iteration of the event loop. */
void monitor_publish(struct shell *s, uint64_t now_ms);

/* Returns true if the event loop has recently run or been busy. Only the monitor thread may call it. */
bool monitor_is_alive(const struct shell *s);

#endif
