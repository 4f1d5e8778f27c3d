/* The oldest release of the server whose reports the command line can interpret. */
#ifndef SYN_CLI_NODE_RELEASE_H
#define SYN_CLI_NODE_RELEASE_H

#define NODE_RELEASE_MIN "0.10.0"

/* The newest cluster version of that release, which is the server's CLUSTER_VERSION_FLOOR. */
enum { NODE_VERSION_MIN = 12 };

#endif
