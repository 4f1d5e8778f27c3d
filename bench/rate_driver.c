/* A load generator that uses less CPU than the servers it measures. redis-benchmark re-registers a connection with its
 * event loop for every reply. That takes longer than a server needs for the command, so redis-benchmark reports its own
 * limit for both servers.
 *
 *   rate_driver -ports P,... [-connections C] [-pipeline N] [-keys K] [-bytes B] [-ms T] [-pids PID,...] MODE
 *
 * The load is a closed loop on one thread: each connection sends N operations in one write, and sends the next N when
 * all replies have arrived. Connections are assigned to the ports in turn. MODE selects the operation from the table
 * below. What it reads must already exist, because a nil reply ends the run like an error. The result is one line of
 * JSON on stdout, in which a "message" is one operation and a latency covers all N operations. */
#include "driver.h"

#include <sys/epoll.h>

enum { CONNECTIONS_MAX = 1024, READY_MAX = 256, ARGUMENTS_MAX = 5, NUMBER_DIGITS = 8, REQUEST_MAX = 1 << 20 };
enum { PORTS_MAX = 64, COMMANDS_MAX = 4, SHA_DIGITS = 40, REPLY_TIMEOUT_MS = 60000 };

/* An operation consists of one or more commands. In an argument, eight # at the end stand for a random number below K,
 * "*" stands for a value of B bytes, and "@" stands for the SHA1 digest of the script. */
struct mode {
    const char *name;
    const char *commands[COMMANDS_MAX][ARGUMENTS_MAX + 1];
    uint32_t reply_lines;
};

static const struct mode modes[] = {
    {"get", {{"GET", "key:0000########"}}, 2},
    {"set", {{"SET", "key:0000########", "*"}}, 1},
    {"lpush", {{"LPUSH", "list", "*"}}, 1},
    {"hset", {{"HSET", "hash", "element:########", "*"}}, 1},
    {"zadd", {{"ZADD", "zset", "########", "element:########"}}, 1},
    {"sadd", {{"SADD", "set", "element:########"}}, 1},
    {"hget", {{"HGET", "hash", "element:########"}}, 2},
    {"zscore", {{"ZSCORE", "zset", "element:########"}}, 2},
    {"lrange", {{"LRANGE", "list", "0", "99"}}, 201},
    {"evalsha", {{"EVALSHA", "@", "1", "key:0000########", "*"}}, 1},
    {"multi", {{"MULTI"}, {"SET", "key:0000########", "*"}, {"SET", "key:0000########", "*"}, {"EXEC"}}, 6},
};

static const char script[] = "return redis.call('SET', KEYS[1], ARGV[1])";

struct lane {
    int fd;
    size_t due; /* reply lines still expected */
    uint64_t sent_us;
};

struct load {
    const struct mode *mode;
    uint32_t pipeline, keys, bytes;
    char request[REQUEST_MAX];
    char sha[SHA_DIGITS + 1];
    size_t operation_bytes, number_ends[COMMANDS_MAX * ARGUMENTS_MAX], numbers;
    uint64_t random;
};
static struct load load;

/* Loads the script into the server at `port`, and stores its digest. */
static void load_script(uint16_t port)
{
    char line[256] = "";
    int fd = connect_loopback(port);
    dprintf(fd, "*3\r\n$6\r\nSCRIPT\r\n$4\r\nLOAD\r\n$%zu\r\n%s\r\n", strlen(script), script);
    FILE *replies = fdopen(fd, "r");
    if (replies == NULL || fgets(line, sizeof line, replies) == NULL || strcmp(line, "$40\r\n") != 0 ||
        fgets(load.sha, sizeof load.sha, replies) == NULL) {
        die("SCRIPT LOAD failed: %s", line);
    }
    fclose(replies);
}

/* Encodes a command at offset `n` of the request, and returns the offset of its end. */
static size_t append_command(size_t n, const char *const *arguments)
{
    static char value[REQUEST_MAX / 4];
    memset(value, 'x', load.bytes);
    size_t count = 0;
    while (arguments[count] != NULL) {
        count++;
    }
    n += (size_t)snprintf(load.request + n, REQUEST_MAX - n, "*%zu\r\n", count);
    for (size_t i = 0; i < count; i++) {
        const char *argument = strcmp(arguments[i], "*") == 0 ? value : arguments[i];
        argument = strcmp(argument, "@") == 0 ? load.sha : argument;
        n += (size_t)snprintf(load.request + n, REQUEST_MAX - n, "$%zu\r\n%s\r\n", strlen(argument), argument);
        if (strchr(argument, '#') != NULL) {
            load.number_ends[load.numbers++] = n - 2;
        }
    }
    return n;
}

/* Builds the pipeline once. All operations have the same length, so only their numbers change later. */
static void prepare(void)
{
    for (size_t i = 0; i < COMMANDS_MAX && load.mode->commands[i][0] != NULL; i++) {
        load.operation_bytes = append_command(load.operation_bytes, load.mode->commands[i]);
    }
    if (load.operation_bytes * load.pipeline > REQUEST_MAX) {
        die("-pipeline and -bytes are too large together");
    }
    for (uint32_t i = 1; i < load.pipeline; i++) {
        memcpy(load.request + i * load.operation_bytes, load.request, load.operation_bytes);
    }
}

/* Writes a random number into the digits that precede `end`. */
static void put_number(char *end)
{
    load.random = load.random * 6364136223846793005u + 1442695040888963407u;
    for (uint64_t number = (load.random >> 33) % load.keys, digit = 0; digit < NUMBER_DIGITS; digit++, number /= 10) {
        *--end = (char)('0' + number % 10);
    }
}

/* Fills in random numbers and sends the pipeline. */
static void send_pipeline(struct lane *l, uint64_t now)
{
    for (uint32_t i = 0; i < load.pipeline; i++) {
        for (size_t k = 0; k < load.numbers; k++) {
            put_number(load.request + i * load.operation_bytes + load.number_ends[k]);
        }
    }
    size_t n = load.operation_bytes * load.pipeline;
    if (send(l->fd, load.request, n, MSG_NOSIGNAL) != (ssize_t)n) {
        die("send: %s", strerror(errno));
    }
    l->due = (size_t)load.mode->reply_lines * load.pipeline;
    l->sent_us = now;
}

/* Reads the available replies. Returns true when the whole pipeline has been answered. */
static bool read_replies(struct lane *l)
{
    static char in[1 << 18];
    ssize_t got = recv(l->fd, in, sizeof in, MSG_DONTWAIT);
    if (got <= 0) {
        die("the server closed a connection");
    }
    /* No value contains a minus sign, so one can only belong to an error or to nil. */
    const char *end = in + got, *minus = memchr(in, '-', (size_t)got);
    if (minus != NULL) {
        die("error or nil: %.*s", (int)(end - minus < 80 ? end - minus : 80), minus);
    }
    for (const char *at = in; (at = memchr(at, '\n', (size_t)(end - at))) != NULL; at++) {
        if (l->due-- == 0) {
            die("the server sent more than was asked for");
        }
    }
    return l->due == 0;
}

int main(int argc, char **argv)
{
    static struct lane lanes[CONNECTIONS_MAX];
    uint32_t connections = 50, ms = 2000;
    uint16_t ports[PORTS_MAX];
    uint32_t port_count = 0;
    const char *pids = NULL, *mode = argc > 1 ? argv[argc - 1] : "";
    struct hist h;
    load = (struct load){.pipeline = 1, .keys = 10000, .bytes = 32, .random = 1};
    for (int i = 1; i + 2 < argc; i += 2) {
        uint32_t v = (uint32_t)atol(argv[i + 1]);
        port_count = strncmp(argv[i], "-port", 5) == 0 ? read_ports(argv[i + 1], ports, PORTS_MAX) : port_count;
        connections = strcmp(argv[i], "-connections") == 0 ? v : connections;
        load.pipeline = strcmp(argv[i], "-pipeline") == 0 ? v : load.pipeline;
        load.keys = strcmp(argv[i], "-keys") == 0 ? v : load.keys;
        load.bytes = strcmp(argv[i], "-bytes") == 0 ? v : load.bytes;
        ms = strcmp(argv[i], "-ms") == 0 ? v : ms;
        pids = strcmp(argv[i], "-pids") == 0 ? argv[i + 1] : pids;
    }
    for (size_t i = 0; i < sizeof modes / sizeof *modes; i++) {
        load.mode = strcmp(mode, modes[i].name) == 0 ? &modes[i] : load.mode;
    }
    if (load.mode == NULL || port_count == 0 || connections == 0 || connections > CONNECTIONS_MAX ||
        load.pipeline == 0 || load.keys == 0 || load.keys > 100000000 || load.bytes == 0 ||
        load.bytes > REQUEST_MAX / 8) {
        die("usage: see the head of bench/rate_driver.c");
    }
    for (uint32_t i = 0; i < port_count && strcmp(mode, "evalsha") == 0; i++) {
        load_script(ports[i]);
    }
    prepare();
    hist_init(&h);
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    for (uint32_t i = 0; i < connections; i++) {
        lanes[i].fd = connect_loopback(ports[i % port_count]);
        epoll_ctl(epoll, EPOLL_CTL_ADD, lanes[i].fd, &(struct epoll_event){.events = EPOLLIN, .data.ptr = &lanes[i]});
    }
    struct meters from = meters_read(pids);
    uint64_t now = from.at_us, end = now + ms * 1000ull, answered = 0;
    for (uint32_t i = 0; i < connections; i++) {
        send_pipeline(&lanes[i], now);
    }
    /* The last pipelines are awaited, so that the count includes every operation that the servers executed. */
    for (uint32_t active = connections; active > 0;) {
        struct epoll_event ready[READY_MAX];
        int n = epoll_wait(epoll, ready, READY_MAX, REPLY_TIMEOUT_MS);
        if (n <= 0) {
            die("no reply within %d ms", REPLY_TIMEOUT_MS);
        }
        now = now_us();
        for (int i = 0; i < n; i++) {
            struct lane *l = ready[i].data.ptr;
            if (read_replies(l)) {
                answered += load.pipeline;
                hist_record(&h, now - l->sent_us);
                if (now < end) {
                    send_pipeline(l, now);
                } else {
                    active--;
                }
            }
        }
    }
    print_result(mode, answered, 0, from, meters_read(pids), &h);
    return 0;
}
