/* Checks that the simulator's clients send every command that writes or waits, unless it is listed here with a reason.
 * The test runs the workloads, and parses the bytes that their clients write. */
#include "../utils/test.h"

#include "sim.h"

#include "communication/resp.h"
#include "nodes/doors/command.h"
#include "utils/alloc.h"

/* The test stops as soon as it has seen every command, which usually takes a few seeds. */
enum { SEEDS_MAX = 40 };

static const struct {
    const char *reason, *names;
} NOT_SIMULATED[] = {
    {"The command engine routes, orders and replicates it like the commands that are simulated, and it never waits.",
     "XSETID XCLAIM XAUTOCLAIM XDELEX XACKDEL SETNX SETEX PSETEX GETSET MSETEX DELIFEQ GETEX SETRANGE DECR INCRBYFLOAT "
     "UNLINK RENAMENX EXPIRE EXPIREAT PEXPIREAT BITOP BITFIELD LPUSHX RPUSHX LMPOP RPOPLPUSH LSET SINTERSTORE "
     "SUNIONSTORE SDIFFSTORE SORT HMSET HSETNX HINCRBY HINCRBYFLOAT HEXPIRE HEXPIREAT HPEXPIREAT HPERSIST HGETEX "
     "HGETDEL HSETEX ZINCRBY ZRANGESTORE ZREMRANGEBYRANK ZREMRANGEBYSCORE ZREMRANGEBYLEX ZPOPMAX ZMPOP ZUNIONSTORE "
     "ZINTERSTORE ZDIFFSTORE PFADD PFMERGE GEOADD GEOSEARCHSTORE GEORADIUS GEORADIUSBYMEMBER RESTORE"},
    {"It runs like EVAL once its script is found.", "EVALSHA FCALL"},
    {"The model of the keys has only one database.", "MOVE SWAPDB FLUSHDB"},
    {"The checker of the cache relies on fencing tokens that never fall.", "CACHE.RESETFENCE"},
    {"It waits for no other client, and the disk model checks durability directly.", "WAITAOF"},
    {"Only faults and operators change the cluster, and this test runs without them.",
     "CLUSTER.ADD CLUSTER.REMOVE CLUSTER.TRANSFER CLUSTER.UPGRADE"},
    {"It concerns the placement, which the simulator checks after every change of the members.", "CLUSTER.REBALANCE"},
    {"It needs a second cluster.", "CLUSTER.SWITCH"},
};

/* Returns the reason for which a command is not simulated, or NULL. */
static const char *reason_for(const struct command *cmd)
{
    for (size_t i = 0; i < sizeof NOT_SIMULATED / sizeof NOT_SIMULATED[0]; i++) {
        for (const char *at = NOT_SIMULATED[i].names; *at != '\0'; at += strspn(at, " ")) {
            size_t length = strcspn(at, " ");
            if (slice_ieq(slice_of(at, length), cmd->name)) {
                return NOT_SIMULATED[i].reason;
            }
            at += length;
        }
    }
    return NULL;
}

static bool is_required(const struct command *cmd)
{
    return (cmd->flags & (CMD_WRITE | CMD_BLOCKING)) && reason_for(cmd) == NULL;
}

static void mark_sent(slice_t bytes, bool *is_sent)
{
    struct resp_limits limits = {
        .args_max = 1 << 20, .bulk_bytes_max = 1 << 24, .inline_bytes_max = 1 << 20, .command_bytes_max = 1 << 26};
    struct resp_parser parser;
    resp_parser_init(&parser, &limits);
    for (size_t at = 0, used = 0; at < bytes.len; at += used) {
        const char *reason;
        assert_int_equal(resp_parse(&parser, slice_of(bytes.ptr + at, bytes.len - at), &used, &reason), RESP_OK);
        for (uint32_t i = 0, count = command_count(); i < count && parser.argc > 0; i++) {
            is_sent[i] = is_sent[i] || slice_ieq(parser.argv[0], command_at(i)->name);
        }
    }
    resp_parser_fini(&parser);
}

static void run_workload(uint64_t seed, enum sim_work work, const struct sim_scenario *scenario, bool *is_sent)
{
    struct buf sent = {0};
    struct sim_options options = {.seed = seed,
                                  .work = work,
                                  .scenario = scenario,
                                  .nodes = 1,
                                  .groups = 1,
                                  .seconds = 10,
                                  .faults_off = UINT64_MAX,
                                  .acts_given = true,
                                  .ample = true,
                                  .sent = &sent};
    struct sim_result result;
    sim_run(&options, &result);
    mark_sent(buf_slice(&sent), is_sent);
    buf_fini(&sent);
    buf_fini(&result.trace);
}

static uint32_t count_missing(const bool *is_sent, bool prints)
{
    uint32_t missing = 0;
    for (uint32_t i = 0; i < command_count(); i++) {
        if (!is_sent[i] && is_required(command_at(i))) {
            missing++;
            if (prints) {
                print_error("%s writes or waits, but no workload of the simulator sends it\n", command_at(i)->name);
            }
        }
    }
    return missing;
}

static void every_command_that_writes_or_waits_is_sent(void **state)
{
    (void)state;
    static const enum sim_work WORKLOADS[] = {SIM_WORK_REPLIES,      SIM_WORK_LOCKS,   SIM_WORK_CACHE,
                                              SIM_WORK_TRANSACTIONS, SIM_WORK_STREAMS, SIM_WORK_KEYSPACE,
                                              SIM_WORK_COLLECTIONS,  SIM_WORK_QUEUES};
    bool *is_sent = xcalloc(command_count(), sizeof *is_sent);
    for (uint64_t seed = 1; seed <= SEEDS_MAX && count_missing(is_sent, false) > 0; seed++) {
        for (size_t i = 0; i < sizeof WORKLOADS / sizeof WORKLOADS[0]; i++) {
            run_workload(seed, WORKLOADS[i], NULL, is_sent);
        }
        run_workload(seed, SIM_WORK_REPLIES, sim_scenario_named("jobs"), is_sent);
    }
    uint32_t missing = count_missing(is_sent, true);
    free(is_sent);
    assert_int_equal(missing, 0);
}

static void no_command_of_queues_or_locks_is_excused(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < command_count(); i++) {
        const char *name = command_at(i)->name;
        if (strncmp(name, "QUEUE.", 6) == 0 || strncmp(name, "LOCK.", 5) == 0 || strncmp(name, "XREAD", 5) == 0) {
            assert_null(reason_for(command_at(i)));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_command_that_writes_or_waits_is_sent),
        cmocka_unit_test(no_command_of_queues_or_locks_is_excused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
