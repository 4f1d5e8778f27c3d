/* Tests the Redis store with a server that loses replies, restarts, is flushed, is full or reverts to older data, and
 * with a second process that takes the store over (docs/internals/redis-store.md). */
#include "fixture.h"
#include "redis_server.h"

#include "storage/embedded/embedded.h"
#include "storage/redis/server_check.h"
#include "storage/redis/redis_files.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

/* A simulated node process that keeps its state in the Redis server. */
struct process {
    struct redis_link link, real;
    struct files files;
    struct store *store;
    unsigned calls, lose_every;
};

static struct redis_server server;
static uint64_t token;

/* Executes a command on the server, but loses every lose_every-th reply. */
static bool lossy_call(void *ctx, unsigned lane, const slice_t *argv, size_t n, struct redis_reply *out)
{
    struct process *p = ctx;
    return p->real.call(p->real.ctx, lane, argv, n, out) && (p->lose_every == 0 || ++p->calls % p->lose_every != 0);
}
static bool lossy_retry(void *ctx, unsigned lane)
{
    return ((struct process *)ctx)->real.retry(((struct process *)ctx)->real.ctx, lane);
}
static const char *lossy_why(void *ctx, unsigned lane)
{
    return ((struct process *)ctx)->real.why(((struct process *)ctx)->real.ctx, lane);
}

static enum store_status begin(struct process *p, unsigned lose_every, struct store_recovery *r, struct buf *error)
{
    struct buf warnings = {0};
    token++;
    struct redis_files_options o = {.prefix = SLICE_LIT("test"), .node_name = SLICE_LIT("n1"), .token = token};
    struct store_options s = fixture_options();
    *p = (struct process){.link = {p, lossy_call, lossy_retry, lossy_why}, .lose_every = lose_every};
    redis_link_open(&server.url, "n1", &p->real);
    enum store_status st = redis_files_open(&p->link, &o, &p->files, &warnings, error);
    assert_int_equal(warnings.len, 0); /* There is no durability warning, because this server syncs every write. */
    return st == STORE_OK ? fixture_open_files(&p->files, &s, &p->store, r, error) : st;
}

static void must_begin(struct process *p, unsigned lose_every, struct store_recovery *r)
{
    struct buf error = {0};
    struct store_recovery own;
    enum store_status st = begin(p, lose_every, r != NULL ? r : &own, &error);
    if (st != STORE_OK) {
        fail_msg("%.*s", (int)error.len, (const char *)error.ptr);
    }
    if (r == NULL) {
        store_recovered_free(&own);
    }
}

static void end(struct process *p)
{
    store_abandon(p->store);
    redis_files_close(&p->files);
    redis_link_close(&p->real);
}

static enum store_status write_some(struct store *s, struct model *m, unsigned n)
{
    struct buf b = {0};
    enum store_status st = STORE_OK;
    for (unsigned i = 0; st == STORE_OK && i < n; i++) {
        buf_clear(&b);
        model_entries(m, &b, 0, m->g[0].last + 1, 1, 1);
        st = store_append(s, buf_slice(&b));
        st = st == STORE_OK ? store_sync(s) : st;
        assert_true(st != STORE_OK || store_prepare(s, NULL) == STORE_OK);
    }
    buf_fini(&b);
    return st;
}

static void expect_all(const struct model *m)
{
    struct process p;
    struct store_recovery r;
    must_begin(&p, 0, &r);
    assert_true(model_equals(m, &r));
    store_recovered_free(&r);
    end(&p);
}

static int fresh_server(void **state)
{
    (void)state;
    if (redis_server_is_here()) {
        redis_server_start(&server);
    }
    return 0;
}

static int end_server(void **state)
{
    (void)state;
    if (server.pid > 0) {
        redis_server_end(&server);
    }
    return 0;
}

static void need_server(void)
{
    if (server.pid == 0) {
        print_message("no Redis server is installed\n");
        skip();
    }
}

static void test_a_write_whose_reply_is_lost_is_done_once(void **state)
{
    (void)state;
    need_server();
    struct model m = {0};
    struct process p;
    must_begin(&p, 3, NULL);
    assert_int_equal(write_some(p.store, &m, 60), STORE_OK);
    assert_int_equal(snapshot_make(p.store, 1, 3, 1), STORE_OK);
    assert_true(snapshot_is(p.store, 1, 3));
    end(&p);
    must_begin(&p, 0, NULL);
    assert_true(snapshot_is(p.store, 1, 3));
    end(&p);
}

static void test_a_replaced_process_cannot_write(void **state)
{
    (void)state;
    need_server();
    struct model m = {0}, gone = {0};
    struct process old, next;
    must_begin(&old, 0, NULL);
    assert_int_equal(write_some(old.store, &m, 5), STORE_OK);
    must_begin(&next, 0, NULL);
    gone = m;
    assert_int_equal(write_some(old.store, &gone, 1), STORE_LOCKED);
    assert_non_null(strstr(store_error(old.store, STORE_LOG), "another process with this NODE_ID"));
    assert_int_equal(write_some(next.store, &m, 5), STORE_OK);
    end(&old);
    end(&next);
    expect_all(&m);
}

static void test_a_restart_with_all_data_is_waited_for(void **state)
{
    (void)state;
    need_server();
    struct model m = {0};
    struct process p;
    must_begin(&p, 0, NULL);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(write_some(p.store, &m, 10), STORE_OK);
        redis_server_kill(&server);
        redis_server_start(&server);
    }
    assert_int_equal(write_some(p.store, &m, 10), STORE_OK);
    end(&p);
    expect_all(&m);
}

/* Checks that after the server has lost data, writes fail and a new process refuses to start until an operator
 * intervenes. */
static void expect_loss(struct process *p, struct model *m)
{
    struct buf error = {0};
    struct process next;
    struct store_recovery r;
    assert_int_equal(write_some(p->store, m, 1), STORE_FAILED);
    assert_non_null(strstr(store_error(p->store, STORE_LOG), "has lost writes"));
    end(p);
    assert_int_equal(begin(&next, 0, &r, &error), STORE_CORRUPT);
    buf_put_u8(&error, 0);
    assert_non_null(strstr((const char *)error.ptr, "one node at a time: redis-cli --scan --pattern 'test:{n1}*'"));
    redis_link_close(&next.real);
    buf_fini(&error);
}

static void test_a_flush_is_noticed(void **state)
{
    (void)state;
    need_server();
    struct model m = {0};
    struct process p;
    must_begin(&p, 0, NULL);
    assert_int_equal(write_some(p.store, &m, 5), STORE_OK);
    redis_server_ask(&server, "FLUSHALL");
    expect_loss(&p, &m);
}

static void copy(const char *from, const char *to)
{
    char command[300];
    snprintf(command, sizeof command, "rm -rf %s/%s && cp -r %s/%s %s/%s", server.dir, to, server.dir, from, server.dir,
             to);
    assert_int_equal(system(command), 0);
}

static void test_an_older_copy_is_noticed(void **state)
{
    (void)state;
    need_server();
    struct model m = {0};
    struct process p;
    must_begin(&p, 0, NULL);
    assert_int_equal(write_some(p.store, &m, 5), STORE_OK);
    copy("appendonlydir", "older"); /* This copy is like a Redis replica that lags by one write. */
    assert_int_equal(write_some(p.store, &m, 1), STORE_OK);
    redis_server_kill(&server);
    copy("older", "appendonlydir");
    redis_server_start(&server);
    expect_loss(&p, &m);
}

static void test_a_full_server_refuses_and_recovers(void **state)
{
    (void)state;
    need_server();
    struct model m = {0}, refused;
    struct process p;
    must_begin(&p, 0, NULL);
    assert_int_equal(write_some(p.store, &m, 20), STORE_OK);
    redis_server_ask(&server, "CONFIG SET maxmemory 1");
    refused = m;
    bool low = false;
    assert_int_equal(write_some(p.store, &refused, 1), STORE_FULL);
    assert_int_equal(store_prepare(p.store, &low), STORE_OK); /* The next segment already exists. */
    assert_true(low);
    redis_server_ask(&server, "CONFIG SET maxmemory 0");
    assert_int_equal(write_some(p.store, &m, 20), STORE_OK);
    assert_int_equal(store_prepare(p.store, &low), STORE_OK);
    assert_false(low);
    end(&p);
    expect_all(&m);
}

/* A link that holds back one request, as a network does when it drops packets for a while. */
struct late {
    struct redis_link real;
    bool hold_next;
    struct buf argv[32];
    size_t argc;
};

static bool late_call(void *ctx, unsigned lane, const slice_t *argv, size_t argc, struct redis_reply *out)
{
    struct late *l = ctx;
    if (!l->hold_next) {
        return l->real.call(l->real.ctx, lane, argv, argc, out);
    }
    l->hold_next = false;
    for (l->argc = 0; l->argc < argc; l->argc++) {
        buf_append_slice(&l->argv[l->argc], argv[l->argc]);
    }
    return false;
}

static bool late_retry(void *ctx, unsigned lane)
{
    struct late *l = ctx;
    return l->real.retry(l->real.ctx, lane);
}

static void late_deliver(struct late *l)
{
    slice_t argv[32];
    struct redis_reply reply;
    for (size_t i = 0; i < l->argc; i++) {
        argv[i] = buf_slice(&l->argv[i]);
    }
    assert_true(l->argc > 0 && l->real.call(l->real.ctx, 1, argv, l->argc, &reply));
    while (l->argc > 0) {
        buf_fini(&l->argv[--l->argc]);
        l->argv[l->argc] = (struct buf){0};
    }
}

static const char *late_why(void *ctx, unsigned lane)
{
    (void)ctx, (void)lane;
    return "held back";
}

/* A write that failed must not take effect later, nor use up the sequence number of the next write. */
static void test_a_late_copy_of_a_write_does_not_replace_the_next_write(void **state)
{
    (void)state;
    need_server();
    struct late l = {0};
    struct redis_link link = {&l, late_call, late_retry, late_why};
    struct redis_files_options o = {.prefix = SLICE_LIT("test"), .node_name = SLICE_LIT("n1"), .token = 1};
    struct buf text = {0};
    struct files f;
    char byte = 0;
    redis_link_open(&server.url, "n1", &l.real);
    assert_int_equal(redis_files_open(&link, &o, &f, &text, &text), STORE_OK);
    int fd = f.open(f.ctx, "file", true);

    redis_server_ask(&server, "CONFIG SET maxmemory 1");
    l.hold_next = true;
    /* The outcome of the held write is unknown, so it must not be reported as refused. */
    assert_int_equal(f.pwrite(f.ctx, fd, "a", 1, 0), 1);
    assert_int_equal(f.pwrite(f.ctx, fd, "x", 1, 0), -ENOSPC);
    redis_server_ask(&server, "CONFIG SET maxmemory 0");
    late_deliver(&l);
    assert_int_equal(f.pwrite(f.ctx, fd, "b", 1, 0), 1);
    assert_true(f.pread(f.ctx, fd, &byte, 1, 0) == 1 && byte == 'b');

    l.hold_next = true;
    assert_int_equal(f.unlink(f.ctx, "other"), -ENOENT);
    /* Create the file, as the store's other connection could. */
    redis_server_ask(&server, "HSET test:{n1} f:other x s:x 0");
    late_deliver(&l);
    assert_int_equal(f.unlink(f.ctx, "other"), 0);
    assert_int_equal(f.pwrite(f.ctx, fd, "c", 1, 0), 1);
    assert_true(f.pread(f.ctx, fd, &byte, 1, 0) == 1 && byte == 'c');

    f.close(f.ctx, fd);
    redis_files_close(&f);
    redis_link_close(&l.real);
    buf_fini(&text);
}

static void *make_snapshots(void *store)
{
    for (uint64_t i = 1; i <= 40; i++) {
        if (snapshot_make(store, 1, i, 1) != STORE_OK) {
            return store;
        }
    }
    return NULL;
}

static void test_both_sides_at_once(void **state)
{
    (void)state;
    need_server();
    struct model m = {0};
    struct buf b = {0};
    struct process p;
    pthread_t upkeep;
    void *failed;
    must_begin(&p, 5, NULL);
    store_set_threaded(p.store, true);
    assert_int_equal(pthread_create(&upkeep, NULL, make_snapshots, p.store), 0);
    for (int i = 0; i < 200; i++) {
        model_entries(&m, &b, 0, m.g[0].last + 1, 2, 1);
        append_sync(p.store, &b);
    }
    pthread_join(upkeep, &failed);
    assert_null(failed);
    store_set_threaded(p.store, false);
    end(&p);
    struct store_recovery r;
    must_begin(&p, 0, &r);
    assert_true(r.groups[0].n_entries == 400 && r.groups[1].snapshot_index == 40);
    store_recovered_free(&r);
    end(&p);
    buf_fini(&b);
}

/* A link that passes on the first `good` commands, and then gives the same fixed reply to every command. */
struct odd {
    struct redis_reply reply;
    unsigned good, given;
    struct redis_link real;
};
static bool odd_call(void *ctx, unsigned lane, const slice_t *argv, size_t n, struct redis_reply *out)
{
    struct odd *o = ctx;
    if (o->good > 0) {
        o->good--;
        return o->real.call(o->real.ctx, lane, argv, n, out);
    }
    *out = o->reply;
    o->given++;
    return true;
}
static bool odd_retry(void *ctx, unsigned lane)
{
    (void)ctx, (void)lane;
    return false;
}
static const char *odd_why(void *ctx, unsigned lane)
{
    (void)ctx, (void)lane;
    return "odd";
}

static void test_malformed_replies_stop_the_node(void **state)
{
    (void)state;
    need_server();
    static const struct redis_reply replies[] = {
        {.kind = REDIS_NONE},
        {.kind = REDIS_NUMBER, .number = -1},
        {.kind = REDIS_TEXT, .text = {(const uint8_t *)"", 0}},
        {.kind = REDIS_TEXT, .text = {(const uint8_t *)"+x", 2}},
        {.kind = REDIS_TEXT, .text = {(const uint8_t *)"+99999999999999999999999 ", 25}},
        {.kind = REDIS_ERROR, .text = {(const uint8_t *)"WRONGTYPE", 9}},
        {.kind = REDIS_ERROR, .text = {(const uint8_t *)"LOADING", 7}},
        {.kind = REDIS_ERROR, .text = {(const uint8_t *)"", 0}}};
    struct redis_files_options fo = {.prefix = SLICE_LIT("test"), .node_name = SLICE_LIT("n1"), .token = 1};
    struct store_options so = fixture_options();
    for (size_t i = 0; i < sizeof replies / sizeof *replies; i++) {
        for (unsigned good = 0; good < 40; good++) {
            struct odd o = {.reply = replies[i], .good = good};
            struct redis_link link = {&o, odd_call, odd_retry, odd_why};
            struct buf error = {0}, warnings = {0};
            struct files files;
            redis_server_ask(&server, "FLUSHALL");
            redis_link_open(&server.url, "n1", &o.real);
            enum store_status st = redis_files_open(&link, &fo, &files, &warnings, &error);
            if (st == STORE_OK) {
                struct store *s = NULL;
                struct store_recovery r = {0};
                st = fixture_open_files(&files, &so, &s, &r, &error);
                store_recovered_free(&r);
                if (st == STORE_OK) {
                    store_abandon(s);
                }
                redis_files_close(&files);
            }
            if (st != STORE_OK ? error.len == 0 : o.given > 1) {
                fail_msg("answer %zu after %u good ones: %d", i, good, st);
            }
            redis_link_close(&o.real);
            buf_fini(&error);
            buf_fini(&warnings);
        }
    }
}

static void expect_fit(const char *info, const char *why)
{
    struct redis_durability f = {0};
    struct buf error = {0};
    assert_int_equal(redis_check_server(slice_str(info), &f, &error), why == NULL);
    buf_put_u8(&error, 0);
    if (why != NULL && strstr((const char *)error.ptr, why) == NULL) {
        fail_msg("%s", (const char *)error.ptr);
    }
    buf_fini(&error);
}

static void test_which_servers_are_fit(void **state)
{
    (void)state;
    expect_fit("redis_version:7.0.15\r\nrole:master\r\nmaxmemory_policy:noeviction\r\naof_enabled:1\r\n", NULL);
    expect_fit("redis_version:7.2.4\r\nmaxmemory_policy:volatile-lru\r\n", NULL);
    expect_fit("redis_version:4.0.9\r\n", "is Redis 4.0.9: version 5 or later");
    expect_fit("", "version 5 or later");
    expect_fit("redis_version:7.2.4\r\nsynaxis_version:0.4.0\r\n", "is a Synaxis node");
    expect_fit("redis_version:7.0.15\r\nrole:slave\r\nmaster_host:10.0.0.9\r\nmaster_port:6379\r\n",
               "address of its master, 10.0.0.9:6379");
    expect_fit("redis_version:7.0.15\r\nmaxmemory_policy:allkeys-lru\r\n", "set maxmemory-policy noeviction");
    struct redis_durability f = {.aof_enabled = true};
    struct buf b = {0};
    redis_parse_appendfsync(SLICE_LIT("appendfsync\neverysec"), &f);
    redis_durability_warnings(&f, &b);
    buf_put_u8(&b, 0);
    assert_non_null(strstr((const char *)b.ptr, "the last second of acknowledged writes"));
    buf_clear(&b);
    redis_parse_appendfsync(SLICE_LIT("appendfsync\nalways"), &f);
    redis_durability_warnings(&f, &b);
    assert_int_equal(b.len, 0);
    buf_fini(&b);
}

static void test_addresses(void **state)
{
    (void)state;
    struct redis_url u;
    struct buf error = {0};
    assert_true(redis_url_parse("redis://cache.example", &u, &error) && u.port == 6379 &&
                strcmp(u.host, "cache.example") == 0 && strcmp(u.prefix, "synaxis") == 0);
    assert_true(redis_url_parse("redis://:p%40ss:w/rd@h:7000/3?prefix=orders", &u, &error));
    assert_true(strcmp(u.password, "p@ss:w/rd") == 0 && u.user[0] == '\0' && u.port == 7000 && u.database == 3 &&
                strcmp(u.prefix, "orders") == 0);
    assert_true(redis_url_parse("redis://ada:secret@[::1]:6380/", &u, &error) && strcmp(u.user, "ada") == 0 &&
                strcmp(u.host, "::1") == 0 && u.port == 6380);
    assert_true(redis_url_parse("unix:///run/redis.sock?db=2", &u, &error) && u.port == 0 &&
                strcmp(u.host, "/run/redis.sock") == 0 && u.database == 2);
    assert_true(redis_url_parse("rediss://h/2?ca=/etc/ca.crt&prefix=a", &u, &error) && u.tls && u.port == 6379 &&
                u.database == 2 && strcmp(u.ca, "/etc/ca.crt") == 0 && u.cert[0] == '\0');
    static const char *const bad[] = {"",
                                      "localhost:6379",
                                      "http://h",
                                      "redis://h?ca=file",
                                      "rediss://h?ca=",
                                      "redis://",
                                      "redis://h:0",
                                      "redis://h:99999",
                                      "redis://h/x",
                                      "redis://h?x=1",
                                      "redis://:%zz@h",
                                      "redis://h?prefix=",
                                      "redis://h?prefix=a{b",
                                      "redis://:a%00b@h"};
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        buf_clear(&error);
        if (redis_url_parse(bad[i], &u, &error) || error.len == 0) {
            fail_msg("%s was taken", bad[i]);
        }
    }
    buf_fini(&error);
}

int main(void)
{
#define WITH_SERVER(f) cmocka_unit_test_setup_teardown(f, fresh_server, end_server)
    const struct CMUnitTest tests[] = {WITH_SERVER(test_a_write_whose_reply_is_lost_is_done_once),
                                       WITH_SERVER(test_a_replaced_process_cannot_write),
                                       WITH_SERVER(test_a_restart_with_all_data_is_waited_for),
                                       WITH_SERVER(test_a_flush_is_noticed),
                                       WITH_SERVER(test_an_older_copy_is_noticed),
                                       WITH_SERVER(test_a_full_server_refuses_and_recovers),
                                       WITH_SERVER(test_both_sides_at_once),
                                       WITH_SERVER(test_malformed_replies_stop_the_node),
                                       WITH_SERVER(test_a_late_copy_of_a_write_does_not_replace_the_next_write),
                                       cmocka_unit_test(test_which_servers_are_fit),
                                       cmocka_unit_test(test_addresses)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
