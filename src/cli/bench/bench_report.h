/* What a benchmark found, for people and for programs. */
#ifndef SYN_CLI_BENCH_REPORT_H
#define SYN_CLI_BENCH_REPORT_H

#include "cli/bench/bench_load.h"

void bench_print_text(FILE *f, const struct bench_plan *plan, const struct bench_result *r);
void bench_print_json(FILE *f, const struct bench_plan *plan, const struct bench_result *r);

/* The throughput of a run, and the processor time for each of its `count` operations or messages. */
struct bench_figures {
    uint64_t count;
    double seconds, per_second, client_us, server_us;
};

struct bench_figures bench_figures_of(const struct bench_run *run, const struct bench_meters *m, uint64_t count);
void bench_print_text_cpu(FILE *f, const struct bench_run *run, const struct bench_figures *x, const char *unit);

/* Pieces that other reports use: what was refused, left out, or cut short by a kill; one line of percentiles; "NAME_us":{...}, and "errors":{...}, with the comma. */
void bench_print_text_tally(FILE *f, const struct bench_tally *t, const char *things, const char *answer);
void bench_print_text_line(FILE *f, const char *name, const struct hist *h);
void bench_print_json_hist(FILE *f, const char *name, const struct hist *h);
void bench_print_json_errors(FILE *f, const struct bench_errors *e);

#endif
