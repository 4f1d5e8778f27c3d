/* Implements `synaxis cache keys` with SCAN. Keys are printed as they arrive, so memory stays bounded. If the scan
 * fails, a JSON array is left open, so that no program mistakes it for the whole list. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/terminal/match_option.h"
#include "communication/resp.h"
#include "communication/resp_values.h"

enum { SCAN_COUNT = 1000 };

struct scan {
    char cursor[48];
    uint64_t printed;
};

static void print_key(struct cli *c, struct scan *scan, slice_t element)
{
    slice_t key = resp_first_value(element).str;
    if (!match_keeps_listed(&c->opt.match, key)) {
        return;
    }
    if (c->opt.json) {
        struct buf json = {0};
        buf_append_str(&json, scan->printed == 0 ? "[" : ",");
        resp_to_json(&json, element, NULL);
        fwrite(json.ptr, 1, json.len, c->out);
        buf_fini(&json);
    } else {
        output_text(c->out, key);
        fputc('\n', c->out);
    }
    scan->printed++;
}

/* Prints the page at scan->cursor, and advances the cursor. */
static int print_page(struct cli *c, struct resp_client *client, struct scan *scan)
{
    struct resp_value pair, cursor, keys;
    slice_t reply;
    struct words w = WORDS("SCAN", scan->cursor, "COUNT");
    words_number(&w, SCAN_COUNT);
    words_text_option(&w, "MATCH", match_server_pattern(&c->opt.match));
    words_text_option(&w, "TYPE", c->opt.type);
    int code = cli_ask(c, client, &w, 0, &reply);
    if (code != CLI_OK) {
        return code;
    }
    struct reader r = reader_of(reply);
    if (!resp_next(&r, &pair) || pair.type != RT_ARRAY || !resp_next(&r, &cursor) || cursor.type != RT_BULK ||
        cursor.str.len >= sizeof scan->cursor || !resp_next(&r, &keys) || keys.type != RT_ARRAY) {
        return cli_refused(c, reply);
    }
    snprintf(scan->cursor, sizeof scan->cursor, "%.*s", (int)cursor.str.len, (const char *)cursor.str.ptr);
    for (uint32_t i = 0; i < keys.count && scan->printed < c->opt.count; i++) {
        print_key(c, scan, resp_take_value(&r));
    }
    return CLI_OK;
}

/* SCAN returns no keys for a misspelled type, which would look like an empty database. */
static bool is_type(const char *type)
{
    static const char *const TYPES[] = {"string", "list", "set", "zset", "hash", "stream"};
    for (size_t i = 0; i < sizeof TYPES / sizeof *TYPES; i++) {
        if (slice_ieq(slice_str(type), TYPES[i])) {
            return true;
        }
    }
    return false;
}

int cmd_cache_keys(struct cli *c)
{
    struct scan scan = {.cursor = "0"};
    struct resp_client client;
    if (c->argc > 0 && c->opt.match.n > 0) {
        fputs("synaxis: cache keys: give the pattern either as an operand or with --match\n", c->err);
        return CLI_USAGE;
    }
    if (c->argc > 0) {
        c->opt.match.v[c->opt.match.n++] = c->argv[0];
    }
    if (c->opt.type != NULL && !is_type(c->opt.type)) {
        fprintf(c->err, "synaxis: --type %s: it takes string, list, set, zset, hash or stream\n", c->opt.type);
        return CLI_USAGE;
    }
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    do {
        code = print_page(c, &client, &scan);
    } while (code == CLI_OK && strcmp(scan.cursor, "0") != 0 && scan.printed < c->opt.count);
    if (code == CLI_OK && c->opt.json) {
        fputs(scan.printed == 0 ? "[]\n" : "]\n", c->out);
    } else if (code != CLI_OK && scan.printed > 0) {
        fputs("  The list of keys is incomplete.\n", c->err);
    }
    resp_client_fini(&client);
    return code;
}
