/* Checks numbered writes (since_option.h) against a model. Attempts of old and current writes arrive in a random order
 * at random nodes, while other clients write the same keys, time passes and nodes restart from their snapshots. */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

enum { KEYS = 3, WRITERS = 12, REMEMBERED = 6, WINDOW_MS = 8000, STEPS = 900, SETTLE_MS = 3000, TEXT_BYTES = 96 };

struct write {
    int key, writer;
    int value;             /* 0 for a deletion */
    int key_changes;       /* the key's number of changes when the write began */
    uint64_t began_ms;     /* on the nodes' clock */
    bool changed_key;      /* An attempt has taken effect. */
    char text[TEXT_BYTES]; /* its command */
};

struct model {
    struct four *f;
    struct prng prng;
    struct write writes[STEPS];
    int n_writes, last_value;
    int values[KEYS], changes[KEYS], current[WRITERS];
    char mark[32];
    int recognised, denied, forgotten; /* the numbers of each kind of reply to a repeat or a conflict */
};

static struct bounds bounds;

static void configure(int n, struct node_options *options)
{
    (void)n;
    bounds = BOUNDS_DEFAULT;
    bounds.max[BOUND_IDEM_ENTRIES] = REMEMBERED;
    bounds.max[BOUND_IDEM_MS] = WINDOW_MS;
    options->bounds = &bounds;
    options->log_bytes_least = 1;
}

static int draw(struct model *m, int n)
{
    return (int)prng_below(&m->prng, (uint64_t)n);
}

static const char *ask(struct model *m, const char *command)
{
    return four_ask(m->f, draw(m, FOUR), 0, command);
}

/* Updates the model from the cluster, and returns true if the key has another value than before. */
static bool observe(struct model *m, int key)
{
    char command[TEXT_BYTES];
    snprintf(command, sizeof command, "GET k%d", key);
    const char *reply = ask(m, command);
    assert_int_equal(reply[0], '$');
    int value = atoi(strchr(reply, '\n') + 1);
    bool changed = value != m->values[key];
    m->values[key] = value;
    m->changes[key] += changed;
    return changed;
}

static void attempt(struct model *m, struct write *w)
{
    int done, changes = m->changes[w->key];
    unsigned long long period_ms = 0;
    const char *reply = ask(m, w->text);
    int fields = sscanf(reply, "*%*d :%d $%*d %31s :%llu", &done, m->mark, &period_ms);
    if (fields < 2 || fields != 3 - done) {
        fail_msg("%s: %s", w->text, reply);
    }
    uint64_t age_ms = four_node(m->f, 0)->now_ms - w->began_ms;
    if (observe(m, w->key)) {
        assert_true(done && !w->changed_key && changes == w->key_changes && m->values[w->key] == w->value);
        w->changed_key = true;
    } else if (done) {
        assert_true(w->changed_key || (w->value == 0 && m->values[w->key] == 0));
        m->recognised += w->changed_key;
    } else if (age_ms < period_ms) {
        assert_false(w->changed_key);
        m->denied++;
    } else {
        m->forgotten += w->changed_key && &m->writes[m->current[w->writer]] == w;
    }
}

/* Begins a write with the latest mark. Its first attempt may be delayed, but an immediate resend must be recognised. */
static void begin_write(struct model *m)
{
    int number = ++m->n_writes;
    struct write *w = &m->writes[number - 1];
    *w = (struct write){.key = draw(m, KEYS), .writer = draw(m, WRITERS), .began_ms = four_node(m->f, 0)->now_ms};
    w->value = draw(m, 3) != 0 ? ++m->last_value : 0;
    w->key_changes = m->changes[w->key];
    m->current[w->writer] = number - 1;
    int len = w->value != 0 ? snprintf(w->text, sizeof w->text, "SET k%d %d", w->key, w->value)
                            : snprintf(w->text, sizeof w->text, "DELEX k%d", w->key);
    snprintf(w->text + len, sizeof w->text - (size_t)len, " SINCE %s/%d/w%d", m->mark, number, w->writer);
    if (draw(m, 4) != 0) {
        attempt(m, w);
        int recognised = m->recognised + w->changed_key;
        if (w->changed_key) {
            attempt(m, w);
        }
        assert_int_equal(m->recognised, recognised);
    }
}

static void write_as_rival(struct model *m)
{
    char command[TEXT_BYTES];
    int key = draw(m, KEYS);
    snprintf(command, sizeof command, "SET k%d %d", key, ++m->last_value);
    assert_string_equal(ask(m, command), "+OK\r\n");
    assert_true(observe(m, key));
}

static void restart_and_compare(struct model *m, int n)
{
    four_kill(m->f, n);
    four_run(m->f, SETTLE_MS);
    four_restart(m->f, n);
    four_run(m->f, SETTLE_MS);
    write_as_rival(m);
    four_run(m->f, 500);
    assert_int_equal(node_state_hash(four_node(m->f, n), 0), node_state_hash(four_node(m->f, (n + 1) % FOUR), 0));
}

static void check(struct four *f)
{
    struct model *m = calloc(1, sizeof *m);
    assert_non_null(m);
    m->f = f;
    strcpy(m->mark, "0");
    prng_init(&m->prng, 1);
    for (int n = 0; n < FOUR; n++) {
        four_set_disk(f, n, FOUR_DISK_WORKS);
    }
    four_run(f, SETTLE_MS);
    for (int step = 1; step <= STEPS; step++) {
        int choice = draw(m, 10);
        if (step % (STEPS / FOUR) == 0) {
            restart_and_compare(m, step / (STEPS / FOUR) - 1);
        } else if (choice < 4 || m->n_writes == 0) {
            begin_write(m);
        } else if (choice < 9) {
            attempt(m, &m->writes[m->n_writes - 1 - draw(m, m->n_writes < 25 ? m->n_writes : 25)]);
        } else {
            write_as_rival(m);
        }
    }
    assert_true(m->recognised > 0 && m->denied > 0 && m->forgotten > 0);
    assert_true(four_node(f, FOUR - 1)->groups[0].snapshot_index > 0);
    four_stop(f);
    free(m);
}

static void test_raft(void **state)
{
    (void)state;
    check(four_start_raft_with(configure));
}

static void test_pbft(void **state)
{
    (void)state;
    check(four_start_with(configure));
}

/* Sends a write of the client c, and returns whether it was done. A refusal's overriding mark is stored in `mark`. */
static bool write_in_epoch(struct four *f, const char *write, int epoch, char mark[32], const char *writer)
{
    char command[TEXT_BYTES];
    int done;
    snprintf(command, sizeof command, "%s SINCE c:%d:%s/1/%s", write, epoch, mark, writer);
    const char *reply = four_ask(f, epoch % FOUR, 0, command);
    int fields = sscanf(reply, "*%*d :%d $%*d %*s :%*u $%*d %31s", &done, mark);
    if (fields < 1 || fields != 2 - done) {
        fail_msg("%s: %s", command, reply);
    }
    return done;
}

static void check_epochs(struct four *f)
{
    for (int n = 0; n < FOUR; n++) {
        four_set_disk(f, n, FOUR_DISK_WORKS);
    }
    four_run(f, SETTLE_MS);
    char delayed[32] = "0", mark[32] = "0";
    four_ask(f, 0, 0, "SET k rival");
    assert_false(write_in_epoch(f, "SET k late", 0, delayed, "w1"));
    assert_false(write_in_epoch(f, "SET k later", 1, mark, "w2"));
    four_ask(f, 0, 0, "SET k rival");
    assert_true(write_in_epoch(f, "SET k later", 1, mark, "w2"));

    /* The delayed attempt is refused for its epoch, and for its mark once other writers have displaced the client. */
    for (int i = 0; i <= 2 * REMEMBERED; i++) {
        assert_false(write_in_epoch(f, "SET k late", 0, strcpy(mark, delayed), "w1"));
        char command[TEXT_BYTES];
        snprintf(command, sizeof command, "SET new%d 1 SINCE 0/1/y%d", i, i);
        assert_non_null(strstr(four_ask(f, 0, 0, command), ":1\r\n"));
    }
    four_run(f, 2 * WINDOW_MS);
    assert_false(write_in_epoch(f, "SET k late", 0, strcpy(mark, delayed), "w1"));
    assert_string_equal(four_ask(f, 0, 0, "GET k"), "$5\r\nlater\r\n");

    /* Deleting an absent key counts as a change, but only for a client that has abandoned a write. */
    assert_true(write_in_epoch(f, "DELEX a", 0, strcpy(mark, "0"), "w3"));
    assert_true(write_in_epoch(f, "SET a 1", 0, mark, "w4"));
    assert_true(write_in_epoch(f, "DELEX b", 1, mark, "w5"));
    four_run(f, 2 * WINDOW_MS);
    assert_false(write_in_epoch(f, "SET b late", 0, mark, "w6"));

    const char *const malformed[] = {"c:0:0", ":0:0/1/w", "c::0/1/w", "c:0:/1/w", "c:0:t/1/w", "t1@0/1/w", "c:0/1/w"};
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++) {
        char command[TEXT_BYTES];
        snprintf(command, sizeof command, "SET k v SINCE %s", malformed[i]);
        assert_non_null(strstr(four_ask(f, 0, 0, command), "-ERR the mark of SINCE"));
    }
    four_stop(f);
}

static void test_epochs(void **state)
{
    (void)state;
    check_epochs(four_start_raft_with(configure));
    check_epochs(four_start_with(configure));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_raft),
        cmocka_unit_test(test_pbft),
        cmocka_unit_test(test_epochs),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
