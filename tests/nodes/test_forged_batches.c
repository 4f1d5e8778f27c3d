/* Tests the command engine against a Byzantine node, which can put any batch into the log of a PBFT cluster, and
 * against a leader that sends malformed replies. Set the environment variable SEEDS for a longer run. */
#include "forged_batches.h"
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/keyspace/blocking/wait_request.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/engine/unit.h"
#include "nodes/keyspace/pubsub/pubsub_state.h"
#include "nodes/node_state.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

enum { LIAR = 3, HONEST = 1, CHOICE_BYTES = 1024, BATCHES = 1500, PIPELINES = 1500, FIRST_SEQ = 1000000 };

#define assert_has(text, part) assert_non_null(strstr(text, part))

static uint64_t seed_count(void)
{
    const char *seeds = getenv("SEEDS");
    return seeds != NULL ? strtoull(seeds, NULL, 10) : 1;
}

static struct reader random_choices(struct prng *g)
{
    static uint8_t bytes[CHOICE_BYTES];
    for (size_t at = 0; at < sizeof bytes; at += sizeof(uint64_t)) {
        le64_put(bytes + at, prng_u64(g));
    }
    return reader_of(slice_of(bytes, sizeof bytes));
}

static struct four *start(void)
{
    struct four *f = four_start();
    for (int i = 0; i < 100 && node_cluster_version(four_node(f, 0)) < CLUSTER_VERSION_FLOOR; i++) {
        four_run(f, 100);
    }
    four_run(f, 100);
    assert_true(node_cluster_version(four_node(f, HONEST)) >= CLUSTER_VERSION_FLOOR);
    return f;
}

static void assert_agreement_and_stop(struct four *f)
{
    assert_string_equal(four_ask(f, HONEST, 1, "SET still works"), "+OK\r\n");
    four_run(f, 100);
    for (int i = 1; i < FOUR; i++) {
        assert_int_equal(node_digest(four_node(f, i), 0), node_digest(four_node(f, 0), 0));
        assert_int_equal(node_state_hash(four_node(f, i), 0), node_state_hash(four_node(f, 0), 0));
    }
    four_stop(f);
}

static uint64_t refused_entries(struct four *f)
{
    return metrics_get_at(&four_node(f, HONEST)->metrics, METRIC_REFUSED_TOTAL, REFUSED_ENTRY);
}

static void assert_refused(struct four *f, const struct buf *batch, bool refused)
{
    uint64_t before = refused_entries(f);
    four_forge(f, LIAR, buf_slice(batch));
    four_run(f, 100);
    assert_int_equal(refused_entries(f), before + refused);
}

/* Keeps the first batch that is applied while the buffer is empty. */
static void copy_batch(void *copy, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)group, (void)index, (void)term, (void)digest;
    if (((struct buf *)copy)->len == 0 && payload.len > ENTRY_TIME_BYTES &&
        payload.ptr[ENTRY_TIME_BYTES] == SERVICE_ENGINE) {
        buf_append(copy, payload.ptr + ENTRY_TIME_BYTES, payload.len - ENTRY_TIME_BYTES);
    }
}

static void record(struct four *f, int n, const char *commands, struct buf *copy)
{
    buf_clear(copy);
    node_observe(four_node(f, LIAR), &(struct node_observer){.arg = copy, .applied = copy_batch});
    four_send(f, n, 0, commands);
    four_run(f, 100);
    node_observe(four_node(f, LIAR), NULL);
    assert_null(strstr(four_take(f, n, 0), "\n-"));
    assert_true(copy->len > 0);
}

/* If a foreign request ID were accepted, the result would go to that node's client, or its locks would be changed. */
static void a_batch_in_the_name_of_another_node_is_refused(void **state)
{
    (void)state;
    static const char *const WITH_SERVICES[] = {"MULTI\r\nINCR n\r\nLOCK.ACQUIRE l SHARED OWNER ann TTL 60000\r\nEXEC",
                                                "MULTI\r\nINCR n\r\nQUEUE.PUBLISH t one\r\nEXEC"};
    struct four *f = start();
    struct buf copy = {0};
    uint64_t liar = four_node(f, LIAR)->origin;
    record(f, HONEST, "INCR n", &copy);
    assert_refused(f, &copy, true);
    le64_put(copy.ptr + 1, 0);
    assert_refused(f, &copy, true);
    le64_put(copy.ptr + 1, liar); /* A client of that node could have sent this. */
    assert_refused(f, &copy, false);
    assert_has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 1"), "+OK");
    for (size_t i = 0; i < sizeof WITH_SERVICES / sizeof WITH_SERVICES[0]; i++) {
        record(f, HONEST, WITH_SERVICES[i], &copy);
        le64_put(copy.ptr + 1, liar); /* The operation inside still has the other node's origin. */
        assert_refused(f, &copy, true);
        copy.ptr[1 + 4 * sizeof(uint64_t)] &= (uint8_t)~BATCH_SERVICE_OPS; /* The unit is refused instead. */
        assert_refused(f, &copy, false);
    }
    assert_string_equal(four_ask(f, 0, 0, "GET n"), "$1\r\n4\r\n");
    buf_fini(&copy);
    assert_agreement_and_stop(f);
}

/* Only a Raft leader may attach pops to a batch. */
static void a_batch_with_attached_pops_is_refused(void **state)
{
    (void)state;
    enum { FLAGS_AT = 1 + 4 * sizeof(uint64_t) };
    struct four *f = start();
    struct buf copy = {0}, forged = {0};
    record(f, LIAR, "RPUSH q a", &copy);
    buf_append(&forged, copy.ptr, FLAGS_AT + 1);
    forged.ptr[FLAGS_AT] |= BATCH_POPS;
    buf_put_bytes(&forged, SLICE_NONE);
    buf_append(&forged, copy.ptr + FLAGS_AT + 1, copy.len - FLAGS_AT - 1);
    assert_refused(f, &forged, true);
    assert_refused(f, &copy, false);
    buf_fini(&copy);
    buf_fini(&forged);
    assert_agreement_and_stop(f);
}

static void damaged_copies_of_a_transaction_are_survived(void **state)
{
    (void)state;
    struct four *f = start();
    struct buf copy = {0};
    assert_has(four_ask(f, 0, 0, "QUEUE.CREATE t PARTITIONS 1"), "+OK");
    record(f, LIAR, "MULTI\r\nINCR n\r\nLOCK.INFO l\r\nLOCK.ACQUIRE l SHARED TTL 60000\r\nQUEUE.PUBLISH t one\r\nEXEC",
           &copy);
    for (size_t at = 1; at < copy.len; at++) {
        four_forge(f, LIAR, slice_of(copy.ptr, at));
        copy.ptr[at] ^= 0xff;
        four_forge(f, LIAR, buf_slice(&copy));
        copy.ptr[at] ^= 0xff;
        four_run(f, at % 8 == 0 ? 5 : 0);
    }
    buf_fini(&copy);
    assert_agreement_and_stop(f);
}

static void say(struct four *f, bool waiter, slice_t payload)
{
    four_say(f, LIAR, HONEST,
             waiter ? &(struct peer_msg){.kind = PEER_WAITER, .u.waiter = {payload}}
                    : &(struct peer_msg){.kind = PEER_PUBSUB, .u.pubsub = {payload}});
    four_run(f, 2);
}

static uint64_t refused_messages(struct four *f)
{
    return metrics_get_at(&four_node(f, HONEST)->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER);
}

/* Sends a valid WAITER or PUBSUB message, each of its prefixes, and copies with one byte changed. Empties `payload`. */
static void say_damaged_copies(struct four *f, bool waiter, struct buf *payload)
{
    uint64_t before = refused_messages(f);
    say(f, waiter, buf_slice(payload));
    assert_int_equal(refused_messages(f), before);
    for (size_t at = 0; at < payload->len; at++) {
        say(f, waiter, slice_of(payload->ptr, at));
        for (int bit = 0; bit < 8; bit += 7) {
            payload->ptr[at] ^= (uint8_t)(1 << bit);
            say(f, waiter, buf_slice(payload));
            payload->ptr[at] ^= (uint8_t)(1 << bit);
        }
    }
    assert_true(refused_messages(f) > before);
    buf_clear(payload);
}

static void damaged_waiter_messages_are_survived(void **state)
{
    (void)state;
    const slice_t argv[] = {SLICE_LIT("BLMPOP"), SLICE_LIT("0"),    SLICE_LIT("2"),     SLICE_LIT("l"),
                            SLICE_LIT("m"),      SLICE_LIT("LEFT"), SLICE_LIT("COUNT"), SLICE_LIT("2")};
    struct four *f = start();
    struct buf command = {0}, payload = {0};
    struct request_id id = {four_node(f, HONEST)->origin, FIRST_SEQ};
    four_send(f, HONEST, 2, "BLPOP l 0");
    step_put_command(&command, 0, 0, argv, sizeof argv / sizeof argv[0]);
    wait_request_put(&payload, &(struct wait_request){.id = id, .command = buf_slice(&command)});
    say_damaged_copies(f, true, &payload);
    end_request_put(&payload, id, true);
    say_damaged_copies(f, true, &payload);
    /* The forged waiters claim to be older, but can only delay the real one. */
    assert_string_equal(four_ask(f, 0, 0, "RPUSH l x"), ":1\r\n");
    four_run(f, 1000);
    assert_string_equal(four_take(f, HONEST, 2), "*2\r\n$1\r\nl\r\n$1\r\nx\r\n");
    four_run(f, 1500);
    buf_fini(&command);
    buf_fini(&payload);
    assert_agreement_and_stop(f);
}

static void damaged_pubsub_messages_are_survived(void **state)
{
    (void)state;
    struct four *f = start();
    struct buf payload = {0};
    assert_has(four_ask(f, HONEST, 2, "PSUBSCRIBE n*"), "psubscribe");
    for (uint8_t question = 0; question < CENSUS_QUESTIONS; question++) {
        buf_put_u8(&payload, PUBSUB_QUERY);
        buf_put_u64(&payload, 1);
        buf_put_u8(&payload, question);
        buf_put_u8(&payload, SUBSCRIPTION_CHANNEL);
        buf_put_bytes(&payload, SLICE_LIT("news"));
        if (question >= CENSUS_NAMES) {
            buf_put_u64(&payload, 0); /* The cursor. */
        }
        say_damaged_copies(f, false, &payload);
    }
    /* Each answer arrives before the node's real one, while the question is open. */
    static const char *const QUESTIONS[] = {"PUBSUB CHANNELS", "PUBSUB NUMSUB a b"};
    static const uint8_t ANSWER[] = {true, 4, 0, 0, 0, 'n', 'e', 'w', 's'};
    uint64_t before = refused_messages(f);
    for (size_t i = 0; i < 4 * sizeof ANSWER; i++) {
        size_t at = i / 4;
        four_send(f, HONEST, 3, QUESTIONS[i % 2]);
        buf_clear(&payload);
        buf_put_u8(&payload, PUBSUB_ANSWER);
        buf_put_u64(&payload, pubsub_of(four_node(f, HONEST))->censuses.last_id);
        buf_append(&payload, ANSWER, i & 2 ? at : sizeof ANSWER);
        if (!(i & 2)) {
            payload.ptr[payload.len - sizeof ANSWER + at] ^= 1;
        }
        say(f, false, buf_slice(&payload));
        four_run(f, 10);
        assert_true(strlen(four_take(f, HONEST, 3)) > 0);
    }
    assert_true(refused_messages(f) > before);
    assert_string_equal(four_ask(f, 0, 0, "PUBLISH news m"), ":1\r\n");
    four_run(f, 100);
    assert_string_equal(four_take(f, HONEST, 2), "*4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n$1\r\nm\r\n");
    buf_fini(&payload);
    assert_agreement_and_stop(f);
}

/* Appends a batch of `units` transactions with these steps. */
static void put_repeated(struct four *f, struct buf *out, uint32_t units, slice_t steps)
{
    struct buf unit = {0};
    unit_put(&unit, &(struct unit){.flags = UNIT_NEW_CLIENT | UNIT_TRANSACTION, .steps = steps});
    buf_clear(out);
    buf_put_u8(out, SERVICE_ENGINE);
    batch_put_head(out, &(struct batch){.req = {four_node(f, LIAR)->origin, FIRST_SEQ}});
    for (uint32_t i = 0; i < units; i++) {
        buf_put_bytes(out, buf_slice(&unit));
    }
    buf_fini(&unit);
}

static void put_append(struct buf *steps)
{
    const slice_t append[] = {SLICE_LIT("APPEND"), SLICE_LIT("big"), SLICE_LIT("x")};
    step_put_command(steps, 0, 0, append, 3);
}

static long long string_length(struct four *f)
{
    return strtoll(four_ask(f, 0, 0, "STRLEN big") + 1, NULL, 10);
}

/* Appends a batch of `units` transactions, each of which copies the key "big" and then appends a byte to it. */
static void put_costly(struct four *f, struct buf *out, uint32_t units)
{
    const slice_t copy[] = {SLICE_LIT("COPY"), SLICE_LIT("big"), SLICE_LIT("other"), SLICE_LIT("REPLACE")};
    struct buf steps = {0};
    step_put_command(&steps, 0, 0, copy, 4);
    put_append(&steps);
    put_repeated(f, out, units, buf_slice(&steps));
    buf_fini(&steps);
}

/* Each unit copies half a megabyte, so the number of those that ran shows how much work the batch was allowed. */
static void the_work_of_a_batch_is_bounded(void **state)
{
    (void)state;
    enum { BIG = 500000 };
    struct four *f = start();
    struct buf batch = {0};
    assert_has(four_ask(f, 0, 0, "SETRANGE big 499999 x"), ":500000");
    put_costly(f, &batch, LIMIT_BATCH_UNITS + 1);
    assert_refused(f, &batch, true);
    assert_int_equal(string_length(f), BIG);
    put_costly(f, &batch, LIMIT_BATCH_UNITS);
    assert_refused(f, &batch, false);
    assert_in_range(string_length(f), BIG + 1, BIG + 200);
    buf_fini(&batch);
    assert_agreement_and_stop(f);
}

static void forge_upload(struct four *f, int owner, uint8_t flags, struct upload_part part, bool refused)
{
    struct buf batch = {0};
    buf_put_u8(&batch, SERVICE_ENGINE);
    batch_put_head(&batch, &(struct batch){.req = {four_node(f, owner)->origin, FIRST_SEQ}, .flags = flags});
    upload_part_put(&batch, &part);
    assert_refused(f, &batch, refused);
    buf_fini(&batch);
}

static void an_upload_is_executed_once_and_only_when_complete(void **state)
{
    (void)state;
    enum { SPLIT = 10 };
    struct four *f = start();
    const struct upload_table *uploads = &engine_machine(&four_node(f, HONEST)->groups[0])->uploads;
    struct buf batch = {0}, steps = {0};
    struct batch b;
    for (int i = 0; i < 3; i++) {
        put_append(&steps);
    }
    put_repeated(f, &batch, 1, buf_slice(&steps));
    buf_fini(&steps);
    assert_true(batch_decode_head(slice_of(batch.ptr + 1, batch.len - 1), &b));
    struct upload_part first = {5, 0, slice_of(b.units.ptr, SPLIT)}, whole = {5, b.units.len, SLICE_NONE},
                       second = {5, SPLIT, slice_of(b.units.ptr + SPLIT, b.units.len - SPLIT)};
    forge_upload(f, HONEST, BATCH_PART, first, true);
    forge_upload(f, LIAR, BATCH_PART, second, false);
    assert_int_equal(uploads->bytes, 0);

    /* A newer upload replaces the older one, which cannot come back. */
    forge_upload(f, LIAR, BATCH_PART, (struct upload_part){4, 0, b.units}, false);
    forge_upload(f, LIAR, BATCH_PART, first, false);
    forge_upload(f, LIAR, BATCH_PART, first, false);
    forge_upload(f, LIAR, BATCH_PART, (struct upload_part){4, 0, b.units}, false);
    assert_int_equal(uploads->bytes, SPLIT);

    /* A part that would leave a gap is ignored. */
    forge_upload(f, LIAR, BATCH_PART, (struct upload_part){5, SPLIT + 1, second.bytes}, false);
    assert_int_equal(uploads->bytes, SPLIT);

    forge_upload(f, LIAR, BATCH_UPLOADED, whole, false);
    forge_upload(f, LIAR, BATCH_UPLOADED, (struct upload_part){5, SPLIT, SLICE_NONE}, true);
    assert_int_equal(string_length(f), 0);
    forge_upload(f, LIAR, BATCH_PART, second, false);
    forge_upload(f, LIAR, BATCH_UPLOADED, whole, false);
    forge_upload(f, LIAR, BATCH_UPLOADED, whole, false);
    assert_int_equal(string_length(f), 3);
    assert_int_equal(uploads->bytes, 0);
    buf_fini(&batch);
    assert_agreement_and_stop(f);
}

static void random_batches_are_survived(void **state)
{
    (void)state;
    struct buf batch = {0};
    for (uint64_t seed = 1; seed <= seed_count(); seed++) {
        struct four *f = start();
        struct prng g;
        prng_init(&g, seed);
        for (uint64_t i = 0; i < BATCHES; i++) {
            struct reader choices = random_choices(&g);
            buf_clear(&batch);
            forge_batch(&choices, (struct request_id){four_node(f, LIAR)->origin, FIRST_SEQ + i}, &batch);
            run_as_query(four_node(f, HONEST), buf_slice(&batch));
            four_forge(f, LIAR, buf_slice(&batch));
            four_run(f, i % 16 == 0 ? 10 : 0);
        }
        four_run(f, 100);
        assert_in_range(refused_entries(f), 1, BATCHES / 2);
        assert_agreement_and_stop(f);
    }
    buf_fini(&batch);
}

static void snapshots_after_random_batches_are_loaded(void **state)
{
    (void)state;
    enum { ROUNDS = 10 };
    static struct one_node o;
    struct buf batch = {0};
    for (uint64_t seed = 1; seed <= ROUNDS * seed_count(); seed++) {
        struct prng g;
        prng_init(&g, seed);
        one_start(&o, 1);
        assert_int_equal(node_group_version(o.node, 0), CLUSTER_VERSION_NEWEST);
        for (uint64_t i = 0, index; i < BATCHES / ROUNDS; i++) {
            struct reader choices = random_choices(&g);
            buf_clear(&batch);
            forge_batch(&choices, (struct request_id){o.node->origin, FIRST_SEQ + i}, &batch);
            assert_int_equal(group_propose(o.node, &o.node->groups[0], buf_slice(&batch), &index), PROPOSE_OK);
            one_run(&o, 1);
        }
        one_open(&o, 1, DOOR_RESP);
        assert_true(one_make_snapshot(&o));
        assert_true(one_restart(&o));
        one_stop(&o);
    }
    buf_fini(&batch);
}

static void random_replies_are_survived(void **state)
{
    (void)state;
    static struct one_node o;
    for (uint64_t seed = 1; seed <= seed_count(); seed++) {
        struct prng g;
        uint32_t replies = 0;
        prng_init(&g, seed);
        one_start(&o, 2);
        for (conn_id_t conn = 1; conn <= PIPELINES; conn++) {
            struct reader choices = random_choices(&g);
            replies += forged_leader_serve(&o, conn, &choices);
        }
        assert_true(replies > PIPELINES / 2);
        assert_in_range(metrics_get_at(&o.node->metrics, METRIC_REFUSED_TOTAL, REFUSED_ANSWER), 1, replies - 1);
        one_stop(&o);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_batch_in_the_name_of_another_node_is_refused),
        cmocka_unit_test(a_batch_with_attached_pops_is_refused),
        cmocka_unit_test(damaged_copies_of_a_transaction_are_survived),
        cmocka_unit_test(damaged_waiter_messages_are_survived),
        cmocka_unit_test(damaged_pubsub_messages_are_survived),
        cmocka_unit_test(the_work_of_a_batch_is_bounded),
        cmocka_unit_test(an_upload_is_executed_once_and_only_when_complete),
        cmocka_unit_test(random_batches_are_survived),
        cmocka_unit_test(snapshots_after_random_batches_are_loaded),
        cmocka_unit_test(random_replies_are_survived),
    };
    return cmocka_run_group_tests_name("forged_batches", tests, NULL, NULL);
}
