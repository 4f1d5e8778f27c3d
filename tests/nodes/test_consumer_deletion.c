/* Tests that a blocking QUEUE.CONSUME fails if it began before its topic was deleted, and creates the topic otherwise
 * (queue_consume_deletion.c). */
#include "four_nodes.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { GROUPS = 3, ADMIN = 0, CONSUMER = 1, SHORT_TIMEOUT_MS = 60 };

#define CONSUME "QUEUE.CONSUME t GROUP g CONSUMER c"

struct trial {
    struct four *f;
    int door, other; /* The consumer's node leads no Raft group, so the others can delete the topic without it. */
};

static void use_several_groups(int n, struct node_options *options)
{
    (void)n;
    options->groups = GROUPS;
}

static void use_short_timeout(int n, struct node_options *options)
{
    (void)n;
    options->request_timeout_ms = SHORT_TIMEOUT_MS;
}

static bool leads(const struct node *n)
{
    bool any = false;
    for (uint32_t g = 0; g < n->opt.groups; g++) {
        any |= n->groups[g].leader == n->opt.self;
    }
    return any;
}

/* Leaves a consumer between two commands, so that the next one neither joins nor looks for messages before it waits. */
static struct trial begin(struct four *f)
{
    struct trial t = {.f = f, .door = FOUR - 1};
    while (leads(four_node(f, t.door))) {
        assert_true(--t.door >= 0);
    }
    t.other = (t.door + 1) % FOUR;
    const char *create = four_node(f, 0)->opt.groups > 1 ? "QUEUE.CREATE t PARTITIONS 6 SPREAD" : "QUEUE.CREATE t";
    assert_string_equal(four_ask(f, t.other, ADMIN, create), "+OK\r\n");
    assert_string_equal(four_ask(f, t.door, CONSUMER, CONSUME " BLOCK 50"), "*0\r\n");
    four_run(f, 50);
    return t;
}

static void hold_news(const struct trial *t, bool held)
{
    for (int n = 0; n < FOUR; n++) {
        four_hold(t->f, n, t->door, held);
    }
}

static void check_earlier_consumer_fails(struct trial t)
{
    four_send(t.f, t.door, CONSUMER, CONSUME " BLOCK 0");
    four_run(t.f, 50);
    assert_string_equal(four_ask(t.f, t.other, ADMIN, "QUEUE.DELETE t"), "+OK\r\n");
    four_run(t.f, 500);
    assert_non_null(strstr(four_take(t.f, t.door, CONSUMER), "-NOTOPIC"));
    assert_non_null(strstr(four_ask(t.f, t.other, ADMIN, "QUEUE.INFO t"), "-NOTOPIC"));
    four_stop(t.f);
}

static void check_consumer_continues(struct trial t)
{
    four_run(t.f, 500);
    assert_string_equal(four_take(t.f, t.door, CONSUMER), "");
    assert_non_null(strstr(four_ask(t.f, t.other, ADMIN, "QUEUE.INFO t"), "partitions"));
    four_ask(t.f, t.other, ADMIN, "QUEUE.PUBLISH t job");
    four_run(t.f, 500);
    assert_non_null(strstr(four_take(t.f, t.door, CONSUMER), "job"));
    four_stop(t.f);
}

static void check_later_consumer_continues(struct trial t, uint64_t delay_ms)
{
    hold_news(&t, true);
    assert_string_equal(four_ask(t.f, t.other, ADMIN, "QUEUE.DELETE t"), "+OK\r\n");
    four_send(t.f, t.door, CONSUMER, CONSUME " BLOCK 0");
    four_run(t.f, delay_ms);
    hold_news(&t, false);
    check_consumer_continues(t);
}

static void an_earlier_consumer_fails(void **state)
{
    (void)state;
    check_earlier_consumer_fails(begin(four_start_raft()));
    check_earlier_consumer_fails(begin(four_start_raft_with(use_several_groups)));
    check_earlier_consumer_fails(begin(four_start()));
}

/* After two deliveries from one Raft group, the consumer waits there with a claim, which the deletion may move. */
static void an_earlier_consumer_fails_wherever_its_claim_waits(void **state)
{
    (void)state;
    for (int key = 0; key < 2 * GROUPS; key++) {
        struct trial t = begin(four_start_raft_with(use_several_groups));
        char publish[64];
        snprintf(publish, sizeof publish, "QUEUE.PUBLISH t job KEY %d", key);
        for (int i = 0; i < 2; i++) {
            four_ask(t.f, t.other, ADMIN, publish);
            four_run(t.f, 20);
            assert_non_null(strstr(four_ask(t.f, t.door, CONSUMER, CONSUME " BLOCK 0"), "job"));
        }
        check_earlier_consumer_fails(t);
    }
}

static void a_later_consumer_continues_although_its_node_hears_late(void **state)
{
    (void)state;
    check_later_consumer_continues(begin(four_start_raft()), 50);
    check_later_consumer_continues(begin(four_start_raft_with(use_several_groups)), 50);
    check_later_consumer_continues(begin(four_start_raft_with(use_short_timeout)), 2 * SHORT_TIMEOUT_MS);
}

static void a_later_consumer_continues_under_pbft_although_its_node_has_cached_the_topic(void **state)
{
    (void)state;
    struct trial t = begin(four_start());
    assert_string_equal(four_ask(t.f, t.other, ADMIN, "QUEUE.DELETE t"), "+OK\r\n");
    four_run(t.f, 50);
    four_send(t.f, t.door, CONSUMER, CONSUME " BLOCK 0");
    check_consumer_continues(t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_earlier_consumer_fails),
        cmocka_unit_test(an_earlier_consumer_fails_wherever_its_claim_waits),
        cmocka_unit_test(a_later_consumer_continues_although_its_node_hears_late),
        cmocka_unit_test(a_later_consumer_continues_under_pbft_although_its_node_has_cached_the_topic),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
