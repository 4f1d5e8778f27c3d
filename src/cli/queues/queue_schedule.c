/* Implements `synaxis queue schedule`, `schedules` and `unschedule`. The calendar and the stored form are in
 * share/schedule.lua (docs/internals/schedules.md). Nothing here reads this machine's wall clock. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/queue_output.h"
#include "client/scheduler.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "utils/hash.h"

#include <poll.h>
#include <time.h>

enum { LATE_MS = 60000 };

struct schedule_command {
    struct cli *c;
    struct resp_client client;
    struct scheduler scheduler;
    bool announced; /* The time of the first message has been printed. */
    bool failing;   /* A temporary error has been reported, and no tick has succeeded since. */
};

/* Returns the exit code for the scheduler's latest call, after explaining a failure. */
static int check_reply(struct schedule_command *s)
{
    if (s->scheduler.status != CALL_OK) {
        return cli_no_answer(s->c, &s->client, s->scheduler.status, s->c->opt.timeout_ms);
    }
    return resp_is_error(s->scheduler.reply) ? cli_refused(s->c, s->scheduler.reply) : CLI_OK;
}

const char *queue_time_text(int64_t unix_ms, char out[TIME_TEXT_BYTES])
{
    struct tm utc;
    bool known = unix_ms > 0 && gmtime_r(&(time_t){unix_ms / 1000}, &utc) != NULL;
    return known && strftime(out, TIME_TEXT_BYTES, "%Y-%m-%dT%H:%M:%SZ", &utc) > 0 ? out : "-";
}

static int with_scheduler(struct cli *c, int (*run)(struct schedule_command *s))
{
    struct schedule_command s = {.c = c, .scheduler = {.client = &s.client, .timeout_ms = c->opt.timeout_ms}};
    int code = cli_client(c, &s.client);
    if (code == CLI_OK) {
        scheduler_select(&s.scheduler, slice_str(c->argc > 0 ? c->argv[0] : ""));
        code = run(&s);
        resp_client_fini(&s.client);
    }
    scheduler_fini(&s.scheduler);
    return code;
}

/* --- Running a schedule */

static bool check_zone(struct cli *c, const char *name)
{
    if (time_zone_exists(name)) {
        return true;
    }
    fputs("synaxis: queue schedule: unknown time zone '", c->err);
    output_text(c->err, slice_str(name));
    fprintf(c->err, "'\n  %s\n",
            time_zone_exists("Europe/Berlin")
                ? "Use a name such as Europe/Berlin, America/New_York or UTC."
                : "This machine has no time zone data. Install tzdata, or set TZDIR to a copy of it.");
    return false;
}

static int define(struct schedule_command *s)
{
    const struct cli_options *o = &s->c->opt;
    struct words w;
    slice_t argv[WORDS_MAX + 2 * CLI_LIST_MAX];
    const char *payload = s->c->argv[s->c->argc - 1]; /* It defaults to the name. */
    const struct synaxis_schedule_options definition = {.cron = o->cron,
                                                        .tz = o->tz,
                                                        .every_ms = o->every_ms,
                                                        .payload = payload,
                                                        .len = strlen(payload),
                                                        .priority = (uint32_t)o->priority,
                                                        .skip_overlap = o->skip_overlap};
    scheduler_words_define(&w, &s->scheduler, s->c->argv[1], &definition);
    uint32_t argc = w.n;
    memcpy(argv, w.v, argc * sizeof *argv);
    for (uint32_t i = 0; i < o->headers.n; i++) {
        const char *header = o->headers.v[i];
        size_t len = strcspn(header, "=");
        if (len == 0 || header[len] == '\0') {
            fputs("synaxis: queue schedule: --header takes NAME=VALUE\n", s->c->err);
            return CLI_USAGE;
        }
        argv[argc++] = slice_of(header, len);
        argv[argc++] = slice_str(header + len + 1);
    }
    if (o->skip_overlap && !scheduler_can_skip(&s->scheduler)) {
        return check_reply(s);
    }
    scheduler_call(&s->scheduler, argv, argc);
    if (scheduler_failed_with(&s->scheduler, "NOTOPIC")) {
        queue_warn_if_new(s->c, &s->client, s->c->argv[0], QUEUE_CREATES_TOPIC);
        scheduler_call_with_topics(&s->scheduler, argv, argc);
    }
    int code = check_reply(s);
    if (code == CLI_OK) {
        scheduler_keep_definition(&s->scheduler, argv, argc);
    }
    return scheduler_failed_with(&s->scheduler, "ERR invalid schedule") ? CLI_USAGE : code;
}

static void show_tick(struct schedule_command *s, slice_t reply)
{
    struct cli *c = s->c;
    char text[TIME_TEXT_BYTES];
    int64_t after_ms = schedule_field_ms(reply, "after_ms");
    slice_t id = resp_field_text(reply, "id");
    if (!s->announced && !c->opt.quiet) {
        fprintf(c->err, "synaxis: queue schedule: running until interrupted; the next message is due at %s\n",
                queue_time_text(schedule_field_ms(reply, "next_ms"), text));
    }
    if (schedule_field_ms(reply, "reset_ms") > 0) {
        fputs("synaxis: queue schedule: the cluster's clock went back; the schedule continues from the present\n",
              c->err);
    }
    if (slice_ieq(resp_field_text(reply, "status"), "skipped") && !c->opt.quiet) {
        fprintf(c->err, "synaxis: queue schedule: skipped %s, because the previous message is unfinished\n",
                queue_time_text(after_ms, text));
    }
    bool ahead = after_ms > schedule_field_ms(reply, "now_ms") + LATE_MS;
    if (ahead && !s->failing) {
        fprintf(c->err,
                "synaxis: queue schedule: the cluster's clock went back, so nothing is published before %s\n"
                "  To start from now, use synaxis queue unschedule and run this command again.\n",
                queue_time_text(after_ms, text));
    }
    s->announced = true;
    s->failing = ahead;
    if (id.len > 0 && c->opt.json) {
        struct buf row = {0};
        resp_map(&row, 2);
        resp_field_bulk(&row, "id", id);
        resp_field_u64(&row, "scheduled_ms", (uint64_t)after_ms);
        output_json(c->out, buf_slice(&row));
        buf_fini(&row);
    } else if (id.len > 0) {
        fprintf(c->out, "%s ", queue_time_text(after_ms, text));
        output_text(c->out, id);
        fputc('\n', c->out);
    }
    fflush(c->out);
}

/* Publishes an occurrence if one is due, and waits until the next call. Returns CLI_STOPPED after a removal. */
static int tick(struct schedule_command *s)
{
    struct cli *c = s->c;
    uint64_t pause_ms = c->opt.interval_ms;
    switch (scheduler_tick(&s->scheduler, c->argv[1], pause_ms, 1)) {
    case SCHEDULE_RUNNING:
        pause_ms = scheduler_pause_ms(&s->scheduler);
        show_tick(s, s->scheduler.reply);
        break;
    case SCHEDULE_UNAVAILABLE:
        if (!s->failing && queue_stop == 0) {
            check_reply(s);
            fputs("  The schedule keeps trying.\n", c->err);
        }
        s->failing = true;
        break;
    case SCHEDULE_REMOVED:
        fputs(c->opt.quiet ? "" : "synaxis: queue schedule: the schedule was removed\n", c->err);
        return CLI_STOPPED;
    case SCHEDULE_UNKNOWN_ZONE:
        return check_zone(c, s->scheduler.zone) ? CLI_OK : CLI_FAILED;
    case SCHEDULE_REFUSED:
        return cli_refused(c, s->scheduler.reply);
    }
    poll(NULL, 0, queue_stop == 0 ? (int)pause_ms : 0);
    return CLI_OK;
}

static int run_schedule(struct schedule_command *s)
{
    struct queue_signals before;
    int code = define(s);
    queue_catch_signals(&before);
    s->client.stop = &queue_stop;
    s->client.stays = false;
    s->client.persistent = true;
    while (code == CLI_OK && queue_stop == 0) {
        code = tick(s);
    }
    queue_restore_signals(&before);
    return code == CLI_STOPPED ? CLI_OK : code;
}

int cmd_queue_schedule(struct cli *c)
{
    if ((c->opt.cron != NULL) == (c->opt.every_ms > 0) || (c->opt.tz != NULL && c->opt.cron == NULL)) {
        fputs("synaxis: queue schedule: give either --every TIME, or --cron RULE with an optional --tz ZONE\n", c->err);
        return CLI_USAGE;
    }
    return c->opt.tz == NULL || check_zone(c, c->opt.tz) ? with_scheduler(c, run_schedule) : CLI_USAGE;
}

/* --- Removing and listing */

static int remove_schedule(struct schedule_command *s)
{
    struct words w;
    slice_t reply;
    scheduler_words(&w, &s->scheduler, "remove", s->c->argv[1]);
    int code = cli_ask(s->c, &s->client, &w, 0, &reply);
    if (code != CLI_OK) {
        return code;
    }
    if (!slice_eq(reply, SLICE_LIT(":1\r\n")) && !s->client.maybe_executed) {
        fprintf(s->c->err, "synaxis: queue unschedule: '%s' has no schedule '%s'; see synaxis queue schedules\n",
                s->c->argv[0], s->c->argv[1]);
        return CLI_FAILED;
    }
    cli_show(s->c, SLICE_LIT("+OK\r\n"));
    return CLI_OK;
}

int cmd_queue_unschedule(struct cli *c)
{
    return with_scheduler(c, remove_schedule);
}

/* Appends the schedules of the selected topic to `rows`, and adds their number to *count. */
static int list_topic(struct schedule_command *s, struct buf *rows, uint32_t *count)
{
    struct words w;
    scheduler_words(&w, &s->scheduler, "list", "");
    scheduler_call(&s->scheduler, w.v, w.n);
    slice_t reply = s->scheduler.reply;
    if (s->c->argc == 0 && scheduler_failed_with(&s->scheduler, "NOPERM this user has no permissions to access")) {
        return CLI_OK;
    }
    int code = check_reply(s);
    if (code != CLI_OK) {
        return code;
    }
    struct reader r = reader_of(reply);
    struct resp_value array;
    if (!resp_next(&r, &array) || array.type != RT_ARRAY) {
        return cli_refused(s->c, reply);
    }
    buf_append(rows, r.p, reader_left(&r));
    *count += array.count;
    return CLI_OK;
}

/* Returns true if `name` is the store of a topic, which is then selected. */
static bool select_store(struct schedule_command *s, slice_t name)
{
    for (size_t len = 1; len + strlen(SCHEDULE_STORE_SUFFIX) <= name.len; len++) {
        slice_t topic = slice_of(name.ptr, len);
        if (memcmp(name.ptr + len, SCHEDULE_STORE_SUFFIX, strlen(SCHEDULE_STORE_SUFFIX)) == 0 &&
            hash_slot(topic) == hash_slot(name)) {
            scheduler_select(&s->scheduler, topic);
            if (slice_eq(buf_slice(&s->scheduler.store), name)) {
                return true;
            }
        }
    }
    return false;
}

static int list_all_topics(struct schedule_command *s, struct buf *rows, uint32_t *count)
{
    const struct words w = WORDS("QUEUE.LIST", "NOSTREAMS");
    struct buf topics = {0};
    struct resp_value array = {0};
    slice_t reply;
    int code = cli_ask(s->c, &s->client, &w, 0, &reply);
    if (code != CLI_OK) {
        return code;
    }
    buf_append_slice(&topics, reply);
    struct reader r = reader_of(buf_slice(&topics));
    code = resp_next(&r, &array) && array.type == RT_ARRAY ? CLI_OK : cli_refused(s->c, reply);
    for (uint32_t i = 0; code == CLI_OK && i < array.count; i++) {
        if (select_store(s, resp_field_text(resp_take_value(&r), "topic"))) {
            code = list_topic(s, rows, count);
        }
    }
    buf_fini(&topics);
    return code;
}

static void print_table(const struct cli *c, slice_t rows, uint32_t count)
{
    static const char *const titles[] = {"TOPIC", "NAME", "RULE", "ZONE", "LAST", "NEXT"};
    struct table table;
    struct reader r = reader_of(rows);
    char text[TIME_TEXT_BYTES];
    table_init(&table, sizeof titles / sizeof *titles);
    for (uint32_t i = 0; i < table.columns; i++) {
        table_cell(&table, "%s", titles[i]);
    }
    for (uint32_t i = 0; i < count; i++) {
        slice_t row = resp_take_value(&r);
        table_cell_text(&table, resp_field_text(row, "topic"));
        table_cell_text(&table, resp_field_text(row, "name"));
        if (schedule_field_ms(row, "every_ms") > 0) {
            table_cell(&table, "every %.15gs", (double)schedule_field_ms(row, "every_ms") / 1000);
        } else {
            table_cell_text(&table, resp_field_text(row, "cron"));
        }
        table_cell_text(&table, resp_field_text(row, "tz"));
        table_cell(&table, "%s", queue_time_text(schedule_field_ms(row, "last_ms"), text));
        table_cell(&table, "%s%s", queue_time_text(schedule_field_ms(row, "next_ms"), text),
                   schedule_field_ms(row, "overdue_ms") > LATE_MS ? " (overdue)" : "");
    }
    table_print(c, &table);
    table_fini(&table);
}

static int list_schedules(struct schedule_command *s)
{
    struct buf rows = {0}, array = {0};
    uint32_t count = 0;
    int code = s->c->argc > 0 ? list_topic(s, &rows, &count) : list_all_topics(s, &rows, &count);
    if (code == CLI_OK && (s->c->opt.json || count == 0)) {
        resp_array(&array, count);
        buf_append_slice(&array, buf_slice(&rows));
        cli_show(s->c, buf_slice(&array));
    } else if (code == CLI_OK) {
        print_table(s->c, buf_slice(&rows), count);
    }
    buf_fini(&rows);
    buf_fini(&array);
    return code;
}

int cmd_queue_schedules(struct cli *c)
{
    return with_scheduler(c, list_schedules);
}
