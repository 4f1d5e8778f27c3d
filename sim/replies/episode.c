/* Implements episode.h. Its connections follow those of the ordinary clients in sim.clients.
 *
 * The scenarios report failures under these labels:
 *
 * - RP-result, RP-count, RP-stream. Replies, counts and stream entries match the model.
 * - RP-stored. All commands agree on which messages are stored.
 * - RP-publish, RP-order, RP-waiters. Publishes, first deliveries and waiters keep their order.
 * - RP-delivery, RP-receipt. Only a ready message is delivered, and old receipts are stale.
 * - RP-seek. QUEUE.SEEK skips the messages that the manual names, and no others.
 * - RP-dead. Listing, paging, redriving and discarding dead letters use the same order.
 * - RP-served. An expected reply or delivery arrives within 5 s. */
#include "replies/episode.h"

#include "replies/replies.h"
#include "scenarios/gateways_scenario.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum { RETRY_US = 100 * MS, POLL_US = 2 * MS };

/* --- Replies */

bool reply_begins(slice_t reply, const char *prefix)
{
    return reply.len >= strlen(prefix) && memcmp(reply.ptr, prefix, strlen(prefix)) == 0;
}

static struct resp_value head_of(slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    return reply.len > 0 && resp_next(&r, &v) ? v : (struct resp_value){0};
}

uint32_t reply_count(slice_t reply)
{
    struct resp_value v = head_of(reply);
    return v.type == RT_ARRAY || v.type == RT_PUSH || v.type == RT_MAP ? v.count : 0;
}

slice_t reply_element(slice_t reply, uint32_t index)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    bool exists = reply_count(reply) > 0 && resp_next(&r, &v);
    const uint8_t *begin = r.p;
    for (uint32_t i = 0; exists && i <= index; i++) {
        begin = r.p;
        exists = resp_skip(&r);
    }
    return exists ? slice_of(begin, (size_t)(r.p - begin)) : SLICE_LIT("");
}

slice_t reply_field(slice_t reply, const char *name)
{
    slice_t value;
    return reply_count(reply) > 0 && resp_map_value(reply, name, &value) ? value : SLICE_LIT("");
}

slice_t reply_text(slice_t reply)
{
    struct resp_value v = head_of(reply);
    return v.type == RT_BULK || v.type == RT_SIMPLE ? v.str : SLICE_LIT("");
}

void reply_copy(slice_t reply, char *out, size_t size)
{
    slice_t text = reply_text(reply);
    size_t length = text.len < size ? text.len : size - 1;
    memcpy(out, text.ptr, length);
    out[length] = '\0';
}

uint64_t reply_number(slice_t reply)
{
    struct resp_value v = head_of(reply);
    char text[24];
    reply_copy(reply, text, sizeof text);
    return v.type == RT_INT ? (uint64_t)v.num : isdigit((uint8_t)text[0]) ? strtoull(text, NULL, 10) : UINT64_MAX;
}

static bool is_refusal(const struct episode *e, slice_t reply)
{
    return reply_begins(reply, "-LOADING ") || reply_begins(reply, "-NOQUORUM ") || reply_begins(reply, "-BUSY ") ||
           reply_begins(reply, "-NOREPLICAS ") || (reply_begins(reply, "-FULL ") && !e->judges_full);
}

/* Copies the beginning of a command or reply as one line, without the lengths of its strings. */
static void summarize(slice_t bytes, char *out, size_t size)
{
    size_t used = 0;
    bool is_length = false;
    for (size_t i = 0; i < bytes.len && used + 1 < size; i++) {
        is_length |= bytes.ptr[i] == '$' && i + 1 < bytes.len && isdigit(bytes.ptr[i + 1]);
        if (!is_length && bytes.ptr[i] != '\r') {
            out[used++] = bytes.ptr[i] == '\n' ? ' ' : (char)bytes.ptr[i];
        }
        is_length &= bytes.ptr[i] != '\n';
    }
    out[used] = '\0';
}

/* --- Expectations */

bool episode_active(const struct episode *e)
{
    return !e->is_abandoned && !e->sim->failed;
}

bool episode_healthy(const struct episode *e)
{
    return e->is_faultless && (e->elections == e->sim->r->elections || replies_are_staged(&e->sim->o));
}

__attribute__((format(printf, 3, 0))) static void stop(struct episode *e, bool fails, const char *format, va_list args)
{
    char what[200];
    vsnprintf(what, sizeof what, format, args);
    if (fails) {
        sim_fail(e->sim, "%s; in %s, after \"%s\" and the reply \"%s\"", what, e->name, e->last_command, e->last_reply);
    } else {
        TRACE(e->sim, "episode %s is abandoned: %s", e->name, what);
        e->is_abandoned = true;
    }
}

bool expect(struct episode *e, bool holds, const char *format, ...)
{
    if (!holds && episode_active(e)) {
        va_list args;
        va_start(args, format);
        stop(e, true, format, args);
        va_end(args);
    }
    return episode_active(e);
}

bool expect_if_healthy(struct episode *e, bool holds, const char *format, ...)
{
    if (!holds && episode_active(e)) {
        va_list args;
        va_start(args, format);
        stop(e, episode_healthy(e), format, args);
        va_end(args);
    }
    return episode_active(e);
}

bool expect_reply(struct episode *e, slice_t reply, const char *prefix)
{
    return expect(e, reply_begins(reply, prefix), "RP-result: expected %s", prefix);
}

bool expect_integer(struct episode *e, slice_t reply, uint64_t value)
{
    return expect(e, reply_begins(reply, ":") && reply_number(reply) == value, "RP-result: expected %" PRIu64, value);
}

/* --- Time */

uint32_t episode_draw(struct episode *e, uint32_t n)
{
    return (uint32_t)prng_below(&e->prng, n);
}

void episode_sleep(struct episode *e, uint64_t us)
{
    struct sim *s = e->sim;
    if (!episode_active(e)) {
        return;
    }
    sim_run_until(s, s->now_us + us);
    if (!e->is_faultless && !s->failed && s->now_us - s->slept_us >= (uint64_t)s->o.seconds * SECOND) {
        sim_heal(s);
    }
    expect_if_healthy(e, s->slept_us == e->slept_us, "hours have passed, so any deadline may have expired");
}

bool episode_poll(struct episode *e, uint64_t since_us, const char *what)
{
    uint64_t waited_us = e->sim->now_us - since_us;
    expect_if_healthy(e, waited_us < PATIENCE_US, "RP-served: waited in vain for %s", what);
    episode_sleep(e, POLL_US + waited_us / 2);
    return episode_active(e);
}

/* --- Commands */

__attribute__((format(printf, 1, 0))) static char *format_text(const char *format, va_list args)
{
    char *text = NULL;
    int length = vasprintf(&text, format, args);
    syn_assert(length >= 0);
    return text;
}

static void encode_commands(const char *text, struct buf *out)
{
    struct buf arguments = {0};
    for (uint32_t count = 1; *text != '\0'; count++) {
        size_t length = strcspn(text, " \n");
        resp_bulk(&arguments, slice_of(text, length));
        if (text[length] != ' ') {
            resp_array(out, count);
            buf_append_slice(out, buf_slice(&arguments));
            buf_clear(&arguments);
            count = 0;
        }
        text += length + (text[length] != '\0');
    }
    buf_fini(&arguments);
}

static void send_text(struct episode *e, uint32_t connection, const char *text)
{
    struct sim_client *c = e->connections[connection].client;
    if (!expect_if_healthy(e, c->conn >= 0, "RP-served: connection %u is closed", connection)) {
        return;
    }
    summarize(slice_str(text), e->last_command, sizeof e->last_command);
    TRACE(e->sim, "episode connection %u to n%u: %.250s", connection, c->node + 1, text);
    struct buf out = {0};
    encode_commands(text, &out);
    client_send(e->sim, c, buf_slice(&out));
    buf_fini(&out);
}

void episode_send(struct episode *e, uint32_t connection, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    char *text = format_text(format, args);
    va_end(args);
    send_text(e, connection, text);
    free(text);
}

bool episode_has_reply(const struct episode *e, uint32_t connection)
{
    const struct buf *in = &e->connections[connection].client->in;
    return in->len > 0 && resp_reply_size(buf_slice(in)) != 0;
}

void episode_await_any(struct episode *e, uint32_t connections)
{
    uint64_t since_us = e->sim->now_us;
    do {
        for (uint32_t i = 0; i < connections; i++) {
            if (episode_has_reply(e, i)) {
                return;
            }
        }
    } while (episode_poll(e, since_us, "a blocked consumer to be served"));
}

static slice_t next_reply(struct episode *e, uint32_t connection)
{
    struct sim *s = e->sim;
    struct episode_connection *k = &e->connections[connection];
    uint64_t deadline_us = s->now_us + PATIENCE_US;
    while (!episode_has_reply(e, connection) &&
           expect_if_healthy(e, k->client->conn >= 0 && s->now_us < deadline_us,
                             "RP-served: connection %u got no reply", connection)) {
        episode_sleep(e, s->heap.count > 0 ? s->heap.items[0].at_us - s->now_us : PATIENCE_US);
    }
    size_t size = episode_active(e) ? resp_reply_size(buf_slice(&k->client->in)) : 0;
    if (!expect(e, size != SIZE_MAX, "RP-result: a reply is malformed")) {
        return SLICE_LIT("");
    }
    buf_clear(&k->reply);
    buf_append(&k->reply, k->client->in.ptr, size);
    buf_consume(&k->client->in, size);
    summarize(buf_slice(&k->reply), e->last_reply, sizeof e->last_reply);
    TRACE(s, "episode connection %u receives %s", connection, e->last_reply);
    s->r->episode_replies++;
    return buf_slice(&k->reply);
}

slice_t episode_require_outcome(struct episode *e, slice_t reply)
{
    bool is_known = !is_refusal(e, reply) && !reply_begins(reply, "-UNCERTAIN ");
    return expect_if_healthy(e, is_known, "RP-served: a command failed") ? reply : SLICE_LIT("");
}

slice_t episode_receive(struct episode *e, uint32_t connection)
{
    return episode_require_outcome(e, next_reply(e, connection));
}

slice_t episode_receive_or_refusal(struct episode *e, uint32_t connection)
{
    slice_t reply = next_reply(e, connection);
    return is_refusal(e, reply) && !episode_healthy(e) ? SLICE_LIT("") : episode_require_outcome(e, reply);
}

slice_t episode_call(struct episode *e, uint32_t connection, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    char *text = format_text(format, args);
    va_end(args);
    send_text(e, connection, text);
    free(text);
    return episode_receive(e, connection);
}

slice_t episode_retry(struct episode *e, uint32_t connection, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    char *text = format_text(format, args);
    va_end(args);
    uint64_t deadline_us = e->sim->now_us + PATIENCE_US;
    send_text(e, connection, text);
    slice_t reply = next_reply(e, connection);
    while (is_refusal(e, reply) && !episode_healthy(e) && e->sim->now_us < deadline_us) {
        episode_sleep(e, RETRY_US);
        send_text(e, connection, text);
        reply = next_reply(e, connection);
    }
    free(text);
    return episode_require_outcome(e, reply);
}

/* --- Connections */

void episode_connect(struct episode *e, uint32_t connection, uint32_t node)
{
    struct episode_connection *k = &e->connections[connection];
    client_close(e->sim, k->client);
    if (episode_active(e)) {
        client_connect(e->sim, k->client, node);
    }
    k->id = reply_number(reply_field(episode_call(e, connection, "HELLO 3"), "id"));
}

void episode_reconnect(struct episode *e, uint32_t connection, uint32_t like)
{
    episode_connect(e, connection, e->connections[like].client->node);
}

bool episode_unblock(struct episode *e, uint32_t connection, const char *how)
{
    const struct episode_connection *k = &e->connections[connection];
    if (e->connections[CONTROL].client->node != k->client->node) {
        episode_reconnect(e, CONTROL, connection);
    }
    for (uint64_t since_us = e->sim->now_us; episode_active(e) && !episode_has_reply(e, connection);) {
        /* After a restart of the node, another client may have the ID. */
        expect_if_healthy(e, k->client->conn >= 0, "RP-served: connection %u is closed", connection);
        if (reply_number(episode_call(e, CONTROL, "CLIENT UNBLOCK %" PRIu64 " %s", k->id, how)) == 1) {
            return true;
        }
        episode_poll(e, since_us, "CLIENT UNBLOCK to find the command");
    }
    return false;
}

void expect_unblocked(struct episode *e, uint32_t connection, const char *prefix)
{
    bool with_error = episode_draw(e, 2);
    bool was_blocked = episode_unblock(e, connection, with_error ? "ERROR" : "TIMEOUT");
    const char *expected = with_error ? "-UNBLOCKED" : prefix;
    expect_if_healthy(e, reply_begins(episode_receive(e, connection), expected) && was_blocked,
                      "RP-result: expected CLIENT UNBLOCK to end the command with %s", expected);
}

uint32_t episode_choose_node(struct episode *e)
{
    const struct sim *s = e->sim;
    for (uint32_t tries = 0;; tries++) {
        uint32_t node = sim_random_process(s, &e->prng);
        if (node + 1 != s->byzantine_node && (sim_node_listens(&s->nodes[node]) || tries > SIM_NODES_MAX)) {
            return node;
        }
    }
}

void episode_open(struct episode *e)
{
    struct sim *s = e->sim;
    e->is_abandoned = false;
    e->elections = s->r->elections;
    e->slept_us = s->slept_us;
    /* An episode that uses fewer nodes is more likely to survive the failure of one. */
    uint32_t spread = 1 + episode_draw(e, e->is_faultless ? EPISODE_CONNECTIONS : 2);
    uint32_t nodes[EPISODE_CONNECTIONS] = {0};
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS; i++) {
        struct sim_client *c = &s->clients[s->n_clients + i];
        *c = (struct sim_client){.index = s->n_clients + i, .conn = -1, .state = CLIENT_IN_EPISODE};
        e->connections[i].client = c;
        nodes[i] = i < spread ? episode_choose_node(e) : nodes[i - spread];
        episode_connect(e, i, nodes[i]);
    }
}

void episode_close(struct episode *e)
{
    for (struct episode_connection *k = e->connections; k < e->connections + EPISODE_CONNECTIONS; k++) {
        client_close(e->sim, k->client);
        buf_fini(&k->client->in);
        buf_fini(&k->reply);
    }
}
