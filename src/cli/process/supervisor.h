/* Runs a command for `lock run` or `queue work`, and stops it with all its descendants on request, or if the caller
 * dies (docs/internals/supervisor.md). To stop them is to send SIGTERM, and later SIGKILL. */
#ifndef SYN_CLI_PROCESS_SUPERVISOR_H
#define SYN_CLI_PROCESS_SUPERVISOR_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct supervisor_options {
    /* Executes the command in a new process, in which all signals are blocked. On failure it returns with errno set. */
    void (*execute)(void *arg);
    void *arg;
    bool own_group; /* If false, the command stays in the caller's process group, and so can use its terminal. */
    uint64_t grace_ms;
    /* When the lock or delivery expires, by now_ms(). That cuts short a grace period that began earlier. */
    uint64_t expires_ms;
};

struct supervisor_result {
    int error;    /* an errno if the command could not be executed */
    int status;   /* the command's wait status */
    bool stopped; /* The command did not end by itself or by a forwarded signal. */
    bool escaped; /* Both helper processes were killed, so descendants may still be running. */
};

struct supervisor {
    int fd; /* This becomes readable when supervisor_has_ended should be called. */
    pid_t guard;
    struct supervisor_shared *shared;
};

/* If this is process 1 of a PID namespace, makes it reap orphans, and exit on the signals that end other processes. */
void supervisor_act_as_init(void);

/* Starts the command. Returns 0, after which the caller must call supervisor_finish, or an errno. */
int supervisor_start(struct supervisor *s, const struct supervisor_options *options);

/* Replaces expires_ms. Any thread may call this. */
void supervisor_set_expiry(struct supervisor *s, uint64_t expires_ms);

/* Forwards SIGTERM, SIGTSTP and SIGCONT to all descendants, and any other signal to the command, with its process group
 * if it leads one. */
void supervisor_signal(struct supervisor *s, int number);

/* Begins to stop the command and its descendants. */
void supervisor_stop(struct supervisor *s);

/* Returns true once the lock or message may be given up. Call it when s->fd is readable. The descendants of a command
 * that has exited are left running, unless it was `interrupted` or killed by a signal. */
bool supervisor_has_ended(struct supervisor *s, bool interrupted);

/* Waits for the end of a command that has ended or is being stopped, and frees the supervisor's resources. */
struct supervisor_result supervisor_finish(struct supervisor *s);

#endif
