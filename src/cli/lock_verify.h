/* --verify for locks: a grant is believed only when f+1 nodes confirm it with LOCK.VERIFY (docs/pbft.md). */
#ifndef SYN_CLI_LOCK_VERIFY_H
#define SYN_CLI_LOCK_VERIFY_H

#include "cli/quorum.h"
#include "utils/limits.h"

/* A lock that this process wants or holds. The strings are borrowed. */
struct lock_claim {
    struct quorum *quorum;
    const char *resource, *mode, *owner;
    bool unique_meta; /* `meta` is this process's own, and the holder must have it */
    char meta[LIMIT_META_BYTES + 32];
    uint64_t token;
    uint64_t until_ms; /* The nodes confirmed that the lock is held until this now_ms(). */
};

/* Prepares a claim to c->argv[0]. Returns an exit code; on CLI_OK the caller must close claim->quorum.
 *
 * With --once, other processes share the owner, and a lying node could pass one's grant off as another's. A random
 * suffix is then added to c->opt.meta to tell them apart, so call this before the command is put together. */
int lock_claim_open(struct cli *c, const struct resp_client *client, const char *mode, const char *owner,
                    struct lock_claim *claim);

enum lock_verdict { VERDICT_HELD, VERDICT_NOT_HELD, VERDICT_UNKNOWN };

/* Asks all nodes whether the claim holds. VERDICT_HELD updates claim->until_ms. */
enum lock_verdict lock_verify(struct lock_claim *claim, uint64_t deadline_ms);

/* Sends `acquire`, which must carry an IDEM id, to one node after another until f+1 nodes confirm a grant or give the
 * same refusal. Returns CLI_OK with claim->token set, or with the error reply in `refusal`, which is otherwise left
 * empty. Any other exit code has its reason on c->err. `client` is left pointing at the node that was believed. */
int lock_acquire_verified(struct cli *c, struct resp_client *client, const struct words *acquire, uint64_t wait_ms,
                          struct lock_claim *claim, struct buf *refusal);

#endif
