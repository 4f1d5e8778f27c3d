/* The HELLO handshake on a link: sends this node's identity, validates the peer's, and authenticates the peer. */
#ifndef SYN_NODES_BASE_NODE_PEERS_HELLO_H
#define SYN_NODES_BASE_NODE_PEERS_HELLO_H

#include "communication/messages.h"
#include "utils/metrics.h"

struct node;
struct link;
struct node_peer;

/* The refusal that hello_authenticate() returns for a peer that has the secret, but whose release has no frame MACs. */
extern const char HELLO_LACKS_FRAME_MACS[];

/* Returns this node's nonce for a new link. The peer's authenticator must cover it. */
uint64_t hello_nonce(struct node *n, const struct link *l);

/* Sends HELLO on the link. If `theirs`, the peer's HELLO, is given, the message carries an authenticator over the
 * peer's nonce. Pass NULL if the peer has not sent its HELLO yet. */
void hello_send(struct node *n, struct link *l, const struct peer_hello *theirs);

/* Returns the reason to refuse the peer's HELLO, or NULL if its identity and settings are acceptable. It does not
 * authenticate the peer. */
const char *hello_invalid(struct node *n, const struct link *l, const struct peer_hello *h);

/* Returns true if the link required no certificate, or if the certificate names the node that the HELLO claims to be,
 * by its NODE_ID or its host in CLUSTER_NODES. Otherwise writes the reason to `why`. Requires that hello_invalid has
 * accepted `h`. */
bool hello_matches_certificate(struct node *n, const struct link *l, const struct peer_hello *h, char why[static 400]);

/* Returns true if the peer has neither PEER_SECRET nor PEER_KEYS, and its TLS certificate alone is accepted instead.
 * This is allowed only while a cluster migrates to or from TLS. */
bool hello_certificate_suffices(const struct node *n, const struct link *l, const struct peer_hello *h);

/* Returns true if peers must authenticate, because this node has keys or a secret. */
bool hello_needs_auth(const struct node *n, const struct link *l);

/* Returns true if the sender of this HELLO has keys or a secret. */
bool hello_offers_mac(const struct peer_hello *h);

/* Returns the peer that the HELLO claims to come from, or NULL if there is none. On a query's link (member_query.h) it
 * is found by name, because the two ends may number the members differently. */
struct node_peer *hello_sender(struct node *n, const struct link *l, const struct peer_hello *h);

/* Verifies the authenticator in the peer's HELLO. On success, returns NULL and enables frame MACs on the link. On
 * failure, returns a message and stores the refusal counter to increment in *reason. */
const char *hello_authenticate(struct node *n, struct link *l, const struct peer_hello *h, enum refused_reason *reason);

/* Returns the reason for refusing a peer that sends other messages in place of its authenticated HELLO. */
const char *hello_missing_proof(const struct node *n);

#endif
