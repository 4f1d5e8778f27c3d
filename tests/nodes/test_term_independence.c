/* Tests that replies do not depend on the Raft term, whose bytes are part of some internal results. The same commands
 * run with every value of the term's low byte, and with some very large terms. */
#include "one_node.h"

#include "utils/buf.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

static const char *const COMMANDS[] = {"SET a 1",
                                       "GET a",
                                       "INCR a",
                                       "SET a x XX GET",
                                       "SETEX b 100 2",
                                       "APPEND b 3",
                                       "DEL a",
                                       "MSET c 1 d 2",
                                       "MGET c d e",
                                       "SET big 1 NX",
                                       "INCR nothing",
                                       "INCRBYFLOAT c 1.5",
                                       "MSETNX {t}1 1 {t}2 2",
                                       "MSETNX {t}1 1 {t}3 3",
                                       "RENAME {t}1 {t}4",
                                       "RENAME {t}1 {t}4",
                                       "COPY {t}4 {t}5",
                                       "RENAMENX {t}4 {t}5",
                                       "CACHE.LEASE f",
                                       "SET f 1 FILL 1",
                                       "CACHE.LEASE {t}5",
                                       "CACHE.LEASE f",
                                       "CACHE.LEASE f ABANDON 7",
                                       "DBSIZE",
                                       "KEYS c*",
                                       "FLUSHALL",
                                       "DBSIZE",
                                       "LOCK.ACQUIRE r EXCLUSIVE OWNER a TTL 60000",
                                       "LOCK.ACQUIRE r EXCLUSIVE OWNER b",
                                       "LOCK.RELEASE r 1",
                                       "LOCK.ACQUIREALL EXCLUSIVE 2 {r}1 {r}2 OWNER a",
                                       "SESSION.CREATE TTL 60000",
                                       "QUEUE.CREATE q PARTITIONS 2",
                                       "QUEUE.CREATE q PARTITIONS 3",
                                       "QUEUE.PUBLISH q one KEY k",
                                       "QUEUE.PUBLISH q two KEY k",
                                       "QUEUE.CONSUME q GROUP g CONSUMER c COUNT 1",
                                       "QUEUE.PEEK q 0",
                                       "QUEUE.LIST",
                                       "XADD s 1-1 f v",
                                       "XADD s 1-1 f v",
                                       "XLEN s",
                                       "XRANGE s - +",
                                       "XGROUP CREATE s g 0",
                                       "XREADGROUP GROUP g c STREAMS s >",
                                       "XACK s g 1-1"};

/* Runs all commands on a new node that starts in `term`, and stores their replies in `out` as one string. */
static void play(uint64_t term, struct buf *out)
{
    static struct one_node o;
    one_start_in_term(&o, 1, term);
    one_open(&o, 1, DOOR_RESP);
    buf_clear(out);
    for (size_t i = 0; i < sizeof COMMANDS / sizeof COMMANDS[0]; i++) {
        const char *reply = one_ask(&o, 1, COMMANDS[i]);
        if (reply[0] == '\0') {
            fail_msg("term %llu: no answer to %s", (unsigned long long)term, COMMANDS[i]);
        }
        buf_printf(out, "%s: %s", COMMANDS[i], reply);
    }
    buf_put_u8(out, 0);
    one_stop(&o);
}

static void test_replies_are_equal_in_every_term(void **state)
{
    (void)state;
    static const uint64_t later[] = {256 + '-',  512 + '-',          (1ull << 16) + '-',
                                     1ull << 32, (1ull << 32) + '-', (1ull << 48) + '-'};
    struct buf first = {0}, now = {0};
    play(1, &first);
    for (uint64_t term = 2; term <= 256; term++) {
        play(term, &now);
        assert_string_equal((const char *)now.ptr, (const char *)first.ptr);
    }
    for (size_t i = 0; i < sizeof later / sizeof later[0]; i++) {
        play(later[i], &now);
        assert_string_equal((const char *)now.ptr, (const char *)first.ptr);
    }
    buf_fini(&first);
    buf_fini(&now);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_replies_are_equal_in_every_term)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
