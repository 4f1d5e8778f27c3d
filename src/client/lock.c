/* Implements the locks of libsynaxis (synaxis.h). cli/lock_keeper.c renews them, and decides when they are lost. */
#include "client/client.h"

#include "cli/lock_keeper.h"
#include "client/alarm_fd.h"
#include "utils/limits.h"
#include "utils/mutant.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    DEFAULT_TTL_MS = 30000,
    TTL_MS_MIN = 100,
    LOST_RELEASE_MS = 500,
    STOPPED_RELEASE_MS = 3000,
    RESEND_PAUSE_MS = 20
};

struct synaxis_lock {
    struct synaxis *client;
    struct connection *connection; /* The keeper has its `resp` while it runs. */
    struct lock_keeper *keeper;
    char id[32];
    uint64_t token, ttl_ms;
    uint64_t granted_ms; /* a time at or before the start of the TTL */

    /* These are for the thread that calls on_lost. */
    void (*on_lost)(struct synaxis_lock *lock, void *arg);
    void *arg;
    pthread_t notifier;
    int released_fd; /* an alarm that ends the thread; -1 if there is no thread */

    char name[];
};

/* A call of synaxis_lock_acquire. Every resend of one request has the same IDEM id, and so keeps its place. */
struct acquisition {
    const struct synaxis_lock_options *options;
    const char *owner;
    const char *value;      /* of a campaign, or NULL */
    uint32_t permits;       /* of a semaphore, or 0 */
    uint64_t wait_until_ms; /* UINT64_MAX: no limit */
    char idem[17];
    uint64_t first_sent_ms; /* of the request with that id */
    bool maybe_granted;     /* An attempt with that id has had no reply. */
    bool was_unblocked;     /* The previous attempt with that id got UNBLOCKED. */
};

static void begin_request(struct acquisition *a)
{
    random_id(a->idem);
    a->first_sent_ms = now_ms();
    a->maybe_granted = a->was_unblocked = false;
}

static enum synaxis_status read_grant(struct synaxis_lock *lock, slice_t reply)
{
    struct resp_value id, token;
    if (!resp_map_get(reply, "lock_id", &id) || (id.type != RT_BULK && id.type != RT_INT) ||
        id.str.len >= sizeof lock->id || !resp_map_get(reply, "token", &token) || token.type != RT_INT) {
        return client_bad_reply("LOCK.ACQUIRE");
    }
    snprintf(lock->id, sizeof lock->id, "%.*s", (int)id.str.len, (const char *)id.str.ptr);
    lock->token = (uint64_t)token.num;
    return SYNAXIS_OK;
}

/* Sends LOCK.ACQUIRE until it reaches a node. The caller resends it after a lost reply, with the wait that is left. */
static enum synaxis_status send_acquire(struct synaxis_lock *lock, const struct acquisition *a, uint64_t limit_ms,
                                        slice_t *reply)
{
    uint64_t now = now_ms(), wait_ms = a->wait_until_ms > now ? a->wait_until_ms - now : 0;
    struct words w = WORDS("LOCK.ACQUIRE", lock->name, a->options->shared || a->permits > 0 ? "SHARED" : "EXCLUSIVE");
    words_option(&w, "PERMITS", a->permits);
    words_text_option(&w, "META", a->value);
    words_add(&w, "OWNER");
    words_add(&w, a->owner);
    /* Reentrant grants share one TTL, so the renewal of one could shorten the time that another counts on. */
    if (a->options->owner != NULL) {
        words_add(&w, "ONCE");
    }
    words_add(&w, "TTL");
    words_number(&w, lock->ttl_ms);
    words_add(&w, "IDEM");
    words_add(&w, a->idem);
    if (a->wait_until_ms == UINT64_MAX) {
        words_add(&w, "WAIT");
        words_add(&w, "FOREVER");
        wait_ms = UINT64_MAX / 2;
    } else if (a->options->wait_ms != SYNAXIS_NO_WAIT) {
        /* A repeat may take over the place in the queue, and a disconnect withdraws only a request that has WAIT. */
        words_option(&w, "WAIT", wait_ms > 0 ? wait_ms : 1);
    }
    return connection_request(lock->connection, REQUEST_ONCE, wait_ms + limit_ms, w.v, w.n, reply);
}

/* After a wait or a failover, the TTL may have begun at any time since the request was first sent. A renewal then gives
 * it a known start. Returns SYNAXIS_LOCK_LOST if the grant has already expired. */
static enum synaxis_status confirm_grant(struct synaxis_lock *lock)
{
    enum synaxis_status status = SYNAXIS_OK;
    uint64_t give_up_ms = now_ms() + lock->client->timeout_ms;
    while (status == SYNAXIS_OK && now_ms() > lock->granted_ms + lock->ttl_ms / 4) {
        struct words w = {.n = 0};
        slice_t reply;
        lock->granted_ms = now_ms();
        if (lock->granted_ms >= give_up_ms) {
            return client_fail(SYNAXIS_UNAVAILABLE,
                               "renewals take more than a quarter of the TTL: choose a longer one");
        }
        words_lock_renew(&w, lock->name, lock->id, lock->ttl_ms);
        status = connection_request(lock->connection, REQUEST_READ, give_up_ms - lock->granted_ms, w.v, w.n, &reply);
    }
    return status;
}

static enum synaxis_status acquire(struct synaxis_lock *lock, struct acquisition *a)
{
    begin_request(a);
    for (;;) {
        slice_t reply;
        enum synaxis_status status = send_acquire(lock, a, lock->client->timeout_ms, &reply);
        bool unblocked = status == SYNAXIS_REFUSED && client_failed_with("UNBLOCKED");
        uint64_t now = now_ms(), timeout_ms = lock->client->timeout_ms;
        bool has_time = now < timeout_ms || now - timeout_ms < a->wait_until_ms;
        if (status == SYNAXIS_OK) {
            lock->granted_ms = a->first_sent_ms;
            status = read_grant(lock, reply);
            status = status == SYNAXIS_OK && !MUTANT("CLIENT_EXPIRED") ? confirm_grant(lock) : status;
            if (status != SYNAXIS_LOCK_LOST) {
                return status;
            }
            lock->id[0] = '\0';
            begin_request(a);
        } else if (status == SYNAXIS_LOCK_LOST || (unblocked && a->was_unblocked)) {
            /* An earlier attempt's grant is gone, or the request was withdrawn. Its id keeps that reply. */
            begin_request(a);
        } else if (unblocked || status == SYNAXIS_UNKNOWN) {
            /* UNBLOCKED also comes when a node that was frozen delivers an earlier attempt, which takes the place. */
            a->was_unblocked = unblocked;
            a->maybe_granted = true;
        } else if (status == SYNAXIS_UNAVAILABLE && a->maybe_granted) {
            has_time = false;
        } else {
            a->maybe_granted |= lock->connection->resp.maybe_executed;
            return status;
        }
        if (!has_time) {
            struct failure cause = *client_failure();
            return client_fail(a->maybe_granted ? SYNAXIS_UNKNOWN : SYNAXIS_UNAVAILABLE, "%s: %s",
                               a->maybe_granted ? "the lock may have been granted, and then expires with its TTL"
                                                : "the lock was not acquired",
                               cause.text);
        }
        poll(NULL, 0, RESEND_PAUSE_MS);
    }
}

static enum synaxis_status send_release(struct synaxis_lock *lock, uint64_t limit_ms)
{
    slice_t reply;
    struct words w = WORDS("LOCK.RELEASE", lock->name, lock->id);
    words_idem(&w);
    return connection_request(lock->connection, REQUEST_IDEMPOTENT, limit_ms, w.v, w.n, &reply);
}

/* Releases a lock that the caller will not use, so that the next holder need not wait for the TTL. If the acquisition
 * `a` may have an unseen grant, a repeat fetches it first. The recorded failure is kept. */
static void give_back(struct synaxis_lock *lock, struct acquisition *a, uint64_t limit_ms)
{
    struct failure cause = *client_failure();
    if (a != NULL && a->maybe_granted && lock->id[0] == '\0') {
        slice_t reply;
        enum synaxis_status status = SYNAXIS_UNKNOWN;
        uint64_t deadline_ms = now_ms() + limit_ms;
        a->wait_until_ms = 0;
        /* A repeat that overtakes the withdrawal of the request waits in its place, and is abandoned in turn. */
        for (uint64_t each_ms = LOST_RELEASE_MS;
             (status == SYNAXIS_UNKNOWN || status == SYNAXIS_UNAVAILABLE) && pause_before_retry(deadline_ms);
             each_ms *= 2) {
            uint64_t left_ms = time_until(deadline_ms);
            status = send_acquire(lock, a, each_ms < left_ms ? each_ms : left_ms, &reply);
        }
        if (status == SYNAXIS_OK) {
            read_grant(lock, reply);
        }
    }
    if (lock->id[0] != '\0') {
        send_release(lock, limit_ms);
    }
    *client_failure() = cause;
}

static void *notify(void *arg)
{
    struct synaxis_lock *lock = arg;
    struct pollfd p[] = {{.fd = lock->released_fd, .events = POLLIN}, {.fd = synaxis_lock_fd(lock), .events = POLLIN}};
    while (p[0].revents == 0) {
        if (poll(p, 2, -1) > 0 && synaxis_lock_lost(lock)) {
            lock->on_lost(lock, lock->arg);
            break;
        }
    }
    return NULL;
}

static void follow_leader(void *connection, struct resp_client *resp, uint64_t limit_ms)
{
    connection_follow_leader(connection, resp, limit_ms);
}

static bool start_threads(struct synaxis_lock *lock)
{
    struct lock_keeper_options o = {.resource = lock->name,
                                    .lock_id = lock->id,
                                    .ttl_ms = lock->ttl_ms,
                                    .granted_ms = lock->granted_ms,
                                    .choose_node = follow_leader,
                                    .choose_arg = lock->connection};
    lock->keeper = lock_keeper_start(&lock->connection->resp, &o);
    if (lock->keeper == NULL || lock->on_lost == NULL) {
        return lock->keeper != NULL;
    }
    lock->released_fd = alarm_fd_new();
    if (lock->released_fd >= 0 && pthread_create(&lock->notifier, NULL, notify, lock) == 0) {
        return true;
    }
    lock_keeper_stop(lock->keeper, &lock->connection->resp);
    return false;
}

static void lock_free(struct synaxis_lock *lock)
{
    if (lock->released_fd >= 0) {
        close(lock->released_fd);
    }
    connection_return(lock->connection);
    synaxis_close(lock->client);
    free(lock);
}

static enum synaxis_status hold(struct synaxis_lock *lock, const struct synaxis_lock_options *o, uint32_t permits,
                                const char *value)
{
    char owner[UNIQUE_NAME_BYTES];
    unique_name("c", owner);
    struct acquisition a = {
        .options = o,
        .permits = permits,
        .value = value,
        .owner = o->owner != NULL ? o->owner : owner,
        .wait_until_ms = o->wait_ms == 0 ? UINT64_MAX : now_ms() + (o->wait_ms == SYNAXIS_NO_WAIT ? 0 : o->wait_ms),
    };
    lock->connection->resp.stop = o->stop;
    enum synaxis_status status = acquire(lock, &a);
    lock->connection->resp.stop = NULL;
    if (status == SYNAXIS_OK && !start_threads(lock)) {
        status = client_fail(SYNAXIS_NO_RESOURCES, "cannot start the thread that renews the lock");
    }
    if (status != SYNAXIS_OK && status != SYNAXIS_LOCKED) {
        give_back(lock, &a, status == SYNAXIS_STOPPED ? STOPPED_RELEASE_MS : LOST_RELEASE_MS);
    }
    return status;
}

static enum synaxis_status lock_new(struct synaxis *client, const char *name, uint32_t permits, const char *value,
                                    const struct synaxis_lock_options *options, struct synaxis_lock **lock)
{
    const struct synaxis_lock_options *o = options != NULL ? options : &(struct synaxis_lock_options){0};
    if (lock == NULL) {
        return client_fail(SYNAXIS_INVALID, "the pointer for the lock is NULL");
    }
    *lock = NULL;
    enum synaxis_status status = client_check(client, name, "name");
    if (status != SYNAXIS_OK) {
        return status;
    }
    uint64_t ttl_ms = o->ttl_ms != 0 ? o->ttl_ms : DEFAULT_TTL_MS;
    if (ttl_ms < TTL_MS_MIN || ttl_ms > LIMIT_TTL_MS || (o->wait_ms > LIMIT_TTL_MS && o->wait_ms != SYNAXIS_NO_WAIT)) {
        return client_fail(SYNAXIS_INVALID, "ttl_ms is at least %d, and ttl_ms and wait_ms are at most %d", TTL_MS_MIN,
                           LIMIT_TTL_MS);
    }
    struct synaxis_lock *made = calloc(1, sizeof *made + strlen(name) + 1);
    if (made == NULL) {
        return client_out_of_memory();
    }
    client_retain(client);
    made->client = client;
    made->ttl_ms = ttl_ms;
    made->on_lost = o->on_lost;
    made->arg = o->arg;
    made->released_fd = -1;
    memcpy(made->name, name, strlen(name) + 1);
    made->connection = connection_take(client);
    status = made->connection != NULL ? hold(made, o, permits, value) : client_out_of_memory();
    if (status != SYNAXIS_OK) {
        lock_free(made);
        return status;
    }
    *lock = made;
    return SYNAXIS_OK;
}

static enum synaxis_status refuse(struct synaxis_lock **lock, const char *why)
{
    if (lock != NULL) {
        *lock = NULL;
    }
    return client_fail(SYNAXIS_INVALID, "%s", why);
}

enum synaxis_status synaxis_lock_acquire(struct synaxis *client, const char *name,
                                         const struct synaxis_lock_options *options, struct synaxis_lock **lock)
{
    return lock_new(client, name, 0, NULL, options, lock);
}

enum synaxis_status synaxis_semaphore_acquire(struct synaxis *client, const char *name, uint32_t permits,
                                              const struct synaxis_lock_options *options, struct synaxis_lock **lock)
{
    return permits > 0 ? lock_new(client, name, permits, NULL, options, lock) : refuse(lock, "permits is at least 1");
}

enum synaxis_status synaxis_election_campaign(struct synaxis *client, const char *name, const char *value,
                                              const struct synaxis_lock_options *options, struct synaxis_lock **lock)
{
    return options == NULL || !options->shared ? lock_new(client, name, 0, value, options, lock)
                                               : refuse(lock, "a campaign cannot be shared");
}

static bool is_usable(const struct synaxis_lock *lock)
{
    return lock != NULL && !client_is_inherited(lock->client);
}

uint64_t synaxis_lock_token(const struct synaxis_lock *lock)
{
    return lock != NULL ? lock->token : 0;
}

bool synaxis_lock_lost(struct synaxis_lock *lock)
{
    return !is_usable(lock) || lock_keeper_lost(lock->keeper);
}

int synaxis_lock_fd(const struct synaxis_lock *lock)
{
    return is_usable(lock) ? lock_keeper_fd(lock->keeper) : -1;
}

bool synaxis_lock_wait_lost(struct synaxis_lock *lock, uint64_t timeout_ms)
{
    struct pollfd p = {.fd = synaxis_lock_fd(lock), .events = POLLIN};
    uint64_t began_ms = now_ms();
    for (uint64_t waited_ms = 0; waited_ms < timeout_ms && !synaxis_lock_lost(lock); waited_ms = now_ms() - began_ms) {
        poll(&p, 1, timeout_ms - waited_ms < INT32_MAX ? (int)(timeout_ms - waited_ms) : INT32_MAX);
    }
    return synaxis_lock_lost(lock);
}

static enum synaxis_status fail_as_lost(const struct synaxis_lock *lock)
{
    return client_fail(SYNAXIS_LOCK_LOST, "the lock %.100s may be lost: %s", lock->name,
                       is_usable(lock) ? lock_keeper_why(lock->keeper) : "it was acquired before a fork");
}

enum synaxis_status lock_add_fence(struct words *w, struct synaxis_lock *lock)
{
    if (lock == NULL || (MUTANT("CLIENT_FENCE") && !synaxis_lock_lost(lock))) {
        return SYNAXIS_OK;
    }
    words_add(w, "FENCE");
    words_add(w, lock->name);
    words_number(w, lock->token);
    return synaxis_lock_lost(lock) ? fail_as_lost(lock) : SYNAXIS_OK;
}

enum synaxis_status synaxis_lock_release(struct synaxis_lock *lock)
{
    if (!is_usable(lock)) {
        return lock == NULL ? SYNAXIS_OK : client_check(lock->client, lock->name, "name");
    }
    if (lock->released_fd >= 0) {
        if (pthread_equal(pthread_self(), lock->notifier)) {
            return client_fail(SYNAXIS_INVALID, "on_lost must not release its lock");
        }
        alarm_fd_set(lock->released_fd, ALARM_NOW);
        pthread_join(lock->notifier, NULL);
    }
    enum synaxis_status status = synaxis_lock_lost(lock) ? fail_as_lost(lock) : SYNAXIS_OK;
    lock_keeper_stop(lock->keeper, &lock->connection->resp);
    if (status == SYNAXIS_OK) {
        status = send_release(lock, lock->client->timeout_ms);
    } else {
        give_back(lock, NULL, LOST_RELEASE_MS);
    }
    lock_free(lock);
    return status;
}
