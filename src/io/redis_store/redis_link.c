/* Connects to Redis with hiredis, and retries failed calls with exponential backoff (redis_link.h). */
#include "io/redis_store/redis_link.h"

#include "dns/name_lookup.h"
#include "io/redis_store/redis_tls.h"
#include "tls/tls_context.h"
#include "utils/alloc.h"
#include "utils/assert.h"

#include <errno.h>
#include <hiredis/hiredis.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>

enum { CONNECT_MS = 2000, REPLY_TIMEOUT_MS = 5000, PAUSE_MS = 20, PAUSE_MS_MAX = 500, ARGS_MAX = 128 };
/* A node that is stopping waits for a lookup only until it is LAST_LOOKUP_MS old. */
enum { LOOKUP_POLL_MS = 50, LAST_LOOKUP_MS = 500 };

struct lane {
    redisContext *c;   /* NULL if not connected */
    struct tls *tls;   /* NULL without TLS */
    redisReply *reply; /* reply to the last call */
    struct buf lines;  /* elements of an array reply, one per line */
    bool has_replied;  /* true once any reply has arrived without TLS */
    /* The lookup in progress, or NULL. It outlives an attempt to connect, so that a slow name server still works. */
    struct name_lookup *lookup;
    uint64_t lookup_started_ms;
    /* The time from which the retry limit is measured, or 0 if the last call succeeded. */
    uint64_t failing_since_ms;
    /* The pause before the next retry. */
    uint32_t pause_ms;
    char why[256];
    char last_error[256]; /* A copy of `why` for other threads, guarded by the mutex. Empty after a successful call. */
};

struct redis_link_hiredis {
    struct redis_url url;
    char name[80];
    /* The TLS context for a rediss:// URL, or NULL for other URLs. It is also NULL if the TLS files are unusable, and
     * `why` then has the reason. */
    struct tls_context *tls;
    char why[256];
    struct lane lanes[REDIS_LANES];
    _Atomic enum redis_retry_policy retry_policy;
    pthread_mutex_t mutex;
    bool wait_announced; /* True once "waiting for Redis" has been printed at start-up. */
};

static uint64_t now_ms(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

static struct timeval timeval_of_ms(uint32_t ms)
{
    return (struct timeval){.tv_sec = ms / 1000, .tv_usec = ms % 1000 * 1000};
}

static void disconnect(struct lane *l)
{
    if (l->reply != NULL) {
        freeReplyObject(l->reply);
        l->reply = NULL;
    }
    tls_destroy(l->tls);
    l->tls = NULL;
    if (l->c != NULL) {
        redisFree(l->c);
        l->c = NULL;
    }
}

/* Closes the connection with a TCP reset, so that the kernel stops retransmitting a request that has been abandoned. */
static void abort_connection(struct lane *l)
{
    if (l->c != NULL && l->c->fd >= 0) {
        struct linger none = {.l_onoff = 1, .l_linger = 0};
        setsockopt(l->c->fd, SOL_SOCKET, SO_LINGER, &none, sizeof none);
    }
    disconnect(l);
}

static void publish_error(struct redis_link_hiredis *k, struct lane *l, const char *why)
{
    pthread_mutex_lock(&k->mutex);
    size_t length = strnlen(why, sizeof l->last_error - 1);
    memcpy(l->last_error, why, length);
    l->last_error[length] = '\0';
    pthread_mutex_unlock(&k->mutex);
}

/* Sends a command and waits for its reply, which the caller must free. Returns NULL and sets l->why if no reply
 * arrives. */
static redisReply *send_command(struct lane *l, int n, const char **args, const size_t *lens)
{
    if (l->tls != NULL) {
        return redis_tls_command(l->c, l->tls, n, args, lens, l->why, sizeof l->why);
    }
    redisReply *r = redisCommandArgv(l->c, n, args, lens);
    if (r == NULL) {
        bool timed_out = l->c->err == REDIS_ERR_IO && errno == EAGAIN;
        snprintf(l->why, sizeof l->why, "%.150s%s", timed_out ? "no reply within 5 s" : l->c->errstr,
                 timed_out || l->has_replied || l->c->connection_type != REDIS_CONN_TCP
                     ? ""
                     : "; if the server uses TLS, write rediss:// in REDIS_URL");
    }
    l->has_replied = l->has_replied || r != NULL;
    return r;
}

/* Sends one of the commands that set up a connection. Returns false and sets l->why if there is no reply or an error
 * reply. */
static bool send_setup_command(struct lane *l, int n, const char **args)
{
    redisReply *r = send_command(l, n, args, NULL);
    bool ok = r != NULL && r->type != REDIS_REPLY_ERROR;
    if (r != NULL && !ok) {
        snprintf(l->why, sizeof l->why, "%.250s", r->str);
    }
    if (r != NULL) {
        freeReplyObject(r);
    }
    return ok;
}

/* Waits for the host's addresses for up to CONNECT_MS. Returns true if the lookup is done. */
static bool await_lookup(struct redis_link_hiredis *k, struct lane *l)
{
    uint64_t begun_ms = now_ms();
    if (l->lookup == NULL) {
        l->lookup = name_lookup_start(k->url.host, k->url.port);
        l->lookup_started_ms = begun_ms;
    }
    while (!name_lookup_wait(l->lookup, LOOKUP_POLL_MS)) {
        bool stopping = atomic_load(&k->retry_policy) == REDIS_RETRY_NEVER;
        if (now_ms() - begun_ms >= CONNECT_MS || (stopping && now_ms() - l->lookup_started_ms >= LAST_LOOKUP_MS)) {
            return false;
        }
    }
    return true;
}

/* Takes the result of a hiredis connect call. Returns false and sets l->why if it failed. */
static bool take_connection(struct lane *l, redisContext *c)
{
    l->c = c;
    if (c != NULL && c->err == 0) {
        return true;
    }
    /* The caller adds the host to this message. */
    snprintf(l->why, sizeof l->why, "%.250s", c != NULL ? c->errstr : "out of memory");
    disconnect(l);
    return false;
}

/* Connects to the first address that accepts, trying IPv4 first. hiredis is given numeric addresses, because its own
 * lookup would block without a time limit. */
static bool connect_tcp(struct redis_link_hiredis *k, struct lane *l)
{
    if (!await_lookup(k, l)) {
        snprintf(l->why, sizeof l->why, "the name server does not answer");
        return false;
    }
    const struct addrinfo *list = name_lookup_addresses(l->lookup);
    if (list == NULL) {
        snprintf(l->why, sizeof l->why, "%s", name_lookup_error(l->lookup));
    }
    bool connected = false;
    for (int pass = 0; pass < 2; pass++) {
        for (const struct addrinfo *a = list; a != NULL && !connected; a = a->ai_next) {
            char address[64];
            connected = (a->ai_family == AF_INET) == (pass == 0) &&
                        getnameinfo(a->ai_addr, a->ai_addrlen, address, sizeof address, NULL, 0, NI_NUMERICHOST) == 0 &&
                        take_connection(l, redisConnectWithTimeout(address, k->url.port, timeval_of_ms(CONNECT_MS)));
        }
    }
    name_lookup_release(l->lookup);
    l->lookup = NULL;
    return connected;
}

static bool connect_lane(struct redis_link_hiredis *k, struct lane *l)
{
    const struct redis_url *u = &k->url;
    if (u->tls && k->tls == NULL) {
        snprintf(l->why, sizeof l->why, "%s", k->why);
        return false;
    }
    if (u->port == 0 ? !take_connection(l, redisConnectUnixWithTimeout(u->host, timeval_of_ms(CONNECT_MS)))
                     : !connect_tcp(k, l)) {
        return false;
    }
    redisSetTimeout(l->c, timeval_of_ms(REPLY_TIMEOUT_MS));
    if (u->port != 0) {
        redisEnableKeepAlive(l->c);
    }
    if (u->tls && (l->tls = redis_tls_open(l->c, k->tls, u->host, l->why, sizeof l->why)) == NULL) {
        return false;
    }
    char database[16];
    snprintf(database, sizeof database, "%u", u->database);
    const char *with_user[] = {"AUTH", u->user, u->password}, *without[] = {"AUTH", u->password},
               *select_db[] = {"SELECT", database}, *name[] = {"CLIENT", "SETNAME", k->name};
    bool ok = u->password[0] == '\0' ||
              (u->user[0] != '\0' ? send_setup_command(l, 3, with_user) : send_setup_command(l, 2, without));
    ok = ok && (u->database == 0 || send_setup_command(l, 2, select_db));
    /* The client name is optional, so a refused SETNAME is ignored as long as the connection still works. */
    return ok &&
           (send_setup_command(l, 3, name) || (l->c->err == 0 && (l->tls == NULL || tls_state(l->tls) == TLS_OPEN)));
}

static void put_line(struct buf *out, const redisReply *r)
{
    if (r->str != NULL) {
        buf_append(out, r->str, r->len);
    }
    buf_put_u8(out, '\n');
}

static void convert_reply(struct lane *l, struct redis_reply *out)
{
    const redisReply *r = l->reply;
    *out = (struct redis_reply){.kind = REDIS_NONE};
    if (r->type == REDIS_REPLY_INTEGER) {
        *out = (struct redis_reply){.kind = REDIS_NUMBER, .number = r->integer};
    } else if (r->type == REDIS_REPLY_ARRAY) {
        buf_clear(&l->lines);
        for (size_t i = 0; i < r->elements; i++) {
            put_line(&l->lines, r->element[i]);
        }
        l->lines.len -= l->lines.len > 0;
        *out = (struct redis_reply){.kind = REDIS_TEXT, .text = buf_slice(&l->lines)};
    } else if (r->type != REDIS_REPLY_NIL) {
        *out = (struct redis_reply){.kind = r->type == REDIS_REPLY_ERROR ? REDIS_ERROR : REDIS_TEXT,
                                    .text = slice_of(r->str, r->len)};
    }
}

static bool call(void *ctx, unsigned lane, const slice_t *args, size_t n, struct redis_reply *out)
{
    struct redis_link_hiredis *k = ctx;
    struct lane *l = &k->lanes[lane];
    const char *argv[ARGS_MAX];
    size_t lens[ARGS_MAX];
    syn_assert(n <= ARGS_MAX);
    for (size_t i = 0; i < n; i++) {
        argv[i] = args[i].len > 0 ? (const char *)args[i].ptr : "";
        lens[i] = args[i].len;
    }
    if (l->reply != NULL) {
        freeReplyObject(l->reply);
        l->reply = NULL;
    }
    l->reply = l->c != NULL || connect_lane(k, l) ? send_command(l, (int)n, argv, lens) : NULL;
    if (l->reply == NULL) {
        abort_connection(l);
        return false;
    }
    convert_reply(l, out);
    if (out->kind == REDIS_ERROR) {
        snprintf(l->why, sizeof l->why, "%.250s", l->reply->str);
    } else if (l->failing_since_ms != 0) {
        l->failing_since_ms = 0;
        l->pause_ms = PAUSE_MS;
        publish_error(k, l, "");
    }
    return true;
}

static bool may_try_again(struct redis_link_hiredis *k, struct lane *l, bool replied)
{
    enum redis_retry_policy policy = atomic_load(&k->retry_policy);
    uint64_t now = now_ms();
    l->failing_since_ms = l->failing_since_ms == 0 ? now : l->failing_since_ms;
    if (policy == REDIS_RETRY_WHILE_RESPONSIVE && replied) {
        l->failing_since_ms = now;
        if (!k->wait_announced) {
            k->wait_announced = true;
            fprintf(stderr, "synaxis: waiting for Redis: %s\n", l->why);
        }
    }
    return policy == REDIS_RETRY_FOREVER ||
           (policy != REDIS_RETRY_NEVER && now - l->failing_since_ms < REDIS_RETRY_LIMIT_MS);
}

/* Implements redis_link.retry. It disconnects even after an error reply: the server may still be loading its data or no
 * longer be the master, and after a failover a new connection to the same address may reach the new master. */
static bool link_retry(void *ctx, unsigned lane)
{
    struct redis_link_hiredis *k = ctx;
    struct lane *l = &k->lanes[lane];
    bool replied = l->reply != NULL;
    disconnect(l);
    if (k->url.tls && k->tls == NULL) {
        return false; /* Retrying cannot fix unusable TLS files. */
    }
    publish_error(k, l, l->why);
    if (!may_try_again(k, l, replied)) {
        return false;
    }
    struct timespec pause = {.tv_sec = 0, .tv_nsec = (long)l->pause_ms * 1000000};
    nanosleep(&pause, NULL);
    l->pause_ms = l->pause_ms * 2 < PAUSE_MS_MAX ? l->pause_ms * 2 : PAUSE_MS_MAX;
    return true;
}

static const char *why(void *ctx, unsigned lane)
{
    return ((struct redis_link_hiredis *)ctx)->lanes[lane].why;
}

static struct tls_context *tls_context_of(const struct redis_url *url, struct buf *error)
{
    struct tls_files f = {.ca = url->ca, .cert = url->cert, .key = url->key[0] != '\0' ? url->key : url->cert};
    return tls_context_new(TLS_ROLE_DIAL, &f, error);
}

bool redis_link_check_tls_files(const struct redis_url *url, struct buf *error)
{
    struct tls_context *x = url->tls ? tls_context_of(url, error) : NULL;
    bool usable = !url->tls || x != NULL;
    tls_context_release(x);
    return usable;
}

void redis_link_open(const struct redis_url *url, const char *node_name, struct redis_link *out)
{
    struct redis_link_hiredis *k = xcalloc(1, sizeof *k);
    k->url = *url;
    pthread_mutex_init(&k->mutex, NULL);
    if (url->tls) {
        struct buf error = {0};
        k->tls = tls_context_of(url, &error);
        snprintf(k->why, sizeof k->why, "%.*s", (int)error.len, error.len > 0 ? (const char *)error.ptr : "");
        buf_fini(&error);
    }
    snprintf(k->name, sizeof k->name, "synaxis-%s", node_name);
    for (unsigned i = 0; i < REDIS_LANES; i++) {
        k->lanes[i].pause_ms = PAUSE_MS;
    }
    *out = (struct redis_link){.ctx = k, .call = call, .retry = link_retry, .why = why};
}

void redis_link_set_retry_policy(struct redis_link *l, enum redis_retry_policy policy)
{
    atomic_store(&((struct redis_link_hiredis *)l->ctx)->retry_policy, policy);
}

void redis_link_last_error(struct redis_link *l, unsigned lane, char *out, size_t size)
{
    struct redis_link_hiredis *k = l->ctx;
    pthread_mutex_lock(&k->mutex);
    snprintf(out, size, "%s", k->lanes[lane].last_error[0] != '\0' ? k->lanes[lane].last_error : "no reply yet");
    pthread_mutex_unlock(&k->mutex);
}

void redis_link_close(struct redis_link *l)
{
    struct redis_link_hiredis *k = l->ctx;
    for (unsigned i = 0; i < REDIS_LANES; i++) {
        disconnect(&k->lanes[i]);
        name_lookup_release(k->lanes[i].lookup);
        buf_fini(&k->lanes[i].lines);
    }
    tls_context_release(k->tls);
    pthread_mutex_destroy(&k->mutex);
    explicit_bzero(k, sizeof *k);
    free(k);
    l->ctx = NULL;
}
