/* Parses REDIS_URL, which has one of these forms:
 *
 * redis://[[user]:password@]host[:port][/database][?prefix=text]
 * rediss://... for TLS, which also accepts the parameters ca=, cert= and key=
 * unix://[[user]:password@]/path[?db=number&prefix=text]
 *
 * Names and passwords may contain any byte except NUL, written as %XX. */
#ifndef SYN_IO_REDIS_STORE_REDIS_URL_H
#define SYN_IO_REDIS_STORE_REDIS_URL_H

#include "utils/buf.h"

/* The parts of a URL, percent-decoded. */
struct redis_url {
    char host[256]; /* host name, address, or path of a Unix socket */
    char user[128], password[512], prefix[64];
    uint16_t port; /* 0 for a Unix socket */
    uint32_t database;
    bool tls;
    /* Paths of the TLS files. An empty `ca` selects the system's CAs, and an empty `cert` means no client
     * certificate. */
    char ca[256], cert[256], key[256];
};

/* Parses `text` into `out`. On failure, returns false and appends a message to `error`, which never contains the
 * password. */
bool redis_url_parse(const char *text, struct redis_url *out, struct buf *error);

#endif
