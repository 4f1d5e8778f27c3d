/* Implements since_option.h. The text of a mark is INDEX@GROUP, or 0 for the start of any log, and /NUMBER/WRITER may
 * follow it. A writer is a client ID of the engine's deduplication table, whose request is its last write's number. */
#include "nodes/replicated/commands/strings/since_option.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/machine/engine_machine.h"
#include "utils/hash.h"
#include "utils/settings/units.h"

#include <stdio.h>
#include <string.h>

enum { WRITER_BYTES_MAX = 32 };

bool since_is_at(const struct command_context *c, uint32_t i)
{
    return i + 1 < c->argc && slice_ieq(c->argv[i], "SINCE") && c->run->env.version >= FEATURE_SINCE;
}

static uint64_t current_index(const struct execution *x)
{
    return in_entry(x) ? entry_of(x)->index : x->env.applied;
}

/* Returns a period such that every writer who has written within it is still remembered. It is half of what log time
 * shows, which allows for clocks that run at different rates. */
static uint64_t remembered_ms(const struct engine_machine *m)
{
    const struct dedup *d = &m->dedup;
    bool is_full = d->n_idems >= d->window_count;
    return (is_full ? m->now_ms - CONTAINER_OF(d->idems_all.next, struct idem, in_age)->time_ms : d->window_ms) / 2;
}

static void reply_with_mark(struct command_context *c, bool done, uint32_t elements)
{
    char mark[32];
    snprintf(mark, sizeof mark, "%llu@%u", (unsigned long long)current_index(c->run), c->run->env.group);
    c->reply->len = c->reply_start;
    resp_array(c->reply, elements);
    resp_int(c->reply, done);
    resp_bulk_str(c->reply, mark);
}

static bool parse_mark(slice_t mark, uint64_t *index, uint64_t *group)
{
    slice_t rest;
    return units_digits(mark, index, &rest) &&
           (rest.len == 0 ? *index == 0
                          : rest.ptr[0] == '@' && digits_u64(slice_of(rest.ptr + 1, rest.len - 1), group));
}

static bool parse_since(const struct command_context *c, slice_t arg, struct since *s)
{
    const uint8_t *slash = arg.len > 0 ? memchr(arg.ptr, '/', arg.len) : NULL;
    *s = (struct since){0};
    if (slash == NULL || c->run->env.version < FEATURE_NUMBERED_WRITES) {
        return parse_mark(arg, &s->index, &s->group);
    }
    size_t len = (size_t)(slash - arg.ptr);
    return parse_mark(slice_of(arg.ptr, len), &s->index, &s->group) &&
           units_digits(slice_of(slash + 1, arg.len - len - 1), &s->number, &s->writer) && s->number != 0 &&
           s->writer.len > 1 && s->writer.len <= 1 + WRITER_BYTES_MAX && s->writer.ptr[0] == '/';
}

/* Each database has its own writers. */
static struct idem_key writer_key(const struct command_context *c, const struct since *s)
{
    return (struct idem_key){.id = s->writer, .scope = {.user = c->db + 1, .request = s->number}};
}

/* Hashes a write's arguments, except the mark and the reference to a large value, which may differ in a resend. */
static uint64_t write_digest(const struct command_context *c, uint32_t mark_arg)
{
    uint64_t digest = 0;
    for (uint32_t i = 1; i < c->argc; i++) {
        digest = i == c->large_arg || i == mark_arg ? digest : hash_bytes(hash_u64(digest + i), c->argv[i]);
    }
    return digest;
}

bool since_holds(struct command_context *c, uint32_t mark_arg, struct since *s)
{
    const struct execution *x = c->run;
    struct key key;
    if (!parse_since(c, c->argv[mark_arg], s)) {
        return command_error(c, "ERR", "the mark of SINCE must be 0, or come from the reply to an earlier write");
    }
    if (!command_needs_store(c) || !key_open_read(c, c->argv[1], KEY_ANY, &key)) {
        return false;
    }
    const struct engine_machine *m = x->env.engine;
    const struct idem *last = s->number != 0 ? dedup_find_idem(&m->dedup, writer_key(c, s)) : NULL;
    le64_put(s->digest, s->number != 0 ? write_digest(c, mark_arg) : 0);
    bool is_new = last == NULL || last->scope.request < s->number;
    /* A position in another log says nothing about this one. */
    uint64_t index = s->group == x->env.group && s->index <= current_index(x) ? s->index : 0;
    if (is_new && cache_sm_version(x->env.keys, key.name, &key.position) <= index) {
        return true;
    }
    /* Two copies of a process, restored from one memory image, give different writes the same number. */
    bool done = !is_new && last->scope.request == s->number &&
                slice_eq(idem_reply(last), slice_of(s->digest, sizeof s->digest));
    bool tells_period = !done && s->number != 0;
    reply_with_mark(c, done, 2 + tells_period);
    if (tells_period) {
        resp_int(c->reply, is_new ? (int64_t)remembered_ms(m) : 0);
    }
    return false;
}

void since_finish(struct command_context *c, const struct since *s)
{
    if (c->reply->len == c->reply_start || c->reply->ptr[c->reply_start] == '-') {
        return;
    }
    reply_with_mark(c, true, 2);
    /* A unit that has changed nothing may be running outside the log, and is harmless to repeat. */
    if (s->number != 0 && c->run->current.changed) {
        struct engine_machine *m = writer_of(c->run)->engine;
        struct idem *last = dedup_find_idem(&m->dedup, writer_key(c, s));
        if (last != NULL) {
            dedup_remove_idem(&m->dedup, last);
        }
        dedup_add_idem(&m->dedup, writer_key(c, s), m->now_ms, 0, slice_of(s->digest, sizeof s->digest));
        dedup_advance(&m->dedup, (struct request_id){0}, 0, m->now_ms);
    }
}
