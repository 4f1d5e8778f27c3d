/* Tests many long scripts at once (docs/internals/scripts.md): how much script work one turn may do, and how many
 * scripts a lock request has to wait for. */
#include "nodes/keyspace/host/node_execution.h"
#include "one_node.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/replicated/engine/ceiling.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

enum { CLIENTS = 12, LOCKER = CLIENTS + 1 };

/* Each client has a text of its own, so that no script is restrained. */
#define ENDLESS "\"redis.call('INCR', KEYS[1]) while true do end -- %d\""

static struct one_node o;
static uint64_t last_turn, scripts_run_batch, most_in_a_turn, scripts_run_so_far, work_seen, scripts_before_lock;

static void entry_applied(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)arg, (void)group, (void)index, (void)term, (void)digest;
    uint64_t work = scripts_work_done(cache_here(o.node)->scripts), scripts = (work - work_seen) / SCRIPT_WORK;
    work_seen = work;
    scripts_run_batch = scripts + (o.node->turn_no == last_turn ? scripts_run_batch : 0);
    last_turn = o.node->turn_no;
    most_in_a_turn = scripts_run_batch > most_in_a_turn ? scripts_run_batch : most_in_a_turn;
    scripts_run_so_far += scripts;
    if (memmem(payload.ptr, payload.len, "report", 6) != NULL) {
        scripts_before_lock = scripts_run_so_far;
    }
}

static void begin(void (*options)(struct node_options *n))
{
    one_options = options;
    one_start(&o, 1);
    one_run(&o, 5000);
    most_in_a_turn = scripts_run_so_far = work_seen = 0;
    scripts_before_lock = UINT64_MAX;
    node_observe(o.node, &(struct node_observer){.applied = entry_applied});
    for (conn_id_t id = 1; id <= LOCKER; id++) {
        one_open(&o, id, DOOR_RESP);
    }
}

/* The disk holds back all entries, so that they are committed together: the scripts first, and then the lock. */
static void commit_scripts_then_lock(bool in_transactions)
{
    char text[200];
    o.slow_disk = true;
    for (conn_id_t id = 1; id <= CLIENTS; id++) {
        snprintf(text, sizeof text, "%sEVAL " ENDLESS " 1 k%d\r\n%s", in_transactions ? "MULTI\r\n" : "", (int)id,
                 (int)id, in_transactions ? "EXEC\r\n" : "");
        one_send(&o, id, text);
    }
    one_run(&o, 10);
    one_ask(&o, LOCKER, "LOCK.ACQUIRE report EXCLUSIVE");
    assert_int_equal(scripts_run_so_far, 0);
    one_disk_catches_up(&o);
    one_run(&o, 400);
}

static void assert_each_ran_once(void)
{
    char text[32];
    assert_non_null(strstr(one_take(&o, LOCKER), "token"));
    for (conn_id_t id = 1; id <= CLIENTS; id++) {
        const char *reply = one_take(&o, id);
        assert_true(strstr(reply, "the script was ended") != NULL || strstr(reply, "earlier writes remain") != NULL);
        snprintf(text, sizeof text, "GET k%d", (int)id);
        assert_string_equal(one_ask(&o, id, text), "$1\r\n1\r\n");
    }
    assert_int_equal(scripts_run_so_far, CLIENTS);
    assert_int_equal(most_in_a_turn, 1);
}

static void low_ceiling(struct node_options *n)
{
    n->work_ceiling_ms = SCRIPT_WORK / CEILING_WORK_PER_MS;
}

static void test_a_lock_waits_for_one_script_per_group(void **state)
{
    (void)state;
    for (int in_transactions = 0; in_transactions < 2; in_transactions++) {
        begin(low_ceiling);
        commit_scripts_then_lock(in_transactions);
        assert_each_ran_once();
        assert_in_range(scripts_before_lock, 1, o.options.groups);
        one_stop(&o);
    }
}

static void count_compiled(void *arg, uint32_t group, uint64_t index, uint64_t term, slice_t payload, uint64_t digest)
{
    (void)arg, (void)index, (void)term, (void)payload, (void)digest;
    uint64_t stored = engine_machine(&o.node->groups[group])->scripts.by_sha.count;
    if (stored > scripts_run_so_far) {
        assert_true(stored == scripts_run_so_far + 1 && o.node->turn_no != last_turn);
        scripts_run_so_far = stored;
        last_turn = o.node->turn_no;
    }
}

static void test_compiling_is_spread_over_turns(void **state)
{
    (void)state;
    enum { TEXTS = 6, TERMS = 3000 };
    begin(NULL);
    struct buf all = {0};
    for (int i = 0; i < TEXTS; i++) {
        buf_printf(&all, "*3\r\n$6\r\nSCRIPT\r\n$4\r\nLOAD\r\n$%d\r\nreturn ", 8 + 5 * TERMS);
        for (int k = 0; k < TERMS; k++) {
            buf_append_str(&all, "a or ");
        }
        buf_printf(&all, "%d\r\n", i);
    }
    buf_put_u8(&all, 0);
    last_turn = 0;
    node_observe(o.node, &(struct node_observer){.applied = count_compiled});
    one_send(&o, 1, (const char *)all.ptr);
    one_run(&o, 1000);
    assert_int_equal(scripts_run_so_far, TEXTS);
    assert_int_equal(strlen(one_take(&o, 1)), TEXTS * (sizeof "$40\r\n\r\n" - 1 + 40));
    buf_fini(&all);
    one_stop(&o);
}

static void test_a_snapshot_holds_the_ceiling_and_its_restraints(void **state)
{
    (void)state;
    begin(low_ceiling);
    one_ask(&o, 1, "SCRIPT DENY e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
    one_ask(&o, 1, "EVAL \"while true do end\" 0");
    one_run(&o, 100);
    uint32_t restraining = 0;
    for (uint32_t i = 0; i < o.options.groups; i++) {
        struct engine_machine *m = engine_machine(&o.node->groups[i]),
                              *copy = service_by_id(SERVICE_ENGINE)->machine->create(o.node, i);
        struct buf piece = {0};
        uint8_t id = 0;
        service_by_id(SERVICE_ENGINE)->machine->snapshot_begin(m, NULL, NULL);
        service_by_id(SERVICE_ENGINE)->machine->snapshot_step(m, LIMIT_FRAME_BYTES, &piece, &id);
        assert_true(service_by_id(SERVICE_ENGINE)->machine->restore_piece(copy, id, buf_slice(&piece)) &&
                    service_by_id(SERVICE_ENGINE)->machine->restore_end(copy));
        assert_int_equal(copy->ceiling.chosen.work_ms, o.options.work_ceiling_ms);
        assert_int_equal(service_by_id(SERVICE_ENGINE)->machine->digest(copy),
                         service_by_id(SERVICE_ENGINE)->machine->digest(m));
        assert_int_equal(copy->ceiling.rules.n_denied, 1);
        restraining += runaways_exist(&copy->ceiling, copy->now_ms);
        service_by_id(SERVICE_ENGINE)->machine->free(copy);
        buf_fini(&piece);
    }
    assert_int_equal(restraining, 1);
    one_stop(&o);
}

static void test_a_persistent_runaway_is_refused_for_longer(void **state)
{
    (void)state;
    const slice_t argv[] = {SLICE_LIT("queue"), SLICE_LIT("everything")};
    const struct script_call runaway = {"sha", argv, 1, 2}, ordinary = {"sha", argv, 1, 1};
    static const uint64_t seconds[] = {30, 60, 120, 240, 240};
    struct ceiling_state s = {0};
    uint64_t now_ms = 1;
    runaways_add(&s, &runaway, now_ms);
    for (size_t i = 0; i < sizeof seconds / sizeof seconds[0]; i++) {
        runaways_add(&s, &runaway, now_ms);
        assert_int_not_equal(runaways_restraint(&s, &ordinary, now_ms), RESTRAINT_REFUSE);
        now_ms += seconds[i] * 1000;
        assert_int_equal(runaways_restraint(&s, &runaway, now_ms - 1), RESTRAINT_REFUSE);
        assert_false(runaways_exist(&s, now_ms));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_lock_waits_for_one_script_per_group),
        cmocka_unit_test(test_compiling_is_spread_over_turns),
        cmocka_unit_test(test_a_persistent_runaway_is_refused_for_longer),
        cmocka_unit_test(test_a_snapshot_holds_the_ceiling_and_its_restraints),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
