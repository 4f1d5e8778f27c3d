/* The first request does not wait, so that the holder can be named. A request is repeated with the same IDEM id until
 * its outcome is known, so it keeps its place and is granted at most once. */
#include "cli/locks/lock_candidate.h"

#include "cli/cli.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "client/system.h"
#include "communication/resp_values.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

enum { PAUSE_MS = 100, OWNER_PAUSE_MS = 400, VERIFIED_PAUSE_MS = 3000, CONFIRMATIONS_MAX = 3, SLOW_REPLY_MS = 1000 };

/* These are results of an attempt, besides the exit codes. */
enum { ATTEMPT_REFUSED = -2, ATTEMPT_AGAIN = -3 };

/* This variable has an entry for each enclosing run. */
#define HELD_LOCKS "SYNAXIS_HELD_LOCKS"
#define HELD_LOCK_FORMAT "[%s %s]"

struct attempt {
    char idem[17];
    uint64_t wait_ms;
    bool is_first, is_last;
    bool is_waiting;    /* The lock was found to be held. */
    bool was_unblocked; /* An earlier attempt with this id got UNBLOCKED. */
    bool awaits_owner;  /* If the same --owner has the lock, which ONCE refuses at once, the request is repeated. */
    uint64_t report_at_ms;
    struct buf refusal; /* the error reply, after ATTEMPT_REFUSED */
};

static void announce_wait(const struct cli *c, slice_t reason)
{
    if (!c->opt.quiet) {
        fputs("synaxis: lock run: waiting: ", c->err);
        output_text(c->err, reason);
        fputc('\n', c->err);
    }
}

/* Returns CLI_OK if *reply is no error, and otherwise the result of the attempt. */
static int request(struct lock_candidate *l, struct attempt *a, const struct words *w, uint64_t wait_ms, slice_t *reply)
{
    struct resp_client *client = l->client;
    uint64_t limit_ms = l->c->opt.timeout_ms + wait_ms;
    client->at_most_once = client->persistent = wait_ms > 0 && !a->is_last; /* A repeat needs a shorter WAIT. */
    enum call_status status = resp_call(client, now_ms() + limit_ms, w->v, w->n, reply);
    bool unavailable = status != CALL_OK || resp_client_would_retry(client, *reply);
    client->at_most_once = client->persistent = false;
    /* If no node has ever replied, the addresses are probably wrong. */
    if (unavailable && !a->is_last && (a->is_waiting || (!l->c->opt.wait_given && client->has_replied))) {
        if (now_ms() >= a->report_at_ms) {
            a->report_at_ms = now_ms() + 60 * 1000;
            announce_wait(l->c, status == CALL_OK ? resp_first_value(*reply).str : slice_str(client->why));
        }
        return ATTEMPT_AGAIN;
    }
    if (status != CALL_OK) {
        return a->is_first ? ATTEMPT_AGAIN : cli_no_answer(l->c, client, status, limit_ms);
    }
    buf_append_slice(&a->refusal, resp_is_error(*reply) ? *reply : SLICE_NONE);
    return a->refusal.len > 0 ? ATTEMPT_REFUSED : CLI_OK;
}

static bool copy_id(slice_t reply, const char *key, char *out, size_t size)
{
    struct resp_value v;
    return resp_map_get(reply, key, &v) && (v.type == RT_INT || v.type == RT_BULK) &&
           (size_t)snprintf(out, size, "%.*s", (int)v.str.len, (const char *)v.str.ptr) < size;
}

static int acquire(struct lock_candidate *l, struct attempt *a, const struct words *w)
{
    slice_t reply;
    int code = request(l, a, w, a->wait_ms, &reply);
    if (code == CLI_OK && !(copy_id(reply, "lock_id", l->lock_id, sizeof l->lock_id) &&
                            copy_id(reply, "token", l->token, sizeof l->token))) {
        fputs("synaxis: lock run: the answer has no lock_id and token\n", l->c->err);
        return CLI_FAILED;
    }
    /* After a long wait the age of the grant is unknown. A renewal gives its TTL a known start. */
    uint64_t ttl_ms = l->c->opt.ttl_ms, fresh_ms = a->is_waiting ? ttl_ms / 4 : MAX(ttl_ms / 4, SLOW_REPLY_MS);
    for (int i = 0; code == CLI_OK && i < CONFIRMATIONS_MAX && now_ms() > l->granted_ms + fresh_ms; i++) {
        struct words renew = {.n = 0};
        uint64_t sent_ms = now_ms();
        words_lock_renew(&renew, l->resource, l->lock_id, ttl_ms);
        words_lock_key(&renew, lock_key(l->c));
        code = request(l, a, &renew, 0, &reply);
        l->granted_ms = code == CLI_OK ? sent_ms : l->granted_ms;
    }
    return code;
}

/* The time of the grant follows from what f+1 nodes confirm, because the granting node may have shortened the TTL. */
static int acquire_verified(struct lock_candidate *l, struct attempt *a, const struct words *w)
{
    int code = lock_acquire_verified(l->c, l->client, w, a->wait_ms, &l->claim, &a->refusal);
    uint64_t now = now_ms(), ttl_ms = l->c->opt.ttl_ms;
    if (a->refusal.len > 0) {
        return ATTEMPT_REFUSED;
    }
    if (code == CLI_OK && l->claim.until_ms <= now + ttl_ms / 5) {
        fprintf(l->c->err,
                "synaxis: lock run: the lock %s was granted, but expires too soon to start the command\n"
                "  Try again, with a longer --ttl or another node first in --nodes.\n",
                l->resource);
        code = CLI_NOT_ACQUIRED;
    }
    snprintf(l->token, sizeof l->token, "%" PRIu64, l->claim.token);
    memcpy(l->lock_id, l->token, sizeof l->lock_id);
    l->granted_ms = l->claim.until_ms < now + ttl_ms ? l->claim.until_ms - ttl_ms : now;
    return a->is_waiting && !a->is_last && (code == CLI_NO_QUORUM || code == CLI_NOT_ACQUIRED) ? ATTEMPT_AGAIN : code;
}

static void begin_request(struct lock_candidate *l, struct attempt *a)
{
    random_id(a->idem);
    a->was_unblocked = false;
    l->granted_ms = now_ms();
}

/* Prepares the next attempt after an error reply. Returns false if the error is final. */
static bool continues_after_refusal(struct lock_candidate *l, struct attempt *a)
{
    slice_t reply = buf_slice(&a->refusal), word = resp_error_word(reply), by_operator = SLICE_LIT("CLIENT UNBLOCK");
    bool withdrawn = slice_ieq(word, "UNBLOCKED") && !memmem(reply.ptr, reply.len, by_operator.ptr, by_operator.len);
    if (a->is_last) {
        return false;
    }
    if (withdrawn && !a->was_unblocked) { /* A delayed attempt with this id may have taken over the place. */
        a->was_unblocked = true;
        return true;
    }
    begin_request(l, a);
    if (slice_ieq(word, "LOCKED") && !a->is_waiting) {
        announce_wait(l->c, resp_first_value(reply).str);
        if (a->awaits_owner && !l->c->opt.quiet) {
            fputs("  If this run is nested in the holder, it needs the holder's variable " HELD_LOCKS
                  ", which sudo, ssh and env -i drop.\n",
                  l->c->err);
        }
        a->is_waiting = true;
        return true;
    }
    if (slice_ieq(word, "LOCKED") && a->awaits_owner) {
        sleep_ms(OWNER_PAUSE_MS);
        begin_request(l, a);
        return true;
    }
    return withdrawn || slice_ieq(word, "STALE") || (slice_ieq(word, "TIMEOUT") && !l->c->opt.wait_given);
}

/* Sets *nested if an enclosing run holds the lock for the same owner. Returns an exit code. */
static int check_nesting(const struct lock_candidate *l, bool *nested)
{
    char entry[LIMIT_NAME_BYTES + 64], token[24];
    const char *held = getenv(HELD_LOCKS);
    snprintf(entry, sizeof entry, " %s]", l->resource);
    if (held == NULL || strstr(held, entry) == NULL) {
        return CLI_OK;
    }
    /* A descendant can outlive its run, so only the token shows that the run still has the lock. */
    struct words w = WORDS("LOCK.INFO", l->resource);
    slice_t reply;
    int code = cli_ask(l->c, l->client, &w, 0, &reply);
    struct reader r = reader_of(code == CLI_OK ? resp_map_bytes(reply, "holders") : SLICE_NONE);
    resp_take_array(&r);
    for (slice_t holder; (holder = resp_take_value(&r)).len > 0 && copy_id(holder, "token", token, sizeof token);) {
        snprintf(entry, sizeof entry, HELD_LOCK_FORMAT, token, l->resource);
        struct resp_value owner;
        *nested |= strstr(held, entry) != NULL && resp_map_get(holder, "owner", &owner) &&
                   slice_eq(owner.str, slice_str(l->owner));
    }
    return code;
}

int lock_candidate_acquire(struct lock_candidate *l)
{
    struct cli *c = l->c;
    bool shares_owner = c->opt.owner != NULL && !c->opt.once, nested = false;
    int code = shares_owner ? check_nesting(l, &nested) : CLI_OK;
    struct attempt a = {.is_first = true, .awaits_owner = shares_owner && !nested};
    c->opt.once |= a.awaits_owner;
    code = code == CLI_OK && c->opt.verify ? lock_claim_open(c, l->client, l->mode, l->owner, &l->claim) : code;
    if (code != CLI_OK) {
        return code;
    }
    uint64_t now = now_ms(), until_ms = c->opt.wait_given ? now + c->opt.wait_ms : UINT64_MAX;
    begin_request(l, &a);
    for (;; now = now_ms(), a.is_first = false) {
        struct words w;
        a.is_last = now >= until_ms;
        a.wait_ms = !a.is_waiting ? 0 : a.is_last ? 1 : MIN(until_ms - now, LIMIT_TTL_MS);
        buf_clear(&a.refusal);
        words_lock_acquire(&w, c, l->mode, l->owner, a.wait_ms);
        w.v[w.n - 1] = slice_str(a.idem); /* The command ends with its IDEM id. */
        code = c->opt.verify ? acquire_verified(l, &a, &w) : acquire(l, &a, &w);
        if (code != ATTEMPT_AGAIN && (code != ATTEMPT_REFUSED || !continues_after_refusal(l, &a))) {
            break;
        }
        if (!a.is_first) {
            sleep_ms(c->opt.verify && code == ATTEMPT_AGAIN ? VERIFIED_PAUSE_MS : PAUSE_MS);
        }
    }
    if (code == ATTEMPT_REFUSED) {
        code = cli_refused(c, buf_slice(&a.refusal));
        code = slice_ieq(resp_error_word(buf_slice(&a.refusal)), "STALE") ? CLI_LOCK_LOST : code;
    }
    buf_fini(&a.refusal);
    return code;
}

void lock_candidate_export(const struct lock_candidate *l)
{
    const char *outer = getenv(HELD_LOCKS);
    char *held;
    if (asprintf(&held, "%s" HELD_LOCK_FORMAT, outer != NULL ? outer : "", l->token, l->resource) >= 0) {
        setenv(HELD_LOCKS, held, 1);
        free(held);
    }
    setenv("SYNAXIS_TOKEN", l->token, 1);
    setenv("SYNAXIS_LOCK_ID", l->lock_id, 1);
    setenv("SYNAXIS_RESOURCE", l->resource, 1);
}
