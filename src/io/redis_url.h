/* REDIS_URL: redis:// or, by TLS, rediss://[[user]:password@]host[:port][/database][?prefix=text] or
 * unix://[[user]:password@]/path[?db=number&prefix=text]. Names and passwords may hold any byte as %XX. */
#ifndef SYN_IO_REDIS_URL_H
#define SYN_IO_REDIS_URL_H

#include "utils/buf.h"

struct redis_url {
    char host[256]; /* or the path of a socket */
    char user[128], password[512], prefix[64];
    uint16_t port; /* 0: host is a path */
    uint32_t database;
    bool tls;
    char ca[256], cert[256], key[256]; /* files for it; empty: the system's authorities, no certificate */
};

/* False: error says what is wrong with it; the password is not in there. */
bool redis_url_parse(const char *text, struct redis_url *out, struct buf *error);

#endif
