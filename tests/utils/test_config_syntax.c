/* Tests the forms in which people write settings: units, synonyms from other programs, and host names as node IDs. Also
 * tests that suggested corrections work and keep the intended meaning. */
#include "utils/config_internal.h"

#include "config_load.h"

static void decimal_points_mean_seconds(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        uint64_t ms;
    } cases[] = {
        {"5.0", 5000},
        {"0.25", 250},
        {".5", 500},
        {"1.500", 1500},
        {"2.5s", 2500},
        {"0.5m", 30000},
        {"10.0ms", 10},
        {"5000", 5000},
        {"3\tsec", 0},
        {"1.0005", 0},
        {"0.1234567", 0},
        {"5.", 0},
        {".", 0},
        {"1.2.3", 0},
        {"5,0", 0},
        {"-1.0", 0},
        {"1.5x", 0},
        {"18446744073709551.0", 0},
        {"1.9999999999", 0},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char settings[64];
        snprintf(settings, sizeof settings, "| REQUEST_TIMEOUT=%s", cases[i].text);
        if (cases[i].ms == 0) {
            refuses(settings, "REQUEST_TIMEOUT=~5.0");
        } else {
            accepts(settings);
            assert_int_equal(config_number(&c, SETTING_REQUEST_TIMEOUT), cases[i].ms);
        }
    }
    for (int i = 0; i < SETTING_COUNT; i++) { /* Every duration setting accepts a decimal number of seconds. */
        if (setting_table[i].type == SETTING_TYPE_MS) {
            char settings[128];
            snprintf(settings, sizeof settings, "%s| %s=1.0",
                     i == SETTING_HEARTBEAT_INTERVAL     ? "--election-timeout-min=2.0 --election-timeout-max=3.0 "
                     : i == SETTING_ELECTION_TIMEOUT_MIN ? "--election-timeout-max=3.0 "
                                                         : "",
                     setting_table[i].name);
            accepts(settings);
            assert_int_equal(config_number(&c, (enum setting)i), 1000);
        }
    }
}

static void choices_accept_synonyms(void **state)
{
    (void)state;
    static const struct {
        const char *settings;
        enum setting s;
        const char *means;
    } cases[] = {
        {"LOG_LEVEL=WARNING", SETTING_LOG_LEVEL, "warn"},
        {"LOG_LEVEL=Err", SETTING_LOG_LEVEL, "error"},
        {"LOG_LEVEL=CRITICAL", SETTING_LOG_LEVEL, "error"},
        {"LOG_LEVEL=trace", SETTING_LOG_LEVEL, "debug"},
        {"LOG_LEVEL=notice", SETTING_LOG_LEVEL, "info"},
        {"LOG_LEVEL=\"warn\"", SETTING_LOG_LEVEL, "warn"},
        {"CONSENSUS_TYPE=RAFT", SETTING_CONSENSUS_TYPE, "raft"},
        {"CACHE_WRITE_POLICY=write-back", SETTING_CACHE_WRITE_POLICY, "back"},
        {"LOG_FORMAT=JSON", SETTING_LOG_FORMAT, "json"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char settings[64];
        snprintf(settings, sizeof settings, "| %s", cases[i].settings);
        accepts(settings);
        assert_string_equal(config_text(&c, cases[i].s), cases[i].means);
    }
    static const char *const managers[] = {"LOCK_MANAGER", "lock-manager", "Lock_Manager", "locks"};
    for (size_t i = 0; i < sizeof managers / sizeof *managers; i++) {
        char settings[64];
        snprintf(settings, sizeof settings, "| NODE_TYPE=%s,QUEUE-NODE", managers[i]);
        accepts(settings);
        assert_int_equal(config_number(&c, SETTING_NODE_TYPE), 3);
    }
    struct buf lines = {0};
    accepts("| CACHE_WRITE_POLICY=write-back CONSENSUS_TYPE=Raft");
    config_typed_lines(&c, &lines);
    assert_true(slice_eq(buf_slice(&lines), SLICE_LIT("CONSENSUS_TYPE=Raft\n")));
    buf_fini(&lines);
}

#define HOSTS "CLUSTER_NODES=lock-1:7380,lock-2:7380,queue-1:7380"

static void is_member(const char *settings, const char *machine, const char *name, uint32_t number)
{
    host_name = machine;
    accepts(settings);
    assert_string_equal(config_self(&c)->name, name);
    assert_int_equal(config_self(&c)->id, number);
    host_name = NULL;
}

static void hosts_are_ids(void **state)
{
    (void)state;
    uint32_t lock_2 = config_host_number(SLICE_LIT("lock-2"));
    assert_true(lock_2 >= 10000);
    is_member("| NODE_ID=lock-2 " HOSTS, NULL, "lock-2", lock_2);
    assert_string_equal(c.members[2].name, "queue-1");
    assert_true(c.members[0].id != c.members[2].id); /* The IDs differ although both names end in 1. */
    is_member("| " HOSTS, "lock-2", "lock-2", lock_2);
    is_member("| " HOSTS, "LOCK-2.example.com", "lock-2", lock_2);
    is_member("| HOSTNAME=lock-2 " HOSTS, "a-laptop", "lock-2", lock_2);
    is_member("| NODE_ID=lock-2.example.com " HOSTS, NULL, "lock-2", lock_2);
    is_member("| CLUSTER_NODES=s-0.s.default.svc:7380,s-1.s.default.svc:7380,s-2.s.default.svc:7380", "s-1", "s-1",
              config_node_number(SLICE_LIT("s-1")) == 1 ? config_host_number(SLICE_LIT("s-1")) : 0);
    is_member("| CLUSTER_NODES=lock-1@10.0.0.1:7380,lock-2@10.0.0.2:7380,lock-3@10.0.0.3:7380", "lock-2", "lock-2", 2);
    is_member("| CLUSTER_NODES=n1@lock-1:7380,n2@lock-2:7380,n3@lock-3:7380", "lock-2", "n2", 2);
    assert_int_equal(config_number_of(&c, SLICE_LIT("n9")), 9);
}

/* A member list that the release of cluster version 1 accepted must give the same node names and numbers as it did
 * there. */
static void list_positions_remain_ids(void **state)
{
    (void)state;
    is_member("| NODE_ID=n2 " HOSTS, "lock-3", "n2", 2);
    assert_string_equal(c.members[0].name, "n1");
    assert_int_equal(c.warnings.len, 0);
    is_member("| NODE_ID=n2 CLUSTER_NODES=10.0.0.1:7380,10.0.0.2:7380,10.0.0.3:7380", NULL, "n2", 2);
    is_member("| NODE_ID=n2 CLUSTER_NODES=localhost:7380,localhost:7390,localhost:7400", "localhost", "n2", 2);
    is_member("| CLUSTER_NODES=alpha:7380", "alpha", "n1", 1);
    is_member("| NODE_ID=n1 CLUSTER_NODES=n2:7380,n1:7380,n3:7380", NULL, "n1", 1);
    assert_string_equal(config_self(&c)->host, "n2");
    assert_true(warns("write ids before the addresses"));
    is_member("| CLUSTER_NODES=n1:7380,n2:7380,n3:7380", "n2", "n2", 2);
    /* An IP address cannot be a node's name. */
    is_member("| NODE_ID=10.0.0.3 CLUSTER_NODES=10.0.0.1:7380,10.0.0.2:7380,10.0.0.3:7380", NULL, "n3", 3);
    /* Host names whose first labels are equal cannot be node names either. */
    is_member("| NODE_ID=a.y CLUSTER_NODES=a.x:1,a.y:1,a.z:1", NULL, "n2", 2);
    host_name = "lock-1";
    refuses("| CLUSTER_NODES=lock-1:7380,lock-1:7390,lock-1:7400", "NODE_ID is not set~n1, n2, n3");
    refuses("| CLUSTER_NODES=lock-1@lock-2:7380,lock-2@lock-1:7380,n3@c:1", "NODE_ID is not set");
    host_name = "10.0.0";
    refuses("| CLUSTER_NODES=10.0.0.1:7380,10.0.0.2:7380,10.0.0.3:7380", "NODE_ID is not set");
    host_name = NULL;
    refuses("| NODE_ID=lock-2 CLUSTER_NODES=n1@lock-1:7380,n2@lock-2:7380,n3@lock-3:7380",
            "NODE_ID=lock-2~write NODE_ID=n2");
}

/* A data directory may have been created under another interpretation of the member list. config_next_interpretation
 * cycles through all of them. */
static void lists_are_read_in_every_way(void **state)
{
    (void)state;
    accepts("| NODE_ID=lock-2 " HOSTS);
    static const struct {
        const char *name;
        bool plain;
    } readings[] = {{"lock-2", true}, {"n2", true}, {"lock-2", false}};
    for (int i = 0; i < 3; i++) {
        assert_true(config_next_interpretation(&c));
        assert_string_equal(config_self(&c)->name, readings[i].name);
        assert_int_equal(config_self(&c)->id, readings[i].plain ? 2 : config_host_number(SLICE_LIT("lock-2")));
    }
    accepts("| NODE_ID=lock-2 CLUSTER_NODES=lock-1@a:1,lock-2@b:1,lock-3@c:1");
    assert_true(config_next_interpretation(&c) && config_self(&c)->id == config_host_number(SLICE_LIT("lock-2")));
    assert_true(config_next_interpretation(&c) && config_self(&c)->id == 2);
    accepts("| NODE_ID=n2 CLUSTER_NODES=10.0.0.1:7380,10.0.0.2:7380,10.0.0.3:7380");
    assert_false(config_next_interpretation(&c));
    accepts("");
    assert_false(config_next_interpretation(&c));
}

/* Applies the corrections in the error text `faults` to the rejected settings, and writes the result to `out`. A line
 * with "; write NAME=value" sets that variable, and a line with "unset it" removes the variable that it begins with. */
static void apply_corrections(const char *settings, const char *faults, char out[8192])
{
    char text[8192], *save = NULL, *line_save = NULL, *flags = out;
    snprintf(text, sizeof text, "%s", faults);
    static char env[8192];
    snprintf(env, sizeof env, " %s ", strchr(settings, '|') + 1);
    for (char *line = strtok_r(text, "\n", &line_save); line != NULL; line = strtok_r(NULL, "\n", &line_save)) {
        char *write = strstr(line, "; write "), name[64];
        char *from = write != NULL ? write + 8 : line;
        snprintf(name, sizeof name, " %.*s=", (int)strcspn(from, "= "), from);
        char *at = strstr(env, name);
        if (at != NULL) {
            memmove(at, at + 1 + strcspn(at + 1, " "), strlen(at + 1 + strcspn(at + 1, " ")) + 1);
        }
        if (write != NULL) {
            char *value = strtok_r(from, " ", &save);
            strcat(env, value);
            strcat(env, " ");
        } else if (strstr(line, "unset it") == NULL) {
            fail_msg("no correction in: %s", line);
        }
    }
    assert_true(snprintf(flags, 8192, "|%s", env) < 8192);
}

/* One failed start reports every error, and applying the suggested corrections makes the settings valid. */
static void all_faults_are_named_with_their_corrections(void **state)
{
    (void)state;
    static const struct {
        const char *settings;
        int faults;
    } cases[] = {
        {"| LOG_LEVEL=wrn CONSENSUS_TYPE=rfat LOCK_TTL=2,5s CACHE_SIZE=1,5gb", 4},
        {"| SYNAXIS_LOG_LEVEL=inof LOG_LEVEL=info", 1},
        {"| NODE_ID=a/b", 1},
        {"| HEARTBEAT_INTERVAL=900 ELECTION_TIMEOUT_MIN=600 RESP_PORT=8000", 3},
        {"| ELECTION_TIMEOUT_MIN=400 METRICS_PORT=7379 NODE_PORT=7380", 3},
        {"| NODE_HOST=0.0.0.0 REQUEST_TIMEOUT=1,5", 2},
        {"| NODE_ID=n9 CLUSTER_NODES=n1@a:1,n2@b:1,n3@c:1 ACK_TIMEOUT=0,5m", 2},
        {"| NODE_ID=n1 CLUSTER_NODES=n1@a,n2@b,n3@c SECCOMP=of_f", 2},
        {"| NODE_ID=n1 CLUSTER_NODES=n1@a:1,b:1,n3@c:1,", 1},
        {"| NODE_ID=n1 CLUSTER_NODES=http://a:1,http://b:99999,http://c:1", 1},
        {"| NODE_ID=n1 CONSENSUS_TYPE=pbft PEER_KEYS=k GROUPS=8 CACHE_WRITE_POLICY=back CLUSTER_NODES=a:1,b:1,c:1,d:1",
         2},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char corrected[8192];
        assert_false(load(cases[i].settings, NULL));
        int lines = 1;
        for (size_t k = 0; k < error.len; k++) {
            lines += error.ptr[k] == '\n';
        }
        if (lines != cases[i].faults) {
            fail_msg("'%s' has %d faults, not: %s", cases[i].settings, cases[i].faults, (char *)error.ptr);
        }
        apply_corrections(cases[i].settings, (char *)error.ptr, corrected);
        accepts(corrected);
    }
    static const struct fake_file files[] = {
        {"f", "RESP_PORT: 7000\nLOGLEVEL=info\n\nLOG_LEVEL=loud\nNODE_PORT=8001\nnonsense\n", 0}, {NULL, NULL, 0}};
    assert_false(load("--config f --gruops 3 more | NODE_PORT=x", files));
    static const char *const all[] = {"line 1 of",
                                      "write RESP_PORT=7000",
                                      "LOGLEVEL (file, line 2)",
                                      "LOG_LEVEL=loud (file, line 4)",
                                      "line 6 of",
                                      "NODE_PORT=x (environment)",
                                      "--gruops",
                                      "argument at position 5"};
    for (size_t i = 0; i < sizeof all / sizeof *all; i++) {
        assert_non_null(strstr((char *)error.ptr, all[i]));
    }
    assert_false(load("--log-level inof", files));
    assert_non_null(strstr((char *)error.ptr, "write --log-level info"));
}

/* A default or a limit is not what the author meant, and may be its opposite. */
static void no_other_meaning_is_suggested(void **state)
{
    (void)state;
    static const char *const cases[] = {
        "| NODE_PORT=80a",
        "| CONSENSUS_TYPE=paxos",
        "| LOCK_TTL=0",
        "| GROUPS=2000",
        "| CACHE_SIZE=64tb",
        "| LOG_LEVEL=loud",
        "| NODE_TYPE=brain",
        "| NODE_HOST=a;b",
        "| REQUEST_TIMEOUT=1e3",
        "| CACHE_MEMORY=2gigs",
        "| CACHE_MEMORY=1,500mb",
        "| CLIENT_MEMORY=9999gb",
        "| TCP_KEEPALIVE=100d",
        "| SECCOMP=of",
        "| SECCOMP=one",
        "| SECCOMP=none",
        "| MAXMEMORY_POLICY=allkeys-lur",
        "| NOTIFY_KEYSPACE_EVENTS=?",
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        refuses(cases[i], "it takes");
        if (strstr((char *)error.ptr, "; write ") != NULL) {
            fail_msg("%s", (char *)error.ptr);
        }
    }
    refuses("| CACHE_MEMORY=512", "without a unit counts bytes");
    refuses("| LOCK_TTL=5", "without a unit counts milliseconds");
    refuses("| RESP_PORT=${PORT}", "not expanded");
}

static void sizes_and_switches_are_read_as_people_write_them(void **state)
{
    (void)state;
    static const struct {
        const char *settings;
        uint64_t mib;
    } sizes[] = {{"| CACHE_MEMORY=2Gi", 2048}, {"| CACHE_MEMORY=1.5gb", 1536},   {"| CACHE_MEMORY=512Mi", 512},
                 {"| CACHE_MEMORY=.25G", 256}, {"| CACHE_MEMORY=0.5Ti", 524288}, {"| CACHE_MEMORY=4096Ki", 4}};
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        accepts(sizes[i].settings);
        assert_int_equal(config_number(&c, SETTING_CACHE_MEMORY), sizes[i].mib << 20);
    }
    refuses("| CACHE_MEMORY=2000000.5", "it takes");
    refuses("| CACHE_MEMORY=18446744073709551615.5tb", "it takes");
    accepts("| SECCOMP=false CORE_DUMPS=True");
    assert_string_equal(config_text(&c, SETTING_SECCOMP), "off");
    assert_string_equal(config_text(&c, SETTING_CORE_DUMPS), "on");
    accepts("| TLS_CERT=c TLS_KEY=k TLS_CA=a TLS_AUTH_CLIENTS=true TLS_PLAIN=false");
    assert_string_equal(config_text(&c, SETTING_TLS_AUTH_CLIENTS), "yes");
    assert_string_equal(config_text(&c, SETTING_TLS_PLAIN), "none");
    refuses("| TLS_CERT=c TLS_KEY=k TLS_PLAIN=true", "it takes");
}

static void likely_mistakes_are_not_accepted_silently(void **state)
{
    (void)state;
    refuses("| LOCK_TTL=30", "LOCK_TTL=30 (environment) is ambiguous: write 30s for seconds, or 30ms");
    refuses("| ACK_TIMEOUT=3600", "write 3600s");
    refuses("| TCP_KEEPALIVE=300", "write 300s");
    refuses("| LOCK_TTL=86400", "write 86400s");
    refuses("| CACHE_SIZE=67108864", "write 67108864b");
    accepts("| LOCK_TTL=30ms ACK_TIMEOUT=5000 TCP_KEEPALIVE=0 HEARTBEAT_INTERVAL=30 REQUIREPASS=pa$$word$X");
    assert_int_equal(c.warnings.len, 0);
    static const char *const placeholders[] = {"${HUNTER}", "$HUNTER", "$(HUNTER)", "{{HUNTER}}", "x${HUNTER:-y}"};
    for (size_t i = 0; i < sizeof placeholders / sizeof *placeholders; i++) {
        char settings[64];
        snprintf(settings, sizeof settings, "| REQUIREPASS=%s", placeholders[i]);
        refuses(settings, "REQUIREPASS=***~not expanded");
    }
    static const struct fake_file secrets[] = {
        {"random", "k7$(Qp2)x!Lm9\n", 0}, {"variable", "\"${HUNTER}\"\n", 0}, {NULL, NULL, 0}};
    refuses("| REQUIREPASS=k7$(Qp2)x!Lm9", "not expanded~REQUIREPASS_FILE");
    assert_true(load("| REQUIREPASS_FILE=random", secrets));
    assert_string_equal(config_text(&c, SETTING_REQUIREPASS), "k7$(Qp2)x!Lm9");
    assert_false(load("| REQUIREPASS_FILE=variable", secrets));
    refuses("| DATA_DIR=$STATE_DIRECTORY/data", "DATA_DIR~not expanded");
    accepts("| HOME=/root DATA_DIR=$HOME/data");
    assert_int_equal(c.warnings.len, 0);
}

static void the_log_has_units(void **state)
{
    (void)state;
    struct buf out = {0};
    accepts("| REQUEST_TIMEOUT=5.0 CACHE_SIZE=64mb LOG_LEVEL=WARNING REQUIREPASS=hunter2 CLIENT_MEMORY=1gb");
    config_log(&c, &out);
    assert_true(
        slice_eq(buf_slice(&out), SLICE_LIT("REQUEST_TIMEOUT=5000 ms, CACHE_SIZE=67108864 bytes, "
                                            "CLIENT_MEMORY=1073741824 bytes, LOG_LEVEL=warn, REQUIREPASS=***")));
    buf_fini(&out);
}

/* Appends a flag with the first or the second of two valid values. A secret comes from the file "0" or "1". */
static void append_flag(struct buf *out, const struct setting_info *s, unsigned which)
{
    config_append_flag(s->name, out);
    buf_append_str(out, s->type == SETTING_TYPE_SECRET ? "-file=" : "=");
    if (s->type == SETTING_TYPE_CHOICE || s->type == SETTING_TYPE_ROLES) {
        buf_append_slice(out, setting_choice(s, which));
    } else if (s->type == SETTING_TYPE_POLICIES) {
        buf_printf(out, "%u:noeviction", which);
    } else if (s->type == SETTING_TYPE_EVENTS) {
        buf_append_str(out, which == 0 ? "KA" : "EA");
    } else {
        buf_printf(out, "%llu", (unsigned long long)(s->type == SETTING_TYPE_SECRET ? 0 : s->min) + which);
    }
    buf_put_u8(out, which == 0 ? ' ' : 0);
}

static bool has_error(const char *text)
{
    return error.len > 0 && memmem(error.ptr, error.len, text, strlen(text)) != NULL;
}

static void no_setting_drops_a_value_silently(void **state)
{
    (void)state;
    const struct fake_file files[] = {
        {"0", "hunter-0123456789-0123456789-0123456789", 0}, {"1", "hunter-9876543210-9876543210-9876543210", 0}, {0}};
    for (int i = 0; i < SETTING_COUNT; i++) {
        struct buf flags = {0};
        append_flag(&flags, &setting_table[i], 0);
        append_flag(&flags, &setting_table[i], 1);
        if (load((const char *)flags.ptr, files) || !has_error("(flag) is given more than once") ||
            has_error("hunter")) {
            fail_msg("wrong errors for %s", (const char *)flags.ptr);
        }
        buf_fini(&flags);
    }
}

static void a_removed_setting_is_refused_from_every_source(void **state)
{
    (void)state;
    refuses("| SYNAXIS_MAX_RETRIES=3", "SYNAXIS_MAX_RETRIES (environment) is no longer a setting~: delete it");
    refuses("| MIN_QUORUM=2", "MIN_QUORUM (environment) is no longer a setting~: delete it");
    refuses("| STRICT_REDIS=no", "STRICT_REDIS (environment) is no longer a setting~: delete it");
    refuses("--max-retries 3", "MAX_RETRIES (flag) is no longer a setting~: delete it");
    const char *lines[] = {"MAX_RETRIES=3", "export SYNAXIS_MIN_QUORUM=2", "STRICT_REDIS=\"no\" # yes"};
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        assert_false(load("--config f", (const struct fake_file[]){{"f", lines[i], 0}, {0}}));
        assert_true(has_error("(file, line 1) is no longer a setting") && has_error(": delete it"));
    }
}

static void a_removed_setting_does_not_stop_the_deployments_of_0_10(void **state)
{
    (void)state;
    accepts("| MAX_RETRIES=3 SYNAXIS_MAX_RETRIES= SYNAXIS_MIN_QUORUM=");
    assert_int_equal(c.warnings.len, 0);
    accepts("| SYNAXIS_STRICT_REDIS=yes");
    assert_non_null(memmem(c.warnings.ptr, c.warnings.len, ": delete it\n", strlen(": delete it\n")));
    assert_true(load("--config f", (const struct fake_file[]){{"f", "STRICT_REDIS='True' # for PHP", 0}, {0}}));
}

static void only_a_conflict_within_one_source_is_refused(void **state)
{
    (void)state;
    const struct fake_file files[] = {
        {"one", "LOCK_TTL=1s\n", 0}, {"two", "LOCK_TTL=1s\nSYNAXIS_LOCK_TTL=2s\n", 0}, {0}};
    assert_true(!load("--config two", files) && has_error("LOCK_TTL (file, line 2) is given more than once"));
    assert_true(!load("--config two --config one", files) && has_error("--config (flag) is given more than once"));
    assert_true(!load("| REQUIREPASS=a REQUIREPASS_FILE=one", files) &&
                has_error("REQUIREPASS (environment) is given"));
    assert_true(
        load("--config one --lock-ttl 4s --lock-ttl 4s | SYNAXIS_CONFIG=two LOCK_TTL=2s SYNAXIS_LOCK_TTL=3s", files));
}

#define INIT_BLOCK(lines) "# BEGIN synaxis init. Put your own after END.\n" lines "# END synaxis init\n"

static void only_the_lines_of_init_can_be_overridden(void **state)
{
    (void)state;
    const struct fake_file files[] = {{"after", INIT_BLOCK("LOCK_TTL=1s\nLOCK_TTL=2s\n") "LOCK_TTL=3s\n", 0},
                                      {"twice", INIT_BLOCK("LOCK_TTL=1s\n") "LOCK_TTL=2s\nLOCK_TTL=3s\n", 0},
                                      {"before", "LOCK_TTL=1s\n" INIT_BLOCK("LOCK_TTL=2s\n"), 0},
                                      {0}};
    assert_true(load("--config after", files));
    assert_int_equal(config_number(&c, SETTING_LOCK_TTL), 3000);
    assert_int_equal(c.warnings.len, 0);
    assert_true(!load("--config twice", files) && has_error("LOCK_TTL (file, line 5) is given more than once"));
    assert_true(!load("--config before", files) && has_error("LOCK_TTL (file, line 3) is given more than once"));
}

static void every_duration_refuses_a_capital_m(void **state)
{
    (void)state;
    for (int i = 0; i < SETTING_COUNT; i++) {
        char settings[128];
        snprintf(settings, sizeof settings, "| %s=0.5M", setting_table[i].name);
        load(settings, NULL);
        assert_int_equal(strstr((const char *)error.ptr, "write 0.5min") != NULL,
                         setting_table[i].type == SETTING_TYPE_MS);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(decimal_points_mean_seconds),
        cmocka_unit_test(choices_accept_synonyms),
        cmocka_unit_test(hosts_are_ids),
        cmocka_unit_test(list_positions_remain_ids),
        cmocka_unit_test(lists_are_read_in_every_way),
        cmocka_unit_test(all_faults_are_named_with_their_corrections),
        cmocka_unit_test(no_other_meaning_is_suggested),
        cmocka_unit_test(sizes_and_switches_are_read_as_people_write_them),
        cmocka_unit_test(likely_mistakes_are_not_accepted_silently),
        cmocka_unit_test(the_log_has_units),
        cmocka_unit_test(no_setting_drops_a_value_silently),
        cmocka_unit_test(a_removed_setting_is_refused_from_every_source),
        cmocka_unit_test(a_removed_setting_does_not_stop_the_deployments_of_0_10),
        cmocka_unit_test(only_a_conflict_within_one_source_is_refused),
        cmocka_unit_test(only_the_lines_of_init_can_be_overridden),
        cmocka_unit_test(every_duration_refuses_a_capital_m),
    };
    return cmocka_run_group_tests(tests, NULL, finish);
}
