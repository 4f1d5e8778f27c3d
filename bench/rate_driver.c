/* A GET and SET load generator that uses less CPU than the servers it measures. redis-benchmark re-registers a
 * connection with its event loop for every reply. That takes longer than a server needs for the command, so
 * redis-benchmark reports its own limit for both servers.
 *
 *   rate_driver -port P [-connections C] [-pipeline N] [-keys K] [-bytes B] [-ms T] [-pids PID,...] get|set
 *
 * The load is a closed loop on one thread: each connection sends N commands for random keys in one write, and sends the
 * next N when all replies have arrived. The keys (key:<12 digits>) must already exist, with values of B bytes. The
 * result is one line of JSON on stdout, in which a "message" is one command and a latency covers all N commands. */
#include "driver.h"

#include <sys/epoll.h>

enum { CONNECTIONS_MAX = 1024, READY_MAX = 256, KEY_BYTES = 16, REQUEST_MAX = 1 << 20 };

struct lane {
    int fd;
    size_t due; /* reply bytes still expected */
    uint64_t sent_us;
};

struct load {
    uint32_t pipeline, keys, bytes;
    bool set;
    char request[REQUEST_MAX];
    size_t command_bytes, key_at, answer_bytes;
    uint64_t random;
};
static struct load load;

/* Builds the pipeline of commands once. All commands have the same length, so only their keys change later. */
static void prepare(void)
{
    char value[REQUEST_MAX / 4];
    memset(value, 'x', load.bytes);
    int n = load.set
                ? snprintf(load.request, REQUEST_MAX / 2, "*3\r\n$3\r\nSET\r\n$%d\r\nkey:%012u\r\n$%u\r\n%.*s\r\n",
                           KEY_BYTES, 0u, load.bytes, (int)load.bytes, value)
                : snprintf(load.request, REQUEST_MAX / 2, "*2\r\n$3\r\nGET\r\n$%d\r\nkey:%012u\r\n", KEY_BYTES, 0u);
    load.command_bytes = (size_t)n;
    load.key_at = (size_t)(strstr(load.request, "key:") - load.request) + 4;
    load.answer_bytes = load.set ? 5 : (size_t)snprintf(NULL, 0, "$%u\r\n", load.bytes) + load.bytes + 2;
    if (load.command_bytes * load.pipeline > REQUEST_MAX) {
        die("-pipeline and -bytes are too large together");
    }
    for (uint32_t i = 1; i < load.pipeline; i++) {
        memcpy(load.request + i * load.command_bytes, load.request, load.command_bytes);
    }
}

/* Fills in random keys and sends the pipeline. */
static void send_pipeline(struct lane *l, uint64_t now)
{
    for (uint32_t i = 0; i < load.pipeline; i++) {
        load.random = load.random * 6364136223846793005u + 1442695040888963407u;
        char *end = load.request + i * load.command_bytes + load.key_at + 12;
        for (uint64_t key = (load.random >> 33) % load.keys, digit = 0; digit < 8; digit++, key /= 10) {
            *--end = (char)('0' + key % 10);
        }
    }
    size_t n = load.command_bytes * load.pipeline;
    if (send(l->fd, load.request, n, MSG_NOSIGNAL) != (ssize_t)n) {
        die("send: %s", strerror(errno));
    }
    l->due = load.answer_bytes * load.pipeline;
    l->sent_us = now;
}

/* Reads the available replies. Returns true when the whole pipeline has been answered. */
static bool read_replies(struct lane *l)
{
    static char in[1 << 18];
    ssize_t got = recv(l->fd, in, sizeof in, MSG_DONTWAIT);
    if (got <= 0 || (size_t)got > l->due) {
        die("what came is no answer to what was asked");
    }
    if (l->due == load.answer_bytes * load.pipeline && in[0] != (load.set ? '+' : '$')) {
        die("refused: %.*s", (int)(got < 80 ? got : 80), in);
    }
    l->due -= (size_t)got;
    return l->due == 0;
}

int main(int argc, char **argv)
{
    static struct lane lanes[CONNECTIONS_MAX];
    uint32_t connections = 50, ms = 2000;
    uint16_t port = 0;
    const char *pids = NULL, *mode = argc > 1 ? argv[argc - 1] : "";
    struct hist h;
    load = (struct load){.pipeline = 1, .keys = 10000, .bytes = 32, .random = 1};
    for (int i = 1; i + 2 < argc; i += 2) {
        uint32_t v = (uint32_t)atol(argv[i + 1]);
        port = strcmp(argv[i], "-port") == 0 ? (uint16_t)v : port;
        connections = strcmp(argv[i], "-connections") == 0 ? v : connections;
        load.pipeline = strcmp(argv[i], "-pipeline") == 0 ? v : load.pipeline;
        load.keys = strcmp(argv[i], "-keys") == 0 ? v : load.keys;
        load.bytes = strcmp(argv[i], "-bytes") == 0 ? v : load.bytes;
        ms = strcmp(argv[i], "-ms") == 0 ? v : ms;
        pids = strcmp(argv[i], "-pids") == 0 ? argv[i + 1] : pids;
    }
    load.set = strcmp(mode, "set") == 0;
    if ((!load.set && strcmp(mode, "get") != 0) || port == 0 || connections == 0 || connections > CONNECTIONS_MAX ||
        load.pipeline == 0 || load.keys == 0 || load.keys > 100000000 || load.bytes == 0 ||
        load.bytes > REQUEST_MAX / 8) {
        die("usage: see the head of bench/rate_driver.c");
    }
    prepare();
    hist_init(&h);
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    for (uint32_t i = 0; i < connections; i++) {
        lanes[i].fd = connect_loopback(port);
        epoll_ctl(epoll, EPOLL_CTL_ADD, lanes[i].fd, &(struct epoll_event){.events = EPOLLIN, .data.ptr = &lanes[i]});
    }
    struct meters from = meters_read(pids);
    uint64_t now = from.at_us, end = now + ms * 1000ull, answered = 0;
    for (uint32_t i = 0; i < connections; i++) {
        send_pipeline(&lanes[i], now);
    }
    while (now < end) {
        struct epoll_event ready[READY_MAX];
        int n = epoll_wait(epoll, ready, READY_MAX, 1000);
        if (n <= 0) {
            die("no answer within a second");
        }
        now = now_us();
        for (int i = 0; i < n; i++) {
            struct lane *l = ready[i].data.ptr;
            if (read_replies(l)) {
                answered += load.pipeline;
                hist_record(&h, now - l->sent_us);
                send_pipeline(l, now);
            }
        }
    }
    print_result(mode, answered, 0, from, meters_read(pids), &h);
    return 0;
}
