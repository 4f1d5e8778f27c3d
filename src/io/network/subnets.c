/* Implements subnets.h. */
#include "io/network/subnets.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { REFRESH_MS = 1000 }; /* A running container can be connected to further networks. */

/* The columns of /proc/net/route that follow the name of the interface. */
enum { COLUMN_DESTINATION = 0, COLUMN_GATEWAY = 1, COLUMN_MASK = 6, COLUMNS = 7 };

static void read_routes(struct subnets *s)
{
    FILE *file = fopen("/proc/self/net/route", "re");
    if (file == NULL) {
        return;
    }
    char line[256];
    bool has_heading = fgets(line, sizeof line, file) != NULL;
    s->n_routes = 0;
    while (has_heading && s->n_routes < SUBNET_ROUTES_MAX && fgets(line, sizeof line, file) != NULL) {
        uint32_t columns[COLUMNS];
        char *at = line + strcspn(line, "\t");
        for (int i = 0; i < COLUMNS; i++) {
            columns[i] = (uint32_t)strtoul(at, &at, 16);
        }
        s->routes[s->n_routes++] =
            (struct subnet_route){columns[COLUMN_DESTINATION], columns[COLUMN_GATEWAY], columns[COLUMN_MASK]};
    }
    fclose(file);
}

static bool parse_ipv4(const char *endpoint, uint32_t *address)
{
    char host[INET_ADDRSTRLEN];
    snprintf(host, sizeof host, "%.*s", (int)strcspn(endpoint, ":"), endpoint);
    return inet_pton(AF_INET, host, address) == 1;
}

bool subnets_contain_client(struct subnets *s, const char *remote, const char *local, uint64_t now_ms)
{
    uint32_t client, self;
    if (!parse_ipv4(remote, &client) || !parse_ipv4(local, &self)) {
        return false;
    }
    if (ntohl(client) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET) {
        return true;
    }
    if (now_ms >= s->expires_ms) {
        s->expires_ms = now_ms + REFRESH_MS;
        read_routes(s);
    }
    /* Docker forwards a published port from the gateway's address, and rootless Podman from the container's own. */
    bool inside = false, forwarded = client == self;
    for (const struct subnet_route *r = s->routes; r < s->routes + s->n_routes; r++) {
        inside |= r->gateway == 0 && r->mask != 0 && (client & r->mask) == r->destination;
        forwarded |= client == r->gateway;
    }
    return inside && !forwarded;
}
