/* The renewal thread of `lock run` and of the library's locks.
 *
 * I1: the lock counts as held until (start of the last successful renewal) + TTL by a clock that goes on while the machine sleeps. A renewal's
 *     own duration is on the safe side, since the server's TTL began no earlier than the command was sent.
 * I2: it is lost when the server says STALE, or when less than a fifth of the TTL is left, so that there is time to stop the command before
 *     somebody else can hold the lock. An alarm says so, not the thread: that may be waiting for an answer, or for a name server. */
#include "cli/lock_keeper.h"

#include "client/alarm_fd.h"
#include "client/system.h"
#include "client/words.h"
#include "utils/assert.h"

#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum { AGAIN_MS = 100 };

struct lock_keeper {
    struct resp_client client;
    struct lock_keeper_options opt;
    volatile sig_atomic_t stopping; /* interrupts a renewal */
    pthread_t thread;
    int stop_fd, renew_fd, lost_fd; /* the last two are alarms */
    pthread_mutex_t mutex;          /* of what follows; it does not change any more once it is lost */
    uint64_t base_ms;               /* start of the last successful renewal */
    bool refused, lost;
    char why[600];
};

static const char STOOD_STILL[] = "it was not renewed in time: this process or the machine stood still";

/* True when asked to stop before at_ms. */
static bool stopped_by(const struct lock_keeper *k, uint64_t at_ms)
{
    struct pollfd p[2] = {{.fd = k->stop_fd, .events = POLLIN}, {.fd = k->renew_fd, .events = POLLIN}};
    alarm_fd_set(k->renew_fd, at_ms);
    while (poll(p, 2, -1) < 0) {
    }
    return p[0].revents != 0;
}

/* I2 */
static uint64_t give_up_at(const struct lock_keeper *k)
{
    return k->base_ms + k->opt.ttl_ms - k->opt.ttl_ms / 5;
}

/* A renewal is safe to repeat as it is, so it needs no IDEM id. */
static void renew(struct lock_keeper *k, uint64_t deadline_ms, struct renewal *r)
{
    struct words w = {.n = 0};
    slice_t reply;
    words_lock_renew(&w, k->opt.resource, k->opt.lock_id, k->opt.ttl_ms);
    words_lock_key(&w, k->opt.key);
    r->outcome = RENEWAL_UNKNOWN;
    if (resp_call(&k->client, deadline_ms, w.v, w.n, &reply) != CALL_OK) {
        snprintf(r->why, sizeof r->why, "no renewal got through: %s", k->client.why);
    } else if (slice_eq(reply, SLICE_LIT(":1\r\n"))) {
        r->outcome = RENEWAL_CONFIRMED;
    } else {
        snprintf(r->why, sizeof r->why, "%.*s", (int)(reply.len < 500 ? reply.len - 3 : 500), (const char *)reply.ptr + 1);
        r->outcome = slice_eq(resp_error_word(reply), SLICE_LIT("STALE")) ? RENEWAL_REFUSED : RENEWAL_UNKNOWN;
    }
}

/* When to renew next; 0: never again. */
static uint64_t renewed(struct lock_keeper *k, const struct renewal *r)
{
    uint64_t ttl_ms = k->opt.ttl_ms, next_ms = now_ms() + (ttl_ms / 20 < AGAIN_MS ? ttl_ms / 20 : AGAIN_MS);
    pthread_mutex_lock(&k->mutex);
    if (!k->lost) {
        snprintf(k->why, sizeof k->why, "%s", r->outcome == RENEWAL_CONFIRMED ? STOOD_STILL : r->why);
        k->refused = r->outcome == RENEWAL_REFUSED;
        k->lost = k->refused || now_ms() >= give_up_at(k); /* An alarm that has fired is never taken back. */
    }
    if (k->lost) {
        alarm_fd_set(k->lost_fd, ALARM_NOW);
        next_ms = 0;
    } else if (r->outcome == RENEWAL_CONFIRMED) {
        k->base_ms = r->base_ms; /* I1 */
        alarm_fd_set(k->lost_fd, give_up_at(k));
        next_ms = r->base_ms + ttl_ms / 4;
        if (k->opt.on_renewed != NULL) {
            k->opt.on_renewed(k->opt.renewed_arg, r->base_ms + ttl_ms);
        }
    }
    pthread_mutex_unlock(&k->mutex);
    return next_ms;
}

static void *keep(void *arg)
{
    struct lock_keeper *k = arg;
    uint64_t next_ms = k->base_ms + k->opt.ttl_ms / 4;
    while (next_ms != 0 && !stopped_by(k, next_ms)) {
        struct renewal r = {.base_ms = now_ms()};
        uint64_t third_ms = r.base_ms + k->opt.ttl_ms / 3, give_up_ms = give_up_at(k); /* this thread alone changes base_ms */
        if (r.base_ms >= give_up_ms) {
            return NULL;
        }
        uint32_t asked = k->client.at;
        renew(k, third_ms < give_up_ms ? third_ms : give_up_ms, &r);
        if (k->opt.verify != NULL) {
            k->opt.verify(k->opt.verify_arg, k->opt.ttl_ms, give_up_ms, &r);
        }
        if (k->opt.verify != NULL && r.outcome == RENEWAL_UNKNOWN) {
            resp_client_close(&k->client);
            k->client.at = (asked + 1) % k->client.n_endpoints;
        }
        next_ms = renewed(k, &r);
        uint64_t now = now_ms();
        if (k->opt.choose_node != NULL && r.outcome == RENEWAL_CONFIRMED && next_ms > now) {
            k->opt.choose_node(k->opt.choose_arg, &k->client, next_ms - now);
        }
    }
    return NULL;
}

static void keeper_free(struct lock_keeper *k)
{
    int fds[] = {k->stop_fd, k->renew_fd, k->lost_fd};
    for (uint32_t i = 0; i < sizeof fds / sizeof fds[0]; i++) {
        if (fds[i] >= 0) {
            close(fds[i]);
        }
    }
    pthread_mutex_destroy(&k->mutex);
    free(k);
}

struct lock_keeper *lock_keeper_start(struct resp_client *take_client, const struct lock_keeper_options *o)
{
    struct lock_keeper *k = calloc(1, sizeof *k);
    if (k == NULL) {
        return NULL;
    }
    k->opt = *o;
    snprintf(k->why, sizeof k->why, "%s", STOOD_STILL);
    k->base_ms = o->granted_ms;
    pthread_mutex_init(&k->mutex, NULL);
    k->stop_fd = eventfd(0, EFD_CLOEXEC);
    k->renew_fd = alarm_fd_new();
    k->lost_fd = alarm_fd_new();
    k->client = *take_client;
    k->client.at_most_once = false;
    k->client.stop = &k->stopping;
    if (k->stop_fd >= 0 && k->renew_fd >= 0 && k->lost_fd >= 0) {
        alarm_fd_set(k->lost_fd, give_up_at(k));
        if (thread_start_without_signals(&k->thread, keep, k)) {
            resp_client_init(take_client, k->client.endpoints, k->client.n_endpoints, k->client.login);
            return k;
        }
    }
    keeper_free(k);
    return NULL;
}

int lock_keeper_fd(const struct lock_keeper *k)
{
    return k->lost_fd;
}

bool lock_keeper_lost(struct lock_keeper *k)
{
    pthread_mutex_lock(&k->mutex);
    bool lost = k->lost = k->lost || now_ms() >= give_up_at(k);
    pthread_mutex_unlock(&k->mutex);
    return lost;
}

const char *lock_keeper_why(const struct lock_keeper *k)
{
    return k->why;
}

uint64_t lock_keeper_safe_until_ms(const struct lock_keeper *k)
{
    return k->refused ? 0 : k->base_ms + k->opt.ttl_ms;
}

bool lock_keeper_stop(struct lock_keeper *k, struct resp_client *client)
{
    uint64_t one = 1;
    __atomic_store_n(&k->stopping, 1, __ATOMIC_RELAXED);
    ssize_t n = write(k->stop_fd, &one, sizeof one);
    syn_assert(n == (ssize_t)sizeof one);
    pthread_join(k->thread, NULL);
    bool held = !lock_keeper_lost(k);
    *client = k->client;
    client->stop = NULL;
    keeper_free(k);
    return held;
}
