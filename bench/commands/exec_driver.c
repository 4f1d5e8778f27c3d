/* The load generator of bench/commands/transactions.sh and bench/commands/scripts.sh. A job is five SETs on keys with
 * the same hash tag. Each client sends a job in one write, and sends the next when all replies have arrived.
 *
 *   exec_driver -ports P1[,P2,P3] [-c CLIENTS] [-s SECONDS] [-pids P1,P2,P3] singles|exec|evals
 *
 * `singles` sends plain SETs, `exec` wraps them in MULTI and EXEC, and `evals` runs each SET in a script. The result is
 * one line of JSON on stdout, in which a "message" is one job. */
#include "../driver.h"

#include <poll.h>

enum {
    CLIENTS_MAX = 1024,
    NODES_MAX = 16,
    SETS = 5,
    JOBS = 100000,
    WARMUP_US = 1000000,
    LINES_SINGLES = SETS,
    LINES_EXEC = 1 + SETS + 1 + SETS
};

#define TEXT "return redis.call('SET', KEYS[1], ARGV[1])"
#define TEXT_BYTES "42"

struct client {
    int fd;
    uint32_t lines; /* reply lines still expected */
    uint64_t sent_us;
};

struct load {
    struct client clients[CLIENTS_MAX];
    struct pollfd polled[CLIENTS_MAX];
    uint32_t n;
    bool exec, evals;
    uint64_t jobs, refused;
    struct hist times;
};
static struct load load;

static void send_job(struct client *c, uint32_t job)
{
    char out[1024];
    size_t n = load.exec ? (size_t)snprintf(out, sizeof out, "*1\r\n$5\r\nMULTI\r\n") : 0;
    for (uint32_t i = 0; i < SETS; i++) {
        const char *form = load.evals ? "*5\r\n$4\r\nEVAL\r\n$" TEXT_BYTES "\r\n" TEXT
                                        "\r\n$1\r\n1\r\n$14\r\n{job%08u}%u\r\n$16\r\n%016u\r\n"
                                      : "*3\r\n$3\r\nSET\r\n$14\r\n{job%08u}%u\r\n$16\r\n%016u\r\n";
        n += (size_t)snprintf(out + n, sizeof out - n, form, job, i, job);
    }
    n += load.exec ? (size_t)snprintf(out + n, sizeof out - n, "*1\r\n$4\r\nEXEC\r\n") : 0;
    c->lines = load.exec ? LINES_EXEC : LINES_SINGLES;
    c->sent_us = now_us();
    if (send(c->fd, out, n, MSG_NOSIGNAL) != (ssize_t)n) {
        die("send: %s", strerror(errno));
    }
}

/* Reads the available replies. When the job is complete, records its latency and sends the next job. */
static void read_replies(struct client *c)
{
    char in[4096];
    ssize_t got = recv(c->fd, in, sizeof in, 0);
    if (got <= 0) {
        die("a node closed its connection");
    }
    for (ssize_t i = 0; i < got; i++) {
        load.refused += in[i] == '-';
        c->lines -= in[i] == '\n';
    }
    if (c->lines == 0) {
        hist_record(&load.times, now_us() - c->sent_us);
        load.jobs++;
        send_job(c, (uint32_t)rand() % JOBS);
    }
}

static void run_until(uint64_t end_us)
{
    while (now_us() < end_us) {
        if (poll(load.polled, load.n, 1000) <= 0) {
            die("no answer for a second");
        }
        for (uint32_t i = 0; i < load.n; i++) {
            if (load.polled[i].revents != 0) {
                read_replies(&load.clients[i]);
            }
        }
    }
}

int main(int argc, char **argv)
{
    uint16_t ports[NODES_MAX];
    uint32_t n_ports = 0, seconds = 5;
    const char *pids = NULL;
    load.n = 64;
    for (int i = 1; i + 1 < argc; i += 2) {
        n_ports = strcmp(argv[i], "-ports") == 0 ? read_ports(argv[i + 1], ports, NODES_MAX) : n_ports;
        load.n = strcmp(argv[i], "-c") == 0 ? (uint32_t)atoi(argv[i + 1]) : load.n;
        seconds = strcmp(argv[i], "-s") == 0 ? (uint32_t)atoi(argv[i + 1]) : seconds;
        pids = strcmp(argv[i], "-pids") == 0 ? argv[i + 1] : pids;
    }
    if (argc % 2 != 0 || n_ports == 0 || load.n == 0 || load.n > CLIENTS_MAX) {
        die("usage: see the head of bench/commands/exec_driver.c");
    }
    load.exec = strcmp(argv[argc - 1], "exec") == 0;
    load.evals = strcmp(argv[argc - 1], "evals") == 0;
    for (uint32_t i = 0; i < load.n; i++) {
        load.clients[i].fd = connect_loopback(ports[i % n_ports]);
        load.polled[i] = (struct pollfd){.fd = load.clients[i].fd, .events = POLLIN};
        send_job(&load.clients[i], i);
    }
    run_until(now_us() + WARMUP_US);
    load.jobs = load.refused = 0;
    load.times = (struct hist){0};
    struct meters from = meters_read(pids);
    run_until(from.at_us + (uint64_t)seconds * 1000000);
    print_result(argv[argc - 1], load.jobs, load.refused, from, meters_read(pids), &load.times);
    return 0;
}
