/* Refuses ambiguous values, and warns about ignored options (option_warnings.h). */
#include "cli/terminal/option_warnings.h"

#include "cli/commands.h"
#include "utils/config.h"
#include "utils/settings/units.h"

#include <string.h>

enum { HOUR_MS = 60 * 60 * 1000 };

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
    bool narrows; /* The options would narrow the command's effect, so they are refused. */
} IGNORED[] = {
    {"backup", "db", NULL, "a backup always contains all databases", true},
    {"restore,promote,switch,rescue,inspect", "db", NULL, "the command always covers all databases", true},
    {"restore,rescue,inspect,completion,version,help", CONNECTION " tls", NULL, "the command connects to no node",
     false},
    {"keygen", CONNECTION, NULL, "the command connects to no node", false},
    {"init", "user password db tls cacert tls-server-name cert cert-key timeout", NULL,
     "the command connects to no node", false},
    {"backup,restore,rescue,healthcheck,completion,help,lock run,queue work,promote,init", "json", NULL,
     "the command has no JSON output", false},
    {"healthcheck", "nodes", NULL, "the command checks the node on this machine, or the one that --http names", true},
    {"healthcheck", "user password db", NULL, "the readiness check needs no login", false},
    {"status,cluster,session,user list,user password,user remove,cache stats", "db", NULL,
     "the command concerns no particular database", true},
    {"status,cluster status", "watch interval json", with_can_stop, "--can-stop answers once, with its exit code",
     false},
    {"status,cluster status", "interval", without_watch, "it applies only to --watch", false},
    {"lock graph", "json", with_dot, "--dot selects another format", false},
    {"queue tail", "interval", without_follow, "it applies only to --follow", false},
    {"keygen", "days", without_tls, "only the certificates of --tls expire", true},
    {"import,export", "yes", with_check, "--check changes nothing", false},
    {"import,export", "yes", without_delete, "it applies only to --delete", false},
    {"bench lock", "seconds warmup", with_hold, "--hold runs until all locks are held", true},
    {"bench queue", "partitions spread", with_name, "the topic in --name keeps its partitions", false},
    {"bench queue", "rate", measures_consume, "consume fills the topic at full speed", true},
    {"bench queue", "connections pipeline batch", measures_consume, "consume fills the topic at full speed", false},
    {"bench queue", "consumers count", measures_publish, "publish runs no consumers", true},
    {"bench queue", "fill", measures_no_backlog, "it applies only to consume", false},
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

/* Returns the row that says why the command cannot use the option, or NULL. If `c` is NULL, only the rows without a
 * condition count. */
static const struct ignored *reason_to_ignore(const struct cli_command *command, const struct cli_option *o,
                                              const struct cli *c)
{
    for (size_t i = 0; i < sizeof IGNORED / sizeof *IGNORED; i++) {
        const struct ignored *row = &IGNORED[i];
        if (is_listed(row->commands, ",", command->path) && is_listed(row->options, " ", o->name) &&
            (row->applies == NULL || (c != NULL && row->applies(c)))) {
            return row;
        }
    }
    return NULL;
}

bool cli_uses(const struct cli_command *command, const struct cli_option *option)
{
    return cli_takes(command, option) && reason_to_ignore(command, option, NULL) == NULL;
}

/* Returns true if the option is a duration after which messages, keys or an archive's history are deleted. */
static bool deletes_data(const struct cli *c, const struct cli_option *o)
{
    return is_listed("max-age retain", " ", o->name) ||
           (strcmp(o->name, "ttl") == 0 && is_listed("cache", ",", c->command->path));
}

/* Returns true, after saying how to write it, if the value can be read in two ways. */
static bool is_ambiguous(const struct cli *c, const struct cli_option *o, const char *text)
{
    char advice[UNITS_ADVICE_BYTES] = "";
    bool is_time = o->kind == OPT_DURATION;
    uint64_t value = is_time || o->kind == OPT_BYTES ? *(const uint64_t *)((const char *)&c->opt + o->offset) : 0;
    int digits = (int)strspn(text, "0123456789.");
    bool lacks_unit = value != 0 && text[digits] == '\0', is_integer = strchr(text, '.') == NULL;
    if (is_time && lacks_unit && is_integer &&
        (deletes_data(c, o) || value < 1000 || units_is_round_in_seconds(value))) {
        snprintf(advice, sizeof advice, "write %ss for seconds, or %sms for milliseconds", text, text);
    } else if (is_time && lacks_unit && deletes_data(c, o)) {
        snprintf(advice, sizeof advice, "write %ss for seconds, or %sd for days", text, text);
    } else if (!is_time && lacks_unit && value < UNITS_PLAIN_BYTES_MIN) {
        snprintf(advice, sizeof advice, "write %sgb for gigabytes, or %sb for bytes", text, text);
    } else if (strcmp(o->name, "retain") == 0 && value < HOUR_MS && text[strlen(text) - 1] == 'm') {
        snprintf(advice, sizeof advice, UNITS_MINUTES_ADVICE, digits, text);
    } else if (is_time || strcmp(o->name, "until") == 0) {
        units_has_capital_m(slice_str(text), advice);
    }
    if (advice[0] != '\0') {
        fprintf(c->err, "synaxis: --%s %s is ambiguous: %s\n", o->name, text, advice);
    }
    return advice[0] != '\0';
}

bool cli_review_options(const struct cli *c)
{
    for (uint32_t i = 0; i < CLI_OPTION_COUNT && !c->opt.help; i++) {
        const struct cli_option *o = &CLI_OPTIONS[i];
        const char *text = c->given[i].text;
        if (c->given[i].dropped_value) {
            /* No value is shown, because even an address can contain a password. */
            fprintf(c->err, "synaxis: --%s is given more than once, with different values: give only one\n", o->name);
            return false;
        }
        const struct ignored *row = text != NULL ? reason_to_ignore(c->command, o, c) : NULL;
        if (row != NULL && row->narrows) {
            fprintf(c->err, "synaxis: %s cannot honour --%s: %s\n", c->command->path, o->name, row->reason);
            return false;
        }
        const char *key = strcmp(o->name, "lock-key") == 0 && cli_takes(c->command, o) ? lock_key(c) : NULL;
        if (key != NULL && config_has_placeholder(slice_str(key))) {
            fputs("synaxis: the lock's key looks like a variable that was not expanded\n", c->err);
            return false;
        }
        if (row != NULL && !c->opt.quiet) {
            fprintf(c->err, "synaxis: %s ignores --%s: %s\n", c->command->path, o->name, row->reason);
        } else if (row == NULL && text != NULL && is_ambiguous(c, o, text)) {
            return false;
        }
    }
    return true;
}
