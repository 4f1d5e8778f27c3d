/* How the bytes of a connection travel: as they are, or by TLS. Clients and links have one each. */
#ifndef SYN_IO_TRANSPORT_H
#define SYN_IO_TRANSPORT_H

#include "tls/tls.h"
#include "utils/list.h"

#include <uv.h>

struct shell;
struct handshake;

struct transport {
    bool plain;                  /* nothing below matters */
    struct tls *tls;             /* once the handshake is done */
    struct handshake *handshake; /* which is under way; NULL: none */
};

enum handshake_outcome {
    HANDSHAKE_PLAINTEXT,    /* it speaks without TLS, and may */
    HANDSHAKE_TLS,          /* the handshake is done: the wire has it */
    HANDSHAKE_REFUSED,      /* why */
    HANDSHAKE_TLS_REQUIRED, /* it speaks without TLS, and may not */
    HANDSHAKE_CLOSED,       /* the time of handshake_linger has passed */
};

struct handshake_result {
    enum handshake_outcome outcome;
    slice_t early_data; /* what it has said since, not sealed; borrowed for the call */
    bool eof;           /* and that nothing follows */
    const char *why;
};

/* Called once, when w->handshake is NULL again. It may end the connection. */
typedef void (*handshake_done_fn)(void *owner, const struct handshake_result *g);

/* A connection that was accepted: its first bytes say what it speaks. peer: it came to the port for nodes. */
void handshake_accept(struct shell *s, struct transport *w, uv_tcp_t *tcp, bool peer, void *owner,
                      handshake_done_fn fn);
/* One that we have dialled. */
void handshake_dial(struct shell *s, struct transport *w, uv_tcp_t *tcp, struct tls_context *x, const char *host,
                    void *owner, handshake_done_fn fn);
/* Nothing is expected any more: HANDSHAKE_CLOSED comes after a while. */
void handshake_linger(struct shell *s, struct transport *w, uv_tcp_t *tcp, void *owner, handshake_done_fn fn);
/* Bytes have come for the handshake. It is worked on soon, since many at once must not hold up the others. */
void handshake_bytes(struct transport *w, slice_t bytes);
/* The other side has closed the connection. */
void handshake_eof(struct transport *w);

/* Ends all that are under way; their owners hear HANDSHAKE_CLOSED. */
void handshakes_cancel_all(struct shell *s);

/* Replaces what is to be sent by what travels. False: nothing may be sent, since the handshake is under way. */
bool transport_encrypt(struct shell *s, struct transport *w, struct buf *data);
/* Appends what the bytes say to `plain`, and sends what they ask for. */
enum tls_state transport_decrypt(struct transport *w, uv_tcp_t *tcp, slice_t sealed, struct buf *plain);
/* The last word of TLS, if there is one. */
void transport_shutdown(struct transport *w, uv_tcp_t *tcp);
/* Sends bytes behind those that are on their way. */
void transport_write(uv_tcp_t *tcp, slice_t bytes);
void transport_fini(struct transport *w);
/* 10.0.0.1:5000, of the other end and of this one. */
void transport_remote_address(const uv_tcp_t *tcp, char *text, size_t size);
void transport_local_address(const uv_tcp_t *tcp, char *text, size_t size);

#endif
