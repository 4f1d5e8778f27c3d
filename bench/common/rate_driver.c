/* A load generator that uses less CPU than the servers it measures. redis-benchmark re-registers a connection with its
 * event loop for every reply. That takes longer than a server needs for the command, so redis-benchmark reports its own
 * limit for both servers.
 *
 *   rate_driver -ports P,... [-connections C] [-pipeline N] [-keys K] [-bytes B] [-ms T] [-limit L] [-rate R]
 *               [-waitaof REPLICAS] [-pids PID,...] MODE
 *
 * One thread runs the load for T ms, or until it has begun L pipelines. A connection sends N operations in one write,
 * and is idle again when all replies have arrived. Connections are assigned to the ports in turn.
 *
 * By default the load is a closed loop, in which no connection stays idle. With -rate it is an open loop: R pipelines
 * per second are due at even intervals, and a latency runs from that time, even if no connection was idle then. With
 * -waitaof, each pipeline ends with a WAIT and a WAITAOF for the server's own disk and that many replicas. Without the
 * WAIT, a WAITAOF can take a second (README.md, "The cloud profile").
 *
 * MODE selects the operation from rate_modes.h. What it reads must already exist, because a nil reply ends the run like
 * an error. The result is one line of JSON on stdout, in which a "message" is one operation and a latency covers all N
 * operations. */
#include "../driver.h"
#include "rate_modes.h"

#include <sys/epoll.h>
#include <sys/timerfd.h>

enum { CONNECTIONS_MAX = 1024, READY_MAX = 256, PORTS_MAX = 64, REPLY_TIMEOUT_MS = 60000, WAITER_START_US = 50000 };
enum { REQUEST_BYTES_MAX = 1 << 20, NUMBERS_MAX = 4, NUMBER_DIGITS = 8, SHA_DIGITS = 40, LINE_KEPT = 80 };

static const char script[] = "return redis.call('SET', KEYS[1], ARGV[1])";

static struct {
    const struct mode *mode;
    uint16_t ports[PORTS_MAX];
    uint32_t port_count, connections, pipeline, keys, bytes, ms, limit, rate, waitaof;
    const char *pids;
} options = {.connections = 50, .pipeline = 1, .keys = 10000, .bytes = 32, .ms = 2000, .limit = UINT32_MAX};

/* A request is encoded once. All of its operations have the same length, so only their numbers change later. */
struct request {
    char bytes[REQUEST_BYTES_MAX];
    size_t length, operations, operation_bytes, replies, number_count;
    struct {
        size_t end;
        char placeholder;
    } numbers[NUMBERS_MAX];
};

struct connection {
    struct lane *lane;
    int fd;
    size_t due; /* reply lines still expected */
    char line[LINE_KEPT + 1];
    size_t line_length;        /* `line` has the beginning of a line whose end has not arrived. */
    char field[LINE_KEPT + 1]; /* This is the value of the mode's field, or empty once it has been used. */
    uint32_t lines_until_field;
};

/* A lane has one pipeline in flight at a time. */
struct lane {
    struct connection sender, waiter;
    uint32_t number, step;
    uint64_t began_us;
};

static struct {
    struct request requests[REQUESTS_MAX], waiter;
    uint32_t request_count;
    char sha[SHA_DIGITS + 1];
    uint64_t random, unique;
    struct lane *idle[CONNECTIONS_MAX];
    uint32_t idle_count;
    uint64_t from_us, end_us, begun, finished;
    struct hist latencies;
} load;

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

/* Lengthens the request by `n` bytes, and returns the first of them. */
static char *extend(struct request *r, size_t n)
{
    if (n > REQUEST_BYTES_MAX - r->length) {
        die("-pipeline and -bytes are too large together");
    }
    r->length += n;
    return r->bytes + r->length - n;
}

static void append_header(struct request *r, char type, size_t number)
{
    char header[32];
    size_t n = (size_t)snprintf(header, sizeof header, "%c%zu\r\n", type, number);
    memcpy(extend(r, n), header, n);
}

static void append_argument(struct request *r, const char *text, size_t n)
{
    if (*text == '*') {
        append_header(r, '$', options.bytes);
        memset(extend(r, options.bytes), 'x', options.bytes);
    } else if (*text == '@') {
        append_header(r, '$', SHA_DIGITS);
        memcpy(extend(r, SHA_DIGITS), load.sha, SHA_DIGITS);
    } else {
        append_header(r, '$', n);
        memcpy(extend(r, n), text, n);
    }
    if (text[n - 1] == '#' || text[n - 1] == '%' || text[n - 1] == '!') {
        r->numbers[r->number_count].end = r->length;
        r->numbers[r->number_count++].placeholder = text[n - 1];
    }
    memcpy(extend(r, 2), "\r\n", 2);
}

/* Encodes commands that are written as in rate_modes.h. */
static void append_commands(struct request *r, const char *text)
{
    while (*text != '\0') {
        size_t arguments = 1;
        for (const char *at = text; *at != '\0' && *at != ';'; at++) {
            arguments += *at == ' ';
        }
        append_header(r, '*', arguments);
        while (arguments-- > 0) {
            size_t n = strcspn(text, " ;");
            append_argument(r, text, n);
            text += n + (text[n] != '\0');
        }
        r->replies++;
    }
}

static void encode(struct request *r, const char *text, uint32_t operations)
{
    append_commands(r, text);
    r->operation_bytes = r->length;
    r->operations = operations;
    r->replies *= operations;
    for (uint32_t i = 1; i < operations; i++) {
        memcpy(extend(r, r->operation_bytes), r->bytes, r->operation_bytes);
    }
}

static void encode_requests(void)
{
    char waitaof[64];
    snprintf(waitaof, sizeof waitaof, "WAIT %" PRIu32 " 0;WAITAOF 1 %" PRIu32 " 0", options.waitaof, options.waitaof);
    while (load.request_count < REQUESTS_MAX && options.mode->requests[load.request_count] != NULL) {
        struct request *r = &load.requests[load.request_count];
        encode(r, options.mode->requests[load.request_count++], options.pipeline);
        if (options.waitaof > 0) {
            append_commands(r, waitaof);
        }
    }
    if (options.mode->waiter != NULL) {
        encode(&load.waiter, options.mode->waiter, 1);
    }
}

static uint32_t random_below(uint32_t bound)
{
    load.random = load.random * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)(load.random >> 33) % bound;
}

/* Writes `number` into the digits that precede `end`. */
static void put_number(char *end, int digits, uint64_t number)
{
    for (int digit = 0; digit < digits; digit++, number /= 10) {
        *--end = (char)('0' + number % 10);
    }
}

/* Fills in the numbers of a request and sends it. */
static void send_request(struct connection *c, struct request *r)
{
    for (size_t i = 0; i < r->operations; i++) {
        for (size_t k = 0; k < r->number_count; k++) {
            char *end = r->bytes + i * r->operation_bytes + r->numbers[k].end;
            if (r->numbers[k].placeholder == '!') {
                put_number(end, 2 * NUMBER_DIGITS, load.unique++);
            } else {
                put_number(end, NUMBER_DIGITS,
                           r->numbers[k].placeholder == '#' ? random_below(options.keys) : c->lane->number);
            }
        }
    }
    if (send(c->fd, r->bytes, r->length, MSG_NOSIGNAL) != (ssize_t)r->length) {
        die("send: %s", strerror(errno));
    }
    c->due += r->replies;
}

/* Sends a request whose text contains "^". It is encoded each time, because the length of the field varies. */
static void send_with_field(struct connection *c, const char *text)
{
    static struct request r;
    char filled[256];
    if (c->field[0] == '\0') {
        die("a reply has no field %s", options.mode->field);
    }
    int before = (int)strcspn(text, "^");
    snprintf(filled, sizeof filled, "%.*s%s%s", before, text, c->field, text + before + 1);
    c->field[0] = '\0';
    r.length = r.replies = r.number_count = 0;
    encode(&r, filled, 1);
    send_request(c, &r);
}

/* Keeps the value of the mode's field, which is the second line after its name. */
static void keep_field(struct connection *c, const char *line)
{
    if (c->lines_until_field > 0 && --c->lines_until_field == 0) {
        snprintf(c->field, sizeof c->field, "%.*s", (int)strcspn(line, "\r"), line);
    } else if (strncmp(line, options.mode->field, strlen(options.mode->field)) == 0) {
        c->lines_until_field = 2;
    }
}

/* Checks and counts a line of a reply. No value contains a newline or begins with a type character of RESP, so an array
 * or a bulk string only announces further lines. */
static void count_line(struct connection *c, const char *line)
{
    const char *only = options.mode->reply;
    bool announces = line[0] == '$' || line[0] == '*';
    bool valid = only != NULL ? strncmp(line, only, strlen(only)) == 0
                              : line[0] != '-' && !(announces && (line[1] == '-' || line[1] == '0'));
    if (options.mode->field != NULL) {
        valid = line[0] != '-' && !(c->lane->step + 1 == load.request_count && line[1] == '0');
        keep_field(c, line);
    }
    if (!valid || c->due == 0) {
        die("unexpected reply: %.*s", (int)strcspn(line, "\r"), line);
    }
    c->due--;
    if (announces && line[1] != '-') {
        c->due += line[0] == '$' ? 1 : strtoul(line + 1, NULL, 10);
    }
}

static void keep_line(struct connection *c, const char *bytes, size_t n)
{
    n = n < LINE_KEPT - c->line_length ? n : LINE_KEPT - c->line_length;
    memcpy(c->line + c->line_length, bytes, n);
    c->line_length += n;
    c->line[c->line_length] = '\0';
}

/* Waits for replies, and reads those that are available. */
static void read_replies(struct connection *c)
{
    static char in[1 << 18];
    ssize_t got = recv(c->fd, in, sizeof in, 0);
    if (got <= 0) {
        die("the server closed a connection");
    }
    const char *at = in, *end = in + got;
    for (const char *newline; (newline = memchr(at, '\n', (size_t)(end - at))) != NULL; at = newline + 1) {
        if (c->line_length > 0) {
            keep_line(c, at, (size_t)(newline - at));
            c->line_length = 0;
            at = c->line;
        }
        count_line(c, at);
    }
    if (at < end) {
        keep_line(c, at, (size_t)(end - at));
    }
}

static bool is_mix(void)
{
    return options.mode->percents[0] > 0;
}

static void begin_pipeline(struct lane *l, uint64_t began_us)
{
    l->began_us = began_us;
    l->step = 0;
    if (is_mix()) {
        for (uint32_t rest = random_below(100); rest >= options.mode->percents[l->step]; l->step++) {
            rest -= options.mode->percents[l->step];
        }
    }
    l->waiter.due += options.mode->subscribes ? options.pipeline : 0;
    send_request(&l->sender, &load.requests[l->step]);
    load.begun++;
}

/* Returns when the next pipeline is due, or UINT64_MAX if the last one has begun. */
static uint64_t next_due_us(uint64_t now)
{
    uint64_t due_us = options.rate > 0 ? load.from_us + load.begun * 1000000 / options.rate : now;
    return due_us < load.end_us && load.begun < options.limit ? due_us : UINT64_MAX;
}

static void begin_due_pipelines(uint64_t now)
{
    while (load.idle_count > 0 && next_due_us(now) <= now) {
        begin_pipeline(load.idle[--load.idle_count], next_due_us(now));
    }
}

/* Continues a lane whose request has been answered. */
static void advance(struct lane *l, uint64_t now)
{
    if (!is_mix() && ++l->step < load.request_count) {
        if (options.mode->field != NULL && l->step + 1 == load.request_count) {
            send_with_field(&l->sender, options.mode->requests[l->step]);
        } else {
            send_request(&l->sender, &load.requests[l->step]);
        }
        return;
    }
    hist_record(&load.latencies, now - l->began_us);
    load.finished++;
    load.idle[load.idle_count++] = l;
    if (options.mode->waiter != NULL && !options.mode->subscribes && next_due_us(now) != UINT64_MAX) {
        send_request(&l->waiter, &load.waiter);
    }
    begin_due_pipelines(now);
}

static void open_connection(int epoll, struct lane *l, struct connection *c)
{
    *c = (struct connection){.lane = l, .fd = connect_loopback(options.ports[l->number % options.port_count])};
    epoll_ctl(epoll, EPOLL_CTL_ADD, c->fd, &(struct epoll_event){.events = EPOLLIN, .data.ptr = c});
}

static void open_lanes(int epoll)
{
    static struct lane lanes[CONNECTIONS_MAX];
    for (uint32_t i = 0; i < options.connections; i++) {
        struct lane *l = load.idle[load.idle_count++] = &lanes[i];
        l->number = i;
        open_connection(epoll, l, &l->sender);
        if (options.mode->waiter != NULL) {
            open_connection(epoll, l, &l->waiter);
            send_request(&l->waiter, &load.waiter);
        }
        while (options.mode->subscribes && l->waiter.due > 0) {
            read_replies(&l->waiter);
        }
    }
    if (options.mode->waiter != NULL) {
        usleep(WAITER_START_US); /* A server does not confirm that a client has blocked. */
    }
}

/* Runs the load. The last pipelines are awaited, so that the count includes all that the servers executed. */
static void run(int epoll)
{
    int timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
    epoll_ctl(epoll, EPOLL_CTL_ADD, timer, &(struct epoll_event){.events = EPOLLIN | EPOLLET});
    uint64_t now = load.from_us = now_us(), timer_us = 0;
    load.end_us = now + options.ms * 1000ull;
    for (begin_due_pipelines(now); load.finished < load.begun || next_due_us(now) != UINT64_MAX;) {
        uint64_t due_us = next_due_us(now);
        if (load.idle_count > 0 && due_us != UINT64_MAX && due_us != timer_us) {
            timer_us = due_us;
            timerfd_settime(timer, TFD_TIMER_ABSTIME, &(struct itimerspec){.it_value = timespec_of_us(due_us)}, NULL);
        }
        struct epoll_event ready[READY_MAX];
        int n = epoll_wait(epoll, ready, READY_MAX, REPLY_TIMEOUT_MS);
        if (n <= 0) {
            die("no reply within %d ms", REPLY_TIMEOUT_MS);
        }
        now = now_us();
        for (int i = 0; i < n; i++) {
            struct connection *c = ready[i].data.ptr;
            if (c == NULL) {
                continue; /* The timer has expired. */
            }
            read_replies(c);
            if (c->lane->sender.due == 0 && c->lane->waiter.due == 0) {
                advance(c->lane, now);
            }
        }
        begin_due_pipelines(now);
    }
}

/* Returns false if there is no option called `name`. */
static bool read_option(const char *name, const char *value)
{
    const struct {
        const char *name;
        uint32_t *value;
    } numbers[] = {{"-connections", &options.connections},
                   {"-pipeline", &options.pipeline},
                   {"-keys", &options.keys},
                   {"-bytes", &options.bytes},
                   {"-ms", &options.ms},
                   {"-limit", &options.limit},
                   {"-rate", &options.rate},
                   {"-waitaof", &options.waitaof}};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        if (strcmp(name, numbers[i].name) == 0) {
            *numbers[i].value = (uint32_t)strtoul(value, NULL, 10);
            return true;
        }
    }
    if (strncmp(name, "-port", 5) == 0) {
        options.port_count = read_ports(value, options.ports, PORTS_MAX);
    } else if (strcmp(name, "-pids") == 0) {
        options.pids = value;
    } else {
        return false;
    }
    return true;
}

static void read_options(int argc, char **argv)
{
    bool valid = argc % 2 == 0;
    for (int i = 1; valid && i + 2 < argc; i += 2) {
        valid = read_option(argv[i], argv[i + 1]);
    }
    for (size_t i = 0; i < sizeof modes / sizeof *modes; i++) {
        options.mode = strcmp(argv[argc - 1], modes[i].name) == 0 ? &modes[i] : options.mode;
    }
    if (!valid || options.mode == NULL || options.port_count == 0 || options.connections == 0 ||
        options.connections > CONNECTIONS_MAX || options.pipeline == 0 || options.keys == 0 ||
        options.keys > 100000000 || options.bytes == 0 || (options.mode->field != NULL && options.pipeline > 1)) {
        die("usage: see the head of bench/common/rate_driver.c");
    }
}

int main(int argc, char **argv)
{
    read_options(argc, argv);
    for (uint32_t i = 0; i < options.port_count && strchr(options.mode->requests[0], '@') != NULL; i++) {
        load_script(options.ports[i]);
    }
    encode_requests();
    load.random = now_us();       /* A measured run must not repeat the keys of its warm-up. */
    load.unique = now_us() * 100; /* No earlier run has used a hundred numbers per microsecond. */
    hist_init(&load.latencies);
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    open_lanes(epoll);
    struct meters from = meters_read(options.pids);
    run(epoll);
    print_result(options.mode->name, load.finished * options.pipeline, 0, from, meters_read(options.pids),
                 &load.latencies);
    return 0;
}
