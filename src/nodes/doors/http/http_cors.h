/* Lets a console that another member served use this node's HTTP API, so that the page can switch nodes when its own
 * fails. No other origin gets CORS headers (docs/internals/console.md, "Switching nodes").
 *
 * The responses never allow a password or cookies that the browser stores. A member's page must send the password
 * itself. */
#ifndef SYN_NODES_DOORS_HTTP_HTTP_CORS_H
#define SYN_NODES_DOORS_HTTP_HTTP_CORS_H

#include "nodes/doors/http_door.h"

/* The header that lets the requesting page read a response. Browsers reject "*" for requests with stored credentials.
 * No response is cacheable, so the header cannot reach a page of another origin. */
#define HTTP_CORS_HEADER "Access-Control-Allow-Origin: *\r\n"

/* Returns true if the request comes from a page of another member and may be served. A POST qualifies only as
 * application/json, because browsers send other types without a preflight, and with their stored credentials. */
bool http_cors_allows(struct node *n, const struct http_request *req);

/* Answers the request and returns true if it is a preflight from a page of another member. Preflights carry no
 * password, so this must be called before authentication is enforced. */
bool http_cors_answer_preflight(struct http_call *h);

/* Refuses the request and returns true if this node needs no password, and Host or Origin has a name that is not its
 * own. Whoever controls a name can point it at this node, and so make a web page its origin (DNS rebinding). Probes are
 * never refused. */
bool http_refuses_foreign_name(struct http_call *h);

#endif
