/* Implements `synaxis queue schedule`, `schedules` and `unschedule`. The calendar and the stored form are in
 * share/schedule.lua (docs/internals/schedules.md). Nothing here reads this machine's wall clock. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/queue_output.h"
#include "cli/queues/time_zone.h"
#include "communication/resp_fields.h"
#include "utils/hash.h"

#include <poll.h>
#include <time.h>

extern const unsigned char schedule_lua[];
extern const size_t schedule_lua_bytes;

enum { RETRY_MS = 200, LATE_MS = 60000, TIME_BYTES = 32 };
#define TIME_MS_MAX INT64_C(99999999999999)
#define STORE_SUFFIX ":schedules"

struct scheduler {
    struct cli *c;
    struct resp_client client;
    slice_t topic;
    struct buf store; /* the name of the topic that stores the schedules */
    char zone[TIME_ZONE_NAME_BYTES];
    struct buf offsets; /* those of `zone`, around zone_ms */
    int64_t zone_ms, next_ms;
    bool failing; /* A temporary error has been reported, and no tick has succeeded since. */
};

static void select_topic(struct scheduler *s, slice_t topic)
{
    s->topic = topic;
    buf_clear(&s->store);
    buf_append_slice(&s->store, topic);
    buf_append_str(&s->store, STORE_SUFFIX);
    if (hash_tag(topic).len > 0) {
        return;
    }
    if (memchr(topic.ptr, '{', topic.len) == NULL && memchr(topic.ptr, '}', topic.len) == NULL) {
        buf_append_str(&s->store, "{");
        buf_append_slice(&s->store, topic);
        buf_append_str(&s->store, "}");
        return;
    }
    /* A name with a stray brace cannot be a tag, so a number brings the store into its slot. */
    size_t len = s->store.len;
    uint16_t slot = hash_slot(topic);
    for (uint32_t number = 0; hash_slot(buf_slice(&s->store)) != slot; number++) {
        s->store.len = len;
        buf_printf(&s->store, "%u", number);
    }
}

static void words_script(struct words *w, const struct scheduler *s, const char *operation, const char *name)
{
    w->n = 0;
    words_add(w, strcmp(operation, "list") == 0 ? "EVAL_RO" : "EVAL");
    words_bytes(w, slice_of(schedule_lua, schedule_lua_bytes));
    words_add(w, "2");
    words_bytes(w, buf_slice(&s->store));
    words_bytes(w, s->topic);
    words_add(w, operation);
    words_add(w, name);
}

static enum call_status call(struct scheduler *s, const slice_t *argv, uint32_t argc, slice_t *reply)
{
    return resp_call(&s->client, now_ms() + s->c->opt.timeout_ms, argv, argc, reply);
}

/* Returns the exit code for the result of a call, after explaining a failure. */
static int check_reply(struct scheduler *s, enum call_status status, slice_t reply)
{
    if (status != CALL_OK) {
        return cli_no_answer(s->c, &s->client, status, s->c->opt.timeout_ms);
    }
    return resp_is_error(reply) ? cli_refused(s->c, reply) : CLI_OK;
}

static bool failed_with(enum call_status status, slice_t reply, const char *text)
{
    return status == CALL_OK && resp_is_error(reply) && reply.len > strlen(text) &&
           memcmp(reply.ptr + 1, text, strlen(text)) == 0;
}

/* Returns a time or duration of the script's reply, or 0 if it has none. */
static int64_t field_ms(slice_t map, const char *name)
{
    struct resp_value v;
    return resp_map_get(map, name, &v) && v.type == RT_INT && v.num > 0 && v.num <= TIME_MS_MAX ? v.num : 0;
}

static const char *format_time(int64_t unix_ms, char out[TIME_BYTES])
{
    struct tm utc;
    bool known = unix_ms > 0 && gmtime_r(&(time_t){unix_ms / 1000}, &utc) != NULL;
    return known && strftime(out, TIME_BYTES, "%Y-%m-%dT%H:%M:%SZ", &utc) > 0 ? out : "-";
}

static int with_scheduler(struct cli *c, int (*run)(struct scheduler *s))
{
    struct scheduler s = {.c = c};
    int code = cli_client(c, &s.client);
    if (code == CLI_OK) {
        select_topic(&s, slice_str(c->argc > 0 ? c->argv[0] : ""));
        code = run(&s);
        resp_client_fini(&s.client);
    }
    buf_fini(&s.store);
    buf_fini(&s.offsets);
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

/* Creates the topic and its store, unless they exist. *reply is an error only if that has failed. */
static enum call_status create_topics(struct scheduler *s, slice_t *reply)
{
    const slice_t topic[] = {SLICE_LIT("QUEUE.CREATE"), s->topic};
    const slice_t store[] = {SLICE_LIT("QUEUE.CREATE"), buf_slice(&s->store), SLICE_LIT("PARTITIONS"), SLICE_LIT("1"),
                             SLICE_LIT("MAXAGE"),       SLICE_LIT("0"),       SLICE_LIT("RETENTION"),  SLICE_LIT("0")};
    enum call_status status = call(s, topic, 2, reply);
    if (status == CALL_OK && (!resp_is_error(*reply) || failed_with(status, *reply, "TOPICEXISTS"))) {
        status = call(s, store, sizeof store / sizeof *store, reply);
    }
    if (failed_with(status, *reply, "TOPICEXISTS")) {
        *reply = SLICE_NONE;
    }
    return status;
}

/* Calls the script, and creates the topics if it misses one, which a script cannot do itself. */
static enum call_status call_with_topics(struct scheduler *s, const slice_t *argv, uint32_t argc, slice_t *reply)
{
    enum call_status status = call(s, argv, argc, reply);
    uint64_t deadline_ms = now_ms() + s->c->opt.timeout_ms;
    for (int pause_ms = 0; failed_with(status, *reply, "NOTOPIC") && now_ms() < deadline_ms; pause_ms = RETRY_MS) {
        poll(NULL, 0, pause_ms);
        status = create_topics(s, reply);
        if (status == CALL_OK && !resp_is_error(*reply)) {
            status = call(s, argv, argc, reply);
        }
    }
    return status;
}

static int define(struct scheduler *s)
{
    const struct cli_options *o = &s->c->opt;
    struct words w;
    slice_t argv[WORDS_MAX + 2 * CLI_LIST_MAX], reply;
    words_script(&w, s, "define", s->c->argv[1]);
    words_number(&w, o->every_ms);
    words_add(&w, o->cron != NULL ? o->cron : "");
    words_add(&w, o->tz != NULL ? o->tz : "UTC");
    words_add(&w, s->c->argv[s->c->argc - 1]); /* The payload defaults to the name. */
    words_number(&w, o->priority);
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
    enum call_status status = call(s, argv, argc, &reply);
    if (failed_with(status, reply, "NOTOPIC")) {
        queue_warn_if_new(s->c, &s->client, s->c->argv[0], QUEUE_CREATES_TOPIC);
        status = call_with_topics(s, argv, argc, &reply);
    }
    int code = check_reply(s, status, reply);
    return failed_with(status, reply, "ERR invalid schedule") ? CLI_USAGE : code;
}

/* Reads the offsets that the script has asked for. Another process may have changed the schedule's zone. */
static int load_zone(struct scheduler *s, slice_t reply)
{
    slice_t name = resp_field_text(reply, "tz");
    snprintf(s->zone, sizeof s->zone, "%.*s", (int)name.len, name.len > 0 ? (const char *)name.ptr : "");
    if (!check_zone(s->c, s->zone)) {
        return CLI_FAILED;
    }
    s->zone_ms = field_ms(reply, "now_ms");
    buf_clear(&s->offsets);
    time_zone_put_offsets(&s->offsets, s->zone, s->zone_ms);
    return CLI_OK;
}

static void show_tick(struct scheduler *s, slice_t reply)
{
    struct cli *c = s->c;
    char text[TIME_BYTES];
    int64_t after_ms = field_ms(reply, "after_ms");
    slice_t id = resp_field_text(reply, "id");
    if (s->next_ms == 0 && !c->opt.quiet) {
        fprintf(c->err, "synaxis: queue schedule: running until interrupted; the next message is due at %s\n",
                format_time(field_ms(reply, "next_ms"), text));
    }
    bool ahead = after_ms > field_ms(reply, "now_ms") + LATE_MS;
    if (ahead && !s->failing) {
        fprintf(c->err,
                "synaxis: queue schedule: the cluster's clock went back, so nothing is published before %s\n"
                "  To start from now, use synaxis queue unschedule and run this command again.\n",
                format_time(after_ms, text));
    }
    s->failing = ahead;
    if (id.len > 0 && c->opt.json) {
        struct buf row = {0};
        resp_map(&row, 2);
        resp_field_bulk(&row, "id", id);
        resp_field_u64(&row, "scheduled_ms", (uint64_t)after_ms);
        output_json(c->out, buf_slice(&row));
        buf_fini(&row);
    } else if (id.len > 0) {
        fprintf(c->out, "%s ", format_time(after_ms, text));
        output_text(c->out, id);
        fputc('\n', c->out);
    }
    fflush(c->out);
}

static bool is_temporary(const struct scheduler *s, enum call_status status, slice_t reply)
{
    return status != CALL_OK || resp_client_would_retry(&s->client, reply) || failed_with(status, reply, "NOTOPIC") ||
           failed_with(status, reply, "FULL") || failed_with(status, reply, "OOM");
}

/* Publishes an occurrence if one is due, and waits until the next call. Returns CLI_STOPPED after a removal. */
static int tick(struct scheduler *s)
{
    struct cli *c = s->c;
    struct words w;
    slice_t reply;
    int64_t pause_ms = (int64_t)c->opt.interval_ms;
    words_script(&w, s, "tick", c->argv[1]);
    words_add(&w, s->zone);
    words_number(&w, (uint64_t)s->zone_ms);
    words_bytes(&w, buf_slice(&s->offsets));
    enum call_status status = call_with_topics(s, w.v, w.n, &reply);
    if (is_temporary(s, status, reply)) {
        if (!s->failing && queue_stop == 0) {
            check_reply(s, status, reply);
            fputs("  The schedule keeps trying.\n", c->err);
        }
        s->failing = true;
    } else if (slice_ieq(resp_field_text(reply, "status"), "removed")) {
        fputs(c->opt.quiet ? "" : "synaxis: queue schedule: the schedule was removed\n", c->err);
        return CLI_STOPPED;
    } else if (slice_ieq(resp_field_text(reply, "status"), "zone")) {
        return load_zone(s, reply);
    } else if (field_ms(reply, "next_ms") <= field_ms(reply, "now_ms")) {
        return cli_refused(c, reply);
    } else {
        show_tick(s, reply);
        s->next_ms = field_ms(reply, "next_ms");
        int64_t left_ms = s->next_ms - field_ms(reply, "now_ms");
        pause_ms = left_ms < pause_ms ? left_ms : pause_ms;
    }
    poll(NULL, 0, queue_stop == 0 ? (int)pause_ms : 0);
    return CLI_OK;
}

static int run_schedule(struct scheduler *s)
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

static int remove_schedule(struct scheduler *s)
{
    struct words w;
    slice_t reply;
    words_script(&w, s, "remove", s->c->argv[1]);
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
static int list_topic(struct scheduler *s, struct buf *rows, uint32_t *count)
{
    struct words w;
    slice_t reply;
    words_script(&w, s, "list", "");
    enum call_status status = call(s, w.v, w.n, &reply);
    if (s->c->argc == 0 && failed_with(status, reply, "NOPERM this user has no permissions to access")) {
        return CLI_OK;
    }
    int code = check_reply(s, status, reply);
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
static bool select_store(struct scheduler *s, slice_t name)
{
    for (size_t len = 1; len + strlen(STORE_SUFFIX) <= name.len; len++) {
        slice_t topic = slice_of(name.ptr, len);
        if (memcmp(name.ptr + len, STORE_SUFFIX, strlen(STORE_SUFFIX)) == 0 && hash_slot(topic) == hash_slot(name)) {
            select_topic(s, topic);
            if (slice_eq(buf_slice(&s->store), name)) {
                return true;
            }
        }
    }
    return false;
}

static int list_all_topics(struct scheduler *s, struct buf *rows, uint32_t *count)
{
    const struct words w = {.v = {SLICE_LIT("QUEUE.LIST"), SLICE_LIT("NOSTREAMS")}, .n = 2};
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
        if (select_store(s, resp_field_text(queue_next_message(&r), "topic"))) {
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
    char text[TIME_BYTES];
    table_init(&table, sizeof titles / sizeof *titles);
    for (uint32_t i = 0; i < table.columns; i++) {
        table_cell(&table, "%s", titles[i]);
    }
    for (uint32_t i = 0; i < count; i++) {
        slice_t row = queue_next_message(&r);
        table_cell_text(&table, resp_field_text(row, "topic"));
        table_cell_text(&table, resp_field_text(row, "name"));
        if (field_ms(row, "every_ms") > 0) {
            table_cell(&table, "every %.15gs", (double)field_ms(row, "every_ms") / 1000);
        } else {
            table_cell_text(&table, resp_field_text(row, "cron"));
        }
        table_cell_text(&table, resp_field_text(row, "tz"));
        table_cell(&table, "%s", format_time(field_ms(row, "last_ms"), text));
        table_cell(&table, "%s%s", format_time(field_ms(row, "next_ms"), text),
                   field_ms(row, "overdue_ms") > LATE_MS ? " (overdue)" : "");
    }
    table_print(c, &table);
    table_fini(&table);
}

static int list_schedules(struct scheduler *s)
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
