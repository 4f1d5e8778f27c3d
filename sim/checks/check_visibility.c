/* Checks that writes to keys and locks become visible atomically and in order (see check_visibility.h).
 *
 * Each write has a unique number, its "mark". The writer sets that bit in two keys and acquires a shared lock with the
 * mark as its owner. Readers use LOCK.INFO and plain GETs, which a node may serve from its cache.
 *
 * T-seen: once any client has seen the mark of a transaction or script, every later GET on any node has its bit.
 * T-order: once a client has seen the lock of a pipeline, every later GET has the bits that the pipeline set before it.
 * Also, a LOCK.INFO that follows a LOCK.ACQUIRE in a pipeline sees that lock. */
#include "checks/check_visibility.h"

#include "sim_cache.h"

#include "communication/resp.h"
#include "nodes/cache_node/coherence/cacher.h"
#include "nodes/cache_node/cache_sim_probes.h"

#include <stdio.h>

enum { LOCK_MS = 1500, WRITES_OF_PIPELINE = 2 };
#define KEY_A "{bank}a"
#define KEY_B "{bank}b"
#define LOCK "{bank}marks"
#define OWNER "mark:"

/* These operations reuse two fields of struct sim_op: `owner` holds the mark, and `token` counts the successful replies
 * before the last one. */

/* Has another client read the lock at about the time at which a write that is sent now is applied. */
static void wake_reader(struct sim *s, const struct sim_client *writer)
{
    struct sim_client *c = &s->clients[(writer->index + 1) % s->n_clients];
    if (c != writer && c->state == CLIENT_IDLE) {
        s->bank.reader = c;
        client_wake(s, c, draw_exp(&c->prng, 2 * (s->latency_us_min + s->latency_us_mean) + s->disk_us_mean));
    }
}

uint8_t visibility_choose(struct sim *s, struct sim_client *c, uint64_t *mark)
{
    static const uint8_t FORMS[] = {VISIBILITY_EXEC,  VISIBILITY_SCRIPT, VISIBILITY_PIPELINE, VISIBILITY_OWN_LOCK,
                                    VISIBILITY_GET_A, VISIBILITY_GET_A,  VISIBILITY_GET_A,    VISIBILITY_GET_B,
                                    VISIBILITY_GET_B, VISIBILITY_GET_B,  VISIBILITY_INFO,     VISIBILITY_INFO};
    uint8_t form = FORMS[prng_below(&c->prng, sizeof FORMS)];
    if (form == VISIBILITY_PIPELINE && s->cache->back) {
        /* Use a transaction instead, because write-back caching may lose a write outside one. */
        form = VISIBILITY_EXEC;
    }
    if (form == VISIBILITY_SCRIPT && !s->cache->back) {
        form = VISIBILITY_UNDECLARED; /* The copies of its keys are invalidated only after it has been applied. */
    }
    if (s->bank.reader == c) {
        s->bank.reader = NULL;
        return VISIBILITY_INFO;
    }
    if (form >= VISIBILITY_GET_A) {
        return form;
    }
    if (s->bank.n_marks == SIM_MARKERS_MAX) {
        return VISIBILITY_GET_A;
    }
    *mark = s->bank.n_marks++;
    s->bank.marks[*mark] = (struct sim_marker){.atomic = form < VISIBILITY_PIPELINE};
    wake_reader(s, c);
    return form;
}

void visibility_write(const struct sim_op *o, struct buf *out)
{
    unsigned mark = (unsigned)o->owner;
    switch (o->mode) {
    case VISIBILITY_EXEC:
    case VISIBILITY_PIPELINE:
        buf_append_str(out, o->mode == VISIBILITY_EXEC ? "MULTI\r\n" : "");
        buf_printf(out, "SETBIT " KEY_A " %u 1\r\nSETBIT " KEY_B " %u 1\r\n", mark, mark);
        buf_printf(out, "LOCK.ACQUIRE " LOCK " SHARED OWNER " OWNER "%u TTL %d\r\n", mark, LOCK_MS);
        buf_append_str(out, o->mode == VISIBILITY_EXEC ? "exec\r\n" : "");
        break;
    case VISIBILITY_SCRIPT:
        buf_printf(out, "EVAL \"for i = 1, 2 do redis.call('SETBIT', KEYS[i], %u, 1) end ", mark);
        buf_printf(out, "redis.pcall('LOCK.ACQUIRE', KEYS[3], 'SHARED', 'OWNER', '" OWNER "%u', 'TTL', %d) ", mark,
                   LOCK_MS);
        buf_append_str(out, "return 1\" 3 " KEY_A " " KEY_B " " LOCK "\r\n");
        break;
    case VISIBILITY_UNDECLARED:
        buf_printf(out,
                   "EVAL \"for i = 1, 2 do redis.call('SETBIT', ARGV[i], ARGV[3], 1) end redis.pcall('LOCK.ACQUIRE', "
                   "KEYS[1], 'SHARED', 'OWNER', ARGV[4], 'TTL', %d) return 1\" 1 " LOCK " " KEY_A " " KEY_B " %u " OWNER
                   "%u\r\n",
                   LOCK_MS, mark, mark);
        break;
    case VISIBILITY_OWN_LOCK:
        buf_printf(out, "LOCK.ACQUIRE {bank}own%u EXCLUSIVE TTL 15000\r\nLOCK.INFO {bank}own%u\r\n", mark, mark);
        break;
    case VISIBILITY_GET_A:
        buf_append_str(out, "GET " KEY_A "\r\n");
        break;
    case VISIBILITY_GET_B:
        buf_append_str(out, "GET " KEY_B "\r\n");
        break;
    default:
        buf_append_str(out, "LOCK.INFO " LOCK "\r\n");
        break;
    }
}

uint32_t visibility_leading_replies(const struct sim_op *o)
{
    switch (o->mode) {
    case VISIBILITY_EXEC:
        return 4; /* MULTI's OK, and three times QUEUED. */
    case VISIBILITY_PIPELINE:
        return WRITES_OF_PIPELINE;
    case VISIBILITY_OWN_LOCK:
        return 1;
    default:
        return 0;
    }
}

/* Fails the run if a read could miss the write with this mark after a client had seen it. A pipeline counts only once
 * both its writes are acknowledged, which may happen after a reader sees the mark. */
static void check_mark(struct sim *s, uint64_t mark)
{
    const struct sim_marker *m = &s->bank.marks[mark];
    if (m->missed && (m->atomic || m->written)) {
        sim_fail(s, "%s: mark %llu was seen at %llu us, but could still be missed", m->atomic ? "T-seen" : "T-order",
                 (unsigned long long)mark, (unsigned long long)m->seen_us);
    }
}

static bool has_bit(slice_t value, uint64_t mark)
{
    return mark / 8 < value.len && (value.ptr[mark / 8] & 0x80 >> mark % 8) != 0;
}

/* Returns true if some node could serve `key` from its cache without the mark's bit set. Clients rarely read in the
 * short time in which a cached copy could be stale, so the caches are inspected directly. */
static bool some_line_misses(const struct sim *s, slice_t key, uint64_t mark)
{
    for (uint32_t i = 0; i < s->n_nodes; i++) {
        const struct sim_node *n = &s->nodes[i];
        struct cacher_view line = {0};
        if (n->up) {
            node_cache_line(n->node, key, sim_node_mono_ms(s, n), &line);
        }
        if (line.readable && !has_bit(line.value, mark)) {
            return true;
        }
    }
    return false;
}

static void on_mark_seen(struct sim *s, uint64_t mark)
{
    if (mark < s->bank.n_marks && s->bank.marks[mark].seen_us == 0) {
        struct sim_marker *m = &s->bank.marks[mark];
        m->seen_us = s->now_us;
        m->missed = some_line_misses(s, SLICE_LIT(KEY_A), mark) || some_line_misses(s, SLICE_LIT(KEY_B), mark);
        check_mark(s, mark);
    }
}

void visibility_on_leading_reply(struct sim *s, struct sim_op *o, slice_t reply)
{
    o->token += reply.ptr[0] != '-';
    if (o->mode == VISIBILITY_PIPELINE && o->token == WRITES_OF_PIPELINE) {
        s->bank.marks[o->owner].written = true;
        check_mark(s, o->owner);
    }
}

static void on_value(struct sim *s, const struct sim_op *o, slice_t value)
{
    for (uint32_t mark = 0; mark < s->bank.n_marks && !s->failed; mark++) {
        struct sim_marker *m = &s->bank.marks[mark];
        bool has = has_bit(value, mark);
        if (has && m->atomic) {
            on_mark_seen(s, mark);
        } else if (!has && m->seen_us != 0 && m->seen_us < o->call_us) {
            m->missed = true;
            check_mark(s, mark);
        }
    }
}

static void on_holders(struct sim *s, slice_t reply)
{
    const size_t prefix = sizeof OWNER - 1;
    struct reader r = reader_of(reply);
    struct resp_value v;
    while (reader_left(&r) > 0 && resp_next(&r, &v)) {
        if (v.type == RT_BULK && v.str.len > prefix && memcmp(v.str.ptr, OWNER, prefix) == 0) {
            uint64_t mark = 0;
            for (size_t i = prefix; i < v.str.len; i++) {
                mark = mark * 10 + (uint64_t)(v.str.ptr[i] - '0');
            }
            on_mark_seen(s, mark);
        }
    }
}

void visibility_on_ok(struct sim *s, const struct sim_op *o, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    resp_next(&r, &v);
    switch (o->mode) {
    case VISIBILITY_GET_A:
    case VISIBILITY_GET_B:
        on_value(s, o, v.type == RT_BULK ? v.str : SLICE_NONE);
        break;
    case VISIBILITY_INFO:
        on_holders(s, reply);
        break;
    case VISIBILITY_OWN_LOCK:
        if (o->token == 1 && memmem(reply.ptr, reply.len, "FREE", 4) != NULL) {
            sim_fail(s, "T-order: LOCK.INFO did not see the LOCK.ACQUIRE before it, mark %llu",
                     (unsigned long long)o->owner);
        }
        break;
    default:
        on_mark_seen(s, o->owner);
        break;
    }
}
