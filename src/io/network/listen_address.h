/* Resolves NODE_HOST, which may be a host name (as is common in containers), to an address to listen on. */
#ifndef SYN_IO_NETWORK_LISTEN_ADDRESS_H
#define SYN_IO_NETWORK_LISTEN_ADDRESS_H

struct addrinfo;

/* Tests whether this machine can bind the address. Returns 0 or an errno. Its port should be 0, because a running node
 * may hold the configured ports. */
int listen_address_try(const struct addrinfo *a);
/* Resolves `host`, and writes to `out` the numeric form of the first of its addresses that this machine can bind.
 * Returns NULL on success, and otherwise the reason for the failure. */
const char *listen_address_resolve(const char *host, char out[static 64]);

#endif
