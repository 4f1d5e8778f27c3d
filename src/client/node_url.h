/* Reads a list of nodes that may contain a login, as in "redis://user:password@n1,n2,n3/2". */
#ifndef SYN_CLIENT_NODE_URL_H
#define SYN_CLIENT_NODE_URL_H

#include "cli/resp_client.h"
#include "utils/text/url.h"

/* The decoded login of a URL. A part that is missing or empty is NULL. It starts zeroed. */
struct url_login {
    char *user, *password;
};

/* Works like endpoints_parse, and fills *login, which the caller frees even after a failure. `why` never shows it. */
uint32_t node_url_parse(const char *text, uint16_t default_port, struct endpoint *out, struct url_login *login,
                        char *why, size_t why_size);

/* Decodes the URL's user and password into *login. Returns false if one has a NUL, or differs from what is there. */
bool url_login_add(struct url_login *login, const struct url *url);

/* Fills *out with the URL's host and port. Returns false for a Unix socket, or a host that is too long. */
bool url_to_endpoint(const struct url *url, uint16_t default_port, struct endpoint *out);

/* Erases and frees the strings. */
void url_login_fini(struct url_login *login);

#endif
