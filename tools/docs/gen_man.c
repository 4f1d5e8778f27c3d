/* Generates manual pages from the table of settings (config_table.h) and the tables of commands and options (src/cli).
 * The main page, docs/man/synaxis.1, is not generated. */
#include "gen_man.h"

#include "cli/commands.h"
#include "utils/config.h"

#include <ctype.h>
#include <string.h>

/* Appends text escaped for roff. Backslashes and dashes print literally, and no line is mistaken for a request. */
static void put_text(struct buf *out, const char *text)
{
    bool begins = true;
    for (; *text != '\0'; text++) {
        if (begins && (*text == '.' || *text == '\'')) {
            buf_append_str(out, "\\&");
        }
        buf_append_str(out, *text == '\\' ? "\\e" : *text == '-' ? "\\-" : (char[2]){*text, '\0'});
        begins = *text == '\n';
    }
}

/* Appends a quoted macro argument. The leading \& prevents mdoc from interpreting the text as another macro. */
static void put_argument(struct buf *out, const char *text)
{
    buf_append_str(out, " \"\\&");
    put_text(out, text);
    buf_append_str(out, "\"");
}

static void put_head(struct buf *out, const char *name, const char *section, const char *description)
{
    buf_append_str(out,
                   ".\\\" Made from the tables in the source by tools/docs/gen_docs.c; change those and run: gen_docs "
                   "--write docs\n.Dd January 8, 2027\n.Dt ");
    for (const char *c = name; *c != '\0'; c++) {
        buf_put_u8(out, (uint8_t)toupper((unsigned char)*c));
    }
    buf_printf(out, " %s\n.Os\n.Sh NAME\n.Nm %s\n.Nd %s\n", section, name, description);
}

static void put_option(struct buf *out, const struct cli_option *o)
{
    buf_append_str(out, ".It Fl -");
    put_text(out, o->name);
    if (o->letter != 0) {
        buf_printf(out, " , Fl %c", o->letter);
    }
    if (o->argument != NULL) {
        buf_append_str(out, " Ar");
        put_argument(out, o->argument);
    }
    buf_append_str(out, "\n");
    put_text(out, o->help);
    buf_append_str(out, "\n");
}

/* Returns true if every command accepts the option. */
static bool is_common(const struct cli_option *o)
{
    static const struct cli_command NONE = {.options = ""};
    return cli_takes(&NONE, o);
}

static void put_examples(struct buf *out, const char *lines)
{
    buf_append_str(out, ".Bd -literal -offset indent\n");
    put_text(out, lines);
    buf_append_str(out, "\n.Ed\n");
}

static void put_command(struct buf *out, const struct cli_command *c)
{
    buf_printf(out, ".Ss synaxis %s", c->path);
    buf_append_str(out, "\n.Nm synaxis");
    buf_printf(out, "\n.Cm %s\n.Op Ar options\n", c->path);
    if (c->operands[0] != '\0') {
        buf_append_str(out, ".Ar");
        put_argument(out, c->operands);
        buf_append_str(out, "\n");
    }
    buf_append_str(out, ".Pp\n");
    put_text(out, c->summary);
    buf_append_str(out, "\n");
    put_examples(out, c->examples);
    if (c->options[0] == '\0') {
        return;
    }
    buf_append_str(out, ".Bl -tag -width indent\n");
    for (uint32_t i = 0; i < CLI_OPTION_COUNT; i++) {
        if (cli_takes(c, &CLI_OPTIONS[i]) && !is_common(&CLI_OPTIONS[i])) {
            put_option(out, &CLI_OPTIONS[i]);
        }
    }
    buf_append_str(out, ".El\n");
}

/* Appends the page for all subcommands whose first word is `family`. */
static void print_family(struct buf *out, const char *family, const char *description)
{
    char name[64];
    size_t n = strlen(family);
    snprintf(name, sizeof name, "synaxis-%s", family);
    put_head(out, name, "1", description);
    buf_printf(out, ".Sh SYNOPSIS\n.Nm synaxis\n.Cm %s\n.Ar command\n.Op Ar options\n.Ar ...\n.Sh COMMANDS\n", family);
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        if (strncmp(CLI_COMMANDS[i].path, family, n) == 0 && CLI_COMMANDS[i].path[n] == ' ') {
            put_command(out, &CLI_COMMANDS[i]);
        }
    }
    buf_append_str(out, ".Sh OPTIONS OF ALL COMMANDS\n.Bl -tag -width indent\n");
    for (uint32_t i = 0; i < CLI_OPTION_COUNT; i++) {
        if (is_common(&CLI_OPTIONS[i])) {
            put_option(out, &CLI_OPTIONS[i]);
        }
    }
    buf_append_str(out, ".El\n.Pp\nA time is a number with a unit: 500ms, 90s, 5m, 2h, 1d, 2w.\n"
                        "A whole number alone means milliseconds, but is refused if it could be meant as seconds.\n"
                        "Exit codes and environment variables are described in\n"
                        ".Xr synaxis 1 .\n.Sh SEE ALSO\n.Xr synaxis 1\n");
}

void man_lock(struct buf *out)
{
    print_family(out, "lock", "acquire, hold, release and inspect the locks of a Synaxis cluster");
}

void man_session(struct buf *out)
{
    print_family(out, "session", "manage sessions, which tie several locks to one lease");
}

void man_queue(struct buf *out)
{
    print_family(out, "queue", "topics, messages and consumer groups of a Synaxis cluster");
}

void man_cache(struct buf *out)
{
    print_family(out, "cache", "read, write and inspect the keys of a Synaxis cluster");
}

void man_user(struct buf *out)
{
    print_family(out, "user", "create, list and delete the users of a Synaxis cluster");
}

void man_bench(struct buf *out)
{
    print_family(out, "bench", "measure locks, queues and the cache of a Synaxis cluster");
}

static void put_setting(struct buf *out, const struct setting_info *s)
{
    struct buf accepts = {0};
    setting_accepts(s, &accepts);
    buf_put_u8(&accepts, 0);
    buf_printf(out, ".It Cm %s\n", s->name);
    put_text(out, s->meaning);
    buf_append_str(out, "\nTakes ");
    put_text(out, (const char *)accepts.ptr);
    buf_append_str(out, ".\n");
    const char *computed = setting_computed_default(s);
    if (computed != NULL) {
        buf_append_str(out, "Default: ");
        put_text(out, computed);
        buf_append_str(out, ".\n");
    } else if (s->fallback[0] != '\0') {
        buf_append_str(out, "Default:\n.Li");
        put_argument(out, s->fallback);
        buf_append_str(out, " .\n");
    }
    buf_fini(&accepts);
}

void man_settings(struct buf *out)
{
    put_head(out, "synaxis.conf", "5", "settings of a Synaxis node");
    buf_append_str(
        out,
        ".Sh SYNOPSIS\n.Nm synaxis\n.Cm server\n.Fl -config\n.Pa /etc/synaxis/synaxis.conf\n"
        ".Sh DESCRIPTION\nEach line is\n.Li NAME=value .\n"
        "A\n.Li #\nat the start of a line or after a space begins a comment.\n"
        "Two lines with different values for one setting are refused, unless\n.Nm synaxis Cm init\nwrote the first.\n"
        "A node refuses to start with an unknown name or an invalid value, and reports all errors at once.\n.Pp\n"
        "The environment overrides the file\n.Pq Ev SYNAXIS_NAME , No or else Ev NAME ,\nand flags override "
        "both:\n.Fl -name\nin lower case, with dashes for underscores.\n.Pp\n"
        "A secret includes everything after the\n.Li = ,\nso its comment needs a line of its own.\n"
        "A secret can also come from a file:\n.Li REQUIREPASS_FILE=/etc/synaxis/password .\n.Pp\n"
        "Write durations with a unit, as in\n.Li 30s ,\nbecause a number that could be meant as seconds is refused.\n"
        "Several defaults are a share of the spare memory.\n"
        "That is the memory that remains beside the default\n.Cm CACHE_MEMORY\nand the process itself.\n.Pp\n"
        "To check the settings without starting the node:\n"
        ".Dl synaxis server --config /etc/synaxis/synaxis.conf --check-config\n"
        ".Sh SETTINGS\n.Bl -tag -width indent\n");
    for (int i = 0; i < SETTING_COUNT; i++) {
        if (strncmp(setting_table[i].meaning, "Later: ", strlen("Later: ")) != 0) {
            put_setting(out, &setting_table[i]);
        }
    }
    buf_append_str(
        out,
        ".El\n.Sh FILES\n.Bl -tag -width indent\n.It Pa /etc/synaxis/synaxis.conf\nThe settings of the packaged "
        "service.\n"
        ".It Pa /var/lib/synaxis\nIts data directory.\n.El\n"
        ".Sh EXAMPLES\nThe first of three nodes; the others differ in\n.Cm NODE_ID\nand\n.Cm NODE_HOST :\n"
        ".Bd -literal -offset "
        "indent\nCLUSTER_NODES=n1@10.0.0.1:7380,n2@10.0.0.2:7380,n3@10.0.0.3:7380\nNODE_ID=n1\nNODE_HOST=10.0.0.1\n"
        "DATA_DIR=/var/lib/synaxis\nREQUIREPASS_FILE=/etc/synaxis/password\nPEER_KEYS=/etc/synaxis/keys\n.Ed\n.Sh SEE "
        "ALSO\n.Xr synaxis 1\n");
}
