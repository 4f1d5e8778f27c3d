/* Tests the contract of storage/store.h against every backend: memory, a directory and a Redis server. The checks use
 * only the store interface, and simulate the death of the process between calls. Power loss and corruption are covered
 * by each backend's own tests. */
#include "fixture.h"
#include "redis_server.h"

#include "io/files_posix.h"
#include "storage/embedded/embedded.h"
#include "storage/redis/redis_files.h"
#include "utils/prng.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* A storage backend whose contents persist while a store is closed and reopened. */
struct backend {
    enum { IN_MEMORY, IN_DIRECTORY, IN_REDIS } kind;
    struct files_mem *memory;
    char dir[64];
    struct redis_server redis;
    struct redis_link link;
    struct files files;
    uint64_t starts;
};

static void backend_open(struct backend *h)
{
    struct buf text = {0};
    enum store_status st = STORE_OK;
    if (h->kind == IN_MEMORY) {
        h->memory = h->memory != NULL ? h->memory : files_mem_new();
        h->files = files_mem_table(h->memory);
    } else if (h->kind == IN_DIRECTORY) {
        if (h->dir[0] == '\0') {
            strcpy(h->dir, "/tmp/synaxis-store-XXXXXX");
            assert_non_null(mkdtemp(h->dir));
        }
        st = files_posix_open(h->dir, &h->files, &text);
    } else {
        if (h->redis.pid == 0) {
            redis_server_start(&h->redis);
        }
        struct redis_files_options o = {
            .prefix = SLICE_LIT("test"), .node_name = SLICE_LIT("n1"), .token = ++h->starts};
        redis_link_open(&h->redis.url, "n1", &h->link);
        st = redis_files_open(&h->link, &o, &h->files, &text, &text);
    }
    if (st != STORE_OK) {
        fail_msg("%.*s", (int)text.len, (const char *)text.ptr);
    }
    buf_fini(&text);
}

static void backend_close(struct backend *h)
{
    if (h->kind == IN_DIRECTORY) {
        files_posix_close(&h->files);
    } else if (h->kind == IN_REDIS) {
        redis_files_close(&h->files);
        redis_link_close(&h->link);
    }
}

static void backend_destroy(struct backend *h)
{
    char command[100];
    backend_close(h);
    if (h->kind == IN_MEMORY) {
        files_mem_free(h->memory);
    } else if (h->kind == IN_REDIS) {
        redis_server_end(&h->redis);
    } else {
        snprintf(command, sizeof command, "rm -rf %s", h->dir);
        assert_true(strncmp(h->dir, "/tmp/synaxis-store-", 19) == 0 && system(command) == 0);
    }
}

static struct store *open_store(struct backend *h, struct store_recovery *r)
{
    struct store_recovery own;
    struct store_options o = fixture_options();
    struct buf error = {0};
    struct store *s = NULL;
    enum store_status st = fixture_open_files(&h->files, &o, &s, r != NULL ? r : &own, &error);
    if (st != STORE_OK) {
        fail_msg("open answered %d: %.*s", st, (int)error.len, (const char *)error.ptr);
    }
    if (r == NULL) {
        store_recovered_free(&own);
    }
    buf_fini(&error);
    return s;
}

/* Simulates a restart: closes the store, or abandons it if `clean` is false, and opens it again. */
static struct store *restart_store(struct backend *h, struct store *s, bool clean, struct store_recovery *r)
{
    if (clean) {
        store_close(s);
    } else {
        store_abandon(s);
    }
    backend_close(h);
    backend_open(h);
    return open_store(h, r);
}

static void expect(struct backend *h, struct store **s, const struct model *m, bool clean)
{
    struct store_recovery r;
    *s = restart_store(h, *s, clean, &r);
    assert_true(model_equals(m, &r));
    assert_false(r.fresh);
    store_recovered_free(&r);
}

/* Writes random terms, votes, entries, truncations and snapshots. After each restart the store must contain exactly
 * what was synced. */
static void check_log(struct backend *h)
{
    struct model m = {0};
    struct buf b = {0};
    struct prng g;
    struct store_recovery r;
    struct store *s = open_store(h, &r);
    prng_init(&g, 7);
    assert_true(r.fresh && r.incarnation == 1);
    uint64_t uuid = r.node_uuid;
    store_recovered_free(&r);
    for (unsigned round = 0; round < 60; round++) {
        uint32_t group = (uint32_t)prng_below(&g, GROUPS);
        struct model_group *of = &m.g[group];
        model_hard_state(&m, &b, group, of->term + 1, (node_id_t)(1 + round % 3), of->commit);
        uint64_t keep = of->commit > of->base ? of->commit : of->base,
                 first = keep + 1 + prng_below(&g, of->last - keep + 1);
        if (first + 12 < ENTRIES_MAX) {
            model_entries(&m, &b, group, first, 1 + (uint32_t)prng_below(&g, 8), of->term);
        }
        append_sync(s, &b);
        assert_int_equal(store_prepare(s, NULL), STORE_OK);
        if (round % 5 == 4) {
            model_hard_state(&m, &b, group, of->term, 1, of->last);
            append_sync(s, &b);
            assert_int_equal(snapshot_make(s, group, of->last, of->terms[of->last]), STORE_OK);
            model_mark(&m, &b, group, of->last, of->terms[of->last], false);
            append_sync(s, &b);
            uint64_t covered[GROUPS] = {m.g[0].base, m.g[1].base, m.g[2].base};
            assert_int_equal(store_trim(s, covered), STORE_OK);
        }
        if (round % 7 == 6) {
            expect(h, &s, &m, round % 2 == 0);
        }
    }
    s = restart_store(h, s, true, &r);
    assert_int_equal(r.node_uuid, uuid);
    assert_true(r.incarnation > 5 && r.blocks > 60);
    store_recovered_free(&r);
    store_close(s);
    buf_fini(&b);
}

static void put_pair(struct buf *b, uint64_t file, uint64_t bytes)
{
    buf_put_u64(b, file);
    buf_put_u64(b, bytes);
}

static void fill(struct store *s, uint64_t file, uint64_t at, uint8_t what)
{
    uint8_t chunk[BACKLOG_ALIGN * 3];
    memset(chunk, what, sizeof chunk);
    assert_int_equal(store_backlog_write(s, 1, file, at, slice_of(chunk, sizeof chunk)), STORE_OK);
}

/* Checks backlog files, which hold messages outside the log. They can be appended to and read, and are kept only while
 * a snapshot refers to them. */
static void check_backlog(struct backend *h)
{
    enum { CHUNK = BACKLOG_ALIGN * 3 };
    struct model m = {0};
    struct buf b = {0}, pairs = {0};
    struct store *s = open_store(h, NULL);
    model_entries(&m, &b, 1, 1, 4, 1);
    append_sync(s, &b);
    fill(s, 10, 0, 'a');
    fill(s, 10, CHUNK, 'b');
    fill(s, 11, 0, 'c');
    assert_int_equal(store_backlog_write(s, 1, 10, 17 * BACKLOG_ALIGN, SLICE_LIT("x")), STORE_CORRUPT);
    assert_int_equal(store_backlog_read(s, 1, 10, CHUNK - 1, 2, &b), STORE_OK);
    assert_true(slice_eq(buf_slice(&b), SLICE_LIT("ab")));
    assert_int_equal(store_backlog_read(s, 1, 10, CHUNK, CHUNK + 1, &b), STORE_CORRUPT);
    buf_clear(&b);
    put_pair(&pairs, 10, CHUNK + 100);
    assert_int_equal(store_snapshot_attach(s, 1, 3, buf_slice(&pairs)), STORE_OK);
    assert_int_equal(snapshot_make(s, 1, 3, 1), STORE_OK);
    s = restart_store(h, s, false, NULL);
    assert_int_equal(store_backlog_read(s, 1, 10, CHUNK, 100, &b), STORE_OK);
    assert_int_equal(b.ptr[99], 'b');
    assert_int_equal(store_backlog_read(s, 1, 11, 0, 1, &b), STORE_CORRUPT); /* No snapshot refers to file 11. */
    assert_true(snapshot_is(s, 1, 3));
    assert_int_equal(snapshot_make(s, 1, 4, 1), STORE_OK);
    assert_int_equal(store_backlog_keep(s, 1, NULL, 0), STORE_OK);
    assert_int_equal(store_backlog_read(s, 1, 10, 0, 1, &b), STORE_CORRUPT);
    assert_false(snapshot_is(s, 1, 3));
    store_close(s);
    buf_fini(&b);
    buf_fini(&pairs);
}

/* Copies a snapshot from this backend to a store in memory, which shows that all backends use the same format. */
static void check_snapshot_transfer(struct backend *h)
{
    struct model m = {0};
    struct buf b = {0}, pairs = {0};
    struct files_mem *disk = files_mem_new();
    struct store *from = open_store(h, NULL), *to = fixture_open(disk, NULL);
    fill(from, 5, 0, 'x');
    put_pair(&pairs, 5, BACKLOG_ALIGN);
    assert_int_equal(store_snapshot_attach(from, 1, 9, buf_slice(&pairs)), STORE_OK);
    assert_int_equal(snapshot_make(from, 1, 9, 2), STORE_OK);
    uint64_t at = 0;
    for (bool last = false; !last; at += b.len) {
        buf_clear(&b);
        assert_int_equal(store_snapshot_read_raw(from, 1, 9, at, 777, &b, &last), STORE_OK);
        assert_int_equal(store_snapshot_write_raw(to, 1, 9, 2, at, buf_slice(&b), last), STORE_OK);
    }
    assert_true(snapshot_is(to, 1, 9));
    store_abandon(from);
    backend_close(h);
    backend_open(h);
    from = open_store(h, NULL);
    assert_int_equal(store_snapshot_read_raw(from, 1, 8, 0, 777, &b, &(bool){false}), STORE_CORRUPT);
    assert_int_equal(store_snapshot_write_raw(from, 2, 9, 2, 0,
                                              SLICE_LIT("this is no snapshot, but long enough to be looked at"), true),
                     STORE_CORRUPT);
    buf_clear(&b);
    assert_int_equal(store_snapshot_read(from, 1, 9, 8, 8, &b), STORE_OK);
    model_mark(&m, &b, 1, 9, 2, true);
    store_close(from);
    store_close(to);
    files_mem_free(disk);
    buf_fini(&b);
    buf_fini(&pairs);
}

static bool count_entries(void *arg, uint32_t group, uint64_t first, uint32_t n, slice_t run)
{
    uint64_t *seen = arg;
    assert_true(run.len > 0 && first == seen[group] + 1);
    seen[group] += n;
    return true;
}

/* Checks that committed entries can be read back, both by range and by a replay at start-up. */
static void check_reading(struct backend *h)
{
    struct model m = {0};
    struct buf b = {0}, want = {0};
    struct store *s = open_store(h, NULL);
    for (uint64_t i = 1; i <= 300; i += 10) {
        model_entries(&m, &b, 2, i, 10, 1);
        model_hard_state(&m, &b, 2, 1, 1, i + 9);
        append_sync(s, &b);
        assert_int_equal(store_prepare(s, NULL), STORE_OK);
    }
    uint32_t n = 0;
    for (uint64_t from = 1; from <= 300; from += n) {
        buf_clear(&b);
        assert_int_equal(store_log_read(s, 2, from, 300, &b, &n), STORE_OK);
        assert_true(n > 0);
        buf_clear(&want);
        for (uint64_t i = from; i < from + n; i++) {
            put_entry(&want, 2, i, 1);
        }
        assert_true(slice_eq(buf_slice(&b), buf_slice(&want)));
    }
    s = restart_store(h, s, true, NULL);
    uint64_t from[GROUPS] = {1, 1, 1}, upto[GROUPS] = {0, 0, 250}, seen[GROUPS] = {0};
    struct log_receiver to = {count_entries, seen};
    assert_int_equal(store_log_replay(s, from, upto, &to), STORE_OK);
    assert_int_equal(seen[2], 250);
    store_close(s);
    buf_fini(&b);
    buf_fini(&want);
}

/* Checks the cluster metadata, the removal of a replica, and that a store created for other options is rejected. */
static void check_metadata(struct backend *h)
{
    struct store_location location = embedded_location(&h->files);
    struct buf b = {0}, error = {0};
    struct store_recovery r;
    assert_int_equal(store_peek(&location, &b), 0);
    struct store *s = open_store(h, NULL);
    assert_int_equal(store_cluster_meta_write(s, SLICE_LIT("the others")), STORE_OK);
    assert_int_equal(snapshot_make(s, 0, 5, 1), STORE_OK);
    log_put_hard_state(&b, 0, 3, 2, STORE_ENDED);
    append_sync(s, &b);
    assert_int_equal(store_drop(s, 0), STORE_OK);
    s = restart_store(h, s, false, &r);
    assert_true(slice_eq(buf_slice(&r.cluster_meta), SLICE_LIT("the others")));
    assert_true(r.groups[0].snapshot_index == 0 && r.groups[0].term == 3 && r.groups[0].commit == STORE_ENDED);
    store_recovered_free(&r);
    store_close(s);
    location = embedded_location(&h->files);
    assert_int_equal(store_peek(&location, &b), GROUPS);
    struct store_options other = fixture_options();
    other.groups = GROUPS + 1;
    assert_int_equal(store_open(&location, &other, &s, &r, &error), STORE_MISMATCH);
    assert_true(error.len > 0);
    store_recovered_free(&r);
    buf_fini(&b);
    buf_fini(&error);
}

static void run_all(int kind)
{
    static void (*const checks[])(struct backend *) = {check_log, check_backlog, check_snapshot_transfer, check_reading,
                                                       check_metadata};
    for (size_t i = 0; i < sizeof checks / sizeof *checks; i++) {
        struct backend h = {.kind = kind};
        backend_open(&h);
        checks[i](&h);
        backend_destroy(&h);
    }
}

static void test_in_memory(void **state)
{
    (void)state;
    run_all(IN_MEMORY);
}
static void test_in_a_directory(void **state)
{
    (void)state;
    run_all(IN_DIRECTORY);
}

static void test_in_redis(void **state)
{
    (void)state;
    if (!redis_server_is_here()) {
        print_message("no Redis server is installed\n");
        skip();
    }
    run_all(IN_REDIS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_in_memory), cmocka_unit_test(test_in_a_directory),
                                       cmocka_unit_test(test_in_redis)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
