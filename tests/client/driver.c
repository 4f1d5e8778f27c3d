/* Calls libsynaxis as its standard input says, for tests/process/libraries/test_c_client.py. Each line is a function
 * and its arguments, where options have the form NAME=VALUE. Each result is a line that begins with the status.
 * Callbacks print lines that begin with '!'. SIGUSR1 sets the stop flag. */
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <synaxis.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { WORDS_MAX = 32 };

static const char *const STATUS[] = {"OK",      "NOT_FOUND",   "LOCKED",  "LOCK_LOST", "UNAVAILABLE",
                                     "UNKNOWN", "DENIED",      "REFUSED", "INVALID",   "NO_RESOURCES",
                                     "STOPPED", "LOAD_FAILED", "PARTIAL"};

static struct synaxis *client;
static struct synaxis_lock *lock;
static volatile sig_atomic_t stop;
static const char *words[WORDS_MAX];
static size_t count;
static const char *exit_gate;

static void on_signal(int number)
{
    __atomic_store_n(&stop, number, __ATOMIC_RELAXED);
}

static const char *text(const char *name)
{
    for (size_t i = 1, len = strlen(name); i < count; i++) {
        if (strncmp(words[i], name, len) == 0 && words[i][len] == '=') {
            return words[i] + len + 1;
        }
    }
    return NULL;
}

static uint64_t number(const char *name)
{
    return text(name) != NULL ? strtoull(text(name), NULL, 10) : 0;
}

static void report(enum synaxis_status status, const char *result)
{
    if (status == SYNAXIS_OK) {
        dprintf(1, "OK %s\n", result);
    } else {
        dprintf(1, "%s [%s] %s\n", STATUS[status], synaxis_error_code(), synaxis_error());
    }
}

/* Waits until the test creates the file. */
static void await_file(const char *path)
{
    while (access(path, F_OK) != 0) {
        poll(NULL, 0, 10);
    }
}

static void do_connect(void)
{
    struct synaxis_options o = {.user = text("user"),
                                .password = text("password"),
                                .tls = number("tls"),
                                .tls_ca = text("ca"),
                                .tls_cert = text("cert"),
                                .tls_key = text("key"),
                                .database = (uint32_t)number("database"),
                                .timeout_ms = number("timeout")};
    synaxis_close(client);
    report(synaxis_connect(words[1], &o, &client), "");
}

static void on_lost(struct synaxis_lock *lost, void *arg)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    dprintf(1, "!lost %s %lu %ld.%09ld\n", (char *)arg, synaxis_lock_token(lost), now.tv_sec, now.tv_nsec);
}

static void do_lock(void)
{
    struct synaxis_lock_options o = {.shared = number("shared"),
                                     .ttl_ms = number("ttl"),
                                     .wait_ms = number("try") ? SYNAXIS_NO_WAIT : number("wait"),
                                     .owner = text("owner"),
                                     .on_lost = on_lost,
                                     .arg = "lock",
                                     .stop = &stop};
    char token[24];
    struct synaxis_lock *acquired;
    enum synaxis_status status = synaxis_lock_acquire(client, words[1], &o, &acquired);
    lock = status == SYNAXIS_OK ? acquired : lock;
    snprintf(token, sizeof token, "%lu", synaxis_lock_token(acquired));
    report(status, token);
}

static void do_lost(void)
{
    bool lost = synaxis_lock_wait_lost(lock, number("wait"));
    int readable = poll(&(struct pollfd){.fd = synaxis_lock_fd(lock), .events = POLLIN}, 1, lost ? -1 : 0);
    dprintf(1, "OK %d %d\n", lost, readable);
}

static void do_release(void)
{
    report(synaxis_lock_release(lock), "");
    lock = NULL;
}

/* With size=N, the value is N bytes that include NULs. */
static void do_set(void)
{
    struct synaxis_set_options o = {.ttl_ms = number("ttl"), .fence = number("fence") ? lock : NULL};
    size_t size = number("size");
    char *large = malloc(size + 1);
    for (size_t i = 0; i < size; i++) {
        large[i] = (char)(i % 251);
    }
    report(synaxis_cache_set(client, words[1], size > 0 ? large : words[2], size > 0 ? size : strlen(words[2]), &o),
           "");
    free(large);
}

static void report_value(enum synaxis_status status, char *value, size_t len)
{
    size_t same = 0;
    while (same < len && value[same] == (char)(same % 251)) {
        same++;
    }
    char size[32];
    snprintf(size, sizeof size, "size=%zu", same);
    report(status, same > 0 ? size : value);
    free(value);
}

static void do_get(void)
{
    char *value;
    size_t len;
    enum synaxis_status status = synaxis_cache_get(client, words[1], &value, &len);
    report_value(status, value, len);
}

static void do_delete(void)
{
    report(synaxis_cache_delete(client, words[1]), "");
}

static char *load(const char *key, size_t *len, void *arg)
{
    (void)len;
    dprintf(1, "!load %s\n", key);
    if (text("until") != NULL) {
        await_file(text("until"));
    }
    return arg != NULL ? strdup(arg) : NULL;
}

static void do_fill(void)
{
    char *value;
    size_t len;
    enum synaxis_status status =
        synaxis_cache_get_or_fill(client, words[1], number("ttl"), load, (void *)text("value"), &value, &len);
    report_value(status, value, len);
}

static void do_publish(void)
{
    struct synaxis_header header = {"kind", text("kind")};
    struct synaxis_publish_options o = {.key = text("key"),
                                        .id = text("id"),
                                        .priority = (uint32_t)number("priority"),
                                        .delay_ms = number("delay"),
                                        .headers = &header,
                                        .header_count = header.value != NULL,
                                        .fence = number("fence") ? lock : NULL};
    report(synaxis_queue_publish(client, words[1], words[2], strlen(words[2]), &o), "");
}

/* A payload that is a path waits for that file. `flaky` fails once, and `poison` is fatal. */
static enum synaxis_outcome handle(struct synaxis_message *m, void *arg)
{
    (void)arg;
    dprintf(1, "!job %s %lu %s %s\n", m->payload, m->deliveries, m->key != NULL ? m->key : "-",
            m->header_count > 0 ? m->headers[0].value : "-");
    if (m->payload[0] == '/') {
        await_file(m->payload);
        dprintf(1, "!finished %d\n", synaxis_message_lost(m));
    }
    if (strcmp(m->payload, "exit") == 0) {
        pthread_exit(NULL);
    }
    if (strcmp(m->payload, "invalid") == 0) {
        return (enum synaxis_outcome) - 1;
    }
    if (strcmp(m->payload, "commit") == 0) {
        struct synaxis_statement increment = {2, (const char *[]){"INCR", "n"}, NULL};
        dprintf(1, "!%s\n", STATUS[synaxis_message_commit(m, 1, &increment, NULL)]);
    }
    if (strcmp(m->payload, "interrupted") == 0) {
        __atomic_store_n(&stop, 1, __ATOMIC_RELAXED);
        return synaxis_message_hand_back(m);
    }
    if (strcmp(m->payload, "poison") == 0) {
        snprintf(m->reason, sizeof m->reason, "it is poison");
        return SYNAXIS_FATAL;
    }
    return strcmp(m->payload, "flaky") == 0 && m->deliveries == 1 ? SYNAXIS_RETRY : SYNAXIS_DONE;
}

static void print_log(const char *line, void *arg)
{
    (void)arg;
    dprintf(1, "!%s\n", line);
}

static void do_work(void)
{
    struct synaxis_work_options o = {.group = text("group"),
                                     .concurrency = (uint32_t)number("concurrency"),
                                     .visibility_ms = number("visibility"),
                                     .time_limit_ms = number("limit"),
                                     .log = number("log") ? print_log : NULL,
                                     .stop = &stop};
    report(synaxis_queue_work(client, words[1], handle, NULL, &o), "");
}

static void print_reply(FILE *out, const struct synaxis_reply *r)
{
    if (r->type == SYNAXIS_REPLY_ARRAY || r->type == SYNAXIS_REPLY_MAP) {
        fputc(r->type == SYNAXIS_REPLY_MAP ? '{' : '[', out);
        for (size_t i = 0; i < r->count; i++) {
            fputs(i > 0 ? " " : "", out);
            print_reply(out, &r->elements[i]);
        }
        fputc(r->type == SYNAXIS_REPLY_MAP ? '}' : ']', out);
    } else if (r->type == SYNAXIS_REPLY_INTEGER) {
        fprintf(out, ":%ld", r->integer);
    } else {
        fputs(r->type == SYNAXIS_REPLY_NULL ? "nil" : r->string, out);
    }
}

/* `once COMMAND...` or `idempotent COMMAND...` */
static void do_command(void)
{
    struct synaxis_command_options o = {.idempotent = strcmp(words[0], "idempotent") == 0};
    struct synaxis_reply *reply;
    char *shown;
    size_t len;
    enum synaxis_status status = synaxis_command(client, count - 1, words + 1, NULL, &o, &reply);
    FILE *out = open_memstream(&shown, &len);
    if (reply != NULL) {
        print_reply(out, reply);
    }
    fclose(out);
    report(status, shown);
    free(shown);
    free(reply);
}

static void *increment(void *arg)
{
    for (uint64_t i = 0; i < number("times"); i++) {
        struct synaxis_lock *mine;
        char *value = NULL, next[24];
        if (synaxis_lock_acquire(client, words[1], NULL, &mine) != SYNAXIS_OK) {
            return arg;
        }
        synaxis_cache_get(client, words[1], &value, NULL);
        int len = snprintf(next, sizeof next, "%d", value != NULL ? atoi(value) + 1 : 1);
        synaxis_cache_set(client, words[1], next, (size_t)len, &(struct synaxis_set_options){.fence = mine});
        synaxis_lock_release(mine);
        free(value);
    }
    return arg;
}

/* Eight threads share the client, and increment a key under a lock. */
static void do_threads(void)
{
    pthread_t threads[8];
    for (size_t i = 0; i < 8; i++) {
        pthread_create(&threads[i], NULL, increment, NULL);
    }
    for (size_t i = 0; i < 8; i++) {
        pthread_join(threads[i], NULL);
    }
    do_get();
}

static int count_connections(void)
{
    int found = 0;
    for (int fd = STDERR_FILENO + 1; fd < 1024; fd++) {
        struct stat status;
        found += fstat(fd, &status) == 0 && S_ISSOCK(status.st_mode);
    }
    return found;
}

/* A child reports what it can do with its parent's client and lock, and how many connections it has. */
static void do_fork(void)
{
    pid_t child = fork();
    if (child == 0) {
        enum synaxis_status set = synaxis_cache_set(client, "k", "v", 1, NULL);
        bool lost = synaxis_lock_lost(lock);
        dprintf(1, "OK %s %d %s %d\n", STATUS[set], lost, STATUS[synaxis_lock_release(lock)], count_connections());
        synaxis_close(client);
        _exit(0);
    }
    waitpid(child, NULL, 0);
}

/* This exit handler is the first to be registered, so it runs after OpenSSL's. */
static void delay_exit(void)
{
    if (exit_gate != NULL) {
        report(SYNAXIS_OK, "exiting");
        await_file(exit_gate);
    }
}

/* Starts a schedule, and calls exit() once the file `after` exists. delay_exit() then keeps the process alive until
 * the file `until` exists. */
static void do_exit(void)
{
    struct synaxis_schedule *schedule;
    struct synaxis_schedule_options o = {.every_ms = number("every")};
    enum synaxis_status status = synaxis_queue_schedule(client, words[1], "tick", &o, &schedule);
    report(status, "");
    await_file(text("after"));
    exit_gate = text("until");
    exit(0);
}

/* Reports how many of the calls with a wrong argument were not refused. */
static void do_misuse(void)
{
    char *value;
    struct synaxis *other;
    struct synaxis_lock *none;
    struct synaxis_schedule *schedule;
    const enum synaxis_status results[] = {
        synaxis_connect("", NULL, &other),
        synaxis_connect("127.0.0.1:99999", NULL, &other),
        synaxis_connect("127.0.0.1:1, 127.0.0.1:2", NULL, &other),
        synaxis_connect("ann:secret@127.0.0.1:1", NULL, &other),
        synaxis_connect("127.0.0.1:1", &(struct synaxis_options){.client_name = "a b"}, &other),
        synaxis_semaphore_acquire(client, "a", 0, NULL, &none),
        synaxis_election_campaign(client, "a", "v", &(struct synaxis_lock_options){.shared = true}, &none),
        synaxis_election_leader(client, "a", NULL),
        synaxis_queue_create(client, NULL, NULL),
        synaxis_queue_publish_batch(client, "a", 2, (const char *[]){"x", NULL}, NULL, NULL, NULL),
        synaxis_queue_cancel(client, "a", 1, NULL, NULL),
        synaxis_queue_redrive(client, "a", NULL, 1, NULL, NULL),
        synaxis_queue_dead_letters(client, "a", NULL, 0, NULL),
        synaxis_queue_discard_dead_letters(client, NULL, NULL, NULL),
        synaxis_queue_schedule(client, "a", "b", NULL, &schedule),
        synaxis_queue_schedule(client, "a", "b", &(struct synaxis_schedule_options){.cron = "@daily", .tz = "Mars"},
                               &schedule),
        synaxis_queue_unschedule(client, "a", NULL),
        synaxis_message_commit(NULL, 0, NULL, NULL),
        synaxis_connect("127.0.0.1:1", NULL, NULL),
        synaxis_connect("127.0.0.1:1", &(struct synaxis_options){.database = 16}, &other),
        synaxis_connect("127.0.0.1:1", &(struct synaxis_options){.timeout_ms = 100001}, &other),
        synaxis_connect("127.0.0.1:1", &(struct synaxis_options){.tls_ca = "/no/such/file"}, &other),
        synaxis_lock_acquire(NULL, "a", NULL, &none),
        synaxis_lock_acquire(client, NULL, NULL, &none),
        synaxis_lock_acquire(client, "a", NULL, NULL),
        synaxis_lock_acquire(client, "a", &(struct synaxis_lock_options){.ttl_ms = 99}, &none),
        synaxis_lock_acquire(client, "a", &(struct synaxis_lock_options){.wait_ms = UINT64_MAX - 1}, &none),
        synaxis_cache_set(client, "a", NULL, 1, NULL),
        synaxis_cache_set(client, "a", "", SIZE_MAX, NULL),
        synaxis_cache_get(client, NULL, &value, NULL),
        synaxis_cache_get(client, "a", NULL, NULL),
        synaxis_cache_delete(client, NULL),
        synaxis_cache_get_or_fill(client, "a", 0, NULL, NULL, &value, NULL),
        synaxis_queue_publish(client, "a", NULL, 1, NULL),
        synaxis_queue_publish(client, "a", "", 0, &(struct synaxis_publish_options){.priority = 4}),
        synaxis_queue_publish(client, "a", "", 0, &(struct synaxis_publish_options){.header_count = 1}),
        synaxis_queue_work(client, "a", NULL, NULL, NULL),
        synaxis_queue_work(client, "a", handle, NULL, &(struct synaxis_work_options){.concurrency = 1025}),
        synaxis_command(client, 0, NULL, NULL, NULL, NULL),
        synaxis_command(client, 2, (const char *[]){"GET", NULL}, NULL, NULL, NULL),
        synaxis_command(client, 2, (const char *[]){"select", "1"}, NULL, NULL, NULL),
    };
    size_t accepted = 0;
    for (size_t i = 0; i < sizeof results / sizeof *results; i++) {
        accepted += results[i] != SYNAXIS_INVALID;
    }
    dprintf(1, "OK %zu\n", accepted);
}

int main(void)
{
    static const struct {
        const char *name;
        void (*run)(void);
    } functions[] = {
        {"connect", do_connect}, {"lock", do_lock}, {"lost", do_lost},     {"release", do_release},
        {"set", do_set},         {"get", do_get},   {"delete", do_delete}, {"fill", do_fill},
        {"publish", do_publish}, {"work", do_work}, {"once", do_command},  {"idempotent", do_command},
        {"threads", do_threads}, {"fork", do_fork}, {"misuse", do_misuse}, {"exit", do_exit},
    };
    char line[4096];
    signal(SIGUSR1, on_signal);
    atexit(delay_exit);
    while (fgets(line, sizeof line, stdin) != NULL) {
        count = 0;
        for (char *word = strtok(line, " \n"); word != NULL && count < WORDS_MAX; word = strtok(NULL, " \n")) {
            words[count++] = word;
        }
        for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
            if (strcmp(words[0], functions[i].name) == 0) {
                functions[i].run();
            }
        }
        __atomic_store_n(&stop, 0, __ATOMIC_RELAXED);
    }
    synaxis_close(client); /* A lock may outlast its client. */
    synaxis_lock_release(lock);
    return 0;
}
