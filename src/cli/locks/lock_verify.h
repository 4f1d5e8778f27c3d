/* Implements --verify for locks under PBFT, where up to f nodes may lie. A grant is accepted only when f+1 nodes, and
 * so at least one honest node, confirm it with LOCK.VERIFY (docs/pbft.md). */
#ifndef SYN_CLI_LOCKS_LOCK_VERIFY_H
#define SYN_CLI_LOCKS_LOCK_VERIFY_H

#include "cli/connection/quorum.h"
#include "cli/lock_keeper.h"
#include "utils/limits.h"

/* A lock that this process wants or holds. The strings are borrowed. */
struct lock_claim {
    struct quorum *quorum;
    const char *resource, *mode, *owner;
    /* True if `meta` is unique to this process (--once). Verification then also checks that the lock was granted with
     * this metadata, which shows that the grant is this process's own. */
    bool unique_meta;
    char meta[LIMIT_META_BYTES + 32];
    uint64_t token;
    uint64_t until_ms; /* The time, on the clock of now_ms(), until which the nodes confirmed that the lock is held. */
};

/* Prepares a claim to the resource c->argv[0]. Returns an exit code; on CLI_OK the caller must close claim->quorum.
 *
 * With --once, several processes use the same owner, and a Byzantine node could present one process's grant as
 * another's. A random suffix is then added to c->opt.meta to distinguish them, so call this before building the acquire
 * command. */
int lock_claim_open(struct cli *c, const struct resp_client *client, const char *mode, const char *owner,
                    struct lock_claim *claim);

/* The result of lock_verify. VERDICT_UNKNOWN means that fewer than f+1 nodes confirmed the lock, and fewer than f+1
 * denied it. */
enum lock_verdict { VERDICT_HELD, VERDICT_NOT_HELD, VERDICT_UNKNOWN };

/* Asks all nodes whether the claimed lock is held. On VERDICT_HELD it updates claim->until_ms. */
enum lock_verdict lock_verify(struct lock_claim *claim, uint64_t deadline_ms);

/* Decides the result of a renewal by what f+1 nodes confirm. It is the `verify` of lock_keeper_options, and `arg` is
 * the claim. A lock that lasts much less than a renewal gives counts as not renewed. */
void lock_verify_renewal(void *arg, uint64_t ttl_ms, uint64_t deadline_ms, struct renewal *r);

/* Sends `acquire` to one node after another until f+1 nodes confirm a grant or return the same error. The command must
 * carry an IDEM (idempotency) id, so that repeating it cannot take a second lock.
 *
 * Returns CLI_OK in both cases: after a grant claim->token is set and `refusal` is empty, and after an error `refusal`
 * holds the error reply. For any other exit code the reason is printed to c->err. `client` is left pointing at the node
 * whose reply was accepted. */
int lock_acquire_verified(struct cli *c, struct resp_client *client, const struct words *acquire, uint64_t wait_ms,
                          struct lock_claim *claim, struct buf *refusal);

#endif
