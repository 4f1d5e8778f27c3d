/* Implements `synaxis queue state`, `scan`, `cancel`, `promote`, `redrive`, `discard`, `limit`, `pause` and `resume`.
 */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/terminal/prompt.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

/* Selects the only consumer group in a reply to QUEUE.GROUPS, unless its name cannot be an argument. */
static int select_only_group(struct cli *c, slice_t reply)
{
    struct reader r = reader_of(reply);
    slice_t name = resp_take_array(&r) == 1 ? resp_field_text(resp_take_value(&r), "group") : SLICE_NONE;
    if (name.len > 0 && name.len < sizeof c->only_group && memchr(name.ptr, '\0', name.len) == NULL) {
        c->opt.group = memcpy(c->only_group, name.ptr, name.len);
    }
    return CLI_OK;
}

static int require_only_group(struct cli *c, slice_t reply)
{
    select_only_group(c, reply);
    if (c->opt.group != NULL) {
        return CLI_OK;
    }
    struct reader r = reader_of(reply);
    uint32_t count = resp_take_array(&r);
    fprintf(c->err, "synaxis: %s: name the consumer group with --group; the topic has%s", c->command->path,
            count > 0 ? "" : " none");
    for (uint32_t i = 0; i < count; i++) {
        fputs(i > 0 ? ", " : " ", c->err);
        output_text(c->err, resp_field_text(resp_take_value(&r), "group"));
    }
    fputc('\n', c->err);
    return CLI_USAGE;
}

int queue_find_group(struct cli *c, const char *topic, bool is_needed)
{
    if (c->opt.group != NULL && c->opt.group[0] == '\0') {
        fprintf(c->err, "synaxis: %s: the name after --group is empty\n", c->command->path);
        return CLI_USAGE;
    }
    const struct words w = WORDS("QUEUE.GROUPS", topic);
    return c->opt.group != NULL ? CLI_OK : cli_request(c, &w, 0, is_needed ? require_only_group : select_only_group);
}

/* Sends the `n_head` arguments in `head`, followed by the message IDs of the command line, and shows the reply. */
static int send_with_ids(struct cli *c, const char *const *head, uint32_t n_head)
{
    struct resp_client client;
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    uint32_t argc = n_head + (uint32_t)c->argc - 1;
    slice_t reply = SLICE_NONE, *argv = xcalloc(argc, sizeof *argv);
    for (uint32_t i = 0; i < argc; i++) {
        argv[i] = slice_str(i < n_head ? head[i] : c->argv[i - n_head + 1]);
    }
    if (strcmp(head[0], "QUEUE.STATE") == 0) { /* It accepts a mistyped consumer group. */
        code = queue_warn_if_new(c, &client, c->argv[0], QUEUE_CREATES_NOTHING);
    }
    code = code == CLI_OK ? cli_ask_on(c, &client, argv, argc, 0, 0, &reply) : code;
    if (code == CLI_OK) {
        cli_show(c, reply);
    }
    free(argv);
    resp_client_fini(&client);
    return code;
}

static int send_with_optional_group(struct cli *c, const char *command)
{
    const char *head[] = {command, c->argv[0], c->opt.group != NULL ? "GROUP" : "ID", c->opt.group, "ID"};
    return send_with_ids(c, head, c->opt.group != NULL ? sizeof head / sizeof *head : 3);
}

int cmd_queue_state(struct cli *c)
{
    int code = queue_find_group(c, c->argv[0], false);
    return code == CLI_OK ? send_with_optional_group(c, "QUEUE.STATE") : code;
}

int cmd_queue_promote(struct cli *c)
{
    return send_with_optional_group(c, "QUEUE.PROMOTE");
}

/* Collects the pages of QUEUE.SCAN, and shows them as one list. */
static int scan_pages(struct cli *c, struct resp_client *client)
{
    enum { CURSOR_BYTES = 48 };
    char cursor[CURSOR_BYTES] = "0";
    uint64_t found = 0, wanted = c->opt.count != CLI_UNSET ? c->opt.count : UINT32_MAX;
    struct buf rows = {0}, list = {0};
    int code = queue_warn_if_new(c, client, c->argv[0], QUEUE_CREATES_NOTHING);
    for (bool more = true; code == CLI_OK && more && found < wanted;) {
        struct words w = WORDS("QUEUE.SCAN", c->argv[0], "CURSOR", cursor, "STATE", c->argv[1], "COUNT");
        words_number(&w, wanted - found < LIMIT_SCAN_RECORDS ? wanted - found : LIMIT_SCAN_RECORDS);
        words_text_option(&w, "GROUP", c->opt.group);
        slice_t reply = SLICE_NONE;
        code = cli_ask(c, client, &w, 0, &reply);
        if (code != CLI_OK) {
            break;
        }
        struct reader page = reader_of(resp_map_bytes(reply, "messages"));
        found += resp_take_array(&page);
        buf_append(&rows, page.p, reader_left(&page));
        slice_t next = resp_field_text(reply, "cursor");
        more = next.len > 1 && next.len < sizeof cursor && !slice_eq(next, slice_str(cursor));
        if (more) {
            snprintf(cursor, sizeof cursor, "%.*s", (int)next.len, (const char *)next.ptr);
        }
    }
    if (code == CLI_OK) {
        resp_array(&list, (uint32_t)found);
        buf_append_slice(&list, buf_slice(&rows));
        cli_show(c, buf_slice(&list));
    }
    buf_fini(&rows);
    buf_fini(&list);
    return code;
}

int cmd_queue_scan(struct cli *c)
{
    slice_t state = slice_str(c->argv[1]);
    int code = queue_find_group(c, c->argv[0],
                                slice_ieq(state, "blocked") || slice_ieq(state, "in_flight") ||
                                    slice_ieq(state, "retrying") || slice_ieq(state, "dead"));
    return code == CLI_OK ? cli_with_client(c, scan_pages) : code;
}

int cmd_queue_cancel(struct cli *c)
{
    const char *head[] = {"QUEUE.CANCEL", c->argv[0], "FORCE"};
    return send_with_ids(c, head, c->opt.force ? 3 : 2);
}

void queue_hint_at_more_letters(struct cli *c, struct resp_client *client, slice_t page)
{
    enum { CURSOR_BYTES = 96 };
    struct reader r = reader_of(page);
    uint32_t shown = resp_take_array(&r);
    slice_t last = SLICE_NONE, next = SLICE_NONE;
    for (uint32_t i = 0; i < shown; i++) {
        last = resp_field_text(resp_take_value(&r), "cursor");
    }
    if (last.len == 0) {
        return;
    }
    char cursor[CURSOR_BYTES];
    snprintf(cursor, sizeof cursor, "%.*s", (int)last.len, (const char *)last.ptr);
    struct words w = WORDS("QUEUE.DLQ", c->argv[0], "GROUP", c->opt.group, "COUNT", "1", "AFTER", cursor);
    if (cli_ask(c, client, &w, 0, &next) == CLI_OK && resp_first_value(next).count > 0) {
        fflush(c->out);
        fprintf(c->err, "synaxis: more dead letters follow these %u: continue with --after %s, or raise --count\n",
                shown, cursor);
    }
}

/* Sends a command for the dead letters that the command line selects. Unless `question` is NULL, it asks first. */
static int send_for_letters(struct cli *c, const char *command, const char *question)
{
    if (c->argc > 1 && c->opt.count != CLI_UNSET) {
        fprintf(c->err, "synaxis: %s: give either message IDs or --count\n", c->command->path);
        return CLI_USAGE;
    }
    if (question != NULL && !prompt_confirm(c, question)) {
        return CLI_USAGE;
    }
    const char *head[] = {command, c->argv[0], "GROUP", c->opt.group, "ID"};
    return c->argc > 1 ? send_with_ids(c, head, sizeof head / sizeof *head) : queue_ask_group(c, command);
}

int cmd_queue_redrive(struct cli *c)
{
    int code = queue_find_group(c, c->argv[0], true);
    return code == CLI_OK ? send_for_letters(c, "QUEUE.REDRIVE", NULL) : code;
}

int queue_confirm_for_group(struct cli *c, const char *action)
{
    char question[512];
    int code = queue_find_group(c, c->argv[0], true);
    if (code != CLI_OK) {
        return code;
    }
    snprintf(question, sizeof question, "%s '%.200s' in '%.200s'?", action, c->opt.group, c->argv[0]);
    return prompt_confirm(c, question) ? CLI_OK : CLI_USAGE;
}

int cmd_queue_discard(struct cli *c)
{
    enum { QUESTION_BYTES = 512 };
    char question[QUESTION_BYTES];
    int code = queue_find_group(c, c->argv[0], true);
    if (code != CLI_OK) {
        return code;
    }
    snprintf(question, sizeof question, "Delete %s dead letters of '%.200s' in '%.200s'?",
             c->argc > 1 || c->opt.count != CLI_UNSET ? "the selected" : "all", c->opt.group, c->argv[0]);
    return send_for_letters(c, "QUEUE.DISCARD", question);
}

static int send_limits(struct cli *c, struct resp_client *client)
{
    const struct cli_options *o = &c->opt;
    struct words w = WORDS("QUEUE.LIMIT", c->argv[0], "GROUP", o->group);
    slice_t reply = SLICE_NONE;
    if (o->concurrency_limit != CLI_UNSET) {
        words_add(&w, "CONCURRENCY");
        words_number(&w, o->concurrency_limit);
    }
    if (o->rate_limit != CLI_UNSET) {
        words_add(&w, "RATE");
        words_number(&w, o->rate_limit);
        words_number(&w, o->per_ms);
        words_option(&w, "BURST", o->burst);
    }
    if (o->split) {
        words_add(&w, "SPLIT");
    }
    int code = queue_warn_if_new(c, client, c->argv[0], QUEUE_CREATES_TOPIC);
    code = code == CLI_OK ? cli_ask(c, client, &w, 0, &reply) : code;
    return code == CLI_OK ? cli_show(c, reply) : code;
}

int cmd_queue_limit(struct cli *c)
{
    const struct cli_options *o = &c->opt;
    if (o->rate_limit == CLI_UNSET && (o->concurrency_limit == CLI_UNSET || o->per_ms > 0 || o->burst > 0)) {
        fputs("synaxis: queue limit: give --concurrency or --rate; --per and --burst need --rate\n", c->err);
        return CLI_USAGE;
    }
    if (o->rate_limit != CLI_UNSET && o->rate_limit > 0 && o->per_ms == 0) {
        fputs("synaxis: queue limit: --rate needs --per, such as --per 1s\n", c->err);
        return CLI_USAGE;
    }
    int code = queue_find_group(c, c->argv[0], true);
    return code == CLI_OK ? cli_with_client(c, send_limits) : code;
}

int cmd_queue_pause(struct cli *c)
{
    return queue_ask_group(c, "QUEUE.PAUSE");
}

int cmd_queue_resume(struct cli *c)
{
    return queue_ask_group(c, "QUEUE.RESUME");
}
