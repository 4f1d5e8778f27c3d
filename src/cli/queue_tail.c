/* synaxis queue tail: the last messages of a topic, and with --follow those that come, without taking part.
 *
 * A consumer group of its own would wait at the server instead of asking, but it would also count: a topic without other groups would lose
 * what tail has seen, and a tail that was killed would keep every message from then on. So tail asks for the partitions' ends (QUEUE.INFO)
 * every --interval and reads (QUEUE.PEEK) those that grew: two queries when nothing happens. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/commands.h"
#include "cli/queue_output.h"
#include "client/system.h"
#include "communication/resp.h"
#include "communication/resp_values.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { PEEK_COUNT = 256, LAST_DEFAULT = 10 };

struct place {
    uint64_t partition, start, end, messages, next; /* next: the first offset not shown */
    uint64_t last_offset, last_timestamp;           /* These identify the last message that was read. */
};

struct tail {
    struct cli *c;
    struct resp_client client;
    struct place *places;
    uint32_t n;
    struct place shown; /* This is a copy of the partition whose message was printed last. */
    bool follows; /* and has begun to: from now on a restart of nodes does not end it */
};

static int ask(struct tail *t, const struct words *w, slice_t *reply)
{
    return cli_ask_allowing(t->c, &t->client, t->follows ? "NOTOPIC" : "", w->v, w->n, 0, t->follows ? UINT64_MAX : 0, reply);
}

static bool number_of(slice_t map, const char *key, uint64_t *out)
{
    struct resp_value v;
    bool found = resp_map_get(map, key, &v) && v.type == RT_INT && v.num >= 0;
    *out = found ? (uint64_t)v.num : 0;
    return found;
}

/* INFO's rows of partitions, wherever in the reply they stand: the array whose maps have a partition, a start and an end. */
static bool partition_rows(slice_t info, struct reader *rows, uint32_t *n)
{
    struct reader r = reader_of(info);
    struct resp_value map, v, found;
    if (!resp_next(&r, &map) || map.type != RT_MAP) {
        return false;
    }
    for (uint32_t i = 0; i < map.count && resp_skip(&r); i++) {
        struct reader value = r, first;
        bool array = resp_next(&value, &v) && v.type == RT_ARRAY && v.count > 0;
        first = value;
        if (array && resp_map_get(resp_take_value(&first), "partition", &found)) {
            *rows = value;
            *n = v.count;
            return true;
        }
        if (!resp_skip(&r)) {
            return false;
        }
    }
    return false;
}

/* Reads up to `limit` messages between p->next and p->end, prints them if `show` is set, and advances p->next. *count is their number. */
static int read_messages(struct tail *t, struct place *p, uint64_t limit, bool show, uint64_t *count)
{
    for (*count = 0; *count < limit && p->next < p->end && queue_stop == 0;) {
        struct resp_value v, id;
        slice_t reply;
        struct words w = WORDS("QUEUE.PEEK", t->c->argv[0]);
        words_number(&w, p->partition);
        words_number(&w, p->next);
        words_option(&w, "COUNT", limit - *count < PEEK_COUNT ? limit - *count : PEEK_COUNT);
        int code = ask(t, &w, &reply);
        if (code != CLI_OK) {
            return queue_stop != 0 ? CLI_OK : code;
        }
        struct reader r = reader_of(reply);
        uint32_t n = resp_next(&r, &v) && v.type == RT_ARRAY ? v.count : 0;
        p->next = n == 0 ? p->end : p->next; /* The remaining messages were deleted. */
        for (uint32_t i = 0; i < n && p->next < p->end; i++, ++*count) {
            slice_t message = resp_take_value(&r);
            const char *colon = resp_map_get(message, "id", &id) && id.str.len > 0 ? memrchr(id.str.ptr, ':', id.str.len) : NULL;
            p->last_offset = colon != NULL ? strtoull(colon + 1, NULL, 10) : p->next; /* \r ends it */
            p->next = p->last_offset >= p->next ? p->last_offset + 1 : p->next + 1;
            number_of(message, "timestamp", &p->last_timestamp);
            if (show) {
                queue_put_message(t->c, message);
                t->shown = *p;
            }
        }
    }
    return CLI_OK;
}

/* Updates the bounds of the partitions, and starts over if the topic was recreated. QUEUE.INFO does not identify a topic, so the signs are
 * that it was missing, has other partitions, ends earlier, or has another message at the offset that was printed last. */
static int read_ends(struct tail *t)
{
    struct reader rows = {0};
    slice_t reply;
    uint32_t n = 0;
    struct words w = WORDS("QUEUE.INFO", t->c->argv[0]);
    int code = ask(t, &w, &reply);
    if (code != CLI_OK) {
        return queue_stop != 0 ? CLI_OK : code;
    }
    if (resp_error_word(reply).len == 0 && !partition_rows(reply, &rows, &n)) {
        return cli_refused(t->c, reply);
    }
    bool is_new = n != t->n;
    if (is_new) {
        free(t->places);
        t->places = xcalloc(n > 0 ? n : 1, sizeof *t->places);
        t->n = n;
    }
    for (uint32_t i = 0; i < n; i++) {
        struct place *p = &t->places[i];
        slice_t row = resp_take_value(&rows);
        if (!number_of(row, "partition", &p->partition) || !number_of(row, "end", &p->end)) {
            return cli_refused(t->c, reply);
        }
        number_of(row, "start", &p->start);
        p->messages = number_of(row, "messages", &p->messages) ? p->messages : p->end - p->start;
        is_new |= p->end < p->next;
    }
    struct place probe = t->shown;
    uint64_t count;
    probe.next = probe.last_offset;
    code = is_new ? CLI_OK : read_messages(t, &probe, 1, false, &count);
    is_new |= probe.last_offset == t->shown.last_offset && probe.last_timestamp != t->shown.last_timestamp;
    t->shown.end = is_new ? 0 : t->shown.end; /* A probe then reads nothing. */
    for (uint32_t i = 0; i < n; i++) {
        struct place *p = &t->places[i];
        p->next = is_new || p->next < p->start ? p->start : p->next;
    }
    return code;
}

/* Moves p->next to the first of the partition's last --count messages. Deleted messages leave gaps in the offsets, so this is a binary search
 * between the offsets at which all gaps and no gaps follow. */
static int seek_last(struct tail *t, struct place *p)
{
    uint64_t last = t->c->opt.count != CLI_UNSET ? t->c->opt.count : LAST_DEFAULT, count;
    int code = CLI_OK;
    p->next = p->start + (p->messages > last ? p->messages - last : 0);
    for (uint64_t high = p->end - last; p->messages > last && p->next < high && code == CLI_OK;) {
        struct place probe = *p;
        uint64_t middle = probe.next = high - (high - p->next) / 2;
        code = read_messages(t, &probe, last, false, &count);
        p->next = count == last ? middle : p->next;
        high = count == last ? high : middle - 1;
    }
    return code;
}

static int show_new(struct tail *t)
{
    int code = read_ends(t);
    uint64_t count;
    for (uint32_t i = 0; i < t->n && code == CLI_OK; i++) {
        code = t->follows ? CLI_OK : seek_last(t, &t->places[i]);
        code = code == CLI_OK ? read_messages(t, &t->places[i], UINT64_MAX, true, &count) : code;
    }
    return fflush(t->c->out) != 0 || ferror(t->c->out) ? CLI_FAILED : code;
}

int cmd_queue_tail(struct cli *c)
{
    struct tail t = {.c = c};
    struct queue_signals before;
    int code = cli_client(c, &t.client);
    if (code != CLI_OK) {
        return code;
    }
    queue_catch_signals(&before);
    t.client.stop = &queue_stop;
    code = show_new(&t);
    t.follows = c->opt.follow;
    while (t.follows && code == CLI_OK && queue_stop == 0) {
        sleep_ms(c->opt.interval_ms);
        code = queue_stop == 0 ? show_new(&t) : CLI_OK;
    }
    queue_restore_signals(&before);
    resp_client_fini(&t.client);
    free(t.places);
    return code;
}
