/* Settings: which source wins, what is refused and in which words, and the checks across settings (I44, H1, H2). */
#include "config_load.h"

#define THREE "CLUSTER_NODES=n1@127.0.0.1:7380,n2@127.0.0.1:7390,n3@127.0.0.1:7400"

static void defaults_are_one_node_on_loopback(void **state)
{
    (void)state;
    accepts("");
    assert_int_equal(c.n_members, 1);
    assert_string_equal(config_self(&c)->name, "n1");
    assert_int_equal(config_self(&c)->id, 1);
    assert_int_equal(config_self(&c)->port, 7380);
    assert_int_equal(config_number(&c, SETTING_RESP_PORT), 7379);
    assert_int_equal(config_number(&c, SETTING_NODE_PORT), 8000);
    assert_int_equal(config_number(&c, SETTING_GROUPS), 2);
    assert_int_equal(config_number(&c, SETTING_REPLICATION_FACTOR), 3);
    assert_int_equal(config_number(&c, SETTING_NODE_TYPE), 7);
    assert_string_equal(config_text(&c, SETTING_NODE_HOST), "127.0.0.1");
    assert_int_equal(c.warnings.len, 0);
}

static void the_nearer_source_wins(void **state)
{
    (void)state;
    static const struct fake_file files[] = {
        {"f", "# comment\n\nRESP_PORT=1001\r\n NODE_PORT = \"1002\"\nPEER_PORT=1003\nLOG_LEVEL=warn", 0}, {NULL, NULL, 0}};
    assert_true(load("--config f --resp-port 3001 | RESP_PORT=2001 NODE_PORT=2002 SYNAXIS_NODE_PORT=2012", files));
    assert_int_equal(config_number(&c, SETTING_RESP_PORT), 3001);
    assert_int_equal(c.values[SETTING_RESP_PORT].source, FROM_FLAG);
    assert_int_equal(config_number(&c, SETTING_NODE_PORT), 2012);
    assert_int_equal(c.values[SETTING_NODE_PORT].source, FROM_ENVIRONMENT);
    assert_int_equal(config_number(&c, SETTING_PEER_PORT), 1003);
    assert_int_equal(c.values[SETTING_PEER_PORT].source, FROM_FILE);
    assert_int_equal(config_number(&c, SETTING_LOG_LEVEL), 2);
    assert_int_equal(c.values[SETTING_GROUPS].source, FROM_DEFAULT);
    assert_true(load("--resp-port=3001 | SYNAXIS_CONFIG=f", files));
    assert_int_equal(config_number(&c, SETTING_PEER_PORT), 1003);
    assert_true(load("| RESP_PORT= PATH=/bin SYNAXIS_TOKEN=5 resp_port=x", files));
    assert_int_equal(config_number(&c, SETTING_RESP_PORT), 7379);
}

static void values_have_units(void **state)
{
    (void)state;
    accepts("| LOCK_TTL=2m REQUEST_TIMEOUT=1500 CACHE_LEASE=3s ACK_TIMEOUT=1H CACHE_SIZE=64MB CACHE_WRITE_POLICY=BACK");
    assert_string_equal(config_text(&c, SETTING_CACHE_WRITE_POLICY), "back");
    assert_int_equal(config_number(&c, SETTING_LOCK_TTL), 120000);
    assert_int_equal(config_number(&c, SETTING_REQUEST_TIMEOUT), 1500);
    assert_int_equal(config_number(&c, SETTING_CACHE_LEASE), 3000);
    assert_int_equal(config_number(&c, SETTING_ACK_TIMEOUT), 3600000);
    assert_int_equal(config_number(&c, SETTING_CACHE_SIZE), 64 << 20);
    assert_true(c.values[SETTING_CACHE_SIZE].is_bytes);
    assert_int_equal(config_number(&c, SETTING_CACHE_WRITE_POLICY), 1);
    accepts("| CACHE_MEMORY=1048576");
    assert_int_equal(config_number(&c, SETTING_CACHE_MEMORY), 1 << 20);
    accepts("| CACHE_SIZE=1000 NODE_TYPE=queue_node CACHE_MEMORY=2GB");
    assert_true(config_number(&c, SETTING_CACHE_MEMORY) == 2ull << 30);
    assert_int_equal(config_number(&c, SETTING_CACHE_SIZE), 1000);
    assert_false(c.values[SETTING_CACHE_SIZE].is_bytes);
    assert_int_equal(config_number(&c, SETTING_NODE_TYPE), 2);
}

static void bad_values_are_named(void **state)
{
    (void)state;
    static const char *const numbers[] = {"-1", "+5", "0x10", "1e3", "65536", "99999999999999999999", "80a", "8_0"};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        char words[64], mention[64];
        snprintf(words, sizeof words, "| NODE_PORT=%s", numbers[i]);
        snprintf(mention, sizeof mention, "NODE_PORT=%s~a port from 1 to 65535~environment", numbers[i]);
        refuses(words, mention);
    }
    refuses("| NODE_PORT=0", "NODE_PORT=0");
    refuses("| LOCK_TTL=0", "LOCK_TTL=0~milliseconds from 10");
    refuses("| LOCK_TTL=18446744073709551615d", "LOCK_TTL=");
    refuses("| HEARTBEAT_INTERVAL=0", "HEARTBEAT_INTERVAL=0");
    refuses("--log-level loud", "LOG_LEVEL=loud~flag~debug, info, warn or error");
    refuses("| CONSENSUS_TYPE=paxos", "CONSENSUS_TYPE=paxos~raft or pbft");
    refuses("| NODE_TYPE=lock_manager,brain", "NODE_TYPE=~lock_manager, queue_node and cache_node");
    refuses("| CACHE_SIZE=64tb", "CACHE_SIZE=64tb");
    refuses("| CACHE_MEMORY=1000kb", "CACHE_MEMORY=1000kb~bytes from 1048576");
    accepts("| MAXMEMORY_POLICY=allkeys-lru,0:noeviction,15:volatile-ttl");
    refuses("| MAXMEMORY_POLICY=lru", "MAXMEMORY_POLICY=lru~allkeys-lru");
    refuses("| MAXMEMORY_POLICY=16:allkeys-lru", "MAXMEMORY_POLICY=16~database:policy");
    refuses("| MAXMEMORY_POLICY=1:allkeys-lru,1:noeviction", "MAXMEMORY_POLICY=1:");
    refuses("| DATA_DIR=a\nb", "DATA_DIR=a\\x0ab");
    refuses("| NODE_HOST=a;b", "NODE_HOST=a;b");
}

static void names_cannot_be_paths(void **state)
{
    (void)state;
    static const char *const names[] = {"../n1", "a/b", "..", ".", "n1\\x", "-n1", "n1;rm", "n\x01"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        char words[64];
        snprintf(words, sizeof words, "| NODE_ID=%s", names[i]);
        refuses(words, "NODE_ID=~letters, digits");
    }
    accepts("| NODE_ID=lock-manager_1");
    assert_int_equal(config_self(&c)->id, 1);
    refuses("| NODE_ID=aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", "NODE_ID=");
}

static void unknown_names_get_the_nearest(void **state)
{
    (void)state;
    refuses("| SYNAXIS_RESPPORT=1", "SYNAXIS_RESPPORT~RESP_PORT");
    refuses("| SYNAXIS_resp_port=1", "SYNAXIS_resp_port~RESP_PORT");
    refuses("--hearbeat-interval 5", "--hearbeat-interval~HEARTBEAT_INTERVAL");
    refuses("--resp-port", "resp-port~missing");
    refuses("server", "unexpected argument at position 1");
    static const struct fake_file files[] = {{"f", "LOG_LEVEL=info\nLOGLEVEL=info\n", 0}, {"g", "nonsense\n", 0}, {NULL, NULL, 0}};
    assert_false(load("--config f", files));
    assert_non_null(strstr((char *)error.ptr, "LOGLEVEL (file, line 2)"));
    assert_false(load("--config g", files));
    assert_non_null(strstr((char *)error.ptr, "line 1"));
    assert_false(load("--config nowhere", files));
    assert_non_null(strstr((char *)error.ptr, "nowhere: No such file"));
}

/* What a server finds in its environment and did not ask for must not keep it from starting. */
static void variables_of_others_are_left_alone(void **state)
{
    (void)state;
    accepts("| SYNAXIS_NODES=127.0.0.1:7379 SYNAXIS_PASSWORD=x SYNAXIS_TOKEN=5 SYNAXIS_LOCK_ID=7 SYNAXIS_RESOURCE=job");
    accepts("| SYNAXIS_SERVICE_HOST=10.96.0.10 SYNAXIS_SERVICE_PORT=7379 SYNAXIS_SERVICE_PORT_RESP=7379 SYNAXIS_PORT=tcp://10.96.0.10:7379 "
            "SYNAXIS_PORT_7379_TCP=tcp://10.96.0.10:7379 SYNAXIS_PORT_7379_TCP_PROTO=tcp SYNAXIS_PORT_7379_TCP_PORT=7379 "
            "SYNAXIS_PORT_7379_TCP_ADDR=10.96.0.10 SYNAXIS_HTTP_SERVICE_HOST=10.96.0.11 SYNAXIS_HTTP_PORT=tcp://[fd00::1]:8000");
    accepts("| SYNAXIS_NAME=/web/synaxis SYNAXIS_ENV_HOME=/root SYNAXIS_ENV_no_proxy=x SYNAXIS_1_PORT=udp://172.17.0.5:9");
    assert_int_equal(c.warnings.len, 0);
    accepts("| SYNAXIS_PORT=7379 SYNAXIS_HOST=db SYNAXIS_URL=http://db:8000 SYNAXIS_HOME=/opt SYNAXIS_VERSION=3 SYNAXIS_token=5 SYNAXIS_CONFIG=");
    assert_true(slice_eq(buf_slice(&c.ignored), SLICE_LIT("SYNAXIS_PORT, SYNAXIS_HOST, SYNAXIS_URL, SYNAXIS_HOME, SYNAXIS_VERSION, SYNAXIS_token")));
    refuses("| SYNAXIS_ELECTION_TIMEOUT=200", "SYNAXIS_ELECTION_TIMEOUT~ELECTION_TIMEOUT_MIN");
    refuses("| SYNAXIS_REQUIRE_PASS=x", "SYNAXIS_REQUIRE_PASS~REQUIREPASS");
    refuses("| SYNAXIS_REQUIRE_PASS_FILE=x", "SYNAXIS_REQUIRE_PASS_FILE~REQUIREPASS");
}

/* LOG_LEVEL and its like are set for other programs too, with values of theirs: the name with our prefix decides then. */
static void a_name_with_our_prefix_needs_no_other(void **state)
{
    (void)state;
    accepts("| REQUIREPASS=abc\n RESP_PORT=7\r\n");
    assert_string_equal(config_text(&c, SETTING_REQUIREPASS), "abc");
    assert_int_equal(config_number(&c, SETTING_RESP_PORT), 7);
    accepts("| LOG_LEVEL=chatty SYNAXIS_LOG_LEVEL=warn");
    assert_string_equal(config_text(&c, SETTING_LOG_LEVEL), "warn");
    refuses("| LOG_LEVEL=chatty SYNAXIS_LOG_LEVEL=", "LOG_LEVEL=chatty");
    refuses("| RESP_PORT=x SYNAXIS_RESP_PORT=tcp://10.96.0.10:7379", "RESP_PORT=x");
}

/* Services named synaxis-resp and node: their addresses come under the names of our ports. */
static void addresses_of_services_are_no_ports(void **state)
{
    (void)state;
    accepts("| RESP_PORT=17379 SYNAXIS_RESP_PORT=tcp://10.96.0.10:7379 NODE_PORT=tcp://10.96.0.11:8000");
    assert_int_equal(config_number(&c, SETTING_RESP_PORT), 17379);
    assert_int_equal(config_number(&c, SETTING_NODE_PORT), 8000);
    assert_true(warns("RESP_PORT=tcp://10.96.0.10:7379"));
    assert_true(warns("NODE_PORT=tcp://10.96.0.11:8000"));
    refuses("| RESP_PORT=http://10.96.0.10:7379", "RESP_PORT=http");
    refuses("--resp-port tcp://10.96.0.10:7379", "RESP_PORT=tcp");
}

static const char *loaded(const char *text, enum setting s)
{
    struct fake_file files[] = {{"f", text, 0}, {"/var/data # 1", "", 0}, {"~/old", "", 0}, {NULL, NULL, 0}};
    if (!load("--config f | HOME=/h/eve", files)) {
        fail_msg("'%s' was refused: %s", text, (char *)error.ptr);
    }
    return config_text(&c, s);
}

static void files_are_read_as_people_write_them(void **state)
{
    (void)state;
    static const char *const lines[] = {
        "LOG_LEVEL=warn", "export LOG_LEVEL=warn", "SYNAXIS_LOG_LEVEL=warn", "export\tSYNAXIS_LOG_LEVEL='warn'", "  log-level = warn  ",
        "LOG_LEVEL=warn # not so much", "LOG_LEVEL=\"warn\"\t# not so much", "\xef\xbb\xbfLOG_LEVEL=warn\r\n", "# Mac\rLOG_LEVEL=warn\r",
        "SYNAXIS_PASSWORD=x\nSYNAXIS_SERVICE_HOST=10.0.0.1\nLOG_LEVEL=warn",
    };
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        assert_string_equal(loaded(lines[i], SETTING_LOG_LEVEL), "warn");
        assert_int_equal(c.warnings.len, 0);
    }
    assert_string_equal(loaded("LOG_LEVEL=warn\nLOG_LEVEL=warn", SETTING_LOG_LEVEL), "warn");
    assert_int_equal(atoi(loaded("RESP_PORT= # as it is\nCLUSTER_NODES=n1@a:1 # one", SETTING_RESP_PORT)), 7379);
    static const char little[] = "\xff\xfeL\0O\0G\0_\0L\0E\0V\0E\0L\0=\0w\0a\0r\0n\0\r\0\n", big[] = "\xfe\xff\0R\0E\0S\0P\0_\0P\0O\0R\0T\0=\0" "7";
    struct fake_file files[] = {{"f", little, sizeof little}, {"g", big, sizeof big - 1}, {"h", little + 2, sizeof little - 2}, {NULL, NULL, 0}};
    assert_true(load("--config f", files));
    assert_string_equal(config_text(&c, SETTING_LOG_LEVEL), "warn");
    assert_true(load("--config g", files));
    assert_int_equal(config_number(&c, SETTING_RESP_PORT), 7);
    assert_false(load("--config h", files));
    assert_non_null(strstr((char *)error.ptr, "line 1 of the configuration file has a zero byte in it: save the file as UTF-8"));
}

/* Nodes that share a secret are upgraded one by one: it may not become another one. */
static void secrets_are_what_they_were(void **state)
{
    (void)state;
    static const struct { const char *line, *secret, *warning; } cases[] = {
        {"REQUIREPASS=a#b", "a#b", NULL},
        {"REQUIREPASS=#b", "#b", NULL},
        {"REQUIREPASS=\"a #b\"", "a #b", NULL},
        {"REQUIREPASS='a # b' ", "a # b", NULL},
        {"REQUIREPASS=\xe2\x80\x9c" "a\xe2\x80\x9d", "\xe2\x80\x9c" "a\xe2\x80\x9d", "U+201C"},
        {"REQUIREPASS=a\xe2\x80\x8b", "a\xe2\x80\x8b", "U+200B"},
        {"REQUIREPASS=\xe9t\xe9", "\xe9t\xe9", NULL},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_string_equal(loaded(cases[i].line, SETTING_REQUIREPASS), cases[i].secret);
        assert_true(cases[i].warning != NULL ? warns(cases[i].warning) : c.warnings.len == 0);
    }
    static const char utf16[] = "\xff\xfe" "a\0b\0\r\0\n";
    struct fake_file files[] = {{"marked", "\xef\xbb\xbf" "ab\n", 0}, {"wide", utf16, sizeof utf16}, {NULL, NULL, 0}};
    assert_true(load("--requirepass-file marked", files));
    assert_string_equal(config_text(&c, SETTING_REQUIREPASS), "\xef\xbb\xbf" "ab");
    assert_true(warns("U+FEFF"));
    assert_true(load("--requirepass-file wide", files));
    assert_string_equal(config_text(&c, SETTING_REQUIREPASS), "ab");
}

static void a_line_with_two_readings_is_refused(void **state)
{
    (void)state;
    static const char *const lines[] = {"REQUIREPASS=hunter #b", "REQUIREPASS=\"hunter\" # b", "DATA_DIR=/var/data # 1", "DATA_DIR=~/old", "DATA_DIR=$HOMES/data"};
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        struct fake_file files[] = {{"f", lines[i], 0}, {"/var/data # 1", "", 0}, {"~/old", "", 0}, {NULL, NULL, 0}};
        assert_false(load("--config f | HOME=/h/eve", files));
        assert_non_null(strstr((char *)error.ptr, "is ambiguous"));
        assert_null(strstr((char *)error.ptr, "hunter"));
    }
}

static void paths_begin_at_home(void **state)
{
    (void)state;
    assert_string_equal(loaded("DATA_DIR=~/data", SETTING_DATA_DIR), "/h/eve/data");
    assert_string_equal(loaded("DATA_DIR=\"$HOME/data\" # here", SETTING_DATA_DIR), "/h/eve/data");
    assert_string_equal(loaded("DATA_DIR=${HOME}", SETTING_DATA_DIR), "/h/eve");
    assert_string_equal(loaded("DATA_DIR=~eve/data", SETTING_DATA_DIR), "~eve/data");
    assert_string_equal(loaded("DATA_DIR=./~/old", SETTING_DATA_DIR), "./~/old");
    assert_string_equal(loaded("DATA_DIR=/var/data # 2", SETTING_DATA_DIR), "/var/data");
    assert_string_equal(loaded("DATA_DIR='/var/data # 1'", SETTING_DATA_DIR), "/var/data # 1");
    struct fake_file files[] = {{"/h/eve/f", "REQUIREPASS_FILE=~/p # mine", 0}, {"/h/eve/p", "abc", 0}, {NULL, NULL, 0}};
    assert_true(load("--config=~/f --data-dir=~/d | HOME=/h/eve", files));
    assert_string_equal(config_text(&c, SETTING_REQUIREPASS), "abc");
    assert_string_equal(config_text(&c, SETTING_DATA_DIR), "/h/eve/d");
    refuses("--data-dir=~/d", "DATA_DIR~HOME is not set");
}

static void members_are_read(void **state)
{
    (void)state;
    accepts("| NODE_ID=n2 " THREE);
    assert_int_equal(c.n_members, 3);
    assert_int_equal(c.self, 1);
    assert_int_equal(config_number(&c, SETTING_PEER_PORT), 7390);
    assert_int_equal(config_number(&c, SETTING_GROUPS), 6);
    assert_int_equal(config_number(&c, SETTING_REPLICATION_FACTOR), 3);
    accepts("| NODE_ID=n2 CLUSTER_NODES=one:7380,two:7380,[::1]:7380");
    assert_string_equal(config_self(&c)->host, "two");
    assert_string_equal(c.members[2].host, "::1");
    assert_string_equal(c.members[2].name, "n3");
    accepts("| CLUSTER_NODES=n7@127.0.0.1:7381");
    assert_string_equal(config_self(&c)->name, "n7");
    assert_int_equal(config_number(&c, SETTING_PEER_PORT), 7381);
}

static void bad_members_are_refused(void **state)
{
    (void)state;
    refuses("| NODE_ID=n4 " THREE, "NODE_ID=n4~n1, n2, n3");
    refuses("| " THREE, "NODE_ID is not set~n1, n2, n3");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@a:1,n1@b:1,n3@c:1", "names n1 twice");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@a:1,m1@b:1,n3@c:1", "n1 and m1~node number 1");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@a:1,n2@a:1,n3@c:1", "n1 and n2~same address a:1");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@a:1,b:1", "either every node has an id");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@a:0", "n1@a:0");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@a:65536", "n1@a:65536");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@a", "n1@a");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@:5", "n1@:5");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@a:1,", "''");
    refuses("| NODE_ID=n1 CLUSTER_NODES=@a:1", "''");
    refuses("| NODE_ID=n1 CLUSTER_NODES=../x@a:1", "../x");
    refuses("| NODE_ID=n1 CLUSTER_NODES=n1@::1:5", "n1@::1:5");
    char words[8192] = "| NODE_ID=n1 CLUSTER_NODES=a:1";
    for (int i = 0; i < CONFIG_MEMBERS_MAX; i++) {
        char one[32];
        snprintf(one, sizeof one, ",b%d:1", i);
        strcat(words, one);
    }
    refuses(words, "more than 64");
}

static void numbers_of_names(void **state)
{
    (void)state;
    assert_int_equal(config_node_number(SLICE_LIT("n1")), 1);
    assert_int_equal(config_node_number(SLICE_LIT("lock-9999")), 9999);
    assert_int_equal(config_node_number(SLICE_LIT("7")), 7);
    assert_int_equal(config_node_number(SLICE_LIT("n007")), 7);
    static const char *const others[] = {"n10000", "n0", "node", "a1b2", "n99999999999999999999", "n1-"};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        assert_true(config_node_number(slice_str(others[i])) >= 10000);
    }
    assert_int_equal(config_node_number(SLICE_LIT("123456789")), 10000 + (0xe3069283u & 0x7fffffff));
}

static void settings_must_agree(void **state)
{
    (void)state;
    refuses("| HEARTBEAT_INTERVAL=150", "HEARTBEAT_INTERVAL=150~ELECTION_TIMEOUT_MIN=150");
    refuses("| ELECTION_TIMEOUT_MIN=400", "ELECTION_TIMEOUT_MIN=400~ELECTION_TIMEOUT_MAX=300");
    refuses("| RESP_PORT=8000", "RESP_PORT~NODE_PORT~8000");
    refuses("| STATE_STORE=redis", "REDIS_URL");
    accepts("| STATE_STORE=redis REDIS_URL=redis://localhost:6379");
    refuses("| SYNAXIS_REDIS_URL=redis://localhost:6379", "ambiguous without STATE_STORE");
    accepts("| STATE_STORE=embedded SYNAXIS_REDIS_URL=redis://localhost:6379");
    accepts("| REDIS_URL=redis://localhost:6379");
    refuses("| PEER_SECRET=short", "PEER_SECRET=***~16 to 255");
}

#define PBFT "| NODE_ID=n1 CONSENSUS_TYPE=pbft PEER_KEYS=keys "
#define FOUR "CLUSTER_NODES=a:1,b:1,c:1,d:1"

static void pbft_asks_more_of_the_others(void **state)
{
    (void)state;
    refuses(PBFT, "CONSENSUS_TYPE=pbft~3f+1~n = 1,~4 (f = 1)");
    refuses(PBFT THREE, "CONSENSUS_TYPE=pbft~3f+1~n = 3,~f would be 0~4 (f = 1)~7 (f = 2)");
    refuses(PBFT FOUR ",e:1", "3f+1~n = 5,~f would be 1~4 (f = 1)~7 (f = 2)");
    refuses(PBFT FOUR ",e:1,f:1,g:1,h:1,i:1", "n = 9,~f would be 2~7 (f = 2)~10 (f = 3)");
    refuses(PBFT FOUR ",e:1,f:1,g:1,h:1,i:1,j:1,k:1,l:1,m:1,n:1,o:1,p:1,q:1,r:1,s:1", "n = 19,~16 (f = 5)");
    accepts(PBFT FOUR);
    assert_int_equal(config_number(&c, SETTING_GROUPS), 1);
    assert_int_equal(config_number(&c, SETTING_REPLICATION_FACTOR), 4);
    assert_int_equal(config_number(&c, SETTING_CLOCK_SLACK), 1000);
    accepts(PBFT FOUR ",e:1,f:1,g:1 GROUPS=1 REPLICATION_FACTOR=7");
    refuses(PBFT FOUR " GROUPS=8", "GROUPS=8~one group");
    refuses(PBFT FOUR " REPLICATION_FACTOR=3", "REPLICATION_FACTOR=3~all 4 nodes");
    refuses(PBFT FOUR " CACHE_WRITE_POLICY=back", "CACHE_WRITE_POLICY=back~pbft");
    refuses("| NODE_ID=n1 CONSENSUS_TYPE=pbft " FOUR, "PEER_KEYS~synaxis keygen n1 n2 n3 n4");
}

/* How a cluster was created is learned by who joins, unless something else was chosen. */
static void what_a_cluster_has_fixed_is_learned(void **state)
{
    (void)state;
    struct buf lines = {0};
    accepts("| GROUPS=6 CACHE_WRITE_POLICY=back CACHE_LEASE=3s");
    config_fixed_lines(&c, &lines);
    accepts("| GROUPS=0 CACHE_LEASE=3000");
    assert_true(config_adopt_fixed(&c, buf_slice(&lines), &error));
    assert_int_equal(config_number(&c, SETTING_GROUPS), 6);
    assert_string_equal(config_text(&c, SETTING_CACHE_WRITE_POLICY), "back");
    accepts("| GROUPS=12");
    assert_false(config_adopt_fixed(&c, buf_slice(&lines), &error));
    assert_non_null(memmem(error.ptr, error.len, "GROUPS=12 is set, but the cluster was created with 6", 52));
    accepts("");
    buf_clear(&error);
    assert_false(config_adopt_fixed(&c, SLICE_LIT("CONSENSUS_TYPE=dice\n"), &error));
    assert_non_null(memmem(error.ptr, error.len, "start a newer one", 17));
    assert_true(config_adopt_fixed(&c, SLICE_LIT("A_SETTING_OF_TOMORROW=1\n"), &error));
    buf_fini(&lines);
}

static void what_is_odd_but_works_is_a_warning(void **state)
{
    (void)state;
    accepts("--num-partitions=1024");
    assert_false(warns("NUM_PARTITIONS"));
    refuses("--num-partitions=1025", "NUM_PARTITIONS~a number from 1 to 1024");
    accepts("| NODE_ID=n1 CLUSTER_NODES=a:7380,b:1");
    assert_true(warns("even number"));
    accepts("| NODE_ID=n1 REPLICATION_FACTOR=5 " THREE);
    assert_true(warns("REPLICATION_FACTOR=5"));
    assert_int_equal(config_number(&c, SETTING_REPLICATION_FACTOR), 5);
    accepts("| HEARTBEAT_INTERVAL=100");
    assert_true(warns("late heartbeat"));
    accepts("| NODE_ID=n1 PEER_PORT=9 " THREE);
    assert_true(warns("PEER_PORT=9"));
}

static void open_doors_need_locks(void **state)
{
    (void)state;
    refuses("| NODE_HOST=0.0.0.0", "NODE_HOST=0.0.0.0~REQUIREPASS~PEER_SECRET");
    refuses("| NODE_HOST=:: REQUIREPASS=x", "PEER_SECRET");
    refuses("| NODE_HOST=10.0.0.1 PEER_SECRET=0123456789abcdef", "REQUIREPASS");
    refuses("| NODE_HOST=127.example.com", "NODE_HOST=127.example.com");
    accepts("| NODE_HOST=0.0.0.0 REQUIREPASS=x PEER_SECRET=0123456789abcdef");
    accepts("| NODE_HOST=0.0.0.0 ACL_FILE=users PEER_KEYS=keys");
    accepts("| NODE_HOST=127.0.0.3");
    accepts("| NODE_HOST=localhost");
}

static void secrets_come_from_files_and_are_never_shown(void **state)
{
    (void)state;
    static const struct fake_file files[] = {{"pw", "hunter2\nsecond line\n", 0}, {"conf", "PEER_SECRET_FILE=ps\n", 0},
                                             {"ps", "0123456789abcdef0123", 0},  {NULL, NULL, 0}};
    assert_true(load("--requirepass-file pw --config conf", files));
    assert_string_equal(config_text(&c, SETTING_REQUIREPASS), "hunter2");
    assert_string_equal(config_text(&c, SETTING_PEER_SECRET), "0123456789abcdef0123");
    struct buf out = {0};
    config_print(&c, &out);
    assert_null(memmem(out.ptr, out.len, "hunter2", 7));
    assert_null(memmem(out.ptr, out.len, "0123456789abcdef", 16));
    assert_non_null(memmem(out.ptr, out.len, "REQUIREPASS=***", 15));
    buf_fini(&out);
    assert_true(load("| REQUIREPASS_FILE=pw", files));
    assert_string_equal(config_text(&c, SETTING_REQUIREPASS), "hunter2");
    refuses("| REQUIREPASS_FILE=gone", "REQUIREPASS_FILE~cannot be read");
    refuses("--requirepass hunter2", "requirepass~command line");
    assert_null(strstr((char *)error.ptr, "hunter2"));
    refuses("--node-id-file x", "--node-id-file");
    char words[400] = "| REQUIREPASS=";
    memset(words + strlen(words), 's', 300);
    refuses(words, "REQUIREPASS=***");
}

static void help_names_every_setting(void **state)
{
    (void)state;
    struct buf out = {0};
    config_help(&out);
    for (int i = 0; i < SETTING_COUNT; i++) {
        assert_non_null(memmem(out.ptr, out.len, setting_table[i].name, strlen(setting_table[i].name)));
    }
    buf_fini(&out);
    accepts("--help | NODE_PORT=bad");
    assert_int_equal(c.action, CONFIG_HELP);
    accepts("--check-config");
    assert_int_equal(c.action, CONFIG_CHECK);
}

static void what_is_printed_shows_values_and_sources(void **state)
{
    (void)state;
    accepts("| NODE_ID=n2 LOCK_TTL=2m CACHE_SIZE=64mb " THREE);
    struct buf out = {0};
    config_print(&c, &out);
    buf_put_u8(&out, 0);
    assert_non_null(strstr((char *)out.ptr, "LOCK_TTL=2m "));
    assert_non_null(strstr((char *)out.ptr, "# environment"));
    assert_non_null(strstr((char *)out.ptr, "# this node n2 is node 2 at 127.0.0.1:7390\n"));
    buf_fini(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(defaults_are_one_node_on_loopback),
        cmocka_unit_test(the_nearer_source_wins),
        cmocka_unit_test(values_have_units),
        cmocka_unit_test(bad_values_are_named),
        cmocka_unit_test(names_cannot_be_paths),
        cmocka_unit_test(unknown_names_get_the_nearest),
        cmocka_unit_test(variables_of_others_are_left_alone),
        cmocka_unit_test(addresses_of_services_are_no_ports),
        cmocka_unit_test(a_name_with_our_prefix_needs_no_other),
        cmocka_unit_test(files_are_read_as_people_write_them),
        cmocka_unit_test(secrets_are_what_they_were),
        cmocka_unit_test(a_line_with_two_readings_is_refused),
        cmocka_unit_test(paths_begin_at_home),
        cmocka_unit_test(members_are_read),
        cmocka_unit_test(bad_members_are_refused),
        cmocka_unit_test(numbers_of_names),
        cmocka_unit_test(settings_must_agree),
        cmocka_unit_test(pbft_asks_more_of_the_others),
        cmocka_unit_test(what_a_cluster_has_fixed_is_learned),
        cmocka_unit_test(what_is_odd_but_works_is_a_warning),
        cmocka_unit_test(open_doors_need_locks),
        cmocka_unit_test(secrets_come_from_files_and_are_never_shown),
        cmocka_unit_test(help_names_every_setting),
        cmocka_unit_test(what_is_printed_shows_values_and_sources),
    };
    return cmocka_run_group_tests(tests, NULL, finish);
}
