/* Implements `synaxis help` and --help (help.h). A group is a set of two-word commands with the same first word. The
 * overview and the help of a group fit a terminal of 24 lines and 80 columns. */
#include "cli/terminal/help.h"

#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/terminal/option_warnings.h"

#include <string.h>

enum { COLUMNS = 80, OVERVIEW_INDENT = 11, SUMMARIES_MAX = 15 };

static const char TITLE[] = "synaxis: exclusive locks, queues that lose nothing, a cache that is never stale\n\n";
static const char EXAMPLES[] = "  synaxis lock run nightly -- ./backup.sh   hold a lock while a command runs\n"
                               "  synaxis queue work orders -- ./bill       run a command for each message\n"
                               "  synaxis status                            show the cluster's health\n\n";

/* Prints words, and continues on an indented line when a line is full. */
struct paragraph {
    FILE *f;
    int column, indent;
};

static void put_word(struct paragraph *p, const char *prefix, const char *word)
{
    if (p->column + 1 + (int)(strlen(prefix) + strlen(word)) > COLUMNS) {
        p->column = fprintf(p->f, "\n%*s", p->indent - 1, "") - 1;
    }
    p->column += fprintf(p->f, " %s%s", prefix, word);
}

/* Returns the second word of the command if it belongs to the group that `name` begins with, and otherwise NULL. */
static const char *name_in_group(const struct cli_command *command, const char *name)
{
    size_t len = strcspn(name, " ");
    return strncmp(command->path, name, len) == 0 && command->path[len] == ' ' ? command->path + len + 1 : NULL;
}

void help_print_overview(FILE *f)
{
    fprintf(f, "%s%sCommands:", TITLE, EXAMPLES);
    struct paragraph p = {.f = f, .indent = OVERVIEW_INDENT};
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        const char *path = CLI_COMMANDS[i].path, *name = name_in_group(&CLI_COMMANDS[i], path);
        if (name == NULL) {
            continue;
        }
        if (i == 0 || name_in_group(&CLI_COMMANDS[i - 1], path) == NULL) {
            p.column = fprintf(f, "\n  %-*.*s", OVERVIEW_INDENT - 3, (int)(name - path - 1), path) - 1;
        }
        put_word(&p, "", name);
    }
    p = (struct paragraph){.f = f, .indent = 2, .column = fprintf(f, "\n\n  server") - 2};
    put_word(&p, "", "gateway");
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        if (strchr(CLI_COMMANDS[i].path, ' ') == NULL) {
            put_word(&p, "", CLI_COMMANDS[i].path);
        }
    }
    put_word(&p, "", "sim");
    fputs("\n\nEvery group and command has --help; synaxis help describes all commands.\n", f);
}

static void print_all_commands(FILE *f)
{
    fprintf(f, "%s%sCommands:\n", TITLE, EXAMPLES);
    fprintf(f, "  %-18s %s\n", "server", "Runs a node, with settings from flags, the environment or a file.");
    fprintf(f, "  %-18s %s\n", "gateway", "Runs a gateway beside an application; it takes the settings of a node.");
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        fprintf(f, "  %-18s %s\n", CLI_COMMANDS[i].path, CLI_COMMANDS[i].summary);
    }
    fprintf(f, "  %-18s %s\n", "sim", "Runs the deterministic cluster simulator.");
    fputs("\nEvery command has --help. Options may come before or after the command.\n"
          "Nodes: --nodes, SYNAXIS_NODES, RESP_PORT, SYNAXIS_CLUSTER_DIR, /etc/synaxis,\n"
          "else 127.0.0.1:7379,7389,7399.\n"
          "Exit codes: 0 done, 1 not done, 2 usage, 3 no quorum, 4 lock not acquired, 5 lock lost, 6 no such key,\n"
          "65 damaged data, 69 directory or port in use, 74 file error, 124 no answer in time.\n",
          f);
}

/* Returns the length of the summary's first sentence. If that exceeds `room`, the sentence is cut at the last comma
 * that fits. */
static int brief_length(const char *summary, int room)
{
    const char *stop = strstr(summary, ". ");
    int len = stop != NULL ? (int)(stop - summary) : (int)strlen(summary) - 1;
    const char *comma = len > room ? memrchr(summary, ',', (size_t)room + 1) : NULL;
    return comma != NULL ? (int)(comma - summary) : len;
}

/* Returns true if every command takes the option, and it has an effect on a command of the group. */
static bool is_common_in_group(const struct cli_option *o, const char *group)
{
    static const struct cli_command ANY = {.path = "", .options = ""};
    bool used = false;
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        used = used || (name_in_group(&CLI_COMMANDS[i], group) != NULL && cli_uses(&CLI_COMMANDS[i], o));
    }
    return used && cli_takes(&ANY, o);
}

/* Returns false, and prints nothing, if there is no such group. */
static bool print_group(FILE *f, const char *group)
{
    int width = 0;
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        const char *name = name_in_group(&CLI_COMMANDS[i], group);
        width = name != NULL && (int)strlen(name) > width ? (int)strlen(name) : width;
    }
    if (width == 0) {
        return false;
    }
    fprintf(f, "usage: synaxis %s COMMAND [options] ...\n\n", group);
    struct paragraph more = {.f = f, .indent = 2};
    for (uint32_t i = 0, shown = 0; i < CLI_COMMAND_COUNT; i++) {
        const char *name = name_in_group(&CLI_COMMANDS[i], group), *summary = CLI_COMMANDS[i].summary;
        if (name != NULL && shown++ < SUMMARIES_MAX) {
            fprintf(f, "  %-*s  %.*s\n", width, name, brief_length(summary, COLUMNS - width - 4), summary);
        } else if (name != NULL) {
            more.column = more.column > 0 ? more.column : fprintf(f, "More commands:");
            put_word(&more, "", name);
        }
    }
    fputs(more.column > 0 ? "\n" : "", f);
    struct paragraph p = {.f = f, .indent = 2, .column = fprintf(f, "\nCommon options:") - 1};
    for (uint32_t i = 0; i < CLI_OPTION_COUNT; i++) {
        if (is_common_in_group(&CLI_OPTIONS[i], group)) {
            put_word(&p, "--", CLI_OPTIONS[i].name);
        }
    }
    fprintf(f, "\nsynaxis %s COMMAND --help shows a command's options and examples.\n", group);
    return true;
}

static void print_indented(FILE *f, const char *lines)
{
    while (*lines != '\0') {
        size_t n = strcspn(lines, "\n");
        fprintf(f, "  %.*s\n", (int)n, lines);
        lines += n + (lines[n] == '\n');
    }
}

static void print_unused_options(FILE *f, const struct cli_command *command)
{
    struct paragraph p = {.f = f, .indent = 2};
    for (uint32_t i = 0; i < CLI_OPTION_COUNT; i++) {
        if (cli_takes(command, &CLI_OPTIONS[i]) && !cli_uses(command, &CLI_OPTIONS[i])) {
            p.column = p.column > 0 ? p.column : fprintf(f, "\nRefused, or ignored with a warning:") - 1;
            put_word(&p, "--", CLI_OPTIONS[i].name);
        }
    }
    fputs(p.column > 0 ? "\n" : "", f);
}

void help_print_command(FILE *f, const struct cli_command *command)
{
    print_indented(f, command->examples);
    fprintf(f, "\n%s\n\nusage: synaxis %s [options] %s\n\noptions:\n", command->summary, command->path,
            command->operands);
    for (uint32_t i = 0; i < CLI_OPTION_COUNT; i++) {
        const struct cli_option *o = &CLI_OPTIONS[i];
        if (cli_uses(command, o)) {
            char left[64];
            snprintf(left, sizeof left, "%s%c%s--%s%s%s", o->letter ? "-" : "", o->letter ? o->letter : ' ',
                     o->letter ? ", " : "   ", o->name, o->argument ? " " : "", o->argument ? o->argument : "");
            fprintf(f, "  %-28s %s\n", left, o->help);
        }
    }
    print_unused_options(f, command);
    fputs("\nTIME is a number with a unit: 500ms, 90s, 5m, 2h, 1d, 2w. A whole number alone\n"
          "means milliseconds, but is refused if it could be meant as seconds.\n",
          f);
}

int help_print(struct cli *c, char **words, int n)
{
    if (n == 0) {
        print_all_commands(c->out);
        return CLI_OK;
    }
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        const char *name = n > 1 ? name_in_group(&CLI_COMMANDS[i], words[0]) : NULL;
        if (strcmp(CLI_COMMANDS[i].path, words[0]) == 0 || (name != NULL && strcmp(name, words[1]) == 0)) {
            help_print_command(c->out, &CLI_COMMANDS[i]);
            return CLI_OK;
        }
    }
    if (n == 1 && print_group(c->out, words[0])) {
        return CLI_OK;
    }
    fprintf(c->err, "synaxis: no help for '%s%s%s'; synaxis help lists the commands\n", words[0], n > 1 ? " " : "",
            n > 1 ? words[1] : "");
    return CLI_USAGE;
}

int cmd_help(struct cli *c)
{
    return help_print(c, c->argv, c->argc);
}
