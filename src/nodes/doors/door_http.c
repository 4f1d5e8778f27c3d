/* The HTTP door's connections: bytes to requests, replies to responses, and the clocks of slow clients (I25, I26).
 *
 * Responsible for: one reply place per request, so that pipelined responses leave in order (D1); who asks (access_check.c says whether they may); the
 * response around a reply or an error. Not for: what a path means (http_routes.c) or HTTP's grammar (communication/http.c).
 *
 * A request that changes or reads locks becomes the RESP command of the same name, with the same checks and words; its reply is
 * turned into JSON by the view that its path chose. */
#include "nodes/access/accounts.h"
#include "communication/json_fields.h"
#include "communication/resp_values.h"
#include "nodes/doors/connections/spare_connections.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/connections/client_pause.h"
#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/auth/audit.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/http/http_cors.h"
#include "nodes/doors/connections/drain.h"
#include "nodes/doors/http_door.h"
#include "nodes/doors/connections/overload.h"

#include "communication/http_auth.h"
#include "communication/peer_auth.h"
#include "nodes/doors/stats/slowlog.h"
#include "utils/database.h"
#include "utils/limits.h"

#include <stdio.h>

void http_write_error(struct buf *body, const char *code, slice_t text)
{
    enum error_word word;
    bool known = error_find(slice_str(code), &word);
    buf_append_str(body, "{");
    json_key(body, "error");
    buf_put_u8(body, '"');
    log_escape_json(body, text);
    buf_put_u8(body, '"');
    json_field_str(body, "code", code);
    json_field_str(body, "detail", known ? error_table[word].todo : "Correct the request.");
}

/* "-WORD text": the word chooses the status (utils/errors.h). */
static void error_answer(struct http_answer *a, slice_t resp3)
{
    struct resp_value v = resp_first_value(resp3);
    char code[32];
    enum error_word word;
    const uint8_t *space = v.str.len ? memchr(v.str.ptr, ' ', v.str.len) : NULL;
    size_t n = space != NULL ? (size_t)(space - v.str.ptr) : v.str.len;
    slice_t text = space != NULL ? slice_of(space + 1, v.str.len - n - 1) : v.str;
    snprintf(code, sizeof code, "%.*s", (int)(n < sizeof code ? n : 0), (const char *)v.str.ptr);
    bool known = error_find(slice_str(code), &word);
    a->status = known ? error_http_status(word) : 500;
    http_write_error(&a->body, code, text);
    if (known) {
        apis_call(error_fields, &a->body, word, text);
    }
    buf_put_u8(&a->body, '}');
}

static const char *extra_headers(int status)
{
    switch (status) {
    case 401: return "WWW-Authenticate: Basic realm=\"synaxis\", charset=\"UTF-8\"\r\n";
    case 503: return "Retry-After: 1\r\n";
    default: return NULL;
    }
}

void http_write(struct node *n, const struct door_slot *s, const struct http_answer *a, struct buf *out)
{
    slice_t body = buf_slice(&a->body);
    const char *extra = a->extra != NULL ? a->extra : extra_headers(a->status);
    struct buf headers = {0};
    if (s->http_cors) {
        buf_printf(&headers, HTTP_CORS_HEADER "%s%c", extra != NULL ? extra : "", '\0');
        extra = (const char *)headers.ptr;
    }
    http_response(out, a->status, a->type, body, !s->http_close, extra, n->wall_ms);
    buf_fini(&headers);
    if (s->http_head) {
        out->len -= body.len;
    }
}

static void view_answer(struct http_answer *a, const struct http_view *view, slice_t resp3)
{
    a->status = view->status != 0 ? view->status : 200;
    if (view->put != NULL) {
        view->put(a, resp3);
    } else if (view->constant != NULL) {
        buf_append_str(&a->body, view->constant);
    } else if (view->member != NULL) {
        buf_put_u8(&a->body, '{');
        json_key(&a->body, view->member);
        resp_to_json(&a->body, resp3, view->id_keys);
        buf_put_u8(&a->body, '}');
    } else {
        resp_to_json(&a->body, resp3, view->id_keys);
    }
}

/* A command's reply, RESP3, in its turn. */
void http_door_reply(struct node *n, struct conn *c, const struct door_slot *s, slice_t reply)
{
    if (s->view == NULL) {
        buf_append_slice(&c->out, reply);
        return;
    }
    struct http_answer a = {.n = n, .type = HTTP_JSON};
    if (reply.len > 0 && reply.ptr[0] == '-') {
        error_answer(&a, reply);
    } else {
        view_answer(&a, s->view, reply);
    }
    http_write(n, s, &a, &c->out);
    buf_fini(&a.body);
}

void http_send(struct http_call *h, struct http_answer *a)
{
    struct buf *b = &h->n->doors->scratch;
    struct door_slot *s = conn_slot(h->conn, h->slot);
    buf_clear(b);
    http_write(h->n, s, a, b);
    buf_fini(&a->body);
    metrics_request(&h->n->metrics, METRIC_REQUEST_LOCAL, METRIC_OPERATION_OTHER, a->status < 400 ? SLICE_LIT("+OK") : SLICE_LIT("-ERR"), 0);
    conn_reply(h->n, h->conn, h->slot, buf_slice(b));
}

void http_refuse(struct http_call *h, int status, const char *code, const char *extra, const char *fmt, ...)
{
    char text[512];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    struct http_answer a = {.n = h->n, .status = status, .type = HTTP_JSON, .extra = extra};
    http_write_error(&a.body, code, slice_str(text));
    buf_put_u8(&a.body, '}');
    http_send(h, &a);
}

void http_command(struct http_call *h, const slice_t *argv, uint32_t argc, const struct http_view *view)
{
    const struct command *cmd = command_find(h->n->doors, argv[0]);
    syn_assert(cmd != NULL);
    http_command_as(h, cmd, argv, argc, view);
}

void http_command_as(struct http_call *h, const struct command *cmd, const slice_t *argv, uint32_t argc, const struct http_view *view)
{
    struct node *n = h->n;
    struct call c = {.n = n, .conn = h->conn, .cmd = cmd, .argc = argc, .argv = argv, .reply = &n->doors->scratch, .slot = h->slot, .long_at = h->long_at};
    buf_clear(c.reply);
    n->doors->total_commands++;
    h->conn->last_command = c.cmd;
    struct door_slot *s = conn_slot(h->conn, h->slot);
    s->view = view;
    if (!access_refuses(&c) && !client_pause_refuses(&c)) {
        command_stats_begin(&c, command_stats_of(n->doors, slice_str(cmd->name)));
        if (cmd->flags & CMD_BIG_REPLY) {
            call_admit_big_reply(&c);
        }
        call_run(&c);
        monitors_feed(&c, h->conn->db);
        slowlog_begun(&c);
    }
    syn_assert(!c.again); /* only locks of a RESP connection's own session are put off */
    if (!c.later) {
        if (cmd->flags & (CMD_AUDITED | CMD_REPLY_AUDITED)) {
            audit_call(&c);
        }
        metrics_request(&n->metrics, METRIC_REQUEST_LOCAL, command_operation(cmd), buf_slice(c.reply), 0);
        conn_reply(n, h->conn, h->slot, buf_slice(c.reply));
    }
}

bool http_lacks_right(struct http_call *h, const char *command)
{
    slice_t argv = slice_str(command);
    const struct access_catalogue *k = access_node(h->n)->catalogue; /* also of services that this cluster does not have */
    struct call c = {.n = h->n, .conn = h->conn, .cmd = k->entries[access_command_id(k, argv)].cmd, .argc = 1, .argv = &argv, .reply = &h->n->doors->scratch, .slot = h->slot};
    if (!h->conn->authenticated || !access_refuses(&c)) {
        return false;
    }
    struct http_answer a = {.n = h->n, .type = HTTP_JSON};
    error_answer(&a, buf_slice(c.reply));
    http_send(h, &a);
    return true;
}

void http_door_wrong_password(struct node *n, struct conn *c, uint64_t slot)
{
    struct http_call h = {.n = n, .conn = c, .slot = slot};
    http_refuse(&h, 401, "WRONGPASS", NULL, "user and password do not match");
}

/* A Bearer token is user default's password, or "user:password" in base64, as Basic has it. */
static bool take_credentials(const struct node *n, slice_t header, struct buf *scratch, slice_t *user, slice_t *password)
{
    if (!http_credentials(header, scratch, user, password)) {
        return false;
    }
    slice_t token = *password, u, p;
    if (user->len == 0 && http_pair(token, scratch, &u, &p) && access_account(n, u) != NULL) {
        *user = u;
        *password = p;
    } else if (user->len == 0) {
        *user = SLICE_LIT("default");
    }
    return true;
}

/* Each request says anew who sends it. Where user default needs no password, strangers are that user, whatever they send. */
static enum login log_in(struct node *n, struct conn *c, const struct http_request *req)
{
    struct buf scratch = {0};
    slice_t user = SLICE_NONE, password = SLICE_NONE;
    enum login l = LOGIN_YES;
    conn_log_in_default(n, c);
    bool named = req->authorization.len > 0 && !access_path_is_open(req), whole = named && take_credentials(n, req->authorization, &scratch, &user, &password);
    bool is_scraper = whole && access_path_is_metrics(req) && slice_eq(user, SLICE_LIT("metrics")) && password.len > 0 &&
                      secret_equal(slice_str(n->opt.metrics_password), password);
    enum admission admitted = is_scraper ? ADMISSION_YES : admission_of_http(n, c, req, whole ? &user : NULL);
    if (is_scraper) {
        l = LOGIN_SCRAPER;
        conn_log_in(n, c, NULL);
    } else if (admitted != ADMISSION_YES) {
        l = admitted == ADMISSION_LATER ? LOGIN_LATER : LOGIN_UNKNOWN;
        conn_log_in(n, c, NULL);
    } else if (named && !(c->authenticated && (!whole || access_account(n, user) == NULL))) {
        l = whole ? login_try(n, c, user, password) : LOGIN_NO;
        conn_log_in(n, c, l == LOGIN_YES ? c->account : NULL);
    }
    buf_fini(&scratch);
    return l;
}

static bool authorized(struct http_call *h, enum login l)
{
    if (l == LOGIN_NO) {
        if (!conn_login_failed(h->n, h->conn, h->slot)) {
            http_door_wrong_password(h->n, h->conn, h->slot);
        }
        return false;
    }
    bool may = h->conn->authenticated || l == LOGIN_SCRAPER || access_path_is_open(h->req) || (h->req->authorization.len == 0 && access_path_has_public_part(h->req));
    if (!may && (l == LOGIN_UNKNOWN || !access_is_loaded(h->n))) {
        http_refuse(h, 503, "LOADING", NULL, "%s", admission_unconfirmed_text(h->n));
    } else if (!may) {
        metrics_refused(&h->n->metrics, REFUSED_NOAUTH);
        http_refuse(h, 401, "NOAUTH", NULL, "the cluster has a password: send it as Authorization: Basic (user default) or Bearer%s",
                    access_path_is_metrics(h->req) ? ", or set METRICS_PASSWORD and log in as user metrics" : "");
    }
    return may;
}

/* Pages may read what they can see anyway; they may not make their visitors' browsers change anything here. */
static bool from_another_site(struct http_call *h)
{
    const struct http_request *r = h->req;
    if (r->method == METHOD_GET || r->method == METHOD_HEAD || conn_slot(h->conn, h->slot)->http_cors ||
        !http_is_cross_site(r->host, r->origin, r->fetch_site)) {
        return false;
    }
    slice_t origin = r->origin.len > 0 ? r->origin : SLICE_LIT("unknown");
    int shown = (int)(origin.len < LIMIT_ERROR_ECHO_BYTES ? origin.len : LIMIT_ERROR_ECHO_BYTES);
    metrics_refused(&h->n->metrics, REFUSED_CROSS_SITE);
    http_refuse(h, 403, "NOPERM", NULL, "a browser sent this for a page of another site (Origin %.*s): only pages of this cluster's nodes may change anything here",
                shown, (const char *)origin.ptr);
    return true;
}

/* ?db=3, of any request. False: it was refused. */
static bool in_its_database(struct http_call *h, bool sound)
{
    if (!sound) {
        http_refuse(h, 400, "ERR", NULL, "db must be a number from 0 to %d", DATABASES - 1);
    }
    return sound;
}

/* Returns true, after replying, if the node is too far into its shutdown to begin the request. */
static bool refused_by_drain(struct http_call *h)
{
    bool refused = h->n->shutdown.draining && !access_path_is_open(h->req) && !access_path_is_metrics(h->req) && !slice_eq(h->req->path, SLICE_LIT("/health"));
    if (refused) {
        http_refuse(h, 503, "LOADING", NULL, DRAINING_TEXT);
    }
    return refused;
}

static void serve(struct node *n, struct conn *c, const struct http_request *req, enum login l)
{
    slice_t named;
    uint32_t database = 0;
    bool sound = !http_query(req, "db", &named) || database_number(named, &database);
    conn_select(c, sound ? database : 0);
    struct http_call h = {.n = n, .conn = c, .req = req, .slot = conn_alloc_slot(c)};
    struct door_slot *s = conn_slot(c, h.slot);
    s->http_close = !req->keep_alive || n->stopping || req->long_bytes > 0;
    s->http_head = req->method == METHOD_HEAD;
    s->http_cors = http_cors_allows(n, req);
    c->commands++;
    if (s->http_close && req->long_bytes == 0) {
        conn_close(n, c);
    }
    if (!http_cors_answer_preflight(&h) && !from_another_site(&h) && !http_refuses_foreign_name(&h) && authorized(&h, l) && !refused_by_drain(&h) && in_its_database(&h, sound)) {
        http_route(&h);
    }
    if (req->long_bytes > 0 && c->resp.long_at == 0) { /* nobody takes it */
        conn_close(n, c);
    }
}

void http_door_refuse(struct node *n, struct conn *c, int status, const char *reason)
{
    struct http_request none = {0};
    struct http_call h = {.n = n, .conn = c, .req = &none, .slot = conn_alloc_slot(c)};
    conn_slot(c, h.slot)->http_close = true;
    conn_close(n, c);
    http_refuse(&h, status, "ERR", status == 405 ? "Allow: GET, HEAD, POST, PUT, DELETE\r\n" : NULL, "%s", reason);
}

/* A long body is read for those alone who may send it. False: nothing more is read, or not now. */
static bool body_may_come(struct node *n, struct conn *c)
{
    struct http_request head;
    if (access_is_open(n) || !http_parser_body_beyond(c->http, LIMIT_PREAUTH_BYTES, &head)) {
        return true;
    }
    enum login l = log_in(n, c, &head);
    if (l == LOGIN_LATER) {
        http_parser_body_again(c->http);
        conn_pause(n, c);
        return false;
    }
    struct http_call h = {.n = n, .conn = c, .req = &head, .slot = conn_alloc_slot(c)};
    conn_slot(c, h.slot)->http_close = true;
    bool passed = authorized(&h, l);
    if (passed && c->authenticated) {
        c->next_slot--;
        return true;
    }
    conn_close(n, c);
    if (passed) {
        http_refuse(&h, 413, "LIMIT", NULL, "without the password a body may have no more than %d bytes", LIMIT_PREAUTH_BYTES);
    }
    return false;
}

size_t http_door_data(struct node *n, struct conn *c, slice_t data)
{
    size_t at = 0;
    if (c->http == NULL) {
        c->http = http_parser_new();
        http_parser_accept_long(c->http);
    }
    http_parser_note_time(c->http, busy_clock_ms(n));
    while (at < data.len && !c->closing) {
        if (c->resp.long_at > 0) {
            at += http_long_data(n, c, slice_of(data.ptr + at, data.len - at));
            if (c->paused) {
                break;
            }
            continue;
        }
        if (c->alone && c->first_slot < c->next_slot) {
            conn_pause(n, c);
            break;
        }
        c->alone = false;
        if (c->login_answer_ms != 0 || c->next_slot - c->first_slot >= LIMIT_HTTP_PIPELINE || !conn_has_room(c) || !conn_has_big_reply_room(n, c)) {
            conn_pause(n, c);
            break;
        }
        struct http_request req;
        size_t used;
        int status;
        const char *reason;
        enum http_result r = http_parse(c->http, slice_of(data.ptr + at, data.len - at), &used, &req, &status, &reason);
        if (r == HTTP_MORE) {
            if (!body_may_come(n, c)) {
                break;
            }
            if (c->first_slot == c->next_slot && http_parser_wants_continue(c->http)) {
                conn_bytes(n, c, SLICE_LIT("HTTP/1.1 100 Continue\r\n\r\n"));
            }
            break;
        }
        if (r == HTTP_BAD) {
            metrics_refused(&n->metrics, REFUSED_HTTP);
            http_door_refuse(n, c, status, reason);
            break;
        }
        if (c->is_spare && spare_refuses_request(n, c, &req)) {
            break;
        }
        /* Only safe requests of a pipeline may be processed in parallel (RFC 9112, section 9.3.2). */
        bool safe = req.method == METHOD_GET || req.method == METHOD_HEAD;
        if (!safe && c->first_slot < c->next_slot) {
            c->alone = true;
            conn_pause(n, c);
            break;
        }
        if (!throttle_admit(n, c, command_work(0, used))) {
            break;
        }
        enum login l = log_in(n, c, &req);
        if (l == LOGIN_LATER) {
            conn_pause(n, c);
            break;
        }
        at += used;
        serve(n, c, &req, l);
        c->alone = !safe && req.long_bytes == 0; /* a long body is still to be read, and the connection ends after it */
    }
    return c->closing ? data.len : at;
}

void http_door_fini(struct conn *c)
{
    http_parser_free(c->http);
}

void http_door_timers(struct node *n, struct conn *c)
{
    if (c->closing) {
        return;
    }
    if (c->resp.long_at > 0 && !c->paused && busy_waited_ms(n, c->last_ms) >= LIMIT_RESP_STALL_MS) {
        metrics_refused(&n->metrics, REFUSED_SLOW);
        conn_end(n, c);
    } else if (c->http != NULL && http_parser_overdue(c->http, busy_clock_ms(n))) {
        metrics_refused(&n->metrics, REFUSED_SLOW);
        http_door_refuse(n, c, 408, "the request was not complete in time: its head has 10 s to arrive, its body 30 s");
    } else if (c->first_slot == c->next_slot && busy_waited_ms(n, c->last_ms) >= LIMIT_HTTP_IDLE_MS) {
        conn_close(n, c);
    }
}
