/* Reading a command line: options anywhere, "--", values in bounds, nearest words, and help for every command. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "cli/resp_client.h"
#include "cli/terminal/option_warnings.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

static const struct cli_command *command(const char *path)
{
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        if (strcmp(CLI_COMMANDS[i].path, path) == 0) {
            return &CLI_COMMANDS[i];
        }
    }
    fail_msg("no command %s", path);
    return NULL;
}

static char said[4096];

static bool parse(struct cli *c, const char *path, int n, char **words)
{
    memset(said, 0, sizeof said);
    *c = (struct cli){.err = fmemopen(said, sizeof said, "w"), .command = command(path)};
    cli_options_init(&c->opt);
    bool ok = cli_parse(c, n, words);
    fclose(c->err);
    return ok;
}

static void options_stand_anywhere(void **state)
{
    (void)state;
    struct cli c;
    char *words[] = {"--ttl", "600ms", "orders", "--wait=10s", "--json", "-t2s"};
    assert_true(parse(&c, "lock acquire", 6, words));
    assert_int_equal(c.argc, 1);
    assert_string_equal(c.argv[0], "orders");
    assert_null(c.argv[1]);
    assert_int_equal(c.opt.ttl_ms, 600);
    assert_int_equal(c.opt.wait_ms, 10000);
    assert_int_equal(c.opt.timeout_ms, 2000);
    assert_true(c.opt.json && c.opt.wait_given);
}

static void the_commands_own_options_stay_its_own(void **state)
{
    (void)state;
    struct cli c;
    char *dashes[] = {"job", "--ttl", "1s", "--", "sh", "-c", "echo --ttl"}, *plain[] = {"--ttl", "1s", "job", "ls", "-l", "--json"};
    assert_true(parse(&c, "lock run", 7, dashes));
    assert_int_equal(c.argc, 4);
    assert_string_equal(c.argv[2], "-c");
    assert_null(c.argv[4]);
    assert_int_equal(c.opt.ttl_ms, 1000);
    assert_true(parse(&c, "lock run", 6, plain));
    assert_int_equal(c.argc, 4);
    assert_string_equal(c.argv[3], "--json");
    assert_false(c.opt.json);
}

static void bad_options_are_named(void **state)
{
    (void)state;
    struct cli c;
    char *unknown[] = {"x", "--tll", "5"}, *bad[] = {"x", "--ttl", "soon"}, *low[] = {"x", "--ttl", "1"}, *none[] = {"x", "--ttl"},
         *few[] = {"--json"}, *many[] = {"x", "y"};
    assert_false(parse(&c, "lock acquire", 3, unknown));
    assert_non_null(strstr(said, "did you mean --ttl"));
    assert_false(parse(&c, "lock acquire", 3, bad));
    assert_non_null(strstr(said, "--ttl soon"));
    assert_false(parse(&c, "lock acquire", 3, low));
    assert_false(parse(&c, "lock acquire", 2, none));
    assert_non_null(strstr(said, "needs a value"));
    assert_false(parse(&c, "lock acquire", 1, few));
    assert_non_null(strstr(said, "too few operands"));
    assert_false(parse(&c, "lock acquire", 2, many));
}

static void a_lone_run_is_refused(void **state)
{
    (void)state;
    struct cli c;
    char *nothing[] = {"job", "--"}, *name[] = {"job"};
    assert_false(parse(&c, "lock run", 2, nothing));
    assert_false(parse(&c, "lock run", 1, name));
}

/* A number alone is milliseconds, unless it looks like seconds. */
static void durations(void **state)
{
    (void)state;
    static const struct { const char *text; uint64_t ms; } cases[] = {
        {"90ms", 90}, {"90s", 90000}, {"6000", 6000}, {"30S", 30000}, {"1d", 86400000}, {"1w", 604800000}};
    static const char *const bad[] = {"", "s", "-1", " 1", "1y", "1.0005s", "99999999999999999999", "18446744073709551615h"};
    struct cli c;
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char *words[] = {"x", "--ttl", (char *)(uintptr_t)cases[i].text};
        assert_true(parse(&c, "lock acquire", 3, words));
        assert_int_equal(c.opt.ttl_ms, cases[i].ms);
        assert_string_equal(said, "");
    }
    for (uint32_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        char *words[] = {"x", "--ttl", (char *)(uintptr_t)bad[i]};
        assert_false(parse(&c, "lock acquire", 3, words));
        assert_non_null(strstr(said, "a number alone is milliseconds"));
    }
    char *bytes[] = {"t", "--retention", "64mb"};
    assert_true(parse(&c, "queue create", 3, bytes));
    assert_int_equal(c.opt.retention, 64 << 20);
}

/* Gives the option twice, the second time by its letter if it has one. */
static void parse_twice(struct cli *c, const char *path, const struct cli_option *o, char *first, char *second)
{
    char name[40], letter[] = {'-', o->letter, '\0'};
    snprintf(name, sizeof name, "--%s", o->name);
    parse(c, path, 4, (char *[]){name, first, o->letter != 0 ? letter : name, second});
}

static void check_repeat(const struct cli_command *m, const struct cli_option *o)
{
    struct cli c;
    char first[32] = "hunter1", second[32] = "hunter2", warning[80];
    if (o->kind != OPT_TEXT && o->kind != OPT_LIST) {
        snprintf(first, sizeof first, "%llu", (unsigned long long)o->min);
        snprintf(second, sizeof second, "%llu", (unsigned long long)o->max);
    }
    snprintf(warning, sizeof warning, "--%s is given more than once", o->name);
    parse_twice(&c, m->path, o, first, second);
    assert_int_equal(strstr(said, warning) == NULL, o->kind == OPT_LIST);
    assert_null(strstr(said, "hunter"));
    if (o->kind == OPT_LIST) {
        const struct cli_list *list = (const void *)((const char *)&c.opt + o->offset);
        assert_true(o->max <= CLI_LIST_MAX && list->n == 2 && list->v[0] == first && list->v[1] == second);
    }
    parse_twice(&c, m->path, o, first, first);
    assert_null(strstr(said, warning));
    /* Two rows that share a field would overwrite each other without a warning. */
    for (const struct cli_option *other = CLI_OPTIONS; other < o; other++) {
        assert_false(other->offset == o->offset && cli_takes(m, other));
    }
}

static void no_option_drops_a_value_silently(void **state)
{
    (void)state;
    for (const struct cli_command *m = CLI_COMMANDS; m < CLI_COMMANDS + CLI_COMMAND_COUNT; m++) {
        for (const struct cli_option *o = CLI_OPTIONS; o < CLI_OPTIONS + CLI_OPTION_COUNT; o++) {
            if (o->kind != OPT_FLAG && cli_takes(m, o)) {
                check_repeat(m, o);
            }
        }
    }
}

static void every_duration_refuses_a_capital_m(void **state)
{
    (void)state;
    struct cli c;
    for (const struct cli_command *m = CLI_COMMANDS; m < CLI_COMMANDS + CLI_COMMAND_COUNT; m++) {
        for (const struct cli_option *o = CLI_OPTIONS; o < CLI_OPTIONS + CLI_OPTION_COUNT; o++) {
            if (o->kind == OPT_DURATION && cli_uses(m, o)) {
                parse_twice(&c, m->path, o, "1M", "1M");
                assert_true(strstr(said, "1M is ambiguous: write 1min") != NULL || strstr(said, "ignores --interval") != NULL);
            }
        }
    }
    assert_false(parse(&c, "restore", 3, (char *[]){"dir", "--until", "1d 2.5 M ago"}));
    assert_non_null(strstr(said, "write 2.5min"));
    char *clear[] = {"5 Mar 2026 2:05 PM", "10m ago", "10 Minutes ago", "500MS ago"};
    for (size_t i = 0; i < sizeof clear / sizeof *clear; i++) {
        assert_true(parse(&c, "restore", 3, (char *[]){"dir", "--until", clear[i]}));
        assert_string_equal(said, "");
    }
}

static void a_removed_option_says_to_delete_it(void **state)
{
    (void)state;
    struct cli c;
    assert_false(parse(&c, "restore", 2, (char *[]){"file", "--wait-for-replicas"}));
    assert_non_null(strstr(said, "always waits for its replicas: delete it"));
}

/* Each row has an ambiguous value, and one of the ways to write it that the refusal names. */
static void an_ambiguous_value_is_refused_with_the_way_to_write_it(void **state)
{
    (void)state;
    static const struct { char *path, *option, *text, *clear; } cases[] = {
        {"queue alter", "--max-age", "3600", "3600s"}, {"queue alter", "--max-age", "5000000", "5000000ms"},
        {"queue alter", "--max-age", "1M", "1min"}, {"queue alter", "--max-age", "7.5", "7.5d"},
        {"queue alter", "--retention", "10", "10gb"}, {"queue alter", "--retention", "10", "10b"},
        {"backup", "--retain", "6m", "6min"}, {"backup", "--retain", "6m", "180d"}, {"backup", "--retain", "1440M", "1440min"},
        {"backup", "--retain", "2592000", "2592000s"}, {"backup", "--min-free", "999", "999gb"},
        {"lock acquire", "--ttl", "90", "90s"}, {"lock acquire", "--ttl", "3600", "3600ms"}, {"queue consume", "--block", "5", "5s"}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct cli c;
        assert_false(parse(&c, cases[i].path, 3, (char *[]){"x", cases[i].option, cases[i].text}));
        assert_non_null(strstr(said, "is ambiguous"));
        assert_non_null(strstr(said, cases[i].clear));
        assert_true(parse(&c, cases[i].path, 3, (char *[]){"x", cases[i].option, cases[i].clear}));
        assert_string_equal(said, "");
    }
    struct cli c;
    assert_false(parse(&c, "backup", 4, (char *[]){"x", "--retain", "6m", "--quiet"}));
    assert_true(parse(&c, "backup", 5, (char *[]){"x", "--retain", "60m", "--min-free", "1000"}));
    assert_true(parse(&c, "queue alter", 5, (char *[]){"x", "--max-age", "0", "--retention", "0"}));
}

static void nearest_words(void **state)
{
    (void)state;
    static const char *const words[] = {"status", "lock run", "lock acquire"};
    assert_string_equal(cli_nearest("stauts", words, 3), "status");
    assert_string_equal(cli_nearest("lock aquire", words, 3), "lock acquire");
    assert_null(cli_nearest("zebra", words, 3));
    assert_null(cli_nearest("", words, 3));
}

static void addresses(void **state)
{
    (void)state;
    struct endpoint e[ENDPOINTS_MAX];
    char why[200];
    assert_int_equal(endpoints_parse("a:1,[::1]:7379,h.example:65535", 7379, e, why, sizeof why), 3);
    assert_string_equal(e[1].host, "::1");
    assert_int_equal(e[2].port, 65535);
    static const struct { const char *text, *host; uint16_t port; } hosts[] = {
        {"localhost", "localhost", 7379}, {"[::1]", "::1", 7379}, {"::1", "::1", 7379}, {"::1:7001", "::1", 7001}, {"redis://n1/2", "n1", 7379}};
    for (uint32_t i = 0; i < sizeof hosts / sizeof hosts[0]; i++) {
        assert_int_equal(endpoints_parse(hosts[i].text, 7379, e, why, sizeof why), 1);
        assert_string_equal(e[0].host, hosts[i].host);
        assert_int_equal(e[0].port, hosts[i].port);
    }
    static const char *const bad[] = {"", "[]", "a:", ":1", "a:0", "a:65536", "a:1,", "a:1,,b:2", "a:1x", "[]:1"};
    for (uint32_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_int_equal(endpoints_parse(bad[i], 7379, e, why, sizeof why), 0);
    }
}

/* Without --nodes: the server on this machine, by the settings that it reads itself. */
static void addresses_from_the_environment(void **state)
{
    (void)state;
    static const struct { const char *set[3]; uint32_t n; const char *host; uint16_t port; } cases[] = {
        {{"RESP_PORT=7001"}, 1, "127.0.0.1", 7001},
        {{"RESP_PORT=7001", "SYNAXIS_RESP_PORT=7002", "NODE_HOST=0.0.0.0"}, 1, "127.0.0.1", 7002},
        {{"RESP_PORT=7001", "SYNAXIS_RESP_PORT=tcp://10.96.0.10:7379", "SYNAXIS_NODE_HOST=127.0.0.3"}, 1, "127.0.0.3", 7001},
        {{"RESP_PORT=tcp://10.96.0.10:7379"}, 3, "127.0.0.1", 7379},
        {{"RESP_PORT="}, 3, "127.0.0.1", 7379},
        {{"RESP_PORT=7001", "SYNAXIS_NODES=127.0.0.2:7003"}, 1, "127.0.0.2", 7003},
        {{"SYNAXIS_NODES=localhost,n2:7003"}, 2, "localhost", 7379},
        {{"RESP_PORT=7001", "SYNAXIS_NODES=localhost"}, 1, "localhost", 7001},
        {{"RESP_PORT=7001", "SYNAXIS_NODES="}, 1, "127.0.0.1", 7001},
        {{"SYNAXIS_PORT=tcp://10.96.0.10:7379", "SYNAXIS_SERVICE_HOST=10.96.0.10"}, 3, "127.0.0.1", 7379},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        clearenv();
        for (size_t j = 0; j < 3 && cases[i].set[j] != NULL; j++) {
            char *variable = strdup(cases[i].set[j]), *value = strchr(variable, '=');
            *value = '\0';
            assert_int_equal(setenv(variable, value + 1, 1), 0);
            free(variable);
        }
        struct cli c = {.err = stderr};
        struct endpoint e[ENDPOINTS_MAX];
        uint32_t n;
        cli_options_init(&c.opt);
        assert_int_equal(cli_endpoints(&c, e, &n), CLI_OK);
        assert_int_equal(n, cases[i].n);
        assert_string_equal(e[0].host, cases[i].host);
        assert_int_equal(e[0].port, cases[i].port);
    }
}

static void every_command_has_help_and_known_options(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < CLI_COMMAND_COUNT; i++) {
        const struct cli_command *m = &CLI_COMMANDS[i];
        char text[8192] = "", copy[64], list[256], *words[4];
        int n = 0;
        snprintf(copy, sizeof copy, "%s", m->path);
        for (char *p = strtok(copy, " "); p != NULL; p = strtok(NULL, " ")) {
            words[n++] = p;
        }
        words[n++] = "--help";
        struct cli c = {.out = fmemopen(text, sizeof text, "w"), .err = stderr};
        cli_options_init(&c.opt);
        assert_int_equal(cli_dispatch(&c, n, words), CLI_OK);
        fclose(c.out);
        assert_non_null(strstr(text, m->summary));
        assert_non_null(strstr(text, "--timeout"));
        snprintf(list, sizeof list, "%s", m->options);
        for (char *p = strtok(list, " "); p != NULL; p = strtok(NULL, " ")) {
            char dashed[40];
            snprintf(dashed, sizeof dashed, "--%s", p);
            assert_non_null(strstr(text, dashed));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(options_stand_anywhere),
        cmocka_unit_test(the_commands_own_options_stay_its_own),
        cmocka_unit_test(bad_options_are_named),
        cmocka_unit_test(a_lone_run_is_refused),
        cmocka_unit_test(durations),
        cmocka_unit_test(no_option_drops_a_value_silently),
        cmocka_unit_test(every_duration_refuses_a_capital_m),
        cmocka_unit_test(a_removed_option_says_to_delete_it),
        cmocka_unit_test(an_ambiguous_value_is_refused_with_the_way_to_write_it),
        cmocka_unit_test(nearest_words),
        cmocka_unit_test(addresses),
        cmocka_unit_test(addresses_from_the_environment),
        cmocka_unit_test(every_command_has_help_and_known_options),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
