/* Collects replies from all nodes of a PBFT cluster (quorum.h). Each node has its own thread, so that a slow or
 * unresponsive node does not delay the others. */
#include "cli/connection/quorum.h"

#include "cli/cli.h"
#include "client/system.h"
#include "utils/alloc.h"

#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>

enum member_state { MEMBER_PENDING, MEMBER_FAILED, MEMBER_REPLIED, MEMBER_COUNTED };

struct member {
    struct quorum *quorum;
    pthread_t thread;
    struct resp_client client;  /* Only the member's thread uses it. */
    volatile sig_atomic_t stop; /* Set to interrupt the call in progress. */
    enum member_state state;
    struct buf reply;
    struct buf failure; /* Why the last call had no reply, ending in a NUL. It is empty if there was a reply. */
    struct sockaddr_storage address; /* The address that sent the reply. */
};

struct quorum {
    pthread_mutex_t mutex; /* Guards the fields below and each member's state, reply, failure and address. */
    pthread_cond_t changed;
    uint64_t round, deadline_ms;
    struct buf command; /* The command to send, as a sequence of length-prefixed arguments. */
    bool closing;
    uint32_t n;
    struct member members[];
};

/* Sends the most recently broadcast command to the member's node, and stores the reply unless another broadcast has
 * begun meanwhile. The caller holds the mutex, which is released during the call. */
static void member_call(struct member *m)
{
    struct quorum *q = m->quorum;
    uint64_t round = q->round, deadline_ms = q->deadline_ms;
    struct buf command = {0};
    buf_append_slice(&command, buf_slice(&q->command));
    __atomic_store_n(&m->stop, 0, __ATOMIC_RELAXED);
    pthread_mutex_unlock(&q->mutex);

    slice_t argv[WORDS_MAX], reply;
    uint32_t argc = 0;
    for (struct reader r = reader_of(buf_slice(&command)); reader_left(&r) > 0;) {
        argv[argc++] = reader_bytes(&r);
    }
    bool replied = resp_call(&m->client, deadline_ms, argv, argc, &reply) == CALL_OK;
    buf_fini(&command);

    pthread_mutex_lock(&q->mutex);
    if (round == q->round) {
        buf_clear(&m->reply);
        buf_append_slice(&m->reply, replied ? reply : SLICE_NONE);
        buf_clear(&m->failure);
        buf_append(&m->failure, m->client.why, replied ? 0 : strlen(m->client.why) + 1);
        memcpy(&m->address, &m->client.peer, sizeof m->address);
        m->state = replied ? MEMBER_REPLIED : MEMBER_FAILED;
        pthread_cond_broadcast(&q->changed);
    }
}

static void *member_run(void *arg)
{
    struct member *m = arg;
    struct quorum *q = m->quorum;
    pthread_mutex_lock(&q->mutex);
    while (!q->closing) {
        if (m->state == MEMBER_PENDING) {
            member_call(m);
        } else {
            pthread_cond_wait(&q->changed, &q->mutex);
        }
    }
    pthread_mutex_unlock(&q->mutex);
    return NULL;
}

/* Starts one thread per node. All signals are blocked in the threads, because `lock run` reads signals from a signalfd,
 * which misses any that a thread receives. */
static bool start_members(struct quorum *q, const struct resp_client *client)
{
    for (; q->n < client->n_endpoints; q->n++) {
        struct member *m = &q->members[q->n];
        m->quorum = q;
        m->state = MEMBER_FAILED;
        resp_client_init(&m->client, &client->endpoints[q->n], 1, client->login);
        m->client.stop = &m->stop;
        if (!thread_start_without_signals(&m->thread, member_run, m)) {
            break;
        }
    }
    return q->n == client->n_endpoints;
}

int quorum_open(struct cli *c, const struct resp_client *client, struct quorum **out)
{
    if (client->n_endpoints < QUORUM_NODES_MIN) {
        fprintf(c->err,
                "synaxis: %s: --verify needs the addresses of all nodes of a PBFT cluster, at least %d, and has %u\n"
                "  List them with --nodes or SYNAXIS_NODES.\n",
                c->command->path, QUORUM_NODES_MIN, client->n_endpoints);
        return CLI_USAGE;
    }
    struct quorum *q = xcalloc(1, sizeof *q + client->n_endpoints * sizeof q->members[0]);
    pthread_mutex_init(&q->mutex, NULL);
    pthread_cond_init(&q->changed, NULL);
    if (!start_members(q, client)) {
        fprintf(c->err, "synaxis: %s: cannot start a thread for each node\n", c->command->path);
        quorum_close(q);
        return CLI_FAILED;
    }
    *out = q;
    return CLI_OK;
}

/* Interrupts the calls in progress, and starts a new round so that their replies are discarded. The caller holds the
 * mutex. */
static void interrupt_members(struct quorum *q)
{
    q->round++;
    for (uint32_t i = 0; i < q->n; i++) {
        __atomic_store_n(&q->members[i].stop, 1, __ATOMIC_RELAXED);
    }
    pthread_cond_broadcast(&q->changed);
}

void quorum_close(struct quorum *q)
{
    if (q == NULL) {
        return;
    }
    pthread_mutex_lock(&q->mutex);
    q->closing = true;
    interrupt_members(q);
    pthread_mutex_unlock(&q->mutex);
    for (uint32_t i = 0; i < q->n; i++) {
        pthread_join(q->members[i].thread, NULL);
        resp_client_fini(&q->members[i].client);
        buf_fini(&q->members[i].reply);
        buf_fini(&q->members[i].failure);
    }
    pthread_cond_destroy(&q->changed);
    pthread_mutex_destroy(&q->mutex);
    buf_fini(&q->command);
    free(q);
}

uint32_t quorum_needed(const struct quorum *q)
{
    return (q->n - 1) / 3 + 1;
}

void quorum_broadcast(struct quorum *q, const struct words *w, uint64_t deadline_ms)
{
    pthread_mutex_lock(&q->mutex);
    buf_clear(&q->command);
    for (uint32_t i = 0; i < w->n; i++) {
        buf_put_bytes(&q->command, w->v[i]);
    }
    q->deadline_ms = deadline_ms;
    for (uint32_t i = 0; i < q->n; i++) {
        q->members[i].state = MEMBER_PENDING;
    }
    interrupt_members(q);
    pthread_mutex_unlock(&q->mutex);
}

static bool is_counted(const struct quorum *q, const struct sockaddr_storage *address)
{
    for (uint32_t i = 0; i < q->n; i++) {
        const struct member *m = &q->members[i];
        if (m->state == MEMBER_COUNTED && memcmp(&m->address, address, sizeof *address) == 0) {
            return true;
        }
    }
    return false;
}

/* Finds a reply that quorum_next has not returned yet, marks it as counted, and returns its member. A second reply from
 * the same address is ignored. If there is none, returns NULL, and *pending says whether more replies may come. */
static struct member *count_reply(struct quorum *q, bool *pending)
{
    *pending = false;
    for (uint32_t i = 0; i < q->n; i++) {
        struct member *m = &q->members[i];
        *pending |= m->state == MEMBER_PENDING;
        if (m->state == MEMBER_REPLIED && !is_counted(q, &m->address)) {
            m->state = MEMBER_COUNTED;
            return m;
        }
    }
    return NULL;
}

/* The wait needs no timeout of its own, because every member's call ends at the deadline. */
bool quorum_next(struct quorum *q, slice_t *reply)
{
    struct member *m;
    bool pending;
    pthread_mutex_lock(&q->mutex);
    while ((m = count_reply(q, &pending)) == NULL && pending) {
        pthread_cond_wait(&q->changed, &q->mutex);
    }
    pthread_mutex_unlock(&q->mutex);
    *reply = m != NULL ? buf_slice(&m->reply) : SLICE_NONE;
    return m != NULL;
}

static bool replies_match(slice_t a, slice_t b)
{
    slice_t word = resp_error_word(a);
    return word.len > 0 ? slice_eq(word, resp_error_word(b)) : slice_eq(a, b);
}

static uint32_t count_matching(const struct quorum *q, slice_t reply)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < q->n; i++) {
        count += q->members[i].state == MEMBER_COUNTED && replies_match(reply, buf_slice(&q->members[i].reply));
    }
    return count;
}

bool quorum_matched(struct quorum *q, slice_t *reply)
{
    bool matched = false;
    pthread_mutex_lock(&q->mutex);
    for (uint32_t i = 0; i < q->n && !matched; i++) {
        if (q->members[i].state == MEMBER_COUNTED) {
            *reply = buf_slice(&q->members[i].reply);
            matched = count_matching(q, *reply) >= quorum_needed(q);
        }
    }
    pthread_mutex_unlock(&q->mutex);
    return matched;
}

bool quorum_agree(struct quorum *q, const struct words *w, uint64_t deadline_ms, slice_t *reply)
{
    uint32_t replies = 0;
    quorum_broadcast(q, w, deadline_ms);
    while (replies < 2 * quorum_needed(q) - 1 && quorum_next(q, reply)) {
        replies++;
        if (quorum_matched(q, reply)) {
            return true;
        }
    }
    return false;
}

bool quorum_is_refused(struct quorum *q)
{
    uint32_t refusals = 0;
    pthread_mutex_lock(&q->mutex);
    for (const struct member *m = q->members; m < q->members + q->n; m++) {
        refusals += m->failure.len > 0 && channel_is_tls_refusal((const char *)m->failure.ptr);
    }
    pthread_mutex_unlock(&q->mutex);
    return refusals >= quorum_needed(q);
}

int quorum_failed(struct cli *c, struct quorum *q)
{
    fprintf(c->err,
            "synaxis: %s: --verify: fewer than %u of the %u nodes gave the same reply, so no reply can be trusted\n  "
            "See synaxis status, check that --nodes lists every node once, or wait longer with --timeout.\n",
            c->command->path, quorum_needed(q), q->n);
    pthread_mutex_lock(&q->mutex);
    for (const struct member *m = q->members; m < q->members + q->n; m++) {
        if (m->failure.len > 1) {
            fprintf(c->err, "  %s\n", (const char *)m->failure.ptr);
        }
    }
    pthread_mutex_unlock(&q->mutex);
    return CLI_NO_QUORUM;
}
