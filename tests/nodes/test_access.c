/* Tests users and ACL rules. Rules must be parsed and printed as Redis does, the compiled permissions must agree with a
 * simple model that scans the rules, and users must survive a restart. */
#include "one_node.h"

#include "nodes/replicated/access/access_change.h"
#include "nodes/replicated/access/access_machine.h"
#include "nodes/replicated/access/password.h"
#include "nodes/replicated/access/rights.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/observability/console_views.h"
#include "nodes/doors/auth/access_check.h"
#include "utils/glob.h"
#include "utils/limits.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static struct access_catalogue *catalogue;

/* Applies the rules to a new user. Returns the user's description, or the first error. */
static const char *after(const char *rules)
{
    static char text[4096];
    struct access_user u;
    struct access_name_checker checker = access_name_checker_of(catalogue);
    struct buf line = {0};
    access_user_init(&u);
    const char *why = access_user_parse(&u, slice_str(rules), &checker);
    if (why == NULL) {
        access_user_describe(&u, &line);
        snprintf(text, sizeof text, "%.*s", (int)line.len, (const char *)line.ptr);
    }
    access_user_fini(&u);
    buf_fini(&line);
    return why != NULL ? why : text;
}

static void test_rules_become_one_line(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"", "off resetchannels -@all"},
        {"on nopass ~* &* +@all", "on nopass ~* &* +@all"},
        {"~orders:* %R~price:* +@read +lock.acquire",
         "off ~orders:* %R~price:* resetchannels -@all +@read +lock.acquire"},
        {"%R~a %W~a", "off ~a resetchannels -@all"},
        {"%rw~a %R~b", "off ~a %R~b resetchannels -@all"},
        {"~a ~* resetkeys ~b", "off ~b resetchannels -@all"},
        {"+GET +@READ +get", "off resetchannels -@all +@read +get"},
        {"+client|kill +client -client|list +client", "off resetchannels -@all +client"},
        {"+get -get", "off resetchannels -@all -get"},
        {"allkeys allchannels allcommands -@dangerous", "off ~* &* +@all -@dangerous"},
        {"+get (~a +set) (%R~b +get &x)",
         "off resetchannels -@all +get (~a resetchannels -@all +set) (%R~b resetchannels &x -@all +get)"},
        {"(~a) clearselectors", "off resetchannels -@all"},
        {"+select|0 +select|1", "off resetchannels -@all +select|0 +select|1"},
        {"on ~a +get reset", "off resetchannels -@all"},
        {"nopass #aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
         "off #aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa resetchannels -@all"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_string_equal(after(rows[i][0]), rows[i][1]);
        char again[4096];
        snprintf(again, sizeof again, "%s", after(rows[i][1])); /* A description parses back to itself. */
        assert_string_equal(again, rows[i][1]);
    }
}

static void test_bad_rules_are_refused(void **state)
{
    (void)state;
    static const char *const syntax[] = {"foo", "%~a", "%X~a", "%RR~a", "(on)", "(reset)", "(+get", "%", "()x"};
    static const char *const unknown[] = {"+nothing",        "-nothing",   "+@nothing", "+", "-",
                                          "+config|nothing", "-get|first", "+get|a|b",  "+@"};
    for (size_t i = 0; i < sizeof syntax / sizeof syntax[0]; i++) {
        assert_string_equal(after(syntax[i]), access_syntax_error);
    }
    for (size_t i = 0; i < sizeof unknown / sizeof unknown[0]; i++) {
        assert_string_equal(after(unknown[i]), access_unknown_command);
    }
    assert_string_equal(after("#1234"), access_bad_hash);
    assert_string_equal(
        after("#$argon2id$v=19$m=99999999,t=2,p=1$aaaaaaaaaaaaaaaaaaaaaa$aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"),
        access_bad_hash);
    assert_string_equal(after("!aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"), access_no_password);
    assert_non_null(strstr(after("~* ~a"), "after the * pattern"));
    assert_non_null(strstr(after("&* &a"), "after the * pattern"));
}

/* --- Permissions, compared with a model */

static struct access_rights rights_of(const char *rules)
{
    struct access_user u;
    struct access_rights r;
    access_user_init(&u);
    assert_null(access_user_parse(&u, slice_str(rules), NULL));
    access_rights_compile(&r, &u, catalogue);
    access_user_fini(&u);
    return r;
}

static enum access_verdict check_in(const struct access_rights *r, uint32_t database, const char *command_line)
{
    slice_t argv[16], rest = slice_str(command_line);
    uint32_t argc = 0;
    struct access_refusal no;
    while ((argv[argc] = access_next_token(&rest)).len > 0) {
        argc++;
    }
    const struct command *cmd = catalogue->entries[access_command_id(catalogue, argv[0])].cmd;
    return access_rights_allow(r, catalogue, cmd, argv, argc, database, &no) ? ACCESS_ALLOWED : no.verdict;
}

static enum access_verdict check(const struct access_rights *r, const char *command_line)
{
    return check_in(r, 0, command_line);
}

static void test_database_rules_are_parsed(void **state)
{
    (void)state;
    assert_string_equal(after("db=2 DB=15,0,15"), "off resetchannels db=0,15 -@all");
    assert_string_equal(after("db=1 alldbs"), "off resetchannels -@all");
    assert_string_equal(after("db=1 reset"), "off resetchannels -@all");
    assert_string_equal(after("resetdbs (db=2) ()"),
                        "off resetchannels resetdbs -@all (resetchannels db=2 -@all) (resetchannels -@all)");
    static const char *const bad[] = {"db", "db=", "db=1,", "db=,1", "db=a", "db=-1", "db=16", "db=4294967297"};
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_non_null(strstr(after(bad[i]), "Syntax error"));
    }
}

static void test_commands_need_their_databases(void **state)
{
    (void)state;
    static const struct {
        const char *rules;
        uint32_t selected;
        const char *allowed, *refused;
    } rows[] = {
        {"db=3", 0, "select 3", "select 0"},
        {"db=3", 0, "client setinfo lib-name x", "get k"},
        {"db=3", 0, "script load x", "eval x 1 {db#3}k"},
        {"db=3", 0, "sort {db#3}k", "sort {db#3}k get *"},
        {"db=3", 0, "set {db#3}k v fence r 1", "rename {db#3}k k"},
        {"db=3", 3, "get {db#5}k", "move k 5"},
        {"db=3", 3, "copy 1 2 db 3", "copy a b db 3 replace db 5"},
        {"db=3", 3, "flushdb", "flushall"},
        {"db=3", 3, "acl whoami", "acl setuser u alldbs"},
        {"db=3", 3, "subscribe a __keyspace@3__:k", "subscribe a __keyspace@13__:k"},
        {"db=3", 3, "psubscribe __keyevent@*", "publish __keyevent@0__:del k"},
        {"db=0", 0, "mget a {db#16}k", "mget a {db#5}k"},
        {"db=0", 0, "queue.publish t m", "queue.publish {db#5}t m"},
        {"db=0", 0, "lock.list", "lock.acquireall shared 2 a {db#5}r"},
        {"db=0,3", 3, "move k 0", "move {db#5}k 0"},
        {"db=0,3", 3, "copy {db#5}a b db 0", "copy a {db#5}b db 0"},
        {"db=3 (db=5 ~* +get)", 5, "get k", "set k v"},
        {"db=3 (db=5 ~* +@all)", 5, "set k v", "move k 3"},
        {"db=3 (+session.end)", 3, "session.end 1", "session.list"},
        {"resetdbs", 0, "ping", "dbsize"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        char rules[64];
        snprintf(rules, sizeof rules, "~* &* +@all %s", rows[i].rules);
        struct access_rights r = rights_of(rules);
        if (check_in(&r, rows[i].selected, rows[i].allowed) != ACCESS_ALLOWED ||
            check_in(&r, rows[i].selected, rows[i].refused) != ACCESS_NO_DATABASE) {
            fail_msg("%s must allow %s, and refuse %s", rules, rows[i].allowed, rows[i].refused);
        }
        assert_false(access_rights_read_all(&r));
        access_rights_fini(&r);
    }
}

static void test_names_of_all_kinds_need_permission(void **state)
{
    (void)state;
    static const struct {
        const char *command_line;
        enum access_verdict verdict;
    } rows[] = {
        {"get both:1", ACCESS_ALLOWED},
        {"set both:1 x", ACCESS_ALLOWED},
        {"get read:1", ACCESS_ALLOWED},
        {"set read:1 x", ACCESS_NO_KEY},
        {"get write:1", ACCESS_NO_KEY},
        {"set write:1 x", ACCESS_ALLOWED},
        {"set write:1 x get", ACCESS_NO_KEY},
        {"incr write:1", ACCESS_NO_KEY},
        {"exists write:1", ACCESS_ALLOWED},
        {"get other", ACCESS_NO_KEY},
        {"mget both:1 other", ACCESS_NO_KEY},
        {"copy read:1 write:1", ACCESS_ALLOWED},
        {"copy write:1 read:1", ACCESS_NO_KEY},
        {"rename both:1 write:1", ACCESS_ALLOWED},
        {"lock.acquire both:1 exclusive", ACCESS_ALLOWED},
        {"lock.acquire read:1 exclusive", ACCESS_NO_KEY},
        {"lock.info read:1", ACCESS_ALLOWED},
        {"lock.acquireall exclusive 2 both:1 other", ACCESS_NO_KEY},
        {"queue.publish write:1 x", ACCESS_ALLOWED},
        {"queue.publish write:1 x fence other 1", ACCESS_NO_KEY},
        {"queue.publish write:1 x fence read:1 1", ACCESS_ALLOWED},
        {"queue.consume read:1 group g consumer c", ACCESS_ALLOWED},
        {"queue.consume write:1 group g consumer c", ACCESS_NO_KEY},
        {"xreadgroup group g c streams read:1 >", ACCESS_ALLOWED},
        {"eval x 1 read:1", ACCESS_NO_KEY},
        {"subscribe news", ACCESS_NO_CHANNEL},
        {"subscribe chat:1", ACCESS_ALLOWED},
        {"client id", ACCESS_ALLOWED},
        {"client kill x", ACCESS_NO_COMMAND},
        {"client", ACCESS_ALLOWED},
        {"flushall", ACCESS_NO_COMMAND},
        {"auth x", ACCESS_ALLOWED},
    };
    struct access_rights r = rights_of("~both:* %R~read:* %W~write:* &chat:* +@all -@dangerous");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (check(&r, rows[i].command_line) != rows[i].verdict) {
            fail_msg("%s: %d, not %d", rows[i].command_line, check(&r, rows[i].command_line), rows[i].verdict);
        }
    }
    access_rights_fini(&r);
    r = rights_of("~a +get (~b +set) (~c +get +set)");
    assert_int_equal(check(&r, "get a"), ACCESS_ALLOWED);
    assert_int_equal(check(&r, "set a 1"), ACCESS_NO_KEY);
    assert_int_equal(check(&r, "set b 1"), ACCESS_ALLOWED);
    assert_int_equal(check(&r, "get b"), ACCESS_NO_KEY);
    assert_int_equal(check(&r, "mget a c"), ACCESS_NO_COMMAND);
    access_rights_fini(&r);
    r = rights_of("~* +select|0");
    assert_int_equal(check(&r, "select 0"), ACCESS_ALLOWED);
    assert_int_equal(check(&r, "select 1"), ACCESS_NO_COMMAND);
    access_rights_fini(&r);
}

static bool is_about(slice_t name, const struct access_entry *e)
{
    char full[ENTRY_NAME_MAX], of[COMMAND_NAME_MAX + 1];
    enum access_category category;
    access_entry_name(e, full);
    command_lower_name(e->cmd, of);
    if (name.ptr[0] == '@') {
        return access_category_find(slice_of(name.ptr + 1, name.len - 1), &category) && e->categories >> category & 1;
    }
    return slice_eq(name, slice_str(full)) || slice_eq(name, slice_str(of));
}

/* The model: the last rule that matches a command decides, and any key pattern may match, regardless of order. */
static enum access_verdict model(const char *rules, const struct access_entry *e, const char *key)
{
    bool command = false, all = false;
    slice_t rest = slice_str(rules), w;
    while ((w = access_next_token(&rest)).len > 0) {
        if (slice_eq(w, SLICE_LIT("+@all")) || slice_eq(w, SLICE_LIT("-@all"))) {
            command = w.ptr[0] == '+';
        } else if (w.ptr[0] == '+' || w.ptr[0] == '-') {
            command = is_about(slice_of(w.ptr + 1, w.len - 1), e) ? w.ptr[0] == '+' : command;
        } else if (w.ptr[0] == '~') {
            all = all || glob_match(slice_of(w.ptr + 1, w.len - 1), slice_str(key));
        }
    }
    return !command ? ACCESS_NO_COMMAND : all ? ACCESS_ALLOWED : ACCESS_NO_KEY;
}

static void test_random_rules_agree_with_the_model(void **state)
{
    (void)state;
    static const char *const command_rules[] = {"+@all",      "-@all",       "+@read",   "-@read",  "+@write",
                                                "-@write",    "+@string",    "-@string", "+@lock",  "-@dangerous",
                                                "+get",       "-get",        "+strlen",  "-strlen", "+lock.info",
                                                "-lock.info", "+queue.info", "+@queue",  "-@slow",  "+@fast"};
    static const char *const keys[] = {"~a*", "~b", "~[cd]", "~?x"}, *const names[] = {"a", "ab", "b", "c", "e", "ex"},
                             *const commands[] = {"GET", "STRLEN", "LOCK.INFO", "QUEUE.INFO", "TTL"};
    struct prng p;
    prng_init(&p, 11);
    for (int round = 0; round < 4000; round++) {
        char rules[512] = "";
        for (uint64_t n = 1 + prng_below(&p, 8); n > 0; n--) {
            bool key = prng_below(&p, 4) == 0;
            strcat(strcat(rules, " "),
                   key ? keys[prng_below(&p, 4)]
                       : command_rules[prng_below(&p, sizeof command_rules / sizeof command_rules[0])]);
        }
        struct access_rights direct = rights_of(rules), kept = rights_of(after(rules));
        const char *name = names[prng_below(&p, 6)], *command = commands[prng_below(&p, 5)];
        char line[64];
        snprintf(line, sizeof line, "%s %s", command, name);
        enum access_verdict want =
            model(rules, &catalogue->entries[access_command_id(catalogue, slice_str(command))], name);
        if (check(&direct, line) != want || check(&kept, line) != want) {
            fail_msg("%s: %s: %d and %d, not %d", rules, line, check(&direct, line), check(&kept, line), want);
        }
        access_rights_fini(&direct);
        access_rights_fini(&kept);
    }
}

/* Administrators grant permissions by category, so a command without a category would be overlooked. */
static void test_each_command_has_a_category(void **state)
{
    (void)state;
    const uint32_t generic = 1u << CATEGORY_READ | 1u << CATEGORY_WRITE | 1u << CATEGORY_FAST | 1u << CATEGORY_SLOW |
                             1u << CATEGORY_BLOCKING;
    for (uint32_t i = 0; i < catalogue->n; i++) {
        const struct access_entry *e = &catalogue->entries[i];
        bool by_sub = e->subs > 0 || e->sub.len > 0;
        if ((e->categories & ~generic) == 0 && !by_sub && strcmp(e->cmd->group, "server") != 0) {
            fail_msg("%s is of group \"%s\", which has no category: see GROUPS of command_catalogue.c", e->cmd->name,
                     e->cmd->group);
        }
        if ((e->denied_by & (1u << CATEGORY_FAST | 1u << CATEGORY_SLOW)) == 0) {
            fail_msg("%s is neither fast nor slow", e->cmd->name);
        }
    }
}

static void test_each_console_view_has_a_permission(void **state)
{
    (void)state;
    const struct view *v;
    for (uint32_t i = 0; (v = view_at(i)) != NULL; i++) {
        /* A subcommand may follow the command's name, as in CLIENT LIST. */
        slice_t name = v->command != NULL ? slice_of(v->command, strcspn(v->command, " ")) : SLICE_NONE;
        if (access_command_id(catalogue, name) == UINT32_MAX) {
            fail_msg("the view %s does not say which command shows as much", v->name);
        }
    }
}

static void test_passwords_match_their_hashes(void **state)
{
    (void)state;
    static const uint8_t salt[PASSWORD_SALT_BYTES] = {1, 2, 3};
    struct buf hash = {0};
    password_hash(SLICE_LIT("secret"), salt, &hash);
    assert_true(password_hash_is_valid(buf_slice(&hash)) && password_hash_is_slow(buf_slice(&hash)));
    assert_true(password_matches(SLICE_LIT("secret"), buf_slice(&hash)));
    assert_false(password_matches(SLICE_LIT("secret "), buf_slice(&hash)));
    assert_false(password_matches(SLICE_NONE, buf_slice(&hash)));
    /* This is the output of sha256sum for "secret". */
    slice_t sha = SLICE_LIT("2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b");
    assert_true(password_matches(SLICE_LIT("secret"), sha) && !password_matches(SLICE_LIT("Secret"), sha));
    buf_clear(&hash);
    password_hash(SLICE_NONE, salt, &hash);
    assert_true(password_matches(SLICE_LIT(""), buf_slice(&hash)));
    buf_fini(&hash);
}

/* --- The replicated state */

static enum access_result change(struct access_machine *m, uint64_t index, uint64_t seq, uint64_t version,
                                 const char *name, const char *line)
{
    struct access_table put = {0};
    struct buf op = {0};
    struct request_id req;
    access_table_put(&put, slice_str(name), slice_str(line));
    access_op_encode((struct request_id){7, seq}, version, &put, NULL, &op);
    enum access_result r = access_machine_apply(m, CLUSTER_VERSION_NEWEST, index, buf_slice(&op), &req);
    assert_int_equal(req.seq, seq);
    for (size_t cut = 0; cut < op.len; cut++) {
        assert_int_equal(access_machine_apply(m, CLUSTER_VERSION_NEWEST, index + 1, slice_of(op.ptr, cut), &req),
                         ACCESS_BAD);
    }
    access_table_fini(&put);
    buf_fini(&op);
    return r;
}

static void test_a_change_needs_the_current_version(void **state)
{
    (void)state;
    struct access_machine m = {0}, copy = {0};
    assert_int_equal(change(&m, 10, 1, 0, "alice", "on"), ACCESS_DONE);
    assert_int_equal(change(&m, 11, 2, 0, "bob", "on"), ACCESS_CONFLICT);
    assert_int_equal(change(&m, 12, 3, 10, "bob", "on"), ACCESS_DONE);
    assert_int_equal(change(&m, 13, 1, 0, "alice", "on"), ACCESS_DONE); /* A retry of the first request succeeds. */
    assert_int_equal(m.table.version, 12);
    assert_int_equal(m.table.n, 2);
    access_machine_snapshot_begin(&m);
    assert_int_equal(change(&m, 20, 4, 12, "carol", "on"), ACCESS_DONE); /* The snapshot must not include this. */
    while (!access_machine_snapshot_step(&m, 7, &copy.restored)) {
    }
    assert_true(access_machine_restore_end(&copy));
    assert_int_equal(copy.table.n, 2);
    assert_int_equal(change(&copy, 20, 4, 12, "carol", "on"), ACCESS_DONE);
    assert_true(copy.digest == m.digest);
    access_machine_fini(&m);
    access_machine_fini(&copy);
}

/* Applies a change that first deletes the user `drop`, if given, and then gives `name` rules of `line_bytes` bytes. */
static enum access_result resize(struct access_machine *m, uint32_t cluster_version, const char *drop, const char *name,
                                 size_t line_bytes)
{
    static const uint8_t line[LIMIT_USERS_BYTES];
    struct access_table puts = {0}, drops = {0};
    struct buf op = {0};
    struct request_id req;
    uint64_t index = m->table.version + 1;
    access_table_put(&puts, slice_str(name), slice_of(line, line_bytes));
    if (drop != NULL) {
        access_table_put(&drops, slice_str(drop), SLICE_LIT("-"));
    }
    access_op_encode((struct request_id){7, index}, m->table.version, &puts, &drops, &op);
    enum access_result result = access_machine_apply(m, cluster_version, index, buf_slice(&op), &req);
    access_table_fini(&puts);
    access_table_fini(&drops);
    buf_fini(&op);
    return result;
}

static void test_a_full_table_accepts_changes_that_fit(void **state)
{
    (void)state;
    enum { HALF = LIMIT_USERS_BYTES / 2 - 1, OLDER = FEATURE_ENGINE - 1 };
    struct access_machine m = {0};
    assert_int_equal(resize(&m, OLDER, NULL, "a", HALF), ACCESS_DONE);
    assert_int_equal(resize(&m, OLDER, NULL, "b", HALF), ACCESS_DONE);
    assert_int_equal(m.table.bytes, LIMIT_USERS_BYTES);
    /* Replicas that run an older release refuse this deletion, so the older cluster version must refuse it too. */
    assert_int_equal(resize(&m, OLDER, "a", "a", 0), ACCESS_TOO_LARGE);
    assert_int_equal(resize(&m, FEATURE_ENGINE, NULL, "c", 1), ACCESS_TOO_LARGE);
    assert_int_equal(resize(&m, FEATURE_ENGINE, NULL, "a", HALF + 1), ACCESS_TOO_LARGE);
    assert_int_equal(resize(&m, FEATURE_ENGINE, "a", "a", HALF + 1), ACCESS_TOO_LARGE); /* "a" is freed only once. */
    assert_int_equal(resize(&m, FEATURE_ENGINE, NULL, "a", HALF), ACCESS_DONE);
    assert_int_equal(resize(&m, FEATURE_ENGINE, "a", "c", HALF), ACCESS_DONE);
    assert_int_equal(resize(&m, FEATURE_ENGINE, "b", "b", 0), ACCESS_DONE);
    assert_int_equal(m.table.bytes, HALF + 1);
    access_machine_fini(&m);
}

static void test_users_outlive_the_process(void **state)
{
    (void)state;
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    one_open(&o, 2, DOOR_RESP);
    assert_string_equal(one_ask(&o, 1, "ACL SETUSER alice on >secret ~orders:* %R~price:* +@read +lock.acquire"),
                        "+OK\r\n");
    assert_string_equal(one_ask(&o, 2, "AUTH alice wrong"),
                        "-WRONGPASS invalid username-password pair or user is disabled.\r\n");
    assert_string_equal(one_ask(&o, 2, "AUTH alice secret"), "+OK\r\n");
    assert_non_null(
        strstr(one_ask(&o, 2, "SET orders:1 x"), "-NOPERM this user has no permissions to run the 'set' command"));
    assert_true(one_make_snapshot(&o));
    assert_true(one_restart(&o));
    one_open(&o, 3, DOOR_RESP);
    assert_string_equal(one_ask(&o, 3, "AUTH alice secret"), "+OK\r\n");
    assert_non_null(strstr(one_ask(&o, 3, "GET other"), "-NOPERM"));
    one_stop(&o);
}

/* A node remembers the passwords that it has verified, and must forget one that is removed. */
static void test_a_removed_password_stops_working(void **state)
{
    (void)state;
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    one_open(&o, 2, DOOR_RESP);
    assert_string_equal(one_ask(&o, 1, "ACL SETUSER alice on >old"), "+OK\r\n");
    assert_string_equal(one_ask(&o, 2, "AUTH alice old"), "+OK\r\n");
    assert_string_equal(one_ask(&o, 1, "ACL SETUSER alice resetpass >new"), "+OK\r\n");
    assert_non_null(strstr(one_ask(&o, 2, "AUTH alice old"), "-WRONGPASS"));
    assert_string_equal(one_ask(&o, 2, "AUTH alice new"), "+OK\r\n");
    one_stop(&o);
}

static void test_simultaneous_logins_share_one_hash(void **state)
{
    (void)state;
    static const char *const LOGINS[] = {"AUTH alice secret\r\n", "AUTH alice wrong\r\n", "AUTH alice secret\r\n",
                                         "AUTH bob secret\r\n", "AUTH alice secret\r\n"};
    enum { COUNT = sizeof LOGINS / sizeof LOGINS[0], FIRST = 2 };
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    assert_string_equal(one_ask(&o, 1, "ACL SETUSER alice on >secret"), "+OK\r\n");
    assert_string_equal(one_ask(&o, 1, "ACL SETUSER bob on >other"), "+OK\r\n");
    o.workers_wait = true;
    o.works_done = 0;
    for (conn_id_t i = 0; i < COUNT; i++) {
        one_open(&o, FIRST + i, DOOR_RESP);
        one_send(&o, FIRST + i, LOGINS[i]);
    }
    o.workers_wait = false;
    one_run(&o, 2000);
    for (conn_id_t i = 0; i < COUNT; i++) {
        assert_non_null(strstr(one_take(&o, FIRST + i), strstr(LOGINS[i], "alice secret") ? "+OK" : "-WRONGPASS"));
    }
    assert_int_equal(o.works_done, 3);
    one_stop(&o);
}

/* An ACL file that was written before RESTORE existed must not keep its node from starting. */
static void test_restore_does_not_leave_the_default_user_open(void **state)
{
    (void)state;
    assert_false(
        access_text_leaves_default_open(SLICE_LIT("user default on nopass ~* +@keyspace -flushall -flushdb -swapdb")));
    assert_true(access_text_leaves_default_open(SLICE_LIT("user default on nopass ~* +@keyspace")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_rules_become_one_line),
                                       cmocka_unit_test(test_bad_rules_are_refused),
                                       cmocka_unit_test(test_database_rules_are_parsed),
                                       cmocka_unit_test(test_commands_need_their_databases),
                                       cmocka_unit_test(test_names_of_all_kinds_need_permission),
                                       cmocka_unit_test(test_random_rules_agree_with_the_model),
                                       cmocka_unit_test(test_each_command_has_a_category),
                                       cmocka_unit_test(test_restore_does_not_leave_the_default_user_open),
                                       cmocka_unit_test(test_each_console_view_has_a_permission),
                                       cmocka_unit_test(test_passwords_match_their_hashes),
                                       cmocka_unit_test(test_a_change_needs_the_current_version),
                                       cmocka_unit_test(test_a_full_table_accepts_changes_that_fit),
                                       cmocka_unit_test(test_a_removed_password_stops_working),
                                       cmocka_unit_test(test_simultaneous_logins_share_one_hash),
                                       cmocka_unit_test(test_users_outlive_the_process)};
    catalogue = access_catalogue_new();
    int failed = cmocka_run_group_tests_name("access", tests, NULL, NULL);
    free(catalogue);
    return failed;
}
