/* Implements `synaxis completion`, which generates completion scripts for bash, zsh and fish from the tables of
 * commands, options and settings. A "family" is a set of two-word commands with the same first word, such as
 * `queue`. */
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/terminal/option_warnings.h"
#include "utils/buf.h"
#include "utils/config.h"

#include <string.h>

/* These commands are not in CLI_COMMANDS, because src/main.c handles them itself. */
static const struct {
    const char *name, *summary;
} OTHERS[] = {{"server", "Runs a node, with settings from flags, the environment or a file."},
              {"gateway", "Runs a gateway beside an application; it takes the settings of a node."},
              {"sim", "Runs the deterministic cluster simulator."}};
enum { OTHER_COUNT = sizeof OTHERS / sizeof *OTHERS };

/* The flags of `synaxis server` that are not settings. */
static const struct {
    const char *name, *help;
} ACTIONS[] = {{"--config", "file with settings"},
               {"--check-config", "say whether a start would succeed"},
               {"--print-config", "show every setting and its source"},
               {"--help", "list all settings"}};
enum { ACTION_COUNT = sizeof ACTIONS / sizeof *ACTIONS };

static size_t first_word(const char *path)
{
    return strcspn(path, " ");
}

/* Returns true if no command before CLI_COMMANDS[i] has the same first word. Callers use this to list each first word
 * once. */
static bool is_first_of_family(uint32_t i)
{
    size_t n = first_word(CLI_COMMANDS[i].path);
    for (uint32_t k = 0; k < i; k++) {
        if (first_word(CLI_COMMANDS[k].path) == n && memcmp(CLI_COMMANDS[k].path, CLI_COMMANDS[i].path, n) == 0) {
            return false;
        }
    }
    return true;
}

static bool is_family(uint32_t i)
{
    return CLI_COMMANDS[i].path[first_word(CLI_COMMANDS[i].path)] == ' ';
}

static bool in_family(uint32_t i, const char *path)
{
    size_t n = first_word(path);
    return strncmp(CLI_COMMANDS[i].path, path, n) == 0 && CLI_COMMANDS[i].path[n] == ' ';
}

/* Prints the first line of `text`, escaped for use inside single quotes. Both zsh and fish accept '\'' for a quote. */
static void put_quoted(FILE *f, const char *text)
{
    for (; *text != '\0' && *text != '\n'; text++) {
        fputs(*text == '\'' ? "'\\''" : (char[2]){*text, '\0'}, f);
    }
}

/* Prints the summary of a command family, which is the list of its subcommands. */
static void put_family(FILE *f, uint32_t first)
{
    const char *separator = "";
    for (uint32_t i = first; i < CLI_COMMAND_COUNT; i++) {
        if (in_family(i, CLI_COMMANDS[first].path)) {
            fprintf(f, "%s%s", separator, CLI_COMMANDS[i].path + first_word(CLI_COMMANDS[i].path) + 1);
            separator = ", ";
        }
    }
}

static void put_server_flag(FILE *f, const char *dashes, const struct setting_info *s)
{
    struct buf flag = {0};
    config_append_flag(s->name, &flag);
    fprintf(f, "%s%.*s%s", dashes, (int)flag.len - 2, (const char *)flag.ptr + 2,
            s->type == SETTING_TYPE_SECRET ? "-file" : "");
    buf_fini(&flag);
}

/* Prints the words with which a command can begin. Each script skips what precedes the first of them, because options
 * may come before the command. */
static void put_first_words(FILE *f, const char *separator)
{
    fprintf(f, "server%sgateway%ssim", separator, separator);
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        if (is_first_of_family(i)) {
            fprintf(f, "%s%.*s", separator, (int)first_word(CLI_COMMANDS[i].path), CLI_COMMANDS[i].path);
        }
    }
}

static void put_bash_options(FILE *f, const struct cli_command *command)
{
    for (uint32_t k = 0; k < CLI_OPTION_COUNT; k++) {
        if (cli_uses(command, &CLI_OPTIONS[k])) {
            fprintf(f, "--%s ", CLI_OPTIONS[k].name);
        }
    }
}

static void print_bash(FILE *f)
{
    fputs("# bash completion for synaxis; printed by: synaxis completion bash\n_synaxis() {\n"
          "    local word=${COMP_WORDS[COMP_CWORD]} at=1 list=\"",
          f);
    put_first_words(f, " ");
    fputs("\"\n    while [ $at -lt \"$COMP_CWORD\" ] && [[ \" $list \" != *\" ${COMP_WORDS[at]} \"* ]]; do\n"
          "        at=$((at + 1))\n    done\n    local command=\"${COMP_WORDS[at]} ${COMP_WORDS[at + 1]}\"\n"
          "    if [ \"$COMP_CWORD\" = $at ]; then\n        [[ $word != -* ]] || list=\"",
          f);
    put_bash_options(f, &(struct cli_command){.path = "", .options = ""});
    fputs("\"\n    else\n        list=\n        case \"$command\" in\n        \"server \"* | \"gateway \"*) list=\"",
          f);
    for (uint32_t i = 0; i < ACTION_COUNT; i++) {
        fprintf(f, "%s ", ACTIONS[i].name);
    }
    for (int s = 0; s < SETTING_COUNT; s++) {
        put_server_flag(f, "--", &setting_table[s]);
        fputs(" ", f);
    }
    fputs("\" ;;\n", f);
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        fprintf(f, "        \"%s\"%s) list=\"", CLI_COMMANDS[i].path, is_family(i) ? "" : "*");
        put_bash_options(f, &CLI_COMMANDS[i]);
        fputs("\" ;;\n", f);
    }
    for (uint32_t first = 0; first < CLI_COMMAND_COUNT; first++) {
        if (is_family(first) && is_first_of_family(first)) {
            fprintf(f, "        \"%.*s \"*) list=\"", (int)first_word(CLI_COMMANDS[first].path),
                    CLI_COMMANDS[first].path);
            for (uint32_t i = first; i < CLI_COMMAND_COUNT; i++) {
                if (in_family(i, CLI_COMMANDS[first].path)) {
                    fprintf(f, "%s ", CLI_COMMANDS[i].path + first_word(CLI_COMMANDS[i].path) + 1);
                }
            }
            fputs("\" ;;\n", f);
        }
    }
    fputs("        esac\n    fi\n    mapfile -t COMPREPLY < <(compgen -W \"$list\" -- \"$word\")\n}\n"
          "complete -o default -F _synaxis synaxis\n",
          f);
}

static void zsh_entry(FILE *f, const char *name, size_t len, const char *help)
{
    fprintf(f, "            '%.*s:", (int)len, name);
    put_quoted(f, help);
    fputs("'\n", f);
}

static void print_zsh_options(FILE *f)
{
    fputs("    server\\ * | gateway\\ *)\n        list=(\n", f);
    for (uint32_t i = 0; i < ACTION_COUNT; i++) {
        zsh_entry(f, ACTIONS[i].name, strlen(ACTIONS[i].name), ACTIONS[i].help);
    }
    for (int s = 0; s < SETTING_COUNT; s++) {
        fputs("            '", f);
        put_server_flag(f, "--", &setting_table[s]);
        fputs(":", f);
        put_quoted(f, setting_table[s].meaning);
        fputs("'\n", f);
    }
    fputs("        ) ;;\n", f);
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        size_t n = first_word(CLI_COMMANDS[i].path);
        fprintf(f, "    %.*s\\ %s)\n        list=(\n", (int)n, CLI_COMMANDS[i].path,
                is_family(i) ? CLI_COMMANDS[i].path + n + 1 : "*");
        for (uint32_t k = 0; k < CLI_OPTION_COUNT; k++) {
            if (cli_uses(&CLI_COMMANDS[i], &CLI_OPTIONS[k])) {
                fprintf(f, "            '--%s:", CLI_OPTIONS[k].name);
                put_quoted(f, CLI_OPTIONS[k].help);
                fputs("'\n", f);
            }
        }
        fputs("        ) ;;\n", f);
    }
}

static void print_zsh_words(FILE *f, const char *family)
{
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        const char *path = CLI_COMMANDS[i].path;
        size_t n = first_word(path);
        if (family != NULL && in_family(i, family)) {
            zsh_entry(f, path + n + 1, strlen(path + n + 1), CLI_COMMANDS[i].summary);
        } else if (family == NULL && is_first_of_family(i) && !is_family(i)) {
            zsh_entry(f, path, n, CLI_COMMANDS[i].summary);
        } else if (family == NULL && is_first_of_family(i)) {
            fprintf(f, "            '%.*s:", (int)n, path);
            put_family(f, i);
            fputs("'\n", f);
        }
    }
}

static void print_zsh(FILE *f)
{
    fputs("#compdef synaxis\n# zsh completion for synaxis; printed by: synaxis completion zsh\n_synaxis() {\n    local "
          "-a list\n    while (( CURRENT > 2 )) && [[ \"$words[2]\" != (",
          f);
    put_first_words(f, "|");
    fputs(") ]]; do\n        words[2]=()\n        (( CURRENT-- ))\n    done\n"
          "    if (( CURRENT == 2 )); then\n        list=(\n",
          f);
    for (uint32_t i = 0; i < OTHER_COUNT; i++) {
        zsh_entry(f, OTHERS[i].name, strlen(OTHERS[i].name), OTHERS[i].summary);
    }
    print_zsh_words(f, NULL);
    fputs("        )\n        _describe command list\n        return\n    fi\n    if (( CURRENT == 3 )); then\n        "
          "case \"$words[2]\" in\n",
          f);
    for (uint32_t first = 0; first < CLI_COMMAND_COUNT; first++) {
        if (is_family(first) && is_first_of_family(first)) {
            fprintf(f, "        %.*s) list=(\n", (int)first_word(CLI_COMMANDS[first].path), CLI_COMMANDS[first].path);
            print_zsh_words(f, CLI_COMMANDS[first].path);
            fputs("        ) ;;\n", f);
        }
    }
    fputs("        esac\n        if (( $#list )); then\n            _describe command list\n            return\n       "
          " fi\n    fi\n"
          "    case \"$words[2] $words[3]\" in\n",
          f);
    print_zsh_options(f);
    fputs("    esac\n    if [[ \"$PREFIX\" == -* ]]; then\n        _describe -o option list\n    else\n        "
          "_files\n    fi\n}\n"
          "if [ \"$funcstack[1]\" = _synaxis ]; then\n    _synaxis \"$@\"\nelse\n    compdef _synaxis synaxis\nfi\n",
          f);
}

static void fish_word(FILE *f, const char *when, size_t when_len, const char *word, size_t len)
{
    fprintf(f, "complete -c synaxis -f -n '__synaxis_begins %.*s' -a %.*s -d '", (int)when_len, when, (int)len, word);
}

static void print_fish_words(FILE *f)
{
    for (uint32_t i = 0; i < OTHER_COUNT; i++) {
        fish_word(f, "", 0, OTHERS[i].name, strlen(OTHERS[i].name));
        put_quoted(f, OTHERS[i].summary);
        fputs("'\n", f);
    }
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        const char *path = CLI_COMMANDS[i].path;
        size_t n = first_word(path);
        if (is_first_of_family(i)) {
            fish_word(f, "", 0, path, n);
            is_family(i) ? put_family(f, i) : put_quoted(f, CLI_COMMANDS[i].summary);
            fputs("'\n", f);
        }
        if (is_family(i)) {
            fish_word(f, path, n, path + n + 1, strlen(path + n + 1));
            put_quoted(f, CLI_COMMANDS[i].summary);
            fputs("'\n", f);
        }
    }
}

static void print_fish_option(FILE *f, const struct cli_option *o)
{
    fputs("complete -c synaxis -n '__synaxis_is", f);
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        if (cli_uses(&CLI_COMMANDS[i], o)) {
            fprintf(f, " \"%s\"", CLI_COMMANDS[i].path);
        }
    }
    fprintf(f, "' -l %s%s", o->name, o->argument != NULL ? " -r" : "");
    if (o->letter != 0) {
        fprintf(f, " -s %c", o->letter);
    }
    fputs(" -d '", f);
    put_quoted(f, o->help);
    fputs("'\n", f);
}

static void print_fish(FILE *f)
{
    fputs("# fish completion for synaxis; printed by: synaxis completion fish\n"
          "function __synaxis_words\n    set -l words (commandline -opc)\n"
          "    while set -q words[2]; and not contains -- $words[2] ",
          f);
    put_first_words(f, " ");
    fputs("\n        set -e words[2]\n    end\n    printf '%s\\n' $words\nend\n"
          "function __synaxis_begins\n    set -l words (__synaxis_words)\n    test \"$words[2..-1]\" = \"$argv\"\nend\n"
          "function __synaxis_is\n    set -l words (__synaxis_words)\n    contains -- \"$words[2]\" $argv; or contains "
          "-- \"$words[2] $words[3]\" $argv\nend\n",
          f);
    print_fish_words(f);
    for (uint32_t i = 0; i < ACTION_COUNT; i++) {
        fprintf(f, "complete -c synaxis -n '__synaxis_is server; or __synaxis_is gateway' -l %s -d '%s'\n",
                ACTIONS[i].name + 2, ACTIONS[i].help);
    }
    for (int s = 0; s < SETTING_COUNT; s++) {
        fputs("complete -c synaxis -n '__synaxis_is server; or __synaxis_is gateway' -r -a '' -l ", f);
        put_server_flag(f, "", &setting_table[s]);
        fputs(" -d '", f);
        put_quoted(f, setting_table[s].meaning);
        fputs("'\n", f);
    }
    for (uint32_t k = 0; k < CLI_OPTION_COUNT; k++) {
        print_fish_option(f, &CLI_OPTIONS[k]);
    }
}

int cmd_completion(struct cli *c)
{
    static const struct {
        const char *name;
        void (*print)(FILE *f);
    } shells[] = {{"bash", print_bash}, {"zsh", print_zsh}, {"fish", print_fish}};
    for (size_t i = 0; i < sizeof shells / sizeof *shells; i++) {
        if (strcmp(c->argc > 0 ? c->argv[0] : "bash", shells[i].name) == 0) {
            shells[i].print(c->out);
            return CLI_OK;
        }
    }
    fprintf(c->err, "synaxis: completion: unknown shell '%s'; use bash, zsh or fish\n", c->argv[0]);
    return CLI_USAGE;
}
