/* Checks the histories of the keyspace workloads across keys (docs/internals/simulator.md, "Keyspace").
 *
 * The log gives the order of the writes. The checker executes them in that order on a model, which shares no code with
 * the engine, and keeps every state. A read is assigned the oldest state that explains its reply and is not older than
 * one that it must follow. That decides linearizability without a search.
 *
 * - KS-once: An acknowledged write was executed exactly once, and a refused write was never executed. A write without
 *   an entry must change nothing in the model, and have the model's replies, in a state that a read could match.
 * - KS-result: The replies to a write equal those of the model.
 * - KS-read: A read matches a single state, which is at least as new as every state that any client had seen when the
 *   read was sent. A key may be absent as soon as it may have expired.
 * - KS-order: The commands of a connection take effect in order within a group. As exceptions, reads of different keys
 *   from cached copies may overlap, and XRANGE may overlap with any later read.
 * - KS-copy: Once a client has seen a state, no node could still serve an older value from its cache.
 * - KS-lease: Nor could a leader still read an older state under its lease, even if it is paused or cut off. */
#include "checks/check_keyspace.h"

#include "sim_cache.h"

#include "communication/resp.h"
#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/cache_node/coherence/cacher.h"
#include "nodes/doors/command.h"
#include "nodes/replicated/commands/blocking/attached_pops.h"
#include "nodes/replicated/engine/script_placement.h"
#include "nodes/keyspace/engine_service.h"
#include "nodes/node_state.h"
#include "utils/array.h"
#include "utils/errors.h"

#include <stdio.h>

/* A collection with more bytes than this is indexed, and has several leaves. */
enum { SEVERAL_LEAVES_BYTES = 4096 };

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

const struct model_key *keyspace_newest(struct sim *s, const struct sim_client *c, uint32_t key)
{
    const struct group_history *h =
        history_of(s, node_cache_group(s->nodes[c->node].node, slice_str(MODEL_KEY_NAMES[key])));
    return &h->states[h->n - 1].keys[key];
}

struct model_state keyspace_next_state(struct sim *s, const struct executed_unit *x)
{
    const struct group_history *h = history_of(s, x->group);
    struct model_state state = h->states[h->n - 1];
    state.index = x->index;
    return state;
}

uint32_t keyspace_add_state(struct sim *s, uint32_t group, const struct model_state *state)
{
    struct group_history *h = history_of(s, group);
    *array_push(h->states, h->n, h->cap) = *state;
    return h->n - 1;
}

void keyspace_count_restore(struct sim *s, uint32_t group, uint64_t index)
{
    const struct group_history *h = history_of(s, group);
    const struct model_state *state = &h->states[h->n - 1];
    bool has_tree = false;
    while (state->index > index) {
        state--;
    }
    for (const struct model_key *k = state->keys; k < state->keys + MODEL_KEYS; k++) {
        size_t bytes = 0;
        for (uint64_t i = 0; k->type >= MODEL_LIST && k->expire_ms == 0 && i < k->length; i++) {
            bytes += k->elements[i].expire_ms == 0 ? element_text_bytes(k->elements[i].id) : 0;
        }
        has_tree |= bytes > SEVERAL_LEAVES_BYTES;
    }
    s->r->tree_restores += has_tree;
}

/* --- The log */

struct keyspace_request *keyspace_request_with(const struct sim *s, uint64_t fingerprint)
{
    for (uint32_t i = s->keys->n_requests; i-- > 0;) {
        if (s->keys->requests[i].writes && s->keys->requests[i].fingerprint == fingerprint) {
            return &s->keys->requests[i];
        }
    }
    return NULL;
}

struct keyspace_request *keyspace_request_of(const struct sim *s, slice_t steps)
{
    struct reader r = reader_of(steps);
    uint64_t fingerprint = CSIM_HASH_NONE, number;
    for (struct step step; step_next(&r, &step);) {
        for (struct reader args = reader_of(step.bytes); step.kind == STEP_COMMAND && reader_left(&args) > 0;) {
            slice_t arg = reader_bytes(&args);
            if (arg.len > 2 && arg.ptr[0] == '#' && digits_u64(slice_of(arg.ptr + 1, arg.len - 2), &number)) {
                return s->keys->requests[number].writes ? &s->keys->requests[number] : NULL;
            }
            fingerprint = cache_hash(cache_hash(fingerprint, arg), SLICE_LIT(" "));
        }
    }
    return keyspace_request_with(s, fingerprint);
}

/* Reads the reply to the next command from the result of a unit. */
static slice_t next_reply(struct reader *body, enum request_form form)
{
    if (form == REQUEST_TRANSACTION) {
        return reader_bytes(body);
    }
    const uint8_t *start = body->p;
    resp_skip(body);
    return slice_of(start, (size_t)(body->p - start));
}

static void write_executed(struct sim *s, struct keyspace_request *q, const struct executed_unit *x)
{
    const struct sim_op *o = &s->ops[q->op];
    if (q->position != 0 || q->is_unlogged || o->status == OP_NOT_DONE) {
        sim_fail(s, "KS-once: op %llu was executed %s", (unsigned long long)q->op,
                 o->status != OP_NOT_DONE ? "twice" : "after it was refused");
    }
    struct model_state state = keyspace_next_state(s, x);
    struct model_call call = x->call;
    struct reader body = reader_of(x->body);
    char marker[16];
    snprintf(marker, sizeof marker, "#%u.", q->number);
    call.marker = slice_str(marker);
    call.call_us = o->call_us;
    if (q->form == REQUEST_SCRIPT) {
        resp_next(&body, &(struct resp_value){0});
    }
    q->group = x->group; /* Without a key, PUBLISH goes to a group that the client does not know. */
    for (uint32_t i = 0; i < q->n; i++) {
        call.reply = next_reply(&body, q->form);
        q->expected[i] = model_execute(&state, &q->commands[i], &call);
        if (q->commands[i].verb == VERB_PUBLISH) {
            messages_published(history_of(s, x->group), q, &q->commands[i]);
        }
    }
    q->position = keyspace_add_state(s, x->group, &state);
    TRACE(s, "op %llu is write %u of group %u", (unsigned long long)q->op, q->position, q->group);
}

/* Returns the reply of DEL, PEXPIRE, RENAME or COPY for an absent key. */
static slice_t absent_reply(enum verb verb)
{
    return verb == VERB_RENAME ? SLICE_LIT("-ERR no such key\r\n") : SLICE_LIT(":0\r\n");
}

static bool may_run_in_both_groups(const struct sim *s, const struct keyspace_request *q)
{
    return q->form == REQUEST_SINGLE && q->commands[0].verb >= VERB_DEL && q->commands[0].verb <= VERB_COPY &&
           node_types_keep_streams_apart(s);
}

bool keyspace_seeks_stream(const struct sim *s, const struct keyspace_request *q)
{
    struct reader absent = reader_of(absent_reply(q->commands[0].verb));
    if (q->missed_keys) {
        return family_type(s, q->commands[0].key / FAMILY_KEYS) != MODEL_STREAM;
    }
    return may_run_in_both_groups(s, q) && q->position != 0 &&
           q->expected[0] == reply_result_of(&absent, q->commands[0].verb);
}

static void unit_executed(struct sim *s, const struct unit *u, const struct executed_unit *x)
{
    struct reader steps = reader_of(u->steps);
    struct step first = {0};
    if (step_next(&steps, &first) && first.kind == STEP_HANDOVER) {
        blocking_pops_executed(s, x, first.bytes);
        return;
    }
    struct reader arguments = reader_of(first.bytes), body = reader_of(x->body);
    struct resp_value evicted;
    if (slice_ieq(reader_bytes(&arguments), "EVICTION.EVICT") && resp_next(&body, &evicted)) {
        s->r->evicted += evicted.type == RT_INT ? (uint64_t)evicted.num : 0;
        return;
    }
    struct keyspace_request *q = keyspace_request_of(s, u->steps);
    if (q != NULL && x->group != q->group && may_run_in_both_groups(s, q)) {
        /* Only --work collections sends such requests, and it has no streams. */
        if (!slice_eq(x->body, absent_reply(q->commands[0].verb))) {
            sim_fail(s, "KS-result: op %llu found its key in the group of the streams", (unsigned long long)q->op);
        }
        return;
    }
    /* The workload's script raises no error, so one that replies with an error has not run. */
    if (q != NULL && (q->form != REQUEST_SCRIPT || x->body.ptr[0] != '-')) {
        write_executed(s, q, x);
    }
}

/* Returns true if the unit is a transaction that has reached the ceiling after its writes, which then remain. */
static bool stopped_after_writing(const struct sim_node *n, const struct unit *u, const struct unit_result *result)
{
    enum error_word word;
    const struct keyspace_request *q = result->status == UNIT_REFUSED ? keyspace_request_of(n->sim, u->steps) : NULL;
    return q != NULL && q->commands[q->n - 1].verb == VERB_EXHAUST && error_find(result->body, &word) &&
           word == ERROR_LIMIT;
}

/* Replaces a redirection with the result that it holds, if the script has run in the group of its family. */
static void unwrap_redirection(struct sim *s, uint32_t group, const struct unit *u, struct unit_result *result)
{
    struct keyspace_request *q = keyspace_request_of(s, u->steps);
    struct redirection r;
    if (q != NULL && redirection_decode(result->body, &r) && r.kind != REDIRECT_RUN) {
        q->missed_keys |= r.kind == REDIRECT_IF_STREAM;
        if (group == q->group) {
            *result = (struct unit_result){.status = r.status, .body = r.body};
        }
    }
}

void engine_check_applied(struct sim_node *n, uint32_t group, const struct applied_op *e, const void *output)
{
    struct sim *s = n->sim;
    const struct engine_output *out = output;
    /* The first node to apply an entry speaks for all, because their states are compared (simulator.md, R5). */
    if (e->id != SERVICE_ENGINE || e->index != s->canon[group].count + 1) {
        return;
    }
    cache_check_written(s, group, out->line_writes);
    cache_check_written(s, group, out->other_writes);
    if (out->cleared) {
        cache_check_cleared(n, group);
    }
    struct reader units = reader_of(out->units), results = reader_of(out->results);
    struct reader pops = reader_of(out->attached_pops);
    struct unit_result result;
    struct executed_pop pop;
    bool has_pop = keyspace_on(s) && executed_pop_next(&pops, &pop);
    struct executed_unit x = {.group = group, .index = e->index, .log_ms = e->time_ms};
    if (keyspace_on(s)) {
        x.call = (struct model_call){.memory = &s->keys->memory,
                                     .now_ms = e->time_ms + n->node->groups[group].clock.downtime_ms,
                                     .may_lack_memory = keyspace_evicts(s)};
    }
    struct unit u;
    for (uint32_t i = 0; batch_next_unit(&units, &u) && unit_result_next(&results, u.flags, &result); i++) {
        s->r->units++;
        s->r->deferred += result.status >= UNIT_DEFERRED;
        if (keyspace_on(s) && result.status == UNIT_REDIRECTED) {
            unwrap_redirection(s, group, &u, &result);
        }
        if (keyspace_on(s) && guard_after(&u) == 0 &&
            (result.status == UNIT_DONE || stopped_after_writing(n, &u, &result))) {
            x.body = result.body;
            unit_executed(s, &u, &x);
        }
        for (; has_pop && pop.after_unit == i; has_pop = executed_pop_next(&pops, &pop)) {
            x.body = pop.result;
            blocking_pops_executed(s, &x, pop.op);
        }
    }
}

/* --- Replies */

/* Returns true if a read of the key has this result before any expiry, or after one that may have been reached. */
static bool explains(const struct sim *s, const struct model_key *k, const struct model_command *c, uint64_t result)
{
    uint64_t now_us = clocks_trusted(s) ? s->now_us : UINT64_MAX;
    bool fits = result == model_read(c, k, 0) ||
                (k->expire_ms != 0 && k->earliest_us <= now_us && result == model_read(c, k, k->expire_ms));
    for (uint64_t i = 0; k->type == MODEL_HASH && i < k->length && !fits; i++) {
        const struct model_element *e = &k->elements[i];
        fits = e->expire_ms != 0 && e->earliest_us <= now_us && result == model_read(c, k, e->expire_ms);
    }
    return fits;
}

/* Returns the oldest position, from `position` on, at which all reads of `q` have these results, or h->n. */
static uint32_t place_reads(const struct sim *s, const struct group_history *h, const struct keyspace_request *q,
                            const uint64_t *results, uint32_t position)
{
    for (uint32_t i = 0; i < q->n && position < h->n;) {
        bool fits = explains(s, &h->states[position].keys[q->commands[i].key], &q->commands[i], results[i]);
        i = fits ? i + 1 : 0;
        position += !fits;
    }
    return position;
}

/* Returns true if the write has these results and changes nothing when it finds this state at this key time. */
static bool does_nothing_at(const struct keyspace_request *q, const uint64_t *results, const struct model_state *state,
                            uint64_t now_ms)
{
    struct model_memory memory = {0};
    struct model_call call = {.memory = &memory, .marker = SLICE_LIT("#"), .now_ms = now_ms, .reply = SLICE_LIT("")};
    struct model_state after = *state;
    bool fits = true;
    for (uint32_t i = 0; i < q->n && fits; i++) {
        fits = q->commands[i].verb != VERB_PUBLISH && results[i] == model_execute(&after, &q->commands[i], &call) &&
               model_states_equal(state, &after, now_ms);
    }
    model_memory_fini(&memory);
    return fits;
}

/* Tries the time before any expiry, and each expiry that may have been reached. */
static bool does_nothing(const struct sim *s, const struct keyspace_request *q, const uint64_t *results,
                         const struct model_state *state)
{
    uint64_t now_us = clocks_trusted(s) ? s->now_us : UINT64_MAX;
    bool fits = does_nothing_at(q, results, state, 0);
    for (const struct model_key *k = state->keys; k < state->keys + MODEL_KEYS && !fits; k++) {
        fits = k->expire_ms != 0 && k->earliest_us <= now_us && does_nothing_at(q, results, state, k->expire_ms);
        for (uint64_t i = 0; k->type == MODEL_HASH && i < k->length && !fits; i++) {
            const struct model_element *e = &k->elements[i];
            fits = e->expire_ms != 0 && e->earliest_us <= now_us && does_nothing_at(q, results, state, e->expire_ms);
        }
    }
    return fits;
}

/* Works like place_reads() for a write that has no entry. */
static uint32_t place_unlogged(const struct sim *s, const struct group_history *h, const struct keyspace_request *q,
                               const uint64_t *results, uint32_t position)
{
    while (position < h->n && !does_nothing(s, q, results, &h->states[position])) {
        position++;
    }
    return position;
}

/* Returns true if a cached reference names the value of `k`. Its origin is the index of the entry that created it. */
static bool refers_to(const struct group_history *h, const struct cache_large_ref *ref, const struct model_key *k)
{
    if (k->type != MODEL_STRING || k->length != ref->bytes) {
        return false;
    }
    for (uint32_t i = h->n - 1; h->states[i].index >= ref->origin; i--) {
        for (uint32_t key = 0; h->states[i].index == ref->origin && key < MODEL_KEYS; key++) {
            if (h->states[i].keys[key].type == MODEL_STRING && h->states[i].keys[key].hash == k->hash) {
                return true;
            }
        }
    }
    return false;
}

/* Checks that no node could serve a state older than the one that a client has seen. Clients rarely read in the short
 * time in which a cached copy could be stale, so the copies are inspected directly. */
static void check_cached_copies(struct sim *s, uint32_t group, const struct group_history *h)
{
    static const struct model_command GET = {.verb = VERB_GET};
    for (uint32_t i = 0; i < s->n_nodes * MODEL_KEYS && !s->failed; i++) {
        const struct sim_node *n = &s->nodes[i / MODEL_KEYS];
        slice_t name = slice_str(MODEL_KEY_NAMES[i % MODEL_KEYS]);
        struct cacher_view line = {0};
        if (n->up && node_cache_group(n->node, name) == group) {
            node_cache_line(n->node, name, sim_node_mono_ms(s, n), &line);
        }
        struct cache_large_ref ref = {0}; /* No text of markers decodes as a reference. */
        bool fits = !line.readable, is_large = line.value.len > 0 && cache_get_large_ref(line.value, &ref);
        for (uint32_t position = h->seen; position < h->n && !fits; position++) {
            const struct model_key *k = &h->states[position].keys[i % MODEL_KEYS];
            fits = is_large             ? refers_to(h, &ref, k)
                   : line.value.len > 0 ? explains(s, k, &GET, cache_hash(CSIM_HASH_NONE, line.value))
                                        : k->type > MODEL_STRING || explains(s, k, &GET, RESULT_NULL);
        }
        if (!fits) {
            sim_fail(s, "KS-copy: a client has seen write %u of group %u, but n%u could still serve \"%.*s\" for %s",
                     h->seen, group, n->index + 1, (int)line.value.len,
                     line.value.len > 0 ? (char *)line.value.ptr : "", MODEL_KEY_NAMES[i % MODEL_KEYS]);
        }
    }
}

/* Checks likewise that no leader could read an older state under its lease, even if it is paused or cut off. */
static void check_leases(struct sim *s, uint32_t group, const struct group_history *h)
{
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        if (n->up && node_lease_read_index(n->node, group, sim_node_mono_ms(s, n)) < h->states[h->seen].index) {
            sim_fail(s, "KS-lease: a client has seen write %u of group %u, but n%u could still read without it",
                     h->seen, group, n->index + 1);
        }
    }
}

void keyspace_reveal(struct sim *s, uint32_t group, uint32_t position)
{
    struct group_history *h = history_of(s, group);
    if (position > h->seen) {
        h->seen = position;
        check_cached_copies(s, group, h);
        check_leases(s, group, h);
    }
}

static const char *check_write(const struct keyspace_request *q, const uint64_t *results, uint32_t after)
{
    if (q->position <= after) {
        return "KS-order: a write overtook an earlier command of its connection";
    }
    if (q->announced_early) {
        return "PS-read: a message was delivered before an earlier write of its connection was executed";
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
        results[i] = reply_result_of(&r, q->commands[i].verb);
    }
    uint32_t key = q->commands[0].key, position = q->position;
    bool cached = q->form == REQUEST_SINGLE && q->commands[0].verb <= VERB_TYPE && !consensus_is_bft(s->o.protocol);
    uint32_t after = cached ? newer(view->ordered, view->of_key[key]) : q->writes ? view->any : view->not_range;
    const char *broken = NULL;
    if (!valid || !reader_done(&r)) {
        broken = "a reply has the wrong shape";
    } else if (q->writes && q->position == 0) {
        position = place_unlogged(s, h, q, results, newer(after, q->seen_at_call));
        broken = position == h->n ? "KS-once: a write was acknowledged but not executed" : NULL;
        s->r->unlogged++;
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
    keyspace_reveal(s, q->group, position);
}

void keyspace_check_no_streams(struct sim *s, const struct keyspace_request *q, slice_t reply, bool skipped)
{
    struct keyspace_request read = *q;
    struct buf expected = {0}, types = {0};
    bool is_generic = true;
    read.writes = false;
    resp_array(&expected, q->n);
    resp_array(&types, q->n);
    for (uint32_t i = 0; i < q->n; i++) {
        enum verb verb = q->commands[i].verb;
        buf_append_slice(&expected, verb == VERB_TYPE ? SLICE_LIT("+none\r\n") : absent_reply(verb));
        resp_simple(&types, "none");
        is_generic &= verb_type(verb) != MODEL_STREAM;
        read.commands[i].verb = VERB_TYPE;
    }
    if (!is_generic || !slice_eq(reply, buf_slice(&expected))) {
        keyspace_check_reply(s, q, reply);
    } else if (!skipped) {
        keyspace_check_reply(s, &read, buf_slice(&types));
    }
    buf_fini(&expected);
    buf_fini(&types);
}
