/* A gateway's secret, which may change while it runs, and the passwords with which its clients log in as the user
 * default. The members send digests of those passwords, which are keyed with the secret. */
#ifndef SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_CREDENTIALS_H
#define SYN_NODES_BASE_NODE_GATEWAYS_GATEWAY_CREDENTIALS_H

#include "nodes/base_node/gateways/cluster_description.h"

/* Allocates gateway_role.credentials, and enforces the rule of the seed's description unless that is NULL. */
void gateway_credentials_begin(struct node *n, const struct cluster_description *d);

/* Admits only the clients that every linked member would admit. Without a link, the last rules stay. */
void gateway_update_logins(struct node *n);

/* Calls gateway_update_logins(), and moves the links to a new secret once their members have it. */
void gateway_credentials_duty(struct node *n);

/* Returns a number that identifies the password if it is accepted, and otherwise 0. Some rule must need a password. */
uint32_t gateway_check_password(const struct node *n, slice_t password);

/* Returns true if the password with this number is no longer accepted. */
bool gateway_password_is_revoked(const struct node *n, uint32_t tag);

#endif
