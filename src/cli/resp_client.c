/* One command at a time over one connection, with a deadline on everything.
 *
 * Not here: what replies mean. Sockets are non-blocking and every wait is a poll that ends at the deadline. A connection that
 * failed in any way is closed, never reused: a late reply could be taken for another command's. */
#include "cli/resp_client.h"

#include "client/dial.h"
#include "client/process.h"
#include "client/reply_scan.h"
#include "communication/resp.h"
#include "utils/assert.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum {
    CONNECT_MS = 1000,
    RETRY_MS = 50,
    PIECE_BYTES = 256 * 1024,     /* the most that is copied or encrypted for one send */
    DIGESTED_BYTES_PER_MS = 32 * 1024, /* a node that has received a large command may be busy with it for that long */
    STOP_MS = 100,   /* how long a wait may not notice *stop, */
    ASLEEP_MS = 1000 /* and that the machine slept beyond its deadline: poll's own clock stands still meanwhile */
};

uint64_t now_us(void)
{
    struct timespec t;
    clock_gettime(CLOCK_BOOTTIME, &t);
    return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

uint64_t now_ms(void)
{
    return now_us() / 1000;
}

uint32_t login_database(const struct resp_login *l, const struct endpoint *e)
{
    return l->database != UINT32_MAX ? l->database : e->database;
}

/* Returns true if the socket becomes ready for `what` before the deadline, and before the client is stopped. */
static bool wait_socket(const struct resp_client *c, short what, uint64_t deadline_ms)
{
    uint64_t longest_ms = c->stop != NULL ? STOP_MS : ASLEEP_MS;
    for (;;) {
        uint64_t now = now_ms();
        if (now >= deadline_ms || resp_client_is_stopped(c)) {
            return false;
        }
        uint64_t left = deadline_ms - now;
        struct pollfd p = {.fd = c->wire.fd, .events = what};
        int n = poll(&p, 1, (int)(left > longest_ms ? longest_ms : left));
        if (n > 0 || (n < 0 && errno != EINTR)) {
            return true;
        }
    }
}

void resp_client_init(struct resp_client *c, const struct endpoint *endpoints, uint32_t n, struct resp_login login)
{
    syn_assert(n > 0 && n <= ENDPOINTS_MAX);
    *c = (struct resp_client){.n_endpoints = n, .login = login, .wire.fd = -1, .process = process_identity()};
    memcpy(c->endpoints, endpoints, n * sizeof *endpoints);
    buf_init(&c->in);
}

void resp_client_close(struct resp_client *c)
{
    channel_close(&c->wire);
    node_watch_close(&c->watch);
    c->reply_len = 0;
    buf_clear(&c->in);
}

void resp_client_trim(struct resp_client *c)
{
    if (c->in.len > c->reply_len) {
        resp_client_close(c);
    }
    c->in.len = c->reply_len = 0;
    if (c->in.cap > 4 * PIECE_BYTES) {
        buf_fini(&c->in);
    }
}

bool resp_client_is_stopped(const struct resp_client *c)
{
    return (c->stop != NULL && __atomic_load_n(c->stop, __ATOMIC_RELAXED) != 0) || c->process != process_identity();
}

/* Chooses the address for the next try. */
static void move_on(struct resp_client *c)
{
    c->at = c->successor > 0 ? c->successor - 1 : (c->at + 1) % c->n_endpoints;
    c->successor = 0;
}

/* Returns true if the client should leave its node, and sets c->successor. */
static bool has_better_node(struct resp_client *c, uint64_t deadline_ms)
{
    uint32_t better = 0;
    c->successor = c->n_endpoints > 1 && node_watch_find_better(c, deadline_ms, &better) ? better + 1 : 0;
    return c->successor > 0;
}

/* Waits until the socket is ready for `what`, and checks the node's health meanwhile, but not before quiet_ms have passed. CALL_UNREACHABLE means
 * that the client should leave the node. */
static enum call_status await_node(struct resp_client *c, short what, uint64_t deadline_ms, uint64_t quiet_ms)
{
    bool watched = c->n_endpoints > 1 && !(c->stays && c->was_asked);
    for (uint64_t check_ms = now_ms() + quiet_ms + NODE_WATCH_INTERVAL_MS;; check_ms = now_ms() + NODE_WATCH_INTERVAL_MS) {
        if (wait_socket(c, what, watched && check_ms < deadline_ms ? check_ms : deadline_ms)) {
            return CALL_OK;
        }
        if (now_ms() >= deadline_ms || resp_client_is_stopped(c)) {
            return CALL_TIMEOUT;
        }
        if (has_better_node(c, deadline_ms)) {
            return CALL_UNREACHABLE;
        }
        if (poll(&(struct pollfd){.fd = c->wire.fd, .events = what}, 1, 0) > 0) { /* The check may have lasted until the deadline. */
            return CALL_OK;
        }
    }
}

/* Makes room for n more bytes. Unlike buf_reserve, it returns false when memory runs out, which a large command or reply can cause. */
static bool try_reserve(struct buf *b, size_t n)
{
    size_t needed = b->len + n, cap = b->cap + b->cap / 2 > needed ? b->cap + b->cap / 2 : needed;
    if (b->cap >= needed) {
        return true;
    }
    uint8_t *grown = realloc(b->ptr, cap);
    if (grown != NULL) {
        b->ptr = grown;
        b->cap = cap;
    }
    return grown != NULL;
}

void resp_client_fini(struct resp_client *c)
{
    resp_client_close(c);
    buf_fini(&c->in);
    buf_fini(&c->refusal);
}

static void fail(struct resp_client *c, const char *what)
{
    const struct endpoint *e = &c->endpoints[c->at];
    snprintf(c->why, sizeof c->why, "%s:%u: %s", e->host, e->port, c->successor > 0 ? "the node is frozen or cut off" : what);
    if (!resp_client_is_stopped(c)) {
        channel_abort(&c->wire);
    }
    resp_client_close(c);
}

void resp_command(struct buf *out, const slice_t *argv, uint32_t argc)
{
    resp_array(out, argc);
    for (uint32_t i = 0; i < argc; i++) {
        resp_bulk(out, argv[i]);
    }
}

/* Appends what has arrived to c->in. Returns NULL, or why the connection has failed. */
static const char *receive(struct resp_client *c)
{
    if (!try_reserve(&c->in, CHANNEL_RECV_BYTES_MAX)) {
        return "there is not enough memory for the reply";
    }
    ssize_t n = channel_recv(&c->wire, &c->in);
    bool failed = n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR);
    return failed ? channel_failure(&c->wire, n == 0 ? "the connection was closed" : strerror(errno)) : NULL;
}

/* A node reads no further commands while its replies are unread, so a pipeline receives them while it waits to send. */
static bool send_all(struct resp_client *c, uint64_t deadline_ms, slice_t bytes, bool is_pipeline)
{
    size_t sent = 0;
    while (sent < bytes.len || channel_has_unsent(&c->wire)) {
        size_t piece = channel_has_unsent(&c->wire) ? 0 : bytes.len - sent < PIECE_BYTES ? bytes.len - sent : PIECE_BYTES;
        ssize_t n = channel_send(&c->wire, slice_of(bytes.ptr + sent, piece));
        sent += n > 0 ? (size_t)n : 0;
        if (n < 0 && errno != EAGAIN && errno != EINTR) {
            return false;
        }
        if ((n < 0 || channel_has_unsent(&c->wire)) &&
            (await_node(c, is_pipeline ? POLLOUT | POLLIN : POLLOUT, deadline_ms, 0) != CALL_OK || (is_pipeline && receive(c) != NULL))) {
            return false;
        }
    }
    c->sent_bytes += bytes.len;
    return true;
}

/* Large arguments are sent from where they are, without a copy. */
static bool send_command(struct resp_client *c, uint64_t deadline_ms, const slice_t *argv, uint32_t argc)
{
    struct buf out = {0};
    bool ok = true;
    buf_printf(&out, "*%u\r\n", argc);
    for (uint32_t i = 0; i < argc && ok; i++) {
        buf_printf(&out, "$%zu\r\n", argv[i].len);
        if (out.len + argv[i].len > PIECE_BYTES) {
            ok = send_all(c, deadline_ms, buf_slice(&out), false) && send_all(c, deadline_ms, argv[i], false);
            buf_clear(&out);
        } else {
            buf_append_slice(&out, argv[i]);
        }
        buf_append_str(&out, "\r\n");
    }
    ok = ok && send_all(c, deadline_ms, buf_slice(&out), false);
    buf_fini(&out);
    return ok;
}

static enum call_status read_more(struct resp_client *c, uint64_t deadline_ms)
{
    enum call_status s = await_node(c, POLLIN, deadline_ms, c->sent_bytes / DIGESTED_BYTES_PER_MS);
    c->sent_bytes = 0;
    if (s != CALL_OK) {
        fail(c, "no answer in time");
        return s;
    }
    const char *failure = receive(c);
    if (failure != NULL) {
        fail(c, failure);
        return CALL_UNREACHABLE;
    }
    return CALL_OK;
}

static void take_push(struct resp_client *c, size_t len)
{
    if (c->on_push != NULL) {
        c->on_push(c->push_arg, slice_of(c->in.ptr, len));
    }
    buf_consume(&c->in, len);
}

bool resp_await_push(struct resp_client *c, uint64_t deadline_ms)
{
    buf_consume(&c->in, c->reply_len);
    c->reply_len = 0;
    for (struct reply_scan scan = {0};;) {
        size_t n = reply_scan_size(&scan, buf_slice(&c->in));
        if (n > 0 && n != SIZE_MAX && c->in.ptr[0] == '>') {
            take_push(c, n);
            return true;
        }
        if (n == 0 && !wait_socket(c, POLLIN, deadline_ms)) {
            return true;
        }
        if (n > 0) {
            fail(c, "the node sent a reply that was not asked for");
        }
        if (n > 0 || read_more(c, UINT64_MAX) != CALL_OK) {
            move_on(c);
            return false;
        }
    }
}

/* Reads until a whole reply is at the front of in; pushes on the way go to on_push. */
static enum call_status read_reply(struct resp_client *c, uint64_t deadline_ms, slice_t *reply)
{
    for (struct reply_scan scan = {0};;) {
        size_t n = reply_scan_size(&scan, buf_slice(&c->in));
        if (n == SIZE_MAX) {
            fail(c, "the answer is not RESP: is this a Synaxis RESP port?");
            return CALL_UNREACHABLE;
        }
        if (n > 0 && c->in.ptr[0] == '>') {
            take_push(c, n);
        } else if (n > 0) {
            c->reply_len = n;
            c->has_replied = true;
            *reply = slice_of(c->in.ptr, n);
            return CALL_OK;
        } else {
            enum call_status s = read_more(c, deadline_ms);
            if (s != CALL_OK) {
                return s;
            }
        }
    }
}

static enum call_status exchange(struct resp_client *c, uint64_t deadline_ms, const slice_t *argv, uint32_t argc, slice_t *reply)
{
    buf_consume(&c->in, c->reply_len);
    c->reply_len = 0;
    if (!send_command(c, deadline_ms, argv, argc)) {
        fail(c, channel_failure(&c->wire, "the connection was closed"));
        return CALL_UNREACHABLE;
    }
    return read_reply(c, deadline_ms, reply);
}

/* HELLO 3 also authenticates; a refusal, here or of the database, becomes the command's own reply, so that the user sees NOAUTH or WRONGPASS. */
static enum call_status greet(struct resp_client *c, const char *secret, uint64_t deadline_ms, slice_t *reply)
{
    slice_t password = slice_str(secret != NULL ? secret : "");
    while (password.len > 0 && (password.ptr[password.len - 1] == '\n' || password.ptr[password.len - 1] == '\r')) {
        password.len--; /* a variable that was made from a file; no server has such a password */
    }
    slice_t hello[7] = {SLICE_LIT("HELLO"), SLICE_LIT("3"), SLICE_LIT("AUTH"), slice_str(c->login.user != NULL ? c->login.user : "default"), password};
    const slice_t auth[] = {SLICE_LIT("AUTH"), c->login.user != NULL ? hello[3] : password, password};
    uint32_t argc = secret != NULL ? 5 : 2;
    if (c->login.name != NULL) {
        hello[argc++] = SLICE_LIT("SETNAME");
        hello[argc++] = slice_str(c->login.name);
    }
    enum call_status s = !c->login.resp2            ? exchange(c, deadline_ms, hello, argc, reply)
                         : secret != NULL ? exchange(c, deadline_ms, auth, c->login.user != NULL ? 3 : 2, reply)
                                                     : CALL_OK;
    uint32_t database = login_database(&c->login, &c->endpoints[c->at]);
    if (s != CALL_OK || resp_error_word(*reply).len > 0 || database == 0) {
        return s;
    }
    char number[12];
    int n = snprintf(number, sizeof number, "%u", database);
    const slice_t select[] = {SLICE_LIT("SELECT"), slice_of(number, (size_t)n)};
    return exchange(c, deadline_ms, select, 2, reply);
}

/* A password file may change before the node restarts with it, so the previous password is tried too. */
static enum call_status log_in(struct resp_client *c, uint64_t deadline_ms, slice_t *reply)
{
    struct buf current = {0}, previous = {0};
    if (c->login.reload_password != NULL) {
        c->login.reload_password(&current, &previous);
    }
    enum call_status s = greet(c, current.len > 0 ? (const char *)current.ptr : c->login.password, deadline_ms, reply);
    if (s == CALL_OK && previous.len > 0 && slice_ieq(resp_error_word(*reply), "WRONGPASS")) {
        s = greet(c, (const char *)previous.ptr, deadline_ms, reply);
    }
    buf_fini(&current);
    buf_fini(&previous);
    return s;
}

bool resp_is_at_maxclients(slice_t reply)
{
    slice_t full = SLICE_LIT("-ERR max number of clients");
    return reply.len > full.len && memcmp(reply.ptr, full.ptr, full.len) == 0;
}

bool resp_client_would_retry(const struct resp_client *c, slice_t reply)
{
    return resp_worth_retrying(reply) || ((c->persistent || c->n_endpoints > 1) && !c->was_asked && resp_is_at_maxclients(reply));
}

static enum call_status open_connection(struct resp_client *c, uint64_t deadline_ms, slice_t *reply)
{
    bool resolved = dial_await_name(c->endpoints, c->n_endpoints, c->at, deadline_ms, c->stop);
    uint64_t began_ms = now_ms(), limit = began_ms + (resolved ? CONNECT_MS : 0);
    c->was_asked = false;
    if (!channel_open(&c->wire, &c->endpoints[c->at], limit < deadline_ms ? limit : deadline_ms, c->why, sizeof c->why)) {
        return CALL_UNREACHABLE;
    }
    c->peer = (struct sockaddr_storage){0};
    if (getpeername(c->wire.fd, (struct sockaddr *)&c->peer, &(socklen_t){sizeof c->peer}) != 0) {
        fail(c, "the connection was closed");
        return CALL_UNREACHABLE;
    }
    enum call_status s = log_in(c, deadline_ms, reply);
    if (s == CALL_OK && resp_error_word(*reply).len == 0) {
        *reply = SLICE_NONE;
        node_watch_connected(&c->watch, now_ms() - began_ms);
    } else if (s == CALL_OK) {
        /* A retry on this connection would run as another user or in another database. */
        channel_close(&c->wire);
        c->at = resp_client_would_retry(c, *reply) ? (c->at + 1) % c->n_endpoints : c->at;
    }
    return s;
}

/* Connects when there is no connection; *reply is empty, or the error with which the node refused the greeting. */
static enum call_status be_connected(struct resp_client *c, uint64_t deadline_ms, slice_t *reply)
{
    *reply = SLICE_NONE;
    enum call_status s = c->wire.fd >= 0 ? CALL_OK : open_connection(c, deadline_ms, reply);
    if (s != CALL_OK && c->has_replied && c->login.on_tls_refusal != NULL && channel_is_tls_refusal(c->why)) {
        c->login.on_tls_refusal(c->why);
    }
    return s;
}

static enum call_status attempt_call(struct resp_client *c, uint64_t deadline_ms, const slice_t *argv, uint32_t argc, slice_t *reply)
{
    enum call_status s = be_connected(c, deadline_ms, reply);
    c->was_asked = s == CALL_OK && reply->len == 0;
    s = c->was_asked ? exchange(c, deadline_ms, argv, argc, reply) : s;
    c->maybe_executed |= c->was_asked && (s != CALL_OK || slice_ieq(resp_error_word(*reply), "UNCERTAIN"));
    return s;
}

slice_t resp_error_word(slice_t reply)
{
    if (!resp_is_error(reply)) {
        return SLICE_NONE;
    }
    const uint8_t *from = reply.ptr + 1, *end = reply.ptr + reply.len;
    if (reply.ptr[0] == '!') {
        const uint8_t *line = memchr(from, '\n', (size_t)(end - from));
        from = line != NULL ? line + 1 : end;
    }
    const uint8_t *p = from;
    while (p < end && *p != ' ' && *p != '\r') {
        p++;
    }
    return slice_of(from, (size_t)(p - from));
}

bool resp_lacks_quorum(slice_t reply)
{
    slice_t word = resp_error_word(reply);
    return slice_ieq(word, "NOQUORUM") || slice_ieq(word, "NOREPLICAS");
}

bool resp_worth_retrying(slice_t reply)
{
    static const char *const words[] = {"LOADING", "UNCERTAIN", "NOQUORUM", "NOREPLICAS", "BUSY", "SEALED"};
    slice_t word = resp_error_word(reply);
    for (uint32_t i = 0; word.len > 0 && i < sizeof words / sizeof words[0]; i++) {
        if (slice_ieq(word, words[i])) {
            return true;
        }
    }
    return false;
}

static void pause_until(uint64_t at_ms)
{
    struct timespec t = {.tv_sec = (time_t)(at_ms / 1000), .tv_nsec = (long)(at_ms % 1000 * 1000000)};
    while (clock_nanosleep(CLOCK_BOOTTIME, TIMER_ABSTIME, &t, NULL) == EINTR) {
    }
}

/* Returns true if the node cannot reach a majority and the client has another address, whose node may. A sealed node is always left, because its
 * host name may stand for the new cluster by now. */
static bool should_ask_another(const struct resp_client *c, slice_t reply)
{
    return (c->n_endpoints > 1 && resp_lacks_quorum(reply)) || slice_ieq(resp_error_word(reply), "SEALED");
}

void resp_client_leave(struct resp_client *c)
{
    resp_client_close(c);
    move_on(c);
}

/* Prepares the next try after a reply that is worth retrying. A node that keeps giving such replies is checked like one that gives none. */
static void after_refusal(struct resp_client *c, uint64_t deadline_ms, uint64_t *check_ms)
{
    bool due = now_ms() >= *check_ms;
    if (should_ask_another(c, buf_slice(&c->refusal)) || (due && has_better_node(c, deadline_ms))) {
        resp_client_leave(c);
    }
    *check_ms = due ? now_ms() + NODE_WATCH_INTERVAL_MS : *check_ms;
}

/* renew_ms: how long a node that is asked instead of a lost one has; 0: what is left. */
static enum call_status call(struct resp_client *c, uint64_t deadline_ms, uint64_t renew_ms, const slice_t *argv, uint32_t argc, slice_t *reply)
{
    uint32_t failures = 0, grace = 0;
    char tls_refusal[sizeof c->why] = "";
    uint64_t check_ms = now_ms() + NODE_WATCH_INTERVAL_MS;
    buf_clear(&c->refusal);
    c->maybe_executed = false;
    for (;;) {
        bool resolving = c->wire.fd < 0 && failures > 0 && dial_is_resolving(c->endpoints, c->n_endpoints);
        enum call_status s = attempt_call(c, deadline_ms, argv, argc, reply);
        uint64_t next_ms = now_ms() + RETRY_MS;
        bool is_last = c->at_most_once && c->maybe_executed;
        if (s == CALL_OK ? !resp_client_would_retry(c, *reply) || next_ms >= deadline_ms || is_last : resp_client_is_stopped(c)) {
            return s;
        }
        if (s == CALL_OK) {
            buf_clear(&c->refusal);
            buf_append_slice(&c->refusal, *reply);
            failures = 0; /* A node is there, so the call lasts until its deadline. */
        } else {
            move_on(c);
        }
        if (s == CALL_TIMEOUT || is_last) {
            return s;
        }
        if (s == CALL_UNREACHABLE) {
            /* A node's TLS refusal explains more than another node that is down. */
            if (channel_is_tls_refusal(c->why)) {
                memcpy(tls_refusal, c->why, sizeof tls_refusal);
            } else if (tls_refusal[0] != '\0' && !c->was_asked) {
                memcpy(c->why, tls_refusal, sizeof c->why);
            }
            if (c->was_asked && renew_ms > 0) {
                deadline_ms = now_ms() + renew_ms;
            }
            if (resolving && tls_refusal[0] == '\0') { /* An address has not had its try before its name is known. */
                grace = failures;
            }
            bool persists = c->persistent && (c->has_replied || tls_refusal[0] == '\0');
            if (++failures > c->n_endpoints + grace && !persists) { /* every address once, and the first again: it may have been a stale connection */
                return s;
            }
        }
        if (s == CALL_OK || failures % c->n_endpoints == 0) {
            pause_until(next_ms < deadline_ms ? next_ms : deadline_ms);
        }
        if (now_ms() >= deadline_ms) {
            return s;
        }
        if (s == CALL_OK && c->was_asked) {
            after_refusal(c, deadline_ms, &check_ms);
        }
    }
}

enum call_status resp_call(struct resp_client *c, uint64_t deadline_ms, const slice_t *argv, uint32_t argc, slice_t *reply)
{
    return call(c, deadline_ms, 0, argv, argc, reply);
}

enum call_status resp_call_waiting(struct resp_client *c, uint64_t each_ms, const slice_t *argv, uint32_t argc, slice_t *reply)
{
    return call(c, now_ms() + each_ms, each_ms, argv, argc, reply);
}

/* Reads the reply after the c->reply_len bytes that have been handled. Those are discarded only when no whole reply follows them, because
 * discarding moves the rest of the buffer. */
static enum call_status read_next_reply(struct resp_client *c, uint64_t deadline_ms, slice_t *reply)
{
    size_t at = c->reply_len, n = at > 0 ? reply_scan_size(&(struct reply_scan){0}, slice_of(c->in.ptr + at, c->in.len - at)) : 0;
    if (n > 0 && n != SIZE_MAX && c->in.ptr[at] != '>') {
        *reply = slice_of(c->in.ptr + at, n);
        c->reply_len += n;
        return CALL_OK;
    }
    buf_consume(&c->in, at);
    c->reply_len = 0;
    return read_reply(c, deadline_ms, reply);
}

static enum call_status pipeline_once(struct resp_client *c, uint64_t deadline_ms, slice_t commands, uint32_t n,
                                      void (*fn)(void *arg, uint32_t i, slice_t reply), void *arg, slice_t *refusal)
{
    enum call_status s = be_connected(c, deadline_ms, refusal);
    c->was_asked = s == CALL_OK && refusal->len == 0;
    if (!c->was_asked) {
        return s;
    }
    buf_consume(&c->in, c->reply_len);
    c->reply_len = 0;
    if (!send_all(c, deadline_ms, commands, true)) {
        fail(c, "the connection was closed");
        return CALL_UNREACHABLE;
    }
    bool cut_off = false;
    for (uint32_t i = 0; i < n; i++) {
        slice_t reply;
        s = read_next_reply(c, deadline_ms, &reply);
        if (s != CALL_OK) {
            return s;
        }
        cut_off = cut_off || should_ask_another(c, reply);
        fn(arg, i, reply);
    }
    buf_consume(&c->in, c->reply_len);
    c->reply_len = 0;
    if (cut_off) {
        resp_client_leave(c);
    }
    return CALL_OK;
}

enum call_status resp_pipeline(struct resp_client *c, uint64_t deadline_ms, slice_t commands, uint32_t n,
                               void (*fn)(void *arg, uint32_t i, slice_t reply), void *arg, slice_t *refusal)
{
    enum call_status s = pipeline_once(c, deadline_ms, commands, n, fn, arg, refusal);
    /* Callers give up after one round of failures, so a round lasts until every name is known. */
    while (s == CALL_UNREACHABLE && !c->was_asked && now_ms() + RETRY_MS < deadline_ms && !resp_client_is_stopped(c) &&
           dial_is_resolving(c->endpoints, c->n_endpoints)) {
        pause_until(now_ms() + RETRY_MS);
        move_on(c);
        s = pipeline_once(c, deadline_ms, commands, n, fn, arg, refusal);
    }
    if (s != CALL_OK) {
        move_on(c);
    }
    return s;
}
