/* Checks the histories of the keyspace workload across keys (docs/internals/simulator.md, "Keyspace").
 *
 * The log gives the order of the writes. The checker executes them in that order on a model, which shares no code with
 * the engine, and keeps every state. A read is assigned the oldest state that explains its reply and is not older than
 * one that it must follow. That decides linearizability without a search. */
#include "check_keyspace.h"

#include "sim_cache.h"

#include "communication/resp.h"
#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/cache_node/coherence/cacher.h"
#include "nodes/doors/command.h"
#include "nodes/keyspace/engine_service.h"
#include "nodes/node_state.h"
#include "utils/array.h"

#include <stdio.h>

/* A result is a number: an integer reply itself, the hash of a text, or one of these. */
#define RESULT_NULL UINT64_MAX
#define RESULT_ENTRY_ID (UINT64_MAX - 1)

static uint64_t text_result(const char *text)
{
    return cache_hash(CSIM_HASH_NONE, slice_str(text));
}

static uint32_t newer(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
}

static struct group_history *history_of(struct sim *s, uint32_t group)
{
    struct group_history *h = &s->keys->groups[group];
    if (h->n == 0) {
        *array_push(h->states, h->n, h->cap) = (struct model_state){0};
    }
    return h;
}

/* --- The model */

static const struct model_key ABSENT = {.hash = CSIM_HASH_NONE};

static uint64_t read_result(enum verb verb, const struct model_key *k)
{
    static const char *const TYPES[] = {"none", "string", "stream"};
    if (verb == VERB_TYPE) {
        return text_result(TYPES[k->type]);
    }
    if (verb == VERB_MGET) {
        return k->type == MODEL_STRING ? k->hash : RESULT_NULL;
    }
    if (k->type == MODEL_ABSENT) {
        return verb == VERB_GET ? RESULT_NULL : verb == VERB_XLEN ? 0 : CSIM_HASH_NONE;
    }
    if ((k->type == MODEL_STRING) != (verb == VERB_GET)) {
        return text_result("WRONGTYPE");
    }
    return verb == VERB_XLEN ? k->length : k->hash;
}

/* The request that the model is executing. */
struct model_call {
    slice_t marker;
    uint64_t now_ms, call_us;
};

static uint64_t model_store(struct model_key *stored, struct model_key k, enum verb verb, slice_t value)
{
    bool is_stream = verb == VERB_XADD;
    if (k.type != MODEL_ABSENT && (k.type == MODEL_STREAM) != is_stream) {
        return text_result("WRONGTYPE");
    }
    k.type = is_stream ? MODEL_STREAM : MODEL_STRING;
    k.length += is_stream ? 1 : value.len;
    k.hash = cache_hash(k.hash, value);
    *stored = k;
    return is_stream ? RESULT_ENTRY_ID : verb == VERB_APPEND ? k.length : text_result("OK");
}

static uint64_t model_execute(struct model_state *state, const struct model_command *c, const struct model_call *call)
{
    struct model_key *stored = &state->keys[c->key];
    bool exists = stored->type != MODEL_ABSENT && (stored->expire_ms == 0 || stored->expire_ms > call->now_ms);
    struct model_key k = exists ? *stored : ABSENT;
    switch (c->verb) {
    case VERB_SET:
    case VERB_APPEND:
    case VERB_XADD:
        return model_store(stored, c->verb == VERB_SET ? ABSENT : k, c->verb, call->marker);
    case VERB_DEL:
        *stored = exists ? ABSENT : *stored;
        return exists;
    case VERB_PEXPIRE:
        if (exists) {
            stored->expire_ms = call->now_ms + c->arg;
            stored->earliest_us = call->call_us + c->arg * UINT64_C(10) * (100 - TTL_MARGIN_PERCENT) - 3000;
        }
        return exists;
    case VERB_RENAME:
        if (exists) {
            state->keys[c->arg] = k;
            *stored = ABSENT;
        }
        return text_result(exists ? "OK" : "ERR");
    default:
        return read_result(c->verb, &k);
    }
}

/* --- The log */

/* Returns the marker among a unit's arguments, and sets *number to its number. Returns an empty slice if there is none.
 */
static slice_t find_marker(const struct unit *u, uint64_t *number)
{
    struct reader steps = reader_of(u->steps);
    for (struct step step; step_next(&steps, &step);) {
        for (struct reader args = reader_of(step.bytes); step.kind == STEP_COMMAND && reader_left(&args) > 0;) {
            slice_t arg = reader_bytes(&args);
            const uint8_t *at = arg.len > 0 && arg.ptr[arg.len - 1] == '.' ? memchr(arg.ptr, '#', arg.len) : NULL;
            size_t len = at != NULL ? (size_t)(arg.ptr + arg.len - at) : 0;
            if (len > 2 && digits_u64(slice_of(at + 1, len - 2), number)) {
                return slice_of(at, len);
            }
        }
    }
    return SLICE_NONE;
}

static void write_executed(struct sim *s, struct keyspace_request *q, struct model_call call)
{
    struct group_history *h = history_of(s, q->group);
    const struct sim_op *o = &s->ops[q->op];
    if (q->position != 0 || o->status == OP_NOT_DONE) {
        sim_fail(s, "KS-once: op %llu was executed %s", (unsigned long long)q->op,
                 q->position != 0 ? "twice" : "after it was refused");
    }
    struct model_state state = h->states[h->n - 1];
    call.call_us = o->call_us;
    for (uint32_t i = 0; i < q->n; i++) {
        q->expected[i] = model_execute(&state, &q->commands[i], &call);
    }
    q->position = h->n;
    *array_push(h->states, h->n, h->cap) = state;
    TRACE(s, "op %llu is write %u of group %u", (unsigned long long)q->op, q->position, q->group);
}

void engine_check_applied(struct sim_node *n, uint32_t group, const struct applied_op *e, const void *output)
{
    struct sim *s = n->sim;
    const struct engine_output *out = output;
    /* The first node to apply an entry speaks for all, because their states are compared (simulator.md, R5). */
    if (e->id != SERVICE_ENGINE || e->index != s->canon[group].count + 1) {
        return;
    }
    cache_check_written(s, out->line_writes);
    cache_check_written(s, out->other_writes);
    if (out->cleared) {
        cache_check_cleared(n, group);
    }
    struct reader units = reader_of(out->units), results = reader_of(out->results);
    struct unit_result result;
    for (struct unit u; batch_next_unit(&units, &u) && unit_result_next(&results, u.flags, &result);) {
        uint64_t number = 0;
        slice_t marker = keyspace_on(s) && result.status == UNIT_DONE ? find_marker(&u, &number) : SLICE_NONE;
        s->r->units++;
        s->r->deferred += result.status >= UNIT_DEFERRED;
        /* The workload's script raises no error, so one that replies with an error has not run. */
        if (marker.len > 0 && (s->keys->requests[number].form != REQUEST_SCRIPT || result.body.ptr[0] != '-')) {
            uint64_t now_ms = e->time_ms + n->node->groups[group].clock.downtime_ms;
            write_executed(s, &s->keys->requests[number], (struct model_call){.marker = marker, .now_ms = now_ms});
        }
    }
}

/* --- Replies */

/* Reads one reply as a result. That of XRANGE is the hash of the values of its entries. */
static uint64_t next_result(struct reader *r)
{
    struct resp_value v = {0};
    uint64_t hash = CSIM_HASH_NONE;
    resp_next(r, &v);
    switch (v.type) {
    case RT_NULL:
        return RESULT_NULL;
    case RT_INT:
        return (uint64_t)v.num;
    case RT_ARRAY:
        for (uint32_t left = v.count; left > 0 && resp_next(r, &v); left--) {
            left += v.type == RT_ARRAY ? v.count : 0;
            hash = v.type == RT_BULK && v.str.len > 0 && v.str.ptr[0] == '#' ? cache_hash(hash, v.str) : hash;
        }
        return hash;
    case RT_ERROR:
        for (size_t i = 0; i < v.str.len; i++) {
            v.str.len = v.str.ptr[i] == ' ' ? i : v.str.len;
        }
        return cache_hash(hash, v.str);
    default:
        return v.str.len > 0 && v.str.ptr[0] >= '0' && v.str.ptr[0] <= '9' ? RESULT_ENTRY_ID : cache_hash(hash, v.str);
    }
}

static bool explains(const struct sim *s, const struct model_key *k, enum verb verb, uint64_t result)
{
    bool may_have_expired = k->expire_ms != 0 && (k->earliest_us <= s->now_us || !clocks_trusted(s));
    return result == read_result(verb, k) || (may_have_expired && result == read_result(verb, &ABSENT));
}

/* Returns the oldest position, from `position` on, at which all reads of `q` have these results, or h->n. */
static uint32_t place_reads(const struct sim *s, const struct group_history *h, const struct keyspace_request *q,
                            const uint64_t *results, uint32_t position)
{
    for (uint32_t i = 0; i < q->n && position < h->n;) {
        bool fits = explains(s, &h->states[position].keys[q->commands[i].key], q->commands[i].verb, results[i]);
        i = fits ? i + 1 : 0;
        position += !fits;
    }
    return position;
}

/* Checks that no node could serve a state older than the one that a client has seen. Clients rarely read in the short
 * time in which a cached copy could be stale, so the copies are inspected directly. */
static void check_cached_copies(struct sim *s, uint32_t group, const struct group_history *h)
{
    for (uint32_t i = 0; i < s->n_nodes * MODEL_KEYS && !s->failed; i++) {
        const struct sim_node *n = &s->nodes[i / MODEL_KEYS];
        slice_t name = slice_str(MODEL_KEY_NAMES[i % MODEL_KEYS]);
        struct cacher_view line = {0};
        if (n->up && node_cache_group(n->node, name) == group) {
            node_cache_line(n->node, name, sim_node_mono_ms(s, n), &line);
        }
        bool fits = !line.readable;
        for (uint32_t position = h->seen; position < h->n && !fits; position++) {
            const struct model_key *k = &h->states[position].keys[i % MODEL_KEYS];
            fits = line.value.len > 0 ? explains(s, k, VERB_GET, cache_hash(CSIM_HASH_NONE, line.value))
                                      : k->type == MODEL_STREAM || explains(s, k, VERB_GET, RESULT_NULL);
        }
        if (!fits) {
            sim_fail(s, "KS-copy: a client has seen write %u of group %u, but n%u could still serve \"%.*s\" for %s",
                     h->seen, group, n->index + 1, (int)line.value.len,
                     line.value.len > 0 ? (char *)line.value.ptr : "", MODEL_KEY_NAMES[i % MODEL_KEYS]);
        }
    }
}

static const char *check_write(const struct keyspace_request *q, const uint64_t *results, uint32_t after)
{
    if (q->position == 0) {
        return "KS-once: a write was acknowledged but not executed";
    }
    if (q->position <= after) {
        return "KS-order: a write overtook an earlier command of its connection";
    }
    return memcmp(results, q->expected, q->n * sizeof *results) != 0 ? "KS-result: a write differs from the model"
                                                                     : NULL;
}

void keyspace_check_reply(struct sim *s, const struct keyspace_request *q, slice_t reply)
{
    struct group_history *h = history_of(s, q->group);
    struct client_view *view = &h->clients[s->ops[q->op].client];
    struct reader r = reader_of(reply);
    struct resp_value head;
    uint64_t results[REQUEST_COMMANDS] = {0};
    bool valid = q->form == REQUEST_SINGLE || (resp_next(&r, &head) && head.type == RT_ARRAY && head.count == q->n);
    for (uint32_t i = 0; i < q->n && valid; i++) {
        results[i] = next_result(&r);
    }
    uint32_t key = q->commands[0].key, position = q->position;
    bool cached = q->form == REQUEST_SINGLE && q->commands[0].verb <= VERB_TYPE && !consensus_is_bft(s->o.protocol);
    uint32_t after = cached ? newer(view->ordered, view->of_key[key]) : q->writes ? view->any : view->not_range;
    const char *broken = NULL;
    if (!valid || !reader_done(&r)) {
        broken = "a reply has the wrong shape";
    } else if (q->writes) {
        broken = check_write(q, results, after);
    } else if ((position = place_reads(s, h, q, results, newer(after, q->seen_at_call))) == h->n) {
        broken = place_reads(s, h, q, results, q->seen_at_call) < h->n
                     ? "KS-order: a read overtook an earlier command of its connection"
                     : "KS-read: a read is stale, or matches no state";
    }
    if (broken != NULL) {
        sim_fail(s, "%s: op %llu at write %u of group %u, after %u and %u, got %.*s", broken, (unsigned long long)q->op,
                 position, q->group, after, q->seen_at_call, (int)(reply.len < 160 ? reply.len : 160),
                 (const char *)reply.ptr);
        return;
    }
    s->r->checked_ops++;
    view->any = newer(view->any, position);
    if (q->commands[0].verb != VERB_XRANGE) {
        view->not_range = newer(view->not_range, position);
        *(cached ? &view->of_key[key] : &view->ordered) = position;
    }
    if (position > h->seen) {
        h->seen = position;
        check_cached_copies(s, q->group, h);
    }
}
