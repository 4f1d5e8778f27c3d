/* Inside the HTTP door: one request on its way, and the answer made for it. */
#ifndef SYN_NODES_DOORS_HTTP_DOOR_H
#define SYN_NODES_DOORS_HTTP_DOOR_H

#include "communication/http.h"
#include "communication/json.h"
#include "nodes/doors/door.h"

#include <stdarg.h>

#define HTTP_JSON "application/json"
#define HTTP_TEXT "text/plain; charset=utf-8"

/* A request being answered. `rest` is what the route's prefix left of the path. */
struct http_call {
    struct node *n;
    struct conn *conn;
    const struct http_request *req;
    uint64_t slot;
    slice_t rest;
    uint32_t long_at;  /* as in struct call */
};

struct http_answer;
struct http_field;

/* Says how a command's reply, unless it is an error, becomes a response. By default the body is the reply as JSON. */
struct http_view {
    const char *member;         /* Makes that JSON the only member of an object. */
    const char *const *id_keys; /* See resp_to_json(). */
    const char *constant;       /* The body, if it does not depend on the reply. */
    void (*put)(struct http_answer *a, slice_t resp3); /* Writes any other body, and may change status and type. */
    int status;                 /* 0 means 200. */
};

struct route {
    const char *path; /* ends in '/': a prefix, and something must follow it; "/" is itself */
    enum http_method method;
    void (*fn)(struct http_call *h);
    const char *name; /* the parameter that has what would follow: clients and proxies take . and .. out of a path, and join // */
    /* A route without `fn` runs this command, as http_run_route() describes. */
    const char *command;
    const struct http_field *fields;
    struct http_view view;
    /* The query parameters that `fn` reads, separated by spaces. A request with any other is refused. */
    const char *parameters;
};

/* The `parameters` of pages, probes and metrics, to which browsers and monitors add their own. */
#define HTTP_ANY_PARAMETER "*"

/* What stands in one file, behind its handlers, for its counter (service_api.h). Paths before prefixes. */
struct route_table {
    const struct route *rows;
    uint32_t n;
};
#define ROUTE_TABLE(table) {table, sizeof table / sizeof *table}
extern const struct route_table http_transaction_routes, http_events_routes, http_status_routes, http_metrics_routes, http_page_routes,
    http_permissions_routes;

struct http_answer {
    struct node *n;
    int status;
    const char *type;  /* NULL: no body */
    const char *extra; /* header lines with CRLF, or NULL */
    struct buf body;
};

/* door_http.c: each fills the request's reply place. */
void http_send(struct http_call *h, struct http_answer *a); /* Frees a->body. */
/* code: an error word. extra: header lines or NULL. */
void http_refuse(struct http_call *h, int status, const char *code, const char *extra, const char *fmt, ...)
    __attribute__((format(printf, 5, 6)));
/* Executes a RESP command; its reply, now or later, goes through `view`, errors through the table of words. */
void http_command(struct http_call *h, const slice_t *argv, uint32_t argc, const struct http_view *view);
/* The same for a command that is not in the table. */
void http_command_as(struct http_call *h, const struct command *cmd, const slice_t *argv, uint32_t argc, const struct http_view *view);
/* http_long_body.c: the same for a request with long_bytes, which are argv[at]. Done when they have come. */
void http_long_command(struct http_call *h, const slice_t *argv, uint32_t argc, uint32_t at, const struct http_view *view);
size_t http_long_data(struct node *n, struct conn *c, slice_t data); /* of such a body, while conn.resp.long_at is set: how much was taken; paused: no more now */
void http_long_ended(struct node *n, struct conn *c); /* its client sends nothing more: a body that is not whole is refused; nothing if there is none */
/* For a path that runs no command: may its client not run this one, which shows the same? Then it is refused. */
bool http_lacks_right(struct http_call *h, const char *command);
void http_write(struct node *n, const struct door_slot *s, const struct http_answer *a, struct buf *out);
/* {"error":..,"code":..,"detail":..  without the closing brace. */
void http_write_error(struct buf *body, const char *code, slice_t text);

void metrics_text(struct node *n, struct buf *out); /* http_metrics.c: what /metrics says */
/* Returns false while a new leader has not learned how much of the log the follower has (http_metrics.c). */
bool follower_position_is_known(const struct consensus_peer_status *p);

/* http_routes.c */
void http_route(struct http_call *h);
/* The body as one JSON object with none but the named fields (NULL: with any); false: refused. json_end in either case. */
bool http_body(struct http_call *h, struct json_in *in, const char *const *fields);
/* 400 with what json_* said. */
void http_bad_field(struct http_call *h, const struct json_in *in);

/* share/openapi.json, embedded at build time. */
extern const unsigned char openapi_json[];
extern const size_t openapi_json_bytes;

#endif
