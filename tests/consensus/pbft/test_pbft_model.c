/* Checks a small model of PBFT's decision and view-change rules exhaustively (docs/internals/pbft.md, "View change").
 * The model has three correct replicas, a Byzantine replica that is always the primary, one sequence number, two
 * batches plus the null batch, and three views. No reachable state may decide two batches. With any one rule removed,
 * the same search must find such a state.
 *
 * Messages are never lost from the model, so a state consists of what each correct replica has sent and knows. The
 * Byzantine replica may send or withhold anything that it can sign, differently for each recipient. Sending a COMMIT
 * restricts no replica's later steps, so the model sends it as soon as a replica has a certificate. */
#include "../../utils/test.h"

#include "utils/hash.h"

enum { VIEWS = 3, CORRECT = 3, NONE = 0, A = 1, B = 2, EMPTY = 3, ANY = 0, NO_VIEW = 3 };
enum rule { ALL_RULES, HALF_QUORUM, LOWEST_VIEW, HIDES_CERTIFICATES, VOTES_TWICE, PROOF_WITHOUT_QUORUM };

/* A prepared certificate. Its view is NO_VIEW if there is no certificate. */
struct cert {
    uint32_t view, batch;
};

struct one {
    /* `required` is the batch that the NEW-VIEW obliges the replica to vote for, or ANY. */
    uint32_t view, active, required;
    uint32_t vote[VIEWS], commit[VIEWS];
    struct cert cert; /* The certificate with the highest view. */
    uint32_t sent_view_change[VIEWS];
    struct cert shown[VIEWS]; /* The certificate in its VIEW-CHANGE for each view. */
};
struct state {
    struct one r[CORRECT];
};

static enum rule broken;
static uint64_t (*seen)[CORRECT]; /* The visited states, in a hash table with open addressing. */
static size_t n_seen, cap_seen;
static uint64_t (*todo)[CORRECT];
static size_t n_todo, cap_todo;
static bool two_decided;

static uint64_t pack(const struct one *o)
{
    uint64_t v = o->view | o->active << 2 | o->required << 3 | o->cert.view << 5 | o->cert.batch << 7;
    for (uint32_t i = 0; i < VIEWS; i++) {
        uint64_t w = o->vote[i] | o->commit[i] << 2 | o->sent_view_change[i] << 4 | o->shown[i].view << 5 |
                     o->shown[i].batch << 7;
        v |= w << (9 + 9 * i);
    }
    return v;
}

static void unpack(uint64_t v, struct one *o)
{
    *o = (struct one){.view = v & 3, .active = v >> 2 & 1, .required = v >> 3 & 3, .cert = {v >> 5 & 3, v >> 7 & 3}};
    for (uint32_t i = 0; i < VIEWS; i++) {
        uint64_t w = v >> (9 + 9 * i);
        o->vote[i] = w & 3;
        o->commit[i] = w >> 2 & 3;
        o->sent_view_change[i] = w >> 4 & 1;
        o->shown[i] = (struct cert){w >> 5 & 3, w >> 7 & 3};
    }
}

/* Returns how many correct replicas form a quorum together with the Byzantine one. */
static uint32_t needed(void)
{
    return broken == HALF_QUORUM ? 1 : 2;
}

static bool certified(const struct state *s, uint32_t view, uint32_t batch)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < CORRECT; i++) {
        n += s->r[i].vote[view] == batch;
    }
    return n >= needed();
}

static void check(const struct state *s)
{
    uint32_t decided = 0;
    for (uint32_t view = 0; view < VIEWS; view++) {
        for (uint32_t batch = A; batch <= EMPTY; batch++) {
            uint32_t n = 0;
            for (uint32_t i = 0; i < CORRECT; i++) {
                n += s->r[i].commit[view] == batch;
            }
            decided |= (uint32_t)(n >= needed()) << batch;
        }
    }
    two_decided = two_decided || (decided & (decided - 1)) != 0;
}

static void insert(const uint64_t *key)
{
    size_t at = (hash_u64(key[0] ^ hash_u64(key[1] ^ hash_u64(key[2])))) % cap_seen;
    while (seen[at][0] != 0) {
        at = (at + 1) % cap_seen;
    }
    memcpy(seen[at], key, sizeof seen[at]);
}

static bool was_visited(const uint64_t *key)
{
    size_t at = (hash_u64(key[0] ^ hash_u64(key[1] ^ hash_u64(key[2])))) % cap_seen;
    while (seen[at][0] != 0 && memcmp(seen[at], key, sizeof seen[at]) != 0) {
        at = (at + 1) % cap_seen;
    }
    return seen[at][0] != 0;
}

static void grow(void)
{
    uint64_t(*old)[CORRECT] = seen;
    size_t n = cap_seen;
    cap_seen = n == 0 ? 1 << 16 : 2 * n;
    seen = calloc(cap_seen, sizeof *seen);
    assert_non_null(seen);
    for (size_t i = 0; i < n; i++) {
        if (old[i][0] != 0) {
            insert(old[i]);
        }
    }
    free(old);
}

static uint32_t swapped(uint32_t batch)
{
    return batch == A ? B : batch == B ? A : batch;
}

/* Returns a replica's state with the batches A and B exchanged if `swap` is true. The required batch is cleared once
 * the replica has voted, because it cannot affect any later step. */
static struct one normalized(const struct one *o, bool swap)
{
    struct one n = *o;
    n.required = n.vote[n.view] != NONE && broken != VOTES_TWICE ? ANY : swap ? swapped(n.required) : n.required;
    n.cert.batch = swap ? swapped(n.cert.batch) : n.cert.batch;
    for (uint32_t v = 0; v < VIEWS && swap; v++) {
        n.vote[v] = swapped(n.vote[v]);
        n.commit[v] = swapped(n.commit[v]);
        n.shown[v].batch = swapped(n.shown[v].batch);
    }
    return n;
}

static void key_of(const struct state *s, bool swap, uint64_t *key)
{
    for (uint32_t i = 0; i < CORRECT; i++) {
        struct one o = normalized(&s->r[i], swap);
        uint64_t v = pack(&o) | UINT64_C(1) << 63;
        uint32_t at = i;
        for (; at > 0 && key[at - 1] > v; at--) {
            key[at] = key[at - 1];
        }
        key[at] = v;
    }
}

/* Queues a state for exploration unless it was visited. The replicas are interchangeable, and so are A and B, so states
 * that differ only by such a permutation count as one. */
static void reach(const struct state *s)
{
    uint64_t key[CORRECT], other[CORRECT];
    key_of(s, false, key);
    key_of(s, true, other);
    if (memcmp(other, key, sizeof key) < 0) {
        memcpy(key, other, sizeof key);
    }
    if (4 * n_seen >= 3 * cap_seen) {
        grow();
    }
    if (was_visited(key)) {
        return;
    }
    insert(key);
    n_seen++;
    check(s);
    if (n_todo == cap_todo) {
        cap_todo = cap_todo == 0 ? 1024 : 2 * cap_todo;
        void *more = realloc(todo, cap_todo * sizeof *todo);
        assert_non_null(more);
        todo = more;
    }
    memcpy(todo[n_todo++], key, sizeof key);
}

static void enter(const struct state *s, uint32_t i, uint32_t view, struct cert best)
{
    struct state next = *s;
    struct one *o = &next.r[i];
    o->view = view;
    o->active = 1;
    o->required = best.view == NO_VIEW ? ANY : best.batch;
    reach(&next);
}

static struct cert better(struct cert a, struct cert b)
{
    if (a.view == NO_VIEW || b.view == NO_VIEW) {
        return a.view == NO_VIEW ? b : a;
    }
    return (a.view > b.view) != (broken == LOWEST_VIEW) ? a : b;
}

/* Lets replica i enter `view` by every NEW-VIEW that can be built. Each uses the VIEW-CHANGEs of a subset of the
 * correct replicas. If that is short of a quorum, the Byzantine replica adds its own, with any existing certificate or
 * none. */
static void new_views(const struct state *s, uint32_t i, uint32_t view)
{
    for (uint32_t senders = 1; senders < 1u << CORRECT; senders++) {
        struct cert best = {NO_VIEW, NONE};
        uint32_t n = 0;
        for (uint32_t k = 0; k < CORRECT; k++) {
            if ((senders >> k & 1) != 0 && s->r[k].sent_view_change[view]) {
                best = better(best, s->r[k].shown[view]);
                n++;
            }
        }
        if (n != (uint32_t)__builtin_popcount(senders) || n < (broken == PROOF_WITHOUT_QUORUM ? 1 : 2)) {
            continue;
        }
        enter(s, i, view, best);
        for (uint32_t old = 0; old < view && n < CORRECT; old++) {
            for (uint32_t batch = A; batch <= EMPTY; batch++) {
                if (certified(s, old, batch)) {
                    enter(s, i, view, better(best, (struct cert){old, batch}));
                }
            }
        }
    }
}

static void votes(const struct state *s, uint32_t i)
{
    const struct one *o = &s->r[i];
    for (uint32_t batch = A; batch <= EMPTY && o->active; batch++) {
        struct state next = *s;
        if ((o->vote[o->view] == NONE || broken == VOTES_TWICE) && (o->required == ANY || o->required == batch) &&
            (batch != EMPTY || o->view > 0)) { /* Only a NEW-VIEW can propose the null batch. */
            next.r[i].vote[o->view] = batch;
            reach(&next);
        }
        next = *s;
        if (certified(s, o->view, batch) && (o->cert.view == NO_VIEW || o->cert.view < o->view)) {
            next.r[i].cert = (struct cert){o->view, batch};
            next.r[i].commit[o->view] = batch;
            reach(&next);
        }
    }
}

static void step(const struct state *s, uint32_t i)
{
    const struct one *o = &s->r[i];
    votes(s, i);
    for (uint32_t view = o->view + 1; view < VIEWS; view++) {
        struct state next = *s;
        next.r[i].view = view;
        next.r[i].active = 0;
        next.r[i].required = ANY;
        next.r[i].sent_view_change[view] = 1;
        next.r[i].shown[view] = broken == HIDES_CERTIFICATES ? (struct cert){NO_VIEW, NONE} : o->cert;
        reach(&next);
        new_views(s, i, view);
    }
    if (!o->active) {
        new_views(s, i, o->view);
    }
}

static size_t explore(enum rule without)
{
    struct state s = {0};
    broken = without;
    two_decided = false;
    n_seen = cap_seen = n_todo = 0;
    for (uint32_t i = 0; i < CORRECT; i++) {
        s.r[i].active = 1;
        s.r[i].cert.view = NO_VIEW;
    }
    grow();
    reach(&s);
    while (n_todo > 0 && !two_decided) {
        n_todo--;
        for (uint32_t i = 0; i < CORRECT; i++) {
            unpack(todo[n_todo][i], &s.r[i]);
        }
        struct state now = s;
        for (uint32_t i = 0; i < CORRECT; i++) {
            step(&now, i);
        }
    }
    free(seen);
    seen = NULL;
    return n_seen;
}

static void test_one_batch_is_decided(void **state)
{
    (void)state;
    size_t n = explore(ALL_RULES);
    assert_false(two_decided);
    assert_true(n > 100000);
    print_message("%zu states\n", n);
}

static void test_each_rule_is_needed(void **state)
{
    (void)state;
    for (enum rule r = HALF_QUORUM; r <= PROOF_WITHOUT_QUORUM; r++) {
        explore(r);
        if (!two_decided) {
            fail_msg("without rule %d nothing is found", r);
        }
    }
    free(todo);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_one_batch_is_decided),
                                       cmocka_unit_test(test_each_rule_is_needed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
