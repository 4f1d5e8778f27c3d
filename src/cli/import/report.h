/* Everything that `synaxis import` prints: progress and errors on standard error, keys and the summary on standard
 * output. */
#ifndef SYN_CLI_IMPORT_REPORT_H
#define SYN_CLI_IMPORT_REPORT_H

#include "cli/cli_args.h"
#include "utils/slice.h"

/* What can be reported about a key. A key that is copied and then verified is counted once for each. */
enum import_outcome {
    OUTCOME_COPIED,
    OUTCOME_REPLACED,
    OUTCOME_UNCHANGED,
    OUTCOME_DELETED,
    OUTCOME_ONLY_IN_TARGET,
    OUTCOME_HYPERLOGLOG,
    OUTCOME_FAILED,
    OUTCOME_VERIFIED,
    OUTCOME_DIFFERS,
    OUTCOME_LEFT_OUT,  /* data that is not a key, such as a lock or a function */
    OUTCOME_TOLERATED, /* --check has found only differences that a Redis replica has too */
    OUTCOME_COLLISION, /* the target has another value under the name, and keeps it */
    OUTCOME_COUNT,
};

struct import_report {
    struct cli *cli;
    bool exports; /* the command is `synaxis export` */
    bool exports_to_server;
    bool from_backup; /* the source is a backup or an archive, and the target may be in use */
    bool replays;     /* commands are applied, from --follow or an append-only file */
    uint64_t counts[OUTCOME_COUNT];
    uint64_t denied; /* keys that were not copied because of NOPERM */
    uint64_t writes; /* of the source's clients, which have been replayed */
    /* The exit code of the error that has ended the import, or CLI_OK while it may continue. */
    int stop_code;
    /* The pass that is running. `total` is 0 if it is not known. */
    const char *activity;
    uint32_t database;
    uint64_t done, total, bytes;
    uint64_t began_ms, shown_ms;
    bool line_open; /* a terminal shows an unfinished progress line */
};

/* Returns "import" or "export". */
static inline const char *import_verb(const struct import_report *r)
{
    return r->cli->command->path;
}

static inline bool import_stopped(const struct import_report *r)
{
    return r->stop_code != 0;
}

/* Expands to the arguments of "%.*s" for the beginning of a name. */
#define SHOWN(name) (int)((name).len < 100 ? (name).len : 100), (name).len > 0 ? (const char *)(name).ptr : ""

/* Prints a line on standard error, with control characters escaped. */
void import_say(struct import_report *r, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Prints an error and ends the import with an exit code. Only the first call has an effect. Returns false. */
bool import_stop(struct import_report *r, int code, const char *format, ...) __attribute__((format(printf, 3, 4)));

/* Begins and ends a pass over the keys of the current database. `activity` is a word such as "copying". */
void import_pass_begin(struct import_report *r, const char *activity, uint64_t total);
void import_pass_end(struct import_report *r);
/* Shows the progress of the pass, unless it was shown recently. */
void import_show_progress(struct import_report *r);
/* Shows any other progress in the same way. */
void import_show_status(struct import_report *r, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Shows how far the target is behind the source, which is unknown unless `connected`. */
void import_show_lag(struct import_report *r, bool connected, uint64_t bytes, uint64_t lag_ms);

/* Counts a key of the current database, and names it if the outcome needs attention. `reason` may be empty. */
void import_report_key(struct import_report *r, enum import_outcome outcome, slice_t key, const char *reason);
/* Counts and describes data that is not copied. `key` is the key that it belongs to, or NULL. */
void import_report_left_out(struct import_report *r, const slice_t *key, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Stops the import if data has been reported as left out, unless --partial allows that or --check only compares. */
void import_check_left_out(struct import_report *r);
/* Prints the summary, and returns the command's exit code. */
int import_report_finish(struct import_report *r);

#endif
