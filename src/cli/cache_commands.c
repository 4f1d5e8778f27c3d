/* synaxis cache get, set, del, state, stats, invalidate: one question each.
 *
 * Values are bytes: what cache get writes to a file or a pipe is the value and nothing else, a terminal sees control characters escaped. A question is
 * asked again on the next node when its answer is lost, as resp_call does; SET and DEL are not, because a repeat could undo a later write. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/connection/quorum.h"
#include "communication/resp_fields.h"
#include "utils/limits.h"

#include <unistd.h>

static void show_value(struct cli *c, slice_t value)
{
    if (isatty(fileno(c->out))) {
        output_text(c->out, value);
        fputc('\n', c->out);
    } else {
        fwrite(value.ptr, 1, value.len, c->out);
    }
}

/* Time for a value to come or go beyond that of any answer: at a megabyte a second. */
static uint64_t transfer_ms(uint64_t bytes)
{
    return bytes > LIMIT_VALUE_BYTES ? bytes >> 10 : 0;
}

/* CACHE.GET says more of a value, but has no room for a long one, which GET alone returns. */
static int ask_get(struct cli *c, struct resp_client *client, slice_t *reply)
{
    struct resp_value v;
    struct words w = WORDS("CACHE.GET", c->argv[0]);
    enum call_status status = resp_call(client, now_ms() + c->opt.timeout_ms, w.v, w.n, reply);
    if (status != CALL_OK) {
        return cli_no_answer(c, client, status, c->opt.timeout_ms);
    }
    if (c->opt.json || !slice_eq(resp_error_word(*reply), SLICE_LIT("LIMIT"))) {
        return resp_error_word(*reply).len > 0 ? cli_refused(c, *reply) : CLI_OK;
    }
    w = WORDS("STRLEN", c->argv[0]);
    int code = cli_ask(c, client, &w, 0, reply);
    struct reader r = reader_of(*reply);
    if (code != CLI_OK || !resp_next(&r, &v)) {
        return code;
    }
    w = WORDS("GET", c->argv[0]);
    return cli_ask(c, client, &w, transfer_ms((uint64_t)v.num), reply);
}

/* Honest nodes answer differently while the key is being written, so a round without agreement is repeated. The result
 * has the form of CACHE.GET's reply, without the fields that are one node's own. */
static int ask_get_verified(struct cli *c, const struct resp_client *client, struct buf *result)
{
    enum { PAUSE_US = 20 * 1000 };
    struct quorum *q;
    slice_t reply;
    int code = quorum_open(c, client, &q);
    if (code != CLI_OK) {
        return code;
    }
    struct words w = WORDS("GET", c->argv[0]);
    uint64_t deadline_ms = now_ms() + c->opt.timeout_ms;
    bool agreed;
    while (!(agreed = quorum_agree(q, &w, deadline_ms, &reply)) && now_ms() < deadline_ms && !quorum_is_refused(q)) {
        usleep(PAUSE_US);
    }
    code = !agreed ? quorum_failed(c, q) : resp_error_word(reply).len > 0 ? cli_refused(c, reply) : CLI_OK;
    if (code == CLI_OK && reply.ptr[0] == '$') {
        resp_map(result, 2);
        resp_field_str(result, "key", c->argv[0]);
        resp_bulk_str(result, "value");
    }
    buf_append_slice(result, code == CLI_OK ? reply : SLICE_NONE);
    quorum_close(q);
    return code;
}

int cmd_cache_get(struct cli *c)
{
    struct resp_client client;
    struct resp_value v = {0};
    slice_t reply;
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    struct buf verified = {0};
    if (c->opt.verify) {
        code = ask_get_verified(c, &client, &verified);
        reply = buf_slice(&verified);
    } else {
        code = ask_get(c, &client, &reply);
    }
    if (code == CLI_OK) {
        struct reader r = reader_of(reply);
        bool there = (reply.ptr[0] == '$' ? resp_next(&r, &v) : resp_map_get(reply, "value", &v)) && v.type == RT_BULK;
        if (c->opt.json) {
            output_json(c->out, reply);
        } else if (there) {
            show_value(c, v.str);
        } else {
            fprintf(c->err, "synaxis: cache get: there is no key '%s'\n", c->argv[0]);
        }
        code = there ? CLI_OK : CLI_NO_KEY;
    }
    buf_fini(&verified);
    resp_client_fini(&client);
    return code;
}

/* All of standard input. False, with a line: it is too long for a value. */
static bool read_value(struct cli *c, struct buf *value)
{
    size_t got;
    do {
        got = fread(buf_reserve(value, 64 << 10), 1, 64 << 10, stdin);
        value->len += got;
    } while (got > 0 && value->len <= LIMIT_LARGE_BYTES);
    if (value->len > LIMIT_LARGE_BYTES) {
        fprintf(c->err, "synaxis: cache set: a value has at most %d bytes\n", LIMIT_LARGE_BYTES);
    }
    return value->len <= LIMIT_LARGE_BYTES;
}

static int show_set(struct cli *c, slice_t reply)
{
    bool done = reply.len > 0 && reply.ptr[0] == '+';
    if (c->opt.json) {
        fprintf(c->out, "{\"set\":%s}\n", done ? "true" : "false");
    } else if (done) {
        fputs("OK\n", c->out);
    }
    if (!done) {
        fprintf(c->err, "synaxis: cache set: not set: %s\n", c->opt.nx ? "the key exists already (--nx)" : "there is no such key (--xx)");
    }
    return done ? CLI_OK : CLI_FAILED;
}

static int set_value(struct cli *c, slice_t value)
{
    struct words w = WORDS("SET", c->argv[0]);
    w.v[w.n++] = value;
    if (c->opt.ttl_given) {
        words_add(&w, "PX");
        words_number(&w, c->opt.ttl_ms);
    }
    if (c->opt.nx || c->opt.xx) {
        words_add(&w, c->opt.nx ? "NX" : "XX");
    }
    return cli_request(c, &w, transfer_ms(value.len), show_set);
}

int cmd_cache_set(struct cli *c)
{
    struct buf value = {0};
    int code = CLI_USAGE;
    if (c->opt.nx && c->opt.xx) {
        fprintf(c->err, "synaxis: cache set: --nx and --xx exclude each other\n");
    } else if (strcmp(c->argv[1], "-") != 0) {
        code = set_value(c, slice_str(c->argv[1]));
    } else if (read_value(c, &value)) {
        code = set_value(c, buf_slice(&value));
    }
    buf_fini(&value);
    return code;
}

int cmd_cache_del(struct cli *c)
{
    return cli_send_operands(c, "DEL");
}

static int show_state(struct cli *c, slice_t reply)
{
    cli_show(c, reply);
    if (slice_eq(resp_field_text(reply, "directory"), SLICE_LIT("unknown"))) {
        fputs("synaxis: cache state: the key's home did not answer, so its existence, version, owner and sharers are unknown\n", c->err);
    }
    return CLI_OK;
}

int cmd_cache_state(struct cli *c)
{
    struct words w = WORDS("CACHE.STATE", c->argv[0]);
    return cli_request(c, &w, 0, show_state);
}

int cmd_cache_invalidate(struct cli *c)
{
    return cli_send_operands(c, "CACHE.INVALIDATE");
}

/* A map of numbers as a table of two columns. */
static int show_stats(struct cli *c, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value map = {0}, name, value;
    struct table t;
    table_init(&t, 2);
    table_cell(&t, "COUNT");
    table_cell(&t, "VALUE");
    bool ok = resp_next(&r, &map);
    uint32_t n = ok && map.type == RT_MAP ? map.count : map.count / 2; /* RESP2 has flat arrays */
    for (uint32_t i = 0; i < n && resp_next(&r, &name) && resp_next(&r, &value); i++) {
        table_cell_text(&t, name.str);
        value.type == RT_INT ? table_cell(&t, "%lld", (long long)value.num) : table_cell_text(&t, value.str);
    }
    table_print(c, &t);
    table_fini(&t);
    return CLI_OK;
}

int cmd_cache_stats(struct cli *c)
{
    struct words w = WORDS("CACHE.STATS");
    return cli_request(c, &w, 0, c->opt.json ? cli_show : show_stats);
}
