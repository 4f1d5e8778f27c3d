/* Acquires a lock under PBFT without trusting any single node (lock_verify.h). */
#include "cli/locks/lock_verify.h"

#include "cli/cli.h"
#include "cli/commands.h"
#include "communication/resp.h"
#include "communication/resp_values.h"

#include <stdlib.h>

int lock_claim_open(struct cli *c, const struct resp_client *client, const char *mode, const char *owner,
                    struct lock_claim *claim)
{
    *claim = (struct lock_claim){.resource = c->argv[0], .mode = mode, .owner = owner, .unique_meta = c->opt.once};
    if (claim->unique_meta) {
        char id[17];
        random_id(id);
        const char *meta = c->opt.meta != NULL ? c->opt.meta : "";
        snprintf(claim->meta, sizeof claim->meta, "%s%s#%s", meta, meta[0] != '\0' ? " " : "", id);
        c->opt.meta = claim->meta;
    }
    return quorum_open(c, client, &claim->quorum);
}

static int descending(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x < y) - (x > y);
}

/* Each node replies with the lock's remaining time, or 0 if the lock is not held. The times differ because the nodes
 * reply at different moments, so this function waits for 2f+1 replies and uses the (f+1)-th greatest. At most f nodes
 * lie, so that value is between the times of two honest nodes, and Byzantine nodes can neither extend nor shorten it.
 * With fewer replies they can shorten it, but still not extend it. */
enum lock_verdict lock_verify(struct lock_claim *claim, uint64_t deadline_ms)
{
    struct words w = WORDS("LOCK.VERIFY", claim->resource);
    words_number(&w, claim->token);
    words_add(&w, claim->mode);
    words_add(&w, claim->owner);
    if (claim->unique_meta) {
        words_add(&w, "META");
        words_add(&w, claim->meta);
    }
    uint64_t left_ms[ENDPOINTS_MAX], sent_ms = now_ms();
    uint32_t needed = quorum_needed(claim->quorum), n = 0;
    slice_t reply;
    quorum_broadcast(claim->quorum, &w, deadline_ms);
    while (n < 2 * needed - 1 && quorum_next(claim->quorum, &reply)) {
        struct resp_value v = resp_first_value(reply);
        if (v.type == RT_INT && v.num >= 0) {
            left_ms[n++] = (uint64_t)v.num;
        }
    }
    if (n < needed) {
        return VERDICT_UNKNOWN;
    }
    qsort(left_ms, n, sizeof left_ms[0], descending);
    if (left_ms[needed - 1] > 0) {
        claim->until_ms = sent_ms + left_ms[needed - 1];
        return VERDICT_HELD;
    }
    return left_ms[n - needed] == 0 ? VERDICT_NOT_HELD : VERDICT_UNKNOWN;
}

void lock_verify_renewal(void *arg, uint64_t ttl_ms, uint64_t deadline_ms, struct renewal *r)
{
    struct lock_claim *claim = arg;
    enum lock_verdict verdict = lock_verify(claim, deadline_ms);
    uint64_t expected_ms = r->base_ms + ttl_ms;
    if (verdict == VERDICT_NOT_HELD) {
        r->outcome = RENEWAL_REFUSED;
        snprintf(r->why, sizeof r->why, "%u nodes say that it is not held any more", quorum_needed(claim->quorum));
    } else if (verdict == VERDICT_HELD && claim->until_ms + ttl_ms / 8 >= expected_ms) {
        r->outcome = RENEWAL_CONFIRMED;
        r->base_ms -= claim->until_ms < expected_ms ? expected_ms - claim->until_ms : 0;
    } else {
        r->outcome = RENEWAL_UNKNOWN;
        snprintf(r->why, sizeof r->why, "no renewal was confirmed by %u nodes", quorum_needed(claim->quorum));
    }
}

/* Verifies a node's grant reply. Only the token is read from the reply, and LOCK.VERIFY decides whether that token
 * holds the lock. */
static enum lock_verdict verify_grant(struct cli *c, struct lock_claim *claim, slice_t grant)
{
    struct resp_value token;
    if (!resp_map_get(grant, "token", &token) || token.type != RT_INT) {
        return VERDICT_NOT_HELD;
    }
    claim->token = (uint64_t)token.num;
    return lock_verify(claim, now_ms() + c->opt.timeout_ms);
}

/* Records the first word of an error reply in `words`, and returns how many times that word has been recorded. */
static uint32_t count_refusal(struct buf *words, slice_t word)
{
    uint32_t count = 0;
    buf_put_bytes(words, word);
    for (struct reader r = reader_of(buf_slice(words)); reader_left(&r) > 0;) {
        count += slice_eq(reader_bytes(&r), word);
    }
    return count;
}

struct attempts {
    struct buf refusals; /* the first word of each error so far */
    bool denied;         /* f+1 nodes denied a grant that some node reported */
    int code;            /* the exit code after the last attempt */
};

/* Evaluates one node's reply to the acquire command. Returns true if the outcome is final, so that no other node needs
 * to be tried. */
static bool judge_reply(struct cli *c, struct lock_claim *claim, slice_t reply, struct attempts *a, struct buf *refusal)
{
    slice_t word = resp_error_word(reply), agreed;
    if (word.len > 0) {
        /* An error normally counts only when f+1 nodes return it. If the request carries a secret (--lock-key), the
         * first error counts, because asking more nodes would reveal the secret to them. */
        const char *key = lock_key(c);
        uint32_t needed = key != NULL && key[0] != '\0' ? 1 : quorum_needed(claim->quorum);
        bool accepted = !resp_worth_retrying(reply) && count_refusal(&a->refusals, word) >= needed;
        buf_append_slice(refusal, accepted ? reply : SLICE_NONE);
        return accepted;
    }
    enum lock_verdict verdict = verify_grant(c, claim, reply);
    if (verdict == VERDICT_UNKNOWN) {
        bool refused = quorum_matched(claim->quorum, &agreed) && resp_error_word(agreed).len > 0;
        a->code = refused ? cli_refused(c, agreed) : quorum_failed(c, claim->quorum);
    }
    a->denied |= verdict == VERDICT_NOT_HELD;
    return verdict != VERDICT_NOT_HELD;
}

int lock_acquire_verified(struct cli *c, struct resp_client *client, const struct words *acquire, uint64_t wait_ms,
                          struct lock_claim *claim, struct buf *refusal)
{
    struct attempts a = {.code = CLI_OK};
    struct buf failures = {0};
    bool done = false;
    for (uint32_t i = 0; i < client->n_endpoints && !done; i++) {
        const struct endpoint *e = &client->endpoints[i];
        struct resp_client one;
        slice_t reply;
        resp_client_init(&one, e, 1, client->login);
        client->at = i;
        if (resp_call(&one, now_ms() + c->opt.timeout_ms + wait_ms, acquire->v, acquire->n, &reply) == CALL_OK) {
            done = judge_reply(c, claim, reply, &a, refusal);
            if (!done && resp_error_word(reply).len == 0 && !c->opt.quiet) {
                fprintf(c->err, "synaxis: %s: %s:%u reported a grant that %u nodes deny\n", c->command->path, e->host,
                        e->port, quorum_needed(claim->quorum));
            }
        } else {
            buf_printf(&failures, "  %s\n", one.why);
        }
        resp_client_fini(&one);
    }
    buf_fini(&a.refusals);
    int code = done ? a.code : quorum_failed(c, claim->quorum);
    if (!done && failures.len > 0) {
        fwrite(failures.ptr, 1, failures.len, c->err);
    }
    buf_fini(&failures);
    return !done && a.denied ? CLI_NOT_ACQUIRED : code;
}
