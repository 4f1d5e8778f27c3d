/* synaxis queue consume: a member of a consumer group whose messages become lines on standard output.
 *
 * I1: a message is acknowledged after its line was written and flushed; whether the reader has processed it is unknown
 * (queues/queue_work.c knows). Nothing polls: the server holds the question until there is a message.
 * SIGINT and SIGTERM end it in order: the claim under way is withdrawn by closing its connection, and the consumer leaves its group, so
 * that another member gets its partitions at once.
 * Nodes that restart, and elections, do not end it: it asks the next node, or the same one again. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "cli/queue_output.h"
#include "client/system.h"
#include "communication/resp.h"
#include "communication/resp_values.h"
#include "utils/assert.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* A file gets larger batches than a pipe, whose reader may be slow and has to finish a batch before it times out. */
enum { CLAIM_COUNT = 1000, PIPE_CLAIM_COUNT = 100, CLAIM_BLOCK_MS = 5000, EARLY_PAUSE_MS = 100 };

struct consumer {
    struct cli *c;
    struct resp_client client;
    char name[UNIQUE_NAME_BYTES];
    uint64_t received, acked;
    struct buf receipts;            /* of the batch; lens[i] bytes each */
    size_t lens[CLAIM_COUNT];
    uint32_t n;
    bool served; /* a node has answered */
    bool writes_file;
    uint32_t batch_limit; /* It restarts at 1 after a late acknowledgement, so that a slow reader makes progress. */
};

static void remember_receipt(struct consumer *k, slice_t message)
{
    struct resp_value v;
    if (k->n < CLAIM_COUNT && resp_map_get(message, "receipt", &v) && v.type != RT_NULL) {
        buf_append_slice(&k->receipts, v.str);
        k->lens[k->n++] = v.str.len;
    }
}

/* Asks for messages; they are written to c->out and their receipts kept. *count: how many. */
static int claim(struct consumer *k, uint64_t block_ms, uint64_t until_ms, uint32_t *count)
{
    struct cli *c = k->c;
    struct resp_value v;
    slice_t reply;
    uint64_t left = c->opt.count == CLI_UNSET ? CLAIM_COUNT : c->opt.count - k->received;
    struct words w = WORDS("QUEUE.CONSUME", c->argv[0], "GROUP", c->opt.group, "CONSUMER", k->name);
    /* A shared consumer takes one message at a time, so that no message waits for a slow reader while another consumer is idle.
     * A file has no such reader. */
    uint64_t most = k->writes_file ? CLAIM_COUNT : c->opt.shared ? 1 : PIPE_CLAIM_COUNT;
    most = k->batch_limit < most ? k->batch_limit : most;
    words_add(&w, "COUNT");
    words_number(&w, left < most ? left : most);
    if (c->opt.shared) {
        words_add(&w, "SHARED");
    }
    words_option(&w, "BLOCK", block_ms);
    if (c->opt.visibility_ms != CLI_UNSET) {
        words_add(&w, "VISIBILITY");
        words_number(&w, c->opt.visibility_ms);
    }
    *count = 0;
    int code = cli_ask_on(c, &k->client, w.v, w.n, block_ms, until_ms, &reply);
    if (code != CLI_OK) {
        return code == CLI_STOPPED ? CLI_OK : code;
    }
    struct reader r = reader_of(reply);
    if (!resp_next(&r, &v) || (v.type != RT_ARRAY && v.type != RT_NULL)) {
        return cli_refused(c, reply);
    }
    /* A batch goes out in one write, so that consumers which append to one file do not split each other's lines. */
    struct cli batch = *c;
    char *text = NULL;
    size_t len = 0;
    batch.out = isatty(fileno(c->out)) ? c->out : open_memstream(&text, &len);
    syn_assert(batch.out != NULL);
    for (uint32_t i = 0; v.type == RT_ARRAY && i < v.count; i++) {
        slice_t message = resp_take_value(&r);
        queue_put_message(&batch, message);
        remember_receipt(k, message);
        ++*count;
    }
    bool written = !ferror(batch.out) && (batch.out == c->out || (fclose(batch.out) == 0 && fwrite(text, 1, len, c->out) == len));
    free(text);
    if (*count > 0 && (!written || fflush(c->out) != 0 || (k->writes_file && fdatasync(STDOUT_FILENO) != 0))) {
        fprintf(c->err, "synaxis: queue consume: standard output: %s\n  %u messages were not acknowledged and are delivered again.\n",
                strerror(errno), *count);
        return CLI_FAILED;
    }
    return CLI_OK;
}

/* I1: only after the batch's lines are out. */
static int acknowledge(struct consumer *k, uint64_t until_ms)
{
    struct cli *c = k->c;
    slice_t argv[4 + CLAIM_COUNT] = {SLICE_LIT("QUEUE.ACK"), slice_str(c->argv[0]), SLICE_LIT("GROUP"), slice_str(c->opt.group)};
    struct resp_value v;
    slice_t reply;
    size_t at = 0;
    for (uint32_t i = 0; i < k->n; i++) {
        argv[4 + i] = slice_of(k->receipts.ptr + at, k->lens[i]);
        at += k->lens[i];
    }
    int code = cli_ask_allowing(c, &k->client, "STALERECEIPT", argv, 4 + k->n, 0, until_ms, &reply);
    if (code != CLI_OK) {
        return code == CLI_STOPPED ? CLI_OK : code;
    }
    struct reader r = reader_of(reply);
    if (!resp_next(&r, &v) || (v.type != RT_INT && v.type != RT_ERROR)) {
        return cli_refused(c, reply);
    }
    uint64_t acked = v.type == RT_INT ? (uint64_t)v.num : 0;
    k->acked += acked;
    k->batch_limit = acked < k->n ? 1 : k->batch_limit + (k->batch_limit < CLAIM_COUNT);
    if (acked < k->n && !c->opt.quiet) {
        fprintf(c->err,
                "synaxis: queue consume: %" PRIu64 " of %u acknowledgements came too late: those messages are delivered again, unless they were "
                "acknowledged before and only the answer was lost\n",
                k->n - acked, k->n);
    }
    return CLI_OK;
}

/* A server that answers at once though it was asked to wait (a member that has no partition, say) is not flooded with questions. */
static void nothing_came(uint64_t asked_ms)
{
    if (now_ms() - asked_ms < EARLY_PAUSE_MS) {
        sleep_ms(EARLY_PAUSE_MS);
    }
}

/* Until when a node that is gone is waited for: not at all before one has answered, then as long as for messages. */
static uint64_t patience_until(const struct consumer *k, uint64_t moved_ms)
{
    const struct cli_options *o = &k->c->opt;
    return !k->served ? 0 : o->block_ms == CLI_UNSET ? UINT64_MAX : moved_ms + o->block_ms;
}

static int consume(struct consumer *k)
{
    struct cli *c = k->c;
    int code = CLI_OK;
    bool ends = c->opt.block_ms != CLI_UNSET;
    uint64_t block_ms = ends ? c->opt.block_ms : CLAIM_BLOCK_MS, moved_ms = now_ms();
    while (code == CLI_OK && queue_stop == 0 && k->received < c->opt.count) {
        uint32_t count;
        uint64_t asked_ms = now_ms();
        buf_clear(&k->receipts);
        k->n = 0;
        code = claim(k, block_ms, patience_until(k, moved_ms), &count);
        k->served = true;
        if (count == 0 && (code != CLI_OK || (ends && now_ms() - moved_ms >= block_ms))) {
            break;
        }
        if (count == 0) {
            nothing_came(asked_ms);
            continue;
        }
        moved_ms = now_ms();
        k->received += count;
        if (code == CLI_OK && k->n > 0 && !c->opt.no_ack) {
            code = acknowledge(k, patience_until(k, moved_ms));
        }
    }
    return code;
}

/* Best effort: a member that is not heard of is taken out by its TTL too. */
static void leave(struct consumer *k)
{
    slice_t reply;
    struct words w = WORDS("QUEUE.LEAVE", k->c->argv[0], "GROUP", k->c->opt.group, "CONSUMER", k->name);
    k->client.stop = NULL;
    resp_call(&k->client, now_ms() + k->c->opt.timeout_ms, w.v, w.n, &reply);
}

int cmd_queue_consume(struct cli *c)
{
    struct consumer k = {.c = c, .batch_limit = CLAIM_COUNT};
    struct queue_signals before;
    if (c->opt.group == NULL || c->opt.group[0] == '\0') {
        fputs("synaxis: queue consume: name the consumer group with --group (synaxis queue tail looks without taking part)\n", c->err);
        return CLI_USAGE;
    }
    unique_name("cli", k.name);
    if (c->opt.consumer != NULL) {
        snprintf(k.name, sizeof k.name, "%s", c->opt.consumer);
    }
    int code = cli_client(c, &k.client);
    k.client.stays = false;
    if (code != CLI_OK) {
        return code;
    }
    struct stat st;
    k.writes_file = c->out == stdout && fstat(STDOUT_FILENO, &st) == 0 && S_ISREG(st.st_mode);
    if (k.writes_file) {
        setvbuf(stdout, NULL, _IONBF, 0); /* A buffer would divide the write of a batch. */
    }
    queue_catch_signals(&before);
    k.client.stop = &queue_stop;
    code = queue_warn_if_new(c, &k.client, c->argv[0], QUEUE_CREATES_TOPIC);
    if (code == CLI_OK) {
        code = consume(&k);
        if (code == CLI_OK && queue_stop == 0 && k.received < c->opt.count) {
            queue_warn_if_unread(c, &k.client, c->argv[0]);
        }
        leave(&k);
    }
    queue_restore_signals(&before);
    if (c->err == stderr && isatty(STDERR_FILENO) && !c->opt.quiet) {
        fprintf(c->err, "%" PRIu64 " messages, %" PRIu64 " acknowledged\n", k.received, k.acked);
    }
    buf_fini(&k.receipts);
    resp_client_fini(&k.client);
    return code;
}
