/* The cluster's users as this node knows them, ready to be asked (accounts.c). */
#ifndef SYN_NODES_ACCESS_ACCOUNTS_H
#define SYN_NODES_ACCESS_ACCOUNTS_H

#include "communication/messages.h"
#include "nodes/access/freshness.h"
#include "nodes/access/access_machine.h"
#include "nodes/access/rights.h"
#include "nodes/node.h"
#include "utils/list.h"

struct node;
struct node_group;

enum { SERVICE_ACCESS = 10, ACCOUNT_MAC_BYTES = 32, ACCOUNT_VERIFIED_MAX = 4 };

/* Queries of the table. READ returns it. NEXT waits until it differs from a u64 version. CONFIRM returns it at once,
 * but as an empty table of version 0 if it still has that version. */
enum { ACCESS_READ = 1, ACCESS_NEXT = 2, ACCESS_CONFIRM = 3 };

struct access_account {
    struct list link;
    struct buf name, line; /* as in the table */
    bool on, nopass;
    struct buf passwords; /* #hash, each with a blank behind it */
    struct access_rights rights;
    bool deleted;                                              /* the user was deleted: its connections end */
    uint8_t verified[ACCOUNT_VERIFIED_MAX][ACCOUNT_MAC_BYTES]; /* passwords that were checked the slow way
                                                          (account_mac), newest last; zero: none */
};

/* What a node keeps of users beside the replicated state. */
struct access_node {
    struct access_catalogue *catalogue;
    struct list accounts;
    struct access_account *default_account;
    uint64_t version;    /* of the table that the accounts are made of */
    bool loaded;         /* access_is_loaded, as it was last */
    bool default_locked; /* this node ignores that user default has nopass (node_acl_file.sole_guard) */
    struct freshness freshness;
    struct access_table received; /* from the leader, where group 0 has no replica here or that is behind */
    bool has_received;
    uint64_t poll_seq; /* the request that waits for the next table; 0: none */
    struct {
        node_id_t from;
        uint64_t req;
    } waiting[NODE_PEERS_MAX]; /* leader: nodes that do */
    uint32_t n_waiting;
    bool seeding;           /* ACL_FILE is on its way into the state, ... */
    uint64_t seed_retry_ms; /* ... and if that failed, not again before then */
    struct list updates;    /* acl_update.h */
    uint64_t last_update_id;
    uint8_t mac_key[32];
};

struct access_node *access_node(const struct node *n);
/* The newest table that this node has. */
const struct access_table *access_table_of(const struct node *n);
/* What the leader of group 0 answered. False: it is none, or older than what was heard. */
bool access_receive_table(struct node *n, slice_t table);
/* Returns false while the node has no rules at all, because it waits for the cluster to take ACL_FILE. Whether the
 * rules that it has are recent is a separate question: see freshness.h. */
bool access_is_loaded(const struct node *n);
/* Returns true if the node has heard that the cluster has users, but has no copy of them yet. */
bool access_table_missing(const struct node *n);
struct access_account *access_account(const struct node *n, slice_t name); /* NULL: there is none */
/* Makes the accounts anew if the table has changed; tells the doors. Each turn. */
void access_refresh(struct node *n);

/* Under a key of this process alone. */
void account_mac(const struct node *n, slice_t password, uint8_t mac[ACCOUNT_MAC_BYTES]);
bool account_is_verified(const struct access_account *a, const uint8_t mac[ACCOUNT_MAC_BYTES]);
void account_mark_verified(struct access_account *a, const uint8_t mac[ACCOUNT_MAC_BYTES]);
/* Does this password do by a hash that costs nothing (SHA-256)? */
bool account_check_fast_hash(const struct access_account *a, slice_t password);

void accounts_open(struct node *n);
void accounts_close(struct node *n);

#endif
