/* Warns in the log if NODE_HOST does not fit the hosts in CLUSTER_NODES, so that other nodes cannot connect to this
 * one. The node never listens on more than NODE_HOST says, because a firewall may cover only that. */
#ifndef SYN_IO_NETWORK_ADDRESS_CHECK_H
#define SYN_IO_NETWORK_ADDRESS_CHECK_H

struct address_check;
struct shell;

/* Starts resolving the members of s->config in the background. `listen_host` is the numeric address that the node
 * listens on, and must outlive the check. */
struct address_check *address_check_start(struct shell *s, const char *listen_host);
/* Frees the check, which may be NULL. Call it after shell_fini, which closes the check's timer. */
void address_check_free(struct address_check *c);

#endif
