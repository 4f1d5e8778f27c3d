/* HELLO: what this node says of itself on a link, what speaks against a peer's, and the proof of who it is. */
#ifndef SYN_NODES_BASE_NODE_PEERS_HELLO_H
#define SYN_NODES_BASE_NODE_PEERS_HELLO_H

#include "communication/messages.h"
#include "utils/metrics.h"

struct node;
struct link;

/* Ours for a new link; the peer's proof is over it. */
uint64_t hello_nonce(struct node *n);
/* theirs: the peer's, which this one answers with a proof; NULL: it has not spoken yet. */
void hello_send(struct node *n, struct link *l, const struct peer_hello *theirs);
/* The reason to refuse a HELLO, or NULL. */
const char *hello_invalid(struct node *n, const struct link *l, const struct peer_hello *h);
/* A peer with a certificate is the node that this names, by its NODE_ID or by its host in CLUSTER_NODES. False: why
 * says what is wrong. */
bool hello_matches_certificate(struct node *n, const struct link *l, const struct peer_hello *h, char why[static 400]);
/* A peer that has no secret and no keys, and needs none since its certificate has proven it: only while a cluster
 * changes to TLS or back. */
bool hello_certificate_suffices(const struct node *n, const struct link *l, const struct peer_hello *h);
/* Peers have to prove who they are: there are keys or a secret. */
bool hello_needs_auth(const struct node *n);
/* The reason not to believe it, and what to count, or NULL: then the frames that follow on the link have codes, if its
 * program knows them. */
const char *hello_authenticate(struct node *n, struct link *l, const struct peer_hello *h, enum refused_reason *count);

#endif
