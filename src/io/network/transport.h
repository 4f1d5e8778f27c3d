/* The layer between a TCP connection and its protocol, which passes bytes on either unchanged or through TLS. Every
 * client connection and every peer link has one. The handshake functions are implemented in tls_handshake.c. */
#ifndef SYN_IO_NETWORK_TRANSPORT_H
#define SYN_IO_NETWORK_TRANSPORT_H

#include "tls/tls.h"
#include "utils/list.h"

#include <uv.h>

struct shell;
struct handshake;

/* The TLS state of one connection. It starts zeroed. */
struct transport {
    bool plain;                  /* true if the connection is known not to use TLS */
    struct tls *tls;             /* set when the handshake has succeeded */
    struct handshake *handshake; /* the handshake in progress, or NULL */
};

/* How a handshake ended. */
enum handshake_outcome {
    HANDSHAKE_PLAINTEXT,    /* The other side does not use TLS, and that is allowed. */
    HANDSHAKE_TLS,          /* The handshake succeeded, and transport.tls is set. */
    HANDSHAKE_REFUSED,      /* The handshake failed; handshake_result.why has the reason. */
    HANDSHAKE_TLS_REQUIRED, /* The other side did not use the required TLS, or closed without sending anything. */
    HANDSHAKE_CLOSED,       /* The wait of handshake_linger has ended, or the handshake was cancelled. */
};

/* The result of a handshake. Its pointers are valid only during the callback. */
struct handshake_result {
    enum handshake_outcome outcome;
    slice_t early_data; /* application data that arrived during the handshake, already decrypted */
    bool eof;           /* true if the other side will send nothing more */
    const char *why;
};

/* Receives the result of a handshake. It is called exactly once, after transport.handshake has been cleared, and may
 * close the connection. */
typedef void (*handshake_done_fn)(void *owner, const struct handshake_result *result);

/* Starts the handshake of an accepted connection, whose first bytes show whether it uses TLS. `peer` is true if it
 * arrived on the peer port. `fn` is later called with `owner` and the result. */
void handshake_accept(struct shell *s, struct transport *w, uv_tcp_t *tcp, bool peer, void *owner,
                      handshake_done_fn fn);
/* Starts the TLS handshake of a connection that this node opened to `host`. `fn` is later called with `owner` and the
 * result. */
void handshake_dial(struct shell *s, struct transport *w, uv_tcp_t *tcp, struct tls_context *x, const char *host,
                    void *owner, handshake_done_fn fn);
/* Keeps a refused connection open for a short time and discards its input. Closing it with unread input would reset it,
 * and the client might not see the error. It then calls `fn` with HANDSHAKE_CLOSED. */
void handshake_linger(struct shell *s, struct transport *w, uv_tcp_t *tcp, void *owner, handshake_done_fn fn);
/* Passes received bytes to the handshake in progress. They are copied and normally processed later, so that a burst of
 * handshakes does not delay other connections. */
void handshake_bytes(struct transport *w, slice_t bytes);
/* Ends the handshake in progress because the other side has closed the connection. */
void handshake_eof(struct transport *w);

/* Ends all handshakes in progress with HANDSHAKE_CLOSED. */
void handshakes_cancel_all(struct shell *s);

/* Replaces the plaintext in `data` with its ciphertext. Returns false if nothing may be sent, because the handshake is
 * not complete or TLS has failed. */
bool transport_encrypt(struct shell *s, struct transport *w, struct buf *data);
/* Decrypts received bytes, appends the result to `plain`, and sends any response that TLS requires. The handshake must
 * be complete. Returns the new TLS state. */
enum tls_state transport_decrypt(struct transport *w, uv_tcp_t *tcp, slice_t ciphertext, struct buf *plain);
/* Sends a TLS close_notify alert if the connection uses TLS. */
void transport_shutdown(struct transport *w, uv_tcp_t *tcp);
/* Sends bytes as they are, after those already queued. It copies what cannot be sent at once, and ignores errors. */
void transport_write(uv_tcp_t *tcp, slice_t bytes);
/* Frees the TLS state. A handshake in progress is abandoned without calling its callback. */
void transport_fini(struct transport *w);
/* Writes the address of the other end to `text`, in the form 10.0.0.1:5000, or "?:0" if it is unknown. */
void transport_remote_address(const uv_tcp_t *tcp, char *text, size_t size);
/* Writes the address of this end to `text`, in the form 10.0.0.1:5000, or "?:0" if it is unknown. */
void transport_local_address(const uv_tcp_t *tcp, char *text, size_t size);
/* Returns true if the other end is on this machine: it has a loopback address, or the same address as this end. */
bool transport_is_local(const uv_tcp_t *tcp);

#endif
