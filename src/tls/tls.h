/* Runs TLS on memory buffers: it turns ciphertext into plaintext and back, and leaves socket I/O to the caller. The
 * server and the command-line client use it for all their TLS connections. */
#ifndef SYN_TLS_TLS_H
#define SYN_TLS_TLS_H

#include "utils/buf.h"

/* The TLS state of one connection. */
struct tls;
/* The certificates and trusted CAs that connections of one kind share (tls_context.h). Each connection holds a
 * reference to the context with which it was created. */
struct tls_context;

/* The size of a buffer that holds any result of tls_why. */
enum { TLS_WHY_BYTES = 320 };

/* The state of a connection. */
enum tls_state {
    TLS_HANDSHAKING, /* The handshake is in progress. */
    TLS_OPEN,
    TLS_PEER_CLOSED, /* The other side has sent close_notify; sending is still possible. */
    TLS_FAILED,      /* Nothing more may be encrypted or decrypted; tls_why has the reason. */
};

/* The result of tls_detect. */
enum tls_detection { TLS_DETECT_NEED_MORE, TLS_DETECT_TLS, TLS_DETECT_PLAIN };
/* Determines from the first bytes of an accepted connection whether it uses TLS. It needs at most three bytes. */
enum tls_detection tls_detect(slice_t in);

/* Creates the server side of a connection. The caller frees it with tls_destroy. */
struct tls *tls_accept(struct tls_context *x);
/* Lets the client of an accepted connection authenticate with the context's own certificate, whatever its issuer and
 * key usage. The client must still prove that it has the private key. Call this before the handshake. */
void tls_admit_own_certificate(struct tls *t);
/* Creates the client side of a connection, which the caller frees with tls_destroy. The server's certificate must name
 * `host`, a host name or an address, unless that is NULL. With TLS_ROLE_PEERS the name is not checked here, and `host`
 * is only sent as SNI: the node later compares the certificate with the identity that the peer states in its first
 * message, HELLO. */
struct tls *tls_dial(struct tls_context *x, const char *host);
/* Frees the connection, which may be NULL. */
void tls_destroy(struct tls *t);

/* Consumes all of `ciphertext`, appends the decrypted bytes to `plain`, and appends any bytes that must be sent in
 * response to `out`. A client starts the handshake by calling this with empty input. The state must not be TLS_FAILED.
 * Returns the new state. */
enum tls_state tls_decrypt(struct tls *t, slice_t ciphertext, struct buf *plain, struct buf *out);
/* Encrypts `plain` and appends the ciphertext to `out`. The state must be TLS_OPEN or TLS_PEER_CLOSED. */
void tls_encrypt(struct tls *t, slice_t plain, struct buf *out);
/* Appends a close_notify alert to `out` and changes the state to TLS_FAILED. It does nothing unless the state is
 * TLS_OPEN or TLS_PEER_CLOSED. */
void tls_shutdown(struct tls *t, struct buf *out);

/* Returns the connection's current state. */
enum tls_state tls_state(const struct tls *t);
/* Returns the reason for TLS_FAILED, as text for a log line. The string belongs to `t`. */
const char *tls_why(const struct tls *t);
/* Appends the names in the other side's certificate, separated by spaces: its host names and addresses, or its common
 * name if it has neither. */
void tls_peer_names(const struct tls *t, struct buf *out);

#endif
