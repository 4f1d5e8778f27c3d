/* synaxis lock acquire, release, renew, force, check, info, list, graph: one question each.
 *
 * Not here: lock run (lock_run.c). Whatever changes something carries IDEM, so that trying again on the next node does it once. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/locks/lock_verify.h"
#include "cli/terminal/match_option.h"
#include "communication/resp.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "utils/text/text.h"

#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

const char *lock_mode_word(struct cli *c)
{
    if (c->opt.permits != 0 && c->opt.verify) {
        fputs("synaxis: --verify cannot confirm the limit of --permits: leave one of them out\n", c->err);
        return NULL;
    }
    if (c->opt.mode == NULL) {
        return c->opt.permits != 0 ? "SHARED" : "EXCLUSIVE";
    }
    if (c->opt.permits != 0 && strcasecmp(c->opt.mode, "shared") != 0) {
        fprintf(c->err, "synaxis: --mode %s: a lock with --permits is shared\n", c->opt.mode);
        return NULL;
    }
    if (strcasecmp(c->opt.mode, "exclusive") == 0) {
        return "EXCLUSIVE";
    }
    if (strcasecmp(c->opt.mode, "shared") == 0) {
        return "SHARED";
    }
    fprintf(c->err, "synaxis: --mode %s: it takes exclusive or shared\n", c->opt.mode);
    return NULL;
}

const char *lock_key(const struct cli *c)
{
    return c->opt.lock_key != NULL ? c->opt.lock_key : getenv("SYNAXIS_LOCK_KEY");
}

void words_lock_acquire(struct words *w, const struct cli *c, const char *mode, const char *owner, uint64_t wait_ms)
{
    *w = WORDS("LOCK.ACQUIRE", c->argv[0], mode, "OWNER", owner);
    if (c->opt.once) {
        words_add(w, "ONCE");
    }
    words_option(w, "PERMITS", c->opt.permits);
    words_add(w, "TTL");
    words_number(w, c->opt.ttl_ms);
    words_option(w, "WAIT", wait_ms);
    words_text_option(w, "META", c->opt.meta);
    words_lock_key(w, lock_key(c));
    words_idem(w);
}

/* Prints the fields of a grant from what f+1 nodes confirmed. The token serves as the lock_id. */
static void show_claim(struct cli *c, const struct lock_claim *claim, uint64_t began_ms)
{
    struct buf b = {0};
    uint64_t now = now_ms();
    resp_map(&b, 7);
    resp_bulk_str(&b, "lock_id");
    resp_bulk_u64(&b, claim->token);
    resp_field_str(&b, "resource", claim->resource);
    resp_field_str(&b, "mode", claim->mode);
    resp_field_str(&b, "owner", claim->owner);
    resp_field_u64(&b, "token", claim->token);
    resp_field_u64(&b, "ttl_ms", claim->until_ms > now ? claim->until_ms - now : 0);
    resp_field_u64(&b, "waited_ms", now - began_ms);
    cli_show(c, buf_slice(&b));
    buf_fini(&b);
}

static int acquire_and_verify(struct cli *c, const char *mode, const char *owner)
{
    struct resp_client client;
    struct lock_claim claim;
    struct words w = {.n = 0};
    struct buf refusal = {0};
    uint64_t began_ms = now_ms();
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    code = lock_claim_open(c, &client, mode, owner, &claim);
    if (code == CLI_OK) {
        words_lock_acquire(&w, c, mode, owner, c->opt.wait_ms);
        code = lock_acquire_verified(c, &client, &w, c->opt.wait_ms, &claim, &refusal);
    }
    if (refusal.len > 0) {
        code = cli_refused(c, buf_slice(&refusal));
    } else if (code == CLI_OK) {
        show_claim(c, &claim, began_ms);
    }
    buf_fini(&refusal);
    quorum_close(claim.quorum);
    resp_client_fini(&client);
    return code;
}

int cmd_lock_acquire(struct cli *c)
{
    struct words w = {.n = 0};
    char own_name[UNIQUE_NAME_BYTES];
    const char *mode = lock_mode_word(c);
    if (mode == NULL) {
        return CLI_USAGE;
    }
    unique_name("cli", own_name);
    const char *owner = c->opt.owner != NULL ? c->opt.owner : own_name;
    if (c->opt.verify) {
        return acquire_and_verify(c, mode, owner);
    }
    words_lock_acquire(&w, c, mode, owner, c->opt.wait_ms);
    return cli_request(c, &w, c->opt.wait_ms, cli_show);
}

int cmd_lock_release(struct cli *c)
{
    struct words w = WORDS("LOCK.RELEASE", c->argv[0], c->argv[1]);
    words_lock_key(&w, lock_key(c));
    words_idem(&w);
    return cli_request(c, &w, 0, cli_show);
}

int cmd_lock_renew(struct cli *c)
{
    struct words w = WORDS("LOCK.RENEW", c->argv[0], c->argv[1]);
    if (c->opt.ttl_given) {
        words_lock_renew(&w, c->argv[0], c->argv[1], c->opt.ttl_ms);
    }
    words_lock_key(&w, lock_key(c));
    words_idem(&w);
    return cli_request(c, &w, 0, cli_show);
}

int cmd_lock_force(struct cli *c)
{
    if (c->opt.reason == NULL || c->opt.reason[0] == '\0') {
        fprintf(c->err, "synaxis: lock force: takes a lock away from its holder; say why with --reason (it is kept in the log)\n");
        return CLI_USAGE;
    }
    struct words w = WORDS("LOCK.FORCE", c->argv[0], "REASON", c->opt.reason);
    words_idem(&w);
    return cli_request(c, &w, 0, cli_show);
}

/* 0: the token is the newest; 1: a newer one was granted, and is printed. */
static int show_check(struct cli *c, slice_t reply)
{
    struct resp_value v = resp_first_value(reply);
    bool newest = v.type == RT_INT && v.num == 1;
    if (c->opt.json) {
        output_json(c->out, reply);
    } else {
        fputs(newest ? "newest\n" : "stale: this is not the newest token of the lock\n", c->out);
    }
    return newest ? CLI_OK : CLI_FAILED;
}

int cmd_lock_check(struct cli *c)
{
    struct words w = WORDS("LOCK.CHECK", c->argv[0], c->argv[1]);
    return cli_request(c, &w, 0, show_check);
}

int cmd_lock_info(struct cli *c)
{
    return cli_send_operands(c, "LOCK.INFO");
}

/* Appends the elements of the array that follows at r. */
static uint32_t append_elements(struct buf *rows, struct reader *r)
{
    struct resp_value v;
    if (!resp_next(r, &v) || v.type != RT_ARRAY) {
        return 0;
    }
    buf_append(rows, r->p, reader_left(r));
    return v.count;
}

/* The pages of one group's list, from cursor 0 until it comes back as 0. */
static int list_group(struct cli *c, struct resp_client *client, uint32_t group, struct buf *rows, uint32_t *count)
{
    uint64_t cursor = 0;
    do {
        struct resp_value v;
        slice_t reply;
        struct words w = WORDS("LOCK.LIST", "GROUP");
        words_number(&w, group);
        words_add(&w, "CURSOR");
        words_number(&w, cursor);
        words_text_option(&w, "MATCH", match_server_pattern(&c->opt.match));
        int code = cli_ask(c, client, &w, 0, &reply);
        if (code != CLI_OK) {
            return code;
        }
        struct reader r = reader_of(reply);
        if (!resp_next(&r, &v) || v.type != RT_ARRAY || v.count != 2 || !resp_next(&r, &v)) {
            return cli_refused(c, reply);
        }
        char text[32] = {0};
        memcpy(text, v.str.ptr, v.str.len < sizeof text - 1 ? v.str.len : 0);
        cursor = v.type == RT_INT ? (uint64_t)v.num : strtoull(text, NULL, 10);
        for (uint32_t left = resp_take_array(&r); left > 0 && r.ok; left--) {
            slice_t row = resp_take_value(&r);
            if (match_keeps_listed(&c->opt.match, resp_map_get(row, "resource", &v) ? v.str : SLICE_NONE)) {
                buf_append_slice(rows, row);
                ++*count;
            }
        }
    } while (cursor != 0);
    return CLI_OK;
}

/* Rows gathered over all groups, shown as one array. */
static void show_rows(struct cli *c, const struct buf *rows, uint32_t count)
{
    struct buf all;
    buf_init(&all);
    resp_array(&all, count);
    buf_append(&all, rows->ptr, rows->len);
    cli_show(c, buf_slice(&all));
    buf_fini(&all);
}

static int count_groups(struct cli *c, struct resp_client *client, uint32_t *groups)
{
    slice_t reply;
    struct words w = WORDS("CLUSTER.GROUPS");
    int code = cli_ask(c, client, &w, 0, &reply);
    struct reader r = reader_of(code == CLI_OK ? reply : SLICE_NONE);
    *groups = resp_take_array(&r);
    return code;
}

static int graph_group(struct cli *c, struct resp_client *client, uint32_t group, struct buf *rows, uint32_t *count)
{
    slice_t reply;
    struct words w = WORDS("LOCK.WAITGRAPH", "GROUP");
    words_number(&w, group);
    int code = cli_ask(c, client, &w, 0, &reply);
    struct reader r = reader_of(reply);
    *count += code == CLI_OK ? append_elements(rows, &r) : 0;
    return code;
}

/* Runs one of the two above on each group; what is held or waited for may be in any of them. */
static int over_groups(struct cli *c, int (*each)(struct cli *, struct resp_client *, uint32_t, struct buf *, uint32_t *),
                       void (*show)(struct cli *, const struct buf *rows, uint32_t count))
{
    struct resp_client client;
    struct buf rows = {0};
    uint32_t groups = 0, count = 0;
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    code = count_groups(c, &client, &groups);
    for (uint32_t g = 0; g < groups && code == CLI_OK; g++) {
        code = each(c, &client, g, &rows, &count);
    }
    resp_client_fini(&client);
    if (code == CLI_OK) {
        show(c, &rows, count);
    }
    buf_fini(&rows);
    return code;
}

int cmd_lock_list(struct cli *c)
{
    return over_groups(c, list_group, show_rows);
}

static void put_dot_name(FILE *f, slice_t name)
{
    fputc('"', f);
    for (size_t i = 0, n; i < name.len; i += n > 0 ? n : 1) {
        uint32_t code = 0;
        n = utf8_at(name, i, &code);
        if (n == 0 || text_is_hidden(code)) {
            fputc('?', f);
            continue;
        }
        fprintf(f, "%s%.*s", code == '"' || code == '\\' ? "\\" : "", (int)n, (const char *)name.ptr + i);
    }
    fputc('"', f);
}

/* Edges of all groups as one Graphviz digraph: waiter -> holder, labelled with what is waited for. */
static void show_dot(struct cli *c, const struct buf *rows, uint32_t count)
{
    struct reader r = reader_of(buf_slice(rows));
    fputs("digraph waits {\n  rankdir=LR;\n", c->out);
    for (uint32_t i = 0; i < count; i++) {
        struct resp_value waiter, holder, resource;
        slice_t edge = resp_take_value(&r);
        if (resp_map_get(edge, "waiter", &waiter) && resp_map_get(edge, "holder", &holder) &&
            resp_map_get(edge, "resource", &resource)) {
            fputs("  ", c->out);
            put_dot_name(c->out, waiter.str);
            fputs(" -> ", c->out);
            put_dot_name(c->out, holder.str);
            fputs(" [label=", c->out);
            put_dot_name(c->out, resource.str);
            fputs("];\n", c->out);
        }
    }
    fputs("}\n", c->out);
}

static void show_edges(struct cli *c, const struct buf *rows, uint32_t count)
{
    show_rows(c, rows, count);
    if (count == 0 && !c->opt.json) {
        fputs("nobody waits\n", c->err);
    }
}

int cmd_lock_graph(struct cli *c)
{
    return over_groups(c, graph_group, c->opt.dot ? show_dot : show_edges);
}
