/* Implements `synaxis queue work` as a handler for the library's worker (client/worker.c), which receives, extends and
 * acknowledges the messages. Each command leads a process group, so Ctrl-C lets it finish. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/process/supervisor.h"
#include "cli/queue_output.h"
#include "cli/queues/job_output.h"
#include "client/worker.h"
#include "utils/array.h"
#include "utils/limits.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

enum { TICK_MS = 20, REPORT_MS = 5000, REQUEST_MS = 30000, VARIABLE_BYTES_MAX = 16 * 1024 };
#define VARIABLE_PREFIX "SYNAXIS_MESSAGE_"

struct work {
    struct cli *c;
    _Atomic int code;              /* the exit code, once commands cannot work */
    _Atomic uint64_t report_at_ms; /* Failed requests are not reported before this time. */
    _Atomic uint64_t failed_runs;
};

/* An environment that owns its strings. */
struct environment {
    char **v;
    uint32_t n, cap;
};

static void add_entry(struct environment *e, const char *text)
{
    *array_push(e->v, e->n, e->cap) = memcpy(xcalloc(1, strlen(text) + 1), text, strlen(text));
}

/* Omits a variable that is so long that it might keep the command from starting. */
static void add_variable(struct environment *e, const char *prefix, const char *name, const char *value)
{
    char text[VARIABLE_BYTES_MAX];
    size_t len = (size_t)snprintf(text, sizeof text, VARIABLE_PREFIX "%s%s=%s", prefix, name, value);
    if (len < sizeof text) {
        for (size_t i = 0, name_len = len - strlen(value) - 1; i < name_len; i++) {
            text[i] = (char)(isalnum((unsigned char)text[i]) ? toupper((unsigned char)text[i]) : '_');
        }
        add_entry(e, text);
    }
}

static struct environment environment_for(const char *topic, const struct synaxis_message *m)
{
    struct environment e = {0};
    char deliveries[24];
    for (char **entry = environ; *entry != NULL; entry++) {
        if (strncmp(*entry, VARIABLE_PREFIX, strlen(VARIABLE_PREFIX)) != 0) {
            add_entry(&e, *entry);
        }
    }
    snprintf(deliveries, sizeof deliveries, "%" PRIu64, m->deliveries);
    add_variable(&e, "", "TOPIC", topic);
    add_variable(&e, "", "ID", m->id);
    add_variable(&e, "", "KEY", m->key != NULL ? m->key : "");
    add_variable(&e, "", "DELIVERIES", deliveries);
    for (size_t i = 0; i < m->header_count && i < LIMIT_MESSAGE_HEADERS; i++) {
        add_variable(&e, "HEADER_", m->headers[i].name, m->headers[i].value);
    }
    *array_push(e.v, e.n, e.cap) = NULL;
    return e;
}

struct job {
    char **argv;
    struct environment environment;
    const struct synaxis_message *message;
    int output; /* It replaces the standard output, unless it is -1. */
    sigset_t blocked;
};

/* Runs in the command's process, where it must not allocate. */
static void execute(void *arg)
{
    const struct job *job = arg;
    const struct synaxis_message *m = job->message;
    signal(SIGTERM, SIG_DFL);
    signal(SIGPIPE, SIG_DFL);
    sigprocmask(SIG_SETMASK, &job->blocked, NULL);
    /* Unlike a pipe, a file in memory cannot be cut short by the worker's death, and need not be read. */
    int input = memfd_create("payload", 0);
    if ((job->output < 0 || dup2(job->output, STDOUT_FILENO) >= 0) && input >= 0 &&
        pwrite(input, m->payload, m->len, 0) == (ssize_t)m->len &&
        (input == STDIN_FILENO || (dup2(input, STDIN_FILENO) >= 0 && close(input) == 0))) {
        execvpe(job->argv[0], job->argv, job->environment.v);
    }
}

static uint64_t expiry_of(const struct synaxis_message *m)
{
    struct worker_delivery d = consumer_delivery((const struct consumer *)m);
    return d.stale ? 0 : delivery_expiry_ms(&d);
}

/* Starts the command. Returns 0 or an errno. */
static int start(const struct cli *c, const struct synaxis_message *m, int output, struct supervisor *s)
{
    struct job job = {
        .argv = c->argv + 1, .environment = environment_for(c->argv[0], m), .message = m, .output = output};
    pthread_sigmask(SIG_BLOCK, NULL, &job.blocked);
    const struct supervisor_options options = {
        .execute = execute, .arg = &job, .own_group = true, .grace_ms = c->opt.grace_ms, .expires_ms = expiry_of(m)};
    int error = supervisor_start(s, &options);
    while (job.environment.n > 0) {
        free(job.environment.v[--job.environment.n]);
    }
    free(job.environment.v);
    return error;
}

/* Returns true, and sets m->reason, if the command has to be stopped. */
static bool must_stop(const struct cli_options *o, struct synaxis_message *m, uint64_t began_ms)
{
    if (o->time_limit_ms > 0 && now_ms() - began_ms >= o->time_limit_ms) {
        snprintf(m->reason, sizeof m->reason, "the command exceeded the time limit of %" PRIu64 " ms",
                 o->time_limit_ms);
    } else if (synaxis_message_lost(m)) {
        snprintf(m->reason, sizeof m->reason, "the delivery was lost, so the command was terminated");
    } else if (__atomic_load_n(&queue_stop, __ATOMIC_RELAXED) == QUEUE_STOP_NOW) {
        snprintf(m->reason, sizeof m->reason, "the command was interrupted");
        worker_give_up(m);
    }
    return m->reason[0] != '\0';
}

/* Returns true, and sets m->reason, if the command waits for the terminal, which it would never get. */
static bool waits_for_terminal(const struct supervisor *s, struct synaxis_message *m)
{
    int number = supervisor_suspended_by(s);
    if (number == SIGTTIN || number == SIGTTOU) {
        snprintf(m->reason, sizeof m->reason, "the command tried to use the terminal, so it was terminated");
    }
    return m->reason[0] != '\0';
}

/* Returns true if m->reason is set, which it does if the command's output could not be passed on. */
static bool output_has_failed(const struct job_output *o, struct synaxis_message *m)
{
    if (o->error != 0 && m->reason[0] == '\0') {
        snprintf(m->reason, sizeof m->reason, "the command's output could not be written: %s", strerror(o->error));
    }
    return m->reason[0] != '\0';
}

/* Prints one line, from any thread. */
static void report(const struct cli *c, const char *subject, const char *text)
{
    flockfile(c->err);
    fputs("synaxis: queue work: ", c->err);
    output_text(c->err, slice_str(subject));
    fputs(": ", c->err);
    output_text(c->err, slice_str(text));
    fputc('\n', c->err);
    funlockfile(c->err);
}

/* Runs the command, and sets m->reason unless it has succeeded or *postpones is set. Returns an errno if it cannot be
 * started, or else 0. */
static int run_job(const struct cli *c, struct synaxis_message *m, bool *postpones)
{
    struct supervisor s;
    struct job_output output;
    /* Closing the pipe would kill the descendants that are meant to keep running. */
    int error = job_output_open(&output, c->opt.release_with_command ? NULL : worker_result_of(m));
    error = error != 0 ? error : start(c, m, output.ends[1], &s);
    if (error != 0) {
        job_output_close(&output);
        return error;
    }
    uint64_t began_ms = now_ms();
    for (bool ended = false; !ended;) {
        struct pollfd events[] = {{.fd = s.fd, .events = POLLIN}, job_output_event(&output)};
        poll(events, 2, TICK_MS);
        if (events[1].revents != 0) {
            job_output_step(&output);
        }
        supervisor_set_expiry(&s, expiry_of(m));
        if (events[0].revents != 0) {
            ended = supervisor_has_ended(&s, c->opt.release_with_command ? DESCENDANTS_LEAVE : DESCENDANTS_AWAIT);
            if (!ended && supervisor_awaits_descendants(&s) && !c->opt.quiet) {
                report(c, m->id,
                       "the command has exited; holding the message until its descendants have exited too, because "
                       "--release-with-command is not given");
            }
        } else if (m->reason[0] == '\0' &&
                   (must_stop(&c->opt, m, began_ms) || waits_for_terminal(&s, m) || output_has_failed(&output, m))) {
            supervisor_stop(&s);
        }
    }
    struct supervisor_result result = supervisor_finish(&s);
    job_output_close(&output);
    if (result.error != 0 || output_has_failed(&output, m) || (result.stopped && must_stop(&c->opt, m, began_ms))) {
        return result.error;
    }
    if (result.stopped || result.escaped) {
        snprintf(m->reason, sizeof m->reason, "the command was terminated, because its supervision failed");
    } else if (WIFSIGNALED(result.status)) {
        snprintf(m->reason, sizeof m->reason, "the command was killed by signal %d", WTERMSIG(result.status));
    } else if (WEXITSTATUS(result.status) == EX_TEMPFAIL && c->opt.postpone_ms > 0) {
        *postpones = true;
    } else if (WEXITSTATUS(result.status) != 0) {
        snprintf(m->reason, sizeof m->reason, "the command exited with %d", WEXITSTATUS(result.status));
    }
    return 0;
}

static int cannot_start(const struct cli *c, int error)
{
    report(c, c->argv[1], strerror(error));
    return error == ENOENT ? CLI_NOT_FOUND : CLI_CANNOT_EXECUTE;
}

static enum synaxis_outcome handle(struct synaxis_message *m, void *arg)
{
    struct work *w = arg;
    bool postpones = false;
    int error = run_job(w->c, m, &postpones);
    if (error != 0) { /* Continuing would turn every message into a dead letter. */
        w->code = cannot_start(w->c, error);
        worker_give_up(m);
        return SYNAXIS_RETRY;
    }
    if (m->reason[0] == '\0') {
        return postpones ? synaxis_message_postpone(m, w->c->opt.postpone_ms) : SYNAXIS_DONE;
    }
    struct pollfd output = {.fd = STDOUT_FILENO};
    if (poll(&output, 1, 0) > 0 && output.revents & POLLERR) { /* Every further command would fail in the same way. */
        report(w->c, "stopping", "the reader of standard output has gone");
        w->code = CLI_FAILED;
        worker_give_up(m);
    }
    w->failed_runs++;
    report(w->c, m->id, m->reason);
    return SYNAXIS_RETRY;
}

static void on_failure(void *arg)
{
    struct work *w = arg;
    if (!w->c->opt.quiet && now_ms() >= w->report_at_ms) {
        w->report_at_ms = now_ms() + REPORT_MS;
        report(w->c, "continuing after an error", synaxis_error());
    }
}

/* Returns 0 if the program seems to exist, and otherwise an errno, so that a mistake shows before the first message. */
static int check_program(const char *name)
{
    const char *path = strchr(name, '/') != NULL ? "" : getenv("PATH");
    int error = ENOENT;
    for (const char *at = path != NULL ? path : "/bin:/usr/bin";; at++) {
        char file[PATH_MAX];
        struct stat st;
        int len = (int)strcspn(at, ":");
        snprintf(file, sizeof file, "%.*s%s%s", len, at, len > 0 ? "/" : "", name);
        if (stat(file, &st) == 0) {
            error = S_ISREG(st.st_mode) && access(file, X_OK) == 0 ? 0 : EACCES;
        }
        at += len;
        if (error == 0 || *at == '\0') {
            return error;
        }
    }
}

/* Checks that the cluster answers, and chooses the visibility timeout. That stays 0, which stands for the topic's,
 * unless one is given or the topic's is too short to be extended. */
static int prepare(struct cli *c, struct resp_client *client, uint64_t *visibility_ms)
{
    const slice_t info[] = {SLICE_LIT("QUEUE.INFO"), slice_str(c->argv[0])};
    struct resp_value v;
    slice_t reply;
    enum call_status status = resp_call(client, now_ms() + c->opt.timeout_ms, info, 2, &reply);
    if (status != CALL_OK) {
        return cli_no_answer(c, client, status, c->opt.timeout_ms);
    }
    if (!client->was_asked || resp_worth_retrying(reply)) {
        return cli_refused(c, reply);
    }
    if (c->opt.visibility_ms != CLI_UNSET) {
        *visibility_ms = c->opt.visibility_ms;
    } else if (resp_map_get(reply, "visibility_ms", &v) && v.type == RT_INT && v.num < VISIBILITY_MS_MIN) {
        *visibility_ms = VISIBILITY_MS_MIN;
    }
    return queue_warn_if_new(c, client, c->argv[0], QUEUE_CREATES_TOPIC);
}

static int run(struct cli *c, struct resp_client *model)
{
    uint64_t visibility_ms = 0;
    model->stays = false;
    int code = prepare(c, model, &visibility_ms);
    if (code != CLI_OK) {
        return code;
    }
    resp_client_close(model);
    struct work w = {.c = c};
    struct queue_signals before;
    const struct synaxis_work_options options = {.group = c->opt.group,
                                                 .concurrency = (uint32_t)c->opt.concurrency,
                                                 .visibility_ms = visibility_ms,
                                                 .stop = &queue_stop,
                                                 .no_isolation = c->opt.no_isolate};
    const struct worker_extras extras = {.count = c->opt.count, .idle_ms = c->opt.block_ms, .on_failure = on_failure};
    struct synaxis *client = client_like(model, c->opt.timeout_given ? c->opt.timeout_ms : REQUEST_MS);
    queue_catch_signals(&before);
    enum synaxis_status status =
        client != NULL ? worker_run(client, c->argv[0], handle, &w, &options, &extras) : client_out_of_memory();
    queue_restore_signals(&before);
    synaxis_close(client);
    if (w.failed_runs > 0) {
        fprintf(c->err, "synaxis: queue work: %" PRIu64 " of the runs failed; `synaxis queue lag` shows what is left\n",
                (uint64_t)w.failed_runs);
    }
    if (status != SYNAXIS_OK) {
        report(c, c->argv[0], synaxis_error());
        return status == SYNAXIS_UNAVAILABLE || status == SYNAXIS_UNKNOWN ? CLI_NO_QUORUM : CLI_FAILED;
    }
    return w.code;
}

int cmd_queue_work(struct cli *c)
{
    if (c->opt.visibility_ms < VISIBILITY_MS_MIN) {
        fprintf(c->err, "synaxis: queue work: --visibility must be at least %dms\n", VISIBILITY_MS_MIN);
        return CLI_USAGE;
    }
    supervisor_init();
    for (int number = 1; number < NSIG; number++) {
        if (signal_suspends(number) && !signal_is_ignored(number)) {
            signal(number, supervisor_suspend_all);
        }
    }
    int error = check_program(c->argv[1]);
    return error != 0 ? cannot_start(c, error) : cli_with_client(c, run);
}
