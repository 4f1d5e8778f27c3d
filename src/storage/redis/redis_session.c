/* Claims (takes ownership of) a node's namespace, its set of keys in Redis, and runs each command in it exactly once
 * (redis_session.h).
 *
 * Invariants:
 * - A write is retried with the same number until Redis replies, so that Redis can recognize a repeat. Two different
 * writes that could both reach Redis never share a number.
 * - The namespace is marked as having lost data only because of a reply to a call that this process is still waiting
 * for, never because of a late request. */
#include "storage/redis/redis_session.h"

#include "storage/redis/server_check.h"
#include "storage/redis/store_scripts.h"
#include "utils/assert.h"
#include "utils/settings/units.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#define LOST_WRITES                                                                                                    \
    "Redis has lost writes that it had acknowledged (FLUSHALL, a restart without all of its data, or a failover to a " \
    "replica that was behind)"

/* The first arguments of every command are: EVALSHA, the script's hash, the key count 1, the namespace key, the owner,
 * the lane (connection), its write number, the other lane's write number, and the flag that ignores Redis' memory limit
 * (FORCE_ARGUMENT). The operation follows at FIRST_ARGUMENT. */
enum { FORCE_ARGUMENT = 8, FIRST_ARGUMENT = 9, STATE_BYTES = 160, CLAIM_ATTEMPTS = 100 };

/* The state of a namespace as the scripts report it. Fields that the hash does not have are "-" or 0. */
struct namespace_state {
    char text[STATE_BYTES];
    char id[REDIS_ID_BYTES], owner[REDIS_ID_BYTES];
    uint64_t writes[REDIS_LANES];
    bool lost;
};

struct redis_request {
    slice_t *argv;
    size_t argc;
    const char *script; /* The source to send if Redis does not know the digest in argv[1], or NULL. */
    slice_t *force;     /* The argument that lifts Redis' memory limit for this write, or NULL. */
    bool forced;        /* The request must be repeated until it succeeds, even if Redis is full. */
};

void redis_command_begin(struct redis_command *c, bool write, const char *operation)
{
    *c = (struct redis_command){.argc = FIRST_ARGUMENT, .write = write};
    redis_command_add(c, slice_str(operation));
}

void redis_command_add(struct redis_command *c, slice_t argument)
{
    syn_assert(c->argc < REDIS_ARGUMENTS_MAX);
    c->argv[c->argc++] = argument;
}

void redis_command_add_number(struct redis_command *c, uint64_t value)
{
    char *text = c->numbers + c->numbers_used;
    size_t n = (size_t)snprintf(text, sizeof c->numbers - c->numbers_used, "%" PRIu64, value);
    redis_command_add(c, slice_of(text, n));
    c->numbers_used += n + 1;
}

/* Records the first failure, and returns `err`. */
static int session_fail(struct redis_session *s, int err, const char *why, const char *detail)
{
    if (!atomic_flag_test_and_set(&s->failing)) {
        s->failure = err;
        snprintf(s->why, sizeof s->why, "%s%.200s", why, detail);
        atomic_store(&s->failed, true);
    }
    return err;
}

int redis_session_bad_reply(struct redis_session *s)
{
    return session_fail(s, -EIO, "Redis sent an unexpected reply: check that REDIS_URL points to a Redis server", "");
}

const char *redis_session_why(struct redis_session *s, int err)
{
    return atomic_load(&s->failed) && err == s->failure ? s->why : strerror(-err);
}

/* Returns true if the error contains one of `codes`. It searches the whole text, because some versions of Redis put a
 * sentence in front of an error that occurs inside a script. */
static bool error_has_any(const char *error, const char *const *codes)
{
    while (*codes != NULL && strstr(error, *codes) == NULL) {
        codes++;
    }
    return *codes != NULL;
}

static const char *const FULL_ERRORS[] = {"OOM command not allowed", "MISCONF", NULL};
static const char *const TEMPORARY_ERRORS[] = {"LOADING",  "BUSY",        "READONLY",   "MASTERDOWN",
                                               "TRYAGAIN", "CLUSTERDOWN", "NOREPLICAS", "max number of clients",
                                               NULL};

/* Pauses before the next attempt. Returns 0, or fails the session if the link gives up. */
static int wait_for_redis(struct redis_session *s, unsigned lane, const char *why)
{
    if (atomic_load(&s->failed)) {
        return s->failure;
    }
    return s->link.retry(s->link.ctx, lane) ? 0 : session_fail(s, -EIO, "Redis was unavailable for too long: ", why);
}

/* Repeats a request until it gets a reply that is not an error. Returns 0, -ENOSPC if Redis is full, or the session's
 * failure. */
static int send_request(struct redis_session *s, unsigned lane, struct redis_request *r, struct redis_reply *out)
{
    for (;;) {
        char why[400];
        if (r->force != NULL) {
            *r->force = slice_str(r->forced ? "1" : "0");
        }
        if (!s->link.call(s->link.ctx, lane, r->argv, r->argc, out)) {
            /* No reply came, so Redis may still apply this write later. Reporting -ENOSPC for a retry could then be
             * false, so from here on the write ignores the memory limit and is repeated until it succeeds. */
            r->forced = r->forced || r->force != NULL;
            snprintf(why, sizeof why, "%s", s->link.why(s->link.ctx, lane));
        } else if (out->kind != REDIS_ERROR) {
            return 0;
        } else {
            snprintf(why, sizeof why, "%.*s", (int)out->text.len, (const char *)out->text.ptr);
            if (r->script != NULL && strstr(why, "NOSCRIPT") != NULL) {
                r->argv[0] = SLICE_LIT("EVAL");
                r->argv[1] = slice_str(r->script);
                r->script = NULL;
                continue;
            }
            bool full = error_has_any(why, FULL_ERRORS);
            if (full && !r->forced) {
                return -ENOSPC;
            }
            if (!full && !error_has_any(why, TEMPORARY_ERRORS)) {
                return session_fail(s, -EIO, "Redis returned an error: ", why);
            }
        }
        int err = wait_for_redis(s, lane, why);
        if (err != 0) {
            return err;
        }
    }
}

static char reply_status(const struct redis_reply *a)
{
    return a->kind == REDIS_TEXT && a->text.len > 0 ? (char)a->text.ptr[0] : '?';
}

/* Parses the namespace state that follows the status byte of a reply. */
static bool parse_state(const struct redis_reply *a, struct namespace_state *out)
{
    char writes[REDIS_LANES][24], lost;
    if (a->text.len > sizeof out->text) {
        return false;
    }
    snprintf(out->text, sizeof out->text, "%.*s", (int)a->text.len - 1, (const char *)a->text.ptr + 1);
    if (sscanf(out->text, "%47s %47s %23s %23s %c", out->id, out->owner, writes[0], writes[1], &lost) != 5) {
        return false;
    }
    out->lost = lost != '0';
    return units_number(slice_str(writes[0]), &out->writes[0]) && units_number(slice_str(writes[1]), &out->writes[1]);
}

/* Records in Redis that the namespace has lost writes, if it is still in `state`, and then fails the session. Returns
 * false if the mark was not set. The loss is then unconfirmed: `state` may come from a lagging Redis replica, which is
 * read-only and so refuses the mark. */
static bool mark_lost(struct redis_session *s, unsigned lane, const struct namespace_state *state)
{
    slice_t argv[] = {SLICE_LIT("EVAL"),      slice_str(store_script_mark_lost),
                      SLICE_LIT("1"),         slice_str(s->namespace_key),
                      slice_str(state->text), slice_str(s->token)};
    struct redis_reply a;
    if (!s->link.call(s->link.ctx, lane, argv, 6, &a) || reply_status(&a) != STORE_SCRIPT_DONE) {
        return false;
    }
    session_fail(s, -ENOTRECOVERABLE, LOST_WRITES, "");
    if (s->witness != NULL) {
        /* The witness, the local record of acknowledged writes, is no longer needed: the mark in Redis keeps the node
         * from starting until an operator removes it. */
        s->witness->clear(s->witness->ctx);
    }
    return true;
}

static bool is_other_namespace(const struct namespace_state *state, const struct redis_position *p)
{
    return strcmp(state->id, "-") != 0 && strcmp(state->id, p->namespace_id) != 0;
}

static int fail_as_replaced(struct redis_session *s)
{
    return session_fail(s, -ESTALE, "another process with this NODE_ID has taken over this node's namespace in Redis",
                        "");
}

/* Handles a STORE_SCRIPT_LOST reply, which says that Redis lacks acknowledged writes. Returns 0 if the loss could not
 * be confirmed and the request must be sent again, and otherwise the session's failure. */
static int confirm_loss(struct redis_session *s, unsigned lane, const struct redis_reply *a)
{
    struct namespace_state state;
    if (!parse_state(a, &state)) {
        return redis_session_bad_reply(s);
    }
    if (is_other_namespace(&state, &s->claimed)) {
        return fail_as_replaced(s);
    }
    return mark_lost(s, lane, &state) ? -ENOTRECOVERABLE : wait_for_redis(s, lane, "it lacks acknowledged writes");
}

/* Reserves a free lane for one call, and returns it. */
static unsigned lane_enter(struct redis_session *s)
{
    for (unsigned lane = 0;; lane++) {
        syn_assert(lane < REDIS_LANES); /* A lane is always free, because only the store's two threads call. */
        if ((atomic_fetch_or(&s->calls[lane], 1) & 1) == 0) {
            return lane;
        }
    }
}

static void lane_leave(struct redis_session *s, unsigned lane)
{
    atomic_fetch_add(&s->calls[lane], 1);
}

static void record_write(struct redis_session *s, unsigned lane, uint64_t number)
{
    atomic_store(&s->done[lane], number);
    if (s->witness != NULL) {
        struct redis_position position = s->claimed;
        position.writes = number;
        s->witness->save(s->witness->ctx, lane, &position);
    }
}

static int run_on_lane(struct redis_session *s, unsigned lane, struct redis_command *c, struct buf *out)
{
    char numbers[3][24];
    uint64_t number = atomic_load(&s->done[lane]) + c->write;
    snprintf(numbers[0], sizeof numbers[0], "%u", lane + 1);
    snprintf(numbers[1], sizeof numbers[1], "%" PRIu64, number);
    snprintf(numbers[2], sizeof numbers[2], "%" PRIu64, atomic_load(&s->done[1 - lane]));
    slice_t head[FIRST_ARGUMENT] = {SLICE_LIT("EVALSHA"),        slice_str(s->sha[c->write]), SLICE_LIT("1"),
                                    slice_str(s->namespace_key), slice_str(s->claimed.owner), slice_str(numbers[0]),
                                    slice_str(numbers[1]),       slice_str(numbers[2]),       SLICE_LIT("0")};
    memcpy(c->argv, head, sizeof head);
    struct redis_request request = {.argv = c->argv, .argc = c->argc, .script = store_script_read};
    if (c->write) {
        request.script = store_script_write;
        request.force = &c->argv[FORCE_ARGUMENT];
        request.forced = s->starting;
    }
    struct redis_reply a;
    int err = send_request(s, lane, &request, &a);
    while (err == 0 && reply_status(&a) == STORE_SCRIPT_LOST) {
        err = confirm_loss(s, lane, &a);
        err = err == 0 ? send_request(s, lane, &request, &a) : err;
    }
    if (err != 0) {
        return err;
    }
    char code = reply_status(&a);
    if (code == STORE_SCRIPT_REPLACED) {
        return fail_as_replaced(s);
    }
    if ((code != STORE_SCRIPT_DONE && code != STORE_SCRIPT_ABSENT) || (c->write && a.text.len != 1)) {
        return redis_session_bad_reply(s);
    }
    if (c->write) {
        record_write(s, lane, number);
    }
    if (out != NULL) {
        buf_append(out, a.text.ptr + 1, a.text.len - 1);
    }
    return code == STORE_SCRIPT_ABSENT ? -ENOENT : 0;
}

int redis_session_run(struct redis_session *s, struct redis_command *c, struct buf *out)
{
    if (atomic_load(&s->failed)) {
        return s->failure;
    }
    unsigned lane = lane_enter(s);
    int err = run_on_lane(s, lane, c, out);
    lane_leave(s, lane);
    return err;
}

uint64_t redis_session_room(struct redis_session *s)
{
    if (s->starting || atomic_load(&s->failed)) {
        return UINT64_MAX;
    }
    unsigned lane = lane_enter(s);
    slice_t argv[] = {SLICE_LIT("INFO"), SLICE_LIT("memory")};
    struct redis_reply a;
    uint64_t used = 0, limit = 0;
    bool known = send_request(s, lane, &(struct redis_request){.argv = argv, .argc = 2}, &a) == 0 &&
                 units_number(redis_info_field(a.text, "maxmemory"), &limit) && limit != 0 &&
                 units_number(redis_info_field(a.text, "used_memory"), &used);
    lane_leave(s, lane);
    return !known ? UINT64_MAX : used < limit ? limit - used : 0;
}

/* Sends one of the requests that open the session. If Redis is full, a starting node waits instead of failing. */
static int send_opening(struct redis_session *s, slice_t *argv, size_t argc, struct redis_reply *out)
{
    return send_request(s, 0, &(struct redis_request){.argv = argv, .argc = argc, .forced = s->starting}, out);
}

static int load_script(struct redis_session *s, const char *script, char sha[REDIS_SHA_BYTES])
{
    slice_t argv[] = {SLICE_LIT("SCRIPT"), SLICE_LIT("LOAD"), slice_str(script)};
    struct redis_reply a;
    int err = send_opening(s, argv, 3, &a);
    if (err == 0 && (a.kind != REDIS_TEXT || a.text.len == 0 || a.text.len >= REDIS_SHA_BYTES)) {
        err = redis_session_bad_reply(s);
    }
    if (err == 0) {
        memcpy(sha, a.text.ptr, a.text.len);
    }
    return err;
}

/* Returns the number with which an owner name ("NUMBER-TOKEN") begins, or 0 if there is no owner. Each process that
 * claims the namespace uses the next number, so a lower one means an earlier process. */
static uint64_t owner_number(const char *owner)
{
    uint64_t number;
    slice_t rest;
    return units_digits(slice_str(owner), &number, &rest) ? number : 0;
}

/* Returns true if the namespace lacks a write on this lane that Redis had acknowledged, according to the witness (the
 * local record that the node's previous process left). */
static bool is_behind_witness(const struct redis_session *s, const struct namespace_state *state, unsigned lane)
{
    const struct redis_position *p = &s->witness->found[lane];
    uint64_t has = owner_number(state->owner), saw = owner_number(p->owner);
    if (saw == 0 || is_other_namespace(state, p)) {
        return false;
    }
    if (has == 0) {
        /* The node's keys are gone. If the same Redis process is still running, an operator deleted them so that the
         * node starts empty, which is no loss. If Redis has restarted or failed over, they count as lost. */
        return strcmp(p->run_id, s->claimed.run_id) != 0;
    }
    return has < saw || (has == saw && (strcmp(state->owner, p->owner) != 0 || state->writes[lane] < p->writes));
}

/* Reads the namespace's state, and makes this process its owner. Returns 0, -EAGAIN if the state changed between the
 * two steps, or the session's failure. */
static int try_to_claim(struct redis_session *s)
{
    slice_t state_argv[] = {SLICE_LIT("EVAL"), slice_str(store_script_state), SLICE_LIT("1"),
                            slice_str(s->namespace_key)};
    struct redis_reply a;
    struct namespace_state state;
    int err = send_opening(s, state_argv, 4, &a);
    if (err != 0 || reply_status(&a) != STORE_SCRIPT_DONE || !parse_state(&a, &state)) {
        return err != 0 ? err : redis_session_bad_reply(s);
    }
    if (state.lost || (s->witness != NULL && (is_behind_witness(s, &state, 0) || is_behind_witness(s, &state, 1)))) {
        if (!mark_lost(s, 0, &state)) {
            /* The mark could not be set, so the witness is kept, and the next start detects the loss again. */
            session_fail(s, -ENOTRECOVERABLE, LOST_WRITES, "");
        }
        return -ENOTRECOVERABLE;
    }
    struct redis_position *own = &s->claimed;
    snprintf(own->owner, sizeof own->owner, "%" PRIu64 "-%s", owner_number(state.owner) + 1, s->token);
    snprintf(own->namespace_id, sizeof own->namespace_id, "%s", strcmp(state.id, "-") != 0 ? state.id : s->token);
    slice_t claim_argv[] = {SLICE_LIT("EVAL"),           slice_str(store_script_claim), SLICE_LIT("1"),
                            slice_str(s->namespace_key), slice_str(state.text),         slice_str(own->owner),
                            slice_str(own->namespace_id)};
    err = send_opening(s, claim_argv, 7, &a);
    if (err != 0 || reply_status(&a) == STORE_SCRIPT_STALE) {
        return err != 0 ? err : -EAGAIN;
    }
    return reply_status(&a) == STORE_SCRIPT_DONE && a.text.len == 1 ? 0 : redis_session_bad_reply(s);
}

static int claim_namespace(struct redis_session *s)
{
    int err = -EAGAIN;
    for (int i = 0; i < CLAIM_ATTEMPTS && err == -EAGAIN; i++) {
        err = try_to_claim(s);
    }
    for (unsigned lane = 0; err == 0 && lane < REDIS_LANES; lane++) {
        record_write(s, lane, 0);
    }
    return err == -EAGAIN ? fail_as_replaced(s) : err;
}

/* Checks that the server is suitable. Returns 0, -EINVAL with the reason in `error`, or the session's failure. */
static int check_server(struct redis_session *s, struct redis_durability *durability, struct buf *error)
{
    slice_t info[] = {SLICE_LIT("INFO")}, flushes[] = {SLICE_LIT("CONFIG"), SLICE_LIT("GET"), SLICE_LIT("appendfsync")};
    struct redis_reply a;
    int err = send_opening(s, info, 1, &a);
    if (err != 0 || !redis_check_server(a.text, durability, error)) {
        return err != 0 ? err : -EINVAL;
    }
    slice_t run_id = redis_info_field(a.text, "run_id");
    run_id = run_id.len > 0 ? run_id : SLICE_LIT("-");
    snprintf(s->claimed.run_id, sizeof s->claimed.run_id, "%.*s", (int)run_id.len, (const char *)run_id.ptr);
    if (s->link.call(s->link.ctx, 0, flushes, 3, &a) && a.kind == REDIS_TEXT) { /* Some servers refuse CONFIG. */
        redis_parse_appendfsync(a.text, durability);
    }
    return 0;
}

/* Returns 0 if no node has been created in the namespace, -EEXIST if one has, or the session's failure. */
static int check_unused(struct redis_session *s)
{
    slice_t argv[] = {SLICE_LIT("HGET"), slice_str(s->namespace_key), SLICE_LIT("f:IDENTITY")};
    struct redis_reply a;
    int err = send_opening(s, argv, 3, &a);
    return err == 0 && a.kind != REDIS_NONE ? -EEXIST : err;
}

enum store_status redis_session_open(struct redis_session *s, const struct redis_link *link,
                                     const struct redis_files_options *o, struct buf *warnings, struct buf *error)
{
    syn_assert(o->prefix.len + o->node_name.len + 4 < sizeof s->namespace_key);
    s->link = *link;
    s->witness = o->witness;
    s->starting = o->starting;
    snprintf(s->namespace_key, sizeof s->namespace_key, "%.*s:{%.*s}", (int)o->prefix.len, (const char *)o->prefix.ptr,
             (int)o->node_name.len, (const char *)o->node_name.ptr);
    snprintf(s->token, sizeof s->token, "%016" PRIx64, o->token);
    struct redis_durability durability = {0};
    int err = check_server(s, &durability, error);
    err = err == 0 ? load_script(s, store_script_read, s->sha[0]) : err;
    err = err == 0 ? load_script(s, store_script_write, s->sha[1]) : err;
    err = err == 0 && o->must_be_unused ? check_unused(s) : err;
    if (err == -EEXIST) {
        buf_printf(error,
                   "%s already holds a node's data: nothing was changed. Move that data away, or choose another "
                   "?prefix= in REDIS_URL",
                   s->namespace_key);
        return STORE_MISMATCH;
    }
    err = err == 0 ? claim_namespace(s) : err;
    if (err == 0) {
        redis_durability_warnings(&durability, warnings);
        return STORE_OK;
    }
    if (err != -EINVAL) {
        buf_append_str(error, redis_session_why(s, err));
    }
    if (err == -ENOTRECOVERABLE) {
        buf_printf(
            error,
            "; if the other nodes still have their data, delete this node's keys so that it starts empty and copies "
            "the data from them, one node at a time: redis-cli --scan --pattern '%s*' | xargs -n 100 redis-cli UNLINK; "
            "if all nodes report this, delete nothing and read \"When Redis loses data\" in docs/recovery.md",
            s->namespace_key);
    }
    return err == -ENOTRECOVERABLE ? STORE_CORRUPT : err == -ENOSPC ? STORE_FULL : STORE_FAILED;
}
