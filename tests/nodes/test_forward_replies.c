/* Tests that a node survives any reply to a forwarded request, and always sends well-formed replies to its clients.
 *
 * The test plays a peer that leads every group and replies at random. Many of its replies have the expected format,
 * with random contents. */
#include "one_node.h"

#include "communication/peer_codec.h"
#include "communication/resp.h"
#include "nodes/base_node/requests.h"
#include "nodes/cache_node/cache_reply_format.h"
#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/queue_reply_format.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

enum { ROUNDS = 1500, REPLIES_MAX = 12 };

struct liar {
    struct one_node o;
    struct prng g;
    uint64_t number;  /* The sequence number of the peer's last message. */
    uint32_t replies; /* The number of replies sent in this round. */
};

static void put_random(struct liar *l, struct buf *out, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        buf_put_u8(out, prng_chance(&l->g, 400000) ? 0 : (uint8_t)prng_u64(&l->g));
    }
}

static void put_resp(struct liar *l, struct buf *out)
{
    static const char *const values[] = {"+OK\r\n",
                                         ":1\r\n",
                                         "$3\r\nabc\r\n",
                                         "_\r\n",
                                         "*0\r\n",
                                         "*2\r\n:0\r\n*1\r\n%1\r\n$1\r\na\r\n:1\r\n",
                                         "%1\r\n$7\r\nlock_id\r\n$1\r\n7\r\n",
                                         "-ERR no\r\n",
                                         "$-1\r\n",
                                         "#t\r\n",
                                         "$0\r\n\r\n",
                                         ":-9223372036854775808\r\n"};
    buf_append_str(out, values[prng_below(&l->g, sizeof values / sizeof values[0])]);
}

static uint64_t some_number(struct liar *l)
{
    return prng_chance(&l->g, 700000) ? prng_below(&l->g, 4) : prng_u64(&l->g) >> prng_below(&l->g, 64);
}

/* Appends a random reply that matches the format string `at` (see reply.h), and returns the end of the part that it
 * consumed. *times is the last repeat count written, and *last the last status byte. With `skip`, nothing is
 * written. */
static const char *put_form(struct liar *l, struct buf *out, const char *at, const struct reply_format *form,
                            uint32_t *times, uint8_t *last, bool skip)
{
    for (; *at != '\0' && *at != ']' && *at != '}' && *at != ')'; at++) {
        uint32_t n = 1;
        bool again = skip;
        if (*at == '[') {
            bool exact = at[1] == '=';
            n = exact && form->n_requested < 5000 ? form->n_requested : (uint32_t)prng_below(&l->g, 4);
            skip ? (void)0 : buf_put_u32(out, n);
            at += exact;
        } else if (*at == '(') {
            n = *times;
        } else if (*at == '{') {
            again = skip || *last != 0;
        }
        if (*at == '[' || *at == '=' || *at == '(' || *at == '{') {
            const char *end = n == 0 || again ? put_form(l, out, at + 1, form, times, last, true) : at;
            for (uint32_t i = 0; i < n && !again; i++) {
                end = put_form(l, out, at + 1, form, times, last, false);
            }
            at = end;
            continue;
        }
        if (skip) {
            continue;
        }
        struct buf inner = {0};
        switch (*at) {
        case '0':
            buf_put_u8(out, 0);
            break;
        case 'b':
            buf_put_u8(out, *last = prng_chance(&l->g, 800000) ? 0 : (uint8_t)prng_below(&l->g, 9));
            break;
        case 'w':
            buf_put_u32(out, (uint32_t)some_number(l));
            break;
        case 'q':
            buf_put_u64(out, some_number(l));
            break;
        case 'g':
            buf_put_u32(out, (uint32_t)prng_below(&l->g, l->o.options.groups));
            break;
        case 'p':
            buf_put_u32(out, *times = (uint32_t)prng_range(&l->g, 1, 5));
            break;
        case 's':
            put_random(l, &inner, (uint32_t)prng_below(&l->g, 20));
            break;
        case 'r':
            put_resp(l, &inner);
            break;
        default:
            put_random(l, out, (uint32_t)prng_below(&l->g, 20));
            break;
        }
        if (*at == 's' || *at == 'r') {
            buf_put_bytes(out, buf_slice(&inner));
        }
        buf_fini(&inner);
    }
    return at;
}

static struct reply_format form_of(const struct peer_forward *f)
{
    slice_t p = f->payload;
    bool query = f->kind == FORWARD_READ;
    size_t head = p.ptr[0] == SERVICE_CLAIM ? CLAIM_OP_AT : 1;
    slice_t op = slice_of(p.ptr + head, p.len - head);
    switch (p.ptr[0]) {
    case SERVICE_CLAIM:
    case SERVICE_QUEUE:
        return queue_reply_format_of(query ? QUEUE_REQUEST_QUERY : QUEUE_REQUEST_OPERATION, op);
    case SERVICE_TOPICS:
        return queue_reply_format_of(QUEUE_REQUEST_TOPICS, op);
    case SERVICE_CACHE:
        return cache_reply_format(query, op);
    default:
        return (struct reply_format){0};
    }
}

/* If the request looks up or creates a topic, appends a valid topic row and returns true. Without valid rows, no queue
 * command would get past the lookup. */
static bool put_row(const struct peer_forward *f, struct buf *out)
{
    bool query = f->kind == FORWARD_READ && f->payload.ptr[0] == SERVICE_QUEUE && f->payload.ptr[1] == QQ_TOPIC;
    bool create = f->payload.ptr[0] == SERVICE_TOPICS && f->payload.ptr[1] == TOPIC_OP_CREATE;
    const uint32_t groups[] = {1, 0, 1};
    if (query || create) {
        struct topic_row row = {.id = 5,
                                .version = 5,
                                .name = SLICE_LIT("t"),
                                .config = {.partitions = 3, .visibility_ms = 1000},
                                .groups = groups};
        buf_put_u8(out, 0);
        topic_put_row(out, &row);
        create ? buf_put_u8(out, 0) : (void)0;
    }
    return query || create;
}

static void send_reply(struct liar *l, const struct peer_forward *f)
{
    struct buf out = {0};
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    struct reply_format form = form_of(f);
    uint32_t times = 0, how = (uint32_t)prng_below(&l->g, 100);
    uint8_t last = 0;
    if (how < 60 && put_row(f, &out)) {
        /* put_row has written a valid reply. */
    } else if (how < 75 && form.text != NULL) {
        put_form(l, &out, form.text, &form, &times, &last, false);
    } else if (how < 85) {
        put_resp(l, &out);
    } else {
        put_random(l, &out, (uint32_t)prng_below(&l->g, 60));
    }
    if (how % 10 == 9 && out.len > 0) {
        out.len = prng_below(&l->g, out.len);
    }
    m.u.forward_reply = (struct peer_forward_reply){
        .req = f->req, .status = FORWARD_RESULT, .payload = buf_slice(&out), .number = ++l->number, .leader = 2};
    if (how % 12 == 11) {
        m.u.forward_reply.status = (uint8_t)prng_below(&l->g, FORWARD_REFUSED + 1);
    }
    l->replies++;
    one_peer_says(&l->o, &m);
    buf_fini(&out);
}

/* Replies to the node's forwarded requests until it sends no more. Requests beyond ASKS_MAX per round are ignored. */
static void reply_to_all(struct liar *l)
{
    while (l->o.to_peer.len > 0) {
        struct buf sent = l->o.to_peer;
        l->o.to_peer = (struct buf){0};
        size_t at = 0, used = 0;
        slice_t body;
        const char *why = NULL;
        while (frame_split(slice_of(sent.ptr + at, sent.len - at), UINT32_MAX, &body, &used, &why) == FRAME_OK) {
            struct frame_reader r;
            struct peer_msg m;
            frame_read(&r, body);
            while (frame_next(&r, &m)) {
                if (m.kind == PEER_FORWARD && m.u.forward.kind != FORWARD_ADMIN && l->replies < REPLIES_MAX) {
                    send_reply(l, &m.u.forward);
                }
            }
            at += used;
        }
        buf_fini(&sent);
        one_run(&l->o, 1);
    }
}

static const char *const COMMANDS[] = {
    "LOCK.ACQUIRE r EXCLUSIVE",
    "LOCK.ACQUIRE r SHARED WAIT 50",
    "LOCK.RELEASE r 1",
    "LOCK.INFO r",
    "LOCK.LIST",
    "SESSION.CREATE",
    "LOCK.ACQUIRE r EXCLUSIVE SESSION 7",
    "QUEUE.PUBLISH t m",
    "QUEUE.PUBLISHBATCH t 3 a b c",
    "QUEUE.PUBLISH t m FENCE r 3",
    "QUEUE.CONSUME t GROUP g CONSUMER c",
    "QUEUE.CONSUME t GROUP g CONSUMER c BLOCK 20",
    "QUEUE.INFO t",
    "QUEUE.LIST",
    "QUEUE.GROUPS t",
    "QUEUE.GROUPS t MEMBERS g",
    "QUEUE.LAG t GROUP g",
    "QUEUE.DLQ t GROUP g",
    "QUEUE.PEEK t 0 0",
    "QUEUE.STATE t GROUP g ID t:0:0 t:0:1",
    "QUEUE.SCAN t GROUP g CURSOR 0 STATE dead",
    "QUEUE.SEEK t GROUP g TIME 5",
    "QUEUE.SEEK t GROUP g BEGIN",
    "QUEUE.REDRIVE t GROUP g",
    "QUEUE.CANCEL t t:0:1",
    "QUEUE.DISCARD t GROUP g",
    "QUEUE.LIMIT t GROUP g CONCURRENCY 1000 SPLIT",
    "QUEUE.PAUSE t GROUP g",
    "QUEUE.PURGE t",
    "QUEUE.CREATE t PARTITIONS 3",
    "QUEUE.ALTER t MAXDELIVER 4",
    "QUEUE.DELETE t",
    "QUEUE.JOIN t GROUP g CONSUMER c",
    "QUEUE.LEAVE t GROUP g CONSUMER c",
    "QUEUE.FORGET t GROUP g",
    "XADD s * a b",
    "XLEN s",
    "XRANGE s - +",
    "XREVRANGE s + - COUNT 2",
    "XREAD COUNT 2 STREAMS s 0",
    "XREAD BLOCK 20 STREAMS s $",
    "XREADGROUP GROUP g c STREAMS s >",
    "XGROUP CREATE s g 0 MKSTREAM",
    "XGROUP SETID s g 0",
    "XACK s g 1-1 2-1",
    "XPENDING s g",
    "XPENDING s g - + 5",
    "XCLAIM s g c 0 1-1 2-1",
    "XAUTOCLAIM s g c 0 0",
    "XINFO STREAM s",
    "XINFO GROUPS s",
    "XINFO CONSUMERS s g",
    "XDEL s 1-1",
    "XTRIM s MAXLEN 3",
    "XTRIM s MINID 3",
    "XSETID s 9-9",
    "SET k v",
    "GET k",
    "INCR k",
    "DEL k q",
    "MGET k q",
    "MSETNX {k}a 1 {k}b 2",
    "RENAME {k}a {k}b",
    "CACHE.LEASE k",
    "CACHE.FILL k 3 v",
    "FLUSHALL",
    "SCAN 0",
    "KEYS *",
    "DBSIZE",
    "RANDOMKEY",
    "CACHE.STATE k",
    "CACHE.GET k",
};

/* Checks that the connection's output consists of complete RESP replies, so that a client could keep parsing it. */
static void assert_complete_replies(struct liar *l, conn_id_t conn, const char *command)
{
    const struct buf *out = &l->o.conns[conn].out;
    for (size_t at = 0; at < out->len;) {
        size_t n = resp_reply_size(slice_of(out->ptr + at, out->len - at));
        if (n == 0 || n == SIZE_MAX) {
            fail_msg("%s: the client was sent '%.*s'", command, (int)(out->len < 200 ? out->len : 200),
                     (const char *)out->ptr);
        }
        at += n;
    }
}

static uint64_t run_seed(uint64_t seed)
{
    static struct liar l;
    uint64_t total_replies = 0;
    l = (struct liar){0};
    one_start(&l.o, 2);
    prng_init(&l.g, seed);
    for (conn_id_t conn = 1; conn <= ROUNDS; conn++) {
        const char *command = COMMANDS[prng_below(&l.g, sizeof COMMANDS / sizeof COMMANDS[0])];
        l.replies = 0;
        if (l.o.peer_link == 0) { /* The node closed the link because of an earlier reply. */
            l.number = 0;
            one_peer_link(&l.o, 2);
        }
        one_open(&l.o, conn, DOOR_RESP);
        one_send(&l.o, conn, conn % 2 == 0 ? "HELLO 3\r\n" : "");
        one_send(&l.o, conn, command);
        one_send(&l.o, conn, "\r\n");
        reply_to_all(&l);
        assert_complete_replies(&l, conn, command);
        one_close(&l.o, conn);
        total_replies += l.replies;
    }
    assert_true(metrics_get_at(&l.o.node->metrics, METRIC_REFUSED_TOTAL, REFUSED_ANSWER) > 0);
    one_stop(&l.o);
    return total_replies;
}

static void test_any_reply_is_survived(void **state)
{
    const char *seeds = getenv("SEEDS"); /* Set SEEDS for a longer run. */
    uint64_t n = seeds != NULL ? strtoull(seeds, NULL, 10) : 6, total_replies = 0;
    (void)state;
    for (uint64_t seed = 1; seed <= n; seed++) {
        total_replies += run_seed(seed);
    }
    assert_true(total_replies > n * ROUNDS / 2);
}

/* The node must survive a reply that asks it to attach a session for a request that has none. */
static void test_attach_without_a_session(void **state)
{
    (void)state;
    static struct liar l;
    one_start(&l.o, 2);
    prng_init(&l.g, 3);
    one_peer_link(&l.o, 2);
    one_open(&l.o, 1, DOOR_RESP);
    one_send(&l.o, 1, "DEL k\r\n");
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    for (uint64_t req = 1; req < 40; req++) {
        m.u.forward_reply =
            (struct peer_forward_reply){.req = req, .status = FORWARD_NEED_ATTACH, .number = ++l.number, .leader = 2};
        one_peer_says(&l.o, &m);
    }
    one_run(&l.o, 1);
    one_stop(&l.o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_any_reply_is_survived),
        cmocka_unit_test(test_attach_without_a_session),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
