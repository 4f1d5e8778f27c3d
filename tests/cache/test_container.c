/* Compares collections of every kind with a plain array under random changes, across both of their forms. */
#include "../utils/test.h"

#include "collections/container.h"
#include "utils/alloc.h"
#include "utils/prng.h"

#include <stdio.h>

enum { ELEMENTS_MAX = 20000, LONG_BYTES = 5000 };

/* An element of the model. Its member and value are derived from numbers. */
struct item {
    uint32_t member, value;
    uint64_t score;
};

struct model {
    struct container box;
    struct prng prng;
    struct item items[ELEMENTS_MAX]; /* a list in its order, the other kinds by score and member */
    uint32_t n;
};

/* Texts sort like their numbers. One in 64 is larger than a leaf. */
static slice_t text_of(uint32_t number, char *to)
{
    size_t len = number % 64 == 63 ? LONG_BYTES : 9 + number % 23;
    memset(to, '.', len);
    to[snprintf(to, len, "%08u", number)] = '.';
    return slice_of(to, len);
}

static struct element element_of(const struct item *item)
{
    static char member[LONG_BYTES], value[LONG_BYTES];
    return (struct element){text_of(item->member, member), item->value != 0 ? text_of(item->value, value) : SLICE_NONE,
                            item->score};
}

static void assert_element(const struct element *got, const struct item *item)
{
    struct element wanted = element_of(item);
    assert_true(slice_eq(got->member, wanted.member) && slice_eq(got->value, wanted.value));
    assert_int_equal(got->score, wanted.score);
}

static void model_insert(struct model *m, uint32_t at, struct item item)
{
    memmove(&m->items[at + 1], &m->items[at], (m->n++ - at) * sizeof item);
    m->items[at] = item;
}

static void model_remove(struct model *m, uint32_t at, uint32_t count)
{
    m->n -= count;
    memmove(&m->items[at], &m->items[at + count], (m->n - at) * sizeof m->items[0]);
}

static bool model_remove_member(struct model *m, uint32_t member)
{
    for (uint32_t i = 0; i < m->n; i++) {
        if (m->items[i].member == member) {
            model_remove(m, i, 1);
            return true;
        }
    }
    return false;
}

static void add_one(struct model *m, uint32_t members)
{
    enum collection_kind kind = m->box.kind;
    struct item item = {.member = (uint32_t)prng_below(&m->prng, members)};
    item.value = kind == KIND_HASH ? (uint32_t)prng_below(&m->prng, 1000) : 0;
    item.score = kind == KIND_ZSET ? 1 + prng_below(&m->prng, 50) : 0;
    item.score = kind == KIND_HASH && members > 100 ? prng_below(&m->prng, 3) : item.score;
    struct element e = element_of(&item);
    uint32_t at = 0;
    if (kind == KIND_LIST) {
        uint32_t places[] = {0, m->n, (uint32_t)prng_below(&m->prng, m->n + 1)};
        at = places[prng_below(&m->prng, 3)];
        container_insert(&m->box, at, e.member);
    } else {
        assert_int_equal(container_put(&m->box, &e), !model_remove_member(m, item.member));
        while (at < m->n && (m->items[at].score != item.score ? m->items[at].score < item.score
                                                              : m->items[at].member < item.member)) {
            at++;
        }
        assert_true(kind != KIND_ZSET || container_rank(&m->box, e.score, e.member) == at);
    }
    model_insert(m, at, item);
}

static void remove_some(struct model *m, uint32_t members)
{
    bool is_ordered = m->box.kind == KIND_LIST || m->box.kind == KIND_ZSET;
    if (m->n == 0) {
        return;
    }
    uint32_t at = (uint32_t)prng_below(&m->prng, m->n);
    if (m->box.kind == KIND_LIST || (is_ordered && prng_below(&m->prng, 2) == 0)) {
        uint32_t count = prng_below(&m->prng, 400) == 0 ? (uint32_t)prng_below(&m->prng, (m->n - at) % 300 + 1) : 1;
        container_remove_range(&m->box, at, count);
        model_remove(m, at, count);
        return;
    }
    struct item item = prng_below(&m->prng, 4) > 0 ? m->items[at] : (struct item){.member = at * 7 % members};
    assert_int_equal(container_remove(&m->box, element_of(&item).member), model_remove_member(m, item.member));
}

static void assert_same(const struct container *box, const struct item *items, uint32_t n)
{
    struct container_cursor cursor;
    struct element e;
    assert_int_equal(container_count(box), n);
    if (box->indexed != NULL) {
        indexed_check(box->indexed);
    } else {
        assert_true(n == 0 || packed_is_valid(box->kind, container_packed(box)));
    }
    for (int reverse = 0; reverse < 2; reverse++) {
        uint32_t seen = 0;
        for (container_seek(box, reverse ? n - UINT64_C(1) : 0, reverse, &cursor); container_next(&cursor, &e);
             seen++) {
            if (box->kind == KIND_LIST || box->kind == KIND_ZSET) {
                assert_element(&e, &items[reverse ? n - 1 - seen : seen]);
            }
        }
        assert_int_equal(seen, n);
    }
    for (uint32_t i = 0; box->kind != KIND_LIST && i < n; i++) {
        assert_true(container_find(box, element_of(&items[i]).member, &e));
        assert_element(&e, &items[i]);
    }
}

/* Changes the collection, and checks that a copy from before the changes has not changed. */
static void run_round(struct model *m, uint32_t members, uint32_t changes, uint32_t adds_per_ten)
{
    struct model *before = memcpy(xmalloc(sizeof *m), m, sizeof *m);
    before->box.indexed = m->box.indexed != NULL ? indexed_copy(m->box.indexed) : NULL;
    for (uint32_t i = 0; i < changes; i++) {
        (prng_below(&m->prng, 10) < adds_per_ten && m->n < ELEMENTS_MAX ? add_one : remove_some)(m, members);
    }
    assert_same(&m->box, m->items, m->n);
    assert_same(&before->box, before->items, before->n);
    container_fini(&before->box);
    free(before);
}

static void test_random_changes(void **state)
{
    (void)state;
    struct model *m = xmalloc(sizeof *m);
    for (enum collection_kind kind = 0; kind < COLLECTION_KINDS; kind++) {
        prng_init(&m->prng, kind);
        for (uint32_t members = 6; members < 1000000; members *= 10) {
            uint32_t changes = members < 6000 ? members : 3000;
            container_init(&m->box, kind, members);
            m->n = 0;
            for (uint32_t round = 0; round < 4; round++) {
                run_round(m, members, changes, 9);
            }
            assert_true(members < 600 || m->box.indexed != NULL);
            while (m->n > 0) {
                run_round(m, members, changes, 1);
            }
            container_fini(&m->box);
        }
    }
    free(m);
}

struct scan {
    uint8_t seen[ELEMENTS_MAX];
    uint32_t page;
};

static bool count_member(void *arg, const struct element *e)
{
    struct scan *scan = arg;
    scan->seen[atoi((const char *)e->member.ptr)]++;
    return ++scan->page % 10 != 0;
}

static void test_scan_visits_lasting_members_once(void **state)
{
    enum { LASTING = 3000 };
    static struct scan scan;
    struct container box;
    uint64_t cursor = 0;
    uint32_t next = LASTING;
    (void)state;
    container_init(&box, KIND_SET, 7);
    for (uint32_t i = 0; i < LASTING; i++) {
        struct element e = element_of(&(struct item){.member = i});
        container_put(&box, &e);
    }
    do {
        cursor = container_scan(&box, cursor, count_member, &scan);
        struct element e = element_of(&(struct item){.member = ++next});
        container_put(&box, &e);
        assert_true(next % 2 == 1 || container_remove(&box, element_of(&(struct item){.member = next - 1}).member));
    } while (cursor != 0);
    for (uint32_t i = 0; i < LASTING; i++) {
        assert_int_equal(scan.seen[i], 1);
    }
    assert_true(next > LASTING + LASTING / 10);
    container_fini(&box);
}

static bool count_and_end_page(void *arg, const struct element *e)
{
    (void)e;
    ++*(uint32_t *)arg;
    return false;
}

/* The cursor is a 32-bit hash, which a few of so many members share. A page that ended between them would be repeated.
 */
static void test_scan_keeps_equal_hashes_on_one_page(void **state)
{
    enum { MEMBERS = 200000 };
    struct container box;
    uint64_t cursor = 0;
    uint32_t pages = 0, visits = 0;
    (void)state;
    container_init(&box, KIND_SET, 7);
    for (uint32_t i = 0; i < MEMBERS; i++) {
        char text[16];
        container_put(&box, &(struct element){.member = slice_of(text, (size_t)snprintf(text, sizeof text, "m%u", i))});
    }
    do {
        cursor = container_scan(&box, cursor, count_and_end_page, &visits);
        pages++;
    } while (cursor != 0 && visits <= MEMBERS);
    assert_int_equal(visits, MEMBERS);
    assert_true(pages < MEMBERS);
    container_fini(&box);
}

static void test_damaged_packed_forms_are_refused(void **state)
{
    struct container box;
    (void)state;
    container_init(&box, KIND_ZSET, 0);
    container_put(&box, &(struct element){.member = SLICE_LIT("member"), .score = 1000});
    slice_t packed = container_packed(&box);
    assert_true(packed_is_valid(KIND_ZSET, packed));
    assert_false(packed_is_valid(KIND_SET, packed));
    assert_false(packed_is_valid(KIND_HASH, packed));
    for (size_t len = 0; len < packed.len; len++) {
        assert_false(packed_is_valid(KIND_ZSET, slice_of(packed.ptr, len)));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_random_changes),
        cmocka_unit_test(test_scan_visits_lasting_members_once),
        cmocka_unit_test(test_scan_keeps_equal_hashes_on_one_page),
        cmocka_unit_test(test_damaged_packed_forms_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
