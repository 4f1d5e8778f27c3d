/* The caller forks a guard, which forks the supervisor, which forks the command. Both helpers are subreapers, so no
 * descendant can leave their tree, and each stops the command if the other is killed. They must not use malloc or
 * stdio streams, because the caller has threads. */
#include "cli/process/supervisor.h"

#include "cli/process/descendants.h"
#include "cli/resp_client.h"
#include "utils/assert.h"

#include <errno.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { TICK_MS = 100, SUSPEND_DELAY_MS = 500, LEAD_MS_MAX = 1000, KILL_PAUSE_MS_MIN = 10, KILL_PAUSE_MS_MAX = 1000 };

/* A message is one byte: one of these on the main socket, and the number of a signal on the signal socket. */
enum { MESSAGE_STOP = 1, MESSAGE_DETACH, MESSAGE_EXITED };

/* When the caller suspended itself, or 0 while it runs. The caller shares this with all its helpers. */
static _Atomic uint64_t *suspended_since_ms;

/* The memory that the caller and both helpers share. */
struct supervisor_shared {
    _Atomic uint64_t expires_ms;
    uint64_t stopping_since_ms; /* 0 until the command is being stopped */
    uint64_t kill_again_ms;     /* when SIGKILL is repeated */
    uint64_t frozen_for;        /* the *suspended_since_ms for which the descendants got SIGSTOP, or 0 */
    _Atomic int suspended_by;   /* the signal that has suspended the command, or 0 */
    _Atomic pid_t command;      /* 0 once it has been reaped */
    pid_t target;               /* the command or its process group in the form of kill(2), or 0 once that is gone */
    bool sent_term;
    _Atomic bool awaits_descendants; /* The command has exited, and its descendants continue its work. */
    struct supervisor_result result;
};

struct helper {
    const struct supervisor_options *options;
    struct supervisor_shared *shared;
    pid_t caller, guard;
    int socket, signal_socket;
};

static void send_message(int socket, int message)
{
    send(socket, &(uint8_t){(uint8_t)message}, 1, MSG_NOSIGNAL | MSG_DONTWAIT);
}

/* Returns 0 if the other side has gone. */
static int receive_message(int socket)
{
    uint8_t message;
    return TEMP_FAILURE_RETRY(read(socket, &message, 1)) == 1 ? message : 0;
}

static sigset_t set_of(int number)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, number);
    return set;
}

/* --- The helper processes */

static void terminate(struct supervisor_shared *s)
{
    s->sent_term = true;
    descendants_signal(s->target, 0, SIGTERM);
}

/* If `for_group` is true, the signal was sent to the caller's process group. */
static void forward(const struct helper *h, int number, bool for_group)
{
    struct supervisor_shared *s = h->shared;
    if (s->command == 0) {
        return;
    }
    bool has_left_group = !h->options->own_group && getpgid(s->command) == s->command;
    if (h->options->forward == FORWARD_TO_GROUP && number == SIGTERM) {
        terminate(s);
    } else if (has_left_group && (for_group || number == SIGCONT)) {
        /* The new group is orphaned, so the kernel would discard the other signals that suspend. */
        kill(-s->command, signal_suspends(number) ? SIGSTOP : number);
    } else if (h->options->forward == FORWARD_TO_COMMAND) {
        kill(s->command, number);
    } else {
        descendants_signal(s->target, getpgid(s->command), number);
    }
}

static void begin_stop(struct supervisor_shared *s)
{
    if (s->stopping_since_ms != 0) {
        return;
    }
    s->stopping_since_ms = now_ms();
    s->result.stopped = s->command != 0 || s->awaits_descendants;
    if (!s->sent_term) { /* Many programs take a second SIGTERM as a request to skip their cleanup. */
        terminate(s);
    }
    /* A suspended process needs SIGCONT to handle the signal, but must not resume its work after the lease. */
    if (now_ms() < s->expires_ms) {
        descendants_signal(s->target, 0, SIGCONT);
    }
}

/* Reaps the children that have ended. Returns true if any descendant is left. */
static bool reap(const struct helper *h)
{
    struct supervisor_shared *s = h->shared;
    int status;
    pid_t pid, command = s->command;
    while ((pid = waitpid(-1, &status, WNOHANG | WUNTRACED | WCONTINUED | __WALL)) > 0) {
        if (pid != s->command) {
            continue;
        }
        s->suspended_by = WIFSTOPPED(status) ? WSTOPSIG(status) : 0;
        if (WIFEXITED(status) || WIFSIGNALED(status)) {
            s->result.status = status;
            s->command = 0;
        }
    }
    if (s->command != command && pid == 0) { /* Without descendants, this process exits instead. */
        send_message(h->socket, MESSAGE_EXITED);
    }
    if (s->command == 0 && kill(s->target, 0) != 0) {
        s->target = 0;
    }
    return pid == 0;
}

/* Returns `since_ms + delay_ms`, or a time shortly before the lease expires if that comes first. */
static uint64_t within_lease(const struct supervisor_shared *s, uint64_t since_ms, uint64_t delay_ms)
{
    uint64_t expires_ms = s->expires_ms;
    if (expires_ms <= since_ms) {
        return since_ms + delay_ms;
    }
    /* Signalling takes time on a busy machine, so it begins early. */
    return MIN(since_ms + delay_ms, expires_ms - MIN((expires_ms - since_ms) / 4, LEAD_MS_MAX));
}

static bool may_resume(const struct helper *h)
{
    return now_ms() < h->shared->expires_ms || h->options->outlives_lease;
}

/* Resumes the descendants if they were suspended with the caller, and that runs again. */
static void resume_with_caller(const struct helper *h)
{
    if (*suspended_since_ms == 0 && h->shared->frozen_for != 0 && may_resume(h)) {
        h->shared->frozen_for = 0;
        descendants_signal(h->shared->target, 0, SIGCONT);
    }
}

/* Stops the command if its lease is about to expire. Returns the time at which to call it again at the latest. */
static uint64_t watch_lease(const struct helper *h)
{
    uint64_t expires_ms = h->shared->expires_ms, lead_ms = h->options->stop_lead_ms;
    if (lead_ms != 0 && now_ms() + lead_ms >= expires_ms) {
        begin_stop(h->shared);
    }
    return lead_ms != 0 ? expires_ms - MIN(lead_ms, expires_ms) : UINT64_MAX;
}

/* Keeps the descendants suspended while the caller is. Returns the time at which to call it again at the latest. */
static uint64_t follow_caller(const struct helper *h)
{
    struct supervisor_shared *s = h->shared;
    uint64_t since_ms = *suspended_since_ms, freeze_ms = within_lease(s, since_ms, SUSPEND_DELAY_MS);
    if (since_ms == 0) {
        resume_with_caller(h);
        return watch_lease(h);
    }
    if (now_ms() < freeze_ms) {
        return freeze_ms;
    }
    if (s->frozen_for != since_ms || (s->command != 0 && s->suspended_by == 0)) {
        s->frozen_for = since_ms;
        descendants_signal(s->target, 0, SIGSTOP);
        descendants_signal(s->target, 0, SIGSTOP); /* This finds the processes that started during the first search. */
    } else if (!may_resume(h) && !s->sent_term) {
        terminate(s);
    }
    return UINT64_MAX;
}

/* Kills the descendants when that is due. Returns the time at which to call it again. */
static uint64_t enforce_stop(const struct helper *h)
{
    struct supervisor_shared *s = h->shared;
    uint64_t now = now_ms(), kill_ms = within_lease(s, s->stopping_since_ms, h->options->grace_ms);
    if (now >= MAX(kill_ms, s->kill_again_ms)) {
        descendants_signal(s->target, 0, SIGKILL);
        s->kill_again_ms = now + MIN(now - kill_ms + KILL_PAUSE_MS_MIN, KILL_PAUSE_MS_MAX);
    }
    return MAX(kill_ms, s->kill_again_ms);
}

/* Runs until no descendant is left, or the caller lets them go. */
static _Noreturn void supervise(const struct helper *h)
{
    struct supervisor_shared *s = h->shared;
    sigset_t all;
    sigfillset(&all);
    int signals = signalfd(-1, &all, SFD_NONBLOCK);
    struct pollfd fds[] = {{h->socket, POLLIN, 0}, {signals, POLLIN, 0}};
    for (;;) {
        for (struct signalfd_siginfo info; read(signals, &info, sizeof info) > 0;) {
            if (info.ssi_code == SI_QUEUE && (pid_t)info.ssi_pid == h->guard) {
                resume_with_caller(h); /* Its SIGCONT must not undo a suspension that was requested later. */
                forward(h, abs(info.ssi_int), info.ssi_int < 0);
            } else if (info.ssi_code == SI_USER && s->command != 0 && (pid_t)info.ssi_pid == s->command &&
                       fds[0].fd >= 0) {
                kill(h->caller, (int)info.ssi_signo); /* A script that signals $PPID means the caller. */
            }
        }
        if (!reap(h)) {
            break;
        }
        if (getppid() != h->guard) {
            begin_stop(s);
        }
        uint64_t next_ms = s->stopping_since_ms != 0 ? enforce_stop(h) : follow_caller(h), now = now_ms();
        if (poll(fds, 2, next_ms > now ? (int)MIN(next_ms - now, TICK_MS) : 0) <= 0 || fds[0].revents == 0) {
            continue;
        }
        int message = receive_message(h->socket);
        if (message == MESSAGE_DETACH && s->stopping_since_ms == 0 && WIFEXITED(s->result.status)) {
            break;
        }
        begin_stop(s);
        fds[0].fd = message != 0 ? h->socket : -1;
    }
    s->result.escaped = false;
    if (getppid() == h->guard) {
        kill(h->guard, SIGCONT); /* A suspended guard would keep the caller waiting. */
    }
    _exit(0);
}

/* Closes all descriptors but the sockets, so that a helper keeps no pipe or connection open. */
static void close_others(const struct helper *h)
{
    int last = MAX(h->socket, h->signal_socket);
    long end = syscall(SYS_close_range, last + 1, ~0U, 0) == 0 ? last : MIN(sysconf(_SC_OPEN_MAX), UINT16_MAX);
    for (int fd = 0; fd < end; fd++) {
        if (fd != h->socket && fd != h->signal_socket) {
            close(fd);
        }
    }
}

/* Forks, and makes the parent a helper that survives a kill of the caller by name or command line. */
static pid_t fork_from_helper(const struct helper *h, const char *title)
{
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    if (h->options->own_group) {
        setpgid(0, 0);
    }
    pid_t child = fork();
    if (child < 0) {
        h->shared->result = (struct supervisor_result){.error = errno};
        _exit(0);
    }
    if (child > 0) {
        if (!h->options->own_group && getpid() != h->guard) {
            setsid(); /* A parent in another group of the same session would change the command's job control. */
        }
        close_others(h);
        process_set_title(title);
    }
    return child;
}

static _Noreturn void run_supervisor(const struct helper *h)
{
    prctl(PR_SET_PDEATHSIG, SIGCONT); /* The guard's death only has to wake this process. */
    pid_t self = getpid(), child = fork_from_helper(h, "syn-supervisor");
    /* Both processes do this, because either may run first. */
    h->shared->command = child > 0 ? child : getpid();
    h->shared->target = h->options->own_group ? -h->shared->command : h->shared->command;
    if (h->options->own_group) {
        setpgid(child, child);
    }
    if (child > 0) {
        supervise(h);
    }
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (getppid() == self) {
        h->options->execute(h->options->arg);
        h->shared->result.error = errno != 0 ? errno : EIO;
    }
    _exit(1);
}

/* Returns true if the guard has received the caller's signal too, which shows that it was sent to their group. */
static bool take_own_copy(int number)
{
    sigset_t set = set_of(number);
    return sigtimedwait(&set, NULL, &(struct timespec){0}) == number;
}

/* Passes the caller's signals on to the supervisor until that ends, and returns its wait status. */
static int relay_signals(const struct helper *h, pid_t supervisor)
{
    sigset_t child = set_of(SIGCHLD);
    struct pollfd fds[] = {{h->signal_socket, POLLIN, 0}, {signalfd(-1, &child, 0), POLLIN, 0}};
    bool owes_resume = false; /* A forwarded suspension may have arrived after the group's SIGCONT. */
    for (int status = 0;;) {
        sigtimedwait(&child, NULL, &(struct timespec){0});
        pid_t changed = waitpid(supervisor, &status, WNOHANG | WUNTRACED);
        if (changed > 0 && WIFSTOPPED(status)) {
            kill(supervisor, SIGCONT);
        } else if (changed != 0) {
            return status;
        }
        if (poll(fds, 2, fds[1].fd >= 0 ? -1 : TICK_MS) <= 0 || fds[0].revents == 0) {
            continue;
        }
        int number = receive_message(fds[0].fd);
        if (number == 0) {
            fds[0].fd = -1;
            continue;
        }
        bool for_group = take_own_copy(number);
        if (!for_group || getpgid(h->shared->command) != getpgrp() || (number == SIGCONT && owes_resume)) {
            /* The signal itself would be lost if the supervisor had a copy pending from before it left the group.
             * A negative number stands for a signal to the group. */
            sigqueue(supervisor, SIGRTMIN, (union sigval){.sival_int = for_group ? -number : number});
            owes_resume = signal_suspends(number) || (owes_resume && number != SIGCONT);
        } else if (number == SIGCONT) {
            kill(supervisor, SIGCONT); /* This wakes it, so that it resumes the other descendants at once. */
        }
    }
}

static _Noreturn void run_guard(struct helper *h)
{
    signal(SIGCHLD, SIG_DFL); /* If it were ignored, the command's exit code would be lost. */
    h->guard = getpid();
    pid_t supervisor = fork_from_helper(h, "syn-guard");
    if (supervisor == 0) {
        run_supervisor(h);
    }
    if (relay_signals(h, supervisor) != 0) {
        begin_stop(h->shared);
        supervise(h);
    }
    _exit(0);
}

/* --- The caller */

static void exit_on_signal(int number)
{
    _exit(128 + number);
}

void supervisor_init(void)
{
    static const int numbers[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM};
    if (suspended_since_ms == NULL) {
        suspended_since_ms = mmap(NULL, sizeof(uint64_t), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        syn_assert(suspended_since_ms != MAP_FAILED);
    }
    if (getpid() != 1) {
        return;
    }
    signal(SIGCHLD, SIG_IGN);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        if (!signal_is_ignored(numbers[i])) {
            signal(numbers[i], exit_on_signal);
        }
    }
}

void supervisor_suspend_all(int number)
{
    int error = errno;
    if (atomic_compare_exchange_strong(suspended_since_ms, &(uint64_t){0}, now_ms())) {
        sigset_t set = set_of(number), mask;
        struct sigaction action;
        sigaction(number, &(struct sigaction){.sa_handler = SIG_DFL}, &action);
        raise(number);
        pthread_sigmask(SIG_UNBLOCK, &set, &mask); /* This returns when the process is resumed. */
        pthread_sigmask(SIG_SETMASK, &mask, NULL);
        sigaction(number, &action, NULL);
        *suspended_since_ms = 0;
    }
    errno = error;
}

static void free_resources(struct supervisor *s)
{
    close(s->fd);
    close(s->signal_socket);
    munmap(s->shared, sizeof *s->shared);
}

int supervisor_start(struct supervisor *s, const struct supervisor_options *options)
{
    int ends[] = {-1, -1}, signal_ends[] = {-1, -1};
    bool connected =
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0 &&
        (options->forward == FORWARD_NOTHING || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, signal_ends) == 0);
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    *s = (struct supervisor){.fd = ends[0], .signal_socket = signal_ends[0], .guard = -1};
    s->shared = mmap(NULL, sizeof *s->shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    struct helper helper = {.options = options,
                            .shared = s->shared,
                            .caller = getpid(),
                            .socket = ends[1],
                            .signal_socket = signal_ends[1]};
    if (connected && s->shared != MAP_FAILED) {
        s->shared->result.escaped = true;
        supervisor_set_expiry(s, options->expires_ms);
        s->guard = fork();
    }
    if (s->guard == 0) {
        run_guard(&helper);
    }
    int error = s->guard < 0 ? errno : 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    close(ends[1]);
    close(signal_ends[1]);
    if (error != 0) {
        free_resources(s);
    }
    return error;
}

void supervisor_set_expiry(struct supervisor *s, uint64_t expires_ms)
{
    s->shared->expires_ms = expires_ms;
}

void supervisor_signal(struct supervisor *s, int number)
{
    send_message(s->signal_socket, number);
}

int supervisor_suspended_by(const struct supervisor *s)
{
    return s->shared->suspended_by;
}

void supervisor_stop(struct supervisor *s)
{
    send_message(s->fd, MESSAGE_STOP);
}

bool supervisor_has_ended(struct supervisor *s, enum descendants fate)
{
    if (receive_message(s->fd) != MESSAGE_EXITED) {
        return true;
    }
    if (fate == DESCENDANTS_AWAIT && WIFEXITED(s->shared->result.status)) {
        s->shared->awaits_descendants = true;
    } else {
        send_message(s->fd, fate == DESCENDANTS_LEAVE ? MESSAGE_DETACH : MESSAGE_STOP);
    }
    return false;
}

bool supervisor_awaits_descendants(const struct supervisor *s)
{
    return s->shared->awaits_descendants;
}

struct supervisor_result supervisor_finish(struct supervisor *s)
{
    while (!supervisor_has_ended(s, DESCENDANTS_STOP)) {
    }
    TEMP_FAILURE_RETRY(waitpid(s->guard, NULL, 0));
    struct supervisor_result result = s->shared->result;
    if (result.escaped && s->shared->target != 0) {
        kill(s->shared->target, SIGKILL);
    }
    free_resources(s);
    return result;
}
