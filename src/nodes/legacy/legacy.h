/* The boundary of legacy/, which holds the code that only cluster versions before FEATURE_ENGINE need (README.md).
 * switch.c is the one place that chooses between that code and the command engine. */
#ifndef SYN_NODES_LEGACY_LEGACY_H
#define SYN_NODES_LEGACY_LEGACY_H

#include "nodes/base_node/membership/engine_version.h"
#include "nodes/service.h"

struct cache_join;
struct call;
struct command;
struct transaction_format;

/* Returns the row that replaces a command's own while the cluster does not use the engine, or NULL if there is none. */
const struct command *legacy_command(const char *name);

/* Returns how EXEC encodes a transaction in this cluster. */
const struct transaction_format *transaction_format_of(const struct node *n);
extern const struct transaction_format LEGACY_TRANSACTIONS;

/* The hooks of struct service for entries and requests that begin with SERVICE_OLD_TRANSACTION (transactions.h). */
bool legacy_transaction_authorize(const struct node_group *g, const struct applied_op *e);
void legacy_transaction_apply(struct node *n, struct node_group *g, const struct applied_op *e);
bool legacy_transaction_intercept(struct node *n, struct node_group *g, const struct leader_request *a,
                                  enum forward_status *st);
void legacy_transaction_proposed(struct node *n, struct node_group *g, const struct leader_request *a);

/* These answer services_entry_is_costly() and services_write_is_retryable() for payloads in the old formats. */
bool legacy_entry_is_costly(const struct node_group *g, slice_t payload);
bool legacy_transaction_is_retryable(slice_t payload);

/* Runs a command on one key as an operation (ops/), for a client as cache_submit() does, or for the node itself. */
void legacy_submit(struct call *c, const slice_t *argv, uint32_t argc, struct cache_join *join, uint32_t part);
void legacy_run_inside(struct node *n, const char *command, slice_t key, uint64_t cookie);

#endif
