/* The command line of the simulator: which seeds, how long, on how many processes, and what to print (docs/internals/simulator.md).
 *
 * Each process runs its share of the seeds and keeps its totals in shared memory. A seed that fails is run again with a trace, and
 * printed with the line that replays it. An assertion of the node's own ends the process: the signal handler says which seed it was. */
#include "replies/replies.h"
#include "sim.h"
#include "watchdog.h"

#include "consensus/consensus.h"

#include "utils/assert.h"
#include "utils/limits.h"
#include "utils/mutant.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* The build generates the definition from commit.c.in. */
extern const char sim_commit[];

enum { JOBS_MAX = 16, TRACE_TAIL_BYTES = 6000, ENOUGH_SEEDS = 500, OPTIONS_BYTES = 4096 };

struct command {
    uint64_t only_faults; /* The faults of every --only. */
    bool only_given;
    struct sim_options o;
    uint64_t from, to;
    double minutes;
    uint32_t jobs;
    bool json, twice, quiet, list_faults;
    const char *mutant;
    const char *replay;
    char run_options[OPTIONS_BYTES]; /* The given options that decide what a seed does. */
};

struct totals {
    uint64_t seeds, failed, twice, first_failed;
    struct sim_result sum; /* its counters only */
};

/* These variables are process-wide, because a signal handler has no other way to reach them. */
static char replay_line[OPTIONS_BYTES + 256];
static struct sigaction previous_actions[NSIG];

/* Prints the replay line, and leaves the signal to its previous action, which is the default or a sanitizer's handler. */
static void on_crash(int signum, siginfo_t *info, void *context)
{
    (void)context;
    ssize_t n = write(STDERR_FILENO, replay_line, strlen(replay_line));
    (void)n;
    sigaction(signum, &previous_actions[signum], NULL);
    /* A faulting instruction runs again after the return, so a sanitizer sees the original address and stack. A signal
     * that a process sent does not repeat by itself. */
    if (info->si_code <= 0) {
        raise(signum);
    }
}

static void catch_crashes(void)
{
#ifdef __SANITIZE_THREAD__
    static const int signals[] = {SIGABRT}; /* ThreadSanitizer hides its handlers from sigaction, so they cannot be restored. */
#else
    static const int signals[] = {SIGABRT, SIGSEGV, SIGBUS, SIGFPE};
#endif
    /* After a stack overflow, the handler needs a stack of its own. A sanitizer may have set one already. */
    static char handler_stack[64 * 1024];
    stack_t current;
    if (sigaltstack(NULL, &current) == 0 && (current.ss_flags & SS_DISABLE)) {
        sigaltstack(&(stack_t){.ss_sp = handler_stack, .ss_size = sizeof handler_stack}, NULL);
    }
    struct sigaction action = {.sa_sigaction = on_crash, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    sigemptyset(&action.sa_mask);
    for (size_t i = 0; i < sizeof signals / sizeof signals[0]; i++) {
        sigaction(signals[i], &action, &previous_actions[signals[i]]);
    }
}

/* Keeps an option for the replay line, unless it only selects seeds or changes the output. `value` may be NULL. */
static void keep_option(struct command *c, const char *name, const char *value)
{
    static const char *const omitted[] = {"--seed",  "--seeds", "--minutes", "--replay", "--jobs",
                                          "--quiet", "--trace", "--summary", "--verbose"};
    for (size_t i = 0; i < sizeof omitted / sizeof omitted[0]; i++) {
        if (strcmp(name, omitted[i]) == 0) {
            return;
        }
    }
    size_t used = strlen(c->run_options);
    snprintf(c->run_options + used, sizeof c->run_options - used, " %s%s%s", name, value ? " " : "", value ? value : "");
}

static void print_usage(FILE *f)
{
    fputs("usage: synaxis sim [--seed N | --seeds A..B | --minutes M | --replay FILE] [--types] [--lite] [--ample] [--work locks|queues|both|cache|all|transactions|streams|keyspace|collections|replies] [--consensus raft|pbft] [--nodes N] [--groups N]\n"
          "                   [--clients N] [--seconds S] [--jobs N] [--off fault,...] [--on fault,...] [--only fault,...]\n"
          "                   [--operators act,...] [--keyspace single|sharded] [--spread] [--scenario NAME]\n"
          "                   [--diverge leader|follower] [--partitions N] [--costs] [--recovery] [--gateways [--copies]] [--old-data FOLDER]\n"
          "                   [--unwell any|slow-cpu|full-disk|slow-disk|lossy-link|one-way-link|crash-loop|wrong-clock|former-disk|lies]\n"
          "                   [--twice] [--canary NAME] [--mutant NAME] [--trace] [--verbose] [--quiet] [--summary json] [--list-faults]\n",
          f);
}

static int usage(const char *why)
{
    fprintf(stderr, "synaxis sim: %s\n", why);
    print_usage(stderr);
    return 2;
}

static bool fault_bits(const char *list, uint64_t *bits)
{
    char text[1024];
    snprintf(text, sizeof text, "%s", list);
    for (char *save = NULL, *w = strtok_r(text, ",", &save); w != NULL; w = strtok_r(NULL, ",", &save)) {
        bool known = strcmp(w, "all") == 0;
        *bits |= known ? ~(uint64_t)0 : 0;
        for (uint32_t f = 0; f < FAULT_COUNT; f++) {
            if (strcmp(w, fault_name((enum sim_fault)f)) == 0) {
                *bits |= (uint64_t)1 << f;
                known = true;
            }
        }
        if (!known) {
            return false;
        }
    }
    return true;
}

/* Beside the named ones none happens. */
static bool act_bits(const char *list, uint32_t *bits)
{
    char text[1024];
    snprintf(text, sizeof text, "%s", list);
    for (char *save = NULL, *w = strtok_r(text, ",", &save); w != NULL; w = strtok_r(NULL, ",", &save)) {
        bool known = strcmp(w, "none") == 0;
        for (uint32_t a = 0; a < SIM_ACT_COUNT; a++) {
            if (strcmp(w, act_name((enum sim_act)a)) == 0) {
                *bits |= (uint32_t)1 << a;
                known = true;
            }
        }
        if (!known) {
            return false;
        }
    }
    return true;
}

static bool take_flag(struct command *c, const char *a)
{
    bool *flags[] = {&c->o.costs, &c->o.types, &c->o.spread, &c->o.lite, &c->o.recovery, &c->o.gateways, &c->o.copies, &c->o.ample, &c->o.trace, &c->o.verbose, &c->twice, &c->quiet, &c->list_faults};
    const char *names[] = {"--costs", "--types", "--spread", "--lite", "--recovery", "--gateways", "--copies", "--ample", "--trace", "--verbose", "--twice", "--quiet", "--list-faults"};
    for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++) {
        if (strcmp(a, names[i]) == 0) {
            *flags[i] = true;
            return true;
        }
    }
    return false;
}

static const char *take_scenario(struct command *c, const char *v)
{
    c->o.work = SIM_WORK_REPLIES;
    c->o.scenario = sim_scenario_named(v);
    return c->o.scenario != NULL ? NULL : "--scenario names no such scenario: see docs/internals/simulator.md";
}

static const char *take_work(struct command *c, const char *v)
{
    static const char *const names[] = {[SIM_WORK_LOCKS] = "locks", [SIM_WORK_QUEUES] = "queues", [SIM_WORK_BOTH] = "both", [SIM_WORK_CACHE] = "cache",
                                        [SIM_WORK_ALL] = "all", [SIM_WORK_TRANSACTIONS] = "transactions", [SIM_WORK_STREAMS] = "streams",
                                        [SIM_WORK_KEYSPACE] = "keyspace", [SIM_WORK_COLLECTIONS] = "collections", [SIM_WORK_REPLIES] = "replies"};
    for (uint32_t w = SIM_WORK_LOCKS; w <= SIM_WORK_REPLIES; w++) {
        if (strcmp(v, names[w]) == 0) {
            c->o.work = w;
            return NULL;
        }
    }
    return "--work takes locks, queues, both, cache, all, transactions, streams, keyspace, collections or replies";
}

static const char *take_seeds(struct command *c, const char *v)
{
    unsigned long long from, to;
    if (sscanf(v, "%llu..%llu", &from, &to) != 2 || to < from) {
        return "--seeds takes A..B";
    }
    c->from = from;
    c->to = to;
    return NULL;
}

static const char *take_value(struct command *c, const char *a, const char *v)
{
    uint64_t bits = 0;
    if (strcmp(a, "--seed") == 0) {
        c->from = c->to = strtoull(v, NULL, 0);
    } else if (strcmp(a, "--seeds") == 0) {
        return take_seeds(c, v);
    } else if (strcmp(a, "--minutes") == 0) {
        c->minutes = strtod(v, NULL);
    } else if (strcmp(a, "--nodes") == 0) {
        c->o.nodes = (uint32_t)strtoul(v, NULL, 10);
        return c->o.nodes <= SIM_NODES_MAX ? NULL : "--nodes takes up to 64"; /* 0: drawn, as a line that replays a seed says it */
    } else if (strcmp(a, "--groups") == 0) {
        c->o.groups = (uint32_t)strtoul(v, NULL, 10);
        return c->o.groups <= SIM_GROUPS_MAX ? NULL : "--groups takes up to 256";
    } else if (strcmp(a, "--clients") == 0) {
        c->o.clients = (uint32_t)strtoul(v, NULL, 10);
        return c->o.clients <= 32 ? NULL : "--clients takes up to 32";
    } else if (strcmp(a, "--partitions") == 0) {
        c->o.partitions = (uint32_t)strtoul(v, NULL, 10);
        return c->o.partitions <= SIM_PARTITIONS_MAX ? NULL : "--partitions takes up to 100000";
    } else if (strcmp(a, "--old-data") == 0) {
        c->o.old_data = v;
    } else if (strcmp(a, "--work") == 0) {
        return take_work(c, v);
    } else if (strcmp(a, "--scenario") == 0) {
        return take_scenario(c, v);
    } else if (strcmp(a, "--consensus") == 0) {
        c->o.protocol = consensus_protocol(v);
        return c->o.protocol != NULL ? NULL : "--consensus takes raft or pbft";
    } else if (strcmp(a, "--keyspace") == 0) {
        c->o.keyspace = strcmp(v, "single") == 0 ? SIM_KEYSPACE_SINGLE : SIM_KEYSPACE_SHARDED;
        return c->o.keyspace == SIM_KEYSPACE_SINGLE || strcmp(v, "sharded") == 0 ? NULL : "--keyspace takes single or sharded";
    } else if (strcmp(a, "--seconds") == 0) {
        c->o.seconds = (uint32_t)strtoul(v, NULL, 10);
    } else if (strcmp(a, "--jobs") == 0) {
        c->jobs = (uint32_t)strtoul(v, NULL, 10);
        return c->jobs >= 1 && c->jobs <= JOBS_MAX ? NULL : "--jobs takes 1 to 16";
    } else if (strcmp(a, "--off") == 0) {
        return fault_bits(v, &c->o.faults_off) ? NULL : "--off names no such fault";
    } else if (strcmp(a, "--on") == 0) {
        return fault_bits(v, &c->o.faults_on) ? NULL : "--on names no such fault";
    } else if (strcmp(a, "--only") == 0) {
        bool ok = fault_bits(v, &bits);
        c->o.faults_on |= bits;
        c->only_faults |= bits;
        c->only_given = true;
        return ok ? NULL : "--only names no such fault";
    } else if (strcmp(a, "--operators") == 0) {
        c->o.acts_given = true;
        return act_bits(v, &c->o.acts) ? NULL : "--operators names no such act: see --list-faults";
    } else if (strcmp(a, "--canary") == 0) {
        c->o.canary = strcmp(v, "sync-lie") == 0 ? CANARY_SYNC_LIE : CANARY_NONE;
        return c->o.canary != CANARY_NONE ? NULL : "--canary takes sync-lie";
    } else if (strcmp(a, "--diverge") == 0) {
        c->o.diverge = strcmp(v, "leader") == 0 ? DIVERGE_LEADER : strcmp(v, "follower") == 0 ? DIVERGE_FOLLOWER : DIVERGE_NOBODY;
        return c->o.diverge != DIVERGE_NOBODY ? NULL : "--diverge takes leader or follower";
    } else if (strcmp(a, "--unwell") == 0) {
        c->o.unwell = sim_unwell_named(v);
        return c->o.unwell != UNWELL_NONE ? NULL : "--unwell names no such fault";
    } else if (strcmp(a, "--mutant") == 0) {
        c->mutant = v;
    } else if (strcmp(a, "--replay") == 0) {
        c->replay = v;
    } else if (strcmp(a, "--summary") == 0) {
        c->json = strcmp(v, "json") == 0;
        return c->json ? NULL : "--summary takes json";
    } else {
        return "unknown option";
    }
    return NULL;
}

static const char *canonical_option(const char *name)
{
    return strcmp(name, "--seed") == 0 ? "--seeds" : name;
}

/* Warns if the option at argv[at] replaces the value of an earlier one. Lists of faults and operators accumulate. */
static void warn_of_repeat(char **argv, int at)
{
    const char *name = canonical_option(argv[at]);
    bool accumulates = strcmp(name, "--on") == 0 || strcmp(name, "--off") == 0 || strcmp(name, "--only") == 0 || strcmp(name, "--operators") == 0;
    for (int i = 1; i < at && !accumulates; i++) {
        if (strcmp(canonical_option(argv[i]), name) == 0 && strcmp(argv[i + 1], argv[at + 1]) != 0) {
            fprintf(stderr, "synaxis: %s is given more than once: only the last value is used\n", argv[at]);
            return;
        }
    }
}

static const char *parse(struct command *c, int argc, char **argv)
{
    for (int i = 1; i < argc; i++) {
        if (take_flag(c, argv[i])) {
            keep_option(c, argv[i], NULL);
            continue;
        }
        if (i + 1 >= argc) {
            return "unknown option, or one without its value";
        }
        const char *why = take_value(c, argv[i], argv[i + 1]);
        if (why != NULL) {
            return why;
        }
        warn_of_repeat(argv, i);
        keep_option(c, argv[i], argv[i + 1]);
        i++;
    }
    c->o.faults_off |= c->only_given ? ~c->only_faults : 0;
    const char *conflict = replies_complete_options(&c->o);
    if (conflict != NULL) {
        return conflict;
    }
    if (consensus_is_bft(c->o.protocol) && (c->o.nodes > SIM_SMALL_NODES_MAX || c->o.costs)) {
        return "--consensus pbft has one group on up to 9 nodes, and no --costs";
    }
    if (c->o.unwell == UNWELL_LIES && !consensus_is_bft(c->o.protocol)) {
        return "--unwell lies needs --consensus pbft";
    }
    bool too_few = c->o.nodes != 0 && c->o.nodes < (consensus_is_bft(c->o.protocol) ? 4 : 3);
    if (c->o.unwell != UNWELL_NONE && (too_few || c->o.costs || c->o.types || c->o.acts != 0 || c->o.diverge != DIVERGE_NOBODY || c->o.work > SIM_WORK_ALL)) {
        return "--unwell needs a cluster that can lose a node, a workload of locks, queues or the cache, and none of --costs, --types, --operators and --diverge";
    }
    if (c->o.gateways && (consensus_is_bft(c->o.protocol) || c->o.nodes > SIM_SMALL_NODES_MAX || c->o.costs)) {
        return "--gateways needs Raft on up to 9 nodes, and no --costs";
    }
    if (c->o.copies && !replies_are_staged(&c->o) && (!c->o.gateways || c->o.work != SIM_WORK_CACHE)) {
        return "--copies needs --gateways and --work cache";
    }
    bool shapes_cluster = c->o.nodes != 0 || c->o.groups != 0 || c->o.types || c->o.gateways || c->o.acts != 0;
    if (c->o.old_data != NULL && (shapes_cluster || c->o.unwell != UNWELL_NONE || c->o.diverge != DIVERGE_NOBODY || c->o.work == SIM_WORK_REPLIES)) {
        return "--old-data takes none of --nodes, --groups, --types, --gateways, --operators, --unwell, --diverge and --work replies";
    }
    if (c->o.recovery && (c->o.costs || c->o.unwell != UNWELL_NONE || c->o.diverge != DIVERGE_NOBODY)) {
        return "--recovery takes none of --costs, --unwell and --diverge";
    }
    if (c->o.costs && (c->o.nodes == 0 || c->o.types || c->o.diverge != DIVERGE_NOBODY)) {
        return "--costs needs --nodes, and takes neither --types nor --diverge";
    }
    if (c->o.costs && c->o.partitions < 2 * c->o.nodes) {
        return "--costs needs --partitions of at least twice the nodes: each node has two topics";
    }
    if (c->o.costs && c->o.partitions > 2 * c->o.nodes * LIMIT_PARTITIONS) {
        return "--costs takes up to 2048 partitions for each node: each node has two topics";
    }
    return NULL;
}

static void add_counters(struct sim_result *sum, const struct sim_result *r)
{
    for (uint32_t f = 0; f < FAULT_COUNT; f++) {
        sum->fired[f] += r->fired[f];
    }
    for (uint32_t a = 0; a < SIM_ACT_COUNT; a++) {
        sum->acts[a] += r->acts[a];
    }
    for (uint32_t b = 0; b < BOUND_COUNT; b++) {
        sum->reached[b] += r->reached[b];
    }
    for (uint32_t i = 0; i < LOAD_COUNT; i++) {
        sum->costs[i].ops += r->costs[i].ops;
        sum->costs[i].messages += r->costs[i].messages;
        sum->costs[i].frames += r->costs[i].frames;
        sum->costs[i].bytes += r->costs[i].bytes;
        sum->costs[i].flushes += r->costs[i].flushes;
    }
    const uint64_t *from = &r->events;
    uint64_t *to = &sum->events;
    for (size_t i = 0; i < (size_t)(&r->answers_uncertain - &r->events) + 1; i++) {
        to[i] += from[i];
    }
}

static void report_failure(const struct command *c, const struct sim_options *o, const struct sim_result *r)
{
    struct sim_options again = *o;
    struct sim_result t;
    again.trace = true;
    sim_run(&again, &t);
    size_t skip = t.trace.len > TRACE_TAIL_BYTES && !o->trace ? t.trace.len - TRACE_TAIL_BYTES : 0;
    printf("SEED %llu FAILED: %s\n", (unsigned long long)o->seed, r->reason);
    if (!c->quiet && !o->verbose) {
        fwrite(t.trace.ptr + skip, 1, t.trace.len - skip, stdout);
    }
    if (t.trace_hash != r->trace_hash) {
        printf("NOT DETERMINISTIC: the second run has another trace\n");
    }
    fputs(replay_line, stdout);
    fflush(stdout);
    buf_fini(&t.trace);
}

static void run_seed(const struct command *c, uint64_t seed, struct totals *t)
{
    struct sim_options o = c->o;
    struct sim_result r;
    o.seed = seed;
    snprintf(replay_line, sizeof replay_line, "replay: synaxis sim --seed %llu%s --trace   (commit %s)\n",
             (unsigned long long)seed, c->run_options, sim_commit);
    watchdog_start();
    sim_run(&o, &r);
    t->seeds++;
    add_counters(&t->sum, &r);
    if (!r.failed && (c->twice || seed % 100 == 37)) { /* one in a hundred is run twice: the same seed is the same run */
        struct sim_result again;
        sim_run(&o, &again);
        t->twice++;
        if (again.trace_hash != r.trace_hash) {
            r.failed = true;
            snprintf(r.reason, sizeof r.reason, "determinism: two runs of one seed differ");
        }
        buf_fini(&again.trace);
    }
    if (r.failed) {
        t->first_failed = t->failed++ == 0 ? seed : t->first_failed;
        report_failure(c, &o, &r);
    }
    buf_fini(&r.trace);
}

static double seconds_now(void)
{
    struct timespec ts;
    clock_gettime(CLOCK_MONOTONIC, &ts);
    return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

/* Runs every jobs-th seed, starting at `*seed`, which always holds the seed that is running. */
static void run_share(const struct command *c, uint64_t *seed, double began, struct totals *t)
{
    uint64_t failures_max = c->mutant != NULL || c->o.canary != CANARY_NONE ? 1 : 10;
    double end = began + c->minutes * 60;
    for (; t->failed < failures_max && (c->minutes > 0 ? seconds_now() < end : *seed <= c->to); *seed += c->jobs) {
        run_seed(c, *seed, t);
    }
}

static void run_file(const struct command *c, struct totals *t)
{
    FILE *f = fopen(c->replay, "r");
    char line[512];
    if (f == NULL) {
        fprintf(stderr, "synaxis sim: cannot read %s\n", c->replay);
        t->failed++;
        return;
    }
    while (fgets(line, sizeof line, f) != NULL) { /* "SEED [options]", # begins a comment */
        char *argv[32], *save = NULL;
        int argc = 0;
        argv[argc++] = line;
        char *seed = strtok_r(line, " \t\n", &save);
        if (seed == NULL || seed[0] == '#') {
            continue;
        }
        for (char *w; argc < 31 && (w = strtok_r(NULL, " \t\n", &save)) != NULL && w[0] != '#';) {
            argv[argc++] = w;
        }
        struct command one = *c;
        if (parse(&one, argc, argv) != NULL) {
            fprintf(stderr, "synaxis sim: %s: bad options at seed %s\n", c->replay, seed);
            t->failed++;
            continue;
        }
        run_seed(&one, strtoull(seed, NULL, 0), t);
    }
    fclose(f);
}

static void add_totals(struct totals *sum, const struct totals *t)
{
    sum->first_failed = sum->failed == 0 && t->failed > 0 ? t->first_failed : sum->first_failed;
    sum->seeds += t->seeds;
    sum->failed += t->failed;
    sum->twice += t->twice;
    add_counters(&sum->sum, &t->sum);
}

/* The progress of one process, in memory that it shares with its parent. */
struct job {
    pid_t pid;
    uint64_t seed;
    struct totals totals;
};

static bool start_job(const struct command *c, struct job *job, double began)
{
    fflush(NULL);
    pid_t pid = fork();
    if (pid == 0) {
        run_share(c, &job->seed, began, &job->totals);
        fflush(NULL);
        _exit(0);
    }
    if (pid < 0) {
        perror("synaxis sim");
    }
    job->pid = pid;
    return pid > 0;
}

/* Runs the seeds in several processes. If one dies, its seed counts as failed, and a new process runs the rest. */
static bool run_jobs(const struct command *c, double began, struct totals *sum)
{
    size_t bytes = c->jobs * sizeof(struct job);
    struct job *jobs = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (jobs == MAP_FAILED) {
        perror("synaxis sim");
        return false;
    }
    bool good = true;
    for (uint32_t i = 0; i < c->jobs; i++) {
        jobs[i].seed = c->from + i;
        good = start_job(c, &jobs[i], began) && good;
    }
    int status = 0;
    for (pid_t pid; (pid = wait(&status)) > 0;) {
        for (struct job *job = jobs; job < jobs + c->jobs; job++) {
            if (job->pid == pid && status != 0) {
                add_totals(&job->totals, &(struct totals){.seeds = 1, .failed = 1, .first_failed = job->seed});
                printf("the process that ran seed %llu died\n", (unsigned long long)job->seed);
                job->seed += c->jobs;
                good = start_job(c, job, began) && good;
            }
        }
    }
    for (uint32_t i = 0; i < c->jobs; i++) {
        add_totals(sum, &jobs[i].totals);
    }
    munmap(jobs, bytes);
    return good;
}

/* A kind that never fired in a long run is a hole in the test, not good luck. */
static uint32_t silent_faults(const struct command *c, const struct totals *t, bool print)
{
    uint32_t n = 0;
    uint64_t left_out = sim_faults_off(&c->o);
    for (uint32_t f = 0; f < FAULT_COUNT; f++) {
        bool off = left_out >> f & 1;
        if (!off && t->sum.fired[f] == 0) {
            n++;
            if (print) {
                printf("never fired: %s\n", fault_name((enum sim_fault)f));
            }
        }
    }
    return n;
}

static void print_text(const struct command *c, const struct totals *t, double took)
{
    const struct sim_result *s = &t->sum;
    double hours = (double)s->virtual_ms / 3.6e6;
    printf("%llu seeds, %llu failed, %llu run twice; %.2f simulated hours in %.1f s (%.0f seeds/min, %.0f x real time)\n",
           (unsigned long long)t->seeds, (unsigned long long)t->failed, (unsigned long long)t->twice, hours, took,
           (double)t->seeds / took * 60, hours * 3600 / took);
    if (c->o.costs) {
        sim_print_costs(s->costs, false);
        return;
    }
    printf("events %llu, steps %llu, frames %llu, entries %llu, requests %llu (ok %llu, refused %llu, uncertain %llu), grants %llu\n",
           (unsigned long long)s->events, (unsigned long long)s->steps, (unsigned long long)s->frames, (unsigned long long)s->entries,
           (unsigned long long)s->ops, (unsigned long long)s->answers_ok, (unsigned long long)s->answers_error,
           (unsigned long long)s->answers_uncertain, (unsigned long long)s->grants);
    printf("starts %llu, elections %llu, snapshots %llu, installs %llu, entries read back %llu; history operations %llu, unknown verdicts %llu\n",
           (unsigned long long)s->restarts, (unsigned long long)s->elections, (unsigned long long)s->snapshots,
           (unsigned long long)s->installs, (unsigned long long)s->read_back, (unsigned long long)s->checked_ops, (unsigned long long)s->unknown);
    printf("published %llu, delivered %llu, of which again %llu, acknowledged %llu, dead %llu, damaged %llu\n", (unsigned long long)s->publishes,
           (unsigned long long)s->deliveries, (unsigned long long)s->redelivered, (unsigned long long)s->acks, (unsigned long long)s->dead,
           (unsigned long long)s->holes);
    printf("episodes %llu, of which abandoned %llu; their replies %llu\n", (unsigned long long)s->episodes,
           (unsigned long long)s->episodes_abandoned, (unsigned long long)s->episode_replies);
    printf("replies of gateways %llu; hits in their copies %llu\n", (unsigned long long)s->gateway_replies, (unsigned long long)s->gateway_hits);
    printf("sessions ended %llu, of which by time %llu; operations that a lying node forged %llu\n", (unsigned long long)s->sessions,
           (unsigned long long)s->sessions_by_time, (unsigned long long)s->forged);
    printf("units of the command engine %llu, of which deferred %llu; writes without an entry %llu; rolling upgrades under faults %llu\n", (unsigned long long)s->units,
           (unsigned long long)s->deferred, (unsigned long long)s->unlogged, (unsigned long long)s->upgrades);
    printf("restores with a tree of several leaves %llu; blocking pops %llu (returned %llu, expired %llu, delivered twice %llu); messages received %llu; keys evicted %llu\n",
           (unsigned long long)s->tree_restores, (unsigned long long)s->pops, (unsigned long long)s->pops_returned,
           (unsigned long long)s->pops_expired, (unsigned long long)s->pops_repeated, (unsigned long long)s->messages, (unsigned long long)s->evicted);
    printf("dirty lines of the cache that were given up %llu, at a stop %llu; histories of keys undecided %llu\n", (unsigned long long)s->lost_lines,
           (unsigned long long)s->lost_at_stop, (unsigned long long)s->undecided);
    printf("faults:");
    for (uint32_t f = 0; f < FAULT_COUNT; f++) {
        printf(" %s %llu", fault_name((enum sim_fault)f), (unsigned long long)s->fired[f]);
    }
    printf("\noperators:");
    for (uint32_t a = 0; a < SIM_ACT_COUNT; a++) {
        printf(" %s %llu", act_name((enum sim_act)a), (unsigned long long)s->acts[a]);
    }
    printf("\nlimits reached:");
    for (uint32_t b = 0; b < BOUND_COUNT; b++) {
        printf(" %s %llu", bound_name((enum bound)b), (unsigned long long)s->reached[b]);
    }
    printf("\n");
    if (t->seeds >= ENOUGH_SEEDS) {
        silent_faults(c, t, true);
    }
}

static void print_json(const struct command *c, const struct totals *t, double took)
{
    const struct sim_result *s = &t->sum;
    printf("{\"commit\":\"%s\",\"seeds\":%llu,\"failed\":%llu,\"seconds\":%.1f,\"virtual_ms\":%llu,\"events\":%llu,\"steps\":%llu,"
           "\"entries\":%llu,\"requests\":%llu,\"grants\":%llu,\"unknown\":%llu,\"faults\":{",
           sim_commit, (unsigned long long)t->seeds, (unsigned long long)t->failed, took, (unsigned long long)s->virtual_ms,
           (unsigned long long)s->events, (unsigned long long)s->steps, (unsigned long long)s->entries, (unsigned long long)s->ops,
           (unsigned long long)s->grants, (unsigned long long)s->unknown);
    for (uint32_t f = 0; f < FAULT_COUNT; f++) {
        printf("%s\"%s\":%llu", f ? "," : "", fault_name((enum sim_fault)f), (unsigned long long)s->fired[f]);
    }
    printf("}");
    if (c->o.costs) {
        sim_print_costs(s->costs, true);
    }
    printf("}\n");
}

static bool select_mutant(const char *name)
{
#ifdef SYN_MUTANTS
    mutant_select(name);
    return true;
#else
    (void)name;
    return false;
#endif
}

static int list_faults(void)
{
    for (uint32_t f = 0; f < FAULT_COUNT; f++) {
        printf("%-18s %s\n", fault_name((enum sim_fault)f), fault_what((enum sim_fault)f));
    }
    printf("\noperators:\n");
    for (uint32_t a = 0; a < SIM_ACT_COUNT; a++) {
        printf("%-18s %s%s\n", act_name((enum sim_act)a), act_what((enum sim_act)a), act_is_drawn((enum sim_act)a) ? "" : " (only with --operators)");
    }
    return 0;
}

int sim_main(int argc, char **argv)
{
    struct command c = {.from = 1, .to = 100, .jobs = 1};
    struct totals t = {0};
    if (argc > 1 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0)) {
        print_usage(stdout);
        return 0;
    }
    const char *why = parse(&c, argc, argv);
    if (why != NULL) {
        return usage(why);
    }
    if (c.list_faults) {
        return list_faults();
    }
    if (c.mutant != NULL && !select_mutant(c.mutant)) {
        return usage("--mutant needs a build with -Dmutants=true");
    }
    catch_crashes();
    double began = seconds_now();
    bool good = true;
    if (c.replay != NULL) {
        run_file(&c, &t);
    } else if (c.jobs > 1) {
        good = run_jobs(&c, began, &t);
    } else {
        uint64_t seed = c.from;
        run_share(&c, &seed, began, &t);
    }
    double took = seconds_now() - began;
    if (c.json) {
        print_json(&c, &t, took);
    } else {
        print_text(&c, &t, took);
    }
    bool silent = t.seeds >= ENOUGH_SEEDS && c.o.faults_on == 0 && silent_faults(&c, &t, false) > 0;
    return good && t.failed == 0 && !silent ? 0 : 1;
}
