/* The simulator's transaction workload (--work transactions). Clients transfer money between accounts in one group,
 * using MULTI, WATCH or a script, and audit all accounts in one transaction. Accounts start at zero and may go
 * negative.
 *
 * Every audit checks two properties. T-sum: the balances add up to zero. T-count: the number of applied transfers is at
 * least the number acknowledged before the audit started, and at most the number requested. */
#include "checks/check_visibility.h"
#include "scenarios/gateways_scenario.h"
#include "sim_cache.h"

#include "communication/resp.h"
#include "nodes/service_ids.h"
#include "utils/errors.h"

#include <stdio.h>

enum { ACCOUNTS = 5, THINK_US_MEAN = 40000, GIVE_UP_US = 9000000, LEAD_MULTI = 1 /* OK */ };
/* The kinds of operation, stored in sim_op.mode. An optimistic transfer takes three in sequence: FORM_WATCH, FORM_READ
 * and FORM_SWAP. FORM_NOISE writes an unrelated key. */
enum form { FORM_MOVE = 1, FORM_WATCH, FORM_READ, FORM_SWAP, FORM_AUDIT, FORM_NOISE, FORM_SCRIPT };

struct transfer {
    uint32_t from, to;
    int64_t amount;
};

bool bank_on(const struct sim *s)
{
    return s->o.work == SIM_WORK_TRANSACTIONS;
}

static void put_bulk(struct buf *b, const char *text)
{
    buf_printf(b, "$%zu\r\n%s\r\n", strlen(text), text);
}

static void command(struct buf *b, const char *name, const char *key, const int64_t *number)
{
    char text[24];
    buf_printf(b, "*%d\r\n", 1 + (key != NULL) + (number != NULL));
    put_bulk(b, name);
    if (key != NULL) {
        put_bulk(b, key);
    }
    if (number != NULL) {
        snprintf(text, sizeof text, "%lld", (long long)*number);
        put_bulk(b, text);
    }
}

static const char *account(uint32_t i)
{
    static const char *const NAMES[] = {"{bank}0", "{bank}1", "{bank}2", "{bank}3", "{bank}4"};
    return NAMES[i];
}

/* Decodes the transfer in an operation, which reuses fields of struct sim_op. `accounts` is source * ACCOUNTS +
 * destination, and `owner` holds the amount. For FORM_SWAP, `token` and `newest` hold the two new balances. */
static struct transfer transfer_of(const struct sim_op *o)
{
    return (struct transfer){o->accounts / ACCOUNTS, o->accounts % ACCOUNTS, (int64_t)o->owner};
}

static void bank_write_all(struct buf *out, const struct sim_op *o)
{
    struct transfer t = transfer_of(o);
    int64_t from_balance = (int64_t)o->token, to_balance = (int64_t)o->newest;
    command(out, "MULTI", NULL, NULL);
    if (o->mode == FORM_AUDIT) {
        for (uint32_t i = 0; i < ACCOUNTS; i++) {
            command(out, "GET", account(i), NULL);
        }
        command(out, "GET", "{bank}transfers", NULL);
    } else {
        command(out, o->mode == FORM_MOVE ? "DECRBY" : "SET", account(t.from),
                o->mode == FORM_MOVE ? &t.amount : &from_balance);
        command(out, o->mode == FORM_MOVE ? "INCRBY" : "SET", account(t.to),
                o->mode == FORM_MOVE ? &t.amount : &to_balance);
        command(out, "INCR", "{bank}transfers", NULL);
    }
    command(out, "exec", NULL, NULL);
}

static void write_transfer_script(struct buf *out, const struct transfer *t)
{
    char amount[24];
    snprintf(amount, sizeof amount, "%lld", (long long)t->amount);
    const char *const argv[] = {
        "EVAL",
        "redis.call('DECRBY',KEYS[1],ARGV[1]) redis.call('INCRBY',KEYS[2],ARGV[1]) return redis.call('INCR',KEYS[3])",
        "3",
        account(t->from),
        account(t->to),
        "{bank}transfers",
        amount};
    uint32_t n = sizeof argv / sizeof argv[0];
    buf_printf(out, "*%u\r\n", n);
    for (uint32_t i = 0; i < n; i++) {
        put_bulk(out, argv[i]);
    }
}

static bool is_transfer(const struct sim_op *o)
{
    return o->mode == FORM_MOVE || o->mode == FORM_SWAP || o->mode == FORM_SCRIPT;
}

void bank_ask_write(const struct sim_op *o, struct buf *out)
{
    struct transfer t = transfer_of(o);
    if (is_visibility_op(o)) {
        visibility_write(o, out);
        return;
    }
    switch (o->mode) {
    case FORM_WATCH:
        buf_append_str(out, "*3\r\n");
        put_bulk(out, "WATCH");
        put_bulk(out, account(t.from));
        put_bulk(out, account(t.to));
        break;
    case FORM_READ:
        buf_append_str(out, "*3\r\n");
        put_bulk(out, "MGET");
        put_bulk(out, account(t.from));
        put_bulk(out, account(t.to));
        break;
    case FORM_SCRIPT:
        write_transfer_script(out, &t);
        break;
    case FORM_NOISE:
        command(out, "INCR", "{bank}noise", NULL);
        break;
    default:
        bank_write_all(out, o);
        break;
    }
}

/* Returns the number of replies that precede the operation's result: MULTI's OK, and one QUEUED for each command. */
uint32_t bank_leading_replies(const struct sim_op *o)
{
    if (is_visibility_op(o)) {
        return visibility_leading_replies(o);
    }
    return o->mode == FORM_AUDIT                          ? LEAD_MULTI + ACCOUNTS + 1
           : o->mode == FORM_MOVE || o->mode == FORM_SWAP ? LEAD_MULTI + 3
                                                          : 0;
}

static void send_request(struct sim *s, struct sim_client *c, uint8_t form, uint32_t accounts, uint64_t amount)
{
    uint64_t op = op_new(s, c, OP_BANK, 0);
    struct sim_op *o = &s->ops[op];
    o->accounts = (uint16_t)accounts;
    o->mode = form;
    o->owner = amount;
    o->untracked = true;
    o->wait_ms = 0;
    if (form == FORM_SWAP) {
        o->token = c->value - amount;
        o->newest = c->use_until_us + amount;
    }
    s->bank.asked += is_transfer(o);
    /* An audit must see at least the transfers acknowledged so far. `enqueue_index` is reused to hold that count. */
    o->enqueue_index = s->bank.done;
    TRACE(s, "client %u op %llu asks n%u: form %d, accounts %u", c->index, (unsigned long long)op, c->node + 1,
          (int)form, accounts);
    c->op = op;
    c->state = CLIENT_WAITS;
    client_wake(s, c, GIVE_UP_US);
    op_send(s, c, op);
    if (chance(s, FAULT_CLIENT_DIES)) {
        fire(s, FAULT_CLIENT_DIES);
        client_wake(s, c, draw_exp(&s->prng, 30000));
    }
}

static void idle(struct sim *s, struct sim_client *c)
{
    c->state = CLIENT_IDLE;
    c->op = 0;
    client_wake(s, c, draw_exp(&c->prng, THINK_US_MEAN));
}

void bank_next(struct sim *s, struct sim_client *c)
{
    if (s->healed && c->brought) {
        c->state = CLIENT_STOPPED;
        return;
    }
    if (c->conn < 0 && !client_connect(s, c, sim_random_process(s, &c->prng))) {
        idle(s, c);
        return;
    }
    /* The operations of check_visibility.c write keys and locks together. */
    if (!s->healed && node_types_share_groups(s, SERVICE_CACHE, SERVICE_LOCKS) &&
        (s->bank.reader == c || prng_chance(&c->prng, 600000))) {
        uint64_t mark = 0;
        uint8_t form = visibility_choose(s, c, &mark);
        send_request(s, c, form, 0, mark);
        return;
    }
    uint64_t r = s->healed ? 100 : prng_below(&c->prng, 100);
    uint32_t from = (uint32_t)prng_below(&c->prng, ACCOUNTS),
             to = (from + 1 + (uint32_t)prng_below(&c->prng, ACCOUNTS - 1)) % ACCOUNTS;
    enum form form = r < 20 ? FORM_MOVE : r < 35 ? FORM_SCRIPT : r < 60 ? FORM_WATCH : r < 70 ? FORM_NOISE : FORM_AUDIT;
    send_request(s, c, (uint8_t)form, from * ACCOUNTS + to, prng_range(&c->prng, 1, 20));
}

/* Reads a balance or a counter from a reply. A key that has never been written counts as 0. */
static bool next_number(struct reader *r, int64_t *out)
{
    struct resp_value v;
    bool ok = resp_next(r, &v) && (v.type == RT_BULK || v.type == RT_NULL || v.type == RT_INT);
    bool negative = ok && v.type == RT_BULK && v.str.len > 0 && v.str.ptr[0] == '-';
    *out = v.type == RT_INT ? v.num : 0;
    for (size_t i = negative; ok && v.type == RT_BULK && i < v.str.len; i++) {
        *out = *out * 10 + (v.str.ptr[i] - '0');
    }
    *out = negative ? -*out : *out;
    return ok;
}

static void check_balances(struct sim *s, const struct sim_op *o, struct reader r)
{
    int64_t sum = 0, one, transfers = 0;
    bool ok = true;
    for (uint32_t i = 0; i < ACCOUNTS && ok; i++) {
        ok = next_number(&r, &one);
        sum += one;
    }
    if (!ok || !next_number(&r, &transfers) || !reader_done(&r)) {
        sim_fail(s, "an audit of all accounts got a malformed reply");
    } else if (sum != 0) {
        sim_fail(s, "T-sum: the balances add up to %lld instead of 0", (long long)sum);
    } else if ((uint64_t)transfers < o->enqueue_index || (uint64_t)transfers > s->bank.asked) {
        sim_fail(s,
                 "T-count: %lld transfers were applied, but %llu were acknowledged before the audit and %llu requested",
                 (long long)transfers, (unsigned long long)o->enqueue_index, (unsigned long long)s->bank.asked);
    }
}

void bank_on_ok(struct sim *s, struct sim_client *c, struct sim_op *o, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    int64_t from_balance, to_balance;
    resp_next(&r, &v);
    o->status = OP_OK;
    if (is_visibility_op(o)) {
        visibility_on_ok(s, o, reply);
    } else if (v.type == RT_NULL) {
        s->bank.changed++;
    } else if (is_transfer(o)) {
        s->bank.done++;
    } else if (o->mode == FORM_AUDIT) {
        check_balances(s, o, r);
    } else if (o->mode == FORM_READ && next_number(&r, &from_balance) && next_number(&r, &to_balance)) {
        /* The client's `value` and `use_until_us` fields are reused to hold the two balances until FORM_SWAP needs
         * them. */
        c->value = (uint64_t)from_balance;
        c->use_until_us = (uint64_t)to_balance;
    }
}

void bank_on_error(struct sim *s, struct sim_op *o, slice_t text)
{
    enum error_word w;
    if (!error_find(text, &w) || (w == ERROR_ERR && !client_was_cut_short(s, text))) {
        sim_fail(s, "a transaction of form %u got an unexpected error: %.*s", o->mode,
                 (int)(text.len < 160 ? text.len : 160), (const char *)text.ptr);
    } else if (w == ERROR_UNCERTAIN) {
        s->r->answers_uncertain++;
        o->status = OP_UNKNOWN;
    } else {
        o->status = w == ERROR_EXECABORT ? OP_REFUSED : OP_NOT_DONE;
    }
}

void bank_client_answered(struct sim *s, struct sim_client *c, uint64_t op)
{
    struct sim_op o = s->ops[op];
    if (op != c->op || c->state != CLIENT_WAITS) {
        return;
    }
    if (o.status == OP_OK && (o.mode == FORM_WATCH || o.mode == FORM_READ)) {
        send_request(s, c, o.mode == FORM_WATCH ? FORM_READ : FORM_SWAP, o.accounts, o.owner);
        return;
    }
    c->brought = s->healed && o.status == OP_OK && o.mode == FORM_AUDIT && o.call_us >= s->healed_us;
    if (o.status != OP_OK) {
        client_close(s, c); /* Closing the connection clears its WATCH. */
    }
    idle(s, c);
}
