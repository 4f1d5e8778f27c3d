/* TLS over memory: sealed bytes in, plain bytes out, and the other way. One filter for every connection by TLS, of the
 * server and of the command line; it knows no socket. */
#ifndef SYN_TLS_TLS_H
#define SYN_TLS_TLS_H

#include "utils/buf.h"

struct tls;         /* one connection */
struct tls_context; /* what connections of one kind have alike: certificates, and whom they believe. Counted:
                       connections go on with the one they began with */

enum tls_state {
    TLS_HANDSHAKING, /* the handshake is under way */
    TLS_OPEN,
    TLS_PEER_CLOSED, /* the other side has said that it sends nothing more */
    TLS_FAILED,      /* tls_why says why; nothing more may be taken or sealed */
};

/* What the first bytes of a connection are. */
enum tls_detection { TLS_DETECT_NEED_MORE, TLS_DETECT_TLS, TLS_DETECT_PLAIN };
enum tls_detection tls_detect(slice_t in);

struct tls *tls_accept(struct tls_context *x);
/* host: a name or an address, which the certificate must have; NULL: any will do. Nodes are known by their HELLO: with
 * them host is only told. */
struct tls *tls_dial(struct tls_context *x, const char *host);
void tls_free(struct tls *t); /* NULL is fine */

/* Takes all of `sealed`: what it says is appended to `plain`, what must be sent to the other side to `out`. Whoever
 * dialled begins with nothing in `sealed`. */
enum tls_state tls_decrypt(struct tls *t, slice_t ciphertext, struct buf *plain, struct buf *out);
/* Appends `plain` as it is sent to `out`. Only while TLS_OPEN or TLS_PEER_CLOSED. */
void tls_encrypt(struct tls *t, slice_t plain, struct buf *out);
/* Appends the last word; the connection is TLS_FAILED then. */
void tls_shutdown(struct tls *t, struct buf *out);

enum tls_state tls_state(const struct tls *t);
/* In words for a log line. */
const char *tls_why(const struct tls *t);
/* The other side has shown a certificate that the context's authorities signed. */
bool tls_peer_is_verified(const struct tls *t);
/* Appends whom that certificate names, separated by spaces: host names, addresses, and the common name when there is
 * neither. */
void tls_peer_names(const struct tls *t, struct buf *out);

#endif
