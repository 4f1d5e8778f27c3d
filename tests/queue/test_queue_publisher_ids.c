/* Tests for how long a publisher's ID is in use, and what it costs (queue.md, Q9). */
#include "queue_world.h"

#include "../utils/test.h"

#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_publisher_ids.h"
#include "utils/prng.h"

#include <stdio.h>

enum { WINDOW_MS = 120000, PARTITIONS = 4, BATCH = 1000, ID_BYTES = 64 };

static struct queue_world w;

static int begin(void **state)
{
    (void)state;
    world_init(&w);
    world_open(&w, 1, &(struct topic_config){.partitions = PARTITIONS, .visibility_ms = 10ULL * WINDOW_MS}, PARTITIONS);
    return 0;
}

static int end(void **state)
{
    (void)state;
    world_restore(&w, 1000);
    world_fini(&w);
    return 0;
}

static enum publish_status publish(const char *id, struct publish_item it)
{
    it.dedup = slice_str(id);
    it.body = SLICE_LIT("x");
    return world_publish(&w, &it);
}

static enum publish_status plain(const char *id)
{
    return publish(id, (struct publish_item){0});
}

/* Publishes the IDs stem/0, stem/1 and so on in one operation, and returns how many were stored. */
static uint32_t publish_batch(const char *stem)
{
    world_begin(&w, QUEUE_OP_PUBLISH);
    queue_put_publish(&w.op, BATCH);
    for (uint32_t i = 0; i < BATCH; i++) {
        char id[ID_BYTES];
        snprintf(id, sizeof id, "%s/%u", stem, i);
        queue_put_item(&w.op, &(struct publish_item){.topic = WORLD_TOPIC,
                                                     .partition = hash_u64(i) % PARTITIONS,
                                                     .dedup = slice_str(id),
                                                     .trim_maxlen = UINT64_MAX});
    }
    world_apply(&w);
    uint32_t stored = 0;
    for (uint32_t i = 0; i < BATCH; i++) {
        stored += w.status[i] == PUBLISH_OK;
    }
    return stored;
}

static void control(enum control_action action, uint32_t partition, uint64_t offset)
{
    uint8_t message[sizeof partition + sizeof offset];
    le32_put(message, partition);
    le64_put(message + sizeof partition, offset);
    world_begin(&w, QUEUE_OP_CONTROL);
    queue_put_control(&w.op, &(struct queue_control){.topic = WORLD_TOPIC,
                                                     .action = action,
                                                     .group = SLICE_LIT("g"),
                                                     .messages = slice_of(message, sizeof message)});
    world_apply(&w);
}

static void purge(uint32_t partition)
{
    world_begin(&w, QUEUE_OP_PURGE);
    queue_put_trim(&w.op, &(struct queue_trim){.topic = WORLD_TOPIC, .partition = partition});
    world_apply(&w);
}

static void test_ids_last_for_their_window_and_then_free_their_memory(void **state)
{
    (void)state;
    enum { BATCHES = 40 }; /* The machine's dedup_count is one batch. */
    char stem[ID_BYTES];
    plain("first");
    uint64_t before = queue_sm_budgeted_bytes(w.sm);
    for (uint32_t i = 0; i < BATCHES; i++) {
        snprintf(stem, sizeof stem, "batch%u", i);
        assert_int_equal(publish_batch(stem), BATCH);
    }
    uint64_t bytes = publisher_ids_bytes(w.sm, 0);
    assert_true(bytes > 0 && bytes < 5ULL * BATCHES * BATCH && queue_sm_budgeted_bytes(w.sm) >= before + bytes);
    world_restore(&w, 4096);
    world_tick(&w, WINDOW_MS - 1);
    assert_int_equal(plain("first"), PUBLISH_DUPLICATE);
    assert_int_equal(publish_batch("batch0"), 0);
    assert_int_equal(queue_sm_next_due_ms(w.sm), w.time_ms + 1);
    world_tick(&w, 1);
    assert_int_equal(publisher_ids_bytes(w.sm, 0), 0);
    assert_int_equal(queue_sm_next_due_ms(w.sm), UINT64_MAX);
    assert_int_equal(plain("first"), PUBLISH_OK);
}

static void test_similar_ids_differ(void **state)
{
    (void)state;
    static const char *const ids[] = {"a", "a0", "a00", "a7", "a07", "a71", "7", "1234567890", "2234567890", "a/7"};
    for (int round = 0; round < 2; round++) {
        for (uint64_t i = 0; i < sizeof ids / sizeof ids[0]; i++) {
            assert_int_equal(plain(ids[i]), round == 0 ? PUBLISH_OK : PUBLISH_DUPLICATE);
            assert_int_equal(w.offset, i);
        }
    }
    assert_int_equal(publish("a", (struct publish_item){.user = 2}), PUBLISH_OK);
}

static void test_only_a_removal_frees_an_id(void **state)
{
    (void)state;
    static const char *const ids[] = {"dead", "acknowledged", "in flight", "cancelled", "discarded", "forced"};
    for (uint32_t i = 0; i < 6; i++) {
        plain(ids[i]);
    }
    control(CONTROL_CANCEL, 0, 3);
    assert_int_equal(world_claim(&w, "g", "c", 0, 1, 6), 5);
    struct receipt dead = w.got[0].receipt, acknowledged = w.got[1].receipt, discarded = w.got[3].receipt;
    world_nack(&w, "g", dead, NACK_FATAL, 0);
    world_nack(&w, "g", discarded, NACK_FATAL, 0);
    world_ack(&w, "g", acknowledged);
    control(CONTROL_CANCEL, 0, 1); /* It is too late for these two. */
    control(CONTROL_CANCEL, 0, 2);
    control(CONTROL_DISCARD, 0, 4);
    control(CONTROL_FORCE_CANCEL, 0, 5);
    for (uint32_t i = 0; i < 6; i++) {
        assert_int_equal(plain(ids[i]), i < 3 ? PUBLISH_DUPLICATE : PUBLISH_OK);
    }
    purge(0);
    for (uint32_t i = 0; i < 6; i++) {
        assert_int_equal(plain(ids[i]), i == 1 ? PUBLISH_DUPLICATE : PUBLISH_OK);
    }
    world_begin(&w, QUEUE_OP_SEEK);
    queue_put_seek(&w.op, &(struct queue_seek){.topic = WORLD_TOPIC, .group = SLICE_LIT("g"), .to = SEEK_END});
    world_apply(&w);
    for (uint32_t i = 0; i < 6; i++) {
        assert_int_equal(plain(ids[i]), i == 1 ? PUBLISH_DUPLICATE : PUBLISH_OK);
    }
}

static void test_a_purge_frees_a_long_backlog(void **state)
{
    (void)state;
    char stem[ID_BYTES];
    for (uint32_t i = 0; i < 2 * 40; i++) {
        for (uint32_t partition = 0; i == 40 && partition < PARTITIONS; partition++) {
            purge(partition);
        }
        snprintf(stem, sizeof stem, "batch%u", i % 40);
        assert_int_equal(publish_batch(stem), BATCH);
    }
    assert_int_equal(publish_batch("batch7"), 0);
}

static void test_a_retry_does_not_bring_a_message_back(void **state)
{
    (void)state;
    static const char writer_id[] = "~0123456789abcdef~0123456789abcdef";
    struct publish_item call = {.flags = MESSAGE_NONCE, .nonce = 5}, other_call = {.flags = MESSAGE_NONCE, .nonce = 7};
    publish("order", call);
    plain(writer_id);
    purge(0);
    assert_true(publish("order", call) == PUBLISH_DUPLICATE && w.offset == 0);
    assert_true(plain(writer_id) == PUBLISH_DUPLICATE && w.offset == 1);
    assert_int_equal(publish("order", other_call), PUBLISH_OK);
}

static void test_a_writer_keeps_only_its_last_call(void **state)
{
    (void)state;
    char stem[ID_BYTES];
    uint64_t bytes = 0;
    publish_batch("~0000000000000000~another-writer-0");
    for (uint32_t call = 0; call < 10; call++) {
        snprintf(stem, sizeof stem, "~%016x~0123456789abcdef", call);
        assert_int_equal(publish_batch(stem), BATCH);
        assert_int_equal(publish_batch(stem), 0);
        assert_int_equal(plain(stem), PUBLISH_OK);
        bytes = call == 0 ? publisher_ids_bytes(w.sm, 0) : bytes;
        assert_int_equal(publisher_ids_bytes(w.sm, 0), bytes);
    }
    assert_int_equal(publish_batch("~0000000000000000~another-writer-0"), 0);
}

static void test_the_newest_claim_wins_a_race(void **state)
{
    (void)state;
    struct publish_item ann = {.key_hash = 1}, bob = {.key_hash = 3}, check = {.flags = MESSAGE_CHECK, .key_hash = 1};
    assert_int_equal(publish("a", check), PUBLISH_CHECKED);
    assert_int_equal(publish("a", check), PUBLISH_CHECKED);
    check.key_hash = bob.key_hash;
    assert_int_equal(publish("a", check), PUBLISH_CONTESTED);
    assert_int_equal(publish("a", check), PUBLISH_CONTESTED);
    assert_int_equal(publish("a", ann), PUBLISH_OTHER_KEY);
    assert_true(publish("a", bob) == PUBLISH_OK && w.offset == 0);
    check.key_hash = ann.key_hash;
    assert_int_equal(publish("a", check), PUBLISH_OTHER_KEY);
    assert_int_equal(publish("a", bob), PUBLISH_DUPLICATE);
}

/* What the model knows of one ID. */
struct known {
    uint64_t expires_ms, offset;
    uint32_t partition, key_hash;
};

static void repeat_and_compare(struct known *k, uint32_t number, uint32_t key_hash)
{
    char id[ID_BYTES];
    snprintf(id, sizeof id, "model/%u", number);
    uint32_t partition = hash_u64(number) % PARTITIONS;
    enum publish_status status = publish(id, (struct publish_item){.partition = partition, .key_hash = key_hash});
    if (k->expires_ms <= w.time_ms) {
        assert_int_equal(status, PUBLISH_OK);
        *k = (struct known){w.time_ms + WINDOW_MS, w.offset, partition, key_hash};
    } else {
        assert_int_equal(status, k->key_hash == key_hash ? PUBLISH_DUPLICATE : PUBLISH_OTHER_KEY);
        assert_int_equal(w.offset, k->offset);
    }
}

static void test_the_ids_of_a_batch_are_freed_one_by_one(void **state)
{
    (void)state;
    enum { USED = 150 };
    static struct known known[USED];
    uint64_t ends[PARTITIONS] = {0};
    struct prng prng;
    prng_init(&prng, 1);
    publish_batch("model");
    for (uint32_t i = 0; i < USED; i++) {
        uint32_t partition = hash_u64(i) % PARTITIONS;
        known[i] = (struct known){w.time_ms + WINDOW_MS, ends[partition]++, partition, 0};
    }
    for (uint32_t step = 0; step < 3000; step++) {
        uint32_t number = (uint32_t)prng_below(&prng, USED);
        if (step % 5 == 0) {
            control(CONTROL_CANCEL, known[number].partition, known[number].offset);
            known[number].expires_ms = 0;
        } else {
            repeat_and_compare(&known[number], number, prng_below(&prng, 4) == 0);
        }
        w.time_ms += 100;
        if (step % 500 == 0) {
            world_restore(&w, 4096);
        }
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_ids_last_for_their_window_and_then_free_their_memory),
        TEST(test_similar_ids_differ),
        TEST(test_only_a_removal_frees_an_id),
        TEST(test_a_purge_frees_a_long_backlog),
        TEST(test_a_retry_does_not_bring_a_message_back),
        TEST(test_a_writer_keeps_only_its_last_call),
        TEST(test_the_newest_claim_wins_a_race),
        TEST(test_the_ids_of_a_batch_are_freed_one_by_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
