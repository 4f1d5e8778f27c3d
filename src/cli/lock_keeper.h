/* Renews one lock on its own thread, so that nothing the caller waits for can make it late, and tells when it is lost.
 * It is part of libsynaxis (src/client/). */
#ifndef SYN_CLI_LOCK_KEEPER_H
#define SYN_CLI_LOCK_KEEPER_H

#include "cli/resp_client.h"

struct lock_keeper;

/* The result of one attempt to renew a lock. */
struct renewal {
    enum { RENEWAL_CONFIRMED, RENEWAL_REFUSED, RENEWAL_UNKNOWN } outcome;
    uint64_t base_ms; /* if confirmed: a now_ms() at or before the start of the new TTL */
    char why[600];    /* otherwise: the reason */
};

/* The strings are borrowed until the keeper is stopped. */
struct lock_keeper_options {
    const char *resource, *lock_id;
    const char *key; /* the lock's KEY, or NULL */
    uint64_t ttl_ms;
    uint64_t granted_ms; /* a now_ms() at or before the moment the lock's TTL began */
    /* If not NULL, this decides the result of each renewal by deadline_ms, and the reply of the renewing node counts for nothing. It may lower
     * r->base_ms. After RENEWAL_UNKNOWN, the next renewal goes to another node. */
    void (*verify)(void *arg, uint64_t ttl_ms, uint64_t deadline_ms, struct renewal *r);
    void *verify_arg;
    /* If not NULL, the keeper's thread calls this after each renewal, until the lock is lost. It must not block. */
    void (*on_renewed)(void *arg, uint64_t expires_ms);
    void *renewed_arg;
    /* If not NULL, the keeper's thread calls this between renewals. It may take limit_ms to move the client to a better node. */
    void (*choose_node)(void *arg, struct resp_client *client, uint64_t limit_ms);
    void *choose_arg;
};

/* Takes over the connected client *take_client (emptied). The lock is believed in until granted_ms + ttl_ms and no longer, whatever the network
 * or a sleeping machine does. NULL: no thread. The thread receives no signals. */
struct lock_keeper *lock_keeper_start(struct resp_client *take_client, const struct lock_keeper_options *o);

/* Readable when lock_keeper_lost should be asked. */
int lock_keeper_fd(const struct lock_keeper *k);

/* True from the first time on that it finds the lock lost: it is not renewed any more. */
bool lock_keeper_lost(struct lock_keeper *k);

/* Once it is lost: why, and until when (now_ms) nobody else can have the lock; 0: somebody may already. */
const char *lock_keeper_why(const struct lock_keeper *k);
uint64_t lock_keeper_safe_until_ms(const struct lock_keeper *k);

/* Ends the thread, gives the client back into *client (the caller's to fini). True when the lock was still held. */
bool lock_keeper_stop(struct lock_keeper *k, struct resp_client *client);

#endif
