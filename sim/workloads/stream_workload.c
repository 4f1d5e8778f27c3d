/* The simulator's stream workload (--work streams). Clients append to a few streams, read them, and apply key commands
 * to them: DEL, PEXPIRE, PERSIST, RENAME, EXISTS and occasionally FLUSHALL. After the faults end, each client reads
 * every stream on every node.
 *
 * Streams come in pairs that are renamed to each other, and the history of each pair must be linearizable (wgl.h). An
 * entry's value identifies the XADD that wrote it, so a read shows which XADDs took effect and in which order.
 *
 * Some entries are long enough to be stored in fragments. Some reads are scripts, which every replica executes. */
#include "sim_cache.h"
#include "scenarios/gateways_scenario.h"

#include "communication/resp.h"
#include "utils/alloc.h"
#include "utils/errors.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    PAIRS = 3,
    NAMES = 2 * PAIRS,
    THINK_US_MEAN = 150000,
    GIVE_UP_US = 9000000,
    TTL_MS_MIN = 50,
    TTL_MS_MAX = 3000,
    BUDGET = 300000,
    LONG_FIELD_EVERY = 8,
    LONG_FIELD_BYTES = 9000
};
/* How a FORM_RANGE reads its stream. */
enum read_path { READ_PLAIN, READ_IN_SCRIPT, READ_COPY, READ_PATHS };
enum form {
    FORM_ADD = 1,
    FORM_ADD_NOMKSTREAM,
    FORM_RANGE,
    FORM_LEN,
    FORM_EXISTS,
    FORM_DEL,
    FORM_EXPIRE,
    FORM_PERSIST,
    FORM_RENAME,
    FORM_CLEAR,
    MODEL_EXPIRY
};
#define ANY UINT64_MAX /* Stands for a result that the client never received. */

bool streams_on(const struct sim *s)
{
    return s->o.work == SIM_WORK_STREAMS;
}

static const char *name_of(uint32_t i)
{
    static const char *const all[NAMES] = {"{s}0", "{s}1", "{t}0", "{t}1", "{u}0", "{u}1"};
    return all[i];
}

/* --- Encoding requests. In a sim_op, `mode` is the enum form, `resource` is the stream's index, `ttl_ms` is PEXPIRE's
 * argument or an enum read_path, `token` is the result, and `newest` is the entry ID that XADD returned. */

static void put_bulk(struct buf *b, const char *text)
{
    buf_printf(b, "$%zu\r\n%s\r\n", strlen(text), text);
}

static void entry_text(uint64_t op, char out[32])
{
    snprintf(out, 32, "e%llu.", (unsigned long long)op);
}

/* Appends the name of the field of the entry that an operation adds. */
static void put_field(uint64_t op, struct buf *out)
{
    size_t len = op % LONG_FIELD_EVERY == 0 ? op * 997 % LONG_FIELD_BYTES : 1;
    for (size_t i = 0; i < len; i++) {
        buf_put_u8(out, (uint8_t)('a' + (op + i) % 23));
    }
}

static bool is_field_of(uint64_t op, slice_t field)
{
    struct buf expected = {0};
    put_field(op, &expected);
    bool same = slice_eq(field, buf_slice(&expected));
    buf_fini(&expected);
    return same;
}

static void script_write(enum read_path path, const char *name, struct buf *out)
{
    char copy[16];
    snprintf(copy, sizeof copy, "%scopy", name);
    resp_array(out, 5);
    put_bulk(out, "EVAL");
    put_bulk(out, path == READ_IN_SCRIPT ? "return redis.call('XRANGE', KEYS[1], '-', '+')"
                                         : "redis.call('XLEN', KEYS[1]) redis.call('COPY', KEYS[1], KEYS[2]) "
                                           "local entries = redis.call('XRANGE', KEYS[2], '-', '+') "
                                           "redis.call('DEL', KEYS[2]) return entries");
    put_bulk(out, "2");
    put_bulk(out, name);
    put_bulk(out, copy);
}

static void add_write(uint64_t op, bool nomkstream, const char *name, struct buf *out)
{
    char text[32];
    entry_text(op, text);
    buf_printf(out, "*%d\r\n", nomkstream ? 6 : 5);
    put_bulk(out, "XADD");
    put_bulk(out, name);
    if (nomkstream) {
        put_bulk(out, "NOMKSTREAM");
    }
    put_bulk(out, "*");
    struct buf field = {0};
    put_field(op, &field);
    resp_bulk(out, buf_slice(&field));
    buf_fini(&field);
    put_bulk(out, text);
}

void streams_ask_write(const struct sim *s, uint64_t op, struct buf *out)
{
    static const char *const commands[] = {
        [FORM_RANGE] = "XRANGE",   [FORM_LEN] = "XLEN",        [FORM_EXISTS] = "EXISTS", [FORM_DEL] = "DEL",
        [FORM_EXPIRE] = "PEXPIRE", [FORM_PERSIST] = "PERSIST", [FORM_RENAME] = "RENAME", [FORM_CLEAR] = "FLUSHALL"};
    const struct sim_op *o = &s->ops[op];
    const char *name = name_of(o->resource);
    char ms[24];
    if (o->mode == FORM_ADD || o->mode == FORM_ADD_NOMKSTREAM) {
        add_write(op, o->mode == FORM_ADD_NOMKSTREAM, name, out);
        return;
    }
    if (o->mode == FORM_RANGE && o->ttl_ms != READ_PLAIN) {
        script_write((enum read_path)o->ttl_ms, name, out);
        return;
    }
    snprintf(ms, sizeof ms, "%u", o->ttl_ms);
    buf_printf(out, "*%d\r\n",
               o->mode == FORM_RANGE                              ? 4
               : o->mode == FORM_EXPIRE || o->mode == FORM_RENAME ? 3
               : o->mode == FORM_CLEAR                            ? 1
                                                                  : 2);
    put_bulk(out, commands[o->mode]);
    if (o->mode == FORM_CLEAR) {
        return;
    }
    put_bulk(out, name);
    if (o->mode == FORM_RANGE) {
        put_bulk(out, "-");
        put_bulk(out, "+");
    } else if (o->mode == FORM_EXPIRE) {
        put_bulk(out, ms);
    } else if (o->mode == FORM_RENAME) {
        put_bulk(out, name_of(o->resource ^ 1u));
    }
}

/* --- Client behaviour */

static void idle(struct sim *s, struct sim_client *c)
{
    c->state = CLIENT_IDLE;
    c->op = 0;
    client_wake(s, c, draw_exp(&c->prng, THINK_US_MEAN));
}

static uint64_t new_request(struct sim *s, struct sim_client *c, enum form form, uint32_t name)
{
    uint64_t op = op_new(s, c, OP_STREAM, name);
    struct sim_op *o = &s->ops[op];
    o->mode = (uint8_t)form;
    o->untracked = true;
    o->ttl_ms = form == FORM_EXPIRE ? (uint32_t)prng_range(&c->prng, TTL_MS_MIN, TTL_MS_MAX) : 0;
    if (form == FORM_RANGE) {
        /* The final reads must succeed, and a full memory refuses COPY. */
        o->ttl_ms = (uint32_t)(op % (s->healed ? READ_COPY : READ_PATHS));
    }
    TRACE(s, "client %u op %llu asks n%u: form %d of %s", c->index, (unsigned long long)op, c->node + 1, (int)form,
          name_of(name));
    return op;
}

static void wait_for(struct sim *s, struct sim_client *c, uint64_t op)
{
    c->op = op;
    c->state = CLIENT_WAITS;
    client_wake(s, c, GIVE_UP_US);
    op_send(s, c, op);
    if (chance(s, FAULT_CLIENT_DIES)) {
        fire(s, FAULT_CLIENT_DIES);
        client_wake(s, c, draw_exp(&s->prng, 30000));
    }
}

static enum form random_form(struct sim_client *c)
{
    static const uint8_t forms[] = {FORM_ADD,   FORM_ADD,   FORM_ADD,    FORM_ADD,     FORM_ADD,    FORM_ADD_NOMKSTREAM,
                                    FORM_RANGE, FORM_RANGE, FORM_RANGE,  FORM_RANGE,   FORM_LEN,    FORM_EXISTS,
                                    FORM_DEL,   FORM_DEL,   FORM_EXPIRE, FORM_PERSIST, FORM_RENAME, FORM_RENAME};
    return prng_chance(&c->prng, 15000) ? FORM_CLEAR : (enum form)forms[prng_below(&c->prng, sizeof forms)];
}

static uint64_t random_request(struct sim *s, struct sim_client *c, uint32_t pair)
{
    uint32_t key = 2 * pair + (uint32_t)prng_below(&c->prng, 2);
    enum form form = random_form(c);
    /* FLUSHALL would delete the keys that a run on older data checks. */
    return new_request(s, c, form == FORM_CLEAR && s->old_data != NULL ? FORM_DEL : form, key);
}

/* Sends one random command, or sometimes a pipeline of two or three, whose commands must take effect in order. */
static void send_random_commands(struct sim *s, struct sim_client *c)
{
    uint32_t pair = (uint32_t)prng_below(&c->prng, PAIRS),
             n = prng_chance(&c->prng, 150000) ? (uint32_t)prng_range(&c->prng, 2, 3) : 1;
    uint64_t op = random_request(s, c, pair);
    for (uint32_t i = 1; i < n && c->expect_count < SIM_EXPECT_MAX / 2; i++) {
        op_send(s, c, op);
        op = random_request(s, c, pair);
    }
    wait_for(s, c, op);
}

void streams_next(struct sim *s, struct sim_client *c)
{
    uint32_t node = sim_random_process(s, &c->prng);
    while (s->healed && c->drain_at < s->n_nodes * NAMES && !cache_serves(s, c->drain_at / NAMES)) {
        c->drain_at += NAMES;
    }
    if (s->healed && c->drain_at >= s->n_nodes * NAMES) {
        c->state = CLIENT_STOPPED;
        client_close(s, c);
        return;
    }
    node = s->healed ? c->drain_at / NAMES : node;
    if (c->conn >= 0 && (s->healed ? c->node != node : prng_chance(&c->prng, 15000))) {
        client_close(s, c);
    }
    if ((c->conn < 0 && !client_connect(s, c, node)) || c->expect_count > SIM_EXPECT_MAX / 2) {
        idle(s, c);
    } else if (s->healed) {
        wait_for(s, c, new_request(s, c, FORM_RANGE, c->drain_at % NAMES));
    } else {
        send_random_commands(s, c);
    }
}

void streams_client_answered(struct sim *s, struct sim_client *c, uint64_t op)
{
    const struct sim_op *o = &s->ops[op];
    if (op != c->op || c->state != CLIENT_WAITS) {
        return; /* This is not the last reply of the pipeline. */
    }
    if (s->healed && o->status != OP_OK) {
        client_close(s, c);
    } else if (s->healed && o->call_us >= s->healed_us && c->node == c->drain_at / NAMES) {
        c->drain_at++;
    }
    idle(s, c);
}

/* --- Handling replies */

/* Returns the number of the operation that wrote an entry, from the entry's value "e<number>.". */
static uint64_t entry_of(slice_t text)
{
    uint64_t op = 0;
    for (size_t i = 1; i + 1 < text.len; i++) {
        op = op * 10 + (uint64_t)(text.ptr[i] - '0');
    }
    return op;
}

/* Converts an entry ID such as "1700000000000-1" to one number, preserving the order of IDs. */
static uint64_t entry_id(slice_t text)
{
    uint64_t ms = 0, seq = 0;
    size_t i = 0;
    for (; i < text.len && text.ptr[i] != '-'; i++) {
        ms = ms * 10 + (uint64_t)(text.ptr[i] - '0');
    }
    for (i++; i < text.len; i++) {
        seq = seq * 10 + (uint64_t)(text.ptr[i] - '0');
    }
    return ms << 16 | (seq & 0xffff);
}

/* Reads the `count` entries of an XRANGE reply, and sets *hash to an order-dependent hash of them, or to 0 if there are
 * none. Returns false if the reply is malformed. */
static bool read_entries(struct sim *s, struct reader *r, uint32_t count, uint64_t *hash)
{
    struct resp_value v, field = {0};
    *hash = count > 0 ? CSIM_HASH_NONE : 0;
    for (uint32_t i = 0; i < count; i++) {
        bool ok = resp_next(r, &v) && v.type == RT_ARRAY && v.count == 2 && resp_next(r, &v) && v.type == RT_BULK &&
                  resp_next(r, &v) && v.type == RT_ARRAY && v.count == 2 && resp_next(r, &field) && resp_next(r, &v) &&
                  v.type == RT_BULK;
        uint64_t op = ok ? entry_of(v.str) : 0;
        if (op == 0 || op >= s->n_ops || !is_field_of(op, field.str)) {
            return false;
        }
        *hash = cache_hash(*hash, v.str);
        /* Record in `grant_us` when the entry was first read: its XADD must have taken effect by then. */
        s->ops[op].grant_us = s->ops[op].grant_us != 0 ? s->ops[op].grant_us : s->now_us;
    }
    return reader_done(r);
}

void streams_on_ok(struct sim *s, struct sim_op *o, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    bool ok = resp_next(&r, &v);
    o->status = OP_OK;
    o->token = v.type == RT_INT ? (uint64_t)v.num : v.type != RT_NULL;
    switch ((enum form)o->mode) {
    case FORM_ADD:
    case FORM_ADD_NOMKSTREAM:
        ok = v.type == RT_BULK || (v.type == RT_NULL && o->mode == FORM_ADD_NOMKSTREAM);
        o->newest = v.type == RT_BULK ? entry_id(v.str) : 0;
        break;
    case FORM_RANGE:
        ok = v.type == RT_ARRAY && read_entries(s, &r, (uint32_t)v.count, &o->token);
        break;
    case FORM_CLEAR:
    case FORM_RENAME:
        ok = v.type == RT_SIMPLE;
        break;
    default:
        ok = v.type == RT_INT;
        break;
    }
    if (!ok) {
        sim_fail(s, "a stream command of form %u got an unexpected reply: %.*s", o->mode,
                 (int)(reply.len < 160 ? reply.len : 160), (const char *)reply.ptr);
    }
}

void streams_on_error(struct sim *s, struct sim_op *o, slice_t text)
{
    enum error_word w = ERROR_ERR;
    bool known = error_find(text, &w);
    if (o->mode == FORM_RENAME && slice_eq(text, SLICE_LIT("ERR no such key"))) {
        o->status = OP_OK;
        o->token = 0;
    } else if (!known || w == ERROR_NOSERVICE || w == ERROR_CROSSGROUP ||
               (w == ERROR_ERR && !client_was_cut_short(s, text))) {
        sim_fail(s, "a stream command of form %u got an unexpected error: %.*s", o->mode,
                 (int)(text.len < 160 ? text.len : 160), (const char *)text.ptr);
        /* A FLUSHALL that fails may have been applied in part. */
    } else if (w == ERROR_UNCERTAIN || o->mode == FORM_CLEAR) {
        s->r->answers_uncertain++;
        o->status = OP_UNKNOWN;
    } else {
        o->status = OP_NOT_DONE;
    }
}

/* --- The model for the linearizability check, which treats the two streams of a pair as one object. */

/* The model's state for one stream. W_HASH is the hash of its entries, or 0 if the key does not exist. W_LEN is their
 * number. W_TTL is the earliest time at which it may expire, or 0. W_ID is the highest entry ID returned to a
 * client. */
enum { W_HASH, W_LEN, W_TTL, W_ID, W_COUNT };

/* The hash of a stream that contains an entry which no client ever read is HASH_UNSEEN. No XRANGE returned such a
 * stream, so its exact contents do not matter, and the linearizability search need not try every order of those
 * entries. */
/* Marks an XADD whose entry no client read. It shares wgl_op.arg[2] with the entry ID. */
#define UNSEEN (UINT64_C(1) << 63)
enum { HASH_UNSEEN = 1 };

static void model_init(struct wgl_state *st)
{
    *st = (struct wgl_state){{0}};
}

static bool result_matches(const struct wgl_op *op, uint64_t result)
{
    return op->result == ANY || op->result == result;
}

static bool model_add(uint64_t *w, const struct wgl_op *op)
{
    char text[32];
    uint64_t id = op->arg[2] & ~UNSEEN;
    if (id != 0 && id <= w[W_ID]) {
        return false;
    }
    w[W_ID] = id != 0 ? id : w[W_ID];
    w[W_LEN]++;
    if (op->arg[2] & UNSEEN || w[W_HASH] == HASH_UNSEEN) {
        w[W_HASH] = HASH_UNSEEN;
        return true;
    }
    entry_text(op->arg[1], text);
    w[W_HASH] = cache_hash(w[W_HASH] != 0 ? w[W_HASH] : CSIM_HASH_NONE, slice_str(text));
    return true;
}

static bool model_delete(uint64_t *w)
{
    memset(w, 0, W_COUNT * sizeof *w);
    return true;
}

static bool model_rename(uint64_t *from, uint64_t *to, const struct wgl_op *op)
{
    if (from[W_HASH] == 0 || !result_matches(op, 1)) {
        return from[W_HASH] == 0 && result_matches(op, 0);
    }
    memcpy(to, from, W_COUNT * sizeof *to);
    return model_delete(from);
}

static bool model_set_ttl(uint64_t *w, const struct wgl_op *op, uint64_t ttl)
{
    bool applies = w[W_HASH] != 0 && (ttl != 0 || w[W_TTL] != 0);
    w[W_TTL] = applies ? ttl : w[W_TTL];
    return result_matches(op, applies);
}

/* Applies one operation to the model, and returns false if its result is impossible in this state. arg[0] selects the
 * stream of the pair. For XADD, arg[1] is the operation's number and arg[2] the entry ID. For PEXPIRE and MODEL_EXPIRY,
 * arg[2] is the earliest time of the expiry. */
static bool model_step(struct wgl_state *st, const struct wgl_op *op)
{
    uint64_t *w = &st->w[op->arg[0] * W_COUNT], *other = &st->w[(op->arg[0] ^ 1u) * W_COUNT];
    bool exists = w[W_HASH] != 0;
    switch (op->kind) {
    case FORM_ADD:
        return model_add(w, op);
    case FORM_ADD_NOMKSTREAM:
        /* XADD NOMKSTREAM may miss a stream that is being created, deleted or renamed, so a null reply is always
         * accepted. */
        return op->result == 0 || model_add(w, op);
    case FORM_RANGE:
        return op->result == w[W_HASH];
    case FORM_LEN:
        return op->result == w[W_LEN];
    case FORM_EXISTS:
        return op->result == exists;
    case FORM_DEL:
        return result_matches(op, exists) && model_delete(w);
    case FORM_EXPIRE:
        return model_set_ttl(w, op, op->arg[2]);
    case FORM_PERSIST:
        return model_set_ttl(w, op, 0);
    case FORM_RENAME:
        return model_rename(w, other, op);
    case FORM_CLEAR:
        return model_delete(w); /* FLUSHALL deletes each stream separately. */
    case MODEL_EXPIRY:
        return w[W_TTL] == op->arg[2] ? model_delete(w) : other[W_TTL] == op->arg[2] && model_delete(other);
    default:
        return false;
    }
}

static const struct wgl_model model = {model_init, model_step, 6, 0};

static uint64_t earliest_expiry_us(const struct sim_op *o)
{
    uint64_t us = o->ttl_ms * UINT64_C(10) * (100 - TTL_MARGIN_PERCENT);
    return o->call_us + us - (us > 3000 ? 3000 : 0);
}

static size_t clear_to_model_ops(const struct sim_op *o, struct wgl_op *out)
{
    for (uint32_t i = 0; i < 2; i++) {
        out[i] = (struct wgl_op){.kind = FORM_CLEAR,
                                 .call_at = o->call_us,
                                 .return_at = o->status == OP_OK ? o->return_us : WGL_NEVER,
                                 .arg = {i, 0, 0}};
    }
    return 2;
}

/* Converts a client operation to operations of the model in `out`, and returns their number, from 0 to 2. */
static size_t to_model_ops(const struct sim *s, uint64_t op, struct wgl_op *out)
{
    const struct sim_op *o = &s->ops[op];
    bool reads = o->mode == FORM_RANGE || o->mode == FORM_LEN || o->mode == FORM_EXISTS, done = o->status == OP_OK;
    if (o->status == OP_NOT_DONE || (!done && reads)) {
        return 0;
    }
    if (o->mode == FORM_CLEAR) {
        return clear_to_model_ops(o, out);
    }
    bool adds = o->mode == FORM_ADD || o->mode == FORM_ADD_NOMKSTREAM;
    out[0] = (struct wgl_op){.kind = o->mode,
                             .call_at = o->call_us,
                             .return_at = o->return_us,
                             .arg = {o->resource % 2},
                             .result = o->token};
    /* An XADD whose entry no client read gets 0 instead of its operation number. Such XADDs then look alike, so the
     * linearizability search can treat them as interchangeable. */
    if (adds) {
        out[0].arg[1] = o->grant_us != 0 ? op : 0;
        out[0].arg[2] = (done ? o->newest : 0) | (o->grant_us == 0 ? UNSEEN : 0);
    }
    if (!done) {
        out[0].return_at = adds && o->grant_us != 0 ? o->grant_us : WGL_NEVER;
        out[0].result = ANY;
    }
    if (o->mode != FORM_EXPIRE || out[0].result == 0) {
        return 1;
    }
    /* The time also identifies the expiry, so it must differ between the commands of a pipeline. */
    out[0].arg[2] = (clocks_trusted(s) ? earliest_expiry_us(o) : o->call_us) - op % SIM_EXPECT_MAX;
    out[1] = (struct wgl_op){
        .kind = MODEL_EXPIRY, .call_at = out[0].arg[2], .return_at = WGL_NEVER, .arg = {0, 0, out[0].arg[2]}};
    return 2;
}

struct history {
    struct wgl_op *ops;
    uint64_t *numbers; /* The client operation behind each element of `ops`. */
    size_t n;
};

static void trace_history(struct sim *s, const struct history *h, size_t from)
{
    for (size_t i = from > 20 ? from - 20 : 0; i < h->n && i < from + 20; i++) {
        const struct wgl_op *o = &h->ops[i];
        TRACE(s, "op %llu form %u of %llu from %llu to %lld gives %llx", (unsigned long long)h->numbers[i], o->kind,
              (unsigned long long)o->arg[0], (unsigned long long)o->call_at, (long long)o->return_at,
              (unsigned long long)o->result);
    }
}

static void collect(const struct sim *s, uint32_t pair, struct history *h)
{
    h->n = 0;
    for (uint64_t i = 1; i < s->n_ops; i++) {
        if (s->ops[i].kind == OP_STREAM && (s->ops[i].resource / 2 == pair || s->ops[i].mode == FORM_CLEAR)) {
            h->numbers[h->n] = h->numbers[h->n + 1] = i;
            h->n += to_model_ops(s, i, &h->ops[h->n]);
        }
    }
}

static void check_pair(struct sim *s, uint32_t pair, struct history *h)
{
    size_t deepest, blocked;
    collect(s, pair, h);
    enum wgl_verdict v = wgl_check(&model, h->ops, h->n, BUDGET, &deepest, &blocked);
    s->r->checked_ops += h->n;
    if (v == WGL_OK) {
        return;
    }
    trace_history(s, h, blocked);
    const struct wgl_op *o = &h->ops[blocked];
    if (v == WGL_UNKNOWN) {
        s->r->undecided++;
        TRACE(s, "unknown: %s and %s, %zu operations, %zu placed, stuck at op %llu", name_of(2 * pair),
              name_of(2 * pair + 1), h->n, deepest, (unsigned long long)h->numbers[blocked]);
        return;
    }
    sim_fail(s,
             "MC3: %s and %s are not linearizable: %zu of %zu placed, stuck at op %llu (form %u, called %llu us, "
             "answered %lld us)",
             name_of(2 * pair), name_of(2 * pair + 1), deepest, h->n, (unsigned long long)h->numbers[blocked], o->kind,
             (unsigned long long)o->call_at, (long long)o->return_at);
}

void streams_history_check(struct sim *s)
{
    struct history h = {.ops = xmalloc(2 * s->n_ops * sizeof *h.ops),
                        .numbers = xmalloc((2 * s->n_ops + 1) * sizeof *h.numbers)};
    for (uint32_t pair = 0; pair < PAIRS && streams_on(s) && !s->failed; pair++) {
        check_pair(s, pair, &h);
    }
    free(h.ops);
    free(h.numbers);
}
