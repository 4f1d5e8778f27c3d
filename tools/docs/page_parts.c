/* Formats the tables of commands, settings, metrics, errors and log events for the reference pages. */
#include "page_parts.h"

#include "nodes/cache_node/coherence/mesi.h"
#include "nodes/doors/door.h"
#include "utils/assert.h"
#include "utils/config.h"
#include "utils/errors.h"
#include "utils/settings/eviction_policy.h"
#include "utils/log.h"
#include "utils/metrics.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SYNTAX_COLUMNS = 100 };

/* The text of command_examples.txt. Examples are separated by an empty line, and each starts with its command's name. A
 * test runs them in the order of the page. The second line may be a note for that test: "varies: WORD ..." or "not
 * typed". */
extern const unsigned char command_examples[];
extern const size_t command_examples_bytes;

/* These record what the pages have covered so far. */
static uint32_t commands_listed, notes_listed;
static bool setting_listed[SETTING_COUNT], metric_listed[METRIC_COUNT + METRIC_GROUP_COUNT];

void put_origin(struct buf *out, const char *source, const char *template_name)
{
    buf_printf(out, "<!-- Generated from %s. -->\n", source);
    buf_printf(out, "<!-- Edit the source or tools/docs/pages/%s, and run: gen_docs --write docs -->", template_name);
}

void put_count(struct buf *out, uint64_t n)
{
    uint64_t scale = 1;
    while (n / scale >= 1000) {
        scale *= 1000;
    }
    buf_printf(out, "%llu", (unsigned long long)(n / scale));
    for (scale /= 1000; scale > 0; scale /= 1000) {
        buf_printf(out, ",%03u", (unsigned)(n / scale % 1000));
    }
}

/* A value is written in a unit if it is a multiple of the unit's size, and at least `least` times that size. */
struct display_unit {
    uint64_t size, least;
    const char *name;
};

/* Appends `value` in the first of `units` that fits. The last unit must fit every value. */
static void put_in_unit(struct buf *out, uint64_t value, const struct display_unit *units)
{
    while (value % units->size != 0 || value / units->size < units->least) {
        units++;
    }
    put_count(out, value / units->size);
    buf_printf(out, " %s", units->name);
}

void put_size(struct buf *out, uint64_t bytes)
{
    static const struct display_unit UNITS[] = {
        {1ULL << 40, 1, "TiB"}, {1 << 30, 1, "GiB"}, {1 << 20, 1, "MiB"}, {1 << 10, 4, "KiB"}, {1, 0, "bytes"}};
    put_in_unit(out, bytes, UNITS);
}

void put_duration(struct buf *out, uint64_t ms)
{
    static const struct display_unit UNITS[] = {{366ULL * 24 * 3600 * 1000, 2, "years"},
                                                {3600ULL * 1000, 2, "hours"},
                                                {60ULL * 1000, 2, "minutes"},
                                                {1000, 1, "s"},
                                                {1, 0, "ms"}};
    put_in_unit(out, ms, UNITS);
}

/* Removes the first word from a list that is separated by spaces or commas, and returns it. */
static slice_t next_word(const char **list)
{
    slice_t word = slice_of(*list, strcspn(*list, " ,"));
    *list += word.len;
    *list += strspn(*list, " ,");
    return word;
}

static size_t line_bytes(slice_t text)
{
    const uint8_t *end = text.len > 0 ? memchr(text.ptr, '\n', text.len) : NULL;
    return end != NULL ? (size_t)(end - text.ptr) : text.len;
}

/* Reads the example at *at, as its command's name and its lines, and advances *at. Returns false at the end. */
static bool next_example(size_t *at, slice_t *name, slice_t *lines)
{
    size_t left = command_examples_bytes - *at;
    if (left == 0) {
        return false;
    }
    const uint8_t *text = &command_examples[*at], *end = memmem(text, left, "\n\n", 2);
    size_t bytes = end != NULL ? (size_t)(end + 1 - text) : left;
    *name = slice_of(text, line_bytes(slice_of(text, bytes)));
    *lines = slice_of(text + name->len + 1, bytes - name->len - 1);
    *at += end != NULL ? bytes + 1 : bytes;
    return true;
}

static void put_example(struct buf *out, slice_t text)
{
    size_t first = line_bytes(text);
    buf_append_str(out, "\n");
    if (text.ptr[0] != '>') {
        buf_printf(out, "<!-- %.*s -->\n", (int)first, (const char *)text.ptr);
        text = slice_of(text.ptr + first + 1, text.len - first - 1);
    }
    buf_printf(out, "```redis\n%.*s```\n", (int)text.len, (const char *)text.ptr);
}

static const struct command *command_named(slice_t name)
{
    const struct command *c;
    for (uint32_t i = 0; (c = command_at(i)) != NULL && !slice_eq(slice_str(c->name), name); i++) {
    }
    return c;
}

/* Appends a command's syntax. A long one is broken before an option or an alternative. */
static void put_syntax(struct buf *out, const struct command *c)
{
    size_t line_start = out->len;
    buf_append_str(out, c->name);
    for (const char *part = c->syntax; *part != '\0';) {
        size_t n = 0;
        for (int depth = 0; part[n] != '\0' && !(depth == 0 && part[n] == ' ' && strchr("[|", part[n + 1]) != NULL);
             n++) {
            depth += (part[n] == '[') - (part[n] == ']');
        }
        if (out->len - line_start + 1 + n > SYNTAX_COLUMNS) {
            buf_put_u8(out, '\n');
            line_start = out->len;
            buf_append_str(out, "   ");
        }
        buf_printf(out, " %.*s", (int)n, part);
        part += n + (part[n] == ' ');
    }
}

/* Returns the text of command-notes.md.in, with the values of its constants. */
static const char *command_notes(void)
{
    static struct buf text;
    if (text.len == 0) {
        page_command_notes(&text);
        buf_put_u8(&text, '\0');
    }
    return (const char *)text.ptr;
}

/* Appends a command's notes, if it has any. They extend from its heading to the next heading. */
static void put_notes(struct buf *out, const struct command *c)
{
    char heading[64];
    snprintf(heading, sizeof heading, "\n### %s\n", c->name);
    const char *notes = strstr(command_notes(), heading);
    if (notes == NULL) {
        return;
    }
    notes += strlen(heading);
    const char *end = strstr(notes, "\n##");
    buf_printf(out, "\n%.*s\n", end != NULL ? (int)(end - notes) : (int)strlen(notes), notes);
    notes_listed++;
}

/* Returns the number of commands' headings in command-notes.md.in. */
static uint32_t count_notes(void)
{
    uint32_t count = 0;
    for (const char *at = command_notes(); (at = strstr(at, "\n### ")) != NULL; at++) {
        count++;
    }
    return count;
}

static void put_command(struct buf *out, const struct command *c, slice_t example)
{
    static const struct {
        uint32_t bit;
        const char *text;
    } FLAGS[] = {{CMD_WRITE, "write"},
                 {CMD_READ, "read-only"},
                 {CMD_BLOCKING, "blocking"},
                 {CMD_ADMIN, "administrative"},
                 {CMD_NO_AUTH, "allowed before AUTH"}};
    buf_printf(out, "\n### %s\n\n```\n", c->name);
    put_syntax(out, c);
    buf_printf(out, "\n```\n\n%s\n", c->summary);
    bool any = false;
    for (size_t i = 0; i < sizeof FLAGS / sizeof FLAGS[0]; i++) {
        if (c->flags & FLAGS[i].bit) {
            buf_printf(out, "%s%s", any ? ", " : "\nFlags: ", FLAGS[i].text);
            any = true;
        }
    }
    buf_append_str(out, any ? ".\n" : "");
    put_example(out, example);
    put_notes(out, c);
}

void put_commands(struct buf *out, const char *group)
{
    slice_t name, lines;
    for (size_t at = 0; next_example(&at, &name, &lines);) {
        const struct command *c = command_named(name);
        if (c == NULL) {
            fprintf(stderr, "gen_docs: command_examples.txt has the unknown command %.*s\n", (int)name.len,
                    (const char *)name.ptr);
            exit(1);
        }
        if (strcmp(c->group, group) == 0) {
            put_command(out, c, lines);
            commands_listed++;
        }
    }
}

/* Appends a setting's choices, with `last` before the last one. */
static void put_choices(struct buf *out, const char *choices, const char *last)
{
    for (const char *choice = choices; *choice != '\0';) {
        size_t n = strcspn(choice, "|");
        buf_printf(out, "%s`%.*s`", choice == choices ? "" : choice[n] == '\0' ? last : ", ", (int)n, choice);
        choice += n + (choice[n] == '|');
    }
}

/* Appends the values that a setting accepts. Where possible, this is shorter than the text of an error message. */
static void put_accepted(struct buf *out, const struct setting_info *s)
{
    if (s->type == SETTING_TYPE_MS || s->type == SETTING_TYPE_BYTES) {
        void (*put)(struct buf *, uint64_t) = s->type == SETTING_TYPE_MS ? put_duration : put_size;
        buf_append_str(out, s->type == SETTING_TYPE_MS ? "a duration from " : "a size from ");
        put(out, s->min);
        buf_append_str(out, " to ");
        put(out, s->max);
    } else if (s->type == SETTING_TYPE_CHOICE) {
        put_choices(out, s->choices, " or ");
    } else if (s->type == SETTING_TYPE_ROLES) {
        buf_append_str(out, "any of ");
        put_choices(out, s->choices, " and ");
        buf_append_str(out, ", separated by commas");
    } else if (s->type == SETTING_TYPE_MEMBERS) {
        buf_append_str(out, "a comma-separated list of `id@host:port`, or of `host:port`");
    } else if (s->type == SETTING_TYPE_NAME) {
        buf_printf(out, "up to %u letters, digits, dashes and underscores, starting with a letter or digit",
                   (unsigned)s->max);
    } else if (s->type == SETTING_TYPE_POLICIES) {
        buf_append_str(
            out, "a comma-separated list of `policy` or `database:policy`. The policies are " EVICTION_POLICY_NAMES);
    } else {
        setting_accepts(s, out);
    }
}

static void put_setting(struct buf *out, const struct setting_info *s)
{
    buf_printf(out, "\n### %s\n\n%s\n\nIt accepts ", s->name, s->meaning);
    put_accepted(out, s);
    const char *computed = setting_computed_default(s);
    if (computed != NULL) {
        buf_printf(out, ". The default is %s", computed);
    } else if (s->fallback[0] != '\0') {
        buf_printf(out, ". The default is `%s`", s->fallback);
    }
    buf_append_str(out, ".\n");
}

void put_settings(struct buf *out, const char *names)
{
    while (*names != '\0') {
        slice_t name = next_word(&names);
        for (int i = 0; i < SETTING_COUNT; i++) {
            if (slice_eq(name, slice_str(setting_table[i].name))) {
                put_setting(out, &setting_table[i]);
                setting_listed[i] = true;
            }
        }
    }
}

/* Appends the metrics that start with `prefix` after "synaxis_", except those that are already listed. */
static void put_metrics_with(struct buf *out, slice_t prefix)
{
    for (int i = 0; i < METRIC_COUNT + METRIC_GROUP_COUNT; i++) {
        const struct metric_info *m = i < METRIC_COUNT ? &metrics_info[i] : &metrics_group_info[i - METRIC_COUNT];
        if (metric_listed[i] || strncmp(m->name + strlen("synaxis_"), (const char *)prefix.ptr, prefix.len) != 0) {
            continue;
        }
        metric_listed[i] = true;
        buf_printf(out, "- `%s` (%s", m->name, m->type);
        for (const char *labels = m->labels, *separator = ";"; *labels != '\0'; separator = ",") {
            slice_t label = next_word(&labels);
            buf_printf(out, "%s `%.*s`", separator, (int)label.len, (const char *)label.ptr);
        }
        buf_printf(out, "): %s\n", m->help);
    }
}

void put_metrics(struct buf *out, const char *prefixes)
{
    while (*prefixes != '\0') {
        put_metrics_with(out, next_word(&prefixes));
    }
}

void put_other_metrics(struct buf *out)
{
    put_metrics_with(out, SLICE_LIT(""));
}

void put_refusal_reasons(struct buf *out)
{
    for (int i = 0; i < REFUSED_COUNT; i++) {
        buf_printf(out, "| `%s` | %s |\n", metrics_reason_info[i].name, metrics_reason_info[i].help);
    }
}

void put_errors(struct buf *out)
{
    const char *previous = "";
    for (int listed = 0; listed < ERROR_WORD_COUNT; listed++) {
        /* The codes are listed alphabetically. */
        const struct error_info *next = NULL;
        for (const struct error_info *e = error_table; e < error_table + ERROR_WORD_COUNT; e++) {
            if (strcmp(e->word, previous) > 0 && (next == NULL || strcmp(e->word, next->word) < 0)) {
                next = e;
            }
        }
        syn_assert(next != NULL);
        buf_printf(out, "\n## %s\n\n%s The HTTP status is %d.\n\n%s\n", next->word, next->what, next->http_status,
                   next->todo);
        previous = next->word;
    }
}

void put_log_events(struct buf *out)
{
    for (int i = 0; i < LOG_EVENT_COUNT; i++) {
        buf_printf(out, "| `%s` | %s |\n", log_event_table[i].name, log_event_table[i].meaning);
    }
}

/* Appends the names of a cell's actions. `words` is in the order of the bits in mesi.h. */
static void put_words(struct buf *out, uint32_t actions, const char *const *words, uint32_t n)
{
    for (uint32_t i = 0, first = 1; i < n; i++) {
        if (actions >> i & 1) {
            buf_append_str(out, first ? "" : ", ");
            buf_append_str(out, words[i]);
            first = 0;
        }
    }
}

static void mesi_put_actions(struct buf *out, uint32_t actions)
{
    static const char *const words[] = {"hit",  "stall", "BusRd", "BusRdX",        "BusUpgr",  "write",
                                        "do",   "Flush", "ack",   "ack with data", "install",  "once",
                                        "wake", "clean", "drop",  "count as lost", "ask again"};
    put_words(out, actions, words, sizeof words / sizeof *words);
}

static void home_put_actions(struct buf *out, uint32_t actions)
{
    static const char *const words[] = {"grant S", "grant E",         "grant M", "ask down", "invalidate others",
                                        "wait",    "flush to memory", "pass on", "fence",    "next",
                                        "shares",  "clear",           "tell"};
    put_words(out, actions, words, sizeof words / sizeof *words);
}

void put_transitions(struct buf *out, bool line)
{
    uint32_t states = line ? MESI_STATES : HOME_STATES, events = line ? MESI_EVENTS : HOME_EVENTS;
    buf_append_str(out, "| event | ");
    for (uint32_t s = 0; s < states; s++) {
        buf_printf(out, "%s | ", line ? MESI_STATE_NAMES[s] : HOME_STATE_NAMES[s]);
    }
    buf_append_str(out, "\n| ---");
    for (uint32_t s = 0; s < states; s++) {
        buf_append_str(out, " | ---");
    }
    buf_append_str(out, " |\n");
    for (uint32_t e = 0; e < events; e++) {
        buf_printf(out, "| %s", line ? MESI_EVENT_NAMES[e] : HOME_EVENT_NAMES[e]);
        for (uint32_t s = 0; s < states; s++) {
            uint8_t next = line ? MESI_TABLE[s][e].next : HOME_TABLE[s][e].next;
            uint32_t actions = line ? MESI_TABLE[s][e].actions : HOME_TABLE[s][e].actions;
            buf_append_str(out, " | ");
            if (next >= CELL_UNREAD) {
                buf_append_str(out, next == CELL_NEVER ? "NEVER" : "unread");
                continue;
            }
            line ? mesi_put_actions(out, actions) : home_put_actions(out, actions);
            buf_printf(out, "%s**%s**", actions != 0 ? " " : "",
                       line ? MESI_STATE_NAMES[next] : HOME_STATE_NAMES[next]);
        }
        buf_append_str(out, " |\n");
    }
}

bool pages_are_complete(void)
{
    bool complete = commands_listed == command_count();
    if (!complete) {
        fprintf(stderr,
                "gen_docs: %u of %u commands are documented; each needs an example in tools/docs/command_examples.txt, "
                "and its group a section in tools/docs/pages/commands.md.in\n",
                commands_listed, command_count());
    }
    if (notes_listed != count_notes()) {
        fprintf(stderr, "gen_docs: a heading in tools/docs/pages/command-notes.md.in is repeated, or is no command\n");
        complete = false;
    }
    for (int i = 0; i < SETTING_COUNT; i++) {
        if (!setting_listed[i]) {
            fprintf(stderr, "gen_docs: add %s to a section of tools/docs/pages/settings.md.in\n",
                    setting_table[i].name);
            complete = false;
        }
    }
    return complete;
}
