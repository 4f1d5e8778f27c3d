/* Encrypts and decrypts the traffic of established connections (transport.h). Encrypted output uses the same write path
 * as plaintext, so queues and back-pressure work alike for both. */
#include "io/network/transport.h"

#include "io/shell.h"
#include "utils/alloc.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/un.h>

enum { KEEP_BYTES = 128 * 1024 };

struct transport_write_req {
    uv_write_t req;
    struct buf data;
};

static void on_written(uv_write_t *req, int status)
{
    struct transport_write_req *w = CONTAINER_OF(req, struct transport_write_req, req);
    /* A failed write is ignored, because the connection's read callback also reports a broken connection. */
    (void)status;
    buf_fini(&w->data);
    free(w);
}

void transport_write(uv_tcp_t *tcp, slice_t bytes)
{
    uv_buf_t b = uv_buf_init((char *)bytes.ptr, (unsigned)bytes.len);
    int n = bytes.len > 0 ? uv_try_write((uv_stream_t *)tcp, &b, 1) : 0;
    size_t sent = n > 0 ? (size_t)n : 0;
    if (sent == bytes.len || (n < 0 && n != UV_EAGAIN)) {
        return;
    }
    struct transport_write_req *w = xcalloc(1, sizeof *w);
    buf_append(&w->data, bytes.ptr + sent, bytes.len - sent);
    b = uv_buf_init((char *)w->data.ptr, (unsigned)w->data.len);
    uv_write(&w->req, (uv_stream_t *)tcp, &b, 1, on_written);
}

bool transport_encrypt(struct shell *s, struct transport *w, struct buf *data)
{
    if (w->tls == NULL || tls_state(w->tls) == TLS_FAILED) {
        return false;
    }
    buf_clear(&s->ciphertext);
    tls_encrypt(w->tls, buf_slice(data), &s->ciphertext);
    buf_swap(&s->ciphertext, data);
    if (s->ciphertext.cap > KEEP_BYTES) {
        buf_fini(&s->ciphertext);
    }
    return true;
}

enum tls_state transport_decrypt(struct transport *w, uv_tcp_t *tcp, slice_t ciphertext, struct buf *plain)
{
    struct buf out = {0};
    enum tls_state st = tls_decrypt(w->tls, ciphertext, plain, &out);
    transport_write(tcp, buf_slice(&out));
    buf_fini(&out);
    return st;
}

void transport_shutdown(struct transport *w, uv_tcp_t *tcp)
{
    if (w->tls != NULL) {
        struct buf out = {0};
        tls_shutdown(w->tls, &out);
        transport_write(tcp, buf_slice(&out));
        buf_fini(&out);
    }
}

static void put_address(const struct sockaddr_storage *a, char *text, size_t size)
{
    if (a != NULL && a->ss_family == AF_UNIX) {
        snprintf(text, size, "%s:0", ((const struct sockaddr_un *)a)->sun_path);
        return;
    }
    char ip[INET6_ADDRSTRLEN] = "?";
    int port = 0;
    if (a != NULL) {
        if (a->ss_family == AF_INET6) {
            const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)a;
            /* With NODE_HOST=:: an IPv4 connection has mapped addresses, which IPv4-only clients could not use. */
            if (IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr)) {
                uv_inet_ntop(AF_INET, &v6->sin6_addr.s6_addr[12], ip, sizeof ip);
            } else {
                uv_ip6_name(v6, ip, sizeof ip);
            }
            port = ntohs(v6->sin6_port);
        } else {
            const struct sockaddr_in *v4 = (const struct sockaddr_in *)a;
            uv_ip4_name(v4, ip, sizeof ip);
            port = ntohs(v4->sin_port);
        }
    }
    snprintf(text, size, "%s:%d", ip, port);
}

void transport_remote_address(const uv_tcp_t *tcp, char *text, size_t size)
{
    struct sockaddr_storage a;
    int len = sizeof a;
    bool known = uv_tcp_getpeername(tcp, (struct sockaddr *)&a, &len) == 0;
    if (known && a.ss_family == AF_UNIX) { /* Such a client has no address, so Redis shows that of the socket. */
        transport_local_address(tcp, text, size);
    } else {
        put_address(known ? &a : NULL, text, size);
    }
}

void transport_local_address(const uv_tcp_t *tcp, char *text, size_t size)
{
    struct sockaddr_storage a;
    int len = sizeof a;
    put_address(uv_tcp_getsockname(tcp, (struct sockaddr *)&a, &len) == 0 ? &a : NULL, text, size);
}

bool transport_is_local(const uv_tcp_t *tcp)
{
    char remote[112], local[112];
    transport_remote_address(tcp, remote, sizeof remote);
    transport_local_address(tcp, local, sizeof local);
    *strrchr(remote, ':') = *strrchr(local, ':') = '\0';
    return strncmp(remote, "127.", 4) == 0 || (remote[0] != '?' && strcmp(remote, local) == 0);
}
