/* Implements `synaxis status --check`, a Nagios plugin. Whatever happens, it prints one line to stdout and exits with
 * 0 (OK), 1 (WARNING), 2 (CRITICAL) or 3 (UNKNOWN). */
#include "cli/cli.h"
#include "cli/cluster/survey.h"
#include "cli/cluster/verdict.h"
#include "cli/commands.h"

#include <inttypes.h>
#include <stdlib.h>

/* Prints the result and the first line of `text`. A '|' would begin the performance data, so it is replaced. */
static void print_result(struct cli *c, enum health health, slice_t text)
{
    static const char *const words[] = {[HEALTH_OK] = "OK",
                                        [HEALTH_DEGRADED] = "WARNING",
                                        [HEALTH_NOT_SERVING] = "CRITICAL",
                                        [HEALTH_UNKNOWN] = "UNKNOWN"};
    fprintf(c->out, "SYNAXIS %s - ", words[health]);
    for (size_t i = 0; i < text.len && text.ptr[i] != '\n'; i++) {
        fputc(text.ptr[i] == '|' ? '/' : text.ptr[i], c->out);
    }
}

static enum health print_view(struct cli *c, const struct view *view)
{
    struct buf summary = {0};
    enum health health = view_health(view, &summary);
    print_result(c, health, buf_slice(&summary));
    buf_fini(&summary);
    fprintf(c->out, " | nodes_up=%u;;;0;%u groups_led=%u;;;0;%u largest_lag=", view->n_up, view->n_members, view->n_led,
            view->n_groups);
    if (view->worst_lag == VIEW_UNKNOWN) {
        fputs("U\n", c->out);
    } else {
        fprintf(c->out, "%" PRIu64 "\n", view->worst_lag);
    }
    return health;
}

/* Prints the result if a node answers. Otherwise it explains the failure on c->err. */
static enum health check(struct cli *c)
{
    struct survey *s;
    if (c->opt.watch || c->opt.json || c->opt.can_stop != NULL) {
        fputs("--check cannot be combined with --watch, --json or --can-stop\n", c->err);
        return HEALTH_UNKNOWN;
    }
    if (survey_open(c, c->opt.timeout_ms, &s) != CLI_OK) {
        return HEALTH_UNKNOWN;
    }
    enum health health;
    if (survey_take_settled(s)) {
        health = print_view(c, &s->view);
    } else {
        /* A cluster that no client can reach is an outage. A refused login says nothing about the cluster. */
        health = survey_was_refused(s) ? HEALTH_UNKNOWN : HEALTH_NOT_SERVING;
        survey_failed(c, s);
    }
    survey_close(s);
    return health;
}

bool status_wants_check(int n, char *const *words)
{
    bool has_status = false, has_check = false;
    for (int i = 0; i < n; i++) {
        has_status |= strcmp(words[i], "status") == 0;
        has_check |= strcmp(words[i], "--check") == 0 || strncmp(words[i], "--check=", strlen("--check=")) == 0;
    }
    return has_status && has_check;
}

int status_check_failed(struct cli *c, const char *why)
{
    print_result(c, HEALTH_UNKNOWN, slice_str(why));
    fputc('\n', c->out);
    return HEALTH_UNKNOWN;
}

int status_check(struct cli *c)
{
    static const char *const prefixes[] = {"synaxis: ", "status: "};
    char *errors = NULL;
    size_t len = 0;
    struct cli captured = *c;
    captured.err = open_memstream(&errors, &len);
    if (captured.err == NULL) {
        return status_check_failed(c, "out of memory");
    }
    enum health health = check(&captured);
    fclose(captured.err);
    if (len > 0) {
        const char *text = errors;
        for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++) {
            text += strncmp(text, prefixes[i], strlen(prefixes[i])) == 0 ? strlen(prefixes[i]) : 0;
        }
        print_result(c, health, slice_str(text));
        fputc('\n', c->out);
    }
    free(errors);
    return (int)health;
}
