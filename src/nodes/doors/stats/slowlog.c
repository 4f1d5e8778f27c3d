/* Implements slowlog.h and the SLOWLOG command.
 *
 * A command's arguments are gone by the time that it turns out to be slow. They are therefore copied, shortened, to a
 * ring buffer, which needs no allocation and no release. The node's clock stands still while it executes a command, so
 * durations are judged after the turn, when the driver has read the clock again. */
#include "nodes/doors/stats/slowlog.h"

#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/stats/latency.h"
#include "nodes/doors/metadata/command_metadata.h"
#include "utils/alloc.h"
#include "utils/number.h"
#include "utils/prefetch.h"

#include <stdlib.h>

/* A record has a command's u32 argument count, and then the u32 length and the first bytes of each shown argument. */
enum {
    SHOWN_ARGS = 32,
    SHOWN_BYTES = 128,
    RECORD_BYTES_MAX = sizeof(uint32_t) + SHOWN_ARGS * (sizeof(uint32_t) + SHOWN_BYTES),
    RING_BYTES = 1 << 20,
    PREFETCH_AHEAD_BYTES = 256,
    ENDED_MAX = 4096,
    DEFAULT_COUNT = 10,
};

struct ended_command {
    const struct command *cmd;
    conn_id_t conn;
    uint64_t position; /* of its record */
    uint64_t began_ms, ended_ms;
    bool timed;
};

struct slowlog_entry {
    struct list link;
    uint64_t id, wall_ms, duration_ms;
    struct buf data; /* the client's address and name with their lengths, and then the record */
};

struct slowlog {
    struct slowlog_options options;
    struct list entries; /* the oldest first */
    uint32_t n_entries, n_ended;
    uint64_t next_id;
    uint64_t position; /* of the next record; it grows with every byte, and is never 0 */
    struct ended_command *ended;
    uint8_t *ring; /* A record that begins near the end continues in RECORD_BYTES_MAX further bytes. */
};

struct slowlog *slowlog_new(void)
{
    struct slowlog *log = xmalloc(sizeof *log);
    *log = (struct slowlog){.options = {.slower_than_us = 10000, .max_len = 128},
                            .position = 1,
                            .ended = xmalloc(ENDED_MAX * sizeof *log->ended),
                            .ring = xmalloc(RING_BYTES + RECORD_BYTES_MAX)};
    list_init(&log->entries);
    return log;
}

static struct slowlog_entry *take_oldest(struct slowlog *log)
{
    struct slowlog_entry *e = CONTAINER_OF(log->entries.next, struct slowlog_entry, link);
    list_remove(&e->link);
    log->n_entries--;
    return e;
}

static void trim(struct slowlog *log, int64_t length)
{
    while (log->n_entries > length) {
        struct slowlog_entry *e = take_oldest(log);
        buf_fini(&e->data);
        free(e);
    }
}

void slowlog_free(struct slowlog *take_log)
{
    trim(take_log, 0);
    free(take_log->ended);
    free(take_log->ring);
    free(take_log);
}

struct slowlog_options slowlog_options(const struct node *n)
{
    return n->doors->slowlog->options;
}

void slowlog_configure(struct node *n, struct slowlog_options options)
{
    slowlog_collect(n, 0);
    n->doors->slowlog->options = options;
    trim(n->doors->slowlog, options.max_len);
}

/* --- Recording */

/* The last place of a longer command says how many arguments are left out. */
static uint32_t shown_args(uint32_t argc)
{
    return argc <= SHOWN_ARGS ? argc : SHOWN_ARGS - 1;
}

static size_t shown_bytes(size_t len)
{
    return len < SHOWN_BYTES ? len : SHOWN_BYTES;
}

/* Writes the call's record to the ring, and returns its position. */
static uint64_t save_arguments(struct slowlog *log, const struct call *c)
{
    uint64_t position = log->position;
    uint8_t *start = log->ring + position % RING_BYTES, *at = start + sizeof(uint32_t);
    bool is_plain = (command_uses_engine(c->cmd) || c->cmd->names[0].kind == NAME_STREAM) && c->long_at == 0;
    le32_put(start, c->argc);
    for (uint32_t i = 0; i < shown_args(c->argc); i++) {
        slice_t arg = c->argv[i];
        if (!is_plain && i > 0) {
            arg = i == c->long_at            ? SLICE_LIT("(large value)")
                  : call_arg_is_secret(c, i) ? SLICE_LIT("(redacted)")
                                             : arg;
        }
        le32_put(at, (uint32_t)arg.len);
        if (arg.len > 0) {
            /* GCC turns a memcpy of bounded length into `rep movs`, which is slow for a few bytes. */
            memmove(at + sizeof(uint32_t), arg.ptr, shown_bytes(arg.len));
        }
        at += sizeof(uint32_t) + shown_bytes(arg.len);
    }
    log->position += (uint64_t)(at - start);
    prefetch_memory(log->ring + (log->position + PREFETCH_AHEAD_BYTES) % RING_BYTES);
    return position;
}

static void copy_record(const struct slowlog *log, const struct ended_command *command, struct buf *out)
{
    if (log->position - command->position > RING_BYTES) {
        buf_put_u32(out, 2);
        buf_put_bytes(out, slice_str(command->cmd->name));
        buf_put_bytes(out, SLICE_LIT("... (arguments no longer known)"));
        return;
    }
    const uint8_t *start = log->ring + command->position % RING_BYTES;
    size_t len = sizeof(uint32_t);
    for (uint32_t i = 0; i < shown_args(le32_get(start)); i++) {
        len += sizeof(uint32_t) + shown_bytes(le32_get(start + len));
    }
    buf_append(out, start, len);
}

static void add_entry(struct node *n, const struct ended_command *command, uint64_t duration_ms)
{
    struct slowlog *log = n->doors->slowlog;
    const struct conn *c = conn_find(n, command->conn);
    bool full = log->n_entries >= log->options.max_len || log->n_entries == SLOWLOG_ENTRIES_MAX;
    struct slowlog_entry *e = full ? take_oldest(log) : xcalloc(1, sizeof *e);
    e->id = log->next_id++;
    e->wall_ms = n->wall_ms;
    e->duration_ms = duration_ms;
    buf_clear(&e->data);
    buf_put_bytes(&e->data, c != NULL ? slice_str(c->remote) : SLICE_NONE);
    buf_put_bytes(&e->data, c != NULL ? slice_of(c->name.ptr, shown_bytes(c->name.len)) : SLICE_NONE);
    copy_record(log, command, &e->data);
    list_push_back(&log->entries, &e->link);
    log->n_entries++;
}

static uint64_t duration_of(const struct ended_command *c, uint64_t now_ms)
{
    return c->timed ? (now_ms > c->ended_ms ? now_ms : c->ended_ms) - c->began_ms : 0;
}

void slowlog_collect(struct node *n, uint64_t now_ms)
{
    struct slowlog *log = n->doors->slowlog;
    const struct slowlog_options *o = &log->options;
    uint32_t n_slow = 0;
    for (const struct ended_command *c = log->ended; c < log->ended + log->n_ended; c++) {
        uint64_t duration_ms = duration_of(c, now_ms);
        if (o->monitor_ms > 0 && duration_ms >= (uint64_t)o->monitor_ms) {
            latency_record(n, duration_ms);
        }
        if (o->slower_than_us >= 0 && duration_ms * 1000 >= (uint64_t)o->slower_than_us && o->max_len > 0) {
            log->ended[n_slow++] = *c;
        }
    }
    /* A slow batch can end more commands than the log keeps. Those that would be dropped at once only use up their IDs.
     */
    uint32_t dropped = n_slow > o->max_len ? n_slow - (uint32_t)o->max_len : 0;
    log->next_id += dropped;
    for (uint32_t i = dropped; i < n_slow; i++) {
        add_entry(n, &log->ended[i], duration_of(&log->ended[i], now_ms));
    }
    log->n_ended = 0;
}

void doors_turn_measured(struct node *n, uint64_t now_ms)
{
    slowlog_collect(n, now_ms);
}

static void add_ended(struct node *n, struct ended_command command)
{
    struct slowlog *log = n->doors->slowlog;
    if (log->n_ended == ENDED_MAX) {
        slowlog_collect(n, 0);
    }
    log->ended[log->n_ended++] = command;
}

void slowlog_begun(const struct call *c)
{
    struct slowlog *log = c->n->doors->slowlog;
    bool waits = c->later && c->slot >= c->conn->first_slot && !conn_slot(c->conn, c->slot)->done;
    if (waits && (log->options.slower_than_us >= 0 || log->options.monitor_ms > 0)) {
        conn_slot(c->conn, c->slot)->slowlog_position = save_arguments(log, c);
    } else if (log->options.slower_than_us == 0) {
        add_ended(c->n, (struct ended_command){.cmd = c->cmd, .conn = c->conn->id, .position = save_arguments(log, c)});
    }
}

void slowlog_ended(struct node *n, const struct conn *c, const struct door_slot *s)
{
    const struct doors *d = n->doors;
    if (s->stats != NULL) {
        add_ended(n, (struct ended_command){.cmd = d->table[s->stats - d->stats],
                                            .conn = c->id,
                                            .position = s->slowlog_position,
                                            .began_ms = s->began_ms,
                                            .ended_ms = n->now_ms,
                                            .timed = !slot_may_block(s)});
    }
}

/* --- The SLOWLOG command */

static void put_arguments(struct buf *out, const uint8_t *record, bool only_name)
{
    struct buf text = {0};
    uint32_t argc = le32_get(record), shown = only_name ? 1 : shown_args(argc);
    const uint8_t *at = record + sizeof(uint32_t);
    resp_array(out, shown + (shown < argc));
    for (uint32_t i = 0; i < shown; i++) {
        uint32_t len = le32_get(at);
        buf_append(&text, at + sizeof(uint32_t), shown_bytes(len));
        if (len > SHOWN_BYTES) {
            buf_printf(&text, "... (%u more bytes)", len - SHOWN_BYTES);
        }
        resp_bulk(out, buf_slice(&text));
        buf_clear(&text);
        at += sizeof(uint32_t) + shown_bytes(len);
    }
    if (shown < argc) {
        buf_printf(&text, "... (%u more arguments)", argc - shown);
        resp_bulk(out, buf_slice(&text));
    }
    buf_fini(&text);
}

/* Arguments reveal names and values, so only a user who may read all of those sees them. */
static void put_entry(struct call *c, const struct slowlog_entry *e)
{
    struct reader r = reader_of(buf_slice(&e->data));
    slice_t address = reader_bytes(&r), name = reader_bytes(&r);
    resp_array(c->reply, 6);
    resp_u64(c->reply, e->id);
    resp_u64(c->reply, e->wall_ms / 1000);
    resp_u64(c->reply, e->duration_ms * 1000);
    put_arguments(c->reply, r.p, !access_reads_all(c->conn));
    resp_bulk(c->reply, address);
    resp_bulk(c->reply, name);
}

static void slowlog_get(struct call *c, const struct slowlog *log)
{
    int64_t count = DEFAULT_COUNT;
    if (c->argc == 3 && (!number_parse(c->argv[2], &count) || count < -1)) {
        call_error(c, "ERR", "count should be greater than or equal to -1");
        return;
    }
    count = count == -1 || count > log->n_entries ? log->n_entries : count;
    resp_array(c->reply, (uint32_t)count);
    for (const struct list *it = log->entries.prev; count-- > 0; it = it->prev) {
        put_entry(c, CONTAINER_OF(it, struct slowlog_entry, link));
    }
}

static void handle_slowlog(struct call *c)
{
    struct slowlog *log = c->n->doors->slowlog;
    slowlog_collect(c->n, 0);
    if (call_is_subcommand(c, "GET", 0, 1)) {
        slowlog_get(c, log);
    } else if (call_is_subcommand(c, "LEN", 0, 0)) {
        resp_int(c->reply, log->n_entries);
    } else if (call_is_subcommand(c, "RESET", 0, 0)) {
        trim(log, 0);
        resp_simple(c->reply, "OK");
    } else {
        call_help_or_refuse(c);
    }
}

static const struct command ROWS[] = {
    {"SLOWLOG", -2, CMD_ADMIN, handle_slowlog, "server",
     "Shows the latest commands of this node's clients whose replies took at least slowlog-log-slower-than "
     "microseconds, including replication.",
     "<GET [count] | LEN | RESET | HELP>", "0.1.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table slowlog_rows = COMMAND_TABLE(ROWS);
