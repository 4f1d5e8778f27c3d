/* Tells the clients in this machine's own IPv4 subnets from those outside, for ANNOUNCE_TO=outside. In a container, the
 * former are the other containers, and the latter come through a published port. */
#ifndef SYN_IO_NETWORK_SUBNETS_H
#define SYN_IO_NETWORK_SUBNETS_H

#include <stdbool.h>
#include <stdint.h>

enum { SUBNET_ROUTES_MAX = 64 };

/* A recent copy of the kernel's routing table, in network byte order. Zero it before the first use. */
struct subnets {
    struct subnet_route {
        uint32_t destination, gateway, mask;
    } routes[SUBNET_ROUTES_MAX];
    uint32_t n_routes;
    uint64_t expires_ms;
};

/* Returns true if a TCP connection comes from loopback, or from another machine in one of the subnets that is not a
 * gateway. `remote` and `local` are its ends, as address:port. */
bool subnets_contain_client(struct subnets *s, const char *remote, const char *local, uint64_t now_ms);

#endif
