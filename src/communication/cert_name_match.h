/* Checks whether a TLS certificate identifies a given node. */
#ifndef SYN_COMMUNICATION_CERT_NAME_MATCH_H
#define SYN_COMMUNICATION_CERT_NAME_MATCH_H

#include "utils/slice.h"

/* Returns true if one of a certificate's names equals `node` or matches `host`, ignoring case.
 *
 * `names` lists host names and addresses, separated by spaces. A wildcard such as *.example.com matches a host with
 * exactly one more label (RFC 6125, section 6.4.3). `node` is the node's NODE_ID. `host` is its host in CLUSTER_NODES;
 * pass an empty slice if other nodes share that host. */
bool cert_names_match_node(slice_t names, slice_t node, slice_t host);

#endif
