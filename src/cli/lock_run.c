/* Implements `synaxis lock run`: it acquires a lock (lock_candidate.h), and renews it (lock_keeper.h) for as long as a
 * command runs (supervisor.h). */
#include "cli/cli.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/locks/lock_candidate.h"
#include "cli/process/supervisor.h"
#include "utils/assert.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SUSPEND_POLL_MS = 50 };

struct run {
    struct cli *c;
    struct lock_candidate lock;
    struct supervisor supervisor;
    int suspend_with; /* the signal that has asked this process to suspend itself, or 0 */
    int stop_signal;  /* the last signal that has asked the command to end, or 0 */
    bool lost;        /* The command was stopped because the lock was lost. */
    bool at_terminal;
    bool got_ctrl_c;     /* The terminal has sent SIGINT. */
    bool died_of_ctrl_c; /* That signal has killed the command. */
    sigset_t before;
};

static void execute(void *arg)
{
    const struct run *r = arg;
    lock_candidate_export(&r->lock);
    sigprocmask(SIG_SETMASK, &r->before, NULL);
    execvp(r->c->argv[1], r->c->argv + 1);
}

static void on_renewed(void *arg, uint64_t expires_ms)
{
    struct run *r = arg;
    supervisor_set_expiry(&r->supervisor, expires_ms);
}

static void on_lost(struct run *r, const struct lock_keeper *keeper)
{
    struct cli *c = r->c;
    r->lost = !c->opt.warn;
    if (r->lost) { /* This comes first, because writing the message can block. */
        supervisor_set_expiry(&r->supervisor, lock_keeper_safe_until_ms(keeper));
        supervisor_stop(&r->supervisor);
    }
    fprintf(c->err, "synaxis: lock run: the lock %s is lost (", r->lock.resource);
    output_text(c->err, slice_str(lock_keeper_why(keeper)));
    fprintf(c->err, "): %s\n", c->opt.warn ? "the command goes on, unprotected" : "ending the command");
}

static void on_signal(struct run *r, const struct signalfd_siginfo *info)
{
    int number = (int)info->ssi_signo;
    bool is_own_write = (number == SIGPIPE || number == SIGXFSZ) && (pid_t)info->ssi_pid == getpid();
    bool asks_to_stop = false;
    if (number == SIGCONT) {
        r->suspend_with = 0;
    } else if (!signal_is_ignored(number)) {
        asks_to_stop = number == SIGTERM || number == SIGINT || number == SIGQUIT || number == SIGHUP;
        r->stop_signal = asks_to_stop ? number : r->stop_signal;
        r->got_ctrl_c |= number == SIGINT && info->ssi_code == SI_KERNEL;
        r->suspend_with = signal_suspends(number) ? number : r->suspend_with;
    }
    if (asks_to_stop && supervisor_awaits_descendants(&r->supervisor)) {
        supervisor_stop(&r->supervisor);
    } else if (!is_own_write && !(number == SIGCONT && r->lost)) {
        supervisor_signal(&r->supervisor, number);
    }
    /* A command that is suspended, or about to be, cannot act on the request. */
    if (asks_to_stop && !r->lost && (r->suspend_with != 0 || supervisor_suspended_by(&r->supervisor) != 0)) {
        r->suspend_with = 0;
        supervisor_signal(&r->supervisor, SIGCONT);
    }
}

/* Suspends this process after its command. The kernel refuses that if no shell could resume the job. */
static void suspend(struct run *r)
{
    sigset_t pending;
    supervisor_suspend_all(r->suspend_with);
    r->suspend_with = 0;
    sigpending(&pending);
    /* A resumption leaves SIGCONT pending, unless the next suspension has replaced it. */
    bool was_resumed = sigismember(&pending, SIGCONT) || sigismember(&pending, SIGTSTP) ||
                       sigismember(&pending, SIGTTIN) || sigismember(&pending, SIGTTOU);
    if (r->at_terminal && !was_resumed) {
        raise(SIGCONT); /* This makes on_signal resume the command. */
    }
}

static bool has_ended(struct run *r)
{
    enum descendants fate = r->stop_signal != 0 || r->lost   ? DESCENDANTS_STOP
                            : r->c->opt.release_with_command ? DESCENDANTS_LEAVE
                                                             : DESCENDANTS_AWAIT;
    bool ended = supervisor_has_ended(&r->supervisor, fate);
    if (!ended && supervisor_awaits_descendants(&r->supervisor) && !r->c->opt.quiet) {
        fprintf(r->c->err,
                "synaxis: lock run: the command has exited; holding %s until its descendants have exited too, because "
                "--release-with-command is not given\n",
                r->lock.resource);
    }
    return ended;
}

/* Returns when the lock is no longer needed. */
static void watch_command(struct run *r, int signals, struct lock_keeper *keeper)
{
    struct pollfd fds[] = {{r->supervisor.fd, POLLIN, 0}, {lock_keeper_fd(keeper), POLLIN, 0}, {signals, POLLIN, 0}};
    do {
        /* Suspending this process ends the renewals, so it never does that while the command runs. */
        if (r->suspend_with != 0 &&
            (supervisor_suspended_by(&r->supervisor) != 0 || supervisor_awaits_descendants(&r->supervisor))) {
            suspend(r);
        }
        TEMP_FAILURE_RETRY(poll(fds, 3, r->suspend_with != 0 ? SUSPEND_POLL_MS : -1));
        if (fds[1].fd >= 0 && lock_keeper_lost(keeper)) {
            on_lost(r, keeper);
            fds[1].fd = -1;
        }
        for (struct signalfd_siginfo info; read(signals, &info, sizeof info) > 0;) {
            on_signal(r, &info);
        }
    } while (fds[0].revents == 0 || !has_ended(r));
}

static int block_signals(struct run *r)
{
    sigset_t set;
    sigfillset(&set);
    sigdelset(&set, SIGCHLD);
    sigprocmask(SIG_BLOCK, &set, &r->before);
    int fd = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
    syn_assert(fd >= 0);
    return fd;
}

static void release(const struct lock_candidate *l)
{
    struct resp_client *client = l->client;
    slice_t reply;
    struct words w = WORDS("LOCK.RELEASE", l->resource, l->lock_id);
    words_lock_key(&w, lock_key(l->c));
    words_idem(&w);
    const char *key = lock_key(l->c);
    bool to_all = l->claim.quorum != NULL && (key == NULL || key[0] == '\0'); /* A KEY is kept from the other nodes. */
    enum call_status s = CALL_OK;
    if (!to_all) {
        s = resp_call(client, now_ms() + l->c->opt.timeout_ms, w.v, w.n, &reply);
    } else if (!quorum_agree(l->claim.quorum, &w, now_ms() + l->c->opt.timeout_ms, &reply)) {
        reply = SLICE_LIT("-UNCERTAIN too few nodes confirmed the release\r\n");
    }
    bool stale = s == CALL_OK && !to_all && slice_eq(resp_error_word(reply), SLICE_LIT("STALE"));
    if (s != CALL_OK || resp_error_word(reply).len > 0) {
        fprintf(l->c->err, "synaxis: lock run: the lock %s %s: ", l->resource,
                stale ? "was lost before its release" : "could not be released and ends with its TTL");
        output_text(l->c->err, s == CALL_OK ? slice_of(reply.ptr + 1, reply.len - 3) : slice_str(client->why));
        fputc('\n', l->c->err);
    }
}

static int exit_code(const struct run *r, struct supervisor_result result, bool awaited_descendants)
{
    if (result.error != 0) {
        fprintf(r->c->err, "synaxis: lock run: %s: %s\n", r->c->argv[1], strerror(result.error));
        return result.error == ENOENT ? CLI_NOT_FOUND : CLI_CANNOT_EXECUTE;
    }
    if (r->lost) {
        return CLI_LOCK_LOST;
    }
    if (awaited_descendants && r->stop_signal != 0 && !result.escaped) {
        return 128 + r->stop_signal; /* The command's own exit code would hide that the work was cut short. */
    }
    if (result.stopped || result.escaped) {
        fputs("synaxis: lock run: the command was terminated, because its supervisor was killed\n", r->c->err);
        return CLI_FAILED;
    }
    return WIFEXITED(result.status) ? WEXITSTATUS(result.status) : 128 + WTERMSIG(result.status);
}

static int cannot_start(const struct run *r, int error)
{
    fprintf(r->c->err, "synaxis: lock run: cannot start the command: %s\n", strerror(error));
    release(&r->lock);
    return CLI_FAILED;
}

static bool has_terminal(void)
{
    int fd = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    close(fd);
    return fd >= 0 || isatty(STDIN_FILENO);
}

/* Runs the command to its end, and releases the lock. */
static int run_command(struct run *r, int signals)
{
    const struct cli_options *o = &r->c->opt;
    struct lock_candidate *l = &r->lock;
    const struct supervisor_options command = {.execute = execute,
                                               .arg = r,
                                               .own_group = !r->at_terminal,
                                               .forward = o->signal_group ? FORWARD_TO_GROUP : FORWARD_TO_COMMAND,
                                               .outlives_lease = o->warn,
                                               .grace_ms = o->grace_ms,
                                               .expires_ms = l->granted_ms + o->ttl_ms,
                                               /* The keeper gives up earlier, unless this process hangs. */
                                               .stop_lead_ms = o->warn ? 0 : o->ttl_ms / 10};
    const struct lock_keeper_options renewals = {.resource = l->resource,
                                                 .lock_id = l->lock_id,
                                                 .key = lock_key(r->c),
                                                 .ttl_ms = o->ttl_ms,
                                                 .granted_ms = l->granted_ms,
                                                 .verify = o->verify ? lock_verify_renewal : NULL,
                                                 .verify_arg = &l->claim,
                                                 .on_renewed = on_renewed,
                                                 .renewed_arg = r};
    fflush(NULL);
    int error = supervisor_start(&r->supervisor, &command);
    if (error != 0) {
        return cannot_start(r, error);
    }
    struct lock_keeper *keeper = lock_keeper_start(l->client, &renewals);
    if (keeper == NULL) {
        error = errno;
        supervisor_stop(&r->supervisor);
        supervisor_finish(&r->supervisor);
        return cannot_start(r, error);
    }
    watch_command(r, signals, keeper);
    bool held = lock_keeper_stop(keeper, l->client), awaited = supervisor_awaits_descendants(&r->supervisor);
    struct supervisor_result result = supervisor_finish(&r->supervisor);
    if (held && !result.escaped) {
        release(l);
    }
    int code = exit_code(r, result, awaited);
    r->died_of_ctrl_c = r->got_ctrl_c && code == 128 + SIGINT && (awaited || WIFSIGNALED(result.status));
    return code;
}

int cmd_lock_run(struct cli *c)
{
    struct resp_client client;
    struct run r = {.c = c, .at_terminal = has_terminal()};
    r.lock = (struct lock_candidate){.c = c, .client = &client, .resource = c->argv[0], .mode = lock_mode_word(c)};
    if (r.lock.mode == NULL || (c->opt.kill && c->opt.warn)) {
        fputs(r.lock.mode == NULL ? "" : "synaxis: lock run: --kill and --warn exclude each other\n", c->err);
        return CLI_USAGE;
    }
    char own_name[UNIQUE_NAME_BYTES];
    unique_name("run", own_name);
    r.lock.owner = c->opt.owner != NULL ? c->opt.owner : own_name;
    int code = cli_client(c, &client);
    client.stays = false;
    if (code != CLI_OK) {
        return code;
    }
    supervisor_init();
    code = lock_candidate_acquire(&r.lock);
    if (code == CLI_OK) {
        int signals = block_signals(&r);
        code = run_command(&r, signals);
        close(signals);
        sigprocmask(SIG_SETMASK, &r.before, NULL);
    }
    quorum_close(r.lock.claim.quorum);
    resp_client_fini(&client);
    if (r.died_of_ctrl_c) { /* A shell leaves its loop or script only if its child has died of the signal. */
        fflush(NULL);
        raise(SIGINT);
    }
    return code;
}
