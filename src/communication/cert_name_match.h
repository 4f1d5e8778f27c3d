/* Whom a certificate names, and whether that is a certain node. */
#ifndef SYN_COMMUNICATION_CERT_NAME_MATCH_H
#define SYN_COMMUNICATION_CERT_NAME_MATCH_H

#include "utils/slice.h"

/* names: host names and addresses, separated by spaces; *.example.com stands for each name with one more part (RFC 6125
 * section 6.4.3). node: its NODE_ID. host: as CLUSTER_NODES has it; empty when it is not this node's alone. */
bool cert_names_match_node(slice_t names, slice_t node, slice_t host);

#endif
