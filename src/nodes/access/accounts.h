/* This node's view of the cluster's users. An "account" is one user, compiled for fast checks of passwords and
 * rights. */
#ifndef SYN_NODES_ACCESS_ACCOUNTS_H
#define SYN_NODES_ACCESS_ACCOUNTS_H

#include "communication/messages.h"
#include "nodes/access/freshness.h"
#include "nodes/replicated/access/access_machine.h"
#include "nodes/replicated/access/rights.h"
#include "nodes/node.h"
#include "nodes/service_ids.h"
#include "utils/list.h"

struct node;
struct node_group;

/* ACCOUNT_MAC_BYTES is the size of a password's keyed hash, and ACCOUNT_VERIFIED_MAX is how many verified passwords an
 * account caches. */
enum { ACCOUNT_MAC_BYTES = 32, ACCOUNT_VERIFIED_MAX = 4 };

/* The queries of the user table. ACCESS_READ returns the table. The other two carry a u64 version. ACCESS_NEXT returns
 * the table as soon as it has a different version. ACCESS_CONFIRM replies at once; if the table still has that version,
 * the reply is an empty table of version 0, which saves sending the rows. */
enum { ACCESS_READ = 1, ACCESS_NEXT = 2, ACCESS_CONFIRM = 3 };

/* One user on this node. Authenticated connections point to it. */
struct access_account {
    struct list link;
    struct buf name, mark, line; /* copied from the user table; `line` has only the rules */
    bool on, nopass, is_worker;
    struct buf passwords; /* #hash tokens, each followed by a space */
    struct access_rights rights;
    bool revoked; /* It was just disabled, or has lost a password. */
    bool deleted; /* true while the connections of a deleted user are being closed */
    /* The keyed hashes (account_mac) of passwords that have passed the slow check, newest last. Unused slots are
     * zero. */
    uint8_t verified[ACCOUNT_VERIFIED_MAX][ACCOUNT_MAC_BYTES];
    /* The latest CLIENT KILL USER of ordinary clients, and that of subscribers (doors/connections/killed_users.h). */
    struct user_kill {
        uint64_t number;      /* its place among this node's kills; 0 if there was none */
        int64_t opened_by_ms; /* it ends the connections that were open at this time */
    } kills[2];
};

/* The private memory of the access service on one node. None of it is replicated. */
struct access_node {
    struct access_catalogue *catalogue;
    struct list accounts;
    struct access_account *default_account;
    uint64_t version; /* the version of the table from which the accounts were built */
    bool loaded;      /* the result of access_is_loaded at the last refresh */
    /* True if user default may not log in without a password although its rules say nopass. That happens if it may run
     * dangerous commands and only ACL_FILE keeps other machines out (node_acl_file.sole_guard). */
    bool default_locked;
    struct freshness freshness;
    /* The table that the leader last sent. It is used if this node has no replica of group 0, or if that replica
     * lags. */
    struct access_table received;
    bool has_received;
    uint64_t poll_seq; /* The sequence number of this node's pending poll for the next table; 0 if there is none. */
    struct {
        node_id_t from;
        uint64_t req;
    } waiting[NODE_PEERS_MAX + LIMIT_GATEWAYS]; /* on the leader: the sender and ID of each waiting ACCESS_NEXT query */
    uint32_t n_waiting;
    bool file_is_accepted;  /* The node has found ACL_FILE unedited, or has loaded or saved it. */
    bool seeding;           /* true while ACL_FILE is being loaded into a new cluster, or is being recorded */
    uint64_t seed_retry_ms; /* the earliest time of the next attempt to load it */
    struct list updates;    /* the updates in progress (acl_update.h) */
    uint64_t last_update_id;
    /* The random key of account_mac. */
    uint8_t mac_key[32];
};

/* Returns the private memory of the access service. */
struct access_node *access_node(const struct node *n);
/* Returns the command catalogue. It may be called while the log is replayed, before the service is opened. */
const struct access_catalogue *access_catalogue_of(const struct node *n);
/* Returns the newest user table that this node has: that of its replica of group 0, or one that the leader sent. */
const struct access_table *access_table_of(const struct node *n);
/* Stores an encoded table that the leader of group 0 has sent. Returns false, and ignores it, if it is malformed or
 * older than the table that was received before. */
bool access_receive_table(struct node *n, slice_t table);
/* Returns true if the node has an ACL_FILE, but knows of no users yet. It then serves no data, even with REQUIREPASS,
 * because the file may restrict the user default. */
bool access_awaits_file(const struct node *n);
/* Returns false while the node has no rules at all, because it waits for the cluster to load ACL_FILE. Whether the
 * rules that it has are recent is a separate question: see freshness.h. */
bool access_is_loaded(const struct node *n);
/* Appends the name of the row that records the ACL_FILE that this node has saved. */
void access_put_own_row_name(const struct node *n, struct buf *out);
/* Returns true if the table records a file that was loaded, or one that this node has saved. */
bool access_file_is_recorded(const struct node *n);
/* Returns true if the node started with an ACL_FILE that was neither loaded nor saved, so that it may revoke something
 * that is still in force. The node then refuses clients, because only an operator knows which of the two is right. */
bool access_file_is_edited(const struct node *n);
/* Returns true if the node knows that the cluster has users, but has no copy of them yet. */
bool access_table_missing(const struct node *n);
/* Returns the account of a user, or NULL if there is no such user. */
struct access_account *access_account(const struct node *n, slice_t name);
/* Updates the accounts if the user table has changed, and then notifies the client connections. Called in every turn of
 * the event loop. */
void access_refresh(struct node *n);

/* Computes a fast keyed hash of a password, with a key that only this process knows. */
void account_mac(const struct node *n, slice_t password, uint8_t mac[ACCOUNT_MAC_BYTES]);
/* Returns true if the password with this keyed hash has already been verified for the account. Runs in constant
 * time. */
bool account_is_verified(const struct access_account *a, const uint8_t mac[ACCOUNT_MAC_BYTES]);
/* Remembers that the password with this keyed hash is correct, and evicts the oldest one if the cache is full. */
void account_mark_verified(struct access_account *a, const uint8_t mac[ACCOUNT_MAC_BYTES]);
/* Returns true if the password matches one of the account's SHA-256 hashes. The slow Argon2id hashes are not tried. */
bool account_check_fast_hash(const struct access_account *a, slice_t password);

/* Initializes the service's private memory, with the default user as its only account. */
void accounts_open(struct node *n);
/* Frees the accounts, the received table and the command catalogue. */
void accounts_close(struct node *n);

#endif
