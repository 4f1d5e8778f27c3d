/* Tests that message stores are identical across replicas, as PBFT checkpoints require. Each replica applies the same
 * events at its own pace, on a disk that is slow or fails, and all must have the same chunk table at each snapshot.
 * Replicas also restart from a snapshot and install each other's state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "fake_backlog.h"
#include "nodes/queue_node/log/queue_log_bft.h"
#include "utils/assert.h"
#include "utils/prng.h"

#include <stdlib.h>

enum { REPLICAS = 3, PARTS = 4, OFFSETS = 3000, EVENTS = 8000, BODY_MAX = 300, MANY = 70 };

/* The events that all replicas apply in the same order. GONE marks the messages [a, b) as no longer needed. */
enum event_kind { APPEND, GONE, TRIM, SNAPSHOT };
struct log_event {
    enum event_kind kind;
    uint32_t part;
    uint64_t a, b;
};

struct equal_replica {
    struct fake_backlog disk;
    uint32_t at; /* The number of events applied. */
    /* The chunk table and chunk locations of the newest durable snapshot, which was taken after snapshot_at events. */
    struct buf table, locations;
    uint32_t snapshot_at;
    struct buf new_table, new_locations;
    uint64_t new_seq, failed;
    /* The number of events applied at the snapshot that is waiting for the disk, or 0 if none is. */
    uint32_t new_at;
};

struct world {
    struct prng g;
    struct log_event events[EVENTS];
    uint32_t n_events;
    uint64_t start[PARTS], end[PARTS];
    /* For each message, the event that made it unneeded, or 0 if it is still needed. */
    uint32_t gone_at[PARTS][OFFSETS];
    struct equal_replica replicas[REPLICAS];
    /* For each snapshot event, the chunk table of the first replica that reached it. */
    struct buf snapshots[EVENTS + 1];
    /* For each event, 1 plus the result of queue_log_full on the first replica that reached it, or 0 if none has. */
    uint8_t full[EVENTS + 1];
    uint64_t files, restarts, installs, compared, adopted, imported, fulls[2];
};
static struct world *W;

static bool is_needed(struct fake_backlog *b, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to)
{
    const struct equal_replica *r = b->arg;
    uint32_t part = (uint32_t)topic * 2 + partition;
    for (uint64_t o = from; o <= to; o++) {
        if (W->gone_at[part][o] == 0 || W->gone_at[part][o] > r->at) {
            return true;
        }
    }
    return false;
}

static struct queue_log_options sizes(void)
{
    return (struct queue_log_options){.file_base = ++W->files * 1000,
                                      .chunk_bytes = 900,
                                      .young_bytes = 500 + prng_below(&W->g, 9000),
                                      .cache_bytes = 4000,
                                      .file_bytes = 2000 + prng_below(&W->g, 9000),
                                      .digest = fake_digest};
}

static void add_event(enum event_kind kind, uint32_t part, uint64_t a, uint64_t b)
{
    syn_assert(W->n_events < EVENTS);
    W->events[W->n_events++] = (struct log_event){kind, part, a, b};
}

static void make_event(void)
{
    uint32_t part = (uint32_t)prng_below(&W->g, PARTS);
    uint64_t what = prng_below(&W->g, 1000);
    if (what < 700 && W->end[part] < OFFSETS) {
        add_event(APPEND, part, W->end[part]++, 0);
    } else if (what < 850 && W->end[part] > 0) {
        uint64_t from = prng_below(&W->g, W->end[part]), to = from + prng_below(&W->g, 80);
        to = to < W->end[part] ? to : W->end[part];
        add_event(GONE, part, from, to);
        for (uint64_t o = from; o < to; o++) {
            W->gone_at[part][o] = W->gone_at[part][o] != 0 ? W->gone_at[part][o] : W->n_events;
        }
    } else if (what < 985) {
        while (W->start[part] < W->end[part] && W->gone_at[part][W->start[part]] != 0) {
            W->start[part]++;
        }
        add_event(TRIM, part, W->start[part], 0);
    } else {
        add_event(SNAPSHOT, 0, 0, 0);
    }
}

static uint32_t body_of(uint32_t part, uint64_t offset, uint8_t body[BODY_MAX])
{
    uint32_t len = (uint32_t)(offset * 37 % (part == 0 ? 20 : BODY_MAX));
    memset(body, (int)(offset + part), len);
    return len;
}

static void append(struct equal_replica *r, uint32_t part, uint64_t offset)
{
    uint8_t body[BODY_MAX];
    uint32_t len = body_of(part, offset, body);
    struct queue_appended m = {.topic = part / 2,
                               .partition = part % 2,
                               .offset = offset,
                               .id = {offset / 3, offset % 3},
                               .body = slice_of(body, len)};
    queue_log_append(r->disk.q, &m);
}

static void compare(uint32_t event, const struct buf *table)
{
    struct buf *first = &W->snapshots[event];
    if (first->len == 0) {
        buf_append_slice(first, buf_slice(table));
    }
    assert_true(slice_eq(buf_slice(first), buf_slice(table)));
    W->compared++;
}

static void take_snapshot(struct equal_replica *r)
{
    struct buf files = {0};
    buf_clear(&r->new_table);
    buf_clear(&r->new_locations);
    queue_log_bft_snapshot(r->disk.q, &r->new_table, &r->new_locations, &files);
    compare(r->at, &r->new_table);
    r->new_at = r->at;
    r->new_seq = r->disk.write_seq;
    r->failed = r->disk.failed_writes;
    buf_fini(&files);
}

static void apply(struct equal_replica *r, bool again)
{
    const struct log_event *e = &W->events[r->at++];
    switch (e->kind) {
    case APPEND:
        append(r, e->part, e->a);
        break;
    case GONE:
        break;
    case TRIM:
        queue_log_trim(r->disk.q, e->part / 2, e->part % 2, e->a);
        break;
    case SNAPSHOT:
        if (again) {
            queue_log_close_chunks(r->disk.q);
        } else {
            take_snapshot(r);
        }
        break;
    }
    /* Snapshot events are skipped here, because a restarted replica resumes after them. */
    if (e->kind != SNAPSHOT) {
        uint8_t full = queue_log_full(r->disk.q, MANY) + 1, *first = &W->full[r->at];
        *first = *first != 0 ? *first : full;
        assert_int_equal(full, *first);
        W->fulls[full - 1]++;
    }
}

static void disk_works(struct equal_replica *r)
{
    for (uint64_t n = prng_below(&W->g, 60); n > 0; n--) {
        fake_write(&r->disk, !prng_chance(&W->g, 4000));
        fake_read(&r->disk, true, false);
    }
    if (r->new_at != 0 && r->disk.written_seq >= r->new_seq) {
        if (r->failed == r->disk.failed_writes) {
            buf_swap(&r->new_table, &r->table);
            buf_swap(&r->new_locations, &r->locations);
            r->snapshot_at = r->new_at;
        }
        r->new_at = 0;
    }
}

/* Restarts a replica from its newest durable snapshot, and applies the later events again. */
static void restart(struct equal_replica *r)
{
    if (r->snapshot_at == 0) {
        return;
    }
    uint32_t upto = r->at;
    struct queue_log_options o = sizes();
    fake_restart(&r->disk, &o);
    assert_true(queue_log_bft_restore(r->disk.q, buf_slice(&r->table), buf_slice(&r->locations)));
    r->new_at = 0;
    for (r->at = r->snapshot_at; r->at < upto;) {
        apply(r, true);
    }
    W->restarts++;
}

/* Returns the bytes of a chunk in r's snapshot, as r would send them to another replica. */
static slice_t chunk_of(const struct equal_replica *r, uint32_t number)
{
    uint64_t file;
    uint32_t at, bytes;
    bool found = queue_chunk_location(buf_slice(&r->locations), number, &file, &at, &bytes);
    assert_true(found);
    for (uint32_t i = 0; i < r->disk.n_files; i++) {
        if (r->disk.files[i].number == file) {
            assert_true(at + bytes <= r->disk.files[i].bytes.len);
            return slice_of(r->disk.files[i].bytes.ptr + at, bytes);
        }
    }
    fail_msg("no file");
    return SLICE_NONE;
}

/* Installs the newest snapshot of `from` on r, which reuses the chunks that it already has and imports the others. */
static void install(struct equal_replica *r, const struct equal_replica *from)
{
    if (from->snapshot_at <= r->at) {
        return;
    }
    struct buf digests = {0}, table = {0}, files = {0};
    assert_true(queue_table_digests(buf_slice(&from->table), &digests));
    uint32_t n = (uint32_t)(digests.len / QUEUE_DIGEST_BYTES);
    uint8_t *here = calloc(1, n + 1);
    assert_non_null(here);
    fake_write_all(&r->disk);
    struct queue_log *old = r->disk.q;
    struct queue_log_options o = sizes();
    r->disk.q = NULL;
    fake_restart(&r->disk, &o);
    r->at = from->snapshot_at;
    queue_log_adopt(r->disk.q, old, buf_slice(&digests), here);
    queue_log_free(old);
    for (uint32_t i = n; i > 0; i--) {
        slice_t bytes = chunk_of(from, i - 1);
        assert_int_equal(queue_log_import(r->disk.q, bytes), here[i - 1] == 0);
        assert_false(queue_log_import(r->disk.q, slice_of(bytes.ptr, bytes.len - 1)));
        W->adopted += here[i - 1];
        W->imported += !here[i - 1];
        fake_write(&r->disk, true);
    }
    fake_write_all(&r->disk);
    buf_clear(&r->locations);
    queue_log_describe(r->disk.q, &table, &r->locations, &files);
    assert_true(slice_eq(buf_slice(&table), buf_slice(&from->table)));
    buf_swap(&r->table, &table);
    queue_log_import_done(r->disk.q);
    r->snapshot_at = r->at;
    r->new_at = 0;
    W->installs++;
    buf_fini(&digests);
    buf_fini(&table);
    buf_fini(&files);
    free(here);
}

/* Checks that every message that is still needed can be read and has the right contents. */
static void assert_readable(struct equal_replica *r)
{
    for (uint32_t part = 0; part < PARTS; part++) {
        for (uint64_t o = 0; o < W->end[part]; o++) {
            if (!is_needed(&r->disk, part / 2, part % 2, o, o)) {
                continue;
            }
            struct queue_message m;
            while (queue_log_get(r->disk.q, part / 2, part % 2, o, &m) == QUEUE_LOG_LOADING) {
                fake_read_all(&r->disk);
            }
            uint8_t body[BODY_MAX];
            uint32_t len = body_of(part, o, body);
            assert_int_equal(queue_log_get(r->disk.q, part / 2, part % 2, o, &m), QUEUE_LOG_OK);
            assert_true(slice_eq(m.body, slice_of(body, len)));
        }
    }
}

static void step(struct equal_replica *r)
{
    uint64_t what = prng_below(&W->g, 1000);
    bool stalled = (uint32_t)(r - W->replicas) == W->n_events / 400 % REPLICAS;
    if (what < 800) {
        for (uint64_t n = stalled ? 0 : prng_below(&W->g, 20); n > 0 && r->at < W->n_events; n--) {
            apply(r, false);
        }
    } else if (what < 900) {
        disk_works(r);
    } else if (what < 950) {
        queue_log_tidy(r->disk.q);
    } else if (what < 970) {
        restart(r);
    } else {
        install(r, &W->replicas[prng_below(&W->g, REPLICAS)]);
    }
    queue_log_check(r->disk.q);
}

static void run(uint64_t seed)
{
    W = calloc(1, sizeof *W);
    assert_non_null(W);
    prng_init(&W->g, seed);
    for (uint32_t i = 0; i < REPLICAS; i++) {
        struct queue_log_options o = sizes();
        fake_init(&W->replicas[i].disk, &o);
        W->replicas[i].disk.needed = is_needed;
        W->replicas[i].disk.arg = &W->replicas[i];
    }
    while (W->n_events < EVENTS) {
        for (uint64_t n = prng_below(&W->g, 12); n > 0 && W->n_events < EVENTS; n--) {
            make_event();
        }
        step(&W->replicas[prng_below(&W->g, REPLICAS)]);
    }
    for (uint32_t i = 0; i < REPLICAS; i++) {
        while (W->replicas[i].at < W->n_events) {
            apply(&W->replicas[i], false);
        }
        assert_readable(&W->replicas[i]);
    }
    print_message("seed %d: %d cuts compared, %d restarts, %d installs: %d chunks were here, %d came\n", (int)seed,
                  (int)W->compared, (int)W->restarts, (int)W->installs, (int)W->adopted, (int)W->imported);
    assert_true(W->fulls[0] > 0 && W->fulls[1] > 0);
    for (uint32_t i = 0; i < REPLICAS; i++) {
        struct equal_replica *r = &W->replicas[i];
        struct buf *all[] = {&r->table, &r->locations, &r->new_table, &r->new_locations};
        for (size_t k = 0; k < sizeof all / sizeof all[0]; k++) {
            buf_fini(all[k]);
        }
        fake_fini(&r->disk);
    }
    for (uint32_t i = 0; i <= EVENTS; i++) {
        buf_fini(&W->snapshots[i]);
    }
    free(W);
}

static void test_replicas_have_equal_chunk_tables(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 30; seed++) {
        run(seed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_replicas_have_equal_chunk_tables)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
