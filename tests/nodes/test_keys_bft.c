/* Tests commands on keys in BFT mode, where nodes cache nothing: that replies equal those under Raft, the order of a
 * pipeline, fill leases, and the commands that are refused. The protocol is single-node Raft, altered to report itself
 * as BFT. */
#include "one_node.h"

#include "nodes/base_node/membership/cluster_version.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

static struct one_node bft_node, raft_node;
static uint32_t bft_version;

static int begin(void **state)
{
    struct one_node *all[] = {&bft_node, &raft_node};
    for (int i = 0; i < 2; i++) {
        one_start_on(all[i], 1, 1, i == 0 ? one_bft_protocol() : NULL);
        one_open(all[i], 1, DOOR_RESP);
        one_open(all[i], 2, DOOR_RESP);
    }
    one_set_version(&bft_node, bft_version);
    *state = &bft_node;
    return 0;
}

static int end(void **state)
{
    (void)state;
    one_stop(&bft_node);
    one_stop(&raft_node);
    return 0;
}

static void assert_has(const char *text, const char *part)
{
    if (strstr(text, part) == NULL) {
        fail_msg("'%s' is not in: %s", part, text);
    }
}

static const char *const KEY_COMMANDS[] = {"GET a",
                                           "SET a 1",
                                           "GET a",
                                           "INCR a",
                                           "INCRBY a 40",
                                           "DECRBY a 2",
                                           "INCRBYFLOAT a 0.5",
                                           "INCR a",
                                           "APPEND a xyz",
                                           "STRLEN a",
                                           "GETRANGE a 1 3",
                                           "SETRANGE a 2 --",
                                           "GETSET a 7",
                                           "GETDEL a",
                                           "GETDEL a",
                                           "SETNX b 1",
                                           "SETNX b 2",
                                           "SET b 3 XX GET",
                                           "SET b 4 IFEQ 9",
                                           "SET b 4 IFEQ 3",
                                           "SET b 5 NX",
                                           "SET c 1 FENCE lock 7",
                                           "SET c 2 FENCE lock 6",
                                           "SET c 3 FENCE lock 8",
                                           "DELEX b IFEQ 3",
                                           "DELEX b IFEQ 4",
                                           "MSET d 1 e 2 f 3",
                                           "MGET d e f g",
                                           "EXISTS d e g d",
                                           "DEL d g",
                                           "TOUCH e",
                                           "TYPE e",
                                           "TYPE g",
                                           "MSETNX {t}1 a {t}2 b",
                                           "MSETNX {t}2 x {t}3 c",
                                           "RENAME {t}1 {t}4",
                                           "RENAME {t}1 {t}4",
                                           "RENAMENX {t}2 {t}4",
                                           "COPY {t}2 {t}4",
                                           "COPY {t}2 {t}4 REPLACE",
                                           "MGET {t}1 {t}2 {t}3 {t}4",
                                           "SETBIT g 7 1",
                                           "GETBIT g 7",
                                           "BITCOUNT g",
                                           "BITPOS g 1",
                                           "EXPIRE g 100",
                                           "TTL g",
                                           "PERSIST g",
                                           "TTL g",
                                           "EXPIRE g 100 XX",
                                           "SET h 1 EX 50",
                                           "TTL h",
                                           "GETEX h PERSIST",
                                           "TTL h",
                                           "SETEX h 9 x",
                                           "EXPIREAT h 1",
                                           "GET h",
                                           "OBJECT ENCODING g",
                                           "MEMORY USAGE g",
                                           "LCS {t}2 {t}4",
                                           "DBSIZE",
                                           "SCAN 0 MATCH {t}2 COUNT 1000",
                                           "KEYS {t}4",
                                           "SCRIPT EXISTS x",
                                           "EVALSHA e4612211c9f8f51c257e26e056b0a654b3187242 2 {t}2 g b",
                                           "INCR {t}4",
                                           "SET",
                                           "GET",
                                           "CACHE.FLUSH",
                                           "CACHE.INVALIDATE none",
                                           "FLUSHALL",
                                           "DBSIZE",
                                           "RANDOMKEY",
                                           "GET e"};

static void test_same_replies(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof KEY_COMMANDS / sizeof KEY_COMMANDS[0]; i++) {
        char was[4096];
        snprintf(was, sizeof was, "%s", one_ask(&raft_node, 1, KEY_COMMANDS[i]));
        const char *now = one_ask(&bft_node, 1, KEY_COMMANDS[i]);
        if (strcmp(was, now) != 0) {
            fail_msg("%s: '%s' under Raft, here '%s'", KEY_COMMANDS[i], was, now);
        }
    }
}

/* A read in a pipeline sees the client's earlier writes, and none of its later ones. */
static void test_pipeline(void **state)
{
    struct one_node *o = *state;
    one_send(
        o, 1,
        "GET p\r\nSET p 1\r\nGET p\r\nINCR p\r\nGET p\r\nGET p\r\nDEL p\r\nGET p\r\nSET p 5\r\nSET p 6\r\nGET p\r\n");
    one_run(o, 50);
    assert_string_equal(one_take(o, 1),
                        "$-1\r\n+OK\r\n$1\r\n1\r\n:2\r\n$1\r\n2\r\n$1\r\n2\r\n:1\r\n$-1\r\n+OK\r\n+OK\r\n$1\r\n6\r\n");
}

static void test_expiry(void **state)
{
    struct one_node *o = *state;
    assert_string_equal(one_ask(o, 1, "SET t v PX 2000"), "+OK\r\n");
    assert_has(one_ask(o, 1, "PEXPIRETIME t"), ":17000000");
    one_run(o, 1000);
    assert_string_equal(one_ask(o, 1, "GET t"), "$1\r\nv\r\n");
    one_run(o, 1100);
    assert_string_equal(one_ask(o, 1, "GET t"), "$-1\r\n");
    one_run(o, 1000);
    assert_has(one_ask(o, 1, "CACHE.STATS"), "memory_expired\r\n:1\r\n");
}

/* A client that waits for another client's fill is woken as soon as the value is stored or the lease is revoked. */
static void test_fill_leases(void **state)
{
    struct one_node *o = *state;
    unsigned long long token;
    char text[64];
    const char *first = one_ask(o, 1, "CACHE.LEASE r FILL 60000");
    assert_has(first, "fill\r\n");
    assert_int_equal(sscanf(strstr(first, "token"), "token\r\n:%llu", &token), 1);
    assert_has(one_ask(o, 2, "CACHE.LEASE r"), "wait\r\n");
    assert_string_equal(one_ask(o, 2, "CACHE.LEASE r WAIT 30000"), "");
    one_run(o, 3000);
    assert_string_equal(one_take(o, 2), "");
    snprintf(text, sizeof text, "SET r v FILL %llu", token);
    assert_string_equal(one_ask(o, 1, text), "+OK\r\n");
    assert_has(one_take(o, 2), "hit\r\n");
    assert_has(one_ask(o, 1, text), "-STALEFILL");
    one_ask(o, 1, "DEL r");
    assert_has(one_ask(o, 1, "CACHE.LEASE r FILL 60000"), "fill\r\n");
    assert_string_equal(one_ask(o, 2, "CACHE.LEASE r WAIT 30000"), "");
    assert_string_equal(one_ask(o, 1, "CACHE.INVALIDATE r"), ":0\r\n");
    assert_has(one_take(o, 2), "fill\r\n");
}

static void test_introspection(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "SET l v");
    assert_has(one_ask(o, 1, "CACHE.GET l"), "value\r\n$1\r\nv\r\n");
    assert_null(strstr(one_ask(o, 1, "CACHE.GET l"), "version\r\n:0\r\n"));
    const char *s = one_ask(o, 1, "CACHE.STATE l");
    assert_has(s, "exists\r\n:1\r\n");
    assert_has(s, "directory\r\n$1\r\nI\r\n");
}

/* Reads go through the log, but like deletes they are still accepted when disk space is low. */
static void test_low_disk_space(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "SET room 1");
    one_disk_says(o, 1);
    assert_has(one_ask(o, 1, "SET room 2"), "-FULL ");
    assert_string_equal(one_ask(o, 1, "GET room"), "$1\r\n1\r\n");
    assert_string_equal(one_ask(o, 1, "DEL room"), ":1\r\n");
    one_disk_says(o, 0);
    assert_string_equal(one_ask(o, 1, "SET room 2"), "+OK\r\n");
}

/* Until the cluster has bootstrapped, the node has no origin for its request IDs, so it must refuse requests. */
static void test_requests_before_bootstrap(void **state)
{
    static struct one_node o;
    (void)state;
    one_start_on(&o, 4, 1, one_bft_protocol());
    one_open(&o, 1, DOOR_RESP);
    assert_has(one_ask(&o, 1, "SET k v"), "-NOREPLICAS ");
    assert_has(one_ask(&o, 1, "LOCK.ACQUIRE a EXCLUSIVE"), "-NOQUORUM ");
    one_stop(&o);
}

static void test_refused(void **state)
{
    struct one_node *o = *state;
    static const char *const commands[] = {"CLIENT TRACKING ON", "CLIENT TRACKING ON BCAST",
                                           "CLIENT TRACKING ON REDIRECT 2", "SUBSCRIBE __redis__:invalidate"};
    one_ask(o, 1, "HELLO 3");
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        const char *reply = one_ask(o, 1, commands[i]);
        assert_has(reply, "-ERR ");
        assert_has(reply, "CONSENSUS_TYPE=pbft");
    }
    assert_string_equal(one_ask(o, 1, "CLIENT TRACKING OFF"), "+OK\r\n");
    assert_string_equal(one_ask(o, 1, "HELLO 2") == NULL ? "" : one_ask(o, 1, "PING"), "+PONG\r\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_same_replies),  cmocka_unit_test(test_pipeline),
        cmocka_unit_test(test_expiry),        cmocka_unit_test(test_fill_leases),
        cmocka_unit_test(test_introspection), cmocka_unit_test(test_low_disk_space),
        cmocka_unit_test(test_refused),       cmocka_unit_test(test_requests_before_bootstrap)};
    bft_version = CLUSTER_VERSION_FLOOR;
    int failed = cmocka_run_group_tests_name("floor version", tests, begin, end);
    bft_version = CLUSTER_VERSION_NEWEST;
    return failed + cmocka_run_group_tests_name("newest version", tests, begin, end);
}
