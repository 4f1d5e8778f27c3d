/* Collects, compares and corrects the keys of batches whose replies were lost (doubted_keys.h). */
#include "cli/import/follow/doubted_keys.h"

#include "cli/cli.h"
#include "cli/import/follow/write_batch.h"
#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/map.h"

enum { PAGE_KEYS = 500 };

struct doubted_key {
    struct map_node node;
    slice_t name;
    uint8_t bytes[];
};

struct doubted_keys {
    struct import *im;
    struct map keys[DATABASES];
};

struct doubted_keys *doubted_keys_new(struct import *im)
{
    struct doubted_keys *d = xcalloc(1, sizeof *d);
    d->im = im;
    for (uint32_t i = 0; i < DATABASES; i++) {
        map_init(&d->keys[i]);
    }
    return d;
}

static void free_keys(struct map *keys)
{
    size_t at = 0;
    for (struct map_node *node; (node = map_take(keys, &at)) != NULL;) {
        free(node);
    }
    map_fini(keys);
}

void doubted_keys_free(struct doubted_keys *d)
{
    for (uint32_t i = 0; i < DATABASES; i++) {
        free_keys(&d->keys[i]);
    }
    free(d);
}

static bool has_name(const struct map_node *node, const void *name)
{
    return slice_eq(((const struct doubted_key *)node)->name, *(const slice_t *)name);
}

static bool is_doubted(struct doubted_keys *d, uint32_t database, slice_t key)
{
    return map_find(&d->keys[database], hash_bytes(d->im->seed, key), &key, has_name) != NULL;
}

void doubted_keys_add(struct doubted_keys *d, uint32_t database, slice_t key)
{
    if (import_selects(d->im, import_source_database(d->im, database), key) && !import_is_staging_key(key) &&
        !is_doubted(d, database, key)) {
        struct doubted_key *k = xcalloc(1, sizeof *k + key.len);
        memcpy(k->bytes, key.ptr, key.len);
        k->name = slice_of(k->bytes, key.len);
        map_insert(&d->keys[database], &k->node, hash_bytes(d->im->seed, key));
    }
}

void doubted_keys_spread(struct doubted_keys *d, uint32_t from, slice_t key, uint32_t to, slice_t new_key)
{
    if (is_doubted(d, from, key)) {
        doubted_keys_add(d, to, new_key);
    }
}

/* A difference need not come from an error, because Redis does not replicate every change of a consumer group. */
static void settle_page(struct import *im, uint32_t database, struct import_key *keys, uint32_t n)
{
    static const char REASON[] = "it differed after the reply to a write was lost";
    struct import_key *list[PAGE_KEYS];
    uint32_t n_different = 0;
    for (uint32_t i = 0; i < n; i++) {
        list[i] = &keys[i];
    }
    import_compare(im, list, n, false);
    for (uint32_t i = 0; i < n; i++) {
        if (import_key_differs(&keys[i])) {
            list[n_different++] = &keys[i];
        }
    }
    import_copy(im, list, n_different);
    for (const struct import_key *key = keys; key < keys + n && !import_stopped(&im->report); key++) {
        if (key->state == STATE_FAILED) {
            import_stop(&im->report, CLI_FAILED,
                        "the reply to a write of \"%.*s\" was lost, and the key cannot be verified or copied again: %s",
                        SHOWN(key->name), key->reason);
        } else if (key->state != STATE_GONE) {
            import_report_key(&im->report, key->state == STATE_EQUAL ? OUTCOME_VERIFIED : OUTCOME_REPLACED, key->name,
                              REASON);
        } else if (key->in_target) {
            lane_add(write_batch_lane(im->batch, database, key->name), ARGS(WORD("DEL"), key->name));
            import_report_key(&im->report, OUTCOME_DELETED, key->name, REASON);
        }
    }
    write_batch_commit(im->batch);
}

static void settle_database(struct import *im, uint32_t database, const struct map *keys)
{
    struct import_key *page = xcalloc(PAGE_KEYS, sizeof *page);
    im->report.database = import_source_database(im, database);
    import_select(&im->source, im->report.database);
    import_select(&im->target, database);
    for (struct map_node *node = map_first(keys); node != NULL;) {
        uint32_t n = 0;
        for (; node != NULL && n < PAGE_KEYS; node = map_next(keys, node)) {
            page[n++] = (struct import_key){.name = ((const struct doubted_key *)node)->name};
        }
        settle_page(im, database, page, n);
    }
    free(page);
}

void doubted_keys_settle(struct doubted_keys *d)
{
    for (uint32_t database = 0; database < DATABASES; database++) {
        /* The reply to a correction can be lost too, which adds its keys again. */
        while (map_first(&d->keys[database]) != NULL && !import_stopped(&d->im->report)) {
            struct map keys = d->keys[database];
            map_init(&d->keys[database]);
            settle_database(d->im, database, &keys);
            free_keys(&keys);
        }
    }
}
