/* Tests queue operations within a transaction (queue_txn.c), in cases that the process tests do not cover. */
#include "queue_world.h" /* first: stdio.h has its own SEEK_END */

#include "../utils/test.h"

enum { REMEMBERED_MS = 120000 };

/* Applies a transaction that publishes one message with the deduplication ID `id`, and returns the message's status. */
static enum publish_status publish(struct queue_world *w, const char *id)
{
    struct buf all = {0}, op = {0}, why = {0}, replies = {0};
    queue_put_head(&op, &(struct queue_head){.kind = QUEUE_OP_PUBLISH, .wall_ms = w->wall_ms});
    queue_put_publish(&op, 1);
    queue_put_item(
        &op, &(struct publish_item){
                 .topic = WORLD_TOPIC, .trim_maxlen = UINT64_MAX, .dedup = slice_str(id), .body = SLICE_LIT("x")});
    queue_txn_add(&all, buf_slice(&op));
    queue_out_clear(&w->out);
    assert_true(queue_txn_publishes(buf_slice(&all)) && !queue_txn_publishes(buf_slice(&op)));
    assert_true(queue_sm_validate(w->sm, buf_slice(&all), &why));
    queue_sm_apply_txn(w->sm, ++w->index, 1, w->time_ms, buf_slice(&all), &w->out, &replies);
    queue_sm_check(w->sm);
    enum publish_status s = (enum publish_status)replies.ptr[4 + 1 + 4]; /* Skip the length, code and count. */
    buf_fini(&all);
    buf_fini(&op);
    buf_fini(&why);
    buf_fini(&replies);
    return s;
}

static void dedup_ids_expire_when_only_transactions_publish(void **state)
{
    (void)state;
    static struct queue_world w;
    world_init(&w);
    world_open(&w, 1, &(struct topic_config){.partitions = 1, .max_deliver = 3, .visibility_ms = 30000}, 1);
    assert_int_equal(publish(&w, "first"), PUBLISH_OK);
    assert_int_equal(publish(&w, "first"), PUBLISH_DUPLICATE);
    w.time_ms += REMEMBERED_MS;
    assert_int_equal(publish(&w, "second"), PUBLISH_OK);
    assert_int_equal(publish(&w, "first"), PUBLISH_OK);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(dedup_ids_expire_when_only_transactions_publish)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
