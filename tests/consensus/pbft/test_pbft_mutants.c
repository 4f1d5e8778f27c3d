/* Checks that the PBFT tests detect each mutant, which is a deliberately planted bug. For each one, a child process
 * runs the transcripts in FOLDER, and further children run random seeds until one fails. Requires a build with
 * -Dmutants=true.
 *
 * Usage: test_pbft_mutants FOLDER [NAME...] */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../transcript.h"
#include "pbft_net.h"
#include "pbft_seed.h"

enum { SEEDS_PER_MUTANT = 200, SEEDS_AT_ONCE = 20 };

static const struct {
    const char *name;
    /* The bits of enum lie that expose the mutant soonest, or 0 to let the seeds choose. */
    uint32_t lies;
    const char *what;
} mutants[] = {
    {"PB2", LIE_EQUIVOCATE | LIE_TWO_FACED, "f+1 votes are a quorum"},
    {"PB3", 0, "VIEW-CHANGE shows no certificates"},
    {"PB4", 0, "the certificate of the lowest view is selected"},
    {"PB5", LIE_ROOT, "checkpoints count whatever their root"},
    {"PB6", LIE_REQUESTS | LIE_GARBAGE, "requests need no signature"},
    {"PB6b", 0, "a request is executed each time it is ordered"},
    {"PB11", LIE_EQUIVOCATE | LIE_TWO_FACED, "a restarted replica votes where it may have voted"},
    {"PB12", 0, "a view is given up before a quorum wants it"},
    {"A6", 0, "COMMIT leaves before the certificate is on disk"},
    {"A7", LIE_NEW_VIEW, "a NEW-VIEW needs no quorum"},
    {"N4", LIE_EQUIVOCATE | LIE_TWO_FACED, "a replica votes for each proposal"},
    {"N9", LIE_TWO_FACED, "one replica's word decides"},
    {"N10", LIE_SIGNATURES, "a quorum of unverified votes is a certificate"},
    {"N10b", LIE_SIGNATURES, "the votes of all replicas are reduced to a quorum without verification"},
    {"N10c", LIE_SIGNATURES, "a signature in a certificate is trusted because an unverified vote had it"},
    {"N10d", LIE_RUNS, "a relayed PRE-PREPARE is not verified"},
    {"N11", LIE_RUNS, "f votes vouch for the runs in a batch"},
    {"Q1", LIE_REQUESTS, "replicas wait for requests that can never be executed"},
    {"T1", 0, "log time goes on between two primaries"},
    {"T2", LIE_TIME, "any time is voted for"},
    {"B4", LIE_FORGE, "signatures in certificates are not checked"},
    {"B5b", 0, "a NEW-VIEW may mix old and new watermarks"},
    {"B6", LIE_STATE, "transferred parts are not compared with the root"},
    {"D6", LIE_STATUS, "a lost disk is measured by whatever others say"},
    {"S33", 0, "a new view begins at the replica's own watermark"},
    {"S34", 0, "what was dropped is not said again"},
    {"S35", LIE_FORGE, "VIEW-CHANGEs are not filtered"},
    {"S36", 0, "a restarted replica is in the view that it had only asked for"},
    {"S37", 0, "COMMITs count only in the replica's own view"},
    {"S40", LIE_GARBAGE, "the primary's signature is not compared with the batch"},
};

/* Runs tests in a child process with the mutant `name` enabled, and returns true if they pass. The tests are the
 * transcripts in `folder` or, if that is NULL, SEEDS_AT_ONCE seeds starting at `seed`. */
static bool passes(const char *name, const char *folder, uint64_t seed, uint32_t lies)
{
    fflush(stdout);
    pid_t pid = fork();
    if (pid == 0) {
        int null = open("/dev/null", O_WRONLY);
        dup2(null, STDERR_FILENO);
        dup2(null, STDOUT_FILENO);
        alarm(60);
#ifdef SYN_MUTANTS
        mutant_select(name);
#else
        (void)name;
#endif
        if (folder != NULL) {
            _exit(transcript_folder(folder, false) != 0);
        }
        struct pbft_totals t = {0};
        for (uint64_t i = 0; i < SEEDS_AT_ONCE; i++) {
            pbft_seed(seed + i, lies != 0 && i % 2 == 0 ? lies : UINT32_MAX, &t);
        }
        _exit(0);
    }
    int status = 0;
    waitpid(pid, &status, 0);
    return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

/* Returns the first seed of the first batch of seeds that fails, or 0 if all pass. */
static uint64_t seed_that_kills(const char *name, uint32_t lies, uint64_t seeds)
{
    for (uint64_t seed = 1; seed <= seeds; seed += SEEDS_AT_ONCE) {
        if (!passes(name, NULL, seed, lies)) {
            return seed;
        }
    }
    return 0;
}

static bool is_selected(int argc, char **argv, const char *name)
{
    for (int i = 2; i < argc; i++) {
        if (strcmp(argv[i], name) == 0) {
            return true;
        }
    }
    return argc <= 2;
}

int main(int argc, char **argv)
{
    int alive = 0;
    if (argc < 2) {
        fprintf(stderr, "usage: test_pbft_mutants FOLDER [NAME...]\n");
        return 2;
    }
    if (!passes("", argv[1], 0, 0) || seed_that_kills("", 0, 40) != 0) {
        fprintf(stderr, "the tests fail without any fault\n");
        return 1;
    }
    for (size_t i = 0; i < sizeof mutants / sizeof mutants[0]; i++) {
        if (!is_selected(argc, argv, mutants[i].name)) {
            continue;
        }
        bool script = !passes(mutants[i].name, argv[1], 0, 0);
        uint64_t seed = seed_that_kills(mutants[i].name, mutants[i].lies, script ? SEEDS_AT_ONCE : SEEDS_PER_MUTANT);
        bool killed = script || seed != 0;
        printf("%-5s %-8s %-10s %-6s %s\n", mutants[i].name, killed ? "killed" : "SURVIVED", script ? "transcript" : "",
               seed != 0 ? "seeds" : "", mutants[i].what);
        alive += !killed;
    }
    return alive > 0;
}
