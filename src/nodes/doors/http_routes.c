/* Finds what answers a path: its row stands behind its handler, and comes here with its counter (share/openapi.json describes them all). */
#include "nodes/doors/service_api.h"
#include "nodes/doors/http/http_fields.h"
#include "nodes/doors/http_door.h"
#include "nodes/doors/gateway_doors.h"

#include <stdio.h>

static bool route_matches(const struct route *r, slice_t path, slice_t *rest)
{
    size_t n = strlen(r->path);
    *rest = SLICE_NONE;
    if (n == 1 || r->path[n - 1] != '/') {
        /* People type the address of a page or list with a final slash too, as in /docs/. */
        bool has_slash = n > 1 && r->method == METHOD_GET && r->name == NULL && path.len == n + 1 && path.ptr[n] == '/';
        return slice_eq(slice_of(path.ptr, path.len - has_slash), slice_str(r->path));
    }
    if (path.len <= n || memcmp(path.ptr, r->path, n) != 0) {
        return false;
    }
    *rest = slice_of(path.ptr + n, path.len - n);
    return true;
}

static const char *method_name(enum http_method m)
{
    switch (m) {
    case METHOD_GET: return "GET";
    case METHOD_HEAD: return "HEAD";
    case METHOD_POST: return "POST";
    case METHOD_PUT: return "PUT";
    case METHOD_DELETE: return "DELETE";
    case METHOD_OPTIONS: return "OPTIONS";
    case METHOD_PATCH: return "PATCH";
    case METHOD_OTHER: break;
    }
    return "this method";
}

/* What a request may say to a path, where its method is not taken. */
struct allowed { char text[96]; size_t len; };

static void allow(struct allowed *a, enum http_method m)
{
    a->len += (size_t)snprintf(a->text + a->len, sizeof a->text - a->len, "%s%s%s", a->len > 0 ? ", " : "Allow: ", method_name(m), m == METHOD_GET ? ", HEAD" : "");
}

static const struct route *find_among(const struct route_table *file, const struct http_request *req, slice_t *rest, struct allowed *a)
{
    enum http_method method = req->method == METHOD_HEAD ? METHOD_GET : req->method;
    for (uint32_t i = 0; i < file->n; i++) {
        if (route_matches(&file->rows[i], req->path, rest)) {
            if (file->rows[i].method == method) {
                return &file->rows[i];
            }
            allow(a, file->rows[i].method);
        }
    }
    return NULL;
}

static const struct route *route_find(const struct http_request *req, slice_t *rest, struct allowed *a, const struct service_api **of)
{
    const struct route *r = NULL;
    apis_each(k) {
        for (const struct route_table *const *file = k->routes; file != NULL && *file != NULL && r == NULL; file++) {
            r = find_among(*file, req, rest, a);
            *of = k;
        }
    }
    return r;
}

static void refuse_unserved(struct http_call *h, const struct service *s)
{
    struct buf text = {0};
    missing_service_message(h->n, s, &text);
    http_refuse(h, 501, "NOSERVICE", NULL, "%.*s", (int)text.len, (const char *)text.ptr);
    buf_fini(&text);
}

void http_route(struct http_call *h)
{
    struct allowed a = {.len = 0};
    const struct service_api *of = NULL;
    const struct route *r = route_find(h->req, &h->rest, &a, &of);
    const struct service *unserved = r != NULL ? api_missing_service(h->n, of) : NULL;
    if (unserved != NULL) {
        refuse_unserved(h, unserved);
    } else if (r != NULL && h->n->opt.is_gateway && gateway_refuses_route(r->path)) {
        http_refuse(h, 404, "ERR", NULL, "%s is " NOT_AT_A_GATEWAY, r->path);
    } else if (r != NULL && r->name != NULL && (!http_query(h->req, r->name, &h->rest) || h->rest.len == 0)) {
        http_refuse(h, 400, "ERR", NULL, "say which: %s/NAME, or %s?%s=NAME", r->path, r->path, r->name);
    } else if (r != NULL && h->req->long_bytes > 0 && of->long_args == NULL) {
        http_refuse(h, 413, "LIMIT", NULL, "the body is larger than 1 MiB");
    } else if (r != NULL && http_refuses_unused(h, r)) {
        return;
    } else if (r != NULL && r->fn == NULL) {
        http_run_route(h, r);
    } else if (r != NULL) {
        r->fn(h);
    } else if (a.len == 0) {
        http_refuse(h, 404, "ERR", NULL, "no such path: GET /openapi.json lists them");
    } else {
        snprintf(a.text + a.len, sizeof a.text - a.len, "\r\n");
        http_refuse(h, 405, "ERR", a.text, "this path takes %.*s, not %s", (int)(a.len - strlen("Allow: ")), a.text + strlen("Allow: "), method_name(h->req->method));
    }
}

void http_bad_field(struct http_call *h, const struct json_in *in)
{
    metrics_refused(&h->n->metrics, REFUSED_JSON);
    http_refuse(h, 400, "ERR", NULL, "%s", in->why);
}

/* Any Content-Type, or none: curl calls its -d a form. What a browser was made to post is told by its Origin (door_http.c). */
bool http_body(struct http_call *h, struct json_in *in, const char *const *fields)
{
    *in = (struct json_in){0};
    if (!json_begin(in, h->req->body) || (fields != NULL && !json_only(in, fields))) {
        http_bad_field(h, in);
        return false;
    }
    return true;
}
