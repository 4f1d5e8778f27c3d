/* Runs getaddrinfo on detached threads (name_lookup.h). */
#include "dns/name_lookup.h"

#include "utils/alloc.h"

#include <arpa/inet.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { STACK_BYTES = 1024 * 1024 };

struct name_lookup {
    pthread_mutex_t mutex;
    pthread_cond_t finished;
    /* These two are guarded by the mutex. Whichever side sets the second of them frees the lookup. */
    bool done, released;
    int error;
    struct addrinfo *found;
    char port[8];
    char host[];
};

static void lookup_free(struct name_lookup *l)
{
    if (l->found != NULL) {
        freeaddrinfo(l->found);
    }
    pthread_cond_destroy(&l->finished);
    pthread_mutex_destroy(&l->mutex);
    free(l);
}

static void resolve(struct name_lookup *l)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found = NULL;
    l->error = getaddrinfo(l->host, l->port, &hints, &found);
    l->found = l->error == 0 ? found : NULL;
}

static void *run(void *arg)
{
    struct name_lookup *l = arg;
    resolve(l);
    pthread_mutex_lock(&l->mutex);
    bool abandoned = l->released;
    l->done = true;
    pthread_cond_signal(&l->finished);
    pthread_mutex_unlock(&l->mutex);
    if (abandoned) {
        lookup_free(l);
    }
    return NULL;
}

/* Starts the thread with all signals blocked, so that they reach the threads that handle them. */
static bool start_thread(struct name_lookup *l)
{
    pthread_t thread;
    pthread_attr_t attributes;
    sigset_t all, before;
    pthread_attr_init(&attributes);
    pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    pthread_attr_setstacksize(&attributes, STACK_BYTES);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    bool started = pthread_create(&thread, &attributes, run, l) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    pthread_attr_destroy(&attributes);
    return started;
}

struct name_lookup *name_lookup_start(const char *host, uint16_t port)
{
    struct name_lookup *l = xcalloc(1, sizeof *l + strlen(host) + 1);
    pthread_condattr_t attributes;
    uint8_t address[16];
    memcpy(l->host, host, strlen(host) + 1);
    snprintf(l->port, sizeof l->port, "%u", port);
    pthread_mutex_init(&l->mutex, NULL);
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&l->finished, &attributes);
    pthread_condattr_destroy(&attributes);
    if (inet_pton(AF_INET, host, address) == 1 || inet_pton(AF_INET6, host, address) == 1) {
        resolve(l);
        l->done = true;
    } else if (!start_thread(l)) {
        l->error = EAI_MEMORY;
        l->done = true;
    }
    return l;
}

bool name_lookup_wait(struct name_lookup *l, uint32_t timeout_ms)
{
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    int64_t ns = until.tv_nsec + (int64_t)timeout_ms * 1000000;
    until.tv_sec += ns / 1000000000;
    until.tv_nsec = ns % 1000000000;
    pthread_mutex_lock(&l->mutex);
    while (!l->done && timeout_ms > 0 && pthread_cond_timedwait(&l->finished, &l->mutex, &until) == 0) {
    }
    bool done = l->done;
    pthread_mutex_unlock(&l->mutex);
    return done;
}

const struct addrinfo *name_lookup_addresses(const struct name_lookup *l)
{
    return l->found;
}

const char *name_lookup_error(const struct name_lookup *l)
{
    return gai_strerror(l->error);
}

void name_lookup_release(struct name_lookup *l)
{
    if (l == NULL) {
        return;
    }
    pthread_mutex_lock(&l->mutex);
    bool done = l->done;
    l->released = true;
    pthread_mutex_unlock(&l->mutex);
    if (done) {
        lookup_free(l);
    }
}
