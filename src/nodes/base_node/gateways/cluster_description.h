/* ADMIN_DESCRIPTION, by which a member tells gateways what it has on disk and in its settings. It is sent whole at the
 * start of a link and after each change. A later release may append fields. */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_CLUSTER_DESCRIPTION_H
#define SYN_NODES_BASE_NODE_GATEWAYS_CLUSTER_DESCRIPTION_H

#include "nodes/node.h"

/* The size of a password's digest as a hexadecimal string. */
enum { PASSWORD_DIGEST_BYTES = 65 };

/* What a node's own settings demand of a client that logs in as the user default. */
struct login_rule {
    bool needs_password;
    /* The digests of REQUIREPASS and REQUIREPASS_OLD. An empty one matches no password. */
    char digests[2][PASSWORD_DIGEST_BYTES];
};

/* A decoded description. The slices point into the message. */
struct cluster_description {
    uint32_t cluster_version, version_max;
    uint64_t acl_version;
    uint32_t work_ceiling_ms; /* The one in effect, which CONFIG SET may have changed. */
    bool needs_certificate;   /* TLS_AUTH_CLIENTS requires one of every client. */
    /* The rule's digests are keyed, so that the traffic does not reveal them. There is one rule for GATEWAY_SECRET, and
     * one for GATEWAY_SECRET_OLD. Each has the digest of an empty password, by which a gateway finds its own. */
    struct login_rule login[2];
    char key_checks[2][PASSWORD_DIGEST_BYTES];
    slice_t settings, members, policies;
    slice_t leaving; /* The removed members that the sender is still linked to. */
    uint64_t
        cluster_key; /* A gateway's reports of used keys are hashed with it. Release 0.10.0 sends none, which is 0. */
};

/* Appends this member's ADMIN_DESCRIPTION. */
void cluster_description_put(const struct node *n, struct buf *out);

/* Decodes an ADMIN_DESCRIPTION. Returns false if it is malformed. */
bool cluster_description_get(slice_t message, struct cluster_description *d);

/* Computes the digest of a password under a gateway secret. */
void password_digest(const char *secret, slice_t password, char out[PASSWORD_DIGEST_BYTES]);

/* Returns the rule of the node's REQUIREPASS and REQUIREPASS_OLD. */
struct login_rule login_rule_of(const struct node_options *o, const char *secret);

#endif
