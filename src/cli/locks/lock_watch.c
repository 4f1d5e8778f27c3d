/* Implements `synaxis lock watch`, which prints the pushes of LOCK.WATCH.
 *
 * A node that is frozen pushes nothing, which looks like an idle lock. The command therefore sends LOCK.INFO after
 * every --interval, which only succeeds with a majority. If that fails, it prints an "unknown" event, subscribes at the
 * next node, and prints the lock's state again. Events in between are lost. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/queue_output.h"
#include "client/system.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"

#include <time.h>

enum { RETRY_PAUSE_MS = 200 };

struct watch {
    struct cli *c;
    struct resp_client client;
    uint64_t events;
    bool moved;       /* The node has ended the subscription. */
    struct buf info;  /* the latest reply to LOCK.INFO */
    struct buf error; /* the first error reply of the latest check */
};

/* Prints one event. `fields` holds `count` RESP pairs. */
static void print_event(struct watch *w, slice_t event, slice_t fields, uint32_t count)
{
    struct cli *c = w->c;
    struct timespec now;
    struct tm utc;
    char text[48];
    clock_gettime(CLOCK_REALTIME, &now);
    size_t n = strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", gmtime_r(&now.tv_sec, &utc));
    snprintf(text + n, sizeof text - n, ".%03dZ", (int)(now.tv_nsec / 1000000));
    struct buf map = {0};
    if (c->opt.json) {
        resp_map(&map, count + 3);
        resp_field_str(&map, "time", text);
        resp_field_str(&map, "resource", c->argv[0]);
        resp_field_bulk(&map, "event", event);
        buf_append_slice(&map, fields);
        output_json(c->out, buf_slice(&map));
    } else {
        fprintf(c->out, "%s  ", text);
        output_text(c->out, event);
        fprintf(c->out, "%*s", event.len < 10 ? (int)(11 - event.len) : 1, "");
        resp_map(&map, count);
        buf_append_slice(&map, fields);
        output_inline(c->out, buf_slice(&map));
        fputc('\n', c->out);
    }
    buf_fini(&map);
    fflush(c->out);
}

/* A push is ["lock", resource, event, token, owner]. */
static void on_push(void *arg, slice_t push)
{
    struct watch *w = arg;
    struct reader r = reader_of(push);
    struct resp_value head, kind, event;
    if (!resp_next(&r, &head) || head.count != 5 || !resp_next(&r, &kind) || !slice_ieq(kind.str, "lock") ||
        !resp_skip(&r) || !resp_next(&r, &event) || w->events >= w->c->opt.count) {
        return;
    }
    if (slice_ieq(event.str, "moved")) {
        w->moved = true;
        return;
    }
    struct buf fields = {0};
    resp_bulk_str(&fields, "token");
    buf_append_slice(&fields, resp_take_value(&r));
    resp_bulk_str(&fields, "owner");
    buf_append_slice(&fields, resp_take_value(&r));
    print_event(w, event.str, buf_slice(&fields), 2);
    buf_fini(&fields);
    w->events++;
}

static void print_state(struct watch *w)
{
    slice_t info = buf_slice(&w->info), value = SLICE_NONE;
    struct buf fields = {0};
    resp_field_bulk(&fields, "state", resp_field_text(info, "state"));
    resp_bulk_str(&fields, "token");
    resp_map_value(info, "token", &value) ? buf_append_slice(&fields, value) : resp_null(&fields);
    resp_bulk_str(&fields, "waiters");
    resp_map_value(info, "queue_length", &value) ? buf_append_slice(&fields, value) : resp_null(&fields);
    resp_bulk_str(&fields, "owners");
    struct reader r = reader_of(resp_map_bytes(info, "holders"));
    uint32_t count = resp_take_array(&r);
    resp_array(&fields, count);
    for (uint32_t i = 0; i < count; i++) {
        resp_bulk(&fields, resp_field_text(resp_take_value(&r), "owner"));
    }
    print_event(w, SLICE_LIT("current"), buf_slice(&fields), 4);
    buf_fini(&fields);
}

static void print_unknown(struct watch *w)
{
    struct buf fields = {0};
    slice_t why = w->error.len > 0 ? slice_of(w->error.ptr + 1, w->error.len - 3) : slice_str(w->client.why);
    resp_field_bulk(&fields, "reason", w->moved ? SLICE_LIT("the node may have missed events") : why);
    print_event(w, SLICE_LIT("unknown"), buf_slice(&fields), 1);
    buf_fini(&fields);
}

static void on_reply(void *arg, uint32_t i, slice_t reply)
{
    (void)i;
    struct watch *w = arg;
    if (resp_error_word(reply).len == 0) {
        buf_clear(&w->info);
        buf_append_slice(&w->info, reply);
    } else if (w->error.len == 0) {
        buf_append_slice(&w->error, reply);
    }
}

/* Subscribes, which has no effect the second time, and reads the lock's state. The node is current if this returns
 * CALL_OK and w->error is empty. */
static enum call_status check(struct watch *w)
{
    struct buf commands = {0};
    slice_t name = slice_str(w->c->argv[0]), refusal = SLICE_NONE;
    resp_command(&commands, (slice_t[]){SLICE_LIT("LOCK.WATCH"), name}, 2);
    resp_command(&commands, (slice_t[]){SLICE_LIT("LOCK.INFO"), name}, 2);
    buf_clear(&w->error);
    enum call_status status =
        resp_pipeline(&w->client, now_ms() + w->c->opt.timeout_ms, buf_slice(&commands), 2, on_reply, w, &refusal);
    buf_append_slice(&w->error, refusal);
    buf_fini(&commands);
    return status;
}

/* Subscribes at a new node. A follower may push events that the previous node has pushed already, so those that arrive
 * during a first check are dropped. The state that the second check reads includes them. */
static enum call_status subscribe(struct watch *w)
{
    w->client.on_push = NULL;
    enum call_status status = check(w);
    w->client.on_push = on_push;
    return status == CALL_OK && w->error.len == 0 ? check(w) : status;
}

static bool is_done(const struct watch *w)
{
    return queue_stop != 0 || w->events >= w->c->opt.count || ferror(w->c->out);
}

/* Prints events until the command is done, or until the node can no longer be relied on. */
static void follow(struct watch *w)
{
    uint64_t check_ms = now_ms() + w->c->opt.interval_ms;
    while (!is_done(w) && !w->moved && resp_await_push(&w->client, check_ms)) {
        if (now_ms() >= check_ms) {
            if (check(w) != CALL_OK || w->error.len > 0) {
                return;
            }
            check_ms = now_ms() + w->c->opt.interval_ms;
        }
    }
}

/* Returns true if another node, or the same one later, may accept the subscription. A node that has no replica of the
 * lock's group answers ERR. */
static bool may_succeed_elsewhere(const struct watch *w)
{
    slice_t error = buf_slice(&w->error);
    return error.len == 0 || resp_worth_retrying(error) || slice_eq(resp_error_word(error), SLICE_LIT("ERR"));
}

static int run(struct watch *w)
{
    struct resp_client *client = &w->client;
    uint64_t give_up_ms = now_ms() + w->c->opt.timeout_ms;
    bool has_begun = false;
    for (uint32_t tries = 1; !is_done(w); tries++) {
        uint32_t node = client->at;
        w->moved = false;
        enum call_status status = subscribe(w);
        bool all_tried = tries >= client->n_endpoints;
        bool worth_waiting = resp_worth_retrying(buf_slice(&w->error)) && now_ms() < give_up_ms;
        if (status == CALL_OK && w->error.len == 0) {
            has_begun = true;
            print_state(w);
            follow(w);
            if (!is_done(w)) {
                print_unknown(w);
            }
        } else if (!is_done(w) && (!may_succeed_elsewhere(w) || (!has_begun && all_tried && !worth_waiting))) {
            return w->error.len > 0 ? cli_refused(w->c, buf_slice(&w->error))
                                    : cli_no_answer(w->c, client, status, w->c->opt.timeout_ms);
        } else if (all_tried) {
            sleep_ms(RETRY_PAUSE_MS);
        }
        resp_client_close(client);
        client->at = (node + 1) % client->n_endpoints;
    }
    return ferror(w->c->out) ? CLI_FAILED : CLI_OK;
}

int cmd_lock_watch(struct cli *c)
{
    struct watch w = {.c = c};
    struct queue_signals before;
    int code = cli_client(c, &w.client);
    if (code != CLI_OK) {
        return code;
    }
    queue_catch_signals(&before);
    w.client.stop = &queue_stop;
    w.client.push_arg = &w;
    code = run(&w);
    queue_restore_signals(&before);
    buf_fini(&w.info);
    buf_fini(&w.error);
    resp_client_fini(&w.client);
    return code;
}
