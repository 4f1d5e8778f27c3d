/* A cacher by itself, message by message. The table of its lines is walked by test_mesi.c; here are versions and times, which that leaves out. */
#include "nodes/replicated/string_ops/cache_ops.h"
#include "nodes/cache_node/coherence/cacher.h"

#include "line_ops.h"
#include "../utils/test.h"

enum { EPOCH = 3, LEASE_MS = 10000, SHORT_MS = 2000, SENT_MAX = 64, FEW = 8 };
#define KEY SLICE_LIT("k")

static struct cache_msg sent[SENT_MAX]; /* slices are not kept */
static uint32_t n_sent;
static struct cacher *cacher;
static struct buf replied, op;
static uint64_t now_ms;

static void send(void *arg, const struct cache_msg *m)
{
    (void)arg;
    assert_true(n_sent < SENT_MAX);
    sent[n_sent] = *m;
    sent[n_sent].key = sent[n_sent].item.value = SLICE_NONE;
    n_sent++;
}

static void reply(void *arg, uint64_t cookie, slice_t resp)
{
    (void)arg, (void)cookie;
    buf_clear(&replied);
    buf_append_slice(&replied, resp);
    buf_put_u8(&replied, 0);
}

static void never_write(void *arg, uint32_t group, slice_t key, slice_t o, uint64_t cookie)
{
    (void)arg, (void)group, (void)key, (void)o, (void)cookie;
    fail();
}

static uint32_t writes;
static void on_write(void *arg, uint32_t group, slice_t key, slice_t o, uint64_t cookie)
{
    (void)arg, (void)group, (void)key, (void)o, (void)cookie;
    writes++;
}

static uint32_t told_keys, told_all;
static void on_told(void *arg, uint32_t group, slice_t key, bool all)
{
    (void)arg, (void)group, (void)key;
    told_keys += !all;
    told_all += all;
}

static int begin_with(bool back, uint32_t entries, uint64_t short_lease_ms)
{
    struct cacher_options o = {.groups = 1, .back = back, .entries_max = entries, .lease_ms = LEASE_MS, .short_lease_ms = short_lease_ms, .flush_ms = 1000};
    struct cacher_io io = {.run_command = line_op_run, .send = send, .reply = reply, .write = back ? never_write : on_write, .told = on_told};
    cacher = cacher_new(&o, &io);
    n_sent = told_keys = told_all = writes = 0;
    now_ms = 1000;
    cacher_clock(cacher, now_ms, now_ms);
    return 0;
}

static int begin(void **state)
{
    (void)state;
    return begin_with(true, 100, 0);
}

static int begin_through(void **state)
{
    (void)state;
    return begin_with(false, 100, 0);
}

static int begin_short(void **state)
{
    (void)state;
    return begin_with(false, 100, SHORT_MS);
}

static int begin_small(void **state)
{
    (void)state;
    return begin_with(true, FEW, 0);
}

static int end(void **state)
{
    (void)state;
    cacher_free(cacher);
    buf_fini(&replied);
    buf_fini(&op);
    return 0;
}

static void run_on(slice_t key, enum line_op command, const char *value)
{
    enum cache_access access = line_op_encode(&op, command, slice_str(value != NULL ? value : ""));
    buf_clear(&replied);
    buf_put_u8(&replied, 0);
    cacher_op_at(cacher, cacher_place(cacher, 0, key), key, buf_slice(&op), access, 1);
}

static void run(enum line_op command, const char *value)
{
    run_on(KEY, command, value);
}

static const struct cache_msg *last(uint8_t kind)
{
    for (uint32_t i = n_sent; i > 0; i--) {
        if (sent[i - 1].kind == kind) {
            return &sent[i - 1];
        }
    }
    return NULL;
}

static void lease(void)
{
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_GRANT, .epoch = EPOCH, .txn = now_ms, .version = LEASE_MS});
}

/* The home's answer to the newest request of that kind: an absent key, as of a version. */
static void absent(uint8_t asked, enum cache_grant grant, uint64_t seq, uint64_t version)
{
    struct cache_msg m = {.kind = CACHE_MSG_DATA, .grant = (uint8_t)grant, .epoch = EPOCH, .txn = last(asked)->txn, .seq = seq, .version = version, .key = KEY};
    cacher_on(cacher, &m);
}

/* Memory forgets when an absent key went: a write in its line asks for ownership once more, and is flushed with the version that came with it. */
static void test_a_write_where_nothing_is_has_a_new_version(void **state)
{
    (void)state;
    uint64_t version;
    run(LINE_GET, NULL);
    lease();
    absent(CACHE_MSG_GETS, CACHE_GRANT_E, 1, 7);
    assert_string_equal((char *)replied.ptr, "_\r\n");
    assert_int_equal(cacher_state(cacher, 0, KEY, &version), MESI_E);
    run(LINE_SET, "v");
    assert_string_equal((char *)replied.ptr, "");
    assert_non_null(last(CACHE_MSG_UPGR));
    absent(CACHE_MSG_UPGR, CACHE_GRANT_M, 2, 40000);
    assert_string_equal((char *)replied.ptr, "+OK\r\n");
    assert_int_equal(cacher_state(cacher, 0, KEY, &version), MESI_M);
    run(LINE_APPEND, "w"); /* there is a value now: it is written here */
    assert_string_equal((char *)replied.ptr, ":2\r\n");
    assert_false(cacher_flush_all(cacher));
    assert_int_equal(last(CACHE_MSG_FLUSH)->version, 40000);
}

/* Who owns a value writes it without a word; once it has expired nothing is there. */
static void test_a_write_where_a_value_is_needs_no_message(void **state)
{
    (void)state;
    run(LINE_GET, NULL);
    lease();
    struct cache_msg m = {.kind = CACHE_MSG_DATA, .grant = CACHE_GRANT_E, .epoch = EPOCH, .txn = last(CACHE_MSG_GETS)->txn, .seq = 1, .version = 7, .key = KEY,
                          .item = {.exists = true, .value = SLICE_LIT("v"), .expire_ms = 500}};
    cacher_on(cacher, &m);
    now_ms += 600;
    cacher_clock(cacher, now_ms, now_ms);
    run(LINE_GETDEL, NULL);
    assert_non_null(last(CACHE_MSG_GETX));
    absent(CACHE_MSG_GETX, CACHE_GRANT_M, 2, 9);
    assert_string_equal((char *)replied.ptr, "_\r\n");
    n_sent = 0;
    m.txn = 0;
    run(LINE_SET, "x");
    assert_non_null(last(CACHE_MSG_UPGR));
    absent(CACHE_MSG_UPGR, CACHE_GRANT_M, 3, 10);
    n_sent = 0;
    run(LINE_SET, "y");
    assert_string_equal((char *)replied.ptr, "+OK\r\n");
    assert_int_equal(n_sent, 0);
}

static void grant(uint64_t listen_seq)
{
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_GRANT, .epoch = EPOCH, .txn = now_ms, .seq = listen_seq, .version = LEASE_MS});
}

static void numbered(uint64_t number)
{
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_GRANT, .epoch = EPOCH, .txn = now_ms, .version = LEASE_MS, .dirty = true, .low = number});
}

/* Our clock says that the lease never ended; its home says otherwise, and may have let others write. */
static void test_a_lease_with_another_number_ends_the_lines_of_the_one_before(void **state)
{
    (void)state;
    uint64_t version;
    numbered(1);
    run(LINE_GET, NULL);
    absent(CACHE_MSG_GETS, CACHE_GRANT_S, 1, 7);
    numbered(1);
    assert_int_equal(cacher_state(cacher, 0, KEY, &version), MESI_S);
    numbered(2);
    assert_int_equal(cacher_state(cacher, 0, KEY, &version), MESI_I);
    run(LINE_GET, NULL);
    absent(CACHE_MSG_GETS, CACHE_GRANT_S, 2, 8);
    numbered(1); /* a late copy */
    assert_int_equal(cacher_state(cacher, 0, KEY, &version), MESI_S);
}

static void pass_time(uint64_t ms)
{
    now_ms += ms;
    cacher_clock(cacher, now_ms, now_ms);
    cacher_timers(cacher);
}

static void short_grant(uint64_t number, uint64_t asked_ms)
{
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_GRANT, .epoch = EPOCH, .txn = asked_ms, .version = SHORT_MS, .dirty = true, .low = number});
}

static void doubled_grant(uint64_t asked_ms)
{
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_GRANT, .epoch = EPOCH, .txn = asked_ms, .version = 2 * SHORT_MS, .dirty = true, .low = 1});
}

static bool hits(void)
{
    struct cache_item item;
    return cacher_hit(cacher, cacher_place(cacher, 0, KEY), KEY, &item);
}

static void read_under_a_short_lease(void)
{
    short_grant(1, now_ms);
    run(LINE_GET, NULL);
    absent(CACHE_MSG_GETS, CACHE_GRANT_S, 2, 7);
    assert_true(hits());
}

static void test_lines_outlive_a_late_renewal_but_not_a_new_lease_number(void **state)
{
    (void)state;
    read_under_a_short_lease();
    pass_time(SHORT_MS);
    assert_false(hits());
    short_grant(1, now_ms);
    assert_true(hits());
    pass_time(SHORT_MS);
    short_grant(5, now_ms);
    assert_false(hits());
}

static void test_a_kept_line_answers_no_read(void **state)
{
    (void)state;
    read_under_a_short_lease();
    pass_time(SHORT_MS);
    run(LINE_GET, NULL);
    assert_string_equal((char *)replied.ptr, "");
    short_grant(1, now_ms);
    absent(CACHE_MSG_GETS, CACHE_GRANT_S, 3, 8);
    assert_string_equal((char *)replied.ptr, "_\r\n");
}

static void test_tracked_keys_get_a_full_lease_and_are_dropped_when_it_expires(void **state)
{
    (void)state;
    read_under_a_short_lease();
    cacher_hold_lease(cacher, 0);
    pass_time(SHORT_MS);
    assert_int_equal(last(CACHE_MSG_LEASE)->version, LEASE_MS);
    short_grant(1, now_ms);
    assert_false(hits());
}

static void test_a_slow_link_gets_full_leases_but_one_pause_does_not(void **state)
{
    (void)state;
    read_under_a_short_lease();
    uint64_t paused_ms = now_ms;
    pass_time(SHORT_MS / 2);
    for (uint64_t i = 0; i < 4; i++) {
        short_grant(1, paused_ms + i);
    }
    for (int late = 1; late < 3; late++) {
        pass_time(SHORT_MS / 2);
        assert_int_equal(last(CACHE_MSG_LEASE)->version, SHORT_MS);
        short_grant(1, now_ms - SHORT_MS / 2);
    }
    for (int late = 0; late < 3; late++) {
        pass_time(3 * SHORT_MS / 2);
        run(LINE_GET, NULL);
        assert_int_equal(last(CACHE_MSG_LEASE)->version, 2 * SHORT_MS);
        doubled_grant(now_ms - 3 * SHORT_MS / 2);
        doubled_grant(now_ms - SHORT_MS);
    }
    pass_time(SHORT_MS / 2);
    assert_int_equal(last(CACHE_MSG_LEASE)->version, LEASE_MS);
    pass_time(3 * LEASE_MS);
    run(LINE_GET, NULL);
    assert_int_equal(last(CACHE_MSG_LEASE)->version, LEASE_MS);
    lease();
    pass_time(LEASE_MS / 3);
    assert_int_equal(last(CACHE_MSG_LEASE)->version, SHORT_MS);
}

static void test_a_grant_that_expired_on_its_way_is_followed_by_a_full_lease(void **state)
{
    (void)state;
    run(LINE_GET, NULL);
    pass_time(SHORT_MS + 1);
    short_grant(1, now_ms - SHORT_MS - 1);
    pass_time(SHORT_MS / 4);
    assert_int_equal(last(CACHE_MSG_LEASE)->version, LEASE_MS);

    /* The next grant will be delayed as long, so it must be requested before the usual third of a lease has passed. */
    uint64_t asked_ms = now_ms;
    now_ms += SHORT_MS;
    cacher_clock(cacher, now_ms, now_ms);
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_GRANT, .epoch = EPOCH, .txn = asked_ms, .version = LEASE_MS / 2 + 1});
    pass_time(1);
    assert_int_equal(last(CACHE_MSG_LEASE)->txn, now_ms);
}

static void test_a_stall_doubles_the_lease_until_a_short_one_is_tried_again(void **state)
{
    (void)state;
    read_under_a_short_lease();
    for (int stays_slow = 0; stays_slow < 2; stays_slow++) {
        pass_time(SHORT_MS);
        short_grant(1, now_ms - SHORT_MS);
        for (uint64_t ms = SHORT_MS; ms < 3 * LEASE_MS; ms += SHORT_MS) {
            pass_time(SHORT_MS);
            assert_int_equal(last(CACHE_MSG_LEASE)->version, 2 * SHORT_MS);
            doubled_grant(now_ms);
            assert_true(hits());
        }
        pass_time(SHORT_MS);
        assert_int_equal(last(CACHE_MSG_LEASE)->version, SHORT_MS);
        uint64_t asked_ms = now_ms;
        pass_time(stays_slow ? SHORT_MS / 2 : 0);
        short_grant(1, asked_ms);
        pass_time(SHORT_MS / 4);
        assert_int_equal(last(CACHE_MSG_LEASE)->version, stays_slow ? LEASE_MS : SHORT_MS);
    }
}

static void test_a_copy_that_nobody_awaits_is_not_requested_again(void **state)
{
    (void)state;
    short_grant(1, now_ms);
    run(LINE_GET, NULL);
    assert_true(cacher_cancel(cacher, 1));
    n_sent = 0;
    pass_time(SHORT_MS);
    short_grant(1, now_ms);
    pass_time(SHORT_MS / 2);
    assert_true(cacher_quiet(cacher));
    n_sent = 0;
    pass_time(SHORT_MS);
    short_grant(1, now_ms);
    assert_null(last(CACHE_MSG_GETS));
    cacher_check(cacher);
}

static void test_a_copy_that_arrives_just_after_a_timeout_serves_the_retry(void **state)
{
    (void)state;
    short_grant(1, now_ms);
    run(LINE_GET, NULL);
    assert_true(cacher_cancel(cacher, 1));
    absent(CACHE_MSG_GETS, CACHE_GRANT_S, 2, 7);
    assert_true(hits());
}

static uint32_t lease_requests_within(uint64_t ms)
{
    uint32_t count = 0;
    for (; ms > 0; ms--) {
        n_sent = 0;
        pass_time(1);
        count += last(CACHE_MSG_LEASE) != NULL;
    }
    return count;
}

static void test_lease_requests_slow_down_until_the_home_changes(void **state)
{
    (void)state;
    run(LINE_GET, NULL);
    assert_int_equal(lease_requests_within(100), 4);
    assert_int_equal(lease_requests_within(1000), 10);
    cacher_home_changed(cacher, 0);
    assert_int_equal(lease_requests_within(100), 5);
}

static void note(void)
{
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_NOTE, .epoch = EPOCH, .seq = 9, .key = KEY});
}

/* It hears when a grant has its number, until the lease ends; both are told as that everything may be old. */
static void test_who_listens_hears_under_a_lease(void **state)
{
    (void)state;
    cacher_listen(cacher, true);
    cacher_timers(cacher);
    uint64_t number = last(CACHE_MSG_LEASE)->seq;
    assert_true(number & 1);
    grant(number - 1); /* of before it listened */
    assert_false(cacher_hears(cacher));
    assert_int_equal(told_all, 0);
    grant(number);
    assert_true(cacher_hears(cacher));
    assert_int_equal(told_all, 1);
    note();
    assert_int_equal(told_keys, 1);
    assert_int_equal(last(CACHE_MSG_NOTED)->seq, 9);
    now_ms += LEASE_MS;
    cacher_clock(cacher, now_ms, now_ms);
    assert_false(cacher_hears(cacher));
    cacher_timers(cacher);
    assert_int_equal(told_all, 2);
    grant(number);
    assert_true(cacher_hears(cacher));
    assert_int_equal(told_all, 3);
    cacher_listen(cacher, false);
    cacher_listen(cacher, true);
    cacher_timers(cacher);
    assert_true(last(CACHE_MSG_LEASE)->seq > number);
    grant(number);
    assert_false(cacher_hears(cacher));
}

/* An answer to an older question comes before the home is told: it is told soon, not when the lease is to be renewed. */
static void test_a_late_grant_does_not_put_off_listening(void **state)
{
    (void)state;
    cacher_listen(cacher, true);
    cacher_timers(cacher);
    uint64_t number = last(CACHE_MSG_LEASE)->seq;
    cacher_listen(cacher, false);
    cacher_listen(cacher, true);
    now_ms++;
    cacher_clock(cacher, now_ms, now_ms);
    grant(number);
    now_ms += 21;
    cacher_clock(cacher, now_ms, now_ms);
    cacher_timers(cacher);
    const struct cache_msg *asked = last(CACHE_MSG_LEASE);
    assert_true(asked != NULL && asked->seq > number);
}

/* A newer home knows of no listener: what it is told may be is said before it reports. */
static void test_another_home_ends_what_is_heard(void **state)
{
    (void)state;
    cacher_listen(cacher, true);
    cacher_timers(cacher);
    grant(last(CACHE_MSG_LEASE)->seq);
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_EPOCH, .epoch = EPOCH + 1});
    assert_false(cacher_hears(cacher));
    assert_int_equal(told_all, 2);
    assert_non_null(last(CACHE_MSG_REPORT));
    note(); /* of the old one */
    assert_null(last(CACHE_MSG_NOTED));
}

static void wrote(enum line_op command, const char *value, uint64_t version, uint64_t seq)
{
    line_op_encode(&op, command, slice_str(value));
    cacher_wrote(cacher, 0, KEY, buf_slice(&op), CACHER_DONE_OWNED, EPOCH, version - 1, version, seq);
}

/* SET 1, GET, SET 2, GET of one pipeline: the second write leaves when the first read has its answer. */
static void test_a_write_through_waits_for_the_read_before_it(void **state)
{
    (void)state;
    run(LINE_GET, NULL);
    lease();
    absent(CACHE_MSG_GETS, CACHE_GRANT_E, 1, 7);
    run(LINE_SET, "1");
    run(LINE_SET, "2"); /* no read in between: with the first */
    assert_int_equal(writes, 2);
    run(LINE_GET, NULL);
    run(LINE_SET, "3");
    run(LINE_GET, NULL);
    assert_int_equal(writes, 2);
    wrote(LINE_SET, "1", 8, 2);
    wrote(LINE_SET, "2", 9, 3);
    assert_string_equal((char *)replied.ptr, "$1\r\n2\r\n");
    assert_int_equal(writes, 3);
    wrote(LINE_SET, "3", 10, 4);
    assert_string_equal((char *)replied.ptr, "$1\r\n3\r\n");
}

/* The stream went before the write, and no version says so: what this line makes of the write is not what memory has. */
static void test_what_refused_strings_is_no_base_for_a_write(void **state)
{
    (void)state;
    uint64_t version;
    run(LINE_GET, NULL);
    lease();
    struct cache_msg m = {.kind = CACHE_MSG_DATA, .grant = CACHE_GRANT_E, .epoch = EPOCH, .txn = last(CACHE_MSG_GETS)->txn, .seq = 1, .version = 7, .key = KEY, .item = {.other = true}};
    cacher_on(cacher, &m);
    assert_true(reply_refuses_other(buf_slice(&replied)));
    run(LINE_GET, NULL);
    assert_true(reply_refuses_other(buf_slice(&replied)));
    run(LINE_APPEND, "1");
    cacher_wrote(cacher, 0, KEY, buf_slice(&op), CACHER_DONE_OWNED, EPOCH, 7, 8, 2);
    assert_int_equal(cacher_state(cacher, 0, KEY, &version), MESI_I);
}

/* The line is readable while its flush is under way, but not for who stands behind a write. */
static void test_a_read_waits_for_the_write_before_it(void **state)
{
    (void)state;
    struct cache_item item;
    run(LINE_SET, "1");
    lease();
    absent(CACHE_MSG_GETX, CACHE_GRANT_M, 1, 7);
    now_ms += 1000;
    cacher_clock(cacher, now_ms, now_ms);
    cacher_timers(cacher);
    assert_non_null(last(CACHE_MSG_FLUSH));
    assert_true(cacher_hit(cacher, cacher_place(cacher, 0, KEY), KEY, &item));
    run(LINE_SET, "2");
    assert_string_equal((char *)replied.ptr, "");
    assert_false(cacher_hit(cacher, cacher_place(cacher, 0, KEY), KEY, &item));
    run(LINE_GET, NULL);
    assert_string_equal((char *)replied.ptr, "");
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_FLUSHED, .epoch = EPOCH, .txn = last(CACHE_MSG_FLUSH)->txn, .version = 8, .key = KEY});
    assert_string_equal((char *)replied.ptr, "$1\r\n2\r\n");
}

/* S57: what came after a snoop serves those that asked before it once, but none of them that stands behind a write. */
static void test_an_old_value_is_for_no_read_behind_a_write(void **state)
{
    (void)state;
    lease();
    run(LINE_GET, NULL);
    run(LINE_SET, "1");
    run(LINE_GET, NULL);
    const struct cache_msg *gets = last(CACHE_MSG_GETS);
    assert_non_null(gets);
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_INV, .epoch = EPOCH, .seq = 5, .key = KEY});
    buf_clear(&replied);
    absent(CACHE_MSG_GETS, CACHE_GRANT_S, 4, 7);
    assert_int_equal(writes, 1);
    wrote(LINE_SET, "1", 8, 6);
    assert_string_equal((char *)replied.ptr, "$1\r\n1\r\n");
}

static uint32_t count_sent(uint8_t kind)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < n_sent; i++) {
        n += sent[i].kind == kind;
    }
    return n;
}

/* A line that waits for its flush is as good as gone: no other goes in its place. */
static void test_one_dirty_line_too_many_begins_one_flush(void **state)
{
    (void)state;
    lease();
    for (uint64_t i = 0; i <= FEW; i++) {
        char name[] = {'a' + (char)i, '\0'};
        slice_t key = slice_str(name);
        run_on(key, LINE_SET, "v");
        struct cache_msg m = {.kind = CACHE_MSG_DATA, .grant = CACHE_GRANT_M, .epoch = EPOCH, .txn = last(CACHE_MSG_GETX)->txn, .seq = i + 1, .version = i, .key = key};
        cacher_on(cacher, &m);
        assert_string_equal((char *)replied.ptr, "+OK\r\n");
    }
    assert_int_equal(count_sent(CACHE_MSG_FLUSH), 1);
    assert_true(cacher_state(cacher, 0, SLICE_LIT("a"), &(uint64_t){0}) == MESI_MI);
    cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_FLUSHED, .epoch = EPOCH, .txn = last(CACHE_MSG_FLUSH)->txn, .version = 20, .key = SLICE_LIT("a")});
    assert_int_equal(count_sent(CACHE_MSG_FLUSH), 1);
    cacher_check(cacher);
}

static void at(uint64_t ms)
{
    now_ms = ms;
    cacher_clock(cacher, now_ms, now_ms);
    lease();
    cacher_timers(cacher);
}

static void test_lines_that_are_dirty_for_nearly_as_long_are_flushed_together(void **state)
{
    (void)state;
    const struct { uint64_t ms; const char *key; } writes_at[] = {{1000, "a"}, {1010, "b"}, {1100, "c"}};
    for (uint64_t i = 0; i < 3; i++) {
        at(writes_at[i].ms);
        run_on(slice_str(writes_at[i].key), LINE_SET, "v");
        struct cache_msg m = {.kind = CACHE_MSG_DATA, .grant = CACHE_GRANT_M, .epoch = EPOCH, .txn = last(CACHE_MSG_GETX)->txn, .seq = i + 1, .version = i, .key = slice_str(writes_at[i].key)};
        cacher_on(cacher, &m);
    }
    at(1999);
    assert_int_equal(count_sent(CACHE_MSG_FLUSH), 0);
    at(2000);
    assert_int_equal(count_sent(CACHE_MSG_FLUSH), 2);
    assert_int_equal(cacher_state(cacher, 0, slice_str("c"), &(uint64_t){0}), MESI_M);
    cacher_check(cacher);
}

/* A home answers what was asked, once; the line goes on waiting for that. */
static void test_an_answer_to_another_question_is_refused(void **state)
{
    (void)state;
    uint64_t version;
    run(LINE_GET, NULL);
    lease();
    struct cache_msg m = {.kind = CACHE_MSG_DATA, .grant = CACHE_GRANT_M, .epoch = EPOCH, .txn = last(CACHE_MSG_GETS)->txn, .seq = 1, .version = 7, .key = KEY};
    assert_false(cacher_on(cacher, &m));
    assert_int_equal(cacher_state(cacher, 0, KEY, &version), MESI_IS);
    m.grant = CACHE_GRANT_E;
    assert_true(cacher_on(cacher, &m));
    assert_true(cacher_on(cacher, &m)); /* a copy */
    assert_int_equal(cacher_state(cacher, 0, KEY, &version), MESI_E);
    run(LINE_SET, "v");
    m.txn = last(CACHE_MSG_UPGR)->txn;
    assert_false(cacher_on(cacher, &m));
    assert_int_equal(cacher_state(cacher, 0, KEY, &version), MESI_SM);
    assert_false(cacher_on(cacher, &(struct cache_msg){.kind = CACHE_MSG_GETS, .epoch = EPOCH, .txn = 1, .key = KEY}));
}

/* Cancelling finds an operation by its cookie. A search through all that wait would take many minutes here. */
static void test_many_waiting_reads_are_cancelled(void **state)
{
    (void)state;
    enum { READS = 400 * 1000 };
    enum cache_access access = line_op_encode(&op, LINE_GET, SLICE_NONE);
    for (uint64_t cookie = 1; cookie <= READS; cookie++) {
        cacher_op_at(cacher, cacher_place(cacher, 0, KEY), KEY, buf_slice(&op), access, cookie);
    }
    for (uint64_t cookie = READS; cookie > 1; cookie--) {
        assert_true(cacher_cancel(cacher, cookie));
        assert_false(cacher_cancel(cacher, cookie));
    }
    lease();
    absent(CACHE_MSG_GETS, CACHE_GRANT_S, 1, 0);
    assert_string_equal((const char *)replied.ptr, "_\r\n");
    assert_false(cacher_cancel(cacher, 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_many_waiting_reads_are_cancelled, begin, end),
        cmocka_unit_test_setup_teardown(test_a_write_where_nothing_is_has_a_new_version, begin, end),
        cmocka_unit_test_setup_teardown(test_a_write_where_a_value_is_needs_no_message, begin, end),
        cmocka_unit_test_setup_teardown(test_a_write_through_waits_for_the_read_before_it, begin_through, end),
        cmocka_unit_test_setup_teardown(test_what_refused_strings_is_no_base_for_a_write, begin_through, end),
        cmocka_unit_test_setup_teardown(test_a_read_waits_for_the_write_before_it, begin, end),
        cmocka_unit_test_setup_teardown(test_an_old_value_is_for_no_read_behind_a_write, begin_through, end),
        cmocka_unit_test_setup_teardown(test_one_dirty_line_too_many_begins_one_flush, begin_small, end),
        cmocka_unit_test_setup_teardown(test_lines_that_are_dirty_for_nearly_as_long_are_flushed_together, begin, end),
        cmocka_unit_test_setup_teardown(test_a_lease_with_another_number_ends_the_lines_of_the_one_before, begin, end),
        cmocka_unit_test_setup_teardown(test_lines_outlive_a_late_renewal_but_not_a_new_lease_number, begin_short, end),
        cmocka_unit_test_setup_teardown(test_a_kept_line_answers_no_read, begin_short, end),
        cmocka_unit_test_setup_teardown(test_a_grant_that_expired_on_its_way_is_followed_by_a_full_lease, begin_short, end),
        cmocka_unit_test_setup_teardown(test_tracked_keys_get_a_full_lease_and_are_dropped_when_it_expires, begin_short, end),
        cmocka_unit_test_setup_teardown(test_a_slow_link_gets_full_leases_but_one_pause_does_not, begin_short, end),
        cmocka_unit_test_setup_teardown(test_a_stall_doubles_the_lease_until_a_short_one_is_tried_again, begin_short, end),
        cmocka_unit_test_setup_teardown(test_a_copy_that_nobody_awaits_is_not_requested_again, begin_short, end),
        cmocka_unit_test_setup_teardown(test_a_copy_that_arrives_just_after_a_timeout_serves_the_retry, begin_short, end),
        cmocka_unit_test_setup_teardown(test_lease_requests_slow_down_until_the_home_changes, begin_short, end),
        cmocka_unit_test_setup_teardown(test_who_listens_hears_under_a_lease, begin, end),
        cmocka_unit_test_setup_teardown(test_a_late_grant_does_not_put_off_listening, begin, end),
        cmocka_unit_test_setup_teardown(test_another_home_ends_what_is_heard, begin, end),
        cmocka_unit_test_setup_teardown(test_an_answer_to_another_question_is_refused, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
