/* Implements BLPOP, BRPOP, BLMPOP, BLMOVE, BRPOPLPUSH, BZPOPMIN, BZPOPMAX and BZMPOP as they run on a replica, where
 * they never wait. Their handler, which makes a client wait, is in blocked_clients.c. */
#include "nodes/replicated/commands/blocking/blocking_commands.h"

#include "nodes/replicated/engine/engine_caches.h"
#include "nodes/replicated/reply_helpers.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/lists/list_pops.h"
#include "nodes/replicated/commands/sorted_sets/zset_pops.h"
#include "nodes/replicated/engine/execution.h"
#include "utils/text/decimal.h"

#include <math.h>

/* Redis refuses a timeout that overflows a signed 64-bit Unix time in milliseconds. */
#define TIMEOUT_MS_MAX 9.22337e18

/* A timeout of up to this many digits is exact as a double, so it need not be parsed as one. */
enum { WHOLE_SECONDS_DIGITS = 9 };

static bool parse_timeout(struct command_context *c, slice_t arg, uint64_t *timeout_ms)
{
    uint64_t whole;
    if (arg.len <= WHOLE_SECONDS_DIGITS && digits_u64(arg, &whole)) {
        *timeout_ms = whole * 1000;
        return true;
    }
    char text[DECIMAL_TEXT_BYTES] = {0};
    double seconds = NAN;
    bool valid = arg.len > 0 && arg.len < sizeof text && arg.ptr[0] > ' ';
    if (valid) {
        memcpy(text, arg.ptr, arg.len);
        valid = decimal_parse(text, &seconds) == arg.len;
    }
    if (!valid || isnan(seconds)) {
        return command_error(c, "ERR", "timeout is not a float or out of range");
    }
    double ms = ceil(seconds * 1000);
    if (ms < 0 || ms > TIMEOUT_MS_MAX) {
        return command_error(c, "ERR", ms < 0 ? "timeout is negative" : "timeout is out of range");
    }
    *timeout_ms = (uint64_t)ms;
    return true;
}

static bool parse_multi_pop(struct command_context *c, struct blocking_pop *pop)
{
    struct multi_pop args;
    bool list = pop->type == KEY_LIST;
    if (!multi_pop_parse(c, 2, list ? "LEFT" : "MIN", list ? "RIGHT" : "MAX", &args)) {
        return false;
    }
    pop->keys = args.keys;
    pop->n_keys = args.n_keys;
    pop->from_last = args.from_last;
    pop->has_count = true;
    pop->count = args.count;
    return true;
}

static bool parse_move(struct command_context *c, struct blocking_pop *pop)
{
    enum list_end from = LIST_RIGHT, to = LIST_LEFT;
    bool names_ends = strcmp(c->cmd->name, "BLMOVE") == 0;
    if (names_ends && (!list_parse_end(c, c->argv[3], &from) || !list_parse_end(c, c->argv[4], &to))) {
        return false;
    }
    pop->n_keys = 1;
    pop->destination = &c->argv[2];
    pop->from_last = from == LIST_RIGHT;
    pop->to_last = to == LIST_RIGHT;
    return true;
}

bool blocking_pop_parse(struct command_context *c, struct blocking_pop *pop)
{
    const struct command *cmd = c->cmd;
    *pop = (struct blocking_pop){.type = strcmp(cmd->group, "list") == 0 ? KEY_LIST : KEY_ZSET,
                                 .keys = &c->argv[1],
                                 .n_keys = c->argc - 2,
                                 .from_last = strcmp(cmd->name, "BRPOP") == 0 || strcmp(cmd->name, "BZPOPMAX") == 0,
                                 .count = 1};
    if (cmd->names[0].has_count) {
        return parse_multi_pop(c, pop) && parse_timeout(c, c->argv[1], &pop->timeout_ms);
    }
    bool moves = cmd->last_key == 2;
    return (!moves || parse_move(c, pop)) && parse_timeout(c, c->argv[c->argc - 1], &pop->timeout_ms);
}

bool blocking_pop_decode(struct engine_caches *caches, slice_t step, struct step_arguments *args,
                         struct command_context *c, struct blocking_pop *pop)
{
    struct reader r = reader_of(step);
    struct step s;
    args->argv = args->few;
    if (!step_next(&r, &s) || !reader_done(&r) || s.kind != STEP_COMMAND || s.large_arg != 0) {
        return false;
    }
    step_arguments_init(args, &s);
    c->cmd = engine_caches_find_command(caches, args->argv[0]);
    c->argv = args->argv;
    c->argc = s.argc;
    c->db = s.db;
    c->reply_start = c->reply->len;
    bool valid = c->cmd != NULL && c->cmd->traits & TRAIT_BLOCKING_POP && command_arity_ok(c->cmd, s.argc) &&
                 blocking_pop_parse(c, pop);
    pop->of_worker = s.of_worker;
    return valid;
}

void blocking_pop_put_keys(const struct blocking_pop *pop, struct buf *out)
{
    for (uint32_t i = 0; i < pop->n_keys; i++) {
        buf_put_bytes(out, pop->keys[i]);
    }
    if (pop->destination != NULL) {
        buf_put_bytes(out, *pop->destination);
    }
}

bool blocking_pop_open(struct command_context *c, const struct blocking_pop *pop, struct collection *source)
{
    return pop_open_source(c, pop->keys, pop->n_keys, pop->type, source);
}

bool blocking_pop_take(struct command_context *c, const struct blocking_pop *pop, struct collection *source)
{
    enum list_end from = pop->from_last ? LIST_RIGHT : LIST_LEFT;
    if (pop->type == KEY_ZSET) {
        return zset_pop(source, pop->from_last, pop->count, pop->has_count ? ZSET_POP_KEY_PAIRS : ZSET_POP_KEY_FLAT);
    }
    if (pop->destination != NULL) {
        return list_move(c, source, from, *pop->destination, pop->to_last ? LIST_RIGHT : LIST_LEFT);
    }
    if (pop->has_count) {
        return list_pop_with_key(c, source, from, pop->count);
    }
    resp_array(c->reply, 2);
    pop_reply_key(source);
    return list_pop(c, source, from, 1);
}

static void pop_command(struct command_context *c)
{
    struct blocking_pop pop;
    struct collection source;
    if (!blocking_pop_parse(c, &pop)) {
        return;
    }
    if (blocking_pop_open(c, &pop, &source)) {
        blocking_pop_take(c, &pop, &source);
    } else if (c->reply->len == c->reply_start) {
        pop.destination != NULL ? resp_null(c->reply) : put_null_array(c->reply, c->proto);
    }
}

#define BLOCKS (KEY_WRITE | CMD_BLOCKING | CMD_ALONE)
#define KEYS_THEN_TIMEOUT PLAIN_NAMES(NAME_KEY, 1, -2, 1)
#define POPS pop_command, TRAIT_OWN_HANDLER | TRAIT_BLOCKING_POP | TRAIT_FREES
#define MOVES TWO_KEYS, pop_command, TRAIT_OWN_HANDLER | TRAIT_BLOCKING_POP | TRAIT_GROWS | TRAIT_CONDITIONAL

static const struct command ROWS[] = {
    {"BLPOP", -3, BLOCKS, blocked_clients_handle, "list",
     "Removes and returns the first element of the first list that has one, and waits if none has.",
     "key [key ...] timeout", "0.6.0", FEATURE_ENGINE, KEYS_THEN_TIMEOUT, POPS},
    {"BRPOP", -3, BLOCKS, blocked_clients_handle, "list",
     "Removes and returns the last element of the first list that has one, and waits if none has.",
     "key [key ...] timeout", "0.6.0", FEATURE_ENGINE, KEYS_THEN_TIMEOUT, POPS},
    {"BLMPOP", -5, BLOCKS, blocked_clients_handle, "list",
     "Removes and returns elements of the first list that has any, and waits if none has.",
     "timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]", "0.6.0", FEATURE_ENGINE, COUNTED_KEYS(2), POPS},
    {"BLMOVE", 6, BLOCKS, blocked_clients_handle, "list",
     "Moves an element from one list to another and returns it, and waits if there is none.",
     "source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout", "0.6.0", FEATURE_ENGINE, MOVES},
    {"BRPOPLPUSH", 4, BLOCKS, blocked_clients_handle, "list",
     "Moves the last element of a list to the front of another and returns it, and waits if there is none.",
     "source destination timeout", "0.6.0", FEATURE_ENGINE, MOVES},
    {"BZPOPMIN", -3, BLOCKS | CMD_FAST, blocked_clients_handle, "sorted-set",
     "Removes and returns the lowest member of the first sorted set that has one, and waits if none has.",
     "key [key ...] timeout", "0.6.0", FEATURE_ENGINE, KEYS_THEN_TIMEOUT, POPS},
    {"BZPOPMAX", -3, BLOCKS | CMD_FAST, blocked_clients_handle, "sorted-set",
     "Removes and returns the highest member of the first sorted set that has one, and waits if none has.",
     "key [key ...] timeout", "0.6.0", FEATURE_ENGINE, KEYS_THEN_TIMEOUT, POPS},
    {"BZMPOP", -5, BLOCKS, blocked_clients_handle, "sorted-set",
     "Removes and returns members of the first sorted set that has any, and waits if none has.",
     "timeout numkeys key [key ...] <MIN | MAX> [COUNT count]", "0.6.0", FEATURE_ENGINE, COUNTED_KEYS(2), POPS},
};
const struct command_table blocking_rows = COMMAND_TABLE(ROWS);
