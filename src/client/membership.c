/* Keeps a worker's busy consumers in their consumer group, and removes the names that consumers have retired
 * (worker.h). Each name holds at most one message, so it has at most one receipt to keep when it leaves. */
#include "client/worker.h"

#include <poll.h>

enum {
    JOIN_INTERVAL_MS = 3000,
    LEAVE_INTERVAL_MS = 1000,
    LEAVE_AGAIN_MS = 5000, /* how long QUEUE.LEAVE is repeated after its first success */
};

/* A name that its consumer has given up. A request that it abandoned may still take a message under that name. */
struct retired_name {
    char name[UNIQUE_NAME_BYTES];
    char kept[RECEIPT_BYTES]; /* the receipt that must stay in flight, or empty */
    uint64_t left_ms;         /* when its first QUEUE.LEAVE succeeded, or 0 */
    bool answered;            /* The latest repeat has succeeded. */
};

/* Only with KEEP does the reply wait until the name's messages are back. */
static struct words leave_command(const struct worker *w, const struct retired_name *r)
{
    struct words command = WORDS("QUEUE.LEAVE", w->topic, "GROUP", w->group, "CONSUMER", r->name, "KEEP", r->kept);
    command.n -= r->kept[0] == '\0';
    return command;
}

void consumer_retire_name(struct consumer *c, uint64_t limit_ms)
{
    struct worker *w = c->worker;
    slice_t reply;
    while (c->joining) { /* A QUEUE.JOIN that arrived later would make it a member again. */
        poll(NULL, 0, WORKER_TICK_MS);
    }
    struct retired_name retired = {0};
    memcpy(retired.name, c->name, sizeof retired.name);
    memcpy(retired.kept, c->unreported, sizeof retired.kept);
    c->unreported[0] = '\0';
    struct words command = leave_command(w, &retired);
    if (connection_request(c->connection, REQUEST_READ, limit_ms, command.v, command.n, &reply) == SYNAXIS_OK) {
        retired.left_ms = now_ms();
    }
    pthread_mutex_lock(&w->mutex);
    buf_append(&w->retired, &retired, sizeof retired);
    pthread_mutex_unlock(&w->mutex);
    consumer_name(w->client->login.name, c->name);
}

static void on_left(void *arg, uint32_t i, slice_t reply)
{
    struct retired_name *r = (struct retired_name *)arg + i;
    r->answered = !resp_worth_retrying(reply) && !slice_ieq(resp_error_word(reply), "FULL");
    r->left_ms = r->answered && r->left_ms == 0 ? now_ms() : r->left_ms;
}

/* Repeats QUEUE.LEAVE for the retired names, and forgets those that can no longer take a message. A worker that is
 * ending repeats it only for the names that have never left. */
static void leave_again(struct worker *w, struct connection *connection, bool ending)
{
    struct buf names = {0}, commands = {0};
    pthread_mutex_lock(&w->mutex);
    buf_swap(&names, &w->retired);
    pthread_mutex_unlock(&w->mutex);
    struct retired_name *list = (struct retired_name *)names.ptr;
    uint32_t count = 0;
    for (size_t i = 0; i < names.len / sizeof *list; i++) {
        if (!ending || list[i].left_ms == 0) {
            struct words command = leave_command(w, &list[i]);
            resp_command(&commands, command.v, command.n);
            list[i].answered = false;
            list[count++] = list[i];
        }
    }
    uint64_t sent_ms = now_ms();
    if (count > 0) {
        worker_pipeline(w, connection, UPKEEP_MS, &commands, count, on_left, list);
    }
    pthread_mutex_lock(&w->mutex);
    for (uint32_t i = 0; i < count; i++) {
        if (!list[i].answered || sent_ms < list[i].left_ms + LEAVE_AGAIN_MS) {
            buf_append(&w->retired, &list[i], sizeof *list);
        }
    }
    pthread_mutex_unlock(&w->mutex);
    buf_fini(&names);
    buf_fini(&commands);
}

/* Renews the oldest membership of a busy consumer if it is due. A failure is ignored, because it affects only the list
 * of members. */
static void stay_member(struct worker *w, struct connection *connection)
{
    struct consumer *oldest = NULL;
    pthread_mutex_lock(&w->mutex);
    for (struct consumer *c = w->consumers; c < w->consumers + w->count; c++) {
        if (c->delivery.receipt[0] != '\0' && !c->abandoned &&
            (oldest == NULL || c->delivery.joined_ms < oldest->delivery.joined_ms)) {
            oldest = c;
        }
    }
    if (oldest == NULL || now_ms() < oldest->delivery.joined_ms + JOIN_INTERVAL_MS) {
        pthread_mutex_unlock(&w->mutex);
        return;
    }
    oldest->joining = true;
    oldest->delivery.joined_ms = now_ms();
    pthread_mutex_unlock(&w->mutex);
    struct words command = WORDS("QUEUE.JOIN", w->topic, "GROUP", w->group, "CONSUMER", oldest->name, "SHARED");
    slice_t reply;
    connection_request(connection, REQUEST_READ, UPKEEP_MS, command.v, command.n, &reply);
    oldest->joining = false;
}

void *membership_run(void *arg)
{
    struct worker *w = arg;
    struct connection *connection = w->membership;
    connection->resp.stop = &w->ended;
    for (uint64_t leave_at_ms = 0; !resp_client_is_stopped(&connection->resp); poll(NULL, 0, WORKER_TICK_MS)) {
        stay_member(w, connection);
        if (now_ms() >= leave_at_ms) {
            leave_again(w, connection, false);
            leave_at_ms = now_ms() + LEAVE_INTERVAL_MS;
        }
    }
    connection->resp.stop = NULL;
    leave_again(w, connection, true);
    buf_fini(&w->retired);
    resp_client_close(&connection->resp); /* The node would keep renewing the memberships of this connection. */
    return NULL;
}
