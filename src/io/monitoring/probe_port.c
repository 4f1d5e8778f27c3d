/* Serves PROBE_PORT: /livez, /readyz and /servez over plain HTTP, for orchestrators that cannot present a client
 * certificate.
 *
 * Anybody who reaches this port may use it, so its connections never get to the node's HTTP routes and do not count as
 * clients. A connection carries one request, and the answer is a status code and one word.
 *
 * This code runs on the monitor thread (busy_monitor.h), so that it also answers during a long command. */
#include "io/shell.h"

#include "communication/http.h"
#include "utils/alloc.h"

#include <stdlib.h>
#include <unistd.h>

enum { PROBES_MAX = 64, PROBE_MS = 5000, REQUEST_BYTES_MAX = 8 * 1024 };

struct probe {
    struct list link; /* in shell.probes, oldest first */
    struct shell *shell;
    uv_tcp_t tcp;
    uv_timer_t timer;
    uv_shutdown_t shutdown;
    uint32_t open_handles;
    struct http_parser *parser;
    struct buf request;
    char input[1024];
    bool answered;
};

static void on_closed(uv_handle_t *h)
{
    struct probe *p = h->data;
    if (--p->open_handles == 0) {
        http_parser_free(p->parser);
        buf_fini(&p->request);
        free(p);
    }
}

static void probe_close(struct probe *p)
{
    list_remove(&p->link);
    p->shell->n_probes--;
    uv_close((uv_handle_t *)&p->tcp, on_closed);
    uv_close((uv_handle_t *)&p->timer, on_closed);
}

static void on_timeout(uv_timer_t *t)
{
    probe_close(t->data);
}

/* Sends the answer and closes the sending side. The socket stays open until the other side closes it, because closing
 * it with unread input would reset the connection and could discard the answer. */
static void answer(struct probe *p, int status, const char *word, bool head_only)
{
    struct buf out = {0};
    http_response(&out, status, "text/plain; charset=utf-8", slice_str(word), false, NULL, 0);
    out.len -= head_only ? strlen(word) : 0;
    transport_write(&p->tcp, buf_slice(&out));
    buf_fini(&out);
    p->answered = true;
    uv_shutdown(&p->shutdown, (uv_stream_t *)&p->tcp, NULL);
}

static void route(struct probe *p, const struct http_request *r)
{
    bool head = r->method == METHOD_HEAD, reads = head || r->method == METHOD_GET;
    bool alive = monitor_is_alive(p->shell);
    if (reads && slice_eq(r->path, SLICE_LIT("/livez"))) {
        answer(p, alive ? 200 : 503, alive ? "ok\n" : "stalled\n", head);
    } else if (reads && slice_eq(r->path, SLICE_LIT("/readyz"))) {
        bool ready = alive && atomic_load(&p->shell->monitor.ready);
        answer(p, ready ? 200 : 503, ready ? "ok\n" : "unready\n", head);
    } else if (reads && slice_eq(r->path, SLICE_LIT("/servez"))) {
        bool serves = alive && atomic_load(&p->shell->monitor.serves);
        answer(p, serves ? 200 : 503, serves ? "ok\n" : "unready\n", head);
    } else {
        answer(p, 404, "unknown\n", head);
    }
}

static void on_alloc(uv_handle_t *h, size_t suggested, uv_buf_t *out)
{
    (void)suggested;
    struct probe *p = h->data;
    *out = uv_buf_init(p->input, sizeof p->input);
}

static void on_read(uv_stream_t *stream, ssize_t nread, const uv_buf_t *b)
{
    struct probe *p = stream->data;
    if (nread < 0) {
        probe_close(p);
        return;
    }
    if (nread == 0 || p->answered) {
        return;
    }
    struct http_request request;
    size_t used;
    int status;
    const char *reason;
    buf_append(&p->request, b->base, (size_t)nread);
    enum http_result result = http_parse(p->parser, buf_slice(&p->request), &used, &request, &status, &reason);
    if (result == HTTP_OK) {
        route(p, &request);
    } else if (result == HTTP_BAD || p->request.len >= REQUEST_BYTES_MAX) {
        answer(p, 400, "invalid\n", false);
    }
}

void probes_accept(struct shell *s, int take_fd)
{
    /* The oldest connection makes room, so that idle connections cannot make a healthy node look dead. */
    if (s->n_probes == PROBES_MAX) {
        probe_close(CONTAINER_OF(s->probes.next, struct probe, link));
    }
    struct probe *p = xcalloc(1, sizeof *p);
    *p = (struct probe){.shell = s, .open_handles = 2, .parser = http_parser_new()};
    list_push_back(&s->probes, &p->link);
    s->n_probes++;
    uv_tcp_init(&s->monitor.loop, &p->tcp);
    uv_timer_init(&s->monitor.loop, &p->timer);
    p->tcp.data = p->timer.data = p;
    if (uv_tcp_open(&p->tcp, take_fd) != 0) {
        close(take_fd);
        probe_close(p);
        return;
    }
    uv_timer_start(&p->timer, on_timeout, PROBE_MS, 0);
    uv_read_start((uv_stream_t *)&p->tcp, on_alloc, on_read);
}

void probes_close_all(struct shell *s)
{
    while (!list_empty(&s->probes)) {
        probe_close(CONTAINER_OF(s->probes.next, struct probe, link));
    }
}
