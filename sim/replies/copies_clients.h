/* Clients that read and write strings of which gateways keep copies, and the model that judges their replies.
 *
 * Only one connection at a time has writes of a key in flight, so the order of the key's versions is known. Each half
 * of the keys shares a hash tag, and the first key of each half is written too often to be lent. */
#ifndef SYN_SIM_REPLIES_COPIES_CLIENTS_H
#define SYN_SIM_REPLIES_COPIES_CLIENTS_H

#include "replies/episode.h"

enum { TAGGED_KEYS = 4, COPIED_KEYS = 2 * TAGGED_KEYS, AWAITED_MAX = 32 };

/* Which keys the clients write while they run. */
enum copies_writes { WRITES_NONE, WRITES_HOT, WRITES_ALL };

struct key_version {
    uint64_t value;                   /* 0 if the key is absent */
    uint64_t ttl_us;                  /* If this is not 0, the next version is this one's expiry. */
    uint64_t earliest_us;             /* No read may return it before this time. */
    uint64_t due_us;                  /* An expiry must have happened by this time, unless it is 0. */
    uint32_t not_before[COPIED_KEYS]; /* A moment that has this version has at least these of the other keys. */
};

struct copied_key {
    char name[24], stored_name[32];
    struct key_version *versions;
    uint32_t n_versions, cap_versions;
    uint32_t floor; /* the newest version that was acknowledged or read */
    uint32_t writer, writes_in_flight;
};

enum awaited_kind { AWAITED_OTHER, AWAITED_READ, AWAITED_FILL_LEASE, AWAITED_WRITE };

struct awaited {
    enum awaited_kind kind;
    uint32_t first, count; /* its keys */
    uint64_t sent_us;
    /* The versions that a read may return. For a write, `oldest` has those that it creates. */
    uint32_t oldest[COPIED_KEYS], newest[COPIED_KEYS];
};

struct copies_client {
    struct awaited awaited[AWAITED_MAX];
    uint32_t sent, received;
    uint32_t written[COPIED_KEYS], read[COPIED_KEYS]; /* the newest versions on this connection */
    uint64_t took_us, slowest_read_us;                /* The first is that of its last reply to anything but a read. */
};

struct copies_clients {
    struct episode *episode;
    uint32_t database;
    uint64_t last_value;
    struct copied_key keys[COPIED_KEYS];
    struct copies_client clients[EPISODE_CONNECTIONS];
};

/* Names the keys. The connections can be used once copies_connect() has replaced them. */
void copies_open(struct copies_clients *c, struct episode *e, uint32_t database);
void copies_close(struct copies_clients *c);

/* Closes a connection, which must have no write in flight. */
void copies_disconnect(struct copies_clients *c, uint32_t connection);
/* Replaces a connection by one to a node that listens. */
void copies_connect(struct copies_clients *c, uint32_t connection, uint32_t node);

/* Sends a command that uses none of the keys, and must succeed. */
void copies_send(struct copies_clients *c, uint32_t connection, const char *command);
/* Sends a SET of a key that no other connection is writing. */
void copies_set(struct copies_clients *c, uint32_t connection, uint32_t key);

/* Lets time pass, and checks all replies and the gateways' copies after each event. */
void copies_watch(struct copies_clients *c, uint64_t us);
/* Works like copies_watch(), while the clients send random commands. CONTROL sends no reads. */
void copies_run(struct copies_clients *c, uint64_t us, enum copies_writes writes);
/* Waits until a connection has all its replies. */
void copies_await(struct copies_clients *c, uint32_t connection);

/* Returns true if the gateway would answer a read of the key from its copy. */
bool copies_is_lent(const struct copies_clients *c, const struct sim_node *gateway, uint32_t key);

#endif
