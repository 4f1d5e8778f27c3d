/* Fuzzes how the command line, including `import`, `backup` and `bench`, reads the replies of servers, and the operands
 * and files that single commands parse themselves, such as the URL of `import`. A command must end with a documented
 * exit code, explain a failure, and print only JSON if it was given --json.
 *
 * The first byte selects the command, and the second whether it gets --json. If the command has the placeholder TEXT or
 * INPUT, a record (fuzz_input.h) for it follows. The other bytes are the replies, which are handed out one at a time to
 * whichever connection reads next. If the first byte is LIBRARY, the second selects a call of the C library instead.
 *
 * Replies can name addresses, so the target must never open a connection. The linker replaces the channel, the clock,
 * threads and fork() with the __wrap_ functions below (meson.build). */
#include "fuzz_input.h"
#include "library_calls.h"

#include "cli/backup/cli_offline.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "client/channel.h"
#include "client/dial.h"
#include "client/process.h"
#include "communication/resp.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum { LIBRARY = 0xff };
enum { WORDS_MAX = 24, FDS_MAX = 1024, NODES = 4, NS_PER_SECOND = 1000000000, READ_CLOCK_NS = 100000 };

/* No message may repeat the password in a URL. */
#define URL_PASSWORD "hunter2"

/* The corpus refers to these by position, so add new ones at the end. FILE stands for a new temporary file, DIR for
 * an empty directory, and INPUT for a file that contains the record. TEXT is replaced by the record itself. It never
 * begins a word, so that the input cannot add an option, and it is never a path. */
static const char *const COMMANDS[] = {
    "status",
    "status --check",
    "status --can-stop n1",
    "cluster add n2@127.0.0.1:1 --wait",
    "cluster remove n2 --wait",
    "cluster transfer 0 n1 --wait",
    "cluster upgrade --wait",
    "lock acquire l --ttl 60s",
    "lock release l 1",
    "lock renew l 1",
    "lock check l 1",
    "lock info l",
    "lock list",
    "lock watch l --count 1",
    "lock graph",
    "lock graph --dot",
    "lock force l --reason r",
    "session create",
    "session list",
    "queue create t --partitions 1",
    "queue publish t hello",
    "queue list",
    "queue tail t --count 1",
    "queue consume t --group g --count 1",
    "queue groups t",
    "queue lag t --group g",
    "queue info t",
    "queue peek t 0 0",
    "queue dlq t --group g",
    "queue redrive t --group g",
    "queue purge t --yes",
    "cache set k v",
    "cache get k",
    "cache keys",
    "cache state k",
    "cache stats",
    "cache del k",
    "user list",
    "user remove u --yes",
    "backup FILE",
    "import redis://127.0.0.1:2 --yes --delete",
    "import redis://127.0.0.1:2 --check",
    "healthcheck --http 127.0.0.1:1",
    "bench lock -c 1 -s 1 --warmup 0",
    "bench lock -c 1 -s 1 --warmup 0 --target redis",
    "bench cache mixed -c 1 -s 1 --warmup 0",
    "bench queue latency -c 1 -s 1 --warmup 0 --consumers 1",
    "lock run l --ttl 60s --wait 1s",
    "lock run l --ttl 60s --wait 1s --verify",
    "lock acquire l --ttl 60s --verify",
    "cache get k --verify",
    "backup FILE --verify",
    "import redisTEXT",
    "import redis://user:" URL_PASSWORD "@TEXT --check",
    "queue publish t --file INPUT",
    "queue publish t --file INPUT --key-sep ,",
    "queue publish t hello --header=TEXT",
    "user add u --role app --new-password-file INPUT",
    "user add u --new-password-file INPUT --rules=TEXT",
    "cluster transfer 0TEXT n1",
    "bench cache get -c 1 -s 1 --warmup 0 --keys 10 --zipf=TEXT",
    "bench lock --server-pids=TEXT,0", /* The last ID is invalid, so no process is examined. */
    "keygen --tls --out DIR nTEXT",
    "lock observe l",
    "queue schedule t s --every 1s",
    "queue schedules",
    "queue unschedule t s",
    "queue state t t:0:0",
    "queue scan t dead",
    "queue cancel t t:0:0",
    "queue discard t --group g --yes",
    "queue pause t --group g",
    "backup --follow DIR",
    "switch",
    "switch --abandon",
};

static slice_t replies;
static volatile sig_atomic_t server_is_gone;
static uint64_t now_ns;
static struct sigaction interrupt_before;

/* The fake connections, by file descriptor. */
static struct connection {
    uint16_t port;
    bool polled, awaits_reply;
    epoll_data_t poll_data;
} connections[FDS_MAX];
static int fds_used;

/* With --verify there is a thread for each node (cli/connection/quorum.c). Real threads would read the replies in an
 * unpredictable order, so they run in turn on the main thread whenever that waits. A turn ends when the thread waits
 * too. */
static struct threads {
    bool allowed, in_turn;
    bool run_at_once; /* A consumer of the library's worker runs to its end when it is created. */
    void *worker;     /* Its thread for memberships lasts until the worker ends, so it runs when it is joined. */
    void *(*run)(void *);
    void *args[NODES];
    uint32_t count, turns;
    jmp_buf end_of_turn;
} threads;
enum { MEMBERSHIP_THREAD = 1 };
void *membership_run(void *arg); /* The names in client/worker.h clash with those of this file. */

/* This is false in libFuzzer's own threads, and between inputs. */
static _Thread_local bool in_command;

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): The linker's --wrap prescribes these names.
__typeof__(channel_open) __wrap_channel_open;
__typeof__(channel_send) __wrap_channel_send;
__typeof__(channel_recv) __wrap_channel_recv;
__typeof__(dial_await_name) __wrap_dial_await_name;
__typeof__(dial_is_resolving) __wrap_dial_is_resolving;
__typeof__(dial_connect) __wrap_dial_connect;
__typeof__(process_close_socket) __wrap_process_close_socket;
__typeof__(clock_gettime) __wrap_clock_gettime, __real_clock_gettime;
__typeof__(clock_nanosleep) __wrap_clock_nanosleep;
__typeof__(nanosleep) __wrap_nanosleep, __real_nanosleep;
__typeof__(usleep) __wrap_usleep;
__typeof__(pthread_create) __wrap_pthread_create, __real_pthread_create;
__typeof__(pthread_join) __wrap_pthread_join, __real_pthread_join;
__typeof__(pthread_cond_wait) __wrap_pthread_cond_wait, __real_pthread_cond_wait;
__typeof__(pthread_tryjoin_np) __wrap_pthread_tryjoin_np;
__typeof__(poll) __wrap_poll, __real_poll;
__typeof__(fork) __wrap_fork, __real_fork;
__typeof__(epoll_ctl) __wrap_epoll_ctl;
__typeof__(epoll_pwait2) __wrap_epoll_pwait2;
int __wrap_getpeername(int fd, struct sockaddr_in *address, socklen_t *size);

/* Once the replies are used up, the server is gone, and a command that runs until Ctrl-C is interrupted. */
bool __wrap_channel_open(struct channel *c, const struct endpoint *e, uint64_t deadline_ms, char *why, size_t why_size)
{
    struct sigaction interrupt;
    (void)deadline_ms;
    *c = (struct channel){.process = process_identity()};
    c->fd = replies.len > 0 ? open("/dev/null", O_RDWR | O_CLOEXEC) : -1;
    if (c->fd < 0) {
        server_is_gone = 1;
        snprintf(why, why_size, "%s", strerror(ECONNREFUSED));
        sigaction(SIGINT, NULL, &interrupt);
        if (interrupt.sa_handler != interrupt_before.sa_handler) {
            interrupt.sa_handler(SIGINT);
        }
    } else {
        syn_assert(c->fd < FDS_MAX);
        connections[c->fd] = (struct connection){.port = e->port};
        fds_used = c->fd < fds_used ? fds_used : c->fd + 1;
    }
    return c->fd >= 0;
}

ssize_t __wrap_channel_send(struct channel *c, slice_t bytes)
{
    connections[c->fd].awaits_reply = true;
    return (ssize_t)bytes.len;
}

ssize_t __wrap_channel_recv(struct channel *c, struct buf *in)
{
    connections[c->fd].awaits_reply = false;
    size_t len = resp_reply_size(replies);
    len = len == 0 || len == SIZE_MAX ? replies.len : len;
    buf_append(in, replies.ptr, len);
    replies = slice_of(replies.ptr + len, replies.len - len);
    return (ssize_t)len;
}

bool __wrap_dial_await_name(const struct endpoint *endpoints, uint32_t n, uint32_t at, uint64_t deadline_ms,
                            const volatile sig_atomic_t *stop)
{
    (void)endpoints, (void)n, (void)at, (void)deadline_ms, (void)stop;
    return true;
}

bool __wrap_dial_is_resolving(const struct endpoint *endpoints, uint32_t n)
{
    (void)endpoints, (void)n;
    return false;
}

void __wrap_process_close_socket(int fd)
{
    close(fd);
}

int __wrap_dial_connect(const struct endpoint *e, uint64_t deadline_ms, char *why, size_t why_size)
{
    (void)e, (void)deadline_ms, (void)why, (void)why_size;
    abort();
}

int __wrap_clock_gettime(clockid_t clock, struct timespec *t)
{
    if (!in_command) {
        return __real_clock_gettime(clock, t);
    }
    now_ns += READ_CLOCK_NS;
    *t = (struct timespec){.tv_sec = (time_t)(now_ns / NS_PER_SECOND), .tv_nsec = (long)(now_ns % NS_PER_SECOND)};
    return 0;
}

int __wrap_clock_nanosleep(clockid_t clock, int flags, const struct timespec *t, struct timespec *left)
{
    (void)clock, (void)left;
    uint64_t until_ns = (uint64_t)t->tv_sec * NS_PER_SECOND + (uint64_t)t->tv_nsec;
    until_ns += flags == TIMER_ABSTIME ? 0 : now_ns;
    now_ns = until_ns > now_ns ? until_ns : now_ns;
    return 0;
}

int __wrap_nanosleep(const struct timespec *t, struct timespec *left)
{
    return in_command ? __wrap_clock_nanosleep(CLOCK_MONOTONIC, 0, t, left) : __real_nanosleep(t, left);
}

int __wrap_usleep(useconds_t us)
{
    return __wrap_nanosleep(&(struct timespec){.tv_sec = us / 1000000, .tv_nsec = us % 1000000 * 1000L}, NULL);
}

/* A pause takes no real time, and an idle connection of the library has nothing to read. */
int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms)
{
    if (in_command && (n == 0 || (threads.run_at_once && timeout_ms == 0))) {
        return __wrap_usleep((useconds_t)timeout_ms * 1000);
    }
    return __real_poll(fds, n, timeout_ms);
}

int __wrap_getpeername(int fd, struct sockaddr_in *address, socklen_t *size)
{
    *address = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(connections[fd].port)};
    *size = sizeof *address;
    return 0;
}

int __wrap_epoll_ctl(int epoll, int operation, int fd, struct epoll_event *event)
{
    (void)epoll;
    syn_assert(operation == EPOLL_CTL_ADD);
    connections[fd].polled = true;
    connections[fd].poll_data = event->data;
    return 0;
}

int __wrap_epoll_pwait2(int epoll, struct epoll_event *events, int max, const struct timespec *t, const sigset_t *mask)
{
    int n = 0;
    (void)epoll, (void)mask;
    for (int fd = 0; fd < fds_used && n < max; fd++) {
        if (connections[fd].polled && connections[fd].awaits_reply) {
            connections[fd].awaits_reply = false;
            events[n++] = (struct epoll_event){.events = EPOLLIN, .data = connections[fd].poll_data};
        }
    }
    /* Once the replies are used up, the rest of the benchmark passes in a few steps. */
    now_ns += replies.len == 0 ? NS_PER_SECOND / 2 : 0;
    return n > 0 ? n : __wrap_nanosleep(t, NULL);
}

/* `lock run` acquires its lock, fails to start the command, and releases the lock. */
pid_t __wrap_fork(void)
{
    errno = EAGAIN;
    return in_command ? -1 : __real_fork();
}

/* The other commands that are refused a thread query the nodes one after another. */
int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *arg)
{
    if (!in_command) {
        return __real_pthread_create(thread, attributes, run, arg);
    }
    if (run == membership_run) {
        threads.worker = arg;
        *thread = MEMBERSHIP_THREAD;
        return 0;
    }
    if (threads.run_at_once) {
        *thread = 0;
        run(arg);
        return 0;
    }
    if (!threads.allowed || threads.count == NODES) {
        return EAGAIN;
    }
    threads.run = run;
    threads.args[threads.count++] = arg;
    return 0;
}

int __wrap_pthread_join(pthread_t thread, void **result)
{
    if (in_command && threads.run_at_once && thread == MEMBERSHIP_THREAD) {
        membership_run(threads.worker);
    }
    return in_command ? 0 : __real_pthread_join(thread, result);
}

int __wrap_pthread_tryjoin_np(pthread_t thread, void **result)
{
    return __wrap_pthread_join(thread, result);
}

int __wrap_pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *mutex)
{
    if (!in_command) {
        return __real_pthread_cond_wait(condition, mutex);
    }
    if (threads.in_turn) {
        longjmp(threads.end_of_turn, 1); /* The main thread takes over the mutex. */
    }
    threads.in_turn = true;
    pthread_mutex_unlock(mutex);
    if (setjmp(threads.end_of_turn) == 0) {
        threads.run(threads.args[threads.turns++ % threads.count]);
        SYN_UNREACHABLE();
    }
    threads.in_turn = false;
    return 0;
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)

static void check_json_lines(slice_t output)
{
    while (output.len > 0) {
        slice_t line = take_until(&output, '\n');
        size_t flags = JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL;
        json_error_t error;
        json_t *value = json_loadb((const char *)line.ptr, line.len, flags, &error);
        /* JSON allows a NUL in a member's name, but Jansson does not. */
        syn_assert(value != NULL || json_error_code(&error) == json_error_null_byte_in_key);
        json_decref(value);
    }
}

/* What the placeholders of a command stand for. */
struct placeholders {
    slice_t record;
    char directory[sizeof "/tmp/synaxis-fuzz-XXXXXX"], file[64], input[MEMORY_FILE_PATH_BYTES];
    int input_fd;
    struct buf text;
};

/* Returns the word with its placeholder replaced. A command has each placeholder at most once. */
static char *expand(struct placeholders *p, char *word)
{
    const char *text = strstr(word, "TEXT");
    if (text != NULL) {
        char *record = copy_text(p->record);
        buf_printf(&p->text, "%.*s%s%s", (int)(text - word), word, record, text + strlen("TEXT"));
        buf_put_u8(&p->text, 0);
        free(record);
        return (char *)p->text.ptr;
    }
    if (strcmp(word, "INPUT") == 0) {
        p->input_fd = memory_file(p->record, p->input);
        return p->input;
    }
    if (strcmp(word, "FILE") != 0 && strcmp(word, "DIR") != 0) {
        return word;
    }
    snprintf(p->directory, sizeof p->directory, "/tmp/synaxis-fuzz-XXXXXX");
    syn_assert(mkdtemp(p->directory) != NULL);
    if (strcmp(word, "DIR") == 0) {
        return p->directory;
    }
    snprintf(p->file, sizeof p->file, "%s/b", p->directory);
    return p->file;
}

/* A command must leave its FILE if it succeeded, and nothing otherwise. */
static void release_placeholders(struct placeholders *p, int code)
{
    if (p->file[0] != '\0') {
        syn_assert((unlink(p->file) == 0) == (code == CLI_OK));
        syn_assert(rmdir(p->directory) == 0);
    } else if (p->directory[0] != '\0') {
        remove_directory(p->directory);
    }
    if (p->input[0] != '\0') {
        close(p->input_fd);
    }
    buf_fini(&p->text);
}

static int run_command(struct cli *c, const char *command, slice_t record, bool json)
{
    struct placeholders placeholders = {.record = record};
    char line[256];
    char *words[WORDS_MAX + 1] = {0}, *rest = NULL;
    int n = 0;
    sigset_t mask;
    threads = (struct threads){.allowed = strstr(command, "--verify") != NULL};
    memset(connections, 0, sizeof connections);
    snprintf(line, sizeof line, "%s --nodes 127.0.0.1:1%s --timeout 1s %s %s", command,
             threads.allowed ? ",127.0.0.1:2,127.0.0.1:3,127.0.0.1:4" : "", json ? "--json" : "",
             strstr(command, "lock run") != NULL ? "-- true" : "");
    for (char *word = strtok_r(line, " ", &rest); word != NULL; word = strtok_r(NULL, " ", &rest)) {
        words[n++] = expand(&placeholders, word);
    }
    cli_options_init(&c->opt);
    sigaction(SIGINT, NULL, &interrupt_before);
    now_ns = 1000 * (uint64_t)NS_PER_SECOND;
    sigprocmask(SIG_SETMASK, NULL, &mask);
    in_command = true;
    int code = cli_dispatch(c, n, words);
    in_command = false;
    sigprocmask(SIG_SETMASK, &mask, NULL);
    release_placeholders(&placeholders, code);
    return code;
}

static void run_library_call(uint8_t letter)
{
    threads = (struct threads){.run_at_once = true};
    server_is_gone = 0;
    sigaction(SIGINT, NULL, &interrupt_before);
    now_ns = 1000 * (uint64_t)NS_PER_SECOND;
    in_command = true;
    library_call(letter, &server_is_gone);
    in_command = false;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size >= 2 && data[0] == LIBRARY) {
        replies = slice_of(data + 2, size - 2);
        run_library_call(data[1]);
    }
    if (size < 2 || data[0] >= COUNT(COMMANDS)) {
        return 0;
    }
    const char *command = COMMANDS[data[0]];
    bool json = data[1] % 2 != 0 && strstr(command, "--dot") == NULL && strstr(command, "status --check") == NULL &&
                strstr(command, "healthcheck") == NULL;
    char *out, *err;
    size_t out_len, err_len;
    struct cli c = {.offline = &(struct cli_offline){.newest_cluster_version = 8},
                    .out = open_memstream(&out, &out_len),
                    .err = open_memstream(&err, &err_len)};
    struct reader r = reader_of(slice_of(data + 2, size - 2));
    bool has_record = strstr(command, "TEXT") != NULL || strstr(command, "INPUT") != NULL;
    slice_t record = has_record ? take_record(&r) : SLICE_NONE;
    replies = slice_of(r.p, reader_left(&r));
    setenv("SSL_CERT_FILE", "/dev/null", 0); /* Loading the system's CAs for rediss:// would take most of the time. */
    int code = run_command(&c, command, record, json);
    fclose(c.out);
    fclose(c.err);
    syn_assert((code >= CLI_OK && code <= CLI_NO_KEY) || code == CLI_DATA || code == CLI_IO || code == CLI_TIMEOUT);
    syn_assert(code == CLI_OK || code == CLI_NO_KEY || out_len + err_len > 0);
    syn_assert(memmem(data, size, URL_PASSWORD, strlen(URL_PASSWORD)) != NULL ||
               (strstr(out, URL_PASSWORD) == NULL && strstr(err, URL_PASSWORD) == NULL));
    if (json) {
        check_json_lines(slice_of(out, out_len));
    }
    free(out);
    free(err);
    return 0;
}
