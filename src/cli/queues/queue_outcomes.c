/* Implements `synaxis queue show` and `queue wait`, which `queue publish --wait` shares. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "utils/compare.h"

#include <unistd.h>

/* A node that has hung is noticed after this time, plus --timeout. */
enum { ONE_WAIT_MS = 10000 };

/* Prints a field on a line of its own, unless it is empty. */
static void show_field(struct cli *c, slice_t name, slice_t value)
{
    enum { NAME_COLUMNS = 14 };
    struct resp_value v = resp_first_value(value);
    char text[TIME_TEXT_BYTES];
    if (v.type == RT_NONE || v.type == RT_NULL || (v.type == RT_MAP && v.count == 0)) {
        return;
    }
    output_text(c->out, name);
    fprintf(c->out, "%*s", (int)minus_or_zero(NAME_COLUMNS, name.len) + 1, "");
    if (slice_ieq(name, "published") || slice_ieq(name, "started") || slice_ieq(name, "ended") ||
        slice_ieq(name, "died")) {
        fputs(queue_time_text(v.num, text), c->out);
    } else if (v.type == RT_BULK) {
        output_lines(c->out, v.str);
    } else {
        output_inline(c->out, value);
    }
    fputc('\n', c->out);
}

/* Shows a reply to QUEUE.DESCRIBE. The payload of a task holds its arguments. */
static int show_message(struct cli *c, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value map = {0}, name = {0};
    if (c->opt.json || !resp_next(&r, &map) || map.type != RT_MAP) {
        return cli_show(c, reply);
    }
    slice_t task = resp_map_bytes(resp_map_bytes(reply, "headers"), "task");
    show_field(c, SLICE_LIT("task"), task);
    for (uint32_t i = 0; i < map.count && resp_next(&r, &name); i++) {
        show_field(c, task.len > 0 && slice_ieq(name.str, "payload") ? SLICE_LIT("arguments") : name.str,
                   resp_take_value(&r));
    }
    return CLI_OK;
}

int cmd_queue_show(struct cli *c)
{
    char *id = c->argv[c->argc - 1], *offset = strrchr(id, ':');
    const char *partition = offset != NULL ? memrchr(id, ':', (size_t)(offset - id)) : NULL;
    if (partition == NULL) {
        fputs("synaxis: queue show: an ID has the form topic:partition:offset\n", c->err);
        return CLI_USAGE;
    }
    char topic[LIMIT_NAME_BYTES + 2]; /* The server refuses a name that has been cut. */
    snprintf(topic, sizeof topic, "%.*s", (int)(partition - id), id);
    struct words w = WORDS("QUEUE.DESCRIBE", c->argc > 1 ? c->argv[0] : topic, id, "PAYLOAD");
    int code = queue_find_group(c, c->argc > 1 ? c->argv[0] : topic, false);
    words_text_option(&w, "GROUP", c->opt.group);
    return code == CLI_OK ? cli_request(c, &w, 0, show_message) : code;
}

/* Prints the result of a message that has ended, or says why it has none. Returns the exit code. */
static int show_outcome(struct cli *c, const char *id, slice_t message)
{
    slice_t state = resp_field_text(message, "state"), type = resp_field_text(message, "result_type");
    slice_t result = resp_field_text(message, "result");
    bool has_no_result = slice_eq(type, SLICE_LIT("error")) || slice_eq(type, SLICE_LIT("invalid"));
    bool has_succeeded = slice_eq(state, SLICE_LIT("succeeded")) && !has_no_result;
    if (c->opt.json) {
        output_json(c->out, message);
    } else if (has_succeeded && c->out == stdout && isatty(STDOUT_FILENO)) {
        output_lines(c->out, result);
        fputs(result.len > 0 && result.ptr[result.len - 1] != '\n' ? "\n" : "", c->out);
    } else if (has_succeeded && result.len > 0) {
        fwrite(result.ptr, 1, result.len, c->out);
    }
    if (!has_succeeded) {
        slice_t reason = has_no_result ? result : resp_field_text(message, "reason");
        fprintf(c->err, "synaxis: %s: %s has no result, and its state is ", c->command->path, id);
        output_text(c->err, state);
        fputs(reason.len > 0 ? ": " : "", c->err);
        output_lines(c->err, reason);
        fputc('\n', c->err);
    }
    return has_succeeded ? CLI_OK : CLI_FAILED;
}

int queue_await_outcome(struct cli *c, struct resp_client *client, const char *id)
{
    uint64_t until_ms = c->opt.wait_given ? now_ms() + c->opt.wait_ms : UINT64_MAX;
    do {
        uint64_t wait_ms = min_u64(max_u64(minus_or_zero(until_ms, now_ms()), 1), ONE_WAIT_MS);
        struct words w = WORDS("QUEUE.WAIT");
        words_number(&w, wait_ms);
        words_add(&w, c->argv[0]);
        words_add(&w, id);
        slice_t reply = SLICE_NONE;
        int code = cli_ask_on(c, client, w.v, w.n, wait_ms, until_ms, &reply);
        struct reader r = reader_of(reply);
        if (code != CLI_OK || resp_take_array(&r) > 0) {
            return code != CLI_OK ? code : show_outcome(c, id, resp_take_value(&r));
        }
    } while (now_ms() < until_ms);
    fprintf(c->err, "synaxis: %s: %s has not ended yet, and may still run\n", c->command->path, id);
    return CLI_TIMEOUT;
}

static int await_operand(struct cli *c, struct resp_client *client)
{
    client->stays = false;
    return queue_await_outcome(c, client, c->argv[1]);
}

int cmd_queue_wait(struct cli *c)
{
    return cli_with_client(c, await_operand);
}
