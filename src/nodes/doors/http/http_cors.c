/* Decides which web pages may use this node, by the names in Host and Origin (see http_cors.h). */
#include "nodes/doors/http/http_cors.h"

#include "nodes/doors/auth/access_check.h"
#include "nodes/node_state.h"

#include <stdio.h>

#define PREFLIGHT_HEADERS                                                                                              \
    "Access-Control-Allow-Methods: GET, POST, PUT, DELETE\r\n"                                                         \
    "Access-Control-Allow-Headers: Authorization, Content-Type\r\n"                                                    \
    "Access-Control-Max-Age: 600\r\n"

enum { HTTP_DEFAULT_PORT = 80, HTTPS_DEFAULT_PORT = 443, ORIGIN_MAX = 300 };

/* Returns the host of a Host header, without its port and without the brackets of an IPv6 address. */
static slice_t host_of(slice_t authority)
{
    size_t start = authority.len > 0 && authority.ptr[0] == '[', end = start;
    while (end < authority.len && authority.ptr[end] != (start > 0 ? ']' : ':')) {
        end++;
    }
    return end > start ? slice_of(authority.ptr + start, end - start) : SLICE_LIT("");
}

static bool is_https(slice_t origin)
{
    return origin.len > 4 && origin.ptr[4] == 's';
}

/* Returns true if `origin` is what a browser sends for a page of this host and port, over HTTP or HTTPS. */
static bool origin_is(slice_t origin, slice_t host, uint16_t port)
{
    bool https = is_https(origin), ipv6 = memchr(host.ptr, ':', host.len) != NULL;
    char expected[ORIGIN_MAX], port_text[8] = "";
    if (port != (https ? HTTPS_DEFAULT_PORT : HTTP_DEFAULT_PORT)) {
        snprintf(port_text, sizeof port_text, ":%u", port);
    }
    int len = snprintf(expected, sizeof expected, "%s://%s%.*s%s%s", https ? "https" : "http", ipv6 ? "[" : "",
                       (int)host.len, (const char *)host.ptr, ipv6 ? "]" : "", port_text);
    return len > 0 && (size_t)len < sizeof expected && slice_ieq(origin, expected);
}

static bool is_from_member(struct node *n, const struct http_request *req)
{
    /* Anybody on the network can forge a plain HTTP page under a member's name. Chromium would send that page's
     * requests with the user's client certificate, even if they ask for no credentials. */
    if (n->opt.clients_need_tls && !is_https(req->origin)) {
        return false;
    }
    for (uint32_t i = 0; i < n->opt.n_members && req->origin.len > 0; i++) {
        node_id_t id = n->opt.members[i].id;
        const struct node_peer *p = id != n->opt.self ? node_peer_of(n, id) : NULL;
        if (p == NULL || p->http_port == 0) {
            continue;
        }
        /* A browser reaches all members on this machine by the same name, which may be an alias such as localhost. */
        bool same_machine = strcmp(p->client_host, n->opt.client_host) == 0;
        if (origin_is(req->origin, same_machine ? host_of(req->host) : slice_str(p->client_host), p->http_port)) {
            return true;
        }
    }
    return false;
}

bool http_cors_allows(struct node *n, const struct http_request *req)
{
    return (req->method != METHOD_POST || slice_ieq(req->content_type, HTTP_JSON)) && is_from_member(n, req);
}

bool http_cors_answer_preflight(struct http_call *h)
{
    if (h->req->method != METHOD_OPTIONS || !conn_slot(h->conn, h->slot)->http_cors) {
        return false;
    }
    struct http_answer a = {.n = h->n, .status = 204, .extra = PREFLIGHT_HEADERS};
    http_send(h, &a);
    return true;
}

/* Returns true if the host in `authority` is an IP address, or a name that the operator has chosen. */
static bool is_own_name(const struct node *n, slice_t authority)
{
    const struct node_options *o = &n->opt;
    char host[ORIGIN_MAX], wanted[ORIGIN_MAX + 2], names[sizeof o->http_hosts + 4 * ORIGIN_MAX];
    slice_t name = host_of(authority);
    snprintf(host, sizeof host, "%.*s", (int)name.len, (const char *)name.ptr);
    snprintf(wanted, sizeof wanted, ",%s,", host);
    snprintf(names, sizeof names, ",localhost,%s,%s,%s,%s,", o->bind, o->client_host, o->addresses.announce_host,
             o->http_hosts);
    bool is_address = strspn(host, "0123456789.") == name.len || strchr(host, ':') != NULL;
    bool found = is_address || (strchr(host, ',') == NULL && strcasestr(names, wanted) != NULL);
    for (uint32_t i = 0; i < o->n_members && !found; i++) {
        found = slice_ieq(name, o->members[i].host);
    }
    return found;
}

bool http_refuses_foreign_name(struct http_call *h)
{
    slice_t name = h->req->host, origin = h->req->origin;
    if (!access_is_open(h->n) || access_path_is_probe(h->req)) {
        return false;
    }
    if (origin.len > 0 && is_own_name(h->n, name)) {
        const uint8_t *slash = memrchr(origin.ptr, '/', origin.len);
        name = slash != NULL ? slice_of(slash + 1, (size_t)(origin.ptr + origin.len - slash - 1)) : origin;
    }
    if (is_own_name(h->n, name)) {
        return false;
    }
    if (slice_eq(h->req->path, SLICE_LIT("/health"))) {
        conn_log_in(h->n, h->conn, NULL); /* Load balancers get the status, without the details. */
        return false;
    }
    name = host_of(name);
    metrics_refused(&h->n->metrics, REFUSED_CROSS_SITE);
    http_refuse(h, 403, "NOPERM", NULL,
                "a node without a password serves only its own names: add '%.*s' to HTTP_HOSTS, or set REQUIREPASS",
                shown_length(name), (const char *)name.ptr);
    return true;
}
