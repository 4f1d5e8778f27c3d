/* The address that NODE_HOST means: it may be a name, as in a container. */
#ifndef SYN_IO_LISTEN_ADDRESS_H
#define SYN_IO_LISTEN_ADDRESS_H

/* Looks `host` up and finds an address of this machine among what it means. NULL, or why a node cannot listen there. */
const char *listen_address_resolve(const char *host, char out[static 64]);

#endif
