/* A small RESP3 client over blocking calls with deadlines: one connection at a time, the next address when one fails. It is part of
 * libsynaxis (src/client/), and all failover of the library and the command line happens here. Not for load (bench_loop.h). */
#ifndef SYN_CLI_RESP_CLIENT_H
#define SYN_CLI_RESP_CLIENT_H

#include "client/channel.h"
#include "client/node_watch.h"

#include <signal.h>
#include <sys/socket.h>

enum { ENDPOINTS_MAX = 64, ENDPOINT_HOST_BYTES = 256 };

struct endpoint {
    char host[ENDPOINT_HOST_BYTES];
    uint16_t port;
    uint8_t database; /* as in redis://host:port/3 */
    bool own; /* of the server whose settings are this process' own: its certificate need not name it */
    bool separate_tls; /* true if `tls` applies instead of the settings of channel_configure_tls */
    struct tls_context *tls; /* borrowed; NULL means plaintext */
};

/* Reads "host:port,host:port,..." ([v6]:port too), each perhaps behind redis:// or rediss://, and then with a database behind it. Returns how many, 0 with a sentence in why when malformed.
 * An address without a port gets default_port. */
uint32_t endpoints_parse(const char *text, uint16_t default_port, struct endpoint *out, char *why, size_t why_size);

/* A clock that never goes back, and goes on while the machine sleeps; deadlines below are in now_ms(). */
uint64_t now_ms(void);
uint64_t now_us(void);

enum call_status {
    CALL_OK,          /* a reply is there; it may be an error reply */
    CALL_TIMEOUT,     /* the deadline passed */
    CALL_UNREACHABLE, /* no address could be connected to, or each closed the connection */
};

/* Borrowed. user NULL: user default; password NULL: nobody logs in. database: UINT32_MAX: the address' own. */
struct resp_login {
    const char *user, *password;
    const char *name; /* for CLIENT LIST; may be NULL */
    uint32_t database;
    bool resp2; /* log in with AUTH instead of HELLO 3, which Redis before 6.0 lacks; replies are then RESP2 */
    /* These may be NULL, and any thread may call them. reload_password appends the current password of a file, and the one that it replaced,
     * if any, each with a NUL. on_tls_refusal receives the cause when a client that has had a reply cannot connect again. */
    void (*reload_password)(struct buf *current, struct buf *previous);
    void (*on_tls_refusal)(const char *why);
};
uint32_t login_database(const struct resp_login *l, const struct endpoint *e);

struct resp_client {
    struct endpoint endpoints[ENDPOINTS_MAX];
    uint32_t n_endpoints, at;
    struct resp_login login;
    struct channel wire;
    uint64_t process; /* the identity of the process that has initialised the client */
    struct sockaddr_storage peer; /* The address of the last connection. It remains valid after that is closed. */
    struct buf in;
    size_t reply_len; /* of the reply at the front of in that the last call returned */
    char why[512];    /* of the last failure, naming the address */
    struct buf refusal; /* the last error for which the last call tried again; empty: there was none */
    bool was_asked;   /* the last try got as far as the command */
    bool maybe_executed; /* a try of the last call had no reply, or UNCERTAIN */
    bool persistent;  /* if true, a call keeps trying until its deadline even when no address can be reached */
    bool at_most_once; /* if true, a call ends as soon as its command may have been executed */
    bool stays;       /* if true, a command that was sent is awaited at its node, whatever that node's health */
    struct node_watch watch;
    size_t sent_bytes; /* since the last read */
    uint32_t successor; /* where to go after a failure: an index of endpoints plus 1, or 0 for the next address */
    bool has_replied; /* true once any node has replied to this client */
    void (*on_push)(void *arg, slice_t push); /* receives each RESP3 push; if NULL, pushes are dropped */
    void *push_arg;
    const volatile sig_atomic_t *stop; /* borrowed, may be NULL: when it is not 0 every wait ends as if its deadline had passed */
};

void resp_client_init(struct resp_client *c, const struct endpoint *endpoints, uint32_t n, struct resp_login login);
void resp_client_fini(struct resp_client *c);
void resp_client_close(struct resp_client *c);

/* Closes the connection, so that the next call goes to another address. */
void resp_client_leave(struct resp_client *c);

/* Discards the last reply, and frees the memory that a large one needed. */
void resp_client_trim(struct resp_client *c);

/* Returns true if *c->stop is set, and in the child of a fork, which must not continue its parent's request. */
bool resp_client_is_stopped(const struct resp_client *c);

/* Sends one command, waits for its reply (RESP3 bytes, borrowed until the next call). After a connection failure the next
 * address is tried, each once; the replies LOADING, UNCERTAIN, NOQUORUM and BUSY are tried again until the deadline, and the last
 * of them is then returned. After NOQUORUM the next address is tried. A node that is frozen or cut off is left for one
 * that is not (node_watch.h). So a command that changes something must carry IDEM, unless c->at_most_once is set. */
enum call_status resp_call(struct resp_client *c, uint64_t deadline_ms, const slice_t *argv, uint32_t argc, slice_t *reply);

/* The same for a command that waits at the node: one that is asked anew, because the connection to another was lost, has all of each_ms too. */
enum call_status resp_call_waiting(struct resp_client *c, uint64_t each_ms, const slice_t *argv, uint32_t argc, slice_t *reply);

/* Sends n whole commands at once and hands the reply to number i (from 0, in order) to fn. CALL_OK: all were answered, or the connection was
 * refused, *refusal then being the error reply (otherwise empty). Anything else: those for which fn was not called may or may not have happened;
 * nothing is tried again, but the next call goes to the next address. It also does after a NOQUORUM. */
enum call_status resp_pipeline(struct resp_client *c, uint64_t deadline_ms, slice_t commands, uint32_t n,
                               void (*fn)(void *arg, uint32_t i, slice_t reply), void *arg, slice_t *refusal);

/* Passes pushes to c->on_push until one has arrived or the deadline passes. Returns false if the connection was lost; the next call then goes
 * to the next address. */
bool resp_await_push(struct resp_client *c, uint64_t deadline_ms);

/* Appends a command of argc words. */
void resp_command(struct buf *out, const slice_t *argv, uint32_t argc);

/* True for the replies that resp_call tries again: what was asked for is worth trying again after a pause. */
bool resp_worth_retrying(slice_t reply);
/* Returns true for the error with which a node refuses a connection beyond MAXCLIENTS. */
bool resp_is_at_maxclients(slice_t reply);
/* Returns true for NOQUORUM, and for NOREPLICAS, which replaces it for Redis' commands. */
bool resp_lacks_quorum(slice_t reply);

/* Applies resp_worth_retrying() to the last reply to `c`. A persistent client also tries again, at the next address, if a node has no room for its connection. */
bool resp_client_would_retry(const struct resp_client *c, slice_t reply);

/* Returns true if `reply` is an error. */
static inline bool resp_is_error(slice_t reply)
{
    return reply.len > 0 && (reply.ptr[0] == '-' || reply.ptr[0] == '!');
}

/* The first word of an error reply; empty when the reply is no error. */
slice_t resp_error_word(slice_t reply);

#endif
