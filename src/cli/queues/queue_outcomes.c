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

int cmd_queue_show(struct cli *c)
{
    struct words w = WORDS("QUEUE.DESCRIBE", c->argv[0], c->argv[1], "PAYLOAD");
    words_text_option(&w, "GROUP", c->opt.group);
    return cli_request(c, &w, 0, cli_show);
}

/* Prints the result of a message that is over, or says why it has none. Returns the exit code. */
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
