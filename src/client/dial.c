/* Keeps the process's table of host names, and connects (dial.h). */
#include "client/dial.h"

#include "client/process.h"
#include "dns/name_lookup.h"
#include "utils/alloc.h"
#include "utils/assert.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>

enum {
    ADDRESSES_MAX = 16,
    FRESH_MS = 200,       /* how long the result of a lookup is used without starting another */
    REFRESH_WAIT_MS = 50, /* how long a lookup may delay a connection to a name that has addresses */
    PATIENCE_MS = 1000,   /* how long a lookup may delay a connection to another endpoint */
    STAGGER_MS = 100,     /* the head start of an address over the next (RFC 8305) */
    SLOW_POLL_MS = 10,
};

union address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

struct name {
    struct name *next;
    struct name_lookup *lookup; /* NULL unless one is under way */
    uint64_t process;           /* the identity of the process that runs that lookup's thread */
    uint64_t started_ms, ended_ms;
    const char *error; /* why the latest lookup found nothing */
    union address addresses[ADDRESSES_MAX];
    uint32_t count;
    char host[ENDPOINT_HOST_BYTES];
};

static struct name *names; /* process_lock() guards the list. */

/* --- Names */

static void finish_lookup(struct name *name)
{
    const struct addrinfo *a = name_lookup_addresses(name->lookup);
    for (name->count = a != NULL ? 0 : name->count; a != NULL && name->count < ADDRESSES_MAX; a = a->ai_next) {
        syn_assert(a->ai_addrlen <= sizeof(union address));
        memcpy(&name->addresses[name->count++], a->ai_addr, a->ai_addrlen);
    }
    name->error = name_lookup_error(name->lookup);
    name->ended_ms = now_ms();
    name_lookup_release(name->lookup);
    name->lookup = NULL;
}

/* Returns a copy of what is known about a host. It starts the first lookup, or with `refresh` a further one. */
static struct name look_up(const struct endpoint *e, bool refresh)
{
    process_lock();
    struct name *name = names;
    while (name != NULL && strcmp(name->host, e->host) != 0) {
        name = name->next;
    }
    if (name == NULL) {
        name = xcalloc(1, sizeof *name);
        memcpy(name->host, e->host, strlen(e->host));
        name->next = names;
        __atomic_store_n(&names, name, __ATOMIC_RELEASE); /* Another thread may fork at any moment. */
    }
    if (name->process != process_identity()) {
        name->lookup = NULL;
        name->process = process_identity();
    }
    if (name->lookup == NULL && (name->ended_ms == 0 || (refresh && now_ms() >= name->ended_ms + FRESH_MS))) {
        name->lookup = name_lookup_start(name->host, e->port);
        name->started_ms = now_ms();
    }
    if (name->lookup != NULL && name_lookup_wait(name->lookup, 0)) {
        finish_lookup(name);
    }
    struct name copy = *name;
    process_unlock();
    return copy;
}

bool dial_await_name(const struct endpoint *endpoints, uint32_t n, uint32_t at, uint64_t deadline_ms,
                     const volatile sig_atomic_t *stop)
{
    for (bool first = true;; first = false) {
        bool any_known = false;
        for (uint32_t i = 0; i < n; i++) {
            any_known |= look_up(&endpoints[i], false).count > 0;
        }
        struct name name = look_up(&endpoints[at], first);
        uint64_t now = now_ms(), age_ms = now - name.started_ms;
        if (name.lookup == NULL || (name.count > 0 && (age_ms >= REFRESH_WAIT_MS || now + age_ms >= deadline_ms))) {
            return true;
        }
        if (now >= deadline_ms || (any_known && age_ms >= PATIENCE_MS) ||
            (stop != NULL && __atomic_load_n(stop, __ATOMIC_RELAXED) != 0)) {
            return false;
        }
        poll(NULL, 0, age_ms < REFRESH_WAIT_MS ? 1 : SLOW_POLL_MS);
    }
}

bool dial_is_resolving(const struct endpoint *endpoints, uint32_t n)
{
    bool resolving = false;
    for (uint32_t i = 0; i < n; i++) {
        resolving |= look_up(&endpoints[i], false).ended_ms == 0;
    }
    return resolving;
}

/* --- Sockets */

/* Returns a socket that is connecting, or -1 with *error set. */
static int begin_connect(union address a, uint16_t port, int *error)
{
    int fd = process_open_socket(a.any.sa_family);
    if (fd < 0) {
        *error = errno;
        return -1;
    }
    int on = 1, idle_s = 5, every_s = 2, probes = 3;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, sizeof idle_s);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &every_s, sizeof every_s);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
    bool is_v4 = a.any.sa_family == AF_INET;
    *(is_v4 ? &a.v4.sin_port : &a.v6.sin6_port) = htons(port);
    if (connect(fd, &a.any, is_v4 ? sizeof a.v4 : sizeof a.v6) != 0 && errno != EINPROGRESS) {
        *error = errno;
        process_close_socket(fd);
        return -1;
    }
    return fd;
}

/* Starts an attempt for one address after another, without ending the earlier ones, until one succeeds. */
static int connect_any(const struct name *name, uint16_t port, uint64_t deadline_ms, int *error)
{
    struct pollfd attempts[ADDRESSES_MAX];
    uint32_t started = 0, pending = 0;
    int fd = -1;
    for (uint64_t now = now_ms(); fd < 0 && now < deadline_ms && (pending > 0 || started < name->count);
         now = now_ms()) {
        if (started < name->count) {
            int next = begin_connect(name->addresses[started++], port, error);
            attempts[pending] = (struct pollfd){.fd = next, .events = POLLOUT};
            pending += next >= 0;
        }
        uint64_t share_ms = (deadline_ms - now) / (name->count - started + 1);
        if (pending == 0 || poll(attempts, pending, share_ms < STAGGER_MS ? (int)share_ms : STAGGER_MS) <= 0) {
            continue;
        }
        uint32_t i = 0;
        while (i + 1 < pending && attempts[i].revents == 0) {
            i++;
        }
        getsockopt(attempts[i].fd, SOL_SOCKET, SO_ERROR, error, &(socklen_t){sizeof *error});
        if (*error == 0) {
            fd = attempts[i].fd;
        } else {
            process_close_socket(attempts[i].fd);
        }
        attempts[i] = attempts[--pending];
    }
    while (pending > 0) {
        process_close_socket(attempts[--pending].fd);
    }
    return fd;
}

int dial_connect(const struct endpoint *e, uint64_t deadline_ms, char *why, size_t why_size)
{
    bool ended = dial_await_name(e, 1, 0, deadline_ms, NULL);
    struct name name = look_up(e, false);
    int error = ETIMEDOUT, fd = connect_any(&name, e->port, deadline_ms, &error);
    if (fd < 0) {
        const char *unresolved = ended ? name.error : "the name server does not answer";
        snprintf(why, why_size, "%s:%u: %s", e->host, e->port, name.count > 0 ? strerror(error) : unresolved);
    }
    return fd;
}
