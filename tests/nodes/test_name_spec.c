/* Tests how the keys, topics and lock resources are found among a command's arguments. Permissions are checked against
 * these names, so none may be missed. */
#include "nodes/doors/door.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

static const struct command *command_named(slice_t name)
{
    const struct command *c;
    for (uint32_t i = 0; (c = command_at(i)) != NULL && !slice_eq(slice_str(c->name), name); i++) {
    }
    return c;
}

/* Writes the names found in a command line to `out`, such as "k:a r:b". The letters stand for key, topic and
 * resource. */
static void names_of(const char *line, char *out, size_t size)
{
    slice_t argv[32];
    uint32_t argc = 0;
    size_t len = 0;
    for (const char *p = line; *p != '\0'; p += *p == ' ') {
        size_t n = strcspn(p, " ");
        argv[argc++] = slice_of((const uint8_t *)p, n);
        p += n;
    }
    const struct command *c = command_named(argv[0]);
    assert_non_null(c);
    struct name_range run = {0};
    out[0] = '\0';
    while (command_next_names(c, argv, argc, &run)) {
        for (uint32_t i = 0; i < run.n; i++) {
            slice_t name = argv[run.at + i * run.step];
            len += (size_t)snprintf(out + len, size - len, "%s%c:%.*s", len > 0 ? " " : "", " ktr"[run.kind],
                                    (int)name.len, (const char *)name.ptr);
        }
    }
}

static void test_names_of_each_kind(void **state)
{
    (void)state;
    static const struct {
        const char *line, *names;
    } rows[] = {
        {"LOCK.ACQUIRE a EXCLUSIVE OWNER b", "r:a"},
        {"LOCK.ACQUIREALL SHARED 2 a b OWNER c", "r:a r:b"},
        {"LOCK.ACQUIREALL SHARED 5 a b OWNER c", ""},
        {"LOCK.ACQUIREALL SHARED 4294967295 a b", ""},
        {"LOCK.LIST MATCH a", ""},
        {"SESSION.END 5", ""},
        {"QUEUE.PUBLISH a b KEY c", "t:a"},
        {"QUEUE.PUBLISH a b FENCE c 5", "t:a r:c"},
        {"QUEUE.PUBLISH a FENCE FENCE c 5", "t:a r:c"},
        {"QUEUE.PUBLISH a b KEY fence fence c 5", "t:a r:c"},
        {"QUEUE.PUBLISH a b HEADER FENCE FENCE FENCE FENCE 5 ID x", "t:a r:FENCE"},
        {"QUEUE.PUBLISH a b FENCE c 5 FENCE d 6", "t:a r:c r:d"},
        {"QUEUE.PUBLISHBATCH a 1 b FENCE c 5", "t:a r:c"},
        {"QUEUE.PUBLISHBATCH a 3 FENCE FENCE x KEY FENCE FENCE c 5", "t:a r:c"},
        {"QUEUE.PUBLISHBATCH a 9 FENCE x", "t:a"},
        {"QUEUE.ACK a GROUP b c d", "t:a"},
        {"XREAD COUNT 1 STREAMS a b 0 0", "t:a t:b"},
        {"XREADGROUP GROUP STREAMS STREAMS STREAMS a >", "t:a"},
        {"XREADGROUP COUNT 1 GROUP streams c NOACK STREAMS a >", "t:a"},
        {"XREAD STREAMS a STREAMS 0 0", "t:a t:STREAMS"},
        {"XINFO GROUPS a", "t:a"},
        {"XINFO HELP", ""},
        {"SET a b FENCE c 5 GET", "k:a r:c"},
        {"SET a FENCE IFEQ FENCE PX 5 FENCE c 5 NX", "k:a r:c"},
        {"MSET a 1 b 2", "k:a k:b"},
        {"MSET a 1 b", "k:a k:b"},
        {"MSETEX 2 a 1 b 2 EX 5", "k:a k:b"},
        {"MSETEX 2 a 1 b", ""},
        {"GEORADIUS a 1 2 3 m STORE STOREDIST COUNT 1 STOREDIST b", "k:a k:STOREDIST k:b"},
        {"EVAL s 2 a b c", "k:a k:b"},
        {"EVAL s -1 a b c", ""},
        {"CACHE.LEASE a WAIT 5", "k:a"},
        {"PING a", ""},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        char found[256];
        names_of(rows[i].line, found, sizeof found);
        if (strcmp(found, rows[i].names) != 0) {
            fail_msg("%s: found '%s', not '%s'", rows[i].line, found, rows[i].names);
        }
    }
}

/* --- Every command declares all the names in its syntax */

/* Every placeholder in a command's syntax must be in one of these two lists. Those in the first are names that need a
 * permission check. */
static const char NAMES_OF_THINGS[] = " destination destkey key key1 key2 newkey resource source topic ";
static const char OTHER_ARGUMENTS[] =
    " arg argument bit bits bytes category clientname command consumer count cursor database decrement end event field "
    "function group id increment index last-id length lock_id message milliseconds "
    "min-idle-time name number numpayloads numkeys numreplicas numresources offset offset-or-time origin owner "
    "call progress result type "
    "nonce numids partition numlocal frequency serialized-value ttl "
    "password pattern payload points priority protover reason receipt rule script seconds secret "
    "section session sha1 start state subcommand threshold time timeout token type unix-milliseconds unix-seconds "
    "unix-time "
    "username value height latitude longitude member1 member2 radius width "
    "element encoding len limit max member min num-matches numfields pivot rank score stop weight "
    "archive cluster condition first gap-time last location mark mark-time standby switch ";

/* A command generated from its syntax, and the names that were put into it. */
struct generated {
    const struct command *cmd;
    slice_t argv[64];
    char names[16][16];
    uint32_t argc, n_names, pick;
};

static bool is_among(const char *words, slice_t w)
{
    char spaced[64];
    snprintf(spaced, sizeof spaced, " %.*s ", (int)w.len, (const char *)w.ptr);
    return strstr(words, spaced) != NULL;
}

/* Removes and returns the text up to the next `end` character that is outside all brackets. */
static slice_t split_until(slice_t *rest, char end)
{
    int depth = 0;
    size_t n = 0;
    while (n < rest->len && (depth > 0 || rest->ptr[n] != end)) {
        depth += (rest->ptr[n] == '[' || rest->ptr[n] == '<') - (rest->ptr[n] == ']' || rest->ptr[n] == '>');
        n++;
    }
    slice_t w = slice_of(rest->ptr, n);
    n += n < rest->len;
    *rest = slice_of(rest->ptr + n, rest->len - n);
    return w;
}

static slice_t one_of(slice_t alternatives, uint32_t pick)
{
    uint32_t n = 0;
    for (slice_t rest = alternatives; rest.len > 0; n++) {
        split_until(&rest, '|');
    }
    slice_t w = SLICE_NONE;
    for (uint32_t i = 0; i <= pick % n; i++) {
        w = split_until(&alternatives, '|');
    }
    while (w.len > 0 && w.ptr[0] == ' ') {
        w = slice_of(w.ptr + 1, w.len - 1);
    }
    while (w.len > 0 && w.ptr[w.len - 1] == ' ') {
        w.len--;
    }
    return w;
}

static void put_argument(struct generated *m, slice_t w)
{
    bool is_word = w.len > 0 && w.ptr[0] >= 'a' && w.ptr[0] <= 'z',
         of_message = slice_eq(m->argv[m->argc - 1], SLICE_LIT("KEY"));
    slice_t value = is_word ? SLICE_LIT("1") : w;
    if (is_word && !of_message && is_among(NAMES_OF_THINGS, w)) {
        snprintf(m->names[m->n_names], sizeof m->names[0], "name%u", m->n_names);
        value = slice_str(m->names[m->n_names++]);
    } else if (is_word && !of_message && !is_among(OTHER_ARGUMENTS, w) && strcmp(m->cmd->group, "pubsub") != 0) {
        fail_msg(
            "%s: is its \"%.*s\" the name of a key, topic or resource? Put the word into one of the lists of this test",
            m->cmd->name, (int)w.len, (const char *)w.ptr);
    }
    m->argv[m->argc++] = value;
}

/* Appends arguments that follow `syntax`, using each option once and no repetitions. m->pick selects among
 * alternatives. */
static void make(struct generated *m, slice_t syntax)
{
    while (syntax.len > 0) {
        slice_t w = split_until(&syntax, ' ');
        bool bracket =
            w.len > 2 && (w.ptr[0] == '[' || w.ptr[0] == '<') && (w.ptr[w.len - 1] == ']' || w.ptr[w.len - 1] == '>');
        if (!bracket) {
            if (w.len > 0) {
                put_argument(m, w);
            }
            continue;
        }
        slice_t in = one_of(slice_of(w.ptr + 1, w.len - 2), m->pick);
        bool repeats = in.len > 3 && memcmp(in.ptr + in.len - 3, "...", 3) == 0,
             is_literal = w.ptr[0] == '<' && memchr(in.ptr, ' ', in.len) == NULL;
        if (is_literal) {
            m->argv[m->argc++] = in;
        } else if (!repeats) {
            make(m, in);
        }
    }
}

static bool finds(const struct generated *m, const char *name)
{
    struct name_range run = {0};
    while (command_next_names(m->cmd, m->argv, m->argc, &run)) {
        for (uint32_t i = 0; i < run.n; i++) {
            if (slice_eq(m->argv[run.at + i * run.step], slice_str(name))) {
                return true;
            }
        }
    }
    return false;
}

static void test_every_command_declares_its_names(void **state)
{
    (void)state;
    const struct command *c;
    uint32_t names = 0;
    for (uint32_t i = 0; (c = command_at(i)) != NULL; i++) {
        for (uint32_t pick = 0; pick < 12; pick++) {
            struct generated m = {.cmd = c, .argv = {slice_str(c->name)}, .argc = 1, .pick = pick};
            make(&m, slice_str(c->syntax));
            for (uint32_t k = 0; k < m.n_names; k++, names++) {
                if (!finds(&m, m.names[k])) {
                    fail_msg("%s %s: its row does not say where all its names are", c->name, c->syntax);
                }
            }
        }
    }
    assert_true(names > 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_names_of_each_kind),
        cmocka_unit_test(test_every_command_declares_its_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
