/* Runs a command for `lock run` or `queue work`, and stops it with all its descendants on request, or if the caller
 * dies (docs/internals/supervisor.md). To stop them is to send SIGTERM, and later SIGKILL. */
#ifndef SYN_CLI_PROCESS_SUPERVISOR_H
#define SYN_CLI_PROCESS_SUPERVISOR_H

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct supervisor_options {
    /* Executes the command in a new process, in which all signals are blocked. On failure it returns with errno set. */
    void (*execute)(void *arg);
    void *arg;
    bool own_group; /* If false, the command stays in the caller's process group, and so can use its terminal. */
    /* This says who receives the signals of supervisor_signal. With FORWARD_TO_GROUP, all descendants get SIGTERM. */
    enum { FORWARD_NOTHING, FORWARD_TO_COMMAND, FORWARD_TO_GROUP } forward;
    bool outlives_lease; /* A suspended command may resume after expires_ms. */
    uint64_t grace_ms;
    /* When the lock or delivery expires, by now_ms(). That cuts short a grace period that began earlier. */
    uint64_t expires_ms;
    /* If not 0, the command is stopped this long before expires_ms even if the caller hangs. */
    uint64_t stop_lead_ms;
};

struct supervisor_result {
    int error;    /* an errno if the command could not be executed */
    int status;   /* the command's wait status */
    bool stopped; /* The command or its awaited descendants did not end by themselves or by a forwarded signal. */
    bool escaped; /* Both helper processes were killed, so descendants may still be running. */
};

struct supervisor {
    int fd; /* This becomes readable when supervisor_has_ended should be called. */
    int signal_socket;
    pid_t guard;
    struct supervisor_shared *shared;
};

/* Returns true for the catchable signals that suspend a process. */
static inline bool signal_suspends(int number)
{
    return number == SIGTSTP || number == SIGTTIN || number == SIGTTOU;
}

/* Returns true if this process ignores the signal, as it does SIGHUP under nohup. */
static inline bool signal_is_ignored(int number)
{
    struct sigaction action;
    return sigaction(number, NULL, &action) == 0 && action.sa_handler == SIG_IGN;
}

/* Prepares this process, before any other function here is called. If it is process 1 of a PID namespace, it then reaps
 * orphans, and exits on the signals that end other processes. */
void supervisor_init(void);

/* Suspends this process with SIGTSTP, SIGTTIN or SIGTTOU, and with it all its commands and their descendants. Returns
 * when it is resumed, or at once if the kernel discards the signal. This can serve as a signal handler. */
void supervisor_suspend_all(int number);

/* Starts the command. Returns 0, after which the caller must call supervisor_finish, or an errno. */
int supervisor_start(struct supervisor *s, const struct supervisor_options *options);

/* Replaces expires_ms. Any thread may call this. */
void supervisor_set_expiry(struct supervisor *s, uint64_t expires_ms);

/* Forwards a signal that this process has received, unless the command has received it too. */
void supervisor_signal(struct supervisor *s, int number);

/* Returns the signal that has suspended the command, or 0 if it is not suspended. */
int supervisor_suspended_by(const struct supervisor *s);

/* Begins to stop the command and its descendants. */
void supervisor_stop(struct supervisor *s);

/* What happens to the descendants of a command that has exited. If a signal has killed it, they are always stopped. */
enum descendants { DESCENDANTS_AWAIT, DESCENDANTS_LEAVE, DESCENDANTS_STOP };

/* Returns true once the lock or message may be given up. Call it when s->fd is readable. */
bool supervisor_has_ended(struct supervisor *s, enum descendants fate);

/* Returns true once supervisor_has_ended has begun to wait for the descendants of a command that has exited. */
bool supervisor_awaits_descendants(const struct supervisor *s);

/* Waits for the end of a command that has ended or is being stopped, and frees the supervisor's resources. */
struct supervisor_result supervisor_finish(struct supervisor *s);

#endif
