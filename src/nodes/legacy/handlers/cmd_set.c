/* SET as cluster versions 1 to 7 have it. */
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "utils/alloc.h"

#include <stdlib.h>
#include <string.h>

/* Where FILL stands among SET's options; 0: nowhere. Words behind others may be anything. */
static uint32_t find_fill(const slice_t *argv, uint32_t argc)
{
    static const struct {
        const char *word;
        uint32_t words;
    } skipped[] = {{"EX", 1}, {"PX", 1}, {"EXAT", 1}, {"PXAT", 1}, {"IFEQ", 1}, {"IFNE", 1}, {"FENCE", 2}};
    for (uint32_t i = 3; i < argc; i++) {
        if (slice_ieq(argv[i], "FILL")) {
            return i;
        }
        for (size_t k = 0; k < sizeof skipped / sizeof skipped[0]; k++) {
            if (slice_ieq(argv[i], skipped[k].word)) {
                i += skipped[k].words;
                break;
            }
        }
    }
    return 0;
}

/* As GETSET, which is CMD_BIG_REPLY. A word that is a value may look like it: then the command waits for room without
 * need. */
static bool answers_value(const struct call *c)
{
    bool found = false;
    for (uint32_t i = 3; i < c->argc && !found; i++) {
        found = slice_ieq(c->argv[i], "GET");
    }
    return found;
}

/* SET; with FILL it is an entry of its own, which memory judges: a line knows of no rights. */
static void handle_cache_set(struct call *c)
{
    uint32_t at = find_fill(c->argv, c->argc);
    uint64_t token;
    if (c->transaction == NULL /* whose answer has a bound of its own */ && answers_value(c) &&
        !call_admit_big_reply(c)) {
        return;
    }
    if (at == 0) {
        handle_cache_op(c);
        return;
    }
    if (c->long_at > 0) {
        call_error(c, "LIMIT",
                   "not done: a right to fill takes a value of at most %d bytes; write a longer one without FILL",
                   LIMIT_VALUE_BYTES);
        return;
    }
    if (at + 1 == c->argc) {
        call_error(c, "ERR", "syntax error: FILL token, the token that CACHE.LEASE gave");
        return;
    }
    if (!cache_key_ok(c, c->argv[1]) || !arg_u64(c, c->argv[at + 1], "the token of FILL", 0, UINT64_MAX, &token)) {
        return;
    }
    slice_t *argv = xmalloc(c->argc * sizeof *argv);
    struct buf op = {0};
    enum cache_access access;
    memcpy(argv, c->argv, at * sizeof *argv);
    memcpy(argv + at, c->argv + at + 2, (c->argc - at - 2) * sizeof *argv);
    if (cache_op_encode(argv, c->argc - 2, &op, &access, c->reply)) {
        legacy_submit_fill(c, CACHE_MULTI_FILL, token, buf_slice(&op));
    }
    buf_fini(&op);
    free(argv);
}

const struct legacy_row legacy_set_rows[] = {
    {"SET", -3, CMD_WRITE | CMD_LONG_ARG | CMD_TXN_OK | CMD_METRIC(CACHE_WRITE), handle_cache_set},
    {0},
};
