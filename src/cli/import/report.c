/* Prints the progress and the result of `synaxis import` (report.h). */
#include "cli/import/report.h"

#include "cli/cli.h"
#include "cli/cli_output.h"
#include "cli/resp_client.h"
#include "communication/resp.h"
#include "communication/resp_fields.h"

#include <inttypes.h>
#include <stdarg.h>
#include <unistd.h>

enum { TERMINAL_EVERY_MS = 200, PIPE_EVERY_MS = 5000, NAMED_KEYS_MAX = 100, NAMED_KEY_BYTES = 200, LINE_BYTES = 1024 };

static const struct {
    const char *field, *label;
    bool names_keys;
} OUTCOMES[OUTCOME_COUNT] = {
    [OUTCOME_COPIED] = {"copied", "copied", false},
    [OUTCOME_REPLACED] = {"replaced", "replaced", true},
    [OUTCOME_UNCHANGED] = {"unchanged", "unchanged", false},
    [OUTCOME_DELETED] = {"deleted", "deleted", true},
    [OUTCOME_ONLY_IN_TARGET] = {"only_in_target", "only in the target", true},
    [OUTCOME_HYPERLOGLOG] = {"hyperloglog", "HyperLogLog", false},
    [OUTCOME_FAILED] = {"not_copied", "not copied", true},
    [OUTCOME_VERIFIED] = {"verified", "verified", false},
    [OUTCOME_DIFFERS] = {"different", "different", true},
    [OUTCOME_LEFT_OUT] = {"left_out", "left out", true},
    [OUTCOME_TOLERATED] = {"tolerated", "tolerated", true},
    [OUTCOME_COLLISION] = {"collision", "collision", true},
};

static void clear_progress(struct import_report *r)
{
    if (r->line_open) {
        fputs("\r\033[K", r->cli->err);
        fflush(r->cli->err);
    }
    r->line_open = false;
}

__attribute__((format(printf, 2, 0))) static void say(struct import_report *r, const char *format, va_list args)
{
    char line[LINE_BYTES];
    vsnprintf(line, sizeof line, format, args);
    clear_progress(r);
    fflush(r->cli->out);
    fprintf(r->cli->err, "synaxis: %s: ", import_verb(r));
    output_text(r->cli->err, slice_str(line));
    fputc('\n', r->cli->err);
    fflush(r->cli->err);
}

void import_say(struct import_report *r, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    say(r, format, args);
    va_end(args);
}

bool import_stop(struct import_report *r, int code, const char *format, ...)
{
    if (!import_stopped(r)) {
        va_list args;
        va_start(args, format);
        say(r, format, args);
        va_end(args);
        r->stop_code = code;
    }
    return false;
}

static bool is_terminal(const struct import_report *r)
{
    return isatty(fileno(r->cli->err)) == 1;
}

static bool is_progress_due(const struct import_report *r)
{
    uint64_t elapsed_ms = now_ms() - r->shown_ms;
    return !r->cli->opt.quiet && elapsed_ms >= TERMINAL_EVERY_MS && (elapsed_ms >= PIPE_EVERY_MS || is_terminal(r));
}

static void end_progress(struct import_report *r, bool stays)
{
    fputs(stays ? "\n" : "", r->cli->err);
    fflush(r->cli->err);
    r->line_open = !stays;
    r->shown_ms = now_ms();
}

static void print_progress(struct import_report *r, bool stays)
{
    FILE *f = r->cli->err;
    clear_progress(r);
    fprintf(f, "db%" PRIu32 ": %s, %" PRIu64, r->database, r->activity, r->done);
    if (r->total > r->done) {
        fprintf(f, " of %" PRIu64, r->total);
    }
    fprintf(f, " keys, %.1f MB read", (double)r->bytes / 1e6);
    end_progress(r, stays);
}

void import_pass_begin(struct import_report *r, const char *activity, uint64_t total)
{
    r->activity = activity;
    r->total = total;
    r->done = r->bytes = 0;
    r->shown_ms = now_ms();
}

void import_pass_end(struct import_report *r)
{
    if (!r->cli->opt.quiet && r->done > 0) {
        print_progress(r, true);
    }
    r->activity = NULL;
}

void import_show_progress(struct import_report *r)
{
    if (r->activity != NULL && is_progress_due(r)) {
        print_progress(r, !is_terminal(r));
    }
}

void import_show_status(struct import_report *r, const char *format, ...)
{
    if (is_progress_due(r)) {
        va_list args;
        va_start(args, format);
        clear_progress(r);
        vfprintf(r->cli->err, format, args);
        va_end(args);
        end_progress(r, !is_terminal(r));
    }
}

void import_show_lag(struct import_report *r, bool connected, uint64_t bytes, uint64_t lag_ms)
{
    FILE *f = r->cli->out;
    if (r->cli->opt.json) {
        clear_progress(r);
        if (connected) {
            fprintf(f, "{\"lag_ms\":%" PRIu64 ",\"lag_bytes\":%" PRIu64 "}\n", lag_ms, bytes);
        } else {
            fputs("{\"lag_ms\":null,\"lag_bytes\":null}\n", f);
        }
        fflush(f);
    } else if (connected) {
        import_show_status(r, "following, lag %" PRIu64 " ms, %" PRIu64 " bytes", lag_ms, bytes);
    } else {
        import_show_status(r, "following, lag unknown: the source does not answer");
    }
}

static void print_key_json(struct import_report *r, enum import_outcome outcome, const slice_t *key, const char *reason)
{
    struct buf map = {0};
    resp_map(&map, 4);
    resp_field_str(&map, "outcome", OUTCOMES[outcome].field);
    resp_bulk_str(&map, "db");
    key != NULL ? resp_int(&map, r->database) : resp_null(&map);
    resp_bulk_str(&map, "key");
    key != NULL ? resp_bulk(&map, *key) : resp_null(&map);
    resp_field_str(&map, "reason", reason);
    output_json(r->cli->out, buf_slice(&map));
    buf_fini(&map);
}

void import_report_key(struct import_report *r, enum import_outcome outcome, slice_t key, const char *reason)
{
    FILE *f = r->cli->out;
    uint64_t count = ++r->counts[outcome];
    r->denied += outcome == OUTCOME_FAILED && strstr(reason, "NOPERM") != NULL;
    if (!OUTCOMES[outcome].names_keys || (!r->cli->opt.json && count > NAMED_KEYS_MAX + 1)) {
        return;
    }
    clear_progress(r);
    if (r->cli->opt.json) {
        print_key_json(r, outcome, &key, reason);
    } else if (count > NAMED_KEYS_MAX) {
        fprintf(f, "%s: further keys are only counted; --json lists them all\n", OUTCOMES[outcome].label);
    } else {
        bool cut = key.len > NAMED_KEY_BYTES;
        fprintf(f, "%s: db%" PRIu32 " \"", OUTCOMES[outcome].label, r->database);
        output_text(f, slice_of(key.ptr, cut ? NAMED_KEY_BYTES : key.len));
        fprintf(f, "\"%s%s", cut ? "..." : "", reason[0] != '\0' ? ": " : "");
        output_text(f, slice_str(reason));
        fputc('\n', f);
    }
    fflush(f);
}

void import_report_left_out(struct import_report *r, const slice_t *key, const char *format, ...)
{
    char line[LINE_BYTES];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    r->counts[OUTCOME_LEFT_OUT]++;
    import_say(r, "%s", line);
    if (r->cli->opt.json) {
        print_key_json(r, OUTCOME_LEFT_OUT, key, line);
        fflush(r->cli->out);
    }
}

void import_check_left_out(struct import_report *r)
{
    if (r->counts[OUTCOME_LEFT_OUT] > 0 && !r->cli->opt.partial && !r->cli->opt.check) {
        import_stop(r, CLI_FAILED, "the data named above would be missing; add --partial to go on without it");
    }
}

static void print_summary(struct import_report *r, bool ok)
{
    FILE *f = r->cli->out;
    double seconds = (double)(now_ms() - r->began_ms) / 1e3;
    if (r->cli->opt.json) {
        fprintf(f, "{\"ok\":%s,\"finished\":%s", ok ? "true" : "false", import_stopped(r) ? "false" : "true");
        for (int i = 0; i < OUTCOME_COUNT; i++) {
            fprintf(f, ",\"%s\":%" PRIu64, OUTCOMES[i].field, r->counts[i]);
        }
        if (r->replays) {
            fprintf(f, ",\"writes\":%" PRIu64, r->writes);
        }
        fprintf(f, ",\"seconds\":%.3f}\n", seconds);
        return;
    }
    fprintf(f, "%s after %.1f s", import_stopped(r) ? "stopped" : "finished", seconds);
    const char *separator = ":";
    for (int i = 0; i < OUTCOME_COUNT; i++) {
        if (r->counts[i] > 0 || i == (r->replays ? OUTCOME_COPIED : OUTCOME_VERIFIED)) {
            fprintf(f, "%s %" PRIu64 " %s", separator, r->counts[i], OUTCOMES[i].label);
            separator = ",";
        }
    }
    if (r->replays) {
        fprintf(f, ", %" PRIu64 " writes %s", r->writes, r->cli->opt.follow ? "followed" : "replayed");
    }
    fputc('\n', f);
}

int import_report_finish(struct import_report *r)
{
    const struct cli_options *o = &r->cli->opt;
    bool ok = !import_stopped(r) && r->counts[OUTCOME_FAILED] == 0 && r->counts[OUTCOME_DIFFERS] == 0 &&
              r->counts[OUTCOME_COLLISION] == 0;
    clear_progress(r);
    print_summary(r, ok);
    if (r->counts[OUTCOME_ONLY_IN_TARGET] > 0 && !o->quiet) {
        import_say(r, "the keys that exist only in the target were kept; --delete deletes them");
    }
    if (r->denied > 0) {
        import_say(
            r,
            "the user lacks the rights to some keys; grant them with ACL SETUSER, or select other keys with --match");
    }
    if (r->counts[OUTCOME_FAILED] > r->denied) {
        import_say(r,
                   "some keys cannot be copied; change or delete them in the source, or leave them out with --match");
    }
    if (r->counts[OUTCOME_COLLISION] > 0 && !r->from_backup) {
        import_say(r, "the colliding keys keep their present values; if the source's are the right ones, import again "
                      "with --replace");
    } else if (r->counts[OUTCOME_COLLISION] > 0) {
        import_say(r, "the colliding keys keep their present values; import into an empty database with --source-db "
                      "and --db to get the old ones too. --replace would destroy their newer data, such as jobs");
    }
    if (r->counts[OUTCOME_DIFFERS] > 0 && r->from_backup && !o->check) {
        import_say(r, "the different keys were written, but have been changed, deleted or evicted since");
    } else if (r->counts[OUTCOME_DIFFERS] > 0 && r->exports_to_server && !o->check) {
        import_say(r, "either writers were active, or the target evicted keys (see evicted_keys in its INFO); "
                      "stop the writers or raise its maxmemory, and export again with --delete or --replace");
    } else if (r->counts[OUTCOME_DIFFERS] > 0) {
        import_say(
            r, o->check ? "the target differs from the source"
               : r->exports
                   ? "writers were active, so the result is not a single point in time; stop them, and export again"
                   : "the target differs from the source; stop all writes to both, and import again with --replace");
    }
    return ok ? CLI_OK : import_stopped(r) ? r->stop_code : CLI_FAILED;
}
