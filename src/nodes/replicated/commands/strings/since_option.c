/* Implements since_option.h. The text of a mark is INDEX@GROUP, 0 for the start of any log, or tTIME@GROUP for an
 * overriding mark. /NUMBER/WRITER may follow it, and then CLIENT:EPOCH: may precede it.
 *
 * Writers and clients are IDs of the engine's deduplication table. The request of a writer is its last write's number,
 * and that of a client its highest epoch. */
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

/* Parses and removes the CLIENT:EPOCH: that a mark may begin with, and the letter of an overriding mark. */
static bool parse_client(slice_t *mark, struct since *s)
{
    const uint8_t *colon = memchr(mark->ptr, ':', mark->len);
    if (colon == NULL) {
        return true;
    }
    s->client = slice_of(mark->ptr, (size_t)(colon + 1 - mark->ptr));
    slice_t rest;
    if (s->client.len == 1 || s->client.len > 1 + WRITER_BYTES_MAX ||
        !units_digits(slice_of(colon + 1, mark->len - s->client.len), &s->epoch, &rest) || rest.len < 2 ||
        rest.ptr[0] != ':') {
        return false;
    }
    s->overrides = rest.ptr[1] == 't';
    *mark = slice_of(rest.ptr + 1 + s->overrides, rest.len - 1 - s->overrides);
    return true;
}

static bool parse_since(const struct command_context *c, slice_t arg, struct since *s)
{
    const uint8_t *slash = arg.len > 0 ? memchr(arg.ptr, '/', arg.len) : NULL;
    *s = (struct since){0};
    if (slash == NULL || c->run->env.version < FEATURE_NUMBERED_WRITES) {
        return parse_mark(arg, &s->index, &s->group);
    }
    size_t len = (size_t)(slash - arg.ptr);
    slice_t mark = slice_of(arg.ptr, len);
    return (c->run->env.version < FEATURE_ORDERED_WRITES || parse_client(&mark, s)) &&
           parse_mark(mark, &s->index, &s->group) &&
           units_digits(slice_of(slash + 1, arg.len - len - 1), &s->number, &s->writer) && s->number != 0 &&
           s->writer.len > 1 && s->writer.len <= 1 + WRITER_BYTES_MAX && s->writer.ptr[0] == '/';
}

/* Each database has its own writers. */
static struct idem_key writer_key(const struct command_context *c, const struct since *s)
{
    return (struct idem_key){.id = s->writer, .scope = {.user = c->db + 1, .request = s->number}};
}

static struct idem_key client_key(const struct command_context *c, const struct since *s)
{
    return (struct idem_key){.id = s->client, .scope = {.user = c->db + 1, .request = s->epoch}};
}

static uint64_t highest_epoch(const struct command_context *c, const struct since *s)
{
    const struct idem *known = dedup_find_idem(&c->run->env.engine->dedup, client_key(c, s));
    return known != NULL ? known->scope.request : 0;
}

/* An ordinary mark admits a write if its key is unchanged. An overriding mark admits it whatever others have written,
 * unless its client has abandoned it and written again. That mark expires before the group can forget such a write. */
static bool mark_admits(const struct command_context *c, const struct since *s, const struct key *key)
{
    const struct execution *x = c->run;
    const struct engine_machine *m = x->env.engine;
    if (s->overrides) {
        return s->group == x->env.group && s->index <= m->now_ms && m->now_ms - s->index < remembered_ms(m) &&
               highest_epoch(c, s) <= s->epoch;
    }
    /* A position in another log says nothing about this one. */
    uint64_t index = s->group == x->env.group && s->index <= current_index(x) ? s->index : 0;
    return cache_sm_version(x->env.keys, key->name, &key->position) <= index;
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
    if (is_new && mark_admits(c, s, &key)) {
        return true;
    }
    /* Two copies of a process, restored from one memory image, give different writes the same number. */
    bool done = !is_new && last->scope.request == s->number &&
                slice_eq(idem_reply(last), slice_of(s->digest, sizeof s->digest));
    bool tells_period = !done && s->number != 0;
    bool offers_override = !done && s->client.len > 0;
    reply_with_mark(c, done, 2 + tells_period + offers_override);
    if (tells_period) {
        resp_int(c->reply, is_new ? (int64_t)remembered_ms(m) : 0);
    }
    if (offers_override) {
        char mark[40];
        snprintf(mark, sizeof mark, "t%llu@%u", (unsigned long long)m->now_ms, x->env.group);
        resp_bulk_str(c->reply, mark);
    }
    return false;
}

static void remember(struct engine_machine *m, struct idem_key key, slice_t digest)
{
    struct idem *last = dedup_find_idem(&m->dedup, key);
    if (last != NULL) {
        dedup_remove_idem(&m->dedup, last);
    }
    dedup_add_idem(&m->dedup, key, m->now_ms, 0, digest);
    dedup_advance(&m->dedup, (struct request_id){0}, 0, m->now_ms);
}

/* Makes the deletion of an absent key count as a change, so that delayed attempts are refused: those of this write if
 * it overrides, and those of writes that its client has abandoned. Returns false if the reply has an error. */
static bool record_absence(struct command_context *c, const struct since *s)
{
    struct key key;
    return (!s->overrides && s->epoch == 0) || c->run->current.changed ||
           (key_open_write(c, c->argv[1], KEY_ANY, &key) && key_modified(c, &key));
}

void since_finish(struct command_context *c, const struct since *s)
{
    if (c->reply->len == c->reply_start || c->reply->ptr[c->reply_start] == '-' || !record_absence(c, s)) {
        return;
    }
    reply_with_mark(c, true, 2);
    /* A unit that has changed nothing may be running outside the log, and is harmless to repeat. */
    if (s->number != 0 && c->run->current.changed) {
        struct engine_machine *m = writer_of(c->run)->engine;
        remember(m, writer_key(c, s), slice_of(s->digest, sizeof s->digest));
        if (s->epoch > 0 && s->epoch > highest_epoch(c, s)) {
            remember(m, client_key(c, s), SLICE_LIT(""));
        }
    }
}
