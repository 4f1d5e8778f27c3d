/* Implements the warnings about ignored and repeated options, and about ambiguous durations (option_warnings.h). */
#include "cli/terminal/option_warnings.h"

#include "utils/settings/units.h"

#include <inttypes.h>
#include <string.h>

enum { MINUTE_MS = 60 * 1000, HOUR_MS = 60 * MINUTE_MS, DAY_MS = 24 * HOUR_MS };

static bool without_watch(const struct cli *c)
{
    return !c->opt.watch;
}

static bool with_can_stop(const struct cli *c)
{
    return c->opt.can_stop != NULL && !c->opt.check; /* With --check, the command refuses these options itself. */
}

static bool with_dot(const struct cli *c)
{
    return c->opt.dot;
}

static bool without_follow(const struct cli *c)
{
    return !c->opt.follow;
}

static bool without_tls(const struct cli *c)
{
    return !c->opt.tls;
}

static bool without_delete(const struct cli *c)
{
    return !c->opt.delete_extra;
}

static bool with_check(const struct cli *c)
{
    return c->opt.check;
}

static bool with_hold(const struct cli *c)
{
    return c->opt.hold > 0;
}

static bool with_name(const struct cli *c)
{
    return c->opt.name != NULL;
}

static bool measures_publish(const struct cli *c)
{
    return c->argc == 0 || strcmp(c->argv[0], "publish") == 0;
}

static bool measures_consume(const struct cli *c)
{
    return c->argc > 0 && strcmp(c->argv[0], "consume") == 0;
}

static bool measures_no_backlog(const struct cli *c)
{
    return !measures_consume(c);
}

#define CONNECTION "nodes user password db cacert tls-server-name cert cert-key timeout"

/* The options that a command accepts and ignores. The first row that matches gives the reason. */
static const struct ignored {
    const char *commands;                 /* separated by commas; the name of a group stands for all of its commands */
    const char *options;                  /* separated by spaces */
    bool (*applies)(const struct cli *c); /* NULL if the options are always ignored */
    const char *reason;
} IGNORED[] = {
    {"backup", "db", NULL, "a backup always contains all databases"},
    {"restore,promote,rescue,inspect", "db", NULL, "the command always covers all databases"},
    {"restore,rescue,inspect,completion,version,help", CONNECTION " tls", NULL, "the command connects to no node"},
    {"keygen", CONNECTION, NULL, "the command connects to no node"},
    {"init", "user password db tls cacert tls-server-name cert cert-key timeout", NULL,
     "the command connects to no node"},
    {"backup,restore,rescue,healthcheck,completion,help,lock run,queue work,promote,init", "json", NULL,
     "the command has no JSON output"},
    {"healthcheck", "nodes", NULL, "the command checks the node on this machine, or the one that --http names"},
    {"healthcheck", "user password db", NULL, "the readiness check needs no login"},
    {"user add", "db", NULL, "only --rules db=N confines the user to a database"},
    {"status,cluster,session,user,cache stats", "db", NULL, "the command concerns no particular database"},
    {"status,cluster status", "watch interval json", with_can_stop, "--can-stop answers once, with its exit code"},
    {"status,cluster status", "interval", without_watch, "it applies only to --watch"},
    {"lock graph", "json", with_dot, "--dot selects another format"},
    {"queue tail", "interval", without_follow, "it applies only to --follow"},
    {"keygen", "days", without_tls, "only the certificates of --tls expire"},
    {"import,export", "yes", with_check, "--check changes nothing"},
    {"import,export", "yes", without_delete, "it applies only to --delete"},
    {"bench lock", "seconds warmup", with_hold, "--hold runs until all locks are held"},
    {"bench queue", "partitions", with_name, "the topic in --name keeps its partitions"},
    {"bench queue", "connections pipeline batch rate", measures_consume, "consume fills the topic at full speed"},
    {"bench queue", "consumers count", measures_publish, "publish runs no consumers"},
    {"bench queue", "fill", measures_no_backlog, "it applies only to consume"},
};

/* The durations after which data is deleted. Without a unit they always get a warning. */
static const struct {
    const char *commands, *option, *what;
} DELETING[] = {
    {"queue", "max-age", "Messages are deleted, even unread ones,"},
    {"cache", "ttl", "The key is deleted"},
    {"backup", "retain", "The archive's history is deleted"},
};

/* Returns true if an item of the list is `name`, or the first word of `name`. */
static bool is_listed(const char *list, const char *separator, const char *name)
{
    for (size_t len; *list != '\0'; list += len + (list[len] != '\0')) {
        len = strcspn(list, separator);
        if (strncmp(list, name, len) == 0 && (name[len] == '\0' || name[len] == ' ')) {
            return true;
        }
    }
    return false;
}

/* Returns why the command ignores the option, or NULL. If `c` is NULL, only the rows without a condition count. */
static const char *reason_to_ignore(const struct cli_command *command, const struct cli_option *o, const struct cli *c)
{
    for (size_t i = 0; i < sizeof IGNORED / sizeof *IGNORED; i++) {
        const struct ignored *row = &IGNORED[i];
        if (is_listed(row->commands, ",", command->path) && is_listed(row->options, " ", o->name) &&
            (row->applies == NULL || (c != NULL && row->applies(c)))) {
            return row->reason;
        }
    }
    return NULL;
}

bool cli_uses(const struct cli_command *command, const struct cli_option *option)
{
    return cli_takes(command, option) && reason_to_ignore(command, option, NULL) == NULL;
}

/* Returns the start of a sentence about what the duration deletes, or NULL if it deletes nothing. */
static const char *what_is_deleted(const struct cli *c, const struct cli_option *o)
{
    for (size_t i = 0; i < sizeof DELETING / sizeof *DELETING; i++) {
        if (is_listed(DELETING[i].commands, ",", c->command->path) && strcmp(DELETING[i].option, o->name) == 0) {
            return DELETING[i].what;
        }
    }
    return NULL;
}

static bool warn_about_capital_m(const struct cli *c, const struct cli_option *o, const char *text)
{
    char warning[UNITS_WARNING_BYTES];
    bool found = units_has_capital_m(slice_str(text), warning);
    if (found) {
        fprintf(c->err, "synaxis: --%s %s\n", o->name, warning);
    }
    return found;
}

static void warn_about_short_retention(const struct cli *c, const char *text)
{
    fprintf(
        c->err,
        "synaxis: --retain %s is %.15g minutes, so the archive keeps less than an hour of history. There is no unit "
        "for months: six of them are 180d.\n",
        text, (double)c->opt.retain_ms / MINUTE_MS);
}

static void review_duration(struct cli *c, const struct cli_option *o, const char *text)
{
    uint64_t *ms = (uint64_t *)(void *)((char *)&c->opt + o->offset);
    const char *deleted = what_is_deleted(c, o);
    bool lacks_unit = *ms != 0 && text[strspn(text, "0123456789.")] == '\0', is_integer = strchr(text, '.') == NULL;
    if (lacks_unit && is_integer && (deleted != NULL || *ms < 1000 || units_is_round_in_seconds(*ms))) {
        fprintf(c->err, "synaxis: --%s %s is %s milliseconds; seconds are %ss\n", o->name, text, text, text);
    } else if (lacks_unit && deleted != NULL) {
        fprintf(c->err, "synaxis: --%s %s is %s seconds; days are %sd\n", o->name, text, text, text);
    } else if (!warn_about_capital_m(c, o, text)) {
        if (ms == &c->opt.retain_ms && *ms != 0 && *ms < HOUR_MS) {
            warn_about_short_retention(c, text);
        }
        return;
    } else if (deleted == NULL || *ms == 0) {
        return;
    }
    if (ms == &c->opt.retain_ms && *ms < DAY_MS && c->opt.follow) {
        fprintf(c->err,
                "  That is less than a day, so the archiver uses its default of 7d. If you mean it, write %" PRIu64
                "ms.\n",
                *ms);
        *ms = 0;
    } else if (deleted != NULL) {
        fprintf(c->err, "  %s after %.15g s. If you mean that, write %" PRIu64 "ms.\n", deleted, (double)*ms / 1000,
                *ms);
    }
}

/* A size without its unit turns a floor of free space off, or keeps nothing. */
static void review_size(const struct cli *c, const struct cli_option *o)
{
    uint64_t bytes = *(const uint64_t *)(const void *)((const char *)&c->opt + o->offset);
    if (bytes != 0 && bytes < 1000) {
        fprintf(c->err, "synaxis: --%s is only %" PRIu64 " bytes; gigabytes are %" PRIu64 "gb\n", o->name, bytes,
                bytes);
    }
}

void cli_review_options(struct cli *c)
{
    for (uint32_t i = 0; i < CLI_OPTION_COUNT && !c->opt.help; i++) {
        const struct cli_option *o = &CLI_OPTIONS[i];
        const char *text = c->given[i].text;
        if (text == NULL || (c->opt.quiet && o->kind != OPT_BYTES && what_is_deleted(c, o) == NULL)) {
            continue;
        }
        if (c->given[i].dropped_value) {
            /* No value is shown, because even an address can contain a password. */
            fprintf(c->err, "synaxis: --%s is given more than once: only the last value is used\n", o->name);
        }
        const char *reason = reason_to_ignore(c->command, o, c);
        if (reason != NULL) {
            fprintf(c->err, "synaxis: %s ignores --%s: %s\n", c->command->path, o->name, reason);
        } else if (o->kind == OPT_DURATION) {
            review_duration(c, o, text);
        } else if (o->kind == OPT_BYTES) {
            review_size(c, o);
        } else if (strcmp(o->name, "until") == 0) {
            warn_about_capital_m(c, o, text);
        }
    }
}
