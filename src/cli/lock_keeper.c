/* The renewal thread of `lock run`.
 *
 * I1: the lock counts as held until (start of the last successful renewal) + TTL by a clock that goes on while the machine sleeps. A renewal's
 *     own duration is on the safe side, since the server's TTL began no earlier than the command was sent.
 * I2: it is lost when the server says STALE, or when less than a fifth of the TTL is left, so that there is time to stop the command before
 *     somebody else can hold the lock. An alarm says so, not the thread: that may be waiting for an answer, or for a name server. */
#include "cli/lock_keeper.h"

#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "cli/locks/alarm_fd.h"
#include "cli/locks/lock_verify.h"
#include "communication/resp.h"
#include "utils/assert.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum { AGAIN_MS = 100 };

struct lock_keeper {
    struct resp_client client;
    const char *resource, *key;
    char lock_id[32];
    uint64_t ttl_ms;
    bool renew_at_once;
    struct lock_claim *claim;       /* NULL without --verify */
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
    return k->base_ms + k->ttl_ms - k->ttl_ms / 5;
}

enum renewal { RENEWED, REFUSED, UNKNOWN };

static enum renewal renew(struct lock_keeper *k, uint64_t deadline_ms, char *why, size_t why_size)
{
    struct words w = {.n = 0};
    slice_t reply;
    words_add(&w, "LOCK.RENEW");
    words_add(&w, k->resource);
    words_add(&w, k->lock_id);
    words_add(&w, "TTL");
    words_number(&w, k->ttl_ms);
    words_lock_key(&w, k->key);
    words_idem(&w);
    if (resp_call(&k->client, deadline_ms, w.v, w.n, &reply) != CALL_OK) {
        snprintf(why, why_size, "no renewal got through: %s", k->client.why);
        return UNKNOWN;
    }
    slice_t word = resp_error_word(reply);
    if (word.len == 0) {
        snprintf(why, why_size, "%s", STOOD_STILL);
        return RENEWED;
    }
    snprintf(why, why_size, "%.*s", (int)(reply.len < 500 ? reply.len - 3 : 500), (const char *)reply.ptr + 1);
    return slice_eq(word, SLICE_LIT("STALE")) ? REFUSED : UNKNOWN;
}

/* With --verify the renewing node's answer counts for nothing: f+1 nodes say how long the lock is held. If that is less
 * than a renewal gives, the next one goes to another node. *base_ms is when the renewal was sent, and may be lowered. */
static enum renewal verify_renewal(struct lock_keeper *k, uint32_t asked, uint64_t *base_ms, char *why, size_t why_size)
{
    enum lock_verdict verdict = lock_verify(k->claim, give_up_at(k));
    uint64_t expected_ms = *base_ms + k->ttl_ms;
    if (verdict == VERDICT_NOT_HELD) {
        snprintf(why, why_size, "%u nodes say that it is not held any more", quorum_needed(k->claim->quorum));
        return REFUSED;
    }
    if (verdict == VERDICT_HELD && k->claim->until_ms + k->ttl_ms / 8 >= expected_ms) {
        *base_ms -= k->claim->until_ms < expected_ms ? expected_ms - k->claim->until_ms : 0;
        snprintf(why, why_size, "%s", STOOD_STILL);
        return RENEWED;
    }
    snprintf(why, why_size, "no renewal was confirmed by %u nodes", quorum_needed(k->claim->quorum));
    resp_client_close(&k->client);
    k->client.at = (asked + 1) % k->client.n_endpoints;
    return UNKNOWN;
}

/* When to renew next; 0: never again. */
static uint64_t renewed(struct lock_keeper *k, enum renewal what, uint64_t started_ms, const char *why)
{
    uint64_t next_ms = now_ms() + (k->ttl_ms / 20 < AGAIN_MS ? k->ttl_ms / 20 : AGAIN_MS);
    pthread_mutex_lock(&k->mutex);
    if (!k->lost) {
        snprintf(k->why, sizeof k->why, "%s", why);
        k->refused = what == REFUSED;
    }
    if (k->lost || k->refused) {
        alarm_fd_set(k->lost_fd, ALARM_NOW);
        next_ms = 0;
    } else if (what == RENEWED) {
        k->base_ms = started_ms; /* I1 */
        alarm_fd_set(k->lost_fd, give_up_at(k));
        next_ms = started_ms + k->ttl_ms / 4;
    }
    pthread_mutex_unlock(&k->mutex);
    return next_ms;
}

static void *keep(void *arg)
{
    struct lock_keeper *k = arg;
    uint64_t next_ms = k->renew_at_once ? ALARM_NOW : k->base_ms + k->ttl_ms / 4;
    while (next_ms != 0 && !stopped_by(k, next_ms)) {
        char why[sizeof k->why];
        uint64_t started_ms = now_ms(), third_ms = started_ms + k->ttl_ms / 3, give_up_ms = give_up_at(k); /* this thread alone changes base_ms */
        if (started_ms >= give_up_ms) {
            return NULL;
        }
        uint32_t asked = k->client.at;
        enum renewal what = renew(k, third_ms < give_up_ms ? third_ms : give_up_ms, why, sizeof why);
        if (k->claim != NULL) {
            what = verify_renewal(k, asked, &started_ms, why, sizeof why);
        }
        next_ms = renewed(k, what, started_ms, why);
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

struct lock_keeper *lock_keeper_start(struct resp_client *take_client, const char *resource, const char *lock_id, const char *key,
                                      uint64_t ttl_ms, uint64_t granted_ms, bool renew_at_once, struct lock_claim *claim)
{
    struct lock_keeper *k = calloc(1, sizeof *k);
    if (k == NULL) {
        return NULL;
    }
    k->resource = resource;
    k->key = key;
    k->claim = claim;
    snprintf(k->lock_id, sizeof k->lock_id, "%s", lock_id);
    snprintf(k->why, sizeof k->why, "%s", STOOD_STILL);
    k->ttl_ms = ttl_ms;
    k->base_ms = granted_ms;
    k->renew_at_once = renew_at_once;
    pthread_mutex_init(&k->mutex, NULL);
    k->stop_fd = eventfd(0, EFD_CLOEXEC);
    k->renew_fd = alarm_fd_new();
    k->lost_fd = alarm_fd_new();
    k->client = *take_client;
    if (k->stop_fd >= 0 && k->renew_fd >= 0 && k->lost_fd >= 0) {
        alarm_fd_set(k->lost_fd, give_up_at(k));
        if (pthread_create(&k->thread, NULL, keep, k) == 0) {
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
    k->lost = k->lost || k->refused || now_ms() >= give_up_at(k);
    pthread_mutex_unlock(&k->mutex);
    return k->lost;
}

const char *lock_keeper_why(const struct lock_keeper *k)
{
    return k->why;
}

uint64_t lock_keeper_safe_until_ms(const struct lock_keeper *k)
{
    return k->refused ? 0 : k->base_ms + k->ttl_ms;
}

bool lock_keeper_stop(struct lock_keeper *k, struct resp_client *client)
{
    uint64_t one = 1;
    ssize_t n = write(k->stop_fd, &one, sizeof one);
    syn_assert(n == (ssize_t)sizeof one);
    pthread_join(k->thread, NULL);
    bool held = !lock_keeper_lost(k);
    *client = k->client;
    keeper_free(k);
    return held;
}
