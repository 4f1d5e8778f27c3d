/* The simulator: a whole cluster and its clients in one process and virtual time; one seed decides everything (docs/internals/simulator.md).
 *
 * sim_run runs one seed: phase one injects faults while clients work and every checker watches; phase two heals a quorum and
 * demands that every pending request ends and all replicas agree. */
#ifndef SYN_SIM_SIM_H
#define SYN_SIM_SIM_H

#include "utils/bounds.h"
#include "utils/buf.h"

/* X(NAME, "name", what it does). Each kind is on in about half of the seeds; its intensity is drawn per seed. */
#define SIM_FAULTS(X)                                                                                      \
    X(NET_LOSS, "net_loss", "a frame is lost though its link stays up")                                    \
    X(NET_DUP, "net_dup", "a frame arrives twice")                                                         \
    X(NET_REORDER, "net_reorder", "a frame is overtaken by later ones")                                    \
    X(NET_TAIL, "net_tail", "a frame takes up to seconds")                                                 \
    X(NET_CORRUPT, "net_corrupt", "bits of a frame flip on the way")                                       \
    X(NET_TRUNCATE, "net_truncate", "a link breaks in the middle of a frame")                              \
    X(NET_CUT, "net_cut", "a link is cut: what is in flight is lost, the ends learn at different times")   \
    X(NET_HALF_OPEN, "net_half_open", "a link dies and one end never learns")                              \
    X(NET_PARTITION, "net_partition", "the nodes fall into two halves")                                    \
    X(NET_ISOLATE, "net_isolate", "one node is cut off")                                                   \
    X(NET_ONE_WAY, "net_one_way", "one direction between two nodes is cut")                                \
    X(NET_BRIDGE, "net_bridge", "two halves see each other through one node only")                         \
    X(NET_CLOG, "net_clog", "a direction holds all frames, then delivers them at once")                    \
    X(NET_FLAP, "net_flap", "a node's links go down and up with the period of an election")                \
    X(NET_SLOW, "net_slow", "a link passes a few kilobytes a second")                                      \
    X(NET_LATE, "net_late", "frames arrive long after their sender was restarted")                         \
    X(CRASH, "crash", "a process dies")                                                                    \
    X(CRASH_EFFECT, "crash_effect", "a process dies between two effects of one step")                      \
    X(CRASH_LOOP, "crash_loop", "a process dies again soon after each start")                              \
    X(POWER_NODE, "power_node", "a machine loses power: unsynced writes are lost, torn or garbled")        \
    X(POWER_ALL, "power_all", "all machines lose power at once")                                           \
    X(WIPE, "wipe", "a node comes back with an empty disk")                                                \
    X(PAUSE, "pause", "a process stands still while its clock runs on, perhaps amid a turn")               \
    X(SHUTDOWN, "shutdown", "a process is asked to stop (rolling restart)")                                \
    X(SLOW_CPU, "slow_cpu", "each turn of a process takes milliseconds")                                   \
    X(LATE_TIMER, "late_timer", "timers fire late")                                                        \
    X(DISK_SLOW, "disk_slow", "a flush takes up to seconds")                                               \
    X(DISK_SYNC_FAIL, "disk_sync_fail", "a flush fails and drops what it should have written")             \
    X(DISK_WRITE_FAIL, "disk_write_fail", "a write fails, perhaps after its first half")                   \
    X(DISK_READ_FAIL, "disk_read_fail", "a read fails")                                                    \
    X(DISK_FULL, "disk_full", "the disk is full for a while")                                              \
    X(DISK_FLIP, "disk_flip", "a bit in the middle of a synced file flips")                                \
    X(CLOCK_DRIFT, "clock_drift", "a node's monotonic clock runs up to one per cent off")                  \
    X(CLOCK_WALL, "clock_wall", "a node's wall clock steps")                                               \
    X(CLIENT_DIES, "client_dies", "a client closes its connection between request and reply")              \
    X(CLIENT_RETRY, "client_retry", "a client asks again at another node, with the same owner and IDEM id") \
    X(CLIENT_PAUSE, "client_pause", "a client sleeps past its TTL, then uses its token")                   \
    X(CLIENT_FLOOD, "client_flood", "a client sends a long pipeline at once")                              \
    X(CLIENT_SPLIT, "client_split", "a request arrives in pieces")                                         \
    X(OP_TRANSFER, "op_transfer", "leaderships are moved by command")                                      \
    X(OP_REMOVE, "op_remove", "a member is removed and added again")                                       \
    X(OP_UPGRADE, "op_upgrade", "a cluster is upgraded from the last release, and some nodes go back")     \
    X(OP_SNAPSHOT, "op_snapshot", "snapshots after very few entries")                                      \
    X(LONG_APPLY, "long_apply", "an entry takes seconds to apply, and longer on some replicas")

enum sim_fault {
#define X(name, text, what) FAULT_##name,
    SIM_FAULTS(X)
#undef X
    FAULT_COUNT
};
const char *fault_name(enum sim_fault f);
const char *fault_what(enum sim_fault f);

/* X(NAME, "name", drawn, what it does). What operators do. Drawn: seeds have it; the others happen only when --operators names them. */
#define SIM_ACTS(X)                                                                                        \
    X(ADD, "add", true, "one node is added, and the next one when the cluster has settled")               \
    X(GROW, "grow", true, "two or three nodes are added at once")                                        \
    X(REMOVE, "remove", true, "a member is taken out for good")                                           \
    X(HALVE, "halve", true, "one of two members is taken out")                                           \
    X(REPLACE, "replace", true, "a machine that is lost is taken out, and a new one added")               \
    X(SETTINGS, "settings", true, "a rolling restart with other time-outs and defaults")                  \
    X(FACTOR, "factor", true, "a rolling restart with another REPLICATION_FACTOR")                       \
    X(OLD_COPY, "old-copy", true, "a machine comes back with an old copy of its directory")              \
    X(OLD_LISTS, "old-lists", true, "a node that is started again has the CLUSTER_NODES of its first day")   \
    X(NAMES, "names", false, "64 members come and go")                                                    \
    X(SUSPEND, "suspend", true, "a machine is suspended for seconds, and its clock jumps")                \
    X(NIGHT, "night", true, "clients go home, and up to half a day passes")                               \
    X(SLEEP, "sleep", true, "all machines are suspended for up to half a day, whatever is under way")    \
    X(SMALL_DISK, "small-disk", true, "a disk is small from now on: room comes from what is freed")

enum sim_act {
#define X(name, text, drawn, what) SIM_ACT_##name,
    SIM_ACTS(X)
#undef X
    SIM_ACT_COUNT
};
const char *act_name(enum sim_act a);
const char *act_what(enum sim_act a);
bool act_is_drawn(enum sim_act a);

/* Planted mistakes of the simulator's own, to see that the checkers see. 0: none. */
enum sim_canary {
    CANARY_NONE,
    CANARY_SYNC_LIE, /* EV_LOG_DONE without store_sync */
    CANARY_REPLY,    /* a client is told twice the token it got */
    CANARY_COUNT
};

/* Which replica of group 0 is given another state than the others (check_divergence.c). */
enum sim_diverge { DIVERGE_NOBODY, DIVERGE_LEADER, DIVERGE_FOLLOWER };

/* The KEYSPACE of the cluster. By default it depends on the seed. */
enum sim_keyspace { SIM_KEYSPACE_DRAWN, SIM_KEYSPACE_SINGLE, SIM_KEYSPACE_SHARDED };

/* How one node fails at the end of phase one, in a run that measures the resulting pause (failover_scenario.c). */
enum sim_failover { FAILOVER_NONE, FAILOVER_KILL, FAILOVER_FREEZE, FAILOVER_CUT, FAILOVER_DISK_HANG, FAILOVER_ALL_DISKS_SLOW };

/* The fault of the one node that stays unwell (unwell/unwell.h). With UNWELL_ANY the seed chooses it. */
enum sim_unwell { UNWELL_NONE, UNWELL_SLOW_CPU, UNWELL_FULL_DISK, UNWELL_SLOW_DISK, UNWELL_LOSSY_LINK, UNWELL_ONE_WAY_LINK, UNWELL_CRASH_LOOP,
                  UNWELL_WRONG_CLOCK, UNWELL_FORMER_DISK, UNWELL_LIES, UNWELL_ANY };
/* Returns UNWELL_NONE if no fault has this name. */
enum sim_unwell sim_unwell_named(const char *name);

enum sim_work { SIM_WORK_LOCKS = 1, SIM_WORK_QUEUES, SIM_WORK_BOTH, SIM_WORK_CACHE, SIM_WORK_ALL, SIM_WORK_TRANSACTIONS, SIM_WORK_STREAMS, SIM_WORK_KEYSPACE,
                SIM_WORK_COLLECTIONS, SIM_WORK_REPLIES };

/* Returns the scenario of SIM_WORK_REPLIES that has this name, or NULL. */
const struct sim_scenario *sim_scenario_named(const char *name);

enum {
    SIM_NODES_MAX = 64,
    SIM_GROUPS_MAX = 256,
    SIM_CLIENTS_MAX = 2 * SIM_NODES_MAX,
    SIM_PARTITIONS_MAX = 100000,
    SIM_SMALL_NODES_MAX = 9, /* A cluster that starts with at most this many nodes never grows beyond it. */
};

/* The loads of a run with options.costs (cost_scenario.c). */
enum sim_load { LOAD_IDLE, LOAD_LOCK, LOAD_PUBLISH, LOAD_CONSUME, LOAD_WAIT, LOAD_REWAIT, LOAD_SET, LOAD_COUNT };

/* What all nodes together did under one load. For LOAD_IDLE, an operation is one second of one node. */
struct sim_cost {
    uint64_t ops, messages, frames, bytes, flushes;
};

struct sim_options {
    const struct protocol *protocol; /* how replicas agree; NULL: RAFT */
    uint64_t seed;
    uint32_t nodes;        /* 0: drawn */
    uint32_t groups;       /* 0: drawn */
    uint32_t clients;      /* 0: drawn */
    uint32_t partitions;   /* of all topics together; 0: drawn */
    bool costs;            /* Measure the costs of operations instead of injecting faults. */
    uint32_t seconds;      /* of phase one; 0: 30 */
    uint32_t work;         /* enum sim_work; 0: drawn */
    const struct sim_scenario *scenario; /* The only one that SIM_WORK_REPLIES runs, or NULL for all. */
    struct buf *sent;      /* If not NULL, all commands that clients send are appended to it. */
    bool types;            /* each node has a NODE_TYPE; without it a share of the seeds has them */
    bool spread;           /* Topics are spread over the groups. Otherwise a third of the seeds colocate them. */
    bool gateways;         /* Clients also connect through gateways (gateways_scenario.h). */
    bool copies;           /* The gateways keep copies of strings. */
    bool recovery;         /* Faults also strike during starts and transfers (recovery_faults.h). */
    const char *old_data;  /* The folder with the images on which the nodes start (old_data_scenario.h), or NULL. */
    bool lite;             /* fewer clients, groups and requests: for many seeds */
    bool trace;            /* keep the last lines */
    bool verbose;          /* print every line as it happens */
    uint64_t faults_off;   /* bit per fault */
    uint64_t faults_on;    /* bits that are on whatever the seed says */
    bool ample;            /* bounds of tables are those of every day */
    bool acts_given;       /* acts is all there is, whatever the seed says */
    uint32_t acts;         /* bit per act */
    enum sim_canary canary;
    enum sim_diverge diverge;
    enum sim_keyspace keyspace;
    enum sim_unwell unwell;
    enum sim_failover failover;
    bool failover_of_leader; /* The leader of group 0 fails; otherwise a follower does. */
};

struct sim_result {
    bool failed;
    bool liveness;         /* the failure is of phase two */
    char reason[700];
    uint64_t trace_hash;
    uint64_t pause_us;     /* With options.failover: the longest time that a command took at a surviving node. */
    struct buf trace;      /* the last lines when options.trace; owned by the caller (buf_fini) */
    struct sim_cost costs[LOAD_COUNT]; /* With options.costs. */
    uint64_t fired[FAULT_COUNT], acts[SIM_ACT_COUNT], reached[BOUND_COUNT];
    uint64_t events, steps, frames, ops, grants, entries, checked_ops, unknown, virtual_ms;
    uint64_t publishes, deliveries, redelivered, acks, dead, holes;
    uint64_t undecided;    /* histories of keys of the cache whose search was not done within its steps */
    uint64_t lost_lines, lost_at_stop; /* of the cache: dirty when their owner died or its lease was over; when it was asked to stop */
    uint64_t sessions, sessions_by_time; /* that ended; of them by time */
    uint64_t unlogged;        /* writes that changed nothing, and were acknowledged without an entry */
    uint64_t units, deferred; /* in batches of the command engine; those of them that had to be sent again */
    uint64_t tree_restores; /* restored snapshots that had a collection of several leaves */
    uint64_t pops, pops_returned, pops_expired, pops_repeated; /* blocking ones; those put back; of them, those also delivered */
    uint64_t messages, evicted; /* that subscribers received; keys */
    uint64_t upgrades;     /* rolling upgrades that were completed while faults happened */
    uint64_t gateway_replies; /* The number of times that a gateway wrote to a client. */
    uint64_t gateway_hits;    /* The number of reads that gateways answered from their copies. */
    uint64_t episodes, episodes_abandoned, episode_replies; /* See replies/episode.h. */
    uint64_t forged;       /* operations that a lying node made */
    uint64_t snapshots, installs, read_back, elections, restarts, answers_ok, answers_error, answers_uncertain;
};

void sim_run(const struct sim_options *o, struct sim_result *out);
/* The faults that a run with these options never has, a bit each: those left out, and those that its protocol or workload lacks. */
uint64_t sim_faults_off(const struct sim_options *o);

/* Prints the costs per operation of each load, as a table or as a member of a JSON object that follows another member. */
void sim_print_costs(const struct sim_cost costs[LOAD_COUNT], bool json);

/* The command line of synaxis-sim and of `synaxis sim`: exit code 0 all good, 1 a seed failed, 2 usage. */
int sim_main(int argc, char **argv);

#endif
