/* Sends one HTTP request, for commands that only need a short answer. */
#ifndef SYN_CLI_CONNECTION_HTTP_GET_H
#define SYN_CLI_CONNECTION_HTTP_GET_H

#include "cli/resp_client.h"

/* Appends what arrives before the deadline to `response`, and sets *body to its body. If there is none, *body is
 * SLICE_NONE, and `why` has the reason. Returns false if no connection was made. */
bool cli_http_get(const struct endpoint *e, const char *path, uint64_t deadline_ms, struct buf *response, slice_t *body,
                  char why[static 512]);

#endif
