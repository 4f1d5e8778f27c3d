/* Chooses the address to listen on (listen_address.h). IPv4 is preferred, because the other nodes and most clients try
 * it first. */
#include "io/network/listen_address.h"

#include <errno.h>
#include <netdb.h>
#include <string.h>
#include <unistd.h>

int listen_address_try(const struct addrinfo *a)
{
    int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int err = fd < 0 || bind(fd, a->ai_addr, a->ai_addrlen) < 0 ? errno : 0;
    if (fd >= 0) {
        close(fd);
    }
    return err;
}

const char *listen_address_resolve(const char *host, char out[static 64])
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE}, *list = NULL;
    int bad = getaddrinfo(host, "0", &hints, &list), err = EADDRNOTAVAIL;
    for (int family = 0; bad == 0 && family < 2; family++) {
        for (const struct addrinfo *a = list; a != NULL && err != 0; a = a->ai_next) {
            if ((a->ai_family == AF_INET) == (family == 0)) {
                err = listen_address_try(a);
                bad = err == 0 ? getnameinfo(a->ai_addr, a->ai_addrlen, out, 64, NULL, 0, NI_NUMERICHOST) : 0;
            }
        }
    }
    if (list != NULL) {
        freeaddrinfo(list);
    }
    return bad != 0 ? gai_strerror(bad) : err != 0 ? strerror(err) : NULL;
}
