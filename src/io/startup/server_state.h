/* The state of a process that runs a node, and the steps of its start that members and gateways share. */
#ifndef SYN_IO_STARTUP_SERVER_STATE_H
#define SYN_IO_STARTUP_SERVER_STATE_H

#include "io/monitoring/systemd_notify.h"
#include "io/redis_store/redis_stall_monitor.h"
#include "io/security/acl_file.h"
#include "io/security/certs.h"
#include "io/security/node_keys.h"
#include "io/security/secret_watch.h"
#include "io/shell.h"
#include "io/startup/store_backend.h"
#include "utils/config.h"

struct server {
    uint64_t clients_max;
    bool confined;
    char listen_host[64]; /* the address that NODE_HOST means */
    struct config config;
    struct node_keys keys;
    struct certs certs;
    struct secret_watch secret_watch;
    struct node_acl_file acl_file;
    struct logger logger;
    struct store_backend at; /* where the node's state is */
    struct redis_stall_monitor store_watch;
    struct store *store;
    struct store_recovery recovered;
    struct node_options options;
    struct shell *shell;
    struct notify notify; /* the connection to systemd */
    struct buf learned;   /* what the node has learned about its cluster before NODE_EXIT_RESTART; may be empty */
    bool asks_first;      /* The node asks its cluster for the members' identities before it opens its store. */
    bool keeps_own_ids;   /* The members do not list the id that the operator wrote, so the node waits to be added. */
    uv_timer_t ask_timer;
    uint64_t ask_until_ms;
};

/* The functions that return an int return 0 or an exit code. */

/* Initializes sv->logger. */
void server_logger(struct server *sv);

/* Creates the node from sv->options and sv->recovered, runs it until it stops, and frees it. */
int server_run(struct server *sv);

/* Does the same without a store, for a node that keeps nothing. */
int server_run_without_store(struct server *sv);

/* Fills sv->options from the settings and the keys. */
void server_set_options(struct server *sv);

/* Opens the listening sockets. */
int server_listen(struct server *sv);

/* Logs the settings, confines the process, and tells systemd that it has started. */
void server_begin_serving(struct server *sv);

/* Runs a gateway until it stops. */
int gateway_start(struct server *sv);

/* Is the part of server_run() that runs a gateway's event loop. */
int gateway_run_loop(struct server *sv);

/* Gives the entries of CLUSTER_NODES the names and numbers of the members in `list` that they stand for, and finds this
 * node among them. An entry that the list lacks keeps its own. If those are taken, it is dropped if `may_drop` is true,
 * but never under PBFT. Returns false, and changes nothing, if an entry conflicts otherwise or if none stands for this
 * node. */
bool identities_adopt(struct config *c, const struct node_member *list, uint32_t count, bool may_drop);

/* Asks the addresses in CLUSTER_NODES for the members, and adopts the answer if there is one. */
int identities_ask_first(struct server *sv);

/* Is the part of server_run() that runs the event loop of identities_ask_first(). */
int identities_run_loop(struct server *sv);

/* Repeats the question in the node's event loop, for as long as the node is empty and has no link. */
void identities_keep_asking(struct server *sv);

/* Adopts the answer in sv->learned, if any, and reads the keys again under the members' numbers. */
int identities_learn(struct server *sv);

#endif
