/* Messages as lines, and an end by signal, for queue consume and queue tail.
 *
 * A payload is written as it is, since what reads the pipe wants its bytes; on a terminal, control characters are escaped. */
#include "cli/queue_output.h"

#include "cli/cli_output.h"
#include "communication/resp.h"
#include "communication/resp_values.h"

#include <unistd.h>

volatile sig_atomic_t queue_stop;

void queue_put_message(struct cli *c, slice_t message)
{
    slice_t payload = resp_map_bytes(message, "payload");
    struct resp_value v = resp_first_value(payload);
    if (c->opt.json || v.type == RT_ARRAY) { /* XADD stores an array of fields and values. */
        output_json(c->out, c->opt.json ? message : payload);
        return;
    }
    if (payload.len == 0) {
        return;
    }
    if (c->out == stdout && isatty(STDOUT_FILENO)) {
        output_text(c->out, v.str);
    } else {
        fwrite(v.str.ptr, 1, v.str.len, c->out);
    }
    fputc('\n', c->out);
}

static void on_signal(int number)
{
    sig_atomic_t before = __atomic_load_n(&queue_stop, __ATOMIC_RELAXED);
    __atomic_store_n(&queue_stop, before == 0 ? 1 : number == SIGINT ? QUEUE_STOP_NOW : before, __ATOMIC_RELAXED);
}

void queue_catch_signals(struct queue_signals *before)
{
    struct sigaction stop = {.sa_handler = on_signal}, ignore = {.sa_handler = SIG_IGN};
    queue_stop = 0;
    sigaction(SIGINT, &stop, &before->interrupt);
    sigaction(SIGTERM, &stop, &before->terminate);
    sigaction(SIGPIPE, &ignore, &before->pipe);
}

void queue_restore_signals(const struct queue_signals *before)
{
    sigaction(SIGINT, &before->interrupt, NULL);
    sigaction(SIGTERM, &before->terminate, NULL);
    sigaction(SIGPIPE, &before->pipe, NULL);
}
