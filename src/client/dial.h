/* Opens the TCP connections of clients.
 *
 * Names are looked up in the background, and the process uses a name's last addresses until new ones arrive. A slow
 * name server therefore delays only the first connection. Any thread may call these functions. */
#ifndef SYN_CLIENT_DIAL_H
#define SYN_CLIENT_DIAL_H

#include "cli/resp_client.h"

/* Starts looking up all `n` endpoints, and waits for the one with the index `at`. Returns false if its lookup has not
 * ended by the deadline, when *stop is set, or after a second if another endpoint has addresses. `stop` may be NULL. */
bool dial_await_name(const struct endpoint *endpoints, uint32_t n, uint32_t at, uint64_t deadline_ms,
                     const volatile sig_atomic_t *stop);

/* Starts looking up all `n` endpoints, and returns true if the first lookup of any has not ended. */
bool dial_is_resolving(const struct endpoint *endpoints, uint32_t n);

/* Connects to the first address of `e` that answers. Returns a socket of process_open_socket, or -1 with a sentence
 * in `why`. */
int dial_connect(const struct endpoint *e, uint64_t deadline_ms, char *why, size_t why_size);

#endif
