/* Resolves a host name in the background, so that the caller can give up on a name server that does not answer.
 *
 * getaddrinfo cannot be interrupted. Each lookup therefore has a detached thread, which nothing waits for. libuv's
 * thread pool does not suit: it is joined at exit, and two lookups that hang there block all others. */
#ifndef SYN_DNS_NAME_LOOKUP_H
#define SYN_DNS_NAME_LOOKUP_H

#include <netdb.h>
#include <stdbool.h>
#include <stdint.h>

struct name_lookup;

/* Starts looking up the TCP addresses of `host`. A numeric address is done at once. The caller must release the
 * result. */
struct name_lookup *name_lookup_start(const char *host, uint16_t port);
/* Waits for up to timeout_ms, which may be 0. Returns true if the lookup is done. */
bool name_lookup_wait(struct name_lookup *l, uint32_t timeout_ms);
/* Returns the addresses, which belong to `l`, or NULL if there are none. The lookup must be done. */
const struct addrinfo *name_lookup_addresses(const struct name_lookup *l);
/* Returns why a lookup that is done has found no addresses. The text is static. */
const char *name_lookup_error(const struct name_lookup *l);
/* Frees the lookup, or abandons it if it is not done. It never blocks. `l` may be NULL. */
void name_lookup_release(struct name_lookup *l);

#endif
