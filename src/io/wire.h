/* How the bytes of a connection travel: as they are, or by TLS. Clients and links have one each. */
#ifndef SYN_IO_WIRE_H
#define SYN_IO_WIRE_H

#include "tls/tls.h"
#include "utils/list.h"

#include <uv.h>

struct shell;
struct handshake;

struct wire {
    bool plain;                  /* nothing below matters */
    struct tls *tls;             /* once the handshake is done */
    struct handshake *handshake; /* which is under way; NULL: none */
};

enum greeting {
    GREETING_PLAIN,   /* it speaks without TLS, and may */
    GREETING_TLS,     /* the handshake is done: the wire has it */
    GREETING_REFUSED, /* why */
    GREETING_NO_TLS,  /* it speaks without TLS, and may not */
    GREETING_OVER,    /* the time of handshake_linger has passed */
};

struct greeted {
    enum greeting how;
    slice_t first; /* what it has said since, not sealed; borrowed for the call */
    bool ended;    /* and that nothing follows */
    const char *why;
};

/* Called once, when w->handshake is NULL again. It may end the connection. */
typedef void (*greeted_fn)(void *owner, const struct greeted *g);

/* A connection that was accepted: its first bytes say what it speaks. peer: it came to the port for nodes. */
void handshake_accept(struct shell *s, struct wire *w, uv_tcp_t *tcp, bool peer, void *owner, greeted_fn fn);
/* One that we have dialled. */
void handshake_dial(struct shell *s, struct wire *w, uv_tcp_t *tcp, struct tls_context *x, const char *host,
                    void *owner, greeted_fn fn);
/* Nothing is expected any more: GREETING_OVER comes after a while. */
void handshake_linger(struct shell *s, struct wire *w, uv_tcp_t *tcp, void *owner, greeted_fn fn);
/* Bytes have come for the handshake. It is worked on soon, since many at once must not hold up the others. */
void handshake_bytes(struct wire *w, slice_t bytes);
/* The other side has closed the connection. */
void handshake_eof(struct wire *w);

/* Ends all that are under way; their owners hear GREETING_OVER. */
void handshakes_end(struct shell *s);

/* Replaces what is to be sent by what travels. False: nothing may be sent, since the handshake is under way. */
bool wire_seal(struct shell *s, struct wire *w, struct buf *data);
/* Appends what the bytes say to `plain`, and sends what they ask for. */
enum tls_state wire_open(struct wire *w, uv_tcp_t *tcp, slice_t sealed, struct buf *plain);
/* The last word of TLS, if there is one. */
void wire_finish(struct wire *w, uv_tcp_t *tcp);
/* Sends bytes behind those that are on their way. */
void wire_write(uv_tcp_t *tcp, slice_t bytes);
void wire_fini(struct wire *w);
/* 10.0.0.1:5000, of the other end and of this one. */
void wire_remote(const uv_tcp_t *tcp, char *text, size_t size);
void wire_local(const uv_tcp_t *tcp, char *text, size_t size);

#endif
