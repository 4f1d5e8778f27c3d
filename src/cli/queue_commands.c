/* synaxis queue create, alter, delete, purge, lag, info, peek, seek, dlq, forget: one question each.
 *
 * Not here: groups (queue_groups.c), list (queue_list.c), publish (queue_publish.c), consume (queue_consume.c), tail (queue_tail.c). After a lost reply,
 * cli_ask resends only the commands that are safe to repeat. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "cli/terminal/prompt.h"
#include "communication/resp_fields.h"
#include "utils/settings/units.h"

#include <strings.h>
#include <time.h>

static void setting(struct words *w, const char *name, uint64_t value)
{
    if (value != CLI_UNSET) {
        words_add(w, name);
        words_number(w, value);
    }
}

/* The settings that were given; the server has the others' defaults (create) or leaves them (alter). */
static int with_settings(struct cli *c, const char *command)
{
    const struct cli_options *o = &c->opt;
    if (o->ordered != NULL && strcasecmp(o->ordered, "key") != 0 && strcasecmp(o->ordered, "none") != 0) {
        fprintf(c->err, "synaxis: --ordered %s: it takes key or none\n", o->ordered);
        return CLI_USAGE;
    }
    struct words w = WORDS(command, c->argv[0]);
    setting(&w, "PARTITIONS", o->partitions);
    setting(&w, "REPLICAS", o->replicas);
    setting(&w, "MAXDELIVER", o->max_deliver);
    setting(&w, "VISIBILITY", o->visibility_ms);
    setting(&w, "RETENTION", o->retention);
    setting(&w, "MAXAGE", o->max_age_ms);
    setting(&w, "BACKOFF", o->backoff_ms);
    setting(&w, "BACKOFFMAX", o->backoff_max_ms);
    words_text_option(&w, "ORDERED", o->ordered);
    if (o->spread) {
        words_add(&w, "SPREAD");
    }
    if (o->colocate) {
        words_add(&w, "COLOCATE");
    }
    if (w.n == 2 && strcmp(command, "QUEUE.ALTER") == 0) {
        fprintf(c->err, "synaxis: queue alter: name a setting to change; see synaxis queue alter --help\n");
        return CLI_USAGE;
    }
    return cli_request(c, &w, 0, cli_show);
}

int cmd_queue_create(struct cli *c)
{
    return with_settings(c, "QUEUE.CREATE");
}

int cmd_queue_alter(struct cli *c)
{
    return with_settings(c, "QUEUE.ALTER");
}

int cmd_queue_delete(struct cli *c)
{
    char question[400];
    snprintf(question, sizeof question, "Delete '%.200s', with all its messages and consumer groups?", c->argv[0]);
    return prompt_confirm(c, question) ? cli_send_operands(c, "QUEUE.DELETE") : CLI_USAGE;
}

int cmd_queue_purge(struct cli *c)
{
    struct resp_client client;
    struct resp_value messages = {0};
    slice_t info;
    char question[400];
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    struct words w = WORDS("QUEUE.INFO", c->argv[0]);
    code = cli_ask(c, &client, &w, 0, &info);
    if (code == CLI_OK && !resp_map_get(info, "messages", &messages)) {
        code = cli_refused(c, info);
    }
    bool stream = code == CLI_OK && slice_eq(resp_field_text(info, "kind"), SLICE_LIT("stream"));
    resp_client_fini(&client);
    if (code != CLI_OK) {
        return code;
    }
    snprintf(question, sizeof question, "Delete all %lld messages of '%.200s'%s?", (long long)messages.num, c->argv[0],
             stream ? "" : ", including those in flight and dead letters");
    if (!prompt_confirm(c, question)) {
        return CLI_USAGE;
    }
    w.v[0] = slice_str(stream ? "XTRIM" : "QUEUE.PURGE");
    if (stream) {
        words_add(&w, "MAXLEN");
        words_add(&w, "0");
    }
    return cli_request(c, &w, 0, cli_show);
}

int cmd_queue_info(struct cli *c)
{
    return cli_send_operands(c, "QUEUE.INFO");
}

int cmd_queue_peek(struct cli *c)
{
    struct words w = WORDS("QUEUE.PEEK", c->argv[0], c->argv[1], c->argv[2]);
    setting(&w, "COUNT", c->opt.count);
    return cli_request(c, &w, 0, cli_show);
}

/* command topic GROUP group, and one word more unless it is NULL */
static int of_group(struct cli *c, const char *command, const char *more, enum queue_use use)
{
    struct resp_client client;
    slice_t reply;
    int code = queue_find_group(c, c->argv[0], true);
    code = code == CLI_OK ? cli_client(c, &client) : code;
    if (code != CLI_OK) {
        return code;
    }
    struct words w = WORDS(command, c->argv[0], "GROUP", c->opt.group);
    if (more != NULL) {
        words_add(&w, more);
    }
    setting(&w, "COUNT", c->opt.count);
    words_option(&w, "FOR", c->opt.for_ms);
    if (c->opt.after != NULL) {
        words_add(&w, "AFTER");
        words_add(&w, c->opt.after);
    }
    code = queue_warn_if_new(c, &client, c->argv[0], use);
    code = code == CLI_OK ? cli_ask(c, &client, &w, 0, &reply) : code;
    if (code == CLI_OK) {
        cli_show(c, reply);
    }
    if (code == CLI_OK && strcmp(command, "QUEUE.DLQ") == 0) {
        queue_hint_at_more_letters(c, &client, reply);
    }
    resp_client_fini(&client);
    return code;
}

int cmd_queue_groups(struct cli *c)
{
    return cli_send_operands(c, "QUEUE.GROUPS");
}

int cmd_queue_lag(struct cli *c)
{
    return of_group(c, "QUEUE.LAG", NULL, QUEUE_CREATES_NOTHING);
}

int cmd_queue_seek(struct cli *c)
{
    enum { DAY_S = 24 * 60 * 60, YEAR_S = 365 * DAY_S };
    uint64_t number, now_s = (uint64_t)time(NULL);
    if (units_number(slice_str(c->argv[1]), &number) && number < now_s + DAY_S && number + YEAR_S > now_s) {
        fprintf(c->err, "synaxis: %s looks like a time in seconds, and as an offset it would skip every message: nothing was done, use %s000\n", c->argv[1], c->argv[1]);
        return CLI_USAGE;
    }
    int code = strcasecmp(c->argv[1], "BEGIN") == 0 ? CLI_OK : queue_confirm_for_group(c, "Skip any waiting messages before that position for");
    return code == CLI_OK ? of_group(c, "QUEUE.SEEK", c->argv[1], QUEUE_CREATES_GROUP) : code;
}

int cmd_queue_dlq(struct cli *c)
{
    return of_group(c, "QUEUE.DLQ", NULL, QUEUE_CREATES_NOTHING);
}

int queue_ask_group(struct cli *c, const char *command)
{
    return of_group(c, command, NULL, QUEUE_CREATES_NOTHING);
}

int cmd_queue_forget(struct cli *c)
{
    int code = queue_confirm_for_group(c, "Delete the position, the waiting messages and the dead letters of");
    return code == CLI_OK ? of_group(c, "QUEUE.FORGET", NULL, QUEUE_CREATES_NOTHING) : code;
}
