/* The caller forks a guard, which forks the supervisor, which forks the command. Both helpers are subreapers, so no
 * descendant can leave their tree, and each stops the command if the other is killed. They must not use malloc or
 * stdio streams, because the caller has threads. */
#include "cli/process/supervisor.h"

#include "cli/process/descendants.h"
#include "cli/resp_client.h"
#include "client/alarm_fd.h"

#include <errno.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { KILL_LEAD_MS_MAX = 1000, KILL_PAUSE_MS_MIN = 10, KILL_PAUSE_MS_MAX = 1000 };

/* A message on the socket is one byte: one of these, or the number of a signal to forward. */
enum { MESSAGE_STOP = 128, MESSAGE_DETACH, MESSAGE_EXITED };

/* The memory that the caller and both helpers share. */
struct supervisor_shared {
    _Atomic uint64_t expires_ms;
    uint64_t stopping_since_ms; /* 0 until the command is being stopped */
    pid_t command;              /* 0 once it has been reaped */
    pid_t target;               /* the command or its process group in the form of kill(2), or 0 once that is gone */
    bool sent_term;
    struct supervisor_result result;
};

struct helper {
    const struct supervisor_options *options;
    struct supervisor_shared *shared;
    pid_t caller, guard;
    int socket;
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

/* --- The helper processes */

static void forward(struct supervisor_shared *s, int number)
{
    if (number == SIGTERM) {
        s->sent_term = true;
        descendants_signal(s->target, SIGTERM);
        /* A suspended process needs SIGCONT to handle the signal, but must not resume its work after the lease. */
        if (now_ms() < s->expires_ms) {
            descendants_signal(s->target, SIGCONT);
        }
    } else if (number == SIGTSTP || number == SIGCONT) {
        descendants_signal(s->target, number);
    } else if (s->target != 0) {
        kill(s->target, number);
    }
}

static void begin_stop(struct supervisor_shared *s)
{
    if (s->stopping_since_ms == 0) {
        s->stopping_since_ms = now_ms();
        s->result.stopped = s->command != 0;
    }
    if (!s->sent_term) { /* Many programs take a second SIGTERM as a request to skip their cleanup. */
        forward(s, SIGTERM);
    }
}

/* Reaps the children that have ended. Returns true if any descendant is left. */
static bool reap(const struct helper *h)
{
    struct supervisor_shared *s = h->shared;
    int status;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG | __WALL)) > 0) {
        if (pid == s->command) {
            s->result.status = status;
            s->command = 0;
            send_message(h->socket, MESSAGE_EXITED);
        }
    }
    if (s->command == 0 && kill(s->target, 0) != 0) {
        s->target = 0;
    }
    return pid == 0;
}

/* Sends the signals that are due, and returns the time at which to call it again. */
static uint64_t enforce_deadlines(const struct helper *h)
{
    struct supervisor_shared *s = h->shared;
    uint64_t now = now_ms(), expires_ms = s->expires_ms;
    if (s->stopping_since_ms == 0 && getppid() == h->guard) {
        return ALARM_NEVER;
    }
    begin_stop(s);
    uint64_t kill_ms = s->stopping_since_ms + h->options->grace_ms;
    if (expires_ms > s->stopping_since_ms) { /* Killing takes time on a busy machine, so it begins early. */
        kill_ms = MIN(kill_ms, expires_ms - MIN((expires_ms - s->stopping_since_ms) / 4, KILL_LEAD_MS_MAX));
    }
    if (now < kill_ms) {
        return kill_ms;
    }
    descendants_signal(s->target, SIGKILL);
    return now + MIN(now - kill_ms + KILL_PAUSE_MS_MIN, KILL_PAUSE_MS_MAX);
}

/* Runs until no descendant is left, or the caller lets them go. */
static _Noreturn void supervise(const struct helper *h)
{
    struct supervisor_shared *s = h->shared;
    sigset_t all;
    sigfillset(&all);
    int signals = signalfd(-1, &all, SFD_NONBLOCK), alarm = alarm_fd_new();
    struct pollfd fds[] = {{h->socket, POLLIN, 0}, {signals, POLLIN, 0}, {alarm, POLLIN, 0}};
    for (;;) {
        /* A script that signals $PPID means the caller. */
        for (struct signalfd_siginfo info; read(signals, &info, sizeof info) > 0;) {
            if (info.ssi_code == SI_USER && s->command != 0 && (pid_t)info.ssi_pid == s->command && fds[0].fd >= 0) {
                kill(h->caller, (int)info.ssi_signo);
            }
        }
        if (!reap(h)) {
            break;
        }
        uint64_t next_ms = enforce_deadlines(h);
        if (alarm >= 0) {
            alarm_fd_set(alarm, next_ms);
        }
        if (poll(fds, 3, signals >= 0 && alarm >= 0 ? -1 : KILL_PAUSE_MS_MIN) <= 0 || fds[0].revents == 0) {
            continue;
        }
        int message = receive_message(h->socket);
        if (message == MESSAGE_DETACH && s->stopping_since_ms == 0 && WIFEXITED(s->result.status)) {
            break;
        }
        message > 0 && message < MESSAGE_STOP ? forward(s, message) : begin_stop(s);
        fds[0].fd = message != 0 ? h->socket : -1;
    }
    s->result.escaped = false;
    if (getppid() == h->guard) {
        kill(h->guard, SIGCONT); /* A suspended guard would keep the caller waiting. */
    }
    _exit(0);
}

/* Closes all descriptors but one, so that a helper keeps no pipe or connection open. */
static void close_others(int kept)
{
    long end = syscall(SYS_close_range, kept + 1, ~0U, 0) == 0 ? kept : MIN(sysconf(_SC_OPEN_MAX), UINT16_MAX);
    for (int fd = 0; fd < end; fd++) {
        if (fd != kept) {
            close(fd);
        }
    }
}

/* Forks, and makes the parent a helper that survives a kill of the caller by process group, name or command line. */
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
        if (!h->options->own_group) {
            setsid(); /* A parent in another group of the same session would change the command's job control. */
        }
        close_others(h->socket);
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

static _Noreturn void run_guard(struct helper *h)
{
    signal(SIGCHLD, SIG_DFL); /* If it were ignored, the command's exit code would be lost. */
    h->guard = getpid();
    pid_t supervisor = fork_from_helper(h, "syn-guard");
    if (supervisor == 0) {
        run_supervisor(h);
    }
    int status = 0;
    while (waitpid(supervisor, &status, WUNTRACED) > 0 && WIFSTOPPED(status)) {
        kill(supervisor, SIGCONT);
    }
    if (status != 0) {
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

void supervisor_act_as_init(void)
{
    static const int numbers[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM};
    if (getpid() != 1) {
        return;
    }
    signal(SIGCHLD, SIG_IGN);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        if (signal(numbers[i], exit_on_signal) == SIG_IGN) {
            signal(numbers[i], SIG_IGN);
        }
    }
}

int supervisor_start(struct supervisor *s, const struct supervisor_options *options)
{
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
        return errno;
    }
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    *s = (struct supervisor){.fd = ends[0], .guard = -1};
    s->shared = mmap(NULL, sizeof *s->shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    struct helper helper = {.options = options, .shared = s->shared, .caller = getpid(), .socket = ends[1]};
    if (s->shared != MAP_FAILED) {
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
    if (error != 0) {
        close(s->fd);
        munmap(s->shared, sizeof *s->shared);
    }
    return error;
}

void supervisor_set_expiry(struct supervisor *s, uint64_t expires_ms)
{
    s->shared->expires_ms = expires_ms;
}

void supervisor_signal(struct supervisor *s, int number)
{
    send_message(s->fd, number);
}

void supervisor_stop(struct supervisor *s)
{
    send_message(s->fd, MESSAGE_STOP);
}

bool supervisor_has_ended(struct supervisor *s, bool interrupted)
{
    if (receive_message(s->fd) != MESSAGE_EXITED) {
        return true;
    }
    send_message(s->fd, interrupted ? MESSAGE_STOP : MESSAGE_DETACH);
    return false;
}

struct supervisor_result supervisor_finish(struct supervisor *s)
{
    while (!supervisor_has_ended(s, true)) {
    }
    TEMP_FAILURE_RETRY(waitpid(s->guard, NULL, 0));
    struct supervisor_result result = s->shared->result;
    if (result.escaped && s->shared->target != 0) {
        kill(s->shared->target, SIGKILL);
    }
    close(s->fd);
    munmap(s->shared, sizeof *s->shared);
    return result;
}
