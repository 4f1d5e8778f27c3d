/* Tracks the deadlines of the source's keys, and extends and restores their TTLs in the target (held_ttls.h). */
#include "cli/import/follow/held_ttls.h"

#include "cli/cli.h"
#include "cli/import/follow/write_batch.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/heap.h"
#include "utils/map.h"

/* A held TTL is longer than the true one by this time, which is 100 years. */
#define HOLD_MS (100ULL * 365 * 24 * 60 * 60 * 1000)
#define NOT_WAITING UINT32_MAX

enum { HORIZON_MIN_MS = 60 * 1000, CLOCK_TOLERANCE_MS = 1000, HASHES_PER_PAGE = 500 };

/* A key that has had a TTL, or fields with a TTL. */
struct timed_key {
    struct map_node node;
    uint64_t deadline_ms;       /* 0 if only its fields have had a TTL */
    uint64_t field_deadline_ms; /* the earliest that a field has had, or 0 */
    uint32_t heap_index;        /* NOT_WAITING if the TTL is held, or if there is none */
    uint32_t name_len;
    uint8_t name[];
};

/* A key whose TTL is not held yet. */
struct waiting {
    uint64_t deadline_ms;
    struct timed_key *key;
    uint32_t database;
};

struct held_ttls {
    struct import *im;
    struct map keys[DATABASES];
    struct waiting *heap;
    uint32_t n_heap, cap_heap;
    /* A TTL is held once it is shorter than this, which outlasts any outage that the import survives. */
    uint64_t horizon_ms;
    bool released;
};

static bool ends_before(const void *a, const void *b)
{
    return ((const struct waiting *)a)->deadline_ms < ((const struct waiting *)b)->deadline_ms;
}

static void note_index(void *item, uint32_t index)
{
    ((struct waiting *)item)->key->heap_index = index;
}

static const struct heap_type BY_DEADLINE = {sizeof(struct waiting), ends_before, note_index};

/* --- Records */

static slice_t name_of(const struct timed_key *k)
{
    return slice_of(k->name, k->name_len);
}

static bool has_name(const struct map_node *node, const void *name)
{
    return slice_eq(name_of((const struct timed_key *)node), *(const slice_t *)name);
}

static struct timed_key *find(struct held_ttls *h, uint32_t database, slice_t name)
{
    return (struct timed_key *)map_find(&h->keys[database], hash_bytes(h->im->seed, name), &name, has_name);
}

static struct timed_key *find_or_add(struct held_ttls *h, uint32_t database, slice_t name)
{
    struct timed_key *k = find(h, database, name);
    if (k == NULL) {
        k = xcalloc(1, sizeof *k + name.len);
        k->heap_index = NOT_WAITING;
        k->name_len = (uint32_t)name.len;
        memcpy(k->name, name.ptr, name.len);
        map_insert(&h->keys[database], &k->node, hash_bytes(h->im->seed, name));
    }
    return k;
}

static void stop_waiting(struct held_ttls *h, struct timed_key *k)
{
    if (k->heap_index != NOT_WAITING) {
        heap_remove(&BY_DEADLINE, h->heap, &h->n_heap, k->heap_index);
        k->heap_index = NOT_WAITING;
    }
}

struct held_ttls *held_ttls_new(struct import *im)
{
    struct held_ttls *h = xcalloc(1, sizeof *h);
    h->im = im;
    h->horizon_ms = HORIZON_MIN_MS + import_patience_ms(&im->target);
    for (uint32_t i = 0; i < DATABASES; i++) {
        map_init(&h->keys[i]);
    }
    return h;
}

void held_ttls_free(struct held_ttls *h)
{
    for (uint32_t i = 0; i < DATABASES; i++) {
        size_t at = 0;
        for (struct map_node *node; (node = map_take(&h->keys[i], &at)) != NULL;) {
            free(node);
        }
        map_fini(&h->keys[i]);
    }
    free(h->heap);
    free(h);
}

void held_ttls_forget(struct held_ttls *h, uint32_t database, slice_t key)
{
    struct timed_key *k = find(h, database, key);
    if (k != NULL) {
        stop_waiting(h, k);
        map_remove(&h->keys[database], &k->node);
        free(k);
    }
}

void held_ttls_forget_database(struct held_ttls *h, uint32_t database)
{
    size_t at = 0;
    for (struct map_node *node; (node = map_take(&h->keys[database], &at)) != NULL;) {
        stop_waiting(h, (struct timed_key *)node);
        free(node);
    }
}

bool held_ttls_may_expire(struct held_ttls *h, uint32_t database, slice_t key, bool field)
{
    const struct timed_key *k = find(h, database, key);
    uint64_t now = now_ms() + CLOCK_TOLERANCE_MS;
    return k != NULL && ((k->field_deadline_ms != 0 && k->field_deadline_ms <= now) ||
                         (!field && k->deadline_ms != 0 && k->deadline_ms <= now));
}

/* --- Holding */

static uint64_t held_ttl_ms(const struct held_ttls *h, uint64_t deadline_ms)
{
    return import_remaining_ms(deadline_ms + (h->released ? 0 : HOLD_MS));
}

/* XX leaves a key alone that has lost its TTL. Any TTL that it does have is the one that was recorded last. */
static void change_ttl(struct held_ttls *h, uint32_t database, slice_t key, uint64_t ttl_ms)
{
    lane_add(write_batch_lane(h->im->batch, database, key), ARGS(WORD("PEXPIRE"), key, NUMBER(ttl_ms), WORD("XX")));
}

static void commit_if_full(struct held_ttls *h)
{
    if (write_batch_is_full(h->im->batch, 1)) {
        write_batch_commit(h->im->batch);
    }
}

uint64_t held_ttls_set(struct held_ttls *h, uint32_t database, slice_t key, uint64_t deadline_ms)
{
    struct timed_key *k = find_or_add(h, database, key);
    stop_waiting(h, k);
    k->deadline_ms = deadline_ms;
    if (deadline_ms <= now_ms() + h->horizon_ms) {
        return held_ttl_ms(h, deadline_ms);
    }
    *array_push(h->heap, h->n_heap, h->cap_heap) = (struct waiting){deadline_ms, k, database};
    heap_fix(&BY_DEADLINE, h->heap, h->n_heap, h->n_heap - 1);
    return import_remaining_ms(deadline_ms);
}

uint64_t held_ttls_set_field(struct held_ttls *h, uint32_t database, slice_t key, uint64_t deadline_ms)
{
    struct timed_key *k = find_or_add(h, database, key);
    if (k->field_deadline_ms == 0 || deadline_ms < k->field_deadline_ms) {
        k->field_deadline_ms = deadline_ms;
    }
    return held_ttl_ms(h, deadline_ms);
}

void held_ttls_copy(struct held_ttls *h, uint32_t from, slice_t key, uint32_t to, slice_t new_key)
{
    held_ttls_forget(h, to, new_key);
    const struct timed_key *k = find(h, from, key);
    if (k != NULL && k->field_deadline_ms != 0) {
        held_ttls_set_field(h, to, new_key, k->field_deadline_ms);
    }
    if (k != NULL && k->deadline_ms != 0) {
        change_ttl(h, to, new_key, held_ttls_set(h, to, new_key, k->deadline_ms));
    }
}

bool held_ttls_commit(struct held_ttls *h)
{
    uint64_t earliest_ms = h->n_heap > 0 && !h->released ? h->heap[0].deadline_ms : UINT64_MAX;
    uint64_t until_ms = h->released ? 0 : now_ms() + h->horizon_ms;
    while (h->n_heap > 0 && h->heap[0].deadline_ms <= until_ms) {
        struct waiting next = h->heap[0];
        stop_waiting(h, next.key);
        change_ttl(h, next.database, name_of(next.key), held_ttl_ms(h, next.deadline_ms));
        commit_if_full(h);
    }
    return write_batch_commit(h->im->batch) &&
           (now_ms() < earliest_ms ||
            import_stop(&h->im->report, CLI_FAILED,
                        "the import stalled for so long that keys may have expired in the target although the source "
                        "renewed them; a longer --timeout allows for longer stalls"));
}

/* --- Releasing */

struct release {
    struct held_ttls *held;
    uint32_t database;
    struct key_reader hashes[HASHES_PER_PAGE];
    uint32_t n_hashes;
};

static void release_fields(void *arg, uint32_t index, struct key_reader *r)
{
    struct release *release = arg;
    struct import *im = release->held->im;
    (void)index;
    if (r->status == READ_FAILED) {
        import_stop(&im->report, CLI_FAILED, "cannot restore the TTLs of the fields of \"%.*s\": %s", SHOWN(r->key),
                    r->reason);
    }
    for (uint32_t i = 0; i < r->n_records; i++) {
        uint64_t held_ms = r->records[i].expiry.latest_ms;
        if (held_ms > HOLD_MS / 2) {
            uint64_t ttl_ms = import_remaining_ms(held_ms > HOLD_MS ? held_ms - HOLD_MS : 0);
            lane_add(write_batch_lane(im->batch, release->database, r->key),
                     ARGS(WORD("HPEXPIRE"), r->key, NUMBER(ttl_ms), WORD("FIELDS"), WORD("1"), r->records[i].name));
        }
    }
    commit_if_full(release->held);
}

static void release_hashes(struct release *r)
{
    import_read_keys(write_batch_server(r->held->im->batch, r->database), r->hashes, r->n_hashes, release_fields, r);
    r->n_hashes = 0;
}

static void release_database(struct release *r)
{
    const struct map *keys = &r->held->keys[r->database];
    for (struct map_node *node = map_first(keys); node != NULL; node = map_next(keys, node)) {
        const struct timed_key *k = (const struct timed_key *)node;
        if (k->deadline_ms != 0 && k->heap_index == NOT_WAITING) {
            change_ttl(r->held, r->database, name_of(k), import_remaining_ms(k->deadline_ms));
            commit_if_full(r->held);
        }
        if (k->field_deadline_ms != 0) {
            r->hashes[r->n_hashes++] = (struct key_reader){.key = name_of(k)};
        }
        if (r->n_hashes == HASHES_PER_PAGE) {
            release_hashes(r);
        }
    }
    release_hashes(r);
}

void held_ttls_release(struct held_ttls *h)
{
    if (h->released) {
        return;
    }
    struct release *r = xcalloc(1, sizeof *r);
    for (r->held = h; r->database < DATABASES; r->database++) {
        release_database(r);
    }
    free(r);
    h->released = write_batch_commit(h->im->batch);
}
