/* Writes a key at most once (client.h).
 *
 * A node that was cut off may still execute an abandoned attempt, and so undo a later write. With the option SINCE, an
 * attempt has no effect once any other write has changed the key, so it can also be resent. The server recognises a
 * resend by the write's number. A write that other writers could starve gets an overriding mark, which only a later
 * epoch of this client invalidates (docs/internals/libraries.md, "Writing a key").
 *
 * Cluster version 12 knows no epochs, and may refuse DELEX with SINCE. Such a deletion is then a transaction that
 * watches the key, and is not resent. */
#include "client/client.h"

#include <inttypes.h>
#include <stdio.h>

/* The client assumes cluster version 12 for this long after a refusal, and then tries whether it has been raised. */
enum { VERSION_12_ASSUMED_MS = 60000 };

/* After this many conflicts, the key has other writers, which could starve a conditional write. */
enum { CONFLICTS_MAX = 2 };

/* The result of one attempt. */
struct attempt {
    struct connection *connection;
    enum synaxis_status status;
    enum { ATTEMPT_PENDING, ATTEMPT_ANSWERED, ATTEMPT_UNGUARDABLE } state;
    bool multi_refused; /* The write then runs as a command of its own. */
};

/* Receives the replies to MULTI, the write and EXEC. */
static void on_reply(void *arg, uint32_t i, slice_t reply)
{
    struct attempt *a = arg;
    if (i == 0) {
        a->multi_refused = resp_is_error(reply);
        return;
    }
    if (a->state != ATTEMPT_PENDING || slice_eq(reply, SLICE_LIT("+QUEUED\r\n"))) {
        return;
    }
    struct reader r = reader_of(reply);
    struct resp_value v;
    resp_next(&r, &v);
    slice_t result = v.type == RT_ARRAY ? slice_of(r.p, reply.len - (size_t)(r.p - reply.ptr)) : reply;
    a->state = v.type == RT_NULL ? ATTEMPT_UNGUARDABLE : ATTEMPT_ANSWERED;
    a->connection->resp.maybe_executed = slice_ieq(resp_error_word(result), "UNCERTAIN");
    a->status = resp_is_error(result) ? connection_explain(a->connection, REQUEST_ONCE, result) : SYNAXIS_OK;
}

/* Sends the write as a transaction, on the connection that has just watched its key. */
static void commit(struct attempt *a, const struct words *w, uint64_t deadline_ms)
{
    struct resp_client *resp = &a->connection->resp;
    struct buf commands = {0};
    slice_t refusal;
    resp_command(&commands, &SLICE_LIT("MULTI"), 1);
    resp_command(&commands, w->v, w->n);
    resp_command(&commands, &SLICE_LIT("exec"), 1); /* See commit.c for the lower case. */
    resp_pipeline(resp, deadline_ms, buf_slice(&commands), 3, on_reply, a, &refusal);
    buf_fini(&commands);
    if (a->state == ATTEMPT_PENDING) {
        resp->maybe_executed = true;
        a->status = connection_explain(a->connection, REQUEST_ONCE, SLICE_NONE);
    }
    if (a->status != SYNAXIS_OK || a->multi_refused) { /* The connection may still be watching, or inside MULTI. */
        resp_client_close(resp);
    }
}

/* After a conflict with a concurrent write, the guard is dropped, because a key with many writers could starve it. */
static enum synaxis_status write_unguarded(struct connection *c, const struct words *w, uint64_t deadline_ms)
{
    slice_t reply;
    return connection_request(c, REQUEST_ONCE, time_until(deadline_ms), w->v, w->n, &reply);
}

static enum synaxis_status write_once(struct connection *c, const struct words *w, uint64_t deadline_ms)
{
    slice_t watch[] = {SLICE_LIT("WATCH"), w->v[1]}, reply;
    struct attempt a = {.connection = c};
    a.status = connection_request(c, REQUEST_READ, time_until(deadline_ms), watch, 2, &reply);
    if (a.status == SYNAXIS_OK) {
        commit(&a, w, deadline_ms);
    } else if (client_failed_with("NOPERM")) {
        a.state = ATTEMPT_UNGUARDABLE;
    }
    return a.state == ATTEMPT_UNGUARDABLE ? write_unguarded(c, w, deadline_ms) : a.status;
}

static enum synaxis_status delete_watched(struct connection *c, const struct words *w, uint64_t deadline_ms)
{
    enum synaxis_status status;
    do {
        status = write_once(c, w, deadline_ms);
    } while (status == SYNAXIS_UNAVAILABLE && pause_before_retry(deadline_ms));
    return status;
}

/* The state of a write that is sent with SINCE. */
struct marked_write {
    struct write_mark mark;
    char overriding_mark[40]; /* It is empty unless the latest refusal has offered one. */
    bool omits_epoch, overrides, done;
    uint64_t remembered_ms; /* After a conflict, the server knows that the write was not done within this period. */
};

/* Sends the write with SINCE. On SYNAXIS_OK, *m is updated from the reply. */
static enum synaxis_status write_since(struct connection *c, struct words w, uint64_t deadline_ms,
                                       struct marked_write *m)
{
    struct synaxis *client = c->client;
    char since[sizeof m->overriding_mark + 2 * (sizeof "/18446744073709551615/" + sizeof c->writer)];
    const char *mark = m->overrides ? m->overriding_mark : m->mark.text[0] != '\0' ? m->mark.text : "0";
    slice_t reply;
    pthread_mutex_lock(&client->mutex);
    int len = m->omits_epoch ? 0 : snprintf(since, sizeof since, "%s:%" PRIu64 ":", client->name, client->epoch);
    pthread_mutex_unlock(&client->mutex);
    snprintf(since + len, sizeof since - (size_t)len, "%s/%" PRIu64 "/%s", mark, c->writes, c->writer);
    w.v[0] = w.n == 2 ? SLICE_LIT("DELEX") : w.v[0];
    words_text_option(&w, "SINCE", since);
    enum synaxis_status status = connection_request(c, REQUEST_IDEMPOTENT, time_until(deadline_ms), w.v, w.n, &reply);
    if (status != SYNAXIS_OK) {
        return status;
    }
    struct reader r = reader_of(reply);
    struct resp_value array, outcome, text, period;
    if (!resp_next(&r, &array) || !resp_next(&r, &outcome) || outcome.type != RT_INT || !resp_next(&r, &text) ||
        text.type != RT_BULK || text.str.len >= sizeof m->mark.text) {
        return client_bad_reply("a write");
    }
    memcpy(m->mark.text, text.str.ptr, text.str.len);
    m->mark.text[text.str.len] = '\0';
    m->done = outcome.num != 0;
    m->remembered_ms = resp_next(&r, &period) && period.type == RT_INT && period.num > 0 ? (uint64_t)period.num : 0;
    bool offers = resp_next(&r, &text) && text.type == RT_BULK && text.str.len < sizeof m->overriding_mark;
    snprintf(m->overriding_mark, sizeof m->overriding_mark, "%.*s", offers ? (int)text.str.len : 0,
             offers ? (const char *)text.str.ptr : "");
    return SYNAXIS_OK;
}

static bool error_contains(const char *text)
{
    return strstr(synaxis_error(), text) != NULL;
}

/* Repeats write_since() with each new mark. On SYNAXIS_OK, the write is either done or has had no effect. */
static enum synaxis_status write_marked(struct connection *c, const struct words *w, uint64_t deadline_ms,
                                        struct marked_write *m)
{
    uint64_t began_ms = now_ms();
    bool in_doubt = false; /* An attempt with the current mark may have been executed. */
    if (c->writes++ == 0) {
        random_id(c->writer);
    }
    for (int conflicts = 0; !m->done && (conflicts < CONFLICTS_MAX || m->overriding_mark[0] != '\0');) {
        if (m->overrides && time_until(deadline_ms) == 0) {
            return client_fail(SYNAXIS_UNAVAILABLE, "the write was refused until its time ran out");
        }
        m->overrides = conflicts >= CONFLICTS_MAX;
        enum synaxis_status status = write_since(c, *w, deadline_ms, m);
        in_doubt |= c->resp.maybe_executed;
        if (status != SYNAXIS_OK && !m->omits_epoch && error_contains("ERR the mark of SINCE")) {
            m->omits_epoch = true;
        } else if (status != SYNAXIS_OK) {
            return in_doubt && status != SYNAXIS_UNKNOWN ? client_partly_done() : status;
        } else if (!m->done && in_doubt && now_ms() - began_ms >= m->remembered_ms) {
            return client_fail(
                SYNAXIS_UNKNOWN,
                "the request may or may not have been executed: its reply was lost, and the key has changed");
        } else {
            conflicts += !in_doubt;
            in_doubt = false;
        }
    }
    return SYNAXIS_OK;
}

/* Says what to do if the server has refused the syntax of SINCE. */
static enum synaxis_status explain_refusal(void)
{
    struct failure cause = *client_failure();
    if (error_contains("ERR syntax error") || error_contains("ERR the mark of SINCE")) {
        client_fail(SYNAXIS_REFUSED,
                    "ERR this library needs cluster version 12: upgrade the cluster. The server said: %s", cause.text);
        memcpy(client_failure()->code, cause.code, sizeof cause.code);
    }
    return SYNAXIS_REFUSED;
}

static enum synaxis_status write_key(struct connection *c, const struct words *w, uint64_t deadline_ms)
{
    struct synaxis *client = c->client;
    bool deletes = w->n == 2;
    uint64_t now = now_ms();
    route_of_command(w->v, w->n, &c->route);
    pthread_mutex_lock(&client->mutex);
    struct write_mark *shared = &client->marks[routes_group(&client->routes, c->route)];
    bool watches = deletes && now < client->watches_until_ms, omitted_epoch = now < client->omits_epoch_until_ms;
    struct marked_write m = {.mark = *shared, .omits_epoch = omitted_epoch};
    if (client->name[0] == '\0') {
        random_id(client->name);
    }
    pthread_mutex_unlock(&client->mutex);
    if (watches) {
        return delete_watched(c, w, deadline_ms);
    }
    enum synaxis_status status = write_marked(c, w, deadline_ms, &m);
    watches = (status == SYNAXIS_DENIED && error_contains("the 'delex' command")) ||
              (status == SYNAXIS_REFUSED && error_contains("DELEX has no SINCE"));
    pthread_mutex_lock(&client->mutex);
    client->epoch += status == SYNAXIS_UNKNOWN;
    if (m.omits_epoch && !omitted_epoch) {
        client->omits_epoch_until_ms = now_ms() + VERSION_12_ASSUMED_MS;
    }
    if (watches) {
        client->watches_until_ms = now_ms() + VERSION_12_ASSUMED_MS;
    } else if (status == SYNAXIS_OK) {
        *shared = m.mark;
    }
    pthread_mutex_unlock(&client->mutex);
    if (watches) {
        return delete_watched(c, w, deadline_ms);
    }
    if (status == SYNAXIS_REFUSED) {
        return explain_refusal();
    }
    return status == SYNAXIS_OK && !m.done ? write_unguarded(c, w, deadline_ms) : status;
}

enum synaxis_status client_write_key(struct synaxis *client, const struct words *w)
{
    struct connection *c = connection_take(client);
    enum synaxis_status status = c != NULL ? write_key(c, w, now_ms() + client->timeout_ms) : client_out_of_memory();
    connection_return(c);
    return status;
}
